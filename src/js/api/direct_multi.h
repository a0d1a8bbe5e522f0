/* direct_multi.h - finds the last message of each subject that matches one of several filters; runs
 * in slices, since there may be millions. */
#pragma once

#include "json/doc.h"
#include "ringbus/msgstore.h"

/** Limit for the messages found. */
#define RB_JS_MULTI_MAX 1024u

struct rb_js_multi;

/** Copies the filters; empty ones match nothing. NULL: memory refused. */
struct rb_js_multi *rb_js_multi_create(struct rb_budget *budget, const struct rb_slice *filters,
                                       uint32_t filter_count, uint64_t up_to_seq);
void rb_js_multi_destroy(struct rb_js_multi *multi); /* NULL is allowed */

enum rb_js_multi_result {
    RB_JS_MULTI_MORE, /* the slice ended first */
    RB_JS_MULTI_DONE,
    RB_JS_MULTI_TOO_MANY, /* or memory was refused */
};
/** Runs about `steps` steps. Subjects added or removed meanwhile may be missed. */
enum rb_js_multi_result rb_js_multi_go_on(struct rb_js_multi *multi,
                                          const struct rb_msgstore *store, uint32_t steps);
/** After DONE: the sequences, ascending, each once. Valid as long as `multi`. */
const uint64_t *rb_js_multi_seqs(const struct rb_js_multi *multi, uint32_t *ret_count);
