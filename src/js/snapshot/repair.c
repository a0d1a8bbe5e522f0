/* repair.c - texts of damaged messages, from replicas that can read them (ringbus/msgmend.h).
 *
 *   the store finds damage --> its stream is in `damaged` --one message after the other--> WANT
 *     --> TEXT: back in the store;  NONE: the next replica;  nobody has it: given up
 *
 * 1. A replica keeps its lead and its vote meanwhile. Readers of the message wait.
 * 2. A message is given up only when every other replica has said that it does not have it.
 * 3. A text: header bytes (4), subject bytes (4), time (8), subject, headers and body. Long ones come in pieces.
 */
#include "ringbus/msgmend.h"

#include <string.h>

#include "js/replica/peers.h"
#include "js/snapshot/inside.h"

#define TEXT_HEAD_BYTES 16u
#define TEXT_BYTES_MAX (TEXT_HEAD_BYTES + RB_MSGSTORE_SUBJECT_MAX + RB_MSGSTORE_BYTES_MAX)
#define AGAIN_NS UINT64_C(25000000)    /* the other replica may have to read it first */
#define TRIES_MAX 40u                  /* then the next one is asked */
#define TRIES_BEGUN_MAX 400u           /* likewise, of one that has sent a part of the text */
#define REPEAT_NS UINT64_C(3000000000) /* a piece that was sent is on its way for so long */

static struct rb_js_stream *stream_of(const struct rb_js_snapshots *snapshots)
{
    const struct rb_list *first = snapshots->damaged.next;
    return first == &snapshots->damaged
               ? NULL
               : RB_CONTAINER(first, struct rb_js_life, damaged_link)->stream;
}

static void free_text(struct rb_js *js)
{
    struct repair *repair = &js->snapshots->repair;
    rb_free(js->budget, repair->text, repair->text_bytes);
    repair->text = NULL;
    repair->text_bytes = repair->text_at = 0;
}

void rb_js_snapshots_damaged(struct rb_js_stream *stream)
{
    struct rb_js_snapshots *snapshots = stream->account->js->snapshots;
    if (snapshots != NULL && stream->group_origin.len > 0 && stream->store != NULL &&
        rb_list_empty(&stream->life->damaged_link)) {
        rb_list_append(&snapshots->damaged, &stream->life->damaged_link);
    }
}

void rb_js_repair_forget(struct rb_js_stream *stream)
{
    struct rb_js *js = stream->account->js;
    if (stream_of(js->snapshots) == stream) {
        free_text(js);
        js->snapshots->repair = (struct repair){ 0 };
    }
    rb_list_remove(&stream->life->damaged_link);
}

/* ---- the replica that has it ---- */

static void tell_text(struct rb_js *js, struct rb_home_id to, struct frame *frame,
                      const struct rb_message *message)
{
    uint8_t head[TEXT_HEAD_BYTES];
    struct rb_writer writer = rb_writer_over(head, sizeof(head));
    rb_write_u32(&writer, message->header_len);
    rb_write_u32(&writer, (uint32_t)message->subject.len);
    rb_write_u64(&writer, message->time_ns);
    const struct rb_slice parts[] = { rb_slice_of(head, sizeof(head)), message->subject,
                                      message->payload };
    size_t total = sizeof(head) + message->subject.len + message->payload.len;
    if (frame->file >= total) {
        return;
    }
    size_t len = total - frame->file < PIECE_BYTES ? total - frame->file : PIECE_BYTES, to_at = 0;
    uint8_t *bytes = rb_alloc(js->budget, len);
    if (bytes == NULL) {
        return; /* it is asked for again */
    }
    size_t skip = frame->file;
    for (uint32_t i = 0; i < 3 && to_at < len; i++) {
        size_t from = skip < parts[i].len ? skip : parts[i].len;
        size_t part = parts[i].len - from < len - to_at ? parts[i].len - from : len - to_at;
        if (part > 0) {
            memcpy(bytes + to_at, parts[i].ptr + from, part);
        }
        to_at += part;
        skip -= from;
    }
    frame->kind = FRAME_TEXT;
    frame->count = (uint32_t)total;
    frame->rest = rb_slice_of(bytes, len);
    if (rb_js_copy_frame_send(js, to, frame) == RB_OK) {
        js->snapshots->told =
            (struct told){ to.node, frame->number, frame->offset, js->now_ns, frame->file };
    }
    rb_free(js->budget, bytes, len);
}

static bool is_on_its_way(const struct rb_js *js, struct rb_home_id to, const struct frame *asked)
{
    const struct told *told = &js->snapshots->told;
    return told->node == to.node && told->number == asked->number && told->seq == asked->offset &&
           told->from == asked->file && js->now_ns < told->at_ns + REPEAT_NS;
}

void rb_js_repair_asked(struct rb_js *js, struct rb_home_id from, const struct frame *asked)
{
    struct rb_js_group *group = rb_js_peers_group(js->peers, asked->number);
    struct rb_js_stream *stream = group == NULL ? NULL : group->options.owner;
    struct frame frame = {
        .kind = FRAME_NONE, .number = asked->number, .offset = asked->offset, .file = asked->file
    };
    struct rb_message message;
    if (stream == NULL || stream->phase != RB_JS_STREAM_SERVING || is_on_its_way(js, from, asked)) {
        return;
    }
    uint64_t seq = asked->offset;
    bool damaged = rb_msgmend_next(stream->store, seq) == seq;
    enum rb_err err = rb_msgstore_get(stream->store, seq, NULL, &message);
    if (err == RB_OK) {
        tell_text(js, from, &frame, &message);
    } else if (err == RB_ERR_BUSY && !damaged) {
        struct rb_msgstore_ahead ahead = { 0 };
        rb_msgstore_read_ahead(stream->store, &ahead, &seq, 1);
    } else if (err != RB_ERR_MISSING || group->applied >= asked->bytes) {
        (void)rb_js_copy_frame_send(js, from, &frame);
    }
}

/* ---- the replica that needs it ---- */

static enum rb_err store_text(struct rb_js_stream *stream, const struct repair *repair)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(repair->text, repair->text_bytes));
    struct rb_message message = { .seq = repair->seq };
    message.header_len = rb_read_u32(&reader);
    uint32_t subject_len = rb_read_u32(&reader);
    message.time_ns = rb_read_u64(&reader);
    message.subject = rb_read_slice(&reader, subject_len);
    message.payload = rb_reader_rest(&reader);
    return rb_reader_ok(&reader) ? rb_msgmend_put(stream->store, &message) : RB_ERR_INVALID;
}

static bool has_refused(const struct repair *repair, uint64_t node)
{
    for (uint32_t i = 0; i < RB_JS_MEMBERS_MAX; i++) {
        if (repair->without[i] == node) {
            return true;
        }
    }
    return false;
}

static void refused(struct repair *repair)
{
    if (!has_refused(repair, repair->node)) {
        repair->without[repair->without_count++ % RB_JS_MEMBERS_MAX] = repair->node;
    }
    repair->tries = 0;
    repair->asked_ns = 0;
}

void rb_js_repair_heard(struct rb_js *js, struct rb_home_id from, const struct frame *frame)
{
    struct repair *repair = &js->snapshots->repair;
    struct rb_js_stream *stream = stream_of(js->snapshots);
    if (stream == NULL || frame->number != rb_js_stream_group_number(stream) ||
        frame->offset != repair->seq || frame->file != repair->text_at) {
        return;
    }
    if (frame->kind == FRAME_TEXT && frame->file == 0 && !has_refused(repair, from.node)) {
        repair->node = from.node; /* it may come after the next replica was asked */
    }
    if (from.node != repair->node) {
        return;
    }
    if (frame->kind == FRAME_NONE) {
        refused(repair);
        return;
    }
    if (repair->text_bytes != frame->count) {
        free_text(js);
        repair->text = frame->file == 0 && frame->count <= TEXT_BYTES_MAX
                           ? rb_alloc(js->budget, frame->count)
                           : NULL;
        repair->text_bytes = repair->text == NULL ? 0 : frame->count;
    }
    if (frame->rest.len == 0 || frame->rest.len > repair->text_bytes - repair->text_at) {
        return;
    }
    memcpy(repair->text + repair->text_at, frame->rest.ptr, frame->rest.len);
    repair->text_at += (uint32_t)frame->rest.len;
    repair->asked_ns = repair->tries = 0;
    if (repair->text_at == repair->text_bytes) {
        enum rb_err err = store_text(stream, repair);
        repair->count += err == RB_OK;
        if (err == RB_ERR_INVALID) {
            refused(repair);
        } else if (err == RB_ERR_FULL || err == RB_ERR_MEMORY) {
            repair->asked_ns = js->now_ns; /* it is asked for again */
        }
        free_text(js);
    }
}

/* The next message, or the next stream. False: there is none. */
static bool choose(struct rb_js *js, struct rb_js_stream *stream)
{
    struct repair *repair = &js->snapshots->repair;
    uint64_t seq = rb_msgmend_next(stream->store, 1);
    if (seq == repair->seq && seq != 0) {
        return true;
    }
    uint64_t count = repair->count;
    free_text(js);
    *repair = (struct repair){ .seq = seq, .count = count };
    if (seq == 0) {
        if (count > 0) {
            rb_log_inf(js->text_log,
                       RB_JS_STREAM_TEXT
                       ": %llu damaged messages are whole again, from other servers",
                       RB_JS_STREAM_ARGS(stream), (unsigned long long)count);
        }
        rb_js_repair_forget(stream);
    }
    return seq != 0;
}

/* The next replica that may have the text. RB_ERR_MISSING: none has; RB_ERR_BUSY: the group is being opened. */
static enum rb_err choose_member(struct repair *repair, const struct rb_js_group *group)
{
    struct rb_raft_progress member;
    uint64_t self = rb_js_group_status(group).self.node;
    uint32_t tries_max = repair->text_at > 0 ? TRIES_BEGUN_MAX : TRIES_MAX;
    bool next =
        repair->node == 0 || repair->tries >= tries_max || has_refused(repair, repair->node);
    uint32_t count = 0;
    while (rb_js_group_member(group, count, &member)) {
        count++;
    }
    for (uint32_t i = 0; next && i < count; i++) {
        repair->member = (repair->member + 1) % count;
        bool found = rb_js_group_member(group, repair->member, &member);
        if (found && member.member.id.node != self && !has_refused(repair, member.member.id.node)) {
            repair->node = member.member.id.node;
            repair->tries = repair->text_at = 0;
            return RB_OK;
        }
    }
    return !next ? RB_OK : count == 0 ? RB_ERR_BUSY : RB_ERR_MISSING;
}

bool rb_js_repair_turn(struct rb_js *js)
{
    struct repair *repair = &js->snapshots->repair;
    struct rb_js_stream *stream = stream_of(js->snapshots);
    if (stream == NULL || js->now_ns < repair->asked_ns + AGAIN_NS) {
        return false;
    }
    if (!choose(js, stream)) {
        return true;
    }
    enum rb_err err = choose_member(repair, &stream->group);
    repair->asked_ns = js->now_ns;
    if (err == RB_ERR_MISSING) {
        rb_log_err(js->text_log,
                   RB_JS_STREAM_TEXT ": message %llu is damaged, and no other server has it",
                   RB_JS_STREAM_ARGS(stream), (unsigned long long)repair->seq);
        rb_msgmend_give_up(stream->store, repair->seq);
        repair->asked_ns = 0;
        return true;
    }
    const struct frame frame = { .kind = FRAME_WANT,
                                 .number = rb_js_stream_group_number(stream),
                                 .file = repair->text_at,
                                 .offset = repair->seq,
                                 .bytes = stream->group.applied };
    uint64_t homes = err == RB_OK ? rb_js_peers_homes(js->peers, frame.number, repair->node) : 0;
    repair->tries = homes != 0 ? repair->tries + 1 : TRIES_BEGUN_MAX /* the next one */;
    for (; homes != 0; homes &= homes - 1) {
        struct rb_home_id end = { repair->node, (uint32_t)__builtin_ctzll(homes) };
        (void)rb_js_copy_frame_send(js, end, &frame);
    }
    return false;
}

uint64_t rb_js_repair_due(const struct rb_js *js)
{
    return rb_list_empty(&js->snapshots->damaged) ? UINT64_MAX
                                                  : js->snapshots->repair.asked_ns + AGAIN_NS;
}
