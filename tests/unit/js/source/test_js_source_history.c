/* Mirrors and sources of an origin that the test plays: it is made anew, goes back to a backup, has a wrong clock, is
 * slow, and admits only some forms of requests. What the copy confirms, it has. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/source/source_inside.h"
#include "js/state/publish.h"
#include "js/state/state.h"
#include "js_rig.h"
#include "test.h"

#define SECOND_NS UINT64_C(1000000000)
#define ORIGIN "{\"name\":\"O\",\"external\":{\"api\":\"far\",\"deliver\":\"back\"}}"
#define SOURCE "{\"name\":\"C\",\"sources\":[" ORIGIN "]}"
#define BESIDE_A_SUBJECT "{\"name\":\"C\",\"subjects\":[\"c\"],\"sources\":[" ORIGIN "]}"
#define MIRROR "{\"name\":\"C\",\"mirror\":" ORIGIN "}"
#define LATE 59u /* the origin's clock, in the seconds that its messages have as times */

struct origin {
    struct js_rig *rig;
    const char *identity, *ack_policy, *body;
    bool has_ids;
    struct rb_js_epochs epochs;
    uint32_t clock_s, passed_seq, consumer_seq;
    char reply[64], deliver[64], subject[128], request[1024]; /* of the last request */
};

static int setup(void **state)
{
    static struct origin origin;
    origin = (struct origin){ .rig = js_rig_new(29),
                              .identity = "first",
                              .ack_policy = "flow_control",
                              .body = "m",
                              .clock_s = LATE };
    js_rig_listen(origin.rig, "far.CONSUMER.CREATE.>");
    js_rig_listen(origin.rig, "$JS.FC.test");
    *state = &origin;
    return 0;
}

static int teardown(void **state)
{
    return js_rig_free((void **)&((struct origin *)*state)->rig);
}

TEST_FIXTURE(setup, teardown);

static const struct js_rig_message *last_request(const struct js_rig *rig)
{
    const struct js_rig_message *last = NULL;
    for (const struct js_rig_message *at = rig->first; at != NULL; at = at->next) {
        last = at->to[0] == 'f' ? at : last;
    }
    return last;
}

static void await_request(struct origin *o)
{
    for (uint32_t i = 0; last_request(o->rig) == NULL; i++) {
        assert_true(i < 1000);
        js_rig_advance(o->rig, SECOND_NS / 10);
    }
    const struct js_rig_message *request = last_request(o->rig);
    (void)snprintf(o->reply, sizeof(o->reply), "%s", request->reply);
    (void)snprintf(o->subject, sizeof(o->subject), "%s", request->to);
    (void)snprintf(o->request, sizeof(o->request), "%s", request->body);
    assert_int_equal(sscanf(strstr(request->body, "\"back."), "\"%63[^\"]", o->deliver), 1);
    js_rig_forget(o->rig);
}

static void answer(struct origin *o)
{
    char headers[512], body[320], epochs[RB_JS_EPOCHS_TEXT_BYTES];
    (void)rb_js_epochs_print(&o->epochs, epochs);
    (void)snprintf(headers, sizeof(headers),
                   "Nats-Stream-Identity: %s\r\nRingbus-Stream-Epochs: %s\r\n", o->identity,
                   epochs);
    (void)snprintf(body, sizeof(body),
                   "{\"name\":\"c\",\"config\":{\"ack_policy\":\"%s\",\"deliver_subject\":\"%s\"},"
                   "\"delivered\":{\"stream_seq\":%u},\"ts\":\"1970-01-01T00:00:%02uZ\"}",
                   o->ack_policy, o->deliver, o->passed_seq, o->clock_s);
    js_rig_publish(o->rig, o->reply, NULL, headers, body);
    js_rig_advance(o->rig, SECOND_NS / 100);
    o->consumer_seq = 0;
}

static void grant(struct origin *o)
{
    await_request(o);
    answer(o);
}

/* Messages `from` to `to`, a second apart from `time_s` on. */
static void deliver(struct origin *o, uint32_t from, uint32_t to, uint32_t time_s)
{
    for (uint32_t seq = from; seq <= to; seq++) {
        char reply[96], payload[96] = "";
        const int header_len =
            !o->has_ids ? 0
                        : snprintf(payload, sizeof(payload),
                                   "NATS/1.0\r\nNats-Msg-Id: %s%u\r\n\r\n", o->body, seq);
        (void)snprintf(payload + header_len, 16, "%s", o->body);
        (void)snprintf(reply, sizeof(reply), "$JS.ACK.O.c.1.%u.%u.%u000000000.0", seq,
                       ++o->consumer_seq, time_s + seq - from);
        js_rig_begin(o->rig);
        (void)rb_account_deliver(o->rig->account, rb_slice_text(o->deliver), RB_S("o"),
                                 rb_slice_text(reply), (uint32_t)header_len, rb_slice_text(payload),
                                 0);
    }
    js_rig_advance(o->rig, SECOND_NS / 100);
}

/* Sends a flow control request. Returns the sequence that the copy confirms; 0: none. */
static unsigned long confirmed(struct origin *o)
{
    const struct rb_slice request = RB_S("NATS/1.0 100 FlowControl Request\r\n\r\n");
    const uint32_t before = js_rig_heard(o->rig, "$JS.FC.test");
    js_rig_publish_bytes(o->rig, o->deliver, "$JS.FC.test", (uint32_t)request.len, request);
    js_rig_advance(o->rig, SECOND_NS / 100);
    const struct js_rig_message *reply = js_rig_nth(o->rig, "$JS.FC.test", before);
    const char *field =
        reply == NULL ? NULL : strstr((const char *)reply->payload, "Nats-Last-Stream: ");
    return field == NULL ? 0 : strtoul(field + strlen("Nats-Last-Stream: "), NULL, 10);
}

static uint64_t count(struct origin *o)
{
    struct rb_msgstore_state state;
    rb_msgstore_state(js_rig_stream(o->rig, "C")->store, &state);
    return state.messages;
}

static void expect_info(struct origin *o, const char *wanted)
{
    js_rig_expect(o->rig, "$JS.API.STREAM.INFO.C", NULL, "", wanted);
}

/* The copy gets messages 1 to 10 with the times 21 to 30, and restarts from a checkpoint. */
static struct origin *copy_ten(void **state, const char *config)
{
    struct origin *o = *state;
    if (config != NULL) {
        js_rig_make(o->rig, config);
    }
    grant(o);
    deliver(o, 1, 10, 21);
    assert_int_equal(confirmed(o), 10);
    js_rig_close(o->rig);
    js_rig_forget(o->rig);
    js_rig_open(o->rig);
    return o;
}

/* The origin then starts from a copy that ends with `last_seq`, and the copy has removed its messages. */
static struct origin *copy_ten_and_go_back(void **state, const char *config, uint64_t last_seq)
{
    struct origin *o = *state;
    rb_js_epochs_add(&o->epochs, 71, 0);
    copy_ten(state, config);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":10");
    rb_js_epochs_add(&o->epochs, 72, last_seq);
    return o;
}

TEST(repeats_are_confirmed_when_the_position_proves_them)
{
    struct origin *o = copy_ten(state, SOURCE);
    o->clock_s = 1; /* it has started without a clock */
    grant(o);
    deliver(o, 6, 9, 26);
    assert_int_equal(confirmed(o), 0);
    deliver(o, 10, 11, 30);
    assert_int_equal(confirmed(o), 11);
    assert_int_equal(count(o), 11);
}

TEST(source_goes_back_with_its_origin)
{
    struct origin *o = copy_ten_and_go_back(state, SOURCE, 4);
    grant(o);
    deliver(o, 3, 4, 23); /* still in the backup */
    deliver(o, 5, 12, 41);
    assert_int_equal(confirmed(o), 12);
    assert_int_equal(count(o), 8);
    assert_true(js_rig_logged(o->rig, "had reached its sequence 10, and goes on at 5"));
    js_rig_cut(o->rig, true); /* the log has the epochs, too */
    js_rig_forget(o->rig);
    js_rig_open(o->rig);
    rb_js_epochs_add(&o->epochs, 73, 9);
    grant(o);
    deliver(o, 5, 9, 41);
    assert_int_equal(confirmed(o), 9);
    assert_int_equal(count(o), 8);
}

/* Even the times are those of the messages before, as with a clock that is always behind. */
TEST(a_foreign_epoch_is_new_whatever_its_messages_look_like)
{
    struct origin *o = copy_ten_and_go_back(state, SOURCE, 6);
    grant(o);
    deliver(o, 5, 10, 25);
    assert_int_equal(confirmed(o), 10);
    assert_int_equal(count(o), 4);
}

TEST(an_origin_with_limits_is_read_from_the_foreign_epoch)
{
    ((struct origin *)*state)->ack_policy = "none";
    struct origin *o = copy_ten_and_go_back(state, SOURCE, 6);
    o->passed_seq = 8; /* by their times */
    grant(o);
    o->passed_seq = 6;
    grant(o);
    assert_non_null(strstr(o->request, "\"opt_start_seq\":7"));
    deliver(o, 7, 8, 27);
    assert_int_equal(count(o), 2);
}

TEST(emptied_mirror_confirms_the_backlog_and_stops_at_a_foreign_epoch)
{
    struct origin *o = copy_ten_and_go_back(state, MIRROR, 6);
    grant(o);
    deliver(o, 3, 6, 23);
    assert_int_equal(confirmed(o), 6);
    deliver(o, 7, 10, 27);
    assert_int_equal(confirmed(o), 0);
    expect_info(o, "another history");
}

TEST(another_epoch_in_a_heartbeat_makes_the_source_ask)
{
    const struct rb_slice beat = RB_S("NATS/1.0 100 Idle Heartbeat\r\nNats-Consumer-Stalled: "
                                      "$JS.FC.test\r\nRingbus-Stream-Epoch: 72\r\n\r\n");
    struct origin *o = *state;
    js_rig_make(o->rig, SOURCE);
    for (uint32_t id = 71; id <= 72; id++) {
        rb_js_epochs_add(&o->epochs, id, 0);
        grant(o);
        js_rig_publish_bytes(o->rig, o->deliver, NULL, (uint32_t)beat.len, beat);
        js_rig_advance(o->rig, SECOND_NS / 100);
        assert_int_equal(js_rig_heard(o->rig, "$JS.FC.test"), id == 72);
        assert_int_equal(last_request(o->rig) == NULL, id == 72);
    }
}

TEST(a_counter_is_tried_with_its_total)
{
    struct js_rig *rig = ((struct origin *)*state)->rig;
    const struct rb_slice header = RB_S("NATS/1.0\r\nNats-Incr: +1\r\n\r\n");
    const uint16_t codes[] = { RB_JS_E_INCREMENT_MISSING, RB_JS_E_MSG_SIZE };
    js_rig_make(rig, "{\"name\":\"C\",\"allow_msg_counter\":true,\"max_msg_size\":30}");
    for (uint32_t i = 0; i < 2; i++) {
        const struct rb_command_publish command = { .subject = RB_S("C"),
                                                    .payload = i == 0 ? RB_S("1") : header,
                                                    .header_len = i * (uint32_t)header.len };
        struct rb_js_outcome outcome = { 0 };
        struct rb_js_trial trial;
        rb_js_publish_try(js_rig_stream(rig, "C"), &command, &outcome, &trial);
        assert_int_equal(outcome.error.code, codes[i]);
    }
}

/* The origin goes back by one message, so soon that the source keeps its consumer. */
TEST(another_message_with_the_last_numbers_is_no_copy)
{
    struct origin *o = *state;
    js_rig_make(o->rig, SOURCE);
    grant(o);
    deliver(o, 1, 10, 21);
    o->consumer_seq--;
    deliver(o, 10, 11, 41);
    assert_int_equal(confirmed(o), 0);
    grant(o);
    deliver(o, 10, 11, 41);
    assert_int_equal(count(o), 12);
}

/* Here the server is the origin. Its first deliveries could be lost, and the next ones fit the copy's numbers. */
TEST(a_restarted_origin_shows_its_position_before_it_delivers)
{
    struct js_rig *rig = ((struct origin *)*state)->rig;
    char request[128];
    js_rig_make(rig, "{\"name\":\"O\",\"subjects\":[\"o\"],\"retention\":\"workqueue\"}");
    js_rig_listen(rig, "copy");
    js_rig_expect(rig, "$JS.API.CONSUMER.CREATE.O.c", NULL,
                  "{\"stream_name\":\"O\",\"config\":{\"name\":\"c\",\"deliver_subject\":\"copy\","
                  "\"flow_control\":true,\"idle_heartbeat\":1000000000,\"direct\":true,"
                  "\"sourcing\":true}}",
                  "\"created\"");
    js_rig_expect(rig, "o", NULL, "first", "\"seq\":1");
    js_rig_advance(rig, SECOND_NS / 100);
    js_rig_close(rig);
    js_rig_forget(rig);
    js_rig_open(rig);
    js_rig_expect(rig, "o", NULL, "second", "\"seq\":2");
    js_rig_advance(rig, SECOND_NS / 100);
    assert_int_equal(js_rig_heard(rig, "copy"), 1);
    const char *beat = (const char *)js_rig_nth(rig, "copy", 0)->payload;
    assert_non_null(strstr(beat, "Nats-Last-Consumer: 1\r"));
    assert_non_null(strstr(beat, "Ringbus-Stream-Epoch: "));
    assert_int_equal(sscanf(strstr(beat, "$JS.FC."), "%127s", request), 1);
    js_rig_publish(rig, request, NULL, NULL, "");
    js_rig_advance(rig, SECOND_NS / 100);
    assert_string_equal(js_rig_nth(rig, "copy", 1)->body, "second");
}

/* The commands for 5 to 10 are refused. That for 11 names position 10, which the copy still has from before. */
TEST(a_refusal_is_not_passed_by_way_of_the_former_position)
{
    struct origin *o = copy_ten(state, SOURCE);
    assert_true(js_rig_update(
        o->rig, "{\"name\":\"C\",\"max_msg_size\":200,\"sources\":[" ORIGIN "]}", NULL));
    grant(o);
    char large[300] = "";
    memset(large, 'x', sizeof(large) - 1);
    js_rig_publish(o->rig, o->deliver, "$JS.ACK.O.c.1.5.1.41000000000.0", NULL, large);
    o->consumer_seq = 1;
    deliver(o, 6, 11, 42);
    assert_int_equal(confirmed(o), 0);
    assert_int_equal(count(o), 10);
    expect_info(o, "\"lag\":7,\"seq\":10");
    expect_info(o, "the stream refuses the next message: message size exceeds maximum allowed");
}

TEST(messages_from_a_clock_that_is_behind_count_as_new)
{
    struct origin *o = copy_ten(state, SOURCE);
    o->clock_s = 28;
    grant(o);
    deliver(o, 5, 7, 25);
    assert_int_equal(confirmed(o), 0);
    assert_int_equal(confirmed(o), 0); /* no proof comes */
    grant(o);
    deliver(o, 5, 7, 25);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 13);
}

/* Delivers 5 to 7 with the times that the copy's have, waits for a confirmation, and does so again. */
static void deliver_in_doubt(struct origin *o)
{
    grant(o);
    deliver(o, 5, 7, 25);
    assert_int_equal(confirmed(o), 0);
    assert_int_equal(confirmed(o), 0);
    grant(o);
    deliver(o, 5, 7, 25);
}

/* An origin without epochs has started from an old copy with that copy's time, and its clock is right by now. */
TEST(messages_from_a_clock_that_was_behind_count_as_new)
{
    ((struct origin *)*state)->has_ids = true;
    struct origin *o = copy_ten(state, SOURCE);
    o->body = "new";
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 13);
}

TEST(equal_content_without_ids_is_no_proof)
{
    struct origin *o = copy_ten(state, SOURCE);
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 13);
}

TEST(messages_that_the_stream_has_removed_have_no_proof)
{
    struct origin *o = copy_ten(state, SOURCE);
    js_rig_expect(o->rig, "$JS.API.STREAM.MSG.DELETE.C", NULL, "{\"seq\":6}", "\"success\":true");
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 12);
}

/* They lie behind more of the stream than a turn reads. */
TEST(the_backlog_of_an_old_copy_is_found_in_the_stream)
{
    struct origin *o = *state;
    o->has_ids = true;
    js_rig_make(
        o->rig,
        "{\"name\":\"C\",\"duplicate_window\":100000000,\"subjects\":[\"c\"],\"sources\":[" ORIGIN
        "]}");
    for (uint32_t i = 0; i < 2500; i++) {
        js_rig_expect(o->rig, "c", NULL, "own", "\"seq\"");
    }
    copy_ten(state, NULL);
    js_rig_advance(o->rig, SECOND_NS);
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 2510);
}

TEST(a_heartbeat_does_not_end_the_wait_for_a_proof)
{
    const struct rb_slice beat = RB_S("NATS/1.0 100 Idle Heartbeat\r\n\r\n");
    struct origin *o = copy_ten(state, SOURCE);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":10");
    grant(o);
    deliver(o, 5, 7, 25);
    js_rig_publish_bytes(o->rig, o->deliver, NULL, (uint32_t)beat.len, beat);
    deliver(o, 8, 11, 28);
    assert_int_equal(confirmed(o), 11);
    assert_int_equal(count(o), 1);
}

TEST(emptied_mirror_confirms_nothing_without_proof)
{
    struct origin *o = copy_ten(state, MIRROR);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":10");
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 0);
    expect_info(o, "another history");
}

/* As release 0.3.0 leaves it. */
static struct origin *copy_ten_without_times(void **state, const char *config)
{
    struct origin *o = copy_ten(state, config);
    struct rb_js_source_header place = rb_js_history_place(RB_CONTAINER(
        js_rig_stream(o->rig, "C")->sources->list.next, struct rb_js_source, of_stream));
    place.time_ns = 0;
    place.identity = RB_S("first");
    assert_true(rb_js_position_set(&js_rig_stream(o->rig, "C")->state->positions, &place));
    rb_js_sources_resume(js_rig_stream(o->rig, "C"));
    js_rig_forget(o->rig);
    return o;
}

TEST(a_position_without_time_hides_no_other_messages)
{
    struct origin *o = copy_ten_without_times(state, SOURCE);
    o->body = "new";
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 13);
}

TEST(a_position_without_time_repeats_no_finished_job)
{
    struct origin *o = copy_ten_without_times(state, SOURCE);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":10");
    deliver_in_doubt(o);
    assert_int_equal(confirmed(o), 7);
    assert_int_equal(count(o), 0);
    for (uint32_t i = 0; i < 2; i++) { /* these are later than the stream's last message */
        deliver(o, 8, 9, 4000000000u);
        assert_int_equal(confirmed(o), i == 0 ? 0 : 9);
        if (i == 0) {
            assert_int_equal(confirmed(o), 0);
            grant(o);
        }
    }
    assert_int_equal(count(o), 2);
}

/* The stream stores other messages, and its server restarts, long before the origin is heard again. */
TEST(a_position_without_time_does_not_grow_younger)
{
    struct origin *o = *state;
    copy_ten_without_times(state, BESIDE_A_SUBJECT);
    const uint32_t upgrade_s = (uint32_t)(o->rig->js->wall_ns / SECOND_NS);
    for (uint32_t i = 0; i < 3; i++) {
        js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":");
        js_rig_close(o->rig);
        o->rig->wall_offset_ns += 100 * SECOND_NS;
        js_rig_forget(o->rig);
        js_rig_open(o->rig);
        js_rig_expect(o->rig, "c", NULL, "own", "\"seq\"");
    }
    for (uint32_t i = 0; i < 2; i++) {
        grant(o);
        deliver(o, 5, 7, upgrade_s + 50);
        assert_int_equal(confirmed(o), i == 0 ? 0 : 7);
        assert_true(i == 1 || confirmed(o) == 0);
    }
    assert_int_equal(count(o), 4);
}

/* Before the upgrade the origin starts from an old copy, and stores messages that look like the copied ones. The stream
 * stores one of its own later, and removes its first `removed_count`. Returns how many messages the source adds. */
static uint64_t copied_after_an_upgrade(void **state, uint32_t removed_count, bool restored)
{
    struct origin *o = copy_ten_without_times(state, BESIDE_A_SUBJECT);
    const uint32_t copied_s = (uint32_t)(o->rig->js->wall_ns / SECOND_NS);
    char purge[32];
    o->rig->wall_offset_ns += 100 * SECOND_NS;
    js_rig_expect(o->rig, "c", NULL, "own", "\"seq\":11");
    (void)snprintf(purge, sizeof(purge), "{\"seq\":%u}", removed_count + 1);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, purge, "\"purged\":");
    for (uint32_t i = 0; i < 2; i++) { /* the first checkpoint has no bound, the second has */
        js_rig_close(o->rig);
        js_rig_forget(o->rig);
        js_rig_open(o->rig);
        js_rig_expect(o->rig, "c", NULL, "own", "\"seq\"");
    }
    const uint64_t before = count(o);
    for (uint32_t i = 0; i < 2; i++) {
        grant(o);
        deliver(o, 5, 7, restored ? copied_s + 50 : copied_s - 50);
        assert_int_equal(confirmed(o), i == 0 ? 0 : 7);
        assert_true(i == 1 || confirmed(o) == 0);
    }
    return count(o) - before;
}

TEST(other_inputs_hide_no_new_messages)
{
    assert_int_equal(copied_after_an_upgrade(state, 10, true), 3);
}

TEST(other_inputs_hide_no_new_messages_with_equal_content)
{
    assert_int_equal(copied_after_an_upgrade(state, 1, true), 3);
}

TEST(a_later_copy_proves_the_repeats_beside_other_inputs)
{
    assert_int_equal(copied_after_an_upgrade(state, 9, false), 0);
}

/* Its clock is right by now, but not its message with the position's sequence. */
TEST(an_earlier_message_at_the_position_shows_a_wrong_clock)
{
    struct origin *o = copy_ten(state, SOURCE);
    grant(o);
    deliver(o, 9, 10, 2);
    grant(o);
    deliver(o, 9, 10, 2);
    assert_int_equal(confirmed(o), 10);
    assert_int_equal(count(o), 12);
}

static void another_origin_needs_proof(struct origin *o, uint32_t time_s)
{
    o->identity = "second";
    grant(o);
    deliver(o, 8, 9, time_s);
    assert_int_equal(confirmed(o), 0);
}

TEST(a_restored_origin_repeats_nothing)
{
    struct origin *o = copy_ten(state, SOURCE);
    another_origin_needs_proof(o, 28);
    deliver(o, 10, 11, 30);
    assert_int_equal(confirmed(o), 11);
    assert_int_equal(count(o), 11);
}

TEST(a_new_origin_is_copied_whatever_its_times)
{
    struct origin *o = copy_ten(state, SOURCE);
    another_origin_needs_proof(o, 1);
    assert_int_equal(confirmed(o), 0);
    grant(o);
    deliver(o, 8, 9, 1);
    assert_int_equal(confirmed(o), 9);
    assert_int_equal(count(o), 12);
}

TEST(mirror_stops_at_another_history)
{
    struct origin *o = copy_ten(state, MIRROR);
    grant(o);
    deliver(o, 3, 4, 23);
    assert_int_equal(confirmed(o), 4);
    deliver(o, 5, 12, 41);
    assert_int_equal(confirmed(o), 0);
    assert_int_equal(count(o), 10);
    grant(o);
    expect_info(o, "the origin has another history up to sequence 10");
}

TEST(emptied_mirror_stops_at_a_new_origin)
{
    struct origin *o = copy_ten(state, MIRROR);
    js_rig_expect(o->rig, "$JS.API.STREAM.PURGE.C", NULL, "", "\"purged\":10");
    another_origin_needs_proof(o, 1);
    assert_int_equal(confirmed(o), 0);
    expect_info(o, "another history");
}

TEST(start_by_time_never_passes_a_message)
{
    ((struct origin *)*state)->ack_policy = "none";
    struct origin *o = copy_ten(state, SOURCE);
    o->passed_seq = 12; /* 11 and 12 have the time of 10 */
    grant(o);
    assert_non_null(strstr(o->request, "\"opt_start_time\":\"1970-01-01T00:00:30.000000001Z\""));
    await_request(o);
    assert_non_null(strstr(o->request, "\"opt_start_seq\":11"));
}

TEST(all_forms_of_a_request_are_tried)
{
    struct origin *o = *state;
    static const char *const forms[][2] = { { "far.CONSUMER.CREATE.O", "$JSC.R." },
                                            { "far.CONSUMER.CREATE.O.JS_SRC_", "_INBOX.JS." },
                                            { "far.CONSUMER.CREATE.O.JS_SRC_", "$JSC.R." },
                                            { "far.CONSUMER.CREATE.O", "_INBOX.JS." } };
    js_rig_make(o->rig, SOURCE);
    for (uint32_t i = 0; i < 5; i++) {
        const char *const *form = forms[i < 4 ? i : 3]; /* the one that was answered stays */
        await_request(o);
        assert_int_equal(strlen(o->subject), strlen(form[0]) + (form[0][21] == '.' ? 8 : 0));
        assert_memory_equal(o->reply, form[1], strlen(form[1]));
        if (i == 3) {
            expect_info(o, "the origin does not answer");
            answer(o);
        }
    }
    expect_info(o, "\"active\":-1,\"error\":{\"code\":500,\"err_code\":10045,\"description\":\"the "
                   "origin answers, but");
}

/* A consumer whose answer came late gets no listener, and the next one more time. */
TEST(a_late_answer_makes_the_source_patient)
{
    struct origin *o = *state;
    js_rig_make(o->rig, SOURCE);
    await_request(o);
    js_rig_advance(o->rig, 12 * SECOND_NS);
    js_rig_forget(o->rig);
    answer(o);
    assert_false(rb_account_has(o->rig->account, rb_slice_text(o->deliver), RB_S("")));
    await_request(o);
    js_rig_advance(o->rig, 20 * SECOND_NS);
    answer(o);
    js_rig_advance(o->rig, 50 * SECOND_NS);
    deliver(o, 1, 2, 1);
    assert_int_equal(count(o), 2);
    assert_null(last_request(o->rig));
}

TEST(requests_do_not_count_as_activity)
{
    struct origin *o = *state;
    js_rig_make(o->rig, MIRROR);
    grant(o);
    js_rig_publish(o->rig, o->deliver, "$JS.ACK.O.c.1.1.1.1000000000.0", NULL, "m");
    uint64_t lag;
    int64_t active_ns;
    (void)rb_js_source_watch(js_rig_stream(o->rig, "C"), 0, &lag, &active_ns);
    assert_true(active_ns > 0);
    js_rig_advance(o->rig, 30 * SECOND_NS);
    expect_info(o, "\"active\":300");
    expect_info(o, "the origin does not answer");
}
