/* disk.c - the simulated disk: operations complete in virtual time, and after a power loss only the
 * data remains that a real disk guarantees.
 *
 * 1. An operation takes effect at its completion. A write in flight at a cut has changed any of its
 *    sectors.
 * 2. Reads see `bytes`. `stable` follows at once for durable files, at sync() for others; at a cut
 *    each sector in which they differ is old or new.
 * 3. Changes of names wait in `journal` until their directory is synced; a cut keeps a prefix of
 *    what waits.
 * 4. All randomness comes from one generator, so one seed and one order of calls give one history.
 */
#include "sim/drivers/disk.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/duration.h"
#include "base/number.h"
#include "ringbus/check.h"
#include "sim/drivers/disk_inside.h"

#define OP_MAX_DEFAULT 1024
#define LARGE_BYTES (256u << 10)

/* ---- the table ---- */

static enum rb_err draw_fault(struct rb_sim_disk *d, enum rb_disk_kind kind)
{
    enum rb_err next = d->fail_next[kind];
    d->fail_next[kind] = RB_OK;
    if (next != RB_OK) {
        return next;
    }
    uint32_t permille = d->options.other_fail_permille;
    if (kind == RB_DISK_READ) {
        permille = d->options.read_fail_permille;
    } else if (kind == RB_DISK_WRITE || kind == RB_DISK_SYNC) {
        permille = d->options.write_fail_permille;
    }
    return rb_sim_disk_chance(d, permille) ? RB_ERR_IO : RB_OK;
}

/* Like a read that completes at once; virtual time stands still. */
static enum rb_err sim_read_now(struct rb_disk *base, const char *name, uint64_t offset,
                                void *bytes, uint32_t len, uint64_t *ret_size)
{
    struct rb_sim_disk *d = rb_sim_disk_of(base);
    rb_assert(rb_disk_transfer_fits(offset, bytes, len));
    enum rb_err err = draw_fault(d, RB_DISK_READ);
    if (err != RB_OK) {
        return err;
    }
    const struct rb_sim_disk_inode *inode = rb_sim_disk_name_find(&d->now, name);
    if (inode == NULL) {
        return RB_ERR_MISSING;
    }
    *ret_size = rb_sim_disk_copy_out(inode, offset, bytes, len);
    return RB_OK;
}

static void free_scratch(struct rb_sim_disk *d)
{
    free(d->scratch);
    d->scratch = NULL;
    d->scratch_bytes = 0;
}

static enum rb_err sim_scratch(struct rb_disk *base, enum rb_disk_kind kind, uint32_t block,
                               void *bytes, uint32_t len)
{
    struct rb_sim_disk *const d = rb_sim_disk_of(base);
    const uint64_t offset = (uint64_t)block * len, end = offset + len;
    if (kind == RB_DISK_REMOVE) {
        free_scratch(d);
        return RB_OK;
    }
    const enum rb_err err = draw_fault(d, kind);
    if (err != RB_OK) {
        return err;
    }
    if (end > d->scratch_bytes) {
        rb_assert(kind == RB_DISK_WRITE);
        if (!rb_sim_disk_space_for(d, end - d->scratch_bytes)) {
            return RB_ERR_SPACE;
        }
        d->scratch = realloc(d->scratch, end);
        rb_assert(d->scratch != NULL);
        d->scratch_bytes = end;
    }
    if (kind == RB_DISK_WRITE) {
        memcpy(d->scratch + offset, bytes, len);
    } else {
        memcpy(bytes, d->scratch + offset, len);
    }
    return RB_OK;
}

static uint64_t begin_ns(const struct rb_sim_disk *d, enum rb_disk_kind kind)
{
    struct rb_sim_drive *const drive = d->options.drive;
    const uint64_t now_ns = d->options.now_ns(d->options.clock_ctx);
    if (drive == NULL || (kind != RB_DISK_WRITE && kind != RB_DISK_SYNC)) {
        return now_ns;
    }
    const uint64_t at_ns = rb_max(now_ns, drive->free_ns);
    drive->free_ns = at_ns + (drive->writes_per_s == 0 ? 0 : RB_SECOND_NS / drive->writes_per_s);
    drive->write_count++;
    return at_ns;
}

static enum rb_err sim_start(struct rb_disk *base, struct rb_disk_op *op)
{
    struct rb_sim_disk *d = rb_sim_disk_of(base);
    rb_assert(!op->in_flight);
    rb_assert((op->kind != RB_DISK_READ && op->kind != RB_DISK_WRITE) ||
              rb_disk_transfer_fits(op->offset, op->bytes, op->len));
    if (d->op_count == d->options.op_max) {
        return RB_ERR_FULL;
    }
    if (rb_disk_uses_file(op->kind)) {
        rb_assert(sim_file(op->file)->inode != NULL);
        sim_file(op->file)->op_count++;
    }
    rb_assert(d->options.delay_max_ns >= d->options.delay_min_ns);
    uint64_t spread = d->options.delay_max_ns - d->options.delay_min_ns;
    uint64_t delay = d->options.delay_min_ns;
    if (spread > 0) {
        delay += rb_env_random(&d->draw) % (spread + 1);
    }
    op->driver[AT_DUE] = begin_ns(d, op->kind) + delay;
    op->driver[AT_ORDER] = d->order++;
    op->driver[AT_FAULT] = draw_fault(d, op->kind);
    op->driver[AT_STUCK] = (op->kind == RB_DISK_WRITE || op->kind == RB_DISK_SYNC) &&
                           rb_sim_disk_chance(d, d->options.stuck_permille);
    op->in_flight = true;
    d->ops[d->op_count++] = op;
    return RB_OK;
}

static bool can_complete(const struct rb_sim_disk *d, const struct rb_disk_op *op)
{
    return op->driver[AT_STUCK] == 0 &&
           !(d->held && (op->kind == RB_DISK_WRITE || op->kind == RB_DISK_SYNC));
}

struct rb_disk_op *rb_sim_disk_first_due(const struct rb_sim_disk *d, uint32_t *ret_index)
{
    struct rb_disk_op *best = NULL;
    for (uint32_t i = 0; i < d->op_count; i++) {
        struct rb_disk_op *op = d->ops[i];
        if (can_complete(d, op) && (best == NULL || op->driver[AT_DUE] < best->driver[AT_DUE] ||
                                    (op->driver[AT_DUE] == best->driver[AT_DUE] &&
                                     op->driver[AT_ORDER] < best->driver[AT_ORDER]))) {
            best = op;
            *ret_index = i;
        }
    }
    return best;
}

static uint32_t sim_poll(struct rb_disk *base, int64_t timeout_ns, struct rb_disk_op ***ret_ops)
{
    struct rb_sim_disk *d = rb_sim_disk_of(base);
    uint64_t now = d->options.now_ns(d->options.clock_ctx);
    uint32_t count = 0;
    uint32_t index = 0;
    struct rb_disk_op *op;
    while (count < RB_DISK_DONE_MAX && (op = rb_sim_disk_first_due(d, &index)) != NULL &&
           op->driver[AT_DUE] <= now) {
        d->ops[index] = d->ops[--d->op_count];
        if (rb_disk_uses_file(op->kind)) {
            sim_file(op->file)->op_count--;
        }
        op->err = rb_sim_disk_run_op(d, op);
        op->in_flight = false;
        d->done[count++] = op;
    }
    *ret_ops = d->done;
    return count;
}

static void sim_close(struct rb_disk *base, struct rb_disk_file *handle)
{
    struct rb_sim_disk_file *const file = sim_file(handle);
    rb_assert(file->inode != NULL && file->op_count == 0);
    rb_sim_disk_drop_inode(file->inode);
    file->inode = NULL;
}

static void *sim_alloc(struct rb_disk *base, size_t bytes)
{
    void *ptr = NULL;
    if (posix_memalign(&ptr, RB_DISK_ALIGN, bytes) != 0) {
        return NULL;
    }
    /* Most of a large buffer is never used, and the kernel zeroes only the pages that are. */
    const bool large = bytes >= LARGE_BYTES && bytes % (size_t)getpagesize() == 0;
    return large && madvise(ptr, bytes, MADV_DONTNEED) == 0 ? ptr : memset(ptr, 0, bytes);
}

static void sim_free(struct rb_disk *base, void *ptr, size_t bytes)
{
    free(ptr);
}

void rb_sim_disk_forget_ops(struct rb_sim_disk *d)
{
    for (uint32_t i = 0; i < d->op_count; i++) {
        d->ops[i]->in_flight = false;
    }
    d->op_count = 0;
    free_scratch(d);
    for (uint32_t i = 0; i < OPEN_MAX; i++) {
        if (d->open[i].inode != NULL) {
            rb_sim_disk_drop_inode(d->open[i].inode);
            d->open[i].inode = NULL;
        }
    }
}

void rb_sim_disk_clear_names(struct rb_sim_disk_names *names)
{
    for (uint32_t i = 0; i < names->count; i++) {
        rb_sim_disk_drop_inode(names->item[i].inode);
    }
    names->count = 0;
}

void rb_sim_disk_clear_journal(struct rb_sim_disk *d, uint32_t apply)
{
    for (uint32_t i = 0; i < d->journal_count; i++) {
        if (i < apply || (i == apply && d->journal[i].joined)) {
            rb_sim_disk_name_set(&d->stable, d->journal[i].text, d->journal[i].inode);
        }
        if (d->journal[i].inode != NULL) {
            rb_sim_disk_drop_inode(d->journal[i].inode);
        }
    }
    d->journal_count = 0;
}

static void sim_destroy(struct rb_disk *base)
{
    struct rb_sim_disk *d = rb_sim_disk_of(base);
    rb_sim_disk_forget_ops(d);
    rb_sim_disk_clear_journal(d, 0);
    rb_sim_disk_clear_names(&d->now);
    rb_sim_disk_clear_names(&d->stable);
    free(d->journal);
    free(d->ops);
    free(d);
}

static const struct rb_disk_ops sim_ops = {
    .name = "sim",
    .start = sim_start,
    .read_now = sim_read_now,
    .scratch = sim_scratch,
    .close = sim_close,
    .alloc = sim_alloc,
    .free = sim_free,
    .poll = sim_poll,
    .destroy = sim_destroy,
};

enum rb_err rb_sim_disk_create(const struct rb_sim_disk_options *options, struct rb_disk **ret_disk)
{
    rb_assert(options->delay_max_ns >= options->delay_min_ns && options->now_ns != NULL);
    struct rb_sim_disk *d = calloc(1, sizeof(*d));
    if (d == NULL) {
        return RB_ERR_MEMORY;
    }
    d->base.ops = &sim_ops;
    d->options = *options;
    if (d->options.op_max == 0) {
        d->options.op_max = OP_MAX_DEFAULT;
    }
    d->ops = calloc(d->options.op_max, sizeof(struct rb_disk_op *));
    if (d->ops == NULL) {
        free(d);
        return RB_ERR_MEMORY;
    }
    rb_env_seed(&d->draw, options->seed);
    *ret_disk = &d->base;
    return RB_OK;
}
