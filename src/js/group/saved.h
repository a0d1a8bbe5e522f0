/* saved.h - numbers and texts in a checkpoint's blob: little-endian, texts with their length before
 * them. */
#pragma once

#include "json/doc.h"
#include "ringbus/slice.h"

static inline void rb_js_put_number(struct rb_out *out, uint64_t value)
{
    uint8_t bytes[8];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&writer, value);
    rb_out_put(out, rb_slice_of(bytes, sizeof(bytes)));
}

static inline void rb_js_put_text(struct rb_out *out, struct rb_slice text)
{
    rb_js_put_number(out, text.len);
    rb_out_put(out, text);
}

/** Position in a list that is saved in slices; zeroed at first, and reset at the list's end. */
struct rb_js_saved_place {
    const void *item; /* item and index are the list's own */
    uint64_t index;
    uint64_t count;
    size_t count_at;
    bool begun;
};

/** Call at each item. True: the list begins here; rb_js_saved_end() fills in its count. */
static inline bool rb_js_saved_begin(struct rb_js_saved_place *place, struct rb_out *out)
{
    if (place->begun) {
        return false;
    }
    *place = (struct rb_js_saved_place){ .count_at = out->len, .begun = true };
    rb_js_put_number(out, 0);
    return true;
}

static inline void rb_js_saved_end(struct rb_js_saved_place *place, struct rb_out *out)
{
    if (!out->failed) {
        struct rb_writer writer = rb_writer_over(out->bytes + place->count_at, 8);
        rb_write_u64(&writer, place->count);
    }
    *place = (struct rb_js_saved_place){ 0 };
}

/** Reads a text; the slice points into the reader's bytes. */
static inline struct rb_slice rb_js_get_text(struct rb_reader *reader)
{
    uint64_t len = rb_read_u64(reader);
    return rb_read_slice(reader, (size_t)len);
}
