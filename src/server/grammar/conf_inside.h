/* conf_inside.h - shared by the files of the configuration parser (conf*.c).
 *
 * rb_conf_load is one configuration with all its texts, rb_conf_parser the place inside one text. A
 * function that returns false or NULL has left its error in the load; the first error counts.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/ascii.h"
#include "server/grammar/conf.h"
#include "server/grammar/conf_chars.h"

/**
 * An environment variable or an included file whose text is being read, and the text that named it.
 */
struct rb_conf_nesting {
    const struct rb_conf_nesting *outer;
    const char *variable, *path; /* one of the two is set */
    uint32_t depth;
};

/** Maps that "$NAME" may refer to, the innermost first. */
struct rb_conf_scope {
    const struct rb_conf_scope *outer;
    struct rb_conf_value *map;
};

/** State of one configuration, shared by all its texts. */
struct rb_conf_load {
    struct rb_arena *arena;
    char *error;
    size_t error_cap;
    uint64_t text_bytes;
    uint32_t created; /* number of values made, whether used or not */
    bool closed;      /* nothing outside of the text is read */
    struct rb_conf_warning *warnings, *last_warning;
    enum rb_err err;
};

struct rb_conf_parser {
    struct rb_conf_load *load;
    const char *path;
    const struct rb_conf_nesting *nesting;
    const uint8_t *text;
    size_t len, at;
    uint32_t line;
    size_t line_start; /* offset of the last newline before `at`; 0 on the first line */
    uint32_t depth;
    struct rb_char blank; /* last one beyond ASCII in rb_conf_skip_blanks; len 0: none */
    /** A typographic quote that may have been meant to close a text; len 0: none. */
    struct rb_char end_quote;
    uint32_t end_quote_line;
    bool warned_broken, warned_unseen; /* conf.c, invariant 6 */
};

#define RB_CONF_AT_END (-1)

static inline int rb_conf_peek(const struct rb_conf_parser *p)
{
    return p->at < p->len ? p->text[p->at] : RB_CONF_AT_END;
}

static inline int rb_conf_peek_after(const struct rb_conf_parser *p)
{
    return p->at + 1 < p->len ? p->text[p->at + 1] : RB_CONF_AT_END;
}

static inline void rb_conf_advance(struct rb_conf_parser *p)
{
    if (p->text[p->at] == '\n' || (p->text[p->at] == '\r' && rb_conf_peek_after(p) != '\n')) {
        p->line++;
        p->line_start = p->at;
    }
    p->at++;
}

static inline bool rb_conf_is_blank(int byte)
{
    return byte == ' ' || byte == '\t' || byte == '\v' || byte == '\f';
}

static inline bool rb_conf_is_newline(int byte)
{
    return byte == '\n' || byte == '\r';
}

static inline bool rb_conf_is_space(int byte)
{
    return rb_conf_is_blank(byte) || rb_conf_is_newline(byte);
}

/**
 * The character beyond ASCII at `offset`; an ASCII one and the end are RB_CHAR_TEXT with length 0.
 */
static inline struct rb_char rb_conf_wide_at(const struct rb_conf_parser *p, size_t offset)
{
    if (offset >= p->len || p->text[offset] < 0x80) {
        return (struct rb_char){ 0 };
    }
    return rb_char_at(p->text + offset, p->len - offset);
}

static inline bool rb_conf_is_unseen(enum rb_char_kind kind)
{
    return kind == RB_CHAR_INVISIBLE || kind == RB_CHAR_JOINER;
}

static inline struct rb_slice rb_conf_slice_from(const struct rb_conf_parser *p, size_t begin)
{
    return rb_slice_of(p->text + begin, p->at - begin);
}

/* conf.c */
/** At the first byte of a value, blanks allowed. */
const struct rb_conf_value *rb_conf_parse_value(struct rb_conf_parser *p,
                                                const struct rb_conf_scope *scope);
/**
 * Reads a whole text, perhaps inside braces. Surplus closing braces at the end are ignored, as in
 * nats-server.
 */
bool rb_conf_parse_document(struct rb_conf_parser *p, struct rb_conf_value *root);

/* conf_errors.c */
__attribute__((format(printf, 3, 4))) bool
rb_conf_fail_with(struct rb_conf_load *load, enum rb_err err, const char *format, ...);
/**
 * Reports a syntax error at the byte before or at `at`: the line counts a newline that was read as
 * its last byte.
 */
__attribute__((format(printf, 2, 3))) bool rb_conf_fail_parse(struct rb_conf_parser *p,
                                                              const char *format, ...);
/** Fails with the text, followed by the place of the parser. */
__attribute__((format(printf, 2, 3))) bool rb_conf_fail_here(struct rb_conf_parser *p,
                                                             const char *format, ...);
/** Puts the place that led to an error before its text, unless the error has no room for that. */
__attribute__((format(printf, 2, 3))) void rb_conf_fail_from(struct rb_conf_load *load,
                                                             const char *format, ...);
/** Adds the place of the parser to an error that has none. */
void rb_conf_add_place(struct rb_conf_parser *p);
/** The character at `at` as error texts show it. */
const char *rb_conf_show(const struct rb_conf_parser *p, char out[RB_CHAR_SHOWN_MAX]);
/** Notes a warning about the character at `offset`. `format` has one "%s" for the character. */
__attribute__((format(printf, 3, 0))) bool rb_conf_warn_about(struct rb_conf_parser *p,
                                                              size_t offset, const char *format);
/** At a byte that begins no UTF-8 character (conf.c, invariant 6). False: no memory. */
bool rb_conf_warn_broken(struct rb_conf_parser *p, size_t offset);

/* conf_tree.c */
void *rb_conf_take(struct rb_conf_load *load, size_t bytes);
struct rb_conf_value *rb_conf_new_value(struct rb_conf_load *load, enum rb_conf_kind kind);
const struct rb_conf_value *rb_conf_new_text(struct rb_conf_load *load, struct rb_slice text);
char *rb_conf_copy_text(struct rb_conf_load *load, struct rb_slice text);
struct rb_conf_entry *rb_conf_find_entry(const struct rb_conf_value *map, struct rb_slice key);
/** The last one of equal keys wins; nothing is merged. */
bool rb_conf_put_entry(struct rb_conf_load *load, struct rb_conf_value *map,
                       const struct rb_conf_entry *from);
bool rb_conf_put_item(struct rb_conf_load *load, struct rb_conf_value *array,
                      const struct rb_conf_item *from);

/* conf_scan.c */
/** Bytes of the line end at `at`; 0: none. */
size_t rb_conf_line_end_len(const struct rb_conf_parser *p);
void rb_conf_skip_line_end(struct rb_conf_parser *p);
void rb_conf_skip_blanks(struct rb_conf_parser *p);
void rb_conf_skip_spaces(struct rb_conf_parser *p);
bool rb_conf_at_comment(const struct rb_conf_parser *p);
void rb_conf_skip_comment(struct rb_conf_parser *p);
/** Skips everything that may stand before a key or an array's value. */
void rb_conf_skip_spaces_and_comments(struct rb_conf_parser *p);

/* conf_text.c */
/** True if a word that began before `offset` ends there. `is_key`: the word is a key. */
bool rb_conf_ends_word(const struct rb_conf_parser *p, size_t offset, bool is_key);
/**
 * Passes a character beyond ASCII inside a word, or finds that the word has ended before it. A
 * character without width ends the word when nothing else of the word follows; between two
 * characters beyond ASCII a joiner is part of the word, elsewhere any character without width gives
 * a warning. False: no memory.
 */
bool rb_conf_take_wide(struct rb_conf_parser *p, size_t *offset, bool is_key, bool *ret_ended);
/**
 * Reads up to the closing quote (`quoted`) or to the end of a bare text, resolving escapes on the
 * way.
 */
bool rb_conf_scan_escaped(struct rb_conf_parser *p, bool quoted, struct rb_slice *ret_text,
                          bool *ret_escaped);
const struct rb_conf_value *rb_conf_parse_double_quoted(struct rb_conf_parser *p);
/** At the opening quote: raw bytes up to the same quote. `what` names the place in the error. */
bool rb_conf_scan_raw_quoted(struct rb_conf_parser *p, struct rb_slice *ret_text, const char *what);
/**
 * At a typographic quote that opens a text: reads up to the one that closes it, on the same line.
 * An apostrophe inside a text in single quotes closes nothing. `is_key` as for rb_conf_ends_word.
 */
bool rb_conf_scan_typographic(struct rb_conf_parser *p, bool is_key, struct rb_slice *ret_text);
const struct rb_conf_value *rb_conf_parse_single_quoted(struct rb_conf_parser *p);
const struct rb_conf_value *rb_conf_parse_typographic(struct rb_conf_parser *p);
/**
 * "(" raw lines ")" with the closing one alone on its line; a carriage return before the newline is
 * allowed.
 */
const struct rb_conf_value *rb_conf_parse_block(struct rb_conf_parser *p);
/**
 * A value without quotes: a bool, a variable or a text. A closing single quote belongs to it and is
 * dropped.
 */
const struct rb_conf_value *rb_conf_parse_bare(struct rb_conf_parser *p,
                                               const struct rb_conf_scope *scope);

/* conf_number.c */
const struct rb_conf_value *rb_conf_parse_negative(struct rb_conf_parser *p);
/** True if a number or the name of an include ends at `offset`. */
bool rb_conf_ends_number(const struct rb_conf_parser *p, size_t offset);
/** At a digit: integer, size, float, IP address, date, or a text that only begins with digits. */
const struct rb_conf_value *rb_conf_parse_digits(struct rb_conf_parser *p);

/* conf_outside.c */
const struct rb_conf_value *rb_conf_resolve_variable(struct rb_conf_parser *p,
                                                     const struct rb_conf_scope *scope,
                                                     struct rb_slice name);
/** Reads the whole of `path` into the arena. */
bool rb_conf_read_file(struct rb_conf_load *load, const char *path, struct rb_slice *ret_text);
/** Parses one text into an empty map. */
bool rb_conf_parse_text(struct rb_conf_load *load, const char *path,
                        const struct rb_conf_nesting *nesting, struct rb_slice text, uint32_t depth,
                        struct rb_conf_value *root);
/** After the word "include": a name, bare or quoted. */
bool rb_conf_parse_include(struct rb_conf_parser *p, struct rb_conf_value *map);
