/* pages.c - allocates blocks in frames of pages, with copy on write. pages_memory.c provides the
 * memory of pages.
 *
 * 1. A frame is free (in the free list, or not used yet: fresh <= frame < fresh_end), the owner's
 *    (frame 0), or has a class. One with a class and room is in the list of its class; one without
 *    blocks in use goes back to the free list.
 * 2. A page whose frames are all free becomes a hole: its memory is freed, except for one page that
 *    is kept. Its number is reused first. A hole reads as zeroes, which means a page of free frames
 *    that are in no list; loading turns these into holes.
 * 3. A page changed since freeze n has a stamp above n. `now` is one more than the number of the
 *    last freeze.
 * 4. While the region is frozen, a page below frozen_count with the stamp `now` was copied, or the
 *    freeze is lost for want of room: changes never fail because of a freeze.
 */
#include <string.h>

#include "storage/index/ahead.h"
#include "storage/index/pages_inside.h"

_Static_assert(sizeof(struct rb_pages_frame) == 16, "the frame's header is part of the format");
_Static_assert(16 + sizeof(struct rb_pages_roots) <= RB_PAGES_META_OFFSET, "page 0 has room");

const uint16_t rb_pages_class_bytes[RB_PAGES_CLASSES] = { 16,  24,  32,  40,   48,   64,   80,
                                                          96,  128, 160, 192,  248,  336,  408,
                                                          504, 680, 816, 1016, 1360, 2040, 4080 };
const uint16_t rb_pages_class_blocks[RB_PAGES_CLASSES] = { 255, 170, 127, 102, 85, 63, 51,
                                                           42,  31,  25,  21,  16, 12, 10,
                                                           8,   6,   5,   4,   3,  2,  1 };

static const uint8_t zero_page[RB_PAGE_BYTES];

static uint32_t class_of(uint32_t bytes)
{
    rb_assert(bytes > 0 && bytes <= RB_PAGES_BLOCK_MAX);
    uint32_t class = 0;
    while (rb_pages_class_bytes[class] < bytes) {
        class++;
    }
    return class;
}

uint32_t rb_pages_room(const struct rb_pages *pages, uint32_t handle)
{
    return rb_pages_class_bytes[pages_frame(pages, handle / PAGES_UNITS)->class_plus - 1];
}

/* ---- pages ---- */

/* Number of the next page: the first hole, or page_count. */
static uint32_t find_hole(struct rb_pages *pages)
{
    if (pages->hole_count == 0) {
        return pages->page_count;
    }
    uint32_t page = pages->hole_hint;
    while (!pages_is_hole(pages, page)) {
        page++;
        rb_assert(page < pages->page_count);
    }
    pages->hole_hint = page;
    return page;
}

static void link_free(struct rb_pages *pages, uint32_t frame)
{
    struct rb_pages_roots *roots = &pages->roots;
    struct rb_pages_frame *f = pages_frame_edit(pages, frame);
    *f = (struct rb_pages_frame){ .next = roots->free_frames };
    if (roots->free_frames != 0) {
        pages_frame_edit(pages, roots->free_frames)->prev = frame;
    }
    roots->free_frames = frame;
    roots->free_count++;
    pages->use[frame / RB_PAGES_FRAMES].free_frames++;
}

static void unlink_free(struct rb_pages *pages, uint32_t frame)
{
    struct rb_pages_roots *roots = &pages->roots;
    struct rb_pages_frame f = *pages_frame(pages, frame);
    if (f.prev != 0) {
        pages_frame_edit(pages, f.prev)->next = f.next;
    } else {
        roots->free_frames = f.next;
    }
    if (f.next != 0) {
        pages_frame_edit(pages, f.next)->prev = f.prev;
    }
    roots->free_count--;
    pages->use[frame / RB_PAGES_FRAMES].free_frames--;
}

static bool is_aside(const struct rb_pages *pages, uint32_t page)
{
    return pages->aside[page].bytes != NULL || pages->aside[page].block != 0;
}

/* Copies a frozen page before its first change (invariant 4). */
static void keep_aside(struct rb_pages *pages, uint32_t page)
{
    if (!pages->frozen || pages->frozen_lost || page >= pages->frozen_count ||
        is_aside(pages, page)) {
        return;
    }
    uint8_t *const bytes = pages->page[page].bytes;
    struct rb_page_aside *const aside = &pages->aside[page];
    aside->stamp = pages->page[page].stamp;
    aside->block = rb_pages_spills(pages) ? rb_pages_spill_write(&pages->home->spill, bytes) : 0;
    aside->bytes = aside->block == 0 ? rb_pages_copy_take(pages) : NULL;
    if (aside->bytes != NULL) {
        memcpy(aside->bytes, bytes, RB_PAGE_BYTES);
    }
    pages->frozen_lost = !is_aside(pages, page);
}

static enum rb_err add_page(struct rb_pages *pages)
{
    uint32_t page = find_hole(pages);
    if (page == RB_PAGES_MAX) {
        return RB_ERR_MEMORY;
    }
    if (page == pages->page_cap) {
        enum rb_err err = rb_pages_tables(pages, page < 4 ? 4 : page * 2);
        if (err != RB_OK) {
            return err;
        }
    }
    bool was_hole = page < pages->page_count;
    if (!rb_pages_make(pages, page)) {
        return RB_ERR_MEMORY;
    }
    struct rb_pages_roots *roots = &pages->roots;
    for (; roots->fresh < roots->fresh_end; roots->fresh++) {
        link_free(pages, roots->fresh);
    }
    keep_aside(pages, page); /* the page was a hole when it was frozen, and is still empty */
    pages->page[page].stamp = pages->now;
    pages->use[page].free_frames = 0;
    if (was_hole) {
        pages->hole_count--;
    } else {
        pages->page_count++;
    }
    roots->fresh = page * RB_PAGES_FRAMES;
    roots->fresh_end = roots->fresh + RB_PAGES_FRAMES;
    return RB_OK;
}

/* Turns a page without used frames into a hole (invariant 2). */
static void give_back_page(struct rb_pages *pages, uint32_t page)
{
    for (uint32_t i = 0; i < RB_PAGES_FRAMES; i++) {
        unlink_free(pages, page * RB_PAGES_FRAMES + i);
    }
    /* Freeing its last block changed the page, so it has the stamp, and was copied if it is
     * frozen. */
    rb_pages_unmake(pages, page);
    pages->hole_hint = pages->hole_count == 0 || page < pages->hole_hint ? page : pages->hole_hint;
    pages->hole_count++;
}

enum rb_err rb_pages_init(struct rb_pages *pages, struct rb_budget *budget)
{
    *pages = (struct rb_pages){ .budget = budget, .now = 1 };
    enum rb_err err = add_page(pages);
    if (err != RB_OK) {
        rb_pages_deinit(pages);
        return err;
    }
    pages->roots.fresh = 1;
    pages_frame_edit(pages, 0)->class_plus = RB_PAGES_FRAME_META;
    return RB_OK;
}

void rb_pages_deinit(struct rb_pages *pages)
{
    rb_ahead_end(pages);
    rb_pages_thaw(pages);
    if (pages->home != NULL) {
        rb_pages_cache_forget(pages);
    }
    for (uint32_t i = 0; i < pages->page_count; i++) {
        rb_pages_unmake(pages, i);
    }
    rb_free(pages->budget, pages->page, pages->page_cap * sizeof(*pages->page));
    rb_free(pages->budget, pages->use, pages->use_cap * sizeof(*pages->use));
    *pages = (struct rb_pages){ 0 };
}

void rb_pages_succeed(struct rb_pages *pages, const struct rb_pages *before)
{
    pages->now = before->now;
    for (uint32_t i = 0; i < pages->page_count; i++) {
        pages->page[i].stamp = pages->now;
    }
    if (before->home != NULL) {
        rb_pages_join(pages, before->home, before->read, before->read_ctx);
    }
}

bool rb_pages_shrink(struct rb_pages *pages, uint32_t count)
{
    for (; count > 0 && pages->page_count > 0; count--) {
        rb_pages_unmake(pages, --pages->page_count);
    }
    return pages->page_count > 0;
}

uint64_t rb_pages_bytes(const struct rb_pages *pages)
{
    return pages->bytes + pages->page_cap * sizeof(*pages->page) +
           pages->use_cap * sizeof(*pages->use) + pages->frozen_count * sizeof(*pages->aside);
}

/* ---- blocks ---- */

enum rb_err rb_pages_reserve(struct rb_pages *pages, uint32_t frames)
{
    while (!rb_pages_has(pages, frames)) {
        enum rb_err err = add_page(pages);
        if (err != RB_OK) {
            return err;
        }
    }
    return RB_OK;
}

static void link_partial(struct rb_pages *pages, uint32_t class, uint32_t frame)
{
    struct rb_pages_frame *f = pages_frame_edit(pages, frame);
    f->next = pages->roots.partial[class];
    f->prev = 0;
    f->linked = 1;
    if (f->next != 0) {
        pages_frame_edit(pages, f->next)->prev = frame;
    }
    pages->roots.partial[class] = frame;
}

static void unlink_partial(struct rb_pages *pages, uint32_t class, struct rb_pages_frame *f)
{
    if (f->prev != 0) {
        pages_frame_edit(pages, f->prev)->next = f->next;
    } else {
        pages->roots.partial[class] = f->next;
    }
    if (f->next != 0) {
        pages_frame_edit(pages, f->next)->prev = f->prev;
    }
    f->next = f->prev = 0;
    f->linked = 0;
}

static uint32_t take_frame(struct rb_pages *pages, uint32_t class)
{
    struct rb_pages_roots *roots = &pages->roots;
    uint32_t frame = roots->free_frames;
    if (frame != 0) {
        unlink_free(pages, frame);
    } else {
        rb_assert(roots->fresh < roots->fresh_end); /* room was reserved */
        frame = roots->fresh++;
    }
    struct rb_pages_frame *f = pages_frame_edit(pages, frame);
    *f = (struct rb_pages_frame){ .class_plus = (uint8_t)(class + 1) };
    link_partial(pages, class, frame);
    return frame;
}

uint32_t rb_pages_take(struct rb_pages *pages, uint32_t bytes)
{
    uint32_t class = class_of(bytes);
    uint32_t frame = pages->roots.partial[class];
    if (frame == 0) {
        frame = take_frame(pages, class);
    }
    struct rb_pages_frame *f = pages_frame_edit(pages, frame);
    uint32_t unit;
    if (f->free != 0) {
        unit = f->free;
        f->free = *((uint16_t *)f + (size_t)unit * 4);
    } else {
        f->carved++;
        unit = PAGES_UNITS - (uint32_t)f->carved * (rb_pages_class_bytes[class] / 8);
    }
    f->live++;
    if (f->live == rb_pages_class_blocks[class]) {
        unlink_partial(pages, class, f);
    }
    memset((uint8_t *)f + (size_t)unit * 8, 0, rb_pages_class_bytes[class]);
    return frame * PAGES_UNITS + unit;
}

void rb_pages_give(struct rb_pages *pages, uint32_t handle)
{
    uint32_t frame = handle / PAGES_UNITS;
    uint32_t unit = handle % PAGES_UNITS;
    struct rb_pages_frame *f = pages_frame_edit(pages, frame);
    rb_assert(f->class_plus != 0 && f->class_plus <= RB_PAGES_CLASSES && f->live > 0);
    uint32_t class = f->class_plus - 1u;
    *((uint16_t *)f + (size_t)unit * 4) = f->free;
    f->free = (uint16_t)unit;
    f->live--;
    if (!f->linked) {
        link_partial(pages, class, frame);
    }
    if (f->live > 0) {
        return;
    }
    unlink_partial(pages, class, f);
    link_free(pages, frame);
    uint32_t page = frame / RB_PAGES_FRAMES;
    if (pages->use[page].free_frames == RB_PAGES_FRAMES &&
        pages->roots.free_count >= 2 * RB_PAGES_FRAMES) {
        give_back_page(pages, page);
    }
}

/* ---- freezing ---- */

void rb_pages_touch(struct rb_pages *pages, uint32_t page)
{
    if (pages->page[page].bytes == NULL) {
        (void)rb_pages_fetch(pages, page);
    }
    keep_aside(pages, page);
    pages->page[page].stamp = pages->now;
}

enum rb_err rb_pages_freeze(struct rb_pages *pages)
{
    if (pages->frozen) {
        return RB_ERR_BUSY;
    }
    while (pages_is_hole(pages, pages->page_count - 1)) {
        pages->page_count--;
        pages->hole_count--;
    }
    uint32_t count = pages->page_count;
    struct rb_page_aside *const aside = rb_alloc(pages->budget, count * sizeof(*aside));
    if (aside == NULL) {
        return RB_ERR_MEMORY;
    }
    pages->roots.magic = PAGES_MAGIC;
    pages->roots.number = pages->now;
    pages->roots.page_count = count;
    memcpy((uint8_t *)rb_pages_edit(pages, 0) + sizeof(struct rb_pages_frame), &pages->roots,
           sizeof(pages->roots));
    pages->aside = aside;
    pages->frozen_count = count;
    pages->frozen = true;
    pages->frozen_lost = false;
    pages->now++;
    return RB_OK;
}

void rb_pages_thaw(struct rb_pages *pages)
{
    if (!pages->frozen) {
        return;
    }
    for (uint32_t i = 0; i < pages->frozen_count; i++) {
        rb_pages_copy_give(pages, pages->aside[i].bytes);
        rb_pages_spill_free(pages, &pages->aside[i].block);
    }
    rb_free(pages->budget, pages->aside, pages->frozen_count * sizeof(*pages->aside));
    pages->aside = NULL;
    pages->frozen_count = 0;
    pages->frozen = pages->frozen_lost = false;
}

bool rb_pages_frozen_changed(const struct rb_pages *pages, uint32_t page, uint64_t since)
{
    rb_assert(pages->frozen && page < pages->frozen_count);
    return (is_aside(pages, page) ? pages->aside[page].stamp : pages->page[page].stamp) > since;
}

uint32_t rb_pages_changed(const struct rb_pages *pages, uint64_t since)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < pages->page_count; i++) {
        count += pages->page[i].stamp > since;
    }
    return count;
}

const uint8_t *rb_pages_frozen_page(const struct rb_pages *pages, uint32_t page)
{
    rb_assert(!rb_pages_frozen_away(pages, page));
    if (pages->aside[page].bytes != NULL) {
        return pages->aside[page].bytes;
    }
    const bool changed = pages->page[page].stamp == pages->now;
    const uint32_t block = changed ? pages->aside[page].block : pages->use[page].block;
    if (block != 0) {
        struct rb_pages_spill *const spill = &pages->home->spill;
        return rb_pages_spill_read(spill, block, spill->room) ? spill->room : NULL;
    }
    if (changed) {
        return NULL; /* the freeze is lost */
    }
    if (pages->use[page].idle != NULL) {
        return pages->use[page].idle;
    }
    return pages->page[page].bytes == NULL ? zero_page : pages->page[page].bytes;
}

bool rb_pages_frozen_away(const struct rb_pages *pages, uint32_t page)
{
    rb_assert(pages->frozen && page < pages->frozen_count);
    return pages->use[page].away && pages->use[page].block == 0;
}
