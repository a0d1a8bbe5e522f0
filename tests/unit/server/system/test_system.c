/* The system account of a server with three shards, on real sockets: events, requests, and who may see them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "limit.h"
#include "ringbus/ringbus.h"
#include "test.h"
#include "wire_client.h"

#define USERS                                                                                      \
    "accounts { $SYS { users: [{user: admin, password: pw}] }\n"                                   \
    " A { users: [{user: a, password: a}] }\n B { users: [{user: b, password: b}] } }\n"
#define BASE                                                                                       \
    "authorization { " LIMIT_TIMEOUT " }\n"                                                        \
    "host: 127.0.0.1, port: -1, shards: 3, balance_shards: false, server_name: one, server_tags: " \
    "[\"east\"]\n"

static struct rb_server *start(const char *text)
{
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = text;
    options.start_timeout_ns = LIMIT_NS;
    char error[512] = "";
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        fail_msg("start: %s", error);
    }
    return server;
}

static struct wire_client *dial(struct rb_server *server, const char *user, const char *pass)
{
    char name[64];
    (void)snprintf(name, sizeof(name), ",\"name\":\"%s-name\",\"protocol\":1", user);
    return wire_client_dial(rb_server_port(server), user, pass, name);
}

static struct wire_client *login(struct rb_server *server, const char *user, const char *pass)
{
    struct wire_client *c = dial(server, user, pass);
    wire_client_expect(c, "PONG\r\n", NULL);
    return c;
}

/* The whole answer. */
static void ask(struct wire_client *c, const char *subject, const char *body,
                char answer[WIRE_CLIENT_TEXT_MAX])
{
    char text[1024];
    (void)snprintf(text, sizeof(text), "SUB in 7\r\nUNSUB 7 1\r\nPUB %s in %zu\r\n%s\r\n", subject,
                   strlen(body), body);
    wire_client_say(c, text);
    wire_client_expect(c, "MSG in 7", NULL);
    wire_client_expect(c, "\r\n", NULL);
    wire_client_expect(c, "\r\n", answer);
}

static void listens(struct wire_client *c, const char *subject)
{
    char text[256];
    (void)snprintf(text, sizeof(text), "SUB %s 1\r\nPING\r\n", subject);
    wire_client_say(c, text);
    wire_client_expect(c, "PONG\r\n", NULL);
}

TEST(connections_are_told)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys = login(server, "admin", "pw");
    char text[WIRE_CLIENT_TEXT_MAX];
    listens(sys, "$SYS.ACCOUNT.>");
    struct wire_client *a = login(server, "a", "a");
    wire_client_expect(sys, "MSG $SYS.ACCOUNT.A.SERVER.CONNS 1 ", NULL);
    wire_client_expect(sys, "\"slow_consumers\":0}\r\n", text);
    expect_part(text, "{\"type\":\"io.nats.server.advisory.v1.account_connections\",\"id\":\"");
    expect_part(text, "\"server\":{\"name\":\"one\",\"host\":\"127.0.0.1\",\"id\":\"N");
    expect_part(text,
                "\"acc\":\"A\",\"name\":\"A\",\"conns\":1,\"leafnodes\":0,\"total_conns\":1,");
    wire_client_expect(sys, "MSG $SYS.ACCOUNT.A.CONNECT 1 ", NULL);
    wire_client_expect(sys, "}\r\n", text);
    expect_part(text, "\"type\":\"io.nats.server.advisory.v1.client_connect\"");
    expect_part(text, "\"acc\":\"A\",\"user\":\"a\",\"name\":\"a-name\",");
    expect_part(text, "\"kind\":\"Client\",\"client_type\":\"nats\"}}\r\n");
    wire_client_say(a, "PUB x 3\r\nabc\r\nPING\r\n");
    wire_client_expect(a, "PONG\r\n", NULL);
    wire_client_close(a);
    wire_client_expect(sys, "MSG $SYS.ACCOUNT.A.SERVER.CONNS 1 ", NULL);
    wire_client_expect(sys, "\r\n{", NULL);
    wire_client_expect(sys, "}\r\n", text);
    expect_part(text, "\"conns\":0,");
    wire_client_expect(sys, "MSG $SYS.ACCOUNT.A.DISCONNECT 1 ", NULL);
    wire_client_expect(sys, "\"reason\":\"Client Closed\"}\r\n", text);
    expect_part(text, "\"sent\":{\"msgs\":1,\"bytes\":3},\"received\":{\"msgs\":0,\"bytes\":0}");
    wire_client_close(sys);
    rb_server_stop(server);
}

TEST(refused_logins_are_told)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys = login(server, "admin", "pw");
    char text[WIRE_CLIENT_TEXT_MAX];
    listens(sys, "$SYS.SERVER.*.CLIENT.AUTH.ERR");
    struct wire_client *wrong = dial(server, "a", "secret-word");
    wire_client_expect(wrong, "-ERR 'Authorization Violation'\r\n", NULL);
    wire_client_expect(sys, "\"reason\":\"Authentication Failure\"}\r\n", text);
    expect_part(text, "\"acc\":\"$G\",\"user\":\"a\",");
    expect_part(text, "\"rtt\":");
    assert_null(strstr(text, "secret-word"));
    wire_client_close(wrong);
    wire_client_close(sys);
    rb_server_stop(server);
}

TEST(requests_are_answered)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys[3], *a = login(server, "a", "a"), *b = login(server, "b", "b");
    static const char *const names[] = { "VARZ",    "CONNZ",    "SUBSZ",    "ROUTEZ",  "GATEWAYZ",
                                         "LEAFZ",   "ACCOUNTZ", "JSZ",      "HEALTHZ", "PROFILEZ",
                                         "EXPVARZ", "RAFTZ",    "IPQUEUESZ" };
    char text[WIRE_CLIENT_TEXT_MAX], subject[128];
    for (int s = 0; s < 3; s++) { /* from every shard */
        sys[s] = login(server, "admin", "pw");
        for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
            (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.PING.%s", names[i]);
            ask(sys[s], subject, "", text);
            expect_part(text, "{\"server\":{\"name\":\"one\"");
            expect_part(text, "},\"data\":{");
        }
        ask(sys[s], "$SYS.REQ.SERVER.PING", "", text);
        expect_part(text, "\"statsz\":{\"start\":\"");
        ask(sys[s], "$SYS.REQ.SERVER.PING.IDZ", "", text);
        expect_part(text, "{\"name\":\"one\",\"host\":\"127.0.0.1\",\"id\":\"N");
        ask(sys[s], "$SYS.REQ.ACCOUNT.A.CONNZ", "", text);
        expect_part(text, "\"num_connections\":1,");
        expect_part(text, "\"name\":\"a-name\"");
        ask(sys[s], "$SYS.REQ.ACCOUNT.A.INFO", "", text);
        expect_part(text, "\"data\":{\"account_name\":\"A\",");
        ask(sys[s], "$SYS.REQ.ACCOUNT.A.CONNS", "", text);
        expect_part(text, "\"acc\":\"A\",\"name\":\"A\",\"conns\":1,");
        ask(sys[s], "$SYS.REQ.ACCOUNT.PING.STATZ", "", text);
        expect_part(text, "{\"acc\":\"A\"");
        expect_part(text, "{\"acc\":\"B\"");
    }
    for (int s = 0; s < 3; s++) {
        wire_client_close(sys[s]);
    }
    wire_client_close(a);
    wire_client_close(b);
    rb_server_stop(server);
}

TEST(faults_are_named)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys = login(server, "admin", "pw");
    char text[WIRE_CLIENT_TEXT_MAX];
    ask(sys, "$SYS.REQ.SERVER.PING.VARZ", "{", text);
    expect_part(text, "\"error\":{\"code\":400,\"description\":\"unexpected end of JSON input\"}}");
    ask(sys, "$SYS.REQ.SERVER.PING.STATSZ", "{\"tags\":1}", text);
    expect_part(text,
                "\"error\":{\"code\":400,\"description\":\"json: cannot unmarshal number into Go "
                "struct field StatszEventOptions.EventFilterOptions.tags of type []string\"}}");
    ask(sys, "$SYS.REQ.SERVER.PING.CONNZ", "{\"limit\":\"x\"}", text);
    expect_part(text, "struct field ConnzEventOptions.ConnzOptions.limit of type int");
    ask(sys, "$SYS.REQ.SERVER.PING.CONNZ", "{\"sort\":\"zz\"}", text);
    expect_part(
        text,
        "\"data\":null,\"error\":{\"code\":500,\"description\":\"invalid sorting option: zz\"}}");
    ask(sys, "$SYS.REQ.ACCOUNT.nope.INFO", "", text);
    expect_part(
        text,
        "\"data\":null,\"error\":{\"code\":500,\"description\":\"Account nope does not exist\"}}");
    ask(sys, "$SYS.REQ.ACCOUNT.A.JSZ", "", text);
    expect_part(
        text, "\"data\":null,\"error\":{\"code\":500,\"description\":\"jetstream not enabled\"}}");
    /* Meant for others: only the second one is answered. */
    wire_client_say(
        sys, "SUB in 9\r\nPUB $SYS.REQ.SERVER.PING.VARZ in 24\r\n{\"server_name\":\"nobody\"}\r\n"
             "PUB $SYS.REQ.SERVER.PING.IDZ in 0\r\n\r\n");
    wire_client_expect(sys, "MSG in 9", NULL);
    wire_client_expect(sys, "\r\n", NULL);
    wire_client_expect(sys, "\r\n", text);
    expect_part(text, "{\"name\":\"one\"");
    wire_client_close(sys);
    rb_server_stop(server);
}

TEST(own_account_only)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *a = login(server, "a", "a"), *b = login(server, "b", "b");
    char text[WIRE_CLIENT_TEXT_MAX];
    ask(a, "$SYS.REQ.USER.INFO", "", text);
    expect_part(text, "\"data\":{\"user\":\"a\",\"account\":\"A\",\"account_name\":\"A\"}}");
    static const char *const both[] = { "$SYS.REQ.ACCOUNT.PING.CONNZ",
                                        "$SYS.REQ.SERVER.PING.CONNZ" };
    for (int i = 0; i < 2; i++) {
        ask(a, both[i], "{\"acc\":\"B\"}", text);
        expect_part(text, "\"num_connections\":1,\"total\":1,");
        expect_part(text, "\"name\":\"a-name\"");
    }
    ask(a, "$SYS.REQ.ACCOUNT.PING.STATZ", "{\"accounts\":[\"B\"]}", text);
    expect_part(text, "\"account_statz\":[{\"acc\":\"A\"");
    assert_null(strstr(text, "\"acc\":\"B\""));
    /* What is not imported is a subject like any other. */
    static const char *const others[] = { "$SYS.REQ.SERVER.PING", "$SYS.REQ.ACCOUNT.A.CONNZ",
                                          "$SYS.REQ.SERVER.PING.VARZ", "$SYS.DEBUG.SUBSCRIBERS",
                                          "$SYS.REQ.USER.B.INFO" };
    for (size_t i = 0; i < sizeof(others) / sizeof(others[0]); i++) {
        (void)snprintf(text, sizeof(text), "SUB in 8\r\nPUB %s in 0\r\n\r\n", others[i]);
        wire_client_say(a, text);
        wire_client_expect(a, "NATS/1.0 503\r\n", NULL);
        wire_client_say(a, "UNSUB 8\r\n");
    }
    listens(b, "$SYS.>");
    wire_client_close(login(server, "a", "a"));
    wire_client_say(b, "PUB $SYS.mine 2\r\nhi\r\n");
    wire_client_expect(b, "MSG $SYS.mine 1 2\r\nhi\r\n", text);
    assert_string_equal(text, "MSG $SYS.mine 1 2\r\nhi\r\n"); /* and nothing before it */
    wire_client_close(a);
    wire_client_close(b);
    rb_server_stop(server);
}

TEST(connections_are_kicked)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys = login(server, "admin", "pw"), *a = login(server, "a", "a");
    char text[WIRE_CLIENT_TEXT_MAX], subject[128], body[64], id[57];
    ask(sys, "$SYS.REQ.SERVER.PING.IDZ", "", text);
    (void)snprintf(id, sizeof(id), "%s", strstr(text, "\"id\":\"") + 6);
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.KICK", id);
    ask(sys, subject, "{\"cid\":999}", text);
    expect_part(text,
                "\"error\":{\"code\":500,\"description\":\"no such client or leafnode id\"}}");
    ask(sys, "$SYS.REQ.ACCOUNT.A.CONNZ", "", text);
    (void)snprintf(body, sizeof(body), "{\"cid\":%d}", atoi(strstr(text, "{\"cid\":") + 7));
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.LDM", id);
    ask(sys, subject, body, text);
    expect_part(text, "\"time\":\"");
    assert_null(strstr(text, "\"error\""));
    wire_client_expect(a, "\"ldm\":true", NULL);
    struct wire_client *ear = login(server, "admin", "pw");
    listens(ear, "$SYS.ACCOUNT.A.DISCONNECT");
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.KICK", id);
    ask(sys, subject, body, text);
    assert_null(strstr(text, "\"error\""));
    wire_client_expect(ear, "\"reason\":\"Kicked\"}", NULL);
    wire_client_close(ear);
    (void)snprintf(subject, sizeof(subject), "$SYS.REQ.SERVER.%s.RELOAD", id);
    ask(sys, subject, "", text);
    assert_null(strstr(text, "\"error\"")); /* an embedded server reads its text again */
    wire_client_close(a);
    wire_client_close(sys);
    rb_server_stop(server);
}

TEST(subscribers_are_counted)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys = login(server, "admin", "pw"), *a[4];
    char text[WIRE_CLIENT_TEXT_MAX];
    for (int i = 0; i < 4; i++) {
        a[i] = login(server, "a", "a");
        wire_client_say(a[i], "SUB orders.eu 1\r\nSUB orders.* workers 2\r\nPING\r\n");
        wire_client_expect(a[i], "PONG\r\n", NULL);
    }
    ask(sys, "$SYS.REQ.ACCOUNT.NSUBS", "{\"acc\":\"A\",\"subject\":\"orders.eu\"}", text);
    assert_string_equal(text, "8\r\n");
    ask(sys, "$SYS.REQ.ACCOUNT.NSUBS", "{\"acc\":\"A\",\"subject\":\"orders.us\"}", text);
    assert_string_equal(text, "4\r\n");
    ask(sys, "$SYS.REQ.ACCOUNT.NSUBS",
        "{\"acc\":\"A\",\"subject\":\"orders.eu\",\"queue\":\"d29ya2Vycw==\"}", text);
    assert_string_equal(text, "4\r\n");
    ask(sys, "$SYS.REQ.ACCOUNT.NSUBS", "{\"acc\":\"A\",\"subject\":\"orders.>\"}", text);
    assert_string_equal(text, "8\r\n");
    ask(sys, "$SYS.DEBUG.SUBSCRIBERS", "orders.>", text);
    assert_string_equal(text, "0\r\n"); /* of who asks: the system account */
    for (int i = 0; i < 4; i++) {
        wire_client_close(a[i]);
    }
    wire_client_close(sys);
    rb_server_stop(server);
}

TEST(the_end_is_told_on_every_shard)
{
    struct rb_server *server = start(BASE USERS);
    struct wire_client *sys[6];
    for (int i = 0; i < 6; i++) {
        sys[i] = login(server, "admin", "pw");
        listens(sys[i], "$SYS.SERVER.*.SHUTDOWN");
    }
    rb_server_stop(server);
    for (int i = 0; i < 6; i++) {
        wire_client_expect(sys[i], ".SHUTDOWN 1 ", NULL);
        wire_client_expect(sys[i], "\r\n{\"name\":\"one\",", NULL);
        wire_client_close(sys[i]);
    }
}

TEST(without_a_system_account_there_is_nothing)
{
    struct rb_server *server =
        start(BASE "no_system_account: true\naccounts { A { users: [{user: a, password: a}] } }\n");
    struct wire_client *a = login(server, "a", "a");
    wire_client_say(a, "SUB in 8\r\nPUB $SYS.REQ.USER.INFO in 0\r\n\r\n");
    wire_client_expect(a, "NATS/1.0 503\r\n", NULL);
    wire_client_close(a);
    rb_server_stop(server);
}
