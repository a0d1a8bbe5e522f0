/* run_calls.c - calls to the stores of a seed, and the events and bodies that come back. */
#include "run_inside.h"

#include <stdio.h>

#include "model.h"
#include "seed.h"
#include "store_rig.h"

bool run_is_lost(struct subject_store *s)
{
    if (!rb_msgstore_lost(s->store)) {
        return false;
    }
    if (!s->run->read_faults && !s->flipped) {
        seed_fail(&s->run->seed, "%s: lost without reason", s->directory);
    }
    return true;
}

/* ---- bodies ---- */

static bool was_erased(const struct subject_store *s, uint64_t id)
{
    for (uint32_t i = 0; i < s->erased_count; i++) {
        if (s->erased[i] == id) {
            return true;
        }
    }
    return false;
}

void run_check_body(struct subject_store *s, uint64_t seq, enum rb_err err,
                    const struct rb_message *found)
{
    run_check_message(s, &s->model.at[seq - 1], seq, err, found);
}

void run_check_message(struct subject_store *s, const struct model_message *m, uint64_t seq,
                       enum rb_err err, const struct rb_message *found)
{
    struct run *r = s->run;
    char subject[64];
    r->totals->gets++;
    if (err == RB_ERR_CORRUPT) {
        r->totals->corrupt++;
        if (!was_erased(s, m->id) && s->damages == 0) {
            s->owed = seq; /* the event comes with the next poll but one */
            s->owed_since = 0;
        }
        if (!was_erased(s, m->id) && !s->flipped && !r->read_faults) {
            seed_fail(&r->seed, "%s: message %llu reads as corrupt without reason", s->directory,
                      (unsigned long long)seq);
        }
        return;
    }
    if (err != RB_OK) {
        seed_fail(&r->seed, "%s: message %llu cannot be read: %s", s->directory,
                  (unsigned long long)seq, rb_err_text(err));
        return;
    }
    struct rb_slice name = rb_slice_of(subject, model_subject(m->subject, subject));
    model_body(r->body, m->id, m->len);
    if (found->seq != seq || found->time_ns != m->time_ns || found->header_len != m->header_len ||
        !rb_slice_equal(found->subject, name) ||
        !rb_slice_equal(found->payload, rb_slice_of(r->body, m->len))) {
        seed_fail(&r->seed, "%s: message %llu is another one", s->directory,
                  (unsigned long long)seq);
    }
}

/* Makes a whole message of a head, with the model's body. */
static void add_body(struct subject_store *s, uint64_t seq, struct rb_message *head,
                     uint32_t body_len)
{
    static uint8_t payload[2 * BODY_MAX];
    const struct model_message *m = &s->model.at[seq - 1];
    model_body(payload, m->id, m->len);
    if (head->payload.len > 0) {
        memcpy(payload, head->payload.ptr, head->payload.len);
    }
    head->payload = rb_slice_of(payload, head->payload.len + body_len);
}

static void try_get(struct run *r, struct pending_get *g)
{
    struct subject_store *s = g->s;
    struct rb_message found;
    struct rb_msgstore_head head;
    const bool heads = r->heads && (g - r->gets) % 2 == 0;
    enum rb_err err = heads ? rb_msgstore_get_head(s->store, g->seq, &g->wait, &found, &head)
                            : rb_msgstore_get(s->store, g->seq, &g->wait, &found);
    seed_stir(&r->seed, err);
    if (err == RB_ERR_BUSY) {
        r->totals->loads++;
        return;
    }
    if (run_is_lost(s)) {
        g->s = NULL;
        return;
    }
    if (!model_has(&s->model, g->seq)) {
        if (err != RB_ERR_MISSING) {
            seed_fail(&r->seed, "%s: message %llu should be gone", s->directory,
                      (unsigned long long)g->seq);
        }
    } else {
        if (heads && err == RB_OK) {
            add_body(s, g->seq, &found, head.body_len);
        }
        run_check_body(s, g->seq, err, &found);
    }
    g->s = NULL;
}

/* As somebody would who reads one message in so many from `seq` on. */
static void read_ahead(struct run *r, struct subject_store *s, uint64_t seq)
{
    struct rb_msgstore_ahead ahead = { .heads = r->heads && seq % 2 == 0 };
    uint64_t seqs[60];
    uint32_t count = 0;
    uint32_t step = 1 + seed_below(&r->seed, 40);
    for (; count < 60 && seq <= s->model.last; seq += 1 + seed_below(&r->seed, step)) {
        seqs[count++] = seq;
    }
    rb_msgstore_read_ahead(s->store, &ahead, seqs, count);
}

void run_begin_get(struct run *r, struct subject_store *s)
{
    for (uint32_t i = 0; i < GETS_MAX; i++) {
        struct pending_get *g = &r->gets[i];
        if (g->s == NULL) {
            g->s = s;
            g->seq = s->model.last == 0 ? 1 : 1 + seed_below(&r->seed, (uint32_t)s->model.last);
            if (seed_chance(&r->seed, 300)) {
                read_ahead(r, s, g->seq);
            }
            if (r->rig.budget.pool != NULL && seed_chance(&r->seed, 50)) {
                rb_budget_pool_allow(r->rig.budget.pool,
                                     (int64_t)seed_below(&r->seed, 4000000) - 2000000);
            }
            try_get(r, g);
            return;
        }
    }
    struct pending_get *g = &r->gets[seed_below(&r->seed, GETS_MAX)];
    if (seed_chance(&r->seed, 100)) {
        rb_msgstore_forget(&g->wait);
        g->s = NULL;
    }
}

void run_drop_gets(struct run *r, const struct subject_store *s)
{
    for (uint32_t i = 0; i < GETS_MAX; i++) {
        if (s == NULL || r->gets[i].s == s) {
            r->gets[i] = (struct pending_get){ 0 };
        }
    }
}

/* ---- events ---- */

static void on_checkpointed(struct subject_store *s, const struct rb_msgstore_event *event)
{
    struct run *r = s->run;
    s->busy = false;
    seed_trace(&r->seed, "%s: checkpoint %llu: %s", s->directory, (unsigned long long)event->index,
               rb_err_text(event->err));
    if (event->err != RB_OK) {
        r->totals->checkpoint_errors++;
        return;
    }
    r->totals->checkpoints++;
    for (uint32_t i = 0; i < s->snapshot_count; i++) {
        if (s->snapshots[i].index == event->index) {
            s->snapshots[i].reported = true;
            s->before = s->reported;
            s->reported = event->index;
        }
    }
    if (s->reported != event->index) {
        seed_fail(&r->seed, "%s: a checkpoint was reported that nobody asked for", s->directory);
    }
    if (rb_msgstore_durable_index(s->store) > s->before) {
        seed_fail(&r->seed, "%s: durable is %llu, and the checkpoint before is %llu", s->directory,
                  (unsigned long long)rb_msgstore_durable_index(s->store),
                  (unsigned long long)s->before);
    }
}

void run_on_event(struct store_rig *rig, const struct rb_msgstore_event *event)
{
    struct run *r = rig->ctx;
    struct subject_store *s = event->owner;
    seed_stir(&r->seed, event->kind * 16 + event->err);
    switch (event->kind) {
    case RB_MSGSTORE_OPENED:
        s->opened = true;
        rig->opened_err = event->err;
        break;
    case RB_MSGSTORE_LOADED:
        if (event->wait->owner == rig) {
            break; /* store_rig_get() waits */
        }
        if (((struct pending_get *)event->wait)->s == NULL) {
            seed_fail(&r->seed, "an event for a get that was withdrawn");
            return;
        }
        try_get(r, (struct pending_get *)event->wait);
        break;
    case RB_MSGSTORE_CHECKPOINTED:
        on_checkpointed(s, event);
        break;
    case RB_MSGSTORE_DAMAGED:
        seed_trace(&r->seed, "damage: %s", event->text);
        s->damages++;
        r->totals->damages++;
        break;
    case RB_MSGSTORE_CLOSED:
        s->store = NULL;
        s->ending = false;
        break;
    case RB_MSGSTORE_LOST:
        seed_trace(&r->seed, "%s: lost", s->directory);
        r->totals->lost++;
        break;
    case RB_MSGSTORE_VIEWED:
    case RB_MSGSTORE_VIEW_READ:
        run_view_event(s, event);
        break;
    }
}

void run_check_owed(struct run *r)
{
    for (int i = 0; i < STORES; i++) {
        struct subject_store *s = &r->stores[i];
        if (s->owed != 0 && s->damages == 0 && s->owed_since++ == 0) {
            continue;
        }
        if (s->owed != 0 && s->damages == 0) {
            seed_fail(&r->seed, "%s: message %llu reads as corrupt, and no damage was named",
                      s->directory, (unsigned long long)s->owed);
        }
        s->owed = 0;
    }
}

/* ---- calls ---- */

void run_on_removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    struct subject_store *s = owner;
    char text[64];
    if (!model_has(&s->model, seq)) {
        seed_fail(&s->run->seed, "%s: %llu was removed, and is not there", s->directory,
                  (unsigned long long)seq);
        return;
    }
    const struct model_message *m = &s->model.at[seq - 1];
    if (bytes != model_counts(&s->model, m) ||
        !rb_slice_equal(subject, rb_slice_of(text, model_subject(m->subject, text)))) {
        seed_fail(&s->run->seed, "%s: removed %llu is another message", s->directory,
                  (unsigned long long)seq);
    }
    model_remove(&s->model, seq);
}

static void append(struct run *r, struct subject_store *s, bool flood)
{
    char text[64];
    struct model_message m = { .id = r->next_id++, .time_ns = r->rig.now_ns };
    m.time_ns += r->heads && m.id % 4 != 0 ? 999 - (m.time_ns + 999) % 1000 : 0; /* as a leader's */
    bool skips = !flood && seed_chance(&r->seed, 20);
    uint64_t seq = s->model.last + 1 + (skips ? seed_below(&r->seed, 5) : 0);
    uint32_t dice = seed_below(&r->seed, 1000);
    m.len = flood        ? dice % 16
            : dice < 3   ? seed_below(&r->seed, BODY_MAX)
            : dice < 100 ? seed_below(&r->seed, r->body_max)
                         : seed_below(&r->seed, 300);
    m.subject = flood ? 0 : (uint8_t)seed_below(&r->seed, MODEL_SUBJECTS);
    m.header_len = m.len > 0 && seed_chance(&r->seed, 300) ? 1 + seed_below(&r->seed, m.len) : 0;
    model_body(r->body, m.id, m.len);
    struct rb_message message = {
        .seq = seq,
        .time_ns = m.time_ns,
        .subject = rb_slice_of(text, model_subject(m.subject, text)),
        .payload = rb_slice_of(r->body, m.len),
        .header_len = m.header_len,
    };
    enum rb_err err = rb_msgstore_append(s->store, &message);
    if (err == RB_OK) {
        model_append(&s->model, seq, &m);
        r->totals->appends++;
    } else if (!run_is_lost(s)) {
        seed_fail(&r->seed, "%s: append: %s", s->directory, rb_err_text(err));
    }
}

void run_append_one(struct run *r, struct subject_store *s)
{
    append(r, s, false);
}

void run_flood(struct run *r, struct subject_store *s)
{
    for (uint32_t n = 8000 + seed_below(&r->seed, 16000); n > 0; n--) {
        append(r, s, true);
    }
}

void run_remove_one(struct run *r, struct subject_store *s)
{
    if (s->model.last == 0) {
        return;
    }
    uint64_t seq = 1 + seed_below(&r->seed, (uint32_t)s->model.last);
    bool erase = r->erases && seed_chance(&r->seed, 300) && s->erased_count < ERASED_MAX;
    bool there = model_has(&s->model, seq);
    if (there && erase) {
        run_pins_erased(s, seq);
        s->erased_from[s->erased_count] = r->next_index;
        s->erased[s->erased_count++] = s->model.at[seq - 1].id;
    }
    if (rb_msgstore_remove(s->store, seq, erase) != there && !run_is_lost(s)) {
        seed_fail(&r->seed, "%s: remove of %llu says that it was%s there", s->directory,
                  (unsigned long long)seq, there ? " not" : "");
    }
    r->totals->removes += there;
}

/* Every other time all of them go at once; the store is the same then. */
static uint64_t purge_below(struct run *r, struct subject_store *s, uint64_t seq)
{
    uint64_t keep = 0, count = 0;
    for (uint64_t at = seq; at <= s->model.last; at++) {
        keep += model_has(&s->model, at);
    }
    if (seq % 2 == 0 && rb_msgstore_clear(s->store, keep, &count) == RB_OK && !run_is_lost(s)) {
        for (uint64_t at = s->model.first; at < seq; at++) { /* nobody was told */
            if (model_has(&s->model, at)) {
                model_remove(&s->model, at);
            }
        }
    }
    return count + rb_msgstore_purge_below(s->store, seq);
}

void run_purge_some(struct run *r, struct subject_store *s)
{
    uint64_t before = s->model.count;
    uint64_t count;
    if (seed_chance(&r->seed, 400)) {
        uint64_t seq =
            s->model.first + seed_below(&r->seed, (uint32_t)(s->model.last - s->model.first + 3));
        count = purge_below(r, s, seq);
        model_skip(&s->model, seq - 1);
    } else if (seed_chance(&r->seed, 50)) {
        count = store_rig_purge(s->store, RB_S(">"), 0, 0);
    } else {
        uint64_t keep = seed_chance(&r->seed, 500) ? seed_below(&r->seed, 20) : 0;
        uint64_t limit =
            seed_chance(&r->seed, 500) ? 1 + seed_below(&r->seed, (uint32_t)s->model.last + 2) : 0;
        count = store_rig_purge(
            s->store, seed_chance(&r->seed, 500) ? RB_S("orders.a.>") : RB_S("orders.*.7"), limit,
            keep);
    }
    if (before - count != s->model.count && !run_is_lost(s)) {
        seed_fail(&r->seed, "%s: a purge says %llu", s->directory, (unsigned long long)count);
    }
    r->totals->removes += count;
}

void run_checkpoint(struct run *r, struct subject_store *s)
{
    uint64_t index = r->next_index++;
    char blob[32];
    int len = snprintf(blob, sizeof(blob), "blob %llu", (unsigned long long)index);
    enum rb_err err = rb_msgstore_checkpoint(s->store, index, rb_slice_of(blob, (size_t)len));
    if (run_is_lost(s)) {
        return;
    }
    if (err != (s->busy ? RB_ERR_BUSY : RB_OK)) {
        seed_fail(&r->seed, "%s: checkpoint: %s", s->directory, rb_err_text(err));
    }
    if (err == RB_OK) {
        s->busy = true;
        if (s->snapshot_count == SNAPSHOTS_MAX) {
            seed_fail(&r->seed, "too many checkpoints for the model");
            return;
        }
        struct snapshot *snapshot = &s->snapshots[s->snapshot_count++];
        *snapshot = (struct snapshot){ .index = index };
        model_copy(&snapshot->model, &s->model);
        seed_trace(&r->seed, "%s: checkpoint %llu begins: %llu messages up to %llu", s->directory,
                   (unsigned long long)index, (unsigned long long)s->model.count,
                   (unsigned long long)s->model.last);
    }
}

void run_forget_snapshots(struct subject_store *s)
{
    for (uint32_t i = 0; i < s->snapshot_count; i++) {
        model_free(&s->snapshots[i].model);
    }
    s->snapshot_count = 0;
}
