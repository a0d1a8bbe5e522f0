/* state.c - the memory of a stream's state. */
#include "js/state/state_inside.h"
#include "js/state/tables.h"

void rb_js_state_init(struct rb_js_stream *stream)
{
    struct rb_js_state *const state = stream->state;
    rb_js_dedup_init(&state->dedup, stream->pools);
    rb_js_counters_init(&state->counters, stream->pools);
    rb_js_positions_init(&state->positions, stream->budget);
    rb_js_schedule_set_init(&state->schedules, stream->budget);
    rb_js_expiry_init(&state->expiry, stream->budget);
    rb_js_objects_init(&state->objects);
    rb_out_init(&state->parts.text, stream->budget);
    rb_out_init(&state->effects.stored, stream->budget);
    rb_list_init(&state->effects.schedules);
}

bool rb_js_state_free_some(struct rb_js_stream *stream, uint32_t steps)
{
    struct rb_js_state *const state = stream->state;
    return rb_js_dedup_forget(&state->dedup, UINT64_MAX, steps) ||
           rb_js_counters_free(&state->counters, steps) ||
           rb_js_schedule_set_free(&state->schedules, steps) ||
           rb_js_senders_free(&state->senders, stream->budget, steps) ||
           rb_js_tables_free(stream, steps) || rb_js_objects_free(stream, steps);
}

void rb_js_state_forget_latest(struct rb_js_stream *stream)
{
    struct rb_js_fast_refused *const refused = &stream->state->fast_refused;
    (void)rb_js_remember_id(stream, RB_S(""));
    rb_free(stream->budget, refused->indexes, refused->cap * sizeof(*refused->indexes));
    *refused = (struct rb_js_fast_refused){ 0 };
}

void rb_js_state_deinit(struct rb_js_stream *stream)
{
    struct rb_js_state *const state = stream->state;
    rb_js_state_forget_latest(stream);
    rb_js_dedup_deinit(&state->dedup);
    rb_js_counters_deinit(&state->counters);
    rb_js_positions_deinit(&state->positions);
    (void)rb_js_senders_free(&state->senders, stream->budget, UINT32_MAX);
    rb_js_schedule_set_deinit(&state->schedules);
    (void)rb_js_tables_free(stream, UINT32_MAX);
    (void)rb_js_objects_free(stream, UINT32_MAX);
    rb_js_parts_drop(stream);
    rb_js_expiry_deinit(&state->expiry);
    rb_out_deinit(&state->effects.stored);
}

static bool state_is_idle(struct rb_js_stream *stream)
{
    return stream->state->tables == nullptr;
}

const struct rb_js_stream_part rb_js_state_part = {
    .is_idle = state_is_idle,
    .free = rb_js_state_deinit,
};
