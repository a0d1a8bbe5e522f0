/* test_mqtt_senders.c - a stream's table of senders, when it has as many as MQTT clients bring. */
#include "js/stream/senders.h"

#include <setjmp.h>
#include <stdarg.h>

#include <cmocka.h>

#define SENDER_COUNT 65536u

/* All replicas have to forget the same one, also those that have loaded the table. */
static void the_longest_silent_is_forgotten(void **state)
{
    struct rb_budget budget = { .limit_bytes = 64u << 20 };
    struct rb_js_senders tables[2] = { 0 };
    struct rb_out saved = { .budget = &budget };
    for (uint64_t id = 1; id <= SENDER_COUNT; id++) {
        assert_true(rb_js_senders_note(&tables[0], &budget, id, 10));
    }
    assert_true(rb_js_senders_note(&tables[0], &budget, 1, 11));
    assert_true(rb_js_senders_note(&tables[0], &budget, 3, 12));
    rb_js_senders_save(&tables[0], &saved);
    struct rb_reader reader = rb_reader_over(rb_out_slice(&saved));
    assert_int_equal(rb_js_senders_load(&tables[1], &budget, &reader), RB_OK);
    for (struct rb_js_senders *table = tables; table < tables + 2; table++) {
        static const uint64_t lasts[] = { 0, 11, 0, 12, 0, 10 };
        assert_true(rb_js_senders_note(table, &budget, SENDER_COUNT + 1, 1));
        assert_true(rb_js_senders_note(table, &budget, SENDER_COUNT + 2, 1));
        for (uint64_t id = 0; id < sizeof(lasts) / sizeof(lasts[0]); id++) {
            assert_int_equal(rb_js_senders_last(table, id), lasts[id]);
        }
        assert_int_equal(table->count, SENDER_COUNT);
        rb_js_senders_deinit(table, &budget);
    }
    rb_out_deinit(&saved);
    assert_int_equal(budget.used_bytes, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_longest_silent_is_forgotten),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
