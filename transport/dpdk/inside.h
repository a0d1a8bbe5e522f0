/* inside.h - shared by the files of the DPDK driver only.
 *
 *   transport.c  the turn         conn.c       connections -> events    listen.c   listeners, connect
 *   stack.c      lwIP's world     handshake.c  half-open connections    cookie.c   SYN cookies
 *   interface.c  neighbours       stream.c     lwIP and the sender      packet.c   reads headers
 *   tcp/         the sender       port/        all that calls DPDK      absent.c   without DPDK
 *   memory.c     lwIP's memory
 *
 * Only port/ sees DPDK's headers, and only the files beside this one see lwIP's. */
#pragma once

#include <stdatomic.h>

#include "ringbus/env.h"
#include "transport/dpdk/dpdk.h"
#include "transport/dpdk/port/rss.h"

#define DPDK_LISTENERS_MAX 8
#define DPDK_BURST 32       /* frames taken from or given to the port at once */
#define DPDK_TX_QUEUE 512   /* frames that wait for the port */
#define DPDK_WRAP_BYTES 64  /* room beside each buffer for lwIP's description of it */
#define DPDK_ETHER_BYTES 14 /* header of a frame */

/* ---- port/open.c ---- */

/* Properties of the port that the stacks need. */
struct dpdk_port_view {
    struct rb_networks networks;
    uint8_t mac[6];
    uint16_t mtu;
    uint32_t window_bytes, conns_max;
    uint32_t kept_max; /* buffers that may wait for their readers, on each shard */
    enum rb_dpdk_idle idle;
    uint64_t idle_ns;
    struct rb_rss rss;
};

/* What the transports of all shards change. */
struct dpdk_shared {
    _Atomic uint32_t listeners[DPDK_LISTENERS_MAX]; /* listen.c */
    _Atomic uint32_t conn_count;
    _Atomic uint32_t link_epoch; /* grows when a link or a card has come or gone */
    _Atomic uint64_t claimant;   /* hardware address of a host that advertises our IPv6 address */
    atomic_bool duplicate;       /* that address is not ours to use (interface.c) */
};

const struct dpdk_port_view *rb_dpdk_port_view(const struct rb_dpdk_port *port);
struct rb_log *rb_dpdk_port_log(const struct rb_dpdk_port *port);
struct dpdk_shared *rb_dpdk_port_shared(struct rb_dpdk_port *port);

/* ---- port/receive.c and port/transmit.c: on the shard's thread ---- */

struct dpdk_queue;
struct rte_mbuf;

/* One buffer of a received frame. `wrap` are DPDK_WRAP_BYTES that live as long as the buffer. */
struct dpdk_buffer {
    struct rte_mbuf *next; /* of the same frame */
    void *wrap;
    uint8_t *bytes;
    uint16_t len, frame_len; /* frame_len: of the first buffer only */
};

/* NULL when the shard has a transport already. */
struct dpdk_queue *rb_dpdk_queue_attach(struct rb_dpdk_port *port, uint32_t shard);
void rb_dpdk_queue_detach(struct dpdk_queue *queue);
/* Gives frames that are this shard's, and whose checksums are right. `ret_seen_count` includes all
 * others; from DPDK_BURST on, more may wait. */
uint32_t rb_dpdk_queue_receive(struct dpdk_queue *queue, struct rte_mbuf *mbufs[2 * DPDK_BURST],
                               uint32_t *ret_seen_count);
struct dpdk_buffer rb_dpdk_buffer(struct rte_mbuf *mbuf);
void rb_dpdk_buffer_release(struct rte_mbuf *mbuf);
/* For a segment with data. Some room is kept for all other frames. */
bool rb_dpdk_queue_has_room(struct dpdk_queue *queue);
/* Room for a frame of `len` bytes; NULL when the port is behind or memory is short. */
uint8_t *rb_dpdk_queue_begin(struct dpdk_queue *queue, uint32_t len);
/* Queues the frame that was begun, with its checksums. */
void rb_dpdk_queue_commit(struct dpdk_queue *queue);
/* Gives the port what it takes; true when nothing is left. */
bool rb_dpdk_queue_flush(struct dpdk_queue *queue);
/* Several times in 100 ms. */
void rb_dpdk_queue_tick(struct dpdk_queue *queue, uint64_t now_ns);
/* Sets the counters of frames, and the others to 0. */
void rb_dpdk_queue_count(const struct dpdk_queue *queue, struct rb_port_stats *ret_stats);
