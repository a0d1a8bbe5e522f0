/* config_diff_links.c - compares the leafnodes and gateway blocks of two configurations.
 *
 * 1. Logins, TLS, compression, and the lists of remotes and of gateways may change. The links read
 *    them from the current settings, so these changes have lines for the log and no RB_CHANGE_* bit.
 * 2. Options that default to one of the top level are compared as given, since a reload may change
 *    that one.
 */
#include "server/config/config_diff_inside.h"
#include "server/config/config_link.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/** An option that cannot change. */
struct fixed {
    const char *key;
    bool same;
};

/** Returns the key of the first that differs; NULL: none. */
static const char *first_changed(const struct fixed *options, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!options[i].same) {
            return options[i].key;
        }
    }
    return NULL;
}

/* ------------------------------------------------------------------ refusals */

static bool same_proxy(const struct rb_link_proxy *a, const struct rb_link_proxy *b)
{
    return a == NULL || b == NULL
               ? a == b
               : strcmp(a->host, b->host) == 0 && a->port == b->port && a->tls == b->tls;
}

static const char *changed_of_remote(const struct rb_leaf_remote *a, const struct rb_leaf_remote *b)
{
    const struct fixed options[] = {
        { "hub", a->hub == b->hub },
        { "no_randomize", a->no_randomize == b->no_randomize },
        { "deny_imports", same_slices(a->deny_imports, a->deny_import_count, b->deny_imports,
                                      b->deny_import_count) },
        { "deny_exports", same_slices(a->deny_exports, a->deny_export_count, b->deny_exports,
                                      b->deny_export_count) },
        { "ws_compression", a->ws_compression == b->ws_compression },
        { "ws_no_masking", a->ws_no_masking == b->ws_no_masking },
        { "isolate_leafnode_interest", a->isolate == b->isolate },
        { "request_isolation", a->request_isolation == b->request_isolation },
        { "ignore_discovered_servers",
          a->ignore_discovered_servers == b->ignore_discovered_servers },
        { "jetstream_cluster_migrate", a->jetstream_migrate == b->jetstream_migrate &&
                                           a->migrate_delay_ns == b->migrate_delay_ns },
        { "first_info_timeout", a->first_info_timeout_ns == b->first_info_timeout_ns },
        { "dial_timeout", a->dial_timeout_ns == b->dial_timeout_ns },
        { "proxy", same_proxy(a->proxy, b->proxy) },
    };
    return first_changed(options, COUNT(options));
}

static const char *changed_of_leaf(const struct rb_leaf_options *a, const struct rb_leaf_options *b)
{
    const struct fixed options[] = {
        { "host", strcmp(a->host, b->host) == 0 },
        { "advertise", same_string(a->advertise, b->advertise) },
        { "no_advertise", a->no_advertise == b->no_advertise },
        { "authorization.timeout", a->auth_timeout_ns == b->auth_timeout_ns },
        { "min_version", same_string(a->min_version, b->min_version) },
        { "isolate_leafnode_interest", a->isolate == b->isolate },
        { "reconnect", a->reconnect_ns == b->reconnect_ns },
        { "ping_interval", a->ping_interval_ns == b->ping_interval_ns },
        { "ping_max", a->ping_max == b->ping_max },
        { "write_deadline", a->write_deadline_ns == b->write_deadline_ns },
        { "write_timeout", a->close_on_write_timeout == b->close_on_write_timeout },
    };
    return first_changed(options, COUNT(options));
}

static const char *changed_of_gateway(const struct rb_gateway_options *a,
                                      const struct rb_gateway_options *b)
{
    const struct fixed options[] = {
        { "name", strcmp(a->name, b->name) == 0 },
        { "host", strcmp(a->host, b->host) == 0 },
        { "advertise", same_string(a->advertise, b->advertise) },
        { "authorization.timeout", a->auth_timeout_ns == b->auth_timeout_ns },
        { "reject_unknown_cluster", a->reject_unknown == b->reject_unknown },
        { "connect_retries", a->connect_retries == b->connect_retries },
        { "connect_backoff", a->connect_backoff == b->connect_backoff },
        { "ping_interval", a->ping_interval_ns == b->ping_interval_ns },
        { "ping_max", a->ping_max == b->ping_max },
        { "write_deadline", a->write_deadline_ns == b->write_deadline_ns },
        { "write_timeout", a->close_on_write_timeout == b->close_on_write_timeout },
    };
    return first_changed(options, COUNT(options));
}

static bool check_port(const char *block, int32_t a, int32_t b, char *error)
{
    return a == b || rb_diff_refuse(error, "%s: field \"port\": old=%d, new=%d", block, a, b);
}

static bool check_leaf(const struct rb_config_leaf *a, const struct rb_config_leaf *b, char *error)
{
    if (!check_port("LeafNode", a == NULL ? 0 : a->given.port, b == NULL ? 0 : b->given.port,
                    error)) {
        return false;
    }
    if (a == NULL || b == NULL) {
        return true; /* the whole list of remotes comes or goes */
    }
    const char *key = changed_of_leaf(&a->given, &b->given);
    if (key != NULL) {
        return rb_diff_refuse(error, "LeafNode: field \"%s\"", key);
    }
    for (uint32_t i = 0; i < b->options.remote_count; i++) {
        const struct rb_leaf_remote *now = &b->options.remotes[i];
        const struct rb_leaf_remote *before = rb_config_find_remote(a, now->key);
        key = before == NULL ? NULL : changed_of_remote(before, now);
        if (key != NULL) {
            return rb_diff_refuse(error, "LeafNode: remote %s: field \"%s\"", b->remotes[i].name,
                                  key);
        }
    }
    return true;
}

static bool check_gateway(const struct rb_config_gateway *a, const struct rb_config_gateway *b,
                          char *error)
{
    if (!check_port("Gateway", a == NULL ? 0 : a->given.port, b == NULL ? 0 : b->given.port,
                    error)) {
        return false;
    }
    const char *key = a == NULL || b == NULL ? NULL : changed_of_gateway(&a->given, &b->given);
    return key == NULL || rb_diff_refuse(error, "Gateway: field \"%s\"", key);
}

static bool same_domains(const struct rb_config_lists *a, const struct rb_config_lists *b)
{
    uint32_t equal_count = 0;
    for (uint32_t i = 0; i < a->js_domain_count; i++) {
        for (uint32_t k = 0; k < b->js_domain_count; k++) {
            equal_count += rb_slice_equal(a->js_domain_accounts[i], b->js_domain_accounts[k]) &&
                           rb_slice_equal(a->js_domains[i], b->js_domains[k]);
        }
    }
    return equal_count == a->js_domain_count && equal_count == b->js_domain_count;
}

bool rb_diff_check_links(const struct rb_config *a, const struct rb_config *b, char *error)
{
    return check_leaf(a->lists->leaf, b->lists->leaf, error) &&
           check_gateway(a->lists->gateway, b->lists->gateway, error) &&
           (same_domains(a->lists, b->lists) || rb_diff_refuse(error, "default_js_domain"));
}

/* ------------------------------------------------------------------ changes */

static void note_if(struct rb_config_changes *changes, bool changed, const char *what)
{
    if (changed) {
        rb_diff_note(changes, 0, "Reloaded: %s", what);
    }
}

static bool same_urls(const struct rb_cluster_route *a, uint32_t a_count,
                      const struct rb_cluster_route *b, uint32_t b_count)
{
    bool equal = a_count == b_count;
    for (uint32_t i = 0; i < a_count && equal; i++) {
        equal = strcmp(a[i].shown, b[i].shown) == 0 && same_string(a[i].user, b[i].user) &&
                same_string(a[i].pass, b[i].pass);
    }
    return equal;
}

static bool same_users(const struct rb_leaf_options *a, const struct rb_leaf_options *b)
{
    bool equal = a->user_count == b->user_count && strcmp(a->account, b->account) == 0;
    for (uint32_t i = 0; i < a->user_count && equal; i++) {
        const struct rb_leaf_user *x = &a->users[i], *y = &b->users[i];
        equal = same_string(x->user, y->user) && same_string(x->pass, y->pass) &&
                same_string(x->nkey, y->nkey) && strcmp(x->account, y->account) == 0 &&
                x->proxy_required == y->proxy_required;
    }
    return equal;
}

static bool same_tls(const struct rb_tls_config *a, const struct rb_tls_config *b)
{
    return rb_diff_same_tls(a, b) && rb_diff_same_ocsp_peer(a, b) &&
           a->handshake_first == b->handshake_first &&
           a->handshake_first_fallback_ns == b->handshake_first_fallback_ns;
}

static bool same_thresholds(const uint64_t a[3], const uint64_t b[3])
{
    return memcmp(a, b, 3 * sizeof(*a)) == 0;
}

/** Returns what became of the remote at `index` of `now`; NULL: nothing. */
static const char *change_of_remote(const struct rb_config_leaf *before,
                                    const struct rb_config_leaf *now, uint32_t index)
{
    const struct rb_leaf_remote *b = &now->options.remotes[index];
    const struct rb_leaf_remote *a = rb_config_find_remote(before, b->key);
    if (a == NULL) {
        return "added";
    }
    if (a->disabled != b->disabled) {
        return b->disabled ? "Disabled value is: true" : "Disabled value is: false";
    }
    bool same =
        a->compression == b->compression &&
        same_thresholds(a->rtt_thresholds_ns, b->rtt_thresholds_ns) &&
        same_urls(a->urls, a->url_count, b->urls, b->url_count) &&
        same_tls(&before->remotes[a - before->options.remotes].tls, &now->remotes[index].tls);
    return same ? NULL : "changed";
}

/** Keeps the last line for the remotes that have no room. */
static void note_remote(struct rb_config_changes *changes, const char *name, const char *change)
{
    if (change != NULL && changes->count + 1 < RB_CONFIG_CHANGES_MAX) {
        rb_diff_note(changes, 0, "Reloaded: LeafNode Remote %.256s %s", name, change);
    } else {
        note_if(changes, change != NULL && changes->count < RB_CONFIG_CHANGES_MAX,
                "further LeafNode Remotes");
    }
}

static void note_leaf(const struct rb_config_leaf *a, const struct rb_config_leaf *b,
                      struct rb_config_changes *changes)
{
    if (a != NULL && b != NULL) {
        const struct rb_leaf_options *x = &a->options, *y = &b->options;
        note_if(changes, !same_users(x, y), "LeafNode authorization");
        note_if(changes, !same_tls(&a->tls, &b->tls), "LeafNode TLS");
        note_if(changes,
                x->compression != y->compression ||
                    !same_thresholds(x->rtt_thresholds_ns, y->rtt_thresholds_ns),
                "LeafNode Compression");
    }
    for (uint32_t i = 0; a != NULL && i < a->options.remote_count; i++) {
        bool stays = rb_config_find_remote(b, a->options.remotes[i].key) != NULL;
        note_remote(changes, a->remotes[i].name, stays ? NULL : "removed");
    }
    for (uint32_t i = 0; b != NULL && i < b->options.remote_count; i++) {
        note_remote(changes, b->remotes[i].name, change_of_remote(a, b, i));
    }
}

static void note_gateway(const struct rb_config_gateway *a, const struct rb_config_gateway *b,
                         struct rb_config_changes *changes)
{
    const struct rb_gateway_options *x = &a->options, *y = &b->options;
    bool same = x->remote_count == y->remote_count &&
                same_urls(x->urls, x->url_count, y->urls, y->url_count);
    for (uint32_t i = 0; i < x->remote_count && same; i++) {
        same = strcmp(x->remotes[i].name, y->remotes[i].name) == 0 &&
               rb_diff_same_tls(&a->remote_tls[i], &b->remote_tls[i]);
    }
    note_if(changes, !same_string(x->user, y->user) || !same_string(x->pass, y->pass),
            "gateway authorization");
    note_if(changes, !rb_diff_same_tls(&a->tls, &b->tls), "gateway TLS");
    note_if(changes, !same, "gateways");
}

void rb_diff_note_links(const struct rb_config *a, const struct rb_config *b,
                        struct rb_config_changes *changes)
{
    if (a->lists->gateway != NULL && b->lists->gateway != NULL) {
        note_gateway(a->lists->gateway, b->lists->gateway, changes);
    }
    note_leaf(a->lists->leaf, b->lists->leaf, changes);
}
