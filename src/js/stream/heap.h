/* heap.h - sequences by due time: the earliest first, of the same time the lowest. */
#pragma once

#include "ringbus/mem.h"

struct rb_js_due {
    uint64_t due_ns, seq;
};
struct rb_js_heap {
    struct rb_js_due *items;
    uint32_t len, cap;
};

/** False: memory refused. An empty heap grows to `first` items. */
bool rb_js_heap_push(struct rb_js_heap *heap, struct rb_budget *budget, struct rb_js_due item,
                     uint32_t first);
void rb_js_heap_remove(struct rb_js_heap *heap, uint32_t at);
