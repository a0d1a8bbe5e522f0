/* list.h - intrusive doubly linked list with a sentinel. */
#pragma once

#include <stddef.h>

struct rb_list {
    struct rb_list *prev, *next;
};

#define RB_CONTAINER(ptr, type, member) ((type *)((char *)(ptr) - offsetof(type, member)))

static inline void rb_list_init(struct rb_list *list)
{
    list->prev = list->next = list;
}

static inline bool rb_list_empty(const struct rb_list *list)
{
    return list->next == list;
}

static inline void rb_list_append(struct rb_list *list, struct rb_list *item)
{
    item->prev = list->prev;
    item->next = list;
    list->prev->next = item;
    list->prev = item;
}

static inline void rb_list_prepend(struct rb_list *list, struct rb_list *item)
{
    rb_list_append(list->next, item);
}

/** Leaves `item` linked to itself, so removing twice is harmless. */
static inline void rb_list_remove(struct rb_list *item)
{
    item->prev->next = item->next;
    item->next->prev = item->prev;
    item->prev = item->next = item;
}

/** Moves every item of `from` behind those of `list`; `from` is empty afterwards. */
static inline void rb_list_splice(struct rb_list *list, struct rb_list *from)
{
    if (rb_list_empty(from)) {
        return;
    }
    from->next->prev = list->prev;
    list->prev->next = from->next;
    from->prev->next = list;
    list->prev = from->prev;
    rb_list_init(from);
}

/** NULL when empty. */
static inline struct rb_list *rb_list_pop(struct rb_list *list)
{
    struct rb_list *item = list->next;
    if (item == list) {
        return NULL;
    }
    rb_list_remove(item);
    return item;
}

static inline size_t rb_list_count(const struct rb_list *list)
{
    size_t count = 0;
    for (const struct rb_list *at = list->next; at != list; at = at->next) {
        count++;
    }
    return count;
}

/** The item that has `link` at `offset`; NULL at the end of the list. */
static inline void *rb_list_item(const struct rb_list *list, struct rb_list *link, size_t offset)
{
    return link == list ? NULL : (char *)link - offset;
}

/** Declares `item` as each `type` whose `member` is in the list. The SAFE form lets the body remove it. */
#define RB_LIST_EACH(type, item, list, member)                                                     \
    for (__typeof__(type) *(item) = rb_list_item(list, (list)->next, offsetof(type, member));      \
         (item) != NULL; (item) = rb_list_item(list, (item)->member.next, offsetof(type, member)))
#define RB_LIST_EACH_SAFE(type, item, list, member)                                                \
    for (__typeof__(type) *item##_next = rb_list_item(list, (list)->next, offsetof(type, member)), \
                          *(item);                                                                 \
         ((item) = item##_next) != NULL &&                                                         \
         (item##_next = rb_list_item(list, (item)->member.next, offsetof(type, member)), true);)
