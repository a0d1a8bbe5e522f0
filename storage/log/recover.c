/* recover.c - opens the log: finds its files, reads them once in order, truncates the torn tail,
 * reports damage.
 *
 *   list -> open each -> probe headers, newest first -> chain -> scan, oldest first
 *     -> sync -> marker -> names -> new file -> open
 *
 * 1. A batch is *accepted* if its header and all its records are valid and it has the expected
 *    sequence. Accepted batches are applied in order, whole.
 * 2. `durable` is the highest durable mark of any header in the newest file. A missing or
 *    incomplete batch above it is torn: no caller was told that it is durable, so the log is
 *    truncated there. One below it is damaged.
 * 3. Valid records inside damage are applied: each has its own checksum over place and content.
 *    What else was lost is unknown, so every group is in doubt until its next record shows that
 *    none of its own is missing (chain).
 * 4. Bytes after the end that the next file names, and batches whose sequence does not fit the
 *    chain, remain from the torn tail of an earlier epoch.
 * 5. Before the log is open all accepted bytes are made durable, since they may have been read from
 *    a cache, and a new file begins: nothing is written after a truncated tail (except on a full
 *    disk, see step_clear_tail).
 * 6. One disk operation at a time, and in the scan one more that reads ahead (recover_window.c).
 *    step() runs until it has to wait; the scan and the opening end when no operation is in flight.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "base/ascii.h"
#include "base/number.h"
#include "storage/log/recover_inside.h"

#define LIST_BYTES_FIRST 1024u
#define LIST_BYTES (256u << 10)

void rb_recover_fail(struct wal *w, enum rb_err err)
{
    w->recover->step = DONE;
    w->recover->err = err;
}

/* ---- names ---- */

/* Reads the serial "0123456789abcdef" and the suffix; false: not a file of the log. */
static bool parse_name(const char *name, uint64_t *ret_serial, const char **ret_suffix)
{
    if (!rb_hex_u64(name, ret_serial)) {
        return false;
    }
    *ret_suffix = name + 16;
    return *ret_serial < UINT64_MAX / 2;
}

static void count_serial(struct wal *w, uint64_t serial)
{
    serial %= SERIAL_UNKNOWN;
    w->next_serial = serial >= w->next_serial ? serial + 1 : w->next_serial;
}

static uint64_t highest_of(struct wal_marker marker)
{
    const uint64_t named = marker.next > marker.current ? marker.next : marker.current;
    return marker.recorded > named ? marker.recorded : named;
}

/* `text` follows the prefix. Of several markers the highest counts. */
static void note_marker(struct wal *w, const char *text)
{
    struct wal_marker marker = { 0 };
    bool good = parse_name(text, &marker.recorded, &text);
    if (good && *text == '-') {
        good = parse_name(text + 1, &marker.current, &text) && *text == '-' &&
               parse_name(text + 1, &marker.next, &text) && (marker.current | marker.next) != 0;
    }
    if (good && *text == '\0' && highest_of(marker) >= highest_of(w->marker)) {
        w->marker = marker;
        w->has_marker = w->marker_durable = true; /* SYNC_NAMES comes before any batch */
        count_serial(w, marker.recorded);
        count_serial(w, marker.current);
        count_serial(w, marker.next);
    }
}

/* The next name to open; false after the last. Other files are left alone. */
static bool next_name(struct wal *w, struct found *ret_found)
{
    struct wal_recover *r = w->recover;
    while (r->names_at < r->names_bytes) {
        const char *name = r->names + r->names_at;
        const char *suffix;
        uint64_t serial;
        r->names_at += strlen(name) + 1;
        if (strncmp(name, NEWEST_PREFIX, strlen(NEWEST_PREFIX)) == 0) {
            note_marker(w, name + strlen(NEWEST_PREFIX));
        }
        if (!parse_name(name, &serial, &suffix) || serial == 0 || serial >= SERIAL_UNKNOWN) {
            continue;
        }
        count_serial(w, serial);
        bool marked = strcmp(suffix, ".wal.damaged") == 0;
        if (marked || strcmp(suffix, ".wal") == 0) {
            *ret_found = (struct found){ .serial = serial, .marked = marked, .damaged = marked };
            snprintf(r->name, sizeof(r->name), "%s/%s", w->options.directory, name);
            return true;
        }
    }
    return false;
}

static const char *parent_of(struct wal *w)
{
    struct wal_recover *r = w->recover;
    snprintf(r->name, sizeof(r->name), "%s", w->options.directory);
    char *slash = strrchr(r->name, '/');
    if (slash == NULL) {
        return ".";
    }
    *slash = '\0';
    return r->name;
}

static void go(struct wal_recover *r, enum recover_step step)
{
    r->step = step;
    r->started = false;
    r->at = 0;
}

static void begin_scan(struct wal *w)
{
    struct wal_recover *r = w->recover;
    rb_recover_build_chain(r);
    enum rb_err err = rb_recover_take_slots(w);
    if (err != RB_OK) {
        rb_recover_fail(w, err);
        return;
    }
    go(r, SCAN);
    r->offset = 0;
    w->stats.log_bytes = w->stats.scanned_bytes;
    for (uint32_t i = 0; i < r->chain_count; i++) {
        w->stats.log_bytes += chain_file(r, i)->end;
    }
    if (r->chain_count == 0) {
        r->cut = true;
        r->expect = 1;
        return;
    }
    r->expect = chain_file(r, 0)->header.file_first;
}

/* ---- after the scan ---- */

static uint64_t accepted_oldest(struct wal_recover *r)
{
    uint64_t oldest = 1;
    for (uint32_t i = 0; i < r->chain_count; i++) {
        if (chain_file(r, i)->oldest > oldest) {
            oldest = chain_file(r, i)->oldest;
        }
    }
    return oldest;
}

/* Drops the results of the scan. */
static void forget_scan(struct wal *w)
{
    struct wal_recover *r = w->recover;
    rb_wal_index_deinit(w);
    rb_wal_index_init(w);
    for (uint32_t i = 0; i < r->chain_count; i++) {
        struct found *f = chain_file(r, i);
        w->files[f->slot] = (struct wal_file){ 0 };
        f->slot = SLOT_NONE;
        f->use = FOUND_UNKNOWN;
        f->damaged = f->marked;
        f->last_sequence = f->record_count = f->oldest = 0;
    }
    w->order_count = 0;
    w->damage_count = 0;
    w->index_bytes = 0;
    w->stats = (struct rb_wal_stats){ .scanned_bytes = w->stats.scanned_bytes };
    r->chain_count = r->chain_at = 0;
    r->last_records = 0;
    r->cut = r->in_gap = r->closing = false;
}

/* Handles a scan that began too early: an accepted batch says that a missing file was reused, so
 * older files no longer belong to the log. True: the scan starts again after it. */
static bool scan_again(struct wal *w)
{
    struct wal_recover *r = w->recover;
    uint64_t oldest = accepted_oldest(r);
    if (oldest <= r->oldest) {
        return false;
    }
    for (uint32_t i = 1; i < r->chain_count; i++) {
        uint64_t gone = chain_file(r, i)->missing_before;
        if (gone != 0 && gone < oldest) {
            r->oldest = oldest;
            forget_scan(w);
            begin_scan(w);
            return true;
        }
    }
    return false;
}

/* True if the last file is not needed: it has no records, and does not release older files. */
static bool not_needed(const struct found *prev, const struct found *last)
{
    return last->record_count == 0 && !last->damaged && last->missing_before == 0 &&
           (last->oldest == 0 || last->oldest == prev->oldest);
}

/* Frees files of the chain after the truncated end, which have no acknowledged records, or else a last
 * one without records. Not the one before that: if a crash left only its successor, that would miss it. */
static void end_chain(struct wal *w)
{
    struct wal_recover *r = w->recover;
    uint32_t keep = r->chain_count == 0 ? 0 : r->chain_at + 1;
    w->write_offset = r->offset;
    if (keep > 1 && keep == r->chain_count &&
        not_needed(chain_file(r, keep - 2), chain_file(r, keep - 1))) {
        struct found *f = chain_file(r, keep - 1);
        r->expect = f->header.file_first;
        keep--;
        w->write_offset = chain_file(r, keep - 1)->end;
    }
    for (uint32_t i = keep; i < r->chain_count; i++) {
        struct found *f = chain_file(r, i);
        f->use = FOUND_FREE;
        w->files[f->slot].file = NULL; /* the file stays open for its next use */
        w->files[f->slot] = (struct wal_file){ 0 };
    }
    r->chain_count = keep;
    w->order_count = keep;
    w->tail_closed = true;
}

static void name_missing(struct wal *w, uint64_t serial)
{
    struct found gone = { .serial = serial, .slot = SLOT_NONE };
    struct found *destroyed = rb_recover_find_serial(w->recover, serial);
    if (serial < w->oldest_limit) {
        w->oldest_limit = serial;
    }
    if (destroyed != NULL && (destroyed->use == FOUND_UNKNOWN || destroyed->use == FOUND_FREE)) {
        destroyed->use = FOUND_DESTROYED;
    }
    rb_recover_name_damage(w, &gone, 0, 0, 0, 0);
}

/* True if the chain ends before the file, or goes past it (newest.c, invariant 3). */
static bool leaves_out(struct wal_recover *r, uint64_t serial)
{
    for (uint32_t i = 0; i < r->chain_count; i++) {
        const struct found *f = chain_file(r, i);
        if (f->serial >= serial) {
            return f->serial > serial && f->header.prev_serial < serial;
        }
    }
    return true;
}

/* Invariant 2 of newest.c. */
static bool is_gone(struct wal_recover *r, uint64_t serial)
{
    return serial > (r->newest == SLOT_COUNT ? 0 : r->found[r->newest].serial) &&
           rb_recover_find_serial(r, serial) == NULL;
}

/* The first file that the marker misses; 0: none. */
static uint64_t missed_by_marker(const struct wal *w)
{
    struct wal_recover *const r = w->recover;
    const struct wal_marker marker = w->marker;
    if (!w->has_marker) {
        return r->had_marker ? SERIAL_UNKNOWN + w->next_serial : 0;
    }
    return marker.recorded != 0 && leaves_out(r, marker.recorded) ? marker.recorded
           : is_gone(r, marker.current)                           ? marker.current
           : is_gone(r, marker.next)                              ? marker.next
                                                                  : 0;
}

/* Reports needed files that are missing, or have no batch at all. */
static void report_missing(struct wal *w)
{
    struct wal_recover *r = w->recover;
    for (uint32_t i = 0; i < r->chain_count; i++) {
        const uint64_t serial = chain_file(r, i)->missing_before;
        if (serial >= accepted_oldest(r)) {
            name_missing(w, serial);
        }
    }
    const uint64_t missed = missed_by_marker(w);
    w->missed_serial = missed != 0 ? missed : w->marker.recorded;
    if (missed != 0) {
        name_missing(w, missed);
    }
}

/* True if a file outside the chain has, or had, unknown records. Files get their names when they
 * have their whole size, so a shorter one was truncated, unless it begins like one that was never used. */
static bool is_lost(struct wal *w, const struct found *f)
{
    const struct wal_recover *r = w->recover;
    const struct found *newest = r->newest == SLOT_COUNT ? NULL : &r->found[r->newest];
    if (f->use != FOUND_UNKNOWN || f->has_header) {
        return f->use == FOUND_FOREIGN;
    }
    bool whole = f->unused || f->true_size >= w->options.file_bytes ||
                 (newest != NULL && f->true_size == newest->header.file_bytes);
    return f->marked || (!whole && (newest == NULL || f->serial > newest->serial));
}

static void report_lost(struct wal *w)
{
    struct wal_recover *r = w->recover;
    for (uint32_t i = 0; i < r->count; i++) {
        struct found *f = &r->found[i];
        if (f->use == FOUND_CHAIN && f->true_size < f->header.file_bytes) {
            rb_recover_name_damage(w, f, f->true_size, f->header.file_bytes, 0, 0);
        } else if (is_lost(w, f)) {
            f->use = FOUND_LOST;
            rb_recover_name_damage(w, f, 0, f->true_size, 0, 0);
        }
    }
}

static void settle_groups(struct wal *w)
{
    const struct wal_recover *r = w->recover;
    /* Each lost record is known to be of some group: so the others have lost none. */
    bool explained = r->counted_damages == w->stats.damages && r->unclaimed_count == 0;
    uint32_t at = 0;
    struct wal_group *g;
    while ((g = rb_map_next(&w->groups, &at)) != NULL) {
        g->in_doubt = g->in_doubt && !explained;
        g->forgot = g->forgot || g->guessed || g->unknown_count != 0;
        g->damaged = g->damaged || g->guessed;
        g->guessed = false;
    }
}

static void settle(struct wal *w)
{
    struct wal_recover *r = w->recover;
    /* first, so that a last file that was truncated is not taken for an empty one */
    report_lost(w);
    end_chain(w);
    report_missing(w);
    settle_groups(w);
    rb_wal_sizes_begin(w, r->newest == SLOT_COUNT ? 0 : r->found[r->newest].size);
    w->sequence = r->expect == 0 ? 1 : r->expect;
    w->released = w->sequence - 1;
    w->found = w->recorded = r->last_records;
    for (uint32_t i = 0; i < r->chain_count; i++) {
        const struct found *f = chain_file(r, i);
        w->recorded_serial = f->record_count > 0 ? f->serial : w->recorded_serial;
    }
    w->epoch = r->epoch + 1;
    w->durable_oldest = r->chain_count == 0 ? 1 : chain_file(r, r->chain_count - 1)->oldest;
    w->durable_oldest = rb_min(w->durable_oldest, w->oldest_limit); /* newest.c, invariant 4 */
    struct wal_file *last = rb_wal_current(w);
    w->released_serial = last == NULL ? 0 : last->serial;
    w->released_end = w->write_offset;
    while (w->log_seed == 0) {
        w->options.env->entropy(w->options.env->ctx, &w->log_seed, sizeof(w->log_seed));
    }
}

/* Starts the sync of the next file whose accepted batches may be only in a cache. True: there are
 * no more. */
static bool step_sync(struct wal *w)
{
    struct wal_recover *r = w->recover;
    while (r->at < r->chain_count) {
        struct found *f = chain_file(r, r->at++);
        if (f->last_sequence > r->durable) {
            enum rb_err err = rb_disk_sync(w->options.disk, &r->op, f->file);
            if (err != RB_OK) {
                rb_recover_fail(w, err);
            }
            return false;
        }
    }
    return true;
}

/* Takes files outside the chain out of the marker. A disk that refuses that lets the opening go on. */
static bool step_marker(struct wal *w)
{
    if (w->stopped) {
        rb_recover_fail(w, w->stopped_err);
        return false;
    }
    rb_wal_newest_step(w);
    return w->files_step == FILES_IDLE || w->files_again_ns != 0;
}

/* Reuses, removes or renames files outside the chain. True: there are no more. */
static bool step_names(struct wal *w)
{
    struct wal_recover *r = w->recover;
    while (r->at < r->count) {
        struct found *f = &r->found[r->at++];
        bool marked = f->marked || f->damaged;
        struct rb_disk_file *handle = f->file;
        enum rb_err err = RB_OK;
        f->file = NULL; /* belongs to the slot, or is closed below */
        rb_wal_name(w, r->name, f->serial, f->marked ? ".wal.damaged" : ".wal");
        if (f->use == FOUND_CHAIN) {
            if (!marked || f->marked) {
                continue;
            }
            rb_wal_name(w, r->name_to, f->serial, ".wal.damaged");
            w->files[f->slot].marked = true;
            err = rb_disk_rename(w->options.disk, &r->op, r->name, r->name_to);
        } else if (f->use == FOUND_LOST) {
            rb_disk_close(w->options.disk, handle);
            if (w->lost_count < RB_WAL_DAMAGES_MAX) {
                w->lost[w->lost_count++] = f->serial;
            }
            if (f->marked) {
                continue;
            }
            rb_wal_name(w, r->name_to, f->serial, ".wal.damaged");
            err = rb_disk_rename(w->options.disk, &r->op, r->name, r->name_to);
        } else if (f->use == FOUND_DESTROYED || marked) {
            rb_disk_close(w->options.disk, handle);
            rb_wal_name(w, r->name_to, f->serial, ".wal.aside");
            err = rb_disk_rename(w->options.disk, &r->op, r->name, r->name_to);
        } else if (rb_wal_may_spare(w, f->size) && w->spare_count < SPARES_MAX) {
            uint16_t slot = rb_wal_slot_take(w);
            rb_wal_file_init(w, slot, f->serial, f->size, handle);
            w->spares[w->spare_count++] = slot;
            continue;
        } else {
            rb_disk_close(w->options.disk, handle);
            if (f->serial == w->marker.current || f->serial == w->marker.next) {
                continue; /* the next opening removes it */
            }
            err = rb_disk_remove(w->options.disk, &r->op, r->name);
        }
        if (err != RB_OK) {
            rb_recover_fail(w, err);
        }
        return false;
    }
    return true;
}

/* Waits for the new file. Without one (full disk) the log opens for reading, and for writing
 * later. */
static bool step_new_file(struct wal *w)
{
    if (w->files_step != FILES_IDLE) {
        return w->files_again_ns != 0; /* without a new file, as on a disk that is full */
    }
    if (w->stopped) {
        rb_recover_fail(w, w->stopped_err);
        return false;
    }
    if (w->next_ready || w->full || w->limited) {
        return true;
    }
    rb_wal_files_step(w);
    return w->files_step == FILES_IDLE; /* no operation could be started */
}

/* Without a new file, the log continues in the last one, after filling the rest with zeroes, so
 * that no torn batch of this serial remains where new ones will be. That happens only to a file
 * without batches after its end, since a truncated one would be a spare, and then there would be a
 * new file. */
static bool step_clear_tail(struct wal *w)
{
    struct wal_recover *r = w->recover;
    struct wal_file *file = rb_wal_current(w);
    if (w->next_ready || file == NULL || file->damaged || file->size > w->options.file_bytes) {
        return true;
    }
    if (!r->started) {
        r->started = true;
        r->offset = w->write_offset;
        r->window.file = NULL;
        memset(r->window.bytes, 0, r->window.cap);
    }
    if (r->offset == file->size) {
        w->tail_closed = false;
        return true;
    }
    uint64_t left = file->size - r->offset;
    uint32_t len = left < r->window.cap ? (uint32_t)left : r->window.cap;
    enum rb_err err =
        rb_disk_write(w->options.disk, &r->op, file->file, r->offset, r->window.bytes, len);
    r->offset += len;
    if (err != RB_OK) {
        rb_recover_fail(w, err);
    }
    return false;
}

static bool step_first_batch(struct wal *w)
{
    struct wal_recover *r = w->recover;
    if (!r->started) {
        r->started = true;
        w->next_flags = WAL_FLAG_OPENED;
        if (w->next_ready) {
            rb_wal_rotate(w);
        } else if (w->tail_closed || w->write_offset == rb_wal_current(w)->size) {
            return true;
        }
        if (!rb_wal_submit_mark(w, 0)) {
            rb_recover_fail(w, RB_ERR_FULL);
            return false;
        }
    }
    if (w->stopped) {
        rb_recover_fail(w, w->stopped_err);
        return false;
    }
    return w->flying_count == 0 || w->stuck_count > 0; /* the batch is written when there is room */
}

/* ---- the steps ---- */

static int by_serial(const void *a, const void *b)
{
    const struct found *x = a;
    const struct found *y = b;
    return x->serial < y->serial ? -1 : x->serial > y->serial;
}

/* Starts the operation of a step that has one. */
static enum rb_err start_op(struct wal *w)
{
    struct wal_recover *r = w->recover;
    struct rb_disk *disk = w->options.disk;
    switch (r->step) {
    case MAKE_DIRECTORY:
        return rb_disk_make_directory(disk, &r->op, w->options.directory);
    case SYNC_PARENT:
        return rb_disk_sync_directory(disk, &r->op, parent_of(w));
    case LIST:
        return rb_disk_list(disk, &r->op, w->options.directory, r->names, r->names_cap);
    case SYNC_NAMES:
        return rb_disk_sync_directory(disk, &r->op, w->options.directory);
    default:
        rb_unreachable("the other steps start theirs themselves");
    }
}

/* Continues after opening a file. True: go on. */
static bool step_open(struct wal *w)
{
    struct wal_recover *r = w->recover;
    struct found *f = &r->found[r->count];
    if (r->started) {
        f->file = r->op.file;
        f->true_size = r->op.size;
        f->size = r->op.size / RB_DISK_ALIGN * RB_DISK_ALIGN;
        f->slot = SLOT_NONE;
        r->count++;
        f++;
        r->started = false;
    }
    if (r->count == r->cap) {
        rb_recover_fail(w, RB_ERR_LIMIT);
        return false;
    }
    if (!next_name(w, f)) {
        qsort(r->found, r->count, sizeof(r->found[0]), by_serial);
        return true;
    }
    r->started = true;
    enum rb_err err = rb_disk_open(w->options.disk, &r->op, r->name, RB_DISK_DURABLE);
    if (err != RB_OK) {
        rb_recover_fail(w, err);
    }
    return false;
}

/* Runs the present step as far as possible; true: the next step may begin. */
static bool run_step(struct wal *w)
{
    struct wal_recover *r = w->recover;
    switch (r->step) {
    case MAKE_DIRECTORY:
    case SYNC_PARENT:
    case LIST:
    case SYNC_NAMES:
        if (!r->started && (r->step != SYNC_NAMES || r->names_bytes > 0)) {
            r->started = true;
            enum rb_err err = start_op(w);
            if (err != RB_OK) {
                rb_recover_fail(w, err);
            }
            return false;
        }
        return true;
    case OPEN:
        return step_open(w);
    case PROBE:
        return rb_recover_probe(w);
    case SCAN:
        return rb_recover_scan(w) && !r->ahead_op.in_flight;
    case SYNC:
        return step_sync(w);
    case MARKER:
        return step_marker(w);
    case NAMES:
        return step_names(w);
    case NEW_FILE:
        return step_new_file(w);
    case CLEAR_TAIL:
        return step_clear_tail(w);
    case FIRST_BATCH:
        return step_first_batch(w);
    case DONE:
        break;
    }
    return false;
}

/* False: the memory was refused. */
static bool make_room_for_names(struct wal *w, uint32_t bytes)
{
    struct wal_recover *const r = w->recover;
    rb_free(w->options.budget, r->names, r->names_cap);
    r->names = rb_alloc(w->options.budget, bytes);
    r->names_cap = bytes;
    return r->names != NULL;
}

/* The directory may have more files than files_max allows now. */
static bool make_room_for_files(struct wal *w)
{
    struct wal_recover *const r = w->recover;
    struct rb_budget *const budget = w->options.budget;
    r->cap = 1;
    for (uint64_t at = 0; at < r->names_bytes && r->cap < SLOT_COUNT; at++) {
        r->cap += r->names[at] == '\0';
    }
    const uint32_t count =
        (uint32_t)rb_min(rb_max(r->cap, w->options.files_max) + SLOTS_MORE, SLOT_COUNT);
    r->found = rb_alloc(budget, r->cap * sizeof(*r->found));
    r->chain = rb_alloc(budget, r->cap * sizeof(*r->chain));
    w->files = rb_alloc(budget, count * sizeof(*w->files));
    w->slot_count = w->files == NULL ? 0 : (uint16_t)count;
    return r->found != NULL && r->chain != NULL && w->files != NULL;
}

static void next_step(struct wal *w)
{
    struct wal_recover *r = w->recover;
    switch (r->step) {
    case LIST:
        r->names_bytes = r->op.size;
        go(r, OPEN);
        if (!make_room_for_files(w)) {
            rb_recover_fail(w, RB_ERR_MEMORY);
        }
        break;
    case OPEN:
        go(r, PROBE);
        r->at = r->count;
        r->offset = 0;
        if (rb_recover_window_create(w) != RB_OK) {
            rb_recover_fail(w, RB_ERR_MEMORY);
        }
        break;
    case PROBE:
        begin_scan(w);
        break;
    case SCAN:
        if (!scan_again(w)) {
            settle(w);
            go(r, SYNC);
        }
        break;
    case FIRST_BATCH:
        r->step = DONE;
        break;
    default:
        go(r, r->step + 1);
        break;
    }
}

void rb_wal_recover_step(struct wal *w)
{
    struct wal_recover *r = w->recover;
    if (r->op.in_flight) {
        return;
    }
    if (r->step == PROBE || r->step == SCAN) {
        rb_recover_window_read(w);
    } else if (r->step == LIST && r->op.err == RB_ERR_FULL && r->names_cap < LIST_BYTES) {
        go(r, LIST);
        if (!make_room_for_names(w, 16 * r->names_cap)) {
            rb_recover_fail(w, RB_ERR_MEMORY);
        }
    } else if (r->step == CLEAR_TAIL && r->op.err == RB_ERR_SPACE) {
        go(r, FIRST_BATCH); /* it copies on write: the log waits for a new file */
    } else if (r->step != NEW_FILE && r->step != FIRST_BATCH && r->step != DONE &&
               r->op.err != RB_OK) {
        rb_recover_fail(w, r->op.err);
    }
    while (run_step(w)) {
        next_step(w);
    }
    if (r->step == DONE && !r->ahead_op.in_flight) {
        rb_wal_opened(w, r->err);
        rb_wal_recover_free(w);
    }
}

void rb_wal_recover_free(struct wal *w)
{
    struct wal_recover *r = w->recover;
    if (r == NULL) {
        return;
    }
    rb_assert(!r->op.in_flight);
    for (uint32_t i = 0; w->phase == WAL_FAILED && i < r->count; i++) {
        struct found *f = &r->found[i];
        if (f->file != NULL && (f->slot == SLOT_NONE || w->files[f->slot].file != f->file)) {
            rb_disk_close(w->options.disk, f->file);
        }
    }
    rb_recover_window_free(w);
    rb_free(w->options.budget, r->names, r->names_cap);
    rb_free(w->options.budget, r->found, r->cap * sizeof(*r->found));
    rb_free(w->options.budget, r->chain, r->cap * sizeof(*r->chain));
    rb_free(w->options.budget, r, sizeof(*r));
    w->recover = NULL;
}

enum rb_err rb_wal_recover_start(struct wal *w)
{
    struct wal_recover *r = rb_alloc(w->options.budget, sizeof(*r));
    if (r == NULL) {
        return RB_ERR_MEMORY;
    }
    w->recover = r;
    w->next_serial = 1;
    r->newest = SLOT_COUNT;
    r->op.owner = w;
    r->op.tag = TAG_RECOVER;
    if (!make_room_for_names(w, LIST_BYTES_FIRST)) {
        return RB_ERR_MEMORY;
    }
    go(r, MAKE_DIRECTORY);
    (void)run_step(w);
    return r->err;
}
