/* test_history.c - the ring of samples: what it keeps, and in which order. */
#include <jansson.h>

#include "server/monitor/history.h"
#include "test.h"

/* The JSON of a history that got `count` samples, one per period; sample n counts from 10 n. */
static json_t *written(uint64_t count)
{
    struct rb_history history = { .added = 0 };
    for (uint64_t n = 0; n < count; n++) {
        rb_history_add(&history, &(struct rb_history_sample){ .at_ns = 7 + n * RB_HISTORY_PERIOD_NS,
                                                              .in_msgs = 10 * n,
                                                              .out_msgs = 10 * n + 1,
                                                              .in_bytes = 10 * n + 2,
                                                              .out_bytes = 10 * n + 3,
                                                              .js_published = 10 * n + 4,
                                                              .js_delivered = 10 * n + 5,
                                                              .conns = 10 * n + 6 });
    }
    struct rb_out text = { .max = 1 << 20 };
    rb_history_write(&history, &text);
    json_t *parsed = json_loadb(rb_out_text(&text), text.len, 0, NULL);
    rb_out_deinit(&text);
    assert_non_null(parsed);
    return parsed;
}

static void expect_column(const json_t *history, const char *key, size_t count, int64_t first,
                          int64_t step)
{
    const json_t *column = json_object_get(history, key);
    assert_true(json_is_array(column));
    assert_int_equal(json_array_size(column), count);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(json_integer_value(json_array_get(column, i)), first + step * (int64_t)i);
    }
}

TEST(keeps_the_newest_samples_in_order)
{
    static const char *const keys[] = { "in_msgs",      "out_msgs",     "in_bytes",   "out_bytes",
                                        "js_published", "js_delivered", "connections" };
    static const int64_t counts[] = { 0, 1, 2, 150, 151, 152, 1000 };
    for (size_t c = 0; c < sizeof(counts) / sizeof(counts[0]); c++) {
        int64_t kept = counts[c] < RB_HISTORY_SAMPLES ? counts[c] : RB_HISTORY_SAMPLES;
        json_t *history = written((uint64_t)counts[c]);
        assert_int_equal(json_integer_value(json_object_get(history, "span_ms")), 300000);
        expect_column(history, "age_ms", (size_t)kept, (kept - 1) * 2000, -2000);
        for (size_t k = 0; k < sizeof(keys) / sizeof(keys[0]); k++) {
            expect_column(history, keys[k], (size_t)kept, 10 * (counts[c] - kept) + (int64_t)k, 10);
        }
        json_decref(history);
    }
}
