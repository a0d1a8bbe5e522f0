/* frame.h - parses the headers of a frame, handles its checksums, and joins TCP segments. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include <rte_ether.h>
#include <rte_ip.h>
#include <rte_mbuf.h>
#include <rte_tcp.h>

/** A frame, which may be a chain of buffers; its headers are in the first. */
struct dpdk_frame {
    struct rte_mbuf *first, *last;
    struct rte_ipv4_hdr *ip; /* NULL: no whole packet of IPv4 */
    struct rte_tcp_hdr *tcp; /* NULL: no whole, unfragmented segment */
    uint32_t header_bytes;   /* with `tcp`: of Ethernet, IP and TCP */
    uint32_t payload_bytes;
};

struct dpdk_frame rb_dpdk_frame_read(struct rte_mbuf *mbuf);
/** Verifies the IP and TCP checksums, unless the port did. False for a chain that is not TCP. */
bool rb_dpdk_frame_is_intact(const struct dpdk_frame *frame);
/**
 * Chains the payload of `next` to `frame`, without a copy, if it is the next segment of the same
 * connection with equal headers. Then `frame` owns the buffers of both, and its checksums are stale.
 */
bool rb_dpdk_frame_join(struct dpdk_frame *frame, const struct dpdk_frame *next);
/**
 * Makes the checksum of TCP, or with `offload` prepares it for the port. The port is to cut a chain
 * into segments with as much payload as its first buffer has.
 */
void rb_dpdk_frame_seal(const struct dpdk_frame *frame, bool offload);
