/* test_js_locks.c - the shards of a cluster take locks for news, which come about once a second, and
 * for heartbeats in the relay; not for turns or publishes. The linker wraps pthread_mutex_lock(). */
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#include "relay_rig.h"
#include "test.h"
#include "wrap.h"

#define STEP_COUNT 2000u                          /* of a ms, each with a turn of every shard */
#define LOCKS_MAX 100u                            /* of all servers in that time */
#define RELAY_LOCKS (RELAY_RIG_SERVERS * 20 * 10) /* ten for each heartbeat */

static _Thread_local uint64_t lock_count;

WRAP(pthread_mutex_lock);
int wrap_pthread_mutex_lock(pthread_mutex_t *mutex)
{
    lock_count++;
    return real_pthread_mutex_lock(mutex);
}

/* Servers with two shards each, and a stream with a consumer and a replica on all of them. */
static int begin(void **state)
{
    struct world *w = relay_rig_begin((const uint32_t[]){ 2, 2, 2 }, 0);
    relay_rig_create(w, 1);
    relay_rig_request(w, "$JS.API.CONSUMER.CREATE.S0.C",
                      "{\"stream_name\":\"S0\",\"config\":{\"durable_name\":\"C\"}}");
    relay_rig_run(w, 2 * SECOND);
    *state = w;
    return 0;
}

static int end(void **state)
{
    relay_rig_end(*state);
    return 0;
}

TEST_FIXTURE(begin, end);

/* `publishes`: the stream gets a message in every fourth step; else the client is silent. */
static uint64_t count_locks(struct world *w, bool publishes)
{
    lock_count = 0;
    for (uint32_t step = 0; step < STEP_COUNT; step++) {
        if (publishes && step % 4 == 0) {
            char text[128];
            (void)snprintf(text, sizeof(text),
                           "HPUB s.0 r 31 35\r\nNATS/1.0\r\nNats-Msg-Id: %04u\r\n\r\nbody\r\n",
                           step);
            rb_sim_peer_send(w->client, rb_slice_text(text));
        }
        memset(w->due, 0, sizeof(w->due));
        relay_rig_run(w, MS);
    }
    return lock_count;
}

static uint32_t count_acks(struct world *w)
{
    static char text[STEP_COUNT * 32];
    uint32_t count = 0;
    text[rb_sim_peer_recv(w->client, text, sizeof(text) - 1)] = '\0';
    for (const char *at = text; (at = strstr(at, "{\"stream\":\"S0\",")) != NULL; at++) {
        count++;
    }
    return count;
}

/* The least count shows that the wrapper sees the servers' locks. */
TEST(idle_turns_take_no_lock)
{
    assert_in_range(count_locks(*state, false), 1, LOCKS_MAX + RELAY_LOCKS);
}

TEST(publishes_take_no_lock)
{
    struct world *w = *state;
    const uint64_t idle = count_locks(w, false);
    assert_in_range(count_locks(w, true), 1, idle + LOCKS_MAX);
    assert_true(count_acks(w) > STEP_COUNT / 5);
}

TEST(turns_without_a_leader_take_no_lock)
{
    struct world *w = *state;
    relay_rig_cut(w, 1, true);
    node_crash(&w->nodes[1], false);
    relay_rig_cut(w, 2, true);
    node_crash(&w->nodes[2], false);
    relay_rig_run(w, 5 * SECOND);
    assert_in_range(count_locks(w, false), 1, LOCKS_MAX);
}
