/* socket_suite.c - tests one driver over kernel sockets against raw sockets and threads. */
#include "socket_suite.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/bounds.h"
#include "socket_rig.h"
#include "test.h"
#include "transport/drain.h"

TEST_FIXTURE(socket_setup, NULL);

const struct socket_driver *socket_running;

int socket_setup(void **state)
{
    socket_running = *state;
    return 0;
}

double seconds(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

void shut_member(struct socket_member *member)
{
    socket_running->member_shut(member);
    assert_int_equal(member->budget.used_bytes, 0);
}

/* ---- the world of the contract suite ---- */

struct pair {
    const struct socket_driver *driver;
    void *groups[2];
    struct socket_member members[2];
};

void socket_pair_open(const struct socket_driver *driver, struct suite_world *ret_world)
{
    struct pair *pair = calloc(1, sizeof(*pair));
    assert_non_null(pair);
    pair->driver = driver;
    for (int i = 0; i < 2; i++) {
        pair->groups[i] = driver->group_create(1);
        driver->member_open(&pair->members[i], pair->groups[i], 0, 0);
    }
    *ret_world = (struct suite_world){ .server = pair->members[0].t,
                                       .client = pair->members[1].t,
                                       .listen_addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                       .poll_timeout_ns = MS / 4,
                                       .ctx = pair };
}

void socket_pair_shut(struct suite_world *world)
{
    struct pair *pair = world->ctx;
    for (int i = 0; i < 2; i++) {
        pair->driver->member_shut(&pair->members[i]);
        assert_int_equal(pair->members[i].budget.used_bytes, 0);
        pair->driver->group_destroy(pair->groups[i]);
    }
    free(pair);
}

/* ---- one member against raw sockets ---- */

static void open_raw(struct raw *raw, uint32_t recv_buffers, struct rb_addr addr)
{
    *raw = (struct raw){ .close_on_failed = true };
    raw->group = socket_running->group_create(1);
    socket_running->member_open(&raw->member, raw->group, 0, recv_buffers);
    struct rb_listen_options options = { .addr = addr };
    assert_int_equal(rb_transport_listen(raw->member.t, &options, &raw->listener, &raw->bound),
                     RB_OK);
}

void open_raw_v4(struct raw *raw, uint32_t recv_buffers)
{
    static const struct rb_addr loopback = { .family = 4, .ip = { 127, 0, 0, 1 } };
    open_raw(raw, recv_buffers,
             socket_running->address.family == 4 ? socket_running->address : loopback);
}

void shut_raw(struct raw *raw)
{
    shut_member(&raw->member);
    socket_running->group_destroy(raw->group);
}

static void raw_event(struct raw *raw, const struct rb_event *event)
{
    switch (event->kind) {
    case RB_EVENT_ACCEPTED:
        assert_true(raw->accepted_count < CROWD);
        raw->all[raw->accepted_count++] = event->conn;
        raw->last = event->conn;
        raw->last_peer = event->peer;
        break;
    case RB_EVENT_RECEIVED:
        raw->received_bytes += event->bytes.len;
        break;
    case RB_EVENT_FAILED:
        raw->failed_count++;
        raw->failed_err = event->err;
        if (raw->close_on_failed) {
            assert_int_equal(rb_transport_close(raw->member.t, event->conn), RB_OK);
        }
        break;
    case RB_EVENT_SENT:
        raw->sent_count++;
        raw->sent_err = event->err;
        break;
    case RB_EVENT_CLOSED:
        raw->closed_count++;
        break;
    case RB_EVENT_ACCEPT_FAILED:
        raw->accept_failed_count++;
        raw->accept_failed_err = event->err;
        assert_int_equal(event->listener, raw->listener);
        break;
    case RB_EVENT_CONNECTED:
        fail_msg("nobody connected");
    }
}

void poll_raw(struct raw *raw, int64_t timeout_ns)
{
    struct rb_event *events = NULL;
    uint32_t count = rb_transport_poll(raw->member.t, timeout_ns, &events);
    assert_true(count <= RB_EVENTS_MAX);
    for (uint32_t i = 0; i < count; i++) {
        raw_event(raw, &events[i]);
    }
}

static int begin_dial(const struct rb_addr *addr, int type_flags)
{
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | type_flags, 0);
    assert_true(fd >= 0);
    struct sockaddr_in in = { .sin_family = AF_INET,
                              .sin_port = htons(addr->port),
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    if (addr->family == 4) {
        memcpy(&in.sin_addr, addr->ip, sizeof(in.sin_addr));
    }
    int failed = connect(fd, (struct sockaddr *)&in, sizeof(in));
    assert_true(failed == 0 || errno == EINPROGRESS);
    return fd;
}

int dial(const struct rb_addr *addr)
{
    return begin_dial(addr, 0);
}

/* The same for a driver that has a part in the handshake. */
static int dial_raw(struct raw *raw)
{
    int fd = begin_dial(&raw->bound, SOCK_NONBLOCK);
    struct pollfd connected = { .fd = fd, .events = POLLOUT };
    for (uint32_t round = 0; poll(&connected, 1, 0) != 1; round++) {
        assert_true(round < ROUNDS_MAX);
        poll_raw(raw, MS);
    }
    assert_int_equal(connected.revents, POLLOUT);
    fcntl(fd, F_SETFL, 0);
    return fd;
}

static void reset(int fd)
{
    struct linger now = { .l_onoff = 1 };
    setsockopt(fd, SOL_SOCKET, SO_LINGER, &now, sizeof(now));
    close(fd);
}

TEST_IN(peers, a_reset_is_told_as_reset)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    reset(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    assert_int_equal(raw.failed_count, 1);
    assert_int_equal(raw.failed_err, RB_ERR_RESET);
    shut_raw(&raw);
}

/* A client that ends its side still gets its answers. */
TEST_IN(peers, sends_work_after_the_peers_orderly_end)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    raw.close_on_failed = false;
    int fd = dial_raw(&raw);
    assert_int_equal(write(fd, "PING\r\n", 6), 6);
    shutdown(fd, SHUT_WR);
    POLL_UNTIL(&raw, raw.failed_count == 1);
    assert_int_equal(raw.failed_err, RB_OK);
    assert_int_equal(raw.received_bytes, 6);
    struct rb_slice pong = RB_S("PONG\r\n");
    assert_int_equal(rb_transport_send(raw.member.t, raw.last, &pong, 1), RB_OK);
    POLL_UNTIL(&raw, raw.sent_count == 1);
    assert_int_equal(raw.sent_err, RB_OK);
    assert_int_equal(rb_transport_close(raw.member.t, raw.last), RB_OK);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    char reply[16];
    assert_int_equal(read(fd, reply, sizeof(reply)), 6);
    assert_memory_equal(reply, "PONG\r\n", 6);
    assert_int_equal(read(fd, reply, sizeof(reply)), 0);
    close(fd);
    shut_raw(&raw);
}

/* The flooders' sockets always have more than the driver's buffers take. */
static void hear_beside_flooders(uint32_t flooder_count, bool bulk)
{
    static const char flood[1 << 20];
    struct raw raw;
    int fds[8];
    open_raw_v4(&raw, 4);
    for (uint32_t i = 0; i <= flooder_count; i++) {
        fds[i] = dial_raw(&raw);
        assert_int_equal(write(fds[i], "x", 1), 1);
        POLL_UNTIL(&raw, raw.received_bytes == i + 1);
        rb_transport_bulk(raw.member.t, raw.last, bulk);
    }
    for (uint32_t turn = 0, asked = 0; turn < 100; turn++) {
        for (uint32_t i = 0; i < flooder_count; i++) {
            (void)send(fds[i], flood, sizeof(flood), MSG_DONTWAIT);
        }
        if (turn > 10 && asked == 0) {
            assert_int_equal(write(fds[flooder_count], "?", 1), 1);
            asked = turn;
        }
        struct rb_event *events;
        const uint32_t count = rb_transport_poll(raw.member.t, MS, &events);
        for (uint32_t i = 0; i < count; i++) {
            asked = events[i].conn.slot == raw.last.slot ? 0 : asked;
        }
        assert_true(asked == 0 || turn - asked <= 4);
    }
    for (uint32_t i = 0; i <= flooder_count; i++) {
        close(fds[i]);
    }
    POLL_UNTIL(&raw, raw.closed_count == flooder_count + 1);
    shut_raw(&raw);
}

TEST_IN(sockets, flooders_starve_nobody)
{
    hear_beside_flooders(1, false);
    hear_beside_flooders(7, false);
    hear_beside_flooders(2, true);
}

/* A peer that has written and closed answers a send with a reset. Its bytes still come before FAILED. */
TEST_IN(sockets, a_failed_send_loses_no_input)
{
    struct raw raw;
    const struct rb_slice word = RB_S("word");
    open_raw_v4(&raw, 0);
    const int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    rb_transport_credit(raw.member.t, raw.last, false);
    poll_raw(&raw, MS);
    assert_int_equal(write(fd, "last", 4), 4);
    close(fd);
    for (uint32_t count = 1; raw.sent_err == RB_OK; count++) {
        assert_int_equal(rb_transport_send(raw.member.t, raw.last, &word, 1), RB_OK);
        POLL_UNTIL(&raw, raw.sent_count == count);
    }
    rb_transport_credit(raw.member.t, raw.last, true);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    assert_int_equal(raw.received_bytes, 4);
    shut_raw(&raw);
}

/* A send that meets a reset: SENT with the error and one FAILED, also without receive credit. */
TEST_IN(sockets, a_send_into_a_reset_fails_once)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    raw.close_on_failed = false;
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    rb_transport_credit(raw.member.t, raw.last, false);
    poll_raw(&raw, MS);
    reset(fd);
    struct rb_slice word = RB_S("word");
    enum rb_err err = rb_transport_send(raw.member.t, raw.last, &word, 1);
    assert_int_equal(err, RB_OK);
    POLL_UNTIL(&raw, raw.failed_count == 1);
    assert_int_equal(raw.sent_count, 1);
    assert_int_equal(raw.sent_err, RB_ERR_RESET);
    assert_int_equal(rb_transport_send(raw.member.t, raw.last, &word, 1), RB_ERR_RESET);
    assert_int_equal(rb_transport_close(raw.member.t, raw.last), RB_OK);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    assert_int_equal(raw.failed_count, 1);
    shut_raw(&raw);
}

/* A peer that neither reads nor ends cannot hold a closed connection for long. */
TEST_IN(peers, a_silent_peer_is_closed_in_bounded_time)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    double begin = seconds(CLOCK_MONOTONIC);
    assert_int_equal(rb_transport_close(raw.member.t, raw.last), RB_OK);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    assert_timed(seconds(CLOCK_MONOTONIC) - begin < 1.0);
    assert_int_equal(raw.failed_count, 0);
    close(fd);
    shut_raw(&raw);
}

/* A client that is refused in the middle of a slow payload may send all of it, and reads the
 * reason. */
TEST_IN(peers, timed_a_slow_peer_may_finish_what_it_says)
{
    static const uint8_t part[10000];
    struct raw raw;
    open_raw_v4(&raw, 0);
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    struct rb_slice words = RB_S("-ERR\r\n");
    assert_int_equal(rb_transport_send(raw.member.t, raw.last, &words, 1), RB_OK);
    POLL_UNTIL(&raw, raw.sent_count == 1);
    assert_int_equal(rb_transport_close(raw.member.t, raw.last), RB_OK);
    for (int i = 0; i < 12; i++) {
        assert_int_equal(send(fd, part, sizeof(part), MSG_NOSIGNAL), sizeof(part));
        double begin = seconds(CLOCK_MONOTONIC);
        while (seconds(CLOCK_MONOTONIC) - begin < 0.05) {
            poll_raw(&raw, MS);
        }
    }
    assert_int_equal(raw.closed_count, 0);
    char reply[16];
    assert_int_equal(read(fd, reply, sizeof(reply)), words.len);
    assert_int_equal(read(fd, reply, sizeof(reply)), 0);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    shut_raw(&raw);
}

/* Two buffers serve 200 connections that all have bytes, and everything arrives. */
TEST_IN(peers, few_buffers_serve_many_connections)
{
    enum { COUNT = 200, BYTES = 100000 };
    struct raw raw;
    open_raw_v4(&raw, 2);
    int *fds = calloc(COUNT, sizeof(*fds));
    uint8_t *block = calloc(1, BYTES);
    uint64_t written = 0;
    for (int i = 0; i < COUNT; i++) {
        fds[i] = dial_raw(&raw);
        fcntl(fds[i], F_SETFL, O_NONBLOCK);
        ssize_t n = write(fds[i], block, BYTES);
        assert_true(n > 0);
        written += (uint64_t)n;
    }
    for (uint32_t round = 0; raw.received_bytes < written; round++) {
        assert_true(round < 100000);
        poll_raw(&raw, MS);
    }
    assert_int_equal(raw.received_bytes, written);
    for (int i = 0; i < COUNT; i++) {
        assert_int_equal(write(fds[i], "x", 1), 1); /* every receive is armed again */
        close(fds[i]);
    }
    POLL_UNTIL(&raw, raw.closed_count == COUNT);
    assert_int_equal(raw.received_bytes, written + COUNT);
    free(block);
    free(fds);
    shut_raw(&raw);
}

/* Returns the peers' ends of CROWD accepted connections; the caller frees the array. */
static int *open_with_crowd(struct raw *raw)
{
    open_raw_v4(raw, 0);
    int *fds = calloc(CROWD, sizeof(*fds));
    for (int i = 0; i < CROWD; i++) {
        fds[i] = dial_raw(raw);
    }
    POLL_UNTIL(raw, raw->accepted_count == CROWD);
    return fds;
}

/* Every connection owes two events at once, SENT and FAILED: they come over several turns. */
TEST_IN(peers, a_crowd_is_served_over_several_turns)
{
    struct raw raw;
    int *fds = open_with_crowd(&raw);
    struct rb_slice word = RB_S("word");
    for (int i = 0; i < CROWD; i++) {
        rb_transport_credit(raw.member.t, raw.all[i], false);
    }
    poll_raw(&raw, 10 * MS);
    for (int i = 0; i < CROWD; i++) {
        reset(fds[i]);
        assert_int_equal(rb_transport_send(raw.member.t, raw.all[i], &word, 1), RB_OK);
    }
    POLL_UNTIL(&raw, raw.closed_count == CROWD);
    assert_int_equal(raw.failed_count, CROWD);
    assert_int_equal(raw.sent_count, CROWD);
    free(fds);
    shut_raw(&raw);
}

/* Silent peers that were closed together do not all end in one turn. */
TEST_IN(sockets, a_silent_crowd_is_closed_over_several_turns)
{
    struct raw raw;
    int *fds = open_with_crowd(&raw);
    for (int i = 0; i < CROWD; i++) {
        assert_int_equal(rb_transport_close(raw.member.t, raw.all[i]), RB_OK);
    }
    for (uint32_t round = 0; raw.closed_count < CROWD; round++) {
        assert_true(round < 100000);
        uint32_t before = raw.closed_count;
        poll_raw(&raw, MS);
        assert_in_range(raw.closed_count - before, 0, RB_DRAIN_BATCH_MAX);
    }
    for (int i = 0; i < CROWD; i++) {
        close(fds[i]);
    }
    free(fds);
    shut_raw(&raw);
}

/* Takes every descriptor below the limit; returns how many. */
static int use_up_descriptors(int *fds, int cap)
{
    int count = 0;
    while (count < cap && (fds[count] = dup(0)) >= 0) {
        count++;
    }
    assert_true(count < cap);
    return count;
}

/* Without free descriptors, there is one event per pause and no busy loop; waiting clients are
 * served later. */
TEST_IN(sockets, accept_survives_a_shortage_of_descriptors)
{
    struct raw raw;
    struct rlimit before, low;
    getrlimit(RLIMIT_NOFILE, &before);
    low = (struct rlimit){ .rlim_cur = 128, .rlim_max = before.rlim_max };
    setrlimit(RLIMIT_NOFILE, &low); /* before the accept is armed: the kernel notes it then */
    open_raw_v4(&raw, 0);
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    int late = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0), others[128];
    int other_count = use_up_descriptors(others, 128);
    struct sockaddr_in in = { .sin_family = AF_INET,
                              .sin_port = htons(raw.bound.port),
                              .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    assert_int_equal(connect(late, (struct sockaddr *)&in, sizeof(in)), 0);
    double begin = seconds(CLOCK_MONOTONIC);
    uint32_t polls = 0;
    for (; raw.accept_failed_count < 6 && polls < 100; polls++) {
        poll_raw(&raw, 20 * MS);
    }
    while (other_count > 0) {
        close(others[--other_count]);
    }
    setrlimit(RLIMIT_NOFILE, &before);
    assert_int_equal(raw.accept_failed_err, RB_ERR_LIMIT);
    assert_true(seconds(CLOCK_MONOTONIC) - begin >= 0.3); /* at 0, 10, 30, 70, 150, 310 ms */
    assert_true(polls < 100);
    POLL_UNTIL(&raw, raw.accepted_count == 2);
    close(late);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 2);
    shut_raw(&raw);
}

/* Without memory for a slot, a connection is refused. */
TEST_IN(sockets, accept_refuses_beyond_the_budget)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    raw.member.budget.limit_bytes = 1;
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accept_failed_count == 1);
    assert_int_equal(raw.accept_failed_err, RB_ERR_MEMORY);
    char byte;
    assert_true(read(fd, &byte, 1) <= 0);
    close(fd);
    raw.member.budget.limit_bytes = 0;
    fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    shut_raw(&raw);
}

TEST_IN(sockets, a_wildcard_v6_listener_takes_v4)
{
    struct raw raw;
    open_raw(&raw, 0, (struct rb_addr){ .family = 6 });
    int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    assert_int_equal(raw.last_peer.family, 4);
    assert_int_equal(raw.last_peer.ip[0], 127);
    close(fd);
    POLL_UNTIL(&raw, raw.closed_count == 1);
    shut_raw(&raw);
}

TEST_IN(sockets, listening_reports_what_is_wrong)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    struct rb_addr bound;
    uint32_t listener;
    struct rb_listen_options options = { .addr = { .family = 0 } };
    assert_int_equal(rb_transport_listen(raw.member.t, &options, &listener, &bound),
                     RB_ERR_ADDRESS);
    options.addr = (struct rb_addr){ .family = 4, .ip = { 203, 0, 113, 7 } };
    assert_int_equal(rb_transport_listen(raw.member.t, &options, &listener, &bound),
                     RB_ERR_ADDRESS);
    options.addr = (struct rb_addr){ .family = 4, .ip = { 127, 0, 0, 1 } };
    enum rb_err err = RB_OK;
    for (int i = 0; i < 100 && err == RB_OK; i++) {
        err = rb_transport_listen(raw.member.t, &options, &listener, &bound);
    }
    assert_int_equal(err, RB_ERR_LIMIT);
    shut_raw(&raw);
}

/* An idle transport with open connections sleeps; a turn without work costs no processor time. */
TEST_IN(sockets, idle_is_asleep)
{
    struct raw raw;
    open_raw_v4(&raw, 0);
    int fds[10];
    for (int i = 0; i < 10; i++) {
        fds[i] = dial_raw(&raw);
    }
    POLL_UNTIL(&raw, raw.accepted_count == 10);
    poll_raw(&raw, 10 * MS);
    double cpu_begin = seconds(CLOCK_THREAD_CPUTIME_ID), begin = seconds(CLOCK_MONOTONIC);
    poll_raw(&raw, 200 * MS);
    assert_true(seconds(CLOCK_MONOTONIC) - begin >= 0.19);
    assert_timed(seconds(CLOCK_THREAD_CPUTIME_ID) - cpu_begin < 0.1);
    for (int i = 0; i < 10; i++) {
        close(fds[i]);
    }
    POLL_UNTIL(&raw, raw.closed_count == 10);
    shut_raw(&raw);
}

/* A forked child of an embedding program has a copy of each descriptor. */
TEST_IN(sockets, copied_descriptors_keep_nothing_open)
{
    enum { COPIES = 128 };
    struct raw raw;
    int copies[COPIES];
    char byte;
    open_raw_v4(&raw, 0);
    const int fd = dial_raw(&raw);
    POLL_UNTIL(&raw, raw.accepted_count == 1);
    for (int i = 0; i < COPIES; i++) {
        copies[i] = fcntl(i, F_DUPFD_CLOEXEC, COPIES);
    }
    rb_transport_unlisten(raw.member.t, raw.listener);
    const double begin = seconds(CLOCK_MONOTONIC);
    for (int i = 0; i < 10; i++) {
        poll_raw(&raw, 5 * MS);
    }
    assert_true(seconds(CLOCK_MONOTONIC) - begin >= 0.02); /* the listener does not wake it */
    shut_raw(&raw);
    struct pollfd ended = { .fd = fd, .events = POLLIN };
    for (uint32_t round = 0; poll(&ended, 1, 1) != 1; round++) {
        assert_true(round < ROUNDS_MAX);
    }
    assert_int_equal(read(fd, &byte, 1), 0);
    for (int i = 0; i < COPIES; i++) {
        if (copies[i] >= 0) {
            close(copies[i]);
        }
    }
    close(fd);
}
