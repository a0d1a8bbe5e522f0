/* Retention with consumers, through the API: what an ack, a deletion or an update removes, and what stays. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js_rig.h"
#include "test.h"

static int setup(void **state)
{
    struct js_rig *rig = js_rig_new(5);
    js_rig_listen(rig, "pull.*");
    *state = rig;
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void api(struct js_rig *rig, const char *subject, const char *body)
{
    const char *got = js_rig_request(rig, subject, NULL, body);
    if (got == NULL || strstr(got, "\"error\"") != NULL) {
        fail_msg("%s %s: %s", subject, body, got == NULL ? "nothing" : got);
    }
}

static void consumer(struct js_rig *rig, const char *stream, const char *name, const char *filter)
{
    char subject[200], body[400];
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE.%s.%s", stream, name);
    (void)snprintf(body, sizeof(body),
                   "{\"stream_name\":\"%s\",\"config\":{\"durable_name\":\"%s\",\"name\":\"%s\","
                   "\"ack_policy\":\"explicit\",\"filter_subject\":\"%s\"}}",
                   stream, name, name, filter);
    api(rig, subject, body);
}

/* Pulls `count` and acks them all; how many came. */
static uint32_t pull(struct js_rig *rig, const char *stream, const char *name, uint32_t count)
{
    char subject[200], to[32], body[64];
    static int number;
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.MSG.NEXT.%s.%s", stream, name);
    (void)snprintf(to, sizeof(to), "pull.%d", ++number);
    (void)snprintf(body, sizeof(body), "{\"batch\":%u,\"no_wait\":true}", count);
    js_rig_publish(rig, subject, to, NULL, body);
    js_rig_settle(rig);
    uint32_t acked = 0;
    for (uint32_t i = 0; i < js_rig_heard(rig, to); i++) {
        const struct js_rig_message *message = js_rig_nth(rig, to, i);
        if (strncmp(message->reply, "$JS.ACK.", 8) == 0) {
            js_rig_publish(rig, message->reply, NULL, NULL, "+ACK");
            acked++;
        }
    }
    js_rig_settle(rig);
    return acked;
}

static uint64_t messages(struct js_rig *rig, const char *name)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, name)->store, &state);
    return state.messages;
}

static void publish(struct js_rig *rig, const char *subject, int count)
{
    for (int i = 0; i < count; i++) {
        js_rig_publish(rig, subject, NULL, NULL, "x");
    }
    js_rig_settle(rig);
}

TEST(work_queue)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.W",
        "{\"name\":\"W\",\"subjects\":[\"w.>\"],\"retention\":\"workqueue\"}");
    publish(rig, "w.a", 5);
    assert_int_equal(messages(rig, "W"), 5); /* kept without any consumer */
    consumer(rig, "W", "one", "w.a");
    assert_int_equal(pull(rig, "W", "one", 2), 2);
    assert_int_equal(messages(rig, "W"), 3);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "W"), 3);
    assert_int_equal(pull(rig, "W", "one", 10), 3);
    assert_int_equal(messages(rig, "W"), 0);
}

TEST(interest)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.I",
        "{\"name\":\"I\",\"subjects\":[\"i.>\"],\"retention\":\"interest\"}");
    consumer(rig, "I", "all", "i.>");
    consumer(rig, "I", "some", "i.a");
    publish(rig, "i.a", 2);
    publish(rig, "i.b", 1);
    assert_int_equal(messages(rig, "I"), 3);
    assert_int_equal(pull(rig, "I", "all", 10), 3);
    assert_int_equal(messages(rig, "I"), 2); /* "some" still needs two */
    assert_int_equal(pull(rig, "I", "some", 1), 1);
    assert_int_equal(messages(rig, "I"), 1);
    /* Nobody is left who needs it. */
    api(rig, "$JS.API.CONSUMER.DELETE.I.some", "");
    assert_int_equal(messages(rig, "I"), 0);
    publish(rig, "i.c", 1);
    assert_int_equal(messages(rig, "I"), 1);
    js_rig_close(rig);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "I"), 1);
    api(rig, "$JS.API.CONSUMER.DELETE.I.all", "");
    assert_int_equal(messages(rig, "I"), 0);
}

/* Another filter: what only the old one wanted goes, but for what waits for its ack. */
TEST(interest_of_another_filter)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.I",
        "{\"name\":\"I\",\"subjects\":[\"i.>\"],\"retention\":\"interest\"}");
    consumer(rig, "I", "one", "i.a");
    consumer(rig, "I", "other", "i.b");
    publish(rig, "i.a", 3);
    publish(rig, "i.b", 2);
    js_rig_listen(rig, "waits");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.I.one", "waits", NULL, "1");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "waits"), 1);
    consumer(rig, "I", "one", "i.c");
    assert_int_equal(messages(rig, "I"), 3);
    char ack[128];
    (void)snprintf(ack, sizeof(ack), "%s", js_rig_nth(rig, "waits", 0)->reply);
    js_rig_close(rig);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "I"), 3); /* a restart comes to the same end */
    assert_non_null(js_rig_request(rig, ack, NULL, "+ACK"));
    assert_int_equal(messages(rig, "I"), 2);
    publish(rig, "i.c", 1);
    assert_int_equal(messages(rig, "I"), 3);
}

/* Another consumer stays, so each message is looked at. */
static void expect_removal_in_slices(struct js_rig *rig, const char *subject, const char *body)
{
    const int count = 4 * (int)(rig->core.chores.turn_steps + rig->core.chores.slice_steps);
    api(rig, "$JS.API.STREAM.CREATE.I",
        "{\"name\":\"I\",\"subjects\":[\"i.*\"],\"retention\":\"interest\",\"storage\":"
        "\"memory\"}");
    consumer(rig, "I", "all", "i.*");
    consumer(rig, "I", "one", "i.b");
    publish(rig, "i.a", count);
    js_rig_publish(rig, subject, "pull.done", NULL, body);
    for (uint64_t left = messages(rig, "I"), turns = 0; left > 0; left = messages(rig, "I")) {
        assert_true(turns++ < 100000);
        js_rig_turn(rig);
        assert_true(left - messages(rig, "I") <= (uint64_t)count / 2);
    }
}

TEST(a_deleted_consumer_releases_its_messages_in_slices)
{
    expect_removal_in_slices(*state, "$JS.API.CONSUMER.DELETE.I.all", "");
}

TEST(a_narrowed_filter_releases_its_messages_in_slices)
{
    expect_removal_in_slices(*state, "$JS.API.CONSUMER.CREATE.I.all",
                             "{\"stream_name\":\"I\",\"config\":{\"durable_name\":\"all\","
                             "\"ack_policy\":\"explicit\",\"filter_subject\":\"i.c\"}}");
}

TEST(limits_become_interest)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"subjects\":[\"l.>\"]}");
    consumer(rig, "L", "a", "l.a");
    publish(rig, "l.a", 3);
    publish(rig, "l.b", 3);
    assert_int_equal(pull(rig, "L", "a", 1), 1);
    assert_int_equal(messages(rig, "L"), 6);
    api(rig, "$JS.API.STREAM.UPDATE.L",
        "{\"name\":\"L\",\"subjects\":[\"l.>\"],\"retention\":\"interest\"}");
    assert_int_equal(messages(rig, "L"), 2);
}

/* Where a consumer without acks is, the log learns only once a second; when interest begins to count, at once. */
TEST(limits_become_interest_in_between)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"subjects\":[\"l.>\"]}");
    js_rig_listen(rig, "pushed");
    api(rig, "$JS.API.CONSUMER.CREATE.L.p",
        "{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"p\",\"ack_policy\":\"none\","
        "\"deliver_subject\":\"pushed\"}}");
    publish(rig, "l.a", 3);
    assert_int_equal(js_rig_heard(rig, "pushed"), 3);
    api(rig, "$JS.API.STREAM.UPDATE.L",
        "{\"name\":\"L\",\"subjects\":[\"l.>\"],\"retention\":\"interest\"}");
    assert_int_equal(messages(rig, "L"), 0);
    js_rig_cut(rig, false);
    js_rig_open(rig);
    assert_int_equal(messages(rig, "L"), 0);
    publish(rig, "l.a", 1);
    assert_int_equal(js_rig_heard(rig, "pushed"), 4);
    assert_non_null(strstr(js_rig_nth(rig, "pushed", 3)->reply, "$JS.ACK.L.p.1.4.4."));
}

/* The log knows nothing of what a consumer in memory did, until interest begins to count. */
TEST(limits_become_interest_for_one_in_memory)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"subjects\":[\"l.>\"]}");
    api(rig, "$JS.API.CONSUMER.CREATE.L.m",
        "{\"stream_name\":\"L\",\"config\":{\"name\":\"m\",\"ack_policy\":\"explicit\","
        "\"mem_storage\":true,\"inactive_threshold\":60000000000}}");
    publish(rig, "l.a", 5);
    js_rig_listen(rig, "pulled");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.L.m", "pulled", NULL, "4");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "pulled"), 4);
    js_rig_publish(rig, js_rig_nth(rig, "pulled", 1)->reply, NULL, NULL, "+ACK");
    js_rig_settle(rig);
    assert_int_equal(messages(rig, "L"), 5);
    api(rig, "$JS.API.STREAM.UPDATE.L",
        "{\"name\":\"L\",\"subjects\":[\"l.>\"],\"retention\":\"interest\"}");
    assert_int_equal(messages(rig, "L"), 4);
    js_rig_publish(rig, js_rig_nth(rig, "pulled", 0)->reply, NULL, NULL, "+ACK");
    js_rig_publish(rig, js_rig_nth(rig, "pulled", 3)->reply, NULL, NULL, "+ACK");
    js_rig_settle(rig);
    assert_int_equal(messages(rig, "L"), 2); /* one waits for its ack, one was not delivered */
}

/* A checkpoint has only what the log has, so closing logs the place. */
TEST(a_close_keeps_the_place)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.L", "{\"name\":\"L\",\"subjects\":[\"l.>\"]}");
    js_rig_listen(rig, "pushed");
    api(rig, "$JS.API.CONSUMER.CREATE.L.p",
        "{\"stream_name\":\"L\",\"config\":{\"durable_name\":\"p\",\"ack_policy\":\"none\","
        "\"deliver_subject\":\"pushed\"}}");
    publish(rig, "l.a", 3);
    js_rig_close(rig);
    js_rig_open(rig);
    assert_int_equal(js_rig_heard(rig, "pushed"), 3);
    publish(rig, "l.a", 1);
    assert_int_equal(js_rig_heard(rig, "pushed"), 4);
}

/* Consumers hear of what limits and purges take. */
TEST(consumers_are_told)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"t.>\"],\"max_msgs\":4}");
    consumer(rig, "T", "c", "t.>");
    publish(rig, "t.a", 10);
    const char *info = js_rig_request(rig, "$JS.API.CONSUMER.INFO.T.c", NULL, "");
    assert_non_null(info);
    assert_non_null(strstr(info, "\"num_pending\":4"));
    api(rig, "$JS.API.STREAM.PURGE.T", "{\"keep\":1}");
    info = js_rig_request(rig, "$JS.API.CONSUMER.INFO.T.c", NULL, "");
    assert_non_null(strstr(info, "\"num_pending\":1"));
    assert_int_equal(pull(rig, "T", "c", 10), 1);
    const char *got = js_rig_request(rig, "$JS.API.STREAM.UPDATE.T", NULL,
                                     "{\"name\":\"T\",\"subjects\":[\"t.>\"],\"max_msgs\":4,"
                                     "\"consumer_limits\":{\"max_ack_pending\":5}}");
    assert_non_null(strstr(got, "change to limits violates consumers: c"));
}

/* The answer names all consumers that a lower limit leaves no room for. */
TEST(all_violations_are_named)
{
    struct js_rig *rig = *state;
    api(rig, "$JS.API.STREAM.CREATE.T", "{\"name\":\"T\",\"subjects\":[\"t.>\"]}");
    for (int i = 100; i < 160; i++) {
        char name[32];
        (void)snprintf(name, sizeof(name), "consumer-%d", i);
        consumer(rig, "T", name, "t.>");
    }
    const char *got = js_rig_request(rig, "$JS.API.STREAM.UPDATE.T", NULL,
                                     "{\"name\":\"T\",\"subjects\":[\"t.>\"],"
                                     "\"consumer_limits\":{\"max_ack_pending\":5}}");
    assert_non_null(strstr(got, "violates consumers: consumer-100, consumer-101,"));
    assert_non_null(strstr(got, "consumer-158, consumer-159\""));
}
