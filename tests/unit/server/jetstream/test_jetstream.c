/* JetStream in a whole server: what is acknowledged is there after a restart, whatever the number of shards; who may use it; what the
 * system account and the monitor's documents say. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "limit.h"
#include "ringbus/ringbus.h"
#include "test.h"
#include "wire_client.h"

#define BASE                                                                                       \
    "authorization { " LIMIT_TIMEOUT " }, balance_shards: false\n"                                 \
    "host: 127.0.0.1, port: -1, server_name: one\njetstream {max_mem: 1048576, max_file: "         \
    "33554432}\n"
#define ACCOUNTS                                                                                   \
    "accounts { $SYS { users: [{user: s, password: s}] }\n"                                        \
    " A { jetstream: enabled, users: [{user: a, password: a}] }\n"                                 \
    " B { jetstream: {max_streams: %d}, users: [{user: b, password: b}] }\n"                       \
    " N { users: [{user: n, password: n}] } }\n"

struct fixture {
    char directory[64];
    struct rb_server *server;
};

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    (void)snprintf(f->directory, sizeof(f->directory), "/tmp/ringbus-test-XXXXXX");
    assert_non_null(mkdtemp(f->directory));
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    char command[128];
    rb_server_stop(f->server);
    (void)snprintf(command, sizeof(command), "rm -rf %s", f->directory);
    assert_int_equal(system(command), 0);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static const char *text_with(int b_streams, char out[2048])
{
    (void)snprintf(out, 2048, BASE ACCOUNTS, b_streams);
    return out;
}

static void start_text(struct fixture *f, uint32_t shards, const char *text)
{
    char error[512] = "";
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = text;
    options.shards = shards;
    options.store_dir = f->directory;
    options.start_timeout_ns = LIMIT_NS;
    f->server = rb_server_start(&options, error, sizeof(error));
    if (f->server == NULL) {
        fail_msg("start: %s", error);
    }
}

static void start(struct fixture *f, uint32_t shards, const char *transport)
{
    char accounts[2048], text[4096];
    (void)snprintf(text, sizeof(text), "%stransport: %s\n", text_with(1, accounts), transport);
    start_text(f, shards, text);
}

static void stop(struct fixture *f)
{
    rb_server_stop(f->server);
    f->server = NULL;
}

static struct wire_client *login(struct fixture *f, const char *user)
{
    struct wire_client *c = wire_client_dial(rb_server_port(f->server), user, user, "");
    wire_client_say(c, "SUB in.* 1\r\n");
    wire_client_expect(c, "PONG\r\n", NULL);
    return c;
}

/* The whole answer, and before it its protocol line. */
static const char *ask(struct wire_client *c, const char *subject, const char *body)
{
    static char answer[WIRE_CLIENT_TEXT_MAX];
    char text[1024], inbox[32];
    (void)snprintf(inbox, sizeof(inbox), "in.%u", c->next_inbox++);
    (void)snprintf(text, sizeof(text), "PUB %s %s %zu\r\n%s\r\n", subject, inbox, strlen(body),
                   body);
    wire_client_say(c, text);
    wire_client_expect(c, inbox, NULL);
    wire_client_expect(c, "\r\n", NULL);
    wire_client_expect(c, "\r\n", answer);
    if (strcmp(answer, "NATS/1.0\r\n") == 0) { /* headers without a status */
        wire_client_expect(c, "\r\n\r\n", nullptr);
        wire_client_expect(c, "\r\n", answer);
    }
    return answer;
}

static void store(struct wire_client *c, const char *subject, uint64_t seq)
{
    char wanted[64];
    (void)snprintf(wanted, sizeof(wanted), "\"seq\":%llu", (unsigned long long)seq);
    expect_part(ask(c, subject, "hello"), wanted);
}

/* More shards, fewer, another disk: the account's streams are where they were, and go on. */
TEST(streams_outlive_servers)
{
    static const struct {
        uint32_t shards;
        const char *transport;
    } servers[] = { { 2, "uring" }, { 1, "uring" }, { 4, "epoll" }, { 3, "uring" } };
    struct fixture *f = *state;
    start(f, 2, "uring");
    struct wire_client *a = login(f, "a"), *b = login(f, "b");
    expect_part(ask(a, "$JS.API.STREAM.CREATE.S", "{\"name\":\"S\",\"subjects\":[\"s.>\"]}"),
                "\"created\":\"");
    expect_part(ask(b, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"s.>\"]}"),
                "\"created\":\"");
    expect_part(
        ask(a, "$JS.API.CONSUMER.CREATE.S.C",
            "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}"
            "}"),
        "\"name\":\"C\"");
    uint64_t seq = 0;
    for (; seq < 10; seq++) {
        store(a, "s.a", seq + 1);
        store(b, "s.b", seq + 1);
    }
    wire_client_close(a);
    wire_client_close(b);
    stop(f);
    for (size_t i = 0; i < sizeof(servers) / sizeof(servers[0]); i++) {
        start(f, servers[i].shards, servers[i].transport);
        a = login(f, "a");
        b = login(f, "b");
        store(a, "s.a", seq + 1);
        store(b, "s.b", ++seq);
        char wanted[64];
        (void)snprintf(wanted, sizeof(wanted), "\"messages\":%llu,", (unsigned long long)seq);
        expect_part(ask(a, "$JS.API.STREAM.INFO.S", ""), wanted);
        (void)snprintf(wanted, sizeof(wanted), "\"num_pending\":%llu", (unsigned long long)seq);
        expect_part(ask(a, "$JS.API.CONSUMER.INFO.S.C", ""), wanted);
        expect_part(ask(b, "$JS.API.STREAM.NAMES", ""), "\"streams\":[\"T\"]");
        wire_client_close(a);
        wire_client_close(b);
        stop(f);
    }
}

/* By account, by its limits, and by a reload of both. */
TEST(who_may_use_it)
{
    struct fixture *f = *state;
    char text[2048], error[512];
    start(f, 3, "uring");
    struct wire_client *n = login(f, "n"), *b = login(f, "b"), *a = login(f, "a");
    expect_part(ask(n, "$JS.API.INFO", ""), "\"err_code\":10039");
    expect_part(ask(n, "$JS.API.STREAM.CREATE.S", "{\"name\":\"S\"}"), "\"err_code\":10039");
    expect_part(ask(b, "$JS.API.STREAM.CREATE.S", "{\"name\":\"S\"}"), "\"created\":\"");
    expect_part(ask(b, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\"}"), "\"err_code\":10027");
    expect_part(ask(a, "$JS.API.STREAM.NAMES", ""), "\"total\":0");
    (void)text_with(2, text);
    if (!rb_server_reload(f->server, text, error, sizeof(error))) {
        fail_msg("reload: %s", error);
    }
    struct wire_client *again = login(f, "b");
    for (int i = 0;
         strstr(ask(again, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\"}"), "\"created\"") == NULL;
         i++) {
        assert_true(i < 1000); /* the home takes the new limits with its next turn */
    }
    assert_false(rb_server_reload(f->server, "port: -1", error, sizeof(error)));
    wire_client_close(again);
    wire_client_close(n);
    wire_client_close(b);
    wire_client_close(a);
}

/* A message beyond the server's limit is refused, and the limit may grow. */
TEST(the_servers_limits)
{
    struct fixture *f = *state;
    start(f, 2, "uring");
    struct wire_client *a = login(f, "a"), *s = login(f, "s");
    expect_part(
        ask(a, "$JS.API.STREAM.CREATE.M",
            "{\"name\":\"M\",\"subjects\":[\"m\"],\"storage\":\"memory\",\"max_bytes\":2000000}"),
        "\"err_code\":10028");
    expect_part(
        ask(a, "$JS.API.STREAM.CREATE.M",
            "{\"name\":\"M\",\"subjects\":[\"m\"],\"storage\":\"memory\",\"max_bytes\":1000000}"),
        "\"created\":\"");
    store(a, "m", 1);
    const char *text = ask(s, "$SYS.REQ.SERVER.PING.JSZ", "{\"streams\":true,\"config\":true}");
    expect_part(text, "\"reserved_memory\":1000000,");
    expect_part(text, "\"max_memory\":1048576,");
    expect_part(text, "\"streams\":1,");
    expect_part(text, "\"name\":\"M\",\"created\":\"");
    expect_part(text, "\"config\":{\"name\":\"M\",");
    expect_part(text, "\"state\":{\"messages\":1,");
    expect_part(ask(s, "$SYS.REQ.ACCOUNT.A.JSZ", ""), "\"data\":{\"name\":\"A\",\"id\":\"A\",");
    expect_part(ask(s, "$SYS.REQ.ACCOUNT.N.JSZ", ""), "not jetstream enabled");
    expect_part(ask(s, "$SYS.REQ.SERVER.PING.HEALTHZ", "{\"account\":\"A\",\"stream\":\"X\"}"),
                "\"status_code\":404,\"error\":\"JetStream stream \\\"X\\\" not found on account "
                "\\\"A\\\"\"");
    expect_part(ask(s, "$SYS.REQ.SERVER.PING.HEALTHZ", "{\"account\":\"A\",\"stream\":\"M\"}"),
                "\"status\":\"ok\"");
    expect_part(ask(s, "$SYS.REQ.SERVER.PING", ""),
                "\"jetstream\":{\"config\":{\"max_memory\":1048576,");
    wire_client_close(a);
    wire_client_close(s);
}

/* What comes to a server that did nothing for a while is stored with the time when it came, not with that of its last turn. */
TEST(timed_time_after_idleness)
{
    struct fixture *f = *state;
    start(f, 1, "uring");
    struct wire_client *a = login(f, "a");
    expect_part(ask(a, "$JS.API.STREAM.CREATE.M",
                    "{\"name\":\"M\",\"subjects\":[\"m\"],\"storage\":\"memory\"}"),
                "\"created\":\"");
    store(a, "m", 1);
    assert_int_equal(usleep(1500000), 0);
    time_t before = time(NULL);
    store(a, "m", 2);
    const char *text = strstr(ask(a, "$JS.API.STREAM.MSG.GET.M", "{\"seq\":2}"), "\"time\":\"");
    assert_non_null(text);
    struct tm tm = { 0 };
    assert_non_null(strptime(text + strlen("\"time\":\""), "%Y-%m-%dT%H:%M:%S", &tm));
    assert_true(timegm(&tm) >= before);
    wire_client_close(a);
}

/* Clients on all shards that do not wait for their acks: they are held back before anything has to be refused. */
TEST(more_than_the_disk_takes)
{
    enum { CLIENTS = 6, MESSAGES = 1500, BODY = 8000 };
    struct fixture *f = *state;
    start_text(f, 2,
               "host: 127.0.0.1, port: -1\njetstream {max_file: 1GB, max_buffered_size: 16MB}\n"
               "authorization { " LIMIT_TIMEOUT " }\n"
               "accounts { A { jetstream: enabled, users: [{user: a, password: a}] } }");
    struct wire_client *clients[CLIENTS];
    static char message[BODY + 64];
    int head = snprintf(message, sizeof(message), "PUB s in.acks %d\r\n", BODY);
    memset(message + head, 'x', BODY);
    (void)snprintf(message + head + BODY, 3, "\r\n");
    for (int i = 0; i < CLIENTS; i++) {
        clients[i] = login(f, "a");
    }
    for (int i = 0; i + 1 < CLIENTS; i++) { /* the last one hears all acks */
        wire_client_say(clients[i], "UNSUB 1\r\n");
    }
    expect_part(ask(clients[CLIENTS - 1], "$JS.API.STREAM.CREATE.S",
                    "{\"name\":\"S\",\"subjects\":[\"s\"]}"),
                "\"created\":\"");
    for (int i = 0; i < MESSAGES * CLIENTS; i++) {
        wire_client_say(clients[i % CLIENTS], message);
    }
    char wanted[64];
    static char seen[WIRE_CLIENT_TEXT_MAX];
    for (int i = 1; i <= MESSAGES * CLIENTS; i++) {
        (void)snprintf(wanted, sizeof(wanted), "{\"stream\":\"S\",\"seq\":%d}\r\n", i);
        wire_client_expect(clients[CLIENTS - 1], "}\r\n", seen);
        expect_part(seen, wanted);
    }
    for (int i = 0; i < CLIENTS; i++) {
        wire_client_close(clients[i]);
    }
}

/* Thousands of accounts get JetStream at the start, and again by a reload: in builds with slow checks
 * no turn may take all of them. */
TEST(many_accounts)
{
    enum { COUNT = 4000, ACCOUNT_BYTES = 80 };
    struct fixture *f = *state;
    char *texts[2], error[512];
    for (int i = 0; i < 2; i++) {
        size_t cap = COUNT * ACCOUNT_BYTES + sizeof(BASE) + 64;
        texts[i] = malloc(cap);
        assert_non_null(texts[i]);
        size_t len = (size_t)snprintf(texts[i], cap, BASE "accounts {\n");
        for (int k = 0; k < COUNT; k++) {
            len += (size_t)snprintf(texts[i] + len, cap - len,
                                    "A%d { jetstream: %s, users: [{user: a%d, password: a%d}] }\n",
                                    k, i == 0 ? "enabled" : "disabled", k, k);
        }
        (void)snprintf(texts[i] + len, cap - len, "}\n");
    }
    start_text(f, 1, texts[0]);
    for (int i = 0; i < 3; i++) {
        char user[16];
        (void)snprintf(user, sizeof(user), "a%d", COUNT - 1);
        const char *wanted = i == 1 ? "\"err_code\":10039" : "\"streams\":0,";
        struct wire_client *c = login(f, user);
        for (int k = 0; strstr(ask(c, "$JS.API.INFO", ""), wanted) == NULL; k++) {
            assert_true(k < 10000);
        }
        wire_client_close(c);
        if (i < 2 && !rb_server_reload(f->server, texts[1 - i], error, sizeof(error))) {
            fail_msg("reload: %s", error);
        }
    }
    free(texts[0]);
    free(texts[1]);
}
