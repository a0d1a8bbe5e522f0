/* room.c - a replica gets only a snapshot that it has room for.
 *
 * 1. It asks with the most that the stream may have, on disk and in memory. The sender makes no view of a larger one.
 * 2. A replica that is out of room asks for one that is smaller than itself. So a purge reaches it, although it
 *    cannot take the entries before that.
 * 3. If the snapshot fits only in place of the present store, the replica is removed and joins anew (meta/assign.c), but
 *    only while a majority goes on without it.
 */
#include "base/duration.h"
#include "base/number.h"
#include "js/snapshot/inside.h"
#include "js/stream/growth.h"
#include "ringbus/budget.h"
#include "ringbus/msgtidy.h"

#define NO_ROOM_NS (3 * RB_SECOND_NS)

static uint64_t less_than(uint64_t bytes)
{
    return bytes - bytes / 8 + 1;
}

static uint64_t view_bytes(const struct rb_js_stream *stream)
{
    return stream->store == NULL
               ? 0
               : rb_msgtidy_segment_bytes(stream->store) + rb_js_checkpoint_size(stream);
}

/* Compressed segments have holes, and so has the index of a stream with a local limit. Only their pieces show what
 * they take. */
static bool has_known_size(const struct rb_js_stream *stream)
{
    return !stream->account->hidden && stream->config->compression == RB_JS_COMPRESSION_NONE &&
           !rb_js_offloads(&stream->local);
}

void rb_js_room_ask(const struct rb_js_stream *stream, struct frame *frame, uint8_t rest[8])
{
    const struct rb_js *const js = stream->account->js;
    const uint64_t left_bytes = rb_js_space_left(js, RB_JS_URGENT),
                   state_bytes = rb_js_state_bytes(stream);
    if (stream->account->hidden) {
        return;
    }
    frame->bytes = left_bytes == 0          ? less_than(view_bytes(stream))
                   : has_known_size(stream) ? view_bytes(stream) + left_bytes
                                            : 0;
    if (rb_budget_total(js->budget) != UINT64_MAX) {
        rb_put_le64(rest, rb_js_has_memory(js, RB_JS_URGENT, false, state_bytes)
                              ? state_bytes + rb_budget_left(js->budget) / 4
                              : less_than(state_bytes));
        frame->rest = rb_slice_of(rest, 8);
    }
}

enum rb_err rb_js_room_compare(const struct rb_js_stream *stream, const struct frame *asked)
{
    return asked->bytes != 0 && view_bytes(stream) > asked->bytes ? RB_ERR_SPACE
           : asked->rest.len >= 8 && rb_js_state_bytes(stream) > rb_get_le64(asked->rest.ptr)
               ? RB_ERR_MEMORY
               : RB_OK;
}

void rb_js_room_refuse(struct rb_js_receiving *receiving, enum rb_err err)
{
    struct rb_js_stream *const stream = receiving->stream;
    struct rb_js *const js = receiving->js;
    stream->usage.no_room_until_ns = js->now_ns + NO_ROOM_NS;
    (void)rb_js_growth_report(stream, RB_GROWTH_STREAMS, err);
    receiving->state = RECEIVING_ENDS;
    /* Invariant 3. A damaged replica keeps its files until it has the snapshot. */
    if (receiving->fits_alone && receiving->point.index > stream->group.last &&
        !rb_js_group_status(&stream->group).damaged &&
        rb_js_replica_majority_has_room(&stream->group)) {
        stream->usage.gives_way = true;
        js->review_record(stream);
    }
}

void rb_js_room_check(struct rb_js_receiving *receiving)
{
    const struct rb_js_stream *const stream = receiving->stream;
    if (stream == NULL || stream->account->hidden) {
        return;
    }
    const bool begins = receiving->state == RECEIVING_PLACE;
    const uint64_t left_bytes = rb_js_space_left(receiving->js, RB_JS_CRITICAL);
    if (begins) {
        receiving->fits_alone =
            receiving->bytes < view_bytes(stream) + rb_js_space_left(receiving->js, RB_JS_ORDINARY);
    }
    if (left_bytes <= (begins && has_known_size(stream) ? receiving->bytes : 0)) {
        rb_js_room_refuse(receiving, RB_ERR_SPACE);
    }
}
