/* pages_spill.c - keeps changed pages in the disk's scratch file while memory is short.
 *
 * One purge, or one burst of updates, can change more pages than fit into memory, and no checkpoint
 * can be written in its middle.
 *
 * 1. Blocks count from 1. A page keeps its block until it is read again, or the checkpoints have it.
 * 2. Nothing here is durable: after a restart the log changes the pages again.
 * 3. The file and the table of checksums end with the last block.
 */
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "ringbus/disk.h"
#include "storage/index/pages_inside.h"

#define FIRST_BLOCKS 64u

bool rb_pages_spills(const struct rb_pages *pages)
{
    const struct rb_pages_home *const home = pages->home;
    return home != NULL && home->bytes > home->spill.above_bytes && home->spill.disk != NULL &&
           pages->read != NULL && pages->page_count > 1; /* a single page rests instead */
}

/* Invariant 3. */
static void end_if_empty(struct rb_pages_spill *spill)
{
    if (spill->count == 0) {
        (void)rb_disk_scratch(spill->disk, RB_DISK_REMOVE, 0, NULL, 0);
        rb_free(NULL, spill->sums, spill->cap * sizeof(*spill->sums));
        spill->sums = NULL;
        spill->cap = spill->end = spill->free = 0;
    }
}

uint32_t rb_pages_spill_write(struct rb_pages_spill *spill, uint8_t *bytes)
{
    const uint32_t block = spill->free != 0 ? spill->free : spill->end + 1;
    /* The budget may be spent, so it does not count the table. */
    if (!RB_GROW_TO(NULL, spill->sums, spill->cap, FIRST_BLOCKS, block) ||
        rb_disk_scratch(spill->disk, RB_DISK_WRITE, block - 1, bytes, RB_PAGE_BYTES) != RB_OK) {
        spill->above_bytes = UINT64_MAX; /* until the owner sets it again */
        end_if_empty(spill);
        return 0;
    }
    if (block == spill->free) {
        spill->free = (uint32_t)spill->sums[block];
    } else {
        spill->end = block;
    }
    spill->sums[block] = XXH3_64bits(bytes, RB_PAGE_BYTES);
    spill->count++;
    spill->writes++;
    spill->stalls++;
    return block;
}

bool rb_pages_spill_read(struct rb_pages_spill *spill, uint32_t block, uint8_t *bytes)
{
    spill->stalls++;
    return rb_disk_scratch(spill->disk, RB_DISK_READ, block - 1, bytes, RB_PAGE_BYTES) == RB_OK &&
           XXH3_64bits(bytes, RB_PAGE_BYTES) == spill->sums[block];
}

void rb_pages_spill_free(struct rb_pages *pages, uint32_t *block)
{
    if (*block == 0) {
        return;
    }
    struct rb_pages_spill *const spill = &pages->home->spill;
    spill->sums[*block] = spill->free;
    spill->free = *block;
    spill->count--;
    *block = 0;
    end_if_empty(spill);
}
