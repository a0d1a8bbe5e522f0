/* test_ws_dial.c - the HTTP of a leaf node that dials: CONNECT, the upgrade, and their answers. */
#include "proto/ws.h"

#include <stdio.h>

#include "test.h"

/* The example of RFC 6455 1.3. */
#define NONCE { 't', 'h', 'e', ' ', 's', 'a', 'm', 'p', 'l', 'e', ' ', 'n', 'o', 'n', 'c', 'e' }
#define SWITCHING "HTTP/1.1 101 OK\r\nUpgrade: WebSocket\r\nConnection: upgrade\r\n"
#define ACCEPTED SWITCHING "Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n"
#define DEFLATE "Sec-WebSocket-Extensions: permessage-deflate"

static const struct rb_ws_offer plain = { .nonce = NONCE };
static const struct rb_ws_offer all = { .nonce = NONCE, .deflate = true, .no_masking = true };
static struct rb_http_request head;
static uint8_t text[RB_HTTP_HEAD_MAX + 1];

static enum rb_http_result parse(const char *response, size_t *ret_len)
{
    return rb_http_parse_response(rb_slice_text(response), &head, ret_len);
}

static struct rb_ws_accept judge(const char *response, const struct rb_ws_offer *offer)
{
    size_t len;
    assert_int_equal(parse(response, &len), RB_HTTP_DONE);
    return rb_ws_judge_response(&head, offer);
}

static const char *connect_text(const char *authority, const char *user, const char *pass)
{
    struct rb_writer out = rb_writer_over(text, sizeof(text) - 1);
    rb_http_write_connect(&out, rb_slice_text(authority), rb_slice_text(user), rb_slice_text(pass));
    text[rb_writer_len(&out)] = '\0';
    return out.ok ? (const char *)text : NULL;
}

TEST(connect_has_basic_credentials)
{
    assert_string_equal(connect_text("[::1]:7", NULL, NULL),
                        "CONNECT [::1]:7 HTTP/1.1\r\nHost: [::1]:7\r\n\r\n");
    assert_string_equal(connect_text("h:7", "Aladdin", "open sesame"), /* RFC 7617 2 */
                        "CONNECT h:7 HTTP/1.1\r\nHost: h:7\r\n"
                        "Proxy-Authorization: Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==\r\n\r\n");
    assert_null(connect_text("h\r\nX: y:7", NULL, NULL));
}

TEST(a_response_ends_with_its_head)
{
    size_t len = 0;
    assert_int_equal(parse("HTTP/1.0 200\r\n\r\nINFO {}", &len), RB_HTTP_DONE);
    assert_int_equal(len, 16);
    assert_int_equal(head.status, 200);
    assert_int_equal(parse("HTTP/1.1 407 No\r\nContent-Length: 2\r\n\r\n", &len), RB_HTTP_DONE);
    assert_int_equal(head.status, 407);
    assert_int_equal(parse("HTTP/1.1 200 OK\r\n", &len), RB_HTTP_MORE);
    assert_int_equal(parse("HTTP/1.1 20 OK\r\n", &len), RB_HTTP_BAD);
    assert_int_equal(parse("INFO {}\r\n", &len), RB_HTTP_BAD);
    memset(text, 'H', sizeof(text) - 1);
    assert_int_equal(parse((const char *)text, &len), RB_HTTP_TOO_LONG);
}

static int serve(const char *path, bool leafs, struct rb_ws_accept *ret_accept)
{
    const struct rb_ws_options options = { .compression = true, .leafs = leafs };
    uint8_t response[2048];
    size_t len;
    struct rb_writer out = rb_writer_over(text, sizeof(text));
    rb_ws_write_request(&out, &all, RB_S("h:80"), rb_slice_text(path));
    assert_int_equal(rb_http_parse_upgrade(rb_slice_of(text, rb_writer_len(&out)), &head, &len),
                     RB_HTTP_DONE);
    (void)rb_ws_upgrade(&head, &options, false, response, sizeof(response), ret_accept);
    return ret_accept->status;
}

TEST(the_request_is_served_as_a_leaf_node)
{
    struct rb_ws_accept accept;
    assert_int_equal(serve("", false, &accept), 404);
    assert_true(rb_slice_equal(head.target, RB_S("/leafnode")));
    assert_int_equal(serve("/a b/c/", true, &accept), 101);
    assert_true(rb_slice_equal(head.target, RB_S("/a%20b/c/leafnode")));
    assert_true(accept.leaf && accept.deflate && accept.no_masking);
}

TEST(the_response_must_prove_the_key)
{
    assert_null(judge(ACCEPTED "\r\n", &plain).error);
    assert_non_null(judge(SWITCHING "\r\n", &plain).error);
    assert_non_null(judge(ACCEPTED "\r\n", &(struct rb_ws_offer){ .deflate = false }).error);
    assert_non_null(judge("HTTP/1.1 404 Not Found\r\n\r\n", &plain).error);
}

TEST(only_what_both_want_is_used)
{
    static const char both[] =
        ACCEPTED DEFLATE "; server_no_context_takeover\r\nNats-No-Masking: true\r\n\r\n";
    struct rb_ws_accept accept = judge(both, &all);
    assert_true(accept.error == NULL && accept.deflate && accept.no_masking);
    accept = judge(ACCEPTED "\r\n", &all);
    assert_true(accept.error == NULL && !accept.deflate && !accept.no_masking);
    accept = judge(both, &plain);
    assert_true(accept.error != NULL && !accept.no_masking);
    assert_non_null(judge(ACCEPTED DEFLATE "\r\n\r\n", &all).error);
    assert_non_null(judge(ACCEPTED DEFLATE
                          "; server_no_context_takeover; client_max_window_bits=9\r\n\r\n",
                          &all)
                        .error);
}
