/* packet.h - reads the headers of IP, the options of TCP, and ICMP's "too big". Any bytes may come. */
#pragma once

#include "ringbus/slice.h"
#include "transport/dpdk/tcp/sender.h"

#define DPDK_NO_SCALE 15 /* of the window; 14 is the largest */

struct dpdk_packet {
    uint8_t family;                     /* 4 or 6; 0: no whole header */
    uint8_t protocol;                   /* 0 for a fragment */
    uint32_t header_bytes, total_bytes; /* total: as the header says */
    const uint8_t *source, *target;
};

/** The ends of a connection; ports in host order. */
struct dpdk_ends {
    const uint8_t *remote_ip;
    uint8_t family;
    uint16_t remote_port, local_port;
};

/** A router could not forward our segment at `seq`. */
struct dpdk_too_big {
    struct dpdk_ends ends;
    uint32_t seq, mtu;
};

struct dpdk_tcp_options {
    uint16_t mss; /* 0: none */
    uint8_t scale;
    bool selective, has_timestamp;
    uint32_t timestamp;
    uint32_t block_count;
    struct rb_tcp_range blocks[RB_TCP_SACK_BLOCKS_MAX];
};

static inline uint32_t dpdk_ip_bytes(uint8_t family)
{
    return family == 4 ? 4 : 16;
}

/** `bytes` begin with the header of IP, and may end before the packet does. */
struct dpdk_packet rb_dpdk_packet_read(struct rb_slice bytes);
/** Of a received segment, whose header of TCP is at `tcp`. */
struct dpdk_ends rb_dpdk_packet_ends(const struct dpdk_packet *packet, const uint8_t *tcp);
/** `packet` was read from `bytes`. */
bool rb_dpdk_packet_is_too_big(struct rb_slice bytes, const struct dpdk_packet *packet,
                               struct dpdk_too_big *ret_report);
/** `header`: a whole header of TCP. */
void rb_dpdk_packet_options(const uint8_t *header, struct dpdk_tcp_options *ret_options);
