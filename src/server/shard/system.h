/* system.h - functions of the system account's part of the server (server/system/) that shards and
 * their node call.
 *
 * They are passed in at the start, because that part uses both: so neither includes any of its
 * headers (src/server/ROOMS).
 */
#pragma once

#include "core/seams.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

struct rb_events;
struct rb_node;
struct rb_node_shared;
struct rb_services;
struct rb_shard;

enum rb_node_event { RB_NODE_SHUTDOWN, RB_NODE_LAME_DUCK };

/** An event that the node publishes for a part without a shard. */
struct rb_node_advisory {
    const char *type, *subject; /* static; the subject follows "$SYS.SERVER.<id>." */
    struct rb_slice members;    /* JSON without the braces, which stands before "server" */
    const char *reason;
};

struct rb_system_hooks {
    /* Of a shard, on its thread */

    /** Call before rb_core_init, which makes accounts known to it. RB_ERR_MEMORY. */
    enum rb_err (*create)(struct rb_shard *shard, struct rb_node_shared *shared,
                          struct rb_events **ret_events);
    /** Call after rb_core_init. RB_ERR_MEMORY: no subscription for a service. */
    enum rb_err (*start)(struct rb_events *events);
    /** After rb_core_deinit. */
    void (*destroy)(struct rb_events *events);
    /** For the shard's core, with the struct rb_events as `ctx`. The shard adds those of JetStream. */
    struct rb_core_hooks core;
    /** Remotes have bound other accounts (core/account/bindings.h). */
    void (*rebound)(struct rb_events *events);
    /** Publishes an event of the node. On shard 0. */
    void (*announce)(struct rb_events *events, enum rb_node_event event);
    void (*advise)(struct rb_events *events, const struct rb_node_advisory *advisory);

    /* Of a node: answers that need all of its shards (server/system/services.h) */

    enum rb_err (*create_services)(struct rb_node *node, struct rb_services **ret_services);
    /** Call before the shards are made. An error ends the start; `error` has RB_NODE_ERROR_MAX bytes. */
    enum rb_err (*prepare_services)(struct rb_services *services, char *error);
    /** Call when the shards run, and after each reload; returns when they have its accounts. */
    void (*configure_services)(struct rb_services *services);
    /** Call while the shards still run; drops waiting requests. */
    void (*stop_services)(struct rb_services *services);
    /** Call after the shards have ended. NULL is allowed. */
    void (*destroy_services)(struct rb_services *services);
};
