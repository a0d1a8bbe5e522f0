/* Consumers: made, delivering, acks, redelivery, floors, restart. */
#include <stdio.h>
#include <string.h>

#include "consumer_rig.h"
#include "js/consumer/consumer.h"
#include "js/stream/stream.h"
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

TEST(a_batch_is_delivered_and_acked)
{
    struct rig *rig = *state;
    struct rb_js_consumer_info info;
    rig_publish_many(rig, "s.a", 5);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    assert_non_null(consumer);
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.pending, 5);
    assert_int_equal(consumer->delivered.stream_seq, 0);
    rig_pull(rig, consumer, "r.1", "3");
    for (uint64_t seq = 1; seq <= 3; seq++) {
        const struct rig_sent *sent = rig_expect_message(rig, "r.1", seq, 1);
        assert_string_equal(sent->subject, "s.a");
        assert_string_equal((char *)sent->bytes, "a message");
        assert_int_equal(sent->consumer_seq, seq);
        assert_int_equal(sent->pending, 5 - seq);
        assert_true(strncmp(sent->reply, "$JS.ACK.S.C.1.", 14) == 0);
    }
    rig_expect_nothing(rig);
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.ack_pending, 3);
    assert_int_equal(info.waiting, 0);
    rig->config.retention = RB_JS_INTEREST;
    rig_ack(rig, consumer, &rig->sent[1], "+ACK", "");
    rig_run(rig);
    assert_int_equal(consumer->ack_floor.stream_seq, 0);
    rig_ack(rig, consumer, &rig->sent[0], "", "");
    rig_run(rig);
    assert_int_equal(consumer->ack_floor.stream_seq, 2);
    assert_int_equal(consumer->ack_floor.consumer_seq, 2);
    rig_ack(rig, consumer, &rig->sent[2], "+OK", "");
    rig_run(rig);
    assert_int_equal(consumer->ack_floor.stream_seq, 3);
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.ack_pending, 0);
    assert_int_equal(rig_removed_count(rig), 3);
}

TEST(max_ack_pending_stops_new_ones)
{
    struct rig *rig = *state;
    char why[128];
    rig_publish_many(rig, "s.a", 5);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"ack_wait\":1000000000,\"max_ack_pending\":2}");
    rig_pull(rig, consumer, "r.1", "{\"batch\":5,\"no_wait\":true}");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    (void)rig_expect_message(rig, "r.1", 2, 1);
    rig_expect_nothing(rig);
    struct rb_slice text = rb_js_consumer_why(consumer, why, sizeof(why));
    assert_memory_equal(text.ptr, "max_ack_pending of 2 is reached", text.len);
    rig_pass(rig, 1100 * RIG_MS); /* redeliveries go on */
    (void)rig_expect_message(rig, "r.1", 1, 2);
    (void)rig_expect_message(rig, "r.1", 2, 2);
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "");
    rig_run(rig);
    (void)rig_expect_message(rig, "r.1", 3, 1);
}

TEST(removed_while_pending_is_terminated)
{
    struct rig *rig = *state;
    rig_listen(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.>", NULL);
    rig_publish_many(rig, "s.a", 5);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "3");
    rig->seen = rig->sent_count;
    assert_true(rig_remove(rig, 1));
    assert_non_null(strstr(rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C"),
                           "\"reason\":\"Message deleted by stream limits\""));
    assert_true(rig_remove(rig, 3));
    assert_non_null(strstr(rig_expect_advice(rig, "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED.S.C"),
                           "\"reason\":\"Unacknowledged message was deleted\""));
    assert_true(rig_remove(rig, 5)); /* not delivered yet */
    struct rb_js_consumer_info info;
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.ack_pending, 1);
    assert_int_equal(info.pending, 1);
    assert_int_equal(consumer->ack_floor.stream_seq, 1);
}

TEST(a_purge_moves_it_on)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 10);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "3");
    rig->seen = rig->sent_count;
    rig_purge(rig, NULL, 6, 0);
    assert_int_equal(consumer->delivered.stream_seq, 5);
    assert_int_equal(consumer->ack_floor.stream_seq, 5);
    assert_int_equal(consumer->applied.unacked.live, 0);
    assert_int_equal(consumer->leader->pending, 5);
    rig_pull(rig, consumer, "r.2", "1");
    const struct rig_sent *sent = rig_expect_message(rig, "r.2", 6, 1);
    assert_int_equal(sent->consumer_seq, 4);
    rig_purge(rig, NULL, 0, 0);
    assert_int_equal(consumer->leader->pending, 0);
    assert_int_equal(consumer->delivered.stream_seq, 10);
}

static uint64_t start_of(struct rig *rig, const char *config)
{
    struct rb_js_consumer *consumer = rig_consumer(rig, config);
    if (consumer == NULL) {
        fail_msg("%s", rig->error.text);
    }
    assert_int_equal(consumer->leader->pending, rig_naive_pending(rig, consumer));
    return consumer->delivered.stream_seq + 1;
}

TEST(it_starts_where_asked)
{
    struct rig *rig = *state;
    assert_int_equal(start_of(rig, "{\"name\":\"e\",\"deliver_policy\":\"last\"}"), 1);
    for (uint32_t i = 0; i < 10; i++) {
        (void)rig_publish(rig, i % 2 == 0 ? "s.even" : "s.odd", "x"); /* 1 is even */
        rig->js.wall_ns += RIG_SECOND;
    }
    (void)rig_remove(rig, 1);
    assert_int_equal(start_of(rig, "{\"name\":\"a\"}"), 2);
    assert_int_equal(start_of(rig, "{\"name\":\"b\",\"deliver_policy\":\"last\"}"), 10);
    assert_int_equal(
        start_of(rig, "{\"name\":\"c\",\"deliver_policy\":\"last\",\"filter_subject\":\"s.even\"}"),
        9);
    assert_int_equal(start_of(rig, "{\"name\":\"d\",\"deliver_policy\":\"new\"}"), 11);
    assert_int_equal(start_of(rig, "{\"name\":\"f\",\"deliver_policy\":\"by_start_sequence\","
                                   "\"opt_start_seq\":1}"),
                     2);
    assert_int_equal(start_of(rig, "{\"name\":\"g\",\"deliver_policy\":\"by_start_sequence\","
                                   "\"opt_start_seq\":77}"),
                     77);
    /* 1700000000 is 2023-11-14T22:13:20Z */
    assert_int_equal(start_of(rig, "{\"name\":\"h\",\"deliver_policy\":\"by_start_time\","
                                   "\"opt_start_time\":\"2023-11-14T22:13:23.5Z\"}"),
                     5);
    assert_int_equal(start_of(rig, "{\"name\":\"i\",\"deliver_policy\":\"by_start_time\","
                                   "\"opt_start_time\":\"2030-11-14T22:13:23.5Z\"}"),
                     11);
    assert_int_equal(start_of(rig, "{\"name\":\"j\",\"deliver_policy\":\"by_start_time\","
                                   "\"opt_start_time\":\"2023-11-14T22:13:23.5Z\","
                                   "\"filter_subject\":\"s.odd\"}"),
                     5);
    assert_int_equal(start_of(rig, "{\"name\":\"k\",\"deliver_policy\":\"last_per_subject\","
                                   "\"filter_subject\":\"s.*\"}"),
                     9);
}

TEST(last_per_subject_is_as_of_creation)
{
    struct rig *rig = *state;
    const char *subjects[] = { "s.a", "s.b", "s.a", "s.c", "s.b", "s.d", "t" };
    for (uint32_t i = 0; i < 7; i++) {
        (void)rig_publish(rig, subjects[i], "a message");
    }
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"deliver_policy\":"
                          "\"last_per_subject\",\"filter_subject\":\"s.*\"}");
    assert_int_equal(consumer->leader->pending, 4);
    rig_pull(rig, consumer, "r.1", "1");
    const struct rig_sent *sent = rig_expect_message(rig, "r.1", 3, 1);
    assert_int_equal(sent->pending, 3);
    (void)rig_publish(rig, "s.c", "a message"); /* 8: does not take the place of 4 */
    assert_true(rig_remove(rig, 5));
    assert_true(rig_remove(rig, 1));
    assert_int_equal(consumer->leader->pending, rig_naive_pending(rig, consumer));
    struct rb_out checkpoint;
    uint32_t committed;
    rig_checkpoint(rig, &checkpoint, &committed);
    rig_recover(rig, &checkpoint, committed);
    rb_out_deinit(&checkpoint);
    consumer = rb_js_consumer_find(&rig->stream, RB_S("C"));
    assert_int_equal(consumer->leader->pending, 3);
    rig_pull(rig, consumer, "r.1", "9");
    (void)rig_expect_message(rig, "r.1", 4, 1);
    (void)rig_expect_message(rig, "r.1", 6, 1);
    (void)rig_expect_message(rig, "r.1", 8, 1);
    (void)rig_publish(rig, "s.a", "a message");
    rig_run(rig);
    (void)rig_expect_message(rig, "r.1", 9, 1);
    rig_expect_nothing(rig);
}

static void reset_to_floor(struct rig *rig, struct rb_js_consumer *consumer)
{
    struct rb_command command = rb_js_consumer_command(consumer, RB_COMMAND_RESET);
    assert_int_equal(rb_js_stream_propose(&rig->stream, &command, NULL), RB_OK);
    rig_run(rig);
}

/* Messages that were stored, delivered and not acked since the consumer was made come after a reset,
 * too. */
TEST(a_reset_lists_the_last_ones_anew)
{
    struct rig *rig = *state;
    const char *subjects[] = { "s.a", "s.b", "s.a" };
    rig_publish_many(rig, "s.a", 1);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\",\"deliver_policy\":"
                          "\"last_per_subject\",\"filter_subject\":\"s.*\"}");
    for (uint32_t i = 0; i < 3; i++) {
        (void)rig_publish(rig, subjects[i], "a message");
    }
    rig_pull(rig, consumer, "r.1", "9");
    rig->seen = rig->sent_count;
    reset_to_floor(rig, consumer);
    assert_int_equal(rig_expect_message(rig, "r.1", 3, 1)->pending, 1);
    (void)rig_expect_message(rig, "r.1", 4, 1);
    rig_expect_nothing(rig);
    rig_recover(rig, NULL, 0);
    consumer = rb_js_consumer_find(&rig->stream, RB_S("C"));
    assert_int_equal(consumer->applied.unacked.live, 2);
    assert_int_equal(consumer->leader->pending, 0);
}

/* From the commands alone, from a checkpoint in the middle, and from one that is ahead of the commands. */
TEST(a_restart_finds_the_same)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 20);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"ack_wait\":10000000000}");
    rig_pull(rig, consumer, "r.1", "5");
    rig_ack(rig, consumer, &rig->sent[1], "+ACK", "");
    rig_run(rig);
    struct rb_out checkpoint;
    uint32_t committed;
    rig_checkpoint(rig, &checkpoint, &committed);
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "");
    rig_ack(rig, consumer, &rig->sent[3], "-NAK", "");
    rig_pull(rig, consumer, "r.1", "3"); /* 4 again, 6, 7 */
    assert_int_equal(consumer->delivered.consumer_seq, 8);
    struct rb_js_consumer_position delivered = consumer->delivered, floor = consumer->ack_floor;
    for (uint32_t i = 0; i < 2; i++) {
        rig_recover(rig, i == 0 ? NULL : &checkpoint, i == 0 ? 0 : committed);
        consumer = rb_js_consumer_find(&rig->stream, RB_S("C"));
        assert_memory_equal(&consumer->delivered, &delivered, sizeof(delivered));
        assert_memory_equal(&consumer->ack_floor, &floor, sizeof(floor));
        assert_int_equal(consumer->applied.unacked.live, 5); /* 3 4 5 6 7 */
        assert_int_equal(rb_js_unacked_find(&consumer->applied.unacked, 4)->count, 2);
        assert_int_equal(consumer->leader->pending, 13);
    }
    rb_out_deinit(&checkpoint);
    rig_pull(rig, consumer, "r.2", "100");
    (void)rig_expect_message(rig, "r.2", 8, 1);
    rig->seen = rig->sent_count;
    rig_pass(rig, 11 * RIG_SECOND);
    (void)rig_expect_message(rig, "r.2", 3, 2);
    (void)rig_expect_message(rig, "r.2", 4, 3);
}

TEST(volatile_ones_end_with_their_server)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 3);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"name\":\"C\",\"ack_policy\":\"explicit\",\"mem_storage\":true}");
    uint32_t commands = rig->command_count;
    rig_pull(rig, consumer, "r.1", "2");
    rig->seen = rig->sent_count;
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "r.a");
    assert_string_equal(rig_next(rig)->to, "r.a"); /* at once */
    rig_run(rig);
    assert_int_equal(rig->command_count, commands);
    assert_int_equal(consumer->ack_floor.stream_seq, 1);
    rig_recover(rig, NULL, 0);
    assert_null(rb_js_consumer_find(&rig->stream, RB_S("C")));
}

TEST(the_log_may_refuse_for_a_while)
{
    struct rig *rig = *state;
    rig_publish_many(rig, "s.a", 4);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig_pull(rig, consumer, "r.1", "2");
    rig->refuse = RB_ERR_FULL;
    rig_ack(rig, consumer, &rig->sent[0], "+ACK", "r.a");
    rig_pull(rig, consumer, "r.1", "1");
    rig_pass(rig, 100 * RIG_MS);
    assert_int_equal(consumer->ack_floor.stream_seq, 0);
    rig->refuse = RB_OK;
    rig_pass(rig, 100 * RIG_MS);
    assert_int_equal(consumer->ack_floor.stream_seq, 1);
    assert_true(rig_saw(rig, "r.a", ""));
    rig_recover(rig, NULL, 0);
    consumer = rb_js_consumer_find(&rig->stream, RB_S("C"));
    assert_int_equal(consumer->delivered.stream_seq, 3);
    assert_int_equal(consumer->applied.unacked.live, 2);
}

TEST(bodies_may_come_from_disk)
{
    struct rig *rig = *state;
    char why[128];
    rig_use_disk(rig);
    rig_publish_many(rig, "s.a", 3);
    rig_reopen_store(rig);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    rig->hold_disk = true;
    rig_pull(rig, consumer, "r.1", "{\"batch\":3,\"no_wait\":true}");
    rig_expect_nothing(rig);
    struct rb_slice text = rb_js_consumer_why(consumer, why, sizeof(why));
    assert_memory_equal(text.ptr, "waiting for a message from disk", text.len);
    rig->hold_disk = false;
    rig_run(rig);
    (void)rig_expect_message(rig, "r.1", 1, 1);
    (void)rig_expect_message(rig, "r.1", 2, 1);
    (void)rig_expect_message(rig, "r.1", 3, 1);
    rig_expect_nothing(rig);
}

TEST(damaged_bodies_are_passed_over)
{
    struct rig *rig = *state;
    const char *const segment = "S/0000000000000001.seg";
    uint64_t size;
    rig_use_disk(rig);
    (void)rig_publish(rig, "s.a", "first");
    (void)rig_publish(rig, "s.a", "second");
    (void)rig_publish(rig, "s.a", "third");
    rig_reopen_store(rig);
    const uint8_t *bytes = rb_sim_disk_bytes(rig->stores.disk, segment, &size);
    const uint8_t *body = memmem(bytes, size, "second", 6);
    assert_non_null(body);
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    assert_true(rb_sim_disk_flip(rig->stores.disk, segment, (uint64_t)(body - bytes), 1));
    rig_pull(rig, consumer, "r.1", "2");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    (void)rig_expect_message(rig, "r.1", 3, 1);
    assert_int_equal(consumer->leader->pending, 0);
}

TEST(filters_choose)
{
    struct rig *rig = *state;
    const char *subjects[] = { "s.a", "s.b", "s.c", "s.a" };
    for (uint32_t i = 0; i < 40; i++) {
        (void)rig_publish(rig, subjects[i % 4], "a message");
    }
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                          "\"filter_subjects\":[\"s.a\",\"s.c\"]}");
    assert_int_equal(consumer->leader->pending, 30);
    rig_pull(rig, consumer, "r.1", "4");
    (void)rig_expect_message(rig, "r.1", 1, 1);
    (void)rig_expect_message(rig, "r.1", 3, 1);
    (void)rig_expect_message(rig, "r.1", 4, 1);
    (void)rig_expect_message(rig, "r.1", 5, 1);
    assert_int_equal(rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\","
                                       "\"filter_subject\":\"s.b\"}"),
                     consumer);
    assert_int_equal(consumer->leader->pending, rig_naive_pending(rig, consumer));
    rig_pull(rig, consumer, "r.1", "1");
    (void)rig_expect_message(rig, "r.1", 6, 1);
}

TEST(headers_only_tells_the_size)
{
    struct rig *rig = *state;
    (void)rig_publish_headers(rig, "s.a", "NATS/1.0\r\nA: b\r\n\r\n", "0123456789");
    (void)rig_publish(rig, "s.a", "01234");
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"headers_only\":true}");
    rig_pull(rig, consumer, "r.1", "2");
    const struct rig_sent *sent = rig_expect_message(rig, "r.1", 1, 1);
    assert_string_equal((char *)sent->bytes, "NATS/1.0\r\nA: b\r\nNats-Msg-Size: 10\r\n\r\n");
    assert_int_equal(sent->header_len, sent->len);
    sent = rig_expect_message(rig, "r.1", 2, 1);
    assert_string_equal((char *)sent->bytes, "NATS/1.0\r\nNats-Msg-Size: 5\r\n\r\n");
}

/* What cannot be remembered would never come again: no consumer is better than one that forgets. */
TEST(refused_memory_takes_it_offline)
{
    struct rig *rig = *state;
    (void)rig_publish(rig, "s.a", "1");
    (void)rig_publish(rig, "s.a", "2");
    struct rb_js_consumer *consumer =
        rig_consumer(rig, "{\"durable_name\":\"C\",\"ack_policy\":\"explicit\"}");
    assert_non_null(consumer);
    rig->budget.limit_bytes = 1;
    rb_js_applied_adopt(consumer, 3, rig->js.wall_ns);
    rig->budget.limit_bytes = 0;
    assert_string_equal(rig->offline, "memory was refused for the state of consumer \"C\"");
    rig->offline[0] = '\0';
    rb_js_applied_adopt(consumer, 3, rig->js.wall_ns);
    assert_string_equal(rig->offline, "");
}
