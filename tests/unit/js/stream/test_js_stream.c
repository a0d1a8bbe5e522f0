/* Streams: what each published message becomes, in the order of the checks, and what the
 * publisher is told, byte for byte. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/home/home.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

static int setup(void **state)
{
    *state = js_rig_new(7);
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void expect(struct js_rig *rig, const char *subject, const char *headers, const char *body,
                   const char *wanted)
{
    const char *got = js_rig_request(rig, subject, headers, body);
    if (got == NULL || strcmp(got, wanted) != 0) {
        fail_msg("%s %s: expected %s, got %s", subject, headers == NULL ? "" : headers, wanted,
                 got == NULL ? "nothing" : got);
    }
}

#define OK(name, seq) "{\"stream\":\"" name "\",\"seq\":" #seq "}"
#define ERR(name, status, code, text)                                                              \
    "{\"error\":{\"code\":" #status ",\"err_code\":" #code ",\"description\":\"" text              \
    "\"},\"stream\":\"" name "\",\"seq\":0}"

TEST(plain_messages)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    expect(rig, "s.a", NULL, "x", OK("S", 1));
    expect(rig, "s.b", NULL, "y", OK("S", 2));
    js_rig_publish(rig, "s.c", NULL, NULL, "z");
    js_rig_settle(rig);
    struct rb_msgstore_state store;
    rb_msgstore_state(js_rig_stream(rig, "S")->store, &store);
    assert_int_equal(store.messages, 3);
}

/* Every check alone; the expected bytes were taken from nats-server. */
TEST(refusals)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"P1\",\"subjects\":[\"p1.>\"]}");
    expect(rig, "p1.a", NULL, "x", OK("P1", 1));
    static const struct {
        const char *headers, *wanted;
    } rows[] = {
        { "Nats-TTL: bogus\r\n", ERR("P1", 400, 10165, "invalid per-message TTL") },
        { "Nats-TTL: 5s\r\n", ERR("P1", 400, 10166, "per-message TTL is disabled") },
        { "Nats-TTL: 0\r\n", ERR("P1", 400, 10165, "invalid per-message TTL") },
        { "Nats-TTL: -5\r\n", ERR("P1", 400, 10165, "invalid per-message TTL") },
        { "Nats-Expected-Stream: X\r\n", ERR("P1", 400, 10060, "expected stream does not match") },
        { "Nats-Expected-Last-Sequence: x\r\n", ERR("P1", 400, 10071, "wrong last sequence: 1") },
        { "Nats-Expected-Last-Subject-Sequence: x\r\n",
          ERR("P1", 400, 10071, "wrong last sequence: 1") },
        { "Nats-Expected-Last-Subject-Sequence: \r\n", OK("P1", 2) },
        { "Nats-Expected-Last-Sequence:\r\n", OK("P1", 3) },
        { "Nats-Expected-Last-Subject-Sequence-Subject: p1.>\r\n",
          ERR("P1", 400, 10193, "missing sequence for expected last sequence per subject") },
        { "Nats-Expected-Last-Subject-Sequence: 1\r\n"
          "Nats-Expected-Last-Subject-Sequence-Subject: p1.>\r\n",
          ERR("P1", 400, 10071, "wrong last sequence: 3") },
        { "Nats-Expected-Last-Subject-Sequence: 1\r\n"
          "Nats-Expected-Last-Subject-Sequence-Subject: zz.>\r\n",
          ERR("P1", 400, 10071, "wrong last sequence: 0") },
        { "Nats-Expected-Last-Subject-Sequence: 1\r\n"
          "Nats-Expected-Last-Subject-Sequence-Subject: a..b\r\n",
          ERR("P1", 400, 10071, "wrong last sequence: 0") },
        { "Nats-Expected-Last-Subject-Sequence: 0\r\n"
          "Nats-Expected-Last-Subject-Sequence-Subject: p1.b\r\n",
          OK("P1", 4) },
        { "Nats-Incr: 5\r\n", ERR("P1", 400, 10168, "message counters is disabled") },
        { "Nats-Incr: z\r\n", ERR("P1", 400, 10171, "message counter increment is invalid") },
        { "Nats-Schedule: @at x\r\n", ERR("P1", 400, 10188, "message schedules is disabled") },
        { "Nats-Schedule-Target: x\r\n", OK("P1", 5) },
        { "Nats-Stream-Source: x\r\n",
          ERR("P1", 400, 10227, "message stream source header is not allowed") },
        { "Nats-Schedule-Next: purge\r\n",
          ERR("P1", 400, 10212, "message schedules invalid scheduler") },
        { "Nats-Rollup: sub\r\n", ERR("P1", 500, 10111, "rollup not permitted") },
        { "Nats-Rollup: zz\r\n", ERR("P1", 500, 10111, "rollup not permitted") },
        { "Nats-Expected-Last-Msg-Id: q\r\n", ERR("P1", 400, 10070, "wrong last msg ID: ") },
        { "Nats-Msg-Id: m1\r\n", OK("P1", 6) },
        { "Nats-Expected-Last-Msg-Id: q\r\n", ERR("P1", 400, 10070, "wrong last msg ID: m1") },
        { NULL, OK("P1", 7) },
        { "Nats-Expected-Last-Msg-Id: q\r\n", ERR("P1", 400, 10070, "wrong last msg ID: ") },
        { "Nats-Msg-Id: m1\r\n", "{\"stream\":\"P1\",\"seq\":6,\"duplicate\": true}" },
        { "Nats-Expected-Last-Msg-Id:\r\n", OK("P1", 8) },
        { "Nats-Batch-Id: x\r\nNats-Batch-Sequence: 1\r\n",
          ERR("P1", 400, 10174, "atomic publish is disabled") },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        expect(rig, "p1.a", rows[i].headers, "x", rows[i].wanted);
    }
    expect(rig, "p1.n", "Nats-Expected-Last-Subject-Sequence: 5\r\n", "x",
           ERR("P1", 400, 10071, "wrong last sequence: 0"));
    expect(rig, "p1.*", NULL, "x", OK("P1", 9)); /* a text like others */
    char *big = malloc(65700);
    assert_non_null(big);
    memset(big, 'y', 65600);
    memcpy(big, "X: ", 3);
    memcpy(big + 65600, "\r\n", 3);
    expect(rig, "p1.a", big, "x",
           ERR("P1", 400, 10097, "header size exceeds maximum allowed of 64k"));
    free(big);
}

/* A message that breaks two rules is told of the one that comes first. */
TEST(order_of_checks)
{
    struct js_rig *rig = *state;
    static const struct {
        const char *header;
        const char *code;
    } ladder[] = {
        { "Nats-Incr: 1\r\n", "10168" },
        { "Nats-Expected-Stream: other\r\n", "10060" },
        { "Nats-TTL: 5s\r\n", "10166" },
        { "Nats-Expected-Last-Subject-Sequence: 9\r\n", "10071" },
        { "Nats-Expected-Last-Sequence: 8\r\n", "10071" },
        { "Nats-Schedule: @at x\r\n", "10188" },
        { "Nats-Schedule-Next: x\r\n", "10212" },
        { "Nats-Stream-Source: x\r\n", "10227" },
        { "Nats-Expected-Last-Msg-Id: x\r\n", "10070" },
        { "Nats-Rollup: sub\r\n", "10111" },
    };
    enum { COUNT = sizeof(ladder) / sizeof(ladder[0]) };
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o\"],\"max_msg_size\":1000}");
    char big[1002];
    memset(big, 'x', sizeof(big) - 1);
    big[sizeof(big) - 1] = '\0';
    for (size_t i = 0; i < COUNT; i++) {
        char headers[1024] = "";
        for (size_t k = COUNT; k-- > i;) {
            strcat(headers, ladder[k].header);
        }
        const char *got = js_rig_request(rig, "o", headers, "xxx");
        assert_non_null(got);
        if (strstr(got, ladder[i].code) == NULL) {
            fail_msg("%s: expected %s, got %s", headers, ladder[i].code, got);
        }
        expect(rig, "o", headers, big,
               ERR("O", 400, 10054, "message size exceeds maximum allowed"));
    }
    expect(rig, "o", "Nats-TTL: bogus\r\n", big,
           ERR("O", 400, 10054, "message size exceeds maximum allowed"));
    expect(rig, "o", NULL, big, ERR("O", 400, 10054, "message size exceeds maximum allowed"));
}

TEST(lifetimes_and_rollups)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"P3\",\"subjects\":[\"p3.>\"],\"allow_msg_ttl\":true,"
                     "\"allow_rollup_hdrs\":true,\"max_msgs\":3,\"discard\":\"new\"}");
    static const struct {
        const char *ttl;
        const char *wanted;
    } rows[] = {
        { "bogus", NULL },
        { "5s", OK("P3", 1) },
        { "0", NULL },
        { "-5", NULL },
        { "never", OK("P3", 2) },
        { "NEVER", OK("P3", 3) },
        { "500ms", NULL },
        { "1.5s", OK("P3", 4) },
        { "1", OK("P3", 5) },
        { "0s", NULL },
        { "9999999999999999", OK("P3", 6) },
        { "1h", OK("P3", 7) },
        { "-5s", NULL },
        { "", OK("P3", 8) },
    };
    for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++) {
        char headers[128];
        (void)snprintf(headers, sizeof(headers), "Nats-TTL: %s\r\nNats-Rollup: all\r\n",
                       rows[i].ttl);
        expect(rig, "p3.a", headers, "",
               rows[i].wanted != NULL ? rows[i].wanted
                                      : ERR("P3", 400, 10165, "invalid per-message TTL"));
    }
    expect(rig, "p3.a", "Nats-Rollup: SUB\r\n", "x", OK("P3", 9));
    expect(rig, "p3.a", "Nats-Rollup: x\r\n", "x",
           ERR("P3", 500, 10111, "rollup value invalid: \\\"x\\\""));
    expect(rig, "p3.a", "Nats-Rollup: all \r\n", "x",
           ERR("P3", 500, 10111, "rollup value invalid: \\\"all \\\""));
    expect(rig, "p3.a", NULL, "x", OK("P3", 10));
    expect(rig, "p3.a", NULL, "x", OK("P3", 11));
    expect(rig, "p3.a", NULL, "x", ERR("P3", 503, 10077, "maximum messages exceeded"));
}

static uint64_t messages_of(struct js_rig *rig, const char *name, uint64_t *ret_first)
{
    struct rb_msgstore_state store;
    rb_msgstore_state(js_rig_stream(rig, name)->store, &store);
    if (ret_first != NULL) {
        *ret_first = store.first_seq;
    }
    return store.messages;
}

TEST(limits)
{
    struct js_rig *rig = *state;
    uint64_t first;
    js_rig_make(rig,
                "{\"name\":\"P4\",\"subjects\":[\"p4.>\"],\"max_bytes\":100,\"discard\":\"new\","
                "\"max_msgs_per_subject\":1,\"discard_new_per_subject\":true}");
    expect(rig, "p4.a", NULL, "x", OK("P4", 1));
    expect(rig, "p4.a", NULL, "x", ERR("P4", 503, 10077, "maximum messages per subject exceeded"));
    expect(rig, "p4.b", NULL,
           "xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx",
           ERR("P4", 503, 10077, "maximum bytes exceeded"));
    js_rig_make(
        rig, "{\"name\":\"L\",\"subjects\":[\"l.>\"],\"max_msgs\":3,\"max_msgs_per_subject\":2}");
    for (int i = 0; i < 3; i++) {
        js_rig_publish(rig, "l.a", NULL, NULL, "x");
    }
    js_rig_settle(rig);
    assert_int_equal(messages_of(rig, "L", &first), 2);
    assert_int_equal(first, 2);
    js_rig_publish(rig, "l.b", NULL, NULL, "x");
    js_rig_publish(rig, "l.c", NULL, NULL, "x");
    js_rig_settle(rig);
    assert_int_equal(messages_of(rig, "L", &first), 3);
    assert_int_equal(first, 3);
    /* An update trims at once. */
    assert_true(js_rig_update(
        rig, "{\"name\":\"L\",\"subjects\":[\"l.>\"],\"max_msgs\":1,\"max_msgs_per_subject\":2}",
        NULL));
    assert_int_equal(messages_of(rig, "L", &first), 1);
    assert_int_equal(first, 5);
    /* At full max_msgs a message that takes the place of its subject's oldest is let in. */
    js_rig_make(rig,
                "{\"name\":\"R\",\"subjects\":[\"r.>\"],\"max_msgs\":2,\"max_msgs_per_subject\":1,"
                "\"discard\":\"new\"}");
    expect(rig, "r.a", NULL, "x", OK("R", 1));
    expect(rig, "r.b", NULL, "x", OK("R", 2));
    expect(rig, "r.a", NULL, "x", OK("R", 3));
    expect(rig, "r.c", NULL, "x", ERR("R", 503, 10077, "maximum messages exceeded"));
    assert_int_equal(messages_of(rig, "R", &first), 2);
    assert_int_equal(first, 2);
}

/* Lowered limits: a stream that refuses new messages keeps its old ones, until it may discard them. */
TEST(lowered_limits)
{
    static const char *const lowered[] = { "\"max_msgs\":4", "\"max_bytes\":199" };
    static const char *const refusals[] = { "maximum messages exceeded", "maximum bytes exceeded" };
    struct js_rig *rig = *state;
    uint64_t first;
    for (size_t i = 0; i < 2; i++) {
        char json[256];
        js_rig_make(rig, "{\"name\":\"N\",\"subjects\":[\"n.*\"],\"discard\":\"new\"}");
        for (int k = 0; k < 10; k++) {
            js_rig_publish(rig, "n.a", NULL, NULL, "message");
        }
        js_rig_settle(rig);
        (void)snprintf(json, sizeof(json),
                       "{\"name\":\"N\",\"subjects\":[\"n.*\"],\"discard\":\"new\",%s}",
                       lowered[i]);
        assert_true(js_rig_update(rig, json, NULL));
        assert_int_equal(messages_of(rig, "N", &first), 10);
        assert_non_null(strstr(js_rig_request(rig, "n.b", NULL, "more"), refusals[i]));
        (void)snprintf(json, sizeof(json),
                       "{\"name\":\"N\",\"subjects\":[\"n.*\"],\"discard\":\"new\",%s,"
                       "\"max_msgs_per_subject\":9}",
                       lowered[i]);
        assert_true(js_rig_update(rig, json, NULL)); /* no subject keeps more than its limit */
        assert_int_equal(messages_of(rig, "N", &first), 9);
        /* A message that takes the place of another one costs only that one. */
        expect(rig, "n.a", NULL, "another", OK("N", 11));
        assert_int_equal(messages_of(rig, "N", &first), 9);
        assert_int_equal(first, 3);
        js_rig_cut(rig, true);
        js_rig_open(rig);
        assert_int_equal(messages_of(rig, "N", &first), 9);
        (void)snprintf(json, sizeof(json), "{\"name\":\"N\",\"subjects\":[\"n.*\"],%s}",
                       lowered[i]);
        assert_true(js_rig_update(rig, json, NULL));
        assert_int_equal(messages_of(rig, "N", &first), 4);
        assert_true(js_rig_delete(rig, "N", NULL));
    }
}

/* Updates in logs of release 0.1.0 have no flag: there the stream lost what exceeded its limits, and later commands rely on it. */
TEST(old_updates_trim)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"N\",\"subjects\":[\"n\"],\"discard\":\"new\"}");
    for (int i = 0; i < 10; i++) {
        js_rig_publish(rig, "n", NULL, NULL, "x");
    }
    js_rig_settle(rig);
    const struct rb_command command = {
        .type = RB_COMMAND_CONFIG,
        .config = { .json = RB_S("{\"name\":\"N\",\"subjects\":[\"n\"],\"retention\":\"limits\","
                                 "\"discard\":\"new\","
                                 "\"max_msgs\":4}") },
    };
    assert_int_equal(rb_js_stream_propose(js_rig_stream(rig, "N"), &command, NULL), RB_OK);
    js_rig_settle(rig);
    assert_int_equal(messages_of(rig, "N", NULL), 4);
}

TEST(account_and_server_limits)
{
    struct js_rig *rig = *state;
    rig->limits.max_storage = 200;
    js_rig_accounts_changed(rig);
    js_rig_make(rig, "{\"name\":\"A1\",\"subjects\":[\"a1\"]}");
    for (int i = 1; i <= 6; i++) {
        js_rig_publish(rig, "a1", NULL, NULL, "x");
        js_rig_settle(rig);
    }
    expect(rig, "a1", NULL, "x", ERR("A1", 400, 10002, "resource limits exceeded for account"));
    rig->limits.max_storage = -1;
    js_rig_accounts_changed(rig);
    rig->settings.max_storage = 100;
    expect(rig, "a1", "Nats-Expected-Last-Sequence: 1\r\n", "x",
           ERR("A1", 400, 10071, "wrong last sequence: 6"));
    expect(rig, "a1", NULL, "x", ERR("A1", 503, 10023, "insufficient resources"));
    assert_int_equal(js_rig_js_account(rig)->ledger->bytes[false], 6 * 33);
    assert_int_equal(rig->shared.storage, 6 * 33);
}

TEST(dedup_window)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"D\",\"subjects\":[\"d\"],\"duplicate_window\":1000000000}");
    expect(rig, "d", "Nats-Msg-Id: a\r\n", "x", OK("D", 1));
    js_rig_advance(rig, 900000000);
    expect(rig, "d", "Nats-Msg-Id: a\r\n", "x", "{\"stream\":\"D\",\"seq\":1,\"duplicate\": true}");
    js_rig_advance(rig, 200000000);
    expect(rig, "d", "Nats-Msg-Id: a\r\n", "x", OK("D", 2));
    /* Forgotten without a message, too. */
    js_rig_advance(rig, UINT64_C(20000000000));
    assert_int_equal(js_rig_stream(rig, "D")->pools->used_count, 1); /* the last id */
}

TEST(max_age)
{
    struct js_rig *rig = *state;
    uint64_t first;
    js_rig_make(
        rig, "{\"name\":\"M\",\"subjects\":[\"m\"],\"max_age\":1000000000,\"allow_msg_ttl\":true,"
             "\"duplicate_window\":1000000000}");
    expect(rig, "m", NULL, "x", OK("M", 1));
    expect(rig, "m", "Nats-TTL: never\r\n", "x", OK("M", 2));
    js_rig_advance(rig, 500000000);
    expect(rig, "m", NULL, "x", OK("M", 3));
    js_rig_advance(rig, 600000000);
    assert_int_equal(messages_of(rig, "M", &first), 2);
    assert_int_equal(first, 2);
    js_rig_advance(rig, 1000000000);
    assert_int_equal(messages_of(rig, "M", &first), 1);
    assert_int_equal(first, 2);
}

/* A shorter max_age is in force when the update is answered. */
TEST(lowered_max_age)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"M\",\"subjects\":[\"m\"],\"duplicate_window\":1000000000}");
    expect(rig, "m", NULL, "x", OK("M", 1));
    js_rig_advance(rig, 1500000000);
    expect(rig, "m", NULL, "x", OK("M", 2));
    const char *answer = js_rig_request(rig, "$JS.API.STREAM.UPDATE.M", NULL,
                                        "{\"name\":\"M\",\"subjects\":[\"m\"],\"max_age\":"
                                        "1000000000,\"duplicate_window\":1000000000}");
    assert_non_null(strstr(answer, "\"state\":{\"messages\":1,"));
}

/* However many messages are due at a time, they go without a pause. */
TEST(expiry_keeps_up)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"M\",\"subjects\":[\"m\"],\"max_age\":1000000000,"
                     "\"duplicate_window\":1000000000}");
    for (int i = 0; i < 50000; i++) {
        js_rig_publish(rig, "m", NULL, NULL, "x");
        if (i % 1000 == 0) {
            js_rig_settle(rig);
        }
    }
    js_rig_settle(rig);
    js_rig_advance(rig, 1300000000);
    assert_int_equal(messages_of(rig, "M", NULL), 0);
}

TEST(delete_markers)
{
    struct js_rig *rig = *state;
    js_rig_make(
        rig, "{\"name\":\"K\",\"subjects\":[\"k.>\"],\"subject_delete_marker_ttl\":60000000000}");
    expect(rig, "k.a", "Nats-TTL: 1s\r\n", "x", OK("K", 1)); /* raised to the marker's */
    struct rb_js_stream *stream = js_rig_stream(rig, "K");
    struct rb_message message;
    assert_int_equal(js_rig_get(rig, stream, 1, &message), RB_OK);
    assert_memory_equal(message.payload.ptr, "NATS/1.0\r\nNats-TTL: 60\r\n\r\nx", 27);
    js_rig_advance(rig, UINT64_C(59000000000));
    assert_int_equal(messages_of(rig, "K", NULL), 1);
    js_rig_advance(rig, UINT64_C(1500000000));
    assert_int_equal(messages_of(rig, "K", NULL), 1);
    assert_int_equal(js_rig_get(rig, stream, 2, &message), RB_OK);
    static const char marker[] = "NATS/1.0\r\nNats-Marker-Reason: MaxAge\r\nNats-TTL: 1m0s\r\n"
                                 "Nats-Rollup: sub\r\n\r\n";
    assert_int_equal(message.payload.len, sizeof(marker) - 1);
    assert_memory_equal(message.payload.ptr, marker, sizeof(marker) - 1);
    assert_memory_equal(message.subject.ptr, "k.a", 3);
    js_rig_advance(rig, UINT64_C(61000000000));
    assert_int_equal(messages_of(rig, "K", NULL), 0); /* a marker leaves none */
}

TEST(interest_without_consumers)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"I\",\"subjects\":[\"i\"],\"retention\":\"interest\"}");
    expect(rig, "i", "Nats-Msg-Id: m\r\n", "x", OK("I", 1));
    expect(rig, "i", "Nats-Msg-Id: m\r\n", "x", "{\"stream\":\"I\",\"seq\":1,\"duplicate\": true}");
    expect(rig, "i", NULL, "x", OK("I", 2));
    assert_int_equal(messages_of(rig, "I", NULL), 0);
}

TEST(transforms_and_republish)
{
    struct js_rig *rig = *state;
    js_rig_make(
        rig, "{\"name\":\"T\",\"subjects\":[\"in.*\"],\"subject_transform\":{\"src\":\"in.*\","
             "\"dest\":\"out.{{wildcard(1)}}\"},\"republish\":{\"src\":\"out.*\",\"dest\":\"rep.{{"
             "wildcard(1)}}\"}}");
    js_rig_listen(rig, "rep.>");
    expect(rig, "in.a", "A: b\r\n", "hello", OK("T", 1));
    expect(rig, "in.a", NULL, "again", OK("T", 2));
    const struct js_rig_message *message = js_rig_nth(rig, "rep.a", 0);
    assert_non_null(message);
    static const char head[] = "NATS/1.0\r\nA: b\r\nNats-Stream: T\r\nNats-Subject: out.a\r\n"
                               "Nats-Sequence: 1\r\nNats-Time-Stamp: 2023-11-14T22:13:2";
    assert_memory_equal(message->payload, head, sizeof(head) - 1);
    assert_non_null(
        strstr((const char *)message->payload, "Z\r\nNats-Last-Sequence: 0\r\n\r\nhello"));
    message = js_rig_nth(rig, "rep.a", 1);
    assert_non_null(message);
    assert_non_null(strstr((const char *)message->payload, "Nats-Last-Sequence: 1\r\n\r\nagain"));
}

TEST(headers_are_cleaned)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"H\",\"subjects\":[\"h\"]}");
    static const char odd[] = "NATS/1.0 503 No\r\nNats-Request-Info: {}\r\nA: b\r\n\r\nbody";
    js_rig_publish_bytes(rig, "h", NULL, sizeof(odd) - 5, rb_slice_of(odd, sizeof(odd) - 1));
    static const char none[] = "NATS/1.0 503\r\n\r\nbody";
    js_rig_publish_bytes(rig, "h", NULL, sizeof(none) - 5, rb_slice_of(none, sizeof(none) - 1));
    js_rig_settle(rig);
    struct rb_message message;
    struct rb_js_stream *stream = js_rig_stream(rig, "H");
    assert_int_equal(js_rig_get(rig, stream, 1, &message), RB_OK);
    assert_int_equal(message.payload.len, 22);
    assert_memory_equal(message.payload.ptr, "NATS/1.0\r\nA: b\r\n\r\nbody", 22);
    assert_int_equal(js_rig_get(rig, stream, 2, &message), RB_OK);
    assert_int_equal(message.header_len, 0);
    assert_int_equal(message.payload.len, 4);
}

TEST(first_sequence_and_domain)
{
    struct js_rig *rig = *state;
    rig->settings.domain = RB_S("dom");
    js_rig_make(rig, "{\"name\":\"F\",\"subjects\":[\"f\"],\"first_seq\":100}");
    expect(rig, "f", NULL, "x", "{\"stream\":\"F\",\"domain\":\"dom\",\"seq\":100}");
    expect(rig, "f", "Nats-Expected-Stream: G\r\n", "x",
           ERR("F", 400, 10060, "expected stream does not match"));
    js_rig_make(rig, "{\"name\":\"N\",\"subjects\":[\"n\"],\"no_ack\":true}");
    assert_null(js_rig_request(rig, "n", NULL, "x"));
    assert_null(js_rig_request(rig, "n", "Nats-Expected-Stream: G\r\n", "x"));
    assert_int_equal(messages_of(rig, "N", NULL), 1);
}

TEST(memory_streams)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"V\",\"subjects\":[\"v\"],\"storage\":\"memory\"}");
    expect(rig, "v", NULL, "x", OK("V", 1));
    assert_int_equal(js_rig_js_account(rig)->ledger->bytes[true], 1 + 1 + 16);
    js_rig_close(rig);
    js_rig_open(rig);
    assert_null(js_rig_stream(rig, "V")); /* as in nats-server */
}

TEST(life)
{
    struct js_rig *rig = *state;
    struct rb_js_error error;
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}"); /* equal: fine */
    assert_null(js_rig_create(rig, "{\"name\":\"S\",\"subjects\":[\"t\"]}", &error));
    assert_int_equal(error.code, 10058);
    assert_null(js_rig_create(rig, "{\"name\":\"O\",\"subjects\":[\"s.x\"]}", &error));
    assert_int_equal(error.code, 10065);
    expect(rig, "s.a", NULL, "x", OK("S", 1));
    assert_true(js_rig_update(rig, "{\"name\":\"S\",\"subjects\":[\"t.>\"]}", &error));
    assert_null(js_rig_request(rig, "s.a", NULL, "x"));
    expect(rig, "t.a", NULL, "x", OK("S", 2));
    assert_true(js_rig_delete(rig, "S", &error));
    assert_null(js_rig_stream(rig, "S"));
    assert_null(js_rig_request(rig, "t.a", NULL, "x"));
    assert_int_equal(rig->shared.storage, 0);
    assert_int_equal(rig->shared.streams, 0);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"]}");
    expect(rig, "s.a", NULL, "x", OK("S", 1)); /* nothing of the old one is left */
    js_rig_close(rig);
    js_rig_open(rig);
    expect(rig, "s.a", NULL, "x", OK("S", 2));
    assert_true(
        js_rig_update(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"sealed\":true}", &error));
    expect(rig, "s.a", NULL, "x", ERR("S", 400, 10109, "invalid operation on sealed stream"));
}

/* Too much waits: 429 with a status line, and the message is not stored. */
TEST(too_many_wait)
{
    struct js_rig *rig = *state;
    rig->settings.max_buffered_msgs = 3;
    js_rig_make(rig, "{\"name\":\"Q\",\"subjects\":[\"q\"]}");
    js_rig_listen(rig, "answers");
    for (int i = 0; i < 5; i++) {
        js_rig_publish(rig, "q", "answers", NULL, "x");
    }
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "answers"), 5);
    const struct js_rig_message *message = js_rig_nth(rig, "answers", 0);
    assert_memory_equal(message->payload, "NATS/1.0 429 Too Many Requests\r\n\r\n",
                        message->header_len);
    assert_string_equal(message->body, ERR("Q", 429, 10167, "too many requests"));
    assert_string_equal(js_rig_nth(rig, "answers", 4)->body, OK("Q", 3));
    assert_int_equal(messages_of(rig, "Q", NULL), 3);
    assert_int_equal(rb_counter_get(&rig->js->stats.refused), 2);
}

/* True: the answer is 503, for that subject. */
static bool not_taken(struct js_rig *rig, const char *subject)
{
    char wanted[256];
    (void)snprintf(wanted, sizeof(wanted), "NATS/1.0 503\r\nNats-Subject: %s\r\n\r\n", subject);
    const struct js_rig_message *message = js_rig_request_message(rig, subject, NULL, "+ACK");
    return message != NULL && message->header_len == strlen(wanted) &&
           memcmp(message->payload, wanted, message->header_len) == 0;
}

/* Of clients on other shards: those on this one hear of no responders anyway. The hash is that of account "A". */
TEST(acks_for_nobody)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.CREATE.S.C", NULL,
                                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"C\","
                                   "\"ack_policy\":\"explicit\"}}"));
    assert_non_null(js_rig_request(rig, "$JS.API.CONSUMER.CREATE.S.N", NULL,
                                   "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"N\","
                                   "\"ack_policy\":\"none\"}}"));
    assert_true(not_taken(rig, "$JS.ACK.S.X.1.0.0.1.0"));
    assert_true(not_taken(rig, "$JS.ACK.S.N.1.0.0.1.0"));
    assert_true(not_taken(rig, "$JS.ACK.S.C.1.0.0.1"));
    assert_true(not_taken(rig, "$JS.ACK._.NUmM6cRy.S.C.1.0.0.1.0"));
    assert_true(not_taken(rig, "$JS.ACK.hub.NUmM6cRx.S.C.1.0.0.1.0"));
    assert_true(not_taken(rig, "$JS.FC.S.C.abcd"));
    assert_string_equal(js_rig_request(rig, "$JS.ACK.S.C.1.0.0.1.0", NULL, "+ACK"), "");
    assert_string_equal(js_rig_request(rig, "$JS.ACK._.NUmM6cRx.S.C.1.0.0.1.0.more", NULL, "+ACK"),
                        "");
    assert_false(not_taken(rig, "$JS.ACK._.NUmM6cRx.S.C.1.0.0.1.0"));
}

struct held_ops {
    struct rb_disk_op *ops[RB_DISK_DONE_MAX];
    uint32_t count;
};

/* Lets time pass with a disk that serves the log, while the operations of the stores do not end. */
static void pass_holding_stores(struct js_rig *rig, struct held_ops *held, uint32_t ms)
{
    for (; ms > 0; ms--) {
        struct rb_disk_op **ops;
        rig->now_ns += 1000000;
        js_rig_begin(rig);
        const uint32_t count = rb_disk_poll(rig->disk, 0, &ops);
        for (uint32_t i = 0; i < count; i++) {
            if (ops[i]->owner == rig->js->store_home) {
                assert_true(held->count < RB_DISK_DONE_MAX);
                held->ops[held->count++] = ops[i];
            } else {
                rb_js_complete(rig->js, &ops[i], 1);
            }
        }
        (void)js_rig_turn(rig);
    }
}

/* What the disk is too slow for waits in memory instead of being refused. */
TEST(stores_that_are_behind)
{
    static const uint8_t body[32 << 10];
    struct js_rig *rig = *state;
    struct held_ops held = { 0 };
    js_rig_close(rig);
    rig->budget.limit_bytes = 64 << 20; /* a quarter of it may wait for the disk */
    js_rig_open(rig);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    js_rig_make(rig, "{\"name\":\"FLOOD\",\"subjects\":[\"flood\"]}");
    js_rig_listen(rig, "acks");
    js_rig_publish(rig, "s", "acks", NULL, "before");
    pass_holding_stores(rig, &held, 100);
    assert_int_equal(js_rig_heard(rig, "acks"), 1);
    for (uint32_t i = 0; !rb_msgstore_home_pressure(rig->js->store_home); i++) {
        assert_in_range(i, 0, 1000);
        js_rig_publish_bytes(rig, "flood", NULL, 0, rb_slice_of(body, sizeof(body)));
        pass_holding_stores(rig, &held, 2);
    }
    js_rig_publish(rig, "s", "acks", NULL, "1");
    js_rig_publish(rig, "s", "acks", NULL, "2");
    pass_holding_stores(rig, &held, 1000);
    assert_int_equal(js_rig_heard(rig, "acks"), 1);
    rb_js_complete(rig->js, held.ops, held.count);
    js_rig_advance(rig, 1000000000);
    assert_int_equal(js_rig_heard(rig, "acks"), 3);
    assert_string_equal(js_rig_nth(rig, "acks", 2)->body, "{\"stream\":\"S\",\"seq\":3}");
}
