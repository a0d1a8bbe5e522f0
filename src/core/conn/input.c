/* input.c - input of a connection: carried out at once, or held while something else must come
 * first.
 *
 * Held input is at most the bytes that the transport had taken when its credit was withdrawn. A
 * waiting connection is in one of the core's lists: `stalled` (for room in the mail, and for
 * conditions that can change each turn), `behind` (until other shards have taken interest), `gated`
 * (for a closed gate, gates.h). A connection that awaits a verdict, is paused, or waits for a rate
 * limit (throttle.h) is in none: rb_conn_unpause() resumes it.
 */
#include "core/conn/conn.h"

#include "core/conn/state.h"
#include "core/gates.h"
#include "core/conn/buffers.h"
#include "core/conn/codec.h"
#include "core/conn/sockets.h"
#include "core/conn/stall.h"
#include "core/conn/throttle.h"
#include "ringbus/check.h"

/* Receives without a large payload, after which a connection goes back to small buffers. The largest
 * payload that nats-server recommends, 8 MiB, takes 32. */
#define BULK_RECEIVES 40

#define TURN_JS_REQUESTS 128u /* of one account; then one of each connection */

#define AHEAD_BYTES (64u << 10)
#define AHEAD_RECEIVES 32u

/* True while a paused MQTT client's input is still read. If the client has closed, the answer that it is paused for
 * resets the connection, and the transport reads no more. */
static bool reads_ahead(const struct rb_conn *conn)
{
    uint32_t bytes = 0, count = 0;
    if (conn->mqtt == NULL || !conn->paused || conn->done) {
        return false;
    }
    for (const struct rb_buf *buf = conn->held_head; buf != NULL; buf = buf->next, count++) {
        bytes += buf->len;
    }
    return bytes < AHEAD_BYTES && count < AHEAD_RECEIVES;
}

/* Invariant 2: keeps `input` for later and stops the transport. */
static void hold_input(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_buf *buf = rb_buf_acquire(rb_buffers_pool(conn), (uint32_t)input.len);
    if (buf == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    memcpy(buf->data, input.ptr, input.len);
    buf->len = (uint32_t)input.len;
    buf->next = NULL;
    if (conn->held_tail == NULL) {
        conn->held_head = buf;
    } else {
        conn->held_tail->next = buf;
    }
    conn->held_tail = buf;
    if (!reads_ahead(conn)) {
        rb_conn_stall(conn);
    }
}

void rb_conn_stall(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (conn->credit) {
        conn->credit = false;
        rb_buffers_watch(conn); /* its socket fills */
        rb_transport_credit(core->transport, conn->id, false);
        if (!conn->awaits_verdict && !conn->paused) {
            rb_list_append(rb_conn_is_behind(conn) ? &core->conn_room->behind : &core->stalled,
                           &conn->stalled_link);
        }
    }
}

void rb_conn_unpause(struct rb_conn *conn)
{
    conn->paused = false;
    if (conn->held_head != NULL) {
        rb_conn_stall(conn);
    }
    rb_conn_resume_reads(conn);
}

void rb_conn_resume_reads(struct rb_conn *conn)
{
    if (!conn->credit && rb_list_empty(&conn->stalled_link)) {
        rb_list_append(&conn->core->stalled, &conn->stalled_link);
    }
}

void rb_conn_count_js_request(struct rb_conn *conn)
{
    const struct rb_core *const core = conn->core;
    struct rb_account *const account = conn->account;
    account->js_request_count = account->js_turn == core->turn ? account->js_request_count + 1 : 1;
    account->js_turn = core->turn;
    if (account->js_request_count >= TURN_JS_REQUESTS ||
        (core->gates != NULL &&
         rb_gates_ask(core->gates, core->options.shard_index, conn->client.cid) != 0)) {
        conn->full_turn = core->turn;
    }
}

void rb_conn_drop_held(struct rb_conn *conn)
{
    while (conn->held_head != NULL) {
        struct rb_buf *buf = conn->held_head;
        conn->held_head = buf->next;
        rb_buf_release(buf);
    }
    conn->held_tail = NULL;
}

/* True if a gate is closed for the client and it has used up its free bytes, or its message
 * waits for memory. Else counts `bytes` more. */
static bool is_gated(struct rb_conn *conn, size_t bytes)
{
    const struct rb_core *core = conn->core;
    if (core->gates == NULL) {
        return false;
    }
    if (!rb_buffers_are_ample(core) && rb_buffers_hold_input(conn)) {
        return true;
    }
    uint64_t ticket = rb_gates_ask(core->gates, core->options.shard_index, conn->client.cid);
    if (ticket == 0) {
        return rb_stall_paces(conn, bytes);
    }
    if (conn->client.gate != ticket) {
        conn->client.gate = ticket;
        conn->client.gate_bytes = 0;
    }
    if (conn->client.gate_bytes >= rb_gates_free_bytes(core->gates)) {
        return true;
    }
    conn->client.gate_bytes += (uint32_t)bytes;
    return false;
}

void rb_conn_receive(struct rb_conn *conn, struct rb_slice bytes)
{
    if (!rb_conn_open(conn)) {
        return;
    }
    if (conn->held_head == NULL && !rb_conn_is_moving(conn)) {
        if (is_gated(conn, bytes.len)) {
            rb_counter_add(&conn->core->stats.stalled, 1);
        } else {
            bytes = conn->client.kind->parse(conn, bytes);
        }
    }
    if (bytes.len > 0) {
        hold_input(conn, bytes);
    } else if (conn->client.throttle != NULL && conn->held_head == NULL) {
        rb_throttle_rest(conn);
    }
}

/* A codec's buffers are made for RB_RECV_BYTES. A route may get its codec after large messages. */
static void take_encoded(struct rb_conn *conn, struct rb_slice bytes)
{
    for (size_t at = 0; at < bytes.len; at += RB_RECV_BYTES) {
        size_t left = bytes.len - at;
        rb_codec_receive(conn,
                         rb_slice_of(bytes.ptr + at, left < RB_RECV_BYTES ? left : RB_RECV_BYTES));
    }
}

void rb_conn_take_input(struct rb_conn *conn, const struct rb_event *event)
{
    struct rb_core *core = conn->core;
    uint32_t large_count = core->large_count;
    rb_survey_input(core->survey, conn, event->bytes.len);
    if (rb_sockets_moved(conn, (uint32_t)event->bytes.len)) {
        rb_buffers_watch(conn);
        (void)rb_sockets_measure(conn, false);
    }
    if (conn->client.codec != NULL) {
        take_encoded(conn, event->bytes);
        large_count = core->large_count; /* they are not in the transport's buffer */
        if (rb_codec_input_bytes(conn->client.codec) > core->buffers.grain_bytes) {
            rb_buffers_watch(conn);
        }
    } else {
        core->keepable = event->common == NULL ? NULL : event;
        rb_conn_receive(conn, event->bytes);
        core->keepable = NULL;
    }
    bool was = conn->bulk > 0;
    conn->bulk = core->large_count != large_count ? BULK_RECEIVES : conn->bulk - was;
    if (was != (conn->bulk > 0)) {
        rb_transport_bulk(core->transport, conn->id, !was);
    }
}

/* True when the connection no longer waits. */
static bool resume_conn(struct rb_conn *conn)
{
    if (conn->again != NULL && !conn->client.kind->resume(conn)) {
        return false;
    }
    while (conn->held_head != NULL && rb_conn_open(conn)) {
        struct rb_buf *buf = conn->held_head;
        if (rb_throttle_waits(conn) || is_gated(conn, buf->len)) {
            return false;
        }
        struct rb_slice left = conn->client.kind->parse(conn, rb_slice_of(buf->data, buf->len));
        if (left.len > 0) {
            memmove(buf->data, left.ptr, left.len);
            buf->len = (uint32_t)left.len;
            return false;
        }
        conn->held_head = buf->next;
        if (conn->held_head == NULL) {
            conn->held_tail = NULL;
        }
        rb_buf_release(buf);
        if (conn->held_head == NULL && rb_codec_is_compressed(conn->client.codec)) {
            rb_codec_unpack(conn, RB_S(""));
        }
    }
    rb_throttle_rest(conn);
    return true;
}

void rb_conn_resume(struct rb_core *core)
{
    struct rb_list waiting;
    rb_list_init(&waiting);
    for (struct rb_list *link; (link = rb_list_pop(&core->stalled)) != NULL;) {
        rb_list_append(&waiting, link);
    }
    for (struct rb_list *link; (link = rb_list_pop(&waiting)) != NULL;) {
        struct rb_conn *conn = RB_CONTAINER(link, struct rb_conn, stalled_link);
        if (core->mail_tight) {
            rb_list_append(&core->stalled, link);
        } else if (conn->client.state >= RB_CONN_ENDING) {
            rb_effects_want(&core->effects, &conn->effect, RB_CONN_WANT_END);
        } else if (!resume_conn(conn)) {
            if (!conn->awaits_verdict && !conn->paused && !rb_throttle_waits(conn)) {
                rb_list_append(rb_conn_is_behind(conn) ? &core->conn_room->behind
                               : is_gated(conn, 0)     ? &core->conn_room->gated
                                                       : &core->stalled,
                               link);
            } else if (rb_conn_open(conn) && reads_ahead(conn)) {
                conn->credit = true;
                rb_transport_credit(core->transport, conn->id, true);
            }
        } else if (rb_conn_open(conn) && conn->done) {
            rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
        } else if (rb_conn_open(conn)) {
            conn->credit = true;
            rb_transport_credit(core->transport, conn->id, true);
        }
    }
}

void rb_conn_interest_taken(struct rb_core *core)
{
    rb_list_splice(&core->stalled, &core->conn_room->behind);
    if (!rb_list_empty(&core->conn_room->leaving)) {
        rb_chores_add(&core->chores, &core->conn_room->leave);
    }
    if (!rb_list_empty(&core->checking)) {
        rb_chores_add(&core->chores, &core->check);
    }
}

void rb_conn_look_at_gates(struct rb_core *core)
{
    rb_feeders_review(core);
    if (rb_list_empty(&core->conn_room->gated)) {
        return;
    }
    uint32_t openings = rb_gates_openings(core->gates); /* read before the gates are checked */
    if (openings != core->conn_room->openings) {
        core->conn_room->openings = openings;
        rb_list_splice(&core->stalled, &core->conn_room->gated);
    }
}
