/* recover_inside.h - declarations shared by recover.c (steps), recover_window.c (bytes),
 * recover_find.c (files) and recover_scan.c (batches). */
#pragma once

#include "storage/log/wal_inside.h"

#define RECENT_COUNT (2 * RB_WAL_WRITES_MAX) /* more than can be in flight */

enum recover_step {
    MAKE_DIRECTORY,
    SYNC_PARENT,
    LIST,
    OPEN,
    PROBE,
    SCAN,
    SYNC,
    MARKER,
    NAMES,
    SYNC_NAMES,
    NEW_FILE,
    CLEAR_TAIL,
    FIRST_BATCH,
    DONE,
};

enum found_use {
    FOUND_UNKNOWN,
    FOUND_CHAIN,
    FOUND_DESTROYED,
    FOUND_FOREIGN,
    FOUND_LOST,
    FOUND_FREE
};

struct found {
    uint64_t serial, size, true_size; /* size: whole blocks of it */
    struct rb_disk_file *file;
    bool marked;     /* the name ends in .damaged */
    bool has_header; /* `header` is that of a batch in the file */
    bool unused;     /* no sign yet of a write since the file got its name */
    bool damaged;
    enum found_use use;
    /* serial of the missing file before it; 0: none is missing */
    uint64_t missing_before;
    uint64_t end;          /* end of its batches, according to the next file */
    uint64_t sequence_max; /* of its batches, according to the next file */
    uint64_t last_sequence, record_count, oldest; /* of its accepted batches */
    struct wal_batch_header header;
    uint16_t slot;
};

/* A contiguous range of bytes of one file. */
struct recover_window {
    struct found *file; /* NULL: none */
    uint64_t offset;    /* of the first one in the file */
    uint8_t *bytes;     /* `cap` of them; the first one is at `start` */
    uint32_t cap, start;
    uint32_t len, filled; /* bytes requested, and read */
};

struct wal_recover {
    struct rb_disk_op op;
    enum recover_step step;
    enum rb_err err; /* why the log does not open */
    bool started;    /* the operation of this step was started */
    char *names;
    uint64_t names_bytes, names_at;
    uint32_t names_cap;
    char name[NAME_BYTES], name_to[NAME_BYTES];
    struct found *found; /* `cap` of them, and as many in `chain` */
    uint32_t count, cap, at;

    /* recover_window.c */
    struct recover_window window, ahead;
    struct rb_disk_op ahead_op;
    uint32_t window_bytes, slack; /* bytes per read; room for a batch that begins before them */
    bool reading;                 /* `op` is a read of the window */
    bool narrow, unreadable; /* reading block by block after a failure; a block could not be read */

    bool had_marker;                  /* a header says so */
    uint32_t newest;                  /* in found; SLOT_COUNT: none */
    uint64_t durable, highest, epoch; /* the log's highest durable mark (invariant 2) */
    uint64_t oldest;                  /* of the batches known to be durable */
    uint64_t recent_sequence[RECENT_COUNT], recent_oldest[RECENT_COUNT]; /* of the last batches */
    uint32_t recent_at;
    uint32_t *chain;
    uint32_t chain_count;

    uint32_t chain_at;
    uint64_t offset, expect;
    uint64_t last_records; /* sequence of the last batch that has some */
    bool in_gap;
    uint32_t gap_chain;
    uint64_t gap_from;
    bool closing; /* the gap ends before `behind_gap`, at the present position */
    struct wal_batch_header behind_gap;
    bool cut;

    /* Damaged places whose number of records is known, and those records that no group has or misses. */
    uint64_t counted_damages;
    int64_t unclaimed_count;
    uint64_t next_record, next_epoch; /* behind the last accepted batch; next_record 0: not told */
};

static inline struct found *chain_file(struct wal_recover *r, uint32_t at)
{
    return &r->found[r->chain[at]];
}

/** Ends recovery with an error; the log does not open. */
void rb_recover_fail(struct wal *w, enum rb_err err);

/* recover_window.c */
/** Call when the files are open. */
[[nodiscard]] enum rb_err rb_recover_window_create(struct wal *w);
void rb_recover_window_free(struct wal *w);
/**
 * Returns the bytes [offset, offset + len) of the file if they were read. NULL: a read was started,
 * or the log has failed.
 */
uint8_t *rb_recover_need(struct wal *w, struct found *f, uint64_t offset, uint32_t len);
/** Call after any completion while files are read. */
void rb_recover_window_read(struct wal *w);

/* recover_find.c */
enum rb_err rb_recover_header_at(const struct found *f, const uint8_t *bytes, uint64_t offset,
                                 struct wal_batch_header *ret_header);
/** Looks for a batch header in each file. True: all files were checked. */
bool rb_recover_probe(struct wal *w);
struct found *rb_recover_find_serial(struct wal_recover *r, uint64_t serial);
void rb_recover_build_chain(struct wal_recover *r);
enum rb_err rb_recover_take_slots(struct wal *w);

/* recover_scan.c */
void rb_recover_name_damage(struct wal *w, struct found *f, uint64_t from, uint64_t end,
                            uint64_t first_batch, uint64_t batches);
/** Reads the batches of all files. True: done, or the log was truncated. */
bool rb_recover_scan(struct wal *w);
