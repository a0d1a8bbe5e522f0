/* compact.c - frees space: compacts sparse segments, overwrites erased messages, and removes files
 * without references.
 *
 * 1. Compaction moves the messages of a segment, in order, into its left neighbour in the table:
 *    one that was begun for it, or the last one if there is room. After each step a message is in
 *    exactly one of them, and first_seq is the border.
 * 2. A moved message is in memory first, like an appended one; the old file stays until no
 *    checkpoint refers to it.
 * 3. A file is removed when both checkpoints on disk, and the one being written, are newer than the
 *    last one that referred to it.
 * 4. No checkpoint completes before the moved messages are written. So compaction begins a segment
 *    only when the disk has room for all its messages and for the checkpoints (space.h).
 * 5. Moving takes memory until the next checkpoint. So a store of files begins a segment only while
 *    its home can afford one, or many stores together would take the memory that clients need.
 */
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstage.h"
#include "storage/store/store_inside.h"

#define SLACK_BYTES (64u << 10) /* a file with less space to gain is left alone */
#define TINY_BYTES (16u << 10)  /* memory stores: a block of this size is joined with others */
#define SMALL_RUN 8u            /* this many small files in a row become one */

/* ---- what is worth it ---- */

static bool sparse(const struct store_segment *segment)
{
    const struct rb_msgstore *store = segment->store;
    /* the oldest segment often empties by itself, in order */
    uint64_t times = store->segments[0] == segment ? 8 : 2;
    if (store->memory) {
        uint32_t cap = segment->blocks[0]->cap;
        return segment->live_bytes * times < cap && cap > 2048;
    }
    return segment->live_bytes * times < segment->bytes &&
           segment->bytes - segment->live_bytes >= SLACK_BYTES;
}

static bool small(const struct store_segment *segment)
{
    const struct rb_msgstore *store = segment->store;
    return store->memory ? segment->blocks[0]->cap <= TINY_BYTES
                         : !segment->remote && segment->bytes <= rb_store_segment_limit(store) / 8;
}

void rb_store_compact_choose(struct store_segment *segment)
{
    if (rb_list_empty(&segment->candidate)) {
        rb_list_append(&segment->store->candidates, &segment->candidate);
        rb_store_wake(segment->store);
    }
}

void rb_store_compact_consider(struct store_segment *segment)
{
    if (segment->sealed && !segment->dead && !segment->missing &&
        segment != segment->store->target &&
        (segment->condemned || segment->exposed || sparse(segment))) {
        rb_store_compact_choose(segment);
    }
}

void rb_store_compact_small(struct rb_msgstore *store)
{
    uint32_t run = 0;
    uint32_t at = store->segment_count;
    while (at > 0 && (small(store->segments[at - 1]) || store->segments[at - 1] == store->open)) {
        at--;
        run++;
    }
    if (run >= SMALL_RUN && !store->memory && store->segments[at]->sealed &&
        !store->segments[at]->missing) {
        rb_store_compact_choose(store->segments[at]);
    }
}

void rb_msgstore_compact_open(struct rb_msgstore *store)
{
    struct store_segment *open = store->open;
    if (open != NULL && !store->memory && sparse(open) && !rb_msgstage_busy(store)) {
        rb_store_segment_seal(open);
    }
}

/* ---- room on the disk (invariant 4) ---- */

/* Takes the next candidate that may be moved now; NULL: the store waits for room. Checkpoints wait
 * for condemned segments, so these do not. */
static struct store_segment *take_candidate(struct rb_msgstore *store)
{
    struct rb_msgstore_home *const home = store->home;
    struct store_segment *const segment =
        RB_CONTAINER(rb_list_pop(&store->candidates), struct store_segment, candidate);
    const bool waits = home->options.space != NULL && home->options.space->awaits_probe;
    if (store->memory || store->condemned_count > 0 ||
        (!waits && rb_space_claim(home->options.space, segment->live_bytes,
                                  rb_msgstore_checkpoint_bytes(store)))) {
        return segment;
    }
    rb_list_append(&store->candidates, &segment->candidate); /* a smaller one may fit */
    if (rb_list_empty(&store->refused_link)) {
        rb_list_append(&home->refused, &store->refused_link);
    }
    return NULL;
}

void rb_msgstore_home_claim_again(struct rb_msgstore_home *home)
{
    for (struct rb_list *link; (link = rb_list_pop(&home->refused)) != NULL;) {
        rb_store_wake(RB_CONTAINER(link, struct rb_msgstore, refused_link));
    }
}

/* ---- moving ---- */

static void close_target(struct rb_msgstore *store)
{
    struct store_segment *target = store->target;
    store->target = NULL;
    if (target != NULL && target->tail != NULL) {
        rb_store_block_close(target->tail);
    }
}

/* Uses the left neighbour as target, if it has room for all messages of `from`. */
static bool use_neighbour(struct rb_msgstore *store, struct store_segment *from)
{
    uint32_t at = rb_store_segment_number(store, from);
    struct store_segment *left = at == 0 ? NULL : store->segments[at - 1];
    if (left == NULL || !left->fresh || left->condemned || left->exposed || left->missing ||
        left == store->open) {
        return false;
    }
    if (store->memory) {
        return left == store->target && left->tail != NULL &&
               left->tail->cap - left->tail->used >= from->live_bytes;
    }
    if ((uint64_t)left->bytes + from->live_bytes + STORE_BLOCK_BYTES >
        store->home->options.segment_bytes) {
        return false;
    }
    if (store->target != left) {
        close_target(store);
        store->target = left;
        rb_list_remove(&left->candidate);
    }
    return true;
}

/* Bytes of `from` and the sparse segments that follow, as many as fit into one block. */
static uint32_t bytes_together(const struct rb_msgstore *store, const struct store_segment *from)
{
    uint64_t sum = 0;
    for (uint32_t at = rb_store_segment_number(store, from); at < store->segment_count; at++) {
        const struct store_segment *segment = store->segments[at];
        if (segment != from && (!segment->sealed || !(sparse(segment) || small(segment)) ||
                                sum + segment->live_bytes > STORE_BLOCK_BYTES)) {
            break;
        }
        sum += segment->live_bytes;
    }
    return (uint32_t)sum;
}

/* Creates a segment for the messages of `from`. The caller inserts it into the table, which has
 * room, with its first message. */
static enum rb_err begin_target(struct rb_msgstore *store, struct store_segment *from,
                                uint32_t bytes, struct store_segment **ret_target)
{
    struct store_segment *target;
    close_target(store);
    enum rb_err err = rb_store_segment_reserve(store);
    if (err == RB_OK) {
        err = rb_store_segment_create(store, store->next_serial, from->first_seq, &target);
    }
    if (err != RB_OK) {
        return err;
    }
    target->fresh = target->sealed = true;
    store->target_bytes = bytes_together(store, from);
    err = rb_store_room_in(target, bytes);
    if (err != RB_OK) {
        rb_store_segment_free(target);
        return err;
    }
    store->next_serial++;
    *ret_target = target;
    return RB_OK;
}

/* Continues with the next segment while the target has room. */
static void go_on(struct rb_msgstore *store, uint32_t at)
{
    struct store_segment *target = store->target;
    struct store_segment *next = at < store->segment_count ? store->segments[at] : NULL;
    if (target == NULL || next == NULL || !next->sealed || next->missing ||
        !(sparse(next) || small(next))) {
        return;
    }
    if (store->memory
            ? target->tail != NULL && target->tail->cap - target->tail->used >= next->live_bytes
            : (uint64_t)target->bytes + next->live_bytes + STORE_BLOCK_BYTES <=
                  store->home->options.segment_bytes) {
        rb_store_compact_choose(next);
    }
}

/* Ends the compaction of a segment that is empty, or that has no message that can be moved now. */
static void stop_moving(struct rb_msgstore *store)
{
    if (store->moving != NULL) {
        rb_list_remove(&store->moving->candidate);
        store->moving = NULL;
    }
}

/* Builds the message to write again; for an unreadable body that nobody looks for, a record without one
 * that says so. False: its body is looked for. */
static bool message_of(struct rb_msgstore *store, uint64_t seq, uint32_t offset, enum rb_err err,
                       const struct store_record *record, struct rb_message *ret_message,
                       uint32_t *ret_flags)
{
    struct store_segment *from = store->moving;
    *ret_flags = 0;
    if (err == RB_OK) {
        *ret_message = (struct rb_message){ .seq = seq,
                                            .time_ns = record->time_ns,
                                            .subject = record->subject,
                                            .payload = record->payload,
                                            .header_len = record->header_len };
        return true;
    }
    if (record->flags == 0 || store->mends) {
        char file[STORE_FILE_BYTES];
        rb_store_serial_name(file, from->serial);
        rb_store_mark_damaged(store, seq, file, offset, "its checksum is wrong");
    }
    err = rb_store_mended(store, seq, NULL, ret_message);
    if (err == RB_OK || (err == RB_ERR_BUSY && !from->condemned)) {
        return err == RB_OK;
    }
    *ret_flags = STORE_RECORD_LOST;
    *ret_message = (struct rb_message){ .seq = seq };
    return true;
}

/* Moves one message, and with it the border between the two segments. */
enum rb_err rb_store_move_message(struct rb_msgstore *store, struct store_segment *from,
                                  const struct rb_index_message *entry,
                                  const struct rb_message *message, uint32_t flags, uint64_t below)
{
    struct store_segment *begun = NULL;
    struct store_segment *target = store->target;
    uint32_t bytes = rb_store_record_bytes(message->subject.len, message->payload.len);
    uint32_t cost = rb_store_cost(store, entry->bytes);
    uint32_t at = rb_store_segment_number(store, from);
    bool left = at > 0 && target != NULL && store->segments[at - 1] == target;
    enum rb_err err = left ? rb_store_room_in(target, bytes) : RB_ERR_FULL;
    if (err == RB_ERR_FULL) {
        err = begin_target(store, from, bytes, &begun);
        target = begun;
    }
    if (err != RB_OK) {
        return err;
    }
    uint32_t offset = rb_store_put(target, message, flags);
    rb_index_set_place(store->index, entry->seq, offset);
    rb_store_put_done(target, offset, bytes, cost);
    *rb_store_live_sum(from) -= cost;
    from->live_bytes -= cost > from->live_bytes ? from->live_bytes : cost;
    from->live_count -= from->live_count > 0;
    uint64_t next = rb_index_next(store->index, entry->seq + 1);
    if (next != 0 && next < below) {
        from->first_seq = next;
        from->exposed = !store->memory && !from->remote; /* a restart goes on with it */
        store->memo_to = 0;
    } else {
        rb_store_segment_die(from);
    }
    if (begun != NULL) {
        store->target = begun;
        err = rb_store_segment_insert(store, at, begun); /* reserved above */
        rb_assert(err == RB_OK);
    }
    return RB_OK;
}

/* Moves the first message of store->moving. *ret_again: call again in the next poll; otherwise an
 * event wakes the store. */
static bool move_first(struct rb_msgstore *store, bool *ret_again)
{
    struct store_segment *from = store->moving;
    uint32_t at = rb_store_segment_number(store, from);
    uint64_t below =
        at + 1 < store->segment_count ? store->segments[at + 1]->first_seq : UINT64_MAX;
    struct rb_index_message entry;
    uint64_t seq = rb_index_next(store->index, from->first_seq);
    if (seq == 0 || seq >= below || !rb_index_find(store->index, seq, &entry)) {
        rb_store_segment_die(from);
        go_on(store, at);
        return true;
    }
    struct store_record record = { 0 };
    enum rb_err err = RB_ERR_CORRUPT;
    if (entry.place < from->bytes) {
        uint32_t number = rb_store_block_of(from, entry.place);
        struct store_block *block =
            store->memory ? from->blocks[0] : rb_store_need(from, number, &err);
        if (block != NULL) {
            err = rb_store_record(block, entry.place, seq, &record);
        } else if (err == RB_ERR_BUSY || err == RB_ERR_MEMORY) {
            *ret_again = err == RB_ERR_MEMORY;
            return false;
        } else if (!from->condemned) {
            stop_moving(store); /* its readable messages can be read where they are */
            return true;
        }
    }
    struct rb_message message;
    uint32_t flags;
    if (!message_of(store, seq, entry.place, err, &record, &message, &flags)) {
        stop_moving(store); /* rb_msgmend_put() goes on */
        return true;
    }
    uint32_t bytes = rb_store_record_bytes(message.subject.len, message.payload.len);
    if (rb_store_move_message(store, from, &entry, &message, flags, below) != RB_OK) {
        *ret_again = true; /* memory */
        return false;
    }
    if (store->mended_bytes > 0) {
        rb_store_mend_done(store, seq);
    }
    store->home->work_bytes -= bytes > store->home->work_bytes ? store->home->work_bytes : bytes;
    if (store->moving == NULL) {
        at = store->target == NULL ? 0 : rb_store_segment_number(store, store->target) + 1;
        go_on(store, at);
    }
    return true;
}

/* Invariant 5. */
static bool waits_for_memory(const struct rb_msgstore *store)
{
    return !store->memory && store->condemned_count == 0 &&
           !rb_msgstore_home_affords_checkpoint(store->home);
}

static bool move_some(struct rb_msgstore *store)
{
    struct rb_msgstore_home *home = store->home;
    bool again = false;
    /* Compaction keeps up with the messages that came, and is slow enough for other clients without any. */
    uint64_t more = 2 * (store->appended - store->compacted_at);
    uint64_t room = STORE_WORK_BYTES_MAX - home->work_given;
    more = more < room ? more : room;
    store->compacted_at = store->appended;
    home->work_given += (uint32_t)more;
    home->work_bytes += (uint32_t)more;
    while (store->moving != NULL || !rb_list_empty(&store->candidates)) {
        if (home->work_bytes == 0) {
            return true;
        }
        if (!store->memory && home->behind_bytes > home->options.behind_bytes / 2) {
            return true;
        }
        if (store->moving == NULL) {
            if (waits_for_memory(store)) {
                return true;
            }
            store->moving = take_candidate(store);
            if (store->moving == NULL) {
                return false;
            }
            if (store->moving == store->target) {
                close_target(store);
            }
            (void)use_neighbour(store, store->moving);
        }
        if (!move_first(store, &again)) {
            return again;
        }
    }
    return false;
}

bool rb_store_compact_step(struct rb_msgstore *store)
{
    const bool again = !store->home->options.inspects && !store->halted && move_some(store);
    const uint64_t bytes = store->moving == NULL || store->memory ? 0 : store->moving->live_bytes;
    store->home->moving_bytes += bytes - store->moving_bytes;
    store->moving_bytes = bytes;
    return again;
}

/* ---- erasing ---- */

/* Marks a segment with text that is removed only with its file. */
static void expose(struct store_segment *segment)
{
    if (!segment->exposed && !segment->dead && !segment->remote) {
        segment->exposed = true;
        if (segment == segment->store->open) {
            rb_store_stage_void(segment->store);
        }
        rb_store_segment_seal(segment);
    }
}

void rb_store_erase(struct store_segment *segment, uint32_t offset)
{
    struct rb_msgstore *store = segment->store;
    if (store->memory) {
        struct store_block *block = segment->blocks[0];
        rb_store_blank_record(rb_store_block_bytes(store->home, block) + (offset - block->start),
                              STORE_RECORD_ERASED, false, 0);
        return;
    }
    rb_store_wipe_want(store);
    if (segment->erase_count == segment->erase_cap &&
        !RB_GROW(store->home->budget, segment->erases, segment->erase_cap, 4)) {
        expose(segment);
        return;
    }
    segment->erases[segment->erase_count++] = offset;
    store->erase_count++;
    if (rb_list_empty(&segment->erasing)) {
        rb_list_append(&store->erasing, &segment->erasing);
    }
    rb_store_wake(store);
}

static void erase_in(struct store_block *block, uint32_t offset)
{
    struct store_segment *segment = block->segment;
    struct rb_msgstore *store = segment->store;
    struct store_record record;
    uint32_t at = offset - block->start;
    uint8_t *bytes = rb_store_block_bytes(store->home, block);
    if (!rb_store_decode_record(rb_slice_of(bytes + at, block->used - at), &record)) {
        expose(segment); /* damaged: its length is unknown */
        return;
    }
    rb_store_blank_record(bytes + at, STORE_RECORD_ERASED, true,
                          rb_store_place_key(store->seed, segment->serial, offset));
    if (at >= block->written) {
        return;
    }
    uint32_t begin = at / RB_DISK_ALIGN * RB_DISK_ALIGN;
    uint32_t end = (uint32_t)rb_disk_pad(at + record.bytes);
    end = end > block->written ? block->written : end;
    store->redo_count += block->redo_end == 0;
    segment->rewrites++;
    block->redo = block->redo_end == 0 || begin < block->redo ? begin : block->redo;
    block->redo_end = end > block->redo_end ? end : block->redo_end;
    rb_store_block_changed(block);
}

void rb_store_empty_soon(struct store_segment *segment)
{
    if (segment->exposed) {
        rb_store_compact_consider(segment);
    } else {
        expose(segment);
    }
}

/* Overwrites the last record to erase. False: it has to wait. */
static bool erase_last(struct store_segment *segment, bool *ret_again)
{
    uint32_t offset = segment->erases[segment->erase_count - 1];
    uint32_t number = rb_store_block_of(segment, offset);
    struct store_block *block = segment->blocks[number];
    bool written_once = segment->packs || segment->store->home->disk->ops->loses_pages;
    if (written_once && (block == NULL || offset - block->start < block->written ||
                         offset - block->start < block->flight_end)) {
        expose(segment);
        block = NULL;
    } else if (block != NULL || offset < segment->file_bytes) {
        enum rb_err err;
        block = rb_store_need(segment, number, &err);
        if (block == NULL && (err == RB_ERR_BUSY || err == RB_ERR_MEMORY)) {
            *ret_again = *ret_again || err == RB_ERR_MEMORY;
            return false;
        }
        if (block == NULL && !segment->missing) {
            expose(segment);
        }
    }
    if (block != NULL && (block->op.in_flight || !rb_store_parts_drop(segment, number))) {
        return false;
    }
    if (block != NULL) {
        erase_in(block, offset);
    }
    segment->erase_count--;
    segment->store->erase_count--;
    return true;
}

bool rb_store_erase_step(struct rb_msgstore *store)
{
    bool again = false;
    struct rb_list *next;
    for (struct rb_list *at = store->erasing.next; at != &store->erasing; at = next) {
        struct store_segment *segment = RB_CONTAINER(at, struct store_segment, erasing);
        next = at->next;
        while (segment->erase_count > 0 && erase_last(segment, &again)) {
        }
        if (segment->erase_count == 0) {
            rb_list_remove(&segment->erasing);
            if (segment->dead) {
                rb_store_wake(store);
            }
        }
    }
    return again;
}

/* ---- files that nobody refers to ---- */

bool rb_store_unreferred(const struct store_segment *segment)
{
    const struct rb_msgstore *const store = segment->store;
    bool good = false;
    if (segment->viewed) {
        return false;
    }
    for (int i = 0; i < 2; i++) {
        if (store->slots[i].generation > 0 && store->slots[i].generation <= segment->referred) {
            return false;
        }
        good = good || store->slots[i].generation > 0;
    }
    return segment->referred == 0 || good;
}

bool rb_msgstore_holds_dead_files(const struct rb_msgstore *store)
{
    RB_LIST_EACH (const struct store_segment, segment, &store->dead, dead_link) {
        if (!segment->viewed && !rb_store_unreferred(segment)) {
            return true;
        }
    }
    return false;
}

/* Removes a file. True: try again. */
static bool remove_file(struct rb_msgstore *store, struct store_segment *segment)
{
    char file[STORE_FILE_BYTES];
    if (rb_env_now(store->home->env) < store->retry_ns) {
        return true;
    }
    rb_store_file_close(segment);
    rb_store_serial_name(file, segment->serial);
    rb_store_file_name(store, segment->name, file);
    if (rb_disk_remove(store->home->disk, &segment->op, segment->name) != RB_OK) {
        return true;
    }
    segment->busy = SEGMENT_REMOVING;
    segment->op_count++;
    store->op_count++;
    return false;
}

bool rb_store_dead_step(struct rb_msgstore *store)
{
    bool again = false;
    struct rb_list *next;
    for (struct rb_list *at = store->dead.next; at != &store->dead; at = next) {
        struct store_segment *segment = RB_CONTAINER(at, struct store_segment, dead_link);
        next = at->next;
        bool held = segment->op_count > 0 || segment->erase_count > 0 ||
                    segment->staged_count > 0 || segment->pinned_count > 0;
        for (uint32_t i = 0; i < segment->block_count && !held; i++) {
            struct store_block *block = segment->blocks[i];
            if (block != NULL && block->mark == 0 && block->redo_end == 0) {
                rb_store_block_drop(block);
            } else {
                held = block != NULL;
            }
        }
        if (held || !rb_store_unreferred(segment)) {
            continue;
        }
        if (segment->created && !segment->missing) {
            again = remove_file(store, segment) || again;
        } else {
            rb_store_file_close(segment);
            rb_store_segment_free(segment);
        }
    }
    return again;
}
