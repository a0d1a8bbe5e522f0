/* dead_letters.c - the leader proposes dead letters, and sends them to their stream, as requests of the API (applied/letters.h).
 *
 * 1. Letters go in the order of their numbers, many at a time. After a failure only the first goes, until it is stored.
 * 2. A letter whose entry has RB_JS_UNACKED_ACKING is stored or unfit, and its ACKED is on the way.
 */
#include <stdio.h>
#include <string.h>

#include "base/duration.h"
#include "base/nuid.h"
#include "js/applied/letters.h"
#include "js/delivery/delivery_inside.h"
#include "js/doc/msg_headers.h"
#include "js/stream/metadata.h"

#define LETTER_REASON_MAX 1024u
#define LETTER_REPLIES_MAX 4096u /* bytes; older ones are of a client that gave up, and repeats */
#define WINDOW_COUNT 128u
#define WINDOW_BYTES (1u << 20)
#define ANSWER_NS (3 * (uint64_t)RB_SECOND_NS)
#define UNFIT_NS (RB_SECOND_NS / 50)
#define HEADER_PREFIX "Ringbus-Dead-"

static void wait_for(struct rb_js_consumer *consumer, uint64_t wait_ns)
{
    consumer->applied.letters->due_ns = rb_js_consumer_js(consumer)->now_ns + wait_ns;
    rb_js_consumer_arm(consumer, consumer->applied.letters->due_ns);
}

static void unsend(struct rb_js_letters *letters)
{
    uint32_t left = WINDOW_COUNT;
    RB_LIST_EACH (struct rb_js_letter, letter, &letters->waiting, link) {
        if (left-- == 0) {
            break;
        }
        letter->sent_bytes = 0;
    }
}

/* The letters behind a refused one are refused, too; the first reason counts. */
static void fail(struct rb_js_consumer *consumer, struct rb_slice why)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    char trouble[sizeof(letters->trouble)];
    if (letters->pauses) {
        return;
    }
    trouble[rb_format_line((uint8_t *)trouble, sizeof(trouble) - 1, why)] = '\0';
    if (strcmp(trouble, letters->trouble) != 0) {
        memcpy(letters->trouble, trouble, sizeof(trouble));
        rb_log_wrn(rb_js_consumer_js(consumer)->text_log,
                   RB_JS_STREAM_TEXT
                   ", consumer \"%.*s\": dead letters wait for stream \"%.*s\": %s",
                   RB_JS_STREAM_ARGS(consumer->stream), RB_S_ARG(consumer->name),
                   RB_S_ARG(consumer->dead_letter_stream), trouble);
    }
    unsend(letters);
    letters->pauses = true;
    wait_for(consumer, RB_SECOND_NS);
}

/* ---- answers ---- */

struct letter_error {
    uint64_t code;
    struct rb_slice description;
};
static const struct rb_doc_field error_fields[] = {
    { "err_code", RB_DOC_U64, 0, offsetof(struct letter_error, code) },
    { "description", RB_DOC_STRING, 0, offsetof(struct letter_error, description) },
};
static const struct rb_doc_type error_type =
    RB_DOC_TYPE("ApiError", struct letter_error, error_fields);
struct letter_answer {
    struct letter_error *error;
    bool success;
};
static const struct rb_doc_field answer_fields[] = {
    { "error", RB_DOC_OBJECT, 0, offsetof(struct letter_answer, error), NULL, &error_type },
    { "success", RB_DOC_BOOL, 0, offsetof(struct letter_answer, success) },
};
static const struct rb_doc_type answer_type =
    RB_DOC_TYPE("DeadLetterResponse", struct letter_answer, answer_fields);

static void on_stored(struct rb_js_consumer *consumer, uint64_t seq)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    if (letters->trouble[0] != '\0' && !letters->pauses) {
        letters->trouble[0] = '\0';
        rb_log_inf(rb_js_consumer_js(consumer)->text_log,
                   RB_JS_STREAM_TEXT ", consumer \"%.*s\": dead letters are stored again",
                   RB_JS_STREAM_ARGS(consumer->stream), RB_S_ARG(consumer->name));
    }
    letters->due_ns = letters->pauses ? letters->due_ns : 0;
    rb_js_consumer_done_with(consumer, seq);
    rb_js_consumer_ready(consumer);
}

/* Invariant 3 of applied/letters.h. The pause lets the refusals of the letters behind this one pass. */
static void refused_for_good(struct rb_js_consumer *consumer, uint64_t seq, struct rb_slice why)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    struct rb_js_letter *letter = rb_js_dead_find(consumer, seq);
    uint8_t line[sizeof(letters->trouble)];
    if (letter->unfit) {
        return;
    }
    rb_log_wrn(rb_js_consumer_js(consumer)->text_log,
               RB_JS_STREAM_TEXT ", consumer \"%.*s\": message %llu stays in the stream, because "
                                 "its dead letter cannot be stored in \"%.*s\": %.*s",
               RB_JS_STREAM_ARGS(consumer->stream), RB_S_ARG(consumer->name),
               (unsigned long long)seq, RB_S_ARG(consumer->dead_letter_stream),
               (int)rb_format_line(line, sizeof(line), why), (const char *)line);
    letter->unfit = true;
    unsend(letters);
    letters->pauses = true;
    wait_for(consumer, UNFIT_NS);
}

static bool is_final(uint64_t code)
{
    return code == RB_JS_E_MSG_SIZE || code == RB_JS_E_HEADER_SIZE || code == RB_JS_E_BAD_REQUEST;
}

/* The tag is the sequence of the letter's message. */
static bool on_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    struct rb_js_consumer *consumer = ctx;

    const struct rb_slice body = rb_msg_body(msg);
    char why[RB_DOC_ERROR_MAX];
    struct rb_arena *arena;
    struct letter_answer answer;
    uint64_t seq = 0;
    (void)rb_slice_decimal(tag, 19, &seq);
    const struct rb_js_unacked_entry *entry = rb_js_unacked_find(&consumer->applied.unacked, seq);
    if (entry == NULL || !rb_js_stream_leads(consumer->stream) ||
        (entry->flags & (RB_JS_UNACKED_DEAD | RB_JS_UNACKED_ACKING)) != RB_JS_UNACKED_DEAD ||
        rb_arena_create(256, &arena) != RB_OK) {
        return true;
    }
    bool read = rb_doc_read(arena, &answer_type, body, false, &answer, why);
    if (read && answer.success) {
        on_stored(consumer, seq);
    } else if (read && answer.error != NULL && is_final(answer.error->code)) {
        refused_for_good(consumer, seq, answer.error->description);
    } else if (read && answer.error != NULL) {
        fail(consumer, answer.error->description);
    }
    rb_arena_destroy(arena);
    return true;
}

static bool listen_for_answers(struct rb_js_consumer *consumer)
{
    struct rb_inbox *const inbox = &consumer->applied.letters->inbox;
    char id[RB_NUID_LEN];
    if (rb_inbox_is_open(inbox)) {
        return true;
    }
    rb_nuid(rb_js_consumer_js(consumer)->env, id);
    char name[RB_INBOX_NAME_MAX];
    (void)snprintf(name, sizeof(name), "_INBOX.JS.%.*s.*", RB_NUID_LEN, id);
    return rb_js_inbox_open(inbox, consumer->stream->account, &consumer->stream->subs, on_answer,
                            consumer, name);
}

void rb_js_dead_stop(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    rb_inbox_close(&letters->inbox);
    unsend(letters);
    letters->due_ns = 0;
    letters->pauses = false;
    letters->trouble[0] = '\0';
}

/* ---- letters ---- */

static void put_headers(struct rb_out *out, const struct rb_js_consumer *consumer,
                        const struct rb_js_letter *letter, const struct rb_message *message)
{
    const struct rb_js_unacked_entry *entry =
        rb_js_unacked_find(&consumer->applied.unacked, letter->seq);
    rb_out_printf(out,
                  "NATS/1.0\r\n" HEADER_PREFIX "Stream: %.*s\r\n" HEADER_PREFIX
                  "Consumer: %.*s\r\n" HEADER_PREFIX "Subject: ",
                  RB_S_ARG(consumer->stream->name), RB_S_ARG(consumer->name));
    rb_out_put(out, message->subject);
    rb_out_printf(out, "\r\n" HEADER_PREFIX "Sequence: %llu\r\n" HEADER_PREFIX "Time-Stamp: ",
                  (unsigned long long)letter->seq);
    rb_out_time(out, (int64_t)message->time_ns);
    rb_out_printf(out, "\r\n" HEADER_PREFIX "Deliveries: %u\r\n" HEADER_PREFIX "Reason: %s\r\n",
                  entry->count, letter->terminated ? "terminated" : "max_deliver");
    if (letter->reason_len > 0) {
        rb_out_put(out, RB_S(HEADER_PREFIX "Detail: "));
        rb_out_put(out, rb_slice_of(letter->reason, letter->reason_len));
        rb_out_put(out, RB_S("\r\n"));
    }
    if (message->header_len > 0 && rb_out_reserve(out, message->header_len + 2)) {
        struct rb_writer writer = rb_writer_over(out->bytes + out->len, message->header_len + 2);
        rb_js_headers_write_inert(&writer, rb_slice_of(message->payload.ptr, message->header_len),
                                  RB_S(HEADER_PREFIX));
        out->len += rb_writer_len(&writer);
    }
    rb_out_put(out, RB_S("\r\n"));
}

/* The same on each replica, and another one for a later consumer with the same name. */
static uint64_t sender_of(const struct rb_js_consumer *consumer)
{
    uint8_t bytes[2 * RB_JS_NAME_MAX + 16];
    struct rb_writer writer = rb_writer_over(bytes, sizeof(bytes));
    rb_write_u64(&writer, consumer->created_ns);
    rb_write_u32(&writer, consumer->id);
    rb_write_slice(&writer, consumer->stream->name);
    rb_write_u8(&writer, '.');
    rb_write_slice(&writer, consumer->name);
    return rb_slice_hash(rb_slice_of(bytes, rb_writer_len(&writer)));
}

/* Writes the body of the request. `before`: the number of the letter that is still unanswered, or 0. */
static void put_request(struct rb_out *out, const struct rb_js_consumer *consumer,
                        const struct rb_js_letter *letter, const struct rb_message *message,
                        uint64_t before)
{
    struct rb_command command = {
        .type = RB_COMMAND_LETTER,
        .letter = { .message.subject = message->subject,
                    .sender = sender_of(consumer),
                    .number = letter->number,
                    .previous = before },
    };
    const size_t text_at = rb_command_bytes(&command);
    out->len = rb_out_reserve(out, text_at) ? text_at : 0;
    put_headers(out, consumer, letter, message);
    command.letter.message.header_len = (uint32_t)(out->len - text_at);
    rb_out_put(out, rb_slice_of(message->payload.ptr + message->header_len,
                                message->payload.len - message->header_len));
    if (!out->failed) {
        command.letter.message.payload = rb_slice_of(out->bytes + text_at, out->len - text_at);
        (void)rb_command_encode_head(&command, out->bytes);
    }
}

/* False: the letter waits, for its body, for the API, or after a failure. */
static bool send_letter(struct rb_js_consumer *consumer, struct rb_js_letter *letter,
                        uint64_t before)
{
    char subject[RB_JS_NAME_MAX + 64];
    uint8_t tag[20];
    struct rb_message message;
    struct rb_out out;
    enum rb_err err =
        rb_msgstore_get(consumer->stream->store, letter->seq, &consumer->leader->wait, &message);
    if (err == RB_ERR_BUSY) {
        return false;
    }
    rb_out_init(&out, rb_js_consumer_js(consumer)->budget);
    if (err == RB_OK) {
        put_request(&out, consumer, letter, &message, before);
    }
    if (err != RB_OK) {
        (void)snprintf(subject, sizeof(subject), "message %llu cannot be read",
                       (unsigned long long)letter->seq);
        fail(consumer, rb_slice_text(subject));
    } else if (out.failed || !listen_for_answers(consumer)) {
        fail(consumer, RB_S("memory was refused"));
    } else {
        (void)snprintf(subject, sizeof(subject), "$JS.API." RB_JS_LETTER_PATH "%.*s",
                       RB_S_ARG(consumer->dead_letter_stream));
        if (rb_inbox_ask(&consumer->applied.letters->inbox,
                         rb_slice_of(tag, rb_format_decimal(tag, letter->seq)),
                         (struct rb_msg){ .subject = rb_slice_text(subject),
                                          .payload = rb_out_slice(&out) })) {
            letter->sent_bytes = (uint32_t)out.len;
        } else { /* the server starts, and has yet to open the API */
            rb_js_consumer_retry(consumer, RB_SECOND_NS / 10);
        }
    }
    rb_out_deinit(&out);
    return letter->sent_bytes > 0;
}

/* The setting was removed: the message ends as it would have without it. */
static void end_without_letter(struct rb_js_consumer *consumer, const struct rb_js_letter *letter,
                               const struct rb_js_unacked_entry *entry)
{
    if (letter->terminated) {
        rb_js_consumer_done_with(consumer, letter->seq);
    } else {
        (void)rb_js_consumer_spend(consumer, entry);
    }
}

void rb_js_dead_send(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    uint32_t left = letters->trouble[0] == '\0' ? WINDOW_COUNT : 1;
    uint64_t before = 0, bytes = 0;
    RB_LIST_EACH (struct rb_js_letter, letter, &letters->waiting, link) {
        const struct rb_js_unacked_entry *entry =
            rb_js_unacked_find(&consumer->applied.unacked, letter->seq);
        if (letters->pauses || left-- == 0 || bytes >= WINDOW_BYTES) {
            break;
        }
        const bool acking = (entry->flags & RB_JS_UNACKED_ACKING) != 0;
        if (letter->unfit) {
            if (!acking && !rb_js_consumer_spend(consumer, entry)) {
                rb_js_consumer_retry(consumer, RB_JS_RETRY_NS);
            }
            break;
        }
        if (acking) {
            continue; /* invariant 2 */
        }
        if (letters->due_ns == 0) {
            wait_for(consumer, ANSWER_NS);
        }
        if (consumer->dead_letter_stream.len == 0) {
            end_without_letter(consumer, letter, entry);
        } else if (letter->sent_bytes == 0 && !send_letter(consumer, letter, before)) {
            break;
        }
        before = letter->number;
        bytes += letter->sent_bytes;
    }
}

uint64_t rb_js_dead_due(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    if (letters->due_ns != 0 && letters->due_ns <= rb_js_consumer_js(consumer)->now_ns) {
        bool unanswered =
            !letters->pauses && !rb_list_empty(&letters->waiting) &&
            RB_CONTAINER(letters->waiting.next, struct rb_js_letter, link)->sent_bytes > 0;
        letters->due_ns = 0;
        letters->pauses = false;
        if (unanswered) {
            fail(consumer, RB_S("it does not answer"));
        }
        rb_js_consumer_ready(consumer);
    }
    return letters->due_ns == 0 ? UINT64_MAX : letters->due_ns;
}

/* ---- proposals, and the acks that wait ---- */

static void answer_letter_acks(struct rb_js_consumer *consumer, struct rb_js_letter *letter,
                               bool stored)
{
    struct rb_slice rest = rb_out_slice(&letter->replies), reply;
    while (rb_slice_next_part(&rest, ' ', &reply)) {
        rb_js_ack_answer(consumer->stream->account, reply, stored);
    }
    rb_out_deinit(&letter->replies);
}

/* The log may refuse DEAD later; the ack wait finds that. */
static void look_later(struct rb_js_consumer *consumer, struct rb_js_unacked_entry *entry)
{
    const struct rb_js *js = rb_js_consumer_js(consumer);
    rb_js_unacked_touch(&consumer->applied.unacked, entry, consumer->config,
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
    struct rb_js_letter *letter = rb_js_dead_make(consumer, entry, &command.to_consumer.dead);
    if (letter == NULL) {
        return false;
    }
    if (rb_js_stream_propose(consumer->stream, &command, NULL) != RB_OK) {
        rb_js_dead_remove(consumer, letter);
        return false;
    }
    look_later(consumer, entry);
    return true;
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
    answer_letter_acks(consumer, letter, false);
    rb_js_dead_remove(consumer, letter);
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

void rb_js_dead_end(struct rb_js_consumer *consumer, const struct rb_js_unacked_entry *entry,
                    bool settled)
{
    const bool stored = settled || (entry->flags & RB_JS_UNACKED_ACKING) != 0;
    if (!stored) {
        rb_js_dead_missed(consumer, entry->seq);
    }
    rb_js_consumer_ready(consumer); /* the next letter may go */
    answer_letter_acks(consumer, rb_js_dead_find(consumer, entry->seq), stored);
}

void rb_js_dead_shut(struct rb_js_consumer *consumer)
{
    struct rb_js_letters *letters = consumer->applied.letters;
    if (letters != NULL) {
        rb_js_dead_stop(consumer);
        RB_LIST_EACH_SAFE (struct rb_js_letter, letter, &letters->proposed, link) {
            answer_letter_acks(consumer, letter, false);
            rb_js_dead_remove(consumer, letter);
        }
        RB_LIST_EACH (struct rb_js_letter, letter, &letters->waiting, link) {
            answer_letter_acks(consumer, letter, false);
            letter->unfit = false;
        }
    }
}
