/* messages.c - messages to peers: the route that each takes. Messages from peers. */
#include "cluster/route/route_inside.h"

#include "cluster/link/message.h"
#include "core/deliver/service.h"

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
    return route == NULL ? 0 : route->link.conn.client.cid;
}

/* Writing */

/* True if the PING behind the account's last message on this route has been sent. */
static bool is_past(const struct rb_route *route, const struct rb_account *account)
{
    return route->final_ping != 0 ||
           (route->past != 0 &&
            rb_dedicated_find(route->routes->dedicated,
                              route->past & atomic_load(&route->accounts->active),
                              account->id) != 0);
}

/* Sends a message with its flag as the last of its queue groups (core/account/sub.h). */
__attribute__((noinline)) static bool send_flagged(struct rb_route *route,
                                                   struct rb_account *account,
                                                   const struct rb_msg *msg,
                                                   struct rb_link_line line)
{
    struct rb_slice queues[RB_MAIL_QUEUES_MAX];
    uint32_t count = 0;
    bool to_leader = false;
    for (; count < line.queue_count && count < RB_MAIL_QUEUES_MAX - 1; count++) {
        queues[count] = line.queues[count];
        to_leader |= rb_queue_is_near_lead(queues[count]);
    }
    rb_counter_add(&account->core->stats.queue_dropped, line.queue_count - count);
    if ((msg->flags & RB_MSG_REFUSED) != 0) {
        queues[count++] = RB_REFUSING_QUEUE;
    } else if ((msg->flags & RB_MSG_HANDOVER) == 0) {
        queues[count++] = RB_ONLY_QUEUE;
    } else if (!to_leader || (msg->flags & RB_MSG_CONTESTED) != 0) {
        queues[count++] = RB_LEADING_QUEUE;
    }
    line.queues = queues;
    line.queue_count = count;
    return rb_link_send_msg(&route->link, account, &line, msg);
}

static bool send_msg(struct rb_route *route, struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_link_line *given)
{
    struct rb_link_line line = { .origin = given->origin,
                                 .account = route->account != NULL ? RB_S("") : account->name,
                                 .queues = given->queues,
                                 .queue_count = given->queue_count };
    struct rb_conn *conn = &route->link.conn;
    struct rb_core *core = conn->core;
    if (!rb_conn_open(conn) || is_past(route, account) ||
        (route->account != NULL && route->account != account) ||
        (core->settings->cluster->export.deny_count > 0 &&
         !rb_routes_may_send(route->routes, msg->subject))) {
        return false;
    }
    return (msg->flags & (RB_MSG_HANDOVER | RB_MSG_QUEUES_ONLY)) != 0 &&
                   rb_protocol_has(route->link.protocol, RB_FEATURE_RINGBUS)
               ? send_flagged(route, account, msg, line)
               : rb_link_send_msg(&route->link, account, &line, msg);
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
                     const struct rb_msg *msg, const struct rb_link_line *line)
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
        const struct rb_forward forward = { .to = RB_FORWARD_PEERS,
                                            .number = same,
                                            .mark = line->origin };
        sent |= shard != RB_NO_SHARD && shard != core->options.shard_index &&
                core->shards.forward(core->shards.ctx, shard, &forward, account->id, msg,
                                     line->queues, line->queue_count);
    }
    return sent;
}

/* Sends on this shard's routes. `ret_far`: the peers to which another shard has the route. */
static bool send_near(const struct rb_routes *routes, uint64_t peers, struct rb_account *account,
                      const struct rb_msg *msg, const struct rb_link_line *line, uint64_t *ret_far)
{
    bool sent = false;
    *ret_far = 0;
    for (uint64_t rest = peers; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        struct rb_route *route = routes->table[peer][message_slot(routes, peer, account)];
        if (route == NULL) {
            *ret_far |= rest & -rest;
        } else {
            sent |= send_msg(route, account, msg, line);
        }
    }
    return sent;
}

static bool send_to_peers(void *ctx, uint64_t peers, struct rb_account *account,
                          const struct rb_msg *msg, struct rb_slice origin,
                          const struct rb_slice *queues, uint32_t queue_count)
{
    const struct rb_link_line line = { .origin = origin,
                                       .queues = queues,
                                       .queue_count = queue_count };
    const struct rb_routes *routes = ctx;
    uint64_t far;
    struct rb_msg named;
    struct rb_buf *buf = rb_service_name_sender(routes->core, msg, &named);
    msg = buf == NULL ? msg : &named;
    bool sent = send_near(routes, peers, account, msg, &line, &far);
    sent = (far != 0 && send_far(routes, far, account, msg, &line)) || sent;
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

/* Sends a message that another shard has mailed. Drops it if the route is on a third shard by now:
 * the publisher's shard mails later messages there directly, and they would overtake this one. */
static void send_mailed(void *ctx, uint64_t peers, struct rb_account *account,
                        const struct rb_msg *msg, struct rb_slice origin,
                        const struct rb_slice *queues, uint32_t queue_count)
{
    const struct rb_link_line line = { .origin = origin,
                                       .queues = queues,
                                       .queue_count = queue_count };
    uint64_t far;
    (void)send_near(ctx, peers, account, msg, &line, &far);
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
        name->protocol = member.protocol;
        memcpy(name->text, member.name, sizeof(name->text));
    }
    struct rb_route_stats stats = rb_members_stats(routes->members, peer, slot);
    memcpy(ret_about->name, name->text, sizeof(ret_about->name));
    ret_about->cid = stats.cid;
    ret_about->traces = stats.traces != 0;
    ret_about->spares_plain = rb_protocol_has(name->protocol, RB_FEATURE_RINGBUS);
    ret_about->takes_marks = rb_protocol_has(name->protocol, RB_FEATURE_MARKS);
    return true;
}

void rb_routes_hook_messages(struct rb_core_cluster *hooks)
{
    hooks->msg = send_to_peers;
    hooks->mailed = send_mailed;
    hooks->about = about_peer;
}

/* Messages from a peer */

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

void rb_route_deliver(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_account *account = rb_route_account(route, op);
    if (account == NULL) {
        rb_conn_log(&route->link.conn, RB_LOG_DBG,
                    "Unknown account \"%.*s\" for routed message on subject: \"%.*s\"",
                    RB_S_ARG(op->account), RB_S_ARG(op->subject));
        return;
    }
    struct rb_msg msg;
    struct rb_way way = { .from = RB_FROM_ROUTE,
                          .queues = op->queues,
                          .queue_count = op->queue_count,
                          .origin = op->origin,
                          .hint = &route->link.conn.hint,
                          .lead_fence = rb_link_lead_fence(&route->link) };
    rb_link_read_msg(&route->link, account, op, &msg);
    msg.origin.peer = (uint8_t)route->id.ref.peer;
    const bool is_ringbus = rb_protocol_has(route->link.protocol, RB_FEATURE_RINGBUS);
    if (!is_ringbus) {
        msg.flags |= RB_MSG_UNCHECKED;
    }
    for (uint32_t i = 0; is_ringbus && i < op->queue_count; i++) {
        msg.flags |= rb_slice_equal(op->queues[i], RB_REFUSING_QUEUE)  ? RB_MSG_REFUSED
                     : rb_slice_equal(op->queues[i], RB_LEADING_QUEUE) ? RB_MSG_CONTESTED
                                                                       : 0;
    }
    if (op->queue_count > 1 && is_ringbus &&
        rb_slice_equal(op->queues[op->queue_count - 1], RB_ONLY_QUEUE)) {
        msg.flags |= RB_MSG_QUEUES_ONLY;
        way.queue_count--;
    }
    struct rb_buf *const cleaned = rb_link_check_publisher(&route->link, account, &msg);
    rb_deliver_inbound(&route->link.conn, route->link.peer_name, account, &msg, &way);
    rb_publisher_release(cleaned);
}
