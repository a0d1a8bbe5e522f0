/* route.c - one route: the operations that it reads, its timer, its end, and its rules.
 *
 * 1. A route accepts no interest or messages before it is registered (handshake.c).
 * 2. A route waits like a client while other shards have interest to take, so a peer's
 *    subscriptions never fill the mail.
 */
#include "cluster/route/route_inside.h"

static void check_registered(const struct rb_route *route)
{
    const struct rb_link *link = &route->link;
    uint32_t slot = route->id.slot;
    bool listed = route->routes->table[route->id.ref.peer][slot] == route;
    rb_assert(link->peer_id[0] != '\0');
    rb_assert(route->account_bit == 0 ? slot < RB_ROUTE_POOL_MAX
                                      : slot == rb_dedicated_slot(route->account_bit));
    /* The route gets messages until it ends, or the members have given its slot up. */
    rb_assert(link->state == RB_LINK_ENDED
                  ? !listed
                  : listed || !rb_members_holds(route->members, &route->id));
    rb_assert(route->retire != RB_RETIRE_DRAINING ||
              (!listed && !rb_members_is_there(route->members, route->id.ref)));
    rb_assert(route->retire != RB_RETIRE_RENEWING || link->dialer == NULL);
    /* The peer waits for the PING that ends the first list of interest. */
    rb_assert(route->mark.pings > 0 || rb_replay_runs(&route->link.replay) ||
              !rb_conn_open(&link->conn));
    rb_assert(route->final_ping <= route->mark.pings && route->fence_ping <= route->mark.pings);
}

static void check_move(const struct rb_route *route)
{
    bool forgetting = route->move == RB_MOVE_FORGETTING;
    rb_assert(forgetting == (route->forgets != 0));
    rb_assert(forgetting || route->forget_walk.cursor == 0);
    rb_assert(forgetting || route->move == RB_MOVE_FENCED || route->kept == NULL);
    rb_assert(forgetting || route->move == RB_MOVE_SETTLED || route->account_bit != 0);
    rb_assert(route->account == NULL || (route->fences | route->past) == 0);
    rb_assert((route->awaits & ~route->active) == 0);
}

static void check_route(const struct rb_link *link)
{
    const struct rb_route *route = rb_route_of(link);
    rb_assert(link->state >= RB_LINK_OPEN || route->handshake == RB_HANDSHAKE_AWAITS_INFO);
    rb_assert(link->parser.dedicated == (route->account_bit != 0));
    rb_assert(route->account == NULL || route->account_bit != 0);
    if (rb_route_is_registered(route)) {
        check_registered(route);
    } else { /* invariant 1 */
        rb_assert(route->retire == RB_RETIRE_SERVING && route->mark.pings == 0 &&
                  route->probe == 0);
        rb_assert(link->conn.client.in_msgs == 0 && link->conn.out_msgs == 0);
    }
    if (!rb_route_is_registered(route) || link->state == RB_LINK_ENDED) {
        rb_assert(!rb_replay_runs(&route->link.replay) && route->move == RB_MOVE_SETTLED);
    }
    check_move(route);
}

struct rb_route *rb_route_init(struct rb_routes *routes, struct rb_link *link)
{
    struct rb_route *route = rb_route_of(link);
    struct rb_list *next = &routes->all;
    while (next->prev != &routes->all &&
           rb_link_in(next->prev)->conn.client.cid > link->conn.client.cid) {
        next = next->prev; /* logins do not end in the order in which they began */
    }
    rb_list_append(next, &link->conn.link_all);
    route->routes = routes;
    route->members = routes->members;
    return route;
}

uint32_t rb_route_ping(struct rb_route *route)
{
    route->link.conn.client.ping_sent_ns = route->link.conn.core->now_ns;
    rb_link_write(&route->link, RB_WIRE_PING);
    return rb_watermark_pinged(&route->mark);
}

void rb_route_unlist(const struct rb_route *route)
{
    struct rb_route **entry = &route->routes->table[route->id.ref.peer][route->id.slot];
    *entry = *entry == route ? NULL : *entry;
}

/* Stores the route's counters for other threads. */
static void share_stats(const struct rb_route *route)
{
    const struct rb_conn *conn = &route->link.conn;
    if (rb_route_serves(route)) {
        struct rb_route_stats stats = { .cid = conn->client.cid,
                                        .in_msgs = conn->client.in_msgs,
                                        .in_bytes = conn->client.in_bytes,
                                        .out_msgs = conn->out_msgs,
                                        .out_bytes = conn->out_bytes,
                                        .pending_bytes = rb_conn_pending(conn),
                                        .traces = route->peer.traces };
        rb_members_set_stats(route->members, &route->id, &stats);
    }
}

/* Input */

/* Handles an operation that counts only on a registered route. */
static void step_registered(struct rb_route *route, const struct rb_route_op *op)
{
    if (op->kind == RB_ROUTE_MSG) {
        if (!rb_retire_is_replaced(route)) {
            rb_route_deliver(route, op);
        }
    } else if (op->kind == RB_ROUTE_PING) { /* the first one follows all interest of the peer */
        rb_route_advance(route, RB_HANDSHAKE_SYNCED);
        rb_move_heard(route);
    } else if (op->kind == RB_ROUTE_PONG) {
        rb_route_advance(route, RB_HANDSHAKE_CONFIRMED);
        rb_watermark_ponged(&route->mark, op->text);
        if (route->final_ping != 0 && route->mark.pongs == route->final_ping) {
            rb_members_confirm(route->members, &route->id);
        }
        rb_move_heard(route);
    } else if ((op->kind == RB_ROUTE_SUB || op->kind == RB_ROUTE_UNSUB) && rb_route_serves(route)) {
        rb_route_advance(route, RB_HANDSHAKE_CONFIRMED);
        if (!rb_move_defers(route, op)) {
            rb_route_apply_interest(route, op);
        }
    }
}

static struct rb_slice read_input(struct rb_link *link, struct rb_slice input)
{
    struct rb_route *route = rb_route_of(link);
    struct rb_route_op op;
    if (route->probe != 0) { /* the peer lives */
        rb_members_end_probe(route->members, route->id.ref.peer, route->probe);
        route->probe = 0;
    }
    while (route->move < RB_MOVE_FORGETTING && rb_link_read(link, &input, &op)) {
        if (rb_route_is_registered(route)) {
            step_registered(route, &op);
        }
        switch (op.kind) {
        case RB_ROUTE_INFO:
            rb_route_read_info(route, op.text, &input);
            break;
        case RB_ROUTE_CONNECT:
            rb_link_take_repeated_login(link, op.text);
            break;
        case RB_ROUTE_PING:
            rb_link_answer_ping(link, rb_protocol_has(route->link.protocol, RB_FEATURE_RINGBUS),
                                false);
            break;
        case RB_ROUTE_PONG:
            rb_link_pong(link);
            break;
        case RB_ROUTE_ERR:
            rb_route_refused(route, op.text);
            break;
        default:
            break;
        }
    }
    share_stats(route);
    return input;
}

/* The other events of the link */

static void log_created(struct rb_link *link)
{
    rb_conn_log(&link->conn, RB_LOG_INF, "Route connection created");
}

static void tick(struct rb_route *route)
{
    const struct rb_cluster_options *options = rb_routes_options(route->routes);
    struct rb_conn *conn = &route->link.conn;
    rb_move_ask_again(route);
    if (route->retire == RB_RETIRE_RENEWING) {
        rb_members_give_up(route->members, route->id.ref);
    }
    if (route->ticks++ > 0) { /* the first tick comes early, and only looks for missing routes */
        bool heard = route->pinged_in_msgs != route->link.conn.client.in_msgs;
        route->pinged_in_msgs = route->link.conn.client.in_msgs;
        if (!rb_link_ping(&route->link, options->ping_max, heard)) {
            rb_counter_add(&conn->core->stats.stale_routes, 1);
            return;
        }
        (void)rb_watermark_pinged(&route->mark);
    }
    rb_link_arm(&route->link, options->ping_interval_ns);
}

static void fire_timer(struct rb_link *link)
{
    struct rb_route *route = rb_route_of(link);
    if (route->handshake == RB_HANDSHAKE_YIELDING) {
        rb_conn_want_end(&link->conn, RB_CLOSE_DUPLICATE_ROUTE, true);
    } else if (!rb_route_is_registered(route)) {
        rb_link_time_out(link);
    } else if (route->retire == RB_RETIRE_DRAINING) {
        rb_conn_want_end(&link->conn, RB_CLOSE_ROUTE_REMOVED, false);
    } else {
        tick(route);
    }
}

static void finish_send(struct rb_link *link)
{
    rb_replay_resume(link);
    share_stats(rb_route_of(link));
}

static void miss_deadline(struct rb_link *link)
{
    rb_counter_add(&link->conn.core->stats.slow_routes, 1);
    rb_link_report_slow(link, rb_routes_options(rb_route_of(link)->routes)->close_on_write_timeout);
}

static void end_route(struct rb_link *link)
{
    struct rb_route *route = rb_route_of(link);
    if (link->state != RB_LINK_CONNECTING) { /* dial.c logs the failed attempt */
        rb_link_log_end(link, link->dialer == NULL && !rb_route_is_registered(route));
    }
    rb_list_remove(&link->conn.link_all); /* so no later change of members finds the route */
    rb_slice_free(link->conn.core->budget, &route->peer.import_json);
    rb_slice_free(link->conn.core->budget, &route->peer.export_json);
    if (!rb_route_is_registered(route)) {
        return;
    }
    rb_watermark_remove(&route->mark);
    rb_replay_stop(&route->link);
    rb_move_end(route);
    rb_route_unlist(route);
    if (link->dialer != NULL && route->handshake == RB_HANDSHAKE_REGISTERED) {
        rb_members_release(route->members, &route->id);
    } else {
        rb_routes_lose(route->routes, &route->id);
    }
}

const struct rb_link_kind rb_route_kind = {
    .bytes = sizeof(struct rb_route),
    .connected = log_created,
    .open = rb_route_send_connect,
    .input = read_input,
    .timer = fire_timer,
    .sent = finish_send,
    .slow = miss_deadline,
    .end = end_route,
    .check = check_route,
};
