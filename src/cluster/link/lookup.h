/* lookup.h - looks a name up without making anybody wait.
 *
 * A name server that is silent holds getaddrinfo() for many seconds, and the call cannot be
 * interrupted. So each lookup has a thread of its own, not one of those that check passwords and do
 * TLS handshakes, and a server that stops leaves it behind.
 */
#pragma once

#include "cluster/link/endpoint.h"
#include "core/core.h"

struct rb_lookup;
typedef void (*rb_lookup_done)(void *owner, const struct rb_addr *addrs, uint32_t count);

/** `done` is called on the shard later; `count` 0: no address. NULL: no memory or thread. */
struct rb_lookup *rb_lookup_begin(const struct rb_core *core, const struct rb_endpoint *endpoint,
                                  rb_lookup_done done, void *owner);
/** Gives a lookup up. False: its result is on the way already, and `done` is still called. */
[[nodiscard]] bool rb_lookup_cancel(struct rb_lookup *lookup);
