/* conn.c - one connection: lwIP's callbacks become events, sends become segments.
 *
 *   CONNECTING --connected, or FAILED--> OPEN --close: something to keep--> LINGERING
 *       |                                 |                                 | peer ended, enough
 *       |                                 | close: failed, or a send cut    | drained, or two ticks
 *       `-----------close-----------------`--------------> ENDED <----------'
 *                                                            `--CLOSED delivered--> freed
 *
 * 1. Callbacks only note what happened and put the connection in `due`; events follow as far as
 *    there is room. The event that announces a connection is its only one in the batch, because the
 *    owner has to call set_user() first.
 * 2. Received bytes are shown where the port put them. The window opens when they are shown, so
 *    without credit the peer comes to a halt after one window.
 * 3. A send is copied to the stream piece by piece, whenever that has room. SENT comes with the last
 *    piece.
 * 4. An orderly end shuts our direction down and discards input until the peer ends too, as long as
 *    drain.h says. The stream still delivers its bytes after CLOSED. A cut send resets the
 *    connection: its bytes are no longer ours to read.
 * 5. When lwIP's error callback runs, its side is freed: `pcb` is NULL from then on.
 */
#include "transport/dpdk/conn.h"

#include "lwip/priv/tcp_priv.h"
#include "ringbus/check.h"
#include "transport/dpdk/stream.h"

static struct dpdk_conn *find(struct rb_transport *base, struct rb_conn_id id)
{
    return (struct dpdk_conn *)rb_slots_find(&((struct dpdk_transport *)base)->slots, id);
}

static void check_conn(const struct dpdk_conn *conn)
{
    rb_assert_slow(conn->slot.used && conn->state <= DPDK_CONN_ENDED);
    rb_assert_slow((conn->state == DPDK_CONN_LINGERING) == !rb_list_empty(&conn->drain.link));
    rb_assert_slow(conn->state != DPDK_CONN_ENDED || (conn->pcb == NULL && conn->first == NULL));
    rb_assert_slow(conn->sending || !conn->left);
    rb_assert_slow(conn->left || conn->out.gather == NULL);
}

void rb_dpdk_conn_touch(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    if (rb_list_empty(&conn->due_link)) {
        rb_list_append(&t->due, &conn->due_link);
    }
}

/* ---- the end of things ---- */

static void finish_send(struct dpdk_transport *t, struct dpdk_conn *conn, enum rb_err err)
{
    rb_outgoing_clear(&conn->out, &t->gathers);
    conn->left = false;
    conn->sent = true;
    conn->sent_err = (uint8_t)err;
    rb_dpdk_conn_touch(t, conn);
}

/* lwIP goes on alone: it delivers what it has, and forgets the connection. */
static void let_go(struct dpdk_conn *conn)
{
    struct tcp_pcb *pcb = conn->pcb;
    conn->pcb = NULL;
    tcp_arg(pcb, NULL);
    tcp_recv(pcb, NULL);
    tcp_sent(pcb, NULL);
    tcp_err(pcb, NULL);
    tcp_poll(pcb, NULL, 0);
}

static struct pbuf *take_first(struct dpdk_conn *conn)
{
    struct pbuf *pbuf = conn->first;
    conn->first = pbuf->next;
    pbuf->next = NULL;
    pbuf->tot_len = pbuf->len;
    return pbuf;
}

static void drop_received(struct dpdk_conn *conn)
{
    size_t bytes = 0;
    while (conn->first != NULL) {
        struct pbuf *pbuf = take_first(conn);
        bytes += pbuf->len;
        pbuf_free(pbuf);
    }
    if (conn->pcb != NULL) {
        rb_dpdk_stream_read(conn->pcb, bytes);
    }
}

/* The stream broke; `pcb` is gone. */
static void fail(struct dpdk_transport *t, struct dpdk_conn *conn, enum rb_err err)
{
    drop_received(conn);
    if (conn->left) {
        finish_send(t, conn, err);
    }
    if (conn->state == DPDK_CONN_CONNECTING) {
        conn->connected = false;
        conn->refused = true;
    } else {
        conn->ended = !conn->failed;
    }
    conn->failed_err = conn->failed ? conn->failed_err : (uint8_t)err;
    rb_dpdk_conn_touch(t, conn);
}

/* `reset`: tell the peer at once; else what the stream has copied still arrives. */
static void end_now(struct dpdk_transport *t, struct dpdk_conn *conn, bool reset)
{
    drop_received(conn);
    if (conn->pcb != NULL) {
        struct tcp_pcb *pcb = conn->pcb;
        let_go(conn);
        if (reset) {
            tcp_abort(pcb);
        } else {
            rb_dpdk_stream_shut(pcb, true);
        }
    }
    if (conn->left) {
        finish_send(t, conn, RB_ERR_CANCELED);
    }
    conn->state = DPDK_CONN_ENDED;
    rb_list_remove(&conn->drain.link);
    rb_dpdk_conn_touch(t, conn);
}

/* ---- send ---- */

static struct rb_slice next_piece(const struct rb_outgoing *out)
{
    if (out->gather == NULL) {
        return rb_slice_of(out->ptr, out->len);
    }
    const struct iovec *iov = out->gather->header.msg_iov;
    return rb_slice_of(iov->iov_base, iov->iov_len);
}

/* Invariant 3. */
static err_t on_room(void *arg, struct tcp_pcb *pcb, u16_t len)
{
    struct dpdk_conn *conn = arg;
    for (bool takes = true; takes && conn->left;) {
        const struct rb_slice piece = next_piece(&conn->out);
        const size_t taken = rb_dpdk_stream_append(pcb, piece);
        takes = taken == piece.len;
        if (!rb_outgoing_advance(&conn->out, taken)) {
            finish_send(rb_dpdk_transport, conn, RB_OK);
        }
    }
    return ERR_OK;
}

enum rb_err rb_dpdk_send(struct rb_transport *base, struct rb_conn_id id,
                         const struct rb_slice *slices, uint32_t slice_count)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    struct dpdk_conn *conn = find(base, id);
    if (conn == NULL || conn->state > DPDK_CONN_OPEN) {
        return RB_ERR_STALE;
    }
    if (conn->failed && conn->failed_err != RB_OK) {
        return RB_ERR_RESET;
    }
    if (conn->sending || conn->state == DPDK_CONN_CONNECTING) {
        return RB_ERR_BUSY;
    }
    enum rb_err err = rb_outgoing_set(&conn->out, &t->gathers, slices, slice_count);
    if (err != RB_OK) {
        return err;
    }
    conn->sending = true;
    conn->left = true;
    if (conn->pcb == NULL) {
        finish_send(t, conn, RB_ERR_RESET); /* after its orderly end, which is all that was told */
    } else {
        rb_dpdk_stream_push(conn->pcb);
    }
    check_conn(conn);
    return RB_OK;
}

/* ---- what lwIP tells ---- */

static err_t on_peer_done(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    conn->peer_done = true;
    if (conn->state == DPDK_CONN_LINGERING) {
        end_now(t, conn, false);
    } else if (conn->state <= DPDK_CONN_OPEN && !conn->ended && !conn->failed) {
        conn->ended = true;
        conn->failed_err = RB_OK;
        rb_dpdk_conn_touch(t, conn);
    }
    return ERR_OK;
}

static err_t discard(struct dpdk_transport *t, struct dpdk_conn *conn, struct pbuf *chain)
{
    uint16_t len = chain->tot_len;
    rb_dpdk_stream_read(conn->pcb, len);
    pbuf_free(chain);
    if (!rb_drain_take(&conn->drain, len)) {
        end_now(t, conn, true);
        return ERR_ABRT;
    }
    return ERR_OK;
}

static err_t on_received(void *arg, struct tcp_pcb *pcb, struct pbuf *chain, err_t err)
{
    struct dpdk_transport *t = rb_dpdk_transport;
    struct dpdk_conn *conn = arg;
    if (chain == NULL) {
        return on_peer_done(t, conn);
    }
    if (chain->next != NULL) {
        tcp_ack_now(pcb); /* lwIP takes joined segments for one, and would wait for a second */
    }
    if (conn->state == DPDK_CONN_LINGERING) {
        return discard(t, conn, chain);
    }
    if (rb_dpdk_stack_is_short()) { /* its bytes can be kept nowhere */
        pbuf_free(chain);
        let_go(conn);
        tcp_abort(pcb);
        fail(t, conn, RB_ERR_MEMORY);
        return ERR_ABRT;
    }
    if (conn->first == NULL) {
        conn->first = chain;
    } else {
        conn->last->next = chain;
    }
    conn->last = chain;
    while (conn->last->next != NULL) {
        conn->last = conn->last->next;
    }
    rb_dpdk_conn_touch(t, conn);
    return ERR_OK;
}

/* Each slow tick: for a send that found no memory. */
static err_t on_poll(void *arg, struct tcp_pcb *pcb)
{
    const struct dpdk_conn *conn = arg;
    if (conn->left) {
        rb_dpdk_stream_push(pcb);
    }
    return ERR_OK;
}

static void on_error(void *arg, err_t err)
{
    struct dpdk_transport *t = rb_dpdk_transport;
    struct dpdk_conn *conn = arg;
    conn->pcb = NULL; /* invariant 5 */
    if (conn->state == DPDK_CONN_LINGERING) {
        end_now(t, conn, false);
    } else {
        fail(t, conn, err == ERR_RST ? RB_ERR_RESET : RB_ERR_TIMEOUT);
    }
}

void rb_dpdk_conn_bind(struct dpdk_conn *conn, struct tcp_pcb *pcb)
{
    conn->pcb = pcb;
    tcp_arg(pcb, conn);
    tcp_recv(pcb, on_received);
    tcp_sent(pcb, on_room);
    tcp_err(pcb, on_error);
    tcp_poll(pcb, on_poll, 1);
    tcp_nagle_disable(pcb);
}

/* ---- events ---- */

static struct rb_event *tell(struct dpdk_transport *t, struct dpdk_conn *conn,
                             enum rb_event_kind kind, enum rb_err err)
{
    struct rb_event *event = rb_dpdk_event(t, kind, err);
    event->conn = conn->slot.id;
    event->user = conn->slot.user;
    return event;
}

static struct rb_addr to_addr(ip_addr_t ip, uint16_t port)
{
    struct rb_addr addr = { .family = IP_IS_V6_VAL(ip) ? 6 : 4, .port = port };
    memcpy(addr.ip, &ip.u_addr, dpdk_ip_bytes(addr.family));
    return addr;
}

void rb_dpdk_conn_free(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    rb_list_remove(&conn->due_link);
    rb_list_remove(&conn->drain.link);
    rb_slots_release(&t->slots, &conn->slot);
    atomic_fetch_sub(&t->shared->conn_count, 1);
}

/* False when the connection is gone and its owner needs no event. */
static bool tell_begin(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    if (conn->accepted && conn->pcb == NULL) {
        rb_dpdk_conn_free(t, conn); /* broken before we told of it */
        return false;
    }
    if (conn->refused) {
        tell(t, conn, RB_EVENT_FAILED, conn->failed_err);
        conn->failed = true;
    } else {
        bool accepted = conn->accepted;
        struct rb_event *event =
            tell(t, conn, accepted ? RB_EVENT_ACCEPTED : RB_EVENT_CONNECTED, RB_OK);
        event->listener = conn->listener;
        event->peer = to_addr(conn->pcb->remote_ip, conn->pcb->remote_port);
        event->local = to_addr(conn->pcb->local_ip, conn->pcb->local_port);
    }
    conn->accepted = conn->connected = conn->refused = false;
    if (conn->state == DPDK_CONN_CONNECTING) {
        conn->state = DPDK_CONN_OPEN;
    }
    return true;
}

/* Invariant 2. */
static void tell_bytes(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    size_t bytes = 0;
    while (conn->first != NULL && conn->receive && dpdk_room(t) > 0) {
        struct pbuf *pbuf = take_first(conn);
        if (pbuf->len == 0) {
            pbuf_free(pbuf);
            continue;
        }
        bytes += pbuf->len;
        t->lent[t->lent_count++] = pbuf;
        tell(t, conn, RB_EVENT_RECEIVED, RB_OK)->bytes = rb_slice_of(pbuf->payload, pbuf->len);
    }
    if (bytes > 0 && conn->pcb != NULL) {
        rb_dpdk_enter(conn->bucket);
        rb_dpdk_stream_read(conn->pcb, bytes);
    }
}

/* An orderly end is behind the bytes, and needs credit as they do. */
static bool owes_end(const struct dpdk_conn *conn)
{
    bool orderly = conn->failed_err == RB_OK;
    return conn->ended && (!orderly || (conn->first == NULL && conn->receive));
}

static bool owes(const struct dpdk_conn *conn)
{
    return conn->accepted || conn->connected || conn->refused || conn->sent || owes_end(conn) ||
           (conn->first != NULL && conn->receive) || conn->state == DPDK_CONN_ENDED;
}

/* False when the connection is gone. There is room for one event at least. */
static bool deliver(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    if (conn->accepted && rb_dpdk_listener_is_held(t, conn->listener)) {
        return true;
    }
    if (conn->accepted || conn->connected || conn->refused) {
        return tell_begin(t, conn); /* invariant 1 */
    }
    if (conn->sent) {
        conn->sent = conn->sending = false;
        tell(t, conn, RB_EVENT_SENT, conn->sent_err);
    }
    tell_bytes(t, conn);
    if (owes_end(conn) && dpdk_room(t) > 0) {
        conn->ended = false;
        conn->failed = true;
        tell(t, conn, RB_EVENT_FAILED, conn->failed_err);
    }
    if (conn->state == DPDK_CONN_ENDED && dpdk_room(t) > 0) {
        tell(t, conn, RB_EVENT_CLOSED, RB_OK);
        rb_dpdk_conn_free(t, conn);
        return false;
    }
    return true;
}

void rb_dpdk_deliver_due(struct dpdk_transport *t)
{
    struct rb_list todo, *link;
    rb_list_init(&todo);
    rb_list_splice(&todo, &t->due);
    while (dpdk_room(t) > 0 && (link = rb_list_pop(&todo)) != NULL) {
        struct dpdk_conn *conn = RB_CONTAINER(link, struct dpdk_conn, due_link);
        check_conn(conn);
        if (deliver(t, conn) && owes(conn)) {
            rb_dpdk_conn_touch(t, conn);
        }
    }
    rb_list_splice(&todo, &t->due); /* who had no turn comes first */
    rb_list_splice(&t->due, &todo);
}

/* ---- the owner's calls ---- */

void rb_dpdk_credit(struct rb_transport *base, struct rb_conn_id id, bool receive)
{
    struct dpdk_conn *conn = find(base, id);
    if (conn != NULL && conn->state <= DPDK_CONN_OPEN) {
        conn->receive = receive;
        if (owes(conn)) {
            rb_dpdk_conn_touch((struct dpdk_transport *)base, conn);
        }
    }
}

bool rb_dpdk_peer_ended(struct rb_transport *base, struct rb_conn_id id)
{
    const struct dpdk_conn *const conn = find(base, id);
    return conn != NULL && conn->ended;
}

void rb_dpdk_set_user(struct rb_transport *base, struct rb_conn_id id, void *user)
{
    struct dpdk_conn *conn = find(base, id);
    if (conn != NULL) {
        conn->slot.user = user;
    }
}

static void linger(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    conn->state = DPDK_CONN_LINGERING;
    rb_drains_add(&t->drains, &conn->drain);
    if (t->linger_ns == 0) {
        t->linger_ns = rb_dpdk_stack_clock() + RB_DRAIN_TICK_NS;
    }
}

void rb_dpdk_linger_tick(struct dpdk_transport *t, uint64_t now_ns)
{
    if (t->linger_ns == 0 || now_ns < t->linger_ns) {
        return;
    }
    for (struct rb_drain *drain; (drain = rb_drains_next(&t->drains)) != NULL;) {
        struct dpdk_conn *conn = RB_CONTAINER(drain, struct dpdk_conn, drain);
        rb_dpdk_enter(conn->bucket);
        end_now(t, conn, false);
    }
    int64_t pause_ns = rb_drains_pause(&t->drains);
    t->linger_ns = pause_ns < 0 ? 0 : now_ns + (uint64_t)pause_ns;
}

enum rb_err rb_dpdk_shut(struct rb_transport *base, struct rb_conn_id id)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    struct dpdk_conn *conn = find(base, id);
    if (conn == NULL || conn->state > DPDK_CONN_OPEN) {
        return RB_ERR_STALE;
    }
    rb_dpdk_enter(conn->bucket);
    conn->ended = false;
    bool connecting = conn->state == DPDK_CONN_CONNECTING;
    if (connecting && !conn->refused) {
        conn->connected = false;
        conn->refused = true;
        conn->failed_err = RB_ERR_CANCELED;
    }
    drop_received(conn);
    if (connecting || conn->left || conn->pcb == NULL) {
        end_now(t, conn, true);
    } else if (conn->peer_done) {
        end_now(t, conn, false);
    } else {
        rb_dpdk_stream_shut(conn->pcb, false);
        linger(t, conn); /* invariant 4 */
    }
    check_conn(conn);
    return RB_OK;
}

/* ---- begin and end ---- */

enum rb_err rb_dpdk_conn_open(struct dpdk_transport *t, enum dpdk_conn_state state, uint32_t bucket,
                              struct dpdk_conn **ret_conn)
{
    bool full = atomic_fetch_add(&t->shared->conn_count, 1) >= t->view->conns_max;
    struct dpdk_conn *conn = full ? NULL : (struct dpdk_conn *)rb_slots_acquire(&t->slots);
    if (conn == NULL) {
        atomic_fetch_sub(&t->shared->conn_count, 1);
        return full ? RB_ERR_LIMIT : RB_ERR_MEMORY;
    }
    rb_list_init(&conn->due_link);
    rb_list_init(&conn->drain.link);
    conn->state = state;
    conn->bucket = (uint16_t)bucket;
    conn->receive = true;
    *ret_conn = conn;
    return RB_OK;
}

void rb_dpdk_conn_drop(struct dpdk_transport *t, struct dpdk_conn *conn)
{
    rb_dpdk_enter(conn->bucket);
    drop_received(conn);
    if (conn->pcb != NULL) {
        struct tcp_pcb *pcb = conn->pcb;
        let_go(conn);
        tcp_abort(pcb);
    }
    rb_outgoing_clear(&conn->out, &t->gathers);
    rb_dpdk_conn_free(t, conn);
}
