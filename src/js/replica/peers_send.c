/* peers_send.c - puts the messages of all groups into frames.
 *
 * 1. Votes, heartbeats and answers are written at once, in order, and leave in one frame per home and
 *    turn. What a full link does not accept waits up to the size of a frame; more is lost, which raft
 *    repairs.
 * 2. Messages with entries wait as they are. Their entries are looked up when a frame is filled, so
 *    that a slow link costs no memory for bodies. They are dropped when this replica does not lead in
 *    their term any more: then its log may be another one.
 * 3. A message whose entries are being read holds back the later ones of its group, not of others.
 * 4. An entry that is longer than a frame goes alone, in pieces.
 * 5. Groups take turns on a full link, so one that catches up does not hold up the others.
 * 6. Commands in the relay hold back the later messages of their group until they are answered. Those could overtake
 *    them on this home's own link, and the leader would send all of them again. */
#include "js/replica/replica_inside.h"

#define APPENDS_MAX 65536u
#define VOTES_FIRST 4096u
#define DETOUR_BYTES 65536u /* of a frame with commands that goes through the relay */
#define PASSES_MAX 64u      /* frames for one home in a turn */

/* ---------------------------------------------------------------- collecting */

static bool grow_votes(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    uint32_t cap = remote->votes_cap == 0 ? VOTES_FIRST : 2 * remote->votes_cap;
    cap = cap > RB_JS_FRAME_PAYLOAD_MAX ? RB_JS_FRAME_PAYLOAD_MAX : cap;
    uint8_t *votes = cap == remote->votes_cap
                         ? NULL
                         : rb_realloc(p->options.budget, remote->votes, remote->votes_cap, cap);
    if (votes == NULL) {
        return false;
    }
    remote->votes = votes;
    remote->votes_cap = cap;
    return true;
}

/* Without a link or memory the message is lost. */
static void queue(struct rb_js_peers *p, struct rb_js_peer_home *remote, struct rb_js_replica *r,
                  const struct rb_raft_message *message)
{
    remote_want_flush(remote);
    if (message->kind == RB_RAFT_APPEND) {
        struct rb_js_append *append =
            p->appends.used_count >= APPENDS_MAX ? NULL : rb_pool_acquire(&p->appends);
        if (append != NULL) {
            *append = (struct rb_js_append){ .replica = r, .message = *message };
            rb_list_append(&remote->appends, &append->link);
        }
    } else if (remote->votes_cap - remote->votes_bytes >= RB_JS_MESSAGE_BYTES ||
               grow_votes(p, remote)) {
        struct rb_writer writer =
            rb_writer_over(remote->votes + remote->votes_bytes, RB_JS_MESSAGE_BYTES);
        rb_js_message_write(&writer, r->number, message);
        remote->votes_bytes += RB_JS_MESSAGE_BYTES;
        if (message->quiet) { /* it may be the last frame for long */
            rb_js_disk_read_position(p);
        }
        const enum rb_js_haste haste = rb_js_replica_haste(r, message->kind);
        remote->haste = haste > remote->haste ? haste : remote->haste;
    }
}

static void send_votes(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    if (remote->votes_full || (remote->votes_bytes == 0 && !remote->beats)) {
        return;
    }
    struct rb_js_frame frame = { .payload = rb_slice_of(remote->votes, remote->votes_bytes),
                                 .wall_ns = p->options.env->wall_ns(p->options.env->ctx) };
    enum rb_err err = rb_js_way_send(p, remote, RB_CHANNEL_VOTES, frame, remote->haste);
    remote->votes_full = err == RB_ERR_FULL;
    if (err != RB_ERR_FULL) { /* without a link they are lost */
        remote->votes_bytes = 0;
        remote->beats = false;
        remote->haste = RB_JS_HASTE_NONE;
    }
}

/* A message that another home passes on has no note of its receiver's log. So the notes leave before it. */
static void remind(struct rb_js_peers *p, struct rb_js_peer *peer)
{
    for (uint32_t i = 0; peer->reminded_turn != p->turn && i < peer->home_count; i++) {
        struct rb_js_peer_home *remote = &peer->remotes[i];
        if (remote->known.position != 0 && (!remote->met || remote->accused)) {
            remote_want_frame(remote);
            send_votes(p, remote);
        }
    }
    peer->reminded_turn = p->turn;
}

void rb_js_peers_send(struct rb_js_peers *p, struct rb_js_replica *r,
                      const struct rb_raft_message *message)
{
    struct rb_js_peer *peer = rb_js_peers_connected(p, message->to.node);
    if (peer == NULL) {
        return;
    }
    if (rb_js_replica_seeks(r, peer)) {
        remind(p, peer);
    }
    queue(p, &peer->remotes[rb_js_replica_address(r, peer)], r, message);
}

static void drop_append(struct rb_js_peers *p, struct rb_js_append *append)
{
    rb_list_remove(&append->link);
    rb_pool_release(&p->appends, append);
}

/* ---------------------------------------------------------------- frames */

static void free_out(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    rb_free(p->options.budget, remote->out, remote->out_bytes);
    remote->out = NULL;
    remote->out_bytes = remote->out_at = 0;
}

/* Sends what the link did not accept before; false: it is still full. */
static bool send_out(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    while (remote->out != NULL) {
        uint32_t left = remote->out_bytes - remote->out_at;
        uint32_t len = left > RB_JS_FRAME_PAYLOAD_MAX ? RB_JS_FRAME_PAYLOAD_MAX : left;
        struct rb_js_frame frame = {
            .piece_at = remote->out_at,
            .piece_total = remote->out_bytes > RB_JS_FRAME_PAYLOAD_MAX ? remote->out_bytes : 0,
            .payload = rb_slice_of(remote->out + remote->out_at, len),
        };
        enum rb_err err = rb_js_way_send_own(p, remote, RB_CHANNEL_ENTRIES, frame);
        if (err == RB_ERR_FULL) {
            remote->appends_full = true;
            return false;
        }
        remote->out_at += len;
        if (err != RB_OK || remote->out_at == remote->out_bytes) {
            free_out(p, remote);
        }
    }
    return true;
}

/* ---------------------------------------------------------------- messages with entries */

enum put {
    PUT_DONE,
    PUT_FULL,  /* the frame is full */
    PUT_WAITS, /* an entry is being read */
    PUT_LONG,  /* its next entry fits no frame */
    PUT_GONE
};

static size_t space_in(const struct rb_writer *writer)
{
    return (size_t)(writer->end - writer->at);
}

/* The entries that are at hand and fit; those after them stay in the message. */
static enum put put_entries(struct rb_js_replica *r, struct rb_raft_message *message,
                            struct rb_writer *writer, bool first)
{
    struct rb_raft_message part = *message;
    struct rb_writer head = { writer->at, writer->at, writer->at + RB_JS_MESSAGE_BYTES, true };
    enum put result = PUT_DONE;
    writer->at += RB_JS_MESSAGE_BYTES;
    part.entry_count = 0;
    while (part.entry_count < message->entry_count) {
        struct rb_js_item item;
        const uint64_t index = message->index + 1 + part.entry_count;
        enum rb_err err = rb_js_tail_item(r, index, &item);
        if (err != RB_OK) {
            result = err == RB_ERR_BUSY ? PUT_WAITS : PUT_GONE;
            break;
        }
        if (space_in(writer) < RB_JS_MESSAGE_ENTRY_BYTES + item.body.len) {
            result = first && part.entry_count == 0 ? PUT_LONG : PUT_FULL;
            break;
        }
        rb_js_message_write_entry(writer, item.term, item.type, item.body);
        if (item.type < RB_JS_ENTRY_TERM && item.type != RB_COMMAND_VERSION) {
            r->command_term = r->term;
        }
        message->log_term = item.term;
        part.entry_count++;
    }
    if (part.entry_count == 0 && result != PUT_DONE) {
        writer->at = head.begin;
        return result;
    }
    part.commit_index = r->commit;
    rb_js_message_write(&head, r->number, &part);
    message->index += part.entry_count;
    message->entry_count -= part.entry_count;
    return result;
}

static enum put put_append(const struct rb_js_peer_home *remote, struct rb_js_append *append,
                           struct rb_writer *writer, bool detours)
{
    struct rb_js_replica *r = append->replica;
    struct rb_js_peers *p = r->peers;
    const rb_js_node_set bit = replica_bit(r, remote->peer);
    const size_t before = rb_writer_len(writer);
    if (!replica_runs(r) || r->role != RB_RAFT_LEADER || r->term != append->message.term) {
        return PUT_GONE; /* invariant 2 */
    }
    if (space_in(writer) < RB_JS_MESSAGE_BYTES) {
        return PUT_FULL;
    }
    if ((r->detours & bit) != 0 && p->now_ns < r->detour_ns) {
        return PUT_WAITS; /* invariant 6 */
    }
    r->detours &= ~bit;
    const enum put put = put_entries(r, &append->message, writer, before == 0);
    if (rb_writer_len(writer) > before) {
        /* An empty message asks whether the commands before it are lost, so it goes their way. */
        const enum rb_js_haste haste =
            r->command_term == r->term ? RB_JS_HASTE_BUSY : rb_js_replica_haste(r, RB_RAFT_APPEND);
        p->filled_haste = haste > p->filled_haste ? haste : p->filled_haste;
        if (detours && haste == RB_JS_HASTE_BUSY) {
            r->detours |= bit;
            r->detour_ns = p->now_ns + p->options.election_ns / 2;
        }
    }
    return put;
}

/* Invariant 4. False: no memory. */
static bool put_long(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                     struct rb_js_append *append)
{
    struct rb_js_item item;
    uint64_t index = append->message.index + 1;
    if (rb_js_tail_item(append->replica, index, &item) != RB_OK) {
        return false;
    }
    uint32_t bytes = RB_JS_MESSAGE_BYTES + RB_JS_MESSAGE_ENTRY_BYTES + (uint32_t)item.body.len;
    remote->out = rb_alloc(p->options.budget, bytes);
    if (remote->out == NULL) {
        return false;
    }
    remote->out_bytes = bytes;
    remote->out_at = 0;
    struct rb_writer writer = rb_writer_over(remote->out, bytes);
    (void)put_entries(append->replica, &append->message, &writer, false);
    rb_assert(writer.at == writer.end);
    return true;
}

/* Invariant 5. The messages of the group keep their order. */
static void queue_last(struct rb_js_peer_home *remote, const struct rb_js_replica *r)
{
    struct rb_list all, own;
    rb_list_init(&all);
    rb_list_init(&own);
    rb_list_splice(&all, &remote->appends);
    for (struct rb_list *at; (at = rb_list_pop(&all)) != NULL;) {
        bool is_own = RB_CONTAINER(at, struct rb_js_append, link)->replica == r;
        rb_list_append(is_own ? &own : &remote->appends, at);
    }
    rb_list_splice(&remote->appends, &own);
}

/* Fills one frame; its length. */
static size_t fill_frame(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    const bool detours = rb_js_way_detours(p, remote);
    struct rb_writer writer =
        rb_writer_over(p->frame, detours ? DETOUR_BYTES : RB_JS_FRAME_PAYLOAD_MAX);
    p->pass++;
    p->filled_haste = RB_JS_HASTE_NONE;
    RB_LIST_EACH_SAFE (struct rb_js_append, append, &remote->appends, link) {
        if (append->replica->blocked_pass == p->pass) {
            continue; /* invariant 3 */
        }
        enum put put = put_append(remote, append, &writer, detours);
        if (put == PUT_WAITS) {
            append->replica->blocked_pass = p->pass;
        } else if (put == PUT_FULL) {
            break;
        } else if (put != PUT_LONG || !put_long(p, remote, append) ||
                   append->message.entry_count == 0) {
            drop_append(p, append);
        }
        if (put == PUT_LONG && remote->out != NULL) {
            break;
        }
    }
    return rb_writer_len(&writer);
}

/* Keeps a frame that the link did not accept; without memory its messages are lost. */
static void keep_frame(struct rb_js_peers *p, struct rb_js_peer_home *remote, size_t len)
{
    rb_assert(remote->out == NULL);
    remote->appends_full = true;
    remote->out = rb_alloc(p->options.budget, len);
    if (remote->out != NULL) {
        memcpy(remote->out, p->frame, len);
        remote->out_bytes = (uint32_t)len;
    }
}

static void send_appends(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    for (uint32_t i = 0; i < PASSES_MAX && !remote->appends_full && send_out(p, remote); i++) {
        if (rb_list_empty(&remote->appends)) {
            return;
        }
        const struct rb_js_replica *first =
            RB_CONTAINER(remote->appends.next, struct rb_js_append, link)->replica;
        size_t len = fill_frame(p, remote);
        if (len == 0 && remote->out == NULL) {
            return;
        }
        if (i == 0) {
            queue_last(remote, first);
        }
        struct rb_js_frame frame = { .payload = rb_slice_of(p->frame, len) };
        if (len > 0 &&
            rb_js_way_send(p, remote, RB_CHANNEL_ENTRIES, frame, p->filled_haste) == RB_ERR_FULL) {
            keep_frame(p, remote, len);
        }
    }
}

void rb_js_peer_home_flush(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    send_votes(p, remote);
    send_appends(p, remote);
    if (remote->votes_bytes == 0 && !remote->beats && remote->out == NULL &&
        rb_list_empty(&remote->appends)) {
        remote->peer->unsent &= ~(UINT64_C(1) << remote->end.home);
    }
}

void rb_js_peer_home_clear(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    if (remote->appends.next == NULL) {
        return; /* it was never connected */
    }
    while (!rb_list_empty(&remote->appends)) {
        drop_append(p, RB_CONTAINER(remote->appends.next, struct rb_js_append, link));
    }
    p->full_remotes -= remote->full;
    remote->full = false;
    free_out(p, remote);
    rb_free(p->options.budget, remote->votes, remote->votes_cap);
    rb_free(p->options.budget, remote->in, remote->in_bytes);
    remote->votes = remote->in = NULL;
    remote->votes_bytes = remote->votes_cap = remote->in_bytes = remote->in_at = 0;
}

void rb_js_peers_forget(struct rb_js_peers *p, const struct rb_js_replica *r)
{
    for (uint32_t i = 0; i < p->node_count; i++) {
        for (uint32_t home = 0; home < p->nodes[i].home_count; home++) {
            struct rb_js_peer_home *remote = &p->nodes[i].remotes[home];
            RB_LIST_EACH_SAFE (struct rb_js_append, append, &remote->appends, link) {
                if (append->replica == r) {
                    drop_append(p, append);
                }
            }
        }
    }
}
