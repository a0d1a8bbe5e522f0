/* main.c - ringbus_sim_streams: a stream with replicas on several servers under faults (docs/testing.md); sweep.c reads the command
 * line. */
#include <stdio.h>

#include "homes.h"
#include "sweep.h"

static bool run(uint64_t seed, bool trace, void *totals, uint64_t *ret_digest, char failure[256])
{
    return run_seed(seed, trace, totals, ret_digest, failure);
}

static void report(const void *totals)
{
    const struct totals *t = totals;
    printf(
        "%llu messages (%llu sent again), %llu deliveries (%llu again), %llu acks confirmed; "
        "%llu commands applied, %llu states compared; %llu leads, %llu crashes, %llu closes, "
        "%llu pauses, %llu stuck disks, %llu lost disks, %llu breaks, %llu checkpoints; %llu "
        "requests refused, "
        "%llu snapshots taken, %llu crashes during one; %llu decisions about members; %llu "
        "flipped bits, %llu files lost; %llu messages staged, %llu erased\n",
        (unsigned long long)t->messages, (unsigned long long)t->again,
        (unsigned long long)t->deliveries, (unsigned long long)t->redeliveries,
        (unsigned long long)t->acks, (unsigned long long)t->commands, (unsigned long long)t->states,
        (unsigned long long)t->leads, (unsigned long long)t->crashes, (unsigned long long)t->closes,
        (unsigned long long)t->pauses, (unsigned long long)t->stuck_disks,
        (unsigned long long)t->wipes, (unsigned long long)t->breaks,
        (unsigned long long)t->checkpoints, (unsigned long long)t->refusals,
        (unsigned long long)t->snapshots, (unsigned long long)t->cut_short,
        (unsigned long long)t->decisions, (unsigned long long)t->flips,
        (unsigned long long)t->harms, (unsigned long long)t->staged, (unsigned long long)t->erased);
}

int main(int argc, char **argv)
{
    static const struct sweep sweep = { "ringbus_sim_streams", sizeof(struct totals), run, report };
    return sweep_main(&sweep, argc, argv);
}
