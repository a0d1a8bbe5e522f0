/* frame.h - parses the headers of a frame, handles its checksums, and joins TCP segments. */
#pragma once

#include <rte_ether.h>
#include <rte_ip.h>
#include <rte_mbuf.h>
#include <rte_tcp.h>

#include "transport/dpdk/packet.h"

/** A frame without a VLAN tag, which may be a chain of buffers; its headers are in the first. */
struct dpdk_frame {
    struct rte_mbuf *first, *last;
    struct dpdk_packet packet; /* family 0: no whole packet of IP */
    struct rte_tcp_hdr *tcp;   /* NULL: no whole, unfragmented segment */
    uint32_t header_bytes;     /* with `tcp`: of Ethernet, IP and TCP */
    uint32_t payload_bytes;
};

/** What the port does for the segments of one family of IP. */
struct dpdk_offloads {
    bool tcp_checksum;
    bool ip_checksum;    /* of the segments that it cuts */
    uint16_t joined_max; /* segments that it cuts from one frame; 0: it does not */
};

struct dpdk_frame rb_dpdk_frame_read(struct rte_mbuf *mbuf);
/** The bytes of the first buffer from the header of IP on. */
struct rb_slice rb_dpdk_frame_ip(const struct dpdk_frame *frame);
/**
 * True for what the stack can read: ARP and ICMP in one buffer, and TCP. Verifies the checksums of
 * IP and TCP, unless the port did.
 */
bool rb_dpdk_frame_is_intact(const struct dpdk_frame *frame);
/**
 * Chains the payload of `next` to `frame`, without a copy, if it is the next segment of the same
 * connection with equal headers. Then `frame` owns the buffers of both, and its checksums are stale.
 */
bool rb_dpdk_frame_join(struct dpdk_frame *frame, const struct dpdk_frame *next);
/**
 * Forbids routers to fragment a segment, and makes the checksums of IP and TCP or prepares them for
 * the port. The port is to cut a chain into segments with as much payload as its first buffer has.
 */
void rb_dpdk_frame_seal(const struct dpdk_frame *frame, struct dpdk_offloads offloads);
