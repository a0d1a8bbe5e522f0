/* test_ordered.c - a sorted list stays sorted, and finding a place does not visit all of it. */
#include <stdio.h>

#include "base/ordered.h"
#include "test.h"

static constexpr uint32_t COUNT = 10'000;

static struct item {
    struct rb_slice name;
    struct rb_list link;
    char text[8];
} items[COUNT];
static uint64_t look_count;

static struct rb_slice name_of(const void *item)
{
    look_count++;
    return ((const struct item *)item)->name;
}

TEST(names_that_come_in_no_order)
{
    struct rb_list list;
    struct rb_map map;
    const struct rb_ordered all = { &list, &map, offsetof(struct item, link), name_of };
    rb_list_init(&list);
    rb_map_init(&map, nullptr, 0, RB_MAP_SLICE(struct item, name));
    assert_ptr_equal(rb_ordered_after(all, RB_S("")), &list);
    for (uint32_t i = 0; i < COUNT; i++) {
        const uint32_t number = i * 7919 % COUNT;
        struct item *const item = &items[number];
        item->name = rb_slice_of(item->text,
                                 (size_t)snprintf(item->text, sizeof(item->text), "%04u", number));
        assert_int_equal(rb_map_insert(&map, rb_slice_hash(item->name), item), RB_OK);
        rb_list_append(rb_ordered_after(all, item->name), &item->link);
    }
    assert_in_range(look_count / COUNT, 1, 300);
    const struct item *expected = items;
    RB_LIST_EACH (const struct item, item, &list, link) {
        assert_ptr_equal(item, expected++);
    }
    assert_ptr_equal(expected, items + COUNT);
    assert_ptr_equal(rb_ordered_after(all, RB_S("")), &items[0].link);
    assert_ptr_equal(rb_ordered_after(all, RB_S("0042")), &items[43].link);
    assert_ptr_equal(rb_ordered_after(all, RB_S("0042x")), &items[43].link);
    assert_ptr_equal(rb_ordered_after(all, RB_S("9999")), &list);
    rb_map_deinit(&map);
}
