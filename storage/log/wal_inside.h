/* wal_inside.h - declarations shared by the files of the log: wal.c (writes), wal_index.c (places
 * of records), files.c (use of files), supply.c, sizes.c, overlap.c, read.c, cache.c, carry.c, recover.c. Only storage/log includes it. */
#pragma once

#include "base/list.h"
#include "base/map.h"
#include "storage/log/format.h"
#include "storage/log/wal.h"

#define NAME_BYTES (RB_DISK_NAME_MAX + 1)
#define SLOT_NONE UINT16_MAX
#define SLOT_COUNT 1024u
#define SPARES_MAX 2u
#define SPARES_BUSY_MAX 10u /* while files fill quickly (files.c, invariant 7) */
#define FILES_BEYOND 8u     /* files beyond files_max, for records that are not entries */
#define FILE_BYTES_MIN (8 * RB_DISK_ALIGN) /* has the reserve, and a record of a quarter of it */
#define READS_MAX 256u
#define WAL_SHARED_BYTES (16u << 10) /* a read of up to so many bytes of entries uses the cache */
/* of the marker's name (newest.c); it sorts first, so a copy that ends early has it */
#define NEWEST_PREFIX "0000000000000000.newest-"
/* Added to a serial, it stands for whichever files a missing marker named. */
#define SERIAL_UNKNOWN (UINT64_C(1) << 62)

/* slots for files beside those of files_max */
#define SLOTS_MORE (SPARES_BUSY_MAX + FILES_BEYOND + 4)

_Static_assert(RB_WAL_FILES_MAX + SLOTS_MORE <= SLOT_COUNT, "a slot for every file");

/**
 * Place of a record: slot of its file (10 bits), offset / 8 (29), size of the body / 8 (25). No
 * record is at the beginning of a file, so a place at offset 0 of slot 0 stands for a lost record.
 * For an entry it has the type, 0: unknown.
 */
typedef uint64_t wal_place;

static inline bool wal_place_lost(wal_place place)
{
    return place <= UINT8_MAX;
}

static inline wal_place wal_place_of(uint16_t slot, uint64_t offset, uint64_t body_bytes)
{
    return (uint64_t)slot << 54 | offset / 8 << 25 | wal_align8(body_bytes) / 8;
}

/* Unlike places, positions are in the order of the log. */
static inline uint64_t wal_position(uint64_t serial, uint64_t offset)
{
    return (serial << 32) + offset;
}

static inline uint16_t wal_place_slot(wal_place place)
{
    return (uint16_t)(place >> 54);
}

static inline uint64_t wal_place_offset(wal_place place)
{
    return (place >> 25 & ((1u << 29) - 1)) * 8;
}

static inline uint32_t wal_place_body(wal_place place)
{
    return (uint32_t)(place & ((1u << 25) - 1)) * 8;
}

static inline uint32_t wal_place_bytes(wal_place place)
{
    return WAL_RECORD_BYTES + wal_place_body(place);
}

/* A run of entries with one term, from `from` to the next run. */
struct wal_run {
    uint64_t from, term;
};

struct wal_group {
    uint64_t id;
    uint64_t base, base_term, last;
    wal_place *places; /* a ring of `cap`, the entry base + 1 at `head` */
    uint32_t cap, head;
    struct wal_run *runs;
    uint32_t run_count, run_cap;
    uint64_t known_base, known_term; /* during recovery: from the last prefix record */
    uint64_t lost_count, damaged_at;
    uint16_t chain; /* number of the group's next record */
    bool damaged, in_doubt, forgot;
    /* during recovery: records that its chain misses, less the entries that were found missing */
    int64_t unknown_count;
    /* during recovery; guessed: `base` comes from the first entry found */
    bool entry_seen, guessed;
    struct rb_list states;
    uint32_t state_count;
    wal_place prefix;       /* place of the newest prefix record; 0: none */
    struct rb_list in_file; /* linked while `prefix` is not 0 */
};

struct wal_state {
    struct rb_list in_group, in_file;
    uint64_t group, key;
    wal_place place;
    /* previous place of the same bytes; 0: not copied since they were written */
    wal_place carried_from;
    uint8_t type;
};

struct wal_file {
    uint64_t serial; /* 0: the slot is free */
    uint64_t size;
    struct rb_disk_file *file;
    uint64_t prev_serial, prev_end, first; /* as in its headers */
    uint32_t entry_count;                  /* live entries; lost ones belong to no file */
    uint32_t read_count;                   /* in flight */
    struct rb_list states, prefixes;
    uint64_t dirty_bytes; /* only zeroes follow, unless it is the current file */
    bool stale;           /* has bytes from before rb_wal_wipe() */
    bool damaged, handled,
        marked; /* handled: rb_wal_damage_handled was called since; marked: the name has .damaged */
};

/* STUCK: the disk had no room for the batch, or failed; it is written again at stuck_due_ns. */
enum wal_batch_state { BATCH_FREE, BATCH_OPEN, BATCH_FLYING, BATCH_STUCK, BATCH_DONE };

struct wal_batch {
    enum wal_batch_state state;
    uint8_t *bytes; /* grows with the batches that use it; NULL: none yet */
    uint32_t cap;   /* of `bytes`; above batch_bytes only while it has a long record */
    uint32_t used, record_count, flags;
    uint16_t slot;
    bool is_awaited;     /* it has a write that may not wait */
    bool overlaps;       /* it started while another was in flight */
    enum rb_err failure; /* of its last write, which is repeated; not for lack of room */
    uint64_t offset, sequence, oldest, started_ns;
    uint64_t waits_ns;                 /* until then, if all its writes may wait; else 0 */
    struct rb_wal_write *first, *last; /* writes that wait for the batch */
    struct rb_disk_op op;
};

enum wal_phase { WAL_OPENING, WAL_OPEN, WAL_CLOSING, WAL_CLOSED, WAL_FAILED };

/* Owner of an operation, in op->tag. */
enum wal_tag { TAG_BATCH, TAG_READ, TAG_RANGE, TAG_FILES, TAG_RECOVER };

enum rb_wal_files_step {
    FILES_IDLE,
    FILES_RENAME_SPARE,
    FILES_CREATE,
    FILES_ALLOCATE,
    FILES_FILL,
    FILES_NAME_NEW,
    FILES_SYNC_NAME,
    FILES_DROP_FAILED,
    FILES_REMOVE,
    FILES_REMOVE_SPARE,
    FILES_SET_ASIDE,
    FILES_SET_LOST_ASIDE,
    FILES_MARK_DAMAGED,
    FILES_ZERO,
    FILES_SYNC_WIPED,
    FILES_MARK_NEWEST,
    FILES_BIND_MARKER, /* the same, but other operations wait until it is durable */
    FILES_SYNC_MARKER,
};

/* The serials in the marker's name (newest.c); 0: none. */
struct wal_marker {
    uint64_t recorded, current, next;
};

/* What a new file is for. */
enum wal_making { MAKING_NEXT, MAKING_SPARE, MAKING_LONG, MAKING_RESIZED };

/* sizes.c */
struct wal_sizes {
    uint64_t file_bytes;   /* of new files */
    uint64_t wanted_bytes; /* the size to change to; 0: none */
    bool refused;          /* the disk had no room for a change in this period */
    bool has_settled;      /* a period has ended since the opening */
    uint32_t spare_count;  /* worth keeping */
    uint64_t owner_bytes;  /* rb_space_share.log_file_bytes, as last seen */
    uint64_t span_end_ns, span_bytes, span_batches;
    uint64_t period_end_ns;            /* 0: the log rests */
    uint64_t period_bytes, peak_bytes; /* of all its spans, and of the fullest */
};

/* overlap.c: the mean time of a small batch that started alone, and beside another */
struct wal_overlap {
    uint64_t alone_ns, beside_ns;
};

struct wal_recover; /* recover.c */

struct wal {
    struct rb_wal base;
    struct rb_wal_options options;
    enum wal_phase phase;
    bool stopped, close_wanted;

    /* wal_index.c */
    struct rb_map groups, states;
    /* last one searched for, because records of a group often come in succession */
    struct wal_group *last_group;
    struct rb_pool group_pool, state_pool;
    uint64_t index_bytes;
    uint64_t longest_state_bytes; /* of the records of states since the opening began */

    /* files.c: slots in use, oldest first; the last one is written to (`current`). Spares and
     * `next` are not among them. */
    struct wal_file *files;
    uint16_t slot_count;
    uint16_t order[SLOT_COUNT];
    uint32_t order_count;
    uint16_t spares[SPARES_BUSY_MAX + 1];
    uint32_t spare_count;
    uint16_t next; /* the next file, ready or being prepared; SLOT_NONE: not begun */
    bool next_ready;
    bool full, limited; /* the disk is full; files_max is reached */
    bool refused;       /* a write was refused for want of room */
    bool switches;      /* `next` has a new size, and becomes the current file at once */
    enum wal_making making;
    uint64_t making_bytes;     /* size of the file that is being created */
    uint64_t long_bytes;       /* size of the file that a long record waits for; 0: none does */
    uint64_t long_least_bytes; /* what would do for it on a disk with little room */
    uint64_t long_retry_ns;    /* the disk had no room for that: the next attempt; 0: none failed */
    uint64_t rotated_ns, busy_until_ns;
    uint64_t oldest_limit; /* lowest serial of missing files not handled yet; UINT64_MAX: none */
    uint64_t lost[RB_WAL_DAMAGES_MAX]; /* files outside the chain, reported until handled */
    uint32_t lost_count;
    bool lost_handled;
    uint64_t retry_due_ns;
    uint64_t next_serial;
    enum rb_wal_files_step files_step;
    uint16_t files_slot; /* the file of files_op */
    struct rb_disk_op files_op;
    uint64_t files_again_ns;   /* when files_op is repeated; 0: never */
    enum rb_err files_failure; /* of the last operation, if it is repeated */
    char files_from[NAME_BYTES], files_to[NAME_BYTES];

    struct wal_sizes sizes;
    struct wal_overlap overlap;

    /* wal.c */
    struct wal_batch batches[RB_WAL_WRITES_MAX + 1];
    uint32_t batch_count;
    struct wal_batch *open;
    struct wal_batch *flying[RB_WAL_WRITES_MAX]; /* in log order, a ring */
    uint32_t flying_head, flying_count;
    uint32_t stuck_count; /* number of these that are STUCK */
    bool repeats;         /* rb_wal_repeat_failed() */
    uint64_t stuck_due_ns;
    struct rb_space_share *space; /* NULL: the log takes what the disk gives */
    uint64_t log_seed, epoch;
    uint64_t sequence;        /* of the next batch */
    uint64_t released;        /* last batch whose writes were completed */
    uint64_t recorded, found; /* the last one with records: now, and when the log was opened */
    uint64_t released_serial, released_end; /* everything before this place is durable */
    uint64_t marked;                        /* the durable mark of the last batch that was sealed */
    uint64_t last_records;                  /* the last batch that holds records */
    uint64_t durable_oldest;                /* files before it may be reused */
    uint64_t write_offset;                  /* in the current file */
    bool tail_closed; /* the last file is of an earlier epoch and takes no more writes */
    uint64_t last_write_ns;
    uint32_t next_flags; /* of the next batch */
    struct rb_wal_write *done_first, *done_last;
    uint64_t waiting;

    /* newest.c */
    uint64_t recorded_serial;          /* of the newest file with durable records; 0: none */
    uint64_t missed_serial;            /* stands for it in the marker while a file is missing */
    struct wal_marker marker, marking; /* now, and after the operation in flight */
    bool has_marker, marker_durable;
    uint64_t marker_retry_ns;

    /* wipe.c */
    uint8_t *zeroes; /* NULL: no wipe is under way */

    /* read.c */
    struct rb_wal_read *read_first, *read_last; /* done */
    uint32_t read_count;                        /* in flight */
    struct rb_wal_read carry_read;              /* for copying a state to a newer file */
    struct rb_wal_record carry_record;
    uint64_t carry_pause_ns; /* no copying before this time */
    bool carry_loaded;

    /* cache.c */
    struct rb_list ranges;
    struct rb_map range_map;
    uint64_t range_now_ns; /* of the last poll */

    struct wal_recover *recover;

    struct rb_wal_damage damages[RB_WAL_DAMAGES_MAX], told_damages[RB_WAL_DAMAGES_MAX];
    uint32_t damage_count;
    bool tell_opened, tell_stopped, tell_room, tell_closed;
    bool wants_turn; /* a writer that got RB_ERR_FULL would get RB_ERR_SPACE now */
    enum rb_err opened_err, stopped_err;
    struct rb_wal_stats stats;
    struct rb_wal_event events[RB_WAL_EVENTS_MAX];
};

/* wal_index.c */
void rb_wal_index_init(struct wal *w);
void rb_wal_index_deinit(struct wal *w);
struct wal_group *rb_wal_group_find(struct wal *w, uint64_t id);
struct wal_state *rb_wal_state_find(struct wal *w, uint64_t group, uint8_t type, uint64_t key);
/** Reserves the memory that rb_wal_index_apply may need for this record. */
[[nodiscard]] enum rb_err rb_wal_index_reserve(struct wal *w, const struct rb_wal_record *record);
/** Applies a record at `place`. Memory was reserved; for ENTRY index = last + 1. */
void rb_wal_index_apply(struct wal *w, const struct rb_wal_record *record, wal_place place);
/** Marks entries before `index` as lost: the group's next entry will be `index`. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_wal_index_skip(struct wal *w, struct wal_group *group, uint64_t index);
/** Adds the group's next entry as lost; only its header is readable. Memory was reserved. */
void rb_wal_index_add_lost(struct wal *w, struct wal_group *group,
                           const struct rb_wal_record *record);
void rb_wal_index_truncate(struct wal *w, struct wal_group *group, uint64_t from);
wal_place rb_wal_index_place(const struct wal_group *group, uint64_t index);
uint64_t rb_wal_index_term(const struct wal_group *group, uint64_t index);
/** Marks an entry as lost, because its record failed the check. */
void rb_wal_index_lose_entry(struct wal *w, struct wal_group *group, uint64_t index);
void rb_wal_index_lose_state(struct wal *w, struct wal_state *state);
/** Counts a record for its group, and returns the number that it carries. */
uint16_t rb_wal_index_chain(struct wal *w, const struct rb_wal_record *record);

/* files.c */
void rb_wal_file_init(struct wal *w, uint16_t slot, uint64_t serial, uint64_t size,
                      struct rb_disk_file *file);
uint16_t rb_wal_slot_take(struct wal *w);
void rb_wal_slot_give(struct wal *w, uint16_t slot);
struct wal_file *rb_wal_current(struct wal *w); /* NULL: none */
uint64_t rb_wal_oldest_serial(const struct wal *w);
void rb_wal_forget_damage(struct wal *w);
/** Makes `next`, which is ready, the current file. */
void rb_wal_rotate(struct wal *w);
/** Lets refused writers go on if there is room for them. */
void rb_wal_end_refusal(struct wal *w);
/** Starts the next operation on files, if one is due; called by every poll. */
void rb_wal_files_step(struct wal *w);
void rb_wal_files_complete(struct wal *w);
void rb_wal_files_close(struct wal *w);
/** Writes a file's name with the directory; rb_wal_base_name without. */
void rb_wal_name(const struct wal *w, char out[NAME_BYTES], uint64_t serial, const char *suffix);
void rb_wal_base_name(char out[RB_WAL_NAME_MAX], uint64_t serial, const char *suffix);

/** Makes `next` a spare; there is room for one. */
void rb_wal_spare_next(struct wal *w);
/** Notes the operation that was started in files_op, unless `err` says that none was. */
void rb_wal_files_began(struct wal *w, enum rb_wal_files_step step, uint16_t slot, enum rb_err err);
void rb_wal_remove_file(struct wal *w, enum rb_wal_files_step step, uint16_t slot);
/** The disk counts as full until it is tried again. */
void rb_wal_refuse_space(struct wal *w);
uint32_t rb_wal_spares_max(struct wal *w);

/* supply.c */
/** Starts to make, reuse or remove a file, if that is due and no operation on files is in flight. */
void rb_wal_supply_step(struct wal *w);
/** The disk has no room for the file that is being made. */
void rb_wal_give_up_making(struct wal *w);
/** False: the log has changed its size, and removes this spare when it has another. */
bool rb_wal_spare_fits(const struct wal *w, uint16_t slot);

/* sizes.c */
/** The smallest size of files that is at least `bytes`, or else the largest. */
uint64_t rb_wal_size_for(const struct wal *w, uint64_t bytes);
/** True if a file of this size can serve as a spare, where there is no better one. */
bool rb_wal_may_spare(const struct wal *w, uint64_t size);
/** Size of the files in use, without the current one. */
uint64_t rb_wal_older_bytes(const struct wal *w);
/** Call when the log is read. `newest_bytes`: the size of its newest file; 0: it has none. */
void rb_wal_sizes_begin(struct wal *w, uint64_t newest_bytes);
/** Call when the write of a batch has started. */
void rb_wal_sizes_count(struct wal *w, const struct wal_batch *batch);
void rb_wal_sizes_rotated(struct wal *w);
void rb_wal_sizes_step(struct wal *w, uint64_t now_ns);
uint64_t rb_wal_sizes_due(struct wal *w);
/** The disk has no room for files of another size; no change is tried before a period has ended. */
void rb_wal_sizes_refused(struct wal *w);

/* overlap.c */
void rb_wal_overlap_count(struct wal *w, const struct wal_batch *batch, uint64_t took_ns);
/** True if the open batch should wait for the end of a write in flight. */
bool rb_wal_overlap_holds(const struct wal *w);

/* newest.c */
/** True while the marker has to change before a file is used, reused or removed. */
bool rb_wal_newest_blocks(const struct wal *w);
/** Starts to change the marker if that is due, and no operation on files is in flight. */
void rb_wal_newest_step(struct wal *w);
void rb_wal_newest_complete(struct wal *w);
/** True while the first records of the current file are on their way, and most of it is free. */
bool rb_wal_newest_is_near(struct wal *w);

/* wipe.c */
enum rb_err rb_wal_wipe_begin(struct rb_wal *log);
/** Call during a wipe, while no operation on files is in flight. May start FILES_SYNC_WIPED. */
void rb_wal_wipe_step(struct wal *w);
/** Starts to overwrite the next piece of a stale file, in files_op. RB_ERR_MISSING: it is clean. */
enum rb_err rb_wal_wipe_file(struct wal *w, struct wal_file *file);
void rb_wal_wipe_end(struct wal *w);
/** Call when FILES_SYNC_WIPED has completed. */
void rb_wal_wipe_synced(struct wal *w);

/* read.c */
enum rb_err rb_wal_read(struct rb_wal *log, struct rb_wal_read *read);
void rb_wal_read_complete(struct wal *w, struct rb_disk_op *op);
/** Starts the read of the record at `place`, which is released. */
enum rb_err rb_wal_read_at(struct wal *w, struct rb_wal_read *read, wal_place place);
/** Takes the record at `place` from the bytes that `read` has. False: they do not have it, or not intact. */
bool rb_wal_read_again(struct wal *w, struct rb_wal_read *read, wal_place place);
bool rb_wal_is_released(const struct wal *w, wal_place place);
/** The end of the released part of the file of `place`. */
uint64_t rb_wal_readable_end(const struct wal *w, wal_place place);
/** Continues a list of reads that have waited for the cache. */
void rb_wal_reads_resume(struct wal *w, struct rb_wal_read *reads);

/* cache.c */
void rb_wal_cache_init(struct wal *w);
void rb_wal_cache_deinit(struct wal *w);
/** The record's bytes, unchecked, until the next call; NULL: they are not in memory. */
const uint8_t *rb_wal_cache_find(struct wal *w, wal_place place);
/** Has `read` wait until the range with this released record is loaded. False: it will not be. */
bool rb_wal_cache_await(struct wal *w, struct rb_wal_read *read, wal_place place);
/** Returns the reads that have waited. */
struct rb_wal_read *rb_wal_cache_complete(struct wal *w, struct rb_disk_op *op);
/** Frees ranges that are idle, or for which memory has become short. */
void rb_wal_cache_step(struct wal *w, uint64_t now_ns);
uint64_t rb_wal_cache_due(const struct wal *w);
uint64_t rb_wal_cache_bytes_max(const struct wal *w);

/* carry.c */
/** Starts to copy the states of the oldest file to the current one, if that is worthwhile. */
void rb_wal_carry_step(struct wal *w);

/* wal.c */
void rb_wal_stop(struct wal *w, enum rb_err err);
/** The error of an operation that is being repeated; RB_OK: none. */
enum rb_err rb_wal_failure(const struct wal *w);
/** True if a batch waits for room on the disk. */
bool rb_wal_lacks_room(const struct wal *w);
/** True if there is no next file, and urgent entries have used half of their room in the last one. */
bool rb_wal_is_cramped(struct wal *w);
void rb_wal_damage(struct wal *w, const struct rb_wal_damage *damage);
uint64_t rb_wal_now(struct wal *w);
enum rb_err rb_wal_put(struct wal *w, struct rb_wal_write *write,
                       const struct rb_wal_record *record);
/** Writes the open batch; false: the log or the disk has no room for another write. */
bool rb_wal_submit(struct wal *w);
/** Frees the memory of the batches that are not in use. */
void rb_wal_free_batches(struct wal *w);
/** True while a writer has enough room to go on for a while without a new file. */
bool rb_wal_has_leeway(struct wal *w);
/** Ends recovery: from here on the log may be written. */
void rb_wal_opened(struct wal *w, enum rb_err err);
/** Writes a batch that records that everything before it is durable. False: not possible now. */
bool rb_wal_submit_mark(struct wal *w, uint32_t flags);

/* recover.c */
enum rb_err rb_wal_recover_start(struct wal *w);
void rb_wal_recover_step(struct wal *w); /* call after a completion */
void rb_wal_recover_free(struct wal *w);

static inline struct wal *wal_of(struct rb_wal *log)
{
    return (struct wal *)log;
}

static inline uint64_t wal_position_of(const struct wal *w, wal_place place)
{
    return wal_position(w->files[wal_place_slot(place)].serial, wal_place_offset(place));
}

static inline bool wal_is_elastic(const struct wal *w)
{
    return w->options.file_bytes_min < w->options.file_bytes;
}

/* wal_info.c: calls of struct rb_wal_ops */
bool rb_wal_info_group(struct rb_wal *log, uint64_t group, struct rb_wal_group_info *ret_info);
bool rb_wal_info_group_next(struct rb_wal *log, uint32_t *at, struct rb_wal_group_info *ret_info);
enum rb_err rb_wal_info_term(struct rb_wal *log, uint64_t group, uint64_t index,
                             uint64_t *ret_term);
bool rb_wal_info_lost(struct rb_wal *log, uint64_t group, uint64_t index, uint8_t *ret_type);
uint64_t rb_wal_info_position(struct rb_wal *log, uint64_t group, uint64_t index);
uint64_t rb_wal_info_body_bytes(struct rb_wal *log, uint64_t group, uint64_t from, uint64_t end);
bool rb_wal_info_state_next(struct rb_wal *log, uint64_t group, struct rb_wal_state_at *at);
uint32_t rb_wal_info_pinned_by(struct rb_wal *log, uint64_t *ret_groups, uint32_t max);
void rb_wal_info_stats(struct rb_wal *log, struct rb_wal_stats *ret_stats);
void rb_wal_info_damage_handled(struct rb_wal *log);

/* wal_options.c */
/** Replaces zeroes by defaults. */
void rb_wal_options_fill(struct rb_wal_options *o);
bool rb_wal_options_sound(const struct rb_wal_options *o);
