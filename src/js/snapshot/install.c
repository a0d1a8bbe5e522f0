/* install.c - reads each message of a snapshot, since the replica that sent it may have damage that nobody has
 * found yet, and the tables of its state. Damaged messages come from the old store and the entries behind it,
 * and are durable in the copy before those go. Then the stream switches to it, in one turn:
 *
 *   the log: "this directory is to be removed", "that one has the store" --> the group moves there --> the
 *   stream has the new store and its state --> durable: the old files are removed
 *
 * The records are before those of the group in the log, and each of them leaves the stream with one whole
 * store. If a crash leaves only the first ones, the group finds that its log and the store don't meet, and
 * returns as a learner (replica_open.c).
 */
#include "ringbus/msgmend.h"

#include <string.h>

#include "js/snapshot/difference.h"
#include "js/state/tables.h"

/* Per turn, below a millisecond. */
#define READS_MAX 1024u
#define READ_BYTES_MAX (1u << 20)

static bool is_quiet(const struct rb_js_stream *stream)
{
    const struct rb_js_life *const life = stream->life;
    return !rb_js_group_blocked(&stream->group) && stream->role == RB_JS_FOLLOWING &&
           life->changing == NULL && !rb_js_stream_saves(stream);
}

struct rb_slice rb_js_receiving_blob(const struct rb_js_receiving *receiving)
{
    struct rb_slice blob =
        rb_slice_of(receiving->difference.bytes.bytes, receiving->difference.blob_bytes);
    if (!receiving->has_spare) {
        (void)rb_msgstore_restored(receiving->store, &blob);
    }
    return blob;
}

static void log_switch(const struct rb_js_receiving *receiving)
{
    const struct rb_js *const js = receiving->js;
    if (receiving->has_spare) {
        rb_log_inf(js->text_log,
                   RB_JS_STREAM_TEXT " keeps its own copy: %llu messages removed, %llu added",
                   RB_JS_STREAM_ARGS(receiving->stream),
                   (unsigned long long)receiving->difference.removed_count,
                   (unsigned long long)receiving->difference.appended_count);
        return;
    }
    rb_log_inf(
        js->text_log,
        RB_JS_STREAM_TEXT " has its snapshot, %llu MiB in %llu s, and goes on after change %llu",
        RB_JS_STREAM_ARGS(receiving->stream), (unsigned long long)(receiving->received_bytes >> 20),
        (unsigned long long)((js->now_ns - receiving->begun_ns) / UINT64_C(1000000000)),
        (unsigned long long)receiving->point.index);
}

static void switch_store(struct rb_js_receiving *receiving)
{
    struct rb_js *js = receiving->js;
    struct rb_js_stream *stream = receiving->stream;
    struct rb_msgstore *old;
    struct rb_msgstore *store = receiving->store;
    const struct rb_slice blob = rb_js_receiving_blob(receiving);
    uint64_t from = rb_js_stream_files(stream);
    rb_js_sendings_end(stream);
    rb_js_repair_forget(stream);
    receiving->store = NULL;
    receiving->marked = receiving->loads = false;
    enum rb_err err = rb_js_stream_replace(stream, store, receiving->id, blob, &old);
    rb_js_files_unmark(js, receiving->id);
    rb_js_store_leave(js, stream->group.options.id, from, old);
    rb_js_snapshots_damaged(stream); /* texts that only other replicas have */
    if (stream->account->hidden) {
        js->api.rebuild_meta(js);
    }
    stream->life->snapshot_ns = js->now_ns;
    stream->usage.no_room_until_ns = 0;
    stream->life->snapshot_repaired = receiving->repaired;
    if (err == RB_OK) {
        log_switch(receiving);
    }
    receiving->state = RECEIVING_ENDS;
}

void rb_js_install_drop(struct rb_js_receiving *receiving)
{
    if (receiving->loads) {
        receiving->loads = false;
        rb_js_tables_drop(receiving->stream);
    }
}

/* RB_ERR_BUSY until the tables are read. */
static enum rb_err load(struct rb_js_receiving *receiving)
{
    if (!receiving->loads) {
        enum rb_err err =
            rb_js_stream_load_begin(receiving->stream, rb_js_receiving_blob(receiving));
        if (err != RB_OK) {
            return err;
        }
        receiving->loads = true;
    }
    return rb_js_tables_state(receiving->stream);
}

bool rb_js_install_step(struct rb_js_receiving *receiving)
{
    struct rb_js *js = receiving->js;
    struct rb_js_stream *stream = receiving->stream;
    uint64_t group = stream->group.options.id;
    enum rb_err err = load(receiving);
    if (err != RB_OK && err != RB_ERR_BUSY) {
        rb_js_receiving_end(receiving, rb_err_text(err));
        return true;
    }
    if (err != RB_OK || !is_quiet(stream)) {
        return false;
    }
    err = rb_js_replica_restorable(&stream->group, &receiving->point);
    if (err == RB_ERR_STALE) {
        rb_js_receiving_end(receiving,
                            NULL); /* entries were faster, or its log has gone on without it */
        return true;
    }
    if (err != RB_OK ||
        rb_js_store_move(js, group, rb_js_stream_files(stream), receiving->id) != RB_OK) {
        return false;
    }
    rb_js_replica_restore(&stream->group, &receiving->point, &receiving->ends);
    switch_store(receiving);
    return true;
}

/* The copy lacks this text: the stream's present store or its log may have it. False: later. */
static bool repair_copy(struct rb_js_receiving *receiving, uint64_t seq)
{
    struct rb_msgstore *old = receiving->stream->store;
    struct rb_message message;
    rb_msgstore_forget(&receiving->wait);
    if (!rb_js_replica_apply_known(&receiving->stream->group, &receiving->point,
                                   &receiving->ends)) {
        return false;
    }
    receiving->old_wait.reading = RB_READS_ONE;
    enum rb_err err = rb_msgstore_get(old, seq, &receiving->old_wait, &message);
    if (err == RB_ERR_BUSY && rb_msgmend_next(old, seq) != seq) {
        return false;
    }
    rb_msgstore_forget(&receiving->old_wait);
    if (err == RB_OK) {
        err = rb_msgmend_put(receiving->store, &message);
    }
    if (err == RB_ERR_FULL || err == RB_ERR_MEMORY) {
        return false;
    }
    if (err == RB_OK) {
        const uint64_t first_seq = receiving->repaired.first_seq;
        receiving->repaired = (struct rb_js_seq_range){ first_seq == 0 ? seq : first_seq, seq };
        receiving->mended_ns = receiving->js->now_ns;
    } else {
        rb_msgmend_give_up(receiving->store,
                           seq); /* until the switch, or it would hold up the others */
    }
    return true;
}

bool rb_js_save_step(struct rb_js_receiving *receiving)
{
    if (receiving->saving) {
        return false;
    }
    receiving->saving = rb_msgmend_save(receiving->store) == RB_OK;
    if (!receiving->saving && receiving->js->now_ns > receiving->mended_ns + LOOK_NS) {
        rb_js_receiving_end(receiving, "its repairs cannot be written");
        return true;
    }
    return receiving->saving;
}

bool rb_js_read_step(struct rb_js_receiving *receiving)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < READS_MAX && bytes < READ_BYTES_MAX; i++) {
        struct rb_message message = { 0 };
        uint64_t seq = rb_msgremote_next_local(receiving->store, receiving->read_seq + 1);
        if (seq == 0 || seq > receiving->read_last_seq) {
            receiving->state = receiving->mended_ns != 0 ? RECEIVING_SAVES : RECEIVING_SWITCHES;
            return true;
        }
        enum rb_err err = rb_msgstore_get(receiving->store, seq, &receiving->wait, &message);
        if (err == RB_ERR_BUSY &&
            (rb_msgmend_next(receiving->store, seq) != seq || !repair_copy(receiving, seq))) {
            return false;
        }
        bytes += message.payload.len;
        receiving->read_seq = seq;
    }
    return true;
}

/* A large copy is read only if the replica gives up messages for it. If the log has overtaken the last one, only the
 * part that needed repairs is read again: the sender does not know of its damage, and sends it once more. */
static struct rb_js_seq_range range_to_read(const struct rb_js_receiving *receiving)
{
    const struct rb_js_stream *stream = receiving->stream;
    if (receiving->bytes > READ_FIRST_BYTES &&
        (stream->group.last == 0 || rb_js_receiving_hurries(receiving))) {
        return stream->life->snapshot_repaired;
    }
    return (struct rb_js_seq_range){ 1, UINT64_MAX };
}

/* Its rename is durable, so its former directory cannot come back. */
static void spare_opened(struct rb_js_receiving *receiving, enum rb_err err)
{
    rb_js_files_unmark(receiving->js, receiving->difference.spare_id);
    receiving->difference.spare_id = 0;
    if (err != RB_OK || rb_msgstore_lacks(receiving->store)) {
        rb_js_receiving_end(receiving, rb_err_text(err == RB_OK ? RB_ERR_CORRUPT : err));
    } else {
        rb_js_difference_begin(receiving);
    }
}

static void opened(struct rb_js_receiving *receiving, enum rb_err err)
{
    struct rb_slice blob;
    if (receiving->state != RECEIVING_OPENS) {
        return;
    }
    if (receiving->has_spare) {
        spare_opened(receiving, err);
        return;
    }
    if (err == RB_OK && (rb_msgstore_lacks(receiving->store) ||
                         rb_msgstore_restored(receiving->store, &blob) != receiving->point.index)) {
        err = RB_ERR_CORRUPT;
    }
    const struct rb_js_seq_range range = range_to_read(receiving);
    receiving->read_seq = range.first_seq == 0 ? 0 : range.first_seq - 1;
    receiving->read_last_seq = range.last_seq;
    receiving->state = RECEIVING_READS;
    if (err != RB_OK) {
        rb_js_receiving_end(receiving, rb_err_text(err));
    } else {
        rb_msgmend_offer(receiving->store, true);
    }
}

void rb_js_snapshots_opened(struct rb_js *js, struct rb_js_receiving *receiving,
                            const struct rb_msgstore_event *event)
{
    switch (event->kind) {
    case RB_MSGSTORE_OPENED:
        opened(receiving, event->err);
        break;
    case RB_MSGSTORE_CHECKPOINTED:
        if (receiving->state == RECEIVING_SAVES && event->err == RB_OK) {
            receiving->state = RECEIVING_SWITCHES;
        } else if (receiving->state == RECEIVING_WRITES && event->err == RB_OK) {
            receiving->saving = false;
        } else if (receiving->state == RECEIVING_SAVES || receiving->state == RECEIVING_WRITES) {
            rb_js_receiving_end(receiving, rb_err_text(event->err));
        }
        break;
    case RB_MSGSTORE_DAMAGED:
        rb_log_wrn(js->text_log, "JetStream: a snapshot is damaged: %s", event->text);
        break;
    case RB_MSGSTORE_CLOSED:
        receiving->store = NULL;
        if (receiving->marked) {
            rb_js_files_unmark(js, receiving->id);
            receiving->marked = false;
        }
        break;
    case RB_MSGSTORE_LOST:
        rb_js_receiving_end(receiving, "its index is damaged");
        break;
    default:
        break;
    }
}
