/* usage.c - counts a stream's messages, bytes and reserved bytes in the sums of its account and of the server. */
#include "js/stream/growth.h"
#include "js/stream/stream.h"
#include "js/stream/tiers.h"
#include "ringbus/msgremote.h"

/* Counts the bytes that the configuration reserves in account and server. */
static void reserve(struct rb_js_stream *stream, int64_t bytes)
{
    struct rb_js_account *account = stream->account;
    struct rb_js_shared *shared = account->js->shared;
    bool memory = stream->config->storage == RB_JS_MEMORY;
    int64_t more = bytes - stream->usage.reserved_bytes;
    stream->usage.reserved_bytes = bytes;
    account->ledger->reserved_bytes[memory] += more;
    atomic_fetch_add_explicit(memory ? &shared->reserved_memory : &shared->reserved_storage, more,
                              memory_order_relaxed);
}

void rb_js_stream_reserve(struct rb_js_stream *stream)
{
    reserve(stream, rb_js_reserved_bytes(stream->next_config));
}

void rb_js_stream_unreserve(struct rb_js_stream *stream)
{
    reserve(stream, 0);
}

static void count_in_tier(struct rb_js_stream *stream, uint64_t bytes, uint64_t messages)
{
    struct rb_js *js = stream->account->js;
    struct rb_js_tally *tally = &js->accounts.tally;
    if (stream->account->hidden) {
        return;
    }
    if (tally->account != stream->account || tally->tier != stream->tier) {
        rb_js_tally_flush(js);
        tally->account = stream->account;
        tally->tier = stream->tier;
    }
    uint64_t replicated_bytes = bytes * (uint64_t)stream->config->num_replicas;
    bool memory = stream->config->storage == RB_JS_MEMORY;
    tally->bytes[memory] += (int64_t)(bytes - stream->usage.bytes);
    tally->replicated_bytes[memory] += (int64_t)(replicated_bytes - stream->usage.replicated_bytes);
    tally->messages += (int64_t)(messages - stream->usage.messages);
    stream->usage.bytes = bytes;
    stream->usage.replicated_bytes = replicated_bytes;
    stream->usage.messages = messages;
    if (!tally->waits) {
        rb_js_tally_flush(js);
    }
}

uint32_t rb_js_stream_consumers_in(const struct rb_js_stream *stream, uint32_t tier)
{
    uint32_t rest = stream->consumers.count; /* count in the stream's tier */
    for (uint32_t i = 0; i < RB_JS_TIERS; i++) {
        const bool apart = i != stream->tier && rb_js_has_limits(stream->account, i + 1);
        if (apart && i == tier) {
            return stream->consumers.tiered_counts[i];
        }
        rest -= apart ? stream->consumers.tiered_counts[i] : 0;
    }
    return tier == stream->tier ? rest : 0;
}

void rb_js_stream_count_led(struct rb_js_stream *stream)
{
    const bool leads = stream->phase == RB_JS_STREAM_SERVING && rb_js_stream_leads(stream);
    for (uint32_t tier = 0; tier < RB_JS_TIERS; tier++) {
        const uint32_t count = leads ? rb_js_stream_consumers_in(stream, tier) : 0;
        if (count != stream->consumers.led_counts[tier]) {
            stream->account->ledger->led_consumers[tier] +=
                (int64_t)count - stream->consumers.led_counts[tier];
            stream->consumers.led_counts[tier] = count;
        }
    }
}

static void count_as(struct rb_js_stream *stream, uint64_t bytes, uint64_t messages)
{
    uint32_t tier = rb_js_tier(stream->config->num_replicas);
    if (tier != stream->tier) {
        count_in_tier(stream, 0, 0);
        stream->tier = (uint8_t)tier;
        rb_js_stream_count_led(stream);
    }
    count_in_tier(stream, bytes, messages);
}

void rb_js_stream_count(struct rb_js_stream *stream)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    const uint64_t local_bytes = rb_msgremote_local_bytes(stream->store);
    stream->usage.evicted_bytes = state.bytes > local_bytes ? state.bytes - local_bytes : 0;
    count_as(stream, state.bytes - stream->usage.evicted_bytes, state.messages);
}

static void count_remote(struct rb_js_stream *stream, uint64_t *counted, uint64_t bytes)
{
    if (bytes != *counted) {
        stream->account->ledger->object_bytes += (int64_t)(bytes - *counted);
        *counted = bytes;
    }
}

void rb_js_stream_count_objects(struct rb_js_stream *stream, uint64_t bytes)
{
    count_remote(stream, &stream->usage.object_bytes, bytes);
}

void rb_js_stream_count_coming(struct rb_js_stream *stream, uint64_t bytes)
{
    count_remote(stream, &stream->usage.coming_bytes, bytes);
}

void rb_js_stream_uncount(struct rb_js_stream *stream)
{
    count_as(stream, 0, 0);
    rb_js_stream_count_objects(stream, 0);
}

static void close_usage(struct rb_js_stream *stream, struct rb_slice line)
{
    if (stream->store != nullptr) {
        rb_js_stream_uncount(stream);
    }
}

static void usage_leaves(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    struct rb_js *const js = stream->account->js;
    rb_js_tally_flush(js);
    stream->account->bytes -= (int64_t)stream->usage.bytes;
    js->space.unsaved_bytes -= stream->usage.unsaved_bytes;
    transit->owed_bytes += stream->usage.unsaved_bytes;
}

static void usage_arrives(struct rb_js_stream *stream, struct rb_js_transit *transit)
{
    stream->account->bytes += (int64_t)stream->usage.bytes;
    stream->account->js->space.unsaved_bytes += stream->usage.unsaved_bytes;
}

static void free_usage(struct rb_js_stream *stream)
{
    stream->usage.table_bytes = stream->usage.consumer_bytes = 0;
    rb_js_growth_count(stream);
}

const struct rb_js_stream_part rb_js_usage_part = {
    .close = close_usage,
    .leave = usage_leaves,
    .arrive = usage_arrives,
    .free = free_usage,
};
