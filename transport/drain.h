/* drain.h - how long a closed connection still takes what its peer sends.
 *
 * A close with unread bytes resets the stream, and may destroy the last words that the peer has not
 * read yet. So drivers end their own direction and discard what comes: until the peer ends too, for
 * one to two ticks of theirs without a byte, and not for ever. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define RB_DRAIN_BYTES_MAX (4U << 20) /* a refused payload may still be on its way */
#define RB_DRAIN_TICKS_MAX 20         /* with bytes; more are sent on purpose */
/* A tick handles this many connections and leaves the others to the next poll: the kernel needs
 * about 10 us to close a socket. */
#define RB_DRAIN_BATCH_MAX 64

struct rb_drain {
    uint32_t bytes, bytes_before; /* before: at the last tick */
    uint32_t tick_count;
};

/** False when that was enough. */
static inline bool rb_drain_take(struct rb_drain *drain, size_t bytes)
{
    drain->bytes += (uint32_t)bytes;
    return drain->bytes < RB_DRAIN_BYTES_MAX;
}

/** At a tick: whether the connection lingers on, because bytes came since the last one. */
static inline bool rb_drain_goes_on(struct rb_drain *drain)
{
    bool came = drain->bytes != drain->bytes_before;
    drain->bytes_before = drain->bytes;
    return came && ++drain->tick_count <= RB_DRAIN_TICKS_MAX;
}
