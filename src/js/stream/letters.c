/* letters.c - stores dead letters (letters.h). */
#include "js/stream/letters.h"

#include <string.h>

#include "js/stream/metadata.h"
#include "js/stream/publish.h"

/* Beyond these, the stream forgets the sender that has been silent longest. */
#define SENDERS_MAX 65536u
#define SENDERS_FIRST 4u

/* ---- senders ---- */

void rb_js_senders_deinit(struct rb_js_senders *senders, struct rb_budget *budget)
{
    rb_free(budget, senders->items, senders->cap * sizeof(*senders->items));
    *senders = (struct rb_js_senders){ 0 };
}

/* Its index; `count`: it is not known. */
static uint32_t find(const struct rb_js_senders *senders, uint64_t id)
{
    for (uint32_t at = senders->count; at > 0; at--) {
        if (senders->items[at - 1].id == id) {
            return at - 1;
        }
    }
    return senders->count;
}

/* Replaces the sender at `at`, or adds one; it becomes the newest. False: memory refused. */
static bool note(struct rb_js_senders *senders, struct rb_budget *budget, uint32_t at,
                 struct rb_js_sender sender)
{
    at = at == SENDERS_MAX ? 0 : at;
    if (at < senders->count) {
        senders->count--;
        memmove(&senders->items[at], &senders->items[at + 1],
                (senders->count - at) * sizeof(sender));
    } else if (senders->count == senders->cap &&
               !RB_GROW(budget, senders->items, senders->cap, SENDERS_FIRST)) {
        return false;
    }
    senders->items[senders->count++] = sender;
    return true;
}

void rb_js_senders_save(const struct rb_js_senders *senders, struct rb_out *out)
{
    rb_js_put_number(out, senders->count);
    for (uint32_t i = 0; i < senders->count; i++) {
        rb_js_put_number(out, senders->items[i].id);
        rb_js_put_number(out, senders->items[i].number);
    }
}

enum rb_err rb_js_senders_load(struct rb_js_senders *senders, struct rb_budget *budget,
                               struct rb_reader *reader)
{
    uint64_t count = rb_read_u64(reader);
    if (count > SENDERS_MAX) {
        return RB_ERR_CORRUPT;
    }
    for (; count > 0; count--) {
        struct rb_js_sender sender = { .id = rb_read_u64(reader) };
        sender.number = rb_read_u64(reader);
        if (!note(senders, budget, senders->count, sender)) {
            return RB_ERR_MEMORY;
        }
    }
    return rb_reader_ok(reader) ? RB_OK : RB_ERR_CORRUPT;
}

/* ---- letters ---- */

/* Streams store subjects and header lines that are not valid, so this demands only what the protocol does. */
static bool is_valid(const struct rb_command *letter)
{
    const struct rb_slice block = rb_slice_of(letter->text.ptr, letter->header_len);
    const struct rb_slice subject = letter->subject;
    struct rb_js_headers headers;
    for (size_t i = 0; i < subject.len; i++) {
        if (subject.ptr[i] == ' ' || subject.ptr[i] == '\t' || subject.ptr[i] == '\n') {
            return false;
        }
    }
    rb_js_headers_scan(block, &headers);
    return letter->name.len == RB_JS_SENDER_BYTES && letter->flags == 0 && subject.len > 0 &&
           subject.len <= RB_MSGSTORE_SUBJECT_MAX && rb_slice_starts(block, RB_S("NATS/1.0\r\n")) &&
           (headers.found & ~(1u << RB_JS_H_KV_OPERATION)) == 0;
}

void rb_js_letter_propose(struct rb_js_stream *stream, struct rb_slice body,
                          struct rb_js_change *change)
{
    struct rb_command letter;
    struct rb_js_outcome outcome = { 0 };
    uint8_t mapped[RB_MSGSTORE_SUBJECT_MAX];
    enum rb_err err = rb_js_stream_may_store(stream);
    if (rb_command_decode(RB_COMMAND_LETTER, body, &letter) != RB_OK || !is_valid(&letter)) {
        rb_js_error_set(&outcome.error, RB_JS_E_BAD_REQUEST, NULL);
    } else if (!rb_js_metadata_usable(stream->account->js) || stream->inside->restoring) {
        rb_js_error_set(&outcome.error, RB_JS_E_UNAVAILABLE, NULL);
    } else if (stream->config->allow_msg_counter) { /* no update changes that */
        rb_js_error_set(&outcome.error, RB_JS_E_STORE, "it is a stream of counters");
    } else if (err != RB_OK) {
        rb_js_stream_error(&outcome.error, err);
    } else {
        letter.subject = rb_js_stream_map(stream, letter.subject, mapped);
        rb_js_stream_publish(stream, &letter, change);
        return;
    }
    change->done(change, stream, &outcome);
}

/* Why the stream does not take a new letter, beside the reasons that hold for any message; NULL: it does. */
static const char *refusal(struct rb_js_stream *stream, const struct rb_command *letter,
                           uint64_t last)
{
    if (stream->config->mirror != NULL) {
        return "it is a mirror";
    }
    if (stream->config->retention == RB_JS_INTEREST &&
        !rb_js_stream_wanted(stream, letter->subject)) {
        return "it has interest retention, and no consumer for the subject";
    }
    return letter->value > last ? "an earlier dead letter is missing" : NULL; /* rule 2 */
}

void rb_js_letter_apply(struct rb_js_stream *stream, const struct rb_command *command,
                        struct rb_js_outcome *outcome)
{
    struct rb_js_senders *senders = &stream->inside->senders;
    struct rb_reader name = rb_reader_over(command->name);
    const struct rb_js_sender sender = { rb_read_u64(&name), command->seq };
    uint32_t at = find(senders, sender.id);
    uint64_t last = at < senders->count ? senders->items[at].number : 0;
    if (sender.number <= last) {
        return; /* rule 1 */
    }
    const char *why = refusal(stream, command, last);
    if (why != NULL) {
        rb_js_error_set(&outcome->error, RB_JS_E_STORE, why);
        return;
    }
    rb_js_publish_apply(stream, command, outcome);
    if (outcome->error.code == 0 && !note(senders, stream->account->js->budget, at, sender)) {
        rb_js_stream_go_offline(stream, "memory was refused while a dead letter was stored");
        rb_js_error_set(&outcome->error, RB_JS_E_RESOURCES, NULL);
    }
}
