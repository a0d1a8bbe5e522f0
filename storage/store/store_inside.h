/* store_inside.h - declarations shared by the files of message stores. Only storage/store includes
 * it.
 *
 *   msgstore.c          the calls                   store_home.c     queues, events
 *   store_place.c       segments, blocks in memory  store_io.c       writes, loads, files
 *   store_parts.c       pages of single messages    store_pack.c     compressed blocks
 *   store_grow.c        length of files             store_files.c    names in the directory
 *   store_open.c        opening a checkpoint        store_recover.c  opening without one
 *   store_pages.c       reading index pages         store_index.c    index pages not in memory
 *   store_checkpoint.c  writing a checkpoint        store_slot.c     its pages and table
 *   store_mark.c        pages valid in both files   store_clear.c    removing all messages
 *   compact.c           compaction, erasing         store_life.c     creation and end
 *   store_view.c        files for another server    store_mend.c     texts from another one
 *   store_rest.c        memory of idle stores       store_stage.c    records ahead of the index
 *   store_replay.c      those, after a restart      store_discard.c  freeing large memory
 *   store_fetch.c       index pages for gets        store_wipe.c     copies of erased messages
 *   store_cache.c       what stays in memory        frames.c         memory for what is read
 *   store_head.c        messages without their body store_pin.c      removed messages for a reader
 *   store_holes.c       space of checkpoint files   store_tidy.c     space that can be freed
 *   store_move.c        to another home             store_remote.c   bodies in a bucket
 *
 *   store -> segments, by sequence -> blocks, by offset -> records
 *   home:  all blocks in memory, all open files
 *
 * 1. A segment holds the messages from its first_seq to that of the next one. Its file is written
 *    once, except for erased records: data in a checkpoint and later data never share a page of 4
 *    KiB.
 * 2. A record lies in one block. A block is at most 256 KiB, or one record. Blocks of memory stores
 *    are segments of their own.
 * 3. Memory that slices may point to is freed in the next poll, not before.
 * 4. A segment that no longer belongs to the store is `dead`; its file is removed when no
 *    checkpoint on disk refers to it, and no pin.
 */
#pragma once

#include <stdio.h>

#include "base/list.h"
#include "ringbus/budget.h"
#include "ringbus/check.h"
#include "ringbus/msgtidy.h"
#include "storage/index/index.h"
#include "storage/index/rest.h"
#include "storage/store/checkpoint.h"
#include "storage/store/segment.h"
#include "storage/store/store_cache.h"

/* longest name of a store's file, without a suffix like ".damaged1" */
#define STORE_FILE_BYTES 32u
#define STORE_DIRECTORY_BYTES (RB_MSGSTORE_DIRECTORY_MAX + 1)
#define STORE_NAME_BYTES (STORE_DIRECTORY_BYTES + STORE_FILE_BYTES + 16) /* with a suffix */
#define STORE_BLOCK_BYTES (256u << 10)
#define STORE_AHEAD_PARTS 16u        /* of cache_max: read ahead, and not requested yet */
#define STORE_LARGE_BODY_BYTES 4096u /* from here on a head is read by itself */
#define STORE_FILES_MAX 256u         /* files open at once, all stores of a home */
#define STORE_SPARE_MAX 32u          /* blocks kept for reuse */
#define STORE_WRITES_MAX 32u         /* writes in flight */
#define STORE_LOADS_MAX 64u
#define STORE_PART_LOADS_MAX 128u
/* of blocks, and of parts, that begin to be read at a time: fresh memory takes up to 2 ms a MiB */
#define STORE_START_BYTES (1u << 20)
#define STORE_FETCHES 32u /* index pages being read */
#define STORE_READ_TRIES 4u
#define STORE_OPEN_TRIES 8u /* attempts to open files that everything depends on */
#define STORE_RETRY_NS UINT64_C(100000000)
#define STORE_DAMAGES_MAX 1024u /* reports of damage waiting for their events */
/* bytes moved by compaction in a turn, all stores: at rest, and while messages come */
#define STORE_WORK_BYTES (128u << 10)
#define STORE_WORK_BYTES_MAX (1u << 20)
/* limit for compressed bytes per turn, all stores; a longer block stays uncompressed */
#define STORE_PACK_BYTES (2u << 20)
#define STORE_PIECE_BYTES (1u << 20)
#define STORE_PIECES 8u
#define STORE_NO_CUT UINT32_MAX

enum store_op_tag {
    STORE_OP_BLOCK = 1,
    STORE_OP_SEGMENT,
    STORE_OP_STORE,
    STORE_OP_PIECE,
    STORE_OP_PART,
    STORE_OP_FETCH,
    STORE_OP_VIEW
};

/* LOAD_QUEUED -> LOADING -> CLEAN <-> OPEN -> WRITE_QUEUED -> WRITING -> CLEAN (or OPEN, while it
 * takes more) */
enum store_block_state {
    BLOCK_OPEN, /* has bytes that need not be written yet; in no list */
    BLOCK_WRITE_QUEUED,
    BLOCK_WRITING,
    BLOCK_CLEAN, /* may be dropped from memory */
    BLOCK_LOAD_QUEUED,
    BLOCK_LOADING,
};

/** A part of a segment in memory. All offsets but `start` are relative to it. */
struct store_block {
    struct rb_list link;        /* in a list of the home: writes, loads, dying */
    struct store_cached cached; /* in the cache while BLOCK_CLEAN */
    struct store_segment *segment;
    enum store_block_state state;
    uint32_t number, start;  /* number and offset in its segment */
    uint32_t cap, used;      /* of bytes */
    uint32_t written;        /* written up to here; a multiple of RB_DISK_ALIGN */
    uint32_t wanted;         /* to be written up to here */
    uint32_t mark;           /* a checkpoint waits until the block is written up to here; 0: none */
    uint32_t redo, redo_end; /* range that changed after it was written; redo_end 0: none */
    uint32_t flight_end;
    uint32_t tries;
    uint32_t ahead; /* see rb_store_end_ahead() */

    bool closed;                     /* accepts no more records */
    bool touched;                    /* a message of it was requested */
    bool needed;                     /* the store itself waits for it */
    bool failed;                     /* reading it failed */
    bool unread;                     /* no message of it was requested since it was loaded */
    bool next;                       /* loaded for a reader that was in the previous block */
    bool mapped;                     /* `bytes` is from rb_rest_map() */
    bool redoing;                    /* the write in flight is for `redo` */
    uint8_t *bytes;                  /* of a tail: through rb_store_block_bytes() */
    struct rb_frames_region *region; /* of `bytes`, if the block was loaded */
    struct rb_rest *rest;            /* NULL: `bytes` has its content */
    /* its bytes as in the file, during a read or write; NULL: the same as `bytes` */
    uint8_t *packed;
    uint32_t packed_cap;
    /* a bit for 8 bytes: the record that begins there was verified; NULL: all were */
    uint64_t *checked;
    struct rb_msgstore_wait *waits;
    struct rb_disk_op op;
};

enum store_segment_busy {
    SEGMENT_IDLE,
    SEGMENT_OPENING,
    SEGMENT_RESIZING,
    SEGMENT_SYNCING,
    SEGMENT_STAGE_SYNCING, /* the file or its directory, for staged records */
    SEGMENT_REMOVING
};

struct store_segment {
    struct rb_msgstore *store;
    struct rb_list link;      /* in home->files: open files, longest unused first */
    struct rb_list candidate; /* in store->candidates: worth compacting */
    struct rb_list dead_link; /* of the store */
    struct rb_list unsynced;  /* of the store */
    struct rb_list erasing;   /* of the store */
    uint64_t serial, first_seq;
    uint32_t bytes; /* end of its last block */
    uint32_t live_bytes, live_count;
    uint32_t behind_bytes; /* bytes of its blocks that are not on disk yet */
    uint32_t block_count, block_cap;
    uint32_t *starts;
    struct store_block **blocks; /* NULL: not in memory */
    /* parts of blocks that are not in memory (store_parts.c): read; to be read; both, by block */
    struct rb_list parts, part_loads;
    struct store_part **part_chains;
    uint32_t part_chain_count;
    uint32_t asked_end; /* end of the message last read from a part; 0: none */
    /* block that accepts records; NULL: the next record begins a new block */
    struct store_block *tail;
    bool sealed; /* accepts no new messages */
    bool fresh;  /* its file has nothing after `bytes` */
    bool dead, missing;
    bool remote;    /* it is a stub (store_remote.c) */
    bool condemned; /* a sync failed: its messages are moved to another segment */
    bool created;   /* its file exists */
    bool shy;       /* a read failed: only requested data is read */
    bool packs;     /* may have runs (packed.h): blocks are read whole */
    /* has erased text in a run, void records, or old copies: its messages are moved to another segment */
    bool exposed;
    bool awaited;          /* a wipe waits until it is empty, or removed */
    bool named;            /* store_stage.c has synced the directory since the file was created */
    bool viewed;           /* a view refers to it (store_view.c) */
    uint32_t rewrites;     /* how often bytes on the disk were overwritten */
    uint32_t tries;        /* attempts to open its file */
    uint32_t staged_count; /* staged records that have not ended */
    uint32_t pinned_count; /* removed messages that pins keep (store_pin.c) */
    uint64_t referred;     /* newest checkpoint that refers to the segment; 0: none */
    uint64_t file_bytes;
    uint64_t room_bytes; /* allocated size of its file; UINT64_MAX: not allocated ahead */
    uint32_t hole_bytes; /* holes within file_bytes */
    /* `bytes` at the last checkpoint; holes made after that offset */
    uint32_t marked_bytes, late_holes;
    uint32_t *erases; /* offsets of records whose bytes are to be overwritten */
    uint32_t erase_count, erase_cap;
    struct rb_disk_file *file;
    enum store_segment_busy busy;
    uint32_t op_count; /* operations in flight, its own and those of its blocks */
    char name[STORE_NAME_BYTES];
    struct rb_disk_op op;
};

/** One of the two checkpoint files. */
struct store_slot {
    uint64_t generation; /* 0: no valid checkpoint */
    uint64_t index;
    /* number of the index' freeze that its pages are from; 0: unknown, write all pages */
    uint64_t freeze;
    /* pages older than this freeze are valid even while the file is overwritten; 0: none */
    uint64_t kept;
    uint64_t file_bytes;
    uint64_t disk_bytes;   /* without its holes, as the home counts it */
    uint64_t growth_bytes; /* by which removals may fill those */
    uint64_t waste_bytes;  /* what a cut at cut_page frees; 0: none is worth it */
    uint32_t cut_page;
    bool cut_wanted; /* by its next checkpoint */
    bool sparse;     /* it may have packed pages */
    bool doubtful;   /* the write of its header failed: the header may exist */
    bool marks;      /* the other file is marked while this one is the newest (store_mark.c) */
    uint64_t table_checksum;
    struct checkpoint_page *pages;
    uint32_t page_count, page_cap;
};

struct store_piece { /* a read or write of pages */
    struct rb_disk_op op;
    struct rb_msgstore *store;
    uint8_t *bytes;
    uint32_t cap;          /* of `bytes` */
    uint32_t first, count; /* pages */
    uint32_t tries;        /* failed attempts */
};

struct store_fetch {           /* a read of one index page */
    struct rb_msgstore *store; /* NULL: free */
    uint32_t page;
    struct rb_disk_file *file;
    uint8_t *bytes; /* kept for the next one: fresh memory costs a third of a fetch */
    struct rb_msgstore_wait *waits; /* of any store */
    struct rb_disk_op op;
    char name[STORE_NAME_BYTES];
};

/*  OPENING -> READY (or FAILED: only close is left) -> CLOSING -> CLOSED  */
enum store_state { STORE_OPENING, STORE_READY, STORE_FAILED, STORE_CLOSING, STORE_CLOSED };
enum store_told {
    TELL_OPENED = 1,
    TELL_CHECKPOINTED = 2,
    TELL_CLOSED = 4,
    TELL_LOST = 8,
    TELL_VIEWED = 16,
    TELL_VIEW_READ = 32
};
#define STORE_VIEW_SLOT 2 /* slot of a view's checkpoint, which is never the newest */

struct store_damaged {
    uint64_t seq;
    bool hopeless; /* no other copy has its text */
};

/* store_wipe.c has the diagram. */
enum store_wipe_step {
    WIPE_NONE,
    WIPE_PAGES,
    WIPE_MOVES,
    WIPE_SLOTS,
    WIPE_TAILS,
    WIPE_DEAD,
    WIPE_LAST
};

struct store_wipe {
    struct rb_list link; /* in home->wiping while it is due, or has a step */
    enum store_wipe_step step;
    bool due, ever;
    uint64_t begun_ns;
    uint64_t at; /* PAGES: the next page; SLOTS: how many are written; TAILS: the next sequence */
};

struct store_opening;
struct store_stage;
struct store_view;
struct store_writing;

struct rb_msgstore {
    struct rb_msgstore_home *home;
    struct rb_list link, busy_link, told_link, partial_link, round_link; /* in lists of the home */
    void *owner;
    void (*removed)(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject);
    struct rb_budget budget; /* its index's part of the home's */
    uint64_t carried_bytes;  /* its other memory, while it has no home */
    bool halted;             /* rb_msgmove_halt() */
    bool subjects, memory;
    bool packs;      /* new blocks are compressed */
    bool as_memory;  /* rb_msgstore_count_as_memory() */
    bool lacks;      /* rb_msgstore_lacks() */
    bool scanned;    /* its index was built from the segments */
    bool notes_loss; /* it has begun to create STORE_VERIFY_NAME */
    bool stages;     /* rb_msgstage_want() */
    /* slots that are known to have a checkpoint with the flag of msgstage.h; known to have none */
    uint8_t staged_slots, unstaged_slots;
    bool keeps_places; /* rb_msgstage_keep() */
    enum rb_msgtidy_form form;
    struct rb_msgtidy_need need;
    enum store_state state;
    enum rb_err opened_err;
    uint32_t told;
    struct rb_index *index;
    uint64_t last_seq;
    uint32_t stalls; /* index pages read at once since rb_msgstore_charge() */

    struct store_segment **segments; /* by first_seq */
    uint32_t segment_count, segment_cap;
    struct store_segment *open; /* receives the next message */
    struct store_stage *stage;  /* NULL: no record was ever staged */
    /* receives messages that compaction moves; in the table only this and `open` have a tail */
    struct store_segment *target;
    /* result of the last search for a segment, for sequences memo_from .. memo_to - 1 */
    struct store_segment *memo;
    uint64_t memo_from, memo_to;
    /* bytes of live messages; bytes appended since the store was opened */
    uint64_t live_bytes, appended;
    uint64_t tidied_at;    /* `appended` at the last rb_msgtidy_begin() */
    uint64_t compacted_at; /* `appended` at the last step of compaction */
    uint64_t clear_below;  /* segments that begin below this may be empty (store_clear.c) */
    uint64_t behind_bytes; /* sum for all its segments */
    struct rb_list dead, unsynced, candidates, erasing;
    struct store_segment *moving;  /* segment that compaction empties */
    uint64_t moving_bytes;         /* its messages at the last step of compaction */
    struct rb_list refused_link;   /* in home->refused */
    uint32_t target_bytes;         /* size of the next target of a memory store */
    struct store_damaged *damaged; /* messages that cannot be read, ascending */
    uint32_t damaged_count, damaged_cap;
    bool mends; /* store_mend.c: their texts are looked for */
    struct rb_list mended;
    size_t mended_bytes;
    struct rb_msgstore_wait *mend_waits;
    /* store_remote.c */
    struct rb_msgstore_wait *remote_waits;
    uint64_t remote_bytes;
    uint64_t segment_bytes_max; /* below the home's; 0: not set */

    uint64_t seed, next_serial, generation; /* generation: highest ever used */
    struct store_slot slots[3];
    int newest; /* slot of the newest checkpoint; -1: none */
    /* segment files may be written, because a checkpoint exists, or segments were found without
     * one */
    bool founded;
    bool names_changed, parent_changed; /* since the directory was synced */
    uint64_t restored_index, before_index, last_index;
    struct rb_slice blob; /* of the checkpoint that was opened; lies in blob_memory */
    uint8_t *blob_memory;
    size_t blob_memory_bytes;
    uint32_t saved_blob_bytes; /* of the newest checkpoint */
    uint64_t changes;          /* number of changes since the newest checkpoint */
    uint64_t retry_ns;         /* time of the next attempt after an error */
    struct store_opening *opening;
    struct store_writing *writing, *founding;
    struct store_view *view; /* NULL: there is none */
    struct rb_list pins;
    struct store_wipe wipe;
    enum rb_err viewed_err, view_read_err;
    uint64_t viewed_index;
    uint32_t condemned_count;
    uint64_t reported_index;
    enum rb_err reported_err;
    uint32_t erase_count, redo_count; /* records to overwrite; blocks to write again after that */

    bool destroying, ending;    /* ending: `op` belongs to closing or destroying */
    struct rb_list doomed_link; /* home->doomed */
    bool removes;               /* it counts in home->removing_count */
    uint32_t end_step;
    char *names; /* names in its directory, while it is destroyed */
    uint32_t names_bytes, names_cap, names_at;
    uint32_t op_count; /* operations in flight */
    struct rb_disk_op op;
    char directory[STORE_DIRECTORY_BYTES], parent[STORE_DIRECTORY_BYTES];
    char name[STORE_NAME_BYTES], name_to[STORE_NAME_BYTES];
};

struct store_damage {
    struct rb_list link;
    struct rb_msgstore *store;
    char text[320];
};

struct rb_msgstore_home {
    struct rb_msgstore_home_options options;
    struct rb_disk *disk;
    struct rb_env *env;
    struct rb_budget *budget;
    struct rb_budget_user user;
    struct rb_list stores, busy, told, partial;
    struct rb_list refused; /* stores whose compaction waits for room on the disk */
    struct rb_list doomed;  /* destroyed stores that wait for their turn to remove files */
    uint32_t doomed_count, removing_count;
    struct rb_list wiping;       /* store_wipe.link */
    struct rb_list seen, unseen; /* all stores: whether store_rest.c has looked in this round */
    uint64_t round_ns;           /* when its next round begins */
    uint32_t writing_count;      /* checkpoints and views */
    struct rb_list writes, loads, dying, files;
    struct store_cache cache;
    struct rb_list damages, damages_given;
    struct rb_list discarded; /* store_discard.c */
    uint32_t damage_count, dying_count;
    uint32_t file_count, write_count, load_count;
    uint64_t turn;
    uint32_t work_given; /* bytes that compaction may move in this turn */
    uint32_t work_bytes; /* what is left of them */
    uint32_t pack_bytes; /* bytes that may still be compressed in this turn */
    uint64_t behind_bytes, moving_bytes, disk_bytes, slot_growth_bytes;
    bool index_follows_budget;      /* options.index_bytes was not given */
    uint64_t cache_max, behind_max; /* those of the options, as far as the budget allows now */
    uint32_t store_count;
    uint32_t relieve_count;     /* stores that the clock has yet to visit, since the limit fell */
    struct rb_pages_home index; /* pages of all indexes */
    uint8_t *page_room;    /* aligned memory for one page, from the first store with files on */
    uint8_t *page_scratch; /* the same, for packing and unpacking */
    uint64_t index_stalls; /* pages that were read while the shard stood still */
    uint64_t turn_transfers, seen_transfers; /* of pages: until the last poll; the last change */
    struct store_fetch fetches[STORE_FETCHES];
    uint64_t load_total, load_bytes, write_total, write_errors, checkpoints;
    bool disk_full;
    uint32_t segment_bytes_max; /* options.segment_bytes without a limit; 0: there was none */
    bool ending;                /* the simulated disk may have lost power, which closes its files */
    uint64_t retry_ns;          /* writes wait until then; 0: no wait */
    uint64_t open_ns;           /* no segment's file is opened until then; 0: no wait */
    uint8_t *spare[STORE_SPARE_MAX];
    uint32_t spare_count;
    struct rb_list part_loads; /* parts to be read */
    struct rb_list dead_parts; /* parts of segments that were freed */
    uint32_t part_load_count;
    /* bytes of blocks and parts that were read ahead in this round, and not requested yet */
    uint64_t ahead_bytes, ahead_round_ns;
    uint32_t ahead_round;
    struct rb_msgstore_wait *ready, **ready_end;
    uint8_t subject[RB_MSGSTORE_SUBJECT_MAX]; /* subject of a message being removed */
    struct rb_msgstore_event events[RB_MSGSTORE_EVENTS_MAX];
};

/* ---- store_home.c ---- */

/** Makes the next poll call the store's steps. */
void rb_store_wake(struct rb_msgstore *store);
void rb_store_tell(struct rb_msgstore *store, enum store_told what);
/** Reports damage: the file (in the store's directory; NULL: none), and what is wrong there. */
__attribute__((format(printf, 3, 4))) void
rb_store_damage(struct rb_msgstore *store, const char *file, const char *format, ...);
/** Ends all waits of a list: their owners may call again. */
void rb_store_end_waits(struct rb_msgstore_home *home, struct rb_msgstore_wait **waits);
/** Adds a wait to a list. `waits` NULL: there is no memory for reading now, and it ends with the next poll. */
void rb_store_wait_in(struct rb_msgstore *store, struct rb_msgstore_wait **waits,
                      struct rb_msgstore_wait *wait);
/** Removes a wait from a list; false: it is not there. */
bool rb_store_unlink_wait(struct rb_msgstore_wait **list, const struct rb_msgstore_wait *wait);
/** Prepares an operation whose completion is returned as `tag`. */
void rb_store_own(struct rb_msgstore_home *home, struct rb_disk_op *op, enum store_op_tag tag);
/** Adds `more` (may be negative) to the segment's bytes that are not on disk. */
void rb_store_behind(struct store_segment *segment, int64_t more);
/** Name of a segment's file in its directory. */
static inline void rb_store_serial_name(char out[STORE_FILE_BYTES], uint64_t serial)
{
    snprintf(out, STORE_FILE_BYTES, "%016llx.seg", (unsigned long long)serial);
}
/** Writes "directory/file" to out[STORE_NAME_BYTES]. */
void rb_store_file_name(const struct rb_msgstore *store, char *out, const char *file);
/** Delays all writes after an error. */
void rb_store_hold_writes(struct rb_msgstore_home *home, enum rb_err err);

/* ---- store_life.c ---- */

/** Enters the store into a home's lists and budget. */
void rb_store_link(struct rb_msgstore *store, struct rb_msgstore_home *home);
/** Takes it out of those lists, and its checkpoints and compaction out of the home's sums. */
void rb_store_unlink(struct rb_msgstore *store);
[[nodiscard]] enum rb_err rb_store_set_directory(struct rb_msgstore *store, const char *directory);

/* ---- store_place.c ---- */

/** The segment with `seq`, or NULL. */
struct store_segment *rb_store_segment_of(struct rb_msgstore *store, uint64_t seq);
/** The number of the block with this offset, which exists. */
uint32_t rb_store_block_of(const struct store_segment *segment, uint32_t offset);
/** Creates a segment for messages from first_seq on, outside the store's table. */
[[nodiscard]] enum rb_err rb_store_segment_create(struct rb_msgstore *store, uint64_t serial,
                                                  uint64_t first_seq,
                                                  struct store_segment **ret_segment);
/** Makes room in the table for one more segment. */
[[nodiscard]] enum rb_err rb_store_segment_reserve(struct rb_msgstore *store);
/** Inserts a segment before segments[at]. */
[[nodiscard]] enum rb_err rb_store_segment_insert(struct rb_msgstore *store, uint32_t at,
                                                  struct store_segment *segment);
uint32_t rb_store_segment_number(const struct rb_msgstore *store,
                                 const struct store_segment *segment);
/** Removes a segment from the table; its file is removed later. */
void rb_store_segment_die(struct store_segment *segment);
/** The same for a segment that is not in the table. */
void rb_store_segment_bury(struct store_segment *segment);
/** Drops what a dead segment has in memory, when nobody reads it any more. */
void rb_store_segment_shed(struct store_segment *segment);
/** Frees a segment and its blocks; no operation is in flight. */
void rb_store_segment_free(struct store_segment *segment);
/** Begins a new block of `cap` bytes at the end of the segment. */
[[nodiscard]] enum rb_err rb_store_block_begin(struct store_segment *segment, uint32_t cap,
                                               struct store_block **ret_block);
/** Allocates block `number`, which is in no list; `loads`: to read it. NULL: refused. */
struct store_block *rb_store_block_take(struct store_segment *segment, uint32_t number,
                                        uint32_t cap, bool loads);
/** Allocates aligned memory for reads and writes. NULL: refused. */
uint8_t *rb_store_memory_take(struct rb_msgstore_home *home, uint32_t bytes);
void rb_store_memory_give(struct rb_msgstore_home *home, uint8_t *ptr, uint32_t bytes);
/** Drops a block without an operation in flight. */
void rb_store_block_drop(struct store_block *block);
void rb_store_block_free(struct rb_msgstore_home *home, struct store_block *block);
/** Closes a block for new records, and requests the write of its bytes. */
void rb_store_block_close(struct store_block *block);
/** Requests the write of all bytes of the segment; the next record begins a new page. */
void rb_store_segment_flush(struct store_segment *segment);
/**
 * Writes `message` to the end of `segment`, whose tail has room. Returns its offset. The caller
 * updates the index.
 */
uint32_t rb_store_put(struct store_segment *segment, const struct rb_message *message,
                      uint32_t flags);
/** Call after rb_store_put if the record stays: the next one follows it. */
void rb_store_put_bytes(struct store_segment *segment, uint32_t offset, uint32_t bytes);
/** The store's sum that has the segment's live bytes. */
static inline uint64_t *rb_store_live_sum(const struct store_segment *segment)
{
    return segment->remote ? &segment->store->remote_bytes : &segment->store->live_bytes;
}
/** The size at which the store's new messages begin another segment. */
static inline uint64_t rb_store_segment_limit(const struct rb_msgstore *store)
{
    const uint64_t bytes = store->home->options.segment_bytes;
    return rb_min(bytes, rb_or_default(store->segment_bytes_max, bytes));
}
/** Counts a message of the segment. */
void rb_store_segment_more(struct store_segment *segment, uint32_t cost);
/** Both of these. */
void rb_store_put_done(struct store_segment *segment, uint32_t offset, uint32_t bytes,
                       uint32_t cost);
/**
 * Estimated size of a message in its segment, if the index counts it as `bytes`. For one in a file that
 * counts as in memory, that is up to 16 bytes too little.
 */
static inline uint32_t rb_store_cost(const struct rb_msgstore *store, uint64_t bytes)
{
    return (uint32_t)((bytes + (store->memory ? 24 : 10) + 7) / 8 * 8);
}
/** The bytes that the index counts for a message. */
uint64_t rb_store_counted(const struct rb_msgstore *store, const struct rb_message *message);
/** True if the message has a subject, and is not too long. */
static inline bool rb_store_message_fits(const struct rb_message *message)
{
    return message->subject.len > 0 && message->subject.len <= RB_MSGSTORE_SUBJECT_MAX &&
           message->payload.len <= RB_MSGSTORE_BYTES_MAX - message->subject.len &&
           message->header_len <= message->payload.len;
}
/** Makes the message, whose record is at `offset`, the last one of the index. */
[[nodiscard]] enum rb_err rb_store_index_message(struct rb_msgstore *store,
                                                 const struct rb_message *message, uint32_t offset);
/** Uncounts a removed message. */
void rb_store_segment_less(struct store_segment *segment, uint32_t cost);
/**
 * Call after messages of the segment were removed: removes an empty segment, and considers others
 * for compaction.
 */
void rb_store_segment_look(struct store_segment *segment);
/** Makes room for a record in the open segment; begins segments and blocks as needed. */
[[nodiscard]] enum rb_err rb_store_room(struct rb_msgstore *store, uint64_t seq, uint32_t bytes);
/** The same in a segment that compaction fills. RB_ERR_FULL: the record does not fit. */
[[nodiscard]] enum rb_err rb_store_room_in(struct store_segment *segment, uint32_t bytes);

/**
 * Seals a segment against new messages. Compaction empties it when that is worthwhile or necessary.
 */
void rb_store_segment_seal(struct store_segment *segment);

/* ---- store_pack.c: additions for compressed blocks ---- */

/** Where the write that begins at `written` ends. */
uint32_t rb_store_pack_end_of_run(const struct store_block *block);
/** The bytes to write for begin..end of the block. False: not in this turn. */
bool rb_store_pack_write(struct store_block *block, uint32_t begin, uint32_t end,
                         const uint8_t **ret_bytes, uint32_t *ret_len);
/** Allocates memory for reading compressed data. False: memory refused. */
bool rb_store_pack_reserve(struct store_block *block);
/** Unpacks a block after the first `bytes` of it were read from the file. */
void rb_store_pack_loaded(struct store_block *block, uint64_t bytes);
/** Call at the end of the operation: frees its memory. */
void rb_store_pack_end(struct rb_msgstore_home *home, struct store_block *block);

/* ---- store_io.c ---- */

/* queues the write if wanted or redo need one */
void rb_store_block_changed(struct store_block *block);
void rb_store_pump(struct rb_msgstore_home *home);
void rb_store_block_completed(struct rb_msgstore_home *home, struct store_block *block);
void rb_store_segment_completed(struct rb_msgstore_home *home, struct store_segment *segment);
/** The segment's open file. NULL: it is being opened, or has to wait. */
struct rb_disk_file *rb_store_file(struct store_segment *segment);
/** True if an opening has failed for lack of descriptors, memory or rights, which is no damage. */
static inline bool rb_store_is_shortage(enum rb_err err)
{
    return err == RB_ERR_LIMIT || err == RB_ERR_MEMORY || err == RB_ERR_DENIED ||
           err == RB_ERR_READ_ONLY;
}
void rb_store_file_close(struct store_segment *segment);
/** Size of a closed block, in whole pages. */
static inline uint32_t rb_store_block_len(const struct store_segment *segment, uint32_t number)
{
    uint32_t end = number + 1 < segment->block_count ? segment->starts[number + 1] : segment->bytes;
    return end - segment->starts[number];
}
/**
 * Bytes to read for the message at `offset` that the index counts as `bytes`; limited by its block,
 * since the message may take less.
 */
static inline uint32_t rb_store_span(const struct store_segment *segment, uint32_t number,
                                     uint32_t offset, uint64_t bytes)
{
    uint32_t cost = rb_store_cost(segment->store, bytes);
    uint32_t left = segment->starts[number] + rb_store_block_len(segment, number) - offset;
    return cost < left ? cost : left;
}
/** True if the block's messages are in memory. `block` may be NULL. */
static inline bool rb_store_block_there(const struct store_block *block)
{
    return block != NULL && block->state != BLOCK_LOADING && block->state != BLOCK_LOAD_QUEUED &&
           !block->failed;
}
/** True if the record at `offset` of a loaded block was verified, and so has been read before. */
static inline bool rb_store_was_checked(const struct store_block *block, uint32_t offset)
{
    const uint32_t bit = (offset - block->start) / 8;
    return block->checked != NULL && bit < block->cap / 8 &&
           (block->checked[bit / 64] >> bit % 64 & 1) != 0;
}
/** Starts to read a block that is not in memory; NULL: no memory now. */
struct store_block *rb_store_load(struct store_segment *segment, uint32_t number);
/** Starts to read the next blocks, for a caller that reads in order. */
void rb_store_read_ahead(const struct store_block *block);
/**
 * The whole block, in memory and not being written; NULL: not yet (the store is woken), or
 * *ret_err: it cannot be read.
 */
struct store_block *rb_store_need(struct store_segment *segment, uint32_t number,
                                  enum rb_err *ret_err);
/** The record at `offset` of a block in memory, verified. RB_ERR_CORRUPT. */
[[nodiscard]] enum rb_err rb_store_record(struct store_block *block, uint32_t offset, uint64_t seq,
                                          struct store_record *ret_record);
/**
 * The same for `bytes` that begin at the record. RB_ERR_FULL: the record is longer. `good`: its
 * checksum was checked before.
 */
[[nodiscard]] enum rb_err rb_store_record_in(const struct store_segment *segment,
                                             struct rb_slice bytes, uint32_t offset, uint64_t seq,
                                             bool good, struct store_record *ret_record);

/* ---- store_grow.c ---- */

/**
 * Call before starting a write that ends at `end`; the file is open. False: wait, since the file is
 * growing.
 */
bool rb_store_grow(struct store_segment *segment, uint64_t end);
/**
 * Truncates an open file to the end of its segment, which is busy until then. False: the file stays
 * as it is.
 */
bool rb_store_cut(struct store_segment *segment);
void rb_store_resized(struct store_segment *segment);

/* ---- store_parts.c ---- */

/** Call when a block or part is requested or goes. `*ahead`: the round that read it ahead; 0: none. */
static inline void rb_store_end_ahead(struct rb_msgstore_home *home, uint32_t *ahead,
                                      uint32_t bytes)
{
    home->ahead_bytes -= *ahead != 0 && *ahead == home->ahead_round ? bytes : 0;
    *ahead = 0;
}
/** A part with these bytes of a file, read or being read; NULL: none. */
struct store_part *rb_store_part_of(const struct store_segment *segment, uint32_t number,
                                    uint32_t offset, uint32_t bytes);
/**
 * The record in a part. RB_ERR_BUSY: not read yet; RB_ERR_IO: unreadable; RB_ERR_FULL,
 * RB_ERR_CORRUPT: as for a block.
 */
[[nodiscard]] enum rb_err rb_store_part_record(struct store_part *part, uint32_t offset,
                                               uint64_t seq, struct store_record *ret_record);
/** The bytes of a part from `offset` on, unchecked. RB_ERR_BUSY, RB_ERR_IO: likewise. */
[[nodiscard]] enum rb_err rb_store_part_bytes(struct store_part *part, uint32_t offset,
                                              struct rb_slice *ret_bytes);
/** Starts to read one message; returns the list of waits for it. NULL: no memory now. */
struct rb_msgstore_wait **rb_store_part_read(struct store_segment *segment, uint32_t number,
                                             uint32_t offset, uint32_t bytes);
void rb_store_parts_pump(struct rb_msgstore_home *home);
/** False if the whole block is to be read, rather than so many more bytes of it. */
bool rb_store_parts_suffice(const struct store_segment *segment, uint32_t number, uint32_t bytes);
/** Frees the part of this entry. Call only within a poll. */
void rb_store_part_drop(struct store_cached *cached);
/** Drops those of the segment that are in the cache. */
void rb_store_parts_uncache(struct store_segment *segment);
void rb_store_part_completed(struct rb_msgstore_home *home, struct rb_disk_op *op);
/** Ends reads of the segment's file and all waits for them, whose owners may call again. */
void rb_store_parts_shed(struct store_segment *segment);
/**
 * Drops all parts of this block from memory. False: one is being read; the store is woken. Call
 * only within a poll.
 */
bool rb_store_parts_drop(struct store_segment *segment, uint32_t number);
/** Removes a wait for a part; false: it does not wait for one of the segment. */
bool rb_store_parts_unwait(struct store_segment *segment, const struct rb_msgstore_wait *wait);
/** Ends all parts of a segment, of which none is being read. Call only within a poll. */
void rb_store_parts_free(struct store_segment *segment);
/** Frees so many of those at most. Call only within a poll. */
void rb_store_parts_bury(struct rb_msgstore_home *home, uint32_t count);

/* ---- store_head.c ---- */

/** The note for a message with a large body, which the index counts as so many bytes. */
uint32_t rb_store_note(const struct rb_message *message, uint64_t counted_bytes);
/** How many of a record's `span` bytes are read for its head. */
uint32_t rb_store_head_span(uint32_t note, uint32_t span);
/** As rb_msgstore_get_head(). RB_ERR_MISSING: the whole record is needed. */
[[nodiscard]] enum rb_err rb_store_get_head(struct store_segment *segment,
                                            const struct rb_index_message *entry,
                                            struct rb_msgstore_wait *wait,
                                            struct rb_message *ret_message,
                                            struct rb_msgstore_head *ret_head);

/* ---- store_mend.c ---- */

/** compact.c: its messages move to another file. */
void rb_store_empty_soon(struct store_segment *segment);
/** Remembers that a message cannot be read, and reports the damage. */
void rb_store_mark_damaged(struct rb_msgstore *store, uint64_t seq, const char *file,
                           uint32_t offset, const char *why);
bool rb_store_is_damaged(const struct rb_msgstore *store, uint64_t seq);
/** rb_msgstore_get of a damaged message. */
enum rb_err rb_store_mended(struct rb_msgstore *store, uint64_t seq, struct rb_msgstore_wait *wait,
                            struct rb_message *ret_message);
/** The message has been written with the text that was put back. */
void rb_store_mend_done(struct rb_msgstore *store, uint64_t seq);
/** Call when messages were removed. */
void rb_store_mend_removed(struct rb_msgstore *store);
/** Call when a segment was evicted: its damage is gone with it. */
void rb_store_mend_evicted(struct rb_msgstore *store);
void rb_store_mend_free(struct rb_msgstore *store);

/* ---- store_pin.c ---- */

/** msgstore.c: rb_msgstore_get() of the record at this place, which the index need not have. */
[[nodiscard]] enum rb_err rb_store_get_at(struct store_segment *segment,
                                          const struct rb_index_message *entry,
                                          struct rb_msgstore_wait *wait,
                                          struct rb_message *ret_message);
/** Call before a message of the segment leaves the index. */
void rb_store_pins_keep(struct store_segment *segment, const struct rb_index_message *entry,
                        bool erase);
/** All pins let go of their messages, and are broken. */
void rb_store_pins_end(struct rb_msgstore *store);

/* ---- store_remote.c ---- */

/** compact.c: moves the first message of `from`, whose successor in the table begins with `below`, to its left. */
[[nodiscard]] enum rb_err rb_store_move_message(struct rb_msgstore *store,
                                                struct store_segment *from,
                                                const struct rb_index_message *entry,
                                                const struct rb_message *message, uint32_t flags,
                                                uint64_t below);
/** rb_msgstore_get() of a message in a stub. */
[[nodiscard]] enum rb_err rb_store_get_remote(struct rb_msgstore *store, uint64_t seq,
                                              struct rb_msgstore_wait *wait,
                                              struct rb_message *ret_message);

/* ---- store_stage.c ---- */

/** Call when a checkpoint begins. True: it is flagged. */
bool rb_store_stage_flag(struct rb_msgstore *store);
/** Call when that checkpoint is written. */
void rb_store_stage_flagged(struct rb_msgstore *store, bool flagged);
/** Appends a message by its staged record. RB_ERR_MISSING: it has none, and no record waits any more. */
[[nodiscard]] enum rb_err rb_store_stage_take(struct rb_msgstore *store,
                                              const struct rb_message *message);
/** Makes all staged records that wait void. */
void rb_store_stage_void(struct rb_msgstore *store);
/** Call after an error of the disk: nobody waits for records that are not durable yet. */
void rb_store_stage_fail(struct rb_msgstore *store);
void rb_store_stage_synced(struct store_segment *segment);
/** True if it has no staged record, and no segment for one. */
bool rb_store_stage_is_empty(const struct rb_msgstore *store);
/** Frees all staged records; segments that are not in the table join the dead ones. */
void rb_store_stage_free(struct rb_msgstore *store);

/* ---- store_wipe.c ---- */

/** Call when a message of a file store is erased. */
void rb_store_wipe_want(struct rb_msgstore *store);
/** Call when a checkpoint that began in this step is written. */
void rb_store_wipe_written(struct rb_msgstore *store, enum store_wipe_step step);

/* ---- store_discard.c ---- */

/** Frees a piece of the discarded memory, or `all`. */
void rb_store_discard_step(struct rb_msgstore_home *home, bool all);

/* ---- store_rest.c ---- */

/** Looks at some stores, if a round is due. Call only at the beginning of a poll. */
void rb_store_rest(struct rb_msgstore_home *home);
/** Wakes the block if it rests, and returns its bytes. */
static inline uint8_t *rb_store_block_bytes(struct rb_msgstore_home *home,
                                            struct store_block *block)
{
    if (__builtin_expect(block->rest != NULL, 0)) {
        rb_rest_end(home->budget, block->rest);
        block->rest = NULL;
    }
    return block->bytes;
}

/* ---- store_holes.c ---- */

/** Call before so many pages are written to a slot, after its cut. */
void rb_store_holes_begin(struct store_slot *slot, uint32_t page_count);
/** Call when a slot's file has changed. */
void rb_store_slot_count(struct rb_msgstore_home *home, struct store_slot *slot);
void rb_store_slot_uncount(struct rb_msgstore_home *home, struct store_slot *slot);

/* ---- store_index.c ---- */

extern const char *const rb_store_slot_names[3];
#define STORE_VERIFY_NAME "verify" /* an empty file: the next opening reads every page */
/** Unpacks what was read for a page, in its RB_PAGE_BYTES. False: that is not the page of `entry`. */
bool rb_store_check_page(const struct rb_msgstore *store, uint32_t page,
                         const struct checkpoint_page *entry, uint8_t *bytes, size_t read_bytes);
/** Reads a page of the newest checkpoint from either file into home->page_room. False: it is not there. */
bool rb_store_read_copy(struct rb_msgstore *store, int slot, uint32_t page);
/**
 * rb_pages_read of a store's index. `bytes` NULL: there was no memory for the page, and the store
 * is lost.
 */
enum rb_err rb_store_read_page(void *ctx, uint32_t page, uint8_t *bytes, bool *ret_again);
/** Call when the store is opened, and when a checkpoint has ended: its pages may leave. */
void rb_store_pages_durable(struct rb_msgstore *store);
/**
 * Drops bulk pages that are not in use, and other pages while the indexes of the home exceed their
 * limit. Never call it within a call of an index.
 */
void rb_store_relieve(struct rb_msgstore_home *home);
/** Sets the limit of the home's indexes to what those of other shards leave. */
void rb_store_limit_index(struct rb_msgstore_home *home);
/** Of pages that have no place in memory or in the scratch file. */
uint64_t rb_store_away_bytes(const struct rb_msgstore_home *home);
/** By how much changed pages may grow before the home spills them. */
uint64_t rb_store_room_bytes(const struct rb_msgstore_home *home);
/** Creates STORE_VERIFY_NAME for a store whose index is lost. True: call again. */
bool rb_store_note_loss(struct rb_msgstore *store);
/** For opening an index with so many pages: the first page to keep in memory; 0: all. */
uint32_t rb_store_first_page(const struct rb_msgstore_home *home, uint32_t page_count);

/* ---- store_fetch.c ---- */

/**
 * The fetch to wait for before `seq` is looked up; begun only with `begin`. NULL: look it up now.
 */
struct store_fetch *rb_store_fetch(struct rb_msgstore *store, uint64_t seq, bool begin);
/** What a fetch has just read for this page, checked and unpacked; NULL: nothing good. */
const uint8_t *rb_store_fetched(const struct rb_msgstore *store, uint32_t page);
void rb_store_fetch_completed(struct rb_msgstore_home *home, struct store_fetch *fetch);
/** Ends all waits for fetches, whose owners may call again. */
void rb_store_fetches_shed(struct rb_msgstore_home *home);
/** Removes a wait; false: it waits for no fetch. */
bool rb_store_fetches_unwait(struct rb_msgstore_home *home, const struct rb_msgstore_wait *wait);
void rb_store_fetches_free(struct rb_msgstore_home *home);

/* ---- steps of a store; true: again in the next poll ---- */

bool rb_store_open_step(struct rb_msgstore *store);
void rb_store_open_done(struct rb_msgstore *store, struct rb_disk_op *op);
void rb_store_open_piece(struct rb_msgstore *store, struct store_piece *piece);
void rb_store_opening_free(struct rb_msgstore *store);
/** Begins the opening of a file store. */
[[nodiscard]] enum rb_err rb_store_open_begin(struct rb_msgstore *store);
bool rb_store_recover_step(struct rb_msgstore *store);
bool rb_store_checkpoint_step(struct rb_msgstore *store);
void rb_store_checkpoint_done(struct rb_msgstore *store, struct rb_disk_op *op);
void rb_store_checkpoint_piece(struct rb_msgstore *store, struct store_piece *piece);
/* call when a marked block was written or dropped */
void rb_store_checkpoint_block(struct rb_msgstore *store);
/** The disk is full: fails a checkpoint that waits for its messages to be written. */
void rb_store_checkpoint_give_up(struct rb_msgstore *store);
void rb_store_checkpoint_synced(struct rb_msgstore *store, struct store_segment *segment,
                                enum rb_err err);
/** After a failed sync: the segment's messages move, and a checkpoint that is being written fails. */
void rb_store_sync_failed(struct rb_msgstore *store, struct store_segment *segment,
                          enum rb_err err);
/** Writes a checkpoint into the view's slot; the arguments as those of rb_msgstore_checkpoint. */
[[nodiscard]] enum rb_err rb_store_write_view(struct rb_msgstore *store, uint64_t index,
                                              struct rb_slice blob);
/** The view's checkpoint has ended; `listed`: its segments. */
void rb_store_view_written(struct rb_msgstore *store, const struct checkpoint_header *header,
                           struct store_segment **listed, enum rb_err err);
bool rb_store_stage_step(struct rb_msgstore *store);
bool rb_store_view_step(struct rb_msgstore *store);
void rb_store_view_done(struct rb_disk_op *op);
/** Frees the view; nothing of it is in flight. `live`: its file is still open. */
void rb_store_view_free(struct rb_msgstore *store, bool live);
/** Writes the first, empty checkpoint of a store, before it has segments. */
void rb_store_found(struct rb_msgstore *store);
void rb_store_writing_free(struct rb_msgstore *store);
bool rb_store_compact_step(struct rb_msgstore *store);
void rb_store_compact_consider(struct store_segment *segment);
/** Has compaction merge a run of small files at the end of the table into one. */
void rb_store_compact_small(struct rb_msgstore *store);
/** Has a sealed segment emptied in any case. */
void rb_store_compact_choose(struct store_segment *segment);
void rb_store_erase(struct store_segment *segment, uint32_t offset);
bool rb_store_erase_step(struct rb_msgstore *store);
bool rb_store_wipe_step(struct rb_msgstore *store);
/** True if no checkpoint and no view refers to a dead segment. */
bool rb_store_unreferred(const struct store_segment *segment);
bool rb_store_dead_step(struct rb_msgstore *store);
bool rb_store_clear_step(struct rb_msgstore *store);

/* ---- store_tidy.c ---- */

/** True: again in the next poll. */
bool rb_store_tidy_step(struct rb_msgstore *store);
bool rb_store_end_step(struct rb_msgstore *store);
void rb_store_end_done(struct rb_msgstore *store, struct rb_disk_op *op);
/** Frees a store, which has nothing in flight. */
void rb_store_free(struct rb_msgstore *store);
