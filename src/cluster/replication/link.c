/* link.c - a replication link: its frames in both directions, its PINGs, and its rules. */
#include "cluster/replication/replicator_inside.h"

#include "base/duration.h"
#include "core/conn/buffers.h"

/** The channel of votes never has much to send: a broken link is noticed soon. */
#define VOTES_PING_NS (2 * RB_SECOND_NS)
#define ANSWERS_MAX 65536 /* bytes of PONGs that a peer does not read */

void rb_replication_link_check(const struct rb_link *link)
{
    const struct rb_replication_link *self = rb_replication_link_of(link);
    bool ready = self->state == RB_REPLICATION_READY;
    bool inbound = link->kind == &rb_replication_inbound;
    rb_assert(link->state >= RB_LINK_OPEN || self->state == RB_REPLICATION_AWAITS_INFO);
    /* No frame passes before the login. */
    rb_assert(ready || (self->sent_count == 0 && self->reader.place == 0 && !inbound));
    rb_assert(self->source.channel < RB_CHANNEL_COUNT);
    if (!rb_conn_open(&link->conn)) {
        rb_assert(link->state != RB_LINK_ENDED || self->reader.hold == NULL);
    } else if (inbound) { /* the links of a peer that the home has removed are ending */
        const struct rb_replication_peer *peer = self->home->peers[self->source.ref.peer];
        rb_assert(peer != NULL && peer->ref.generation == self->source.ref.generation);
        rb_assert(self->source.home < peer->homes);
    } else {
        const struct rb_sender *sender = RB_CONTAINER(link->dialer, struct rb_sender, dialer);
        rb_assert(!link->dialer->ended && sender->peer->senders[self->source.channel] == sender);
    }
}

void rb_replication_link_init(struct rb_link *link, struct rb_replicator *home,
                              struct rb_frame_source source)
{
    struct rb_replication_link *self = rb_replication_link_of(link);
    self->home = home;
    self->source = source;
    rb_frame_reader_init(&self->reader, rb_buffers_pool(&self->link.conn));
    rb_list_append(&home->links, &link->conn.link_all);
}

/* The sender of an outbound link looks whether it is idle in between. */
static void arm(struct rb_replication_link *self)
{
    const uint64_t ns = self->ping_ns - self->home->core->now_ns,
                   idle_ns = RB_REPLICATION_IDLE_NS / 5;
    const bool looks = self->link.dialer != NULL && self->home->core->options.shard_index != 0;
    rb_link_arm(&self->link, looks && idle_ns < ns ? idle_ns : ns);
}

static void arm_ping(struct rb_replication_link *self)
{
    uint64_t after_ns = self->home->core->settings->cluster->ping_interval_ns;
    bool sooner = self->source.channel == RB_CHANNEL_VOTES && after_ns > VOTES_PING_NS;
    self->ping_ns = self->home->core->now_ns + (sooner ? VOTES_PING_NS : after_ns);
    arm(self);
}

void rb_replication_link_set_state(struct rb_replication_link *self,
                                   enum rb_replication_state state)
{
    rb_assert(state > self->state);
    self->state = state;
    if (state == RB_REPLICATION_READY) {
        self->ready_ns = self->home->core->now_ns;
        arm_ping(self);
    }
}

/* Output */

bool rb_replication_link_write(struct rb_replication_link *self, enum rb_frame_kind kind,
                               uint32_t home, const struct rb_slice *parts, size_t len)
{
    struct rb_conn *conn = &self->link.conn;
    uint8_t *frame = rb_conn_reserve(conn, (uint32_t)(RB_FRAME_HEAD_BYTES + len));
    if (frame == NULL) {
        return false;
    }
    for (size_t at = 0; at < len; at += parts->len, parts++) {
        if (parts->len > 0) {
            memcpy(frame + RB_FRAME_HEAD_BYTES + at, parts->ptr, parts->len);
        }
    }
    rb_frame_seal(frame, (uint32_t)len, kind, home, self->sent_count++);
    rb_conn_commit(conn, (uint32_t)(RB_FRAME_HEAD_BYTES + len));
    rb_conn_written(conn);
    return true;
}

static void write_empty(struct rb_replication_link *self, enum rb_frame_kind kind)
{
    if (!rb_replication_link_write(self, kind, 0, NULL, 0)) {
        rb_conn_want_end(&self->link.conn, RB_CLOSE_MEMORY, true);
    }
}

/* Input */

static void fail_frame(struct rb_link *link, const char *why)
{
    link->conn.client.quiet = false;
    rb_counter_add(&link->conn.core->stats.broken_frames, 1);
    rb_conn_log(&link->conn, RB_LOG_ERR, "Broken frame from server \"%s\": %s", link->peer_name,
                why);
    rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, true);
}

static void receive_data(struct rb_replication_link *self, const struct rb_frame *frame)
{
    if (self->link.kind != &rb_replication_inbound) {
        fail_frame(&self->link, "data on a connection for the other direction");
        return;
    }
    struct rb_replication_peer *peer = self->home->peers[self->source.ref.peer];
    peer->stats[self->source.channel].in_frames++;
    peer->stats[self->source.channel].in_bytes += frame->body.len;
    if (frame->home >= self->home->core->options.shard_count) {
        fail_frame(&self->link, "for a home that does not exist");
    } else if (!rb_replicator_pass(self->home, frame->home,
                                   &(struct rb_frame_mark){ .source = self->source },
                                   frame->body)) {
        /* The link must not go on without this frame. */
        rb_conn_want_end(&self->link.conn, RB_CLOSE_MEMORY, true);
    }
}

struct rb_slice rb_replication_link_input(struct rb_link *link, struct rb_slice input)
{
    struct rb_replication_link *self = rb_replication_link_of(link);
    struct rb_frame frame;
    while (rb_conn_open(&link->conn) && !rb_conn_must_wait(&link->conn)) {
        switch (rb_frame_read(&self->reader, &input, &frame)) {
        case RB_FRAME_READ_ONE:
            rb_steps_take(1);
            if (frame.kind == RB_FRAME_DATA) {
                receive_data(self, &frame);
            } else if (frame.kind == RB_FRAME_PING) {
                write_empty(self, RB_FRAME_PONG);
            } else if (frame.kind == RB_FRAME_LOGIN) {
                rb_link_take_repeated_login(link, frame.body);
            } else {
                rb_link_pong(link);
            }
            break;
        case RB_FRAME_READ_MORE:
            return input;
        case RB_FRAME_READ_BROKEN:
            fail_frame(link, self->reader.wrong);
            break;
        case RB_FRAME_READ_MEMORY:
            rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
            break;
        }
    }
    return input;
}

/* The timer and the end */

void rb_replication_link_timer(struct rb_link *link)
{
    struct rb_conn *conn = &link->conn;
    if (conn->core->now_ns < rb_replication_link_of(link)->ping_ns) {
        arm(rb_replication_link_of(link));
        return;
    }
    if (conn->client.pings_out + 1u > conn->core->settings->cluster->ping_max) {
        rb_conn_want_end(conn, RB_CLOSE_STALE, true);
        return;
    }
    conn->client.pings_out++;
    conn->client.ping_sent_ns = conn->core->now_ns;
    write_empty(rb_replication_link_of(link), RB_FRAME_PING);
    arm_ping(rb_replication_link_of(link));
}

void rb_replication_link_end(struct rb_link *link)
{
    if (link->kind == &rb_replication_inbound) {
        const bool was_idle = link->conn.client.end_reason == RB_CLOSE_CLIENT &&
                              rb_replication_link_of(link)->source.home != 0;
        rb_conn_log(&link->conn, was_idle ? RB_LOG_DBG : RB_LOG_INF,
                    "Connection for frames closed: %s - Remote: %s",
                    rb_close_reason_text(link->conn.client.end_reason), link->peer_name);
    }
    rb_frame_reader_deinit(&rb_replication_link_of(link)->reader);
}

const struct rb_link_kind rb_replication_inbound = {
    .bytes = sizeof(struct rb_replication_link),
    .pending_max = ANSWERS_MAX,
    .input = rb_replication_link_input,
    .timer = rb_replication_link_timer,
    .end = rb_replication_link_end,
    .check = rb_replication_link_check,
};

/* The login of an inbound link */

static void refuse(struct rb_link *link, enum rb_log_level level, const char *text)
{
    rb_conn_log(&link->conn, level, "Connection for frames from \"%s\" refused: %s", link->peer_id,
                text);
    rb_link_refuse(link, RB_CLOSE_PROTOCOL, text);
}

/* The login of a gateway does not count for a server of this cluster, nor the reverse. */
static const struct rb_replication_peer *find_peer(const struct rb_replicator *home,
                                                   const struct rb_link *link)
{
    for (uint32_t i = 0; i < RB_MEMBERS_MAX; i++) {
        if (home->peers[i] != NULL && !home->peers[i]->behind_leaf &&
            home->peers[i]->port->type == link->conn.client.type &&
            strcmp(home->peers[i]->id, link->peer_id) == 0) {
            return home->peers[i];
        }
    }
    return NULL;
}

void rb_replicator_admit(struct rb_replicator *home, struct rb_link *link)
{
    const struct rb_lane_hello *hello = &link->hello;
    rb_replicator_update(home);
    const struct rb_replication_peer *peer = find_peer(home, link);
    if (!home->used) { /* INFO said so, unless the user has ended */
        refuse(link, home->user.take == NULL ? RB_LOG_ERR : RB_LOG_DBG,
               "this server takes no frames");
    } else if (peer == NULL) { /* its route may still be on the way: it comes back */
        refuse(link, RB_LOG_DBG, "unknown server");
    } else if (hello->version != RB_FRAME_VERSION || hello->lane >= RB_CHANNEL_COUNT ||
               hello->home >= peer->homes) {
        refuse(link, RB_LOG_ERR, "malformed login for frames");
    } else if (!rb_replicator_admits(home, hello->home)) {
        link->conn.client.quiet = true;
        refuse(link, RB_LOG_DBG, "too few file descriptors");
    } else {
        struct rb_frame_source source = { peer->ref, hello->home, hello->lane, hello->serial };
        rb_link_admit(link, &rb_replication_inbound);
        rb_replication_link_init(link, home, source);
        memcpy(link->peer_name, peer->name, sizeof(link->peer_name));
        rb_conn_log(&link->conn, RB_LOG_DBG, "Carries frames of lane %u from home %u of \"%s\"",
                    hello->lane, hello->home, peer->name);
        rb_link_write(link, RB_WIRE_OK);
        rb_replication_link_set_state(rb_replication_link_of(link), RB_REPLICATION_READY);
    }
}
