/* dial.c - keeps one outbound connection to each other cluster.
 *
 * A discovered cluster is forgotten after `connect_retries` further rounds.
 */
#include "cluster/gateway/gateway_inside.h"

#include "base/duration.h"
#include "cluster/link/round.h"

#define PAUSE_NS RB_SECOND_NS
#define PAUSE_MAX_NS (30 * RB_SECOND_NS)
#define JITTER_NS UINT32_C(100000000)
#define LOG_ROUNDS 60 /* every so many failed rounds are logged */

struct gateway_dialer {
    struct rb_dialer dialer;
    struct rb_round round;
    uint32_t mentions; /* of the cluster, before this round */
};

static struct gateway_dialer *own_of(const struct rb_dialer *dialer)
{
    return RB_CONTAINER(dialer, struct gateway_dialer, dialer);
}

static struct rb_gateway_slot *slot_of(const struct rb_link_port *port)
{
    return RB_CONTAINER(port, struct rb_gateway_slot, port);
}

static bool prepare(struct rb_dialer *dialer)
{
    struct gateway_dialer *own = own_of(dialer);
    const struct rb_gateway_slot *slot = slot_of(dialer->port);
    struct rb_gateway_urls urls;
    if (slot->outbound != NULL) { /* that of an aborted dialer has yet to end */
        return false;
    }
    if (slot->sweeping || slot->about.name[0] == '\0') {
        return false;
    }

    rb_gateway_table_urls(slot->gateways->table, slot->about.ref.number, &urls);
    if (urls.count == 0) {
        (void)rb_gateway_table_forget(slot->gateways->table, slot->about.ref);
        rb_dialer_arm(dialer, PAUSE_NS, 0);
        return false;
    }
    struct rb_endpoint url;
    const uint32_t at = rb_round_url(&own->round, dialer, urls.count);
    (void)rb_gateway_endpoint(urls.items[at], &url); /* the table has checked it */
    rb_round_aim(&own->round, dialer, url);
    /* The certificate may have the address or a name, so the rounds take turns. */
    const bool by_name = own->round.failed_count % 2 == (at < urls.configured_count);
    for (uint32_t i = 0; by_name && i < urls.count; i++) {
        if (rb_gateway_endpoint(urls.items[i], &url)) {
            rb_dialer_offer_name(dialer, url.host);
        }
    }
    return true;
}

static bool resolved(struct rb_dialer *dialer, const struct rb_addr *addrs, uint32_t count)
{
    rb_round_resolved(&own_of(dialer)->round, dialer, addrs, count);
    return true;
}

static void dialled(struct rb_dialer *dialer)
{
    const struct rb_gateway_slot *slot = slot_of(dialer->port);
    struct rb_gateway *gateway = rb_gateway_init(slot->gateways, dialer->link);
    gateway->outbound = true;
    gateway->ref = slot->about.ref;
    memcpy(gateway->link.peer_cluster, slot->about.name, sizeof(slot->about.name));
}

/* True if a peer has told of the cluster since the last call: it may have come back during the round. */
static bool was_told_again(struct rb_dialer *dialer)
{
    const struct rb_gateway_slot *const slot = slot_of(dialer->port);
    struct gateway_dialer *const own = own_of(dialer);
    const uint32_t before = own->mentions;
    own->mentions = rb_gateway_table_get(slot->gateways->table, slot->about.ref.number).mentions;
    return own->mentions != before;
}

static void failed(struct rb_dialer *dialer, const char *why)
{
    struct gateway_dialer *own = own_of(dialer);
    const struct rb_gateway_slot *slot = slot_of(dialer->port);
    const struct rb_gateway_options *options = rb_gateways_options(slot->gateways);
    char text[RB_ENDPOINT_TEXT_MAX];
    rb_log_line(dialer->port->core->log,
                own->round.failed_count % LOG_ROUNDS == 0 ? RB_LOG_ERR : RB_LOG_DBG,
                "Error connecting to %s gateway \"%s\" at %s (attempt %u): %s",
                slot->about.configured ? "explicit" : "implicit", slot->about.name,
                rb_endpoint_format(&dialer->endpoint, text), own->round.failed_count + 1, why);
    if (rb_round_failed(&own->round, dialer, PAUSE_NS,
                        options->connect_backoff ? PAUSE_MAX_NS : PAUSE_NS) &&
        !was_told_again(dialer) && own->round.failed_count > options->connect_retries &&
        rb_gateway_table_forget(slot->gateways->table, slot->about.ref)) {
        rb_log_inf(dialer->port->core->log, "Gateway \"%s\" is forgotten after %u attempts",
                   slot->about.name, own->round.failed_count);
    }
}

static void begin_anew(struct rb_dialer *dialer)
{
    own_of(dialer)->round = (struct rb_round){ 0 };
    (void)was_told_again(dialer);
}

static void lost(struct rb_dialer *dialer, const struct rb_link *link)
{
    if (rb_gateway_of(link)->state == RB_GATEWAY_ESTABLISHED) {
        bool lasted = link->conn.core->now_ns - link->secured_ns >= PAUSE_NS;
        begin_anew(dialer);
        rb_dialer_arm(dialer, lasted ? 0 : PAUSE_NS, JITTER_NS);
    } else {
        rb_dialer_fail(dialer, link->state == RB_LINK_CONNECTING
                                   ? "refused or unreachable"
                                   : rb_close_reason_text(link->conn.client.end_reason));
    }
}

static const struct rb_dialer_kind dialer_kind = {
    .bytes = sizeof(struct gateway_dialer),
    .link = &rb_gateway_kind,
    .prepare = prepare,
    .resolved = resolved,
    .dialled = dialled,
    .failed = failed,
    .lost = lost,
};

static struct rb_link_options outbound_options(const struct rb_link_port *port)
{
    const struct rb_gateway_slot *slot = slot_of(port);
    const struct rb_core_settings *settings = port->core->settings;
    struct rb_link_options options = rb_gateways_link_options(slot->gateways);
    uint32_t at = rb_gateways_configured(slot->gateways, slot->about.name);
    if (at < settings->gateway->remote_count) {
        options.tls_dial = settings->gateway_tls.remotes[at];
        options.tls_timeout_ns = settings->gateway->remotes[at].tls_timeout_ns;
    }
    return options;
}

void rb_gateway_slot_init(struct rb_gateway_slot *slot, struct rb_gateways *gateways)
{
    uint32_t shard_count = gateways->core->options.shard_count;
    slot->gateways = gateways;
    slot->shard = (uint32_t)(slot - gateways->slots) % shard_count;
    for (uint32_t number = slot->shard; number < RB_GATEWAYS_MAX; number += shard_count) {
        slot->neighbours |= UINT64_C(1) << number;
    }
    slot->port = (struct rb_link_port){ .core = gateways->core,
                                        .label = gateways->port.label,
                                        .type = RB_TYPE_GATEWAY,
                                        .options = outbound_options };
    if (gateways->replicator != NULL) {
        gateways->replicator->gateway_ports[slot - gateways->slots] = &slot->port;
    }
}

void rb_gateway_slot_forget(struct rb_gateway_slot *slot)
{
    struct rb_gateway_table *table = slot->gateways->table;
    const struct rb_gateway_about about =
        rb_gateway_table_get(table, (uint32_t)(slot - slot->gateways->slots));
    const bool named = about.name[0] != '\0';
    if (named && !about.configured && !rb_gateway_table_forget(table, about.ref)) {
        return; /* the login of its inbound connection decides */
    }
    struct rb_dialer *dialer = slot->dialer;
    if (dialer == NULL) {
        return;
    }
    const bool stays =
        rb_link_configured(&slot->port, dialer->endpoint.host, dialer->endpoint.port) != NULL;
    if (named && (!stays || slot->outbound == NULL)) {
        rb_gateway_table_drop_urls(table, about.ref);
    }
    if (!stays) {
        rb_dialer_abort(dialer, true);
        slot->dialer = NULL; /* until rb_gateway_slot_update() */
    }
}

/* A server of the cluster has just dialled this one, and may have been away. */
static void notice_arrival(struct rb_gateway_slot *slot)
{
    struct rb_conn *conn = &slot->outbound->link.conn;
    if (conn->client.cid == slot->about.superseded_cid) {
        rb_conn_log(conn, RB_LOG_INF, "Server \"%s\" has started anew",
                    slot->outbound->link.peer_name);
        rb_conn_want_end(conn, RB_CLOSE_STALE, true);
    } else if (rb_conn_open(conn) && slot->outbound->about.settled && conn->client.pings_out == 0) {
        conn->client.pings_out++;
        rb_gateway_ping(slot->outbound); /* a host that has rebooted answers with a reset */
    }
}

void rb_gateway_slot_update(struct rb_gateway_slot *slot, const struct rb_gateway_about *before)
{
    bool is_new = slot->about.ref.generation != before->ref.generation;
    if (is_new && slot->gateways->members != NULL) {
        rb_members_set_distant(slot->gateways->members, slot->about.ref.number, NULL, 0, "");
    }
    if (slot->about.name[0] == '\0') {
        return;
    }
    if (slot->dialer == NULL &&
        (slot->dialer = rb_dialer_acquire(&slot->port, &dialer_kind)) == NULL) {
        rb_log_err(slot->port.core->log, "memory budget spent: gateway \"%s\" is not dialled",
                   slot->about.name);
        return;
    }
    bool arrived = slot->about.arrivals != before->arrivals;
    if (is_new) {
        begin_anew(slot->dialer);
    }
    if (arrived && slot->outbound != NULL) {
        notice_arrival(slot);
    } else if (is_new || arrived) {
        rb_wheel_disarm(&slot->port.core->wheel, &slot->dialer->timer);
    }
    rb_dialer_dial(slot->dialer);
}
