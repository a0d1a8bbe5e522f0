/* ocsp.h - staples for a server's own certificates, and checks of its peers' (docs/ocsp.md,
 * docs/internals/connections.md).
 *
 * A start and a reload both go through these calls, on one thread:
 *
 *     rb_ocsp_prepare --> rb_ocsp_attach for each TLS context --> rb_ocsp_commit or rb_ocsp_abandon
 *
 * Until a context needs OCSP there is no thread and no descriptor.
 */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"
#include "server/config/config.h"
#include "server/shard/system.h"

struct rb_ocsp;
struct rb_tls_context;
struct rb_work;

/** Whom a TLS context serves, which decides what it does. */
enum rb_ocsp_kind {
    RB_OCSP_CLIENT,  /* staples; ocsp_peer */
    RB_OCSP_ROUTER,  /* staples, and then demands the peer's staple */
    RB_OCSP_GATEWAY, /* the same */
    RB_OCSP_LEAF,    /* ocsp_peer */
    RB_OCSP_MONITOR, /* shows the clients' staples; its handshakes never answer RB_TLS_WAIT */
};

struct rb_ocsp_options {
    struct rb_log *log;
    struct rb_shortages *shortages; /* may be NULL */
    struct rb_work *work;           /* runs the jobs of rb_tls_wait */
    uint64_t reserved_files;        /* descriptors that a burst of requests leaves to others */
    void *ctx;
    /** Any thread. */
    void (*advise)(void *ctx, const struct rb_node_advisory *advisory);
    /** An own certificate is not good any more, and the mode says to shut down. Must not wait for that. */
    void (*revoked)(void *ctx);
};

struct rb_ocsp_cache_stats {
    bool online; /* there is a cache */
    uint64_t hits, misses, good_count, revoked_count, unknown_count;
};

[[nodiscard]] enum rb_err rb_ocsp_create(const struct rb_ocsp_options *options,
                                         struct rb_ocsp **ret_ocsp);
/**
 * Ownership: lends `config` and `cancel` until the commit or the abandonment. `cancel` may be NULL;
 * when it becomes true, rb_ocsp_attach gives up.
 */
void rb_ocsp_prepare(struct rb_ocsp *ocsp, const struct rb_config *config,
                     const _Atomic bool *cancel);
/**
 * Gives `context`, made from `block` and not shared yet, what the configuration asks for; NULL is
 * allowed. Waits for a responder if there is no current staple on disk. RB_OCSP_MONITOR follows
 * RB_OCSP_CLIENT, and may follow the commit.
 * Errors: RB_ERR_INVALID, RB_ERR_MEMORY, RB_ERR_LIMIT, RB_ERR_CANCELED; `error` has nats-server's words.
 */
[[nodiscard]] enum rb_err rb_ocsp_attach(struct rb_ocsp *ocsp, enum rb_ocsp_kind kind,
                                         const struct rb_tls_config *block,
                                         struct rb_tls_context *context,
                                         char error[RB_CONFIG_ERROR_MAX]);
/** Renews the new staples in place of the old ones, and opens the cache. Call it before the contexts serve. */
void rb_ocsp_commit(struct rb_ocsp *ocsp);
void rb_ocsp_abandon(struct rb_ocsp *ocsp);

/** Any thread. */
struct rb_ocsp_cache_stats rb_ocsp_cache_stats(struct rb_ocsp *ocsp);

/** Makes all requests to responders fail at once, and the checks that wait for them. Any thread. */
void rb_ocsp_cancel(struct rb_ocsp *ocsp);
/** Ends the threads and saves the cache. Contexts may be released later, but not used. NULL is allowed. */
void rb_ocsp_destroy(struct rb_ocsp *ocsp);
