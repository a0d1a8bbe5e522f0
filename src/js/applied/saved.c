/* saved.c - the state of a consumer as bytes, in checkpoints and commands.
 *
 * Numbers are varints (base/varint.h).
 *
 *   numbers: delivered (consumer, stream, time), floor (the same), next, replay_until;
 *   unacked: count, then for each: seq - previous, consumer seq (signed difference),
 *            time (signed difference; times.c), deliveries
 *   spent:   count, then for each: seq - previous, deliveries
 *   starts:  count of those left, then for each: seq - previous
 *   only in version 2, which a consumer with settings in its metadata has (stream/metadata.h):
 *   held:    count of keys, then for each: hash, from, messages
 *   letters: number of the last one; count of those that wait, then for each: seq, number, flags and length of
 *            the text of its DEAD, that text
 */
#include "base/varint.h"
#include "js/applied/held.h"
#include "js/applied/letters.h"

static void put_number(struct rb_out *out, uint64_t value)
{
    uint8_t bytes[RB_VARINT_MAX];
    uint8_t *end = rb_varint_put(bytes, value);
    rb_out_put(out, rb_slice_of(bytes, (size_t)(end - bytes)));
}

static void put_position(struct rb_out *out, const struct rb_js_consumer_position *position)
{
    put_number(out, position->consumer_seq);
    put_number(out, position->stream_seq);
    put_number(out, (uint64_t)position->last_ns);
}

/* Writes unacked messages, those of the log or (`own`) of the leader without those whose ack is on
 * its way to the log. There may be a million, so their text is built in parts. */
static void put_unacked(struct rb_out *out, const struct rb_js_consumer *consumer, bool own)
{
    const struct rb_js_unacked_table *table = &consumer->applied.unacked;
    uint64_t seq = 0, consumer_seq = 0, time_ns = 0;
    uint8_t part[1024], *at = part;
    uint32_t count = own ? table->live - table->acking : table->logged;
    const struct rb_js_unacked_entry *entry = rb_js_unacked_first(table);
    put_number(out, count);
    for (; count > 0; entry = rb_js_unacked_after(table, entry)) {
        uint64_t entry_ns = own ? entry->time_ns : entry->logged_ns;
        if (own ? (entry->flags & RB_JS_UNACKED_ACKING) != 0 : rb_js_unacked_logged(entry) == 0) {
            continue;
        }
        if (own && (entry->flags & RB_JS_UNACKED_DELAYED) != 0) {
            entry_ns = rb_js_due_at(entry_ns + rb_js_ack_wait_ns(consumer->config, entry->count));
        }
        count--;
        if (part + sizeof(part) - at < 4 * RB_VARINT_MAX) {
            rb_out_put(out, rb_slice_of(part, (size_t)(at - part)));
            at = part;
        }
        at = rb_varint_put(at, entry->seq - seq);
        at = rb_varint_put(at, rb_zigzag(entry->consumer_seq - consumer_seq));
        at = rb_varint_put(at, rb_zigzag(entry_ns - time_ns));
        at = rb_varint_put(at, own ? entry->count : rb_js_unacked_logged(entry));
        seq = entry->seq;
        consumer_seq = entry->consumer_seq;
        time_ns = entry_ns;
    }
    rb_out_put(out, rb_slice_of(part, (size_t)(at - part)));
    seq = 0;
    put_number(out, table->spent.count);
    for (const struct rb_js_spent *spent;
         (spent = rb_js_spent_from(&table->spent, seq + 1)) != NULL; seq = spent->seq) {
        put_number(out, spent->seq - seq);
        put_number(out, spent->count);
    }
}

static void put_starts(struct rb_out *out, const struct rb_js_starts *starts, bool own)
{
    uint64_t (*each)(const struct rb_js_starts *starts, uint32_t *at) =
        own ? rb_js_starts_each : rb_js_starts_each_logged;
    uint64_t seq = 0, before = 0;
    uint32_t at = 0;
    put_number(out, own ? starts->left : starts->logged_left);
    while ((seq = each(starts, &at)) != 0) {
        put_number(out, seq - before);
        before = seq;
    }
}

static void put_held(struct rb_out *out, const struct rb_js_held_set *held)
{
    put_number(out, held == NULL ? 0 : held->keys.map.count);
    if (held != NULL) {
        RB_LIST_EACH (const struct rb_js_key, key, &held->keys.all, link) {
            put_number(out, key->hash);
            put_number(out, key->from);
            put_number(out, key->held);
        }
    }
}

static void put_letters(struct rb_out *out, const struct rb_js_letters *letters)
{
    put_number(out, letters == NULL ? 0 : letters->last_number);
    put_number(out, letters == NULL ? 0 : rb_list_count(&letters->waiting));
    if (letters != NULL) {
        RB_LIST_EACH (const struct rb_js_letter, letter, &letters->waiting, link) {
            put_number(out, letter->seq);
            put_number(out, letter->number);
            put_number(out, letter->terminated);
            put_number(out, letter->reason_len);
            rb_out_put(out, rb_slice_of(letter->reason, letter->reason_len));
        }
    }
}

bool rb_js_consumer_has_settings(const struct rb_js_consumer *consumer)
{
    return consumer->applied.held != NULL || consumer->dead_letter_stream.len > 0 ||
           consumer->max_deliver_rate > 0 ||
           (consumer->applied.letters != NULL && consumer->applied.letters->last_number != 0);
}

void rb_js_consumer_put_view(const struct rb_js_consumer *consumer, struct rb_out *out, bool own)
{
    const struct rb_js_consumer_applied *applied = &consumer->applied;
    put_position(out, own ? &consumer->delivered : &applied->delivered);
    put_position(out, own ? &consumer->ack_floor : &applied->ack_floor);
    put_number(out, own ? consumer->next_seq : applied->next_seq);
    put_number(out, applied->replay_until);
    put_unacked(out, consumer, own);
    put_starts(out, &applied->starts, own);
    if (!own) {
        put_held(out, applied->held);
        put_letters(out, applied->letters);
    }
}

struct rb_js_consumer_position rb_js_consumer_read_position(struct rb_reader *reader)
{
    struct rb_js_consumer_position position;
    position.consumer_seq = rb_read_varint(reader);
    position.stream_seq = rb_read_varint(reader);
    position.last_ns = (int64_t)rb_read_varint(reader);
    return position;
}

/* Reads the length of a list; it cannot have more items than there are bytes left. */
static uint64_t get_count(struct rb_reader *reader)
{
    uint64_t count = rb_read_varint(reader);
    if (count > (uint64_t)(reader->end - reader->at)) {
        reader->ok = false;
    }
    return reader->ok ? count : 0;
}

/* On the leader, a message that is not in the table any more was acked or removed meanwhile. */
static bool is_expected(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return consumer->opened ? rb_js_unacked_find(&consumer->applied.unacked, seq) != NULL
                            : rb_msgstore_has(consumer->stream->store, seq);
}

/* Adds an unacked message, or records that the log has what the leader knows. False: memory
 * refused. */
static bool add_unacked(struct rb_js_unacked_table *table, uint64_t seq, uint64_t consumer_seq,
                        uint64_t time_ns, uint32_t deliveries)
{
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, seq);
    if (entry == NULL) {
        if (!rb_js_unacked_reserve(table)) {
            return false;
        }
        entry = rb_js_unacked_add(table, seq, consumer_seq, time_ns, deliveries);
    }
    rb_js_unacked_log(table, entry, entry->count < deliveries ? entry->count : deliveries, time_ns);
    return true;
}

/* `used`: the consumer has been used since the text was written, so messages may be gone. */
static enum rb_err get_unacked(struct rb_reader *reader, struct rb_js_consumer *consumer, bool used)
{
    struct rb_js_unacked_table *table = &consumer->applied.unacked;
    uint64_t seq = 0, consumer_seq = 0, time_ns = 0, count = get_count(reader);
    for (uint64_t i = 0; i < count; i++) {
        uint64_t step = rb_read_varint(reader);
        seq += step;
        consumer_seq += rb_unzigzag(rb_read_varint(reader));
        time_ns += rb_unzigzag(rb_read_varint(reader));
        uint64_t deliveries = rb_read_varint(reader);
        if (!rb_reader_ok(reader) || step == 0 || step > seq || deliveries == 0 ||
            deliveries > UINT32_MAX) {
            return RB_ERR_CORRUPT;
        }
        if ((!used || is_expected(consumer, seq)) &&
            !add_unacked(table, seq, consumer_seq, time_ns, (uint32_t)deliveries)) {
            return RB_ERR_MEMORY;
        }
    }
    seq = 0;
    count = get_count(reader);
    for (uint64_t i = 0; i < count; i++) {
        uint64_t step = rb_read_varint(reader), deliveries = rb_read_varint(reader);
        seq += step;
        if (!rb_reader_ok(reader) || step == 0 || step > seq || deliveries > UINT32_MAX) {
            return RB_ERR_CORRUPT;
        }
        if ((!used || rb_msgstore_has(consumer->stream->store, seq)) &&
            !rb_js_spent_put(&table->spent, seq, (uint32_t)deliveries)) {
            return RB_ERR_MEMORY;
        }
    }
    rb_js_unacked_reorder(table);
    return RB_OK;
}

static enum rb_err get_starts(struct rb_reader *reader, struct rb_js_consumer *consumer)
{
    uint64_t seq = 0, count = get_count(reader);
    if (count > UINT32_MAX) {
        return RB_ERR_CORRUPT;
    }
    for (uint64_t i = 0; i < count; i++) {
        uint64_t step = rb_read_varint(reader);
        seq += step;
        if (step == 0 || step > seq) {
            return RB_ERR_CORRUPT;
        }
        if (!rb_js_starts_add(&consumer->applied.starts, seq)) {
            return RB_ERR_MEMORY;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

static enum rb_err get_held(struct rb_reader *reader, struct rb_js_held_set *held)
{
    for (uint64_t count = get_count(reader); count > 0; count--) {
        uint64_t hash = rb_read_varint(reader), from = rb_read_varint(reader);
        uint64_t messages = rb_read_varint(reader);
        if (!rb_reader_ok(reader) || held == NULL || from == 0 || messages == 0) {
            return RB_ERR_CORRUPT;
        }
        struct rb_js_key *key = rb_js_keys_need(&held->keys, hash);
        if (key == NULL) {
            return RB_ERR_MEMORY;
        }
        key->from = from;
        rb_js_keys_set_held(&held->keys, key, messages);
    }
    return RB_OK;
}

static enum rb_err get_letters(struct rb_reader *reader, struct rb_js_consumer *consumer)
{
    uint64_t last_number = rb_read_varint(reader);
    for (uint64_t count = get_count(reader); count > 0; count--) {
        struct rb_js_unacked_entry *entry =
            rb_js_unacked_find(&consumer->applied.unacked, rb_read_varint(reader));
        uint64_t number = rb_read_varint(reader);
        struct rb_command_dead dead = { .terminated = (rb_read_varint(reader) & 1) != 0 };
        dead.reason = rb_read_slice(reader, get_count(reader));
        if (!rb_reader_ok(reader) || entry == NULL || number == 0 || number > last_number) {
            return RB_ERR_CORRUPT;
        }
        if (!rb_js_dead_add(consumer, entry, &dead, number)) {
            return RB_ERR_MEMORY;
        }
    }
    if (last_number != 0) {
        if (rb_js_dead_need(consumer) == NULL) {
            return RB_ERR_MEMORY;
        }
        consumer->applied.letters->last_number = last_number;
    }
    return RB_OK;
}

static void get_positions(struct rb_reader *reader, struct rb_js_consumer *consumer)
{
    consumer->applied.delivered = rb_js_consumer_read_position(reader);
    consumer->applied.ack_floor = rb_js_consumer_read_position(reader);
    consumer->applied.next_seq = rb_read_varint(reader);
    consumer->applied.replay_until = rb_read_varint(reader);
}

enum rb_err rb_js_consumer_learn_state(struct rb_js_consumer *consumer, struct rb_reader *reader)
{
    get_positions(reader, consumer);
    enum rb_err err = get_unacked(reader, consumer, true);
    uint64_t left = get_count(reader), first = left == 0 ? 0 : rb_read_varint(reader);
    if (err == RB_OK && rb_reader_ok(reader)) { /* the list is there, as of the creation */
        rb_js_starts_log(&consumer->applied.starts, first == 0 ? INT64_MAX : first - 1);
    }
    return err;
}

enum rb_err rb_js_consumer_read_state(struct rb_reader *reader, struct rb_js_consumer *consumer)
{
    get_positions(reader, consumer);
    rb_js_consumer_follow(consumer);
    enum rb_err err = get_unacked(reader, consumer, false);
    if (err == RB_OK) {
        err = get_starts(reader, consumer);
    }
    if (err == RB_OK && reader->at != reader->end) {
        err = get_held(reader, consumer->applied.held);
    }
    if (err == RB_OK && reader->at != reader->end) {
        err = get_letters(reader, consumer);
    }
    if (err == RB_OK && (!rb_reader_ok(reader) || reader->at != reader->end)) {
        return RB_ERR_CORRUPT;
    }
    return err;
}

void rb_js_consumer_put_state(struct rb_out *out, const struct rb_js_consumer_state *state)
{
    const struct rb_js_unacked *items = state->unacked;
    struct rb_js_unacked before = { 0 };
    put_position(out, &state->delivered);
    put_position(out, &state->floor);
    put_number(out, state->delivered.stream_seq + 1);
    put_number(out, 0);
    put_number(out, state->unacked_count);
    for (uint32_t i = 0; i < state->unacked_count; i++) {
        put_number(out, items[i].seq - before.seq);
        put_number(out, rb_zigzag(items[i].consumer_seq - before.consumer_seq));
        put_number(out, rb_zigzag(items[i].time_ns - before.time_ns));
        put_number(out, items[i].count);
        before = items[i];
    }
    put_number(out, state->spent_count);
    for (uint32_t i = 0; i < state->spent_count; i++) {
        put_number(out, state->spent[i].seq - (i == 0 ? 0 : state->spent[i - 1].seq));
        put_number(out, state->spent[i].count);
    }
    put_number(out, 0);
    if (state->held_count > 0) {
        put_number(out, state->held_count);
        for (uint32_t i = 0; i < state->held_count; i++) {
            put_number(out, state->held[i].seq);
            put_number(out, state->held[i].consumer_seq);
            put_number(out, 1); /* they are counted when the consumer is made */
        }
    }
}
