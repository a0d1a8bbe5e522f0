/* pages_load.c - loads a written region: all pages, or only some while the others stay on disk.
 *
 * 1. All pages: the caller follows the handles and reports the blocks in use; all others must be
 *    free.
 * 2. Some pages: following handles would read pages repeatedly in random order. So each page is
 *    checked once, by itself: the headers of its frames, their free blocks, and the number of free
 *    frames. That detects damage; references to other pages are trusted because of the checksum.
 */
#include <string.h>

#include "storage/index/pages_inside.h"

enum rb_err rb_pages_load_begin(struct rb_pages *pages, struct rb_budget *budget,
                                uint32_t page_count, uint32_t first)
{
    *pages = (struct rb_pages){ .budget = budget, .now = 1 };
    if (page_count == 0 || page_count > RB_PAGES_MAX) {
        return RB_ERR_CORRUPT;
    }
    enum rb_err err = rb_pages_tables(pages, page_count < 4 ? 4 : page_count);
    for (; err == RB_OK && pages->page_count < page_count; pages->page_count++) {
        if ((pages->page_count == 0 || pages->page_count >= first) &&
            !rb_pages_make(pages, pages->page_count)) {
            err = RB_ERR_MEMORY;
            break;
        }
    }
    if (err != RB_OK) {
        rb_pages_deinit(pages);
    }
    return err;
}

/* ---- each by itself ---- */

static bool header_holds(const struct rb_pages_frame *f)
{
    if (f->class_plus == 0 || f->class_plus > RB_PAGES_CLASSES) {
        return f->class_plus == 0;
    }
    uint32_t blocks = rb_pages_class_blocks[f->class_plus - 1];
    return f->carved <= blocks && f->live <= f->carved && f->live > 0 &&
           f->linked == (f->live < blocks);
}

/* True if a block of this frame may begin at `unit`. */
static bool on_grid(const struct rb_pages_frame *f, uint32_t unit)
{
    uint32_t units = rb_pages_class_bytes[f->class_plus - 1] / 8u;
    uint32_t from_end = PAGES_UNITS - unit;
    return from_end % units == 0 && from_end / units <= f->carved;
}

/* Checks that the list of freed blocks has the right length. */
static bool free_blocks_hold(const struct rb_pages_frame *f)
{
    uint32_t unit = f->free;
    for (uint32_t i = f->live; i < f->carved; i++) {
        if (unit == 0 || unit >= PAGES_UNITS || !on_grid(f, unit)) {
            return false;
        }
        unit = *((const uint16_t *)f + (size_t)unit * 4);
    }
    return unit == 0;
}

/* Checks a page and counts its free frames. *ret_empty: a hole, or a page none of whose frames was
 * ever used. */
static bool page_holds(struct rb_pages *pages, uint32_t page, const uint8_t *bytes, bool *ret_empty)
{
    uint32_t free_frames = 0;
    bool linked = false;
    for (uint32_t i = 0; i < RB_PAGES_FRAMES; i++) {
        const struct rb_pages_frame *f = (const void *)(bytes + (size_t)i * RB_PAGES_FRAME_BYTES);
        if (page == 0 && i == 0) {
            continue; /* the frame of the region's owner */
        }
        if (!header_holds(f) || (f->class_plus != 0 && !free_blocks_hold(f))) {
            return false;
        }
        free_frames += f->class_plus == 0;
        linked = linked || f->next != 0 || f->prev != 0;
    }
    pages->use[page].free_frames = (uint8_t)free_frames;
    *ret_empty = free_frames == RB_PAGES_FRAMES && !linked;
    return true;
}

static void add_hole(struct rb_pages *pages, uint32_t page)
{
    pages->hole_hint = pages->hole_count == 0 || page < pages->hole_hint ? page : pages->hole_hint;
    pages->hole_count++;
    pages->use[page].free_frames = 0;
}

bool rb_pages_load_away(struct rb_pages *pages, uint32_t page, const uint8_t *bytes)
{
    bool empty;
    if (!page_holds(pages, page, bytes, &empty)) {
        return false;
    }
    if (empty) {
        add_hole(pages, page);
        return true;
    }
    if (!rb_pages_is_bulk(bytes) && pages->home->bytes < pages->home->limit_bytes &&
        rb_pages_make(pages, page)) {
        memcpy(pages->page[page].bytes, bytes, RB_PAGE_BYTES);
    } else {
        rb_pages_leave_away(pages, page);
    }
    return true;
}

enum rb_err rb_pages_load_end_partly(struct rb_pages *pages)
{
    const struct rb_pages_roots *roots = &pages->roots;
    uint32_t fresh = roots->fresh_end - roots->fresh;
    uint32_t fresh_page = fresh == 0 ? UINT32_MAX : roots->fresh / RB_PAGES_FRAMES;
    uint64_t free_count = 0;
    if (fresh > 0 && (roots->fresh_end - 1) / RB_PAGES_FRAMES != fresh_page) {
        return RB_ERR_CORRUPT;
    }
    for (uint32_t page = 0; page < pages->page_count; page++) {
        bool empty = false;
        if (pages->page[page].bytes != NULL) {
            if (!page_holds(pages, page, pages->page[page].bytes, &empty)) {
                return RB_ERR_CORRUPT;
            }
            if (empty && page != fresh_page) {
                rb_pages_unmake(pages, page);
                add_hole(pages, page);
            }
        } else if (page == fresh_page && pages_is_hole(pages, page)) {
            if (!rb_pages_make(pages, page)) { /* none of its frames was used yet */
                return RB_ERR_MEMORY;
            }
            pages->use[page].free_frames = RB_PAGES_FRAMES;
            pages->hole_count--;
        }
        if (page == fresh_page) {
            if (pages->use[page].free_frames < fresh) {
                return RB_ERR_CORRUPT;
            }
            pages->use[page].free_frames -= (uint8_t)fresh;
        }
        free_count += pages->use[page].free_frames;
    }
    return free_count == roots->free_count ? RB_OK : RB_ERR_CORRUPT;
}

/* ---- all together ---- */

enum rb_err rb_pages_load_roots(struct rb_pages *pages)
{
    struct rb_pages_roots *roots = &pages->roots;
    memcpy(roots, pages->page[0].bytes + sizeof(struct rb_pages_frame), sizeof(*roots));
    uint32_t frames = pages->page_count * RB_PAGES_FRAMES;
    if (roots->magic != PAGES_MAGIC || roots->page_count != pages->page_count ||
        roots->number == 0 || roots->number >= UINT64_MAX / 2 || roots->fresh > roots->fresh_end ||
        roots->fresh_end > frames || roots->fresh_end - roots->fresh > RB_PAGES_FRAMES) {
        return RB_ERR_CORRUPT;
    }
    for (uint32_t i = 0; i < frames; i++) {
        if (pages->page[i / RB_PAGES_FRAMES].bytes == NULL) {
            continue;
        }
        const struct rb_pages_frame *f = pages_frame(pages, i);
        bool fresh = i >= roots->fresh && i < roots->fresh_end;
        if (i == 0 ? f->class_plus != RB_PAGES_FRAME_META
                   : !header_holds(f) || (f->class_plus > 0 && fresh)) {
            return RB_ERR_CORRUPT;
        }
    }
    for (uint32_t i = 0; i < pages->page_count; i++) {
        pages->page[i].stamp = roots->number;
    }
    pages->now = roots->number + 1;
    return RB_OK;
}

bool rb_pages_valid(const struct rb_pages *pages, uint32_t handle)
{
    uint32_t page = handle >> 13;
    if (page >= pages->page_count || pages->page[page].bytes == NULL) {
        return false;
    }
    const struct rb_pages_frame *f = pages_frame(pages, handle / PAGES_UNITS);
    return f->class_plus != 0 && f->class_plus <= RB_PAGES_CLASSES &&
           on_grid(f, handle % PAGES_UNITS);
}

static bool bit_is_set(const uint64_t *bits, uint32_t at)
{
    return bits[at / 64] >> (at % 64) & 1;
}

/* Checks the free blocks of one frame: their number is right, and none is in use. */
static bool check_frame(const struct rb_pages *pages, uint32_t frame, const uint64_t *live)
{
    const struct rb_pages_frame *f = pages_frame(pages, frame);
    uint32_t live_count = 0;
    for (uint32_t i = 0; i < PAGES_UNITS / 64; i++) {
        live_count += (uint32_t)__builtin_popcountll(live[frame * (PAGES_UNITS / 64) + i]);
    }
    if (live_count != f->live) {
        return false;
    }
    uint32_t unit = f->free;
    for (uint32_t i = f->live; i < f->carved; i++) {
        if (unit == 0 || unit >= PAGES_UNITS ||
            !rb_pages_valid(pages, frame * PAGES_UNITS + unit) ||
            bit_is_set(live, frame * PAGES_UNITS + unit)) {
            return false;
        }
        unit = *((const uint16_t *)f + (size_t)unit * 4);
    }
    return unit == 0; /* a list that ends has no block twice */
}

/* The length of a list of frames of one class (0: free ones); UINT32_MAX if the list is broken. */
static uint32_t check_list(struct rb_pages *pages, uint32_t first, uint32_t class_plus)
{
    uint32_t count = 0;
    uint32_t prev = 0;
    for (uint32_t frame = first; frame != 0; count++) {
        if (frame / RB_PAGES_FRAMES >= pages->page_count) {
            return UINT32_MAX;
        }
        const struct rb_pages_frame *f = pages_frame(pages, frame);
        bool fresh = frame >= pages->roots.fresh && frame < pages->roots.fresh_end;
        if (f->class_plus != class_plus || f->prev != prev || fresh ||
            f->linked != (class_plus != 0)) {
            return UINT32_MAX; /* each frame refers to the one before it, so none appears twice */
        }
        if (class_plus == 0) {
            pages->use[frame / RB_PAGES_FRAMES].free_frames++;
        }
        prev = frame;
        frame = f->next;
    }
    return count;
}

/* Finds the holes: pages whose frames are free and in no list. */
static bool find_holes(struct rb_pages *pages)
{
    for (uint32_t page = 0; page < pages->page_count; page++) {
        uint32_t unlisted = 0;
        for (uint32_t i = 0; i < RB_PAGES_FRAMES; i++) {
            uint32_t frame = page * RB_PAGES_FRAMES + i;
            bool fresh = frame >= pages->roots.fresh && frame < pages->roots.fresh_end;
            unlisted += pages_frame(pages, frame)->class_plus == 0 && !fresh;
        }
        unlisted -= pages->use[page].free_frames;
        if (unlisted == RB_PAGES_FRAMES) {
            rb_pages_unmake(pages, page);
            pages->hole_hint = pages->hole_count == 0 ? page : pages->hole_hint;
            pages->hole_count++;
        } else if (unlisted > 0) {
            return false;
        }
    }
    return true;
}

enum rb_err rb_pages_load_end(struct rb_pages *pages, const uint64_t *live, uint64_t live_count)
{
    uint64_t in_use = 0;
    uint32_t with_room = 0;
    for (uint32_t frame = 1; frame < pages->page_count * RB_PAGES_FRAMES; frame++) {
        const struct rb_pages_frame *f = pages_frame(pages, frame);
        if (f->class_plus != 0) {
            if (!check_frame(pages, frame, live)) {
                return RB_ERR_CORRUPT;
            }
            in_use += f->live;
            with_room += f->linked;
        }
    }
    uint32_t listed = 0;
    for (uint32_t class = 0; class < RB_PAGES_CLASSES; class++) {
        uint32_t count = check_list(pages, pages->roots.partial[class], class + 1);
        if (count == UINT32_MAX) {
            return RB_ERR_CORRUPT;
        }
        listed += count;
    }
    uint32_t free_count = check_list(pages, pages->roots.free_frames, 0);
    if (in_use != live_count || listed != with_room || free_count != pages->roots.free_count ||
        !find_holes(pages)) {
        return RB_ERR_CORRUPT;
    }
    return RB_OK;
}
