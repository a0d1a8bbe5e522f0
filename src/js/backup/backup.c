/* backup.c - $JS.API.STREAM.SNAPSHOT: a stream's archive, sent in chunks that the receiver
 * acknowledges.
 *
 *   WAIT (somebody must listen) -> CONSUMERS -> MESSAGES -> TAIL -> gone
 *
 * The archive is created while it is sent: `raw` holds entries, `framed` the same in an S2 stream,
 * and neither grows while the window is full. A backup has the messages that existed at its start
 * and still exist when it reaches them; messages removed meanwhile are a gap. Consumers in it
 * ignore later messages, and their delivery position is that of the last ack, so after a restore
 * they redeliver messages that were unacknowledged.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/nuid.h"
#include "base/steps.h"
#include "core/account/account.h"
#include "js/archive/archive.h"
#include "js/backup/transfer_inside.h"
#include "proto/reserved.h"
#include "proto/s2.h"
#include "proto/subject.h"

#define CHUNK_DEFAULT (128 << 10)
#define CHUNK_MIN (1 << 10)
#define CHUNK_MAX (1 << 20)
#define WINDOW_DEFAULT (8 << 20)
#define WINDOW_MIN (1 << 10)
#define WINDOW_MAX (32 << 20)
#define INTEREST_POLL_NS 50000000u
#define INTEREST_TRIES 40 /* 2 s */
#define TICK_NS 1000000u

struct backup_request {
    struct rb_slice deliver_subject;
    bool no_consumers, jsck;
    int64_t chunk_size, window_size;
};
#define AT(field) offsetof(struct backup_request, field)
static const struct rb_doc_field request_fields[] = {
    { "deliver_subject", RB_DOC_STRING, 0, AT(deliver_subject) },
    { "no_consumers", RB_DOC_BOOL, 0, AT(no_consumers) },
    { "chunk_size", RB_DOC_INT, 0, AT(chunk_size) },
    { "window_size", RB_DOC_INT, 0, AT(window_size) },
    { "jsck", RB_DOC_BOOL, 0, AT(jsck) }, /* every body's checksum is checked anyway */
};
static const struct rb_doc_type request_type =
    RB_DOC_TYPE("JSApiStreamSnapshotRequest", struct backup_request, request_fields);

enum phase { PHASE_WAIT, PHASE_CONSUMERS, PHASE_MESSAGES, PHASE_TAIL };

struct backup {
    struct rb_js_transfer transfer;
    struct rb_js_body_wait wait;
    enum phase phase;
    struct rb_slice deliver; /* allocated behind the struct */
    char nuid[RB_NUID_LEN];
    size_t chunk_bytes;
    uint32_t in_flight, in_flight_max, chunk_index, tries;
    bool no_consumers, later;
    uint64_t seq, last_seq;
    uint8_t consumer[RB_JS_NAME_MAX]; /* name of the last consumer written */
    size_t consumer_len;
    uint64_t progress_ns; /* when the last ack arrived or the last chunk was sent */
    struct rb_out raw, framed;
    size_t framed_at;
    size_t bytes; /* of this allocation */
};

static void finish(struct backup *backup)
{
    struct rb_budget *budget = backup->transfer.account->js->budget;
    rb_msgstore_forget(&backup->wait.wait);
    rb_js_transfer_close(&backup->transfer);
    rb_out_deinit(&backup->raw);
    rb_out_deinit(&backup->framed);
    rb_free(budget, backup, backup->bytes);
}

static void end(struct rb_js_transfer *transfer)
{
    struct backup *backup = RB_CONTAINER(transfer, struct backup, transfer);
    rb_js_send_status(transfer->account, backup->deliver, RB_S(""), RB_S("500 stream is gone"),
                      RB_S(""));
    finish(backup);
}

static void give_up(struct backup *backup, const char *line)
{
    struct rb_js_account *account = backup->transfer.account;
    rb_js_send_status(account, backup->deliver, RB_S(""), rb_slice_text(line), RB_S(""));
    bool damaged = line[0] == '5'; /* a receiver that went away is not worth an error */
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_COMPLETE, 0,
                          damaged ? strchr(line, ' ') + 1 : NULL);
    finish(backup);
}

/* ---- what is sent ---- */

/* Frames whole blocks of `raw`; all of it if `rest`. */
static void frame(struct backup *backup, bool rest)
{
    struct rb_out *raw = &backup->raw;
    size_t at = 0;
    uint8_t block[RB_S2_WRITE_MAX + RB_S2_WRITE_EXTRA];
    while (raw->len - at >= RB_S2_WRITE_MAX || (rest && raw->len > at)) {
        size_t len = raw->len - at < RB_S2_WRITE_MAX ? raw->len - at : RB_S2_WRITE_MAX;
        struct rb_writer out = rb_writer_over(block, sizeof(block));
        rb_s2_write_block(&out, rb_slice_of(raw->bytes + at, len));
        rb_out_put(&backup->framed, rb_slice_of(block, rb_writer_len(&out)));
        at += len;
    }
    if (at > 0) {
        memmove(raw->bytes, raw->bytes + at, raw->len - at);
        raw->len -= at;
    }
}

static void send_chunk(struct backup *backup, size_t len, bool acked)
{
    struct rb_js_account *account = backup->transfer.account;
    char reply[2 * RB_JS_NAME_MAX];
    int reply_len = 0;
    backup->chunk_index++;
    if (acked) {
        backup->in_flight++;
        reply_len = snprintf(reply, sizeof(reply), "$JS.SNAPSHOT.ACK.%.*s.%.*s.%zu.%" PRIu32,
                             RB_S_ARG(backup->transfer.name), RB_NUID_LEN, backup->nuid, len,
                             backup->chunk_index);
    }
    (void)rb_js_send(account, backup->deliver, RB_S(""), rb_slice_of(reply, (size_t)reply_len), 0,
                     rb_slice_of(backup->framed.bytes + backup->framed_at, len));
    backup->framed_at += len;
    backup->progress_ns = account->js->now_ns;
}

/* Sends whole chunks while the window has room; true: there is room left. */
static bool send_chunks(struct backup *backup)
{
    struct rb_out *framed = &backup->framed;
    while (framed->len - backup->framed_at >= backup->chunk_bytes &&
           backup->in_flight < backup->in_flight_max) {
        send_chunk(backup, backup->chunk_bytes, true);
    }
    if (backup->framed_at > 0) {
        memmove(framed->bytes, framed->bytes + backup->framed_at, framed->len - backup->framed_at);
        framed->len -= backup->framed_at;
        backup->framed_at = 0;
    }
    return framed->len < backup->chunk_bytes;
}

/* Sends the last, short chunk, which is not acknowledged, then an empty message. That has no status
 * if the archive fits into the short chunk. */
static void send_tail(struct backup *backup)
{
    struct rb_js_account *account = backup->transfer.account;
    bool only = backup->chunk_index == 0;
    if (backup->framed.len > 0) {
        send_chunk(backup, backup->framed.len, false);
    }
    if (only) {
        (void)rb_js_send(account, backup->deliver, RB_S(""), RB_S(""), 0, RB_S(""));
    } else {
        rb_js_send_status(account, backup->deliver, RB_S(""), RB_S("204"), RB_S(""));
    }
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_COMPLETE, 0, NULL);
    finish(backup);
}

/* ---- what is made ---- */

static void make_begin(struct backup *backup)
{
    struct rb_js_stream *stream = backup->transfer.stream;
    const struct rb_js_info_options options = { .cluster = false };
    uint8_t head[RB_S2_HEAD_BYTES];
    struct rb_writer out = rb_writer_over(head, sizeof(head));
    struct rb_out state;
    rb_s2_write_head(&out);
    rb_out_put(&backup->framed, rb_slice_of(head, sizeof(head)));
    rb_out_init(&state, backup->raw.budget);
    rb_js_write_state(&state, stream, &options);
    rb_archive_begin(&backup->raw);
    rb_archive_put(&backup->raw,
                   &(struct rb_archive_entry){ .name = RB_S("state.json"),
                                               .payload = rb_out_slice(&state),
                                               .time_ns = (int64_t)stream->account->js->wall_ns });
    backup->raw.failed = backup->raw.failed || state.failed;
    rb_out_deinit(&state);
}

static void make_consumer(struct backup *backup, const struct rb_js_consumer *consumer)
{
    char name[RB_JS_NAME_MAX + 16];
    struct rb_out text;
    int len = snprintf(name, sizeof(name), "consumers/%.*s", RB_S_ARG(consumer->name));
    rb_out_init(&text, backup->raw.budget);
    rb_out_put(&text, RB_S("{\"config\":"));
    rb_doc_write(&text, &rb_js_consumer_config_type, consumer->config);
    rb_out_put(&text, RB_S(","));
    rb_js_consumer_write_state(&text, consumer, backup->last_seq);
    rb_out_put(&text, RB_S("}"));
    rb_archive_put(&backup->raw,
                   &(struct rb_archive_entry){ .name = rb_slice_of(name, (size_t)len),
                                               .payload = rb_out_slice(&text),
                                               .time_ns = (int64_t)consumer->created_ns });
    backup->raw.failed = backup->raw.failed || text.failed;
    rb_out_deinit(&text);
}

enum made { MADE_ALL, MADE_SOME, MADE_WAITING, MADE_DAMAGED };

/* Writes consumers, ordered by name, until there is enough for a chunk. */
static enum made make_consumers(struct backup *backup)
{
    struct rb_js_stream *stream = backup->transfer.stream;
    while (!backup->no_consumers && backup->framed.len < backup->chunk_bytes) {
        const struct rb_js_consumer *consumer =
            rb_js_consumer_after(stream, rb_slice_of(backup->consumer, backup->consumer_len));
        if (consumer == NULL) {
            return MADE_ALL;
        }
        rb_steps_take(1);
        if (!consumer->config->direct) {
            make_consumer(backup, consumer);
            frame(backup, false);
        }
        backup->consumer_len = consumer->name.len;
        memcpy(backup->consumer, consumer->name.ptr, consumer->name.len);
        if (backup->raw.failed || backup->framed.failed) {
            return MADE_DAMAGED;
        }
    }
    return backup->no_consumers ? MADE_ALL : MADE_SOME;
}

/* Writes messages until there is enough for a chunk. */
static enum made make_messages(struct backup *backup)
{
    struct rb_msgstore *store = backup->transfer.stream->store;
    while (backup->framed.len < backup->chunk_bytes) {
        struct rb_message message;
        uint64_t seq = rb_msgstore_next(store, backup->seq);
        if (seq == 0 || seq > backup->last_seq) {
            rb_archive_end(&backup->raw);
            frame(backup, true);
            return MADE_ALL;
        }
        enum rb_err err = rb_msgstore_get(store, seq, &backup->wait.wait, &message);
        if (err == RB_ERR_BUSY) {
            return MADE_WAITING;
        }
        if (err != RB_OK) {
            return MADE_DAMAGED;
        }
        rb_archive_put(&backup->raw,
                       &(struct rb_archive_entry){
                           .name = message.subject,
                           .header = rb_slice_of(message.payload.ptr, message.header_len),
                           .payload = rb_slice_of(message.payload.ptr + message.header_len,
                                                  message.payload.len - message.header_len),
                           .time_ns = (int64_t)message.time_ns,
                           .seq = seq });
        frame(backup, false);
        backup->seq = seq + 1;
        if (backup->raw.failed || backup->framed.failed) {
            return MADE_DAMAGED;
        }
    }
    return MADE_SOME;
}

/* ---- going on ---- */

static void go_on(struct backup *backup)
{
    uint64_t done = 0;
    while (send_chunks(backup)) {
        if (backup->phase == PHASE_TAIL) {
            send_tail(backup);
            return;
        }
        if (done >= RB_JS_TRANSFER_TURN_BYTES) {
            backup->later = true;
            rb_js_transfer_arm(&backup->transfer, TICK_NS);
            return;
        }
        bool consumers = backup->phase == PHASE_CONSUMERS;
        switch (consumers ? make_consumers(backup) : make_messages(backup)) {
        case MADE_ALL:
            backup->phase = consumers ? PHASE_MESSAGES : PHASE_TAIL;
            break;
        /* continues when the body is loaded */
        case MADE_WAITING:
            return;
        case MADE_DAMAGED:
            give_up(backup, backup->raw.failed || backup->framed.failed ? "500 not enough memory"
                                                                        : "500 message is damaged");
            return;
        case MADE_SOME:
            break;
        }
        done += backup->framed.len;
    }
    rb_js_transfer_arm(&backup->transfer, RB_JS_TRANSFER_IDLE_NS);
}

static void loaded(struct rb_js_body_wait *wait)
{
    go_on(RB_CONTAINER(wait, struct backup, wait));
}

static void start(struct backup *backup)
{
    make_begin(backup);
    backup->phase = PHASE_CONSUMERS;
    go_on(backup);
}

static void fired(struct rb_js_api_timed *timed)
{
    struct rb_js_transfer *transfer = RB_CONTAINER(timed, struct rb_js_transfer, timed);
    struct backup *backup = RB_CONTAINER(transfer, struct backup, transfer);
    struct rb_js *js = transfer->account->js;
    if (backup->phase == PHASE_WAIT) {
        /* Clients have a wildcard subscription for answers that also matches the deliver subject,
         * and subscribe to the subject itself only when they are ready. */
        if (rb_account_has(transfer->account->account, backup->deliver, RB_S(""))) {
            start(backup);
        } else if (backup->tries++ >= INTEREST_TRIES) {
            give_up(backup, "408 No Interest");
        } else {
            rb_js_transfer_arm(transfer, INTEREST_POLL_NS);
        }
    } else if (backup->later) {
        backup->later = false;
        go_on(backup);
    } else if (js->now_ns - backup->progress_ns >= RB_JS_TRANSFER_IDLE_NS) {
        give_up(backup, "408 No Flow Response");
    } else {
        rb_js_transfer_arm(transfer, RB_JS_TRANSFER_IDLE_NS);
    }
}

static bool take_ack(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_transfer *transfer = ctx;
    struct backup *backup = RB_CONTAINER(transfer, struct backup, transfer);
    if (backup->in_flight == 0) {
        return true;
    }
    backup->in_flight--;
    backup->progress_ns = transfer->account->js->now_ns;
    if (!backup->wait.wait.waiting && !backup->later) {
        /* not from here: the backup may end, and with it this subscription */
        backup->later = true;
        rb_js_transfer_arm(transfer, TICK_NS);
    }
    return true;
}

/* ---- requests ---- */

static int64_t between(int64_t value, int64_t absent, int64_t least, int64_t most)
{
    return value <= 0 ? absent : value < least ? least : value > most ? most : value;
}

static struct backup *create(struct rb_js_request *request, struct rb_js_stream *stream,
                             const struct backup_request *doc)
{
    struct rb_js *js = request->js;
    size_t extra = request->name.len + request->client.len + doc->deliver_subject.len;
    struct backup *backup = rb_alloc(js->budget, sizeof(*backup) + extra);
    if (backup == NULL) {
        return NULL;
    }
    struct rb_writer out = rb_writer_over(backup + 1, doc->deliver_subject.len);
    struct rb_js_transfer *transfer = &backup->transfer;
    backup->bytes = sizeof(*backup) + extra;
    backup->deliver = rb_js_copy_into(&out, doc->deliver_subject);
    transfer->stream = stream;
    transfer->end = end;
    transfer->timed.fired = fired;
    backup->no_consumers = doc->no_consumers;
    rb_js_body_wait_init(&backup->wait, loaded);
    backup->chunk_bytes = (size_t)between(doc->chunk_size, CHUNK_DEFAULT, CHUNK_MIN, CHUNK_MAX);
    int64_t window = between(doc->window_size, WINDOW_DEFAULT, WINDOW_MIN, WINDOW_MAX);
    backup->in_flight_max = (uint32_t)((uint64_t)window / backup->chunk_bytes);
    backup->in_flight_max += backup->in_flight_max == 0;
    rb_out_init(&backup->raw, js->budget);
    rb_out_init(&backup->framed, js->budget);
    rb_nuid(js->env, backup->nuid);
    char subject[2 * RB_JS_NAME_MAX];
    int len = snprintf(subject, sizeof(subject), "$JS.SNAPSHOT.ACK.%.*s.%.*s.*.*",
                       RB_S_ARG(stream->name), RB_NUID_LEN, backup->nuid);
    if (!rb_js_transfer_open(transfer, request, out.at, rb_slice_of(subject, (size_t)len),
                             take_ack)) {
        rb_free(js->budget, backup, backup->bytes);
        return NULL;
    }
    return backup;
}

void rb_js_backup_send(struct rb_js_request *request)
{
    struct backup_request doc;
    if (!rb_js_request_read_required(request, &request_type, &doc)) {
        return;
    }
    struct rb_js_stream *stream = rb_js_request_stream(request);
    if (stream == NULL) {
        return;
    }
    if (!rb_subject_valid(doc.deliver_subject) || rb_subject_has_wildcard(doc.deliver_subject) ||
        rb_reserved_target(doc.deliver_subject)) {
        rb_js_answer_code(request, RB_JS_E_DELIVER_SUBJECT, NULL);
        return;
    }
    struct backup *backup = create(request, stream, &doc);
    if (backup == NULL) {
        rb_js_answer_code(request, RB_JS_E_BACKUP, "too many transfers of streams");
        return;
    }
    struct rb_msgstore_state state;
    rb_msgstore_state(stream->store, &state);
    backup->seq = state.first_seq;
    backup->last_seq = state.last_seq;
    const struct rb_js_info_options options = { .cluster = false };
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_out_put(&out, RB_S(",\"config\":"));
    rb_doc_write(&out, &rb_js_stream_config_type, stream->config);
    rb_out_put(&out, RB_S(",\"state\":"));
    rb_js_write_state(&out, stream, &options);
    rb_js_answer_send(request, &out, RB_S(""));
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_CREATE, 0, NULL);
    rb_js_transfer_arm(&backup->transfer, TICK_NS);
}
