/* route_tls.h - TLS between the servers of a cluster: one certificate, for accepted and for dialled
 * routes. */
#pragma once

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
RB_MUST_CHECK enum rb_err rb_route_tls_make(const struct rb_config *config,
                                            struct rb_route_tls *ret_tls,
                                            char error[RB_CONFIG_ERROR_MAX]);
void rb_route_tls_release(struct rb_route_tls *tls);
