/* A cluster and a stream go on without a majority, also when the server that is left loses power meanwhile. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster_rig.h"
#include "test.h"

static void allow(struct cluster_rig *w, uint32_t number, uint32_t quorum)
{
    struct server *server = &w->servers.server[number];
    server_wake(server);
    js_rig_begin(&server->rig);
    assert_int_equal(rb_js_meta_rescue(server->rig.js, quorum), RB_OK);
}

/* "S" has two messages on three servers; then all but the first are down. */
static struct cluster_rig *lose_two(void)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_expect(w, "s", "y", "\"seq\":2");
    cluster_run(w, 100);
    cluster_hold(w, 1);
    cluster_hold(w, 2);
    cluster_run(w, 9000);
    assert_non_null(strstr(cluster_status(w, 0).lacking, "1 of 3 voters"));
    return w;
}

static void expect_whole_again(struct cluster_rig *w)
{
    cluster_expect(w, "s", "z", "\"seq\":3");
    for (uint32_t i = 1; i < 3; i++) {
        server_wipe(&w->servers.server[i]);
        server_start(&w->servers.server[i]);
    }
    for (uint32_t i = 0; i < 300 && cluster_replicas(w, "S", 3, UINT32_MAX) < 3; i++) {
        cluster_run(w, 100);
    }
    assert_int_equal(cluster_replicas(w, "S", 3, UINT32_MAX), 3);
}

/* A rescue that a crash has undone is asked for again. */
TEST(power_goes_meanwhile)
{
    uint32_t undone = 0, done = 0;
    for (uint32_t ms = 0; done < 12; ms++) {
        struct cluster_rig *w = lose_two();
        allow(w, 0, 1);
        cluster_run(w, ms);
        server_crash(&w->servers.server[0], true);
        if (servers_lead(&w->servers, 12000) == NULL) {
            undone++;
            allow(w, 0, 1);
        } else {
            done++;
        }
        cluster_lead(w);
        cluster_run(w, 3000);
        servers_publish(&w->servers, "$JS.API.STREAM.RESCUE.S", "in.x", NULL, "");
        cluster_run(w, ms);
        server_crash(&w->servers.server[0], true);
        cluster_lead(w);
        cluster_run(w, 4000);
        if (servers_stream_leader(&w->servers, "S") == NULL) {
            cluster_expect(w, "$JS.API.STREAM.RESCUE.S", "", "\"messages\":2");
        }
        expect_whole_again(w);
        cluster_end(w);
    }
    assert_true(undone > 0);
}

TEST(needs_its_quorum)
{
    struct cluster_rig *w = lose_two();
    uint64_t cluster = cluster_status(w, 0).cluster;
    allow(w, 0, 2);
    assert_null(servers_lead(&w->servers, 5000));
    server_start(&w->servers.server[1]);
    cluster_lead(w);
    cluster_run(w, 2000);
    allow(w, 0, 1); /* there is a leader */
    cluster_run(w, 2000);
    cluster_hold(w, 1);
    cluster_run(w, 3000);
    assert_null(servers_lead(&w->servers, 10000));
    assert_int_equal(cluster_status(w, 0).cluster, cluster);
    cluster_end(w);
}

/* The two that return are a majority of both former groups. */
TEST(returning_servers_never_lead)
{
    struct cluster_rig *w = lose_two();
    allow(w, 0, 1);
    cluster_lead(w);
    cluster_run(w, 3000);
    cluster_expect(w, "$JS.API.STREAM.RESCUE.S", "", "\"messages\":2");
    for (uint32_t round = 0; round < 2; round++) {
        server_start(&w->servers.server[1]);
        server_start(&w->servers.server[2]);
        for (uint32_t ms = 0; ms < 6000; ms++) {
            cluster_run(w, 1);
            const struct server *leader = servers_stream_leader(&w->servers, "S");
            assert_true(leader == NULL || leader->number == 0);
            assert_false(cluster_status(w, 1).leads || cluster_status(w, 2).leads);
        }
        assert_true(cluster_status(w, 1).set_aside && cluster_status(w, 2).set_aside);
        for (uint32_t i = 0; i < 3; i++) {
            cluster_hold(w, i); /* the second round is without the first server */
        }
    }
    server_start(&w->servers.server[0]);
    cluster_lead(w);
    cluster_run(w, 4000);
    expect_whole_again(w);
    cluster_end(w);
}

/* The meta group drops a learner that is away. Its streams go on without it only when a person removes it. */
TEST(absent_learner_can_be_removed)
{
    struct cluster_rig *w = cluster_serve(8);
    uint32_t learner = 0;
    while (cluster_group(w, learner).voter) {
        learner++;
    }
    cluster_hold(w, learner);
    cluster_run(w, 15000);
    struct server *leader = cluster_lead(w);
    uint64_t node = w->servers.server[learner].node;
    assert_int_equal(cluster_status(w, leader->number).size, 7);
    for (uint32_t i = 0; i < 2; i++) {
        server_wake(leader);
        js_rig_begin(&leader->rig);
        assert_int_equal(rb_js_meta_remove(leader->rig.js, node), i == 0 ? RB_OK : RB_ERR_MISSING);
        cluster_run(w, 2000);
        assert_true(rb_js_meta_removed(leader->rig.js, node));
    }
    cluster_end(w);
}

/* ---- without a person ---- */

static void remove_server(struct cluster_rig *w, uint32_t number)
{
    struct server *leader = cluster_lead(w);
    server_wake(leader);
    js_rig_begin(&leader->rig);
    assert_int_equal(rb_js_meta_remove(leader->rig.js, w->servers.server[number].node), RB_OK);
}

enum loss { AWAY, WIPED, REMOVED, REPLACED /* in this stream only */ };

/* "S" has one message; its leader and `count` - 1 other replicas are lost. True: it goes on with all replicas. */
static bool goes_on(const char *config, uint32_t replicas, uint32_t count, enum loss loss)
{
    struct cluster_rig *w = cluster_serve(5);
    uint32_t lost[2];
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", config, "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_run(w, 100);
    for (uint32_t i = 0; i < count; i++) {
        lost[i] = cluster_holder(w, i == 0);
        cluster_hold(w, lost[i]);
    }
    cluster_run(w, 2000);
    for (uint32_t i = 0; i < count; i++) {
        if (loss == WIPED) {
            server_wipe(&w->servers.server[lost[i]]);
            server_start(&w->servers.server[lost[i]]);
        } else if (loss == REMOVED) {
            remove_server(w, lost[i]);
        } else if (loss == REPLACED) {
            char body[32];
            (void)snprintf(body, sizeof(body), "{\"peer\":\"%s\"}",
                           w->servers.server[lost[i]].name);
            cluster_expect(w, "$JS.API.STREAM.PEER.REMOVE.S", body, "\"success\":true");
        }
    }
    cluster_run(w, 12000);
    bool leads = servers_stream_leader(&w->servers, "S") != NULL;
    if (leads) {
        cluster_expect(w, "s", "y", "\"seq\":2");
        cluster_run(w, 200);
        assert_int_equal(cluster_replicas(w, "S", 2, UINT32_MAX), replicas);
    }
    if (loss == REPLACED) {
        server_start(&w->servers.server[lost[0]]);
        cluster_run(w, 3000);
        assert_null(js_rig_stream(&w->servers.server[lost[0]].rig, "S"));
    }
    cluster_end(w);
    return leads;
}

TEST(one_of_two_is_enough)
{
    assert_true(goes_on(STREAM(2), 2, 1, WIPED));
    assert_true(goes_on(STREAM(2), 2, 1, REMOVED));
    assert_true(goes_on(STREAM(2), 2, 1, REPLACED));
    assert_false(goes_on(STREAM(2), 2, 1, AWAY));
}

TEST(one_of_three_needs_a_decision)
{
    assert_true(goes_on(STREAM(3), 3, 2, REMOVED));
    assert_false(goes_on(STREAM(3), 3, 2, WIPED));
}

TEST(in_memory_it_goes_on_with_what_is_left)
{
    static const char config[] =
        "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3,\"storage\":\"memory\"}";
    assert_true(goes_on(config, 3, 2, WIPED));
    assert_false(goes_on(config, 3, 2, AWAY));
}

TEST(one_of_two_servers_is_enough)
{
    struct cluster_rig *w = cluster_serve(2);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(2), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_hold(w, 1);
    cluster_run(w, 8000);
    assert_null(servers_leader(&w->servers));
    server_wipe(&w->servers.server[1]);
    server_start(&w->servers.server[1]);
    cluster_run(w, 15000);
    cluster_expect(w, "s", "y", "\"seq\":2");
    cluster_run(w, 200);
    assert_int_equal(cluster_replicas(w, "S", 2, UINT32_MAX), 2);
    assert_int_equal(cluster_voters(w), 2);
    cluster_end(w);
}
