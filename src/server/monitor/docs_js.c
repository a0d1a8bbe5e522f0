/* docs_js.c - /jsz, /raftz, /ipqueuesz, and the JetStream parts of other documents. */
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "js/stream/stream.h"
#include "proto/node_hash.h"
#include "server/monitor/docs.h"

#define API_LEVEL 5
/* nats-server's word for "always" keeps its default. */
#define SYNC_INTERVAL_NS (UINT64_C(120) * 1000000000)

/* Server */

static void set_api(struct rb_out *json, uint64_t level, uint64_t total, uint64_t errors)
{
    rb_json_set_object(json, "api");
    rb_json_set_uint(json, "level", level);
    rb_json_set_uint(json, "total", total);
    rb_json_set_uint(json, "errors", errors);
    rb_json_object_end(json);
}

static uint64_t account_count(const struct rb_monitor_view *view)
{
    return view->report == NULL ? 0 : view->report->js_account_count;
}

static void add_stats(const struct rb_jetstream_totals *js, struct rb_out *json)
{
    rb_json_set_uint(json, "memory", js->memory);
    rb_json_set_uint(json, "storage", js->storage);
    rb_json_set_uint(json, "reserved_memory", js->reserved_memory);
    rb_json_set_uint(json, "reserved_storage", js->reserved_storage);
    rb_json_set_uint(json, "accounts", js->accounts);
    rb_json_set_uint(json, "ha_assets", js->meta.ha_assets);
    set_api(json, js->enabled ? API_LEVEL : 0, js->api_total, js->api_errors);
}

static void set_peer(struct rb_out *json, const char *name)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(rb_slice_text(name), hash);
    rb_json_set_text(json, "peer", hash);
}

static void add_member(struct rb_out *json, const struct rb_jetstream_member *member)
{
    rb_json_object(json);
    rb_json_set_text(json, "name", member->name);
    rb_json_set_bool(json, "current", member->current);
    rb_json_opt_bool(json, "offline", !member->online);
    rb_json_set_uint(json, "active", member->silent_ns);
    rb_json_opt_uint(json, "lag", member->lag);
    set_peer(json, member->name);
    rb_json_object_end(json);
}

void rb_doc_js_members(const struct rb_jetstream_meta *meta, struct rb_out *json)
{
    if (meta->other_count > 0) {
        rb_json_set_array(json, "replicas");
        for (uint32_t i = 0; i < meta->other_count; i++) {
            add_member(json, &meta->others[i]);
        }
        rb_json_array_end(json);
    }
}

static void add_meta(const struct rb_jetstream_meta *meta, const char *key, bool members,
                     struct rb_out *json)
{
    if (meta->cluster == NULL) {
        return;
    }
    rb_json_set_object(json, key);
    rb_json_set_text(json, "name", meta->cluster);
    if (meta->leader[0] != '\0') {
        rb_json_set_text(json, "leader", meta->leader);
        set_peer(json, meta->leader);
    }
    if (members) {
        rb_doc_js_members(meta, json);
    }
    rb_json_set_uint(json, "cluster_size", meta->size);
    rb_json_set_uint(json, "quorum_needed", meta->quorum);
    rb_json_opt_bool(json, "rescue", meta->rescues);
    rb_json_set_uint(json, "pending", meta->lag);
    rb_json_opt_uint(json, "incomplete_groups", meta->incomplete_groups);
    rb_json_object_end(json);
}

static void add_config(const struct rb_jetstream_totals *js,
                       const struct rb_config_jetstream *config, struct rb_out *json)
{
    rb_json_set_object(json, "config");
    rb_json_set_int(json, "max_memory", js->enabled ? js->max_memory : 0);
    rb_json_set_int(json, "max_storage", js->enabled ? js->max_storage : 0);
    if (js->enabled) {
        rb_json_opt_text(json, "store_dir", js->directory);
        rb_json_opt_uint(json, "sync_interval",
                         config->lazy ? config->sync_interval_ns : SYNC_INTERVAL_NS);
        rb_json_opt_bool(json, "sync_always", !config->lazy);
        rb_json_opt_text(json, "domain", config->domain);
        rb_json_opt_bool(json, "strict", !config->lenient);
    }
    rb_json_object_end(json);
}

static void opt_positive(struct rb_out *json, const char *key, int64_t value)
{
    if (value != 0) {
        rb_json_set_int(json, key, value);
    }
}

static void add_limits(const struct rb_config_jetstream *config, struct rb_out *json)
{
    rb_json_set_object(json, "limits");
    opt_positive(json, "max_request_batch", config->max_request_batch);
    opt_positive(json, "max_ack_pending", config->max_ack_pending);
    opt_positive(json, "max_ha_assets", config->max_ha_assets);
    opt_positive(json, "max_duplicate_window", config->duplicate_window_ns);
    opt_positive(json, "max_batch_inflight_per_stream", config->batch_inflight_per_stream);
    opt_positive(json, "max_batch_inflight_total", config->batch_inflight_total);
    opt_positive(json, "max_batch_size", config->batch_msgs);
    opt_positive(json, "max_batch_timeout", config->batch_timeout_ns);
    opt_positive(json, "default_max_consumers",
                 config->default_max_consumers != 0 ? config->default_max_consumers
                                                    : RB_JS_CONSUMERS_MAX);
    rb_json_object_end(json);
}

void rb_doc_js_varz(const struct rb_jetstream_totals *js, const struct rb_config_jetstream *config,
                    struct rb_out *json)
{
    rb_json_set_object(json, "jetstream");
    if (js->enabled) {
        add_config(js, config, json);
        rb_json_set_object(json, "stats");
        add_stats(js, json);
        rb_json_object_end(json);
        add_meta(&js->meta, "meta", js->meta.leads, json);
        add_limits(config, json);
    }
    rb_json_object_end(json);
}

/* Accounts */

static void add_consumers(const struct rb_report_stream *stream, bool direct, bool config,
                          struct rb_out *json)
{
    bool any = false;
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        const struct rb_report_consumer *consumer = &stream->consumers[i];
        if (consumer->direct != direct) {
            continue;
        }
        if (!any) {
            rb_json_set_array(json, direct ? "direct_consumer_detail" : "consumer_detail");
            any = true;
        }
        rb_json_object(json);
        rb_json_raw_except(json, consumer->info, config ? NULL : "config");
        rb_json_object_end(json);
    }
    if (any) {
        rb_json_array_end(json);
    }
}

static void add_groups(const struct rb_report_stream *stream, bool consumers, struct rb_out *json)
{
    rb_json_set_string(json, "stream_raft_group", stream->group);
    if (!consumers || stream->listed_count == 0) {
        return;
    }
    rb_json_set_array(json, "consumer_raft_groups");
    for (uint32_t i = 0; i < stream->listed_count; i++) {
        if (!stream->consumers[i].direct) {
            rb_json_object(json);
            rb_json_set_string(json, "name", stream->consumers[i].name);
            rb_json_opt_string(json, "raft_group", stream->consumers[i].group);
            rb_json_object_end(json);
        }
    }
    rb_json_array_end(json);
}

static void add_stream(const struct rb_doc_options *options, const struct rb_report_stream *stream,
                       struct rb_out *json)
{
    rb_json_object(json);
    rb_json_set_string(json, "name", stream->name);
    rb_json_set_time(json, "created", stream->created_ns);
    rb_json_set_object(json, "cluster");
    rb_json_raw(json, stream->cluster);
    rb_json_object_end(json);
    if (options->config) {
        rb_json_key(json, "config");
        rb_json_raw(json, stream->config);
    }
    rb_json_key(json, "state");
    rb_json_raw(json, stream->state);
    if (options->consumers) {
        add_consumers(stream, false, options->config, json);
    }
    if (options->consumers && options->direct_consumers) {
        add_consumers(stream, true, options->config, json);
    }
    rb_json_raw(json, stream->origins);
    if (options->raft && stream->group.len > 0) {
        add_groups(stream, options->consumers, json);
    }
    rb_json_object_end(json);
}

static void add_streams(const struct rb_doc_options *options,
                        const struct rb_report_js_account *account, struct rb_out *json)
{
    bool any = false;
    for (uint32_t i = 0; i < account->listed_count; i++) {
        if (account->streams[i].state.len == 0) {
            continue; /* an offline stream is shown in /healthz only */
        }
        if (options->stream_leader_only && !account->streams[i].leads) {
            continue;
        }
        if (!any) {
            rb_json_set_array(json, "stream_detail");
            any = true;
        }
        add_stream(options, &account->streams[i], json);
    }
    if (any) {
        rb_json_array_end(json);
    }
}

static void add_account(const struct rb_doc_options *options,
                        const struct rb_report_js_account *account, struct rb_out *json)
{
    rb_json_object(json);
    rb_json_set_string(json, "name", account->label.len > 0 ? account->label : account->name);
    rb_json_set_string(json, "id", account->name);
    rb_json_set_int(json, "memory", account->memory);
    rb_json_set_int(json, "storage", account->storage);
    rb_json_set_uint(json, "reserved_memory", (uint64_t)account->max_memory);
    rb_json_set_uint(json, "reserved_storage", (uint64_t)account->max_storage);
    rb_json_set_uint(json, "accounts", 0);
    rb_json_set_uint(json, "ha_assets", 0);
    set_api(json, 0, account->api_total, account->api_errors);
    if (options->streams || options->consumers) {
        add_streams(options, account, json);
    }
    rb_json_object_end(json);
}

/* NULL: the report has no account of that name. */
static const struct rb_report_js_account *find_account(const struct rb_monitor_view *view,
                                                       const char *name)
{
    for (uint32_t i = 0; i < account_count(view); i++) {
        if (rb_slice_equal(view->report->js_accounts[i].name, rb_slice_text(name))) {
            return &view->report->js_accounts[i];
        }
    }
    return NULL;
}

/* In the report's order, which is by name. A named account takes precedence. */
static void add_accounts(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                         struct rb_out *json)
{
    const struct rb_report_js_account *chosen = find_account(view, options->account);
    const bool all = options->accounts ||
                     ((options->streams || options->consumers) && options->account[0] == '\0');
    const uint64_t offset =
        options->offset < 0 || options->limit < 0 ? 0 : (uint64_t)options->offset;
    const uint64_t limit = options->limit == 0  ? RB_DOC_LIMIT_DEFAULT
                           : options->limit < 0 ? UINT64_MAX
                                                : (uint64_t)options->limit;
    uint64_t count = 1;
    if (chosen == NULL && all && offset < account_count(view)) {
        chosen = &view->report->js_accounts[offset];
        count = rb_min(account_count(view) - offset, limit);
    }
    if (chosen != NULL) {
        rb_json_set_array(json, "account_details");
        for (uint64_t i = 0; i < count; i++) {
            add_account(options, &chosen[i], json);
        }
        rb_json_array_end(json);
    }
}

/* Streams, or consumers, that this server leads: outside a cluster all. */
static uint64_t count_led(const struct rb_monitor_view *view, bool consumers)
{
    uint64_t count = 0;
    if (view->jetstream.meta.cluster == NULL) {
        return consumers ? view->jetstream.consumers : view->jetstream.streams;
    }
    for (uint32_t i = 0; i < account_count(view); i++) {
        const struct rb_report_js_account *account = &view->report->js_accounts[i];
        count += consumers ? account->led_consumers : account->led_streams;
    }
    return count;
}

/* The documents */

bool rb_doc_jsz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                struct rb_out *json, struct rb_doc_error *error)
{
    const struct rb_jetstream_totals *js = &view->jetstream;
    if (options->leader_only && (!js->enabled || (js->meta.cluster != NULL && !js->meta.leads))) {
        error->silent = true;
        return rb_doc_fail(error, 400, "filtered response: not leader");
    }
    rb_json_object(json);
    add_stats(js, json);
    rb_doc_head(view, json);
    rb_json_opt_bool(json, "disabled", !js->enabled);
    add_config(js, &view->config->jetstream, json);
    if (js->enabled) {
        add_limits(&view->config->jetstream, json);
    }
    rb_json_set_uint(json, "streams", js->streams);
    if (options->raft) {
        rb_json_opt_uint(json, "streams_leader", count_led(view, false));
    }
    rb_json_set_uint(json, "consumers", js->consumers);
    if (options->raft) {
        rb_json_opt_uint(json, "consumers_leader", count_led(view, true));
    }
    rb_json_set_uint(json, "messages", js->messages);
    rb_json_set_uint(json, "bytes", js->memory + js->storage);
    add_meta(&js->meta, "meta_cluster", true, json);
    add_accounts(view, options, json);
    rb_json_set_uint(json, "total", js->accounts);
    rb_json_object_end(json);
    return true;
}

bool rb_doc_jsz_account(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                        struct rb_out *json, struct rb_doc_error *error)
{
    const struct rb_report_js_account *const account = find_account(view, options->account);
    if (account != NULL) {
        add_account(options, account, json);
        return true;
    }
    if (!view->jetstream.enabled) {
        return rb_doc_fail(error, 500, "jetstream not enabled");
    }
    return rb_doc_fail(error, 500, "account \"%s\" %s", options->account,
                       rb_doc_account_id(view, options->account) < 0 ? "not found"
                                                                     : "not jetstream enabled");
}

/* The groups of one account in /raftz. Its object begins with the first of them. */
struct raft_list {
    struct rb_out *json;
    const char *account, *only; /* only: the name of a group; empty: all */
    bool begun;
};

static void add_raft_group(struct raft_list *list, struct rb_slice name, struct rb_slice members)
{
    char key[64];
    (void)snprintf(key, sizeof(key), "%.*s", RB_S_ARG(name));
    if (name.len == 0 || members.len == 0 ||
        (list->only[0] != '\0' && strcmp(list->only, key) != 0)) {
        return;
    }
    if (!list->begun) {
        list->begun = true;
        rb_json_set_object(list->json, list->account);
    }
    rb_json_set_object(list->json, key);
    rb_json_raw(list->json, members);
    rb_json_object_end(list->json);
}

/* Consumers belong to their stream's group, which is therefore shown under the names that their infos have, too. */
static void add_raft_groups(struct raft_list *list, const struct rb_report_js_account *account)
{
    for (uint32_t i = 0; i < account->listed_count; i++) {
        const struct rb_report_stream *stream = &account->streams[i];
        add_raft_group(list, stream->group, stream->raft);
        for (uint32_t k = 0; k < stream->listed_count; k++) {
            if (!stream->consumers[k].direct) {
                add_raft_group(list, stream->consumers[k].group, stream->raft);
            }
        }
    }
}

bool rb_doc_raftz(const struct rb_monitor_view *view, const struct rb_doc_options *options,
                  bool system, struct rb_out *json, struct rb_doc_error *error)
{
    bool clustered = view->jetstream.meta.cluster != NULL && view->report != NULL;
    if (!system && !clustered) {
        return rb_doc_fail(error, 404, "No Raft nodes registered");
    }
    char system_name[RB_DOC_TEXT_MAX] = "";
    if (clustered && view->config->policy->system_account >= 0) {
        (void)snprintf(
            system_name, sizeof(system_name), "%.*s",
            RB_S_ARG(rb_doc_account_name(view, (uint32_t)view->config->policy->system_account)));
    }
    struct raft_list list = { .json = json,
                              .account =
                                  options->account[0] != '\0' ? options->account : system_name,
                              .only = options->name };
    if (!system && list.account[0] == '\0') {
        return rb_doc_fail(error, 404, "No Raft nodes returned, check supplied filters");
    }
    rb_json_object(json);
    if (system_name[0] != '\0' && strcmp(list.account, system_name) == 0) {
        add_raft_group(&list, RB_S(RB_JS_META_STREAM), view->report->js_meta_raft);
    }
    for (uint32_t i = 0; clustered && i < account_count(view); i++) {
        add_raft_groups(&list, &view->report->js_accounts[i]);
    }
    if (list.begun) {
        rb_json_object_end(json);
    }
    rb_json_object_end(json);
    return true;
}

bool rb_doc_ipqueuesz(struct rb_out *json)
{
    rb_json_object(json); /* shards' mail is bounded rings, not queues with names */
    rb_json_object_end(json);
    return true;
}
