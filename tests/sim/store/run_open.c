/* run_open.c - stores after an opening, compared with the model. */
#include "run_inside.h"

#include <stdio.h>

#include "model.h"
#include "seed.h"
#include "store_rig.h"

void run_compare_state(struct subject_store *s)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(s->store, &state);
    if (run_is_lost(s)) {
        return;
    }
    const struct model *m = &s->model;
    uint64_t first = 0;
    for (uint64_t seq = 1; seq <= m->last && first == 0; seq++) {
        first = model_has(m, seq) ? seq : 0;
    }
    first = first == 0 ? m->last + 1 : first;
    if (state.messages != m->count || state.bytes != m->bytes || state.last_seq != m->last ||
        state.first_seq != first) {
        seed_fail(&s->run->seed,
                  "%s: %llu messages, %llu bytes, %llu..%llu; should be %llu, %llu, %llu..%llu",
                  s->directory, (unsigned long long)state.messages, (unsigned long long)state.bytes,
                  (unsigned long long)state.first_seq, (unsigned long long)state.last_seq,
                  (unsigned long long)m->count, (unsigned long long)m->bytes,
                  (unsigned long long)first, (unsigned long long)m->last);
    }
}

void run_compare_all(struct subject_store *s, bool bodies)
{
    struct run *r = s->run;
    run_compare_state(s);
    for (uint64_t seq = 1; seq <= s->model.last + 1 && !r->seed.failed; seq++) {
        struct rb_msgstore_entry entry;
        bool there = rb_msgstore_find(s->store, seq, &entry);
        if (there != model_has(&s->model, seq)) {
            seed_fail(&r->seed, "%s: message %llu is %sthere", s->directory,
                      (unsigned long long)seq, there ? "" : "not ");
            return;
        }
        struct rb_message found;
        if (there && bodies) {
            enum rb_err err = store_rig_get(&r->rig, s->store, seq, &found);
            run_check_body(s, seq, err, &found);
        }
    }
}

/* The checkpoint that was found; NULL: none that was asked for. */
static struct snapshot *find_snapshot(struct subject_store *s, uint64_t index)
{
    for (uint32_t i = 0; i < s->snapshot_count; i++) {
        if (s->snapshots[i].index == index) {
            return &s->snapshots[i];
        }
    }
    return NULL;
}

/* After damage: every message found must have been appended there once; the model becomes the state
 * found. */
static void adopt_damaged(struct subject_store *s)
{
    struct run *r = s->run;
    struct model all = { .memory = false, .first = 1 };
    for (uint32_t i = 0; i < s->snapshot_count; i++) {
        struct model *m = &s->snapshots[i].model;
        for (uint64_t seq = 1; seq <= m->last; seq++) {
            if (model_has(m, seq) && !model_has(&all, seq)) {
                model_skip(&all, seq > all.last ? seq : all.last);
                all.at[seq - 1] = m->at[seq - 1];
            }
        }
    }
    for (uint64_t seq = 1; seq <= s->model.last; seq++) { /* as of the end of the session */
        if (s->model.at[seq - 1].time_ns != 0) {
            model_skip(&all, seq > all.last ? seq : all.last);
            if (all.at[seq - 1].id == 0) {
                all.at[seq - 1] = s->model.at[seq - 1];
            }
        }
    }
    for (uint64_t seq = rb_msgstore_next(s->store, 1); seq != 0 && !r->seed.failed;
         seq = rb_msgstore_next(s->store, seq + 1)) {
        struct rb_message found;
        enum rb_err err = store_rig_get(&r->rig, s->store, seq, &found);
        bool known = seq <= all.last && all.at[seq - 1].len == found.payload.len;
        if (err == RB_OK && !known && s->snapshot_count == 0) {
            seed_fail(&r->seed, "%s: message %llu was never appended", s->directory,
                      (unsigned long long)seq);
        } else if (err != RB_OK && err != RB_ERR_CORRUPT) {
            seed_fail(&r->seed, "%s: message %llu cannot be read: %s", s->directory,
                      (unsigned long long)seq, rb_err_text(err));
        }
    }
    model_free(&all);
}

void run_open_store(struct run *r, struct subject_store *s)
{
    s->offered = NULL;
    struct rb_msgstore_options options = { .owner = s,
                                           .directory = s->memory ? NULL : s->directory,
                                           .removed = run_on_removed,
                                           .subjects = true };
    s->opened = false;
    enum rb_err err = rb_msgstore_open(r->rig.home, &options, &s->store);
    if (err != RB_OK) {
        seed_fail(&r->seed, "%s: open: %s", s->directory, rb_err_text(err));
    } else if (r->packs) {
        rb_msgstore_compress(s->store, seed_chance(&r->seed, 900));
    }
}

static void restart_empty(struct run *r, struct subject_store *s)
{
    struct rb_msgstore *old = s->store;
    rb_msgstore_destroy(old);
    s->ending = true;
    for (int i = 0; i < 200000 && s->store != NULL; i++) {
        store_rig_turn(&r->rig);
    }
    if (s->store != NULL) {
        seed_fail(&r->seed, "%s: cannot be destroyed", s->directory);
        return;
    }
    r->totals->destroyed++;
    run_forget_snapshots(s);
    model_free(&s->model);
    s->reported = s->before = 0;
    s->erased_count = 0;
    s->flipped = false;
    s->busy = false;
    s->damages = 0;
    run_open_store(r, s);
    if (!store_rig_until(&r->rig, &s->opened, 200000) || r->rig.opened_err != RB_OK) {
        seed_fail(&r->seed, "%s: cannot be made anew", s->directory);
    }
    run_compare_state(s);
}

void run_compare_found(struct run *r, struct subject_store *s)
{
    struct rb_slice blob;
    uint64_t index = rb_msgstore_restored(s->store, &blob);
    struct snapshot *snapshot = find_snapshot(s, index);
    char text[32] = "";
    seed_trace(&r->seed, "%s: found %llu, reported was %llu, %u damages", s->directory,
               (unsigned long long)index, (unsigned long long)s->reported, s->damages);
    seed_stir(&r->seed, index);
    run_wipe_opened(s, index);
    if (s->damages > 0 && !s->flipped && !r->read_faults && s->erased_count == 0) {
        seed_fail(&r->seed, "%s: damage is named where there is none", s->directory);
        return;
    }
    bool exact = index >= s->reported && (snapshot != NULL || index == 0);
    bool scanned = index == 0 && s->reported > 0;
    r->totals->scans += scanned;
    r->totals->moved_back += index < s->reported;
    if (!exact && (!s->flipped || s->damages == 0)) {
        seed_fail(&r->seed, "%s: checkpoint %llu was reported, %llu was found", s->directory,
                  (unsigned long long)s->reported, (unsigned long long)index);
        return;
    }
    if (snapshot != NULL) {
        snprintf(text, sizeof(text), "blob %llu", (unsigned long long)index);
        if (index > 0 && !rb_slice_equal(blob, rb_slice_text(text))) {
            seed_fail(&r->seed, "%s: the blob is another one", s->directory);
        }
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(s->store, &state);
    bool rebuilt =
        scanned || (s->damages > 0 && snapshot != NULL && state.messages != snapshot->model.count);
    if (s->flipped && s->damages > 0 && (rebuilt || snapshot == NULL)) {
        adopt_damaged(s);
        if (!r->seed.failed) {
            restart_empty(r, s);
        }
        return;
    }
    if (snapshot != NULL) {
        model_copy(&s->model, &snapshot->model);
    } else {
        model_free(&s->model);
    }
    run_compare_all(s, true);
    for (int i = 0; i < 2; i++) {
        store_rig_turn(&r->rig);
        run_check_owed(r);
    }
    if (s->damages > 0 && s->flipped && !r->seed.failed) {
        restart_empty(r, s);
        return;
    }
    struct snapshot base = { .index = index, .reported = true };
    model_copy(&base.model, &s->model);
    if (rb_msgstore_durable_index(s->store) > index) {
        seed_fail(&r->seed, "%s: durable is ahead of what was found", s->directory);
    }
    s->before = rb_msgstore_durable_index(s->store);
    struct snapshot older = { 0 }; /* damage may lead there */
    struct snapshot *found = find_snapshot(s, s->before);
    if (found != NULL && s->before != index) {
        older.index = s->before;
        model_copy(&older.model, &found->model);
    }
    run_forget_snapshots(s);
    s->snapshots[s->snapshot_count++] = base;
    if (older.index > 0 || found != NULL) {
        s->snapshots[s->snapshot_count++] = older;
    }
    s->reported = index;
    s->flipped = false;
}
