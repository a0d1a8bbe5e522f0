/* main.c - ringbus_sim_wide: one JetStream over gateways and leaf node links (tests/sim/README.md).
 *
 *   ringbus_sim_wide <options of sweep.c>
 */
#include <inttypes.h>
#include <stdio.h>
#include <unistd.h>

#include "sweep.h"
#include "world.h"

static void report(const void *totals)
{
    const struct totals *t = totals;
    printf("%" PRIu64 " servers, %" PRIu64 " of them at edges; %" PRIu64 " faults, healed within "
           "%.1f s; %" PRIu64 " messages acknowledged; %" PRIu64 " streams moved over a thin line, "
           "which held a request for at most %" PRIu64 " ms\n",
           t->servers, t->edges, t->faults, (double)t->heal_ns / 1e9, t->acked, t->moved,
           t->behind_bulk_ns / (uint64_t)MS);
}

int main(int argc, char **argv)
{
    const struct sweep sweep = { "ringbus_sim_wide", sizeof(struct totals), run_seed, report };
    if (sweep_main(&sweep, argc, argv) == 0) {
        return 0;
    }
    (void)fflush(stdout);
    _exit(1); /* the seed's servers still run, and are no leak */
}
