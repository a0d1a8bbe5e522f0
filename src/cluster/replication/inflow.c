/* inflow.c - joins the pieces that come out of the tunnel into frames.
 *
 * A connection on the way may break, and lose pieces or deliver them after newer ones. So a piece
 * that begins before the end of the last one is dropped, and so is a frame that lacks a piece.
 */
#include "cluster/replication/replicator_inside.h"

/* What this home gets from one home of a peer on one channel. */
struct inflow {
    struct rb_list link; /* in rb_replication_peer.inflows */
    uint32_t home, channel;
    uint64_t serial, end;
    struct rb_buf *frame; /* its first `len` bytes have come; NULL: none is under way */
    uint32_t frame_len;
};

static void drop_frame(struct inflow *flow)
{
    if (flow->frame != NULL) {
        rb_buf_release(flow->frame);
        flow->frame = NULL;
    }
}

/* NULL: memory refused. */
static struct inflow *need_inflow(struct rb_replicator *home, struct rb_replication_peer *peer,
                                  const struct rb_frame_source *source)
{
    RB_LIST_EACH (struct inflow, flow, &peer->inflows, link) {
        if (flow->home == source->home && flow->channel == source->channel) {
            return flow;
        }
    }
    struct inflow *flow = rb_alloc(home->core->budget, sizeof(*flow));
    if (flow != NULL) {
        flow->home = source->home;
        flow->channel = source->channel;
        rb_list_append(&peer->inflows, &flow->link);
    }
    return flow;
}

static void deliver(struct rb_replicator *home, struct rb_replication_peer *peer,
                    const struct rb_frame_source *source, struct rb_slice frame)
{
    peer->stats[source->channel].in_frames++;
    peer->stats[source->channel].in_bytes += frame.len;
    rb_replicator_deliver(home, source, frame);
}

void rb_inflow_take(struct rb_replicator *home, struct rb_replication_peer *peer,
                    const struct rb_frame_mark *mark, struct rb_slice body)
{
    const struct rb_piece *piece = &mark->piece;
    struct inflow *flow = need_inflow(home, peer, &mark->source);
    if (flow == NULL || piece->serial < flow->serial ||
        (piece->serial == flow->serial && piece->position < flow->end) ||
        piece->frame_len > RB_REPLICATION_FRAME_MAX ||
        (uint64_t)piece->offset + body.len > piece->frame_len) {
        return;
    }
    if (flow->frame != NULL &&
        (piece->serial != flow->serial || piece->position != flow->end ||
         piece->offset != flow->frame->len || piece->frame_len != flow->frame_len)) {
        drop_frame(flow);
    }
    flow->serial = piece->serial;
    flow->end = piece->position + body.len;
    if (body.len == piece->frame_len) {
        deliver(home, peer, &mark->source, body);
        return;
    }
    if (flow->frame == NULL && piece->offset == 0) {
        flow->frame = rb_buf_acquire(&home->core->bufs, piece->frame_len);
        flow->frame_len = piece->frame_len;
    }
    struct rb_buf *const frame = flow->frame;
    if (frame == NULL || body.len == 0) {
        return;
    }
    memcpy(frame->data + frame->len, body.ptr, body.len);
    frame->len += (uint32_t)body.len;
    if (frame->len == flow->frame_len) {
        flow->frame = NULL;
        deliver(home, peer, &mark->source, rb_slice_of(frame->data, frame->len));
        rb_buf_release(frame);
    }
}

void rb_inflows_free(struct rb_replicator *home, struct rb_replication_peer *peer)
{
    for (struct rb_list *item; (item = rb_list_pop(&peer->inflows)) != NULL;) {
        struct inflow *flow = RB_CONTAINER(item, struct inflow, link);
        drop_frame(flow);
        rb_free(home->core->budget, flow, sizeof(*flow));
    }
}
