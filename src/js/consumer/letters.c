/* letters.c - the dead letters that a consumer has yet to get stored (letters.h). */
#include <string.h>

#include "js/consumer/consumer_inside.h"

#define LETTER_REASON_MAX 1024u
#define LETTER_REPLIES_MAX                                                                         \
    4096u /* bytes; older ones are of a client that has given up, and repeats */

static uint64_t letter_hash(const void *item)
{
    return rb_map_hash_number(((const struct rb_js_letter *)item)->seq);
}

static bool letter_equal(const void *item, struct rb_slice seq)
{
    return ((const struct rb_js_letter *)item)->seq == *(const uint64_t *)(const void *)seq.ptr;
}

struct rb_js_letter *rb_js_dead_find(const struct rb_js_consumer *consumer, uint64_t seq)
{
    return rb_map_find(&consumer->inside->letters->map, rb_map_hash_number(seq),
                       rb_slice_of(&seq, sizeof(seq)));
}

struct rb_js_letters *rb_js_dead_need(struct rb_js_consumer *consumer)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_budget *budget = rb_js_consumer_js(consumer)->budget;
    if (in->letters == NULL && (in->letters = rb_alloc(budget, sizeof(*in->letters))) != NULL) {
        rb_map_init(&in->letters->map, budget, 0, letter_equal, letter_hash);
        rb_list_init(&in->letters->proposed);
        rb_list_init(&in->letters->waiting);
    }
    return in->letters;
}

/* Makes a PROPOSED letter. NULL: memory refused. */
static struct rb_js_letter *make(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                                 const struct rb_command_dead *command)
{
    struct rb_budget *budget = rb_js_consumer_js(consumer)->budget;
    struct rb_js_letters *letters = rb_js_dead_need(consumer);
    size_t bytes = sizeof(struct rb_js_letter) + command->reason.len;
    struct rb_js_letter *letter = letters == NULL ? NULL : rb_alloc(budget, bytes);
    if (letter == NULL) {
        return NULL;
    }
    letter->seq = entry->seq;
    letter->terminated = command->terminated;
    letter->reason_len = (uint32_t)command->reason.len;
    if (command->reason.len > 0) {
        memcpy(letter->reason, command->reason.ptr, command->reason.len);
    }
    rb_out_init(&letter->replies, budget);
    if (rb_map_insert(&letters->map, letter_hash(letter), letter) != RB_OK) {
        rb_free(budget, letter, bytes);
        return NULL;
    }
    rb_list_append(&letters->proposed, &letter->link);
    entry->flags |= RB_JS_UNACKED_DEAD;
    return letter;
}

/* Confirms the acks that wait, or (not `stored`) tells their clients to repeat them. */
static void answer_letter_acks(struct rb_js_consumer *consumer, struct rb_js_letter *letter,
                               bool stored)
{
    struct rb_slice rest = rb_out_slice(&letter->replies), reply;
    while (rb_slice_next_part(&rest, ' ', &reply)) {
        if (reply.len > 0 && stored) {
            (void)rb_js_send(consumer->stream->account, reply, RB_S(""), RB_S(""), 0, RB_S(""));
        } else if (reply.len > 0) {
            (void)rb_js_pull_refuse(consumer, reply, RB_S("503"));
        }
    }
    rb_out_deinit(&letter->replies);
}

static void unmake(struct rb_js_consumer *consumer, struct rb_js_letter *letter, bool stored)
{
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, letter->seq);
    answer_letter_acks(consumer, letter, stored);
    entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_DEAD);
    (void)rb_map_remove(&in->letters->map, letter_hash(letter), letter);
    rb_list_remove(&letter->link);
    rb_free(rb_js_consumer_js(consumer)->budget, letter, sizeof(*letter) + letter->reason_len);
}

/* The log may refuse DEAD later; the ack wait finds that. */
static void look_later(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    rb_js_unacked_touch(&consumer->inside->unacked, entry, consumer->config,
                        js->wall_ns + RB_JS_RETRY_NS);
    rb_js_consumer_arm(consumer, js->now_ns + RB_JS_RETRY_NS);
}

bool rb_js_dead_propose(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                        bool terminated, struct rb_slice reason)
{
    uint8_t line[LETTER_REASON_MAX];
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_DEAD);
    command.to_consumer.dead = (struct rb_command_dead){
        .seq = entry->seq,
        .terminated = terminated,
        .reason = rb_slice_of(line, rb_format_line(line, sizeof(line), reason)),
    };
    if (!rb_js_consumer_log_state(consumer) || !rb_js_consumer_log_deliveries(consumer)) {
        return false; /* the log has each delivery before its end */
    }
    struct rb_js_letter *letter = make(consumer, entry, &command.to_consumer.dead);
    if (letter == NULL) {
        return false;
    }
    if (rb_js_stream_propose(consumer->stream, &command, NULL) != RB_OK) {
        unmake(consumer, letter, false);
        return false;
    }
    look_later(consumer, entry);
    return true;
}

bool rb_js_dead_add(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                    const struct rb_command_dead *command, uint64_t number)
{
    struct rb_js_letter *letter = (entry->flags & RB_JS_UNACKED_DEAD) != 0
                                      ? rb_js_dead_find(consumer, entry->seq)
                                      : make(consumer, entry, command);
    if (letter != NULL && letter->number == 0) {
        letter->number = consumer->inside->letters->last_number = number;
        rb_list_remove(&letter->link);
        rb_list_append(&consumer->inside->letters->waiting, &letter->link);
    }
    return letter != NULL;
}

void rb_js_dead_apply(struct rb_js_consumer *consumer, const struct rb_command_to_consumer *command)
{
    rb_assert(command->id == consumer->id && command->epoch == consumer->inside->epoch);
    struct rb_js_consumer_inside *in = consumer->inside;
    struct rb_js_unacked_entry *entry = rb_js_unacked_find(&in->unacked, command->dead.seq);
    uint64_t least = (in->letters == NULL ? 0 : in->letters->last_number) + 1;
    if (entry == NULL || rb_js_unacked_logged(entry) == 0 || rb_js_unacked_removed(entry)) {
        return; /* removed meanwhile */
    }
    if (!rb_js_dead_add(consumer, entry, &command->dead,
                        command->time_ns > least ? command->time_ns : least)) {
        rb_js_consumer_go_offline(consumer);
    } else if (in->opened) {
        rb_js_consumer_ready(consumer);
    }
}

bool rb_js_dead_overdue(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    struct rb_js_letter *letter = rb_js_dead_find(consumer, entry->seq);
    if (letter->number != 0) {
        return false; /* its ack wait is over for good */
    }
    if (rb_js_group_busy(&consumer->stream->group)) {
        look_later(consumer, entry);
        return false;
    }
    unmake(consumer, letter, false);
    return true;
}

void rb_js_dead_await(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice reply)
{
    struct rb_out *replies = &rb_js_dead_find(consumer, seq)->replies;
    if (replies->failed || replies->len > LETTER_REPLIES_MAX) {
        rb_out_deinit(replies);
    }
    if (reply.len > 0 && rb_out_reserve(replies, 1 + reply.len)) {
        rb_out_put(replies, RB_S(" "));
        rb_out_put(replies, reply);
    }
}

void rb_js_dead_missed(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js *js = rb_js_consumer_js(consumer);
    uint64_t skipped;
    if (rb_log_limit_pass(&js->letter_limit, js->now_ns, &skipped)) {
        rb_log_wrn(js->text_log,
                   RB_JS_STREAM_TEXT
                   ", consumer \"%.*s\": message %llu was removed before its dead "
                   "letter was confirmed (%llu more like it)",
                   RB_JS_STREAM_ARGS(consumer->stream), RB_S_ARG(consumer->name),
                   (unsigned long long)seq, (unsigned long long)skipped);
    }
}

void rb_js_dead_end(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry,
                    bool settled)
{
    if ((entry->flags & RB_JS_UNACKED_DEAD) == 0) {
        return;
    }
    bool stored = settled || (entry->flags & RB_JS_UNACKED_ACKING) != 0;
    if (!stored && consumer->inside->opened) {
        rb_js_dead_missed(consumer, entry->seq);
    }
    if (consumer->inside->opened) {
        rb_js_consumer_ready(consumer); /* the next letter may go */
    }
    unmake(consumer, rb_js_dead_find(consumer, entry->seq), stored);
}

static void unmake_all(struct rb_js_consumer *consumer, struct rb_list *letters)
{
    RB_LIST_EACH_SAFE (struct rb_js_letter, letter, letters, link) {
        unmake(consumer, letter, false);
    }
}

void rb_js_dead_shut(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->inside->letters;
    if (letters != NULL) {
        rb_js_dead_stop(consumer);
        unmake_all(consumer, &letters->proposed);
        RB_LIST_EACH (struct rb_js_letter, letter, &letters->waiting, link) {
            answer_letter_acks(consumer, letter, false);
            letter->unfit = false;
        }
    }
}

void rb_js_dead_clear(struct rb_js_consumer *consumer)
{
    if (consumer->inside->letters != NULL) {
        rb_js_dead_shut(consumer);
        unmake_all(consumer, &consumer->inside->letters->waiting);
    }
}

void rb_js_dead_free(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->inside->letters;
    if (letters != NULL) {
        rb_js_dead_clear(consumer);
        rb_map_deinit(&letters->map);
        rb_free(rb_js_consumer_js(consumer)->budget, letters, sizeof(*letters));
    }
}
