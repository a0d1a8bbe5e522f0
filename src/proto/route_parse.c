/* route_parse.c - operations of another server, line by line.
 *
 * 1. An operation that lies whole in the input is read where it is. Otherwise `hold` gets the line, then the payload; when both are
 *    there the line is read once more, from `hold`, so that no slice ever has to be moved.
 * 2. Which operations come out, and which error ends them, depends on the stream alone, not on where it is cut: a verb is judged by
 *    its letters, a line by its length first, a payload's end when both of its bytes are there.
 * 3. parse_whole_message() takes only messages that are well-formed and complete: all else goes the one other way.
 * 4. An announced payload costs at most HOLD_AHEAD bytes before it comes.
 */
#include "proto/route.h"

#include <stdio.h>

#include "ringbus/bounds.h"
#include "ringbus/check.h"

#include "base/ascii.h"
#include "base/number.h"
#include "proto/line.h"

#define ROUTE_ARGS_MAX (RB_ROUTE_QUEUES_MAX + 8)
#define HOLD_FIRST_BYTES 1024
#define HOLD_AHEAD (1u << 20)
#define ROUTE_SNIPPET_MAX 48

struct route_verb {
    char text[8];
    uint8_t len;
    enum rb_route_op_kind kind;
    bool blank;  /* must follow */
    bool origin; /* its first argument is one */
    uint8_t sizes;
    const char *parser; /* nats-server's name for who reads its arguments */
};

static const struct route_verb route_verbs[] = {
    { "RMSG", 4, RB_ROUTE_MSG, true, false, 1, "processRoutedMsgArgs" },
    { "HMSG", 4, RB_ROUTE_MSG, true, false, 2, "processRoutedHeaderMsgArgs" },
    { "FROM", 4, RB_ROUTE_FROM, true, false, 0, "FROM" },
    { "MARK", 4, RB_ROUTE_MARK, true, false, 0, "MARK" },
    { "HOLD", 4, RB_ROUTE_HOLD, true, false, 0, "HOLD" },
    { "RS+", 3, RB_ROUTE_SUB, true, false, 0, "processRemoteSub" },
    { "RS-", 3, RB_ROUTE_UNSUB, true, false, 0, "processRemoteUnsub" },
    { "LMSG", 4, RB_ROUTE_MSG, true, true, 2, "processRoutedOriginClusterMsgArgs" },
    { "LS+", 3, RB_ROUTE_SUB, true, true, 0, "processRemoteSub" },
    { "LS-", 3, RB_ROUTE_UNSUB, true, true, 0, "processRemoteUnsub" },
    { "PING", 4, RB_ROUTE_PING, false, false, 0, NULL },
    { "PONG", 4, RB_ROUTE_PONG, false, false, 0, NULL },
    { "INFO", 4, RB_ROUTE_INFO, false, false, 0, NULL },
    { "CONNECT", 7, RB_ROUTE_CONNECT, false, false, 0, NULL },
    { "-ERR", 4, RB_ROUTE_ERR, true, false, 0, NULL },
    { "+OK", 3, RB_ROUTE_OK, false, false, 0, NULL },
    { "A+", 2, RB_ROUTE_ACCOUNT, true, false, 0, NULL },
    { "A-", 2, RB_ROUTE_ACCOUNT, true, false, 0, NULL },
};

/* In the place of those with an origin. */
static const struct route_verb leaf_verbs[] = {
    { "LMSG", 4, RB_ROUTE_MSG, true, false, 1, "processLeafMsgArgs" },
    { "LS+", 3, RB_ROUTE_SUB, true, false, 0, "processLeafSub" },
    { "LS-", 3, RB_ROUTE_UNSUB, true, false, 0, "processLeafUnsub" },
};

void rb_route_parser_init(struct rb_route_parser *parser, struct rb_bufpool *pool)
{
    *parser = (struct rb_route_parser){
        .pool = pool,
        .max_line = RB_CONTROL_LINE_DEFAULT * RB_ROUTE_LINE_FACTOR,
        .max_payload = RB_ROUTE_PAYLOAD_DEFAULT,
    };
}

static void release(struct rb_buf **buf)
{
    if (*buf != NULL) {
        rb_buf_release(*buf);
        *buf = NULL;
    }
}

void rb_route_parser_deinit(struct rb_route_parser *parser)
{
    release(&parser->hold);
    release(&parser->more_args);
}

/* ---- failing ---- */

__attribute__((cold, noinline)) static enum rb_route_parse
fail_route(struct rb_route_parser *parser, const char *what, const char *detail,
           struct rb_slice snippet)
{
    uint8_t text[ROUTE_SNIPPET_MAX + 8];
    while (snippet.len > 0 && snippet.ptr[snippet.len - 1] <= ' ') {
        snippet.len--;
    }
    size_t len = rb_format_line(text, sizeof(text), snippet);
    snprintf(parser->fail_text, sizeof(parser->fail_text), "%s%s: '%.*s'", what, detail, (int)len,
             (const char *)text);
    parser->failed = true;
    return RB_ROUTE_PARSE_FAIL;
}

/* Shown up to the first blank, brace or quote: behind a mistyped CONNECT there are secrets. */
__attribute__((cold, noinline)) static enum rb_route_parse
fail_route_verb(struct rb_route_parser *parser, bool early, const uint8_t *at, const uint8_t *end)
{
    size_t len = 0;
    while (at + len < end && len < ROUTE_SNIPPET_MAX && memchr(" \t\r\n{\"", at[len], 6) == NULL) {
        len++;
    }
    parser->not_connect = early;
    parser->unknown_verb = !early;
    return fail_route(parser, early ? "first operation is not CONNECT" : "unknown operation", "",
                      rb_slice_of(at, len));
}

/* ---- verbs ---- */

/* The verb at `at`; NULL: none. *ret_cut: the bytes end before one can tell. */
static const struct route_verb *find_verb(const uint8_t *at, size_t left, bool *ret_cut)
{
    *ret_cut = false;
    for (size_t v = 0; v < sizeof(route_verbs) / sizeof(route_verbs[0]); v++) {
        const struct route_verb *verb = &route_verbs[v];
        size_t i = 0;
        while (i < verb->len && i < left && upper(at[i]) == (uint8_t)verb->text[i]) {
            i++;
        }
        if (i == left && (i < verb->len || verb->blank)) {
            *ret_cut = true;
            return NULL;
        }
        if (i == verb->len) {
            return !verb->blank || at[i] == ' ' || at[i] == '\t' ? verb : NULL;
        }
    }
    return NULL;
}

/* FAIL: the bytes begin no operation that may come; MORE: they do, or may. */
static inline enum rb_route_parse judge_verb(struct rb_route_parser *parser, const uint8_t *at,
                                             const uint8_t *end, const struct route_verb **ret_verb)
{
    size_t left = (size_t)(end - at);
    bool cut = false;
    bool early =
        parser->require_connect && upper(*at) != 'C' && !(parser->leaf && upper(*at) == 'I');
    const struct route_verb *verb = find_verb(at, left, &cut);
    if (verb != NULL && verb->origin && parser->leaf) {
        verb = &leaf_verbs[verb->kind == RB_ROUTE_MSG ? 0 : verb->kind == RB_ROUTE_SUB ? 1 : 2];
    }
    *ret_verb = verb;
    if (early || (*ret_verb == NULL && !cut)) {
        return fail_route_verb(parser, early, at, end);
    }
    return RB_ROUTE_PARSE_MORE;
}

/* ---- arguments ---- */

static inline bool is_blank(uint8_t c)
{
    return c == ' ' || c == '\t' || c == '\r';
}

/* Splits at blanks up to the LF, behind which *ret_next points (NULL: there is none). Keeps the first `cap` arguments, returns the
 * number of all. */
static inline uint32_t split(const uint8_t *at, const uint8_t *end, struct rb_slice *args,
                             uint32_t cap, const uint8_t **ret_next)
{
    uint32_t count = 0;
    for (;;) {
        while (at < end && is_blank(*at)) {
            at++;
        }
        if (at == end || *at == '\n') {
            *ret_next = at == end ? NULL : at + 1;
            return count;
        }
        const uint8_t *begin = at;
        for (;;) {
            at = rb_line_token_end(at, end);
            if (at == end || *at == ' ' || *at == '\n' || is_blank(*at)) {
                break;
            }
            at++; /* another control byte is text */
        }
        if (count < cap) {
            args[count].ptr = begin;
            args[count].len = (size_t)(at - begin);
        }
        count++;
    }
}

/* Field by field: compilers clear the whole with a string instruction, at the price of a parse. */
static inline void clear_route_op(struct rb_route_op *op, enum rb_route_op_kind kind)
{
    const struct rb_slice none = { NULL, 0 };
    op->kind = kind;
    op->text = none;
    op->origin = none;
    op->account = none;
    op->subject = none;
    op->reply = none;
    op->queue = none;
    op->weight = 0;
    op->queues = NULL;
    op->queue_count = 0;
    op->header_len = 0;
    op->payload = none;
    op->buf = NULL;
}

/* The arguments that a message and an interest begin with; returns their number. */
static inline uint32_t take_names(struct rb_route_op *op, const struct rb_slice *args, bool origin,
                                  bool account)
{
    uint32_t at = 0;
    if (origin) {
        op->origin = args[at++];
    }
    if (account) {
        op->account = args[at++];
    }
    op->subject = args[at++];
    return at;
}

/* Between the names and the sizes: nothing, a reply, "+ reply queues" or "| queues". */
static bool take_receivers(struct rb_route_op *op, const struct rb_slice *args, uint32_t count)
{
    if (count < 2) {
        op->reply = count == 1 ? args[0] : op->reply;
        return true;
    }
    if (args[0].len != 1 || (args[0].ptr[0] != '+' && args[0].ptr[0] != '|')) {
        return false;
    }
    uint32_t at = 1;
    if (args[0].ptr[0] == '+') {
        op->reply = args[at++];
    }
    op->queues = args + at;
    op->queue_count = count - at;
    return true;
}

static enum rb_route_parse take_msg(struct rb_route_parser *parser, const struct route_verb *verb,
                                    const struct rb_slice *args, uint32_t count,
                                    struct rb_slice line, struct rb_route_op *op)
{
    uint32_t names = 1u + verb->origin + !parser->dedicated;
    if (count < names + verb->sizes) {
        return fail_route(parser, verb->parser, " Parse Error", line);
    }
    (void)take_names(op, args, verb->origin, !parser->dedicated);
    if (!take_receivers(op, args + names, count - names - verb->sizes)) {
        return fail_route(parser, verb->parser, " Bad or Missing Reply Indicator", args[names]);
    }
    int64_t total = rb_line_size(args[count - 1]);
    int64_t header = verb->sizes == 2 ? rb_line_size(args[count - 2]) : 0;
    if (header < 0) {
        return fail_route(parser, verb->parser, " Bad or Missing Header Size", line);
    }
    if (total < 0) {
        return fail_route(parser, verb->parser, " Bad or Missing Size", line);
    }
    if (header > total) {
        return fail_route(parser, verb->parser, " Header Size larger then TotalSize", line);
    }
    if (total > parser->max_payload && parser->need_bytes == 0) {
        return fail_route(parser, verb->parser, " Size above the largest payload", line);
    }
    op->header_len = (uint32_t)header;
    op->payload.len = (size_t)total;
    return RB_ROUTE_PARSE_OP;
}

static enum rb_route_parse take_interest(struct rb_route_parser *parser,
                                         const struct route_verb *verb, const struct rb_slice *args,
                                         uint32_t count, struct rb_slice line,
                                         struct rb_route_op *op)
{
    bool sub = verb->kind == RB_ROUTE_SUB;
    bool origin = verb->origin && (sub || !parser->unsub_no_origin);
    uint32_t names = 1u + origin + !parser->dedicated;
    if (count < names || count > names + 1u + sub) {
        return fail_route(parser, verb->parser, sub ? " Parse Error" : " parse error", line);
    }
    (void)take_names(op, args, origin, !parser->dedicated);
    if (count > names) {
        /* a nats-server whose peer takes other permissions leaves the weight out */
        int64_t weight = sub && count > names + 1u ? rb_line_size(args[names + 1]) : 0;
        op->queue = args[names];
        op->weight = weight > 1 ? (uint32_t)weight : sub;
    }
    return RB_ROUTE_PARSE_OP;
}

static enum rb_route_parse take_feeder(struct rb_route_parser *parser,
                                       const struct route_verb *verb, const struct rb_slice *args,
                                       uint32_t count, struct rb_slice line, struct rb_route_op *op)
{
    const bool holds = verb->kind == RB_ROUTE_HOLD;
    uint64_t feeder, hold = RB_HOLD_NONE;
    if (count != 1u + holds || !rb_slice_decimal(args[0], 10, &feeder) || feeder > UINT32_MAX ||
        (holds && (!rb_slice_decimal(args[1], 1, &hold) || hold > RB_HOLD_STOP))) {
        return fail_route(parser, verb->parser, " Parse Error", line);
    }
    op->feeder = (uint32_t)feeder;
    op->hold = (enum rb_hold)hold;
    return RB_ROUTE_PARSE_OP;
}

/* ---- lines ---- */

static enum rb_route_parse fail_long(struct rb_route_parser *parser, const uint8_t *at,
                                     const uint8_t *end)
{
    size_t len = upper(*at) == 'C' ? 1 : ROUTE_SNIPPET_MAX; /* a CONNECT has secrets */
    size_t left = (size_t)(end - at);
    parser->line_too_long = true;
    return fail_route(parser, "maximum control line exceeded", "",
                      rb_slice_of(at, len < left ? len : left));
}

/* What came of a line perhaps ends with its CR or CRLF. */
static bool is_long(const struct rb_route_parser *parser, const uint8_t *at, const uint8_t *end)
{
    end -= end > at && end[-1] == '\n';
    end -= end > at && end[-1] == '\r';
    return (size_t)(end - at) > parser->max_line;
}

/* The rest of a line, without blanks around it and, for an error, without its quotes. */
static struct rb_slice rest_of(const uint8_t *at, const uint8_t *end, bool quoted)
{
    const struct rb_slice rest = rb_slice_trim(rb_slice_of(at, (size_t)(end - at)), rb_is_space);
    if (quoted && rest.len >= 2 && rest.ptr[0] == '\'' && rest.ptr[rest.len - 1] == '\'') {
        return rb_slice_of(rest.ptr + 1, rest.len - 2);
    }
    return rest;
}

/* More arguments than the parser has room for. */
__attribute__((cold, noinline)) static struct rb_slice *
split_many(struct rb_route_parser *parser, const uint8_t *at, const uint8_t *end, uint32_t count)
{
    const uint8_t *next;
    release(&parser->more_args);
    parser->more_args = rb_buf_acquire(parser->pool, count * (uint32_t)sizeof(struct rb_slice));
    if (parser->more_args == NULL) {
        return NULL;
    }
    struct rb_slice *args = (struct rb_slice *)(void *)parser->more_args->data;
    (void)split(at, end, args, count, &next);
    return args;
}

/* Reads the line that begins at `at`. OP: *op has all but the payload's place, the next line begins at *ret_next; MORE: no LF yet. */
static inline enum rb_route_parse take_line(struct rb_route_parser *parser, const uint8_t *at,
                                            const uint8_t *end, struct rb_route_op *op,
                                            const uint8_t **ret_next)
{
    const struct route_verb *verb;
    if (judge_verb(parser, at, end, &verb) == RB_ROUTE_PARSE_FAIL) {
        return RB_ROUTE_PARSE_FAIL;
    }
    if (verb == NULL) {
        return RB_ROUTE_PARSE_MORE;
    }
    const uint8_t *from = at + verb->len;
    struct rb_slice *args = parser->args;
    uint32_t count = 0;
    if (verb->parser != NULL) {
        count = split(from, end, args, ROUTE_ARGS_MAX, ret_next);
    } else {
        const uint8_t *lf = memchr(from, '\n', (size_t)(end - from));
        *ret_next = lf == NULL ? NULL : lf + 1;
    }
    if (*ret_next == NULL) {
        return RB_ROUTE_PARSE_MORE;
    }
    if (parser->need_bytes == 0 && is_long(parser, at, *ret_next)) {
        return fail_long(parser, at, *ret_next);
    }
    clear_route_op(op, verb->kind);
    if (verb->parser == NULL) {
        op->text = rest_of(from, *ret_next, verb->kind == RB_ROUTE_ERR);
        return RB_ROUTE_PARSE_OP;
    }
    if (count > ROUTE_ARGS_MAX) {
        args = split_many(parser, from, *ret_next, count);
        if (args == NULL) {
            return fail_route(parser, "no memory for the arguments", "",
                              rb_slice_of(at, verb->len));
        }
    }
    struct rb_slice line = rb_slice_of(from + 1, (size_t)(*ret_next - from - 1));
    return verb->kind == RB_ROUTE_MSG    ? take_msg(parser, verb, args, count, line, op)
           : verb->kind >= RB_ROUTE_FROM ? take_feeder(parser, verb, args, count, line, op)
                                         : take_interest(parser, verb, args, count, line, op);
}

/* ---- payloads and what is split ---- */

static enum rb_route_parse take_payload(struct rb_route_parser *parser, const uint8_t *at,
                                        struct rb_route_op *op)
{
    op->payload.ptr = at;
    at += op->payload.len;
    if (at[0] != '\r' || at[1] != '\n') {
        parser->unknown_verb = true;
        return fail_route(parser, "payload is not followed by CRLF", "", rb_slice_of(at, 2));
    }
    return RB_ROUTE_PARSE_OP;
}

/* Adds the first `len` bytes of *input to `hold`, which shall have room for `cap`. */
static bool keep(struct rb_route_parser *parser, struct rb_slice *input, size_t len, size_t cap)
{
    struct rb_buf *hold = parser->hold;
    size_t held = hold == NULL ? 0 : hold->len;
    if (hold == NULL || hold->cap < held + len) {
        struct rb_buf *grown = rb_buf_acquire(parser->pool, (uint32_t)cap);
        if (grown == NULL) {
            (void)fail_route(parser, "no memory for an operation", "", RB_S(""));
            return false;
        }
        if (hold != NULL) {
            memcpy(grown->data, hold->data, held);
            rb_buf_release(hold);
        }
        parser->hold = hold = grown;
    }
    memcpy(hold->data + held, input->ptr, len);
    hold->len = (uint32_t)(held + len);
    *input = rb_slice_of(input->ptr + len, input->len - len);
    return true;
}

/* Adds to the payload in `hold`; its operation when that is whole. */
static enum rb_route_parse keep_payload(struct rb_route_parser *parser, struct rb_slice *input,
                                        struct rb_route_op *op)
{
    size_t held = parser->hold == NULL ? 0 : parser->hold->len;
    size_t need = parser->need_bytes;
    size_t len = input->len < need - held ? input->len : need - held;
    size_t ahead = 4 * (held + len) > HOLD_AHEAD ? 4 * (held + len) : HOLD_AHEAD;
    if (!keep(parser, input, len, ahead < need ? ahead : need)) {
        return RB_ROUTE_PARSE_FAIL;
    }
    if (parser->hold->len < need) {
        return RB_ROUTE_PARSE_MORE;
    }
    const uint8_t *line = parser->hold->data;
    const uint8_t *next;
    enum rb_route_parse result = take_line(parser, line, line + parser->line_len, op, &next);
    if (result != RB_ROUTE_PARSE_OP) {
        return result; /* no memory for many queue groups */
    }
    op->buf = parser->hold;
    parser->need_bytes = 0;
    parser->given = true;
    return take_payload(parser, next, op);
}

/* Adds to the line in `hold`; when that is whole, goes on with its payload. */
static enum rb_route_parse keep_line(struct rb_route_parser *parser, struct rb_slice *input,
                                     struct rb_route_op *op)
{
    size_t held = parser->hold == NULL ? 0 : parser->hold->len;
    const uint8_t *lf = memchr(input->ptr, '\n', input->len);
    size_t len = lf == NULL ? input->len : (size_t)(lf + 1 - input->ptr);
    size_t room = parser->max_line + 3u > held ? parser->max_line + 3u - held : 1;
    len = len < room ? len : room; /* enough to see that it is too long */
    size_t cap = 2 * (held + len) > HOLD_FIRST_BYTES ? 2 * (held + len) : HOLD_FIRST_BYTES;
    if (!keep(parser, input, len, cap)) {
        return RB_ROUTE_PARSE_FAIL;
    }
    const uint8_t *line = parser->hold->data;
    const uint8_t *end = line + parser->hold->len;
    const uint8_t *next;
    const struct route_verb *verb;
    if (end[-1] != '\n') {
        enum rb_route_parse judged = judge_verb(parser, line, end, &verb);
        return judged == RB_ROUTE_PARSE_MORE && is_long(parser, line, end)
                   ? fail_long(parser, line, end)
                   : judged;
    }
    enum rb_route_parse result = take_line(parser, line, end, op, &next);
    if (result != RB_ROUTE_PARSE_OP) {
        return result;
    }
    if (op->kind == RB_ROUTE_MSG) {
        size_t size = op->payload.len + 2;
        if (input->len < size) {
            parser->line_len = parser->hold->len;
            parser->need_bytes = (uint32_t)(parser->line_len + size);
            return keep_payload(parser, input, op);
        }
        result = take_payload(parser, input->ptr, op);
        *input = rb_slice_of(input->ptr + size, input->len - size);
    }
    parser->given = true;
    return result;
}

/* ---- the short way ---- */

/* The sizes at the end of a line. */
static inline bool take_sizes(const uint8_t **at, const uint8_t *end, bool with_header,
                              uint32_t *ret_header, uint32_t *ret_total)
{
    const uint8_t *p = *at;
    if (with_header) {
        if (!rb_line_take_size(&p, end, ret_header) || *p != ' ') {
            return false;
        }
        p++;
    }
    if (!rb_line_take_size(&p, end, ret_total) || !rb_line_ends(*p)) {
        return false;
    }
    *at = p;
    return true;
}

/* An RMSG, HMSG or leaf node's LMSG with single spaces and nothing odd, all of it in *input. False, with nothing taken, for whatever else: the other way
 * decides. */
static inline bool parse_whole_message(struct rb_route_parser *parser, struct rb_slice *input,
                                       struct rb_route_op *op)
{
    const uint8_t *line = input->ptr;
    const uint8_t *end = line + input->len;
    if (input->len < 8 || (line[0] != (parser->leaf ? 'L' : 'R') && line[0] != 'H') ||
        memcmp(line + 1, "MSG ", 4) != 0) {
        return false;
    }
    struct rb_slice *args = parser->args;
    bool with_header = line[0] == 'H';
    uint32_t names = parser->dedicated ? 1 : 2;
    uint32_t count = 0;
    uint32_t header = 0;
    uint32_t total;
    const uint8_t *p = line + 5;
    while (count < names || !take_sizes(&p, end, with_header, &header, &total)) {
        const uint8_t *begin = p;
        p = rb_line_token_end(p, end);
        if (p == begin || p == end || *p != ' ' || count == ROUTE_ARGS_MAX) {
            return false;
        }
        args[count].ptr = begin;
        args[count].len = (size_t)(p - begin);
        count++;
        p++;
    }
    if ((size_t)(p - line) > parser->max_line) {
        return false;
    }
    p += *p == '\r';
    if (p == end || *p != '\n') {
        return false;
    }
    p++;
    if ((size_t)(end - p) < (size_t)total + 2 || total > parser->max_payload || header > total ||
        p[total] != '\r' || p[total + 1] != '\n') {
        return false;
    }
    clear_route_op(op, RB_ROUTE_MSG);
    (void)take_names(op, args, false, names == 2);
    if (!take_receivers(op, args + names, count - names)) {
        return false;
    }
    op->header_len = header;
    op->payload = rb_slice_of(p, total);
    p += total + 2;
    *input = rb_slice_of(p, (size_t)(end - p));
    return true;
}

enum rb_route_parse rb_route_parse_next(struct rb_route_parser *parser, struct rb_slice *input,
                                        struct rb_route_op *op)
{
    if (parser->failed) {
        return RB_ROUTE_PARSE_FAIL;
    }
    if (parser->given) {
        release(&parser->hold);
        parser->given = false;
    }
    release(&parser->more_args);
    if (input->len == 0) {
        return RB_ROUTE_PARSE_MORE;
    }
    if (parser->hold != NULL) {
        return parser->need_bytes != 0 ? keep_payload(parser, input, op)
                                       : keep_line(parser, input, op);
    }
    if (!parser->require_connect && parse_whole_message(parser, input, op)) {
        return RB_ROUTE_PARSE_OP;
    }
    const uint8_t *at = input->ptr;
    const uint8_t *end = at + input->len;
    const uint8_t *next;
    enum rb_route_parse result = take_line(parser, at, end, op, &next);
    if (result != RB_ROUTE_PARSE_OP) {
        return result == RB_ROUTE_PARSE_MORE ? keep_line(parser, input, op) : result;
    }
    if (op->kind == RB_ROUTE_MSG) {
        size_t size = op->payload.len + 2;
        if ((size_t)(end - next) < size) {
            parser->line_len = (uint32_t)(next - at);
            parser->need_bytes = (uint32_t)(parser->line_len + size);
            return keep_payload(parser, input, op);
        }
        result = take_payload(parser, next, op);
        next += size;
    }
    *input = rb_slice_of(next, (size_t)(end - next));
    return result;
}

struct rb_slice rb_route_parser_put_back(struct rb_route_parser *parser,
                                         const struct rb_route_op *op, struct rb_slice before,
                                         struct rb_slice after)
{
    rb_assert(op->kind == RB_ROUTE_MSG);
    if (!parser->given) {
        return before;
    }
    parser->given = false;
    if (op->buf != NULL) { /* its last byte has come with this input */
        parser->need_bytes = parser->hold->len--;
        return rb_slice_of(after.ptr - 1, after.len + 1);
    }
    parser->line_len = parser->hold->len;
    parser->need_bytes = (uint32_t)(parser->line_len + op->payload.len + 2);
    return rb_slice_of(op->payload.ptr, op->payload.len + 2 + after.len);
}
