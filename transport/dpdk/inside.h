/* inside.h - shared by the files of the DPDK driver only.
 *
 *   transport.c  the turn          conn.c   connections -> events     listen.c  listeners, connect
 *   stack.c      lwIP's world: time, lists of connections             sack.c    lost segments
 *   memory.c     lwIP's memory     queue.c  a shard's frames          rss.c     a frame's owner
 *   frame.c      checksums, joined segments                           port.c    the port's set-up
 *   eal.c        DPDK's environment                 absent.c  instead of all that, without DPDK
 *
 * Only queue.c, frame.c, port.c and eal.c see DPDK's headers, only the others see lwIP's. */
#pragma once

#include <stdatomic.h>

#include "ringbus/env.h"
#include "transport/dpdk/dpdk.h"
#include "transport/dpdk/rss.h"

#define DPDK_LISTENERS_MAX 8
#define DPDK_BURST 32       /* frames taken from or given to the port at once */
#define DPDK_TX_QUEUE 512   /* frames that wait for the port */
#define DPDK_WRAP_BYTES 64  /* room beside each buffer for lwIP's description of it */
#define DPDK_ETHER_BYTES 14 /* header of a frame */

/* ---- eal.c ---- */

/* Once per process; later calls ask for the same arguments. See rb_dpdk_open for errors and
 * `why`. */
enum rb_err rb_dpdk_eal_start(const struct rb_dpdk_options *options, char why[RB_DPDK_WHY_MAX]);
/* Appends what DPDK has written since rb_dpdk_eal_listen, on one line. */
void rb_dpdk_eal_listen(void);
void rb_dpdk_eal_quote(char why[RB_DPDK_WHY_MAX]);

/* ---- port.c ---- */

/* Properties of the port that the stacks need. */
struct dpdk_port_view {
    struct rb_addr address, gateway;
    uint8_t prefix, mac[6];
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
};

const struct dpdk_port_view *rb_dpdk_port_view(const struct rb_dpdk_port *port);
struct dpdk_shared *rb_dpdk_port_shared(struct rb_dpdk_port *port);
/* Whether the cable is in. Ports that cannot tell say yes. On the thread of shard 0. */
bool rb_dpdk_port_has_link(const struct rb_dpdk_port *port);

/* ---- queue.c: on the shard's thread ---- */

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
/* Room for a frame of `len` bytes; NULL when the port is behind or memory is short. */
uint8_t *rb_dpdk_queue_begin(struct dpdk_queue *queue, uint32_t len);
/* Queues the frame that was begun, with its checksum of TCP. */
void rb_dpdk_queue_commit(struct dpdk_queue *queue);
/* Gives the port what it takes; true when nothing is left. */
bool rb_dpdk_queue_flush(struct dpdk_queue *queue);
/* Sets the counters of frames, and the others to 0. */
void rb_dpdk_queue_count(const struct dpdk_queue *queue, struct rb_dpdk_stats *ret_stats);
