/* main.c - ringbus_sim_meta: servers found a cluster and agree on its streams under faults (docs/testing.md); sweep.c reads the
 * command line. */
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
        "%llu clusters founded; %llu changes proposed, %llu decided, %llu refused, %llu with an "
        "unknown outcome; %llu records "
        "compared; %llu streams with %llu messages; %llu leads, %llu crashes, %llu closes, %llu "
        "lost disks (%llu "
        "servers removed), %llu damaged logs, %llu old backups, %llu servers emptied, %llu "
        "breaks\n",
        (unsigned long long)t->founded, (unsigned long long)t->proposed,
        (unsigned long long)t->decided, (unsigned long long)t->refused, (unsigned long long)t->lost,
        (unsigned long long)t->compared, (unsigned long long)t->streams,
        (unsigned long long)t->acked, (unsigned long long)t->leads, (unsigned long long)t->crashes,
        (unsigned long long)t->closes, (unsigned long long)t->wipes, (unsigned long long)t->removed,
        (unsigned long long)t->damages, (unsigned long long)t->restores,
        (unsigned long long)t->emptied, (unsigned long long)t->breaks);
}

int main(int argc, char **argv)
{
    static const struct sweep sweep = { "ringbus_sim_meta", sizeof(struct totals), run, report };
    return sweep_main(&sweep, argc, argv);
}
