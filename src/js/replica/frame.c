/* frame.c - frames and messages as bytes, little-endian.
 *
 *   frame                                      message
 *   0   8  checksum of bytes 8 to 111          0   1  kind
 *   8   4  magic "RBJP"                        1   1  flags: 1 granted, 2 transfer, 4 quiet
 *   12  2  version, 1                          2   2  0
 *   14  1  flags: 2 anew; 4, 16 and 128        4   4  number of entries
 *          are set from release 0.4.0 on;
 *          32 the payload has no checksum
 *   15  1  clock: 1/256 s
 *   16  8  checksum of the payload             8   8  group
 *   24  8  cluster                             16  8  incarnation of the sender
 *   32  8  session                             24  8  of the receiver
 *   40  8  0                                   32  8  term
 *   48  8  found                               40  8  index
 *   56  8  durable                             48  8  log_term
 *   64  8  known                               56  8  commit_index
 *   72  8  known_session                       64  8  round
 *   80  8  log                                 72  8  received_index
 *   88  8  known_log                           80     entries: term (8), bytes (4), type (1), 0 (3), body
 *   96  4  bytes of the payload
 *   100 4  piece_at
 *   104 4  piece_total
 *   108 4  clock: seconds since 1970
 *   112    payload: messages
 *
 * Checksums are XXH3-64. */
#include "js/replica/frame.h"

#include "js/group/command.h"
#include "ringbus/check.h"

#define MAGIC 0x504A4252u
#define VERSION 1u
#define TICK_NS (UINT64_C(1000000000) / 256)

enum frame_flags { FRAME_ANEW = 2, FRAME_UNCHECKED = 32, FRAME_ALWAYS = 4 | 16 | 128 };
enum message_flags { MESSAGE_GRANTED = 1, MESSAGE_TRANSFER = 2, MESSAGE_QUIET = 4 };

void rb_js_frame_write(const struct rb_js_frame *frame, uint8_t out[RB_JS_FRAME_HEAD_BYTES])
{
    struct rb_writer writer = rb_writer_over(out + 8, RB_JS_FRAME_HEAD_BYTES - 8);
    rb_write_u32(&writer, MAGIC);
    rb_write_u16(&writer, VERSION);
    rb_write_u8(&writer, (uint8_t)(FRAME_ALWAYS | (frame->anew ? FRAME_ANEW : 0) |
                                   (frame->unchecked ? FRAME_UNCHECKED : 0)));
    rb_write_u8(&writer, (uint8_t)(frame->wall_ns / TICK_NS));
    rb_write_u64(&writer, frame->unchecked ? 0 : rb_slice_hash(frame->payload));
    rb_write_u64(&writer, frame->cluster);
    rb_write_u64(&writer, frame->session);
    rb_write_u64(&writer, 0);
    rb_write_u64(&writer, frame->found);
    rb_write_u64(&writer, frame->durable);
    rb_write_u64(&writer, frame->known);
    rb_write_u64(&writer, frame->known_session);
    rb_write_u64(&writer, frame->log);
    rb_write_u64(&writer, frame->known_log);
    rb_write_u32(&writer, (uint32_t)frame->payload.len);
    rb_write_u32(&writer, frame->piece_at);
    rb_write_u32(&writer, frame->piece_total);
    rb_write_u32(&writer, (uint32_t)(frame->wall_ns / TICK_NS >> 8));
    rb_assert(writer.ok && writer.at == writer.end);
    struct rb_writer sum = rb_writer_over(out, 8);
    rb_write_u64(&sum, rb_slice_hash(rb_slice_of(out + 8, RB_JS_FRAME_HEAD_BYTES - 8)));
}

enum rb_err rb_js_frame_read(struct rb_slice bytes, struct rb_js_frame *ret_frame)
{
    if (bytes.len < RB_JS_FRAME_HEAD_BYTES || bytes.len > RB_REPLICATION_FRAME_MAX) {
        return RB_ERR_CORRUPT;
    }
    struct rb_js_frame frame = { 0 };
    struct rb_reader reader = rb_reader_over(rb_slice_of(bytes.ptr, RB_JS_FRAME_HEAD_BYTES));
    uint64_t sum = rb_read_u64(&reader);
    if (rb_read_u32(&reader) != MAGIC ||
        sum != rb_slice_hash(rb_slice_of(bytes.ptr + 8, RB_JS_FRAME_HEAD_BYTES - 8))) {
        return RB_ERR_CORRUPT;
    }
    if (rb_read_u16(&reader) != VERSION) {
        return RB_ERR_UNSUPPORTED;
    }
    uint8_t flags = rb_read_u8(&reader);
    if ((flags & FRAME_ALWAYS) != FRAME_ALWAYS) {
        return RB_ERR_STALE;
    }
    uint8_t ticks = rb_read_u8(&reader);
    uint64_t payload_sum = rb_read_u64(&reader);
    frame.cluster = rb_read_u64(&reader);
    frame.session = rb_read_u64(&reader);
    (void)rb_read_u64(&reader);
    frame.found = rb_read_u64(&reader);
    frame.durable = rb_read_u64(&reader);
    frame.known = rb_read_u64(&reader);
    frame.known_session = rb_read_u64(&reader);
    frame.log = rb_read_u64(&reader);
    frame.known_log = rb_read_u64(&reader);
    uint32_t len = rb_read_u32(&reader);
    frame.piece_at = rb_read_u32(&reader);
    frame.piece_total = rb_read_u32(&reader);
    frame.wall_ns = ((uint64_t)rb_read_u32(&reader) << 8 | ticks) * TICK_NS;
    frame.anew = (flags & FRAME_ANEW) != 0;
    frame.unchecked = (flags & FRAME_UNCHECKED) != 0;
    frame.payload = rb_slice_of(bytes.ptr + RB_JS_FRAME_HEAD_BYTES, len);
    if (len != bytes.len - RB_JS_FRAME_HEAD_BYTES ||
        payload_sum != (frame.unchecked ? 0 : rb_slice_hash(frame.payload)) ||
        (frame.piece_total == 0 ? frame.piece_at != 0
                                : len == 0 || frame.piece_at > frame.piece_total ||
                                      len > frame.piece_total - frame.piece_at)) {
        return RB_ERR_CORRUPT;
    }
    *ret_frame = frame;
    return RB_OK;
}

void rb_js_message_write(struct rb_writer *out, uint64_t group,
                         const struct rb_raft_message *message)
{
    rb_write_u8(out, (uint8_t)message->kind);
    rb_write_u8(out, (uint8_t)((message->granted ? MESSAGE_GRANTED : 0) |
                               (message->transfer ? MESSAGE_TRANSFER : 0) |
                               (message->quiet ? MESSAGE_QUIET : 0)));
    rb_write_u16(out, 0);
    rb_write_u32(out, message->entry_count);
    rb_write_u64(out, group);
    rb_write_u64(out, message->from.incarnation);
    rb_write_u64(out, message->to.incarnation);
    rb_write_u64(out, message->term);
    rb_write_u64(out, message->index);
    rb_write_u64(out, message->log_term);
    rb_write_u64(out, message->commit_index);
    rb_write_u64(out, message->round);
    rb_write_u64(out, message->received_index);
    rb_assert(out->ok);
}

void rb_js_message_write_entry(struct rb_writer *out, uint64_t term, uint8_t type,
                               struct rb_slice body)
{
    rb_write_u64(out, term);
    rb_write_u32(out, (uint32_t)body.len);
    rb_write_u32(out, type);
    rb_write_slice(out, body);
    rb_assert(out->ok);
}

/* An unknown command must not get into the log: this server could not apply it. */
static bool read_entry(struct rb_reader *reader, struct rb_raft_entry *entry, uint8_t *ret_type)
{
    struct rb_command command;
    entry->term = rb_read_u64(reader);
    uint32_t len = rb_read_u32(reader);
    uint32_t type = rb_read_u32(reader);
    entry->body = rb_read_slice(reader, len);
    *ret_type = (uint8_t)type;
    if (!rb_reader_ok(reader) || type > UINT8_MAX) {
        return false;
    }
    if (type == RB_JS_ENTRY_TERM || type == RB_JS_ENTRY_MEMBERS) {
        entry->kind = type == RB_JS_ENTRY_TERM ? RB_RAFT_ENTRY_TERM : RB_RAFT_ENTRY_MEMBERS;
        return type != RB_JS_ENTRY_TERM || len == 0;
    }
    entry->kind = RB_RAFT_ENTRY_DATA;
    return rb_command_decode((uint8_t)type, entry->body, &command) == RB_OK;
}

enum rb_err rb_js_message_read(struct rb_reader *reader, struct rb_js_message *ret_message)
{
    struct rb_raft_message *raft = &ret_message->raft;
    uint8_t kind = rb_read_u8(reader);
    uint8_t flags = rb_read_u8(reader);
    uint16_t zero = rb_read_u16(reader);
    *raft = (struct rb_raft_message){ .kind = (enum rb_raft_message_kind)kind,
                                      .granted = (flags & MESSAGE_GRANTED) != 0,
                                      .transfer = (flags & MESSAGE_TRANSFER) != 0,
                                      .quiet = (flags & MESSAGE_QUIET) != 0,
                                      .entries = ret_message->entries };
    raft->entry_count = rb_read_u32(reader);
    ret_message->group = rb_read_u64(reader);
    raft->from.incarnation = rb_read_u64(reader);
    raft->to.incarnation = rb_read_u64(reader);
    raft->term = rb_read_u64(reader);
    raft->index = rb_read_u64(reader);
    raft->log_term = rb_read_u64(reader);
    raft->commit_index = rb_read_u64(reader);
    raft->round = rb_read_u64(reader);
    raft->received_index = rb_read_u64(reader);
    if (!rb_reader_ok(reader) || zero != 0 || kind >= RB_RAFT_MESSAGE_KINDS ||
        raft->entry_count > (kind == RB_RAFT_APPEND ? RB_JS_MESSAGE_ENTRIES_MAX : 0)) {
        return RB_ERR_CORRUPT;
    }
    for (uint32_t i = 0; i < raft->entry_count; i++) {
        if (!read_entry(reader, &ret_message->entries[i], &ret_message->types[i])) {
            return RB_ERR_CORRUPT;
        }
    }
    return RB_OK;
}
