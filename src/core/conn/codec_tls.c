/* codec_tls.c - the TLS handshake of a codec, a step at a time on a helper thread (codec.c, invariant
 * 2). */
#include <stdlib.h>

#include "core/conn/admit.h"
#include "core/conn/codec_inside.h"
#include "core/conn/state.h"
#include "tls/trust.h"
#include "ringbus/check.h"

/* What OpenSSL allocates for a connection, and in addition until its handshake ends. */
#define TLS_BYTES (16u << 10)
#define HANDSHAKE_BYTES (40u << 10)

static void finish_step(struct rb_job *job);

/* False: more TLS handshakes this second than connection_rate_limit allows. */
static bool rate_allows(struct rb_core *core)
{
    int64_t limit = core->options.tls_rate_limit;
    if (limit <= 0) {
        return true;
    }
    /* Upper half: the second; lower half: the handshakes in it. */
    uint64_t second = core->now_ns / 1000000000 & UINT32_MAX;
    uint64_t seen = atomic_load_explicit(core->tls_rate, memory_order_relaxed), next;
    do {
        uint64_t count = seen >> 32 == second ? seen & UINT32_MAX : 0;
        if (count >= (uint64_t)limit) {
            return false;
        }
        next = second << 32 | (count + 1);
    } while (!atomic_compare_exchange_weak_explicit(core->tls_rate, &seen, next,
                                                    memory_order_relaxed, memory_order_relaxed));
    return true;
}

static bool create_tls(struct rb_conn *conn, struct rb_tls_context *context)
{
    const uint32_t bytes = TLS_BYTES + HANDSHAKE_BYTES;
    if (!rb_budget_take(conn->core->budget, bytes)) {
        return false;
    }
    conn->client.codec->tls_bytes += bytes;
    conn->core->conn_room->tls_bytes += bytes;
    if (rb_tls_create(context, &conn->client.codec->tls) != RB_OK) {
        return false;
    }
    if ((conn->client.type & RB_TYPE_LINK) != 0 ||
        rb_codec_websocket(conn)) { /* which may become a leaf node */
        rb_tls_allow_renewal(conn->client.codec->tls);
    }
    return true;
}

void rb_codec_uncount_tls(struct rb_conn *conn, uint32_t bytes)
{
    conn->client.codec->tls_bytes -= bytes;
    conn->core->conn_room->tls_bytes -= bytes;
    rb_budget_give(conn->core->budget, bytes);
}

void rb_codec_begin_handshake(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    if (!rate_allows(conn->core)) {
        rb_conn_send_err(conn, "Connection throttling is active. Please try again later.");
        rb_conn_want_end(conn, RB_CLOSE_MAX_CONNS, false);
        return;
    }
    if (!rb_admit_handshake(conn)) {
        rb_conn_end_with_err(conn, "maximum connections exceeded", RB_CLOSE_MAX_CONNS);
        return;
    }
    if (!rb_codec_need_scratch(conn->core) || !create_tls(conn, rb_codec_context_of(conn))) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    codec->state = RB_LINK_HANDSHAKE;
    rb_conn_log(conn, RB_LOG_DBG, "Starting TLS client connection handshake");
    rb_codec_arm(conn, rb_codec_tls_timeout(conn));
}

static bool collect(void *ctx, const uint8_t *bytes, size_t len)
{
    struct rb_handshake *step = ctx;
    rb_out_add(&step->out, bytes, len);
    return !step->out.failed;
}

static void run_step(struct rb_job *job)
{
    struct rb_handshake *step = RB_CONTAINER(job, struct rb_handshake, job);
    struct rb_slice in = rb_slice_of(step->in + step->in_used, step->in_len - step->in_used);
    step->result = rb_tls_handshake(step->tls, &in, collect, step);
    step->in_used = step->in_len - in.len;
    if (step->result == RB_TLS_DONE) {
        step->peer = rb_tls_peer_read(step->tls);
    }
}

static void free_step(struct rb_handshake *step)
{
    rb_out_deinit(&step->out);
    free(step);
}

void rb_codec_step_handshake(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    struct rb_slice in = rb_codec_kept(codec);
    if (codec->step != NULL || (in.len == 0 && !codec->dials)) {
        return;
    }
    codec->dials = false;
    struct rb_handshake *step = calloc(1, sizeof(*step) + in.len);
    if (step == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    step->job = (struct rb_job){ .run = run_step,
                                 .home = conn->core->options.shard_index,
                                 .done = finish_step };
    step->conn = conn;
    step->tls = codec->tls;
    step->in_len = in.len;
    if (in.len > 0) {
        memcpy(step->in, in.ptr, in.len);
    }
    rb_codec_drop_front(conn, in.len);
    codec->step = step;
    if (!rb_work_submit(conn->core->work, &step->job)) {
        codec->step = NULL;
        free_step(step);
        rb_conn_log(conn, RB_LOG_ERR, "connection refused: too many TLS handshakes are waiting");
        rb_conn_want_end(conn, RB_CLOSE_TLS, true);
    }
}

/* For the log: the kind of a link and a blank; empty for a client. */
static const char *link_word(const struct rb_conn *conn)
{
    return conn->client.type == RB_TYPE_ROUTE        ? "route "
           : conn->client.type == RB_TYPE_GATEWAY    ? "gateway "
           : (conn->client.type & RB_TYPE_LEAF) != 0 ? "leafnode "
                                                     : "";
}

/* True for a port scan or a health check, which is no refused client. */
static bool is_probe(const char *error)
{
    return strcmp(error, "tls: first record does not look like a TLS handshake") == 0;
}

static void fail_handshake(struct rb_conn *conn)
{
    const char *error = rb_tls_error(conn->client.codec->tls);
    conn->client.codec->handshake_failed = true;
    rb_counter_add(&conn->core->stats.tls_failed, 1);
    if (is_probe(error) || rb_core_may_log(conn->core, &conn->core->login_limit)) {
        rb_conn_log(conn, is_probe(error) ? RB_LOG_DBG : RB_LOG_ERR, "TLS %shandshake error: %s",
                    link_word(conn), error);
    }
    if (is_probe(error) && rb_codec_websocket(conn) && (conn->client.type & RB_TYPE_LINK) == 0 &&
        rb_codec_put_wire(conn, RB_S("HTTP/1.0 400 Bad Request\r\n\r\nThis port needs TLS.\n"))) {
        rb_conn_written(conn);
    }
    rb_conn_want_end(conn, RB_CLOSE_TLS, false);
}

static void finish_handshake(struct rb_conn *conn)
{
    struct rb_codec *codec = conn->client.codec;
    rb_conn_log(conn, RB_LOG_DBG, "TLS handshake complete");
    rb_conn_log(conn, RB_LOG_DBG, "TLS version %s, cipher suite %s", rb_tls_version(codec->tls),
                rb_tls_cipher(codec->tls));
    codec->secure = true;
    rb_codec_uncount_tls(conn, HANDSHAKE_BYTES);
    if (rb_codec_websocket(conn)) {
        codec->state = RB_LINK_UPGRADE;
        rb_codec_arm(conn, conn->core->options.ws_handshake_timeout_ns);
        rb_codec_receive_kept(conn);
    } else if ((conn->client.type & RB_TYPE_LINK) != 0) {
        rb_codec_open(conn, true);
    } else {
        rb_codec_open(conn, codec->tls_first);
    }
}

/* Continues a handshake whose step came back from a helper thread. */
static void finish_step(struct rb_job *job)
{
    struct rb_handshake *step = RB_CONTAINER(job, struct rb_handshake, job);
    struct rb_conn *conn = step->conn;
    struct rb_codec *codec = conn->client.codec;
    if (step->result == RB_TLS_WAIT && rb_conn_open(conn)) { /* the step runs again later */
        codec->checking = rb_tls_version(codec->tls)[0] != '\0';
        rb_tls_wait(codec->tls, job);
        return;
    }
    codec->checking = false;
    codec->step = NULL;
    codec->peer = step->peer;
    if (codec->paused) {
        codec->paused = false;
        rb_transport_credit(conn->core->transport, conn->id, conn->credit);
    }
    if (rb_conn_open(conn)) {
        if (step->out.len > 0 && !rb_codec_put_wire(conn, rb_out_slice(&step->out))) {
            rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        }
        if (step->in_used < step->in_len) { /* bytes after the handshake come first again */
            struct rb_buf *later = codec->in;
            rb_codec_set_kept(conn, NULL);
            rb_codec_keep_input(
                conn, rb_slice_of(step->in + step->in_used, step->in_len - step->in_used));
            if (later != NULL) {
                rb_codec_keep_input(conn, rb_slice_of(later->data, later->len));
                rb_buf_release(later);
            }
        }
        rb_conn_written(conn);
        if (!rb_conn_open(conn)) {
        } else if (step->result == RB_TLS_DONE) {
            finish_handshake(conn);
        } else if (step->result == RB_TLS_MORE) {
            rb_codec_step_handshake(conn);
        } else {
            fail_handshake(conn);
        }
        if (conn->done && codec->step == NULL && conn->held_head == NULL && rb_conn_open(conn)) {
            /* All that the client had sent was read. */
            rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
        }
    } else {
        rb_effects_want(&conn->core->effects, &conn->effect, RB_CONN_WANT_END);
    }
    free_step(step);
}

bool rb_codec_secure(struct rb_conn *conn, struct rb_tls_context *context, const char *host,
                     uint64_t timeout_ns)
{
    struct rb_core *core = conn->core;
    if (!rb_codec_settle(conn)) {
        return false;
    }
    struct rb_codec *codec = conn->client.codec;
    rb_assert(codec->tls == NULL && codec->state == RB_LINK_OPEN);
    codec->state = RB_LINK_HANDSHAKE;
    codec->dials = host != NULL;
    if ((host == NULL && !rb_admit_handshake(conn)) || !rb_codec_need_scratch(core) ||
        !create_tls(conn, context) ||
        (host != NULL && rb_tls_set_host(codec->tls, host) != RB_OK)) {
        return false;
    }
    rb_conn_log(conn, RB_LOG_DBG, "Starting TLS %s%s handshake", link_word(conn),
                host != NULL ? "client" : "server");
    rb_codec_arm(conn, timeout_ns);
    if (host != NULL) {
        rb_codec_step_handshake(conn);
    }
    return true;
}

const char *rb_codec_tls_error(const struct rb_codec *codec)
{
    return codec != NULL && codec->handshake_failed ? rb_tls_error(codec->tls) : NULL;
}

void rb_codec_show_renewal(struct rb_conn *conn, struct rb_tls_context *context)
{
    if (rb_codec_is_tls(conn->client.codec)) {
        const uint64_t before = conn->client.codec->wire_bytes;
        rb_tls_show_renewal(conn->client.codec->tls, context, rb_codec_sink, conn);
        if (conn->client.codec->wire_bytes != before) {
            rb_conn_written(conn);
        }
    }
}

struct rb_tls_peer *rb_codec_take_renewal(struct rb_conn *conn,
                                          const struct rb_tls_context *context)
{
    struct rb_codec *const codec = conn->client.codec;
    struct rb_tls_peer *const former = rb_codec_is_tls(codec) ? codec->peer : NULL;
    struct rb_tls_peer *const renewed =
        former == NULL ? NULL : rb_tls_take_renewal(codec->tls, context);
    if (renewed == NULL) {
        return NULL;
    }
    codec->peer = renewed;
    return former;
}
