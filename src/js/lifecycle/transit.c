/* transit.c - see transit.h. */
#include "js/lifecycle/transit.h"

#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"

/* Consumers, subjects, sources and schedules: each has a subscription or a timer. */
static constexpr uint32_t MOVED_PARTS_MAX = 4096u;

bool rb_js_stream_is_bulky(const struct rb_js_stream *stream)
{
    const size_t part_count = stream->consumers.by_name.count + stream->config->subjects.count +
                              stream->config->sources.count + stream->state->schedules.map.count;
    return part_count > MOVED_PARTS_MAX;
}

bool rb_js_stream_is_movable(const struct rb_js_stream *stream)
{
    const bool serves = stream->phase == RB_JS_STREAM_SERVING && stream->store != nullptr &&
                        !stream->account->hidden;
    return serves && !rb_js_stream_is_bulky(stream) && rb_js_stream_parts_may_move(stream);
}

void rb_js_stream_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js_account *const account = stream->account;
    struct rb_js *const js = account->js;
    rb_assert(rb_list_empty(&stream->subs.subs));
    *transit = (struct rb_js_transit){ .stream = stream,
                                       .group = stream->group.options.id,
                                       .store_id = rb_js_stream_files(stream) };
    rb_list_init(&transit->timers);
    rb_list_init(&transit->tombstones);
    rb_js_stream_parts_leave(stream, transit);
    rb_js_stream_unlink(stream);
    const uint64_t used_bytes = js->budget->used_bytes;
    rb_budget_set_whole(stream->budget, nullptr);
    transit->memory_bytes += used_bytes - js->budget->used_bytes;
    rb_survey_forget(js->core->survey, stream);
    rb_js_account_release(account);
    stream->account = nullptr;
}

bool rb_js_transit_reserve(struct rb_js_account *account)
{
    return rb_js_streams_reserve(account) == RB_OK && rb_js_peers_reserve(account->js->peers);
}

void rb_js_stream_arrive(struct rb_js_transit *transit, struct rb_js_account *account,
                         struct rb_msgstore_home *stores)
{
    struct rb_js_stream *const stream = transit->stream;
    struct rb_js *const js = account->js;
    transit->stream = nullptr;
    stream->account = account;
    rb_js_account_hold(account);
    rb_js_stream_link(stream);
    rb_budget_set_whole(stream->budget, js->budget);
    stream->pools->whole = &js->pools;
    transit->stores = stores;
    rb_js_stream_parts_arrive(stream, transit);
    rb_wheel_unpark(&js->wheel, &transit->timers);
    rb_js_check_stream(stream);
}
