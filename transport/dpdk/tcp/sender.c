/* sender.c - joins buffer, scoreboard, congestion window and path.
 *
 *   acknowledged | unacknowledged: flights and gaps | unsent | buffer.end
 *
 * 1. Lost bytes leave before new ones. They are cut into segments anew, so a narrower path needs
 *    no work on the buffer.
 * 2. Three timers find losses. RACK's marks a flight that later ones have overtaken. The probe
 *    timer repeats the last segment, whose acknowledgement shows what is missing (RFC 8985); as in
 *    QUIC it doubles and fires again. The timeout of RFC 6298 starts anew with one segment.
 * 3. While the peer's window is closed, probe timer and timeout send window probes instead, and a
 *    peer that answers them is not gone.
 */
#include "transport/dpdk/tcp/sender.h"

#include "ringbus/check.h"

#define FLIGHTS_PER_SLAB 256
#define FLIGHTS_PER_RTT 256 /* at most, so that many small sends do not fill the scoreboard */
#define DUPLICATES_FOR_LOSS 3
#define PROBE_MIN_NS 10000000U
#define DELAYED_ACK_NS 200000000U
#define SEGMENTS_BEHIND_PATH_PROBE 3 /* their acknowledgements show that it is lost */

void rb_tcp_sender_pools_init(struct rb_tcp_sender_pools *pools, struct rb_budget *budget)
{
    rb_tcp_chunk_pools_init(&pools->chunks, budget);
    rb_pool_init(&pools->flights, budget, sizeof(struct rb_tcp_flight), FLIGHTS_PER_SLAB);
}

void rb_tcp_sender_pools_deinit(struct rb_tcp_sender_pools *pools)
{
    rb_tcp_chunk_pools_deinit(&pools->chunks);
    rb_pool_deinit(&pools->flights);
}

void rb_tcp_sender_init(struct rb_tcp_sender *sender, struct rb_tcp_sender_pools *pools,
                        const struct rb_tcp_sender_options *options)
{
    rb_assert(options->mss > 0 && options->mss <= RB_TCP_SEGMENT_BYTES_MAX);
    *sender = (struct rb_tcp_sender){
        .pools = pools,
        .buffer.end = options->first_seq,
        .flights.pool = &pools->flights,
        .rtt.timeout_ns =
            options->syn_repeated ? RB_TCP_RTO_AFTER_REPEATED_SYN_NS : RB_TCP_RTO_MIN_NS,
        .unacknowledged = { options->first_seq, options->first_seq },
        .window_end = options->first_seq + options->peer_window_bytes,
        .window_seq = options->peer_seq,
        .buffer_bytes_max = options->buffer_bytes_max,
        .reorder_eighths = 1,
        .selective = options->selective,
    };
    rb_tcp_congestion_init(&sender->congestion, options->mss);
    rb_tcp_path_init(&sender->path, options->mss, options->header_bytes, options->ipv6);
    if (options->rtt_ns > 0 && !options->syn_repeated) {
        rb_tcp_rtt_sample(&sender->rtt, options->rtt_ns);
    }
}

void rb_tcp_sender_deinit(struct rb_tcp_sender *sender)
{
    rb_tcp_flights_reset(&sender->flights, (struct rb_tcp_range){ 0 });
    rb_tcp_buffer_release(&sender->buffer, &sender->pools->chunks, sender->buffer.end);
}

static struct rb_tcp_sender_state state_of(const struct rb_tcp_sender *sender, uint64_t now_ns)
{
    return (struct rb_tcp_sender_state){ now_ns, &sender->rtt, sender->unacknowledged,
                                         sender->flights.pipe_bytes };
}

static uint32_t unacknowledged_bytes(const struct rb_tcp_sender *sender)
{
    return sender->unacknowledged.end - sender->unacknowledged.begin;
}

static bool is_window_closed(const struct rb_tcp_sender *sender)
{
    return sender->window_end == sender->unacknowledged.begin;
}

/* ---- timers ---- */

static void arm_probe(struct rb_tcp_sender *sender, uint64_t now_ns)
{
    const struct rb_tcp_rtt *rtt = &sender->rtt;
    const bool lone = sender->flights.pipe_bytes <= sender->path.mss;
    const uint64_t wait_ns =
        rb_max(rb_max(2 * rtt->smoothed_ns, rb_tcp_rtt_patience(rtt)), PROBE_MIN_NS) +
        (lone ? DELAYED_ACK_NS : 0);
    const bool waits = rtt->smoothed_ns == 0 || sender->timeout_count > 0;
    sender->probe_ns = waits ? 0 : now_ns + (wait_ns << sender->probe_count);
}

static void restart_timers(struct rb_tcp_sender *sender, uint64_t now_ns)
{
    if (rb_tcp_sender_is_done(sender)) {
        sender->timeout_ns = sender->probe_ns = 0;
    } else {
        sender->timeout_ns = now_ns + sender->rtt.timeout_ns;
        arm_probe(sender, now_ns);
    }
}

uint64_t rb_tcp_sender_deadline(const struct rb_tcp_sender *sender)
{
    const uint64_t deadlines[] = { sender->timeout_ns, sender->probe_ns, sender->reorder_ns,
                                   sender->paced ? sender->congestion.depart_ns : 0 };
    uint64_t first_ns = UINT64_MAX;
    for (size_t i = 0; i < sizeof(deadlines) / sizeof(deadlines[0]); i++) {
        first_ns = deadlines[i] == 0 ? first_ns : rb_min(first_ns, deadlines[i]);
    }
    return first_ns;
}

/* ---- losses ---- */

/* The scoreboard had `before` lost bytes, and may have more now. */
static void count_losses(struct rb_tcp_sender *sender, uint64_t now_ns, uint32_t before)
{
    const uint32_t bytes = sender->flights.lost_bytes - before;
    const struct rb_tcp_range *probe = &sender->path.probe;
    if (bytes > probe->end - probe->begin) { /* a probe of the path is expected to get lost */
        const struct rb_tcp_sender_state state = state_of(sender, now_ns);
        rb_tcp_congestion_lost(&sender->congestion, &state, bytes);
    }
    sender->urgent |= bytes > 0 && before == 0;
}

static void detect_losses(struct rb_tcp_sender *sender, uint64_t now_ns)
{
    const uint32_t before = sender->flights.lost_bytes;
    sender->reorder_ns = rb_tcp_flights_detect(
        &sender->flights, now_ns, sender->rtt.smoothed_ns * sender->reorder_eighths / 8);
    sender->judged_lost |= sender->flights.lost_bytes > before;
    count_losses(sender, now_ns, before);
}

/* For a peer without selective acknowledgements. Source: RFC 6582. */
static void count_duplicates(struct rb_tcp_sender *sender, uint64_t now_ns, bool progress)
{
    struct rb_tcp_congestion *congestion = &sender->congestion;
    const bool partial =
        progress && congestion->recovering && sender->duplicate_count > DUPLICATES_FOR_LOSS - 1;
    if (progress && !partial) {
        sender->duplicate_count = 0;
    } else if (partial || (sender->duplicate_count < DUPLICATES_FOR_LOSS &&
                           ++sender->duplicate_count == DUPLICATES_FOR_LOSS)) {
        const struct rb_tcp_sender_state state = state_of(sender, now_ns);
        rb_tcp_flights_lose_head(&sender->flights, sender->path.mss);
        rb_tcp_congestion_lost(congestion, &state, UINT32_MAX); /* their number is unknown */
        sender->urgent = true;
    }
}

static bool time_out(struct rb_tcp_sender *sender, uint64_t now_ns)
{
    if (sender->timeout_count >=
        (sender->orphan ? RB_TCP_ORPHAN_TIMEOUTS_MAX : RB_TCP_SENDER_TIMEOUTS_MAX)) {
        return false;
    }
    sender->timeout_count++;
    if (!is_window_closed(sender) && unacknowledged_bytes(sender) > 0) {
        const struct rb_tcp_sender_state state = state_of(sender, now_ns);
        rb_tcp_congestion_timeout(&sender->congestion, &state);
        rb_tcp_path_timeout(&sender->path, unacknowledged_bytes(sender));
    }
    rb_tcp_flights_reset(&sender->flights, sender->unacknowledged);
    sender->rtt.timeout_ns = rb_tcp_rto_backed_off(sender->rtt.timeout_ns, 1);
    sender->reorder_ns = 0;
    sender->duplicate_count = 0;
    sender->urgent = true;
    restart_timers(sender, now_ns);
    return true;
}

/* Invariants 2 and 3. */
bool rb_tcp_sender_expire(struct rb_tcp_sender *sender, uint64_t now_ns)
{
    if (sender->timeout_ns != 0 && now_ns >= sender->timeout_ns) {
        return time_out(sender, now_ns);
    }
    if (sender->reorder_ns != 0 && now_ns >= sender->reorder_ns) {
        detect_losses(sender, now_ns);
    }
    if (sender->probe_ns != 0 && now_ns >= sender->probe_ns) {
        sender->probe_count++;
        arm_probe(sender, now_ns);
        if (sender->flights.lost_bytes == 0) {
            (sender->selective ? rb_tcp_flights_lose_tail
                               : rb_tcp_flights_lose_head)(&sender->flights, sender->path.mss);
        }
        sender->urgent = true;
    }
    return true;
}

void rb_tcp_sender_narrow(struct rb_tcp_sender *sender, uint64_t now_ns, uint32_t seq, uint32_t mss)
{
    const bool ours = seq - sender->unacknowledged.begin < unacknowledged_bytes(sender);
    if (ours && rb_tcp_path_narrow(&sender->path, mss, now_ns)) {
        rb_tcp_flights_reset(&sender->flights, sender->unacknowledged);
    }
}

/* ---- acknowledgements ---- */

static void deliver_blocks(struct rb_tcp_sender *sender, const struct rb_tcp_ack *ack,
                           struct rb_tcp_delivery *delivery)
{
    const struct rb_tcp_range *open = &sender->unacknowledged;
    for (uint32_t i = 0; i < ack->block_count; i++) {
        const struct rb_tcp_range block = ack->blocks[i];
        const uint32_t begin = block.begin - open->begin, end = block.end - open->begin;
        if (begin > 0 && begin < end && end <= unacknowledged_bytes(sender)) {
            rb_tcp_flights_deliver(&sender->flights, block, delivery);
        }
    }
    /* The peer got bytes twice, so the path reorders more than was allowed for (RFC 2883). */
    const struct rb_tcp_range *first = &ack->blocks[0], *second = &ack->blocks[1];
    if (ack->block_count > 0 && sender->judged_lost && sender->reorder_eighths < 8 &&
        (rb_tcp_before(first->begin, ack->ack) ||
         (ack->block_count > 1 && first->begin - second->begin < second->end - second->begin))) {
        sender->reorder_eighths++;
        sender->judged_lost = false;
    }
}

void rb_tcp_sender_acknowledge(struct rb_tcp_sender *sender, uint64_t now_ns,
                               const struct rb_tcp_ack *ack)
{
    const struct rb_tcp_range acknowledged = { sender->unacknowledged.begin, ack->ack };
    if (ack->ack - acknowledged.begin > unacknowledged_bytes(sender)) {
        return;
    }
    const bool progress = ack->ack != acknowledged.begin;
    const uint32_t window_end = ack->ack + ack->window_bytes;
    const bool duplicate =
        !ack->has_data && window_end == sender->window_end && sender->flights.pipe_bytes > 0;
    if (progress || rb_tcp_before(sender->window_seq, ack->seq) ||
        (ack->seq == sender->window_seq &&
         (rb_tcp_before(sender->window_end, window_end) || ack->window_bytes == 0))) {
        sender->window_end = window_end;
        sender->window_seq = ack->seq;
    }
    struct rb_tcp_delivery delivery = { .now_ns = now_ns, .rtt_min_ns = sender->rtt.min_ns };
    if (progress) {
        sender->unacknowledged.begin = ack->ack;
        rb_tcp_flights_deliver(&sender->flights, acknowledged, &delivery);
        rb_tcp_buffer_release(&sender->buffer, &sender->pools->chunks, ack->ack);
        rb_tcp_path_acknowledged(&sender->path, ack->ack);
        /* Without blocks, what waited behind a hole seems to have taken very long. */
        delivery.rtt_ns = sender->duplicate_count < DUPLICATES_FOR_LOSS ? delivery.rtt_ns : 0;
    }
    deliver_blocks(sender, ack, &delivery);
    if (delivery.rtt_ns > 0) {
        rb_tcp_rtt_sample(&sender->rtt, delivery.rtt_ns);
    }
    if (delivery.bytes > 0) {
        const struct rb_tcp_sender_state state = state_of(sender, now_ns);
        rb_tcp_congestion_delivered(&sender->congestion, &state, delivery.bytes);
    }
    if (sender->selective && delivery.bytes > 0) {
        detect_losses(sender, now_ns);
    } else if (!sender->selective && (progress || duplicate)) {
        count_duplicates(sender, now_ns, progress);
    }
    if (progress) {
        sender->timeout_count = sender->probe_count = 0;
        restart_timers(sender, now_ns);
    } else if (delivery.bytes > 0) {
        arm_probe(sender, now_ns);
    } else if (is_window_closed(sender) && !sender->orphan) {
        sender->timeout_count = 0; /* invariant 3 */
    }
}

/* ---- segments ---- */

uint32_t rb_tcp_sender_room(const struct rb_tcp_sender *sender)
{
    const uint32_t end = sender->buffer.end;
    return (uint32_t)rb_min(RB_TCP_SENDER_UNSENT_MAX - (end - sender->unacknowledged.end),
                            sender->buffer_bytes_max - (end - sender->unacknowledged.begin));
}

size_t rb_tcp_sender_append(struct rb_tcp_sender *sender, struct rb_slice bytes)
{
    bytes.len = rb_min(bytes.len, rb_tcp_sender_room(sender));
    return rb_tcp_buffer_append(&sender->buffer, &sender->pools->chunks, bytes);
}

/* How much of `ready` the next segment takes; 0: it must wait for the peer's window. */
static uint32_t segment_bytes(struct rb_tcp_sender *sender, uint64_t now_ns,
                              struct rb_tcp_range ready, bool retransmitted)
{
    const uint32_t bytes = ready.end - ready.begin, mss = sender->path.mss;
    const uint32_t room =
        rb_tcp_before(ready.begin, sender->window_end) ? sender->window_end - ready.begin : 0;
    const uint32_t probe = retransmitted ? 0 : rb_tcp_path_probe_bytes(&sender->path, now_ns);
    const uint32_t needed = probe + SEGMENTS_BEHIND_PATH_PROBE * mss;
    if (probe > 0 && rb_min(bytes, room) >= needed && sender->congestion.window >= needed) {
        return probe;
    }
    const uint32_t wanted = (uint32_t)rb_min(bytes, mss);
    /* A sliver of the window is used only when no acknowledgement is to come that widens it. */
    return wanted <= room ? wanted : sender->flights.pipe_bytes == 0 ? room : 0;
}

bool rb_tcp_sender_peek(struct rb_tcp_sender *sender, uint64_t now_ns,
                        struct rb_tcp_segment *ret_segment)
{
    const struct rb_tcp_flights *flights = &sender->flights;
    const bool retransmitted = flights->lost_bytes > 0; /* invariant 1 */
    struct rb_tcp_range range = { sender->unacknowledged.end, sender->buffer.end };
    if (retransmitted) {
        range = rb_tcp_flights_first_lost(flights);
    }
    const uint32_t bytes = segment_bytes(sender, now_ns, range, retransmitted);
    sender->paced = false;
    if (sender->timeout_ns == 0) {
        restart_timers(sender, now_ns);
    }
    if (bytes == 0) {
        sender->urgent &= is_window_closed(sender) && !rb_tcp_sender_is_done(sender);
        if (!sender->urgent) {
            return false;
        }
        range.begin = sender->unacknowledged.begin - 1; /* a peer answers what is out of order */
    } else if (!sender->urgent) {
        if (flights->pipe_bytes > 0 && flights->pipe_bytes + bytes > sender->congestion.window) {
            return false;
        }
        sender->paced = now_ns < sender->congestion.depart_ns;
        if (sender->paced) {
            return false;
        }
    }
    range.end = range.begin + bytes;
    ret_segment->range = range;
    ret_segment->retransmitted = retransmitted && bytes > 0;
    ret_segment->part_count = rb_tcp_buffer_read(&sender->buffer, range, ret_segment->parts);
    return true;
}

void rb_tcp_sender_commit(struct rb_tcp_sender *sender, uint64_t now_ns,
                          const struct rb_tcp_segment *segment)
{
    const uint32_t bytes = segment->range.end - segment->range.begin;
    sender->urgent = false;
    if (bytes == 0) {
        return;
    }
    if (segment->retransmitted) {
        rb_tcp_flights_repeat(&sender->flights, bytes, now_ns);
        rb_tcp_path_retransmitted(&sender->path, segment->range, now_ns);
    } else {
        if (unacknowledged_bytes(sender) == 0) { /* the timers may have been a closed window's */
            sender->timeout_count = sender->probe_count = 0;
            sender->timeout_ns = now_ns + sender->rtt.timeout_ns;
            rb_tcp_congestion_resume(&sender->congestion, &sender->rtt, now_ns);
        }
        if (bytes > sender->path.mss) {
            sender->path.probe = segment->range;
        }
        sender->unacknowledged.end = segment->range.end;
        rb_tcp_flights_add(&sender->flights, segment->range, now_ns,
                           now_ns - sender->rtt.smoothed_ns / FLIGHTS_PER_RTT);
        arm_probe(sender, now_ns);
    }
    const struct rb_tcp_sender_state state = state_of(sender, now_ns);
    rb_tcp_congestion_sent(&sender->congestion, &state, bytes);
}
