/* run.c - one seed of the simulation of replicas.
 *
 *   a stream on two replicas -> clients, time, changes of the lead, restarts, checkpoints -> the rest is delivered -> all is equal
 */

#include "world.h"

#define TURN_STEPS_MAX 1000

static void begin(struct world *w, uint64_t number)
{
    for (uint32_t i = 0; i < REPLICAS; i++) {
        struct replica *r = &w->replicas[i];
        r->world = w;
        r->number = i;
        js_rig_init(&r->rig, number * REPLICAS + i);
        r->rig.replicated = true;
        r->rig.turn_steps_max = TURN_STEPS_MAX;
        r->rig.wall_offset_ns += seed_below(&w->seed, 1000000000); /* clocks differ */
        /* slices end elsewhere on each replica */
        rb_chores_cut_short(&r->rig.core.chores, number + i);
        js_rig_open(&r->rig);
        static const char *const subjects[] = { "in.>",
                                                "push.0",
                                                "push.1",
                                                "push.2",
                                                "again.>",
                                                "$JS.EVENT.ADVISORY.STREAM.>",
                                                "$JS.EVENT.ADVISORY.CONSUMER.>",
                                                "old.push" };
        for (uint32_t n = 0; n < sizeof(subjects) / sizeof(subjects[0]); n++) {
            js_rig_listen(&r->rig, subjects[n]);
        }
    }
    char config[1024];
    w->alone = seed_chance(&w->seed, 200);
    w->sources = !w->alone && seed_chance(&w->seed, 250);
    if (w->sources) {
        replica_make_origin(w);
    }
    /* The stream begins without a command, as one of 0.5.0. Its next leader raises its version. */
    bool *const stays_unraised = &w->replicas[0].rig.js->homes->options.stays_unraised;
    *stays_unraised = true;
    do { /* some combinations are refused */
        ask_config(w, config);
    } while (js_rig_create(&w->replicas[0].rig, config, NULL) == NULL);
    *stays_unraised = false;
    seed_trace(&w->seed, "%s", config);
    replica_make(w);
    ask_steady(w);
}

static void work(struct world *w)
{
    uint32_t turns = 100 + seed_below(&w->seed, 500), busy = 1 + seed_below(&w->seed, 6);
    for (uint32_t i = 0; i < turns && !w->seed.failed; i++) {
        for (uint32_t n = seed_below(&w->seed, busy); n > 0; n--) {
            ask_something(w);
        }
        if (seed_chance(&w->seed, 20)) {
            replica_checkpoint(w);
        }
        replica_turn(w);
        hear_all(w);
        if (!w->seed.failed && !w->alone && seed_chance(&w->seed, 15)) {
            replica_move_lead(w);
        }
        if (!w->seed.failed && seed_chance(&w->seed, 10)) {
            replica_restart(w);
        }
        if (!w->seed.failed && seed_chance(&w->seed, 10)) {
            replica_rest(w);
            hear_all(w);
        }
    }
}

static void run_seed(struct world *w)
{
    w->seed.now_ns = &w->replicas[0].rig.now_ns;
    begin(w, w->seed.number);
    work(w);
    if (!w->seed.failed) {
        replica_rest(w);
        hear_all(w);
    }
    if (!w->seed.failed) {
        ask_rest(w);
    }
    seed_stir(&w->seed, w->log_len);
    replica_end(w);
}

SWEEP_MAIN(world, run_seed, 0)
