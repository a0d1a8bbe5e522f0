/* archive.c - the state of a consumer as JSON, for the archives of backups. */
#include "base/steps.h"
#include "js/consumer/consumer.h"
#include "js/delivery/leader.h"
#include "js/delivery/order.h"

static void write_position(struct rb_out *out, const char *name,
                           const struct rb_js_consumer_position *position, uint64_t last_seq)
{
    rb_json_set_object(out, name);
    rb_json_set_uint(out, "consumer_seq", position->consumer_seq);
    rb_json_set_uint(out, "stream_seq",
                     position->stream_seq < last_seq ? position->stream_seq : last_seq);
    rb_json_object_end(out);
}

/* Leaves the object open. */
static void write_members(struct rb_out *out, const struct rb_js_consumer *consumer,
                          uint64_t last_seq)
{
    const struct rb_js_unacked_table *table = &consumer->applied.unacked;
    uint32_t written = 0;
    rb_json_object(out);
    write_position(out, "delivered", &consumer->delivered, last_seq);
    write_position(out, "ack_floor", &consumer->ack_floor, last_seq);
    for (const struct rb_js_unacked_entry *entry = rb_js_unacked_first(table);
         entry != NULL && entry->seq <= last_seq; entry = rb_js_unacked_after(table, entry)) {
        rb_steps_take(1);
        if (rb_js_unacked_removed(entry)) {
            continue;
        }
        const uint64_t time_ns =
            consumer->opened ? entry->time_ns : rb_js_times_start(consumer, entry);
        if (written++ == 0) {
            rb_json_set_object(out, "pending");
        }
        rb_json_key_uint(out, entry->seq);
        rb_json_object(out);
        rb_json_set_uint(out, "Sequence", entry->consumer_seq);
        rb_json_set_int(out, "Timestamp", (int64_t)time_ns);
        rb_json_object_end(out);
    }
    rb_out_puts(out, written > 0 ? "}" : "");
    written = 0;
    for (const struct rb_js_unacked_entry *entry = rb_js_unacked_first(table);
         entry != NULL && entry->seq <= last_seq; entry = rb_js_unacked_after(table, entry)) {
        if (entry->count > 1 && !rb_js_unacked_removed(entry)) {
            if (written++ == 0) {
                rb_json_set_object(out, "redelivered");
            }
            rb_json_key_uint(out, entry->seq);
            rb_json_uint(out, entry->count - 1);
        }
    }
    rb_out_puts(out, written > 0 ? "}" : "");
}

/* Writes the whole state of a consumer with order per key. Returns the sequence up to which it holds no message. */
static uint64_t write_by_key(struct rb_out *out, const struct rb_js_consumer *consumer,
                             uint64_t last_seq)
{
    const struct rb_js_order *order = consumer->leader->order;

    rb_json_key(out, "state_by_key");
    write_members(out, consumer, last_seq);
    rb_json_set_object(out, "held");
    RB_LIST_EACH (const struct rb_js_key, key,
                  order->open ? &order->own.all : &consumer->applied.held->keys.all, link) {
        uint64_t first = rb_js_key_first(key);
        if (key->held > 0) {
            rb_json_key_uint(out, key->hash);
            rb_json_uint(out, first);
            last_seq = first <= last_seq ? first - 1 : last_seq;
        }
    }
    rb_json_object_end(out);
    rb_json_object_end(out);
    return last_seq;
}

void rb_js_consumer_write_state(struct rb_out *out, const struct rb_js_consumer *consumer,
                                uint64_t last_seq)
{
    if (consumer->leader->order != NULL) {
        last_seq = write_by_key(out, consumer, last_seq);
    }
    rb_json_key(out, "state");
    write_members(out, consumer, last_seq);
    rb_json_object_end(out);
}

void rb_js_consumer_write_archived(struct rb_out *out, const struct rb_js_consumer *consumer,
                                   uint64_t last_seq)
{
    rb_json_object(out);
    rb_json_key(out, "config");
    rb_doc_write(out, &rb_js_consumer_config_type, consumer->config);
    rb_js_consumer_write_state(out, consumer, last_seq);
    rb_json_object_end(out);
}
