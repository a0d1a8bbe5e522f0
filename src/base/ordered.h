/* ordered.h - finds a place in a list that is sorted by name, with the help of a map of the same items. */
#pragma once

#include "base/list.h"
#include "base/map.h"

struct rb_ordered {
    const struct rb_list *list;
    const struct rb_map *map; /* may also have an item that is about to be linked */
    size_t link_offset;
    struct rb_slice (*name_of)(const void *item);
};

/**
 * Returns the link of the first item whose name comes after `name`, or the list itself. Among n items it
 * compares about twice the square root of n.
 */
struct rb_list *rb_ordered_after(struct rb_ordered items, struct rb_slice name);
