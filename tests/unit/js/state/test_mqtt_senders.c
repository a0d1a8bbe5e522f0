/* test_mqtt_senders.c - a stream's table of senders, when it has as many as MQTT clients bring. */
#include "js/state/senders.h"
#include "test.h"

#define SLICE_STEPS 1000u

static struct rb_budget budget = { .limit_bytes = 64u << 20 };

/* Saves and frees in slices. */
static void reload(struct rb_js_senders *table)
{
    struct rb_out saved = { .budget = &budget };
    struct rb_js_saved_place place = { 0 };
    rb_js_senders_save(table, &saved);
    for (bool done = false; !done;) {
        uint32_t steps = SLICE_STEPS;
        const size_t before = saved.len;
        done = rb_js_senders_save_rest(table, &place, &saved, &steps);
        assert_true(saved.len - before < 64 * SLICE_STEPS);
    }
    while (rb_js_senders_free(table, &budget, SLICE_STEPS)) {
    }
    struct rb_reader reader = rb_reader_over(rb_js_senders_find_rest(rb_out_slice(&saved)));
    for (uint64_t count = rb_read_u64(&reader); count > 0; count--) {
        assert_int_equal(rb_js_senders_load_item(table, &budget, &reader), RB_OK);
    }
    reader = rb_reader_over(rb_out_slice(&saved));
    assert_int_equal(rb_js_senders_load(table, &budget, &reader), RB_OK);
    rb_out_deinit(&saved);
}

static void free_all(struct rb_js_senders *table)
{
    assert_false(rb_js_senders_free(table, &budget, UINT32_MAX));
    assert_int_equal(budget.used_bytes, 0);
}

/* All replicas have to forget the same one, also those that have loaded the table. */
TEST(the_longest_silent_is_forgotten)
{
    static const uint64_t lasts[] = { 0, 11, 0, 12, 0, 10 };
    struct rb_js_senders table = { 0 };
    for (uint64_t id = 1; id <= RB_JS_SENDERS_MAX; id++) {
        assert_true(rb_js_senders_note(&table, &budget, id, 10, 0));
    }
    assert_true(rb_js_senders_note(&table, &budget, 1, 11, 0));
    assert_true(rb_js_senders_note(&table, &budget, 3, 12, 0));
    assert_int_equal(table.forgotten, 0);
    reload(&table);
    assert_true(rb_js_senders_note(&table, &budget, RB_JS_SENDERS_MAX + 1, 1, 0));
    assert_true(rb_js_senders_note(&table, &budget, RB_JS_SENDERS_MAX + 2, 1, 0));
    for (uint64_t id = 0; id < sizeof(lasts) / sizeof(lasts[0]); id++) {
        assert_int_equal(rb_js_senders_last(&table, id), lasts[id]);
    }
    assert_int_equal(table.forgotten, 10);
    free_all(&table);
}

TEST(a_sender_is_kept_until_it_ends)
{
    const uint64_t count = RB_JS_SENDERS_MAX + 3;
    struct rb_js_senders table = { 0 };
    for (uint64_t id = 1; id <= count; id++) {
        assert_true(rb_js_senders_note(&table, &budget, id, 7, 20));
    }
    assert_true(rb_js_senders_end(&table, &budget, 1, 19)); /* of an owner that was replaced */
    assert_true(rb_js_senders_end(&table, &budget, 2, 30));
    reload(&table);
    assert_int_equal(table.forgotten, 7);
    assert_int_equal(rb_js_senders_recent(&table, 2), 0);
    assert_int_equal(rb_js_senders_last(&table, 2), 7);
    for (uint64_t id = 3; id <= count; id++) {
        assert_true(rb_js_senders_end(&table, &budget, id, 21));
    }
    assert_int_equal(rb_js_senders_last(&table, 1), 7);
    assert_int_equal(rb_js_senders_last(&table, 2), 0);
    assert_int_equal(table.forgotten, 30);
    assert_true(rb_js_senders_note(&table, &budget, count, 8, 20)); /* nobody would end it again */
    assert_int_equal(table.lists[RB_JS_KEPT].by_id.count, 1);
    free_all(&table);
}
