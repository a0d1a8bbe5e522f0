/* set.c - the consumers of one stream: found by name, and sorted. */
#include <stdio.h>

#include "js/applied/shared.h"
#include "ringbus/check.h"

enum rb_err rb_js_consumers_init(struct rb_js_stream *stream)
{
    struct rb_budget *const budget = stream->budget;
    rb_list_init(&stream->consumers.all);
    rb_list_init(&stream->consumers.proposed);
    rb_map_init(&stream->consumers.by_name, budget, 0, RB_MAP_SLICE(struct rb_js_consumer, name));
    return rb_sublist_create(budget, 1, &stream->consumers.filters);
}

void rb_js_consumers_deinit(struct rb_js_stream *stream)
{
    const struct rb_js_removals *const removals = &stream->consumers.removals;
    rb_assert(rb_list_empty(&stream->consumers.all));
    rb_map_deinit(&stream->consumers.by_name);
    rb_sublist_destroy(stream->consumers.filters);
    rb_free(stream->budget, removals->gone, removals->gone_cap * sizeof(*removals->gone));
}

struct rb_js_consumer *rb_js_consumer_find(struct rb_js_stream *stream, struct rb_slice name)
{
    return rb_map_find(&stream->consumers.by_name, rb_slice_hash(name), name);
}

static struct rb_slice name_of(const struct rb_list *link)
{
    return RB_CONTAINER(link, const struct rb_js_consumer, of_stream)->name;
}

static bool comes_before(const struct rb_list *a, const struct rb_list *b)
{
    return rb_slice_order(name_of(a), name_of(b)) < 0;
}

void rb_js_consumers_link(struct rb_js_stream *stream, struct rb_js_consumer *consumer)
{
    if (!rb_list_empty(&stream->consumers.all) &&
        comes_before(&consumer->of_stream, stream->consumers.all.prev)) {
        stream->consumers.is_unsorted = true;
    }
    rb_list_append(&stream->consumers.all, &consumer->of_stream);
}

/* Merges two sorted lists that are linked forwards only. */
static struct rb_list *merge(struct rb_list *a, struct rb_list *b)
{
    struct rb_list head, *tail = &head;
    while (a != NULL && b != NULL) {
        struct rb_list **least = comes_before(b, a) ? &b : &a;
        tail->next = *least;
        tail = *least;
        *least = (*least)->next;
    }
    tail->next = a != NULL ? a : b;
    return head.next;
}

/* Takes the consumers at the front that are in order, linked forwards only. NULL: there are none. */
static struct rb_list *take_run(struct rb_list *list)
{
    struct rb_list *const first = rb_list_pop(list);
    for (struct rb_list *last = first; last != NULL; last = last->next) {
        last->next =
            !rb_list_empty(list) && comes_before(last, list->next) ? rb_list_pop(list) : NULL;
    }
    return first;
}

/* Merge sort from below: sorted[i] has 2^i runs, or is empty. */
void rb_js_consumers_sort(struct rb_js_stream *stream)
{
    struct rb_list *sorted[32] = { NULL }, *all = NULL;
    if (!stream->consumers.is_unsorted) {
        return;
    }
    for (struct rb_list *link; (link = take_run(&stream->consumers.all)) != NULL;) {
        uint32_t i = 0;
        for (; sorted[i] != NULL; i++) {
            link = merge(sorted[i], link);
            sorted[i] = NULL;
        }
        sorted[i] = link;
    }
    for (uint32_t i = 0; i < 32; i++) {
        all = merge(sorted[i], all);
    }
    while (all != NULL) {
        struct rb_list *link = all;
        all = all->next;
        rb_list_init(link);
        rb_list_append(&stream->consumers.all, link);
    }
    stream->consumers.is_unsorted = false;
}

struct rb_js_consumer *rb_js_consumer_after(struct rb_js_stream *stream, struct rb_slice name)
{
    rb_js_consumers_sort(stream);
    const struct rb_js_consumer *there = rb_js_consumer_find(stream, name);
    struct rb_list *at = there != NULL ? there->of_stream.next : stream->consumers.all.next;
    while (there == NULL && at != &stream->consumers.all &&
           rb_slice_order(name_of(at), name) <= 0) {
        at = at->next; /* the consumer was deleted */
    }
    return at == &stream->consumers.all ? NULL : RB_CONTAINER(at, struct rb_js_consumer, of_stream);
}

void rb_js_consumer_go_offline(struct rb_js_consumer *consumer)
{
    char why[160];
    struct rb_slice name = consumer->name;
    name.len = name.len < 64 ? name.len : 64;
    (void)snprintf(why, sizeof(why), "memory was refused for the state of consumer \"%.*s\"",
                   RB_S_ARG(name));
    rb_js_stream_go_offline(consumer->stream, why);
}
