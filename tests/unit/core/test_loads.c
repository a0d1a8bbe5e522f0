/* The loads of shards, and the survey of one. */
#include "base/duration.h"
#include "core/loads.h"
#include "core/survey.h"
#include "test.h"

#define START_NS (1500 * RB_SECOND_NS)

TEST(a_load_fades_at_once_and_a_peak_slowly_without_a_turn_of_the_shard)
{
    struct rb_loads loads;
    rb_loads_init(&loads, 2);
    rb_loads_publish(&loads, 1, 900, START_NS);
    assert_int_equal(rb_loads_now(&loads, 1, START_NS - 1), 900);
    assert_int_equal(rb_loads_peak(&loads, 1, START_NS + RB_SECOND_NS), 0);
    rb_loads_publish(&loads, 1, 700, START_NS + RB_LOAD_PERIOD_NS);
    assert_int_equal(rb_loads_now(&loads, 1, START_NS + RB_SECOND_NS), 0);
    assert_int_equal(rb_loads_peak(&loads, 1, START_NS + 29 * RB_SECOND_NS), 700);
    assert_int_equal(rb_loads_peak(&loads, 1, START_NS + 30 * RB_SECOND_NS), 0);
}

TEST(new_work_begins_on_the_first_shard_with_time_and_room)
{
    const uint32_t counts[] = { 9, 5, 4, 0 };
    struct rb_loads loads;
    rb_loads_init(&loads, 3);
    assert_int_equal(rb_loads_place(&loads, counts, 10, START_NS), 0);
    assert_int_equal(rb_loads_place(&loads, counts, 9, START_NS), 1);
    assert_int_equal(rb_loads_place(&loads, counts, 4, START_NS), 2);
    loads.shards[0].crowded_until_ns = START_NS + 1;
    assert_int_equal(rb_loads_place(&loads, counts, 10, START_NS), 1);
    assert_int_equal(rb_loads_place(&loads, counts, 10, START_NS + 1), 0);
}

TEST(a_survey_finds_a_partner_only_with_a_clear_majority)
{
    static struct rb_survey survey;
    void *const objects[] = { &(int){ 0 }, &(int){ 0 }, &(int){ 0 } };
    for (uint32_t i = 0; i < 12; i++) {
        rb_survey_step(&survey, objects[i % 2], 0, objects[2]);
    }
    assert_int_equal(rb_majority_value(&survey.items[1].partner, 1), RB_SURVEY_NONE);
    for (uint32_t i = 0; i < 12; i++) {
        rb_survey_step(&survey, objects[1], 0, objects[2]);
    }
    assert_int_equal(rb_majority_value(&survey.items[1].partner, 1), 2);
    assert_int_equal(survey.items[2].work, 3 * survey.items[0].work);
}

TEST(a_full_survey_counts_the_rest_and_a_successor_at_the_same_address_is_another)
{
    static struct rb_survey survey;
    static uint64_t objects[2 * RB_SURVEY_SLOTS];
    for (uint32_t i = 0; i < 2 * RB_SURVEY_SLOTS; i++) {
        rb_survey_input(&survey, (void *)&objects[i], 0);
    }
    rb_survey_forget(&survey, &objects[7]);
    rb_survey_input(&survey, (void *)&objects[7], 0);
    assert_null(survey.items[7].object);
    assert_int_equal(survey.items[RB_SURVEY_ITEMS_MAX].work,
                     (3 * RB_SURVEY_ITEMS_MAX + 1) * survey.items[7].work);
}
