/* disk_inside.h - the state of a simulated disk, shared by its files.
 *
 *   names (now) ---- names_stable + a journal of changes   inode: bytes (now), stable (after a cut)
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "ringbus/bounds.h"
#include "sim/drivers/disk.h"

#define SECTOR 512u
#define FILES_MAX 4096
#define OPEN_MAX 512
#define JOINED_MAX RB_SHARDS_MAX
#define MOVES_MAX 64
#define KINDS (RB_DISK_SPACE + 1)

/* op->driver */
enum { AT_DUE, AT_ORDER, AT_FAULT, AT_STUCK };

struct rb_sim_disk_inode {
    uint8_t *bytes, *stable;
    bool *held; /* pages that take space; others are holes */
    uint64_t size, stable_size, cap, held_bytes;
    /* From here on `bytes` and `stable` are zero, and nobody touches their pages. Log files are mostly zeroes, whose page
     * faults would be half of a simulator's time. */
    uint64_t zero_from;
    bool directory;
    uint32_t uses; /* names, stable names, journal entries and open files */
};

struct rb_sim_disk_name {
    char text[RB_DISK_NAME_MAX + 1];
    struct rb_sim_disk_inode *inode;
};

struct rb_sim_disk_names {
    struct rb_sim_disk_name item[FILES_MAX];
    uint32_t count;
};

struct rb_sim_disk_change { /* inode NULL: the name is gone */
    char text[RB_DISK_NAME_MAX + 1];
    struct rb_sim_disk_inode *inode;
    /* belongs to the previous change: a rename takes effect as a whole or not at all */
    bool joined;
};

/** A directory that went to another disk. A cut may bring it back, until one of the two has synced its parent. */
struct rb_sim_disk_move {
    struct rb_sim_disk *to;
    char from_text[RB_DISK_NAME_MAX + 1], to_text[RB_DISK_NAME_MAX + 1];
};

struct rb_sim_disk_file {
    struct rb_sim_disk_inode *inode; /* NULL: this place is free */
    bool durable;
    uint32_t op_count;
};

static inline struct rb_sim_disk_file *sim_file(struct rb_disk_file *handle)
{
    return (struct rb_sim_disk_file *)handle;
}

struct rb_sim_disk {
    struct rb_disk base;
    struct rb_sim_disk_options options;
    struct rb_env draw;
    struct rb_sim_disk_names now, stable;
    struct rb_sim_disk_change *journal;
    uint32_t journal_count, journal_cap;
    struct rb_sim_disk *joined[JOINED_MAX];
    struct rb_sim_disk_move moves[MOVES_MAX];
    uint32_t move_count;
    struct rb_sim_disk_file open[OPEN_MAX];
    struct rb_disk_op **ops;
    uint32_t op_count;
    uint64_t order;
    bool held;
    uint8_t *scratch;
    uint64_t scratch_bytes;
    enum rb_err fail_next[KINDS];
    struct rb_disk_op *done[RB_DISK_DONE_MAX];
};

static inline struct rb_sim_disk *rb_sim_disk_of(struct rb_disk *disk)
{
    return (struct rb_sim_disk *)disk;
}

static inline bool rb_sim_disk_chance(struct rb_sim_disk *d, uint32_t permille)
{
    return permille > 0 && rb_env_below(&d->draw, 1000) < permille;
}

static inline bool rb_sim_disk_coin(struct rb_sim_disk *d)
{
    return (rb_env_random(&d->draw) & 1) != 0;
}

/* disk.c */
struct rb_disk_op *rb_sim_disk_first_due(const struct rb_sim_disk *d, uint32_t *ret_index);
void rb_sim_disk_forget_ops(struct rb_sim_disk *d);
void rb_sim_disk_clear_names(struct rb_sim_disk_names *names);
void rb_sim_disk_clear_journal(struct rb_sim_disk *d, uint32_t apply);

/* disk_names.c */
void rb_sim_disk_drop_inode(struct rb_sim_disk_inode *inode);
struct rb_sim_disk_inode *rb_sim_disk_new_inode(bool directory);
/* Makes the pages of from..end take space, or turns them into holes. */
void rb_sim_disk_hold_pages(struct rb_sim_disk_inode *inode, uint64_t from, uint64_t end,
                            bool held);
void rb_sim_disk_inode_resize(struct rb_sim_disk_inode *inode, uint64_t size);
/* Call it when bytes below `end` change. */
static inline void rb_sim_disk_touch(struct rb_sim_disk_inode *inode, uint64_t end)
{
    inode->zero_from = end > inode->zero_from ? end : inode->zero_from;
}
/* How many bytes of from..end may differ from zero; they are the first ones. */
static inline uint64_t rb_sim_disk_touched(const struct rb_sim_disk_inode *inode, uint64_t from,
                                           uint64_t end)
{
    const uint64_t touched_end = end < inode->zero_from ? end : inode->zero_from;
    return touched_end > from ? touched_end - from : 0;
}
/* The length of these bytes without the pages of zeroes at their end. */
uint64_t rb_sim_disk_used_of(const uint8_t *bytes, uint64_t size);
/* Bytes of holes in the pages of from..end. */
uint64_t rb_sim_disk_holes_in(const struct rb_sim_disk_inode *inode, uint64_t from, uint64_t end);
struct rb_sim_disk_inode *rb_sim_disk_name_find(const struct rb_sim_disk_names *names,
                                                const char *text);
/* Sets the inode of a name; NULL: removes the name. */
void rb_sim_disk_name_set(struct rb_sim_disk_names *names, const char *text,
                          struct rb_sim_disk_inode *inode);
/* Changes a name, which becomes durable with the next sync of its directory. */
void rb_sim_disk_change_name(struct rb_sim_disk *d, const char *text,
                             struct rb_sim_disk_inode *inode);
bool rb_sim_disk_inside(const char *directory, const char *text);
bool rb_sim_disk_parent_exists(struct rb_sim_disk *d, const char *text);
void rb_sim_disk_sync_names(struct rb_sim_disk *d, const char *directory);
uint64_t rb_sim_disk_used_bytes(struct rb_sim_disk *d);
/* False if `more` bytes do not fit. */
bool rb_sim_disk_space_for(struct rb_sim_disk *d, uint64_t more);

/* disk_moves.c */
/* A rename whose target begins with "../". */
enum rb_err rb_sim_disk_move(struct rb_sim_disk *d, const struct rb_disk_op *op);
void rb_sim_disk_sync_moves(struct rb_sim_disk *d, const char *directory);
/* Takes some moves back, of all joined disks. */
void rb_sim_disk_cut_moves(struct rb_sim_disk *d);

/* disk_ops.c */
/* Copies bytes of a file; returns how many there were. */
uint64_t rb_sim_disk_copy_out(const struct rb_sim_disk_inode *inode, uint64_t offset, void *bytes,
                              uint32_t len);
/* Each sector of a write that did not complete is old or new (disk.c, invariant 1). */
void rb_sim_disk_tear(struct rb_sim_disk *d, struct rb_disk_op *op);
enum rb_err rb_sim_disk_do_rename(struct rb_sim_disk *d, struct rb_disk_op *op);
enum rb_err rb_sim_disk_do_remove(struct rb_sim_disk *d, struct rb_disk_op *op);
enum rb_err rb_sim_disk_do_remove_directory(struct rb_sim_disk *d, struct rb_disk_op *op);
void rb_sim_disk_sync_inode(struct rb_sim_disk_inode *inode);
enum rb_err rb_sim_disk_run_op(struct rb_sim_disk *d, struct rb_disk_op *op);
