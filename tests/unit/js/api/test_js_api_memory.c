/* test_js_api_memory.c - requests that wait on a shard whose memory is short. */
#include <stdio.h>
#include <string.h>

#include "core/account/replies.h"
#include "js_rig.h"
#include "test.h"

#define TAKEN_BYTES (60u << 20)
#define LEFT_BYTES (4u << 20)
#define REQUESTS 1000

/* The stream's message is on the disk only. */
static int setup(void **state)
{
    struct js_rig *rig = *state = js_rig_new(5);
    js_rig_make(rig, "{\"name\":\"S\",\"allow_direct\":true}");
    js_rig_expect(rig, "S", NULL, "body", "\"seq\":1");
    js_rig_close(rig);
    js_rig_open(rig);
    js_rig_listen(rig, "in.>");
    rb_budget_force(&rig->budget, TAKEN_BYTES);
    rig->budget.limit_bytes = rig->budget.used_bytes + LEFT_BYTES;
    return 0;
}

static int teardown(void **state)
{
    rb_budget_give(&((struct js_rig *)*state)->budget, TAKEN_BYTES);
    return js_rig_free(state);
}

TEST_FIXTURE(setup, teardown);

static uint32_t count_refusals(struct js_rig *rig, const char *inbox)
{
    uint32_t count = 0;
    for (const struct js_rig_message *at = rig->first; at != NULL; at = at->next) {
        count += strcmp(at->to, inbox) == 0 && strstr(at->body, "\"err_code\":10023") != NULL;
    }
    return count;
}

TEST(large_requests_are_refused_and_small_ones_carried_out)
{
    struct js_rig *rig = *state;
    static char body[20000];
    (void)snprintf(body, sizeof(body), "{\"filter\":\"none\"%19000s}", "");
    for (uint32_t i = 0; i < 100; i++) {
        js_rig_publish(rig, "$JS.API.STREAM.PURGE.S", "in.large", NULL, body);
        js_rig_publish(rig, "$JS.API.STREAM.PURGE.S", "in.small", NULL, "");
    }
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "in.large"), 100);
    assert_in_range(count_refusals(rig, "in.large"), 95, 99);
    assert_int_equal(js_rig_heard(rig, "in.small"), 100);
    assert_int_equal(count_refusals(rig, "in.small"), 0);
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, body, "\"success\":true");
}

TEST(a_flood_of_small_requests_leaves_memory_to_other_accounts)
{
    struct js_rig *rig = *state;
    for (uint32_t i = 0; i < 10 * REQUESTS; i++) {
        js_rig_publish(rig, "$JS.API.STREAM.INFO.S", "in.small", NULL, "");
    }
    assert_true(rb_budget_left(&rig->budget) > LEFT_BYTES / 2);
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "in.small"), 10 * REQUESTS);
    assert_in_range(10 * REQUESTS - count_refusals(rig, "in.small"), 100, REQUESTS);
}

TEST(a_request_that_cannot_be_copied_gets_an_error)
{
    struct js_rig *rig = *state;
    static char body[500000];
    memset(body, ' ', sizeof(body) - 1);
    rig->budget.limit_bytes -= LEFT_BYTES - sizeof(body) / 2;
    js_rig_expect(rig, "$JS.API.STREAM.PURGE.S", NULL, body, "\"err_code\":10023");
    js_rig_expect(rig, "$JS.API.STREAM.INFO.S", NULL, "", "\"messages\":1,");
}

TEST(direct_gets_are_refused_while_many_wait)
{
    struct js_rig *rig = *state;
    for (uint32_t i = 0; i < REQUESTS; i++) {
        js_rig_publish(rig, "$JS.API.DIRECT.GET.S", "in.get", NULL, "{\"seq\":1}");
    }
    js_rig_settle(rig);
    assert_int_equal(js_rig_heard(rig, "in.get"), REQUESTS);
    assert_non_null(strstr((const char *)js_rig_nth(rig, "in.get", 0)->payload, "NATS/1.0 429"));
    assert_string_equal(js_rig_nth(rig, "in.get", REQUESTS - 1)->body, "body");
}

TEST(the_newest_replies_of_gateways_stay)
{
    struct js_rig *rig = *state;
    char mapped[64];
    for (uint32_t i = 1; i <= 10 * REQUESTS; i++) {
        (void)snprintf(mapped, sizeof(mapped), "_GR_.aaaaaa.bbbbbb.in.%u", i);
        rb_replies_add(rig->account, rb_slice_text(mapped));
    }
    assert_int_equal(rb_replies_find(rig->account, RB_S("in.1")).len, 0);
    assert_true(
        rb_slice_equal(rb_replies_find(rig->account, RB_S("in.10000")), rb_slice_text(mapped)));
}
