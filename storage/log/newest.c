/* newest.c - the marker: an empty file whose name has the serials of the newest files. Headers name
 * only the file before theirs, so nothing else shows that the end of the log is missing.
 *
 *   `next` has a durable name --> marker renamed --> directory synced --> `next` is ready
 *
 * 1. A file gets no batch before a durable marker names it, as `next`. It stays there, then as
 *    `current`, until all its batches are durable and the following file is prepared.
 * 2. Those two may be without records, so an opening or a wipe may reuse them. The marker stops naming
 *    them first. A release that does not know the marker reuses them too, and then writes a later file:
 *    so they count only while no later file has a batch.
 * 3. `recorded` is the newest file with durable records. No write waits for it, so it may be behind, but
 *    never ahead. No opening takes such a file out of the chain. So the chain has it, or begins after it,
 *    whichever release has written the log since.
 * 4. While a file is missing, `recorded` names it and no later file is reused, until the owner has
 *    handled the damage. So each opening finds the same.
 * 5. Batches say that the log has a marker, and no release removes it. So its loss is noticed, too.
 * 6. A failure that leaves only `recorded` behind neither stops the log nor holds up other operations.
 */
#include <inttypes.h>
#include <stdio.h>

#include "storage/log/wal_inside.h"

static void name_marker(const struct wal *w, char out[NAME_BYTES], struct wal_marker marker)
{
    snprintf(out, NAME_BYTES,
             marker.current == 0 && marker.next == 0 ? "%s/" NEWEST_PREFIX "%016" PRIx64
                                                     : "%s/" NEWEST_PREFIX "%016" PRIx64
                                                       "-%016" PRIx64 "-%016" PRIx64,
             w->options.directory, marker.recorded, marker.current, marker.next);
}

static uint64_t current_serial(const struct wal *w)
{
    return w->order_count == 0 ? 0 : w->files[w->order[w->order_count - 1]].serial;
}

static uint64_t next_serial(const struct wal *w)
{
    return w->next == SLOT_NONE ? 0 : w->files[w->next].serial;
}

/* Invariant 1: the file before the current one has batches in flight. */
static bool is_rotating(const struct wal *w)
{
    return w->flying_count > 0 &&
           w->files[w->flying[w->flying_head]->slot].serial != current_serial(w);
}

bool rb_wal_newest_blocks(const struct wal *w)
{
    return w->next != SLOT_NONE
               ? w->marker.next != next_serial(w) && !is_rotating(w)
               : w->marker.next > current_serial(w) || w->marker.current > current_serial(w);
}

static struct wal_marker wanted_marker(const struct wal *w, bool binds)
{
    struct wal_marker marker = w->marker;
    marker.recorded = w->oldest_limit != UINT64_MAX ? w->missed_serial : w->recorded_serial;
    if (w->phase == WAL_CLOSING) {
        marker.current = marker.recorded == w->recorded_serial ? 0 : w->recorded_serial;
        marker.next = 0;
    } else if (binds) {
        marker.current = current_serial(w);
        marker.next = next_serial(w);
    }
    return marker;
}

void rb_wal_newest_step(struct wal *w)
{
    if (w->files_step != FILES_IDLE || w->phase == WAL_FAILED || w->stopped) {
        return;
    }
    const bool binds = w->phase != WAL_CLOSING && rb_wal_newest_blocks(w);
    const struct wal_marker marker = wanted_marker(w, binds);
    const bool differs = marker.recorded != w->marker.recorded ||
                         marker.current != w->marker.current || marker.next != w->marker.next;
    if (!differs || (w->phase == WAL_OPENING && !binds) ||
        ((!binds || w->full) && rb_wal_now(w) < w->marker_retry_ns)) {
        return;
    }
    struct rb_disk *const disk = w->options.disk;
    w->marking = marker;
    name_marker(w, w->files_from, w->marker);
    name_marker(w, w->files_to, marker);
    const enum rb_err err = w->has_marker
                                ? rb_disk_rename(disk, &w->files_op, w->files_from, w->files_to)
                                : rb_disk_open(disk, &w->files_op, w->files_to, RB_DISK_CREATE);
    w->files_step = err != RB_OK ? FILES_IDLE : binds ? FILES_BIND_MARKER : FILES_MARK_NEWEST;
}

void rb_wal_newest_complete(struct wal *w)
{
    const struct rb_disk_op *const op = &w->files_op;
    if (op->err == RB_ERR_MISSING && w->has_marker) {
        w->has_marker = false;
        w->marker = (struct wal_marker){ 0 };
    } else if (op->err != RB_OK) {
        w->marker_retry_ns = rb_wal_now(w) + w->options.retry_ns;
    } else {
        if (op->kind == RB_DISK_OPEN) {
            rb_disk_close(w->options.disk, op->file);
        }
        w->has_marker = true;
        w->marker = w->marking;
    }
}

bool rb_wal_newest_is_near(struct wal *w)
{
    const struct wal_file *const current = rb_wal_current(w);
    return current != NULL && current->serial > w->recorded_serial &&
           w->write_offset < current->size / 4 &&
           (w->last_records > w->recorded || (w->open != NULL && w->open->record_count > 0));
}
