/* dpdk.h - transport driver over a DPDK port, with TCP in user space (docs/internals/transport.md).
 *
 *   shard's turn: poll -> frames from the port -> lwIP (raw API, no threads) -> events
 *                 send -> lwIP -> frames to the port
 *
 * Each shard has a transport over the port, with a TCP stack of its own on its thread. A hash of a
 * connection's ends says which shard owns it (rss.h). The port has one IPv4 address, given by the
 * configuration, and answers ARP and ICMP echo. A process has one port at a time.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/mem.h"
#include "ringbus/transport.h"
#include "transport/mux/mux.h"

#define RB_DPDK_WHY_MAX 512
#define RB_DPDK_EAL_MAX 64 /* arguments */

enum rb_dpdk_idle {
    RB_DPDK_IDLE_ADAPTIVE, /* sleeps for longer and longer, up to idle_ns, while nothing arrives */
    RB_DPDK_IDLE_BUSY,     /* polls without a pause: lowest latency, a whole core */
};

struct rb_dpdk_options {
    const char *const *eal; /* EAL arguments without the program's name; borrowed during the call */
    uint32_t eal_count;
    const char *port; /* its name ("0000:01:00.0", "net_af_packet0"); NULL: the only one there is */
    struct rb_addr address; /* IPv4; the port number is not looked at */
    uint8_t prefix;         /* bits of the network, 1 .. 32 */
    struct rb_addr gateway; /* family 0: none */
    uint32_t shard_count;   /* 0: 1 */
    uint32_t queue_count;   /* pairs, at most shard_count; 0: one per shard, or what the port has */
    bool no_offloads;       /* checksums and segments are made here, whatever the port can do */
    uint32_t mtu;           /* 0: the port's */
    uint32_t rx_descriptors, tx_descriptors; /* 0: 1024 each, or what the port can do */
    uint32_t mbufs;                          /* frames in memory; 0: by descriptors and window */
    uint32_t window_bytes; /* receive window and send buffer of a connection; 0: 256 KiB */
    uint32_t conns_max;    /* of all shards; 0: 65,536 */
    enum rb_dpdk_idle idle;
    uint64_t idle_ns; /* longest sleep of the adaptive kind; 0: 100 us */
    /** For tests only: so many of 100 frames are lost, each way, as in a bad network. */
    uint32_t drop_percent;
};

struct rb_dpdk_port;
/**
 * Starts DPDK's environment (once per process: a later port must come with the same EAL arguments)
 * and the port. Any thread, before the shards start. `why` names the fault and a remedy, with the
 * words of DPDK's log. With "--log-level" among the arguments that log goes to stderr instead.
 * Errors: RB_ERR_INVALID (arguments, address), RB_ERR_MISSING (no such port), RB_ERR_MEMORY (huge
 * pages), RB_ERR_IN_USE (another port is open, or DPDK runs with other arguments), RB_ERR_IO,
 * RB_ERR_UNSUPPORTED (a build without DPDK).
 */
RB_MUST_CHECK enum rb_err rb_dpdk_open(const struct rb_dpdk_options *options,
                                       struct rb_dpdk_port **ret_port, char why[RB_DPDK_WHY_MAX]);
/** After its transports were destroyed. NULL is allowed. */
void rb_dpdk_close(struct rb_dpdk_port *port);
/** Its name, queues and offloads, for the log. */
const char *rb_dpdk_describe(const struct rb_dpdk_port *port);

/**
 * A shard's transport, on its thread, as every later call; a thread has one at a time. All that lwIP
 * allocates counts against `budget`. A listener of one shard accepts on all, under the same number;
 * only one shard may open and close listeners.
 * Errors: RB_ERR_MEMORY, RB_ERR_BUSY (the shard or the thread has one).
 */
RB_MUST_CHECK enum rb_err rb_dpdk_transport_create(struct rb_dpdk_port *port, uint32_t shard,
                                                   struct rb_budget *budget,
                                                   struct rb_transport **ret_transport);
/** The member for a mux, beside the kernel's transport, which serves disks and loopback. */
struct rb_mux_member rb_dpdk_member(struct rb_transport *t);

/** Of one shard. Shard 0 also counts what the port dropped, and has `mbufs_used`. */
struct rb_dpdk_stats {
    uint64_t frames_in, frames_out;
    uint64_t frames_handed;  /* of frames_in: to the shard that owns their connection */
    uint64_t frames_dropped; /* by the port, for want of memory, for a wrong checksum */
    uint64_t bytes_in, bytes_out;
    uint64_t polls, polls_empty; /* empty: without an event */
    uint32_t conns;
    /** In use now: frames (also those in the port's rings), lwIP's packets, and segments that are
     *  not acknowledged. Without connections the last two are 0. */
    uint32_t mbufs_used, pbufs_used, segments_used;
    uint64_t retransmits;
};
void rb_dpdk_stats(const struct rb_transport *t, struct rb_dpdk_stats *ret_stats);
