/* index.h - the index of a store's messages by sequence and by subject, in paged memory that can be
 * written out while it changes.
 *
 * Everything lives in *pages* of one growing region addressed by 32-bit handles (units of 8 bytes),
 * never by pointers, so a checkpoint is a copy of the pages, and loading it means reading them.
 * While a checkpoint is being written, a page that is about to change for the first time is copied
 * aside (copy on write): every write goes through rb_pages_edit().
 *
 *   subject tree (radix over bytes) -> leaf { count, first, last, postings }
 *   postings: a tail of up to 56 sequences, chunks of older ones
 *   sequence table: blocks of 252 { place in its segment, leaf, bytes, time in microseconds }
 *
 * Pages without changes since they were written may be dropped from memory (rb_pages_home_trim,
 * rb_index_relieve), and are read again when needed. If reading fails, the call answers as for an empty index, or with
 * RB_ERR_IO, rb_index_lost() becomes true, and the index stays unusable.
 *
 * Memory: 16 bytes for a message, 4 more for the third and further ones of a subject; about 24 for
 * a subject that is a number after a common prefix. A small store takes 64 to 200 KiB; beyond 2 MiB
 * it grows by 2 MiB. Time grows with the length of the subject and the logarithm of the number of
 * messages. bench/micro/bench_index.c measures both.
 */
#pragma once

#include "base/list.h"
#include "ringbus/msgstore.h"

#define RB_PAGE_BYTES 65536u
/** Loading follows every handle of an index with up to so many pages, 16 MiB, which takes 20 ms. */
#define RB_INDEX_FOLLOWED_PAGES 256u
/** Steps of a slice that reading a page counts as. */
#define RB_INDEX_LOAD_STEPS 64u

struct rb_disk;
struct rb_index;

/**
 * Converts a time to the index's microseconds. Stored and requested times are both rounded up, so
 * that no message seems older than it is.
 */
static inline uint64_t rb_index_us(uint64_t time_ns)
{
    return time_ns / 1000 + (time_ns % 1000 != 0);
}

/* Where changed pages go when memory is short (pages_spill.c). Zeroed at first. */
struct rb_pages_spill {
    struct rb_disk *disk; /* NULL: they stay in memory */
    uint8_t *room;        /* aligned memory for one page; its owner sets both */
    uint64_t above_bytes; /* they go while the home holds more; not below its limit */
    uint64_t *sums;       /* for each block: its checksum, or the next free block */
    uint32_t cap, end, free, count;
    uint64_t writes;
    uint32_t stalls; /* reads and writes since the owner has set it to 0 */
};

/* State shared by the indexes of one home. */
struct rb_pages_home {
    uint64_t bytes, limit_bytes; /* of pages, huge pages, and copies aside */
    uint64_t loads, drops;       /* pages read again, and pages dropped */
    struct rb_list queue;        /* bulk pages that may leave (pages_cache.c); its owner inits it */
    /* length of the queue; what it may always hold; what it may hold beyond that for now */
    uint64_t queued, cache_pages, more_pages;
    uint64_t away_count; /* pages that are not in memory */
    struct rb_pages_spill spill;
};
/** True if rb_pages_home_trim has work to do. */
static inline bool rb_pages_home_crowded(const struct rb_pages_home *home)
{
    return home->queued > home->cache_pages + home->more_pages;
}
/** Once a turn, never within a call of an index: drops some bulk pages that are not in use. */
void rb_pages_home_trim(struct rb_pages_home *home);
/** The number of pages that stay because they were read. */
static inline uint64_t rb_pages_home_kept(const struct rb_pages_home *home)
{
    const uint64_t more = home->queued > home->cache_pages ? home->queued - home->cache_pages : 0;
    return more < home->more_pages ? more : home->more_pages;
}
/** Lets so many of them go. */
void rb_pages_home_keep_less(struct rb_pages_home *home, uint64_t count);
/**
 * Reads a dropped page into zeroed memory. *ret_again: one of its copies on disk is bad, so the
 * page has to be written again. An error: the page is lost; always so if `bytes` is NULL, which
 * means that there was no memory, or that the scratch file has failed.
 */
typedef enum rb_err rb_pages_read(void *ctx, uint32_t page, uint8_t *bytes, bool *ret_again);

struct rb_index_message {
    uint64_t seq;
    uint64_t time_us;
    uint32_t place; /* for the segment, opaque here; 32 bits */
    uint32_t bytes; /* size as counted by the store */
    uint32_t
        note; /* of the store, for appending only; costs 8 bytes for each message nearby; 0: none */
    struct rb_slice subject;
};

/** `budget` (may be NULL) outlives the index. Cursors are destroyed before it. */
[[nodiscard]] enum rb_err rb_index_create(struct rb_budget *budget, struct rb_index **ret_index);
void rb_index_destroy(struct rb_index *index);
/** Memory of the index, with copies of frozen pages, without cursors. */
uint64_t rb_index_bytes(const struct rb_index *index);

/**
 * Adds the index to `home`, which counts its memory; `read` reads dropped pages. `home` outlives
 * the index.
 */
void rb_index_join(struct rb_index *index, struct rb_pages_home *home, rb_pages_read *read,
                   void *ctx);
/** False while it frees the pages that a clear has replaced. */
bool rb_index_can_leave(const struct rb_index *index);
/** These two move an index without spilled pages from its home to another one. */
void rb_index_leave(struct rb_index *index);
void rb_index_arrive(struct rb_index *index, struct rb_pages_home *home);
/** Zeroes what removed subjects have left in a page. False: it is beyond the last one. */
bool rb_index_wipe(struct rb_index *index, uint32_t page);
/** Pages that have not changed since the freeze `durable` may be dropped from now on. 0: none. */
void rb_index_set_durable(struct rb_index *index, uint64_t durable);
/**
 * While the home exceeds its limit, checks at most `looks` pages, and drops the durable ones that
 * were not used since the last round. True: the next call begins a new round.
 */
bool rb_index_relieve(struct rb_index *index, uint32_t looks);
/** True if rb_index_find would read a page; *ret_page is the first one. Reads none itself. */
bool rb_index_needs_page(const struct rb_index *index, uint64_t seq, uint32_t *ret_page);
/** Reads the page if it is only on disk. */
void rb_index_read_page(struct rb_index *index, uint32_t page);
/**
 * Call now and then: an index of one page that was not used since the call before rests (rest.h)
 * until its next use. True: this call found it unused for the first time.
 */
bool rb_index_rest(struct rb_index *index);
/**
 * True if a page could not be read again: then only destroy is allowed. rb_index_lose sets that
 * state; `read` may, too.
 */
void rb_index_lose(struct rb_index *index);
bool rb_index_lost(const struct rb_index *index);

/**
 * Adds a message; message->seq is above all used sequences. RB_ERR_INVALID: it is not, or the
 * subject is empty or longer than RB_MSGSTORE_SUBJECT_MAX. After an error (RB_ERR_MEMORY) nothing
 * has changed.
 */
[[nodiscard]] enum rb_err rb_index_append(struct rb_index *index,
                                          const struct rb_index_message *message);
/** Removing, skipping and moving need no memory. */
void rb_index_skip(struct rb_index *index, uint64_t seq);
/** Counts a message of that time as appended and removed. */
void rb_index_newest(struct rb_index *index, uint64_t time_us);
bool rb_index_remove(struct rb_index *index, uint64_t seq);
/** Zeroes what the table still has of a removed message. */
void rb_index_erase(struct rb_index *index, uint64_t seq);
/**
 * Removes all messages but the newest `keep`, in a time that depends on `keep` alone.
 * rb_index_sweep frees the memory. An error: nothing happened.
 */
[[nodiscard]] enum rb_err rb_index_clear(struct rb_index *index, uint64_t keep);
/**
 * Frees a part of that memory, 2 MiB at most. True: there is more. False: done, or the rest waits
 * for rb_index_thaw.
 */
bool rb_index_sweep(struct rb_index *index);
/** Bytes of the pages in frames that have blocks; *ret_free_bytes: in those that had some once. */
uint64_t rb_index_used_bytes(const struct rb_index *index, uint64_t *ret_free_bytes);
/**
 * Begins to copy the messages into new pages, while the index is used. The last step lets these take the
 * place of the old ones, which rb_index_sweep frees. Refused memory or a clear end that without effect.
 */
void rb_index_rebuild_begin(struct rb_index *index);
/** Copies at most `count` messages. */
void rb_index_rebuild_step(struct rb_index *index, uint32_t count);
void rb_index_rebuild_stop(struct rb_index *index);
bool rb_index_rebuilds(const struct rb_index *index);
/** Looks a message up; false: it does not exist. The subject is not set. */
bool rb_index_find(const struct rb_index *index, uint64_t seq,
                   struct rb_index_message *ret_message);
/** The same without the entry; reads no block of the table unless messages near `seq` are gone. */
bool rb_index_has(const struct rb_index *index, uint64_t seq);
/** The note that the message was appended with. */
uint32_t rb_index_note(const struct rb_index *index, uint64_t seq);
/** Sets the new place of a message that compaction moved. */
void rb_index_set_place(struct rb_index *index, uint64_t seq, uint32_t place);

/* Like the functions of msgstore.h with the same names, for an index. */
void rb_index_state(const struct rb_index *index, struct rb_msgstore_state *ret_state);
uint64_t rb_index_next(const struct rb_index *index, uint64_t seq);
uint64_t rb_index_next_gap(const struct rb_index *index, uint64_t seq);
uint64_t rb_index_at_time(const struct rb_index *index, uint64_t time_us);
struct rb_slice rb_index_subject_of(const struct rb_index *index, uint64_t seq, uint8_t *out);
bool rb_index_subject(const struct rb_index *index, struct rb_slice subject,
                      struct rb_msgstore_subject *ret_subject);
enum rb_msgstore_walk rb_index_walk_subjects(const struct rb_index *index, struct rb_slice filter,
                                             struct rb_msgstore_subjects *at, uint32_t *steps,
                                             struct rb_msgstore_subject *ret_subject);
enum rb_msgstore_walk rb_index_list_subjects(const struct rb_index *index, struct rb_slice filter,
                                             struct rb_msgstore_subjects *at, uint32_t *steps,
                                             struct rb_msgstore_subject *ret_subjects, uint32_t max,
                                             uint32_t *ret_count, uint8_t *names);
uint64_t rb_index_count(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count, uint64_t from);
uint64_t rb_index_subject_count(const struct rb_index *index, struct rb_slice filter);
uint64_t rb_index_subjects_near(const struct rb_index *index, struct rb_slice filter);
uint64_t rb_index_last(const struct rb_index *index, const struct rb_slice *filters, uint32_t count,
                       uint64_t up_to);
uint64_t rb_index_first(const struct rb_index *index, const struct rb_slice *filters,
                        uint32_t count, uint64_t from);
/** Like rb_msgstore_scan; destroy it before the index. */
struct rb_index_scan;
[[nodiscard]] enum rb_err rb_index_scan_create(const struct rb_index *index,
                                               enum rb_msgstore_question question,
                                               const struct rb_slice *filters, uint32_t count,
                                               uint64_t bound, struct rb_index_scan **ret_scan);
void rb_index_scan_destroy(struct rb_index_scan *scan);
bool rb_index_scan(struct rb_index_scan *scan, uint32_t *steps, uint64_t *ret_answer);
/**
 * A position, like rb_msgstore_cursor. If few messages match, it takes up to 64 KiB of the index's
 * budget from the first search on.
 */
struct rb_index_cursor;
[[nodiscard]] enum rb_err rb_index_cursor_create(struct rb_index *index,
                                                 const struct rb_slice *filters, uint32_t count,
                                                 struct rb_index_cursor **ret_cursor);
void rb_index_cursor_destroy(struct rb_index_cursor *cursor);
uint64_t rb_index_cursor_next(struct rb_index_cursor *cursor, uint64_t from);
bool rb_index_cursor_find(struct rb_index_cursor *cursor, uint64_t from, uint32_t *steps,
                          uint64_t *ret_seq);
uint32_t rb_index_cursor_known(const struct rb_index_cursor *cursor, uint64_t from, uint64_t *out,
                               uint32_t max);
void rb_index_cursor_hint(struct rb_index_cursor *cursor, uint64_t seq);

/* Writing out and reading in */

/**
 * Freezes the present state for rb_index_frozen_page; one freeze at a time (RB_ERR_BUSY). Later
 * changes first copy the page; if the budget refuses the copy, the change happens nevertheless, and
 * the freeze is lost.
 */
[[nodiscard]] enum rb_err rb_index_freeze(struct rb_index *index);
/**
 * The following functions return: the pages of the frozen state; the number of the last freeze
 * (which continues in an index that was loaded); whether a page changed since the freeze number
 * `since` (0: all did).
 */
uint32_t rb_index_frozen_pages(const struct rb_index *index);
uint64_t rb_index_freeze_number(const struct rb_index *index);
bool rb_index_frozen_changed(const struct rb_index *index, uint32_t page, uint64_t since);
/** Bytes of the pages that changed since the freeze number `since` (0: all). Checks every page. */
uint64_t rb_index_changed_bytes(const struct rb_index *index, uint64_t since);
/** True if the page is only on disk, in its frozen state. */
bool rb_index_frozen_away(const struct rb_index *index, uint32_t page);
/**
 * The RB_PAGE_BYTES bytes of a page in memory, valid until thaw or the next change. NULL: the
 * freeze is lost; thaw and try again later.
 */
const uint8_t *rb_index_frozen_page(const struct rb_index *index, uint32_t page);
void rb_index_thaw(struct rb_index *index);
/**
 * Builds an index from written pages: call load_begin, fill every page, then call load_end, which
 * checks every handle before following it. RB_ERR_CORRUPT: destroy the index.
 */
[[nodiscard]] enum rb_err rb_index_load_begin(struct rb_budget *budget, uint32_t page_count,
                                              struct rb_index **ret_index);
/** The memory of a page, zeroed. */
uint8_t *rb_index_load_page(struct rb_index *index, uint32_t page);
/**
 * The same for an index with less memory than pages: fill page 0 and those from `first` on, and
 * pass the others to load_away; they are read when needed (rb_index_join, before load_away). Errors
 * that only following handles would find are not detected.
 */
[[nodiscard]] enum rb_err rb_index_load_begin_partly(struct rb_budget *budget, uint32_t page_count,
                                                     uint32_t first, struct rb_index **ret_index);
/** Checks a page, and keeps it if it is no bulk page and the home has room. False: invalid. */
[[nodiscard]] bool rb_index_load_away(struct rb_index *index, uint32_t page, const uint8_t *bytes);
/** True if each frame of a page, given without the zeroes at its end, has large blocks. */
bool rb_index_is_full_bulk(struct rb_slice page);
/** In place of load_away, for such a page; loading needs nothing of it. */
void rb_index_load_unread(struct rb_index *index, uint32_t page);
[[nodiscard]] enum rb_err rb_index_load_end(struct rb_index *index);
/**
 * Call after load_end and one freeze: marks the page as changed after the freeze to which the other
 * pages belong.
 */
void rb_index_load_changed(struct rb_index *index, uint32_t page);
