/* consumers.c - applies the raft log of a consumer to the state in its o.dat.
 *
 * That file may lag behind the log, or have entries after the snapshot already. Applying those again changes nothing: a
 * delivery at or below the last one only counts for a message that is still pending.
 */
#include <inttypes.h>
#include <stdlib.h>

#include "js/archive/archive_state.h"
#include "base/varint.h"
#include "js/natsstore/natsstore_inside.h"

#define CONSUMER_ARENA_BYTES 1024
#define NO_STATE "\x16\x02\0\0\0\0\0\0"

struct consumer_log {
    struct rb_natsstore_log log;
    uint8_t ack_policy;
    int64_t max_deliver;
    json_t *state;
    json_t *acked; /* NULL: the stream is no work queue */
    bool changed;
};

json_t *rb_natsstore_state(struct rb_slice state)
{
    struct rb_out text = { .budget = NULL };
    json_t *value = rb_archive_state_write(&text, state) && !text.failed
                        ? json_loadb((const char *)text.bytes, text.len, 0, NULL)
                        : NULL;
    rb_out_deinit(&text);
    return value;
}

static uint64_t get(const json_t *state, const char *place, const char *key)
{
    return rb_natsstore_number(json_object_get(state, place), key);
}

static void raise_to(json_t *state, const char *place, const char *key, uint64_t value)
{
    if (value > get(state, place, key)) {
        rb_natsstore_set(json_object_get(state, place), key, value);
    }
}

static void replace_state(struct consumer_log *own, json_t *state)
{
    json_decref(own->state);
    own->state = state;
}

static void take_snapshot(struct consumer_log *own, struct rb_slice data)
{
    json_t *state = rb_natsstore_state(data);
    if (state != NULL &&
        get(state, "delivered", "consumer_seq") >= get(own->state, "delivered", "consumer_seq") &&
        get(state, "ack_floor", "stream_seq") >= get(own->state, "ack_floor", "stream_seq")) {
        replace_state(own, state);
    } else {
        json_decref(state);
    }
}

static void take_delivery(struct consumer_log *own, struct rb_reader data)
{
    char key[24];
    const uint64_t consumer_seq = rb_read_varint(&data), seq = rb_read_varint(&data);
    const uint64_t count = rb_read_varint(&data);
    const int64_t time_ns = rb_read_signed_varint(&data);
    json_t *pending = json_object_get(own->state, "pending");
    json_t *redelivered = json_object_get(own->state, "redelivered");
    RB_NATSSTORE_PRINT(key, "%" PRIu64, seq);
    if (own->ack_policy != RB_JS_ACK_NONE && seq > get(own->state, "delivered", "stream_seq")) {
        (void)json_object_set_new(pending, key,
                                  json_pack("{sI}", "Sequence", (json_int_t)consumer_seq));
    }
    json_t *entry = json_object_get(pending, key);
    if (entry != NULL) {
        rb_natsstore_set(entry, "Timestamp", (uint64_t)time_ns);
        if (count > rb_natsstore_number(redelivered, key) + 1) {
            rb_natsstore_set(redelivered, key, count - 1);
        }
        if (own->max_deliver > 0 && count > (uint64_t)own->max_deliver) {
            (void)json_object_del(pending, key);
        }
    }
    raise_to(own->state, "delivered", "consumer_seq", consumer_seq);
    raise_to(own->state, "delivered", "stream_seq", seq);
}

static void note_acked(struct consumer_log *own, uint64_t seq)
{
    if (own->acked != NULL) {
        (void)json_array_append_new(own->acked, json_integer((json_int_t)seq));
    }
}

static void take_ack(struct consumer_log *own, struct rb_reader data)
{
    char key[24];
    (void)rb_read_varint(&data);
    const uint64_t seq = rb_read_varint(&data);
    json_t *pending = json_object_get(own->state, "pending");
    json_t *redelivered = json_object_get(own->state, "redelivered");
    RB_NATSSTORE_PRINT(key, "%" PRIu64, seq);
    (void)json_object_del(pending, key);
    (void)json_object_del(redelivered, key);
    note_acked(own, seq);
    for (void *at = json_object_iter(pending), *next;
         own->ack_policy != RB_JS_ACK_EXPLICIT && at != NULL; at = next) {
        next = json_object_iter_next(pending, at);
        const uint64_t earlier = strtoull(json_object_iter_key(at), NULL, 10);
        if (earlier < seq) {
            note_acked(own, earlier);
            (void)json_object_del(redelivered, json_object_iter_key(at));
            (void)json_object_del(pending, json_object_iter_key(at));
        }
    }
}

static bool on_consumer_entry(struct rb_natsstore_log *log, uint32_t op, struct rb_slice data)
{
    struct consumer_log *own = (struct consumer_log *)log;
    struct rb_reader reader = rb_reader_over(data);
    own->changed = true;
    if (op == RB_NATSSTORE_OP_SNAPSHOT) {
        take_snapshot(own, data);
    } else if (op == RB_NATSSTORE_OP_DELIVERED) {
        take_delivery(own, rb_reader_over(data));
    } else if (op == RB_NATSSTORE_OP_ACKED) {
        take_ack(own, rb_reader_over(data));
    } else if (op == RB_NATSSTORE_OP_SKIP || op == RB_NATSSTORE_OP_RESET) {
        const uint64_t next_seq = rb_read_u64(&reader);
        if (op == RB_NATSSTORE_OP_RESET) {
            replace_state(own, rb_natsstore_state(RB_S(NO_STATE)));
        }
        raise_to(own->state, "delivered", "stream_seq", next_seq - (next_seq > 0));
    }
    return true;
}

/* The floor lies just below the first pending message. */
static void set_floor(json_t *state)
{
    uint64_t seq = get(state, "delivered", "stream_seq");
    uint64_t consumer_seq = get(state, "delivered", "consumer_seq");
    const json_t *entry;
    RB_NATSSTORE_EACH (key, entry, json_object_get(state, "pending")) {
        const uint64_t before = strtoull(key, NULL, 10) - 1;
        if (before < seq && rb_natsstore_number(entry, "Sequence") > 0) {
            seq = before;
            consumer_seq = rb_natsstore_number(entry, "Sequence") - 1;
        }
    }
    if (consumer_seq > get(state, "ack_floor", "consumer_seq")) {
        raise_to(state, "ack_floor", "consumer_seq", consumer_seq);
        raise_to(state, "ack_floor", "stream_seq", seq);
    }
}

void rb_natsstore_replay_consumer(struct rb_natsstore *store, struct rb_natsstore_about about,
                                  bool queue, json_t *consumer)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_js_consumer_config config;
    struct rb_arena *arena;
    struct consumer_log own = { { .group = rb_natsstore_text(consumer, "group"),
                                  .take = on_consumer_entry } };
    if (rb_arena_create(CONSUMER_ARENA_BYTES, &arena) != RB_OK) {
        return;
    }
    (void)rb_doc_read(arena, &rb_js_consumer_config_type,
                      rb_slice_text(rb_natsstore_text(consumer, "config")), false, &config, why);
    own.ack_policy = config.ack_policy;
    own.max_deliver = config.max_deliver;
    rb_arena_destroy(arena);
    own.state = json_incref(json_object_get(consumer, "state"));
    own.state = own.state != NULL ? own.state : rb_natsstore_state(RB_S(NO_STATE));
    own.acked = queue ? json_array() : NULL;
    (void)rb_natsstore_log_read(store, &own.log);
    rb_natsstore_log_note(&own.log, consumer);
    if (own.log.damage[0] != '\0') {
        rb_natsstore_say(store, RB_NATSSTORE_DAMAGED, about, "%s", own.log.damage);
    }
    if (own.changed) {
        set_floor(own.state);
        (void)json_object_set(own.state, "acked", own.acked);
        (void)json_object_set(consumer, "state", own.state);
    }
    json_decref(own.acked);
    json_decref(own.state);
}
