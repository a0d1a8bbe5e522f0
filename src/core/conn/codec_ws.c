/* codec_ws.c - the WebSocket upgrade of a codec: the request comes in clear, or decrypted. */
#include "core/conn/codec_inside.h"
#include "proto/http.h"
#include "ringbus/check.h"

#define UPGRADE_RESPONSE 2048
#define WS_MESSAGE_MAX (64u << 20)

static void keep_cookies(struct rb_conn *conn, const struct rb_http_request *request)
{
    const struct rb_core_options *options = &conn->core->options;
    struct rb_codec *codec = conn->codec;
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

static void take_upgrade(struct rb_conn *conn, const struct rb_ws_accept *accept)
{
    struct rb_codec *codec = conn->codec;
    struct rb_core *core = conn->core;
    uint64_t message_max = 8 * (uint64_t)core->options.max_payload;
    struct rb_ws_read_options options = { .pool = &core->bufs,
                                          .masked = !accept->no_masking,
                                          .deflate = accept->deflate,
                                          .message_max = message_max > WS_MESSAGE_MAX
                                                             ? WS_MESSAGE_MAX
                                                             : message_max };
    struct rb_addr addr;
    char ip[RB_ADDR_TEXT_MAX];
    if (accept->forwarded.len > 0 && accept->forwarded.len < sizeof(ip)) {
        memcpy(ip, accept->forwarded.ptr, accept->forwarded.len);
        ip[accept->forwarded.len] = '\0';
        if (rb_addr_parse(ip, conn->peer.port, &addr) == RB_OK) {
            conn->peer = addr;
            conn->proxied = true;
        }
    }
    rb_ws_reader_init(&codec->reader, &options);
    codec->ws = true;
    codec->deflate = accept->deflate;
    codec->browser = accept->browser;
    codec->safari = accept->safari;
    codec->state = RB_LINK_OPEN;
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

void rb_codec_step_upgrade(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->codec;
    const struct rb_core_options *options = &conn->core->options;
    struct rb_http_request request;
    size_t len = 0;
    struct rb_slice in = rb_codec_kept(codec);
    enum rb_http_result result = in.len == 0 || !worth_parsing(codec)
                                     ? RB_HTTP_MORE
                                     : rb_http_parse_upgrade(in, &request, &len);
    if (result == RB_HTTP_MORE) {
        return;
    }
    if (result != RB_HTTP_DONE) {
        uint8_t refusal[UPGRADE_RESPONSE];
        size_t refusal_len =
            rb_ws_refuse(result == RB_HTTP_BAD ? 400 : 431, refusal, sizeof(refusal));
        (void)rb_codec_put_plain(conn, rb_slice_of(refusal, refusal_len));
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    struct rb_ws_options ws = { .compression = options->ws_compression,
                                .same_origin = options->ws_same_origin,
                                .tls = codec->secure,
                                .origins = options->ws_origins,
                                .origin_count = options->ws_origin_count,
                                .headers = options->ws_headers };
    struct rb_ws_accept accept;
    uint32_t cap = UPGRADE_RESPONSE + (uint32_t)ws.headers.len;
    struct rb_buf *buf = rb_buf_acquire(&conn->core->bufs, cap);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t out_len = rb_ws_upgrade(&request, &ws, in.len > len, buf->data, cap, &accept);
    bool put = rb_codec_put_plain(conn, rb_slice_of(buf->data, out_len));
    rb_buf_release(buf);
    if (!put) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    rb_conn_written(conn);
    if (accept.status != 101) {
        rb_conn_log(conn, RB_LOG_ERR, "websocket handshake error: %s", accept.error);
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    keep_cookies(conn, &request);
    take_upgrade(conn, &accept);
    rb_codec_drop_front(conn, len);
    rb_codec_open(conn, true);
}
