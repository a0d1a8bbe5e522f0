/* trim.c - gives the pages of the receive buffers back to the system.
 *
 * The kernel may fill a buffer of its ring at any time, and only a completion returns one. So the
 * driver fetches each by a read of an eventfd.
 */
#include <sys/eventfd.h>
#include <unistd.h>

#include "transport/uring/inside.h"

#define SMALL_RECEIVE_BYTES 4096u /* a power of two; such receives touch one page of each buffer */

bool rb_uring_trim(struct rb_transport *base, uint32_t steps)
{
    struct uring_transport *const t = (struct uring_transport *)base;
    if (rb_pool_trim(&t->slots.pool, steps) || rb_gather_pools_trim(&t->gathers, steps)) {
        return true;
    }
    rb_uring_bulk_trim(&t->bulk);
    const uint32_t small_count = t->bufs.len_bits >= SMALL_RECEIVE_BYTES ? t->bufs.count : 0;
    const uint32_t count = small_count + (t->bulk.touched ? URING_BULK_BUFFERS : 0);
    if (count == 0 || t->trim_count > 0) {
        return false;
    }
    t->trim_fd = eventfd(count, EFD_CLOEXEC | EFD_NONBLOCK | EFD_SEMAPHORE);
    t->bufs.len_bits = 0;
    t->bulk.touched = false;
    for (; t->trim_fd >= 0 && t->trim_count < count; t->trim_count++) {
        const uint16_t group = t->trim_count < small_count ? URING_BUF_GROUP : URING_BULK_GROUP;
        struct io_uring_sqe *const sqe = rb_uring_sqe(t, URING_OP_TRIM, group);
        sqe->opcode = IORING_OP_READ;
        sqe->fd = t->trim_fd;
        sqe->len = sizeof(eventfd_t);
        sqe->flags = IOSQE_BUFFER_SELECT;
        sqe->buf_group = group;
    }
    return false;
}

void rb_uring_on_trim(struct uring_transport *t, uint64_t group, uint32_t flags)
{
    if ((flags & IORING_CQE_F_BUFFER) != 0 && group == URING_BULK_GROUP) {
        rb_uring_bulk_discard(&t->bulk, flags);
    } else if ((flags & IORING_CQE_F_BUFFER) != 0) {
        const struct rb_slice bytes = rb_uring_bufs_take(&t->bufs, flags, 0);
        rb_mem_discard(t->bufs.memory + (bytes.ptr - t->bufs.memory), RB_RECV_BYTES);
    }
    if (--t->trim_count == 0) {
        close(t->trim_fd);
    }
}
