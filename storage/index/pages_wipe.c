/* pages_wipe.c - zeroes the bytes of a page that no block uses, since they may have removed subjects.
 *
 * A block in use needs nothing: behind its prefix it has only bytes of the subjects below it. */
#include <string.h>

#include "storage/index/pages_inside.h"

#define LINK_BYTES 2u /* of a free block: the next one */

/* A page that has nothing to wipe stays unchanged, so that it may leave memory. */
static void wipe_bytes(struct rb_pages *pages, uint32_t frame, uint32_t from, uint32_t to)
{
    static const uint8_t zeroes[RB_PAGES_FRAME_BYTES];
    if (memcmp((const uint8_t *)pages_frame(pages, frame) + from, zeroes, to - from) != 0) {
        memset((uint8_t *)pages_frame_edit(pages, frame) + from, 0, to - from);
    }
}

static void wipe_frame(struct rb_pages *pages, uint32_t frame)
{
    const struct rb_pages_frame head = *pages_frame(pages, frame);
    const uint32_t block_bytes =
        head.class_plus == 0 ? 0 : rb_pages_class_bytes[head.class_plus - 1];
    wipe_bytes(pages, frame, sizeof(head), RB_PAGES_FRAME_BYTES - head.carved * block_bytes);
    uint32_t at = head.free * 8u;
    for (uint32_t count = head.live; count < head.carved && at >= sizeof(head) &&
                                     at + block_bytes <= RB_PAGES_FRAME_BYTES && block_bytes > 0;
         count++) {
        wipe_bytes(pages, frame, at + LINK_BYTES, at + block_bytes);
        at = *((const uint16_t *)pages_frame(pages, frame) + at / 2) * 8u;
    }
}

bool rb_pages_wipe(struct rb_pages *pages, uint32_t page)
{
    if (page >= pages->page_count) {
        return false;
    }
    for (uint32_t i = page == 0; i < RB_PAGES_FRAMES && !pages_is_hole(pages, page); i++) {
        wipe_frame(pages, page * RB_PAGES_FRAMES + i);
    }
    return true;
}
