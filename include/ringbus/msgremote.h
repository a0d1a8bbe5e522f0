/* msgremote.h - a store (msgstore.h) evicts segments whose messages its owner has copied to a bucket
 * (docs/internals/objects.md).
 *
 * Such a message is *remote*: it stays in the index, and a get asks the owner for its body. Evictions are part of the
 * store's checkpoints, and the second one after them frees the files.
 */
#pragma once

#include "ringbus/msgstore.h"

/** What may be evicted: segments with no message beyond `through_seq`, oldest first, while one of the limits is passed. */
struct rb_msgremote_limits {
    uint64_t through_seq;
    uint64_t local_bytes; /* that stay; UINT64_MAX: no limit */
    uint64_t before_ns;   /* older messages need not stay; 0: no limit */
};
/** Also keeps new segments small enough for the limits. True: call again, since there may be more. */
bool rb_msgremote_evict(struct rb_msgstore *store, const struct rb_msgremote_limits *limits);

/** What the local messages take, a little more than they count. UINT64_MAX: no message is remote. */
uint64_t rb_msgremote_local_bytes(const struct rb_msgstore *store);
/** The records of all messages that were appended since the store was opened. */
uint64_t rb_msgremote_appended_bytes(const struct rb_msgstore *store);
/** The files of evicted and emptied segments that checkpoints still hold. */
uint64_t rb_msgremote_held_bytes(const struct rb_msgstore *store);
/** True if message `seq`, which exists, is remote. */
bool rb_msgremote_has(struct rb_msgstore *store, uint64_t seq);
/** First local message with a sequence >= seq; 0: none. */
uint64_t rb_msgremote_next_local(struct rb_msgstore *store, uint64_t seq);
/** True if the index was built from the segments, so that it lacks the remote messages. */
bool rb_msgremote_forgot(const struct rb_msgstore *store);

/** Appends a message that is remote from the start. It counts as `bytes`; its payload is not used. Errors as of rb_msgstore_append(). */
[[nodiscard]] enum rb_err rb_msgremote_append(struct rb_msgstore *store,
                                              const struct rb_message *message, uint32_t bytes);

/** LOADED follows for all that wait for a remote message. */
void rb_msgremote_wake(struct rb_msgstore *store);

/**
 * Makes a message local again; no-op if it is, or does not exist. RB_ERR_INVALID: an older one beside it is still remote.
 * RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_msgremote_put_back(struct rb_msgstore *store,
                                                const struct rb_message *message);
