/* net_inside.h - the state of a simulated network, shared by its files.
 *
 *   peer or conn              cable                                     conn or peer
 *   backlog, send --take--> [ lane: chunks with a due time ] --due--> RECEIVED, rb_sim_peer_recv
 *                             at most window_bytes
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ringbus/bounds.h"
#include "base/list.h"
#include "sim/drivers/net.h"
#include "transport/slot.h"

#define RB_SIM_NEVER UINT64_MAX
#define RB_SIM_HELD (UINT64_MAX - 1) /* the link is cut: due when it is restored (net_link.c) */
#define RB_SIM_NO_NODE UINT32_MAX
#define RB_SIM_EPHEMERAL_PORT 40000

struct rb_sim_chunk {
    struct rb_sim_chunk *next;
    uint64_t due_ns;
    size_t at, len;
    uint8_t data[];
};

struct rb_sim_lane {
    struct rb_sim_chunk *first, *last;
    size_t used_bytes;    /* bytes in flight or not read yet */
    uint64_t last_due_ns; /* due time of the last chunk, for the order */
    uint64_t ready_ns;    /* no bytes are taken before this time: a short write */
    uint64_t end_ns;      /* the writer's orderly end arrives; RB_SIM_NEVER: still open */
    bool reader_gone;     /* bytes are dropped */
    struct rb_sim_link link;
};

/** lane[side] is read by the end on that side: 0 who connected, 1 who accepted. */
struct rb_sim_cable {
    struct rb_list at_net;
    struct rb_sim_lane lane[2];
    struct rb_sim_conn *conn[2];
    struct rb_sim_peer *peer; /* stands for conn[0] */
    uint8_t *backlog;         /* bytes sent by the peer and not taken by the network yet */
    size_t backlog_at, backlog_len, backlog_cap;
    uint32_t node, from_node; /* accepting node, connecting node; RB_SIM_NO_NODE: a peer */
    uint16_t port, from_port;
    uint64_t accept_ns; /* reaches the listener; RB_SIM_NEVER: done */
    uint64_t break_ns;
    bool broken, fault, refused, peer_ending;
};

struct rb_sim_peer {
    struct rb_sim_net *net;
    struct rb_sim_cable *cable;
    bool stalled;
};

struct rb_sim_sending {
    struct rb_slice slices[RB_SEND_SLICES_MAX];
    uint32_t count, index;
    size_t offset; /* in slices[index] */
    bool active, submitted, done;
    enum rb_err err;
    uint64_t done_ns;
};

/*  --ACCEPTED, CONNECTED--> announced --FAILED--> failed --close()-> closing --CLOSED--> released
 *                               `-------------------------close()------^ */
struct rb_sim_conn {
    struct rb_slot slot; /* first: rb_slots gives these */
    struct rb_list at_transport;
    struct rb_sim_transport *owner;
    struct rb_sim_cable *cable;
    struct rb_sim_conn *twin; /* the same end in another transport (transport.h, rule 9); or NULL */
    uint32_t side, listener;
    uint32_t overrun; /* RECEIVED events that may still come without credit */
    bool announced, noticed, failed, closing, credit;
    enum rb_err failed_err; /* RB_OK: an orderly end, sends still work */
    uint64_t closed_ns;
    struct rb_sim_sending send;
};

struct rb_sim_listener {
    struct rb_list at_net;
    struct rb_sim_transport *owner;
    uint32_t id;
    uint16_t port;
    bool spread;
    struct rb_placer placer;
};

struct rb_sim_block {
    struct rb_sim_block *next;
    uint8_t data[];
};

struct rb_sim_transport {
    struct rb_transport base; /* first */
    struct rb_sim_net *net;
    struct rb_list at_net;
    uint32_t node, index, next_listener, deal_next;
    uint32_t accept_failed_count, accept_failed_listener;
    bool woken;
    struct rb_slots slots;
    struct rb_list conns;
    struct rb_sim_block *blocks; /* bytes of the last batch */
    uint32_t event_count;
    struct rb_event events[RB_EVENTS_MAX];
};

struct rb_sim_net {
    struct rb_sim_net_options options;
    struct rb_env draw, entropy;
    uint64_t now_ns;
    uint16_t next_from_port;
    struct rb_list cables, transports, listeners;
    struct rb_sim_link links[RB_SIM_NODES_MAX][RB_SIM_NODES_MAX]; /* [from][to] */
};

static inline bool rb_sim_chance(struct rb_sim_net *net, uint32_t permille)
{
    return permille > 0 && rb_env_below(&net->draw, 1000) < permille;
}

/* net_link.c */
/** Arrival time of bytes that are put on the lane now. */
uint64_t rb_sim_arrival(struct rb_sim_net *net, const struct rb_sim_lane *lane);
/** Time for which `len` bytes occupy the lane; 0 without a limit, and while the link is cut. */
uint64_t rb_sim_transfer_ns(const struct rb_sim_lane *lane, size_t len);
/** True if a link of the cable is cut, in one direction or both. */
bool rb_sim_is_cut(const struct rb_sim_cable *cable);

/* net_lane.c */
/** Allocates memory or aborts, since the simulation cannot continue without its own state. */
void *rb_sim_take_memory(size_t bytes);
uint64_t rb_sim_draw_delay(struct rb_sim_net *net);
/** 1 .. len */
size_t rb_sim_draw_part(struct rb_sim_net *net, size_t len);
/** Copies bytes into the lane; decides here whether a delivery is split or the cable breaks. */
void rb_sim_put_bytes(struct rb_sim_net *net, struct rb_sim_cable *cable, struct rb_sim_lane *lane,
                      const uint8_t *bytes, size_t len);
void rb_sim_drop_chunks(struct rb_sim_lane *lane);
/** Drops bytes that have not arrived yet. */
void rb_sim_drop_flying(struct rb_sim_lane *lane, uint64_t now_ns);
bool rb_sim_lane_readable(const struct rb_sim_lane *lane, uint64_t now_ns);
/** Number of arrived bytes, at most `cap`. */
size_t rb_sim_lane_available(const struct rb_sim_lane *lane, uint64_t now_ns, size_t cap);
size_t rb_sim_lane_read(struct rb_sim_lane *lane, uint64_t now_ns, uint8_t *out, size_t cap);
/** True if all bytes and the writer's end were read. */
bool rb_sim_lane_ended(const struct rb_sim_lane *lane, uint64_t now_ns);
void rb_sim_end_lane(struct rb_sim_net *net, struct rb_sim_lane *lane);
size_t rb_sim_lane_room(const struct rb_sim_net *net, const struct rb_sim_lane *lane);

/* net_cable.c */
struct rb_sim_cable *rb_sim_open_cable(struct rb_sim_net *net, uint32_t from_node, uint32_t node,
                                       uint16_t port);
/** Frees a cable when both of its ends are gone (net_transport.c, invariant 5). */
void rb_sim_free_cable_unused(struct rb_sim_cable *cable);
void rb_sim_break_cable(struct rb_sim_net *net, struct rb_sim_cable *cable);
/** Moves bytes that the peer sent into the lane, as the window allows. */
void rb_sim_pump_peer(struct rb_sim_net *net, struct rb_sim_cable *cable);
/** Lets the network take bytes from a submitted send. */
void rb_sim_pump_conn(struct rb_sim_conn *conn);
void rb_sim_pump_cable(struct rb_sim_net *net, struct rb_sim_cable *cable);
struct rb_sim_listener *rb_sim_find_listener(struct rb_sim_net *net, uint32_t node, uint16_t port);
struct rb_sim_transport *rb_sim_find_transport(struct rb_sim_net *net, uint32_t node,
                                               uint32_t index);
struct rb_sim_conn *rb_sim_open_conn(struct rb_sim_transport *t, struct rb_sim_cable *cable,
                                     uint32_t side);
/** Handles everything that is due in virtual time (net_transport.c, invariant 3). */
void rb_sim_settle_net(struct rb_sim_net *net);
