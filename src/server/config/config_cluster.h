/* config_cluster.h - options of the cluster block from other sources: flags, the fields of an
 * embedding program, defaults. */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "server/config/config.h"

/** Values that override a `tls` block; NULL, "" or 0: the block's. */
struct rb_tls_overlay {
    const char *cert_file, *key_file, *ca_file; /* the first two replace the block's certificates */
    const char *min_version, *server_name;
    const char *ciphers, *curves; /* names with commas between */
    int64_t timeout_ns;
    uint64_t flags; /* RB_TLS_OVERLAY_* */
};
enum { RB_TLS_OVERLAY_VERIFY = 1, RB_TLS_OVERLAY_OPTIONAL = 2, RB_TLS_OVERLAY_INSECURE = 4 };

/**
 * Options that override the block; NULL or 0: the block's value stays. An empty text counts as
 * none, except in `listen`.
 */
struct rb_cluster_overlay {
    /**
     * URL of host and port; its user becomes the cluster's, and without one the cluster has none.
     * "": no cluster.
     */
    const char *listen;
    const char *routes; /* URLs with commas between; they replace the block's */
    const char *name, *host, *user, *pass, *advertise;
    struct rb_tls_overlay tls;
    int32_t port, pool_size;
    const bool *no_advertise;
    const int64_t *connect_retries;
};

/** True if any field is set. */
bool rb_cluster_overlay_given(const struct rb_cluster_overlay *overlay);
/** Call before the seal. RB_ERR_INVALID: `error` has the reason, without passwords. */
[[nodiscard]] enum rb_err rb_config_lay_cluster(struct rb_config *config,
                                                const struct rb_cluster_overlay *overlay,
                                                char error[RB_CONFIG_ERROR_MAX]);
/** True if the server has a port for other servers. */
bool rb_config_has_cluster(const struct rb_config *config);
/**
 * rb_config_load_text with the overlays between the text (NULL: none) and the seal. An authority in
 * `clients` makes clients show a certificate.
 */
[[nodiscard]] enum rb_err rb_config_load_over(struct rb_config *config, const char *path,
                                              const char *text,
                                              const struct rb_tls_overlay *clients,
                                              const struct rb_cluster_overlay *overlay,
                                              char error[RB_CONFIG_ERROR_MAX]);

struct rb_cluster_options;
/**
 * Returns the block of a configuration that is not sealed, made when there is none. NULL: no
 * memory.
 */
struct rb_cluster_options *rb_config_own_cluster(struct rb_config *config);
/** Part of the seal: sets the defaults of missing options. False: no memory. */
[[nodiscard]] bool rb_config_settle_cluster(struct rb_config *config);
