/* recall.c - the leader brings the messages of a stream without a local limit back from the bucket.
 *
 * It sends all that objects have through the log, oldest first, since it does not know what other replicas have
 * evicted. So no replica needs the bucket for that, and the objects may go as soon as the last part is committed.
 * A stream that only keeps a backup goes on uploading. So a last part without messages says that all later ones stay.
 */
#include "js/remote/remote_inside.h"

#include <inttypes.h>

#define PART_BYTES (128u << 10)
#define PENDING_BYTES (4u << 20)
#define PARTS_MAX 8u /* in a turn */

bool rb_js_remote_fits_back(const struct rb_js_stream *stream, struct rb_js_error *error)
{
    const uint64_t bytes = stream->usage.evicted_bytes, room = rb_js_local_room(stream);
    return bytes <= room ||
           rb_js_error_format(error, RB_JS_E_STREAM_UPDATE,
                              "insufficient storage resources to bring back %" PRIu64
                              " bytes from object storage: %" PRIu64
                              " are available on server %.*s",
                              bytes, room, RB_S_ARG(js_of(stream)->settings->server_name));
}

/* Reads the messages behind *through_seq, and moves that on. RB_ERR_MISSING: those were the last. */
static enum rb_err read_part(struct rb_js_uploader *uploader, struct rb_out *records,
                             uint64_t *through_seq, uint32_t *ret_count)
{
    struct rb_js_stream *const stream = uploader->stream;
    const uint64_t last_seq = rb_js_uploaded_seq(objects_of(stream));
    for (*ret_count = 0; records->len < PART_BYTES && !records->failed; (*ret_count)++) {
        struct rb_message message;
        const uint64_t seq = rb_msgstore_next(stream->store, *through_seq + 1);
        if (seq == 0 || seq > last_seq) {
            *through_seq = last_seq;
            return RB_ERR_MISSING;
        }
        const enum rb_err err =
            rb_msgstore_get(stream->store, seq, &uploader->recall_wait, &message);
        if (err != RB_OK && err != RB_ERR_BUSY) {
            rb_js_trouble_set(stream, RB_JS_TROUBLE_RECALL,
                              "its messages cannot come back from object storage, since message "
                              "%" PRIu64 " is damaged: repair its object, or remove it",
                              seq);
        }
        if (err != RB_OK) {
            return RB_ERR_BUSY;
        }
        if (records->len > 0 && rb_js_record_bytes(&message) > PART_BYTES) {
            break; /* the log's records have a limit */
        }
        rb_js_record_put(records, &message);
        *through_seq = seq;
    }
    return RB_OK;
}

/* False: it has to wait. */
static bool recall_part(struct rb_js_uploader *uploader, struct rb_out *records)
{
    struct rb_js_stream *const stream = uploader->stream;
    struct rb_command command = { .type = RB_COMMAND_RECALL,
                                  .recall = { uploader->recall_seq, uploader->recall_seq } };
    uint32_t count;
    records->len = 0;
    const enum rb_err err = read_part(uploader, records, &command.recall.through_seq, &count);
    command.recall.records = rb_out_slice(records);
    if (records->failed || command.recall.through_seq == uploader->recall_seq) {
        return false;
    }
    if (records->len > rb_js_local_room(stream)) {
        if (stream->group.pending_count == 0) {
            rb_js_trouble_set(
                stream, RB_JS_TROUBLE_RECALL,
                "its messages cannot come back from object storage for lack of space");
        }
        return false;
    }
    if (rb_js_stream_propose(stream, &command, NULL) != RB_OK) {
        return false;
    }
    rb_js_trouble_clear(stream, RB_JS_TROUBLE_RECALL);
    rb_js_space_use(js_of(stream), count, records->len);
    uploader->recall_seq = command.recall.through_seq;
    uploader->recall_index = rb_js_group_newest(&stream->group);
    return err == RB_OK;
}

/* A checkpoint has the sequence only once the stream has a history. No change of the configuration may be on its way, since
 * replicas could evict under that. */
static void end_recalls(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_command command = { .type = RB_COMMAND_RECALL,
                                        .recall = { uploader->recall_seq, UINT64_MAX } };
    if (stream->local.backup && !rb_js_offloads(&stream->local) &&
        uploader->recall_seq != UINT64_MAX && objects_of(stream)->history != 0 &&
        stream->next_config == stream->config &&
        rb_js_stream_propose(stream, &command, nullptr) == RB_OK) {
        uploader->recall_seq = UINT64_MAX;
        uploader->recall_index = rb_js_group_newest(&stream->group);
    }
}

bool rb_js_recall_step(struct rb_js_uploader *uploader)
{
    struct rb_js_stream *const stream = uploader->stream;
    const struct rb_js_objects *const objects = objects_of(stream);
    if (is_settled(stream, uploader->recall_index)) {
        uploader->recall_seq = objects->recalled_seq;
    }
    if (rb_js_offloads(&stream->local) || uploader->recall_seq >= rb_js_uploaded_seq(objects)) {
        rb_js_trouble_clear(stream, RB_JS_TROUBLE_RECALL);
        end_recalls(uploader);
        return false;
    }
    struct rb_out records = { .budget = js_of(stream)->budget };
    bool goes_on = !uploader->recall_wait.waiting;
    for (uint32_t i = 0; i < PARTS_MAX && goes_on; i++) {
        goes_on = stream->group.pending_bytes < PENDING_BYTES && recall_part(uploader, &records);
    }
    rb_out_deinit(&records);
    return goes_on;
}
