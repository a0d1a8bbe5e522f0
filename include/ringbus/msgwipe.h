/* msgwipe.h - removes every copy of erased messages from the files of a store (docs/internals/storage.md).
 *
 *   rb_msgstore_remove(erase) -> DUE --begin()--> WORKS <-> NEEDS_CHECKPOINT -> NONE, or DUE again
 *
 * 1. Erasing overwrites the message's record. A wipe also reaches copies that compaction, staging or a
 *    crash have left, and the subject in both checkpoints.
 * 2. A wipe covers what was erased before begin(), and writes the whole index twice.
 * 3. Checkpoints record that a wipe is due or unfinished: a store that opens with one is DUE. So is the
 *    copy that a view makes of a store that ever erased a message.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/msgstore.h"

enum rb_msgwipe_state {
    RB_MSGWIPE_NONE,
    RB_MSGWIPE_DUE,
    RB_MSGWIPE_WORKS, /* or waits: for the end of a view, or for room to move messages */
    RB_MSGWIPE_NEEDS_CHECKPOINT,
};

/** True if a store of the home is not in state NONE. */
bool rb_msgwipe_any(const struct rb_msgstore_home *home);
enum rb_msgwipe_state rb_msgwipe_state(const struct rb_msgstore *store);
/** True if the store has ever erased a message. */
bool rb_msgwipe_ever(const struct rb_msgstore *store);
/** Call in state DUE. */
void rb_msgwipe_begin(struct rb_msgstore *store);
/** When the last wipe began, by the clock of the home's env. */
uint64_t rb_msgwipe_begun_ns(const struct rb_msgstore *store);
