/* files.c - the log's files: created, written, reused, set aside.
 *
 *   new.tmp, allocated, filled --renamed--> next --rotate--> current --> older
 *   older --no live records--> spare --renamed--> next
 *   older --damaged--> set aside, never used again
 *
 * 1. `next` is ready when it has its whole size, and its name and the marker (newest.c) are durable, so
 *    that a rotation writes nothing but batches.
 * 2. A file is reused when it has no live records, is not being read, and a durable batch says so
 *    (durable_oldest). Files are released in their order, so a record that ends another one
 *    outlives it.
 * 3. A damaged file is never written again. It is renamed to ".damaged" when the damage is found,
 *    and to ".aside" when it has no live records and the log's owner has confirmed the damage
 *    (handled). Until then each opening reports the damage again.
 * 4. Beside `next`, one spare is kept. Entries may not begin a new file without it, so that records
 *    that free space can be written on a full disk, even after a restart, which begins a file.
 * 5. After opening, the log creates no file before the first write, because reads of the owner come
 *    first. One that may shrink also waits while it has only a few states of one group, as an idle home.
 * 6. One operation about files is in flight at a time (files_op). A failure stops the log, except
 *    on a full disk, which is tried again after retry_ns; some file systems need room even for a
 *    new name. A log that repeats failed writes also repeats these operations, but for a sync.
 * 7. Files become free in bursts. A log that fills a file in less than BUSY_NS keeps more of them as
 *    spares, since it would have to write new ones full of zeroes a moment later. It removes those
 *    when it has not been that fast for BUSY_NS.
 * 8. With FILES_NEEDED files a log can go on by reusing them. It claims any further one (space.h),
 *    because the checkpoints that free its files need room, too; but not the one without which records
 *    that free space could not be written.
 * 9. A long record, or a change of size (sizes.c), gets a file that takes the place of `next`. Spares of
 *    the former size stay until there is a new one, so a disk without room refuses only such records,
 *    and the log goes on with the size that it has.
 * 10. After a rotation the marker (newest.c) is renamed first. So it does not wait for a new file to be
 *    filled, and the sync of that file's name covers it.
 * 11. A file of a new size becomes the current one at once. Releases up to 0.3.0 take a small unused
 *    file for a truncated one, unless it has the size of the newest used one or a lower serial.
 * 12. The first write of an allocated block also commits the file system's journal. So a new file is
 *    filled with zeroes, but only while batches are small and no writer is about to need it.
 */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "ringbus/check.h"
#include "base/number.h"
#include "storage/log/wal_inside.h"

#define BUSY_NS UINT64_C(1000000000)
#define FILL_BYTES (256u << 10) /* a commit may have to wait for one such write */
#define LARGE_BATCH_BYTES (64u << 10)

/* Never written; a constant would take room in the program's file. */
static _Alignas(RB_DISK_ALIGN) uint8_t fill_zeroes[FILL_BYTES];

void rb_wal_base_name(char out[RB_WAL_NAME_MAX], uint64_t serial, const char *suffix)
{
    snprintf(out, RB_WAL_NAME_MAX, "%016" PRIx64 "%s", serial, suffix);
}

void rb_wal_name(const struct wal *w, char out[NAME_BYTES], uint64_t serial, const char *suffix)
{
    snprintf(out, NAME_BYTES, "%s/%016" PRIx64 "%s", w->options.directory, serial, suffix);
}

void rb_wal_file_init(struct wal *w, uint16_t slot, uint64_t serial, uint64_t size,
                      struct rb_disk_file *handle)
{
    struct wal_file *file = &w->files[slot];
    *file =
        (struct wal_file){ .serial = serial, .size = size, .file = handle, .dirty_bytes = size };
    rb_list_init(&file->states);
    rb_list_init(&file->prefixes);
}

uint16_t rb_wal_slot_take(struct wal *w)
{
    for (uint16_t slot = 0; slot < w->slot_count; slot++) {
        if (w->files[slot].serial == 0) {
            return slot;
        }
    }
    return SLOT_NONE;
}

void rb_wal_slot_give(struct wal *w, uint16_t slot)
{
    struct wal_file *file = &w->files[slot];
    rb_assert(file->entry_count == 0 && file->read_count == 0);
    if (file->file != NULL) {
        rb_disk_close(w->options.disk, file->file);
    }
    *file = (struct wal_file){ 0 };
}

struct wal_file *rb_wal_current(struct wal *w)
{
    return w->order_count == 0 ? NULL : &w->files[w->order[w->order_count - 1]];
}

static bool lives(const struct wal_file *file)
{
    return (file->damaged && !file->handled) || file->entry_count > 0 ||
           !rb_list_empty(&file->states) || !rb_list_empty(&file->prefixes);
}

uint64_t rb_wal_oldest_serial(const struct wal *w)
{
    uint32_t at = 0;
    while (at + 1 < w->order_count && !lives(&w->files[w->order[at]])) {
        at++;
    }
    uint64_t serial = w->files[w->order[at]].serial;
    return serial < w->oldest_limit ? serial : w->oldest_limit;
}

void rb_wal_forget_damage(struct wal *w)
{
    for (uint32_t i = 0; i < w->order_count; i++) {
        struct wal_file *file = &w->files[w->order[i]];
        file->handled = file->damaged;
    }
    w->oldest_limit = UINT64_MAX;
    w->lost_handled = true;
}

void rb_wal_rotate(struct wal *w)
{
    struct wal_file *before = rb_wal_current(w);
    struct wal_file *file = &w->files[w->next];
    rb_assert(w->next_ready && w->open == NULL);
    file->prev_serial = before == NULL ? 0 : before->serial;
    file->prev_end = before == NULL ? 0 : w->write_offset;
    file->first = w->sequence;
    if (before != NULL && w->write_offset > before->dirty_bytes) {
        before->dirty_bytes = w->write_offset;
    }
    w->order[w->order_count++] = w->next;
    w->write_offset = 0;
    w->tail_closed = false;
    w->next = SLOT_NONE;
    w->next_ready = w->switches = false;
    rb_wal_sizes_rotated(w);
    uint64_t now_ns = rb_wal_now(w);
    w->busy_until_ns = now_ns < w->rotated_ns + BUSY_NS ? now_ns + BUSY_NS : 0;
    w->rotated_ns = now_ns;
}

/* Invariant 7. */
uint32_t rb_wal_spares_max(struct wal *w)
{
    if (w->space != NULL && w->space->tight) {
        return 1;
    }
    return rb_wal_now(w) < w->busy_until_ns ? SPARES_BUSY_MAX : w->sizes.spare_count;
}

/* ---- one operation at a time ---- */

void rb_wal_files_began(struct wal *w, enum rb_wal_files_step step, uint16_t slot, enum rb_err err)
{
    if (err == RB_OK) {
        w->files_step = step;
        w->files_slot = slot;
    }
}

static void rename_file(struct wal *w, enum rb_wal_files_step step, uint16_t slot, const char *from,
                        const char *to)
{
    uint64_t serial = w->files[slot].serial;
    rb_wal_name(w, w->files_from, serial, from);
    rb_wal_name(w, w->files_to, serial, to);
    rb_wal_files_began(w, step, slot,
                       rb_disk_rename(w->options.disk, &w->files_op, w->files_from, w->files_to));
}

static const char *suffix_of(const struct wal_file *file)
{
    return file->marked ? ".wal.damaged" : ".wal";
}

static void drop_first(struct wal *w)
{
    w->order_count--;
    memmove(w->order, w->order + 1, w->order_count * sizeof(w->order[0]));
}

void rb_wal_remove_file(struct wal *w, enum rb_wal_files_step step, uint16_t slot)
{
    rb_wal_name(w, w->files_from, w->files[slot].serial, ".wal");
    rb_wal_files_began(w, step, slot, rb_disk_remove(w->options.disk, &w->files_op, w->files_from));
    if (w->files_step ==
        step) { /* so that the removal frees its blocks, and not the shard's close */
        rb_disk_close(w->options.disk, w->files[slot].file);
        w->files[slot].file = NULL;
    }
}

/* Turns the oldest files without live records into spares, as far as invariant 2 allows. */
static void reuse_oldest(struct wal *w)
{
    /* A file that is being removed stays the first until that is done, and must not become a spare. */
    while (w->order_count > 1 && w->files_step != FILES_REMOVE) {
        uint16_t slot = w->order[0];
        struct wal_file *file = &w->files[slot];
        if (lives(file) || file->read_count > 0 || file->serial >= w->durable_oldest) {
            return;
        }
        const bool usable = file->size == w->sizes.file_bytes ||
                            (w->spare_count == 0 && rb_wal_may_spare(w, file->size));
        if (file->damaged || !usable || w->spare_count >= rb_wal_spares_max(w)) {
            if (w->files_step != FILES_IDLE) {
                return;
            }
            if (file->damaged) {
                rename_file(w, FILES_SET_ASIDE, slot, suffix_of(file), ".wal.aside");
            } else {
                rb_wal_remove_file(w, FILES_REMOVE, slot);
            }
            return;
        }
        drop_first(w);
        w->spares[w->spare_count++] = slot;
        w->full = w->limited = false;
        w->stats.recycled++;
    }
}

static void mark_damaged(struct wal *w)
{
    for (uint32_t i = 0; i < w->order_count && w->files_step == FILES_IDLE; i++) {
        struct wal_file *file = &w->files[w->order[i]];
        if (file->damaged && !file->marked) {
            rename_file(w, FILES_MARK_DAMAGED, w->order[i], ".wal", ".wal.damaged");
            return;
        }
    }
}

static void set_lost_aside(struct wal *w)
{
    rb_wal_name(w, w->files_from, w->lost[w->lost_count - 1], ".wal.damaged");
    rb_wal_name(w, w->files_to, w->lost[w->lost_count - 1], ".wal.aside");
    rb_wal_files_began(w, FILES_SET_LOST_ASIDE, SLOT_NONE,
                       rb_disk_rename(w->options.disk, &w->files_op, w->files_from, w->files_to));
}

void rb_wal_refuse_space(struct wal *w)
{
    w->full = true;
    w->retry_due_ns = rb_wal_now(w) + w->options.retry_ns;
}

/* Repeats an operation that had no room, or failed; files_op still has its kind and names. */
static void start_again(struct wal *w)
{
    uint64_t now = rb_wal_now(w);
    if (w->files_again_ns != 0 && now >= w->files_again_ns) {
        struct rb_disk *disk = w->options.disk;
        bool started = disk->ops->start(disk, &w->files_op) == RB_OK;
        w->files_again_ns = started ? 0 : now + w->options.retry_ns;
    }
}

void rb_wal_end_refusal(struct wal *w)
{
    if (w->refused && w->next_ready && w->spare_count > 0 && w->stuck_count == 0 &&
        w->long_bytes == 0) {
        w->refused = false;
        w->tell_room = true;
    }
}

void rb_wal_files_step(struct wal *w)
{
    if (w->stopped || (w->close_wanted && w->phase == WAL_OPEN)) {
        return;
    }
    if (w->long_retry_ns != 0 && rb_wal_now(w) >= w->long_retry_ns) {
        w->long_bytes = w->long_retry_ns = 0; /* its writer asks again */
    }
    start_again(w);
    rb_wal_newest_step(w);
    reuse_oldest(w);
    if (w->files_step == FILES_IDLE) {
        mark_damaged(w);
    }
    if (w->files_step == FILES_IDLE && w->lost_handled && w->lost_count > 0) {
        set_lost_aside(w);
    }
    if (w->files_step == FILES_IDLE && w->zeroes != NULL) {
        rb_wal_wipe_step(w);
        rb_wal_newest_step(w);
    }
    if (rb_wal_newest_blocks(w)) {
        return;
    }
    rb_wal_supply_step(w);
    rb_wal_end_refusal(w);
}

/* Invariant 12: goes on with the zeroes behind `offset`, or names the file. */
static void fill_file(struct wal *w, uint64_t offset)
{
    const struct wal_sizes *const s = &w->sizes;
    const bool pays = s->span_bytes <= s->span_batches * LARGE_BATCH_BYTES;
    if (offset < w->making_bytes && w->files_op.err == RB_OK && pays && rb_wal_has_leeway(w)) {
        rb_wal_files_began(w, FILES_FILL, w->files_slot,
                           rb_disk_write(w->options.disk, &w->files_op,
                                         w->files[w->files_slot].file, offset, fill_zeroes,
                                         (uint32_t)rb_min(w->making_bytes - offset, FILL_BYTES)));
        return;
    }
    w->files[w->files_slot].size = w->making_bytes;
    w->stats.created++;
    w->full = false;
    rb_wal_name(w, w->files_to, w->next_serial, ".wal");
    rb_wal_files_began(w, FILES_NAME_NEW, w->files_slot,
                       rb_disk_rename(w->options.disk, &w->files_op, w->files_from, w->files_to));
}

void rb_wal_spare_next(struct wal *w)
{
    w->spares[w->spare_count++] = w->next;
    w->next = SLOT_NONE;
    w->next_ready = w->switches = false;
}

/* The file of files_op has got the next serial as its name. */
static void take_serial(struct wal *w)
{
    struct wal_file *const file = &w->files[w->files_slot];
    const struct wal_file before = *file;
    rb_wal_file_init(w, w->files_slot, w->next_serial++, before.size, before.file);
    file->dirty_bytes = before.dirty_bytes;
    file->stale = before.stale;
}

static void sync_name(struct wal *w)
{
    if (w->next != SLOT_NONE) {
        rb_wal_spare_next(w);
    }
    w->long_bytes = w->files[w->files_slot].size >= w->long_bytes ? 0 : w->long_bytes;
    w->next = w->files_slot;
    take_serial(w);
    rb_wal_files_began(w, FILES_SYNC_NAME, w->next,
                       rb_disk_sync_directory(w->options.disk, &w->files_op, w->options.directory));
}

/* Invariants 9 and 11; `next` is the file that was made. */
static void take_size(struct wal *w)
{
    struct wal_sizes *const s = &w->sizes;
    s->file_bytes = rb_min(w->making_bytes, w->options.file_bytes);
    w->switches = w->making_bytes == s->file_bytes && wal_is_elastic(w);
    const bool grows_on = s->wanted_bytes > s->file_bytes && w->making == MAKING_LONG;
    s->wanted_bytes = grows_on ? s->wanted_bytes : 0;
}

static void add_spare(struct wal *w)
{
    take_serial(w);
    w->spares[w->spare_count++] = w->files_slot;
}

/* Overwrites `next` while it is stale. True: it is ready. */
static bool make_ready(struct wal *w, enum rb_wal_files_step ended)
{
    struct wal_file *const file = &w->files[w->next];
    file->dirty_bytes = ended == FILES_ZERO ? w->files_op.offset : file->dirty_bytes;
    const enum rb_err err = rb_wal_wipe_file(w, file);
    rb_wal_files_began(w, FILES_ZERO, w->next, err);
    w->next_ready = err == RB_ERR_MISSING;
    return w->next_ready;
}

/* Removes a new file that could not be filled. */
static void drop_failed(struct wal *w)
{
    rb_disk_close(w->options.disk, w->files[w->files_slot].file);
    w->files[w->files_slot] = (struct wal_file){ 0 };
    rb_wal_give_up_making(w);
    rb_wal_files_began(w, FILES_DROP_FAILED, w->files_slot,
                       rb_disk_remove(w->options.disk, &w->files_op, w->files_from));
}

static bool is_space(enum rb_err err)
{
    return err == RB_ERR_SPACE || err == RB_ERR_LIMIT || err == RB_ERR_MEMORY;
}

/* A name that is missing was changed by an attempt that seemed to fail. A second sync may succeed
 * although the first one has lost changes. */
static bool is_repeated(const struct wal *w, enum rb_err err)
{
    return w->repeats && err != RB_OK && !is_space(err) && err != RB_ERR_MISSING &&
           w->files_op.kind != RB_DISK_SYNC_DIRECTORY;
}

/* A marker that cannot change counts as a file that cannot be made. */
static void sync_marker(struct wal *w, enum rb_err err)
{
    const bool repeated = is_repeated(w, err);
    w->files_failure = repeated ? err : RB_OK;
    if (err == RB_OK) {
        rb_wal_files_began(
            w, FILES_SYNC_MARKER, w->next,
            rb_disk_sync_directory(w->options.disk, &w->files_op, w->options.directory));
        if (w->files_step == FILES_IDLE) {
            rb_wal_stop(w, RB_ERR_FULL);
        }
    } else if (repeated || is_space(err)) {
        rb_wal_refuse_space(w);
    } else if (err != RB_ERR_MISSING || w->files_op.kind == RB_DISK_OPEN) {
        rb_wal_stop(w, err);
    }
}

/* Continues after the step that has completed. */
void rb_wal_files_complete(struct wal *w)
{
    enum rb_wal_files_step step = w->files_step;
    /* zeroes that were not written leave zeroes */
    enum rb_err err = step == FILES_FILL ? RB_OK : w->files_op.err;
    if (step == FILES_MARK_NEWEST || step == FILES_BIND_MARKER) {
        rb_wal_newest_complete(w);
        w->files_step = FILES_IDLE;
        if (step == FILES_BIND_MARKER) {
            sync_marker(w, err);
        }
        return;
    }
    bool repeated = is_repeated(w, err);
    if (repeated || step != FILES_DROP_FAILED) {
        w->files_failure = repeated ? err : RB_OK;
    }
    if (repeated && step != FILES_ALLOCATE) {
        w->files_again_ns = rb_wal_now(w) + w->options.retry_ns;
        return;
    }
    if (err == RB_ERR_SPACE && step != FILES_CREATE && step != FILES_ALLOCATE) {
        rb_wal_refuse_space(w);
        w->files_again_ns = w->retry_due_ns;
        return;
    }
    w->files_step = FILES_IDLE;
    if (err != RB_OK && step == FILES_CREATE && is_space(err)) {
        rb_wal_give_up_making(w);
        return;
    }
    if (step == FILES_CREATE && err == RB_OK) {
        rb_wal_file_init(w, w->files_slot, UINT64_MAX, 0, w->files_op.file);
        rb_wal_files_began(
            w, FILES_ALLOCATE, w->files_slot,
            rb_disk_preallocate(w->options.disk, &w->files_op, w->files_op.file, w->making_bytes));
    } else if (step == FILES_ALLOCATE && (repeated || is_space(err))) {
        drop_failed(w);
    } else if (err != RB_OK) {
        rb_wal_stop(w, err);
        return;
    } else if (step == FILES_ALLOCATE || step == FILES_FILL) {
        fill_file(w, step == FILES_FILL ? w->files_op.offset + w->files_op.len : 0);
    } else if (step == FILES_NAME_NEW && w->making == MAKING_SPARE) {
        add_spare(w);
        return;
    } else if (step == FILES_NAME_NEW || step == FILES_RENAME_SPARE) {
        sync_name(w);
        if (step == FILES_NAME_NEW && w->making != MAKING_NEXT) {
            take_size(w);
        }
    } else if (step == FILES_SYNC_NAME) {
        rb_wal_newest_step(w);
        return;
    } else if (step == FILES_SYNC_MARKER || step == FILES_ZERO) {
        w->marker_durable = true;
        w->full = false;
        if (w->next == SLOT_NONE || make_ready(w, step)) {
            return;
        }
    } else if (step == FILES_SYNC_WIPED) {
        rb_wal_wipe_synced(w);
        return;
    } else if (step == FILES_REMOVE || step == FILES_SET_ASIDE) {
        rb_assert(w->order[0] == w->files_slot);
        drop_first(w);
        rb_wal_slot_give(w, w->files_slot);
        return;
    } else if (step == FILES_REMOVE_SPARE) {
        rb_wal_slot_give(w, w->files_slot);
        return;
    } else if (step == FILES_SET_LOST_ASIDE) {
        w->lost_count--;
        return;
    } else if (step == FILES_MARK_DAMAGED) {
        w->files[w->files_slot].marked = true;
        return;
    } else {
        return; /* FILES_DROP_FAILED */
    }
    if (w->files_step == FILES_IDLE) {
        rb_wal_stop(w, RB_ERR_FULL); /* the disk was given fewer operations than its users start */
    }
}

void rb_wal_files_close(struct wal *w)
{
    for (uint16_t slot = 0; slot < w->slot_count; slot++) {
        if (w->files[slot].file != NULL) {
            rb_disk_close(w->options.disk, w->files[slot].file);
            w->files[slot].file = NULL;
        }
    }
}
