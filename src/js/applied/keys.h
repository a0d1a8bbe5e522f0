/* keys.h - the keys of a consumer with order per key, and the messages that it holds back for each.
 *
 * A key is a hash of a subject, or of some of its tokens. Two keys with one hash would share their order, which breaks
 * no promise. A key's *held* messages are all of its messages from rb_js_key_first() up to the consumer's next_seq, so
 * a million of them take no more memory than one. */
#pragma once

#include "base/list.h"
#include "base/map.h"

struct rb_js_pools;

#define RB_JS_KEY_LISTED_MAX 16

struct rb_js_key {
    struct rb_list link; /* in rb_js_keys.all */
    uint64_t hash;
    uint64_t held; /* messages */
    uint64_t from; /* no held message that is not listed is below this */
    /* The rest is for the leader's view (delivery/order.c). */
    uint64_t left_search;      /* the search that found a message for which `listed` had no space */
    uint64_t removed_delivery; /* consumer sequence of its unacked message, once that is removed */
    uint32_t unacked;          /* 0 or 1, unless a store from before the setting has more */
    uint32_t listed_count;
    uint64_t listed[RB_JS_KEY_LISTED_MAX]; /* the first held messages, ascending */
};

struct rb_js_keys {
    struct rb_js_pools *pools;
    struct rb_map map;
    struct rb_list all; /* in the order in which they were added */
    uint64_t held;      /* sum of all keys */
};

/** `tokens`: as rb_js_consumer_settings.order_tokens. Checkpoints and archives have the result; it has 63 bits. */
uint64_t rb_js_key_hash(uint64_t tokens, struct rb_slice subject);

void rb_js_keys_init(struct rb_js_keys *keys, struct rb_js_pools *pools);
void rb_js_keys_clear(struct rb_js_keys *keys);
struct rb_js_key *rb_js_keys_find(const struct rb_js_keys *keys, uint64_t hash);
/** Finds the key, or adds it. NULL: memory refused. */
struct rb_js_key *rb_js_keys_need(struct rb_js_keys *keys, uint64_t hash);
void rb_js_keys_remove(struct rb_js_keys *keys, struct rb_js_key *key);

/** No held message is below this; if some are listed, it is the first one. */
static inline uint64_t rb_js_key_first(const struct rb_js_key *key)
{
    return key->listed_count > 0 ? key->listed[0] : key->from;
}
/** For a message of the key below next_seq. `key` may be NULL. */
static inline bool rb_js_key_holds(const struct rb_js_key *key, uint64_t seq)
{
    return key != NULL && key->held > 0 && seq >= rb_js_key_first(key);
}
static inline void rb_js_keys_set_held(struct rb_js_keys *keys, struct rb_js_key *key,
                                       uint64_t held)
{
    keys->held += held - key->held;
    key->held = held;
}
