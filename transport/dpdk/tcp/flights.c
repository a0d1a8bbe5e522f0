/* flights.c - a list of flights, from which confirmed bytes are cut out.
 *
 *   [lost]    [repeated]      [first time][first time]...     gaps: what the peer has
 *
 * 1. Bytes leave for the first time in their order, so a walk that has come to such a flight can
 *    stop. An acknowledgement costs a step for each hole, not for each segment.
 * 2. No call fails. Without memory, or at RB_TCP_FLIGHTS_MAX, a flight is not split or added, and the
 *    list errs on the side of retransmitting too much.
 */
#include "transport/dpdk/tcp/flights.h"

#include "ringbus/check.h"

static uint32_t bytes_of(const struct rb_tcp_flight *flight)
{
    return flight->range.end - flight->range.begin;
}

static uint32_t *counter_of(struct rb_tcp_flights *flights, const struct rb_tcp_flight *flight)
{
    return flight->lost ? &flights->lost_bytes : &flights->pipe_bytes;
}

/* Links a copy of `model` behind `before` (NULL: the list is empty). NULL: invariant 2. */
static struct rb_tcp_flight *insert(struct rb_tcp_flights *flights, struct rb_tcp_flight *before,
                                    struct rb_tcp_flight model)
{
    struct rb_tcp_flight *flight = &flights->own;
    if (bytes_of(flight) > 0) {
        flight = flights->count < RB_TCP_FLIGHTS_MAX ? rb_pool_acquire(flights->pool) : NULL;
    }
    if (flight != NULL) {
        struct rb_tcp_flight **link = before == NULL ? &flights->first : &before->next;
        *flight = model;
        flight->next = *link;
        *link = flight;
        flights->last = flight->next == NULL ? flight : flights->last;
        flights->count++;
    }
    return flight;
}

/* Unlinks the flight behind `before` (NULL: the first). The caller corrects the counters. */
static void unlink_next(struct rb_tcp_flights *flights, struct rb_tcp_flight *before)
{
    struct rb_tcp_flight **link = before == NULL ? &flights->first : &before->next;
    struct rb_tcp_flight *flight = *link;
    *link = flight->next;
    flights->last = flight->next == NULL ? before : flights->last;
    flights->count--;
    if (flight == &flights->own) {
        flight->range.begin = flight->range.end;
    } else {
        rb_pool_release(flights->pool, flight);
    }
}

/* Makes the bytes from `seq` on a flight of their own. */
static bool split(struct rb_tcp_flights *flights, struct rb_tcp_flight *flight, uint32_t seq)
{
    struct rb_tcp_flight rest = *flight;
    rest.range.begin = seq;
    if (insert(flights, flight, rest) == NULL) {
        return false;
    }
    flight->range.end = seq;
    return true;
}

static void set_lost(struct rb_tcp_flights *flights, struct rb_tcp_flight *flight, bool lost)
{
    *counter_of(flights, flight) -= bytes_of(flight);
    flight->lost = lost;
    *counter_of(flights, flight) += bytes_of(flight);
}

void rb_tcp_flights_add(struct rb_tcp_flights *flights, struct rb_tcp_range range, uint64_t now_ns,
                        uint64_t join_ns)
{
    struct rb_tcp_flight *last = flights->last;
    const bool joins = last != NULL && last->range.end == range.begin && !last->lost &&
                       !last->repeated && last->sent_ns >= join_ns;
    const struct rb_tcp_flight model = { .range = range, .sent_ns = now_ns };
    if (!joins && insert(flights, last, model) != NULL) {
        flights->pipe_bytes += range.end - range.begin;
        return;
    }
    rb_assert(last != NULL); /* an empty list has its own flight */
    *counter_of(flights, last) += range.end - last->range.end;
    last->range.end = range.end;
    if (!joins) {
        last->sent_ns = now_ns;
        last->repeated = true; /* its time is no sample */
    }
}

static bool left_before_newest(const struct rb_tcp_flights *flights, uint64_t sent_ns, uint32_t end)
{
    return sent_ns < flights->newest_sent_ns ||
           (sent_ns == flights->newest_sent_ns && rb_tcp_before(end, flights->newest_end));
}

/* The bytes of `flight` up to `end` have arrived. */
static void note_arrival(struct rb_tcp_flights *flights, const struct rb_tcp_flight *flight,
                         uint32_t end, struct rb_tcp_delivery *delivery)
{
    const uint64_t rtt_ns = delivery->now_ns - flight->sent_ns + 1;
    if (!flight->repeated && (delivery->rtt_ns == 0 || rtt_ns < delivery->rtt_ns)) {
        delivery->rtt_ns = rtt_ns;
    }
    const bool of_earlier_copy = flight->repeated && rtt_ns < delivery->rtt_min_ns;
    if (!of_earlier_copy && !left_before_newest(flights, flight->sent_ns, end)) {
        flights->newest_sent_ns = flight->sent_ns;
        flights->newest_end = end;
        flights->newest_rtt_ns = rtt_ns;
    }
}

void rb_tcp_flights_deliver(struct rb_tcp_flights *flights, struct rb_tcp_range range,
                            struct rb_tcp_delivery *delivery)
{
    struct rb_tcp_flight *before = NULL, *next;
    for (struct rb_tcp_flight *flight = flights->first;
         flight != NULL && rb_tcp_before(flight->range.begin, range.end); flight = next) {
        const bool keeps_head = rb_tcp_before(flight->range.begin, range.begin);
        const bool keeps_tail = rb_tcp_before(range.end, flight->range.end);
        next = flight->next;
        if (!rb_tcp_before(range.begin, flight->range.end)) {
            before = flight;
            continue;
        }
        if (keeps_head && keeps_tail && !split(flights, flight, range.end)) {
            return;
        }
        const uint32_t begin = keeps_head ? range.begin : flight->range.begin;
        const uint32_t end = keeps_tail ? range.end : flight->range.end;
        note_arrival(flights, flight, end, delivery);
        delivery->bytes += end - begin;
        *counter_of(flights, flight) -= end - begin;
        if (keeps_head) {
            flight->range.end = begin;
            before = flight;
        } else if (keeps_tail) {
            flight->range.begin = end;
        } else {
            unlink_next(flights, before);
        }
    }
}

uint64_t rb_tcp_flights_detect(struct rb_tcp_flights *flights, uint64_t now_ns, uint64_t reorder_ns)
{
    uint64_t next_ns = 0;
    for (struct rb_tcp_flight *flight = flights->first; flight != NULL; flight = flight->next) {
        if (flight->lost) {
            continue;
        }
        const uint64_t due_ns = flight->sent_ns + flights->newest_rtt_ns + reorder_ns;
        if (!left_before_newest(flights, flight->sent_ns, flight->range.end)) {
            if (!flight->repeated) {
                break; /* invariant 1 */
            }
        } else if (due_ns <= now_ns) {
            set_lost(flights, flight, true);
        } else if (next_ns == 0 || due_ns < next_ns) {
            next_ns = due_ns;
        }
    }
    return next_ns;
}

void rb_tcp_flights_lose_head(struct rb_tcp_flights *flights, uint32_t bytes)
{
    struct rb_tcp_flight *first = flights->first;
    if (first != NULL) {
        if (bytes_of(first) > bytes) {
            (void)split(flights, first, first->range.begin + bytes);
        }
        set_lost(flights, first, true);
    }
}

void rb_tcp_flights_lose_tail(struct rb_tcp_flights *flights, uint32_t bytes)
{
    if (flights->last != NULL) {
        if (bytes_of(flights->last) > bytes) {
            (void)split(flights, flights->last, flights->last->range.end - bytes);
        }
        set_lost(flights, flights->last, true);
    }
}

void rb_tcp_flights_reset(struct rb_tcp_flights *flights, struct rb_tcp_range range)
{
    while (flights->first != NULL) {
        unlink_next(flights, NULL);
    }
    flights->pipe_bytes = 0;
    flights->lost_bytes = range.end - range.begin;
    if (flights->lost_bytes > 0) {
        (void)insert(flights, NULL,
                     (struct rb_tcp_flight){ .range = range, .lost = true, .repeated = true });
    }
}

struct rb_tcp_range rb_tcp_flights_first_lost(const struct rb_tcp_flights *flights)
{
    const struct rb_tcp_flight *flight = flights->first;
    while (!flight->lost) {
        flight = flight->next;
    }
    return flight->range;
}

void rb_tcp_flights_repeat(struct rb_tcp_flights *flights, uint32_t bytes, uint64_t now_ns)
{
    struct rb_tcp_flight *before = NULL, *flight = flights->first;
    while (!flight->lost) {
        before = flight;
        flight = flight->next;
    }
    if (before != NULL && before->repeated && before->sent_ns == now_ns &&
        before->range.end == flight->range.begin) {
        before->range.end += bytes;
        flights->pipe_bytes += bytes;
        flights->lost_bytes -= bytes;
        if (bytes == bytes_of(flight)) {
            unlink_next(flights, before);
        } else {
            flight->range.begin += bytes;
        }
        return;
    }
    if (bytes < bytes_of(flight)) {
        (void)split(flights, flight, flight->range.begin + bytes);
    }
    set_lost(flights, flight, false);
    flight->repeated = true;
    flight->sent_ns = now_ns;
}
