/* message_get.h - requests of MSG.GET and DIRECT.GET: one message or several, by sequence, subject
 * or time. */
#pragma once

#include "json/doc.h"

struct rb_msgstore;
struct rb_msgstore_scan;

struct rb_js_message_get {
    uint64_t seq, up_to_seq;
    struct rb_slice last_by_subj, next_by_subj;
    int64_t batch, max_bytes;
    int64_t start_time, up_to_time;
    struct rb_doc_strings multi_last;
    bool no_hdr;
};
extern const struct rb_doc_type rb_js_message_get_type;

/** True if the request combines options that exclude each other. */
bool rb_js_message_get_conflicts(const struct rb_js_message_get *get);
/**
 * Finds the one requested message; 0: there is none. Not for multi_last. If a filter may match very
 * many subjects, *ret_scan is a query that finds the message, else NULL. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_message_get_find(const struct rb_js_message_get *get,
                                                 const struct rb_msgstore *store, uint64_t *ret_seq,
                                                 struct rb_msgstore_scan **ret_scan);

/** The answer to a get for which the bucket has failed. */
#define RB_JS_NO_OBJECT "message is in object storage, and cannot be read now"
