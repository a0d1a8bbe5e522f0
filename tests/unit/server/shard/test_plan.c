/* Which streams and connections leave a shard, and for which other. */
#include <string.h>

#include "server/shard/plan.h"
#include "test.h"

#define NONE RB_SURVEY_NONE

static struct rb_plan plan;

/* `loads`: a digit for each shard, in tenths of a core. */
static void begin(const char *loads, uint32_t self, uint32_t ways)
{
    plan = (struct rb_plan){ .self = self, .shard_count = (uint32_t)strlen(loads), .ways = ways };
    for (uint32_t i = 0; i < plan.shard_count; i++) {
        const uint32_t load = (uint32_t)(loads[i] - '0') * 100;
        plan.shards[i] = (struct rb_plan_shard){ load, load, .room = { 100, 100 } };
    }
}

static struct rb_plan_item *add(enum rb_move_kind kind, uint64_t work, uint32_t partner)
{
    plan.items[plan.item_count] = (struct rb_plan_item){ kind, true, work * 1000, partner, NONE };
    return &plan.items[plan.item_count++];
}

static struct rb_plan_item *stream(uint64_t work)
{
    return add(RB_MOVE_STREAM, work, NONE);
}

static struct rb_plan_item *conn(uint64_t work, uint32_t partner)
{
    return add(RB_MOVE_CONN, work, partner);
}

/* The reason's initial, and the shard of each item. `plan` stays as it is. */
static const char *outcome(void)
{
    static struct rb_plan copy;
    static char text[32];
    copy = plan;
    memset(text, 0, sizeof(text));
    text[0] = "bln"[rb_plan_make(&copy)];
    for (uint32_t i = 0; i < copy.item_count; i++) {
        text[1 + i] = (char)('0' + copy.items[i].to);
    }
    return text;
}

TEST(a_stream_moves_with_its_feeders)
{
    begin("0900", 1, 2);
    stream(40), stream(30), conn(10, 1), conn(15, 0), conn(5, 2);
    assert_string_equal(outcome(), "b12212");
    plan.clears = true;
    assert_string_equal(outcome(), "b21121");
}

TEST(neighbours_leave_a_stream_that_cannot_move)
{
    begin("90", 0, 2);
    plan.clears = true;
    stream(60)->movable = false;
    conn(10, 0), stream(20), stream(10);
    assert_string_equal(outcome(), "b0011");
}

TEST(a_connection_that_cannot_move_does_not_hold_its_stream)
{
    begin("90", 0, 2);
    stream(40), stream(30);
    conn(30, 0)->movable = false;
    assert_string_equal(outcome(), "b100");
}

TEST(a_unit_that_fills_a_core_parts_and_a_lone_item_stays)
{
    begin("090", 1, 4);
    plan.other_work = 1000;
    stream(70);
    assert_string_equal(outcome(), "b1");
    conn(30, 0);
    assert_string_equal(outcome(), "b12");
}

TEST(work_goes_four_ways_but_not_to_a_claimed_shard)
{
    begin("900000", 0, 4);
    plan.shards[2].claimed = true;
    conn(10, 1), conn(10, 0), stream(20), stream(20), stream(20);
    assert_string_equal(outcome(), "b00134");
}

TEST(nothing_moves_that_would_only_change_places)
{
    begin("94", 0, 2);
    stream(45), stream(45);
    assert_string_equal(outcome(), "b00");
}

TEST(a_shard_that_was_busy_takes_work_only_when_it_is_idle)
{
    begin("93", 0, 2);
    stream(60), stream(30);
    assert_string_equal(outcome(), "b01");
    plan.shards[1].peak = RB_LOAD_BUSY;
    assert_string_equal(outcome(), "b00");
    plan.shards[1].load = RB_PLAN_IDLE - 1;
    assert_string_equal(outcome(), "b01");
    plan.shards[1].crowded = true;
    assert_string_equal(outcome(), "b00");
}

TEST(light_work_gathers_on_the_first_shard_whose_peak_leaves_it_time)
{
    begin("4120", 2, 0);
    stream(10), conn(5, 0);
    assert_string_equal(outcome(), "l00");
    plan.shards[0].peak++;
    assert_string_equal(outcome(), "l11");
    plan.shards[2].crowded = true;
    assert_string_equal(outcome(), "n22");
    plan.shards[2].crowded = false;
    plan.shards[2].peak = 501;
    assert_string_equal(outcome(), "n22");
}

TEST(connections_wait_for_the_streams_that_stay)
{
    begin("11", 1, 0);
    stream(10), stream(10), conn(5, 1);
    plan.shards[0].room[RB_MOVE_STREAM] = 1;
    assert_string_equal(outcome(), "l011");
}

TEST(connections_follow_their_messages_while_that_shard_has_time)
{
    begin("45", 0, 0);
    conn(10, NONE)->source = 1;
    conn(15, NONE)->source = 1;
    conn(15, NONE)->source = 0;
    assert_string_equal(outcome(), "n100");
}
