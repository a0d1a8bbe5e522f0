/* codec_out.c - encodes the output of a connection for the wire: frames, records.
 *
 * 1. The connection's segments are plain protocol; encoding takes them from the front. Without TLS
 *    and compression their blocks move to the wire uncopied, between frame headers.
 * 2. TLS records are best at 16 KiB: small segments are joined in the core's scratch memory first.
 * 3. Before the handshake is done (INFO in clear) plain bytes go to the wire unchanged.
 */
#include "core/conn/codec_inside.h"

#include "core/conn/segs.h"
#include "ringbus/check.h"

#define WIRE_BLOCK 32768
#define WIRE_ENOUGH (1024u * 1024)
#define FRAME_MAX (512u * 1024)
#define RECORD_BYTES 16384
#define SLICES_MAX 256

/* The wire */

static struct rb_seg *append_seg(struct rb_conn *conn, struct rb_buf *buf, bool own)
{
    struct rb_codec *codec = conn->codec;
    struct rb_seg *seg = rb_pool_acquire(&conn->core->seg_pool);
    if (seg == NULL) {
        return NULL;
    }
    *seg = (struct rb_seg){ .buf = buf, .offset = buf->len, .own = own };
    rb_segs_append(&codec->wire_head, &codec->wire_tail, seg);
    return seg;
}

bool rb_codec_put_wire(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->codec;
    while (bytes.len > 0) {
        struct rb_seg *tail = codec->wire_tail;
        if (tail == NULL || !tail->own || tail->buf->len == tail->buf->cap) {
            uint32_t cap = bytes.len < 1024 && tail == NULL ? 1024 : WIRE_BLOCK;
            struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, cap);
            tail = buf == NULL ? NULL : append_seg(conn, buf, true);
            if (tail == NULL) {
                if (buf != NULL) {
                    rb_buf_release(buf);
                }
                return false;
            }
        }
        size_t room = tail->buf->cap - tail->buf->len;
        size_t len = bytes.len < room ? bytes.len : room;
        memcpy(tail->buf->data + tail->buf->len, bytes.ptr, len);
        tail->buf->len += (uint32_t)len;
        tail->len += (uint32_t)len;
        codec->wire_bytes += len;
        bytes = rb_slice_of(bytes.ptr + len, bytes.len - len);
    }
    return true;
}

bool rb_codec_sink(void *ctx, const uint8_t *bytes, size_t len)
{
    return rb_codec_put_wire(ctx, rb_slice_of(bytes, len));
}

bool rb_codec_put_plain(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->codec;
    if (!codec->secure) {
        return rb_codec_put_wire(conn, bytes);
    }
    return rb_tls_write(codec->tls, bytes, rb_codec_sink, conn) == RB_TLS_DONE;
}

struct rb_seg *rb_codec_wire(struct rb_codec *codec)
{
    return codec->wire_head;
}

uint64_t rb_codec_wire_bytes(const struct rb_codec *codec)
{
    return codec->wire_bytes;
}

void rb_codec_sent(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_codec *codec = conn->codec;
    codec->wire_bytes -= bytes;
    rb_segs_consume(conn->core, &codec->wire_head, &codec->wire_tail, bytes);
    if (codec->wire_bytes == 0) {
        rb_codec_drop_output(conn);
    }
}

void rb_codec_drop_output(struct rb_conn *conn)
{
    while (conn->codec->wire_head != NULL) {
        rb_segs_release_first(conn->core, &conn->codec->wire_head, &conn->codec->wire_tail);
    }
    conn->codec->wire_bytes = 0;
}

/* Taking the connection's segments */

static void take_head(struct rb_conn *conn, uint32_t bytes)
{
    struct rb_seg *seg = conn->seg_head;
    conn->pending_bytes -= bytes;
    if (bytes < seg->len) {
        seg->offset += bytes;
        seg->len -= bytes;
        return;
    }
    rb_segs_release_first(conn->core, &conn->seg_head, &conn->seg_tail);
}

/* Moves the first `bytes` of output to the wire without a copy. */
static void move_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_codec *codec = conn->codec;
    while (bytes > 0) {
        struct rb_seg *seg = conn->seg_head;
        if (seg->len > bytes) { /* cut: the rest stays, the front is referred to */
            struct rb_seg *front = append_seg(conn, seg->buf, false);
            if (front == NULL) {
                rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
                return;
            }
            rb_buf_hold(seg->buf);
            front->offset = seg->offset;
            front->len = (uint32_t)bytes;
            codec->wire_bytes += bytes;
            take_head(conn, (uint32_t)bytes);
            return;
        }
        (void)rb_segs_pop(&conn->seg_head, &conn->seg_tail);
        conn->pending_bytes -= seg->len;
        bytes -= seg->len;
        codec->wire_bytes += seg->len;
        seg->own = false; /* a frame header must not be appended behind it */
        rb_segs_append(&codec->wire_head, &codec->wire_tail, seg);
    }
}

/* Encrypts output without WebSocket: large segments in place, small ones joined. */
static bool encrypt_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_codec *codec = conn->codec;
    while (bytes > 0) {
        struct rb_seg *seg = conn->seg_head;
        uint32_t len = seg->len < bytes ? seg->len : (uint32_t)bytes;
        if (len >= RECORD_BYTES || (len == bytes && len == seg->len)) {
            struct rb_slice piece = rb_slice_of(seg->buf->data + seg->offset, len);
            if (rb_tls_write(codec->tls, piece, rb_codec_sink, conn) != RB_TLS_DONE) {
                return false;
            }
            take_head(conn, len);
            bytes -= len;
            continue;
        }
        size_t joined = 0;
        while (bytes > 0 && joined < RECORD_BYTES) {
            seg = conn->seg_head;
            len = seg->len < bytes ? seg->len : (uint32_t)bytes;
            len = len < RECORD_BYTES - joined ? len : (uint32_t)(RECORD_BYTES - joined);
            memcpy(conn->core->join + joined, seg->buf->data + seg->offset, len);
            joined += len;
            bytes -= len;
            take_head(conn, len);
        }
        struct rb_slice piece = rb_slice_of(conn->core->join, joined);
        if (rb_tls_write(codec->tls, piece, rb_codec_sink, conn) != RB_TLS_DONE) {
            return false;
        }
    }
    return true;
}

/* WebSocket frames */

static bool put_frame_head(struct rb_conn *conn, bool first, bool fin, bool compressed,
                           uint64_t bytes)
{
    uint8_t head[RB_WS_HEADER_MAX];
    size_t len = rb_ws_header(head, 2, first, fin, compressed, bytes, NULL);
    return rb_codec_put_plain(conn, rb_slice_of(head, len));
}

/* Sends the first `bytes` of output as one deflated message. */
static bool compress_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_core *core = conn->core;
    struct rb_slice slices[SLICES_MAX];
    uint32_t count = 0;
    uint64_t left = bytes;
    for (struct rb_seg *seg = conn->seg_head; left > 0 && count < SLICES_MAX; seg = seg->next) {
        uint32_t len = seg->len < left ? seg->len : (uint32_t)left;
        slices[count++] = rb_slice_of(seg->buf->data + seg->offset, len);
        left -= len;
    }
    bytes -= left;
    if (core->deflater == NULL && rb_ws_deflater_create(&core->deflater) != RB_OK) {
        return false;
    }
    struct rb_buf *packed = rb_ws_deflate(core->deflater, &core->bufs, slices, count);
    if (packed == NULL) {
        return false;
    }
    bool put = true;
    uint32_t frame_max =
        conn->codec->browser && !conn->codec->safari ? RB_WS_BROWSER_FRAME : UINT32_MAX;
    for (uint32_t at = 0; put && at < packed->len;) {
        uint32_t len = packed->len - at < frame_max ? packed->len - at : frame_max;
        put = put_frame_head(conn, at == 0, at + len == packed->len, at == 0, len) &&
              rb_codec_put_plain(conn, rb_slice_of(packed->data + at, len));
        at += len;
    }
    rb_buf_release(packed);
    while (bytes > 0) {
        uint32_t len = conn->seg_head->len < bytes ? conn->seg_head->len : (uint32_t)bytes;
        take_head(conn, len);
        bytes -= len;
    }
    return put;
}

static bool frame_output(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->codec;
    uint64_t bytes = conn->pending_bytes < FRAME_MAX ? conn->pending_bytes : FRAME_MAX;
    if (codec->deflate && bytes > RB_WS_COMPRESS_MIN) {
        return compress_output(conn, bytes);
    }
    uint64_t frame_max = codec->browser ? RB_WS_BROWSER_FRAME : bytes;
    for (uint64_t at = 0; at < bytes;) {
        uint64_t len = bytes - at < frame_max ? bytes - at : frame_max;
        if (!put_frame_head(conn, at == 0, at + len == bytes, false, len)) {
            return false;
        }
        if (codec->secure) {
            if (!encrypt_output(conn, len)) {
                return false;
            }
        } else {
            move_output(conn, len);
        }
        at += len;
    }
    return true;
}

/* Compresses one chunk of the first bytes of output. */
static bool pack_output(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->codec;
    struct rb_slice slices[SLICES_MAX];
    uint32_t count = 0;
    size_t bytes = 0;
    for (struct rb_seg *seg = conn->seg_head;
         seg != NULL && count < SLICES_MAX && bytes < RB_S2_WRITE_MAX; seg = seg->next) {
        size_t len = seg->len < RB_S2_WRITE_MAX - bytes ? seg->len : RB_S2_WRITE_MAX - bytes;
        if (len > 0) {
            slices[count++] = rb_slice_of(seg->buf->data + seg->offset, len);
            bytes += len;
        }
    }
    struct rb_buf *buf =
        rb_buf_acquire(&conn->core->bufs, (uint32_t)bytes + RB_S2_HEAD_BYTES + RB_S2_WRITE_EXTRA);
    if (buf == NULL) {
        return false;
    }
    struct rb_writer out = rb_writer_over(buf->data, buf->cap);
    if (!codec->s2->begun) {
        codec->s2->begun = true;
        rb_s2_write_head(&out);
    }
    size_t head = rb_writer_len(&out);
    size_t len =
        head + rb_s2_pack(conn->core->packer, codec->s2->level, slices, count, buf->data + head);
    bool put = rb_codec_put_plain(conn, rb_slice_of(buf->data, len));
    rb_buf_release(buf);
    while (bytes > 0) {
        uint32_t part = conn->seg_head->len < bytes ? conn->seg_head->len : (uint32_t)bytes;
        take_head(conn, part);
        bytes -= part;
    }
    return put;
}

static void encode(struct rb_conn *conn, uint64_t enough)
{
    struct rb_codec *codec = conn->codec;
    bool done = true;
    while (done && conn->pending_bytes > 0 && codec->wire_bytes < enough) {
        uint64_t bytes = conn->pending_bytes < FRAME_MAX ? conn->pending_bytes : FRAME_MAX;
        if (codec->ws) {
            done = frame_output(conn);
        } else if (codec->s2 != NULL) {
            done = pack_output(conn);
        } else if (codec->secure) {
            done = encrypt_output(conn, bytes);
        } else {
            move_output(conn, bytes);
            done = conn->end_reason != RB_CLOSE_MEMORY;
        }
    }
    if (!done) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else if (conn->pending_bytes == 0 && conn->seg_head != NULL) {
        while (conn->seg_head != NULL) { /* segments without bytes */
            take_head(conn, conn->seg_head->len);
        }
    }
}

void rb_codec_encode(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->codec;
    if (codec->state == RB_LINK_HANDSHAKE || codec->state == RB_LINK_UPGRADE) {
        return; /* no protocol output before the codec is open */
    }
    encode(conn, WIRE_ENOUGH);
}

void rb_codec_encode_all(struct rb_conn *conn)
{
    encode(conn, UINT64_MAX);
}

static uint16_t close_code(enum rb_close_reason reason)
{
    switch (reason) {
    case RB_CLOSE_CLIENT:
        return RB_WS_NORMAL;
    case RB_CLOSE_AUTH_TIMEOUT:
    case RB_CLOSE_AUTH:
    case RB_CLOSE_SLOW_PENDING:
    case RB_CLOSE_SLOW_DEADLINE:
    case RB_CLOSE_MAX_SUBS:
    case RB_CLOSE_MAX_CONNS:
    case RB_CLOSE_ACCOUNT_CONNS:
    case RB_CLOSE_MAX_CONTROL_LINE:
    case RB_CLOSE_MISSING_ACCOUNT:
        return RB_WS_POLICY;
    case RB_CLOSE_TLS:
        return RB_WS_TLS;
    case RB_CLOSE_PARSE:
    case RB_CLOSE_PROTOCOL:
    case RB_CLOSE_BAD_VERSION:
        return RB_WS_PROTOCOL;
    case RB_CLOSE_MAX_PAYLOAD:
        return RB_WS_TOO_BIG;
    case RB_CLOSE_WRITE:
    case RB_CLOSE_READ:
    case RB_CLOSE_STALE:
    case RB_CLOSE_SHUTDOWN:
        return RB_WS_GOING_AWAY;
    default:
        return RB_WS_INTERNAL;
    }
}

void rb_codec_finish(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->codec;
    if (codec == NULL || codec->step != NULL || conn->drop_output || conn->failed) {
        return;
    }
    if (codec->state == RB_LINK_OPEN) {
        rb_codec_encode_all(conn);
    }
    if (codec->ws && !codec->finished) {
        uint8_t frame[RB_WS_HEADER_MAX + 125];
        enum rb_close_reason reason = (enum rb_close_reason)conn->end_reason;
        size_t len = rb_ws_control(frame, 8, close_code(reason),
                                   rb_slice_text(rb_close_reason_text(reason)));
        (void)rb_codec_put_plain(conn, rb_slice_of(frame, len));
    }
    codec->finished = true;
    if (codec->secure) {
        rb_tls_shutdown(codec->tls, rb_codec_sink, conn);
    }
}
