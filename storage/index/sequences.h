/* sequences.h - the table of messages by sequence: place, subject, time and size, in blocks that
 * exist while one of their messages does. */
#pragma once

#include "storage/index/runs.h"

#define RB_SEQUENCES_BLOCK 252u

/* struct rb_index_message in its stored form, with the leaf (subjects.h) in place of the
 * subject. */
struct rb_sequences_entry {
    uint32_t place;
    uint32_t leaf;
    uint32_t bytes;
    uint32_t time_low; /* microseconds since the block's base, low half */
};

struct rb_sequences_block {
    uint64_t base_us;
    /* handle of 252 high halves, and if its block has the room, of 252 notes; 0: all are 0 */
    uint32_t time_high;
    uint32_t pad;
    uint64_t live[4]; /* a bit per message */
    struct rb_sequences_entry entries[RB_SEQUENCES_BLOCK];
};

/* Stored in page 0 of a frozen index. */
struct rb_sequences {
    uint32_t root;        /* runs over block numbers */
    uint32_t tail;        /* handle of the last block, if it still exists */
    uint64_t tail_number; /* number of the last block */
    uint64_t first;       /* first existing sequence; undefined if count is 0 */
    uint64_t last;        /* last used sequence */
    uint64_t count;
    uint64_t newest_us;  /* time of the message appended last */
    uint64_t highest_us; /* highest time of all appended messages */
    uint64_t setback_us; /* largest difference by which a time was below an earlier one */
};

/** Allocations that one append may need. */
uint32_t rb_sequences_needs(const struct rb_pages *pages, const struct rb_sequences *table);
/** Appends a message; `seq` is above table->last; room was reserved. */
void rb_sequences_append(struct rb_pages *pages, struct rb_sequences *table, uint64_t seq,
                         const struct rb_sequences_entry *entry, uint64_t time_us);
/** Gives the message that was just appended a note. */
void rb_sequences_set_note(struct rb_pages *pages, const struct rb_sequences *table, uint32_t note);
/** The note of a message; 0: it has none, or does not exist. */
uint32_t rb_sequences_note(const struct rb_pages *pages, const struct rb_sequences *table,
                           uint64_t seq);
/** Removes a message; false: it does not exist. */
bool rb_sequences_remove(struct rb_pages *pages, struct rb_sequences *table, uint64_t seq);
/** As rb_index_erase. */
void rb_sequences_erase(struct rb_pages *pages, const struct rb_sequences *table, uint64_t seq);
/** Finds a message; borrowed until the next change; NULL: it does not exist. */
const struct rb_sequences_entry *rb_sequences_find(const struct rb_pages *pages,
                                                   const struct rb_sequences *table, uint64_t seq);
struct rb_sequences_entry *rb_sequences_edit(struct rb_pages *pages, struct rb_sequences *table,
                                             uint64_t seq);
/** True if pages->found_handle is the block with this number. */
static inline bool rb_sequences_was_found(const struct rb_pages *pages, uint64_t number)
{
    return pages->found_handle != 0 && pages->found_number == number;
}
/** True if the message exists. Looks into its block only if the counts leave a doubt. */
bool rb_sequences_has(const struct rb_pages *pages, const struct rb_sequences *table, uint64_t seq);
/** Time of an existing message. */
uint64_t rb_sequences_time_us(const struct rb_pages *pages, const struct rb_sequences *table,
                              uint64_t seq);
/**
 * First existing sequence >= seq, last existing one <= seq, first missing one in seq..last; 0:
 * none.
 */
uint64_t rb_sequences_next(const struct rb_pages *pages, const struct rb_sequences *table,
                           uint64_t seq);
uint64_t rb_sequences_prev(const struct rb_pages *pages, const struct rb_sequences *table,
                           uint64_t seq);
uint64_t rb_sequences_gap(const struct rb_pages *pages, const struct rb_sequences *table,
                          uint64_t seq);
/** First existing sequence with a time >= time_us; 0: none. */
uint64_t rb_sequences_at_time(const struct rb_pages *pages, const struct rb_sequences *table,
                              uint64_t time_us);
/** Number of messages below `seq`. */
uint64_t rb_sequences_below(const struct rb_pages *pages, const struct rb_sequences *table,
                            uint64_t seq);
