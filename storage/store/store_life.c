/* store_life.c - opens, closes and destroys stores.
 *
 *   open -> OPENED
 *   close -> operations in flight end -> CLOSED
 *   destroy -> operations in flight end -> its turn -> list -> remove each file -> sync
 *     -> remove the directory -> CLOSED
 */
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgmove.h"
#include "storage/store/store_inside.h"
#include "storage/store/store_opening.h"

#define NAMES_BYTES (16u << 10)
#define NAMES_BYTES_MAX (64u << 20)
/* Stores that remove their files at once, since all other work on names waits behind their operations. One more
 * may for each DOOMED_PER_REMOVER that wait, so that removals keep up with creations. */
#define REMOVERS_MIN 2u
#define DOOMED_PER_REMOVER 2048u

/* ---- opening ---- */

void rb_store_link(struct rb_msgstore *store, struct rb_msgstore_home *home)
{
    store->home = home;
    rb_budget_set_whole(&store->budget, home->budget);
    rb_store_own(home, &store->op, STORE_OP_STORE);
    rb_list_append(&home->stores, &store->link);
    home->store_count++;
    rb_list_append(&home->seen, &store->round_link);
}

static void init_store(struct rb_msgstore *store, struct rb_msgstore_home *home,
                       const struct rb_msgstore_options *options)
{
    struct rb_list *lists[] = { &store->busy_link, &store->told_link, &store->partial_link,
                                &store->dead,      &store->unsynced,  &store->candidates,
                                &store->erasing,   &store->mended,    &store->refused_link,
                                &store->wipe.link, &store->pins,      &store->doomed_link };
    for (size_t i = 0; i < sizeof(lists) / sizeof(lists[0]); i++) {
        rb_list_init(lists[i]);
    }
    store->owner = options->owner;
    store->removed = options->removed;
    store->subjects = options->subjects;
    store->memory = options->directory == NULL;
    store->next_serial = 1;
    store->generation = 1;
    store->newest = -1;
    store->unstaged_slots = 2;
    rb_store_link(store, home);
}

enum rb_err rb_store_set_directory(struct rb_msgstore *store, const char *directory)
{
    size_t len = strlen(directory);
    if (len == 0 || len > RB_MSGSTORE_DIRECTORY_MAX || directory[len - 1] == '/' ||
        store->home->disk == NULL) {
        return RB_ERR_INVALID;
    }
    memcpy(store->directory, directory, len + 1);
    const char *slash = strrchr(directory, '/');
    size_t parent = slash == NULL ? 0 : (size_t)(slash - directory);
    memset(store->parent, 0, sizeof(store->parent));
    memcpy(store->parent, slash == NULL ? "." : directory, parent == 0 ? 1 : parent);
    return RB_OK;
}

enum rb_err rb_msgmove_prepare(struct rb_msgstore_home *home)
{
    if (home->page_room == NULL) {
        home->page_room = rb_store_take_aligned(home, (size_t)2 * RB_PAGE_BYTES);
        home->page_scratch = home->page_room == NULL ? NULL : home->page_room + RB_PAGE_BYTES;
        home->index.spill.room = home->page_room;
        home->index.spill.disk = home->disk;
    }
    return home->page_room == NULL ? RB_ERR_MEMORY : RB_OK;
}

enum rb_err rb_msgstore_open(struct rb_msgstore_home *home,
                             const struct rb_msgstore_options *options,
                             struct rb_msgstore **ret_store)
{
    struct rb_msgstore *store = rb_alloc(home->budget, sizeof(*store));
    if (store == NULL) {
        return RB_ERR_MEMORY;
    }
    init_store(store, home, options);
    enum rb_err err = store->memory ? RB_OK : rb_store_set_directory(store, options->directory);
    if (err == RB_OK) {
        err = rb_index_create(&store->budget, &store->index);
    }
    if (err == RB_OK) {
        rb_index_join(store->index, &home->index, store->memory ? NULL : rb_store_read_page, store);
    }
    if (err == RB_OK && !store->memory) {
        err = rb_msgmove_prepare(home);
    }
    if (err == RB_OK && !store->memory) {
        err = rb_store_open_begin(store);
    }
    if (err != RB_OK) {
        rb_store_free(store);
        return err;
    }
    if (store->memory) {
        store->state = STORE_READY;
        rb_store_tell(store, TELL_OPENED);
    } else {
        rb_store_wake(store);
    }
    *ret_store = store;
    return RB_OK;
}

void rb_msgstore_compress(struct rb_msgstore *store, bool on)
{
    store->packs = on && !store->memory;
}

void rb_msgstore_count_as_memory(struct rb_msgstore *store, bool on)
{
    store->as_memory = on;
}

bool rb_msgstore_is_open(const struct rb_msgstore *store)
{
    return store->state == STORE_READY;
}

bool rb_msgstore_lost(const struct rb_msgstore *store)
{
    return rb_index_lost(store->index);
}

bool rb_msgstore_lacks(const struct rb_msgstore *store)
{
    return store->lacks;
}

uint64_t rb_msgstore_missing(const struct rb_msgstore *store)
{
    uint64_t count = 0;
    for (uint32_t i = 0; store->lacks && i < store->segment_count; i++) {
        const struct store_segment *const segment = store->segments[i];
        count += segment->missing && !segment->remote ? segment->live_count : 0;
    }
    return count;
}

void rb_msgstore_give(struct rb_msgstore *store, void *owner,
                      void (*removed)(void *owner, uint64_t seq, uint64_t bytes,
                                      struct rb_slice subject))
{
    store->owner = owner;
    store->removed = removed;
}

void rb_msgstore_want_subjects(struct rb_msgstore *store, bool subjects)
{
    store->subjects = subjects;
}

uint64_t rb_msgstore_restored(const struct rb_msgstore *store, struct rb_slice *ret_blob)
{
    *ret_blob = store->blob;
    return store->restored_index;
}

void rb_msgstore_forget_blob(struct rb_msgstore *store)
{
    rb_msgstore_home_discard(store->home, store->blob_memory, store->blob_memory_bytes);
    store->blob_memory = NULL;
    store->blob = rb_slice_of(NULL, 0);
}

uint64_t rb_msgstore_durable_index(const struct rb_msgstore *store)
{
    return store->before_index;
}

/* A changed page is written to both files in turn. Pages that the other file has lacked for longer
 * are not counted, since they must be written there whenever the next checkpoint comes. */
uint64_t rb_msgstore_checkpoint_bytes(const struct rb_msgstore *store)
{
    uint64_t since = store->newest < 0 ? 0 : store->slots[store->newest].freeze;
    uint64_t pages = rb_index_changed_bytes(store->index, since);
    uint64_t changed = store->changes * RB_DISK_ALIGN; /* a small store has barely filled a page */
    uint64_t bytes = 4 * RB_DISK_ALIGN;                /* headers, table */
    bytes += (uint64_t)store->segment_count * CHECKPOINT_SEGMENT_BYTES + store->saved_blob_bytes;
    return bytes + 2 * (changed < pages ? changed : pages);
}

/* ---- the end ---- */

/* Drops all waits and events of a store. */
static void forget_all(struct rb_msgstore *store)
{
    struct rb_msgstore_home *home = store->home;
    struct rb_msgstore_wait **at = &home->ready;
    while (*at != NULL) {
        struct rb_msgstore_wait *wait = *at;
        if (wait->store == store) {
            *at = wait->next;
            wait->waiting = false;
            wait->next = NULL;
        } else {
            at = &wait->next;
        }
    }
    home->ready_end = at;
    struct rb_list *next;
    for (struct rb_list *item = home->damages.next; item != &home->damages; item = next) {
        struct store_damage *damage = RB_CONTAINER(item, struct store_damage, link);
        next = item->next;
        if (damage->store == store) {
            rb_list_remove(item);
            rb_free(home->budget, damage, sizeof(*damage));
            home->damage_count--;
        }
    }
    store->told = 0;
    rb_list_remove(&store->told_link);
}

static void shed_segment(struct store_segment *segment)
{
    rb_store_parts_shed(segment);
    for (uint32_t i = 0; i < segment->block_count; i++) {
        struct store_block *block = segment->blocks[i];
        if (block != NULL) {
            rb_store_end_waits(segment->store->home, &block->waits);
        }
        if (block != NULL && !block->op.in_flight) {
            rb_store_block_drop(block);
        }
    }
}

static void begin_end(struct rb_msgstore *store, bool destroy)
{
    rb_assert(store->state != STORE_CLOSING && store->state != STORE_CLOSED);
    store->state = STORE_CLOSING;
    rb_list_remove(&store->wipe.link);
    store->destroying = destroy && !store->memory;
    rb_store_pins_end(store);
    rb_store_stage_free(store);
    for (uint32_t i = 0; i < store->segment_count; i++) {
        shed_segment(store->segments[i]);
    }
    for (struct rb_list *at = store->dead.next; at != &store->dead; at = at->next) {
        shed_segment(RB_CONTAINER(at, struct store_segment, dead_link));
    }
    rb_list_remove(&store->partial_link);
    rb_store_end_waits(store->home, &store->mend_waits);
    rb_store_end_waits(store->home, &store->remote_waits);
    rb_store_fetches_shed(store->home);
    forget_all(store);
    rb_store_wake(store);
}

void rb_msgstore_close(struct rb_msgstore *store)
{
    begin_end(store, false);
}

void rb_msgstore_destroy(struct rb_msgstore *store)
{
    begin_end(store, true);
}

static void free_segments(struct rb_msgstore *store)
{
    /* otherwise the disk has closed them */
    bool live = store->state == STORE_CLOSING && !store->home->ending;
    rb_store_view_free(store, live);
    while (store->segment_count > 0) {
        struct store_segment *segment = store->segments[--store->segment_count];
        if (live) {
            rb_store_file_close(segment);
        }
        rb_store_segment_free(segment);
    }
    while (!rb_list_empty(&store->dead)) {
        struct store_segment *segment =
            RB_CONTAINER(store->dead.next, struct store_segment, dead_link);
        if (live) {
            rb_store_file_close(segment);
        }
        rb_store_segment_free(segment);
    }
}

void rb_store_unlink(struct rb_msgstore *store)
{
    struct rb_msgstore_home *const home = store->home;
    for (int i = 0; i < 3; i++) {
        rb_store_slot_uncount(home, &store->slots[i]);
    }
    rb_list_remove(&store->link);
    home->store_count--;
    rb_list_remove(&store->busy_link);
    rb_list_remove(&store->told_link);
    rb_list_remove(&store->partial_link);
    rb_list_remove(&store->round_link);
    rb_list_remove(&store->wipe.link);
    rb_list_remove(&store->refused_link);
    home->moving_bytes -= store->moving_bytes;
    store->moving_bytes = 0;
}

void rb_store_free(struct rb_msgstore *store)
{
    struct rb_msgstore_home *home = store->home;
    rb_store_pins_end(store);
    rb_store_opening_free(store);
    rb_store_writing_free(store);
    rb_store_stage_free(store);
    free_segments(store);
    for (int i = 0; i < 3; i++) {
        rb_free(home->budget, store->slots[i].pages,
                store->slots[i].page_cap * sizeof(*store->slots[i].pages));
    }
    rb_free(home->budget, store->segments, store->segment_cap * sizeof(*store->segments));
    rb_store_mend_free(store);
    rb_free(home->budget, store->damaged, store->damaged_cap * sizeof(*store->damaged));
    rb_msgstore_forget_blob(store);
    rb_free(home->budget, store->names, store->names_cap);
    if (store->index != NULL) {
        rb_index_destroy(store->index);
    }
    rb_store_unlink(store);
    rb_free(home->budget, store, sizeof(*store));
}

enum end_step { END_LIST, END_REMOVE, END_SYNC, END_DIRECTORY, END_PARENT, END_DONE };

/* Makes room for the names; false: no memory, and the files stay. */
static bool names_room(struct rb_msgstore *store)
{
    return store->names_cap < NAMES_BYTES_MAX &&
           RB_GROW(store->home->budget, store->names, store->names_cap, NAMES_BYTES);
}

static enum rb_err start_end(struct rb_msgstore *store)
{
    struct rb_disk *disk = store->home->disk;
    switch ((enum end_step)store->end_step) {
    case END_LIST:
        if (store->names == NULL && !names_room(store)) {
            return RB_ERR_MEMORY;
        }
        return rb_disk_list(disk, &store->op, store->directory, store->names, store->names_cap);
    case END_REMOVE:
        rb_store_file_name(store, store->name, store->names + store->names_at);
        return rb_disk_remove(disk, &store->op, store->name);
    case END_SYNC: /* so that no file reappears in a new directory of the same name */
        return rb_disk_sync_directory(disk, &store->op, store->directory);
    case END_DIRECTORY:
        return rb_disk_remove_directory(disk, &store->op, store->directory);
    case END_PARENT:
        return rb_disk_sync_directory(disk, &store->op, store->parent);
    case END_DONE:
        break;
    }
    return RB_ERR_MEMORY;
}

static void after_list(struct rb_msgstore *store, const struct rb_disk_op *op)
{
    if (op->err == RB_ERR_FULL && names_room(store)) {
        return; /* lists again with more room */
    }
    store->names_bytes = op->err == RB_OK ? (uint32_t)op->size : 0;
    store->end_step = op->err != RB_OK ? END_DONE : op->size > 0 ? END_REMOVE : END_DIRECTORY;
}

void rb_store_end_done(struct rb_msgstore *store, struct rb_disk_op *op)
{
    if (op->kind == RB_DISK_OPEN && op->err == RB_OK) { /* started before the store was closed */
        rb_disk_close(store->home->disk, op->file);
    }
    if (!store->ending) {
        return;
    }
    switch ((enum end_step)store->end_step) {
    case END_LIST:
        after_list(store, op);
        break;
    case END_REMOVE: /* a file that cannot be removed stays, with the directory */
        store->names_at += (uint32_t)strlen(store->names + store->names_at) + 1;
        if (store->names_at >= store->names_bytes) {
            store->end_step = END_SYNC;
        }
        break;
    default:
        store->end_step++;
        break;
    }
}

static void choose_removers(struct rb_msgstore_home *home)
{
    while (home->doomed_count > 0 &&
           home->removing_count < REMOVERS_MIN + home->doomed_count / DOOMED_PER_REMOVER) {
        struct rb_msgstore *const store =
            RB_CONTAINER(rb_list_pop(&home->doomed), struct rb_msgstore, doomed_link);
        home->doomed_count--;
        home->removing_count++;
        store->removes = true;
        rb_store_wake(store);
    }
}

static bool may_remove(struct rb_msgstore *store)
{
    struct rb_msgstore_home *const home = store->home;
    if (!store->removes && rb_list_empty(&store->doomed_link)) {
        rb_list_append(&home->doomed, &store->doomed_link);
        home->doomed_count++;
        choose_removers(home);
    }
    return store->removes;
}

bool rb_store_end_step(struct rb_msgstore *store)
{
    if (store->op_count > 0) {
        return false;
    }
    if (store->destroying && store->end_step != END_DONE) {
        rb_store_opening_free(store);
        rb_store_writing_free(store);
        free_segments(store);
        if (!may_remove(store)) {
            return false;
        }
        enum rb_err err = start_end(store);
        if (err == RB_ERR_FULL) {
            return true;
        }
        if (err == RB_OK) {
            store->ending = true;
            store->op_count++;
            return false;
        }
    }
    rb_store_opening_free(store);
    rb_store_writing_free(store);
    free_segments(store);
    store->home->removing_count -= store->removes;
    choose_removers(store->home);
    store->state = STORE_CLOSED;
    rb_store_tell(store, TELL_CLOSED);
    return false;
}
