/* Changes of a stream that is served: deleted messages, purges, and subjects that no other stream
 * may have. */
#include <stdio.h>

#include "js/leader/leader.h"
#include "js/stream/stream.h"
#include "js_rig.h"
#include "test.h"

static int setup(void **state)
{
    *state = js_rig_new(7);
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static struct rb_js_outcome last_outcome;

static void keep_outcome(struct rb_js_change *change, struct rb_js_stream *stream,
                         const struct rb_js_outcome *outcome)
{
    last_outcome = *outcome;
}

static uint16_t delete_message(struct js_rig *rig, const char *name, uint64_t seq)
{
    struct rb_js_change change = { .done = keep_outcome };
    rb_js_stream_delete_message(js_rig_stream(rig, name), seq, true, &change);
    js_rig_settle(rig);
    return last_outcome.error.code;
}

static uint64_t purge(struct js_rig *rig, const char *name, const char *filter, uint64_t below,
                      uint64_t keep)
{
    struct rb_js_change change = { .done = keep_outcome };
    rb_js_stream_purge(js_rig_stream(rig, name), rb_slice_text(filter), below, keep, &change);
    js_rig_settle(rig);
    assert_int_equal(last_outcome.error.code, 0);
    return last_outcome.value;
}

/* Whoever may purge can use up all sequences: the stream refuses messages then, and goes on. */
TEST(sequences_end)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"END\",\"subjects\":[\"end\"]}");
    (void)purge(rig, "END", "", UINT64_MAX - 1, 0);
    assert_string_equal(js_rig_request(rig, "end", NULL, "last"),
                        "{\"stream\":\"END\",\"seq\":18446744073709551614}");
    assert_string_equal(js_rig_request(rig, "end", NULL, "one more"),
                        "{\"error\":{\"code\":503,\"err_code\":10077,\"description\":"
                        "\"no sequence is left\"},\"stream\":\"END\",\"seq\":0}");
    (void)purge(rig, "END", "", 0, 0);
    assert_non_null(js_rig_stream(rig, "END"));
}

TEST(deletes_and_purges)
{
    struct js_rig *rig = *state;
    struct rb_msgstore_state left;
    js_rig_make(rig, "{\"name\":\"P7\",\"subjects\":[\"p7.>\"]}");
    for (int i = 0; i < 4; i++) {
        js_rig_publish(rig, "p7.a", NULL, NULL, "x");
    }
    js_rig_settle(rig);
    assert_int_equal(delete_message(rig, "P7", 2), 0);
    assert_int_equal(delete_message(rig, "P7", 2), 10043);
    assert_string_equal(last_outcome.error.text, "sequence 2 not found");
    assert_int_equal(delete_message(rig, "P7", 9), 10057);
    assert_string_equal(last_outcome.error.text, "stream store EOF");
    assert_int_equal(purge(rig, "P7", "", 1, 0), 0);
    assert_int_equal(purge(rig, "P7", "", 3, 0), 1);
    assert_int_equal(purge(rig, "P7", "", 0, 1), 1);
    assert_int_equal(purge(rig, "P7", "", 3, 0), 0);
    assert_int_equal(purge(rig, "P7", "", 9, 0), 1);
    assert_int_equal(purge(rig, "P7", "p7.b", 99, 0), 0);
    rb_msgstore_state(js_rig_stream(rig, "P7")->store, &left);
    assert_int_equal(left.messages, 0);
    assert_int_equal(left.first_seq, 9);
    assert_int_equal(delete_message(rig, "P7", 0), 10057);
    assert_string_equal(last_outcome.error.text, "no message found");
}

static void expect_taken(struct js_rig *rig, const char *json)
{
    struct rb_js_error error = { 0 };
    assert_null(js_rig_create(rig, json, &error));
    assert_int_equal(error.code, 10065);
}

/* Also after streams changed or went. */
TEST(subjects_belong_to_one_stream)
{
    struct js_rig *rig = *state;
    js_rig_make(rig, "{\"name\":\"T1\",\"subjects\":[\"t.a.*\"]}");
    js_rig_make(rig, "{\"name\":\"T2\",\"subjects\":[\"t.b\"]}");
    expect_taken(rig, "{\"name\":\"T3\",\"subjects\":[\"t.c\",\"t.a.x\"]}");
    expect_taken(rig, "{\"name\":\"T3\",\"subjects\":[\"t.*\"]}");
    assert_true(js_rig_update(rig, "{\"name\":\"T1\",\"subjects\":[\"t.c.*\"]}", NULL));
    js_rig_make(rig, "{\"name\":\"T3\",\"subjects\":[\"t.a.x\"]}");
    expect_taken(rig, "{\"name\":\"T4\",\"subjects\":[\"t.c.>\"]}");
    struct rb_js_error error = { 0 };
    assert_false(js_rig_update(rig, "{\"name\":\"T1\",\"subjects\":[\"t.a.*\"]}", &error));
    assert_int_equal(error.code, 10065);
    assert_true(js_rig_delete(rig, "T1", NULL));
    js_rig_make(rig, "{\"name\":\"T4\",\"subjects\":[\"t.c.>\"]}");
    expect_taken(rig, "{\"name\":\"T5\",\"subjects\":[\"t.*.x\"]}");
}

/* Of two lists the shorter one is looked up in the longer one, whichever is the new stream's. */
TEST(long_lists_of_subjects_are_compared)
{
    struct js_rig *rig = *state;
    char many[2048], more[2048];
    size_t len = (size_t)snprintf(many, sizeof(many), "{\"name\":\"L1\",\"subjects\":[\"l.a.*\"");
    for (uint32_t i = 0; i < 40; i++) {
        len += (size_t)snprintf(many + len, sizeof(many) - len, ",\"l.b.%u\"", i);
    }
    (void)snprintf(many + len, sizeof(many) - len, "]}");
    len = (size_t)snprintf(more, sizeof(more), "{\"name\":\"L3\",\"subjects\":[\"l.d\"");
    for (uint32_t i = 0; i < 20; i++) {
        len += (size_t)snprintf(more + len, sizeof(more) - len, ",\"l.c.%u\"", i);
    }
    js_rig_make(rig, "{\"name\":\"L2\",\"subjects\":[\"l.b.39\"]}");
    expect_taken(rig, many);
    assert_true(js_rig_delete(rig, "L2", NULL));
    js_rig_make(rig, many);
    (void)snprintf(more + len, sizeof(more) - len, ",\"l.a.x\"]}");
    expect_taken(rig, more);
    (void)snprintf(more + len, sizeof(more) - len, ",\"l.e\"]}");
    js_rig_make(rig, more);
}
