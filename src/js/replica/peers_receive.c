/* peers_receive.c - decodes the frames of other homes. What is malformed is named in the log and
 * dropped; the groups go on as if it had been lost. */
#include "js/replica/relay_inside.h"

/* Longest message in pieces: one entry, as long as a log may accept them. */
#define LONG_MAX (RB_WAL_BODY_MAX + RB_JS_MESSAGE_BYTES + RB_JS_MESSAGE_ENTRY_BYTES)

static void refuse_frame(struct rb_js_peers *p, struct rb_home_id from, const char *why)
{
    p->stats.frames_refused++;
    rb_js_peers_complain(p, "a frame from shard %u of server %.8s is refused: %s", from.home,
                         (const char *)&from.node, why);
}

void rb_js_peers_refuse(struct rb_js_peers *p, struct rb_home_id from, enum rb_err err)
{
    refuse_frame(p, from,
                 err == RB_OK                ? "it belongs to another cluster"
                 : err == RB_ERR_UNSUPPORTED ? "its version is not known"
                                             : "damaged");
}

static void dispatch_message(struct rb_js_replica *r, const struct rb_js_peer_home *remote)
{
    struct rb_js_peers *p = r->peers;
    struct rb_js_message *message = &p->received;
    message->raft.from.node = remote->end.node;
    message->raft.to.node = p->options.node;
    rb_js_replica_found(r, remote->peer, remote->end.home);
    rb_js_replica_took(r, remote->peer, message->raft.kind);
    if (!r->recovered || rb_js_known_vouches(p, remote->peer)) {
        rb_js_replica_receive(r, message);
    }
}

/* `frame` has one message, whose group is not in this home. */
static void pass_on(struct rb_js_peers *p, const struct rb_js_peer_home *remote,
                    const struct rb_js_frame *frame)
{
    const uint64_t group = p->received.group;
    const bool passed = frame->payload.len <= RB_JS_FRAME_PAYLOAD_MAX &&
                        rb_js_relay_pass_on(p, remote->end, group, *frame);
    if (!passed && p->received.raft.kind == RB_RAFT_HEARTBEAT) {
        p->options.relay->led_elsewhere[group % RB_JS_LED_ELSEWHERE] = group;
    }
}

bool rb_js_peers_heard_leader(const struct rb_js_peers *p, uint64_t number)
{
    const struct rb_js_relay *relay = p->options.relay;
    return relay->led_elsewhere[number % RB_JS_LED_ELSEWHERE] == number;
}

static void dispatch_messages(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                              struct rb_js_frame frame, struct rb_slice payload)
{
    struct rb_reader reader = rb_reader_over(payload);
    frame.piece_at = frame.piece_total = 0;
    while (reader.at != reader.end) {
        const uint8_t *begin = reader.at;
        if (rb_js_message_read(&reader, &p->received) != RB_OK) {
            refuse_frame(p, remote->end, "it has a malformed message or an unknown command");
            return;
        }
        struct rb_js_replica *r = rb_js_peers_replica(p, p->received.group);
        if (r != NULL && !r->listing.holds) {
            dispatch_message(r, remote);
        } else {
            frame.payload = rb_slice_of(begin, (size_t)(reader.at - begin));
            pass_on(p, remote, &frame);
        }
    }
}

static void drop_in(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    rb_free(p->options.budget, remote->in, remote->in_bytes);
    remote->in = NULL;
    remote->in_bytes = remote->in_at = 0;
}

/* The first piece may come again, when the link broke in the middle. */
static void join_piece(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                       const struct rb_js_frame *frame)
{
    if (frame->piece_at == 0) {
        drop_in(p, remote);
        remote->in =
            frame->piece_total > LONG_MAX ? NULL : rb_alloc(p->options.budget, frame->piece_total);
        remote->in_bytes = remote->in == NULL ? 0 : frame->piece_total;
    }
    if (remote->in == NULL || frame->piece_total != remote->in_bytes ||
        frame->piece_at != remote->in_at) {
        drop_in(p, remote); /* its beginning was lost */
        return;
    }
    memcpy(remote->in + remote->in_at, frame->payload.ptr, frame->payload.len);
    remote->in_at += (uint32_t)frame->payload.len;
    if (remote->in_at == remote->in_bytes) {
        dispatch_messages(p, remote, *frame, rb_slice_of(remote->in, remote->in_bytes));
        drop_in(p, remote);
    }
}

/* True if the log of `heard` was opened in another session with less than it had then (frame.h). */
static bool went_back(struct rb_js_log_mark heard, struct rb_js_log_mark opened)
{
    return heard.log == opened.log && heard.session != opened.session &&
           heard.position > opened.position;
}

/* What a frame says of its sender's log, compared with what this home knew. */
enum log_news {
    LOG_OTHER,    /* first contact, or the sender lost its disk: its replicas are new ones anyway */
    LOG_SAME,     /* the session goes on */
    LOG_REOPENED, /* a restart that lost nothing */
    LOG_WENT_BACK, /* an old backup or a clone, and the sender does not know yet */
    LOG_RENEWED,   /* the same, but it knows, and its replicas have drawn new incarnations */
};

static enum log_news compare_log(struct rb_js_log_mark known, const struct rb_js_frame *frame)
{
    if (frame->log != known.log) {
        return LOG_OTHER;
    }
    if (frame->session == known.session) {
        return LOG_SAME;
    }
    if (frame->found >= known.position) {
        return LOG_REOPENED;
    }
    return frame->anew ? LOG_RENEWED : LOG_WENT_BACK;
}

static void note_log(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                     const struct rb_js_frame *frame)
{
    struct rb_js_log_mark opened = { frame->log, frame->session, frame->found };
    enum log_news news = compare_log(remote->known, frame);
    rb_assert(went_back(remote->known, opened) == (news == LOG_WENT_BACK || news == LOG_RENEWED));
    remote->accused = news == LOG_WENT_BACK;
    p->watches |= remote->accused;
    /* A frame in the relay may be overtaken. */
    if (news != LOG_WENT_BACK && (news != LOG_SAME || frame->durable > remote->known.position)) {
        p->known.grew = p->known.grew || frame->durable > remote->known.position;
        p->known.replaced = p->known.replaced || news == LOG_OTHER || news == LOG_RENEWED;
        remote->known = (struct rb_js_log_mark){ frame->log, frame->session, frame->durable };
    }
    /* This home's frames tell the sender of its loss until it knows, and in no other case. */
    rb_assert(went_back(remote->known, opened) == (news == LOG_WENT_BACK));
}

/* What the frame says of both homes, before any of its messages counts. */
static void note_sender(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                        const struct rb_js_frame *frame)
{
    struct rb_js_log_mark heard = { frame->known_log, frame->known_session, frame->known };
    struct rb_js_log_mark opened = { p->options.incarnation, p->session, p->found };
    /* Its note of this log may be old; or it waits to hear that this home knows of its loss. */
    if (remote->session != frame->session || (went_back(heard, opened) && peers_anew(p))) {
        remote_want_frame(remote);
    }
    remote->met = true;
    remote->session = frame->session;
    note_log(p, remote, frame);
    if (went_back(heard, opened) && !p->went_back) {
        rb_js_peers_complain(
            p,
            "shard %u of server %.8s has heard of position %llu of this log, which "
            "ended at %llu when it was opened",
            remote->end.home, (const char *)&remote->end.node, (unsigned long long)frame->known,
            (unsigned long long)p->found);
        rb_js_peers_went_back(p);
    }
}

void rb_js_peers_shut_out(struct rb_js_peers *p, const uint64_t *nodes, uint32_t count)
{
    struct rb_js_relay *const relay = p->options.relay;
    rb_assert(count <= _Countof(relay->shut_out));
    for (uint32_t i = 0; i < count; i++) {
        relay->shut_out[i] = nodes[i];
    }
    relay->shut_out_count = count;
}

static bool is_shut_out(const struct rb_js_peers *p, uint64_t node)
{
    const struct rb_js_relay *const relay = p->options.relay;
    bool found = false;
    for (uint32_t i = 0; i < relay->shut_out_count; i++) {
        found |= relay->shut_out[i] == node;
    }
    return found;
}

void rb_js_peers_receive(struct rb_js_peers *p, struct rb_home_id from, enum rb_channel channel,
                         struct rb_slice bytes, const struct rb_js_parcel *parcel)
{
    struct rb_js_frame frame;
    struct rb_js_peer *peer = rb_js_peers_connected(p, from.node);
    struct rb_js_peer_home *remote =
        peer != NULL && from.home < peer->home_count ? &peer->remotes[from.home] : NULL;
    enum rb_err err = rb_js_frame_read(bytes, &frame);
    /* meta/version.c names a server that is too old. */
    if (p->options.cluster == 0 || err == RB_ERR_STALE || is_shut_out(p, from.node)) {
        return;
    }
    if (err != RB_OK || frame.cluster != p->options.cluster) {
        rb_js_peers_refuse(p, from, err);
        return;
    }
    if (remote == NULL || !p->known.is_read) {
        return; /* it has just gone, or no group runs yet */
    }
    if (frame.wall_ns != 0) {
        rb_js_clock_note(p, &peer->clock, frame.wall_ns);
    }
    if (parcel == NULL) {
        rb_js_relay_heard(p, peer);
    }
    p->received_haste = parcel != NULL ? parcel->haste : RB_JS_HASTE_BUSY;
    note_sender(p, remote, &frame);
    if (p->options.home == 0 && from.home == 0 && (parcel == NULL || !parcel->passed)) {
        rb_js_known_heard(p, peer);
    }
    if (p->muted) {
        return;
    }
    if (frame.piece_total == 0) {
        dispatch_messages(p, remote, frame, frame.payload);
    } else if (channel == RB_CHANNEL_ENTRIES) {
        join_piece(p, remote, &frame);
    }
}
