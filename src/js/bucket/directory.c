/* directory.c - the lines of an object's directory as bytes (format.h). */
#include "js/bucket/format.h"
#include "js/bucket/varints_inside.h"

void rb_js_directory_put(struct rb_out *out, struct rb_js_directory_line *before,
                         const struct rb_js_directory_line *line)
{
    const struct rb_message *const message = &line->message;
    const uint64_t later_ns = message->time_ns - before->message.time_ns;
    put_varint(out, message->seq - before->message.seq);
    put_varint(out, later_ns << 1 ^ (0 - (later_ns >> 63))); /* a mirror's times may go back */
    put_varint(out, (uint64_t)line->payload_len << 1 | line->has_headers);
    put_counted(out, message->subject);
    if (line->has_headers) {
        put_counted(out, message->payload);
    }
    *before = *line;
}

bool rb_js_directory_take(struct rb_slice *lines, struct rb_js_directory_line *line)
{
    struct rb_reader reader = rb_reader_over(*lines);
    struct rb_message *const message = &line->message;
    message->seq += get_varint(&reader);
    const uint64_t zigzag = get_varint(&reader), size = get_varint(&reader);
    message->time_ns += zigzag >> 1 ^ (0 - (zigzag & 1));
    line->payload_len = (uint32_t)(size >> 1);
    line->has_headers = (size & 1) != 0;
    message->subject = get_counted(&reader);
    message->payload = line->has_headers ? get_counted(&reader) : RB_S("");
    message->header_len = (uint32_t)message->payload.len;
    if (!rb_reader_ok(&reader) || size >> 1 > RB_MSGSTORE_BYTES_MAX || message->subject.len == 0 ||
        message->subject.len > RB_MSGSTORE_SUBJECT_MAX) {
        return false;
    }
    *lines = rb_reader_rest(&reader);
    return true;
}
