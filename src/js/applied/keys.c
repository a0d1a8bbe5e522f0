/* keys.c - see keys.h. */
#include "js/applied/keys.h"

#include "js/stream/metadata.h"
#include "proto/subject.h"

/* A token that the subject lacks is left out. */
uint64_t rb_js_key_hash(uint64_t tokens, struct rb_slice subject)
{
    if (tokens == RB_JS_ORDER_BY_SUBJECT) {
        return rb_slice_hash(subject) >> 1;
    }
    struct rb_tokens walk = rb_tokens_over(subject);
    uint64_t hash = 0;
    for (struct rb_slice token; tokens != 0 && rb_tokens_next(&walk, &token); tokens >>= 1) {
        if ((tokens & 1) != 0) {
            hash = hash * UINT64_C(0x9E3779B97F4A7C15) + rb_slice_hash(token);
        }
    }
    return hash >> 1;
}

void rb_js_keys_init(struct rb_js_keys *keys, struct rb_js_pools *pools)
{
    *keys = (struct rb_js_keys){ .pools = pools };
    rb_map_init(&keys->map, pools->budget, 0, RB_MAP_HASH(struct rb_js_key, hash));
    rb_list_init(&keys->all);
}

void rb_js_keys_clear(struct rb_js_keys *keys)
{
    RB_LIST_EACH_SAFE (struct rb_js_key, key, &keys->all, link) {
        rb_js_pools_give(keys->pools, key, sizeof(*key));
    }
    rb_map_deinit(&keys->map);
    rb_js_keys_init(keys, keys->pools);
}

struct rb_js_key *rb_js_keys_find(const struct rb_js_keys *keys, uint64_t hash)
{
    return rb_map_find(&keys->map, hash, rb_slice_of(&hash, sizeof(hash)));
}

struct rb_js_key *rb_js_keys_need(struct rb_js_keys *keys, uint64_t hash)
{
    struct rb_js_key *key = rb_js_keys_find(keys, hash);
    if (key != NULL || (key = rb_js_pools_take(keys->pools, sizeof(*key))) == NULL) {
        return key;
    }
    *key = (struct rb_js_key){ .hash = hash };
    if (rb_map_insert(&keys->map, hash, key) != RB_OK) {
        rb_js_pools_give(keys->pools, key, sizeof(*key));
        return NULL;
    }
    rb_list_append(&keys->all, &key->link);
    return key;
}

void rb_js_keys_remove(struct rb_js_keys *keys, struct rb_js_key *key)
{
    keys->held -= key->held;
    (void)rb_map_remove(&keys->map, key->hash, key);
    rb_list_remove(&key->link);
    rb_js_pools_give(keys->pools, key, sizeof(*key));
}
