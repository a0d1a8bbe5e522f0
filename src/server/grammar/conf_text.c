/* conf_text.c - text values: bare and quoted words, escapes, blocks; and the end of a word. */
#include "server/grammar/conf_inside.h"

#include "base/ascii.h"
#include "server/grammar/conf.h"
#include "server/grammar/conf_chars.h"

/** Reads an escape at a backslash. */
static bool parse_escape(struct rb_conf_parser *p, uint8_t *ret_byte)
{
    char shown[RB_CHAR_SHOWN_MAX];
    rb_conf_advance(p);
    int byte = rb_conf_peek(p);
    switch (byte) {
    case 't':
        *ret_byte = '\t';
        break;
    case 'n':
        *ret_byte = '\n';
        break;
    case 'r':
        *ret_byte = '\r';
        break;
    case '"':
    case '\\':
        *ret_byte = (uint8_t)byte;
        break;
    case 'x': {
        int high = rb_hex_value(rb_conf_peek_after(p));
        int low = p->at + 2 < p->len ? rb_hex_value(p->text[p->at + 2]) : -1;
        if (high < 0 || low < 0) {
            size_t left = p->len - p->at - 1;
            return rb_conf_fail_parse(
                p, "Expected two hexadecimal digits after '\\x', but got '%.*s'",
                (int)(left < 2 ? left : 2), (const char *)p->text + p->at + 1);
        }
        *ret_byte = (uint8_t)(high << 4 | low);
        p->at += 2;
        break;
    }
    default:
        return rb_conf_fail_parse(
            p,
            "Invalid escape character '%s'. Only the following escape characters are "
            "allowed: \\xXX, \\t, \\n, \\r, \\\", \\\\.",
            rb_conf_show(p, shown));
    }
    rb_conf_advance(p);
    return true;
}

static bool ends_bare_text(int byte)
{
    return byte == RB_CONF_AT_END || byte == 0 || rb_conf_is_blank(byte) ||
           rb_conf_is_newline(byte) || byte == ',' || byte == ';' || byte == ']' || byte == '}' ||
           byte == '\'';
}

bool rb_conf_ends_word(const struct rb_conf_parser *p, size_t offset, bool is_key)
{
    int byte = offset < p->len ? p->text[offset] : RB_CONF_AT_END;
    if (byte < 0x80) {
        return is_key
                   ? byte == RB_CONF_AT_END || rb_conf_is_space(byte) || byte == ':' || byte == '='
                   : ends_bare_text(byte);
    }
    enum rb_char_kind kind = rb_conf_wide_at(p, offset).kind;
    return kind == RB_CHAR_BLANK || kind == RB_CHAR_LINE;
}

bool rb_conf_take_wide(struct rb_conf_parser *p, size_t *offset, bool is_key, bool *ret_ended)
{
    struct rb_char c = rb_conf_wide_at(p, *offset);
    size_t after = *offset + c.len;
    *ret_ended = false;
    if (c.kind == RB_CHAR_BROKEN && !rb_conf_warn_broken(p, *offset)) {
        return false;
    }
    if (rb_conf_is_unseen(c.kind)) {
        size_t next = after;
        while (rb_conf_is_unseen(rb_conf_wide_at(p, next).kind)) {
            next += rb_conf_wide_at(p, next).len;
        }
        *ret_ended = rb_conf_ends_word(p, next, is_key);
        bool joins = c.kind == RB_CHAR_JOINER && next == after &&
                     rb_conf_wide_at(p, after).len > 0 && *offset > 0 &&
                     p->text[*offset - 1] > 0x7f;
        if (!*ret_ended && !joins && !p->warned_unseen) {
            p->warned_unseen = true;
            if (!rb_conf_warn_about(p, *offset,
                                    "%s is inside a word; remove it or put the text in quotes")) {
                return false;
            }
        }
    }
    *offset = *ret_ended ? *offset : after;
    return true;
}

/** Finds the end of the text that begins at `at`: its closing quote, or the end of a bare text. */
static bool escaped_end(struct rb_conf_parser *p, bool quoted, size_t *ret_end, bool *ret_escaped)
{
    size_t end = p->at;
    bool ended = false;
    *ret_escaped = false;
    while (end < p->len && !ended &&
           (quoted ? p->text[end] != '"' : !rb_conf_ends_word(p, end, false))) {
        if (p->text[end] > 0x7f && !quoted) {
            if (!rb_conf_take_wide(p, &end, false, &ended)) {
                return false;
            }
            continue;
        }
        bool is_escape = p->text[end] == '\\';
        *ret_escaped = *ret_escaped || is_escape;
        end += is_escape && end + 1 < p->len ? 2 : 1;
    }
    *ret_end = end;
    return true;
}

/** Reads up to `end`, resolving escapes on the way. */
static bool resolve_escapes(struct rb_conf_parser *p, size_t end, bool escaped,
                            struct rb_slice *ret_text)
{
    size_t begin = p->at, out_len = 0;
    uint8_t *out = escaped ? rb_conf_take(p->load, end - begin) : NULL;
    if (escaped && out == NULL) {
        return false;
    }
    while (p->at < end) {
        if (rb_conf_peek(p) == '\\') {
            if (!parse_escape(p, &out[out_len])) {
                return false;
            }
        } else {
            if (out != NULL) {
                out[out_len] = (uint8_t)rb_conf_peek(p);
            }
            rb_conf_advance(p);
        }
        out_len++;
    }
    *ret_text = out == NULL ? rb_conf_slice_from(p, begin) : rb_slice_of(out, out_len);
    return true;
}

bool rb_conf_scan_escaped(struct rb_conf_parser *p, bool quoted, struct rb_slice *ret_text,
                          bool *ret_escaped)
{
    size_t end;
    return escaped_end(p, quoted, &end, ret_escaped) &&
           resolve_escapes(p, end, *ret_escaped, ret_text);
}

/**
 * Checks a quoted text, which begins at `begin`: warns of bytes that are no UTF-8, and notes a
 * typographic quote at the end of its first line, which an error that follows can name as the
 * intended end.
 * False: no memory.
 */
static bool check_quoted(struct rb_conf_parser *p, size_t begin)
{
    /* A text of one line is closed correctly. */
    bool first_line = p->at > begin && memchr(p->text + begin, '\n', p->at - begin) != NULL;
    for (size_t at = begin; at < p->at;) {
        struct rb_char c = rb_char_at(p->text + at, p->at - at);
        if (c.kind == RB_CHAR_BROKEN && !rb_conf_warn_broken(p, at)) {
            return false;
        }
        at += c.len;
        bool is_quote = c.kind == RB_CHAR_DOUBLE_QUOTE || c.kind == RB_CHAR_SINGLE_QUOTE;
        if (first_line && is_quote && at < p->at && strchr(" \t,;}]\r\n", p->text[at]) != NULL) {
            p->end_quote = c;
            p->end_quote_line = p->line;
            for (size_t i = at; i < p->at; i++) {
                p->end_quote_line -= p->text[i] == '\n';
            }
        }
        first_line = first_line && c.code != '\n' && p->end_quote.len == 0;
    }
    return true;
}

static bool is_bool(struct rb_slice text, bool *ret_value)
{
    static const char *const yes[] = { "true", "yes", "on" }, *const no[] = { "false", "no",
                                                                              "off" };
    for (size_t i = 0; i < 3; i++) {
        if (rb_slice_equal_fold(text, rb_slice_text(yes[i])) ||
            rb_slice_equal_fold(text, rb_slice_text(no[i]))) {
            *ret_value = rb_slice_equal_fold(text, rb_slice_text(yes[i]));
            return true;
        }
    }
    return false;
}

const struct rb_conf_value *rb_conf_parse_double_quoted(struct rb_conf_parser *p)
{
    struct rb_slice text;
    bool escaped;
    rb_conf_advance(p);
    size_t begin = p->at;
    if (!rb_conf_scan_escaped(p, true, &text, &escaped) || !check_quoted(p, begin)) {
        return NULL;
    }
    if (rb_conf_peek(p) == RB_CONF_AT_END) {
        rb_conf_fail_parse(p, "Unexpected EOF.");
        return NULL;
    }
    rb_conf_advance(p);
    return rb_conf_new_text(p->load, text);
}

bool rb_conf_scan_raw_quoted(struct rb_conf_parser *p, struct rb_slice *ret_text, const char *what)
{
    int quote = rb_conf_peek(p);
    rb_conf_advance(p);
    size_t begin = p->at;
    while (rb_conf_peek(p) != quote && rb_conf_peek(p) != RB_CONF_AT_END) {
        rb_conf_advance(p);
    }
    if (!check_quoted(p, begin)) {
        return false;
    }
    if (rb_conf_peek(p) == RB_CONF_AT_END) {
        return rb_conf_fail_parse(p, "%s", what);
    }
    *ret_text = rb_conf_slice_from(p, begin);
    rb_conf_advance(p);
    return true;
}

bool rb_conf_scan_typographic(struct rb_conf_parser *p, bool is_key, struct rb_slice *ret_text)
{
    char shown[RB_CHAR_SHOWN_MAX];
    struct rb_char open = rb_conf_wide_at(p, p->at);
    size_t begin = p->at + open.len, end = begin;
    bool escaped = false;
    for (;; end++) {
        struct rb_char c = rb_conf_wide_at(p, end);
        int byte = end < p->len ? p->text[end] : RB_CONF_AT_END;
        if (open.kind == RB_CHAR_OTHER_QUOTE || byte == RB_CONF_AT_END ||
            rb_conf_is_newline(byte) || c.kind == RB_CHAR_BROKEN) {
            return rb_conf_fail_parse(p, "'%s' does not quote a text here; write \" or '",
                                      rb_conf_show(p, shown));
        }
        if (c.kind == open.kind &&
            (c.kind == RB_CHAR_DOUBLE_QUOTE || rb_conf_ends_word(p, end + c.len, is_key))) {
            break;
        }
        escaped = escaped || byte == '\\';
        end += c.len > 0 ? c.len - 1 : 0;
    }
    escaped = escaped && open.kind == RB_CHAR_DOUBLE_QUOTE && !is_key;
    p->at = begin;
    if (escaped && !resolve_escapes(p, end, true, ret_text)) {
        return false;
    }
    *ret_text = escaped ? *ret_text : rb_slice_of(p->text + begin, end - begin);
    p->at = end + rb_conf_wide_at(p, end).len;
    return true;
}

const struct rb_conf_value *rb_conf_parse_single_quoted(struct rb_conf_parser *p)
{
    struct rb_slice text = { NULL, 0 };
    return rb_conf_scan_raw_quoted(p, &text, "Unexpected EOF.") ? rb_conf_new_text(p->load, text)
                                                                : NULL;
}

const struct rb_conf_value *rb_conf_parse_typographic(struct rb_conf_parser *p)
{
    struct rb_slice text = { NULL, 0 };
    return rb_conf_scan_typographic(p, false, &text) ? rb_conf_new_text(p->load, text) : NULL;
}

const struct rb_conf_value *rb_conf_parse_block(struct rb_conf_parser *p)
{
    rb_conf_advance(p);
    size_t begin = p->at;
    for (; rb_conf_peek(p) != RB_CONF_AT_END; rb_conf_advance(p)) {
        if (rb_conf_peek(p) != ')' || p->at == begin || !rb_conf_is_newline(p->text[p->at - 1])) {
            continue;
        }
        int after = rb_conf_peek_after(p);
        if (rb_conf_is_newline(after) || after == RB_CONF_AT_END) {
            struct rb_slice text = rb_conf_slice_from(p, begin);
            if (!check_quoted(p, begin)) {
                return NULL;
            }
            p->end_quote = (struct rb_char){ 0 }; /* texts of many lines should be blocks */
            rb_conf_advance(p);
            return rb_conf_new_text(p->load, text);
        }
    }
    rb_conf_fail_parse(p, "Unexpected EOF processing block.");
    return NULL;
}

const struct rb_conf_value *rb_conf_parse_bare(struct rb_conf_parser *p,
                                               const struct rb_conf_scope *scope)
{
    struct rb_slice text;
    bool escaped, truth;
    if (!rb_conf_scan_escaped(p, false, &text, &escaped)) {
        return NULL;
    }
    if (rb_conf_peek(p) == '\'') {
        rb_conf_advance(p);
    }
    if (escaped) {
        return rb_conf_new_text(p->load, text);
    }
    if (is_bool(text, &truth)) {
        struct rb_conf_value *value = rb_conf_new_value(p->load, RB_CONF_BOOL);
        if (value != NULL) {
            value->boolean = truth;
        }
        return value;
    }
    if (text.len > 0 && text.ptr[0] == '$' && !rb_slice_starts(text, RB_S("$2a$"))) {
        return rb_conf_resolve_variable(p, scope, rb_slice_of(text.ptr + 1, text.len - 1));
    }
    return rb_conf_new_text(p->load, text);
}
