/* publisher.c - see publisher.h. */
#include "core/deliver/publisher.h"

#include "json/write.h"
#include "jwt/user.h"
#include "proto/publisher_header.h"
#include "proto/reserved.h"

constexpr size_t NAME_LINE_BYTES = 64; /* beside account and user */
constexpr size_t ESCAPED_BYTES = 6;    /* of one byte in JSON, at most */

/* Completes *msg from its new headers, which are in `buf` already. */
static void take_headers(struct rb_msg *msg, struct rb_buf *buf, size_t header_len)
{
    const struct rb_slice body = rb_msg_body(msg);
    if (body.len > 0) {
        memcpy(buf->data + header_len, body.ptr, body.len);
    }
    buf->len = (uint32_t)(header_len + body.len);
    msg->buf = buf;
    msg->header_len = (uint32_t)header_len;
    msg->payload = rb_slice_of(buf->data, buf->len);
}

struct rb_buf *rb_publisher_remove(struct rb_core *core, struct rb_msg *msg)
{
    const struct rb_slice block = rb_slice_of(msg->payload.ptr, msg->header_len);
    if (!rb_publisher_has_claim(block)) {
        return nullptr;
    }
    struct rb_buf *const buf = rb_buf_acquire(&core->bufs, (uint32_t)msg->payload.len);
    if (buf == nullptr) {
        msg->payload = rb_msg_body(msg);
        msg->header_len = 0;
        return nullptr;
    }
    take_headers(msg, buf, rb_publisher_remove_claims(buf->data, block));
    return buf;
}

/* Ends the block, whose empty line is not written yet. Returns the bytes that it has added. */
static size_t put_name_line(const struct rb_conn *conn, uint8_t *at, size_t cap)
{
    struct rb_out out = rb_out_over(at, cap);
    rb_out_put(&out, RB_S(RB_PUBLISHER_HEADER ": "));
    rb_json_begin(&out);
    rb_json_object(&out);
    rb_json_set_string(&out, "acc", conn->account->name);
    rb_json_opt_string(&out, "user", rb_conn_user_name(conn));
    rb_json_object_end(&out);
    rb_out_put(&out, RB_S("\r\n\r\n"));
    rb_assert(!out.failed);
    return out.len;
}

static enum rb_naming put_name(const struct rb_conn *conn, struct rb_msg *msg, struct rb_buf *buf)
{
    const struct rb_slice block = msg->header_len > 0
                                      ? rb_slice_of(msg->payload.ptr, msg->header_len)
                                      : RB_S("NATS/1.0\r\n\r\n");
    size_t len = rb_publisher_remove_claims(buf->data, block);
    if (!rb_publisher_block_is_sound(rb_slice_of(buf->data, len))) {
        return RB_NAMING_MALFORMED;
    }
    len -= strlen("\r\n");
    len += put_name_line(conn, buf->data + len, buf->cap - len);
    if (len + rb_msg_body(msg).len > conn->client.max_payload) {
        return RB_NAMING_TOO_LARGE;
    }
    take_headers(msg, buf, len);
    return RB_NAMING_DONE;
}

enum rb_naming rb_publisher_name(const struct rb_conn *conn, struct rb_msg *msg,
                                 struct rb_buf **ret_buf)
{
    enum rb_naming naming = RB_NAMING_DONE;
    if (!rb_reserved_request(msg->subject)) {
        const size_t bytes =
            msg->payload.len + NAME_LINE_BYTES +
            ESCAPED_BYTES * (conn->account->name.len + rb_conn_user_name(conn).len);
        *ret_buf = rb_buf_acquire(&conn->core->bufs, (uint32_t)bytes);
        naming = *ret_buf == nullptr ? RB_NAMING_NO_MEMORY : put_name(conn, msg, *ret_buf);
        if (naming == RB_NAMING_DONE) {
            return naming;
        }
        rb_publisher_release(*ret_buf);
    }
    *ret_buf = rb_publisher_remove(conn->core, msg);
    return naming;
}

bool rb_publisher_is_trusted(const struct rb_conn *conn)
{
    return conn->client.claims != nullptr
               ? conn->client.claims->passes_publishers
               : conn->client.user != nullptr && conn->client.user->passes_publishers;
}
