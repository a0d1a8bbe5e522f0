/* hooks.h - functions of the driver that lwIP calls beside its callbacks. */
#pragma once

#include "lwip/err.h"
#include "lwip/ip_addr.h"

struct pbuf;
struct tcp_hdr;
struct tcp_pcb;

/** Unpredictable from outside, and growing with time for the same two ends. Source: RFC 6528. */
u32_t rb_lwip_first_sequence(const ip_addr_t *local_ip, u16_t local_port,
                             const ip_addr_t *remote_ip, u16_t remote_port);
/** Sees each segment that comes for a connection; the fixed part of `header` is in host order. */
err_t rb_lwip_on_arrival(struct tcp_pcb *pcb, const struct tcp_hdr *header,
                         const struct pbuf *data);
