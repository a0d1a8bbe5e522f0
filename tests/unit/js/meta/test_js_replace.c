/* Which servers have the replicas of a cluster's streams: new ones, those of servers that are to have none, of deleted streams, and of
 * streams from before the cluster. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster_rig.h"
#include "js/lifecycle/lifecycle.h"
#include "js/stream/stream.h"
#include "test.h"

/* Streams that are made at once are spread, although no server has told of them yet, and one has some bytes more room. */
TEST(spread)
{
    struct cluster_rig *w = cluster_serve(3);
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.settings.max_storage = 33000000000 + i;
    }
    cluster_run(w, 2000);
    uint32_t counts[3] = { 0 };
    struct server *leader = cluster_lead(w);
    for (uint32_t i = 0; i < 12; i++) {
        char subject[64], body[64];
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.S%u", i);
        (void)snprintf(body, sizeof(body), "{\"name\":\"S%u\",\"subjects\":[\"s%u\"]}", i, i);
        server_wake(leader);
        js_rig_publish(&leader->rig, subject, "in.x", NULL, body);
    }
    cluster_run(w, 3000);
    struct rb_js_server servers[8];
    uint32_t count = rb_js_feed_servers(leader->rig.feed, servers, 8);
    assert_int_equal(count, 3);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(servers[i].streams, 4);
        for (uint32_t k = 0; k < 12; k++) {
            char name[8];
            (void)snprintf(name, sizeof(name), "S%u", k);
            counts[i] += js_rig_stream(&w->servers.server[i].rig, name) != NULL;
        }
        assert_int_equal(counts[i], 4);
    }
    cluster_end(w);
}

/* The leader places streams by what the others say of themselves: tags, and room. */
TEST(facts_count)
{
    struct cluster_rig *w = cluster_begin(3);
    w->servers.server[1].tags = "ssd eu";
    w->servers.server[2].tags = "hdd";
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.settings.cluster = RB_S("C");
        w->servers.server[i].rig.settings.max_storage = i == 2 ? 3000000 : 1000000;
        js_rig_listen(&w->servers.server[i].rig, "in.>");
    }
    cluster_lead(w);
    cluster_run(w, 4000);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S",
                   "{\"name\":\"S\",\"subjects\":[\"s\"],\"placement\":{\"tags\":[\"ssd\"]}}",
                   "\"did_create\":true");
    assert_non_null(js_rig_stream(&w->servers.server[1].rig, "S"));
    cluster_expect(w, "$JS.API.STREAM.CREATE.T",
                   "{\"name\":\"T\",\"subjects\":[\"t\"],\"max_bytes\":2000000}",
                   "\"did_create\":true");
    assert_non_null(js_rig_stream(&w->servers.server[2].rig, "T"));
    cluster_run(w, 2000); /* those bytes are reserved */
    cluster_expect(w, "$JS.API.STREAM.CREATE.U",
                   "{\"name\":\"U\",\"subjects\":[\"u\"],\"max_bytes\":2000000}",
                   "insufficient storage");
    cluster_expect(w, "$JS.API.STREAM.CREATE.V",
                   "{\"name\":\"V\",\"subjects\":[\"v\"],\"placement\":{\"tags\":[\"moon\"]}}",
                   "tags not matched ['moon']");
    cluster_end(w);
}

/* Others take all that they can take, also a stream that has no other replica. Nothing is lost, and no new stream comes. */
TEST(emptied)
{
    struct cluster_rig *w = cluster_serve(4);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    uint32_t from = cluster_holder(w, false);
    char subject[64], body[64];
    for (uint32_t i = 0; i < 8; i++) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.R%u", i);
        (void)snprintf(body, sizeof(body), "{\"name\":\"R%u\",\"subjects\":[\"r%u\"]}", i, i);
        cluster_expect(w, subject, body, "\"did_create\":true");
        (void)snprintf(subject, sizeof(subject), "r%u", i);
        cluster_expect(w, subject, "x", "\"seq\":1");
    }
    assert_true(js_rig_js_account(&w->servers.server[from].rig)->stream_count > 1);
    js_rig_begin(&cluster_lead(w)->rig);
    assert_int_equal(rb_js_meta_empty(cluster_lead(w)->rig.js, w->servers.server[from].node),
                     RB_OK);
    cluster_run(w, 20000);
    assert_int_equal(js_rig_js_account(&w->servers.server[from].rig)->stream_count, 0);
    assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
    for (uint32_t i = 0; i < 8; i++) {
        (void)snprintf(subject, sizeof(subject), "r%u", i);
        cluster_expect(w, subject, "x", "\"seq\":2");
    }
    assert_int_equal(cluster_voters(w), 4); /* it is a member as before */
    struct rb_js_server servers[8];
    uint32_t count = rb_js_feed_servers(cluster_lead(w)->rig.feed, servers, 8);
    for (uint32_t i = 0; i < count; i++) {
        assert_int_equal(servers[i].empties, servers[i].number == w->servers.server[from].node);
    }
    cluster_end(w);
}

/* With three servers a stream with three replicas stays where it is. */
TEST(not_emptied)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    js_rig_begin(&cluster_lead(w)->rig);
    assert_int_equal(rb_js_meta_empty(cluster_lead(w)->rig.js, w->servers.server[0].node), RB_OK);
    cluster_run(w, 10000);
    assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
    assert_int_equal(cluster_assignment(cluster_lead(w), "S")->doc->leaving.count, 0);
    static const char other[] = "{\"name\":\"T\",\"subjects\":[\"t\"],\"num_replicas\":3}";
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", other, "server was evacuated");
    js_rig_begin(&cluster_lead(w)->rig);
    assert_int_equal(rb_js_meta_readmit(cluster_lead(w)->rig.js, w->servers.server[0].node), RB_OK);
    cluster_run(w, 2000);
    cluster_expect(w, "$JS.API.STREAM.CREATE.T", other, "\"did_create\":true");
    cluster_end(w);
}

/* ---- deleted streams ---- */

/* A server that was away neither brings the stream back nor keeps it; until then the cluster remembers it. */
TEST(deleted_while_away)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    uint32_t away = cluster_holder(w, false);
    cluster_hold(w, away);
    cluster_run(w, 2000);
    cluster_expect(w, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
    cluster_run(w, 5000);
    assert_true(cluster_assignment(cluster_lead(w), "S")->doc->deleted);
    assert_int_equal(cluster_assignment(cluster_lead(w), "S")->doc->dropping.count, 1);
    server_start(&w->servers.server[away]);
    cluster_run(w, 5000);
    for (uint32_t i = 0; i < 3; i++) {
        assert_null(cluster_assignment(&w->servers.server[i], "S"));
        assert_null(js_rig_stream(&w->servers.server[i].rig, "S"));
    }
    cluster_end(w);
}

/* The same, while the next stream of that name is there already. */
TEST(made_anew_while_away)
{
    struct cluster_rig *w = cluster_serve(3);
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "x", "\"seq\":1");
    cluster_expect(w, "s", "x", "\"seq\":2");
    uint32_t away = cluster_holder(w, false);
    cluster_hold(w, away);
    cluster_run(w, 2000);
    cluster_expect(w, "$JS.API.STREAM.DELETE.S", "", "\"success\":true");
    cluster_expect(w, "$JS.API.STREAM.CREATE.S", STREAM(3), "\"did_create\":true");
    cluster_expect(w, "s", "y", "\"seq\":1");
    server_start(&w->servers.server[away]);
    cluster_run(w, 10000);
    assert_int_equal(cluster_assignment(cluster_lead(w), "S")->doc->dropping.count, 0);
    assert_int_equal(cluster_replicas(w, "S", 1, UINT32_MAX), 3);
    cluster_end(w);
}

/* ---- records that come as a snapshot ---- */

/* The log of a server that was away cannot be completed any more: the others have trimmed theirs. So it gets all records, and
 * forgets streams that were forgotten meanwhile. */
TEST(snapshot)
{
    struct cluster_rig *w = cluster_serve(3);
    uint32_t away = cluster_lead(w)->number == 0 ? 1 : 0;
    cluster_decide(w, "{\"config\":{\"name\":\"S\"},\"created\":5}");
    cluster_decide(w, NOWHERE("T"));
    cluster_run(w, 1000);
    assert_non_null(cluster_assignment(&w->servers.server[away], "S"));
    server_close(&w->servers.server[away]);
    w->servers.server[away].held = true;
    cluster_run(w, 1000);
    cluster_decide(w, "{\"config\":{\"name\":\"S\"},\"created\":5,\"deleted\":true}");
    cluster_run(w, 3000);
    assert_null(cluster_assignment(cluster_lead(w), "S"));
    cluster_decide(w, NOWHERE("U"));
    for (uint32_t i = 0; i < 9;
         i++) { /* the log drops what is before the last checkpoint but one */
        if (i % 3 != away) {
            struct server *other = &w->servers.server[i % 3];
            server_wake(other);
            js_rig_begin(&other->rig);
            rb_js_checkpoint(rb_js_meta_stream(other->rig.js->meta), true);
        }
        cluster_run(w, 200);
    }
    server_start(&w->servers.server[away]);
    cluster_run(w, 8000);
    struct server *server = &w->servers.server[away];
    assert_null(cluster_assignment(server, "S"));
    assert_non_null(cluster_assignment(server, "T"));
    assert_non_null(cluster_assignment(server, "U"));
    const struct rb_js_stream *stream = rb_js_meta_stream(server->rig.js->meta);
    assert_true(rb_js_stream_files(stream) != stream->group.options.id);
    cluster_decide(w, NOWHERE("V"));
    cluster_run(w, 1000);
    assert_non_null(cluster_assignment(server, "V"));
    cluster_end(w);
}

/* ---- streams from before the cluster ---- */

/* The server runs without a cluster, and gets streams with one message. */
static void own_streams(struct cluster_rig *w, uint32_t number, const char *const *configs)
{
    struct server *server = &w->servers.server[number];
    server->rig.peers = NULL;
    js_rig_open(&server->rig);
    for (; *configs != NULL; configs++) {
        js_rig_make(&server->rig, *configs);
    }
    for (uint32_t i = 0; i < 4; i++) {
        static const char *const subjects[] = { "s", "t.1", "x", "n" };
        js_rig_publish(&server->rig, subjects[i], NULL, NULL, "x");
        js_rig_settle(&server->rig);
    }
    js_rig_close(&server->rig);
    server->rig.peers = &server->peers;
    server->clock_ns = server->rig.now_ns;
}

static enum rb_js_stream_phase phase_of(struct cluster_rig *w, uint32_t number, const char *name)
{
    struct rb_js_stream *stream = js_rig_stream(&w->servers.server[number].rig, name);
    assert_non_null(stream);
    return stream->phase;
}

/* All servers had a stream with the same name. One becomes the cluster's; it cannot be scaled to servers that still have another
 * one, but to a fourth. */
TEST(same_name)
{
    static const char *const own[] = { "{\"name\":\"S\",\"subjects\":[\"s\"]}", NULL };
    struct cluster_rig *w = cluster_begin(4);
    for (uint32_t i = 0; i < 4; i++) {
        if (i < 3) {
            own_streams(w, i, own);
        }
        w->servers.server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&w->servers.server[i].rig, "in.>");
    }
    cluster_lead(w);
    cluster_run(w, 10000);
    cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "\"messages\":1,");
    cluster_expect(w, "$JS.API.STREAM.UPDATE.S",
                   "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3}",
                   "\"num_replicas\":3");
    cluster_run(w, 30000);
    const struct rb_js_assignment *assignment = cluster_assignment(cluster_lead(w), "S");
    assert_int_equal(assignment->doc->members.count, 2);
    assert_true(rb_js_is_among(&assignment->doc->members, RB_S("n4")));
    assert_int_equal(assignment->doc->leaving.count + assignment->doc->dropping.count, 0);
    cluster_expect(w, "s", "x", "\"seq\":2");
    cluster_run(w, 1000);
    assert_int_equal(cluster_replicas(w, "S", 2, UINT32_MAX), 2);
    cluster_end(w);
}

TEST(streams_join)
{
    static const char *const first[] = { "{\"name\":\"S\",\"subjects\":[\"s\"]}", NULL };
    static const char *const second[] = { "{\"name\":\"T\",\"subjects\":[\"t.*\"]}", NULL };
    static const char *const third[] = { "{\"name\":\"S\",\"subjects\":[\"x\"]}",
                                         "{\"name\":\"W\",\"subjects\":[\"t.1\"]}",
                                         "{\"name\":\"N\",\"subjects\":[\"n\"]}", NULL };
    struct cluster_rig *w = cluster_begin(3);
    own_streams(w, 0, first);
    own_streams(w, 1, second);
    own_streams(w, 2, third);
    w->servers.routes[0] = w->servers.routes[1] = 3;
    w->servers.server[2].held = true;
    for (uint32_t i = 0; i < 3; i++) {
        w->servers.server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&w->servers.server[i].rig, "in.>");
    }
    cluster_lead(w);
    cluster_run(w, 8000);
    cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "\"messages\":1,");
    cluster_expect(w, "$JS.API.STREAM.INFO.T", "", "\"messages\":1,");
    server_start(&w->servers.server[2]);
    cluster_run(w, 15000);
    cluster_expect(w, "$JS.API.STREAM.INFO.N", "", "\"messages\":1,");
    cluster_expect(w, "$JS.API.STREAM.INFO.S", "", "\"subjects\":[\"s\"]");
    cluster_expect(w, "$JS.API.STREAM.INFO.W", "", "10059");
    assert_int_equal(phase_of(w, 2, "N"), RB_JS_STREAM_SERVING);
    assert_int_equal(phase_of(w, 2, "S"), RB_JS_STREAM_OFFLINE);
    assert_int_equal(phase_of(w, 2, "W"), RB_JS_STREAM_OFFLINE);
    cluster_expect(w, "$JS.API.STREAM.UPDATE.N",
                   "{\"name\":\"N\",\"subjects\":[\"n\"],\"num_replicas\":3}",
                   "\"num_replicas\":3");
    cluster_run(w, 3000);
    assert_int_equal(cluster_replicas(w, "N", 1, UINT32_MAX), 3);
    server_crash(&w->servers.server[2], true); /* what is offline does not serve in between */
    w->servers.server[2].up_at = 0;
    for (uint32_t i = 0; i < 4000; i++) {
        struct js_rig *rig = &w->servers.server[2].rig;
        cluster_run(w, 1);
        struct rb_js_stream *other = w->servers.server[2].serves ? js_rig_stream(rig, "S") : NULL;
        assert_true(other == NULL || !rb_js_stream_leads(other) ||
                    other->phase == RB_JS_STREAM_OFFLINE);
    }
    assert_int_equal(phase_of(w, 2, "S"), RB_JS_STREAM_OFFLINE);

    /* a new stream is placed there first, since there is most room; it begins on another server */
    w->servers.server[0].rig.settings.max_storage = 1000000000;
    w->servers.server[1].rig.settings.max_storage = 1000000000;
    cluster_run(w, 2000);
    servers_publish(&w->servers, "$JS.API.STREAM.CREATE.W", NULL, NULL,
                    "{\"name\":\"W\",\"subjects\":[\"w\"]}");
    cluster_run(w, 1000);
    assert_true(
        rb_js_is_among(&cluster_assignment(cluster_lead(w), "W")->doc->members, RB_S("n3")));
    cluster_run(w, 10000);
    cluster_expect(w, "w", "x", "\"seq\":1");
    assert_false(
        rb_js_is_among(&cluster_assignment(cluster_lead(w), "W")->doc->members, RB_S("n3")));
    cluster_end(w);
}
