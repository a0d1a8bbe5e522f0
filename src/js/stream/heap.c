/* heap.c - a binary heap (heap.h). */
#include "js/stream/heap.h"

static bool before(const struct rb_js_due *a, const struct rb_js_due *b)
{
    return a->due_ns < b->due_ns || (a->due_ns == b->due_ns && a->seq < b->seq);
}

static void sift_down(struct rb_js_heap *heap, uint32_t at)
{
    struct rb_js_due item = heap->items[at];
    for (;;) {
        uint32_t child = 2 * at + 1;
        if (child >= heap->len) {
            break;
        }
        if (child + 1 < heap->len && before(&heap->items[child + 1], &heap->items[child])) {
            child++;
        }
        if (!before(&heap->items[child], &item)) {
            break;
        }
        heap->items[at] = heap->items[child];
        at = child;
    }
    heap->items[at] = item;
}

/* Moves an entry into the free place `at`; all others are in order. */
static void put(struct rb_js_heap *heap, struct rb_js_due item, uint32_t at)
{
    while (at > 0 && before(&item, &heap->items[(at - 1) / 2])) {
        heap->items[at] = heap->items[(at - 1) / 2];
        at = (at - 1) / 2;
    }
    heap->items[at] = item;
    sift_down(heap, at);
}

bool rb_js_heap_push(struct rb_js_heap *heap, struct rb_budget *budget, struct rb_js_due item,
                     uint32_t first)
{
    if (heap->len == heap->cap && !RB_GROW(budget, heap->items, heap->cap, first)) {
        return false;
    }
    put(heap, item, heap->len++);
    return true;
}

void rb_js_heap_remove(struct rb_js_heap *heap, uint32_t at)
{
    if (at < --heap->len) {
        put(heap, heap->items[heap->len], at);
    }
}
