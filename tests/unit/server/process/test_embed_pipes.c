/* Connections inside the process: the same protocol, spread over shards, under load, and at the end of the server; callbacks
 * that answer late, never and twice. */
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "jwt_rig.h"
#include "limit.h"
#include "ringbus/ringbus.h"
#include "test.h"

#define PATIENT "authorization { " LIMIT_TIMEOUT " }\n"

static struct rb_server *start(const char *text, rb_auth_decide decide, void *ctx)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    char error[512] = "";
    options.config_text = text;
    options.host = "127.0.0.1";
    options.port = -1;
    options.shards = 2;
    options.in_process = true;
    options.start_timeout_ns = LIMIT_NS;
    options.decide = decide;
    options.decide_ctx = ctx;
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        fail_msg("start: %s", error);
    }
    return server;
}

static struct rb_connection *join(struct rb_server *server)
{
    struct rb_connection *connection = NULL;
    assert_int_equal(rb_server_connect(server, &connection), RB_IO_OK);
    return connection;
}

static void say(struct rb_connection *connection, const char *text)
{
    size_t written;
    assert_int_equal(rb_connection_write(connection, text, strlen(text), LIMIT_NS, &written),
                     RB_IO_OK);
    assert_int_equal(written, strlen(text));
}

/* Reads byte by byte until `text` was seen; RB_IO_CLOSED when the server ended the connection instead. */
static enum rb_io await(struct rb_connection *connection, const char *text)
{
    char buf[8192];
    size_t len = 0, wanted = strlen(text);
    while (len < sizeof(buf)) {
        size_t got;
        enum rb_io io = rb_connection_read(connection, buf + len, 1, LIMIT_NS, &got);
        if (io != RB_IO_OK || got == 0) {
            return io == RB_IO_OK ? RB_IO_CLOSED : io;
        }
        len++;
        if (len >= wanted && memcmp(buf + len - wanted, text, wanted) == 0) {
            return RB_IO_OK;
        }
    }
    return RB_IO_FULL;
}

static void expect(struct rb_connection *connection, const char *text)
{
    if (await(connection, text) != RB_IO_OK) {
        fail_msg("\"%s\" did not come", text);
    }
}

static void hello(struct rb_connection *connection)
{
    expect(connection, " \r\n");
    say(connection, "CONNECT {\"verbose\":false}\r\nPING\r\n");
    expect(connection, "PONG\r\n");
}

/* Four connections land on both shards; what one says all hear. Without `in_process` there are none. */
TEST(they_are_clients)
{
    struct rb_server *server = start(NULL, NULL, NULL);
    struct rb_connection *connections[4];
    for (int i = 0; i < 4; i++) {
        connections[i] = join(server);
        hello(connections[i]);
        say(connections[i], "SUB all 1\r\nPING\r\n");
        expect(connections[i], "PONG\r\n");
    }
    say(connections[3], "PUB all 5\r\nhello\r\n");
    for (int i = 0; i < 4; i++) {
        struct pollfd fd = { .fd = rb_connection_fd(connections[i]), .events = POLLIN };
        assert_int_equal(poll(&fd, 1, LIMIT_MS), 1);
        expect(connections[i], "MSG all 1 5\r\nhello\r\n");
    }
    struct rb_server_metrics metrics;
    rb_server_metrics(server, &metrics, sizeof(metrics));
    assert_int_equal(metrics.connections, 4);
    for (int i = 0; i < 4; i++) {
        rb_connection_close(connections[i]);
    }
    rb_connection_close(NULL);
    rb_server_stop(server);
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.host = "127.0.0.1";
    options.port = -1;
    options.start_timeout_ns = LIMIT_NS;
    server = rb_server_start(&options, NULL, 0);
    assert_non_null(server);
    assert_int_equal(rb_server_connect(server, &connections[0]), RB_IO_OFF);
    rb_server_stop(server);
}

/* Their type is IN_PROCESS: a user of another type may not use them. */
TEST(they_have_a_type)
{
    struct rb_server *server =
        start("authorization { " LIMIT_TIMEOUT ", users [\n"
              "  { user: in, password: p, allowed_connection_types: [IN_PROCESS] }\n"
              "  { user: out, password: p, allowed_connection_types: [STANDARD] }\n] }\n",
              NULL, NULL);
    struct rb_connection *in = join(server), *out = join(server);
    say(in, "CONNECT {\"verbose\":false,\"user\":\"in\",\"pass\":\"p\"}\r\nPING\r\n");
    expect(in, "PONG\r\n");
    say(out, "CONNECT {\"verbose\":false,\"user\":\"out\",\"pass\":\"p\"}\r\nPING\r\n");
    expect(out, "-ERR 'Authorization Violation'\r\n");
    rb_connection_close(in);
    rb_connection_close(out);
    rb_server_stop(server);
}

enum { LOAD = 20000, PAYLOAD = 100 };

static void *publish(void *arg)
{
    struct rb_connection *connection = arg;
    char text[PAYLOAD + 32];
    for (int i = 0; i < LOAD; i++) {
        int head = snprintf(text, sizeof(text), "PUB load %d\r\n", PAYLOAD);
        (void)snprintf(text + head, sizeof(text) - (size_t)head, "%0*d\r\n", PAYLOAD, i);
        if (rb_connection_write(connection, text, (size_t)head + PAYLOAD + 2, LIMIT_NS, NULL) !=
            RB_IO_OK) {
            return arg;
        }
    }
    return NULL;
}

/* Nothing is lost and the order holds, from one shard to the other, while reader and writer work at once. */
TEST(load)
{
    struct rb_server *server = start(NULL, NULL, NULL);
    struct rb_connection *from = join(server), *to = join(server);
    hello(from);
    hello(to);
    say(to, "SUB load 7\r\nPING\r\n");
    expect(to, "PONG\r\n");
    pthread_t thread;
    assert_int_equal(pthread_create(&thread, NULL, publish, from), 0);
    const size_t one = strlen("MSG load 7 100\r\n") + PAYLOAD + 2;
    char *got = malloc(one * LOAD);
    size_t len = 0;
    while (len < one * LOAD) {
        size_t count;
        assert_int_equal(rb_connection_read(to, got + len, one * LOAD - len, LIMIT_NS, &count),
                         RB_IO_OK);
        assert_int_not_equal(count, 0);
        len += count;
    }
    for (int i = 0; i < LOAD; i++) {
        assert_int_equal(atoi(got + (size_t)i * one + strlen("MSG load 7 100\r\n") + 90), i);
    }
    void *failed;
    assert_int_equal(pthread_join(thread, &failed), 0);
    assert_null(failed);
    free(got);
    rb_connection_close(from);
    rb_connection_close(to);
    rb_server_stop(server);
}

static void *publish_for_ever(void *arg)
{
    struct rb_connection *connection = arg;
    while (rb_connection_write(connection, "PUB busy 4\r\nbusy\r\n", 18, LIMIT_NS, NULL) ==
           RB_IO_OK) {
    }
    return NULL;
}

static void *read_for_ever(void *arg)
{
    char buf[4096];
    size_t count = 1;
    while (rb_connection_read(arg, buf, sizeof(buf), LIMIT_NS, &count) == RB_IO_OK && count > 0) {
    }
    return NULL;
}

static uint64_t delivered(struct rb_server *server)
{
    struct rb_server_metrics metrics;
    rb_server_metrics(server, &metrics, sizeof(metrics));
    return metrics.out_messages;
}

/* The server ends under busy connections: calls come back, the connections stay valid until they are closed. */
TEST(stop_while_busy)
{
    for (int round = 0; round < 5; round++) {
        struct rb_server *server = start(NULL, NULL, NULL);
        struct rb_connection *from = join(server), *to = join(server);
        hello(from);
        hello(to);
        say(to, "SUB busy 1\r\n");
        pthread_t writer, reader;
        assert_int_equal(pthread_create(&writer, NULL, publish_for_ever, from), 0);
        assert_int_equal(pthread_create(&reader, NULL, read_for_ever, to), 0);
        WAIT_UNTIL(delivered(server) > 1000);
        rb_server_stop(server);
        assert_int_equal(pthread_join(writer, NULL), 0);
        assert_int_equal(pthread_join(reader, NULL), 0);
        assert_int_not_equal(rb_connection_write(from, "PING\r\n", 6, LIMIT_NS, NULL), RB_IO_OK);
        rb_connection_shutdown(to);
        rb_connection_close(from);
        rb_connection_close(to);
    }
}

/* Callbacks */

struct judge {
    _Atomic int calls, late, answered;
    struct rb_auth_ticket *_Atomic kept;
};

/* What is done is the user's name. */
static void decide(void *ctx, const struct rb_auth_offer *offer, struct rb_auth_ticket *ticket)
{
    struct judge *judge = ctx;
    struct rb_auth_grant grant = { .user = offer->user };
    atomic_fetch_add(&judge->calls, 1);
    assert_string_equal(offer->connection_type, "IN_PROCESS");
    if (strcmp(offer->user, "twice") == 0) {
        enum rb_auth_result first = rb_auth_ticket_accept(ticket, &grant);
        enum rb_auth_result second = rb_auth_ticket_refuse(ticket, "changed my mind");
        atomic_fetch_add(&judge->answered, first == RB_AUTH_ANSWERED);
        atomic_fetch_add(&judge->late, second == RB_AUTH_LATE);
    } else if (strcmp(offer->user, "later") == 0 || strcmp(offer->user, "never") == 0) {
        rb_auth_ticket_keep(ticket);
        judge->kept = ticket;
    } else if (strcmp(offer->user, "brief") == 0 || strcmp(offer->user, "lasting") == 0) {
        uint32_t lifetime_s = offer->user[0] == 'b' ? 1 : UINT32_MAX;
        assert_int_equal(rb_auth_ticket_accept_for(ticket, &grant, lifetime_s), RB_AUTH_ANSWERED);
    } else if (strcmp(offer->user, "limited") == 0) {
        const struct rb_auth_limits wrong = { 1, -1 }, right = { .max_publish_rate = 4 };
        assert_int_equal(rb_auth_ticket_accept_limited(ticket, &grant, 0, &wrong),
                         RB_AUTH_BAD_LIMIT);
        assert_int_equal(rb_auth_ticket_accept_limited(ticket, &grant, 0, &right),
                         RB_AUTH_ANSWERED);
    } else if (strcmp(offer->user, "account") == 0) {
        grant.account = "NOBODY";
        if (rb_auth_ticket_accept(ticket, &grant) == RB_AUTH_UNKNOWN_ACCOUNT) {
            atomic_fetch_add(&judge->answered, 1);
        }
    } /* else: neither answered nor kept */
}

static struct rb_connection *login(struct rb_server *server, const char *user)
{
    char text[128];
    struct rb_connection *connection = join(server);
    expect(connection, "\"nonce\":\"");
    expect(connection, " \r\n");
    (void)snprintf(text, sizeof(text), "CONNECT {\"verbose\":false,\"user\":\"%s\"}\r\nPING\r\n",
                   user);
    say(connection, text);
    return connection;
}

TEST(callbacks)
{
    struct judge judge = { 0 };
    struct rb_server *server = start(PATIENT, decide, &judge);
    struct rb_connection *twice = login(server, "twice"), *later = login(server, "later");
    expect(twice, "PONG\r\n");
    WAIT_UNTIL(judge.kept != NULL);
    assert_int_equal(rb_auth_ticket_accept(judge.kept, &(struct rb_auth_grant){ .user = "late" }),
                     RB_AUTH_ANSWERED);
    rb_auth_ticket_drop(judge.kept);
    expect(later, "PONG\r\n");
    WAIT_UNTIL(judge.late == 1);
    assert_int_equal(judge.answered, 1);
    struct rb_connection *silent = login(server, "silent"), *account = login(server, "account");
    expect(silent, "-ERR 'Authorization Violation'\r\n");
    expect(account, "-ERR 'Authorization Violation'\r\n");
    assert_int_equal(judge.answered, 2);
    struct rb_connection *all[] = { twice, later, silent, account };
    for (int i = 0; i < 4; i++) {
        rb_connection_close(all[i]);
    }
    rb_server_stop(server);
    assert_int_equal(judge.calls, 4);
}

/* A login ends with its lifetime, not before, and takes no other login with it. */
TEST(login_expires)
{
    struct judge judge = { 0 };
    struct timespec begun, ended;
    struct rb_server *server = start(PATIENT, decide, &judge);
    struct rb_connection *lasting = login(server, "lasting");
    expect(lasting, "PONG\r\n");
    assert_int_equal(clock_gettime(CLOCK_MONOTONIC, &begun), 0);
    struct rb_connection *brief = login(server, "brief");
    expect(brief, "-ERR 'User Authentication Expired'\r\n");
    assert_int_equal(clock_gettime(CLOCK_MONOTONIC, &ended), 0);
    assert_true((ended.tv_sec - begun.tv_sec) * 1000 + (ended.tv_nsec - begun.tv_nsec) / 1000000 >=
                990);
    assert_int_equal(await(brief, "never"), RB_IO_CLOSED);
    say(lasting, "PING\r\n");
    expect(lasting, "PONG\r\n");
    rb_connection_close(brief);
    rb_connection_close(lasting);
    rb_server_stop(server);
}

/* Four messages are the burst, and the fifth waits for a quarter of a second. */
TEST(a_grant_limits_the_rate)
{
    struct judge judge = { 0 };
    struct timespec begun, ended;
    struct rb_server *const server = start(PATIENT, decide, &judge);
    struct rb_connection *const limited = login(server, "limited");
    expect(limited, "PONG\r\n");
    assert_int_equal(clock_gettime(CLOCK_MONOTONIC, &begun), 0);
    for (int i = 0; i < 5; i++) {
        say(limited, "PUB x 0\r\n\r\n");
    }
    say(limited, "PING\r\n");
    expect(limited, "PONG\r\n");
    assert_int_equal(clock_gettime(CLOCK_MONOTONIC, &ended), 0);
    assert_true((ended.tv_sec - begun.tv_sec) * 1000 + (ended.tv_nsec - begun.tv_nsec) / 1000000 >=
                240);
    rb_connection_close(limited);
    rb_server_stop(server);
}

/* A callback that never answers costs the login its time. Timed: CONNECT has to come within it. */
TEST(timed_no_answer)
{
    struct judge judge = { 0 };
    struct rb_server *server = start("authorization { timeout: 1 }\n", decide, &judge);
    struct rb_connection *never = login(server, "never");
    expect(never, "-ERR 'Authentication Timeout'\r\n");
    assert_int_equal(judge.calls, 1);
    rb_auth_ticket_drop(judge.kept);
    rb_connection_close(never);
    rb_server_stop(server);
}

/* A ticket that outlives its server: the answer is late, the memory valid. */
TEST(answer_after_the_end)
{
    struct judge judge = { 0 };
    struct rb_server *server = start(PATIENT, decide, &judge);
    struct rb_connection *never = login(server, "never");
    WAIT_UNTIL(judge.kept != NULL);
    rb_server_stop(server);
    struct rb_auth_grant grant = { .user = "x" };
    assert_int_equal(rb_auth_ticket_accept(judge.kept, &grant), RB_AUTH_LATE);
    assert_string_equal(rb_auth_ticket_offer(judge.kept)->user, "never");
    rb_auth_ticket_drop(judge.kept);
    rb_connection_close(never);
}

/* Lame duck mode closes them as well, and takes no new ones. */
TEST(lame_duck)
{
    struct rb_server *server =
        start("lame_duck_duration: \"30s\", lame_duck_grace_period: \"100ms\"\n", NULL, NULL);
    struct rb_connection *connection = join(server), *second;
    expect(connection, " \r\n");
    say(connection, "CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n");
    expect(connection, "PONG\r\n");
    assert_true(rb_server_lame_duck(server));
    expect(connection, "\"ldm\":true");
    assert_int_equal(rb_server_connect(server, &second), RB_IO_OFF);
    assert_int_equal(await(connection, "never"), RB_IO_CLOSED);
    assert_true(rb_server_wait(server, LIMIT_NS));
    rb_connection_close(connection);
    rb_server_stop(server);
}

static void grant_account(void *ctx, const struct rb_auth_offer *offer,
                          struct rb_auth_ticket *ticket)
{
    (void)rb_auth_ticket_accept(ticket, &(struct rb_auth_grant){ .account = offer->user });
}

static struct rb_connection *log_in(struct rb_server *server, const char *field,
                                    struct rb_slice value)
{
    char line[2048];
    struct rb_connection *connection = join(server);
    (void)snprintf(line, sizeof(line),
                   "CONNECT {\"%s\":\"%.*s\"}\r\nSUB new 1\r\nPUB old 0\r\n\r\n", field,
                   RB_S_ARG(value));
    say(connection, line);
    return connection;
}

/* A user's JWT, or the callback, leads into the account; its mapping and its expiry hold for both. */
TEST(they_join_the_accounts_of_an_operator)
{
    static const char format[] = PATIENT "trusted_keys: %s\nresolver_preload { %s: %s }";
    char text[2048], error[512];
    struct jwt_rig rig;
    jwt_rig_init(&rig);
    for (int by_callback = 0; by_callback < 2; by_callback++) {
        const char *field = by_callback ? "user" : "jwt";
        (void)snprintf(
            text, sizeof(text), format, rig.root.text, rig.account.text,
            (const char *)jwt_account(&rig, "", "\"mappings\":{\"old\":[{\"subject\":\"new\"}]},")
                .ptr);
        struct rb_server *server = start(text, by_callback ? grant_account : NULL, NULL);
        struct rb_connection *stranger = log_in(server, field, rig.other.name);
        struct rb_connection *user = log_in(
            server, field,
            by_callback
                ? rig.account.name
                : jwt_user(&rig, false, "",
                           "\"bearer_token\":true,\"allowed_connection_types\":[\"IN_PROCESS\"],"));
        expect(stranger, "Authorization Violation");
        expect(user, "MSG new 1 0");
        (void)snprintf(text, sizeof(text), format, rig.root.text, rig.account.text,
                       (const char *)jwt_account(&rig, "\"exp\":1,", "").ptr);
        assert_true(rb_server_reload(server, text, error, sizeof(error)));
        expect(user, "Account Authentication Expired");
        rb_connection_close(stranger);
        rb_connection_close(user);
        rb_server_stop(server);
    }
    jwt_rig_deinit(&rig);
}
