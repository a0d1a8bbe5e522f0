/* heap.c - memory of a sublist: small blocks cut from chunks that grow with the list
 * (sublist.c, invariant 7), and scratch. */
#include "core/sublist/sublist_inside.h"

static size_t class_of(size_t bytes)
{
    return (bytes + CLASS_STEP - 1) / CLASS_STEP;
}

/** Makes one free block of the rest of the first chunk, which is never larger than a class. */
static void set_aside_rest(struct heap *heap)
{
    size_t class = heap->left / CLASS_STEP;
    if (class > 0) {
        rb_mem_unpoison(heap->at, class * CLASS_STEP);
        *(void **)heap->at = heap->free[class - 1];
        heap->free[class - 1] = heap->at;
        rb_mem_poison(heap->at, class * CLASS_STEP);
    }
}

static bool add_chunk(struct rb_sublist *sublist)
{
    struct heap *heap = &sublist->heap;
    size_t bytes = heap->chunks == NULL ? CHUNK_BYTES_MIN : heap->chunks->bytes * 2;
    bytes = bytes > CHUNK_BYTES_MAX ? CHUNK_BYTES_MAX : bytes;
    struct rb_slab *chunk = rb_alloc(sublist->budget, bytes);
    if (chunk == NULL) {
        return false;
    }
    set_aside_rest(heap);
    *chunk = (struct rb_slab){ heap->chunks, bytes };
    heap->chunks = chunk;
    heap->at = (uint8_t *)(chunk + 1);
    heap->left = (uint32_t)(bytes - sizeof(*chunk));
    heap->bytes += bytes;
    heap->full_count = heap->used_count;
    rb_mem_poison(heap->at, heap->left);
    return true;
}

static void *take_small(struct rb_sublist *sublist, size_t class)
{
    struct heap *heap = &sublist->heap;
    size_t bytes = class * CLASS_STEP;
    void *block = heap->free[class - 1];
    if (block != NULL) {
        rb_mem_unpoison(block, bytes);
        heap->free[class - 1] = *(void **)block;
    } else if (heap->left >= bytes || add_chunk(sublist)) {
        block = heap->at;
        rb_mem_unpoison(block, bytes);
        heap->at += bytes;
        heap->left -= (uint32_t)bytes;
    } else {
        return NULL;
    }
    heap->used_count++;
    return block;
}

void rb_sublist_free_idle(struct rb_sublist *sublist, uint32_t count)
{
    struct heap *heap = &sublist->heap;
    for (; heap->idle != NULL && count > 0; count--) {
        struct rb_slab *chunk = heap->idle;
        heap->idle = chunk->next;
        rb_mem_unpoison(chunk, chunk->bytes);
        rb_free(sublist->budget, chunk, chunk->bytes);
    }
}

void rb_sublist_empty_heap(struct rb_sublist *sublist)
{
    struct heap *heap = &sublist->heap;
    rb_assert(heap->used_count == 0);
    rb_slab_sweep_cancel(&heap->sweep);
    rb_sublist_free_idle(sublist, UINT32_MAX);
    *heap = (struct heap){ .idle = heap->chunks };
}

bool rb_sublist_sweep(struct rb_sublist *sublist, uint32_t steps)
{
    struct heap *const heap = &sublist->heap;
    if (heap->sweep == NULL && heap->bytes > IDLE_BYTES &&
        rb_slab_sweep_pays(heap->used_count, heap->full_count)) {
        heap->full_count = heap->used_count;
        /* Blocks are still cut from the first chunk. */
        heap->sweep = rb_slab_sweep_begin(
            &(struct rb_slab_owner){ .budget = sublist->budget,
                                     .slabs = &heap->chunks->next,
                                     .slab_count = heap->bytes / CHUNK_BYTES_MAX,
                                     .slab_bytes_max = CHUNK_BYTES_MAX,
                                     .free = heap->free,
                                     .list_count = CLASSES,
                                     .step_bytes = CLASS_STEP });
    }
    heap->bytes -= rb_slab_sweep_some(&heap->sweep, steps);
    rb_sublist_free_idle(sublist, steps);
    return heap->sweep != NULL || heap->idle != NULL;
}

void *rb_sublist_take(struct rb_sublist *sublist, size_t bytes)
{
    return bytes <= CLASS_BYTES_MAX ? take_small(sublist, class_of(bytes))
                                    : rb_alloc(sublist->budget, bytes);
}

void rb_sublist_give(struct rb_sublist *sublist, void *ptr, size_t bytes)
{
    if (bytes > CLASS_BYTES_MAX) {
        rb_free(sublist->budget, ptr, bytes);
        return;
    }
    struct heap *heap = &sublist->heap;
    size_t class = class_of(bytes);
    rb_assert(heap->used_count > 0);
    *(void **)ptr = heap->free[class - 1];
    heap->free[class - 1] = ptr;
    heap->used_count--;
    rb_mem_poison(ptr, class * CLASS_STEP);
}

void *rb_sublist_resize(struct rb_sublist *sublist, void *ptr, size_t old_bytes, size_t new_bytes)
{
    if (old_bytes > CLASS_BYTES_MAX && new_bytes > CLASS_BYTES_MAX) {
        return rb_realloc(sublist->budget, ptr, old_bytes, new_bytes);
    }
    void *grown = rb_sublist_take(sublist, new_bytes);
    if (grown != NULL) {
        memcpy(grown, ptr, old_bytes < new_bytes ? old_bytes : new_bytes);
        rb_sublist_give(sublist, ptr, old_bytes);
    }
    return grown;
}

void rb_sublist_free_scratch(struct scratch *scratch)
{
    rb_free(scratch->budget, scratch->ptr, scratch->bytes);
    scratch->ptr = NULL;
    scratch->bytes = 0;
}

void *rb_sublist_reserve(struct rb_sublist *sublist, struct scratch *scratch, size_t bytes,
                         size_t keep_bytes)
{
    if (scratch->bytes >= bytes &&
        (scratch->bytes <= SCRATCH_KEEP_BYTES || keep_bytes > 0 || bytes > SCRATCH_KEEP_BYTES)) {
        return scratch->ptr;
    }
    struct scratch grown = { .budget = sublist->budget, .bytes = bytes < 1024 ? 1024 : bytes };
    grown.ptr = rb_alloc(grown.budget, grown.bytes);
    if (grown.ptr == NULL) {
        grown.budget = NULL;
        grown.ptr = rb_alloc(NULL, grown.bytes);
    }
    rb_assert(grown.ptr != NULL);
    if (keep_bytes > 0) {
        memcpy(grown.ptr, scratch->ptr, keep_bytes);
    }
    rb_sublist_free_scratch(scratch);
    *scratch = grown;
    return grown.ptr;
}
