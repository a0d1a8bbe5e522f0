/* store_opening.h - state of a store while it is opened, shared by store_open.c and
 * store_recover.c. */
#pragma once

#include "storage/store/store_inside.h"

enum opening_step {
    OPEN_MAKE,
    OPEN_LIST,
    OPEN_SLOT, /* these three for each of the two */
    OPEN_HEADER,
    OPEN_TABLE,
    OPEN_CHOOSE,
    OPEN_PAGES,
    OPEN_FIRST_SYNC, /* these three if the second copy of the header is missing */
    OPEN_COPY,
    OPEN_SYNC,
    OPEN_RECOVER,
    OPEN_ASIDE, /* renames files in doubt */
    OPEN_ASIDE_SYNC,
    OPEN_LAST, /* checks for bytes after the end of the last file */
    OPEN_DONE,
};

struct slot_view {
    bool there, valid; /* the file exists; its header and table are valid */
    bool damaged;
    bool unsynced; /* its header may not be on stable storage, since the second copy is missing */
    /* the first header exists and is the newest, so nothing was overwritten since */
    bool first_holds;
    bool marked; /* a mark replaces it: store_opening.mark */
    const char *why;
    struct rb_disk_file *file;
    uint64_t size;
    struct checkpoint_header header;
    uint8_t *table;
    size_t table_cap;
    bool table_kept; /* the store's blob lies in it */
};

struct scan_file {
    uint64_t serial, first_seq;
    uint32_t limit; /* valid bytes; UINT32_MAX: all */
    uint64_t below; /* only sequences below this are valid */
    bool headed;    /* the header is valid */
};

enum recovery_pass { RECOVER_HEADERS, RECOVER_FIRSTS, RECOVER_ALL };

struct store_recovery {
    enum recovery_pass pass;
    struct scan_file *files;
    uint32_t count, at;
    int bounded;    /* listed in the table of this slot, whose pages are bad; -1: not listed */
    uint64_t below; /* rb_msgstore_scan_until(), plus 1; 0: not told */
    uint64_t seed;  /* seed of the store; known: read from a header */
    bool known;
    uint32_t tries;
    struct rb_disk_file *file;
    uint64_t size, read;
    uint64_t holes; /* bytes of holes in the data read, after unpacking */
    uint8_t *bytes;
    size_t cap;
};

struct store_opening {
    enum opening_step step;
    bool started;
    enum rb_err err;
    uint32_t tries;
    char *names;
    uint32_t names_bytes, names_cap;
    uint64_t *serials; /* serials of existing segment files, ascending */
    uint8_t *used;
    uint32_t serial_count;
    int slot, chosen;
    bool doubt;     /* damage was found: no file is removed */
    bool reads_all; /* pages of the index, to find damage */
    struct slot_view views[2];
    uint8_t *block;
    struct checkpoint_mark mark; /* of the last file read that has one */
    uint64_t table_at;
    struct checkpoint_sum *sum; /* of the table up to there */
    struct rb_index *index;
    struct checkpoint_page *pages;
    uint32_t page, in_flight;
    bool bad_pages;
    struct store_piece pieces[STORE_PIECES];
    uint32_t aside; /* next file to rename: first the two slots, then `serials` */
    struct store_recovery recovery;
};

void *rb_store_take_aligned(struct rb_msgstore_home *home, size_t bytes);
void rb_store_give_aligned(struct rb_msgstore_home *home, void *ptr, size_t bytes);
/** Index of this file in `serials`; UINT32_MAX: it does not exist. */
uint32_t rb_store_serial_place(const struct store_opening *o, uint64_t serial);
/** Fills the store's table of segments from that of a checkpoint. */
[[nodiscard]] enum rb_err rb_store_read_segments(struct rb_msgstore *store,
                                                 const struct slot_view *view);
/** Extracts the serials of segments from the list of files, and notes whether it has the slots. */
[[nodiscard]] enum rb_err rb_store_read_names(struct rb_msgstore *store);
void rb_store_drop_segments(struct rb_msgstore *store);
/** Keeps files to which the other checkpoint refers, until it is overwritten. */
[[nodiscard]] enum rb_err rb_store_keep_others(struct rb_msgstore *store,
                                               const struct slot_view *view);
/**
 * Call after the newest checkpoint was accepted: determines which of its pages the other file has
 * as well (store_mark.c).
 */
[[nodiscard]] enum rb_err rb_store_know_other(struct rb_msgstore *store);
/** True if the other checkpoint has this page, whose entry in the chosen checkpoint is `entry`. */
bool rb_store_other_has(const struct store_opening *o, uint32_t page,
                        const struct checkpoint_page *entry);
/** Starts to rename the next file in doubt. RB_ERR_MISSING: there are no more. */
[[nodiscard]] enum rb_err rb_store_next_aside(struct rb_msgstore *store);
/** Call before the first read of pages: chooses those that stay unread. */
void rb_store_skip_pages(struct store_opening *o);
/** Starts reads of pages; true: some could not be started, or memory is short (opening->err). */
bool rb_store_read_pages(struct rb_msgstore *store);
/** Log index and blob of a checkpoint. */
[[nodiscard]] enum rb_err rb_store_take_blob(struct rb_msgstore *store, struct slot_view *view);
void rb_store_recover_begin(struct rb_msgstore *store, int bounded_by);
void rb_store_recover_done(struct rb_msgstore *store, struct rb_disk_op *op);
void rb_store_recovery_free(struct rb_msgstore *store);
