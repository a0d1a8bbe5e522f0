/* pages.h - an allocator for small blocks in a growing region of pages, addressed by 32-bit
 * handles. The region can be frozen, and may have less memory than pages: unchanged pages that are
 * on disk may be dropped from memory, changed ones may be spilled, and both are read again when
 * needed.
 *
 *   handle: page (19 bits) | 8-byte unit in the page (13); 0 is none
 *   page of 64 KiB: 16 frames of 4 KiB
 *   frame: header (16 bytes), blocks of one size class counted from its end
 *
 * The region has no pointers inside, so its pages can be written out and read in unchanged. The
 * allocator's own state (struct rb_pages_roots) is part of page 0 while the region is frozen.
 */
#pragma once

#include <setjmp.h>
#include <stdint.h>

#include "ringbus/check.h"
#include "ringbus/mem.h"
#include "storage/index/index.h"
#include "storage/index/rest.h"

#define RB_PAGES_FRAME_BYTES 4096u
#define RB_PAGES_FRAMES (RB_PAGE_BYTES / RB_PAGES_FRAME_BYTES)
#define RB_PAGES_CLASSES 21u
#define RB_PAGES_MAX (1u << 19)
/**
 * From this page on, pages are allocated in huge pages of so many, since address translation
 * dominates the time at that size.
 */
#define RB_PAGES_HUGE 32u
/** The largest block. */
#define RB_PAGES_BLOCK_MAX 4080u
/** The first frame of page 0 is for the owner, from this offset on. */
#define RB_PAGES_META_OFFSET 256u

/* First bytes of every frame. */
struct rb_pages_frame {
    uint8_t class_plus; /* 0: free; size class + 1; RB_PAGES_FRAME_META */
    uint8_t linked;     /* next frame in the list of its class */
    uint16_t live;      /* blocks in use */
    uint16_t free;      /* first free block, in units from the frame's begin; 0: none */
    uint16_t carved;    /* blocks allocated at least once */
    uint32_t next, prev;
};
#define RB_PAGES_FRAME_META 255u

/* The allocator's state beside the frames; at offset 16 of page 0 in a frozen region. */
struct rb_pages_roots {
    uint64_t magic;
    uint64_t number; /* number of this freeze */
    uint32_t page_count;
    uint32_t free_frames, free_count; /* list of free frames, and its length */
    uint32_t fresh, fresh_end;        /* frames never used yet */
    uint32_t partial[RB_PAGES_CLASSES];
};

struct rb_page {
    uint8_t *bytes; /* NULL: freed, or not in memory (rb_pages_fetch) */
    uint64_t stamp; /* value of `now` at its last change */
};

struct rb_page_use {
    uint8_t *huge;                  /* at the first page of a huge one; NULL: it is not mapped */
    uint8_t *idle;                  /* its memory, while the page is unused */
    uint8_t huge_used, free_frames; /* pages of the huge one with memory; frames in the free list */
    bool huge_split, away;          /* away: only on disk */
    bool stale, bare; /* a hole whose memory is not zero; page without memory in the huge page */
    bool queued, was_read; /* pages_cache.c: in the home's queue; read since the opening */
    uint32_t block;        /* of a page that is away with changes (pages_spill.c); 0: none */
};

/* The copy of a frozen page that has changed since: in memory, spilled, or none. */
struct rb_page_aside {
    uint8_t *bytes;
    uint64_t stamp; /* of the page at the freeze */
    uint32_t block;
};

struct rb_pages {
    struct rb_budget *budget;
    struct rb_page *page;
    struct rb_page_use *use;
    uint32_t page_count, page_cap, use_cap;
    uint32_t hole_count, hole_hint; /* holes below page_count; none lies below the hint */
    uint64_t now;                   /* number of the next freeze */
    uint64_t bytes;                 /* of pages, huge pages, and copies aside */
    struct rb_pages_roots roots;
    uint64_t found_number; /* sequences.c: the block that it looked up last */
    uint32_t found_handle; /* 0: none */
    /* while frozen */
    struct rb_page_aside *aside;
    uint32_t frozen_count;
    bool frozen, frozen_lost;
    /* dropping pages from memory (pages_memory.c) */
    bool entered, lost; /* a call that may have to be aborted is running; one was aborted */
    uint32_t away_count, fetched, hand;
    uint64_t durable;       /* pages with a stamp up to this are unchanged on disk; 0: none */
    struct rb_ahead *ahead; /* ahead.c; NULL: nothing is read ahead */
    uint32_t miss_count;    /* blocks in a row that walks have read without its help */
    /* a region of one page that is not used (rb_pages_rest) */
    uint8_t *drowsy;      /* the page's memory, while page[0].bytes is NULL to notice a use */
    struct rb_rest *rest; /* NULL: the memory has its content */
    bool restless;        /* the page is too full to rest, until it is used */
    struct rb_pages_home *home;
    rb_pages_read *read;
    void *read_ctx;
    jmp_buf entry;
};

[[nodiscard]] enum rb_err rb_pages_init(struct rb_pages *pages, struct rb_budget *budget);
void rb_pages_deinit(struct rb_pages *pages);
/**
 * Makes a new region replace `before`: it continues the numbers of freezes, so its pages are newer
 * than all written ones, and joins the same home.
 */
void rb_pages_succeed(struct rb_pages *pages, const struct rb_pages *before);
/** Frees the last `count` pages of a region that is no longer used. False: there are no more. */
bool rb_pages_shrink(struct rb_pages *pages, uint32_t count);
/** Memory of the region, with its tables. */
uint64_t rb_pages_bytes(const struct rb_pages *pages);

/* ---- pages that leave ---- */

/**
 * Adds the region to `home`, which counts its memory; `read` reads dropped pages, and without it
 * none is spilled. `home` outlives the region.
 */
void rb_pages_join(struct rb_pages *pages, struct rb_pages_home *home, rb_pages_read *read,
                   void *ctx);
/** Takes it out of its home again. */
void rb_pages_quit(struct rb_pages *pages);
/**
 * While the home exceeds its limit, checks at most `looks` pages, and drops those that were not
 * used since the last round. The caller has no pointer into the region. True: the next call begins
 * a new round.
 */
bool rb_pages_relieve(struct rb_pages *pages, uint32_t looks);
/** As rb_index_set_durable. */
void rb_pages_set_durable(struct rb_pages *pages, uint64_t durable);
/** True if the block's page is only on disk. */
static inline bool rb_pages_away(const struct rb_pages *pages, uint32_t handle)
{
    return pages->page[handle >> 13].bytes == NULL && pages->use[handle >> 13].away;
}
/** As rb_index_rest. The caller has no pointer into the region. */
bool rb_pages_rest(struct rb_pages *pages);
/** Reads a page that is not in memory, or aborts the call (rb_pages_enter). */
__attribute__((cold)) uint8_t *rb_pages_fetch(const struct rb_pages *pages, uint32_t page);

/** Call after pages were read, without pointers into the region: drops others. */
__attribute__((cold)) void rb_pages_make_room(struct rb_pages *pages);
static inline void rb_pages_breathe(const struct rb_pages *pages)
{
    if (__builtin_expect(pages->fetched != 0 && pages->entered, 0)) {
        rb_pages_make_room((struct rb_pages *)(uintptr_t)pages);
    }
}

/* Begins a call into the region. NULL: it cannot fail for want of a page, or it is inside another
 * call. */
__attribute__((cold)) struct rb_pages *rb_pages_enter_slowly(struct rb_pages *pages);
static inline struct rb_pages *rb_pages_enter(const struct rb_pages *pages)
{
    return __builtin_expect(pages->away_count == 0 && !pages->lost, 1)
               ? NULL
               : rb_pages_enter_slowly((struct rb_pages *)(uintptr_t)pages);
}
static inline void rb_pages_leave(struct rb_pages **entered)
{
    if (*entered != NULL) {
        (*entered)->entered = false;
    }
}
/**
 * Use first in each function that other files call. If a page is needed that cannot be read, the
 * function returns the given value, in this call and in all later ones. At such a moment only the
 * region may be half changed.
 */
#define RB_PAGES_ENTER(pages, ...)                                                                 \
    __attribute__((cleanup(rb_pages_leave))) struct rb_pages *entered_pages =                      \
        rb_pages_enter(pages);                                                                     \
    if (__builtin_expect(entered_pages != NULL, 0)) {                                              \
        if (entered_pages->lost) {                                                                 \
            return __VA_ARGS__;                                                                    \
        }                                                                                          \
        if (setjmp(entered_pages->entry) != 0) {                                                   \
            return __VA_ARGS__;                                                                    \
        }                                                                                          \
    }

/* ---- blocks ---- */

/** A pointer for reading. */
static inline const void *rb_pages_at(const struct rb_pages *pages, uint32_t handle)
{
    const uint8_t *bytes = pages->page[handle >> 13].bytes;
    if (__builtin_expect(bytes == NULL, 0)) {
        bytes = rb_pages_fetch(pages, handle >> 13);
    }
    return bytes + (size_t)(handle & 8191) * 8;
}

/** Prefetches a block that will be read soon. */
static inline void rb_pages_prefetch(const struct rb_pages *pages, uint32_t handle)
{
    uintptr_t bytes = (uintptr_t)pages->page[handle >> 13].bytes; /* 0 is harmless */
    __builtin_prefetch((const void *)(bytes + (size_t)(handle & 8191) * 8));
}

/** Call before a page changes for the first time since the last freeze. */
void rb_pages_touch(struct rb_pages *pages, uint32_t page);

/**
 * A pointer for changes; first copies the page if it is frozen. Never fails (RB_PAGES.frozen_lost).
 */
static inline void *rb_pages_edit(struct rb_pages *pages, uint32_t handle)
{
    struct rb_page *page = &pages->page[handle >> 13];
    if (__builtin_expect(page->stamp != pages->now || page->bytes == NULL, 0)) {
        rb_pages_touch(pages, handle >> 13);
    }
    return page->bytes + (size_t)(handle & 8191) * 8;
}

/** Makes sure that the next `frames` allocations succeed. */
[[nodiscard]] enum rb_err rb_pages_reserve(struct rb_pages *pages, uint32_t frames);

/** True if that many allocations succeed without growing the region; for optional improvements. */
static inline bool rb_pages_has(const struct rb_pages *pages, uint32_t frames)
{
    return pages->roots.free_count + (pages->roots.fresh_end - pages->roots.fresh) >= frames;
}

/** Allocates a zeroed block of at least `bytes` (1 to RB_PAGES_BLOCK_MAX); room was reserved. */
uint32_t rb_pages_take(struct rb_pages *pages, uint32_t bytes);
void rb_pages_give(struct rb_pages *pages, uint32_t handle);
/** As rb_index_wipe. */
bool rb_pages_wipe(struct rb_pages *pages, uint32_t page);
/** Size of this block. */
uint32_t rb_pages_room(const struct rb_pages *pages, uint32_t handle);

/**
 * Freezes the region. Page 0 is complete except for the owner's part, which the owner writes
 * before.
 */
[[nodiscard]] enum rb_err rb_pages_freeze(struct rb_pages *pages);
void rb_pages_thaw(struct rb_pages *pages);
/** True if the frozen page is only in the checkpoints. */
bool rb_pages_frozen_away(const struct rb_pages *pages, uint32_t page);
bool rb_pages_frozen_changed(const struct rb_pages *pages, uint32_t page, uint64_t since);
/**
 * Number of pages that changed since the freeze number `since`, frozen or not. Checks all pages.
 */
uint32_t rb_pages_changed(const struct rb_pages *pages, uint64_t since);
/**
 * The frozen bytes of any other page, until the next call. NULL: there was no room for its copy, or
 * that is damaged.
 */
const uint8_t *rb_pages_frozen_page(const struct rb_pages *pages, uint32_t page);

/**
 * Begins to load a region: page 0 and those from `first` on are in memory, zeroed, and are to be
 * filled; the others are passed to rb_pages_load_away. Then call
 * rb_pages_load_roots.
 */
[[nodiscard]] enum rb_err rb_pages_load_begin(struct rb_pages *pages, struct rb_budget *budget,
                                              uint32_t page_count, uint32_t first);
/** Notes that a page which has no memory yet stays on disk. */
void rb_pages_leave_away(struct rb_pages *pages, uint32_t page);
/** As rb_index_load_away. False: its frames are invalid. */
[[nodiscard]] bool rb_pages_load_away(struct rb_pages *pages, uint32_t page, const uint8_t *bytes);
/**
 * Call first: takes over page 0, and checks that every frame has a valid header. RB_ERR_CORRUPT.
 */
[[nodiscard]] enum rb_err rb_pages_load_roots(struct rb_pages *pages);
/**
 * For a region with all pages in memory: checks frames and free lists against `live`, which has a
 * bit for every unit of the region, set where a block in use begins; `live_count` bits are set.
 * RB_ERR_CORRUPT.
 */
[[nodiscard]] enum rb_err rb_pages_load_end(struct rb_pages *pages, const uint64_t *live,
                                            uint64_t live_count);
/** For a region with pages on disk: checks each page by itself. RB_ERR_CORRUPT. */
[[nodiscard]] enum rb_err rb_pages_load_end_partly(struct rb_pages *pages);
/** True if a block may begin here (while loading: its frame has a class, and the offset fits). */
bool rb_pages_valid(const struct rb_pages *pages, uint32_t handle);
