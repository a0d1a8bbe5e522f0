/* ordered.c - see ordered.h. The map's first items are a random sample, and the walk begins at the nearest of them. */
#include "base/ordered.h"

#include "base/steps.h"

static int compare_link(struct rb_ordered items, const struct rb_list *link, struct rb_slice name)
{
    rb_steps_take(1);
    return rb_slice_order(items.name_of((const char *)link - items.link_offset), name);
}

struct rb_list *rb_ordered_after(struct rb_ordered items, struct rb_slice name)
{
    if (rb_list_empty(items.list) || compare_link(items, items.list->prev, name) <= 0) {
        return items.list->prev->next;
    }
    const struct rb_list *before = items.list;
    struct rb_slice before_name = {};
    uint32_t slot = 0;
    for (uint64_t count = 0; count * count < items.map->count; count++) {
        const char *const item = rb_map_next(items.map, &slot);
        const struct rb_list *const link = (const void *)(item + items.link_offset);
        if (compare_link(items, link, name) < 0 && compare_link(items, link, before_name) > 0) {
            before = link;
            before_name = items.name_of(item);
        }
    }
    while (compare_link(items, before->next, name) <= 0) {
        before = before->next;
    }
    return before->next;
}
