/* life.c - a consumer is made, gets a new configuration, and is freed. */
#include <string.h>

#include "js/applied/letters.h"
#include "js/consumer/consumer_inside.h"
#include "js/delivery/leader.h"
#include "js/delivery/order.h"
#include "js/stream/metadata.h"
#include "js/stream/tiers.h"
#include "ringbus/check.h"

struct consumer_block {
    struct rb_js_consumer consumer;
    struct rb_js_consumer_leader leader;
    struct rb_js_consumer_life life;
    uint8_t name[];
};

struct order_block {
    struct rb_js_held_set held;
    struct rb_js_order order;
};

/* Makes, keeps or frees both views of order per key; `tokens` 0: none. False: memory refused. */
static bool configure_order(struct rb_js_consumer *consumer, uint64_t tokens)
{
    struct rb_js_consumer_applied *applied = &consumer->applied;
    if (applied->held != NULL && applied->held->tokens != tokens) {
        rb_js_order_clear(consumer);
        rb_free(consumer->stream->budget, applied->held, sizeof(struct order_block));
        applied->held = NULL;
        consumer->leader->order = NULL;
        consumer->stream->consumers.ordered_count--;
    }
    if (applied->held != NULL || tokens == 0) {
        return true;
    }
    struct order_block *block = rb_alloc(consumer->stream->budget, sizeof(*block));
    if (block == NULL) {
        return false;
    }
    block->held.tokens = tokens;
    rb_js_keys_init(&block->held.keys, consumer->stream->pools);
    rb_js_keys_init(&block->order.own, consumer->stream->pools);
    applied->held = &block->held;
    consumer->leader->order = &block->order;
    consumer->stream->consumers.ordered_count++;
    return true;
}

static void count_in_tier(const struct rb_js_consumer *consumer, int32_t by)
{
    if (!consumer->config->direct && consumer->config->num_replicas > 0) {
        consumer->stream->consumers.tiered_counts[rb_js_tier(consumer->config->num_replicas)] +=
            (uint32_t)by;
    }
}

static void free_config(struct rb_js_consumer *consumer)
{
    rb_js_filters_drop(consumer->stream, consumer->life->filters, consumer->subject_count,
                       consumer->subject_count);
    rb_js_overlaps_remove(consumer);
    rb_arena_destroy(consumer->life->config_arena);
    consumer->stream->usage.consumer_bytes -= consumer->life->config_bytes;
}

bool rb_js_consumer_configure(struct rb_js_consumer *consumer, struct rb_js_coming *coming)
{
    struct rb_js_filters *filters = &coming->filters;
    struct rb_js_consumer_config *config = coming->config;
    bool all = config->filter_subjects.count == 0 && config->filter_subject.len == 0;
    struct rb_msgstore_cursor *cursor;
    if (filters->refused || rb_msgstore_cursor_create(consumer->stream->store, filters->subjects,
                                                      all ? 0 : filters->count, &cursor) != RB_OK) {
        return false;
    }
    const struct rb_js_consumer_settings settings =
        rb_js_consumer_settings(consumer->stream->name, config);
    if (!configure_order(consumer, settings.order_tokens)) {
        rb_msgstore_cursor_destroy(cursor);
        return false;
    }
    for (uint32_t i = 0; i < filters->count; i++) {
        filters->added[i].consumer = consumer;
    }
    rb_js_consumer_unwatch(consumer);
    if (consumer->applied.letters != NULL &&
        !rb_slice_equal(consumer->dead_letter_stream, settings.dead_letter_stream)) {
        rb_js_dead_stop(consumer);
    }
    consumer->dead_letter_stream = settings.dead_letter_stream;
    consumer->max_deliver_rate = settings.max_deliver_rate;
    const bool counted = consumer->config != NULL;
    if (counted) {
        count_in_tier(consumer, -1);
        free_config(consumer);
    }
    consumer->life->filters = filters->added;
    consumer->subject_count = filters->count;
    consumer->filter_count = all ? 0 : filters->count;
    consumer->subjects = filters->subjects;
    consumer->cursor = cursor;
    consumer->life->config = config;
    consumer->config = config;
    consumer->life->config_arena = coming->arena;
    consumer->life->config_bytes = rb_arena_charge(coming->arena, consumer->stream->budget);
    consumer->stream->usage.consumer_bytes += consumer->life->config_bytes;
    rb_js_overlaps_add(consumer);
    if (counted) {
        count_in_tier(consumer, 1);
        rb_js_stream_count_led(consumer->stream);
    }
    filters->added = NULL;
    coming->arena = NULL;
    return true;
}

static void count_consumer(struct rb_js_consumer *consumer, int32_t by)
{
    struct rb_js_stream *stream = consumer->stream;
    if (!consumer->config->direct) {
        stream->consumers.count += (uint32_t)by;
        count_in_tier(consumer, by);
        stream->account->ledger->consumers += by;
        rb_js_stream_count_led(stream);
        atomic_fetch_add_explicit(&rb_js_consumer_js(consumer)->shared->consumers, by,
                                  memory_order_relaxed);
    } else {
        stream->account->ledger->direct_consumers += by;
    }
}

static void free_block(struct rb_js_consumer *consumer)
{
    if (consumer->config != NULL) {
        (void)configure_order(consumer, 0);
        free_config(consumer);
        rb_msgstore_cursor_destroy(consumer->cursor);
    }
    rb_free(consumer->stream->budget, consumer, sizeof(struct consumer_block) + consumer->name.len);
}

struct rb_js_consumer *rb_js_consumer_make(struct rb_js_stream *stream, struct rb_slice name,
                                           struct rb_js_coming *coming)
{
    struct consumer_block *block = rb_alloc(stream->budget, sizeof(*block) + name.len);
    if (block == NULL) {
        return NULL;
    }
    struct rb_js_consumer *consumer = &block->consumer;
    memcpy(block->name, name.ptr, name.len);
    consumer->name = rb_slice_of(block->name, name.len);
    consumer->stream = stream;
    consumer->leader = &block->leader;
    consumer->life = &block->life;
    rb_list_init(&consumer->link);
    rb_list_init(&consumer->of_stream);
    rb_js_consumer_leader_init(consumer);
    rb_js_starts_init(&consumer->applied.starts, stream->budget);
    rb_js_unacked_init(&consumer->applied.unacked, stream->budget);
    consumer->applied.unacked.state_bytes = &stream->usage.consumer_bytes;
    if (!rb_js_consumer_configure(consumer, coming) ||
        rb_map_insert(&stream->consumers.by_name, rb_slice_hash(name), consumer) != RB_OK) {
        free_block(consumer);
        return NULL;
    }
    rb_js_consumers_link(stream, consumer);
    count_consumer(consumer, 1);
    rb_list_init(&consumer->life->overheard);
    rb_js_consumer_overhear(consumer);
    return consumer;
}

void rb_js_consumer_free(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_leader *leader = consumer->leader;
    struct rb_js_stream *stream = consumer->stream;
    rb_assert(!leader->running && rb_list_empty(&leader->pulls) && leader->outbox.count == 0);
    rb_js_consumer_leader_release(consumer);
    rb_js_dead_free(consumer);
    rb_js_consumer_unlisten(consumer);
    rb_js_consumer_end_overheard(consumer, false);
    rb_list_remove(&consumer->of_stream);
    (void)rb_map_remove(&stream->consumers.by_name, rb_slice_hash(consumer->name), consumer);
    count_consumer(consumer, -1);
    rb_js_unacked_clear(&consumer->applied.unacked);
    rb_js_lasts_end(consumer);
    if (stream->consumers.removals.release.consumer == consumer) {
        rb_js_release_end(stream);
    }
    rb_js_starts_clear(&consumer->applied.starts);
    rb_msgstore_scan_destroy(consumer->life->scan);
    stream->consumers.uncounted =
        stream->consumers.uncounted == consumer ? NULL : stream->consumers.uncounted;
    free_block(consumer);
}

void rb_js_consumer_close(struct rb_js_consumer *consumer, struct rb_slice line)
{
    rb_js_pulls_end(consumer, line.len > 0 ? line : RB_S("409 Consumer Deleted"));
    rb_js_consumer_free(consumer);
}

void rb_js_stream_close_consumers(struct rb_js_stream *stream, struct rb_slice line)
{
    while (!rb_list_empty(&stream->consumers.all)) {
        rb_js_consumer_close(
            RB_CONTAINER(stream->consumers.all.next, struct rb_js_consumer, of_stream), line);
    }
}
