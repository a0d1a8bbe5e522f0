/* interest_probe.h - finds nodes in the slots of interest_slots.c. Inline, since a match that misses the cache probes for each token. */
#pragma once

#include "core/sublist/interest_inside.h"

#define SLOT_COPY UINT64_C(1)
#define TOMBSTONE UINT64_C(2)
#define POINTER_BITS ((UINT64_C(1) << 48) - 4)

struct rb_interest_slots {
    _Atomic(struct rb_interest_slots *) old; /* NULL: no resize is under way */
    uint32_t mask;
    _Atomic uint64_t at[];
};

struct probe {
    const struct rb_interest_slots *slots, *old;
    uint32_t hash, at;
};

static inline struct shared_node *node_in(uint64_t slot)
{
    return node_at(slot & POINTER_BITS);
}

static inline struct probe rb_interest_probe(const struct rb_interest_table *table, bool wildcard,
                                             uint32_t hash)
{
    const struct rb_interest_slots *slots = atomic_load(&table->slots[wildcard]);
    return (struct probe){ slots, slots == NULL ? NULL : atomic_load(&slots->old), hash, hash };
}

/** Returns the next node with that hash; NULL: there is none. */
static inline struct shared_node *rb_interest_probe_next(struct probe *probe)
{
    while (probe->slots != NULL) {
        const uint64_t slot = atomic_load(&probe->slots->at[probe->at++ & probe->slots->mask]);
        if (slot == 0) {
            *probe = (struct probe){ probe->old, NULL, probe->hash, probe->hash };
        } else if (slot >> 48 == probe->hash >> 16 && slot != TOMBSTONE &&
                   (probe->old == NULL || (slot & SLOT_COPY) == 0) &&
                   node_in(slot)->hash == probe->hash) {
            return node_in(slot);
        }
    }
    return NULL;
}

/** Returns the node that counts the wildcards with the leading tokens of that hash; NULL: there is none. */
static inline struct shared_node *rb_interest_find_level(const struct rb_interest_table *table,
                                                         uint32_t hash)
{
    struct probe probe = rb_interest_probe(table, true, hash);
    struct shared_node *node;
    while ((node = rb_interest_probe_next(&probe)) != NULL && node->part != PART_LEVEL) {
    }
    return node;
}
