/* test_pipe_mux.c - a mux of pipes and sockets: sleep, fairness, stale ids. */
#include <poll.h>
#include <stdlib.h>
#include <time.h>

#include "limit.h"
#include "ringbus/bounds.h"
#include "pipe_rig.h"
#include "test.h"
#include "transport/mux/mux.h"
#include "transport/pipe/pipe.h"

/* Pipes that nobody uses cost no wake, no event and no processor time. */
TEST(an_idle_pipe_lets_the_base_sleep)
{
    struct hand h;
    open_hand(&h, 0);
    struct rb_pipe *pipe = connect_hand(&h);
    hand_poll(&h, MS);
    uint32_t wakes = h.shard.wake_count;
    struct timespec cpu_begin, cpu_end;
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &cpu_begin);
    hand_poll(&h, 100 * MS);
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &cpu_end);
    int64_t cpu_ns =
        (cpu_end.tv_sec - cpu_begin.tv_sec) * 1000 * MS + cpu_end.tv_nsec - cpu_begin.tv_nsec;
    assert_timed(cpu_ns < 50 * MS);
    assert_int_equal(h.shard.wake_count, wakes);
    /* The shard sleeps, or would: the first write wakes it, the next ones find it awake. */
    for (int i = 0; i < 100; i++) {
        assert_int_equal(rb_pipe_write(pipe, "x", 1, 0, NULL), RB_OK);
    }
    assert_int_equal(h.shard.wake_count, wakes + 1);
    hand_poll(&h, -1);
    assert_int_equal(h.received_bytes, 100);
    rb_pipe_close(pipe);
    shut_hand(&h);
}

/* A network that nobody rings for: how long the base may wait is asked each time. */
struct quiet {
    struct rb_transport base;
    int64_t idle_ns, waited_ns;
    uint32_t poll_count;
};

static uint32_t quiet_poll(struct rb_transport *t, int64_t timeout_ns, struct rb_event **ret_events)
{
    struct quiet *quiet = (struct quiet *)t;
    quiet->waited_ns = timeout_ns;
    quiet->poll_count++;
    return 0;
}

static void quiet_destroy(struct rb_transport *t)
{
}

static const struct rb_transport_ops quiet_ops = { .name = "quiet",
                                                   .poll = quiet_poll,
                                                   .destroy = quiet_destroy };

static int64_t quiet_idle(struct rb_transport *t)
{
    struct quiet *quiet = (struct quiet *)t;
    return quiet->idle_ns++;
}

TEST(a_member_may_say_how_long_the_base_sleeps)
{
    struct quiet base = { .base.ops = &quiet_ops }, member = { .base.ops = &quiet_ops };
    struct rb_mux_member members[2] = {
        { .t = &base.base }, { .t = &member.base, .poll_ns = 5, .idle_ns = quiet_idle }
    };
    struct rb_mux_options options = { .members = members, .member_count = 2 };
    struct rb_transport *t;
    struct rb_event *events;
    assert_int_equal(rb_mux_create(&options, &t), RB_OK);
    for (int64_t turn = 0; turn < 10; turn++) {
        assert_int_equal(rb_transport_poll(t, turn < 9 ? -1 : 3, &events), 0);
        assert_int_equal(base.waited_ns, turn < 9 ? turn : 3);
        assert_int_equal(member.waited_ns, 0);
    }
    assert_int_equal(member.poll_count, 10);
    rb_transport_destroy(t);
}

/* A base that fills every batch. */
struct busy {
    struct rb_transport base;
    struct rb_event events[RB_EVENTS_MAX];
};

static uint32_t busy_poll(struct rb_transport *t, int64_t timeout_ns, struct rb_event **ret_events)
{
    *ret_events = ((struct busy *)t)->events;
    return RB_EVENTS_MAX;
}

static void busy_destroy(struct rb_transport *t)
{
}

static const struct rb_transport_ops busy_ops = { .name = "busy",
                                                  .poll = busy_poll,
                                                  .destroy = busy_destroy };

static void wake_nobody(void *ctx)
{
}

/* Both the base and a member that always has something are heard. */
TEST(a_busy_base_starves_nobody)
{
    struct busy *busy = calloc(1, sizeof(*busy));
    busy->base.ops = &busy_ops;
    for (int i = 0; i < RB_EVENTS_MAX; i++) {
        busy->events[i].kind = RB_EVENT_RECEIVED;
        busy->events[i].conn = (struct rb_conn_id){ .slot = 3, .generation = 1 };
    }
    struct rb_pipes_options pipes_options = { .wake = wake_nobody };
    struct rb_pipes *pipes;
    assert_int_equal(rb_pipes_create(&pipes_options, &pipes), RB_OK);
    struct rb_mux_member members[2] = { { .t = &busy->base }, rb_pipes_member(pipes) };
    struct rb_mux_options options = { .members = members, .member_count = 2 };
    struct rb_transport *t;
    assert_int_equal(rb_mux_create(&options, &t), RB_OK);
    struct rb_pipe *pipe;
    assert_int_equal(rb_pipe_connect(pipes, &pipe), RB_OK);
    size_t received_bytes = 0, written_bytes = 0, base_count = 0;
    for (int turn = 0; turn < 100; turn++) {
        written_bytes += rb_pipe_write(pipe, "x", 1, 0, NULL) == RB_OK;
        struct rb_event *events;
        uint32_t count = rb_transport_poll(t, -1, &events);
        assert_true(count > 0 && count <= RB_EVENTS_MAX);
        for (uint32_t i = 0; i < count; i++) {
            bool of_pipe = events[i].conn.slot >> 28 == 1;
            base_count += !of_pipe;
            received_bytes += of_pipe ? events[i].bytes.len : 0;
        }
    }
    assert_int_equal(written_bytes, 100);
    assert_true(received_bytes >= 90);
    assert_true(base_count >= (size_t)40 * RB_EVENTS_MAX);
    rb_transport_destroy(t);
    rb_pipe_close(pipe);
    rb_pipes_release(pipes);
    free(busy);
}

TEST(ids_of_no_member_are_stale)
{
    struct hand h;
    open_hand(&h, 0);
    struct rb_slice word = RB_S("word");
    struct rb_conn_id id = { .slot = 5U << 28, .generation = 1 };
    assert_int_equal(rb_transport_send(h.shard.t, id, &word, 1), RB_ERR_STALE);
    assert_int_equal(rb_transport_close(h.shard.t, id), RB_ERR_STALE);
    rb_transport_credit(h.shard.t, id, false);
    rb_transport_set_user(h.shard.t, id, &h);
    shut_hand(&h);
}

TEST_GROUP(.name = "mux of pipes and sockets over epoll");
TEST_STEP(switch_to_uring);
TEST_GROUP(.name = "mux of pipes and sockets over io_uring");
