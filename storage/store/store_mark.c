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

/* Invariants 1 and 2. */
static bool is_other_known(const struct store_opening *o)
{
    const struct checkpoint_header *const newest = &o->views[o->chosen].header;
    const struct slot_view *const other = &o->views[1 - o->chosen];
    return newest->marks && !other->damaged &&
           (other->marked ? o->mark.seed == newest->seed && o->mark.newest == newest->table_checksum
                          : other->valid && other->first_holds);
}

static bool read_other_entry(const struct slot_view *other, uint32_t page,
                             struct checkpoint_page *ret_entry)
{
    if (page >= other->header.page_count) {
        return false;
    }
    struct rb_reader reader = rb_reader_over(rb_slice_of(
        other->table + (size_t)page * CHECKPOINT_PAGE_ENTRY_BYTES, CHECKPOINT_PAGE_ENTRY_BYTES));
    return rb_checkpoint_read_page(&reader, ret_entry) == RB_OK;
}

bool rb_store_other_has(const struct store_opening *o, uint32_t page,
                        const struct checkpoint_page *entry)
{
    const struct slot_view *const other = &o->views[1 - o->chosen];
    struct checkpoint_page copy;
    return is_other_known(o) &&
           (other->marked ? !rb_checkpoint_marked(&o->mark, page)
                          : read_other_entry(other, page, &copy) && copy.len == entry->len &&
                                copy.checksum == entry->checksum);
}

enum rb_err rb_store_know_other(struct rb_msgstore *store)
{
    const struct store_opening *o = store->opening;
    const struct slot_view *other = &o->views[1 - o->chosen];
    if (!is_other_known(o)) {
        return RB_OK;
    }
    struct store_slot *from = &store->slots[o->chosen];
    struct store_slot *slot = &store->slots[1 - o->chosen];
    slot->pages = rb_alloc(store->home->budget, from->page_count * sizeof(*slot->pages));
    if (slot->pages == NULL) {
        return RB_ERR_MEMORY;
    }
    slot->page_count = slot->page_cap = from->page_count;
    slot->freeze = from->freeze - 1;
    for (uint32_t page = 0; page < from->page_count; page++) {
        struct checkpoint_page *const entry = &slot->pages[page];
        const bool is_shared = rb_store_other_has(o, page, &from->pages[page]);
        *entry = from->pages[page];
        if (other->marked ? !is_shared : !read_other_entry(other, page, entry)) {
            entry->hole_blocks = 0;
        }
        entry->is_full_bulk = from->pages[page].is_full_bulk;
        if (!is_shared) {
            rb_index_load_changed(store->index, page);
        }
    }
    return RB_OK;
}
