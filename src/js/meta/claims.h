/* claims.h - what the streams of an account take in all homes and servers: subjects, reserved bytes, and their
 * number. A request is compared with all of them at once. */
#pragma once

#include "js/meta/assignment.h"

/** What a stream takes of its account's limit: max_bytes for each replica. */
int64_t rb_js_claimed_bytes(const struct rb_js_stream_config *config);

/** The other streams of an account, as one configuration meets them. */
struct rb_js_claimed {
    int64_t streams;
    int64_t reserved_bytes; /* rb_js_claimed_bytes(), in the same kind of storage */
    bool overlap;           /* one of them has a subject of the configuration */
};
/** Compares `config` with all streams but `but`, which may be NULL. False: memory was refused. */
bool rb_js_claims_compare(struct rb_js_account *account, const struct rb_js_stream_config *config,
                          const struct rb_js_assignment *but, struct rb_js_claimed *ret_claimed);
/** If this stream has a subject that overlaps `subject`, which is likely, no other one has. NULL: not known. */
const struct rb_js_assignment *rb_js_claims_guess(struct rb_js_account *account,
                                                  struct rb_slice subject);
/** Call whenever an assignment gets another document; NULL: it had none, or has none from now on. */
void rb_js_claims_change(struct rb_js_account *account, const struct rb_js_meta_record *before,
                         const struct rb_js_meta_record *doc);
/** Frees them; the next comparison collects them from the assignments. */
void rb_js_claims_forget(struct rb_js_account *account);
