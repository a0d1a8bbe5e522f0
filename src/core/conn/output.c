/* output.c - the output of a connection: a list of segments over counted blocks.
 *
 *      seg_head                                seg_tail
 *   [ sent | in flight ] -> [ in flight ] -> [ in flight | being filled | room ]
 *
 * 1. pending_bytes is the sum of all segment lengths; the first send_bytes of them are in flight.
 * 2. Bytes in flight never move: a block is only appended to, behind what was given to the
 *    transport.
 * 3. A connection without output holds no block and no segment.
 * 4. Blocks that others refer to (large payloads) are never appended to.
 */
#include "core/conn/conn.h"

#include "base/number.h"
#include "core/conn/buffers.h"
#include "core/conn/codec.h"
#include "core/conn/segs.h"
#include "core/conn/sockets.h"
#include "core/conn/stall.h"
#include "ringbus/check.h"

#define BLOCK_SMALL_BYTES 1024
#define BLOCK_LARGE_BYTES (32 * 1024)
#define SHARED_AFTER_BYTES 512

static struct rb_seg *append_seg(struct rb_conn *conn, struct rb_buf *buf, bool own)
{
    struct rb_seg *seg = rb_segs_acquire(conn);
    if (seg == NULL) {
        return NULL;
    }
    *seg = (struct rb_seg){ .buf = buf, .offset = buf->len, .own = own };
    rb_segs_append(&conn->seg_head, &conn->seg_tail, seg);
    return seg;
}

uint8_t *rb_conn_reserve(struct rb_conn *conn, uint32_t bytes)
{
    struct rb_seg *tail = conn->seg_tail;
    if (tail != NULL && tail->own && tail->buf->cap - tail->buf->len >= bytes) {
        return tail->buf->data + tail->buf->len;
    }
    uint32_t cap = BLOCK_SMALL_BYTES;
    /* Behind a large payload often comes only a protocol line, and the next such payload. */
    if (tail != NULL ? tail->own : conn->flushed_bytes > BLOCK_SMALL_BYTES) {
        /* Many receivers need their next blocks at the same moment. */
        cap = rb_buffers_are_ample(conn->core)
                  ? BLOCK_LARGE_BYTES
                  : (uint32_t)rb_min(conn->pending_bytes / 8, BLOCK_LARGE_BYTES);
    }
    struct rb_buf *buf = rb_buf_acquire(rb_buffers_pool(conn), bytes > cap ? bytes : cap);
    if (buf == NULL) {
        return NULL;
    }
    if (append_seg(conn, buf, true) == NULL) {
        rb_buf_release(buf);
        return NULL;
    }
    return buf->data;
}

void rb_conn_commit(struct rb_conn *conn, uint32_t bytes)
{
    struct rb_seg *tail = conn->seg_tail;
    tail->len += bytes;
    tail->buf->len += bytes;
    conn->pending_bytes += bytes;
}

void rb_conn_write(struct rb_conn *conn, struct rb_slice bytes)
{
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)bytes.len);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    memcpy(out, bytes.ptr, bytes.len);
    rb_conn_commit(conn, (uint32_t)bytes.len);
}

bool rb_conn_write_ref(struct rb_conn *conn, struct rb_buf *buf, uint32_t offset, uint32_t len)
{
    struct rb_seg *seg = append_seg(conn, buf, false);
    if (seg == NULL) {
        return false;
    }
    rb_buf_hold(buf);
    seg->offset = offset;
    seg->len = len;
    conn->pending_bytes += len;
    return true;
}

bool rb_conn_write_shared(struct rb_conn *conn, struct rb_buf *buf, uint32_t offset, uint32_t len)
{
    struct rb_seg *tail = conn->seg_tail;
    if (tail != NULL && tail->buf == buf && tail->offset + tail->len == offset) {
        tail->len += len;
        conn->pending_bytes += len;
        return true;
    }
    if (tail != NULL && tail->len < SHARED_AFTER_BYTES) {
        return false; /* outputs of several kinds alternate: segments would be too small */
    }
    return rb_conn_write_ref(conn, buf, offset, len);
}

uint64_t rb_conn_pending(const struct rb_conn *conn)
{
    return conn->pending_bytes +
           (conn->client.codec == NULL ? 0 : rb_codec_wire_bytes(conn->client.codec));
}

static void end_as_slow(struct rb_conn *conn)
{
    rb_counter_add(&conn->core->stats.slow_consumers, 1);
    rb_counter_add(&conn->account->slow_consumers, 1);
    rb_conn_want_end(conn, RB_CLOSE_SLOW_PENDING, true);
}

void rb_conn_end_slow(struct rb_conn *conn, uint64_t bytes)
{
    rb_conn_log(conn, RB_LOG_INF,
                "Slow Consumer Detected: %llu pending bytes take the rest of memory_budget",
                (unsigned long long)bytes);
    rb_conn_report_memory(conn, RB_GROWTH_RECEIVERS, "is closed");
    end_as_slow(conn);
}

/* Ends a connection with too much pending output, or with more than is left of a budget that is
 * nearly spent: that cannot wait for a pass (buffers.h). True: it ends. */
__attribute__((noinline)) static bool end_slow(struct rb_conn *conn)
{
    const struct rb_budget *budget = conn->core->budget;
    uint64_t max = conn->client.kind->pending_max(conn), pending = rb_conn_pending(conn);
    bool exceeds = pending > max + conn->stall.excused_bytes + conn->stall.window_bytes &&
                   !rb_conn_is_moving(conn);
    bool takes_rest = rb_budget_is_short(budget, 16) && pending > rb_budget_left(budget) &&
                      pending > conn->core->options.max_payload + (uint64_t)RB_CONN_SEND_BYTES &&
                      !rb_stall_spares(conn);
    if (rb_list_empty(&conn->buffers.link) && pending > RB_UNKNOWN_PENDING_MAX) {
        rb_buffers_watch(conn);
    }
    if (!(exceeds || takes_rest) || conn->client.end_reason != RB_CLOSE_NONE) {
        return false;
    }
    if (exceeds) {
        rb_conn_log(conn, RB_LOG_INF, "Slow Consumer Detected: MaxPending of %llu Exceeded",
                    (unsigned long long)max);
        end_as_slow(conn);
    } else {
        rb_conn_end_slow(conn, pending);
    }
    return true;
}

void rb_conn_written(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (!rb_conn_has_little(conn) && end_slow(conn)) {
        return;
    }
    rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
}

uint64_t rb_conn_write_deadline(const struct rb_conn *conn)
{
    return conn->client.kind->write_deadline_ns != NULL ? conn->client.kind->write_deadline_ns(conn)
                                                        : conn->core->options.write_deadline_ns;
}

void rb_conn_flush(struct rb_conn *conn, uint32_t bytes_max)
{
    if (conn->sending || conn->failed || conn->client.state == RB_CONN_CLOSING) {
        return;
    }
    const bool moves = rb_conn_is_moving(conn); /* it sends only what is encoded already */
    if (moves && (conn->client.codec == NULL || rb_codec_wire(conn->client.codec) == NULL)) {
        return;
    }
    const uint32_t wanted = (uint32_t)rb_min(rb_conn_pending(conn), bytes_max);
    if (rb_sockets_moved(conn, wanted)) {
        const uint32_t admitted = rb_sockets_admit(conn, wanted);
        bytes_max = admitted < wanted ? admitted : bytes_max;
    }
    struct rb_seg *head = conn->seg_head;
    if (conn->client.codec != NULL) {
        rb_codec_encode(conn, moves ? 0 : bytes_max);
        head = rb_codec_wire(conn->client.codec);
    }
    if (head == NULL) {
        return;
    }
    /* Bytes count as pending until their send ends, and a paced publisher goes on meanwhile. */
    uint64_t share = conn->core->options.max_pending / 8;
    if (share < bytes_max && (conn->client.type & RB_TYPE_LINK) == 0) {
        bytes_max = share > BLOCK_LARGE_BYTES ? (uint32_t)share : BLOCK_LARGE_BYTES;
    }
    struct rb_slice slices[RB_SEND_SLICES_MAX];
    uint32_t count = 0;
    uint64_t bytes = 0;
    for (struct rb_seg *seg = head; seg != NULL && count < RB_SEND_SLICES_MAX && bytes < bytes_max;
         seg = seg->next) {
        if (seg->len > 0) {
            uint32_t len = seg->len < bytes_max ? seg->len : bytes_max;
            slices[count++] = rb_slice_of(seg->buf->data + seg->offset, len);
            bytes += len;
        }
    }
    if (count == 0) {
        rb_conn_drop_output(conn);
        return;
    }
    struct rb_core *core = conn->core;
    rb_histogram_add(&core->stats.pending_bytes, rb_conn_pending(conn));
    enum rb_err err = rb_transport_send(core->transport, conn->id, slices, count);
    if (err == RB_ERR_FULL) {
        rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
        return;
    }
    if (err != RB_OK) {
        conn->failed = true;
        rb_conn_want_end(conn, RB_CLOSE_WRITE, true);
        return;
    }
    conn->sending = true;
    conn->send_bytes = bytes;
    conn->flushed_bytes = bytes > UINT32_MAX ? UINT32_MAX : (uint32_t)bytes;
    conn->send_started_ns = core->now_ns;
    if (!rb_timer_armed(&conn->write_timer)) {
        rb_wheel_arm(&core->wheel, &conn->write_timer, core->now_ns + rb_conn_write_deadline(conn));
    }
}

void rb_conn_sent(struct rb_conn *conn)
{
    uint64_t left = conn->send_bytes;
    conn->sending = false;
    conn->send_bytes = 0;
    if (conn->client.codec != NULL) {
        rb_codec_sent(conn, left);
        return;
    }
    rb_assert(left <= conn->pending_bytes);
    conn->pending_bytes -= left;
    rb_segs_consume(conn->core, &conn->seg_head, &conn->seg_tail, left);
    if (conn->pending_bytes == 0) {
        rb_conn_drop_output(conn);
    }
}

void rb_conn_drop_output(struct rb_conn *conn)
{
    rb_assert(!conn->sending);
    while (conn->seg_head != NULL) {
        rb_segs_release_first(conn->core, &conn->seg_head, &conn->seg_tail);
    }
    conn->pending_bytes = 0;
    if (conn->client.codec != NULL) {
        rb_codec_drop_output(conn);
    }
}
