/* disk_ops.c - effects of operations on the simulated disk. */
#include "sim/drivers/disk_inside.h"

#include <string.h>

#include "ringbus/check.h"

static enum rb_err do_open(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, op->name);
    if (inode == NULL &&
        ((op->flags & RB_DISK_CREATE) == 0 || !rb_sim_disk_parent_exists(d, op->name))) {
        return RB_ERR_MISSING;
    }
    if (inode != NULL && inode->directory) {
        return RB_ERR_IO;
    }
    struct rb_sim_disk_file *file = NULL;
    for (uint32_t i = 0; i < OPEN_MAX && file == NULL; i++) {
        file = d->open[i].inode == NULL ? &d->open[i] : NULL;
    }
    if (file == NULL) {
        return RB_ERR_LIMIT;
    }
    if (inode == NULL) {
        inode = rb_sim_disk_new_inode(false);
        rb_sim_disk_change_name(d, op->name, inode);
    }
    inode->uses++;
    *file = (struct rb_sim_disk_file){ inode, (op->flags & RB_DISK_DURABLE) != 0, 0 };
    op->file = (struct rb_disk_file *)file;
    op->size = inode->size;
    return RB_OK;
}

uint64_t rb_sim_disk_copy_out(const struct rb_sim_disk_inode *inode, uint64_t offset, void *bytes,
                              uint32_t len)
{
    uint64_t left = offset < inode->size ? inode->size - offset : 0;
    uint64_t size = left < len ? left : len;
    if (size > 0) {
        const uint64_t touched = rb_sim_disk_touched(inode, offset, offset + size);
        memcpy(bytes, inode->bytes + offset, touched);
        memset((uint8_t *)bytes + touched, 0, size - touched);
    }
    return size;
}

/* Takes the space for a write to these bytes, which may lengthen the file. */
static bool take_space(struct rb_sim_disk *d, struct rb_sim_disk_inode *inode, uint64_t from,
                       uint64_t end)
{
    uint64_t more =
        d->options.copies_on_write ? end - from : rb_sim_disk_holes_in(inode, from, end);
    if (more > 0 && !rb_sim_disk_space_for(d, more)) {
        return false;
    }
    if (end > inode->size) {
        rb_sim_disk_inode_resize(inode, end);
    }
    rb_sim_disk_hold_pages(inode, from, end, true);
    return true;
}

static enum rb_err do_write(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = sim_file(op->file)->inode;
    uint64_t end = op->offset + op->len;
    if (!take_space(d, inode, op->offset, end)) {
        return RB_ERR_SPACE;
    }
    const uint64_t used = rb_sim_disk_used_of(op->bytes, op->len);
    rb_sim_disk_touch(inode, used == 0 ? 0 : op->offset + used);
    const uint64_t len = rb_sim_disk_touched(inode, op->offset, end);
    memcpy(inode->bytes + op->offset, op->bytes, len);
    if (sim_file(op->file)->durable) {
        memcpy(inode->stable + op->offset, op->bytes, len);
        inode->stable_size = end > inode->stable_size ? end : inode->stable_size;
    }
    return RB_OK;
}

void rb_sim_disk_tear(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = sim_file(op->file)->inode;
    uint64_t end = op->offset + op->len;
    bool longer = end > inode->size;
    if ((longer && !rb_sim_disk_coin(d)) || !take_space(d, inode, op->offset, end)) {
        return;
    }
    inode->stable_size = longer && end > inode->stable_size ? end : inode->stable_size;
    rb_sim_disk_touch(inode, end);
    uint32_t likely = rb_env_below(&d->draw, 1001); /* from no sector to all of them */
    for (uint32_t at = 0; at < op->len; at += SECTOR) {
        if (rb_env_below(&d->draw, 1000) < likely) {
            memcpy(inode->bytes + op->offset + at, op->bytes + at, SECTOR);
            memcpy(inode->stable + op->offset + at, op->bytes + at, SECTOR);
        }
    }
}

static enum rb_err do_preallocate(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = sim_file(op->file)->inode;
    rb_sim_disk_inode_resize(inode, 0);
    if (!rb_sim_disk_space_for(d, op->size)) {
        inode->stable_size = 0;
        return RB_ERR_SPACE;
    }
    if (inode->cap > 0) { /* what the file grows by is zero already */
        memset(inode->stable, 0, rb_sim_disk_touched(inode, 0, op->size));
    }
    rb_sim_disk_inode_resize(inode, op->size);
    rb_sim_disk_hold_pages(inode, 0, op->size, true);
    inode->stable_size = op->size;
    return RB_OK;
}

enum rb_err rb_sim_disk_do_rename(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    if (strncmp(op->name_to, "../", strlen("../")) == 0) {
        return rb_sim_disk_move(d, op);
    }
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, op->name);
    if (inode == NULL || !rb_sim_disk_parent_exists(d, op->name_to)) {
        return RB_ERR_MISSING;
    }
    inode->uses++;
    rb_sim_disk_change_name(d, op->name_to, inode);
    rb_sim_disk_change_name(d, op->name, NULL);
    d->journal[d->journal_count - 1].joined = true;
    rb_sim_disk_drop_inode(inode);
    return RB_OK;
}

enum rb_err rb_sim_disk_do_remove(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, op->name);
    if (inode == NULL) {
        return RB_ERR_MISSING;
    }
    if (inode->directory) {
        return RB_ERR_IO;
    }
    rb_sim_disk_change_name(d, op->name, NULL);
    return RB_OK;
}

enum rb_err rb_sim_disk_do_remove_directory(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, op->name);
    bool empty = inode != NULL && inode->directory;
    for (uint32_t i = 0; i < d->now.count && empty; i++) {
        empty = !rb_sim_disk_inside(op->name, d->now.item[i].text);
    }
    if (empty) {
        rb_sim_disk_change_name(d, op->name, NULL);
    }
    return empty ? RB_OK : inode == NULL ? RB_ERR_MISSING : RB_ERR_IO;
}

static enum rb_err do_make_directory(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, op->name);
    if (inode != NULL) {
        return inode->directory ? RB_OK : RB_ERR_IO;
    }
    if (!rb_sim_disk_parent_exists(d, op->name)) {
        return RB_ERR_MISSING;
    }
    rb_sim_disk_change_name(d, op->name, rb_sim_disk_new_inode(true));
    return RB_OK;
}

static enum rb_err do_list(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    size_t prefix = strcmp(op->name, ".") == 0 ? 0 : strlen(op->name) + 1;
    if (prefix > 0 && rb_sim_disk_name_find(&d->now, op->name) == NULL) {
        return RB_ERR_MISSING;
    }
    op->size = 0;
    for (uint32_t i = 0; i < d->now.count; i++) {
        const char *text = d->now.item[i].text;
        if (!rb_sim_disk_inside(op->name, text)) {
            continue;
        }
        size_t len = strlen(text + prefix) + 1;
        if (op->size + len > op->len) {
            return RB_ERR_FULL;
        }
        memcpy(op->bytes + op->size, text + prefix, len);
        op->size += len;
    }
    return RB_OK;
}

void rb_sim_disk_sync_inode(struct rb_sim_disk_inode *inode)
{
    if (inode->size > 0) {
        memcpy(inode->stable, inode->bytes, rb_sim_disk_touched(inode, 0, inode->size));
    }
    if (inode->size < inode->stable_size) {
        memset(inode->stable + inode->size, 0,
               rb_sim_disk_touched(inode, inode->size, inode->stable_size));
    }
    inode->stable_size = inode->size;
}

static bool is_unnamed(const struct rb_sim_disk *d, const char *name)
{
    return name != NULL && rb_sim_disk_name_find(&d->now, name) == NULL;
}

enum rb_err rb_sim_disk_run_op(struct rb_sim_disk *d, struct rb_disk_op *op)
{
    enum rb_err fault = (enum rb_err)op->driver[AT_FAULT];
    if (fault != RB_OK) {
        if (op->kind == RB_DISK_WRITE) {
            rb_sim_disk_tear(d, op);
        }
        return fault;
    }
    switch (op->kind) {
    case RB_DISK_OPEN:
        return do_open(d, op);
    case RB_DISK_READ:
        op->size = rb_sim_disk_copy_out(sim_file(op->file)->inode, op->offset, op->bytes, op->len);
        return RB_OK;
    case RB_DISK_WRITE:
        return do_write(d, op);
    case RB_DISK_SYNC:
        rb_sim_disk_sync_inode(sim_file(op->file)->inode);
        return RB_OK;
    case RB_DISK_PREALLOCATE:
        return do_preallocate(d, op);
    case RB_DISK_RESIZE:
        rb_sim_disk_inode_resize(sim_file(op->file)->inode, op->size);
        return RB_OK;
    case RB_DISK_MAKE_DIRECTORY:
        return do_make_directory(d, op);
    case RB_DISK_RENAME:
        return rb_sim_disk_do_rename(d, op);
    case RB_DISK_REMOVE:
        return rb_sim_disk_do_remove(d, op);
    case RB_DISK_REMOVE_DIRECTORY:
        return rb_sim_disk_do_remove_directory(d, op);
    case RB_DISK_SYNC_DIRECTORY:
        rb_sim_disk_sync_names(d, op->name);
        rb_sim_disk_sync_moves(d, op->name);
        return RB_OK;
    case RB_DISK_LIST:
        return do_list(d, op);
    case RB_DISK_SPACE: {
        uint64_t used = rb_sim_disk_used_bytes(d);
        uint64_t cap = d->options.capacity_bytes == 0 || d->options.hides_capacity
                           ? UINT64_MAX
                           : d->options.capacity_bytes;
        op->size = cap > used ? cap - used : 0;
        op->copies_on_write = d->options.copies_on_write;
        if (!rb_sim_disk_space_for(d, op->offset)) {
            op->offset = d->options.capacity_bytes > used ? d->options.capacity_bytes - used : 0;
        }
        return is_unnamed(d, op->name) || is_unnamed(d, op->name_to) ? RB_ERR_MISSING : RB_OK;
    }
    }
    rb_unreachable("every kind is handled above");
}
