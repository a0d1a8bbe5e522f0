/* store_slot.c - writes the pages of the index and the table of segments into the slot file of a
 * checkpoint.
 *
 * 1. A packed page has a write of its own, so that a hole stays behind it.
 * 2. A sparse checkpoint always writes its last page, because the table follows what that takes.
 * 3. A cut takes the second copy of pages that are not in memory. So their first copy is verified before.
 * 4. A wipe leaves no old byte: it cuts the file at its first page, or writes whole pages.
 */
#include "storage/store/store_writing.h"

#include <string.h>

#include "base/number.h"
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

void rb_store_plan_pages(struct rb_msgstore *store, struct store_writing *w)
{
    const struct store_slot *const slot = &store->slots[w->slot];
    const bool wipes = w->wipe_step == WIPE_SLOTS;
    const bool tidies = w->header.sparse && slot->cut_wanted;
    w->packs_pages = w->packs_pages || tidies;
    w->cut_page = wipes && w->packs_pages ? 0 : tidies ? slot->cut_page : STORE_NO_CUT;
    w->fresh_from =
        slot->freeze == 0 || wipes || (slot->sparse && !w->header.sparse) ? 0 : w->cut_page;
    w->since = slot->freeze;
}

bool rb_store_verify_pages(struct rb_msgstore *store, struct store_writing *w)
{
    while ((uint64_t)w->cut_page + w->verified_count < w->header.page_count) {
        const uint32_t page = w->cut_page + w->verified_count++;
        if (!rb_index_frozen_away(store->index, page)) {
            continue;
        }
        if (!rb_store_read_copy(store, store->newest, page)) {
            w->cut_page = STORE_NO_CUT;
            w->packs_pages = w->wipe_step != WIPE_SLOTS;
        }
        return false;
    }
    return true;
}

static enum rb_err cut_file(struct rb_msgstore *store, struct store_writing *w, uint64_t end)
{
    const enum rb_err err = rb_disk_resize(store->home->disk, &store->op, w->file, end);
    if (err == RB_OK) {
        store->slots[w->slot].file_bytes = end;
    }
    return err;
}

enum rb_err rb_store_cut_pages(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *const slot = &store->slots[w->slot];
    const uint64_t end = rb_checkpoint_page_at(w->cut_page);
    const enum rb_err err = end < slot->file_bytes ? cut_file(store, w, end) : RB_ERR_MISSING;
    rb_store_holes_begin(slot, w->header.page_count);
    return err;
}

bool rb_store_page_needed(struct rb_msgstore *store, struct store_writing *w, uint32_t page)
{
    struct store_slot *slot = &store->slots[w->slot];
    return page >= w->fresh_from || page >= slot->page_count ||
           (w->header.sparse && page + 1 == w->header.page_count) ||
           rb_index_frozen_changed(store->index, page, w->since);
}

static uint32_t run_pages_max(const struct store_writing *w)
{
    return w->packs_pages ? 1 : (uint32_t)rb_min(w->header.page_count, PIECE_PAGES);
}

static struct store_piece *free_piece(struct rb_msgstore *store, struct store_writing *w)
{
    for (uint32_t i = 0; i < PIECES; i++) {
        struct store_piece *piece = &w->pieces[i];
        if (!piece->op.in_flight) {
            if (piece->bytes == NULL) {
                piece->cap = run_pages_max(w) * RB_PAGE_BYTES;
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

/* Gives a copied page its form and its entry. Returns the bytes to write. */
static uint32_t shape_page(struct rb_msgstore *store, struct store_writing *w, uint32_t number,
                           uint8_t *bytes, uint32_t len)
{
    struct checkpoint_page *const entry = &store->slots[w->slot].pages[number];
    const bool last = number + 1 == w->header.page_count;
    const uint32_t hole_blocks = last ? CHECKPOINT_PAGE_BLOCKS : entry->hole_blocks;
    *entry = (struct checkpoint_page){
        .len = len,
        .is_full_bulk = rb_index_is_full_bulk(rb_slice_of(bytes, len)),
        .checksum = rb_checkpoint_page_checksum(store->seed, number, rb_slice_of(bytes, len))
    };
    if (w->packs_pages) {
        len = rb_checkpoint_pack(bytes, len, store->home->page_scratch);
        entry->packed_blocks = (uint8_t)(rb_disk_pad(len) / RB_DISK_ALIGN);
        entry->hole_blocks =
            (uint8_t)rb_min(hole_blocks, CHECKPOINT_PAGE_BLOCKS - entry->packed_blocks);
    } else if (w->wipe_step == WIPE_SLOTS && !last) {
        len = RB_PAGE_BYTES;
    }
    w->last_bytes = bytes;
    w->last_len = len;
    return (uint32_t)rb_disk_pad(len);
}

/* Writes successive pages with one write. False: the write could not be started. */
static bool write_run(struct rb_msgstore *store, struct store_writing *w, struct store_piece *piece)
{
    struct store_slot *slot = &store->slots[w->slot];
    uint32_t count = 0;
    uint32_t bytes = 0;
    while (w->page + count < w->header.page_count && count < run_pages_max(w) &&
           rb_store_page_needed(store, w, w->page + count)) {
        uint32_t number = w->page + count;
        uint32_t len;
        uint8_t *to = piece->bytes + (size_t)count * RB_PAGE_BYTES;
        if (!copy_page(store, w, number, to, &len)) {
            return false;
        }
        bytes = count * RB_PAGE_BYTES + shape_page(store, w, number, to, len);
        count++;
    }
    if (bytes > 0) {
        const uint64_t offset = rb_checkpoint_page_at(w->page);
        if (rb_disk_write(store->home->disk, &piece->op, w->file, offset, piece->bytes, bytes) !=
            RB_OK) {
            return false;
        }
        store->op_count++;
        w->pages_in_flight++;
        slot->file_bytes = rb_max(slot->file_bytes, offset + bytes);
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
static uint64_t table_offset(const struct store_slot *slot, const struct store_writing *w)
{
    const struct checkpoint_header *const h = &w->header;
    if (h->page_count == 0) {
        return CHECKPOINT_PAGES_AT;
    }
    const uint32_t last = h->page_count - 1;
    const uint64_t end =
        rb_checkpoint_page_at(last) + (h->sparse ? w->last_len : slot->pages[last].len);
    return h->sparse && end + h->table_bytes <= rb_disk_pad(end) ? end : rb_disk_pad(end);
}

void rb_store_complete_table(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *slot = &store->slots[w->slot];
    struct checkpoint_header *h = &w->header;
    struct rb_writer writer =
        rb_writer_over(w->table, (size_t)h->page_count * CHECKPOINT_PAGE_ENTRY_BYTES);
    for (uint32_t i = 0; i < h->page_count; i++) {
        if (!h->sparse) {
            slot->pages[i].hole_blocks = slot->pages[i].packed_blocks = 0;
        }
        struct checkpoint_page entry = slot->pages[i];
        entry.is_full_bulk = entry.is_full_bulk && h->remote;
        rb_checkpoint_write_page(&writer, &entry);
    }
    struct rb_slice segments = rb_slice_of(writer.at, w->table_len - rb_writer_len(&writer));
    /* holes are known after the data was written */
    for (uint32_t i = 0; i < h->segment_count; i++) {
        rb_checkpoint_set_holes(&segments, w->listed[i]->hole_bytes - w->listed[i]->late_holes);
    }
    h->table_offset = table_offset(slot, w);
    h->before_index = store->newest >= 0 ? store->slots[store->newest].index : 0;
    rb_checkpoint_sum_begin(w->sum);
    slot->file_bytes = rb_max(slot->file_bytes, rb_disk_pad(h->table_offset + h->table_bytes));
}

/* Copies the next `len` bytes of the table into the piece, behind the `shared` end of the last page. */
static void fill_piece(struct store_writing *w, size_t shared, size_t len)
{
    uint8_t *const to = w->piece + shared;
    if (shared > 0) {
        memcpy(w->piece, w->last_bytes + w->last_len - shared, shared);
    }
    size_t at = (size_t)w->table_at, own = at < w->table_len ? w->table_len - at : 0;
    own = own < len ? own : len;
    if (own > 0) {
        memcpy(to, w->table + at, own);
    }
    if (len > own) {
        memcpy(to + own, w->lent.ptr + (at + own - w->table_len), len - own);
    }
    memset(to + len, 0, rb_disk_pad(len) - shared - len);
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
    const size_t shared = h->table_offset % RB_DISK_ALIGN;
    fill_piece(w, shared, len);
    enum rb_err err =
        rb_disk_write(store->home->disk, &store->op, w->file,
                      h->table_offset - shared + w->table_at, w->piece, (uint32_t)rb_disk_pad(len));
    if (err == RB_OK) {
        rb_checkpoint_sum_add(w->sum, rb_slice_of(w->piece + shared, len));
    }
    return err;
}

enum rb_err rb_store_cut_slot(struct rb_msgstore *store, struct store_writing *w)
{
    const uint64_t end = rb_disk_pad(w->header.table_offset + w->header.table_bytes);
    const uint64_t slack = w->packs_pages ? RB_DISK_ALIGN : end / 8 + 2 * RB_DISK_ALIGN;
    const bool is_long = !w->viewing && store->slots[w->slot].file_bytes >= end + slack;
    return is_long || w->wipe_step == WIPE_SLOTS ? cut_file(store, w, end) : RB_ERR_MISSING;
}
