/* The metadata key ringbus.max_deliver_rate, on the simulated clock. */
#include <stdlib.h>
#include <string.h>

#include "js_worker.h"
#include "test.h"

#define MS UINT64_C(1000000)
#define SECOND (1000 * MS)
#define RATE(value) "\"metadata\":{\"ringbus.max_deliver_rate\":\"" value "\"}"

static int setup(void **state)
{
    struct js_rig *const rig = js_rig_new(7);
    js_rig_listen(rig, "in");
    js_rig_listen(rig, "other");
    js_rig_make(rig, "{\"name\":\"S\",\"subjects\":[\"s\"]}");
    for (uint32_t i = 0; i < 400; i++) {
        js_rig_publish(rig, "s", NULL, NULL, "");
    }
    js_rig_settle(rig);
    *state = rig;
    return 0;
}

TEST_FIXTURE(setup, js_rig_free);

static void configure(struct js_rig *rig, const char *members)
{
    assert_non_null(strstr(worker_configure(rig, members), "\"created\""));
}

static void pull(struct js_rig *rig, const char *to, const char *body)
{
    js_rig_publish(rig, "$JS.API.CONSUMER.MSG.NEXT.S.c", to, NULL, body);
    js_rig_settle(rig);
}

/* Counts the messages to `to` with that status; NULL: the deliveries. */
static uint32_t count(const struct js_rig *rig, const char *to, const char *status)
{
    uint32_t found = 0;
    for (const struct js_rig_message *one = rig->first; one != NULL; one = one->next) {
        found += strcmp(one->to, to) == 0 &&
                 (status == NULL ? one->header_len == 0
                                 : strstr((const char *)one->payload, status) != NULL);
    }
    return found;
}

TEST(a_burst_passes_and_workers_share_the_rate)
{
    struct js_rig *const rig = *state;
    configure(rig, RATE("20"));
    js_rig_advance(rig, 5 * SECOND); /* it saves up for one second only */
    pull(rig, "in", "400");
    pull(rig, "other", "400");
    assert_int_equal(count(rig, "in", NULL), 20);
    worker_expect(rig, "\"why\":\"ringbus.max_deliver_rate of 20 a second is reached\"");
    assert_false(js_rig_turn(rig));
    js_rig_forget(rig);
    js_rig_advance(rig, 10 * SECOND + 10 * MS);
    assert_int_equal(count(rig, "in", NULL), 100);
    assert_int_equal(count(rig, "other", NULL), 100);
}

TEST(a_rate_above_the_ticks_of_the_timer_is_kept)
{
    struct js_rig *const rig = *state;
    for (uint32_t i = 0; i < 3000; i++) {
        js_rig_publish(rig, "s", NULL, NULL, "");
        js_rig_settle(rig);
    }
    configure(rig, "\"ack_policy\":\"none\"," RATE("2500"));
    const uint64_t start_ns = rig->now_ns;
    pull(rig, "in", "3400"); /* the rig goes on while the next timer is near */
    assert_int_equal(count(rig, "in", NULL), 3400);
    assert_in_range(rig->now_ns - start_ns, 360 * MS, 365 * MS);
}

TEST(redeliveries_of_a_push_consumer_count)
{
    struct js_rig *const rig = *state;
    configure(
        rig,
        "\"deliver_subject\":\"in\",\"ack_wait\":1000000000,\"max_ack_pending\":30," RATE("10"));
    js_rig_advance(rig, 10 * SECOND + 10 * MS);
    assert_int_equal(count(rig, "in", NULL), 110);
}

/* Takes `count` deliveries one by one. The worker refuses the messages up to `failing`, and counts them. */
static uint32_t work(struct js_rig *rig, uint32_t count, uint64_t failing)
{
    uint32_t refused = 0;
    for (uint32_t i = 0; i < count; i++) {
        js_rig_advance(rig, SECOND);
        const uint64_t seq = strtoull(worker_pull(rig, 1), NULL, 10);
        assert_int_not_equal(seq, 0);
        worker_reply(rig, seq, seq <= failing ? "-NAK" : "+ACK");
        refused += seq <= failing;
    }
    return refused;
}

TEST(retries_and_new_messages_share_the_rate)
{
    struct js_rig *const rig = *state;
    configure(rig, RATE("1"));
    assert_int_equal(work(rig, 6, 3), 6); /* 1 1 2 1 3 2 */
    assert_int_equal(work(rig, 40, 3), 20);
}

TEST(retries_take_the_rate_that_no_new_message_can_use)
{
    struct js_rig *const rig = *state;
    configure(rig, "\"max_ack_pending\":1," RATE("1"));
    assert_int_equal(work(rig, 10, 1), 10);
}

TEST(a_pull_without_a_client_costs_nothing)
{
    struct js_rig *const rig = *state;
    configure(rig, RATE("1"));
    assert_string_equal(worker_pull(rig, 1), "1");
    pull(rig, "gone", "1");
    pull(rig, "in", "1");
    js_rig_advance(rig, SECOND + 10 * MS);
    assert_int_equal(count(rig, "in", NULL), 1);
}

TEST(a_pull_with_no_wait_gets_what_is_allowed_or_one_message)
{
    struct js_rig *const rig = *state;
    configure(rig, RATE("2"));
    pull(rig, "in", "{\"batch\":9,\"no_wait\":true}");
    assert_int_equal(count(rig, "in", NULL), 2);
    assert_int_equal(count(rig, "in", "404"), 1);
    js_rig_forget(rig);
    pull(rig, "in", "{\"batch\":9,\"no_wait\":true}");
    pull(rig, "other", "{\"expires\":400000000,\"idle_heartbeat\":150000000}");
    js_rig_advance(rig, 450 * MS);
    assert_int_equal(js_rig_heard(rig, "in"), 0);
    assert_int_equal(count(rig, "other", "100 Idle Heartbeat"), 2);
    assert_int_equal(count(rig, "other", "408 Request Timeout"), 1);
    js_rig_advance(rig, 100 * MS);
    assert_int_equal(count(rig, "in", NULL), 1);
    assert_int_equal(count(rig, "in", "404"), 1);
}

TEST(an_update_takes_effect_at_once_and_gives_no_burst)
{
    struct js_rig *const rig = *state;
    configure(rig, RATE("1"));
    pull(rig, "in", "400");
    configure(rig, "\"description\":\"the same rate\"," RATE("1"));
    assert_int_equal(count(rig, "in", NULL), 1);
    configure(rig, RATE("100"));
    js_rig_advance(rig, 500 * MS);
    assert_in_range(count(rig, "in", NULL), 50, 53);
    configure(rig, RATE(""));
    assert_int_equal(count(rig, "in", NULL), 400);
}

TEST(a_restart_gives_no_burst)
{
    struct js_rig *const rig = *state;
    configure(rig, "\"ack_policy\":\"none\"," RATE("10"));
    pull(rig, "in", "400");
    for (uint32_t i = 0; i < 2; i++) {
        worker_restart(rig, i == 0);
        js_rig_forget(rig);
        pull(rig, "in", "400");
        js_rig_advance(rig, 510 * MS);
        assert_int_equal(count(rig, "in", NULL), 5);
    }
}

TEST(a_wrong_rate_is_refused)
{
    static const char *const wrong[] = {
        RATE("0"),    RATE("-1"),         RATE("1.5"),
        RATE("10/m"), RATE("1000000001"), RATE("18446744073709551617"),
    };
    struct js_rig *const rig = *state;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_non_null(strstr(worker_configure(rig, wrong[i]),
                               "metadata key ringbus.max_deliver_rate must be a whole number"));
    }
    configure(rig, RATE("1000000000"));
    assert_string_equal(worker_pull(rig, 3), "1 2 3");
}
