/* replay.c - what a replica's raft log has beyond the stream's blocks, which nats-server writes later.
 *
 * 1. An entry numbers its message among all that leaders have logged. The message's sequence is that number less
 *    the messages that the stream has refused, of which the snapshot has an old count. So a first pass looks for the entry
 *    of the newest message in the blocks, which has the same time, and takes the count from there.
 * 2. Deletes and purges name sequences, and may be repeated, but not for messages that came after them. A purge that
 *    keeps some messages may not be repeated.
 * 3. The messages of an atomic batch count only if its last one is in the log.
 */
#include "base/varint.h"
#include "js/natsstore/natsstore_inside.h"
#include "proto/header.h"

#define REPLAY_ARENA_BYTES 512
#define STATE_MAGIC 42u

struct stream_log {
    struct rb_natsstore_log log;
    struct rb_natsstore_reading *reading;
    uint64_t refused;   /* invariant 1 */
    uint64_t passed;    /* no message so far has a higher sequence; 0: not known */
    bool anchored;      /* `refused` comes from the newest message */
    bool in_tail;       /* the blocks have no message that follows in the log */
    uint64_t first_seq; /* of the snapshot */
    struct rb_out unpacked;
    struct rb_out batch; /* operations of the open batch, each behind its length (4) */
    uint64_t batch_count;
};

/* Number of the entry (8), time (8), and behind their lengths: subject (2), reply (2), headers (2), body (4). */
struct logged_message {
    uint64_t number;
    int64_t time_ns;
    struct rb_slice subject, headers, body;
};

/* False: the operation has no message. */
static bool read_message(struct stream_log *own, uint32_t op, struct rb_slice data,
                         struct logged_message *ret_message)
{
    if (op == RB_NATSSTORE_OP_PACKED_MESSAGE && rb_natsstore_inflate_block(data, &own->unpacked)) {
        data = rb_out_slice(&own->unpacked);
    } else if (op != RB_NATSSTORE_OP_MESSAGE) {
        return false;
    }
    struct rb_reader reader = rb_reader_over(data);
    ret_message->number = rb_read_u64(&reader) + 1;
    ret_message->time_ns = (int64_t)rb_read_u64(&reader);
    ret_message->subject = rb_read_slice(&reader, rb_read_u16(&reader));
    const struct rb_slice reply = rb_read_slice(&reader, rb_read_u16(&reader));
    ret_message->headers = rb_read_slice(&reader, rb_read_u16(&reader));
    ret_message->body = rb_read_slice(&reader, rb_read_u32(&reader));
    const bool flow_control = ret_message->body.len == 0 && reply.len > 0 &&
                              rb_slice_starts(ret_message->headers, RB_S("NATS/1.0 100 "));
    return rb_reader_ok(&reader) && !flow_control;
}

/* Length (2) and text of the batch's id, the number in the batch, then an operation with a message. */
static uint64_t read_batch_head(struct rb_slice *data)
{
    struct rb_reader head = rb_reader_over(*data);
    (void)rb_read_slice(&head, rb_read_u16(&head));
    const uint64_t number = rb_read_varint(&head);
    *data = rb_reader_rest(&head);
    return data->len > 0 ? number : 0;
}

static bool is_of_batch(uint32_t op)
{
    return op == RB_NATSSTORE_OP_BATCH_MESSAGE || op == RB_NATSSTORE_OP_BATCH_COMMIT;
}

/* ---- the first pass ---- */

/* 42, version; messages, bytes, first and last sequence, refused messages. */
static void look_at_snapshot(struct stream_log *own, struct rb_slice data)
{
    struct rb_reader numbers = rb_reader_over(data);
    numbers.ok = data.len > 0 && data.ptr[0] == STATE_MAGIC;
    (void)rb_read_slice(&numbers, 2);
    const uint64_t messages = rb_read_varint(&numbers);
    (void)rb_read_varint(&numbers);
    const uint64_t first_seq = rb_read_varint(&numbers), last_seq = rb_read_varint(&numbers);
    const uint64_t refused = rb_read_varint(&numbers);
    if (numbers.ok) {
        own->first_seq = first_seq;
        own->refused = own->anchored ? own->refused : refused;
        own->reading->totals->behind = messages > 0 && last_seq > own->reading->used_seq;
    }
}

static bool look(struct rb_natsstore_log *log, uint32_t op, struct rb_slice data)
{
    struct stream_log *own = (struct stream_log *)log;
    const struct rb_natsstore_reading *reading = own->reading;
    struct logged_message message;
    if (op == RB_NATSSTORE_OP_SNAPSHOT) {
        look_at_snapshot(own, data);
    } else if (!own->anchored && read_message(own, op, data, &message) &&
               message.time_ns == reading->newest_ns && reading->newest_seq > 0 &&
               message.number >= reading->newest_seq + own->refused) {
        own->refused = message.number - reading->newest_seq;
        own->anchored = true;
    }
    return true;
}

/* ---- the second pass ---- */

static bool emit(struct stream_log *own, const struct rb_command *command)
{
    const struct rb_natsstore_item item = { RB_NATSSTORE_COMMAND, .command = *command };
    return rb_natsstore_emit(own->reading, &item);
}

static bool take_message(struct stream_log *own, uint32_t op, struct rb_slice data, bool of_batch)
{
    struct rb_natsstore_reading *reading = own->reading;
    const struct rb_js_stream_config *config = reading->config;
    struct logged_message message;
    if (!read_message(own, op, data, &message)) {
        return true;
    }
    const uint64_t seq = message.number > own->refused ? message.number - own->refused : 0;
    own->in_tail = seq >= reading->used_seq;
    own->passed = message.number;
    /* Once the stream has refused an entry, an old one may be that entry, or have another sequence. */
    const bool is_new = seq > reading->totals->last_seq;
    if ((is_new || own->refused == 0) &&
        !rb_natsstore_sources_see(reading, seq, message.time_ns, message.headers, is_new)) {
        return false;
    }
    if (!is_new) {
        return true;
    }
    if (message.subject.len == 0) { /* a gap of a mirror */
        rb_natsstore_gaps_add(&reading->logged, seq, seq);
        return emit(own, &(struct rb_command){ .type = RB_COMMAND_SKIP, .skip.seq = seq });
    }
    struct rb_out text = { .budget = NULL };
    rb_out_put(&text, message.headers);
    rb_out_put(&text, message.body);
    /* Acks remove messages at moments that this log does not have, so other streams are not checked again. */
    const bool may_refuse = reading->checks_late && !of_batch &&
                            config->retention == RB_JS_LIMITS && config->mirror == NULL;
    const struct rb_natsstore_item item = {
        RB_NATSSTORE_LOGGED,
        .may_refuse = may_refuse,
        .message = { .time_ns = message.time_ns < 0 ? 0 : (uint64_t)message.time_ns,
                     .seq = seq,

                     .subject = message.subject,
                     .payload = rb_out_slice(&text),
                     .header_len = (uint32_t)message.headers.len },
    };
    reading->totals->at_most = true;
    const bool goes_on = !text.failed && rb_natsstore_emit(reading, &item);
    rb_out_deinit(&text);
    return goes_on;
}

/* Invariant 3. A log may begin in the middle of a batch that the blocks have. */
static bool take_of_batch(struct stream_log *own, uint32_t op, struct rb_slice data)
{
    uint8_t len[4];
    struct rb_writer writer = rb_writer_over(len, sizeof(len));
    const uint64_t number = read_batch_head(&data);
    if (number != own->batch_count + 1) {
        own->batch.len = own->batch_count = 0;
    }
    if (number != own->batch_count + 1) {
        return true;
    }
    own->batch_count++;
    rb_write_u32(&writer, (uint32_t)data.len);
    rb_out_put(&own->batch, rb_slice_of(len, sizeof(len)));
    rb_out_put(&own->batch, data);
    if (op != RB_NATSSTORE_OP_BATCH_COMMIT) {
        return !own->batch.failed;
    }
    struct rb_reader reader = rb_reader_over(rb_out_slice(&own->batch));
    bool goes_on = !own->batch.failed;
    while (goes_on && reader.at < reader.end) {
        const struct rb_slice item = rb_read_slice(&reader, rb_read_u32(&reader));
        goes_on = take_message(own, item.ptr[0], rb_slice_of(item.ptr + 1, item.len - 1), true);
    }
    own->batch.len = own->batch_count = 0;
    return goes_on;
}

/* The members of a delete, a purge and a range of gaps. */
struct removal {
    uint64_t seq, last_seq, first, count;
    struct purge {
        uint64_t seq, keep;
        struct rb_slice filter;
    } request;
};
static const struct rb_doc_field purge_fields[] = {
    { "seq", RB_DOC_U64, 0, offsetof(struct purge, seq) },
    { "keep", RB_DOC_U64, 0, offsetof(struct purge, keep) },
    { "filter", RB_DOC_STRING, 0, offsetof(struct purge, filter) },
};
static const struct rb_doc_type purge_type = RB_DOC_TYPE("Purge", struct purge, purge_fields);
static const struct rb_doc_field removal_fields[] = {
    { "seq", RB_DOC_U64, 0, offsetof(struct removal, seq) },
    { "last_seq", RB_DOC_U64, 0, offsetof(struct removal, last_seq) },
    { "First", RB_DOC_U64, 0, offsetof(struct removal, first) },
    { "Num", RB_DOC_U64, 0, offsetof(struct removal, count) },
    { "request", RB_DOC_INLINE, 0, offsetof(struct removal, request), NULL, &purge_type },
};
static const struct rb_doc_type removal_type =
    RB_DOC_TYPE("Removal", struct removal, removal_fields);

/* Invariant 2. */
static bool emit_removal(struct stream_log *own, uint32_t op, const struct removal *removal)
{
    const struct purge *purge = &removal->request;
    if (op == RB_NATSSTORE_OP_DELETE_RANGE) {
        const uint64_t last = removal->count == 0 ? 0 : removal->first + removal->count - 1;
        rb_natsstore_gaps_add(&own->reading->logged, removal->first, last);
        return emit(own, &(struct rb_command){ .type = RB_COMMAND_SKIP, .skip.seq = last });
    }
    own->reading->totals->at_most |= own->in_tail;
    if (op == RB_NATSSTORE_OP_DELETE) {
        const struct rb_command command = { RB_COMMAND_DELETE, .deletion.seq = removal->seq };
        return (!own->in_tail && own->passed > 0 && removal->seq > own->passed) ||
               emit(own, &command);
    }
    uint64_t below = purge->seq > 0 || purge->keep > 0 ? purge->seq : removal->last_seq + 1;
    if (purge->filter.len > 0 && below > removal->last_seq + 1) {
        below = removal->last_seq + 1;
    }
    const struct rb_command command = {
        .type = RB_COMMAND_PURGE,
        .purge = { .filter = purge->filter, .below_seq = below, .keep_count = purge->keep },
    };
    return (purge->keep > 0 && !own->in_tail) || emit(own, &command);
}

static bool take_removal(struct stream_log *own, uint32_t op, struct rb_slice data)
{
    char why[RB_DOC_ERROR_MAX];
    struct removal removal;
    struct rb_arena *arena;
    if (rb_arena_create(REPLAY_ARENA_BYTES, &arena) != RB_OK) {
        return false;
    }
    const bool goes_on = !rb_doc_read(arena, &removal_type, data, false, &removal, why) ||
                         emit_removal(own, op, &removal);
    rb_arena_destroy(arena);
    return goes_on;
}

static bool on_stream_entry(struct rb_natsstore_log *log, uint32_t op, struct rb_slice data)
{
    struct stream_log *own = (struct stream_log *)log;
    if (is_of_batch(op)) {
        return take_of_batch(own, op, data);
    }
    own->batch.len = own->batch_count = 0;
    if (op == RB_NATSSTORE_OP_SNAPSHOT || op == RB_NATSSTORE_OP_DELETE_RANGE) {
        own->passed = 0;
    }
    if (op == RB_NATSSTORE_OP_DELETE || op == RB_NATSSTORE_OP_PURGE ||
        op == RB_NATSSTORE_OP_DELETE_RANGE) {
        return take_removal(own, op, data);
    }
    return take_message(own, op, data, false);
}

bool rb_natsstore_replay(struct rb_natsstore_reading *reading)
{
    struct stream_log own = {
        { .group = rb_natsstore_text(reading->stream, "group"), .take = look }, reading
    };
    bool goes_on = rb_natsstore_log_read(reading->store, &own.log);
    if (goes_on && own.first_seq > 1) {
        rb_natsstore_gaps_add(&reading->logged, 1, own.first_seq - 1);
        goes_on = emit(&own, &(struct rb_command){ .type = RB_COMMAND_PURGE,
                                                   .purge.below_seq = own.first_seq });
    }
    own.log.take = on_stream_entry;
    own.in_tail = !own.anchored;
    goes_on = goes_on && rb_natsstore_log_read(reading->store, &own.log);
    reading->totals->term = own.log.term;
    reading->totals->index = own.log.index;
    if (own.log.damage[0] != '\0') {
        reading->totals->damaged = true;
    }
    if (own.log.damage[0] != '\0' && !reading->sink->quiet) {
        rb_natsstore_say(reading->store, RB_NATSSTORE_DAMAGED, reading->about, "%s",
                         own.log.damage);
    }
    rb_out_deinit(&own.unpacked);
    rb_out_deinit(&own.batch);
    return goes_on;
}
