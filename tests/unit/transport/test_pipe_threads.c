/* test_pipe_threads.c - pipes of programs that run on threads of their own. */
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "ringbus/env.h"
#include "pipe_rig.h"
#include "test.h"
#include "transport/pipe/pipe.h"

#define LONG_NS (10000 * MS)

/* ---- programs on threads of their own ---- */

#define PROGRAMS 4
#define STREAM_BYTES (3U << 20)
#define PINGS 2000

struct echo_shard {
    struct shard shard;
    uint32_t ring_bytes;
    pthread_t thread;
    pthread_barrier_t ready;
    _Atomic bool stop;
};

struct echo_conn {
    struct rb_conn_id id;
    uint8_t bytes[2 * 65536]; /* of one batch at most, twice */
    size_t held_len, sending_len;
};

static void echo_back(struct rb_transport *t, struct echo_conn *conn)
{
    struct rb_slice slice = rb_slice_of(conn->bytes, conn->held_len);
    if (conn->held_len > 0 && rb_transport_send(t, conn->id, &slice, 1) == RB_OK) {
        conn->sending_len = conn->held_len;
    }
    rb_transport_credit(t, conn->id, conn->sending_len == 0);
}

/* Sends back what comes; takes no more while that is under way. */
static void echo_event(struct echo_shard *echo, const struct rb_event *event)
{
    struct echo_conn *conn = event->user;
    struct rb_transport *t = echo->shard.t;
    switch (event->kind) {
    case RB_EVENT_ACCEPTED:
        conn = calloc(1, sizeof(*conn));
        assert_non_null(conn);
        conn->id = event->conn;
        rb_transport_set_user(t, event->conn, conn);
        break;
    case RB_EVENT_RECEIVED:
        assert_true(conn->held_len + event->bytes.len <= sizeof(conn->bytes));
        memcpy(conn->bytes + conn->held_len, event->bytes.ptr, event->bytes.len);
        conn->held_len += event->bytes.len;
        if (conn->sending_len == 0) {
            echo_back(t, conn);
        }
        break;
    case RB_EVENT_SENT:
        conn->held_len -= conn->sending_len;
        memmove(conn->bytes, conn->bytes + conn->sending_len, conn->held_len);
        conn->sending_len = 0;
        echo_back(t, conn);
        break;
    case RB_EVENT_FAILED:
        (void)rb_transport_close(t, event->conn);
        break;
    case RB_EVENT_CLOSED:
        free(conn);
        break;
    default:
        fail_msg("unexpected event");
    }
}

static void echo_poll(struct echo_shard *echo, int64_t timeout_ns)
{
    struct rb_event *events;
    uint32_t count = rb_transport_poll(echo->shard.t, timeout_ns, &events);
    for (uint32_t i = 0; i < count; i++) {
        echo_event(echo, &events[i]);
    }
}

static void *run_echo(void *arg)
{
    struct echo_shard *echo = arg;
    open_shard(&echo->shard, echo->ring_bytes, 0);
    pthread_barrier_wait(&echo->ready);
    while (!echo->stop) {
        echo_poll(echo, -1);
    }
    for (int round = 0; round < 20; round++) {
        echo_poll(echo, MS); /* all programs have closed: frees the connections' memory */
    }
    end_shard(&echo->shard);
    return NULL;
}

static struct echo_shard *start_echo(uint32_t ring_bytes)
{
    struct echo_shard *echo = calloc(1, sizeof(*echo));
    assert_non_null(echo);
    echo->ring_bytes = ring_bytes;
    pthread_barrier_init(&echo->ready, NULL, 2);
    assert_int_equal(pthread_create(&echo->thread, NULL, run_echo, echo), 0);
    pthread_barrier_wait(&echo->ready);
    return echo;
}

static void stop_echo(struct echo_shard *echo)
{
    echo->stop = true;
    wake_shard(&echo->shard);
    pthread_join(echo->thread, NULL);
    free_shard(&echo->shard);
    pthread_barrier_destroy(&echo->ready);
    free(echo);
}

struct program {
    struct rb_pipes *pipes;
    struct rb_pipe *pipe;
    pthread_t threads[2];
    uint64_t seed;
    uint32_t wrong_count;
    enum rb_err read_err, write_err;
};

static void *read_stream(void *arg)
{
    struct program *program = arg;
    static _Thread_local uint8_t buf[50000];
    struct rb_env draw = { 0 };
    rb_env_seed(&draw, program->seed);
    for (uint32_t at = 0; at < STREAM_BYTES;) {
        size_t len;
        size_t cap = 1 + rb_env_below(&draw, sizeof(buf));
        program->read_err = rb_pipe_read(program->pipe, buf, cap, LONG_NS, &len);
        if (program->read_err != RB_OK || len == 0) {
            program->wrong_count++;
            break;
        }
        for (size_t i = 0; i < len; i++, at++) {
            program->wrong_count += buf[i] != (uint8_t)(at ^ at >> 8);
        }
    }
    return NULL;
}

static void *write_stream(void *arg)
{
    struct program *program = arg;
    static _Thread_local uint8_t buf[100000];
    struct rb_env draw = { 0 };
    rb_env_seed(&draw, program->seed + 1);
    for (uint32_t at = 0; at < STREAM_BYTES && program->write_err == RB_OK;) {
        uint32_t len = 1 + rb_env_below(&draw, rb_env_below(&draw, 2) == 0 ? 100 : sizeof(buf));
        len = len < STREAM_BYTES - at ? len : STREAM_BYTES - at;
        for (uint32_t i = 0; i < len; i++, at++) {
            buf[i] = (uint8_t)(at ^ at >> 8);
        }
        program->write_err = rb_pipe_write(program->pipe, buf, len, LONG_NS, NULL);
    }
    return NULL;
}

/* Both ways at once, everybody blocking, rings of the smallest size: a lost wake would stop it. */
TEST(streams_pass_whole_through_small_rings)
{
    struct echo_shard *echo = start_echo(4096);
    struct program programs[PROGRAMS] = { 0 };
    for (uint64_t i = 0; i < PROGRAMS; i++) {
        programs[i].seed = i;
        assert_int_equal(rb_pipe_connect(echo->shard.pipes, &programs[i].pipe), RB_OK);
        pthread_create(&programs[i].threads[0], NULL, read_stream, &programs[i]);
        pthread_create(&programs[i].threads[1], NULL, write_stream, &programs[i]);
    }
    for (int i = 0; i < PROGRAMS; i++) {
        pthread_join(programs[i].threads[0], NULL);
        pthread_join(programs[i].threads[1], NULL);
        assert_int_equal(programs[i].read_err, RB_OK);
        assert_int_equal(programs[i].write_err, RB_OK);
        assert_int_equal(programs[i].wrong_count, 0);
        rb_pipe_close(programs[i].pipe);
    }
    stop_echo(echo);
}

/* Each side sleeps before the other answers. */
TEST(round_trips_lose_no_wake)
{
    struct echo_shard *echo = start_echo(0);
    struct rb_pipe *pipe;
    assert_int_equal(rb_pipe_connect(echo->shard.pipes, &pipe), RB_OK);
    for (uint32_t i = 0; i < PINGS; i++) {
        uint32_t back = 0;
        size_t len;
        assert_int_equal(rb_pipe_write(pipe, &i, sizeof(i), LONG_NS, NULL), RB_OK);
        assert_int_equal(rb_pipe_read(pipe, &back, sizeof(back), LONG_NS, &len), RB_OK);
        assert_int_equal(len, sizeof(back));
        assert_int_equal(back, i);
    }
    rb_pipe_close(pipe);
    stop_echo(echo);
}

static void *block_in_read(void *arg)
{
    struct program *program = arg;
    uint8_t byte;
    size_t len;
    program->read_err = rb_pipe_read(program->pipe, &byte, 1, -1, &len);
    return NULL;
}

TEST(shutdown_ends_a_read_that_waits)
{
    struct echo_shard *echo = start_echo(0);
    struct program program = { 0 };
    assert_int_equal(rb_pipe_connect(echo->shard.pipes, &program.pipe), RB_OK);
    pthread_create(&program.threads[0], NULL, block_in_read, &program);
    struct timespec moment = { .tv_nsec = 20 * MS };
    nanosleep(&moment, NULL);
    rb_pipe_shutdown(program.pipe);
    pthread_join(program.threads[0], NULL);
    assert_int_equal(program.read_err, RB_ERR_CANCELED);
    assert_int_equal(rb_pipe_write(program.pipe, "x", 1, -1, NULL), RB_ERR_CANCELED);
    rb_pipe_close(program.pipe);
    stop_echo(echo);
}

static void *connect_and_close(void *arg)
{
    struct program *program = arg;
    for (;;) {
        struct rb_pipe *pipe;
        enum rb_err err = rb_pipe_connect(program->pipes, &pipe);
        if (err == RB_ERR_RESET) {
            return NULL; /* the shard has ended */
        }
        if (err != RB_OK) {
            continue;
        }
        program->write_err = rb_pipe_write(pipe, "hello", 5, LONG_NS, NULL);
        if (program->seed % 2 == 0) {
            uint8_t buf[16];
            size_t len;
            program->read_err = rb_pipe_read(pipe, buf, sizeof(buf), LONG_NS, &len);
        }
        rb_pipe_close(pipe);
    }
}

/* Connections come and go on several threads, and the shard ends in the middle of it. */
TEST(the_shard_may_end_amid_everything)
{
    for (int round = 0; round < 5; round++) {
        struct hand h;
        open_hand(&h, 4096);
        struct program programs[PROGRAMS] = { 0 };
        for (uint64_t i = 0; i < PROGRAMS; i++) {
            programs[i] = (struct program){ .pipes = h.shard.pipes, .seed = i };
            pthread_create(&programs[i].threads[0], NULL, connect_and_close, &programs[i]);
        }
        struct rb_slice hello = RB_S("hello");
        uint32_t sent_count = 0;
        for (uint32_t turn = 0; turn < 100; turn++) {
            struct rb_event *events;
            uint32_t count = rb_transport_poll(h.shard.t, MS, &events);
            for (uint32_t i = 0; i < count; i++) {
                if (events[i].kind == RB_EVENT_RECEIVED) {
                    sent_count += rb_transport_send(h.shard.t, events[i].conn, &hello, 1) == RB_OK;
                } else if (events[i].kind == RB_EVENT_FAILED) {
                    (void)rb_transport_close(h.shard.t, events[i].conn);
                }
            }
        }
        assert_true(sent_count > 0);
        end_shard(&h.shard);
        for (int i = 0; i < PROGRAMS; i++) {
            pthread_join(programs[i].threads[0], NULL);
        }
        free_shard(&h.shard);
    }
}

TEST_GROUP(.name = "programs on threads over epoll");
TEST_STEP(switch_to_uring);
TEST_GROUP(.name = "programs on threads over io_uring");
