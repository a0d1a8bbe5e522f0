/* test_js_locks.c - the shards of a cluster take locks for news, which come about once a second, and
 * for heartbeats in the relay; not for turns or publishes. Whole servers of tests/sim/system; the linker wraps pthread_mutex_lock(). */
#include <pthread.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <cmocka.h>

#include "system/world.h"

#define SERVER_COUNT 3u
#define STEP_COUNT 2000u                     /* of a ms, each with a turn of every shard */
#define LOCKS_MAX 100u                       /* of all servers in that time */
#define RELAY_LOCKS (SERVER_COUNT * 20 * 10) /* ten for each heartbeat */

static _Thread_local uint64_t lock_count;

int real_lock(pthread_mutex_t *mutex) __asm__("__real_pthread_mutex_lock");
int counted_lock(pthread_mutex_t *mutex) __asm__("__wrap_pthread_mutex_lock");

int counted_lock(pthread_mutex_t *mutex)
{
    lock_count++;
    return real_lock(mutex);
}

static struct world world;
static struct totals totals;
static char failure[256];

static void settle(struct world *w)
{
    for (uint32_t i = 0; i < 400 && (i < 20 || check_unhealthy(w) != NULL); i++) {
        workload_step(w);
        servers_run(w, 100 * MS);
    }
    assert_null(check_unhealthy(w));
}

/* Servers with two shards each, and a stream with a replica on all of them. */
static int begin(void **state)
{
    struct world *w = &world;
    const struct rb_sim_net_options net = {
        .seed = 1, .window_bytes = 256 * 1024, .recv_bytes_max = 65536, .delay_max_ns = MS / 5
    };
    *w = (struct world){
        .totals = &totals, .server_count = SERVER_COUNT, .disk_delay_ns = MS / 5, .account = "A"
    };
    seed_begin(&w->seed, 1, false, failure, &w->now_ns);
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    servers_begin(w, 1);
    for (uint32_t i = 0; i < SERVER_COUNT; i++) {
        w->servers[i].node.shard_count = 2;
    }
    settle(w);
    workload_create(w, SERVER_COUNT);
    settle(w);
    *state = w;
    return 0;
}

static int end(void **state)
{
    struct world *w = *state;
    servers_end(w);
    assert_string_equal(failure, "");
    rb_sim_net_destroy(w->net);
    return 0;
}

/* `stream`: gets a message in every fourth step; NULL: clients are silent. */
static uint64_t count_locks(struct world *w, struct stream *stream)
{
    lock_count = 0;
    for (uint32_t step = 0; step < STEP_COUNT; step++) {
        if (stream != NULL && step % 4 == 0) {
            workload_publish(w, stream, 64);
        }
        for (uint32_t i = 0; i < SERVER_COUNT; i++) {
            w->servers[i].turn_ns = 0;
        }
        servers_run(w, MS);
    }
    return lock_count;
}

/* The least count shows that the wrapper sees the servers' locks. */
static void idle_turns_take_no_lock(void **state)
{
    assert_in_range(count_locks(*state, NULL), 1, LOCKS_MAX + RELAY_LOCKS);
}

static void publishes_take_no_lock(void **state)
{
    struct world *w = *state;
    const uint64_t idle = count_locks(w, NULL), acked = totals.acked;
    assert_in_range(count_locks(w, &w->streams[0]), 1, idle + LOCKS_MAX);
    assert_true(totals.acked - acked > STEP_COUNT / 5);
}

static void turns_without_a_leader_take_no_lock(void **state)
{
    struct world *w = *state;
    server_take_down(w, &w->servers[1], FAULT_KILL);
    server_take_down(w, &w->servers[2], FAULT_KILL);
    servers_run(w, 5 * SECOND);
    assert_in_range(count_locks(w, NULL), 1, LOCKS_MAX);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(idle_turns_take_no_lock, begin, end),
        cmocka_unit_test_setup_teardown(publishes_take_no_lock, begin, end),
        cmocka_unit_test_setup_teardown(turns_without_a_leader_take_no_lock, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
