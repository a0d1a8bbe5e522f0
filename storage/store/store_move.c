/* store_move.c - see msgmove.h.
 *
 * 1. Loaded blocks and parts lie in frames of the home's cache, so they stay behind, and the store reads them again.
 * 2. store->budget counts the index. The rest of the store's memory joins it only between two homes.
 */
#include "ringbus/msgmove.h"
#include "storage/store/store_inside.h"

#define MOVED_SEGMENTS_MAX 16384u

bool rb_msgmove_is_able(const struct rb_msgstore *store)
{
    return store->state == STORE_READY && !store->lacks && !rb_index_lost(store->index) &&
           store->damaged_count == 0 && store->condemned_count == 0 && store->view == NULL &&
           rb_list_empty(&store->mended) && rb_list_empty(&store->pins) &&
           rb_list_empty(&store->wipe.link) && !rb_msgstore_home_spills(store->home) &&
           store->segment_count <= MOVED_SEGMENTS_MAX;
}

void rb_msgmove_halt(struct rb_msgstore *store, bool halted)
{
    store->halted = halted;
    rb_store_wake(store);
}

bool rb_msgmove_is_idle(const struct rb_msgstore *store)
{
    return store->op_count == 0 && store->told == 0 && store->writing == NULL &&
           store->founding == NULL && store->home->damage_count == 0 &&
           rb_store_stage_is_empty(store) && rb_index_can_leave(store->index);
}

/* Returns the sum of the results. */
static uint64_t visit_segments(struct rb_msgstore *store,
                               uint64_t (*visit)(struct store_segment *segment))
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < store->segment_count; i++) {
        sum += visit(store->segments[i]);
    }
    RB_LIST_EACH (struct store_segment, segment, &store->dead, dead_link) {
        sum += visit(segment);
    }
    return sum;
}

/* Returns the memory that it takes along. */
static uint64_t take_out_segment(struct store_segment *segment)
{
    struct rb_msgstore_home *const home = segment->store->home;
    uint64_t bytes = sizeof(*segment) + segment->erase_cap * sizeof(*segment->erases) +
                     segment->block_cap * (sizeof(*segment->starts) + sizeof(*segment->blocks));
    for (uint32_t i = 0; i < segment->block_count; i++) {
        struct store_block *const block = segment->blocks[i];
        if (block != NULL && block->checked != NULL) {
            rb_store_block_drop(block); /* invariant 1 */
        } else if (block != NULL) {
            (void)rb_store_block_bytes(home, block);
            rb_store_pack_end(home, block);
            rb_store_cache_remove(home, &block->cached);
            rb_list_remove(&block->link);
            bytes += sizeof(*block) + block->cap;
        }
    }
    rb_store_parts_free(segment);
    rb_store_file_close(segment);
    home->disk_bytes -= segment->file_bytes - segment->hole_bytes;
    return bytes;
}

uint64_t rb_msgmove_leave(struct rb_msgstore *store)
{
    struct rb_msgstore_home *const home = store->home;
    rb_assert(rb_msgmove_is_able(store) && rb_msgmove_is_idle(store));
    rb_msgstore_forget_blob(store);
    rb_store_stage_free(store);
    store->carried_bytes = sizeof(*store) + store->segment_cap * sizeof(*store->segments) +
                           store->damaged_cap * sizeof(*store->damaged) +
                           visit_segments(store, take_out_segment);
    for (int i = 0; i < 3; i++) {
        store->carried_bytes += store->slots[i].page_cap * sizeof(*store->slots[i].pages);
    }
    for (const struct rb_msgstore_wait *wait = home->ready; wait != NULL; wait = wait->next) {
        rb_assert(wait->store != store);
    }
    rb_index_leave(store->index);
    rb_store_unlink(store);
    home->behind_bytes -= store->behind_bytes;
    store->budget.used_bytes += store->carried_bytes; /* invariant 2 */
    rb_budget_set_whole(&store->budget, NULL);
    store->home = NULL;
    return store->behind_bytes;
}

/* Returns the space of its file. */
static uint64_t put_in_segment(struct store_segment *segment)
{
    struct rb_msgstore_home *const home = segment->store->home;
    rb_store_own(home, &segment->op, STORE_OP_SEGMENT);
    for (uint32_t i = 0; i < segment->block_count; i++) {
        if (segment->blocks[i] != NULL) {
            rb_store_own(home, &segment->blocks[i]->op, STORE_OP_BLOCK);
            rb_store_block_changed(segment->blocks[i]);
        }
    }
    return segment->file_bytes - segment->hole_bytes;
}

void rb_msgmove_arrive(struct rb_msgstore *store, struct rb_msgstore_home *home,
                       const char *directory)
{
    rb_store_link(store, home);
    store->budget.used_bytes -= store->carried_bytes;
    const enum rb_err err = store->memory ? RB_OK : rb_store_set_directory(store, directory);
    rb_assert(err == RB_OK && (store->memory || home->page_room != NULL));
    rb_index_arrive(store->index, &home->index);
    home->disk_bytes += visit_segments(store, put_in_segment);
    home->behind_bytes += store->behind_bytes;
    for (int i = 0; i < STORE_VIEW_SLOT; i++) {
        rb_store_slot_count(home, &store->slots[i]);
    }
    if (store->behind_bytes > 0) {
        rb_list_append(&home->partial, &store->partial_link);
    }
    rb_msgmove_halt(store, false);
}
