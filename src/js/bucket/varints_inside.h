/* varints_inside.h - numbers and texts in the items of manifests and the lines of directories. */
#pragma once

#include "base/out.h"
#include "base/varint.h"

static inline void put_varint(struct rb_out *out, uint64_t value)
{
    uint8_t bytes[RB_VARINT_MAX];
    rb_out_add(out, bytes, (size_t)(rb_varint_put(bytes, value) - bytes));
}

static inline uint64_t get_varint(struct rb_reader *reader)
{
    const struct rb_slice all = rb_reader_rest(reader);
    struct rb_slice rest = all;
    uint64_t value = 0;
    const bool is_whole = rb_varint_take(&rest, &value) == 1;
    (void)rb_read_slice(reader, is_whole ? all.len - rest.len : all.len + 1);
    return value;
}

static inline void put_counted(struct rb_out *out, struct rb_slice text)
{
    put_varint(out, text.len);
    rb_out_put(out, text);
}

static inline struct rb_slice get_counted(struct rb_reader *reader)
{
    return rb_read_slice(reader, (size_t)get_varint(reader));
}
