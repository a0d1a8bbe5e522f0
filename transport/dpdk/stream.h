/* stream.h - an established connection: lwIP's pcb receives, and a sender (tcp/sender.h) sends.
 *
 * A stream belongs to its pcb and is freed with it, so it outlives its owner's close. It calls the
 * pcb's `sent` callback when it has room for bytes. */
#pragma once

#include "transport/dpdk/stack.h"

void rb_dpdk_streams_start(const struct dpdk_port_view *view, struct rb_budget *budget);
/** Every pcb is gone. */
void rb_dpdk_streams_stop(void);
/** Runs timers, and lets the streams send that have a reason to. */
void rb_dpdk_streams_run(uint64_t now_ns);
/** Chunks and flights in use. */
uint32_t rb_dpdk_streams_count(uint64_t *ret_retransmit_count);

/** In lwIP's callback for the end of the handshake. False: there is no memory. */
bool rb_dpdk_stream_open(struct tcp_pcb *pcb);
/** Copies as many bytes as it has room for, and returns that number. In the `sent` callback. */
size_t rb_dpdk_stream_append(struct tcp_pcb *pcb, struct rb_slice bytes);
/** Asks for bytes and sends them, now. */
void rb_dpdk_stream_push(struct tcp_pcb *pcb);
/** Sends a FIN after its bytes. `orphan`: nobody reads any more, and the owner forgets the pcb. */
void rb_dpdk_stream_shut(struct tcp_pcb *pcb, bool orphan);
/** The owner has read so many bytes: the window opens, and grows if it limits the peer. */
void rb_dpdk_stream_read(struct tcp_pcb *pcb, size_t bytes);
void rb_dpdk_stream_narrow(struct tcp_pcb *pcb, const struct dpdk_too_big *report);
/** For lwIP's own retransmissions, of SYN and FIN. Any pcb but a listener. */
uint64_t rb_dpdk_stream_timeout_ns(const struct tcp_pcb *pcb);
