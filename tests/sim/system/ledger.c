/* ledger.c - see ledger.h. */
#include "ledger.h"

#include <stdio.h>

#include "ringbus/check.h"
#include "world.h"

uint32_t ledger_target(struct world *w, const char *name)
{
    struct ledger *ledger = &w->ledger;
    rb_assert(ledger->target_count < LEDGER_TARGETS_MAX);
    (void)snprintf(ledger->names[ledger->target_count], sizeof(ledger->names[0]), "%s", name);
    return ledger->target_count++;
}

uint32_t ledger_open(struct world *w)
{
    rb_assert(w->ledger.entry_count < LEDGER_ENTRIES_MAX);
    return w->ledger.entry_count++;
}

void ledger_expect(struct world *w, uint32_t number, uint32_t target, enum promise promise)
{
    w->ledger.entries[number].targets[target].promise = (uint8_t)promise;
}

void ledger_acknowledge(struct world *w, uint32_t number)
{
    w->totals->followed += !w->ledger.entries[number].acknowledged;
    w->ledger.entries[number].acknowledged = true;
}

void ledger_refuse(struct world *w, uint32_t number)
{
    struct ledger_entry *entry = &w->ledger.entries[number];
    w->totals->refused++;
    for (uint32_t target = 0; target < w->ledger.target_count; target++) {
        entry->targets[target].promise = PROMISE_NONE;
        if (entry->targets[target].arrived) {
            seed_fail(&w->seed, "message %u is refused, but has reached %s", number,
                      w->ledger.names[target]);
        }
    }
}

void ledger_order(struct world *w, uint32_t number, uint32_t publisher)
{
    w->ledger.entries[number].publisher = publisher;
}

bool ledger_store(struct world *w, uint32_t number, uint32_t target, uint64_t seq)
{
    struct ledger *ledger = &w->ledger;
    if (number < ledger->entry_count && ledger->entries[number].seq == seq) {
        return false;
    }
    ledger_arrive(w, number, target);
    if (w->seed.failed) {
        return true;
    }
    struct ledger_entry *entry = &ledger->entries[number];
    entry->seq = seq;
    for (uint32_t i = 0; entry->publisher != 0 && i < ledger->entry_count; i++) {
        const struct ledger_entry *other = &ledger->entries[i];
        if (other->publisher == entry->publisher && other->seq != 0 &&
            (i < number) != (other->seq < seq)) {
            seed_fail(&w->seed, "%s has the messages %u and %u of one publisher in the wrong order",
                      ledger->names[target], i, number);
        }
    }
    return true;
}

void ledger_arrive(struct world *w, uint32_t number, uint32_t target)
{
    struct ledger *ledger = &w->ledger;
    seed_trace(&w->seed, "message %u arrives at %s", number, ledger->names[target]);
    if (number >= ledger->entry_count ||
        ledger->entries[number].targets[target].promise == PROMISE_NONE) {
        seed_fail(&w->seed, "message %u is not meant for %s", number, ledger->names[target]);
        return;
    }
    struct ledger_entry *entry = &ledger->entries[number];
    if (entry->targets[target].arrived && entry->targets[target].promise != PROMISE_AT_LEAST_ONCE) {
        seed_fail(&w->seed, "message %u arrives twice at %s", number, ledger->names[target]);
    }
    entry->targets[target].arrived = true;
    w->totals->arrivals++;
}

void ledger_arrive_at(struct world *w, uint32_t number, uint32_t target, uint32_t host)
{
    _Static_assert(HOSTS_MAX <= 8, "a bit for each host");
    if (number < w->ledger.entry_count) {
        struct ledger_entry *entry = &w->ledger.entries[number];
        const bool cut = w->seed.faults[FAULT_CUT] + w->seed.faults[FAULT_ONE_WAY_CUT] > 0;
        if (cut && (entry->targets[target].hosts & 1u << host) == 0) {
            entry->targets[target].arrived = false;
        }
        entry->targets[target].hosts |= (uint8_t)(1u << host);
    }
    ledger_arrive(w, number, target);
}

bool ledger_owes(const struct world *w, uint32_t number, uint32_t target)
{
    const struct ledger_entry *entry = &w->ledger.entries[number];
    return entry->acknowledged && entry->targets[target].promise >= PROMISE_AT_LEAST_ONCE &&
           !entry->targets[target].arrived && !entry->targets[target].excused;
}

void ledger_excuse(struct world *w, uint32_t number, uint32_t target, const char *why)
{
    if (ledger_owes(w, number, target)) {
        seed_trace(&w->seed, "message %u need not arrive at %s: %s", number,
                   w->ledger.names[target], why);
        w->totals->excused++;
    }
    w->ledger.entries[number].targets[target].excused = true;
}

const char *ledger_unsettled(const struct world *w)
{
    static char text[96];
    for (uint32_t number = 0; number < w->ledger.entry_count; number++) {
        for (uint32_t target = 0; target < w->ledger.target_count; target++) {
            if (ledger_owes(w, number, target)) {
                (void)snprintf(text, sizeof(text), "the acknowledged message %u has not reached %s",
                               number, w->ledger.names[target]);
                return text;
            }
        }
    }
    return NULL;
}
