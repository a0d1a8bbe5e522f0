/* config_link.h - shared by the readers of `cluster`, `leafnodes` and `gateway` (config*.c only). */
#pragma once

#include "base/duration.h"
#include "cluster/link/options.h"
#include "server/config/config_load.h"
#include "server/config/route_url.h"

#define RB_RTT_THRESHOLDS_DEFAULT_NS { RB_SECOND_NS / 100, RB_SECOND_NS / 20, RB_SECOND_NS / 10 }

/** A template can leave an empty text. */
static inline const char *none_if_empty(const char *text)
{
    return text != NULL && text[0] != 0 ? text : NULL;
}

/** The default time for a login includes the TLS handshake. */
static inline uint64_t auth_timeout_of(const struct rb_tls_config *tls)
{
    return tls->set ? (uint64_t)tls->timeout_ns + RB_SECOND_NS : RB_AUTH_TIMEOUT_DEFAULT_NS;
}

/* config_link.c */
/** `what` is the block that has the name. */
void rb_load_cluster_name(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                          const char **ret_name);
/** Reads write_timeout into a bool, and the timeout of a login into a uint64_t. */
rb_load_setter rb_load_set_close_on_timeout, rb_load_set_auth_timeout;
/** Reads "host" or "host:port" into a string, NULL if it is empty. */
rb_load_setter rb_load_set_advertise;
/** Reads the tls block of links on which both sides show a certificate. */
void rb_load_mutual_tls(struct rb_load *load, const struct rb_conf_entry *entry,
                        struct rb_tls_config *ret_tls);
/** Calls rb_load_no_effect for each key of `block` that is one of `names` and is not off. */
void rb_load_unused_keys(struct rb_load *load, const struct rb_conf_entry *block, const char *names,
                         const char *why);

/** The authorization block of routes or gateways. */
struct rb_load_login {
    const char *what; /* "Cluster" or "Gateway"; set by the caller */
    const char *user, *pass, *second_pass;
    uint64_t timeout_ns;
    const struct rb_conf_entry *block, *permissions; /* the latter is not read yet; NULL: none */
};
void rb_load_server_login(struct rb_load *load, const struct rb_conf_entry *entry,
                          struct rb_load_login *login);
/** URLs without a login get the block's, so that a password need not fit into a URL. */
void rb_config_lend_login(const struct rb_cluster_route *urls, uint32_t count, const char *user,
                          const char *pass);

/** Appends a URL, or an array of them, to *urls. `what` names the kind in errors. */
void rb_load_urls(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                  rb_url_reader *read, const struct rb_cluster_route **urls, uint32_t *count);
/** True for the same URLs with the same logins, in the same order. */
bool rb_same_urls(const struct rb_cluster_route *a, uint32_t a_count,
                  const struct rb_cluster_route *b, uint32_t b_count);
/** `on` is the mode that "on" and true mean. What the option does not name stays. */
void rb_load_compression(struct rb_load *load, const struct rb_conf_entry *entry,
                         enum rb_compression on, enum rb_compression *mode,
                         uint64_t thresholds_ns[3]);

/* config_leaf.c, config_leaf_remote.c, config_gateway.c: read after the accounts, in this order */
void rb_load_leafnodes(struct rb_load *load);
/** Returns the account that `entry` names, "$G" for none. `what` names the block in the error. */
const char *rb_load_local_account(struct rb_load *load, const struct rb_conf_entry *entry,
                                  const char *what);
/** `dial_timeout_ns` is the default of all remotes; 0: none. */
void rb_load_remotes(struct rb_load *load, const struct rb_conf_entry *entry,
                     uint64_t dial_timeout_ns, struct rb_config_leaf *leaf);
/** NULL: `leaf` is NULL or has no remote with that key. */
const struct rb_leaf_remote *rb_config_find_remote(const struct rb_config_leaf *leaf, uint64_t key);
rb_diff_compare rb_diff_remotes;
void rb_load_gateway(struct rb_load *load, const struct rb_conf_entry *entry);
/** Parts of the seal: set the defaults that follow other options. False: no memory. */
void rb_config_settle_leaf(struct rb_config *config);
[[nodiscard]] bool rb_config_settle_gateway(struct rb_config *config);
