/* outline.c - writes and reads the outline of a checkpoint (outline.h). Little-endian:
 *
 *   version, index, first and last sequence, messages, 1 if ids are missing, blob
 *
 * An outline is of use until the log drops the entries behind its index, so one that the log refuses only
 * costs that protection until the next checkpoint. */
#include "js/lifecycle/outline.h"

#include "js/group/saved.h"
#include "js/lifecycle/lifecycle_inside.h"

#define VERSION 1u
/* The log copies all states once in each round through its files. */
#define WHOLE_BYTES_MAX (4u << 10)
#define BYTES_MAX (64u << 10)
#define NONE RB_S("-")

void rb_js_outline_make(struct rb_js_stream *stream, uint64_t index)
{
    struct rb_js_saving *const saving = &stream->life->saving;
    const struct rb_slice blob = rb_out_slice(&saving->blob.out);
    const size_t ids_bytes = saving->blob.ids_end - saving->blob.ids_at;
    struct rb_msgstore_state state;
    rb_out_init(&saving->outline, stream->account->js->budget);
    if (stream->group_origin.len > 0 || index == 0 || blob.len - ids_bytes > BYTES_MAX) {
        return;
    }
    rb_msgstore_state(stream->store, &state);
    const bool lacks_ids = ids_bytes > WHOLE_BYTES_MAX;
    const uint64_t numbers[] = { VERSION,        index,          state.first_seq,
                                 state.last_seq, state.messages, lacks_ids };
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        rb_js_put_number(&saving->outline, numbers[i]);
    }
    if (lacks_ids) {
        rb_out_put(&saving->outline, rb_slice_of(blob.ptr, saving->blob.ids_at));
        rb_js_put_number(&saving->outline, 0);
    }
    const size_t rest_at = lacks_ids ? saving->blob.ids_end : 0;
    rb_out_put(&saving->outline, rb_slice_of(blob.ptr + rest_at, blob.len - rest_at));
}

static uint32_t state_bytes(const struct rb_js_stream *stream, uint8_t type)
{
    struct rb_wal *const log = stream->account->js->log;
    return rb_js_states_find(log, stream->group.options.id, type, NULL).body_bytes;
}

void rb_js_outline_write(struct rb_js_stream *stream)
{
    const struct rb_out *const outline = &stream->life->saving.outline;
    const bool made = outline->len > 0 && !outline->failed;
    /* The log knows a stream only from its record on. */
    if (made ? state_bytes(stream, RB_JS_STATE_STREAM) > 0
             : state_bytes(stream, RB_JS_STATE_OUTLINE) > 8) {
        rb_js_states_queue(stream->account->js, stream->group.options.id, RB_JS_STATE_OUTLINE, 0,
                           made ? rb_out_slice(outline) : NONE);
    }
}

bool rb_js_outline_read(struct rb_slice body, struct rb_js_outline *ret_outline)
{
    struct rb_reader reader = rb_reader_over(body);
    struct rb_js_outline outline;
    const uint64_t version = rb_read_u64(&reader);
    outline.index = rb_read_u64(&reader);
    outline.first_seq = rb_read_u64(&reader);
    outline.last_seq = rb_read_u64(&reader);
    outline.messages = rb_read_u64(&reader);
    outline.lacks_ids = rb_read_u64(&reader) != 0;
    if (!rb_reader_ok(&reader) || version != VERSION) {
        return false;
    }
    outline.blob = rb_reader_rest(&reader);
    *ret_outline = outline;
    return true;
}
