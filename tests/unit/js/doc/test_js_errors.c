/* The errors of the API: numbers, placeholders, the document. */
#include <string.h>

#include "json/doc.h"
#include "js/doc/errors.h"
#include "test.h"

TEST(every_code_has_its_words)
{
    (void)state;
#define CODE(code, name, status, text) code,
    static const uint16_t codes[] = { RB_JS_ERRORS(CODE) };
    for (size_t i = 0; i < sizeof(codes) / sizeof(codes[0]); i++) {
        uint16_t code = codes[i];
        struct rb_js_error error = { 0 };
        rb_js_error_set_two(&error, code, "one", "two");
        assert_int_equal(error.code, code);
        assert_in_range(error.status, 400, 503);
        assert_true(error.text[0] != '\0');
        assert_null(strchr(error.text, '{'));
    }
}

TEST(placeholders_are_filled)
{
    (void)state;
    struct rb_js_error error;
    rb_js_error_set(&error, 10059, NULL);
    assert_string_equal(error.text, "stream not found");
    assert_int_equal(error.status, 404);
    rb_js_error_set(&error, 10043, "7");
    assert_string_equal(error.text, "sequence 7 not found");
    rb_js_error_format(&error, 10071, "%d", 12);
    assert_string_equal(error.text, "wrong last sequence: 12");
    assert_int_equal(error.status, 400);
    rb_js_error_set_two(&error, 10021, "a.b", "$JS.API");
    assert_string_equal(error.text, "stream external api prefix a.b must not overlap with $JS.API");
}

/* A detail from outside may be longer than the text may be: it is cut. */
TEST(long_details_are_cut)
{
    (void)state;
    char detail[2 * RB_JS_ERROR_TEXT_MAX];
    memset(detail, 'x', sizeof(detail) - 1);
    detail[sizeof(detail) - 1] = '\0';
    struct rb_js_error error;
    rb_js_error_set(&error, 10025, detail);
    assert_int_equal(strlen(error.text), RB_JS_ERROR_TEXT_MAX - 1);
    assert_memory_equal(error.text, "invalid JSON: xx", 16);
}

TEST(errors_are_documents)
{
    (void)state;
    struct rb_js_error error;
    struct rb_out out;
    rb_out_init(&out, NULL);
    rb_js_error_set(&error, 10052, "subject \"a\" overlaps with \"b>\"");
    rb_js_error_write(&out, &error);
    assert_true(rb_slice_equal(rb_out_slice(&out),
                               RB_S("{\"code\":500,\"err_code\":10052,\"description\":\"subject "
                                    "\\\"a\\\" overlaps with \\\"b\\u003e\\\"\"}")));
    rb_out_deinit(&out);
}
