/* expiry.h - finds the messages of a stream that are due to expire, and the next due time, without
 * visiting all messages.
 *
 * Messages with a TTL of their own are in a heap by due time, which counts while the stream allows them. All others share the stream's
 * max_age: since times never decrease, the oldest message expires first, and only the position of
 * the search is stored. Messages that never expire, and messages that leave no delete marker, are
 * ascending lists of sequences.
 */
#pragma once

#include "json/doc.h"
#include "js/doc/config.h"
#include "js/stream/heap.h"
#include "ringbus/msgstore.h"

struct rb_js_saved_place;
/** Ascending sequences. */
struct rb_js_seqs {
    uint64_t *items;
    uint32_t begin, end, cap; /* in force: items[begin..end) */
};
struct rb_js_expiry {
    struct rb_budget *budget;
    struct rb_js_heap heap;
    struct rb_js_seqs forever, quiet;
    uint32_t tidy_at; /* next place in the heap that rb_js_expiry_tidy() checks */
    uint64_t age_seq; /* messages below this were checked: they expire otherwise or never */
};

void rb_js_expiry_init(struct rb_js_expiry *expiry, struct rb_budget *budget);
void rb_js_expiry_deinit(struct rb_js_expiry *expiry);
/** False: memory refused. */
bool rb_js_expiry_add(struct rb_js_expiry *expiry, uint64_t due_ns, uint64_t seq);
bool rb_js_expiry_add_forever(struct rb_js_expiry *expiry, uint64_t seq);
bool rb_js_expiry_add_quiet(struct rb_js_expiry *expiry, uint64_t seq);
bool rb_js_expiry_is_quiet(const struct rb_js_expiry *expiry, uint64_t seq);
/**
 * Removes and returns the next message due by `now_ns`; 0: none found yet, call again. False: none is due.
 */
bool rb_js_expiry_next(struct rb_js_expiry *expiry, const struct rb_msgstore *store,
                       const struct rb_js_stream_config *config, uint64_t now_ns,
                       uint64_t *ret_seq);
/** When the next message is due, or earlier; UINT64_MAX: none. */
uint64_t rb_js_expiry_due(struct rb_js_expiry *expiry, const struct rb_msgstore *store,
                          const struct rb_js_stream_config *config);
/** Call after max_age changed: checks all messages again. */
void rb_js_expiry_again(struct rb_js_expiry *expiry);
/**
 * Call with each addition: checks two entries, and drops those whose messages are gone. So stale
 * entries stay few, and no call takes long.
 */
void rb_js_expiry_tidy(struct rb_js_expiry *expiry, const struct rb_msgstore *store);
/** Call after many messages, mostly old ones, were removed. */
void rb_js_expiry_purged(struct rb_js_expiry *expiry, const struct rb_msgstore *store);
/**
 * Writes at most *steps entries, and subtracts them from *steps; *list: 0 at first. False: there
 * are more.
 */
bool rb_js_expiry_save(const struct rb_js_expiry *expiry, bool allows_ttl, uint32_t *list,
                       struct rb_js_saved_place *place, struct rb_out *out, uint32_t *steps);
/** Reads one entry of the first list that was written. */
[[nodiscard]] enum rb_err rb_js_expiry_load_due(struct rb_js_expiry *expiry,
                                                struct rb_reader *reader);
/** The same for the other two: `seqs` is expiry->forever or expiry->quiet. */
[[nodiscard]] enum rb_err rb_js_expiry_load_seq(struct rb_js_expiry *expiry,
                                                struct rb_js_seqs *seqs, struct rb_reader *reader);
