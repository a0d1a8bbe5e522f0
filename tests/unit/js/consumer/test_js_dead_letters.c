/* Dead letters: what the target gets, that it gets it once, and what happens while it cannot. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/leader/letters.h"
#include "js/stream/metadata.h"
#include "js_worker.h"
#include "test.h"

#define SECOND UINT64_C(1000000000)
#define TO(name) "\"metadata\":{\"ringbus.dead_letter_stream\":\"" name "\"}"
#define LONG_TERM                                                                                  \
    "+TERM a reason that is so long that the letter does not fit into the stream, although the "   \
    "next letter would, and even a longer one than that, too"
#define CONSUMER "\"ack_wait\":60000000000,\"max_deliver\":2,"

static int setup(void **state)
{
    struct js_rig *rig = *state = js_rig_new(7);
    js_rig_listen(rig, "in");
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s.>\"],\"retention\":\"workqueue\",\"allow_"
                     "msg_ttl\":true}");
    assert_non_null(strstr(worker_configure(rig, CONSUMER TO("D")), "\"created\""));
    js_rig_publish(rig, "s.a", NULL,
                   "Nats-Msg-Id: 1\r\nA: b\r\nNats-Expected-Stream: S\r\nNats-TTL: 1h\r\n"
                   "Ringbus-Dead-Reason: old\r\nno colon\r\n",
                   "one");
    js_rig_publish(rig, "s.b", NULL, NULL, "two");
    js_rig_publish(rig, "s.a", NULL, NULL, "three");
    assert_string_equal(worker_pull(rig, 9), "1 2 3");
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static uint64_t count(struct js_rig *rig, const char *stream)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(rig, stream)->store, &state);
    return state.messages;
}

/* The subject, a blank, headers and body of a letter, without its time. */
static const char *letter(struct js_rig *rig, uint64_t seq)
{
    static char text[1024];
    struct rb_message message;
    assert_int_equal(js_rig_get(rig, js_rig_stream(rig, "D"), seq, &message), RB_OK);
    (void)snprintf(text, sizeof(text), "%.*s %.*s", RB_S_ARG(message.subject),
                   RB_S_ARG(message.payload));
    char *time = strstr(text, "Ringbus-Dead-Time-Stamp: 20");
    assert_non_null(time);
    const char *next = strchr(time, '\n') + 1;
    memmove(time, next, strlen(next) + 1);
    return text;
}

TEST(a_letter_has_origin_reason_and_message)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"D\"}");
    worker_reply(rig, 1, "+TERM bad\r\nNats-Rollup: all\r\n\r\n");
    assert_int_equal(js_rig_heard(rig, "in"), 1);
    assert_string_equal(
        letter(rig, 1),
        "s.a NATS/1.0\r\nRingbus-Dead-Stream: S\r\nRingbus-Dead-Consumer: c\r\n"
        "Ringbus-Dead-Subject: s.a\r\nRingbus-Dead-Sequence: 1\r\n"
        "Ringbus-Dead-Deliveries: 1\r\nRingbus-Dead-Reason: terminated\r\n"
        "Ringbus-Dead-Detail: bad\\r\\nNats-Rollup: all\r\nA: b\r\nno colon\r\n\r\none");
    worker_reply(rig, 3, "+ACK");
    worker_reply(rig, 2, "-NAK");
    assert_string_equal(worker_pull(rig, 9), "2");
    js_rig_advance(rig, 61 * SECOND);
    assert_non_null(
        strstr(letter(rig, 2), "Deliveries: 2\r\nRingbus-Dead-Reason: max_deliver\r\n\r\ntwo"));
    assert_int_equal(count(rig, "D"), 2);
    assert_int_equal(count(rig, "S"), 0);
}

TEST(letters_wait_for_their_stream)
{
    static const char *const refusing[][2] = {
        { "{\"name\":\"D\",\"mirror\":{\"name\":\"X\"}}", "it is a mirror" },
        { "{\"name\":\"D\",\"retention\":\"interest\"}", "no consumer for the subject" },
        { "{\"name\":\"D\",\"allow_msg_counter\":true}", "stream of counters" },
        { "{\"name\":\"D\",\"sealed\":true}", "sealed" },
    };
    struct js_rig *rig = *state;
    worker_reply(rig, 2, "+TERM why");
    worker_reply(rig, 1, "+TERM");
    assert_int_equal(js_rig_heard(rig, "in"), 0);
    worker_expect(rig, "dead letters wait for stream D (2 of them): stream not found");
    assert_true(js_rig_logged(rig, "dead letters wait for stream \"D\": stream not found"));
    for (uint32_t i = 0; i < sizeof(refusing) / sizeof(refusing[0]); i++) {
        js_rig_make(rig, i < 3 ? refusing[i][0] : "{\"name\":\"D\"}");
        assert_true(js_rig_update(rig, refusing[i][0], NULL));
        worker_restart(rig, i % 2 == 0);
        js_rig_advance(rig, 2 * SECOND);
        worker_expect(rig, refusing[i][1]);
        assert_true(js_rig_delete(rig, "D", NULL));
    }
    js_rig_advance(rig, 61 * SECOND);
    assert_string_equal(worker_pull(rig, 9), "3"); /* letters are not delivered again */
    assert_int_equal(count(rig, "S"), 3);
    worker_reply(rig, 1, "+TERM");
    js_rig_make(rig, "{\"name\":\"D\",\"max_msgs\":1,\"discard\":\"new\"}");
    js_rig_advance(rig, 2 * SECOND);
    assert_non_null(strstr(letter(rig, 1), "Detail: why"));
    assert_int_equal(js_rig_heard(rig, "in"), 0);
    worker_expect(rig, "(1 of them): maximum messages exceeded");
    assert_true(js_rig_update(rig, "{\"name\":\"D\"}", NULL));
    js_rig_advance(rig, 2 * SECOND);
    assert_int_equal(js_rig_heard(rig, "in"), 1);
    assert_int_equal(count(rig, "D"), 2);
    assert_int_equal(count(rig, "S"), 1);
}

/* The second one would fit, and its number would cover the first. */
TEST(no_letter_overtakes_a_refused_one)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"D\",\"max_bytes\":700,\"discard\":\"new\"}");
    worker_reply(rig, 3, "+TERM");
    js_rig_publish(rig, "$JS.ACK.S.c.1.1.1.1.0", NULL, NULL, LONG_TERM);
    worker_reply(rig, 2, "+TERM");
    assert_int_equal(count(rig, "D"), 1);
    assert_true(js_rig_update(rig, "{\"name\":\"D\"}", NULL));
    js_rig_advance(rig, 2 * SECOND);
    assert_int_equal(count(rig, "D"), 3);
}

/* The power goes as soon as the next letter is stored, whose number covers the first. */
static void never_fits(struct js_rig *rig, const char *target)
{
    js_rig_make(rig, target);
    js_rig_publish(rig, "$JS.ACK.S.c.1.1.1.1.0", NULL, NULL, LONG_TERM);
    js_rig_publish(rig, "$JS.ACK.S.c.1.2.1.1.0", NULL, NULL, "+TERM");
    for (uint32_t turns = 0; count(rig, "D") == 0; turns++) {
        assert_true(turns < 50000);
        rig->now_ns += 100000;
        js_rig_begin(rig);
        (void)js_rig_turn(rig);
    }
    assert_true(js_rig_logged(rig, "message 1 stays in the stream"));
    worker_restart(rig, true);
    js_rig_advance(rig, 2 * SECOND);
    assert_int_equal(count(rig, "D"), 1);
    js_rig_expect(rig, "$JS.API.STREAM.MSG.GET.S", NULL, "{\"seq\":1}", "\"s.a\"");
    worker_expect(rig, "\"num_ack_pending\":1");
}

TEST(a_letter_above_max_msg_size_leaves_its_message)
{
    never_fits(*state, "{\"name\":\"D\",\"max_msg_size\":300}");
}

TEST(a_letter_above_max_bytes_leaves_its_message)
{
    never_fits(*state, "{\"name\":\"D\",\"max_bytes\":330}");
}

/* The first letter takes more than the reserve, which is then used up until it is removed. */
TEST(letters_have_a_reserve_in_a_full_account)
{
    struct js_rig *rig = *state;
    struct rb_msgstore_state origin;
    js_rig_make(rig, "{\"name\":\"D\"}");
    rb_msgstore_state(js_rig_stream(rig, "S")->store, &origin);
    rig->limits.max_storage = (int64_t)origin.bytes;
    js_rig_accounts_changed(rig);
    worker_reply(rig, 2, "+TERM");
    assert_int_equal(count(rig, "D"), 1);
    worker_reply(rig, 3, "+TERM");
    worker_expect(rig, "resource limits exceeded for account");
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.D", NULL, "", "success");
    js_rig_advance(rig, 2 * SECOND);
    assert_int_equal(count(rig, "S"), 1);
}

/* The power goes when the target has the letter, and the consumer has not logged that. */
TEST(a_letter_is_stored_once_after_any_outage)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"D\",\"duplicate_window\":100000000}");
    for (uint64_t seq = 1; seq <= 2; seq++) {
        char subject[32];
        (void)snprintf(subject, sizeof(subject), "$JS.ACK.S.c.1.%u.1.1.0", (uint32_t)seq);
        js_rig_publish(rig, subject, NULL, NULL, "+TERM");
        while (count(rig, "D") < seq) {
            rig->now_ns += 100000;
            js_rig_begin(rig);
            (void)js_rig_turn(rig);
        }
        assert_int_equal(count(rig, "S"), 4 - seq);
        if (seq == 1) {
            js_rig_cut(rig, true);
        } else { /* the checkpoint has the sender */
            js_rig_close(rig);
        }
        rig->now_ns += 10 * SECOND;
        js_rig_open(rig);
        js_rig_advance(rig, SECOND);
        assert_int_equal(count(rig, "D"), seq);
        assert_int_equal(count(rig, "S"), 3 - seq);
    }
}

TEST(an_update_redirects_or_ends_waiting_letters)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"E\",\"subject_transform\":{\"src\":\">\",\"dest\":\"dead.>\"}}");
    worker_reply(rig, 1, "+TERM");
    assert_non_null(strstr(worker_configure(rig, CONSUMER TO("E")), "\"created\""));
    js_rig_expect(rig, "$JS.API.STREAM.MSG.GET.E", NULL, "{\"seq\":1}", "\"dead.s.a\"");
    assert_true(js_rig_delete(rig, "E", NULL));
    worker_reply(rig, 2, "+TERM");
    worker_reply(rig, 3, "-NAK");
    assert_string_equal(worker_pull(rig, 9), "3");
    worker_reply(rig, 3, "-NAK");
    worker_expect(rig, "\"num_ack_pending\":2");
    assert_non_null(strstr(worker_configure(rig, CONSUMER TO("")), "\"created\""));
    worker_expect(rig, "\"num_ack_pending\":0");
    assert_int_equal(count(rig, "S"), 1); /* a work queue keeps what has used up max_deliver */
}

TEST(a_removed_message_is_logged)
{
    struct js_rig *rig = *state;
    worker_reply(rig, 1, "+TERM");
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, "", "success");
    assert_true(js_rig_logged(rig, "message 1 was removed before its dead letter was confirmed"));
    assert_memory_equal(js_rig_nth(rig, "in", 0)->payload, "NATS/1.0 503", 12);
}

TEST(the_term_of_a_removed_job_is_logged)
{
    struct js_rig *rig = *state;
    js_rig_expect(rig, "$JS.API.CONSUMER.DELETE.S.c", NULL, "", "success");
    (void)worker_configure(
        rig, "\"metadata\":{\"ringbus.order_by\":\"2\",\"ringbus.dead_letter_stream\":\"D\"}");
    assert_string_equal(worker_pull(rig, 9), "1 2");
    js_rig_expect(rig, "$JS.API.STREAM.MSG.DELETE.S", NULL, "{\"seq\":1}", "success");
    worker_reply(rig, 1, "+TERM");
    assert_true(js_rig_logged(rig, "message 1 was removed before its dead letter was confirmed"));
    assert_string_equal(worker_pull(rig, 9), "3");
}

TEST(wrong_settings_and_letters_are_refused)
{
    static const char *const wrong[] = { TO("a.b"), TO("S"), "\"ack_policy\":\"all\"," TO("D") };
    static const char text[] = "NATS/1.0\r\nNats-Rollup: all\r\n\r\n";
    const struct rb_command steers = {
        .type = RB_COMMAND_LETTER,
        .letter = { .message = { .subject = RB_S("s"),
                                 .payload = RB_S(text),
                                 .header_len = sizeof(text) - 1 },
                    .sender = 1,
                    .number = 1 },
    };
    struct js_rig *rig = *state;
    uint8_t bytes[128];
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_non_null(strstr(worker_configure(rig, wrong[i]), "key ringbus.dead_letter_stream "));
    }
    js_rig_expect(rig, "$JS.API." RB_JS_LETTER_PATH "S", NULL, "short", "bad request");
    rb_command_encode(&steers, bytes);
    js_rig_publish_bytes(rig, "$JS.API." RB_JS_LETTER_PATH "S", "in", 0,
                         rb_slice_of(bytes, rb_command_bytes(&steers)));
    js_rig_settle(rig);
    assert_non_null(strstr(js_rig_nth(rig, "in", 0)->body, "bad request"));
}
