/* Clients that publish faster than the disk writes are held back, on whatever shard they are, and always go on: when it has written enough,
 * stands still, fails, or when the stream goes. */
#include <stdlib.h>
#include <string.h>

#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "core/gates.h"
#include "js/home/home.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define SHARDS 3
#define FAR_SHARD 2
#define CID 77
#define BODY_BYTES 4000
#define BUFFERED (1u << 20)
#define MARK (BUFFERED / 2)
#define FREE_BYTES 20000
#define MESSAGE_BYTES 4100 /* with what a command adds */

struct fixture {
    struct js_rig *rig;
    struct rb_gates *gates;
    struct rb_transport transport; /* wakes only */
    struct rb_conn conn; /* a client of the home, of which nothing but its number is looked at */
    uint32_t woken[SHARDS];
};

static void wake(struct rb_transport *t, uint32_t peer_index)
{
    RB_CONTAINER(t, struct fixture, transport)->woken[peer_index]++;
}

static int setup(void **state)
{
    static const struct rb_transport_ops ops = { .name = "wakes", .wake = wake };
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    f->rig = malloc(sizeof(*f->rig));
    assert_non_null(f->rig);
    js_rig_init(f->rig, 3);
    assert_int_equal(rb_gates_create(SHARDS, FREE_BYTES, &f->gates), RB_OK);
    f->transport.ops = &ops;
    f->rig->core.transport = &f->transport;
    f->rig->core.gates = f->gates;
    f->rig->settings.max_buffered_bytes = BUFFERED;
    f->conn.client.cid = CID;
    js_rig_open(f->rig);
    js_rig_make(f->rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    js_rig_listen(f->rig, "ack");
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    void *rig = f->rig;
    int result = js_rig_free(&rig);
    for (uint32_t i = 0; i < RB_GATES_OF_SHARD; i++) {
        assert_int_not_equal(rb_gates_close(f->gates, 0), 0); /* all were open */
    }
    rb_gates_destroy(f->gates);
    free(f);
    return result;
}

TEST_FIXTURE(setup, teardown);

/* A message of the client, which is connected to the home (0) or to FAR_SHARD. */
static void publish(struct fixture *f, uint32_t shard)
{
    static const uint8_t body[BODY_BYTES];
    struct rb_msg msg = { .subject = RB_S("s"),
                          .reply = RB_S("ack"),
                          .payload = rb_slice_of(body, sizeof(body)),
                          .origin = { .kind = RB_ORIGIN_CLIENT, .cid = CID, .shard = shard } };
    js_rig_begin(f->rig);
    if (shard == 0) {
        msg.from = &f->conn;
        (void)rb_deliver_publish(f->rig->account, &msg);
    } else {
        rb_deliver_mail(f->rig->account, &msg, NULL, 0);
    }
}

static uint64_t waiting(struct fixture *f)
{
    return js_rig_stream(f->rig, "S")->group.pending_bytes;
}

/* Publishes until the gate closes for the client. */
static void until_held(struct fixture *f, uint32_t shard)
{
    rb_sim_disk_hold(f->rig->disk, true);
    while (rb_gates_ask(f->gates, shard, CID) == 0) {
        assert_true(waiting(f) <= MARK);
        publish(f, shard);
    }
    assert_in_range(waiting(f), MARK, MARK + MESSAGE_BYTES);
}

/* 20 MiB go through a buffer of 1 MiB, nothing is refused, and what waits stays near the mark. */
static void flood(struct fixture *f, uint32_t shard)
{
    struct rb_sim_disk_options slow = { .delay_min_ns = 2000000, .delay_max_ns = 20000000 };
    rb_sim_disk_set(f->rig->disk, &slow);
    uint64_t most = 0, ticket = 0;
    uint32_t sent = 0, holds = 0, total = 20 * BUFFERED / BODY_BYTES;
    for (uint32_t since = 0; sent < total;) {
        uint64_t now = rb_gates_ask(f->gates, shard, CID);
        if (now != ticket) {
            ticket = now;
            since = 0;
            holds += now != 0;
        }
        if (ticket != 0 && since * BODY_BYTES >= FREE_BYTES) { /* as conn.c does */
            if (!js_rig_turn(f->rig)) {
                f->rig->now_ns += 1000000;
            }
            continue;
        }
        publish(f, shard);
        sent++;
        since++;
        most = waiting(f) > most ? waiting(f) : most;
    }
    js_rig_settle(f->rig);
    assert_in_range(most, MARK, MARK + FREE_BYTES + 2 * MESSAGE_BYTES);
    assert_in_range(holds, 20, 200);
    assert_int_equal(js_rig_heard(f->rig, "ack"), total);
    assert_non_null(strstr(js_rig_nth(f->rig, "ack", total - 1)->body, "\"seq\":5242"));
    assert_int_equal(rb_gates_ask(f->gates, shard, CID), 0);
    assert_int_equal(f->woken[FAR_SHARD], shard == FAR_SHARD ? holds : 0);
    assert_int_equal(f->woken[0], 0);
}

TEST(flood_from_the_same_shard)
{
    flood(*state, 0);
}

TEST(flood_from_another_shard)
{
    flood(*state, FAR_SHARD);
}

static void expect_open(struct fixture *f)
{
    assert_int_equal(rb_gates_ask(f->gates, FAR_SHARD, CID), 0);
    assert_int_equal(f->woken[FAR_SHARD], 1);
}

TEST(the_stream_goes)
{
    struct fixture *f = *state;
    until_held(f, FAR_SHARD);
    js_rig_publish(f->rig, "$JS.API.STREAM.DELETE.S", "ack", NULL, "");
    js_rig_advance(f->rig, UINT64_C(2100000000)); /* the disk still writes nothing: barrier.h, 4 */
    expect_open(f);
    rb_sim_disk_hold(f->rig->disk, false);
    js_rig_settle(f->rig);
    assert_null(js_rig_stream(f->rig, "S"));
}

TEST(the_log_fails)
{
    struct fixture *f = *state;
    rb_sim_disk_fail_next(f->rig->disk, RB_DISK_WRITE, RB_ERR_IO);
    until_held(f, FAR_SHARD);
    rb_sim_disk_hold(f->rig->disk, false);
    js_rig_settle(f->rig);
    expect_open(f);
    assert_true(rb_js_group_stopped(&js_rig_stream(f->rig, "S")->group));
    publish(f, FAR_SHARD);
    expect_open(f);
}

TEST(the_server_stops)
{
    struct fixture *f = *state;
    until_held(f, FAR_SHARD);
    rb_js_close(f->rig->js);
    expect_open(f);
    rb_sim_disk_hold(f->rig->disk, false);
}

/* Nobody waits for ever: what is too much is refused, until the disk writes again. */
TEST(the_disk_stands_still)
{
    struct fixture *f = *state;
    until_held(f, FAR_SHARD);
    uint64_t held = waiting(f);
    js_rig_advance(f->rig, UINT64_C(4900000000));
    assert_int_not_equal(rb_gates_ask(f->gates, FAR_SHARD, CID), 0);
    js_rig_advance(f->rig, UINT64_C(200000000));
    expect_open(f);
    assert_int_equal(f->rig->log_count, 1);
    for (uint32_t i = 0; i < 1000; i++) {
        publish(f, i % 2 == 0 ? FAR_SHARD : 0);
    }
    js_rig_settle(f->rig);
    expect_open(f);
    assert_int_equal(waiting(f), held);
    assert_int_equal(js_rig_heard(f->rig, "ack"), 1000);
    assert_non_null(strstr(js_rig_nth(f->rig, "ack", 999)->body, "\"err_code\":10167"));
    js_rig_publish(f->rig, "s", "ack", NULL, "of the server's own: not refused yet");
    assert_true(waiting(f) > held);
    rb_sim_disk_hold(f->rig->disk, false);
    js_rig_settle(f->rig);
    assert_int_equal(waiting(f), 0);
    js_rig_forget(f->rig);
    publish(f, FAR_SHARD);
    js_rig_settle(f->rig);
    assert_null(strstr(js_rig_nth(f->rig, "ack", 0)->body, "err_code"));
}

/* Small messages: their number is what would be refused. */
TEST(many_small_ones)
{
    struct fixture *f = *state;
    struct rb_js_group *group = &js_rig_stream(f->rig, "S")->group;
    group->options.pending_max = 100;
    publish(f, 0); /* it begins an epoch */
    js_rig_settle(f->rig);
    rb_sim_disk_hold(f->rig->disk, true);
    for (uint32_t i = 0; i < 50; i++) {
        publish(f, 0);
        assert_int_equal(rb_gates_ask(f->gates, 0, CID), 0);
    }
    publish(f, 0);
    assert_int_not_equal(rb_gates_ask(f->gates, 0, CID), 0);
    rb_sim_disk_hold(f->rig->disk, false);
}

/* Chunks of zeroes begin alike, so the leader verifies them. The log has room for all. */
TEST(put_outruns_its_verification)
{
    static const uint8_t body[128 << 10];
    struct fixture *f = *state;
    const struct rb_msg msg = { .subject = RB_S("$O.f.C.x"),
                                .reply = RB_S("ack"),
                                .payload = rb_slice_of(body, sizeof(body)),
                                .origin = {
                                    .kind = RB_ORIGIN_ROUTE, .cid = CID, .shard = FAR_SHARD } };
    js_rig_close(f->rig);
    f->rig->settings.max_buffered_bytes = 64 * BUFFERED;
    js_rig_open(f->rig);
    js_rig_make(f->rig, "{\"name\":\"OBJ_f\",\"subjects\":[\"$O.f.>\"]}");
    f->rig->core.account_table->unmarked_repeats = true;
    for (uint32_t i = 0; i < 34; i++) {
        assert_int_equal(rb_gates_ask(f->gates, FAR_SHARD, CID), 0);
        js_rig_begin(f->rig);
        rb_deliver_mail(f->rig->account, &msg, NULL, 0);
    }
    assert_int_not_equal(rb_gates_ask(f->gates, FAR_SHARD, CID), 0);
    js_rig_settle(f->rig);
    assert_int_equal(rb_gates_ask(f->gates, FAR_SHARD, CID), 0);
}
