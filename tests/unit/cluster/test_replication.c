/* test_lanes.c - servers with different numbers of shards exchange frames of all sizes, over TLS and with a password,
 * while connections break. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cluster/cluster.h"
#include "replication_rig.h"
#include "limit.h"
#include "test.h"
#include "tls_pair.h"

#define SERVERS 3
#define FRAMES 120 /* per lane from home to home */
#define BREAKS 12
#define BURST 16
#define LONG_NUMBER 7 /* its frame is as long as allowed */

struct body {
    uint32_t from, from_home, to, to_home, lane, number, len;
};

/* Frames from one home to another on one lane. */
struct flow {
    uint32_t next;              /* the sender's */
    _Atomic uint32_t last, got; /* the receiver's */
};

static struct lane_server servers[SERVERS], wrong, plain;
static struct flow flows[SERVERS][LANE_HOMES_MAX][SERVERS][LANE_HOMES_MAX][RB_CHANNEL_COUNT];
static _Atomic uint32_t goal, rooms, strangers;
static _Atomic uint32_t met[SERVERS]; /* by all homes of a server */
static _Atomic bool lossless;
static _Atomic(const char *) fault; /* the first reason counts */

static void blame(const char *why)
{
    const char *none = NULL;
    (void)atomic_compare_exchange_strong(&fault, &none, why);
}

static uint32_t index_of(uint64_t number)
{
    uint32_t at = 0;
    while (at < SERVERS && servers[at].number != number) {
        at++;
    }
    return at;
}

static uint8_t counting[RB_REPLICATION_FRAME_MAX + 256];

static const uint8_t *filling_of(uint32_t number)
{
    return counting + number % 256;
}

static void take(void *ctx, struct rb_home_id from, enum rb_channel lane, struct rb_slice frame)
{
    const struct lane_home *home = ctx;
    uint32_t server = index_of(from.node), to = (uint32_t)(home->server - servers);
    struct body body;
    if (atomic_load(&goal) == 0) {
        return; /* only bytes */
    }
    if (server == SERVERS || frame.len < sizeof(body)) {
        blame("a frame of a stranger");
        return;
    }
    memcpy(&body, frame.ptr, sizeof(body));
    if (body.from != server || body.from_home != from.home || body.to != to ||
        body.to_home != home->index || body.lane != lane || body.len != frame.len) {
        blame("a frame of another lane");
        return;
    }
    if (memcmp(frame.ptr + sizeof(body), filling_of(body.number), frame.len - sizeof(body)) != 0) {
        blame("a changed frame");
        return;
    }
    struct flow *flow = &flows[server][from.home][to][home->index][lane];
    uint32_t last = atomic_load(&flow->last);
    if (body.number <= last || (atomic_load(&lossless) && body.number != last + 1)) {
        blame("a frame out of order");
    }
    atomic_fetch_add(&flow->got, 1);
    atomic_store(&flow->last, body.number);
}

static uint32_t filler_of(uint32_t number)
{
    return number == LONG_NUMBER ? RB_REPLICATION_FRAME_MAX - (uint32_t)sizeof(struct body)
           : number % 10 == 3    ? 16000 + number * 97
                                 : number * 37 % 2000;
}

/* False: refused, room() follows. */
static bool send_one(struct lane_home *home, struct body *body)
{
    uint32_t filler = filler_of(body->number);
    body->len = (uint32_t)sizeof(*body) + filler;
    const struct rb_slice parts[] = { rb_slice_of(body, sizeof(*body)),
                                      rb_slice_of(filling_of(body->number), filler) };
    struct rb_home_id to = { servers[body->to].number, body->to_home };
    enum rb_err err = home->lanes.send(home->lanes.ctx, to, (enum rb_channel)body->lane, parts, 2);
    if (err != RB_OK && err != RB_ERR_STALE && err != RB_ERR_FULL) {
        blame(rb_err_text(err));
    }
    return err == RB_OK;
}

/* Sends some frames on a lane until the receiver has those up to the goal. */
static void push(struct lane_home *home, uint32_t to, uint32_t to_home, uint32_t lane)
{
    uint32_t from = (uint32_t)(home->server - servers), max = atomic_load(&goal);
    struct flow *flow = &flows[from][home->index][to][to_home][lane];
    struct body body = {
        .from = from, .from_home = home->index, .to = to, .to_home = to_home, .lane = lane
    };
    for (uint32_t i = 0; i < BURST && atomic_load(&flow->last) < max; i++) {
        body.number = flow->next + 1;
        if ((atomic_load(&lossless) && flow->next == max) || !send_one(home, &body)) {
            return;
        }
        flow->next++;
    }
}

static void push_all(struct lane_home *home, void *arg)
{
    (void)arg;
    for (uint32_t to = 0; to < SERVERS; to++) {
        for (uint32_t i = 0; &servers[to] != home->server && i < servers[to].home_count; i++) {
            for (uint32_t lane = 0; lane < RB_CHANNEL_COUNT; lane++) {
                push(home, to, i, lane);
            }
        }
    }
}

static void room(void *ctx, struct rb_home_id to, enum rb_channel lane)
{
    if (atomic_load(&goal) > 0) {
        push(ctx, index_of(to.node), to.home, lane);
    } else if (ctx == &servers[1].homes[1] && lane == RB_CHANNEL_ENTRIES &&
               to.node == servers[0].number) {
        atomic_fetch_add(&rooms, 1);
    }
}

static void changed(void *ctx, uint64_t node, uint32_t home_count)
{
    const struct lane_home *home = ctx;
    (void)node;
    atomic_fetch_add(&met[home->server - servers], home_count > 0 ? 1 : UINT32_MAX);
}

static void stranger_take(void *ctx, struct rb_home_id from, enum rb_channel lane,
                          struct rb_slice frame)
{
    (void)ctx;
    (void)from;
    (void)lane;
    (void)frame;
    atomic_fetch_add(&strangers, 1);
}

static void stranger_changed(void *ctx, uint64_t node, uint32_t home_count)
{
    (void)ctx;
    (void)node;
    (void)home_count;
    atomic_fetch_add(&strangers, 1);
}

static const struct rb_replication_user user = { .take = take, .room = room, .changed = changed };
static const struct rb_replication_user stranger = { .take = stranger_take,
                                                     .room = room,
                                                     .changed = stranger_changed };

static void wait_for(_Atomic uint32_t *value, uint32_t wanted)
{
    WAIT_UNTIL(atomic_load(value) == wanted);
}

static void join(struct lane_server *server, const char *name, uint32_t home_count,
                 const char *password, const char *certs, const struct rb_replication_user *with)
{
    char cluster[2048], route[128] = "";
    if (server != servers) {
        (void)snprintf(route, sizeof(route), "\"nats://route:%s@127.0.0.1:%u\"", password,
                       lane_server_port(servers));
    }
    /* Long timeouts: a connection that a slow machine breaks loses frames. */
    (void)snprintf(cluster, sizeof(cluster),
                   "authorization { user: route, password: secret, timeout: 60 }, routes [ %s ]\n"
                   "ping_max: 30, write_deadline: \"60s\"\n"
                   "tls { cert_file: \"%s/peer.pem\", key_file: \"%s/peer-key.pem\", ca_file: "
                   "\"%s/ca.pem\", timeout: 60 }",
                   route, certs, certs, certs);
    lane_server_start(server, name, home_count, cluster, with);
}

static int setup(void **state)
{
    for (size_t i = 0; i < sizeof(counting); i++) {
        counting[i] = (uint8_t)i;
    }
    char *certs = certs_create();
    join(&servers[0], "one", 1, "secret", certs, &user);
    join(&servers[1], "three", 3, "secret", certs, &user);
    join(&servers[2], "two", 2, "secret", certs, &user);
    join(&wrong, "wrong", 2, "guessed", certs, &stranger);
    join(&plain, "plain", 2, "secret", certs, NULL);
    *state = certs;
    return 0;
}

static int teardown(void **state)
{
    lane_server_stop(&plain);
    lane_server_stop(&wrong);
    for (uint32_t i = 0; i < SERVERS; i++) {
        lane_server_stop(&servers[i]);
    }
    certs_remove(*state);
    return 0;
}

TEST_GROUP(.setup = setup, .teardown = teardown);

/* Calls `look` for each lane between homes; returns the number for which it is true. */
static uint32_t count_flows(bool (*look)(const struct flow *flow))
{
    uint32_t count = 0;
    for (uint32_t from = 0; from < SERVERS; from++) {
        for (uint32_t to = 0; to < SERVERS; to++) {
            uint32_t homes = servers[from].home_count, others = servers[to].home_count;
            for (uint32_t i = 0; from != to && i < homes * others * RB_CHANNEL_COUNT; i++) {
                count += look(&flows[from][i / RB_CHANNEL_COUNT / others][to]
                                    [i / RB_CHANNEL_COUNT % others][i % RB_CHANNEL_COUNT]);
            }
        }
    }
    return count;
}

static bool is_short(const struct flow *flow)
{
    return atomic_load(&flow->last) < atomic_load(&goal);
}

static bool is_wrong_count(const struct flow *flow)
{
    return atomic_load(&flow->got) != atomic_load(&goal);
}

static void break_some(struct lane_home *home, void *arg)
{
    const struct rb_replicator *lanes = &rb_shard_cluster(home->shard)->replicator;
    uint32_t at = *(uint32_t *)arg;
    for (struct rb_list *link = lanes->links.next; link != &lanes->links; link = link->next) {
        if (at++ % 4 == 0) {
            rb_conn_want_end(&rb_link_in(link)->conn, RB_CLOSE_READ, true);
        }
    }
}

/* Lets all homes send until every lane has brought what is due. */
static void exchange(uint32_t breaks)
{
    uint32_t broken = 0;
    for (uint32_t i = 0; i < LIMIT_MS / 2 && count_flows(is_short) > 0; i++) {
        for (uint32_t at = 0; at < SERVERS; at++) {
            for (uint32_t home = 0; home < servers[at].home_count; home++) {
                lane_home_call(&servers[at].homes[home], push_all, NULL);
            }
        }
        if (broken < breaks) {
            struct lane_server *server = &servers[broken % SERVERS];
            lane_home_call(&server->homes[broken % server->home_count], break_some, &broken);
            broken++;
        }
        usleep(2000);
        if (atomic_load(&fault) != NULL) {
            fail_msg("%s", atomic_load(&fault));
        }
    }
    assert_int_equal(broken, breaks);
    assert_int_equal(count_flows(is_short), 0);
}

/* Each home hears of both others, and of neither the one without the password nor the one without homes. */
TEST(meets)
{
    (void)state;
    for (uint32_t i = 0; i < SERVERS; i++) {
        wait_for(&met[i], 2 * servers[i].home_count);
    }
}

TEST(all_arrive_in_order)
{
    (void)state;
    atomic_store(&lossless, true);
    atomic_store(&goal, FRAMES);
    exchange(0);
    assert_int_equal(count_flows(is_wrong_count), 0);
    assert_null(atomic_load(&fault));
}

TEST(order_stays_when_connections_break)
{
    (void)state;
    atomic_store(&lossless, false);
    atomic_store(&goal, 10 * FRAMES);
    exchange(BREAKS);
    assert_null(atomic_load(&fault));
}

static _Atomic bool held;
static _Atomic int holds; /* shards that are held */

static void hold_shard(struct rb_shard *shard, struct rb_task *task)
{
    (void)shard;
    (void)task;
    atomic_fetch_add(&holds, 1);
    while (atomic_load(&held)) {
        usleep(1000);
    }
}

static void try_one(struct lane_home *home, void *arg)
{
    struct rb_home_id to = { servers[0].number, 0 };
    *(enum rb_err *)arg = home->lanes.send(home->lanes.ctx, to, RB_CHANNEL_ENTRIES, NULL, 0);
}

struct filling {
    uint32_t sent;
    enum rb_err err, too_long, no_home, nobody;
};

static void fill(struct lane_home *home, void *arg)
{
    static uint8_t bytes[RB_REPLICATION_FRAME_MAX + 1];
    struct filling *filling = arg;
    struct rb_home_id to = { servers[0].number, 0 }, none = { servers[0].number, 1 },
                      stranger_end = { 1, 0 };
    const struct rb_slice part = rb_slice_of(bytes, 65536), all = rb_slice_of(bytes, sizeof(bytes));
    struct rb_replication *lanes = &home->lanes;
    filling->too_long = lanes->send(lanes->ctx, to, RB_CHANNEL_ENTRIES, &all, 1);
    filling->no_home = lanes->send(lanes->ctx, none, RB_CHANNEL_ENTRIES, &part, 1);
    filling->nobody = lanes->send(lanes->ctx, stranger_end, RB_CHANNEL_ENTRIES, &part, 1);
    while ((filling->err = lanes->send(lanes->ctx, to, RB_CHANNEL_ENTRIES, &part, 1)) == RB_OK) {
        filling->sent++;
    }
    atomic_store(&rooms, 0); /* on the shard that calls room(), so earlier calls do not count */
}

/* Too much waits for a server that does not read: refused, then room() follows. */
TEST(full_then_room)
{
    static struct rb_task task = { .run = hold_shard };
    struct filling filling = { 0 };
    (void)state;
    atomic_store(&goal, 0);
    enum rb_err err = RB_ERR_STALE;
    for (uint32_t i = 0; i < LIMIT_MS && err != RB_OK; i++) { /* it may just have been broken */
        lane_home_call(&servers[1].homes[1], try_one, &err);
        usleep(1000);
    }
    assert_int_equal(err, RB_OK);
    atomic_store(&held, true);
    assert_true(rb_node_post(servers[0].node, 0, &task));
    WAIT_UNTIL(atomic_load(&holds) > 0); /* it could read some frames before */
    lane_home_call(&servers[1].homes[1], fill, &filling);
    atomic_store(&held, false); /* also if the test fails here */
    assert_int_equal(filling.too_long, RB_ERR_LIMIT);
    assert_int_equal(filling.no_home, RB_ERR_STALE);
    assert_int_equal(filling.nobody, RB_ERR_STALE);
    assert_int_equal(filling.err, RB_ERR_FULL);
    assert_in_range(filling.sent, 32, 127); /* 8 MiB, with what waited before */
    wait_for(&rooms, 1);
}

static void add_figures(struct lane_home *home, void *arg)
{
    struct rb_channel_stats *sum = arg;
    struct rb_channel_report report;
    for (uint32_t at = 0;
         rb_replicator_report(&rb_shard_cluster(home->shard)->replicator, &at, &report);) {
        sum->in_frames += report.stats.in_frames;
        sum->out_frames += report.stats.out_frames;
        sum->refused += report.stats.refused;
    }
}

/* What is shown: not all that was sent has arrived. */
TEST(frames_are_counted)
{
    struct rb_channel_stats sum = { 0 };
    (void)state;
    for (uint32_t at = 0; at < SERVERS; at++) {
        for (uint32_t home = 0; home < servers[at].home_count; home++) {
            lane_home_call(&servers[at].homes[home], add_figures, &sum);
        }
    }
    assert_true(sum.in_frames >= 66 * 10 * FRAMES / 2 && sum.in_frames <= sum.out_frames);
    assert_true(sum.refused > 0);
}

TEST(strangers_hear_nothing)
{
    (void)state;
    assert_int_equal(atomic_load(&strangers), 0);
    for (uint32_t i = 0; i < SERVERS; i++) {
        assert_int_equal(atomic_load(&met[i]), 2 * servers[i].home_count);
    }
}

TEST(others_hear_of_the_end)
{
    lane_server_stop(&servers[2]);
    wait_for(&met[0], 1);
    wait_for(&met[1], 3);
    join(&servers[2], "two", 2, "secret", *state, &user);
    wait_for(&met[0], 2);
    wait_for(&met[1], 6);
}
