/* msgmove.h - an open store moves to the home of another thread (docs/internals/storage.md#moving-a-store).
 *
 *   rb_msgmove_halt() --> rb_msgmove_is_idle() --> rb_msgmove_leave() --> rb_msgmove_arrive()
 *
 * Its index, its cursors and the blocks that it has written stay where they are in memory. */
#pragma once

#include "ringbus/msgstore.h"

/** False while it has damage, a view, a pin, a wipe or spilled pages, or more segments than a turn can visit. */
bool rb_msgmove_is_able(const struct rb_msgstore *store);
/** Stops its compaction, or lets that go on. */
void rb_msgmove_halt(struct rb_msgstore *store, bool halted);
/** True if it has no operation and no event under way. */
bool rb_msgmove_is_idle(const struct rb_msgstore *store);
/**
 * Takes a store that is able and idle out of its home and that one's budget, and closes its files. Nobody may wait for a
 * body, or have a slice of one. Returns the bytes that it has yet to write.
 */
uint64_t rb_msgmove_leave(struct rb_msgstore *store);
/** Allocates what a home needs for its first store with files. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_msgmove_prepare(struct rb_msgstore_home *home);
/** Puts it into a prepared home. `directory`: where its files are now; unused for a store in memory. */
void rb_msgmove_arrive(struct rb_msgstore *store, struct rb_msgstore_home *home,
                       const char *directory);
