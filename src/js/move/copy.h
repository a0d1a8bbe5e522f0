/* copy.h - copies a stream's group from one home's log into another's, where it is marked as moving. */
#pragma once

#include "js/js.h"

#define RB_JS_COPY_RECORDS 512u

/** Belongs to the home that reads. */
struct rb_js_copy {
    uint64_t group;
    uint64_t next;        /* the entry to be read */
    uint32_t state_count; /* that were read */
    bool all_read;
    enum rb_err err;
    struct rb_out records; /* read so far; the owner may take them */
    struct rb_wal_read read;
    struct rb_wal_record found[RB_JS_COPY_RECORDS];
};

/** The copy gets all states, and the entries that the log has behind `through`. */
void rb_js_copy_begin(struct rb_js_copy *copy, const struct rb_js_stream *stream, uint64_t through);
/** RB_OK: `records` has the rest, or at least `bytes`. RB_ERR_BUSY, RB_ERR_FULL: call again after the log's next event. */
[[nodiscard]] enum rb_err rb_js_copy_read(struct rb_js *js, struct rb_js_copy *copy, size_t bytes);
/** Takes a read with the tag RB_JS_READ_MOVE. */
void rb_js_copy_was_read(struct rb_wal_read *read);
/** Also for a zeroed one. */
void rb_js_copy_end(struct rb_js *js, struct rb_js_copy *copy);
/**
 * In the other home: writes a slice of `records` to `*group`, which it chooses if that is 0. RB_OK: all are durable.
 * RB_ERR_BUSY, RB_ERR_FULL: as above.
 */
[[nodiscard]] enum rb_err rb_js_copy_write(struct rb_js *js, uint64_t *group,
                                           struct rb_reader *records);
