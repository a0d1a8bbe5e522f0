/* sender.h - the sending half of a TCP connection: what leaves when, and what leaves again.
 *
 *   append --> buffer --> peek, commit --> segments         acknowledge, expire --> flights
 *
 * It reads no clock and touches no network, so a simulated path can drive it. Handshake, receiving
 * half and close are lwIP's (../stream.c).
 */
#pragma once

#include "transport/dpdk/tcp/buffer.h"
#include "transport/dpdk/tcp/congestion.h"
#include "transport/dpdk/tcp/flights.h"
#include "transport/dpdk/tcp/path.h"

#define RB_TCP_SACK_BLOCKS_MAX 4
#define RB_TCP_SENDER_UNSENT_MAX (64U << 10) /* bytes that it takes ahead of the windows */
#define RB_TCP_SENDER_TIMEOUTS_MAX 14        /* in a row: nine minutes */
#define RB_TCP_ORPHAN_TIMEOUTS_MAX 6         /* a minute */

/** One for all senders of a shard. */
struct rb_tcp_sender_pools {
    struct rb_tcp_chunk_pools chunks;
    struct rb_pool flights;
};

/** What the handshake has settled. */
struct rb_tcp_sender_options {
    uint32_t first_seq, peer_seq, peer_window_bytes;
    uint32_t mss;          /* bytes of payload */
    uint32_t header_bytes; /* of IP and TCP, with options */
    uint32_t buffer_bytes_max;
    uint64_t rtt_ns; /* 0: unknown */
    bool ipv6, selective, syn_repeated;
};

struct rb_tcp_ack {
    uint32_t seq, ack, window_bytes;
    bool has_data;
    uint32_t block_count;
    struct rb_tcp_range blocks[RB_TCP_SACK_BLOCKS_MAX];
};

/** Without parts it is a window probe. */
struct rb_tcp_segment {
    struct rb_tcp_range range;
    bool retransmitted;
    uint32_t part_count;
    struct rb_slice parts[RB_TCP_SEGMENT_PARTS_MAX];
};

/** Must not move in memory. */
struct rb_tcp_sender {
    struct rb_tcp_sender_pools *pools;
    struct rb_tcp_buffer buffer;
    struct rb_tcp_flights flights;
    struct rb_tcp_congestion congestion;
    struct rb_tcp_rtt rtt;
    struct rb_tcp_path path;
    struct rb_tcp_range unacknowledged; /* SND.UNA and SND.NXT */
    uint32_t window_end, window_seq;    /* the peer's window, and the segment that told it */
    uint32_t buffer_bytes_max;
    uint64_t timeout_ns, probe_ns, reorder_ns; /* deadlines; 0: none */
    uint8_t timeout_count, probe_count;        /* since the last progress */
    uint8_t duplicate_count;                   /* of acknowledgements, without `selective` */
    uint8_t reorder_eighths;                   /* of a round trip: a flight may be so late */
    bool selective;
    bool urgent;      /* the next retransmission or window probe leaves whatever the windows say */
    bool paced;       /* a segment waits for its time */
    bool judged_lost; /* RACK has declared a loss since `reorder_eighths` grew */
    bool orphan;      /* set by the owner: it has closed, and a closed window may not last */
};

void rb_tcp_sender_pools_init(struct rb_tcp_sender_pools *pools, struct rb_budget *budget);
void rb_tcp_sender_pools_deinit(struct rb_tcp_sender_pools *pools);
void rb_tcp_sender_init(struct rb_tcp_sender *sender, struct rb_tcp_sender_pools *pools,
                        const struct rb_tcp_sender_options *options);
void rb_tcp_sender_deinit(struct rb_tcp_sender *sender);

/** How many bytes rb_tcp_sender_append takes now. */
uint32_t rb_tcp_sender_room(const struct rb_tcp_sender *sender);
/** Copies as many bytes as room and budget allow, and returns that number. */
size_t rb_tcp_sender_append(struct rb_tcp_sender *sender, struct rb_slice bytes);
/** The segment that may leave now, if any. Once it has left, rb_tcp_sender_commit follows. */
bool rb_tcp_sender_peek(struct rb_tcp_sender *sender, uint64_t now_ns,
                        struct rb_tcp_segment *ret_segment);
void rb_tcp_sender_commit(struct rb_tcp_sender *sender, uint64_t now_ns,
                          const struct rb_tcp_segment *segment);
/** Takes any numbers; it ignores those of bytes that it never sent. */
void rb_tcp_sender_acknowledge(struct rb_tcp_sender *sender, uint64_t now_ns,
                               const struct rb_tcp_ack *ack);
/** ICMP says that the segment at `seq` was longer than `mss` allows. */
void rb_tcp_sender_narrow(struct rb_tcp_sender *sender, uint64_t now_ns, uint32_t seq,
                          uint32_t mss);
/** When to call rb_tcp_sender_expire and rb_tcp_sender_peek; UINT64_MAX: never. Ask after each peek. */
uint64_t rb_tcp_sender_deadline(const struct rb_tcp_sender *sender);
/** Harmless before the deadline. False: the peer is gone. */
bool rb_tcp_sender_expire(struct rb_tcp_sender *sender, uint64_t now_ns);

/** The peer has acknowledged every byte. */
static inline bool rb_tcp_sender_is_done(const struct rb_tcp_sender *sender)
{
    return sender->unacknowledged.begin == sender->buffer.end;
}
