/* frame.c - the bytes of a frame on the channel of snapshots:
 *
 *   version (1), kind (1), 0 (2), file (4), count (4), ends_bytes (4), cluster, number, view, offset, bytes (8 each)
 *   ASK:   for a view: in `bytes` and in 8 more, the most that the stream may have (room.c)
 *   IDLE:  without a view: it has more; `count` 1: in memory
 *   VIEW:  index, term (8 each), ends of terms if they were asked for, members as in the entry that names them
 *   PIECE: name, with zeroes to 32 bytes; pages (16); the pages that are not all zero
 *   TEXT, DIFFERENCE: a piece of it
 */
#include <string.h>

#include "js/snapshot/inside.h"

#define VERSION 1u

size_t rb_js_copy_frame_write(const struct frame *frame, uint64_t cluster,
                              uint8_t out[FRAME_HEAD_MAX])
{
    struct rb_writer writer = rb_writer_over(out, FRAME_HEAD_MAX);
    rb_write_u8(&writer, VERSION);
    rb_write_u8(&writer, (uint8_t)frame->kind);
    rb_write_u16(&writer, 0);
    rb_write_u32(&writer, frame->file);
    rb_write_u32(&writer, frame->count);
    rb_write_u32(&writer, frame->ends_bytes);
    rb_write_u64(&writer, cluster);
    rb_write_u64(&writer, frame->number);
    rb_write_u64(&writer, frame->view);
    rb_write_u64(&writer, frame->offset);
    rb_write_u64(&writer, frame->bytes);
    if (frame->kind == FRAME_VIEW) {
        rb_write_u64(&writer, frame->index);
        rb_write_u64(&writer, frame->term);
    } else if (frame->kind == FRAME_PIECE) {
        rb_write_slice(&writer, rb_slice_of(frame->name, sizeof(frame->name)));
        for (uint32_t i = 0; i < PIECE_PAGES / 64; i++) {
            rb_write_u64(&writer, frame->pages[i]);
        }
    }
    rb_assert(writer.ok);
    return rb_writer_len(&writer);
}

/* Letters, digits and points: a file in the directory, and no other. */
static bool name_is_good(const char *name)
{
    size_t len = strnlen(name, RB_MSGVIEW_NAME_MAX);
    for (size_t i = 0; i < len; i++) {
        bool plain = (name[i] >= 'a' && name[i] <= 'z') || (name[i] >= '0' && name[i] <= '9') ||
                     (name[i] == '.' && i > 0);
        if (!plain) {
            return false;
        }
    }
    return len > 0 && len < RB_MSGVIEW_NAME_MAX;
}

static bool piece_is_good(const struct frame *frame)
{
    uint64_t count = 0;
    for (uint32_t i = 0; i < PIECE_PAGES; i++) {
        bool there = (frame->pages[i / 64] >> i % 64 & 1) != 0;
        count += there;
        if (there && frame->offset + (uint64_t)i * RB_DISK_ALIGN >= frame->bytes) {
            return false;
        }
    }
    return frame->offset % PIECE_BYTES == 0 && frame->bytes % RB_DISK_ALIGN == 0 &&
           frame->offset < frame->bytes && frame->bytes < UINT64_MAX / 4 &&
           frame->rest.len == count * RB_DISK_ALIGN && name_is_good(frame->name);
}

bool rb_js_copy_frame_read(struct rb_slice bytes, uint64_t cluster, struct frame *ret_frame)
{
    struct rb_reader reader = rb_reader_over(bytes);
    struct frame frame = { 0 };
    uint8_t version = rb_read_u8(&reader);
    frame.kind = rb_read_u8(&reader);
    (void)rb_read_u16(&reader);
    frame.file = rb_read_u32(&reader);
    frame.count = rb_read_u32(&reader);
    frame.ends_bytes = rb_read_u32(&reader);
    uint64_t of = rb_read_u64(&reader);
    frame.number = rb_read_u64(&reader);
    frame.view = rb_read_u64(&reader);
    frame.offset = rb_read_u64(&reader);
    frame.bytes = rb_read_u64(&reader);
    if (frame.kind == FRAME_VIEW) {
        frame.index = rb_read_u64(&reader);
        frame.term = rb_read_u64(&reader);
    } else if (frame.kind == FRAME_PIECE) {
        struct rb_slice name = rb_read_slice(&reader, sizeof(frame.name));
        if (name.len > 0) {
            memcpy(frame.name, name.ptr, name.len);
        }
        for (uint32_t i = 0; i < PIECE_PAGES / 64; i++) {
            frame.pages[i] = rb_read_u64(&reader);
        }
    }
    if (!rb_reader_ok(&reader) || version != VERSION || of != cluster || frame.kind < FRAME_ASK ||
        frame.kind > FRAME_DIFFERENCE) {
        return false;
    }
    frame.rest = rb_reader_rest(&reader);
    if (frame.ends_bytes > frame.rest.len ||
        (frame.kind == FRAME_PIECE && !piece_is_good(&frame))) {
        return false;
    }
    *ret_frame = frame;
    return true;
}
