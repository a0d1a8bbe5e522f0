/* budget.c - shards borrow from one pool, and their caches give way (budget.h).
 *
 * 1. limit_bytes = floor - closed reserve + borrowed_bytes + cache_bytes. So rb_budget_take compares
 *    as without a pool, and a cache takes nothing from what its shard may allocate.
 * 2. lent_bytes is the sum of borrowed_bytes and of what pages borrow, and at most lendable_bytes.
 * 3. The sums of the pool differ from the truth by less than a chunk per shard between turns.
 * 4. Caches get what is left of 7/8 of the budget. Other memory grows into the last eighth while the
 *    shard with the lowest rank is woken and evicts. If that one lags, the others evict as well:
 *    first what they have used once, then anything.
 * 5. Pages have PAGE_FLOOR_BYTES beside the budget, so that a server at its limit can say so. For more
 *    they borrow, and leave so much of the pool that nobody else is refused.
 * 6. Another total changes the floors first. Each shard borrows what its floor loses, so its limit stays.
 *    Then the pool shrinks, but only until a small part of it is free: applying a command must not fail.
 */
#include "ringbus/budget.h"
#include "base/number.h"

#define FLOOR_PARTS 4u /* of an equal part; half of the floor is the reserve, if there is one */
#define FLOOR_MAX (UINT64_C(128) << 20)
#define CHUNK_PARTS 16u /* of the floor */
#define CHUNK_MAX (UINT64_C(1) << 20)
#define RESERVE_PARTS 8u       /* of an equal part */
#define POOL_RESERVE_PARTS 32u /* of the pool, in addition */
#define RESERVE_MAX (UINT64_C(64) << 20)
#define HEADROOM_PARTS 8u
#define LAG_PARTS 32u
#define TRIM_PARTS 16u
#define SHRUNK_FREE_PARTS 8u /* of the pool; with its reserve, too little for streams in memory */
#define PAGE_FLOOR_BYTES (UINT64_C(8) << 20)
#define PAGE_FREE_PARTS 4u
/* A shard evicts this far beyond the next one's rank, so that the two seldom wake each other. */
#define RANK_STEP_NS UINT64_C(1000000000)

_Static_assert(RB_SHARDS_MAX <= 64, "a bit per shard");

/* a - b, or 0. */
static uint64_t less(uint64_t a, uint64_t b)
{
    return a > b ? a - b : 0;
}

static uint64_t equal_part(const struct rb_budget_pool *pool)
{
    return pool->options.total_bytes / pool->options.shard_count;
}

static uint64_t floor_of(const struct rb_budget_pool *pool, uint64_t total_bytes)
{
    return rb_min(total_bytes / pool->options.shard_count / FLOOR_PARTS, FLOOR_MAX);
}

static void divide(struct rb_budget_pool *pool, uint64_t total_bytes, uint64_t floor_bytes)
{
    rb_assert(floor_bytes >= CHUNK_PARTS);
    pool->options.total_bytes = total_bytes;
    pool->lendable_bytes = total_bytes - floor_bytes * pool->options.shard_count;
    pool->chunk_bytes = rb_min(floor_bytes / CHUNK_PARTS, CHUNK_MAX);
    pool->floor_bytes = floor_bytes;
}

void rb_budget_pool_init(struct rb_budget_pool *pool, const struct rb_budget_pool_options *options)
{
    rb_assert(options->shard_count > 0 && options->shard_count <= RB_SHARDS_MAX);
    *pool = (struct rb_budget_pool){ .options = *options, .machine_bytes = UINT64_MAX };
    pool->pages = (struct rb_budget){ .pool = pool, .of_pages = true };
    divide(pool, options->total_bytes, floor_of(pool, options->total_bytes));
    for (uint32_t i = 0; i < options->shard_count; i++) {
        pool->parts[i].rank = RB_BUDGET_RANK_NONE;
        pool->parts[i].floor_bytes = pool->floor_bytes;
    }
}

void rb_budget_join(struct rb_budget *budget, struct rb_budget_pool *pool, uint32_t shard)
{
    *budget = (struct rb_budget){ .limit_bytes = pool->parts[shard].floor_bytes,
                                  .pool = pool,
                                  .shard = shard,
                                  .spare_bytes = pool->lendable_bytes,
                                  .reach_bytes = pool->floor_bytes + pool->lendable_bytes };
}

/* ---- caches ---- */

void rb_budget_wake(struct rb_budget_pool *pool, uint32_t shard)
{
    const uint64_t bit = UINT64_C(1) << shard;
    if ((pool->asked & bit) == 0 && (atomic_fetch_or(&pool->asked, bit) & bit) == 0) {
        pool->options.wake(pool->options.ctx, shard);
    }
}

static uint64_t cache_limit(const struct rb_budget_pool *pool)
{
    const uint64_t total = pool->options.total_bytes;
    const uint64_t room = less(total - total / HEADROOM_PARTS, pool->held_bytes);
    return rb_min(room, pool->machine_bytes);
}

static uint64_t cache_excess(const struct rb_budget_pool *pool)
{
    return less(pool->cached_bytes, cache_limit(pool));
}

bool rb_budget_could_cache(const struct rb_budget *budget, uint64_t bytes)
{
    const struct rb_budget_pool *const pool = budget == NULL ? NULL : budget->pool;
    const uint64_t limit = pool == NULL ? 0 : cache_limit(pool);
    return limit > bytes && pool->cached_bytes < limit - limit / LAG_PARTS;
}

/* Invariant 4: wakes those beside `self` that have to evict. Returns the lowest rank among them. */
static uint64_t ask_to_shed(struct rb_budget_pool *pool, uint32_t self, uint64_t own_rank,
                            uint64_t excess)
{
    uint64_t least = RB_BUDGET_RANK_NONE;
    uint32_t oldest = self;
    for (uint32_t i = 0; i < pool->options.shard_count; i++) {
        const uint64_t rank = i == self ? RB_BUDGET_RANK_NONE : pool->parts[i].rank;
        if (rank != RB_BUDGET_RANK_NONE && excess > pool->options.total_bytes / HEADROOM_PARTS) {
            rb_budget_wake(pool, i);
        }
        oldest = rank < least ? i : oldest;
        least = rb_min(least, rank);
    }
    if (least < own_rank) {
        rb_budget_wake(pool, oldest);
    }
    return least;
}

static void plan_shedding(struct rb_budget *budget, uint64_t now_ns)
{
    struct rb_budget_pool *const pool = budget->pool;
    const uint64_t excess = cache_excess(pool), total = pool->options.total_bytes;
    budget->shed_bytes = 0;
    if (excess == 0) {
        return;
    }
    const uint64_t rank = pool->parts[budget->shard].rank;
    const uint64_t others = ask_to_shed(pool, budget->shard, rank, excess);
    budget->shed_bytes = rb_min(budget->cache_bytes, excess + 2 * pool->chunk_bytes);
    budget->shed_rank = others == RB_BUDGET_RANK_NONE || excess > total / HEADROOM_PARTS
                            ? RB_BUDGET_RANK_NONE
                            : others + RANK_STEP_NS;
    if (excess > total / LAG_PARTS && budget->shed_rank < now_ns) {
        budget->shed_rank = now_ns;
    }
}

void rb_budget_add_user(struct rb_budget *budget, struct rb_budget_user *user)
{
    if (budget != NULL && budget->pool != NULL) {
        struct rb_budget_user **const first = &budget->pool->parts[budget->shard].users;
        *user = (struct rb_budget_user){ .next = *first, .rank = RB_BUDGET_RANK_NONE };
        *first = user;
    }
}

void rb_budget_remove_user(struct rb_budget *budget, struct rb_budget_user *user)
{
    if (budget == NULL || budget->pool == NULL) {
        return;
    }
    rb_budget_set_cache(budget, user, 0, RB_BUDGET_RANK_NONE);
    (void)rb_budget_index_limit(budget, user, 0, 0);
    struct rb_budget_user **at = &budget->pool->parts[budget->shard].users;
    while (*at != user) {
        at = &(*at)->next;
    }
    *at = user->next;
}

void rb_budget_set_cache(struct rb_budget *budget, struct rb_budget_user *user, uint64_t bytes,
                         uint64_t rank)
{
    if (budget == NULL || budget->pool == NULL) {
        return;
    }
    budget->shed_bytes = less(budget->shed_bytes, less(user->cache_bytes, bytes));
    budget->limit_bytes += bytes - user->cache_bytes; /* invariant 1 */
    budget->cache_bytes += bytes - user->cache_bytes;
    user->cache_bytes = bytes;
    user->rank = bytes == 0 ? RB_BUDGET_RANK_NONE : rank;
    rank = RB_BUDGET_RANK_NONE;
    for (user = budget->pool->parts[budget->shard].users; user != NULL; user = user->next) {
        rank = rb_min(rank, user->rank);
    }
    _Atomic uint64_t *const told = &budget->pool->parts[budget->shard].rank;
    if (*told != rank) {
        atomic_store_explicit(told, rank, memory_order_relaxed);
    }
}

/* ---- borrowing ---- */

static bool differs(uint64_t told, uint64_t bytes, uint64_t step)
{
    return less(told, bytes) + less(bytes, told) >= step || (bytes == 0 && told != 0);
}

static bool needs_trim(const struct rb_budget_pool *pool)
{
    const uint64_t peak = pool->peak_bytes, total = pool->options.total_bytes;
    return pool->wants_trim ||
           (less(peak, pool->held_bytes) > total / TRIM_PARTS && peak + pool->cached_bytes > total);
}

static bool needs_watching(const struct rb_budget_pool *pool)
{
    return pool->cached_bytes > 0 || needs_trim(pool);
}

static void notify_watcher(struct rb_budget_pool *pool)
{
    if (pool->options.notify != NULL && !pool->notified && needs_watching(pool) &&
        !atomic_exchange(&pool->notified, true)) {
        pool->options.notify(pool->options.ctx);
    }
}

/* Invariant 3. `more`: what the shard is about to take. */
static void tell(struct rb_budget *budget, uint64_t more)
{
    struct rb_budget_pool *const pool = budget->pool;
    struct rb_budget_part *const part = &pool->parts[budget->shard];
    const uint64_t held = less(budget->used_bytes + more, budget->cache_bytes);
    if (!differs(part->held_bytes, held, pool->chunk_bytes) &&
        !differs(part->cached_bytes, budget->cache_bytes, pool->chunk_bytes)) {
        return;
    }
    pool->held_bytes += held - atomic_exchange(&part->held_bytes, held);
    pool->cached_bytes += budget->cache_bytes - part->cached_bytes;
    part->cached_bytes = budget->cache_bytes;
    if (held > part->peak_bytes) {
        pool->peak_bytes += held - atomic_exchange(&part->peak_bytes, held);
    }
    part->most_bytes = rb_max(part->most_bytes, budget->used_bytes + more);
    notify_watcher(pool);
}

void rb_budget_rest(struct rb_budget *budget)
{
    struct rb_budget_part *const part = &budget->pool->parts[budget->shard];
    if (budget->used_bytes < part->most_bytes - part->most_bytes / 4) {
        part->most_bytes = budget->used_bytes;
        budget->pool->wants_trim = true;
        notify_watcher(budget->pool);
    }
}

/* How far the pool lends to ordinary work of this shard. */
static uint64_t ordinary_bytes(const struct rb_budget *budget)
{
    const uint64_t all = budget->pool->lendable_bytes;
    return budget->reserve_bytes == 0 ? all : all - rb_min(all / POOL_RESERVE_PARTS, RESERVE_MAX);
}

/* Borrows `least` to `most` bytes, or nothing (invariant 2). */
static bool borrow(struct rb_budget *budget, uint64_t least, uint64_t most)
{
    struct rb_budget_pool *const pool = budget->pool;
    const uint64_t ordinary = ordinary_bytes(budget);
    const uint64_t end = budget->open_count > 0 ? pool->lendable_bytes : ordinary;
    uint64_t lent = pool->lent_bytes, got;
    do {
        got = rb_min(most, less(end, lent));
        got = got < least ? 0 : got;
    } while (got > 0 && !atomic_compare_exchange_weak(&pool->lent_bytes, &lent, lent + got));
    budget->borrowed_bytes += got;
    budget->limit_bytes += got;
    budget->spare_bytes = less(ordinary, lent + got);
    return got > 0;
}

bool rb_budget_borrow(struct rb_budget *budget, uint64_t bytes)
{
    struct rb_budget_pool *const pool = budget->pool;
    if (pool == NULL || bytes > pool->options.total_bytes) {
        return false;
    }
    const uint64_t lacks = budget->used_bytes + bytes - budget->limit_bytes;
    if (!borrow(budget, lacks, lacks + pool->chunk_bytes)) {
        return false;
    }
    tell(budget, bytes);
    const uint64_t excess = cache_excess(pool);
    if (excess > 0) { /* they evict while this turn goes on */
        (void)ask_to_shed(pool, budget->shard, pool->parts[budget->shard].rank, excess);
    }
    return true;
}

/* Half of the floor, at most. */
static uint64_t reserve_of(uint64_t floor_bytes)
{
    return rb_min(floor_bytes * FLOOR_PARTS / RESERVE_PARTS, RESERVE_MAX);
}

/* Invariant 6. */
static void take_floor(struct rb_budget *budget, uint64_t floor_bytes)
{
    struct rb_budget_pool *const pool = budget->pool;
    const uint64_t own_bytes = budget->limit_bytes - budget->borrowed_bytes - budget->cache_bytes;
    budget->reserve_bytes = budget->reserve_bytes == 0 ? 0 : reserve_of(floor_bytes);
    const uint64_t lost_bytes = less(own_bytes, floor_bytes - budget->reserve_bytes);
    budget->borrowed_bytes += lost_bytes;
    pool->lent_bytes += lost_bytes;
    budget->limit_bytes =
        floor_bytes - budget->reserve_bytes + budget->borrowed_bytes + budget->cache_bytes;
}

void rb_budget_settle(struct rb_budget *budget, uint64_t now_ns)
{
    struct rb_budget_pool *const pool = budget == NULL ? NULL : budget->pool;
    if (pool == NULL) {
        return;
    }
    const uint64_t bit = UINT64_C(1) << budget->shard;
    if ((pool->asked & bit) != 0) {
        pool->asked &= ~bit;
    }
    struct rb_budget_part *const part = &pool->parts[budget->shard];
    const uint64_t floor_bytes = pool->floor_bytes;
    const bool resizes = floor_bytes != part->floor_bytes && budget->open_count == 0;
    if (resizes) {
        take_floor(budget, floor_bytes);
    }
    const uint64_t unused = less(budget->limit_bytes, budget->used_bytes);
    if (budget->used_bytes > budget->limit_bytes) { /* refills the reserve */
        (void)borrow(budget, 1, budget->used_bytes - budget->limit_bytes);
    } else if (budget->borrowed_bytes > 0 && unused > 2 * pool->chunk_bytes) {
        const uint64_t back = rb_min(budget->borrowed_bytes, unused - pool->chunk_bytes);
        budget->borrowed_bytes -= back;
        budget->limit_bytes -= back;
        pool->lent_bytes -= back;
    }
    if (resizes) {
        part->floor_bytes = floor_bytes; /* now the pool knows what the shard needs */
    }
    budget->spare_bytes = less(ordinary_bytes(budget), pool->lent_bytes);
    budget->reach_bytes = pool->lendable_bytes + floor_bytes;
    tell(budget, 0);
    plan_shedding(budget, now_ns);
}

/* ---- pages (invariant 5) ---- */

/* What pages borrow for `bytes` on top of `others`. */
static uint64_t page_loan(uint64_t others, uint64_t bytes)
{
    return less(others + bytes, PAGE_FLOOR_BYTES) - less(others, PAGE_FLOOR_BYTES);
}

static void end_page_loan(struct rb_budget_pool *pool, uint64_t loan)
{
    pool->lent_bytes -= loan;
    pool->held_bytes -= loan;
}

bool rb_budget_take_for_page(struct rb_budget_pool *pool, uint64_t bytes)
{
    const uint64_t end = pool->lendable_bytes - pool->lendable_bytes / PAGE_FREE_PARTS;
    for (;;) {
        uint64_t others = pool->page_bytes, lent = pool->lent_bytes;
        const uint64_t loan = page_loan(others, bytes);
        if (loan > less(end, lent)) {
            return false;
        }
        if (atomic_compare_exchange_weak(&pool->lent_bytes, &lent, lent + loan)) {
            pool->held_bytes += loan;
            if (atomic_compare_exchange_weak(&pool->page_bytes, &others, others + bytes)) {
                break;
            }
            end_page_loan(pool, loan);
        }
    }
    const uint64_t excess = cache_excess(pool);
    if (excess > 0) {
        (void)ask_to_shed(pool, RB_SHARDS_MAX, RB_BUDGET_RANK_NONE, excess);
    }
    return true;
}

void rb_budget_give_for_page(struct rb_budget_pool *pool, uint64_t bytes)
{
    end_page_loan(pool, page_loan(atomic_fetch_sub(&pool->page_bytes, bytes) - bytes, bytes));
}

/* ---- limits that follow from the budget ---- */

void rb_budget_reserve(struct rb_budget *budget)
{
    if (budget != NULL && budget->reserve_bytes == 0) {
        budget->reserve_bytes = budget->pool == NULL
                                    ? rb_min(budget->limit_bytes / RESERVE_PARTS, RESERVE_MAX)
                                    : reserve_of(budget->pool->parts[budget->shard].floor_bytes);
        budget->limit_bytes -= budget->reserve_bytes;
    }
}

uint64_t rb_budget_total(const struct rb_budget *budget)
{
    return budget == NULL || budget->limit_bytes == 0 ? UINT64_MAX
           : budget->pool == NULL                     ? budget->limit_bytes
                                                      : budget->pool->options.total_bytes;
}

uint64_t rb_budget_scale(const struct rb_budget *budget)
{
    if (budget == NULL || budget->pool == NULL) {
        return rb_budget_total(budget);
    }
    const struct rb_budget_pool *const pool = budget->pool;
    const uint64_t half = pool->lendable_bytes / 2, spare = budget->spare_bytes;
    return spare < half ? pool->floor_bytes + 2 * spare / pool->options.shard_count
                        : rb_min(equal_part(pool) + spare - half, pool->options.total_bytes);
}

void rb_budget_figures(const struct rb_budget *budget, uint64_t *ret_used, uint64_t *ret_limit)
{
    const uint32_t count = budget->pool == NULL ? 1 : budget->pool->options.shard_count;
    *ret_used = less(budget->used_bytes, budget->cache_bytes);
    *ret_limit = budget->limit_bytes - budget->cache_bytes + budget->spare_bytes / count;
}

uint64_t rb_budget_index_limit(struct rb_budget *budget, struct rb_budget_user *user,
                               uint64_t total_bytes, uint64_t own_bytes)
{
    struct rb_budget_pool *const pool = budget == NULL ? NULL : budget->pool;
    if (pool == NULL) {
        return total_bytes;
    }
    struct rb_budget_part *const part = &pool->parts[budget->shard];
    const uint64_t equal = total_bytes / pool->options.shard_count + 1, told = user->index_bytes;
    if (differs(told, own_bytes, rb_min(pool->chunk_bytes, equal / CHUNK_PARTS + 1))) {
        user->index_bytes = own_bytes;
        part->index_bytes += own_bytes - told;
        const bool over = (pool->index_bytes += own_bytes - told) > total_bytes;
        for (uint32_t i = 0; over && own_bytes > told && i < pool->options.shard_count; i++) {
            if (i != budget->shard && pool->parts[i].index_bytes > equal) {
                rb_budget_wake(pool, i);
            }
        }
    }
    uint64_t least = 0; /* the users of a shard share its equal part */
    for (const struct rb_budget_user *at = part->users; at != NULL; at = at->next) {
        least++;
    }
    least = least > 1 ? equal / least : equal;
    const uint64_t left = less(total_bytes, pool->index_bytes - user->index_bytes);
    return left > least ? left : least;
}

/* ---- the machine ---- */

/* Invariant 6. */
bool rb_budget_pool_resize(struct rb_budget_pool *pool, uint64_t total_bytes)
{
    const uint32_t count = pool->options.shard_count;
    const uint64_t before = pool->options.total_bytes, floor_bytes = floor_of(pool, total_bytes);
    bool settled = true;
    for (uint32_t i = 0; i < count; i++) {
        settled &= pool->parts[i].floor_bytes == floor_bytes;
    }
    const uint64_t lent = pool->lent_bytes;
    const uint64_t needed = floor_bytes * count + lent + lent / (SHRUNK_FREE_PARTS - 1);
    const uint64_t total = rb_max(total_bytes, settled ? rb_min(before, needed) : before);
    if (total != before || floor_bytes != pool->floor_bytes) {
        divide(pool, total, floor_bytes);
        pool->wants_trim = pool->wants_trim || total < before;
        for (uint32_t i = 0; i < count; i++) {
            rb_budget_wake(pool, i);
        }
    }
    return settled;
}

bool rb_budget_pool_rests(struct rb_budget_pool *pool)
{
    pool->notified = false;
    if (needs_watching(pool)) {
        pool->notified = true;
        return false;
    }
    return true;
}

void rb_budget_pool_allow(struct rb_budget_pool *pool, int64_t more_bytes)
{
    const uint64_t cached = pool->cached_bytes;
    pool->machine_bytes =
        more_bytes < 0 ? less(cached, (uint64_t)-more_bytes) : cached + (uint64_t)more_bytes;
    const uint64_t excess = cache_excess(pool);
    if (excess > 0) {
        (void)ask_to_shed(pool, RB_SHARDS_MAX, RB_BUDGET_RANK_NONE, excess);
    }
}

bool rb_budget_pool_take_trim(struct rb_budget_pool *pool)
{
    if (!needs_trim(pool)) {
        return false;
    }
    pool->wants_trim = false;
    for (uint32_t i = 0; i < pool->options.shard_count; i++) {
        const uint64_t held = pool->parts[i].held_bytes;
        pool->peak_bytes += held - atomic_exchange(&pool->parts[i].peak_bytes, held);
    }
    return true;
}
