/* store_checkpoint.c - writes checkpoints, from which a store can be restored, while the store is
 * in use.
 *
 *   data -> sync of segments -> slot file -> mark -> sync -> directory -> cut -> pages -> table ->
 *   sync -> header -> sync -> second copy -> sync -> reported
 *
 * 1. A checkpoint holds the state at the call: the index is frozen, the table of segments copied,
 *    each block marked up to where it was filled. Later messages go to pages of 4 KiB that the
 *    checkpoint does not know.
 * 2. The header is written when everything that it refers to is durable. Until then the other slot
 *    is the newest checkpoint.
 * 3. Founding: a store writes an empty checkpoint before its first segment file. So segments
 *    without any checkpoint mean damage, not a store that was just created.
 * 4. A header whose write failed may exist nevertheless. It is wiped before its slot is used again;
 *    otherwise it would be the newest header, of a half-written checkpoint. The mark (store_mark.c)
 *    wipes the first copy in any case.
 * 5. After a failed sync the content of a file is unknown: its messages are moved to another file
 *    before the next checkpoint; a slot is rewritten.
 * 6. A checkpoint does not wait for room for its messages, but fails. Otherwise it would keep the
 *    purged ones, and the deletion or the close of its store, waiting on a full disk.
 */
#include <string.h>

#include "storage/store/store_inside.h"
#include "storage/store/store_opening.h"
#include "storage/store/store_writing.h"

#define TABLE_WRITE_BYTES (512u << 10)
#define WRITING_BYTES (512u << 10) /* about what a checkpoint takes */
#define SYNCS_MAX 32u

/* ---- memory ---- */

static void free_writing(struct rb_msgstore *store, struct store_writing *w)
{
    struct rb_msgstore_home *home = store->home;
    if (w->frozen) {
        rb_index_thaw(store->index);
    }
    if (w->file != NULL && store->state == STORE_CLOSING &&
        !home->ending) { /* otherwise the disk has closed it */
        rb_disk_close(home->disk, w->file);
    }
    while (!rb_list_empty(&w->to_sync)) { /* these still need a sync */
        struct rb_list *item = rb_list_pop(&w->to_sync);
        rb_list_append(&store->unsynced, item);
    }
    for (uint32_t i = 0; i < PIECES; i++) {
        rb_store_give_aligned(home, w->pieces[i].bytes, w->pieces[i].cap);
    }
    rb_free(home->budget, w->listed, w->header.segment_count * sizeof(*w->listed));
    rb_free(home->budget, w->table, w->table_len);
    rb_store_give_aligned(home, w->piece, w->piece_cap);
    rb_checkpoint_sum_destroy(w->sum);
    rb_store_give_aligned(home, w->block, CHECKPOINT_PAGES_AT);
    rb_free(home->budget, w, sizeof(*w));
    home->writing_count--;
}

bool rb_msgstore_home_affords_checkpoint(const struct rb_msgstore_home *home)
{
    return !rb_budget_is_short(home->budget, 2) ||
           home->writing_count < rb_budget_left(home->budget) / WRITING_BYTES;
}

void rb_store_writing_free(struct rb_msgstore *store)
{
    if (store->writing != NULL) {
        free_writing(store, store->writing);
    }
    if (store->founding != NULL) {
        free_writing(store, store->founding);
    }
    store->writing = store->founding = NULL;
}

static struct store_writing *create_writing(struct rb_msgstore *store)
{
    struct rb_msgstore_home *home = store->home;
    struct store_writing *w = rb_alloc(home->budget, sizeof(*w));
    if (w == NULL) {
        return NULL;
    }
    home->writing_count++;
    rb_list_init(&w->to_sync);
    for (uint32_t i = 0; i < PIECES; i++) {
        w->pieces[i].store = store;
        rb_store_own(home, &w->pieces[i].op, STORE_OP_PIECE);
    }
    w->block = rb_store_take_aligned(home, CHECKPOINT_PAGES_AT);
    w->sum = rb_checkpoint_sum_create();
    if (w->block == NULL || w->sum == NULL) {
        free_writing(store, w);
        return NULL;
    }
    return w;
}

/* ---- what is to be written ---- */

static bool belongs(const struct store_segment *segment)
{
    return segment->live_count > 0 && (segment->block_count > 0 || segment->remote);
}

/* In the copy that a view makes, staged records are void. */
static void write_segment(struct rb_writer *writer, const struct store_segment *segment,
                          bool viewing)
{
    struct checkpoint_segment entry = { .serial = segment->serial,
                                        .first_seq = segment->first_seq,
                                        .bytes = segment->bytes,
                                        .live_bytes = segment->live_bytes,
                                        .live_count = segment->live_count,
                                        .block_count = segment->block_count,
                                        .packs = segment->packs,
                                        .remote = segment->remote,
                                        .exposed = segment->exposed ||
                                                   (viewing && segment->staged_count > 0) };
    rb_checkpoint_write_segment(writer, &entry);
    for (uint32_t i = 0; i < segment->block_count; i++) {
        uint32_t end = i + 1 < segment->block_count ? segment->starts[i + 1] : segment->bytes;
        rb_write_u16(writer, (uint16_t)((end - segment->starts[i]) / RB_DISK_ALIGN));
    }
}

/* Builds the table, except the entries of pages, which are added when the pages are written. */
static enum rb_err build_table(struct rb_msgstore *store, struct store_writing *w,
                               struct rb_slice blob)
{
    uint64_t bytes = (uint64_t)w->header.page_count * CHECKPOINT_PAGE_ENTRY_BYTES + blob.len;
    for (uint32_t i = 0; i < store->segment_count; i++) {
        if (belongs(store->segments[i])) {
            w->header.packs = w->header.packs || store->segments[i]->packs;
            w->header.remote = w->header.remote || store->segments[i]->remote;
            w->header.segment_count++;
            bytes += CHECKPOINT_SEGMENT_BYTES +
                     (uint64_t)store->segments[i]->block_count * sizeof(uint16_t);
        }
    }
    w->header.blob_bytes = (uint32_t)blob.len;
    w->header.table_bytes = bytes;
    w->lent = blob.len > RB_MSGSTORE_BLOB_COPIED ? blob : rb_slice_of(NULL, 0);
    w->table_len = (size_t)bytes - w->lent.len;
    w->table = w->table_len == 0 ? NULL : rb_alloc(store->home->budget, w->table_len);
    w->piece_cap = bytes < TABLE_WRITE_BYTES ? rb_disk_pad(bytes) : TABLE_WRITE_BYTES;
    w->piece = bytes == 0 ? NULL : rb_store_take_aligned(store->home, w->piece_cap);
    w->listed = rb_alloc(store->home->budget, w->header.segment_count * sizeof(*w->listed));
    if ((w->table == NULL && w->table_len > 0) || (w->piece == NULL && bytes > 0) ||
        (w->listed == NULL && w->header.segment_count > 0)) {
        return RB_ERR_MEMORY;
    }
    size_t skip = (size_t)w->header.page_count * CHECKPOINT_PAGE_ENTRY_BYTES;
    struct rb_writer writer = rb_writer_over(w->table + skip, w->table_len - skip);
    for (uint32_t i = 0, n = 0; i < store->segment_count; i++) {
        if (belongs(store->segments[i])) {
            write_segment(&writer, store->segments[i], w->viewing);
            w->listed[n++] = store->segments[i];
        }
    }
    rb_write_slice(&writer, rb_slice_of(blob.ptr, blob.len - w->lent.len));
    rb_assert(writer.ok);
    return RB_OK;
}

/* Requests the write of everything in the store, and keeps its files. */
static void mark_data(struct rb_msgstore *store, struct store_writing *w)
{
    for (uint32_t i = 0; i < store->segment_count; i++) {
        struct store_segment *segment = store->segments[i];
        if (!belongs(segment)) {
            continue;
        }
        segment->referred = w->header.generation;
        segment->marked_bytes = segment->bytes;
        segment->late_holes = 0;
        for (uint32_t n = 0; n < segment->block_count && segment->behind_bytes > 0; n++) {
            struct store_block *block = segment->blocks[n];
            if (block != NULL && block->wanted > block->written) {
                rb_assert(block->mark == 0);
                block->mark = block->wanted;
                w->marks++;
            }
        }
    }
}

static enum rb_err fail_begin(struct rb_msgstore *store, struct store_writing *w, enum rb_err err)
{
    free_writing(store, w);
    return err;
}

/* Freezes the store, and begins to write that state. */
static enum rb_err begin(struct rb_msgstore *store, uint64_t index, struct rb_slice blob,
                         bool viewing)
{
    struct store_writing *w = create_writing(store);
    if (w == NULL) {
        return RB_ERR_MEMORY;
    }
    enum rb_err err = rb_index_freeze(store->index);
    if (err != RB_OK) {
        return fail_begin(store, w, err);
    }
    w->frozen = true;
    struct rb_msgstore_state state;
    rb_index_state(store->index, &state);
    rb_store_segment_flush(store->open);
    rb_store_segment_flush(store->target);
    w->header = (struct checkpoint_header){ .seed = store->seed,
                                            .generation = store->generation + 1,
                                            .index = index,
                                            .next_serial = store->next_serial,
                                            .first_seq = state.first_seq,
                                            .last_seq = state.last_seq,
                                            .page_count = rb_index_frozen_pages(store->index) };
    w->viewing = viewing;
    w->wipe_step = viewing || store->keeps_places ? WIPE_NONE : store->wipe.step;
    w->header.sparse = store->form != RB_MSGTIDY_PLAIN && (!viewing || store->remote_bytes > 0);
    w->packs_pages =
        w->header.sparse && (store->form == RB_MSGTIDY_PACKED || w->header.page_count == 1);
    w->header.erased = store->wipe.ever;
    w->header.unwiped =
        viewing ? store->wipe.ever
                : store->wipe.due || (store->wipe.step != WIPE_NONE && w->wipe_step != WIPE_LAST);
    w->header.marks = !viewing && w->header.page_count >= CHECKPOINT_MARKED_PAGES;
    err = build_table(store, w, blob);
    if (err != RB_OK) {
        return fail_begin(store, w, err);
    }
    store->generation++;
    w->header.staged = !viewing && rb_store_stage_flag(store);
    w->changes = store->changes;
    mark_data(store, w);
    store->writing = w;
    rb_store_wake(store);
    return RB_OK;
}

enum rb_err rb_msgstore_checkpoint(struct rb_msgstore *store, uint64_t index, struct rb_slice blob)
{
    rb_assert(store->state == STORE_READY && index >= store->last_index);
    if (store->memory || blob.len > RB_MSGSTORE_BLOB_MAX) {
        return store->memory ? RB_ERR_INVALID : RB_ERR_LIMIT;
    }
    if (store->writing != NULL || (store->told & TELL_CHECKPOINTED) != 0) {
        return RB_ERR_BUSY;
    }
    if (store->condemned_count > 0) { /* invariant 5 */
        store->reported_index = index;
        store->reported_err = RB_ERR_IO;
        rb_store_tell(store, TELL_CHECKPOINTED);
        return RB_OK;
    }
    enum rb_err err = begin(store, index, blob, false);
    if (err == RB_OK) {
        store->last_index = index;
        store->saved_blob_bytes = (uint32_t)blob.len;
        if (blob.ptr != store->blob.ptr) { /* else rb_msgmend_save() */
            rb_msgstore_forget_blob(store);
        }
    }
    return err;
}

void rb_msgstore_change_log(struct rb_msgstore *store)
{
    rb_assert(store->state == STORE_READY && store->writing == nullptr);
    store->last_index = store->before_index = store->slots[0].index = store->slots[1].index = 0;
}

enum rb_err rb_store_write_view(struct rb_msgstore *store, uint64_t index, struct rb_slice blob)
{
    rb_assert(store->state == STORE_READY && index >= store->last_index);
    if (store->memory || blob.len > RB_MSGSTORE_BLOB_MAX) {
        return store->memory ? RB_ERR_INVALID : RB_ERR_LIMIT;
    }
    if (store->writing != NULL || (store->told & TELL_CHECKPOINTED) != 0) {
        return RB_ERR_BUSY;
    }
    if (store->newest < 0 || store->condemned_count > 0) {
        return store->newest < 0 ? RB_ERR_MISSING : RB_ERR_IO;
    }
    return begin(store, index, blob, true);
}

void rb_store_found(struct rb_msgstore *store)
{
    bool writes = store->writing != NULL && store->writing->step > WRITE_DATA;
    if (store->founding != NULL || writes || rb_env_now(store->home->env) < store->retry_ns) {
        return; /* a checkpoint past this step founds the store as well */
    }
    struct store_writing *w = create_writing(store);
    if (w == NULL) {
        return; /* the write that needs it will call again */
    }
    w->founding = true;
    w->step = WRITE_OPEN;
    w->header = (struct checkpoint_header){
        .seed = store->seed, .generation = 1, .next_serial = 1, .first_seq = 1
    };
    store->founding = w;
    rb_store_wake(store);
}

/* ---- the end of it ---- */

static void finish(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *slot = &store->slots[w->slot];
    bool good = w->err == RB_OK;
    if (w->file != NULL) {
        rb_disk_close(store->home->disk, w->file);
        w->file = NULL;
    }
    if (w->viewing) {
        slot->page_count = good ? w->header.page_count : 0;
        rb_store_slot_count(store->home, slot);
        store->writing = NULL;
        rb_store_view_written(store, &w->header, w->listed, w->err);
        free_writing(store, w);
        rb_store_wake(store);
        return;
    }
    if (good) {
        store->before_index = store->newest >= 0 ? store->slots[store->newest].index : 0;
        slot->generation = w->header.generation;
        slot->index = w->header.index;
        slot->freeze = slot->kept = w->founding ? 0 : rb_index_freeze_number(store->index);
        slot->page_count = w->header.page_count;
        slot->marks = w->header.marks;
        slot->sparse = w->header.sparse;
        slot->table_checksum = w->header.table_checksum;
        store->newest = w->slot;
        store->founded = true;
        store->changes -= w->changes;
    } else {
        slot->kept = w->step >= WRITE_OPEN ? 0 : slot->kept; /* before, it has no slot */
        slot->doubtful = slot->doubtful || w->step >= WRITE_HEADER;
        rb_store_hold_writes(store->home, w->err);
        store->retry_ns = store->home->retry_ns;
    }
    rb_store_slot_count(store->home, slot);
    rb_store_pages_durable(store);
    if (w->founding) {
        store->founding = NULL;
    } else {
        store->writing = NULL;
        store->reported_index = w->header.index;
        store->reported_err = w->err;
        store->home->checkpoints += good;
        if (good) {
            rb_store_stage_flagged(store, w->header.staged);
            rb_store_wipe_written(store, w->wipe_step);
        }
        rb_store_tell(store, TELL_CHECKPOINTED);
    }
    free_writing(store, w);
    rb_store_wake(store);
}

void rb_store_writing_fail(struct rb_msgstore *store, struct store_writing *w, enum rb_err err)
{
    w->err = w->err == RB_OK ? err : w->err;
    rb_store_wake(store);
}

/* ---- data ---- */

void rb_store_checkpoint_block(struct rb_msgstore *store)
{
    if (store->writing != NULL && store->writing->marks > 0) {
        store->writing->marks--;
        rb_store_wake(store);
    }
}

static void unmark(struct store_writing *w, const struct store_segment *segment)
{
    for (uint32_t i = 0; i < segment->block_count && segment->behind_bytes > 0; i++) {
        struct store_block *const block = segment->blocks[i];
        if (block != NULL && block->mark > 0) {
            block->mark = 0;
            w->marks--;
        }
    }
}

void rb_store_checkpoint_give_up(struct rb_msgstore *store)
{
    struct store_writing *const w = store->writing;
    if (w == NULL || w->step != WRITE_DATA || store->state != STORE_READY) {
        return;
    }
    for (uint32_t i = 0; i < w->header.segment_count; i++) {
        unmark(w, w->listed[i]);
    }
    rb_store_writing_fail(store, w, RB_ERR_SPACE);
}

static void condemn(struct rb_msgstore *store, struct store_segment *segment)
{
    if (segment->staged_count > 0) {
        rb_store_stage_void(store);
    }
    if (segment->dead || segment->condemned) {
        return;
    }
    if (segment->tail != NULL) {
        rb_store_block_close(segment->tail);
    }
    store->open = store->open == segment ? NULL : store->open;
    store->target = store->target == segment ? NULL : store->target;
    segment->sealed = segment->condemned = true;
    store->condemned_count++;
    rb_store_compact_consider(segment);
}

void rb_store_sync_failed(struct rb_msgstore *store, struct store_segment *segment, enum rb_err err)
{
    store->home->write_errors++;
    condemn(store, segment);
    if (store->writing != NULL) {
        rb_store_writing_fail(store, store->writing, err);
    }
}

void rb_store_checkpoint_synced(struct rb_msgstore *store, struct store_segment *segment,
                                enum rb_err err)
{
    if (err != RB_OK) {
        rb_store_sync_failed(store, segment, err);
    }
    if (store->writing != NULL) {
        store->writing->syncs--;
    }
}

/* True: all files are synced. */
static bool sync_segments(struct rb_msgstore *store, struct store_writing *w, bool *ret_again)
{
    if (!w->collected) {
        w->collected = true;
        rb_list_splice(&w->to_sync, &store->unsynced);
    }
    struct rb_list *next;
    for (struct rb_list *at = w->to_sync.next; at != &w->to_sync && w->syncs < SYNCS_MAX;
         at = next) {
        struct store_segment *segment = RB_CONTAINER(at, struct store_segment, unsynced);
        next = at->next;
        if (segment->dead && segment->referred != w->header.generation) {
            rb_list_remove(&segment->unsynced); /* no longer needed */
            continue;
        }
        struct rb_disk_file *file = rb_store_file(segment);
        if (segment->missing) {
            rb_store_writing_fail(store, w, RB_ERR_IO);
            return false;
        }
        if (file == NULL || segment->busy != SEGMENT_IDLE) {
            *ret_again = true;
            continue;
        }
        if (rb_disk_sync(store->home->disk, &segment->op, file) != RB_OK) {
            *ret_again = true;
            break;
        }
        rb_list_remove(&segment->unsynced);
        segment->busy = SEGMENT_SYNCING;
        segment->op_count++;
        store->op_count++;
        w->syncs++;
    }
    return w->syncs == 0 && rb_list_empty(&w->to_sync);
}

/* ---- steps ---- */

static enum rb_err begin_slot(struct rb_msgstore *store, struct store_writing *w)
{
    w->slot = w->viewing ? STORE_VIEW_SLOT : store->newest == 0 ? 1 : 0;
    struct store_slot *slot = &store->slots[w->slot];
    rb_store_plan_pages(store, w);
    if (rb_store_room_for_pages(store, slot, w->header.page_count) != RB_OK) {
        rb_store_writing_fail(store, w, RB_ERR_MEMORY);
        return RB_ERR_MEMORY;
    }
    rb_store_file_name(store, store->name, rb_store_slot_names[w->slot]);
    enum rb_err err = rb_disk_open(store->home->disk, &store->op, store->name, RB_DISK_CREATE);
    return err;
}

/* Replaces the old header, so that the file is read neither as its old checkpoint nor as more than
 * it contains (invariant 4; store_mark.c). */
static enum rb_err write_mark(struct rb_msgstore *store, struct store_writing *w)
{
    bool doubtful = store->slots[w->slot].doubtful;
    bool marks = !w->viewing && store->newest >= 0 && store->slots[store->newest].marks;
    w->marked = marks || doubtful;
    if (!w->marked) {
        return RB_ERR_MISSING;
    }
    memset(w->block, 0, CHECKPOINT_PAGES_AT);
    if (marks) {
        struct checkpoint_mark mark = { .seed = store->seed,
                                        .newest = store->slots[store->newest].table_checksum,
                                        .page_count = w->header.page_count };
        for (uint32_t page = 0; page < mark.page_count; page++) {
            if (rb_store_page_needed(store, w, page)) {
                rb_checkpoint_mark_page(&mark, page);
            }
        }
        rb_checkpoint_encode_mark(w->block, &mark);
    }
    return rb_disk_write(store->home->disk, &store->op, w->file, 0, w->block,
                         doubtful ? CHECKPOINT_PAGES_AT : CHECKPOINT_COPY_BYTES);
}

/* A change during the sync needs another sync. */
static enum rb_err sync_names(struct rb_msgstore *store, bool *changed, const char *directory)
{
    if (!*changed) {
        return RB_ERR_MISSING;
    }
    enum rb_err err = rb_disk_sync_directory(store->home->disk, &store->op, directory);
    *changed = err != RB_OK;
    return err;
}

/* Starts the operation of the step. RB_OK: in flight; RB_ERR_FULL: try later; RB_ERR_MISSING: this
 * step has nothing to do. */
static enum rb_err start_step(struct rb_msgstore *store, struct store_writing *w)
{
    struct rb_disk *disk = store->home->disk;
    switch (w->step) {
    case WRITE_OPEN:
        return begin_slot(store, w);
    case WRITE_MARK:
        return write_mark(store, w);
    case WRITE_MARK_SYNC:
        return w->marked ? rb_disk_sync(disk, &store->op, w->file) : RB_ERR_MISSING;
    case WRITE_DIRECTORY:
        return sync_names(store, &store->names_changed, store->directory);
    case WRITE_PARENT:
        return sync_names(store, &store->parent_changed, store->parent);
    case WRITE_FIRST_CUT:
        return rb_store_cut_pages(store, w);
    case WRITE_TABLE:
        return rb_store_write_table(store, w);
    case WRITE_CUT:
        return rb_store_cut_slot(store, w);
    case WRITE_SLOT_SYNC:
    case WRITE_HEADER_SYNC:
    case WRITE_COPY_SYNC:
        return rb_disk_sync(disk, &store->op, w->file);
    case WRITE_HEADER:
        return rb_disk_write(disk, &store->op, w->file, 0, w->block, RB_DISK_ALIGN);
    case WRITE_COPY:
        return rb_disk_write(disk, &store->op, w->file, CHECKPOINT_COPY_BYTES, w->block,
                             RB_DISK_ALIGN);
    case WRITE_DATA:
    case WRITE_SYNC:
    case WRITE_VERIFY:
    case WRITE_PAGES:
    case WRITE_DONE:
        break;
    }
    rb_unreachable("only steps of one operation");
}

/* Invalidates the old checkpoint of the slot, before its first byte changes. */
static void leave_open(struct rb_msgstore *store, struct store_writing *w)
{
    struct store_slot *slot = &store->slots[w->slot];
    w->file = store->op.file;
    store->names_changed = store->names_changed || store->op.size == 0;
    slot->file_bytes = store->op.size;
    slot->sparse = slot->sparse || w->header.sparse;
    slot->cut_wanted = false;
    slot->generation = 0;
    slot->kept = w->fresh_from == 0 || w->cut_page != STORE_NO_CUT ? 0 : slot->freeze;
    slot->freeze = 0;
}

void rb_store_checkpoint_done(struct rb_msgstore *store, struct rb_disk_op *op)
{
    struct store_writing *w = store->founding != NULL ? store->founding : store->writing;
    w->started = false;
    if (op->err != RB_OK) {
        store->home->write_errors++;
        store->names_changed = store->names_changed || w->step == WRITE_DIRECTORY;
        store->parent_changed = store->parent_changed || w->step == WRITE_PARENT;
        rb_store_writing_fail(store, w, op->err);
        return;
    }
    if (w->step == WRITE_TABLE) {
        w->table_at += op->len;
        return; /* the table may be longer */
    }
    if (w->step == WRITE_OPEN) {
        leave_open(store, w);
    }
    if (w->step == WRITE_MARK_SYNC) {
        store->slots[w->slot].doubtful = false;
    }
    w->step++;
}

static bool step_of(struct rb_msgstore *store, struct store_writing *w)
{
    bool again = false;
    if (w->err == RB_OK && w->marks == 0 && !w->founding && rb_index_lost(store->index)) {
        rb_store_writing_fail(store, w, RB_ERR_IO);
    }
    while (w->err == RB_OK && !w->started && w->step != WRITE_DONE) {
        if (w->step == WRITE_DATA) {
            if (w->marks > 0 || store->erase_count > 0 || store->redo_count > 0) {
                return false;
            }
            w->step++;
        } else if (w->step == WRITE_SYNC) {
            if (!sync_segments(store, w, &again)) {
                break;
            }
            w->step++;
        } else if (w->step == WRITE_VERIFY) {
            if (!rb_store_verify_pages(store, w)) {
                return true;
            }
            w->step++;
        } else if (w->step == WRITE_PAGES) {
            if (!rb_store_write_pages(store, w, &again)) {
                break;
            }
            rb_store_complete_table(store, w);
            w->step++;
        } else {
            enum rb_err err = start_step(store, w);
            if (err == RB_ERR_FULL) {
                return true;
            }
            w->started = err == RB_OK;
            store->op_count += w->started;
            w->step += err == RB_ERR_MISSING;
        }
    }
    bool idle = !w->started && w->marks == 0 && w->pages_in_flight == 0 && w->syncs == 0;
    if (idle && (w->err != RB_OK || w->step == WRITE_DONE)) {
        finish(store, w);
        return true;
    }
    return again;
}

bool rb_store_checkpoint_step(struct rb_msgstore *store)
{
    if (store->founding != NULL) {
        return step_of(store, store->founding);
    }
    return store->writing != NULL && step_of(store, store->writing);
}
