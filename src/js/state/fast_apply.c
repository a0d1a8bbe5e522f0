/* fast_apply.c - applies messages of fast batches: with `fail`, none is stored after a refused one
 * (fast_batch.c, 2). */
#include <string.h>

#include "js/doc/msg_headers.h"
#include "js/group/saved.h"
#include "js/state/publish.h"
#include "js/state/state_inside.h"

static bool was_index_refused(const struct rb_js_fast_refused *refused, uint64_t index)
{
    uint32_t low = 0, high = refused->count;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (refused->indexes[middle] == index) {
            return true;
        }
        if (refused->indexes[middle] < index) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return false;
}

static void forget_refused(struct rb_js_fast_refused *refused, uint64_t now)
{
    uint32_t gone = 0;
    while (gone < refused->count && refused->indexes[gone] + RB_JS_FAST_WINDOW < now) {
        gone++;
    }
    refused->count -= gone;
    memmove(refused->indexes, refused->indexes + gone, refused->count * sizeof(uint64_t));
}

static bool note_refused(struct rb_js_fast_refused *refused, struct rb_budget *budget,
                         uint64_t index)
{
    bool full = refused->count == refused->cap;
    if (full && refused->count > 0) {
        forget_refused(refused, index);
    }
    /* grows unless more than half was free; that lasts a while */
    if (full && refused->count >= refused->cap / 2 &&
        !RB_GROW(budget, refused->indexes, refused->cap, 16)) {
        return false;
    }
    refused->indexes[refused->count++] = index;
    return true;
}

void rb_js_fast_apply(struct rb_js_stream *stream, const struct rb_command_publish *command,
                      struct rb_js_headers *headers, struct rb_js_outcome *outcome)
{
    rb_assert((command->flags & RB_PUBLISH_FAST) != 0);
    struct rb_js_fast_refused *refused = &stream->state->fast_refused;
    if (command->chained && command->previous_index != 0 &&
        was_index_refused(refused, command->previous_index)) {
        rb_js_error_set(&outcome->error, RB_JS_E_BATCH_UNKNOWN, NULL);
        outcome->resend = true;
    } else {
        rb_js_publish_alone(stream, command, headers, outcome);
    }
    if (command->chained && outcome->error.code != 0 &&
        !note_refused(refused, stream->budget, stream->group.applied)) {
        rb_js_stream_go_offline(stream, "memory was refused while a message was applied");
    }
}

void rb_js_fast_save(const struct rb_js_stream *stream, struct rb_out *out)
{
    const struct rb_js_fast_refused *refused = &stream->state->fast_refused;
    rb_js_put_number(out, refused->count);
    for (uint32_t i = 0; i < refused->count; i++) {
        rb_js_put_number(out, refused->indexes[i]);
    }
}

enum rb_err rb_js_fast_load(struct rb_js_stream *stream, struct rb_reader *reader)
{
    struct rb_js_fast_refused *refused = &stream->state->fast_refused;
    uint64_t count = rb_read_u64(reader), before = 0;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t index = rb_read_u64(reader);
        if (!rb_reader_ok(reader) || index <= before) {
            return RB_ERR_CORRUPT;
        }
        if (!note_refused(refused, stream->budget, index)) {
            return RB_ERR_MEMORY;
        }
        before = index;
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}
