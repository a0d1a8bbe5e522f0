/* held.c - the messages that commands say a consumer holds back (held.h); the same on each replica.
 *
 * 1. The set has a key as long as it has a held message.
 * 2. The store names the subject of each message that it removes, so the counts are exact. Only an archive or a
 *    damaged store needs them counted anew.
 */
#include "js/applied/held.h"

bool rb_js_held_hash(const struct rb_js_consumer *consumer, uint64_t seq, uint64_t *ret_hash)
{
    uint8_t bytes[RB_MSGSTORE_SUBJECT_MAX];
    struct rb_slice subject = rb_msgstore_subject_of(consumer->stream->store, seq, bytes);
    rb_js_steps_take(consumer->stream, 1);
    *ret_hash = rb_js_key_hash(consumer->applied.held->tokens, subject);
    return subject.len > 0;
}

/* Without memory for a second cursor, the consumer's own one goes back and forth, which is slower. */
bool rb_js_held_find(struct rb_js_consumer *consumer, uint64_t from, uint32_t *steps,
                     uint64_t *ret_seq)
{
    struct rb_js_held_set *held = consumer->applied.held;
    struct rb_msgstore *store = consumer->stream->store;
    if (held->cursor == NULL) {
        (void)rb_msgstore_cursor_create(store, consumer->subjects, consumer->filter_count,
                                        &held->cursor);
    }
    bool found = *steps > 0 &&
                 rb_msgstore_cursor_find(held->cursor != NULL ? held->cursor : consumer->cursor,
                                         from, steps, ret_seq);
    rb_msgstore_charge(store, steps);
    *steps -= *steps > 0;
    return found;
}

/* NULL: the message is gone, or its key has no held message. */
static struct rb_js_key *key_of(const struct rb_js_consumer *consumer, uint64_t seq)
{
    const struct rb_js_keys *keys = &consumer->applied.held->keys;
    uint64_t hash;
    return keys->map.count > 0 && rb_js_held_hash(consumer, seq, &hash)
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
    struct rb_js_keys *keys = &consumer->applied.held->keys;
    for (uint64_t end = seq + count, hash; seq < end; seq++) {
        if (seq < consumer->applied.next_seq) {
            continue;
        }
        consumer->applied.next_seq = seq + 1;
        consumer->applied.held->applied_steps++;
        if (!rb_js_held_hash(consumer, seq, &hash)) {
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
    struct rb_js_key *key = key_of(consumer, seq);
    consumer->applied.held->applied_steps++;
    if (rb_js_key_holds(key, seq)) {
        key->from = seq + 1;
        count_down(&consumer->applied.held->keys, key);
    }
}

bool rb_js_held_has(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return rb_js_key_holds(key_of(consumer, seq), seq);
}

void rb_js_held_removed(struct rb_js_consumer *consumer, uint64_t seq, uint64_t hash)
{
    struct rb_js_held_set *held = consumer->applied.held;
    struct rb_js_key *key = rb_js_keys_find(&held->keys, hash);
    if (seq < consumer->applied.next_seq && rb_js_key_holds(key, seq)) {
        count_down(&held->keys, key);
    }
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry != NULL) {
        entry->consumer_seq = RB_JS_REMOVED_KEY | hash;
    }
}

void rb_js_held_doubt(struct rb_js_consumer *consumer)
{
    struct rb_js_held_set *held = consumer->applied.held;
    RB_LIST_EACH (struct rb_js_key, key, &held->keys.all, link) {
        rb_js_keys_set_held(&held->keys, key, 0);
        if (held->recount_seq == 0 || key->from < held->recount_seq) {
            held->recount_seq = key->from;
        }
    }
}

bool rb_js_held_count(struct rb_js_consumer *consumer, uint32_t *steps)
{
    struct rb_js_held_set *held = consumer->applied.held;
    if (held->recount_seq == 0) {
        return true;
    }
    for (uint64_t seq;; held->recount_seq = seq + 1) {
        if (!rb_js_held_find(consumer, held->recount_seq, steps, &seq)) {
            return false;
        }
        if (seq == 0 || seq >= consumer->applied.next_seq) {
            break;
        }
        struct rb_js_key *key = key_of(consumer, seq);
        if (key != NULL && seq >= key->from) {
            rb_js_keys_set_held(&held->keys, key, key->held + 1);
        }
    }
    held->recount_seq = 0;
    RB_LIST_EACH_SAFE (struct rb_js_key, key, &held->keys.all, link) {
        if (key->held == 0) {
            rb_js_keys_remove(&held->keys, key);
        }
    }
    return true;
}
