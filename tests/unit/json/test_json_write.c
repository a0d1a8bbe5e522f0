/* test_json_write.c - JSON, times and floats as Go writes them. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/duration.h"
#include "base/time_text.h"
#include "json/write.h"
#include "server/text/text.h"
#include "test.h"

TEST(indents_as_go)
{
    struct rb_out out = { .indent = 2 };
    rb_json_object(&out);
    rb_json_set_text(&out, "a", "x");
    rb_json_key(&out, "empty");
    rb_json_object(&out);
    rb_json_object_end(&out);
    rb_json_key(&out, "none");
    rb_json_array(&out);
    rb_json_array_end(&out);
    rb_json_key(&out, "list");
    rb_json_array(&out);
    rb_json_uint(&out, UINT64_MAX);
    rb_json_int(&out, INT64_MIN);
    rb_json_null(&out);
    rb_json_array_end(&out);
    rb_json_set_bool(&out, "t", true);
    rb_json_object_end(&out);
    assert_string_equal(rb_out_text(&out),
                        "{\n  \"a\": \"x\",\n  \"empty\": {},\n  \"none\": [],\n"
                        "  \"list\": [\n    18446744073709551615,\n"
                        "    -9223372036854775808,\n    null\n  ],\n  \"t\": true\n}");
    rb_out_deinit(&out);
}

/* JSON of others is laid out as our own, members can be left out. */
TEST(takes_in_what_is_there)
{
    static const char raw[] = "{\"a\":[1,{\"b\":\"x,\\\"}\"}],\"e\":{},\"n\":[]}";
    struct rb_out out = { .indent = 2 };
    rb_json_object(&out);
    rb_json_key(&out, "k");
    rb_json_raw(&out, rb_slice_text(raw));
    rb_json_raw_except(&out, RB_S("\"one\":{\"a\":\"},\"},\"two\":[2,3],\"three\":4"), "two");
    rb_json_set_uint(&out, "z", 5);
    rb_json_object_end(&out);
    assert_string_equal(
        rb_out_text(&out),
        "{\n  \"k\": {\n    \"a\": [\n      1,\n      {\n        \"b\": \"x,\\\"}\"\n  "
        "    }\n    ],"
        "\n    \"e\": {},\n    \"n\": []\n  },\n  \"one\": {\n    \"a\": \"},\"\n  },\n"
        "  \"three\": 4,\n  \"z\": 5\n}");
    rb_out_deinit(&out);
    struct rb_out flat = { .indent = 0 };
    rb_json_raw(&flat, rb_slice_text(raw));
    assert_string_equal(rb_out_text(&flat), raw);
    rb_out_deinit(&flat);
}

TEST(stays_on_one_line)
{
    struct rb_out out = { .indent = 0 };
    rb_json_object(&out);
    rb_json_set_text(&out, "a", NULL);
    rb_json_set_uint(&out, "b", 0);
    rb_json_object_end(&out);
    assert_string_equal(rb_out_text(&out), "{\"a\":\"\",\"b\":0}");
    rb_out_deinit(&out);
}

TEST(leaves_out_what_is_empty)
{
    struct rb_out out = { .indent = 0 };
    rb_json_object(&out);
    rb_json_opt_text(&out, "a", "");
    rb_json_opt_text(&out, "b", NULL);
    rb_json_opt_string(&out, "c", (struct rb_slice){ 0 });
    rb_json_opt_uint(&out, "d", 0);
    rb_json_opt_float(&out, "e", 0);
    rb_json_opt_bool(&out, "f", false);
    rb_json_opt_bool(&out, "g", true);
    rb_json_object_end(&out);
    assert_string_equal(rb_out_text(&out), "{\"g\":true}");
    rb_out_deinit(&out);
}

TEST(escapes_as_go)
{
    static const struct {
        struct rb_slice in;
        const char *out;
    } cases[] = {
        { RB_S("plain"), "\"plain\"" },
        { RB_S("<a href=\"x\">&</a>"),
          "\"\\u003ca href=\\\"x\\\"\\u003e\\u0026\\u003c/a\\u003e\"" },
        { RB_S("\b\f\n\r\t\\\x01\x1f\x7f"), "\"\\b\\f\\n\\r\\t\\\\\\u0001\\u001f\x7f\"" },
        { RB_S("a\0b"), "\"a\\u0000b\"" },
        { RB_S("\xc3\xa9 \xe2\x82\xac \xf0\x9f\x98\x80"),
          "\"\xc3\xa9 \xe2\x82\xac \xf0\x9f\x98\x80\"" },
        { RB_S("\xe2\x80\xa8\xe2\x80\xa9"), "\"\\u2028\\u2029\"" },
        { RB_S("\xff\xc3"), "\"\\ufffd\\ufffd\"" },            /* no start, cut off */
        { RB_S("\xc0\x80"), "\"\\ufffd\\ufffd\"" },            /* overlong */
        { RB_S("\xed\xa0\x80"), "\"\\ufffd\\ufffd\\ufffd\"" }, /* surrogate */
        { RB_S("\xf4\x90\x80\x80"), "\"\\ufffd\\ufffd\\ufffd\\ufffd\"" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        struct rb_out out = { .indent = 0 };
        rb_json_string(&out, cases[i].in);
        assert_string_equal(rb_out_text(&out), cases[i].out);
        rb_out_deinit(&out);
    }
}

TEST(floats_are_shortest)
{
    static const struct {
        double in;
        const char *out;
    } cases[] = {
        { 0, "0" },
        { 2, "2" },
        { -1.5, "-1.5" },
        { 0.1, "0.1" },
        { 2.0 / 7, "0.2857142857142857" },
        { 1e20, "100000000000000000000" },
        { 1e21, "1e+21" },
        { 1e-6, "0.000001" },
        { 1e-7, "1e-7" },
        { 1.25e-9, "1.25e-9" },
        { 1e100, "1e+100" },
        { 123456789, "123456789" },
        { 9007199254740993.0, "9007199254740992" },
        { 1.7976931348623157e308, "1.7976931348623157e+308" },
        { 5e-324, "5e-324" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[40];
        assert_string_equal(rb_float_text(cases[i].in, text), cases[i].out);
    }
}

static void expect_local(uint64_t wall_ns, const char *wanted)
{
    char bytes[64], member[64];
    struct rb_out out = rb_out_over(bytes, sizeof(bytes));
    rb_json_set_local_time(&out, "t", wall_ns);
    snprintf(member, sizeof(member), "\"t\":\"%s\"", wanted);
    assert_string_equal(rb_out_text(&out), member);
}

TEST(times_are_rfc3339)
{
    char text[RB_TIME_TEXT_MAX];
    uint64_t at = UINT64_C(1764038539) * 1000000000;
    assert_string_equal(rb_time_text(at, 0, text), "2025-11-25T02:42:19Z");
    assert_string_equal(rb_time_text(at + 438509995, 0, text), "2025-11-25T02:42:19.438509995Z");
    assert_string_equal(rb_time_text(at + 616510320, 0, text), "2025-11-25T02:42:19.61651032Z");
    assert_string_equal(rb_time_text(at + 1, 0, text), "2025-11-25T02:42:19.000000001Z");
    assert_string_equal(rb_time_text(RB_ZERO_TIME, 0, text), "0001-01-01T00:00:00Z");
    assert_int_equal(setenv("TZ", "XXX-5:30", 1), 0);
    tzset();
    expect_local(at, "2025-11-25T08:12:19+05:30");
    assert_int_equal(setenv("TZ", "XXX3", 1), 0);
    tzset();
    expect_local(at, "2025-11-24T23:42:19-03:00");
    assert_int_equal(setenv("TZ", "UTC", 1), 0);
    tzset();
    expect_local(at, "2025-11-25T02:42:19Z");
}

TEST(uptimes_name_every_smaller_unit)
{
    static const struct {
        uint64_t seconds;
        const char *out;
    } cases[] = {
        { 0, "0s" },
        { 59, "59s" },
        { 60, "1m0s" },
        { 3600, "1h0m0s" },
        { 86399, "23h59m59s" },
        { 86400, "1d0h0m0s" },
        { 365 * 86400 - 1, "364d23h59m59s" },
        { 366 * 86400 + 3, "1y1d0h0m3s" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[RB_UPTIME_TEXT_MAX];
        assert_string_equal(rb_uptime_text(cases[i].seconds * 1000000000 + 999999999, text),
                            cases[i].out);
    }
}

TEST(durations_are_gos)
{
    static const struct {
        uint64_t ns;
        const char *duration, *rtt;
    } cases[] = {
        { 0, "0s", "0s" },
        { 999, "999ns", "999ns" },
        { 1000, "1µs", "1µs" },
        { 481234, "481.234µs", "481µs" },
        { 999999, "999.999µs", "999µs" },
        { 1234000, "1.234ms", "1.234ms" },
        { 1234567, "1.234567ms", "1.234567ms" },
        { 1500000000, "1.5s", "1.5s" },
        { UINT64_C(3661000000001), "1h1m1.000000001s", "1h1m1.000000001s" },
        { UINT64_C(60000000000), "1m0s", "1m0s" },
    };
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        char text[RB_UPTIME_TEXT_MAX];
        assert_string_equal(rb_duration_text(cases[i].ns, text), cases[i].duration);
        assert_string_equal(rb_rtt_text(cases[i].ns, text), cases[i].rtt);
    }
}

/* A text that is full takes nothing more, and says so; what was written stays whole. */
TEST(refuses_beyond_its_limit)
{
    struct rb_out text = { .max = 4 };
    rb_out_puts(&text, "1234");
    assert_false(text.failed);
    rb_out_puts(&text, "");
    assert_false(text.failed);
    rb_out_puts(&text, "5");
    assert_true(text.failed);
    rb_out_printf(&text, "%d", 6);
    assert_true(rb_slice_equal(rb_out_slice(&text), RB_S("1234")));
    rb_out_deinit(&text);
    assert_null(text.bytes);
}

TEST(grows_by_printf)
{
    struct rb_out text = { .max = 1 << 20 };
    for (int i = 0; i < 10000; i++) {
        rb_out_printf(&text, "%05d", i);
    }
    assert_int_equal(text.len, 50000);
    assert_memory_equal(rb_out_text(&text) + 49995, "09999", 6);
    rb_out_deinit(&text);
}

TEST(stays_in_borrowed_memory)
{
    for (size_t cap = 0; cap <= 12; cap++) {
        uint8_t *bytes = malloc(cap + (cap == 0));
        struct rb_out out = rb_out_over(bytes, cap);
        rb_json_set_text(&out, "a", "<");
        assert_int_equal(out.failed, cap < strlen("\"a\":\"\\u003c\""));
        free(bytes);
    }
}

TEST(commas_follow_the_text)
{
    struct rb_out members = { 0 }, out = { 0 };
    rb_json_set_uint(&members, "a\"", 1);
    rb_json_set_text(&members, "b", "{: ");
    rb_out_puts(&out, "LINE\r\n");
    rb_json_array(&out);
    rb_json_array_end(&out);
    rb_json_begin(&out);
    rb_json_object(&out);
    rb_json_raw(&out, RB_S(""));
    rb_json_raw(&out, rb_out_slice(&members));
    rb_json_opt_base64(&out, "c", RB_S("x"));
    rb_json_object_end(&out);
    assert_string_equal(rb_out_text(&out), "LINE\r\n[]{\"a\\\"\":1,\"b\":\"{: \",\"c\":\"eA==\"}");
    rb_out_deinit(&members);
    rb_out_deinit(&out);
}
