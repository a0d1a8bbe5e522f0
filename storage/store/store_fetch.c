/* store_fetch.c - reads index pages that a get needs, while the shard works on.
 *
 *   FREE --get, read ahead--> OPENING --> READING --> page into the index, waits end --> FREE
 *
 * 1. The number of a page chooses its fetch. A get that finds it busy with another page waits for
 *    that one, and asks again.
 * 2. A fetch only saves waiting. If it fails, or its bytes are not the page's present ones, the page
 *    is read as for any other call (store_index.c), which also deals with damage.
 * 3. Fetches begin only while all of them would fit below the home's limit, and if the home
 *    caches pages at all. Otherwise a page could leave again before the get that waited has used it.
 */
#include "storage/store/store_opening.h"

static struct store_fetch *fetch_of(struct rb_msgstore_home *home, uint32_t page)
{
    return &home->fetches[page % STORE_FETCHES];
}

struct store_fetch *rb_store_fetch(struct rb_msgstore *store, uint64_t seq, bool begin)
{
    struct rb_msgstore_home *home = store->home;
    uint32_t page;
    if (!rb_index_needs_page(store->index, seq, &page) || home->index.cache_pages == 0 ||
        home->index.bytes + (uint64_t)STORE_FETCHES * RB_PAGE_BYTES > home->index.limit_bytes) {
        return NULL;
    }
    struct store_fetch *fetch = fetch_of(home, page);
    if (fetch->store != NULL || !begin) {
        return fetch;
    }
    rb_store_own(home, &fetch->op, STORE_OP_FETCH);
    rb_store_file_name(store, fetch->name, rb_store_slot_names[store->newest]);
    if (rb_disk_open(home->disk, &fetch->op, fetch->name, 0) != RB_OK) {
        return NULL;
    }
    fetch->store = store;
    fetch->page = page;
    store->op_count++;
    return fetch;
}

const uint8_t *rb_store_fetched(const struct rb_msgstore *store, uint32_t page)
{
    const struct store_fetch *fetch = fetch_of(store->home, page);
    bool there = fetch->store == store && fetch->page == page && !fetch->op.in_flight &&
                 fetch->op.kind == RB_DISK_READ && fetch->op.err == RB_OK;
    return there && rb_store_check_page(store, page, &store->slots[store->newest].pages[page],
                                        fetch->bytes, (size_t)fetch->op.size)
               ? fetch->bytes
               : NULL;
}

static bool start_read(struct rb_msgstore_home *home, struct store_fetch *fetch)
{
    if (fetch->bytes == NULL) {
        fetch->bytes = rb_store_take_aligned(home, RB_PAGE_BYTES);
    }
    return fetch->bytes != NULL &&
           rb_disk_read(home->disk, &fetch->op, fetch->file, rb_checkpoint_page_at(fetch->page),
                        fetch->bytes, RB_PAGE_BYTES) == RB_OK;
}

void rb_store_fetch_completed(struct rb_msgstore_home *home, struct store_fetch *fetch)
{
    struct rb_msgstore *store = fetch->store;
    if (fetch->op.kind == RB_DISK_OPEN && fetch->op.err == RB_OK) {
        fetch->file = fetch->op.file;
        if (store->state == STORE_READY && start_read(home, fetch)) {
            return;
        }
    }
    if (fetch->file != NULL) {
        rb_disk_close(home->disk, fetch->file);
    }
    if (store->state == STORE_READY) {
        rb_index_read_page(store->index, fetch->page);
    } else {
        rb_store_wake(store);
    }
    store->op_count--;
    rb_store_end_waits(home, &fetch->waits);
    *fetch = (struct store_fetch){ .bytes = fetch->bytes };
}

void rb_store_fetches_shed(struct rb_msgstore_home *home)
{
    for (uint32_t i = 0; i < STORE_FETCHES; i++) {
        rb_store_end_waits(home, &home->fetches[i].waits);
    }
}

bool rb_store_fetches_unwait(struct rb_msgstore_home *home, const struct rb_msgstore_wait *wait)
{
    for (uint32_t i = 0; i < STORE_FETCHES; i++) {
        if (rb_store_unlink_wait(&home->fetches[i].waits, wait)) {
            return true;
        }
    }
    return false;
}

void rb_store_fetches_free(struct rb_msgstore_home *home)
{
    for (uint32_t i = 0; i < STORE_FETCHES; i++) {
        rb_store_give_aligned(home, home->fetches[i].bytes, RB_PAGE_BYTES);
    }
}
