/* budget.h - one server's memory budget, which its shards share (docs/internals/shards.md#memory).
 *
 *   | floor | floor | ... | borrowed by busy shards | free; caches use it meanwhile |
 *
 * A shard counts in its own struct rb_budget (mem.h), and uses the pool only when it has gained or
 * lost a chunk. Caches borrow nothing, so they never make the pool refuse: they shrink when all
 * that the server holds nears the budget. Each call with a budget also takes one without a pool.
 */
#pragma once

#include <stdatomic.h>

#include "ringbus/bounds.h"
#include "ringbus/mem.h"
#include "ringbus/shortage.h"

/** A rank above that of everything in a cache. */
#define RB_BUDGET_RANK_NONE UINT64_MAX

struct rb_budget_pool_options {
    _Atomic uint64_t total_bytes; /* rb_budget_pool_resize() changes it */
    uint32_t shard_count;
    /** Makes that shard take a turn. Thread: any. */
    void (*wake)(void *ctx, uint32_t shard);
    /** rb_budget_pool_rests() has become false; may be NULL. Thread: a shard's. */
    void (*notify)(void *ctx);
    void *ctx;
    struct rb_shortages *shortages; /* the server's; may be NULL */
};

/** One of a shard's caches, with its indexes. Zeroed at first; the budget writes it. */
struct rb_budget_user {
    struct rb_budget_user *next;
    uint64_t cache_bytes, rank, index_bytes;
};

/** What a shard has told the others. Only that shard writes, but for `peak_bytes`. */
struct rb_budget_part {
    _Alignas(64) _Atomic uint64_t rank; /* of what its cache would evict next */
    _Atomic uint64_t held_bytes, peak_bytes, index_bytes;
    _Atomic uint64_t buffer_bytes, weight, waiting_bytes; /* core/conn/buffers.h */
    _Atomic uint64_t floor_bytes;                         /* that the shard counts with */
    uint64_t cached_bytes;
    uint64_t most_bytes; /* in use, since the shard last asked for a trim */
    struct rb_budget_user *users;
};

struct rb_budget_pool {
    struct rb_budget_pool_options options;
    _Atomic uint64_t floor_bytes, lendable_bytes, chunk_bytes;
    _Atomic uint64_t memory_bytes; /* rb_machine_memory() at the last look; 0: nobody looks */
    _Alignas(64) _Atomic uint64_t lent_bytes;
    _Atomic uint64_t held_bytes, peak_bytes, cached_bytes, index_bytes; /* sums of the parts */
    _Atomic uint64_t machine_bytes; /* what the machine leaves to the caches */
    _Atomic uint64_t asked;         /* a bit per shard that was woken and has not settled since */
    _Atomic bool notified, wants_trim;
    /** For the monitor's pages: any thread may take from it and give to it. */
    struct rb_budget pages;
    _Atomic uint64_t page_bytes;
    /* Sums over the connections of all shards (core/conn/buffers.h). */
    _Alignas(64) _Atomic uint64_t buffer_bytes;
    _Atomic uint64_t send_bytes, window_bytes, window_count;
    _Atomic uint32_t reserve_round; /* core/conn/admit.c */
    struct rb_budget_part parts[RB_SHARDS_MAX];
};

void rb_budget_pool_init(struct rb_budget_pool *pool, const struct rb_budget_pool_options *options);
/** Makes `budget` that of this shard. */
void rb_budget_join(struct rb_budget *budget, struct rb_budget_pool *pool, uint32_t shard);
/** Borrows so that `bytes` more fit; for rb_budget_take only. */
bool rb_budget_borrow(struct rb_budget *budget, uint64_t bytes);
/** For rb_budget_take and rb_budget_give only. */
bool rb_budget_take_for_page(struct rb_budget_pool *pool, uint64_t bytes);
void rb_budget_give_for_page(struct rb_budget_pool *pool, uint64_t bytes);
/** Returns unused chunks, and learns what is free and what to evict. Before and after each turn. */
void rb_budget_settle(struct rb_budget *budget, uint64_t now_ns);

/** For a quiet shard: has the allocator trimmed, if the shard has freed a quarter of its memory. */
void rb_budget_rest(struct rb_budget *budget);
/** Makes that shard take a turn, unless one is due. */
void rb_budget_wake(struct rb_budget_pool *pool, uint32_t shard);

/** Where the shard reports what it refuses; NULL without a pool. `budget` may be NULL. */
static inline struct rb_shortages *rb_budget_shortages(const struct rb_budget *budget)
{
    return budget == NULL || budget->pool == NULL ? NULL : budget->pool->options.shortages;
}

/** Sets a reserve aside for work that must not fail, unless there is one. */
void rb_budget_reserve(struct rb_budget *budget);
/** Between `open` true and false the reserve may be used. */
static inline void rb_budget_open(struct rb_budget *budget, bool open)
{
    if (budget != NULL) {
        budget->limit_bytes += open ? budget->reserve_bytes : 0 - budget->reserve_bytes;
        budget->open_count += open ? 1 : UINT32_MAX;
    }
}

/**
 * True while an eighth of the shard's floor is free beside `floor_bytes`, or one of so many `parts` of
 * the pool beside `pool_bytes`.
 */
static inline bool rb_budget_has_room_beside(const struct rb_budget *budget, uint32_t parts,
                                             uint64_t floor_bytes, uint64_t pool_bytes)
{
    if (budget == NULL || budget->limit_bytes == 0) {
        return true;
    }
    const uint64_t floor = budget->limit_bytes - budget->cache_bytes - budget->borrowed_bytes;
    return budget->used_bytes + floor_bytes <= budget->cache_bytes + floor - floor / 8 ||
           (budget->pool != NULL &&
            budget->spare_bytes * parts > budget->pool->lendable_bytes + pool_bytes * parts);
}
static inline bool rb_budget_has_room(const struct rb_budget *budget, uint32_t parts)
{
    return rb_budget_has_room_beside(budget, parts, 0, 0);
}

#define RB_BUDGET_AMPLE_PARTS 6u    /* of the pool */
#define RB_BUDGET_REQUEST_PARTS 64u /* of what is left */
/** True while connections, subscriptions and requests may grow, whatever they have taken. JetStream stops later. */
static inline bool rb_budget_is_ample(const struct rb_budget *budget)
{
    return rb_budget_has_room(budget, RB_BUDGET_AMPLE_PARTS);
}
/** True if an account, connection or consumer whose waiting requests take `own_bytes` may have one more. */
static inline bool rb_budget_admits_request(const struct rb_budget *budget, uint64_t own_bytes)
{
    return rb_budget_is_ample(budget) ||
           own_bytes <= rb_budget_left(budget) / RB_BUDGET_REQUEST_PARTS;
}

/**
 * The size from which a shard derives the limits of its queues: an equal part of the budget while
 * half of the pool is free, and more or less with that. UINT64_MAX: there is no limit.
 */
uint64_t rb_budget_scale(const struct rb_budget *budget);
/** The whole server's budget; UINT64_MAX: no limit. */
uint64_t rb_budget_total(const struct rb_budget *budget);
/** The shard's use without its cache, and its limit with an equal part of what nobody has borrowed. */
void rb_budget_figures(const struct rb_budget *budget, uint64_t *ret_used, uint64_t *ret_limit);

void rb_budget_add_user(struct rb_budget *budget, struct rb_budget_user *user);
void rb_budget_remove_user(struct rb_budget *budget, struct rb_budget_user *user);
/**
 * Declares `bytes` of those in use a cache. `rank` is the time when its next victim was last used,
 * or a later time for one that is worth more; the lowest rank of all shards goes first.
 */
void rb_budget_set_cache(struct rb_budget *budget, struct rb_budget_user *user, uint64_t bytes,
                         uint64_t rank);
/** True if all caches together may hold so many bytes, and are not full. */
bool rb_budget_could_cache(const struct rb_budget *budget, uint64_t bytes);
/** True if the cache is to evict what has this rank. */
static inline bool rb_budget_sheds(const struct rb_budget *budget, uint64_t rank)
{
    return budget != NULL && budget->shed_bytes > 0 && rank <= budget->shed_rank;
}

/**
 * The limit of a user's indexes, which take `own_bytes`, when all shards have `total_bytes` for
 * theirs: what the others leave, at least an equal part. Wakes shards whose limit has fallen.
 */
uint64_t rb_budget_index_limit(struct rb_budget *budget, struct rb_budget_user *user,
                               uint64_t total_bytes, uint64_t own_bytes);

/* For the thread that watches the machine. */

/**
 * Takes a step towards another total. A lower one holds as far as the shards have given memory back:
 * until then they refuse growth, but finish what they have accepted. False: call again soon.
 */
bool rb_budget_pool_resize(struct rb_budget_pool *pool, uint64_t total_bytes);
/** True if there is nothing to watch; then `notify` is called when that changes. */
bool rb_budget_pool_rests(struct rb_budget_pool *pool);
/** Lets the caches grow by `more_bytes` at most, or with a negative number makes them shrink. */
void rb_budget_pool_allow(struct rb_budget_pool *pool, int64_t more_bytes);
/**
 * True if memory that some shards have freed and others have borrowed may exceed the budget, unless
 * the allocator returns it to the system, or after rb_budget_rest. The caller sees to that.
 */
bool rb_budget_pool_take_trim(struct rb_budget_pool *pool);
