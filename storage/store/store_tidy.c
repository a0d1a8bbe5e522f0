/* store_tidy.c - finds the disk space that a store can do without, and begins to free it (msgtidy.h).
 *
 * 1. Segments are left alone while all together have at most half as much again as their messages, or
 *    the smaller part that the disk can spare. So the oldest segment of a long stream empties by itself.
 * 2. A second index would keep the subjects of erased messages, so none is built while a wipe is due.
 * 3. Padding that compaction would write again does not count as such a smaller part, so compaction ends.
 * 4. A moved segment takes its space twice until two checkpoints are written. So the store moves a
 *    limited amount at a time, and begins where that frees the most.
 */
#include "ringbus/msgtidy.h"

#include "base/number.h"
#include "ringbus/msgstage.h"
#include "storage/store/store_inside.h"

#define GAIN_MIN (4 * RB_DISK_ALIGN) /* of one file; padding takes less */
#define REBUILD_STEPS 1024u          /* messages in a poll */
#define PARTS_MAX 128u               /* compaction writes at most so many bytes to free one */
#define FIRST_BLOCKS 6u              /* of a compacted segment, which are smaller than the others */
#define RANKS 64u

static uint64_t disk_bytes_of(const struct store_segment *segment)
{
    return segment->bytes > segment->hole_bytes ? segment->bytes - segment->hole_bytes : 0;
}

static bool is_loose(uint64_t disk_bytes, uint64_t live_bytes)
{
    return disk_bytes > live_bytes + live_bytes / 2 && disk_bytes >= live_bytes + GAIN_MIN;
}

/* Invariant 3. Compression leaves offsets as they are, so this is not what the disk gets back. */
static uint64_t removed_bytes_of(const struct store_segment *segment)
{
    const uint64_t blocks =
        rb_min(segment->block_count, segment->bytes / (STORE_BLOCK_BYTES / 2) + FIRST_BLOCKS);
    return segment->bytes - rb_min(segment->bytes, segment->live_bytes + blocks * RB_DISK_ALIGN);
}

static bool needs_space(const struct rb_msgstore *store)
{
    return store->need.parts > 2;
}

/* What compaction would free; 0: too little. */
static uint64_t gain_of(const struct store_segment *segment)
{
    const struct rb_msgstore *const store = segment->store;
    const uint64_t disk_bytes = disk_bytes_of(segment);
    if (segment->missing || (!segment->sealed && rb_msgstage_busy(store))) {
        return 0;
    }
    if (is_loose(disk_bytes, segment->live_bytes)) {
        return disk_bytes - segment->live_bytes;
    }
    const uint64_t removed_bytes = needs_space(store) ? removed_bytes_of(segment) : 0;
    return !segment->remote && removed_bytes >= GAIN_MIN &&
                   removed_bytes > segment->live_bytes / rb_min(store->need.parts, PARTS_MAX)
               ? removed_bytes * disk_bytes / segment->bytes
               : 0;
}

/* Invariant 1. */
static bool has_loose_segments(const struct rb_msgstore *store)
{
    uint64_t bytes = 0, removed_bytes = 0;
    for (uint32_t i = 0; i < store->segment_count; i++) {
        bytes += disk_bytes_of(store->segments[i]);
        removed_bytes += store->segments[i]->remote ? 0 : removed_bytes_of(store->segments[i]);
    }
    return is_loose(bytes, store->live_bytes) ||
           (needs_space(store) && removed_bytes > store->live_bytes / store->need.parts);
}

static bool wipes(const struct rb_msgstore *store)
{
    return store->wipe.due || store->wipe.step != WIPE_NONE;
}

/* What a new index would save in each checkpoint; 0: too little for its cost, or for its memory. */
static uint64_t index_waste(const struct rb_msgstore *store)
{
    uint64_t free_bytes;
    const uint64_t used_bytes = rb_index_used_bytes(store->index, &free_bytes);
    return free_bytes >= GAIN_MIN && free_bytes > used_bytes && !wipes(store) &&
                   used_bytes <= store->home->index.limit_bytes / 2
               ? free_bytes
               : 0;
}

static bool wants_cut(const struct rb_msgstore *store, int slot)
{
    return store->form == RB_MSGTIDY_PACKED && store->slots[slot].waste_bytes > 0;
}

/* Beside what the next checkpoints write; their tables take less than a byte for each page of messages. */
static uint64_t slots_waste(const struct rb_msgstore *store)
{
    uint64_t free_bytes, bytes = 0;
    const uint64_t index_bytes = rb_index_used_bytes(store->index, &free_bytes) + free_bytes;
    const uint64_t end = CHECKPOINT_PAGES_AT + index_bytes + store->saved_blob_bytes +
                         store->live_bytes / RB_DISK_ALIGN;
    for (int i = 0; i < 2; i++) {
        const uint64_t file_bytes = store->slots[i].file_bytes;
        bytes += file_bytes >= end + end / 4 + GAIN_MIN ? file_bytes - end : 0;
        bytes += wants_cut(store, i) ? store->slots[i].waste_bytes : 0;
    }
    return bytes;
}

uint64_t rb_msgtidy_index_bytes(const struct rb_msgstore *store)
{
    uint64_t free_bytes = 0;
    const uint64_t used_bytes =
        store->index == NULL ? 0 : rb_index_used_bytes(store->index, &free_bytes);
    return used_bytes + free_bytes;
}

uint64_t rb_msgtidy_index_used_bytes(const struct rb_msgstore *store)
{
    uint64_t free_bytes;
    return rb_index_used_bytes(store->index, &free_bytes);
}

uint64_t rb_msgtidy_segment_bytes(const struct rb_msgstore *store)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < store->segment_count; i++) {
        bytes += store->segments[i]->bytes;
    }
    return bytes;
}

void rb_msgtidy_set_form(struct rb_msgstore *store, enum rb_msgtidy_form form)
{
    store->form = form;
}

void rb_msgtidy_set_need(struct rb_msgstore *store, struct rb_msgtidy_need need)
{
    store->need = need;
}

uint64_t rb_msgtidy_waste(const struct rb_msgstore *store, uint64_t *ret_moved_bytes)
{
    *ret_moved_bytes = 0;
    if (store->memory || store->state != STORE_READY || rb_index_lost(store->index)) {
        return 0;
    }
    uint64_t bytes = 2 * index_waste(store) + slots_waste(store);
    RB_LIST_EACH (const struct store_segment, segment, &store->dead, dead_link) {
        bytes += segment->viewed || rb_store_unreferred(segment) ? 0 : disk_bytes_of(segment);
    }
    for (uint32_t i = has_loose_segments(store) ? store->segment_count : 0; i-- > 0;) {
        const struct store_segment *const segment = store->segments[i];
        const uint64_t gain_bytes = gain_of(segment);
        bytes += gain_bytes;
        *ret_moved_bytes += gain_bytes > 0 ? segment->live_bytes : 0;
    }
    return bytes;
}

/* The sparser, the higher; 0: the segment stays. */
static uint32_t rank_of(const struct store_segment *segment)
{
    const uint64_t gain_bytes = segment == segment->store->moving ? 0 : gain_of(segment);
    return gain_bytes == 0 ? 0 : 1 + (uint32_t)(gain_bytes * (RANKS - 2) / disk_bytes_of(segment));
}

/* Invariant 4. Returns the bytes to move. */
static uint64_t choose_sparsest(struct rb_msgstore *store)
{
    uint64_t bytes_of_rank[RANKS] = { 0 };
    for (uint32_t i = 0; i < store->segment_count; i++) {
        bytes_of_rank[rank_of(store->segments[i])] += store->segments[i]->live_bytes;
    }
    const uint64_t bytes_max = rb_or_default(store->need.move_bytes_max, UINT64_MAX);
    uint64_t bytes = 0;
    uint32_t last_rank = RANKS - 1;
    while (last_rank > 1 && bytes + bytes_of_rank[last_rank] < bytes_max) {
        bytes += bytes_of_rank[last_rank--];
    }
    for (uint32_t i = 0; i < store->segment_count; i++) {
        struct store_segment *const segment = store->segments[i];
        const uint32_t rank = rank_of(segment);
        const bool fits = bytes == 0 || bytes + segment->live_bytes <= bytes_max;
        if (rank < last_rank || (rank == last_rank && !fits)) {
            continue;
        }
        bytes += rank == last_rank ? segment->live_bytes : 0;
        if (segment == store->open) {
            rb_store_segment_seal(segment);
        }
        if (segment->sealed && !segment->dead) {
            rb_store_compact_choose(segment);
        }
    }
    return bytes;
}

uint64_t rb_msgtidy_begin(struct rb_msgstore *store)
{
    store->tidied_at = store->appended;
    for (int i = 0; i < 2; i++) {
        store->slots[i].cut_wanted = wants_cut(store, i);
    }
    const uint64_t moved_bytes = has_loose_segments(store) ? choose_sparsest(store) : 0;
    if (index_waste(store) > 0) {
        rb_index_rebuild_begin(store->index);
        rb_store_wake(store);
    }
    return moved_bytes;
}

bool rb_msgtidy_works(const struct rb_msgstore *store)
{
    return store->moving != NULL ||
           (!rb_list_empty(&store->candidates) && rb_list_empty(&store->refused_link)) ||
           rb_index_rebuilds(store->index);
}

bool rb_store_tidy_step(struct rb_msgstore *store)
{
    if (!rb_index_rebuilds(store->index)) {
        return false;
    }
    if (wipes(store)) { /* invariant 2 */
        rb_index_rebuild_stop(store->index);
    } else {
        rb_index_rebuild_step(store->index, REBUILD_STEPS);
    }
    return true; /* also after the last step, for rb_index_sweep() */
}
