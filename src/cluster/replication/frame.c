/* frame.c - see frame.h.
 *
 * A frame that lies whole in the input is checked there; one in pieces is collected in a block of
 * its size. The length is believed before the checksum can be verified: it costs memory for one
 * frame at most, and only servers that have logged in get so far.
 */
#include "cluster/replication/frame.h"

#include "core/replication.h"

#define CHECKSUM_BYTES 8
#define PLACE_FACTOR UINT64_C(0x9e3779b97f4a7c15)

static uint64_t checksum_of(const uint8_t *frame, size_t bytes, uint64_t place)
{
    return rb_slice_hash(rb_slice_of(frame + CHECKSUM_BYTES, bytes - CHECKSUM_BYTES)) ^
           (place + 1) * PLACE_FACTOR;
}

void rb_frame_seal(uint8_t *frame, uint32_t len, enum rb_frame_kind kind, uint32_t home,
                   uint64_t place)
{
    rb_assert(len <= RB_REPLICATION_FRAME_MAX && home <= UINT16_MAX);
    struct rb_writer out = rb_writer_over(frame, RB_FRAME_HEAD_BYTES);
    rb_write_u64(&out, 0);
    rb_write_u32(&out, len);
    rb_write_u8(&out, RB_FRAME_VERSION);
    rb_write_u8(&out, (uint8_t)kind);
    rb_write_u16(&out, (uint16_t)home);
    out = rb_writer_over(frame, CHECKSUM_BYTES);
    rb_write_u64(&out, checksum_of(frame, RB_FRAME_HEAD_BYTES + (size_t)len, place));
}

void rb_frame_reader_init(struct rb_frame_reader *reader, struct rb_bufpool *pool)
{
    *reader = (struct rb_frame_reader){ .pool = pool };
}

void rb_frame_reader_deinit(struct rb_frame_reader *reader)
{
    if (reader->hold != NULL) {
        rb_buf_release(reader->hold);
        reader->hold = NULL;
    }
}

struct frame_head {
    uint64_t checksum;
    uint32_t len;
    uint8_t version, kind;
    uint16_t home;
};

static struct frame_head read_head(const uint8_t *frame)
{
    struct rb_reader in = rb_reader_over(rb_slice_of(frame, RB_FRAME_HEAD_BYTES));
    struct frame_head head = { .checksum = rb_read_u64(&in) };
    head.len = rb_read_u32(&in);
    head.version = rb_read_u8(&in);
    head.kind = rb_read_u8(&in);
    head.home = rb_read_u16(&in);
    return head;
}

/* Returns the bytes of the frame; 0: its head is wrong. */
static size_t frame_bytes(struct rb_frame_reader *reader, const uint8_t *frame)
{
    struct frame_head head = read_head(frame);
    if (head.version != RB_FRAME_VERSION) {
        reader->wrong = "unknown version";
    } else if (head.len > RB_REPLICATION_FRAME_MAX) {
        reader->wrong = "longer than allowed";
    } else {
        return RB_FRAME_HEAD_BYTES + (size_t)head.len;
    }
    return 0;
}

static enum rb_frame_read check_frame(struct rb_frame_reader *reader, const uint8_t *frame,
                                      struct rb_frame *ret_frame)
{
    struct frame_head head = read_head(frame);
    if (head.checksum !=
        checksum_of(frame, RB_FRAME_HEAD_BYTES + (size_t)head.len, reader->place)) {
        reader->wrong = "wrong checksum";
        return RB_FRAME_READ_BROKEN;
    }
    if (head.kind < RB_FRAME_DATA || head.kind > RB_FRAME_LOGIN) {
        reader->wrong = "unknown kind";
        return RB_FRAME_READ_BROKEN;
    }
    reader->place++;
    *ret_frame = (struct rb_frame){ .kind = (enum rb_frame_kind)head.kind,
                                    .home = head.home,
                                    .body = rb_slice_of(frame + RB_FRAME_HEAD_BYTES, head.len) };
    return RB_FRAME_READ_ONE;
}

/* Moves input to a block with room for `room`, until that has `bytes`: then the result is ONE. */
static enum rb_frame_read collect(struct rb_frame_reader *reader, struct rb_slice *input,
                                  size_t room, size_t bytes)
{
    struct rb_buf *hold = reader->hold;
    if (hold == NULL || hold->cap < room) {
        hold = rb_buf_acquire(reader->pool, (uint32_t)room);
        if (hold == NULL) {
            return RB_FRAME_READ_MEMORY;
        }
        if (reader->hold != NULL) {
            hold->len = reader->hold->len;
            memcpy(hold->data, reader->hold->data, hold->len);
            rb_buf_release(reader->hold);
        }
        reader->hold = hold;
    }
    size_t len = bytes > hold->len ? bytes - hold->len : 0;
    len = len < input->len ? len : input->len;
    memcpy(hold->data + hold->len, input->ptr, len);
    hold->len += (uint32_t)len;
    *input = rb_slice_of(input->ptr + len, input->len - len);
    return hold->len >= bytes ? RB_FRAME_READ_ONE : RB_FRAME_READ_MORE;
}

enum rb_frame_read rb_frame_read(struct rb_frame_reader *reader, struct rb_slice *input,
                                 struct rb_frame *ret_frame)
{
    if (reader->given) {
        reader->given = false;
        rb_frame_reader_deinit(reader);
    }
    if (reader->wrong != NULL) {
        return RB_FRAME_READ_BROKEN;
    }
    size_t first = RB_FRAME_HEAD_BYTES;
    if (reader->hold == NULL && input->len >= RB_FRAME_HEAD_BYTES) {
        const uint8_t *frame = input->ptr;
        size_t bytes = first = frame_bytes(reader, frame);
        if (bytes == 0) {
            return RB_FRAME_READ_BROKEN;
        }
        if (input->len >= bytes) {
            *input = rb_slice_of(frame + bytes, input->len - bytes);
            return check_frame(reader, frame, ret_frame);
        }
    }
    if (input->len == 0) {
        return RB_FRAME_READ_MORE;
    }
    enum rb_frame_read result = collect(reader, input, first, RB_FRAME_HEAD_BYTES);
    if (result == RB_FRAME_READ_ONE) {
        size_t bytes = frame_bytes(reader, reader->hold->data);
        result = bytes == 0 ? RB_FRAME_READ_BROKEN : collect(reader, input, bytes, bytes);
    }
    reader->given = result == RB_FRAME_READ_ONE;
    return reader->given ? check_frame(reader, reader->hold->data, ret_frame) : result;
}
