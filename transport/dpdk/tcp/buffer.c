/* buffer.c - a list of chunks, each with consecutive bytes of the stream.
 *
 * 1. Each chunk but the last is full.
 * 2. A new chunk has the smallest class that is larger than all the buffer is to hold. So a short
 *    message takes little memory, and a segment spans few chunks.
 */
#include "transport/dpdk/tcp/buffer.h"

#include <string.h>

#include "base/number.h"
#include "ringbus/check.h"

#define SLAB_BYTES 65536

struct rb_tcp_chunk {
    struct rb_tcp_chunk *next;
    uint32_t begin;
    uint16_t len, class_index;
    uint8_t bytes[];
};

static const uint16_t class_bytes[RB_TCP_CHUNK_CLASSES] = { 256, 2048, 16384 };

static size_t room_of(uint32_t class_index)
{
    return class_bytes[class_index] - sizeof(struct rb_tcp_chunk);
}

void rb_tcp_chunk_pools_init(struct rb_tcp_chunk_pools *pools, struct rb_budget *budget)
{
    for (uint32_t i = 0; i < RB_TCP_CHUNK_CLASSES; i++) {
        rb_pool_init(&pools->classes[i], budget, class_bytes[i], SLAB_BYTES / class_bytes[i]);
    }
}

void rb_tcp_chunk_pools_deinit(struct rb_tcp_chunk_pools *pools)
{
    for (uint32_t i = 0; i < RB_TCP_CHUNK_CLASSES; i++) {
        rb_pool_deinit(&pools->classes[i]);
    }
}

/* Invariant 2. */
static bool add_chunk(struct rb_tcp_buffer *buffer, struct rb_tcp_chunk_pools *pools, size_t more)
{
    const size_t total = more + (buffer->first == NULL ? 0 : buffer->end - buffer->first->begin);
    uint16_t class_index = 0;
    while (class_index + 1 < RB_TCP_CHUNK_CLASSES && room_of(class_index) < total) {
        class_index++;
    }
    struct rb_tcp_chunk *chunk = rb_pool_acquire(&pools->classes[class_index]);
    if (chunk == NULL) {
        return false;
    }
    *chunk = (struct rb_tcp_chunk){ .begin = buffer->end, .class_index = class_index };
    *(buffer->first == NULL ? &buffer->first : &buffer->last->next) = chunk;
    buffer->last = chunk;
    return true;
}

size_t rb_tcp_buffer_append(struct rb_tcp_buffer *buffer, struct rb_tcp_chunk_pools *pools,
                            struct rb_slice bytes)
{
    size_t done = 0;
    while (done < bytes.len) {
        const bool full =
            buffer->first == NULL || buffer->last->len == room_of(buffer->last->class_index);
        if (full && !add_chunk(buffer, pools, bytes.len - done)) {
            break;
        }
        struct rb_tcp_chunk *last = buffer->last;
        const size_t len = rb_min(bytes.len - done, room_of(last->class_index) - last->len);
        memcpy(last->bytes + last->len, bytes.ptr + done, len);
        last->len += (uint16_t)len;
        buffer->end += (uint32_t)len;
        done += len;
    }
    return done;
}

void rb_tcp_buffer_release(struct rb_tcp_buffer *buffer, struct rb_tcp_chunk_pools *pools,
                           uint32_t seq)
{
    struct rb_tcp_chunk *chunk;
    while ((chunk = buffer->first) != NULL && !rb_tcp_before(seq, chunk->begin + chunk->len)) {
        buffer->first = chunk->next;
        if (buffer->cursor == chunk) {
            buffer->cursor = NULL;
        }
        rb_pool_release(&pools->classes[chunk->class_index], chunk);
    }
}

uint32_t rb_tcp_buffer_read(struct rb_tcp_buffer *buffer, struct rb_tcp_range range,
                            struct rb_slice parts[RB_TCP_SEGMENT_PARTS_MAX])
{
    struct rb_tcp_chunk *chunk = buffer->cursor;
    if (chunk == NULL || rb_tcp_before(range.begin, chunk->begin)) {
        chunk = buffer->first;
    }
    uint32_t count = 0;
    for (; range.begin != range.end; chunk = chunk->next) {
        rb_assert(chunk != NULL && count < RB_TCP_SEGMENT_PARTS_MAX);
        const uint32_t offset = range.begin - chunk->begin;
        if (offset < chunk->len) {
            const uint32_t len = (uint32_t)rb_min(range.end - range.begin, chunk->len - offset);
            parts[count++] = rb_slice_of(chunk->bytes + offset, len);
            range.begin += len;
            buffer->cursor = chunk;
        }
    }
    return count;
}
