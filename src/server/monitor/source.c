/* source.c - views of a node: its facts, each shard's counters and heaviest subjects, and snapshots
 * on demand. */
#include "server/monitor/source.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "cluster/leaf/report.h"
#include "cluster/members/discovery.h"
#include "cluster/members/gateway_table.h"
#include "js/js.h"
#include "ringbus/budget.h"
#include "server/jetstream/jetstream.h"
#include "server/node/node.h"
#include "server/shard/shard.h"
#include "tls/tls.h"

/* A shard that is busy for longer is left out, or makes a collection fail. */
#define ASK_NS INT64_C(2000000000)

/* The part of a shard that only its own thread can read. */
struct glance {
    struct rb_top top;
    struct rb_monitor_shard figures; /* a copy, since the shard may answer too late */
    struct rb_node *node;
    uint32_t index;
};

struct source {
    struct rb_node *node;
    struct rb_env env;
    uint32_t shard_count;
    struct rb_monitor_shard *shards;
    struct rb_top_subject (*tops)[RB_TOP_ENTRIES];
    struct glance **glances; /* of the open view, as the next five */
    const struct rb_config *config;
    const struct rb_core_settings *settings;
    const struct rb_policy *resolved;
    struct rb_monitor_remote *remotes;
    struct rb_report *report;
    char host[RB_CONFIG_TEXT_MAX];
};

static void glance_at_stores(const struct rb_js *js, struct rb_monitor_shard *sum)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(js->store_home, &stats);
    sum->cache_bytes += stats.cache_bytes;
    sum->load_bytes += stats.load_bytes;
    sum->index_bytes += stats.index_bytes;
    sum->index_limit_bytes += stats.index_limit_bytes;
    sum->index_loads += stats.index_loads;
}

static void glance_at_homes(const struct rb_jetstream_part *part, struct rb_monitor_shard *sum)
{
    struct rb_js *js;
    for (uint32_t i = 0; part != NULL && (js = rb_jetstream_part_js(part, i)) != NULL; i++) {
        struct rb_wal_stats stats;
        rb_wal_stats(js->log, &stats);
        sum->log_batches += stats.batches;
        sum->log_records += stats.records;
        sum->log_bytes += stats.bytes;
        sum->log_carried += stats.carried;
        sum->log_files += stats.file_count;
        glance_at_stores(js, sum);
    }
}

static void glance_at(void *shard, void *arg)
{
    struct glance *glance = arg;
    struct rb_monitor_shard *const figures = &glance->figures;
    const struct rb_core *core = rb_shard_core(shard);
    glance->top = core->top;
    rb_budget_figures(core->budget, &figures->memory_used_bytes, &figures->memory_limit_bytes);
    glance_at_homes(rb_shard_jetstream(shard), figures);
    figures->balances = core->loads != NULL;
    if (figures->balances) {
        figures->load = rb_loads_now(core->loads, core->options.shard_index, core->now_ns);
    }
    figures->has_port = rb_node_port_stats(glance->node, glance->index, &figures->port);
}

static int by_messages(const void *left, const void *right)
{
    const struct rb_top_subject *a = left, *b = right;
    return a->msgs > b->msgs ? -1 : a->msgs < b->msgs;
}

static void fill_top(struct source *source, uint32_t index)
{
    const struct rb_top *top = &source->glances[index]->top;
    struct rb_top_subject *subjects = source->tops[index];
    uint32_t count = 0;
    for (uint32_t i = 0; i < top->count; i++) {
        const struct rb_top_entry *entry = &top->entries[i];
        if (rb_top_is_busy(entry)) {
            subjects[count++] = (struct rb_top_subject){
                .subject = rb_slice_of(entry->subject, entry->subject_len),
                .msgs = entry->msgs * RB_TOP_SAMPLE,
                .bytes = entry->bytes * RB_TOP_SAMPLE,
                .account = entry->account,
            };
        }
    }
    qsort(subjects, count, sizeof(*subjects), by_messages);
    source->shards[index].top = subjects;
    source->shards[index].top_count = count;
}

const char *const rb_monitor_move_kinds[] = { [RB_MOVE_STREAM] = "stream",
                                              [RB_MOVE_CONN] = "connection" };
const char *const rb_monitor_move_reasons[] = { [RB_MOVE_BUSY] = "busy",
                                                [RB_MOVE_LIGHT] = "light",
                                                [RB_MOVE_NEAR] = "near" };

void rb_monitor_read_counters(const struct rb_core_stats *stats, struct rb_monitor_shard *out)
{
    *out = (struct rb_monitor_shard){
        .conns = rb_counter_get(&stats->conns),
        .conns_total = rb_counter_get(&stats->conns_total),
        .subs = rb_counter_get(&stats->subs),
        .in_msgs = rb_counter_get(&stats->in_msgs),
        .in_bytes = rb_counter_get(&stats->in_bytes),
        .out_msgs = rb_counter_get(&stats->out_msgs),
        .out_bytes = rb_counter_get(&stats->out_bytes),
        .slow_consumers = rb_counter_get(&stats->slow_consumers),
        .stale_conns = rb_counter_get(&stats->stale_conns),
        .stalled = rb_counter_get(&stats->stalled),
        .queue_dropped = rb_counter_get(&stats->queue_dropped),
        .mail_records = rb_counter_get(&stats->mail_records),
        .mail_wakeups = rb_counter_get(&stats->mail_wakeups),
        .mail_dropped = rb_counter_get(&stats->mail_dropped),
        .mapping_dropped = rb_counter_get(&stats->mapping_dropped),
        .responses_dropped = rb_counter_get(&stats->responses_dropped),
        .auth_failed = rb_counter_get(&stats->auth_failed),
        .unpinned_logins = rb_counter_get(&stats->unpinned_logins),
        .tls_failed = rb_counter_get(&stats->tls_failed),
        .turn_ns = &stats->turn_ns,
        .delivery_ns = &stats->delivery_ns,
        .pending_bytes = &stats->pending_bytes,
        .slow_routes = rb_counter_get(&stats->slow_routes),
        .stale_routes = rb_counter_get(&stats->stale_routes),
        .slow_leafs = rb_counter_get(&stats->slow_leafs),
        .stale_leafs = rb_counter_get(&stats->stale_leafs),
        .slow_gateways = rb_counter_get(&stats->slow_gateways),
        .stale_gateways = rb_counter_get(&stats->stale_gateways),
        .broken_frames = rb_counter_get(&stats->broken_frames),
    };
    rb_traffic_add(&out->links, &stats->routes);
    rb_traffic_add(&out->links, &stats->leafs);
    rb_traffic_add(&out->links, &stats->gateways);
    for (enum rb_move_kind kind = 0; kind < RB_MOVE_KINDS; kind++) {
        out->moves_given_up[kind] = rb_counter_get(&stats->moves[kind].given_up);
        for (enum rb_move_reason reason = 0; reason < RB_MOVE_REASONS; reason++) {
            out->moves[kind][reason] = rb_counter_get(&stats->moves[kind].done[reason]);
        }
    }
}

/* Sums up the homes of a shard; the histograms are those of its own home. */
static void fill_jetstream(const struct rb_jetstream_part *part, struct rb_monitor_shard *out)
{
    const struct rb_js *js;
    const bool settled = part != NULL && rb_jetstream_part_settled(part);
    for (uint32_t i = 0; settled && (js = rb_jetstream_part_js(part, i)) != NULL; i++) {
        out->js_publishes += rb_counter_get(&js->stats.publishes);
        out->js_refused += rb_counter_get(&js->stats.refused);
        out->js_delivered += rb_counter_get(&js->stats.delivered);
        out->js_staged += rb_counter_get(&js->stats.staged);
        out->js_redelivered += rb_counter_get(&js->stats.redelivered);
        out->js_consumer_acks += rb_counter_get(&js->stats.consumer_acks);
        if (i == 0) {
            out->js_commit_ns = &js->stats.commit_ns;
            out->js_write_ns = js->options.log_write_ns;
            out->js_batch_records = js->options.log_batch_records;
        }
    }
}

static enum rb_err fill_shard(struct source *source, uint32_t index)
{
    struct rb_monitor_shard *out = &source->shards[index];
    rb_monitor_read_counters(rb_node_shard_stats(source->node, index), out);
    fill_jetstream(rb_node_jetstream(source->node, index), out);
    struct glance *glance = calloc(1, sizeof(*glance));
    if (glance == NULL) {
        return RB_ERR_MEMORY;
    }
    glance->figures = *out;
    glance->node = source->node;
    glance->index = index;
    enum rb_err err = rb_node_ask(source->node, index, glance_at, glance, free, ASK_NS);
    if (err != RB_OK) {
        if (err != RB_ERR_TIMEOUT) { /* else the shard frees it */
            free(glance);
        }
        return err == RB_ERR_TIMEOUT ? RB_OK : err;
    }
    source->glances[index] = glance;
    *out = glance->figures;
    fill_top(source, index);
    return RB_OK;
}

static void free_report(void *arg)
{
    if (arg != NULL) {
        rb_report_deinit(arg);
        free(arg);
    }
}

static void source_close(void *ctx, struct rb_monitor_view *view)
{
    struct source *source = ctx;
    for (uint32_t i = 0; i < source->shard_count; i++) {
        free(source->glances[i]);
        source->glances[i] = NULL;
    }
    free_report(source->report);
    source->report = NULL;
    free(source->remotes);
    source->remotes = NULL;
    rb_node_config_release(source->config);
    rb_core_settings_release(source->settings);
    rb_policy_release(source->resolved);
    source->resolved = NULL;
    source->config = NULL;
    source->settings = NULL;
    *view = (struct rb_monitor_view){ 0 };
}

static int64_t not_after(const struct rb_tls_context *context)
{
    return context == NULL ? 0 : rb_tls_context_not_after(context);
}

static int64_t earliest_of_remotes(const struct rb_block_tls *tls)
{
    int64_t earliest_s = 0;
    for (uint32_t i = 0; i < tls->remote_count; i++) {
        const int64_t end_s = not_after(tls->remotes[i]);
        earliest_s = end_s != 0 && (earliest_s == 0 || end_s < earliest_s) ? end_s : earliest_s;
    }
    return earliest_s;
}

static void keep_lost_route(void *ctx, const struct rb_missing_route *missing)
{
    struct rb_monitor_view *const view = ctx;
    if (view->lost_route_count < RB_LOST_ROUTES_MAX) {
        view->lost_routes[view->lost_route_count++] = *missing;
    }
}

static void fill_cluster(const struct source *source, struct rb_monitor_view *view)
{
    struct rb_members *members = rb_node_shared(source->node)->members;
    struct rb_cluster_name name;
    if (members == NULL) {
        return;
    }
    rb_members_name(members, &name);
    memcpy(view->cluster_name, name.text, sizeof(view->cluster_name));
    struct rb_members_count count = rb_members_count(members);
    view->peer_count = count.peers;
    view->route_count = count.routes;
    rb_discovery_missing(members, view->missing_routes, sizeof(view->missing_routes));
    rb_discovery_each_missing(members, keep_lost_route, view);
    memcpy(view->missing_links, view->missing_routes, sizeof(view->missing_links));
    rb_gateway_table_missing(rb_members_gateways(members), view->missing_links,
                             sizeof(view->missing_links));
    rb_jetstream_missing_hub(rb_node_shared(source->node)->jetstream, view->missing_links,
                             sizeof(view->missing_links));
    view->cluster_port = rb_members_port(members);
    view->cluster_tls_not_after_s = not_after(source->settings->route_accept);
}

static enum rb_err fill_links(struct source *source, struct rb_monitor_view *view)
{
    struct rb_node_shared *shared = rb_node_shared(source->node);
    const struct rb_config_leaf *leaf = source->config->lists->leaf;
    view->leaf_port = (uint16_t)atomic_load(&shared->leaf_port);
    view->gateway_port = (uint16_t)atomic_load(&shared->gateway_port);
    view->leaf_tls_not_after_s = not_after(source->settings->leaf_tls.accept);
    view->gateway_tls_not_after_s = not_after(source->settings->gateway_tls.accept);
    view->remote_tls_not_after_s = earliest_of_remotes(&source->settings->leaf_tls);
    if (leaf == NULL || leaf->options.remote_count == 0) {
        return RB_OK;
    }
    view->remotes = source->remotes = calloc(leaf->options.remote_count, sizeof(*source->remotes));
    if (source->remotes == NULL) {
        return RB_ERR_MEMORY;
    }
    for (uint32_t i = 0; i < leaf->options.remote_count; i++) {
        struct rb_monitor_remote *remote = &source->remotes[i];
        remote->connected = rb_leaf_table_is_connected(shared->leaf_table,
                                                       leaf->options.remotes[i].key, remote->why);
    }
    return RB_OK;
}

static enum rb_err source_open(void *ctx, struct rb_monitor_view *view)
{
    struct source *source = ctx;
    struct rb_node *node = source->node;
    uint64_t load_wall_ns;
    rb_node_await_quick_start(node);
    source->config = rb_node_config_hold(node, &load_wall_ns);
    source->settings = rb_node_settings_hold(node);
    const struct rb_info *info = &source->settings->options.info;
    (void)snprintf(source->host, sizeof(source->host), "%.*s", RB_S_ARG(info->host));
    *view = (struct rb_monitor_view){
        .config = source->config,
        .server_id = rb_node_id(node),
        .server_name = rb_node_name(node),
        .version = RB_NATS_VERSION,
        .ringbus_version = RB_VERSION,
        .runtime = RB_RUNTIME,
        .host = source->host,
        .now_ns = rb_env_now(&source->env),
        .now_wall_ns = source->env.wall_ns(source->env.ctx),
        .start_wall_ns = rb_node_shared(node)->start_wall_ns,
        .config_load_wall_ns = load_wall_ns,
        .port = info->port,
        .accepting = rb_node_accepting(node),
        .throttled_users = &rb_node_shared(node)->accounts->throttled_users,
        .tls_not_after_s = not_after(source->settings->tls),
        .ws_tls_not_after_s = not_after(source->settings->ws_tls),
        .ocsp_cache = rb_ocsp_cache_stats(rb_node_ocsp(node)),
        .mqtt_tls_not_after_s = not_after(source->settings->mqtt_tls),
        .core_count = (uint32_t)sysconf(_SC_NPROCESSORS_ONLN),
        .shortages = rb_node_shortages(node),
        .trends = rb_node_trends(node),
        .shards = source->shards,
        .shard_count = source->shard_count,
    };
    if (view->port == 0) {
        view->port = (uint16_t)atomic_load(&rb_node_shared(node)->port);
    }
    view->ws_port = (uint16_t)atomic_load(&rb_node_shared(node)->ws_port);
    view->mqtt_port = rb_node_addrs(node)->mqtt.port;
    if (source->config->policy->trust != NULL) {
        view->resolved = source->resolved = rb_node_accounts_hold(node);
    }
    fill_cluster(source, view);
    if (rb_node_shared(node)->jetstream != NULL) {
        rb_jetstream_view(rb_node_shared(node)->jetstream, rb_view_accounts(view),
                          &view->jetstream);
    }
    enum rb_err err = fill_links(source, view);
    for (uint32_t i = 0; i < source->shard_count && err == RB_OK; i++) {
        err = fill_shard(source, i);
    }
    if (err != RB_OK) {
        source_close(source, view);
    }
    return err;
}

static enum rb_err source_collect(void *ctx, const struct rb_report_request *request,
                                  const struct rb_report **ret_report)
{
    struct source *source = ctx;
    free_report(source->report);
    source->report = NULL;
    struct rb_report *report = malloc(sizeof(*report));
    if (report == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_report_init(report, request);
    report->budget = request->for_probe ? NULL : rb_node_page_budget(source->node);
    const enum rb_err err =
        rb_node_ask_each(source->node, rb_shard_report, report, free_report, ASK_NS);
    if (err == RB_ERR_TIMEOUT) {
        return err; /* the shard frees it */
    }
    if (err == RB_OK && !report->incomplete) {
        rb_report_finish(report);
    }
    if (err != RB_OK || report->incomplete) {
        free_report(report);
        return err != RB_OK ? err : RB_ERR_MEMORY;
    }
    source->report = report;
    *ret_report = report;
    return RB_OK;
}

static void source_sample(void *ctx, struct rb_history_sample *ret_sample)
{
    const struct source *source = ctx;
    *ret_sample = (struct rb_history_sample){ 0 };
    for (uint32_t i = 0; i < source->shard_count; i++) {
        struct rb_monitor_shard shard;
        rb_monitor_read_counters(rb_node_shard_stats(source->node, i), &shard);
        fill_jetstream(rb_node_jetstream(source->node, i), &shard);
        ret_sample->in_msgs += shard.in_msgs;
        ret_sample->out_msgs += shard.out_msgs;
        ret_sample->in_bytes += shard.in_bytes;
        ret_sample->out_bytes += shard.out_bytes;
        ret_sample->js_published += shard.js_publishes;
        ret_sample->js_delivered += shard.js_delivered;
        ret_sample->conns += shard.conns;
    }
}

enum rb_err rb_node_source(struct rb_node *node, struct rb_monitor_source *ret_source)
{
    struct source *source = calloc(1, sizeof(*source));
    if (source == NULL) {
        return RB_ERR_MEMORY;
    }
    source->node = node;
    source->shard_count = rb_node_shard_count(node);
    rb_env_init_system(&source->env);
    source->shards = calloc(source->shard_count, sizeof(*source->shards));
    source->tops = calloc(source->shard_count, sizeof(*source->tops));
    source->glances = calloc(source->shard_count, sizeof(*source->glances));
    *ret_source = (struct rb_monitor_source){ .ctx = source,
                                              .budget = rb_node_page_budget(node),
                                              .open = source_open,
                                              .collect = source_collect,
                                              .close = source_close,
                                              .sample = source_sample };
    if (source->shards == NULL || source->tops == NULL || source->glances == NULL) {
        rb_node_source_free(ret_source);
        return RB_ERR_MEMORY;
    }
    return RB_OK;
}

void rb_node_source_free(struct rb_monitor_source *ret_source)
{
    struct source *source = ret_source->ctx;
    if (source == NULL) {
        return;
    }
    free_report(source->report);
    free(source->shards);
    free(source->tops);
    free(source->glances);
    free(source);
    *ret_source = (struct rb_monitor_source){ 0 };
}
