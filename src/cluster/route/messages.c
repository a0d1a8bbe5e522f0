/* messages.c - messages to peers: the route that each takes, and its bytes. Messages from peers. */
#include "cluster/route/route_inside.h"

#include "core/conn/stall.h"
#include "core/deliver/deliver.h"
#include "core/deliver/service.h"
#include "core/deliver/trace.h"

#define REFERENCE_BYTES 16384 /* payloads from here on are referenced, not copied */
#define ACK_PREFIX RB_S("$JS.ACK.")
#define ACK_DOTS 8 /* of an ack subject with a domain */

_Static_assert(RB_PEER_NAME_MAX == RB_MEMBER_TEXT_MAX, "it is copied whole");

/* Slots */

uint32_t rb_routes_shared_slot(const struct rb_account *account, uint32_t spread)
{
    return spread <= 1 ? 0 : account->name_hash % spread;
}

/* `dedicated`: the accounts that use routes of their own. */
static uint32_t slot_of(const struct rb_routes *routes, uint32_t peer,
                        const struct rb_account *account, uint64_t dedicated)
{
    uint64_t bit = rb_dedicated_find(routes->dedicated, dedicated, account->id);
    return bit != 0 ? rb_dedicated_slot(bit)
                    : rb_routes_shared_slot(account, rb_members_pool(routes->members, peer).spread);
}

uint32_t rb_routes_interest_slot(const struct rb_routes *routes, uint32_t peer,
                                 const struct rb_account *account)
{
    const struct rb_dedicated_peer *accounts = &routes->dedicated->peers[peer];
    return slot_of(routes, peer, account,
                   atomic_load_explicit(&accounts->active, memory_order_relaxed));
}

static uint32_t message_slot(const struct rb_routes *routes, uint32_t peer,
                             const struct rb_account *account)
{
    const struct rb_dedicated_peer *accounts = &routes->dedicated->peers[peer];
    uint64_t active = atomic_load_explicit(&accounts->active, memory_order_relaxed);
    uint64_t moving = atomic_load_explicit(&accounts->moving, memory_order_relaxed);
    return slot_of(routes, peer, account, active & ~moving);
}

uint64_t rb_routes_cid(const struct rb_routes *routes, uint32_t peer,
                       const struct rb_account *account)
{
    const struct rb_route *route = routes->table[peer][message_slot(routes, peer, account)];
    return route == NULL ? 0 : route->link.conn.cid;
}

/* Writing */

static bool write_msg(struct rb_route *route, struct rb_slice account, const struct rb_msg *msg,
                      struct rb_slice reply, const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_conn *conn = &route->link.conn;
    struct rb_slice payload = msg->payload;
    uint32_t header_len = msg->header_len;
    size_t bytes = account.len + msg->subject.len + reply.len + RB_ROUTE_LINE_EXTRA;
    for (uint32_t i = 0; i < queue_count; i++) {
        bytes += queues[i].len + 1;
    }
    if (!route->peer.headers && header_len > 0) {
        payload = rb_slice_of(payload.ptr + header_len, payload.len - header_len);
        header_len = 0;
    }
    bool large = payload.len >= REFERENCE_BYTES && msg->buf != NULL;
    bytes += large ? 0 : payload.len + 2;
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)bytes);
    if (out == NULL) {
        return false;
    }
    size_t len = rb_route_put_msg(out, account, msg->subject, reply, queues, queue_count,
                                  header_len, (uint32_t)payload.len);
    if (!large) {
        if (payload.len > 0) {
            memcpy(out + len, payload.ptr, payload.len);
        }
        memcpy(out + len + payload.len, "\r\n", 2);
        len += payload.len + 2;
    }
    rb_assert_slow(len <= bytes);
    rb_conn_commit(conn, (uint32_t)len);
    if (large) { /* it lies in a block: the output refers to it */
        uint32_t offset = (uint32_t)(payload.ptr - msg->buf->data);
        if (!rb_conn_write_ref(conn, msg->buf, offset, (uint32_t)payload.len)) {
            return false;
        }
        rb_conn_write(conn, RB_S("\r\n"));
    }
    return rb_conn_open(conn);
}

/* Writes a JetStream delivery, with the reply that split_reply() takes apart. */
static bool write_delivery(struct rb_route *route, struct rb_slice account,
                           const struct rb_msg *msg, const struct rb_slice *queues,
                           uint32_t queue_count)
{
    struct rb_budget *budget = route->routes->core->budget;
    size_t len = msg->reply.len + 1 + msg->shown.len;
    uint8_t *reply = rb_alloc(budget, len);
    if (reply == NULL) {
        return false;
    }
    memcpy(reply, msg->reply.ptr, msg->reply.len);
    reply[msg->reply.len] = '@';
    memcpy(reply + msg->reply.len + 1, msg->shown.ptr, msg->shown.len);
    bool written = write_msg(route, account, msg, rb_slice_of(reply, len), queues, queue_count);
    rb_free(budget, reply, len);
    return written;
}

/* True if the PING behind the account's last message on this route has been sent. */
static bool is_past(const struct rb_route *route, const struct rb_account *account)
{
    return route->final_ping != 0 ||
           (route->past != 0 &&
            rb_dedicated_find(route->routes->dedicated,
                              route->past & atomic_load(&route->accounts->active),
                              account->id) != 0);
}

static bool send_msg(struct rb_route *route, struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count)
{
    if (queue_count > 0 && !route->peer.hands_over &&
        rb_queue_is_handover(queues[queue_count - 1])) {
        queue_count--; /* such a name comes last */
    }
    struct rb_conn *conn = &route->link.conn;
    struct rb_core *core = conn->core;
    if (!rb_conn_open(conn) || is_past(route, account) ||
        (route->account != NULL && route->account != account) ||
        (core->settings->cluster->export.deny_count > 0 &&
         !rb_routes_may_send(route->routes, msg->subject))) {
        return false;
    }
    struct rb_slice name = route->account != NULL ? RB_S("") : account->name;
    bool written = msg->shown.len > 0 && rb_slice_starts(msg->reply, ACK_PREFIX)
                       ? write_delivery(route, name, msg, queues, queue_count)
                       : write_msg(route, name, msg, msg->reply, queues, queue_count);
    if (!written) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    conn->out_msgs++;
    conn->out_bytes += msg->payload.len;
    rb_counter_add(&core->stats.routes.out_msgs, 1);
    rb_counter_add(&core->stats.routes.out_bytes, msg->payload.len);
    rb_counter_add(&account->out_msgs, 1);
    rb_counter_add(&account->out_bytes, msg->payload.len);
    rb_counter_add(&account->routes.out_msgs, 1);
    rb_counter_add(&account->routes.out_bytes, msg->payload.len);
    if (conn->queued_ns == 0) {
        conn->queued_ns = msg->published_ns;
    }
    rb_conn_written_msg(conn, msg);
    return true;
}

/* The core's hooks */

/* Returns the shard that has the route to the first of `peers` for an account. */
static uint32_t shard_of(const struct rb_routes *routes, uint64_t peers,
                         const struct rb_account *account)
{
    uint32_t peer = (uint32_t)__builtin_ctzll(peers);
    return rb_members_shard(routes->members, peer, message_slot(routes, peer, account));
}

/* Sends through other shards: one record for all peers whose routes a shard has. */
static bool send_far(const struct rb_routes *routes, uint64_t peers, struct rb_account *account,
                     const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count)
{
    const struct rb_core *core = routes->core;
    bool sent = false;
    while (peers != 0) {
        uint32_t shard = shard_of(routes, peers, account);
        uint64_t same = peers & -peers;
        for (uint64_t rest = peers & ~same; rest != 0; rest &= rest - 1) {
            same |= shard_of(routes, rest, account) == shard ? rest & -rest : 0;
        }
        peers &= ~same;
        sent |= shard != RB_NO_SHARD && shard != core->options.shard_index &&
                core->shards.to_peers(core->shards.ctx, shard, same, account->id, msg, queues,
                                      queue_count);
    }
    return sent;
}

/* Sends on this shard's routes. `ret_far`: the peers to which another shard has the route. */
static bool send_near(const struct rb_routes *routes, uint64_t peers, struct rb_account *account,
                      const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count,
                      uint64_t *ret_far)
{
    bool sent = false;
    *ret_far = 0;
    for (uint64_t rest = peers; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        struct rb_route *route = routes->table[peer][message_slot(routes, peer, account)];
        if (route == NULL) {
            *ret_far |= rest & -rest;
        } else {
            sent |= send_msg(route, account, msg, queues, queue_count);
        }
    }
    return sent;
}

static bool send_to_peers(void *ctx, uint64_t peers, struct rb_account *account,
                          const struct rb_msg *msg, const struct rb_slice *queues,
                          uint32_t queue_count)
{
    const struct rb_routes *routes = ctx;
    uint64_t far;
    struct rb_msg named;
    struct rb_buf *buf = rb_service_name_sender(routes->core, msg, &named);
    msg = buf == NULL ? msg : &named;
    bool sent = send_near(routes, peers, account, msg, queues, queue_count, &far);
    sent = (far != 0 && send_far(routes, far, account, msg, queues, queue_count)) || sent;
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

/* Sends a message that another shard has mailed. Drops it if the route is on a third shard by now:
 * the publisher's shard mails later messages there directly, and they would overtake this one. */
static void send_mailed(void *ctx, uint64_t peers, struct rb_account *account,
                        const struct rb_msg *msg, const struct rb_slice *queues,
                        uint32_t queue_count)
{
    uint64_t far;
    (void)send_near(ctx, peers, account, msg, queues, queue_count, &far);
}

static bool about_peer(void *ctx, uint32_t peer, const struct rb_account *account,
                       struct rb_peer_about *ret_about)
{
    struct rb_routes *routes = ctx;
    struct rb_route_name *name = &routes->names[peer];
    uint32_t slot = message_slot(routes, peer, account);
    if (rb_members_shard(routes->members, peer, slot) == RB_NO_SHARD) {
        return false;
    }
    if (!rb_members_is_there(routes->members, (struct rb_member_ref){ peer, name->generation })) {
        struct rb_member member = rb_members_get(routes->members, peer);
        name->generation = member.ref.generation;
        memcpy(name->text, member.name, sizeof(name->text));
    }
    struct rb_route_stats stats = rb_members_stats(routes->members, peer, slot);
    memcpy(ret_about->name, name->text, sizeof(ret_about->name));
    ret_about->cid = stats.cid;
    ret_about->traces = stats.traces != 0;
    return true;
}

void rb_routes_hook_messages(struct rb_core_cluster *hooks)
{
    hooks->msg = send_to_peers;
    hooks->mailed = send_mailed;
    hooks->about = about_peer;
}

/* Messages from a peer */

/* Splits the reply of a JetStream delivery, which carries the subject for the client:
 * "$JS.ACK...@subject". */
static void split_reply(struct rb_msg *msg)
{
    struct rb_slice reply = msg->reply;
    uint32_t dots = 0;
    if (!rb_slice_starts(reply, ACK_PREFIX)) {
        return;
    }
    for (size_t i = 0; i < reply.len; i++) {
        dots += reply.ptr[i] == '.';
        if (reply.ptr[i] == '@' && dots >= ACK_DOTS) {
            msg->reply = rb_slice_of(reply.ptr, i);
            msg->shown = rb_slice_of(reply.ptr + i + 1, reply.len - i - 1);
            return;
        }
    }
}

struct rb_account *rb_route_account(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_account *last = route->last;
    if (route->account != NULL) {
        return route->account;
    }
    /* A reload may have removed the last account, and its memory may be that of another by now. */
    if (last == NULL || last->policy == NULL || !rb_slice_equal(last->name, op->account)) {
        last = rb_account_find(route->routes->core, op->account);
        route->last = last != NULL ? last : route->last;
    }
    return last;
}

/* Delivers a message whose headers ask for a trace. */
__attribute__((noinline, cold)) static void deliver_traced(struct rb_route *route,
                                                           struct rb_account *account,
                                                           const struct rb_msg *msg,
                                                           const struct rb_route_op *op)
{
    struct rb_core *core = route->routes->core;
    struct rb_msg traced = *msg;
    struct rb_buf *buf = NULL;
    struct rb_trace *trace = NULL;
    switch (rb_trace_begin_routed(&route->link.conn, rb_slice_text(route->link.peer_name), account,
                                  msg, &trace)) {
    case RB_TRACE_SKIP:
        return;
    case RB_TRACE_DISABLE:
        buf = rb_trace_redirect(core, msg, RB_TRACE_DISABLED, &traced);
        break;
    case RB_TRACE_YES:
    case RB_TRACE_NO:
        traced.trace = trace;
        break;
    }
    (void)rb_deliver_routed(account, &traced, op->queues, op->queue_count, &route->link.conn.hint);
    if (trace != NULL) {
        rb_trace_end(trace);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

void rb_route_deliver(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_core *core = route->routes->core;
    struct rb_account *account = rb_route_account(route, op);
    if (account == NULL) {
        rb_conn_log(&route->link.conn, RB_LOG_DBG,
                    "Unknown account \"%.*s\" for routed message on subject: \"%.*s\"",
                    RB_S_ARG(op->account), RB_S_ARG(op->subject));
        return;
    }
    struct rb_msg msg = { .subject = op->subject,
                          .reply = op->reply,
                          .payload = op->payload,
                          .header_len = op->header_len,
                          .buf = op->buf,
                          .origin = { .kind = RB_ORIGIN_ROUTE,
                                      .cid = route->link.conn.cid,
                                      .peer = route->id.ref.peer,
                                      .shard = (uint16_t)core->options.shard_index },
                          .published_ns = core->now_ns };
    route->link.conn.in_msgs++;
    route->link.conn.in_bytes += op->payload.len;
    rb_counter_add(&core->stats.routes.in_msgs, 1);
    rb_counter_add(&core->stats.routes.in_bytes, op->payload.len);
    rb_counter_add(&account->in_msgs, 1);
    rb_counter_add(&account->in_bytes, op->payload.len);
    rb_counter_add(&account->routes.in_msgs, 1);
    rb_counter_add(&account->routes.in_bytes, op->payload.len);
    split_reply(&msg);
    if (op->header_len >= RB_TRACE_HEADER_MIN &&
        rb_trace_mentioned(rb_slice_of(op->payload.ptr, op->header_len))) {
        deliver_traced(route, account, &msg, op);
        return;
    }
    (void)rb_deliver_routed(account, &msg, op->queues, op->queue_count, &route->link.conn.hint);
}
