/* pages_cache.c - keeps only as many bulk pages in memory as are in use, however much room there is.
 *
 *   durable, or read again --> end of the home's queue --> front, while the queue is too long
 *     --> used since its last turn: to the end; otherwise dropped
 *
 * 1. A *bulk* page has only large blocks: those of the table by sequence, and full chunks of
 *    postings. Their number grows with the messages. Pages with small blocks, which include the
 *    whole subject tree, are not cached: they stay as long as the home is within its limit.
 * 2. The queue may hold `cache_pages`, and one more for each page that was read for a reader of
 *    messages, or for the second time. So writing and removing never make it longer. The store's
 *    cache takes the addition back when it needs the memory.
 * 3. A page is in the queue at most once (use.queued). An entry is checked at the front, and removed
 *    if its page changed or left meanwhile; so every entry ends after two turns without a use.
 */
#include "storage/index/pages_inside.h"

#define BULK_BYTES 2040u /* smallest block of a bulk page */
#define LOOKS_MAX 256u   /* entries in a call */
#define DROPS_MAX 32u    /* of which so many may drop their page, some 10 us each */

struct cached {
    struct rb_list link;
    struct rb_pages *pages;
    uint32_t page;
};

static bool has_bulk_frames(const uint8_t *bytes, bool allows_free)
{
    for (size_t at = 0; at < RB_PAGE_BYTES; at += RB_PAGES_FRAME_BYTES) {
        const uint32_t class_plus = ((const struct rb_pages_frame *)(bytes + at))->class_plus;
        if (class_plus == 0 ? !allows_free
                            : class_plus > RB_PAGES_CLASSES ||
                                  rb_pages_class_bytes[class_plus - 1] < BULK_BYTES) {
            return false;
        }
    }
    return true;
}

bool rb_pages_is_bulk(const uint8_t *bytes)
{
    return has_bulk_frames(bytes, true);
}

bool rb_index_is_full_bulk(struct rb_slice page)
{
    return page.len > RB_PAGE_BYTES - RB_PAGES_FRAME_BYTES && has_bulk_frames(page.ptr, false);
}

static bool may_leave(const struct rb_pages *pages, uint32_t page)
{
    const uint8_t *idle = pages->use[page].idle;
    const uint8_t *bytes = idle != NULL ? idle : pages->page[page].bytes;
    return bytes != NULL && !pages->lost && pages->page[page].stamp <= pages->durable &&
           rb_pages_is_bulk(bytes);
}

/* ---- the queue ---- */

static void enqueue(struct rb_pages *pages, uint32_t page)
{
    if (pages->use[page].queued || !may_leave(pages, page)) {
        return;
    }
    struct cached *cached = rb_alloc(pages->budget, sizeof(*cached));
    if (cached == NULL) {
        return; /* the page stays until the home exceeds its limit */
    }
    *cached = (struct cached){ .pages = pages, .page = page };
    rb_list_append(&pages->home->queue, &cached->link);
    pages->home->queued++;
    pages->use[page].queued = true;
}

static void dequeue(struct rb_pages_home *home, struct cached *cached)
{
    rb_list_remove(&cached->link);
    home->queued--;
    rb_free(cached->pages->budget, cached, sizeof(*cached));
}

void rb_pages_set_durable(struct rb_pages *pages, uint64_t durable)
{
    uint64_t before = pages->durable;
    pages->durable = durable;
    for (uint32_t page = 0; page < pages->page_count && durable > before; page++) {
        if (pages->page[page].stamp > before) {
            enqueue(pages, page);
        }
        if (pages->page[page].stamp <= durable) {
            rb_pages_spill_free(pages, &pages->use[page].block);
        }
    }
}

void rb_pages_cache_read(struct rb_pages *pages, uint32_t page)
{
    struct rb_pages_home *home = pages->home;
    struct rb_page_use *use = &pages->use[page];
    if (use->was_read && home->queued >= home->cache_pages + home->more_pages) {
        home->more_pages++;
    }
    use->was_read = true;
    enqueue(pages, page);
}

void rb_pages_cache_forget(struct rb_pages *pages)
{
    struct rb_pages_home *home = pages->home;
    struct rb_list *next;
    for (struct rb_list *at = home->queue.next; at != &home->queue; at = next) {
        struct cached *cached = RB_CONTAINER(at, struct cached, link);
        next = at->next;
        if (cached->pages == pages) {
            dequeue(home, cached);
        }
    }
}

/* ---- once a turn ---- */

static void look_at_front(struct rb_pages_home *home)
{
    struct cached *cached = RB_CONTAINER(home->queue.next, struct cached, link);
    struct rb_pages *pages = cached->pages;
    uint32_t page = cached->page;
    /* otherwise the entry is of a region that a clear has replaced */
    if (page < pages->use_cap && pages->use[page].queued) {
        if (page < pages->page_count && may_leave(pages, page) && !rb_pages_pass(pages, page)) {
            rb_list_remove(&cached->link);
            rb_list_append(&home->queue, &cached->link);
            return;
        }
        pages->use[page].queued = false;
    }
    dequeue(home, cached);
}

void rb_pages_home_keep_less(struct rb_pages_home *home, uint64_t count)
{
    const uint64_t kept = rb_pages_home_kept(home);
    home->more_pages = kept > count ? kept - count : 0;
}

void rb_pages_home_trim(struct rb_pages_home *home)
{
    uint64_t drops_end = home->drops + DROPS_MAX;
    for (uint32_t looks = 0;
         looks < LOOKS_MAX && home->drops < drops_end && rb_pages_home_crowded(home); looks++) {
        look_at_front(home);
    }
}
