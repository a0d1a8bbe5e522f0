/* test_transport_pipe.c - in-process pipes behind a mux: the contract suite, and a program that
 * reads and writes by hand. */
#include <poll.h>
#include <stdlib.h>
#include <time.h>

#include "limit.h"
#include "pipe_client.h"
#include "pipe_rig.h"
#include "test.h"
#include "transport/epoll/epoll.h"
#include "transport/mux/mux.h"
#include "transport/pipe/pipe.h"
#include "transport_suite.h"

/* ---- the suite ---- */

static void open_pipes(struct suite_world *ret_world)
{
    struct shard *shard = malloc(sizeof(*shard));
    assert_non_null(shard);
    open_shard(shard, 0, 4096);
    *ret_world = (struct suite_world){ .server = shard->t,
                                       .client = pipe_client_create(shard->pipes),
                                       .poll_timeout_ns = MS / 4,
                                       .ctx = shard };
}

static void shut_pipes(struct suite_world *world)
{
    struct shard *shard = world->ctx;
    end_shard(shard); /* the program's ends outlive it */
    rb_transport_destroy(world->client);
    free_shard(shard);
    free(shard);
}

static const struct suite_driver pipe_suite = { .without = SUITE_NO_LISTENERS | SUITE_NO_DRAIN,
                                                .open = open_pipes,
                                                .shut = shut_pipes };

/* A mux whose second member has the loopback: every id of the suite is that member's. */
struct two_networks {
    struct rb_epoll_group *groups[3];
    struct rb_budget budget;
};

static struct rb_transport *open_epoll(struct two_networks *two, uint32_t which)
{
    struct rb_transport *t;
    assert_int_equal(rb_epoll_group_create(1, &two->groups[which]), RB_OK);
    struct rb_epoll_options options = { .group = two->groups[which], .budget = &two->budget };
    assert_int_equal(rb_epoll_transport_create(&options, &t), RB_OK);
    return t;
}

static void open_two(struct suite_world *ret_world)
{
    struct two_networks *two = calloc(1, sizeof(*two));
    assert_non_null(two);
    struct rb_mux_member members[2] = { { .t = open_epoll(two, 0) },
                                        { .t = open_epoll(two, 1), .local = true } };
    struct rb_mux_options options = { .members = members, .member_count = 2 };
    struct suite_world world = { .client = open_epoll(two, 2),
                                 .listen_addr = { .family = 4, .ip = { 127, 0, 0, 1 } },
                                 .poll_timeout_ns = MS / 4,
                                 .ctx = two };
    assert_int_equal(rb_mux_create(&options, &world.server), RB_OK);
    *ret_world = world;
}

static void shut_two(struct suite_world *world)
{
    struct two_networks *two = world->ctx;
    rb_transport_destroy(world->server);
    rb_transport_destroy(world->client);
    assert_int_equal(two->budget.used_bytes, 0);
    for (int i = 0; i < 3; i++) {
        rb_epoll_group_destroy(two->groups[i]);
    }
    free(two);
}

static const struct suite_driver two_suite = { .crowd_count = 1000,
                                               .open = open_two,
                                               .shut = shut_two };

/* ---- the shard's side by hand ---- */

/* The ring is the bound: a write takes what fits and says so; credit lets it go on. */
TEST(a_write_without_a_reader_times_out)
{
    enum { BYTES = 10000 };
    struct hand h;
    open_hand(&h, 4096);
    struct rb_pipe *pipe = connect_hand(&h);
    rb_transport_credit(h.shard.t, h.last, false);
    static const uint8_t bytes[BYTES];
    size_t taken = 0;
    assert_int_equal(rb_pipe_write(pipe, bytes, BYTES, 20 * MS, &taken), RB_ERR_TIMEOUT);
    assert_int_equal(taken, 4096);
    assert_int_equal(rb_pipe_write(pipe, bytes, 1, 0, NULL), RB_ERR_TIMEOUT);
    hand_poll(&h, MS);
    assert_int_equal(h.received_bytes, 0);
    rb_transport_credit(h.shard.t, h.last, true);
    HAND_UNTIL(&h, h.received_bytes == 4096);
    hand_poll(&h, 0); /* gives the room back */
    assert_int_equal(rb_pipe_write(pipe, bytes, 4096, 0, &taken), RB_OK);
    assert_int_equal(taken, 4096);
    rb_pipe_close(pipe);
    HAND_UNTIL(&h, h.failed_count == 1);
    assert_int_equal(h.received_bytes, 8192); /* bytes written before the close arrived */
    assert_int_equal(h.failed_err, RB_OK);
    shut_hand(&h);
}

TEST(a_read_without_bytes_times_out)
{
    struct hand h;
    open_hand(&h, 0);
    struct rb_pipe *pipe = connect_hand(&h);
    uint8_t byte;
    size_t len;
    struct timespec begin, end;
    clock_gettime(CLOCK_MONOTONIC, &begin);
    assert_int_equal(rb_pipe_read(pipe, &byte, 1, 30 * MS, &len), RB_ERR_TIMEOUT);
    clock_gettime(CLOCK_MONOTONIC, &end);
    int64_t passed_ns = (end.tv_sec - begin.tv_sec) * 1000 * MS + end.tv_nsec - begin.tv_nsec;
    assert_in_range(passed_ns, 29 * MS, runs_timed_checks() ? 5000 * MS : LIMIT_NS);
    assert_int_equal(rb_pipe_read(pipe, &byte, 1, 0, &len), RB_ERR_TIMEOUT);
    rb_pipe_close(pipe);
    shut_hand(&h);
}

TEST(sends_work_after_the_programs_orderly_end)
{
    struct hand h;
    open_hand(&h, 0);
    struct rb_pipe *pipe = connect_hand(&h);
    assert_int_equal(rb_pipe_write(pipe, "PING\r\n", 6, 0, NULL), RB_OK);
    rb_pipe_end(pipe);
    assert_int_equal(rb_pipe_write(pipe, "x", 1, 0, NULL), RB_ERR_CANCELED);
    HAND_UNTIL(&h, h.failed_count == 1);
    assert_int_equal(h.failed_err, RB_OK);
    assert_int_equal(h.received_bytes, 6);
    struct rb_slice pong[2] = { RB_S("PO"), RB_S("NG\r\n") };
    assert_int_equal(rb_transport_send(h.shard.t, h.last, pong, 2), RB_OK);
    HAND_UNTIL(&h, h.sent_count == 1);
    assert_int_equal(rb_transport_close(h.shard.t, h.last), RB_OK);
    HAND_UNTIL(&h, h.closed_count == 1);
    char reply[16];
    size_t len = 0;
    assert_int_equal(rb_pipe_read(pipe, reply, sizeof(reply), 0, &len), RB_OK);
    assert_int_equal(len, 6);
    assert_memory_equal(reply, "PONG\r\n", 6);
    assert_int_equal(rb_pipe_read(pipe, reply, sizeof(reply), -1, &len), RB_OK);
    assert_int_equal(len, 0); /* the end */
    rb_pipe_close(pipe);
    shut_hand(&h);
}

/* A send that waits for a program that goes away: SENT with the error, FAILED, no lost wake. */
TEST(a_send_to_a_program_that_left_fails)
{
    struct hand h;
    open_hand(&h, 4096);
    static const uint8_t bytes[10000];
    struct rb_slice slice = rb_slice_of(bytes, sizeof(bytes));
    for (int credit = 0; credit < 2; credit++) {
        struct rb_pipe *pipe = connect_hand(&h);
        rb_transport_credit(h.shard.t, h.last, credit == 1);
        assert_int_equal(rb_transport_send(h.shard.t, h.last, &slice, 1), RB_OK);
        hand_poll(&h, MS);
        assert_int_equal(h.sent_count, (uint32_t)credit);
        rb_pipe_close(pipe);
        HAND_UNTIL(&h, h.sent_count == (uint32_t)credit + 1 && h.failed_count == h.sent_count);
        assert_int_equal(h.sent_err, RB_ERR_RESET);
        assert_int_equal(h.failed_err, credit == 1 ? RB_OK : RB_ERR_RESET);
        assert_int_equal(rb_transport_send(h.shard.t, h.last, &slice, 1), RB_ERR_RESET);
        assert_int_equal(rb_transport_close(h.shard.t, h.last), RB_OK);
        HAND_UNTIL(&h, h.closed_count == (uint32_t)credit + 1);
    }
    shut_hand(&h);
}

static bool readable(int fd)
{
    struct pollfd pollfd = { .fd = fd, .events = POLLIN };
    return poll(&pollfd, 1, 0) == 1;
}

TEST(the_descriptor_tells_when_to_go_on)
{
    struct hand h;
    open_hand(&h, 4096);
    struct rb_pipe *pipe = connect_hand(&h);
    static uint8_t bytes[10000];
    size_t len;
    int fd = rb_pipe_fd(pipe);
    assert_true(fd >= 0);
    assert_int_equal(rb_pipe_fd(pipe), fd);
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_ERR_TIMEOUT);
    assert_false(readable(fd));
    struct rb_slice hello = RB_S("hello");
    assert_int_equal(rb_transport_send(h.shard.t, h.last, &hello, 1), RB_OK);
    assert_true(readable(fd));
    assert_int_equal(rb_pipe_read(pipe, bytes, 2, 0, &len), RB_OK);
    assert_true(readable(fd)); /* more is there */
    rb_transport_credit(h.shard.t, h.last, false);
    assert_int_equal(rb_pipe_write(pipe, bytes, 5000, 0, &len), RB_ERR_TIMEOUT);
    assert_true(readable(fd)); /* still: the reader's bytes */
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_OK);
    assert_int_equal(len, 3);
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_ERR_TIMEOUT);
    assert_false(readable(fd));
    rb_transport_credit(h.shard.t, h.last, true);
    HAND_UNTIL(&h, h.received_bytes == 4096);
    hand_poll(&h, 0);
    assert_true(readable(fd)); /* room for the writer */
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_ERR_TIMEOUT);
    assert_true(readable(fd)); /* the reader did not take that away */
    assert_int_equal(rb_pipe_write(pipe, bytes, 904, 0, &len), RB_OK);
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_ERR_TIMEOUT);
    assert_false(readable(fd));
    assert_int_equal(rb_transport_close(h.shard.t, h.last), RB_OK);
    assert_true(readable(fd)); /* the end */
    assert_int_equal(rb_pipe_read(pipe, bytes, sizeof(bytes), 0, &len), RB_OK);
    assert_int_equal(len, 0);
    rb_pipe_close(pipe);
    shut_hand(&h);
}

TEST(connecting_has_bounds)
{
    struct hand h;
    open_hand(&h, 4096);
    static struct rb_pipe *pipes[PIPES_MAX];
    for (int i = 0; i < PIPES_MAX; i++) {
        assert_int_equal(rb_pipe_connect(h.shard.pipes, &pipes[i]), RB_OK);
    }
    struct rb_pipe *late;
    assert_int_equal(rb_pipe_connect(h.shard.pipes, &late), RB_ERR_FULL);
    HAND_UNTIL(&h, h.accepted_count == PIPES_MAX); /* more than one batch */
    rb_pipe_close(pipes[0]);
    assert_int_equal(rb_pipe_connect(h.shard.pipes, &late), RB_ERR_FULL); /* the shard has it */
    HAND_UNTIL(&h, h.failed_count == 1);
    shut_hand(&h); /* the program's ends are still open */
    uint8_t byte;
    size_t len;
    for (int i = 1; i < PIPES_MAX; i++) {
        assert_int_equal(rb_pipe_read(pipes[i], &byte, 1, -1, &len), RB_ERR_RESET);
        assert_int_equal(rb_pipe_write(pipes[i], &byte, 1, -1, &len), RB_ERR_RESET);
        rb_pipe_close(pipes[i]);
    }
}

TEST(the_end_of_the_shard_reaches_who_was_not_accepted)
{
    struct hand h;
    open_hand(&h, 4096);
    struct rb_pipe *pipe, *late;
    assert_int_equal(rb_pipe_connect(h.shard.pipes, &pipe), RB_OK);
    assert_int_equal(rb_pipe_write(pipe, "x", 1, 0, NULL), RB_OK);
    end_shard(&h.shard);
    uint8_t byte;
    size_t len;
    assert_int_equal(rb_pipe_read(pipe, &byte, 1, -1, &len), RB_ERR_RESET);
    assert_int_equal(rb_pipe_connect(h.shard.pipes, &late), RB_ERR_RESET);
    rb_pipe_close(pipe);
    free_shard(&h.shard);
}

/* Without memory the pipe is broken and both sides are told. */
TEST(accept_refuses_beyond_the_budget)
{
    struct hand h;
    open_hand(&h, 4096);
    h.shard.budget.limit_bytes = 1000;
    struct rb_pipe *pipe;
    assert_int_equal(rb_pipe_connect(h.shard.pipes, &pipe), RB_OK);
    HAND_UNTIL(&h, h.accept_failed_count == 1);
    uint8_t byte;
    size_t len;
    assert_int_equal(rb_pipe_read(pipe, &byte, 1, -1, &len), RB_ERR_RESET);
    rb_pipe_close(pipe);
    h.shard.budget.limit_bytes = 0;
    pipe = connect_hand(&h);
    rb_pipe_close(pipe);
    HAND_UNTIL(&h, h.failed_count == 1);
    shut_hand(&h);
}

TEST(a_strange_ring_is_refused)
{
    static const uint32_t sizes[] = { 1, 2048, 5000, 3U << 30 };
    for (int i = 0; i < 4; i++) {
        struct rb_pipes_options options = { .ring_bytes = sizes[i] };
        struct rb_pipes *pipes;
        assert_int_equal(rb_pipes_create(&options, &pipes), RB_ERR_INVALID);
    }
}

TEST_GROUP(.name = "pipes: the contract", .suites = "contract", .state = &pipe_suite);
TEST_GROUP(.name = "mux of two networks: the contract", .suites = "contract listeners",
           .state = &two_suite);
TEST_GROUP(.name = "pipes and mux over epoll: their own");
TEST_STEP(switch_to_uring);
TEST_GROUP(.name = "pipes and mux over io_uring: their own");
