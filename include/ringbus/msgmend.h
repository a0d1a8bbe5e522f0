/* msgmend.h - messages whose text on the disk is damaged get it back from another copy of the store (docs/internals/storage.md).
 *
 *   offer() -> get() finds damage: RB_ERR_BUSY --next() names it--> put() or give_up() -> LOADED: get() again
 *
 * The index knows each message; its sequence, time and subject are not in doubt. A text that was put back is in
 * memory until the messages of its file have moved to another one, which begins at once.
 */
#pragma once

#include "ringbus/msgstore.h"

/** Texts that were put back and are not on the disk yet. */
#define RB_MSGMEND_BYTES_MAX (64u << 20)

/**
 * Somebody will look for the texts of damaged messages. Until then, and after `offered` false,
 * rb_msgstore_get() returns RB_ERR_CORRUPT for them. Each offer includes those that were given up.
 */
void rb_msgmend_offer(struct rb_msgstore *store, bool offered);
/**
 * For a scrub: drops what the cache has of the segment with message `seq`, so that gets read it from the disk. Returns the
 * first sequence of the next segment, or UINT64_MAX.
 */
uint64_t rb_msgmend_uncache(struct rb_msgstore *store, uint64_t seq);
/** The next damaged message from `seq` on whose text is looked for; 0: there is none. */
uint64_t rb_msgmend_next(const struct rb_msgstore *store, uint64_t seq);
/**
 * Gives a message its text back; all of it is copied. RB_ERR_MISSING: nobody looks for it any more;
 * RB_ERR_INVALID: another message; RB_ERR_FULL: try later; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_msgmend_put(struct rb_msgstore *store,
                                         const struct rb_message *message);
/**
 * Makes the texts that were put back durable, in a store without other changes since it was opened: writes its
 * restored checkpoint again. CHECKPOINTED follows. RB_ERR_BUSY: some have not moved yet; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_msgmend_save(struct rb_msgstore *store);
/** No copy has it: rb_msgstore_get() returns RB_ERR_CORRUPT until the next offer. */
void rb_msgmend_give_up(struct rb_msgstore *store, uint64_t seq);
