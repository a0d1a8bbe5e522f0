/* interest_slots.c - a hash map with one writer at a time and readers without a lock.
 *
 * 1. Linear probing. A slot is a pointer with 16 bits of the hash above its own 48. A node never
 *    changes its slot: a removal leaves a tombstone, unless the run of slots ends there.
 * 2. A resize makes new slots and copies a few nodes with each change. The old slots keep all their
 *    nodes meanwhile, so a reader that has both passes over the copies.
 * 3. A scan counts blocks of slots with the bits of their number reversed. So it misses no node when
 *    the size changes between its steps.
 */
#include "core/sublist/interest_probe.h"

#include <stdlib.h>

#include "base/number.h"

#define BLOCK_SLOTS 16u /* the fewest, too */
/* With each change, so that readers soon have one array again, and the new one cannot fill up first. */
#define MOVED_SLOTS 256u

static size_t slots_bytes(uint32_t cap)
{
    return sizeof(struct rb_interest_slots) + cap * sizeof(uint64_t);
}

/* Reading */

/* Visits the nodes whose first slot is in the block that begins at `first`. */
static void scan_block(const struct rb_interest_slots *slots, uint32_t first, uint64_t but,
                       void (*visit)(void *ctx, struct shared_node *node), void *ctx)
{
    for (uint32_t i = 0; i <= slots->mask; i++) {
        const uint64_t slot = atomic_load(&slots->at[(first + i) & slots->mask]);
        struct shared_node *node = (slot & but) != 0 ? NULL : node_in(slot);
        if (slot == 0 && i >= BLOCK_SLOTS) {
            return;
        }
        if (node != NULL && (node->hash & slots->mask) - first < BLOCK_SLOTS) {
            visit(ctx, node);
        }
    }
}

uint32_t rb_interest_scan(const struct rb_interest_table *table, bool wildcard, uint32_t cursor,
                          void (*visit)(void *ctx, struct shared_node *node), void *ctx)
{
    const struct probe both = rb_interest_probe(table, wildcard, 0);
    if (both.slots == NULL) {
        return 0;
    }
    const uint32_t mask = both.slots->mask & (both.old == NULL ? UINT32_MAX : both.old->mask);
    cursor &= mask;
    for (uint32_t first = cursor; first <= both.slots->mask; first += mask + 1) {
        scan_block(both.slots, first, both.old == NULL ? 0 : SLOT_COPY, visit, ctx);
    }
    for (uint32_t first = cursor; both.old != NULL && first <= both.old->mask; first += mask + 1) {
        scan_block(both.old, first, 0, visit, ctx);
    }
    for (uint32_t bit = (mask + 1) / 2; bit >= BLOCK_SLOTS; bit /= 2) {
        cursor ^= bit;
        if ((cursor & bit) != 0) {
            break;
        }
    }
    return cursor;
}

/* Writing */

static void put(struct rb_interest_slots *slots, struct rb_interest_fill *fill,
                const struct shared_node *node, uint64_t mark)
{
    uint32_t at = node->hash & slots->mask;
    while (node_in(atomic_load(&slots->at[at])) != NULL) {
        at = (at + 1) & slots->mask;
    }
    rb_assert(((uintptr_t)node & ~POINTER_BITS) == 0);
    fill->used_count += atomic_load(&slots->at[at]) == 0;
    /* The change ends with a full barrier. One here would make a resize wait for each cache miss. */
    atomic_store_explicit(&slots->at[at],
                          (uint64_t)(node->hash >> 16) << 48 | (uintptr_t)node | mark,
                          memory_order_release);
}

/* Returns the number of slots that have become empty. */
static uint32_t pull(struct rb_interest_slots *slots, const struct shared_node *node)
{
    uint32_t at = node->hash & slots->mask, emptied = 0;
    for (uint64_t slot; node_in(slot = atomic_load(&slots->at[at])) != node;) {
        if (slot == 0) {
            return 0;
        }
        at = (at + 1) & slots->mask;
    }
    if (atomic_load(&slots->at[(at + 1) & slots->mask]) != 0) {
        atomic_store(&slots->at[at], TOMBSTONE);
        return 0;
    }
    do {
        atomic_store(&slots->at[at], 0);
        emptied++;
        at = (at - 1) & slots->mask;
    } while (atomic_load(&slots->at[at]) == TOMBSTONE);
    return emptied;
}

/* Goes on with a resize. True: none is under way. */
static bool move_some(struct rb_interest_user *user, struct rb_interest_slots *slots,
                      struct rb_interest_fill *fill)
{
    struct rb_interest_slots *old = atomic_load(&slots->old);
    if (old == NULL) {
        return true;
    }
    const uint32_t end = (uint32_t)rb_min(fill->moved_count + MOVED_SLOTS, old->mask + 1);
    for (uint32_t at = fill->moved_count; at < end; at++) {
        __builtin_prefetch(node_in(atomic_load(&old->at[at])));
    }
    while (fill->moved_count < end) {
        const struct shared_node *node = node_in(atomic_load(&old->at[fill->moved_count++]));
        if (node != NULL) {
            put(slots, fill, node, SLOT_COPY);
        }
    }
    if (fill->moved_count <= old->mask) {
        return false;
    }
    atomic_store(&slots->old, NULL);
    rb_interest_give(user, old, slots_bytes(old->mask + 1));
    return true;
}

/* NULL: memory refused. */
static struct rb_interest_slots *
resize(struct rb_interest_user *user, struct rb_interest_table *table, bool wildcard, uint32_t cap)
{
    struct rb_interest_slots *slots = rb_interest_take(user, slots_bytes(cap), false);
    struct rb_interest_fill *fill = &table->fills[wildcard];
    if (slots != NULL) {
        slots->mask = cap - 1;
        atomic_store(&slots->old, atomic_load(&table->slots[wildcard]));
        fill->used_count = fill->moved_count = 0;
        atomic_store(&table->slots[wildcard], slots);
        (void)move_some(user, slots, fill);
    }
    return slots;
}

bool rb_interest_insert(struct rb_interest_user *user, struct rb_interest_table *table,
                        bool wildcard, struct shared_node *node)
{
    struct rb_interest_slots *slots = atomic_load(&table->slots[wildcard]);
    struct rb_interest_fill *fill = &table->fills[wildcard];
    const uint32_t cap = slots == NULL ? BLOCK_SLOTS : slots->mask + 1;
    if (slots == NULL || (move_some(user, slots, fill) && fill->used_count >= cap / 4 * 3)) {
        slots = resize(user, table, wildcard, fill->node_count > cap / 2 ? 2 * cap : cap);
    }
    if (slots != NULL) {
        put(slots, fill, node, 0);
        fill->node_count++;
    }
    return slots != NULL;
}

void rb_interest_remove(struct rb_interest_user *user, struct rb_interest_table *table,
                        bool wildcard, const struct shared_node *node)
{
    struct rb_interest_slots *slots = atomic_load(&table->slots[wildcard]);
    struct rb_interest_slots *old = atomic_load(&slots->old);
    struct rb_interest_fill *fill = &table->fills[wildcard];
    const uint32_t cap = slots->mask + 1;
    fill->used_count -= pull(slots, node);
    fill->node_count--;
    if (old != NULL) {
        (void)pull(old, node);
    }
    if (move_some(user, slots, fill) && cap >= 4 * BLOCK_SLOTS && fill->node_count < cap / 16) {
        (void)resize(user, table, wildcard, cap / 4);
    }
}

void rb_interest_free_slots(struct rb_interest_table *table, bool wildcard,
                            void (*visit)(struct shared_node *node))
{
    struct rb_interest_slots *slots = atomic_load(&table->slots[wildcard]);
    for (struct rb_interest_slots *old; slots != NULL; slots = old) {
        old = atomic_load(&slots->old);
        for (uint32_t at = 0; at <= slots->mask; at++) {
            const uint64_t slot = atomic_load(&slots->at[at]);
            if (node_in(slot) != NULL && (old == NULL || (slot & SLOT_COPY) == 0)) {
                visit(node_in(slot));
            }
        }
        free(slots);
    }
}
