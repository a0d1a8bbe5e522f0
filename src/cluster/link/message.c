/* message.c - a message on a link of any kind, in both directions: its bytes, and its counters. */
#include "cluster/link/message.h"

#include <string.h>

#include "core/account/replies.h"
#include "core/conn/stall.h"
#include "core/deliver/answer.h"
#include "core/deliver/delivery.h"

#define SPENT_PARTS 1024u /* with less of the budget left, it counts as spent */

__attribute__((always_inline)) static inline bool write_msg(struct rb_conn *conn,
                                                            const struct rb_link_line *line,
                                                            const struct rb_msg *msg,
                                                            struct rb_slice reply)
{
    struct rb_slice payload = msg->payload;
    uint32_t header_len = msg->header_len;
    size_t bytes =
        line->origin.len + line->account.len + msg->subject.len + reply.len + RB_ROUTE_LINE_EXTRA;
    for (uint32_t i = 0; i < line->queue_count; i++) {
        bytes += line->queues[i].len + 1;
    }
    if (!conn->client.headers && header_len > 0) {
        payload = rb_slice_of(payload.ptr + header_len, payload.len - header_len);
        header_len = 0;
    }
    /* A block of another shard is counted beyond the budget, so only a copy keeps a vital link within its reserve. */
    bool large = payload.len >= RB_REFERENCE_BYTES && msg->buf != NULL &&
                 !(conn->client.vital && rb_budget_is_short(conn->core->budget, SPENT_PARTS));
    bytes += large ? 0 : payload.len + 2;
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)bytes);
    if (out == NULL) {
        return false;
    }
    size_t len = line->origin.len > 0
                     ? rb_route_put_leaf_msg(out, line->origin, line->account, msg->subject, reply,
                                             line->queues, line->queue_count, header_len,
                                             (uint32_t)payload.len)
                     : rb_route_put_msg(out, line->account, msg->subject, reply, line->queues,
                                        line->queue_count, header_len, (uint32_t)payload.len);
    if ((conn->client.type & RB_TYPE_LEAF) != 0 && header_len == 0) {
        out[0] = 'L'; /* LMSG in place of RMSG */
    }
    if (!large) {
        if (payload.len > 0) {
            memcpy(out + len, payload.ptr, payload.len);
        }
        memcpy(out + len + payload.len, "\r\n", 2);
        len += payload.len + 2;
    }
    rb_assert_slow(len <= bytes);
    rb_conn_commit(conn, (uint32_t)len);
    if (large) { /* it lies in a block: the output refers to it */
        uint32_t offset = (uint32_t)(payload.ptr - msg->buf->data);
        if (!rb_conn_write_ref(conn, msg->buf, offset, (uint32_t)payload.len)) {
            return false;
        }
        rb_conn_write(conn, RB_S("\r\n"));
    }
    return rb_conn_open(conn);
}

/* Writes a JetStream delivery, whose reply carries the subject for the client. */
__attribute__((noinline)) static bool
write_delivery(struct rb_conn *conn, const struct rb_link_line *line, const struct rb_msg *msg)
{
    struct rb_budget *budget = conn->core->budget;
    size_t len = msg->reply.len + 1 + msg->shown.len;
    uint8_t *reply = rb_alloc_forced(budget, len);
    if (reply == NULL) {
        return false;
    }
    memcpy(reply, msg->reply.ptr, msg->reply.len);
    reply[msg->reply.len] = '@';
    memcpy(reply + msg->reply.len + 1, msg->shown.ptr, msg->shown.len);
    bool written = write_msg(conn, line, msg, rb_slice_of(reply, len));
    rb_free(budget, reply, len);
    return written;
}

bool rb_link_send_msg(struct rb_link *link, struct rb_account *account,
                      const struct rb_link_line *line, const struct rb_msg *msg)
{
    struct rb_conn *conn = &link->conn;
    struct rb_link_traffic traffic = rb_link_traffic_of(conn, account);
    if (rb_answer_is_misdirected(msg)) {
        return false;
    }
    rb_holds_announce(&link->holds, conn, msg);
    rb_marks_announce(&link->marks, conn, link->protocol, account, msg);
    bool written =
        msg->shown.len > 0 && rb_slice_starts(rb_reply_plain(msg->reply), RB_S("$JS.ACK."))
            ? write_delivery(conn, line, msg)
            : write_msg(conn, line, msg, msg->reply);
    if (!written) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    conn->out_msgs++;
    conn->out_bytes += msg->payload.len;
    rb_link_count(&traffic.shard->out_msgs, &traffic.shard->out_bytes, msg->payload.len);
    rb_link_count(&traffic.account->out_msgs, &traffic.account->out_bytes, msg->payload.len);
    rb_link_count(&account->out_msgs, &account->out_bytes, msg->payload.len);
    if (conn->queued_ns == 0) {
        conn->queued_ns = msg->published_ns;
    }
    rb_conn_written_msg(conn, msg, NULL);
    return true;
}

void rb_link_send_interest(struct rb_link *link, const struct rb_link_line *line,
                           struct rb_slice subject, struct rb_slice queue, uint32_t weight)
{
    struct rb_conn *conn = &link->conn;
    size_t bytes =
        line->origin.len + line->account.len + subject.len + queue.len + RB_ROUTE_LINE_EXTRA;
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)bytes);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t len =
        line->origin.len > 0 || (conn->client.type & RB_TYPE_LEAF) != 0
            ? rb_route_put_leaf_interest(out, line->origin, line->account, subject, queue, weight)
            : rb_route_put_interest(out, line->account, subject, queue, weight);
    rb_assert_slow(len <= bytes);
    rb_conn_commit(conn, (uint32_t)len);
    rb_conn_written(conn);
}

void rb_link_fence_lead(struct rb_link *link, struct rb_watermark *mark,
                        const struct rb_link_line *line, struct rb_slice subject,
                        struct rb_slice queue, uint32_t weight)
{
    const uint64_t hashes[] = { rb_slice_hash(line->origin), rb_slice_hash(line->account),
                                rb_slice_hash(subject) };
    const struct rb_lead_interest interest = { queue,
                                               rb_slice_hash(rb_slice_of(hashes, sizeof(hashes))) };
    /* A link that still sends its first list has no message from before the election. */
    const bool is_new = !rb_replay_runs(&link->replay);
    link->lead_fence.mark = mark;
    if (weight == 0) {
        rb_lead_fence_remove(&link->lead_fence, interest);
    } else if (rb_conn_open(&link->conn) &&
               !rb_lead_fence_add(&link->lead_fence, link->conn.core->budget, interest, is_new)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MEMORY, true);
    }
}
