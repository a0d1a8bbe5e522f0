/* recover_window.c - reads the log's files during recovery in large pieces, the next one while this
 * one is checked.
 *
 *   window:  [ ... checked | requested | ... ]      ahead:  [ slack | the piece after the window ]
 *
 * 1. One read fills the window. Another one, in the scan only, reads the next piece of the log.
 *    When the scan gets there, the two are swapped, and the rest of the old piece (the beginning of
 *    a batch) is copied in front of the new one.
 * 2. A piece read ahead that is not needed is dropped. So is one whose read failed: it is read
 *    again in the ordinary way, and block by block if that fails, too.
 */
#include <string.h>

#include "base/number.h"
#include "storage/log/recover_inside.h"

#define WINDOW_BYTES (4u << 20)

static uint8_t *byte_at(const struct recover_window *window, uint64_t offset)
{
    return window->bytes + window->start + (offset - window->offset);
}

static bool covers(const struct recover_window *window, const struct found *f, uint64_t offset,
                   uint64_t len, uint32_t of)
{
    return window->file == f && offset >= window->offset && offset + len <= window->offset + of;
}

/* ---- ahead ---- */

/* The place in the log after the window; false: the end. */
static bool next_place(struct wal_recover *r, struct found **ret_file, uint64_t *ret_offset)
{
    struct found *f = r->window.file;
    uint64_t offset = r->window.offset + r->window.len;
    if (f != chain_file(r, r->chain_at)) {
        return false; /* an older file is checked once more */
    }
    if (offset >= f->end) {
        if (r->chain_at + 1 == r->chain_count) {
            return false;
        }
        f = chain_file(r, r->chain_at + 1);
        offset = 0;
    }
    *ret_file = f;
    *ret_offset = offset;
    return offset < f->end;
}

static void read_ahead(struct wal *w)
{
    struct wal_recover *r = w->recover;
    struct recover_window *ahead = &r->ahead;
    struct found *f;
    uint64_t offset;
    if (r->step != SCAN || !next_place(r, &f, &offset)) {
        return;
    }
    if (ahead->bytes == NULL) {
        ahead->bytes = rb_disk_alloc(w->options.disk, r->window_bytes + r->slack);
        ahead->cap = ahead->bytes == NULL ? 0 : r->window_bytes + r->slack;
    }
    if (ahead->cap <= r->slack) {
        return; /* no memory: works without reading ahead */
    }
    uint64_t left = f->end - offset;
    uint32_t room = ahead->cap - r->slack;
    ahead->start = r->slack;
    ahead->offset = offset;
    ahead->len = left < room ? (uint32_t)left : room;
    if (rb_disk_read(w->options.disk, &r->ahead_op, f->file, offset, ahead->bytes + ahead->start,
                     ahead->len) == RB_OK) {
        ahead->file = f;
    }
}

/* Uses the piece read ahead as window, if it has the requested bytes. */
static bool take_ahead(struct wal *w, struct found *f, uint64_t offset, uint32_t len)
{
    struct wal_recover *r = w->recover;
    struct recover_window *ahead = &r->ahead;
    uint64_t left = offset < ahead->offset ? ahead->offset - offset : 0;
    bool fits = r->ahead_op.err == RB_OK && r->ahead_op.size == ahead->len && ahead->file == f &&
                offset + len <= ahead->offset + ahead->len && left <= ahead->start &&
                (left == 0 || covers(&r->window, f, offset, left, r->window.filled));
    if (!fits) {
        ahead->file = NULL;
        return false;
    }
    if (left > 0) {
        memcpy(ahead->bytes + ahead->start - left, byte_at(&r->window, offset), left);
    }
    w->stats.scanned_bytes += ahead->len;
    ahead->start -= (uint32_t)left;
    ahead->offset -= left;
    ahead->len += (uint32_t)left;
    ahead->filled = ahead->len;
    struct recover_window old = r->window;
    r->window = *ahead;
    r->ahead = old;
    r->ahead.file = NULL;
    read_ahead(w);
    return true;
}

/* ---- the window ---- */

/* Bytes worth reading; while probing, only the first block, which shows whether a file is in
 * use. */
static uint64_t worth_reading(const struct wal_recover *r, const struct found *f, uint64_t offset,
                              uint32_t len)
{
    if (r->step == PROBE && offset == 0) {
        return len;
    }
    return (r->step == SCAN && offset + len <= f->end ? f->end : f->size) - offset;
}

static bool aim(struct wal *w, struct found *f, uint64_t offset, uint32_t len)
{
    struct wal_recover *r = w->recover;
    struct recover_window *window = &r->window;
    if (len > window->cap) {
        uint8_t *larger = rb_disk_alloc(w->options.disk, len);
        if (larger == NULL) {
            rb_recover_fail(w, RB_ERR_MEMORY);
            return false;
        }
        rb_disk_free(w->options.disk, window->bytes, window->cap);
        window->bytes = larger;
        window->cap = len;
    }
    uint64_t left = worth_reading(r, f, offset, len);
    window->file = f;
    window->offset = offset;
    window->start = 0;
    window->len = left < window->cap ? (uint32_t)left : window->cap;
    window->filled = 0;
    r->narrow = false;
    return true;
}

uint8_t *rb_recover_need(struct wal *w, struct found *f, uint64_t offset, uint32_t len)
{
    struct wal_recover *r = w->recover;
    struct recover_window *window = &r->window;
    if (covers(window, f, offset, len, window->filled)) {
        return byte_at(window, offset);
    }
    if (!covers(window, f, offset, len, window->len)) {
        if (r->ahead_op.in_flight) {
            return NULL; /* its completion leads here again */
        }
        if (r->ahead.file != NULL && take_ahead(w, f, offset, len)) {
            return byte_at(window, offset);
        }
        if (!aim(w, f, offset, len)) {
            return NULL;
        }
    }
    uint32_t piece = r->narrow ? RB_DISK_ALIGN : window->len - window->filled;
    enum rb_err err =
        rb_disk_read(w->options.disk, &r->op, f->file, window->offset + window->filled,
                     window->bytes + window->start + window->filled, piece);
    r->reading = err == RB_OK;
    if (err != RB_OK) {
        rb_recover_fail(w, err);
    }
    return NULL;
}

/* Treats unreadable bytes as zeroes. Only around them single blocks are read. */
void rb_recover_window_read(struct wal *w)
{
    struct wal_recover *r = w->recover;
    struct recover_window *window = &r->window;
    if (!r->reading) {
        return; /* the other read completed */
    }
    r->reading = false;
    uint32_t piece = r->op.len;
    if (r->op.err != RB_OK && !r->narrow) {
        r->narrow = true;
        return;
    }
    uint32_t got = r->op.err == RB_OK ? (uint32_t)r->op.size : 0;
    if (r->op.err != RB_OK) {
        r->unreadable = true;
    }
    if (got < piece) {
        memset(window->bytes + window->start + window->filled + got, 0, piece - got);
    }
    window->filled += piece;
    w->stats.scanned_bytes += piece;
    if (window->filled == window->len && r->ahead.file == NULL) {
        read_ahead(w);
    }
}

/* ---- memory ---- */

enum rb_err rb_recover_window_create(struct wal *w)
{
    struct wal_recover *r = w->recover;
    const struct rb_wal_options *options = &w->options;
    r->window_bytes = options->batch_bytes > WINDOW_BYTES ? options->batch_bytes : WINDOW_BYTES;
    uint64_t largest_bytes = RB_DISK_ALIGN;
    for (uint32_t i = 0; i < r->count; i++) {
        largest_bytes = rb_max(largest_bytes, r->found[i].size);
    }
    r->window_bytes = (uint32_t)rb_min(r->window_bytes, rb_min(options->file_bytes, largest_bytes));
    r->slack =
        r->window_bytes < largest_bytes ? (uint32_t)rb_min(options->batch_bytes, WINDOW_BYTES) : 0;
    r->window.bytes = rb_disk_alloc(options->disk, r->window_bytes + r->slack);
    r->window.cap = r->window_bytes + r->slack;
    r->ahead_op.owner = w;
    r->ahead_op.tag = TAG_RECOVER;
    return r->window.bytes == NULL ? RB_ERR_MEMORY : RB_OK;
}

void rb_recover_window_free(struct wal *w)
{
    struct wal_recover *r = w->recover;
    rb_assert(!r->ahead_op.in_flight);
    rb_disk_free(w->options.disk, r->window.bytes, r->window.cap);
    rb_disk_free(w->options.disk, r->ahead.bytes, r->ahead.cap);
}
