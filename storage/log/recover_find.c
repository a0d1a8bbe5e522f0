/* recover_find.c - finds the files of the log, their order, and how far the log was durable
 * (recover.c has the rules). */
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "storage/log/recover_inside.h"

/* Reads a header, and checks that it names this place and that its batch fits into the file. */
enum rb_err rb_recover_header_at(const struct found *f, const uint8_t *bytes, uint64_t offset,
                                 struct wal_batch_header *ret_header)
{
    struct wal_batch_header header;
    enum rb_err err = rb_wal_decode_header(rb_slice_of(bytes, WAL_HEADER_BYTES), &header);
    if (err != RB_OK) {
        return err;
    }
    if (header.serial != f->serial || header.offset != offset ||
        offset + rb_disk_pad(header.bytes) > f->size) {
        return RB_ERR_CORRUPT;
    }
    *ret_header = header;
    return RB_OK;
}

/* ---- probe: which files belong to the log, and how far it was durable ---- */

static void note_newest(struct wal_recover *r, const struct wal_batch_header *header)
{
    if (header->sequence > r->highest) {
        r->highest = header->sequence;
    }
    if (header->durable > r->durable) {
        r->durable = header->durable;
    }
    if (header->epoch > r->epoch) {
        r->epoch = header->epoch;
    }
    uint32_t at = r->recent_at++ % RECENT_COUNT;
    if (r->recent_oldest[at] > r->oldest) {
        r->oldest = r->recent_oldest[at]; /* durable up to this one */
    }
    r->recent_sequence[at] = header->sequence;
    r->recent_oldest[at] = header->oldest;
}

/* Determines the oldest file in use; only durable batches are reliable about that. */
static void settle_oldest(struct wal_recover *r)
{
    for (uint32_t i = 0; i < RECENT_COUNT; i++) {
        if (r->recent_sequence[i] <= r->durable && r->recent_oldest[i] > r->oldest) {
            r->oldest = r->recent_oldest[i];
        }
    }
}

/* True if a file seems unused since it got its name. Batches are written from the beginning on, so
 * its first block is then zeroes, or from its previous use. Since a disk may lose a block, no batch
 * of its own may begin where the next ones would, within the first read.
 */
static bool seems_unused(const struct found *f, const uint8_t *block)
{
    struct wal_batch_header header;
    enum rb_err err = rb_wal_decode_header(rb_slice_of(block, WAL_HEADER_BYTES), &header);
    if (err == RB_OK) {
        return header.serial < f->serial && header.offset == 0;
    }
    for (uint32_t i = 0; i < WAL_HEADER_BYTES; i++) {
        if (block[i] != 0) {
            return false;
        }
    }
    return true;
}

/* Also the header of a file's previous use counts. */
static bool tells_of_marker(const uint8_t *block)
{
    struct wal_batch_header header;
    return rb_wal_decode_header(rb_slice_of(block, WAL_HEADER_BYTES), &header) == RB_OK &&
           (header.flags & WAL_FLAG_MARKER) != 0;
}

/* Looks for a header in file r->at, in the newest file for all headers. True: done. */
static bool probe_file(struct wal *w, struct found *f, bool newest)
{
    struct wal_recover *r = w->recover;
    while (r->offset + RB_DISK_ALIGN <= f->size) {
        if (f->unused && r->offset >= r->window_bytes) {
            return true;
        }
        const uint8_t *bytes = rb_recover_need(w, f, r->offset, RB_DISK_ALIGN);
        struct wal_batch_header header;
        if (bytes == NULL) {
            return false;
        }
        enum rb_err err = rb_recover_header_at(f, bytes, r->offset, &header);
        f->unused = r->offset == 0 ? !r->unreadable && seems_unused(f, bytes)
                                   : f->unused && !r->unreadable && err != RB_OK;
        r->had_marker = r->had_marker || (r->offset == 0 && tells_of_marker(bytes));
        r->offset += RB_DISK_ALIGN;
        if (err == RB_ERR_UNSUPPORTED) {
            rb_recover_fail(w, err);
            return false;
        }
        if (err != RB_OK) {
            continue;
        }
        if (!f->has_header) {
            f->has_header = true;
            f->header = header;
        }
        if (!newest) {
            return true;
        }
        if (header.log_seed == f->header.log_seed) {
            note_newest(r, &header);
        }
    }
    return true;
}

/* Goes from the newest file to the oldest. */
bool rb_recover_probe(struct wal *w)
{
    struct wal_recover *r = w->recover;
    while (r->at > 0) {
        struct found *f = &r->found[r->at - 1];
        if (!probe_file(w, f, r->newest == SLOT_COUNT)) {
            return false;
        }
        if (f->has_header && r->newest == SLOT_COUNT) {
            r->newest = r->at - 1;
            w->log_seed = f->header.log_seed;
        }
        if (f->has_header && f->header.log_seed != w->log_seed) {
            f->use = FOUND_FOREIGN;
            f->has_header = false;
        }
        r->at--;
        r->offset = 0;
    }
    return true;
}

/* ---- the chain of files ---- */

struct found *rb_recover_find_serial(struct wal_recover *r, uint64_t serial)
{
    for (uint32_t i = 0; i < r->count; i++) {
        if (r->found[i].serial == serial) {
            return &r->found[i];
        }
    }
    return NULL;
}

/* The file to put before one whose predecessor is missing or destroyed: the newest older one of the
 * log, if any. */
static struct found *any_before(struct wal_recover *r, uint64_t serial, uint64_t sequence)
{
    struct found *best = NULL;
    for (uint32_t i = 0; i < r->count; i++) {
        struct found *f = &r->found[i];
        if (f->serial < serial && f->has_header && f->header.file_first < sequence &&
            (best == NULL || f->serial > best->serial)) {
            best = f;
        }
    }
    return best;
}

static struct found *before(struct wal_recover *r, struct found *f)
{
    uint64_t wanted = f->header.prev_serial;
    if (wanted == 0) {
        return NULL;
    }
    struct found *prev = rb_recover_find_serial(r, wanted);
    uint64_t end = f->header.prev_end;
    if (prev == NULL || !prev->has_header) {
        if (wanted < r->oldest) {
            return NULL; /* the file was reused, and so may be all older ones */
        }
        f->missing_before = wanted; /* the scan will show whether it is needed */
        prev = any_before(r, wanted, f->header.file_first);
        end = UINT64_MAX;
    }
    if (prev != NULL) {
        prev->end = end < prev->size ? end : prev->size;
        prev->sequence_max = f->header.file_first - 1;
    }
    return prev;
}

void rb_recover_build_chain(struct wal_recover *r)
{
    settle_oldest(r);
    if (r->newest == SLOT_COUNT) {
        return;
    }
    struct found *f = &r->found[r->newest];
    f->end = f->size;
    f->sequence_max = UINT64_MAX;
    for (; f != NULL; f = before(r, f)) {
        f->use = FOUND_CHAIN;
        r->chain[r->chain_count++] = (uint32_t)(f - r->found);
    }
    for (uint32_t i = 0; i < r->chain_count / 2; i++) {
        uint32_t other = r->chain[i];
        r->chain[i] = r->chain[r->chain_count - 1 - i];
        r->chain[r->chain_count - 1 - i] = other;
    }
}

/* Assigns a slot to every file of the chain, in order. */
enum rb_err rb_recover_take_slots(struct wal *w)
{
    struct wal_recover *r = w->recover;
    for (uint32_t i = 0; i < r->chain_count; i++) {
        struct found *f = &r->found[r->chain[i]];
        f->slot = rb_wal_slot_take(w);
        if (f->slot == SLOT_NONE) {
            return RB_ERR_LIMIT;
        }
        rb_wal_file_init(w, f->slot, f->serial, f->size, f->file);
        struct wal_file *file = &w->files[f->slot];
        file->prev_serial = f->header.prev_serial;
        file->prev_end = f->header.prev_end;
        file->first = f->header.file_first;
        file->damaged = f->damaged;
        file->marked = f->marked;
        w->order[w->order_count++] = f->slot;
    }
    return RB_OK;
}
