/* Batches: all or nothing, what breaks one, and what their publisher is told. The bytes were taken from nats-server. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/lifecycle/checkpoint.h"
#include "js_rig.h"
#include "test.h"

#define CREATE "{\"name\":\"B\",\"subjects\":[\"b.>\"],\"allow_atomic\":true,\"max_msg_size\":600}"
#define ERR(status, code, text)                                                                    \
    "{\"error\":{\"code\":" #status ",\"err_code\":" #code ",\"description\":\"" text              \
    "\"},\"stream\":\"B\",\"seq\":0}"

static int setup(void **state)
{
    struct js_rig *rig = js_rig_new(5);
    assert_non_null(js_rig_create(rig, CREATE, NULL));
    *state = rig;
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static const char *send(struct js_rig *rig, const char *id, unsigned sequence, const char *more)
{
    char headers[4096];
    (void)snprintf(headers, sizeof(headers), "Nats-Batch-Id: %s\r\nNats-Batch-Sequence: %u\r\n%s",
                   id, sequence, more);
    return js_rig_request(rig, "b.a", headers, "x");
}

static uint64_t messages(struct js_rig *rig)
{
    struct rb_msgstore_state store;
    rb_msgstore_state(js_rig_stream(rig, "B")->store, &store);
    return store.messages;
}

TEST(all_or_nothing)
{
    struct js_rig *rig = *state;
    assert_string_equal(send(rig, "one", 1, ""), "");
    assert_string_equal(send(rig, "one", 2, ""), "");
    assert_int_equal(messages(rig), 0);
    assert_string_equal(send(rig, "one", 3, "Nats-Batch-Commit: 1\r\n"),
                        "{\"stream\":\"B\",\"seq\":3,\"batch\":\"one\",\"count\":3}");
    assert_int_equal(messages(rig), 3);
    /* The marker is not stored; the last one before it says that it commits. */
    assert_string_equal(send(rig, "two", 1, ""), "");
    assert_string_equal(send(rig, "two", 2, "Nats-Batch-Commit: eob\r\n"),
                        "{\"stream\":\"B\",\"seq\":4,\"batch\":\"two\",\"count\":1}");
    struct rb_message message;
    assert_int_equal(js_rig_get(rig, js_rig_stream(rig, "B"), 4, &message), RB_OK);
    static const char stored[] = "NATS/1.0\r\nNats-Batch-Id: two\r\nNats-Batch-Sequence: 1\r\n"
                                 "Nats-Batch-Commit: 1\r\n\r\nx";
    assert_int_equal(message.payload.len, sizeof(stored) - 1);
    assert_memory_equal(message.payload.ptr, stored, sizeof(stored) - 1);
    js_rig_close(rig);
    js_rig_open(rig);
    assert_int_equal(messages(rig), 4);
}

/* Each in the first message of a batch of two: refused when it commits, and nothing is stored. */
TEST(refused_at_commit)
{
    struct js_rig *rig = *state;
    char big[1024] = "X: ";
    memset(big + 3, 'y', 700);
    strcat(big, "\r\n");
    const struct {
        const char *first, *second, *wanted;
    } rows[] = {
        { "Nats-Expected-Last-Msg-Id: x\r\n", "",
          ERR(400, 10177, "atomic publish unsupported header used: Nats-Expected-Last-Msg-Id") },
        { "", "Nats-Expected-Last-Sequence: 1\r\n", ERR(400, 10164, "wrong last sequence") },
        { "", "Nats-Expected-Last-Sequence: 4\r\n", ERR(400, 10071, "wrong last sequence: 1") },
        { "Nats-Expected-Last-Sequence: 99\r\n", "", ERR(400, 10071, "wrong last sequence: 0") },
        { "", "Nats-Expected-Last-Subject-Sequence: 5\r\n",
          ERR(400, 10164, "wrong last sequence") },
        { "Nats-Expected-Last-Subject-Sequence: 77\r\n", "",
          ERR(400, 10071, "wrong last sequence: 0") },
        { "Nats-Msg-Id: q\r\n", "Nats-Msg-Id: q\r\n",
          ERR(400, 10201, "atomic publish batch contains duplicate message id") },
        { "Nats-TTL: 5s\r\n", "", ERR(400, 10166, "per-message TTL is disabled") },
        { "Nats-TTL: bogus\r\n", "", ERR(400, 10166, "per-message TTL is disabled") },
        { "Nats-Rollup: sub\r\n", "", ERR(500, 10111, "rollup not permitted") },
        { "Nats-Expected-Stream: X\r\n", "", ERR(400, 10060, "expected stream does not match") },
        { "Nats-Incr: 1\r\n", "", ERR(400, 10168, "message counters is disabled") },
        { "Nats-Schedule: @at x\r\n", "", ERR(400, 10188, "message schedules is disabled") },
        { "Nats-Stream-Source: x\r\n", "",
          ERR(400, 10227, "message stream source header is not allowed") },
        { "Nats-Schedule-Next: purge\r\n", "",
          ERR(400, 10212, "message schedules invalid scheduler") },
        { "", big, ERR(400, 10054, "message size exceeds maximum allowed") },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char id[16], second[2048];
        (void)snprintf(id, sizeof(id), "r%zu", i);
        (void)snprintf(second, sizeof(second), "%sNats-Batch-Commit: 1\r\n", rows[i].second);
        assert_string_equal(send(rig, id, 1, rows[i].first), "");
        assert_string_equal(send(rig, id, 2, second), rows[i].wanted);
        assert_int_equal(messages(rig), 0);
    }
}

/* Releases before 0.5.0 give their leaders any limit that the configuration has. */
TEST(too_long_a_batch_in_the_log_is_refused)
{
    struct js_rig *rig = *state;
    js_rig_close(rig);
    rig->settings.batch_msgs = 2000;
    js_rig_open(rig);
    for (unsigned i = 1; i <= 1000; i++) {
        assert_string_equal(send(rig, "long", i, ""), "");
        js_rig_forget(rig);
    }
    assert_string_equal(send(rig, "long", 1001, "Nats-Batch-Commit: 1\r\n"),
                        ERR(400, 10199, "atomic publish batch is too large: 1000"));
    js_rig_cut(rig, false);
    js_rig_open(rig);
    assert_string_equal(js_rig_request(rig, "b.a", NULL, "x"), "{\"stream\":\"B\",\"seq\":1}");
}

TEST(broken)
{
    struct js_rig *rig = *state;
    js_rig_listen(rig, "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.B");
    const char *incomplete = ERR(400, 10176, "atomic publish batch is incomplete");
    char long_id[66];
    memset(long_id, 'x', 65);
    long_id[65] = '\0';
    assert_string_equal(send(rig, long_id, 1, ""),
                        ERR(400, 10179, "atomic publish batch ID is invalid"));
    assert_string_equal(js_rig_request(rig, "b.a", "Nats-Batch-Id: y\r\n", "x"),
                        ERR(400, 10175, "atomic publish sequence is missing"));
    assert_string_equal(send(rig, "y", 2, ""), incomplete);
    assert_string_equal(send(rig, "y", 0, ""), incomplete);
    assert_string_equal(send(rig, "y", 1, "Nats-Batch-Commit: eob\r\n"), incomplete);
    assert_string_equal(send(rig, "y", 0, "Nats-Batch-Commit: eob\r\n"),
                        ERR(400, 10199, "atomic publish batch is too large: 1000"));
    assert_string_equal(send(rig, "y2", 1, ""), "");
    assert_string_equal(send(rig, "y2", 1, ""), incomplete);
    assert_string_equal(send(rig, "y3", 1, ""), "");
    assert_string_equal(send(rig, "y3", 3, ""), incomplete);
    assert_string_equal(send(rig, "y3", 2, ""), incomplete);
    assert_string_equal(send(rig, "y4", 1, "Nats-Required-Api-Level: 9\r\n"),
                        ERR(412, 10185, "JetStream minimum api level required"));
    assert_string_equal(send(rig, "y5", 1, ""), "");
    assert_string_equal(send(rig, "y5", 2, "Nats-Batch-Commit: zz\r\n"),
                        ERR(400, 10200, "atomic publish batch commit is invalid"));
    uint32_t before = js_rig_heard(rig, "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.B");
    /* y, y2, y3 and y4: what never was a batch, or ended with a bad commit, is none. */
    assert_int_equal(before, 4);
    /* Silence ends a batch. */
    assert_string_equal(send(rig, "late", 1, ""), "");
    js_rig_advance(rig, UINT64_C(10500000000));
    assert_int_equal(js_rig_heard(rig, "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.B"), before + 1);
    const struct js_rig_message *advisory =
        js_rig_nth(rig, "$JS.EVENT.ADVISORY.STREAM.BATCH_ABANDONED.B", before);
    assert_non_null(strstr(advisory->body, "\"stream\":\"B\",\"batch\":\"late\","
                                           "\"reason\":\"timeout\""));
    assert_string_equal(send(rig, "late", 2, "Nats-Batch-Commit: 1\r\n"), incomplete);
    assert_int_equal(messages(rig), 0);
    assert_int_equal(rig->shared.batches, 0);
}

TEST(limits)
{
    struct js_rig *rig = *state;
    rig->settings.batch_inflight_per_stream = 2;
    rig->settings.batch_msgs = 3;
    assert_string_equal(send(rig, "a", 1, ""), "");
    assert_string_equal(send(rig, "b", 1, ""), "");
    const char *got = send(rig, "c", 1, "");
    assert_non_null(strstr(got, "\"err_code\":10210"));
    assert_string_equal(send(rig, "a", 2, ""), "");
    assert_string_equal(send(rig, "a", 3, ""), "");
    assert_string_equal(send(rig, "a", 4, ""),
                        ERR(400, 10199, "atomic publish batch is too large: 3"));
    assert_int_equal(rig->shared.batches, 1);
}

/* Sends a batch of messages of 10 KB, and does not wait; its answer goes to "in". */
static void send_long(struct js_rig *rig, unsigned count)
{
    static char body[10001];
    char headers[128];
    memset(body, 'x', sizeof(body) - 1);
    for (unsigned i = 1; i <= count; i++) {
        (void)snprintf(headers, sizeof(headers),
                       "Nats-Batch-Id: l\r\nNats-Batch-Sequence: %u\r\n%s", i,
                       i == count ? "Nats-Batch-Commit: 1\r\n" : "");
        js_rig_publish(rig, "l", i == count ? "in" : NULL, headers, body);
    }
}

static uint64_t long_messages(struct js_rig *rig)
{
    struct rb_msgstore_state store;
    rb_msgstore_state(js_rig_stream(rig, "L")->store, &store);
    return store.messages;
}

#define LONG "{\"name\":\"L\",\"subjects\":[\"l\"],\"allow_atomic\":true}"

/* Checkpoints come between its parts, and the power fails after more and more turns. */
TEST(long_batch_is_whole_or_absent)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, LONG);
    js_rig_listen(rig, "in");
    uint64_t before = 0;
    for (uint32_t turns = 1; js_rig_heard(rig, "in") == 0; turns += 1 + turns / 2) {
        before = long_messages(rig);
        send_long(rig, 300);
        for (uint32_t i = 0; i < turns; i++) {
            rb_js_checkpoint(js_rig_stream(rig, "L"), true);
            (void)js_rig_turn(rig);
            rig->now_ns += 100000;
        }
        js_rig_cut(rig, true);
        js_rig_open(rig);
        assert_int_equal(long_messages(rig) % 300, 0);
    }
    assert_non_null(strstr(js_rig_nth(rig, "in", 0)->body, "\"count\":300}"));
    assert_int_equal(long_messages(rig), before + 300);
}

TEST(batch_counts_whole_against_limits)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, LONG);
    js_rig_listen(rig, "in");
    rig->settings.max_storage = 200000;
    send_long(rig, 21);
    rig->limits.max_storage = 100000;
    js_rig_accounts_changed(rig);
    send_long(rig, 11);
    send_long(rig, 9);
    js_rig_settle(rig);
    assert_non_null(strstr(js_rig_nth(rig, "in", 0)->body, "\"err_code\":10023"));
    assert_non_null(strstr(js_rig_nth(rig, "in", 1)->body, "\"err_code\":10002"));
    assert_int_equal(long_messages(rig), 9);
}
