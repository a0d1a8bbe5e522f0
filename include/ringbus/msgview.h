/* msgview.h - a frozen view of a message store, for copying the store to another server
 * (docs/internals/storage.md).
 *
 *   begin() -> VIEWED -> file(), read() -> READ ... -> end()
 *
 * A view is a checkpoint in a file of its own, and the segments that it refers to. The store goes on
 * meanwhile: it writes other checkpoints, and removes none of these segments. Files with the same
 * names and bytes in another directory are a store that rb_msgstore_open() takes.
 *
 * A store has one view at a time. It ends with end(), or with the store.
 */
#pragma once

#include "ringbus/msgstore.h"

/** Longest name of a file, with its NUL. */
#define RB_MSGVIEW_NAME_MAX 32u
#define RB_MSGVIEW_BYTES_MAX (512u << 10)

struct rb_msgview_file {
    /* Two views of a store with the same serial and version have the same bytes, up to the end of the shorter
     * file. Serial 0: the checkpoint, which is another one in each view. */
    uint64_t serial;
    uint32_t version;
    char name[RB_MSGVIEW_NAME_MAX]; /* in the copy's directory */
    uint64_t bytes; /* a multiple of RB_DISK_ALIGN; pages that are all zero may be holes */
};

/**
 * Begins a view of the store's present state, as rb_msgstore_checkpoint() does; RB_MSGSTORE_VIEWED
 * follows. RB_ERR_BUSY: there is one, or a checkpoint is being written. RB_ERR_MISSING: the store has
 * no checkpoint yet. RB_ERR_INVALID: a memory store. RB_ERR_LIMIT. RB_ERR_MEMORY. RB_ERR_IO: the store has yet to
 * move messages out of a file that failed.
 */
[[nodiscard]] enum rb_err rb_msgview_begin(struct rb_msgstore *store, uint64_t index,
                                           struct rb_slice blob);
/** Files of the view; 0: there is none, or it is being written. */
uint32_t rb_msgview_files(const struct rb_msgstore *store);
struct rb_msgview_file rb_msgview_file(const struct rb_msgstore *store, uint32_t number);
/**
 * Reads a range of a file, aligned like every read of a disk and at most RB_MSGVIEW_BYTES_MAX long.
 * RB_MSGSTORE_VIEW_READ follows; its `err` is RB_ERR_MISSING when the store has lost the file. One at a
 * time: RB_ERR_BUSY.
 */
[[nodiscard]] enum rb_err rb_msgview_read(struct rb_msgstore *store, uint32_t number,
                                          uint64_t offset, uint32_t len);
/** What was read last, valid until the next read and the view's end; zeroes after an error and behind the file's end. */
struct rb_slice rb_msgview_bytes(const struct rb_msgstore *store);
/** Lets go of the view; VIEWED follows even so if it did not yet. Harmless without a view. */
void rb_msgview_end(struct rb_msgstore *store);
