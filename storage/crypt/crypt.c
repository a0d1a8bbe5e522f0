/* crypt.c - the encrypting disk: its requests, their buffers, and their way to the inner disk.
 *
 * 1. Operations on names go to the inner disk as they are. Each other one is a request, which takes
 *    its steps when it is started and after completions.
 * 2. A request waits only for something that another one holds while it has an operation in flight.
 *    So a completion always follows, and no timer is needed.
 * 3. Buffers are allocated once. They also bound the bytes that a poll encrypts and decrypts. Their
 *    pages take memory when they are used, or when as many were used as they have: then they are pinned.
 */
#include "storage/crypt/crypt_inside.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "ringbus/check.h"

#define PIECE_PAGES_DEFAULT 544u /* the log's largest batch by default, with its seals */
#define PIECE_PAGES_MIN 32u
#define LOG_INTERVAL_NS UINT64_C(10000000000)
#define LOG_BURST 5u
#define SYSTEM_PAGE_MAX (64u << 10) /* madvise() rounds its length up to one */

enum { TAG_MAIN, TAG_SIDE };

static struct crypt_disk *crypt_of(struct rb_disk *disk)
{
    return (struct crypt_disk *)disk;
}

/* ---- buffers ---- */

static uint32_t pool_pages(const struct crypt_disk *d)
{
    return 2 * d->options.piece_pages;
}

bool rb_crypt_take_buffer(struct crypt_disk *d, struct request *r, uint32_t pages)
{
    struct pool *pool = &d->pools[r->file->durable];
    uint32_t end = 0, free_count = 0;
    rb_assert(r->buffer == NULL && pages <= d->options.piece_pages);
    while (!pool->waiting && end < pool_pages(d) && free_count < pages) {
        free_count = pool->taken[end++] ? 0 : free_count + 1;
    }
    if (free_count < pages) {
        pool->waiting = true;
        return false;
    }
    const bool pinned = pool->used_pages >= pool_pages(d);
    pool->used_pages += pages;
    if (!pinned && pool->used_pages >= pool_pages(d)) {
        rb_disk_pin(d->options.inner, pool->bytes, (size_t)pool_pages(d) * PAGE);
    }
    memset(pool->taken + end - pages, true, pages);
    r->pool = pool;
    r->buffer = pool->bytes + (size_t)(end - pages) * PAGE;
    r->buffer_pages = pages;
    return true;
}

void rb_crypt_give_buffer(struct request *r)
{
    if (r->buffer != NULL) {
        memset(r->pool->taken + (r->buffer - r->pool->bytes) / PAGE, false, r->buffer_pages);
        r->buffer = NULL;
    }
}

/* ---- the inner disk ---- */

static void start_refused(struct crypt_disk *d)
{
    struct rb_disk *inner = d->options.inner;
    while (d->refused_first != NULL) {
        struct rb_disk_op *op = d->refused_first, *next = op->next;
        if (inner->ops->start(inner, op) != RB_OK) {
            op->next = next;
            return;
        }
        d->refused_first = next;
    }
}

static void submit(struct crypt_disk *d, struct request *r, struct rb_disk_op *op,
                   enum rb_disk_kind kind)
{
    op->owner = d;
    op->tag = op == &r->main ? TAG_MAIN : TAG_SIDE;
    op->kind = kind;
    op->file = r->file->inner;
    op->next = NULL;
    r->pending_count++;
    *(d->refused_first == NULL ? &d->refused_first : &d->refused_last->next) = op;
    d->refused_last = op;
    start_refused(d);
}

void rb_crypt_submit(struct crypt_disk *d, struct request *r, enum rb_disk_kind kind)
{
    submit(d, r, &r->main, kind);
}

void rb_crypt_transfer(struct crypt_disk *d, struct request *r, struct rb_disk_op *op,
                       enum rb_disk_kind kind, uint64_t page, uint8_t *bytes, uint32_t pages)
{
    op->offset = page * PAGE;
    op->bytes = bytes;
    op->len = pages * PAGE;
    submit(d, r, op, kind);
}

/* ---- requests ---- */

/* Takes all steps that are possible. False: there was none. */
static bool advance(struct crypt_disk *d, struct request *r)
{
    bool moved = false;
    while (r->pending_count == 0 && r->step != STEP_DONE) {
        enum crypt_step next = r->step == STEP_BEGIN ? rb_crypt_begin(d, r)
                               : r->step < STEP_READ ? rb_crypt_file_step(d, r)
                                                     : rb_crypt_pages_step(d, r);
        if (next == r->step) {
            return moved;
        }
        r->step = next;
        moved = true;
    }
    if (r->step == STEP_DONE) {
        rb_assert(r->pending_count == 0 && r->buffer == NULL);
        rb_list_remove(&r->link);
        rb_list_append(&d->done, &r->link);
    }
    return moved;
}

static void advance_all(struct crypt_disk *d)
{
    for (bool moved = true; moved;) {
        moved = d->pools[0].waiting = d->pools[1].waiting = false;
        RB_LIST_EACH_SAFE (struct request, r, &d->active, link) {
            moved |= advance(d, r);
        }
    }
}

static void release(struct crypt_disk *d, struct request *r)
{
    r->op->in_flight = false;
    rb_list_remove(&r->link);
    rb_list_prepend(&d->idle, &r->link);
}

static bool is_request(enum rb_disk_kind kind)
{
    return kind == RB_DISK_OPEN || kind == RB_DISK_READ || kind == RB_DISK_WRITE ||
           kind == RB_DISK_SYNC || kind == RB_DISK_PREALLOCATE || kind == RB_DISK_RESIZE;
}

static enum rb_err crypt_start(struct rb_disk *disk, struct rb_disk_op *op)
{
    struct crypt_disk *d = crypt_of(disk);
    if (!is_request(op->kind)) {
        return d->options.inner->ops->start(d->options.inner, op);
    }
    rb_assert(!op->in_flight);
    rb_assert((op->kind != RB_DISK_READ && op->kind != RB_DISK_WRITE) ||
              rb_disk_transfer_fits(op->offset, op->bytes, op->len));
    struct rb_list *idle = rb_list_pop(&d->idle);
    if (idle == NULL && d->request_count == REQUESTS_MAX) {
        return RB_ERR_FULL;
    }
    struct request *r =
        idle == NULL ? &d->requests[d->request_count++] : RB_CONTAINER(idle, struct request, link);
    *r = (struct request){ .op = op, .file = (struct crypt_file *)op->file };
    rb_list_append(&d->active, &r->link);
    op->in_flight = true;
    (void)advance(d, r);
    if (r->step == STEP_DONE) { /* no memory, and no completion that would wake the shard */
        release(d, r);
        return RB_ERR_FULL;
    }
    return RB_OK;
}

/* ---- poll ---- */

static void completed(struct rb_disk_op *op)
{
    struct request *r = op->tag == TAG_MAIN ? RB_CONTAINER(op, struct request, main)
                                            : RB_CONTAINER(op, struct request, side);
    r->pending_count--;
    r->err = r->err == RB_OK ? op->err : r->err;
}

/* Queues an operation that has passed through, for the caller. */
static void passed(struct crypt_disk *d, struct rb_disk_op *op)
{
    if (op->kind == RB_DISK_RENAME || op->kind == RB_DISK_REMOVE) {
        d->now_file.name[0] = '\0';
    } else if (op->kind == RB_DISK_SPACE) {
        op->size -= op->size / (RB_SEAL_GROUP_PAGES + 1);
    }
    op->in_flight = true;
    op->next = NULL;
    *(d->passed_first == NULL ? &d->passed_first : &d->passed_last->next) = op;
    d->passed_last = op;
}

static uint32_t crypt_poll(struct rb_disk *disk, int64_t timeout_ns, struct rb_disk_op ***ret_ops)
{
    struct crypt_disk *d = crypt_of(disk);
    uint32_t count, total = 0;
    bool waits = rb_list_empty(&d->done) && d->passed_first == NULL;
    do {
        struct rb_disk_op **ops;
        count = rb_disk_poll(d->options.inner, waits && total == 0 ? timeout_ns : 0, &ops);
        total += count;
        for (uint32_t i = 0; i < count; i++) {
            if (ops[i]->owner == d) {
                completed(ops[i]);
            } else {
                passed(d, ops[i]);
            }
        }
    } while (count == RB_DISK_DONE_MAX);
    if (total > 0) {
        start_refused(d);
        advance_all(d);
    }
    for (count = 0; count < RB_DISK_DONE_MAX && d->passed_first != NULL; count++) {
        d->given[count] = d->passed_first;
        d->given[count]->in_flight = false;
        d->passed_first = d->passed_first->next;
    }
    for (; count < RB_DISK_DONE_MAX && !rb_list_empty(&d->done); count++) {
        struct request *r = RB_CONTAINER(d->done.next, struct request, link);
        r->op->err = r->err;
        d->given[count] = r->op;
        release(d, r);
    }
    *ret_ops = d->given;
    return count;
}

/* ---- start and end ---- */

/* The caller's memory never reaches the inner disk, so there is no pin(). */
static void *crypt_alloc(struct rb_disk *disk, size_t bytes)
{
    return rb_disk_alloc(crypt_of(disk)->options.inner, bytes);
}

static void crypt_free(struct rb_disk *disk, void *ptr, size_t bytes)
{
    rb_disk_free(crypt_of(disk)->options.inner, ptr, bytes);
}

void rb_crypt_disk_forget(struct rb_disk *disk)
{
    struct crypt_disk *d = crypt_of(disk);
    rb_list_splice(&d->active, &d->done);
    RB_LIST_EACH_SAFE (struct request, r, &d->active, link) {
        rb_assert(!r->main.in_flight && !r->side.in_flight);
        rb_crypt_give_buffer(r);
        release(d, r);
    }
    for (; d->passed_first != NULL; d->passed_first = d->passed_first->next) {
        d->passed_first->in_flight = false;
    }
    d->refused_first = NULL;
    d->pools[0].waiting = d->pools[1].waiting = false;
    d->now_file.name[0] = '\0';
    memset(d->seals, 0, sizeof(d->seals));
}

static void crypt_destroy(struct rb_disk *disk)
{
    struct crypt_disk *d = crypt_of(disk);
    rb_crypt_disk_forget(disk);
    for (struct rb_list *link; (link = rb_list_pop(&d->files)) != NULL;) {
        free(RB_CONTAINER(link, struct crypt_file, link));
    }
    for (uint32_t i = 0; i < 2; i++) {
        crypt_free(disk, d->pools[i].bytes, (size_t)pool_pages(d) * PAGE);
        free(d->pools[i].taken);
    }
    crypt_free(disk, d->now_buffer, (size_t)rb_crypt_now_pages(d) * PAGE);
    rb_sealer_destroy(d->sealer);
    free(d);
}

static const struct rb_disk_ops crypt_ops = {
    .name = "crypt",
    .loses_pages = true,
    .start = crypt_start,
    .read_now = rb_crypt_read_now,
    .scratch = rb_crypt_scratch,
    .close = rb_crypt_close,
    .alloc = crypt_alloc,
    .free = crypt_free,
    .poll = crypt_poll,
    .destroy = crypt_destroy,
};

enum rb_err rb_crypt_disk_create(const struct rb_crypt_disk_options *options,
                                 struct rb_disk **ret_disk)
{
    rb_assert(options->piece_pages == 0 || options->piece_pages >= PIECE_PAGES_MIN);
    struct crypt_disk *d = calloc(1, sizeof(*d));
    if (d == NULL) {
        return RB_ERR_MEMORY;
    }
    d->disk.ops = &crypt_ops;
    d->options = *options;
    d->options.piece_pages = options->piece_pages == 0 ? PIECE_PAGES_DEFAULT : options->piece_pages;
    (void)snprintf(d->label, sizeof(d->label), "%s", options->log == NULL ? "" : options->label);
    d->log_limit = (struct rb_log_limit){ .interval_ns = LOG_INTERVAL_NS, .burst = LOG_BURST };
    rb_list_init(&d->files);
    rb_list_init(&d->active);
    rb_list_init(&d->done);
    rb_list_init(&d->idle);
    d->sealer = rb_sealer_create(options->keys, options->env);
    d->now_buffer = crypt_alloc(&d->disk, (size_t)rb_crypt_now_pages(d) * PAGE);
    bool good = d->sealer != NULL && d->now_buffer != NULL;
    for (uint32_t i = 0; i < 2 && good; i++) {
        struct pool *pool = &d->pools[i];
        pool->bytes = crypt_alloc(&d->disk, (size_t)pool_pages(d) * PAGE);
        pool->taken = calloc(pool_pages(d), sizeof(*pool->taken));
        good = pool->bytes != NULL && pool->taken != NULL;
        if (good) { /* invariant 3 */
            (void)madvise(pool->bytes,
                          (size_t)pool_pages(d) * PAGE / SYSTEM_PAGE_MAX * SYSTEM_PAGE_MAX,
                          MADV_DONTNEED);
        }
    }
    if (!good) {
        crypt_destroy(&d->disk);
        return RB_ERR_MEMORY;
    }
    *ret_disk = &d->disk;
    return RB_OK;
}
