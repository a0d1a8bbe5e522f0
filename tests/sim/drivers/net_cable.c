/* net_cable.c - cables between two ends: accepts connections, takes bytes from senders, breaks
 * cables. */
#include "sim/drivers/net_inside.h"

#include <stdlib.h>

#include "base/list.h"
#include "transport/slot.h"

/* ---- cables ---- */

struct rb_sim_cable *rb_sim_open_cable(struct rb_sim_net *net, uint32_t from_node, uint32_t node,
                                       uint16_t port)
{
    struct rb_sim_cable *cable = rb_sim_take_memory(sizeof(*cable));
    if (from_node < RB_SIM_NODES_MAX && node < RB_SIM_NODES_MAX) {
        cable->lane[0].link = net->links[node][from_node];
        cable->lane[1].link = net->links[from_node][node];
    }
    for (int side = 0; side < 2; side++) {
        cable->lane[side].end_ns = RB_SIM_NEVER;
    }
    cable->node = node;
    cable->from_node = from_node;
    cable->port = port;
    cable->from_port = net->next_from_port++;
    uint64_t accept_ns = rb_sim_arrival(net, &cable->lane[1]);
    cable->accept_ns = rb_sim_is_cut(cable) ? RB_SIM_HELD : accept_ns;
    cable->break_ns = RB_SIM_NEVER;
    rb_list_append(&net->cables, &cable->at_net);
    return cable;
}

void rb_sim_free_cable_unused(struct rb_sim_cable *cable)
{
    if (cable->conn[0] != NULL || cable->conn[1] != NULL || cable->peer != NULL ||
        (cable->accept_ns != RB_SIM_NEVER && !cable->broken)) {
        return;
    }
    rb_list_remove(&cable->at_net);
    rb_sim_drop_chunks(&cable->lane[0]);
    rb_sim_drop_chunks(&cable->lane[1]);
    free(cable->backlog);
    free(cable);
}

static void drop_backlog(struct rb_sim_cable *cable)
{
    cable->backlog_at = cable->backlog_len = 0;
}

void rb_sim_break_cable(struct rb_sim_net *net, struct rb_sim_cable *cable)
{
    if (cable->broken) {
        return;
    }
    cable->broken = true;
    for (int side = 0; side < 2; side++) {
        rb_sim_drop_flying(&cable->lane[side], net->now_ns);
        if (cable->conn[side] != NULL && rb_sim_chance(net, 500)) {
            rb_sim_drop_chunks(&cable->lane[side]); /* a reset may overtake unread bytes */
        }
    }
    drop_backlog(cable);
}

void rb_sim_pump_peer(struct rb_sim_net *net, struct rb_sim_cable *cable)
{
    struct rb_sim_lane *lane = &cable->lane[1];
    while (cable->backlog_at < cable->backlog_len) {
        size_t len = cable->backlog_len - cable->backlog_at;
        if (!lane->reader_gone) {
            size_t room = rb_sim_lane_room(net, lane);
            len = len < room ? len : room;
        }
        if (len == 0) {
            return;
        }
        rb_sim_put_bytes(net, cable, lane, cable->backlog + cable->backlog_at, len);
        cable->backlog_at += len;
    }
    drop_backlog(cable);
    if (cable->peer_ending && lane->end_ns == RB_SIM_NEVER) {
        rb_sim_end_lane(net, lane);
    }
}

/* ---- sends ---- */

static void finish_send(struct rb_sim_conn *conn, enum rb_err err)
{
    struct rb_sim_net *net = conn->owner->net;
    conn->send.done = true;
    conn->send.err = err;
    conn->send.done_ns = net->now_ns + (rb_sim_chance(net, 250) ? rb_sim_draw_delay(net) : 0);
}

static size_t sending_left(const struct rb_sim_sending *send)
{
    size_t left = 0;
    for (uint32_t i = send->index; i < send->count; i++) {
        left += send->slices[i].len;
    }
    return left - send->offset;
}

/** Takes at most `limit` bytes of the send; true when none is left. */
static bool take_sending(struct rb_sim_net *net, struct rb_sim_cable *cable,
                         struct rb_sim_lane *lane, struct rb_sim_sending *send, size_t limit)
{
    while (send->index < send->count) {
        struct rb_slice slice = send->slices[send->index];
        size_t len = slice.len - send->offset;
        if (len == 0) {
            send->index++;
            send->offset = 0;
            continue;
        }
        len = len < limit ? len : limit;
        if (len == 0) {
            return false;
        }
        rb_sim_put_bytes(net, cable, lane, slice.ptr + send->offset, len);
        send->offset += len;
        limit -= len;
    }
    return true;
}

void rb_sim_pump_conn(struct rb_sim_conn *conn)
{
    struct rb_sim_net *net = conn->owner->net;
    struct rb_sim_sending *send = &conn->send;
    struct rb_sim_cable *cable = conn->cable;
    if (!send->active || !send->submitted || send->done) {
        return;
    }
    if (cable->broken) {
        conn->noticed = true;
        finish_send(conn, RB_ERR_RESET);
        return;
    }
    struct rb_sim_lane *lane = &cable->lane[1 - conn->side];
    if (lane->reader_gone) {
        finish_send(conn, RB_OK);
        return;
    }
    if (net->now_ns < lane->ready_ns) {
        return;
    }
    size_t left = sending_left(send), room = rb_sim_lane_room(net, lane);
    size_t limit = left < room ? left : room;
    if (limit > 0 && rb_sim_chance(net, net->options.short_write_permille)) {
        limit = rb_sim_draw_part(net, limit);
        lane->ready_ns = net->now_ns + 1 + rb_sim_draw_delay(net);
    }
    if (take_sending(net, cable, lane, send, limit)) {
        finish_send(conn, RB_OK);
    }
}

void rb_sim_pump_cable(struct rb_sim_net *net, struct rb_sim_cable *cable)
{
    rb_sim_pump_peer(net, cable);
    for (int side = 0; side < 2; side++) {
        if (cable->conn[side] != NULL && !cable->conn[side]->closing) {
            rb_sim_pump_conn(cable->conn[side]);
        }
    }
}

/* ---- accepting ---- */

struct rb_sim_listener *rb_sim_find_listener(struct rb_sim_net *net, uint32_t node, uint16_t port)
{
    for (struct rb_list *at = net->listeners.next; at != &net->listeners; at = at->next) {
        struct rb_sim_listener *listener = RB_CONTAINER(at, struct rb_sim_listener, at_net);
        if (listener->owner->node == node && listener->port == port) {
            return listener;
        }
    }
    return NULL;
}

struct rb_sim_transport *rb_sim_find_transport(struct rb_sim_net *net, uint32_t node,
                                               uint32_t index)
{
    for (struct rb_list *at = net->transports.next; at != &net->transports; at = at->next) {
        struct rb_sim_transport *t = RB_CONTAINER(at, struct rb_sim_transport, at_net);
        if (t->node == node && t->index == index) {
            return t;
        }
    }
    return NULL;
}

/** The transports of a node in the order of their indexes, which have no gaps. */
static struct rb_sim_transport *deal_transport(struct rb_sim_net *net,
                                               struct rb_sim_listener *listener)
{
    struct rb_sim_transport *owner = listener->owner;
    if (!listener->spread) {
        return owner;
    }
    struct rb_sim_transport *t =
        rb_sim_find_transport(net, owner->node, rb_placer_ask(listener->placer));
    if (t != NULL) {
        return t;
    }
    t = rb_sim_find_transport(net, owner->node, owner->deal_next);
    if (t == NULL) {
        owner->deal_next = 0;
        t = rb_sim_find_transport(net, owner->node, 0);
    }
    owner->deal_next++;
    return t == NULL ? owner : t;
}

struct rb_sim_conn *rb_sim_open_conn(struct rb_sim_transport *t, struct rb_sim_cable *cable,
                                     uint32_t side)
{
    struct rb_sim_conn *conn = (struct rb_sim_conn *)rb_slots_acquire(&t->slots);
    if (conn == NULL) {
        return NULL;
    }
    conn->owner = t;
    conn->cable = cable;
    conn->side = side;
    conn->credit = true;
    cable->conn[side] = conn;
    rb_list_append(&t->conns, &conn->at_transport);
    return conn;
}

static void accept_cable(struct rb_sim_net *net, struct rb_sim_cable *cable)
{
    cable->accept_ns = RB_SIM_NEVER;
    struct rb_sim_listener *listener = rb_sim_find_listener(net, cable->node, cable->port);
    if (listener == NULL) {
        cable->refused = true;
        rb_sim_break_cable(net, cable);
        return;
    }
    struct rb_sim_transport *t = deal_transport(net, listener);
    struct rb_sim_conn *conn = rb_sim_open_conn(t, cable, 1);
    if (conn == NULL) {
        listener->owner->accept_failed_count++;
        listener->owner->accept_failed_listener = listener->id;
        rb_sim_break_cable(net, cable);
        return;
    }
    conn->listener = listener->id;
}

void rb_sim_settle_net(struct rb_sim_net *net)
{
    struct rb_list *next;
    for (struct rb_list *at = net->cables.next; at != &net->cables; at = next) {
        next = at->next;
        struct rb_sim_cable *cable = RB_CONTAINER(at, struct rb_sim_cable, at_net);
        if (!cable->broken && cable->accept_ns <= net->now_ns) {
            accept_cable(net, cable);
        }
        if (cable->break_ns <= net->now_ns) {
            rb_sim_break_cable(net, cable);
        }
        rb_sim_pump_cable(net, cable);
        rb_sim_free_cable_unused(cable);
    }
}
