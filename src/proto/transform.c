/* transform.c - checks the two sides of a subject mapping and compiles them into steps.
 *
 * 1. A destination token is a function when it lies in "{{" and "}}" with something between, a
 *    reference when it is '$' and a number, else literal text. A function's name may be written
 *    with any case at the start of its words.
 * 2. References count the source's '*' from 1. Smaller ones mean the subject's first token, as in
 *    nats-server.
 * 3. A transform is one block: the struct, then tokens, steps, indexes, and both texts that the
 *    slices point into.
 * 4. Errors come in nats-server's order: for mappings first each token by itself, then the subjects
 *    as a whole, then each token in the light of the source.
 */
#include "proto/transform.h"

#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

#include "proto/subject.h"
#include "proto/transform_inside.h"

#define BAD_SUBJECT "invalid subject"
#define BAD "invalid mapping destination: "
#define BAD_TRANSFORM BAD "invalid transform"
#define BAD_RANGE BAD "wildcard index out of range"
#define BAD_ARGUMENT BAD "function argument is invalid or in the wrong format"
#define TOO_FEW BAD "not enough arguments passed to the function"
#define TOO_MANY BAD "too many arguments passed to the function"
#define NOT_AVAILABLE BAD "function is not available in this context"

/* A destination token, read but not yet related to a source. */
struct function {
    enum rb_transform_kind kind;
    struct rb_slice token, arguments;
    struct rb_slice text; /* a split's delimiter */
    int64_t index;
    int32_t number;
};

struct compiler {
    enum rb_transform_rules rules;
    struct rb_transform *transform;
    struct rb_transform_step *steps;
    uint16_t *indexes;
    uint32_t index_count, star_count;
    uint16_t star_places[RB_SUBJECT_TOKENS_MAX];
    char *error;
};

static enum rb_err fail_transform(char *error, const char *text)
{
    snprintf(error, RB_TRANSFORM_ERROR_MAX, "%s", text);
    return RB_ERR_INVALID;
}

static enum rb_err fail_token(char *error, const char *text, struct rb_slice token)
{
    int len = (int)(token.len < RB_TRANSFORM_ERROR_MAX ? token.len : RB_TRANSFORM_ERROR_MAX);
    snprintf(error, RB_TRANSFORM_ERROR_MAX, "%s in %.*s", text, len, (const char *)token.ptr);
    return RB_ERR_INVALID;
}

static enum rb_err fail_range(char *error, struct rb_slice token, int64_t index)
{
    int len = (int)(token.len < 160 ? token.len : 160); /* leaves room for the index */
    snprintf(error, RB_TRANSFORM_ERROR_MAX, BAD_RANGE " in %.*s: [%lld]", len,
             (const char *)token.ptr, (long long)index);
    return RB_ERR_INVALID;
}

static bool is_space(int c)
{
    return c == ' ' || (c >= '\t' && c <= '\r' && c != '\v');
}

static bool has_blank(struct rb_slice s)
{
    for (size_t i = 0; i < s.len; i++) {
        if (is_space(s.ptr[i])) {
            return true;
        }
    }
    return false;
}

static struct rb_slice trim_left(struct rb_slice s)
{
    while (s.len > 0 && is_space(s.ptr[0])) {
        s = rb_slice_of(s.ptr + 1, s.len - 1);
    }
    return s;
}

/* Decimal digits after an optional sign; a value beyond 64 bits is no number. */
static bool parse_number(struct rb_slice s, int64_t *ret_value)
{
    bool negative = s.len > 0 && s.ptr[0] == '-';
    size_t at = negative || (s.len > 0 && s.ptr[0] == '+') ? 1 : 0;
    int64_t value = 0;
    if (at == s.len) {
        return false;
    }
    for (; at < s.len; at++) {
        if (s.ptr[at] < '0' || s.ptr[at] > '9' || ckd_mul(&value, value, 10) ||
            ckd_sub(&value, value, s.ptr[at] - '0')) {
            return false;
        }
    }
    if (!negative && value == INT64_MIN) {
        return false;
    }
    *ret_value = negative ? value : -value;
    return true;
}

static bool parse_number32(struct rb_slice s, int32_t *ret_value)
{
    int64_t value;
    if (!parse_number(rb_slice_trim(s, is_space), &value) || value < INT32_MIN ||
        value > INT32_MAX) {
        return false;
    }
    *ret_value = (int32_t)value;
    return true;
}

static bool is_function(struct rb_slice token)
{
    return token.len > 4 && rb_slice_starts(token, RB_S("{{")) && rb_slice_ends(token, RB_S("}}"));
}

/* At the start of a word (a capital in `name`) either case will do. */
static size_t match_name(struct rb_slice s, const char *name)
{
    size_t len = strlen(name);
    if (s.len < len) {
        return 0;
    }
    for (size_t i = 0; i < len; i++) {
        uint8_t want = (uint8_t)name[i];
        bool capital = want >= 'A' && want <= 'Z';
        if (s.ptr[i] != want && !(capital && s.ptr[i] == want + ('a' - 'A'))) {
            return 0;
        }
    }
    return len;
}

/* The arguments when `s` goes on with '(' ... ')' and "}}"; the last such end counts. */
static bool match_arguments(struct rb_slice s, struct rb_slice *ret_arguments)
{
    s = trim_left(s);
    if (s.len == 0 || s.ptr[0] != '(') {
        return false;
    }
    for (size_t close = s.len - 1; close > 0; close--) {
        if (s.ptr[close] != ')') {
            continue;
        }
        if (rb_slice_starts(trim_left(rb_slice_of(s.ptr + close + 1, s.len - close - 1)),
                            RB_S("}}"))) {
            *ret_arguments = rb_slice_of(s.ptr + 1, close - 1);
            return true;
        }
    }
    return false;
}

static bool match_function(struct rb_slice s, struct function *function)
{
    static const struct {
        const char *name;
        enum rb_transform_kind kind;
    } names[] = {
        { "Wildcard", RB_STEP_TOKEN },
        { "Partition", RB_STEP_PARTITION },
        { "Random", RB_STEP_RANDOM },
        { "SplitFromLeft", RB_STEP_SPLIT_LEFT },
        { "SplitFromRight", RB_STEP_SPLIT_RIGHT },
        { "SliceFromLeft", RB_STEP_SLICE_LEFT },
        { "SliceFromRight", RB_STEP_SLICE_RIGHT },
        { "Split", RB_STEP_SPLIT },
        { "Left", RB_STEP_LEFT },
        { "Right", RB_STEP_RIGHT },
    };
    s = trim_left(s);
    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++) {
        size_t len = match_name(s, names[i].name);
        if (len > 0 &&
            match_arguments(rb_slice_of(s.ptr + len, s.len - len), &function->arguments)) {
            function->kind = names[i].kind;
            return true;
        }
    }
    return false;
}

enum account_function { ACCOUNT_NONE, ACCOUNT_OWN, ACCOUNT_IMPORTED, ACCOUNT_LEAF };

/* A function that stands for an account's hash; rb_transform_expand has replaced it where there is
 * one. */
static enum account_function match_account(struct rb_slice token, struct rb_slice *ret_arguments)
{
    static const char *const names[] = { [ACCOUNT_OWN] = "Account-Hash",
                                         [ACCOUNT_IMPORTED] = "Account-Hash-Import",
                                         [ACCOUNT_LEAF] = "Account-Hash-Leaf-Remote" };
    if (is_function(token)) {
        struct rb_slice s = trim_left(rb_slice_of(token.ptr + 2, token.len - 2));
        for (int i = ACCOUNT_OWN; i <= ACCOUNT_LEAF; i++) {
            size_t len = match_name(s, names[i]);
            if (len > 0 && match_arguments(rb_slice_of(s.ptr + len, s.len - len), ret_arguments)) {
                return (enum account_function)i;
            }
        }
    }
    return ACCOUNT_NONE;
}

/* Reads the fixed arguments; a partition's indexes are checked here and read again by
 * compile_partition. */
static enum rb_err parse_arguments(struct function *function, char *error)
{
    struct rb_slice rest = function->arguments;
    struct rb_slice first = { NULL, 0 };
    struct rb_slice second = { NULL, 0 };
    struct rb_slice more;
    (void)rb_slice_next_part(&rest, ',', &first);
    bool has_second = rb_slice_next_part(&rest, ',', &second);
    bool has_more = rb_slice_next_part(&rest, ',', &more);
    int64_t index;
    switch (function->kind) {
    case RB_STEP_TOKEN:
        if (function->arguments.len == 0 || has_second) {
            return fail_token(error, has_second ? TOO_MANY : TOO_FEW, function->token);
        }
        break;
    case RB_STEP_RANDOM:
        if (has_second) {
            return fail_token(error, TOO_FEW, function->token); /* nats-server's word for it */
        }
        goto number_first;
    case RB_STEP_PARTITION:
        rest = function->arguments;
        (void)rb_slice_next_part(&rest, ',', &more);
        while (rb_slice_next_part(&rest, ',', &more)) {
            if (!parse_number(rb_slice_trim(more, is_space), &index)) {
                return fail_token(error, BAD_ARGUMENT, function->token);
            }
        }
        goto number_first;
    default:
        if (!has_second || has_more) {
            return fail_token(error, has_more ? TOO_MANY : TOO_FEW, function->token);
        }
        break;
    }
    if (!parse_number(rb_slice_trim(first, is_space), &function->index)) {
        return fail_token(error, BAD_ARGUMENT, function->token);
    }
    if (function->kind == RB_STEP_SPLIT) {
        function->text = trim_left(second);
        return has_blank(function->text) ? fail_token(error, BAD_ARGUMENT, function->token) : RB_OK;
    }
    if (function->kind != RB_STEP_TOKEN && !parse_number32(second, &function->number)) {
        return fail_token(error, BAD_ARGUMENT, function->token);
    }
    return RB_OK;
number_first:
    return parse_number32(first, &function->number)
               ? RB_OK
               : fail_token(error, BAD_ARGUMENT, function->token);
}

/* Invariant 1. */
static enum rb_err parse_token(struct rb_slice token, struct function *function, char *error)
{
    *function = (struct function){ .kind = RB_STEP_LITERAL, .token = token };
    if (token.len > 1 && token.ptr[0] == '$' &&
        parse_number(rb_slice_of(token.ptr + 1, token.len - 1), &function->index)) {
        function->kind = RB_STEP_TOKEN;
        return RB_OK;
    }
    if (!is_function(token)) {
        return RB_OK;
    }
    if (match_account(token, &function->arguments) != ACCOUNT_NONE) {
        return fail_token(error, NOT_AVAILABLE, token);
    }
    for (size_t at = 0; at + 2 <= token.len; at++) {
        if (memcmp(token.ptr + at, "{{", 2) == 0 &&
            match_function(rb_slice_of(token.ptr + at + 2, token.len - at - 2), function)) {
            return parse_arguments(function, error);
        }
    }
    return fail_token(error, BAD "unknown function", token);
}

/* nats-server's checks of a mapping's destination, which come before those of the source. */
static enum rb_err check_mapping(struct rb_slice destination, char *error)
{
    struct rb_tokens tokens = rb_tokens_over(destination);
    struct rb_slice token;
    struct function function;
    bool tail = false;
    while (rb_tokens_next(&tokens, &token)) {
        if (token.len == 0) {
            return fail_transform(error, BAD_TRANSFORM);
        }
        if (tail) {
            return fail_token(error, BAD_TRANSFORM, token);
        }
        if (!is_function(token) && has_blank(token)) {
            return fail_transform(error, BAD_TRANSFORM);
        }
        enum rb_err err = parse_token(token, &function, error);
        if (err != RB_OK) {
            return err;
        }
        tail = rb_token_is_tail(token);
    }
    return RB_OK;
}

static bool has_tail(struct rb_slice subject)
{
    return rb_token_is_tail(subject) || rb_slice_ends(subject, RB_S(".>"));
}

/* Both are subjects, within bounds, and agree about '>'; the destination has no '*'. */
static bool subjects_fit(struct rb_slice source, struct rb_slice destination)
{
    if (!rb_subject_valid(source) || rb_subject_token_count(source) > RB_SUBJECT_TOKENS_MAX) {
        return false;
    }
    if (destination.len == 0) {
        return true;
    }
    if (!rb_subject_valid_sub(destination) ||
        rb_subject_token_count(destination) > RB_SUBJECT_TOKENS_MAX ||
        has_tail(source) != has_tail(destination)) {
        return false;
    }
    struct rb_tokens tokens = rb_tokens_over(destination);
    struct rb_slice token;
    while (rb_tokens_next(&tokens, &token)) {
        if (rb_token_is_star(token) || (!is_function(token) && has_blank(token))) {
            return false;
        }
    }
    return true;
}

struct rb_transform *rb_transform_make_block(struct rb_slice source, struct rb_slice destination,
                                             struct rb_transform_step **ret_steps,
                                             uint16_t **ret_indexes)
{
    size_t token_max = rb_subject_token_count(source);
    size_t step_max = rb_subject_token_count(destination);
    size_t index_max = 0;
    for (size_t i = 0; i < destination.len; i++) {
        index_max += destination.ptr[i] == ',';
    }
    size_t tokens_at = sizeof(struct rb_transform);
    size_t steps_at = tokens_at + token_max * sizeof(struct rb_slice);
    size_t indexes_at = steps_at + step_max * sizeof(struct rb_transform_step);
    size_t text_at = indexes_at + index_max * sizeof(uint16_t);
    uint8_t *block = calloc(1, text_at + source.len + destination.len);
    if (block == NULL) {
        return NULL;
    }
    struct rb_transform *transform = (struct rb_transform *)block;
    struct rb_slice *tokens = (struct rb_slice *)(block + tokens_at);
    memcpy(block + text_at, source.ptr, source.len);
    transform->source = rb_slice_of(block + text_at, source.len);
    transform->destination = rb_slice_of(block + text_at + source.len, destination.len);
    if (destination.len > 0) {
        memcpy(block + text_at + source.len, destination.ptr, destination.len);
    }
    transform->tail = has_tail(source);
    transform->identity = destination.len == 0;
    transform->tokens = tokens;
    transform->token_count = (uint32_t)token_max - (transform->tail ? 1 : 0);
    struct rb_tokens walk = rb_tokens_over(transform->source);
    for (uint32_t i = 0; i < transform->token_count; i++) {
        (void)(rb_tokens_next(&walk, &tokens[i]));
        transform->stars[i / 64] |= (uint64_t)rb_token_is_star(tokens[i]) << i % 64;
    }
    transform->steps = *ret_steps = (struct rb_transform_step *)(block + steps_at);
    transform->indexes = *ret_indexes = (uint16_t *)(block + indexes_at);
    return transform;
}

static enum rb_err place_of(struct compiler *compiler, struct rb_slice token, int64_t index,
                            uint16_t *ret_place)
{
    if (index > (int64_t)compiler->star_count) {
        return fail_range(compiler->error, token, index);
    }
    *ret_place = index < 1 ? 0 : compiler->star_places[index - 1]; /* invariant 2 */
    return RB_OK;
}

static enum rb_err compile_partition(struct compiler *compiler, const struct function *function,
                                     struct rb_transform_step *step)
{
    struct rb_slice rest = function->arguments;
    struct rb_slice argument;
    step->index_first = (uint16_t)compiler->index_count;
    (void)rb_slice_next_part(&rest, ',', &argument);
    while (rb_slice_next_part(&rest, ',', &argument)) {
        int64_t index = 0;
        uint16_t place = 0;
        (void)parse_number(rb_slice_trim(argument, is_space),
                           &index); /* parse_arguments has seen it */
        enum rb_err err = place_of(compiler, function->token, index, &place);
        if (err != RB_OK) {
            return err;
        }
        compiler->indexes[compiler->index_count++] = place;
        step->index_count++;
    }
    return RB_OK;
}

static enum rb_err compile_token(struct compiler *compiler, struct rb_slice token,
                                 struct rb_transform_step *step)
{
    struct function function;
    struct rb_transform *transform = compiler->transform;
    bool literal = compiler->star_count == 0 && !transform->tail;
    enum rb_err err = RB_OK;
    function = (struct function){ .kind = RB_STEP_LITERAL };
    if (!literal || compiler->rules != RB_TRANSFORM_IMPORT) {
        err = parse_token(token, &function, compiler->error);
    }
    if (err != RB_OK) {
        return err;
    }
    *step = (struct rb_transform_step){ .kind = function.kind, .number = function.number };
    step->text = function.kind == RB_STEP_LITERAL ? token : function.text;
    if (function.kind == RB_STEP_LITERAL) {
        return RB_OK;
    }
    if (compiler->rules == RB_TRANSFORM_IMPORT && function.kind != RB_STEP_TOKEN) {
        return fail_token(compiler->error,
                          BAD "the only mapping function allowed for import transforms is "
                              "{{Wildcard()}}",
                          token);
    }
    switch (function.kind) {
    case RB_STEP_RANDOM:
        return RB_OK;
    case RB_STEP_PARTITION:
        return literal ? RB_OK : compile_partition(compiler, &function, step);
    default:
        return literal ? fail_token(compiler->error, BAD_RANGE, token)
                       : place_of(compiler, token, function.index, &step->token);
    }
}

bool rb_transform_uses_all(const struct rb_transform *transform)
{
    for (uint32_t i = 0; i < transform->token_count; i++) {
        bool used = !rb_transform_is_star(transform, i);
        for (uint32_t j = 0; j < transform->step_count && !used; j++) {
            used = transform->steps[j].kind == RB_STEP_TOKEN && transform->steps[j].token == i;
        }
        if (!used) {
            return false;
        }
    }
    return true;
}

static enum rb_err compile(struct compiler *compiler)
{
    struct rb_transform *transform = compiler->transform;
    for (uint32_t i = 0; i < transform->token_count; i++) {
        if (rb_transform_is_star(transform, i)) {
            compiler->star_places[compiler->star_count++] = (uint16_t)i;
        }
    }
    struct rb_tokens tokens = rb_tokens_over(transform->destination);
    struct rb_slice token;
    while (rb_tokens_next(&tokens, &token)) {
        struct rb_transform_step *step = &compiler->steps[transform->step_count];
        enum rb_err err = RB_OK;
        if (rb_token_is_tail(token)) {
            *step = (struct rb_transform_step){ .kind = RB_STEP_REST };
        } else {
            err = compile_token(compiler, token, step);
        }
        if (err != RB_OK) {
            return err;
        }
        transform->step_count++;
    }
    if (compiler->rules == RB_TRANSFORM_IMPORT && !transform->identity &&
        !rb_transform_uses_all(transform)) {
        return fail_token(compiler->error, BAD "not using all of the token wildcard(s)",
                          transform->destination);
    }
    return RB_OK;
}

enum rb_err rb_transform_create(enum rb_transform_rules rules, struct rb_slice source,
                                struct rb_slice destination, struct rb_transform **ret_transform,
                                char error[RB_TRANSFORM_ERROR_MAX])
{
    struct compiler compiler = { .rules = rules, .error = error };
    if (source.len == 0) {
        source = RB_S(">"); /* a stream transform without a source */
    }
    enum rb_err err = rules == RB_TRANSFORM_MAPPING ? check_mapping(destination, error) : RB_OK;
    if (err != RB_OK) {
        return err;
    }
    if (!subjects_fit(source, destination)) {
        return fail_transform(error, BAD_SUBJECT);
    }
    compiler.transform =
        rb_transform_make_block(source, destination, &compiler.steps, &compiler.indexes);
    if (compiler.transform == NULL) {
        (void)fail_transform(error, rb_err_text(RB_ERR_MEMORY));
        return RB_ERR_MEMORY;
    }
    err = compile(&compiler);
    if (err != RB_OK) {
        rb_transform_destroy(compiler.transform);
        return err;
    }
    *ret_transform = compiler.transform;
    return RB_OK;
}

enum rb_err rb_transform_expand(uint8_t *subject, size_t *len,
                                const struct rb_transform_accounts *accounts,
                                char error[RB_TRANSFORM_ERROR_MAX])
{
    struct rb_tokens tokens = rb_tokens_over(rb_slice_of(subject, *len));
    struct rb_slice token, arguments;
    size_t out = 0;
    for (bool first = true; rb_tokens_next(&tokens, &token); first = false) {
        enum account_function function = match_account(token, &arguments);
        struct rb_slice hash = function == ACCOUNT_OWN        ? accounts->own
                               : function == ACCOUNT_IMPORTED ? accounts->imported
                                                              : accounts->remote;
        if (function != ACCOUNT_NONE && rb_slice_trim(arguments, is_space).len > 0) {
            return fail_token(error, TOO_MANY, token);
        }
        if (function != ACCOUNT_NONE && hash.len == 0) {
            return fail_token(error, NOT_AVAILABLE, token);
        }
        struct rb_slice text = function == ACCOUNT_NONE ? token : hash;
        if (!first) {
            subject[out++] = '.';
        }
        if (text.len > 0) {
            memmove(subject + out, text.ptr, text.len);
        }
        out += text.len;
    }
    *len = out;
    return RB_OK;
}

void rb_transform_destroy(struct rb_transform *transform)
{
    free(transform);
}

struct rb_slice rb_transform_source(const struct rb_transform *transform)
{
    return transform->source;
}

struct rb_slice rb_transform_destination(const struct rb_transform *transform)
{
    return transform->destination;
}

size_t rb_transform_number(struct rb_slice pattern, uint8_t *out, size_t cap)
{
    struct rb_writer writer = rb_writer_over(out, cap);
    struct rb_tokens tokens = rb_tokens_over(pattern);
    uint32_t number = 0;
    for (struct rb_slice token; rb_tokens_next(&tokens, &token);) {
        if (rb_writer_len(&writer) > 0) {
            rb_write_u8(&writer, '.');
        }
        if (rb_slice_equal(token, RB_S("*"))) {
            rb_write_u8(&writer, '$');
            rb_write_decimal(&writer, ++number);
        } else {
            rb_write_slice(&writer, token);
        }
    }
    return writer.ok ? rb_writer_len(&writer) : 0;
}
