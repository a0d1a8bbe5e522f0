/* port.h - the port and each shard's side of it, for port.c and queue.c. */
#pragma once

#include <rte_ring.h>

#include "transport/dpdk/frame.h"
#include "transport/dpdk/inside.h"

/* A shard's state. Other shards touch only `inbox` and `tx_taken`. */
struct dpdk_queue {
    /* The lock of the port's transmit queue with this shard's number. */
    _Alignas(RTE_CACHE_LINE_SIZE) atomic_bool tx_taken;
    atomic_bool attached;
    struct rte_ring *inbox; /* frames from other shards */

    _Alignas(RTE_CACHE_LINE_SIZE) struct rb_dpdk_port *port;
    uint32_t shard;
    struct rb_dpdk_stats counts;
    struct rte_mbuf *begun;
    struct dpdk_frame open; /* the last of `tx` while segments may join it; else `first` is NULL */
    uint32_t tx_count;
    struct rte_mbuf *tx[DPDK_TX_QUEUE];
    struct rb_env draw; /* for drop_percent */
};

/* Constant while the port is open, but for `shared` and `queues`. */
struct rb_dpdk_port {
    uint16_t number, queue_count;
    bool offload;        /* the port makes the checksums of TCP */
    uint16_t joined_max; /* segments that the port cuts from one frame; 0: it does not */
    uint32_t drop_percent;
    struct rte_mempool *pool;
    struct dpdk_port_view view;
    char description[RB_DPDK_WHY_MAX];
    struct dpdk_shared shared;
    struct dpdk_queue queues[];
};
