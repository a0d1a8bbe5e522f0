/* newest.c - the marker: an empty file whose name has the serial of the newest file with durable records.
 * Headers name only the file before theirs, so nothing else shows that the end of the log is missing.
 *
 * 1. The marker is renamed after the records are durable, and no write waits for that. The next sync of
 *    the directory makes it durable. So it may be behind, but never ahead.
 * 2. No opening takes a file with durable records out of the chain. So the chain has the marked file, or
 *    begins after it, also if a release that does not know the marker has written the log since.
 * 3. While a file is missing, the marker stays and no later file is reused, until the owner has handled
 *    the damage. So each opening finds the same.
 * 4. A failure neither stops the log nor holds up other operations on files.
 */
#include <inttypes.h>
#include <stdio.h>

#include "storage/log/wal_inside.h"

static void name_marker(const struct wal *w, char out[NAME_BYTES], uint64_t serial)
{
    snprintf(out, NAME_BYTES, "%s/" NEWEST_PREFIX "%016" PRIx64, w->options.directory, serial);
}

void rb_wal_newest_step(struct wal *w)
{
    if (w->marker_serial == w->recorded_serial || w->oldest_limit != UINT64_MAX ||
        w->files_step != FILES_IDLE || w->phase == WAL_OPENING || w->phase == WAL_FAILED ||
        w->stopped || rb_wal_now(w) < w->marker_retry_ns) {
        return;
    }
    struct rb_disk *const disk = w->options.disk;
    w->marking_serial = w->recorded_serial;
    name_marker(w, w->files_from, w->marker_serial);
    name_marker(w, w->files_to, w->marking_serial);
    const enum rb_err err =
        w->marker_serial == 0    ? rb_disk_open(disk, &w->files_op, w->files_to, RB_DISK_CREATE)
        : w->marking_serial == 0 ? rb_disk_remove(disk, &w->files_op, w->files_from)
                                 : rb_disk_rename(disk, &w->files_op, w->files_from, w->files_to);
    w->files_step = err == RB_OK ? FILES_MARK_NEWEST : FILES_IDLE;
}

void rb_wal_newest_complete(struct wal *w)
{
    const struct rb_disk_op *const op = &w->files_op;
    w->files_step = FILES_IDLE;
    if (op->err != RB_OK) {
        w->marker_serial = op->err == RB_ERR_MISSING ? 0 : w->marker_serial;
        w->marker_retry_ns = rb_wal_now(w) + w->options.retry_ns;
        return;
    }
    if (op->kind == RB_DISK_OPEN) {
        rb_disk_close(w->options.disk, op->file);
    }
    w->marker_serial = w->marking_serial;
}

bool rb_wal_newest_is_near(struct wal *w)
{
    const struct wal_file *const current = rb_wal_current(w);
    return current != NULL && current->serial > w->recorded_serial &&
           w->write_offset < current->size / 4 &&
           (w->last_records > w->recorded || (w->open != NULL && w->open->record_count > 0));
}
