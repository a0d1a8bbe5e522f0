/* Streams whose number of replicas changes while clients use them, on a cluster of three servers. tests/sim/streams has the faults that come
 * at random. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "servers_ask.h"
#include "test.h"

#define SERVERS 3

struct world {
    struct seed seed;
    char failure[256];
    struct servers all;
    struct servers_asker asker;
    uint64_t longest_ns; /* that a message waited for its acknowledgement */
};

static int begin(void **state)
{
    struct world *w = calloc(1, sizeof(*w));
    assert_non_null(w);
    seed_begin(&w->seed, 5, getenv("JS_RIG_LOG") != NULL, w->failure, &w->all.now_ns);
    servers_found(&w->asker, &w->all, &w->seed, SERVERS);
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

static void expect(struct world *w, const char *request, const char *body, const char *wanted)
{
    char subject[256];
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    servers_expect(&w->asker, subject, NULL, body, wanted);
}

static struct rb_js_stream *replica(struct world *w, uint32_t server, const char *name)
{
    return js_rig_stream(&w->all.server[server].rig, name);
}

static uint32_t replicas(struct world *w, const char *name)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < SERVERS; i++) {
        count += replica(w, i, name) != NULL;
    }
    return count;
}

/* Publishes one message after the other, each until it is acknowledged, for at least `ms`. */
static uint32_t publish_for(struct world *w, uint32_t first, uint32_t ms)
{
    char id[40], wanted[40];
    uint64_t until_ns = w->all.now_ns + ms * SERVERS_MS;
    for (; w->all.now_ns < until_ns; first++) {
        uint32_t answers = 0;
        uint64_t begin_ns = w->all.now_ns;
        (void)snprintf(id, sizeof(id), "Nats-Msg-Id: %u\r\n", first);
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u", first);
        for (uint32_t i = 0; i < 100 && answers == 0; i++) {
            answers = servers_ask(&w->asker, "s", id, "x", 100);
            /* Without a body it is the status 503 of a leader that hands over. */
            bool refused =
                w->asker.answer[0] == '\0' || strstr(w->asker.answer, "\"error\"") != NULL;
            answers = refused ? 0 : answers;
        }
        if (answers != 1 || strstr(w->asker.answer, wanted) == NULL) {
            fail_msg("message %u: %u answers, %s", first, answers, w->asker.answer);
        }
        uint64_t took_ns = w->all.now_ns - begin_ns;
        w->longest_ns = took_ns > w->longest_ns ? took_ns : w->longest_ns;
    }
    return first;
}

static void check_messages(struct world *w, const char *name, uint32_t count)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        struct rb_js_stream *stream = replica(w, i, name);
        struct rb_msgstore_state state;
        if (stream != NULL) {
            rb_msgstore_state(stream->store, &state);
            assert_int_equal(state.messages, count);
            assert_int_equal(state.last_seq, count);
        }
    }
}

/* Consumes message `seq`, which was never delivered before, and acknowledges it. */
static void take_next(struct world *w, uint32_t seq)
{
    char to[24], ack[256];
    expect(w, "CONSUMER.MSG.NEXT.S.C", "{\"batch\":1,\"expires\":1000000000}", "x");
    (void)snprintf(to, sizeof(to), "in.%u", w->asker.inbox);
    const char *reply = js_rig_nth(&w->asker.from->rig, to, 0)->reply;
    (void)snprintf(ack, sizeof(ack), "$JS.ACK.S.C.1.%u.%u.", seq, seq);
    assert_memory_equal(reply, ack, strlen(ack));
    assert_int_equal(servers_ask(&w->asker, reply, NULL, "+ACK", 1000), 1);
}

#define S(replicas) "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":" #replicas "}"

/* Clients publish and consume meanwhile; an acknowledged message is not delivered again. */
TEST(scaled)
{
    static const struct {
        const char *config, *wanted;
        uint32_t replicas;
    } steps[] = { { S(3), "\"num_replicas\":3", 3 },
                  { S(1), "\"num_replicas\":1", 1 },
                  { S(2), "\"num_replicas\":2", 2 },
                  { S(3), "\"num_replicas\":3", 3 },
                  { S(1), "\"num_replicas\":1", 1 } };
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", S(1), "\"did_create\":true");
    expect(
        w, "CONSUMER.CREATE.S.C",
        "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\",\"ack_policy\":"
        "\"explicit\"}}",
        "\"name\":\"C\"");
    uint32_t next = publish_for(w, 1, 100), acked = 0;
    for (size_t i = 0; i < sizeof(steps) / sizeof(steps[0]); i++) {
        expect(w, "STREAM.UPDATE.S", steps[i].config, steps[i].wanted);
        next = publish_for(w, next, 3000);
        servers_run_for(&w->all, 200); /* others have heard of the last one */
        assert_int_equal(replicas(w, "S"), steps[i].replicas);
        assert_true(w->longest_ns < 500 * SERVERS_MS);
        check_messages(w, "S", next - 1);
        take_next(w, ++acked);
    }
    expect(w, "STREAM.INFO.S", "", "\"num_replicas\":1");
    expect(w, "STREAM.DELETE.S", "", "\"success\":true");
    servers_run_for(&w->all, 1000);
    assert_int_equal(replicas(w, "S"), 0);
}

#define CONSUMER(replicas)                                                                         \
    "{\"stream_name\":\"S\",\"config\":{\"name\":\"C\",\"durable_name\":\"C\",\"ack_policy\":"     \
    "\"explicit\",\"mem_storage\":true,\"num_replicas\":" #replicas "}}"

/* A consumer is on all servers of its stream, however few replicas it asks for: none of its acknowledgements is
 * forgotten with a server. */
TEST(consumer_replicas)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", S(3), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.C", CONSUMER(4), "\"err_code\":10126");
    expect(w, "CONSUMER.CREATE.S.C", CONSUMER(1), "\"num_replicas\":1");
    expect(w, "CONSUMER.CREATE.S.C", CONSUMER(3), "\"num_replicas\":3");
    uint32_t next = publish_for(w, 1, 100);
    take_next(w, 1);
    struct server *leader = servers_stream_leader(&w->all, "S");
    leader->held = true;
    server_crash(leader, true);
    next = publish_for(w, next, 1000);
    take_next(w, 2);
    server_start(leader);
    servers_run_for(&w->all, 1000);
    expect(w, "STREAM.UPDATE.S", S(1), "\"num_replicas\":1");
    publish_for(w, next, 2000);
    expect(w, "CONSUMER.INFO.S.C", "", "\"num_replicas\":1");
    take_next(w, 3);
}

#define M(replicas)                                                                                \
    "{\"name\":\"S\",\"subjects\":[\"s\"],\"storage\":\"memory\",\"num_replicas\":" #replicas "}"

static void cut_power(struct world *w)
{
    for (uint32_t i = 0; i < SERVERS; i++) {
        w->all.server[i].held = true;
        server_crash(&w->all.server[i], true);
    }
    for (uint32_t i = 0; i < SERVERS; i++) {
        server_start(&w->all.server[i]);
    }
    assert_non_null(servers_lead(&w->all, 20000));
    servers_run_for(&w->all, 2000);
}

/* With several replicas it loses nothing, not even when all servers stop at once; alone it begins anew. */
TEST(in_memory)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", M(3), "\"did_create\":true");
    uint32_t next = publish_for(w, 1, 100);
    cut_power(w);
    next = publish_for(w, next, 100);
    servers_run_for(&w->all, 200);
    check_messages(w, "S", next - 1);
    expect(w, "STREAM.UPDATE.S", M(1), "\"num_replicas\":1");
    next = publish_for(w, next, 2000);
    cut_power(w);
    next = publish_for(w, next, 100);
    assert_int_equal(replicas(w, "S"), 1);
    expect(w, "STREAM.DELETE.S", "", "\"success\":true");
    expect(w, "STREAM.CREATE.S", M(1), "\"did_create\":true");
    publish_for(w, 1, 100);
    cut_power(w);
    publish_for(w, 1, 100);
    assert_int_equal(replicas(w, "S"), 1);
}

#define DURABLE(name)                                                                              \
    "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"" name "\",\"ack_policy\":"             \
    "\"explicit\"}}"

/* The only replica is back empty, with the consumers that it had last. */
TEST(in_memory_keeps_consumers)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", M(1), "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.C", DURABLE("C"), "\"created\"");
    expect(w, "CONSUMER.CREATE.S.D", DURABLE("D"), "\"created\"");
    expect(w, "CONSUMER.CREATE.S.P", DURABLE("P"), "\"created\"");
    expect(w, "CONSUMER.DELETE.S.D", "", "\"success\":true");
    expect(w, "CONSUMER.PAUSE.S.P", "{\"pause_until\":\"2040-01-01T00:00:00Z\"}",
           "\"paused\":true");
    publish_for(w, 1, 200);
    take_next(w, 1);
    for (int round = 0; round < 2; round++) {
        cut_power(w);
        publish_for(w, 1, 10);
        take_next(w, 1);
        expect(w, "CONSUMER.NAMES.S", "", "[\"C\",\"P\"]");
        expect(w, "CONSUMER.INFO.S.P", "", "\"paused\":true");
    }
}

static const struct rb_js_meta_record *record(struct world *w)
{
    struct rb_js_account *account = js_rig_js_account(&w->all.server[0].rig);
    return rb_js_assignment_find(account, RB_S("S"))->doc;
}

/* Starts a server on its disk, in no cluster. */
static struct js_rig *start_alone(struct server *server)
{
    server->held = true;
    server_crash(server, true);
    server->rig.peers = NULL;
    server->rig.feed = NULL;
    js_rig_open(&server->rig);
    return &server->rig;
}

TEST(back_to_one_server)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", S(3), "\"did_create\":true");
    expect(w, "STREAM.CREATE.T", "{\"name\":\"T\",\"num_replicas\":3}", "\"did_create\":true");
    expect(w, "CONSUMER.CREATE.S.C", DURABLE("C"), "\"created\"");
    expect(w, "STREAM.UPDATE.S", S(1), "\"num_replicas\":1");
    uint32_t next = publish_for(w, 1, 2000);
    take_next(w, 1);
    servers_run_for(&w->all, 100);
    struct js_rig *rig = start_alone(servers_stream_leader(&w->all, "S"));
    for (int round = 0; round < 2; round++) {
        char wanted[32];
        (void)snprintf(wanted, sizeof(wanted), "\"seq\":%u}", next++);
        js_rig_expect(rig, "s", NULL, "x", wanted);
        js_rig_expect(rig, "$JS.API.CONSUMER.INFO.S.C", NULL, "",
                      "\"ack_floor\":{\"consumer_seq\":1,");
        js_rig_expect(rig, "$JS.API.STREAM.INFO.T", NULL, "", "\"err_code\":10194");
        js_rig_cut(rig, true);
        js_rig_open(rig);
    }
    js_rig_expect(rig, "$JS.API.STREAM.DELETE.S", NULL, "", "\"success\":true");
    js_rig_close(rig);
}

/* Records keep the configuration with which the first members begin, as long as these may be new. */
TEST(first_configuration)
{
    struct world *w = *state;
    expect(w, "STREAM.CREATE.S", S(3), "\"did_create\":true");
    assert_null(record(w)->first_config);
    for (uint32_t i = 0; i < 2; i++) {
        expect(w, "STREAM.UPDATE.S",
               i == 0 ? "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3,\"max_msgs\":5}"
                      : "{\"name\":\"S\",\"subjects\":[\"s\"],\"num_replicas\":3,\"max_msgs\":6}",
               "\"num_replicas\":3");
        servers_run_for(&w->all, 100);
        assert_int_equal(record(w)->config.max_msgs, 5 + i);
        assert_int_equal(record(w)->first_config->max_msgs, -1);
    }
    expect(w, "STREAM.UPDATE.S", S(1), "\"num_replicas\":1");
    servers_run_for(&w->all, 3000);
    assert_int_equal(record(w)->leaving.count, 0);
    assert_int_equal(record(w)->first.len, 0);
    assert_null(record(w)->first_config);
}

/* One server leads the meta group and the stream, which waits for a new replica. It proposes a deletion that nobody hears of. */
TEST(undecided_deletion_removes_nothing)
{
    struct world *w = *state;
    struct server *leader = servers_leader(&w->all);
    struct server *down = &w->all.server[(leader->number + 1) % SERVERS];
    for (uint32_t i = 0; i < 50 && replica(w, leader->number, "S") == NULL; i++) {
        (void)servers_ask(&w->asker, "$JS.API.STREAM.DELETE.S", NULL, "", 1000);
        expect(w, "STREAM.CREATE.S", S(1), "\"did_create\":true");
    }
    assert_non_null(replica(w, leader->number, "S"));
    uint32_t next = publish_for(w, 1, 100);
    down->paused_until = UINT64_MAX;
    expect(w, "STREAM.UPDATE.S", S(3), "\"num_replicas\":3");
    servers_run_for(&w->all, 100);
    for (uint32_t i = 0; i < SERVERS; i++) {
        w->all.lanes.cut[leader->number][i] = true;
    }
    servers_publish(&w->all, "$JS.API.STREAM.DELETE.S", "in.lost", NULL, "");
    servers_run_for(&w->all, 2000);
    assert_non_null(replica(w, leader->number, "S"));
    check_messages(w, "S", next - 1);
}
