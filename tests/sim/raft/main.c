/* main.c - ringbus_sim_raft: consensus under faults (docs/internals/raft.md); sweep.c reads the command line.
 */
#include <stdio.h>

#include "sweep.h"
#include "world.h"

static bool run(uint64_t seed, bool trace, void *totals, uint64_t *ret_digest, char failure[256])
{
    return run_seed(seed, trace, totals, ret_digest, failure);
}

static void report(const void *totals)
{
    const struct totals *t = totals;
    printf("%llu leaders, %llu proposals, %llu committed, %llu reads, %llu changes of members, "
           "%llu crashes, %llu lost disks, "
           "%llu snapshots, %llu groups went quiet, %llu messages\n",
           (unsigned long long)t->leaders, (unsigned long long)t->proposals,
           (unsigned long long)t->commits, (unsigned long long)t->reads,
           (unsigned long long)t->changes, (unsigned long long)t->crashes,
           (unsigned long long)t->wipes, (unsigned long long)t->snapshots,
           (unsigned long long)t->quiets, (unsigned long long)t->messages);
}

int main(int argc, char **argv)
{
    static const struct sweep sweep = { "ringbus_sim_raft", sizeof(struct totals), run, report };
    return sweep_main(&sweep, argc, argv);
}
