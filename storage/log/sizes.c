/* sizes.c - the size of the log's new files, between file_bytes_min and file_bytes.
 *
 *   a few batches fill a file within SPAN_NS -> larger, at once
 *   a period of rest_ns has no span above a quarter of a file --> smaller
 *   a period has no write --------------------> the log rests: no batch has memory, nothing is due
 *
 * 1. Sizes are file_bytes_min times a power of two, or file_bytes.
 * 2. Only batches that somebody waits for count, so the log's own copies and seals keep no file large.
 * 3. Files stay large enough for the owner's reserve (space.h) and for the states. A log whose
 *    files are not released grows with its length, so that files_max bounds nearly as many bytes as with
 *    the largest files only.
 */
#include "storage/log/wal_inside.h"

#include "base/number.h"

#define SPAN_NS                                                                                    \
    UINT64_C(125000000) /* a longer one would make files that are zeroed and never used */
#define TIGHT_BYTES (UINT64_C(1) << 20) /* on a nearly full disk the stores need the space more */
#define FILES_MANY 16u
#define BATCHES_MANY 512u /* in one file: a larger one would save little, and needs more zeroes */

uint64_t rb_wal_size_for(const struct wal *w, uint64_t bytes)
{
    uint64_t size = w->options.file_bytes_min;
    while (size < bytes && size < w->options.file_bytes) {
        size *= 2;
    }
    return rb_min(size, w->options.file_bytes);
}

bool rb_wal_may_spare(const struct wal *w, uint64_t size)
{
    return size == w->options.file_bytes ||
           (wal_is_elastic(w) && size >= FILE_BYTES_MIN && size < w->options.file_bytes);
}

uint64_t rb_wal_older_bytes(const struct wal *w)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i + 1 < w->order_count; i++) {
        bytes += w->files[w->order[i]].size;
    }
    return bytes;
}

static uint64_t owner_bytes(const struct wal *w)
{
    return w->space == NULL ? 0 : w->space->log_file_bytes;
}

/* A state that needed a larger file for its copy would let the log grow and shrink for ever. */
static uint64_t bytes_for_states(const struct wal *w)
{
    const uint64_t longest_bytes = rb_min(w->longest_state_bytes, w->stats.state_bytes);
    return rb_max(w->stats.state_bytes / 2, 2 * rb_disk_pad(WAL_HEADER_BYTES + longest_bytes));
}

/* Invariant 3. */
static uint64_t least_size(const struct wal *w)
{
    const uint64_t length_bytes = w->order_count > FILES_MANY ? rb_wal_older_bytes(w) / 8 : 0;
    return rb_wal_size_for(w, rb_max(rb_max(owner_bytes(w), bytes_for_states(w)), length_bytes));
}

void rb_wal_sizes_begin(struct wal *w, uint64_t newest_bytes)
{
    const uint64_t before_bytes = newest_bytes <= w->options.file_bytes ? newest_bytes : 0;
    w->sizes.file_bytes = rb_wal_size_for(w, rb_max(before_bytes, bytes_for_states(w)));
    w->sizes.spare_count = SPARES_MAX;
}

static void grow_to(struct wal *w, uint64_t bytes)
{
    if (bytes > w->sizes.file_bytes && bytes > w->sizes.wanted_bytes) {
        w->sizes.wanted_bytes = bytes;
    }
}

void rb_wal_sizes_rotated(struct wal *w)
{
    grow_to(w, least_size(w));
}

static void begin_period(struct wal *w, uint64_t now_ns)
{
    if (w->sizes.period_end_ns == 0) {
        w->sizes.period_end_ns = now_ns + w->options.rest_ns;
    }
}

void rb_wal_sizes_count(struct wal *w, const struct wal_batch *batch)
{
    struct wal_sizes *const s = &w->sizes;
    if (!wal_is_elastic(w)) {
        return;
    }
    begin_period(w, batch->started_ns);
    if (batch->first == NULL) {
        return; /* invariant 2 */
    }
    if (batch->started_ns >= s->span_end_ns) {
        s->span_end_ns = batch->started_ns + SPAN_NS;
        s->span_bytes = s->span_batches = 0;
    }
    s->span_bytes += rb_disk_pad(batch->used);
    s->span_batches++;
    s->period_bytes += rb_disk_pad(batch->used);
    s->peak_bytes = rb_max(s->peak_bytes, s->span_bytes);
    if (s->span_bytes > s->file_bytes && (s->span_batches < BATCHES_MANY || w->refused)) {
        /* Each step holds a waiting writer up, so it gets fewer. */
        grow_to(w, rb_wal_size_for(w, s->file_bytes * (w->refused ? 16 : 4)));
    }
}

static void end_period(struct wal *w, uint64_t now_ns)
{
    struct wal_sizes *const s = &w->sizes;
    const bool tight = w->space != NULL && w->space->tight;
    const uint64_t busy_bytes = rb_min(2 * s->peak_bytes, tight ? TIGHT_BYTES : UINT64_MAX);
    const uint64_t size = rb_max(least_size(w), rb_wal_size_for(w, busy_bytes));
    if (size < s->file_bytes) {
        s->wanted_bytes = size;
    }
    grow_to(w, least_size(w));
    s->spare_count = (uint32_t)rb_min(1 + s->period_bytes / s->file_bytes, SPARES_BUSY_MAX);
    s->period_end_ns = 0;
    if (s->period_bytes == 0 || size < s->file_bytes) {
        rb_wal_free_batches(w);
    }
    if (s->period_bytes > 0) {
        begin_period(w, now_ns);
    }
    s->period_bytes = s->peak_bytes = 0;
    s->refused = false;
    s->has_settled = true;
}

static bool owner_has_changed(const struct wal *w)
{
    return wal_is_elastic(w) && owner_bytes(w) != w->sizes.owner_bytes;
}

uint64_t rb_wal_sizes_due(struct wal *w)
{
    if (owner_has_changed(w)) {
        return rb_wal_now(w);
    }
    return w->sizes.period_end_ns == 0 ? UINT64_MAX : w->sizes.period_end_ns;
}

void rb_wal_sizes_step(struct wal *w, uint64_t now_ns)
{
    struct wal_sizes *const s = &w->sizes;
    if (owner_has_changed(w)) {
        s->owner_bytes = owner_bytes(w);
        grow_to(w, least_size(w));
        if (least_size(w) < s->file_bytes) {
            begin_period(w, now_ns);
        }
    }
    if (s->period_end_ns != 0 && now_ns >= s->period_end_ns) {
        end_period(w, now_ns);
    }
}

void rb_wal_sizes_refused(struct wal *w)
{
    w->sizes.wanted_bytes = 0;
    w->sizes.refused = true;
}
