/* header.h - NATS/1.0 message header blocks. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

#define RB_HEADER_STORED_MAX 65535u /* bytes of the block of a message in a stream */

/** Length of the line that begins at `at`, without CRLF; `size` when no CRLF comes. */
static inline size_t rb_header_line_len(const uint8_t *at, size_t size)
{
    size_t i = 0;
    while (i + 1 < size) {
        const uint8_t *cr = memchr(at + i, '\r', size - i - 1);
        if (cr == NULL) {
            return size;
        }
        i = (size_t)(cr - at);
        if (at[i + 1] == '\n') {
            return i;
        }
        i++;
    }
    return size;
}

/**
 * Value of the first line after the status line that begins with exactly `key` and ':', leading
 * blanks trimmed; .ptr is NULL when there is none, and not NULL for an empty value.
 */
struct rb_slice rb_header_get(struct rb_slice block, struct rb_slice key);
/** Begins with "NATS/1.0", ends with an empty line, every line in between has a ':' . */
bool rb_header_valid(struct rb_slice block);
/** Status of the first line ("NATS/1.0 503 text" -> 503), 0 when none. */
uint32_t rb_header_status(struct rb_slice block);
/**
 * Writes `block` with `key` set to `value`: replaces its first line and drops further ones, or
 * appends before the final CRLF; an empty block becomes a new one. One blank before a replaced
 * value stays if it was there.
 * Returns the length, 0 when it does not fit `cap`, `block` is malformed, or `key` or `value` would
 * break the line. `out` must not overlap the arguments.
 */
size_t rb_header_set(uint8_t *out, size_t cap, struct rb_slice block, struct rb_slice key,
                     struct rb_slice value);
/** As rb_header_set for a key that the block has, but the block may be malformed. 0 also if it lacks the key. */
size_t rb_header_replace(uint8_t *out, size_t cap, struct rb_slice block, struct rb_slice key,
                         struct rb_slice value);

/** How a document is sent: without Content-Encoding, compressed, or with Content-Encoding:
 * identity. */
enum rb_encoding { RB_ENCODING_NONE, RB_ENCODING_GZIP, RB_ENCODING_IDENTITY };
/** Encoding for a value of "Accept-Encoding". snappy and s2, which nats-server prefers, are not
 * offered: they get identity. */
enum rb_encoding rb_header_encoding(struct rb_slice accept);
