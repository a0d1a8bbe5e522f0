/* msgtidy.h - a store (msgstore.h) gives back the disk space that it would keep until more messages came.
 *
 * By itself a store compacts only segments that are sealed and at least half empty, and its index keeps
 * the size that it once had. After rb_msgtidy_begin() and two checkpoints, its segments take at most
 * one and a half times their messages, and its index about twice what it needs, packed if its form says so.
 * Where the disk cannot spare that much, rb_msgtidy_set_need() asks for less.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct rb_msgstore;

/** The length of its segments together, with removed messages and holes. */
uint64_t rb_msgtidy_segment_bytes(const struct rb_msgstore *store);
/** What its index takes in a checkpoint, at most. */
uint64_t rb_msgtidy_index_bytes(const struct rb_msgstore *store);
/** The part of that which its messages need. */
uint64_t rb_msgtidy_index_used_bytes(const struct rb_msgstore *store);

/** How checkpoints write the pages of the index. A view is plain, unless the store has remote messages. */
enum rb_msgtidy_form {
    RB_MSGTIDY_PLAIN,
    RB_MSGTIDY_FAST, /* packed pages stay; changed ones are not packed, if the index has several */
    RB_MSGTIDY_PACKED,
};

/** For the calls that follow. A new store is plain, and an opened one keeps the form of its files. */
void rb_msgtidy_set_form(struct rb_msgstore *store, enum rb_msgtidy_form form);

/** What the disk's free space allows. */
struct rb_msgtidy_need {
    uint32_t parts;          /* segments may waste 1 / parts of their messages; up to 2: a half */
    uint64_t move_bytes_max; /* rb_msgtidy_begin() moves about so much; 0: no limit */
};

/** For the calls that follow. A new store has zeroes. */
void rb_msgtidy_set_need(struct rb_msgstore *store, struct rb_msgtidy_need need);

/** The bytes that this would free, and those that it would move for that. 0 for a store in memory. */
uint64_t rb_msgtidy_waste(const struct rb_msgstore *store, uint64_t *ret_moved_bytes);
/**
 * Begins to compact the sparsest segments, also the open one, and to build a sparse index anew.
 * Returns the bytes that it will move.
 */
uint64_t rb_msgtidy_begin(struct rb_msgstore *store);
/** True until that has ended, or waits for room. Two checkpoints then free the space. */
bool rb_msgtidy_works(const struct rb_msgstore *store);
