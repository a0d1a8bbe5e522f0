/* store_holes.c - counts the holes behind the packed pages of a checkpoint file, and finds where a cut makes more.
 *
 *   a page's 64 KiB:  | what it needs | written earlier: waste | hole |
 *
 * 1. A block that was written keeps its space. So a checkpoint frees waste by cutting the file at a page, and
 *    writing all pages from there on.
 * 2. The counts are estimates after a crash or an error. No read depends on them.
 * 3. Scattered removals make a packed page longer: by up to half of its hole, and a bulk page by an eighth, since
 *    removed entries keep their bytes (storage/index/sequences.c).
 */
#include "base/number.h"
#include "storage/store/store_inside.h"

#define GUESSED_PARTS 4u /* a page that was never packed is expected to need one of them */
#define COST_PARTS 8u    /* writing a page again must free a block, and this part of its need */
#define GROWTH_PARTS 2u  /* invariant 3 */
#define BULK_GROWTH_PARTS 8u

static uint32_t blocks_beyond_end(const struct store_slot *slot, uint32_t page)
{
    const uint64_t end = rb_checkpoint_page_at(page + 1);
    return (uint32_t)rb_min((end - rb_min(end, slot->file_bytes)) / RB_DISK_ALIGN,
                            CHECKPOINT_PAGE_BLOCKS);
}

void rb_store_holes_begin(struct store_slot *slot, uint32_t page_count)
{
    for (uint32_t i = 0; i < page_count; i++) {
        /* a table has followed the last page */
        const uint32_t known = i + 1 < slot->page_count ? slot->pages[i].hole_blocks : 0;
        slot->pages[i].hole_blocks = (uint8_t)rb_max(known, blocks_beyond_end(slot, i));
    }
}

static void find_cut(struct store_slot *slot)
{
    int64_t gain = 0, best_gain = 0;
    uint64_t waste_bytes = 0;
    slot->cut_page = STORE_NO_CUT;
    slot->waste_bytes = 0;
    for (uint32_t i = slot->page_count; i-- > 0;) {
        const struct checkpoint_page *const page = &slot->pages[i];
        const int64_t taken =
            CHECKPOINT_PAGE_BLOCKS - (int64_t)rb_max(page->hole_blocks, blocks_beyond_end(slot, i));
        const int64_t need = page->packed_blocks > 0 ? page->packed_blocks : taken / GUESSED_PARTS;
        const int64_t waste = taken > need ? taken - need : 0;
        waste_bytes += (uint64_t)waste * RB_DISK_ALIGN;
        gain += waste - 1 - need / COST_PARTS;
        if (gain > best_gain) {
            best_gain = gain;
            slot->cut_page = i;
            slot->waste_bytes = waste_bytes;
        }
    }
}

void rb_store_slot_count(struct rb_msgstore_home *home, struct store_slot *slot)
{
    rb_store_slot_uncount(home, slot);
    slot->disk_bytes = slot->file_bytes;
    for (uint32_t i = 0; i + 1 < slot->page_count && blocks_beyond_end(slot, i) == 0; i++) {
        const uint64_t bytes = (uint64_t)slot->pages[i].hole_blocks * RB_DISK_ALIGN;
        slot->disk_bytes -= bytes;
        slot->growth_bytes +=
            bytes / (slot->pages[i].is_full_bulk ? BULK_GROWTH_PARTS : GROWTH_PARTS);
    }
    home->disk_bytes += slot->disk_bytes;
    home->slot_growth_bytes += slot->growth_bytes;
    find_cut(slot);
}

void rb_store_slot_uncount(struct rb_msgstore_home *home, struct store_slot *slot)
{
    home->disk_bytes -= slot->disk_bytes;
    home->slot_growth_bytes -= slot->growth_bytes;
    slot->disk_bytes = slot->growth_bytes = 0;
}
