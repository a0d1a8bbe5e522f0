/* epochs.c - see epochs.h. */
#include "js/stream/epochs.h"

#include <string.h>

#include <sodium.h>

struct epoch {
    uint32_t id;
    uint64_t after_seq;
};

static uint32_t count_of(const struct rb_js_epochs *epochs)
{
    return epochs->len / RB_JS_EPOCH_BYTES;
}

static struct epoch nth_epoch(const struct rb_js_epochs *epochs, uint32_t n)
{
    struct rb_reader reader = rb_reader_over(
        rb_slice_of(epochs->bytes + (size_t)n * RB_JS_EPOCH_BYTES, RB_JS_EPOCH_BYTES));
    const uint32_t id = rb_read_u32(&reader);
    return (struct epoch){ id, rb_read_u64(&reader) };
}

struct rb_js_epochs rb_js_epochs_of(struct rb_slice bytes)
{
    struct rb_js_epochs epochs = { 0 };
    if (bytes.len > 0 && bytes.len <= sizeof(epochs.bytes) && bytes.len % RB_JS_EPOCH_BYTES == 0) {
        epochs.len = (uint8_t)bytes.len;
        memcpy(epochs.bytes, bytes.ptr, bytes.len);
    }
    return epochs;
}

struct rb_slice rb_js_epochs_print(const struct rb_js_epochs *epochs,
                                   char out[RB_JS_EPOCHS_TEXT_BYTES])
{
    return rb_slice_text(sodium_bin2hex(out, RB_JS_EPOCHS_TEXT_BYTES, epochs->bytes, epochs->len));
}

struct rb_js_epochs rb_js_epochs_parse(struct rb_slice text)
{
    uint8_t bytes[RB_JS_EPOCHS_BYTES];
    const bool good = text.len > 0 && sodium_hex2bin(bytes, sizeof(bytes), (const char *)text.ptr,
                                                     text.len, NULL, NULL, NULL) == 0;
    return rb_js_epochs_of(rb_slice_of(bytes, good ? text.len / 2 : 0));
}

uint32_t rb_js_epochs_newest(const struct rb_js_epochs *epochs)
{
    return epochs->len == 0 ? 0 : nth_epoch(epochs, count_of(epochs) - 1).id;
}

void rb_js_epochs_add(struct rb_js_epochs *epochs, uint32_t id, uint64_t after_seq)
{
    if (id == rb_js_epochs_newest(epochs)) {
        return;
    }
    if (count_of(epochs) == RB_JS_EPOCHS_MAX) {
        epochs->len -= RB_JS_EPOCH_BYTES;
        memmove(epochs->bytes, epochs->bytes + RB_JS_EPOCH_BYTES, epochs->len);
    }
    struct rb_writer out = rb_writer_over(epochs->bytes + epochs->len, RB_JS_EPOCH_BYTES);
    rb_write_u32(&out, id);
    rb_write_u64(&out, after_seq);
    epochs->len += RB_JS_EPOCH_BYTES;
}

/* The least of `seq` and the sequences behind which the epochs from the n-th on begin. */
static uint64_t before_nth(const struct rb_js_epochs *epochs, uint32_t n, uint64_t seq)
{
    for (; n < count_of(epochs); n++) {
        seq = nth_epoch(epochs, n).after_seq < seq ? nth_epoch(epochs, n).after_seq : seq;
    }
    return seq;
}

struct rb_js_fork rb_js_epochs_compare(const struct rb_js_epochs *copy,
                                       const struct rb_js_epochs *origin)
{
    if (copy->len == 0 || origin->len == 0) {
        return (struct rb_js_fork){ 0 };
    }
    const uint32_t current = count_of(origin) - 1;
    for (uint32_t o = count_of(origin); o-- > 0;) {
        for (uint32_t c = 0; c < count_of(copy); c++) {
            if (nth_epoch(copy, c).id != nth_epoch(origin, o).id) {
                continue;
            }
            const uint64_t end_seq = before_nth(copy, c + 1, UINT64_MAX);
            if (o == current) { /* invariant 2 */
                return (struct rb_js_fork){ before_nth(origin, o, end_seq), end_seq + 1 };
            }
            const uint64_t shared_seq = before_nth(origin, o + 1, end_seq);
            return (struct rb_js_fork){ shared_seq, shared_seq + 1 };
        }
    }
    uint32_t unknown = 0; /* the copy may have had epochs before those of its list */
    while (unknown < current &&
           nth_epoch(origin, unknown).after_seq < nth_epoch(copy, 0).after_seq) {
        unknown++;
    }
    return (struct rb_js_fork){ .foreign_seq = before_nth(origin, unknown, UINT64_MAX) + 1 };
}
