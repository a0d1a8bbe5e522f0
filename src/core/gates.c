/* gates.c - see gates.h. */
#include "core/gates.h"

#include <stdatomic.h>
#include <stdlib.h>

#include "ringbus/check.h"

#define TICKETS 1024u /* of a shard, by cid; a power of two */
#define FIRST_PACED (RB_GATES_OF_SHARD + RB_GATES_RECEIVERS_OF_SHARD)
#define ALL_OF_SHARD (FIRST_PACED + RB_GATES_PACED_OF_SHARD)
#define PACED_TICKETS 8192u /* of the node, by cid; a power of two */

struct rb_gates {
    uint32_t shard_count, free_bytes;
    _Atomic uint32_t openings;
    _Atomic uint64_t watchers; /* a bit for each shard */
    /* [shard][ALL_OF_SHARD] number of closings and openings; odd: closed. */
    _Atomic uint32_t *turns;
    _Atomic uint64_t *tickets; /* [shard][TICKETS] gate << 32 | turn */
    _Atomic uint64_t paced[PACED_TICKETS], named_ns[PACED_TICKETS];
};

enum rb_err rb_gates_create(uint32_t shard_count, uint32_t free_bytes, struct rb_gates **ret_gates)
{
    struct rb_gates *gates = calloc(1, sizeof(*gates));
    if (gates == NULL) {
        return RB_ERR_MEMORY;
    }
    gates->shard_count = shard_count;
    gates->free_bytes = free_bytes;
    gates->turns = calloc((size_t)shard_count * ALL_OF_SHARD, sizeof(*gates->turns));
    gates->tickets = calloc((size_t)shard_count * TICKETS, sizeof(*gates->tickets));
    if (gates->turns == NULL || gates->tickets == NULL) {
        rb_gates_destroy(gates);
        return RB_ERR_MEMORY;
    }
    *ret_gates = gates;
    return RB_OK;
}

void rb_gates_destroy(struct rb_gates *gates)
{
    if (gates != NULL) {
        free(gates->turns);
        free(gates->tickets);
        free(gates);
    }
}

static uint64_t close_one_of(struct rb_gates *gates, uint32_t home, uint32_t first, uint32_t end)
{
    rb_assert(home < gates->shard_count);
    for (uint32_t i = first; i < end; i++) {
        uint32_t gate = home * ALL_OF_SHARD + i;
        uint32_t turn = atomic_load_explicit(&gates->turns[gate], memory_order_relaxed);
        if ((turn & 1) == 0) {
            atomic_store_explicit(&gates->turns[gate], turn + 1, memory_order_relaxed);
            return (uint64_t)gate << 32 | (turn + 1);
        }
    }
    return 0;
}

uint64_t rb_gates_close(struct rb_gates *gates, uint32_t home)
{
    return close_one_of(gates, home, 0, RB_GATES_OF_SHARD);
}

uint64_t rb_gates_close_for_receiver(struct rb_gates *gates, uint32_t home)
{
    return close_one_of(gates, home, RB_GATES_OF_SHARD, FIRST_PACED);
}

uint64_t rb_gates_close_paced(struct rb_gates *gates, uint32_t home)
{
    return close_one_of(gates, home, FIRST_PACED, ALL_OF_SHARD);
}

bool rb_gates_is_paced(uint64_t ticket)
{
    return (ticket >> 32) % ALL_OF_SHARD >= FIRST_PACED;
}

bool rb_gates_is_closed(const struct rb_gates *gates, uint64_t ticket)
{
    return ticket != 0 && atomic_load_explicit(&gates->turns[ticket >> 32], memory_order_relaxed) ==
                              (uint32_t)ticket;
}

void rb_gates_open(struct rb_gates *gates, uint64_t ticket)
{
    rb_assert(rb_gates_is_closed(gates, ticket));
    atomic_store_explicit(&gates->turns[ticket >> 32], (uint32_t)ticket + 1, memory_order_relaxed);
    atomic_fetch_add_explicit(&gates->openings, 1, memory_order_release); /* invariant 3 */
}

void rb_gates_watch(struct rb_gates *gates, uint32_t shard, bool watches)
{
    if (watches) {
        atomic_fetch_or(&gates->watchers, UINT64_C(1) << shard);
    } else {
        atomic_fetch_and(&gates->watchers, ~(UINT64_C(1) << shard));
    }
}

uint64_t rb_gates_watchers(struct rb_gates *gates)
{
    /* A write, so that a shard which begins to watch later sees the opening. */
    return atomic_fetch_or(&gates->watchers, 0);
}

static _Atomic uint64_t *entry_of(const struct rb_gates *gates, uint32_t shard, uint64_t cid)
{
    return &gates->tickets[shard * TICKETS + (cid & (TICKETS - 1))];
}

static uint64_t closed_ticket(const struct rb_gates *gates, const _Atomic uint64_t *entry)
{
    uint64_t ticket = atomic_load_explicit(entry, memory_order_relaxed);
    return rb_gates_is_closed(gates, ticket) ? ticket : 0;
}

void rb_gates_name(struct rb_gates *gates, uint64_t ticket, uint32_t shard, uint64_t cid)
{
    rb_assert(shard < gates->shard_count);
    _Atomic uint64_t *entry = rb_gates_is_paced(ticket) ? &gates->paced[cid % PACED_TICKETS]
                                                        : entry_of(gates, shard, cid);
    if (closed_ticket(gates, entry) == 0) {
        atomic_store_explicit(entry, ticket, memory_order_relaxed);
    }
}

uint64_t rb_gates_ask(const struct rb_gates *gates, uint32_t shard, uint64_t cid)
{
    return closed_ticket(gates, entry_of(gates, shard, cid));
}

uint64_t rb_gates_ask_paced(const struct rb_gates *gates, uint64_t cid)
{
    return closed_ticket(gates, &gates->paced[cid % PACED_TICKETS]);
}

void rb_gates_set_named_ns(struct rb_gates *gates, uint64_t cid, uint64_t now_ns)
{
    atomic_store_explicit(&gates->named_ns[cid % PACED_TICKETS], now_ns, memory_order_relaxed);
}

uint64_t rb_gates_named_ns(const struct rb_gates *gates, uint64_t cid)
{
    return atomic_load_explicit(&gates->named_ns[cid % PACED_TICKETS], memory_order_relaxed);
}

uint32_t rb_gates_free_bytes(const struct rb_gates *gates)
{
    return gates->free_bytes;
}

uint32_t rb_gates_openings(const struct rb_gates *gates)
{
    return atomic_load_explicit(&gates->openings, memory_order_acquire);
}
