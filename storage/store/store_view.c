/* store_view.c - a frozen view of a store, read by whoever copies the store to another server.
 *
 *   begin -> checkpoint in a file of its own (store_checkpoint.c) -> READY -> reads ...
 *     -> end -> that file is removed
 *
 * 1. A view's checkpoint is never one of the store: opening removes its file.
 * 2. Its segments stay until the view ends, also dead ones. Their bytes up to the end in the view
 *    change only when messages are erased; such a message is then missing in the copy, and its delete
 *    follows in the log.
 * 3. A read of a view is one operation at a time, so it takes little from publishes.
 */
#include "ringbus/msgview.h"

#include <string.h>

#include "storage/store/store_inside.h"
#include "storage/store/store_writing.h"

#define NO_FILE UINT32_MAX

struct view_file {
    uint64_t serial; /* 0: the checkpoint */
    uint64_t bytes;
    uint32_t version;
};
enum view_state { VIEW_WRITING, VIEW_READY, VIEW_ENDING, VIEW_ENDED };

struct store_view {
    struct rb_msgstore *store;
    enum view_state state;
    struct view_file *files;
    uint32_t file_count;
    struct rb_disk_op op;
    struct rb_disk_file *file;
    uint32_t open; /* number of `file` */
    char name[STORE_NAME_BYTES];
    /* the read that was asked for; len 0: none */
    uint32_t number, len, read_len;
    uint64_t offset;
    uint8_t *bytes; /* RB_MSGVIEW_BYTES_MAX */
};

static void file_name(const struct store_view *view, uint32_t number, char out[STORE_FILE_BYTES])
{
    if (number == 0) {
        snprintf(out, STORE_FILE_BYTES, "%s", rb_store_slot_names[STORE_VIEW_SLOT]);
    } else {
        rb_store_serial_name(out, view->files[number].serial);
    }
}

enum rb_err rb_msgview_begin(struct rb_msgstore *store, uint64_t index, struct rb_slice blob)
{
    if (store->view != NULL) {
        return RB_ERR_BUSY;
    }
    struct store_view *view = rb_alloc(store->home->budget, sizeof(*view));
    if (view == NULL) {
        return RB_ERR_MEMORY;
    }
    view->store = store;
    view->open = NO_FILE;
    rb_store_own(store->home, &view->op, STORE_OP_VIEW);
    store->view = view;
    enum rb_err err = RB_ERR_INVALID;
    if (!store->memory) {
        view->bytes = rb_disk_alloc(store->home->disk, RB_MSGVIEW_BYTES_MAX);
        err = view->bytes == NULL ? RB_ERR_MEMORY : rb_store_write_view(store, index, blob);
    }
    if (err != RB_OK) {
        rb_store_view_free(store, true);
    }
    return err;
}

static enum rb_err list_files(struct store_view *view, const struct checkpoint_header *header,
                              struct store_segment **listed)
{
    struct rb_msgstore *store = view->store;
    uint32_t count = 1;
    for (uint32_t i = 0; i < header->segment_count; i++) {
        count += !listed[i]->remote;
    }
    view->files = rb_alloc(store->home->budget, count * sizeof(*view->files));
    if (view->files == NULL) {
        return RB_ERR_MEMORY;
    }
    view->file_count = count;
    view->files[0].bytes = rb_disk_pad(header->table_offset + header->table_bytes);
    for (uint32_t i = 0, file = 1; file < count; i++) {
        struct store_segment *segment = listed[i];
        if (!segment->remote) {
            segment->viewed = true;
            view->files[file++] =
                (struct view_file){ segment->serial, segment->marked_bytes, segment->rewrites };
        }
    }
    return RB_OK;
}

void rb_store_view_written(struct rb_msgstore *store, const struct checkpoint_header *header,
                           struct store_segment **listed, enum rb_err err)
{
    struct store_view *view = store->view;
    err = view->state == VIEW_ENDING ? RB_ERR_CANCELED : err;
    err = err == RB_OK ? list_files(view, header, listed) : err;
    view->state = err == RB_OK ? VIEW_READY : VIEW_ENDING;
    store->viewed_err = err;
    store->viewed_index = header->index;
    rb_store_tell(store, TELL_VIEWED);
}

static bool is_ready(const struct rb_msgstore *store)
{
    return store->view != NULL && store->view->state == VIEW_READY;
}

uint32_t rb_msgview_files(const struct rb_msgstore *store)
{
    return is_ready(store) ? store->view->file_count : 0;
}

struct rb_msgview_file rb_msgview_file(const struct rb_msgstore *store, uint32_t number)
{
    rb_assert(number < rb_msgview_files(store));
    const struct view_file *own = &store->view->files[number];
    struct rb_msgview_file file = { own->serial, own->version, .bytes = own->bytes };
    if (number == 0) { /* the only checkpoint of the copy */
        snprintf(file.name, sizeof(file.name), "%s", rb_store_slot_names[0]);
    } else {
        file_name(store->view, number, file.name);
    }
    return file;
}

enum rb_err rb_msgview_read(struct rb_msgstore *store, uint32_t number, uint64_t offset,
                            uint32_t len)
{
    struct store_view *view = store->view;
    rb_assert(number < rb_msgview_files(store) && len <= RB_MSGVIEW_BYTES_MAX &&
              rb_disk_transfer_fits(offset, view->bytes, len));
    if (view->len > 0 || (store->told & TELL_VIEW_READ) != 0) {
        return RB_ERR_BUSY;
    }
    view->number = number;
    view->offset = offset;
    view->len = view->read_len = len;
    rb_store_wake(store);
    return RB_OK;
}

struct rb_slice rb_msgview_bytes(const struct rb_msgstore *store)
{
    const struct store_view *view = store->view;
    rb_assert(view != NULL && view->len == 0);
    return rb_slice_of(view->bytes, view->read_len);
}

void rb_msgview_end(struct rb_msgstore *store)
{
    if (store->view != NULL && store->view->state < VIEW_ENDING) {
        store->view->state = VIEW_ENDING;
        rb_store_wake(store);
    }
}

/* ---- steps ---- */

static void end_read(struct store_view *view, enum rb_err err)
{
    view->len = 0;
    view->store->view_read_err = err;
    rb_store_tell(view->store, TELL_VIEW_READ);
}

static void close_file(struct store_view *view)
{
    if (view->file != NULL) {
        rb_disk_close(view->store->home->disk, view->file);
        view->file = NULL;
    }
    view->open = NO_FILE;
}

/* Starts what the read needs next. RB_ERR_FULL: try later. */
static enum rb_err start_view_read(struct store_view *view)
{
    struct rb_disk *disk = view->store->home->disk;
    if (view->file != NULL && view->open == view->number) {
        return rb_disk_read(disk, &view->op, view->file, view->offset, view->bytes, view->len);
    }
    char file[STORE_FILE_BYTES];
    close_file(view);
    file_name(view, view->number, file);
    rb_store_file_name(view->store, view->name, file);
    return rb_disk_open(disk, &view->op, view->name, 0);
}

static enum rb_err start_remove(struct store_view *view)
{
    close_file(view);
    rb_store_file_name(view->store, view->name, rb_store_slot_names[STORE_VIEW_SLOT]);
    return rb_disk_remove(view->store->home->disk, &view->op, view->name);
}

static void release(struct rb_msgstore *store)
{
    for (uint32_t i = 0; i < store->segment_count; i++) {
        store->segments[i]->viewed = false;
    }
    for (struct rb_list *at = store->dead.next; at != &store->dead; at = at->next) {
        RB_CONTAINER(at, struct store_segment, dead_link)->viewed = false;
    }
    struct store_slot *slot = &store->slots[STORE_VIEW_SLOT];
    rb_store_slot_uncount(store->home, slot);
    slot->file_bytes = slot->page_count = 0;
}

void rb_store_view_free(struct rb_msgstore *store, bool live)
{
    struct store_view *view = store->view;
    if (view == NULL) {
        return;
    }
    if (live) {
        close_file(view);
    }
    if (view->bytes != NULL) {
        rb_disk_free(store->home->disk, view->bytes, RB_MSGVIEW_BYTES_MAX);
    }
    rb_free(store->home->budget, view->files, view->file_count * sizeof(*view->files));
    rb_free(store->home->budget, view, sizeof(*view));
    store->view = NULL;
}

bool rb_store_view_step(struct rb_msgstore *store)
{
    struct store_view *view = store->view;
    if (view == NULL || view->op.in_flight || view->state == VIEW_WRITING) {
        return false;
    }
    if (view->state == VIEW_ENDED) {
        release(store);
        rb_store_view_free(store, true);
        return true; /* dead segments may go */
    }
    enum rb_err err;
    if (view->state == VIEW_READY) {
        if (view->len == 0) {
            return false;
        }
        err = start_view_read(view);
    } else {
        if (view->len > 0) {
            end_read(view, RB_ERR_CANCELED);
        }
        if (store->writing != NULL && store->writing->viewing) {
            return false; /* its end wakes the store */
        }
        err = start_remove(view);
    }
    store->op_count += err == RB_OK;
    return err != RB_OK;
}

void rb_store_view_done(struct rb_disk_op *op)
{
    struct store_view *view = RB_CONTAINER(op, struct store_view, op);
    struct rb_msgstore *store = view->store;
    store->op_count--;
    rb_store_wake(store);
    if (op->kind == RB_DISK_OPEN && op->err == RB_OK) {
        view->file = op->file;
        view->open = view->number;
        return;
    }
    if (op->kind == RB_DISK_REMOVE) { /* one that cannot be removed goes when the store is opened */
        view->state = VIEW_ENDED;
        return;
    }
    if (view->len == 0 || store->state != STORE_READY) {
        return;
    }
    size_t good = op->kind == RB_DISK_READ && op->err == RB_OK ? (size_t)op->size : 0;
    memset(view->bytes + good, 0, view->len - good);
    end_read(view, op->err);
}
