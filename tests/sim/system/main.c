/* main.c - ringbus_sim_system: whole servers with JetStream (tests/sim/README.md).
 *
 *   ringbus_sim_system <options of sweep.c>
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "sweep.h"
#include "world.h"

static bool run(uint64_t seed, bool trace, void *totals, uint64_t *ret_digest, char failure[256])
{
    return run_seed(seed, trace, totals, ret_digest, failure);
}

static void report(const void *totals)
{
    static const char *const names[FAULT_COUNT] = {
        [FAULT_KILL] = "kills",
        [FAULT_POWER_LOSS] = "power losses",
        [FAULT_STOP] = "stops",
        [FAULT_PAUSE] = "pauses",
        [FAULT_CUT] = "cuts",
        [FAULT_ONE_WAY_CUT] = "one-way cuts",
        [FAULT_SLOW_LINK] = "slow links",
        [FAULT_LOST_DISK] = "lost disks",
        [FAULT_OLD_BACKUP] = "old backups",
        [FAULT_CLONE] = "clones",
        [FAULT_RENAME] = "renamed servers",
        [FAULT_RESHARD] = "starts with other shards",
    };
    const struct totals *t = totals;
    for (uint32_t i = 0; i < FAULT_COUNT; i++) {
        printf("%s %" PRIu64 " %s", i == 0 ? "faults:" : ",", t->faults[i], names[i]);
    }
    printf("\nservers: %" PRIu64 " times noticed an old backup, %" PRIu64 " times refused a name, "
           "took %" PRIu64 " snapshots, moved streams from %" PRIu64 " homes, began %" PRIu64
           " conversions, healed within %.1f s\n",
           t->backups_noticed, t->clones_refused, t->snapshots, t->moves, t->conversions,
           (double)t->heal_ns / 1e9);
    printf("streams: %" PRIu64 " created, %" PRIu64 " grown, %" PRIu64 " shrunk, %" PRIu64
           " deleted, %" PRIu64 " lost with their only replica\n",
           t->created, t->grown, t->shrunk, t->deleted, t->lost);
    printf("messages: %" PRIu64 " acknowledged, %" PRIu64 " delivered, %" PRIu64
           " acks confirmed, %" PRIu64 " read back, %" PRIu64 " compared on replicas\n",
           t->acked, t->delivered, t->confirmed, t->read, t->compared);
    printf("settings: %" PRIu64 " deliveries in order, %" PRIu64 " dead letters, %" PRIu64
           " fresh direct gets, %" PRIu64 " refused\n",
           t->ordered, t->letters, t->fresh_gets, t->refused_gets);
    printf("ledger: %" PRIu64 " acknowledged, %" PRIu64 " arrivals, %" PRIu64 " excused, %" PRIu64
           " refused\n",
           t->followed, t->arrivals, t->excused, t->refused);
    printf("uploads: %" PRIu64 " repeats, %" PRIu64 " listings\n", t->repeats, t->listings);
}

int main(int argc, char **argv)
{
    static struct sweep sweep = { "ringbus_sim_system", sizeof(struct totals), run, report };
    int status = sweep_main(&sweep, argc, argv);
    if (status != 0) { /* a failed seed leaves its servers running: a leak report would hide why */
        (void)fflush(stdout);
        _exit(status);
    }
    return 0;
}
