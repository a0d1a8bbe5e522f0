/* rtt.h - a connection's round-trip time and retransmission timeout. Source: RFC 6298. */
#pragma once

#include <stdint.h>

#include "base/duration.h"
#include "base/number.h"

#define RB_TCP_RTO_MIN_NS ((uint64_t)RB_SECOND_NS) /* also the first */
#define RB_TCP_RTO_AFTER_REPEATED_SYN_NS (3 * (uint64_t)RB_SECOND_NS)
#define RB_TCP_RTO_MAX_NS (60 * (uint64_t)RB_SECOND_NS)
#define RB_TCP_RTO_TICK_NS 1000000U /* of the timers */

struct rb_tcp_rtt {
    uint64_t smoothed_ns; /* 0: there was no sample */
    uint64_t variation_ns, latest_ns, min_ns;
    uint64_t timeout_ns;
};

/** How long an acknowledgement may take; without RFC 6298's lower bound. */
static inline uint64_t rb_tcp_rtt_patience(const struct rb_tcp_rtt *rtt)
{
    return rtt->smoothed_ns + rb_max(4 * rtt->variation_ns, RB_TCP_RTO_TICK_NS);
}

static inline void rb_tcp_rtt_sample(struct rb_tcp_rtt *rtt, uint64_t sample_ns)
{
    if (rtt->smoothed_ns == 0) {
        rtt->smoothed_ns = rtt->min_ns = sample_ns;
        rtt->variation_ns = sample_ns / 2;
    } else {
        const uint64_t error_ns =
            rb_max(rtt->smoothed_ns, sample_ns) - rb_min(rtt->smoothed_ns, sample_ns);
        rtt->variation_ns = (3 * rtt->variation_ns + error_ns) / 4;
        rtt->smoothed_ns = (7 * rtt->smoothed_ns + sample_ns) / 8;
        rtt->min_ns = rb_min(rtt->min_ns, sample_ns);
    }
    rtt->latest_ns = sample_ns;
    rtt->timeout_ns =
        rb_min(rb_max(rb_tcp_rtt_patience(rtt), RB_TCP_RTO_MIN_NS), RB_TCP_RTO_MAX_NS);
}

/** The timeout after it has expired `count` times. */
static inline uint64_t rb_tcp_rto_backed_off(uint64_t timeout_ns, uint32_t count)
{
    return rb_min(timeout_ns << rb_min(count, 6), RB_TCP_RTO_MAX_NS);
}
