/* subject_set.c - see subject_set.h.
 *
 *   root --a--> node --*--> node (ends)        members: a.*  a.b.>  a.b.c
 *                    --b--> node (tails) --c--> node (ends)
 *
 * 1. `members` of a node are all subjects that end at it or below it. A final '>' has no node: it
 *    counts in `tails` of the one before.
 * 2. A query visits a node at most once, so the stack needs as many places as there are nodes.
 */
#include "base/subject_set.h"

#include <string.h>

#include "ringbus/check.h"

#define CAP_FIRST 64u
#define NO_PARENT 0u    /* the root has no parent */
#define TOKENS_USUAL 2u /* that a subject does not share with others */

struct rb_subject_node {
    struct rb_slice token;
    uint32_t parent, depth; /* tokens up to here */
    uint32_t star;          /* the child '*' */
    uint32_t child, next;   /* the first other child; the next one of the parent */
    uint32_t ends, tails, members;
};

void rb_subject_set_init(struct rb_subject_set *set, struct rb_budget *budget)
{
    *set = (struct rb_subject_set){ .budget = budget };
}

void rb_subject_set_deinit(struct rb_subject_set *set)
{
    rb_free(set->budget, set->nodes, set->cap * sizeof(*set->nodes));
    rb_free(set->budget, set->table, 2 * set->cap * sizeof(*set->table));
    rb_free(set->budget, set->stack, set->cap * sizeof(*set->stack));
    rb_free(set->budget, set->tokens, set->token_cap * sizeof(*set->tokens));
    rb_subject_set_init(set, set->budget);
}

static bool is(struct rb_slice token, uint8_t wildcard)
{
    return token.len == 1 && token.ptr[0] == wildcard;
}

/* Takes the next token off `rest`; .ptr is NULL behind the last one. */
static struct rb_slice next_token(struct rb_slice *rest)
{
    const uint8_t *dot = memchr(rest->ptr, '.', rest->len);
    size_t len = dot == NULL ? rest->len : (size_t)(dot - rest->ptr);
    struct rb_slice token = rb_slice_of(rest->ptr, len);
    *rest = dot == NULL ? rb_slice_of(NULL, 0) : rb_slice_of(dot + 1, rest->len - len - 1);
    return token;
}

/* The place in the table of a child, or where it would be. */
static uint32_t *place_of(const struct rb_subject_set *set, uint32_t parent, struct rb_slice token)
{
    uint32_t mask = 2 * set->cap - 1;
    uint64_t hash = rb_slice_hash(token) + parent * UINT64_C(0x9E3779B97F4A7C15);
    uint32_t at = (uint32_t)(hash ^ hash >> 32) & mask;
    while (set->table[at] != NO_PARENT &&
           (set->nodes[set->table[at]].parent != parent ||
            !rb_slice_equal(set->nodes[set->table[at]].token, token))) {
        at = (at + 1) & mask;
    }
    return &set->table[at];
}

/* Makes room for `cap` nodes, a power of two. */
static bool grow_to(struct rb_subject_set *set, uint32_t cap)
{
    struct rb_subject_set grown = { .budget = set->budget, .count = set->count, .cap = cap };
    grown.nodes = rb_alloc(set->budget, grown.cap * sizeof(*grown.nodes));
    grown.table = rb_alloc(set->budget, 2 * grown.cap * sizeof(*grown.table));
    grown.stack = rb_alloc(set->budget, grown.cap * sizeof(*grown.stack));
    if (grown.nodes == NULL || grown.table == NULL || grown.stack == NULL) {
        rb_free(set->budget, grown.nodes, grown.cap * sizeof(*grown.nodes));
        rb_free(set->budget, grown.table, 2 * grown.cap * sizeof(*grown.table));
        rb_free(set->budget, grown.stack, grown.cap * sizeof(*grown.stack));
        return false;
    }
    if (set->count == 0) {
        grown.count = 1; /* the root */
    } else {
        memcpy(grown.nodes, set->nodes, set->count * sizeof(*grown.nodes));
    }
    for (uint32_t i = 1; i < grown.count; i++) {
        if (!is(grown.nodes[i].token, '*')) {
            *place_of(&grown, grown.nodes[i].parent, grown.nodes[i].token) = i;
        }
    }
    grown.tokens = set->tokens;
    grown.token_cap = set->token_cap;
    set->tokens = NULL;
    set->token_cap = 0;
    rb_subject_set_deinit(set);
    *set = grown;
    return true;
}

static bool grow_set(struct rb_subject_set *set)
{
    return grow_to(set, set->cap == 0 ? CAP_FIRST : set->cap * 2);
}

bool rb_subject_set_reserve(struct rb_subject_set *set, uint32_t subject_count)
{
    uint64_t nodes = (uint64_t)subject_count * TOKENS_USUAL + 1;
    uint32_t cap = CAP_FIRST;
    while (cap < nodes && cap <= UINT32_MAX / 4) {
        cap *= 2;
    }
    return cap <= set->cap || grow_to(set, cap);
}

/* The child for `token`, made when there is none. There is room. */
static uint32_t need_child(struct rb_subject_set *set, uint32_t parent, struct rb_slice token)
{
    struct rb_subject_node *nodes = set->nodes;
    uint32_t *place = is(token, '*') ? &nodes[parent].star : place_of(set, parent, token);
    if (*place != NO_PARENT) {
        return *place;
    }
    uint32_t made = set->count++;
    nodes[made] = (struct rb_subject_node){ .token = token,
                                            .parent = parent,
                                            .depth = nodes[parent].depth + 1 };
    if (!is(token, '*')) {
        nodes[made].next = nodes[parent].child;
        nodes[parent].child = made;
    }
    *place = made;
    return made;
}

/* Puts the tokens of `subject` into set->tokens; their number, 0: memory refused. */
static uint32_t split(struct rb_subject_set *set, struct rb_slice subject)
{
    uint32_t count = 0;
    while (subject.ptr != NULL) {
        if (count == set->token_cap && !RB_GROW(set->budget, set->tokens, set->token_cap, 16)) {
            return 0;
        }
        set->tokens[count++] = next_token(&subject);
    }
    return count;
}

bool rb_subject_set_add(struct rb_subject_set *set, struct rb_slice subject)
{
    uint32_t at = 0;
    if (set->count == 0 && !grow_set(set)) {
        return false;
    }
    set->nodes[0].members++;
    while (subject.ptr != NULL) {
        struct rb_slice token = next_token(&subject);
        if (is(token, '>')) {
            set->nodes[at].tails++;
            set->last = 2 * at + 1;
            return true;
        }
        if (set->count == set->cap && !grow_set(set)) {
            return false;
        }
        at = need_child(set, at, token);
        set->nodes[at].members++;
    }
    set->nodes[at].ends++;
    set->last = 2 * at;
    return true;
}

void rb_subject_set_remove(struct rb_subject_set *set, struct rb_slice subject)
{
    uint32_t at = 0;
    set->nodes[0].members--;
    while (subject.ptr != NULL) {
        struct rb_slice token = next_token(&subject);
        if (is(token, '>')) {
            set->nodes[at].tails--;
            return;
        }
        at = is(token, '*') ? set->nodes[at].star : *place_of(set, at, token);
        rb_assert(at != NO_PARENT && set->nodes[at].members > 0);
        set->nodes[at].members--;
    }
    set->nodes[at].ends--;
}

/* Counts members that end here or below and match the remaining tokens; pushes the other nodes to
 * visit. */
static uint32_t visit(struct rb_subject_set *set, uint32_t at, uint32_t token_count, bool covers,
                      uint32_t *stacked)
{
    const struct rb_subject_node *node = &set->nodes[at];
    if (node->depth == token_count) {
        return node->ends;
    }
    struct rb_slice token = set->tokens[node->depth];
    if (is(token, '>')) {
        return covers ? node->tails : node->members - node->ends;
    }
    if (node->star != NO_PARENT) {
        set->stack[(*stacked)++] = node->star;
    }
    if (!is(token, '*')) {
        uint32_t child = *place_of(set, at, token);
        if (child != NO_PARENT) {
            set->stack[(*stacked)++] = child;
        }
    } else if (!covers) {
        for (uint32_t child = node->child; child != NO_PARENT; child = set->nodes[child].next) {
            set->stack[(*stacked)++] = child;
        }
    }
    return node->tails;
}

static uint32_t count_members(struct rb_subject_set *set, struct rb_slice subject, bool covers,
                              uint32_t most)
{
    uint32_t stacked = 1, found = 0;
    if (set->count == 0) {
        return 0;
    }
    uint32_t token_count = split(set, subject);
    if (token_count == 0) {
        return most; /* memory was refused */
    }
    set->stack[0] = 0;
    while (stacked > 0 && found < most) {
        const uint32_t at = set->stack[--stacked];
        const uint32_t count = visit(set, at, token_count, covers, &stacked);
        if (count > 0) {
            found += count;
            set->last = 2 * at + (set->nodes[at].depth < token_count);
        }
    }
    return found < most ? found : most;
}

uint32_t rb_subject_set_overlaps(struct rb_subject_set *set, struct rb_slice subject, uint32_t most)
{
    return count_members(set, subject, false, most);
}

uint32_t rb_subject_set_covers(struct rb_subject_set *set, struct rb_slice subject, uint32_t most)
{
    return count_members(set, subject, true, most);
}
