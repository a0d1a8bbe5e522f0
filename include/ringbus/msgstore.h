/* msgstore.h - seam: the messages of one stream, by sequence and by subject (docs/internals/storage.md).
 *
 * A *store* holds the messages of one stream. The stores of one shard belong to a *home*, which
 * owns what they share: disk, block cache, budget, files being written. One thread: the shard's.
 * The stream decides everything (limits, expiry, what is a duplicate); the store remembers, finds
 * and forgets.
 *
 * The contract:
 *  1. The index (which sequences exist, their time and size, which subjects there are, how many
 *     messages each has) answers at once. Bodies may be on disk: rb_msgstore_get() answers
 *     RB_ERR_BUSY and a LOADED event follows.
 *  2. A file store is not durable by itself. Durable is what the log says, plus checkpoints: after
 *     rb_msgstore_checkpoint(index) was reported as CHECKPOINTED, opening the store restores its
 *     state as of log index `index`, and the caller applies the log's later entries. Opening never
 *     restores more than the newest valid checkpoint, so the same calls after it give the same
 *     store.
 *  3. The log may drop entries up to rb_msgstore_durable_index(): the checkpoint *before* the
 *     newest, so that one damaged checkpoint loses nothing.
 *  4. Damaged bodies are found by checksum when they are read, named by a DAMAGED event, and read
 *     as RB_ERR_CORRUPT from then on. Damaged checkpoints: the other one is used; when both are bad
 *     the index is built again by scanning the segments, and DAMAGED says so. Files in doubt are
 *     renamed, never removed.
 *  5. No call waits for the disk, but for pages of the index that leave memory or return, of
 *     64 KiB each (rb_msgstore_charge). Writes behind that fail for want of space are kept in memory
 *     and tried again; pressure() says it.
 *  6. Nothing a call does depends on the clock or on addresses.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/disk.h"
#include "ringbus/env.h"
#include "ringbus/errors.h"
#include "ringbus/mem.h"
#include "ringbus/slice.h"
#include "ringbus/space.h"

#define RB_MSGSTORE_EVENTS_MAX 256
/** Messages read ahead of one reader. */
#define RB_MSGSTORE_AHEAD_MAX 128
/** Longest subject. */
#define RB_MSGSTORE_SUBJECT_MAX 4096
/** A message: subject, headers and body together. */
#define RB_MSGSTORE_BYTES_MAX (32u << 20)

/** The caller's state in a checkpoint; the largest one that is copied. */
#define RB_MSGSTORE_BLOB_MAX (2u << 30)
#define RB_MSGSTORE_BLOB_COPIED (1u << 20)

struct rb_msgstore;
struct rb_msgstore_home;
struct rb_msgstore_cursor;

/** One message. Slices given out are borrowed until the next rb_msgstore_home_poll() of its
 * home. */
struct rb_message {
    uint64_t seq;     /* from 1 */
    uint64_t time_ns; /* since 1970 */
    struct rb_slice subject;
    struct rb_slice payload; /* headers, then body */
    uint32_t header_len;
};

/** How a reader wants a remote message (msgremote.h). */
enum rb_msgstore_reading {
    RB_READS_ON,    /* it waits as long as it takes, and may go on in order */
    RB_READS_BATCH, /* likewise, but it gets RB_ERR_IO when the bucket fails */
    RB_READS_ONE,   /* likewise, and nothing is read ahead */
    RB_READS_AHEAD, /* it will ask later */
    RB_READS_CACHE, /* nothing is begun */
};

struct rb_msgstore_home_options {
    struct rb_disk *disk;         /* NULL: memory stores only */
    struct rb_space_share *space; /* compaction claims its room there; may be NULL */
    struct rb_env *env;
    struct rb_budget *budget;
    /* Blocks written lately; without a pool (budget.h) also what was read. 0: 64 MiB. */
    uint64_t cache_bytes;
    uint32_t segment_bytes; /* of new segment files; 0: 32 MiB */
    uint64_t
        behind_bytes; /* unwritten bytes of all stores from which on pressure() holds; 0: 256 MiB */
    /**
     * Memory for the indexes of all stores, with those of the budget's other shards. Beyond it, pages that are on disk leave memory and are
     * read when they are needed; pages with changes that no checkpoint has stay. 0: a quarter of
     * the budget, no limit without one.
     */
    uint64_t index_bytes;
    /**
     * Below that limit, too, pages that only list messages leave memory, except for so many bytes,
     * and those that readers needed. 0: index_bytes if that is given, else 16 MiB.
     */
    uint64_t index_cache_bytes;
    bool inspects; /* the home is only read: stores verify their whole index, and never compact */
    /**
     * Gets a remote message from the store's owner, and may ask the store's index. RB_ERR_BUSY: rb_msgremote_wake()
     * follows. RB_ERR_MEMORY: ask again in the next poll. NULL: such messages read as damaged.
     */
    enum rb_err (*get_remote)(void *owner, uint64_t seq, enum rb_msgstore_reading reading,
                              struct rb_message *ret_message);
};
[[nodiscard]] enum rb_err rb_msgstore_home_create(const struct rb_msgstore_home_options *options,
                                                  struct rb_msgstore_home **ret_home);
/** Allowed after every store was closed or destroyed and its event taken, or after the simulated
 * disk lost its power. */
void rb_msgstore_home_destroy(struct rb_msgstore_home *home);
/** Frees the blocks that the home keeps for reuse. */
void rb_msgstore_home_trim(struct rb_msgstore_home *home);
/** A completion of the disk whose op->owner is this home. */
void rb_msgstore_home_complete(struct rb_msgstore_home *home, struct rb_disk_op *op);

/** A wait for a body; embedded in its owner, zeroed at first. */
struct rb_msgstore_wait {
    void *owner; /* these three are the caller's */
    uint32_t tag;
    enum rb_msgstore_reading reading;
    bool waiting; /* these are the store's */
    struct rb_msgstore *store;
    struct rb_msgstore_wait *next;
};

enum rb_msgstore_event_kind {
    RB_MSGSTORE_OPENED,       /* err: RB_OK, or why it cannot be used (then only close is left) */
    RB_MSGSTORE_LOADED,       /* wait: ask again */
    RB_MSGSTORE_CHECKPOINTED, /* index, err */
    RB_MSGSTORE_DAMAGED,      /* text names file and place; borrowed until the next poll */
    RB_MSGSTORE_CLOSED,       /* the store is gone */
    /**
     * A page of the index is damaged in both checkpoints (DAMAGED says which). Since then appends
     * fail with RB_ERR_IO, and every other answer is that of an empty store. Only close and destroy
     * are left; opening finds an older checkpoint or scans.
     */
    RB_MSGSTORE_LOST,
    RB_MSGSTORE_VIEWED,    /* index, err; this and the next one: msgview.h */
    RB_MSGSTORE_VIEW_READ, /* err */
};
struct rb_msgstore_event {
    enum rb_msgstore_event_kind kind;
    enum rb_err err;
    struct rb_msgstore *store;
    void *owner; /* of the store */
    struct rb_msgstore_wait *wait;
    uint64_t index;
    const char *text;
};
/** Starts the writes that are due and returns events. Once a turn. */
uint32_t rb_msgstore_home_poll(struct rb_msgstore_home *home,
                               struct rb_msgstore_event **ret_events);
/** Time of the env's clock at which poll() must run without a completion, to repeat failed
 * operations; UINT64_MAX: never. */
uint64_t rb_msgstore_home_due(const struct rb_msgstore_home *home);
/** Starts the reads and writes that were asked for since the poll. At the end of each turn, else
 * they wait for the next one. */
void rb_msgstore_home_flush(struct rb_msgstore_home *home);
/** rb_free() with the home's budget; large memory is freed over several polls. */
void rb_msgstore_home_discard(struct rb_msgstore_home *home, void *ptr, size_t bytes);
/**
 * Call between two changes of stores, without anything borrowed from one: drops pages of indexes.
 * True: the last change has waited for the disk, and this turn has waited long enough.
 */
bool rb_msgstore_home_stalls(struct rb_msgstore_home *home);
/** True while changed pages of indexes are in the scratch file, for lack of memory. */
bool rb_msgstore_home_spills(const struct rb_msgstore_home *home);
/** True when too many bytes wait for the disk, or the disk is full: append no more for now. */
bool rb_msgstore_home_pressure(const struct rb_msgstore_home *home);
/** The first of the two, in bytes. */
uint64_t rb_msgstore_home_behind(const struct rb_msgstore_home *home);
/** The second of the two: it is over when a write succeeds again. */
bool rb_msgstore_home_full(const struct rb_msgstore_home *home);
/** False while memory has no room for a checkpoint beside those that are under way. */
bool rb_msgstore_home_affords_checkpoint(const struct rb_msgstore_home *home);
/** Makes the next poll shrink the memory of small stores that nobody uses. */
void rb_msgstore_home_rest_soon(struct rb_msgstore_home *home);
/** Segments end at `bytes` from now on, or at the options' size if that is less. */
void rb_msgstore_home_limit_segments(struct rb_msgstore_home *home, uint64_t bytes);
/** The disk has told its free space: compaction whose claim was refused tries again. */
void rb_msgstore_home_claim_again(struct rb_msgstore_home *home);
struct rb_msgstore_home_stats {
    uint64_t cache_bytes, behind_bytes, index_bytes; /* in memory */
    uint64_t disk_bytes;                             /* files of all stores */
    uint64_t moving_bytes; /* what compaction has yet to move of the segments that it has begun */
    /* to keep free for checkpoints: scattered removals make packed pages longer */
    uint64_t index_growth_bytes;
    /* pages that only checkpoints have; the memory that could take them if they changed */
    uint64_t index_away_bytes, index_room_bytes;
    uint64_t load_bytes;
    uint64_t loads, writes, write_errors, checkpoints;
    uint64_t index_limit_bytes;        /* 0: none */
    uint64_t index_loads, index_drops; /* pages of indexes that were read again, and that left */
    uint64_t index_stalls;             /* reads of pages for which a call waited */
    bool disk_full;
};
void rb_msgstore_home_stats(const struct rb_msgstore_home *home,
                            struct rb_msgstore_home_stats *ret_stats);

#define RB_MSGSTORE_DIRECTORY_MAX 47 /* bytes of a directory's name */

struct rb_msgstore_options {
    void *owner; /* the caller's, in events */
    /** Of a file store; its parent must exist; copied. NULL: a memory store. */
    const char *directory;
    /**
     * Called for each removed message, before its subject is forgotten. `subject` is empty unless
     * `subjects` is set. It must not call the store. NULL: no callback.
     */
    void (*removed)(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
    bool subjects;
};
/**
 * Opens or makes. OPENED follows, for memory stores too. Errors: RB_ERR_INVALID, RB_ERR_MEMORY,
 * RB_ERR_FULL.
 */
[[nodiscard]] enum rb_err rb_msgstore_open(struct rb_msgstore_home *home,
                                           const struct rb_msgstore_options *options,
                                           struct rb_msgstore **ret_store);
/** True from OPENED with RB_OK until it is closed. */
bool rb_msgstore_is_open(const struct rb_msgstore *store);
/** RB_MSGSTORE_LOST follows, or was given. */
bool rb_msgstore_lost(const struct rb_msgstore *store);
/**
 * The store is not what it was: a file with messages is missing, or both checkpoints were damaged, so the
 * index was built again from the segments. Then it may have messages that were removed, and lack others.
 */
bool rb_msgstore_lacks(const struct rb_msgstore *store);
/** The number of messages whose files are missing. */
uint64_t rb_msgstore_missing(const struct rb_msgstore *store);
/**
 * Call right after open. If the index has to be built from the segments, and no checkpoint says where it
 * ends, it ends with `last_seq`.
 */
void rb_msgstore_scan_until(struct rb_msgstore *store, uint64_t last_seq);
/** Sets owner and removed() of the options; events given from now on have the new owner. */
void rb_msgstore_give(struct rb_msgstore *store, void *owner,
                      void (*removed)(void *owner, uint64_t seq, uint64_t bytes,
                                      struct rb_slice subject));
/** Sets options.subjects; may change at any time. */
void rb_msgstore_want_subjects(struct rb_msgstore *store, bool subjects);
/** Whether new blocks of a file store are compressed; may change at any time. Existing blocks stay
 * as they are. */
void rb_msgstore_compress(struct rb_msgstore *store, bool on);
/** Whether new messages of a file store count as in a memory store; may change at any time. */
void rb_msgstore_count_as_memory(struct rb_msgstore *store, bool on);
/** Closes the store; its files stay. Waiting gets are dropped. CLOSED follows. */
void rb_msgstore_close(struct rb_msgstore *store);
/** As close, and its files are removed. */
void rb_msgstore_destroy(struct rb_msgstore *store);

/** Log index and blob of the checkpoint that was opened: 0 and empty for a new store. The blob is
 * borrowed until the next checkpoint. */
uint64_t rb_msgstore_restored(const struct rb_msgstore *store, struct rb_slice *ret_blob);
/** Frees that blob earlier. */
void rb_msgstore_forget_blob(struct rb_msgstore *store);
/**
 * Writes a checkpoint of the store's present state and the caller's `blob`. CHECKPOINTED follows; a
 * blob above RB_MSGSTORE_BLOB_COPIED is lent until then, and is not the restored one. One at a time:
 * RB_ERR_BUSY. Memory stores: RB_ERR_INVALID. Above RB_MSGSTORE_BLOB_MAX: RB_ERR_LIMIT. `index` is not
 * below that of the last one.
 */
[[nodiscard]] enum rb_err rb_msgstore_checkpoint(struct rb_msgstore *store, uint64_t index,
                                                 struct rb_slice blob);
/**
 * The store goes on with another log, so its next checkpoint may have any index. Call while none is written. Until two
 * have been, opening may restore one of the former log.
 */
void rb_msgstore_change_log(struct rb_msgstore *store);
/** Rule 3. */
uint64_t rb_msgstore_durable_index(const struct rb_msgstore *store);
/**
 * Roughly the bytes that a checkpoint would write beside the messages, to judge when one pays. The
 * call reads a few bytes for every 64 KiB of the index.
 */
uint64_t rb_msgstore_checkpoint_bytes(const struct rb_msgstore *store);
/** For a full disk: compacts the open segment too, if it is sparse. */
void rb_msgstore_compact_open(struct rb_msgstore *store);
/** True while checkpoints refer to a file without messages; two further ones free it. */
bool rb_msgstore_holds_dead_files(const struct rb_msgstore *store);

/* ---- one message ---- */

/**
 * message->seq is above the last one; skipped sequences do not exist. Bytes are copied.
 * RB_ERR_MEMORY, RB_ERR_INVALID (a sequence that is used up, no subject, too long): nothing
 * happened.
 */
[[nodiscard]] enum rb_err rb_msgstore_append(struct rb_msgstore *store,
                                             const struct rb_message *message);
/** Sequences up to `seq` are used up, without messages. No-op when they are already. */
void rb_msgstore_skip(struct rb_msgstore *store, uint64_t seq);
/** The same for a message that is not kept: it counts as the newest ever appended. */
void rb_msgstore_skip_at(struct rb_msgstore *store, uint64_t seq, uint64_t time_ns);
/** False: it is not there. `erase`: its bytes on disk are overwritten too, in the background (msgwipe.h). */
bool rb_msgstore_remove(struct rb_msgstore *store, uint64_t seq, bool erase);
/**
 * All messages go but the newest `keep`, in a time that depends on `keep` alone; memory and files
 * follow. options.removed is not called. An error: nothing happened, and removing them one by one
 * may succeed.
 */
[[nodiscard]] enum rb_err rb_msgstore_clear(struct rb_msgstore *store, uint64_t keep,
                                            uint64_t *ret_removed);
/**
 * RB_ERR_MISSING; RB_ERR_CORRUPT; RB_ERR_BUSY: the block or a page of the index is being read,
 * LOADED for `wait` follows (wait may be waiting already for this store: then nothing new is
 * begun). With `wait` NULL nothing is begun.
 */
[[nodiscard]] enum rb_err rb_msgstore_get(struct rb_msgstore *store, uint64_t seq,
                                          struct rb_msgstore_wait *wait,
                                          struct rb_message *ret_message);
/** What rb_msgstore_get_head() tells beside the message. */
struct rb_msgstore_head {
    uint32_t body_len;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX]; /* room that the message may point to */
};
/** As rb_msgstore_get(), but the payload has only the headers. A large body is not read. */
[[nodiscard]] enum rb_err rb_msgstore_get_head(struct rb_msgstore *store, uint64_t seq,
                                               struct rb_msgstore_wait *wait,
                                               struct rb_message *ret_message,
                                               struct rb_msgstore_head *ret_head);
/** Withdraws; no event follows any more. Harmless when it does not wait. */
void rb_msgstore_forget(struct rb_msgstore_wait *wait);
/** How far was read ahead for a reader whose messages lie far apart. Zeroed at first. */
struct rb_msgstore_ahead {
    uint64_t from, to;
    bool heads; /* the reader sets it if it will call rb_msgstore_get_head() */
};
/**
 * Begins to read the messages `seqs` (ascending) that are not in memory, many at once. The reader
 * will ask for them next, for the first one at once. Call it when rb_msgstore_get() returns
 * RB_ERR_BUSY, before the wait. No event follows. More than RB_MSGSTORE_AHEAD_MAX are of no use.
 */
void rb_msgstore_read_ahead(struct rb_msgstore *store, struct rb_msgstore_ahead *ahead,
                            const uint64_t *seqs, uint32_t count);
struct rb_msgstore_entry {
    uint64_t time_ns; /* may be rounded up to microseconds */
    uint64_t bytes;   /* as it counts (state.bytes) */
};
/** From the index; false: not there. */
bool rb_msgstore_find(const struct rb_msgstore *store, uint64_t seq,
                      struct rb_msgstore_entry *ret_entry);
/** The same without the entry, which rarely needs the disk. */
bool rb_msgstore_has(const struct rb_msgstore *store, uint64_t seq);
/**
 * For work in slices: takes off *steps what the store's calls have waited for the disk since the
 * last such call.
 */
void rb_msgstore_charge(struct rb_msgstore *store, uint32_t *steps);
/** Its subject, into out[RB_MSGSTORE_SUBJECT_MAX]; empty: not there. */
struct rb_slice rb_msgstore_subject_of(const struct rb_msgstore *store, uint64_t seq, uint8_t *out);

/* ---- all messages ---- */

/** Sizes count as nats-server counts them. File: subject + payload + 30, and 4 more with headers.
 * Memory: subject + payload + 16. */
struct rb_msgstore_state {
    uint64_t messages, bytes;
    uint64_t first_seq, last_seq; /* empty: first is last + 1 (a new store: 1 and 0) */
    uint64_t first_ns,
        last_ns; /* times of the first message (0: none) and the newest ever appended */
    uint64_t subjects;
    uint64_t deleted; /* gaps between first and last */
};
void rb_msgstore_state(const struct rb_msgstore *store, struct rb_msgstore_state *ret_state);
/** First existing sequence >= seq; 0: none. */
uint64_t rb_msgstore_next(const struct rb_msgstore *store, uint64_t seq);
/** First missing sequence in seq..last; 0: none. With rb_msgstore_next it walks the gaps. */
uint64_t rb_msgstore_next_gap(const struct rb_msgstore *store, uint64_t seq);
/** First existing sequence with time >= time_ns, both rounded up to microseconds; 0: none. */
uint64_t rb_msgstore_at_time(const struct rb_msgstore *store, uint64_t time_ns);
/** Removes everything below `seq` and moves first_seq there (beyond last: last becomes seq - 1).
 * Number removed. */
uint64_t rb_msgstore_purge_below(struct rb_msgstore *store, uint64_t seq);

/* ---- by subject; `filter` is a literal or has wildcards, empty or ">" is everything ---- */

struct rb_msgstore_subject {
    struct rb_slice subject; /* borrowed until the next call */
    uint64_t count, first_seq, last_seq;
};
/** Of one literal subject; false: no message has it. */
bool rb_msgstore_subject(const struct rb_msgstore *store, struct rb_slice subject,
                         struct rb_msgstore_subject *ret_subject);
/**
 * Walks the subjects that match, in byte order. Zero the iterator first. The store may change
 * between two calls: subjects that are there all the time come exactly once, those that come or go
 * meanwhile once or not at all.
 */
struct rb_msgstore_subjects {
    uint8_t last[RB_MSGSTORE_SUBJECT_MAX];
    uint32_t last_len;
    bool begun, paused; /* paused: it goes on at `last`, else behind it */
};
enum rb_msgstore_walk { RB_MSGSTORE_END, RB_MSGSTORE_FOUND, RB_MSGSTORE_PAUSED };
/**
 * Works in slices, since a filter may match few of a million subjects. Looks at no more than *steps
 * places of the tree, and takes off what it looked at. PAUSED: *steps is 0, and the next call goes
 * on from there. `steps` NULL: no limit.
 */
enum rb_msgstore_walk rb_msgstore_walk_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subject);
/**
 * The same for many subjects at a time, which takes a fifth of the time: up to `max` of them. END: these were the last
 * ones. FOUND, PAUSED: the next call goes on behind them. Their text goes to names[RB_MSGSTORE_NAMES_BYTES], unless that is NULL.
 */
#define RB_MSGSTORE_NAMES_BYTES (2 * RB_MSGSTORE_SUBJECT_MAX)
enum rb_msgstore_walk rb_msgstore_list_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subjects,
                                                uint32_t max, uint32_t *ret_count, uint8_t *names);
/** Messages matching any of the filters (none given: all) with from <= sequence. Exact. */
uint64_t rb_msgstore_count(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from);
/** Subjects matching. */
uint64_t rb_msgstore_subject_count(const struct rb_msgstore *store, struct rb_slice filter);
/** An upper bound on the subjects that a query for the filter visits. Takes no walk itself. */
uint64_t rb_msgstore_subjects_near(const struct rb_msgstore *store, struct rb_slice filter);
/** Newest message matching with sequence <= up_to; 0: none. */
uint64_t rb_msgstore_last(const struct rb_msgstore *store, const struct rb_slice *filters,
                          uint32_t filter_count, uint64_t up_to);
/** Oldest message matching with sequence >= from; 0: none. For single questions; a consumer keeps a
 * cursor. */
uint64_t rb_msgstore_first(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from);
/**
 * One of the queries above in slices, because with many subjects each may take a tenth of a second.
 * `bound` is `from` or `up_to`; the filters are copied. The store may change between slices:
 * messages that exist throughout are counted, and a found message exists at the end. Destroy the
 * scan before the store; NULL is allowed.
 */
enum rb_msgstore_question {
    RB_MSGSTORE_COUNT,    /* rb_msgstore_count() */
    RB_MSGSTORE_SUBJECTS, /* rb_msgstore_subject_count(), of all filters together */
    RB_MSGSTORE_FIRST,    /* rb_msgstore_first() */
    RB_MSGSTORE_LAST,     /* rb_msgstore_last() */
    /* The `bound`th newest match, or the oldest if there are fewer; 0: none. The store must not change meanwhile. */
    RB_MSGSTORE_NTH_LAST,
};
struct rb_msgstore_scan;
[[nodiscard]] enum rb_err rb_msgstore_scan_create(const struct rb_msgstore *store,
                                                  enum rb_msgstore_question question,
                                                  const struct rb_slice *filters,
                                                  uint32_t filter_count, uint64_t bound,
                                                  struct rb_msgstore_scan **ret_scan);
void rb_msgstore_scan_destroy(struct rb_msgstore_scan *scan);
/** Does about *steps steps at most, and takes off what it did. True: *ret_answer is there. */
bool rb_msgstore_scan(struct rb_msgstore_scan *scan, uint32_t *steps, uint64_t *ret_answer);

/** A consumer's position in the messages that match its filters (copied). Without filters it costs
 * nothing. */
[[nodiscard]] enum rb_err rb_msgstore_cursor_create(struct rb_msgstore *store,
                                                    const struct rb_slice *filters,
                                                    uint32_t filter_count,
                                                    struct rb_msgstore_cursor **ret_cursor);
void rb_msgstore_cursor_destroy(struct rb_msgstore_cursor *cursor);
/**
 * First existing message with sequence >= from that matches; 0: none. Cheap when `from` grows from
 * call to call, whatever was appended or removed in between; never wrong when it does not.
 */
uint64_t rb_msgstore_cursor_next(struct rb_msgstore_cursor *cursor, uint64_t from);
/**
 * The same in slices: looks for about *steps steps, and takes off what it did. True: *ret_seq is
 * the answer. False: ask again in a later turn.
 */
bool rb_msgstore_cursor_find(struct rb_msgstore_cursor *cursor, uint64_t from, uint32_t *steps,
                             uint64_t *ret_seq);
/**
 * Up to `max` sequences >= from that the cursor will give, as far as it knows them without looking:
 * for rb_msgstore_read_ahead(). Some may be gone. Fewer, or none, when most messages match: then
 * the reader reads in order, which the store detects itself.
 */
uint32_t rb_msgstore_cursor_known(const struct rb_msgstore_cursor *cursor, uint64_t from,
                                  uint64_t *ret_seqs, uint32_t max);
/** A message that matches was appended: lets the cursor skip the search later. Optional. */
void rb_msgstore_cursor_hint(struct rb_msgstore_cursor *cursor, uint64_t seq);
