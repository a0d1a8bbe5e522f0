/* ring.c - one io_uring per shard.
 *
 *   rb_ring_sqe() ... rb_ring_sqe()     rb_ring_wait()
 *   fills entries, no system call       publishes, one io_uring_enter, hands out completions
 *
 * 1. One thread creates, uses and destroys a ring. That is what SINGLE_ISSUER promises the
 *    kernel, and DEFER_TASKRUN makes completions appear inside our own io_uring_enter only, so
 *    that no other moment of the turn is interrupted.
 * 2. A wait mostly costs one io_uring_enter, and none when nothing is queued, nothing has to be
 *    waited for and the kernel has raised neither of its flags (task work pending, completions
 *    overflowed).
 * 3. user_data is kind << 56 | data. A kind without a handler drops its completions.
 * 4. A completion is taken off the queue before its handler runs, so a handler may queue entries,
 *    which may submit, which may add completions.
 * 5. Only liburing's functions touch the queues, whose layout depends on its version and on the
 *    kernel's. `ring_fd`, for which it has no function, is the one field that this file reads.
 * 6. Since Linux 6.13 one io_uring_enter runs only TASK_WORK_MAX items of deferred work. A wait asks
 *    for more, or an event behind thousands of others would wait for hundreds of turns.
 * 7. The kernel gives the disk the operations of a call with more than PLUG_ENTRIES entries only after
 *    all its other entries, such as sends. So an urgent one is submitted before that many follow.
 */
#include "ringbus/ring.h"

#include <errno.h>
#include <liburing.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "ringbus/check.h"

#define KIND_COUNT 16
#define KIND_SHIFT 56
#define DATA_MASK ((UINT64_C(1) << KIND_SHIFT) - 1)
#define TASK_WORK_MAX 20
#define PUSH_TRIES_MAX 1000
#define PLUG_ENTRIES 2

struct handler {
    rb_ring_handler call;
    void *ctx;
};

struct rb_ring {
    struct io_uring raw;
    struct rb_ring_features features;
    bool taskrun_flag; /* the kernel tells in sq flags that task work is pending */
    bool hurries;      /* a queued entry is urgent (invariant 7) */
    struct handler handlers[KIND_COUNT];
};

/* From the most wanted to the oldest that still works. */
static const uint32_t setup_flags[] = {
    IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_COOP_TASKRUN |
        IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_SUBMIT_ALL,
    IORING_SETUP_SINGLE_ISSUER | IORING_SETUP_DEFER_TASKRUN | IORING_SETUP_TASKRUN_FLAG |
        IORING_SETUP_SUBMIT_ALL,
    IORING_SETUP_COOP_TASKRUN | IORING_SETUP_TASKRUN_FLAG | IORING_SETUP_SUBMIT_ALL,
    IORING_SETUP_SUBMIT_ALL,
};

static int setup(struct rb_ring *ring, const struct rb_ring_options *options,
                 struct io_uring_params *ret_params)
{
    int result = -EINVAL;
    for (size_t i = 0; i < sizeof(setup_flags) / sizeof(setup_flags[0]); i++) {
        struct io_uring_params params = {
            .flags = setup_flags[i] | IORING_SETUP_CQSIZE | IORING_SETUP_CLAMP,
            .cq_entries = options->entries * 4,
        };
        result = io_uring_queue_init_params(options->entries, &ring->raw, &params);
        if (result == 0) {
            *ret_params = params;
            return 0;
        }
        if (result != -EINVAL) {
            break; /* fewer flags do not help against a refusal */
        }
    }
    return result;
}

static enum rb_err explain_refusal(int result, char why[128])
{
    switch (-result) {
    case ENOSYS:
        snprintf(why, 128, "this kernel or container has no io_uring (ENOSYS)");
        return RB_ERR_UNSUPPORTED;
    case EPERM:
    case EACCES:
        snprintf(why, 128,
                 "io_uring is refused (%s): kernel.io_uring_disabled or a seccomp profile",
                 result == -EPERM ? "EPERM" : "EACCES");
        return RB_ERR_UNSUPPORTED;
    case ENOMEM:
        snprintf(why, 128, "no memory for an io_uring (ENOMEM; see also ulimit -l)");
        return RB_ERR_MEMORY;
    case EMFILE:
    case ENFILE:
        snprintf(why, 128, "no file descriptor left for an io_uring");
        return RB_ERR_LIMIT;
    default:
        snprintf(why, 128, "io_uring_setup: %s", strerror(-result));
        return RB_ERR_UNSUPPORTED;
    }
}

static bool try_buf_ring(struct rb_ring *ring)
{
    void *page = NULL;
    long page_bytes = sysconf(_SC_PAGESIZE);
    if (posix_memalign(&page, (size_t)page_bytes, (size_t)page_bytes) != 0) {
        return false;
    }
    memset(page, 0, (size_t)page_bytes);
    struct io_uring_buf_reg reg = { .ring_addr = (uintptr_t)page,
                                    .ring_entries = 1,
                                    .bgid = 0xFFFF };
    bool works = io_uring_register_buf_ring(&ring->raw, &reg, 0) == 0;
    if (works) {
        io_uring_unregister_buf_ring(&ring->raw, 0xFFFF);
    }
    free(page);
    return works;
}

/* Multishot accept (5.19) and receive (6.0) have no operation code of their own to ask for. They
 * are assumed to exist when features of the same release do: buffer rings, and zero-copy send. */
static void probe(struct rb_ring *ring)
{
    struct rb_ring_features *features = &ring->features;
    features->buf_ring = try_buf_ring(ring);
    features->accept_multishot = features->buf_ring;
    struct io_uring_probe *offered = io_uring_get_probe_ring(&ring->raw);
    if (offered != NULL) {
        features->msg_ring = io_uring_opcode_supported(offered, IORING_OP_MSG_RING) != 0;
        features->recv_multishot = io_uring_opcode_supported(offered, IORING_OP_SEND_ZC) != 0;
        io_uring_free_probe(offered);
    }
}

/* The kernel has one limit for files and one for sockets, which are polled and need no worker. A call
 * sets those that are not 0, and returns what they were. */
static void limit_workers(struct rb_ring *ring, uint32_t workers_max)
{
    unsigned before[2] = { 0, 1 }, wanted[2] = { workers_max - 1, 0 };
    if (io_uring_register_iowq_max_workers(&ring->raw, before) == 0 && before[0] > wanted[0]) {
        (void)io_uring_register_iowq_max_workers(&ring->raw, wanted);
    }
}

enum rb_err rb_ring_create(const struct rb_ring_options *options, struct rb_ring **ret_ring,
                           char why[128])
{
    why[0] = '\0';
    struct rb_ring *ring = calloc(1, sizeof(*ring));
    if (ring == NULL) {
        snprintf(why, 128, "no memory");
        return RB_ERR_MEMORY;
    }
    struct io_uring_params params;
    int result = setup(ring, options, &params);
    if (result != 0) {
        free(ring);
        return explain_refusal(result, why);
    }
    const uint32_t needed = IORING_FEAT_EXT_ARG | IORING_FEAT_NODROP | IORING_FEAT_CQE_SKIP;
    if ((params.features & needed) != needed) {
        snprintf(why, 128, "the kernel's io_uring is too old (no EXT_ARG, NODROP or CQE_SKIP)");
        io_uring_queue_exit(&ring->raw);
        free(ring);
        return RB_ERR_UNSUPPORTED;
    }
    ring->taskrun_flag = (params.flags & IORING_SETUP_TASKRUN_FLAG) != 0;
    probe(ring);
    /* A registered descriptor spares every enter the reference count of the file. Optional. */
    (void)io_uring_register_ring_fd(&ring->raw);
    if (options->workers_max > 0) {
        limit_workers(ring, options->workers_max);
    }
    *ret_ring = ring;
    return RB_OK;
}

void rb_ring_destroy(struct rb_ring *ring)
{
    if (ring == NULL) {
        return;
    }
    io_uring_queue_exit(&ring->raw);
    free(ring);
}

const struct rb_ring_features *rb_ring_features(const struct rb_ring *ring)
{
    return &ring->features;
}

struct io_uring *rb_ring_raw(struct rb_ring *ring)
{
    return &ring->raw;
}

int rb_ring_fd(const struct rb_ring *ring)
{
    return ring->raw.ring_fd;
}

void rb_ring_register(struct rb_ring *ring, uint8_t kind, rb_ring_handler handler, void *ctx)
{
    rb_assert(kind < KIND_COUNT);
    ring->handlers[kind] = (struct handler){ handler, ctx };
}

uint64_t rb_ring_user_data(uint8_t kind, uint64_t data)
{
    rb_assert(kind < KIND_COUNT && data <= DATA_MASK);
    return (uint64_t)kind << KIND_SHIFT | data;
}

/* Entries that the kernel did not take (EAGAIN, EBUSY) stay queued for the next call. Other errors
 * are faults of this file. */
static void check_entered(int result)
{
    rb_assert(result >= 0 || result == -ETIME || result == -EINTR || result == -EAGAIN ||
              result == -EBUSY);
}

struct io_uring_sqe *rb_ring_sqe(struct rb_ring *ring, uint8_t kind, uint64_t data)
{
    struct io_uring_sqe *sqe;
    if (ring->hurries && io_uring_sq_ready(&ring->raw) >= PLUG_ENTRIES) {
        ring->hurries = false;
        check_entered(io_uring_submit(&ring->raw));
    }
    for (int tries = 0; (sqe = io_uring_get_sqe(&ring->raw)) == NULL; tries++) {
        /* The queue is full in the middle of a turn: hand it over without waiting for anything. */
        rb_assert(tries < PUSH_TRIES_MAX);
        check_entered(tries == 0 ? io_uring_submit(&ring->raw)
                                 : io_uring_submit_and_get_events(&ring->raw));
    }
    memset(sqe, 0, sizeof(*sqe));
    sqe->user_data = rb_ring_user_data(kind, data);
    return sqe;
}

void rb_ring_hurry(struct rb_ring *ring)
{
    ring->hurries = true;
}

/* Enters the kernel only if no completion is ready and the kernel has raised one of its flags. */
static bool has_completion(struct rb_ring *ring)
{
    struct io_uring_cqe *cqe;
    return io_uring_peek_cqe(&ring->raw, &cqe) == 0;
}

static void submit_and_wait(struct rb_ring *ring, int64_t timeout_ns)
{
    struct io_uring *const raw = &ring->raw;
    if (timeout_ns == 0 || io_uring_cq_ready(raw) > 0) {
        /* With nothing queued, io_uring_submit() enters only if the kernel has raised a flag. */
        const bool must_enter = io_uring_sq_ready(raw) > 0 || !ring->taskrun_flag;
        (void)(must_enter ? io_uring_submit_and_get_events(raw) : io_uring_submit(raw));
    } else if (timeout_ns < 0) {
        check_entered(io_uring_submit_and_wait(raw, 1));
    } else {
        struct __kernel_timespec limit = { .tv_sec = timeout_ns / 1000000000,
                                           .tv_nsec = timeout_ns % 1000000000 };
        struct io_uring_cqe *cqe;
        check_entered(io_uring_submit_and_wait_timeout(raw, &cqe, 1, &limit, NULL));
    }
}

static uint32_t hand_out(struct rb_ring *ring, uint32_t max)
{
    uint32_t count = 0;
    struct io_uring_cqe *next;
    while (count < max && io_uring_cq_ready(&ring->raw) > 0 &&
           io_uring_peek_cqe(&ring->raw, &next) == 0) {
        const struct io_uring_cqe cqe = *next;
        io_uring_cqe_seen(&ring->raw, next); /* invariant 4 */
        count++;
        struct handler *handler = &ring->handlers[cqe.user_data >> KIND_SHIFT & (KIND_COUNT - 1)];
        if (handler->call != NULL) {
            handler->call(handler->ctx, cqe.user_data & DATA_MASK, cqe.res, cqe.flags);
        }
    }
    return count;
}

uint32_t rb_ring_wait(struct rb_ring *ring, int64_t timeout_ns, uint32_t max)
{
    ring->hurries = false;
    submit_and_wait(ring, timeout_ns);
    uint32_t part = hand_out(ring, max), count = part;
    while (part >= TASK_WORK_MAX && count < max && has_completion(ring)) { /* invariant 6 */
        part = hand_out(ring, max - count);
        count += part;
    }
    return count;
}
