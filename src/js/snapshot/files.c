/* files.c - writes the files of a snapshot, one after the other, and opens them as a store.
 *
 *   a piece: file opened --> as long as it will be --> pages that are not zero
 *     --after the last piece--> sync, while the next file is written --> closed
 *
 * Whatever fails, the whole snapshot is given up: after a failed write the file's content is unknown.
 */
#include <stdio.h>
#include <string.h>

#include "js/snapshot/inside.h"

/* Writes the next pages of a piece that are not zero. RB_ERR_MISSING: there are none. */
static enum rb_err write_pages(struct rb_js_receiving *receiving, struct snapshot_piece *piece)
{
    const uint64_t *pages = piece->frame.pages;
    uint32_t page = piece->at / RB_DISK_ALIGN, end = piece->len / RB_DISK_ALIGN;
    while (page < end && (pages[page / 64] >> page % 64 & 1) == 0) {
        page++;
    }
    piece->at = page * RB_DISK_ALIGN;
    uint32_t to = page;
    while (to < end && (pages[to / 64] >> to % 64 & 1) != 0) {
        to++;
    }
    return to == page ? RB_ERR_MISSING
                      : rb_disk_write(receiving->js->disk, &receiving->op, receiving->open,
                                      piece->frame.offset + piece->at, piece->bytes + piece->at,
                                      (to - page) * RB_DISK_ALIGN);
}

/* RB_ERR_FULL: later. */
static enum rb_err start_sync(struct rb_js_receiving *receiving)
{
    struct syncing *sync = receiving->syncs;
    while (sync < &receiving->syncs[SYNCS_MAX] && sync->file != NULL) {
        sync++;
    }
    if (sync == &receiving->syncs[SYNCS_MAX]) {
        return RB_ERR_FULL;
    }
    sync->receiving = receiving;
    sync->op.owner = receiving->op.owner;
    enum rb_err err = rb_disk_sync(receiving->js->disk, &sync->op, receiving->open);
    if (err == RB_OK) {
        sync->file = receiving->open;
        receiving->sync_count++;
        receiving->open = NULL;
    }
    return err;
}

static enum rb_err start_piece(struct rb_js_receiving *receiving)
{
    struct rb_disk *disk = receiving->js->disk;
    struct snapshot_piece *piece = &receiving->pieces[receiving->first];
    const struct frame *frame = &piece->frame;
    if (receiving->open == NULL) {
        (void)snprintf(receiving->name, sizeof(receiving->name), "%s/%s", receiving->directory,
                       frame->name);
        receiving->sized = false;
        receiving->cut = receiving->rounds == 0 || frame->offset > 0;
        return rb_disk_open(disk, &receiving->op, receiving->name, RB_DISK_CREATE);
    }
    if (!receiving->sized) { /* what an earlier round left there goes first */
        return rb_disk_resize(disk, &receiving->op, receiving->open,
                              receiving->cut ? frame->bytes : 0);
    }
    enum rb_err err = write_pages(receiving, piece);
    if (err == RB_ERR_MISSING && frame->offset + PIECE_BYTES >= frame->bytes) {
        err = start_sync(receiving);
        return err == RB_OK ? RB_ERR_MISSING : err;
    }
    return err;
}

static void next_piece(struct rb_js_receiving *receiving)
{
    receiving->first = (receiving->first + 1) % PIECES_MAX;
    receiving->count--;
}

static bool open_store(struct rb_js_receiving *receiving)
{
    struct rb_msgstore_options options = { .owner = &receiving->owner,
                                           .directory = receiving->directory };
    if (receiving->store != NULL) {
        return false;
    }
    enum rb_err err = rb_msgstore_open(receiving->js->store_home, &options, &receiving->store);
    if (err != RB_OK && err != RB_ERR_FULL) {
        rb_js_receiving_end(receiving, rb_err_text(err));
    }
    return err == RB_OK;
}

static enum rb_err start(struct rb_js_receiving *receiving)
{
    struct rb_disk *disk = receiving->js->disk;
    switch (receiving->state) {
    case RECEIVING_MAKES:
        if (receiving->has_spare) { /* the log finds a group's store by the highest id */
            rb_js_store_directory(receiving->difference.spare_id, receiving->name);
            return rb_disk_rename(disk, &receiving->op, receiving->name, receiving->directory);
        }
        return rb_disk_make_directory(disk, &receiving->op, receiving->directory);
    case RECEIVING_SYNCS:
        return rb_disk_sync_directory(disk, &receiving->op, receiving->directory);
    case RECEIVING_SYNCS_PARENT:
        return rb_disk_sync_directory(disk, &receiving->op, "streams");
    default:
        return start_piece(receiving);
    }
}

bool rb_js_files_step(struct rb_js_receiving *receiving)
{
    if (receiving->op.in_flight) {
        return false;
    }
    if (receiving->state == RECEIVING_OPENS) {
        return open_store(receiving);
    }
    while (receiving->state != RECEIVING_FILES || receiving->count > 0) {
        enum rb_err err = start(receiving);
        if (err != RB_ERR_MISSING) {
            return err == RB_OK;
        }
        next_piece(receiving); /* that was the last of its pages */
    }
    if (receiving->all_here && receiving->sync_count == 0) {
        receiving->state = RECEIVING_LOOKS;
        receiving->asked_ns = 0;
        receiving->heard_ns = receiving->js->now_ns;
        return true;
    }
    return false;
}

static void synced(struct syncing *sync)
{
    struct rb_js_receiving *receiving = sync->receiving;
    rb_disk_close(receiving->js->disk, sync->file);
    sync->file = NULL;
    receiving->sync_count--;
    if (sync->op.err != RB_OK && receiving->state != RECEIVING_ENDS) {
        rb_js_receiving_end(receiving, rb_err_text(sync->op.err));
    }
}

void rb_js_snapshots_written(struct rb_js *js, struct rb_disk_op *op)
{
    if (op->kind == RB_DISK_SYNC) {
        synced(RB_CONTAINER(op, struct syncing, op));
        return;
    }
    struct rb_js_receiving *receiving = RB_CONTAINER(op, struct rb_js_receiving, op);
    struct snapshot_piece *piece = &receiving->pieces[receiving->first];
    if (op->kind == RB_DISK_OPEN && op->err == RB_OK) {
        receiving->open = op->file;
    }
    if (receiving->state == RECEIVING_ENDS) {
        return;
    }
    if (op->err != RB_OK) {
        rb_js_receiving_end(receiving, rb_err_text(op->err));
        return;
    }
    switch (op->kind) {
    case RB_DISK_MAKE_DIRECTORY:
        receiving->state = RECEIVING_FILES;
        receiving->heard_ns = js->now_ns;
        break;
    case RB_DISK_RENAME:
        receiving->state = RECEIVING_SYNCS_PARENT;
        break;
    case RB_DISK_RESIZE:
        receiving->sized = receiving->cut;
        receiving->cut = true;
        break;
    case RB_DISK_WRITE:
        piece->at += op->len;
        break;
    case RB_DISK_SYNC_DIRECTORY:
        receiving->state++;
        break;
    default:
        break;
    }
}
