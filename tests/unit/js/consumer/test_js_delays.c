/* A NAK's delay and a prolongation hold through a crash, a checkpoint, and a backup's state. */
#include <stdio.h>
#include <string.h>

#include "js/backup/transfer_inside.h"
#include "js/consumer/consumer.h"
#include "js_worker.h"
#include "test.h"

#define SECOND UINT64_C(1000000000)
#define MINUTE_WAIT "\"ack_wait\":60000000000"

enum outage { CRASH, STOP, RESTORE, OUTAGES };

static int setup(void **state)
{
    *state = js_rig_new(7);
    js_rig_listen(*state, "in");
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void deliver_one(struct js_rig *rig, const char *members)
{
    (void)js_rig_request(rig, "$JS.API.STREAM.DELETE.S", NULL, "");
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    assert_non_null(strstr(worker_configure(rig, members), "\"created\""));
    js_rig_publish(rig, "s", NULL, NULL, "");
    assert_string_equal(worker_pull(rig, 1), "1");
}

static void restored(struct rb_js_change *change, struct rb_js_stream *stream,
                     const struct rb_js_outcome *outcome)
{
    assert_int_equal(outcome->error.code, 0);
}

/* Replaces the consumer by what a backup has of it. */
static void restore(struct js_rig *rig)
{
    char why[RB_DOC_ERROR_MAX];
    struct rb_js_stream *stream = js_rig_stream(rig, "S");
    const struct rb_js_consumer *consumer = rb_js_consumer_find(stream, RB_S("c"));
    struct rb_out entry = { .budget = NULL }, state = entry;
    struct rb_js_change change = { .done = restored };
    struct rb_js_consumer_config config;
    struct rb_arena *arena;
    rb_out_put(&entry, RB_S("{\"config\":"));
    rb_doc_write(&entry, &rb_js_consumer_config_type, consumer->config);
    rb_js_consumer_write_state(&entry, consumer, 1);
    rb_out_put(&entry, RB_S("}"));
    js_rig_expect(rig, "$JS.API.CONSUMER.DELETE.S.c", NULL, "", "success");
    assert_int_equal(rb_arena_create(1024, &arena), RB_OK);
    assert_true(
        rb_js_archived_consumer(stream, arena, rb_out_slice(&entry), 0, &config, &state, why));
    rb_js_consumer_restore(stream, &config, rb_out_slice(&state), &change);
    js_rig_settle(rig);
    rb_arena_destroy(arena);
    rb_out_deinit(&entry);
    rb_out_deinit(&state);
}

static void expect_due_after(struct js_rig *rig, enum outage outage, uint64_t seconds)
{
    if (outage == RESTORE) {
        restore(rig);
    }
    worker_restart(rig, outage == CRASH);
    if (seconds > 0) {
        js_rig_advance(rig, (seconds - 5) * SECOND);
        assert_string_equal(worker_pull(rig, 1), "");
    }
    js_rig_advance(rig, 6 * SECOND);
    assert_string_equal(worker_pull(rig, 1), "1");
}

/* The last ack wait began before 1970, for a message that is due soon. */
TEST(a_delay_holds)
{
    static const char *const waits[] = { "\"ack_wait\":2000000000", "\"ack_wait\":900000000000",
                                         "\"backoff\":[1000000000,2000000000],\"max_deliver\":5",
                                         "\"ack_wait\":9000000000000000000" };
    struct js_rig *rig = *state;
    for (uint32_t i = 0; i < OUTAGES * sizeof(waits) / sizeof(waits[0]); i++) {
        deliver_one(rig, waits[i / OUTAGES]);
        worker_reply(rig, 1, "-NAK 100s");
        assert_int_equal(js_rig_heard(rig, "in"), 1);
        expect_due_after(rig, (enum outage)(i % OUTAGES), 100);
    }
}

TEST(a_later_answer_ends_a_delay)
{
    struct js_rig *rig = *state;
    for (enum outage outage = CRASH; outage <= STOP; outage++) {
        deliver_one(rig, MINUTE_WAIT);
        worker_reply(rig, 1, "-NAK 1h");
        worker_restart(rig, outage == CRASH);
        worker_reply(rig, 1, "-NAK");
        expect_due_after(rig, outage, 0);
        worker_reply(rig, 1, "-NAK 1h");
        worker_reply(rig, 1, "+WPI");
        expect_due_after(rig, outage, 60);
    }
}

TEST(a_prolongation_holds)
{
    struct js_rig *rig = *state;
    for (enum outage outage = CRASH; outage < OUTAGES; outage++) {
        deliver_one(rig, MINUTE_WAIT);
        js_rig_advance(rig, 50 * SECOND);
        worker_reply(rig, 1, "+WPI");
        expect_due_after(rig, outage, 60);
    }
}
