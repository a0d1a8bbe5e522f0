/* fuzz_route.c - bytes of another server, cut anywhere, give the same operations as the whole; INFO and CONNECT that are read can be
 * written and read again.
 *
 * The first byte of the input sets the switches, the second seeds the cuts; the rest is the stream.
 */
#include <stdlib.h>

#include "proto/route.h"
#include "ringbus/buf.h"
#include "ringbus/check.h"
#include "ringbus/mem.h"
#include "proto/connect.h"

#include "pieces.h"

#define LINE_MAX 4096
#define PAYLOAD_MAX 20000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

/* What one run saw. */
struct seen {
    uint64_t ops, hash;
    bool failed, unknown_verb, not_connect, line_too_long;
};

static void mix_text(struct seen *seen, struct rb_slice text)
{
    mix(&seen->hash, text.len);
    mix(&seen->hash, rb_slice_hash(text));
}

static void see_op(struct seen *seen, const struct rb_route_op *op)
{
    const struct rb_slice slices[] = { op->text,  op->origin, op->account, op->subject,
                                       op->reply, op->queue,  op->payload };
    seen->ops++;
    mix(&seen->hash, op->kind);
    mix(&seen->hash, (uint64_t)op->weight << 32 | op->header_len);
    if (op->kind >= RB_ROUTE_FROM) {
        rb_assert(op->hold <= RB_HOLD_STOP);
        mix(&seen->hash, (uint64_t)op->feeder << 32 | op->hold);
    }
    for (size_t i = 0; i < sizeof(slices) / sizeof(slices[0]); i++) {
        mix_text(seen, slices[i]);
    }
    for (uint32_t i = 0; i < op->queue_count; i++) {
        rb_assert(op->queues[i].len > 0);
        mix_text(seen, op->queues[i]);
    }
    bool names = op->kind == RB_ROUTE_MSG || op->kind == RB_ROUTE_SUB || op->kind == RB_ROUTE_UNSUB;
    rb_assert(names == (op->subject.len > 0));
    rb_assert(op->header_len <= op->payload.len);
    rb_assert((op->kind == RB_ROUTE_SUB && op->queue.len > 0) == (op->weight > 0));
}

static void read_info(struct rb_slice json)
{
    struct rb_info info, same;
    struct rb_arena *doc, *same_doc;
    doc = rb_info_parse(json, &info);
    if (doc == NULL) {
        return;
    }
    size_t cap = 6 * json.len + 1024;
    uint8_t *out = malloc(cap);
    rb_assert(out != NULL);
    size_t len = rb_info_format(out, cap, &info);
    rb_assert(len > 8);
    struct rb_slice again = rb_slice_of(out + 5, len - 8);
    same_doc = rb_info_parse(again, &same);
    rb_assert(same_doc != NULL);
    rb_assert(rb_slice_equal(info.server_name, same.server_name) && info.port == same.port);
    rb_assert(info.import.deny.count == same.import.deny.count);
    rb_assert(rb_slice_equal(info.gateway, same.gateway) && info.gateway_cmd == same.gateway_cmd);
    rb_assert(info.gateway_urls.count == same.gateway_urls.count);
    rb_arena_destroy(same_doc);
    rb_arena_destroy(doc);
    free(out);
}

static void read_connect(struct rb_slice json)
{
    struct rb_route_connect connect, same;
    struct rb_arena *doc, *same_doc;
    doc = rb_route_connect_parse(json, &connect);
    if (doc == NULL) {
        return;
    }
    size_t cap = 6 * json.len + 1024;
    uint8_t *out = malloc(cap);
    rb_assert(out != NULL);
    size_t len = rb_route_connect_format(out, cap, &connect);
    rb_assert(len > 10);
    same_doc = rb_route_connect_parse(rb_slice_of(out + 8, len - 10), &same);
    rb_assert(same_doc != NULL);
    rb_assert(rb_slice_equal(connect.pass, same.pass));
    rb_arena_destroy(same_doc);
    rb_arena_destroy(doc);
    free(out);
}

static void read_leaf_connect(struct rb_slice json)
{
    struct rb_leaf_connect connect, same;
    struct rb_arena *doc = rb_leaf_connect_parse(json, &connect);
    if (doc == NULL) {
        return;
    }
    size_t cap = 6 * json.len + 1024;
    uint8_t *out = malloc(cap);
    rb_assert(out != NULL);
    size_t len = rb_leaf_connect_format(out, cap, &connect);
    rb_assert(len > 10);
    struct rb_arena *same_doc = rb_leaf_connect_parse(rb_slice_of(out + 8, len - 10), &same);
    rb_assert(same_doc != NULL && rb_slice_equal(connect.login.pass, same.login.pass));
    rb_assert(connect.deny_pub.count == same.deny_pub.count);
    rb_arena_destroy(same_doc);
    rb_arena_destroy(doc);
    free(out);
}

/* One receive: a block of its own size, so that a read beyond it is found. False after a failure. */
static bool feed(struct rb_route_parser *parser, struct seen *seen, const uint8_t *data,
                 size_t size)
{
    struct rb_route_op op;
    uint8_t *copy = malloc(size);
    rb_assert(copy != NULL);
    memcpy(copy, data, size);
    struct rb_slice input = rb_slice_of(copy, size);
    enum rb_route_parse result;
    while ((result = rb_route_parse_next(parser, &input, &op)) == RB_ROUTE_PARSE_OP) {
        rb_assert(input.ptr + input.len == copy + size);
        see_op(seen, &op);
        if (op.kind == RB_ROUTE_INFO) {
            read_info(op.text);
        } else if (op.kind == RB_ROUTE_CONNECT) {
            read_connect(op.text);
            read_leaf_connect(op.text);
            parser->require_connect = false;
        }
    }
    rb_assert(result == RB_ROUTE_PARSE_FAIL || input.len == 0);
    free(copy);
    return result == RB_ROUTE_PARSE_MORE;
}

static struct seen run(const uint8_t *data, size_t size, uint8_t switches, uint32_t cuts)
{
    struct rb_budget budget = { 0 };
    struct rb_bufpool pool;
    struct rb_route_parser parser;
    struct seen seen = { 0 };
    rb_bufpool_init(&pool, &budget);
    rb_route_parser_init(&parser, &pool);
    parser.max_line = (switches & 8) != 0 ? 64 : LINE_MAX;
    parser.max_payload = PAYLOAD_MAX;
    parser.leaf = (switches & 16) != 0;
    parser.dedicated = parser.leaf || (switches & 1) != 0;
    parser.require_connect = (switches & 2) != 0;
    parser.unsub_no_origin = (switches & 4) != 0;
    bool more = true;
    for (size_t at = 0; more && at < size;) {
        size_t piece = next_piece(&cuts, size - at);
        more = feed(&parser, &seen, data + at, piece);
        at += piece;
        rb_assert(pool.used_count <= 2);
    }
    seen.failed = parser.failed;
    seen.unknown_verb = parser.unknown_verb;
    seen.not_connect = parser.not_connect;
    seen.line_too_long = parser.line_too_long;
    rb_assert(more != parser.failed && more == (parser.fail_text[0] == 0));
    rb_route_parser_deinit(&parser);
    rb_assert(pool.used_count == 0);
    rb_bufpool_deinit(&pool);
    return seen;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size < 3) {
        return 0;
    }
    struct seen whole = run(data + 2, size - 2, data[0], 0);
    struct seen cut = run(data + 2, size - 2, data[0], 1 + (uint32_t)data[1] * 2654435761u);
    rb_assert(whole.ops == cut.ops && whole.hash == cut.hash && whole.failed == cut.failed);
    rb_assert(whole.unknown_verb == cut.unknown_verb && whole.not_connect == cut.not_connect &&
              whole.line_too_long == cut.line_too_long);
    return 0;
}
