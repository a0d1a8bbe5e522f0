/* test_encodings.c - base64, varints, UTF-8 and the errors of durations. */
#include "base/base64.h"
#include "base/duration.h"
#include "base/typed.h"
#include "base/utf8.h"
#include "base/varint.h"
#include "test.h"

/* The examples of RFC 4648, section 10. */
TEST(base64_goes_both_ways)
{
    static const char *const texts[] = { "",         "Zg==",     "Zm8=",    "Zm9v",
                                         "Zm9vYg==", "Zm9vYmE=", "Zm9vYmFy" };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const struct rb_slice plain = rb_slice_of("foobar", i), text = rb_slice_text(texts[i]);
        uint8_t out[8];
        size_t len;
        assert_true(rb_slice_equal(rb_base64_encode(plain, out), text));
        assert_true(rb_base64_decode(text, out, i, &len));
        assert_true(rb_slice_equal(rb_slice_of(out, len), plain));
        assert_true(i == 0 || !rb_base64_decode(text, out, i - 1, &len));
    }
}

TEST(bad_base64_is_refused)
{
    const struct rb_slice texts[] = { RB_S("Zg"),   RB_S("Z==="), RB_S("===="),
                                      RB_S("Zg=v"), RB_S("Zm-v"), RB_S("Zm9\0") };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        uint8_t out[8];
        size_t len;
        assert_false(rb_base64_decode(texts[i], out, sizeof(out), &len));
    }
}

TEST(varints_end_at_64_bits)
{
    static const uint64_t values[] = { 0, 127, 128, UINT32_MAX, UINT64_MAX };
    uint8_t bytes[RB_VARINT_MAX];
    uint64_t value;
    for (size_t i = 0; i < sizeof(values) / sizeof(values[0]); i++) {
        const size_t len = (size_t)(rb_varint_put(bytes, values[i]) - bytes);
        struct rb_reader reader = rb_reader_over(rb_slice_of(bytes, len));
        assert_int_equal(rb_read_varint(&reader), values[i]);
        assert_true(reader.ok && reader.at == reader.end);
        assert_int_equal(rb_varint_take(&(struct rb_slice){ bytes, len - 1 }, &value), 0);
        assert_int_equal(rb_unzigzag(rb_zigzag(values[i])), values[i]);
    }
    bytes[RB_VARINT_MAX - 1] = 2;
    assert_int_equal(rb_varint_take(&(struct rb_slice){ bytes, sizeof(bytes) }, &value), -1);
}

TEST(every_code_point_goes_both_ways)
{
    for (uint32_t code = 0; code <= 0x110000; code += code < 0x10100 ? 1 : 0x100) {
        uint8_t bytes[RB_UTF8_MAX];
        uint32_t read = code;
        const size_t len = rb_utf8_encode(code, bytes);
        const bool valid = code < 0xd800 || (code > 0xdfff && code <= 0x10ffff);
        assert_int_equal(rb_utf8_decode(bytes, len, &read), valid ? len : 0);
        assert_int_equal(read, code);
        assert_int_equal(rb_utf8_boundary(bytes, len - 1), 0);
        assert_true(len == 1 || !rb_utf8_valid(rb_slice_of(bytes, len - 1)));
    }
}

TEST(durations_name_their_fault)
{
    static const char *const cases[][2] = {
        { "-", "time: invalid duration \"-\"" },
        { ".s", "time: invalid duration \".s\"" },
        { "1s2", "time: missing unit in duration \"1s2\"" },
        { "00", "time: missing unit in duration \"00\"" },
        { "1 s", "time: unknown unit \" s\" in duration \"1 s\"" },
        { "2562048h", "time: invalid duration \"2562048h\"" },
        { "2562047h1h", "time: invalid duration \"2562047h1h\"" },
    };
    char text[128];
    int64_t ns;
    for (size_t i = 0; i < sizeof(cases) / sizeof(cases[0]); i++) {
        assert_false(rb_duration_read(rb_slice_text(cases[i][0]), &ns, text, sizeof(text)));
        assert_string_equal(text, cases[i][1]);
    }
    assert_string_equal(rb_duration_text(INT64_MIN, text), "-2562047h47m16.854775808s");
}

struct typed_case {
    const char *text;
    int64_t value;
    const char *cause; /* its beginning; NULL: the text is right */
};

static void expect_typed(const char *(*read)(struct rb_slice, int64_t *),
                         const struct typed_case *cases)
{
    for (; cases->text != NULL; cases++) {
        int64_t value = 0;
        const char *const why = read(rb_slice_text(cases->text), &value);
        if (value != cases->value || (why == NULL) != (cases->cause == NULL) ||
            (why != NULL && !rb_slice_starts(rb_slice_text(why), rb_slice_text(cases->cause)))) {
            fail_msg("'%s' gives %lld, %s", cases->text, (long long)value, rb_chars_or_empty(why));
        }
    }
}

TEST(typed_durations)
{
    const int64_t hour = 3600 * RB_SECOND_NS;
    const struct typed_case cases[] = {
        { "7d", 168 * hour },
        { "1w", 168 * hour },
        { "24H", 24 * hour },
        { "1.5 Days", 36 * hour },
        { " '1w 2d3h' ", 219 * hour },
        { "1h30m", hour * 3 / 2 },
        { ".5ms", 500000 },
        { "0", 0 },
        { "", 0, "is empty" },
        { "30", 0, "has no unit" },
        { "1h30", 0, "has no unit" },
        { "1M", 0, "has M" },
        { "1y", 0, "has months" },
        { "1x", 0, "has an unknown unit" },
        { "1,5h", 0, "has a comma" },
        { "-1d", 0, "is negative" },
        { "day", 0, "lacks a number" },
        { "15251w", 0, "is too large" },
        { NULL },
    };
    expect_typed(rb_typed_duration, cases);
}

TEST(typed_sizes_and_rates)
{
    const struct typed_case sizes[] = {
        { "512B", 512 },
        { "10 GiB", INT64_C(10) << 30 },
        { "1.5GB", 3 << 29 },
        { "\"10g\"", INT64_C(10000000000) },
        { "0.1k", 100 },
        { "0.3 KB", 307 },
        { "-1", -1 },
        { "7.5EB", INT64_C(15) << 59 },
        { "9223372036854775807", INT64_MAX },
        { "9223372036854775808", 0, "is too large" },
        { "8EB", 0, "is too large" },
        { "1.000", 0, "has a fraction" },
        { "1,5GB", 0, "has a comma" },
        { "1 000", 0, "has more than one" },
        { "1Mbit", 0, "has an unknown unit" },
        { "GB", 0, "lacks a number" },
        { "\"\"", 0, "is empty" },
        { NULL },
    };
    const struct typed_case rates[] = {
        { "1MB/s", 1 << 20 },
        { "'1.5k / sec'", 1500 },
        { "60/m", 0, "has another period" },
        { NULL },
    };
    expect_typed(rb_typed_size, sizes);
    expect_typed(rb_typed_rate, sizes);
    expect_typed(rb_typed_rate, rates);
    assert_non_null(rb_typed_size(RB_S("1MB/s"), &(int64_t){ 0 }));
}
