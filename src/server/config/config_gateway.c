/* config_gateway.c - `gateway {}`: value tree -> struct rb_config_gateway. */
#include <string.h>

#include "base/number.h"
#include "cluster/members/options.h"
#include "ringbus/bounds.h"
#include "server/config/config_cluster.h"
#include "server/config/config_link.h"

#define PING_MAX_NS (15 * RB_SECOND_NS)

/** The block while it is read. */
struct gateway_block {
    struct rb_config_gateway gateway;
    char host[RB_CONFIG_TEXT_MAX];
};

#define GATEWAY_OPTIONS(base) (&((struct gateway_block *)(base))->gateway.options)

static void set_gateway_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    rb_load_mutual_tls(load, entry, field);
    rb_load_unused_keys(load, entry, "handshake_first first immediate",
                        "gateways always begin with TLS");
    rb_load_unused_keys(load, entry, "connection_rate_limit", "it limits clients only");
}

/* ------------------------------------------------------------------ other clusters */

/** One of `gateways` while it is read. */
struct remote_gateway_block {
    struct rb_gateway_remote remote;
    struct rb_tls_config tls;
};

static void set_gateway_urls(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    struct rb_gateway_remote *remote = &((struct remote_gateway_block *)base)->remote;
    rb_load_urls(load, entry, "gateway", rb_route_read, &remote->urls, &remote->url_count);
}

static void set_remote_gateway_tls(struct rb_load *load, const struct rb_conf_entry *entry,
                                   void *field)
{
    set_gateway_tls(load, entry, field);
    rb_load_unused_keys(load, entry, "verify_and_map verify_cert_and_check_known_urls",
                        "the tls block of an entry of gateways accepts no connections");
}

#define BLOCK struct remote_gateway_block

/** `index` is the entry's place in the list. False after an error. */
static bool read_gateway(struct rb_load *load, const struct rb_conf_entry *entry, uint32_t index,
                         struct remote_gateway_block *block)
{
    static const struct rb_option options[] = {
        { "name", ELSEWHERE, FIELD(STRING, remote.name) },
        { "url urls", ELSEWHERE, CALL(set_gateway_urls) },
        { "tls", ELSEWHERE, CALL_ON(set_remote_gateway_tls, tls) },
        { NULL },
    };
    uint32_t errors = load->errors.count;
    if (rb_load_expect(load, entry, RB_CONF_MAP,
                       "Expected gateway entry to be a map/struct, got")) {
        rb_load_options(load, entry->value, options, block);
    }
    if (load->errors.count > errors) {
        return false;
    }
    if (none_if_empty(block->remote.name) == NULL) {
        return rb_load_error(load, entry, "gateway in the list %u has no name", index);
    }
    return block->remote.url_count > 0 ||
           rb_load_error(load, entry, "gateway \"%s\" has no URL", block->remote.name);
}

/** Puts the URLs of all remotes into one array, each with a login. */
static void join_urls(struct rb_load *load, struct rb_gateway_remote *remotes,
                      struct rb_gateway_options *options)
{
    size_t count = 0;
    for (uint32_t i = 0; i < options->remote_count; i++) {
        count += remotes[i].url_count;
    }
    struct rb_cluster_route *urls = rb_load_take(load, count * sizeof(*urls));
    for (uint32_t i = 0; urls != NULL && i < options->remote_count; i++) {
        remotes[i].urls = memcpy(urls + options->url_count, remotes[i].urls,
                                 remotes[i].url_count * sizeof(*urls));
        options->url_count += remotes[i].url_count;
    }
    options->urls = urls;
    rb_config_lend_login(urls, options->url_count, options->user, options->pass);
}

static void read_remotes(struct rb_load *load, const struct rb_conf_entry *entry,
                         struct rb_config_gateway *gateway)
{
    struct rb_gateway_options *options = &gateway->options;
    if (!rb_load_expect(load, entry, RB_CONF_ARRAY,
                        "Expected gateways field to be an array, got")) {
        return;
    }
    struct rb_gateway_remote *remotes = rb_load_take(load, RB_GATEWAYS_MAX * sizeof(*remotes));
    gateway->remote_tls = rb_load_take(load, RB_GATEWAYS_MAX * sizeof(*gateway->remote_tls));
    options->remotes = remotes;
    if (remotes == NULL || gateway->remote_tls == NULL) {
        return;
    }
    uint32_t index = 0;
    RB_CONF_EACH_ITEM (i, entry->value) {
        struct rb_conf_entry item = rb_load_item(entry, i);
        struct remote_gateway_block block = { 0 };
        if (!read_gateway(load, &item, index++, &block) ||
            strcmp(block.remote.name, options->name) == 0) {
            continue;
        }
        uint32_t at = 0;
        while (at < options->remote_count && strcmp(remotes[at].name, block.remote.name) != 0) {
            at++;
        }
        if (at == RB_GATEWAYS_MAX) {
            rb_load_error(load, &item, "more than %d gateways", RB_GATEWAYS_MAX);
            break;
        }
        if (at < options->remote_count) {
            rb_load_warning(load, &item, "gateway \"%s\" is in the list twice: this entry counts",
                            block.remote.name);
        }
        block.remote.tls_timeout_ns =
            rb_or_default((uint64_t)(block.tls.set ? block.tls : gateway->tls).timeout_ns,
                          RB_TLS_TIMEOUT_DEFAULT_NS);
        remotes[at] = block.remote;
        gateway->remote_tls[at] = block.tls;
        options->remote_count += at == options->remote_count;
    }
    join_urls(load, remotes, options);
}

/* ------------------------------------------------------------------ the block */

static void set_gateway_name(struct rb_load *load, const struct rb_conf_entry *entry, void *base)
{
    rb_load_cluster_name(load, entry, "gateway", &GATEWAY_OPTIONS(base)->name);
}

static void set_gateway_authorization(struct rb_load *load, const struct rb_conf_entry *entry,
                                      void *base)
{
    struct rb_gateway_options *options = GATEWAY_OPTIONS(base);
    struct rb_load_login login = { .what = "Gateway", .pass = "" };
    rb_load_server_login(load, entry, &login);
    options->user = none_if_empty(login.user);
    options->pass = options->user == NULL ? NULL : login.pass;
    options->second_pass = login.second_pass;
    options->auth_timeout_ns = login.timeout_ns;
    if (options->user == NULL && login.pass[0] != 0) {
        rb_load_error(load, entry,
                      "Gateway authorization has a password but no user, so that every server "
                      "would be let in");
    }
    rb_load_unused_keys(load, entry,
                        "default_permissions default_permission permissions proxy_required",
                        "gateways have a user and a password only");
}

static void set_listener_tls(struct rb_load *load, const struct rb_conf_entry *entry, void *field)
{
    uint32_t errors = load->errors.count;
    set_gateway_tls(load, entry, field);
    if (load->errors.count == errors && !rb_config_tls_has_cert(field)) {
        rb_load_error(load, entry, "missing 'cert_file' in TLS configuration of the gateway");
    }
}

static void set_gateway_ping_interval(struct rb_load *load, const struct rb_conf_entry *entry,
                                      void *base)
{
    uint64_t *ns = &GATEWAY_OPTIONS(base)->ping_interval_ns;
    if (rb_load_duration(load, entry, 0, ns) && *ns > PING_MAX_NS) {
        rb_load_warning(load, entry,
                        "Gateway 'ping_interval' will reset to 15s which is the max for gateways");
    }
}

static void compare_gateway_authorization(const struct rb_diff *diff)
{
    const struct rb_gateway_options *const a = diff->before, *const b = diff->after;
    if (a->auth_timeout_ns != b->auth_timeout_ns) {
        rb_diff_refuse(diff, "Gateway: field \"authorization.timeout\"");
    } else if (!rb_same_string(a->user, b->user) || !rb_same_string(a->pass, b->pass) ||
               !rb_same_string(a->second_pass, b->second_pass)) {
        rb_diff_note(diff, "Reloaded: gateway authorization");
    }
}

static bool same_gateway_tls(const struct rb_diff *diff)
{
    return rb_same_tls(&diff->running->lists->gateway->tls, &diff->wanted->lists->gateway->tls);
}

static bool same_remotes(const struct rb_diff *diff)
{
    const struct rb_config_gateway *const a = diff->running->lists->gateway, *const b =
                                                                                 diff->wanted->lists
                                                                                     ->gateway;
    const struct rb_gateway_options *const x = &a->options, *const y = &b->options;
    bool same = x->remote_count == y->remote_count &&
                rb_same_urls(x->urls, x->url_count, y->urls, y->url_count);
    for (uint32_t i = 0; i < x->remote_count && same; i++) {
        same = strcmp(x->remotes[i].name, y->remotes[i].name) == 0 &&
               rb_same_tls(&a->remote_tls[i], &b->remote_tls[i]);
    }
    return same;
}

#undef BLOCK
#define BLOCK struct gateway_block

static const struct rb_option gateway_options[] = {
    { "port", RESTART, FIELD(PORT, gateway.options.port) },
    { "name", RESTART, CALL(set_gateway_name), OF(gateway.options.name) },
    { "listen", ELSEWHERE, LISTEN(host, gateway.options.port) },
    { "host net", RESTART, READ(TEXT, host), OF(gateway.options.host) },
    { "authorization", COMPARED(compare_gateway_authorization), CALL(set_gateway_authorization) },
    { "tls", LIVE_AS("Reloaded: gateway TLS"), READ(CALL, gateway.tls), .set = set_listener_tls,
      .same = same_gateway_tls },
    { "advertise", RESTART, CALL_ON(rb_load_set_advertise, gateway.options.advertise) },
    { "connect_retries", RESTART, FIELD(COUNT, gateway.options.connect_retries) },
    { "connect_backoff", RESTART, FIELD(BOOL, gateway.options.connect_backoff) },
    /* The list needs the name, the login and the tls block, which may come after it. */
    { "gateways", LIVE_AS("Reloaded: gateways"), LATER(gateways), .same = same_remotes },
    { "reject_unknown_cluster reject_unknown", RESTART,
      FIELD(BOOL, gateway.options.reject_unknown) },
    { "write_deadline", RESTART, FIELD(DURATION, gateway.options.write_deadline_ns) },
    { "write_timeout", RESTART,
      CALL_ON(rb_load_set_close_on_timeout, gateway.options.close_on_write_timeout) },
    { "ping_interval", RESTART, CALL(set_gateway_ping_interval),
      OF(gateway.options.ping_interval_ns) },
    { "ping_max", RESTART, FIELD(COUNT, gateway.options.ping_max) },
    { NULL },
};
#undef BLOCK

/* Options are compared as given, since a reload may change the defaults that they follow. A block that comes or goes
 * is refused for its port. */
void rb_diff_gateway(const struct rb_diff *diff)
{
    static const struct rb_gateway_options none;
    const struct rb_config_gateway *const a = diff->running->lists->gateway, *const b =
                                                                                 diff->wanted->lists
                                                                                     ->gateway;
    if (a != NULL || b != NULL) {
        rb_diff_block(diff, gateway_options, a == NULL ? &none : &a->given,
                      b == NULL ? &none : &b->given,
                      (struct rb_diff_words){ .prefix = "Gateway: field \"", .suffix = "\"" });
    }
}

/** False if the block is off, and after an error. */
static bool check_block(struct rb_load *load, const struct rb_conf_entry *entry,
                        const struct rb_gateway_options *options)
{
    const struct rb_config_leaf *leaf = load->lists->leaf;
    if (options->name[0] == 0 && options->port == 0) {
        if (!rb_load_is_nothing(entry->value)) {
            rb_load_no_effect(load, entry, "it has neither a name nor a port");
        }
        return false;
    }
    if (leaf != NULL && leaf->options.listens && load->blocks.system_account == NULL &&
        load->operator_system.len == 0) {
        return rb_load_error(load, entry,
                             "leaf nodes and gateways (both being defined) require a system "
                             "account to also be configured");
    }
    if (options->name[0] == 0) {
        return rb_load_error(load, entry, "gateway has no name");
    }
    return options->port != 0 ||
           rb_load_error(load, entry,
                         "gateway \"%s\" has no port specified (select -1 for random port)",
                         options->name);
}

void rb_load_gateway(struct rb_load *load, const struct rb_conf_entry *entry)
{
    struct gateway_block block = { .gateway.options.name = "" };
    uint32_t errors = load->errors.count;
    if (!rb_load_expect(load, entry, RB_CONF_MAP, "Expected gateway to be a map, got")) {
        return;
    }
    rb_load_options(load, entry->value, gateway_options, &block);
    if (load->blocks.gateways != NULL) {
        read_remotes(load, load->blocks.gateways, &block.gateway);
    }
    if (load->errors.count > errors || !check_block(load, entry, &block.gateway.options)) {
        return;
    }
    block.gateway.options.host =
        block.host[0] == 0 ? "0.0.0.0"
                           : (const char *)rb_load_copy(load, rb_slice_text(block.host)).ptr;
    load->lists->gateway = rb_load_take(load, sizeof(block.gateway));
    if (load->lists->gateway != NULL) {
        *load->lists->gateway = block.gateway;
    }
}

bool rb_config_settle_gateway(struct rb_config *config)
{
    struct rb_config_gateway *gateway = rb_config_own_lists(config)->gateway;
    if (gateway == NULL) {
        return true;
    }
    struct rb_gateway_options *options = &gateway->options;
    const struct rb_tls_config *tls = &gateway->tls;
    uint64_t ping_ns = rb_or_default(options->ping_interval_ns, config->ping_interval_ns);
    gateway->given = *options;
    options->auth_timeout_ns = rb_or_default(options->auth_timeout_ns, auth_timeout_of(tls));
    options->tls_timeout_ns = rb_or_default((uint64_t)tls->timeout_ns, RB_TLS_TIMEOUT_DEFAULT_NS);
    options->tls_map = tls->map;
    options->tls_known_urls = tls->known_urls;
    options->ping_interval_ns = ping_ns < PING_MAX_NS ? ping_ns : PING_MAX_NS;
    options->ping_max = (uint32_t)rb_or_default(options->ping_max, config->ping_max);
    options->write_deadline_ns =
        rb_or_default(options->write_deadline_ns, config->write_deadline_ns);

    struct rb_cluster_options *cluster = rb_config_own_cluster(config);
    if (cluster != NULL && none_if_empty(cluster->name) == NULL) {
        cluster->name = options->name;
    }
    return cluster != NULL;
}
