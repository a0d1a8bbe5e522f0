/* config_exports.c - see config_exports.h.
 *
 * An export covers a subject only if the subject begins with the export's tokens before its first
 * wildcard. So exports are kept by these tokens, and a look-up tries each beginning of the subject.
 */
#include "server/config/config_exports.h"

#include <string.h>

#include "proto/subject.h"

bool rb_places_make(struct rb_load *load, uint32_t count, struct rb_places *ret_places)
{
    uint32_t cap = 4;
    while (cap < count) {
        cap *= 2;
    }
    *ret_places = (struct rb_places){ .heads = rb_load_take(load, cap * sizeof(uint32_t)),
                                      .next = rb_load_take(load, (count + 1) * sizeof(uint32_t)),
                                      .mask = cap - 1 };
    return ret_places->heads != NULL && ret_places->next != NULL;
}

uint32_t *rb_places_head(const struct rb_places *places, struct rb_slice subject)
{
    return &places->heads[rb_slice_hash(subject) & places->mask];
}

void rb_places_add(const struct rb_places *places, struct rb_slice subject, uint32_t index)
{
    uint32_t *head = rb_places_head(places, subject);
    places->next[index] = *head;
    *head = index + 1;
}

/** Returns the tokens before the first wildcard, without the dot behind them. */
static struct rb_slice literal_part(struct rb_slice subject)
{
    struct rb_tokens tokens = rb_tokens_over(subject);
    struct rb_slice token;
    size_t len = 0;
    while (rb_tokens_next(&tokens, &token)) {
        if (rb_slice_equal(token, RB_S("*")) || rb_slice_equal(token, RB_S(">"))) {
            return rb_slice_of(subject.ptr, len);
        }
        len = (size_t)(token.ptr - subject.ptr) + token.len;
    }
    return subject;
}

static bool fill(struct rb_load *load, const struct rb_policy_account *account,
                 struct rb_places *index)
{
    if (!rb_places_make(load, account->export_count, index)) {
        index->heads = NULL;
        return false;
    }
    for (uint32_t i = 0; i < account->export_count; i++) {
        rb_places_add(index, literal_part(account->exports[i].subject), i);
    }
    return true;
}

bool rb_exports_walk(struct rb_load *load, struct rb_places *indexes,
                     const struct rb_import *import, struct rb_export_walk *ret_walk)
{
    const struct rb_policy_account *exporter = &load->accounts[import->account];
    struct rb_places *index = &indexes[import->account];
    if (index->heads == NULL && !fill(load, exporter, index)) {
        return false;
    }
    *ret_walk = (struct rb_export_walk){
        .exporter = exporter, .index = index, .subject = import->subject, .service = import->service
    };
    ret_walk->at = *rb_places_head(index, RB_S(""));
    return true;
}

/** Makes the beginning of the subject a token longer. False: it was the whole subject. */
static bool lengthen(struct rb_export_walk *walk)
{
    const struct rb_slice subject = walk->subject;
    if (walk->prefix_len == subject.len) {
        return false;
    }
    size_t from = walk->prefix_len + (walk->prefix_len > 0);
    const uint8_t *dot = memchr(subject.ptr + from, '.', subject.len - from);
    walk->prefix_len = dot == NULL ? subject.len : (size_t)(dot - subject.ptr);
    walk->at = *rb_places_head(walk->index, rb_slice_of(subject.ptr, walk->prefix_len));
    return true;
}

const struct rb_export *rb_exports_next(struct rb_export_walk *walk)
{
    do {
        while (walk->at != 0) {
            const struct rb_export *export = &walk->exporter->exports[walk->at - 1];
            walk->at = walk->index->next[walk->at - 1];
            if (export->service == walk->service &&
                literal_part(export->subject).len == walk->prefix_len &&
                rb_subject_subset(walk->subject, export->subject)) {
                return export;
            }
        }
    } while (lengthen(walk));
    return NULL;
}
