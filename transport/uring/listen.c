/* listen.c - listeners: accept in batches, spreading over the members, pauses in a shortage.
 *
 *             ,---all accepted---.    ,---accept failed---> PAUSING --backoff over--.
 *   ARMED <---'                  READY                                              |
 *     ^ `----somebody waits------^ ^------------------------------------------------'     unlisten: CLOSING until both ended
 *
 * 1. At most one poll and one backoff timer per listener are in the kernel; the entry is used
 *    again only when neither is.
 * 2. An accepted descriptor has one owner at any time: this member, the message on its way to
 *    another member, or that member. A message that fails comes back and the connection stays
 *    here.
 * 3. No operation in the kernel holds a listening socket. A ring outlives a killed process for some
 *    milliseconds, and with it all that its operations hold: clients would still be accepted, then
 *    reset, and the next server would find the port in use. So an epoll descriptor is polled, which
 *    does not keep the sockets that it watches.
 */
#include <errno.h>
#include <poll.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "ringbus/check.h"
#include "transport/uring/inside.h"

#define PAUSE_FIRST_MS 10
#define PAUSE_MAX_MS 1000
#define ACCEPTS_MAX 128 /* of one listener in one poll() */

static void arm_accept(struct uring_transport *t, uint32_t index)
{
    struct uring_listener *listener = &t->listeners[index];
    rb_assert(!listener->armed && !listener->pausing);
    struct io_uring_sqe *sqe = rb_uring_sqe(t, URING_OP_ACCEPT, index);
    sqe->opcode = IORING_OP_POLL_ADD;
    sqe->fd = listener->watch_fd;
#if __BYTE_ORDER__ == __ORDER_BIG_ENDIAN__
    sqe->poll32_events = (uint32_t)POLLIN << 16;
#else
    sqe->poll32_events = POLLIN;
#endif
    listener->armed = true;
}

static void pause_accept(struct uring_transport *t, uint32_t index)
{
    struct uring_listener *listener = &t->listeners[index];
    uint32_t doubled = listener->pause_ms == 0 ? PAUSE_FIRST_MS : listener->pause_ms * 2;
    listener->pause_ms = doubled < PAUSE_MAX_MS ? doubled : PAUSE_MAX_MS;
    listener->pause = (struct __kernel_timespec){ .tv_sec = listener->pause_ms / 1000,
                                                  .tv_nsec = listener->pause_ms % 1000 * 1000000L };
    struct io_uring_sqe *sqe = rb_uring_sqe(t, URING_OP_BACKOFF, index);
    sqe->opcode = IORING_OP_TIMEOUT;
    sqe->addr = (uintptr_t)&listener->pause;
    sqe->len = 1;
    listener->pausing = true;
}

static enum rb_err watch(const struct rb_listen_socket *socket, int *ret_fd)
{
    struct epoll_event event = { .events = EPOLLIN };
    int fd = epoll_create1(EPOLL_CLOEXEC);
    if (fd < 0 || epoll_ctl(fd, EPOLL_CTL_ADD, socket->fd, &event) != 0) {
        enum rb_err err = rb_socket_err(errno);
        if (fd >= 0) {
            close(fd);
        }
        return err;
    }
    *ret_fd = fd;
    return RB_OK;
}

enum rb_err rb_uring_listen(struct rb_transport *base, const struct rb_listen_options *options,
                            uint32_t *ret_listener, struct rb_addr *ret_bound)
{
    struct uring_transport *t = (struct uring_transport *)base;
    uint32_t index = 0;
    while (index < URING_LISTENERS_MAX && t->listeners[index].used) {
        index++;
    }
    if (index == URING_LISTENERS_MAX) {
        return RB_ERR_LIMIT;
    }
    struct rb_listen_socket socket;
    int watch_fd = -1;
    enum rb_err err = rb_listen_socket_open(options, SOCK_NONBLOCK, &socket, ret_bound);
    if (err != RB_OK) {
        return err;
    }
    err = watch(&socket, &watch_fd);
    if (err != RB_OK) {
        rb_listen_socket_close(&socket);
        return err;
    }
    t->listeners[index] = (struct uring_listener){ .used = true,
                                                   .socket = socket,
                                                   .watch_fd = watch_fd,
                                                   .spread = options->spread,
                                                   .placer = rb_placer_of(options),
                                                   .next_member = t->index };
    arm_accept(t, index);
    *ret_listener = index;
    return RB_OK;
}

static void forget_if_idle(struct uring_listener *listener)
{
    if (listener->closing && !listener->armed && !listener->pausing) {
        listener->used = false; /* invariant 1 */
    }
}

void rb_uring_unlisten(struct rb_transport *base, uint32_t index)
{
    struct uring_transport *t = (struct uring_transport *)base;
    rb_assert(index < URING_LISTENERS_MAX);
    struct uring_listener *listener = &t->listeners[index];
    if (!listener->used || listener->closing) {
        return;
    }
    listener->closing = true;
    listener->ready = false;
    if (listener->armed) {
        rb_uring_cancel(t, URING_OP_ACCEPT, index);
    }
    if (listener->pausing) {
        rb_uring_cancel(t, URING_OP_BACKOFF, index);
    }
    rb_listen_socket_close(&listener->socket);
    close(listener->watch_fd);
    forget_if_idle(listener);
}

static void hand_out(struct uring_transport *t, uint32_t index, struct rb_socket socket)
{
    struct uring_listener *listener = &t->listeners[index];
    uint32_t member = rb_placer_ask(listener->placer);
    if (member >= t->group->member_count) {
        member = listener->next_member;
        listener->next_member = (member + (listener->spread ? 1 : 0)) % t->group->member_count;
    }
    int ring_fd = atomic_load_explicit(&t->group->members[member].ring_fd, memory_order_acquire);
    if (member == t->index || ring_fd < 0) {
        rb_uring_adopt(t, index, socket);
        return;
    }
    uint64_t what = (uint64_t)index << 40 | (uint64_t)socket.pool << 32 | (uint32_t)socket.fd;
    rb_uring_message(t, ring_fd, uring_data(URING_OP_ADOPT, what),
                     uring_data(URING_OP_REFUSED, what));
}

void rb_uring_on_accept(struct uring_transport *t, uint32_t index)
{
    struct uring_listener *listener = &t->listeners[index];
    listener->armed = false;
    if (listener->closing) {
        forget_if_idle(listener);
    } else {
        listener->ready = true; /* also after an error of the poll: accept says what is wrong */
    }
}

static void accept_some(struct uring_transport *t, uint32_t index)
{
    struct uring_listener *listener = &t->listeners[index];
    for (uint32_t i = 0; i < ACCEPTS_MAX && t->event_count < RB_EVENTS_MAX; i++) {
        /* A blocking socket, so that io_uring waits for readiness itself. */
        struct rb_socket socket;
        const int error = rb_listen_socket_accept(&listener->socket, t->descriptors, 0, &socket);
        if (error == 0) {
            listener->pause_ms = 0;
            hand_out(t, index, socket);
        } else if (error == EAGAIN) {
            listener->ready = false;
            arm_accept(t, index);
            return;
        } else if (!rb_socket_accept_passes_by(error)) {
            enum rb_err err = rb_socket_err(error);
            bool short_of = err == RB_ERR_MEMORY || err == RB_ERR_LIMIT;
            rb_uring_event(t, RB_EVENT_ACCEPT_FAILED, short_of ? RB_ERR_LIMIT : RB_ERR_IO)
                ->listener = index;
            listener->ready = false;
            pause_accept(t, index);
            return;
        }
    }
    t->woken = true; /* the next poll goes on */
}

void rb_uring_accept_ready(struct uring_transport *t)
{
    for (uint32_t i = 0; i < URING_LISTENERS_MAX; i++) {
        if (t->listeners[i].ready) {
            accept_some(t, i);
        }
    }
}

void rb_uring_on_backoff(struct uring_transport *t, uint32_t index)
{
    struct uring_listener *listener = &t->listeners[index];
    listener->pausing = false;
    if (listener->closing) {
        forget_if_idle(listener);
    } else {
        arm_accept(t, index);
    }
}

void rb_uring_adopt(struct uring_transport *t, uint32_t listener, struct rb_socket socket)
{
    struct rb_addr peer, local;
    if (t->destroying || !rb_socket_ends(socket.fd, &peer, &local)) {
        rb_socket_release(t->descriptors, socket); /* gone before we looked at it */
        return;
    }
    struct uring_conn *conn = rb_uring_conn_open(t, socket, URING_CONN_OPEN);
    if (conn == NULL) {
        rb_socket_release(t->descriptors, socket);
        rb_uring_event(t, RB_EVENT_ACCEPT_FAILED, RB_ERR_MEMORY)->listener = listener;
        return;
    }
    struct rb_event *event = rb_uring_conn_event(
        t, conn, RB_EVENT_ACCEPTED, socket.pool == RB_FD_CLIENTS ? RB_ERR_LIMIT : RB_OK);
    event->listener = listener;
    event->peer = peer;
    event->local = local;
    rb_uring_conn_start(t, conn);
}
