/* parts.c - see parts.h. */
#include "js/stream/parts.h"

#include "js/stream/stream.h"

typedef const struct rb_js_stream_part *const *part_row;

static part_row first_row(const struct rb_js_stream *stream)
{
    return stream->account->js->streams->parts;
}

static part_row end_row(const struct rb_js_stream *stream)
{
    return first_row(stream) + stream->account->js->streams->part_count;
}

void rb_js_stream_stop(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        if ((*part)->stop != nullptr) {
            (*part)->stop(stream, cause);
        }
    }
}

void rb_js_stream_close_parts(struct rb_js_stream *stream, struct rb_slice line)
{
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        if ((*part)->close != nullptr) {
            (*part)->close(stream, line);
        }
    }
}

bool rb_js_stream_parts_may_move(const struct rb_js_stream *stream)
{
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        if ((*part)->may_move != nullptr && !(*part)->may_move(stream)) {
            return false;
        }
    }
    return true;
}

void rb_js_stream_pause(struct rb_js_stream *stream, bool is_paused)
{
    stream->paused = is_paused;
    for (part_row part = end_row(stream); part != first_row(stream);) {
        part--;
        if ((*part)->pause != nullptr) {
            (*part)->pause(stream, is_paused);
        }
    }
}

/* Asks all parts, since the question makes some of them finish. */
bool rb_js_stream_drain(struct rb_js_stream *stream)
{
    bool is_idle = rb_list_empty(&stream->step_link);
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        is_idle &= (*part)->is_idle == nullptr || (*part)->is_idle(stream);
    }
    return is_idle;
}

void rb_js_stream_parts_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        if ((*part)->leave != nullptr) {
            (*part)->leave(stream, transit);
        }
    }
}

void rb_js_stream_parts_arrive(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    for (part_row part = end_row(stream); part != first_row(stream);) {
        part--;
        if ((*part)->arrive != nullptr) {
            (*part)->arrive(stream, transit);
        }
    }
}

void rb_js_stream_free_parts(struct rb_js_stream *stream)
{
    for (part_row part = first_row(stream); part != end_row(stream); part++) {
        if ((*part)->free != nullptr) {
            (*part)->free(stream);
        }
    }
}
