/* run.c - one seed of the log's simulation.
 *
 *   session: open -> writes and reads for some turns -> close | power cut | kill -> (damage) -> open and compare
 *
 * What is compared after each opening: everything the log gives out is read back, and must be exactly the state after some
 * number of accepted writes, at least all that were acknowledged. After bits were flipped or files removed it may be less; then
 * damage must have been named, and each record given out must still be one that was written there.
 */

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "disks.h"
#include "log_rig.h"
#include "model.h"
#include "ringbus/check.h"
#include "sweep.h"

#define WRITES_MAX 512
#define SESSIONS_MAX 7
#define TRACE_BYTES 16u /* of a body, by which it is recognized */
#define BODY_MAX 50000
#define ORDINARY_BODY_MAX 11984

struct pending { /* a write in flight */
    struct rb_wal_write write;
    uint64_t number; /* of its op among those accepted since the last opening, from 1 */
};

SWEEP_TOTALS(sessions, writes, acknowledged, stopped_logs, stuck, refusals_for_space, damages,
             torn_batches, opens_failed, exhausted, wipes);

struct run {
    struct rig rig;
    struct seed seed;
    struct totals *totals;

    struct model_state base,
        now;              /* when the log was opened last, and with all writes accepted since */
    struct model_op *ops; /* accepted since */
    uint64_t op_count, op_cap, acknowledged;
    uint64_t next_id;
    struct model_op *all; /* ever accepted, by id - 1 */
    uint64_t all_cap;

    struct pending pending[WRITES_MAX];
    uint32_t pending_count;
    uint64_t next_event; /* number of the write whose event comes next */

    struct rb_sim_disk_options disk;
    struct rb_space space;
    struct rb_space_share share;
    uint32_t body_max, group_count, busy_permille;
    bool clean; /* the last session was closed in order */
    bool flipped;
    bool looks_torn; /* the flipped bits may be in batches that no later one calls durable */
    uint64_t
        wiped_below; /* the id of the first write after rb_wal_wipe(); 0: no wipe is under way */
    bool wipes;
    bool over;    /* nothing more can be asked of this log */
    bool scarred; /* damage was found before: its file may be named again, but no more than that */
    uint8_t body[BODY_MAX];
};

/* ---- events ---- */

static void on_written(struct rig *rig, struct rb_wal_write *write, enum rb_err err)
{
    struct run *r = rig->ctx;
    struct pending *p = (struct pending *)write;
    seed_stir(&r->seed, p->number * 2 + (err == RB_OK));
    if (p->number != r->next_event) {
        seed_fail(&r->seed, "write %llu ended when %llu was next", (unsigned long long)p->number,
                  (unsigned long long)r->next_event);
    }
    r->next_event++;
    if (err == RB_OK) {
        if (r->acknowledged + 1 != p->number) {
            seed_fail(&r->seed, "write %llu acknowledged after a failed one",
                      (unsigned long long)p->number);
        }
        r->acknowledged = p->number;
        r->totals->acknowledged++;
    } else if (!rig->stopped) {
        seed_fail(&r->seed, "a write failed with \"%s\" and the log did not stop",
                  rb_err_text(err));
    }
    p->number = 0;
    r->pending_count--;
}

/* ---- writes ---- */

static void remember(struct run *r, const struct model_op *op)
{
    if (r->op_count == r->op_cap) {
        r->op_cap = r->op_cap == 0 ? 64 : r->op_cap * 2;
        r->ops = realloc(r->ops, r->op_cap * sizeof(*r->ops));
    }
    if (op->id > r->all_cap) {
        r->all_cap = r->all_cap == 0 ? 64 : r->all_cap * 2;
        r->all = realloc(r->all, r->all_cap * sizeof(*r->all));
    }
    rb_assert(r->ops != NULL && r->all != NULL);
    r->ops[r->op_count++] = *op;
    r->all[op->id - 1] = *op;
    model_apply(&r->now, op);
    r->totals->writes++;
}

static struct pending *free_pending(struct run *r)
{
    for (uint32_t i = 0; i < WRITES_MAX; i++) {
        if (r->pending[i].number == 0) {
            return &r->pending[i];
        }
    }
    return NULL;
}

/* An operation that the model allows now. */
static struct model_op draw_op(struct run *r)
{
    struct model_op op = { .id = r->next_id, .group = seed_below(&r->seed, r->group_count) };
    const struct model_group *g = &r->now.groups[op.group];
    uint64_t count = g->last - g->base;
    uint32_t dice = seed_below(&r->seed, 1000);
    op.kind = RB_WAL_ENTRY;
    op.index = g->last + 1;
    op.term = model_last_term(g) + (seed_chance(&r->seed, 50) ? 1 : 0);
    op.type = (uint8_t)seed_below(&r->seed, MODEL_TYPES);
    op.len = MODEL_BODY_MIN + seed_below(&r->seed, seed_chance(&r->seed, 100) ? r->body_max : 300);
    if (dice < 100) {
        op.kind = RB_WAL_STATE;
        op.index = seed_below(&r->seed, MODEL_KEYS);
        op.term = 0;
    } else if (dice < 120 && g->states[op.type][dice % MODEL_KEYS].id != 0) {
        op = (struct model_op){
            .id = op.id, .kind = RB_WAL_STATE_REMOVE, .group = op.group, .type = op.type
        };
        op.index = dice % MODEL_KEYS;
    } else if (dice < 160 && count > 0) {
        op = (struct model_op){ .id = op.id, .kind = RB_WAL_TRUNCATE, .group = op.group };
        op.index = g->last - seed_below(&r->seed, count < 5 ? (uint32_t)count : 5);
    } else if (dice < 240 && (count > 0 || dice < 165)) {
        op = (struct model_op){ .id = op.id, .kind = RB_WAL_PREFIX, .group = op.group };
        op.index = count == 0 || seed_chance(&r->seed, 100)
                       ? g->last + 1 + seed_below(&r->seed, 10)
                       : g->base + 1 + seed_below(&r->seed, (uint32_t)count);
        op.term = model_last_term(g);
    } else if (dice < 250 && g->exists) {
        op = (struct model_op){ .id = op.id, .kind = RB_WAL_GROUP_DROP, .group = op.group };
    }
    return op;
}

/* A writer that is told to try again gets a turn without waiting for a timer. */
static void expect_progress(struct run *r)
{
    rb_wal_flush(r->rig.log);
    struct rb_wal_stats stats;
    rb_wal_stats(r->rig.log, &stats);
    if (rb_sim_disk_in_flight(r->rig.disk) == 0 && rb_wal_due(r->rig.log) > r->rig.now_ns &&
        !stats.full && stats.failure == RB_OK) {
        seed_fail(&r->seed, "a write is to be tried again, but the log does nothing");
    }
}

static void write_one(struct run *r)
{
    struct pending *p = free_pending(r);
    struct model_op op = draw_op(r);
    if (p == NULL) {
        return;
    }
    struct rb_wal_record record = { .kind = op.kind,
                                    .type = op.type,
                                    .group = op.group + 100,
                                    .term = op.term,
                                    .index = op.index };
    if (op.len > 0) {
        model_body(r->body, op.id, op.len);
        record.body = rb_slice_of(r->body, op.len);
    }
    enum rb_err err = r->rig.log->ops->write(r->rig.log, &p->write, &record);
    seed_stir(&r->seed, err);
    if (err == RB_OK) {
        r->next_id++;
        remember(r, &op);
        p->number = r->op_count;
        r->pending_count++;
        return;
    }
    if (err == RB_ERR_FULL && r->rig.options.file_bytes_min != 0) {
        expect_progress(r);
    }
    r->totals->refusals_for_space += err == RB_ERR_SPACE;
    bool states_full = err == RB_ERR_LIMIT && op.kind == RB_WAL_STATE;
    if (err != RB_ERR_FULL && err != RB_ERR_SPACE && !states_full &&
        !(err == RB_ERR_IO && r->rig.stopped)) {
        bool stopping = err == RB_ERR_IO; /* the event may not have been polled yet */
        if (!stopping) {
            seed_fail(&r->seed, "a write of kind %d was refused: %s", op.kind, rb_err_text(err));
        }
    }
}

/* ---- reading everything back ---- */

static enum rb_err read_item(struct run *r, uint32_t group, enum rb_wal_record_kind kind,
                             uint8_t type, uint64_t index, struct model_item *ret_item)
{
    size_t len = 0;
    *ret_item = (struct model_item){ 0 };
    enum rb_err err =
        rig_read(&r->rig, kind, group + 100, type, index, r->body, BODY_MAX, &len, &ret_item->term);
    if (err != RB_OK) {
        return err;
    }
    ret_item->id = model_read_body(rb_slice_of(r->body, len));
    ret_item->len = (uint32_t)len;
    if (ret_item->id == 0 || ret_item->id >= r->next_id) {
        seed_fail(&r->seed, "group %u index %llu holds bytes that nobody wrote", group,
                  (unsigned long long)index);
        return RB_OK;
    }
    const struct model_op *op = &r->all[ret_item->id - 1];
    if (op->kind != kind || op->group != group || op->index != index || op->len != len ||
        op->term != ret_item->term || (kind == RB_WAL_STATE && op->type != type)) {
        seed_fail(&r->seed, "group %u index %llu holds write %llu of another place", group,
                  (unsigned long long)index, (unsigned long long)ret_item->id);
    }
    return RB_OK;
}

static void read_states(struct run *r, uint32_t group, struct model_group *g)
{
    struct rb_wal_state_at at = { 0 };
    while (rb_wal_state_next(r->rig.log, group + 100, &at)) {
        struct model_item item;
        if (at.type >= MODEL_TYPES || at.key >= MODEL_KEYS) {
            seed_fail(&r->seed, "a state that nobody wrote");
            return;
        }
        enum rb_err err = read_item(r, group, RB_WAL_STATE, at.type, at.key, &item);
        if (err != RB_OK && !(err == RB_ERR_CORRUPT && r->flipped)) {
            seed_fail(&r->seed, "state %u.%llu of group %u cannot be read: %s", at.type,
                      (unsigned long long)at.key, group, rb_err_text(err));
        }
        g->states[at.type][at.key] = item;
    }
}

static void read_group(struct run *r, uint32_t group, struct model_group *g)
{
    struct rb_wal_group_info info;
    if (!rb_wal_group(r->rig.log, group + 100, &info)) {
        return;
    }
    g->exists = true;
    g->base = g->last = info.base;
    g->base_term = info.base_term;
    if ((info.damaged || info.lost_count > 0 || info.in_doubt) && !r->flipped && !r->scarred) {
        seed_fail(&r->seed, "group %u is damaged without reason: %d %llu %d", group, info.damaged,
                  (unsigned long long)info.lost_count, info.in_doubt);
    }
    while (g->last < info.last && !r->seed.failed) {
        struct model_item item;
        uint64_t index = g->last + 1;
        uint64_t term = 0;
        enum rb_err err = read_item(r, group, RB_WAL_ENTRY, 0, index, &item);
        if (err != RB_OK && !(err == RB_ERR_CORRUPT && r->flipped)) {
            seed_fail(&r->seed, "entry %llu of group %u cannot be read: %s",
                      (unsigned long long)index, group, rb_err_text(err));
        }
        if (err == RB_OK &&
            (rb_wal_term(r->rig.log, group + 100, index, &term) != RB_OK || term != item.term)) {
            seed_fail(&r->seed, "entry %llu of group %u has another term",
                      (unsigned long long)index, group);
        }
        model_push(g, item);
    }
    read_states(r, group, g);
}

static void read_all(struct run *r, struct model_state *found)
{
    struct rb_wal_group_info info;
    uint32_t at = 0;
    while (rb_wal_group_next(r->rig.log, &at, &info)) {
        if (info.id < 100 || info.id >= 100 + r->group_count) {
            seed_fail(&r->seed, "a group that nobody wrote");
        }
    }
    for (uint32_t i = 0; i < MODEL_GROUPS && !r->seed.failed; i++) {
        read_group(r, i, &found->groups[i]);
    }
}

/* How many of the accepted writes make up `found`; UINT64_MAX: it is no state that ever was. */
static uint64_t match(struct run *r, const struct model_state *found, uint64_t from)
{
    struct model_state state = { 0 };
    uint64_t at = 0;
    model_copy(&state, &r->base);
    for (;; at++) {
        if (at >= from && model_equal(&state, found)) {
            break;
        }
        if (at == r->op_count) {
            at = UINT64_MAX;
            break;
        }
        model_apply(&state, &r->ops[at]);
    }
    model_free(&state);
    return at;
}

/* Prints how `found` differs from the state with all accepted writes. */
static void explain(struct run *r, const struct model_state *found)
{
    for (uint32_t i = 0; i < MODEL_GROUPS; i++) {
        const struct model_group *a = &found->groups[i];
        const struct model_group *b = &r->now.groups[i];
        seed_trace(&r->seed,
                   "group %u: found %d %llu (%llu) .. %llu, expected %d %llu (%llu) .. %llu", i,
                   a->exists, (unsigned long long)a->base, (unsigned long long)a->base_term,
                   (unsigned long long)a->last, b->exists, (unsigned long long)b->base,
                   (unsigned long long)b->base_term, (unsigned long long)b->last);
        for (uint64_t at = a->base + 1; at > b->base && at <= a->last && at <= b->last; at++) {
            uint64_t x = a->entries[at - a->base - 1].id;
            uint64_t y = b->entries[at - b->base - 1].id;
            if (x != y) {
                seed_trace(&r->seed, "  entry %llu: found %llu, expected %llu",
                           (unsigned long long)at, (unsigned long long)x, (unsigned long long)y);
            }
        }
        for (uint32_t n = 0; n < MODEL_TYPES * MODEL_KEYS; n++) {
            uint64_t x = (&a->states[0][0] + n)->id;
            uint64_t y = (&b->states[0][0] + n)->id;
            if (x != y) {
                seed_trace(&r->seed, "  state %u: found %llu, expected %llu", n,
                           (unsigned long long)x, (unsigned long long)y);
            }
        }
    }
}

static void adopt(struct run *r, struct model_state *found)
{
    model_free(&r->base);
    r->base = *found;
    *found = (struct model_state){ 0 };
    model_copy(&r->now, &r->base);
    r->op_count = r->acknowledged = 0;
    r->next_event = 1;
}

static void faults(struct run *r, bool on)
{
    struct rb_sim_disk_options disk = r->disk;
    if (!on) {
        disk.write_fail_permille = disk.read_fail_permille = disk.other_fail_permille = 0;
        disk.stuck_permille = 0;
    }
    rb_sim_disk_set(r->rig.disk, &disk);
}

/* After damage was found: everything is dropped, so that the next sessions know again what must be there. */
static void drop_all(struct run *r)
{
    struct rb_wal_write writes[MODEL_GROUPS];
    memset(writes, 0, sizeof(writes));
    uint64_t failed = r->rig.failed_count;
    r->rig.on_written = NULL;
    r->disk.capacity_bytes = 0;
    faults(r, false);
    for (uint32_t i = 0; i < MODEL_GROUPS; i++) {
        struct rb_wal_group_info info;
        if (rb_wal_group(r->rig.log, i + 100, &info)) {
            enum rb_err err;
            int tries = 0;
            while (((err = rb_wal_drop_group(r->rig.log, &writes[i], i + 100)) == RB_ERR_FULL ||
                    err == RB_ERR_SPACE) &&
                   tries++ < 1000) {
                rig_turn(&r->rig);
            }
            struct rb_wal_stats stats;
            rb_wal_stats(r->rig.log, &stats);
            if (err == RB_ERR_SPACE && stats.file_count >= r->rig.options.files_max + 8) {
                r->over = true; /* deletes that freed nothing have used up even their own reserve */
                r->totals->exhausted++;
                break;
            }
            if (err != RB_OK) {
                seed_fail(&r->seed, "a damaged group cannot be dropped: %s", rb_err_text(err));
            }
        }
    }
    rig_settle(&r->rig);
    if (r->rig.failed_count > failed) {
        seed_fail(&r->seed, "a damaged group could not be dropped");
    }
    rb_wal_damage_handled(r->rig.log);
    r->scarred = true;
    r->rig.on_written = on_written;
    struct model_state empty = { 0 };
    adopt(r, &empty);
    r->flipped = r->looks_torn = false;
}

static void compare(struct run *r)
{
    struct model_state found = { 0 };
    read_all(r, &found);
    if (r->seed.failed) {
        model_free(&found);
        return;
    }
    uint64_t from = r->flipped && r->looks_torn && !r->clean ? 0 : r->acknowledged;
    uint64_t at = match(r, &found, from);
    struct rb_wal_stats stats;
    rb_wal_stats(r->rig.log, &stats);
    r->totals->torn_batches += stats.torn_batches;
    r->totals->damages += stats.damages;
    if (at == UINT64_MAX && r->seed.trace) {
        explain(r, &found);
    }
    seed_trace(&r->seed,
               "opened: %llu of %llu writes, %llu acknowledged, %llu torn batches, %llu damages",
               (unsigned long long)at, (unsigned long long)r->op_count,
               (unsigned long long)r->acknowledged, (unsigned long long)stats.torn_batches,
               (unsigned long long)stats.damages);
    seed_stir(&r->seed, at);
    if (stats.damages > 0 && !r->flipped && !r->scarred) {
        seed_fail(&r->seed, "damage is named where there is none: %s at %llu",
                  r->rig.damages[0].file, (unsigned long long)r->rig.damages[0].offset);
    } else if (at == UINT64_MAX && (stats.damages == 0 || !r->flipped)) {
        seed_fail(
            &r->seed,
            "what the log holds is no state between the %llu acknowledged and the %llu accepted "
            "writes",
            (unsigned long long)r->acknowledged, (unsigned long long)r->op_count);
    } else if (r->rig.stopped) {
        model_free(&found);
    } else if (stats.damages > 0 && at == UINT64_MAX) {
        model_free(&found);
        drop_all(r);
    } else {
        adopt(r, &found);
        r->flipped = r->looks_torn = false;
        r->scarred = r->scarred || stats.damages > 0;
        if (seed_chance(&r->seed, 500)) {
            rb_wal_damage_handled(r->rig.log);
        }
    }
    model_free(&found);
}

/* ---- sessions ---- */

static void cut(struct run *r)
{
    const enum sim_fault fault = sim_fault_draw_crash(&r->seed);
    sim_fault_note(&r->seed, fault, "%llu accepted, %llu acknowledged",
                   (unsigned long long)r->op_count, (unsigned long long)r->acknowledged);
    rig_cut(&r->rig, fault == FAULT_POWER_LOSS);
    memset(r->pending, 0, sizeof(r->pending));
    r->pending_count = 0;
    r->clean = false;
}

/* Opens, possibly several times with a crash in the middle. Faults are off at last, so that it must succeed. */
static void open_log(struct run *r)
{
    uint32_t tries = seed_below(&r->seed, 3);
    r->rig.options.writes_max = 1 + seed_below(&r->seed, 6);
    if (seed_chance(&r->seed, 100)) {
        r->rig.options.seal_ns = 1 + seed_below(&r->seed, 100000000);
    }
    for (; tries > 0; tries--) {
        faults(r, seed_chance(&r->seed, 500));
        rig_create(&r->rig);
        uint32_t turns = seed_below(&r->seed, 80);
        for (uint32_t i = 0; i < turns && rig_turn(&r->rig); i++) {
        }
        r->totals->opens_failed += r->rig.opened && r->rig.opened_err != RB_OK;
        cut(r);
    }
    faults(r, false);
    enum rb_err err = rig_open(&r->rig);
    if (err != RB_OK) {
        seed_fail(&r->seed, "the log cannot be opened: %s", rb_err_text(err));
    }
}

static void check_now(struct run *r)
{
    uint32_t group = seed_below(&r->seed, r->group_count);
    const struct model_group *g = &r->now.groups[group];
    struct rb_wal_group_info info = { 0 };
    bool exists = rb_wal_group(r->rig.log, group + 100, &info);
    if (exists != g->exists || info.base != g->base || info.last != g->last ||
        info.last_term != model_last_term(g)) {
        seed_fail(&r->seed, "group %u is %llu..%llu and should be %llu..%llu", group,
                  (unsigned long long)info.base, (unsigned long long)info.last,
                  (unsigned long long)g->base, (unsigned long long)g->last);
        return;
    }
    if (g->last == g->base) {
        return;
    }
    uint64_t index = g->base + 1 + seed_below(&r->seed, (uint32_t)(g->last - g->base));
    struct model_item item;
    enum rb_err err = read_item(r, group, RB_WAL_ENTRY, 0, index, &item);
    if (err == RB_OK && item.id != g->entries[index - g->base - 1].id) {
        seed_fail(&r->seed, "entry %llu of group %u is an older one", (unsigned long long)index,
                  group);
    }
    if (err != RB_OK && err != RB_ERR_BUSY && err != RB_ERR_IO && err != RB_ERR_FULL &&
        err != RB_ERR_TIMEOUT) {
        seed_fail(&r->seed, "entry %llu of group %u cannot be read: %s", (unsigned long long)index,
                  group, rb_err_text(err));
    }
}

/* No file has the body of an entry from before the wipe. Encrypted files show nothing. */
static void check_wiped(struct run *r)
{
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(r->rig.disk, i)) != NULL; i++) {
        uint64_t size = 0, id;
        const uint8_t *bytes = rb_sim_disk_bytes(r->rig.disk, name, &size);
        const bool aside = strstr(name, ".aside") != NULL || strstr(name, ".damaged") != NULL;
        for (uint64_t at = 0; !aside && at + TRACE_BYTES <= size; at += 8) {
            memcpy(&id, bytes + at, sizeof(id));
            if (id > 0 && id < r->wiped_below && r->all[id - 1].kind == RB_WAL_ENTRY &&
                model_read_body(rb_slice_of(bytes + at, TRACE_BYTES)) == id) {
                seed_fail(&r->seed, "%s has write %llu at %llu after a wipe", name,
                          (unsigned long long)id, (unsigned long long)at);
            }
        }
    }
}

static void wipe_now_and_then(struct run *r, uint32_t turn)
{
    struct rb_wal_stats stats;
    rb_wal_stats(r->rig.log, &stats);
    if (r->wiped_below != 0 && !stats.wipes) {
        check_wiped(r);
        r->wiped_below = 0;
        r->totals->wipes++;
    }
    if (r->wipes && turn % 200 == 5 && rb_wal_wipe(r->rig.log) == RB_OK) {
        r->wiped_below = r->next_id;
    }
}

/* Without writes and faults the log ends all that it does, unless it waits for room. */
static void come_to_rest(struct run *r)
{
    struct rb_wal_stats stats = { .full = false };
    faults(r, false);
    for (uint32_t turns = 0; !stats.full && rig_turn(&r->rig) && !r->seed.failed; turns++) {
        rb_wal_stats(r->rig.log, &stats);
        if (turns == 5000) {
            seed_fail(&r->seed, "the log does not come to rest");
        }
    }
    faults(r, true);
}

/* Pauses shrink the files, and the owner's figures change their least size or refuse claims. */
static void resize_now_and_then(struct run *r)
{
    if (r->rig.options.file_bytes_min == 0 || !seed_chance(&r->seed, 20)) {
        return;
    }
    const uint64_t file_bytes = r->rig.options.file_bytes;
    r->share.known = seed_chance(&r->seed, 300);
    r->share.log_file_bytes =
        seed_chance(&r->seed, 300) ? seed_below(&r->seed, (uint32_t)file_bytes) : 0;
    r->space.free_bytes = file_bytes * seed_below(&r->seed, 20);
    r->space.claimed_bytes = 0;
    if (r->disk.stuck_permille == 0 && seed_chance(&r->seed, 300)) {
        come_to_rest(r);
    } else {
        r->rig.now_ns += r->rig.options.rest_ns + UINT64_C(1000000000);
    }
}

static void work(struct run *r)
{
    uint32_t turns = seed_below(&r->seed, seed_chance(&r->seed, 300) ? 30 : 600);
    faults(r, true);
    rb_wal_repeat_failed(r->rig.log, seed_chance(&r->seed, 500));
    rb_wal_share_space(r->rig.log, &r->share);
    for (uint32_t i = 0; i < turns && !r->seed.failed && !r->rig.stopped; i++) {
        for (uint32_t n = seed_chance(&r->seed, r->busy_permille) ? seed_below(&r->seed, 40)
                                                                  : seed_below(&r->seed, 3);
             n > 0; n--) {
            write_one(r);
        }
        if (seed_chance(&r->seed, 30) && r->disk.stuck_permille == 0) {
            check_now(r); /* waits: not with writes that never end */
        }
        rig_turn(&r->rig);
        wipe_now_and_then(r, i);
        resize_now_and_then(r);
    }
    r->wiped_below = 0;
    r->totals->stopped_logs += r->rig.stopped;
}

/* Flips bits in one of the files, where something was written. */
static void flip(struct run *r)
{
    for (uint32_t n = 1 + seed_below(&r->seed, 3); n > 0; n--) {
        uint64_t size;
        const char *name = sim_disk_draw_file(&r->seed, r->rig.disk, &size);
        if (name == NULL) {
            continue;
        }
        if (seed_chance(&r->seed, 50) && strstr(name, ".wal") != NULL) {
            sim_fault_note(&r->seed, FAULT_DAMAGE, "%s is cut off", name);
            rb_sim_disk_chop(r->rig.disk, name, seed_below(&r->seed, (uint32_t)size));
        } else {
            uint64_t at = seed_below(&r->seed, (uint32_t)size);
            sim_disk_flip(&r->seed, r->rig.disk, name, at, seed_below(&r->seed, 8));
        }
        r->flipped = r->looks_torn = true;
    }
}

/* Removes one of the newest files, or several, or all. */
static void lose_files(struct run *r)
{
    const uint32_t most = 1 + seed_below(&r->seed, 6);
    uint32_t at = sim_disk_name_count(r->rig.disk);
    for (uint32_t seen = 0; at-- > 0 && seen < most;) {
        char name[RB_DISK_NAME_MAX + 1];
        snprintf(name, sizeof(name), "%s", rb_sim_disk_name(r->rig.disk, at));
        if (strstr(name, ".wal") != NULL && (++seen == most || seed_chance(&r->seed, 500))) {
            sim_fault_note(&r->seed, FAULT_LOST_FILE, "%s", name);
            (void)rb_sim_disk_unlink(r->rig.disk, name);
            r->flipped = true;
        }
    }
}

static void end_session(struct run *r)
{
    uint32_t how = seed_below(&r->seed, 1000);
    if (how < 300 && !r->rig.stopped && r->disk.stuck_permille == 0) {
        faults(r, false);
        rig_close(&r->rig);
        sim_fault_note(&r->seed, FAULT_STOP, "%llu accepted, %llu acknowledged",
                       (unsigned long long)r->op_count, (unsigned long long)r->acknowledged);
        r->clean = true;
        if (r->acknowledged != r->op_count && !r->rig.stopped) {
            seed_fail(&r->seed, "closed with writes that have no event");
        }
        memset(r->pending, 0, sizeof(r->pending));
        r->pending_count = 0;
    } else {
        cut(r);
    }
    if (seed_chance(&r->seed, r->clean ? 400 : 100)) {
        flip(r);
    } else if (seed_chance(&r->seed, 300)) {
        lose_files(r);
    }
    r->clean = r->clean && !r->rig.stopped; /* a log whose write fails as it closes has no seal */
}

static void draw_plan(struct run *r)
{
    struct rb_wal_options *o = &r->rig.options;
    o->batch_bytes = 4096 * (2 + seed_below(&r->seed, 4));
    o->file_bytes = 4096 * (uint64_t)(2 * o->batch_bytes / 4096 + seed_below(&r->seed, 12));
    o->files_max = 4 + seed_below(&r->seed, 10);
    o->state_bytes_max = o->file_bytes;
    o->seal_ns = 1 + seed_below(&r->seed, 50000000);
    o->retry_ns = 1000000 + seed_below(&r->seed, 100000000);
    r->body_max = o->batch_bytes - 128 - 40 - MODEL_BODY_MIN;
    r->body_max = r->body_max > ORDINARY_BODY_MAX ? ORDINARY_BODY_MAX : r->body_max;
    r->group_count = 1 + seed_below(&r->seed, MODEL_GROUPS);
    r->busy_permille = seed_below(&r->seed, 1000);
    r->disk = (struct rb_sim_disk_options){ .delay_min_ns = 1 + seed_below(&r->seed, 100000) };
    r->disk.delay_max_ns = r->disk.delay_min_ns + seed_below(&r->seed, 1000000);
    if (seed_chance(&r->seed, 250)) {
        r->disk.write_fail_permille = seed_below(&r->seed, 10);
    }
    if (seed_chance(&r->seed, 150)) {
        r->disk.stuck_permille = seed_below(&r->seed, 20);
    }
    if (seed_chance(&r->seed, 150)) {
        r->disk.other_fail_permille = seed_below(&r->seed, 20);
    }
    if (seed_chance(&r->seed, 150)) {
        r->disk.read_fail_permille = seed_below(&r->seed, 50);
    }
    if (seed_chance(&r->seed, 200)) {
        r->disk.capacity_bytes =
            o->file_bytes * (4 + seed_below(&r->seed, 4)) + seed_below(&r->seed, 10000);
    }
}

static void run_deinit(struct run *r)
{
    if (r->rig.log != NULL) {
        rig_cut(&r->rig, true);
    }
    rig_deinit(&r->rig);
    model_free(&r->base);
    model_free(&r->now);
    free(r->ops);
    free(r->all);
}

static void run_seed(struct run *r)
{
    const uint64_t seed = r->seed.number;
    r->next_id = 1;
    r->next_event = 1;
    r->seed.now_ns = &r->rig.now_ns;
    rig_init_sim(&r->rig, seed ^ 0x5EED);
    r->rig.ctx = r;
    r->rig.on_written = on_written;
    draw_plan(r);
    r->wipes = seed % 2 == 1;
    r->share.space = &r->space;
    if (seed % 5 >= 2) { /* files of changing sizes */
        r->rig.options.file_bytes_min = 32u << 10;
        r->rig.options.file_bytes += 64u << 10;
        r->rig.options.rest_ns = 1 + seed_below(&r->seed, 50000000);
        r->disk.capacity_bytes *= 2;
    }
    if (seed % 3 == 0) { /* records above a batch, and above a file */
        r->body_max = BODY_MAX - MODEL_BODY_MIN;
    }
    if (seed_has_keys(seed)) {
        rig_encrypt(&r->rig, seed % 2 == 0 ? RB_SEAL_AES : RB_SEAL_CHACHA);
        r->disk.capacity_bytes = r->disk.capacity_bytes * 9 / 4; /* for as many files */
    }
    uint32_t sessions = 1 + seed_below(&r->seed, SESSIONS_MAX);
    for (uint32_t i = 0; i <= sessions && !r->seed.failed && !r->over; i++) {
        open_log(r);
        if (!r->seed.failed) {
            compare(r);
        }
        if (!r->seed.failed && !r->over && i < sessions) {
            work(r);
        }
        if (!r->seed.failed) {
            end_session(r);
        }
        r->totals->sessions++;
    }
    run_deinit(r);
}

SWEEP_MAIN(run, run_seed, 0)
