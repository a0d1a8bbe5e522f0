/* write_msg.c - writes a message in the client protocol: MSG or HMSG, and its payload.
 *
 * 1. The protocol line is made once per message; only the sid differs between receivers.
 * 2. Receivers with the same sid (clients of one program) get the same bytes. In a fan-out these
 *    are made once, in a block kept per kind of sid (core->shared_blocks), and every receiver refers to
 *    them; messages that follow one another continue the same segment. A receiver with other output
 *    in between gets a copy.
 */
#include "core/client/client_inside.h"
#include "core/deliver/delivery.h"
#include "core/conn/wire_log.h"
#include "proto/line.h"
#include "ringbus/check.h"

#define SHARED_BYTES (128 * 1024)

/* Writes " reply size\r\n"; `header_len` is 0 for a message without headers. */
static inline uint8_t *put_tail(uint8_t *at, struct rb_slice reply, uint32_t header_len,
                                uint32_t total_len)
{
    *at++ = ' ';
    if (reply.len > 0) {
        at = rb_line_put(at, reply);
        *at++ = ' ';
    }
    if (header_len > 0) {
        at = rb_line_put_u32(at, header_len);
        *at++ = ' ';
    }
    at = rb_line_put_u32(at, total_len);
    memcpy(at, "\r\n", 2);
    return at + 2;
}

static inline struct rb_slice shown_subject(const struct rb_msg *msg)
{
    return msg->shown.len > 0 ? msg->shown : msg->subject;
}

__attribute__((noinline)) static bool make_lines(struct rb_delivery *d)
{
    const struct rb_msg *msg = d->msg;
    struct rb_msg_lines *lines = &d->lines;
    size_t need = shown_subject(msg).len + 2 * msg->reply.len + 2 * RB_MSG_LINE_EXTRA;
    uint8_t *out = lines->small;
    if (need > RB_DELIVERY_LINE_SMALL) {
        lines->large = rb_buf_acquire(&d->core->bufs, (uint32_t)need);
        if (lines->large == NULL) {
            return false;
        }
        out = lines->large->data;
    }
    lines->hmsg = msg->header_len > 0;
    uint8_t *at = out;
    if (lines->hmsg) {
        *at++ = 'H';
    }
    memcpy(at, "MSG ", 4);
    at = rb_line_put(at + 4, shown_subject(msg));
    *at++ = ' ';
    lines->head = rb_slice_of(out, (size_t)(at - out));
    uint8_t *begin = at;
    uint32_t total_len = (uint32_t)msg->payload.len;
    at = put_tail(at, msg->reply, msg->header_len, total_len);
    lines->tail = rb_slice_of(begin, (size_t)(at - begin));
    if (lines->hmsg) {
        begin = at;
        at = put_tail(at, msg->reply, 0, total_len - msg->header_len);
        lines->plain_tail = rb_slice_of(begin, (size_t)(at - begin));
    }
    rb_assert((size_t)(at - out) <= need);
    lines->made = true;
    return true;
}

static inline uint8_t *put_message(uint8_t *at, struct rb_slice head, struct rb_slice tail,
                                   const struct rb_sub *sub, struct rb_slice payload)
{
    at = rb_line_put(at, head);
    at = rb_line_put(at, rb_slice_of(sub->sid, sub->sid_len));
    at = rb_line_put(at, tail);
    at = rb_line_put(at, payload);
    at[0] = '\r';
    at[1] = '\n';
    return at + 2;
}

static inline bool same_sid(const struct rb_sub *a, const struct rb_sub *b)
{
    return a->sid_len == b->sid_len && a->sid[0] == b->sid[0] &&
           (a->sid_len == 1 || memcmp(a->sid, b->sid, a->sid_len) == 0);
}

/* Finds or makes the shared bytes for this sid; NULL when there are too many kinds, or no
 * memory. */
static const struct rb_msg_variant *find_variant(struct rb_delivery *d, const struct rb_sub *sub,
                                                 bool plain, struct rb_slice head,
                                                 struct rb_slice tail, struct rb_slice payload)
{
    for (uint32_t i = 0; i < d->variant_count; i++) {
        const struct rb_msg_variant *variant = &d->variants[i];
        if (variant->plain == plain && same_sid(variant->sub, sub)) {
            return variant;
        }
    }
    size_t bytes = head.len + sub->sid_len + tail.len + payload.len + 2;
    if (d->variant_count == RB_DELIVERY_VARIANTS_MAX || bytes > SHARED_BYTES) {
        return NULL;
    }
    uint32_t kind =
        (uint32_t)sub->sid_len * 7 + (sub->sid_len > 0 ? sub->sid[sub->sid_len - 1] : 0);
    struct rb_buf **block =
        &d->core->shared_blocks[(kind + (plain ? 4 : 0)) % RB_CORE_SHARED_BLOCKS];
    if (*block == NULL || (*block)->cap - (*block)->len < bytes) {
        if (*block != NULL) {
            rb_buf_release(*block);
        }
        *block = rb_buf_acquire(&d->core->bufs, SHARED_BYTES);
        if (*block == NULL) {
            return NULL;
        }
    }
    struct rb_msg_variant *variant = &d->variants[d->variant_count++];
    *variant = (struct rb_msg_variant){
        .sub = sub, .buf = *block, .offset = (*block)->len, .len = (uint32_t)bytes, .plain = plain
    };
    (void)put_message((*block)->data + (*block)->len, head, tail, sub, payload);
    (*block)->len += (uint32_t)bytes;
    d->core->shared_bytes += (uint32_t)bytes;
    return variant;
}

/* Writes line and payload in one piece. */
static bool write_copied(struct rb_conn *conn, struct rb_slice head, struct rb_slice tail,
                         const struct rb_sub *sub, struct rb_slice payload)
{
    size_t bytes = head.len + sub->sid_len + tail.len + payload.len + 2;
    uint8_t *begin = rb_conn_reserve(conn, (uint32_t)bytes);
    if (begin == NULL) {
        return false;
    }
    (void)put_message(begin, head, tail, sub, payload);
    rb_conn_commit(conn, (uint32_t)bytes);
    return true;
}

static bool write_small(struct rb_delivery *d, struct rb_conn *conn, struct rb_slice head,
                        struct rb_slice tail, const struct rb_sub *sub, bool plain,
                        struct rb_slice payload)
{
    if (d->fan_out) {
        const struct rb_msg_variant *variant = find_variant(d, sub, plain, head, tail, payload);
        if (variant != NULL &&
            rb_conn_write_shared(conn, variant->buf, variant->offset, variant->len)) {
            return true;
        }
    }
    return write_copied(conn, head, tail, sub, payload);
}

static bool write_referenced(struct rb_delivery *d, struct rb_conn *conn, struct rb_slice head,
                             struct rb_slice tail, const struct rb_sub *sub, uint32_t skip)
{
    size_t bytes = head.len + sub->sid_len + tail.len;
    uint8_t *begin = rb_conn_reserve(conn, (uint32_t)bytes);
    if (begin == NULL || !rb_delivery_share_payload(d)) {
        return false;
    }
    (void)rb_line_put(rb_line_put(rb_line_put(begin, head), rb_slice_of(sub->sid, sub->sid_len)),
                      tail);
    rb_conn_commit(conn, (uint32_t)bytes);
    if (!rb_conn_write_ref(conn, d->shared, d->shared_offset + skip,
                           (uint32_t)d->msg->payload.len - skip)) {
        return false;
    }
    uint8_t *end = rb_conn_reserve(conn, 2);
    if (end == NULL) {
        return false;
    }
    end[0] = '\r';
    end[1] = '\n';
    rb_conn_commit(conn, 2);
    return true;
}

bool rb_client_write_msg(struct rb_delivery *d, struct rb_sub *sub)
{
    struct rb_conn *conn = sub->conn;
    const struct rb_msg *msg = d->msg;
    struct rb_msg_lines *lines = &d->lines;
    if (!lines->made && !make_lines(d)) {
        return false;
    }
    struct rb_slice head = lines->head, tail = lines->tail, payload = msg->payload;
    uint32_t skip = 0;
    if (lines->hmsg && !conn->client.headers) {
        head = rb_slice_of(head.ptr + 1, head.len - 1); /* "HMSG " without its H */
        tail = lines->plain_tail;
        skip = msg->header_len;
        payload = rb_slice_of(payload.ptr + skip, payload.len - skip);
    }
    bool written = payload.len < RB_REFERENCE_BYTES
                       ? write_small(d, conn, head, tail, sub, skip > 0, payload)
                       : write_referenced(d, conn, head, tail, sub, skip);
    if (!written) {
        return false;
    }
    if (d->core->log->trace) {
        const struct rb_slice parts[] = { head, rb_slice_of(sub->sid, sub->sid_len),
                                          rb_slice_of(tail.ptr, tail.len - 2) };
        rb_wire_log_sent(conn, parts, 3);
        rb_wire_log_payload(conn, true, payload, skip > 0 ? 0 : msg->header_len);
    }
    return true;
}

/* Returns the subscription of `conn` that waits for `reply`; NULL: none. */
static const struct rb_sub *waiting_sub(struct rb_conn *conn, struct rb_slice reply)
{
    const struct rb_match *match =
        conn->account->sublist == NULL ? NULL : rb_sublist_match(conn->account->sublist, reply);
    for (uint32_t i = 0; match != NULL && i < match->plain_count; i++) {
        const struct rb_sub *sub = RB_CONTAINER(match->plain[i], struct rb_sub, ref);
        if (sub->conn == conn && (sub->flags & RB_SUB_SHADOW) == 0) {
            return sub;
        }
    }
    return NULL;
}

void rb_client_no_responders(struct rb_conn *conn, struct rb_slice reply, struct rb_slice subject)
{
    const struct rb_sub *sub = waiting_sub(conn, reply);
    if (sub == NULL) {
        return;
    }
    size_t cap = reply.len + sub->sid_len + subject.len + 128;
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)cap);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t len =
        rb_encode_no_responders(out, cap, reply, rb_slice_of(sub->sid, sub->sid_len), subject);
    rb_assert(len > 0);
    rb_conn_commit(conn, (uint32_t)len);
    rb_conn_written(conn);
}
