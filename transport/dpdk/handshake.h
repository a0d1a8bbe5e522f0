/* handshake.h - connections before they are established: their number and their timers. */
#pragma once

#include "transport/dpdk/stack.h"

/** A received segment. */
struct dpdk_arrival {
    struct dpdk_packet packet;
    struct dpdk_ends ends;
    const struct tcp_hdr *tcp; /* whole, in network order */
    const uint8_t *source_mac;
};

void rb_dpdk_handshakes_start(uint32_t shard_count);
/** For each listener. */
void rb_dpdk_handshake_listen(struct tcp_pcb *listener);
/** For a pcb that has sent its SYN. */
void rb_dpdk_handshake_begin(struct tcp_pcb *pcb);
/** Returns how long the handshake took; 0: that is unknown. */
uint64_t rb_dpdk_handshake_end(struct tcp_pcb *pcb);
/** Before and after lwIP gets a segment, in its bucket. */
void rb_dpdk_handshake_before(const struct dpdk_arrival *arrival);
void rb_dpdk_handshake_after(void);
/** Each slow tick. True: the peer has not completed its handshake in time, and `pcb` is freed. */
bool rb_dpdk_handshake_expire(struct tcp_pcb *pcb);
uint64_t rb_dpdk_handshake_cookie_count(void);
