/* store_discard.c - frees large memory over several polls. The system takes about 0.2 ms for each MiB that it
 * gets back. A block that waits has its place in the list at its own beginning. */
#include <sys/mman.h>
#include <unistd.h>

#include "storage/store/store_inside.h"

#define PIECE_BYTES (2u << 20)

struct discarded {
    struct rb_list link;
    size_t bytes, left; /* all; still in memory */
};

void rb_msgstore_home_discard(struct rb_msgstore_home *home, void *ptr, size_t bytes)
{
    if (ptr == NULL || bytes <= PIECE_BYTES) {
        rb_free(home->budget, ptr, bytes);
        return;
    }
    struct discarded *block = ptr;
    block->bytes = block->left = bytes;
    rb_list_init(&block->link);
    rb_list_append(&home->discarded, &block->link);
}

void rb_store_discard_step(struct rb_msgstore_home *home, bool all)
{
    while (!rb_list_empty(&home->discarded)) {
        struct discarded *block = RB_CONTAINER(home->discarded.next, struct discarded, link);
        if (!all && block->left > 2 * PIECE_BYTES) {
            size_t page = (size_t)sysconf(_SC_PAGESIZE);
            uint8_t *end = (uint8_t *)block + block->left;
            end -= (uintptr_t)end % page;
            (void)madvise(end - PIECE_BYTES, PIECE_BYTES, MADV_DONTNEED);
            block->left = (size_t)(end - PIECE_BYTES - (uint8_t *)block);
            return;
        }
        rb_list_remove(&block->link);
        rb_free(home->budget, block, block->bytes);
        if (!all) {
            return;
        }
    }
}
