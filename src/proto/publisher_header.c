/* publisher_header.c - see publisher_header.h.
 *
 * A claim goes with its whole line. Cutting it out could make a header of what was the rest of a value.
 */
#include "proto/publisher_header.h"

#include "proto/header.h"

#define PUBLISHER_STATUS "NATS/1.0"

/* Some libraries trim the blanks of Unicode, too. */
static bool is_invisible(int byte)
{
    return byte <= ' ' || byte >= 0x7f;
}

bool rb_publisher_is_header_name(struct rb_slice name)
{
    return rb_slice_equal_fold(rb_slice_trim(name, is_invisible), RB_S(RB_PUBLISHER_HEADER));
}

/* `line` is without its CRLF. */
static bool is_claim(struct rb_slice line, bool is_first)
{
    if (!rb_slice_contains_fold(line, RB_S(RB_PUBLISHER_HEADER))) {
        return false;
    }
    bool claims = is_first;
    for (struct rb_slice part, piece, name; rb_slice_next_part(&line, '\n', &part);) {
        while (rb_slice_next_part(&part, '\r', &piece)) {
            claims |= rb_slice_next_part(&piece, ':', &name) && rb_publisher_is_header_name(name);
        }
    }
    return claims;
}

bool rb_publisher_has_claim(struct rb_slice block)
{
    for (size_t at = 0, len; at < block.len; at += len + 2) {
        len = rb_header_line_len(block.ptr + at, block.len - at);
        if (is_claim(rb_slice_of(block.ptr + at, len), at == 0)) {
            return true;
        }
    }
    return false;
}

size_t rb_publisher_remove_claims(uint8_t *out, struct rb_slice block)
{
    struct rb_writer writer = rb_writer_over(out, block.len);
    for (size_t at = 0, len; at < block.len; at += len + 2) {
        len = rb_header_line_len(block.ptr + at, block.len - at);
        if (!is_claim(rb_slice_of(block.ptr + at, len), at == 0)) {
            rb_write_slice(&writer,
                           rb_slice_of(block.ptr + at, at + len < block.len ? len + 2 : len));
        } else if (at == 0) {
            rb_write_slice(&writer, RB_S(PUBLISHER_STATUS "\r\n"));
        }
    }
    return rb_writer_len(&writer);
}

bool rb_publisher_block_is_sound(struct rb_slice block)
{
    bool is_sound =
        rb_slice_starts(block, RB_S(PUBLISHER_STATUS)) && rb_slice_ends(block, RB_S("\r\n\r\n"));
    for (size_t at = 0, len; is_sound && at < block.len - 2; at += len + 2) {
        len = rb_header_line_len(block.ptr + at, block.len - at);
        is_sound = len > 0 && memchr(block.ptr + at, '\n', len) == nullptr &&
                   memchr(block.ptr + at, '\r', len) == nullptr;
    }
    return is_sound;
}
