/* conf_chars.h - characters beyond ASCII in a configuration: encodings of a file, blanks and quotes
 * of editors. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"

enum rb_char_kind {
    RB_CHAR_TEXT,
    RB_CHAR_BROKEN,       /* a byte that begins no UTF-8 character */
    RB_CHAR_BLANK,        /* no-break space, thin space, ... */
    RB_CHAR_LINE,         /* line separator, paragraph separator */
    RB_CHAR_INVISIBLE,    /* zero width space, soft hyphen, marks of direction, byte-order mark */
    RB_CHAR_JOINER,       /* as invisible, but part of words in some scripts and of emoji */
    RB_CHAR_DOUBLE_QUOTE, /* typographic forms of " */
    RB_CHAR_SINGLE_QUOTE, /* and of ' */
    RB_CHAR_OTHER_QUOTE,  /* guillemets, accents and primes that stand for a quote */
};

struct rb_char {
    enum rb_char_kind kind;
    uint8_t len; /* bytes, at least 1 */
    uint32_t code;
};

/** Returns the character that begins at `at`; `left` is at least 1. */
struct rb_char rb_char_at(const uint8_t *at, size_t left);

#define RB_CHAR_SHOWN_MAX 64
/**
 * Formats a character for error texts: "U+00A0 (no-break space)" for an invisible one, else the
 * character.
 */
const char *rb_char_show(struct rb_char c, char out[RB_CHAR_SHOWN_MAX]);

/**
 * Drops a byte-order mark and turns UTF-16 (with a mark, or known by its zero bytes) into UTF-8;
 * the result lies in `arena` or in `text`. Errors: RB_ERR_INVALID, *ret_problem then ends a
 * sentence that begins with the file's name; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_conf_decode(struct rb_arena *arena, struct rb_slice text,
                                         struct rb_slice *ret_text, const char **ret_problem);
