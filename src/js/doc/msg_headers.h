/* msg_headers.h - headers of a published message that concern its stream, found in one pass; and
 * changes of a header block. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/out.h"
#include "ringbus/slice.h"

/** Indexes into rb_js_headers.value. */
enum rb_js_header {
    RB_JS_H_MSG_ID,
    RB_JS_H_EXPECTED_STREAM,
    RB_JS_H_EXPECTED_LAST_SEQ,
    RB_JS_H_EXPECTED_SUBJECT_SEQ,
    RB_JS_H_EXPECTED_SUBJECT_SEQ_SUBJECT,
    RB_JS_H_EXPECTED_MSG_ID,
    RB_JS_H_ROLLUP,
    RB_JS_H_TTL,
    RB_JS_H_INCR,
    RB_JS_H_SCHEDULE,
    RB_JS_H_SCHEDULE_NEXT,
    RB_JS_H_SCHEDULE_TARGET,
    RB_JS_H_SCHEDULE_SOURCE,
    RB_JS_H_SCHEDULE_TTL,
    RB_JS_H_SCHEDULE_ROLLUP,
    RB_JS_H_SCHEDULE_ZONE,
    RB_JS_H_SCHEDULER,
    RB_JS_H_STREAM_SOURCE,
    RB_JS_H_BATCH_ID,
    RB_JS_H_BATCH_SEQUENCE,
    RB_JS_H_BATCH_COMMIT,
    RB_JS_H_MARKER_REASON,
    RB_JS_H_KV_OPERATION,
    RB_JS_H_API_LEVEL,
    RB_JS_H_REQUEST_INFO,
    RB_JS_H_COUNT,
};

/**
 * Headers found in a block. Values are trimmed on the left. Empty values count as absent, as in
 * nats-server, except those of Nats-Batch-Commit and Nats-Schedule-Time-Zone. The first line with a
 * name counts.
 */
struct rb_js_headers {
    uint32_t found; /* bit per enum rb_js_header */
    struct rb_slice value[RB_JS_H_COUNT];
};

/** Finds the headers in `block`, which may be empty. */
void rb_js_headers_scan(struct rb_slice block, struct rb_js_headers *ret_headers);
static inline bool rb_js_headers_has(const struct rb_js_headers *headers, enum rb_js_header which)
{
    return (headers->found >> which & 1) != 0;
}
/** Reads a number as nats-server does; UINT64_MAX if `value` is not all digits. */
uint64_t rb_js_header_number(struct rb_slice value);

#define RB_JS_TTL_NEVER INT64_MAX
/**
 * Reads Nats-TTL, in ns: "never", a duration of at least a second (cut to seconds), or seconds.
 * False: invalid.
 */
bool rb_js_ttl_parse(struct rb_slice value, int64_t *ret_ns);

/**
 * Removes what is not stored: the status text after "NATS/1.0", and Nats-Request-Info. True if that
 * changes the block: then out[cap >= block.len] has the result, *ret_len long (0: nothing is left).
 */
bool rb_js_headers_clean(struct rb_slice block, const struct rb_js_headers *headers, uint8_t *out,
                         size_t *ret_len);
/**
 * Copies the block without status text and without lines that begin with `begin` into out[cap >=
 * block.len]; returns the length, 0: nothing is left.
 */
size_t rb_js_headers_without(struct rb_slice block, struct rb_slice begin, uint8_t *out,
                             size_t cap);
/**
 * Writes the lines of the block, each with its CRLF, but those on which a stream would act and those that begin with
 * `begin`. They take block.len + 2 bytes at most.
 */
void rb_js_headers_write_inert(struct rb_writer *out, struct rb_slice block, struct rb_slice begin);
/** Adds a block with only the lines that rb_js_headers_scan() looks at; nothing if there are none. */
void rb_js_headers_write_known(struct rb_out *out, struct rb_slice block);
