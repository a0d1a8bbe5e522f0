/* Each request about a stream of a cluster gets one answer, be it an error. */
#include <stdio.h>
#include <string.h>

#include "cluster_rig.h"
#include "test.h"

#define CREATE "$JS.API.STREAM.CREATE.S"
#define UPDATE "$JS.API.STREAM.UPDATE.S"
#define MADE "\"did_create\":true"
#define LOST "its only replica is lost"
#define IN_MEMORY "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\"}"
#define LIMITED "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3,\"max_msgs\":5}"

/* Messages to that subject, from all servers, that have `wanted`. */
static uint32_t heard(struct cluster_rig *w, const char *to, const char *wanted)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < w->servers.count; i++) {
        const struct js_rig_message *message;
        for (uint32_t n = 0; (message = js_rig_nth(&w->servers.server[i].rig, to, n)) != NULL;
             n++) {
            count += strstr(message->body, wanted) != NULL;
        }
    }
    return count;
}

TEST(changes_at_once)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 10; i++) {
        servers_publish(&w->servers, CREATE, "in.create", NULL, STREAM(3));
        servers_publish(&w->servers, UPDATE, "in.update", NULL, STREAM(3));
    }
    cluster_run(w, 1000);
    for (uint32_t i = 0; i < 10; i++) {
        servers_publish(&w->servers, "$JS.API.CONSUMER.CREATE.S.C", "in.consumer", NULL,
                        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\"}}");
    }
    cluster_run(w, 6000);
    assert_int_equal(heard(w, "in.create", MADE), 1);
    static const char *const inboxes[] = { "in.create", "in.update", "in.consumer" };
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(heard(w, inboxes[i], "\"config\""), 10);
        assert_int_equal(heard(w, inboxes[i], "\"error\""), 0);
    }
    cluster_end(w);
}

TEST(next_leader_repeats_nothing)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 3; i++) {
        js_rig_listen(&w->servers.server[i].rig, "$JS.EVENT.ADVISORY.STREAM.>");
    }
    for (uint32_t i = 0; i < 2; i++) {
        servers_publish(&w->servers, i == 0 ? CREATE : UPDATE, "in.change", NULL,
                        i == 0 ? STREAM(3) : LIMITED);
        cluster_run(w, 500);
        cluster_expect(w, "$JS.API.STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
        cluster_run(w, 1000);
    }
    assert_int_equal(heard(w, "in.change", ""), 2);
    assert_int_equal(heard(w, "$JS.EVENT.ADVISORY.STREAM.CREATED.S", ""), 1);
    assert_int_equal(heard(w, "$JS.EVENT.ADVISORY.STREAM.UPDATED.S", ""), 1);
    cluster_end(w);
}

/* Heartbeats come every 100 ms; each round begins at another moment between two. */
TEST(no_answer_waits_for_a_heartbeat)
{
    static const char *const requests[][2] = {
        { CREATE, STREAM(3) },
        { UPDATE, LIMITED },
        { "$JS.API.CONSUMER.CREATE.S.C",
          "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\"}}" },
        { "$JS.API.STREAM.PURGE.S", "" },
        { "$JS.API.STREAM.LIST", "" },
        { "$JS.API.STREAM.DELETE.S", "" },
        { CREATE, IN_MEMORY },
        { "$JS.API.STREAM.DELETE.S", "" },
    };
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t round = 0; round < 8; round++) {
        for (size_t i = 0; i < sizeof(requests) / sizeof(requests[0]); i++) {
            cluster_run(w, 113);
            if (servers_ask(&w->asker, requests[i][0], NULL, requests[i][1], 15) != 1 ||
                strstr(w->asker.answer, "\"error\"") != NULL) {
                fail_msg("round %u, %s: \"%s\" after 15 ms", round, requests[i][0],
                         w->asker.answer);
            }
        }
    }
    cluster_end(w);
}

/* Clients wait for five seconds. */
TEST(change_without_a_leader)
{
    struct cluster_rig *w = cluster_serve(5);
    cluster_expect(w, CREATE, STREAM(3), MADE);
    cluster_hold(w, cluster_holder(w, true));
    cluster_hold(w, cluster_holder(w, false));
    cluster_run(w, 2000);
    assert_int_equal(servers_ask(&w->asker, UPDATE, NULL, LIMITED, 4500), 1);
    assert_non_null(strstr(w->asker.answer, "10008"));
    cluster_end(w);
}

/* The meta leader is cut off when it proposes. */
TEST(change_that_is_not_decided)
{
    struct cluster_rig *w = cluster_serve(3);
    uint32_t leader = cluster_lead(w)->number;
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.lanes.cut[leader][i] = w->servers.lanes.cut[i][leader] = true;
    }
    assert_int_equal(servers_ask(&w->asker, CREATE, NULL, STREAM(3), 4500), 1);
    assert_non_null(strstr(w->asker.answer, "10008"));
    cluster_end(w);
}

/* The others get the request while the server leads, and the server gets it afterwards. */
TEST(meta_leader_steps_down)
{
    struct cluster_rig *w = cluster_serve(3);
    struct server *leader = cluster_lead(w);
    for (uint32_t i = 0; i < 3; i++) {
        if (&w->servers.server[i] != leader) {
            server_wake(&w->servers.server[i]);
            js_rig_publish(&w->servers.server[i].rig, "$JS.API.INFO", "in.info", NULL, "");
        }
    }
    assert_int_equal(rb_js_meta_move(leader->rig.js, RB_S("")), RB_OK);
    for (uint32_t i = 0; i < 1000 && rb_js_meta_leads(leader->rig.js); i++) {
        cluster_run(w, 1);
    }
    cluster_run(w, 20);
    server_wake(leader);
    js_rig_publish(&leader->rig, "$JS.API.INFO", "in.info", NULL, "");
    cluster_run(w, 1000);
    assert_int_equal(heard(w, "in.info", "10008"), 1);
    cluster_end(w);
}

/* It serves on until another one leads. Cut off, it gives up after a second. */
TEST(meta_leader_ends)
{
    for (uint32_t cut = 0; cut < 2; cut++) {
        struct cluster_rig *w = cluster_serve(3);
        struct server *leader = cluster_lead(w);
        for (uint32_t i = 0; i < 3; i++) {
            w->servers.lanes.cut[leader->number][i] = w->servers.lanes.cut[i][leader->number] = cut;
        }
        servers_publish(&w->servers, CREATE, "in.create", NULL, STREAM(3));
        servers_publish(&w->servers, "$JS.API.INFO", "in.info", NULL, "");
        server_close(leader);
        uint32_t creates = 0, infos = 0, ms = 0;
        for (; leader->up && ms < 5000; ms++) {
            creates = heard(w, "in.create", cut ? "10008" : "");
            infos = heard(w, "in.info", cut ? "" : "\"limits\"");
            cluster_run(w, 1);
        }
        assert_in_range(ms, 1, cut ? 2200 : 200);
        assert_true(creates > 0 && infos > 0);
        cluster_end(w);
    }
}

TEST(only_replica_ends_amid_a_change)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, CREATE, STREAM(1), MADE);
    struct server *server = servers_stream_leader(&w->servers, "S");
    if (server == cluster_lead(w)) {
        assert_int_equal(rb_js_meta_move(server->rig.js, RB_S("")), RB_OK);
        cluster_run(w, 500);
    }
    servers_publish(&w->servers, "$JS.API.STREAM.PURGE.S", "in.purge", NULL, "");
    js_rig_begin(&server->rig);
    (void)js_rig_turn(&server->rig);
    assert_int_equal(heard(w, "in.purge", ""), 0);
    server_close(server);
    assert_int_equal(heard(w, "in.purge", "10008"), 1);
    cluster_end(w);
}

/* "S" has its only replica on the server that is returned, which is down. */
static struct server *hold_only_replica(struct cluster_rig *w, const char *config)
{
    cluster_expect(w, CREATE, config, MADE);
    cluster_expect(w, "s", "x", "\"seq\":1");
    struct server *server = servers_stream_leader(&w->servers, "S");
    cluster_hold(w, server->number);
    cluster_run(w, 1000);
    return server;
}

static void lose(struct cluster_rig *w, struct server *server, bool removed)
{
    if (removed) {
        struct server *leader = cluster_lead(w);
        server_wake(leader);
        js_rig_begin(&leader->rig);
        assert_int_equal(rb_js_meta_remove(leader->rig.js, server->node), RB_OK);
    } else {
        server_wipe(server);
        server_start(server);
    }
    cluster_run(w, 6000);
}

TEST(only_replica_is_lost)
{
    for (uint32_t removed = 0; removed < 2; removed++) {
        struct cluster_rig *w = cluster_serve(3);
        lose(w, hold_only_replica(w, STREAM(1)), removed);
        cluster_expect(w, "$JS.API.STREAM.INFO.S", "", LOST);
        cluster_expect(w, "$JS.API.CONSUMER.INFO.S.C", "", LOST);
        cluster_expect(w, "$JS.API.STREAM.PURGE.S", "", LOST);
        cluster_expect(w, CREATE, STREAM(1), LOST);
        cluster_expect(w, UPDATE, STREAM(1), LOST);
        assert_null(servers_stream_leader(&w->servers, "S"));
        assert_int_equal(servers_ask(&w->asker, "$JS.API.STREAM.DELETE.S", NULL, "", 4500), 1);
        cluster_expect(w, CREATE, STREAM(1), MADE);
        cluster_end(w);
    }
}

TEST(only_replica_in_memory_begins_anew)
{
    for (uint32_t removed = 0; removed < 2; removed++) {
        struct cluster_rig *w = cluster_serve(3);
        lose(w, hold_only_replica(w, IN_MEMORY), removed);
        cluster_expect(w, "s", "y", "\"seq\":1");
        cluster_end(w);
    }
}

/* Both lose their disks; one does and the other is removed; both are removed. On disk the stream waits for a person. */
TEST(all_replicas_in_memory_are_lost)
{
    for (uint32_t form = 0; form < 4; form++) {
        struct cluster_rig *w = cluster_serve(5);
        struct server *holders[2];
        uint32_t count = 0;
        cluster_expect(w, CREATE,
                       form == 3 ? STREAM(2)
                                 : "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\","
                                   "\"num_replicas\":2}",
                       MADE);
        cluster_expect(w, "s", "x", "\"seq\":1");
        for (uint32_t i = 0; i < 5; i++) {
            if (js_rig_stream(&w->servers.server[i].rig, "S") != NULL) {
                holders[count++] = &w->servers.server[i];
                cluster_hold(w, i);
            }
        }
        cluster_run(w, 4000);
        lose(w, holders[0], form == 2);
        assert_null(servers_stream_leader(&w->servers, "S")); /* the other one may return */
        lose(w, holders[1], form == 1 || form == 2);
        cluster_run(w, 4000);
        if (form == 3) {
            assert_null(servers_stream_leader(&w->servers, "S"));
        } else {
            cluster_expect(w, "s", "y", "\"seq\":1");
            cluster_run(w, 500);
            assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 2);
        }
        cluster_end(w);
    }
}

/* The meta leader has not noticed that the only server with the tag has lost its disk. */
TEST(stream_that_never_began_is_not_lost)
{
    struct cluster_rig *w = cluster_begin(3);
    static const char *const tags[] = { "t0", "t1", "t2" };
    char config[128];
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].tags = tags[i];
        js_rig_listen(&w->servers.server[i].rig, "in.>");
    }
    cluster_lead(w);
    cluster_run(w, 3000);
    uint32_t leader = cluster_lead(w)->number, other = (leader + 1) % 3;
    (void)snprintf(config, sizeof(config),
                   "{\"name\":\"S\",\"subjects\":[\"s\"],\"placement\":{\"tags\":[\"t%u\"]}}",
                   other);
    w->servers.server[other].paused_until = UINT64_MAX;
    servers_publish(&w->servers, CREATE, "in.first", NULL, config);
    cluster_run(w, 500);
    w->servers.server[other].paused_until = 0;
    server_wipe(&w->servers.server[other]);
    cluster_run(w, 8000);
    cluster_expect(w, CREATE, config, "\"config\"");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_end(w);
}

/* The meta leader hears of the end of the chosen servers only after the request. */
TEST(new_stream_avoids_servers_that_just_died)
{
    struct cluster_rig *w = cluster_serve(7);
    struct server *leader = cluster_lead(w);
    uint32_t dying = 0;
    servers_publish(&w->servers, CREATE, "in.create", NULL, STREAM(3));
    while (cluster_assignment(leader, "S") == NULL) {
        js_rig_begin(&leader->rig);
        (void)js_rig_turn(&leader->rig);
    }
    for (uint32_t i = 0; i < 7; i++) {
        struct server *server = &w->servers.server[i];
        if (server != leader && rb_js_is_among(&cluster_assignment(leader, "S")->doc->members,
                                               rb_slice_text(server->name))) {
            cluster_hold(w, i);
            dying++;
        }
    }
    assert_true(dying >= 2);
    cluster_run(w, 1000);
    assert_int_equal(heard(w, "in.create", MADE), 1);
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_end(w);
}

TEST(only_a_replica_that_caught_up_tells_its_state)
{
    struct cluster_rig *w = cluster_serve(5);
    cluster_expect(w, CREATE, STREAM(3), MADE);
    cluster_run(w, 500);
    const uint32_t empty = cluster_holder(w, false);
    cluster_hold(w, empty);
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_run(w, 500);
    cluster_hold(w, servers_stream_leader(&w->servers, "S")->number);
    cluster_run(w, 4000);
    cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "\"messages\":1,");
    cluster_hold(w, w->asker.from->number);
    server_start(&w->servers.server[empty]);
    cluster_run(w, 8000);
    cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "10008");
    cluster_expect(w, "$JS.API.STREAM.LIST", "", "\"streams\":[],\"missing\":[\"S\"]");
    cluster_end(w);
}

static void ask_once_it_leads(void *ctx, struct server *server)
{
    if (servers_stream_leader(server->all, "S") == server) {
        server->all->turned = NULL;
        js_rig_publish(&server->rig, "$JS.API.CONSUMER.NAMES.S", "in.names", NULL, "");
    }
}

TEST(consumers_in_memory_are_listed_when_all_are_back)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, CREATE, IN_MEMORY, MADE);
    for (uint32_t i = 0; i < 300; i++) {
        char subject[64], body[96];
        (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE.S.C%u", i);
        (void)snprintf(body, sizeof(body),
                       "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C%u\"}}", i);
        servers_publish(&w->servers, subject, "in.made", NULL, body);
    }
    cluster_run(w, 3000);
    server_crash(servers_stream_leader(&w->servers, "S"), true);
    w->servers.turned = ask_once_it_leads;
    cluster_run(w, 5000);
    assert_int_equal(heard(w, "in.names", "\"total\":300,"), 1);
    cluster_end(w);
}
