/* map.c - open addressing over one word per slot.
 *
 *   slot:  | 16 bits: hash 48..63 (tag) | 48 bits: address of the item |     0: empty
 *
 * 1. An item sits in the first free slot at or after its home, hash modulo `cap`, wrapping around:
 *    there is no empty slot between the two. A search ends at the first empty slot.
 * 2. At most 3/4 of the slots are in use, so searches end. Home and tag come from different bits of
 *    the hash, so a foreign item is looked at in one of 65536 cases only.
 * 3. Removal closes the gap: later items of the run that may stand nearer to their home move back.
 *    There are no tombstones, and a map that once was large is not slow.
 * 4. Resizing takes a fresh table; each later change moves MOVE_SLOTS slots of the old one, whose
 *    items are asked for their hash then. Meanwhile an item is in one of the two. Slots that were
 *    emptied in the old table hold GONE, so that searches there go on. Growing is needed and may
 *    fail; shrinking is a favour and may fail silently.
 * 5. A walk (struct rb_map_walk) goes through one table from its begin. An item that a removal
 *    moves from behind its place to before it takes the place back with it; a resize ends the old
 *    table first and begins the walk anew.
 */
#include "base/map.h"

#include "ringbus/check.h"

#define TAG_SHIFT 48
#define ADDRESS_MASK ((UINT64_C(1) << TAG_SHIFT) - 1)
#define CAP_SMALLEST 8u
#define MOVE_SLOTS 16u
#define GONE UINT64_C(1) /* no item has this address */
#define CAP_LARGEST (UINT32_C(1) << 31)

static uint64_t slot_word(uint64_t hash, const void *item)
{
    uint64_t address = (uint64_t)(uintptr_t)item;
    rb_assert(item != NULL && (address & ~ADDRESS_MASK) == 0);
    return (hash & ~ADDRESS_MASK) | address;
}

static void *slot_item(uint64_t word)
{
    return (void *)(uintptr_t)(word & ADDRESS_MASK);
}

static inline size_t read_len(const uint8_t *at, size_t bytes)
{
    return bytes == 1   ? *at
           : bytes == 2 ? *(const uint16_t *)(const void *)at
           : bytes == 4 ? *(const uint32_t *)(const void *)at
                        : *(const uint64_t *)(const void *)at;
}

static inline struct rb_slice member_of(const struct rb_map_key *key, const void *item)
{
    const uint8_t *const bytes = item;
    const void *const member = bytes + key->member.offset;
    switch (key->member.kind) {
    case RB_MAP_KEY_SLICE:
        return *(const struct rb_slice *)member;
    case RB_MAP_KEY_BYTES:
    case RB_MAP_KEY_HASH:
        return rb_slice_of(member, key->member.bytes);
    case RB_MAP_KEY_TEXT:
        return rb_slice_text(member);
    case RB_MAP_KEY_COUNTED:
        return rb_slice_of(member, read_len(bytes + key->member.len_offset, key->member.bytes));
    case RB_MAP_KEY_NONE:
        break;
    }
    rb_unreachable("a map with items has a key");
}

static inline bool has_key(const struct rb_map *map, const void *item, struct rb_slice key)
{
    return map->key.equal != nullptr ? map->key.equal(item, key)
                                     : rb_slice_equal(member_of(&map->key, item), key);
}

uint64_t rb_map_hash_of(const struct rb_map *map, const void *item)
{
    if (map->key.equal != nullptr) {
        return map->key.hash(item);
    }
    const struct rb_slice member = member_of(&map->key, item);
    return map->key.member.kind == RB_MAP_KEY_HASH ? *(const uint64_t *)(const void *)member.ptr
                                                   : rb_slice_hash(member);
}

static void check_map(const struct rb_map *map)
{
    rb_assert((map->cap & (map->cap - 1)) == 0);
    rb_assert((map->cap == 0) == (map->slots == NULL));
    rb_assert((map->old_cap == 0) == (map->old_slots == NULL));
    rb_assert(map->count <= map->cap - map->cap / 4);
}

void rb_map_init(struct rb_map *map, struct rb_budget *budget, uint32_t cap_max,
                 struct rb_map_key key)
{
    *map = (struct rb_map){ .budget = budget, .cap_max = cap_max, .key = key };
}

static void drop_old(struct rb_map *map)
{
    rb_free(map->budget, map->old_slots, (size_t)map->old_cap * sizeof(*map->old_slots));
    map->old_slots = NULL;
    map->old_cap = map->old_at = 0;
}

void rb_map_deinit(struct rb_map *map)
{
    drop_old(map);
    rb_free(map->budget, map->slots, (size_t)map->cap * sizeof(*map->slots));
    map->slots = NULL;
    map->cap = map->count = 0;
}

/* In the table before a resize. */
__attribute__((noinline)) static void *find_old(const struct rb_map *map, uint64_t hash,
                                                struct rb_slice key)
{
    uint32_t mask = map->old_cap - 1;
    uint64_t word;
    for (uint32_t at = (uint32_t)hash & mask; (word = map->old_slots[at]) != 0;
         at = (at + 1) & mask) {
        if (word != GONE && (word ^ hash) >> TAG_SHIFT == 0 && has_key(map, slot_item(word), key)) {
            return slot_item(word);
        }
    }
    return NULL;
}

void *rb_map_find(const struct rb_map *map, uint64_t hash, struct rb_slice key)
{
    if (map->count == 0) {
        return NULL;
    }
    rb_assert_slow(map->key.equal != nullptr || map->key.member.kind == RB_MAP_KEY_HASH ||
                   hash == rb_slice_hash(key));
    const uint64_t *slots = map->slots;
    uint32_t mask = map->cap - 1;
    uint64_t word;
    for (uint32_t at = (uint32_t)hash & mask; (word = slots[at]) != 0; at = (at + 1) & mask) {
        if ((word ^ hash) >> TAG_SHIFT == 0) {
            void *item = slot_item(word);
            if (has_key(map, item, key)) {
                return item;
            }
        }
    }
    return map->old_slots == NULL ? NULL : find_old(map, hash, key);
}

/* Puts `word` into the first free slot from its home on (invariant 1). */
static void put_word(uint64_t *slots, uint32_t cap, uint64_t hash, uint64_t word)
{
    uint32_t mask = cap - 1;
    uint32_t at = (uint32_t)hash & mask;
    while (slots[at] != 0) {
        at = (at + 1) & mask;
    }
    slots[at] = word;
}

/* Moves what is in the next `count` slots of the old table (invariant 4). */
static void move_slots(struct rb_map *map, uint32_t count)
{
    uint32_t end = map->old_cap - map->old_at < count ? map->old_cap : map->old_at + count;
    for (; map->old_at < end; map->old_at++) {
        uint64_t word = map->old_slots[map->old_at];
        if (word > GONE) {
            uint64_t hash = rb_map_hash_of(map, slot_item(word));
            rb_assert_slow((hash ^ word) >> TAG_SHIFT == 0);
            map->old_slots[map->old_at] = GONE;
            put_word(map->slots, map->cap, hash, word);
        }
    }
    if (map->old_at == map->old_cap) {
        drop_old(map);
    }
}

static void go_on(struct rb_map *map)
{
    if (map->old_slots != NULL) {
        move_slots(map, MOVE_SLOTS);
    }
}

static enum rb_err resize(struct rb_map *map, uint32_t cap)
{
    if (map->old_slots !=
        NULL) { /* not reached by changes one at a time: they move more than they add */
        move_slots(map, map->old_cap);
    }
    uint64_t *slots = rb_alloc(map->budget, (size_t)cap * sizeof(*slots));
    if (slots == NULL) {
        return RB_ERR_MEMORY;
    }
    map->old_slots = map->slots;
    map->old_cap = map->cap;
    map->slots = slots;
    map->cap = cap;
    for (struct rb_map_walk *walk = map->walks; walk != NULL; walk = walk->next) {
        walk->at = 0; /* invariant 5 */
    }
    go_on(map);
    return RB_OK;
}

enum rb_err rb_map_reserve(struct rb_map *map)
{
    if (map->cap_max != 0 && map->count >= map->cap_max) {
        return RB_ERR_FULL;
    }
    if (map->count != map->cap - map->cap / 4) { /* 3/4; also when there is no table yet */
        return RB_OK;
    }
    return map->cap == CAP_LARGEST ? RB_ERR_FULL
                                   : resize(map, map->cap == 0 ? CAP_SMALLEST : map->cap * 2);
}

enum rb_err rb_map_insert(struct rb_map *map, uint64_t hash, void *item)
{
    check_map(map);
    uint64_t word = slot_word(hash, item);
    rb_assert_slow(rb_map_hash_of(map, item) == hash);
    const enum rb_err err = rb_map_reserve(map);
    if (err != RB_OK) {
        return err;
    }
    go_on(map);
    put_word(map->slots, map->cap, hash, word);
    map->count++;
    return RB_OK;
}

/* Invariant 5: an item moves from slot `from` to slot `to`. */
static void move_walks(const struct rb_map *map, uint32_t from, uint32_t to)
{
    for (struct rb_map_walk *walk = map->walks; walk != NULL; walk = walk->next) {
        if (to < walk->at && from >= walk->at) {
            walk->at = to;
        }
    }
}

/* Empties slot `gap` and moves back the items that searches would miss behind it (invariant 3). */
static void close_gap(struct rb_map *map, uint32_t gap)
{
    uint64_t *slots = map->slots;
    uint32_t mask = map->cap - 1;
    uint64_t word;
    for (uint32_t at = (gap + 1) & mask; (word = slots[at]) != 0; at = (at + 1) & mask) {
        uint32_t home = (uint32_t)rb_map_hash_of(map, slot_item(word)) & mask;
        if (((at - home) & mask) >= ((at - gap) & mask)) { /* the gap lies between home and here */
            slots[gap] = word;
            move_walks(map, at, gap);
            gap = at;
        }
    }
    slots[gap] = 0;
}

/* Slot of `wanted`; `cap` when it is not there. */
static uint32_t find_word(const uint64_t *slots, uint32_t cap, uint64_t hash, uint64_t wanted)
{
    uint32_t mask = cap - 1, at = (uint32_t)hash & mask;
    while (slots[at] != wanted) {
        if (slots[at] == 0) {
            return cap;
        }
        at = (at + 1) & mask;
    }
    return at;
}

bool rb_map_remove(struct rb_map *map, uint64_t hash, const void *item)
{
    check_map(map);
    if (map->count == 0) {
        return false;
    }
    uint64_t wanted = slot_word(hash, item);
    uint32_t at = find_word(map->slots, map->cap, hash, wanted);
    if (at < map->cap) {
        close_gap(map, at);
    } else {
        at = map->old_slots == NULL ? 0 : find_word(map->old_slots, map->old_cap, hash, wanted);
        if (at == map->old_cap) {
            return false;
        }
        map->old_slots[at] = GONE;
    }
    map->count--;
    go_on(map);
    if (map->cap > CAP_SMALLEST && map->count < map->cap / 8 && map->old_slots == NULL) {
        (void)resize(map, map->cap / 2); /* invariant 4 */
    }
    return true;
}

void *rb_map_next(const struct rb_map *map, uint32_t *at)
{
    while (*at < map->cap) {
        uint64_t word = map->slots[(*at)++];
        if (word != 0) {
            return slot_item(word);
        }
    }
    while (*at - map->cap < map->old_cap) {
        uint64_t word = map->old_slots[(*at)++ - map->cap];
        if (word > GONE) {
            return slot_item(word);
        }
    }
    return NULL;
}

void rb_map_walk_begin(struct rb_map_walk *walk, struct rb_map *map)
{
    *walk = (struct rb_map_walk){ .map = map, .next = map->walks };
    map->walks = walk;
}

void *rb_map_walk_next(struct rb_map_walk *walk, uint32_t *steps)
{
    struct rb_map *map = walk->map;
    while (map != NULL && map->old_slots != NULL && *steps > 0) {
        move_slots(map, MOVE_SLOTS);
        --*steps;
    }
    while (map != NULL && *steps > 0) {
        if (walk->at == map->cap) {
            rb_map_walk_end(walk);
            return NULL;
        }
        uint64_t word = map->slots[walk->at++];
        --*steps;
        if (word != 0) {
            return slot_item(word);
        }
    }
    return NULL;
}

void rb_map_walk_end(struct rb_map_walk *walk)
{
    if (walk->map == NULL) {
        return;
    }
    struct rb_map_walk **at = &walk->map->walks;
    while (*at != walk) {
        at = &(*at)->next;
    }
    *at = walk->next;
    walk->map = NULL;
}
