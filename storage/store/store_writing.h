/* store_writing.h - state of a checkpoint while it is written, shared by store_checkpoint.c (its
 * steps) and store_slot.c (its pages and table). */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "storage/store/store_inside.h"

#define PIECES 2u
#define PIECE_PAGES 8u

enum writing_step {
    WRITE_DATA,
    WRITE_SYNC,
    WRITE_OPEN,
    WRITE_MARK,
    WRITE_MARK_SYNC,
    WRITE_DIRECTORY,
    WRITE_PARENT,
    WRITE_VERIFY,
    WRITE_FIRST_CUT,
    WRITE_PAGES,
    WRITE_TABLE,
    WRITE_CUT,
    WRITE_SLOT_SYNC,
    WRITE_HEADER,
    WRITE_HEADER_SYNC,
    WRITE_COPY,
    WRITE_COPY_SYNC,
    WRITE_DONE,
};

struct store_writing {
    enum writing_step step;
    enum rb_err err;
    bool started; /* the operation of this step */
    bool founding, frozen, collected;
    bool viewing; /* for store_view.c, and no checkpoint of the store */
    enum store_wipe_step
        wipe_step; /* at its beginning. WIPE_SLOTS: it leaves no old byte in the file */
    int slot;
    struct checkpoint_header header;
    uint64_t changes, since; /* since: the freeze that the slot's pages are from */
    uint32_t marks;          /* blocks that are not written yet */
    struct rb_list to_sync;
    uint32_t syncs;
    uint32_t page, pages_in_flight;
    uint32_t fresh_from;     /* all pages from this one on are written */
    uint32_t cut_page;       /* the file is cut there before that, or STORE_NO_CUT */
    uint32_t verified_count; /* pages from cut_page on */
    bool packs_pages;
    uint32_t last_len; /* of the page that was written last, which its piece still has */
    const uint8_t *last_bytes;
    bool marked; /* the first header was replaced by a mark, or wiped */
    struct store_piece pieces[PIECES];
    /* segments in the table; they stay until the checkpoint is written */
    struct store_segment **listed;
    /* the table is `table`, then `lent`; it is written piece by piece from `piece` */
    uint8_t *table, *piece;
    size_t table_len, piece_cap;
    struct rb_slice lent;
    uint64_t table_at;
    struct checkpoint_sum *sum; /* of the table up to table_at, and of the piece in flight */
    uint8_t *block;             /* for the header */
    struct rb_disk_file *file;
};

/* store_checkpoint.c */
void rb_store_writing_fail(struct rb_msgstore *store, struct store_writing *w, enum rb_err err);

/* store_slot.c */
enum rb_err rb_store_room_for_pages(struct rb_msgstore *store, struct store_slot *slot,
                                    uint32_t count);
/** Chooses the pages to write, their form, and the cut. */
void rb_store_plan_pages(struct rb_msgstore *store, struct store_writing *w);
/** Reads the next pages that only the newest file has after the cut; damage calls that off. True: done. */
bool rb_store_verify_pages(struct rb_msgstore *store, struct store_writing *w);
bool rb_store_page_needed(struct rb_msgstore *store, struct store_writing *w, uint32_t page);
/** Writes the next pages. True: all are written. `*ret_again`: call once more in this turn. */
bool rb_store_write_pages(struct rb_msgstore *store, struct store_writing *w, bool *ret_again);
/** Fills in the table when every page has its place. */
void rb_store_complete_table(struct rb_msgstore *store, struct store_writing *w);
/** Starts to write its next piece. RB_ERR_MISSING: all are written, and w->block has the header. */
enum rb_err rb_store_write_table(struct rb_msgstore *store, struct store_writing *w);
/** Starts to cut the file at cut_page. RB_ERR_MISSING: there is nothing to cut. */
enum rb_err rb_store_cut_pages(struct rb_msgstore *store, struct store_writing *w);
/** Starts to cut the file behind the table. RB_ERR_MISSING: that is not worth it. */
enum rb_err rb_store_cut_slot(struct rb_msgstore *store, struct store_writing *w);
