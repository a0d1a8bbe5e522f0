/* msgstore_model.c - a message store that is too simple to be wrong (docs of each call:
 * ringbus/msgstore.h).
 *
 * Invariants:
 * 1. `messages` is ascending by sequence; every query is a scan of it. Nothing is cached but the
 *    sums in `state`.
 * 2. A file store on the shelf is at most two images: its newest checkpoint, and the one before.
 * 3. Events come out of poll() only: those queued first, then LOADED in the order of the gets.
 */
#include "msgstore_model.h"

#include "msgstore_model_inside.h"
#include "ringbus/msgmend.h"
#include "ringbus/msgtidy.h"
#include "ringbus/msgview.h"
#include "ringbus/msgwipe.h"

static struct shelf *shelves;

void rb_model_image_add(struct image *image, const struct message *message)
{
    if (image->count == image->cap) {
        image->cap = image->cap == 0 ? 16 : 2 * image->cap;
        image->messages = must(realloc(image->messages, image->cap * sizeof(*image->messages)));
    }
    image->messages[image->count++] = *message;
}

static struct image image_copy(const struct image *from)
{
    struct image copy = *from;
    copy.messages = NULL;
    copy.count = copy.cap = 0;
    copy.blob = copy_of(from->blob, from->blob_len);
    for (size_t i = 0; i < from->count; i++) {
        struct message message = from->messages[i];
        message.content = copy_of(message.content, content_len(&message));
        rb_model_image_add(&copy, &message);
    }
    return copy;
}

static void image_free(struct image *image)
{
    for (size_t i = 0; i < image->count; i++) {
        free(image->messages[i].content);
    }
    free(image->messages);
    free(image->blob);
    *image = (struct image){ 0 };
}

/* ---- the shelf ---- */

static struct shelf *shelf_find(struct rb_disk *disk, const char *directory)
{
    for (struct shelf *shelf = shelves; shelf != NULL; shelf = shelf->next) {
        if (shelf->disk == disk && strcmp(shelf->directory, directory) == 0) {
            return shelf;
        }
    }
    struct shelf *shelf = must(calloc(1, sizeof(*shelf)));
    shelf->disk = disk;
    shelf->directory = copy_of(directory, strlen(directory));
    shelf->next = shelves;
    shelves = shelf;
    return shelf;
}

static void shelf_free(struct shelf *shelf)
{
    struct shelf **at = &shelves;
    while (*at != shelf) {
        at = &(*at)->next;
    }
    *at = shelf->next;
    for (uint32_t i = 0; i < shelf->image_count; i++) {
        image_free(&shelf->images[i]);
    }
    free(shelf->directory);
    free(shelf);
}

static void shelf_put(struct shelf *shelf, struct image *image)
{
    if (shelf->image_count == 2) {
        image_free(&shelf->images[0]);
        shelf->images[0] = shelf->images[1];
        shelf->image_count = 1;
    }
    shelf->images[shelf->image_count++] = *image;
    *image = (struct image){ 0 };
}

void rb_msgstore_model_wipe(void)
{
    while (shelves != NULL) {
        rb_assert(!shelves->open);
        shelf_free(shelves);
    }
}

/* ---- homes and events ---- */

enum rb_err rb_msgstore_home_create(const struct rb_msgstore_home_options *options,
                                    struct rb_msgstore_home **ret_home)
{
    struct rb_msgstore_home *home = must(calloc(1, sizeof(*home)));
    home->options = *options;
    *ret_home = home;
    return RB_OK;
}

/** Frees the store; its checkpoints stay on the shelf. */
static void store_free(struct rb_msgstore *store)
{
    struct rb_msgstore **at = &store->home->stores;
    while (*at != store) {
        at = &(*at)->next;
    }
    *at = store->next;
    for (size_t i = 0; i < store->load_count; i++) {
        store->loads[i].wait->waiting = false;
        store->loads[i].wait->store = NULL;
    }
    for (struct rb_msgstore_cursor *cursor = store->cursors; cursor != NULL;
         cursor = cursor->next) {
        cursor->store = NULL; /* after a crash */
    }
    rb_budget_give(store->home->options.budget, store->now.bytes);
    image_free(&store->now);
    image_free(&store->taken);
    free(store->restored);
    free(store->loads);
    if (store->shelf != NULL) {
        store->shelf->open = false;
    }
    free(store);
}

void rb_msgstore_home_destroy(struct rb_msgstore_home *home)
{
    rb_assert(home->stores == NULL && home->queue_count == 0);
    free(home->queue);
    free(home);
}

void rb_msgstore_model_crash(struct rb_msgstore_home *home)
{
    while (home->stores != NULL) {
        store_free(home->stores);
    }
    home->queue_count = 0;
    rb_msgstore_home_destroy(home);
}

void rb_msgstore_home_complete(struct rb_msgstore_home *home, struct rb_disk_op *op)
{
    (void)home;
    (void)op;
    rb_unreachable("the model starts no operation of a disk");
}

struct rb_msgstore_event *rb_model_queue_event(struct rb_msgstore *store,
                                               enum rb_msgstore_event_kind kind)
{
    struct rb_msgstore_home *home = store->home;
    if (home->queue_count == home->queue_cap) {
        home->queue_cap = home->queue_cap == 0 ? 16 : 2 * home->queue_cap;
        home->queue = must(realloc(home->queue, home->queue_cap * sizeof(*home->queue)));
    }
    struct rb_msgstore_event *event = &home->queue[home->queue_count++];
    *event = (struct rb_msgstore_event){ .kind = kind, .store = store, .owner = store->owner };
    return event;
}

/** Ends the checkpoint in flight. */
static void end_checkpoint(struct rb_msgstore *store)
{
    enum rb_err err = store->checkpoint_err;
    uint64_t index = store->taken.index;
    store->checkpointing = false;
    if (err == RB_OK) {
        shelf_put(store->shelf, &store->taken);
        store->home->stats.checkpoints++;
    } else {
        image_free(&store->taken);
        store->home->stats.write_errors++;
    }
    struct rb_msgstore_event *event = rb_model_queue_event(store, RB_MSGSTORE_CHECKPOINTED);
    event->err = err;
    event->index = index;
}

struct message *rb_model_message_at(const struct rb_msgstore *store, uint64_t seq)
{
    for (size_t low = 0, high = store->now.count; low < high;) {
        size_t middle = low + (high - low) / 2;
        struct message *message = &store->now.messages[middle];
        if (message->seq == seq) {
            return message;
        }
        if (message->seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return NULL;
}

/** Returns as many LOADED events as there is room for. */
static uint32_t give_loads(struct rb_msgstore_home *home, uint32_t count)
{
    for (struct rb_msgstore *store = home->stores; store != NULL; store = store->next) {
        size_t given = 0;
        while (given < store->load_count && count < RB_MSGSTORE_EVENTS_MAX) {
            struct load *load = &store->loads[given++];
            struct message *message = rb_model_message_at(store, load->seq);
            if (message != NULL) {
                message->warm = true;
            }
            load->wait->waiting = false;
            load->wait->store = NULL;
            home->stats.loads++;
            home->given[count++] = (struct rb_msgstore_event){ .kind = RB_MSGSTORE_LOADED,
                                                               .store = store,
                                                               .owner = store->owner,
                                                               .wait = load->wait };
        }
        store->load_count -= given;
        if (store->load_count > 0) {
            memmove(store->loads, store->loads + given, store->load_count * sizeof(*store->loads));
        }
    }
    return count;
}

uint32_t rb_msgstore_home_poll(struct rb_msgstore_home *home, struct rb_msgstore_event **ret_events)
{
    if (!home->hold_checkpoints) {
        for (struct rb_msgstore *store = home->stores; store != NULL; store = store->next) {
            if (store->checkpointing && !store->closing) {
                end_checkpoint(store);
            }
        }
    }
    uint32_t count = 0;
    while (count < home->queue_count && count < RB_MSGSTORE_EVENTS_MAX) {
        home->given[count] = home->queue[count];
        if (home->given[count].kind == RB_MSGSTORE_CLOSED) {
            store_free(home->given[count].store); /* the event's pointer is a name now */
        }
        count++;
    }
    home->queue_count -= count;
    if (home->queue_count > 0) {
        memmove(home->queue, home->queue + count, home->queue_count * sizeof(*home->queue));
    }
    if (!home->hold_loads) {
        count = give_loads(home, count);
    }
    *ret_events = home->given;
    return count;
}

uint64_t rb_msgstore_home_due(const struct rb_msgstore_home *home)
{
    return UINT64_MAX;
}

void rb_msgstore_home_flush(struct rb_msgstore_home *home)
{
    (void)home; /* no operation waits for a disk here */
}

void rb_msgstore_home_discard(struct rb_msgstore_home *home, void *ptr, size_t bytes)
{
    rb_free(home->options.budget, ptr, bytes);
}

bool rb_msgstore_home_pressure(const struct rb_msgstore_home *home)
{
    return home->pressure;
}

uint64_t rb_msgstore_home_behind(const struct rb_msgstore_home *home)
{
    return 0;
}

bool rb_msgstore_home_full(const struct rb_msgstore_home *home)
{
    return false; /* its pressure means too much work, not a full disk */
}

void rb_msgstore_home_stats(const struct rb_msgstore_home *home,
                            struct rb_msgstore_home_stats *ret_stats)
{
    *ret_stats = home->stats;
    for (const struct rb_msgstore *store = home->stores; store != NULL; store = store->next) {
        ret_stats->index_bytes += store->now.count * sizeof(struct message);
        if (store->shelf != NULL) {
            ret_stats->disk_bytes += store->now.bytes;
        }
    }
}

/* ---- what tests do ---- */

void rb_msgstore_model_set_cold(struct rb_msgstore *store, bool cold)
{
    store->cold = cold;
    for (size_t i = 0; i < store->now.count; i++) {
        store->now.messages[i].warm = false;
    }
}

void rb_msgstore_model_hold_loads(struct rb_msgstore_home *home, bool hold)
{
    home->hold_loads = hold;
}

void rb_msgstore_model_hold_checkpoints(struct rb_msgstore_home *home, bool hold)
{
    home->hold_checkpoints = hold;
}

void rb_msgstore_model_fail_checkpoints(struct rb_msgstore_home *home, enum rb_err err)
{
    home->fail_checkpoints = err;
}

void rb_msgstore_model_fail_opens(struct rb_msgstore_home *home, enum rb_err err)
{
    home->fail_opens = err;
}

bool rb_msgstore_model_damage(struct rb_msgstore *store, uint64_t seq)
{
    struct message *message = rb_model_message_at(store, seq);
    if (message != NULL) {
        message->damaged = true;
    }
    return message != NULL;
}

void rb_msgstore_model_set_pressure(struct rb_msgstore_home *home, bool pressure)
{
    home->pressure = pressure;
}

/* ---- stores ---- */

enum rb_err rb_msgstore_open(struct rb_msgstore_home *home,
                             const struct rb_msgstore_options *options,
                             struct rb_msgstore **ret_store)
{
    struct shelf *shelf = NULL;
    if (options->directory != NULL) {
        if (home->options.disk == NULL || options->directory[0] == 0) {
            return RB_ERR_INVALID;
        }
        shelf = shelf_find(home->options.disk, options->directory);
        if (shelf->open) {
            return RB_ERR_INVALID;
        }
        shelf->open = true;
    }
    struct rb_msgstore *store = must(calloc(1, sizeof(*store)));
    store->home = home;
    store->owner = options->owner;
    store->removed = options->removed;
    store->subjects = options->subjects;
    store->shelf = shelf;
    store->now.first_seq = 1;
    if (shelf != NULL && shelf->image_count > 0) {
        store->now = image_copy(&shelf->images[shelf->image_count - 1]);
        store->restored = store->now.blob;
        store->restored_len = store->now.blob_len;
        store->now.blob = NULL;
        store->now.blob_len = 0;
        store->restored_index = store->checkpoint_index = store->now.index;
    }
    if (!rb_budget_take(home->options.budget, store->now.bytes)) {
        image_free(&store->now);
        free(store->restored);
        free(store);
        shelf->open = false; /* a memory store begins with no bytes */
        return RB_ERR_MEMORY;
    }
    struct rb_msgstore **end = &home->stores;
    while (*end != NULL) {
        end = &(*end)->next;
    }
    *end = store;
    rb_model_queue_event(store, RB_MSGSTORE_OPENED)->err = home->fail_opens;
    *ret_store = store;
    return RB_OK;
}

void rb_msgstore_compress(struct rb_msgstore *store, bool on)
{
    rb_assert(!store->closing); /* there are no files */
}

bool rb_msgstore_lost(const struct rb_msgstore *store)
{
    return false;
}

bool rb_msgstore_lacks(const struct rb_msgstore *store)
{
    return false;
}

void rb_msgstore_give(struct rb_msgstore *store, void *owner,
                      void (*removed)(void *owner, uint64_t seq, uint64_t bytes,
                                      struct rb_slice subject))
{
    store->owner = owner;
    store->removed = removed;
}

/* It has no files that could be copied. */
void rb_msgmend_offer(struct rb_msgstore *store, bool offered)
{
}

uint64_t rb_msgmend_next(const struct rb_msgstore *store, uint64_t seq)
{
    return 0;
}

enum rb_err rb_msgmend_put(struct rb_msgstore *store, const struct rb_message *message)
{
    return RB_ERR_MISSING;
}

enum rb_err rb_msgmend_save(struct rb_msgstore *store)
{
    return RB_ERR_INVALID;
}

void rb_msgmend_give_up(struct rb_msgstore *store, uint64_t seq)
{
}

enum rb_err rb_msgview_begin(struct rb_msgstore *store, uint64_t index, struct rb_slice blob)
{
    return RB_ERR_INVALID;
}

uint32_t rb_msgview_files(const struct rb_msgstore *store)
{
    return 0;
}

struct rb_msgview_file rb_msgview_file(const struct rb_msgstore *store, uint32_t number)
{
    rb_unreachable("there are no files");
}

enum rb_err rb_msgview_read(struct rb_msgstore *store, uint32_t number, uint64_t offset,
                            uint32_t len)
{
    return RB_ERR_INVALID;
}

struct rb_slice rb_msgview_bytes(const struct rb_msgstore *store)
{
    return rb_slice_of(NULL, 0);
}

void rb_msgview_end(struct rb_msgstore *store)
{
}

void rb_msgstore_want_subjects(struct rb_msgstore *store, bool subjects)
{
    store->subjects = subjects;
}

void rb_msgstore_close(struct rb_msgstore *store)
{
    rb_assert(!store->closing && store->cursors == NULL);
    struct rb_msgstore_home *home = store->home;
    size_t kept = 0;
    for (size_t i = 0; i < home->queue_count; i++) {
        if (home->queue[i].store != store) {
            home->queue[kept++] = home->queue[i];
        }
    }
    home->queue_count = kept;
    for (size_t i = 0; i < store->load_count; i++) {
        store->loads[i].wait->waiting = false;
        store->loads[i].wait->store = NULL;
    }
    store->load_count = 0;
    store->closing = true;
    if (store->shelf != NULL) {
        store->shelf->open = false;
        store->shelf = NULL;
    }
    rb_model_queue_event(store, RB_MSGSTORE_CLOSED);
}

void rb_msgstore_destroy(struct rb_msgstore *store)
{
    struct shelf *shelf = store->shelf;
    rb_msgstore_close(store);
    if (shelf != NULL) {
        shelf_free(shelf);
    }
}

uint64_t rb_msgstore_restored(const struct rb_msgstore *store, struct rb_slice *ret_blob)
{
    *ret_blob = rb_slice_of(store->restored, store->restored_len);
    return store->restored_index;
}

enum rb_err rb_msgstore_checkpoint(struct rb_msgstore *store, uint64_t index, struct rb_slice blob)
{
    if (store->shelf == NULL) {
        return RB_ERR_INVALID;
    }
    if (store->checkpointing) {
        return RB_ERR_BUSY;
    }
    rb_assert(index >= store->checkpoint_index);
    free(store->restored); /* borrowed until here; `blob` may point to it */
    store->restored = copy_of(blob.ptr, blob.len);
    store->restored_len = blob.len;
    store->taken = image_copy(&store->now);
    free(store->taken.blob);
    store->taken.blob = copy_of(store->restored, blob.len);
    store->taken.blob_len = blob.len;
    store->taken.index = index;
    store->checkpoint_index = index;
    store->checkpoint_err = store->home->fail_checkpoints;
    store->checkpointing = true;
    return RB_OK;
}

uint64_t rb_msgstore_durable_index(const struct rb_msgstore *store)
{
    return store->shelf == NULL || store->shelf->image_count < 2 ? 0
                                                                 : store->shelf->images[0].index;
}

uint64_t rb_msgstore_checkpoint_bytes(const struct rb_msgstore *store)
{
    return store->shelf == NULL ? 0 : store->now.count * sizeof(struct message);
}

void rb_msgstore_count_as_memory(struct rb_msgstore *store, bool on)
{
    store->as_memory = on;
}

/* The model keeps no copy of an erased message. */
bool rb_msgwipe_any(const struct rb_msgstore_home *home)
{
    return false;
}

enum rb_msgwipe_state rb_msgwipe_state(const struct rb_msgstore *store)
{
    return RB_MSGWIPE_NONE;
}

void rb_msgwipe_begin(struct rb_msgstore *store)
{
}

uint64_t rb_msgwipe_begun_ns(const struct rb_msgstore *store)
{
    return 0;
}

uint64_t rb_msgstore_missing(const struct rb_msgstore *store)
{
    return 0;
}

void rb_msgstore_scan_until(struct rb_msgstore *store, uint64_t last_seq)
{
    /* The model has no segments. */
}

void rb_msgstore_compact_open(struct rb_msgstore *store)
{
    /* The model has no segments. */
}

uint64_t rb_msgtidy_waste(const struct rb_msgstore *store, uint64_t *ret_moved_bytes)
{
    *ret_moved_bytes = 0;
    return 0;
}

void rb_msgtidy_begin(struct rb_msgstore *store)
{
    rb_unreachable("the model wastes nothing");
}

bool rb_msgtidy_works(const struct rb_msgstore *store)
{
    return false;
}

void rb_msgstore_home_claim_again(struct rb_msgstore_home *home)
{
    /* The model does not compact. */
}

bool rb_msgstore_holds_dead_files(const struct rb_msgstore *store)
{
    return false;
}
