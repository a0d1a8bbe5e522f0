/* body.c - the rows (stream/parts.h) of a stream's group and store, whose code lies below the stream and knows none. */
#include "js/lifecycle/lifecycle_inside.h"
#include "js/replica/replica.h"
#include "ringbus/msgmove.h"

/* ---- commands that wait: they end while the parts that wait for them are still there ---- */

static bool commands_may_move(const struct rb_js_stream *stream)
{
    return !rb_js_group_stopped(&stream->group) && !stream->group.no_space;
}

static void free_commands(struct rb_js_stream *stream)
{
    rb_js_group_deinit(&stream->group);
}

const struct rb_js_stream_part rb_js_commands_part = {
    .may_move = commands_may_move,
    .free = free_commands,
};

/* ---- the group's place in the log, and its replica ---- */

static bool replica_may_move(const struct rb_js_stream *stream)
{
    return rb_js_replica_can_move(&stream->group);
}

static void pause_replica(struct rb_js_stream *stream, bool is_paused)
{
    if (!is_paused) {
        rb_js_replica_resume(&stream->group);
    }
}

static bool replica_is_idle(struct rb_js_stream *stream)
{
    return rb_js_replica_drain(&stream->group) && rb_js_group_idle(&stream->group) &&
           stream->group.state == RB_JS_GROUP_READY;
}

static void replica_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    const struct rb_js *const js = stream->account->js;
    const uint64_t used_bytes = js->budget->used_bytes,
                   unapplied_bytes = js->space.pace.unapplied_bytes;
    rb_js_replica_leave(&stream->group);
    rb_list_remove(&stream->group.link);
    transit->owed_bytes += unapplied_bytes - js->space.pace.unapplied_bytes;
    transit->memory_bytes += used_bytes - js->budget->used_bytes;
}

static void bind_group(struct rb_js_group *group, struct rb_js *js, uint64_t id)
{
    struct rb_js_group_options *const options = &group->options;
    options->id = id;
    options->pools = &js->pools;
    options->env = js->env;
    options->ready = &js->streams->groups_ready;
    options->commit_ns = &js->stats.commit_ns;
    if (options->log != NULL) {
        options->log = js->log;
        options->pace = &js->space.pace;
    }
}

static void replica_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js *const js = stream->account->js;
    bind_group(&stream->group, js, transit->group);
    rb_js_replica_arrive(&stream->group, js->peers, transit->outdated);
}

const struct rb_js_stream_part rb_js_replica_part = {
    .may_move = replica_may_move,
    .pause = pause_replica,
    .is_idle = replica_is_idle,
    .leave = replica_leaves,
    .arrive = replica_arrives,
};

/* ---- the store ---- */

static bool store_may_move(const struct rb_js_stream *stream)
{
    return !stream->life->damaged && rb_msgmove_is_able(stream->store);
}

static void pause_store(struct rb_js_stream *stream, bool is_paused)
{
    rb_msgmove_halt(stream->store, is_paused);
}

static bool store_is_idle(struct rb_js_stream *stream)
{
    return rb_msgmove_is_idle(stream->store);
}

static void store_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    const struct rb_budget *const budget = stream->account->js->budget;
    const uint64_t used_bytes = budget->used_bytes;
    transit->owed_bytes += rb_msgmove_leave(stream->store);
    transit->memory_bytes += used_bytes - budget->used_bytes;
}

static void store_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    char directory[RB_JS_DIRECTORY_MAX];
    stream->life->store_id = transit->store_id;
    rb_js_store_directory(transit->store_id, directory);
    rb_msgmove_arrive(stream->store, transit->stores, directory);
}

const struct rb_js_stream_part rb_js_store_part = {
    .may_move = store_may_move,
    .pause = pause_store,
    .is_idle = store_is_idle,
    .leave = store_leaves,
    .arrive = store_arrives,
};
