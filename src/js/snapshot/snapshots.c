/* snapshots.c - a home's snapshots: turns, frames, the end. */
#include "js/snapshot/snapshots.h"

#include "base/number.h"
#include "js/replica/peers.h"
#include "js/snapshot/difference.h"

enum rb_err rb_js_snapshots_create(struct rb_js *js)
{
    struct rb_js_snapshots *snapshots = rb_alloc(js->budget, sizeof(*snapshots));
    if (snapshots == NULL) {
        return RB_ERR_MEMORY;
    }
    snapshots->js = js;
    rb_list_init(&snapshots->sendings);
    rb_list_init(&snapshots->receivings);
    rb_list_init(&snapshots->damaged);
    rb_list_init(&snapshots->wanting);
    rb_list_init(&snapshots->differences);
    js->snapshots = snapshots;
    return RB_OK;
}

void rb_js_snapshots_destroy(struct rb_js *js)
{
    struct rb_js_snapshots *snapshots = js->snapshots;
    if (snapshots == NULL) {
        return;
    }
    rb_js_differences_end(js, nullptr);
    while (rb_list_pop(&snapshots->wanting) != nullptr) {
    }
    while (!rb_list_empty(&snapshots->sendings)) {
        rb_js_sending_free(RB_CONTAINER(snapshots->sendings.next, struct sending, link));
    }
    rb_free(js->budget, snapshots->repair.text, snapshots->repair.text_bytes);
    while (!rb_list_empty(&snapshots->damaged)) {
        (void)rb_list_pop(&snapshots->damaged);
    }
    while (!rb_list_empty(&snapshots->receivings)) {
        rb_js_receiving_free(
            RB_CONTAINER(snapshots->receivings.next, struct rb_js_receiving, link));
    }
    js->snapshots = NULL;
    rb_free(js->budget, snapshots, sizeof(*snapshots));
}

enum rb_err rb_js_copy_frame_send(struct rb_js *js, struct rb_home_id to, const struct frame *frame)
{
    uint8_t head[FRAME_HEAD_MAX];
    struct rb_slice parts[] = { rb_slice_of(head, rb_js_copy_frame_write(
                                                      frame, rb_js_peers_cluster(js->peers), head)),
                                frame->rest };
    const struct rb_replication *replication = &js->options.peers->replication;
    return replication->send(replication->ctx, to, RB_CHANNEL_SNAPSHOTS, parts, 2);
}

static void receive(void *ctx, struct rb_home_id from, enum rb_channel channel,
                    struct rb_slice bytes)
{
    struct rb_js *js = ctx;
    struct frame frame;
    uint64_t cluster = js->peers == NULL ? 0 : rb_js_peers_cluster(js->peers);
    if (js->snapshots == NULL || js->closing || cluster == 0 ||
        !rb_js_copy_frame_read(bytes, cluster, &frame)) {
        return;
    }
    RB_LIST_EACH (struct rb_js_receiving, receiving, &js->snapshots->receivings, link) {
        receiving->frame_ns = receiving->from == from.node ? js->now_ns : receiving->frame_ns;
    }
    switch (frame.kind) {
    case FRAME_ASK:
    case FRAME_MORE:
        rb_js_sending_asked(js, from, &frame);
        break;
    case FRAME_VIEW:
    case FRAME_PIECE:
    case FRAME_LAST:
    case FRAME_IDLE:
    case FRAME_DIFFERENCE:
        rb_js_receiving_heard(js, from, &frame);
        break;
    case FRAME_GONE:
        rb_js_sending_done(js, from, &frame);
        rb_js_receiving_heard(js, from, &frame);
        break;
    case FRAME_ASK_DIFFERENCE:
        rb_js_differences_asked(js, from, &frame);
        break;
    case FRAME_WANT:
        rb_js_repair_asked(js, from, &frame);
        break;
    case FRAME_TEXT:
    case FRAME_NONE:
        rb_js_repair_heard(js, from, &frame);
        break;
    }
}

/* The next turn tries again whatever had no space. */
static void writable(void *ctx, struct rb_home_id to, enum rb_channel channel)
{
    struct rb_js *js = ctx;
    for (struct rb_list *at = js->snapshots == NULL ? NULL : js->snapshots->sendings.next;
         at != NULL && at != &js->snapshots->sendings; at = at->next) {
        RB_CONTAINER(at, struct sending, link)->full = false;
    }
}

/* Pieces may be lost, so they are asked for again as soon as the server is back. */
static void changed(void *ctx, uint64_t node, uint32_t home_count)
{
    const struct rb_js *js = ctx;
    for (struct rb_list *at = js->snapshots == NULL ? NULL : js->snapshots->receivings.next;
         at != NULL && at != &js->snapshots->receivings; at = at->next) {
        struct rb_js_receiving *receiving = RB_CONTAINER(at, struct rb_js_receiving, link);
        receiving->left = receiving->from == node ? 0 : receiving->left;
    }
    writable(ctx, (struct rb_home_id){ node, 0 }, RB_CHANNEL_SNAPSHOTS);
}

struct rb_replication_user rb_js_snapshots_user(struct rb_js *js)
{
    return (struct rb_replication_user){ js, receive, writable, changed };
}

bool rb_js_snapshots_turn(struct rb_js *js)
{
    if (js->snapshots == NULL) {
        return false;
    }
    bool worked = rb_js_repair_turn(js);
    worked |= rb_js_differences_turn(js);
    RB_LIST_EACH_SAFE (struct sending, sending, &js->snapshots->sendings, link) {
        worked |= rb_js_sending_turn(sending);
    }
    RB_LIST_EACH_SAFE (struct rb_js_receiving, receiving, &js->snapshots->receivings, link) {
        worked |= rb_js_receiving_turn(receiving);
    }
    return rb_js_wanting_turn(js) || worked;
}

uint64_t rb_js_snapshots_due(const struct rb_js *js)
{
    if (js->snapshots == NULL) {
        return UINT64_MAX;
    }
    uint64_t due = rb_min(rb_js_repair_due(js), rb_js_differences_due(js));
    RB_LIST_EACH (struct sending, sending, &js->snapshots->sendings, link) {
        uint64_t own = rb_js_sending_due(sending);
        due = own < due ? own : due;
    }
    RB_LIST_EACH (struct rb_js_receiving, receiving, &js->snapshots->receivings, link) {
        uint64_t own = rb_js_receiving_due(receiving);
        due = own < due ? own : due;
    }
    return due;
}

bool rb_js_snapshots_stop(struct rb_js *js)
{
    if (js->snapshots == NULL) {
        return true;
    }
    rb_js_differences_end(js, nullptr);
    RB_LIST_EACH_SAFE (struct sending, sending, &js->snapshots->sendings, link) {
        rb_js_sending_end(sending);
    }
    RB_LIST_EACH_SAFE (struct rb_js_receiving, receiving, &js->snapshots->receivings, link) {
        rb_js_receiving_end(receiving, NULL);
    }
    return rb_list_empty(&js->snapshots->sendings) && rb_list_empty(&js->snapshots->receivings);
}

void rb_js_sendings_end(const struct rb_js_stream *stream)
{
    struct rb_js_snapshots *snapshots = stream->account->js->snapshots;
    rb_js_differences_end(snapshots->js, stream);
    RB_LIST_EACH_SAFE (struct sending, sending, &snapshots->sendings, link) {
        if (sending->stream == stream) {
            rb_js_sending_end(sending);
        }
    }
}

void rb_js_snapshots_end(struct rb_js_stream *stream)
{
    struct rb_js_snapshots *snapshots = stream->account->js->snapshots;
    if (snapshots == NULL) {
        return;
    }
    rb_js_sendings_end(stream);
    rb_js_repair_forget(stream);
    rb_list_remove(&stream->life->wanting_link);
    RB_LIST_EACH_SAFE (struct rb_js_receiving, receiving, &snapshots->receivings, link) {
        if (receiving->stream == stream) {
            rb_js_install_drop(receiving);
            receiving->stream = NULL;
            rb_js_receiving_end(receiving, NULL);
        }
    }
}

static void stop_snapshots(struct rb_js_stream *stream, enum rb_js_stop cause)
{
    if (cause == RB_JS_STOP_FOR_GOOD) {
        rb_js_snapshots_end(stream);
    }
}

static bool snapshots_may_move(const struct rb_js_stream *stream)
{
    return !rb_js_snapshots_is_receiving(stream);
}

static void snapshots_leave(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    rb_js_snapshots_end(stream);
}

const struct rb_js_stream_part rb_js_snapshots_part = {
    .stop = stop_snapshots,
    .may_move = snapshots_may_move,
    .leave = snapshots_leave,
};
