/* match.c - caches the results of matches (sublist.c, invariants 4 to 6). */
#include "core/sublist/sublist_inside.h"

#include "proto/line.h"
#include "proto/subject.h"

/* ---- the cache: validity (invariant 4) ---- */

/** Returns the end of the first token, and of the second (the subject's end when there is none). */
static struct rb_slice prefix_of(struct rb_slice subject, uint32_t tokens)
{
    size_t end = token_at(subject, 0).len;
    if (tokens == 2 && end < subject.len) {
        end += 1 + token_at(subject, end + 1).len;
    }
    return rb_slice_of(subject.ptr, end);
}

static uint16_t stamp_index(const struct cache *cache, struct rb_slice subject, uint32_t tokens)
{
    return (uint16_t)(rb_slice_hash(prefix_of(subject, tokens)) &
                      (cache->set_count * STAMPS_PER_SET - 1));
}

void rb_sublist_bump_stamps(struct cache *cache, struct rb_slice subject)
{
    struct rb_slice first = token_at(subject, 0);
    struct rb_slice second = token_at(subject, first.len + 1);
    if (cache->set_count == 0) {
        return;
    }
    cache->epoch++;
    if (rb_token_is_star(first) || rb_token_is_tail(first)) {
        cache->all++;
    } else if (rb_token_is_star(second) || rb_token_is_tail(second)) {
        cache->first[stamp_index(cache, subject, 1)]++;
    } else {
        cache->second[stamp_index(cache, subject, 2)]++;
    }
}

static uint64_t stamp_of(const struct cache *cache, const struct entry *entry)
{
    return cache->all + cache->first[entry->first] + cache->second[entry->second];
}

static inline bool entry_valid(const struct cache *cache, struct entry *entry)
{
    if (cache->common != NULL && stamps_sum(cache->common, entry->stamps.at) != entry->stamps.sum) {
        return false;
    }
    if (__builtin_expect(entry->epoch == cache->epoch, 1)) {
        return true;
    }
    if (entry->stamp != stamp_of(cache, entry)) {
        return false;
    }
    entry->epoch = cache->epoch;
    return true;
}

static inline bool entry_is(const struct entry *entry, struct rb_slice subject)
{
    return entry->subject_len == subject.len &&
           rb_line_same(entry->subject, subject.ptr, subject.len);
}

static struct cache_set *set_of(const struct cache *cache, uint64_t hash)
{
    return &cache->sets[hash & (cache->set_count - 1)];
}

static uint32_t tag_of(uint64_t hash)
{
    return (uint32_t)(hash >> 32);
}

/* ---- the cache: entries ---- */

static void evict(struct rb_sublist *sublist, struct cache_set *set, uint32_t way)
{
    struct entry *entry = set->entry[way];
    set->entry[way] = NULL;
    set->tag[way] = 0;
    sublist->cache.bytes -= entry->bytes;
    sublist->cache.count--;
    rb_free(sublist->budget, entry, entry->bytes);
}

void rb_sublist_flush_cache(struct rb_sublist *sublist)
{
    for (uint32_t i = 0; sublist->cache.count > 0; i++) {
        struct cache_set *set = &sublist->cache.sets[i / CACHE_WAYS];
        if (set->entry[i % CACHE_WAYS] != NULL) {
            evict(sublist, set, i % CACHE_WAYS);
        }
    }
}

/** Returns the way of `subject`'s entry, valid or not; CACHE_WAYS when there is none. */
static inline uint32_t find_way(const struct cache_set *set, uint64_t hash, struct rb_slice subject)
{
    uint32_t tag = tag_of(hash);
    for (uint32_t way = 0; way < CACHE_WAYS; way++) {
        if (set->tag[way] == tag && set->entry[way] != NULL && entry_is(set->entry[way], subject)) {
            return way;
        }
    }
    return CACHE_WAYS;
}

static void note_missed(struct cache_set *set, uint32_t tag)
{
    set->missed[set->missed_hand] = tag;
    set->missed_hand ^= 1;
}

bool rb_sublist_drop_entry(struct rb_sublist *sublist, uint64_t hash, struct rb_slice subject)
{
    struct cache_set *set = set_of(&sublist->cache, hash);
    uint32_t way = find_way(set, hash, subject);
    if (way == CACHE_WAYS) {
        return false;
    }
    evict(sublist, set, way);
    note_missed(set, tag_of(hash));
    return true;
}

/** True if `subject` is worth an entry (invariant 6). Frees an invalid entry of the subject. */
static bool admit(struct rb_sublist *sublist, uint64_t hash, struct rb_slice subject)
{
    struct cache_set *set = set_of(&sublist->cache, hash);
    uint32_t tag = tag_of(hash);
    if (rb_sublist_drop_entry(sublist, hash, subject) || set->missed[0] == tag ||
        set->missed[1] == tag) {
        return true;
    }
    note_missed(set, tag);
    return false;
}

/** Frees a way of `set`, by the clock if necessary. */
static void free_way(struct rb_sublist *sublist, struct cache_set *set)
{
    for (uint32_t way = 0; way < CACHE_WAYS; way++) {
        if (set->entry[way] == NULL) {
            return;
        }
    }
    for (;;) { /* ends: a round without eviction clears every mark */
        uint32_t way = set->hand;
        set->hand = (set->hand + 1) % CACHE_WAYS;
        struct entry *entry = set->entry[way];
        if (!entry->used || !entry_valid(&sublist->cache, entry)) {
            evict(sublist, set, way);
            return;
        }
        entry->used = 0;
        sublist->cache.pushed_out++;
    }
}

static size_t cache_bytes(uint32_t set_count)
{
    size_t stamps = 2 * STAMPS_PER_SET * sizeof(uint64_t);
    return set_count == 0
               ? 0
               : sizeof(struct cache_set) + set_count * (sizeof(struct cache_set) + stamps);
}

/** Puts an entry into a free way; returns the slot. */
static uint32_t place_entry(struct cache *cache, struct entry *entry, struct rb_slice subject,
                            uint64_t hash)
{
    struct cache_set *set = set_of(cache, hash);
    uint32_t way = 0;
    while (set->entry[way] != NULL) {
        way++;
        rb_assert(way < CACHE_WAYS);
    }
    entry->first = stamp_index(cache, subject, 1);
    entry->second = stamp_index(cache, subject, 2);
    entry->stamp = stamp_of(cache, entry);
    entry->epoch = cache->epoch;
    set->entry[way] = entry;
    set->tag[way] = tag_of(hash);
    cache->bytes += entry->bytes;
    cache->count++;
    return (uint32_t)(set - cache->sets) * CACHE_WAYS + way;
}

/** Evicts other entries until `bytes` more fit, or none is left. */
static void make_room(struct rb_sublist *sublist, size_t bytes)
{
    struct cache *cache = &sublist->cache;
    while (cache->count > 0 && cache->bytes + bytes > CACHE_BYTES_MAX) {
        struct cache_set *set = &cache->sets[cache->hand / CACHE_WAYS];
        uint32_t way = cache->hand % CACHE_WAYS;
        cache->hand = (cache->hand + 1) & (cache->set_count * CACHE_WAYS - 1);
        struct entry *entry = set->entry[way];
        if (entry != NULL && entry->used && entry_valid(cache, entry)) {
            entry->used = 0;
        } else if (entry != NULL) {
            evict(sublist, set, way);
        }
    }
}

void rb_sublist_deinit_cache(struct rb_sublist *sublist)
{
    struct cache *cache = &sublist->cache;
    rb_sublist_flush_cache(sublist);
    rb_free(sublist->budget, cache->block, cache_bytes(cache->set_count));
    cache->set_count = 0;
}

/** Moves valid entries of `old` to a free way here: one old set becomes two. */
static void move_entries(struct rb_sublist *sublist, struct cache *old)
{
    struct cache *cache = &sublist->cache;
    for (uint32_t slot = 0; slot < old->set_count * CACHE_WAYS; slot++) {
        struct entry *entry = old->sets[slot / CACHE_WAYS].entry[slot % CACHE_WAYS];
        if (entry == NULL) {
            continue;
        }
        if (!entry_valid(old, entry)) {
            rb_free(sublist->budget, entry, entry->bytes);
            continue;
        }
        struct rb_slice subject = rb_slice_of(entry->subject, entry->subject_len);
        place_entry(cache, entry, subject, rb_slice_hash(subject));
    }
    rb_free(sublist->budget, old->block, cache_bytes(old->set_count));
}

/** Replaces the cache by one of another size. False: memory refused, nothing changed. */
static bool resize_cache(struct rb_sublist *sublist, uint32_t set_count)
{
    struct cache *cache = &sublist->cache, old = *cache;
    uint8_t *block = rb_alloc(sublist->budget, cache_bytes(set_count));
    if (block == NULL) {
        return false;
    }
    size_t skew = (uintptr_t)block % sizeof(struct cache_set);
    *cache = (struct cache){
        .block = block, .set_count = set_count, .epoch = old.epoch, .common = old.common
    };
    cache->sets = (void *)(block + (skew == 0 ? 0 : sizeof(struct cache_set) - skew));
    cache->first = (void *)(cache->sets + set_count);
    cache->second = cache->first + set_count * STAMPS_PER_SET;
    move_entries(sublist, &old);
    return true;
}

/** Makes the cache if there is none yet (invariant 7). False: no memory. */
static bool need_cache(struct rb_sublist *sublist)
{
    const struct cache *cache = &sublist->cache;
    if (cache->set_count == 0) {
        return resize_cache(sublist, CACHE_SETS_MIN);
    }
    if (cache->pushed_out > cache->set_count && cache->set_count < CACHE_SETS_MAX) {
        (void)resize_cache(sublist, cache->set_count * 2);
    }
    return true;
}

/* ---- matching ---- */

/** Puts a filled entry of `bytes` into the cache; returns its slot. */
static uint32_t keep_entry(struct rb_sublist *sublist, struct entry *entry, size_t bytes,
                           struct rb_slice subject, uint64_t hash)
{
    free_way(sublist, set_of(&sublist->cache, hash));
    entry->bytes = (uint32_t)bytes;
    entry->subject_len = (uint32_t)subject.len;
    if (subject.len > 0) {
        memcpy(entry->subject, subject.ptr, subject.len);
    }
    entry->used = 0;
    return place_entry(&sublist->cache, entry, subject, hash);
}

static const struct rb_match *match_slow(struct rb_sublist *sublist, struct rb_slice subject,
                                         uint64_t hash, uint32_t *ret_slot)
{
    bool welcome = need_cache(sublist) && admit(sublist, hash, subject);
    struct finder finder;
    size_t bytes = rb_sublist_find(sublist, subject, hash, &finder);
    struct entry *entry = NULL;
    if (welcome && bytes <= ENTRY_BYTES_MAX) {
        make_room(sublist, bytes);
        entry = rb_alloc(sublist->budget, bytes);
    }
    bool kept = entry != NULL;
    if (!kept) {
        entry = rb_sublist_reserve(sublist, &sublist->result, bytes, 0);
    }
    rb_sublist_fill(&finder, subject, entry);
    if (kept) {
        *ret_slot = keep_entry(sublist, entry, bytes, subject, hash);
    }
    return &entry->match;
}

static const struct rb_match *hit(struct rb_sublist *sublist, struct entry *entry)
{
    sublist->stats.cache_hit_count++;
    if (!entry->used) {
        entry->used = 1;
    }
    return &entry->match;
}

static inline const struct rb_match *match_cached(struct rb_sublist *sublist,
                                                  struct rb_slice subject, uint32_t *ret_slot)
{
    uint64_t hash = rb_slice_hash(subject);
    if (sublist->cache.set_count == 0) {
        return match_slow(sublist, subject, hash, ret_slot);
    }
    struct cache_set *set = set_of(&sublist->cache, hash);
    uint32_t way = find_way(set, hash, subject);
    if (way < CACHE_WAYS && entry_valid(&sublist->cache, set->entry[way])) {
        *ret_slot = (uint32_t)(set - sublist->cache.sets) * CACHE_WAYS + way;
        return hit(sublist, set->entry[way]);
    }
    return match_slow(sublist, subject, hash, ret_slot);
}

const struct rb_match *rb_sublist_match(struct rb_sublist *sublist, struct rb_slice subject)
{
    uint32_t slot;
    sublist->stats.match_count++;
    return match_cached(sublist, subject, &slot);
}

const struct rb_match *rb_sublist_match_hinted(struct rb_sublist *sublist, struct rb_slice subject,
                                               struct rb_match_hint *hint)
{
    const struct cache *cache = &sublist->cache;
    sublist->stats.match_count++;
    if (cache->set_count == 0) {
        return match_cached(sublist, subject, &hint->slot);
    }
    uint32_t slot = hint->slot & (cache->set_count * CACHE_WAYS - 1);
    struct entry *entry = cache->sets[slot / CACHE_WAYS].entry[slot % CACHE_WAYS];
    if (entry != NULL && entry_is(entry, subject) && entry_valid(cache, entry)) {
        return hit(sublist, entry);
    }
    return match_cached(sublist, subject, &hint->slot);
}
