/* store_slot.c - writes the pages of the index and the table of segments into the slot file of a
 * checkpoint. */
#include "storage/store/store_writing.h"

#include <string.h>

#include "storage/store/store_inside.h"
#include "storage/store/store_opening.h"

enum rb_err rb_store_room_for_pages(struct rb_msgstore *store, struct store_slot *slot,
                                    uint32_t count)
{
    if (count <= slot->page_cap) {
        return RB_OK;
    }
    uint32_t cap = slot->page_cap * 2 > count ? slot->page_cap * 2 : count;
    struct checkpoint_page *grown = rb_realloc(
        store->home->budget, slot->pages, slot->page_cap * sizeof(*grown), cap * sizeof(*grown));
    if (grown == NULL) {
        return RB_ERR_MEMORY;
    }
    slot->pages = grown;
    slot->page_cap = cap;
    return RB_OK;
}

bool rb_store_page_needed(struct rb_msgstore *store, struct store_writing *w, uint32_t page)
{
    struct store_slot *slot = &store->slots[w->slot];
    return w->fresh_pages || page >= slot->page_count ||
           rb_index_frozen_changed(store->index, page, w->since);
}

static struct store_piece *free_piece(struct rb_msgstore *store, struct store_writing *w)
{
    for (uint32_t i = 0; i < PIECES; i++) {
        struct store_piece *piece = &w->pieces[i];
        if (!piece->op.in_flight) {
            if (piece->bytes == NULL) {
                uint32_t count = w->header.page_count;
                piece->cap = (count < PIECE_PAGES ? count : PIECE_PAGES) * RB_PAGE_BYTES;
                piece->bytes = rb_store_take_aligned(store->home, piece->cap);
            }
            return piece->bytes == NULL ? NULL : piece;
        }
    }
    return NULL;
}

/* Copies a frozen page; *ret_len: its length without the zeroes at the end. False, with an error:
 * the page cannot be read. */
static bool copy_page(struct rb_msgstore *store, struct store_writing *w, uint32_t number,
                      uint8_t *to, uint32_t *ret_len)
{
    /* this file is being rewritten, so it needs all pages */
    if (rb_index_frozen_away(store->index, number)) {
        bool again = false;
        memset(to, 0, RB_PAGE_BYTES);
        if (rb_store_read_page(store, number, to, &again) != RB_OK) {
            rb_store_writing_fail(store, w, RB_ERR_IO);
            return false;
        }
        if (again) { /* the newest file has a bad copy and is rewritten after this one */
            store->slots[store->newest].freeze = 0;
        }
        *ret_len = rb_checkpoint_page_len(to);
        return true;
    }
    const uint8_t *from = rb_index_frozen_page(store->index, number);
    if (from == NULL) { /* the page changed, and there was no memory for a copy */
        rb_store_writing_fail(store, w, RB_ERR_MEMORY);
        return false;
    }
    *ret_len = rb_checkpoint_page_len(from);
    memcpy(to, from, *ret_len);
    memset(to + *ret_len, 0, RB_PAGE_BYTES - *ret_len);
    return true;
}

/* Writes successive pages with one write. False: the write could not be started. */
static bool write_run(struct rb_msgstore *store, struct store_writing *w, struct store_piece *piece)
{
    struct store_slot *slot = &store->slots[w->slot];
    uint32_t count = 0;
    uint32_t bytes = 0;
    while (w->page + count < w->header.page_count && count < PIECE_PAGES &&
           rb_store_page_needed(store, w, w->page + count)) {
        uint32_t number = w->page + count;
        uint32_t len;
        uint8_t *to = piece->bytes + (size_t)count * RB_PAGE_BYTES;
        if (!copy_page(store, w, number, to, &len)) {
            return false;
        }
        slot->pages[number] =
            (struct checkpoint_page){ len, rb_checkpoint_page_checksum(store->seed, number,
                                                                       rb_slice_of(to, len)) };
        const bool whole = w->wipe_step == WIPE_SLOTS && number + 1 < w->header.page_count;
        bytes = count * RB_PAGE_BYTES + (whole ? RB_PAGE_BYTES : (uint32_t)rb_disk_pad(len));
        count++;
    }
    if (bytes > 0) {
        uint64_t offset = CHECKPOINT_PAGES_AT + (uint64_t)w->page * RB_PAGE_BYTES;
        if (rb_disk_write(store->home->disk, &piece->op, w->file, offset, piece->bytes, bytes) !=
            RB_OK) {
            return false;
        }
        store->op_count++;
        w->pages_in_flight++;
    }
    w->page += count;
    return true;
}

bool rb_store_write_pages(struct rb_msgstore *store, struct store_writing *w, bool *ret_again)
{
    while (w->page < w->header.page_count && !rb_store_page_needed(store, w, w->page)) {
        w->page++;
    }
    if (w->page < w->header.page_count) {
        struct store_piece *piece = free_piece(store, w);
        if (piece != NULL) {
            (void)write_run(store, w, piece);
        } else if (w->pages_in_flight == 0) {
            rb_store_writing_fail(store, w, RB_ERR_MEMORY);
        }
        *ret_again = w->pages_in_flight < PIECES;
        return false;
    }
    return w->pages_in_flight == 0;
}

void rb_store_checkpoint_piece(struct rb_msgstore *store, struct store_piece *piece)
{
    struct store_writing *w = store->writing;
    w->pages_in_flight--;
    if (piece->op.err != RB_OK) {
        store->home->write_errors++;
        rb_store_writing_fail(store, w, piece->op.err);
    }
}

/* Offset of the table: after the last page, which takes only its real length. */
static uint64_t table_offset(const struct store_slot *slot, uint32_t page_count)
{
    if (page_count == 0) {
        return CHECKPOINT_PAGES_AT;
    }
    return CHECKPOINT_PAGES_AT + (uint64_t)(page_count - 1) * RB_PAGE_BYTES +
           rb_disk_pad(slot->pages[page_count - 1].len);
}

void rb_store_complete_table(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *slot = &store->slots[w->slot];
    struct checkpoint_header *h = &w->header;
    struct rb_writer writer =
        rb_writer_over(w->table, (size_t)h->page_count * CHECKPOINT_PAGE_ENTRY_BYTES);
    for (uint32_t i = 0; i < h->page_count; i++) {
        rb_checkpoint_write_page(&writer, &slot->pages[i]);
    }
    struct rb_slice segments = rb_slice_of(writer.at, w->table_len - rb_writer_len(&writer));
    /* holes are known after the data was written */
    for (uint32_t i = 0; i < h->segment_count; i++) {
        rb_checkpoint_set_holes(&segments, w->listed[i]->hole_bytes - w->listed[i]->late_holes);
    }
    h->table_offset = table_offset(slot, h->page_count);
    h->before_index = store->newest >= 0 ? store->slots[store->newest].index : 0;
    rb_checkpoint_sum_begin(w->sum);
    uint64_t end = h->table_offset + rb_disk_pad((size_t)h->table_bytes);
    if (end > slot->file_bytes) {
        store->home->disk_bytes += end - slot->file_bytes;
        slot->file_bytes = end;
    }
}

/* Copies the next `len` bytes of the table into the piece. */
static void fill_piece(struct store_writing *w, size_t len)
{
    size_t at = (size_t)w->table_at, own = at < w->table_len ? w->table_len - at : 0;
    own = own < len ? own : len;
    if (own > 0) {
        memcpy(w->piece, w->table + at, own);
    }
    if (len > own) {
        memcpy(w->piece + own, w->lent.ptr + (at + own - w->table_len), len - own);
    }
    memset(w->piece + len, 0, rb_disk_pad(len) - len);
}

enum rb_err rb_store_write_table(struct rb_msgstore *store, struct store_writing *w)
{
    struct checkpoint_header *h = &w->header;
    if (w->table_at >= h->table_bytes) {
        h->table_checksum = rb_checkpoint_sum_end(w->sum, h);
        memset(w->block, 0, RB_DISK_ALIGN);
        rb_checkpoint_encode(w->block, h);
        return RB_ERR_MISSING;
    }
    uint64_t left = h->table_bytes - w->table_at;
    size_t len = left < w->piece_cap ? (size_t)left : w->piece_cap;
    fill_piece(w, len);
    enum rb_err err =
        rb_disk_write(store->home->disk, &store->op, w->file, h->table_offset + w->table_at,
                      w->piece, (uint32_t)rb_disk_pad(len));
    if (err == RB_OK) {
        rb_checkpoint_sum_add(w->sum, rb_slice_of(w->piece, len));
    }
    return err;
}

enum rb_err rb_store_cut_slot(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *const slot = &store->slots[w->slot];
    const uint64_t end = w->header.table_offset + rb_disk_pad((size_t)w->header.table_bytes);
    if (w->wipe_step != WIPE_SLOTS &&
        (w->viewing || slot->file_bytes < end + end / 8 + 2 * RB_DISK_ALIGN)) {
        return RB_ERR_MISSING;
    }
    const enum rb_err err = rb_disk_resize(store->home->disk, &store->op, w->file, end);
    if (err == RB_OK) {
        store->home->disk_bytes -= slot->file_bytes - end;
        slot->file_bytes = end;
    }
    return err;
}
