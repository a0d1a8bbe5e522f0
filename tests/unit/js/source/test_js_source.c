/* Mirrors and sources: what they hold is what their origins held, once each and in order, whatever happened meanwhile. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/source/source.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)

static int setup(void **state)
{
    *state = js_rig_new(23);
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void publish(struct js_rig *rig, const char *subject, uint32_t from, uint32_t count)
{
    for (uint32_t i = from; i < from + count; i++) {
        char body[32];
        (void)snprintf(body, sizeof(body), "%u", i);
        assert_non_null(js_rig_request(rig, subject, NULL, body));
    }
}

static struct rb_msgstore_state state_of(struct js_rig *rig, const char *name)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, name)->store, &state);
    return state;
}

static void wait_for(struct js_rig *rig, const char *name, uint64_t messages)
{
    for (int i = 0; i < 200 && state_of(rig, name).messages != messages; i++) {
        js_rig_advance(rig, SECOND_NS / 4);
    }
    if (state_of(rig, name).messages != messages) {
        fail_msg("%s has %llu messages instead of %llu", name,
                 (unsigned long long)state_of(rig, name).messages, (unsigned long long)messages);
    }
}

static struct rb_message message_of(struct js_rig *rig, const char *name, uint64_t seq)
{
    struct rb_message message;
    struct rb_msgstore_wait wait = { .tag = 99 };
    for (int i = 0; i < 100; i++) {
        enum rb_err err = rb_msgstore_get(js_rig_stream(rig, name)->store, seq, &wait, &message);
        if (err != RB_ERR_BUSY) {
            assert_int_equal(err, RB_OK);
            return message;
        }
        js_rig_settle(rig);
    }
    fail_msg("message %llu of %s is never read", (unsigned long long)seq, name);
    return message;
}

static void expect_bodies(struct js_rig *rig, const char *name, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        char body[32];
        (void)snprintf(body, sizeof(body), "%u", i);
        struct rb_message message = message_of(rig, name, i + 1);
        struct rb_slice got = rb_slice_of(message.payload.ptr + message.header_len,
                                          message.payload.len - message.header_len);
        if (!rb_slice_equal(got, rb_slice_text(body))) {
            fail_msg("%s has \"%.*s\" instead of %u", name, RB_S_ARG(got), i);
        }
    }
}

static void expect_info(struct js_rig *rig, const char *name, const char *wanted)
{
    char subject[64];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.INFO.%s", name);
    const char *got = js_rig_request(rig, subject, NULL, "");
    if (strstr(got, wanted) == NULL) {
        fail_msg("%s: expected %s in %s", name, wanted, got);
    }
}

TEST(mirrors)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 5);
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.MSG.DELETE.O", NULL, "{\"seq\":3}"));
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    wait_for(rig, "M", 4);
    assert_int_equal(state_of(rig, "M").last_seq, 5);
    assert_int_equal(state_of(rig, "M").deleted, 1);
    uint64_t time_ns = message_of(rig, "O", 4).time_ns;
    assert_int_equal(message_of(rig, "M", 4).time_ns, time_ns);
    assert_int_equal(message_of(rig, "M", 4).header_len, 0);
    publish(rig, "o.x", 5, 1);
    js_rig_settle(rig);
    assert_int_equal(state_of(rig, "M").last_seq, 6);
    expect_info(rig, "M", "\"mirror\":{\"name\":\"O\",\"lag\":0,\"active\":");
    assert_null(js_rig_request(rig, "M", NULL, "it has no subjects"));
}

TEST(headers)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\",\"subject_transforms\":"
                     "[{\"src\":\"o.*\",\"dest\":\"s.$1\"}]}]}");
    assert_non_null(js_rig_request(
        rig, "o.x", "Nats-Expected-Stream: O\r\nA: b\r\nNats-Expected-Last-Sequence: 0\r\n", "m"));
    wait_for(rig, "S", 1);
    struct rb_message message = message_of(rig, "S", 1);
    static const char wanted[] = "NATS/1.0\r\nA: b\r\nNats-Stream-Source: O 1 o.* s.$1 o.x ";
    assert_true(rb_slice_equal(message.subject, RB_S("s.x")));
    assert_int_equal(message.header_len, sizeof(wanted) - 1 + 8 + 4); /* and the identity */
    assert_memory_equal(message.payload.ptr, wanted, sizeof(wanted) - 1);
}

/* The machine loses its power again and again while messages are on their way. */
TEST(crashes)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}]}");
    js_rig_make(rig, "{\"name\":\"C\",\"sources\":[{\"name\":\"S\"}]}");
    uint32_t sent = 0;
    for (uint32_t round = 0; round < 12; round++) {
        publish(rig, "o.x", sent, 7);
        sent += 7;
        for (uint32_t i = 0; i < round * 3; i++) {
            (void)js_rig_turn(rig);
            rig->now_ns += 20000;
        }
        if (round % 4 == 3) {
            js_rig_close(rig);
        } else {
            js_rig_cut(rig, round % 2 == 0);
        }
        js_rig_open(rig);
        assert_true(rig->js->ready_to_serve);
    }
    wait_for(rig, "M", sent);
    wait_for(rig, "S", sent);
    wait_for(rig, "C", sent);
    expect_bodies(rig, "O", sent);
    expect_bodies(rig, "M", sent);
    expect_bodies(rig, "S", sent);
    expect_bodies(rig, "C", sent);
    assert_int_equal(state_of(rig, "C").last_seq, sent);
}

TEST(refused_for_want_of_room)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 10);
    js_rig_make(
        rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}],\"discard\":\"new\",\"max_msgs\":4}");
    wait_for(rig, "S", 4);
    js_rig_advance(rig, 5 * SECOND_NS);
    assert_int_equal(state_of(rig, "S").last_seq, 4);
    struct rb_js_error error;
    assert_true(js_rig_update(rig,
                              "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}],\"discard\":\"new\","
                              "\"max_msgs\":20}",
                              &error));
    wait_for(rig, "S", 10);
    expect_bodies(rig, "S", 10);
}

TEST(origins_come_and_go)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}]}");
    js_rig_advance(rig, 30 * SECOND_NS);
    expect_info(rig, "S", "\"lag\":0,\"active\":-1,\"error\":{\"code\":404,\"err_code\":10059");
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 3);
    wait_for(rig, "S", 3);
    assert_true(js_rig_delete(rig, "O", NULL));
    js_rig_advance(rig, SECOND_NS);
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 3, 2); /* its sequences begin anew */
    wait_for(rig, "S", 5);
    expect_bodies(rig, "S", 5);
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_advance(rig, SECOND_NS);
    expect_info(rig, "O", "\"consumer_count\":0");
}

TEST(queues_are_emptied)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"W\",\"subjects\":[\"w.>\"],\"retention\":\"workqueue\"}");
    publish(rig, "w.x", 0, 3);
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"W\"}]}");
    wait_for(rig, "S", 3);
    wait_for(rig, "W", 0);
    js_rig_cut(rig, true);
    js_rig_open(rig);
    publish(rig, "w.x", 3, 20);
    js_rig_cut(rig, false);
    js_rig_open(rig);
    wait_for(rig, "S", 23);
    wait_for(rig, "W", 0);
    expect_bodies(rig, "S", 23);
    expect_info(rig, "W", "\"consumer_count\":1");
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_advance(rig, SECOND_NS);
    expect_info(rig, "W", "\"consumer_count\":0");
}

static void ack_next(struct js_rig *rig)
{
    const struct js_rig_message *job =
        js_rig_request_message(rig, "$JS.API.CONSUMER.MSG.NEXT.W.worker", NULL, "1");
    assert_non_null(job);
    assert_non_null(js_rig_request(rig, job->reply, NULL, "+ACK"));
}

/* A job stays until the worker and each copy have it. Copies count against no limit. */
TEST(queues_serve_a_worker_and_copies)
{
    struct js_rig *rig = *state;
    js_rig_make(
        rig,
        "{\"name\":\"W\",\"subjects\":[\"w.>\"],\"retention\":\"workqueue\",\"max_consumers\":1}");
    js_rig_make(
        rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"W\"}],\"discard\":\"new\",\"max_msgs\":2}");
    js_rig_expect(rig, "$JS.API.CONSUMER.CREATE.W.worker", NULL,
                  "{\"stream_name\":\"W\",\"config\":{\"durable_name\":\"worker\",\"ack_policy\":"
                  "\"explicit\"}}",
                  "\"created\"");
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"W\"}}");
    publish(rig, "w.x", 0, 2);
    js_rig_advance(rig, 3 * SECOND_NS);
    assert_int_equal(state_of(rig, "W").messages, 2);
    publish(rig, "w.x", 2, 3);
    wait_for(rig, "M", 5);
    for (uint32_t i = 0; i < 4; i++) {
        ack_next(rig);
    }
    js_rig_advance(rig, 3 * SECOND_NS);
    assert_int_equal(state_of(rig, "W").messages, 3);
    expect_info(rig, "S", "the stream refuses the next message: maximum messages exceeded");
    assert_true(js_rig_delete(rig, "S", NULL));
    wait_for(rig, "W", 1);
    assert_true(js_rig_delete(rig, "M", NULL));
    js_rig_expect(rig, "$JS.API.CONSUMER.DELETE.W.worker", NULL, "", "\"success\":true");
    assert_int_equal(state_of(rig, "W").messages, 1);
}

TEST(rollups_are_copied_and_remove_nothing)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"],\"allow_rollup_hdrs\":true}");
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}]}");
    publish(rig, "o.x", 0, 2);
    wait_for(rig, "S", 2);
    js_rig_expect(rig, "o.x", "Nats-Rollup: all\r\n", "2", "\"seq\":3");
    wait_for(rig, "S", 3);
    expect_bodies(rig, "S", 3);
}

/* The mirror cannot give a sequence to two messages. A later one it can take. */
TEST(mirror_of_a_stream_made_again)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    publish(rig, "o.x", 0, 3);
    wait_for(rig, "M", 3);
    assert_true(js_rig_delete(rig, "O", NULL));
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 5);
    js_rig_advance(rig, 20 * SECOND_NS);
    expect_info(rig, "M", "the origin has another history up to sequence 3");
    assert_int_equal(state_of(rig, "M").last_seq, 3);
    assert_true(js_rig_delete(rig, "O", NULL));
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"],\"first_seq\":4}");
    publish(rig, "o.x", 3, 1);
    wait_for(rig, "M", 4);
    assert_null(strstr(js_rig_request(rig, "$JS.API.STREAM.INFO.M", NULL, ""), "error"));
}

static void make_consumer(struct js_rig *rig, const char *name, const char *ack_policy)
{
    char subject[64], json[256];
    (void)snprintf(subject, sizeof(subject), "$JS.API.CONSUMER.CREATE.O.%s", name);
    (void)snprintf(json, sizeof(json),
                   "{\"stream_name\":\"O\",\"config\":{\"name\":\"%s\",\"durable_name\":\"%s\","
                   "\"deliver_subject\":\"to.%s\",\"ack_policy\":\"%s\"}}",
                   name, name, name, ack_policy);
    const char *got = js_rig_request(rig, subject, NULL, json);
    assert_non_null(got);
    assert_null(strstr(got, "error"));
}

/* Durable consumers that somebody made for them: set back, listened to, confirmed, and left alone in the end. */
TEST(consumers_made_by_others)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"],\"retention\":\"interest\"}");
    make_consumer(rig, "cm", "flow_control");
    make_consumer(rig, "cs", "flow_control");
    publish(rig, "o.x", 0, 5);
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\",\"consumer\":{\"name\":\"cm\","
                     "\"deliver_subject\":\"to.cm\"}}}");
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\",\"consumer\":{\"name\":\"cs\","
                     "\"deliver_subject\":\"to.cs\"}}]}");
    uint32_t sent = 5;
    for (uint32_t round = 0; round < 6; round++) {
        js_rig_cut(rig, round % 2 == 0);
        js_rig_open(rig);
        publish(rig, "o.x", sent, 9);
        sent += 9;
        for (uint32_t i = 0; i < round * 4; i++) {
            (void)js_rig_turn(rig);
            rig->now_ns += 20000;
        }
    }
    wait_for(rig, "M", sent);
    wait_for(rig, "S", sent);
    wait_for(rig, "O", 0); /* all is confirmed */
    expect_bodies(rig, "M", sent);
    expect_bodies(rig, "S", sent);
    assert_true(js_rig_delete(rig, "M", NULL));
    assert_true(js_rig_delete(rig, "S", NULL));
    js_rig_advance(rig, SECOND_NS);
    expect_info(rig, "O", "\"consumer_count\":2");
}

/* A consumer with a long heartbeat is not reset for the silence between two of them. */
TEST(consumer_with_a_long_heartbeat)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    js_rig_expect(rig, "$JS.API.CONSUMER.CREATE.O.c", NULL,
                  "{\"stream_name\":\"O\",\"config\":{\"durable_name\":\"c\",\"deliver_subject\":"
                  "\"to.c\",\"ack_policy\":\"flow_control\",\"idle_heartbeat\":20000000000}}",
                  "\"idle_heartbeat\":20000000000");
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\",\"consumer\":{\"name\":\"c\","
                     "\"deliver_subject\":\"to.c\"}}}");
    publish(rig, "o.x", 0, 5);
    wait_for(rig, "M", 5);
    js_rig_listen(rig, "$JS.API.CONSUMER.RESET.>");
    js_rig_forget(rig);
    js_rig_advance(rig, 70 * SECOND_NS);
    assert_int_equal(js_rig_heard(rig, NULL), 0);
}

/* One that does not wait for the copy would lose what is under way. */
TEST(consumers_that_do_not_confirm)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    make_consumer(rig, "c", "none");
    publish(rig, "o.x", 0, 2);
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\",\"consumer\":{\"name\":\"c\","
                     "\"deliver_subject\":\"to.c\"}}}");
    js_rig_advance(rig, SECOND_NS);
    expect_info(rig, "M", "\"err_code\":10214");
    assert_int_equal(state_of(rig, "M").messages, 0);
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.DELETE.O.c", NULL, ""));
    make_consumer(rig, "c", "flow_control");
    wait_for(rig, "M", 2);
    assert_true(js_rig_delete(rig, "O", NULL));
}

/* A reset does not refuse another incarnation, it only names it. */
TEST(consumer_of_a_stream_made_again)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    make_consumer(rig, "c", "flow_control");
    publish(rig, "o.x", 0, 3);
    js_rig_make(rig, "{\"name\":\"S\",\"sources\":[{\"name\":\"O\",\"consumer\":{\"name\":\"c\","
                     "\"deliver_subject\":\"to.c\"}}]}");
    wait_for(rig, "S", 3);
    assert_true(js_rig_delete(rig, "O", NULL));
    js_rig_advance(rig, SECOND_NS);
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 3, 2);
    make_consumer(rig, "c", "flow_control");
    wait_for(rig, "S", 5);
    expect_bodies(rig, "S", 5);
}

/* Until the last shard has recovered, no origin can answer, and that is no fault of the origin. */
TEST(slow_start)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 3);
    wait_for(rig, "M", 3);
    js_rig_cut(rig, false);
    rig->log_count = 0;
    js_rig_start(rig);
    rig->js->homes->starting_count = 1;
    js_rig_advance(rig, 10 * SECOND_NS);
    js_rig_accounts_changed(rig);
    rig->js->homes->starting_count = 0;
    publish(rig, "o.x", 3, 1);
    js_rig_advance(rig, SECOND_NS / 10);
    assert_int_equal(state_of(rig, "M").messages, 4);
    assert_false(js_rig_logged(rig, "does not answer"));
}

TEST(promotion)
{
    struct js_rig *rig = *state;
    struct rb_js_error error;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"],\"allow_direct\":true}");
    publish(rig, "o.x", 0, 3);
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    wait_for(rig, "M", 3);
    assert_true(js_rig_stream(rig, "M")->config->mirror_direct);
    assert_true(js_rig_delete(rig, "O", NULL));
    js_rig_advance(rig, 15 * SECOND_NS); /* it notices, and stands in */
    const char *got = js_rig_request(rig, "$JS.API.DIRECT.GET.O", NULL, "{\"seq\":2}");
    assert_non_null(got);
    assert_string_equal(got, "1");
    assert_true(js_rig_update(rig, "{\"name\":\"M\",\"subjects\":[\"o.>\"]}", &error));
    assert_string_equal(js_rig_request(rig, "o.x", NULL, "own"), "{\"stream\":\"M\",\"seq\":4}");
    assert_null(js_rig_request(rig, "$JS.API.DIRECT.GET.O", NULL, "{\"seq\":2}"));
    assert_false(js_rig_update(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}", &error));
    assert_int_equal(error.code, 10055);
}

/* A mirror that takes over goes on where its origin was, also when there was nothing to copy. */
TEST(emptied)
{
    struct js_rig *rig = *state;
    struct rb_js_error error;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o.>\"]}");
    publish(rig, "o.x", 0, 3);
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.PURGE.O", NULL, ""));
    js_rig_make(rig, "{\"name\":\"M\",\"mirror\":{\"name\":\"O\"}}");
    js_rig_settle(rig);
    assert_int_equal(state_of(rig, "M").first_seq, 4);
    assert_int_equal(state_of(rig, "M").last_seq, 3);
    publish(rig, "o.x", 3, 1);
    wait_for(rig, "M", 1);
    assert_int_equal(state_of(rig, "M").last_seq, 4);
    assert_true(js_rig_update(rig, "{\"name\":\"M\",\"subjects\":[\"m\"]}", &error));
    assert_string_equal(js_rig_request(rig, "m", NULL, "own"), "{\"stream\":\"M\",\"seq\":5}");
}

/* An origin that says nothing is asked again after 5 s. */
TEST(silent_origin)
{
    struct js_rig *rig = *state;
    js_rig_listen(rig, "far.>");
    js_rig_make(rig, "{\"name\":\"M\",\"sources\":[{\"name\":\"O\",\"external\":{\"api\":\"far\","
                     "\"deliver\":\"back\"}}]}");
    js_rig_advance(rig, UINT64_C(4900000000));
    assert_int_equal(js_rig_heard(rig, NULL), 1);
    js_rig_advance(rig, UINT64_C(200000000));
    assert_int_equal(js_rig_heard(rig, NULL), 2);
}

TEST(rules)
{
    struct js_rig *rig = *state;
    struct rb_js_error error;
    js_rig_make(rig, "{\"name\":\"A\",\"subjects\":[\"a\"],\"sources\":[{\"name\":\"B\"}]}");
    static const struct {
        const char *json;
        uint16_t code;
        const char *text;
    } refused[] = {
        { "{\"name\":\"B\",\"sources\":[{\"name\":\"A\"}]}", 10052, "detected cycle" },
        { "{\"name\":\"B\",\"mirror\":{\"name\":\"B\"}}", 10052, "detected cycle" },
        { "{\"name\":\"M\",\"mirror\":{\"name\":\"A\"},\"subjects\":[\"m\"]}", 10034,
          "stream mirrors can not contain subjects" },
        { "{\"name\":\"M\",\"sources\":[{\"name\":\"A\"},{\"name\":\"A\"}]}", 10140,
          "duplicate source configuration detected" },
        { "{\"name\":\"M\",\"sources\":[{\"name\":\"A\",\"consumer\":{\"name\":\"c\","
          "\"deliver_subject\":\"d.*\"}}]}",
          10215, "stream source consumer config is invalid" },
    };
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++) {
        assert_null(js_rig_create(rig, refused[i].json, &error));
        assert_int_equal(error.code, refused[i].code);
        assert_string_equal(error.text, refused[i].text);
    }
}

/* A stream with many sources goes at once; its sources follow over many turns, and none leaves its
 * consumer behind. */
TEST(many_sources_end_in_slices)
{
    enum { SOURCES = 800 };
    struct js_rig *rig = *state;
    static char json[SOURCES * 64];
    assert_non_null(js_rig_create(rig, "{\"name\":\"O\",\"subjects\":[\"o.*\"]}", NULL));
    size_t len = (size_t)snprintf(json, sizeof(json), "{\"name\":\"M\",\"sources\":[");
    for (int i = 0; i < SOURCES; i++) {
        len +=
            (size_t)snprintf(json + len, sizeof(json) - len,
                             "%s{\"name\":\"O\",\"filter_subject\":\"o.%d\"}", i > 0 ? "," : "", i);
    }
    (void)snprintf(json + len, sizeof(json) - len, "]}");
    assert_non_null(js_rig_create(rig, json, NULL));
    const struct rb_js_stream *origin = js_rig_stream(rig, "O");
    for (int i = 0; i < 100 && origin->consumers.by_name.count < SOURCES; i++) {
        js_rig_advance(rig, SECOND_NS / 10);
    }
    assert_int_equal(origin->consumers.by_name.count, SOURCES);
    rig->core.chores.slice_steps = rig->core.chores.turn_steps = 256;
    rig->turn_steps_max = 4 * SOURCES;
    assert_true(js_rig_delete(rig, "M", NULL));
    js_rig_settle(rig);
    js_rig_advance(rig, SECOND_NS);
    assert_int_equal(origin->consumers.by_name.count, 0);
}

TEST(a_source_waits_for_memory)
{
    struct js_rig *rig = *state;
    char why[128];
    js_rig_make(rig, "{\"name\":\"O\"}");
    js_rig_make(rig, "{\"name\":\"S\"}");
    publish(rig, "O", 0, 3);
    const uint64_t taken_bytes = 60u << 20;
    rig->budget.limit_bytes = rig->budget.used_bytes + (64u << 20);
    rb_budget_force(&rig->budget, taken_bytes);
    js_rig_expect(rig, "$JS.API.STREAM.UPDATE.S", NULL,
                  "{\"name\":\"S\",\"sources\":[{\"name\":\"O\"}]}", "\"config\"");
    js_rig_advance(rig, 5 * SECOND_NS / 2);
    expect_info(rig, "S", "\"messages\":0");
    assert_true(rb_slice_equal(rb_js_source_why(js_rig_stream(rig, "S"), 0, why, sizeof(why)),
                               RB_S("the server has no memory for it")));
    rb_budget_give(&rig->budget, taken_bytes);
    wait_for(rig, "S", 3);
    expect_bodies(rig, "S", 3);
}
