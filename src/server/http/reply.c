/* reply.c - reads a reply: interim heads, the head, and a body with a length, in chunks, or up to the
 * end of the connection.
 *
 * Unlike proto/http.c it passes over whatever it does not need, however odd or long. A connection has
 * one reply, so nothing can be smuggled, and a responder that is not understood counts as unreachable.
 */
#include "server/http/http_inside.h"

#include "base/ascii.h"
#include "base/out.h"
#include "proto/http.h"

#define NO_LENGTH UINT64_MAX
#define LENGTH_DIGITS_MAX 18
#define CHUNK_DIGITS_MAX 16
#define LINE_BYTES_KEPT (2 * RB_HTTP_URL_BYTES_MAX)

struct reply_reader {
    struct rb_http_reply *reply;
    struct rb_slice unread;
    struct rb_out line;
    uint64_t length;
    bool chunked;
    enum rb_http_outcome failure; /* what it means when a function returns false */
};

static bool has_more(struct reply_reader *reader)
{
    if (reader->unread.len == 0) {
        reader->unread = reader->reply->receive(reader->reply->ctx);
    }
    return reader->unread.len > 0;
}

static struct rb_slice take(struct reply_reader *reader, uint64_t len_max)
{
    const struct rb_slice all = reader->unread;
    const size_t len = all.len < len_max ? all.len : len_max;
    reader->unread = rb_slice_of(all.ptr + len, all.len - len);
    return rb_slice_of(all.ptr, len);
}

static bool append(struct reply_reader *reader, struct rb_out *text, struct rb_slice bytes)
{
    rb_out_put(text, bytes);
    if (text->failed) {
        reader->failure = bytes.len > text->max - text->len ? RB_HTTP_OVERSIZED : RB_HTTP_STARVED;
    }
    return !text->failed;
}

/* Gives the front of the next line, without its end. */
static bool read_line(struct reply_reader *reader, struct rb_slice *ret_line)
{
    struct rb_out *line = &reader->line;
    line->len = 0;
    while (has_more(reader)) {
        const struct rb_slice byte = take(reader, 1);
        if (byte.ptr[0] == '\n') {
            const bool cr = line->len > 0 && line->bytes[line->len - 1] == '\r';
            *ret_line = rb_slice_of(line->bytes, line->len - cr);
            return true;
        }
        if (line->len < line->max && !append(reader, line, byte)) {
            break;
        }
    }
    return false;
}

static bool read_status(struct reply_reader *reader)
{
    struct rb_slice line, word;
    uint64_t status = 0;
    if (!read_line(reader, &line) || !rb_slice_starts(line, RB_S("HTTP/"))) {
        return false;
    }
    (void)rb_slice_next_part(&line, ' ', &word);
    line = rb_http_cut_blanks(line);
    const bool valid = rb_slice_next_part(&line, ' ', &word) && rb_slice_decimal(word, 3, &status);
    reader->reply->status = (uint32_t)status;
    return valid && status >= 100;
}

static bool take_header(struct reply_reader *reader, struct rb_slice name, struct rb_slice value)
{
    if (rb_slice_equal_fold(name, RB_S("Content-Length"))) {
        const uint64_t before = reader->length;
        return rb_slice_decimal(value, LENGTH_DIGITS_MAX, &reader->length) &&
               (before == NO_LENGTH || before == reader->length);
    }
    if (rb_slice_equal_fold(name, RB_S("Transfer-Encoding"))) {
        reader->chunked = rb_slice_equal_fold(value, RB_S("chunked"));
    }
    return !rb_slice_equal_fold(name, RB_S("Location")) || reader->reply->location->len > 0 ||
           append(reader, reader->reply->location, value);
}

static bool read_head(struct reply_reader *reader)
{
    struct rb_slice line, name;
    bool fine = read_status(reader);
    while (fine && read_line(reader, &line)) {
        if (line.len == 0 && reader->reply->status >= 200) {
            return true;
        }
        if (line.len == 0) {
            fine = read_status(reader);
        } else if (reader->reply->status >= 200 && rb_slice_next_part(&line, ':', &name)) {
            fine = take_header(reader, name, rb_http_cut_blanks(line));
        }
    }
    return false;
}

static bool read_bytes(struct reply_reader *reader, uint64_t len)
{
    uint64_t left = len;
    while (left > 0 && has_more(reader)) {
        const struct rb_slice bytes = take(reader, left);
        left -= bytes.len;
        if (!append(reader, reader->reply->body, bytes)) {
            return false;
        }
    }
    return left == 0 || len == NO_LENGTH;
}

/* Leaves the trailers unread. */
static bool read_chunks(struct reply_reader *reader)
{
    struct rb_slice line, digits;
    while (read_line(reader, &line) && rb_slice_next_part(&line, ';', &digits)) {
        digits = rb_http_cut_blanks(digits);
        uint64_t len = 0;
        bool valid = digits.len > 0 && digits.len <= CHUNK_DIGITS_MAX;
        for (size_t i = 0; valid && i < digits.len; i++) {
            const int value = rb_hex_value(digits.ptr[i]);
            valid = value >= 0;
            len = len << 4 | (uint64_t)value;
        }
        if (!valid || len == 0) {
            return valid;
        }
        if (!read_bytes(reader, len) || !read_line(reader, &line) || line.len > 0) {
            break;
        }
    }
    return false;
}

enum rb_http_outcome rb_http_reply_read(struct rb_http_reply *reply)
{
    struct reply_reader reader = { .reply = reply,
                                   .length = NO_LENGTH,
                                   .failure = RB_HTTP_UNANSWERED };
    reader.line = (struct rb_out){ .max = LINE_BYTES_KEPT };
    bool whole = read_head(&reader);
    if (whole && reply->status == 200) {
        whole = append(&reader, reply->body, RB_S("")) && /* an empty body has a pointer too */
                (reader.chunked ? read_chunks(&reader) : read_bytes(&reader, reader.length));
    }
    rb_out_deinit(&reader.line);
    return whole ? RB_HTTP_ANSWERED : reader.failure;
}
