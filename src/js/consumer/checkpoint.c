/* checkpoint.c - a consumer in its stream's checkpoint:
 *
 *   u32 bytes that follow; u8 version; u8 length, name; u32 id, epoch; u64 created; u32 length, configuration as JSON;
 *   its state (applied/saved.c)
 */
#include "base/number.h"
#include "js/consumer/consumer_inside.h"

#define VERSION 1
#define VERSION_WITH_SETTINGS 2

static void put_fixed(struct rb_out *out, uint64_t value, uint32_t bytes)
{
    uint8_t text[8];
    rb_put_le64(text, value);
    rb_out_put(out, rb_slice_of(text, bytes));
}

void rb_js_consumer_save(const struct rb_js_consumer *consumer, struct rb_out *out)
{
    size_t begin = out->len;
    put_fixed(out, 0, 4);
    put_fixed(out, VERSION_WITH_SETTINGS, 1);
    put_fixed(out, consumer->name.len, 1);
    rb_out_put(out, consumer->name);
    put_fixed(out, consumer->id, 4);
    put_fixed(out, consumer->applied.epoch, 4);
    put_fixed(out, consumer->created_ns, 8);
    size_t config_at = out->len;
    put_fixed(out, 0, 4);
    rb_doc_write(out, &rb_js_consumer_config_type, consumer->config);
    size_t config_end = out->len;
    rb_js_consumer_put_view(consumer, out, false);
    if (!out->failed) {
        rb_put_le32(out->bytes + begin, (uint32_t)(out->len - begin - 4));
        rb_put_le32(out->bytes + config_at, (uint32_t)(config_end - config_at - 4));
    }
}

enum rb_err rb_js_consumer_load(struct rb_js_stream *stream, struct rb_reader *reader)
{
    struct rb_reader inner = rb_reader_over(rb_read_slice(reader, rb_read_u32(reader)));
    uint8_t version = rb_read_u8(&inner);
    struct rb_slice name = rb_read_slice(&inner, rb_read_u8(&inner));
    uint32_t id = rb_read_u32(&inner), epoch = rb_read_u32(&inner);
    uint64_t created_ns = rb_read_u64(&inner);
    struct rb_slice json = rb_read_slice(&inner, rb_read_u32(&inner));
    if (!rb_reader_ok(reader) || !rb_reader_ok(&inner) || version < VERSION ||
        version > VERSION_WITH_SETTINGS || name.len == 0 ||
        rb_js_consumer_find(stream, name) != NULL) {
        return RB_ERR_CORRUPT;
    }
    struct rb_js_coming coming = { 0 };
    enum rb_err err = rb_js_coming_read(&coming, stream, json);
    if (err != RB_OK) {
        rb_arena_destroy(coming.arena);
        return err;
    }
    uint32_t steps = UINT32_MAX;
    (void)rb_js_filters_add(&coming.filters, &steps);
    struct rb_js_consumer *consumer = rb_js_consumer_make(stream, name, &coming);
    rb_js_filters_end(&coming.filters);
    if (consumer == NULL) {
        rb_arena_destroy(coming.arena);
        return RB_ERR_MEMORY;
    }
    consumer->id = id;
    consumer->created_ns = created_ns;
    consumer->applied.epoch = epoch;
    consumer->life->restored = true;
    stream->consumers.next_id = (uint32_t)rb_max(id, stream->consumers.next_id);
    err = rb_js_consumer_read_state(&inner, consumer);
    if (err != RB_OK) {
        rb_js_consumer_free(consumer);
    }
    return err;
}
