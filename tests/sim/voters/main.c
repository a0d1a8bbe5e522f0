/* main.c - ringbus_sim_voters: groups of several members under faults (docs/internals/raft.md); sweep.c reads the
 * command line. */
#include <stdio.h>

#include "sweep.h"
#include "homes.h"

static bool run(uint64_t seed, bool trace, void *totals, uint64_t *ret_digest, char failure[256])
{
    return run_seed(seed, trace, totals, ret_digest, failure);
}

static void report(const void *totals)
{
    const struct totals *t = totals;
    printf("%llu commands, %llu acknowledged, %llu removed, %llu open; %llu leaders, %llu reads, "
           "%llu crashes, %llu lost disks, %llu old backups, %llu flipped, %llu full, %llu stuck; "
           "%llu changes of members, %llu breaks, %llu checkpoints, "
           "%llu snapshots, %llu reads of the log; %llu frames, %llu bytes; %llu members went "
           "quiet\n",
           (unsigned long long)t->proposals, (unsigned long long)t->acknowledged,
           (unsigned long long)t->refused, (unsigned long long)t->unknown,
           (unsigned long long)t->leads, (unsigned long long)t->reads,
           (unsigned long long)t->crashes, (unsigned long long)t->wipes,
           (unsigned long long)t->backups, (unsigned long long)t->flips,
           (unsigned long long)t->full_disks, (unsigned long long)t->stuck_disks,
           (unsigned long long)t->changes, (unsigned long long)t->breaks,
           (unsigned long long)t->checkpoints, (unsigned long long)t->snapshots,
           (unsigned long long)t->log_reads, (unsigned long long)t->frames,
           (unsigned long long)t->frame_bytes, (unsigned long long)t->quiet);
}

int main(int argc, char **argv)
{
    static const struct sweep sweep = { "ringbus_sim_voters", sizeof(struct totals), run, report };
    return sweep_main(&sweep, argc, argv);
}
