/* codec.h - the layers between the transport and the protocol of one connection: a PROXY header,
 * TLS, WebSocket, compression.
 *
 *   transport bytes --> [PROXY header] --> [tunnel] --> [TLS] --> [S2] --> [WebSocket] --> parser
 *   transport send <-- wire segments <---- [tunnel] <-- [TLS] <-- [S2] <-- [WebSocket] <-- output
 *
 * The tunnel is TLS to an HTTP proxy, through which a leaf node dials. S2 wraps whole frames, as
 * nats-server has it.
 *
 * A plain connection has no codec (conn->codec is NULL) and pays nothing for it.
 */
#pragma once

#include <stdint.h>

#include "core/conn/conn.h"
#include "proto/s2.h"

struct rb_codec;
struct rb_tls_context;
struct rb_tls_peer;
struct rb_ws_accept;

/**
 * Gives a new connection the codec that its listener and the settings require. False: memory was
 * refused. Sends the INFO in clear, if any, and arms the timer of the first step. Does nothing for
 * a plain connection.
 */
bool rb_codec_begin(struct rb_conn *conn);
/**
 * Gives a connection between servers TLS from here on, with `context`; `host` is the dialled host,
 * NULL: the connection was accepted. kind->open() follows. False: memory was refused.
 */
bool rb_codec_secure(struct rb_conn *conn, struct rb_tls_context *context, const char *host,
                     uint64_t timeout_ns);
/**
 * In kind->open(): the TLS just begun is that of a proxy. All further layers lie inside it, and the
 * connection does not count as secure.
 */
void rb_codec_tunnel(struct rb_conn *conn);
/**
 * Puts output into a WebSocket client's frames from here on, and expects frames. The caller passes
 * input that it holds beyond this point to rb_codec_unframe. False: memory was refused.
 */
bool rb_codec_frame(struct rb_conn *conn, const struct rb_ws_accept *accept);
void rb_codec_unframe(struct rb_conn *conn, uint8_t *in, size_t len);
/** Gives `to` the codec of `from`, with a send under way. Not while events are being stepped. */
void rb_codec_move(struct rb_conn *from, struct rb_conn *to);
/**
 * Compresses output from here on, and expects compressed input (codec_s2.c). The caller passes input
 * that the parser already holds beyond this point to rb_codec_unpack. False: memory was refused.
 */
bool rb_codec_compress(struct rb_conn *conn, enum rb_s2_level level);
/** Refuses large blocks until conn->connected, for a peer that compresses before its login. */
void rb_codec_limit_blocks(struct rb_conn *conn);
void rb_codec_set_level(struct rb_conn *conn, enum rb_s2_level level);
bool rb_codec_is_compressed(const struct rb_codec *codec);
/** True for a WebSocket with permessage-deflate. */
bool rb_codec_is_deflated(const struct rb_codec *codec);
/** Decompresses input for rb_conn_receive. Call it without bytes when held input is used up. */
void rb_codec_unpack(struct rb_conn *conn, struct rb_slice bytes);
/** Decodes bytes of the transport. */
void rb_codec_receive(struct rb_conn *conn, struct rb_slice bytes);
/** Handles the connection's timer; false: the timer was not the codec's. */
bool rb_codec_timer(struct rb_conn *conn);
/** Encodes the connection's output until `enough` bytes are ready to be sent. */
void rb_codec_encode(struct rb_conn *conn, uint32_t enough);
/**
 * Encodes all remaining output, a close frame and close_notify; once, when the connection ends in
 * order.
 */
void rb_codec_finish(struct rb_conn *conn);
/** Returns the first wire segment, and the bytes in all of them. */
struct rb_seg *rb_codec_wire(struct rb_codec *codec);
uint64_t rb_codec_wire_bytes(const struct rb_codec *codec);
/** Takes `bytes` off the front of the wire segments. */
void rb_codec_sent(struct rb_conn *conn, uint64_t bytes);
/** Gives every wire segment back. */
void rb_codec_drop_output(struct rb_conn *conn);
/** A job of a helper thread is under way: the connection must not be freed. */
bool rb_codec_busy(const struct rb_codec *codec);
/** The memory that it holds for input that has arrived in part. `codec` may be NULL. */
uint64_t rb_codec_input_bytes(const struct rb_codec *codec);
void rb_codec_free(struct rb_conn *conn);

/** Why the TLS handshake failed; NULL: it has not. */
const char *rb_codec_tls_error(const struct rb_codec *codec);
/** NULL: no TLS (yet). */
const char *rb_codec_tls_version(const struct rb_codec *codec);
const char *rb_codec_tls_cipher(const struct rb_codec *codec);
bool rb_codec_tls_first(const struct rb_codec *codec);
bool rb_codec_is_tls(const struct rb_codec *codec);
/** The peer's certificates; NULL: none. Lives until the codec ends or takes a renewal. */
const struct rb_tls_peer *rb_codec_peer(const struct rb_codec *codec);
/** Shows the peer of a link the certificate of `context`, if that is a new one (tls/trust.h). */
void rb_codec_show_renewal(struct rb_conn *conn, struct rb_tls_context *context);
/**
 * Makes a certificate that the peer has shown since its handshake the peer's, if `context` accepts it.
 * Gives the former one, for rb_tls_peer_free(); NULL: nothing has changed.
 */
struct rb_tls_peer *rb_codec_take_renewal(struct rb_conn *conn,
                                          const struct rb_tls_context *context);
/** Credentials from cookies; empty: none. */
struct rb_codec_cookies {
    struct rb_slice jwt, user, pass, token;
};
const struct rb_codec_cookies *rb_codec_cookies(const struct rb_codec *codec);

/** Makes the shard's memory for TLS, unless it is there. False: refused. */
bool rb_codec_need_scratch(struct rb_core *core);
/** As rb_conn_count_bytes, for a client's codec that holds no input and no output. */
void rb_codec_count(struct rb_conn *conn, bool counts);
