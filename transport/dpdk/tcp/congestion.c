/* congestion.c - CUBIC with pacing, and with a tolerance for random loss.
 *
 * 1. A loss is no sign of congestion while the round trip shows no queue and less than 2 % of the
 *    bytes are lost, the rate that BBR version 3 accepts. A leaky bucket, `tolerated`, measures
 *    that rate. Without this, 1 % of loss would hold any distant connection at a dozen segments.
 * 2. The window shrinks once for all losses of a round trip.
 * 3. The window grows only while the sender uses half of it, and the curve's clock stands otherwise.
 */
#include "transport/dpdk/tcp/congestion.h"

#include <math.h>

#define CUBIC_C 0.4
#define CUBIC_BETA 0.7
#define RENO_ALPHA (3 * (1 - CUBIC_BETA) / (1 + CUBIC_BETA))
#define DELIVERED_PER_TOLERATED 50
#define TOLERATED_SEGMENTS_MAX 10
#define PACING_BURST_NS (2 * (uint64_t)RB_TCP_RTO_TICK_NS) /* timers fire a tick late at most */

void rb_tcp_congestion_init(struct rb_tcp_congestion *congestion, uint32_t segment_bytes)
{
    *congestion =
        (struct rb_tcp_congestion){ .window = RB_TCP_INITIAL_WINDOW_SEGMENTS * segment_bytes,
                                    .threshold = UINT32_MAX,
                                    .segment = segment_bytes,
                                    .tolerated = TOLERATED_SEGMENTS_MAX * segment_bytes,
                                    .peak_stale = true };
}

static bool in_slow_start(const struct rb_tcp_congestion *congestion)
{
    return congestion->window < congestion->threshold;
}

/* After an idle time the window says little about the path. Slow start leads back to most of it.
 * Source: RFC 5681, 4.1; RFC 2861 (the threshold). */
void rb_tcp_congestion_resume(struct rb_tcp_congestion *congestion, const struct rb_tcp_rtt *rtt,
                              uint64_t now_ns)
{
    /* Not `timeout_ns`, which the probes of a closed window double. */
    if (now_ns - congestion->grown_ns > rb_max(rb_tcp_rtt_patience(rtt), RB_TCP_RTO_MIN_NS)) {
        congestion->threshold = fmax(congestion->threshold, 0.75 * congestion->window);
        congestion->reno = fmin(congestion->reno, congestion->threshold);
        congestion->window =
            fmin(congestion->window, RB_TCP_INITIAL_WINDOW_SEGMENTS * congestion->segment);
    }
}

void rb_tcp_congestion_sent(struct rb_tcp_congestion *congestion,
                            const struct rb_tcp_sender_state *state, uint32_t bytes)
{
    if (congestion->peak_stale || state->pipe_bytes > congestion->peak) {
        congestion->peak = state->pipe_bytes;
        congestion->peak_end = state->unacknowledged.end;
        congestion->peak_stale = false;
    }
    if (state->rtt->smoothed_ns > PACING_BURST_NS) {
        const double gain = in_slow_start(congestion) ? 2 : 1.25;
        const double ns_per_byte = (double)state->rtt->smoothed_ns / (gain * congestion->window);
        const uint64_t burst_ns =
            rb_max((uint64_t)(ns_per_byte * RB_TCP_INITIAL_WINDOW_SEGMENTS * congestion->segment),
                   PACING_BURST_NS);
        const uint64_t earliest_ns = state->now_ns - rb_min(burst_ns, state->now_ns);
        congestion->depart_ns =
            rb_max(congestion->depart_ns, earliest_ns) + (uint64_t)(ns_per_byte * bytes);
    }
}

static void follow_curve(struct rb_tcp_congestion *congestion,
                         const struct rb_tcp_sender_state *state, uint32_t bytes)
{
    const uint64_t rtt_ns = state->rtt->smoothed_ns;
    const double window = congestion->window, share = bytes / window;
    congestion->seconds += (double)rb_min(state->now_ns - congestion->grown_ns, rtt_ns) / 1e9;
    const double ahead = congestion->seconds + (double)rtt_ns / 1e9;
    const double cubic =
        congestion->plateau + CUBIC_C * ahead * ahead * ahead * congestion->segment;
    const double target = fmin(fmax(cubic, window), 1.5 * window);
    const double alpha = congestion->reno < congestion->plateau ? RENO_ALPHA : 1;
    congestion->reno += alpha * share * congestion->segment;
    congestion->window = fmax(window + (target - window) * fmin(share, 1), congestion->reno);
}

void rb_tcp_congestion_delivered(struct rb_tcp_congestion *congestion,
                                 const struct rb_tcp_sender_state *state, uint32_t bytes)
{
    const uint32_t acknowledged = state->unacknowledged.begin;
    congestion->tolerated =
        (uint32_t)rb_min(congestion->tolerated + bytes / DELIVERED_PER_TOLERATED,
                         (uint64_t)TOLERATED_SEGMENTS_MAX * congestion->segment);
    congestion->recovering &= rb_tcp_before(acknowledged, congestion->recovery_end);
    congestion->peak_stale |= !rb_tcp_before(acknowledged, congestion->peak_end);
    if (congestion->window < 2.0 * congestion->peak) { /* invariant 3 */
        if (in_slow_start(congestion)) {
            congestion->window = fmin(congestion->window + bytes, congestion->threshold);
        } else if (!congestion->recovering) {
            follow_curve(congestion, state, bytes);
        }
    }
    congestion->grown_ns = state->now_ns;
}

/* Invariant 2. */
static void reduce(struct rb_tcp_congestion *congestion, const struct rb_tcp_sender_state *state)
{
    if (congestion->recovering) {
        return;
    }
    const double window = congestion->window;
    /* A connection that peaks lower each time leaves room for a new one (fast convergence). */
    congestion->plateau = window < congestion->plateau ? window * (1 + CUBIC_BETA) / 2 : window;
    congestion->threshold = fmax(window * CUBIC_BETA, 2.0 * congestion->segment);
    congestion->window = congestion->reno = congestion->threshold;
    congestion->seconds =
        cbrt((congestion->window - congestion->plateau) / congestion->segment / CUBIC_C);
    congestion->recovering = true;
    congestion->recovery_end = state->unacknowledged.end;
}

/* Invariant 1. */
void rb_tcp_congestion_lost(struct rb_tcp_congestion *congestion,
                            const struct rb_tcp_sender_state *state, uint32_t bytes)
{
    const struct rb_tcp_rtt *rtt = state->rtt;
    const bool queued = rb_min(rtt->smoothed_ns, rtt->latest_ns) > rtt->min_ns + rtt->min_ns / 4;
    if (queued || bytes > congestion->tolerated) {
        reduce(congestion, state);
    }
    congestion->tolerated -= (uint32_t)rb_min(bytes, congestion->tolerated);
}

void rb_tcp_congestion_timeout(struct rb_tcp_congestion *congestion,
                               const struct rb_tcp_sender_state *state)
{
    reduce(congestion, state);
    congestion->window = congestion->segment;
    congestion->recovery_end = state->unacknowledged.end;
}
