/* run.c - one seed of JetStream's simulation.
 *
 *   session: start (some are cut meanwhile) -> what was in flight is found out -> clients for some turns, with checks whenever all
 *   is at rest -> close | power cut | kill
 *
 * A session has at most one kind of trouble beside its end: writes that fail, writes that never complete, a small disk, or all
 * writes held back for a while (then nothing may be confirmed). The last one of a seed may begin with flipped bits.
 */
#include "js/lifecycle/checkpoint.h"
#include "js/stream/stream.h"

#include <stdio.h>
#include <string.h>

#include "inside.h"

#define TURN_STEPS_MAX 1000 /* far less than a stream of a seed may hold */

/* ---- plan ---- */

static void draw_streams(struct run *r)
{
    static const struct {
        const char *name, *more;
        char prefix;
        enum stream_kind kind;
        bool memory;
    } plan[STREAMS] = {
        { "LIM", "\"allow_atomic\":true,", 'l', SERIAL, false },
        { "MEM", "\"storage\":\"memory\",", 'm', SERIAL, true },
        { "WQ", "\"retention\":\"workqueue\",", 'w', QUEUE, false },
        { "INT", "\"retention\":\"interest\",", 'i', QUEUE, false },
        { "AGE", "\"max_age\":3000000000,\"allow_msg_ttl\":true,", 't', AGED, false },
    };
    static const uint64_t most[] = { 0, 12, 60, 300 };
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct sim_stream *s = &r->streams[i];
        char limits[128] = "";
        s->name = plan[i].name;
        s->prefix = plan[i].prefix;
        s->kind = plan[i].kind;
        s->memory = plan[i].memory;
        if (s->kind == SERIAL) {
            struct model *m = &s->model;
            m->max_msgs = most[seed_below(&r->seed, 4)];
            m->discard_new = seed_chance(&r->seed, 250);
            m->max_per_subject =
                m->discard_new || seed_chance(&r->seed, 600) ? 0 : 1 + seed_below(&r->seed, 12);
            (void)snprintf(limits, sizeof(limits),
                           "\"max_msgs\":%d,\"max_msgs_per_subject\":%d,\"discard\":\"%s\",",
                           m->max_msgs == 0 ? -1 : (int)m->max_msgs,
                           m->max_per_subject == 0 ? -1 : (int)m->max_per_subject,
                           m->discard_new ? "new" : "old");
        }
        (void)snprintf(s->config, sizeof(s->config),
                       "{\"name\":\"%s\",\"subjects\":[\"%c.*\"],%s%s%s\"duplicate_window\":%s}",
                       s->name, s->prefix, plan[i].more, limits,
                       r->packs ? "\"compression\":\"s2\"," : "",
                       s->kind == AGED ? "3000000000" : "3600000000000");
    }
}

static void draw_plan(struct run *r)
{
    static const struct {
        uint32_t stream;
        const char *name;
        enum consumer_kind kind;
        int subject;
    } plan[CONSUMERS] = {
        { 0, "pull", PULL, -1 },       { 0, "all", ACK_ALL, -1 }, { 0, "push", PUSH, 2 },
        { 0, "ordered", ORDERED, -1 }, { 2, "work", PULL, -1 },   { 3, "some", PULL, 1 },
        { 3, "every", PUSH, -1 },
    };
    static const uint32_t bodies[] = { 300, 5000, 60000, 300000 };
    draw_streams(r);
    for (uint32_t i = 0; i < CONSUMERS; i++) {
        struct sim_consumer *c = &r->consumers[i];
        c->stream = plan[i].stream;
        c->name = plan[i].name;
        c->kind = plan[i].kind;
        c->subject = plan[i].subject;
    }
    r->body_max = bodies[seed_below(&r->seed, 4)];
    r->rig.wal_file_bytes = seed_chance(&r->seed, 700) ? 2u << 20 : 4u << 20;
    r->rig.wal_files_max = seed_chance(&r->seed, 300) ? 4 + seed_below(&r->seed, 8) : 0;
    r->rig.wal_file_bytes_min = r->rig.wal_files_max == 0 ? 64u << 10 : 0;
}

/* ---- the disk ---- */

static void set_disk(struct run *r, enum sim_fault trouble)
{
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000, .delay_max_ns = 100000 };
    r->full = trouble == FAULT_FULL_DISK;
    disk.other_fail_permille = trouble == FAULT_FAILING_WRITES ? 5 : 0;
    if (r->full) {
        r->capacity = (uint32_t)r->rig.wal_file_bytes * 3 + seed_below(&r->seed, 16u << 20);
    }
    sim_disk_fault(&r->seed, r->rig.disk, &disk, trouble, r->full ? r->capacity : 5);
}

static void step_time(struct run *r)
{
    uint64_t due = rb_sim_disk_due(r->rig.disk);
    if (seed_chance(&r->seed, 600)) {
        r->rig.now_ns = due != UINT64_MAX && due > r->rig.now_ns ? due : r->rig.now_ns + 1000;
    } else if (seed_chance(&r->seed, 100)) {
        r->rig.now_ns += seed_below(&r->seed, 50000000);
    }
}

/* ---- sessions ---- */

static void cut(struct run *r)
{
    const enum sim_fault fault = sim_fault_draw_crash(&r->seed);
    sim_fault_note(&r->seed, fault, "the server");
    ask_heard(r);
    rb_sim_disk_hold(r->rig.disk, false);
    r->held = false;
    js_rig_cut(&r->rig, fault == FAULT_POWER_LOSS);
    js_rig_forget(&r->rig);
}

/* The disk is as full as it was: it starts, streams that cannot be opened say why, and nothing is lost by that. */
static void start_full(struct run *r)
{
    struct rb_sim_disk_options disk = { .delay_min_ns = 10000,
                                        .delay_max_ns = 100000,
                                        .capacity_bytes = r->capacity };
    rb_sim_disk_set(r->rig.disk, &disk);
    js_rig_open(&r->rig);
    r->totals->full_starts++;
    if (!r->rig.js->ready_to_serve) {
        seed_fail(&r->seed, "it does not start on a full disk: %s", r->rig.js->failure);
        return;
    }
    for (uint32_t i = 0; i < STREAMS; i++) {
        struct rb_js_stream *stream = js_rig_stream(&r->rig, r->streams[i].name);
        if (stream == NULL && !r->streams[i].memory) {
            seed_fail(&r->seed, "%s is gone on a full disk", r->streams[i].name);
        } else if (stream != NULL && stream->phase == RB_JS_STREAM_OFFLINE) {
            r->totals->offline++;
            seed_trace(&r->seed, "%s is offline: %s", r->streams[i].name, stream->why);
        }
    }
    cut(r);
}

static void start(struct run *r)
{
    if (r->full && seed_chance(&r->seed, 500)) {
        start_full(r);
    }
    if (r->seed.failed) {
        return;
    }
    for (uint32_t tries = seed_below(&r->seed, 3); tries > 0 && r->life > 0; tries--) {
        set_disk(r, seed_chance(&r->seed, 300) ? FAULT_FAILING_WRITES : FAULT_NONE);
        js_rig_start(&r->rig);
        for (uint32_t turns = seed_below(&r->seed, 80); turns > 0; turns--) {
            (void)js_rig_turn(&r->rig);
            step_time(r);
        }
        r->totals->cut_starts++;
        cut(r);
    }
    set_disk(r, FAULT_NONE);
    r->life++;
    seed_trace(&r->seed, "start %u", r->life);
    js_rig_open(&r->rig);
    if (!r->rig.js->ready_to_serve) {
        seed_fail(&r->seed, "it does not start: %s", r->rig.js->failure);
        return;
    }
    for (uint32_t i = 0; i < CONSUMERS; i++) { /* acks in flight: nobody knows; memory is gone */
        struct sim_consumer *c = &r->consumers[i];
        if (r->streams[c->stream].memory) {
            memset(c->acked, 0, sizeof(c->acked));
        }
    }
    ask_heard(r);
}

static void rest(struct run *r)
{
    js_rig_settle(&r->rig);
    ask_heard(r);
    js_rig_settle(&r->rig);
    ask_heard(r);
    if (!r->seed.failed) {
        check_all(r);
    }
}

static void hold(struct run *r)
{
    js_rig_settle(&r->rig);
    ask_heard(r);
    set_disk(r, FAULT_HUNG_DISK);
    r->held = true;
}

static void work(struct run *r, enum sim_fault trouble)
{
    uint32_t turns = 20 + seed_below(&r->seed, 250), busy = seed_below(&r->seed, 2) == 0 ? 3 : 12;
    uint32_t held_at = trouble == FAULT_HUNG_DISK ? seed_below(&r->seed, turns) : UINT32_MAX;
    set_disk(r, trouble == FAULT_HUNG_DISK ? FAULT_NONE : trouble);
    for (uint32_t i = 0; i < turns && !r->seed.failed; i++) {
        if (i == held_at) {
            hold(r);
        }
        for (uint32_t n = seed_below(&r->seed, busy); n > 0; n--) {
            ask_something(r);
        }
        if (seed_chance(&r->seed, 20)) {
            struct rb_js_stream *stream =
                js_rig_stream(&r->rig, r->streams[seed_below(&r->seed, STREAMS)].name);
            if (stream != NULL) {
                rb_js_checkpoint(stream, true);
            }
        }
        (void)js_rig_turn(&r->rig);
        step_time(r);
        ask_heard(r);
        if (seed_chance(&r->seed, 10) && trouble == FAULT_NONE && !r->seed.failed) {
            if (seed_chance(&r->seed, 300)) {
                js_rig_advance(&r->rig, UINT64_C(1000000) * seed_below(&r->seed, 6000));
            }
            rest(r);
        }
    }
    if (r->held && seed_chance(&r->seed, 500)) {
        rb_sim_disk_hold(r->rig.disk, false);
        r->held = false;
    }
}

static void end(struct run *r, enum sim_fault trouble)
{
    struct rb_wal_stats stats;
    rb_wal_stats(r->rig.js->log, &stats);
    r->totals->staged += rb_counter_get(&r->rig.js->stats.staged);
    bool closes =
        !r->held && trouble != FAULT_STUCK_WRITES && !stats.stopped && seed_chance(&r->seed, 350);
    if (closes && trouble == FAULT_FULL_DISK) { /* somebody makes room: all goes on by itself */
        set_disk(r, FAULT_NONE);
        js_rig_advance(&r->rig, UINT64_C(3000000000));
        ask_heard(r);
    }
    if (!closes) {
        cut(r);
        return;
    }
    if (trouble != FAULT_FAILING_WRITES) {
        rest(r);
    }
    if (r->seed.failed) {
        return;
    }
    set_disk(r, FAULT_NONE);
    sim_fault_note(&r->seed, FAULT_STOP, "the server");
    js_rig_close(&r->rig);
    ask_heard(r);
    js_rig_forget(&r->rig);
}

static void flip(struct run *r)
{
    for (uint32_t n = 1 + seed_below(&r->seed, 4); n > 0; n--) {
        uint64_t size;
        const char *name = sim_disk_draw_file(&r->seed, r->rig.disk, &size);
        if (name != NULL) {
            const uint32_t bit = seed_below(&r->seed, 8);
            sim_disk_flip(&r->seed, r->rig.disk, name, seed_below(&r->seed, (uint32_t)size), bit);
        }
    }
    r->flipped = true;
    r->rig.log_count = 0;
    set_disk(r, FAULT_NONE);
    js_rig_open(&r->rig);
    if (!r->rig.js->ready_to_serve) {
        if (r->rig.js->failure[0] == '\0') {
            seed_fail(&r->seed, "it does not start after damage, and does not say why");
        }
    } else {
        check_damaged(r);
    }
    js_rig_cut(&r->rig, false);
}

static void run_seed(struct run *r)
{
    const uint64_t seed = r->seed.number;
    r->seed.now_ns = &r->rig.now_ns;
    r->packs =
        seed * UINT64_C(0x9E3779B97F4A7C15) >> 62 == 0; /* a quarter; others stay what they were */
    js_rig_init(&r->rig, seed ^ 0x5EED);
    rb_chores_cut_short(&r->rig.core.chores, seed);
    r->rig.turn_steps_max = TURN_STEPS_MAX;
    if (seed * UINT64_C(0x9E3779B97F4A7C15) >> 63 == 1) { /* half, none of which compress */
        r->rig.settings.segment_bytes = 64u << 10;
        r->rig.settings.stage_message_bytes = 120;
        r->rig.settings.stage_backlog_bytes = 1 + (uint32_t)(seed % 3);
    }
    draw_plan(r);
    js_rig_listen(&r->rig, "_INBOX.sim.>");
    js_rig_listen(&r->rig, "push.*");
    for (uint32_t sessions = 2 + seed_below(&r->seed, 5); sessions > 0 && !r->seed.failed;
         sessions--) {
        static const struct sim_fault_weight troubles[] = {
            { FAULT_NONE, 3 },      { FAULT_HUNG_DISK, 2 },      { FAULT_STUCK_WRITES, 1 },
            { FAULT_FULL_DISK, 1 }, { FAULT_FAILING_WRITES, 1 }, { 0 },
        };
        const enum sim_fault trouble = sim_fault_draw(&r->seed, troubles);
        start(r);
        if (!r->seed.failed) {
            check_found(r);
        }
        if (!r->seed.failed) {
            ask_streams(r);
        }
        if (!r->seed.failed) {
            rest(r);
        }
        if (!r->seed.failed) {
            work(r, trouble);
        }
        if (!r->seed.failed) {
            end(r, trouble);
        }
        r->totals->sessions++;
    }
    if (!r->seed.failed && seed_chance(&r->seed, 500)) {
        flip(r);
    }
    for (uint32_t i = 0; r->seed.failed && r->seed.trace && i < r->rig.log_count && i < JS_RIG_LOGS;
         i++) {
        printf("log: %s\n", r->rig.logs[i]);
    }
    if (r->rig.js != NULL) {
        rb_sim_disk_hold(r->rig.disk, false);
        js_rig_cut(&r->rig, false);
    }
    js_rig_deinit(&r->rig);
}

SWEEP_MAIN(run, run_seed, 0)
