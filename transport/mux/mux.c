/* mux.c - one transport over several.
 *
 * 1. An id's member is in the highest bits of its slot number; 0 is the base.
 * 2. A batch is the base's, then the members' as far as there is room. When only one of them had
 *    events its array is handed on; else all are copied into ours.
 * 3. A member that rang and got no room (the base filled the batch, or it cannot be given a limit)
 *    is owed the next batch, which it has for itself: no member is starved, the base neither.
 */
#include "transport/mux/mux.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"

#define MEMBER_SHIFT 28
#define ID_MASK ((1U << MEMBER_SHIFT) - 1)

struct mux {
    struct rb_transport base;
    struct rb_mux_member members[RB_MUX_MEMBERS_MAX];
    uint32_t member_count;
    uint32_t first;         /* of the members: who is polled first, in turn */
    bool owed;              /* invariant 3 */
    struct rb_event *batch; /* this one: a member's array, or `events` */
    uint32_t event_count;
    struct rb_event events[RB_EVENTS_MAX];
};

static struct mux *of(struct rb_transport *t)
{
    return (struct mux *)t;
}

/* The member of a slot number or listener, which is made the member's own. NULL: no member's. */
static struct rb_transport *route(struct mux *mux, uint32_t *number)
{
    uint32_t member = *number >> MEMBER_SHIFT;
    *number &= ID_MASK;
    return member < mux->member_count ? mux->members[member].t : NULL;
}

/* The member that listens on an address and connects to it. */
static uint32_t member_for(const struct mux *mux, bool local)
{
    for (uint32_t i = 1; i < mux->member_count; i++) {
        if (local ? mux->members[i].local : mux->members[i].outside) {
            return i;
        }
    }
    return 0;
}

static enum rb_err mux_listen(struct rb_transport *t, const struct rb_listen_options *options,
                              uint32_t *ret_listener, struct rb_addr *ret_bound)
{
    struct mux *mux = of(t);
    bool local = options->unix_path != NULL || rb_addr_is_loopback(&options->addr);
    uint32_t member = member_for(mux, local), listener;
    enum rb_err err = rb_transport_listen(mux->members[member].t, options, &listener, ret_bound);
    if (err == RB_OK) {
        rb_assert(listener <= ID_MASK);
        *ret_listener = member << MEMBER_SHIFT | listener;
    }
    return err;
}

static void mux_unlisten(struct rb_transport *t, uint32_t listener)
{
    struct rb_transport *member = route(of(t), &listener);
    rb_assert(member != NULL);
    rb_transport_unlisten(member, listener);
}

static enum rb_err mux_connect(struct rb_transport *t, const struct rb_addr *addr,
                               struct rb_conn_id *ret_conn)
{
    struct mux *mux = of(t);
    uint32_t member = member_for(mux, rb_addr_is_loopback(addr));
    struct rb_conn_id id;
    enum rb_err err = rb_transport_connect(mux->members[member].t, addr, &id);
    if (err == RB_OK) {
        rb_assert(id.slot <= ID_MASK);
        id.slot |= member << MEMBER_SHIFT;
        *ret_conn = id;
    }
    return err;
}

static enum rb_err mux_send(struct rb_transport *t, struct rb_conn_id id,
                            const struct rb_slice *slices, uint32_t slice_count)
{
    struct rb_transport *member = route(of(t), &id.slot);
    return member == NULL ? RB_ERR_STALE : rb_transport_send(member, id, slices, slice_count);
}

static enum rb_err mux_close(struct rb_transport *t, struct rb_conn_id id)
{
    struct rb_transport *member = route(of(t), &id.slot);
    return member == NULL ? RB_ERR_STALE : rb_transport_close(member, id);
}

static void mux_credit(struct rb_transport *t, struct rb_conn_id id, bool receive)
{
    struct rb_transport *member = route(of(t), &id.slot);
    if (member != NULL) {
        rb_transport_credit(member, id, receive);
    }
}

static void mux_bulk(struct rb_transport *t, struct rb_conn_id id, bool on)
{
    struct rb_transport *member = route(of(t), &id.slot);
    if (member != NULL) {
        rb_transport_bulk(member, id, on);
    }
}

static bool mux_peer_ended(struct rb_transport *t, struct rb_conn_id id)
{
    struct rb_transport *const member = route(of(t), &id.slot);
    return member != NULL && rb_transport_peer_ended(member, id);
}

static struct rb_socket_usage mux_usage(struct rb_transport *t, struct rb_conn_id id)
{
    struct rb_transport *const member = route(of(t), &id.slot);
    return member == NULL ? (struct rb_socket_usage){ 0 } : rb_transport_usage(member, id);
}

static void mux_limit(struct rb_transport *t, struct rb_conn_id id, enum rb_socket_limit what,
                      uint32_t bytes)
{
    struct rb_transport *const member = route(of(t), &id.slot);
    if (member != NULL) {
        rb_transport_limit(member, id, what, bytes);
    }
}

static enum rb_err mux_offer(struct rb_transport *t, struct rb_conn_id id,
                             struct rb_stream_handle *ret_handle)
{
    const uint32_t index = id.slot >> MEMBER_SHIFT;
    struct rb_transport *const member = route(of(t), &id.slot);
    const enum rb_err err =
        member == NULL ? RB_ERR_STALE : rb_transport_offer(member, id, ret_handle);
    if (err == RB_OK) {
        ret_handle->member = index;
    }
    return err;
}

static enum rb_err mux_adopt(struct rb_transport *t, const struct rb_stream_handle *handle,
                             struct rb_conn_id *ret_conn)
{
    const enum rb_err err = rb_transport_adopt(of(t)->members[handle->member].t, handle, ret_conn);
    if (err == RB_OK) {
        ret_conn->slot |= handle->member << MEMBER_SHIFT;
    }
    return err;
}

static void mux_forget(struct rb_transport *t, struct rb_conn_id id)
{
    struct rb_transport *const member = route(of(t), &id.slot);
    rb_assert(member != NULL);
    rb_transport_forget(member, id);
}

static void mux_set_user(struct rb_transport *t, struct rb_conn_id id, void *user)
{
    struct rb_transport *member = route(of(t), &id.slot);
    if (member != NULL) {
        rb_transport_set_user(member, id, user);
    }
}

/* ---- the turn ---- */

static void add_events(struct mux *mux, uint32_t member, struct rb_event *events, uint32_t count)
{
    rb_assert(count <= RB_EVENTS_MAX - mux->event_count);
    for (uint32_t i = 0; i < count; i++) {
        events[i].conn.slot |= member << MEMBER_SHIFT;
        if (events[i].listener != RB_LISTENER_IN_PROCESS) {
            events[i].listener |= member << MEMBER_SHIFT;
        }
    }
    if (mux->event_count == 0) { /* invariant 2 */
        mux->batch = events;
    } else if (count > 0) {
        if (mux->batch != mux->events) {
            memcpy(mux->events, mux->batch, mux->event_count * sizeof(*events));
            mux->batch = mux->events;
        }
        memcpy(mux->events + mux->event_count, events, count * sizeof(*events));
    }
    mux->event_count += count;
}

static void poll_member(struct mux *mux, uint32_t index)
{
    struct rb_mux_member *member = &mux->members[index];
    if (member->bell != NULL && !rb_doorbell_rang(member->bell)) {
        return;
    }
    uint32_t room = RB_EVENTS_MAX - mux->event_count, count;
    if (room == 0 || (room < RB_EVENTS_MAX && member->poll_some == NULL)) {
        mux->owed = true;
        return;
    }
    struct rb_event *events;
    if (member->poll_some != NULL) {
        count = member->poll_some(member->t, room, &events);
    } else {
        count = rb_transport_poll(member->t, 0, &events);
    }
    if (count > 0) {
        add_events(mux, index, events, count);
    }
}

static void poll_members(struct mux *mux)
{
    uint32_t others = mux->member_count - 1;
    for (uint32_t i = 0; i < others; i++) {
        poll_member(mux, 1 + (mux->first + i) % others);
    }
    if (mux->owed) {
        mux->first = (mux->first + 1) % others;
    }
}

/* How long the base may block; it may not while a member has work. */
static int64_t limit_wait(struct mux *mux, int64_t timeout_ns)
{
    for (uint32_t i = 1; i < mux->member_count && timeout_ns != 0; i++) {
        const struct rb_mux_member *member = &mux->members[i];
        if (member->bell != NULL) {
            timeout_ns = rb_doorbell_sleep(member->bell) ? timeout_ns : 0;
            continue;
        }
        int64_t idle_ns = member->idle_ns != NULL ? member->idle_ns(member->t) : member->poll_ns;
        if (idle_ns >= 0 && (timeout_ns < 0 || idle_ns < timeout_ns)) {
            timeout_ns = idle_ns;
        }
    }
    return timeout_ns;
}

static uint32_t mux_poll(struct rb_transport *t, int64_t timeout_ns, struct rb_event **ret_events)
{
    struct mux *mux = of(t);
    mux->event_count = 0;
    mux->batch = mux->events;
    if (mux->owed) {
        mux->owed = false;
        poll_members(mux);
        if (mux->event_count > 0) { /* invariant 3 */
            *ret_events = mux->batch;
            return mux->event_count;
        }
    }
    mux->event_count =
        rb_transport_poll(mux->members[0].t, limit_wait(mux, timeout_ns), &mux->batch);
    if (mux->member_count > 1) {
        poll_members(mux);
    }
    *ret_events = mux->batch;
    return mux->event_count;
}

static void mux_wake(struct rb_transport *t, uint32_t peer_index)
{
    rb_transport_wake(of(t)->members[0].t, peer_index);
}

static void mux_destroy(struct rb_transport *t)
{
    struct mux *mux = of(t);
    for (uint32_t i = mux->member_count; i > 0; i--) {
        rb_transport_destroy(mux->members[i - 1].t);
    }
    free(mux);
}

static bool mux_trim(struct rb_transport *t, uint32_t steps)
{
    bool more = false;
    for (uint32_t i = 0; !more && i < of(t)->member_count; i++) {
        more = rb_transport_trim(of(t)->members[i].t, steps);
    }
    return more;
}

static const struct rb_transport_ops mux_ops = {
    .name = "mux",
    .listen = mux_listen,
    .unlisten = mux_unlisten,
    .connect = mux_connect,
    .send = mux_send,
    .close = mux_close,
    .credit = mux_credit,
    .bulk = mux_bulk,
    .peer_ended = mux_peer_ended,
    .usage = mux_usage,
    .limit = mux_limit,
    .offer = mux_offer,
    .adopt = mux_adopt,
    .forget = mux_forget,
    .set_user = mux_set_user,
    .poll = mux_poll,
    .wake = mux_wake,
    .trim = mux_trim,
    .destroy = mux_destroy,
};

enum rb_err rb_mux_create(const struct rb_mux_options *options, struct rb_transport **ret_transport)
{
    rb_assert(options->member_count >= 1 && options->member_count <= RB_MUX_MEMBERS_MAX);
    struct mux *mux = calloc(1, sizeof(*mux));
    if (mux == NULL) {
        return RB_ERR_MEMORY;
    }
    mux->base.ops = &mux_ops;
    mux->member_count = options->member_count;
    memcpy(mux->members, options->members, options->member_count * sizeof(mux->members[0]));
    *ret_transport = &mux->base;
    return RB_OK;
}
