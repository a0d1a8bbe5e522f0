/* brake.c - holds back clients and other servers that publish faster than the disk writes (brake.h). */
#include "js/leader/brake.h"

#include "core/conn/conn.h"
#include "core/gates.h"
#include "js/leader/leader_inside.h"

/** Most clients wait this long for an acknowledgement. */
#define STILL_NS (5 * UINT64_C(1000000000))
#define UNHASHED_BYTES_MAX (4u << 20)

/* A put must not outrun its verification either, or its metadata would time out. */
static bool is_behind_beside_log(const struct rb_js_stream *stream, uint32_t part)
{
    const struct rb_js *const js = stream->account->js;
    return stream->leader->unhashed_bytes > UNHASHED_BYTES_MAX / part || stream->brakes != 0 ||
           (js->space.reclaims && !stream->in_memory && rb_js_space_runs_out(js));
}

static bool is_behind(const struct rb_js_stream *stream, uint32_t part)
{
    return rb_js_group_waits(&stream->group, part) || is_behind_beside_log(stream, part);
}

/* A link whose peer holds the feeder may still bring what is under way, so that its other messages go on. */
static bool must_stop_sender(const struct rb_js_stream *stream, const struct rb_msg *msg)
{
    return msg->origin.feeder == 0
               ? is_behind(stream, 1)
               : rb_js_group_overflows(&stream->group) || is_behind_beside_log(stream, 1);
}

/* Number of commands that no longer wait. */
static uint64_t written(const struct rb_js_stream *stream)
{
    return rb_js_group_newest(&stream->group) - stream->group.pending_count;
}

bool rb_js_brake_refuses(const struct rb_js_stream *stream, const struct rb_msg *msg)
{
    return stream->leader->brake.still && msg->origin.kind != RB_ORIGIN_SERVER &&
           !rb_msg_is_remote(msg) && rb_js_group_waits(&stream->group, 1);
}

/* False: the sender of `msg` cannot be held, or no gate is left, and the next message tries again. */
static bool close_gate(struct rb_js *js, struct rb_gate *gate, const struct rb_msg *msg)
{
    if (js->core->gates == NULL || msg->origin.kind == RB_ORIGIN_SERVER) {
        return false;
    }
    if (gate->ticket == 0) {
        gate->ticket = rb_gates_close(js->core->gates, js->core->options.shard_index);
    }
    return gate->ticket != 0;
}

void rb_js_gate_hold_feeder(struct rb_js *js, struct rb_gate *gate, const struct rb_msg *msg)
{
    if (msg->origin.feeder != 0 && close_gate(js, gate, msg)) {
        (void)rb_feeders_hold(js->core, gate, RB_HOLD_STOP, &msg->origin);
    }
}

void rb_js_gate_hold_sender(struct rb_js *js, struct rb_gate *gate, const struct rb_msg *msg)
{
    if (close_gate(js, gate, msg)) {
        rb_gates_name(js->core->gates, gate->ticket, msg->origin.shard, msg->origin.cid);
        gate->shards |= UINT64_C(1) << msg->origin.shard;
    }
}

void rb_js_brake_publisher(struct rb_js_stream *stream, const struct rb_msg *msg)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_brake *brake = &stream->leader->brake;
    if (!is_behind(stream, msg->origin.feeder != 0 ? 2 : 1) || brake->still) {
        return;
    }
    rb_js_gate_hold_feeder(js, &brake->gate, msg);
    if (must_stop_sender(stream, msg)) {
        rb_js_gate_hold_sender(js, &brake->gate, msg);
    }
    if (brake->gate.ticket != 0 && rb_list_empty(&brake->link)) {
        brake->moved_ns = js->now_ns;
        brake->written = written(stream);
        rb_list_append(&js->leaders->braking, &brake->link);
    }
}

void rb_js_brake_release(struct rb_js_stream *stream)
{
    struct rb_js_brake *brake = &stream->leader->brake;
    rb_assert(stream->leader != nullptr);
    rb_feeders_release(stream->account->js->core, &brake->gate);
    brake->still = false;
    rb_list_remove(&brake->link);
}

static void stand_still(struct rb_js *js, struct rb_js_stream *stream)
{
    uint64_t skipped;
    rb_assert(!stream->leader->brake.still);
    stream->leader->brake.still = true;
    rb_feeders_release(js->core, &stream->leader->brake.gate);
    if (rb_log_limit_pass(&js->still_limit, js->now_ns, &skipped)) {
        rb_log_wrn(js->text_log,
                   "JetStream's disk has written nothing for %u s: publishes to stream \"%.*s\" of "
                   "account \"%.*s\" are refused (%llu more like it)",
                   (uint32_t)(STILL_NS / 1000000000), RB_S_ARG(stream->name),
                   RB_S_ARG(stream->account->ledger->name), (unsigned long long)skipped);
    }
}

void rb_js_brakes_turn(struct rb_js *js)
{
    RB_LIST_EACH_SAFE (struct rb_js_brake, brake, &js->leaders->braking, link) {
        struct rb_js_stream *stream = RB_CONTAINER(brake, struct rb_js_leader, brake)->stream;
        bool moved = brake->written != written(stream);
        if (!is_behind(stream, 2) || (brake->still && moved)) {
            rb_js_brake_release(stream);
        } else if (moved) {
            brake->written = written(stream);
            brake->moved_ns = js->now_ns;
        } else if (!brake->still && js->now_ns - brake->moved_ns >= STILL_NS) {
            stand_still(js, stream);
        }
    }
}

uint64_t rb_js_brakes_due(const struct rb_js *js)
{
    uint64_t due = UINT64_MAX;
    RB_LIST_EACH (const struct rb_js_brake, brake, &js->leaders->braking, link) {
        if (!is_behind(RB_CONTAINER(brake, const struct rb_js_leader, brake)->stream, 2)) {
            return js->now_ns; /* a chore has caught up */
        }
        if (!brake->still && brake->moved_ns + STILL_NS < due) {
            due = brake->moved_ns + STILL_NS;
        }
    }
    return due;
}
