/* restore_consumer.c - reads a consumer of an archive: its configuration, and its position in the
 * stream.
 *
 *   {"config":{...},"state":{"delivered":{...},"ack_floor":{...},
 *    "pending":{"12":{"Sequence":8,"Timestamp":ns}},"redelivered":{"12":1}}}
 *
 * Unacknowledged messages that are missing in the archive are dropped. A message that was redelivered and is not pending
 * has used up max_deliver.
 *
 * A consumer with order per key has "state_by_key" as well, which counts instead, and has "held":{"<key>":<sequence>}.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/backup/transfer_inside.h"
#include "js/consumer/consumer.h"
#include "js/stream/metadata.h"
#include "json/doc.h"
#include "json/doc_walk.h"

#define SEQ_MAX (UINT64_MAX / 2)

struct sequence_pair {
    uint64_t consumer_seq, stream_seq;
};
static const struct rb_doc_field place_fields[] = {
    { "consumer_seq", RB_DOC_U64, 0, offsetof(struct sequence_pair, consumer_seq) },
    { "stream_seq", RB_DOC_U64, 0, offsetof(struct sequence_pair, stream_seq) },
};
static const struct rb_doc_type place_type =
    RB_DOC_TYPE("SequencePair", struct sequence_pair, place_fields);
struct consumer_state {
    struct sequence_pair delivered, ack_floor;
    struct rb_slice pending, redelivered, held; /* as JSON text; empty: none */
};
static const struct rb_doc_field consumer_state_fields[] = {
    { "delivered", RB_DOC_INLINE, 0, offsetof(struct consumer_state, delivered), NULL,
      &place_type },
    { "ack_floor", RB_DOC_INLINE, 0, offsetof(struct consumer_state, ack_floor), NULL,
      &place_type },
    { "pending", RB_DOC_RAW, 0, offsetof(struct consumer_state, pending) },
    { "redelivered", RB_DOC_RAW, 0, offsetof(struct consumer_state, redelivered) },
    { "held", RB_DOC_RAW, 0, offsetof(struct consumer_state, held) },
};
static const struct rb_doc_type consumer_state_type =
    RB_DOC_TYPE("ConsumerState", struct consumer_state, consumer_state_fields);
struct archived_consumer {
    struct rb_js_consumer_config config;
    struct consumer_state state, *by_key;
};
static const struct rb_doc_field entry_fields[] = {
    { "config", RB_DOC_INLINE, 0, offsetof(struct archived_consumer, config), NULL,
      &rb_js_consumer_config_type },
    { "state", RB_DOC_INLINE, 0, offsetof(struct archived_consumer, state), NULL,
      &consumer_state_type },
    { "state_by_key", RB_DOC_OBJECT, 0, offsetof(struct archived_consumer, by_key), NULL,
      &consumer_state_type },
};
static const struct rb_doc_type entry_type =
    RB_DOC_TYPE("ConsumerEntry", struct archived_consumer, entry_fields);
struct pending {
    uint64_t sequence;
    int64_t timestamp;
};
static const struct rb_doc_field pending_fields[] = {
    { "Sequence", RB_DOC_U64, 0, offsetof(struct pending, sequence) },
    { "Timestamp", RB_DOC_I64, 0, offsetof(struct pending, timestamp) },
};
static const struct rb_doc_type pending_type =
    RB_DOC_TYPE("Pending", struct pending, pending_fields);

struct unacked {
    struct rb_arena *arena;
    struct rb_js_unacked *items;
    uint32_t count, cap;
};

/* Begins to walk valid JSON, an object or null; false: it is neither. */
static bool open_object(struct rb_slice json, struct rb_doc_read *ret_walk)
{
    if (json.len == 0 || rb_slice_equal(json, RB_S("null"))) {
        json = RB_S("{}");
    }
    *ret_walk = (struct rb_doc_read){ .at = json.ptr + 1, .end = json.ptr + json.len };
    return json.ptr[0] == '{';
}

/* Reads `"number": value`. False: the key is no number. */
static bool read_member(struct rb_doc_read *walk, uint64_t *ret_key, struct rb_slice *ret_value)
{
    const struct rb_slice key = rb_doc_skip_value(walk);
    (void)rb_doc_peek(walk);
    walk->at++; /* the colon */
    *ret_value = rb_doc_skip_value(walk);
    return rb_slice_decimal(rb_slice_of(key.ptr + 1, key.len - 2), 19, ret_key);
}

static bool is_flat_object(struct rb_slice json)
{
    return memchr(json.ptr, '}', json.len) == json.ptr + json.len - 1;
}

static bool add(struct unacked *unacked, const struct rb_js_unacked *item)
{
    if (unacked->count == unacked->cap) {
        uint32_t cap = unacked->cap == 0 ? 64 : 2 * unacked->cap;
        struct rb_js_unacked *grown = rb_arena_take(unacked->arena, cap * sizeof(*grown));
        if (grown == NULL) {
            return false;
        }
        if (unacked->count > 0) {
            memcpy(grown, unacked->items, unacked->count * sizeof(*grown));
        }
        unacked->items = grown;
        unacked->cap = cap;
    }
    unacked->items[unacked->count++] = *item;
    return true;
}

static int compare_unacked(const void *a, const void *b)
{
    uint64_t left = ((const struct rb_js_unacked *)a)->seq;
    uint64_t right = ((const struct rb_js_unacked *)b)->seq;
    return (left > right) - (left < right);
}

/* False: a message is there twice. */
static bool sort(struct unacked *unacked)
{
    if (unacked->count > 1) {
        qsort(unacked->items, unacked->count, sizeof(*unacked->items), compare_unacked);
    }
    for (uint32_t i = 1; i < unacked->count; i++) {
        if (unacked->items[i].seq == unacked->items[i - 1].seq) {
            return false;
        }
    }
    return true;
}

static bool read_pending(const struct rb_msgstore *store, const struct consumer_state *state,
                         struct unacked *unacked)
{
    struct rb_doc_read walk;
    struct rb_slice value;
    struct rb_msgstore_entry there;
    uint64_t seq;
    if (!open_object(state->pending, &walk)) {
        return false;
    }
    while (rb_doc_next_item(&walk)) {
        struct pending pending;
        char why[RB_DOC_ERROR_MAX];
        if (!read_member(&walk, &seq, &value) || !is_flat_object(value) ||
            !rb_doc_read(unacked->arena, &pending_type, value, false, &pending, why) ||
            seq > state->delivered.stream_seq || pending.sequence > state->delivered.consumer_seq) {
            return false;
        }
        const struct rb_js_unacked item = { seq, pending.sequence, (uint64_t)pending.timestamp, 1 };
        if (rb_msgstore_find(store, seq, &there) && !add(unacked, &item)) {
            return false;
        }
    }
    return sort(unacked);
}

static bool read_redelivered(const struct rb_msgstore *store, const struct consumer_state *state,
                             const struct unacked *unacked, struct unacked *spent)
{
    struct rb_doc_read walk;
    struct rb_slice value;
    struct rb_js_unacked wanted = { 0 };
    if (!open_object(state->redelivered, &walk)) {
        return false;
    }
    while (rb_doc_next_item(&walk)) {
        uint64_t times;
        if (!read_member(&walk, &wanted.seq, &value) || !rb_slice_decimal(value, 9, &times)) {
            return false;
        }
        struct rb_js_unacked *item =
            unacked->count == 0
                ? NULL
                : bsearch(&wanted, unacked->items, unacked->count, sizeof(wanted), compare_unacked);
        if (item != NULL) {
            item->count = (uint32_t)times + 1;
            continue;
        }
        wanted.count = (uint32_t)times;
        if (times > 0 && wanted.seq <= state->delivered.stream_seq &&
            rb_msgstore_has(store, wanted.seq) && !add(spent, &wanted)) {
            return false;
        }
    }
    return sort(spent);
}

static bool read_held(const struct consumer_state *state, struct unacked *held)
{
    struct rb_doc_read walk;
    struct rb_slice value;
    struct rb_js_unacked item = { 0 };
    if (!open_object(state->held, &walk)) {
        return false;
    }
    while (rb_doc_next_item(&walk)) {
        if (!read_member(&walk, &item.seq, &value) ||
            !rb_slice_decimal(value, 19, &item.consumer_seq) || item.consumer_seq == 0 ||
            !add(held, &item)) {
            return false;
        }
    }
    return sort(held);
}

/* A NAK with a delay sets the time so that the ack wait ends with the delay. That may be in the future, or before 1970. */
static void find_delays(const struct rb_js_consumer_config *config, uint64_t wall_ns,
                        struct unacked *unacked)
{
    for (struct rb_js_unacked *item = unacked->items;
         item != NULL && item < unacked->items + unacked->count; item++) {
        const uint64_t due_ns = item->time_ns + rb_js_ack_wait_ns(config, item->count);
        if (item->time_ns > wall_ns) {
            const bool past = (int64_t)item->time_ns < 0 && (int64_t)due_ns <= 0;
            item->time_ns = rb_js_due_at(past ? wall_ns : due_ns);
        }
    }
}

/* The newest message for the consumer below `seq`; 0: none. */
static uint64_t last_before(const struct rb_msgstore *store,
                            const struct rb_js_consumer_config *config, uint64_t seq)
{
    return config->filter_subject.len > 0
               ? rb_msgstore_last(store, &config->filter_subject, 1, seq - 1)
               : rb_msgstore_last(store, config->filter_subjects.items,
                                  config->filter_subjects.count, seq - 1);
}

/* nats-server 2.10 stores no place before the first delivery, and none stores the list of last messages. False: the
 * deliver policy decides. Those that look at the stream's end would skip the messages since the consumer's creation. */
static bool find_place(const struct rb_msgstore *store, struct archived_consumer *entry,
                       uint64_t created_ns)
{
    const uint8_t policy = entry->config.deliver_policy;
    struct consumer_state *state = &entry->state;
    if (state->delivered.consumer_seq > 0 || policy == RB_JS_DELIVER_ALL ||
        rb_js_consumer_settings(RB_S(""), &entry->config).last_count > 1) {
        return true;
    }
    uint64_t seq = entry->config.mem_storage ? 0 : rb_msgstore_at_time(store, created_ns);
    if (policy == RB_JS_DELIVER_LAST_PER_SUBJECT) {
        return seq > 0;
    }
    if (state->delivered.stream_seq > 0) {
        return true;
    }
    if (seq == 0 || policy == RB_JS_DELIVER_BY_START_SEQUENCE) {
        return false;
    }
    const int64_t start_ns = entry->config.opt_start_time;
    const uint64_t earlier = policy == RB_JS_DELIVER_LAST ? last_before(store, &entry->config, seq)
                             : policy == RB_JS_DELIVER_BY_START_TIME
                                 ? rb_msgstore_at_time(store, start_ns < 0 ? 0 : (uint64_t)start_ns)
                                 : 0;
    seq = earlier > 0 && earlier < seq ? earlier : seq;
    state->delivered.stream_seq = state->ack_floor.stream_seq = seq - 1;
    return true;
}

static bool refuse(char why[RB_DOC_ERROR_MAX], const char *text)
{
    (void)snprintf(why, RB_DOC_ERROR_MAX, "%s", text);
    return false;
}

bool rb_js_archived_consumer(const struct rb_js_stream *stream, struct rb_arena *arena,
                             struct rb_slice payload, uint64_t created_ns,
                             struct rb_js_consumer_config *ret_config, struct rb_out *state,
                             char why[RB_DOC_ERROR_MAX])
{
    const struct rb_msgstore *store = stream->store;
    struct archived_consumer entry;
    struct unacked unacked = { .arena = arena }, spent = unacked, held = unacked;
    if (!rb_doc_read(arena, &entry_type, payload, false, &entry, why)) {
        return false;
    }
    if (entry.by_key != NULL) {
        entry.state = *entry.by_key;
        if (!read_held(&entry.state, &held)) {
            return refuse(why, "its held messages are no numbers");
        }
    }
    const struct sequence_pair *delivered = &entry.state.delivered, *floor = &entry.state.ack_floor;
    bool waits = entry.config.ack_policy != RB_JS_ACK_NONE;
    if (delivered->stream_seq > SEQ_MAX || delivered->consumer_seq > SEQ_MAX ||
        floor->stream_seq > delivered->stream_seq ||
        floor->consumer_seq > delivered->consumer_seq) {
        return refuse(why, "its ack floor is above what was delivered");
    }
    if (waits && !read_pending(store, &entry.state, &unacked)) {
        return refuse(why, "its pending messages are above what was delivered, or no numbers");
    }
    if (waits && !read_redelivered(store, &entry.state, &unacked, &spent)) {
        return refuse(why, "its redelivered messages are no numbers");
    }
    find_delays(&entry.config, stream->account->js->wall_ns, &unacked);
    *ret_config = entry.config;
    if (!find_place(store, &entry, created_ns)) {
        return true;
    }
    /* The stream may have lost messages that were delivered, and gives their sequences out again. */
    struct rb_msgstore_state stored;
    rb_msgstore_state(store, &stored);
    const uint64_t last_seq = delivered->consumer_seq > 0 ? stored.last_seq : UINT64_MAX;
    rb_js_consumer_put_state(
        state,
        &(struct rb_js_consumer_state){
            .delivered = { delivered->consumer_seq,
                           delivered->stream_seq < last_seq ? delivered->stream_seq : last_seq },
            .floor = { floor->consumer_seq,
                       floor->stream_seq < last_seq ? floor->stream_seq : last_seq },
            .unacked = unacked.items,
            .unacked_count = unacked.count,
            .spent = spent.items,
            .spent_count = spent.count,
            .held = held.items,
            .held_count = held.count });
    return !state->failed || refuse(why, "not enough memory");
}
