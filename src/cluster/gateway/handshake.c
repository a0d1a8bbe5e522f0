/* handshake.c - INFO and CONNECT on a gateway: whether it is accepted, and gossip.
 *
 *   dialled                               dialling
 *   INFO ---------------------------->    checks the cluster's name, then:
 *        <----------------------------    CONNECT, INFO, PING
 *   checks the login; gossip, interest -> messages
 */
#include "cluster/gateway/gateway_inside.h"

#include "base/duration.h"

#define PROTO_TRACES 3
#define FIRST_TICK_NS RB_SECOND_NS

/* This server */

/* INFO about this server, and the texts that it points to. */
struct own_info {
    struct rb_info info;
    struct rb_endpoint endpoint;
    struct rb_gateway_urls urls; /* this server's first */
    struct rb_roster roster;
};

/* Returns a hash of the parts that change. `trusted`: the other side has logged in. */
static uint64_t describe(const struct rb_gateways *gateways, bool trusted, struct own_info *own)
{
    const struct rb_core *core = gateways->core;
    struct rb_gateway_urls *urls = &own->urls;
    char text[RB_ENDPOINT_TEXT_MAX];
    struct rb_slice url = rb_endpoint_advertised(&core->settings->gateway_advertised,
                                                 core->options.gateway_port, text);
    size_t len = (size_t)snprintf(urls->text, sizeof(urls->text), "%.*s", RB_S_ARG(url)) + 1;
    if (gateways->members != NULL) {
        len += rb_members_urls(gateways->members, RB_URLS_GATEWAY, urls->text + len,
                               sizeof(urls->text) - len);
    }
    urls->count = 0;
    for (size_t at = 0; at < len && urls->count < RB_GATEWAY_URLS_MAX;
         at += strlen(urls->text + at) + 1) {
        urls->items[urls->count++] = rb_slice_text(urls->text + at);
    }
    own->endpoint = (struct rb_endpoint){ 0 };
    (void)rb_gateway_endpoint(url, &own->endpoint);
    own->info = (struct rb_info){ .host = rb_slice_text(own->endpoint.host),
                                  .port = own->endpoint.port,
                                  .proto = PROTO_TRACES,
                                  .gateway = rb_slice_text(rb_gateways_options(gateways)->name),
                                  .gateway_url = rb_slice_of(urls->text, url.len),
                                  .gateway_urls.items = urls->items,
                                  .gateway_urls.count = urls->count,
                                  .leaf_origin = true,
                                  .gateway_nrp = true,
                                  .gateway_iom = true };
    return rb_slice_hash(rb_slice_of(urls->text, len)) +
           rb_gateways_describe_jetstream(gateways, trusted ? &own->roster : NULL, &own->info);
}

static void send_info(const struct rb_gateways *gateways, struct rb_link *link, bool trusted)
{
    struct own_info own;
    (void)describe(gateways, trusted, &own);
    rb_link_send_info(link, &own.info);
}

static void send_gossip(struct rb_gateway *gateway)
{
    struct rb_gateway_urls urls;
    struct rb_info info = { .server_id = gateway->link.conn.core->options.info.server_id };
    while (rb_gateway_table_gossip(gateway->gateways->table, &gateway->gossiped, &urls, &info)) {
        if (!rb_is_text(gateway->link.peer_cluster, info.gateway)) {
            info.nonce = rb_slice_text(gateway->about.ringbus ? urls.mark.text : "");
            rb_link_write_info(&gateway->link, &info);
        }
    }
}

void rb_gateways_send_news(struct rb_gateways *gateways)
{
    struct own_info own;
    uint64_t before = gateways->info_hash;
    const uint64_t logins = gateways->logins;
    gateways->logins = rb_gateway_table_logins(gateways->table);
    if (gateways->logins != logins) {
        gateways->settled_login = gateways->accepted.first;
    }
    gateways->info_hash = describe(gateways, true, &own);
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        if (gateways->logins != logins) { /* both sides repeat their gossip */
            gateway->gossiped = 0;
            if (gateway->outbound && gateway->about.ringbus && rb_conn_open(&gateway->link.conn)) {
                send_info(gateways, &gateway->link, false);
            }
        }
        if (rb_gateway_listens(gateway)) {
            if (gateways->info_hash != before) {
                rb_link_send_info(&gateway->link, &own.info);
            }
            send_gossip(gateway);
        }
    }
}

/* The other side */

static bool is_own_name(const struct rb_gateways *gateways, struct rb_slice name)
{
    uint64_t rest = gateways->members == NULL ? 0 : rb_members_live(gateways->members);
    for (; rest != 0; rest &= rest - 1) {
        struct rb_member member =
            rb_members_get(gateways->members, (uint32_t)__builtin_ctzll(rest));
        if (rb_is_text(member.name, name)) {
            return true;
        }
    }
    return rb_slice_equal(gateways->core->options.info.server_name, name);
}

/* Copies a text from the wire, which is logged. */
static void copy_line(char out[RB_LINK_TEXT_MAX], struct rb_slice text)
{
    out[rb_format_line((uint8_t *)out, RB_LINK_TEXT_MAX - 1, text)] = '\0';
}

/* Checks the first INFO. False: the connection is refused. */
static bool identify(struct rb_gateway *gateway, const struct rb_info *info)
{
    struct rb_link *link = &gateway->link;
    char name[RB_LINK_TEXT_MAX];
    copy_line(link->peer_id, info->server_id);
    copy_line(link->peer_name, info->server_name);
    copy_line(name, info->gateway);
    link->conn.client.headers = info->headers && link->conn.core->options.headers;
    if (info->gateway.len == 0) {
        rb_link_fail(link, RB_CLOSE_WRONG_PORT,
                     "Attempt to connect to gateway \"%s\" using wrong port", link->peer_cluster);
    } else if (!rb_is_text(link->peer_cluster, info->gateway)) {
        rb_link_fail(link, RB_CLOSE_WRONG_GATEWAY,
                     "Connection from \"%s\" rejected, wanted to connect to \"%s\", this is \"%s\"",
                     rb_gateways_options(gateway->gateways)->name, link->peer_cluster, name);
    } else if (!info->gateway_iom) {
        rb_link_fail(link, RB_CLOSE_MIN_VERSION, "Gateway \"%s\" needs nats-server 2.9 or later",
                     name);
    } else if (is_own_name(gateway->gateways, info->server_name)) {
        rb_conn_log(&link->conn, RB_LOG_ERR, "Remote server has a duplicate name: \"%s\"",
                    link->peer_name);
        rb_link_refuse(link, RB_CLOSE_DUPLICATE_NAME, NULL);
    }
    return rb_conn_open(&link->conn);
}

/* Outbound connections */

static void wake_routes(const struct rb_gateways *gateways)
{
    if (gateways->members != NULL) {
        rb_members_notify(gateways->members); /* they pass the gossip on */
    }
}

static void log_in(struct rb_gateway *gateway, const struct rb_info *info)
{
    struct rb_link *link = &gateway->link;
    const struct rb_gateway_options *options = rb_gateways_options(gateway->gateways);
    struct rb_route_connect connect = { .gateway = rb_slice_text(options->name) };
    gateway->state = RB_GATEWAY_LOGGING_IN;
    gateway->about = (struct rb_gateway_outbound){ .cid = link->conn.client.cid,
                                                   .rtt_ns = UINT32_MAX,
                                                   .ringbus = info->ringbus_version.len > 0,
                                                   .takes_origin = info->ringbus_version.len > 0 &&
                                                                   info->leaf_origin,
                                                   .traces = info->proto >= PROTO_TRACES };
    link->protocol = info->protocol;
    gateway->about.takes_marks = rb_protocol_has(link->protocol, RB_FEATURE_MARKS);
    rb_holds_begin(&link->holds, link->conn.core, link->protocol);
    memcpy(gateway->about.server_id, link->peer_id, sizeof(link->peer_id));
    memcpy(gateway->about.server_name, link->peer_name, sizeof(link->peer_name));
    rb_link_send_connect(link, &connect, true);
    send_info(gateway->gateways, link, false);
    rb_gateway_ping(gateway);
    rb_link_arm(link, options->auth_timeout_ns + options->ping_interval_ns);
}

void rb_gateway_confirm(struct rb_gateway *gateway)
{
    struct rb_link *link = &gateway->link;
    uint64_t ping_ns = rb_gateways_options(gateway->gateways)->ping_interval_ns;
    rb_conn_log(&link->conn, RB_LOG_INF, "Outbound gateway connection to \"%s\" (%s) registered",
                link->peer_cluster, link->peer_id);
    gateway->state = RB_GATEWAY_ESTABLISHED;
    rb_gateway_slot(gateway)->outbound = gateway;
    rb_gateway_publish(gateway);
    wake_routes(gateway->gateways);
    rb_link_arm(link, ping_ns < FIRST_TICK_NS ? ping_ns : FIRST_TICK_NS);
}

static void read_outbound(struct rb_gateway *gateway, const struct rb_info *info)
{
    struct rb_gateways *gateways = gateway->gateways;
    if (gateway->state == RB_GATEWAY_AWAITS_INFO) {
        if (!identify(gateway, info)) {
            return;
        }
        log_in(gateway, info);
    } else if (info->gateway_cmd == RB_GATEWAY_GOSSIP) {
        rb_gateway_table_learn(gateways->table, info);
        return;
    } else if (info->gateway_cmd != 0) {
        return; /* every account is in interest-only mode from the start */
    }
    rb_gateway_table_set_urls(gateways->table, gateway->ref, info);
    rb_gateway_note_jetstream(gateway, info);
    wake_routes(gateways);
}

/* Inbound connections */

static void greet(struct rb_link *link)
{
    send_info(RB_CONTAINER(link->port, struct rb_gateways, port), link, false);
}

static bool screen(struct rb_link *link, const struct rb_route_connect *connect)
{
    copy_line(link->peer_cluster, connect->gateway);
    if (connect->gateway.len == 0) {
        rb_link_fail(link, RB_CLOSE_WRONG_PORT, "attempted to connect to gateway port");
    }
    return rb_conn_open(&link->conn);
}

static void reject(const struct rb_gateways *gateways, struct rb_link *link, const char *why)
{
    char text[2 * RB_LINK_TEXT_MAX];
    rb_conn_log(&link->conn, RB_LOG_ERR, "Rejecting connection from gateway \"%s\": %s",
                link->peer_cluster, why);
    (void)snprintf(text, sizeof(text), "Connection to gateway \"%s\" rejected",
                   rb_gateways_options(gateways)->name);
    rb_link_refuse(link, RB_CLOSE_WRONG_GATEWAY, text);
}

static void admit(struct rb_link *link)
{
    struct rb_gateways *gateways = RB_CONTAINER(link->port, struct rb_gateways, port);
    const struct rb_gateway_options *options = rb_gateways_options(gateways);
    if (strcmp(link->peer_cluster, options->name) == 0) {
        reject(gateways, link, "that is the name of this cluster");
    } else if (options->reject_unknown &&
               rb_gateways_configured(gateways, link->peer_cluster) == options->remote_count) {
        reject(gateways, link, "it is not in \"gateways\", and reject_unknown_cluster is set");
    } else if (link->hello.version != 0 && gateways->replicator != NULL) {
        rb_replicator_admit(gateways->replicator, link);
    } else {
        rb_link_admit(link, &rb_gateway_kind);
        (void)rb_gateway_init(gateways, link);
    }
}

static void register_inbound(struct rb_gateway *gateway, const struct rb_info *info)
{
    struct rb_gateways *gateways = gateway->gateways;
    struct rb_link *link = &gateway->link;
    if (!rb_gateway_table_arrive(gateways->table, info, &gateway->ref)) {
        reject(gateways, link, "its name is invalid, or too many clusters are known");
        return;
    }
    rb_conn_log(&link->conn, RB_LOG_INF, "Inbound gateway connection from \"%s\" (%s) registered",
                link->peer_cluster, link->peer_id);
    gateway->state = RB_GATEWAY_ESTABLISHED;
    gateway->about.ringbus = info->ringbus_version.len > 0;
    link->protocol = info->protocol;
    rb_gateways_count_inbound(gateways, true);
    gateways->info_hash = 0; /* the next change is told, even if it undoes the last one */
    send_info(gateways, link, true);
    send_gossip(gateway);
    wake_routes(gateways);
    rb_gateway_ping(gateway);
    rb_gateway_replay(gateway);
    rb_link_arm(link, rb_gateways_options(gateways)->ping_interval_ns);
}

void rb_gateways_hook_port(struct rb_link_port *port)
{
    port->send_info = greet;
    port->screen = screen;
    port->admit = admit;
}

void rb_gateway_read_info(struct rb_gateway *gateway, struct rb_slice json)
{
    struct rb_info info;
    struct rb_arena *const doc = rb_info_parse(json, &info);
    if (doc == NULL) {
        rb_conn_log(&gateway->link.conn, RB_LOG_ERR, "Error unmarshalling INFO from gateway");
        rb_link_refuse(&gateway->link, RB_CLOSE_PROTOCOL, NULL);
        return;
    }
    if (gateway->outbound) {
        read_outbound(gateway, &info);
    } else if (gateway->state == RB_GATEWAY_AWAITS_INFO && identify(gateway, &info)) {
        register_inbound(gateway, &info);
    } else if (rb_gateway_listens(gateway) && gateway->about.ringbus) {
        gateway->gossiped = 0; /* a new login has made it forget what it was told */
        send_gossip(gateway);
    }
    rb_arena_destroy(doc);
}
