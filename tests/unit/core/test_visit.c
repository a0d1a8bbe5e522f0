/* Visits in slices see what stays exactly once, whatever comes and goes between two slices. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/conn/state.h"
#include "core/conn/visit.h"
#include "limit.h"
#include "node_rig.h"
#include "server/shard/shard.h"
#include "server/collect/report.h"
#include "server/system/events.h"
#include "test.h"
#include "transport/pipe/pipe.h"

#define CLIENTS 8
#define SUBS 600

struct fixture {
    struct rb_config config;
    struct rb_log log;
    struct rb_node *node;
    struct rb_pipe *pipes[CLIENTS];
    uint32_t pipe_count;
    /* Of the visit: */
    struct rb_visit visit;
    bool in_conn, done;
    uint32_t conns_seen[CLIENTS + 1], subs_seen[CLIENTS + 1][2 * SUBS]; /* by cid; by sid */
};

static void say(struct rb_pipe *pipe, const char *text)
{
    char c = 0, before = 0;
    size_t got;
    assert_int_equal(rb_pipe_write(pipe, text, strlen(text), LIMIT_NS, NULL), RB_OK);
    assert_int_equal(rb_pipe_write(pipe, "PING\r\n", 6, LIMIT_NS, NULL), RB_OK);
    while (before != 'O' || c != 'N') { /* of PONG */
        before = c;
        assert_int_equal(rb_pipe_read(pipe, &c, 1, LIMIT_NS, &got), RB_OK);
        assert_int_equal(got, 1);
    }
}

static void join(struct fixture *f, uint32_t subs)
{
    char text[64];
    struct rb_pipe **pipe = &f->pipes[f->pipe_count++];
    assert_int_equal(rb_node_connect(f->node, pipe), RB_OK);
    say(*pipe, "CONNECT {\"verbose\":false}\r\n");
    for (uint32_t i = 0; i < subs; i++) {
        (void)snprintf(text, sizeof(text), "SUB s.%u %u\r\n", i, i);
        assert_int_equal(rb_pipe_write(*pipe, text, strlen(text), LIMIT_NS, NULL), RB_OK);
    }
    say(*pipe, "");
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
    f.config.shards = 1;
    f.config.max_subscriptions = 0;
    struct rb_node_options options = {
        .config = &f.config, .log = &f.log, .system = &rb_system_account, .in_process = true
    };
    assert_int_equal(node_rig_start(&options, &f.node, error), RB_OK);
    for (int i = 0; i < 4; i++) {
        join(&f, SUBS);
    }
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < f->pipe_count; i++) {
        if (f->pipes[i] != NULL) {
            rb_pipe_close(f->pipes[i]);
        }
    }
    rb_node_stop(f->node);
    rb_config_deinit(&f->config);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void begin(void *shard, void *arg)
{
    struct fixture *f = arg;
    rb_visit_begin(rb_shard_core(shard), &f->visit);
}

static void slice(void *shard, void *arg)
{
    struct fixture *f = arg;
    struct rb_core *core = rb_shard_core(shard);
    for (int steps = 0; steps < 97 && !f->done; steps++) {
        const struct rb_sub *sub = f->in_conn ? rb_visit_sub(&f->visit) : NULL;
        if (sub != NULL) {
            uint64_t sid;
            assert_true(rb_slice_decimal(rb_slice_of(sub->sid, sub->sid_len), 9, &sid));
            f->subs_seen[sub->conn->client.cid][sid]++;
            continue;
        }
        const struct rb_conn *conn = rb_visit_conn(core, &f->visit);
        f->done = conn == NULL;
        f->in_conn = conn != NULL && rb_visit_subs(&f->visit, conn);
        if (conn != NULL) {
            f->conns_seen[conn->client.cid]++;
        }
    }
    if (f->done) {
        rb_visit_end(core, &f->visit);
    }
}

static void count_kept(void *shard, void *arg)
{
    uint32_t *count = arg;
    *count = 0;
    for (const struct rb_sub *sub = rb_shard_core(shard)->conn_room->kept_subs; sub != NULL;
         sub = sub->next_done) {
        (*count)++;
    }
}

static void ask(struct fixture *f, rb_ask what, void *arg)
{
    assert_int_equal(rb_node_ask(f->node, 0, what, arg, NULL, LIMIT_NS), RB_OK);
}

/* Each client drops the odd ones and takes new ones, a few per slice; the third leaves, others come. */
TEST(what_stays_is_seen_once)
{
    struct fixture *f = *state;
    char text[64];
    ask(f, begin, f);
    for (uint32_t round = 0; !f->done; round++) {
        ask(f, slice, f);
        for (uint32_t i = round * 20; i < round * 20 + 20 && i < SUBS; i++) {
            for (uint32_t k = 0; k < 4; k++) {
                (void)snprintf(text, sizeof(text), i % 2 != 0 ? "UNSUB %u\r\n" : "SUB new %u\r\n",
                               i % 2 != 0 ? i : SUBS + i);
                if (k != 2 || round < 5) {
                    say(f->pipes[k], text);
                }
            }
        }
        if (round == 5) {
            rb_pipe_close(f->pipes[2]);
            f->pipes[2] = NULL;
        } else if (round == 8) {
            join(f, 3);
        }
    }
    for (uint32_t cid = 1; cid <= 4; cid++) {
        assert_true(f->conns_seen[cid] == 1 || (cid == 3 && f->conns_seen[cid] == 0));
        for (uint32_t sid = 0; sid < SUBS; sid++) {
            bool stayed = sid % 2 == 0 && cid != 3;
            assert_true(f->subs_seen[cid][sid] <= 1);
            assert_true(f->subs_seen[cid][sid] == 1 || !stayed);
        }
    }
    uint32_t kept = 1;
    for (int i = 0; i < 1000 && kept > 0; i++) {
        ask(f, count_kept, &kept);
    }
    assert_int_equal(kept, 0);
}

TEST(snapshots_are_whole)
{
    struct fixture *f = *state;
    struct rb_report_request request = { .conns = RB_CONNS_OPEN,
                                         .conn_subs = true,
                                         .conn_account = -1,
                                         .subs = true,
                                         .sub_account = -1 };
    struct rb_report report;
    rb_report_init(&report, &request);
    assert_int_equal(rb_node_ask_some(f->node, 0, rb_shard_report, &report, NULL, LIMIT_NS), RB_OK);
    assert_false(report.incomplete);
    assert_int_equal(report.conn_count, 4);
    assert_int_equal(report.conns[2].sub_count, SUBS);
    assert_int_equal(report.sub_count, 4 * SUBS);
    rb_report_deinit(&report);
}
