/* socket_threads.c - cases about several members, a thread each, and wakes from other threads. */
#include "socket_rig.h"

#include <poll.h>
#include <pthread.h>
#include <sched.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

#include "limit.h"
#include "socket_suite.h"
#include "test.h"

TEST_FIXTURE(socket_setup, NULL);

/* ---- several members, a thread each ---- */

#define MEMBERS 3
#define SPREAD_CONNS 90

struct team;

struct worker {
    struct team *team;
    uint32_t index;
    pthread_t thread;
    struct socket_member member;
    uint32_t accepted_count, closed_count, echoed_count;
};

struct team {
    void *group;
    pthread_barrier_t ready;
    struct rb_addr bound;
    _Atomic bool stop;
    struct worker workers[MEMBERS];
};

static void work_event(struct worker *worker, const struct rb_event *event)
{
    static const struct rb_slice hello = { (const uint8_t *)"hello", 5 };
    switch (event->kind) {
    case RB_EVENT_ACCEPTED:
        worker->accepted_count++;
        if (rb_transport_send(worker->member.t, event->conn, &hello, 1) == RB_OK) {
            worker->echoed_count++;
        }
        break;
    case RB_EVENT_FAILED:
        (void)rb_transport_close(worker->member.t, event->conn);
        break;
    case RB_EVENT_CLOSED:
        worker->closed_count++;
        break;
    default:
        break;
    }
}

static void *work(void *arg)
{
    struct worker *worker = arg;
    struct team *team = worker->team;
    socket_running->member_open(&worker->member, team->group, worker->index, 0);
    pthread_barrier_wait(&team->ready);
    if (worker->index == 0) {
        struct rb_listen_options options = { .addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                             .spread = true };
        uint32_t listener;
        assert_int_equal(rb_transport_listen(worker->member.t, &options, &listener, &team->bound),
                         RB_OK);
    }
    pthread_barrier_wait(&team->ready);
    while (!team->stop) {
        struct rb_event *events;
        uint32_t count = rb_transport_poll(worker->member.t, 20 * MS, &events);
        for (uint32_t i = 0; i < count; i++) {
            work_event(worker, &events[i]);
        }
    }
    pthread_barrier_wait(&team->ready); /* no member hands over to one that has ended */
    shut_member(&worker->member);
    return NULL;
}

TEST_IN(sockets, spread_deals_connections_to_every_member)
{
    struct team *team = calloc(1, sizeof(*team));
    team->group = socket_running->group_create(MEMBERS);
    pthread_barrier_init(&team->ready, NULL, MEMBERS + 1);
    for (uint32_t i = 0; i < MEMBERS; i++) {
        team->workers[i].team = team;
        team->workers[i].index = i;
        assert_int_equal(pthread_create(&team->workers[i].thread, NULL, work, &team->workers[i]),
                         0);
    }
    pthread_barrier_wait(&team->ready);
    pthread_barrier_wait(&team->ready);
    int fds[SPREAD_CONNS];
    for (int i = 0; i < SPREAD_CONNS; i++) {
        fds[i] = dial(&team->bound);
    }
    for (int i = 0; i < SPREAD_CONNS; i++) {
        char hello[8];
        struct pollfd readable = { .fd = fds[i], .events = POLLIN };
        assert_int_equal(poll(&readable, 1, LIMIT_MS), 1);
        assert_int_equal(read(fds[i], hello, sizeof(hello)), 5);
        if (i % 2 == 0) {
            close(fds[i]); /* the others are open when the members end */
        }
    }
    team->stop = true;
    pthread_barrier_wait(&team->ready);
    for (uint32_t i = 0; i < MEMBERS; i++) {
        pthread_join(team->workers[i].thread, NULL);
        assert_int_equal(team->workers[i].accepted_count, SPREAD_CONNS / MEMBERS);
    }
    for (int i = 1; i < SPREAD_CONNS; i += 2) {
        close(fds[i]);
    }
    pthread_barrier_destroy(&team->ready);
    socket_running->group_destroy(team->group);
    free(team);
}

static uint32_t place_on_second(void *count)
{
    ++*(uint32_t *)count;
    return 1;
}

/* The second member gets a connection. It goes to the first, and back at the second attempt. */
TEST_IN(sockets, a_placed_connection_changes_its_member)
{
    struct raw *const raws = calloc(2, sizeof(*raws));
    void *const group = socket_running->group_create(2);
    uint32_t place_counts[1] = { 0 };
    const struct rb_listen_options options = { .addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                               .spread = true,
                                               .place = place_on_second,
                                               .place_ctx = place_counts };
    socket_running->member_open(&raws[0].member, group, 0, 0);
    socket_running->member_open(&raws[1].member, group, 1, 0);
    assert_int_equal(
        rb_transport_listen(raws[0].member.t, &options, &raws[0].listener, &raws[0].bound), RB_OK);
    const int fd = dial(&raws[0].bound);
    POLL_UNTIL(&raws[0], place_counts[0] == 1);
    poll_raw(&raws[0], 0);
    POLL_UNTIL(&raws[1], raws[1].accepted_count == 1);
    for (uint32_t i = 0; i < 2; i++) {
        struct raw *const from = &raws[1 - i], *const to = &raws[i];
        struct rb_stream_handle handle;
        char byte;
        assert_int_equal(rb_transport_offer(from->member.t, from->last, &handle), RB_ERR_BUSY);
        assert_int_equal(rb_transport_send(from->member.t, from->last, &RB_S("s"), 1), RB_OK);
        rb_transport_credit(from->member.t, from->last, false);
        POLL_UNTIL(from, rb_transport_offer(from->member.t, from->last, &handle) == RB_OK);
        assert_int_equal(from->sent_count, 1);
        assert_int_equal(read(fd, &byte, 1), 1);
        assert_int_equal(write(fd, "unread", 6), 6);
        if (i == 1) {
            close(fd);
            assert_int_equal(rb_transport_adopt(to->member.t, &handle, &to->last), RB_OK);
            rb_transport_forget(to->member.t, to->last);
        }
        assert_int_equal(rb_transport_adopt(to->member.t, &handle, &to->last), RB_OK);
        poll_raw(from, MS);
        poll_raw(to, MS);
        assert_int_equal(to->received_bytes + to->failed_count, 0);
        rb_transport_forget(from->member.t, from->last);
        assert_int_equal(rb_transport_close(from->member.t, from->last), RB_ERR_STALE);
        rb_transport_credit(to->member.t, to->last, true);
        POLL_UNTIL(to, to->received_bytes == 6);
    }
    POLL_UNTIL(&raws[1], raws[1].failed_count == 1);
    assert_int_equal(raws[0].failed_count + raws[0].closed_count, 0);
    shut_member(&raws[0].member);
    shut_member(&raws[1].member);
    socket_running->group_destroy(group);
    free(raws);
}

/* A member whose ring is gone gets no connections: the one that accepted keeps them. */
TEST_IN(sockets, spread_keeps_what_nobody_else_takes)
{
    void *group;
    struct socket_member members[2];
    group = socket_running->group_create(2);
    socket_running->member_open(&members[0], group, 0, 0);
    socket_running->member_open(&members[1], group, 1, 0);
    struct rb_listen_options options = { .addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                         .spread = true };
    uint32_t listener;
    struct rb_addr bound;
    assert_int_equal(rb_transport_listen(members[0].t, &options, &listener, &bound), RB_OK);
    shut_member(&members[1]);
    int fds[4];
    for (int i = 0; i < 4; i++) {
        fds[i] = dial(&bound);
    }
    uint32_t accepted = 0;
    for (int round = 0; round < ROUNDS_MAX && accepted < 4; round++) {
        struct rb_event *events;
        uint32_t count = rb_transport_poll(members[0].t, MS, &events);
        for (uint32_t i = 0; i < count; i++) {
            accepted += events[i].kind == RB_EVENT_ACCEPTED;
        }
    }
    assert_int_equal(accepted, 4);
    for (int i = 0; i < 4; i++) {
        close(fds[i]);
    }
    shut_member(&members[0]);
    socket_running->group_destroy(group);
}

/* Two members pass a baton by waking each other; a lost wake would stop them. */
struct baton {
    void *group;
    pthread_barrier_t ready;
    _Atomic uint32_t turn;
};

#define BATON_TURNS 2000

struct runner {
    struct baton *baton;
    uint32_t index;
    uint32_t late_count;
    pthread_t thread;
};

static void *run_baton(void *arg)
{
    struct runner *runner = arg;
    struct baton *baton = runner->baton;
    struct socket_member member;
    struct rb_event *events;
    socket_running->member_open(&member, baton->group, runner->index, 0);
    pthread_barrier_wait(&baton->ready);
    for (uint32_t turn; (turn = baton->turn) < BATON_TURNS;) {
        if (turn % 2 == runner->index) {
            baton->turn = turn + 1;
            rb_transport_wake(member.t, 1 - runner->index);
            rb_transport_poll(member.t, 0, &events);
            continue;
        }
        double begin = seconds(CLOCK_MONOTONIC);
        rb_transport_poll(member.t, LIMIT_NS, &events);
        runner->late_count += seconds(CLOCK_MONOTONIC) - begin > LIMIT_S - 1;
    }
    rb_transport_wake(member.t, runner->index); /* itself: the poll returns at once */
    rb_transport_poll(member.t, -1, &events);
    pthread_barrier_wait(&baton->ready);
    shut_member(&member);
    return NULL;
}

TEST_IN(sockets, wakes_are_not_lost)
{
    struct baton baton = { 0 };
    struct runner runners[2];
    baton.group = socket_running->group_create(2);
    pthread_barrier_init(&baton.ready, NULL, 2);
    for (uint32_t i = 0; i < 2; i++) {
        runners[i] = (struct runner){ .baton = &baton, .index = i };
        assert_int_equal(pthread_create(&runners[i].thread, NULL, run_baton, &runners[i]), 0);
    }
    for (uint32_t i = 0; i < 2; i++) {
        pthread_join(runners[i].thread, NULL);
        assert_int_equal(runners[i].late_count, 0);
    }
    pthread_barrier_destroy(&baton.ready);
    socket_running->group_destroy(baton.group);
}

/* ---- wakes from threads that have no transport ---- */

#define OUTSIDERS 3
#define OUTSIDE_WAKES 1000

struct outsider {
    void *group;
    pthread_t thread;
    _Atomic uint32_t *asked, *answered;
};

/* Each wake is answered before the next: a lost one would stop it. */
static void *wake_from_outside(void *arg)
{
    struct outsider *outsider = arg;
    for (uint32_t i = 0; i < OUTSIDE_WAKES; i++) {
        uint32_t ticket = atomic_fetch_add(outsider->asked, 1) + 1;
        socket_running->group_wake(outsider->group, 0);
        while ((int32_t)(*outsider->answered - ticket) < 0) {
            sched_yield();
        }
    }
    return NULL;
}

TEST_IN(sockets, wakes_from_outside_are_not_lost)
{
    struct socket_member member;
    struct rb_event *events;
    void *group = socket_running->group_create(2);
    socket_running->group_wake(group, 0); /* a wake before the member exists counts */
    socket_running->member_open(&member, group, 0, 0);
    double begin = seconds(CLOCK_MONOTONIC);
    rb_transport_poll(member.t, LIMIT_NS, &events);
    assert_true(seconds(CLOCK_MONOTONIC) - begin < LIMIT_S - 1);
    _Atomic uint32_t asked = 0, answered = 0;
    struct outsider outsiders[OUTSIDERS];
    for (int i = 0; i < OUTSIDERS; i++) {
        outsiders[i] = (struct outsider){ .group = group, .asked = &asked, .answered = &answered };
        pthread_create(&outsiders[i].thread, NULL, wake_from_outside, &outsiders[i]);
    }
    uint32_t late_count = 0;
    while (answered < OUTSIDERS * OUTSIDE_WAKES) {
        begin = seconds(CLOCK_MONOTONIC);
        assert_int_equal(rb_transport_poll(member.t, LIMIT_NS, &events), 0);
        late_count += seconds(CLOCK_MONOTONIC) - begin > LIMIT_S - 1;
        answered = asked;
    }
    for (int i = 0; i < OUTSIDERS; i++) {
        pthread_join(outsiders[i].thread, NULL);
    }
    assert_int_equal(late_count, 0);
    socket_running->group_wake(group, 0); /* the member has ended, and its memory is freed */
    shut_member(&member);
    socket_running->group_wake(group, 0);
    socket_running->group_wake(group, 1);
    socket_running->group_destroy(group);
}
