/* codec_out.c - encodes the output of a connection for the wire: frames, records.
 *
 * 1. The connection's segments are plain protocol; encoding takes them from the front. Without TLS,
 *    masks and compression their blocks move to the wire uncopied, between frame headers.
 * 2. TLS records are best at 16 KiB: small segments are joined in the core's scratch memory first.
 * 3. Before the handshake is done (INFO in clear) plain bytes go to the wire unchanged.
 */
#include "core/conn/codec_inside.h"

#include "base/number.h"
#include "core/conn/buffers.h"
#include "core/conn/segs.h"
#include "core/conn/state.h"
#include "ringbus/check.h"

#define WIRE_BLOCK 32768
#define FRAME_MAX (512u * 1024)
#define RECORD_BYTES 16384
#define SLICES_MAX 256

/* The wire */

static struct rb_seg *append_codec_seg(struct rb_conn *conn, struct rb_buf *buf, bool own)
{
    struct rb_codec *codec = conn->client.codec;
    struct rb_seg *seg = rb_segs_acquire(conn);
    if (seg == NULL) {
        return NULL;
    }
    *seg = (struct rb_seg){ .buf = buf, .offset = buf->len, .own = own };
    rb_segs_append(&codec->wire_head, &codec->wire_tail, seg);
    return seg;
}

static bool append_wire(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->client.codec;
    while (bytes.len > 0) {
        struct rb_seg *tail = codec->wire_tail;
        if (tail == NULL || !tail->own || tail->buf->len == tail->buf->cap) {
            uint32_t cap = bytes.len < 1024 && tail == NULL ? 1024 : WIRE_BLOCK;
            struct rb_buf *buf = rb_buf_acquire(rb_buffers_pool(conn), cap);
            tail = buf == NULL ? NULL : append_codec_seg(conn, buf, true);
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

bool rb_codec_tunnel_sink(void *ctx, const uint8_t *bytes, size_t len)
{
    return append_wire(ctx, rb_slice_of(bytes, len));
}

bool rb_codec_put_wire(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_tls *tunnel = conn->client.codec->tunnel;
    return tunnel == NULL ? append_wire(conn, bytes)
                          : rb_tls_write(tunnel, bytes, rb_codec_tunnel_sink, conn) == RB_TLS_DONE;
}

bool rb_codec_sink(void *ctx, const uint8_t *bytes, size_t len)
{
    return rb_codec_put_wire(ctx, rb_slice_of(bytes, len));
}

bool rb_codec_put_plain(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->client.codec;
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
    struct rb_codec *codec = conn->client.codec;
    codec->wire_bytes -= bytes;
    rb_segs_consume(conn->core, &codec->wire_head, &codec->wire_tail, bytes);
    if (codec->wire_bytes == 0) {
        rb_codec_drop_output(conn);
    }
}

void rb_codec_drop_output(struct rb_conn *conn)
{
    while (conn->client.codec->wire_head != NULL) {
        rb_segs_release_first(conn->core, &conn->client.codec->wire_head,
                              &conn->client.codec->wire_tail);
    }
    conn->client.codec->wire_bytes = 0;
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

/* The first bytes of output, where they lie. */
struct front {
    struct rb_slice slices[SLICES_MAX];
    uint32_t count;
    size_t bytes;
};

static void find_front(const struct rb_conn *conn, size_t bytes_max, struct front *front)
{
    front->count = 0;
    front->bytes = 0;
    for (const struct rb_seg *seg = conn->seg_head;
         seg != NULL && front->count < SLICES_MAX && front->bytes < bytes_max; seg = seg->next) {
        size_t len = seg->len < bytes_max - front->bytes ? seg->len : bytes_max - front->bytes;
        if (len > 0) {
            front->slices[front->count++] = rb_slice_of(seg->buf->data + seg->offset, len);
            front->bytes += len;
        }
    }
}

static void take_front(struct rb_conn *conn, size_t bytes)
{
    while (bytes > 0) {
        uint32_t len = conn->seg_head->len < bytes ? conn->seg_head->len : (uint32_t)bytes;
        take_head(conn, len);
        bytes -= len;
    }
}

/* Moves the first `bytes` of output to the wire without a copy. */
static void move_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_codec *codec = conn->client.codec;
    while (bytes > 0) {
        struct rb_seg *seg = conn->seg_head;
        if (seg->len > bytes) { /* cut: the rest stays, the front is referred to */
            struct rb_seg *front = append_codec_seg(conn, seg->buf, false);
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

static bool is_encrypted(const struct rb_codec *codec)
{
    return codec->secure || codec->tunnel != NULL;
}

/* Encrypts output: large segments in place, small ones joined. */
static bool encrypt_output(struct rb_conn *conn, uint64_t bytes)
{
    while (bytes > 0) {
        struct rb_seg *seg = conn->seg_head;
        uint32_t len = seg->len < bytes ? seg->len : (uint32_t)bytes;
        if (len >= RECORD_BYTES || (len == bytes && len == seg->len)) {
            struct rb_slice piece = rb_slice_of(seg->buf->data + seg->offset, len);
            if (!rb_codec_put_plain(conn, piece)) {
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
            memcpy(conn->core->conn_room->join + joined, seg->buf->data + seg->offset, len);
            joined += len;
            bytes -= len;
            take_head(conn, len);
        }
        struct rb_slice piece = rb_slice_of(conn->core->conn_room->join, joined);
        if (!rb_codec_put_plain(conn, piece)) {
            return false;
        }
    }
    return true;
}

/* S2 */

/* Compresses `bytes` in `slices`, at most RB_S2_WRITE_MAX, into one chunk. */
static bool put_chunk(struct rb_conn *conn, const struct rb_slice *slices, uint32_t count,
                      size_t bytes)
{
    struct rb_codec_s2 *s2 = conn->client.codec->s2;
    struct rb_buf *buf = rb_buf_acquire(rb_buffers_pool(conn),
                                        (uint32_t)bytes + RB_S2_HEAD_BYTES + RB_S2_WRITE_EXTRA);
    if (buf == NULL) {
        return false;
    }
    struct rb_writer out = rb_writer_over(buf->data, buf->cap);
    if (!s2->begun) {
        s2->begun = true;
        rb_s2_write_head(&out);
    }
    size_t len = rb_writer_len(&out);
    len += rb_s2_pack(conn->core->conn_room->packer, s2->level, slices, count, buf->data + len);
    bool put = rb_codec_put_plain(conn, rb_slice_of(buf->data, len));
    rb_buf_release(buf);
    return put;
}

static bool pack_output(struct rb_conn *conn)
{
    struct front front;
    find_front(conn, RB_S2_WRITE_MAX, &front);
    bool put = put_chunk(conn, front.slices, front.count, front.bytes);
    take_front(conn, front.bytes);
    return put;
}

/* WebSocket frames */

struct ws_frame {
    uint8_t opcode;
    bool continues, more, compressed;
    size_t bytes;
};

/* Masks go to the peer and the proxies between, never to a publisher. Source: Steele, SplitMix64. */
static void next_mask(struct rb_codec *codec, uint8_t mask[4])
{
    uint64_t z = codec->mask_state += UINT64_C(0x9e3779b97f4a7c15);
    z = (z ^ z >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
    z = (z ^ z >> 27) * UINT64_C(0x94d049bb133111eb) >> 32;
    memcpy(mask, &z, 4);
}

static bool put_record(struct rb_conn *conn, struct rb_slice record)
{
    return conn->client.codec->s2 != NULL ? put_chunk(conn, &record, 1, record.len)
                                          : rb_codec_put_plain(conn, record);
}

/* Copies a frame to the wire, a record at a time; `slices` have frame.bytes together. */
static bool put_frame(struct rb_conn *conn, struct ws_frame frame, const struct rb_slice *slices,
                      uint32_t count)
{
    uint8_t record[RECORD_BYTES], mask[4];
    bool masks = conn->client.codec->masks;
    if (masks) {
        next_mask(conn->client.codec, mask);
    }
    size_t used = rb_ws_header(record, frame.opcode, !frame.continues, !frame.more,
                               frame.compressed, frame.bytes, masks ? mask : NULL);
    uint32_t at = 0;
    for (uint32_t i = 0; i < count; i++) {
        for (struct rb_slice rest = slices[i]; rest.len > 0;) {
            if (used == sizeof(record) && !put_record(conn, rb_slice_of(record, used))) {
                return false;
            }
            used %= sizeof(record);
            size_t len = rest.len < sizeof(record) - used ? rest.len : sizeof(record) - used;
            memcpy(record + used, rest.ptr, len);
            if (masks) {
                rb_ws_mask(record + used, len, mask, at);
            }
            rest = rb_slice_of(rest.ptr + len, rest.len - len);
            at += (uint32_t)len;
            used += len;
        }
    }
    return put_record(conn, rb_slice_of(record, used));
}

bool rb_codec_put_control(struct rb_conn *conn, uint8_t opcode, uint16_t code, struct rb_slice body)
{
    enum { HEAD_BYTES = 2 };
    uint8_t unmasked[RB_WS_HEADER_MAX + 125];
    size_t len = rb_ws_control(unmasked, opcode, code, body);
    struct rb_slice payload = rb_slice_of(unmasked + HEAD_BYTES, len - HEAD_BYTES);
    return put_frame(conn, (struct ws_frame){ .opcode = opcode, .bytes = payload.len }, &payload,
                     1);
}

/* Sends the first `bytes` of output as one deflated message. */
static bool compress_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_core *core = conn->core;
    struct front front;
    find_front(conn, bytes, &front);
    if (core->conn_room->deflater == NULL &&
        rb_ws_deflater_create(&core->conn_room->deflater) != RB_OK) {
        return false;
    }
    struct rb_buf *packed =
        rb_ws_deflate(core->conn_room->deflater, rb_buffers_pool(conn), front.slices, front.count);
    if (packed == NULL) {
        return false;
    }
    bool put = true;
    uint32_t frame_max = conn->client.codec->browser && !conn->client.codec->safari
                             ? RB_WS_BROWSER_FRAME
                             : UINT32_MAX;
    for (uint32_t at = 0; put && at < packed->len;) {
        uint32_t len = packed->len - at < frame_max ? packed->len - at : frame_max;
        struct rb_slice payload = rb_slice_of(packed->data + at, len);
        struct ws_frame frame = { .opcode = RB_WS_OP_BINARY,
                                  .continues = at > 0,
                                  .more = at + len < packed->len,
                                  .compressed = true,
                                  .bytes = len };
        put = put_frame(conn, frame, &payload, 1);
        at += len;
    }
    rb_buf_release(packed);
    take_front(conn, front.bytes);
    return put;
}

static bool copy_output(struct rb_conn *conn, uint64_t bytes)
{
    struct front front;
    find_front(conn, bytes, &front);
    bool put = put_frame(conn, (struct ws_frame){ .opcode = RB_WS_OP_BINARY, .bytes = front.bytes },
                         front.slices, front.count);
    take_front(conn, front.bytes);
    return put;
}

static bool frame_output(struct rb_conn *conn, uint64_t bytes)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->deflate && bytes > RB_WS_COMPRESS_MIN) {
        /* A server inflates at most 8 times its max_payload of one message. */
        uint64_t max =
            conn->client.type == RB_TYPE_LEAFNODE_WS ? conn->core->options.max_payload : bytes;
        return compress_output(conn, bytes < max ? bytes : max);
    }
    if (codec->masks || codec->s2 != NULL) {
        return copy_output(conn, bytes);
    }
    uint64_t frame_max = codec->browser ? RB_WS_BROWSER_FRAME : bytes;
    for (uint64_t at = 0; at < bytes;) {
        uint64_t len = bytes - at < frame_max ? bytes - at : frame_max;
        uint8_t head[RB_WS_HEADER_MAX];
        size_t head_len =
            rb_ws_header(head, RB_WS_OP_BINARY, at == 0, at + len == bytes, false, len, NULL);
        if (!rb_codec_put_plain(conn, rb_slice_of(head, head_len))) {
            return false;
        }
        if (!is_encrypted(codec)) {
            move_output(conn, len);
        } else if (!encrypt_output(conn, len)) {
            return false;
        }
        at += len;
    }
    return true;
}

static void encode(struct rb_conn *conn, uint64_t enough)
{
    struct rb_codec *codec = conn->client.codec;
    bool done = true;
    while (done && conn->pending_bytes > 0 && codec->wire_bytes < enough) {
        const uint64_t bytes = rb_min(conn->pending_bytes, rb_min(enough, FRAME_MAX));
        if (codec->ws) {
            done = frame_output(conn, bytes);
        } else if (codec->s2 != NULL) {
            done = pack_output(conn);
        } else if (is_encrypted(codec)) {
            done = encrypt_output(conn, bytes);
        } else {
            move_output(conn, bytes);
            done = conn->client.end_reason != RB_CLOSE_MEMORY;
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

void rb_codec_encode(struct rb_conn *conn, uint32_t enough)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->state == RB_LINK_HANDSHAKE || codec->state == RB_LINK_UPGRADE) {
        return; /* no protocol output before the codec is open */
    }
    encode(conn, enough);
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
    struct rb_codec *codec = conn->client.codec;
    if (codec == NULL || codec->step != NULL || conn->drop_output || conn->failed) {
        return;
    }
    if (codec->state == RB_LINK_OPEN) {
        rb_codec_encode_all(conn);
    }
    if (codec->ws && !codec->finished) {
        enum rb_close_reason reason = conn->client.end_reason;
        (void)rb_codec_put_control(conn, RB_WS_OP_CLOSE, close_code(reason),
                                   rb_slice_text(rb_close_reason_text(reason)));
    }
    codec->finished = true;
    if (codec->secure) {
        rb_tls_shutdown(codec->tls, rb_codec_sink, conn);
    }
    if (codec->tunnel != NULL) {
        rb_tls_shutdown(codec->tunnel, rb_codec_tunnel_sink, conn);
    }
}
