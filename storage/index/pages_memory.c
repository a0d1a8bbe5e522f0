/* pages_memory.c - allocates the memory of pages, and drops unchanged pages so that a region needs
 * less memory than it has pages.
 *
 *   HERE --unused for a round of the clock--> IDLE --another round--> AWAY
 *   IDLE --used: a few ns--> HERE
 *   AWAY --used: read from disk--> HERE
 *
 * 1. A page is HERE (page.bytes), IDLE (use.idle: unused lately, but still in memory), AWAY (only
 *    on disk) or a hole. Access to a page that is HERE costs nothing extra: only one without
 *    `bytes` needs rb_pages_fetch().
 * 2. Pages that are unchanged on disk are dropped: those with a stamp of at most `durable`. Others
 *    leave only when they are spilled (pages_spill.c).
 * 3. A page is dropped only while there are no pointers into pages: at the beginning of a call, and
 *    between two steps of a long walk (rb_pages_breathe). Fetching a page never drops another. A
 *    call that did not use rb_pages_enter_slowly() drops none, because none was AWAY when it began.
 * 4. If a page cannot be read, the call that needs it is aborted with a jump to its beginning, and
 *    the region is lost from then on.
 * 5. The first pages are mapped one by one, so that a small store is small. Further ones are
 *    parts of huge pages, which are freed when none of their parts has memory. If a single page of
 *    a huge one is dropped, the kernel splits the huge page and is told to leave it split.
 * 6. `bytes` counts all of a huge page, except its `bare` parts, which have no memory.
 * 7. The only page of a region may rest (rest.h), changed or not. It is `drowsy` first: without
 *    `bytes`, so that rb_pages_fetch() notices a use. It is not frozen meanwhile, because a freeze
 *    changes it.
 */
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "storage/index/ahead.h"
#include "storage/index/pages_inside.h"

#define HUGE_BYTES ((size_t)RB_PAGES_HUGE * RB_PAGE_BYTES)
#define LOOKS 256u     /* pages that the clock algorithm passes for each page read */
#define SPILLS_MAX 32u /* pages that one call spills, some 50 us each */

/* ---- counting ---- */

static bool take_bytes(struct rb_pages *pages, uint64_t bytes, bool must)
{
    if (must) {
        rb_budget_force(pages->budget, bytes);
    } else if (!rb_budget_take(pages->budget, bytes)) {
        return false;
    }
    pages->bytes += bytes;
    if (pages->home != NULL) {
        pages->home->bytes += bytes;
    }
    return true;
}

static void give_bytes(struct rb_pages *pages, uint64_t bytes)
{
    rb_budget_give(pages->budget, bytes);
    pages->bytes -= bytes;
    if (pages->home != NULL) {
        pages->home->bytes -= bytes;
    }
}

uint8_t *rb_pages_copy_take(struct rb_pages *pages)
{
    if (!take_bytes(pages, RB_PAGE_BYTES, false)) {
        return NULL;
    }
    uint8_t *copy = malloc(RB_PAGE_BYTES);
    if (copy == NULL) {
        give_bytes(pages, RB_PAGE_BYTES);
    }
    return copy;
}

void rb_pages_copy_give(struct rb_pages *pages, uint8_t *copy)
{
    if (copy != NULL) {
        free(copy);
        give_bytes(pages, RB_PAGE_BYTES);
    }
}

void rb_pages_join(struct rb_pages *pages, struct rb_pages_home *home, rb_pages_read *read,
                   void *ctx)
{
    rb_assert(pages->home == NULL);
    pages->home = home;
    pages->read = read;
    pages->read_ctx = ctx;
    home->bytes += pages->bytes;
    home->away_count += pages->away_count;
}

void rb_pages_quit(struct rb_pages *pages)
{
    rb_ahead_end(pages);
    rb_pages_cache_forget(pages);
    for (uint32_t page = 0; page < pages->use_cap; page++) {
        pages->use[page].queued = false;
    }
    pages->home->bytes -= pages->bytes;
    pages->home->away_count -= pages->away_count;
    pages->home = NULL;
}

static void count_away(struct rb_pages *pages, int change)
{
    pages->away_count += (uint32_t)change;
    if (pages->home != NULL) {
        pages->home->away_count += (uint64_t)change;
    }
}

/* ---- tables ---- */

enum rb_err rb_pages_tables(struct rb_pages *pages, uint32_t cap)
{
    if (cap > RB_PAGES_HUGE) { /* a huge page needs table entries for all its parts */
        cap = (cap + RB_PAGES_HUGE - 1) / RB_PAGES_HUGE * RB_PAGES_HUGE;
    }
    if (pages->use_cap < cap) {
        struct rb_page_use *use = rb_realloc(pages->budget, pages->use,
                                             pages->use_cap * sizeof(*use), cap * sizeof(*use));
        if (use == NULL) {
            return RB_ERR_MEMORY;
        }
        memset(use + pages->use_cap, 0, (cap - pages->use_cap) * sizeof(*use));
        pages->use = use;
        pages->use_cap = cap;
    }
    struct rb_page *page = rb_realloc(pages->budget, pages->page, pages->page_cap * sizeof(*page),
                                      cap * sizeof(*page));
    if (page == NULL) {
        return RB_ERR_MEMORY;
    }
    memset(page + pages->page_cap, 0, (cap - pages->page_cap) * sizeof(*page));
    pages->page = page;
    pages->page_cap = cap;
    return RB_OK;
}

/* ---- huge pages ---- */

/* Maps a huge page, aligned to its size; NULL: refused. `whole`: all of it will be used soon. */
static uint8_t *map_huge(bool whole)
{
    uint8_t *begin =
        mmap(NULL, 2 * HUGE_BYTES, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (begin == MAP_FAILED) {
        return NULL;
    }
    size_t before = HUGE_BYTES - (uintptr_t)begin % HUGE_BYTES;
    munmap(begin, before);
    if (before < HUGE_BYTES) {
        munmap(begin + before + HUGE_BYTES, HUGE_BYTES - before);
    }
    /* ordinary pages work as well */
    (void)madvise(begin + before, HUGE_BYTES, whole ? MADV_HUGEPAGE : MADV_NOHUGEPAGE);
    return begin + before;
}

static bool begin_huge(struct rb_pages *pages, uint32_t first, bool must)
{
    struct rb_page_use *use = &pages->use[first];
    bool whole = !must;
    for (uint32_t i = 0; i < RB_PAGES_HUGE; i++) {
        whole = whole && !use[i].away;
    }
    if (whole && !take_bytes(pages, HUGE_BYTES, false)) {
        return false;
    }
    use->huge = map_huge(whole);
    if (use->huge == NULL) {
        give_bytes(pages, whole ? HUGE_BYTES : 0);
        return false;
    }
    use->huge_used = 0;
    use->huge_split = !whole;
    for (uint32_t i = 0; i < RB_PAGES_HUGE; i++) {
        use[i].stale = false;
        use[i].bare = !whole;
    }
    return true;
}

/* Counts a part of a huge page as freed, and unmaps the huge page with the last one. */
static void less_of_huge(struct rb_pages *pages, uint32_t first)
{
    struct rb_page_use *use = &pages->use[first];
    use->huge_used--;
    if (use->huge_used > 0) {
        return;
    }
    munmap(use->huge, HUGE_BYTES);
    use->huge = NULL;
    for (uint32_t i = 0; i < RB_PAGES_HUGE; i++) {
        give_bytes(pages, use[i].bare ? 0 : RB_PAGE_BYTES);
    }
}

/* ---- one page ---- */

/* Allocates zeroed memory for a page (invariant 5); NULL: refused. `must`: ignores the budget. */
static uint8_t *take_memory(struct rb_pages *pages, uint32_t page, bool must)
{
    if (page < RB_PAGES_HUGE) {
        if (!take_bytes(pages, RB_PAGE_BYTES, must)) {
            return NULL;
        }
        uint8_t *bytes = rb_rest_map(RB_PAGE_BYTES);
        if (bytes == NULL) {
            give_bytes(pages, RB_PAGE_BYTES);
        }
        return bytes;
    }
    uint32_t first = page - page % RB_PAGES_HUGE;
    struct rb_page_use *use = &pages->use[page];
    if (pages->use[first].huge == NULL && !begin_huge(pages, first, must)) {
        return NULL;
    }
    if (use->bare && !take_bytes(pages, RB_PAGE_BYTES, must)) {
        pages->use[first].huge_used++;
        less_of_huge(pages, first); /* the huge page may have been mapped for this part */
        return NULL;
    }
    uint8_t *bytes = pages->use[first].huge + (size_t)(page % RB_PAGES_HUGE) * RB_PAGE_BYTES;
    pages->use[first].huge_used++;
    use->bare = false;
    if (use->stale) {
        memset(bytes, 0, RB_PAGE_BYTES);
    }
    return bytes;
}

/* Frees the memory of a page. `leaves`: now; otherwise with its huge page, unless the page is
 * reused before. */
static void give_memory(struct rb_pages *pages, uint32_t page, uint8_t *bytes, bool leaves)
{
    if (page < RB_PAGES_HUGE) {
        rb_rest_unmap(bytes, RB_PAGE_BYTES);
        give_bytes(pages, RB_PAGE_BYTES);
        return;
    }
    uint32_t first = page - page % RB_PAGES_HUGE;
    struct rb_page_use *use = &pages->use[page];
    use->stale = !leaves;
    if (leaves && pages->use[first].huge_used > 1) {
        if (!pages->use[first].huge_split) {
            (void)madvise(pages->use[first].huge, HUGE_BYTES, MADV_NOHUGEPAGE);
            /* splits it at once; else the kernel keeps all of it until memory is short */
            (void)madvise(bytes, RB_PAGE_BYTES, MADV_COLD);
            pages->use[first].huge_split = true;
        }
        (void)madvise(bytes, RB_PAGE_BYTES, MADV_DONTNEED);
        use->bare = true;
        give_bytes(pages, RB_PAGE_BYTES);
    }
    less_of_huge(pages, first);
}

/* ---- rest (invariant 7) ---- */

/* rest.h keeps the budget right; this keeps the sums of region and home. */
static void count_rest(struct rb_pages *pages, int64_t more)
{
    pages->bytes += (uint64_t)more;
    if (pages->home != NULL) {
        pages->home->bytes += (uint64_t)more;
    }
}

bool rb_pages_rest(struct rb_pages *pages)
{
    rb_ahead_age(pages);
    if (pages->page_count != 1 || pages->frozen || pages->rest != NULL || pages->restless) {
        return false;
    }
    if (pages->drowsy == NULL) {
        pages->drowsy = pages->page[0].bytes; /* NULL, if the page is IDLE or AWAY */
        pages->page[0].bytes = NULL;
        return false;
    }
    pages->rest = rb_rest_begin(pages->budget, pages->drowsy, RB_PAGE_BYTES, RB_PAGE_BYTES);
    pages->restless = pages->rest == NULL;
    if (pages->rest != NULL) {
        count_rest(pages, -(int64_t)RB_PAGE_BYTES);
    }
    return true;
}

static void wake(struct rb_pages *pages)
{
    if (pages->rest != NULL) {
        rb_rest_end(pages->budget, pages->rest);
        count_rest(pages, RB_PAGE_BYTES);
    }
    pages->page[0].bytes = pages->drowsy;
    pages->drowsy = NULL;
    pages->rest = NULL;
    pages->restless = false;
}

/* ---- pages that come and go ---- */

bool rb_pages_make(struct rb_pages *pages, uint32_t page)
{
    pages->page[page].bytes = take_memory(pages, page, false);
    return pages->page[page].bytes != NULL;
}

void rb_pages_unmake(struct rb_pages *pages, uint32_t page)
{
    struct rb_page_use *use = &pages->use[page];
    if (page == 0 && pages->drowsy != NULL) {
        wake(pages);
    }
    uint8_t *bytes = use->idle != NULL ? use->idle : pages->page[page].bytes;
    pages->page[page].bytes = use->idle = NULL;
    count_away(pages, -(int)use->away);
    use->away = false;
    rb_pages_spill_free(pages, &use->block);
    if (bytes != NULL) {
        give_memory(pages, page, bytes, false);
    }
}

/* ---- leaving and coming back ---- */

void rb_pages_leave_away(struct rb_pages *pages, uint32_t page)
{
    struct rb_page_use *use = &pages->use[page];
    use->away = true;
    count_away(pages, 1);
    if (page >= RB_PAGES_HUGE && pages->use[page - page % RB_PAGES_HUGE].huge != NULL &&
        !use->bare) { /* a neighbour has mapped the whole huge page */
        give_memory(pages, page, take_memory(pages, page, true), true);
    }
}

static void lose(struct rb_pages *pages)
{
    pages->lost = true;
    longjmp(pages->entry, 1); /* invariant 4 */
}

/* Without bytes, `read` tells the owner that the page is lost. */
static enum rb_err read_away(struct rb_pages *pages, uint32_t page, uint8_t *bytes, bool *ret_again)
{
    uint32_t *const block = &pages->use[page].block;
    if (*block != 0 && bytes != NULL && rb_pages_spill_read(&pages->home->spill, *block, bytes)) {
        rb_pages_spill_free(pages, block);
        return RB_OK;
    }
    return pages->read(pages->read_ctx, page, *block == 0 ? bytes : NULL, ret_again);
}

uint8_t *rb_pages_fetch(const struct rb_pages *region, uint32_t page)
{
    /* the region's content does not change */
    struct rb_pages *pages = (struct rb_pages *)(uintptr_t)region;
    struct rb_page_use *use = &pages->use[page];
    uint8_t *bytes = use->idle;
    if (page == 0 && pages->drowsy != NULL) {
        wake(pages);
        return pages->page[0].bytes;
    }
    if (bytes == NULL) {
        rb_assert(use->away && pages->entered && !pages->lost);
        bytes = take_memory(pages, page, true);
#ifdef MADV_POPULATE_WRITE
        if (bytes != NULL && page >= RB_PAGES_HUGE) { /* one call instead of 16 faults */
            (void)madvise(bytes, RB_PAGE_BYTES, MADV_POPULATE_WRITE);
        }
#endif
        bool again = false;
        if (read_away(pages, page, bytes, &again) != RB_OK) {
            if (bytes != NULL) {
                give_memory(pages, page, bytes, true);
            }
            lose(pages);
        }
        use->away = false;
        count_away(pages, -1);
        pages->fetched++;
        pages->home->loads++;
        pages->page[page].bytes = bytes;
        if (again) {
            rb_pages_touch(pages, page);
        }
        rb_pages_cache_read(pages, page);
        return bytes;
    }
    use->idle = NULL;
    pages->page[page].bytes = bytes;
    return bytes;
}

bool rb_pages_pass(struct rb_pages *pages, uint32_t page)
{
    struct rb_page_use *use = &pages->use[page];
    uint8_t *bytes = pages->page[page].bytes;
    const bool changed = pages->page[page].stamp > pages->durable;
    if (changed && !rb_pages_spills(pages)) {
        return use->away;
    }
    if (use->idle != NULL) {
        bytes = use->idle;
        use->block = changed ? rb_pages_spill_write(&pages->home->spill, bytes) : 0;
        if (changed && use->block == 0) {
            return false;
        }
        rb_ahead_keep(pages, page, bytes);
        use->idle = NULL;
        use->away = true;
        count_away(pages, 1);
        pages->home->drops++;
        give_memory(pages, page, bytes, true);
    } else if (bytes != NULL) {
        use->idle = bytes;
        pages->page[page].bytes = NULL;
    }
    return use->away;
}

bool rb_pages_relieve(struct rb_pages *pages, uint32_t looks)
{
    const struct rb_pages_home *home = pages->home;
    if ((pages->durable == 0 && !rb_pages_spills(pages)) || pages->lost) {
        return true;
    }
    const uint64_t writes_end = home->spill.writes + SPILLS_MAX;
    for (; looks > 0 && home->bytes > home->limit_bytes && home->spill.writes < writes_end;
         looks--) {
        if (pages->hand >= pages->page_count) {
            pages->hand = 0;
            return true;
        }
        (void)rb_pages_pass(pages, pages->hand++);
    }
    return false;
}

void rb_pages_make_room(struct rb_pages *pages)
{
    uint32_t looks = pages->fetched * LOOKS;
    pages->fetched = 0;
    if (rb_pages_relieve(pages, looks)) {
        (void)rb_pages_relieve(pages, looks);
    }
}

struct rb_pages *rb_pages_enter_slowly(struct rb_pages *pages)
{
    if (pages->entered) {
        return NULL; /* inside another call, which ends with this one */
    }
    if (pages->fetched != 0) {
        rb_pages_make_room(pages);
    }
    pages->entered = true;
    return pages;
}
