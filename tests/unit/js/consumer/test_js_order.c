/* Order per key: which message goes next, what the figures say, and what a backlog costs. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "js_worker.h"
#include "test.h"

#define SECOND UINT64_C(1000000000)
#define ORDER(value) "\"metadata\":{\"ringbus.order_by\":\"" value "\"}"
#define MODEL_MAX 1500

static int setup(void **state)
{
    *state = js_rig_new(7);
    js_rig_listen(*state, "in");
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void make(struct js_rig *rig, const char *retention, const char *consumer)
{
    char json[128];
    (void)snprintf(json, sizeof(json),
                   "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"retention\":\"%s\"}", retention);
    js_rig_make(rig, json);
    assert_non_null(strstr(worker_configure(rig, consumer), "\"created\""));
}

/* Each letter is the second token of a message's subject. */
static void publish(struct js_rig *rig, const char *keys)
{
    for (; *keys != '\0'; keys++) {
        char subject[] = { 's', '.', *keys, '\0' };
        js_rig_publish(rig, subject, NULL, NULL, "");
    }
    js_rig_settle(rig);
}

TEST(a_key_waits_through_redeliveries)
{
    struct js_rig *rig = *state;
    make(rig, "limits", "\"ack_wait\":5000000000,\"max_deliver\":3," ORDER("subject"));
    publish(rig, "aabac");
    assert_string_equal(worker_pull(rig, 9), "1 3 5");
    worker_expect(rig, "\"why\":\"each pending message waits for the ack");
    worker_reply(rig, 2, "+ACK"); /* it was not delivered */
    worker_reply(rig, 3, "+ACK");
    worker_reply(rig, 5, "+TERM");
    worker_reply(rig, 1, "-NAK 1s");
    assert_string_equal(worker_pull(rig, 9), "");
    js_rig_advance(rig, 2 * SECOND);
    assert_string_equal(worker_pull(rig, 9), "1");
    js_rig_advance(rig, 6 * SECOND);
    assert_string_equal(worker_pull(rig, 9), "1");
    worker_reply(rig, 1, "-NAK"); /* the third delivery was the last */
    assert_string_equal(worker_pull(rig, 9), "2");
    worker_expect(rig, "\"ack_floor\":{\"consumer_seq\":5,\"stream_seq\":1");
    worker_reply(rig, 2, "+TERM");
    assert_string_equal(worker_pull(rig, 9), "4");
}

TEST(a_worker_that_was_replaced_has_no_say)
{
    struct js_rig *rig = *state;
    make(rig, "limits", "\"ack_wait\":5000000000," ORDER("subject"));
    publish(rig, "a");
    assert_string_equal(worker_pull(rig, 9), "1");
    js_rig_advance(rig, 6 * SECOND);
    assert_string_equal(worker_pull(rig, 9), "1");
    worker_reply_late(rig, 1, 1, "-NAK");
    assert_string_equal(worker_pull(rig, 9), "");
    worker_reply_late(rig, 1, 1, "-NAK 1h");
    js_rig_advance(rig, 6 * SECOND);
    assert_string_equal(worker_pull(rig, 9), "1");
}

/* Each round has a job of its own that is removed while a worker has it. */
TEST(a_key_waits_for_the_worker_of_a_removed_job)
{
    static const char *const ends[] = { "+ACK", "+TERM", "-NAK", "-NAK 1h", NULL };
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"max_msgs_per_subject\":1}");
    assert_non_null(
        strstr(worker_configure(rig, "\"ack_wait\":60000000000," ORDER("subject")), "\"created\""));
    publish(rig, "a");
    assert_string_equal(worker_pull(rig, 9), "1");
    for (uint64_t seq = 1; seq <= 15; seq++) {
        if (seq % 2 == 0) {
            js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "", "success");
        }
        publish(rig, "a");
        if (seq % 3 != 0) {
            worker_restart(rig, seq % 3 == 1);
        }
        assert_string_equal(worker_pull(rig, 9), "");
        if (ends[seq % 5] != NULL) {
            worker_reply(rig, seq, ends[seq % 5]);
        } else {
            js_rig_advance(rig, 61 * SECOND);
        }
        assert_int_equal(strtoull(worker_pull(rig, 9), NULL, 10), seq + 1);
    }
    worker_reply(rig, 16, "-NAK 1h"); /* no worker has that one */
    publish(rig, "a");
    js_rig_advance(rig, SECOND);
    assert_string_equal(worker_pull(rig, 9), "17");
}

/* With one replica a message leaves before its delivery is durable, so a power loss may lose that. */
TEST(an_ack_of_a_lost_delivery_is_not_confirmed)
{
    struct js_rig *rig = *state;
    uint32_t lost = 0;
    make(rig, "limits", ORDER("subject"));
    publish(rig, "aaaaaaaaaaaaaaaab");
    assert_string_equal(worker_pull(rig, 9), "1 17");
    worker_reply(rig, 1, "+ACK");
    for (uint64_t seq = 2; seq <= 16; seq++) {
        js_rig_forget(rig);
        js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in", NULL, "1");
        for (uint32_t turns = 0; js_rig_heard(rig, "in") == 0; turns++) {
            assert_true(turns < 10000);
            rig->now_ns += 1000;
            (void)js_rig_turn(rig);
        }
        worker_restart(rig, true);
        js_rig_forget(rig);
        worker_reply(rig, seq, seq % 2 == 0 ? "+ACK" : "+TERM");
        if (js_rig_heard(rig, "in") == 0) {
            lost++;
            assert_int_equal(strtoull(worker_pull(rig, 9), NULL, 10), seq);
            worker_reply(rig, seq, "+ACK");
        }
        worker_reply(rig, seq, "+ACK"); /* a repeated one is confirmed, too */
        assert_int_equal(js_rig_heard(rig, "in"), 2);
    }
    assert_string_equal(worker_pull(rig, 9), "");
    assert_true(lost > 0);
}

TEST(chosen_tokens_are_the_key)
{
    static const char *const subjects[] = { "s.a.x.1", "s.a.y.1", "s.1.x.a", "s.a.x.2",
                                            "s.b",     "s.b.z",   "s.a" };
    struct js_rig *rig = *state;
    make(rig, "limits", ORDER("2,4"));
    for (size_t i = 0; i < sizeof(subjects) / sizeof(subjects[0]); i++) {
        js_rig_publish(rig, subjects[i], NULL, NULL, "");
    }
    assert_string_equal(worker_pull(rig, 9), "1 3 4 5 7");
}

TEST(a_reset_begins_at_the_first_held_message)
{
    struct js_rig *rig = *state;
    make(rig, "limits", ORDER("subject"));
    publish(rig, "abab");
    assert_string_equal(worker_pull(rig, 9), "1 2");
    worker_reply(rig, 1, "+ACK");
    worker_reply(rig, 2, "+ACK");
    js_rig_expect(rig, "$JS.API.CONSUMER.RESET.S.c", NULL, "", "\"reset_seq\":3");
    assert_string_equal(worker_pull(rig, 9), "3 4");
}

TEST(other_consumers_remove_no_held_message)
{
    struct js_rig *rig = *state;
    make(rig, "interest", ORDER("subject"));
    js_rig_expect(
        rig, "$JS.API.CONSUMER.CREATE.S.d", NULL,
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"d\",\"ack_policy\":\"explicit\"}}",
        "created");
    publish(rig, "aab");
    assert_string_equal(worker_pull(rig, 9), "1 3");
    js_rig_expect(rig, "$JS.API.CONSUMER.DELETE.S.d", NULL, "", "success");
    worker_reply(rig, 1, "+ACK");
    assert_string_equal(worker_pull(rig, 9), "2");
}

/* The rig aborts a turn with too many steps, so the backlog is longer than that. */
TEST(a_backlog_takes_no_memory_and_stops_no_other_key)
{
    struct js_rig *rig = *state;
    make(rig, "limits", ORDER("subject"));
    rig->turn_steps_max = 8000;
    for (uint32_t i = 0; i < 1000; i++) {
        publish(rig, "aaaaaaaaaaaaaaaaaaaa");
    }
    publish(rig, "b");
    uint64_t blocks = js_rig_stream(rig, "S")->pools->used_count;
    assert_string_equal(worker_pull(rig, 9), "1 20001");
    assert_in_range(js_rig_stream(rig, "S")->pools->used_count - blocks, 1, 3);
    worker_expect(rig, "\"num_pending\":19999");
    rig->turn_steps_max = 0;
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "{\"keep\":3}", "success");
    worker_reply(rig, 1, "+ACK");
    assert_string_equal(worker_pull(rig, 9), "19999");
}

TEST(wrong_settings_are_refused)
{
    static const char *const wrong[] = {
        ORDER("0"),
        ORDER("33"),
        ORDER("1,1"),
        ORDER("1,"),
        ORDER("-1"),
        ORDER("Subject"),
        "\"ack_policy\":\"all\"," ORDER("1"),
        "\"ack_policy\":\"none\"," ORDER("1"),
        "\"deliver_policy\":\"last_per_subject\",\"filter_subject\":\"s.*\"," ORDER("1"),
    };
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_non_null(strstr(worker_configure(rig, wrong[i]), "metadata key ringbus.order_by "));
    }
    assert_non_null(
        strstr(worker_configure(rig, "\"metadata\":{\"ringbus.read_after_write\":\"true\"}"),
               "ringbus.read_after_write is no setting of a consumer"));
    assert_non_null(strstr(worker_configure(rig, ORDER("1,32")), "\"created\""));
    assert_non_null(
        strstr(worker_configure(rig, "\"max_deliver\":2," ORDER("32,1")), "\"created\""));
    assert_non_null(strstr(worker_configure(rig, ORDER("1")), "order_by can not be updated"));
    assert_non_null(strstr(worker_configure(rig, ORDER("")), "order_by can not be updated"));
    assert_non_null(strstr(worker_configure(rig, "\"filter_subject\":\"s.a\"," ORDER("1,32")),
                           "filter subjects can not be updated"));
}

/* Release 0.2.0 stored any metadata. */
TEST(a_stored_wrong_key_is_logged)
{
    struct js_rig *rig = *state;
    const struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .consumer = { .name = RB_S("c"),
                      .consumers_max = 9,
                      .json = RB_S("{\"durable_name\":\"c\",\"ack_policy\":\"explicit\",\"max_"
                                   "waiting\":1," ORDER("x") "}") },
    };
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    assert_int_equal(rb_js_stream_propose(js_rig_stream(rig, "S"), &command, NULL), RB_OK);
    publish(rig, "aa");
    worker_restart(rig, false);
    assert_true(js_rig_logged(rig, "metadata key ringbus.order_by must be"));
    assert_string_equal(worker_pull(rig, 9), "1 2");
}

/* ---- against a model that knows every message ---- */

struct model {
    struct js_rig *rig;
    struct rb_env draw;
    uint32_t last, delivered; /* sequences */
    uint8_t keys[MODEL_MAX];
    enum { DONE, NEW, UNACKED } states[MODEL_MAX];
};

static void model_pull(struct model *m, uint32_t batch)
{
    char wanted[256] = "";
    bool busy[256] = { false };
    size_t len = 0;
    for (uint32_t seq = 1, left = batch; seq <= m->last; seq++) {
        if (m->states[seq] == NEW && !busy[m->keys[seq]] && left > 0) {
            left--;
            m->states[seq] = UNACKED;
            m->delivered = seq > m->delivered ? seq : m->delivered;
            len +=
                (size_t)snprintf(wanted + len, sizeof(wanted) - len, len == 0 ? "%u" : " %u", seq);
        }
        busy[m->keys[seq]] |= m->states[seq] != DONE;
    }
    assert_string_equal(worker_pull(m->rig, batch), wanted);
}

/* The first key is slow, and gets the longest backlog. Every eighth message is not for the consumer. */
static void model_step(struct model *m)
{
    char text[64];
    uint32_t what = rb_env_below(&m->draw, 100), key = rb_env_below(&m->draw, 8) % 5;
    uint32_t some = 1 + rb_env_below(&m->draw, m->last + 1);
    if (what < 55) {
        bool other = rb_env_below(&m->draw, 8) == 0;
        (void)snprintf(text, sizeof(text), "s.%u.%s", key, other ? "other" : "x");
        js_rig_publish(m->rig, text, NULL, NULL, "");
        m->keys[++m->last] = (uint8_t)key;
        m->states[m->last] = other ? DONE : NEW;
    } else if (what < 75) {
        model_pull(m, 1 + rb_env_below(&m->draw, 5));
    } else if (what < 94) {
        for (uint32_t seq = 1; seq <= m->last; seq++) {
            if (m->states[seq] == UNACKED &&
                rb_env_below(&m->draw, m->keys[seq] == 0 ? 8 : 2) == 0) {
                worker_reply(m->rig, seq, "+ACK");
                m->states[seq] = DONE;
            }
        }
    } else if (what < 98 && some <= m->last) {
        (void)snprintf(text, sizeof(text), "{\"seq\":%u}", some);
        (void)js_rig_request(m->rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, text);
        m->states[some] = m->states[some] == UNACKED ? UNACKED : DONE;
    } else if (what == 98 && key == 3) {
        js_rig_expect(m->rig, "$JS.API.STREAM.PURGE.S", NULL, "{\"filter\":\"s.3.x\"}", "success");
        for (uint32_t seq = 1; seq <= m->last; seq++) {
            m->states[seq] = m->keys[seq] == key && m->states[seq] == NEW ? DONE : m->states[seq];
        }
    } else if (what == 99) {
        worker_restart(m->rig, key % 2 == 0);
    }
    js_rig_settle(m->rig);
}

static void model_compare(const struct model *m)
{
    struct rb_js_consumer *consumer = rb_js_consumer_find(js_rig_stream(m->rig, "S"), RB_S("c"));
    struct rb_js_consumer_info info;
    uint32_t counts[3] = { 0 }, open = 0;
    for (uint32_t seq = m->last; seq > 0; seq--) {
        counts[m->states[seq]]++;
        open = m->states[seq] != DONE ? seq : open;
    }
    rb_js_consumer_info(consumer, &info);
    assert_int_equal(info.pending, counts[NEW]);
    assert_int_equal(info.ack_pending, counts[UNACKED]);
    uint32_t floor = open == 0 || open > m->delivered ? m->delivered : open - 1;
    assert_in_range(consumer->ack_floor.stream_seq, floor, open == 0 ? m->last : open - 1);
}

TEST(deliveries_and_figures_equal_a_model)
{
    static const char *const retentions[] = { "limits", "interest", "workqueue" };
    for (uint32_t seed = 0; seed < 3; seed++) {
        struct model m = { .rig = *state };
        rb_env_seed(&m.draw, seed);
        make(m.rig, retentions[seed],
             "\"ack_wait\":3600000000000,\"filter_subject\":\"s.*.x\"," ORDER("2"));
        for (uint32_t i = 1; i < MODEL_MAX; i++) {
            model_step(&m);
            model_compare(&m);
        }
        assert_true(js_rig_delete(m.rig, "S", NULL));
    }
}
