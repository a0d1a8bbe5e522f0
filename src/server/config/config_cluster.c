/* config_cluster.c - `cluster {}`: value tree -> struct rb_cluster_options.
 *
 * Options missing in the block stay 0 or NULL here; config_cluster_settle.c sets the defaults,
 * since some of them depend on options that come later in the file, or on flags.
 */
#include <strings.h>

#include "cluster/members/options.h"
#include "ringbus/bounds.h"
#include "server/config/config_cluster.h"
#include "server/config/config_link.h"

/** The block while it is read. */
struct cluster_block {
    struct rb_cluster_options options;
    char host[RB_CONFIG_TEXT_MAX];
};

#define CLUSTER_OPTIONS(base) (&((struct cluster_block *)(base))->options)

/* ------------------------------------------------------------------ name */

static void set_cluster_name(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_cluster_name(load, entry, "cluster", &CLUSTER_OPTIONS(base)->name);
}

/* ------------------------------------------------------------------ permissions */

/** False after an error. `what` is "export allow". */
static bool take_subjects(struct rb_load *load, const struct rb_conf_entry *entry, const char *what,
                          const struct rb_perm_list *list, const struct rb_slice **ret_subjects,
                          uint32_t *ret_count)
{
    struct rb_slice *subjects = rb_load_take(load, list->count * sizeof(*subjects));
    for (uint32_t i = 0; subjects != NULL && i < list->count; i++) {
        const struct rb_perm_entry *from = &list->entries[i];
        if (from->queue.len > 0) {
            return rb_load_error(load, entry,
                                 "cluster %s: subject \"%.*s %.*s\" is not a valid subject", what,
                                 RB_S_ARG(from->subject), RB_S_ARG(from->queue));
        }
        subjects[i] = from->subject;
    }
    *ret_subjects = subjects;
    *ret_count = subjects == NULL ? 0 : list->count;
    return subjects != NULL;
}

static void set_permissions(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_cluster_options *options = CLUSTER_OPTIONS(base);
    const struct rb_permissions *all = rb_load_permissions(load, entry);
    struct rb_cluster_subjects import = { 0 }, export = { 0 };
    if (all == NULL) {
        return;
    }
    if (all->responses) {
        rb_load_error(load, entry, "Cluster permissions do not support dynamic responses");
        return;
    }
    if (take_subjects(load, entry, "import allow", &all->publish_allow, &import.allow,
                      &import.allow_count) &&
        take_subjects(load, entry, "import deny", &all->publish_deny, &import.deny,
                      &import.deny_count) &&
        take_subjects(load, entry, "export allow", &all->subscribe_allow, &export.allow,
                      &export.allow_count) &&
        take_subjects(load, entry, "export deny", &all->subscribe_deny, &export.deny,
                      &export.deny_count)) {
        options->import = import;
        options->export = export;
        options->has_import = import.allow_count + import.deny_count > 0;
        options->has_export = export.allow_count + export.deny_count > 0;
    }
}

/* ------------------------------------------------------------------ authorization */

static void set_cluster_authorization(struct rb_load *load, const struct rb_conf_entry *entry,
                                      void *base)
{
    struct rb_cluster_options *options = CLUSTER_OPTIONS(base);
    struct rb_load_login login = { .what = "Cluster" };
    rb_load_server_login(load, entry, &login);
    options->user = login.user;
    options->pass = login.pass;
    options->second_pass = login.second_pass;
    options->auth_timeout_ns = login.timeout_ns;
    if (login.permissions != NULL) {
        rb_load_warning(load, entry,
                        "invalid use of field \"authorization\": setting \"permissions\" within "
                        "cluster authorization block is deprecated");
        set_permissions(load, login.permissions, base);
    }
}

static void set_routes(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY)) {
        return;
    }
    if (entry->value->count > RB_PEERS_MAX) {
        rb_load_error(load, entry, "more than %d routes", RB_PEERS_MAX);
        return;
    }
    CLUSTER_OPTIONS(base)->route_count = 0;
    rb_load_urls(load, entry, "route", rb_route_read, &CLUSTER_OPTIONS(base)->routes,
                 &CLUSTER_OPTIONS(base)->route_count);
}

/* ------------------------------------------------------------------ TLS */

static void set_cluster_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_mutual_tls(load, entry, &load->lists->cluster_tls);
}

/* ------------------------------------------------------------------ pool */

static void set_pool_size(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t size;
    if (!rb_load_int(load, entry, &size)) {
        return;
    }
    if (size > RB_ROUTE_POOL_MAX) {
        rb_load_error(load, entry, "%.*s %lld is more than %d", RB_KEY(entry), (long long)size,
                      RB_ROUTE_POOL_MAX);
        return;
    }
    CLUSTER_OPTIONS(base)->pool_size = size < 0 ? -1 : (int32_t)size;
}

static void set_accounts(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct rb_conf_value *value = entry->value;
    if (value->kind != RB_CONF_TEXT && value->kind != RB_CONF_ARRAY) {
        rb_load_error(load, entry, "error parsing accounts: unsupported type %s",
                      rb_conf_kind_text(value->kind));
        return;
    }
    for (const struct rb_conf_item *i = value->kind == RB_CONF_TEXT ? NULL : value->array.first;
         i != NULL; i = i->next) {
        if (i->value->kind != RB_CONF_TEXT) {
            struct rb_conf_entry item = rb_load_item(entry, i);
            rb_load_error(load, &item, "error parsing accounts: unsupported type in array %s",
                          rb_conf_kind_text(i->value->kind));
            return;
        }
    }
    if (value->count >= RB_ROUTE_PINNED_MAX) { /* the system account comes on top */
        rb_load_error(load, entry, "more than %d accounts with a route of their own",
                      RB_ROUTE_PINNED_MAX - 1);
        return;
    }
    (void)rb_load_strings(load, entry, &CLUSTER_OPTIONS(base)->accounts,
                          &CLUSTER_OPTIONS(base)->account_count);
}

static void set_cluster_compression(struct rb_load *load, const struct rb_conf_entry *entry,
                                    void *base)
{
    rb_load_compression(load, entry, RB_COMPRESSION_FAST, &CLUSTER_OPTIONS(base)->compression,
                        CLUSTER_OPTIONS(base)->rtt_thresholds_ns);
}

/* ------------------------------------------------------------------ times */

static void set_cluster_ping_interval(struct rb_load *load, const struct rb_conf_entry *entry,
                                      void *base)
{
    uint64_t ns;
    if (!rb_load_duration(load, entry, 0, &ns)) {
        return;
    }
    if (ns > RB_ROUTE_PING_MAX_NS) {
        rb_load_warning(load, entry,
                        "Cluster 'ping_interval' will reset to 30s which is the max for routes");
    }
    CLUSTER_OPTIONS(base)->ping_interval_ns = ns;
}

/* ------------------------------------------------------------------ the block */

static bool has_route(const struct rb_cluster_options *options,
                      const struct rb_cluster_route *route)
{
    for (uint32_t i = 0; i < options->route_count; i++) {
        const struct rb_cluster_route *const own = &options->routes[i];
        if (own->port == route->port && strcasecmp(own->host, route->host) == 0 &&
            rb_same_string(own->user, route->user) && rb_same_string(own->pass, route->pass)) {
            return true;
        }
    }
    return false;
}

static bool same_cluster_login(const struct rb_diff *diff)
{
    const struct rb_cluster_options *const a = diff->before, *const b = diff->after;
    return rb_same_string(a->user, b->user) && rb_same_string(a->pass, b->pass) &&
           rb_same_string(a->second_pass, b->second_pass) &&
           a->auth_timeout_ns == b->auth_timeout_ns;
}

/* The order does not count. */
static bool same_routes(const struct rb_diff *diff)
{
    const struct rb_cluster_options *const a = diff->before, *const b = diff->after;
    bool same = a->route_count == b->route_count;
    for (uint32_t i = 0; same && i < a->route_count; i++) {
        same = has_route(b, &a->routes[i]) && has_route(a, &b->routes[i]);
    }
    return same;
}

static bool same_subjects(const struct rb_cluster_subjects *a, const struct rb_cluster_subjects *b)
{
    return rb_same_slices(a->allow, a->allow_count, b->allow, b->allow_count) &&
           rb_same_slices(a->deny, a->deny_count, b->deny, b->deny_count);
}

static bool same_permissions(const struct rb_diff *diff)
{
    const struct rb_cluster_options *const a = diff->before, *const b = diff->after;
    return same_subjects(&a->import, &b->import) && same_subjects(&a->export, &b->export);
}

static bool same_cluster_tls(const struct rb_diff *diff)
{
    return rb_same_tls(&diff->running->lists->cluster_tls, &diff->wanted->lists->cluster_tls);
}

#define BLOCK struct cluster_block

static const struct rb_option cluster_options[] = {
    { "listen", ELSEWHERE, LISTEN(host, options.port) },
    { "host net", RESTART, READ(TEXT, host), OF(options.host) },
    { "port", RESTART, FIELD(PORT, options.port) },
    { "name", RESTART, CALL(set_cluster_name), OF(options.name) },
    { "authorization", LIVE, CALL(set_cluster_authorization), .same = same_cluster_login,
      .unshown = true },
    { "routes", LIVE_AS("Reloaded: cluster routes"), CALL(set_routes), .same = same_routes },
    { "tls", LIVE, CALL(set_cluster_tls), .same = same_cluster_tls },
    { "cluster_advertise advertise", LIVE, FIELD(STRING, options.advertise) },
    { "no_advertise", LIVE, FIELD(BOOL, options.no_advertise) },
    { "connect_retries", LIVE, FIELD(COUNT, options.connect_retries) },
    { "connect_backoff", LIVE, FIELD(BOOL, options.connect_backoff) },
    { "permissions", LIVE, CALL(set_permissions), .same = same_permissions },
    { "pool_size", LIVE, CALL(set_pool_size), OF(options.pool_size) },
    { "accounts", LIVE, CALL(set_accounts), OF(options.accounts), AND(options.account_count) },
    { "compression", LIVE, CALL(set_cluster_compression), OF(options.compression),
      AND(options.rtt_thresholds_ns) },
    { "ping_interval", LIVE, CALL(set_cluster_ping_interval), OF(options.ping_interval_ns) },
    { "ping_max", LIVE, FIELD(COUNT, options.ping_max) },
    { "write_deadline", LIVE, FIELD(DURATION, options.write_deadline_ns) },
    { "write_timeout", LIVE,
      CALL_ON(rb_load_set_close_on_timeout, options.close_on_write_timeout) },
    { NULL },
};
#undef BLOCK

void rb_load_cluster(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "Expected map to define cluster, got")) {
        return;
    }
    struct rb_cluster_options *options = rb_config_own_cluster(load->config);
    if (options == NULL) {
        load->out_of_memory = true;
        return;
    }
    struct cluster_block block = { .options = *options };
    rb_load_options(load, entry->value, cluster_options, &block);
    *options = block.options;
    options->host = (const char *)rb_load_copy(load, rb_slice_text(block.host)).ptr;
}

/* Of a block without a port only the name has an effect. */
static struct rb_cluster_options in_force(const struct rb_config *config)
{
    const struct rb_cluster_options *const options = config->lists->cluster;
    return rb_config_has_cluster(config)
               ? *options
               : (struct rb_cluster_options){ .name = options == NULL ? NULL : options->name };
}

void rb_diff_cluster(const struct rb_diff *diff)
{
    const struct rb_cluster_options a = in_force(diff->running), b = in_force(diff->wanted);
    rb_diff_block(diff, cluster_options, &a, &b,
                  (struct rb_diff_words){ .prefix = "cluster ", .line = "Reloaded: cluster" });
}
