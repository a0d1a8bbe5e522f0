/* store_io.c - reads and writes blocks, and opens and closes files.
 *
 * 1. A block has one operation at a time; the bytes lent to it (up to flight_end, or all) do not
 *    change meanwhile.
 * 2. A failed write is repeated with the same bytes from memory, so its traces on the disk do not
 *    matter.
 * 3. A failed read is repeated, then done message by message (store_parts.c); a message that is
 *    still unreadable is damaged.
 * 4. Only rb_store_cache_evict evicts blocks, at the beginning of a poll.
 */
#include <string.h>

#include "storage/store/store_opening.h"

#define LOOKED_AT_MAX 64u
#define AHEAD_BLOCKS 4u /* for a reader that has crossed a block, if the cache has room */

/* ---- files ---- */

static bool close_idle_file(struct rb_msgstore_home *home)
{
    for (struct rb_list *at = home->files.next; at != &home->files; at = at->next) {
        struct store_segment *segment = RB_CONTAINER(at, struct store_segment, link);
        if (segment->op_count == 0) {
            rb_store_file_close(segment);
            return true;
        }
    }
    return false;
}

void rb_store_file_close(struct store_segment *segment)
{
    struct rb_msgstore_home *home = segment->store->home;
    if (segment->file != NULL) {
        rb_list_remove(&segment->link);
        rb_disk_close(home->disk, segment->file);
        segment->file = NULL;
        home->file_count--;
    }
}

struct rb_disk_file *rb_store_file(struct store_segment *segment)
{
    struct rb_msgstore *store = segment->store;
    struct rb_msgstore_home *home = store->home;
    if (segment->file != NULL) {
        rb_list_remove(&segment->link);
        rb_list_append(&home->files, &segment->link);
        return segment->file;
    }
    if (segment->missing || segment->busy != SEGMENT_IDLE || home->open_ns != 0 ||
        (home->file_count >= STORE_FILES_MAX && !close_idle_file(home))) {
        return NULL;
    }
    char file[STORE_FILE_BYTES];
    rb_store_serial_name(file, segment->serial);
    rb_store_file_name(store, segment->name, file);
    if (rb_disk_open(home->disk, &segment->op, segment->name,
                     segment->created ? 0 : RB_DISK_CREATE) == RB_OK) {
        segment->busy = SEGMENT_OPENING;
        segment->op_count++;
        store->op_count++;
        home->file_count++;
    }
    return NULL;
}

/* Handles a file that cannot be opened: ends its reads with an error; writes are tried again. */
static void give_up_file(struct store_segment *segment, enum rb_err err)
{
    char file[STORE_FILE_BYTES];
    rb_store_serial_name(file, segment->serial);
    segment->missing = true;
    rb_store_stage_fail(segment->store);
    segment->store->lacks = segment->store->lacks || segment->live_count > 0;
    rb_store_damage(segment->store, file, "%s, with %u messages",
                    err == RB_ERR_MISSING ? "the file is missing" : "the file cannot be opened",
                    segment->live_count);
    for (uint32_t i = 0; i < segment->block_count; i++) {
        struct store_block *block = segment->blocks[i];
        if (block != NULL && block->state == BLOCK_LOAD_QUEUED) {
            rb_store_block_drop(block);
        }
    }
    rb_store_parts_shed(segment);
}

static void segment_opened(struct rb_msgstore_home *home, struct store_segment *segment)
{
    struct rb_msgstore *store = segment->store;
    segment->busy = SEGMENT_IDLE;
    if (segment->op.err == RB_OK) {
        segment->file = segment->op.file;
        segment->room_bytes = segment->op.size;
        rb_list_append(&home->files, &segment->link);
        store->names_changed = store->names_changed || !segment->created;
        segment->created = true;
        segment->tries = 0;
        return;
    }
    home->file_count--;
    if (!segment->created) {
        home->write_errors++;
        rb_store_hold_writes(home, segment->op.err);
        rb_store_stage_fail(store);
    } else if (store->opening != NULL &&
               (segment->op.err == RB_ERR_DENIED || segment->op.err == RB_ERR_READ_ONLY)) {
        store->opening->err = segment->op.err; /* the start would wait for ever */
    } else if (rb_store_is_shortage(segment->op.err)) {
        store->retry_ns = home->open_ns = rb_env_now(home->env) + STORE_RETRY_NS;
    } else if (segment->op.err == RB_ERR_MISSING || ++segment->tries >= STORE_READ_TRIES) {
        give_up_file(segment, segment->op.err);
    }
}

void rb_store_segment_completed(struct rb_msgstore_home *home, struct store_segment *segment)
{
    struct rb_msgstore *store = segment->store;
    enum store_segment_busy was = segment->busy;
    segment->op_count--;
    store->op_count--;
    rb_store_wake(store);
    switch (was) {
    case SEGMENT_OPENING:
        segment_opened(home, segment);
        break;
    case SEGMENT_RESIZING:
        rb_store_resized(segment);
        break;
    case SEGMENT_SYNCING:
        segment->busy = SEGMENT_IDLE;
        if (store->state == STORE_READY) {
            rb_store_checkpoint_synced(store, segment, segment->op.err);
        }
        break;
    case SEGMENT_STAGE_SYNCING:
        segment->busy = SEGMENT_IDLE;
        if (store->state == STORE_READY) {
            rb_store_stage_synced(segment);
        }
        break;
    case SEGMENT_REMOVING:
        segment->busy = SEGMENT_IDLE;
        if (segment->op.err == RB_OK || segment->op.err == RB_ERR_MISSING) {
            segment->created = false;
            store->names_changed = true;
        } else {
            store->retry_ns = rb_env_now(home->env) + STORE_RETRY_NS;
        }
        break;
    case SEGMENT_IDLE:
        rb_unreachable("a completion without an operation");
    }
}

/* ---- what a block waits for ---- */

static void make_clean(struct rb_msgstore_home *home, struct store_block *block)
{
    const enum store_queue queue = block->checked != NULL             ? QUEUE_COLD
                                   : block->closed && !block->touched ? QUEUE_FRESH
                                                                      : QUEUE_USED;
    rb_list_remove(&block->link);
    rb_store_cache_add(home, &block->cached, block->cap, queue);
    block->state = BLOCK_CLEAN;
}

void rb_store_block_changed(struct store_block *block)
{
    struct rb_msgstore_home *home = block->segment->store->home;
    if (block->segment->store->memory || block->op.in_flight) {
        return;
    }
    rb_store_cache_remove(home, &block->cached);
    rb_list_remove(&block->link);
    if (block->wanted > block->written || block->redo_end > 0) {
        block->state = BLOCK_WRITE_QUEUED;
        rb_list_append(&home->writes, &block->link);
    } else if (block->used > block->written) {
        block->state = BLOCK_OPEN;
    } else {
        make_clean(home, block);
    }
}

/* ---- writes ---- */

/* Starts to write a block. False: no more writes can be started now. */
static bool start_write(struct rb_msgstore_home *home, struct store_block *block)
{
    struct store_segment *segment = block->segment;
    struct rb_msgstore *store = segment->store;
    if (!store->founded) {
        rb_store_found(store);
        return true;
    }
    struct rb_disk_file *file = rb_store_file(segment);
    if (file == NULL) {
        return true;
    }
    bool redoing = block->redo_end > 0;
    uint32_t begin = redoing ? block->redo : block->written;
    uint32_t end = redoing ? block->redo_end : rb_store_pack_end_of_run(block);
    if (!rb_store_grow(segment, (uint64_t)block->start + end)) {
        return true;
    }
    block->redoing = redoing;
    block->flight_end = end;
    const uint8_t *bytes;
    uint32_t len;
    if (!rb_store_pack_write(block, begin, end, &bytes, &len)) {
        return false;
    }
    if (rb_disk_write(home->disk, &block->op, file, block->start + begin, bytes, len) != RB_OK) {
        rb_store_pack_end(home, block);
        return false;
    }
    if (block->redoing) {
        block->redo_end = 0;
    }
    rb_list_remove(&block->link);
    block->state = BLOCK_WRITING;
    segment->op_count++;
    store->op_count++;
    home->write_count++;
    return true;
}

/* Counts the hole after a run that was written. */
static void count_hole(struct rb_msgstore_home *home, const struct store_block *block)
{
    struct store_segment *segment = block->segment;
    uint32_t hole = block->flight_end - block->written - block->op.len;
    segment->hole_bytes += hole;
    segment->late_holes += block->start + block->written < segment->marked_bytes ? 0 : hole;
    home->disk_bytes -= hole;
}

static void written(struct rb_msgstore_home *home, struct store_block *block)
{
    struct store_segment *segment = block->segment;
    struct rb_msgstore *store = segment->store;
    uint64_t end = (uint64_t)block->start + block->flight_end;
    home->write_total++;
    home->disk_full = false;
    if (end > segment->file_bytes) {
        home->disk_bytes += end - segment->file_bytes;
        segment->file_bytes = end;
    }
    segment->room_bytes = end > segment->room_bytes ? end : segment->room_bytes;
    if (rb_list_empty(&segment->unsynced)) {
        rb_list_append(&store->unsynced, &segment->unsynced);
    }
    if (block->redoing) {
        store->redo_count -= block->redo_end == 0;
        return;
    }
    count_hole(home, block);
    rb_store_behind(segment, -(int64_t)(block->flight_end - block->written));
    block->written = block->flight_end;
    if (block->mark > 0 && block->written >= block->mark) {
        block->mark = 0;
        rb_store_checkpoint_block(store);
    }
}

static void write_failed(struct rb_msgstore_home *home, struct store_block *block)
{
    home->write_errors++;
    rb_store_hold_writes(home, block->op.err);
    rb_store_stage_fail(block->segment->store);
    if (block->redoing) {
        uint32_t begin = (uint32_t)(block->op.offset - block->start);
        block->redo = block->redo_end == 0 || begin < block->redo ? begin : block->redo;
        block->redo_end = block->flight_end > block->redo_end ? block->flight_end : block->redo_end;
    }
}

/* ---- loads ---- */

static bool start_load(struct rb_msgstore_home *home, struct store_block *block)
{
    struct store_segment *segment = block->segment;
    struct rb_disk_file *file = rb_store_file(segment);
    if (file == NULL) {
        return true;
    }
    if (rb_disk_read(home->disk, &block->op, file, block->start,
                     block->packed == NULL ? block->bytes : block->packed, block->cap) != RB_OK) {
        return false;
    }
    rb_list_remove(&block->link);
    block->state = BLOCK_LOADING;
    segment->op_count++;
    segment->store->op_count++;
    home->load_count++;
    return true;
}

static void loaded(struct rb_msgstore_home *home, struct store_block *block)
{
    struct store_segment *segment = block->segment;
    if (block->op.err != RB_OK && ++block->tries < STORE_READ_TRIES) {
        block->state = BLOCK_LOAD_QUEUED;
        rb_list_append(&home->loads, &block->link);
        return;
    }
    home->load_total++;
    home->load_bytes += block->cap;
    if (block->op.err != RB_OK) {
        block->failed = true;
        segment->shy = true;
        block->op.size = 0;
    }
    if (block->packed != NULL) {
        rb_store_pack_loaded(block, block->op.size);
        rb_store_pack_end(home, block);
    } else {
        memset(block->bytes + block->op.size, 0, block->cap - block->op.size);
    }
    make_clean(home, block);
    block->unread = true;
    if (block->needed) {
        rb_store_wake(segment->store);
    }
    rb_store_end_waits(home, &block->waits);
}

void rb_store_block_completed(struct rb_msgstore_home *home, struct store_block *block)
{
    struct store_segment *segment = block->segment;
    struct rb_msgstore *store = segment->store;
    bool write = block->op.kind == RB_DISK_WRITE;
    segment->op_count--;
    store->op_count--;
    *(write ? &home->write_count : &home->load_count) -= 1;
    if (write && block->op.err == RB_OK) {
        written(home, block);
    } else if (write) {
        write_failed(home, block);
    }
    if (write || store->state != STORE_READY) {
        rb_store_pack_end(home, block);
    }
    if (store->state != STORE_READY) {
        block->state = BLOCK_OPEN;
        rb_store_wake(store);
        return;
    }
    bool unwanted = block->mark == 0 && block->redo_end == 0 && segment->erase_count == 0;
    if (segment->dead && segment->pinned_count == 0 && unwanted) {
        block->state = BLOCK_OPEN;
        rb_store_block_drop(block);
        rb_store_wake(store);
    } else if (write) {
        block->state = BLOCK_OPEN;
        rb_store_block_changed(block);
        if (store->erase_count > 0 || block->redoing || segment->dead ||
            segment->staged_count > 0) {
            rb_store_wake(store);
        }
    } else {
        loaded(home, block);
    }
}

struct store_block *rb_store_load(struct store_segment *segment, uint32_t number)
{
    struct rb_msgstore_home *home = segment->store->home;
    uint32_t len = rb_store_block_len(segment, number);
    struct store_block *block = rb_store_block_take(segment, number, len, true);
    if (block == NULL) {
        return NULL;
    }
    if (segment->packs && !rb_store_pack_reserve(block)) {
        rb_store_block_free(home, block);
        return NULL;
    }
    rb_assert(segment->blocks[number] == NULL);
    segment->blocks[number] = block;
    block->used = block->written = block->wanted = len;
    block->closed = true;
    block->state = BLOCK_LOAD_QUEUED;
    rb_list_append(&home->loads, &block->link);
    return block;
}

void rb_store_read_ahead(const struct store_block *block)
{
    struct store_segment *segment = block->segment;
    const struct rb_msgstore *store = segment->store;
    const bool far = block->next && block->cap <= STORE_BLOCK_BYTES &&
                     rb_budget_could_cache(store->home->budget, store->live_bytes);
    uint32_t number = block->number + 1;
    for (uint32_t left = far ? AHEAD_BLOCKS : 1; left > 0; left--, number++) {
        if (number >= segment->block_count) {
            uint32_t at =
                segment->dead ? store->segment_count : rb_store_segment_number(store, segment) + 1;
            if (at >= store->segment_count) {
                return;
            }
            segment = store->segments[at];
            number = 0;
        }
        if (number < segment->block_count && segment->blocks[number] == NULL && !segment->missing &&
            !segment->shy) {
            struct store_block *next = rb_store_load(segment, number);
            if (next != NULL) { /* without memory there is no reading ahead */
                next->next = true;
            }
        }
    }
}

struct store_block *rb_store_need(struct store_segment *segment, uint32_t number,
                                  enum rb_err *ret_err)
{
    struct store_block *block = segment->blocks[number];
    *ret_err = RB_ERR_BUSY;
    if (segment->missing) {
        *ret_err = RB_ERR_MISSING;
        return NULL;
    }
    if (block != NULL && block->failed) {
        *ret_err = RB_ERR_IO;
        return NULL;
    }
    if (block == NULL) {
        block = rb_store_load(segment, number);
        *ret_err = block == NULL ? RB_ERR_MEMORY : RB_ERR_BUSY;
    }
    if (block == NULL) {
        return NULL;
    }
    block->needed = !rb_store_block_there(block);
    return block->needed ? NULL : block;
}

/* ---- once a turn ---- */

/* If more than half of the allowed bytes wait for the disk, writes blocks that are not full as
 * well. */
static void push_partial(struct rb_msgstore_home *home)
{
    struct rb_list *item;
    while (home->behind_bytes > home->behind_max / 2 && home->write_count < STORE_WRITES_MAX &&
           rb_list_empty(&home->writes) && (item = rb_list_pop(&home->partial)) != NULL) {
        struct rb_msgstore *store = RB_CONTAINER(item, struct rb_msgstore, partial_link);
        rb_store_segment_flush(store->open);
        rb_store_segment_flush(store->target);
    }
}

static void start_writes(struct rb_msgstore_home *home)
{
    if (home->retry_ns != 0 && rb_env_now(home->env) < home->retry_ns) {
        return;
    }
    home->retry_ns = 0;
    if (rb_list_empty(&home->writes) && home->write_count == 0) {
        home->disk_full = false; /* no write is left that could show whether there is room */
    }
    push_partial(home);
    uint32_t looked = 0;
    struct rb_list *next;
    for (struct rb_list *at = home->writes.next; at != &home->writes; at = next) {
        next = at->next;
        if (home->write_count >= STORE_WRITES_MAX || looked++ >= LOOKED_AT_MAX ||
            !start_write(home, RB_CONTAINER(at, struct store_block, link))) {
            break;
        }
    }
}

void rb_store_pump(struct rb_msgstore_home *home)
{
    if (home->disk == NULL) {
        return;
    }
    if (home->open_ns != 0 && rb_env_now(home->env) >= home->open_ns) {
        home->open_ns = 0;
        while (close_idle_file(home)) { /* only now, since those that did open have had their use */
        }
    }
    start_writes(home);
    rb_store_parts_pump(home);
    uint32_t looked = 0, bytes = 0;
    struct rb_list *next;
    for (struct rb_list *at = home->loads.next; at != &home->loads && bytes < STORE_START_BYTES;
         at = next) {
        struct store_block *block = RB_CONTAINER(at, struct store_block, link);
        next = at->next;
        if (home->load_count >= STORE_LOADS_MAX || looked++ >= LOOKED_AT_MAX ||
            !start_load(home, block)) {
            break;
        }
        bytes += block->state == BLOCK_LOADING ? block->cap : 0;
    }
}

/* ---- records ---- */

enum rb_err rb_store_record_in(const struct store_segment *segment, struct rb_slice bytes,
                               uint32_t offset, uint64_t seq, bool good,
                               struct store_record *ret_record)
{
    ret_record->flags = 0;
    if (!rb_store_decode_record(bytes, ret_record)) {
        return RB_ERR_FULL;
    }
    if (!good && !rb_store_record_holds(bytes.ptr, rb_store_place_key(segment->store->seed,
                                                                      segment->serial, offset))) {
        ret_record->flags = 0;
        return RB_ERR_CORRUPT;
    }
    return ret_record->seq == seq && ret_record->flags == 0 ? RB_OK : RB_ERR_CORRUPT;
}

enum rb_err rb_store_record(struct store_block *block, uint32_t offset, uint64_t seq,
                            struct store_record *ret_record)
{
    uint32_t at = offset - block->start;
    uint32_t bit = at / 8;
    ret_record->flags = 0;
    if (at >= block->used) {
        return RB_ERR_CORRUPT;
    }
    bool good = block->checked == NULL || rb_store_was_checked(block, offset);
    const uint8_t *bytes = rb_store_block_bytes(block->segment->store->home, block);
    enum rb_err err = rb_store_record_in(block->segment, rb_slice_of(bytes + at, block->used - at),
                                         offset, seq, good, ret_record);
    if (err == RB_OK && !good) {
        block->checked[bit / 64] |= UINT64_C(1) << bit % 64;
    }
    return err == RB_ERR_FULL ? RB_ERR_CORRUPT : err;
}
