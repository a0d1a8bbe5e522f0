/* backup.c - $JS.API.STREAM.SNAPSHOT: a stream's archive, sent in chunks that the receiver
 * acknowledges.
 *
 *   WAIT (somebody must listen) -> MAKES -> TAIL -> gone
 *
 * The archive (archiver.h) is created while it is sent, and does not grow while the window is full.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/nuid.h"
#include "core/account/account.h"
#include "js/backup/archiver.h"
#include "js/backup/transfer_inside.h"
#include "js/leader/leader.h"
#include "proto/reserved.h"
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
static const struct rb_doc_field backup_request_fields[] = {
    { "deliver_subject", RB_DOC_STRING, 0, AT(deliver_subject) },
    { "no_consumers", RB_DOC_BOOL, 0, AT(no_consumers) },
    { "chunk_size", RB_DOC_INT, 0, AT(chunk_size) },
    { "window_size", RB_DOC_INT, 0, AT(window_size) },
    { "jsck", RB_DOC_BOOL, 0, AT(jsck) }, /* every body's checksum is checked anyway */
};
static const struct rb_doc_type backup_request_type =
    RB_DOC_TYPE("JSApiStreamSnapshotRequest", struct backup_request, backup_request_fields);

enum backup_phase { PHASE_WAIT, PHASE_MAKES, PHASE_TAIL };

struct backup {
    struct rb_js_transfer transfer;
    struct rb_js_body_wait wait;
    enum backup_phase phase;
    struct rb_slice deliver; /* allocated behind the struct */
    char nuid[RB_NUID_LEN];
    size_t chunk_bytes;
    uint32_t in_flight, in_flight_max, chunk_index, tries;
    bool later;
    uint64_t progress_ns; /* when the last ack arrived or the last chunk was sent */
    struct rb_js_archiver archiver;
    size_t framed_at;
    size_t bytes; /* of this allocation */
};

static void finish(struct backup *backup)
{
    struct rb_budget *budget = backup->transfer.account->js->budget;
    rb_msgstore_forget(&backup->wait.wait);
    rb_js_transfer_close(&backup->transfer);
    rb_js_archiver_deinit(&backup->archiver);
    rb_free(budget, backup, backup->bytes);
}

/* `line`: a status and its text. */
static void give_up(struct backup *backup, const char *line)
{
    struct rb_js_account *account = backup->transfer.account;
    rb_js_send_status(account, backup->deliver, RB_S(""), rb_slice_text(line), RB_S(""));
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_COMPLETE, 0, strchr(line, ' ') + 1);
    finish(backup);
}

static void end_backup(struct rb_js_transfer *transfer)
{
    give_up(RB_CONTAINER(transfer, struct backup, transfer), "500 stream is gone");
}

/* ---- what is sent ---- */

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
                     rb_slice_of(backup->archiver.framed.bytes + backup->framed_at, len));
    backup->framed_at += len;
    backup->progress_ns = account->js->now_ns;
}

/* Sends whole chunks while the window has room; true: there is room left. */
static bool send_chunks(struct backup *backup)
{
    struct rb_out *framed = &backup->archiver.framed;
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

/* Clients take any other status for a failure, so a header says what is missing. */
static void end_with_gaps(struct backup *backup)
{
    struct rb_js_account *const account = backup->transfer.account;
    char list[RB_JS_LEFT_OUT_TEXT_MAX], text[sizeof(list) + 32];
    (void)rb_js_left_out_text(&backup->archiver.left_out, list);
    rb_log_wrn(account->js->text_log, RB_JS_STREAM_TEXT ": its backup leaves out %s",
               RB_JS_STREAM_ARGS(backup->transfer.stream), list);
    rb_js_leader_note_backup(backup->transfer.stream, rb_slice_text(list));
    (void)snprintf(text, sizeof(text), "Ringbus-Left-Out: %s\r\n", list);
    rb_js_send_status(account, backup->deliver, RB_S(""), RB_S("204"), rb_slice_text(text));
    (void)snprintf(text, sizeof(text), "left out %s", list);
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_COMPLETE, 0, text);
    finish(backup);
}

/* Sends the last, short chunk, which is not acknowledged, then an empty message. That has no status
 * if the archive fits into the short chunk. */
static void send_tail(struct backup *backup)
{
    struct rb_js_account *account = backup->transfer.account;
    bool only = backup->chunk_index == 0;
    if (backup->archiver.framed.len > 0) {
        send_chunk(backup, backup->archiver.framed.len, false);
    }
    if (backup->archiver.left_out.count > 0) {
        end_with_gaps(backup);
        return;
    }
    rb_js_leader_note_backup(backup->transfer.stream, RB_S(""));
    if (only) {
        rb_js_send_body(account, backup->deliver, RB_S(""));
    } else {
        rb_js_send_status(account, backup->deliver, RB_S(""), RB_S("204"), RB_S(""));
    }
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_COMPLETE, 0, NULL);
    finish(backup);
}

/* ---- going on ---- */

static void continue_backup(struct backup *backup)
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
        switch (rb_js_archiver_make(&backup->archiver, backup->chunk_bytes, &backup->wait.wait)) {
        case RB_JS_ARCHIVED_ALL:
            backup->phase = PHASE_TAIL;
            break;
        case RB_JS_ARCHIVED_WAITS:
            return;
        case RB_JS_ARCHIVED_NO_MEMORY:
            give_up(backup, "500 not enough memory");
            return;
        case RB_JS_ARCHIVED_LOST:
            give_up(backup, "500 index is damaged");
            return;
        case RB_JS_ARCHIVED_OUTRUN:
            give_up(backup, "500 messages were replaced before they were saved");
            return;
        case RB_JS_ARCHIVED_SOME:
            break;
        }
        const size_t made_bytes = backup->archiver.framed.len;
        done += made_bytes < backup->chunk_bytes ? RB_JS_TRANSFER_TURN_BYTES / 4 : made_bytes;
    }
    rb_js_transfer_arm(&backup->transfer, RB_JS_TRANSFER_IDLE_NS);
}

static void on_backup_loaded(struct rb_js_body_wait *wait)
{
    continue_backup(RB_CONTAINER(wait, struct backup, wait));
}

static void start(struct backup *backup)
{
    backup->phase = PHASE_MAKES;
    continue_backup(backup);
}

static void on_backup_timer(struct rb_js_api_timed *timed)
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
        continue_backup(backup);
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

static struct backup *create_backup(struct rb_js_request *request, struct rb_js_stream *stream,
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
    transfer->end = end_backup;
    transfer->timed.fired = on_backup_timer;

    rb_js_body_wait_init(&backup->wait, on_backup_loaded);
    backup->chunk_bytes = (size_t)between(doc->chunk_size, CHUNK_DEFAULT, CHUNK_MIN, CHUNK_MAX);
    int64_t window = between(doc->window_size, WINDOW_DEFAULT, WINDOW_MIN, WINDOW_MAX);
    backup->in_flight_max = (uint32_t)((uint64_t)window / backup->chunk_bytes);
    backup->in_flight_max += backup->in_flight_max == 0;
    rb_nuid(js->env, backup->nuid);
    char subject[2 * RB_JS_NAME_MAX];
    int len = snprintf(subject, sizeof(subject), "$JS.SNAPSHOT.ACK.%.*s.%.*s.*.*",
                       RB_S_ARG(stream->name), RB_NUID_LEN, backup->nuid);
    if (!rb_js_transfer_open(transfer, request, out.at, rb_slice_of(subject, (size_t)len),
                             take_ack)) {
        rb_free(js->budget, backup, backup->bytes);
        return NULL;
    }
    rb_js_archiver_init(&backup->archiver, stream, doc->no_consumers);
    return backup;
}

void rb_js_backup_send(struct rb_js_request *request)
{
    struct backup_request doc;
    if (!rb_js_request_read_required(request, &backup_request_type, &doc)) {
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
    struct backup *backup = create_backup(request, stream, &doc);
    if (backup == NULL) {
        rb_js_answer_code(request, RB_JS_E_BACKUP, "too many transfers of streams");
        return;
    }

    const struct rb_js_info_options options = { .cluster = false };
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    rb_json_key(&out, "config");
    rb_doc_write(&out, &rb_js_stream_config_type, stream->config);
    rb_json_key(&out, "state");
    rb_js_write_state(&out, stream, &options);
    rb_js_answer_send(request, &out, RB_S(""));
    rb_js_transfer_advise(&backup->transfer, RB_JS_BACKUP_CREATE, 0, NULL);
    rb_js_transfer_arm(&backup->transfer, TICK_NS);
}
