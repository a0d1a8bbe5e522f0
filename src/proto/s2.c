/* s2.c - S2: chunks of [type, 3 bytes of length], data chunks with a masked CRC-32C of what they
 * decode to.
 *
 * A block begins with its decoded length (uvarint) and is a row of elements, by the two lowest bits
 * of their first byte:
 *   0 literal; 1 copy with 11 bits of offset, or, with offset 0, a repeat of the last offset (S2's addition to Snappy);
 *   2 copy with 16 bits of offset; 3 with 32.
 * A copy may overlap what it writes.
 */
#include "proto/s2.h"

#include <string.h>

#include "base/crc32c.h"
#include "base/number.h"
#include "base/varint.h"
#include "ringbus/check.h"

#define CHUNK_COMPRESSED 0x00
#define CHUNK_PLAIN 0x01
#define CHUNK_SKIPPABLE 0x80
#define CHUNK_HEAD 0xff
#define CHUNK_HEADER 4
#define CHECKSUM 4
/* Longest chunk: a block that does not compress grows a little. */
#define CHUNK_MAX(block_max) ((size_t)(block_max) + (block_max) / 6 + 64)

static uint32_t mask(uint32_t crc)
{
    return (crc >> 15 | crc << 17) + 0xa282ead8u;
}

/* ---- blocks ---- */

struct decode {
    const uint8_t *at, *end;
    uint8_t *out;
    size_t len, cap;
    size_t offset; /* of the last copy */
};

bool rb_s2_decoded_len(struct rb_slice block, uint64_t *ret_len)
{
    block.len = rb_min(block.len, 5); /* enough for 32 bits */
    return rb_varint_take(&block, ret_len) == 1 && *ret_len <= UINT32_MAX;
}

/* A little-endian number of `bytes`; false: cut. */
static bool take_number(struct decode *d, size_t bytes, uint32_t *ret_value)
{
    if ((size_t)(d->end - d->at) < bytes) {
        return false;
    }
    *ret_value = 0;
    for (size_t i = 0; i < bytes; i++) {
        *ret_value |= (uint32_t)d->at[i] << (8 * i);
    }
    d->at += bytes;
    return true;
}

/* `from` and the output do not overlap; it may be read `from_room` bytes far. Most pieces are short: those take one move of 16 bytes, of
 * which the next element writes over what is too much. */
static inline void copy_apart(struct decode *d, const uint8_t *from, size_t from_room, size_t len)
{
    uint8_t *to = d->out + d->len;
    if (len <= 16 && from_room >= 16 && d->cap - d->len >= 16) {
        memcpy(to, from, 16);
    } else {
        memcpy(to, from, len);
    }
    d->len += len;
}

static bool literal(struct decode *d, uint8_t tag)
{
    uint32_t value = tag >> 2;
    if (value >= 60 && !take_number(d, value - 59, &value)) {
        return false;
    }
    uint64_t len = (uint64_t)value + 1;
    if ((size_t)(d->end - d->at) < len || d->cap - d->len < len) {
        return false;
    }
    copy_apart(d, d->at, (size_t)(d->end - d->at), len);
    d->at += len;
    return true;
}

static bool copy(struct decode *d, uint64_t len)
{
    if (d->offset == 0 || d->offset > d->len || d->cap - d->len < len) {
        return false;
    }
    uint8_t *to = d->out + d->len;
    const uint8_t *from = to - d->offset;
    if (d->offset >= 16 && d->offset >= len) {
        copy_apart(d, from, d->offset, len);
        return true;
    }
    d->len += len;
    while (len > (size_t)(to - from)) { /* what is copied can be copied with the rest */
        size_t piece = (size_t)(to - from);
        memcpy(to, from, piece);
        to += piece;
        len -= piece;
    }
    memcpy(to, from, len);
    return true;
}

/* The copy with a short offset; offset 0 repeats the last one, and has longer lengths. */
static bool short_copy(struct decode *d, uint8_t tag)
{
    uint32_t low, more = 0, len = (tag >> 2 & 7) + 4;
    if (!take_number(d, 1, &low)) {
        return false;
    }
    uint32_t offset = (uint32_t)(tag >> 5) << 8 | low;
    if (offset > 0) {
        d->offset = offset;
        return copy(d, len);
    }
    switch (tag >> 2 & 7) {
    case 5:
        len = 8;
        break;
    case 6:
        len = 260;
        break;
    case 7:
        len = 65540;
        break;
    default:
        return copy(d, len);
    }
    return take_number(d, (tag >> 2 & 7) - 4, &more) && copy(d, (uint64_t)len + more);
}

static bool element(struct decode *d)
{
    uint8_t tag = *d->at++;
    uint32_t offset;
    switch (tag & 3) {
    case 0:
        return literal(d, tag);
    case 1:
        return short_copy(d, tag);
    default:
        if (!take_number(d, (tag & 3) == 2 ? 2 : 4, &offset)) {
            return false;
        }
        d->offset = offset;
        return copy(d, (uint64_t)(tag >> 2) + 1);
    }
}

enum rb_err rb_s2_decode(struct rb_slice block, uint8_t *out, size_t out_cap, size_t *ret_len)
{
    uint64_t len;
    if (!rb_s2_decoded_len(block, &len)) {
        return RB_ERR_CORRUPT;
    }
    if (len > out_cap) {
        return RB_ERR_LIMIT;
    }
    struct decode d = { .at = block.ptr, .end = block.ptr + block.len, .out = out, .cap = len };
    while ((*d.at++ & 0x80) != 0) {
    }
    while (d.at < d.end) {
        if (!element(&d)) {
            return RB_ERR_CORRUPT;
        }
    }
    *ret_len = d.len;
    return d.len == len ? RB_OK : RB_ERR_CORRUPT;
}

/* ---- reading streams ---- */

void rb_s2_reader_init(struct rb_s2_reader *reader, struct rb_budget *budget)
{
    *reader = (struct rb_s2_reader){ .budget = budget, .block_max = RB_S2_BLOCK_MAX };
}

static struct rb_budget *budget_of(const struct rb_s2_reader *reader)
{
    return reader->fell_back ? reader->fallback : reader->budget;
}

static void free_buffers(struct rb_s2_reader *reader)
{
    rb_free(budget_of(reader), reader->in, reader->in_cap);
    rb_free(budget_of(reader), reader->out, reader->out_cap);
    reader->fell_back = false;
    reader->in = reader->out = NULL;
    reader->in_len = reader->in_cap = reader->in_at = reader->out_cap = 0;
}

void rb_s2_reader_deinit(struct rb_s2_reader *reader)
{
    free_buffers(reader);
    rb_s2_reader_init(reader, reader->budget);
}

size_t rb_s2_waiting(const struct rb_s2_reader *reader)
{
    return reader->in_len - reader->in_at;
}

bool rb_s2_at_boundary(const struct rb_s2_reader *reader)
{
    return rb_s2_waiting(reader) == 0;
}

/* Room for `bytes` in a buffer that grows by doubling. */
static bool reserve(struct rb_s2_reader *reader, uint8_t **buffer, size_t *cap, size_t bytes)
{
    size_t grown = *cap < 4096 ? 4096 : *cap;
    while (grown < bytes) {
        grown *= 2;
    }
    if (grown == *cap) {
        return true;
    }
    uint8_t *bigger = rb_realloc(budget_of(reader), *buffer, *cap, grown);
    const size_t held = reader->in_cap + reader->out_cap;
    if (bigger == NULL && reader->fallback != NULL && !reader->fell_back &&
        rb_budget_take(reader->fallback, held)) {
        rb_budget_give(reader->budget, held);
        reader->fell_back = true;
        bigger = rb_realloc(reader->fallback, *buffer, *cap, grown);
    }
    if (bigger == NULL) {
        return false;
    }
    *buffer = bigger;
    *cap = grown;
    return true;
}

enum rb_err rb_s2_keep(struct rb_s2_reader *reader, struct rb_slice piece)
{
    if (reader->in_at > 0) {
        reader->in_len -= reader->in_at;
        memmove(reader->in, reader->in + reader->in_at, reader->in_len);
        reader->in_at = 0;
    }
    if (!reserve(reader, &reader->in, &reader->in_cap, reader->in_len + piece.len)) {
        return RB_ERR_MEMORY;
    }
    if (piece.len > 0) {
        memcpy(reader->in + reader->in_len, piece.ptr, piece.len);
    }
    reader->in_len += piece.len;
    return RB_OK;
}

enum rb_err rb_s2_feed(struct rb_s2_reader *reader, struct rb_slice piece)
{
    bool full = rb_s2_waiting(reader) + piece.len > 2 * CHUNK_MAX(RB_S2_BLOCK_MAX);
    return full ? RB_ERR_FULL : rb_s2_keep(reader, piece);
}

static enum rb_s2_next bad_s2(struct rb_s2_reader *reader, const char *why)
{
    reader->failed = true;
    reader->why = why;
    return RB_S2_BAD;
}

/* A chunk with a checksum: `body` is behind it. */
static enum rb_s2_next data_chunk(struct rb_s2_reader *reader, uint8_t type, struct rb_slice chunk,
                                  uint8_t *scratch, size_t scratch_bytes,
                                  struct rb_slice *ret_block)
{
    if (chunk.len < CHECKSUM) {
        return bad_s2(reader, "chunk is too short");
    }
    struct rb_reader head = rb_reader_over(chunk);
    uint32_t checksum = rb_read_u32(&head);
    struct rb_slice block = rb_slice_of(chunk.ptr + CHECKSUM, chunk.len - CHECKSUM);
    if (type == CHUNK_COMPRESSED) {
        uint64_t len;
        size_t decoded;
        if (!rb_s2_decoded_len(block, &len) || len > reader->block_max) {
            return bad_s2(reader, "block is too long");
        }
        bool fits = scratch != NULL && len <= scratch_bytes;
        if (!fits && !reserve(reader, &reader->out, &reader->out_cap, len)) {
            return bad_s2(reader, "not enough memory");
        }
        uint8_t *out = fits ? scratch : reader->out;
        if (rb_s2_decode(block, out, len, &decoded) != RB_OK) {
            return bad_s2(reader, "block is damaged");
        }
        block = rb_slice_of(out, decoded);
    } else if (block.len > reader->block_max) {
        return bad_s2(reader, "block is too long");
    }
    if (mask(rb_crc32c(0, block)) != checksum) {
        return bad_s2(reader, "checksum does not match");
    }
    *ret_block = block;
    return RB_S2_BLOCK;
}

static bool is_head(struct rb_slice chunk)
{
    return rb_slice_equal(chunk, RB_S("S2sTwO")) || rb_slice_equal(chunk, RB_S("sNaPpY"));
}

static size_t chunk_len(const uint8_t header[CHUNK_HEADER])
{
    return header[1] | (size_t)header[2] << 8 | (size_t)header[3] << 16;
}

/* Takes whole chunks off `*in`, until one has data. */
static enum rb_s2_next read_chunks(struct rb_s2_reader *reader, struct rb_slice *in,
                                   uint8_t *scratch, size_t scratch_bytes,
                                   struct rb_slice *ret_block)
{
    while (!reader->failed && in->len >= CHUNK_HEADER) {
        uint8_t type = in->ptr[0];
        size_t len = chunk_len(in->ptr);
        if (!reader->begun && (type != CHUNK_HEAD || len != 6)) {
            return bad_s2(reader, "not an S2 stream");
        }
        if (len > CHUNK_MAX(reader->block_max)) {
            return bad_s2(reader, "chunk is too long");
        }
        if (in->len < CHUNK_HEADER + len) {
            break;
        }
        struct rb_slice chunk = rb_slice_of(in->ptr + CHUNK_HEADER, len);
        *in = rb_slice_of(chunk.ptr + len, in->len - CHUNK_HEADER - len);
        if (type == CHUNK_HEAD) {
            if (!is_head(chunk)) {
                return bad_s2(reader, "not an S2 stream");
            }
            reader->begun = true;
        } else if (type == CHUNK_COMPRESSED || type == CHUNK_PLAIN) {
            enum rb_s2_next next =
                data_chunk(reader, type, chunk, scratch, scratch_bytes, ret_block);
            if (next == RB_S2_BAD || ret_block->len > 0) {
                return next;
            }
        } else if (type < CHUNK_SKIPPABLE) {
            return bad_s2(reader, "chunk of an unknown kind");
        }
    }
    return reader->failed ? RB_S2_BAD : RB_S2_MORE;
}

static enum rb_s2_next read_fed(struct rb_s2_reader *reader, uint8_t *scratch, size_t scratch_bytes,
                                struct rb_slice *ret_block)
{
    size_t waiting = rb_s2_waiting(reader);
    struct rb_slice in = rb_slice_of(waiting == 0 ? NULL : reader->in + reader->in_at, waiting);
    enum rb_s2_next next = read_chunks(reader, &in, scratch, scratch_bytes, ret_block);
    reader->in_at += waiting - in.len;
    return next;
}

enum rb_s2_next rb_s2_read(struct rb_s2_reader *reader, struct rb_slice *ret_block)
{
    return read_fed(reader, NULL, 0, ret_block);
}

/* Bytes that the waiting chunk, or its header, still needs. */
static size_t missing_bytes(const struct rb_s2_reader *reader)
{
    size_t waiting = rb_s2_waiting(reader);
    size_t len = waiting < CHUNK_HEADER ? 0 : chunk_len(reader->in + reader->in_at);
    return CHUNK_HEADER + len - waiting;
}

enum rb_s2_next rb_s2_take(struct rb_s2_reader *reader, struct rb_slice *piece, uint8_t *scratch,
                           size_t scratch_bytes, struct rb_slice *ret_block)
{
    enum rb_s2_next next = read_fed(reader, scratch, scratch_bytes, ret_block);
    while (next == RB_S2_MORE && piece->len > 0) {
        if (rb_s2_at_boundary(reader)) {
            next = read_chunks(reader, piece, scratch, scratch_bytes, ret_block);
            if (next == RB_S2_BLOCK && piece->len == 0 && ret_block->ptr != reader->out) {
                free_buffers(reader);
            }
            if (next != RB_S2_MORE || piece->len == 0) {
                break;
            }
        }
        size_t len = missing_bytes(reader) < piece->len ? missing_bytes(reader) : piece->len;
        if (rb_s2_keep(reader, rb_slice_of(piece->ptr, len)) != RB_OK) {
            return bad_s2(reader, "not enough memory");
        }
        *piece = rb_slice_of(piece->ptr + len, piece->len - len);
        next = read_fed(reader, scratch, scratch_bytes, ret_block);
    }
    return next;
}

/* ---- writing ---- */

void rb_s2_write_head(struct rb_writer *out)
{
    rb_write_slice(out, RB_S("\xff\x06\x00\x00S2sTwO"));
}

static void write_chunk(struct rb_writer *out, uint8_t type, struct rb_slice data, size_t len)
{
    rb_assert(data.len > 0 && data.len <= RB_S2_WRITE_MAX && len <= data.len);
    rb_write_u32(out, (uint32_t)(len + CHECKSUM) << 8 | type);
    rb_write_u32(out, mask(rb_crc32c(0, data)));
}

void rb_s2_write_packed(struct rb_writer *out, struct rb_slice data, size_t packed_len)
{
    write_chunk(out, CHUNK_COMPRESSED, data, packed_len);
}

void rb_s2_write_block(struct rb_writer *out, struct rb_slice data)
{
    write_chunk(out, CHUNK_PLAIN, data, data.len);
    rb_write_slice(out, data);
}
