/* buffer.h - a connection's send buffer: its bytes from the send until they are acknowledged. */
#pragma once

#include "ringbus/mem.h"
#include "ringbus/slice.h"
#include "transport/dpdk/tcp/sequence.h"

#define RB_TCP_CHUNK_CLASSES 3
#define RB_TCP_SEGMENT_BYTES_MAX 9000
#define RB_TCP_SEGMENT_PARTS_MAX 12 /* chunks that a segment spans */

struct rb_tcp_chunk;

/** One for all connections of a shard. */
struct rb_tcp_chunk_pools {
    struct rb_pool classes[RB_TCP_CHUNK_CLASSES];
};

/** Empty, it has no memory. */
struct rb_tcp_buffer {
    struct rb_tcp_chunk *first, *last;
    struct rb_tcp_chunk *cursor; /* where the last read ended */
    uint32_t end;                /* the sequence number of the next byte to append */
};

void rb_tcp_chunk_pools_init(struct rb_tcp_chunk_pools *pools, struct rb_budget *budget);
void rb_tcp_chunk_pools_deinit(struct rb_tcp_chunk_pools *pools);

/** Copies the bytes, and returns how many: fewer when the budget is spent. */
size_t rb_tcp_buffer_append(struct rb_tcp_buffer *buffer, struct rb_tcp_chunk_pools *pools,
                            struct rb_slice bytes);
/** Releases the bytes before `seq`. */
void rb_tcp_buffer_release(struct rb_tcp_buffer *buffer, struct rb_tcp_chunk_pools *pools,
                           uint32_t seq);
/** Lends up to RB_TCP_SEGMENT_BYTES_MAX bytes until their release. Returns the number of parts. */
uint32_t rb_tcp_buffer_read(struct rb_tcp_buffer *buffer, struct rb_tcp_range range,
                            struct rb_slice parts[RB_TCP_SEGMENT_PARTS_MAX]);
