/* main.c - ringbus_sim_cluster and ringbus_sim_links: several nodes with several shards each (docs/testing.md). */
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
    printf(
        "%llu nodes, %llu clients, %llu published, %llu delivered (%llu had to be), "
        "%llu subscriptions ended, %llu quiet points, %llu cuts, %llu breaks, %llu pauses, %llu "
        "nodes lost "
        "power, %llu were stopped, %llu reloads; %llu frames, %llu refused; whole again within "
        "%.1f s\n",
        (unsigned long long)t->nodes, (unsigned long long)t->clients,
        (unsigned long long)t->published, (unsigned long long)t->delivered,
        (unsigned long long)t->owed, (unsigned long long)t->churned, (unsigned long long)t->quiets,
        (unsigned long long)t->cuts, (unsigned long long)t->breaks, (unsigned long long)t->pauses,
        (unsigned long long)t->kills, (unsigned long long)t->stops, (unsigned long long)t->reloads,
        (unsigned long long)t->frames, (unsigned long long)t->refused, (double)t->heal_ns / 1e9);
}

int main(int argc, char **argv)
{
    static const struct sweep sweep = { SIMULATOR, sizeof(struct totals), run, report };
    return sweep_main(&sweep, argc, argv);
}
