/* transform_reverse.c - from a transform's destination back to its source: for replies, service imports
 * and the interest behind a mapping. */
#include "proto/transform_inside.h"

#include <stdlib.h>

#include "proto/subject.h"
#include "proto/transform.h"

/* Only literals, tokens and the rest: nothing that loses or invents. */
static bool is_reversible(const struct rb_transform *transform)
{
    for (uint32_t i = 0; i < transform->step_count; i++) {
        enum rb_transform_kind kind = transform->steps[i].kind;
        if (kind != RB_STEP_LITERAL && kind != RB_STEP_TOKEN && kind != RB_STEP_REST) {
            return false;
        }
        if (kind == RB_STEP_TOKEN && transform->steps[i].token >= transform->token_count) {
            return false; /* "$0" of ">": a part of the rest, written twice */
        }
    }
    return rb_transform_uses_all(transform);
}

/* The destination as a pattern. A reference to a literal token of the source is that token
 * (transform.c, invariant 2). */
static void write_reverse_source(const struct rb_transform *transform, struct rb_writer *writer)
{
    for (uint32_t i = 0; i < transform->step_count; i++) {
        const struct rb_transform_step *step = &transform->steps[i];
        if (i > 0) {
            rb_write_u8(writer, '.');
        }
        if (step->kind == RB_STEP_LITERAL) {
            rb_write_slice(writer, step->text);
        } else if (step->kind == RB_STEP_REST) {
            rb_write_u8(writer, '>');
        } else {
            rb_write_slice(writer, transform->tokens[step->token]);
        }
    }
}

/* The 1-based number, among the reverse's wildcards, of the first one that stands for token
 * `place`. */
static uint32_t reverse_index(const struct rb_transform *transform, uint32_t place)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < transform->step_count; i++) {
        const struct rb_transform_step *step = &transform->steps[i];
        if (step->kind == RB_STEP_TOKEN && rb_transform_is_star(transform, step->token)) {
            count++;
            if (step->token == place) {
                return count;
            }
        }
    }
    rb_unreachable("is_reversible has seen each of them");
}

static void write_reverse_destination(const struct rb_transform *transform,
                                      struct rb_writer *writer)
{
    for (uint32_t i = 0; i < transform->token_count; i++) {
        if (i > 0) {
            rb_write_u8(writer, '.');
        }
        if (rb_transform_is_star(transform, i)) {
            rb_write_u8(writer, '$');
            rb_write_decimal(writer, reverse_index(transform, i));
        } else {
            rb_write_slice(writer, transform->tokens[i]);
        }
    }
    if (transform->tail) {
        rb_write_slice(writer, transform->token_count > 0 ? RB_S(".>") : RB_S(">"));
    }
}

/* A text in the source that looks like a reference or function is text, and must not be parsed
 * again. */
static void keep_literals(const struct rb_transform *forward, struct rb_transform_step *steps,
                          struct rb_transform *reverse)
{
    struct rb_tokens tokens = rb_tokens_over(reverse->destination);
    struct rb_slice token;
    reverse->step_count = 0;
    while (rb_tokens_next(&tokens, &token)) {
        uint32_t place = reverse->step_count;
        struct rb_transform_step step = { .kind = RB_STEP_LITERAL, .text = token };
        if (place == forward->token_count) {
            step = (struct rb_transform_step){ .kind = RB_STEP_REST };
        } else if (rb_transform_is_star(forward, place)) {
            step = (struct rb_transform_step){ .kind = RB_STEP_TOKEN };
            uint32_t wanted = reverse_index(forward, place);
            for (uint32_t at = 0; at < reverse->token_count; at++) {
                wanted -= rb_transform_is_star(reverse, at) ? 1 : 0;
                if (wanted == 0) {
                    step.token = (uint16_t)at;
                    break;
                }
            }
        }
        steps[reverse->step_count++] = step;
    }
}

enum rb_err rb_transform_reverse(const struct rb_transform *transform,
                                 struct rb_transform **ret_reverse)
{
    struct rb_transform_step *steps;
    uint16_t *indexes;
    if (!transform->identity && !is_reversible(transform)) {
        return RB_ERR_INVALID;
    }
    /* A token may grow to what it refers to, and a star to '$' with up to three digits. */
    size_t cap = transform->destination.len + 4 * transform->source.len + 16;
    for (uint32_t i = 0; i < transform->step_count; i++) {
        cap += transform->source.len;
    }
    uint8_t *text = malloc(2 * cap);
    if (text == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_writer source = rb_writer_over(text, cap);
    struct rb_writer destination = rb_writer_over(text + cap, cap);
    if (transform->identity) {
        rb_write_slice(&source, transform->source);
    } else {
        write_reverse_source(transform, &source);
        write_reverse_destination(transform, &destination);
    }
    rb_assert(source.ok && destination.ok);
    struct rb_transform *reverse = rb_transform_make_block(
        rb_slice_of(text, rb_writer_len(&source)),
        rb_slice_of(text + cap, rb_writer_len(&destination)), &steps, &indexes);
    free(text);
    if (reverse == NULL) {
        return RB_ERR_MEMORY;
    }
    if (!reverse->identity) {
        keep_literals(transform, steps, reverse);
    }
    *ret_reverse = reverse;
    return RB_OK;
}

static bool splits(enum rb_transform_kind kind)
{
    return kind >= RB_STEP_SPLIT && kind <= RB_STEP_SLICE_RIGHT;
}

/* Replaces wildcards among the source's `tokens` by what `pattern` demands of them. False: nothing matches it. */
static bool narrow(const struct rb_transform *transform, struct rb_slice pattern,
                   struct rb_slice *tokens)
{
    struct rb_tokens walk = rb_tokens_over(pattern);
    struct rb_slice token;
    for (uint32_t i = 0; i < transform->step_count; i++) {
        const struct rb_transform_step *const step = &transform->steps[i];
        if (splits(step->kind)) {
            return true;
        }
        if (!rb_tokens_next(&walk, &token)) {
            return false;
        }
        if (rb_slice_equal(token, RB_S(">"))) {
            return true;
        }
        if (step->kind == RB_STEP_REST) {
            tokens[transform->token_count] = rb_slice_of(token.ptr, (size_t)(walk.end - token.ptr));
            return true;
        }
        if (step->kind == RB_STEP_LITERAL && !rb_subject_match(token, step->text)) {
            return false;
        }
        if (step->kind == RB_STEP_TOKEN && rb_transform_is_star(transform, step->token)) {
            tokens[step->token] = token;
        }
    }
    return !rb_tokens_next(&walk, &token);
}

struct rb_slice rb_transform_preimage(const struct rb_transform *transform, struct rb_slice pattern,
                                      uint8_t *out, size_t cap)
{
    if (transform->identity) {
        return rb_subject_overlap(transform->source, pattern) ? transform->source : RB_S("");
    }
    struct rb_slice tokens[RB_SUBJECT_TOKENS_MAX + 1];
    memcpy(tokens, transform->tokens, transform->token_count * sizeof(*tokens));
    tokens[transform->token_count] = RB_S(">");
    if (!narrow(transform, pattern, tokens)) {
        return RB_S("");
    }
    struct rb_writer writer = rb_writer_over(out, cap);
    for (uint32_t i = 0; i < transform->token_count + transform->tail; i++) {
        rb_write_slice(&writer, i > 0 ? RB_S(".") : RB_S(""));
        rb_write_slice(&writer, tokens[i]);
    }
    return writer.ok ? rb_slice_of(out, rb_writer_len(&writer)) : transform->source;
}
