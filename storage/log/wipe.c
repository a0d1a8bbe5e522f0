/* wipe.c - removes all that was written so far from the log's files (rb_wal_wipe).
 *
 *   current, stale --rotate--> older --its entries are dropped, its states copied--> spare, or removed
 *   spare, stale --renamed--> next --overwritten with zeroes--> ready
 *
 * 1. A file is overwritten only under a new, durable name. Under its old one, an opening would take the
 *    zeroes for damage.
 * 2. Only the part of a file that was written is overwritten, so a wipe writes no more than the log did,
 *    and needs no room on the disk.
 * 3. A wipe ends with a sync of the directory, so that no removed file returns.
 */
#include "storage/log/wal_inside.h"

#define ZERO_BYTES (256u << 10) /* a commit may have to wait for one such write */

enum rb_err rb_wal_wipe_begin(struct rb_wal *log)
{
    struct wal *const w = wal_of(log);
    if (w->zeroes == NULL) {
        w->zeroes = rb_disk_alloc(w->options.disk, ZERO_BYTES);
    }
    if (w->zeroes == NULL) {
        return RB_ERR_MEMORY;
    }
    for (struct wal_file *file = w->files; file < w->files + w->slot_count; file++) {
        file->stale = file->dirty_bytes > 0 || file == rb_wal_current(w);
    }
    return RB_OK;
}

void rb_wal_wipe_end(struct wal *w)
{
    rb_disk_free(w->options.disk, w->zeroes, ZERO_BYTES);
    w->zeroes = NULL;
}

/* From the end, so that dirty_bytes is the position. */
enum rb_err rb_wal_wipe_file(struct wal *w, struct wal_file *file)
{
    file->stale = file->stale && file->dirty_bytes > 0;
    if (!file->stale) {
        return RB_ERR_MISSING;
    }
    const uint32_t len = file->dirty_bytes < ZERO_BYTES ? (uint32_t)file->dirty_bytes : ZERO_BYTES;
    return rb_disk_write(w->options.disk, &w->files_op, file->file, file->dirty_bytes - len,
                         w->zeroes, len);
}

/* Puts a stale spare last, where the next file is taken from. False: there is none, or it is
 * to be removed for its size. */
static bool prefer_stale_spare(struct wal *w)
{
    for (uint32_t i = 0; i < w->spare_count; i++) {
        const uint16_t slot = w->spares[i];
        if (w->files[slot].stale && rb_wal_spare_fits(w, slot)) {
            w->spares[i] = w->spares[w->spare_count - 1];
            w->spares[w->spare_count - 1] = slot;
            return true;
        }
    }
    return false;
}

static bool has_stale_file(const struct wal *w)
{
    for (const struct wal_file *file = w->files; file < w->files + w->slot_count; file++) {
        if (file->stale) {
            return true;
        }
    }
    return false;
}

void rb_wal_wipe_synced(struct wal *w)
{
    if (!has_stale_file(w)) { /* else another wipe has begun */
        rb_wal_wipe_end(w);
    }
}

/* Like an entry, this leaves the last spare to records that free space. */
static void leave_current(struct wal *w)
{
    if (rb_wal_current(w) != NULL && rb_wal_current(w)->stale && w->next_ready &&
        !w->files[w->next].stale && w->spare_count > 0 && w->open == NULL) {
        rb_wal_rotate(w);
        (void)rb_wal_submit_mark(w, WAL_FLAG_SEAL);
    }
}

void rb_wal_wipe_step(struct wal *w)
{
    leave_current(w);
    if (w->flying_count == 0 && w->order_count > 0 && rb_wal_oldest_serial(w) > w->durable_oldest) {
        (void)rb_wal_submit_mark(w, WAL_FLAG_SEAL); /* files.c, invariant 2 */
    }
    if (w->next_ready && w->spare_count <= SPARES_BUSY_MAX && w->long_bytes == 0 && !w->switches &&
        (w->files[w->next].stale || prefer_stale_spare(w))) {
        rb_wal_spare_next(w);
    }
    if (!prefer_stale_spare(w) && !has_stale_file(w) &&
        rb_disk_sync_directory(w->options.disk, &w->files_op, w->options.directory) == RB_OK) {
        w->files_step = FILES_SYNC_WIPED;
    }
}
