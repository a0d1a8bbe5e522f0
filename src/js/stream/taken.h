/* taken.h - the subjects that the streams of an account capture, as one set: a new stream is
 * compared with all others at once (rb_js_stream_subjects_check).
 *
 * The set (account->taken) is built when first needed, grows with new streams, and is dropped when
 * a stream changes or is deleted.
 */
#pragma once

#include "js/doc/doc.h"

struct rb_js_account;
struct rb_js_stream;
struct rb_subject_set;

/** Adds subjects to a set, which lends them. False: memory refused. */
bool rb_js_subjects_add(struct rb_subject_set *set, const struct rb_doc_strings *subjects);
/** The same with copies of their texts in `arena`. */
bool rb_js_subjects_copy(struct rb_subject_set *set, struct rb_arena *arena,
                         const struct rb_doc_strings *subjects);
/** Adds the subjects of a new stream. */
void rb_js_taken_add(const struct rb_js_stream *stream);
void rb_js_taken_forget(struct rb_js_account *account);
