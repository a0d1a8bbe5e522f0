/* Servers of a cluster, each with a whole JetStream: which clusters come to be, and who belongs to them. tests/sim/meta has the faults
 * that come at random. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster_rig.h"
#include "js/states.h"
#include "test.h"

/* ---- how a cluster begins ---- */

/* Two of three are a majority, and yet found nothing: the third may have everything. */
TEST(all_found_it)
{
    struct cluster_rig *w = cluster_begin(3);
    cluster_hold(w, 2);
    cluster_run(w, 8000);
    assert_int_equal(cluster_status(w, 0).cluster, 0);
    assert_int_equal(cluster_status(w, 1).cluster, 0);
    server_start(&w->servers.server[2]);
    cluster_lead(w);
    cluster_run(w, 2000);
    assert_int_equal(cluster_voters(w), 3);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(cluster_status(w, i).cluster, cluster_status(w, 0).cluster);
        assert_int_equal(cluster_status(w, i).size, 3);
    }
    cluster_end(w);
}

/* Two of three lost their disks. They wait for the third, which still knows everything but is no majority. */
TEST(majority_lost)
{
    struct cluster_rig *w = cluster_begin(3);
    cluster_decide(w, NOWHERE("S"));
    cluster_run(w, 1000);
    uint64_t cluster = cluster_status(w, 0).cluster;
    cluster_hold(w, 2);
    server_wipe(&w->servers.server[0]);
    server_wipe(&w->servers.server[1]);
    cluster_run(w, 8000);
    assert_true(w->servers.server[0].serves && w->servers.server[1].serves);
    assert_int_equal(cluster_status(w, 0).cluster, 0);
    assert_int_equal(cluster_status(w, 1).cluster, 0);
    server_start(&w->servers.server[2]);
    cluster_run(w, 8000);
    for (uint32_t i = 0; i < 3; i++) {
        assert_true(cluster_status(w, i).cluster == cluster);
        assert_string_equal(cluster_status(w, i).leader, "");
        assert_in_range(cluster_status(w, i).leaderless_ns, 1,
                        w->servers.server[i].rig.now_ns - 1000 * SERVERS_MS - 1);
    }
    cluster_end(w);
}

static void check_routes(const uint32_t routes[3])
{
    struct cluster_rig *w = cluster_begin(3);
    memcpy(w->servers.routes, routes, 3 * sizeof(routes[0]));
    cluster_lead(w);
    cluster_run(w, 5000);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(cluster_status(w, i).cluster, cluster_status(w, 0).cluster);
        assert_int_equal(cluster_status(w, i).size, 3);
    }
    assert_int_equal(cluster_voters(w), 3);
    cluster_end(w);
}

/* Not each configuration has to name all others. */
TEST(any_routes)
{
    static const uint32_t routes[][3] = {
        { 2, 4, 1 }, /* a ring */ { 0, 1, 1 }, { 2, 0, 2 }, { 7, 1, 1 }, { 0, 1, 2 },
    };
    for (uint32_t i = 0; i < sizeof(routes) / sizeof(routes[0]); i++) {
        check_routes(routes[i]);
    }
}

/* A server that no other has to know first lost its disk: it does not found a cluster of its own. */
TEST(first_lost_its_disk)
{
    struct cluster_rig *w = cluster_begin(3);
    w->servers.routes[0] = 0;
    w->servers.routes[1] = w->servers.routes[2] = 1;
    cluster_lead(w);
    cluster_run(w, 3000);
    uint64_t cluster = cluster_status(w, 1).cluster;
    server_wipe(&w->servers.server[0]);
    cluster_run(w, 8000);
    assert_true(cluster_status(w, 0).cluster == cluster);
    assert_int_equal(cluster_voters(w), 3);
    cluster_end(w);
}

/* A server without its disk gets all records, and votes: then the cluster bears the loss of another one. */
TEST(disk_lost)
{
    struct cluster_rig *w = cluster_begin(3);
    cluster_decide(w, NOWHERE("S"));
    cluster_run(w, 1000);
    server_wipe(&w->servers.server[1]);
    cluster_run(w, 8000);
    assert_true(cluster_group(w, 1).voter);
    assert_non_null(cluster_assignment(&w->servers.server[1], "S"));
    cluster_hold(w, cluster_lead(w)->number == 0 ? 0 : 2);
    cluster_run(w, 1000);
    cluster_decide(w, NOWHERE("T"));
    cluster_end(w);
}

/* All have their only route to the first server, which runs alone for so long that it founds a cluster. */
static void start_seed_alone(struct cluster_rig *w)
{
    w->servers.routes[0] = 0;
    w->servers.routes[1] = w->servers.routes[2] = 1;
    cluster_hold(w, 1);
    cluster_hold(w, 2);
    cluster_run(w, 6000);
    assert_true(cluster_status(w, 0).leads);
}

static void start_others(struct cluster_rig *w)
{
    server_start(&w->servers.server[1]);
    server_start(&w->servers.server[2]);
}

static struct cluster_rig *serve_a_message(void)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_run(w, 100);
    return w;
}

/* The cluster has "S"; its seed has lost its disk and founded another one. */
static struct cluster_rig *lose_the_seed(void)
{
    struct cluster_rig *w = serve_a_message();
    server_wipe(&w->servers.server[0]);
    start_seed_alone(w);
    return w;
}

TEST(empty_seed_gives_way)
{
    struct cluster_rig *w = lose_the_seed();
    start_others(w);
    for (uint32_t starts = 0; starts < 2; starts++) {
        cluster_run(w, 8000);
        assert_int_equal(cluster_status(w, 0).cluster, cluster_status(w, 1).cluster);
        assert_int_equal(cluster_voters(w), 3);
        assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
        server_crash(&w->servers.server[0], true);
    }
    cluster_end(w);
}

TEST(seed_with_a_stream_stays_apart)
{
    struct cluster_rig *w = lose_the_seed();
    uint64_t cluster = cluster_status(w, 0).cluster;
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\"}", "\"did_create\":true");
    start_others(w);
    cluster_run(w, 8000);
    assert_int_equal(cluster_status(w, 0).cluster, cluster);
    assert_int_not_equal(cluster_status(w, 1).cluster, cluster);
    assert_true(js_rig_logged(&w->servers.server[0].rig, "belongs to another cluster"));
    cluster_end(w);
}

TEST(one_of_two_empty_clusters_gives_way)
{
    struct cluster_rig *w = cluster_begin(2);
    w->servers.routes[0] = w->servers.routes[1] = 0;
    w->servers.lanes.cut[0][1] = w->servers.lanes.cut[1][0] = true;
    cluster_run(w, 6000);
    assert_true(cluster_status(w, 0).leads && cluster_status(w, 1).leads);
    w->servers.lanes.cut[0][1] = w->servers.lanes.cut[1][0] = false;
    cluster_run(w, 6000);
    assert_int_equal(cluster_status(w, 0).cluster, cluster_status(w, 1).cluster);
    assert_int_equal(cluster_voters(w), 2);
    cluster_end(w);
}

/* As /healthz has it. */
static bool is_healthy(struct cluster_rig *w, uint32_t number)
{
    struct rb_js_server self;
    return cluster_status(w, number).leader[0] != '\0' &&
           rb_js_feed_servers(w->servers.server[number].rig.feed, &self, 1) == 1 && self.current;
}

TEST(healthy_servers_can_lose_the_seed)
{
    struct cluster_rig *w = cluster_begin(3);
    start_seed_alone(w);
    start_others(w);
    for (uint32_t ms = 0; !is_healthy(w, 1) || !is_healthy(w, 2); ms++) {
        assert_true(ms < 10000);
        cluster_run(w, 1);
    }
    assert_true(cluster_group(w, 1).voter && cluster_group(w, 2).voter);
    cluster_hold(w, 0);
    cluster_decide(w, NOWHERE("S"));
    cluster_end(w);
}

/* ---- the name ---- */

static void set_name(struct server *server, const char *name)
{
    (void)snprintf(server->name, sizeof(server->name), "%s", name);
    server->rig.settings.server_name = rb_slice_text(server->name);
    server->peers.node = rb_js_server_number(rb_slice_text(name));
}

/* The third server starts as "other", then as itself with all it had. `former`: how the refusal names it. */
static void rename_third(struct cluster_rig *w, const char *former)
{
    struct server *server = &w->servers.server[2];
    cluster_hold(w, 2);
    set_name(server, "other");
    server_start(server);
    for (uint32_t ms = 0; ms < 3000 && !w->seed.failed; ms++) {
        cluster_run(w, 1);
    }
    assert_non_null(strstr(w->failure, former));
    assert_non_null(strstr(w->failure, "server_name is \"other\""));
    w->seed.failed = false;
    cluster_hold(w, 2);
    set_name(server, "n3");
    server_start(server);
    cluster_run(w, 4000);
    assert_false(js_rig_logged(&server->rig, "is removed"));
    assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
    cluster_end(w);
}

TEST(another_name_is_refused)
{
    rename_third(serve_a_message(), "the server \"n3\"");
}

/* As in a store of release 0.2.0. */
TEST(another_name_is_refused_without_its_record)
{
    struct cluster_rig *w = serve_a_message();
    struct server *server = &w->servers.server[2];
    struct rb_wal_write write = { .tag = RB_JS_WRITE_PEERS }; /* nobody waits for it */
    char former[32];
    (void)snprintf(former, sizeof(former), "peer id \"%.8s\"", (const char *)&server->node);
    server_wake(server);
    assert_int_equal(rb_wal_remove_state(server->rig.js->log, &write, RB_JS_HOME_GROUP,
                                         RB_JS_STATE_NAME, server->node),
                     RB_OK);
    while (write.in_flight) {
        cluster_run(w, 1);
    }
    rename_third(w, former);
}

/* ---- who belongs to it ---- */

/* Seven of eight vote. One that is gone for good gives its place to another after ten minutes, not earlier. */
TEST(seven_vote)
{
    struct cluster_rig *w = cluster_begin(8);
    cluster_lead(w);
    cluster_run(w, 10000);
    assert_int_equal(cluster_status(w, 0).size, 8);
    assert_int_equal(cluster_voters(w), 7);
    uint32_t gone = 0;
    while (!cluster_group(w, gone).voter || cluster_lead(w)->number == gone) {
        gone++;
    }
    cluster_hold(w, gone);
    cluster_run(w, 590000);
    assert_int_equal(cluster_lead(w) == NULL ? 0 : cluster_status(w, cluster_lead(w)->number).size,
                     8);
    cluster_run(w, 30000);
    assert_int_equal(cluster_status(w, cluster_lead(w)->number).size, 7);
    assert_int_equal(cluster_voters(w), 7);
    server_start(&w->servers.server[gone]);
    cluster_run(w, 10000);
    assert_int_equal(cluster_status(w, gone).size, 8);
    assert_int_equal(cluster_voters(w), 7);
    assert_false(cluster_group(w, gone).voter);
    cluster_end(w);
}

/* Nine servers, of which the seven founders with votes are mostly in one zone, whichever they are. */
TEST(voters_are_spread_over_zones)
{
    static const char *const zones[] = { "rack:1 az:a", "az:b", "az:c" };
    struct cluster_rig *w = cluster_begin(9);
    uint32_t zone_of[9], voters[3] = { 0 };
    for (uint32_t i = 0; i < 9; i++) {
        uint32_t rank = 0;
        for (uint32_t k = 0; k < 9; k++) {
            rank += w->servers.server[k].node < w->servers.server[i].node;
        }
        zone_of[i] = rank < 5 ? 0 : rank < 7 ? 1 : 2;
        w->servers.server[i].tags = zones[zone_of[i]];
        w->servers.server[i].rig.settings.unique_tag = RB_S("az:");
    }
    cluster_lead(w);
    cluster_run(w, 8000);
    for (uint32_t i = 0; i < 9; i++) {
        voters[zone_of[i]] += cluster_group(w, i).voter;
    }
    assert_true(voters[0] == 3 && voters[1] == 2 && voters[2] == 2);
    for (uint32_t i = 0; i < 9; i++) {
        if (zone_of[i] == 0) {
            cluster_hold(w, i);
        }
    }
    cluster_run(w, 2000);
    cluster_decide(w, NOWHERE("S"));
    cluster_end(w);
}

TEST(names_that_are_gone_make_room)
{
    struct cluster_rig *w = cluster_begin(2);
    struct server *first = &w->servers.server[0];
    w->servers.routes[0] = 0;
    cluster_hold(w, 1);
    cluster_lead(w);
    for (uint64_t node = 1; node <= 2 * RB_PEERS_MAX; node++) {
        rb_js_meta_changed(first->rig.js, node, 1);
        rb_js_meta_changed(first->rig.js, node, 0);
    }
    server_start(&w->servers.server[1]);
    cluster_run(w, 4000);
    assert_int_equal(cluster_voters(w), 2);
    cluster_end(w);
}

/* Another server takes the place of one that is removed, whether that is down, or up and leads the stream. */
static void removed(bool is_up)
{
    struct cluster_rig *w = cluster_serve(4);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    uint32_t gone = cluster_holder(w, is_up);
    if (!is_up) {
        cluster_hold(w, gone);
        cluster_run(w, 2000);
    }
    js_rig_begin(&cluster_lead(w)->rig);
    assert_int_equal(rb_js_meta_remove(cluster_lead(w)->rig.js, w->servers.server[gone].node),
                     RB_OK);
    cluster_run(w, 20000);
    assert_int_equal(cluster_status(w, cluster_lead(w)->number).size, 3);
    const struct rb_js_assignment *assignment = cluster_assignment(cluster_lead(w), "S");
    assert_int_equal(assignment->doc->members.count, 3);
    assert_false(
        rb_js_is_among(&assignment->doc->members, rb_slice_text(w->servers.server[gone].name)));
    assert_int_equal(assignment->doc->dropping.count, 0);
    cluster_expect(w, "s", "y", "\"seq\":2");
    cluster_run(w, 1000);
    assert_int_equal(cluster_replicas(w, "S", 2, gone), 3);
    cluster_end(w);
}

TEST(removed_while_down)
{
    removed(false);
}

TEST(removed_while_up)
{
    removed(true);
}

/* With three servers nobody can take the place. A new server does, also the same one with another disk. */
TEST(replaced_later)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    uint32_t gone = cluster_holder(w, false);
    cluster_hold(w, gone);
    cluster_run(w, 2000);
    js_rig_begin(&cluster_lead(w)->rig);
    assert_int_equal(rb_js_meta_remove(cluster_lead(w)->rig.js, w->servers.server[gone].node),
                     RB_OK);
    cluster_run(w, 10000);
    assert_int_equal(cluster_assignment(cluster_lead(w), "S")->doc->members.count, 2);
    cluster_expect(w, "s", "y", "\"seq\":2");
    server_start(&w->servers.server[gone]);
    cluster_run(w, 10000);
    assert_true(cluster_status(w, gone).removed);
    assert_int_equal(cluster_status(w, cluster_lead(w)->number).size, 2);
    server_wipe(&w->servers.server[gone]);
    cluster_run(w, 20000);
    assert_int_equal(cluster_voters(w), 3);
    assert_int_equal(cluster_assignment(cluster_lead(w), "S")->doc->members.count, 3);
    assert_int_equal(cluster_replicas(w, "S", 2, UINT32_MAX), 3);
    server_crash(cluster_lead(w), true); /* the next leader lets it stay */
    cluster_run(w, 5000);
    assert_int_equal(cluster_voters(w), 3);
    cluster_end(w);
}
