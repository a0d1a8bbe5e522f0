/* relay.h - what the homes of a server share, so that their traffic with another server does not grow with their
 * number (docs/decisions/0021-relay.md).
 *
 *   home --parcel--> queue --the carrier: a bundle--> the other server's carrier --> inbox --> home
 *
 * The *carrier* is home 0, or another home while that one is late. It sends the heartbeat of the whole server, and
 * wakes other homes only for news. */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"

struct rb_js_relay;

struct rb_js_relay_options {
    uint32_t home_count;
    /** Gives a home a turn; any thread. May be NULL if there is one home. */
    void (*wake)(void *ctx, uint32_t home);
    void *ctx;
};

/** RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_relay_create(const struct rb_js_relay_options *options,
                                             struct rb_js_relay **ret_relay);
/** Call when no home is left. NULL is allowed. */
void rb_js_relay_destroy(struct rb_js_relay *relay);
