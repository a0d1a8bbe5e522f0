/* codec_ws.c - the WebSocket upgrade of a codec, and its input of frames. Both come in clear, or
 * decrypted.
 *
 * A leaf node's request is answered from the timer, since the connection then becomes a link: while
 * events are stepped, further ones of the batch may point to the client.
 */
#include "core/conn/codec_inside.h"
#include "core/conn/buffers.h"
#include "proto/http.h"
#include "ringbus/check.h"

#define UPGRADE_RESPONSE 2048
#define WS_MESSAGE_MAX (64u << 20)

static void keep_cookies(struct rb_conn *conn, const struct rb_http_request *request)
{
    const struct rb_core_options *options = &conn->core->options;
    struct rb_codec *codec = conn->client.codec;
    const struct rb_slice names[] = { options->ws_jwt_cookie, options->ws_user_cookie,
                                      options->ws_pass_cookie, options->ws_token_cookie };
    struct rb_slice *into[] = { &codec->cookies.jwt, &codec->cookies.user, &codec->cookies.pass,
                                &codec->cookies.token };
    for (int i = 0; i < 4; i++) {
        struct rb_slice value =
            names[i].len == 0 ? (struct rb_slice){ NULL, 0 } : rb_http_cookie(request, names[i]);
        (void)rb_slice_set(conn->core->budget, into[i], value);
    }
}

static void begin_frames(struct rb_conn *conn, const struct rb_ws_accept *accept, bool masked)
{
    struct rb_codec *codec = conn->client.codec;
    uint64_t message_max = 8 * (uint64_t)conn->core->options.max_payload;
    struct rb_ws_read_options options = {
        .pool = rb_buffers_pool(conn),
        .masked = masked,
        .deflate = accept->deflate,
        .binary = accept->mqtt,
        .message_max = accept->leaf || message_max > WS_MESSAGE_MAX ? WS_MESSAGE_MAX : message_max,
    };
    rb_ws_reader_init(&codec->reader, &options);
    codec->ws = true;
    codec->deflate = accept->deflate;
    codec->browser = accept->browser;
    codec->safari = accept->safari;
    codec->state = RB_LINK_OPEN;
}

static void take_forwarded(struct rb_conn *conn, const struct rb_ws_accept *accept)
{
    struct rb_addr addr;
    char ip[RB_ADDR_TEXT_MAX];
    if (accept->forwarded.len > 0 && accept->forwarded.len < sizeof(ip)) {
        memcpy(ip, accept->forwarded.ptr, accept->forwarded.len);
        ip[accept->forwarded.len] = '\0';
        if (rb_addr_parse(ip, conn->client.peer.port, &addr) == RB_OK) {
            conn->client.peer = addr;
            conn->client.proxied = true;
        }
    }
}

/* True if parsing is worthwhile: a long request only when complete, a short one at once, so that
 * input that is no request is refused early. */
static bool worth_parsing(struct rb_codec *codec)
{
    struct rb_slice in = rb_codec_kept(codec);
    size_t from = codec->looked_bytes > 3 ? codec->looked_bytes - 3 : 0;
    codec->looked_bytes = (uint32_t)in.len;
    return in.len <= RB_HTTP_HEAD_MAX || in.len >= RB_WS_HEAD_MAX ||
           memmem(in.ptr + from, in.len - from, "\n\r\n", 3) != NULL ||
           memmem(in.ptr + from, in.len - from, "\n\n", 2) != NULL;
}

/* True: `in` begins with a request of *ret_len bytes. Else more is needed, or it is refused. */
static bool read_request(struct rb_conn *conn, struct rb_http_request *request, size_t *ret_len)
{
    enum rb_http_result result =
        rb_http_parse_upgrade(rb_codec_kept(conn->client.codec), request, ret_len);
    if (result == RB_HTTP_BAD || result == RB_HTTP_TOO_LONG) {
        uint8_t refusal[UPGRADE_RESPONSE];
        size_t len = rb_ws_refuse(result == RB_HTTP_BAD ? 400 : 431, refusal, sizeof(refusal));
        (void)rb_codec_put_plain(conn, rb_slice_of(refusal, len));
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
    }
    return result == RB_HTTP_DONE;
}

static void answer_request(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    struct rb_core *core = conn->core;
    struct rb_http_request request;
    size_t len = 0;
    if (!read_request(conn, &request, &len)) {
        return;
    }
    struct rb_ws_options ws = { .compression = core->options.ws_compression,
                                .same_origin = core->options.ws_same_origin,
                                .tls = codec->secure,
                                .leafs = core->leafs.adopt != NULL,
                                .mqtt = core->mqtt.open != NULL,
                                .origins = core->options.ws_origins,
                                .origin_count = core->options.ws_origin_count,
                                .headers = core->options.ws_headers };
    struct rb_ws_accept accept;
    uint32_t cap = UPGRADE_RESPONSE + (uint32_t)ws.headers.len;
    struct rb_buf *buf = rb_buf_acquire(&core->bufs, cap);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t out_len = rb_ws_upgrade(&request, &ws, codec->in->len > len, buf->data, cap, &accept);
    bool later = accept.leaf && !codec->leaf_due;
    bool put = later || rb_codec_put_plain(conn, rb_slice_of(buf->data, out_len));
    rb_buf_release(buf);
    rb_conn_written(conn);
    if (later) {
        codec->leaf_due = true;
        rb_codec_arm(conn, 0);
    } else if (!put) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    } else if (accept.status != 101) {
        rb_conn_log(conn, RB_LOG_ERR, "websocket handshake error: %s", accept.error);
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
    } else {
        keep_cookies(conn, &request);
        take_forwarded(conn, &accept);
        begin_frames(conn, &accept, !accept.no_masking);
        rb_codec_drop_front(conn, len);
        conn->client.type = accept.mqtt ? RB_TYPE_MQTT_WS : conn->client.type;
        if (!accept.leaf) {
            rb_codec_open(conn, true);
        } else if (rb_conn_open(conn)) {
            core->leafs.adopt(core->leafs.ctx, conn);
        }
    }
}

void rb_codec_step_upgrade(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (codec->in != NULL && !codec->leaf_due && worth_parsing(codec)) {
        answer_request(conn);
    }
}

void rb_codec_upgrade_timer(struct rb_conn *conn)
{
    if (!conn->client.codec->leaf_due) {
        rb_conn_log(conn, RB_LOG_ERR, "websocket upgrade timeout");
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
    } else if (rb_conn_open(conn)) {
        answer_request(conn);
    }
}

bool rb_codec_frame(struct rb_conn *conn, const struct rb_ws_accept *accept)
{
    const struct rb_env *env = conn->core->env;
    if (!rb_codec_settle(conn)) {
        return false;
    }
    begin_frames(conn, accept, false);
    conn->client.codec->masks = !accept->no_masking;
    env->entropy(env->ctx, &conn->client.codec->mask_state, sizeof(conn->client.codec->mask_state));
    return true;
}

bool rb_codec_is_deflated(const struct rb_codec *codec)
{
    return codec != NULL && codec->deflate;
}

/* Frames */

static void send_control(struct rb_conn *conn, uint8_t opcode, uint16_t code, struct rb_slice body)
{
    rb_codec_encode_all(conn); /* earlier output must be sent first */
    if (!rb_codec_put_control(conn, opcode, code, body)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
    rb_conn_written(conn);
}

void rb_codec_unframe(struct rb_conn *conn, uint8_t *in, size_t len)
{
    struct rb_codec *codec = conn->client.codec;
    struct rb_slice data;
    uint16_t code;
    bool unpacked = codec->s2 != NULL;
    while (rb_conn_open(conn)) {
        switch (rb_ws_read(&codec->reader, &in, &len, &data, &code)) {
        case RB_WS_MORE:
            return;
        case RB_WS_DATA:
            rb_conn_receive(conn, data);
            if (!unpacked && codec->s2 != NULL) { /* this frame was the last one outside S2 */
                rb_codec_unpack(conn, rb_slice_of(in, len));
                return;
            }
            break;
        case RB_WS_PING:
            send_control(conn, RB_WS_OP_PONG, 0, data);
            break;
        case RB_WS_PONG:
            break;
        case RB_WS_CLOSE:
            if (rb_conn_ends_later(conn)) {
                return;
            }
            /* the peer's code and reason */
            send_control(conn, RB_WS_OP_CLOSE, code == RB_WS_NO_STATUS ? 0 : code,
                         code == RB_WS_NO_STATUS ? RB_S("") : data);
            codec->finished = true;
            rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
            return;
        case RB_WS_BROKEN:
            rb_conn_log(conn, RB_LOG_ERR, "websocket: %s", codec->reader.fail_text);
            send_control(conn, RB_WS_OP_CLOSE, codec->reader.fail_code,
                         rb_slice_text(codec->reader.fail_text));
            codec->finished = true;
            rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
            return;
        }
    }
}
