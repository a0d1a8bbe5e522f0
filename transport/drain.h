/* drain.h - how long a closed connection still takes what its peer sends.
 *
 * A close with unread bytes resets the stream, and may destroy the last words that the peer has not
 * read yet. So drivers end their own direction and discard what comes: until the peer ends too, for
 * one to two ticks without a byte, and not for ever. A driver closes the socket of a client at once
 * if it was refused for lack of descriptors. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

#define RB_DRAIN_TICK_NS 100000000
#define RB_DRAIN_BYTES_MAX (4U << 20) /* a refused payload may still be on its way */
#define RB_DRAIN_TICKS_MAX 20         /* with bytes; more are sent on purpose */
/* A tick handles this many connections and leaves the others to the next poll: the kernel needs
 * about 10 us to close a socket. */
#define RB_DRAIN_BATCH_MAX 64

/** Embedded in a connection. */
struct rb_drain {
    struct rb_list link;          /* in a list of struct rb_drains while the connection lingers */
    uint32_t bytes, bytes_before; /* before: at the last tick */
    uint32_t tick_count;
};

/** The lingering connections of a transport. */
struct rb_drains {
    struct rb_list due, later; /* at the next tick; at the one after it */
    uint32_t batch_count;      /* connections handled since the last rb_drains_pause */
};

static inline void rb_drains_init(struct rb_drains *drains)
{
    rb_list_init(&drains->due);
    rb_list_init(&drains->later);
    drains->batch_count = 0;
}

static inline void rb_drains_add(struct rb_drains *drains, struct rb_drain *drain)
{
    rb_list_append(&drains->later, &drain->link);
}

/** False when that was enough. */
static inline bool rb_drain_take(struct rb_drain *drain, size_t bytes)
{
    drain->bytes += (uint32_t)bytes;
    return drain->bytes < RB_DRAIN_BYTES_MAX;
}

/**
 * At a tick: takes out the next connection that the driver must end; those that got bytes since the
 * last tick linger on. NULL: the tick or its batch is over, and rb_drains_pause follows.
 */
static inline struct rb_drain *rb_drains_next(struct rb_drains *drains)
{
    while (drains->batch_count < RB_DRAIN_BATCH_MAX && !rb_list_empty(&drains->due)) {
        struct rb_drain *drain = RB_CONTAINER(rb_list_pop(&drains->due), struct rb_drain, link);
        bool came = drain->bytes != drain->bytes_before;
        drains->batch_count++;
        drain->bytes_before = drain->bytes;
        if (!came || ++drain->tick_count > RB_DRAIN_TICKS_MAX) {
            return drain;
        }
        rb_drains_add(drains, drain);
    }
    return NULL;
}

/** Returns the time until the next tick: 0 if this one is not over, -1 if no connection lingers. */
static inline int64_t rb_drains_pause(struct rb_drains *drains)
{
    drains->batch_count = 0;
    if (!rb_list_empty(&drains->due)) {
        return 0;
    }
    rb_list_splice(&drains->due, &drains->later);
    return rb_list_empty(&drains->due) ? -1 : RB_DRAIN_TICK_NS;
}
