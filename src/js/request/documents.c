/* documents.c - streams, consumers and accounts as JSON, with nats-server's fields in its order. */
#include "js/request/documents.h"

#include <inttypes.h>
#include <string.h>
#include <time.h>

#include "js/source/source.h"
#include "js/stream/tiers.h"

#define METADATA_LEVEL RB_S("_nats.level")
#define METADATA_VERSION RB_S("_nats.ver")

/* ---- text ---- */

static void put_number(struct rb_out *out, const char *name, uint64_t value)
{
    rb_out_printf(out, ",\"%s\":%" PRIu64, name, value);
}

/* Writes a time; 0: never. */
static void put_time(struct rb_out *out, const char *name, uint64_t time_ns)
{
    rb_out_printf(out, ",\"%s\":", name);
    rb_out_time(out, time_ns == 0 ? RB_DOC_NO_TIME : (int64_t)time_ns);
}

/* Writes a configuration. `map` is its metadata, which gets the keys that describe this server; both are sorted. */
static void write_dynamic(struct rb_out *out, const struct rb_js_settings *settings,
                          const struct rb_doc_type *type, const void *config,
                          struct rb_doc_map *map)
{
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

static void write_stream_config(struct rb_out *out, const struct rb_js_stream *stream, bool dynamic)
{
    struct rb_js_stream_config config = *stream->config;
    const struct rb_js_settings *settings = stream->account->js->settings;
    if (dynamic) {
        write_dynamic(out, settings, &rb_js_stream_config_type, &config, &config.metadata);
    } else {
        rb_doc_write(out, &rb_js_stream_config_type, &config);
    }
}

static void write_state_members(struct rb_out *out, struct rb_js_stream *stream,
                                const struct rb_js_info_options *options)
{
    struct rb_msgstore_state state = { .first_seq = 1 };
    if (stream->store != NULL) {
        rb_msgstore_state(stream->store, &state);
    }
    /* A stream that never had a message has no first one either. */
    uint64_t first = state.last_seq == 0 && state.first_seq == 1 ? 0 : state.first_seq;
    rb_out_printf(out, "\"messages\":%" PRIu64 ",\"bytes\":%" PRIu64 ",\"first_seq\":%" PRIu64,
                  state.messages, state.bytes, state.messages > 0 ? state.first_seq : first);
    put_time(out, "first_ts", state.messages > 0 ? state.first_ns : 0);
    put_number(out, "last_seq", state.last_seq);
    put_time(out, "last_ts", state.last_ns);
    if (state.subjects > 0) {
        put_number(out, "num_subjects", state.subjects);
    }
    if (options->subjects.len > 0) {
        rb_out_put(out, RB_S(",\"subjects\":"));
        rb_out_put(out, options->subjects);
    }
    if (state.deleted > 0) {
        put_number(out, "num_deleted", state.deleted);
        if (options->deleted.len > 0) {
            rb_out_put(out, RB_S(",\"deleted\":"));
            rb_out_put(out, options->deleted);
        }
    }
    put_number(out, "consumer_count", stream->consumer_count);
}

void rb_js_write_state(struct rb_out *out, struct rb_js_stream *stream,
                       const struct rb_js_info_options *options)
{
    rb_out_put(out, RB_S("{"));
    write_state_members(out, stream, options);
    rb_out_put(out, RB_S("}"));
}

void rb_js_write_info(struct rb_out *out, struct rb_js_stream *stream,
                      const struct rb_js_info_options *options)
{
    const struct rb_js *js = stream->account->js;
    const struct rb_js_stream_config *config = stream->config;
    rb_out_put(out, RB_S("\"config\":"));
    write_stream_config(out, stream, options->dynamic_metadata);
    put_time(out, "created", stream->created_ns);
    rb_out_put(out, RB_S(",\"state\":"));
    rb_js_write_state(out, stream, options);
    if (js->settings->domain.len > 0 && !options->no_domain) {
        rb_out_field(out, ",\"domain\":", js->settings->domain);
    }
    if (js->meta != NULL) {
        rb_js_write_cluster(out, stream, RB_S(""));
    } else if (options->cluster) {
        rb_out_field(out, ",\"cluster\":{\"leader\":", js->settings->server_name);
        rb_out_put(out, RB_S("}"));
    }
    if (config->mirror != NULL || config->sources.count > 0) {
        rb_out_put(out, RB_S(","));
        rb_js_write_origins(out, stream);
    }
    rb_out_put(out, options->alternates);
    put_time(out, "ts", js->wall_ns);
}

void rb_js_write_stream_info(struct rb_out *out, struct rb_js_stream *stream)
{
    rb_js_write_info(out, stream, &(struct rb_js_info_options){ .cluster = false });
}

void rb_js_write_origins(struct rb_out *out, const struct rb_js_stream *stream)
{
    const struct rb_js_stream_config *config = stream->config;
    if (config->mirror != NULL) {
        rb_out_put(out, RB_S("\"mirror\":"));
        rb_js_source_write(out, stream, 0);
    }
    for (uint32_t i = 0; i < config->sources.count; i++) {
        rb_out_put(out, i == 0 ? RB_S("\"sources\":[") : RB_S(","));
        rb_js_source_write(out, stream, i);
        rb_out_put(out, i + 1 == config->sources.count ? RB_S("]") : RB_S(""));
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

static void write_place(struct rb_out *out, const char *name,
                        const struct rb_js_consumer_place *place)
{
    rb_out_printf(out, ",\"%s\":{\"consumer_seq\":%" PRIu64 ",\"stream_seq\":%" PRIu64, name,
                  place->consumer_seq, place->stream_seq);
    if (place->last_ns != 0) {
        put_time(out, "last_active", (uint64_t)place->last_ns);
    }
    rb_out_put(out, RB_S("}"));
}

/* A number that the client chose follows the stream's, as in nats-server. */
static int64_t replicas_shown(const struct rb_js_consumer *consumer)
{
    int64_t own = consumer->config->num_replicas;
    int64_t of_stream = consumer->stream->config->num_replicas;
    bool follows = own > of_stream || consumer->stream->config->retention != RB_JS_LIMITS;
    return own != 0 && follows ? of_stream : own;
}

static void write_consumer_config(struct rb_out *out, const struct rb_js_consumer *consumer,
                                  bool dynamic)
{
    struct rb_js_consumer_config config = *consumer->config;
    const struct rb_js_settings *settings = consumer->stream->account->js->settings;
    config.num_replicas = replicas_shown(consumer);
    if (dynamic) {
        write_dynamic(out, settings, &rb_js_consumer_config_type, &config, &config.metadata);
    } else {
        rb_doc_write(out, &rb_js_consumer_config_type, &config);
    }
}

static void write_groups(struct rb_out *out, const struct rb_js_consumer *consumer,
                         const struct rb_js_consumer_info *info)
{
    const struct rb_doc_strings *groups = &consumer->config->priority_groups;
    if (groups->count == 0) {
        return;
    }
    rb_out_put(
        out,
        RB_S(",\"priority_groups\":[{\"group\":")); /* of several, the first has all requests */
    rb_out_string(out, groups->items[0]);
    if (info->pinned_id.len > 0) {
        rb_out_field(out, ",\"pinned_client_id\":", info->pinned_id);
    }
    put_time(out, "pinned_ts", info->pinned_id.len > 0 ? (uint64_t)info->pinned_ns : 0);
    rb_out_put(out, RB_S("}]"));
}

void rb_js_write_consumer_info(struct rb_out *out, struct rb_js_consumer *consumer,
                               bool dynamic_metadata)
{
    struct rb_js_consumer_info info;
    rb_js_consumer_info(consumer, &info);
    rb_out_field(out, "\"stream_name\":", consumer->stream->name);
    rb_out_field(out, ",\"name\":", consumer->name);
    put_time(out, "created", consumer->created_ns);
    rb_out_put(out, RB_S(",\"config\":"));
    write_consumer_config(out, consumer, dynamic_metadata);
    write_place(out, "delivered", &consumer->delivered);
    write_place(out, "ack_floor", &consumer->ack_floor);
    put_number(out, "num_ack_pending", info.ack_pending);
    put_number(out, "num_redelivered", consumer->config->max_deliver == 1 ? 0 : info.redelivered);
    put_number(out, "num_waiting", info.waiting);
    put_number(out, "num_pending", info.pending);
    if (consumer->stream->account->js->meta != NULL) {
        rb_js_write_cluster(out, consumer->stream, consumer->name);
    }
    if (info.push_bound) {
        rb_out_put(out, RB_S(",\"push_bound\":true"));
    }
    if (info.paused) {
        rb_out_put(out, RB_S(",\"paused\":true"));
        if (info.pause_remaining_ns > 0) {
            put_number(out, "pause_remaining", (uint64_t)info.pause_remaining_ns);
        }
    }
    put_time(out, "ts", consumer->stream->account->js->wall_ns);
    write_groups(out, consumer, &info);
}

void rb_js_write_consumer_why(struct rb_out *out, struct rb_js_consumer *consumer)
{
    char text[512];
    struct rb_slice why = rb_js_consumer_why(consumer, text, sizeof(text));
    if (why.len > 0) {
        rb_out_field(out, ",\"why\":", why);
    }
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
    /* On a single server every stream has one replica. */
    const struct rb_js_account_figures figures = { .all = all,
                                                   .tiers = { all },
                                                   .api_total = ledger->api_total,
                                                   .api_errors = ledger->api_errors };
    rb_js_write_account_figures(out, account, &figures);
}

static void write_figures(struct rb_out *out, const struct rb_js_figures *figures,
                          const struct rb_js_limits *limits)
{
    rb_out_printf(out,
                  "\"memory\":%" PRId64 ",\"storage\":%" PRId64 ",\"reserved_memory\":%" PRId64
                  ",\"reserved_storage\":%" PRId64 ",\"streams\":%" PRIu64
                  ",\"consumers\":%" PRIu64,
                  figures->memory, figures->storage, figures->reserved_memory,
                  figures->reserved_storage, figures->streams, figures->consumers);
    rb_out_printf(out,
                  ",\"limits\":{\"max_memory\":%" PRId64 ",\"max_storage\":%" PRId64
                  ",\"max_streams\":%" PRId64 ",\"max_consumers\":%" PRId64
                  ",\"max_ack_pending\":%" PRId64 ",\"memory_max_stream_bytes\":%" PRId64
                  ",\"storage_max_stream_bytes\":%" PRId64 ",\"max_bytes_required\":%s}",
                  limits->max_memory, limits->max_storage, limits->max_streams,
                  limits->max_consumers, limits->max_ack_pending, limits->memory_max_stream_bytes,
                  limits->storage_max_stream_bytes, limits->max_bytes_required ? "true" : "false");
}

static void write_tiers(struct rb_out *out, const struct rb_js_account *account,
                        const struct rb_js_figures tiers[RB_JS_TIERS])
{
    const char *comma = "";
    rb_out_put(out, RB_S(",\"tiers\":{"));
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        if (rb_js_has_limits(account, tier + 1) || tiers[tier].streams > 0) {
            rb_out_printf(out, "%s\"R%u\":{", comma, tier + 1);
            write_figures(out, &tiers[tier], &account->tiers[tier]);
            rb_out_put(out, RB_S("}"));
            comma = ",";
        }
    }
    rb_out_put(out, RB_S("}"));
}

void rb_js_write_account_figures(struct rb_out *out, const struct rb_js_account *account,
                                 const struct rb_js_account_figures *figures)
{
    write_figures(out, &figures->all, &account->limits);
    if (account->js->settings->domain.len > 0) {
        rb_out_field(out, ",\"domain\":", account->js->settings->domain);
    }
    rb_out_printf(out, ",\"api\":{\"level\":%d,\"total\":%" PRIu64 ",\"errors\":%" PRIu64,
                  RB_JS_API_LEVEL, figures->api_total, figures->api_errors);
    if (account->requests.count > 1) {
        put_number(out, "inflight", account->requests.count - 1);
    }
    rb_out_put(out, RB_S("}"));
    if (account->tiers != NULL) {
        write_tiers(out, account, figures->tiers);
    }
}
