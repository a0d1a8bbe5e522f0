/* listen.c - where connections come from: listeners, and connect().
 *
 * 1. A port number has one listener, whether that names an address or any. An unspecified address
 *    of either family means all of the port's.
 * 2. We choose the numbers of ports ourselves: lwIP would look for a free one in the lists of one
 *    bucket only (stack.c). A connection that we open gets one whose hash leads to this shard.
 * 3. Any shard may own the next SYN, so each shard has a copy of each listener. One shared atomic
 *    word describes each listener. A shard updates its copies from these words after it has received
 *    frames and before lwIP sees them, so it refuses no SYN that was sent after listen().
 * 4. A listener is HELD until the next turn of the shard that opened it, and no shard announces its
 *    connections before: the caller of listen() must first note what the listener is for.
 */
#include "ringbus/check.h"
#include "transport/dpdk/conn.h"
#include "transport/dpdk/handshake.h"
#include "transport/dpdk/stream.h"

#define PORT_FIRST 32768 /* what we choose from, as Linux does */
#define PORT_COUNT 28232
#define PORT_TRIES 100 /* of those that lead to this shard */

/* A listener's word: its port, its family (0: any) and HELD; 0: free. */
#define FAMILY_SHIFT 16
#define HELD (1U << 24)

static uint16_t draw_port(void)
{
    return (uint16_t)(PORT_FIRST + rb_env_below(rb_dpdk_stack_env(), PORT_COUNT));
}

/* ---- listeners ---- */

static void note_shortage(struct dpdk_transport *t, uint32_t index, enum rb_err err)
{
    t->listeners[index].short_of = true; /* told once per batch */
    t->listeners[index].err = err;
}

void rb_dpdk_tell_shortages(struct dpdk_transport *t)
{
    for (uint32_t i = 0; i < DPDK_LISTENERS_MAX && dpdk_room(t) > 0; i++) {
        if (t->listeners[i].short_of) {
            t->listeners[i].short_of = false;
            rb_dpdk_event(t, RB_EVENT_ACCEPT_FAILED, t->listeners[i].err)->listener = i;
        }
    }
}

static err_t on_accept(void *arg, struct tcp_pcb *pcb, err_t err)
{
    struct dpdk_transport *t = rb_dpdk_transport;
    uint32_t index = (uint32_t)(uintptr_t)arg;
    if (pcb == NULL || err != ERR_OK || !rb_dpdk_stream_open(pcb)) {
        note_shortage(t, index, RB_ERR_MEMORY);
        return ERR_MEM;
    }
    uint32_t bucket = rb_dpdk_bucket(dpdk_ends_of(pcb));
    struct dpdk_conn *conn;
    enum rb_err refusal = rb_dpdk_conn_open(t, DPDK_CONN_OPEN, bucket, &conn);
    if (refusal != RB_OK) {
        note_shortage(t, index, refusal);
        return ERR_MEM; /* lwIP resets it */
    }
    conn->listener = (uint8_t)index;
    conn->accepted = true;
    rb_dpdk_conn_bind(conn, pcb);
    rb_dpdk_conn_touch(t, conn);
    return ERR_OK;
}

/* Invariant 1. */
static bool is_taken(const struct dpdk_transport *t, uint16_t port)
{
    for (uint32_t i = 0; i < DPDK_LISTENERS_MAX; i++) {
        if ((uint16_t)atomic_load(&t->shared->listeners[i]) == port) {
            return true;
        }
    }
    return false;
}

static ip_addr_t own_ip(const struct dpdk_transport *t, uint8_t family)
{
    return dpdk_ip(family, rb_networks_of(&t->view->networks, family)->address.ip);
}

static enum rb_err open_copy(struct dpdk_transport *t, uint32_t index, uint32_t word)
{
    struct tcp_pcb *pcb = tcp_new();
    if (pcb == NULL) {
        return RB_ERR_MEMORY;
    }
    ip_set_option(pcb, SOF_REUSEADDR); /* connections of an earlier listener may be left */
    const uint8_t family = (uint8_t)(word >> FAMILY_SHIFT);
    const ip_addr_t ip = family == 0 ? *IP_ANY_TYPE : own_ip(t, family);
    if (tcp_bind(pcb, &ip, (uint16_t)word) != ERR_OK) {
        tcp_abort(pcb);
        return RB_ERR_IN_USE;
    }
    struct tcp_pcb *listener = tcp_listen(pcb);
    if (listener == NULL) {
        tcp_abort(pcb);
        return RB_ERR_MEMORY;
    }
    tcp_arg(listener, (void *)(uintptr_t)index);
    tcp_accept(listener, on_accept);
    rb_dpdk_handshake_listen(listener);
    t->listeners[index] = (struct dpdk_listener){ .pcb = listener, .word = word };
    return RB_OK;
}

static void close_copy(struct dpdk_listener *listener)
{
    if (listener->pcb != NULL) {
        rb_dpdk_forget_listener(listener->pcb);
        (void)tcp_close(listener->pcb);
        *listener = (struct dpdk_listener){ 0 };
    }
}

/* Invariant 3. */
void rb_dpdk_follow_listeners(struct dpdk_transport *t)
{
    for (uint32_t i = 0; i < DPDK_LISTENERS_MAX; i++) {
        uint32_t word = atomic_load(&t->shared->listeners[i]) & ~HELD;
        if (word != t->listeners[i].word) {
            close_copy(&t->listeners[i]);
            enum rb_err err = word == 0 ? RB_OK : open_copy(t, i, word);
            if (err != RB_OK) {
                note_shortage(t, i, err); /* the next frames bring another try */
            }
        }
    }
}

/* Invariant 4. */
void rb_dpdk_release_listeners(struct dpdk_transport *t)
{
    for (uint32_t i = 0; i < DPDK_LISTENERS_MAX; i++) {
        atomic_fetch_and(&t->shared->listeners[i], ~HELD);
    }
}

bool rb_dpdk_listener_is_held(const struct dpdk_transport *t, uint32_t index)
{
    return (atomic_load(&t->shared->listeners[index]) & HELD) != 0;
}

enum rb_err rb_dpdk_listen(struct rb_transport *base, const struct rb_listen_options *options,
                           uint32_t *ret_listener, struct rb_addr *ret_bound)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    const bool any = rb_addr_is_any(&options->addr);
    if (options->unix_path != NULL || (!options->spread && t->view->rss.shard_count > 1)) {
        return RB_ERR_UNSUPPORTED;
    }
    if (!any && !rb_networks_own(&t->view->networks, &options->addr)) {
        return RB_ERR_ADDRESS;
    }
    uint32_t index = 0;
    while (index < DPDK_LISTENERS_MAX && atomic_load(&t->shared->listeners[index]) != 0) {
        index++;
    }
    if (index == DPDK_LISTENERS_MAX) {
        return RB_ERR_LIMIT;
    }
    uint16_t port = options->addr.port;
    for (uint32_t i = 0; i < PORT_TRIES && options->addr.port == 0; i++) {
        port = draw_port();
        if (!is_taken(t, port)) {
            break;
        }
    }
    if (is_taken(t, port)) {
        return RB_ERR_IN_USE;
    }
    uint32_t word = (any ? 0U : options->addr.family) << FAMILY_SHIFT | port;
    enum rb_err err = open_copy(t, index, word);
    if (err == RB_OK) {
        t->listeners[index].opened_here = t->opened_listener = true;
        atomic_store(&t->shared->listeners[index], word | HELD);
        *ret_listener = index;
        *ret_bound = options->addr;
        ret_bound->port = port;
    }
    return err;
}

void rb_dpdk_unlisten(struct rb_transport *base, uint32_t index)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    rb_assert(index < DPDK_LISTENERS_MAX);
    if (t->listeners[index].opened_here) {
        atomic_store(&t->shared->listeners[index], 0);
    }
    close_copy(&t->listeners[index]);
}

/* ---- connect ---- */

static err_t on_connected(void *arg, struct tcp_pcb *pcb, err_t err)
{
    struct dpdk_conn *conn = arg;
    if (!rb_dpdk_stream_open(pcb)) {
        tcp_abort(pcb);
        conn->failed_err = RB_ERR_MEMORY;
        return ERR_ABRT;
    }
    conn->connected = true;
    rb_dpdk_conn_touch(rb_dpdk_transport, conn);
    return ERR_OK;
}

/* Invariant 2. The loop ends: each shard has an entry in the RSS table, and some ports hash to it. */
static struct dpdk_ends draw_own_ends(const struct dpdk_transport *t, const struct rb_addr *addr)
{
    for (;;) {
        const struct dpdk_ends ends = { addr->ip, addr->family, addr->port, draw_port() };
        if (rb_rss_owner(&t->view->rss, ends) == t->shard) {
            return ends;
        }
    }
}

/* A connection under way, in the bucket that is entered then. */
static enum rb_err begin_connect(struct dpdk_transport *t, const struct rb_addr *addr,
                                 struct tcp_pcb **ret_pcb, uint32_t *ret_bucket)
{
    const ip_addr_t own = own_ip(t, addr->family), ip = dpdk_ip(addr->family, addr->ip);
    struct tcp_pcb *pcb = tcp_new();
    if (pcb == NULL) {
        return RB_ERR_MEMORY;
    }
    for (uint32_t i = 0; i < PORT_TRIES; i++) {
        const struct dpdk_ends ends = draw_own_ends(t, addr);
        *ret_bucket = rb_dpdk_bucket(ends);
        rb_dpdk_enter(*ret_bucket); /* where a connection with the same ends would be */
        if (tcp_bind(pcb, &own, ends.local_port) == ERR_OK) {
            if (tcp_connect(pcb, &ip, addr->port, on_connected) != ERR_OK) {
                break;
            }
            ip_set_option(pcb, SOF_REUSEADDR); /* to others and to listeners it is no hindrance */
            rb_dpdk_handshake_begin(pcb);
            *ret_pcb = pcb;
            return RB_OK;
        }
    }
    tcp_abort(pcb);
    return RB_ERR_LIMIT;
}

enum rb_err rb_dpdk_connect(struct rb_transport *base, const struct rb_addr *addr,
                            struct rb_conn_id *ret_conn)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    const struct rb_network *network = rb_networks_of(&t->view->networks, addr->family);
    if (addr->family == 0 || network->address.family == 0) {
        return RB_ERR_ADDRESS;
    }
    struct dpdk_conn *conn;
    enum rb_err err = rb_dpdk_conn_open(t, DPDK_CONN_CONNECTING, 0, &conn);
    if (err != RB_OK) {
        return err;
    }
    if (!rb_network_reaches(network, addr->ip)) {
        conn->refused = true;
        conn->failed_err = RB_ERR_ADDRESS;
        rb_dpdk_conn_touch(t, conn);
    } else {
        struct tcp_pcb *pcb;
        uint32_t bucket;
        err = begin_connect(t, addr, &pcb, &bucket);
        if (err != RB_OK) {
            rb_dpdk_conn_free(t, conn);
            return err;
        }
        conn->bucket = (uint16_t)bucket;
        rb_dpdk_conn_bind(conn, pcb);
    }
    *ret_conn = conn->slot.id;
    return RB_OK;
}
