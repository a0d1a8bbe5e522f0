/* test_watchdog.c - signs of life to a service manager: they come while every shard works, and stop when one hangs. */
#include "server/process/watchdog.h"

#include <errno.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <time.h>
#include <unistd.h>

#include "base/list.h"
#include "limit.h"
#include "node_rig.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "test.h"

#define INTERVAL_USEC 300000

struct fixture {
    struct rb_config config;
    struct rb_log log;
    struct rb_node *node;
    char dir[32], path[64];
    int fd;
};

static int set_up(void **state)
{
    static struct fixture f;
    char error[RB_NODE_ERROR_MAX];
    f = (struct fixture){ .log = { .fd = -1 } };
    rb_config_defaults(&f.config);
    assert_int_equal(rb_config_seal(&f.config, error), RB_OK);
    (void)snprintf(f.config.host, sizeof(f.config.host), "127.0.0.1");
    f.config.port = -1;
    f.config.shards = 2;
    struct rb_node_options options = { .config = &f.config,
                                       .log = &f.log,
                                       .system = &rb_system_account };
    assert_int_equal(node_rig_start(&options, &f.node, error), RB_OK);
    (void)snprintf(f.dir, sizeof(f.dir), "/tmp/watchdog.XXXXXX");
    assert_non_null(mkdtemp(f.dir));
    (void)snprintf(f.path, sizeof(f.path), "%s/socket", f.dir);
    struct sockaddr_un addr = { .sun_family = AF_UNIX };
    (void)snprintf(addr.sun_path, sizeof(addr.sun_path), "%s", f.path);
    f.fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(f.fd, (struct sockaddr *)&addr, sizeof(addr)), 0);
    *state = &f;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    (void)close(f->fd);
    (void)unlink(f->path);
    (void)rmdir(f->dir);
    rb_config_deinit(&f->config);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

/* Waits for a sign of life, for at most so long. */
static bool hears(const struct fixture *f, long usec)
{
    char text[64];
    struct timeval limit = { .tv_sec = usec / 1000000, .tv_usec = usec % 1000000 };
    assert_int_equal(setsockopt(f->fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof(limit)), 0);
    ssize_t len;
    do { /* completions of this thread's ring interrupt it */
        len = recv(f->fd, text, sizeof(text), 0);
    } while (len < 0 && errno == EINTR);
    if (len > 0) {
        assert_int_equal(len, strlen("WATCHDOG=1\n"));
        assert_memory_equal(text, "WATCHDOG=1\n", (size_t)len);
    }
    return len > 0;
}

struct block {
    struct rb_task task;
    _Atomic bool entered, go_on;
};

static void hang(struct rb_shard *shard, struct rb_task *task)
{
    struct block *block = RB_CONTAINER(task, struct block, task);
    atomic_store(&block->entered, true);
    while (!atomic_load(&block->go_on)) {
        (void)nanosleep(&(struct timespec){ .tv_nsec = 1000000 }, NULL);
    }
}

TEST(signs_stop_with_one_shard)
{
    struct fixture *f = *state;
    struct rb_watchdog *watchdog;
    static struct block block;
    assert_int_equal(rb_watchdog_start(f->node, f->path, INTERVAL_USEC, &f->log, &watchdog), RB_OK);
    for (uint32_t i = 0; i < 5; i++) {
        assert_true(hears(f, LIMIT_MS * 1000L));
    }
    block = (struct block){ .task = { .run = hang } };
    assert_true(rb_node_post(f->node, 1, &block.task));
    WAIT_UNTIL(atomic_load(&block.entered));
    /* At most one more, for answers that were given before. Only time can show the silence. */
    for (uint32_t late = 1; hears(f, runs_timed_checks() ? 3 * INTERVAL_USEC : 1); late++) {
        assert_timed(late <= 2);
    }
    atomic_store(&block.go_on, true);
    assert_true(hears(f, LIMIT_MS * 1000L));
    rb_watchdog_stop(watchdog);
    rb_node_stop(f->node);
    rb_watchdog_free(watchdog);
}
