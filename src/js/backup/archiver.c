/* archiver.c - makes the archive of a stream (archiver.h). */
#include "js/backup/archiver.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/steps.h"
#include "js/archive/archive.h"
#include "js/consumer/consumer.h"
#include "js/request/documents.h"
#include "proto/s2.h"

#define MESSAGES_PER_CALL 512u
#define CONSUMERS_PER_CALL 64u
#define CONSUMER_BYTES_PER_CALL (128u << 10)
#define LISTED_RUN_MAX 16u /* a longer run of damaged messages is written as a range */
#define ITEM_TEXT_MAX 56u  /* of a range, and of the words that may follow it */

void rb_js_archiver_init(struct rb_js_archiver *archiver, struct rb_js_stream *stream,
                         bool no_consumers)
{
    struct rb_budget *const budget = stream->account->js->budget;
    const bool keeps = stream->config->retention == RB_JS_LIMITS; /* rule 2 */
    *archiver = (struct rb_js_archiver){ .stream = stream, .no_consumers = no_consumers };
    rb_msgstore_state(stream->store, &archiver->state);
    archiver->seq = archiver->state.first_seq;
    rb_out_init(&archiver->raw, budget);
    rb_out_init(&archiver->framed, budget);
    rb_out_init(&archiver->consumers, budget);
    archiver->raw.failed = rb_msgpin_create(stream->store, keeps, &archiver->pin) != RB_OK;
}

void rb_js_archiver_deinit(struct rb_js_archiver *archiver)
{
    rb_msgpin_destroy(archiver->pin);
    rb_out_deinit(&archiver->raw);
    rb_out_deinit(&archiver->framed);
    rb_out_deinit(&archiver->consumers);
}

void rb_js_left_out_add(struct rb_js_left_out *left_out, uint64_t seq)
{
    const uint32_t count = left_out->run_count;
    if (count > 0 && left_out->runs[count - 1].last + 1 == seq) {
        left_out->runs[count - 1].last = seq;
    } else if (count < RB_JS_LEFT_OUT_MAX) {
        left_out->runs[count].first = left_out->runs[count].last = seq;
        left_out->run_count++;
    }
    left_out->count++;
}

const char *rb_js_left_out_text(const struct rb_js_left_out *left_out,
                                char out[RB_JS_LEFT_OUT_TEXT_MAX])
{
    size_t len = (size_t)snprintf(out, RB_JS_LEFT_OUT_TEXT_MAX, "%" PRIu64 " damaged message%s",
                                  left_out->count, left_out->count == 1 ? "" : "s");
    uint64_t named = 0;
    for (uint32_t i = 0; i < left_out->run_count; i++) {
        const uint64_t first = left_out->runs[i].first, last = left_out->runs[i].last;
        const bool is_long = last - first >= LISTED_RUN_MAX;
        for (uint64_t at = 0;
             at <= (is_long ? 0 : last - first) && len + ITEM_TEXT_MAX < RB_JS_LEFT_OUT_TEXT_MAX;
             at++) {
            len += (size_t)snprintf(out + len, RB_JS_LEFT_OUT_TEXT_MAX - len, "%s %" PRIu64,
                                    named == 0 ? ":" : ",", first + at);
            if (is_long) {
                len +=
                    (size_t)snprintf(out + len, RB_JS_LEFT_OUT_TEXT_MAX - len, "-%" PRIu64, last);
            }
            named += is_long ? last - first + 1 : 1;
        }
    }
    if (named < left_out->count) {
        (void)snprintf(out + len, RB_JS_LEFT_OUT_TEXT_MAX - len, " and more");
    }
    return out;
}

/* Frames whole blocks of `raw`; all of it if `rest`. */
static void frame(struct rb_js_archiver *archiver, bool rest)
{
    struct rb_out *raw = &archiver->raw;
    size_t at = 0;
    uint8_t block[RB_S2_WRITE_MAX + RB_S2_WRITE_EXTRA];
    while (raw->len - at >= RB_S2_WRITE_MAX || (rest && raw->len > at)) {
        size_t len = raw->len - at < RB_S2_WRITE_MAX ? raw->len - at : RB_S2_WRITE_MAX;
        struct rb_writer out = rb_writer_over(block, sizeof(block));
        rb_s2_write_block(&out, rb_slice_of(raw->bytes + at, len));
        rb_out_put(&archiver->framed, rb_slice_of(block, rb_writer_len(&out)));
        at += len;
    }
    if (at > 0) {
        memmove(raw->bytes, raw->bytes + at, raw->len - at);
        raw->len -= at;
    }
}

void rb_js_archiver_put_state(struct rb_js_archiver *archiver, uint64_t time_ns)
{
    uint8_t head[RB_S2_HEAD_BYTES];
    struct rb_writer out = rb_writer_over(head, sizeof(head));
    struct rb_out state;
    rb_s2_write_head(&out);
    rb_out_put(&archiver->framed, rb_slice_of(head, sizeof(head)));
    rb_out_init(&state, archiver->raw.budget);
    rb_js_write_state_of(&state, &archiver->state, archiver->consumer_count);
    rb_archive_begin(&archiver->raw);
    rb_archive_put(&archiver->raw, &(struct rb_archive_entry){ .name = RB_S("state.json"),
                                                               .payload = rb_out_slice(&state),
                                                               .time_ns = (int64_t)time_ns });
    archiver->raw.failed = archiver->raw.failed || state.failed;
    rb_out_deinit(&state);
}

void rb_js_archiver_put_consumer(struct rb_out *out, struct rb_slice name, struct rb_slice json,
                                 uint64_t created_ns)
{
    char path[RB_JS_NAME_MAX + 16];
    (void)snprintf(path, sizeof(path), "consumers/%.*s", RB_S_ARG(name));
    rb_archive_put(out, &(struct rb_archive_entry){ .name = rb_slice_text(path),
                                                    .payload = json,
                                                    .time_ns = (int64_t)created_ns });
}

static void make_consumer(struct rb_js_archiver *archiver, const struct rb_js_consumer *consumer)
{
    struct rb_out text = { .budget = archiver->raw.budget };
    rb_js_consumer_write_archived(&text, consumer, archiver->state.last_seq);
    archiver->consumer_count++;
    rb_js_archiver_put_consumer(&archiver->consumers, consumer->name, rb_out_slice(&text),
                                consumer->created_ns);
    archiver->raw.failed = archiver->raw.failed || text.failed || archiver->consumers.failed;
    rb_out_deinit(&text);
}

static bool wants_more(const struct rb_js_archiver *archiver, size_t bytes)
{
    return archiver->framed.len < bytes && !archiver->raw.failed && !archiver->framed.failed;
}

/* In the order of their names. */
static void collect_consumers(struct rb_js_archiver *archiver)
{
    const size_t bytes_max = archiver->consumers.len + CONSUMER_BYTES_PER_CALL;
    for (uint32_t i = 0; i < CONSUMERS_PER_CALL && archiver->consumers.len < bytes_max; i++) {
        const struct rb_js_consumer *consumer = rb_js_consumer_after(
            archiver->stream, rb_slice_of(archiver->consumer, archiver->consumer_len));
        if (consumer == NULL || archiver->no_consumers) {
            rb_js_archiver_put_state(archiver, archiver->stream->account->js->wall_ns);
            archiver->phase = RB_JS_ARCHIVER_COPIES;
            return;
        }
        rb_steps_take(1);
        if (!consumer->config->direct) {
            make_consumer(archiver, consumer);
        }
        archiver->consumer_len = consumer->name.len;
        memcpy(archiver->consumer, consumer->name.ptr, consumer->name.len);
    }
}

static void copy_consumers(struct rb_js_archiver *archiver, size_t bytes)
{
    while (wants_more(archiver, bytes)) {
        const size_t left = archiver->consumers.len - archiver->copied_bytes;
        const size_t len = left < RB_S2_WRITE_MAX ? left : RB_S2_WRITE_MAX;
        if (len == 0) {
            archiver->phase = RB_JS_ARCHIVER_READS;
            return;
        }
        rb_out_put(&archiver->raw,
                   rb_slice_of(archiver->consumers.bytes + archiver->copied_bytes, len));
        archiver->copied_bytes += len;
        frame(archiver, false);
    }
}

void rb_js_archiver_put_end(struct rb_js_archiver *archiver)
{
    rb_archive_end(&archiver->raw);
    frame(archiver, true);
}

void rb_js_archiver_put_message(struct rb_js_archiver *archiver, const struct rb_message *message)
{
    const struct rb_slice payload = message->payload;
    rb_archive_put(&archiver->raw, &(struct rb_archive_entry){
                                       .name = message->subject,
                                       .header = rb_slice_of(payload.ptr, message->header_len),
                                       .payload = rb_slice_of(payload.ptr + message->header_len,
                                                              payload.len - message->header_len),
                                       .time_ns = (int64_t)message->time_ns,
                                       .seq = message->seq });
    frame(archiver, false);
}

static enum rb_js_archived make_messages(struct rb_js_archiver *archiver, size_t bytes,
                                         struct rb_msgstore_wait *wait)
{
    const struct rb_js_stream_config *const config = archiver->stream->config;
    const bool replaces = config->max_msgs_per_subject > 0 || config->allow_rollup_hdrs;
    for (uint32_t i = 0; i < MESSAGES_PER_CALL && wants_more(archiver, bytes); i++) {
        if (replaces && rb_msgpin_broken(archiver->pin)) {
            return RB_JS_ARCHIVED_OUTRUN;
        }
        struct rb_message message;
        const enum rb_err err = rb_msgpin_next(archiver->pin, wait, &message);
        if (rb_msgstore_lost(archiver->stream->store)) {
            return RB_JS_ARCHIVED_LOST;
        }
        if (err == RB_ERR_MISSING) {
            rb_js_archiver_put_end(archiver);
            return RB_JS_ARCHIVED_ALL;
        }
        if (err == RB_ERR_BUSY) {
            return RB_JS_ARCHIVED_WAITS;
        }
        if (err == RB_OK) {
            rb_js_archiver_put_message(archiver, &message);
        } else {
            rb_js_left_out_add(&archiver->left_out, message.seq);
        }
        archiver->seq = message.seq + 1;
    }
    return RB_JS_ARCHIVED_SOME;
}

enum rb_js_archived rb_js_archiver_make(struct rb_js_archiver *archiver, size_t bytes,
                                        struct rb_msgstore_wait *wait)
{
    enum rb_js_archived made = RB_JS_ARCHIVED_SOME;
    if (archiver->phase == RB_JS_ARCHIVER_COLLECTS) {
        collect_consumers(archiver);
    }
    if (archiver->phase == RB_JS_ARCHIVER_COPIES) {
        copy_consumers(archiver, bytes);
    }
    if (archiver->phase == RB_JS_ARCHIVER_READS) {
        made = make_messages(archiver, bytes, wait);
    }
    return archiver->raw.failed || archiver->framed.failed ? RB_JS_ARCHIVED_NO_MEMORY : made;
}
