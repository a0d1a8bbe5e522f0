/* store_index.c - drops index pages from memory, and reads them again from the store's two
 * checkpoint files.
 *
 *   bulk pages that are not in use --each poll--> dropped (storage/index/pages_cache.c)
 *   bytes of all indexes > limit --each poll--> clock over the pages of one store after another
 *     --> dropped
 *   needed again --> read from the newest file --wrong checksum--> from the other file
 *     --wrong checksum--> the store is lost
 *
 * 1. A page may be dropped if both files have its present content. If only one file is valid (after
 *    opening until the first checkpoint, or after a failed one), that one suffices; otherwise an
 *    index larger than its memory could not be opened.
 * 2. The checksum in the newest checkpoint identifies a page. Since a page has the same place in
 *    both files and is written only after changes, any copy with that checksum is right, whatever
 *    happened to the rest of its file.
 * 3. A page with a damaged copy counts as changed, so the next checkpoints write it again.
 * 4. The budget cannot refuse a page that a call needs. So the limits follow what is left of it:
 *    changed pages are spilled early, and all pages give way before file streams are refused.
 * 5. An opening may leave pages unread (store_pages.c). So a lost store leaves a file that has the next one read all.
 */
#include <string.h>

#include "base/number.h"
#include "storage/store/store_opening.h"

#define READ_TRIES 4u
#define LOOKS 256u        /* pages that the clock passes in a poll */
#define STORES 16u        /* stores that the clock visits in a poll */
#define RELIEVE_ROUNDS 3u /* of the clock: the rest of one, and two that drop a page */
/* last pages of a large index that are kept in memory when it is opened */
#define OPEN_PAGES 16u
/* Invariant 4: the parts of the budget that changed pages leave free, and that all pages do. */
#define SPILL_PARTS 4u
#define YIELD_PARTS 12u
#define TURN_TRANSFERS 16u /* pages that changes may read and spill in one turn */

/* ---- reading ---- */

bool rb_store_check_page(const struct rb_msgstore *store, uint32_t page,
                         const struct checkpoint_page *entry, uint8_t *bytes, size_t read_bytes)
{
    return rb_checkpoint_unpack(bytes, read_bytes, entry->len, store->home->page_scratch) &&
           rb_checkpoint_page_checksum(store->seed, page, rb_slice_of(bytes, entry->len)) ==
               entry->checksum;
}

/* Invariant 2. */
bool rb_store_read_copy(struct rb_msgstore *store, int slot, uint32_t page)
{
    const struct checkpoint_page *expected = &store->slots[store->newest].pages[page];
    uint8_t *room = store->home->page_room;
    uint32_t len = (uint32_t)rb_disk_pad(expected->len);
    if (len == 0) {
        return true;
    }
    char name[STORE_NAME_BYTES];
    rb_store_file_name(store, name, rb_store_slot_names[slot]);
    store->stalls++;
    store->home->index_stalls++;
    for (uint32_t tries = 0; tries < READ_TRIES; tries++) {
        uint64_t size = 0;
        enum rb_err err = rb_disk_read_now(store->home->disk, name, rb_checkpoint_page_at(page),
                                           room, len, &size);
        if (err == RB_OK) {
            return rb_store_check_page(store, page, expected, room, (size_t)size);
        }
    }
    return false;
}

enum rb_err rb_store_read_page(void *ctx, uint32_t page, uint8_t *bytes, bool *ret_again)
{
    struct rb_msgstore *store = ctx;
    if (bytes != NULL) {
        rb_assert(store->newest >= 0 && page < store->slots[store->newest].page_count);
        const uint32_t len = store->slots[store->newest].pages[page].len;
        const uint8_t *const fetched = rb_store_fetched(store, page);
        if (fetched != NULL || rb_store_read_copy(store, store->newest, page)) {
            memcpy(bytes, fetched != NULL ? fetched : store->home->page_room, len);
            return RB_OK;
        }
        rb_store_damage(store, rb_store_slot_names[store->newest],
                        "page %u of the index is damaged", page);
        if (rb_store_read_copy(store, 1 - store->newest, page)) {
            memcpy(bytes, store->home->page_room, len);
            *ret_again = true;
            return RB_OK;
        }
    }
    rb_store_damage(store, NULL, "page %u of the index cannot be had again: %s", page,
                    bytes == NULL ? "memory or the scratch file has failed"
                                  : "neither checkpoint has it");
    rb_index_lose(store->index);
    rb_store_tell(store, TELL_LOST);
    rb_store_wake(store);
    return RB_ERR_CORRUPT;
}

/* Invariant 5. */
bool rb_store_note_loss(struct rb_msgstore *store)
{
    if (store->notes_loss || store->memory || store->writing != NULL || store->founding != NULL) {
        return false;
    }
    rb_store_file_name(store, store->name, STORE_VERIFY_NAME);
    const enum rb_err err =
        rb_disk_open(store->home->disk, &store->op, store->name, RB_DISK_CREATE);
    store->notes_loss = err == RB_OK;
    store->op_count += store->notes_loss;
    return err == RB_ERR_FULL;
}

void rb_msgstore_charge(struct rb_msgstore *store, uint32_t *steps)
{
    struct rb_pages_spill *const spill = &store->home->index.spill;
    uint64_t cost = ((uint64_t)store->stalls + spill->stalls) * RB_INDEX_LOAD_STEPS;
    *steps = *steps > cost ? *steps - (uint32_t)cost : 0;
    store->stalls = spill->stalls = 0;
}

/* ---- leaving ---- */

void rb_store_pages_durable(struct rb_msgstore *store)
{
    if (store->newest >= 0) { /* invariant 1 */
        uint64_t newest = store->slots[store->newest].kept;
        uint64_t other = store->slots[1 - store->newest].kept;
        rb_index_set_durable(store->index, other != 0 && other < newest ? other : newest);
    }
}

/* What the indexes may hold so that one of so many `parts` stays free, if `users` grow at once. */
static uint64_t room_for_pages(const struct rb_msgstore_home *home, uint32_t parts, uint32_t users)
{
    const struct rb_budget *const budget = home->budget;
    const uint64_t bytes = home->index.bytes, left = rb_budget_left(budget);
    const uint64_t kept = budget->reach_bytes / parts + budget->open_count * budget->reserve_bytes;
    return left >= kept ? bytes + (left - kept) / users : bytes - rb_min(bytes, kept - left);
}

void rb_store_limit_index(struct rb_msgstore_home *home)
{
    struct rb_pages_home *const index = &home->index;
    const struct rb_budget_pool *const pool = home->budget == NULL ? NULL : home->budget->pool;
    const uint64_t before = index->limit_bytes;
    index->limit_bytes =
        rb_budget_index_limit(home->budget, &home->user, home->options.index_bytes, index->bytes);
    index->spill.above_bytes = UINT64_MAX;
    if (pool != NULL) {
        index->limit_bytes =
            rb_min(index->limit_bytes, rb_max(room_for_pages(home, YIELD_PARTS, 1),
                                              (uint64_t)OPEN_PAGES * RB_PAGE_BYTES));
        index->spill.above_bytes = rb_max(
            index->limit_bytes, room_for_pages(home, SPILL_PARTS, pool->options.shard_count));
    }
    if (index->limit_bytes < before && index->bytes > index->limit_bytes) {
        home->relieve_count = RELIEVE_ROUNDS * home->store_count;
    }
}

uint64_t rb_store_away_bytes(const struct rb_msgstore_home *home)
{
    const struct rb_pages_home *const index = &home->index;
    return (index->away_count - rb_min(index->away_count, index->spill.end)) * RB_PAGE_BYTES;
}

uint64_t rb_store_room_bytes(const struct rb_msgstore_home *home)
{
    if (home->budget == NULL || home->budget->pool == NULL) {
        return UINT64_MAX;
    }
    return rb_max(room_for_pages(home, SPILL_PARTS, 1), home->index.bytes) - home->index.bytes;
}

static void drop_pages(struct rb_msgstore_home *home)
{
    rb_pages_home_trim(&home->index);
    for (uint32_t i = 0;
         i < STORES && home->index.bytes > home->index.limit_bytes && !rb_list_empty(&home->stores);
         i++) {
        struct rb_msgstore *store = RB_CONTAINER(home->stores.next, struct rb_msgstore, link);
        if (!rb_index_relieve(store->index, LOOKS)) {
            return; /* the next poll continues */
        }
        rb_list_remove(&store->link);
        rb_list_append(&home->stores, &store->link);
        home->relieve_count -= home->relieve_count > 0;
    }
    if (home->index.bytes <= home->index.limit_bytes || home->store_count == 0) {
        home->relieve_count = 0;
    }
}

static uint64_t page_transfers(const struct rb_msgstore_home *home)
{
    return home->index.loads + home->index.spill.writes;
}

void rb_store_relieve(struct rb_msgstore_home *home)
{
    drop_pages(home);
    home->turn_transfers = home->seen_transfers = page_transfers(home);
}

/* A call drops pages only of its own store, and a turn may change thousands of stores. */
bool rb_msgstore_home_stalls(struct rb_msgstore_home *home)
{
    if (page_transfers(home) == home->seen_transfers) {
        return false;
    }
    drop_pages(home);
    home->seen_transfers = page_transfers(home);
    return home->seen_transfers >= home->turn_transfers + TURN_TRANSFERS;
}

bool rb_msgstore_home_spills(const struct rb_msgstore_home *home)
{
    return home->index.spill.count > 0;
}

uint32_t rb_store_first_page(const struct rb_msgstore_home *home, uint32_t page_count)
{
    /* Other shards open their stores at the same time, so only an equal part is certain. */
    const struct rb_budget_pool *const pool = home->budget == NULL ? NULL : home->budget->pool;
    const uint64_t equal =
        home->options.index_bytes / (pool == NULL ? 1 : pool->options.shard_count);
    const uint64_t limit = equal < home->index.limit_bytes ? equal : home->index.limit_bytes;
    uint64_t left = home->index.bytes < limit ? (limit - home->index.bytes) / RB_PAGE_BYTES : 0;
    bool cached = page_count > RB_INDEX_FOLLOWED_PAGES &&
                  home->options.index_cache_bytes < home->options.index_bytes;
    left = left < OPEN_PAGES || cached ? OPEN_PAGES : left;
    /* the first page stays as well */
    return left >= page_count ? 0 : page_count - (uint32_t)left + 1;
}
