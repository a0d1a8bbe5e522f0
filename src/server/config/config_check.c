/* config_check.c - rules between options, checked after the command line has overridden the
 * file. */
#include "server/config/config.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/un.h>

#include "cluster/members/options.h"
#include "proto/route.h"
#include "ringbus/bounds.h"
#include "server/config/config_cluster.h"
#include "server/config/config_load.h"

#define INFO_REST_BYTES 4096 /* of a route's INFO, beside the permissions */

/** False, with the text in `error`. */
__attribute__((format(printf, 2, 3))) static bool refuse(char *error, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    vsnprintf(error, RB_CONFIG_ERROR_MAX, format, args);
    va_end(args);
    return false;
}

bool rb_config_transport_known(const char *name)
{
    return strcmp(name, "uring") == 0 || strcmp(name, "epoll") == 0;
}

static bool is_port(int32_t port)
{
    return port >= -1 && port <= UINT16_MAX;
}

static bool check_address(const struct rb_config *config, char *error)
{
    const int32_t ports[] = { config->port, config->http_port, config->https_port,
                              config->health_port, config->ws_port };
    struct sockaddr_un local;
    for (size_t i = 0; i < sizeof(ports) / sizeof(ports[0]); i++) {
        if (!is_port(ports[i])) {
            return refuse(error, "port %d is not between -1 and 65535", ports[i]);
        }
    }
    if (strchr(config->server_name, ' ') != NULL) {
        return refuse(error, "server name cannot contain spaces");
    }
    if (config->client_advertise[0] != 0 && !rb_config_is_advertisable(config->client_advertise)) {
        return refuse(error, "client_advertise \"%s\" is not host:port", config->client_advertise);
    }
    if (strlen(config->unix_socket) >= sizeof(local.sun_path)) {
        return refuse(error, "unix_socket is longer than %zu bytes", sizeof(local.sun_path) - 1);
    }
    return true;
}

static bool check_monitor(const struct rb_config *config, char *error)
{
    if (config->http_port != 0 && config->https_port != 0) {
        return refuse(error, "can't specify both HTTP (%d) and HTTPs (%d) ports", config->http_port,
                      config->https_port);
    }
    if (config->https_port != 0 &&
        (config->lists == NULL || !rb_config_tls_has_cert(&config->lists->tls))) {
        return refuse(error, "TLS cert and key required for HTTPS");
    }
    return true;
}

static bool check_limits(const struct rb_config *config, char *error)
{
    char grace[RB_DURATION_TEXT_MAX], duration[RB_DURATION_TEXT_MAX];
    if (config->max_payload > config->max_pending_bytes) {
        return refuse(error, "max_payload (%u) cannot be higher than max_pending (%" PRIu64 ")",
                      config->max_payload, config->max_pending_bytes);
    }
    if (config->lame_duck_grace_ns >= config->lame_duck_duration_ns) {
        return refuse(
            error,
            "lame duck grace period (%s) should be strictly lower than lame duck duration (%s)",
            rb_duration_text((int64_t)config->lame_duck_grace_ns, grace),
            rb_duration_text((int64_t)config->lame_duck_duration_ns, duration));
    }
    if (config->shards > RB_SHARDS_MAX) {
        return refuse(error, "shards %u is not between 1 and %d", config->shards, RB_SHARDS_MAX);
    }
    return true;
}

/** With a DPDK port the kernel's other interfaces carry no client traffic. */
static bool check_port_host(const struct rb_config_dpdk *dpdk, const char *option, const char *host,
                            char *error)
{
    char address[RB_ADDR_TEXT_MAX];
    struct rb_addr addr;
    const struct rb_slice without_zone = rb_slice_of(host, strcspn(host, "%"));
    if (!rb_addr_parse_ip(without_zone, &addr) || rb_addr_is_loopback(&addr) ||
        rb_addr_is_any(&addr) || rb_networks_own(&dpdk->networks, &addr)) {
        return true; /* a name is checked after it was resolved */
    }
    const struct rb_addr *own = &rb_networks_of(&dpdk->networks, addr.family)->address;
    return refuse(
        error,
        "%s %s is neither the address of the dpdk port, %s, nor on the loopback; 0.0.0.0 "
        "is both",
        option, host,
        rb_addr_format_ip(own->family != 0 ? own : rb_networks_first(&dpdk->networks), address));
}

/** Links leave by the port, except to the loopback. This check cannot judge a host name. */
static bool check_port_dial(const struct rb_config_dpdk *dpdk, const char *what, const char *host,
                            const char *shown, char *error)
{
    char address[RB_ADDR_TEXT_MAX];
    struct rb_addr addr;
    if (strchr(host, '%') != NULL) {
        return refuse(error,
                      "%s %s names an interface of the kernel, but links leave by the dpdk port",
                      what, shown);
    }
    if (!rb_addr_parse_ip(rb_slice_text(host), &addr) || rb_addr_is_loopback(&addr)) {
        return true;
    }
    const struct rb_network *network = rb_networks_of(&dpdk->networks, addr.family);
    if (network->address.family == 0) {
        return refuse(error, "%s %s has an IPv%u address, and the dpdk port has IPv%u only", what,
                      shown, addr.family, rb_networks_first(&dpdk->networks)->family);
    }
    return rb_network_reaches(network, addr.ip) ||
           refuse(error,
                  "%s %s is outside of the network of the dpdk port, %s/%u, which has no gateway",
                  what, shown, rb_addr_format_ip(&network->address, address), network->prefix);
}

static bool check_port_urls(const struct rb_config_dpdk *dpdk, const char *what,
                            const struct rb_cluster_route *urls, uint32_t count, char *error)
{
    bool ok = true;
    for (uint32_t i = 0; i < count && ok; i++) {
        ok = check_port_dial(dpdk, what, urls[i].host, urls[i].shown, error);
    }
    return ok;
}

static bool check_port_leaf(const struct rb_config_dpdk *dpdk, const struct rb_leaf_options *leaf,
                            char *error)
{
    bool ok = !leaf->listens || check_port_host(dpdk, "leafnodes host", leaf->host, error);
    for (uint32_t i = 0; i < leaf->remote_count && ok; i++) {
        const struct rb_leaf_remote *remote = &leaf->remotes[i];
        const struct rb_link_proxy *proxy = remote->proxy;
        ok = remote->disabled ||
             (proxy != NULL
                  ? check_port_dial(dpdk, "proxy", proxy->host, proxy->host, error)
                  : check_port_urls(dpdk, "remote", remote->urls, remote->url_count, error));
    }
    return ok;
}

static bool check_port_links(const struct rb_config *config, char *error)
{
    const struct rb_config_dpdk *dpdk = config->lists->dpdk;
    const struct rb_cluster_options *cluster = config->lists->cluster;
    const struct rb_config_gateway *gateway = config->lists->gateway;
    if (rb_config_has_cluster(config) &&
        (!check_port_host(dpdk, "cluster host", cluster->host, error) ||
         !check_port_urls(dpdk, "route", cluster->routes, cluster->route_count, error))) {
        return false;
    }
    if (gateway != NULL && (!check_port_host(dpdk, "gateway host", gateway->options.host, error) ||
                            !check_port_urls(dpdk, "gateway", gateway->options.urls,
                                             gateway->options.url_count, error))) {
        return false;
    }
    return config->lists->leaf == NULL ||
           check_port_leaf(dpdk, &config->lists->leaf->options, error);
}

static bool check_transport(const struct rb_config *config, char *error)
{
    if (strcmp(config->transport, "dpdk") != 0) {
        return rb_config_transport_known(config->transport) ||
               refuse(error, "transport \"%s\" is not uring, epoll or dpdk", config->transport);
    }
    const struct rb_config_dpdk *dpdk = config->lists == NULL ? NULL : config->lists->dpdk;
    if (dpdk == NULL) {
        return refuse(error, "transport dpdk needs its block");
    }
    if (!check_port_host(dpdk, "host", config->host, error) ||
        (config->ws_set && !check_port_host(dpdk, "websocket host", config->ws_host, error)) ||
        (config->lists->mqtt.port != 0 &&
         !check_port_host(dpdk, "mqtt host", config->lists->mqtt.host, error)) ||
        !check_port_links(config, error)) {
        return false;
    }
    if (config->shards != 0 && dpdk->queues > config->shards) {
        return refuse(error,
                      "transport dpdk: queues is %u, but shards is %u, and a shard reads one queue",
                      dpdk->queues, config->shards);
    }
    return rb_config_has_dpdk() ||
           refuse(error,
                  "transport dpdk: this ringbus was built without DPDK; build it with \"./dev "
                  "build dpdk\"");
}

static bool check_syslog(const struct rb_config *config, char *error)
{
    const char *target = config->remote_syslog;
    size_t scheme = strcspn(target, ":");
    if (target[0] == 0) {
        return true;
    }
    bool known =
        (scheme == 3 && (strncmp(target, "udp", 3) == 0 || strncmp(target, "tcp", 3) == 0)) ||
        (scheme == 4 && strncmp(target, "unix", 4) == 0);
    if (!known || strncmp(target + scheme, "://", 3) != 0 || target[scheme + 3] == 0) {
        return refuse(error,
                      "remote_syslog \"%s\" is not udp://host:port, tcp://host:port or "
                      "unix:///path",
                      target);
    }
    return true;
}

/** True for an absolute http or https URL with a host. */
static bool check_origin(const char *origin, char *error)
{
    const char *host = strstr(origin, "://");
    if (strchr(origin, ':') == NULL) {
        return refuse(
            error, "unable to parse allowed origin: parse \"%s\": invalid URI for request", origin);
    }
    bool http = strncasecmp(origin, "http://", 7) == 0 || strncasecmp(origin, "https://", 8) == 0;
    if (!http || host == NULL || host[3] == 0 || host[3] == '/') {
        return refuse(error,
                      "unable to parse allowed origin \"%s\": allowed origins must be absolute "
                      "URLs with http or https scheme",
                      origin);
    }
    return true;
}

static bool check_websocket(const struct rb_config *config, char *error)
{
    const struct rb_config_lists *lists = config->lists;
    const struct rb_policy *policy = config->policy;
    if (!config->ws_set || config->ws_port == 0) {
        return true;
    }
    if (!config->ws_no_tls && (lists == NULL || !lists->websocket_tls.set)) {
        return refuse(error, "websocket requires TLS configuration");
    }
    for (uint32_t i = 0; lists != NULL && i < lists->ws_origin_count; i++) {
        if (!check_origin(lists->ws_origins[i], error)) {
            return false;
        }
    }
    if (policy != NULL && policy->user_count > 0 && policy->websocket_login.user.len > 0) {
        return refuse(error, "websocket authentication username not compatible with presence of "
                             "users/nkeys");
    }
    if (policy != NULL && policy->user_count > 0 && policy->websocket_login.token.len > 0) {
        return refuse(error, "websocket authentication token not compatible with presence of "
                             "users/nkeys");
    }
    if (config->ws_advertise[0] != 0 && !rb_config_is_advertisable(config->ws_advertise)) {
        return refuse(error, "websocket advertise \"%s\" is not host:port", config->ws_advertise);
    }
    return true;
}

static bool check_mqtt(const struct rb_config *config, char *error)
{
    const struct rb_config_lists *lists = config->lists;
    const struct rb_policy *policy = config->policy;
    if (lists == NULL || lists->mqtt.port == 0) {
        return true;
    }
    const bool clustered = rb_config_has_cluster(config) || lists->gateway != NULL;
    if (clustered && config->server_name[0] == 0) {
        return refuse(error, "mqtt requires server name to be explicitly set");
    }
    if (policy->user_count > 0 && policy->mqtt_login.user.len + policy->mqtt_login.token.len > 0) {
        return refuse(error, "mqtt authentication %s not compatible with presence of users/nkeys",
                      policy->mqtt_login.user.len > 0 ? "username" : "token");
    }
    return clustered || config->jetstream.enabled || lists->leaf != NULL ||
           refuse(error, "mqtt requires JetStream to be enabled if running in standalone mode");
}

/** A secret that is missing must not turn encryption off. */
static bool check_encryption(const struct rb_config_jetstream *jetstream, char *error)
{
    if (!jetstream->enabled || jetstream->key[0] != '\0') {
        return true;
    }
    if (jetstream->has_key) {
        return refuse(error, "jetstream: `key` is empty; give it a secret, or remove it for a "
                             "store without encryption");
    }
    return jetstream->cipher == RB_CONFIG_CIPHER_ANY ||
           refuse(error, "jetstream: `cipher` needs a `key`; add one, or remove `cipher` for a "
                         "store without encryption");
}

static bool check_jetstream(const struct rb_config *config, char *error)
{
    const struct rb_policy *policy = config->policy;
    if (!rb_config_domain_valid(config->jetstream.domain)) {
        return refuse(error, "invalid domain name: may not contain ., * or >");
    }
    if (rb_config_domain_reserved(config->jetstream.domain)) {
        return refuse(error, "invalid domain name: \"%s\" is reserved", config->jetstream.domain);
    }
    if (policy != NULL && policy->system_account >= 0 &&
        policy->accounts[policy->system_account].jetstream != NULL && config->jetstream.enabled) {
        return refuse(error, "jetstream can not be enabled on the system account");
    }
    return check_encryption(&config->jetstream, error);
}

/** Checks accounts with a route of their own. */
static bool check_pinned(const struct rb_config *config, const struct rb_cluster_options *cluster,
                         char *error)
{
    if (cluster->pool_size < 0 && cluster->account_count > 0) {
        return refuse(error, "pool_size cannot be negative if pinned accounts are specified");
    }
    for (uint32_t i = 0; i < cluster->account_count; i++) {
        const char *name = cluster->accounts[i];
        for (uint32_t k = 0; k < i; k++) {
            if (strcmp(cluster->accounts[k], name) == 0) {
                return refuse(error, "found duplicate account name \"%s\" in pinned accounts list",
                              name);
            }
        }
        if (rb_policy_account_by_name(config->policy, rb_slice_text(name)) < 0) {
            return refuse(error,
                          "unable to add account \"%s\" to the list of dedicated routes: account "
                          "missing",
                          name);
        }
    }
    return true;
}

/** For URLs without a tls block: only that block encrypts a route or gateway, whatever the scheme says. */
static bool check_plain_urls(const char *what, const char *block,
                             const struct rb_cluster_route *urls, uint32_t count, char *error)
{
    for (uint32_t i = 0; i < count; i++) {
        if (urls[i].tls) {
            return refuse(error,
                          "%s %s asks for TLS, but `%s` has no `tls` block; add one, or write "
                          "nats:// for a link without encryption",
                          what, urls[i].shown, block);
        }
    }
    return true;
}

static bool check_gateway_tls(const struct rb_config *config, char *error)
{
    const struct rb_config_gateway *const gateway =
        config->lists == NULL ? NULL : config->lists->gateway;
    bool ok = true;
    for (uint32_t i = 0; gateway != NULL && i < gateway->options.remote_count && ok; i++) {
        const struct rb_gateway_remote *const remote = &gateway->options.remotes[i];
        ok = gateway->tls.set || gateway->remote_tls[i].set ||
             check_plain_urls("gateway", "gateway", remote->urls, remote->url_count, error);
    }
    return ok;
}

static bool check_cluster_tls(const struct rb_config_lists *lists, char *error)
{
    const struct rb_tls_config *tls = &lists->cluster_tls;
    if (tls->set &&
        (!rb_config_tls_has_cert(tls) || (tls->cert_file != NULL && tls->key_file == NULL))) {
        return refuse(error, "missing '%s' in TLS configuration of the cluster",
                      rb_config_tls_has_cert(tls) ? "key_file" : "cert_file");
    }
    return tls->set || check_plain_urls("route", "cluster", lists->cluster->routes,
                                        lists->cluster->route_count, error);
}

/** Servers of a cluster know each other's JetStream by their names. */
static bool check_cluster_jetstream(const struct rb_config *config,
                                    const struct rb_cluster_options *cluster, char *error)
{
    if (!config->jetstream.enabled) {
        return true;
    }
    if (config->server_name[0] == '\0') {
        return refuse(error, "jetstream cluster requires `server_name` to be set");
    }
    return cluster->name != NULL ||
           refuse(error, "jetstream cluster requires `cluster.name` to be set");
}

/** They are part of INFO, which other servers read as one line. */
static bool check_cluster_permissions(const struct rb_config *config,
                                      const struct rb_cluster_options *cluster, char *error)
{
    uint64_t line = (cluster->permissions_bytes + INFO_REST_BYTES) / RB_ROUTE_LINE_FACTOR + 1;
    return line <= RB_CONTROL_LINE_DEFAULT || line <= config->max_control_line ||
           refuse(error,
                  "the cluster's permissions take %llu bytes, more than other servers read: use "
                  "wildcards, or set max_control_line to %llu or more on all servers",
                  (unsigned long long)cluster->permissions_bytes, (unsigned long long)line);
}

static bool check_cluster(const struct rb_config *config, char *error)
{
    const struct rb_cluster_options *cluster =
        config->lists == NULL ? NULL : config->lists->cluster;
    if (cluster == NULL) {
        return true;
    }
    if (cluster->name != NULL && strchr(cluster->name, ' ') != NULL) {
        return refuse(error, "cluster name cannot contain spaces");
    }
    if (cluster->name != NULL && strcmp(cluster->name, "_") == 0) {
        return refuse(error, "cluster name is reserved");
    }
    const struct rb_config_gateway *gateway = config->lists->gateway;
    if (gateway != NULL && cluster->name != NULL &&
        strcmp(gateway->options.name, cluster->name) != 0) {
        return refuse(error, "cluster name conflicts between cluster and gateway definitions");
    }
    if (!cluster->set) {
        return !cluster->is_edge || check_cluster_jetstream(config, cluster, error);
    }
    if (!is_port(cluster->port)) {
        return refuse(error, "cluster port %d is not between -1 and 65535", cluster->port);
    }
    if (cluster->pool_size > RB_ROUTE_POOL_MAX) {
        return refuse(error, "pool_size %d is more than %d", cluster->pool_size, RB_ROUTE_POOL_MAX);
    }
    if (cluster->advertise != NULL && !rb_config_is_advertisable(cluster->advertise)) {
        return refuse(error, "cluster advertise \"%s\" is not host:port", cluster->advertise);
    }
    if (cluster->user == NULL && cluster->pass != NULL) {
        return refuse(error, "Cluster authorization has a password but no user, so that every "
                             "server would be let in");
    }
    return check_cluster_jetstream(config, cluster, error) &&
           check_cluster_permissions(config, cluster, error) &&
           check_pinned(config, cluster, error) && check_cluster_tls(config->lists, error);
}

enum rb_err rb_config_check(const struct rb_config *config, char error[RB_CONFIG_ERROR_MAX])
{
    error[0] = 0;
    bool fine = check_limits(config, error) && check_transport(config, error) &&
                check_address(config, error) && check_monitor(config, error) &&
                check_syslog(config, error) && check_websocket(config, error) &&
                check_mqtt(config, error) && check_jetstream(config, error) &&
                check_cluster(config, error) && check_gateway_tls(config, error);
    return fine ? RB_OK : RB_ERR_INVALID;
}
