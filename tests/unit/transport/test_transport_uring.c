/* test_transport_uring.c - the suites over io_uring; then slots and the ring. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <liburing.h>
#include <netinet/in.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/bounds.h"
#include "ringbus/ring.h"
#include "transport/slot.h"
#include "transport/uring/uring.h"
#include "socket_suite.h"
#include "test.h"
#include "uring_allowed.h"

#define MS 1000000L

static struct rb_ring *make_ring(uint32_t entries)
{
    char why[128];
    struct rb_ring *ring = NULL;
    struct rb_ring_options options = { .entries = entries };
    if (rb_ring_create(&options, &ring, why) != RB_OK) {
        fail_msg("%s", why);
    }
    return ring;
}

/* ---- the driver for the suites ---- */

static void *create_group(uint32_t member_count)
{
    struct rb_uring_group *group = NULL;
    assert_int_equal(rb_uring_group_create(member_count, &group), RB_OK);
    return group;
}

static void destroy_group(void *group)
{
    rb_uring_group_destroy(group);
}

static void wake_group(void *group, uint32_t index)
{
    rb_uring_group_wake(group, index);
}

static void open_member(struct socket_member *member, void *group, uint32_t index,
                        uint32_t recv_buffers)
{
    *member = (struct socket_member){ .ring = make_ring(64) };
    struct rb_uring_options options = { .ring = member->ring,
                                        .group = group,
                                        .index = index,
                                        .budget = &member->budget,
                                        .recv_buffers = recv_buffers };
    assert_int_equal(rb_uring_transport_create(&options, &member->t), RB_OK);
}

static void shut_member(struct socket_member *member)
{
    rb_transport_destroy(member->t);
    rb_ring_destroy(member->ring);
}

static const struct socket_driver uring_driver = { .group_create = create_group,
                                                   .group_destroy = destroy_group,
                                                   .group_wake = wake_group,
                                                   .member_open = open_member,
                                                   .member_shut = shut_member };

static void open_pair(struct suite_world *ret_world)
{
    socket_pair_open(&uring_driver, ret_world);
}

static const struct suite_driver uring_suite = { .open = open_pair, .shut = socket_pair_shut };

/* ---- slots ---- */

TEST(slots_find_only_the_current_generation)
{
    struct rb_budget budget = { 0 };
    struct rb_slots slots;
    rb_slots_init(&slots, &budget, sizeof(struct rb_slot) + 40);
    struct rb_slot *first = rb_slots_acquire(&slots);
    assert_non_null(first);
    struct rb_conn_id id = first->id;
    assert_int_not_equal(id.generation, 0);
    assert_ptr_equal(rb_slots_find(&slots, id), first);
    rb_slots_release(&slots, first);
    assert_null(rb_slots_find(&slots, id));
    struct rb_slot *second = rb_slots_acquire(&slots);
    assert_int_equal(second->id.slot, id.slot);
    assert_int_not_equal(second->id.generation, id.generation);
    assert_null(rb_slots_find(&slots, id));
    assert_null(rb_slots_find(&slots, (struct rb_conn_id){ .slot = 1, .generation = 1 }));
    assert_null(rb_slots_find(&slots, (struct rb_conn_id){ .slot = UINT32_MAX, .generation = 1 }));
    rb_slots_release(&slots, second);
    rb_slots_deinit(&slots);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(slots_grow_without_moving)
{
    enum { COUNT = 1000 };
    struct rb_budget budget = { 0 };
    struct rb_slots slots;
    struct rb_slot *all[COUNT];
    rb_slots_init(&slots, &budget, 200);
    for (uint32_t i = 0; i < COUNT; i++) {
        all[i] = rb_slots_acquire(&slots);
        assert_non_null(all[i]);
        all[i]->user = all[i];
    }
    assert_int_equal(slots.used_count, COUNT);
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_ptr_equal(rb_slots_find(&slots, all[i]->id), all[i]);
        assert_ptr_equal(all[i]->user, all[i]);
        rb_slots_release(&slots, all[i]);
    }
    rb_slots_deinit(&slots);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(slots_refuse_beyond_the_budget)
{
    struct rb_budget budget = { .limit_bytes = 100000 };
    struct rb_slots slots;
    rb_slots_init(&slots, &budget, 200);
    struct rb_slot *taken[1000];
    uint32_t count = 0;
    while (count < 1000 && (taken[count] = rb_slots_acquire(&slots)) != NULL) {
        count++;
    }
    assert_in_range(count, 64, 500);
    assert_true(budget.refused_count > 0);
    rb_slots_release(&slots, taken[0]);
    taken[0] = rb_slots_acquire(&slots);
    assert_non_null(taken[0]);
    while (count > 0) {
        rb_slots_release(&slots, taken[--count]);
    }
    rb_slots_deinit(&slots);
    assert_int_equal(budget.used_bytes, 0);
}

/* ---- the ring ---- */

struct tally {
    uint32_t count;
    uint64_t next; /* data is expected to count up */
    int32_t res;
};

static void on_tally(void *ctx, uint64_t data, int32_t res, uint32_t flags)
{
    struct tally *tally = ctx;
    assert_int_equal(data, tally->next++);
    tally->count++;
    tally->res = res;
}

/* More than the submission and the completion queue hold: nothing is lost, order is kept. */
TEST(ring_takes_more_entries_than_its_queues)
{
    struct rb_ring *ring = make_ring(8);
    struct tally tally = { 0 };
    rb_ring_register(ring, 3, on_tally, &tally);
    for (uint64_t i = 0; i < 100; i++) {
        rb_ring_sqe(ring, 3, i)->opcode = IORING_OP_NOP;
    }
    uint32_t handed = 0;
    for (int round = 0; round < 20 && handed < 100; round++) {
        uint32_t count = rb_ring_wait(ring, MS, 10);
        assert_true(count <= 10);
        handed += count;
    }
    assert_int_equal(handed, 100);
    assert_int_equal(tally.count, 100);
    assert_int_equal(rb_ring_wait(ring, 0, 10), 0);
    rb_ring_destroy(ring);
}

TEST(ring_separates_kinds)
{
    struct rb_ring *ring = make_ring(8);
    struct tally a = { 0 }, b = { .next = (UINT64_C(1) << 56) - 1 };
    rb_ring_register(ring, 0, on_tally, &a);
    rb_ring_register(ring, 15, on_tally, &b);
    rb_ring_sqe(ring, 0, 0)->opcode = IORING_OP_NOP;
    rb_ring_sqe(ring, 15, (UINT64_C(1) << 56) - 1)->opcode = IORING_OP_NOP;
    rb_ring_sqe(ring, 7, 5)->opcode = IORING_OP_NOP; /* nobody's */
    assert_int_equal(rb_ring_wait(ring, MS, 10), 3);
    assert_int_equal(a.count, 1);
    assert_int_equal(b.count, 1);
    rb_ring_destroy(ring);
}

static double seconds(clockid_t clock)
{
    struct timespec now;
    clock_gettime(clock, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

/* Waiting is sleeping: time passes, the processor does not notice. */
TEST(ring_waits_asleep_until_the_timeout)
{
    struct rb_ring *ring = make_ring(8);
    double begin = seconds(CLOCK_MONOTONIC), cpu_begin = seconds(CLOCK_THREAD_CPUTIME_ID);
    assert_int_equal(rb_ring_wait(ring, 100 * MS, 10), 0);
    assert_true(seconds(CLOCK_MONOTONIC) - begin >= 0.099);
    assert_timed(seconds(CLOCK_THREAD_CPUTIME_ID) - cpu_begin < 0.05);
    begin = seconds(CLOCK_MONOTONIC);
    assert_int_equal(rb_ring_wait(ring, 0, 10), 0);
    assert_timed(seconds(CLOCK_MONOTONIC) - begin < 0.05);
    rb_ring_destroy(ring);
}

TEST(ring_reports_what_the_kernel_offers)
{
    struct rb_ring *ring = make_ring(8);
    const struct rb_ring_features *features = rb_ring_features(ring);
    assert_true(features->buf_ring && features->accept_multishot && features->recv_multishot);
    assert_true(features->msg_ring);
    assert_true(rb_ring_fd(ring) >= 0);
    rb_ring_destroy(ring);
}

/* No descriptor is left: refused with words, nothing leaks, and it works again afterwards. */
TEST(ring_refusal_is_explained)
{
    struct rlimit before, none;
    getrlimit(RLIMIT_NOFILE, &before);
    none = (struct rlimit){ .rlim_cur = 3, .rlim_max = before.rlim_max };
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &none), 0);
    char why[128];
    struct rb_ring *ring = NULL;
    struct rb_ring_options options = { .entries = 8 };
    enum rb_err err = rb_ring_create(&options, &ring, why);
    setrlimit(RLIMIT_NOFILE, &before);
    assert_int_equal(err, RB_ERR_LIMIT);
    assert_non_null(strstr(why, "descriptor"));
    rb_ring_destroy(make_ring(8));
}

/* ---- the transport ---- */

TEST(a_strange_number_of_buffers_is_refused)
{
    struct rb_uring_group *group;
    assert_int_equal(rb_uring_group_create(1, &group), RB_OK);
    struct rb_budget budget = { 0 };
    struct rb_uring_options options = {
        .ring = make_ring(8), .group = group, .budget = &budget, .recv_buffers = 48
    };
    struct rb_transport *t;
    assert_int_equal(rb_uring_transport_create(&options, &t), RB_ERR_INVALID);
    rb_ring_destroy(options.ring);
    rb_uring_group_destroy(group);
}

/* ---- told_all ---- */

static struct rb_event await_event(struct rb_transport *t)
{
    struct rb_event *events;
    uint32_t count = 0;
    for (uint32_t i = 0; i < LIMIT_MS && count == 0; i++) {
        count = rb_transport_poll(t, MS, &events);
    }
    assert_int_equal(count, 1);
    return events[0];
}

static bool send_tells_all(struct rb_transport *t, struct rb_conn_id conn)
{
    const struct rb_slice bytes = RB_S("x");
    assert_int_equal(rb_transport_send(t, conn, &bytes, 1), RB_OK);
    assert_int_equal(await_event(t).kind, RB_EVENT_SENT);
    return t->told_all;
}

TEST(a_poll_says_whether_its_events_tell_all)
{
    struct socket_member member;
    struct rb_addr bound;
    uint32_t listener;
    void *const group = create_group(1);
    open_member(&member, group, 0, 0);
    const struct rb_listen_options options = { .addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                               .backlog = 1 };
    assert_int_equal(rb_transport_listen(member.t, &options, &listener, &bound), RB_OK);
    const struct sockaddr_in address = { .sin_family = AF_INET,
                                         .sin_port = htons(bound.port),
                                         .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    const int peer = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(connect(peer, (const struct sockaddr *)&address, sizeof(address)), 0);
    const struct rb_conn_id conn = await_event(member.t).conn;

    assert_true(send_tells_all(member.t, conn));
    rb_transport_wake(member.t, 0);
    assert_false(send_tells_all(member.t, conn));
    rb_ring_sqe(member.ring, 15, 0)->opcode = IORING_OP_NOP; /* as an operation of the disk */
    assert_false(send_tells_all(member.t, conn));
    assert_true(send_tells_all(member.t, conn));

    close(peer);
    shut_member(&member);
    destroy_group(group);
}

TEST_STEP(uring_allowed);
TEST_GROUP(.name = "io_uring: the contract", .suites = "contract listeners", .state = &uring_suite);
TEST_GROUP(.name = "io_uring: sockets", .suites = "peers sockets", .state = &uring_driver);
TEST_GROUP(.name = "io_uring: its own");
