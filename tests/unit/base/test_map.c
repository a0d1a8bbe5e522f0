/* test_map.c - the hash map against a plain array, with good and with hostile hashes. */
#include <stdio.h>

#include "base/map.h"

#include <stdlib.h>

#include "ringbus/env.h"
#include "test.h"

struct item {
    uint32_t key;
    uint64_t hash;
};

static bool item_equal(const void *item, struct rb_slice key)
{
    const struct item *it = item;
    return rb_slice_equal(rb_slice_of(&it->key, sizeof(it->key)), key);
}

static uint32_t hash_count; /* calls of item_hash */

static uint64_t item_hash(const void *item)
{
    hash_count++;
    return ((const struct item *)item)->hash;
}

static struct rb_slice key_of(const uint32_t *key)
{
    return rb_slice_of(key, sizeof(*key));
}

TEST(empty_map_has_nothing)
{
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_map map;
    struct item item = { 1, 1 };
    uint32_t at = 0;
    rb_map_init(&map, &budget, 0, RB_MAP_BY(item_equal, item_hash));
    assert_int_equal(budget.used_bytes, 0);
    assert_null(rb_map_find(&map, 1, key_of(&item.key)));
    assert_false(rb_map_remove(&map, 1, &item));
    assert_null(rb_map_next(&map, &at));
    rb_map_deinit(&map);
}

TEST(keys_tell_equal_hashes_apart)
{
    struct rb_map map;
    struct item items[20];
    rb_map_init(&map, NULL, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < 20; i++) {
        items[i] = (struct item){ i, 0x1234 };
        assert_int_equal(rb_map_insert(&map, 0x1234, &items[i]), RB_OK);
    }
    for (uint32_t i = 0; i < 20; i++) {
        assert_ptr_equal(rb_map_find(&map, 0x1234, key_of(&i)), &items[i]);
    }
    uint32_t absent = 20;
    assert_null(rb_map_find(&map, 0x1234, key_of(&absent)));
    struct item twin = items[7]; /* same key and hash, another object: not the one in the map */
    assert_false(rb_map_remove(&map, 0x1234, &twin));
    assert_true(rb_map_remove(&map, 0x1234, &items[7]));
    assert_false(rb_map_remove(&map, 0x1234, &items[7]));
    assert_int_equal(map.count, 19);
    rb_map_deinit(&map);
}

struct named {
    uint16_t number;
    struct rb_slice slice;
    uint64_t hash;
    char text[8];
    uint8_t len8;
    size_t len64;
};

static void check_member_key(struct rb_map_key kind, struct rb_slice (*key)(const struct named *))
{
    static struct named items[100];
    struct rb_map map = {};
    assert_false(rb_map_is_ready(&map));
    rb_map_init(&map, nullptr, 0, kind);
    assert_true(rb_map_is_ready(&map));
    for (uint32_t i = 0; i < _Countof(items); i++) {
        struct named *const item = &items[i];
        *item = (struct named){ .number = (uint16_t)i, .hash = i * UINT64_C(0x9E3779B97F4A7C15) };
        item->len8 = item->len64 = (uint8_t)snprintf(item->text, sizeof(item->text), "k%u", i);
        item->slice = rb_slice_text(item->text);
        const uint64_t hash = rb_map_hash_of(&map, item);
        assert_int_equal(hash, kind.member.kind == RB_MAP_KEY_HASH ? item->hash
                                                                   : rb_slice_hash(key(item)));
        assert_null(rb_map_find(&map, hash, key(item)));
        assert_int_equal(rb_map_insert(&map, hash, item), RB_OK);
    }
    for (const struct named *item = items; item < items + _Countof(items); item++) {
        const struct named copy = *item;
        assert_ptr_equal(rb_map_find(&map, rb_map_hash_of(&map, &copy), key(&copy)), item);
        assert_true(rb_map_remove(&map, rb_map_hash_of(&map, item), item));
    }
    rb_map_deinit(&map);
}

static struct rb_slice text_key(const struct named *item)
{
    return rb_slice_text(item->text);
}

static struct rb_slice number_key(const struct named *item)
{
    return rb_slice_of(&item->number, sizeof(item->number));
}

static struct rb_slice hash_key(const struct named *item)
{
    return rb_slice_of(&item->hash, sizeof(item->hash));
}

TEST(each_kind_of_member_is_a_key)
{
    check_member_key(RB_MAP_SLICE(struct named, slice), text_key);
    check_member_key(RB_MAP_TEXT(struct named, text), text_key);
    check_member_key(RB_MAP_COUNTED(struct named, text, len8), text_key);
    check_member_key(RB_MAP_COUNTED(struct named, text, len64), text_key);
    check_member_key(RB_MAP_BYTES(struct named, number), number_key);
    check_member_key(RB_MAP_HASH(struct named, hash), hash_key);
}

/* Hash 0 and an all-ones tag are hashes like any other. */
TEST(extreme_hashes_are_found)
{
    struct rb_map map;
    struct item items[3] = { { 0, 0 }, { 1, UINT64_MAX }, { 2, UINT64_MAX << 48 } };
    rb_map_init(&map, NULL, 0, RB_MAP_BY(item_equal, item_hash));
    for (int i = 0; i < 3; i++) {
        assert_int_equal(rb_map_insert(&map, items[i].hash, &items[i]), RB_OK);
    }
    for (int i = 0; i < 3; i++) {
        assert_ptr_equal(rb_map_find(&map, items[i].hash, key_of(&items[i].key)), &items[i]);
    }
    rb_map_deinit(&map);
}

TEST(limit_is_a_number_of_items)
{
    struct rb_map map;
    struct item items[11];
    rb_map_init(&map, NULL, 10, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < 11; i++) {
        items[i] = (struct item){ i, i };
        assert_int_equal(rb_map_insert(&map, i, &items[i]), i < 10 ? RB_OK : RB_ERR_FULL);
    }
    assert_int_equal(map.count, 10);
    assert_true(rb_map_remove(&map, 4, &items[4]));
    assert_int_equal(rb_map_insert(&map, 10, &items[10]), RB_OK);
    rb_map_deinit(&map);
}

/* Without room to grow an insertion is refused, and what was there stays. */
TEST(budget_refuses_growth)
{
    struct rb_budget budget = { .limit_bytes = 8 * 8 + 16 * 8 - 1 };
    struct rb_map map;
    struct item items[7];
    rb_map_init(&map, &budget, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < 7; i++) {
        items[i] = (struct item){ i, i * UINT64_C(0x9e3779b97f4a7c15) };
        enum rb_err err = rb_map_insert(&map, items[i].hash, &items[i]);
        assert_int_equal(err, i < 6 ? RB_OK : RB_ERR_MEMORY);
    }
    for (uint32_t i = 0; i < 7; i++) {
        struct item *found = rb_map_find(&map, items[i].hash, key_of(&i));
        assert_ptr_equal(found, i < 6 ? &items[i] : NULL);
    }
    budget.limit_bytes = 0;
    assert_int_equal(rb_map_insert(&map, items[6].hash, &items[6]), RB_OK);
    assert_int_equal(budget.used_bytes, 16 * 8);
    rb_map_deinit(&map);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(table_grows_and_shrinks)
{
    enum { COUNT = 10000 };
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_map map;
    struct item *items = calloc(COUNT, sizeof(*items));
    assert_non_null(items);
    rb_map_init(&map, &budget, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < COUNT; i++) {
        items[i] = (struct item){ i, rb_slice_hash(key_of(&i)) };
        assert_int_equal(rb_map_insert(&map, items[i].hash, &items[i]), RB_OK);
        assert_true(map.count * 4 <= map.cap * 3);
    }
    assert_int_equal(map.cap, 16384);
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_true(rb_map_remove(&map, items[i].hash, &items[i]));
        assert_true(map.cap == 8 || map.count * 8 >= map.cap);
        assert_int_equal(budget.used_bytes, (map.cap + map.old_cap) * sizeof(uint64_t));
    }
    assert_int_equal(map.cap, 8);
    assert_int_equal(map.count, 0);
    rb_map_deinit(&map);
    free(items);
}

/* No single change pays for a resize, however many items there are. */
TEST(resizing_is_spread_over_changes)
{
    enum { COUNT = 100000 };
    struct rb_map map;
    struct item *items = calloc(COUNT, sizeof(*items));
    assert_non_null(items);
    rb_map_init(&map, NULL, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < 2 * COUNT; i++) {
        struct item *item = &items[i % COUNT];
        if (i < COUNT) {
            *item = (struct item){ i, rb_slice_hash(key_of(&i)) };
        }
        hash_count = 0;
        if (i < COUNT) {
            assert_int_equal(rb_map_insert(&map, item->hash, item), RB_OK);
        } else {
            assert_true(rb_map_remove(&map, item->hash, item));
        }
        assert_true(hash_count < 200); /* those that are moved, and a run of neighbours */
        uint32_t key = i / 2 % COUNT;
        bool there = i < COUNT ? key <= i : key > i - COUNT;
        assert_ptr_equal(rb_map_find(&map, items[key].hash, key_of(&key)),
                         there ? &items[key] : NULL);
    }
    assert_int_equal(map.count, 0);
    rb_map_deinit(&map);
    free(items);
}

/* A refused shrink is no error: removal works on. */
TEST(shrinking_may_fail)
{
    enum { COUNT = 250 }; /* the last growth is over */
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_map map;
    static struct item items[COUNT];
    rb_map_init(&map, &budget, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < COUNT; i++) {
        items[i] = (struct item){ i, rb_slice_hash(key_of(&i)) };
        assert_int_equal(rb_map_insert(&map, items[i].hash, &items[i]), RB_OK);
    }
    uint32_t cap = map.cap;
    budget.limit_bytes = budget.used_bytes;
    for (uint32_t i = 1; i < COUNT; i++) {
        assert_true(rb_map_remove(&map, items[i].hash, &items[i]));
    }
    assert_int_equal(map.cap, cap);
    uint32_t first = 0;
    assert_ptr_equal(rb_map_find(&map, items[0].hash, key_of(&first)), &items[0]);
    rb_map_deinit(&map);
}

enum { ITEMS = 600 };

struct model {
    struct rb_map map;
    struct item items[ITEMS];
    bool present[ITEMS];
    uint32_t count;
};

static void check_model(struct model *m)
{
    uint32_t seen_count = 0, at = 0;
    bool seen[ITEMS] = { false };
    struct item *item;
    while ((item = rb_map_next(&m->map, &at)) != NULL) {
        uint32_t i = (uint32_t)(item - m->items);
        assert_true(i < ITEMS && m->present[i] && !seen[i]);
        seen[i] = true;
        seen_count++;
    }
    assert_int_equal(seen_count, m->count);
    assert_int_equal(m->map.count, m->count);
    for (uint32_t i = 0; i < ITEMS; i++) {
        struct item *found = rb_map_find(&m->map, m->items[i].hash, key_of(&i));
        assert_ptr_equal(found, m->present[i] ? &m->items[i] : NULL);
    }
}

/* `hash_mask` decides how good the hashes are: all bits, a few (long runs, equal tags), the same
 * home at the end of the table (runs that wrap around). */
static void random_steps(uint64_t seed, uint64_t hash_mask, uint64_t hash_set)
{
    static struct model model;
    struct model *m = &model;
    struct rb_budget budget = { .limit_bytes = 0 };
    struct rb_env env;
    *m = (struct model){ .count = 0 };
    rb_env_seed(&env, seed);
    rb_map_init(&m->map, &budget, 0, RB_MAP_BY(item_equal, item_hash));
    for (uint32_t i = 0; i < ITEMS; i++) {
        m->items[i] = (struct item){ i, (rb_env_random(&env) & hash_mask) | hash_set };
    }
    for (int step = 0; step < 6000; step++) {
        uint32_t i = rb_env_below(&env, ITEMS);
        bool fills = step / 1000 % 2 == 0; /* phases of mostly filling, mostly emptying */
        if (!m->present[i] && (fills || rb_env_below(&env, 8) == 0)) {
            assert_int_equal(rb_map_insert(&m->map, m->items[i].hash, &m->items[i]), RB_OK);
            m->present[i] = true;
            m->count++;
        } else if (m->present[i] && (!fills || rb_env_below(&env, 8) == 0)) {
            assert_true(rb_map_remove(&m->map, m->items[i].hash, &m->items[i]));
            m->present[i] = false;
            m->count--;
        } else if (!m->present[i]) {
            assert_false(rb_map_remove(&m->map, m->items[i].hash, &m->items[i]));
        }
        if (step % 50 == 0) {
            check_model(m);
        }
    }
    check_model(m);
    rb_map_deinit(&m->map);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(map_agrees_with_a_plain_array)
{
    for (uint64_t seed = 1; seed <= 4; seed++) {
        random_steps(seed, UINT64_MAX, 0);
        random_steps(seed, 0x3f, 0);                            /* 64 homes, one tag */
        random_steps(seed, UINT64_C(0xffff) << 48, 0x7fffffff); /* one home, the last slot */
        random_steps(seed, 0x7, 0xfffffff8); /* homes around the end of the table */
    }
}
