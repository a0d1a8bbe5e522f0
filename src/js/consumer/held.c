/* held.c - the messages that commands say a consumer holds back (order.h); the same on each replica.
 *
 * 1. `logged` has a key as long as it has a held message.
 * 2. The store names the subject of each message that it removes, so the counts are exact. Only an archive or a
 *    damaged store needs them counted anew.
 */
#include "js/consumer/consumer_inside.h"

bool rb_js_order_configure(struct rb_js_consumer *consumer, uint64_t tokens)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js *js = rb_js_consumer_js(consumer);
    if (in->order != NULL && in->order->tokens != tokens) {
        rb_js_order_clear(consumer);
        rb_free(js->budget, in->order, sizeof(*in->order));
        in->order = NULL;
        consumer->stream->ordered_count--;
    }
    if (in->order != NULL || tokens == 0) {
        return true;
    }
    in->order = rb_alloc(js->budget, sizeof(*in->order));
    if (in->order == NULL) {
        return false;
    }
    in->order->tokens = tokens;
    rb_js_keys_init(&in->order->logged, &js->pools);
    rb_js_keys_init(&in->order->own, &js->pools);
    consumer->stream->ordered_count++;
    return true;
}

void rb_js_order_clear(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->inside->order;
    rb_js_order_shut(consumer);
    rb_js_keys_clear(&order->logged);
    order->recount_seq = 0;
}

bool rb_js_order_hash(const struct rb_js_consumer *consumer, uint64_t seq, uint64_t *ret_hash)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_msgstore_subject_of(consumer->stream->store, seq, bytes);
    rb_js_steps_take(consumer->stream, 1);
    *ret_hash = rb_js_key_hash(consumer->inside->order->tokens, subject);
    return subject.len > 0;
}

/* Without memory for a second cursor, the consumer's own one goes back and forth, which is slower. */
bool rb_js_order_find(struct rb_js_consumer *consumer, uint64_t from, uint32_t *steps,
                      uint64_t *ret_seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_order *order = in->order;
    struct rb_msgstore *store = consumer->stream->store;
    if (order->cursor == NULL) {
        (void)!rb_msgstore_cursor_create(store, in->subjects, in->filter_count, &order->cursor);
    }
    bool found =
        *steps > 0 && rb_msgstore_cursor_find(order->cursor != NULL ? order->cursor : in->cursor,
                                              from, steps, ret_seq);
    rb_msgstore_charge(store, steps);
    *steps -= *steps > 0;
    return found;
}

/* NULL: the message is gone, or its key has no held message. */
static struct rb_js_key *key_of(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_keys *keys = &consumer->inside->order->logged;
    uint64_t hash;
    return keys->map.count > 0 && rb_js_order_hash(consumer, seq, &hash)
               ? rb_js_keys_find(keys, hash)
               : NULL;
}

static void count_down(struct rb_js_keys *keys, struct rb_js_key *key)
{
    rb_js_keys_set_held(keys, key, key->held - 1);
    if (key->held == 0) {
        rb_js_keys_remove(keys, key);
    }
}

void rb_js_held_add(struct rb_js_consumer *consumer, uint64_t seq, uint64_t count)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_keys *keys = &in->order->logged;
    for (uint64_t end = seq + count, hash; seq < end; seq++) {
        if (seq < in->applied.next_seq) {
            continue;
        }
        in->applied.next_seq = seq + 1;
        in->order->applied_steps++;
        if (!rb_js_order_hash(consumer, seq, &hash)) {
            continue; /* removed since the leader passed it */
        }
        struct rb_js_key *key = rb_js_keys_need(keys, hash);
        if (key == NULL) {
            rb_js_consumer_go_offline(consumer);
            return;
        }
        key->from = key->held == 0 ? seq : key->from;
        rb_js_keys_set_held(keys, key, key->held + 1);
    }
}

void rb_js_held_delivered(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_key *key = key_of(consumer, seq);
    in->order->applied_steps++;
    if (rb_js_key_holds(key, seq)) {
        key->from = seq + 1;
        count_down(&in->order->logged, key);
    }
}

bool rb_js_held_has(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return rb_js_key_holds(key_of(consumer, seq), seq);
}

void rb_js_order_removed(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice subject)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_order *order = in->order;
    if (order == NULL) {
        return;
    }
    uint64_t hash = rb_js_key_hash(order->tokens, subject);
    struct rb_js_key *key = rb_js_keys_find(&order->logged, hash);
    if (seq < in->applied.next_seq && rb_js_key_holds(key, seq)) {
        count_down(&order->logged, key);
    }
    if (order->open) {
        rb_js_order_forget(consumer, seq, hash);
    }
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, seq);
    if (entry != NULL) {
        entry->consumer_seq = RB_JS_REMOVED_KEY | hash;
    }
}

void rb_js_held_doubt(struct rb_js_consumer *consumer)
{
    struct rb_js_order *order = consumer->inside->order;
    RB_LIST_EACH (struct rb_js_key, key, &order->logged.all, link) {
        rb_js_keys_set_held(&order->logged, key, 0);
        if (order->recount_seq == 0 || key->from < order->recount_seq) {
            order->recount_seq = key->from;
        }
    }
}

bool rb_js_held_count(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_order *order = in->order;
    if (order->recount_seq == 0) {
        return true;
    }
    for (uint64_t seq;; order->recount_seq = seq + 1) {
        if (!rb_js_order_find(consumer, order->recount_seq, steps, &seq)) {
            return false;
        }
        if (seq == 0 || seq >= in->applied.next_seq) {
            break;
        }
        struct rb_js_key *key = key_of(consumer, seq);
        if (key != NULL && seq >= key->from) {
            rb_js_keys_set_held(&order->logged, key, key->held + 1);
        }
    }
    order->recount_seq = 0;
    RB_LIST_EACH_SAFE (struct rb_js_key, key, &order->logged.all, link) {
        if (key->held == 0) {
            rb_js_keys_remove(&order->logged, key);
        }
    }
    return true;
}
