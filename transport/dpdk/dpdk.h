/* dpdk.h - transport driver over a DPDK port, with TCP in user space (docs/internals/transport.md).
 *
 *   shard's turn: poll -> frames from the port -> lwIP (raw API, no threads) -> events
 *                 send -> the sender (tcp/) -> frames to the port
 *
 * Each shard has a transport over the port, with a TCP stack of its own on its thread. A hash of a
 * connection's ends says which shard owns it (port/rss.h). The port is a card or a bond of
 * cards, and has an address of IPv4, of IPv6 or of both. A process has one port at a time.
 */
#pragma once

#include <stdint.h>

#include "ringbus/log.h"
#include "ringbus/mem.h"
#include "ringbus/network.h"
#include "transport/mux/mux.h"

#define RB_DPDK_WHY_MAX 512
#define RB_DPDK_EAL_MAX 64 /* arguments */
#define RB_DPDK_MTU_MAX 9000

enum rb_dpdk_idle {
    RB_DPDK_IDLE_ADAPTIVE, /* sleeps for longer and longer, up to idle_ns, while nothing arrives */
    RB_DPDK_IDLE_BUSY,     /* polls without a pause: lowest latency, a whole core */
};

struct rb_dpdk_options {
    const char *const *eal; /* EAL arguments without the program's name; borrowed during the call */
    uint32_t eal_count;
    const char *port; /* its name ("0000:01:00.0", "net_af_packet0"); NULL: the only one there is */
    enum rb_bond_mode bond;
    const char *const *bond_ports; /* with a bond: instead of `port` */
    uint32_t bond_port_count;
    struct rb_networks networks; /* a prefix of IPv6 has 64 bits or more */
    uint16_t vlan;               /* 0: frames have no tag */
    struct rb_log *log;          /* lent while the port is open; NULL: none */
    uint32_t shard_count;        /* 0: 1 */
    uint32_t queue_count; /* pairs, at most shard_count; 0: one per shard, or what the port has */
    bool no_offloads;     /* checksums and segments are made here, whatever the port can do */
    uint32_t mtu;         /* 0: the port's */
    uint32_t rx_descriptors, tx_descriptors; /* 0: 1024 each, or what the port can do */
    uint32_t mbufs;                          /* frames in memory; 0: by descriptors and shards */
    uint32_t window_bytes; /* to which receive window and send buffer may grow; 0: 8 MiB */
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
[[nodiscard]] enum rb_err rb_dpdk_open(const struct rb_dpdk_options *options,
                                       struct rb_dpdk_port **ret_port, char why[RB_DPDK_WHY_MAX]);
/** After its transports were destroyed. NULL is allowed. */
void rb_dpdk_close(struct rb_dpdk_port *port);
/** Its name, queues and offloads, for the log. */
const char *rb_dpdk_describe(const struct rb_dpdk_port *port);

struct rb_dpdk_capture_options {
    const char *path;         /* NULL: no capture */
    uint64_t file_bytes_max;  /* 0: 1 GiB */
    uint32_t frame_bytes_max; /* 0: whole frames */
};
/**
 * Ends the capture that runs, and begins one to a pcap file, which it overwrites. One thread at a
 * time, and no shard's: it waits for the disk. Errors: RB_ERR_IO, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_dpdk_capture(struct rb_dpdk_port *port,
                                          const struct rb_dpdk_capture_options *options,
                                          char why[RB_DPDK_WHY_MAX]);

/**
 * A shard's transport, on its thread, as every later call; a thread has one at a time. All that lwIP
 * allocates counts against `budget`. A listener of one shard accepts on all, under the same number;
 * only one shard may open and close listeners.
 * Errors: RB_ERR_MEMORY, RB_ERR_BUSY (the shard or the thread has one).
 */
[[nodiscard]] enum rb_err rb_dpdk_transport_create(struct rb_dpdk_port *port, uint32_t shard,
                                                   struct rb_budget *budget,
                                                   struct rb_transport **ret_transport);
/** The member for a mux, beside the kernel's transport, which serves disks and loopback. */
struct rb_mux_member rb_dpdk_member(struct rb_transport *t);

/** Of one shard. Shard 0 also counts what the port dropped, and has `mbufs_used`, the links and
 * the resets. */
void rb_dpdk_stats(const struct rb_transport *t, struct rb_port_stats *ret_stats);
