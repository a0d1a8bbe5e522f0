/* A server's choice of driver: io_uring where it works; where a seccomp profile refuses it, epoll with one WRN line; epoll when
 * it is asked for. */
#include <stdio.h>
#include <string.h>

#include <sys/wait.h>
#include <unistd.h>

#include "limit.h"
#include "refuse_uring.h"
#include "ringbus/ringbus.h"
#include "server/config/config.h"
#include "server/node/driver.h"
#include "test.h"

/* Exit codes of the child. */
enum { CHILD_GOOD, CHILD_NO_FILTER, CHILD_NO_SERVER, CHILD_WRONG_DRIVER, CHILD_SILENT, CHILD_DEAF };

static void count_warnings(void *ctx, int level, const char *line)
{
    int *count = ctx;
    *count +=
        level == RB_LINE_WRN && strstr(line, "epoll") != NULL && strstr(line, "io_uring") != NULL;
}

static bool hears(struct rb_connection *connection, const char *text)
{
    char buf[4096] = "";
    for (size_t len = 0, count; strstr(buf, text) == NULL; len += count) {
        if (len == sizeof(buf) - 1 ||
            rb_connection_read(connection, buf + len, sizeof(buf) - 1 - len, LIMIT_NS, &count) !=
                RB_IO_OK ||
            count == 0) {
            return false;
        }
    }
    return true;
}

static bool talks(struct rb_server *server)
{
    struct rb_connection *connections[2];
    for (int i = 0; i < 2; i++) { /* one on each shard */
        if (rb_server_connect(server, &connections[i]) != RB_IO_OK) {
            return false;
        }
    }
    const char *subscribe = "CONNECT {\"verbose\":false}\r\nSUB a 1\r\nPING\r\n";
    (void)rb_connection_write(connections[0], subscribe, strlen(subscribe), LIMIT_NS, NULL);
    if (!hears(connections[0], "PONG\r\n")) {
        return false;
    }
    (void)rb_connection_write(connections[1], "PUB a 2\r\nhi\r\n", 13, LIMIT_NS, NULL);
    bool heard = hears(connections[0], "MSG a 1 2\r\nhi\r\n");
    rb_connection_close(connections[0]);
    rb_connection_close(connections[1]);
    return heard;
}

static int serve(const char *text, const char *transport, int warnings)
{
    int seen = 0;
    struct rb_server_options options = RB_SERVER_OPTIONS_INIT;
    options.config_text = text;
    options.start_timeout_ns = LIMIT_NS;
    options.host = "127.0.0.1";
    options.port = -1;
    options.shards = 2;
    options.in_process = true;
    options.log = count_warnings;
    options.log_ctx = &seen;
    char error[256];
    struct rb_server *server = rb_server_start(&options, error, sizeof(error));
    if (server == NULL) {
        return CHILD_NO_SERVER;
    }
    int code = strcmp(rb_server_transport(server), transport) != 0 ? CHILD_WRONG_DRIVER
               : !talks(server)                                    ? CHILD_DEAF
                                                                   : CHILD_GOOD;
    rb_server_stop(server);
    return code == CHILD_GOOD && seen != warnings ? CHILD_SILENT : code;
}

static int serve_refused(void)
{
    return refuse_uring() ? serve(NULL, "epoll", 1) : CHILD_NO_FILTER;
}

static int serve_epoll(void)
{
    return refuse_uring() ? serve("transport: epoll\n", "epoll", 0) : CHILD_NO_FILTER;
}

static int in_child(int (*child)(void))
{
    pid_t pid = fork();
    assert_true(pid >= 0);
    if (pid == 0) {
        _exit(child());
    }
    int status = 0;
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status));
    return WEXITSTATUS(status);
}

TEST(where_refused_epoll_serves)
{
    assert_int_equal(in_child(serve_refused), CHILD_GOOD);
}

TEST(epoll_when_asked_for)
{
    assert_int_equal(in_child(serve_epoll), CHILD_GOOD);
    assert_int_equal(serve("transport: epoll\n", "epoll", 0), CHILD_GOOD);
}

/* Refused before anything is started, in words that say what to do. The names of ports are EAL's business. */
TEST(without_dpdk_it_is_refused)
{
    char why[RB_DRIVER_WHY_MAX];
    struct rb_log log = { .fd = -1 };
    struct rb_driver *driver = NULL;
    struct rb_config_dpdk dpdk = {
        .networks.ipv4 = { .address = { .family = 4, .ip = { 10, 0, 0, 2 } }, .prefix = 24 }
    };
    struct rb_driver_options options = {
        .shard_count = 1, .transport = "dpdk", .dpdk = &dpdk, .log = &log
    };
    if (rb_config_has_dpdk()) {
        print_message("SKIP a build without DPDK: this one has it\n");
        skip();
    }
    assert_int_equal(rb_driver_create(&options, &driver, why), RB_ERR_UNSUPPORTED);
    assert_non_null(strstr(why, "built without DPDK"));
    assert_null(driver);
}

TEST(unknown_transport)
{
    char why[RB_DRIVER_WHY_MAX];
    struct rb_log log = { .fd = -1 };
    struct rb_driver *driver = NULL;
    struct rb_driver_options options = { .shard_count = 1, .transport = "pigeons", .log = &log };
    assert_int_equal(rb_driver_create(&options, &driver, why), RB_ERR_UNSUPPORTED);
    assert_non_null(strstr(why, "pigeons"));
    assert_null(driver);
    rb_driver_destroy(NULL);
}
