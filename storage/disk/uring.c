/* uring.c - the disk driver for io_uring.
 *
 *   read, write, sync -> entries of the ring -> completions
 *   everything else   -> one helper thread   -> eventfd
 *
 * 1. Files are opened O_DIRECT, durable ones O_DSYNC as well: a write that has completed is on
 *    stable storage, with the device's own write-through where it has one, and no page cache in
 *    between.
 * 2. Memory from pin() is registered while there are slots and the kernel allows it; for operations
 *    inside it the kernel need not map pages. Any other aligned memory works as well.
 * 3. Blocking operations (names, allocation, lists) run on a helper thread, whose wake-up ends a
 *    wait on the ring: by the owner's callback, or a read of an eventfd that is always in flight.
 * 4. user_data is the operation's address; 1 is the eventfd's read. ring_count counts what will
 *    complete on the ring.
 * 5. The kernel cancels an operation for which it gets no worker thread. The helper then runs that
 *    one and those of the next second.
 */
#include "storage/disk/uring.h"

#include <errno.h>
#include <fcntl.h>
#include <liburing.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "ringbus/check.h"
#include "ringbus/env.h"
#include "storage/disk/file.h"

#define BUFFERS_MAX 32u /* all are checked for each operation */
#define WAKE_DATA 1u
#define COMPLETIONS_MAX 256u
#define DESTROY_ROUND_NS 10000000
#define NO_WORKERS_NS UINT64_C(1000000000)
#define AT_DONE 6 /* in op->driver: bytes done before a short completion */

struct buffer {
    uint8_t *ptr;
    size_t len;
};

struct uring_disk {
    struct disk_base base;
    struct rb_ring *ring;
    uint8_t kind;
    bool shared;
    uint64_t no_workers_ns; /* until then invariant 5 holds; 0: it does not */
    void (*wake)(void *ctx);
    void *wake_ctx;
    int wake_fd;
    uint64_t wake_count;
    uint32_t ring_count;
    bool registers; /* the ring has a table of buffers for this disk */
    struct buffer buffers[BUFFERS_MAX];
};

static struct uring_disk *uring_of(struct rb_disk *disk)
{
    return (struct uring_disk *)disk;
}

/* Called on the helper thread. */
static void wake_ring(void *ctx, uint32_t home)
{
    struct uring_disk *d = ctx;
    if (d->wake != NULL) {
        d->wake(d->wake_ctx);
        return;
    }
    int failed = eventfd_write(d->wake_fd, 1);
    rb_assert(failed == 0);
}

static void arm_wake(struct uring_disk *d)
{
    struct io_uring_sqe *sqe = rb_ring_sqe(d->ring, d->kind, WAKE_DATA);
    sqe->opcode = IORING_OP_READ;
    sqe->fd = d->wake_fd;
    sqe->addr = (uintptr_t)&d->wake_count;
    sqe->len = sizeof(d->wake_count);
    d->ring_count++;
}

/* The registered buffer with the whole range; BUFFERS_MAX: none. */
static uint32_t buffer_of(const struct uring_disk *d, const uint8_t *ptr, size_t len)
{
    uint32_t i = 0;
    while (i < BUFFERS_MAX && !(d->buffers[i].ptr != NULL && ptr >= d->buffers[i].ptr &&
                                ptr + len <= d->buffers[i].ptr + d->buffers[i].len)) {
        i++;
    }
    return i;
}

/* Queues the rest of a read or write. */
static void queue_transfer(struct uring_disk *d, struct rb_disk_op *op)
{
    uint64_t done = op->driver[AT_DONE];
    bool read = op->kind == RB_DISK_READ;
    uint32_t buffer = buffer_of(d, op->bytes, op->len);
    struct io_uring_sqe *sqe = rb_ring_sqe(d->ring, d->kind, (uintptr_t)op);
    if (buffer < BUFFERS_MAX) {
        sqe->opcode = read ? IORING_OP_READ_FIXED : IORING_OP_WRITE_FIXED;
        sqe->buf_index = (uint16_t)buffer;
    } else {
        sqe->opcode = read ? IORING_OP_READ : IORING_OP_WRITE;
    }
    sqe->fd = op->file->fd;
    sqe->off = op->offset + done;
    sqe->addr = (uintptr_t)op->bytes + done;
    sqe->len = (uint32_t)(op->len - done);
    d->ring_count++;
}

static void queue_sync(struct uring_disk *d, struct rb_disk_op *op)
{
    struct io_uring_sqe *sqe = rb_ring_sqe(d->ring, d->kind, (uintptr_t)op);
    sqe->opcode = IORING_OP_FSYNC;
    sqe->fd = op->file->fd;
    sqe->fsync_flags = IORING_FSYNC_DATASYNC;
    d->ring_count++;
}

static void finish_on_ring(struct uring_disk *d, struct rb_disk_op *op, int error)
{
    if (error != ECANCELED || d->base.handles.stopped) {
        rb_disk_finish(&d->base, op, rb_disk_err(error), error);
        return;
    }
    const uint64_t now_ns = rb_env_system_now();
    rb_shortage_report(d->base.shortages, now_ns, RB_RESOURCE_THREADS, RB_GROWTH_FILES,
                       "io_uring gets no worker for %s/%s", d->base.path, op->file->name);
    d->no_workers_ns = now_ns + NO_WORKERS_NS;
    rb_disk_submit_job(&d->base, op);
}

static void transfer_done(struct uring_disk *d, struct rb_disk_op *op, int32_t res)
{
    if (res == -EAGAIN || res == -EINTR) {
        queue_transfer(d, op);
        return;
    }
    if (res < 0 || (res == 0 && op->kind == RB_DISK_WRITE)) {
        finish_on_ring(d, op, res == 0 ? EIO : -res);
        return;
    }
    op->driver[AT_DONE] += (uint32_t)res;
    uint64_t done = op->driver[AT_DONE];
    if (op->kind == RB_DISK_WRITE && done < op->len && done % RB_DISK_ALIGN != 0) {
        finish_on_ring(d, op, EIO); /* direct writes cannot continue from there */
        return;
    }
    if (done < op->len && res > 0 && done % RB_DISK_ALIGN == 0) {
        queue_transfer(d, op);
        return;
    }
    op->size = op->kind == RB_DISK_READ ? done : op->size;
    finish_on_ring(d, op, 0);
}

static void on_completion(void *ctx, uint64_t data, int32_t res, uint32_t flags)
{
    struct uring_disk *d = ctx;
    rb_assert(d->ring_count > 0);
    d->ring_count--;
    if (data == WAKE_DATA) {
        if (!d->base.handles.stopped) {
            arm_wake(d);
        }
        return;
    }
    struct rb_disk_op *op = (struct rb_disk_op *)(uintptr_t)data;
    if (op->kind != RB_DISK_SYNC) {
        transfer_done(d, op, res);
    } else if (res == -EINTR || res == -EAGAIN) {
        queue_sync(d, op);
    } else {
        finish_on_ring(d, op, -res);
    }
}

static void uring_run(struct disk_base *base, struct rb_disk_op *op)
{
    struct uring_disk *d = uring_of(&base->disk);
    if (d->no_workers_ns != 0 && rb_env_system_now() >= d->no_workers_ns) {
        d->no_workers_ns = 0;
    }
    if (d->no_workers_ns != 0 ||
        (op->kind != RB_DISK_READ && op->kind != RB_DISK_WRITE && op->kind != RB_DISK_SYNC)) {
        rb_disk_submit_job(base, op);
        return;
    }
    op->driver[AT_DONE] = 0;
    if (op->kind == RB_DISK_SYNC) {
        queue_sync(d, op);
    } else {
        queue_transfer(d, op);
    }
    if (op->kind == RB_DISK_WRITE && op->file->durable) {
        rb_ring_hurry(d->ring);
    }
}

/* ---- registered memory ---- */

static bool set_slot(struct uring_disk *d, uint32_t slot, void *ptr, size_t bytes)
{
    struct iovec where = { .iov_base = ptr, .iov_len = bytes };
    return io_uring_register_buffers_update_tag(rb_ring_raw(d->ring), slot, &where, NULL, 1) == 1;
}

static void uring_pin(struct rb_disk *disk, void *ptr, size_t bytes)
{
    struct uring_disk *d = uring_of(disk);
    uint32_t slot = 0;
    while (slot < BUFFERS_MAX && d->buffers[slot].ptr != NULL) {
        slot++;
    }
    /* May fail at the limit of locked memory, and works without. */
    if (d->registers && slot < BUFFERS_MAX && set_slot(d, slot, ptr, bytes)) {
        d->buffers[slot] = (struct buffer){ ptr, bytes };
    }
}

static void uring_free(struct rb_disk *disk, void *ptr, size_t bytes)
{
    struct uring_disk *d = uring_of(disk);
    uint32_t slot = ptr == NULL ? BUFFERS_MAX : buffer_of(d, ptr, bytes);
    if (slot < BUFFERS_MAX) {
        (void)set_slot(d, slot, NULL, 0);
        d->buffers[slot] = (struct buffer){ 0 };
    }
    rb_disk_file_free(disk, ptr, bytes);
}

/* ---- poll and the end ---- */

static uint32_t uring_poll(struct rb_disk *disk, int64_t timeout_ns, struct rb_disk_op ***ret_ops)
{
    struct uring_disk *d = uring_of(disk);
    rb_disk_take_jobs(&d->base);
    if (!d->shared) {
        rb_ring_wait(d->ring, d->base.done_first == NULL ? timeout_ns : 0, COMPLETIONS_MAX);
        rb_disk_take_jobs(&d->base);
    }
    return rb_disk_give(&d->base, ret_ops);
}

static void uring_destroy(struct rb_disk *disk)
{
    struct uring_disk *d = uring_of(disk);
    rb_disk_base_stop(&d->base);
    wake_ring(d, 0);
    while (d->ring_count > 0) {
        rb_ring_wait(d->ring, DESTROY_ROUND_NS, COMPLETIONS_MAX);
    }
    rb_ring_register(d->ring, d->kind, NULL, NULL);
    if (d->registers) {
        (void)io_uring_unregister_buffers(rb_ring_raw(d->ring));
    }
    rb_work_destroy(d->base.work);
    rb_disk_base_deinit(&d->base);
    if (d->wake_fd >= 0) {
        close(d->wake_fd);
    }
    free(d);
}

static const struct rb_disk_ops uring_ops = {
    .name = "uring",
    .start = rb_disk_file_start,
    .read_now = rb_disk_file_read_now,
    .scratch = rb_disk_file_scratch,
    .close = rb_disk_file_close,
    .alloc = rb_disk_file_alloc,
    .pin = uring_pin,
    .free = uring_free,
    .poll = uring_poll,
    .destroy = uring_destroy,
};

static enum rb_err start_helper(struct uring_disk *d)
{
    /* Blocking, so that io_uring waits for it. */
    d->wake_fd = d->wake != NULL ? -1 : eventfd(0, EFD_CLOEXEC);
    if (d->wake == NULL && d->wake_fd < 0) {
        return rb_disk_err(errno);
    }
    struct rb_work_options work = { .thread_count = 1,
                                    .home_count = 1,
                                    .idle_ns = DISK_HELPER_IDLE_NS,
                                    .shortages = d->base.shortages,
                                    .user = d->base.path,
                                    .wake = wake_ring,
                                    .wake_ctx = d };
    enum rb_err err = rb_work_create(&work, &d->base.work);
    if (err != RB_OK && d->wake_fd >= 0) {
        close(d->wake_fd);
    }
    return err;
}

enum rb_err rb_uring_disk_create(const struct rb_uring_disk_options *options,
                                 struct rb_disk **ret_disk, char why[128])
{
    struct uring_disk *d = calloc(1, sizeof(*d));
    snprintf(why, 128, "no memory");
    if (d == NULL) {
        return RB_ERR_MEMORY;
    }
    d->base.disk.ops = &uring_ops;
    d->base.op_max = options->op_max == 0 ? DISK_OPS_MAX_DEFAULT : options->op_max;
    d->base.open_flags = O_DIRECT;
    d->base.durable_open_flags = O_DSYNC;
    d->base.run = uring_run;
    d->wake = options->wake;
    d->wake_ctx = options->wake_ctx;
    d->ring = options->ring;
    d->shared = options->shared;
    d->kind = options->kind == 0 ? RB_URING_DISK_KIND : options->kind;
    enum rb_err err = rb_disk_base_init(&d->base, options->path, options->descriptors, why);
    if (err != RB_OK) {
        free(d);
        return err;
    }
    err = rb_disk_direct_works(&d->base, why) ? start_helper(d) : RB_ERR_UNSUPPORTED;
    if (err != RB_OK) {
        rb_disk_base_deinit(&d->base);
        free(d);
        return err;
    }
    d->registers = io_uring_register_buffers_sparse(rb_ring_raw(d->ring), BUFFERS_MAX) == 0;
    rb_ring_register(d->ring, d->kind, on_completion, d);
    if (d->wake == NULL) {
        arm_wake(d);
    }
    why[0] = '\0';
    *ret_disk = &d->base.disk;
    return RB_OK;
}
