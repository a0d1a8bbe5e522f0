/* supply.c - decides which file the log makes, reuses or removes next, so that one is ready and one is
 * spare. files.c carries that out, and has the invariants that are cited here. */
#include <stdio.h>
#include <string.h>

#include "base/number.h"
#include "storage/log/wal_inside.h"

#define FILES_NEEDED 3u  /* the current one, the next, and a spare */
#define GROWTH_PARTS 16u /* files grow only where so many more of them would fit */

bool rb_wal_spare_fits(const struct wal *w, uint16_t slot)
{
    const uint64_t size = w->files[slot].size;
    return size == w->sizes.file_bytes || size > w->options.file_bytes;
}

/* The position of the last spare that fits, or of the last that does not; spare_count: none. */
static uint32_t find_spare(const struct wal *w, bool fits)
{
    for (uint32_t at = w->spare_count; at-- > 0;) {
        if (rb_wal_spare_fits(w, w->spares[at]) == fits) {
            return at;
        }
    }
    return w->spare_count;
}

/* The spare at this position is gone if an operation on it has begun. */
static void take_spare(struct wal *w, uint32_t at)
{
    if (w->files_step != FILES_IDLE) {
        w->spare_count--;
        memmove(w->spares + at, w->spares + at + 1, (w->spare_count - at) * sizeof(w->spares[0]));
    }
}

/* Invariant 9. False: there is no spare of another size. */
static bool return_to_spare_size(struct wal *w)
{
    if (w->spare_count == 0 || find_spare(w, true) < w->spare_count) {
        return false;
    }
    w->sizes.file_bytes = w->files[w->spares[w->spare_count - 1]].size;
    rb_wal_sizes_refused(w);
    return true;
}

void rb_wal_give_up_making(struct wal *w)
{
    if (w->making == MAKING_RESIZED) {
        rb_wal_sizes_refused(w);
    } else if (w->making == MAKING_LONG) {
        w->long_retry_ns = rb_wal_now(w) + w->options.retry_ns;
    } else if (!return_to_spare_size(w)) {
        rb_wal_refuse_space(w);
    }
}

static void create_file(struct wal *w, enum wal_making making, uint64_t bytes)
{
    w->making = making;
    w->making_bytes = bytes;
    snprintf(w->files_from, sizeof(w->files_from), "%s/new.tmp", w->options.directory);
    rb_wal_files_began(w, FILES_CREATE, rb_wal_slot_take(w),
                       rb_disk_open(w->options.disk, &w->files_op, w->files_from,
                                    RB_DISK_CREATE | RB_DISK_DURABLE));
}

static bool may_replace_next(struct wal *w)
{
    return w->order_count + 2 <= w->options.files_max && rb_wal_slot_take(w) != SLOT_NONE;
}

/* Invariant 9. */
static bool claim_long_file(struct wal *w)
{
    if (rb_space_claim(w->space, w->long_bytes, w->sizes.file_bytes)) {
        return true;
    }
    w->long_bytes = rb_max(w->long_least_bytes, w->sizes.file_bytes);
    return rb_space_claim(w->space, w->long_bytes, w->sizes.file_bytes);
}

static void make_long_file(struct wal *w)
{
    if (may_replace_next(w) && claim_long_file(w)) {
        create_file(w, MAKING_LONG, w->long_bytes);
    } else {
        w->long_retry_ns = rb_wal_now(w) + w->options.retry_ns;
        w->wants_turn = true;
    }
}

/* The wanted size, as far as the owner lets files grow for now. */
static uint64_t allowed_size(const struct wal *w)
{
    const uint64_t bytes_max = w->space == NULL ? 0 : w->space->log_file_bytes_max;
    return bytes_max == 0 ? w->sizes.wanted_bytes
                          : rb_min(w->sizes.wanted_bytes,
                                   rb_max(rb_wal_size_for(w, bytes_max), w->sizes.file_bytes));
}

/* Smaller files free space, so they need no claim. */
static void make_resized_file(struct wal *w)
{
    const uint64_t present_bytes = w->sizes.file_bytes;
    uint64_t bytes = may_replace_next(w) ? allowed_size(w) : present_bytes;
    while (bytes > present_bytes && !rb_space_claim(w->space, bytes, GROWTH_PARTS * bytes)) {
        const uint64_t half_bytes = rb_wal_size_for(w, bytes / 2);
        bytes = half_bytes < bytes ? rb_max(half_bytes, present_bytes) : present_bytes;
    }
    if (bytes == present_bytes) {
        rb_wal_sizes_refused(w);
    } else {
        create_file(w, MAKING_RESIZED, bytes);
    }
}

static void replace_next(struct wal *w)
{
    if (w->full || w->limited || w->phase != WAL_OPEN) {
        return;
    }
    if (w->long_bytes != 0 && w->long_retry_ns == 0) {
        if (w->next != SLOT_NONE && w->spare_count > 0) { /* the reserve comes first */
            make_long_file(w);
        }
    } else if (w->sizes.wanted_bytes != 0 && !w->sizes.refused &&
               allowed_size(w) != w->sizes.file_bytes) {
        make_resized_file(w);
    }
}

/* Invariant 5. */
static bool is_asked_for_files(const struct wal *w)
{
    return w->phase != WAL_OPEN || w->refused || w->zeroes != NULL;
}

static bool is_idle(struct wal *w)
{
    return wal_is_elastic(w) && !is_asked_for_files(w) && w->groups.count <= 1 &&
           w->stats.entry_count == 0 && !rb_wal_is_cramped(w);
}

static bool needs_no_file(struct wal *w)
{
    return w->spare_count == 0 &&
           (is_idle(w) || (!is_asked_for_files(w) && w->last_records == 0 && w->open == NULL));
}

/* Invariant 8. A file that replaces a larger spare frees space. */
static bool may_take_space(struct wal *w, uint32_t count)
{
    const uint64_t bytes = w->sizes.file_bytes;
    return count < FILES_NEEDED || rb_wal_is_cramped(w) ||
           (w->spare_count > 0 && w->files[w->spares[0]].size > bytes) ||
           rb_space_claim(w->space, bytes, bytes);
}

/* Creates files until one is ready and one is spare, which is the reserve that entries may not use
 * up. True: the log has returned to the size of its spares; call again. */
static bool make_files(struct wal *w)
{
    const uint32_t at = find_spare(w, true);
    const bool complete = w->next != SLOT_NONE && at < w->spare_count;
    if (complete) {
        w->full = w->limited = false;
    } else if (!w->full && rb_wal_newest_is_near(w)) {
        return false; /* invariant 10 */
    }
    replace_next(w);
    if (complete || w->files_step != FILES_IDLE) {
        return false;
    }
    if (at < w->spare_count && is_idle(w)) {
        w->full = w->limited = false;
        return false;
    }
    if (at < w->spare_count) {
        rb_wal_name(w, w->files_from, w->files[w->spares[at]].serial, ".wal");
        rb_wal_name(w, w->files_to, w->next_serial, ".wal");
        rb_wal_files_began(
            w, FILES_RENAME_SPARE, w->spares[at],
            rb_disk_rename(w->options.disk, &w->files_op, w->files_from, w->files_to));
        take_spare(w, at);
        return false;
    }
    if (needs_no_file(w)) {
        w->full = false; /* the disk is not tried */
        return false;
    }
    uint32_t count = w->order_count + (w->next != SLOT_NONE);
    w->limited = count + 1 > w->options.files_max;
    if ((w->limited || w->full) && return_to_spare_size(w)) {
        return true;
    }
    /* Records that free space must always find room, so entries never begin a file beyond the limit
     * (invariant 4). */
    const struct wal_file *last = rb_wal_current(w);
    /* otherwise the last file continues */
    bool beyond = w->next == SLOT_NONE && (w->phase == WAL_OPEN || (last != NULL && last->damaged));
    uint32_t most = w->options.files_max + (beyond ? FILES_BEYOND : 0);
    if (count + 1 > most || rb_wal_slot_take(w) == SLOT_NONE) {
        w->full = false; /* the disk is not tried */
        return false;
    }
    if (w->full && rb_wal_now(w) < w->retry_due_ns) {
        return false;
    }
    if (!may_take_space(w, count)) {
        if (return_to_spare_size(w)) {
            return true;
        }
        rb_wal_refuse_space(w);
        return false;
    }
    w->retry_due_ns = rb_wal_now(w) + w->options.retry_ns;
    create_file(w, w->next == SLOT_NONE ? MAKING_NEXT : MAKING_SPARE, w->sizes.file_bytes);
    return false;
}

/* Removes a spare of a former size once there is a new one, or one that is too many. */
static void remove_spare(struct wal *w)
{
    uint32_t at = find_spare(w, false);
    const bool replaced = at < w->spare_count && find_spare(w, true) < w->spare_count;
    if (replaced || (w->spare_count > 1 && w->spare_count > rb_wal_spares_max(w))) {
        at = replaced ? at : w->spare_count - 1;
        rb_wal_remove_file(w, FILES_REMOVE_SPARE, w->spares[at]);
        take_spare(w, at);
    }
}

void rb_wal_supply_step(struct wal *w)
{
    if (w->files_step == FILES_IDLE && w->spare_count > SPARES_BUSY_MAX) {
        remove_spare(w); /* a new file may add one */
    }
    while (w->files_step == FILES_IDLE && w->spare_count <= SPARES_BUSY_MAX && make_files(w)) {
    }
    if (w->files_step == FILES_IDLE) {
        remove_spare(w);
    }
}
