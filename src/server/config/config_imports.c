/* config_imports.c - checks imports against exports when every account is known.
 *
 * 1. An import is valid when an export of its kind covers its subject and permits the importer. An
 *    export of exactly the import's subject decides alone; otherwise any that covers it may.
 * 2. An import leads from its subject in the exporter to its local subject in the importer.
 *    Following such steps must never form a cycle: next(i) are the imports of i's exporter, of the
 *    same kind, whose local subject overlaps i's subject. Found by a walk with an explicit stack,
 *    which enters each import once. An import from its own account does not lead to itself: no
 *    message passes it twice (core/deliver/service.c).
 */
#include "server/config/config_load.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "proto/subject.h"
#include "proto/transform.h"
#include "server/config/config_exports.h"

#define SUBJECT_MAX 4096 /* of an import, its wildcards numbered */

/* ------------------------------------------------------------------ imports against exports */

static bool lets_in(const struct rb_export *export, const struct rb_policy_account *importer,
                    uint32_t importer_index, struct rb_slice subject)
{
    if (!export->restricted) {
        return true;
    }
    if (export->account_token_position > 0) {
        return rb_slice_equal(rb_subject_token(subject, export->account_token_position),
                              importer->name);
    }
    for (uint32_t i = 0; i < export->account_count; i++) {
        if (export->accounts[i] == importer_index) {
            return true;
        }
    }
    return false;
}

/**
 * Invariant 1. A service keeps the export that it uses: the exact one, else the first of the
 * account.
 */
static bool is_authorized(struct rb_load *load, struct rb_places *indexes, uint32_t importer,
                          struct rb_import *import)
{
    const struct rb_policy_account *exporter = &load->accounts[import->account];
    const struct rb_policy_account *account = &load->accounts[importer];
    struct rb_export_walk walk;
    bool authorized = false, exact = false;
    if (!rb_exports_walk(load, indexes, import, &walk)) {
        return false;
    }
    for (const struct rb_export *export; !exact && (export = rb_exports_next(&walk)) != NULL;) {
        bool in = lets_in(export, account, importer, import->subject);
        uint32_t place = (uint32_t)(export - exporter->exports) + 1;
        exact = rb_slice_equal(export->subject, import->subject);
        authorized = exact ? in : authorized || in;
        if (import->service && (exact || import->exported == 0 || place < import->exported)) {
            import->exported = place;
        }
    }
    return authorized;
}

static bool fail_import(struct rb_load *load, const struct rb_import *import, const char *why)
{
    return rb_load_error(load, load->blocks.accounts, "Error adding %s import \"%.*s\": %s",
                         import->service ? "service" : "stream", RB_S_ARG(import->subject), why);
}

/** `to` of a stream leads from the exporter's subject; of a service, to it. */
static bool check_transform(struct rb_load *load, const struct rb_import *import)
{
    struct rb_slice source = import->service ? import->to : import->subject;
    struct rb_slice destination = import->service ? import->subject : import->to;
    struct rb_transform *transform = NULL;
    char error[RB_TRANSFORM_ERROR_MAX], why[RB_TRANSFORM_ERROR_MAX + 256];
    if (import->to.len == 0 || rb_slice_equal(import->to, import->subject) ||
        !rb_subject_has_wildcard(import->subject)) {
        return true;
    }
    /* nats-server compiles a service's transform in the direction subject -> to and reverses it. */
    uint8_t to[SUBJECT_MAX];
    size_t to_len = rb_transform_number(import->to, to, sizeof(to));
    enum rb_err err = rb_transform_create(RB_TRANSFORM_IMPORT, import->subject,
                                          rb_slice_of(to, to_len), &transform, error);
    if (err == RB_OK) {
        rb_transform_destroy(transform);
        return true;
    }
    if (err == RB_ERR_MEMORY) {
        load->out_of_memory = true;
        return false;
    }
    snprintf(why, sizeof(why),
             "failed to create mapping transform for %s import subject from \"%.*s\" to "
             "\"%.*s\": %s",
             import->service ? "service" : "stream", RB_S_ARG(source), RB_S_ARG(destination),
             error);
    return fail_import(load, import, why);
}

static bool check_import(struct rb_load *load, struct rb_places *indexes, uint32_t importer,
                         struct rb_import *import)
{
    if (import->service && import->to.len > 0 && !rb_subject_valid(import->to)) {
        return fail_import(load, import, "sublist: invalid subject");
    }
    if (!rb_subject_valid(import->subject) || !is_authorized(load, indexes, importer, import)) {
        return fail_import(load, import,
                           import->service ? "service import not authorized"
                                           : "stream import not authorized");
    }
    if (import->prefix.len > 0 && rb_subject_has_wildcard(import->prefix)) {
        return fail_import(load, import, "stream import prefix can not contain wildcard tokens");
    }
    struct rb_slice prefix = import->prefix;
    prefix.len -= prefix.len > 0 && prefix.ptr[prefix.len - 1] == '.';
    if (import->prefix.len > 0 && !rb_subject_valid(prefix)) {
        return fail_import(load, import, "stream import prefix is not a valid subject");
    }
    if (!import->service && import->to.len > 0 && !rb_subject_valid(import->to) &&
        !rb_subject_has_wildcard(import->subject)) {
        /* Else the transform's error is reported. */
        return fail_import(load, import, "invalid subject");
    }
    return check_transform(load, import);
}

/** An import on the current path; `next` is the place to continue in the exporter's imports. */
struct import_step {
    uint32_t account, import, next;
};

struct import_walk {
    struct rb_load *load;
    uint32_t *first; /* per account: number of imports before its own */
    uint8_t *state;  /* per import: 0 not seen, 1 on the way, 2 done */
    struct import_step *stack;
    struct rb_slice *local; /* per import: its local subject as a pattern */
};

/** Returns the import's subject in the importer, with "*" for "$1" and functions. */
static struct rb_slice local_pattern(struct rb_load *load, const struct rb_import *import)
{
    struct rb_slice to = import->to.len > 0 ? import->to : import->subject;
    size_t cap = import->prefix.len + 1 + to.len + 1, len = 0;
    uint8_t *out = rb_load_take(load, cap);
    if (out == NULL) {
        return to;
    }
    if (import->prefix.len > 0) {
        memcpy(out, import->prefix.ptr, import->prefix.len);
        len = import->prefix.len;
        out[len++] = '.';
    }
    struct rb_tokens tokens = rb_tokens_over(to);
    struct rb_slice token;
    for (bool first = true; rb_tokens_next(&tokens, &token); first = false) {
        if (!first) {
            out[len++] = '.';
        }
        bool any =
            token.len > 1 && (token.ptr[0] == '$' ? token.ptr[1] >= '1' && token.ptr[1] <= '9'
                                                  : token.ptr[0] == '{');
        if (any) {
            out[len++] = '*';
        } else if (token.len > 0) {
            memcpy(out + len, token.ptr, token.len);
            len += token.len;
        }
    }
    return rb_slice_of(out, len);
}

static const struct rb_import *import_at(const struct import_walk *walk,
                                         const struct import_step *step)
{
    return &walk->load->accounts[step->account].imports[step->import];
}

/** Finds the next import that `step` leads to; false when there is none. */
static bool find_next(const struct import_walk *walk, struct import_step *step,
                      struct import_step *ret_next)
{
    const struct rb_import *import = import_at(walk, step);
    const struct rb_policy_account *exporter = &walk->load->accounts[import->account];
    while (step->next < exporter->import_count) {
        uint32_t at = step->next++;
        if (&exporter->imports[at] != import && exporter->imports[at].service == import->service &&
            rb_subject_overlap(walk->local[walk->first[import->account] + at], import->subject)) {
            *ret_next = (struct import_step){ .account = import->account, .import = at };
            return true;
        }
    }
    return false;
}

/** Walks from one import; true when the path returns to it. */
static bool comes_back(struct import_walk *walk, struct import_step start)
{
    uint32_t depth = 0;
    walk->stack[depth++] = start;
    walk->state[walk->first[start.account] + start.import] = 1;
    while (depth > 0) {
        struct import_step *top = &walk->stack[depth - 1], next;
        if (!find_next(walk, top, &next)) {
            walk->state[walk->first[top->account] + top->import] = 2;
            depth--;
            continue;
        }
        uint8_t *state = &walk->state[walk->first[next.account] + next.import];
        if (*state == 1) {
            fail_import(walk->load, import_at(walk, &next), "import forms a cycle");
            return true;
        }
        if (*state == 0) {
            *state = 1;
            walk->stack[depth++] = next;
        }
    }
    return false;
}

/** Invariant 3. */
static void check_cycles(struct rb_load *load)
{
    uint32_t accounts = load->policy->account_count, total = 0;
    struct import_walk walk = { .load = load,
                                .first = rb_load_take(load, accounts * sizeof(uint32_t)) };
    for (uint32_t a = 0; walk.first != NULL && a < accounts; a++) {
        walk.first[a] = total;
        total += load->accounts[a].import_count;
    }
    walk.state = calloc(total + 1, sizeof(*walk.state));
    walk.stack = calloc(total + 1, sizeof(*walk.stack));
    walk.local = calloc(total + 1, sizeof(*walk.local));
    bool ready =
        walk.first != NULL && walk.state != NULL && walk.stack != NULL && walk.local != NULL;
    load->out_of_memory |= !ready;
    for (uint32_t a = 0; ready && a < accounts; a++) {
        for (uint32_t i = 0; i < load->accounts[a].import_count; i++) {
            walk.local[walk.first[a] + i] = local_pattern(load, &load->accounts[a].imports[i]);
        }
    }
    bool found = false;
    for (uint32_t a = 0; ready && a < accounts; a++) {
        for (uint32_t i = 0; i < load->accounts[a].import_count && !found; i++) {
            if (walk.state[walk.first[a] + i] == 0) {
                found = comes_back(&walk, (struct import_step){ .account = a, .import = i });
            }
        }
    }
    free(walk.state);
    free(walk.stack);
    free(walk.local);
}

void rb_load_check_imports(struct rb_load *load)
{
    struct rb_places *indexes = rb_load_take(load, load->policy->account_count * sizeof(*indexes));
    if (indexes == NULL) {
        return;
    }
    for (uint32_t a = 0; a < load->policy->account_count; a++) {
        for (uint32_t i = 0; i < load->accounts[a].import_count; i++) {
            /* this load made them, and no other thread reads them yet */
            struct rb_import *import = (struct rb_import *)(uintptr_t)&load->accounts[a].imports[i];
            (void)check_import(load, indexes, a, import);
        }
    }
    if (load->errors.count == 0 && !load->out_of_memory) {
        check_cycles(load);
    }
}
