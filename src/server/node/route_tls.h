/* route_tls.h - TLS contexts of links between servers: routes, leaf nodes and gateways. */
#pragma once

#include "core/settings.h"
#include "ringbus/errors.h"
#include "server/config/config.h"

struct rb_tls_context;

/** Both NULL: the cluster has no TLS. */
struct rb_route_tls {
    struct rb_tls_context *accept; /* demands a certificate of the block's authority */
    /** As client; the caller sets the expected host (rb_tls_set_host). */
    struct rb_tls_context *dial;
};

/**
 * Reads the files anew. One count of each in *ret_tls. `error` has the reason, in nats-server's
 * words.
 * Thread: any. Errors: RB_ERR_INVALID, RB_ERR_MEMORY; *ret_tls is unchanged then.
 */
[[nodiscard]] enum rb_err rb_route_tls_make(const struct rb_config *config,
                                            struct rb_route_tls *ret_tls,
                                            char error[RB_CONFIG_ERROR_MAX]);
void rb_route_tls_release(struct rb_route_tls *tls);

/**
 * The same for the other blocks, into a zeroed *tls whose arrays come from `arena`. After an error
 * too, rb_core_settings_release gives back the contexts that were made.
 */
[[nodiscard]] enum rb_err rb_leaf_tls_make(const struct rb_config_leaf *leaf,
                                           struct rb_arena *arena, struct rb_block_tls *tls,
                                           char error[RB_CONFIG_ERROR_MAX]);
[[nodiscard]] enum rb_err rb_gateway_tls_make(const struct rb_config_gateway *gateway,
                                              struct rb_arena *arena, struct rb_block_tls *tls,
                                              char error[RB_CONFIG_ERROR_MAX]);
