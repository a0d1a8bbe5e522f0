/* codec_inside.h - shared by codec.c (input) and codec_out.c (output). */
#pragma once

#include "base/out.h"
#include "core/conn/codec.h"
#include "proto/ws.h"
#include "tls/tls.h"

enum rb_codec_state {
    RB_LINK_FIRST, /* handshake_first with a fallback: nothing was sent or received */
    RB_LINK_PROXY,
    RB_LINK_SKIP, /* the rest of a PROXY header is thrown away */
    RB_LINK_SNIFF,
    RB_LINK_HANDSHAKE,
    RB_LINK_UPGRADE,
    RB_LINK_OPEN,
};

/**
 * One step of a handshake, with copies of its input in heap memory: a helper thread cannot use the
 * shard's pools.
 */
struct rb_handshake {
    struct rb_job job;
    struct rb_conn *conn;
    struct rb_tls *tls;
    struct rb_tls_peer *peer;
    enum rb_tls_result result;
    struct rb_out out;
    size_t in_len, in_used;
    uint8_t in[];
};

struct rb_codec_s2 {
    struct rb_s2_reader reader;
    enum rb_s2_level level;
    bool begun; /* the stream's head was written */
};

struct rb_codec {
    enum rb_codec_state state;
    bool tls_first, secure, proxy_done, ws, deflate, browser, safari;
    bool finished; /* the close frame went out */
    bool masks;    /* its frames, as a WebSocket client */
    bool leaf_due; /* a leaf node's upgrade request waits for the timer (codec_ws.c) */
    bool handshake_failed;
    bool checking; /* the handshake only waits for an OCSP responder, which has its own timeout */
    uint64_t mask_state; /* the generator of masks */
    struct rb_tls *tls, *tunnel;
    uint32_t tls_bytes; /* of those two, as the budget counts them */
    struct rb_tls_peer *peer;
    struct rb_handshake *step;
    bool dials;            /* the handshake begins on this side */
    struct rb_buf *in;     /* set with set_kept() */
    uint32_t large_bytes;  /* of `in`, counted by the core */
    uint32_t skip_bytes;   /* of a PROXY header, still to come */
    uint32_t looked_bytes; /* of `in`: they hold no end of an upgrade request */
    bool paused;           /* the transport does not receive until the handshake's step is back */
    struct rb_seg *wire_head, *wire_tail;
    uint64_t wire_bytes;
    struct rb_codec_cookies cookies;
    struct rb_codec_s2 *s2; /* NULL: not compressed */
    struct rb_ws_reader reader;
};

/** Appends bytes as they are to reach the peer. False: memory refused. */
bool rb_codec_put_wire(struct rb_conn *conn, struct rb_slice bytes);
/** Appends bytes that TLS still has to encrypt, if there is TLS. */
bool rb_codec_put_plain(struct rb_conn *conn, struct rb_slice bytes);
/** rb_codec_put_wire as an rb_tls_sink; `ctx` is a struct rb_conn. */
bool rb_codec_sink(void *ctx, const uint8_t *bytes, size_t len);
/** The sink of the tunnel's own records. */
bool rb_codec_tunnel_sink(void *ctx, const uint8_t *bytes, size_t len);
/** Appends a control frame; the arguments are those of rb_ws_control. */
bool rb_codec_put_control(struct rb_conn *conn, uint8_t opcode, uint16_t code,
                          struct rb_slice body);
/** Prepares for another layer: the connection has a codec, and earlier output is on the wire. */
bool rb_codec_settle(struct rb_conn *conn);
void rb_codec_free_s2(struct rb_conn *conn);
/** Encodes all output, whatever waits already. */
void rb_codec_encode_all(struct rb_conn *conn);

/* Steps of codec.c, codec_tls.c and codec_ws.c */

void rb_codec_arm(struct rb_conn *conn, uint64_t after_ns);
bool rb_codec_websocket(const struct rb_conn *conn);
struct rb_tls_context *rb_codec_context_of(const struct rb_conn *conn);
uint64_t rb_codec_tls_timeout(const struct rb_conn *conn);
void rb_codec_set_kept(struct rb_conn *conn, struct rb_buf *buf);
void rb_codec_keep_input(struct rb_conn *conn, struct rb_slice bytes);
struct rb_slice rb_codec_kept(const struct rb_codec *codec);
void rb_codec_drop_front(struct rb_conn *conn, size_t bytes);
/** Passes bytes that came in one piece with the end of a step to the next layer. */
void rb_codec_receive_kept(struct rb_conn *conn);
void rb_codec_open(struct rb_conn *conn, bool send_info);
void rb_codec_begin_handshake(struct rb_conn *conn);
void rb_codec_uncount_tls(struct rb_conn *conn, uint32_t bytes);
void rb_codec_step_handshake(struct rb_conn *conn);
void rb_codec_step_upgrade(struct rb_conn *conn);
void rb_codec_upgrade_timer(struct rb_conn *conn);
/** Passes what is inside TLS and S2 to the reader of frames, which may change it, or to the parser. */
void rb_codec_pass_on(struct rb_conn *conn, struct rb_slice bytes);
