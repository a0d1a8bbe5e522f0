/* frame.h - the headers of a frame: checksums, and many segments of TCP as one. */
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
/** Checks the sums of IP and TCP, unless the port has. Only TCP may come as a chain. */
bool rb_dpdk_frame_is_intact(const struct dpdk_frame *frame);
/**
 * Appends the payload of `next` to `frame` if it continues that under equal headers; no byte is
 * copied. Then `frame` has the buffers of both, and its checksums are void.
 */
bool rb_dpdk_frame_join(struct dpdk_frame *frame, const struct dpdk_frame *next);
/**
 * Makes the checksum of TCP, or with `offload` prepares it for the port. The port is to cut a chain
 * into segments with as much payload as its first buffer has.
 */
void rb_dpdk_frame_seal(const struct dpdk_frame *frame, bool offload);
