/* config_cluster_settle.c - completes the cluster block before the seal: options from flags and
 * embedding programs, then defaults.
 *
 * Until the seal 0 and NULL mean "not given"; afterwards every field has the value that the cluster
 * library uses.
 */
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "cluster/members/options.h"
#include "ringbus/bounds.h"
#include "server/config/config_cluster.h"
#include "server/config/config_link.h"
#include "server/config/route_url.h"

struct rb_cluster_options *rb_config_own_cluster(struct rb_config *config)
{
    struct rb_config_lists *lists = rb_config_own_lists(config);
    if (lists->cluster == NULL) {
        struct rb_cluster_options *made = rb_arena_take(config->policy->arena, sizeof(*made));
        if (made == NULL) {
            return NULL;
        }
        *made = (struct rb_cluster_options){
            .compression = RB_COMPRESSION_ACCEPT,
            .rtt_thresholds_ns = RB_RTT_THRESHOLDS_DEFAULT_NS,
        };
        lists->cluster = made;
    }
    return (struct rb_cluster_options *)(uintptr_t)lists->cluster;
}

bool rb_config_has_cluster(const struct rb_config *config)
{
    return config->lists != NULL && config->lists->cluster != NULL && config->lists->cluster->set;
}

/* ------------------------------------------------------------------ overrides */

static enum rb_err refuse_url(struct rb_config *config, const char *what, struct rb_slice url,
                              const char *problem, char error[RB_CONFIG_ERROR_MAX])
{
    const char *shown = rb_route_url_show(config->policy->arena, url);
    if (shown == NULL) {
        return rb_config_no_memory(error);
    }
    snprintf(error, RB_CONFIG_ERROR_MAX, "error parsing %s url [\"%.1024s\"]: %s", what, shown,
             problem);
    return RB_ERR_INVALID;
}

/** Sets host, port and login from `listen`. */
static enum rb_err lay_listen(struct rb_config *config, struct rb_cluster_options *options,
                              const char *listen, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_route_url url;
    if (listen[0] == 0) {
        options->port = 0;
        return RB_OK;
    }
    const char *problem = rb_route_url_read(config->policy->arena, rb_slice_text(listen), &url);
    if (problem != NULL) {
        return refuse_url(config, "cluster", rb_slice_text(listen), problem, error);
    }
    if (url.tls && !config->lists->cluster_tls.set) {
        return refuse_url(config, "cluster", rb_slice_text(listen),
                          "it asks for TLS, but `cluster` has no `tls` block", error);
    }
    if (url.user != NULL && url.pass == NULL) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "expected cluster password to be set");
        return RB_ERR_INVALID;
    }
    options->host = url.host;
    options->port = url.port;
    options->user = url.user;
    options->pass = url.pass;
    options->second_pass = nullptr;
    return RB_OK;
}

static enum rb_err lay_routes(struct rb_config *config, struct rb_cluster_options *options,
                              const char *text, char error[RB_CONFIG_ERROR_MAX])
{
    struct rb_cluster_route *routes =
        rb_arena_take(config->policy->arena, RB_PEERS_MAX * sizeof(*routes));
    uint32_t count = 0;
    if (routes == NULL) {
        return rb_config_no_memory(error);
    }
    for (text += strspn(text, ", "); *text != 0; text += strspn(text, ", ")) {
        struct rb_slice url = rb_slice_of(text, strcspn(text, ","));
        text += url.len;
        if (count == RB_PEERS_MAX) {
            snprintf(error, RB_CONFIG_ERROR_MAX, "more than %d routes", RB_PEERS_MAX);
            return RB_ERR_INVALID;
        }
        const char *problem = rb_route_read(config->policy->arena, url, &routes[count]);
        if (problem != NULL) {
            return refuse_url(config, "route", url, problem, error);
        }
        count++;
    }
    options->routes = routes;
    options->route_count = count;
    return RB_OK;
}

static bool has_text(const char *text)
{
    return text != NULL && text[0] != 0;
}

/** False: no memory. An empty text counts as none. */
static bool overlay_text(struct rb_config *config, const char *text, const char **field)
{
    if (has_text(text)) {
        *field = rb_config_keep(config, text);
        return *field != NULL;
    }
    return true;
}

/** Splits a copy of `text` at its commas. False: no memory. */
static bool lay_names(struct rb_config *config, const char *text, const char ***names,
                      uint32_t *count)
{
    if (!has_text(text)) {
        return true;
    }
    char *rest = rb_arena_copy(config->policy->arena, rb_slice_text(text));
    *names = rb_arena_take(config->policy->arena, (strlen(text) + 1) * sizeof(**names));
    for (*count = 0; *names != NULL && rest != NULL; ++*count) {
        (*names)[*count] = strsep(&rest, ",");
    }
    return *count > 0;
}

static bool has_rules(const struct rb_tls_overlay *overlay)
{
    return has_text(overlay->min_version) || has_text(overlay->ciphers) ||
           has_text(overlay->curves) || has_text(overlay->server_name) || overlay->flags != 0;
}

static enum rb_err overlay_tls(struct rb_config *config, const struct rb_tls_overlay *overlay,
                               struct rb_tls_config *tls, char error[RB_CONFIG_ERROR_MAX])
{
    tls->timeout_ns = overlay->timeout_ns != 0 ? overlay->timeout_ns : tls->timeout_ns;
    const bool has_files =
        has_text(overlay->cert_file) || has_text(overlay->key_file) || has_text(overlay->ca_file);
    if (!has_files && !tls->set && (overlay->timeout_ns != 0 || has_rules(overlay))) {
        snprintf(error, RB_CONFIG_ERROR_MAX, "a TLS %s needs a certificate and its key",
                 has_rules(overlay) ? "option" : "timeout");
        return RB_ERR_INVALID;
    }
    if (!has_files && !has_rules(overlay)) {
        return RB_OK;
    }
    tls->set = true;
    tls->timeout_ns = tls->timeout_ns == 0 ? RB_TLS_TIMEOUT_DEFAULT_NS : tls->timeout_ns;
    tls->insecure |= (overlay->flags & RB_TLS_OVERLAY_INSECURE) != 0;
    if (has_text(overlay->cert_file)) {
        tls->cert_count = 0; /* replaces the block's pairs */
    }
    if (!overlay_text(config, overlay->cert_file, &tls->cert_file) ||
        !overlay_text(config, overlay->key_file, &tls->key_file) ||
        !overlay_text(config, overlay->ca_file, &tls->ca_file) ||
        !overlay_text(config, overlay->min_version, &tls->min_version) ||
        !overlay_text(config, overlay->server_name, &tls->server_name) ||
        !lay_names(config, overlay->ciphers, &tls->ciphers, &tls->cipher_count) ||
        !lay_names(config, overlay->curves, &tls->curves, &tls->curve_count)) {
        return rb_config_no_memory(error);
    }
    return rb_config_tls_try(tls, error);
}

/* `verify` or `verify_and_map` in the text is never weakened. */
static void lay_verify(const struct rb_tls_overlay *clients, struct rb_tls_config *tls)
{
    const bool optional = (clients->flags & RB_TLS_OVERLAY_OPTIONAL) != 0 || tls->verify_optional;
    tls->verify |=
        (clients->flags & RB_TLS_OVERLAY_VERIFY) != 0 || (has_text(clients->ca_file) && !optional);
    tls->verify_optional = optional && !tls->verify;
}

bool rb_cluster_overlay_given(const struct rb_cluster_overlay *overlay)
{
    static const struct rb_cluster_overlay nothing;
    return memcmp(overlay, &nothing, sizeof(nothing)) != 0; /* the struct has no gaps */
}

enum rb_err rb_config_lay_cluster(struct rb_config *config,
                                  const struct rb_cluster_overlay *overlay,
                                  char error[RB_CONFIG_ERROR_MAX])
{
    if (!rb_cluster_overlay_given(overlay)) {
        return RB_OK; /* without overrides no block is made */
    }
    struct rb_cluster_options *options = rb_config_own_cluster(config);
    enum rb_err err = options == NULL ? rb_config_no_memory(error) : RB_OK;
    if (err == RB_OK && overlay->listen != NULL) {
        err = lay_listen(config, options, overlay->listen, error);
    }
    if (err == RB_OK && has_text(overlay->routes)) {
        err = lay_routes(config, options, overlay->routes, error);
    }
    if (err == RB_OK) {
        err = overlay_tls(config, &overlay->tls, &rb_config_own_lists(config)->cluster_tls, error);
    }
    if (err != RB_OK) {
        return err;
    }
    options->second_pass = overlay->pass == nullptr ? options->second_pass : nullptr;
    if (!overlay_text(config, overlay->name, &options->name) ||
        !overlay_text(config, overlay->host, &options->host) ||
        !overlay_text(config, overlay->user, &options->user) ||
        !overlay_text(config, overlay->pass, &options->pass) ||
        !overlay_text(config, overlay->advertise, &options->advertise)) {
        return rb_config_no_memory(error);
    }
    options->port = overlay->port != 0 ? overlay->port : options->port;
    options->pool_size = overlay->pool_size != 0 ? overlay->pool_size : options->pool_size;
    if (overlay->no_advertise != NULL) {
        options->no_advertise = *overlay->no_advertise;
    }
    if (overlay->connect_retries != NULL) {
        int64_t count = *overlay->connect_retries;
        options->connect_retries = count < 0 ? 0 : count > INT32_MAX ? INT32_MAX : (uint32_t)count;
    }
    return RB_OK;
}

enum rb_err rb_config_load_over(struct rb_config *config, const char *path, const char *text,
                                const struct rb_tls_overlay *clients,
                                const struct rb_cluster_overlay *overlay,
                                char error[RB_CONFIG_ERROR_MAX])
{
    char sealing[RB_CONFIG_ERROR_MAX] = "";
    enum rb_err err = RB_OK;
    error[0] = 0;
    if (text != NULL) {
        err = rb_config_read_text(config, path, rb_slice_text(text), has_text(clients->cert_file),
                                  error);
    }
    if (err == RB_OK && !rb_config_begin(config)) {
        err = rb_config_no_memory(error);
    }
    if (err != RB_OK) {
        return err;
    }
    struct rb_tls_config *tls = &rb_config_own_lists(config)->tls;
    lay_verify(clients, tls);
    err = overlay_tls(config, clients, tls, sealing);
    if (err == RB_OK) {
        err = rb_config_lay_cluster(config, overlay, sealing);
    }
    if (err == RB_OK) {
        err = rb_config_seal(config, sealing);
    }
    if (err != RB_OK) { /* else `error` holds the text's warnings */
        memcpy(error, sealing, sizeof(sealing));
    }
    return err;
}

/* ------------------------------------------------------------------ defaults */

/** Gives the system account a route of its own, unless there is no pool. False: no memory. */
static bool pin_system_account(struct rb_config *config, struct rb_cluster_options *options)
{
    const struct rb_policy *policy = config->policy;
    if (options->pool_size < 0 || policy->system_account < 0) {
        return true;
    }
    struct rb_slice system = policy->accounts[policy->system_account].name;
    char *name = rb_arena_copy(policy->arena, system);
    const char **names =
        rb_arena_take(policy->arena, (options->account_count + 1) * sizeof(*names));
    if (name == NULL || names == NULL) {
        return false;
    }

    uint32_t count = 0;
    bool found = false;
    for (uint32_t i = 0; i < options->account_count; i++) {
        found |= strcmp(options->accounts[i], name) == 0;
        names[count] = options->accounts[i];
        count += names[count][0] != 0; /* a template can leave an empty one */
    }
    if (!found) {
        names[count++] = name;
    }
    options->accounts = names;
    options->account_count = count;
    return true;
}

/** At least what JSON needs for the list: an escaped byte takes six. */
static uint64_t list_bytes(const struct rb_slice *subjects, uint32_t count)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < count; i++) {
        bytes += sizeof("\"\",") - 1;
        for (size_t k = 0; k < subjects[i].len; k++) {
            uint8_t byte = subjects[i].ptr[k];
            bytes += byte < ' ' || byte > '~' || strchr("<>&\"\\", byte) != NULL ? 6 : 1;
        }
    }
    return bytes;
}

static uint64_t subjects_bytes(const struct rb_cluster_subjects *subjects)
{
    return list_bytes(subjects->allow, subjects->allow_count) +
           list_bytes(subjects->deny, subjects->deny_count);
}

bool rb_config_settle_cluster(struct rb_config *config)
{
    struct rb_config_lists *lists = rb_config_own_lists(config);
    struct rb_tls_config *tls = &lists->cluster_tls;
    if (lists->cluster == NULL) {
        return true;
    }
    struct rb_cluster_options *options = rb_config_own_cluster(config);
    options->set = options->port != 0;
    options->name = none_if_empty(options->name);
    options->advertise = none_if_empty(options->advertise);
    options->host = none_if_empty(options->host) == NULL ? "0.0.0.0" : options->host;
    options->user = none_if_empty(options->user);
    options->pass = options->user == NULL ? none_if_empty(options->pass) : options->pass;
    if (options->user != NULL && options->pass == NULL) {
        options->pass = "";
    }
    rb_config_lend_login(options->routes, options->route_count, options->user, options->pass);
    if (tls->set) { /* servers always verify each other's certificates */
        tls->verify = true;
        tls->verify_optional = false;
        options->tls_timeout_ns = (uint64_t)tls->timeout_ns;
        options->tls_map = tls->map;
        options->tls_known_urls = tls->known_urls;
    }
    options->auth_timeout_ns = rb_or_default(options->auth_timeout_ns, auth_timeout_of(tls));
    if (options->ping_interval_ns == 0) {
        options->ping_interval_ns = config->ping_interval_ns;
    }
    if (options->ping_interval_ns > RB_ROUTE_PING_MAX_NS) {
        options->ping_interval_ns = RB_ROUTE_PING_MAX_NS;
    }
    options->ping_max = options->ping_max == 0 ? config->ping_max : options->ping_max;
    lists->cluster_write_deadline_ns = options->write_deadline_ns;
    options->write_deadline_ns =
        rb_or_default(options->write_deadline_ns, config->write_deadline_ns);
    options->permissions_bytes =
        subjects_bytes(&options->import) + subjects_bytes(&options->export);
    options->pool_size = options->pool_size == 0 ? RB_ROUTE_POOL_DEFAULT : options->pool_size;
    return pin_system_account(config, options);
}
