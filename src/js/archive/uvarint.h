/* uvarint.h - reads varints of Go's encoding/binary (seven bits per byte) from the front of a
 * slice. */
#pragma once

#include "ringbus/slice.h"

#define RB_UVARINT_MAX 10u

/** Returns 1: a number was read; 0: the slice ends within one; -1: not a valid number. */
static inline int rb_uvarint_take(struct rb_slice *from, uint64_t *ret_value)
{
    uint64_t value = 0;
    for (size_t i = 0; i < RB_UVARINT_MAX; i++) {
        if (i == from->len) {
            return 0;
        }
        uint8_t byte = from->ptr[i];
        if (i == RB_UVARINT_MAX - 1 && byte > 1) {
            return -1;
        }
        value |= (uint64_t)(byte & 0x7f) << (7 * i);
        if ((byte & 0x80) == 0) {
            *from = rb_slice_of(from->ptr + i + 1, from->len - i - 1);
            *ret_value = value;
            return 1;
        }
    }
    return -1;
}

/** Decodes a signed number from its zigzag form. */
static inline int64_t rb_uvarint_signed(uint64_t value)
{
    return (int64_t)(value >> 1 ^ (~(value & 1) + 1));
}

/** Reads several numbers. After the first missing one all are 0, and `good` is false. */
struct rb_uvarints {
    struct rb_slice left;
    bool good;
};

static inline uint64_t rb_uvarints_next(struct rb_uvarints *numbers)
{
    uint64_t value = 0;
    numbers->good = numbers->good && rb_uvarint_take(&numbers->left, &value) == 1;
    return numbers->good ? value : 0;
}

static inline int64_t rb_uvarints_signed(struct rb_uvarints *numbers)
{
    return rb_uvarint_signed(rb_uvarints_next(numbers));
}

/** The next `len` bytes; empty if they are not there. */
static inline struct rb_slice rb_uvarints_bytes(struct rb_uvarints *numbers, uint64_t len)
{
    numbers->good = numbers->good && len <= numbers->left.len;
    const struct rb_slice bytes = rb_slice_of(numbers->left.ptr, numbers->good ? len : 0);
    if (bytes.len > 0) {
        numbers->left = rb_slice_of(bytes.ptr + bytes.len, numbers->left.len - bytes.len);
    }
    return bytes;
}
