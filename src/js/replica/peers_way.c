/* peers_way.c - chooses between this home's own links and the relay.
 *
 * 1. Elections and heartbeats go through the relay, so that those of all homes share frames.
 * 2. So do the first commands and reads after a pause, at once. A home that has more of them dials links of its own,
 *    and uses the relay until those are there. Home 0 has its links anyway.
 * 3. A server gets only bundles until it is heard. So one that is too old to read them gets no entry that it would
 *    apply in another way. */
#include "js/replica/replica_inside.h"

#define UNCHECKED_BYTES 8192u /* from here on, a second checksum beside the link's costs too much */
#define HASTE_BEATS 3u
#define BUSY_FRAMES 8u /* about two publishes */

/* ---------------------------------------------------------------- haste */

static enum rb_js_haste present_haste(const struct rb_js_replica *r)
{
    return r->peers->now_ns < r->haste_ns ? r->haste : RB_JS_HASTE_NONE;
}

/* Clients wait for the election of a group that was busy until its leader fell silent. */
enum rb_js_haste rb_js_replica_haste(const struct rb_js_replica *r, enum rb_raft_message_kind kind)
{
    const struct rb_js_peers *p = r->peers;
    const enum rb_js_haste haste = present_haste(r);
    const bool elects = kind >= RB_RAFT_PRE_VOTE && kind <= RB_RAFT_VOTE_ANSWER;
    return haste == RB_JS_HASTE_NONE && elects && r->haste == RB_JS_HASTE_BUSY &&
                   p->now_ns < r->haste_ns + 2 * p->options.election_ns
               ? RB_JS_HASTE_PROMPT
               : haste;
}

void rb_js_replica_hurry(struct rb_js_replica *r, enum rb_js_haste haste)
{
    if (haste != RB_JS_HASTE_NONE && haste >= present_haste(r)) {
        r->haste = haste;
        r->haste_ns = r->peers->now_ns + HASTE_BEATS * r->peers->options.heartbeat_ns;
    }
}

/* An answer passes no haste on, or two replicas would keep each other in it. */
void rb_js_replica_took(struct rb_js_replica *r, const struct rb_js_peer *peer,
                        enum rb_raft_message_kind kind)
{
    switch (kind) {
    case RB_RAFT_APPEND_ANSWER:
        r->detours &= ~replica_bit(r, peer);
        break;
    case RB_RAFT_APPEND:
    case RB_RAFT_HEARTBEAT:
    case RB_RAFT_CAMPAIGN_NOW:
    case RB_RAFT_VOTE:
    case RB_RAFT_READ_INDEX:
        rb_js_replica_hurry(r, r->peers->received_haste);
        break;
    default:
        break;
    }
}

/* ---------------------------------------------------------------- the way */

/* Invariant 2. */
static bool is_busy(const struct rb_js_peers *p, struct rb_js_peer *peer)
{
    if (p->now_ns >= peer->busy_ns + RB_REPLICATION_IDLE_NS) { /* its links are closed */
        peer->busy_count = 0;
        peer->linked = false;
    }
    return p->options.home == 0 || peer->linked || peer->busy_count >= BUSY_FRAMES;
}

static void write_head(struct rb_js_peers *p, const struct rb_js_peer_home *remote,
                       struct rb_js_frame *frame, uint8_t out[RB_JS_FRAME_HEAD_BYTES])
{
    frame->cluster = p->options.cluster;
    frame->session = p->session;
    frame->found = p->found;
    frame->durable = p->durable;
    frame->known = remote->known.position;
    frame->known_session = remote->known.session;
    frame->log = p->options.incarnation;
    frame->known_log = remote->known.log;
    frame->anew = peers_anew(p);
    frame->unchecked = frame->payload.len >= UNCHECKED_BYTES;
    rb_js_frame_write(frame, out);
}

/* RB_ERR_STALE: the link is being made, or invariant 3 holds. */
static enum rb_err send_own(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                            enum rb_channel channel, struct rb_js_frame frame)
{
    uint8_t head[RB_JS_FRAME_HEAD_BYTES];
    if (!remote->peer->heard) {
        return RB_ERR_STALE;
    }
    write_head(p, remote, &frame, head);
    struct rb_slice parts[2] = { rb_slice_of(head, sizeof(head)), frame.payload };
    enum rb_err err = p->options.replication.send(p->options.replication.ctx, remote->end, channel,
                                                  parts, frame.payload.len > 0 ? 2 : 1);
    if (channel == RB_CHANNEL_ENTRIES) {
        remote->peer->linked = err == RB_OK || err == RB_ERR_FULL;
        remote->peer->busy_ns = p->now_ns;
    }
    return err;
}

static bool has_standing_link(const struct rb_js_peers *p, const struct rb_js_peer *peer)
{
    return peer->heard && p->options.home == 0;
}

static bool is_mute(const struct rb_js_peers *p)
{
    return p->options.cluster == 0 || p->muted;
}

enum rb_err rb_js_way_send_own(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                               enum rb_channel channel, struct rb_js_frame frame)
{
    if (is_mute(p)) {
        return RB_ERR_STALE;
    }
    enum rb_err err = send_own(p, remote, channel, frame);
    /* The first frame makes its link. It waits for that, or a new group would wait for a timer. */
    return err == RB_ERR_STALE && !remote->silent ? RB_ERR_FULL : err;
}

bool rb_js_way_detours(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    struct rb_js_peer *peer = remote->peer;
    if (has_standing_link(p, peer) || is_mute(p)) {
        return false;
    }
    if (is_busy(p, peer) && !peer->linked) { /* an empty frame dials the link, and later finds it */
        (void)send_own(p, remote, RB_CHANNEL_ENTRIES, (struct rb_js_frame){ 0 });
    }
    return !peer->linked;
}

enum rb_err rb_js_way_send(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                           enum rb_channel channel, struct rb_js_frame frame,
                           enum rb_js_haste haste)
{
    struct rb_js_peer *peer = remote->peer;
    uint8_t head[RB_JS_FRAME_HEAD_BYTES];
    if (is_mute(p) || sizeof(head) + frame.payload.len > RB_JS_PARCEL_MAX) {
        return rb_js_way_send_own(p, remote, channel, frame);
    }
    if (haste == RB_JS_HASTE_BUSY) {
        const bool busy = is_busy(p, peer);
        peer->busy_count += !busy;
        peer->busy_ns = p->now_ns;
        if (channel == RB_CHANNEL_ENTRIES && (peer->linked || has_standing_link(p, peer))) {
            return rb_js_way_send_own(p, remote, channel, frame);
        }
        if (channel == RB_CHANNEL_VOTES && busy) {
            enum rb_err err = send_own(p, remote, channel, frame);
            if (err != RB_ERR_STALE) {
                return err;
            }
        }
    }
    write_head(p, remote, &frame, head);
    const struct rb_js_parcel parcel = { (uint8_t)p->options.home, (uint8_t)remote->end.home,
                                         channel, haste, rb_slice_of(head, sizeof(head)) };
    /* No heartbeat waits behind commands. What the relay refuses is lost. */
    (void)rb_js_relay_send(p, peer->node, haste == RB_JS_HASTE_BUSY ? channel : RB_CHANNEL_VOTES,
                           &parcel, frame.payload);
    return RB_OK;
}

enum rb_err rb_js_peers_relay_note(struct rb_js_peers *p, struct rb_home_id to, uint8_t kind,
                                   struct rb_slice body)
{
    const struct rb_js_peer *peer = rb_js_peers_connected(p, to.node);
    if (peer == NULL || !peer->heard || p->options.home == 0 || is_mute(p) ||
        1 + body.len > RB_JS_PARCEL_MAX) {
        return RB_ERR_UNSUPPORTED;
    }
    const struct rb_js_parcel parcel = { (uint8_t)p->options.home, (uint8_t)to.home,
                                         RB_CHANNEL_NOTES, RB_JS_HASTE_PROMPT,
                                         rb_slice_of(&kind, 1) };
    return rb_js_relay_send(p, to.node, RB_CHANNEL_NOTES, &parcel, body);
}
