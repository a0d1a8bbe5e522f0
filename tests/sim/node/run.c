/* run.c - ringbus_sim. A seed is of the plain simulation; with an "a" in front ("a17") of the simulation of accounts (acct.h). */
#include "acct.h"

static void run_seed(struct sim_world *w)
{
    const bool accounts = w->seed.variant;
    w->seed.now_ns = &w->now_ns;
    w->starved = UINT32_MAX;
    (accounts ? acct_plan_draw : sim_plan_draw)(w);
    if (!sim_node_start(w)) {
        sim_fail(w, "the node does not start");
    }
    if (!w->seed.failed) {
        (accounts ? acct_run : sim_workload_run)(w);
    }
    if (!w->seed.failed) {
        sim_node_stop(w);
    }
    if (!w->seed.failed) {
        seed_stir(&w->seed, w->stamp);
        (accounts ? acct_free : sim_sessions_free)(w);
    }
}

SWEEP_MAIN(sim_world, run_seed, 'a')
