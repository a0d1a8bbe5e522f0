/* net.c - the simulated network: its virtual time, and peers that tests control. */
#include "sim/drivers/net_inside.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "base/list.h"
#include "base/number.h"
#include "sim/drivers/net.h"

#define START_NS 1000000000ull         /* timers read a due time of 0 as "not armed" */
#define WALL_NS 1700000000000000000ull /* an arbitrary date */

/* ---- time ---- */

static uint64_t after(uint64_t due_ns, uint64_t now_ns)
{
    return due_ns > now_ns ? due_ns : RB_SIM_NEVER;
}

static uint64_t lane_due(const struct rb_sim_lane *lane, uint64_t now_ns)
{
    const struct rb_sim_chunk *chunk = lane->first;
    while (chunk != NULL && chunk->due_ns <= now_ns) {
        chunk = chunk->next;
    }
    uint64_t due = chunk == NULL ? RB_SIM_NEVER : chunk->due_ns;
    return lane->reader_gone ? RB_SIM_NEVER : rb_min(due, after(lane->end_ns, now_ns));
}

static uint64_t conn_due(const struct rb_sim_conn *conn, uint64_t now_ns)
{
    uint64_t due = RB_SIM_NEVER;
    if (conn->closing) {
        due = after(conn->closed_ns, now_ns);
    }
    if (conn->send.active && conn->send.done) {
        due = rb_min(due, after(conn->send.done_ns, now_ns));
    } else if (conn->send.active && conn->send.submitted) {
        due = rb_min(due, after(conn->cable->lane[1 - conn->side].ready_ns, now_ns));
    }
    return due;
}

static uint64_t cable_due(const struct rb_sim_cable *cable, uint64_t now_ns)
{
    uint64_t due = RB_SIM_NEVER;
    if (!cable->broken) {
        due = rb_min(cable->break_ns, cable->accept_ns);
        due = rb_min(due, lane_due(&cable->lane[0], now_ns));
        due = rb_min(due, lane_due(&cable->lane[1], now_ns));
    }
    for (int side = 0; side < 2; side++) {
        if (cable->conn[side] != NULL) {
            due = rb_min(due, conn_due(cable->conn[side], now_ns));
        }
    }
    return due;
}

uint64_t rb_sim_net_due(const struct rb_sim_net *net)
{
    uint64_t due = RB_SIM_NEVER;
    for (struct rb_list *at = net->cables.next; at != &net->cables; at = at->next) {
        due = rb_min(due, cable_due(RB_CONTAINER(at, struct rb_sim_cable, at_net), net->now_ns));
    }
    return due == RB_SIM_HELD ? RB_SIM_NEVER : due;
}

uint64_t rb_sim_net_advance(struct rb_sim_net *net, uint64_t limit_ns)
{
    return rb_sim_net_leap(net, rb_min(rb_sim_net_due(net) - net->now_ns, limit_ns));
}

uint64_t rb_sim_net_leap(struct rb_sim_net *net, uint64_t ns)
{
    net->now_ns += ns;
    rb_sim_settle_net(net);
    return net->now_ns;
}

uint64_t rb_sim_net_now(const struct rb_sim_net *net)
{
    return net->now_ns;
}

static uint64_t env_now(void *ctx)
{
    return ((struct rb_sim_net *)ctx)->now_ns;
}

static uint64_t env_wall(void *ctx)
{
    return WALL_NS + ((struct rb_sim_net *)ctx)->now_ns;
}

static void env_entropy(void *ctx, void *out, size_t len)
{
    struct rb_sim_net *net = ctx;
    uint8_t *at = out;
    for (size_t i = 0; i < len; i++) {
        at[i] = (uint8_t)(rb_env_random(&net->entropy) >> 32);
    }
}

void rb_sim_env_init(struct rb_env *env, struct rb_sim_net *net, uint64_t seed)
{
    *env = (struct rb_env){
        .now_ns = env_now, .wall_ns = env_wall, .entropy = env_entropy, .ctx = net
    };
    rb_env_seed(env, seed);
}

struct rb_addr rb_sim_addr(uint32_t node, uint16_t port)
{
    return (struct rb_addr){ .family = 4, .ip = { 10, 0, 0, (uint8_t)(node + 1) }, .port = port };
}

/* ---- peers ---- */

enum rb_err rb_sim_peer_connect(struct rb_sim_net *net, uint32_t node, uint16_t port,
                                struct rb_sim_peer **ret_peer)
{
    if (rb_sim_find_listener(net, node, port) == NULL) {
        return RB_ERR_ADDRESS;
    }
    struct rb_sim_peer *peer = rb_sim_take_memory(sizeof(*peer));
    peer->net = net;
    peer->cable = rb_sim_open_cable(net, RB_SIM_NO_NODE, node, port);
    peer->cable->peer = peer;
    rb_sim_settle_net(net);
    *ret_peer = peer;
    return RB_OK;
}

void rb_sim_peer_send(struct rb_sim_peer *peer, struct rb_slice bytes)
{
    struct rb_sim_cable *cable = peer->cable;
    if (cable->broken || bytes.len == 0) {
        return;
    }
    if (cable->backlog_len + bytes.len > cable->backlog_cap) {
        cable->backlog_cap = 2 * (cable->backlog_len + bytes.len);
        cable->backlog = realloc(cable->backlog, cable->backlog_cap);
        rb_assert(cable->backlog != NULL);
    }
    memcpy(cable->backlog + cable->backlog_len, bytes.ptr, bytes.len);
    cable->backlog_len += bytes.len;
    rb_sim_pump_peer(peer->net, cable);
}

size_t rb_sim_peer_recv(struct rb_sim_peer *peer, void *out, size_t cap)
{
    if (peer->stalled) {
        return 0;
    }
    struct rb_sim_cable *cable = peer->cable;
    size_t len = rb_sim_lane_read(&cable->lane[0], peer->net->now_ns, out, cap);
    if (len > 0) {
        rb_sim_pump_cable(peer->net, cable);
    }
    return len;
}

void rb_sim_peer_stall(struct rb_sim_peer *peer, bool stalled)
{
    peer->stalled = stalled;
}

bool rb_sim_peer_ended(const struct rb_sim_peer *peer)
{
    const struct rb_sim_cable *cable = peer->cable;
    if (cable->broken) {
        return cable->lane[0].first == NULL;
    }
    return rb_sim_lane_ended(&cable->lane[0], peer->net->now_ns);
}

bool rb_sim_peer_broken(const struct rb_sim_peer *peer)
{
    return peer->cable->broken && peer->cable->fault;
}

void rb_sim_peer_close(struct rb_sim_peer *peer, bool reset)
{
    struct rb_sim_net *net = peer->net;
    struct rb_sim_cable *cable = peer->cable;
    cable->peer = NULL;
    cable->lane[0].reader_gone = true;
    rb_sim_drop_chunks(&cable->lane[0]);
    if (reset) {
        cable->break_ns = rb_min(cable->break_ns, net->now_ns + rb_sim_draw_delay(net));
        if (cable->accept_ns != RB_SIM_NEVER || cable->break_ns <= net->now_ns) {
            rb_sim_break_cable(net, cable);
        }
    } else {
        cable->peer_ending = true;
    }
    rb_sim_pump_cable(net, cable);
    rb_sim_free_cable_unused(cable);
    free(peer);
}

/* ---- the net ---- */

enum rb_err rb_sim_net_create(const struct rb_sim_net_options *options, struct rb_sim_net **ret_net)
{
    if (options->delay_min_ns > options->delay_max_ns || options->window_bytes == 0 ||
        options->recv_bytes_max == 0) {
        return RB_ERR_INVALID;
    }
    struct rb_sim_net *net = calloc(1, sizeof(*net));
    if (net == NULL) {
        return RB_ERR_MEMORY;
    }
    net->options = *options;
    net->now_ns = START_NS;
    net->next_from_port = RB_SIM_EPHEMERAL_PORT;
    rb_list_init(&net->cables);
    rb_list_init(&net->transports);
    rb_list_init(&net->listeners);
    rb_env_seed(&net->draw, options->seed);
    rb_env_seed(&net->entropy, ~options->seed);
    *ret_net = net;
    return RB_OK;
}

void rb_sim_net_destroy(struct rb_sim_net *net)
{
    rb_assert(rb_list_empty(&net->transports) && rb_list_empty(&net->listeners));
    struct rb_list *next;
    for (struct rb_list *at = net->cables.next; at != &net->cables; at = next) {
        next = at->next;
        struct rb_sim_cable *cable = RB_CONTAINER(at, struct rb_sim_cable, at_net);
        rb_assert(cable->peer == NULL);
        cable->accept_ns = RB_SIM_NEVER;
        rb_sim_free_cable_unused(cable);
    }
    free(net);
}
