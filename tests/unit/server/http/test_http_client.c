/* test_http_client.c - the HTTP client's URLs and replies, without a socket. */
#include "base/out.h"
#include "server/http/http_inside.h"
#include "test.h"

#define OK "HTTP/1.1 200 OK\r\n"
#define CHUNKED OK "Content-Length: 1\r\ntransfer-encoding: Chunked\r\n\r\n"

static struct rb_slice next_byte(void *ctx)
{
    const char **at = ctx;
    return **at == '\0' ? RB_S("") : rb_slice_of((*at)++, 1);
}

/* The body is "body", and may not be longer. */
static enum rb_http_outcome read_reply(const char *text)
{
    struct rb_out location, body;
    struct rb_http_reply reply = { next_byte, (void *)&text, &location, &body };
    location = (struct rb_out){ .max = 8 };
    body = (struct rb_out){ .max = 4 };
    const enum rb_http_outcome outcome = rb_http_reply_read(&reply);
    if (outcome == RB_HTTP_ANSWERED) {
        assert_string_equal(rb_out_text(&body), "body");
    }
    rb_out_deinit(&location);
    rb_out_deinit(&body);
    return outcome;
}

TEST(each_framing_gives_the_body)
{
    static const char *const texts[] = {
        OK "Content-Length: 4\r\nContent-Length:4 \r\n\r\nbody and more",
        "HTTP/1.0 200\nFolded: a\n Content-Length: 1\n\nbody",
        "HTTP/1.1 100 Continue\r\nContent-Length: 0\r\n\r\n" OK "\r\nbody",
        CHUNKED "01;a=b\r\nb\r\n3 \r\nody\r\n0\r\nTrailer: x\r\n\r\n",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_int_equal(read_reply(texts[i]), RB_HTTP_ANSWERED);
    }
}

TEST(a_broken_reply_is_none_but_a_long_one_is_oversized)
{
    static const char *const texts[] = {
        "",
        "INFO {}\r\n\r\n",
        OK,
        OK "Content-Length: 4\r\n\r\nbod",
        OK "Content-Length: -4\r\n\r\nbody",
        OK "Content-Length: 3\r\nContent-Length: 4\r\n\r\nbody",
        CHUNKED "4\r\nbody\r\n",
        CHUNKED "3\r\nbody\r\n0\r\n\r\n",
        CHUNKED "10000000000000004\r\nbody\r\n0\r\n\r\n",
    };
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        assert_int_equal(read_reply(texts[i]), RB_HTTP_UNANSWERED);
    }
    assert_int_equal(read_reply(OK "\r\nbody!"), RB_HTTP_OVERSIZED);
    assert_int_equal(read_reply("HTTP/1.1 302\r\nLocation: /12345678\r\n\r\n"), RB_HTTP_OVERSIZED);
}

TEST(a_redirect_keeps_the_login_within_its_origin)
{
    static const char *const pairs[][2] = {
        { "x", "https://u@h/a/x" },          { "./x/..", "https://u@h/a/" },
        { "../../x#part", "https://u@h/x" }, { "/x//y?a:b", "https://u@h/x//y?a:b" },
        { "?r", "https://u@h/a/b?r" },       { "HTTPS://H", "https://u@H/" },
        { "//other/x", "https://other/x" },  { "https://h:1/", "https://h:1/" },
        { "http://h/", "http://h/" },        { "ftp://h/", "ftp://h/" },
    };
    struct rb_http_url base;
    assert_true(rb_http_url_parse(RB_S("https://u@h/a/b?q"), &base));
    for (size_t i = 0; i < sizeof(pairs) / sizeof(pairs[0]); i++) {
        struct rb_out next = { .max = 100 };
        rb_http_url_follow(&base, rb_slice_text(pairs[i][0]), &next);
        assert_string_equal(rb_out_text(&next), pairs[i][1]);
        rb_out_deinit(&next);
    }
}

TEST(a_url_adds_no_line_to_a_request)
{
    static const char *const wrong[] = { "ftp://h", "http://", "http://h:65536", "http://[::1",
                                         "http://h\r\nA/" };
    struct rb_http_url url;
    struct rb_out text;
    for (size_t i = 0; i < sizeof(wrong) / sizeof(wrong[0]); i++) {
        assert_false(rb_http_url_parse(rb_slice_text(wrong[i]), &url));
    }
    assert_true(rb_http_url_parse(RB_S("http://a:%40@[::1]:81?x y\r\n"), &url));
    assert_true(rb_slice_equal(url.host, RB_S("::1")) && rb_slice_equal(url.port, RB_S("81")));
    text = (struct rb_out){ .max = 200 };
    rb_http_url_request(&url, "GET", &text);
    assert_string_equal(
        rb_out_text(&text),
        "GET /?x%20y%0D%0A HTTP/1.1\r\nHost: [::1]:81\r\nAuthorization: Basic YTpA\r\n");
    rb_out_deinit(&text);
}
