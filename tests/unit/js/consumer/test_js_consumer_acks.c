/* Acks of consumers: what they settle, who is answered, and what comes again without them. */
#include <stdio.h>
#include <string.h>

#include "consumer_rig.h"
#include "js/consumer/consumer.h"
#include "test.h"

static int setup(void **state)
{
    *state = consumer_rig_create();
    rig_listen(*state, "r.*", NULL);
    return 0;
}

static int teardown(void **state)
{
    consumer_rig_destroy(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

/* All acks of a turn are one command, and their answers wait for it. */
TEST(answers_wait_for_the_log)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 3);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "3");
    rig->seen = rig->sent_count;
    uint32_t commands = rig->command_count;
    rig->hold = true;
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "r.a");
    rig_ack(rig, consumer, &rig->sent[1], "+ACK", "r.b");
    rig_ack(rig, consumer, &rig->sent[2], "+ACK", "r.c");
    rig_run(rig);
    assert_int_equal(rig->command_count, commands + 1);
    assert_int_equal(rig->commands[commands].type, RB_COMMAND_ACKED);
    rig_expect_nothing(rig);
    assert_int_equal(consumer->applied.unacked.live, 3);
    rig->hold = false;
    rig_run(rig);
    assert_string_equal(rig_next(rig)->to, "r.a");
    assert_string_equal(rig_next(rig)->to, "r.b");
    assert_string_equal(rig_next(rig)->to, "r.c");
    rig_expect_nothing(rig);
    /* once more: it is known, and answered */
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "r.d");
    assert_string_equal(rig_next(rig)->to, "r.d");
    /* never delivered: no answer */
    rb_js_consumer_ack(consumer, 99, 99, 1, RB_S("r.e"), RB_S("+ACK"));
    rig_run(rig);
    rig_expect_nothing(rig);
}

TEST(an_ack_in_flight_is_not_delivered_again)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000}");
    rig_pull(rig, consumer, "r.1", "10");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    rig->hold = true;
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "");
    rig_pass(rig, 5 * RIG_SECOND);
    rig_expect_nothing(rig);
    rig->hold = false;
    rig_run(rig);
    assert_int_equal(consumer->applied.unacked.live, 0);
}

TEST(what_is_not_acked_comes_again)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 3);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":2000000000}");
    rig_pull(rig, consumer, "r.1", "10");
    rig->seen = rig->sent_count;
    rig_ack(rig, consumer, &rig->sent[1], "+ACK", "");
    rig_pass(rig, 1900 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 200 * RIG_MS);
    const struct rig_sent *again = rig_expect_message(rig, "r.1", 1, 2);
    assert_int_equal(again->consumer_seq, 4);
    (void)rig_expect_message(rig, "r.1", 3, 2);
    rig_expect_nothing(rig);
    struct rb_js_consumer_info info;
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.redelivered, 2);
    assert_int_equal(consumer->delivered.consumer_seq, 5);
    assert_int_equal(consumer->delivered.stream_seq, 3);
    rig_pass(rig, 2100 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 3);
    (void)rig_expect_message(rig, "r.1", 3, 3);
}

/* A message whose wait is short does not stand behind one that waits out a longer step. */
TEST(each_message_has_its_own_backoff)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"max_deliver\":5,"
                          "\"backoff\":[300000000,20000000000]}");
    rig_pull(rig, consumer, "r.1", "100");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    rig_pass(rig, 310 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 2);
    rig_publish_many(rig, "s.a", 1);
    (void)rig_expect_message(rig, "r.1", 2, 1);
    rig_pass(rig, 290 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 20 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 2, 2);
    rig_pass(rig, 19600 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 100 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 3);
}

TEST(redeliveries_come_before_new_ones)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 4);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000}");
    rig_pull(rig, consumer, "r.1", "2");
    rig->seen = rig->sent_count;
    rig_pass(rig, 1100 * RIG_MS);
    rig_pull(rig, consumer, "r.2", "4");
    (void)rig_expect_message(rig, "r.2", 1, 2);
    (void)rig_expect_message(rig, "r.2", 2, 2);
    (void)rig_expect_message(rig, "r.2", 3, 1);
    (void)rig_expect_message(rig, "r.2", 4, 1);
}

TEST(refused_messages_come_again)
{
    struct rig *rig = *state;
    rig_listen(rig, "$JS.EVENT.>", NULL);
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    (void)rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.create.C");
    rig_pull(rig, consumer, "r.1", "100");
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    rig_ack(rig, consumer, &first, "-NAK", "r.n");
    const char *advice = rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C");
    assert_string_equal(advice, "{\"type\":\"io.nats.jetstream.advisory.v1.nak\",\"stream\":\"S\","
                                "\"consumer\":\"C\",\"consumer_seq\":1,\"stream_seq\":1,"
                                "\"deliveries\":1}");
    assert_string_equal(rig_next(rig)->to, "r.n");
    rig_run(rig);
    (void)rig_expect_message(rig, "r.1", 1, 2);
    /* delays, in both forms */
    rig_ack(rig, consumer, &first, "-NAK {\"delay\": 3000000000}", "");
    (void)rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C");
    rig_pass(rig, 2900 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 200 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 3);
    rig_ack(rig, consumer, &first, "-NAK 1m", "");
    (void)rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C");
    rig_pass(rig, 59 * RIG_SECOND);
    rig_expect_nothing(rig);
    rig_pass(rig, 2 * RIG_SECOND);
    (void)rig_expect_message(rig, "r.1", 1, 4);
    /* others go first, however short the delay is */
    rig_ack(rig, consumer, &first, "-NAK {\"delay\": 0}", "");
    (void)rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C");
    rig_publish_many(rig, "s.a", 1);
    (void)rig_expect_message(rig, "r.1", 2, 1);
    rig_pass(rig, 11 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 5);
    /* what cannot be read is a plain one */
    rig_ack(rig, consumer, &first, "-NAK nonsense", "");
    (void)rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_NAKED.S.C");
    rig_run(rig);
    (void)rig_expect_message(rig, "r.1", 1, 6);
    rig_expect_nothing(rig);
}

TEST(progress_prolongs)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000}");
    rig_pull(rig, consumer, "r.1", "100");
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    for (uint32_t i = 0; i < 5; i++) {
        rig_pass(rig, 800 * RIG_MS);
        rig_ack(rig, consumer, &first, "+WPI", "");
    }
    rig_pass(rig, 900 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 200 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 2);
}

TEST(terminated_is_done)
{
    struct rig *rig = *state;
    rig_listen(rig, "$JS.EVENT.>", NULL);
    rig_publish_many(rig, "s.a", 2);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"ack_wait\":1000000000}");
    rig_pull(rig, consumer, "r.1", "2");
    rig->seen = 1;
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1),
                    second = *rig_expect_message(rig, "r.1", 2, 1);
    rig_ack(rig, consumer, &first, "+TERM it is \"bad\"", "r.t");
    const char *advice = rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C");
    assert_string_equal(advice,
                        "{\"type\":\"io.nats.jetstream.advisory.v1.terminated\","
                        "\"stream\":\"S\",\"consumer\":\"C\",\"consumer_seq\":1,"
                        "\"stream_seq\":1,\"deliveries\":1,\"reason\":\"it is \\\"bad\\\"\"}");
    rig_expect_nothing(rig);
    rig_run(rig);
    assert_string_equal(rig_next(rig)->to, "r.t");
    assert_int_equal(consumer->ack_floor.stream_seq, 1);
    rig_ack(rig, consumer, &second, "+TERM", "");
    assert_null(
        strstr(rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C"), "reason"));
    rig_run(rig);
    assert_int_equal(consumer->applied.unacked.live, 0);
    rig_pass(rig, 5 * RIG_SECOND);
    rig_expect_nothing(rig);
}

TEST(an_ack_asks_for_the_next)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 4);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "1");
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    rig_ack(rig, consumer, &first, "+NXT", "r.2");
    rig_run(rig);
    struct rig_sent second = *rig_expect_message(rig, "r.2", 2, 1);
    rig_ack(rig, consumer, &second, "+NXT {\"batch\": 2}", "r.3");
    rig_run(rig);
    (void)rig_expect_message(rig, "r.3", 3, 1);
    (void)rig_expect_message(rig, "r.3", 4, 1);
    rig_expect_nothing(rig);
    assert_int_equal(consumer->ack_floor.stream_seq, 2);
}

TEST(unknown_verbs_are_answered_only)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "1");
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    rig_ack(rig, consumer, &first, "+ACKED", "r.x");
    assert_string_equal(rig_next(rig)->to, "r.x");
    rig_run(rig);
    assert_int_equal(consumer->applied.unacked.live, 1);
}

TEST(deliveries_have_a_maximum)
{
    struct rig *rig = *state;
    rig_listen(rig, "$JS.EVENT.>", NULL);
    rig_publish_many(rig, "s.a", 2);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"ack_wait\":1000000000,\"max_deliver\":2}");
    rig_pull(rig, consumer, "r.1", "100");
    rig->seen = 1;
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1),
                    second = *rig_expect_message(rig, "r.1", 2, 1);
    rig_ack(rig, consumer, &second, "+ACK", "");
    rig_pass(rig, 1100 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 2);
    rig_pass(rig, 1100 * RIG_MS);
    const char *advice = rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.S.C");
    assert_string_equal(advice, "{\"type\":\"io.nats.jetstream.advisory.v1.max_deliver\","
                                "\"stream\":\"S\",\"consumer\":\"C\",\"stream_seq\":1,"
                                "\"deliveries\":2}");
    rig_expect_nothing(rig);
    assert_int_equal(consumer->applied.unacked.live, 0);
    assert_int_equal(consumer->ack_floor.stream_seq, 0); /* an ack moves it, this was none */
    struct rb_js_consumer_info info;
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.redelivered, 1);
    /* of interest until it is acked after all */
    assert_true(rb_js_consumer_needs(consumer, 1));
    rig->config.retention = RB_JS_INTEREST;
    rig_ack(rig, consumer, &first, "+ACK", "r.late");
    rig_run(rig);
    assert_string_equal(rig_next(rig)->to, "r.late");
    assert_int_equal(rig_removed_count(rig), 1);
    assert_int_equal(consumer->ack_floor.stream_seq, 0); /* nor does one that comes too late */
    assert_false(rb_js_consumer_needs(consumer, 1));
}

TEST(backoff_replaces_ack_wait)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"backoff\":[1000000000,3000000000],\"max_deliver\":4}");
    assert_int_equal(consumer->config->ack_wait, RIG_SECOND);
    rig_pull(rig, consumer, "r.1", "100");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    rig_pass(rig, 1100 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 2);
    rig_pass(rig, 2800 * RIG_MS);
    rig_expect_nothing(rig);
    rig_pass(rig, 300 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 3);
    rig_pass(rig, 3100 * RIG_MS);
    (void)rig_expect_message(rig, "r.1", 1, 4);
    rig_pass(rig, 10 * RIG_SECOND);
    rig_expect_nothing(rig);
}

TEST(ack_all_acks_what_is_before)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 5);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"all\"}");
    rig_pull(rig, consumer, "r.1", "5");
    rig->seen = rig->sent_count;
    rig->config.retention = RB_JS_INTEREST;
    rig_ack(rig, consumer, &rig->sent[2], "+ACK", "r.a");
    rig_run(rig);
    assert_string_equal(rig_next(rig)->to, "r.a");
    assert_int_equal(consumer->ack_floor.stream_seq, 3);
    assert_int_equal(consumer->ack_floor.consumer_seq, 3);
    assert_int_equal(consumer->applied.unacked.live, 2);
    assert_int_equal(rig_removed_count(rig), 3);
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "r.b"); /* known */
    assert_string_equal(rig_next(rig)->to, "r.b");
}

TEST(ack_none_is_acked_by_delivery)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 3);
    struct rb_js_consumer *consumer = rig_consumer(rig, "{\"durable_name\":\"C\"}");
    uint32_t commands = rig->command_count;
    rig_pull(rig, consumer, "r.1", "3");
    assert_int_equal(consumer->ack_floor.stream_seq, 3);
    assert_int_equal(rig->command_count, commands); /* its place is logged later */
    rig_pass(rig, 1100 * RIG_MS);
    assert_int_equal(rig->command_count, commands + 1);
    struct rig_sent first = rig->sent[0];
    rig_recover(rig, NULL, 0);
    consumer = rb_js_consumer_find(&rig->stream, RB_S("C"));
    assert_int_equal(consumer->delivered.stream_seq, 3);
    assert_int_equal(consumer->leader->pending, 0);
    (void)first;
}

/* More than one slice of a command: the answer comes when all of it is done. */
TEST(one_ack_settles_many)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 5000);
    rig->config.retention = RB_JS_WORKQUEUE;
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"max_ack_pending\":-1}");
    consumer->life->config->ack_policy = RB_JS_ACK_ALL; /* as a stream of interest has it */
    rig_pull(rig, consumer, "r.1", "5000");
    rig->seen = rig->sent_count;
    assert_int_equal(consumer->applied.unacked.live, 5000);
    rig_ack(rig, consumer, &rig->sent[4899], "+ACK", "r.2");
    rig_run(rig);
    assert_string_equal(rig_next(rig)->to, "r.2");
    assert_int_equal(consumer->applied.unacked.live, 100);
    assert_int_equal(consumer->ack_floor.consumer_seq, 4900);
    assert_int_equal(consumer->ack_floor.stream_seq, 4900);
    assert_int_equal(rig_removed_count(rig), 4900);
}

/* A client that acks within the delivery, as a function of the server would. */
static void ack_at_once(struct rig *rig, const struct rig_sent *sent)
{
    if (sent->stream_seq > 0) {
        rig_ack(rig, rb_js_consumer_find(&rig->stream, RB_S("C")), sent, "+NXT 2", "r.1");
    }
}

/* No ack stands in the log before its delivery: a replica that only has the log would not know the
 * message. */
static void expect_deliveries_first(const struct rig *rig)
{
    uint32_t delivered = 0, acked = 0;
    for (uint32_t i = 0; i < rig->command_count; i++) {
        delivered += rig->commands[i].type == RB_COMMAND_DELIVERED;
        acked += rig->commands[i].type == RB_COMMAND_ACKED;
        assert_true(acked <= delivered);
    }
    assert_true(acked > 0);
}

TEST(acks_may_come_within_a_delivery)
{
    struct rig *rig = *state;
    const char *configs[] = {
        "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"max_ack_pending\":1}",
        "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"mem_storage\":true}",
    };
    rig_publish_many(rig, "s.a", 100);
    for (uint32_t i = 0; i < 2; i++) {
        struct rb_js_consumer *consumer = rig_consumer(rig, configs[i]);
        rig->on_send = ack_at_once;
        rig_pull(rig, consumer, "r.1", "1");
        rig->on_send = NULL;
        assert_int_equal(consumer->ack_floor.stream_seq, 100);
        assert_int_equal(consumer->applied.unacked.live, 0);
        expect_deliveries_first(rig);
        rb_js_consumer_close(consumer, RB_S(""));
    }
}

TEST(an_ack_in_flight_outlasts_a_backoff_of_zero)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"backoff\":[1000000000,0],\"max_deliver\":4}");
    rig_pull(rig, consumer, "r.1", "1");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    rig_pass(rig, 1100 * RIG_MS);
    rig->hold = true;
    rig->on_send = ack_at_once;
    rig_pull(rig, consumer, "r.2", "1");
    (void)rig_expect_message(rig, "r.2", 1, 2);
    rig_pass(rig, 100 * RIG_MS);
    rig_expect_nothing(rig);
    rig_commit(rig);
    assert_int_equal(consumer->ack_floor.stream_seq, 1);
}

TEST(acks_are_sampled)
{
    struct rig *rig = *state;
    rig_listen(rig, "$JS.EVENT.METRIC.>", NULL);
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"sample_freq\":\"100%\"}");
    rig_pull(rig, consumer, "r.1", "1");
    struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    rig_pass(rig, 5 * RIG_MS);
    rig_ack(rig, consumer, &first, "+ACK", "");
    assert_string_equal(rig_expect_advice(rig, "$JS.EVENT.METRIC.CONSUMER.ACK.S.C"),
                        "{\"type\":\"io.nats.jetstream.metric.v1.consumer_ack\",\"stream\":\"S\","
                        "\"consumer\":\"C\",\"consumer_seq\":1,\"stream_seq\":1,"
                        "\"ack_time\":5000000,\"deliveries\":1}");
}

/* A consumer of a stream with several replicas and `count` messages; nothing is committed from here on. */
static struct rb_js_consumer *replicated(struct rig *rig, uint32_t count)
{
    rig->replicated = true;
    rig_publish_many(rig, "s.a", count);
    struct rb_js_consumer *consumer = rig_consumer(
        rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"max_ack_pending\":-1}");
    rig->seen = rig->sent_count;
    rig->hold = true;
    return consumer;
}

static void commit_all(struct rig *rig)
{
    rig->hold = false;
    rig_run(rig);
    rig->hold = true;
}

TEST(with_replicas_deliveries_and_their_status_wait_for_the_commit)
{
    struct rig *rig = *state;
    struct rb_js_consumer *consumer = replicated(rig, 2);
    rig_pull(rig, consumer, "nobody", "1");
    rig_pull(rig, consumer, "r.1", "{\"batch\":3,\"no_wait\":true}");
    rig_expect_nothing(rig);
    commit_all(rig);
    rig_expect_message(rig, "r.1", 1, 1);
    rig_expect_message(rig, "r.1", 2, 1);
    rig_expect_status(rig, "r.1", "404 No Messages", NULL);
    rig_expect_nothing(rig);
}

TEST(a_deposed_leader_sends_only_what_is_committed)
{
    struct rig *rig = *state;
    struct rb_js_consumer *consumer = replicated(rig, 3);
    rig_pull(rig, consumer, "r.1", "1");
    rig_commit(rig);
    rig_request(rig, consumer, "r.2", "", "2");
    rig_run(rig);
    rb_js_consumer_shut(consumer);
    rig_expect_message(rig, "r.1", 1, 1);
    rig_expect_status(rig, "r.2", "409 Leadership Change", NULL);
    rig_expect_nothing(rig);
}

/* Both commands are committed at once. */
TEST(a_waiting_redelivery_precedes_the_confirmation_of_its_ack)
{
    struct rig *rig = *state;
    struct rb_js_consumer *consumer = replicated(rig, 1);
    rig_pull(rig, consumer, "r.1", "2");
    commit_all(rig);
    const struct rig_sent first = *rig_expect_message(rig, "r.1", 1, 1);
    rig_ack(rig, consumer, &first, "-NAK", "");
    rig_run(rig);
    rig_ack(rig, consumer, &first, "+ACK", "r.a");
    rig_run(rig);
    rig_ack(rig, consumer, &first, "+TERM", "r.b");
    rig_run(rig);
    rig_expect_nothing(rig);
    commit_all(rig);
    rig_expect_message(rig, "r.1", 1, 2);
    assert_string_equal(rig_next(rig)->to, "r.a");
    assert_string_equal(rig_next(rig)->to, "r.b");
}

TEST(deliveries_that_wait_are_bounded)
{
    struct rig *rig = *state;
    struct rb_js_consumer *consumer = replicated(rig, 10000);
    rig_pull(rig, consumer, "r.1", "10000");
    assert_in_range(consumer->delivered.consumer_seq, 1000, 9000);
    commit_all(rig);
    for (uint64_t seq = 1; seq <= 10000; seq++) {
        rig_expect_message(rig, "r.1", seq, 1);
    }
}
