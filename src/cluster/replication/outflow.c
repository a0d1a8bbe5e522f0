/* outflow.c - a sender's frames on their way into the tunnel.
 *
 * 1. A sender takes the tunnel when it has had no link for half a second, and at once if another
 *    sender of its home and peer has found that out. A link that is made ends that, and the frames
 *    under way are lost; so a sender whose link is logging in waits for the outcome.
 * 2. All channels share the connections on the way, which deliver in order. So that votes do not
 *    wait there behind bulk, the other channels send only a window of unacknowledged bytes. The
 *    window grows while acks come within TARGET_NS of the shortest round trip, and else shrinks
 *    (as LEDBAT's, RFC 6817). Votes have the largest window from the start.
 * 3. A way may become longer, so the shortest round trip is that of the last two periods. At the begin
 *    of each period all senders, by their time of day, let the queues run empty.
 * 4. Nothing is sent again. Pieces that a broken connection has lost leave the window after a while,
 *    and consensus repeats what it needs.
 */
#include "cluster/replication/replicator_inside.h"

#include "base/duration.h"

#define PATIENCE_NS (RB_SECOND_NS / 2)
#define TARGET_NS (RB_SECOND_NS / 10)
#define PERIOD_NS (5 * RB_SECOND_NS)
#define DRAIN_NS (RB_SECOND_NS / 4)
#define LOST_NS (2 * RB_SECOND_NS) /* without an ack, beside four round trips */
#define WINDOW_MIN 2048u
#define WINDOW_FIRST 8192u
#define WINDOW_MAX RB_REPLICATION_PENDING_MAX
#define VOTES_WINDOW (1u << 20)
#define VOTES_ACK_BYTES 16384u

struct queued {
    struct rb_list link;
    uint32_t to, len;
    uint8_t bytes[];
};

static struct queued *first_of(const struct rb_outflow *flow)
{
    return rb_list_empty(&flow->frames) ? NULL
                                        : RB_CONTAINER(flow->frames.next, struct queued, link);
}

static void drop_first(struct rb_sender *sender)
{
    struct rb_outflow *flow = &sender->outflow;
    struct queued *frame = first_of(flow);
    rb_list_remove(&frame->link);
    flow->queued_bytes -= frame->len;
    flow->offset = 0;
    rb_free(sender->home->core->budget, frame, sizeof(*frame) + frame->len);
}

void rb_outflow_init(struct rb_sender *sender)
{
    struct rb_outflow *flow = &sender->outflow;
    *flow =
        (struct rb_outflow){ .serial = ++sender->home->serial,
                             .window_bytes = sender->channel == RB_CHANNEL_VOTES ? VOTES_WINDOW
                                                                                 : WINDOW_FIRST };
    rb_list_init(&flow->watch);
    rb_list_init(&flow->frames);
}

void rb_outflow_clear(struct rb_sender *sender)
{
    while (first_of(&sender->outflow) != NULL) {
        drop_first(sender);
    }
    rb_list_remove(&sender->outflow.watch);
}

void rb_outflow_watch(struct rb_sender *sender)
{
    if (rb_list_empty(&sender->outflow.watch)) {
        rb_list_append(&sender->home->tunnel.watched, &sender->outflow.watch);
    }
    rb_tunnel_arm(sender->home);
}

/* Sending */

static uint32_t stamp_of(uint64_t now_ns)
{
    return (uint32_t)(now_ns / 1000);
}

static void send_piece(struct rb_sender *sender, const struct queued *frame, uint32_t window)
{
    struct rb_outflow *flow = &sender->outflow;
    const uint64_t now_ns = sender->home->core->now_ns;
    const uint32_t rest = frame->len - flow->offset, half = window / 2;
    const uint32_t most = half < RB_PIECE_BYTES_MAX ? half : RB_PIECE_BYTES_MAX;
    const uint32_t len = rest < most ? rest : most;
    const bool asks = sender->channel != RB_CHANNEL_VOTES || flow->sent == 0 ||
                      flow->sent / VOTES_ACK_BYTES != (flow->sent + len) / VOTES_ACK_BYTES;
    const struct rb_piece piece = { .kind = asks ? RB_PIECE_DATA_ASKS : RB_PIECE_DATA,
                                    .channel = (uint8_t)sender->channel,
                                    .to_home = (uint8_t)frame->to,
                                    .stamp_us = stamp_of(now_ns),
                                    .serial = flow->serial,
                                    .position = flow->sent,
                                    .offset = flow->offset,
                                    .frame_len = frame->len };
    flow->progress_ns = flow->sent == flow->acked ? now_ns : flow->progress_ns;
    flow->sent += len;
    flow->offset += len;
    (void)rb_tunnel_send(sender->home, sender->peer->address, piece,
                         rb_slice_of(frame->bytes + piece.offset, len));
}

static uint64_t time_of_day(const struct rb_sender *sender)
{
    const struct rb_env *env = sender->home->core->env;
    return env->wall_ns(env->ctx);
}

/* Invariant 3. */
static uint32_t window_of(const struct rb_sender *sender)
{
    return sender->channel != RB_CHANNEL_VOTES && time_of_day(sender) % PERIOD_NS < DRAIN_NS
               ? WINDOW_MIN
               : sender->outflow.window_bytes;
}

/* Sends what the window allows. */
static void pump(struct rb_sender *sender)
{
    struct rb_outflow *flow = &sender->outflow;
    const uint32_t window = window_of(sender);
    const struct queued *frame;
    while ((frame = first_of(flow)) != NULL && flow->sent - flow->acked < window) {
        send_piece(sender, frame, window);
        if (flow->offset == frame->len) {
            drop_first(sender);
        }
    }
    if (frame != NULL) {
        rb_outflow_watch(sender);
    }
}

/* Invariant 1. */
static bool is_open(struct rb_sender *sender)
{
    struct rb_replication_peer *peer = sender->peer;
    const uint64_t unlinked_ns = sender->outflow.unlinked_ns;
    const struct rb_link *link = sender->dialer.link;
    const bool due = unlinked_ns != 0 && sender->home->core->now_ns >= unlinked_ns + PATIENCE_NS &&
                     (link == NULL || link->state == RB_LINK_CONNECTING);
    const bool open = (peer->tunnelled || due) && rb_tunnel_reaches(sender->home, peer->address);
    peer->tunnelled |= open;
    return open;
}

enum rb_err rb_outflow_send(struct rb_sender *sender, uint32_t to, const struct rb_slice *parts,
                            size_t len)
{
    struct rb_outflow *flow = &sender->outflow;
    struct rb_core *core = sender->home->core;
    flow->unlinked_ns = flow->unlinked_ns == 0 ? core->now_ns : flow->unlinked_ns;
    if (!is_open(sender)) {
        rb_outflow_watch(sender);
        return RB_ERR_STALE;
    }
    if (flow->queued_bytes > 0 && flow->queued_bytes + len > RB_REPLICATION_PENDING_MAX) {
        return RB_ERR_FULL;
    }
    struct queued *frame = rb_alloc(core->budget, sizeof(*frame) + len);
    if (frame == NULL) {
        return RB_ERR_MEMORY;
    }
    frame->to = to;
    for (; frame->len < len; frame->len += (uint32_t)parts->len, parts++) {
        if (parts->len > 0) {
            memcpy(frame->bytes + frame->len, parts->ptr, parts->len);
        }
    }
    rb_list_append(&flow->frames, &frame->link);
    flow->queued_bytes += len;
    pump(sender);
    return RB_OK;
}

/* Acks, and their absence */

static void go_on(struct rb_sender *sender)
{
    pump(sender);
    if (sender->waiting != 0 && sender->outflow.queued_bytes <= RB_REPLICATION_PENDING_MAX / 2) {
        rb_sender_report_room(sender);
    }
}

/* Invariant 3. */
static void note_rtt(struct rb_shortest_rtt *shortest, uint64_t rtt_ns, uint64_t period)
{
    if (period != shortest->period) {
        shortest->both_ns = period == shortest->period + 1 ? shortest->latest_ns : rtt_ns;
        shortest->latest_ns = rtt_ns;
        shortest->period = period;
    }
    shortest->latest_ns = rtt_ns < shortest->latest_ns ? rtt_ns : shortest->latest_ns;
    shortest->both_ns = rtt_ns < shortest->both_ns ? rtt_ns : shortest->both_ns;
}

/* Invariant 2. */
static void adapt(struct rb_sender *sender, uint64_t acked_bytes)
{
    struct rb_outflow *flow = &sender->outflow;
    const uint64_t queued_ns = flow->rtt_ns - sender->peer->shortest.both_ns;
    uint64_t window = flow->window_bytes;
    if (queued_ns > TARGET_NS) {
        window = window > WINDOW_MIN + acked_bytes / 2 ? window - acked_bytes / 2 : WINDOW_MIN;
    } else if (flow->queued_bytes > 0 && window_of(sender) == window) {
        window += queued_ns < TARGET_NS / 2 ? acked_bytes : acked_bytes / 8;
    }
    flow->window_bytes = window < WINDOW_MAX ? (uint32_t)window : WINDOW_MAX;
}

void rb_outflow_take_ack(struct rb_sender *sender, const struct rb_piece *ack)
{
    struct rb_outflow *flow = &sender->outflow;
    const uint64_t now_ns = sender->home->core->now_ns;
    if (ack->serial != flow->serial || ack->position > flow->sent) {
        return;
    }
    flow->rtt_ns = 1 + 1000 * (uint64_t)(stamp_of(now_ns) - ack->stamp_us);
    flow->progress_ns = now_ns;
    note_rtt(&sender->peer->shortest, flow->rtt_ns, time_of_day(sender) / PERIOD_NS);
    if (ack->position > flow->acked) {
        if (sender->channel != RB_CHANNEL_VOTES) {
            adapt(sender, ack->position - flow->acked);
        }
        flow->acked = ack->position;
        go_on(sender);
    }
}

static void tick(struct rb_sender *sender)
{
    struct rb_outflow *flow = &sender->outflow;
    const uint64_t now_ns = sender->home->core->now_ns;
    if (!is_open(sender)) {
        rb_outflow_clear(sender);
        flow->acked = flow->sent;
        if (sender->waiting != 0 &&
            (sender->peer->behind_leaf || now_ns < sender->used_ns + RB_REPLICATION_IDLE_NS)) {
            rb_outflow_watch(sender); /* later, each failed dial does that */
        }
        return;
    }
    if (flow->queued_bytes > 0 && now_ns > flow->progress_ns + LOST_NS + 4 * flow->rtt_ns) {
        flow->acked = flow->sent; /* invariant 4 */
        flow->window_bytes = sender->channel == RB_CHANNEL_VOTES ? VOTES_WINDOW : WINDOW_MIN;
    }
    go_on(sender);
}

void rb_outflows_tick(struct rb_replicator *home)
{
    struct rb_list due;
    rb_list_init(&due);
    rb_list_splice(&due, &home->tunnel.watched);
    for (struct rb_list *item; (item = rb_list_pop(&due)) != NULL;) {
        tick(RB_CONTAINER(item, struct rb_sender, outflow.watch));
    }
}
