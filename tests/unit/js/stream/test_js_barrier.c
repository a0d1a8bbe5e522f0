/* Requests see what came before them, also when nobody waited for an answer to that. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/stream/barrier.h"
#include "js_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

static int make(void **state, const char *storage)
{
    char json[160];
    struct js_rig *rig = js_rig_new(3);
    (void)snprintf(json, sizeof(json),
                   "{\"name\":\"S\",\"subjects\":[\"s\"],\"allow_direct\":true,\"storage\":\"%s\"}",
                   storage);
    js_rig_make(rig, json);
    assert_non_null(
        js_rig_request(rig, "$JS.API.CONSUMER.DURABLE.CREATE.S.c", NULL,
                       "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"c\",\"ack_policy\":"
                       "\"explicit\"}}"));
    js_rig_listen(rig, "in");
    *state = rig;
    return 0;
}

static int setup(void **state)
{
    return make(state, "file");
}

TEST_FIXTURE(setup, js_rig_free);

static int setup_memory(void **state)
{
    return make(state, "memory");
}

static const char *answer(const struct js_rig *rig, uint32_t n)
{
    const struct js_rig_message *got = js_rig_nth(rig, "in", n);
    return got == NULL ? "nothing" : got->body;
}

/* A message and a request behind it, in the same turn; the answer contains `wanted`. */
static void behind_a_publish(struct js_rig *rig, const char *request, const char *body,
                             const char *wanted)
{
    char subject[128];
    js_rig_forget(rig);
    (void)snprintf(subject, sizeof(subject), "$JS.API.%s", request);
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "new");
    js_rig_publish(rig, subject, "in", NULL, body);
    js_rig_settle(rig);
    if (strstr(answer(rig, 0), wanted) == NULL) {
        fail_msg("%s: %s", request, answer(rig, 0));
    }
}

TEST(requests_see_what_was_published_before)
{
    struct js_rig *rig = *state;
    behind_a_publish(rig, "STREAM.INFO.S", "", "\"messages\":1,");
    behind_a_publish(rig, "STREAM.LIST", "", "\"messages\":2,");
    behind_a_publish(rig, "CONSUMER.INFO.S.c", "", "\"num_pending\":3");
    behind_a_publish(rig, "CONSUMER.LIST.S", "", "\"num_pending\":4");
    behind_a_publish(rig, "STREAM.MSG.GET.S", "{\"seq\":5}", "\"seq\":5");
    behind_a_publish(rig, "DIRECT.GET.S", "{\"seq\":6}", "new");
    behind_a_publish(rig, "DIRECT.GET.S.s", "", "new");
    behind_a_publish(rig, "STREAM.MSG.DELETE.S", "{\"seq\":8}", "\"success\":true");
    behind_a_publish(rig, "STREAM.PURGE.S", "", "\"purged\":8");
    behind_a_publish(rig, "CONSUMER.MSG.NEXT.S.c", "{\"no_wait\":true}", "new");
}

TEST_WITH(requests_see_what_was_published_before_in_memory, setup_memory, js_rig_free)
{
    requests_see_what_was_published_before(state);
}

/* None of these waits for the one before. */
/* The get of "k.a" follows a publish to `subject` in the same turn. True: it has waited for that write. */
static bool get_waits(struct js_rig *rig, const char *config, const char *subject,
                      const char *header)
{
    char json[256];
    (void)snprintf(json, sizeof(json),
                   "{\"name\":\"K\",\"subjects\":[\"k.*\"],\"allow_direct\":true,%s}", config);
    js_rig_make(rig, json);
    js_rig_publish(rig, "k.a", NULL, NULL, "old");
    js_rig_settle(rig);
    js_rig_forget(rig);
    js_rig_begin(rig);
    js_rig_publish(rig, subject, NULL, header, "new");
    js_rig_publish(rig, "$JS.API.DIRECT.GET.K.k.a", "in", NULL, "");
    const bool waits = js_rig_heard(rig, "in") == 0;
    js_rig_settle(rig);
    assert_int_equal(strstr(answer(rig, 0), "old") == NULL, waits);
    assert_non_null(js_rig_request(rig, "$JS.API.STREAM.DELETE.K", NULL, ""));
    return waits;
}

TEST(a_get_waits_only_for_publishes_that_change_its_answer)
{
    assert_false(get_waits(*state, "\"max_msgs_per_subject\":1", "k.b", NULL));
    assert_true(get_waits(*state, "\"max_msgs_per_subject\":1", "k.a", NULL));
    assert_true(get_waits(*state, "\"max_msgs\":1", "k.b", NULL));
    assert_true(get_waits(*state, "\"allow_rollup_hdrs\":true", "k.b", "Nats-Rollup: all\r\n"));
}

TEST(requests_see_each_other_in_order)
{
    static const char *const sent[][3] = {
        { "STREAM.INFO.S", "", "\"messages\":1," },
        { "STREAM.MSG.DELETE.S", "{\"seq\":1}", "\"success\":true" },
        { "STREAM.INFO.S", "", "\"messages\":0," },
        { "DIRECT.GET.S", "{\"seq\":1}", "" },
        { "STREAM.CREATE.T", "{\"name\":\"T\"}", "did_create" },
        { "STREAM.INFO.T", "", "\"name\":\"T\"" },
        { "STREAM.NAMES", "", "[\"S\",\"T\"]" },
    };
    struct js_rig *rig = *state;
    char subject[128], inbox[16];
    js_rig_listen(rig, "one.*");
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "new");
    for (size_t i = 0; i < sizeof(sent) / sizeof(sent[0]); i++) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.%s", sent[i][0]);
        (void)snprintf(inbox, sizeof(inbox), "one.%zu", i);
        js_rig_publish(rig, subject, inbox, NULL, sent[i][1]);
    }
    js_rig_settle(rig);
    for (size_t i = 0; i < sizeof(sent) / sizeof(sent[0]); i++) {
        (void)snprintf(inbox, sizeof(inbox), "one.%zu", i);
        const struct js_rig_message *got = js_rig_nth(rig, inbox, 0);
        if (got == NULL || strstr(got->body, sent[i][2]) == NULL) {
            fail_msg("%s: %s", sent[i][0], got == NULL ? "nothing" : got->body);
        }
    }
}

/* Somebody publishes in every turn, so that something is always under way. */
TEST(later_publishes_are_not_waited_for)
{
    static const char *const requests[] = { "STREAM.INFO.S", "STREAM.LIST", "DIRECT.GET.S.s" };
    struct js_rig *rig = *state;
    for (size_t i = 0; i < 3; i++) {
        char subject[64];
        uint32_t turns = 0;
        js_rig_forget(rig);
        (void)snprintf(subject, sizeof(subject), "$JS.API.%s", requests[i]);
        js_rig_begin(rig);
        js_rig_publish(rig, "s", NULL, NULL, "before");
        js_rig_publish(rig, subject, "in", NULL, "");
        for (; js_rig_heard(rig, "in") == 0 && turns < 1000; turns++) {
            (void)js_rig_turn(rig);
            js_rig_publish(rig, "s", NULL, NULL, "after");
            rig->now_ns += 1000;
        }
        const struct rb_js_group *group = &js_rig_stream(rig, "S")->group;
        assert_true(turns < 1000);
        assert_true(group->applied < group->last);
        js_rig_settle(rig);
    }
}

static uint64_t batches_of(struct js_rig *rig)
{
    struct rb_wal_stats stats;
    rb_wal_stats(rig->js->log, &stats);
    return stats.batches;
}

static void delete_message(struct js_rig *rig, uint32_t seq)
{
    char json[64];
    (void)snprintf(json, sizeof(json), "{\"seq\":%u,\"no_erase\":true}", seq);
    js_rig_publish(rig, "$JS.API.STREAM.MSG.DELETE.S", "in", NULL, json);
}

/* Each is answered as if it had waited for the one before. */
TEST(removals_share_the_write_of_their_messages)
{
    static const char *const wanted[] = { "\"success\":true", "sequence 2 not found",
                                          "stream store EOF", "\"success\":true",
                                          "\"purged\":1",     "\"purged\":5" };
    struct js_rig *rig = *state;
    const uint64_t batches = batches_of(rig);
    js_rig_begin(rig);
    for (uint32_t i = 0; i < 8; i++) {
        js_rig_publish(rig, "s", NULL, NULL, "new");
    }
    delete_message(rig, 2);
    delete_message(rig, 2);
    delete_message(rig, 9);
    delete_message(rig, 8);
    js_rig_publish(rig, "$JS.API.STREAM.PURGE.S", "in", NULL, "{\"filter\":\"s\",\"seq\":2}");
    js_rig_publish(rig, "$JS.API.STREAM.PURGE.S", "in", NULL, "{\"filter\":\"s\"}");
    for (uint32_t turns = 0; js_rig_heard(rig, "in") < 6 && turns < 1000; turns++) {
        (void)js_rig_turn(rig);
        rig->now_ns += 1000;
    }
    assert_int_equal(batches_of(rig), batches + 1);
    for (uint32_t i = 0; i < 6; i++) {
        if (strstr(answer(rig, i), wanted[i]) == NULL) {
            fail_msg("answer %u: %s", i, answer(rig, i));
        }
    }
}

/* Somebody deletes in every turn. */
TEST(later_removals_are_not_waited_for)
{
    struct js_rig *rig = *state;
    uint32_t turns = 0;
    js_rig_listen(rig, "list");
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "before");
    js_rig_publish(rig, "$JS.API.STREAM.LIST", "list", NULL, "");
    for (; js_rig_heard(rig, "list") == 0 && turns < 1000; turns++) {
        (void)js_rig_turn(rig);
        delete_message(rig, 1);
        rig->now_ns += 1000;
    }
    assert_true(turns < 1000);
    js_rig_settle(rig);
}

/* What waits for a stream that is deleted before its turn comes is told that. */
TEST(streams_may_go_meanwhile)
{
    struct js_rig *rig = *state;
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "new");
    js_rig_publish(rig, "$JS.API.STREAM.DELETE.S", "in", NULL, "");
    js_rig_publish(rig, "$JS.API.STREAM.INFO.S", "in", NULL, "");
    js_rig_publish(rig, "$JS.API.DIRECT.GET.S.s", "in", NULL, "");
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", "in", NULL, "{\"no_wait\":true}");
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "in"), 4);
    uint32_t found = 0;
    for (uint32_t i = 0; i < 4; i++) {
        const char *got = (const char *)js_rig_nth(rig, "in", i)->payload;
        found |= strstr(got, "\"success\":true") != NULL       ? 1u
                 : strstr(got, "10059") != NULL                ? 2u
                 : strstr(got, "NATS/1.0 503") != NULL         ? 4u
                 : strstr(got, "409 Consumer Deleted") != NULL ? 8u
                                                               : 0;
    }
    assert_int_equal(found, 15);
    assert_int_equal(js_rig_js_account(rig)->queue.deferred_count, 0);
}

/* A disk that writes nothing does not keep anybody from looking. */
TEST(stuck_disks_hold_nobody_for_long)
{
    struct js_rig *rig = *state;
    rb_sim_disk_hold(rig->disk, true);
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "new");
    js_rig_publish(rig, "$JS.API.STREAM.INFO.S", "in", NULL, "");
    js_rig_publish(rig, "$JS.API.DIRECT.GET.S", "in", NULL, "{\"seq\":1}");
    js_rig_advance(rig, UINT64_C(1900000000));
    assert_int_equal(js_rig_heard(rig, "in"), 0);
    js_rig_advance(rig, UINT64_C(200000000));
    assert_int_equal(js_rig_heard(rig, "in"), 2);
    assert_non_null(strstr(answer(rig, 0), "\"messages\":0,"));
    rb_sim_disk_hold(rig->disk, false);
    js_rig_settle(rig);
}

/* Beyond the bound requests are answered from what is applied; those that wait go with their account. */
TEST(waiting_is_bounded)
{
    struct js_rig *rig = *state;
    js_rig_begin(rig);
    js_rig_publish(rig, "s", NULL, NULL, "new");
    for (uint32_t i = 0; i < RB_JS_DEFERRED_MAX + 3; i++) {
        js_rig_publish(rig, "$JS.API.DIRECT.GET.S.s", "in", NULL, "");
    }
    assert_int_equal(js_rig_js_account(rig)->queue.deferred_count, RB_JS_DEFERRED_MAX);
    assert_int_equal(js_rig_heard(rig, "in"), 3);
    js_rig_close(rig);
}

TEST(another_account_has_a_bound_of_its_own)
{
    struct js_rig *rig = *state;
    struct rb_account *const first = rig->account;
    rig->account = rb_account_get(&rig->core, 0);
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"],\"allow_direct\":true}");
    js_rig_publish(rig, "s", NULL, NULL, "new");
    for (uint32_t i = 0; i < RB_JS_DEFERRED_MAX; i++) {
        js_rig_publish(rig, "$JS.API.DIRECT.GET.S.s", "nobody", NULL, "");
    }
    rig->account = first;
    behind_a_publish(rig, "DIRECT.GET.S", "{\"seq\":1}", "new");
}

static void create_streams(struct js_rig *rig, uint32_t count)
{
    char subject[64], json[64];
    for (uint32_t i = 0; i < count; i++) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.CREATE.T%u", i);
        (void)snprintf(json, sizeof(json), "{\"name\":\"T%u\"}", i);
        js_rig_publish(rig, subject, "made", NULL, json);
    }
}

TEST(slots_that_stay_taken_are_freed)
{
    struct js_rig *rig = *state;
    rb_sim_disk_hold(rig->disk, true);
    create_streams(rig, RB_JS_SLOTS + 1);
    js_rig_publish(rig, "$JS.API.STREAM.INFO.S", "in", NULL, "");
    js_rig_advance(rig, RB_JS_SLOTS_FULL_NS / 2);
    assert_int_equal(js_rig_heard(rig, "in"), 0);
    js_rig_advance(rig, RB_JS_SLOTS_FULL_NS);
    assert_int_equal(js_rig_heard(rig, "in"), 1);
    rb_sim_disk_hold(rig->disk, false);
    js_rig_settle(rig);
    assert_int_equal(js_rig_js_account(rig)->ledger->slot_count, 0);
}

TEST(an_account_without_neighbours_has_more_slots)
{
    struct js_rig *rig = *state;
    assert_true(rig->shared.has_neighbours); /* the rig gives two accounts JetStream */
    rig->shared.has_neighbours = false;
    rb_sim_disk_hold(rig->disk, true);
    create_streams(rig, RB_JS_SLOTS_ALONE + 1);
    js_rig_advance(rig, RB_JS_SLOTS_FULL_NS / 2);
    assert_int_equal(js_rig_js_account(rig)->stream_count, 1 + RB_JS_SLOTS_ALONE);
    rig->shared.has_neighbours = true;
    struct rb_account *const first = rig->account;
    rig->account = rb_account_get(&rig->core, 0);
    create_streams(rig, RB_JS_SLOTS + 1);
    js_rig_advance(rig, RB_JS_SLOTS_FULL_NS / 2);
    assert_int_equal(js_rig_js_account(rig)->stream_count, RB_JS_SLOTS);
    rig->account = first;
    rb_sim_disk_hold(rig->disk, false);
    js_rig_settle(rig);
}

/* The disk works on names one at a time, so other accounts' new streams would wait for all of them. */
TEST(deleted_streams_remove_their_files_a_few_at_a_time)
{
    struct js_rig *rig = *state;
    char subject[64];
    create_streams(rig, 100);
    js_rig_settle(rig);
    for (uint32_t i = 0; i < 100; i++) {
        (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.DELETE.T%u", i);
        js_rig_publish(rig, subject, "in", NULL, "");
    }
    for (uint32_t i = 0;
         js_rig_heard(rig, "in") < 100 || !rb_list_empty(&rig->js->streams->dropped); i++) {
        assert_true(i < 100000);
        (void)js_rig_turn(rig);
        assert_in_range(rb_sim_disk_in_flight(rig->disk), 0, 10);
        rig->now_ns += 100000;
    }
}

static void create_consumer(struct js_rig *rig, const char *config)
{
    char json[160];
    (void)snprintf(json, sizeof(json), "{\"stream_name\":\"S\",\"config\":{%s}}", config);
    js_rig_publish(rig, "$JS.API.CONSUMER.CREATE.S.m", "in", NULL, json);
    js_rig_advance(rig, 10000000);
}

TEST(only_a_consumer_in_memory_waits_for_no_write)
{
    struct js_rig *rig = *state;
    rb_sim_disk_hold(rig->disk, true);
    create_consumer(rig, "\"mem_storage\":true");
    assert_non_null(strstr(answer(rig, 0), "\"created\""));
    js_rig_publish(rig, "$JS.API.CONSUMER.DELETE.S.m", "in", NULL, "");
    js_rig_advance(rig, 10000000);
    assert_non_null(strstr(answer(rig, 1), "\"success\":true"));
    create_consumer(rig, "\"mem_storage\":false");
    assert_int_equal(js_rig_heard(rig, "in"), 2);
    rb_sim_disk_hold(rig->disk, false);
    js_rig_settle(rig);
    assert_non_null(strstr(answer(rig, 2), "\"created\""));
}
