/* congestion.h - how many bytes a connection may have on their way, and how fast they may leave.
 * Source: RFC 9438 (CUBIC), RFC 6928 (initial window); docs/internals/transport.md. */
#pragma once

#include "transport/dpdk/tcp/rtt.h"
#include "transport/dpdk/tcp/sequence.h"

#define RB_TCP_INITIAL_WINDOW_SEGMENTS 10

/** Sizes in bytes. */
struct rb_tcp_congestion {
    double window, threshold; /* cwnd and ssthresh */
    double plateau, reno;     /* W_max and W_est */
    double seconds;           /* since the curve's plateau (t - K); negative before it */
    uint64_t grown_ns;        /* the last delivery, which may have advanced `seconds` */
    uint64_t depart_ns;       /* pacing: the next segment leaves no earlier */
    uint32_t segment;
    uint32_t tolerated;          /* losses that still count as noise */
    uint32_t peak, peak_end;     /* the most on their way, until `peak_end` is acknowledged */
    uint32_t recovery_end;       /* losses before it belong to the last reduction */
    bool recovering, peak_stale; /* `recovery_end` is not acknowledged; `peak_end` is */
};

/** The sender's state at an event. */
struct rb_tcp_sender_state {
    uint64_t now_ns;
    const struct rb_tcp_rtt *rtt;
    struct rb_tcp_range unacknowledged;
    uint32_t pipe_bytes;
};

void rb_tcp_congestion_init(struct rb_tcp_congestion *congestion, uint32_t segment_bytes);
/** Before new bytes leave while none is unacknowledged. */
void rb_tcp_congestion_resume(struct rb_tcp_congestion *congestion, const struct rb_tcp_rtt *rtt,
                              uint64_t now_ns);
void rb_tcp_congestion_sent(struct rb_tcp_congestion *congestion,
                            const struct rb_tcp_sender_state *state, uint32_t bytes);
void rb_tcp_congestion_delivered(struct rb_tcp_congestion *congestion,
                                 const struct rb_tcp_sender_state *state, uint32_t bytes);
void rb_tcp_congestion_lost(struct rb_tcp_congestion *congestion,
                            const struct rb_tcp_sender_state *state, uint32_t bytes);
void rb_tcp_congestion_timeout(struct rb_tcp_congestion *congestion,
                               const struct rb_tcp_sender_state *state);
