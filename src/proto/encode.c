/* encode.c - rare lines that the server sends. They go through an rb_writer, which refuses to overrun. */
#include "proto/encode.h"

size_t rb_encode_err(uint8_t *out, size_t cap, const char *text)
{
    struct rb_writer writer = rb_writer_over(out, cap);
    rb_write_slice(&writer, RB_S("-ERR '"));
    rb_write_slice(&writer, rb_slice_text(text));
    rb_write_slice(&writer, RB_S("'\r\n"));
    return writer.ok ? rb_writer_len(&writer) : 0;
}

size_t rb_encode_no_responders(uint8_t *out, size_t cap, struct rb_slice reply, struct rb_slice sid,
                               struct rb_slice subject)
{
    const struct rb_slice before = RB_S("NATS/1.0 503\r\nNats-Subject: ");
    const struct rb_slice after = RB_S("\r\n\r\n");
    uint64_t header_len = before.len + subject.len + after.len;
    struct rb_writer writer = rb_writer_over(out, cap);
    rb_write_slice(&writer, RB_S("HMSG "));
    rb_write_slice(&writer, reply);
    rb_write_slice(&writer, RB_S(" "));
    rb_write_slice(&writer, sid);
    rb_write_slice(&writer, RB_S(" "));
    rb_write_decimal(&writer, header_len);
    rb_write_slice(&writer, RB_S(" "));
    rb_write_decimal(&writer, header_len);
    rb_write_slice(&writer, RB_S("\r\n"));
    rb_write_slice(&writer, before);
    rb_write_slice(&writer, subject);
    rb_write_slice(&writer, after);
    rb_write_slice(&writer, RB_S("\r\n"));
    return writer.ok ? rb_writer_len(&writer) : 0;
}
