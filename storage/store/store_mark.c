/* store_mark.c - determines after a restart which pages of the newest checkpoint are valid in the
 * older file as well.
 *
 *   writing:  mark with the pages to overwrite --> sync --> pages ... --> header in its place
 *             (store_checkpoint.c)
 *   opening:  the file has a mark: all other pages are valid
 *             the file has a header: pages that both tables describe alike are valid
 *
 * So the first checkpoint after a start writes only changed pages, like any other. If it had to
 * write the whole index, the log would grow meanwhile, and the next start after a kill would take
 * longer.
 *
 * 1. This works only if the newest checkpoint promises a mark before the other file is overwritten
 *    (header.marks). A server that writes no marks refuses such a checkpoint, so none has changed
 *    the files since.
 * 2. A mark is valid together with the checkpoint whose table checksum it has. A repeated attempt
 *    marks all pages that earlier attempts marked.
 */
#include <string.h>

#include "storage/store/store_opening.h"

/* Replaces the newest checkpoint's `entry` by that of the other table. False: it describes another content. */
static bool take_entry(const struct slot_view *other, uint32_t page, struct checkpoint_page *entry)
{
    if (page >= other->header.page_count) {
        entry->hole_blocks = 0;
        return false;
    }
    const struct checkpoint_page newest = *entry;
    struct rb_reader reader = rb_reader_over(rb_slice_of(
        other->table + (size_t)page * CHECKPOINT_PAGE_ENTRY_BYTES, CHECKPOINT_PAGE_ENTRY_BYTES));
    return rb_checkpoint_read_page(&reader, entry) == RB_OK && entry->len == newest.len &&
           entry->checksum == newest.checksum;
}

enum rb_err rb_store_know_other(struct rb_msgstore *store)
{
    const struct store_opening *o = store->opening;
    const struct slot_view *newest = &o->views[o->chosen];
    const struct slot_view *other = &o->views[1 - o->chosen];
    bool marked = other->marked && o->mark.seed == newest->header.seed &&
                  o->mark.newest == newest->header.table_checksum;
    bool whole = !other->marked && other->valid && other->first_holds;
    if (!newest->header.marks || other->damaged || (!marked && !whole)) {
        return RB_OK;
    }
    struct store_slot *from = &store->slots[o->chosen];
    struct store_slot *slot = &store->slots[1 - o->chosen];
    slot->pages = rb_alloc(store->home->budget, from->page_count * sizeof(*slot->pages));
    if (slot->pages == NULL) {
        return RB_ERR_MEMORY;
    }
    memcpy(slot->pages, from->pages, from->page_count * sizeof(*slot->pages));
    slot->page_count = slot->page_cap = from->page_count;
    slot->freeze = from->freeze - 1;
    for (uint32_t page = 0; page < from->page_count; page++) {
        const bool overwritten = marked && rb_checkpoint_marked(&o->mark, page);
        if (overwritten) {
            slot->pages[page].hole_blocks = 0;
        }
        if (overwritten || (!marked && !take_entry(other, page, &slot->pages[page]))) {
            rb_index_load_changed(store->index, page);
        }
    }
    return RB_OK;
}
