/* path.h - the longest segment that gets through to the peer. Sizes are bytes of payload.
 * Source: RFC 1191 and RFC 8201 (by ICMP), RFC 4821 (by probes, where ICMP is filtered). */
#pragma once

#include "transport/dpdk/tcp/sequence.h"

struct rb_tcp_path {
    uint16_t mss;               /* in use */
    uint16_t full, base, least; /* as negotiated; at an MTU of 1,280; at the family's smallest */
    uint16_t high;              /* no longer segment is expected to get through */
    bool halves;                /* a probe of `high` has failed, so probes halve the distance */
    struct rb_tcp_range probe;  /* on its way, unless it is empty */
    uint64_t reopen_ns;         /* when `high` becomes `full` again */
};

/** `header_bytes`: of IP and TCP, with options. */
void rb_tcp_path_init(struct rb_tcp_path *path, uint32_t mss, uint32_t header_bytes, bool ipv6);
/** A router has refused a segment. False: `mss` is no less than the one in use. */
bool rb_tcp_path_narrow(struct rb_tcp_path *path, uint32_t mss, uint64_t now_ns);
/** `bytes` were not acknowledged in time; perhaps their segments were too long. */
void rb_tcp_path_timeout(struct rb_tcp_path *path, uint32_t bytes);
/** The length of the next probe; 0: none is due. */
uint32_t rb_tcp_path_probe_bytes(struct rb_tcp_path *path, uint64_t now_ns);
void rb_tcp_path_acknowledged(struct rb_tcp_path *path, uint32_t seq);
void rb_tcp_path_retransmitted(struct rb_tcp_path *path, struct rb_tcp_range range,
                               uint64_t now_ns);
