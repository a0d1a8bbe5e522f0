/* store_tidy.c - finds the disk space that a store can do without, and begins to free it (msgtidy.h).
 *
 * 1. Segments are left alone while all together have at most half as much again as their messages. So
 *    the oldest segment of a long stream empties by itself.
 * 2. A second index would keep the subjects of erased messages, so none is built while a wipe is due.
 */
#include "ringbus/msgtidy.h"

#include "ringbus/msgstage.h"
#include "storage/store/store_inside.h"

#define GAIN_MIN (4 * RB_DISK_ALIGN) /* of one file; padding takes less */
#define REBUILD_STEPS 1024u          /* messages in a poll */

static uint64_t disk_bytes_of(const struct store_segment *segment)
{
    return segment->bytes > segment->hole_bytes ? segment->bytes - segment->hole_bytes : 0;
}

static bool is_loose(uint64_t disk_bytes, uint64_t live_bytes)
{
    return disk_bytes > live_bytes + live_bytes / 2 && disk_bytes >= live_bytes + GAIN_MIN;
}

static bool is_movable(const struct store_segment *segment)
{
    return !segment->missing && is_loose(disk_bytes_of(segment), segment->live_bytes) &&
           (segment->sealed || !rb_msgstage_busy(segment->store));
}

/* Invariant 1. */
static bool has_loose_segments(const struct rb_msgstore *store)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < store->segment_count; i++) {
        bytes += disk_bytes_of(store->segments[i]);
    }
    return is_loose(bytes, store->live_bytes);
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

bool rb_msgtidy_must_unpack(const struct rb_msgstore *store)
{
    return store->form == RB_MSGTIDY_PLAIN && (store->slots[0].sparse || store->slots[1].sparse);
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
        if (is_movable(segment)) {
            bytes += disk_bytes_of(segment) - segment->live_bytes;
            *ret_moved_bytes += segment->live_bytes;
        }
    }
    return bytes;
}

void rb_msgtidy_begin(struct rb_msgstore *store)
{
    store->tidied_at = store->appended;
    for (int i = 0; i < 2; i++) {
        store->slots[i].cut_wanted = wants_cut(store, i);
    }
    if (has_loose_segments(store)) {
        if (store->open != NULL && is_movable(store->open)) {
            rb_store_segment_seal(store->open);
        }
        for (uint32_t i = 0; i < store->segment_count; i++) {
            struct store_segment *const segment = store->segments[i];
            if (segment->sealed && segment != store->moving && is_movable(segment)) {
                rb_store_compact_choose(segment);
            }
        }
    }
    if (index_waste(store) > 0) {
        rb_index_rebuild_begin(store->index);
        rb_store_wake(store);
    }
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
