/* varint.h - numbers with seven bits per byte, the lowest first, as in Go and in protocol buffers. */
#pragma once

#include "ringbus/slice.h"

#define RB_VARINT_MAX 10u

/** Returns the end of what it wrote. */
static inline uint8_t *rb_varint_put(uint8_t *at, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) {
        *at++ = (uint8_t)(value | 0x80);
    }
    *at++ = (uint8_t)value;
    return at;
}

/** Returns 1: a number was taken from the front; 0: the slice ends within one; -1: it is too large. */
static inline int rb_varint_take(struct rb_slice *from, uint64_t *ret_value)
{
    uint64_t value = 0;
    for (size_t i = 0; i < from->len; i++) {
        const uint8_t byte = from->ptr[i];
        if (i == RB_VARINT_MAX - 1 && byte > 1) {
            return -1;
        }
        value |= (uint64_t)(byte & 0x7f) << (7 * i);
        if (byte < 0x80) {
            *from = rb_slice_of(from->ptr + i + 1, from->len - i - 1);
            *ret_value = value;
            return 1;
        }
    }
    return 0;
}

static inline uint64_t rb_read_varint(struct rb_reader *reader)
{
    struct rb_slice rest = rb_reader_rest(reader);
    uint64_t value = 0;
    reader->ok = reader->ok && rb_varint_take(&rest, &value) == 1;
    reader->at = reader->ok ? rest.ptr : reader->end;
    return value;
}

/** Maps a number in two's complement to one that is small if the first is near 0. */
static inline uint64_t rb_zigzag(uint64_t value)
{
    return value << 1 ^ (uint64_t)((int64_t)value >> 63);
}

static inline uint64_t rb_unzigzag(uint64_t value)
{
    return value >> 1 ^ (0 - (value & 1));
}

static inline int64_t rb_read_signed_varint(struct rb_reader *reader)
{
    return (int64_t)rb_unzigzag(rb_read_varint(reader));
}
