/* store_clear.c - removes all messages but the newest few with one call.
 *
 *   call: the index is replaced, each segment counts what stays of it
 *   polls: segments without messages are removed, from the last to the first; the old index'
 *          memory is freed
 */
#include "ringbus/msgpin.h"
#include "storage/store/store_inside.h"

#define SEGMENTS 64u /* segments checked in a poll */

static void count_kept(struct rb_msgstore *store)
{
    struct rb_index_message entry;
    for (uint64_t seq = 0; (seq = rb_index_next(store->index, seq + 1)) != 0;) {
        struct store_segment *segment = rb_store_segment_of(store, seq);
        if (segment == NULL || !rb_index_find(store->index, seq, &entry)) {
            continue; /* a checkpoint that was forged */
        }
        rb_store_segment_more(segment, rb_store_cost(store, entry.bytes));
    }
}

enum rb_err rb_msgstore_clear(struct rb_msgstore *store, uint64_t keep, uint64_t *ret_removed)
{
    struct rb_msgstore_state before, after;
    rb_msgstore_state(store, &before);
    if (!rb_list_empty(&store->pins) && before.messages <= RB_MSGPIN_KEPT_MAX) {
        return RB_ERR_BUSY; /* pins need the place of each message */
    }
    enum rb_err err = rb_index_clear(store->index, keep);
    if (err != RB_OK) {
        return err;
    }
    rb_store_pins_end(store);
    for (uint32_t i = 0; i < store->segment_count; i++) {
        store->segments[i]->live_bytes = store->segments[i]->live_count = 0;
    }
    store->live_bytes = store->remote_bytes = 0;
    count_kept(store);
    rb_msgstore_state(store, &after);
    *ret_removed = before.messages - after.messages;
    store->changes += *ret_removed;
    store->clear_below = UINT64_MAX;
    rb_store_mend_removed(store);
    rb_store_end_waits(store->home, &store->remote_waits);
    rb_store_wake(store);
    return RB_OK;
}

bool rb_store_clear_step(struct rb_msgstore *store)
{
    for (uint32_t i = 0; i < SEGMENTS && store->clear_below > 0; i++) {
        struct store_segment *segment = rb_store_segment_of(store, store->clear_below - 1);
        store->clear_below = segment == NULL ? 0 : segment->first_seq;
        if (segment != NULL) {
            rb_store_segment_look(segment);
        }
    }
    return rb_index_sweep(store->index) || store->clear_below > 0;
}
