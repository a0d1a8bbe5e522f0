/* map.h - open-addressing hash map from 64-bit hash to pointer; keys live in the pointed-to
 * objects. Linear probing, backward-shift deletion, at most 3/4 full, doubling against a budget.
 * Resizing is spread over later changes, so none of them takes long. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/mem.h"
#include "ringbus/slice.h"

/** True when `item` has key `key`. */
typedef bool (*rb_map_equal)(const void *item, struct rb_slice key);
/** Hash of the key of `item` (must be what was given at insertion). */
typedef uint64_t (*rb_map_hash)(const void *item);

/** Says where an item has its key. Make one with the macros below. */
struct rb_map_key {
    union {
        struct {
            uint16_t offset, len_offset;
            uint16_t bytes; /* of the member; for a counted one, of its length */
            enum rb_map_key_kind : uint8_t {
                RB_MAP_KEY_NONE,
                RB_MAP_KEY_SLICE,
                RB_MAP_KEY_BYTES,
                RB_MAP_KEY_HASH,
                RB_MAP_KEY_TEXT,
                RB_MAP_KEY_COUNTED,
            } kind;
        } member;
        rb_map_hash hash;
    };
    rb_map_equal equal; /* nullptr: the key is `member` */
};

/* NOLINTBEGIN(bugprone-macro-parentheses): the arguments are types and members */
#define RB_MAP_MEMBER(...) ((struct rb_map_key){ .member = { __VA_ARGS__ } })
#define RB_MAP_OFFSET(type, name, expected)                                                        \
    _Generic(((type *)0)->name, expected: offsetof(type, name))
/* The key is a member, and its hash is rb_slice_hash(): a struct rb_slice; a number, array or struct without padding; an
 * array with a NUL; an array whose length is another member. */
#define RB_MAP_SLICE(type, name)                                                                   \
    RB_MAP_MEMBER(.kind = RB_MAP_KEY_SLICE, .offset = RB_MAP_OFFSET(type, name, struct rb_slice))
#define RB_MAP_BYTES(type, name)                                                                   \
    RB_MAP_MEMBER(.kind = RB_MAP_KEY_BYTES, .offset = offsetof(type, name),                        \
                  .bytes = sizeof(((type *)0)->name))
#define RB_MAP_TEXT(type, name)                                                                    \
    RB_MAP_MEMBER(.kind = RB_MAP_KEY_TEXT, .offset = offsetof(type, name[0]))
#define RB_MAP_COUNTED(type, name, len)                                                            \
    RB_MAP_MEMBER(.kind = RB_MAP_KEY_COUNTED, .offset = offsetof(type, name[0]),                   \
                  .len_offset = offsetof(type, len), .bytes = sizeof(((type *)0)->len))
/** The key is a member that is a hash already. */
#define RB_MAP_HASH(type, name)                                                                    \
    RB_MAP_MEMBER(.kind = RB_MAP_KEY_HASH, .offset = RB_MAP_OFFSET(type, name, uint64_t),          \
                  .bytes = sizeof(uint64_t))
/* NOLINTEND(bugprone-macro-parentheses) */
/** For a key of several members, or behind a pointer. */
#define RB_MAP_BY(equal_of, hash_of) ((struct rb_map_key){ .hash = (hash_of), .equal = (equal_of) })

/** The hash of a key that is a 64-bit number. */
static inline uint64_t rb_map_hash_number(uint64_t number)
{
    return rb_slice_hash(rb_slice_of(&number, sizeof(number)));
}

struct rb_map;

/** A walk that continues while the map changes: it returns each item that exists throughout at
 * least once. Embedded in its owner. */
struct rb_map_walk {
    struct rb_map *map; /* NULL: it has ended */
    struct rb_map_walk *next;
    uint32_t at;
};

/** A slot is a pointer with bits 48..63 of the hash above its own 48 bits. */
struct rb_map {
    struct rb_budget *budget;
    uint64_t *slots;
    uint32_t cap;     /* slots: a power of two, 0 until the first insertion */
    uint32_t count;   /* items */
    uint32_t cap_max; /* most items; 0: no limit */
    uint32_t old_cap,
        old_at;          /* the table before a resize, and the first slot not moved from there */
    uint64_t *old_slots; /* NULL: all were moved */
    struct rb_map_key key;
    struct rb_map_walk *walks;
};

void rb_map_init(struct rb_map *map, struct rb_budget *budget, uint32_t cap_max,
                 struct rb_map_key key);
/** False for a map that is all zeroes, whose owner calls rb_map_init() on first use. */
static inline bool rb_map_is_ready(const struct rb_map *map)
{
    return map->key.equal != nullptr || map->key.member.kind != RB_MAP_KEY_NONE;
}
/** Returns the hash of the key of `item`. */
uint64_t rb_map_hash_of(const struct rb_map *map, const void *item);
/** Frees the slots, not the items. */
void rb_map_deinit(struct rb_map *map);
void *rb_map_find(const struct rb_map *map, uint64_t hash, struct rb_slice key);
/** `item` must not be present. RB_ERR_FULL at cap_max, RB_ERR_MEMORY when the budget is spent. */
[[nodiscard]] enum rb_err rb_map_insert(struct rb_map *map, uint64_t hash, void *item);
/** Makes sure that the next insert succeeds; its errors. */
[[nodiscard]] enum rb_err rb_map_reserve(struct rb_map *map);
/** Removes exactly `item`; false when absent. Shrinks when under 1/8 full. */
bool rb_map_remove(struct rb_map *map, uint64_t hash, const void *item);
/** Iteration: *at starts at 0; NULL at the end. No insertion or removal meanwhile. */
void *rb_map_next(const struct rb_map *map, uint32_t *at);

void rb_map_walk_begin(struct rb_map_walk *walk, struct rb_map *map);
/** The next item; NULL: the end (and the walk has ended), or *steps, which slots use up, became
 * 0. */
void *rb_map_walk_next(struct rb_map_walk *walk, uint32_t *steps);
/** Ends it early; harmless when it has ended. */
void rb_map_walk_end(struct rb_map_walk *walk);
