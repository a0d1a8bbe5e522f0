/* What an administrator may do to one client, and questions to shards. */
#include <poll.h>
#include <stdio.h>
#include <string.h>

#include "core/account/account.h"
#include "limit.h"
#include "ringbus/check.h"
#include "ringbus/ringbus.h"
#include "node_rig.h"
#include "server/collect/report.h"
#include "server/shard/shard.h"
#include "server/system/events.h"
#include "test.h"
#include "transport/pipe/pipe.h"

struct fixture {
    struct rb_config config;
    struct rb_log log;
    struct rb_node *node;
    struct rb_pipe *pipe;
};

static void say(struct rb_pipe *pipe, const char *text)
{
    assert_int_equal(rb_pipe_write(pipe, text, strlen(text), LIMIT_NS, NULL), RB_OK);
}

/* True when `text` came, false when the server ended the connection first. */
static bool hears(struct rb_pipe *pipe, const char *text)
{
    char buf[8192];
    size_t len = 0, wanted = strlen(text), got;
    while (len < sizeof(buf) && rb_pipe_read(pipe, buf + len, 1, LIMIT_NS, &got) == RB_OK &&
           got > 0) {
        len++;
        if (len >= wanted && memcmp(buf + len - wanted, text, wanted) == 0) {
            return true;
        }
    }
    return false;
}

static int setup(void **state)
{
    static struct fixture f;
    char error[RB_NODE_ERROR_MAX];
    f = (struct fixture){ .log = { .fd = -1 } };
    rb_config_defaults(&f.config);
    assert_int_equal(rb_config_seal(&f.config, error), RB_OK);
    (void)snprintf(f.config.host, sizeof(f.config.host), "127.0.0.1");
    f.config.port = -1;
    f.config.shards = 3;
    f.config.balance_shards = false;
    struct rb_node_options options = {
        .config = &f.config, .log = &f.log, .system = &rb_system_account, .in_process = true
    };
    assert_int_equal(node_rig_start(&options, &f.node, error), RB_OK);
    assert_int_equal(rb_node_connect(f.node, &f.pipe), RB_OK);
    assert_true(hears(f.pipe, " \r\n"));
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    rb_pipe_close(f->pipe);
    rb_node_stop(f->node);
    rb_config_deinit(&f->config);
    return 0;
}

TEST_FIXTURE(setup, teardown);

TEST(kick)
{
    struct fixture *f = *state;
    char error[RB_NODE_ERROR_MAX];
    assert_int_equal(rb_node_kick(f->node, 77, error), RB_ERR_INVALID);
    assert_string_equal(error, "no such client or leafnode id");
    assert_int_equal(rb_node_kick(f->node, 1, error), RB_OK);
    assert_false(hears(f->pipe, "-ERR"));
    assert_int_equal(rb_node_kick(f->node, 1, error), RB_ERR_INVALID); /* gone */
}

TEST(send_away)
{
    struct fixture *f = *state;
    char error[RB_NODE_ERROR_MAX];
    assert_int_equal(rb_node_send_away(f->node, 77, error), RB_ERR_INVALID);
    assert_string_equal(error, "no such client id");
    assert_int_equal(rb_node_send_away(f->node, 1, error), RB_ERR_INVALID); /* no CONNECT yet */
    assert_non_null(strstr(error, "does not support Lame Duck Mode"));
    say(f->pipe, "CONNECT {\"verbose\":false,\"protocol\":1}\r\nPING\r\n");
    assert_true(hears(f->pipe, "PONG\r\n"));
    assert_int_equal(rb_node_send_away(f->node, 1, error), RB_OK);
    assert_true(hears(f->pipe, "\"ldm\":true"));
    say(f->pipe, "PING\r\n"); /* only told: it may go when it likes */
    assert_true(hears(f->pipe, "PONG\r\n"));
}

static void count(void *shard, void *arg)
{
    (*(int *)arg)++;
}

/* A subscription of shard 1, whose turn then does not end until the test lets it. */
struct held {
    struct rb_internal_sub internal;
    struct rb_chore chore;
    _Atomic bool released;
};

static bool hold_turn(struct rb_chore *chore, uint32_t steps)
{
    struct held *held = RB_CONTAINER(chore, struct held, chore);
    for (int ms = 0; ms < LIMIT_MS && !atomic_load(&held->released); ms++) {
        (void)usleep(1000);
    }
    return false;
}

static void listen_and_hold(void *shard, void *arg)
{
    struct held *held = arg;
    struct rb_core *core = rb_shard_core(shard);
    rb_assert(rb_account_listen(rb_account_of_policy(core, 0), RB_S("word"), &held->internal) ==
              RB_OK);
    rb_chore_init(&held->chore, "holding the turn", hold_turn);
    rb_chores_add(&core->chores, &held->chore);
}

static bool listen_and_hold_in_slices(void *shard, void *arg, uint32_t steps)
{
    listen_and_hold(shard, arg);
    return false;
}

static void unlisten(void *shard, void *arg)
{
    struct held *held = arg;
    rb_chore_cancel(&held->chore); /* a turn that was late has left it to the next one */
    rb_account_unlisten(rb_account_of_policy(rb_shard_core(shard), 0), &held->internal);
}

static void weigh(void *shard, void *arg)
{
    *(uint32_t *)arg =
        rb_account_wanted(rb_account_of_policy(rb_shard_core(shard), 0), RB_S("word"));
}

static void expect_known_to_shard_0(struct rb_node *node, struct held *held)
{
    uint32_t weight = 0;
    /* The turn that takes the first question may have looked for mail before there was some. */
    for (int i = 0; i < 2; i++) {
        assert_int_equal(rb_node_ask(node, 0, weigh, &weight, NULL, LIMIT_NS), RB_OK);
    }
    atomic_store(&held->released, true);
    assert_int_equal(rb_node_ask(node, 1, unlisten, held, NULL, LIMIT_NS), RB_OK);
    assert_int_equal(weight, 1);
}

/* Whoever sees a subscription in a shard's answer may publish to it on any shard. */
TEST(answer_follows_mail)
{
    struct fixture *f = *state;
    struct held held = { 0 };
    assert_int_equal(rb_node_ask(f->node, 1, listen_and_hold, &held, NULL, LIMIT_NS), RB_OK);
    expect_known_to_shard_0(f->node, &held);
}

TEST(answer_in_slices_follows_mail)
{
    struct fixture *f = *state;
    struct held held = { 0 };
    assert_int_equal(rb_node_ask_some(f->node, 1, listen_and_hold_in_slices, &held, NULL, LIMIT_NS),
                     RB_OK);
    expect_known_to_shard_0(f->node, &held);
}

/* When lame duck mode has ended it, nothing reaches the shards any more, but their numbers are there. */
TEST(ended)
{
    struct fixture *f = *state;
    char error[RB_NODE_ERROR_MAX];
    int calls = 0;
    struct rb_pipe *pipe;
    assert_int_equal(rb_node_ask(f->node, 1, count, &calls, NULL, LIMIT_NS), RB_OK);
    assert_int_equal(calls, 1);
    assert_true(rb_node_accepting(f->node));
    assert_int_equal(rb_node_kick(f->node, 1, error), RB_OK);
    assert_false(hears(f->pipe, "-ERR"));
    for (struct rb_server_metrics stats = { .connections = 1 }; stats.connections > 0;) {
        rb_node_stats(f->node, &stats);
    }
    assert_int_equal(rb_node_wait(f->node, 0), RB_ERR_TIMEOUT);
    assert_true(rb_node_lame_duck(f->node)); /* nobody is there: it ends at once */
    assert_int_equal(rb_node_wait(f->node, LIMIT_NS), RB_OK);
    assert_false(rb_node_accepting(f->node));
    assert_int_equal(rb_node_ask(f->node, 1, count, &calls, NULL, LIMIT_NS), RB_ERR_CANCELED);
    assert_int_equal(rb_node_connect(f->node, &pipe), RB_ERR_CANCELED);
    assert_int_equal(rb_node_reload(f->node, &f->config, error), RB_ERR_CANCELED);
    assert_false(rb_node_lame_duck(f->node));
    struct rb_server_metrics stats;
    rb_node_stats(f->node, &stats);
    assert_int_equal(stats.connections_total, 1);
}

/* A node that is made and never opened. */
TEST(never_opened)
{
    struct fixture *f = *state;
    char error[RB_NODE_ERROR_MAX];
    struct rb_node *node;
    struct rb_node_options options = { .config = &f->config,
                                       .log = &f->log,
                                       .system = &rb_system_account };
    assert_int_equal(rb_node_create(&options, &node, error), RB_OK);
    assert_int_equal(rb_node_id(node)[0], 'N');
    rb_node_stop(node);
}
