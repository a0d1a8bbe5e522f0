/* Three servers of a cluster receive every request, and one answers: which one, and what. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/deliver/deliver.h"
#include "js/control/control.h"
#include "js/meta/meta.h"
#include "js/replica/replica.h"
#include "servers_rig.h"
#include "test.h"

#define SERVERS 3

struct world {
    struct seed seed;
    char failure[256];
    struct servers all;
    uint32_t inbox;
    char answer[1 << 16]; /* of the last request */
    const struct server *from;
};

static void run(struct world *w, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        servers_run(&w->all);
    }
    if (w->seed.failed) {
        fail_msg("%s", w->failure);
    }
}

/* SEED=n runs another one. */
static uint64_t seed_of_test(void)
{
    const char *text = getenv("SEED");
    return text == NULL ? 3 : strtoull(text, NULL, 10);
}

static int begin(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, seed_of_test(), getenv("JS_RIG_LOG") != NULL, w->failure, &w->all.now_ns);
    servers_begin(&w->all, &w->seed, SERVERS);
    for (uint32_t i = 0; i < SERVERS; i++) {
        w->all.server[i].rig.settings.cluster = RB_S("C");
        js_rig_listen(&w->all.server[i].rig, "in.*");
    }
    assert_non_null(servers_lead(&w->all, 20000));
    run(w, 3000); /* until all know each other */
    *state = w;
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

/* Sends a request to all servers that are up, as routes do; returns the number of answers within `ms`. */
static uint32_t ask(struct world *w, const char *request, const char *body, uint32_t ms)
{
    char subject[256], to[16];
    uint32_t count = 0;
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    (void)snprintf(to, sizeof(to), "in.%u", ++w->inbox);
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (w->all.server[i].serves) {
            server_wake(&w->all.server[i]);
            js_rig_publish(&w->all.server[i].rig, subject, to, NULL, body);
        }
    }
    w->answer[0] = '\0';
    w->from = NULL;
    run(w, ms);
    for (uint32_t i = 0; i < SERVERS; i++) {
        const struct js_rig_message *message = js_rig_nth(&w->all.server[i].rig, to, 0);
        count += js_rig_heard(&w->all.server[i].rig, to);
        if (message != NULL) {
            w->from = &w->all.server[i];
            (void)snprintf(w->answer, sizeof(w->answer), "%s", message->body);
        }
    }
    return count;
}

static void expect(struct world *w, const char *request, const char *body, const char *wanted)
{
    uint32_t count = ask(w, request, body, 300);
    if (count != 1 || strstr(w->answer, wanted) == NULL) {
        fail_msg("%s %s: %u answers, the last one is %s", request, body, count, w->answer);
    }
}

static void publish(struct world *w, const char *subject, const char *body)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        if (w->all.server[i].serves) {
            server_wake(&w->all.server[i]);
            js_rig_publish(&w->all.server[i].rig, subject, NULL, NULL, body);
        }
    }
    run(w, 50);
}

static struct server *leader_of(struct world *w, const char *name)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct server *server = &w->all.server[i];
        struct rb_js_stream *stream = server->serves ? js_rig_stream(&server->rig, name) : NULL;
        if (stream != NULL && rb_js_stream_leads(stream)) {
            return server;
        }
    }
    return NULL;
}

#define STREAM(name, replicas)                                                                     \
    "{\"name\":\"" name "\",\"subjects\":[\"" name ".*\"],\"num_replicas\":" #replicas "}"

/* Each request of the table has one answer, from the server that it says. */
TEST(one_answers)
{
    enum who { META, LEADER };
    static const struct {
        const char *request, *body, *wanted;
        enum who who;
    } cases[] = {
        { "INFO", "", "\"streams\":2,\"consumers\":1", META },
        { "STREAM.NAMES", "", "[\"O\",\"S\"]", META },
        { "STREAM.LIST", "", "\"streams\":[{\"config\":{\"name\":\"O\"", META },
        { "STREAM.CREATE.S", STREAM("S", 3), "stream_create_response\",\"config\"", LEADER },
        { "STREAM.CREATE.S", STREAM("S", 1), "\"err_code\":10058", META },
        { "STREAM.UPDATE.S",
          "{\"name\":\"S\",\"subjects\":[\"S.*\"],\"num_replicas\":3,\"description\":\"d\"}",
          "\"description\":\"d\"", LEADER },
        { "STREAM.UPDATE.X", STREAM("X", 1), "\"err_code\":10059", META },
        { "STREAM.INFO.S", "", "\"num_replicas\":3", LEADER },
        { "STREAM.INFO.X", "", "\"err_code\":10059", META },
        { "STREAM.PURGE.S", "", "\"purged\":2", LEADER },
        { "STREAM.MSG.GET.S", "{\"seq\":1}", "\"err_code\":10037", LEADER },
        { "CONSUMER.INFO.S.C", "", "\"cluster\":{\"name\":\"C\",\"raft_group\":\"C-R3F-", LEADER },
        { "CONSUMER.INFO.S.X", "", "\"err_code\":10014", LEADER },
        { "CONSUMER.INFO.X.X", "", "\"err_code\":10059", META },
        { "CONSUMER.NAMES.S", "", "[\"C\"]", LEADER },
        { "CONSUMER.DELETE.S.C", "", "\"success\":true", LEADER },
        { "STREAM.DELETE.X", "", "\"err_code\":10059", META },
        { "STREAM.DELETE.S", "", "\"success\":true", META },
    };
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "STREAM.CREATE.O", STREAM("O", 1), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.C",
           "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\"}}",
           "\"name\":\"C\"");
    publish(w, "S.a", "1");
    publish(w, "S.b", "2");
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        const struct server *leader = leader_of(w, "S"), *meta = servers_leader(&w->all);
        expect(w, cases[i].request, cases[i].body, cases[i].wanted);
        if (w->from != (cases[i].who == META ? meta : leader)) {
            fail_msg("%s was answered by %s", cases[i].request, w->from->name);
        }
    }
}

/* Infos name the replicas, and who leads them. */
TEST(replicas_are_named)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    run(w, 500);
    expect(w, "STREAM.INFO.S", "", "\"leader_since\":");
    const struct server *leader = leader_of(w, "S");
    char wanted[32];
    (void)snprintf(wanted, sizeof(wanted), "\"leader\":\"%s\"", leader->name);
    assert_non_null(strstr(w->answer, wanted));
    for (uint32_t i = 0; i < SERVERS; i++) {
        (void)snprintf(wanted, sizeof(wanted), "{\"name\":\"n%u\",\"current\":true", i + 1);
        assert_true((strstr(w->answer, wanted) != NULL) == (&w->all.server[i] != leader));
    }
}

#define CONSUMER(name, replicas)                                                                   \
    "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"" name                                  \
    "\",\"ack_policy\":\"explicit\","                                                              \
    "\"num_replicas\":" #replicas "}}"

TEST(consumers_show_the_replicas_they_asked_for)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.one", CONSUMER("one", 1), "\"leader\":");
    assert_null(strstr(w->answer, "\"peer\""));
    expect(w, "CONSUMER.CREATE.S.two", CONSUMER("two", 2), "\"raft_group\":\"C-R2F-");
    const char *peer = strstr(w->answer, "\"peer\"");
    assert_true(peer != NULL && strstr(peer + 1, "\"peer\"") == NULL);
}

TEST(mirrors_are_alternates)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 1), "\"did_create\":true");
    expect(w, "STREAM.CREATE.M", "{\"name\":\"M\",\"mirror\":{\"name\":\"S\"}}",
           "\"did_create\":true");
    expect(
        w, "STREAM.INFO.S", "",
        "\"alternates\":[{\"name\":\"S\",\"cluster\":\"C\"},{\"name\":\"M\",\"cluster\":\"C\"}]");
    expect(w, "STREAM.INFO.M", "", "\"mirror\"");
    assert_null(strstr(w->answer, "alternates"));
}

/* The lead moves, also to a certain server. */
TEST(leads_move)
{
    struct world *w = *state;
    char body[64], wanted[64];
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    run(w, 500);
    const struct server *before = leader_of(w, "S");
    expect(w, "STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
    run(w, 1000);
    const struct server *now = leader_of(w, "S");
    assert_true(now != NULL && now != before);
    (void)snprintf(body, sizeof(body), "{\"placement\":{\"preferred\":\"%s\"}}", now->name);
    (void)snprintf(wanted, sizeof(wanted), "preferred server \\\"%s\\\" is already leader",
                   now->name);
    expect(w, "STREAM.LEADER.STEPDOWN.S", body, wanted);
    expect(w, "STREAM.LEADER.STEPDOWN.S", "{\"placement\":{\"preferred\":\"x\"}}", "not known");
    (void)snprintf(body, sizeof(body), "{\"placement\":{\"preferred\":\"%s\"}}", before->name);
    expect(w, "STREAM.LEADER.STEPDOWN.S", body, "\"success\":true");
    run(w, 1000);
    assert_ptr_equal(leader_of(w, "S"), before);
}

/* Without a majority, the one member that is left says so, once for each request. */
TEST(nobody_leads)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    run(w, 500);
    for (uint32_t i = 0; i < 2; i++) {
        w->all.server[i].held = true;
        server_crash(&w->all.server[i], true);
    }
    run(w, 3000);
    assert_int_equal(ask(w, "STREAM.INFO.S", "", 1000), 1); /* the last one tells what it knows */
    assert_non_null(strstr(w->answer, "\"num_replicas\":3"));
    assert_non_null(strstr(w->answer, "\"offline\":true"));
    assert_null(strstr(w->answer, "\"leader\":"));
    assert_int_equal(ask(w, "CONSUMER.INFO.S.C", "", 1000), 1);
    assert_non_null(strstr(w->answer, "\"err_code\":10008"));
    assert_int_equal(ask(w, "STREAM.PURGE.S", "", 1000), 1);
    assert_non_null(strstr(w->answer, "\"err_code\":10008"));
    assert_int_equal(ask(w, "STREAM.NAMES", "", 11000), 1);
    assert_non_null(strstr(w->answer, "\"err_code\":10008"));
    for (uint32_t i = 0; i < 2; i++) {
        server_start(&w->all.server[i]);
    }
    run(w, 5000);
    expect(w, "STREAM.INFO.S", "", "\"num_replicas\":3");
}

static uint32_t count_events(const struct world *w, const char *event)
{
    char subject[128];
    uint32_t count = 0;
    (void)snprintf(subject, sizeof(subject), "$JS.EVENT.ADVISORY.%s", event);
    for (uint32_t i = 0; i < SERVERS; i++) {
        count += js_rig_heard(&w->all.server[i].rig, subject);
    }
    return count;
}

/* Advisories tell who leads a stream and its consumers, and that nobody does; a stream that is alone has none. */
TEST(leaders_are_announced)
{
    static const char *const create =
        "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\"}}";
    struct world *w = *state;
    for (uint32_t i = 0; i < SERVERS; i++) {
        js_rig_listen(&w->all.server[i].rig, "$JS.EVENT.ADVISORY.STREAM.>");
        js_rig_listen(&w->all.server[i].rig, "$JS.EVENT.ADVISORY.CONSUMER.>");
    }
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "STREAM.CREATE.O", STREAM("O", 1), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.C", create, "\"name\":\"C\"");
    assert_int_equal(count_events(w, "STREAM.LEADER_ELECTED.S"), 1);
    assert_int_equal(count_events(w, "CONSUMER.LEADER_ELECTED.S.C"), 1);
    assert_int_equal(count_events(w, "STREAM.LEADER_ELECTED.O"), 0);
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "stream_create_response");
    assert_int_equal(count_events(w, "STREAM.CREATED.S"), 1);
    expect(w, "STREAM.UPDATE.S", STREAM("S", 3), "stream_update_response");
    expect(w, "STREAM.UPDATE.O", "{\"name\":\"O\",\"subjects\":[\"x\"]}", "stream_update_response");
    assert_int_equal(count_events(w, "STREAM.UPDATED.S"), 1);
    assert_int_equal(count_events(w, "STREAM.UPDATED.O"), 1);
    expect(w, "STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
    run(w, 1000);
    assert_int_equal(count_events(w, "STREAM.LEADER_ELECTED.S"), 2);
    assert_int_equal(count_events(w, "CONSUMER.LEADER_ELECTED.S.C"), 2);
    assert_int_equal(count_events(w, "STREAM.QUORUM_LOST.S"), 0);
    for (uint32_t i = 0; i < 2; i++) {
        w->all.server[i].held = true;
        server_crash(&w->all.server[i], true);
    }
    run(w, 9000);
    assert_int_equal(count_events(w, "STREAM.QUORUM_LOST.S"), 1);
    assert_int_equal(count_events(w, "CONSUMER.QUORUM_LOST.S.C"), 1);
    run(w, 10000);
    assert_int_equal(count_events(w, "STREAM.QUORUM_LOST.S"), 2);
    assert_int_equal(count_events(w, "CONSUMER.QUORUM_LOST.S.C"), 2);
}

/* A query that comes during an election waits for the new leader. */
TEST(queries_wait)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    run(w, 500);
    struct server *leader = leader_of(w, "S");
    leader->held = true;
    server_crash(leader, true);
    uint32_t count = 0;
    for (uint32_t i = 0; i < 50 && leader_of(w, "S") == NULL; i++) {
        count = ask(w, "STREAM.INFO.S", "", 20);
    }
    run(w, 600);
    assert_true(count <= 1);
    expect(w, "STREAM.INFO.S", "", "\"offline\":true");
}

/* What a server that is gone would have told is missing in lists. */
TEST(lists_have_gaps)
{
    struct world *w = *state;
    char request[32], body[64], name[4], wanted[8];
    for (uint32_t i = 0; i < 4; i++) {
        (void)snprintf(request, sizeof(request), "STREAM.CREATE.S%u", i);
        (void)snprintf(body, sizeof(body), "{\"name\":\"S%u\"}", i);
        expect(w, request, body, "\"did_create\":true");
    }
    struct server *gone = NULL;
    for (uint32_t i = 0; i < 4 && gone == NULL; i++) {
        (void)snprintf(name, sizeof(name), "S%u", i % 4);
        gone = leader_of(w, name);
        gone = gone == servers_leader(&w->all) ? NULL : gone;
    }
    assert_non_null(gone);
    (void)snprintf(wanted, sizeof(wanted), "\"%s\"", name);
    gone->held = true;
    server_crash(gone, true);
    run(w, 3000);
    assert_int_equal(ask(w, "STREAM.LIST", "", 5000), 1);
    const char *missing = strstr(w->answer, "\"missing\":[");
    assert_non_null(missing);
    assert_non_null(strstr(missing, wanted));
    assert_non_null(strstr(w->answer, "\"total\":4"));
    (void)snprintf(request, sizeof(request), "STREAM.INFO.%s", name);
    assert_int_equal(ask(w, request, "", 1000), 1);
    assert_non_null(strstr(w->answer, "\"err_code\":10118"));
}

/* All replicas answer direct gets; each request gets one answer. */
TEST(replicas_answer_gets)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S",
           "{\"name\":\"S\",\"subjects\":[\"S.*\"],\"num_replicas\":3,\"allow_direct\":true}",
           "\"did_create\":true");
    publish(w, "S.a", "hello");
    run(w, 1000);
    for (uint32_t i = 0; i < SERVERS; i++) { /* a queue group chooses among them */
        struct server *server = &w->all.server[i];
        server_wake(server);
        const struct js_rig_message *message;
        js_rig_publish(&server->rig, "$JS.API.DIRECT.GET.S.S.a", "in.direct", NULL, "");
        run(w, 50);
        message = js_rig_nth(&server->rig, "in.direct", 0);
        assert_non_null(message);
        assert_string_equal(message->body, "hello");
    }
}

/* ---- across a change of leader ---- */

static uint32_t statuses(struct world *w, const char *to, const char *status)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < SERVERS; i++) {
        const struct js_rig_message *message;
        for (uint32_t n = 0; (message = js_rig_nth(&w->all.server[i].rig, to, n)) != NULL; n++) {
            count += strstr((const char *)message->payload, status) != NULL;
        }
    }
    return count;
}

static struct server *make_with_consumer(struct world *w)
{
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.c", CONSUMER("c", 0), "\"created\"");
    return servers_stream_leader(&w->all, "S");
}

/* What only this server gets, from a route. */
static void route_to(struct server *server, const char *subject, const char *reply)
{
    struct rb_match_hint hint = { 0 };
    const struct rb_msg msg = { .subject = rb_slice_text(subject),
                                .reply = rb_slice_text(reply),
                                .payload = RB_S(""),
                                .origin.kind = RB_ORIGIN_ROUTE };
    server_wake(server);
    js_rig_begin(&server->rig);
    (void)rb_deliver_routed(server->rig.account, &msg, NULL, 0, &hint);
}

/* Messages and acks reach the former leader only, at any moment of the change: each has one answer, or is
 * published again for the next leader. */
TEST(late_messages_are_answered)
{
    struct world *w = *state;
    struct server *before = make_with_consumer(w);
    publish(w, "S.a", "first");
    assert_int_equal(ask(w, "CONSUMER.MSG.NEXT.S.c", "", 100), 1);
    (void)ask(w, "STREAM.LEADER.STEPDOWN.S", "", 0);
    for (uint32_t ms = 0; ms < 200; ms++) {
        route_to(before, "S.a", "in.pub");
        route_to(before, "$JS.ACK.S.c.1.1.1.1.0", "in.ack");
        run(w, 1);
    }
    js_rig_listen(&before->rig, "$JS.ACK.S.c.1.1.1.1.0");
    run(w, 1500);
    assert_ptr_not_equal(leader_of(w, "S"), before);
    assert_int_equal(js_rig_heard(&before->rig, "in.pub"), 200);
    assert_int_equal(js_rig_heard(&before->rig, "in.ack") +
                         js_rig_heard(&before->rig, "$JS.ACK.S.c.1.1.1.1.0"),
                     200);
    struct rb_msgstore_state stored;
    rb_msgstore_state(js_rig_stream(&before->rig, "S")->store, &stored);
    assert_int_equal(stored.messages + statuses(w, "in.pub", "\"err_code\":10008"), 201);
}

/* The heir does not take over, so the leader listens again. */
TEST(failed_stepdown_ends_the_refusals)
{
    struct world *w = *state;
    struct server *leader = make_with_consumer(w);
    struct server *heir = &w->all.server[(leader->number + 1) % SERVERS];
    w->all.lanes.cut[leader->number][heir->number] = true;
    server_wake(leader);
    assert_int_equal(rb_js_replica_move(&js_rig_stream(&leader->rig, "S")->group, heir->node),
                     RB_OK);
    run(w, 1500);
    route_to(leader, "S.a", "in.pub");
    run(w, 100);
    assert_int_equal(statuses(w, "in.pub", "\"seq\":1}"), 1);
}

/* The leader has the request, and loses the lead before a majority has confirmed it. */
TEST(request_left_to_the_leader_is_answered)
{
    struct world *w = *state;
    struct server *before = make_with_consumer(w);
    (void)ask(w, "STREAM.LEADER.STEPDOWN.S", "", 0);
    uint32_t count = 0;
    for (; servers_stream_leader(&w->all, "S") == before; count++) {
        route_to(before, "$JS.API.STREAM.INFO.S", "in.info");
        run(w, 1);
    }
    route_to(before, "$JS.API.STREAM.INFO.S", "in.info");
    run(w, 1000);
    assert_int_equal(js_rig_heard(&before->rig, "in.info"), count + 1);
}

/* The leader dies at various moments of a batch that needs many entries. */
TEST(long_batch_survives_its_leader_whole)
{
    struct world *w = *state;
    static char body[10001];
    char headers[128];
    struct rb_msgstore_state stored[SERVERS];
    memset(body, 'x', sizeof(body) - 1);
    expect(w, "STREAM.CREATE.S", "{\"name\":\"S\",\"allow_atomic\":true,\"num_replicas\":3}",
           "\"did_create\":true");
    for (uint32_t ms = 2; statuses(w, "in.batch", "\"count\":200}") == 0; ms *= 2) {
        struct server *leader = servers_stream_leader(&w->all, "S");
        assert_true(leader != NULL && ms < 5000);
        for (uint32_t i = 1; i <= 200; i++) {
            (void)snprintf(headers, sizeof(headers),
                           "Nats-Batch-Id: l\r\nNats-Batch-Sequence: %u\r\n%s", i,
                           i == 200 ? "Nats-Batch-Commit: 1\r\n" : "");
            servers_publish(&w->all, "S", i == 200 ? "in.batch" : NULL, headers, body);
        }
        run(w, ms);
        server_crash(leader, true);
        server_start(leader);
        run(w, 5000);
        for (uint32_t i = 0; i < SERVERS; i++) {
            rb_msgstore_state(js_rig_stream(&w->all.server[i].rig, "S")->store, &stored[i]);
            assert_true(stored[i].messages % 200 == 0 && stored[i].messages == stored[0].messages);
        }
    }
    assert_true(stored[0].messages >= 200);
}

static void pull(struct world *w, const char *reply)
{
    servers_publish(&w->all, "$JS.API.CONSUMER.MSG.NEXT.S.c", reply, NULL,
                    "{\"expires\":120000000000}");
}

/* One pull is open when the leader begins to hang, another one comes afterwards. The other follower
 * repeats the status for a client that has not pulled again. */
TEST(next_leader_ends_open_pulls)
{
    struct world *w = *state;
    struct server *leader = make_with_consumer(w);
    pull(w, "in.open");
    run(w, 1000);
    leader->paused_until = w->all.now_ns + 10000 * SERVERS_MS;
    run(w, 100);
    pull(w, "in.later");
    for (uint32_t ms = 0; statuses(w, "in.open", "409 Leadership Change") == 0; ms += 20) {
        assert_true(ms < 5000);
        run(w, 20);
    }
    pull(w, "in.open");
    run(w, 3000);
    assert_int_equal(statuses(w, "in.open", "409 Leadership Change"), 1);
    assert_int_equal(statuses(w, "in.later", "409 Leadership Change"), 2);
}

static void hold_down(struct server *server)
{
    server->held = true;
    server_crash(server, true);
}

/* Each server is back first once, so some of the pulls meet a leader that has not heard them. */
TEST(a_pull_that_only_one_replica_has_heard_ends)
{
    struct world *w = *state;
    char inbox[16];
    (void)make_with_consumer(w);
    for (uint32_t round = 0; round < 2 * SERVERS; round++) {
        struct server *const first = &w->all.server[round % SERVERS];
        for (uint32_t i = 0; i < SERVERS; i++) {
            w->all.server[i].held = true;
            server_close(&w->all.server[i]);
        }
        run(w, 3000);
        server_start(first);
        run(w, 1000);
        (void)snprintf(inbox, sizeof(inbox), "in.%u", round);
        pull(w, inbox);
        for (uint32_t i = 1; i < SERVERS; i++) {
            server_start(&w->all.server[(round + i) % SERVERS]);
        }
        run(w, 3900);
        assert_non_null(servers_stream_leader(&w->all, "S"));
        assert_int_equal(statuses(w, inbox, "409 Leadership Change"), 1);
    }
}

/* Its client got 503 for the next pull, and would wait for a missed heartbeat. */
TEST(a_pull_ends_again_when_a_long_outage_is_over)
{
    struct world *w = *state;
    const uint32_t leader = make_with_consumer(w)->number;
    pull(w, "in.open");
    run(w, 100);
    hold_down(&w->all.server[leader]);
    hold_down(&w->all.server[(leader + 1) % SERVERS]);
    run(w, 10000);
    assert_int_equal(statuses(w, "in.open", "409 Leadership Change"), 1);
    server_start(&w->all.server[leader]);
    run(w, 5000);
    assert_int_equal(statuses(w, "in.open", "409 Leadership Change"), 2);
}

/* Its library subtracts the rest from what it awaits, so a smaller one would leave it waiting. */
TEST(a_consumer_with_one_replica_sees_no_change_of_leader)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.c", CONSUMER("c", 1), "\"created\"");
    servers_publish(&w->all, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in.planned", NULL,
                    "{\"batch\":7,\"max_bytes\":900}");
    run(w, 500);
    expect(w, "STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
    assert_int_equal(
        statuses(w, "in.planned",
                 "408 Request Timeout\r\nNats-Pending-Messages: 7\r\nNats-Pending-Bytes: 900\r\n"),
        1);
    servers_publish(&w->all, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in.open", NULL, "500");
    servers_publish(&w->all, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in.open", NULL, "251");
    run(w, 100);
    hold_down(servers_stream_leader(&w->all, "S"));
    run(w, 5000);
    assert_true(statuses(w, "in.open", "408 Request Timeout\r\nNats-Pending-Messages: 751\r\n") >
                0);
    assert_int_equal(statuses(w, "in.open", "409 Leadership Change"), 0);
}

/* Once by the leader that steps down; and by the last replica, when no leader can be elected. */
TEST(open_pulls_end_without_a_next_leader)
{
    struct world *w = *state;
    (void)make_with_consumer(w);
    pull(w, "in.planned");
    run(w, 500);
    expect(w, "STREAM.LEADER.STEPDOWN.S", "", "\"success\":true");
    assert_int_equal(statuses(w, "in.planned", "409 Leadership Change"), 1);
    pull(w, "in.open");
    run(w, 100);
    uint32_t leader = servers_stream_leader(&w->all, "S")->number;
    for (uint32_t i = 0; i < 2; i++) {
        w->all.server[(leader + i) % SERVERS].held = true;
        server_crash(&w->all.server[(leader + i) % SERVERS], true);
    }
    run(w, 10000);
    assert_int_equal(statuses(w, "in.open", "409 Leadership Change"), 1);
    assert_false(rb_account_wanted(w->all.server[(leader + 2) % SERVERS].rig.account,
                                   RB_S("$JS.API.CONSUMER.MSG.NEXT.S.c")));
}

TEST(mirror_answers_while_its_origin_is_down)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.O", "{\"name\":\"O\",\"allow_direct\":true}", "\"did_create\":true");
    expect(w, "STREAM.CREATE.M",
           "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"},\"mirror_direct\":true,"
           "\"allow_direct\":true,\"num_replicas\":3}",
           "\"did_create\":true");
    struct server *origin = servers_stream_leader(&w->all, "O");
    struct rb_account *other = w->all.server[(origin->number + 1) % SERVERS].rig.account;
    run(w, 2000);
    assert_false(rb_account_wanted(other, RB_S("$JS.API.DIRECT.GET.O")));
    origin->held = true;
    server_crash(origin, true);
    run(w, 5000);
    assert_true(rb_account_wanted(other, RB_S("$JS.API.DIRECT.GET.O")));
    server_start(origin);
    run(w, 5000);
    assert_false(rb_account_wanted(other, RB_S("$JS.API.DIRECT.GET.O")));
}

#define ROUNDS 150

/* Servers end and come back while requests arrive: one answers, also in the end. Only while the lead moves two of
 * them may (who.c, rule 4). */
TEST(one_answers_while_servers_end)
{
    static const char *const requests[] = {
        "STREAM.INFO.S",   "STREAM.INFO.O",  "STREAM.NAMES",
        "STREAM.LIST",     "INFO",           "CONSUMER.NAMES.S",
        "STREAM.PURGE.S",  "STREAM.INFO.X",  "STREAM.LEADER.STEPDOWN.S",
        "CONSUMER.LIST.X", "STREAM.DELETE.X"
    };
    const uint32_t kinds = sizeof(requests) / sizeof(requests[0]);
    struct world *w = *state;
    uint32_t answered = 0, doubled = 0;
    expect(w, "STREAM.CREATE.S", STREAM("S", 3), "\"did_create\":true");
    expect(w, "STREAM.CREATE.O", STREAM("O", 1), "\"did_create\":true");
    run(w, 5000); /* a new leader may repeat these answers */
    for (uint32_t i = 0; i < ROUNDS; i++) {
        struct server *server = &w->all.server[seed_below(&w->seed, SERVERS)];
        bool all_up = true;
        for (uint32_t k = 0; k < SERVERS; k++) {
            all_up = all_up && w->all.server[k].serves;
        }
        if (all_up && seed_chance(&w->seed, 300)) {
            server_crash(server, true);
        }
        (void)ask(w, requests[seed_below(&w->seed, kinds)], "", seed_below(&w->seed, 300));
    }
    run(w, 15000);
    for (uint32_t i = 1; i <= w->inbox; i++) {
        char to[16];
        uint32_t count = 0;
        (void)snprintf(to, sizeof(to), "in.%u", i);
        for (uint32_t k = 0; k < SERVERS; k++) {
            count += js_rig_heard(&w->all.server[k].rig, to);
        }
        assert_true(count <= 2);
        doubled += count == 2;
        answered += count;
    }
    assert_true(answered > ROUNDS * 3 / 4);
    assert_true(doubled <= ROUNDS / 20);
    for (uint32_t i = 0; i < kinds; i++) {
        expect(w, requests[i], "", "\"type\":");
        run(w, 1000);
    }
}

/* Another server takes the place of one that is to have no replica, also when that has the only one. */
TEST(replicas_move)
{
    struct world *w = *state;
    char body[64];
    expect(w, "STREAM.CREATE.O", STREAM("O", 1), "\"did_create\":true");
    publish(w, "O.a", "hello");
    const struct server *before = leader_of(w, "O");
    (void)snprintf(body, sizeof(body), "{\"peer\":\"%s\"}", before->name);
    expect(w, "STREAM.PEER.REMOVE.O", body, "\"success\":true");
    run(w, 5000);
    assert_true(leader_of(w, "O") != NULL && leader_of(w, "O") != before);
    expect(w, "STREAM.INFO.O", "", "\"messages\":1");
    assert_null(strstr(w->answer, "\"replicas\":"));
}
