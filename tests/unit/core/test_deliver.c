/* Messages of the server that are routed by one subject and shown with another (rb_account_deliver), and the watch on interest:
 * a node with three shards, and clients on all of them. */
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>

#include "core/account/share.h"
#include "core/deliver/deliver.h"
#include "core/deliver/repeats.h"
#include "core/deliver/service.h"
#include "limit.h"
#include "node_rig.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"
#include "server/system/events.h"
#include "test.h"
#include "transport/pipe/pipe.h"

#define CLIENTS 6
#define ACCOUNTS                                                                                   \
    "authorization { " LIMIT_TIMEOUT " }\n"                                                        \
    "accounts { A { users: [{user: a, password: a}], exports: [{stream: \"to.>\"},"                \
    " {service: \"ask\", response: Stream}] }\n"                                                   \
    " B { users: [{user: b, password: b}], imports: ["                                             \
    "{stream: {account: A, subject: \"to.>\"}, prefix: \"from\"},"                                 \
    " {service: {account: A, subject: \"ask\"}}] } }"

struct fixture {
    struct rb_config config;
    struct rb_log log;
    struct rb_node *node;
    struct rb_pipe *pipes[CLIENTS];
};

static void say(struct rb_pipe *pipe, const char *text)
{
    assert_int_equal(rb_pipe_write(pipe, text, strlen(text), LIMIT_NS, NULL), RB_OK);
}

/* Everything that comes until `text` has, in `seen`. */
static void hear(struct rb_pipe *pipe, const char *text, char *seen, size_t cap)
{
    size_t len = 0, wanted = strlen(text), got;
    while (len + 1 < cap) {
        assert_int_equal(rb_pipe_read(pipe, seen + len, 1, LIMIT_NS, &got), RB_OK);
        assert_int_equal(got, 1);
        len++;
        if (len >= wanted && memcmp(seen + len - wanted, text, wanted) == 0) {
            seen[len] = '\0';
            return;
        }
    }
    fail_msg("\"%s\" did not come", text);
}

static void expect(struct rb_pipe *pipe, const char *text)
{
    char seen[16384];
    hear(pipe, text, seen, sizeof(seen));
    if (strcmp(seen, text) != 0) {
        fail_msg("expected \"%s\", there is \"%s\"", text, seen);
    }
}

/* Reads `wanted` bytes, which may include a PING of the server. */
static void take(struct rb_pipe *pipe, size_t wanted, char *seen, size_t cap)
{
    for (size_t got; wanted > 0; wanted -= got < wanted ? got : wanted) {
        assert_int_equal(rb_pipe_read(pipe, seen, cap, LIMIT_NS, &got), RB_OK);
        assert_in_range(got, 1, wanted + strlen("PING\r\n"));
    }
}

static void login(struct rb_pipe *pipe, const char *user)
{
    char text[256], seen[16384];
    hear(pipe, " \r\n", seen, sizeof(seen)); /* INFO */
    (void)snprintf(text, sizeof(text),
                   "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true,"
                   "\"user\":\"%s\",\"pass\":\"%s\"}\r\nPING\r\n",
                   user, user);
    say(pipe, text);
    expect(pipe, "PONG\r\n");
}

/* What the client asked for before is in force on its shard. */
static void settle(struct rb_pipe *pipe)
{
    say(pipe, "PING\r\n");
    expect(pipe, "PONG\r\n");
}

static void nothing(void *shard, void *arg)
{
}

/* What any shard has told the others by now, they know. */
static void settle_shards(struct fixture *f)
{
    for (uint32_t round = 0; round < 2; round++) {
        for (uint32_t i = 0; i < f->config.shards; i++) {
            assert_int_equal(rb_node_ask(f->node, i, nothing, NULL, NULL, LIMIT_NS), RB_OK);
        }
    }
}

static int setup(void **state)
{
    static struct fixture f;
    char error[RB_CONFIG_ERROR_MAX];
    f = (struct fixture){ .log = { .fd = -1 } };
    rb_config_defaults(&f.config);
    if (rb_config_load_text(&f.config, "test", RB_S(ACCOUNTS), error) != RB_OK) {
        fail_msg("%s", error);
    }
    (void)snprintf(f.config.host, sizeof(f.config.host), "127.0.0.1");
    f.config.port = -1;
    f.config.shards = 3;
    struct rb_node_options options = {
        .config = &f.config, .log = &f.log, .system = &rb_system_account, .in_process = true
    };
    assert_int_equal(node_rig_start(&options, &f.node, error), RB_OK);
    for (int i = 0; i < CLIENTS; i++) {
        assert_int_equal(rb_node_connect(f.node, &f.pipes[i]), RB_OK);
        login(f.pipes[i], "a");
    }
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    for (int i = 0; i < CLIENTS; i++) {
        rb_pipe_close(f->pipes[i]);
    }
    rb_node_stop(f->node);
    rb_config_deinit(&f->config);
    return 0;
}

TEST_FIXTURE(setup, teardown);

struct order {
    const char *to, *subject, *reply, *payload;
    uint32_t header_len;
    bool delivered;
};

static void deliver_here(void *shard, void *arg)
{
    struct order *order = arg;
    struct rb_account *account = rb_account_find(rb_shard_core(shard), RB_S("A"));
    assert_non_null(account);
    order->delivered = rb_account_deliver(
        account, rb_slice_text(order->to), rb_slice_text(order->subject),
        rb_slice_text(order->reply), order->header_len, rb_slice_text(order->payload), 0);
}

static bool deliver(struct fixture *f, uint32_t shard, struct order order)
{
    assert_int_equal(rb_node_ask(f->node, shard, deliver_here, &order, NULL, LIMIT_NS), RB_OK);
    return order.delivered;
}

/* Plain subscribers on all shards see the other subject, whichever shard it comes from. */
TEST(shown_on_every_shard)
{
    struct fixture *f = *state;
    for (int i = 0; i < CLIENTS; i++) {
        say(f->pipes[i], "SUB to.> 7\r\n");
        settle(f->pipes[i]);
    }
    settle_shards(f);
    for (uint32_t shard = 0; shard < f->config.shards; shard++) {
        struct order order = { "to.me", "orders.new", "ack", "NATS/1.0\r\n\r\nbody", 12, false };
        assert_true(deliver(f, shard, order));
        order = (struct order){ "to.me", "", "", "plain", 0, false };
        assert_true(deliver(f, shard, order)); /* nothing else to show: the subject itself */
        for (int i = 0; i < CLIENTS; i++) {
            expect(f->pipes[i], "HMSG orders.new 7 ack 12 16\r\nNATS/1.0\r\n\r\nbody\r\n"
                                "MSG to.me 7 5\r\nplain\r\n");
        }
    }
    /* Who subscribes to what is shown gets nothing. */
    say(f->pipes[0], "UNSUB 7\r\nSUB orders.new 8\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_true(deliver(f, 0, (struct order){ "to.me", "orders.new", "", "x", 0, false }));
    settle_shards(f);
    settle(f->pipes[0]);
    assert_false(deliver(f, 0, (struct order){ "nobody", "orders.new", "", "x", 0, false }));
}

/* A subject longer than the line that is kept on the stack, and a payload that is handed over between shards. */
TEST(long_ones)
{
    struct fixture *f = *state;
    static char subject[2001], payload[20001], wanted[24000];
    memset(subject, 's', sizeof(subject) - 1);
    memset(payload, 'p', sizeof(payload) - 1);
    for (int i = 0; i < CLIENTS; i++) {
        say(f->pipes[i], "SUB to 1\r\n");
        settle(f->pipes[i]);
    }
    settle_shards(f);
    (void)snprintf(wanted, sizeof(wanted), "MSG %s 1 back 20000\r\n", subject);
    assert_true(deliver(f, 1, (struct order){ "to", subject, "back", payload, 0, false }));
    for (int i = 0; i < CLIENTS; i++) {
        char seen[24000];
        expect(f->pipes[i], wanted);
        hear(f->pipes[i], "\r\n", seen, sizeof(seen));
        assert_int_equal(strlen(seen), 20002);
    }
}

/* One member of the group, wherever it is. */
TEST(queue_members)
{
    struct fixture *f = *state;
    int counts[CLIENTS] = { 0 }, sum = 0;
    for (int i = 0; i < CLIENTS; i++) {
        say(f->pipes[i], "SUB to workers 1\r\n");
        settle(f->pipes[i]);
    }
    settle_shards(f);
    enum { MESSAGES = 60 };
    for (uint32_t i = 0; i < MESSAGES; i++) {
        assert_true(deliver(f, i % 3, (struct order){ "to", "shown", "", "x", 0, false }));
    }
    settle_shards(f);
    for (int i = 0; i < CLIENTS; i++) {
        char seen[16384];
        say(f->pipes[i], "PING\r\n");
        hear(f->pipes[i], "PONG\r\n", seen, sizeof(seen));
        for (const char *at = seen; (at = strstr(at, "MSG shown 1 1\r\nx\r\n")) != NULL; at++) {
            counts[i]++;
        }
        sum += counts[i];
    }
    assert_int_equal(sum, MESSAGES);
}

/* An importer is shown the same as everybody; so is one who asked through a service import. */
TEST(across_imports)
{
    struct fixture *f = *state;
    struct rb_pipe *importer;
    char seen[1024], reply[64];
    assert_int_equal(rb_node_connect(f->node, &importer), RB_OK);
    login(importer, "b");
    say(importer, "SUB from.to.> 3\r\nSUB in 4\r\n");
    settle(importer);
    settle_shards(f);
    assert_true(deliver(f, 0, (struct order){ "to.me", "orders.new", "ack", "x", 0, false }));
    expect(importer, "MSG orders.new 3 ack 1\r\nx\r\n");
    assert_true(deliver(f, 0, (struct order){ "to.me", "", "", "x", 0, false }));
    expect(importer, "MSG from.to.me 3 1\r\nx\r\n");
    say(f->pipes[0], "SUB ask 1\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    say(importer, "PUB ask in 1\r\n?\r\n");
    hear(f->pipes[0], "?\r\n", seen, sizeof(seen));
    assert_int_equal(sscanf(seen, "HMSG ask 1 %63s", reply), 1);
    for (uint32_t shard = 0; shard < f->config.shards; shard++) {
        assert_true(deliver(f, shard, (struct order){ reply, "orders.new", "", "x", 0, false }));
        expect(importer, "MSG orders.new 4 1\r\nx\r\n");
    }
    rb_pipe_close(importer);
}

/* How many shards would send an answer there: 3, or 2 when the one that awaits it knows that nobody listens. */
struct wanted {
    const char *reply;
    int count;
};

static void ask_wanted(void *shard, void *arg)
{
    struct wanted *wanted = arg;
    wanted->count += rb_service_wanted(rb_account_find(rb_shard_core(shard), RB_S("A")),
                                       rb_slice_text(wanted->reply));
}

static int wanted_by(struct fixture *f, const char *reply)
{
    struct wanted wanted = { .reply = reply };
    settle_shards(f);
    for (uint32_t i = 0; i < f->config.shards; i++) {
        assert_int_equal(rb_node_ask(f->node, i, ask_wanted, &wanted, NULL, LIMIT_NS), RB_OK);
    }
    return wanted.count;
}

/* Who asked through an import and does not listen any more: the shard that waits for the answer can tell. */
TEST(answers_that_nobody_wants)
{
    struct fixture *f = *state;
    struct rb_pipe *importer;
    char seen[1024], reply[64];
    assert_int_equal(rb_node_connect(f->node, &importer), RB_OK);
    login(importer, "b");
    say(f->pipes[0], "SUB ask 1\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    say(importer, "SUB in 4\r\nPUB ask in 1\r\n?\r\n");
    hear(f->pipes[0], "?\r\n", seen, sizeof(seen));
    assert_int_equal(sscanf(seen, "HMSG ask 1 %63s", reply), 1);
    assert_int_equal(wanted_by(f, reply), 3);
    say(importer, "UNSUB 4\r\n");
    settle(importer);
    assert_int_equal(wanted_by(f, reply), 2);
    say(importer, "SUB in 5\r\n");
    settle(importer);
    assert_int_equal(wanted_by(f, reply), 3);
    assert_true(deliver(f, 0, (struct order){ reply, "", "", "", 0, false })); /* the last one */
    settle(f->pipes[0]);
    assert_int_equal(wanted_by(f, reply), 2);
    assert_int_equal(wanted_by(f, "in"), 3);
    rb_pipe_close(importer);
}

/* The watch */

static _Atomic int seen_count;

static void saw(void *ctx, struct rb_account *account, struct rb_slice subject)
{
    if (rb_slice_equal(subject, RB_S("watched.it"))) {
        atomic_fetch_add(&seen_count, 1);
    }
}

static void watch_here(void *shard, void *arg)
{
    struct rb_core *core = rb_shard_core(shard);
    core->hooks.interest = saw;
    struct rb_account *account = rb_account_find(core, RB_S("A"));
    if (*(bool *)arg) {
        assert_int_equal(rb_account_watch(account, RB_S("watched.it")), RB_OK);
    } else {
        rb_account_unwatch(account, RB_S("watched.it"));
    }
}

TEST(interest_is_watched)
{
    struct fixture *f = *state;
    bool on = true;
    for (uint32_t i = 0; i < f->config.shards; i++) {
        assert_int_equal(rb_node_ask(f->node, i, watch_here, &on, NULL, LIMIT_NS), RB_OK);
    }
    atomic_store(&seen_count, 0);
    say(f->pipes[0], "SUB watched.it 1\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(atomic_load(&seen_count), 3); /* here and on the two others */
    say(f->pipes[0], "SUB watched.it 2\r\nSUB other 3\r\nUNSUB 2\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(atomic_load(&seen_count), 3); /* the first one is still there */
    say(f->pipes[0], "UNSUB 1\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(atomic_load(&seen_count), 6);
    say(f->pipes[0], "SUB watched.it group 4\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(atomic_load(&seen_count), 9);
    on = false;
    for (uint32_t i = 0; i < f->config.shards; i++) {
        assert_int_equal(rb_node_ask(f->node, i, watch_here, &on, NULL, LIMIT_NS), RB_OK);
    }
    say(f->pipes[0], "UNSUB 4\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(atomic_load(&seen_count), 9);
}

/* Looks at a shard in each of its turns. */
struct watch {
    struct rb_task task;
    uint64_t subs, most_gone; /* most: in one turn */
    uint64_t sent, most_sent; /* bytes */
    uint64_t msgs, most_msgs;
    _Atomic bool end, ended;
};

static void look(struct rb_shard *shard, struct rb_task *task)
{
    struct watch *watch = (struct watch *)task;
    uint64_t subs = rb_counter_get(&rb_shard_stats(shard)->subs);
    if (watch->subs > subs && watch->subs - subs > watch->most_gone) {
        watch->most_gone = watch->subs - subs;
    }
    watch->subs = subs;
    uint64_t sent = rb_counter_get(&rb_shard_stats(shard)->pending_bytes.sum);
    if (watch->sent > 0 && sent - watch->sent > watch->most_sent) {
        watch->most_sent = sent - watch->sent;
    }
    watch->sent = sent;
    uint64_t msgs = rb_counter_get(&rb_shard_stats(shard)->out_msgs);
    if (watch->msgs > 0 && msgs - watch->msgs > watch->most_msgs) {
        watch->most_msgs = msgs - watch->msgs;
    }
    watch->msgs = msgs;
    if (atomic_load(&watch->end)) {
        atomic_store(&watch->ended, true);
    } else {
        assert_true(rb_shard_post(shard, task));
    }
}

static void begin_watch(void *shard, void *arg)
{
    struct watch *watch = arg;
    watch->task.run = look;
    assert_true(rb_shard_post(shard, &watch->task));
}

static void count_wanted(void *shard, void *arg)
{
    struct rb_account *account = rb_account_find(rb_shard_core(shard), RB_S("A"));
    *(uint32_t *)arg += rb_account_wanted(account, RB_S("many.77"));
}

static uint32_t shards_that_want(struct fixture *f)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < f->config.shards; i++) {
        assert_int_equal(rb_node_ask(f->node, i, count_wanted, &count, NULL, LIMIT_NS), RB_OK);
    }
    return count;
}

/* Has a client with many subscriptions, and `end` makes them go: over many turns, and in the end everywhere. */
static void watch_many_go(struct fixture *f, void (*end)(struct fixture *f, struct rb_pipe *pipe))
{
    enum { SUBS = 100000 };
    struct watch watches[3] = { 0 };
    struct rb_pipe *pipe;
    assert_int_equal(rb_node_connect(f->node, &pipe), RB_OK);
    login(pipe, "a");
    for (uint32_t i = 0; i < SUBS;) {
        char text[32 * 100];
        size_t len = 0;
        for (uint32_t next = i + 100; i < next; i++) {
            len += (size_t)snprintf(text + len, sizeof(text) - len, "SUB many.%u %u\r\n", i, i);
        }
        say(pipe, text);
    }
    settle(pipe);
    settle_shards(f);
    assert_int_equal(shards_that_want(f), 3);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(rb_node_ask(f->node, i, begin_watch, &watches[i], NULL, LIMIT_NS), RB_OK);
    }
    end(f, pipe);
    while (shards_that_want(f) > 0) {
    }
    settle_shards(f);
    uint64_t most_gone = 0;
    for (uint32_t i = 0; i < 3; i++) {
        atomic_store(&watches[i].end, true);
        while (!atomic_load(&watches[i].ended)) {
        }
        most_gone += watches[i].most_gone;
    }
    assert_in_range(most_gone, 1, SUBS / 4);
}

static void leave(struct fixture *f, struct rb_pipe *pipe)
{
    rb_pipe_close(pipe);
}

TEST(many_subscriptions_go_by_and_by)
{
    watch_many_go(*state, leave);
}

static void forbid(struct fixture *f, struct rb_pipe *pipe)
{
    static const char text[] = "authorization { " LIMIT_TIMEOUT " }\n"
                               "accounts { A { users: [{user: a, password: a, permissions: "
                               "{subscribe: {deny: \"many.>\"}}}] } }";
    char error[RB_CONFIG_ERROR_MAX];
    struct rb_config config;
    rb_config_defaults(&config);
    assert_int_equal(rb_config_load_text(&config, "test", rb_slice_text(text), error), RB_OK);
    (void)snprintf(config.host, sizeof(config.host), "127.0.0.1");
    config.port = -1;
    config.shards = f->config.shards;
    if (rb_node_reload(f->node, &config, error) != RB_OK) {
        fail_msg("%s", error);
    }
    rb_config_deinit(&config);
    static char seen[1 << 20];
    for (size_t got = 1; got > 0 && shards_that_want(f) > 0;) { /* it is told of each */
        assert_int_equal(rb_pipe_read(pipe, seen, sizeof(seen), LIMIT_NS, &got), RB_OK);
    }
    rb_pipe_close(pipe);
}

TEST(forbidden_subscriptions_go_by_and_by)
{
    watch_many_go(*state, forbid);
}

/* A large message to many clients leaves over several turns, so that others are answered meanwhile. */
TEST(much_output_takes_turns)
{
    enum { RECEIVERS = 36, BYTES = 1000000 };
    struct fixture *f = *state;
    static struct watch watches[3];
    static char payload[BYTES + 1], seen[BYTES + 2];
    struct rb_pipe *pipes[RECEIVERS];
    for (uint32_t i = 0; i < RECEIVERS; i++) {
        assert_int_equal(rb_node_connect(f->node, &pipes[i]), RB_OK);
        login(pipes[i], "a");
        say(pipes[i], "SUB large 1\r\n");
        settle(pipes[i]);
    }
    settle_shards(f);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(rb_node_ask(f->node, i, begin_watch, &watches[i], NULL, LIMIT_NS), RB_OK);
    }
    settle_shards(f);
    memset(payload, 'p', BYTES);
    assert_true(deliver(f, 0, (struct order){ "large", "", "", payload, 0, false }));
    for (uint32_t i = 0; i < RECEIVERS; i++) {
        expect(pipes[i], "MSG large 1 1000000\r\n");
        for (size_t len = 0, got; len < sizeof(seen); len += got) {
            assert_int_equal(rb_pipe_read(pipes[i], seen + len, sizeof(seen) - len, LIMIT_NS, &got),
                             RB_OK);
            assert_true(got > 0);
        }
        assert_memory_equal(seen, payload, BYTES);
        rb_pipe_close(pipes[i]);
    }
    for (uint32_t i = 0; i < 3; i++) {
        atomic_store(&watches[i].end, true);
        while (!atomic_load(&watches[i].ended)) {
        }
        assert_in_range(watches[i].most_sent, BYTES, 6 * BYTES);
    }
}

/* The most messages to clients in one turn of a shard. */
static uint64_t end_watches(struct watch watches[3])
{
    uint64_t most = 0;
    for (uint32_t i = 0; i < 3; i++) {
        atomic_store(&watches[i].end, true);
        while (!atomic_load(&watches[i].ended)) {
        }
        most = watches[i].most_msgs > most ? watches[i].most_msgs : most;
    }
    return most;
}

/* Many messages to many subscriptions, sent at once: the publisher is read over several turns. */
TEST(many_deliveries_take_turns)
{
    enum { SUBS = 1000, MESSAGES = 500 };
    struct fixture *f = *state;
    struct watch watches[3] = { 0 };
    static char text[SUBS * 32], seen[1 << 20];
    struct rb_pipe *pipe = f->pipes[0];
    size_t len = 0;
    for (uint32_t i = 0; i < SUBS; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "SUB many %03u\r\n", i);
    }
    say(pipe, text);
    settle(pipe);
    say(pipe, "PUB many 1\r\na\r\n"); /* counters that are 0 are not compared */
    say(pipe, "PING\r\n");
    hear(pipe, "PONG\r\n", seen, sizeof(seen));
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(rb_node_ask(f->node, i, begin_watch, &watches[i], NULL, LIMIT_NS), RB_OK);
    }
    len = 0;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "PUB many 1\r\na\r\n");
    }
    say(pipe, text);
    size_t wanted = (size_t)SUBS * MESSAGES * strlen("MSG many 000 1\r\na\r\n");
    take(pipe, wanted, seen, sizeof(seen));
    assert_in_range(end_watches(watches), SUBS, 100 * SUBS);
}

/* What the receivers of a fan-out share is sent while it is in the cache: the publisher waits before there is more. */
TEST(fan_outs_take_turns)
{
    enum { SUBS = 4, MESSAGES = 8000, BYTES = 300 };
    struct fixture *f = *state;
    struct watch watches[3] = { 0 };
    static char text[MESSAGES * (BYTES + 32)], seen[1 << 20];
    struct rb_pipe *pipe = f->pipes[0];
    say(pipe, "SUB fan 1\r\nSUB fan 2\r\nSUB fan 3\r\nSUB fan 4\r\n");
    say(pipe, "PUB fan 1\r\na\r\nPING\r\n"); /* counters that are 0 are not compared */
    hear(pipe, "PONG\r\n", seen, sizeof(seen));
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(rb_node_ask(f->node, i, begin_watch, &watches[i], NULL, LIMIT_NS), RB_OK);
    }
    size_t len = 0;
    for (uint32_t i = 0; i < MESSAGES; i++) {
        len += (size_t)snprintf(text + len, sizeof(text) - len, "PUB fan %d\r\n%0*u\r\n", BYTES,
                                BYTES, i);
    }
    say(pipe, text);
    size_t wanted = (size_t)SUBS * MESSAGES * (strlen("MSG fan 1 300\r\n\r\n") + BYTES);
    take(pipe, wanted, seen, sizeof(seen));
    assert_in_range(end_watches(watches), SUBS, 512 * 1024 / BYTES + SUBS);
}

/* What was sent to other servers. */
struct far {
    uint8_t flags;
    uint64_t peers[4];
    uint32_t queue_count[4];
    const struct rb_buf *buf[4];
    uint32_t count;
};

static bool send_far(void *ctx, uint64_t peers, struct rb_account *account,
                     const struct rb_msg *msg, struct rb_slice origin,
                     const struct rb_slice *queues, uint32_t queue_count)
{
    struct far *far = ctx;
    far->flags = msg->flags;
    assert_true(far->count < 4);
    far->peers[far->count] = peers;
    far->queue_count[far->count] = queue_count;
    far->buf[far->count++] = msg->buf;
    return true;
}

static void set_remote(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                       uint32_t dest, uint32_t weight)
{
    rb_account_remote(account, &(struct rb_interest_key){ .subject = subject, .queue = queue },
                      dest, weight);
}

static void deliver_far(void *shard, void *arg)
{
    static char payload[20001];
    struct rb_core *core = rb_shard_core(shard);
    struct rb_account *account = rb_account_find(core, RB_S("A"));
    memset(payload, 'p', sizeof(payload) - 1);
    for (uint32_t peer = 0; peer < 4; peer++) {
        set_remote(account, RB_S("far"), RB_S(""), RB_DEST_PEERS + peer, 1);
    }
    set_remote(account, RB_S("far"), RB_S("workers"), RB_DEST_PEERS + 1, 1);
    core->cluster = (struct rb_core_cluster){ .live = 7, .msg = send_far, .ctx = arg };
    assert_true(
        rb_account_deliver(account, RB_S("far"), RB_S(""), RB_S(""), 0, rb_slice_text(payload), 0));
    core->cluster = (struct rb_core_cluster){ 0 };
}

/* Other servers get the same at once, but for the one that is to choose a member of a queue group. One that is gone gets nothing, and all refer
 * to one copy of a large payload. */
TEST(peers_share)
{
    struct fixture *f = *state;
    struct far far = { 0 };
    assert_int_equal(rb_node_ask(f->node, 0, deliver_far, &far, NULL, LIMIT_NS), RB_OK);
    assert_int_equal(far.count, 2);
    assert_int_equal(far.peers[0], 5);
    assert_int_equal(far.queue_count[0], 0);
    assert_int_equal(far.peers[1], 2);
    assert_int_equal(far.queue_count[1], 1);
    assert_non_null(far.buf[0]);
    assert_ptr_equal(far.buf[0], far.buf[1]);
}

/* Peer 0 has a subscriber, and peer 1 gives a stream's lead away. */
static void request_during_handover(void *shard, void *arg)
{
    struct far *far = arg;
    struct rb_core *core = rb_shard_core(shard);
    struct rb_account *account = rb_account_find(core, RB_S("A"));
    set_remote(account, RB_S("s"), RB_S(""), RB_DEST_PEERS, 1);
    set_remote(account, RB_S("s"), RB_S("_rb_lead_1_"), RB_DEST_PEERS + 1, 1);
    set_remote(account, RB_S("s"), RB_REFUSING_QUEUE, RB_DEST_PEERS + 1, 1);
    set_remote(account, RB_S("s"), RB_S("_rb_lead_2_"), RB_DEST_PEERS + 2, 1);
    for (uint32_t step = 0; step < 4; step++) {
        uint64_t later_ns = step == 1 ? RB_REFUSING_NS : 0;
        set_remote(account, RB_S("s"), RB_LEADING_QUEUE, RB_DEST_PEERS + 2, step >= 2);
        set_remote(account, RB_S("s"), RB_LEADING_QUEUE, RB_DEST_PEERS + 1, step == 3);
        core->cluster = (struct rb_core_cluster){ .live = 7, .msg = send_far, .ctx = &far[step] };
        core->now_ns += later_ns;
        (void)rb_account_request(account, RB_S("s"), RB_S("inbox"), 0, RB_S(""));
        core->now_ns -= later_ns;
    }
    core->cluster = (struct rb_core_cluster){ 0 };
}

TEST(refused_while_a_lead_moves)
{
    struct fixture *f = *state;
    struct far far[4] = { 0 };
    say(f->pipes[0], "SUB inbox 1\r\n");
    settle(f->pipes[0]);
    settle_shards(f);
    assert_int_equal(rb_node_ask(f->node, 0, request_during_handover, far, NULL, LIMIT_NS), RB_OK);
    assert_true(far[0].count == 1 && far[0].peers[0] == 1 && far[0].flags == RB_MSG_REFUSED);
    expect(f->pipes[0], "HMSG inbox 1 16 16\r\nNATS/1.0 503\r\n\r\n\r\n");
    assert_true(far[1].count == 2 && far[1].peers[1] == 2 &&
                far[1].flags == 0); /* the leader hangs */
    assert_true(far[2].count == 2 && far[2].peers[1] == 4 && far[2].queue_count[1] == 1 &&
                far[2].flags == RB_MSG_NEW_LEADER);
    assert_true(far[3].count == 3 && far[3].flags == (RB_MSG_NEW_LEADER | RB_MSG_CONTESTED));
    say(f->pipes[0], "SUB s _rb_lead_2_ 2\r\n");
    expect(
        f->pipes[0],
        "-ERR 'Permissions Violation for Subscription to \"s\" using queue \"_rb_lead_2_\"'\r\n");
    say(f->pipes[0], "SUB s _rb_refusing_ 2\r\n");
    expect(
        f->pipes[0],
        "-ERR 'Permissions Violation for Subscription to \"s\" using queue \"_rb_refusing_\"'\r\n");
}

static void pass_unmarked(struct rb_pipe *pipe, const char *reply, char body)
{
    char text[64];
    (void)snprintf(text, sizeof(text), "PUB s %s 1\r\n%c\r\n", reply, body);
    say(pipe, text);
    (void)snprintf(text, sizeof(text), "MSG s 1 %s 1\r\n%c\r\n", reply, body);
    expect(pipe, text);
}

static void pass_marked(struct rb_pipe *pipe, const char *reply, char body)
{
    char text[128];
    (void)snprintf(text, sizeof(text), "PUB s %s 1\r\n%c\r\n", reply, body);
    say(pipe, text);
    (void)snprintf(
        text, sizeof(text),
        "HMSG s 1 %s 52 53\r\nNATS/1.0\r\nNats-Expected-Stream: none (overtaken)\r\n\r\n%c\r\n",
        reply, body);
    expect(pipe, text);
}

/* Only the repeat of a refused request is marked: behind a later one of its inbox, or with that one's body. */
TEST(overtaken_repeat_is_marked)
{
    struct rb_pipe *pipe = ((struct fixture *)*state)->pipes[0];
    say(pipe, "PUB s in.1 1\r\na\r\nPUB s in.2 1\r\nb\r\nPUB s in.3 1\r\nc\r\nPUB s in.4 1\r\nd\r\n"
              "PUB t in.5 1\r\ne\r\nPUB s in.6 1\r\nf\r\nPUB s only 1\r\nx\r\nSUB s 1\r\n");
    pass_unmarked(pipe, "only", 'y');
    pass_unmarked(pipe, "in.1", 'a');
    pass_marked(pipe, "in.2", 'f');
    pass_unmarked(pipe, "in.3", 'c');
    pass_unmarked(pipe, "in.6", 'f');
    pass_marked(pipe, "in.4", 'd');
    pass_unmarked(pipe, "in.4", 'd');
    pass_unmarked(pipe, "in.5", 'e');
}

static bool is_refused_aloud(struct rb_conn *link, const struct rb_account *account, int number)
{
    char reply[32];
    (void)snprintf(reply, sizeof(reply), "in.%d", number);
    struct rb_msg msg = { .subject = RB_S("s"), .reply = rb_slice_text(reply) };
    struct rb_attempt attempt = { .conn = link, .account = account, .msg = &msg };
    assert_true(rb_repeats_begin(&attempt));
    const bool aloud = rb_repeats_refuse(link->core, &msg);
    assert_false(rb_repeats_end(&attempt, false));
    return aloud;
}

/* A link's publishers cannot disturb each other, and "no responders" needs a record of the request. */
TEST_WITH(refusals_of_a_link_last, NULL, NULL)
{
    static struct rb_deliver_room room;
    static struct rb_core core = { .deliver_room = &room };
    static struct rb_budget budget = { .limit_bytes = 1 };
    static const struct rb_account own = { .id = 1 }, other = { .id = 2 };
    struct rb_conn link = { .core = &core };
    const struct rb_msg first = { .subject = RB_S("s"), .reply = RB_S("in.0") };
    const struct rb_msg later = { .subject = RB_S("s"), .reply = RB_S("in.later") };
    core.budget = &budget;
    assert_false(is_refused_aloud(&link, &own, 0));
    budget.limit_bytes = 1u << 30;
    assert_true(is_refused_aloud(&link, &own, 0));
    rb_refusals_pass(&link, &other, &later);
    assert_false(rb_refusals_is_overtaken(&link, &own, &first));
    int aloud = 0;
    for (int i = 0; i < 10000; i++) {
        aloud += is_refused_aloud(&link, &other, i);
    }
    assert_in_range(aloud, 8000, 8192);
    rb_refusals_pass(&link, &own, &later);
    assert_true(rb_refusals_is_overtaken(&link, &own, &first));
    core.now_ns += UINT64_C(5000000000);
    assert_true(is_refused_aloud(&link, &other, 0));
    rb_refusals_drop(&link);
    assert_int_equal(budget.used_bytes, 0);
}

/* Neither a thin line nor other refusals make the server forget a chunk. */
TEST_WITH(refused_chunks_last, NULL, NULL)
{
    static struct rb_budget budget = { .limit_bytes = 1u << 30 };
    static struct rb_core core = { .budget = &budget };
    static const struct rb_account account = { .id = 1 };
    struct rb_conn conn = { .core = &core };
    struct rb_msg chunk = { .subject = RB_S("$O.f.C.x"),
                            .reply = RB_S("put.0"),
                            .payload = RB_S("a") };
    assert_true(rb_refusals_add(&conn, &account, &chunk));
    for (int i = 0; i < 10000; i++) {
        char reply[32];
        (void)snprintf(reply, sizeof(reply), "in.%d", i);
        const struct rb_msg other = { .subject = RB_S("s"), .reply = rb_slice_text(reply) };
        assert_true(rb_refusals_add(&conn, &account, &other));
    }
    const struct rb_msg next = { .subject = chunk.subject, .reply = RB_S("put.1") };
    assert_false(rb_refusals_add(&conn, &account, &next));
    core.now_ns += UINT64_C(600000000000);
    assert_true(rb_refusals_add(&conn, &account, &next));
    chunk.payload = RB_S("b");
    assert_true(rb_refusals_is_overtaken(&conn, &account, &chunk));
    rb_refusals_drop(&conn);
    assert_int_equal(budget.used_bytes, 0);
}
