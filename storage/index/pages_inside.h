/* pages_inside.h - declarations shared by the files of the paged region. Only
 * storage/index/pages*.c include it. */
#pragma once

#include "storage/index/pages.h"

#define PAGES_MAGIC UINT64_C(0x3158444953424752) /* "RGBSIDX1" */
#define PAGES_UNITS (RB_PAGES_FRAME_BYTES / 8)

/** For each size class: bytes of a block, blocks in a frame. */
extern const uint16_t rb_pages_class_bytes[RB_PAGES_CLASSES];
extern const uint16_t rb_pages_class_blocks[RB_PAGES_CLASSES];

static inline const struct rb_pages_frame *pages_frame(const struct rb_pages *pages, uint32_t frame)
{
    return rb_pages_at(pages, frame * PAGES_UNITS);
}

static inline struct rb_pages_frame *pages_frame_edit(struct rb_pages *pages, uint32_t frame)
{
    return rb_pages_edit(pages, frame * PAGES_UNITS);
}

/* ---- pages_memory.c ---- */

/** Makes room for `cap` pages in the tables. */
[[nodiscard]] enum rb_err rb_pages_tables(struct rb_pages *pages, uint32_t cap);
/** Allocates zeroed memory for a page without memory; false: refused. */
[[nodiscard]] bool rb_pages_make(struct rb_pages *pages, uint32_t page);
/** Turns a page into a hole. */
void rb_pages_unmake(struct rb_pages *pages, uint32_t page);
/** True if the page is a hole. */
static inline bool pages_is_hole(const struct rb_pages *pages, uint32_t page)
{
    return pages->page[page].bytes == NULL && pages->use[page].idle == NULL &&
           !pages->use[page].away && (page > 0 || pages->drowsy == NULL);
}
/** Allocates and frees memory for a copy of a page. */
uint8_t *rb_pages_copy_take(struct rb_pages *pages);
void rb_pages_copy_give(struct rb_pages *pages, uint8_t *copy);
/** One turn of a clock: marks a page that may leave as idle, or drops an idle one (true). */
bool rb_pages_pass(struct rb_pages *pages, uint32_t page);

/* ---- pages_cache.c ---- */

bool rb_pages_is_bulk(const uint8_t *bytes);
/** Call after a page was read. */
void rb_pages_cache_read(struct rb_pages *pages, uint32_t page);
/** Removes the region's pages from the queue of its home. */
void rb_pages_cache_forget(struct rb_pages *pages);

/* ---- pages_spill.c ---- */

/** True if the region's changed pages are to leave memory. */
bool rb_pages_spills(const struct rb_pages *pages);
/** Writes a page. Returns its block, or 0 if it has to stay in memory. */
uint32_t rb_pages_spill_write(struct rb_pages_spill *spill, uint8_t *bytes);
/** False: the block cannot be read, or is damaged. */
[[nodiscard]] bool rb_pages_spill_read(struct rb_pages_spill *spill, uint32_t block,
                                       uint8_t *bytes);
/** Frees the block, unless it is 0, and sets it to 0. */
void rb_pages_spill_free(struct rb_pages *pages, uint32_t *block);
