/* test_route_parse.c - operations between servers: grammar, limits, errors; and cuts in the stream change nothing.
 *
 * A script is fed in pieces, each a heap block of exactly its size, so that the sanitizer sees a read beyond it.
 */
#include "proto/route.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "ringbus/buf.h"
#include "ringbus/mem.h"

#include "notes.h"
#include "test.h"

struct fixture {
    struct rb_budget budget;
    struct rb_bufpool pool;
    struct rb_route_parser parser;
    struct notes notes; /* what came out */
    bool failed;
};

static void begin(struct fixture *f)
{
    f->budget = (struct rb_budget){ 0 };
    rb_bufpool_init(&f->pool, &f->budget);
    rb_route_parser_init(&f->parser, &f->pool);
    f->notes = (struct notes){ 0 };
    f->failed = false;
}

static void end(struct fixture *f)
{
    rb_route_parser_deinit(&f->parser);
    assert_int_equal(f->pool.used_count, 0);
    rb_bufpool_deinit(&f->pool);
    assert_int_equal(f->budget.used_bytes, 0);
}

static int setup(void **state)
{
    struct fixture *f = malloc(sizeof(*f));
    begin(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    end(*state);
    free(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static void note_op(struct fixture *f, const struct rb_route_op *op)
{
    static const char *const names[] = { "INFO",    "CONNECT", "SUB",  "UNSUB", "MSG",
                                         "ACCOUNT", "PING",    "PONG", "OK",    "ERR" };
    note(&f->notes, "%s", names[op->kind]);
    if (op->text.len != 0) {
        note_slice(&f->notes, "text", op->text);
    }
    note_slice(&f->notes, "origin", op->origin);
    note_slice(&f->notes, "acc", op->account);
    note_slice(&f->notes, "subj", op->subject);
    note_slice(&f->notes, "reply", op->reply);
    note_slice(&f->notes, "queue", op->queue);
    if (op->weight != 0) {
        note(&f->notes, " weight=%" PRIu32, op->weight);
    }
    for (uint32_t i = 0; i < op->queue_count; i++) {
        note_slice(&f->notes, "q", op->queues[i]);
    }
    if (op->kind == RB_ROUTE_MSG) {
        note(&f->notes, " hdr=%" PRIu32, op->header_len);
        note_slice(&f->notes, "payload", op->payload);
    }
    if (op->buf != NULL) {
        assert_true(op->payload.ptr >= op->buf->data);
        assert_true(op->payload.ptr + op->payload.len <= op->buf->data + op->buf->cap);
    }
    note(&f->notes, "\n");
}

static void feed(struct fixture *f, struct rb_slice bytes)
{
    struct rb_route_op op;
    uint8_t *copy = malloc(bytes.len + (bytes.len == 0));
    if (bytes.len != 0) {
        memcpy(copy, bytes.ptr, bytes.len);
    }
    struct rb_slice input = rb_slice_of(copy, bytes.len);
    while (!f->failed) {
        memset(&op, 0xee, sizeof(op));
        enum rb_route_parse result = rb_route_parse_next(&f->parser, &input, &op);
        assert_true(input.ptr >= copy && input.ptr + input.len == copy + bytes.len);
        if (result == RB_ROUTE_PARSE_MORE) {
            assert_int_equal(input.len, 0);
            break;
        }
        if (result == RB_ROUTE_PARSE_FAIL) {
            note(&f->notes, "fail%s%s%s %.*s\n", f->parser.unknown_verb ? " verb" : "",
                 f->parser.not_connect ? " auth" : "", f->parser.line_too_long ? " line" : "",
                 (int)strcspn(f->parser.fail_text, ":"), f->parser.fail_text);
            f->failed = true;
            assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_FAIL);
            break;
        }
        note_op(f, &op);
    }
    free(copy);
}

/* Feeds `bytes` whole, cut at every place in two, and one by one; `set_up` before each, if there is one. */
static void check_cuts(struct fixture *f, struct rb_slice bytes, const char *text,
                       void (*set_up)(struct rb_route_parser *parser))
{
    for (size_t cut = 0; cut <= bytes.len; cut++) {
        end(f);
        begin(f);
        if (set_up != NULL) {
            set_up(&f->parser);
        }
        feed(f, rb_slice_of(bytes.ptr, cut));
        feed(f, rb_slice_of(bytes.ptr + cut, bytes.len - cut));
        assert_string_equal(f->notes.text, text);
    }
    end(f);
    begin(f);
    if (set_up != NULL) {
        set_up(&f->parser);
    }
    for (size_t at = 0; at < bytes.len; at++) {
        feed(f, rb_slice_of(bytes.ptr + at, 1));
    }
    assert_string_equal(f->notes.text, text);
}

struct script {
    const char *bytes, *text;
};

static void check_scripts(struct fixture *f, const struct script *scripts, size_t count,
                          void (*set_up)(struct rb_route_parser *parser))
{
    for (size_t i = 0; i < count; i++) {
        check_cuts(f, rb_slice_text(scripts[i].bytes), scripts[i].text, set_up);
    }
}

#define CHECK_SCRIPTS(f, scripts, set_up)                                                          \
    check_scripts(f, scripts, sizeof(scripts) / sizeof((scripts)[0]), set_up)

/* ---- the grammar ---- */

TEST(every_verb_is_read)
{
    static const struct script scripts[] = {
        { "PING\r\nPONG\r\n+OK\r\n", "PING\nPONG\nOK\n" },
        { "ping\npong \r\n+ok\n", "PING\nPONG\nOK\n" },
        { "INFO {\"a\":1} \r\nINFO{}\r\n", "INFO text={\\\"a\\\":1}\nINFO text={}\n" },
        { "CONNECT {}\r\n", "CONNECT text={}\n" },
        { "-ERR 'Stale Connection'\r\n-ERR x\r\n", "ERR text=Stale Connection\nERR text=x\n" },
        { "A+ acc\r\nA- acc\r\n", "ACCOUNT text=acc\nACCOUNT text=acc\n" },
        { "RS+ $G foo\r\n", "SUB acc=$G subj=foo\n" },
        { "rs+ $G\tfoo  q  3 \r\n", "SUB acc=$G subj=foo queue=q weight=3\n" },
        { "RS- $G foo\r\nRS- $G foo q\r\n",
          "UNSUB acc=$G subj=foo\nUNSUB acc=$G subj=foo queue=q\n" },
        { "LS+ hub $G foo\r\nLS+ _ $G foo q 2\r\n",
          "SUB origin=hub acc=$G subj=foo\nSUB origin=_ acc=$G subj=foo queue=q weight=2\n" },
        { "LS- hub $G foo q\r\n", "UNSUB origin=hub acc=$G subj=foo queue=q\n" },
        { "RMSG $G foo 2\r\nhi\r\n", "MSG acc=$G subj=foo hdr=0 payload=hi\n" },
        { "RMSG $G foo 0\r\n\r\n", "MSG acc=$G subj=foo hdr=0 payload=\n" },
        { "RMSG $G foo r 4\r\n\r\n\r\n\r\nPING\r\n",
          "MSG acc=$G subj=foo reply=r hdr=0 payload=\\r\\n\\r\\n\nPING\n" },
        { "RMSG $G foo + r a b 1\r\nx\r\n",
          "MSG acc=$G subj=foo reply=r q=a q=b hdr=0 payload=x\n" },
        { "RMSG $G foo + r 1\r\nx\r\n", "MSG acc=$G subj=foo reply=r hdr=0 payload=x\n" },
        { "RMSG $G foo | a 1\r\nx\r\n", "MSG acc=$G subj=foo q=a hdr=0 payload=x\n" },
        { "HMSG $G foo 1 2\r\nhx\r\n", "MSG acc=$G subj=foo hdr=1 payload=hx\n" },
        { "HMSG $G foo r 1 2\r\nhx\r\n", "MSG acc=$G subj=foo reply=r hdr=1 payload=hx\n" },
        { "HMSG $G foo | a b 1 2\r\nhx\r\n", "MSG acc=$G subj=foo q=a q=b hdr=1 payload=hx\n" },
        { "LMSG hub $G foo 0 2\r\nhx\r\n", "MSG origin=hub acc=$G subj=foo hdr=0 payload=hx\n" },
        { "LMSG hub $G foo + r q 1 2\r\nhx\r\n",
          "MSG origin=hub acc=$G subj=foo reply=r q=q hdr=1 payload=hx\n" },
        { "RMSG $G f\x01o 000000001\nx\r\n", "MSG acc=$G subj=f\\x01o hdr=0 payload=x\n" },
    };
    CHECK_SCRIPTS(*state, scripts, NULL);
}

/* A weight that is missing, malformed or below 1 counts as 1. */
TEST(odd_weights_count_as_one)
{
    static const struct script scripts[] = {
        { "RS+ $G foo q 0\r\n", "SUB acc=$G subj=foo queue=q weight=1\n" },
        { "RS+ $G foo q -5\r\n", "SUB acc=$G subj=foo queue=q weight=1\n" },
        { "RS+ $G foo q 9999999999\r\n", "SUB acc=$G subj=foo queue=q weight=1\n" },
        { "RS+ $G foo q\r\n", "SUB acc=$G subj=foo queue=q weight=1\n" },
        { "RS+ $G foo q \r\n", "SUB acc=$G subj=foo queue=q weight=1\n" },
    };
    CHECK_SCRIPTS(*state, scripts, NULL);
}

static void be_dedicated(struct rb_route_parser *parser)
{
    parser->dedicated = true;
}

static void be_leaf(struct rb_route_parser *parser)
{
    parser->leaf = parser->dedicated = true;
}

TEST(a_leaf_node_names_neither_account_nor_origin)
{
    static const struct script scripts[] = {
        { "LS+ foo\r\nLS+ foo q 2\r\nLS- foo q\r\n",
          "SUB subj=foo\nSUB subj=foo queue=q weight=2\nUNSUB subj=foo queue=q\n" },
        { "LMSG foo 1\r\nx\r\n", "MSG subj=foo hdr=0 payload=x\n" },
        { "LMSG foo r 1\r\nx\r\n", "MSG subj=foo reply=r hdr=0 payload=x\n" },
        { "LMSG foo | a b 1\r\nx\r\n", "MSG subj=foo q=a q=b hdr=0 payload=x\n" },
        { "HMSG foo + r q 1 1\r\nx\r\n", "MSG subj=foo reply=r q=q hdr=1 payload=x\n" },
    };
    CHECK_SCRIPTS(*state, scripts, be_leaf);
}

TEST(a_dedicated_connection_names_no_account)
{
    static const struct script scripts[] = {
        { "RS+ foo\r\nRS- foo q\r\n", "SUB subj=foo\nUNSUB subj=foo queue=q\n" },
        { "LS+ hub foo q 2\r\n", "SUB origin=hub subj=foo queue=q weight=2\n" },
        { "RMSG foo 1\r\nx\r\n", "MSG subj=foo hdr=0 payload=x\n" },
        { "RMSG foo r 1\r\nx\r\n", "MSG subj=foo reply=r hdr=0 payload=x\n" },
        { "HMSG foo + r q 1 1\r\nx\r\n", "MSG subj=foo reply=r q=q hdr=1 payload=x\n" },
        { "LMSG hub foo 0 1\r\nx\r\n", "MSG origin=hub subj=foo hdr=0 payload=x\n" },
        { "LMSG hub 0 1\r\nx\r\n", "fail processRoutedOriginClusterMsgArgs Parse Error\n" },
    };
    CHECK_SCRIPTS(*state, scripts, be_dedicated);
}

static void be_old(struct rb_route_parser *parser)
{
    parser->unsub_no_origin = true;
}

TEST(an_old_peer_names_no_origin_to_unsubscribe)
{
    static const struct script scripts[] = {
        { "LS+ hub $G foo\r\nLS- $G foo\r\n",
          "SUB origin=hub acc=$G subj=foo\nUNSUB acc=$G subj=foo\n" },
    };
    CHECK_SCRIPTS(*state, scripts, be_old);
}

/* ---- what is refused ---- */

TEST(bad_input_ends_the_connection)
{
    static const struct script scripts[] = {
        { "PING\r\nPUB foo 1\r\nx\r\n", "PING\nfail verb unknown operation\n" },
        { "RS+\r\n", "fail verb unknown operation\n" },
        { "RS+x foo\r\n", "fail verb unknown operation\n" },
        { "GET / HTTP/1.1\r\n", "fail verb unknown operation\n" },
        { "\r\n", "fail verb unknown operation\n" },
        { "CONNEXT {}\r\n", "fail verb unknown operation\n" },
        { "RS+ $G\r\n", "fail processRemoteSub Parse Error\n" },
        { "RS+ $G a b 1 c\r\n", "fail processRemoteSub Parse Error\n" },
        { "RS- $G\r\n", "fail processRemoteUnsub parse error\n" },
        { "RS- $G a b c\r\n", "fail processRemoteUnsub parse error\n" },
        { "RMSG $G 1\r\n", "fail processRoutedMsgArgs Parse Error\n" },
        { "RMSG $G a x\r\n", "fail processRoutedMsgArgs Bad or Missing Size\n" },
        { "RMSG $G a 1234567890\r\n", "fail processRoutedMsgArgs Bad or Missing Size\n" },
        { "RMSG $G a r q 1\r\n", "fail processRoutedMsgArgs Bad or Missing Reply Indicator\n" },
        { "RMSG $G a ++ r q 1\r\n", "fail processRoutedMsgArgs Bad or Missing Reply Indicator\n" },
        { "HMSG $G a 1\r\n", "fail processRoutedHeaderMsgArgs Parse Error\n" },
        { "HMSG $G a x 1\r\n", "fail processRoutedHeaderMsgArgs Bad or Missing Header Size\n" },
        { "HMSG $G a 2 1\r\n",
          "fail processRoutedHeaderMsgArgs Header Size larger then TotalSize\n" },
        { "RMSG $G a 1\r\nxyPING\r\n", "fail verb payload is not followed by CRLF\n" },
        { "RMSG $G a 1\r\nx\n\nPING\r\n", "fail verb payload is not followed by CRLF\n" },
        { "RMSG $G a 3\r\nx\r\nPING\r\n", "fail verb payload is not followed by CRLF\n" },
    };
    CHECK_SCRIPTS(*state, scripts, NULL);
}

static void be_small(struct rb_route_parser *parser)
{
    parser->max_line = 12;
    parser->max_payload = 3;
}

TEST(limits_are_kept_to_the_byte)
{
    static const struct script scripts[] = {
        { "RS+ $G 34567\r\nRS+ $G 34567\n", "SUB acc=$G subj=34567\nSUB acc=$G subj=34567\n" },
        { "RS+ $G 345678\r\n", "fail line maximum control line exceeded\n" },
        { "RS+ $G 345678", "fail line maximum control line exceeded\n" },
        { "RMSG $G a 3\r\nabc\r\n", "MSG acc=$G subj=a hdr=0 payload=abc\n" },
        { "RMSG $G a 4\r\n", "fail processRoutedMsgArgs Size above the largest payload\n" },
    };
    CHECK_SCRIPTS(*state, scripts, be_small);
}

static void be_strict(struct rb_route_parser *parser)
{
    parser->require_connect = true;
}

TEST(nothing_is_read_before_connect)
{
    static const struct script scripts[] = {
        { "CONNECT {}\r\n", "CONNECT text={}\n" },
        { "P", "fail auth first operation is not CONNECT\n" },
        { "INFO {}\r\n", "fail auth first operation is not CONNECT\n" },
        { "CX", "fail verb unknown operation\n" },
    };
    CHECK_SCRIPTS(*state, scripts, be_strict);
}

/* Neither a mistyped CONNECT nor one that is too long may bring its password to the log. */
TEST(passwords_stay_out_of_errors)
{
    struct fixture *f = *state;
    feed(f, RB_S("CONNEC {\"pass\":\"secret\"}\r\n"));
    assert_true(f->failed);
    assert_null(strstr(f->parser.fail_text, "secret"));
    end(f);
    begin(f);
    f->parser.max_line = 20;
    feed(f, RB_S("CONNECT {\"pass\":\"secret\"}\r\n"));
    assert_true(f->parser.line_too_long);
    assert_null(strstr(f->parser.fail_text, "secret"));
}

/* ---- memory ---- */

TEST(what_lies_whole_in_the_input_is_not_copied)
{
    struct fixture *f = *state;
    struct rb_route_op op;
    struct rb_slice input = RB_S("RMSG $G foo | a b 5\r\nhello\r\nRMSG $G foo 5\r\nhel");
    const uint8_t *begin_of_input = input.ptr;
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_OP);
    assert_ptr_equal(op.payload.ptr, begin_of_input + 21);
    assert_ptr_equal(op.queues[1].ptr, begin_of_input + 16);
    assert_null(op.buf);
    assert_int_equal(f->pool.used_count, 0);
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_MORE);
    input = RB_S("lo\r\n");
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_OP);
    assert_non_null(op.buf);
    rb_buf_hold(op.buf); /* the payload stays for whoever holds it */
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &(struct rb_route_op){ 0 }),
                     RB_ROUTE_PARSE_MORE);
    assert_true(rb_slice_equal(op.payload, RB_S("hello")));
    rb_buf_release(op.buf);
}

TEST(a_message_may_name_any_number_of_queue_groups)
{
    struct fixture *f = *state;
    char text[8192];
    for (int count = RB_ROUTE_QUEUES_MAX - 1; count < 1000; count += count > 270 ? 400 : 1) {
        int len = snprintf(text, sizeof(text), "RMSG $G foo + r");
        for (int i = 0; i < count; i++) {
            len += snprintf(text + len, sizeof(text) - (size_t)len, " q%d", i);
        }
        len += snprintf(text + len, sizeof(text) - (size_t)len, " 1\r\nx\r\n");
        for (int cut = 0; cut <= 2; cut++) {
            struct rb_route_op op;
            size_t at = cut == 0 ? (size_t)len : cut == 1 ? (size_t)len - 2 : 40;
            struct rb_slice input = rb_slice_of(text, at);
            if (at < (size_t)len) {
                assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_MORE);
                input = rb_slice_of(text + at, (size_t)len - at);
            }
            assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_OP);
            assert_int_equal(op.queue_count, count);
            char last[8];
            (void)snprintf(last, sizeof(last), "q%d", count - 1);
            assert_true(rb_slice_equal(op.queues[0], RB_S("q0")));
            assert_true(rb_slice_equal(op.queues[count - 1], rb_slice_text(last)));
        }
    }
}

TEST(memory_follows_what_came)
{
    struct fixture *f = *state;
    struct rb_route_op op;
    struct rb_slice input = RB_S("RMSG $G foo 60000000\r\nx");
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_MORE);
    assert_true(f->pool.used_bytes <= 2u << 20);
    static uint8_t piece[1 << 20];
    for (size_t left = 59999999; left > 0;) {
        input = rb_slice_of(piece, left < sizeof(piece) ? left : sizeof(piece));
        left -= input.len;
        assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_MORE);
        assert_true(f->pool.used_bytes <= 60000000 + 4096);
    }
    input = RB_S("\r\n");
    assert_int_equal(rb_route_parse_next(&f->parser, &input, &op), RB_ROUTE_PARSE_OP);
    assert_int_equal(op.payload.len, 60000000);
}

TEST(a_spent_budget_is_an_error)
{
    struct fixture *f = *state;
    f->budget.limit_bytes = 100;
    feed(f, RB_S("RMSG $G foo 5\r\nhel"));
    assert_string_equal(f->notes.text, "fail no memory for an operation\n");
}
