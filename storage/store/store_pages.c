/* store_pages.c - reads the pages of a checkpoint, many at a time, into an index.
 *
 * 1. A failed read is repeated up to eight times; a page with a wrong checksum ends the loading.
 * 2. A store with remote messages may have far more pages than its disk has messages. It leaves full bulk pages unread
 *    if both files have them, since either copy then repairs the other when the page is needed.
 */
#include <string.h>

#include "base/number.h"
#include "storage/store/store_opening.h"

#define READ_PIECE_PAGES (STORE_PIECE_BYTES / RB_PAGE_BYTES)

/* Invariant 2. Until a page is read, only an unread one counts as full bulk. */
void rb_store_skip_pages(struct store_opening *o)
{
    for (uint32_t page = 0; page < o->views[o->chosen].header.page_count; page++) {
        struct checkpoint_page *const entry = &o->pages[page];
        entry->is_full_bulk = entry->is_full_bulk && !o->reads_all &&
                              rb_index_load_page(o->index, page) == NULL &&
                              rb_store_other_has(o, page, entry);
        if (entry->is_full_bulk) {
            rb_index_load_unread(o->index, page);
        }
    }
}

static uint32_t run_bytes(const struct store_opening *o, uint32_t first, uint32_t count)
{
    return (count - 1) * RB_PAGE_BYTES + (uint32_t)rb_disk_pad(o->pages[first + count - 1].len);
}

/* Starts the read of a piece, for the first time or again. False: not now. */
static bool read_piece(struct rb_msgstore *store, struct store_piece *piece)
{
    struct store_opening *o = store->opening;
    if (rb_disk_read(store->home->disk, &piece->op, o->views[o->chosen].file,
                     rb_checkpoint_page_at(piece->first), piece->bytes,
                     run_bytes(o, piece->first, piece->count)) != RB_OK) {
        return false;
    }
    store->op_count++;
    o->in_flight++;
    return true;
}

/* Takes a page of `len` bytes and zeroes; `bytes` has room for all of it. */
static void take_page(struct store_opening *o, uint32_t page, uint8_t *bytes, uint32_t len)
{
    uint8_t *to = rb_index_load_page(o->index, page);
    o->pages[page].is_full_bulk = rb_index_is_full_bulk(rb_slice_of(bytes, len));
    if (to != NULL) {
        memcpy(to, bytes, len); /* the rest is zero, and takes no memory while it is untouched */
        return;
    }
    memset(bytes + len, 0, RB_PAGE_BYTES - len);
    o->bad_pages = !rb_index_load_away(o->index, page, bytes) || o->bad_pages;
}

/* Reads successive pages. True: at the end, or it has to wait. */
static bool read_run(struct rb_msgstore *store, struct store_piece *piece)
{
    struct store_opening *o = store->opening;
    const uint32_t most =
        (uint32_t)rb_min(o->views[o->chosen].header.page_count - o->page, READ_PIECE_PAGES);
    uint32_t count = 0;
    while (count < most && !o->pages[o->page + count].is_full_bulk) {
        count++;
    }
    if (count == 0) {
        o->page++;
        return false;
    }
    if (piece->bytes == NULL) {
        piece->cap = most * RB_PAGE_BYTES; /* no later run has more pages */
        piece->bytes = rb_store_take_aligned(store->home, piece->cap);
    }
    if (piece->bytes == NULL) {
        o->err = o->in_flight == 0 ? RB_ERR_MEMORY : o->err;
        return true;
    }
    if (run_bytes(o, o->page, count) == 0) { /* one page of nothing but zeroes */
        take_page(o, o->page, piece->bytes, 0);
        o->page++;
        return false;
    }
    piece->first = o->page;
    piece->count = count;
    piece->tries = 0;
    if (!read_piece(store, piece)) {
        return true;
    }
    o->page += count;
    return false;
}

void rb_store_open_piece(struct rb_msgstore *store, struct store_piece *piece)
{
    struct store_opening *o = store->opening;
    o->in_flight--;
    if (piece->op.err != RB_OK) {
        o->bad_pages = o->bad_pages || ++piece->tries >= STORE_OPEN_TRIES;
        return; /* rb_store_read_pages() tries again */
    }
    piece->tries = 0;
    for (uint32_t i = 0; i < piece->count && !o->bad_pages; i++) {
        const struct checkpoint_page *entry = &o->pages[piece->first + i];
        const size_t at = (size_t)i * RB_PAGE_BYTES;
        uint8_t *const from = piece->bytes + at;
        if (!rb_store_check_page(store, piece->first + i, entry, from,
                                 piece->op.size > at ? piece->op.size - at : 0)) {
            o->bad_pages = true;
            return;
        }
        take_page(o, piece->first + i, from, entry->len);
    }
}

bool rb_store_read_pages(struct rb_msgstore *store)
{
    struct store_opening *o = store->opening;
    const struct slot_view *view = &o->views[o->chosen];
    for (uint32_t i = 0; i < STORE_PIECES && !o->bad_pages; i++) {
        struct store_piece *piece = &o->pieces[i];
        while (!piece->op.in_flight && (piece->tries > 0 || o->page < view->header.page_count)) {
            if (piece->tries > 0 ? !read_piece(store, piece) : read_run(store, piece)) {
                return true;
            }
        }
    }
    return false;
}
