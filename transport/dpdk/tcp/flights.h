/* flights.h - the scoreboard: which bytes are on their way since when, and which are lost.
 * Source: RFC 8985 (RACK), RFC 2018 (selective acknowledgements). */
#pragma once

#include "ringbus/mem.h"
#include "transport/dpdk/tcp/sequence.h"

#define RB_TCP_FLIGHTS_MAX 1024

/** Consecutive bytes that left at about the same time, and that the peer has not confirmed. */
struct rb_tcp_flight {
    struct rb_tcp_flight *next;
    struct rb_tcp_range range;
    uint64_t sent_ns;
    bool lost, repeated;
};

/** Must not move in memory. */
struct rb_tcp_flights {
    struct rb_pool *pool;               /* of struct rb_tcp_flight */
    struct rb_tcp_flight *first, *last; /* in the order of their bytes */
    struct rb_tcp_flight own;           /* needs no memory; free while its range is empty */
    uint32_t count;
    uint32_t pipe_bytes, lost_bytes; /* on their way; waiting to be retransmitted */
    /* Of the flights that arrived, the one that left last. */
    uint32_t newest_end;
    uint64_t newest_sent_ns, newest_rtt_ns;
};

/** What an acknowledgement has shown. */
struct rb_tcp_delivery {
    uint64_t now_ns, rtt_min_ns; /* given by the caller */
    uint32_t bytes;
    uint64_t rtt_ns; /* 0: only retransmitted bytes arrived, which give no sample (Karn) */
};

/** New bytes have left. They join the last flight if that left at `join_ns` or later. */
void rb_tcp_flights_add(struct rb_tcp_flights *flights, struct rb_tcp_range range, uint64_t now_ns,
                        uint64_t join_ns);
/** The peer has these bytes. */
void rb_tcp_flights_deliver(struct rb_tcp_flights *flights, struct rb_tcp_range range,
                            struct rb_tcp_delivery *delivery);
/**
 * Marks flights as lost that later ones have overtaken by more than `reorder_ns`. Returns when the
 * next one will be; 0: none is overtaken.
 */
uint64_t rb_tcp_flights_detect(struct rb_tcp_flights *flights, uint64_t now_ns,
                               uint64_t reorder_ns);
/** Marks the first `bytes` of the first flight as lost, or the last of the last. */
void rb_tcp_flights_lose_head(struct rb_tcp_flights *flights, uint32_t bytes);
void rb_tcp_flights_lose_tail(struct rb_tcp_flights *flights, uint32_t bytes);
/** Forgets what the peer has said: all of `range` is lost, and nothing else is left. */
void rb_tcp_flights_reset(struct rb_tcp_flights *flights, struct rb_tcp_range range);
/** The first lost bytes; lost_bytes is not 0. */
struct rb_tcp_range rb_tcp_flights_first_lost(const struct rb_tcp_flights *flights);
/** The first `bytes` of these have left again. */
void rb_tcp_flights_repeat(struct rb_tcp_flights *flights, uint32_t bytes, uint64_t now_ns);
