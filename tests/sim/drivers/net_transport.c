/* net_transport.c - a transport of the simulated network: calls of its owner, and events from the state of
 * the cables.
 *
 * 1. A lane is read in the order it was written: due times never decrease along its chunks.
 * 2. Taken bytes are copied at once; the rest of a send stays where its owner lent it, and is read
 *    again only by a later take. A SENT follows the last take, perhaps some time after it.
 * 3. State changes only in calls: time moves in rb_sim_net_advance, which accepts and breaks
 *    connections and takes bytes that are due; poll() derives events from the state of the cables.
 * 4. All random numbers come from the generator of the net, so equal calls give equal runs.
 * 5. A cable lives until both of its ends are gone. An end is a peer or a connection of a
 *    transport, whose slot is freed with its CLOSED.
 * 6. Received bytes are in a block of their own that the next poll() frees, and a send is never
 *    read after its SENT: a memory checker sees every use outside the contract.
 */
#include "sim/drivers/net.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"
#include "base/list.h"
#include "sim/drivers/net_inside.h"
#include "transport/slot.h"

#define RECEIVED_PER_CONN_MAX 4 /* RECEIVED events per connection in one poll() */
#define TRANSPORTS_MAX 256

static struct rb_sim_transport *of(struct rb_transport *t)
{
    return (struct rb_sim_transport *)t;
}

/* ---- the transport: events ---- */

static struct rb_event *give(struct rb_sim_transport *t, struct rb_sim_conn *conn,
                             enum rb_event_kind kind, enum rb_err err)
{
    rb_assert(t->event_count < RB_EVENTS_MAX);
    struct rb_event *event = &t->events[t->event_count++];
    *event = (struct rb_event){ .kind = kind, .err = err };
    if (conn != NULL) {
        event->conn = conn->slot.id;
        event->user = conn->slot.user;
        event->listener = conn->listener;
    }
    return event;
}

static bool batch_full(const struct rb_sim_transport *t)
{
    return t->event_count == RB_EVENTS_MAX;
}

static void release_conn(struct rb_sim_transport *t, struct rb_sim_conn *conn)
{
    struct rb_sim_cable *cable = conn->cable;
    cable->conn[conn->side] = NULL;
    rb_list_remove(&conn->at_transport);
    rb_slots_release(&t->slots, &conn->slot);
    rb_sim_free_cable_unused(cable);
}

static void give_failed(struct rb_sim_transport *t, struct rb_sim_conn *conn, enum rb_err err)
{
    conn->failed = true;
    conn->failed_err = err;
    give(t, conn, RB_EVENT_FAILED, err);
}

static void collect_closing(struct rb_sim_transport *t, struct rb_sim_conn *conn)
{
    if (!conn->announced) {
        conn->announced = true;
        give_failed(t, conn, RB_ERR_CANCELED); /* closed while dialing */
    } else if (conn->send.active) {
        conn->send.active = false;
        give(t, conn, RB_EVENT_SENT, conn->send.done ? conn->send.err : RB_ERR_CANCELED);
    }
    if (!batch_full(t) && conn->closed_ns <= t->net->now_ns) {
        give(t, conn, RB_EVENT_CLOSED, RB_OK);
        release_conn(t, conn);
    }
}

static void collect_new(struct rb_sim_transport *t, struct rb_sim_conn *conn)
{
    struct rb_sim_cable *cable = conn->cable;
    if (conn->side == 0 && cable->accept_ns != RB_SIM_NEVER) {
        return; /* still dialing */
    }
    conn->announced = true;
    if (conn->side == 0 && (cable->refused || cable->broken)) {
        give_failed(t, conn, RB_ERR_RESET);
        return;
    }
    struct rb_event *event =
        give(t, conn, conn->side == 0 ? RB_EVENT_CONNECTED : RB_EVENT_ACCEPTED, RB_OK);
    struct rb_addr ends[2] = { { .port = cable->from_port }, { .port = cable->port } };
    if (cable->from_node != RB_SIM_NO_NODE) {
        ends[0] = rb_sim_addr(cable->from_node, cable->from_port);
        ends[1] = rb_sim_addr(cable->node, cable->port);
    }
    event->peer = ends[1 - conn->side];
    event->local = ends[conn->side];
}

static void collect_received(struct rb_sim_transport *t, struct rb_sim_conn *conn)
{
    struct rb_sim_net *net = t->net;
    struct rb_sim_lane *lane = &conn->cable->lane[conn->side];
    for (int i = 0; i < RECEIVED_PER_CONN_MAX && !batch_full(t); i++) {
        if (!conn->credit && conn->overrun == 0) {
            return;
        }
        size_t len = rb_sim_lane_available(lane, net->now_ns, net->options.recv_bytes_max);
        if (len == 0) {
            conn->overrun = 0; /* only what had arrived when credit was withdrawn */
            return;
        }
        if (!conn->credit) {
            conn->overrun--;
        }
        struct rb_sim_block *block = rb_sim_take_memory(sizeof(*block) + len);
        block->next = t->blocks;
        t->blocks = block;
        rb_sim_lane_read(lane, net->now_ns, block->data, len);
        give(t, conn, RB_EVENT_RECEIVED, RB_OK)->bytes = rb_slice_of(block->data, len);
        rb_sim_pump_cable(net, conn->cable); /* the window has room again */
    }
}

/** True if the stream has ended and its owner would notice by a read or a failed send. */
static bool conn_over(const struct rb_sim_conn *conn, uint64_t now_ns)
{
    const struct rb_sim_cable *cable = conn->cable;
    const struct rb_sim_lane *lane = &cable->lane[conn->side];
    if (conn->failed) {
        return false;
    }
    if (cable->broken) {
        return conn->noticed || (conn->credit && !rb_sim_lane_readable(lane, now_ns));
    }
    return conn->credit && rb_sim_lane_ended(lane, now_ns);
}

static void collect_conn(struct rb_sim_transport *t, struct rb_sim_conn *conn)
{
    if (conn->closing) {
        collect_closing(t, conn);
        return;
    }
    if (!conn->announced) {
        collect_new(t, conn);
        return;
    }
    struct rb_sim_sending *send = &conn->send;
    if (send->active && send->done && send->done_ns <= t->net->now_ns) {
        send->active = false;
        give(t, conn, RB_EVENT_SENT, send->err);
    }
    if (conn->failed || batch_full(t)) {
        return;
    }
    if (!conn->noticed) {
        collect_received(t, conn);
    }
    if (!batch_full(t) && conn_over(conn, t->net->now_ns)) {
        give_failed(t, conn, conn->cable->broken ? RB_ERR_RESET : RB_OK);
    }
}

/** Makes the next batch begin with another connection. */
static void rotate_conns(struct rb_sim_transport *t)
{
    if (t->slots.used_count < 2) {
        return;
    }
    struct rb_list *first = t->conns.next;
    for (uint32_t skip = rb_env_below(&t->net->draw, t->slots.used_count); skip > 0; skip--) {
        first = first->next;
    }
    if (first != &t->conns) {
        rb_list_remove(&t->conns);
        rb_list_append(first, &t->conns);
    }
}

static void free_blocks(struct rb_sim_transport *t)
{
    while (t->blocks != NULL) {
        struct rb_sim_block *block = t->blocks;
        t->blocks = block->next;
        free(block);
    }
}

static uint32_t sim_poll(struct rb_transport *base, int64_t timeout_ns,
                         struct rb_event **ret_events)
{
    struct rb_sim_transport *t = of(base);
    (void)timeout_ns;
    free_blocks(t);
    t->event_count = 0;
    while (t->accept_failed_count > 0 && !batch_full(t)) {
        t->accept_failed_count--;
        give(t, NULL, RB_EVENT_ACCEPT_FAILED, RB_ERR_MEMORY)->listener = t->accept_failed_listener;
    }
    rotate_conns(t);
    for (struct rb_list *at = t->conns.next; at != &t->conns; at = at->next) {
        struct rb_sim_conn *conn = RB_CONTAINER(at, struct rb_sim_conn, at_transport);
        conn->send.submitted = conn->send.active;
        if (!conn->closing) {
            rb_sim_pump_conn(conn);
        }
    }
    struct rb_list *next;
    for (struct rb_list *at = t->conns.next; at != &t->conns && !batch_full(t); at = next) {
        next = at->next;
        collect_conn(t, RB_CONTAINER(at, struct rb_sim_conn, at_transport));
    }
    *ret_events = t->events;
    return t->event_count;
}

static bool conn_ready(const struct rb_sim_conn *conn, uint64_t now_ns)
{
    if (conn->closing) {
        return !conn->announced || conn->send.active || conn->closed_ns <= now_ns;
    }
    if (!conn->announced) {
        return conn->side == 1 || conn->cable->accept_ns == RB_SIM_NEVER;
    }
    if (conn->send.active &&
        (!conn->send.submitted || (conn->send.done && conn->send.done_ns <= now_ns))) {
        return true;
    }
    if (conn->failed) {
        return false;
    }
    return conn_over(conn, now_ns) ||
           ((conn->credit || conn->overrun > 0) && !conn->noticed &&
            rb_sim_lane_readable(&conn->cable->lane[conn->side], now_ns));
}

bool rb_sim_transport_ready(struct rb_transport *base)
{
    struct rb_sim_transport *t = of(base);
    if (t->accept_failed_count > 0) {
        return true;
    }
    for (struct rb_list *at = t->conns.next; at != &t->conns; at = at->next) {
        if (conn_ready(RB_CONTAINER(at, struct rb_sim_conn, at_transport), t->net->now_ns)) {
            return true;
        }
    }
    return false;
}

/* ---- the transport: calls ---- */

static uint16_t free_port(struct rb_sim_net *net, uint32_t node)
{
    for (uint16_t port = 1024; port < RB_SIM_EPHEMERAL_PORT; port++) {
        if (rb_sim_find_listener(net, node, port) == NULL) {
            return port;
        }
    }
    return 0;
}

static enum rb_err sim_listen(struct rb_transport *base, const struct rb_listen_options *options,
                              uint32_t *ret_listener, struct rb_addr *ret_bound)
{
    struct rb_sim_transport *t = of(base);
    if (options->unix_path != NULL) {
        return RB_ERR_UNSUPPORTED;
    }
    uint16_t port = options->addr.port == 0 ? free_port(t->net, t->node) : options->addr.port;
    if (port == 0) {
        return RB_ERR_LIMIT;
    }
    if (rb_sim_find_listener(t->net, t->node, port) != NULL) {
        return RB_ERR_IN_USE;
    }
    struct rb_sim_listener *listener = rb_sim_take_memory(sizeof(*listener));
    *listener = (struct rb_sim_listener){ .owner = t,
                                          .id = t->next_listener++,
                                          .port = port,
                                          .spread = options->spread,
                                          .placer = rb_placer_of(options) };
    rb_list_append(&t->net->listeners, &listener->at_net);
    *ret_listener = listener->id;
    *ret_bound = options->addr;
    ret_bound->port = port;
    return RB_OK;
}

static void free_listener(struct rb_sim_listener *listener)
{
    rb_list_remove(&listener->at_net);
    free(listener);
}

static void sim_unlisten(struct rb_transport *base, uint32_t id)
{
    struct rb_sim_transport *t = of(base);
    for (struct rb_list *at = t->net->listeners.next; at != &t->net->listeners; at = at->next) {
        struct rb_sim_listener *listener = RB_CONTAINER(at, struct rb_sim_listener, at_net);
        if (listener->owner == t && listener->id == id) {
            free_listener(listener);
            return;
        }
    }
}

static enum rb_err sim_connect(struct rb_transport *base, const struct rb_addr *addr,
                               struct rb_conn_id *ret_conn)
{
    struct rb_sim_transport *t = of(base);
    struct rb_sim_cable *cable = rb_sim_open_cable(t->net, t->node, addr->ip[3] - 1u, addr->port);
    struct rb_sim_conn *conn = rb_sim_open_conn(t, cable, 0);
    if (conn == NULL) {
        cable->accept_ns = RB_SIM_NEVER;
        rb_sim_free_cable_unused(cable);
        return RB_ERR_MEMORY;
    }
    *ret_conn = conn->slot.id;
    rb_sim_settle_net(t->net);
    return RB_OK;
}

static struct rb_sim_conn *find_open(struct rb_sim_transport *t, struct rb_conn_id id)
{
    struct rb_sim_conn *conn = (struct rb_sim_conn *)rb_slots_find(&t->slots, id);
    return conn == NULL || conn->closing ? NULL : conn;
}

static enum rb_err sim_send(struct rb_transport *base, struct rb_conn_id id,
                            const struct rb_slice *slices, uint32_t slice_count)
{
    struct rb_sim_conn *conn = find_open(of(base), id);
    rb_assert(slice_count >= 1 && slice_count <= RB_SEND_SLICES_MAX);
    if (conn == NULL) {
        return RB_ERR_STALE;
    }
    if (conn->failed && conn->failed_err != RB_OK) {
        return RB_ERR_RESET;
    }
    if (conn->send.active) {
        return RB_ERR_BUSY;
    }
    rb_assert(conn->announced); /* a dialed one waits for CONNECTED */
    conn->send = (struct rb_sim_sending){ .count = slice_count, .active = true };
    memcpy(conn->send.slices, slices, slice_count * sizeof(*slices));
    return RB_OK;
}

/** Ends `conn`: bytes taken from sends still arrive, incoming bytes are dropped. */
static void hang_up(struct rb_sim_conn *conn)
{
    struct rb_sim_net *net = conn->owner->net;
    struct rb_sim_cable *cable = conn->cable;
    struct rb_sim_lane *in = &cable->lane[conn->side], *out = &cable->lane[1 - conn->side];
    in->reader_gone = true;
    rb_sim_drop_chunks(in);
    if (cable->accept_ns != RB_SIM_NEVER) {
        cable->accept_ns = RB_SIM_NEVER; /* a dial given up */
        rb_sim_break_cable(net, cable);
    }
    if (out->end_ns == RB_SIM_NEVER) {
        rb_sim_end_lane(net, out);
    }
}

static enum rb_err sim_close(struct rb_transport *base, struct rb_conn_id id)
{
    struct rb_sim_transport *t = of(base);
    struct rb_sim_conn *conn = find_open(t, id);
    if (conn == NULL) {
        return RB_ERR_STALE;
    }
    if (rb_sim_chance(t->net, 500)) {
        rb_sim_pump_conn(conn);
    }
    conn->closing = true;
    conn->closed_ns = t->net->now_ns + (rb_sim_chance(t->net, 250) ? rb_sim_draw_delay(t->net) : 0);
    hang_up(conn);
    return RB_OK;
}

static void sim_credit(struct rb_transport *base, struct rb_conn_id id, bool receive)
{
    struct rb_sim_transport *t = of(base);
    struct rb_sim_conn *conn = find_open(t, id);
    if (conn == NULL || conn->credit == receive) {
        return;
    }
    conn->credit = receive;
    uint32_t overrun = receive ? 0 : rb_env_below(&t->net->draw, 3);
    bool arrived = rb_sim_lane_readable(&conn->cable->lane[conn->side], t->net->now_ns);
    conn->overrun = arrived ? overrun : 0;
}

static bool rests(const struct rb_sim_conn *conn)
{
    return !conn->credit && conn->overrun == 0 && !conn->send.active;
}

static enum rb_err sim_offer(struct rb_transport *base, struct rb_conn_id id,
                             struct rb_stream_handle *ret_handle)
{
    struct rb_sim_conn *const conn = find_open(of(base), id);
    if (conn == NULL || conn->failed || conn->noticed) {
        return RB_ERR_STALE;
    }
    if (!rests(conn)) {
        return RB_ERR_BUSY;
    }
    *ret_handle = (struct rb_stream_handle){ .ptr = conn };
    return RB_OK;
}

static enum rb_err sim_adopt(struct rb_transport *base, const struct rb_stream_handle *handle,
                             struct rb_conn_id *ret_conn)
{
    struct rb_sim_conn *const offered = handle->ptr;
    struct rb_sim_conn *const conn = rb_sim_open_conn(of(base), offered->cable, offered->side);
    if (conn == NULL) {
        return RB_ERR_MEMORY;
    }
    conn->announced = true;
    conn->credit = false;
    conn->twin = offered;
    offered->twin = conn;
    *ret_conn = conn->slot.id;
    return RB_OK;
}

static void sim_forget(struct rb_transport *base, struct rb_conn_id id)
{
    struct rb_sim_conn *const conn = find_open(of(base), id);
    rb_assert(conn != NULL && rests(conn) && rests(conn->twin) && !conn->twin->closing);
    conn->cable->conn[conn->side] = conn->twin;
    conn->twin->twin = NULL;
    rb_list_remove(&conn->at_transport);
    rb_slots_release(&of(base)->slots, &conn->slot);
}

static void sim_set_user(struct rb_transport *base, struct rb_conn_id id, void *user)
{
    struct rb_slot *slot = rb_slots_find(&of(base)->slots, id);
    if (slot != NULL) {
        slot->user = user;
    }
}

static void sim_wake(struct rb_transport *base, uint32_t peer_index)
{
    struct rb_sim_transport *t = of(base);
    struct rb_sim_transport *peer = rb_sim_find_transport(t->net, t->node, peer_index);
    if (peer != NULL) {
        peer->woken = true;
    }
}

static void sim_destroy(struct rb_transport *base)
{
    struct rb_sim_transport *t = of(base);
    struct rb_list *next;
    for (struct rb_list *at = t->net->listeners.next; at != &t->net->listeners; at = next) {
        next = at->next;
        struct rb_sim_listener *listener = RB_CONTAINER(at, struct rb_sim_listener, at_net);
        if (listener->owner == t) {
            free_listener(listener);
        }
    }
    while (!rb_list_empty(&t->conns)) {
        struct rb_sim_conn *conn = RB_CONTAINER(t->conns.next, struct rb_sim_conn, at_transport);
        hang_up(conn);
        release_conn(t, conn);
    }
    free_blocks(t);
    rb_slots_deinit(&t->slots);
    rb_list_remove(&t->at_net);
    free(t);
}

static bool sim_trim(struct rb_transport *base, uint32_t steps)
{
    return rb_pool_trim(&of(base)->slots.pool, steps);
}

static const struct rb_transport_ops sim_ops = {
    .name = "sim",
    .listen = sim_listen,
    .unlisten = sim_unlisten,
    .connect = sim_connect,
    .send = sim_send,
    .close = sim_close,
    .credit = sim_credit,
    .offer = sim_offer,
    .adopt = sim_adopt,
    .forget = sim_forget,
    .set_user = sim_set_user,
    .poll = sim_poll,
    .wake = sim_wake,
    .trim = sim_trim,
    .destroy = sim_destroy,
};

enum rb_err rb_sim_transport_create(struct rb_sim_net *net, uint32_t node, uint32_t index,
                                    struct rb_budget *budget, struct rb_transport **ret_transport)
{
    rb_assert(index < TRANSPORTS_MAX && rb_sim_find_transport(net, node, index) == NULL);
    struct rb_sim_transport *t = calloc(1, sizeof(*t));
    if (t == NULL) {
        return RB_ERR_MEMORY;
    }
    t->base.ops = &sim_ops;
    t->net = net;
    t->node = node;
    t->index = index;
    rb_list_init(&t->conns);
    rb_slots_init(&t->slots, budget, sizeof(struct rb_sim_conn));
    rb_list_append(&net->transports, &t->at_net);
    *ret_transport = &t->base;
    return RB_OK;
}

bool rb_sim_transport_woken(struct rb_transport *base)
{
    bool woken = of(base)->woken;
    of(base)->woken = false;
    return woken;
}

uint32_t rb_sim_transport_conn_count(struct rb_transport *base)
{
    return of(base)->slots.used_count;
}
