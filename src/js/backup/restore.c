/* restore.c - $JS.API.STREAM.RESTORE: creates a stream from its archive.
 *
 *   chunks -> S2 -> archive entries -> stream, messages as commands, consumers
 *     -> the requested configuration
 *
 * During the restore the stream has a subject that no client knows ("_RESTORE_.<nuid>") instead of
 * its own, so that no published message lands between the restored ones; the last step is an update
 * to the real configuration. A restore that fails or is abandoned deletes the stream. A chunk is
 * acknowledged when its entries were read; entries are read while fewer than
 * RB_JS_RESTORE_PENDING_MAX commands wait. The answer to the empty chunk at the archive's end
 * reports errors.
 *
 * An archive of version 1 lists removed messages after all messages (archive_old.h). Before that,
 * limits would remove other messages instead, so the stream is filled without limits. If somebody
 * packed the files again, they are sorted first (archive_sort.h), and the stream is created after
 * the last chunk.
 *
 * In a cluster the stream is made before the first chunk (validate.c), and its leader restores it. Its configuration
 * comes from the meta leader, which also deletes it when the restore fails, or the lead moves (meta/lead.c).
 *
 * restore_entry.c applies the entries. `step` names the event that the restore waits for; commands
 * under way keep the restore in memory even if its account is deleted (rule 2 of request.h).
 */
#include <stdio.h>
#include <string.h>

#include "base/nuid.h"
#include "core/account/account.h"
#include "js/archive/archive_old.h"
#include "js/backup/archive_sort.h"
#include "js/backup/restore_inside.h"
#include "js/leader/leader.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/meta.h"
#include "proto/s2.h"

#define TICK_NS 1000000u
#define LOOK_NS 20000000u /* for a decision of the meta leader */
#define PATIENCE_NS UINT64_C(3000000000)

/* ---- state ---- */

void rb_js_restore_release(struct rb_js_restore *restore)
{
    if (!restore->gone || restore->pending > 0) {
        return;
    }
    rb_js_restore_drop_consumers(restore);
    rb_s2_reader_deinit(&restore->s2);
    rb_archive_reader_deinit(&restore->archive);
    rb_arena_destroy(restore->arena);
    rb_free(restore->js->budget, restore, restore->bytes);
}

/* Removes the restore from the account; its memory is freed with the last command. */
static void leave(struct rb_js_restore *restore)
{
    restore->gone = true;
    rb_msgstore_forget(&restore->wait.wait);
    if (restore->sort != NULL) {
        rb_archive_sort_destroy(restore->sort);
        restore->sort = NULL;
    }
    rb_js_transfer_close(&restore->transfer);
    rb_js_restore_release(restore);
}

void rb_js_restore_later(struct rb_js_restore *restore)
{
    if (!restore->gone && !restore->later) {
        restore->later = true;
        rb_js_transfer_arm(&restore->transfer, TICK_NS);
    }
}

static void dropped(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct rb_js_restore *restore = RB_CONTAINER(change, struct rb_js_restore, change);
    restore->pending--;
    rb_js_restore_release(restore);
}

/* Removes the half-made stream; if a change is under way, changed() does that. */
static void drop_stream(struct rb_js_restore *restore)
{
    struct rb_js_stream *stream = restore->transfer.stream;
    if (stream != NULL && !restore->changing) {
        rb_msgstore_forget(&restore->wait.wait);
        restore->transfer.stream = NULL;
        if (rb_js_in_cluster(restore->js)) {
            stream->refill = RB_JS_REFILL_NONE;
            return;
        }
        restore->change = (struct rb_js_change){ .done = dropped };
        restore->pending++;
        rb_js_stream_delete(stream, &restore->change);
    }
}

/* Ends the restore because its account or stream is deleted. */
static void end_restore(struct rb_js_transfer *transfer)
{
    struct rb_js_restore *restore = RB_CONTAINER(transfer, struct rb_js_restore, transfer);
    if (transfer->stream != NULL) {
        transfer->stream->refill = RB_JS_REFILL_NONE;
    }
    transfer->stream = NULL;
    leave(restore);
}

/* ---- answers ---- */

static void acknowledge(struct rb_js_restore *restore)
{
    struct rb_js_account *account = restore->transfer.account;
    for (uint32_t i = 0; i < restore->reply_count; i++) {
        rb_js_send_body(account, rb_slice_text(restore->replies[i]), RB_S(""));
    }
    restore->reply_count = 0;
}

/* Answers the last chunk, which ends the restore. */
static void answer(struct rb_js_restore *restore)
{
    struct rb_js_account *account = restore->transfer.account;
    struct rb_out out;
    rb_out_init(&out, restore->js->budget);
    rb_json_object(&out);
    rb_json_set_text(&out, "type", "io.nats.jetstream.api.v1.stream_create_response");
    if (restore->error.code != 0) {
        rb_json_key(&out, "error");
        rb_js_error_write(&out, &restore->error);
    } else {
        rb_js_write_info(
            &out, restore->transfer.stream,
            &(struct rb_js_info_options){ .dynamic_metadata = true, .no_domain = true });
    }
    rb_json_object_end(&out);
    acknowledge(restore);
    if (!out.failed && restore->last_reply[0] != '\0') {
        rb_js_send_body(account, rb_slice_text(restore->last_reply), rb_out_slice(&out));
    }
    rb_out_deinit(&out);
    rb_js_transfer_advise(&restore->transfer, RB_JS_RESTORE_COMPLETE, restore->taken_bytes, NULL);
    if (restore->error.code == 0) {
        restore->transfer.stream = NULL; /* the stream is independent of the restore */
    }
    leave(restore);
}

void rb_js_restore_fail(struct rb_js_restore *restore, const char *why)
{
    if (restore->error.code == 0) {
        rb_js_error_set(&restore->error, RB_JS_E_RESTORE, why);
    }
    restore->step = RB_JS_RESTORE_FAILED;
    drop_stream(restore);
    rb_js_restore_later(restore);
}

void rb_js_restore_fail_at(struct rb_js_restore *restore, const char *place, const char *why)
{
    char text[RB_JS_ERROR_TEXT_MAX];
    (void)snprintf(text, sizeof(text), "%s: %s", place, why);
    rb_js_restore_fail(restore, text);
}

/* ---- changes ---- */

static void take_outcome(struct rb_js_restore *restore, struct rb_js_stream *stream,
                         const struct rb_js_outcome *outcome)
{
    if (restore->gone) {
        rb_js_restore_release(restore);
        return;
    }
    if (outcome->error.code == 0) {
        restore->transfer.stream = stream;
    }
    if (outcome->error.code != 0 && restore->step == RB_JS_RESTORE_CONSUMER) {
        rb_js_restore_fail_at(restore, restore->consumer, outcome->error.text);
    } else if (outcome->error.code != 0) {
        rb_js_restore_fail(restore, outcome->error.text);
    } else if (stream == NULL) {
        rb_js_restore_fail(restore, "stream was removed");
    } else if (restore->step == RB_JS_RESTORE_FAILED) {
        drop_stream(restore);
    } else if (restore->step == RB_JS_RESTORE_MAKE || restore->step == RB_JS_RESTORE_UPDATE) {
        rb_js_stream_restoring(stream, restore->step == RB_JS_RESTORE_MAKE);
    }
    rb_js_restore_later(restore);
}

static void changed(struct rb_js_change *change, struct rb_js_stream *stream,
                    const struct rb_js_outcome *outcome)
{
    struct rb_js_restore *restore = RB_CONTAINER(change, struct rb_js_restore, change);
    restore->pending--;
    restore->changing = false;
    take_outcome(restore, stream, outcome);
}

struct rb_js_change *rb_js_restore_change(struct rb_js_restore *restore,
                                          enum rb_js_restore_step step)
{
    restore->step = step;
    restore->changing = true;
    restore->pending++;
    restore->change = (struct rb_js_change){ .done = changed };
    return &restore->change;
}

static void tail_done(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct rb_js_restore *restore = RB_CONTAINER(waiter, struct rb_js_restore, waiter);
    restore->pending--;
    if (restore->gone) {
        rb_js_restore_release(restore);
    } else if (err != RB_OK) {
        rb_js_restore_fail(restore, rb_err_text(err));
    } else {
        rb_js_restore_later(restore);
    }
}

static void on_restore_loaded(struct rb_js_body_wait *wait)
{
    rb_js_restore_later(RB_CONTAINER(wait, struct rb_js_restore, wait));
}

/* ---- going on ---- */

/* The reason why chunks cannot be read. Users may compress archives again with other programs, so
 * the text names those formats. */
static const char *chunks_why(const struct rb_js_restore *restore)
{
    static const struct {
        struct rb_slice begin;
        const char *why;
    } others[] = {
        { { (const uint8_t *)"\x1f\x8b", 2 }, "the archive is compressed with gzip, not with S2" },
        { { (const uint8_t *)"\x28\xb5\x2f\xfd", 4 },
          "the archive is compressed with zstd, not with S2" },
        { { (const uint8_t *)"\xfd"
                             "7zXZ",
            5 },
          "the archive is compressed with xz, not with S2" },
        { { (const uint8_t *)"BZh", 3 }, "the archive is compressed with bzip2, not with S2" },
        { { (const uint8_t *)"NATSARC1", 8 },
          "the archive is not compressed; it has to be an S2 stream" },
        { { (const uint8_t *)"meta.inf", 8 },
          "the archive is not compressed; it has to be an S2 stream" },
    };
    const struct rb_s2_reader *s2 = &restore->s2;
    struct rb_slice begin = rb_slice_of(s2->in + s2->in_at, s2->in_len - s2->in_at);
    for (size_t i = 0; !s2->begun && i < sizeof(others) / sizeof(others[0]); i++) {
        if (rb_slice_starts(begin, others[i].begin)) {
            return others[i].why;
        }
    }
    return s2->why;
}

static void sort_loaded(struct rb_js_body_wait *wait)
{
    rb_js_restore_later(RB_CONTAINER(wait, struct rb_js_restore, sort_wait));
}

static void begin_sorting(struct rb_js_restore *restore)
{
    rb_js_body_wait_init(&restore->sort_wait, sort_loaded);
    restore->sort = rb_archive_sort_create(restore->js, &restore->sort_wait);
    if (restore->sort == NULL) {
        rb_js_restore_fail(restore, "not enough memory");
    }
}

/* Ends sorting when all files have arrived: the archive is then read from the beginning, in the
 * sorted order. */
static void end_sorting(struct rb_js_restore *restore)
{
    const char *why = NULL;
    if (!rb_s2_at_boundary(&restore->s2) || !rb_archive_sort_end(restore->sort, &why)) {
        rb_js_restore_fail(restore, why == NULL ? "unexpected EOF" : why);
        return;
    }
    restore->archive.sorted = true;
    rb_js_restore_later(restore);
}

/* Passes chunks to the sorter. True: more bytes are needed. */
static bool sort_files(struct rb_js_restore *restore)
{
    const char *why = NULL;
    while (rb_archive_sort_ready(restore->sort, &why)) {
        /* Begins with the bytes in the archive's reader, which consumed none of them. */
        struct rb_slice piece = rb_archive_left(&restore->archive);
        bool first = piece.len > 0;
        enum rb_s2_next next = first ? RB_S2_BLOCK : rb_s2_read(&restore->s2, &piece);
        if (next == RB_S2_MORE) {
            return true;
        }
        if (next == RB_S2_BAD) {
            why = chunks_why(restore);
            break;
        }
        if (!rb_archive_sort_put(restore->sort, piece, &why)) {
            break;
        }
        if (first) {
            rb_archive_reader_deinit(&restore->archive);
            rb_archive_reader_init(&restore->archive, restore->js->budget);
        }
    }
    if (why != NULL) {
        rb_js_restore_fail(restore, why);
    } else {
        rb_js_restore_later(restore);
    }
    return false;
}

enum piece_result { PIECE, PIECE_MORE, PIECE_LATER, PIECE_BAD };

/* The next bytes of the archive. */
static enum piece_result next_piece(struct rb_js_restore *restore, struct rb_slice *ret_piece,
                                    const char **ret_why)
{
    if (restore->sort == NULL) {
        enum rb_s2_next next = rb_s2_read(&restore->s2, ret_piece);
        *ret_why = next == RB_S2_BAD ? chunks_why(restore) : NULL;
        return next == RB_S2_BLOCK ? PIECE : next == RB_S2_MORE ? PIECE_MORE : PIECE_BAD;
    }
    switch (rb_archive_sort_next(restore->sort, ret_piece)) {
    case RB_ARCHIVE_SORT_PIECE:
        return PIECE;
    case RB_ARCHIVE_SORT_END:
        return PIECE_MORE;
    case RB_ARCHIVE_SORT_WAIT:
        return PIECE_LATER;
    case RB_ARCHIVE_SORT_BAD:
        break;
    }
    *ret_why = "its files were not read back from the disk";
    return PIECE_BAD;
}

/* Reads entries while there are bytes and room; true: more bytes are needed. */
static bool read_entries(struct rb_js_restore *restore)
{
    if (restore->sort != NULL && !restore->archive.sorted) {
        return sort_files(restore);
    }
    while (restore->step == RB_JS_RESTORE_CHUNKS && restore->pending < RB_JS_RESTORE_PENDING_MAX) {
        struct rb_archive_entry entry;
        struct rb_slice block;
        if (!rb_js_restore_remove_gone(restore)) {
            return false;
        }
        switch (rb_archive_read(&restore->archive, &entry)) {
        case RB_ARCHIVE_ENTRY:
            if (!rb_js_restore_take(restore, &entry)) {
                return false;
            }
            continue;
        case RB_ARCHIVE_BAD:
            rb_js_restore_fail(restore, restore->archive.why);
            return false;
        case RB_ARCHIVE_SORT:
            begin_sorting(restore);
            return restore->sort != NULL && sort_files(restore);
        case RB_ARCHIVE_END:
        case RB_ARCHIVE_MORE:
            break;
        }
        const char *why = NULL;
        switch (next_piece(restore, &block, &why)) {
        case PIECE:
            if (!rb_archive_feed(&restore->archive, block)) {
                rb_js_restore_fail(restore, "not enough memory");
                return false;
            }
            break;
        case PIECE_BAD:
            rb_js_restore_fail(restore, why);
            return false;
        case PIECE_LATER:
            return false;
        case PIECE_MORE:
            return true;
        }
    }
    return false;
}

/* Ends the messages of a complete archive; sequences after the last message are used up, too. */
static void finish_messages(struct rb_js_restore *restore)
{
    if (!restore->archive.ended || !rb_s2_at_boundary(&restore->s2)) {
        rb_js_restore_fail(restore, restore->taken_bytes == 0 ? "EOF" : "unexpected EOF");
        return;
    }
    restore->step = RB_JS_RESTORE_TAIL;
    if (restore->state_last_seq > restore->last_seq) {
        const struct rb_command command = {
            .type = RB_COMMAND_SKIP,
            .skip = { .time_ns = restore->state_last_ns, .seq = restore->state_last_seq },
        };
        restore->waiter.done = tail_done;
        restore->pending++;
        enum rb_err err =
            rb_js_stream_propose(restore->transfer.stream, &command, &restore->waiter);
        if (err != RB_OK) {
            restore->pending--;
            rb_js_restore_fail(restore, rb_err_text(err));
        }
    }
}

/* Checks a stream from an old archive after all commands: true if max_bytes displaced no message in
 * favour of one that the archive lists as removed. */
static bool fits(const struct rb_js_restore *restore)
{
    const struct rb_archive_old *old = restore->archive.old;
    struct rb_msgstore_state state;
    rb_msgstore_state(restore->transfer.stream->store, &state);
    return old == NULL || !old->indexed || restore->transfer.stream->config->max_bytes <= 0 ||
           state.messages >= old->index.messages;
}

static void look_again(struct rb_js_restore *restore)
{
    restore->later = true;
    rb_js_transfer_arm(&restore->transfer, LOOK_NS);
}

/* In a cluster: the meta leader has yet to delete the stream, whose name the client may want to use again. */
static bool is_left(const struct rb_js_restore *restore)
{
    const struct rb_js_transfer *transfer = &restore->transfer;
    return rb_js_in_cluster(restore->js) &&
           rb_js_assignment_find(transfer->account, transfer->name) != NULL &&
           restore->js->now_ns < restore->chunk_ns + PATIENCE_NS;
}

/* In a cluster: the meta leader is told, and the stream gets its configuration. */
static void wait_for_config(struct rb_js_restore *restore)
{
    struct rb_js_stream *stream = restore->transfer.stream;
    if (restore->step != RB_JS_RESTORE_UPDATE) {
        restore->step = RB_JS_RESTORE_UPDATE;
        stream->refill = RB_JS_REFILL_DONE;
        rb_js_stream_ends_restore(stream);
    }
    if (rb_doc_equal(&rb_js_stream_config_type, stream->config, restore->config)) {
        stream->refill = RB_JS_REFILL_NONE;
        rb_js_stream_restoring(stream, false);
        answer(restore);
    } else {
        look_again(restore);
    }
}

static void continue_restore(struct rb_js_restore *restore)
{
    if (restore->changing) {
        return; /* changed() continues */
    }
    if (restore->step == RB_JS_RESTORE_MAKE) {
        restore->step = RB_JS_RESTORE_CHUNKS;
    } else if (restore->step == RB_JS_RESTORE_CONSUMER) {
        restore->step = RB_JS_RESTORE_TAIL;
    }
    if (restore->step == RB_JS_RESTORE_CHUNKS && read_entries(restore)) {
        acknowledge(restore);
        if (restore->ending && restore->sort != NULL && !restore->archive.sorted) {
            end_sorting(restore);
        } else if (restore->ending) {
            finish_messages(restore);
        }
    }
    if (restore->step == RB_JS_RESTORE_TAIL && restore->pending == 0 && !restore->counted) {
        restore->counted = true;
        if (!fits(restore)) {
            rb_js_restore_fail(
                restore, "max_bytes is too small for the archive with what was removed in it");
        }
    }
    if (restore->step == RB_JS_RESTORE_TAIL && restore->pending == 0 &&
        !rb_js_restore_next_consumer(restore)) {
        if (rb_js_in_cluster(restore->js)) {
            wait_for_config(restore);
            return;
        }
        rb_js_stream_restored(restore->transfer.stream, restore->config,
                              rb_js_restore_change(restore, RB_JS_RESTORE_UPDATE));
        return;
    }
    if (restore->step == RB_JS_RESTORE_UPDATE && rb_js_in_cluster(restore->js)) {
        wait_for_config(restore);
    } else if (restore->step == RB_JS_RESTORE_UPDATE && !restore->changing) {
        answer(restore);
    } else if (restore->step == RB_JS_RESTORE_FAILED) {
        acknowledge(restore);
        if (restore->ending && is_left(restore)) {
            look_again(restore);
        } else if (restore->ending) {
            answer(restore);
        }
    }
}

static void on_restore_timer(struct rb_js_api_timed *timed)
{
    struct rb_js_restore *restore = RB_CONTAINER(timed, struct rb_js_restore, transfer.timed);
    struct rb_js_transfer *transfer = &restore->transfer;
    struct rb_js *js = restore->js;
    if (restore->later) {
        restore->later = false;
        rb_js_transfer_arm(transfer, RB_JS_TRANSFER_IDLE_NS);
        continue_restore(restore);
    } else if (!restore->ending && restore->pending == 0 &&
               js->now_ns - restore->chunk_ns >= RB_JS_TRANSFER_IDLE_NS) {
        drop_stream(restore); /* the client stopped sending */
        rb_js_transfer_advise(transfer, RB_JS_RESTORE_COMPLETE, restore->taken_bytes, NULL);
        leave(restore);
    } else {
        rb_js_transfer_arm(transfer, RB_JS_TRANSFER_IDLE_NS);
    }
}

static void note_reply(char out[RB_JS_RESTORE_REPLY_MAX], struct rb_slice reply)
{
    memcpy(out, reply.ptr, reply.len);
    out[reply.len] = '\0';
}

static bool take_chunk(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    struct rb_js_transfer *transfer = ctx;
    struct rb_js_restore *restore = RB_CONTAINER(transfer, struct rb_js_restore, transfer);
    struct rb_slice chunk = rb_msg_body(msg);
    if (restore->ending || msg->reply.len >= RB_JS_RESTORE_REPLY_MAX) {
        return true;
    }
    restore->chunk_ns = restore->js->now_ns;
    restore->taken_bytes += chunk.len;
    if (chunk.len == 0) {
        restore->ending = true;
        if (msg->reply.len > 0) {
            note_reply(restore->last_reply, msg->reply);
        }
    } else if (restore->step != RB_JS_RESTORE_FAILED) {
        enum rb_err err = rb_s2_feed(&restore->s2, chunk);
        if (err != RB_OK) {
            rb_js_restore_fail(restore, err == RB_ERR_FULL ? "chunks were not waited for"
                                                           : rb_err_text(err));
        }
    }
    if (chunk.len > 0 && msg->reply.len > 0) {
        if (restore->reply_count == RB_JS_RESTORE_REPLIES_MAX) {
            rb_js_restore_fail(restore, "chunks were not waited for");
        } else {
            note_reply(restore->replies[restore->reply_count++], msg->reply);
        }
    }
    rb_js_restore_later(restore);
    return true;
}

/* ---- requests ---- */

/* Creates the restore, which takes over the request's arena. */
static struct rb_js_restore *create_restore(struct rb_js_request *request,
                                            const struct rb_js_stream_config *config)
{
    struct rb_js *js = request->js;
    size_t extra = request->name.len + request->client.len;
    struct rb_js_restore *restore = rb_alloc(js->budget, sizeof(*restore) + extra);
    if (restore == NULL) {
        return NULL;
    }
    struct rb_js_transfer *transfer = &restore->transfer;
    restore->bytes = sizeof(*restore) + extra;
    restore->js = js;
    restore->config = config;
    restore->denies_letters = request->denies_letters;
    transfer->end = end_restore;
    transfer->timed.fired = on_restore_timer;
    restore->chunk_ns = js->now_ns;
    rb_js_body_wait_init(&restore->wait, on_restore_loaded);
    rb_list_init(&restore->consumers);
    rb_s2_reader_init(&restore->s2, js->budget);
    rb_archive_reader_init(&restore->archive, js->budget);
    rb_nuid(js->env, restore->nuid);
    char subject[2 * RB_JS_NAME_MAX];
    int len = snprintf(subject, sizeof(subject), "$JS.SNAPSHOT.RESTORE.%.*s.%.*s",
                       RB_S_ARG(request->name), RB_NUID_LEN, restore->nuid);
    if (!rb_js_transfer_open(transfer, request, (uint8_t *)(restore + 1),
                             rb_slice_of(subject, (size_t)len), take_chunk)) {
        rb_free(js->budget, restore, restore->bytes);
        return NULL;
    }
    restore->arena = request->arena;
    request->arena = NULL;
    return restore;
}

/* `stream`: where the messages go; NULL: it is made with the first entry. */
static void begin(struct rb_js_request *request, const struct rb_js_stream_config *config,
                  struct rb_js_stream *stream)
{
    struct rb_js_restore *restore = create_restore(request, config);
    if (restore == NULL) {
        rb_js_answer_code(request, RB_JS_E_RESTORE, "too many transfers of streams");
        return;
    }
    if (stream != NULL) {
        restore->transfer.stream = stream;
        stream->refill = RB_JS_REFILL_RUNS;
        rb_js_stream_restoring(stream, true);
    }
    rb_js_transfer_advise(&restore->transfer, RB_JS_RESTORE_CREATE, 0, NULL);
    if (stream != NULL) { /* these advisories have waited for that one */
        rb_js_advise_stream(stream, "create");
        request->js->api.lead_changed(stream, NULL, true);
    }
    rb_js_transfer_arm(&restore->transfer, RB_JS_TRANSFER_IDLE_NS);
    struct rb_out out;
    rb_js_answer_begin(request, &out);
    char subject[RB_JS_NAME_MAX + 64];
    (void)snprintf(subject, sizeof(subject), "$JS.SNAPSHOT.RESTORE.%.*s.%.*s",
                   RB_S_ARG(request->name), RB_NUID_LEN, restore->nuid);
    rb_json_set_text(&out, "deliver_subject", subject);
    rb_js_answer_send(request, &out, RB_S(""));
}

void rb_js_restore_begin(struct rb_js_request *request, const struct rb_js_stream_config *config)
{
    begin(request, config, NULL);
}

void rb_js_restore_here(struct rb_js_request *request, struct rb_js_stream *stream)
{
    const struct rb_js_assignment *assignment =
        rb_js_assignment_find(request->account, stream->name);
    struct rb_arena *arena = rb_js_request_arena(request);
    if (arena == NULL) {
        return;
    }
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    if (config == NULL || assignment == NULL || assignment->doc->restored == NULL ||
        !rb_doc_copy(arena, &rb_js_stream_config_type, assignment->doc->restored, config)) {
        rb_js_answer_code(request, RB_JS_E_RESOURCES, NULL);
        return;
    }
    begin(request, config, stream);
}
