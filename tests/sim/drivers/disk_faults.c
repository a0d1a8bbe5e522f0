/* disk_faults.c - faults that tests inject: power cuts, damaged bytes, failing and held
 * operations. */
#include "sim/drivers/disk_inside.h"

#include <string.h>

#include "sim/drivers/disk.h"

uint64_t rb_sim_disk_due(const struct rb_disk *disk)
{
    uint32_t index;
    struct rb_disk_op *op = rb_sim_disk_first_due((const struct rb_sim_disk *)disk, &index);
    return op == NULL ? UINT64_MAX : op->driver[AT_DUE];
}

void rb_sim_disk_set(struct rb_disk *disk, const struct rb_sim_disk_options *options)
{
    struct rb_sim_disk *d = rb_sim_disk_of(disk);
    struct rb_sim_disk_options kept = d->options;
    d->options = *options;
    d->options.seed = kept.seed;
    d->options.now_ns = kept.now_ns;
    d->options.clock_ctx = kept.clock_ctx;
    d->options.op_max = kept.op_max;
}

void rb_sim_disk_hold(struct rb_disk *disk, bool held)
{
    rb_sim_disk_of(disk)->held = held;
}

void rb_sim_disk_fail_next(struct rb_disk *disk, enum rb_disk_kind kind, enum rb_err err)
{
    rb_sim_disk_of(disk)->fail_next[kind] = err;
}

/* Ends operations in flight, which took effect partly or not at all. */
static void end_ops(struct rb_sim_disk *d)
{
    for (uint32_t i = 0; i < d->op_count; i++) {
        struct rb_disk_op *op = d->ops[i];
        if (op->kind == RB_DISK_WRITE) {
            rb_sim_disk_tear(d, op);
        } else if (op->kind == RB_DISK_PREALLOCATE) {
            uint64_t some = op->size * rb_env_below(&d->draw, 9) / 8;
            rb_sim_disk_inode_resize(sim_file(op->file)->inode, 0);
            if (rb_sim_disk_space_for(d, some)) {
                rb_sim_disk_inode_resize(sim_file(op->file)->inode, some);
                rb_sim_disk_hold_pages(sim_file(op->file)->inode, 0, some, true);
                rb_sim_disk_sync_inode(sim_file(op->file)->inode);
            }
        } else if (op->kind == RB_DISK_RESIZE && rb_sim_disk_coin(d)) {
            rb_sim_disk_inode_resize(sim_file(op->file)->inode, op->size);
        } else if (op->kind == RB_DISK_RENAME && rb_sim_disk_coin(d)) {
            (void)rb_sim_disk_do_rename(d, op);
        } else if (op->kind == RB_DISK_REMOVE && rb_sim_disk_coin(d)) {
            (void)rb_sim_disk_do_remove(d, op);
        } else if (op->kind == RB_DISK_REMOVE_DIRECTORY && rb_sim_disk_coin(d)) {
            (void)rb_sim_disk_do_remove_directory(d, op);
        }
    }
    rb_sim_disk_forget_ops(d);
}

static void cut_inode(struct rb_sim_disk *d, struct rb_sim_disk_inode *inode)
{
    if (inode->stable_size != inode->size && rb_sim_disk_coin(d)) {
        inode->stable_size = inode->size;
    }
    for (uint64_t at = 0; at < inode->stable_size && at < inode->zero_from; at += SECTOR) {
        uint64_t len = inode->stable_size - at < SECTOR ? inode->stable_size - at : SECTOR;
        if (memcmp(inode->bytes + at, inode->stable + at, len) != 0) {
            /* a truncated part may reappear */
            rb_sim_disk_hold_pages(inode, at, at + len, true);
            if (rb_sim_disk_coin(d)) {
                memcpy(inode->stable + at, inode->bytes + at, len);
            }
        }
    }
    if (inode->size > inode->stable_size) {
        rb_sim_disk_hold_pages(inode, rb_disk_pad(inode->stable_size), inode->size, false);
    }
    inode->size = inode->stable_size;
    if (inode->cap > 0) {
        memset(inode->stable + inode->size, 0, rb_sim_disk_touched(inode, inode->size, inode->cap));
        memcpy(inode->bytes, inode->stable, inode->zero_from);
    }
}

void rb_sim_disk_cut(struct rb_disk *disk)
{
    struct rb_sim_disk *d = rb_sim_disk_of(disk);
    end_ops(d);
    rb_sim_disk_cut_moves(d);
    rb_sim_disk_clear_journal(d, rb_env_below(&d->draw, d->journal_count + 1));
    rb_sim_disk_clear_names(&d->now);
    for (uint32_t i = 0; i < d->stable.count; i++) {
        rb_sim_disk_name_set(&d->now, d->stable.item[i].text, d->stable.item[i].inode);
        cut_inode(d, d->stable.item[i].inode);
    }
}

void rb_sim_disk_kill(struct rb_disk *disk)
{
    end_ops(rb_sim_disk_of(disk));
}

uint8_t *rb_sim_disk_bytes(struct rb_disk *disk, const char *name, uint64_t *ret_size)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&rb_sim_disk_of(disk)->now, name);
    if (inode == NULL || inode->directory) {
        return NULL;
    }
    if (ret_size != NULL) {
        *ret_size = inode->size;
    }
    rb_sim_disk_touch(inode, inode->size);
    return inode->bytes;
}

bool rb_sim_disk_flip(struct rb_disk *disk, const char *name, uint64_t offset, uint8_t mask)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&rb_sim_disk_of(disk)->now, name);
    if (inode == NULL || offset >= inode->size) {
        return false;
    }
    rb_sim_disk_touch(inode, offset + 1);
    inode->bytes[offset] ^= mask;
    inode->stable[offset] = inode->bytes[offset];
    return true;
}

void rb_sim_disk_plant(struct rb_disk *disk, const char *name, const void *bytes, uint64_t size)
{
    struct rb_sim_disk *d = rb_sim_disk_of(disk);
    struct rb_sim_disk_inode *inode = rb_sim_disk_new_inode(false);
    rb_sim_disk_inode_resize(inode, size);
    rb_sim_disk_hold_pages(inode, 0, size, true);
    rb_sim_disk_touch(inode, rb_sim_disk_used_of(bytes, size));
    if (size > 0) {
        memcpy(inode->bytes, bytes, inode->zero_from);
    }
    rb_sim_disk_sync_inode(inode);
    rb_sim_disk_name_set(&d->now, name, inode);
    rb_sim_disk_name_set(&d->stable, name, inode);
}

bool rb_sim_disk_chop(struct rb_disk *disk, const char *name, uint64_t size)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&rb_sim_disk_of(disk)->now, name);
    if (inode == NULL || inode->size < size) {
        return false;
    }
    rb_sim_disk_inode_resize(inode, size);
    rb_sim_disk_sync_inode(inode);
    return true;
}

bool rb_sim_disk_unlink(struct rb_disk *disk, const char *name)
{
    struct rb_sim_disk *d = rb_sim_disk_of(disk);
    bool found = rb_sim_disk_name_find(&d->now, name) != NULL;
    rb_sim_disk_name_set(&d->stable, name, NULL);
    rb_sim_disk_name_set(&d->now, name, NULL); /* last: `name` may be an item of these */
    return found;
}

const char *rb_sim_disk_name(struct rb_disk *disk, uint32_t index)
{
    struct rb_sim_disk *d = rb_sim_disk_of(disk);
    return index < d->now.count ? d->now.item[index].text : NULL;
}

uint32_t rb_sim_disk_in_flight(const struct rb_disk *disk)
{
    return ((const struct rb_sim_disk *)disk)->op_count;
}

uint32_t rb_sim_disk_open_count(const struct rb_disk *disk)
{
    const struct rb_sim_disk *d = (const struct rb_sim_disk *)disk;
    uint32_t count = 0;
    for (uint32_t i = 0; i < OPEN_MAX; i++) {
        count += d->open[i].inode != NULL;
    }
    return count;
}
