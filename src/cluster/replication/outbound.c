/* outbound.c - the links on which this home sends frames: their login, and when they are dialled.
 *
 *   dialled                              dialling
 *   INFO, as for a route ----------->    the server that was meant, and it accepts frames:
 *        <---------------------------    CONNECT with "ringbus_lane"
 *   checks it like any login; +OK -->    frames
 *
 * 1. The side that dials says nothing before it has read INFO: a nats-server, or a ringbus that
 *    knows no frames, never gets a CONNECT that it would take for a route's.
 * 2. send() dials at once. After a failure or a loss the sender pauses and dials again, as long as
 *    it is used. The pause is a tenth of a second at first; a link that lasted sets it back.
 * 3. While the tunnel serves, dialling is rare, and its failure is no error.
 * 4. While descriptors are scarce only home 0 makes links, and the others use the tunnel.
 */
#include "cluster/replication/replicator_inside.h"

#include "base/duration.h"

#define PAUSE_NS (RB_SECOND_NS / 10)
#define PAUSE_MAX_NS (4 * RB_SECOND_NS)
#define TUNNEL_PAUSE_NS (60 * RB_SECOND_NS)
#define LASTED_NS (10 * RB_SECOND_NS)
#define FIRST_IDLE_NS (600 * RB_SECOND_NS) /* home 0 carries frames of the others, too */
/** Failures in a row before the log says so: the first may be due to a server that joins and does
 * not know this one yet. */
#define LOG_FROM 4

static struct rb_sender *sender_of(const struct rb_dialer *dialer)
{
    return RB_CONTAINER(dialer, struct rb_sender, dialer);
}

static bool is_idle(const struct rb_sender *sender)
{
    const struct rb_core *core = sender->home->core;
    return core->now_ns - sender->used_ns >=
           (core->options.shard_index == 0 ? FIRST_IDLE_NS : RB_REPLICATION_IDLE_NS);
}

void rb_sender_report_room(struct rb_sender *sender)
{
    uint64_t waiting = sender->waiting;
    sender->waiting = 0; /* the user may be refused again at once */
    if (waiting != 0) {  /* the end of a send begins no turn by itself */
        rb_transport_wake(sender->home->core->transport, sender->home->core->options.shard_index);
    }
    for (; waiting != 0 && !sender->dialer.ended; waiting &= waiting - 1) {
        struct rb_home_id to = { sender->peer->node, (uint32_t)__builtin_ctzll(waiting) };
        sender->home->user.room(sender->home->user.ctx, to, sender->channel);
    }
}

static void report_room(struct rb_link *link)
{
    if (rb_replication_link_of(link)->state == RB_REPLICATION_READY &&
        rb_conn_pending(&link->conn) <= RB_REPLICATION_PENDING_MAX / 2) {
        rb_sender_report_room(sender_of(link->dialer));
    }
}

/* The login */

static void fail_login(struct rb_link *link, const char *why)
{
    rb_conn_log(&link->conn, RB_LOG_ERR, "Connection for frames to \"%s\": %s",
                sender_of(link->dialer)->peer->name, why);
    rb_conn_want_end(&link->conn, RB_CLOSE_PROTOCOL, true);
}

static void read_info(struct rb_link *link, struct rb_slice json)
{
    const struct rb_sender *sender = sender_of(link->dialer);
    struct rb_replicator *home = sender->home;
    struct rb_info info;
    struct rb_arena *const doc = rb_info_parse(json, &info);
    if (doc == NULL) {
        fail_login(link, "invalid INFO");
        return;
    }
    if (!rb_is_text(sender->peer->id, info.server_id)) {
        /* Behind a load balancer it is another server of its cluster, and the next attempt may do. */
        link->misdirected = info.gateway.len > 0 || rb_members_has(home->members, info.server_id) ||
                            rb_slice_equal(info.server_id, home->core->options.info.server_id);
        fail_login(link, "another server answers at its address");
    } else if (info.lanes < RB_FRAME_VERSION) {
        fail_login(link, "it takes no frames");
    } else {
        struct rb_cluster_name name;
        rb_members_name(home->members, &name);
        struct rb_route_connect connect = {
            .cluster = rb_slice_text(name.text),
            .cluster_dynamic = name.dynamic,
            .gateway = rb_slice_text(link->conn.client.type == RB_TYPE_GATEWAY ? name.text : ""),
            .hello = { .version = RB_FRAME_VERSION,
                       .home = home->core->options.shard_index,
                       .lane = sender->channel,
                       .serial = ++home->serial }
        };
        rb_replication_link_set_state(rb_replication_link_of(link), RB_REPLICATION_AWAITS_OK);
        link->protocol = info.protocol;
        rb_link_send_connect(link, &connect, true);
    }
    rb_arena_destroy(doc);
}

static struct rb_slice read_input(struct rb_link *link, struct rb_slice input)
{
    struct rb_replication_link *self = rb_replication_link_of(link);
    struct rb_route_op op;
    char text[256];
    while (self->state != RB_REPLICATION_READY && rb_conn_open(&link->conn)) {
        enum rb_route_parse result = rb_route_parse_next(&link->parser, &input, &op);
        if (result == RB_ROUTE_PARSE_MORE) {
            return input;
        }
        if (result == RB_ROUTE_PARSE_FAIL) {
            fail_login(link, link->parser.fail_text);
        } else if (op.kind == RB_ROUTE_INFO && self->state == RB_REPLICATION_AWAITS_INFO) {
            read_info(link, op.text);
        } else if (op.kind == RB_ROUTE_OK && self->state == RB_REPLICATION_AWAITS_OK) {
            rb_replication_link_set_state(self, RB_REPLICATION_READY);
            link->dialer->misdirected = 0;
            sender_of(link->dialer)->peer->tunnelled = false;
            rb_outflow_clear(sender_of(link->dialer));
            report_room(link);
        } else if (op.kind == RB_ROUTE_ERR) {
            text[rb_format_line((uint8_t *)text, sizeof(text) - 1, op.text)] = '\0';
            fail_login(link, text);
        } else {
            fail_login(link, "unexpected answer to the login");
        }
    }
    return rb_replication_link_input(link, input);
}

static void fire_timer(struct rb_link *link)
{
    if (rb_replication_link_of(link)->state != RB_REPLICATION_READY) {
        rb_conn_want_end(&link->conn, RB_CLOSE_AUTH_TIMEOUT, true);
    } else if (is_idle(sender_of(link->dialer)) && rb_conn_pending(&link->conn) == 0) {
        rb_conn_want_end(&link->conn, RB_CLOSE_CLIENT, false);
    } else {
        rb_replication_link_timer(link);
    }
}

static void write_login(struct rb_link *link, struct rb_slice json)
{
    if (!rb_replication_link_write(rb_replication_link_of(link), RB_FRAME_LOGIN, 0, &json,
                                   json.len)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
    }
}

static const struct rb_link_kind outbound = {
    .bytes = sizeof(struct rb_replication_link),
    .pending_max = 2 * (uint64_t)RB_REPLICATION_PENDING_MAX, /* send() refuses long before */
    .input = read_input,
    .timer = fire_timer,
    .sent = report_room,
    .repeat_login = write_login,
    .end = rb_replication_link_end,
    .check = rb_replication_link_check,
};

/* Dialling */

/* Invariant 3. */
static bool has_tunnel(const struct rb_sender *sender)
{
    return sender->peer->tunnelled && sender->peer->shortest.both_ns != 0 &&
           rb_tunnel_reaches(sender->home, sender->peer->address);
}

bool rb_replicator_admits(const struct rb_replicator *home, uint32_t dialling_home)
{
    const struct rb_descriptors *const descriptors = home->core->descriptors;
    if (dialling_home == 0 || rb_descriptors_spare(descriptors, RB_FD_COMMON)) {
        return true;
    }
    rb_descriptors_refuse(descriptors, "a shard replicates over the routes, without its own link");
    return false;
}

static bool prepare(struct rb_dialer *dialer)
{
    const struct rb_sender *sender = sender_of(dialer);
    if (!rb_replicator_admits(sender->home, sender->home->core->options.shard_index)) {
        if (!is_idle(sender)) {
            rb_dialer_arm(dialer, PAUSE_MAX_NS, PAUSE_NS);
        }
        return false;
    }
    struct rb_member member = rb_members_get(sender->home->members, sender->peer->ref.peer);
    dialer->endpoint = member.replication.endpoint;
    /* A distant server's certificate has its own host, or the name at which its cluster was reached. */
    bool by_own = member.ref.peer >= RB_PEERS_MAX &&
                  dialer->attempts % 2 == rb_host_is_number(dialer->endpoint.host);
    if (!by_own) {
        rb_copy_text(dialer->tls_host, rb_slice_text(member.replication.tls_host));
    }
    /* If the peer has left, rb_replicator_update ends the sender. */
    return rb_members_is_there(sender->home->members, sender->peer->ref);
}

static void dialled(struct rb_dialer *dialer)
{
    const struct rb_sender *sender = sender_of(dialer);
    /* The log has the details once. */
    dialer->link->conn.client.quiet =
        dialer->attempts != LOG_FROM - 1 || dialer->misdirected > 0 || has_tunnel(sender);
    rb_replication_link_init(dialer->link, sender->home,
                             (struct rb_frame_source){ .channel = sender->channel });
}

/* Dials again after a pause, if the user still sends, or waits for room. */
static void back_off(struct rb_sender *sender)
{
    if (sender->waiting != 0 || !is_idle(sender)) {
        rb_dialer_back_off(&sender->dialer, PAUSE_NS,
                           has_tunnel(sender) ? TUNNEL_PAUSE_NS : PAUSE_MAX_NS);
    }
    if (sender->waiting != 0) {
        rb_outflow_watch(sender);
    }
}

static void failed(struct rb_dialer *dialer, const char *why)
{
    struct rb_sender *sender = sender_of(dialer);
    struct rb_core *core = sender->home->core;
    uint64_t skipped;
    if (dialer->attempts >= LOG_FROM &&
        rb_log_limit_pass(&sender->home->fail_limit, core->now_ns, &skipped)) {
        if (has_tunnel(sender)) {
            rb_log_inf(core->log,
                       "JetStream replicates with %s through the system account, since its own "
                       "address cannot be reached: %s",
                       sender->peer->name, why);
        } else {
            rb_log_err(
                core->log,
                "Error trying to connect to %s for frames (attempt %u): %s (%llu more since the "
                "last line)",
                sender->peer->name, dialer->attempts, why, (unsigned long long)skipped);
        }
    }
    back_off(sender);
}

static void lost(struct rb_dialer *dialer, const struct rb_link *link)
{
    const struct rb_replication_link *self = rb_replication_link_of(link);
    if (link->state == RB_LINK_CONNECTING) {
        rb_dialer_fail(dialer, "no connection");
    } else if (self->state != RB_REPLICATION_READY) {
        rb_dialer_fail(dialer, rb_close_reason_text(link->conn.client.end_reason));
    } else {
        bool lasted = link->conn.core->now_ns - self->ready_ns >= LASTED_NS;
        dialer->attempts = lasted ? 1 : dialer->attempts + 1;
        rb_outflow_init(sender_of(dialer)); /* under a newer number than that link's */
        back_off(sender_of(dialer));
    }
}

const struct rb_dialer_kind rb_sender_kind = {
    .bytes = sizeof(struct rb_sender),
    .link = &outbound,
    .prepare = prepare,
    .dialled = dialled,
    .failed = failed,
    .lost = lost,
};
