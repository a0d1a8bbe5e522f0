/* doc_walk.h - the parser below doc_read.c: steps over valid JSON, reads strings, and reports
 * values of the wrong type. */
#pragma once

#include "json/doc.h"

#define RB_DOC_LEVELS_MAX 8

struct rb_doc_read {
    struct rb_arena *arena;
    const uint8_t *at, *end;
    char *error; /* of the first wrong value; empty: none */
    bool ended;  /* by rule 2, or memory was refused */
    bool strict;
    const struct rb_doc_type *root, *inside; /* inside: type of the innermost object */
    const char *path[RB_DOC_LEVELS_MAX];
    uint32_t depth;
};

static inline uint8_t rb_doc_peek(struct rb_doc_read *r)
{
    while (r->at < r->end &&
           (*r->at == ' ' || *r->at == '\t' || *r->at == '\r' || *r->at == '\n')) {
        r->at++;
    }
    return r->at < r->end ? *r->at : 0;
}
/** Steps over the string that begins at r->at. */
void rb_doc_skip_string(struct rb_doc_read *r);
/** Steps over one value and gives its text. */
struct rb_slice rb_doc_skip_value(struct rb_doc_read *r);
/** Call after '{' or '[', or after an item; false at the end, which is consumed. */
bool rb_doc_next_item(struct rb_doc_read *r);
/** Counts the items of the object or array at r->at, without moving. */
uint32_t rb_doc_count_items(struct rb_doc_read *r);
/** Returns a string's value; invalid UTF-8 bytes become U+FFFD, of three bytes. */
struct rb_slice rb_doc_read_string(struct rb_doc_read *r);

/** Ends reading with the error `text`. */
void rb_doc_end_with(struct rb_doc_read *r, const char *text);
/** Allocates from the arena. NULL: memory refused, and reading has ended with that error. */
void *rb_doc_take(struct rb_doc_read *r, size_t bytes);
/** Go's name for the kind of a value with this first byte. */
const char *rb_doc_kind_of(uint8_t first);
/**
 * Remembers the error for a value of the wrong type at r->at, and steps over the value. `number`:
 * the error includes its text.
 */
void rb_doc_mistyped(struct rb_doc_read *r, const struct rb_doc_field *field, bool item,
                     bool number);
