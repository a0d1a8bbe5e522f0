/* events_docs.c - the documents of the system account's events. Built only when they have a
 * subscriber, so clarity comes before speed. */
#include "server/system/events_docs.h"

#include <stdio.h>

#include "base/nuid.h"
#include "cluster/members/gateway_table.h"
#include "cluster/members/members.h"
#include "core/account/perms.h"
#include "jwt/user.h"
#include "server/jetstream/jetstream.h"
#include "server/monitor/docs.h"
#include "server/node/node.h"

#define TYPE_CONNECT "io.nats.server.advisory.v1.client_connect"
#define TYPE_DISCONNECT "io.nats.server.advisory.v1.client_disconnect"
#define FLAG_JETSTREAM 1 /* among nats-server's flags for the abilities of a server */
#define TYPE_CONNECTIONS "io.nats.server.advisory.v1.account_connections"

static uint64_t wall(const struct rb_env *env)
{
    return env->wall_ns(env->ctx);
}

/* The server */

/* Writes nats-server's switches between its own versions, with their defaults; ringbus has none of
 * them. */
static void set_features(struct rb_out *json, const struct rb_node_shared *shared)
{
    rb_json_set_object(json, "feature_flags");
    rb_json_set_bool(json, "js_ack_fc_v2", shared->acks_name_domain);
    rb_json_set_bool(json, "js_api_reply_v2", false);
    rb_json_set_bool(json, "js_raft_delete_range", true);
    rb_json_set_bool(json, "js_snapshot_sources", false);
    rb_json_object_end(json);
}

struct rb_cluster_name rb_event_cluster(const struct rb_event_origin *origin)
{
    const struct rb_core_settings *settings = origin->settings;
    struct rb_cluster_name cluster = { 0 };
    if (origin->shared->members != NULL) {
        rb_members_name(origin->shared->members, &cluster);
    } else if (settings->gateway != NULL) {
        (void)snprintf(cluster.text, sizeof(cluster.text), "%s", settings->gateway->name);
    } else if (settings->leaf != NULL &&
               settings->leaf->remote_count > 0) { /* as it tells its hubs */
        (void)snprintf(cluster.text, sizeof(cluster.text), "%s", origin->shared->server_name);
    }
    return cluster;
}

void rb_event_server(struct rb_out *json, const struct rb_event_origin *origin, uint64_t wall_ns)
{
    bool jetstream = origin->shared->jetstream != NULL;
    rb_json_object(json);
    rb_json_set_text(json, "name", origin->shared->server_name);
    rb_json_set_string(json, "host", origin->settings->options.info.host);
    rb_json_set_text(json, "id", origin->shared->server_id);
    rb_json_opt_text(json, "cluster", rb_event_cluster(origin).text);
    rb_json_opt_string(json, "domain", origin->settings->options.info.domain);
    rb_json_set_text(json, "ver", RB_NATS_VERSION "+ringbus." RB_VERSION);
    rb_doc_tags(json, origin->settings->lists);
    set_features(json, origin->shared);
    rb_json_set_bool(json, "jetstream", jetstream);
    rb_json_set_uint(json, "flags", jetstream ? FLAG_JETSTREAM : 0);
    rb_json_set_uint(json, "seq", atomic_fetch_add(&origin->shared->event_seq, 1) + 1);
    rb_json_set_time(json, "time", wall_ns);
    rb_json_object_end(json);
}

static void set_server(struct rb_out *json, const struct rb_event_origin *origin, uint64_t wall_ns)
{
    rb_json_key(json, "server");
    rb_event_server(json, origin, wall_ns);
}

bool rb_event_meant(const struct rb_event_origin *origin, const struct rb_filter *filter)
{
    const struct rb_info *info = &origin->settings->options.info;
    const struct rb_config_lists *lists = origin->settings->lists;
    struct rb_cluster_name cluster = rb_event_cluster(origin);
    char host[RB_CONFIG_TEXT_MAX], domain[RB_CONFIG_TEXT_MAX];
    (void)snprintf(host, sizeof(host), "%.*s", RB_S_ARG(info->host));
    (void)snprintf(domain, sizeof(domain), "%.*s", RB_S_ARG(info->domain));
    struct rb_filter_facts facts = { .name = origin->shared->server_name,
                                     .cluster = cluster.text,
                                     .host = host,
                                     .domain = domain,
                                     .tags = lists->tags,
                                     .tag_count = lists->tag_count };
    return rb_filter_meant(filter, &facts);
}

void rb_event_id(struct rb_out *out, const struct rb_event_origin *origin)
{
    rb_json_object(out);
    rb_json_set_text(out, "name", origin->shared->server_name);
    rb_json_set_string(out, "host", origin->settings->options.info.host);
    rb_json_set_text(out, "id", origin->shared->server_id);
    rb_json_object_end(out);
}

void rb_event_error(struct rb_out *out, const struct rb_event_origin *origin, uint64_t wall_ns,
                    int code, const char *description, bool null_data)
{
    rb_json_object(out);
    set_server(out, origin, wall_ns);
    if (null_data) {
        rb_json_key(out, "data");
        rb_json_null(out);
    }
    rb_json_set_object(out, "error");
    rb_json_set_int(out, "code", code);
    rb_json_opt_text(out, "description", description);
    rb_json_object_end(out);
    rb_json_object_end(out);
}

/* Advisories */

/* Writes everything up to and with "server"; the object stays open. */
static uint64_t begin_typed(struct rb_out *json, const char *type, struct rb_env *env)
{
    char id[RB_NUID_LEN];
    uint64_t now_ns = wall(env);
    rb_nuid(env, id);
    rb_json_object(json);
    rb_json_set_text(json, "type", type);
    rb_json_set_string(json, "id", rb_slice_of(id, sizeof(id)));
    rb_json_set_time(json, "timestamp", now_ns);
    return now_ns;
}

static uint64_t begin_event(struct rb_out *json, const char *type,
                            const struct rb_event_origin *origin, struct rb_env *env)
{
    uint64_t now_ns = begin_typed(json, type, env);
    set_server(json, origin, now_ns);
    return now_ns;
}

void rb_event_advisory(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                       const struct rb_node_advisory *advisory)
{
    uint64_t now_ns = begin_typed(out, advisory->type, env);
    rb_json_raw(out, advisory->members);
    set_server(out, origin, now_ns);
    rb_json_set_text(out, "reason", advisory->reason);
    rb_json_object_end(out);
}

/* `stop_ns` 0: the connection lives. */
static void set_client(struct rb_out *json, const struct rb_conn *conn,
                       const struct rb_account *account, uint64_t stop_ns)
{
    const struct rb_conn_about *about = conn->client.about;
    bool unbound = rb_event_is_unbound(conn);
    char ip[RB_ADDR_TEXT_MAX];
    rb_json_set_object(json, "client");
    rb_json_set_time(json, "start", conn->client.start_wall_ns);
    if (conn->client.peer.family != 0) {
        rb_json_set_text(json, "host", rb_addr_format_ip(&conn->client.peer, ip));
    }
    rb_json_set_uint(json, "id", conn->client.cid);
    rb_json_opt_string(json, "acc", unbound ? RB_S("N/A") : account->name);
    rb_json_opt_string(json, "user",
                       conn->client.identity_kind == RB_IDENTITY_TOKEN ? RB_S("[REDACTED]")
                                                                       : conn->client.identity);
    if (about != NULL) {
        rb_json_opt_string(json, "name", about->name);
        rb_json_opt_string(json, "lang", about->lang);
        rb_json_opt_string(json, "ver", about->version);
    }
    if (stop_ns != 0) {
        rb_json_opt_uint(json, "rtt", conn->client.rtt_ns);
        rb_json_set_time(json, "stop", stop_ns);
    }
    if (conn->client.claims != NULL) {
        const struct rb_jwt *jwt = &conn->client.claims->jwt;
        rb_json_opt_string(json, "jwt", rb_jwt_user_shown(conn->client.claims));
        rb_json_set_string(json, "issuer_key", jwt->issuer);
        rb_json_opt_strings(json, "tags", jwt->tags.items, jwt->tags.count);
    }
    rb_json_opt_string(json, "name_tag", unbound ? RB_S("") : rb_account_label(account));
    if ((conn->client.type & RB_TYPE_LEAF) != 0) {
        rb_json_set_text(json, "kind", "Leafnode");
    } else {
        rb_json_set_text(json, "kind", "Client");
        rb_json_set_text(json, "client_type", rb_client_type_name(conn->client.type));
        rb_json_opt_string(json, "client_id", rb_conn_mqtt_id(conn));
    }
    rb_json_object_end(json);
}

void rb_event_connect(struct rb_out *out, const struct rb_event_origin *origin,
                      const struct rb_conn *conn)
{
    (void)begin_event(out, TYPE_CONNECT, origin, conn->core->env);
    set_client(out, conn, conn->account, 0);
    rb_json_object_end(out);
}

void rb_event_leaf_connect(struct rb_out *out, const struct rb_event_origin *origin,
                           const struct rb_conn *conn)
{
    rb_json_object(out);
    set_server(out, origin, wall(conn->core->env));
    rb_json_set_string(out, "acc", conn->account->name);
    rb_json_object_end(out);
}

void rb_event_disconnect(struct rb_out *out, const struct rb_event_origin *origin,
                         const struct rb_conn *conn, const struct rb_account *account,
                         const char *reason)
{
    uint64_t now_ns = begin_event(out, TYPE_DISCONNECT, origin, conn->core->env);
    set_client(out, conn, account, now_ns);
    rb_doc_traffic(out, "sent", conn->client.in_msgs, conn->client.in_bytes);
    rb_doc_traffic(out, "received", conn->out_msgs, conn->out_bytes);
    rb_json_set_text(out, "reason", reason);
    rb_json_object_end(out);
}

void rb_event_account(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                      const struct rb_account *part)
{
    const struct rb_account_record *account = part->record;
    struct rb_account_sum sum;
    int64_t conns = atomic_load(&account->conns), leafs = atomic_load(&account->leafnodes);
    rb_account_sum(account, &sum);
    (void)begin_event(out, TYPE_CONNECTIONS, origin, env);
    rb_json_set_string(out, "acc", part->name);
    rb_json_set_string(out, "name", rb_account_label(part));
    rb_json_set_int(out, "conns", conns);
    rb_json_set_int(out, "leafnodes", leafs);
    rb_json_set_int(out, "total_conns", conns + leafs);
    rb_doc_account_stats(out, &sum);
    rb_json_object_end(out);
}

/* STATSZ */

/* Returns the number of accounts with connections. */
static uint32_t add_up(const struct rb_event_origin *origin, const struct rb_core *core,
                       struct rb_monitor_totals *sum)
{
    uint32_t active_count = 0;
    *sum = (struct rb_monitor_totals){ 0 };
    for (uint32_t i = 0; i < origin->shared->shard_count; i++) {
        const struct rb_core_stats *stats = atomic_load(&origin->shared->stats[i]);
        struct rb_monitor_shard shard;
        if (stats != NULL) {
            rb_monitor_read_counters(stats, &shard);
            rb_monitor_add(sum, &shard);
        }
    }
    sum->subs = 0; /* those of accounts include the server's own */
    for (uint32_t id = 0; id < core->account_cap; id++) {
        if (core->accounts[id] != NULL && core->accounts[id]->policy != NULL) {
            const struct rb_account_record *record = core->accounts[id]->record;
            struct rb_account_sum account;
            rb_account_sum(record, &account);
            sum->subs += account.subs;
            active_count += atomic_load(&record->conns) + atomic_load(&record->leafnodes) > 0;
        }
    }
    return active_count;
}

static void add_route(void *ctx, const char *peer_name, const struct rb_route_stats *figures)
{
    struct rb_out *json = ctx;
    rb_json_object(json);
    rb_json_set_uint(json, "rid", figures->cid);
    rb_json_opt_text(json, "name", peer_name);
    rb_doc_traffic(json, "sent", figures->out_msgs, figures->out_bytes);
    rb_doc_traffic(json, "received", figures->in_msgs, figures->in_bytes);
    rb_json_set_uint(json, "pending", figures->pending_bytes);
    rb_json_object_end(json);
}

/* Returns the number of other servers. */
static uint32_t set_routes(struct rb_out *json, struct rb_members *members)
{
    struct rb_members_count count = { 0 };
    if (members != NULL) {
        count = rb_members_count(members);
    }
    if (count.routes > 0) {
        rb_json_set_array(json, "routes");
        rb_members_routes(members, add_route, json);
        rb_json_array_end(json);
    }
    return count.peers;
}

static void set_gateways(struct rb_out *json, struct rb_gateway_table *table)
{
    bool begun = false;
    for (uint32_t number = 0; table != NULL && number < RB_GATEWAYS_MAX; number++) {
        struct rb_gateway_about about = rb_gateway_table_get(table, number);
        if (about.outbound.cid == 0) {
            continue;
        }
        if (!begun) {
            rb_json_set_array(json, "gateways");
        }
        begun = true;
        rb_json_object(json);
        rb_json_set_uint(json, "gwid", about.outbound.cid);
        rb_json_set_text(json, "name", about.name);
        rb_doc_traffic(json, "sent", about.out_msgs, about.out_bytes);
        rb_doc_traffic(json, "received", about.in_msgs, about.in_bytes);
        rb_json_set_uint(json, "inbound_connections", about.inbound_count);
        rb_json_object_end(json);
    }
    if (begun) {
        rb_json_array_end(json);
    }
}

/* As in /varz. */
static void set_jetstream(struct rb_out *json, const struct rb_event_origin *origin)
{
    struct rb_jetstream_totals js;
    if (origin->shared->jetstream == NULL) {
        return;
    }
    const struct rb_config *config = rb_node_config_hold(origin->shared->node, NULL);
    rb_jetstream_view(origin->shared->jetstream, config->policy, &js);
    js.accounts += rb_node_resolved_with_jetstream(origin->shared->node);
    rb_doc_js_varz(&js, &config->jetstream, json);
    rb_node_config_release(config);
}

void rb_event_statsz(struct rb_out *out, const struct rb_event_origin *origin, struct rb_core *core,
                     const struct rb_process_usage *usage, uint32_t foreign_count)
{
    struct rb_monitor_totals sum;
    uint32_t active_count = add_up(origin, core, &sum);
    rb_json_object(out);
    set_server(out, origin, wall(core->env));
    rb_json_set_object(out, "statsz");
    rb_json_set_time(out, "start", origin->shared->start_wall_ns);
    rb_json_set_uint(out, "mem", usage->rss_bytes);
    rb_json_set_uint(out, "cores", origin->shared->core_count);
    rb_json_set_float(out, "cpu", usage->cpu_percent);
    rb_json_set_uint(out, "connections", sum.conns);
    rb_json_set_uint(out, "total_connections", sum.conns_total);
    rb_json_set_uint(out, "active_accounts", active_count);
    rb_json_set_uint(out, "subscriptions", sum.subs);
    rb_doc_traffic(out, "sent", sum.out_msgs + sum.links.out_msgs,
                   sum.out_bytes + sum.links.out_bytes);
    rb_doc_traffic(out, "sent_to_clients", sum.out_msgs, sum.out_bytes);
    rb_doc_traffic(out, "received", sum.in_msgs + sum.links.in_msgs,
                   sum.in_bytes + sum.links.in_bytes);
    rb_doc_traffic(out, "received_from_clients", sum.in_msgs, sum.in_bytes);
    rb_json_set_uint(out, "slow_consumers", sum.slow.all);
    if (sum.slow.all > 0) {
        rb_doc_by_kind(out, "slow_consumer_stats", &sum.slow);
    }
    rb_json_opt_uint(out, "stale_connections", sum.stale.all);
    if (sum.stale.all > 0) {
        rb_doc_by_kind(out, "stale_connection_stats", &sum.stale);
    }
    rb_json_opt_uint(out, "stalled_clients", sum.stalled);
    uint32_t peer_count = set_routes(out, origin->shared->members);
    set_gateways(out, origin->shared->gateway_table);
    rb_json_set_uint(out, "active_servers", 1 + peer_count + foreign_count);
    set_jetstream(out, origin);
    rb_json_set_uint(out, "gomaxprocs", origin->shared->shard_count);
    rb_json_object_end(out);
    rb_json_object_end(out);
}

/* USER.INFO */

static void opt_list(struct rb_out *json, const char *key, const struct rb_perm_list *list)
{
    if (!list->set || list->count == 0) {
        return;
    }
    rb_json_set_array(json, key);
    for (uint32_t i = 0; i < list->count; i++) {
        const struct rb_perm_entry *entry = &list->entries[i];
        char text[2 * RB_CONTROL_LINE_DEFAULT];
        struct rb_writer writer = rb_writer_over(text, sizeof(text));
        rb_write_slice(&writer, entry->subject);
        if (entry->queue.len > 0) {
            rb_write_u8(&writer, ' ');
            rb_write_slice(&writer, entry->queue);
        }
        rb_json_string(json,
                       writer.ok ? rb_slice_of(text, rb_writer_len(&writer)) : entry->subject);
    }
    rb_json_array_end(json);
}

static void set_lists(struct rb_out *json, const char *key, const struct rb_perm_list *allow,
                      const struct rb_perm_list *deny)
{
    rb_json_set_object(json, key);
    opt_list(json, "allow", allow);
    opt_list(json, "deny", deny);
    rb_json_object_end(json);
}

static void set_permissions(struct rb_out *json, const struct rb_permissions *permissions)
{
    rb_json_set_object(json, "permissions");
    set_lists(json, "publish", &permissions->publish_allow, &permissions->publish_deny);
    set_lists(json, "subscribe", &permissions->subscribe_allow, &permissions->subscribe_deny);
    if (permissions->responses) {
        rb_json_set_object(json, "responses");
        rb_json_set_int(json, "max", permissions->responses_max);
        rb_json_set_int(json, "ttl", permissions->responses_ttl_ns);
        rb_json_object_end(json);
    }
    rb_json_object_end(json);
}

void rb_event_user(struct rb_out *out, const struct rb_event_origin *origin, struct rb_env *env,
                   const struct rb_conn *conn)
{
    struct rb_slice nothing = { NULL, 0 };
    rb_json_object(out);
    set_server(out, origin, wall(env));
    rb_json_set_object(out, "data");
    rb_json_set_string(out, "user",
                       conn == NULL                                      ? nothing
                       : conn->client.identity_kind == RB_IDENTITY_TOKEN ? RB_S("[REDACTED]")
                                                                         : conn->client.identity);
    rb_json_set_string(out, "account", conn == NULL ? nothing : conn->account->name);
    rb_json_opt_string(out, "account_name",
                       conn == NULL ? nothing : rb_account_label(conn->account));
    if (conn != NULL && conn->client.claims != NULL) {
        rb_json_opt_string(out, "user_name", conn->client.claims->jwt.name);
    }
    if (conn != NULL && conn->perms != NULL) {
        set_permissions(out, rb_perms_source(conn->perms));
    }
    if (conn != NULL) {
        rb_json_opt_uint(out, "expires", rb_doc_since(conn->client.expires_ns, conn->core->now_ns));
    }
    rb_json_object_end(out);
    rb_json_object_end(out);
}

/* Message traces: their parts are JSON already (core/deliver/trace.c). */

void rb_event_trace(struct rb_out *out, const struct rb_event_origin *origin, uint64_t wall_ns,
                    const struct rb_trace_document *trace)
{
    rb_json_object(out);
    set_server(out, origin, wall_ns);
    rb_json_opt_raw(out, "request", trace->request);
    rb_json_opt_uint(out, "hops", trace->hops);
    rb_json_set_array(out, "events");
    rb_json_object(out);
    rb_json_raw(out, trace->ingress);
    rb_json_opt_string(out, "error", trace->error);
    rb_json_object_end(out);
    rb_json_raw(out, trace->events);
    rb_json_array_end(out);
    rb_json_object_end(out);
}
