/* test_trends.c - the history of streams and consumers: its span, its bound, and which backlogs count as growing. */
#include <jansson.h>

#include "base/duration.h"
#include "server/collect/trends.h"
#include "test.h"

#define PERIOD_S 4
#define CONSUMERS_MAX 200

struct trend_rig {
    struct rb_trends *trends;
    struct rb_report report;
    struct rb_report_js_account account;
    struct rb_report_stream stream;
    struct rb_report_consumer consumers[CONSUMERS_MAX];
    uint64_t now_s;
};

static struct trend_rig *open_trend_rig(uint64_t max_bytes, uint32_t consumer_count)
{
    struct trend_rig *const rig = calloc(1, sizeof(*rig));
    assert_non_null(rig);
    rig->trends = rb_trends_create(max_bytes);
    for (uint32_t i = 0; i < consumer_count; i++) {
        rig->consumers[i] = (struct rb_report_consumer){ .name = RB_S("C"), .created_ns = i + 1 };
    }
    rig->stream = (struct rb_report_stream){ .name = RB_S("S"),
                                             .served = true,
                                             .leads = true,
                                             .consumers = rig->consumers,
                                             .listed_count = consumer_count };
    rig->account = (struct rb_report_js_account){ .name = RB_S("A"),
                                                  .streams = &rig->stream,
                                                  .listed_count = 1 };
    rig->report = (struct rb_report){ .js_accounts = &rig->account, .js_account_count = 1 };
    rig->now_s = 1;
    return rig;
}

static void close_trend_rig(struct trend_rig *rig)
{
    rb_trends_destroy(rig->trends);
    free(rig);
}

static struct rb_report_js_item consumer_item(const struct trend_rig *rig, uint32_t index)
{
    return (struct rb_report_js_item){ .account = RB_S("A"),
                                       .stream = &rig->stream,
                                       .consumer = &rig->consumers[index] };
}

static void sample_backlog(struct trend_rig *rig, uint64_t pending)
{
    rig->now_s += PERIOD_S;
    for (uint32_t i = 0; i < rig->stream.listed_count; i++) {
        rig->consumers[i].pending = pending;
    }
    rb_trends_add(rig->trends, &rig->report, rig->now_s * RB_SECOND_NS);
}

/* NULL: the consumer has no history. */
static json_t *history_column(const struct trend_rig *rig, uint32_t index, const char *key)
{
    const struct rb_report_js_item item = consumer_item(rig, index);
    struct rb_out out = { 0 };
    rb_json_object(&out);
    rb_trends_write(rig->trends, &item, rig->now_s * RB_SECOND_NS, &out);
    rb_json_object_end(&out);
    json_t *const all = json_loads(rb_out_text(&out), 0, NULL);
    assert_non_null(all);
    json_t *const column = json_incref(json_object_get(json_object_get(all, "history"), key));
    json_decref(all);
    rb_out_deinit(&out);
    return column;
}

/* Returns the number of samples. The backlog was the second of its sample. */
static size_t expect_an_hour(const struct trend_rig *rig, uint32_t index)
{
    json_t *const ages = history_column(rig, index, "age_ms");
    json_t *const values = history_column(rig, index, "pending");
    const size_t count = json_array_size(ages);
    assert_true(json_integer_value(json_array_get(ages, 0)) >= 3600000);
    assert_true(json_integer_value(json_array_get(ages, 1)) <= 3600000);
    assert_int_equal(json_integer_value(json_array_get(ages, count - 1)), 0);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(json_integer_value(json_array_get(values, i)),
                         (json_int_t)rig->now_s -
                             json_integer_value(json_array_get(ages, i)) / 1000);
    }
    json_decref(ages);
    json_decref(values);
    return count;
}

TEST(a_busy_consumer_keeps_an_hour_without_large_gaps)
{
    struct trend_rig *const rig = open_trend_rig(32 << 20, 1);
    while (rig->now_s < 3 * 3600) {
        sample_backlog(rig, rig->now_s + PERIOD_S);
    }
    assert_in_range(expect_an_hour(rig, 0), 200, 240);
    json_t *const ages = history_column(rig, 0, "age_ms");
    for (size_t i = 1; i < json_array_size(ages); i++) {
        assert_in_range(json_integer_value(json_array_get(ages, i - 1)) -
                            json_integer_value(json_array_get(ages, i)),
                        4000, 120000);
    }
    json_decref(ages);
    close_trend_rig(rig);
}

TEST(an_idle_consumer_takes_two_samples_and_a_follower_knows_no_backlog)
{
    struct trend_rig *const rig = open_trend_rig(32 << 20, 1);
    rig->stream.leads = false;
    while (rig->now_s < 2 * 3600) {
        sample_backlog(rig, 0);
    }
    json_t *const values = history_column(rig, 0, "pending");
    assert_int_equal(json_array_size(values), 2);
    assert_true(json_is_null(json_array_get(values, 1)));
    json_decref(values);
    rig->consumers[0].created_ns++; /* another one under the same name */
    assert_null(history_column(rig, 0, "pending"));
    close_trend_rig(rig);
}

TEST(many_consumers_share_the_bound_and_deleted_ones_make_room)
{
    const uint64_t max_bytes = 128 << 10;
    struct trend_rig *const rig = open_trend_rig(max_bytes, 200);
    uint64_t sample_count = 0;
    uint32_t kept = 0;
    while (rig->now_s < 4000) {
        sample_backlog(rig, rig->now_s + PERIOD_S);
    }
    for (json_t *ages; (ages = history_column(rig, kept, "age_ms")) != NULL; kept++) {
        json_decref(ages);
        sample_count += expect_an_hour(rig, kept);
    }
    assert_in_range(kept, 150, 199);
    assert_true(sample_count * 40 + (uint64_t)kept * 112 <= max_bytes);
    rig->consumers[0] = rig->consumers[199];
    rig->stream.listed_count = 1;
    sample_backlog(rig, 1);
    sample_backlog(rig, 2);
    json_t *const ages = history_column(rig, 0, "age_ms");
    assert_non_null(ages);
    json_decref(ages);
    close_trend_rig(rig);
}

static uint64_t steady_growth(uint64_t s)
{
    return 5 * s;
}
static uint64_t slow_growth(uint64_t s)
{
    return s / 60;
}
static uint64_t growth_with_batches(uint64_t s)
{
    return s + s % 60 * 100;
}
static uint64_t level_with_batches(uint64_t s)
{
    return s % 20 * 100;
}
static uint64_t one_burst(uint64_t s)
{
    return s < 600 ? 0 : 100000 - (s - 600) * 10;
}
static uint64_t large_and_level(uint64_t s)
{
    return 100000 + s % 7;
}
static uint64_t growth_then_relief(uint64_t s)
{
    return s < 3000 ? 5 * s : 15000 - (s - 3000);
}

TEST(only_a_backlog_that_keeps_rising_is_growth)
{
    static const struct {
        uint64_t (*backlog)(uint64_t s);
        uint64_t first_s, last_s; /* of the finding; 0: never */
    } cases[] = { { steady_growth, 40, 3600 },
                  { slow_growth, 2800, 3600 },
                  { growth_with_batches, 320, 3600 },
                  { level_with_batches, 0, 0 },
                  { one_burst, 0, 0 },
                  { large_and_level, 0, 0 },
                  { growth_then_relief, 40, 3040 } };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct trend_rig *const rig = open_trend_rig(32 << 20, 1);
        const struct rb_report_js_item item = consumer_item(rig, 0);
        uint64_t first_s = 0, last_s = 0;
        while (rig->now_s + PERIOD_S <= 3600) {
            sample_backlog(rig, cases[i].backlog(rig->now_s + PERIOD_S));
            if (rb_trends_growth(rig->trends, &item).messages > 0) {
                first_s = first_s == 0 ? rig->now_s : first_s;
                last_s = rig->now_s;
            }
        }
        if ((first_s == 0) != (cases[i].first_s == 0) || first_s > cases[i].first_s ||
            last_s > cases[i].last_s || last_s + 60 < cases[i].last_s) {
            fail_msg("case %zu grows from %llu s to %llu s", i, (unsigned long long)first_s,
                     (unsigned long long)last_s);
        }
        close_trend_rig(rig);
    }
}
