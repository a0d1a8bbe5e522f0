/* store_wipe.c - removes every copy of erased messages from a store's files (msgwipe.h).
 *
 *   PAGES  zeroes the free parts of the index, and waits until the erased records are overwritten
 *   MOVES  waits until compaction has emptied the segments that were exposed by then
 *   SLOTS  two checkpoints overwrite all bytes of their files
 *   TAILS  cuts what a crash has left behind the ends of segments
 *   DEAD   waits until the files of the segments that were dead by then are removed
 *   LAST   a checkpoint makes cuts and removals durable, and records the end
 *
 * 1. A step waits only for what existed when it began, so further erasures cannot hold a wipe up.
 * 2. The log may name places behind the end of a segment that was found at the opening (msgstage.h). So
 *    TAILS follows two checkpoints that keep no places.
 */
#include "ringbus/msgwipe.h"

#include "storage/store/store_inside.h"

#define PAGES_PER_POLL 4u
#define SEGMENTS_PER_POLL 64u

void rb_store_wipe_want(struct rb_msgstore *store)
{
    store->wipe.due = store->wipe.ever = true;
    if (rb_list_empty(&store->wipe.link)) {
        rb_list_append(&store->home->wiping, &store->wipe.link);
    }
}

static void go(struct rb_msgstore *store, enum store_wipe_step step)
{
    store->wipe.step = step;
    store->wipe.at = 0;
    rb_store_wake(store);
}

void rb_msgwipe_begin(struct rb_msgstore *store)
{
    rb_assert(store->wipe.due && store->wipe.step == WIPE_NONE);
    store->wipe.due = false;
    store->wipe.begun_ns = rb_env_now(store->home->env);
    go(store, WIPE_PAGES);
}

uint64_t rb_msgwipe_begun_ns(const struct rb_msgstore *store)
{
    return store->wipe.begun_ns;
}

bool rb_msgwipe_any(const struct rb_msgstore_home *home)
{
    return !rb_list_empty(&home->wiping);
}

bool rb_msgwipe_ever(const struct rb_msgstore *store)
{
    return store->wipe.ever;
}

static bool awaits_checkpoint(const struct rb_msgstore *store)
{
    RB_LIST_EACH (const struct store_segment, segment, &store->dead, dead_link) {
        if (segment->awaited && !segment->viewed && !rb_store_unreferred(segment)) {
            return true;
        }
    }
    return false;
}

enum rb_msgwipe_state rb_msgwipe_state(const struct rb_msgstore *store)
{
    const enum store_wipe_step step = store->wipe.step;
    if (step == WIPE_NONE) {
        return store->wipe.due ? RB_MSGWIPE_DUE : RB_MSGWIPE_NONE;
    }
    return step == WIPE_SLOTS || step == WIPE_LAST ||
                   (step == WIPE_DEAD && awaits_checkpoint(store))
               ? RB_MSGWIPE_NEEDS_CHECKPOINT
               : RB_MSGWIPE_WORKS;
}

void rb_store_wipe_written(struct rb_msgstore *store, enum store_wipe_step step)
{
    if (step == WIPE_SLOTS && ++store->wipe.at == 2) {
        go(store, WIPE_TAILS);
    } else if (step == WIPE_LAST) {
        go(store, WIPE_NONE);
        if (!store->wipe.due) {
            rb_list_remove(&store->wipe.link);
        }
    }
}

/* ---- steps; true: again in the next poll ---- */

static bool wipe_pages(struct rb_msgstore *store)
{
    for (uint32_t i = 0; rb_index_wipe(store->index, (uint32_t)store->wipe.at); i++) {
        store->wipe.at++;
        if (i + 1 == PAGES_PER_POLL) {
            return true;
        }
    }
    if (store->erase_count == 0) {
        for (uint32_t i = 0; i < store->segment_count; i++) {
            store->segments[i]->awaited = store->segments[i]->exposed;
        }
        go(store, WIPE_MOVES);
    }
    return false;
}

static void await_moves(struct rb_msgstore *store)
{
    for (uint32_t i = 0; i < store->segment_count; i++) {
        if (store->segments[i]->awaited && !store->segments[i]->missing) {
            return;
        }
    }
    go(store, WIPE_SLOTS);
}

/* True: its file ends with it. A file that cannot be cut is emptied. */
static bool cut_tail(struct store_segment *segment)
{
    if (segment->fresh || segment->missing) {
        return true;
    }
    if (rb_store_file(segment) == NULL || segment->busy != SEGMENT_IDLE) {
        return false;
    }
    if (segment->room_bytes == UINT64_MAX) {
        rb_store_empty_soon(segment);
        rb_store_wipe_want(segment->store);
        return true;
    }
    if (segment->room_bytes > segment->bytes && rb_store_cut(segment) &&
        rb_list_empty(&segment->unsynced)) {
        rb_list_append(&segment->store->unsynced, &segment->unsynced);
    }
    return segment->room_bytes <= segment->bytes;
}

/* By sequence, since the table may change between two polls. */
static bool cut_tails(struct rb_msgstore *store)
{
    const struct store_segment *const last = rb_store_segment_of(store, store->wipe.at);
    uint32_t at = last == NULL ? 0 : rb_store_segment_number(store, last);
    for (uint32_t i = 0; at < store->segment_count; at++, i++) {
        store->wipe.at = store->segments[at]->first_seq;
        if (i == SEGMENTS_PER_POLL || !cut_tail(store->segments[at])) {
            return true;
        }
    }
    RB_LIST_EACH (struct store_segment, segment, &store->dead, dead_link) {
        segment->awaited = true;
    }
    go(store, WIPE_DEAD);
    return false;
}

/* The checkpoint of a view is a file, too. */
static void await_dead(struct rb_msgstore *store)
{
    RB_LIST_EACH (const struct store_segment, segment, &store->dead, dead_link) {
        if (segment->awaited) {
            return;
        }
    }
    if (store->view == NULL) {
        go(store, WIPE_LAST);
    }
}

bool rb_store_wipe_step(struct rb_msgstore *store)
{
    switch (store->wipe.step) {
    case WIPE_PAGES:
        return wipe_pages(store);
    case WIPE_MOVES:
        await_moves(store);
        break;
    case WIPE_TAILS:
        return cut_tails(store);
    case WIPE_DEAD:
        await_dead(store);
        break;
    case WIPE_NONE:
    case WIPE_SLOTS:
    case WIPE_LAST:
        break;
    }
    return false;
}
