/* tcp_path.h - the DPDK driver's TCP sender, a path and a receiver, in simulated time. */
#pragma once

#include "ringbus/env.h"
#include "transport/dpdk/tcp/sender.h"

#define PATH_MS UINT64_C(1000000)
#define PATH_MSS 1448
#define PATH_PACKETS 32768
#define PATH_HOLES 4096

struct path_packet {
    uint64_t due_ns;
    struct rb_tcp_range range;
    struct rb_tcp_ack ack;
    uint32_t too_big_mss; /* not 0: ICMP about `range` */
};

/* Sorted by time. */
struct path_lane {
    uint32_t head, tail;
    struct path_packet packets[PATH_PACKETS];
};

/* A test may change these at any time. */
struct path_options {
    uint64_t rtt_ns, jitter_ns; /* jitter reorders */
    uint64_t bytes_per_second, queue_bytes;
    uint32_t loss_per_mille; /* each way */
    uint32_t mss;            /* 0: any segment fits */
    bool icmp, down, reader_waits;
    uint32_t window_bytes;
};

struct path {
    struct path_options options;
    struct rb_env draw;
    struct rb_budget budget;
    struct rb_tcp_sender_pools pools;
    struct rb_tcp_sender sender;
    uint64_t now_ns, link_free_ns, deadline_ns;
    uint64_t offered_bytes; /* by the sender's owner */
    uint64_t taken_bytes, received_bytes, read_bytes;
    uint64_t segment_count, retransmitted_count, dropped_count;
    uint32_t first_seq;
    bool gone; /* the sender has given up */
    struct path_lane there, back;
    /* The receiver. */
    uint32_t early_count;
    struct rb_tcp_range early[PATH_HOLES]; /* the latest first */
    uint64_t delayed_ack_ns;
};

/* Of `sender`, only `rtt_ns`, `selective` and `syn_repeated` count. */
struct path *path_open(uint64_t seed, struct path_options options,
                       struct rb_tcp_sender_options sender);
/* Fails the test if memory is left. */
void path_close(struct path *path);
/* Until that much time has passed, or the peer has acknowledged all that is offered. Fails the test
 * at a wrong byte, at one beyond the peer's window, or when the scoreboard breaks its rules. */
void path_run(struct path *path, uint64_t ns);
void path_check_flights(const struct rb_tcp_sender *sender);
