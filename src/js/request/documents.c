/* documents.c - streams, consumers and accounts as JSON, with nats-server's fields in its order. */
#include "js/request/documents.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/number.h"
#include "js/remote/remote.h"
#include "js/source/source.h"
#include "js/stream/tiers.h"

#define METADATA_LEVEL RB_S("_nats.level")
#define METADATA_VERSION RB_S("_nats.ver")

/* Writes a configuration. `map` is its metadata, which gets the keys that describe this server; both are sorted.
 * NULL: it gets none. */
static void write_config(struct rb_out *out, const struct rb_js_settings *settings,
                         const struct rb_doc_type *type, const void *config, struct rb_doc_map *map)
{
    rb_json_key(out, "config");
    if (map == NULL) {
        rb_doc_write(out, type, config);
        return;
    }
    static const char level[] = { '0' + RB_JS_API_LEVEL, '\0' };
    const struct rb_doc_pair own[] = { { METADATA_LEVEL, rb_slice_text(level) },
                                       { METADATA_VERSION, settings->version } };
    size_t bytes = (map->count + 2) * sizeof(struct rb_doc_pair);
    struct rb_doc_pair *items = rb_alloc(out->budget, bytes);
    if (items == NULL) {
        out->failed = true;
        return;
    }
    uint32_t count = 0;
    for (uint32_t a = 0, b = 0; a < map->count || b < 2;) {
        int order = a == map->count ? 1
                    : b == 2        ? -1
                                    : rb_slice_order(map->items[a].key, own[b].key);
        a += order == 0; /* the server's value replaces that in the map */
        items[count++] = order < 0 ? map->items[a++] : own[b++];
    }
    *map = (struct rb_doc_map){ items, count, true };
    rb_doc_write(out, type, config);
    rb_free(out->budget, items, bytes);
}

/* ---- streams ---- */

static void write_store_state(struct rb_out *out, const struct rb_msgstore_state *state,
                              uint32_t consumer_count, const struct rb_js_info_options *options)
{
    /* A stream that never had a message has no first one either. */
    uint64_t first = state->last_seq == 0 && state->first_seq == 1 ? 0 : state->first_seq;
    rb_json_set_uint(out, "messages", state->messages);
    rb_json_set_uint(out, "bytes", state->bytes);
    rb_json_set_uint(out, "first_seq", state->messages > 0 ? state->first_seq : first);
    rb_json_set_time(out, "first_ts", state->messages > 0 ? state->first_ns : 0);
    rb_json_set_uint(out, "last_seq", state->last_seq);
    rb_json_set_time(out, "last_ts", state->last_ns);
    rb_json_opt_uint(out, "num_subjects", state->subjects);
    rb_json_opt_raw(out, "subjects", options->subjects);
    if (state->deleted > 0) {
        rb_json_set_uint(out, "num_deleted", state->deleted);
        rb_json_opt_raw(out, "deleted", options->deleted);
    }
    rb_json_set_uint(out, "consumer_count", consumer_count);
}

static void write_state_members(struct rb_out *out, struct rb_js_stream *stream,
                                const struct rb_js_info_options *options)
{
    struct rb_msgstore_state state = { .first_seq = 1 };
    if (stream->store != NULL) {
        rb_msgstore_state(stream->store, &state);
    }
    write_store_state(out, &state, stream->consumers.count, options);
}

void rb_js_write_state_of(struct rb_out *out, const struct rb_msgstore_state *state,
                          uint32_t consumer_count)
{
    rb_json_object(out);
    write_store_state(out, state, consumer_count, &(struct rb_js_info_options){ .cluster = false });
    rb_json_object_end(out);
}

void rb_js_write_state(struct rb_out *out, struct rb_js_stream *stream,
                       const struct rb_js_info_options *options)
{
    rb_json_object(out);
    write_state_members(out, stream, options);
    rb_json_object_end(out);
}

static void write_object_storage(struct rb_out *out, const struct rb_js_stream *stream)
{
    struct rb_js_remote_status status;
    if (!rb_js_remote_status(stream, &status)) {
        return;
    }
    rb_json_set_object(out, "object_storage");
    rb_json_set_uint(out, "local_bytes", status.local_bytes);
    rb_json_set_uint(out, "remote_bytes", status.remote_bytes);
    rb_json_set_uint(out, "objects", status.object_count);
    rb_json_opt_uint(out, "kept_bytes", status.kept_bytes);
    rb_json_set_uint(out, "lag_messages", status.lag_messages);
    rb_json_set_uint(out, "lag", status.lag_ns);
    if (status.manifest_ns != 0) {
        rb_json_set_time(out, "manifest", status.manifest_ns);
    }
    rb_json_object_end(out);
}

void rb_js_write_info(struct rb_out *out, struct rb_js_stream *stream,
                      const struct rb_js_info_options *options)
{
    const struct rb_js *js = stream->account->js;
    struct rb_js_stream_config config = *stream->config;
    write_config(out, js->settings, &rb_js_stream_config_type, &config,
                 options->dynamic_metadata ? &config.metadata : NULL);
    rb_json_set_time(out, "created", stream->created_ns);
    rb_json_key(out, "state");
    rb_js_write_state(out, stream, options);
    if (js->settings->domain.len > 0 && !options->no_domain) {
        rb_json_set_string(out, "domain", js->settings->domain);
    }
    if (js->meta != NULL || options->cluster) {
        rb_json_set_object(out, "cluster");
        rb_js_write_stream_cluster(out, stream);
        rb_json_object_end(out);
    }
    rb_js_write_origins(out, stream);
    write_object_storage(out, stream);
    rb_json_raw(out, options->alternates);
    rb_json_set_time(out, "ts", js->wall_ns);
}

void rb_js_write_stream_info(struct rb_out *out, struct rb_js_stream *stream)
{
    rb_json_begin(out);
    rb_js_write_info(out, stream, &(struct rb_js_info_options){ .cluster = false });
}

void rb_js_write_origins(struct rb_out *out, const struct rb_js_stream *stream)
{
    const struct rb_js_stream_config *config = stream->config;
    if (config->mirror != NULL) {
        rb_json_key(out, "mirror");
        rb_js_source_write(out, stream, 0);
    }
    if (config->sources.count > 0) {
        rb_json_set_array(out, "sources");
        for (uint32_t i = 0; i < config->sources.count; i++) {
            rb_js_source_write(out, stream, i);
        }
        rb_json_array_end(out);
    }
}

void rb_js_write_stream_state(struct rb_out *out, struct rb_js_stream *stream)
{
    write_state_members(out, stream, &(struct rb_js_info_options){ .cluster = false });
}

void rb_js_stream_identity(const struct rb_js_stream *stream, char out[9])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    uint64_t hash = rb_slice_hash(stream->name) ^
                    rb_slice_hash(rb_slice_of(&stream->created_ns, sizeof(stream->created_ns)));
    for (int i = 0; i < 8; i++, hash /= 62) {
        out[i] = digits[hash % 62];
    }
    out[8] = '\0';
}

/* ---- consumers ---- */

static void write_position(struct rb_out *out, const char *name,
                           const struct rb_js_consumer_position *position)
{
    rb_json_set_object(out, name);
    rb_json_set_uint(out, "consumer_seq", position->consumer_seq);
    rb_json_set_uint(out, "stream_seq", position->stream_seq);
    if (position->last_ns != 0) {
        rb_json_set_time(out, "last_active", (uint64_t)position->last_ns);
    }
    rb_json_object_end(out);
}

/* A number that the client chose follows the stream's, as in nats-server. */
static int64_t consumer_replicas_shown(const struct rb_js_consumer *consumer)
{
    int64_t own = consumer->config->num_replicas;
    int64_t of_stream = consumer->stream->config->num_replicas;
    bool follows = own > of_stream || consumer->stream->config->retention != RB_JS_LIMITS;
    return own != 0 && follows ? of_stream : own;
}

static void write_groups(struct rb_out *out, const struct rb_js_consumer *consumer,
                         const struct rb_js_consumer_info *info)
{
    const struct rb_doc_strings *groups = &consumer->config->priority_groups;
    if (groups->count == 0) {
        return;
    }
    rb_json_set_array(out, "priority_groups");
    rb_json_object(out);
    rb_json_set_string(out, "group", groups->items[0]); /* of several, the first has all requests */
    rb_json_opt_string(out, "pinned_client_id", info->pinned_id);
    rb_json_set_time(out, "pinned_ts", info->pinned_id.len > 0 ? (uint64_t)info->pinned_ns : 0);
    rb_json_object_end(out);
    rb_json_array_end(out);
}

void rb_js_write_consumer_info(struct rb_out *out, struct rb_js_consumer *consumer,
                               bool dynamic_metadata)
{
    struct rb_js_consumer_info info;
    rb_js_consumer_info(consumer, &info);
    rb_json_set_string(out, "stream_name", consumer->stream->name);
    rb_json_set_string(out, "name", consumer->name);
    rb_json_set_time(out, "created", consumer->created_ns);
    struct rb_js_consumer_config config = *consumer->config;
    config.num_replicas = consumer_replicas_shown(consumer);
    write_config(out, consumer->stream->account->js->settings, &rb_js_consumer_config_type, &config,
                 dynamic_metadata ? &config.metadata : NULL);
    write_position(out, "delivered", &consumer->delivered);
    write_position(out, "ack_floor", &consumer->ack_floor);
    rb_json_set_uint(out, "num_ack_pending", info.ack_pending);
    rb_json_set_uint(out, "num_redelivered",
                     consumer->config->max_deliver == 1 ? 0 : info.redelivered);
    rb_json_set_uint(out, "num_waiting", info.waiting);
    rb_json_set_uint(out, "num_pending", info.pending);
    if (consumer->stream->account->js->meta != NULL) {
        rb_js_write_cluster(out, consumer->stream, consumer->name);
    }
    rb_json_opt_bool(out, "push_bound", info.push_bound);
    if (info.paused) {
        rb_json_set_bool(out, "paused", true);
        if (info.pause_remaining_ns > 0) {
            rb_json_set_uint(out, "pause_remaining", (uint64_t)info.pause_remaining_ns);
        }
    }
    rb_json_set_time(out, "ts", consumer->stream->account->js->wall_ns);
    write_groups(out, consumer, &info);
}

static constexpr size_t WHY_BYTES = 512;

static struct rb_slice why_of(struct rb_js_consumer *consumer, char text[WHY_BYTES])
{
    const struct rb_slice why = rb_js_consumer_why(consumer, text, WHY_BYTES);
    const uint32_t spent_count = rb_js_consumer_health(consumer).spent_jobs;
    if (why.len == 0 && spent_count > 0) {
        (void)snprintf(text, WHY_BYTES, "%u of its jobs have used up max_deliver", spent_count);
        return rb_slice_text(text);
    }
    return why;
}

void rb_js_write_consumer_why(struct rb_out *out, struct rb_js_consumer *consumer)
{
    char text[WHY_BYTES];
    rb_json_opt_string(out, "why", why_of(consumer, text));
}

void rb_js_write_why_header(struct rb_out *headers, struct rb_js_consumer *consumer)
{
    char text[WHY_BYTES];
    const struct rb_slice why = why_of(consumer, text);
    if (why.len == 0) {
        return;
    }
    rb_out_puts(headers, "NATS/1.0\r\nRingbus-Why: ");
    for (size_t i = 0; i < why.len; i++) { /* it may quote names */
        rb_out_put(headers, why.ptr[i] < ' ' ? RB_S(" ") : rb_slice_of(why.ptr + i, 1));
    }
    rb_out_puts(headers, "\r\n\r\n");
}

/* ---- accounts ---- */

void rb_js_write_account_info(struct rb_out *out, struct rb_js_account *account)
{
    const struct rb_js_ledger *ledger = account->ledger;
    const struct rb_js_figures all = {
        .memory = ledger->bytes[true],
        .storage = ledger->bytes[false],
        .reserved_memory = ledger->reserved_bytes[true],
        .reserved_storage = ledger->reserved_bytes[false],
        .streams = (uint64_t)ledger->streams,
        .consumers = (uint64_t)(ledger->consumers + ledger->direct_consumers),
    };
    struct rb_out held_back = { .budget = account->js->budget };
    rb_js_write_held_back(&held_back, account);
    out->failed |= held_back.failed;
    /* On a single server every stream has one replica. */
    const struct rb_js_account_figures figures = { .all = all,
                                                   .tiers = { all },
                                                   .api_total = ledger->api_total,
                                                   .api_errors = ledger->api_errors,
                                                   .held_back = rb_out_slice(&held_back) };
    rb_js_write_account_figures(out, account, &figures);
    rb_out_deinit(&held_back);
}

void rb_js_write_held_back(struct rb_out *out, const struct rb_js_account *account)
{
    const struct rb_js *const js = account->js;
    struct rb_throttled_user user;
    for (uint32_t at = 0; rb_throttled_users_next(&js->core->account_table->throttled_users,
                                                  js->now_ns, &at, &user);) {
        if (user.account_id == account->account->id) {
            rb_json_object(out);
            rb_json_set_string(out, "server", js->settings->server_name);
            rb_json_opt_text(out, "user", user.user);
            rb_json_set_text(out, "scope", rb_limit_scope(user.limit));
            rb_json_set_text(out, "limit", rb_rate_name(rb_limit_unit(user.limit)));
            rb_json_set_uint(out, "rate", user.rate);
            rb_json_set_uint(out, "held_ns", js->now_ns - rb_min(js->now_ns, user.since_ns));
            rb_json_object_end(out);
        }
    }
}

/* The members that nats-server lacks; an account without rates and bucket has none of them. */
static void write_own_figures(struct rb_out *out, const struct rb_js_account *account,
                              struct rb_slice held_back)
{
    const struct rb_policy_account *const policy = account->account->policy;
    const int64_t remote_bytes = account->ledger->object_bytes;
    for (enum rb_rate_unit unit = 0; policy != nullptr && unit < RB_RATE_UNITS; unit++) {
        rb_json_opt_uint(out, rb_rate_name(unit), policy->limits.rates.per_second[unit]);
    }
    if (held_back.len > 0) {
        rb_json_set_array(out, "held_back");
        rb_out_put(out, held_back);
        rb_json_array_end(out);
    }
    if (remote_bytes > 0 ||
        (account->js->settings->bucket != nullptr && account->limits.max_remote != 0)) {
        rb_json_set_object(out, "object_storage");
        rb_json_set_int(out, "bytes", remote_bytes);
        rb_json_set_int(out, "max_remote", account->limits.max_remote);
        rb_json_object_end(out);
    }
}

static void write_figures(struct rb_out *out, const struct rb_js_figures *figures,
                          const struct rb_js_limits *limits)
{
    rb_json_set_int(out, "memory", figures->memory);
    rb_json_set_int(out, "storage", figures->storage);
    rb_json_set_int(out, "reserved_memory", figures->reserved_memory);
    rb_json_set_int(out, "reserved_storage", figures->reserved_storage);
    rb_json_set_uint(out, "streams", figures->streams);
    rb_json_set_uint(out, "consumers", figures->consumers);
    rb_json_set_object(out, "limits");
    rb_json_set_int(out, "max_memory", limits->max_memory);
    rb_json_set_int(out, "max_storage", limits->max_storage);
    rb_json_set_int(out, "max_streams", limits->max_streams);
    rb_json_set_int(out, "max_consumers", limits->max_consumers);
    rb_json_set_int(out, "max_ack_pending", limits->max_ack_pending);
    rb_json_set_int(out, "memory_max_stream_bytes", limits->memory_max_stream_bytes);
    rb_json_set_int(out, "storage_max_stream_bytes", limits->storage_max_stream_bytes);
    rb_json_set_bool(out, "max_bytes_required", limits->max_bytes_required);
    rb_json_object_end(out);
}

static void write_tiers(struct rb_out *out, const struct rb_js_account *account,
                        const struct rb_js_figures tiers[RB_JS_TIERS])
{
    rb_json_set_object(out, "tiers");
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        if (rb_js_has_limits(account, tier + 1) || tiers[tier].streams > 0) {
            rb_json_set_object(out, (const char[]){ 'R', (char)('1' + tier), '\0' });
            write_figures(out, &tiers[tier], &account->tiers[tier]);
            rb_json_object_end(out);
        }
    }
    rb_json_object_end(out);
}

void rb_js_write_account_figures(struct rb_out *out, const struct rb_js_account *account,
                                 const struct rb_js_account_figures *figures)
{
    write_figures(out, &figures->all, &account->limits);
    rb_json_opt_string(out, "domain", account->js->settings->domain);
    rb_json_set_object(out, "api");
    rb_json_set_int(out, "level", RB_JS_API_LEVEL);
    rb_json_set_uint(out, "total", figures->api_total);
    rb_json_set_uint(out, "errors", figures->api_errors);
    if (account->requests.count > 1) {
        rb_json_set_uint(out, "inflight", account->requests.count - 1);
    }
    rb_json_object_end(out);
    if (account->tiers != NULL) {
        write_tiers(out, account, figures->tiers);
    }
    write_own_figures(out, account, figures->held_back);
}
