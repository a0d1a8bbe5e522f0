/* codec.c - the steps before a connection is open, and decoding of input.
 *
 *   FIRST --bytes--> (TLS first)                PROXY --header, or none--> next
 *     `--fallback time--> INFO in clear, next   SNIFF --0x16--> HANDSHAKE, else--> plain
 *   HANDSHAKE --done--> UPGRADE (rb_codec_websocket) or OPEN   UPGRADE --101--> OPEN
 *
 * 1. Until OPEN, bytes are kept in `in`: at most KEPT_MAX, or an upgrade request of RB_WS_HEAD_MAX.
 *    A peer that sends more is disconnected. During a handshake step the transport pauses instead,
 *    and the bytes that it had taken are kept. All above KEPT_SMALL is counted for the whole shard.
 * 2. A handshake step runs on a helper thread with a copy of `in`; meanwhile the shard only
 *    collects bytes. One step is under way at a time, and only that step uses the codec's TLS.
 * 3. Wire segments are in order; appended bytes never change.
 */
#include "core/conn/codec.h"

#include <stdlib.h>

#include "core/conn/buffers.h"
#include "core/conn/codec_inside.h"
#include "core/conn/state.h"
#include "proto/http.h"
#include "proto/proxy.h"
#include "ringbus/check.h"

#define KEPT_MAX 65536
#define KEPT_SMALL 32768
#define PROXY_TIMEOUT_NS (5 * UINT64_C(1000000000))

typedef void (*take_bytes)(struct rb_conn *conn, struct rb_slice bytes);

static void take_peer_bytes(struct rb_conn *conn, struct rb_slice bytes);

void rb_codec_arm(struct rb_conn *conn, uint64_t after_ns)
{
    rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->core->now_ns + after_ns);
}

bool rb_codec_websocket(const struct rb_conn *conn)
{
    return conn->client.type == RB_TYPE_WEBSOCKET;
}

struct rb_tls_context *rb_codec_context_of(const struct rb_conn *conn)
{
    const struct rb_core_settings *settings = conn->core->settings;
    return rb_codec_websocket(conn)            ? settings->ws_tls
           : conn->client.type == RB_TYPE_MQTT ? settings->mqtt_tls
                                               : settings->tls;
}

uint64_t rb_codec_tls_timeout(const struct rb_conn *conn)
{
    const struct rb_core_options *options = &conn->core->options;
    return rb_codec_websocket(conn)            ? options->ws_tls_timeout_ns
           : conn->client.type == RB_TYPE_MQTT ? conn->core->settings->mqtt_tls_timeout_ns
                                               : options->tls_timeout_ns;
}

static bool tls_optional(const struct rb_conn *conn)
{
    return !rb_codec_websocket(conn) &&
           (conn->core->options.allow_non_tls || conn->client.type == RB_TYPE_IN_PROCESS);
}

/* Bytes kept until the codec is open */

void rb_codec_set_kept(struct rb_conn *conn, struct rb_buf *buf)
{
    struct rb_codec *codec = conn->client.codec;
    conn->core->large_bytes -= codec->large_bytes;
    codec->large_bytes = buf != NULL && buf->cap > KEPT_SMALL ? buf->cap : 0;
    conn->core->large_bytes += codec->large_bytes;
    codec->in = buf;
}

static uint32_t kept_max(const struct rb_codec *codec)
{
    return codec->state == RB_LINK_UPGRADE     ? RB_WS_HEAD_MAX + RB_RECV_BYTES
           : codec->state == RB_LINK_HANDSHAKE ? UINT32_MAX
                                               : KEPT_MAX;
}

/* Makes room for `bytes` more and at least doubles it, so that many small pieces are not copied
 * again and again. */
static bool grow_kept(struct rb_conn *conn, size_t bytes)
{
    struct rb_codec *codec = conn->client.codec;
    size_t len = codec->in == NULL ? 0 : codec->in->len;
    size_t cap = len + bytes > 2 * len ? len + bytes : 2 * len;
    if (cap > KEPT_SMALL && conn->core->large_bytes + cap > RB_UNKNOWN_LARGE_MAX) {
        return false;
    }
    struct rb_buf *buf = rb_buf_acquire(rb_buffers_pool(conn), (uint32_t)cap);
    if (buf == NULL) {
        return false;
    }
    if (codec->in != NULL) {
        memcpy(buf->data, codec->in->data, len);
        buf->len = (uint32_t)len;
        rb_buf_release(codec->in);
    }
    rb_codec_set_kept(conn, buf);
    return true;
}

void rb_codec_keep_input(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->client.codec;
    size_t len = codec->in == NULL ? 0 : codec->in->len;
    if (bytes.len == 0) {
        return;
    }
    if (len + bytes.len > kept_max(codec)) {
        rb_conn_log(conn, RB_LOG_ERR,
                    "connection sent more than %u bytes before its handshake ended",
                    kept_max(codec));
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
        return;
    }
    if ((codec->in == NULL || codec->in->cap - len < bytes.len) && !grow_kept(conn, bytes.len)) {
        rb_conn_log(conn, RB_LOG_ERR,
                    "memory budget spent: connection closed during its handshake");
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    memcpy(codec->in->data + len, bytes.ptr, bytes.len);
    codec->in->len = (uint32_t)(len + bytes.len);
    if (codec->step != NULL && !codec->paused && codec->in->len > KEPT_SMALL) {
        codec->paused = true;
        rb_transport_credit(conn->core->transport, conn->id, false);
    }
}

struct rb_slice rb_codec_kept(const struct rb_codec *codec)
{
    return codec->in == NULL ? (struct rb_slice){ NULL, 0 }
                             : rb_slice_of(codec->in->data, codec->in->len);
}

void rb_codec_drop_front(struct rb_conn *conn, size_t bytes)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->in == NULL) {
        return;
    }
    memmove(codec->in->data, codec->in->data + bytes, codec->in->len - bytes);
    codec->in->len -= (uint32_t)bytes;
    if (codec->in->len == 0) {
        rb_buf_release(codec->in);
        rb_codec_set_kept(conn, NULL);
    }
}

/* Opening */

static void pass_kept(struct rb_conn *conn, take_bytes take)
{
    struct rb_buf *rest = conn->client.codec->in;
    rb_codec_set_kept(conn, NULL);
    if (rest != NULL) {
        take(conn, rb_slice_of(rest->data, rest->len));
        rb_buf_release(rest);
    }
}

void rb_codec_receive_kept(struct rb_conn *conn)
{
    pass_kept(conn, take_peer_bytes);
}

void rb_codec_tunnel(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    rb_assert(codec->secure && codec->tunnel == NULL);
    codec->tunnel = codec->tls;
    codec->tls = NULL;
    codec->secure = false;
    rb_tls_peer_free(codec->peer);
    codec->peer = NULL;
    pass_kept(conn, rb_codec_receive);
}

bool rb_codec_settle(struct rb_conn *conn)
{
    if (conn->client.codec != NULL) {
        rb_codec_encode_all(conn);
        return true;
    }
    struct rb_codec *codec = rb_alloc(conn->core->budget, sizeof(*codec));
    if (codec == NULL) {
        return false;
    }
    codec->state = RB_LINK_OPEN;
    codec->wire_head = conn->seg_head; /* a send of them may be under way */
    codec->wire_tail = conn->seg_tail;
    codec->wire_bytes = conn->pending_bytes;
    conn->seg_head = conn->seg_tail = NULL;
    conn->pending_bytes = 0;
    conn->client.codec = codec;
    return true;
}

void rb_codec_move(struct rb_conn *from, struct rb_conn *to)
{
    rb_assert(to->client.codec == NULL && from->seg_head == NULL &&
              !rb_codec_busy(from->client.codec));
    to->client.codec = from->client.codec;
    from->client.codec = NULL;
    to->sending = from->sending;
    from->sending = false;
    to->send_bytes = from->send_bytes;
    to->send_started_ns = from->send_started_ns;
    rb_conn_written(to);
}

void rb_codec_open(struct rb_conn *conn, bool send_info)
{
    conn->client.codec->state = RB_LINK_OPEN;
    conn->client.kind->open(conn, send_info);
    rb_codec_receive_kept(conn);
}

bool rb_codec_need_scratch(struct rb_core *core)
{
    if (core->conn_room->scratch == NULL) {
        core->conn_room->scratch = rb_alloc(core->budget, RB_CORE_SCRATCH);
    }
    if (core->conn_room->join == NULL) {
        core->conn_room->join = rb_alloc(core->budget, RB_CORE_JOIN);
    }
    return core->conn_room->scratch != NULL && core->conn_room->join != NULL;
}

/* Chooses the next step after PROXY header and INFO. */
static void choose(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (rb_codec_context_of(conn) == NULL) {
        codec->state = RB_LINK_OPEN;
        rb_codec_open(conn, false);
    } else if (codec->tls_first || !tls_optional(conn)) {
        rb_codec_begin_handshake(conn);
    } else {
        codec->state = RB_LINK_SNIFF;
        rb_codec_arm(conn, rb_codec_tls_timeout(conn));
    }
}

static void after_info(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (conn->core->options.proxy_protocol && conn->client.type == RB_TYPE_STANDARD &&
        !codec->proxy_done) {
        codec->state = RB_LINK_PROXY;
        rb_codec_arm(conn, PROXY_TIMEOUT_NS);
    } else {
        choose(conn);
    }
}

static void step_proxy(struct rb_conn *conn, bool timed_out)
{
    struct rb_codec *codec = conn->client.codec;
    struct rb_slice in = rb_codec_kept(codec);
    struct rb_addr addr;
    const char *why = "";
    size_t len = 0;
    bool has_addr = false;
    enum rb_proxy_result result = rb_proxy_parse(in, &len, &has_addr, &addr, &why);
    if (result == RB_PROXY_MORE && timed_out && in.len < RB_PROXY_DECIDE_BYTES) {
        result = RB_PROXY_NONE;
    }
    switch (result) {
    case RB_PROXY_MORE:
        if (timed_out) {
            rb_conn_log(conn, RB_LOG_WRN, "Error reading PROXY protocol header: timed out");
            rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
        }
        return;
    case RB_PROXY_BAD:
        rb_conn_log(conn, RB_LOG_WRN, "Error reading PROXY protocol header: %s", why);
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
        return;
    case RB_PROXY_DONE:
        codec->skip_bytes = len > in.len ? (uint32_t)(len - in.len) : 0;
        rb_codec_drop_front(conn, len > in.len ? in.len : len);
        if (has_addr) {
            conn->client.peer = addr;
            conn->client.proxied = true;
        }
        if (codec->skip_bytes > 0) {
            codec->state = RB_LINK_SKIP;
            return;
        }
        break;
    case RB_PROXY_NONE:
        break;
    }
    codec->proxy_done = true;
    choose(conn);
}

static void step_sniff(struct rb_conn *conn, bool timed_out)
{
    struct rb_slice in = rb_codec_kept(conn->client.codec);
    if (in.len == 0 && !timed_out) {
        return;
    }
    if (in.len > 0 && in.ptr[0] == 0x16) {
        rb_codec_begin_handshake(conn);
    } else {
        rb_codec_open(conn, false);
    }
}

/* Skips the rest of a PROXY header: extensions that the server does not use. */
static void skip(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    size_t len =
        rb_codec_kept(codec).len < codec->skip_bytes ? rb_codec_kept(codec).len : codec->skip_bytes;
    rb_codec_drop_front(conn, len);
    codec->skip_bytes -= (uint32_t)len;
    if (codec->skip_bytes == 0) {
        codec->proxy_done = true;
        choose(conn);
    }
}

/* Takes all steps that the bytes in `in` allow. */
static void advance(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (!rb_conn_open(conn)) {
        return;
    }
    if (codec->state == RB_LINK_FIRST && rb_codec_kept(codec).len > 0) {
        after_info(conn);
    }
    if (codec->state == RB_LINK_PROXY) {
        step_proxy(conn, false);
    }
    if (codec->state == RB_LINK_SKIP) {
        skip(conn);
    }
    if (codec->state == RB_LINK_SNIFF && rb_conn_open(conn)) {
        step_sniff(conn, false);
    }
    if (codec->state == RB_LINK_HANDSHAKE && rb_conn_open(conn)) {
        rb_codec_step_handshake(conn);
    }
    if (codec->state == RB_LINK_UPGRADE && rb_conn_open(conn)) {
        rb_codec_step_upgrade(conn);
    }
}

/* Open: bytes become protocol */

void rb_codec_pass_on(struct rb_conn *conn, struct rb_slice bytes)
{
    if (conn->client.codec->ws) {
        /* every layer lends its buffer to this call only, which may unmask it in place */
        rb_codec_unframe(conn, (uint8_t *)(uintptr_t)bytes.ptr, bytes.len);
    } else {
        rb_conn_receive(conn, bytes);
    }
}

static void take_plain(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->state != RB_LINK_OPEN) {
        rb_codec_keep_input(conn, bytes);
        advance(conn);
    } else if (codec->s2 != NULL) {
        rb_codec_unpack(conn, bytes);
    } else {
        rb_codec_pass_on(conn, bytes);
    }
}

/* Decrypts the records of the tunnel, or of the TLS inside it, into RB_CORE_SCRATCH bytes at `out`. */
static void decrypt(struct rb_conn *conn, struct rb_tls *tls, struct rb_slice in, uint8_t *out,
                    take_bytes take)
{
    struct rb_codec *codec = conn->client.codec;
    rb_tls_sink sink = tls == codec->tunnel ? rb_codec_tunnel_sink : rb_codec_sink;
    while (rb_conn_open(conn)) {
        size_t len = 0;
        uint64_t before = codec->wire_bytes;
        enum rb_tls_result result = rb_tls_read(tls, &in, out, RB_CORE_SCRATCH, &len, sink, conn);
        if (codec->wire_bytes != before) {
            rb_conn_written(conn);
        }
        switch (result) {
        case RB_TLS_DONE:
            take(conn, rb_slice_of(out, len));
            break;
        case RB_TLS_MORE:
            return;
        case RB_TLS_CLOSED:
            if (!rb_conn_ends_later(conn)) {
                rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
            }
            return;
        case RB_TLS_WAIT: /* of handshakes only */
        case RB_TLS_FAILED:
            rb_conn_log(conn, RB_LOG_ERR, "TLS: %s", rb_tls_error(tls));
            rb_conn_want_end(conn, RB_CLOSE_READ, false);
            return;
        }
    }
}

/* Takes bytes as the peer has sent them. */
static void take_peer_bytes(struct rb_conn *conn, struct rb_slice bytes)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->secure) {
        decrypt(conn, codec->tls, bytes, conn->core->conn_room->scratch, take_plain);
    } else if (rb_conn_open(conn)) {
        take_plain(conn, bytes);
    }
}

void rb_codec_receive(struct rb_conn *conn, struct rb_slice bytes)
{
    if (conn->client.codec->tunnel == NULL) {
        take_peer_bytes(conn, bytes);
        return;
    }
    struct rb_buf *out = rb_buf_acquire(rb_buffers_pool(conn), RB_CORE_SCRATCH);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    decrypt(conn, conn->client.codec->tunnel, bytes, out->data, take_peer_bytes);
    rb_buf_release(out);
}

bool rb_codec_begin(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    bool tls = rb_codec_context_of(conn) != NULL;
    bool proxy = core->options.proxy_protocol && conn->client.type == RB_TYPE_STANDARD;
    if (!tls && !proxy && !rb_codec_websocket(conn)) {
        conn->client.kind->open(conn, true);
        return true;
    }
    struct rb_codec *codec = rb_alloc(core->budget, sizeof(*codec));
    if (codec == NULL) {
        return false;
    }
    conn->client.codec = codec;
    if (rb_codec_websocket(conn) || conn->client.type == RB_TYPE_MQTT) {
        if (tls) {
            rb_codec_begin_handshake(conn);
        } else {
            codec->state = RB_LINK_UPGRADE;
            rb_codec_arm(conn, core->options.ws_handshake_timeout_ns);
        }
        return true;
    }
    codec->tls_first = tls && core->options.tls_first;
    uint64_t fallback_ns = core->options.tls_first_fallback_ns;
    if (codec->tls_first && conn->client.type == RB_TYPE_IN_PROCESS && fallback_ns == 0) {
        fallback_ns = 50 * UINT64_C(1000000);
    }
    if (codec->tls_first && fallback_ns > 0) {
        codec->state = RB_LINK_FIRST;
        rb_codec_arm(conn, fallback_ns);
        return true;
    }
    if (!codec->tls_first) {
        conn->client.kind->greet(conn);
        rb_codec_encode_all(conn);
    }
    after_info(conn);
    return true;
}

bool rb_codec_timer(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec == NULL || codec->state == RB_LINK_OPEN) {
        return false;
    }
    switch (codec->state) {
    case RB_LINK_FIRST: /* the client began no handshake: continue as without the option */
        codec->tls_first = false;
        conn->client.kind->greet(conn);
        rb_codec_encode_all(conn);
        after_info(conn);
        break;
    case RB_LINK_PROXY:
        step_proxy(conn, true);
        break;
    case RB_LINK_SKIP:
        rb_conn_log(conn, RB_LOG_WRN, "Error reading PROXY protocol header: timed out");
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
        break;
    case RB_LINK_SNIFF:
        step_sniff(conn, true);
        break;
    case RB_LINK_HANDSHAKE:
        if (codec->checking) {
            break;
        }
        rb_counter_add(&conn->core->stats.tls_failed, 1);
        rb_conn_log(conn, RB_LOG_DBG, "TLS handshake timeout");
        rb_conn_want_end(conn, RB_CLOSE_TLS, true);
        break;
    default:
        rb_codec_upgrade_timer(conn);
        break;
    }
    return true;
}

/* End, and queries of the monitor */

bool rb_codec_busy(const struct rb_codec *codec)
{
    return codec != NULL && codec->step != NULL;
}

uint64_t rb_codec_input_bytes(const struct rb_codec *codec)
{
    if (codec == NULL) {
        return 0;
    }
    return (uint64_t)(codec->in == NULL ? 0 : codec->in->cap) +
           (codec->ws ? rb_ws_reader_bytes(&codec->reader) : 0);
}

void rb_codec_count(struct rb_conn *conn, bool counts)
{
    struct rb_codec *const codec = conn->client.codec;
    if (codec == NULL) {
        return;
    }
    rb_assert(codec->wire_head == NULL && codec->s2 == NULL && rb_codec_input_bytes(codec) == 0);
    const struct rb_codec_cookies *const cookies = &codec->cookies;
    rb_conn_count_bytes(conn, counts,
                        sizeof(*codec) + codec->tls_bytes + cookies->jwt.len + cookies->user.len +
                            cookies->pass.len + cookies->token.len);
    conn->core->conn_room->tls_bytes += counts ? codec->tls_bytes : -(uint64_t)codec->tls_bytes;
    codec->reader.options.pool = rb_buffers_pool(conn);
}

void rb_codec_free(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec == NULL) {
        return;
    }
    rb_assert(codec->step == NULL && codec->wire_head == NULL);
    struct rb_core *core = conn->core;
    if (codec->ws) {
        rb_ws_reader_deinit(&codec->reader);
    }
    if (codec->in != NULL) {
        rb_buf_release(codec->in);
        rb_codec_set_kept(conn, NULL);
    }
    rb_codec_free_s2(conn);
    rb_codec_uncount_tls(conn, codec->tls_bytes);
    rb_tls_destroy(codec->tls);
    rb_tls_destroy(codec->tunnel);
    rb_tls_peer_free(codec->peer);
    struct rb_slice *cookies[] = { &codec->cookies.jwt, &codec->cookies.user, &codec->cookies.pass,
                                   &codec->cookies.token };
    for (int i = 0; i < 4; i++) {
        rb_slice_free(core->budget, cookies[i]);
    }
    rb_free(core->budget, codec, sizeof(*codec));
    conn->client.codec = NULL;
}

const char *rb_codec_tls_version(const struct rb_codec *codec)
{
    return rb_codec_is_tls(codec) ? rb_tls_version(codec->tls) : NULL;
}

const char *rb_codec_tls_cipher(const struct rb_codec *codec)
{
    return rb_codec_is_tls(codec) ? rb_tls_cipher(codec->tls) : NULL;
}

bool rb_codec_tls_first(const struct rb_codec *codec)
{
    return codec != NULL && codec->secure && codec->tls_first;
}

bool rb_codec_is_tls(const struct rb_codec *codec)
{
    return codec != NULL && codec->secure;
}

const struct rb_tls_peer *rb_codec_peer(const struct rb_codec *codec)
{
    return codec == NULL ? NULL : codec->peer;
}

const struct rb_codec_cookies *rb_codec_cookies(const struct rb_codec *codec)
{
    return &codec->cookies;
}
