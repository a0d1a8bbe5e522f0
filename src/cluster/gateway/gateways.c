/* gateways.c - a shard's gateways as a whole: start, changes made by other shards, reload, stop,
 * and the report. */
#include "cluster/gateway/gateway_inside.h"

#include "base/duration.h"
#include "cluster/gateway/report.h"

#define LOG_INTERVAL_NS (30 * RB_SECOND_NS)

/* Options */

uint32_t rb_gateways_configured(const struct rb_gateways *gateways, const char *name)
{
    const struct rb_gateway_options *options = rb_gateways_options(gateways);
    uint32_t at = 0;
    while (at < options->remote_count && strcmp(options->remotes[at].name, name) != 0) {
        at++;
    }
    return at;
}

struct rb_link_options rb_gateways_link_options(const struct rb_gateways *gateways)
{
    const struct rb_gateway_options *options = rb_gateways_options(gateways);
    const struct rb_block_tls *tls = &gateways->core->settings->gateway_tls;
    return (struct rb_link_options){ .tls_accept = tls->accept,
                                     .tls_dial = tls->dial,
                                     .urls = options->urls,
                                     .url_count = options->url_count,
                                     .user = options->user,
                                     .pass = options->pass,
                                     .second_pass = options->second_pass,
                                     .tls_map = options->tls_map,
                                     .tls_known_urls = options->tls_known_urls,
                                     .settled_login = gateways->settled_login,
                                     .auth_timeout_ns = options->auth_timeout_ns,
                                     .tls_timeout_ns = options->tls_timeout_ns,
                                     .write_deadline_ns = options->write_deadline_ns,
                                     .compression = RB_COMPRESSION_NOT_SUPPORTED };
}

static struct rb_link_options inbound_options(const struct rb_link_port *port)
{
    return rb_gateways_link_options(RB_CONTAINER(port, struct rb_gateways, port));
}

/* Brings the table in line with `gateways` of the configuration. */
static void configure(const struct rb_gateways *gateways)
{
    const struct rb_gateway_options *options = rb_gateways_options(gateways);
    for (uint32_t number = 0; number < RB_GATEWAYS_MAX; number++) {
        struct rb_gateway_about about = rb_gateway_table_get(gateways->table, number);
        if (about.configured &&
            rb_gateways_configured(gateways, about.name) == options->remote_count) {
            rb_log_inf(gateways->core->log, "Gateway \"%s\" is removed", about.name);
            rb_gateway_table_remove(gateways->table, about.ref);
        }
    }
    for (uint32_t i = 0; i < options->remote_count; i++) {
        const struct rb_gateway_remote *remote = &options->remotes[i];
        if (!rb_gateway_table_configure(gateways->table, remote->name, remote->urls,
                                        remote->url_count)) {
            rb_log_err(gateways->core->log,
                       "Gateway \"%s\" is not dialled: its name is invalid, or %u other clusters "
                       "are known already",
                       remote->name, RB_GATEWAYS_MAX);
        }
    }
}

/* Changes by other shards */

static void update_peers(struct rb_gateways *gateways)
{
    for (uint64_t rest = rb_members_live(gateways->members); rest != 0; rest &= rest - 1) {
        uint32_t number = (uint32_t)__builtin_ctzll(rest);
        struct rb_gateway_peer *peer = &gateways->peers[number];
        if (peer->id_hash[0] == '\0' || !rb_members_is_there(gateways->members, peer->ref)) {
            struct rb_member member = rb_members_get(gateways->members, number);
            peer->ref = member.ref;
            rb_node_hash(rb_slice_text(member.id), peer->id_hash);
            if (member.replication.homes > 0 || member.replication.foreign_jetstream) {
                gateways->peer_jetstream = true;
                memcpy(gateways->peer_domain, member.replication.domain,
                       sizeof(gateways->peer_domain));
            }
        }
    }
}

static void update_slots(struct rb_gateways *gateways)
{
    struct rb_core *core = gateways->core;
    core->gateways.live = gateways->apart = 0;
    for (uint32_t number = 0; number < RB_GATEWAYS_MAX; number++) {
        struct rb_gateway_slot *slot = &gateways->slots[number];
        const struct rb_gateway_about before = slot->about;
        slot->about = rb_gateway_table_get(gateways->table, number);
        if (slot->about.ref.generation != before.ref.generation) {
            rb_node_hash(rb_slice_text(slot->about.name), slot->hash);
        }
        core->gateways.live |= (uint64_t)(slot->about.outbound.cid != 0) << number;
        gateways->apart |= (uint64_t)rb_gateways_is_apart(gateways, &slot->about) << number;
        if (slot->shard == core->options.shard_index && !gateways->stopping) {
            rb_gateway_slot_update(slot, &before);
        }
    }
}

bool rb_gateways_due(const struct rb_gateways *gateways)
{
    return rb_gateway_table_changes(gateways->table) != gateways->seen ||
           (gateways->members != NULL &&
            rb_members_changes(gateways->members) != gateways->members_seen);
}

void rb_gateways_turn(struct rb_gateways *gateways)
{
    if (gateways->core->options.gateway_port == 0) {
        return;
    }
    if (gateways->members != NULL) {
        gateways->members_seen = rb_members_changes(gateways->members);
        update_peers(gateways);
    }
    gateways->seen = rb_gateway_table_changes(gateways->table);
    update_slots(gateways);
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        if ((gateway->outbound || gateway->state == RB_GATEWAY_ESTABLISHED) &&
            gateway->ref.generation != rb_gateway_slot(gateway)->about.ref.generation) {
            rb_conn_want_end(&gateway->link.conn, RB_CLOSE_ROUTE_REMOVED, false);
        }
    }
    rb_gateways_send_news(gateways);
}

/* Start, reload and stop */

static void accept_link(void *ctx, const struct rb_event *event)
{
    struct rb_gateways *gateways = ctx;
    (void)rb_link_acquire(&gateways->port, event->conn, &event->peer, NULL);
}

enum rb_err rb_gateways_create(struct rb_core *core, struct rb_gateway_table *table,
                               struct rb_replicator *replicator, struct rb_gateways **ret_gateways)
{
    struct rb_gateways *gateways = rb_alloc(core->budget, sizeof(*gateways));
    if (gateways == NULL) {
        return RB_ERR_MEMORY;
    }
    gateways->core = core;
    gateways->table = table;
    gateways->replicator = replicator;
    gateways->members = replicator == NULL ? NULL : replicator->members;
    gateways->jetstream_limit.interval_ns = LOG_INTERVAL_NS;
    gateways->port =
        (struct rb_link_port){ .core = core,
                               .label = "Gateway",
                               .type = RB_TYPE_GATEWAY,
                               .accept_bytes = rb_gateway_kind.bytes > rb_replication_inbound.bytes
                                                   ? rb_gateway_kind.bytes
                                                   : rb_replication_inbound.bytes,
                               .options = inbound_options };
    rb_gateways_hook_port(&gateways->port);
    rb_list_init(&gateways->port.anonymous);
    rb_list_init(&gateways->all);
    for (uint32_t number = 0; number < RB_GATEWAYS_MAX; number++) {
        rb_gateway_slot_init(&gateways->slots[number], gateways);
    }
    rb_gateways_init_replies(gateways);
    core->gateways = (struct rb_core_gateways){ .accept = accept_link,
                                                .listeners = rb_gateways_listeners,
                                                .interest = rb_gateways_tell_interest,
                                                .subscribed = rb_gateways_note_recent,
                                                .reply = rb_gateways_take_reply,
                                                .ctx = gateways };
    rb_gateways_hook_messages(&core->gateways);
    core->gateways.knows = rb_gateways_knows;
    core->beyond_cluster = true;
    rb_node_hash(core->options.info.server_name, core->cluster.node_hash);
    core->on_timer[RB_TIMER_CLUSTER] = rb_dialer_timer;
    const struct rb_link_options options = rb_gateways_link_options(gateways);
    gateways->accepted = rb_link_logins_of(&options);
    gateways->settled_login = gateways->accepted.first;
    if (core->options.shard_index == 0) {
        rb_gateway_table_set_login(table, rb_link_login_mark(&options), false);
        configure(gateways);
    }
    *ret_gateways = gateways;
    return RB_OK;
}

void rb_gateways_destroy(struct rb_gateways *gateways)
{
    if (gateways != NULL) {
        rb_gateways_stop(gateways);
        rb_assert(rb_gateways_stopped(gateways));
        gateways->core->gateways = (struct rb_core_gateways){ 0 };
        rb_free(gateways->core->budget, gateways, sizeof(*gateways));
    }
}

/* A dialled cluster has proved no login. Gossip brings back those that have the new one. */
static void apply_login(struct rb_gateways *gateways, bool is_last_shard)
{
    const struct rb_link_options options = rb_gateways_link_options(gateways);
    const struct rb_link_logins logins = rb_link_logins_of(&options);
    const enum rb_login_change change = rb_link_login_change(gateways->accepted, logins);
    const bool shuts_out = change == RB_LOGIN_SHUTS_OUT;
    if (change == RB_LOGIN_STAYS) {
        return;
    }
    gateways->accepted = logins;
    for (uint32_t number = 0; shuts_out && number < RB_GATEWAYS_MAX; number++) {
        rb_gateway_slot_forget(&gateways->slots[number]);
    }
    if (is_last_shard) {
        rb_gateway_table_set_login(gateways->table, rb_link_login_mark(&options), shuts_out);
        if (gateways->members != NULL) {
            rb_members_reload(gateways->members); /* routes carry such gossip, too */
        }
    }
}

void rb_gateways_changed(struct rb_gateways *gateways)
{
    const struct rb_core_options *own = &gateways->core->options;
    rb_link_revalidate_all(&gateways->port.anonymous);
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        /* Messages leave by the outbound connection, which a discovered cluster has got for its login. */
        if (!rb_link_revalidate(&gateway->link) &&
            gateway->link.conn.client.end_reason == RB_CLOSE_AUTH &&
            gateway->state == RB_GATEWAY_ESTABLISHED &&
            rb_gateways_configured(gateways, gateway->link.peer_cluster) ==
                rb_gateways_options(gateways)->remote_count) {
            rb_gateway_table_remove(gateways->table, gateway->ref);
        }
    }
    const bool is_last = own->shard_index == own->shard_count - 1;
    apply_login(gateways, is_last);
    if (is_last) { /* shards apply settings one after the other */
        configure(gateways);
    }
}

void rb_gateways_stop(struct rb_gateways *gateways)
{
    if (gateways->stopping) {
        return;
    }
    gateways->stopping = true;
    for (uint32_t number = 0; number < RB_GATEWAYS_MAX; number++) {
        struct rb_gateway_slot *slot = &gateways->slots[number];
        if (slot->dialer != NULL) {
            rb_dialer_end(slot->dialer);
            slot->dialer = NULL;
        }
        if (slot->sweeping) {
            rb_chore_cancel(&slot->sweep);
        }
    }
    rb_link_stop_all(&gateways->all);
    rb_link_stop_all(&gateways->port.anonymous);
}

bool rb_gateways_stopped(const struct rb_gateways *gateways)
{
    uint32_t use_count = gateways->port.use_count;
    for (uint32_t number = 0; number < RB_GATEWAYS_MAX; number++) {
        use_count += gateways->slots[number].port.use_count;
    }
    return gateways->stopping && use_count == 0;
}

/* Monitoring */

bool rb_gateways_report(const struct rb_gateways *gateways, uint64_t after,
                        struct rb_gateway_report *ret_report)
{
    for (struct rb_gateway *gateway = NULL;
         (gateway = rb_gateway_next(gateways, gateway)) != NULL;) {
        const struct rb_link *link = &gateway->link;
        if (gateway->state == RB_GATEWAY_ESTABLISHED && link->conn.client.cid > after) {
            *ret_report = (struct rb_gateway_report){
                .conn = &link->conn,
                .name = rb_slice_text(link->peer_cluster),
                .server_id = rb_slice_text(link->peer_id),
                .server_name = rb_slice_text(link->peer_name),
                .outbound = gateway->outbound,
                .configured = gateway->outbound && rb_gateway_slot(gateway)->about.configured,
                .number = gateway->ref.number,
                .sub_count = gateway->sub_count,
            };
            return true;
        }
    }
    return false;
}

bool rb_gateway_report_interest(const struct rb_gateway_report *report,
                                const struct rb_account *account,
                                struct rb_gateway_interest *ret_interest)
{
    const struct rb_gateway *gateway = RB_CONTAINER(report->conn, struct rb_gateway, link.conn);
    uint32_t at = rb_account_slot(account->id);
    const struct rb_gateway_account *entry =
        at < gateway->account_cap ? &gateway->accounts[at] : NULL;
    if (entry == NULL || !entry->used || entry->id != account->id) {
        return false;
    }
    *ret_interest = (struct rb_gateway_interest){ entry->sub_count, entry->queue_count };
    return true;
}
