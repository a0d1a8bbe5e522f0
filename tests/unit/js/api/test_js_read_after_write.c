/* Read after write on three servers: a replica answers with all that was acknowledged, or not at all. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "servers_ask.h"
#include "test.h"

#define SERVERS 3
#define STREAM(members) "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3," members "}"
#define SETTING(value) "\"metadata\":{\"ringbus.read_after_write\":\"" value "\"}"
#define DIRECT "\"allow_direct\":true,"

struct world {
    struct seed seed;
    char failure[256];
    struct servers all;
    struct servers_asker asker;
};

static int begin(void **state)
{
    struct world *w = *state = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, 5, false, w->failure, &w->all.now_ns);
    servers_found(&w->asker, &w->all, &w->seed, SERVERS);
    return 0;
}

static int end(void **state)
{
    struct world *w = *state;
    servers_end(&w->all);
    free(w);
    return 0;
}

TEST_FIXTURE(begin, end);

static void create(struct world *w, const char *json, const char *wanted)
{
    servers_expect(&w->asker, "$JS.API.STREAM.CREATE.S", NULL, json, wanted);
}

/* Makes the stream with one message, and waits until its group is quiet. Returns a follower. */
static struct server *fill(struct world *w, const char *json)
{
    create(w, json, "\"created\"");
    servers_expect(&w->asker, "s", NULL, "old", "\"seq\":1");
    servers_run_for(&w->all, 2000);
    return &w->all.server[(servers_stream_leader(&w->all, "S")->number + 1) % SERVERS];
}

static void send_get(struct server *server)
{
    js_rig_forget(&server->rig);
    server_wake(server);
    js_rig_publish(&server->rig, "$JS.API.DIRECT.GET.S.s", "in.get", NULL, "");
}

/* Headers and body of its answer. */
static const char *answer_of(struct world *w, struct server *server)
{
    for (uint32_t i = 0; i < 3000 && js_rig_heard(&server->rig, "in.get") == 0; i++) {
        servers_run_for(&w->all, 1);
    }
    assert_int_equal(js_rig_heard(&server->rig, "in.get"), 1);
    return (const char *)js_rig_nth(&server->rig, "in.get", 0)->payload;
}

static void expect_get(struct world *w, struct server *server, const char *wanted)
{
    send_get(server);
    assert_non_null(strstr(answer_of(w, server), wanted));
}

static void cut_off(struct world *w, const struct server *server, bool cut)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        w->all.lanes.cut[i][server->number] = w->all.lanes.cut[server->number][i] = cut;
    }
}

TEST(a_follower_waits_for_its_disk)
{
    struct world *w = *state;
    struct server *follower = fill(w, STREAM(DIRECT SETTING("true")));
    expect_get(w, follower, "old");
    server_hold_disk(follower, w->all.now_ns + 500 * SERVERS_MS);
    servers_expect(&w->asker, "s", NULL, "new", "\"seq\":2");
    expect_get(w, follower, "new");
    server_hold_disk(follower, w->all.now_ns + 500 * SERVERS_MS);
    servers_expect(&w->asker, "$JS.API.STREAM.PURGE.S", NULL, "", "success");
    expect_get(w, follower, "404");
}

TEST(replicas_that_are_cut_off_refuse)
{
    struct world *w = *state;
    struct server *cut[] = { fill(w, STREAM(DIRECT SETTING("true"))),
                             servers_stream_leader(&w->all, "S") };
    for (uint32_t i = 0; i < 2; i++) {
        cut_off(w, cut[i], true);
        expect_get(w, cut[i], "NATS/1.0 503");
        cut_off(w, cut[i], false);
        servers_run_for(&w->all, 5000);
        expect_get(w, cut[i], "old");
    }
}

TEST(an_update_turns_it_on_and_off)
{
    struct world *w = *state;
    struct server *follower = fill(w, STREAM(DIRECT SETTING("false")));
    for (uint32_t on = 1; on <= 2; on++) {
        servers_expect(&w->asker, "$JS.API.STREAM.UPDATE.S", NULL,
                       on == 1 ? STREAM(DIRECT SETTING("true")) : STREAM(DIRECT SETTING("")),
                       "\"created\"");
        servers_run_for(&w->all, 2000);
        cut_off(w, follower, true);
        expect_get(w, follower, on == 1 ? "NATS/1.0 503" : "old");
        cut_off(w, follower, false);
        servers_run_for(&w->all, 5000);
    }
    follower->held = true;
    server_crash(follower, true);
    servers_run_for(&w->all, 8000);
    servers_expect(&w->asker, "$JS.API.STREAM.UPDATE.S", NULL, STREAM(DIRECT SETTING("true")),
                   "cannot be turned on while the replica on");
}

TEST(wrong_settings_are_refused)
{
    struct world *w = *state;
    create(w, STREAM(DIRECT SETTING("yes")), "ringbus.read_after_write must be true or false");
    create(w, STREAM(SETTING("true")), "ringbus.read_after_write needs allow_direct");
    create(w, "{\"name\":\"S\",\"mirror\":{\"name\":\"X\"}," DIRECT SETTING("true") "}",
           "does not work on a mirror");
    create(w, STREAM("\"metadata\":{\"ringbus.order_by\":\"1\"}"),
           "ringbus.order_by is no setting of a stream");
}
