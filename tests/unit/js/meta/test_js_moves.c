/* Streams get other servers while they serve: those in memory, moves that are cancelled, and limits that count them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster_rig.h"
#include "js/lifecycle/lifecycle.h"
#include "js/stream/stream.h"
#include "ringbus/msgstage.h"
#include "test.h"

#define MEMORY(replicas)                                                                           \
    "{\"name\":\"S\",\"subjects\":[\"s.*\"],\"storage\":\"memory\",\"max_msgs_per_subject\":1,"    \
    "\"num_replicas\":" #replicas "}"
#define KEYS 6000u /* several slices */

static void put(struct server *server, uint32_t key, uint32_t value)
{
    char subject[16], body[16];
    (void)snprintf(subject, sizeof(subject), "s.%u", key);
    (void)snprintf(body, sizeof(body), "%u", value);
    server_wake(server);
    js_rig_publish(&server->rig, subject, NULL, NULL, body);
}

static struct rb_msgstore_state state_of(struct server *server)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(&server->rig, "S")->store, &state);
    return state;
}

static uint32_t wait_for_replicas(struct cluster_rig *w, uint32_t count)
{
    for (uint32_t i = 0; i < 200; i++) {
        cluster_run(w, 100);
        struct server *leader = servers_stream_leader(&w->servers, "S");
        const struct rb_js_assignment *assignment =
            leader == NULL ? NULL : cluster_assignment(leader, "S");
        if (assignment != NULL && !rb_js_assignment_moves(assignment->doc) &&
            assignment->doc->dropping.count == 0 &&
            cluster_replicas(w, "S", state_of(leader).last_seq, UINT32_MAX) == count) {
            return leader->number;
        }
    }
    fail_msg("there are no %u replicas", count);
    return 0;
}

static uint32_t changed_count;

/* Each new value removes a message that the first slice copies. */
static void change_between_slices(void *ctx, struct server *server)
{
    const struct rb_js_stream *stream = js_rig_stream(&server->rig, "S");
    for (uint32_t i = 0; i < 10 && stream != NULL && stream->life->spill != NULL; i++) {
        put(server, 1 + 2 * changed_count, changed_count);
        changed_count++;
    }
}

TEST(memory_changes_meanwhile)
{
    struct cluster_rig *w = cluster_serve(3);
    uint32_t seq = 0;
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", MEMORY(1), "\"did_create\":true");
    struct server *first = servers_stream_leader(&w->servers, "S");
    while (seq < KEYS) {
        put(first, seq % KEYS, seq + 1);
        cluster_run(w, ++seq % 500 == 0);
    }
    cluster_expect(w, "$JS.API.CONSUMER.CREATE.S.C",
                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"mem_storage\":true,"
                   "\"ack_policy\":\"explicit\"}}",
                   "\"num_pending\":6000");
    cluster_expect(w, "$JS.API.CONSUMER.MSG.NEXT.S.C", "", "1");
    servers_publish(&w->servers, "$JS.API.STREAM.UPDATE.S", "in.x", NULL, MEMORY(3));
    w->servers.turned = change_between_slices;
    wait_for_replicas(w, 3);
    assert_in_range(changed_count, 20, 1000);
    seq += changed_count;
    for (uint32_t i = 0; i < 3; i++) {
        struct server *server = &w->servers.server[i];
        assert_int_equal(state_of(server).messages, KEYS);
        assert_int_equal(state_of(server).last_seq, seq);
        for (uint32_t at = 1; at <= seq; at++) {
            struct rb_msgstore_entry entry;
            assert_int_equal(rb_msgstore_find(js_rig_stream(&server->rig, "S")->store, at, &entry),
                             at % 2 == 1 || at > 2 * changed_count);
        }
    }
    cluster_hold(w, first->number);
    cluster_run(w, 4000);
    cluster_expect(w, "$JS.API.CONSUMER.INFO.S.C", "", "\"num_ack_pending\":1");
    cluster_end(w);
}

/* Its server loses power at each step: the stream has all messages or, as any in memory, none; and it gets its replicas. */
TEST(memory_loses_power)
{
    uint32_t kept = 0, rounds = 0;
    for (uint32_t ms = 0; kept < 3; ms += 1 + ms / 20, rounds++) {
        struct cluster_rig *w = cluster_serve(3);
        cluster_expect(w, "$JS.API.STREAM.CREATE.S", MEMORY(1), "\"did_create\":true");
        struct server *first = servers_stream_leader(&w->servers, "S");
        for (uint32_t i = 0; i < 10; i++) {
            put(first, i, i);
        }
        cluster_expect(w, "$JS.API.STREAM.UPDATE.S", MEMORY(3), "\"num_replicas\":3");
        cluster_run(w, ms);
        server_crash(first, true);
        uint64_t messages = state_of(&w->servers.server[wait_for_replicas(w, 3)]).messages;
        assert_true(messages == 0 || messages == 10);
        kept += messages == 10;
        cluster_expect(w, "s.new", "x", messages == 0 ? "\"seq\":1}" : "\"seq\":11}");
        cluster_end(w);
        assert_true(ms < 2000);
    }
    assert_true(rounds > kept);
}

TEST(memory_is_deleted_meanwhile)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t ms = 0; ms < 40; ms++) {
        cluster_expect(w, "$JS.API.STREAM.CREATE.S", MEMORY(1), "\"did_create\":true");
        cluster_expect(w, "s.a", "x", "\"seq\":1}");
        servers_publish(&w->servers, "$JS.API.STREAM.UPDATE.S", "in.x", NULL, MEMORY(3));
        cluster_run(w, ms);
        cluster_expect(w, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
        cluster_run(w, 200);
        for (uint32_t i = 0; i < 3; i++) {
            assert_null(js_rig_stream(&w->servers.server[i].rig, "S"));
        }
    }
    cluster_end(w);
}

/* Whenever a move is cancelled, the stream ends on the server where it began, with all messages. */
TEST(cancelled)
{
    struct cluster_rig *w = cluster_serve(3);
    char move[64], wanted[32];
    uint32_t seq = 1, late = 0;
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(1), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1}");
    (void)snprintf(move, sizeof(move), "$JS.API.ACCOUNT.STREAM.MOVE.%.*s.S",
                   RB_S_ARG(js_rig_js_account(&cluster_lead(w)->rig)->account->name));
    for (uint32_t ms = 0; late == 0; ms += 1 + ms / 4) {
        uint32_t first = wait_for_replicas(w, 1);
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u}", ++seq);
        cluster_expect(w, "s", "x", wanted);
        cluster_expect(w, move, "", "\"desired\":");
        cluster_run(w, ms);
        assert_int_not_equal(servers_ask(&w->asker, "$JS.API.STREAM.CANCEL_MOVE.S", NULL, "", 5000),
                             0);
        late += strstr(w->asker.answer, "10129") != NULL;
        assert_int_equal(wait_for_replicas(w, 1) == first, late == 0);
        assert_int_equal(state_of(servers_stream_leader(&w->servers, "S")).messages, seq);
    }
    assert_true(seq > 5);
    cluster_end(w);
}

/* What servers say of their replicas is up to two seconds old. */
TEST(limit_holds_at_any_time)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.settings.replicas_max = 1;
    }
    for (uint32_t round = 0; round < 3; round++) {
        cluster_run(w, 4300);
        cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
        for (uint32_t i = 0; i < 40; i++) {
            cluster_expect(w, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"num_replicas\":3}",
                           "10005");
            cluster_run(w, 100);
        }
        cluster_expect(w, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
    }
    cluster_end(w);
}

static void hold_when_elected(void *ctx, struct server *server)
{
    const struct rb_js_stream *stream = js_rig_stream(&server->rig, "S");
    if (rb_js_replica_log(&stream->group).role == RB_RAFT_LEADER) {
        server_hold_disk(server, server->all->now_ns + 800 * SERVERS_MS);
        server->all->turned = NULL;
    }
}

/* A request that comes after the leader's end is answered, also when the next one is slow to take over. */
TEST(answered_during_election)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    for (uint32_t round = 0; round < 12; round++) {
        struct server *leader = &w->servers.server[wait_for_replicas(w, 3)];
        cluster_hold(w, leader->number);
        for (uint32_t i = 0; i < 3; i++) {
            if (i != leader->number) {
                servers_break(&w->servers, i, leader->number, true);
            }
        }
        w->servers.turned = hold_when_elected;
        cluster_run(w, 5);
        assert_int_not_equal(servers_ask(&w->asker, "$JS.API.STREAM.INFO.S", NULL, "", 3000), 0);
        w->servers.turned = NULL;
        server_start(leader);
        cluster_run(w, 2000);
    }
    cluster_end(w);
}

#define LARGE_BYTES 100000u

static void put_large(struct server *server, uint32_t count)
{
    static char body[LARGE_BYTES + 1];
    memset(body, 'x', LARGE_BYTES);
    server_wake(server);
    for (uint32_t i = 0; i < count; i++) {
        js_rig_publish(&server->rig, "s", NULL, NULL, body);
    }
}

/* Other replicas cannot follow places in this server's files, and neither can this one once it is a replica. */
TEST(staging_ends_before_growth)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(1), "\"did_create\":true");
    struct server *first = servers_stream_leader(&w->servers, "S");
    for (int i = 0; i < 2; i++) {
        put_large(first, 30);
        cluster_run(w, 300);
    }
    assert_true(rb_counter_get(&first->rig.js->stats.staged) > 0);
    servers_publish(&w->servers, "$JS.API.STREAM.UPDATE.S", "in.x", NULL, STREAM(3));
    const struct rb_js_stream *stream = js_rig_stream(&first->rig, "S");
    uint32_t count = 60;
    for (; stream->group.replica == NULL; count++) {
        assert_true(count < 300);
        put_large(first, 1);
        cluster_run(w, 1);
    }
    assert_false(rb_msgstage_flagged(stream->store));
    cluster_run(w, 200);
    server_crash(first, true);
    wait_for_replicas(w, 3);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(state_of(&w->servers.server[i]).messages, count);
    }
    cluster_end(w);
}
