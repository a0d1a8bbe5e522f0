/* test_route_encode.c - the lines of routes: their bytes, and that the parser reads them as they were meant. */
#include "ringbus/buf.h"
#include "ringbus/mem.h"
#include "proto/route.h"
#include "test.h"

static const struct rb_slice none;

static void expect(const uint8_t *line, size_t len, const char *text)
{
    assert_int_equal(len, strlen(text));
    assert_memory_equal(line, text, len);
}

TEST(interest_has_the_bytes_of_nats_server)
{
    (void)state;
    uint8_t out[256];
    struct rb_slice acc = RB_S("$G");
    struct rb_slice subject = RB_S("orders.*");
    expect(out, rb_route_put_interest(out, acc, subject, none, 1), "RS+ $G orders.*\r\n");
    expect(out, rb_route_put_interest(out, acc, subject, none, 0), "RS- $G orders.*\r\n");
    expect(out, rb_route_put_interest(out, acc, subject, RB_S("q"), 120),
           "RS+ $G orders.* q 120\r\n");
    expect(out, rb_route_put_interest(out, acc, subject, RB_S("q"), 0), "RS- $G orders.* q\r\n");
    expect(out, rb_route_put_interest(out, none, subject, RB_S("q"), 1), "RS+ orders.* q 1\r\n");
    expect(out, rb_route_put_interest(out, none, subject, none, 0), "RS- orders.*\r\n");
    expect(out, rb_route_put_leaf_interest(out, none, none, subject, RB_S("q"), 2),
           "LS+ orders.* q 2\r\n");
    expect(out, rb_route_put_leaf_interest(out, RB_S("edge"), acc, subject, none, 0),
           "LS- edge $G orders.*\r\n");
}

TEST(messages_have_the_bytes_of_nats_server)
{
    (void)state;
    uint8_t out[256];
    struct rb_slice acc = RB_S("$G");
    struct rb_slice to = RB_S("foo");
    struct rb_slice reply = RB_S("_INBOX.1");
    const struct rb_slice queues[] = { RB_S("a"), RB_S("b") };
    expect(out, rb_route_put_msg(out, acc, to, none, NULL, 0, 0, 5), "RMSG $G foo 5\r\n");
    expect(out, rb_route_put_msg(out, acc, to, reply, NULL, 0, 0, 0), "RMSG $G foo _INBOX.1 0\r\n");
    expect(out, rb_route_put_msg(out, acc, to, reply, queues, 2, 0, 5),
           "RMSG $G foo + _INBOX.1 a b 5\r\n");
    expect(out, rb_route_put_msg(out, acc, to, none, queues, 1, 0, 5), "RMSG $G foo | a 5\r\n");
    expect(out, rb_route_put_msg(out, acc, to, none, NULL, 0, 12, 17), "HMSG $G foo 12 17\r\n");
    expect(out, rb_route_put_msg(out, none, to, reply, queues, 2, 12, 17),
           "HMSG foo + _INBOX.1 a b 12 17\r\n");
    expect(out, rb_route_put_leaf_msg(out, RB_S("edge"), acc, to, reply, queues, 1, 0, 5),
           "LMSG edge $G foo + _INBOX.1 a 0 5\r\n");
}

struct message {
    struct rb_slice account, reply;
    uint32_t queue_count, header_len;
};

static void check_message(struct rb_route_parser *parser, const struct message *message)
{
    const struct rb_slice queues[] = { RB_S("workers"), RB_S("12"), RB_S("+") };
    const struct rb_slice subject = RB_S("a.b.c");
    uint8_t out[128 + RB_ROUTE_LINE_EXTRA];
    size_t len = rb_route_put_msg(out, message->account, subject, message->reply, queues,
                                  message->queue_count, message->header_len, 9);
    memcpy(out + len, "123456789\r\n", 11);
    struct rb_slice input = rb_slice_of(out, len + 11);
    struct rb_route_op op;
    parser->dedicated = message->account.len == 0;
    assert_int_equal(rb_route_parse_next(parser, &input, &op), RB_ROUTE_PARSE_OP);
    assert_int_equal(op.kind, RB_ROUTE_MSG);
    assert_true(rb_slice_equal(op.account, message->account));
    assert_true(rb_slice_equal(op.subject, subject));
    assert_true(rb_slice_equal(op.reply, message->reply));
    assert_int_equal(op.queue_count, message->queue_count);
    for (uint32_t i = 0; i < op.queue_count; i++) {
        assert_true(rb_slice_equal(op.queues[i], queues[i]));
    }
    assert_int_equal(op.header_len, message->header_len);
    assert_true(rb_slice_equal(op.payload, RB_S("123456789")));
    assert_int_equal(input.len, 0);
}

TEST(the_parser_reads_every_form)
{
    (void)state;
    struct rb_budget budget = { 0 };
    struct rb_bufpool pool;
    struct rb_route_parser parser;
    rb_bufpool_init(&pool, &budget);
    rb_route_parser_init(&parser, &pool);
    for (uint32_t form = 0; form < 64; form++) {
        struct message message = { .queue_count = form & 3, .header_len = form & 4 ? 3 : 0 };
        message.account = form & 8 ? RB_S("ACC") : none;
        message.reply = form & 16 ? RB_S("+") : form & 32 ? RB_S("_INBOX.x.77") : none;
        check_message(&parser, &message);
    }
    rb_route_parser_deinit(&parser);
    rb_bufpool_deinit(&pool);
}
