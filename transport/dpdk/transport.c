/* transport.c - the shard's turn over a DPDK port.
 *
 *   poll: give back what was lent -> frames out -> frames in, to lwIP -> timers, streams -> events
 *         `-------------------------------- again, after a pause ------------------------------'
 *
 * 1. Nothing here waits for the port: it is looked at again and again until there is an event, the
 *    time is over or the shard woke itself. RB_DPDK_IDLE_ADAPTIVE sleeps in between, twice as long
 *    each time up to `idle_ns`, and not at all after a frame came or left.
 * 2. A batch takes frames only while there is room for events, BURSTS_MAX bursts at most, so that
 *    what they ask for is answered before the next ones are read.
 * 3. As a member of a mux (rb_dpdk_member) it never sleeps itself; the mux asks how long it may.
 */
#include <sched.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <time.h>

#include "base/duration.h"
#include "ringbus/check.h"
#include "transport/dpdk/conn.h"
#include "transport/dpdk/stream.h"

#define BURSTS_MAX 8
#define IDLE_FIRST_NS 1000

_Thread_local struct dpdk_transport *rb_dpdk_transport;

struct rb_event *rb_dpdk_event(struct dpdk_transport *t, enum rb_event_kind kind, enum rb_err err)
{
    rb_assert(t->event_count < t->event_max);
    struct rb_event *event = &t->events[t->event_count++];
    rb_event_begin(event, kind, err);
    return event;
}

/* ---- the turn ---- */

static void begin_batch(struct dpdk_transport *t, uint32_t event_max)
{
    for (uint32_t i = 0; i < t->lent_count; i++) {
        pbuf_free(t->lent[i]);
    }
    t->lent_count = 0;
    t->event_count = 0;
    t->event_max = event_max;
    t->poll_count++;
}

static void flush(struct dpdk_transport *t)
{
    if (rb_dpdk_interface_flush()) {
        t->idle_ns = 0;
    }
}

/* True: more frames may wait. */
static bool receive_burst(struct dpdk_transport *t)
{
    struct rte_mbuf *mbufs[2 * DPDK_BURST];
    uint32_t seen_count, count = rb_dpdk_queue_receive(t->queue, mbufs, &seen_count);
    if (seen_count > 0) {
        t->idle_ns = 0;
        rb_dpdk_follow_listeners(t);
        rb_dpdk_stack_receive(mbufs, count);
    }
    return seen_count >= DPDK_BURST;
}

/* One look at everything; returns the time. */
static uint64_t turn(struct dpdk_transport *t)
{
    if (t->opened_listener) {
        t->opened_listener = false;
        rb_dpdk_release_listeners(t);
    }
    flush(t);
    for (uint32_t i = 0; i < BURSTS_MAX && receive_burst(t); i++) {
    }
    uint64_t now_ns = rb_dpdk_stack_clock();
    if (now_ns >= t->stack_ns) {
        t->stack_ns = rb_dpdk_stack_tick(now_ns);
        rb_dpdk_queue_tick(t->queue, now_ns);
    }
    rb_dpdk_streams_run(rb_dpdk_stack_now());
    rb_dpdk_linger_tick(t, now_ns);
    rb_dpdk_tell_shortages(t);
    rb_dpdk_deliver_due(t);
    flush(t); /* acknowledgements */
    return now_ns;
}

/* Time until the next look at the port; the following one is longer. */
static uint64_t next_idle(struct dpdk_transport *t)
{
    uint64_t idle_ns = t->idle_ns;
    if (t->view->idle == RB_DPDK_IDLE_ADAPTIVE) {
        t->idle_ns = idle_ns == 0 ? IDLE_FIRST_NS : idle_ns * 2;
        t->idle_ns = t->idle_ns < t->view->idle_ns ? t->idle_ns : t->view->idle_ns;
    }
    return idle_ns;
}

static void pause_ns(uint64_t ns)
{
    if (ns > 0) {
        struct timespec time = { .tv_sec = (time_t)(ns / RB_SECOND_NS),
                                 .tv_nsec = (long)(ns % RB_SECOND_NS) };
        clock_nanosleep(CLOCK_MONOTONIC, 0, &time, NULL);
    }
}

static uint32_t dpdk_poll(struct rb_transport *base, int64_t timeout_ns,
                          struct rb_event **ret_events)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    begin_batch(t, RB_EVENTS_MAX);
    uint64_t now_ns = turn(t);
    uint64_t end_ns = timeout_ns < 0 ? UINT64_MAX : now_ns + (uint64_t)timeout_ns;
    while (t->event_count == 0 && !t->woken && now_ns < end_ns) {
        uint64_t idle_ns = next_idle(t);
        pause_ns(idle_ns < end_ns - now_ns ? idle_ns : end_ns - now_ns);
        now_ns = turn(t);
    }
    t->woken = false;
    t->poll_empty_count += t->event_count == 0;
    *ret_events = t->events;
    return t->event_count;
}

static void dpdk_wake(struct rb_transport *base, uint32_t peer_index)
{
    ((struct dpdk_transport *)base)->woken = true; /* the kernel's transport wakes other shards */
}

/* ---- as a member of a mux ---- */

static uint32_t poll_some(struct rb_transport *base, uint32_t max, struct rb_event **ret_events)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    begin_batch(t, max);
    turn(t);
    t->poll_empty_count += t->event_count == 0;
    *ret_events = t->events;
    return t->event_count;
}

static int64_t idle_of(struct rb_transport *base)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    flush(t); /* what was sent since the last turn does not wait for the next one */
    return rb_list_empty(&t->due) ? (int64_t)next_idle(t) : 0;
}

struct rb_mux_member rb_dpdk_member(struct rb_transport *t)
{
    return (struct rb_mux_member){ .t = t, .poll_some = poll_some, .idle_ns = idle_of };
}

/* ---- begin and end ---- */

static void release(struct dpdk_transport *t)
{
    rb_gather_pools_deinit(&t->gathers);
    rb_slots_deinit(&t->slots);
    rb_dpdk_queue_detach(t->queue);
    rb_dpdk_transport = NULL;
    free(t);
}

static void dpdk_destroy(struct rb_transport *base)
{
    struct dpdk_transport *t = (struct dpdk_transport *)base;
    begin_batch(t, RB_EVENTS_MAX);
    for (uint32_t i = 0; i < DPDK_LISTENERS_MAX; i++) {
        rb_dpdk_unlisten(base, i);
    }
    for (uint32_t i = 0; i < t->slots.high; i++) {
        if (t->slots.table[i] != NULL) {
            rb_dpdk_conn_drop(t, (struct dpdk_conn *)t->slots.table[i]);
        }
    }
    rb_dpdk_stack_stop();
    release(t);
}

static const struct rb_transport_ops dpdk_ops = {
    .name = "dpdk",
    .listen = rb_dpdk_listen,
    .unlisten = rb_dpdk_unlisten,
    .connect = rb_dpdk_connect,
    .send = rb_dpdk_send,
    .close = rb_dpdk_shut,
    .credit = rb_dpdk_credit,
    .peer_ended = rb_dpdk_peer_ended,
    .set_user = rb_dpdk_set_user,
    .poll = dpdk_poll,
    .wake = dpdk_wake,
    .destroy = dpdk_destroy,
};

enum rb_err rb_dpdk_transport_create(struct rb_dpdk_port *port, uint32_t shard,
                                     struct rb_budget *budget, struct rb_transport **ret_transport)
{
    struct dpdk_transport *t = calloc(1, sizeof(*t));
    if (t == NULL) {
        return RB_ERR_MEMORY;
    }
    t->queue = rb_dpdk_transport == NULL ? rb_dpdk_queue_attach(port, shard) : NULL;
    if (t->queue == NULL) {
        free(t);
        return RB_ERR_BUSY;
    }
    t->base.ops = &dpdk_ops;
    t->shard = shard;
    t->shared = rb_dpdk_port_shared(port);
    t->view = rb_dpdk_port_view(port);
    t->event_max = RB_EVENTS_MAX;
    rb_slots_init(&t->slots, budget, sizeof(struct dpdk_conn));
    rb_gather_pools_init(&t->gathers, budget);
    rb_list_init(&t->due);
    rb_drains_init(&t->drains);
    rb_dpdk_transport = t;
    enum rb_err err = rb_dpdk_stack_start(port, t->queue, shard, budget);
    if (err != RB_OK) {
        release(t);
        return err;
    }
    if (t->view->idle == RB_DPDK_IDLE_ADAPTIVE) {
        (void)prctl(PR_SET_TIMERSLACK, 1); /* else each of this thread's sleeps is 50 us longer */
    }
    *ret_transport = &t->base;
    return RB_OK;
}

void rb_dpdk_stats(const struct rb_transport *base, struct rb_port_stats *ret_stats)
{
    const struct dpdk_transport *t = (const struct dpdk_transport *)base;
    rb_dpdk_queue_count(t->queue, ret_stats);
    ret_stats->polls = t->poll_count;
    ret_stats->polls_empty = t->poll_empty_count;
    ret_stats->conns = t->slots.used_count;
    rb_dpdk_stack_count(ret_stats);
}
