/* config_cluster.c - `cluster {}`: value tree -> struct rb_cluster_options.
 *
 * Options missing in the block stay 0 or NULL here; config_cluster_settle.c sets the defaults,
 * since some of them depend on options that come later in the file, or on flags.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/members/options.h"
#include "ringbus/bounds.h"
#include "server/config/config_cluster.h"
#include "server/config/config_load.h"
#include "server/config/route_url.h"

#define THRESHOLDS_MAX 4

/** The block while it is read. */
struct cluster_block {
    struct rb_cluster_options options;
    char host[RB_CONFIG_TEXT_MAX];
    int64_t thresholds[THRESHOLDS_MAX]; /* of round trip times, as written */
    uint32_t threshold_count;
    /* Entry at which errors are reported, as in nats-server. */
    const struct rb_conf_entry *authorization;
};

#define OPTIONS(base) (&((struct cluster_block *)(base))->options)

/* ------------------------------------------------------------------ name and address */

static void set_name(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_slice name;
    if (!rb_load_slice(load, entry, &name)) {
        return;
    }
    if (strchr((const char *)name.ptr, ' ') != NULL) {
        rb_load_error(load, entry, "cluster name cannot contain spaces");
    } else if (rb_slice_equal(name, RB_S("_"))) {
        rb_load_error(load, entry, "cluster name is reserved");
    } else {
        OPTIONS(base)->name = (const char *)name.ptr;
    }
}

static void set_listen(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct cluster_block *block = base;
    (void)rb_load_listen(load, entry, block->host, sizeof(block->host), &block->options.port);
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
    struct rb_cluster_options *options = OPTIONS(base);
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

static void set_auth_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    int64_t ns;
    if (rb_load_timeout(load, entry, "error parsing authorization config", true, &ns)) {
        OPTIONS(base)->auth_timeout_ns = (uint64_t)ns;
    }
}

static void refuse_login(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct cluster_block *block = base;
    rb_load_error(load, block->authorization, "Cluster authorization does not %s",
                  rb_load_is_key(entry, "users")   ? "allow multiple users"
                  : rb_load_is_key(entry, "token") ? "support tokens"
                                                   : "support callouts");
}

/* No proxy speaks for servers: as in nats-server, the option has no effect here. */
static void pass_over(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    (void)rb_load_kind(load, entry, RB_CONF_BOOL);
}

static void set_old_permissions(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    const struct cluster_block *block = base;
    rb_load_warning(load, block->authorization,
                    "invalid use of field \"authorization\": setting \"permissions\" within "
                    "cluster authorization block is deprecated");
    set_permissions(load, entry, base);
}

#define BLOCK struct cluster_block

static void set_authorization(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "user username", FIELD(STRING, options.user) },
        { "pass password", FIELD(STRING, options.pass) },
        { "timeout", CALL(set_auth_timeout) },
        { "users token auth_callout auth_hook", CALL(refuse_login) },
        { "default_permissions default_permission permissions", CALL(set_old_permissions) },
        { "proxy_required", CALL(pass_over) },
        { NULL },
    };
    struct cluster_block *block = base;
    if (rb_load_kind(load, entry, RB_CONF_MAP)) {
        block->authorization = entry;
        rb_load_options(load, entry->value, options, base);
    }
}

/** True if there is a route to the same place, with the same login. */
static bool has_route(const struct rb_cluster_route *routes, uint32_t count, const char *shown)
{
    for (uint32_t i = 0; i < count; i++) {
        if (strcmp(routes[i].shown, shown) == 0) {
            return true;
        }
    }
    return false;
}

static void read_route(struct rb_load *load, const struct rb_conf_entry *entry,
                       struct rb_cluster_route *routes, uint32_t *count)
{
    struct rb_slice url;
    struct rb_cluster_route route;
    if (!rb_load_slice(load, entry, &url) || url.len == 0) {
        return; /* a template can leave an empty one */
    }
    const char *problem = rb_route_read(load->arena, url, &route);
    if (problem != NULL) {
        const char *shown = rb_route_url_show(load->arena, url);
        rb_load_error(load, entry, "error parsing route url [\"%s\"]: %s",
                      shown == NULL ? "" : shown, problem);
    } else if (has_route(routes, *count, route.shown)) {
        rb_load_warning(load, entry, "invalid use of field \"%s\": Duplicate route entry detected",
                        route.shown);
    } else {
        routes[(*count)++] = route;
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
    struct rb_cluster_route *routes = rb_load_take(load, entry->value->count * sizeof(*routes));
    uint32_t count = 0;
    for (const struct rb_conf_item *i = routes == NULL ? NULL : entry->value->array.first;
         i != NULL; i = i->next) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        read_route(load, &item, routes, &count);
    }
    OPTIONS(base)->routes = routes;
    OPTIONS(base)->route_count = count;
}

/* ------------------------------------------------------------------ TLS */

static void set_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    load->in_cluster = true;
    rb_load_tls(load, entry, &load->lists->cluster_tls);
    load->in_cluster = false;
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
    OPTIONS(base)->pool_size = size < 0 ? -1 : (int32_t)size;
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
    (void)rb_load_strings(load, entry, &OPTIONS(base)->accounts, &OPTIONS(base)->account_count);
}

/* ------------------------------------------------------------------ compression */

static void set_mode(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct {
        const char *name;
        enum rb_compression mode;
    } modes[] = {
        { "", RB_COMPRESSION_ACCEPT },
        { "accept", RB_COMPRESSION_ACCEPT },
        { "off", RB_COMPRESSION_OFF },
        { "disabled", RB_COMPRESSION_OFF },
        { "false", RB_COMPRESSION_OFF },
        { "on", RB_COMPRESSION_FAST },
        { "enabled", RB_COMPRESSION_FAST },
        { "true", RB_COMPRESSION_FAST },
        { "s2_fast", RB_COMPRESSION_FAST },
        { "fast", RB_COMPRESSION_FAST },
        { "s2_better", RB_COMPRESSION_BETTER },
        { "better", RB_COMPRESSION_BETTER },
        { "s2_best", RB_COMPRESSION_BEST },
        { "best", RB_COMPRESSION_BEST },
        { "s2_auto", RB_COMPRESSION_AUTO },
        { "auto", RB_COMPRESSION_AUTO },
        { "not supported", RB_COMPRESSION_NOT_SUPPORTED },
        { "not_supported", RB_COMPRESSION_NOT_SUPPORTED },
    };
    if (!rb_load_kind(load, entry, RB_CONF_TEXT)) {
        return;
    }
    struct rb_slice name = entry->value->text;
    for (size_t i = 0; i < sizeof(modes) / sizeof(modes[0]); i++) {
        if (rb_slice_equal_fold(name, rb_slice_text(modes[i].name))) {
            OPTIONS(base)->compression = modes[i].mode;
            return;
        }
    }
    rb_load_error(load, entry, "unsupported compression mode \"%.*s\"", RB_S_ARG(name));
}

/** "[10ms 5ms]" */
static const char *show_thresholds(const struct cluster_block *block, char *out, size_t cap)
{
    char text[RB_DURATION_TEXT_MAX];
    int len = 0;
    for (uint32_t i = 0; i < block->threshold_count; i++) {
        len += snprintf(out + len, cap - (size_t)len, "%s%s", i == 0 ? "[" : " ",
                        rb_config_show_duration(block->thresholds[i], text));
    }
    snprintf(out + len, cap - (size_t)len, "]");
    return out;
}

/**
 * Sets thresholds of mode "auto". The last level in the list has no limit, unless the list has all;
 * a threshold of 0 leaves its level out.
 */
static void take_thresholds(struct rb_load *load, const struct rb_conf_entry *entry,
                            struct cluster_block *block)
{
    char shown[THRESHOLDS_MAX * RB_DURATION_TEXT_MAX];
    uint32_t count = block->threshold_count;
    int64_t before = 0;
    while (count > 0 && block->thresholds[count - 1] <= 0) {
        count--;
    }
    if (count == 0) {
        rb_load_error(load, entry, "compression mode \"auto\" requires at least one RTT threshold");
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        int64_t ns = block->thresholds[i] < 0 ? 0 : block->thresholds[i];
        if (ns != 0 && ns < before) {
            rb_load_error(load, entry, "RTT threshold values %s should be in ascending order",
                          show_thresholds(block, shown, sizeof(shown)));
            return;
        }
        before = ns > before ? ns : before;
        if (i < 3) {
            block->options.rtt_thresholds_ns[i] = (uint64_t)ns;
        }
    }
    for (uint32_t i = count - 1; i < 3 && count < 3; i++) {
        block->options.rtt_thresholds_ns[i] = UINT64_MAX;
    }
}

static void set_thresholds(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct cluster_block *block = base;
    if (!rb_load_kind(load, entry, RB_CONF_ARRAY)) {
        return;
    }
    if (entry->value->count > THRESHOLDS_MAX) {
        rb_load_error(load, entry,
                      "compression mode \"auto\" should have no more than 4 RTT thresholds");
        return;
    }
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        char text[RB_CONFIG_TEXT_MAX], problem[256];
        int64_t *next = &block->thresholds[block->threshold_count];
        if (!rb_load_text(load, &item, text, sizeof(text))) {
            return;
        }
        if (!rb_config_parse_duration(text, next, problem, sizeof(problem))) {
            rb_load_error(load, entry, "%s", problem);
            return;
        }
        block->threshold_count++;
    }
}

static void set_compression(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    static const struct rb_option options[] = {
        { "mode", CALL(set_mode) },
        { "rtt_thresholds thresholds rtts rtt", CALL(set_thresholds) },
        { NULL },
    };
    struct cluster_block *block = base;
    const struct rb_conf_value *value = entry->value;
    if (value->kind == RB_CONF_BOOL) {
        block->options.compression = value->boolean ? RB_COMPRESSION_FAST : RB_COMPRESSION_OFF;
    } else if (value->kind == RB_CONF_TEXT) {
        set_mode(load, entry, base);
    } else if (value->kind == RB_CONF_MAP) {
        uint32_t errors = load->errors.count;
        rb_load_options(load, value, options, base);
        if (load->errors.count == errors && block->options.compression == RB_COMPRESSION_AUTO &&
            block->threshold_count > 0) {
            take_thresholds(load, entry, block);
        }
    } else {
        rb_load_error(load, entry, "field \"%.*s\" should be a boolean or a structure, got %s",
                      RB_KEY(entry), rb_conf_kind_text(value->kind));
    }
}

/* ------------------------------------------------------------------ times */

static void set_ping_interval(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    uint64_t ns;
    if (!rb_load_duration(load, entry, 0, &ns)) {
        return;
    }
    if (ns > RB_ROUTE_PING_MAX_NS) {
        rb_load_warning(load, entry,
                        "Cluster 'ping_interval' will reset to 30s which is the max for routes");
    }
    OPTIONS(base)->ping_interval_ns = ns;
}

static void set_write_timeout(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    if (!rb_load_kind(load, entry, RB_CONF_TEXT)) {
        return;
    }
    struct rb_slice policy = entry->value->text;
    bool close = rb_slice_equal(policy, RB_S("close"));
    if (!close && !rb_slice_equal(policy, RB_S("default")) &&
        !rb_slice_equal(policy, RB_S("retry"))) {
        rb_load_error(load, entry, "%.*s must be 'default', 'close' or 'retry'", RB_KEY(entry));
        return;
    }
    OPTIONS(base)->close_on_write_timeout = close;
}

/* ------------------------------------------------------------------ the block */

static const struct rb_option cluster_options[] = {
    { "name", CALL(set_name) },
    { "listen", CALL(set_listen) },
    { "port", FIELD(PORT, options.port) },
    { "host net", FIELD(TEXT, host) },
    { "authorization", CALL(set_authorization) },
    { "routes", CALL(set_routes) },
    { "tls", CALL(set_tls) },
    { "cluster_advertise advertise", FIELD(STRING, options.advertise) },
    { "no_advertise", FIELD(BOOL, options.no_advertise) },
    { "connect_retries", FIELD(COUNT, options.connect_retries) },
    { "connect_backoff", FIELD(BOOL, options.connect_backoff) },
    { "permissions", CALL(set_permissions) },
    { "pool_size", CALL(set_pool_size) },
    { "accounts", CALL(set_accounts) },
    { "compression", CALL(set_compression) },
    { "ping_interval", CALL(set_ping_interval) },
    { "ping_max", FIELD(COUNT, options.ping_max) },
    { "write_deadline", FIELD(DURATION, options.write_deadline_ns) },
    { "write_timeout", CALL(set_write_timeout) },
    { NULL },
};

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
