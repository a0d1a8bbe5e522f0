/* Counters: arithmetic on numbers of any size, what is stored and told, what survives restarts and deletions. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/doc/decimal.h"
#include "js/state/state.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

static int setup(void **state)
{
    *state = js_rig_new(11);
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void check_sum(const char *a, const char *b, const char *sum, const char *difference)
{
    uint8_t out[64];
    struct rb_slice x = rb_slice_text(a), y = rb_slice_text(b);
    size_t len = rb_decimal_add(x, y, false, out);
    assert_true(len <= rb_decimal_cap(x, y));
    assert_int_equal(len, strlen(sum));
    assert_memory_equal(out, sum, len);
    len = rb_decimal_add(x, y, true, out);
    assert_true(len <= rb_decimal_cap(x, y));
    assert_int_equal(len, strlen(difference));
    assert_memory_equal(out, difference, len);
}

TEST_WITH(decimals, NULL, NULL)
{
    check_sum("0", "0", "0", "0");
    check_sum("+5", "-5", "0", "10");
    check_sum("-0", "0", "0", "0");
    check_sum("007", "1", "8", "6");
    check_sum("999", "1", "1000", "998");
    check_sum("1", "999", "1000", "-998");
    check_sum("-1", "-999", "-1000", "998");
    check_sum("-1000", "1", "-999", "-1001");
    check_sum("99999999999999999999999999999999", "1", "100000000000000000000000000000000",
              "99999999999999999999999999999998");
    assert_true(rb_decimal_valid(RB_S("-12")));
    assert_true(rb_decimal_valid(RB_S("+0")));
    assert_false(rb_decimal_valid(RB_S("")));
    assert_false(rb_decimal_valid(RB_S("-")));
    assert_false(rb_decimal_valid(RB_S("1_0")));
    assert_false(rb_decimal_valid(RB_S(" 1")));
}

TEST(counts)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    js_rig_expect(rig, "c.x", "Nats-Incr: 5\r\n", "", "{\"stream\":\"C\",\"seq\":1,\"val\":\"5\"}");
    js_rig_expect(rig, "c.x", "Nats-Incr: +2\r\n", "",
                  "{\"stream\":\"C\",\"seq\":2,\"val\":\"7\"}");
    js_rig_expect(rig, "c.y", "Nats-Incr: 1\r\n", "", "\"val\":\"1\"}");
    js_rig_expect(rig, "c.x", "Nats-Incr: -10\r\n", "", "\"seq\":4,\"val\":\"-3\"}");
    js_rig_expect(rig, "c.x", NULL, "", "\"err_code\":10169");
    js_rig_expect(rig, "c.x", "Nats-Incr: x\r\n", "", "\"err_code\":10171");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "body", "\"err_code\":10170");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\nNats-Rollup: sub\r\n", "", "\"err_code\":10171");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\nNats-Expected-Stream: C\r\n", "",
                  "\"err_code\":10171");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.GET.C", NULL, "{\"seq\":4}",
                  "\"data\":\"eyJ2YWwiOiItMyJ9\"");
    js_rig_make(rig, "{\"name\":\"D\",\"subjects\":[\"d.>\"]}");
    js_rig_expect(rig, "d.x", "Nats-Incr: 1\r\n", "", "\"err_code\":10168");
}

TEST(large_numbers)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    char header[10100], wanted[10100];
    memset(header, '9', sizeof(header));
    memcpy(header, "Nats-Incr: ", 11);
    memcpy(header + 11 + 10000, "\r\n", 3);
    js_rig_publish(rig, "c.x", NULL, header, "");
    memset(wanted, '0', sizeof(wanted));
    memcpy(wanted, "\"val\":\"1", 8);
    memcpy(wanted + 8 + 10000, "\"}", 3);
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", wanted);
}

TEST(survives)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    js_rig_expect(rig, "c.x", "Nats-Incr: 5\r\n", "", "\"val\":\"5\"");
    js_rig_cut(rig, true); /* from the log */
    js_rig_open(rig);
    js_rig_expect(rig, "c.x", "Nats-Incr: 5\r\n", "", "\"val\":\"10\"");
    js_rig_close(rig); /* from the checkpoint */
    js_rig_open(rig);
    js_rig_expect(rig, "c.x", "Nats-Incr: 5\r\n", "", "\"seq\":3,\"val\":\"15\"");
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":3");
    js_rig_expect(rig, "c.x", "Nats-Incr: 2\r\n", "", "\"seq\":4,\"val\":\"2\"");
}

TEST(deletions)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    for (int i = 0; i < 4; i++) {
        js_rig_expect(rig, "c.x", "Nats-Incr: 10\r\n", "", "\"val\":\"");
    }
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":2}", "\"success\":true");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"seq\":5,\"val\":\"41\"");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":5}", "\"success\":true");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":4}", "\"success\":true");
    js_rig_cut(rig, true);
    js_rig_open(rig);
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"seq\":6,\"val\":\"31\"");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":6}", "\"success\":true");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":3}", "\"success\":true");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":1}", "\"success\":true");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"seq\":7,\"val\":\"1\"");
}

/* The second request sees what the first one did, so the total comes from the message that is left. */
TEST(deleted_at_once)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    for (int i = 0; i < 3; i++) {
        js_rig_expect(rig, "c.x", "Nats-Incr: 10\r\n", "", "\"val\":\"");
    }
    js_rig_listen(rig, "answer.*");
    js_rig_publish(rig, "$JS.API.STREAM.MSG.DELETE.C", "answer.a", NULL, "{\"seq\":2}");
    js_rig_publish(rig, "$JS.API.STREAM.MSG.DELETE.C", "answer.b", NULL, "{\"seq\":3}");
    js_rig_settle(rig);
    assert_non_null(strstr(js_rig_nth(rig, "answer.a", 0)->body, "\"success\":true"));
    assert_non_null(strstr(js_rig_nth(rig, "answer.b", 0)->body, "\"success\":true"));
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"val\":\"11\"");
}

/* Totals of subjects that a purge emptied go with the next messages, a few with each. */
TEST(purged_subjects)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true}");
    for (int i = 0; i < 3000; i++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "c.%d", i);
        js_rig_publish(rig, subject, NULL, "Nats-Incr: 1\r\n", "");
        if (i % 500 == 0) {
            js_rig_settle(rig);
        }
    }
    js_rig_settle(rig);
    const struct rb_map *totals = &js_rig_stream(rig, "C")->state->counters.map;
    assert_int_equal(totals->count, 3000);
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":3000");
    for (int i = 0; i < 500; i++) {
        js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"val\":");
    }
    assert_true(totals->count < 1100);
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"val\":\"501\"");
}

TEST(batches)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"C\",\"subjects\":[\"c.>\"],\"allow_msg_counter\":true,"
                     "\"allow_atomic\":true,\"max_msg_size\":110}");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"val\":\"1\"");
    js_rig_publish(rig, "c.x", NULL,
                   "Nats-Incr: 2\r\nNats-Batch-Id: a\r\nNats-Batch-Sequence: 1\r\n", "");
    js_rig_publish(rig, "c.x", NULL,
                   "Nats-Incr: 3\r\nNats-Batch-Id: a\r\nNats-Batch-Sequence: 2\r\n", "");
    js_rig_expect(rig, "c.y",
                  "Nats-Incr: 4000000000\r\nNats-Batch-Id: a\r\nNats-Batch-Sequence: "
                  "3\r\nNats-Batch-Commit: 1\r\n",
                  "", "\"err_code\":10054"); /* with its total it is too large */
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"seq\":2,\"val\":\"2\"");
    js_rig_publish(rig, "c.x", NULL,
                   "Nats-Incr: 2\r\nNats-Batch-Id: a\r\nNats-Batch-Sequence: 1\r\n", "");
    js_rig_expect(rig, "c.x",
                  "Nats-Batch-Id: a\r\nNats-Batch-Sequence: 2\r\nNats-Batch-Commit: eob\r\n", "",
                  "\"count\":1");
    js_rig_expect(rig, "c.x", "Nats-Incr: 1\r\n", "", "\"seq\":4,\"val\":\"5\"");
}

TEST(rules)
{
    struct js_rig *rig = *state;
    struct rb_js_error error;
    static const struct {
        const char *json, *text;
    } refused[] = {
        { "{\"name\":\"R\",\"allow_msg_counter\":true,\"discard\":\"new\"}",
          "counter stream cannot use discard new" },
        { "{\"name\":\"R\",\"allow_msg_counter\":true,\"allow_msg_ttl\":true}",
          "counter stream cannot use message TTLs" },
        { "{\"name\":\"R\",\"allow_msg_counter\":true,\"retention\":\"interest\"}",
          "counter stream can only use limits retention" },
        { "{\"name\":\"R\",\"allow_msg_counter\":true,\"allow_msg_schedules\":true}",
          "counter stream cannot use message schedules" },
    };
    for (size_t i = 0; i < sizeof(refused) / sizeof(refused[0]); i++) {
        assert_null(js_rig_create(rig, refused[i].json, &error));
        assert_int_equal(error.code, 10052);
        assert_string_equal(error.text, refused[i].text);
    }
    js_rig_make(rig, "{\"name\":\"R\",\"allow_msg_counter\":true}");
    assert_false(js_rig_update(rig, "{\"name\":\"R\"}", &error));
    assert_string_equal(error.text,
                        "stream configuration update can not change message counter setting");
}

static void (*apply)(void *owner, const struct rb_command *command, uint64_t index,
                     const void **ret_outcome);

static void apply_without_memory(void *owner, const struct rb_command *command, uint64_t index,
                                 const void **ret_outcome)
{
    struct rb_js_stream *stream = owner;
    stream->account->js->budget->limit_bytes = 1;
    apply(owner, command, index, ret_outcome);
    stream->account->js->budget->limit_bytes = 0;
}

/* Without memory nobody knows what a message of another counter adds. The next start does. */
TEST(refused_memory)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o\"],\"allow_msg_counter\":true}");
    js_rig_make(rig, "{\"name\":\"C\",\"sources\":[{\"name\":\"O\"}],\"allow_direct\":true,\"allow_"
                     "msg_counter\":true}");
    js_rig_expect(rig, "o", "Nats-Incr: 5\r\n", "", "\"val\":\"5\"");
    js_rig_advance(rig, UINT64_C(1000000000));
    struct rb_js_stream *stream = js_rig_stream(rig, "C");
    apply = stream->group.options.apply;
    stream->group.options.apply = apply_without_memory;
    js_rig_expect(rig, "o", "Nats-Incr: 3\r\n", "", "\"val\":\"8\"");
    assert_int_equal(stream->phase, RB_JS_STREAM_OFFLINE);
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_advance(rig, UINT64_C(1000000000));
    js_rig_expect(rig, "$JS.API.DIRECT.GET.C", NULL, "{\"last_by_subj\":\"o\"}", "{\"val\":\"8\"}");
}
