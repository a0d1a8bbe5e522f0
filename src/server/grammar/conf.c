/* conf.c - the grammar of a configuration: keys, maps, arrays and whole texts.
 *
 * 1. Nothing here depends on which options exist; src/server/config/config.c gives the values their
 *    meaning.
 * 2. Recursion is bounded: by RB_CONF_DEPTH_MAX inside a text, by RB_CONF_INCLUDE_DEPTH_MAX across
 *    files and variables. A value taken from a variable is shared, not copied; its size and height
 *    count wherever it is used, so no chain of variables makes a tree that is larger than
 *    RB_CONF_VALUES_MAX when walked.
 * 3. The first error ends everything. Its text is nats-server's, followed by "(path:line:column)".
 * 4. Where nats-server's grammar silently drops or changes something (a key without value before
 *    "}", a lone "/", a suffix like "1kbb", a zero byte, an integer that overflows through its
 *    suffix, a "{" around the whole file that is never closed), this parser reports an error or
 *    keeps a text.
 * 5. Outside of quotes, blanks and line ends beyond ASCII are blanks and line ends everywhere,
 *    characters without width count as blanks beside a word, and typographic quotes are quotes.
 *    nats-server makes them part of the value in most places.
 * 6. Bytes that are no UTF-8, and characters without width inside a word, stay in the text and give
 *    a warning: the first of each kind in a file. Earlier releases took such files, and nats-server
 *    does.
 *
 *   document:  { key [= or :] value (newline , ; } end)  |  include name  |  "{"  |  "}" }
 *   value:     "text" 'text' (block) [array] {map} number date bool $variable or bare text
 */
#include "server/grammar/conf.h"

#include <stdio.h>

#include "ringbus/check.h"
#include "server/grammar/conf_chars.h"
#include "server/grammar/conf_inside.h"

/* ------------------------------------------------------------------ keys */

struct conf_key {
    struct rb_slice text;
    uint32_t line, column;
    bool is_include;
};

/** At the first byte of a key. `in_map` chooses the words of the errors. */
static bool parse_key(struct rb_conf_parser *p, bool in_map, struct conf_key *ret_key)
{
    int first = rb_conf_peek(p);
    if (first == ':' || first == '=') {
        return rb_conf_fail_parse(p, "Unexpected key separator '%c'%s", first, in_map ? "." : "");
    }
    if (first == '/') {
        return rb_conf_fail_parse(p,
                                  "A key cannot begin with '/'; a comment begins with '//' or '#'");
    }
    if (first == ']' && in_map) {
        return rb_conf_fail_parse(p, "Unexpected array end ']' processing map.");
    }
    struct rb_char wide = rb_conf_wide_at(p, p->at);
    if (wide.kind >= RB_CHAR_DOUBLE_QUOTE) {
        ret_key->line = p->line;
        ret_key->column = (uint32_t)(p->at + wide.len - p->line_start);
        ret_key->is_include = false;
        return rb_conf_scan_typographic(p, true, &ret_key->text);
    }
    bool quoted = first == '"' || first == '\'';
    ret_key->line = p->line;
    ret_key->column = (uint32_t)(p->at + quoted - p->line_start);
    ret_key->is_include = false;
    if (quoted) {
        const char *what = !in_map        ? "Unexpected EOF."
                           : first == '"' ? "Unexpected EOF processing double quoted map key."
                                          : "Unexpected EOF processing quoted map key.";
        return rb_conf_scan_raw_quoted(p, &ret_key->text, what);
    }
    size_t begin = p->at;
    for (bool ended = false; !ended && !rb_conf_ends_word(p, p->at, true);) {
        if (rb_conf_peek(p) == 0) {
            return rb_conf_fail_parse(p, "A key cannot contain a zero byte.");
        }
        if (rb_conf_peek(p) < 0x80) {
            rb_conf_advance(p);
        } else if (!rb_conf_take_wide(p, &p->at, true, &ended)) {
            return false;
        }
    }
    if (in_map && rb_conf_peek(p) == RB_CONF_AT_END) {
        return rb_conf_fail_parse(p, "Unexpected EOF processing map key.");
    }
    ret_key->text = rb_conf_slice_from(p, begin);
    ret_key->is_include = rb_slice_equal_fold(ret_key->text, RB_S("include")) &&
                          rb_conf_peek(p) != ':' && rb_conf_peek(p) != '=' &&
                          rb_conf_peek(p) != RB_CONF_AT_END;
    return true;
}

/* ------------------------------------------------------------------ pairs, maps and arrays */

/**
 * Reports an error for bytes that follow a value on its line; rb_conf_skip_blanks was called
 * between them.
 */
static bool fail_rest(struct rb_conf_parser *p, const char *expected)
{
    char shown[RB_CHAR_SHOWN_MAX], blank[RB_CHAR_SHOWN_MAX];
    if (p->blank.len > 0) {
        return rb_conf_fail_parse(
            p,
            "Expected %s, but got '%s' behind %s. A text that has such a character in "
            "it needs quotes.",
            expected, rb_conf_show(p, shown), rb_char_show(p->blank, blank));
    }
    return rb_conf_fail_parse(p, "Expected %s, but got '%s' instead.", expected,
                              rb_conf_show(p, shown));
}

static bool parse_pair_or_include(struct rb_conf_parser *p, bool in_map,
                                  const struct rb_conf_scope *scope)
{
    struct conf_key key = { 0 };
    if (!parse_key(p, in_map, &key)) {
        return false;
    }
    if (key.is_include) {
        return rb_conf_parse_include(p, scope->map);
    }
    rb_conf_skip_spaces(p);
    bool separated = rb_conf_peek(p) == ':' || rb_conf_peek(p) == '=';
    if (rb_conf_peek(p) == RB_CONF_AT_END && !in_map) {
        return rb_conf_fail_here(p, "config is invalid");
    }
    if (separated) {
        rb_conf_advance(p);
    }
    if (in_map) {
        rb_conf_skip_spaces(p);
        if (rb_conf_peek(p) == ',') {
            return rb_conf_fail_parse(p, "Unexpected map value terminator \",\".");
        }
        if (rb_conf_peek(p) == '}') {
            return rb_conf_fail_parse(p, "Expected a map value, but got '}' instead.");
        }
    }
    const struct rb_conf_value *value = rb_conf_parse_value(p, scope);
    if (value == NULL) {
        return false;
    }
    struct rb_conf_entry entry = {
        .key = key.text, .value = value, .path = p->path, .line = key.line, .column = key.column
    };
    return rb_conf_put_entry(p->load, scope->map, &entry);
}

/** At "{". */
static const struct rb_conf_value *parse_map(struct rb_conf_parser *p,
                                             const struct rb_conf_scope *outer)
{
    struct rb_conf_value *map = rb_conf_new_value(p->load, RB_CONF_MAP);
    if (map == NULL) {
        return NULL;
    }
    struct rb_conf_scope scope = { outer, map };
    const uint32_t first_line = p->line;
    rb_conf_advance(p);
    for (;;) {
        rb_conf_skip_spaces_and_comments(p);
        if (rb_conf_peek(p) == '}') {
            break;
        }
        if (rb_conf_peek(p) == RB_CONF_AT_END) {
            rb_conf_fail_parse(p, "Unexpected EOF processing map. The { of line %u has no }.",
                               first_line);
            return NULL;
        }
        if (!parse_pair_or_include(p, true, &scope)) {
            return NULL;
        }
        rb_conf_skip_blanks(p);
        if (rb_conf_at_comment(p)) {
            rb_conf_skip_comment(p);
        }
        if (rb_conf_line_end_len(p) > 0) {
            rb_conf_skip_line_end(p);
        } else if (rb_conf_peek(p) == ',' || rb_conf_peek(p) == ';') {
            rb_conf_advance(p);
        } else if (rb_conf_peek(p) != '}') {
            fail_rest(p, "a map value terminator \",\" or a map terminator \"}\"");
            return NULL;
        }
    }
    rb_conf_advance(p);
    return map;
}

/** At "[". */
static bool parse_item(struct rb_conf_parser *p, const struct rb_conf_scope *scope,
                       struct rb_conf_value *array)
{
    int first = rb_conf_peek(p);
    struct rb_conf_item item = {
        .path = p->path,
        .line = p->line,
        .column =
            (uint32_t)(p->at - p->line_start) + (first == '"' || first == '\'' || first == '('),
    };
    item.value = rb_conf_parse_value(p, scope);
    if (item.value == NULL) {
        return false;
    }
    if (first == '{' || first == '[') {
        item.line = p->line;
        item.column = (uint32_t)(p->at - p->line_start);
    }
    return rb_conf_put_item(p->load, array, &item);
}

static const struct rb_conf_value *parse_array(struct rb_conf_parser *p,
                                               const struct rb_conf_scope *scope)
{
    struct rb_conf_value *array = rb_conf_new_value(p->load, RB_CONF_ARRAY);
    if (array == NULL) {
        return NULL;
    }
    rb_conf_advance(p);
    for (;;) {
        rb_conf_skip_spaces_and_comments(p);
        if (rb_conf_peek(p) == ']') {
            break;
        }
        if (rb_conf_peek(p) == ',') {
            rb_conf_fail_parse(p, "Unexpected array value terminator ','.");
            return NULL;
        }
        bool ended =
            rb_conf_peek(p) == RB_CONF_AT_END || rb_conf_peek(p) == ';' || rb_conf_peek(p) == '}';
        if (!ended && !parse_item(p, scope, array)) {
            return NULL;
        }
        rb_conf_skip_blanks(p);
        if (rb_conf_at_comment(p)) {
            rb_conf_skip_comment(p);
        }
        if (!ended && rb_conf_line_end_len(p) > 0) {
            rb_conf_skip_line_end(p);
        } else if (!ended && rb_conf_peek(p) == ',') {
            rb_conf_advance(p);
        } else if (rb_conf_peek(p) != ']') {
            fail_rest(p, "an array value terminator \",\" or an array terminator \"]\"");
            return NULL;
        }
    }
    rb_conf_advance(p);
    return array;
}

const struct rb_conf_value *rb_conf_parse_value(struct rb_conf_parser *p,
                                                const struct rb_conf_scope *scope)
{
    rb_conf_skip_blanks(p);
    int first = rb_conf_peek(p);
    if (rb_is_digit(first)) {
        return rb_conf_parse_digits(p);
    }
    if (rb_conf_line_end_len(p) > 0) {
        rb_conf_fail_parse(p, "Expected value but found new line");
        return NULL;
    }
    if (first == '{' || first == '[') {
        if (p->depth >= RB_CONF_DEPTH_MAX) {
            rb_conf_fail_here(p, "configuration is nested deeper than %d levels",
                              RB_CONF_DEPTH_MAX);
            return NULL;
        }
        p->depth++;
        const struct rb_conf_value *value =
            first == '{' ? parse_map(p, scope) : parse_array(p, scope);
        p->depth--;
        return value;
    }
    switch (first) {
    case '(':
        return rb_conf_parse_block(p);
    case '"':
        return rb_conf_parse_double_quoted(p);
    case '\'':
        return rb_conf_parse_single_quoted(p);
    case '-':
        return rb_conf_parse_negative(p);
    case '.':
        rb_conf_fail_parse(p, "Floats must start with a digit");
        return NULL;
    default:
        return rb_conf_wide_at(p, p->at).kind >= RB_CHAR_DOUBLE_QUOTE
                   ? rb_conf_parse_typographic(p)
                   : rb_conf_parse_bare(p, scope);
    }
}

/**
 * Checks the rest of the line after a top-level value. False also for bytes that are not allowed.
 */
static bool end_top_value(struct rb_conf_parser *p, bool in_braces)
{
    rb_conf_skip_blanks(p);
    if (rb_conf_at_comment(p)) {
        rb_conf_skip_comment(p);
    }
    int byte = rb_conf_peek(p);
    if (rb_conf_line_end_len(p) > 0) {
        rb_conf_skip_line_end(p);
        return true;
    }
    if (byte == ',' || byte == ';') {
        rb_conf_advance(p);
        return true;
    }
    return byte == RB_CONF_AT_END || byte == '}' ||
           fail_rest(p, in_braces ? "a block-level value to end with a new line, comment or EOF"
                                  : "a top-level value to end with a new line, comment or EOF");
}

bool rb_conf_parse_document(struct rb_conf_parser *p, struct rb_conf_value *root)
{
    struct rb_conf_scope scope = { NULL, root };
    uint32_t open_braces = 0;
    for (;;) {
        rb_conf_skip_spaces_and_comments(p);
        int byte = rb_conf_peek(p);
        if (byte == RB_CONF_AT_END) {
            break;
        }
        if (byte == '{' || byte == '}') {
            open_braces = byte == '{' ? open_braces + 1 : open_braces - (open_braces > 0);
            rb_conf_advance(p);
            continue;
        }
        if (!parse_pair_or_include(p, false, &scope) || !end_top_value(p, open_braces > 0)) {
            return false;
        }
    }
    return open_braces == 0 ||
           rb_conf_fail_parse(p, "Unexpected EOF: the '{' around the configuration is not closed.");
}

/* ------------------------------------------------------------------ entry points */

static enum rb_err parse_with(const char *path, const struct rb_slice *text, bool closed,
                              struct rb_conf *ret_conf, char *error, size_t error_cap)
{
    struct rb_conf_load load = { .error = error, .error_cap = error_cap, .closed = closed };
    struct rb_conf_nesting nesting = { .path = path };
    if (rb_arena_create(65536, &load.arena) != RB_OK) {
        snprintf(error, error_cap, "out of memory while reading the configuration");
        return RB_ERR_MEMORY;
    }
    struct rb_conf_value *root = rb_conf_new_value(&load, RB_CONF_MAP);
    char *path_copy = rb_conf_copy_text(&load, rb_slice_text(path));
    struct rb_slice bytes = { 0 };
    bool ok = root != NULL && path_copy != NULL;
    if (ok && text == NULL) {
        ok = rb_conf_read_file(&load, path, &bytes);
    } else if (ok) {
        char *copy =
            rb_conf_copy_text(&load, *text); /* the tree's slices must live as long as the tree */
        ok = copy != NULL;
        bytes = rb_slice_of(copy, text->len);
    }
    ok = ok && rb_conf_parse_text(&load, path_copy, &nesting, bytes, 0, root);
    if (!ok) {
        rb_assert(load.err != RB_OK);
        rb_arena_destroy(load.arena);
        return load.err;
    }
    *ret_conf = (struct rb_conf){ load.arena, root, load.warnings };
    return RB_OK;
}

enum rb_err rb_conf_parse(const char *path, struct rb_slice text, struct rb_conf *ret_conf,
                          char *error, size_t error_cap)
{
    return parse_with(path, &text, false, ret_conf, error, error_cap);
}

enum rb_err rb_conf_parse_closed(const char *path, struct rb_slice text, struct rb_conf *ret_conf,
                                 char *error, size_t error_cap)
{
    return parse_with(path, &text, true, ret_conf, error, error_cap);
}

enum rb_err rb_conf_parse_file(const char *path, struct rb_conf *ret_conf, char *error,
                               size_t error_cap)
{
    return parse_with(path, NULL, false, ret_conf, error, error_cap);
}
