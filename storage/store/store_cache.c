/* store_cache.c - see store_cache.h, and docs/decisions/0020-own-cache.md.
 *
 * 1. Written blocks take at most cache_max, and leave after FRESH_NS if nobody reads them. What was
 *    loaded stays until the budget wants the memory; without a pool, cache_max holds for all.
 * 2. The lowest *rank* is evicted first: the time of the last use, plus a bonus for the queue. So a
 *    scan evicts what was read once, on whichever shard, before any hot key of the last minutes.
 * 3. Hot entries leave some room to cold ones, or reading ahead could not work.
 * 4. What was just loaded stays for NEW_TURNS, in which its readers come.
 * 5. Index pages that readers keep (storage/index/pages_cache.c) rank as one entry.
 */
#include "storage/store/store_inside.h"

#include "base/duration.h"
#include "ringbus/msgmend.h"

#define FRESH_NS (4 * RB_SECOND_NS)
#define KEEP_MAX (UINT64_C(8) << 20)
#define KEEP_PARTS 8u /* of the shard's floor */
#define NEW_TURNS 3u
/* In one poll; freeing memory takes longer than anything else here. */
#define EVICTED_MAX 256u
#define FREED_MIN 8u /* blocks; more if many wait */
#define FREED_MAX 128u
#define TRIMS_MAX 4u
#define INDEX_PAGES 16u

static const uint64_t bonus_ns[QUEUE_COUNT] = { [QUEUE_USED] = 300 * RB_SECOND_NS,
                                                [QUEUE_HOT] = 600 * RB_SECOND_NS };

static bool has_pool(const struct rb_msgstore_home *home)
{
    return home->budget != NULL && home->budget->pool != NULL;
}

void rb_store_cache_init(struct rb_msgstore_home *home)
{
    struct store_cache *const cache = &home->cache;
    for (uint32_t i = 0; i < QUEUE_COUNT; i++) {
        rb_list_init(&cache->queues[i]);
    }
    rb_frames_init(&cache->frames, home->budget);
    const uint64_t floor = has_pool(home) ? home->budget->pool->floor_bytes : home->cache_max;
    cache->keep_bytes = floor / KEEP_PARTS < KEEP_MAX ? floor / KEEP_PARTS : KEEP_MAX;
}

/* ---- memory ---- */

/* Spare pages save the faults of the next loads. */
static uint64_t spare_excess(const struct store_cache *cache)
{
    const uint64_t most = cache->frames.used_bytes == 0 ? 0 : cache->keep_bytes / 2;
    return cache->frames.spare_bytes > most ? cache->frames.spare_bytes - most : 0;
}

bool rb_store_cache_take(struct rb_msgstore_home *home, uint32_t bytes, size_t heap_bytes,
                         struct rb_store_frame *ret_frame)
{
    struct store_cache *const cache = &home->cache;
    if (bytes > RB_FRAMES_BYTES_MAX) {
        *ret_frame = (struct rb_store_frame){ .bytes = rb_store_memory_take(home, bytes) };
        cache->heap_bytes += ret_frame->bytes == NULL ? 0 : bytes + heap_bytes;
        return ret_frame->bytes != NULL;
    }
    const bool taken = rb_frames_take(&cache->frames, bytes, ret_frame);
    cache->heap_bytes += taken ? heap_bytes : 0;
    return taken;
}

void rb_store_cache_give(struct rb_msgstore_home *home, struct rb_store_frame frame, uint32_t bytes,
                         size_t heap_bytes)
{
    home->cache.heap_bytes -= heap_bytes + (frame.region == NULL ? bytes : 0);
    if (frame.region == NULL) {
        rb_store_memory_give(home, frame.bytes, bytes);
    } else {
        rb_frames_give(&home->cache.frames, frame, bytes);
    }
}

static void free_dying(struct rb_msgstore_home *home, uint32_t count)
{
    for (; count > 0 && home->dying_count > 0; count--) {
        home->dying_count--;
        rb_store_block_free(home, RB_CONTAINER(home->dying.next, struct store_block, link));
    }
}

void rb_store_cache_deinit(struct rb_msgstore_home *home)
{
    free_dying(home, UINT32_MAX);
    rb_store_parts_bury(home, UINT32_MAX);
    while (home->cache.frames.spare_bytes > 0) {
        rb_frames_trim(&home->cache.frames);
    }
    rb_assert(home->cache.frames.used_bytes == 0 && home->cache.heap_bytes == 0);
}

/* ---- entries ---- */

void rb_store_cache_remove(struct rb_msgstore_home *home, struct store_cached *cached)
{
    if (cached->queue != QUEUE_NONE) {
        rb_list_remove(&cached->link);
        home->cache.bytes[cached->queue] -= cached->bytes;
        cached->queue = QUEUE_NONE;
    }
}

void rb_store_cache_add(struct rb_msgstore_home *home, struct store_cached *cached, uint32_t bytes,
                        enum store_queue queue)
{
    rb_store_cache_remove(home, cached);
    rb_list_append(&home->cache.queues[queue], &cached->link);
    home->cache.bytes[queue] += bytes;
    cached->bytes = bytes;
    cached->queue = queue;
    cached->used_ns = rb_env_now(home->env);
    cached->turn = home->turn;
}

void rb_store_cache_hit(struct rb_msgstore_home *home, struct store_cached *cached, bool again)
{
    const enum store_queue queue = cached->queue <= QUEUE_USED ? QUEUE_USED
                                   : again                     ? QUEUE_HOT
                                                               : cached->queue;
    if (queue != cached->queue || cached->turn != home->turn) {
        rb_store_cache_add(home, cached, cached->bytes, queue);
    }
}

uint64_t rb_store_cache_bytes(const struct store_cache *cache)
{
    return cache->bytes[QUEUE_FRESH] + cache->bytes[QUEUE_USED] + cache->bytes[QUEUE_COLD] +
           cache->bytes[QUEUE_HOT];
}

/* ---- eviction ---- */

static struct store_cached *first_of(const struct store_cache *cache, enum store_queue queue)
{
    const struct rb_list *const list = &cache->queues[queue];
    return rb_list_empty(list) ? NULL : RB_CONTAINER(list->next, struct store_cached, link);
}

static uint64_t index_bytes(const struct rb_msgstore_home *home)
{
    return rb_pages_home_kept(&home->index) * RB_PAGE_BYTES;
}

/* Invariants 2, 3 and 5. NULL: index pages, or with RB_BUDGET_RANK_NONE nothing. */
static struct store_cached *next_victim(const struct rb_msgstore_home *home, uint64_t *ret_rank)
{
    const struct store_cache *const cache = &home->cache;
    struct store_cached *victim = NULL;
    *ret_rank =
        index_bytes(home) > 0 ? cache->index_ns + bonus_ns[QUEUE_USED] : RB_BUDGET_RANK_NONE;
    for (enum store_queue queue = QUEUE_FRESH; queue < QUEUE_COUNT; queue++) {
        struct store_cached *const first = first_of(cache, queue);
        const bool few = queue == QUEUE_COLD && cache->bytes[queue] <= cache->keep_bytes / 2;
        const uint64_t bonus = few ? 2 * bonus_ns[QUEUE_HOT] : bonus_ns[queue];
        if (first != NULL && first->used_ns + bonus < *ret_rank) {
            *ret_rank = first->used_ns + bonus;
            victim = first;
        }
    }
    return victim;
}

/* Invariant 1. Blocks that were read keep half of the room against a flood of writes. */
static struct store_cached *next_written(const struct rb_msgstore_home *home, uint64_t now_ns)
{
    const struct store_cache *const cache = &home->cache;
    struct store_cached *const fresh = first_of(cache, QUEUE_FRESH);
    struct store_cached *const used = first_of(cache, QUEUE_USED);
    if (cache->bytes[QUEUE_FRESH] + cache->bytes[QUEUE_USED] <= home->cache_max) {
        return fresh != NULL && fresh->used_ns + FRESH_NS <= now_ns ? fresh : NULL;
    }
    const bool few = cache->bytes[QUEUE_USED] <= home->cache_max / 2;
    return fresh != NULL && (few || fresh->used_ns < used->used_ns) ? fresh : used;
}

/* The bytes that have to go, if what goes next has this rank. */
static uint64_t excess_of(const struct rb_msgstore_home *home, uint64_t rank)
{
    if (rank == RB_BUDGET_RANK_NONE) {
        return 0;
    }
    if (has_pool(home)) {
        return rb_budget_sheds(home->budget, rank) ? home->budget->shed_bytes : 0;
    }
    const uint64_t bytes = rb_store_cache_bytes(&home->cache) + index_bytes(home);
    return bytes > home->cache_max ? bytes - home->cache_max : 0;
}

static void drop(struct store_cached *cached)
{
    if (cached->is_part) {
        rb_store_part_drop(cached);
    } else {
        rb_store_block_drop(RB_CONTAINER(cached, struct store_block, cached));
    }
}

uint64_t rb_msgmend_uncache(struct rb_msgstore *store, uint64_t seq)
{
    struct store_segment *const segment = rb_store_segment_of(store, seq);
    if (segment == nullptr || store->memory) {
        return UINT64_MAX;
    }
    for (uint32_t i = 0; i < segment->block_count; i++) {
        if (segment->blocks[i] != nullptr && segment->blocks[i]->cached.queue != QUEUE_NONE) {
            drop(&segment->blocks[i]->cached);
        }
    }
    rb_store_parts_uncache(segment);
    const uint32_t next = rb_store_segment_number(store, segment) + 1;
    return next < store->segment_count ? store->segments[next]->first_seq : UINT64_MAX;
}

static void shed(struct rb_msgstore_home *home)
{
    /* The budget learns of evicted bytes when they are freed. */
    uint64_t rank, going = has_pool(home) ? spare_excess(&home->cache) : 0;
    for (uint32_t i = 0; i < EVICTED_MAX; i++) {
        struct store_cached *const victim = next_victim(home, &rank);
        if (excess_of(home, rank) <= going) {
            return;
        }
        if (victim == NULL) {
            rb_pages_home_keep_less(&home->index, INDEX_PAGES);
            return;
        }
        if (victim->queue == QUEUE_COLD && victim->turn + NEW_TURNS > home->turn) {
            return; /* invariant 4 */
        }
        going += has_pool(home) ? victim->bytes : 0;
        drop(victim);
    }
}

void rb_store_cache_evict(struct rb_msgstore_home *home)
{
    struct store_cache *const cache = &home->cache;
    const uint64_t now_ns = rb_env_now(home->env);
    struct store_cached *victim;
    for (uint32_t i = 0; i < EVICTED_MAX && (victim = next_written(home, now_ns)) != NULL; i++) {
        drop(victim);
    }
    cache->index_ns = home->index.more_pages > cache->index_pages ? now_ns : cache->index_ns;
    cache->index_pages = home->index.more_pages;
    if (!rb_list_empty(&home->dead_parts)) { /* they are still in the queues */
        rb_store_parts_bury(home, EVICTED_MAX);
    } else if (home->dying_count < FREED_MAX) {
        shed(home);
    }
    const uint32_t count = FREED_MIN + home->dying_count / (excess_of(home, 0) > 0 ? 1 : 16);
    free_dying(home, count < FREED_MAX ? count : FREED_MAX);
    for (uint32_t i = 0; i < TRIMS_MAX && spare_excess(cache) > 0; i++) {
        rb_frames_trim(&cache->frames);
    }
    rb_store_cache_tell(home);
    home->turn++;
}

void rb_store_cache_tell(struct rb_msgstore_home *home)
{
    const struct store_cache *const cache = &home->cache;
    const uint64_t bytes = cache->bytes[QUEUE_FRESH] + cache->bytes[QUEUE_USED] +
                           cache->frames.used_bytes + cache->frames.spare_bytes +
                           cache->heap_bytes + index_bytes(home);
    uint64_t rank = RB_BUDGET_RANK_NONE;
    if (bytes > cache->keep_bytes) {
        (void)next_victim(home, &rank);
    }
    rb_budget_set_cache(home->budget, &home->user,
                        bytes > cache->keep_bytes ? bytes - cache->keep_bytes : 0, rank);
}

uint64_t rb_store_cache_due(const struct rb_msgstore_home *home)
{
    const struct store_cached *const fresh = first_of(&home->cache, QUEUE_FRESH);
    uint64_t rank = RB_BUDGET_RANK_NONE;
    if (excess_of(home, 0) > 0) {
        (void)next_victim(home, &rank);
    }
    if (home->dying_count > 0 || !rb_list_empty(&home->dead_parts) ||
        spare_excess(&home->cache) > 0 || (has_pool(home) && excess_of(home, rank) > 0)) {
        return 0;
    }
    /* later, so that several are dropped at once */
    return fresh == NULL ? UINT64_MAX : fresh->used_ns + FRESH_NS + FRESH_NS / 8;
}
