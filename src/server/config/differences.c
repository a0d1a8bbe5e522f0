/* differences.c - see differences.h. Each text names the section of the manual that has the rest. */
#include "server/config/differences.h"

#include <stdio.h>
#include <string.h>

#include "cluster/members/options.h"
#include "js/js.h"
#include "server/config/config_extension.h"

#define STOPS "docs/differences.md#what-could-stop-a-swap"
#define SMALLER "docs/internals/differences.md#"

static bool has_imports(const struct rb_policy *policy)
{
    bool found = false;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        found |= policy->accounts[i].import_count + policy->accounts[i].mapping_count > 0;
    }
    return found;
}

static bool monitors_beyond_loopback(const struct rb_config *config)
{
    const char *host = config->http_host[0] != '\0' ? config->http_host : config->host;
    return (config->http_port != 0 || config->https_port != 0) && strncmp(host, "127.", 4) != 0 &&
           strcmp(host, "localhost") != 0;
}

size_t rb_config_differences(const struct rb_config *config, char *out, size_t cap)
{
    const struct rb_config_lists *lists = config->lists;
    const struct rb_config_jetstream *js = &config->jetstream;
    const bool cluster = lists->cluster != NULL && lists->cluster->set;
    const bool gateway = lists->gateway != NULL, linked = cluster || gateway;
    const bool hub = lists->leaf != NULL && lists->leaf->options.listens;
    const bool ocsp = lists->ocsp.mode == RB_OCSP_ALWAYS || lists->ocsp.mode == RB_OCSP_MUST;
    const struct {
        bool concerns;
        const char *option, *text, *section;
    } all[] = {
        { js->enabled && linked, "jetstream",
          "ringbus shares no JetStream with nats-server: all servers swap at once", STOPS },
        { js->enabled && (rb_config_dials_with_system_account(config) || (hub && cluster)),
          "leafnodes", "only a ringbus leaf node can extend the JetStream of a ringbus hub",
          STOPS },
        { js->enabled, "jetstream",
          "the first start copies nats-server's store, and needs as much space again", STOPS },
        { js->enabled && !js->lazy, "jetstream",
          "each acknowledgement waits for the disk, unless sync_interval is a duration", STOPS },
        { js->enabled && linked, "jetstream",
          "consumers have their stream's replicas and leader; a group that has lost the disks of a "
          "majority waits for a rescue",
          STOPS },
        { monitors_beyond_loopback(config), "http",
          "the monitor listens on loopback only; probes from elsewhere need the option health",
          STOPS },
        { ocsp && linked, "ocsp",
          "a nats-server that staples accepts no route or gateway from ringbus", STOPS },
        { gateway, "gateway", "servers before nats-server 2.9 are refused", STOPS },
        { linked && !config->no_fast_producer_stall, cluster ? "cluster" : "gateway",
          "a slow receiver also slows publishers on other servers", STOPS },
        { config->no_fast_producer_stall, "no_fast_producer_stall",
          "a slow receiver gets every message until max_pending closes it", STOPS },
        { lists->tls.set || lists->websocket_tls.set || lists->mqtt.tls.set, "tls",
          "TLS sessions are not resumed", SMALLER "clients-accounts-permissions" },
        { config->proxy_protocol, "proxy_protocol",
          "a connection without a header is served sooner",
          SMALLER "clients-accounts-permissions" },
        { has_imports(config->policy), "accounts", "imports and mappings differ at their edges",
          SMALLER "clients-accounts-permissions" },
        { config->policy->trust != NULL, "operator",
          "an unusable push is refused, and resolvers catch up sooner",
          SMALLER "operator-mode-and-auth-callout" },
        { config->policy->callout != NULL, "auth_callout",
          "a login waits for the service, and a reload keeps its users",
          SMALLER "operator-mode-and-auth-callout" },
        { ocsp || lists->tls.ocsp_peer.verify, "ocsp",
          "staples and responses are checked more strictly", SMALLER "ocsp" },
        { lists->leaf != NULL, "leafnodes",
          "a reload closes a link whose login or permissions it changes", SMALLER "leaf-nodes" },
        { gateway && js->enabled, "gateway", "JetStream begins when all clusters have been reached",
          SMALLER "gateways" },
        { config->ws_port != 0, "websocket", "odd upgrade requests are refused",
          SMALLER "websocket" },
        { lists->mqtt.port != 0, "mqtt",
          "a client whose id is taken over leaves its will; blanks and wildcards in topics are "
          "escaped",
          SMALLER "mqtt" },
        { js->batch_msgs > RB_JS_BATCH_MSGS_MAX, "max_msgs",
          "an atomic batch has at most 1000 messages", SMALLER "jetstream" },
        { js->key[0] != '\0' || js->prev_key[0] != '\0', "key",
          "a wrong key stops the start, and a new one rewrites the store", SMALLER "jetstream" },
    };
    size_t len = 0;
    for (size_t i = 0; i < sizeof(all) / sizeof(all[0]); i++) {
        const size_t more =
            !all[i].concerns
                ? 0
                : (size_t)snprintf(out + len, cap - len, "differs from nats-server: %s: %s (%s)\n",
                                   all[i].option, all[i].text, all[i].section);
        len += more < cap - len ? more : 0;
        out[len] = '\0';
    }
    return len;
}
