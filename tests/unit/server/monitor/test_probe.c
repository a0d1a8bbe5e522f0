/* test_probe.c - the listener for health probes: one word about the server, to anybody, and nothing else. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "fake_view.h"
#include "server/monitor/probe.h"
#include "test.h"

struct fixture {
    struct fake_view fake;
    struct rb_log log;
    struct rb_probe *probe;
    uint32_t examined; /* how often the server was looked at */
    struct rb_monitor_source source;
    char answer[2048];
};

static enum rb_err open_counted(void *ctx, struct rb_monitor_view *view)
{
    struct fixture *f = ctx;
    f->examined++;
    return f->source.open(f->source.ctx, view);
}

static enum rb_err collect(void *ctx, const struct rb_report_request *request,
                           const struct rb_report **ret_snapshot)
{
    struct fixture *f = ctx;
    return f->source.collect(f->source.ctx, request, ret_snapshot);
}

static void close_view(void *ctx, struct rb_monitor_view *view)
{
    struct fixture *f = ctx;
    f->source.close(f->source.ctx, view);
}

static enum rb_err start_at(struct fixture *f, const char *host, int32_t port,
                            struct rb_probe **ret_probe, char error[RB_MONITOR_ERROR_MAX])
{
    f->source = fake_source(&f->fake);
    struct rb_probe_options options = { .source = { f, open_counted, collect, close_view },
                                        .log = &f->log,
                                        .host = host,
                                        .port = port };
    return rb_probe_start(&options, ret_probe, error);
}

static int set_up(void **state)
{
    char error[RB_MONITOR_ERROR_MAX];
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    fake_init(&f->fake);
    rb_log_init(&f->log);
    f->log.fd = -1;
    assert_int_equal(start_at(f, "127.0.0.1", -1, &f->probe, error), RB_OK);
    *state = f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    rb_probe_stop(f->probe);
    assert_int_equal(f->fake.open_count, 0);
    fake_deinit(&f->fake);
    free(f);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Sends a request line; the answer is its status and its body: "200 ok\n". */
static const char *ask(struct fixture *f, const char *line)
{
    char request[512], whole[1024];
    struct sockaddr_in addr = { .sin_family = AF_INET,
                                .sin_port = htons(rb_probe_port(f->probe)),
                                .sin_addr.s_addr = htonl(INADDR_LOOPBACK) };
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&addr, sizeof(addr)), 0);
    int len = snprintf(request, sizeof(request),
                       "%s HTTP/1.1\r\nHost: h\r\nConnection: close\r\n\r\n", line);
    assert_int_equal(write(fd, request, (size_t)len), len);
    size_t have = 0;
    ssize_t got;
    while ((got = read(fd, whole + have, sizeof(whole) - 1 - have)) > 0) {
        have += (size_t)got;
    }
    whole[have] = '\0';
    (void)close(fd);
    const char *body = strstr(whole, "\r\n\r\n");
    assert_non_null(body);
    (void)snprintf(f->answer, sizeof(f->answer), "%.3s %s", whole + strlen("HTTP/1.1 "), body + 4);
    return f->answer;
}

TEST(says_one_word)
{
    struct fixture *f = *state;
    assert_string_equal(ask(f, "GET /healthz"), "200 ok\n");
    assert_string_equal(ask(f, "GET /healthz?js-enabled-only=true"), "200 ok\n");
    assert_string_equal(ask(f, "HEAD /healthz?js-server-only=true"), "200 ");
}

TEST(says_that_clients_cannot_connect)
{
    struct fixture *f = *state;
    f->fake.not_accepting = true;
    assert_string_equal(ask(f, "GET /healthz"), "503 unavailable\n");
}

/* No page, and no name of an account or a stream: strangers may ask. */
TEST(says_nothing_else)
{
    struct fixture *f = *state;
    assert_string_equal(ask(f, "GET /varz"), "404 unknown\n");
    assert_string_equal(ask(f, "GET /"), "404 unknown\n");
    assert_string_equal(ask(f, "GET /healthz/"), "404 unknown\n");
    assert_string_equal(ask(f, "GET /healthz?account=A&stream=S"), "400 invalid\n");
    assert_string_equal(ask(f, "GET /healthz?details=true"), "400 invalid\n");
    assert_int_equal(f->examined, 0);
}

TEST(looks_once_a_second)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 20; i++) {
        assert_string_equal(ask(f, "GET /healthz"), "200 ok\n");
    }
    assert_in_range(f->examined, 1, 10); /* a slow machine may take seconds */
}

TEST(names_an_address_that_it_cannot_have)
{
    struct fixture *f = *state;
    char error[RB_MONITOR_ERROR_MAX], expected[RB_MONITOR_ERROR_MAX];
    struct rb_probe *second;
    int32_t port = rb_probe_port(f->probe);
    assert_int_equal(start_at(f, "127.0.0.1", port, &second, error), RB_ERR_IN_USE);
    (void)snprintf(expected, sizeof(expected),
                   "can't listen for probes on 127.0.0.1:%d: address already in use", port);
    assert_string_equal(error, expected);
    assert_int_not_equal(start_at(f, "no.address", -1, &second, error), RB_OK);
    assert_non_null(strstr(error, "no.address"));
}
