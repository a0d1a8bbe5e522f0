/* msgstore.c - implements the calls of msgstore.h (docs/internals/storage.md), and keeps index and bodies
 * consistent.
 *
 * 1. A call changes both the index and the places of bodies, or neither.
 * 2. A body is found by its place; it is returned only if sequence and checksum are right.
 */
#include "ringbus/msgstore.h"

#include <string.h>

#include "base/steps.h"
#include "storage/index/filter.h"
#include "storage/store/store_inside.h"

#define CURSOR_OF(cursor) ((struct rb_index_cursor *)(cursor))

uint64_t rb_store_counted(const struct rb_msgstore *store, const struct rb_message *message)
{
    uint64_t bytes = message->subject.len + message->payload.len;
    return store->memory || store->as_memory ? bytes + 16
                                             : bytes + 30 + (message->header_len > 0 ? 4 : 0);
}

/* ---- appending and removing ---- */

enum rb_err rb_store_index_message(struct rb_msgstore *store, const struct rb_message *message,
                                   uint32_t offset)
{
    struct rb_index_message entry = { .seq = message->seq,
                                      .time_us = rb_index_us(message->time_ns),
                                      .place = offset,
                                      .bytes = (uint32_t)rb_store_counted(store, message),
                                      .subject = message->subject };
    if (message->payload.len - message->header_len >= STORE_LARGE_BODY_BYTES && !store->memory) {
        entry.note = rb_store_note(message, entry.bytes);
    }
    enum rb_err err = rb_index_append(store->index, &entry);
    if (err == RB_OK) {
        store->last_seq = message->seq;
        store->appended += rb_store_record_bytes(message->subject.len, message->payload.len);
        store->changes++;
    }
    return err;
}

enum rb_err rb_msgstore_append(struct rb_msgstore *store, const struct rb_message *message)
{
    rb_assert(store->state == STORE_READY);
    if (message->seq <= store->last_seq || !rb_store_message_fits(message)) {
        return RB_ERR_INVALID;
    }
    if (store->stage != NULL) {
        enum rb_err err = rb_store_stage_take(store, message);
        if (err != RB_ERR_MISSING) {
            return err;
        }
    }
    uint32_t bytes = rb_store_record_bytes(message->subject.len, message->payload.len);
    struct store_segment *segment = store->open;
    if (segment == NULL || segment->tail == NULL ||
        segment->tail->cap - segment->tail->used < bytes) {
        enum rb_err err = rb_store_room(store, message->seq, bytes);
        if (err != RB_OK) {
            return err;
        }
        segment = store->open;
    }
    uint32_t offset = rb_store_put(segment, message, 0);
    enum rb_err err = rb_store_index_message(store, message, offset);
    if (err != RB_OK) {
        return err; /* the next record overwrites the one just written */
    }
    rb_store_put_done(segment, offset, bytes,
                      rb_store_cost(store, rb_store_counted(store, message)));
    return RB_OK;
}

void rb_msgstore_skip(struct rb_msgstore *store, uint64_t seq)
{
    if (seq > store->last_seq) {
        rb_store_stage_void(store);
        rb_index_skip(store->index, seq);
        store->last_seq = seq;
        store->changes++;
    }
}

void rb_msgstore_skip_at(struct rb_msgstore *store, uint64_t seq, uint64_t time_ns)
{
    if (seq > store->last_seq) {
        rb_msgstore_skip(store, seq);
        rb_index_newest(store->index, rb_index_us(time_ns));
    }
}

static void remove_found(struct rb_msgstore *store, const struct rb_index_message *entry,
                         bool erase)
{
    struct store_segment *segment = rb_store_segment_of(store, entry->seq);
    if (store->removed != NULL) {
        struct rb_slice subject = { 0 };
        if (store->subjects) {
            subject = rb_index_subject_of(store->index, entry->seq, store->home->subject);
        }
        store->removed(store->owner, entry->seq, entry->bytes, subject);
    }
    if (!rb_list_empty(&store->pins) && segment != NULL) {
        rb_store_pins_keep(segment, entry, erase);
    }
    if (!rb_index_remove(store->index, entry->seq)) {
        rb_assert(rb_index_lost(store->index)); /* the index has just found the message */
        return;
    }
    store->changes++;
    if (erase) {
        rb_index_erase(store->index, entry->seq);
    }
    if (segment == NULL) {
        return; /* a checkpoint that was forged */
    }
    if (erase && entry->place < segment->bytes) {
        rb_store_erase(segment, entry->place);
    } else if (erase && segment->remote) {
        rb_store_wipe_want(store);
    }
    if (segment->remote) { /* a reader may wait for just this message */
        rb_store_end_waits(store->home, &store->remote_waits);
    }
    rb_store_segment_less(segment, rb_store_cost(store, entry->bytes));
    if (store->damaged_count > 0) {
        rb_store_mend_removed(store);
    }
}

bool rb_msgstore_remove(struct rb_msgstore *store, uint64_t seq, bool erase)
{
    struct rb_index_message entry;
    if (!rb_index_find(store->index, seq, &entry)) {
        return false;
    }
    entry.seq = seq;
    remove_found(store, &entry, erase);
    return true;
}

uint64_t rb_msgstore_purge_below(struct rb_msgstore *store, uint64_t seq)
{
    uint64_t count = 0;
    uint64_t at = 0;
    while ((at = rb_index_next(store->index, at + 1)) != 0 && at < seq) {
        rb_steps_take(1);
        count += rb_msgstore_remove(store, at, false);
    }
    if (seq > 0) {
        rb_msgstore_skip(store, seq - 1);
    }
    return count;
}

/* ---- one message ---- */

/* True if a caller seems to read in order: it begins with the block's first message, or had the one
 * before this one. */
static bool reads_in_order(const struct store_segment *segment, uint32_t number, uint32_t offset)
{
    return offset - segment->starts[number] <= STORE_SEGMENT_HEADER_BYTES ||
           segment->asked_end == offset;
}

/* Starts to read a message, or waits for a read in progress. `part`: has the message, or will;
 * `why` RB_ERR_FULL: the part is too short. `alone`: its neighbours may have bodies that the reader
 * does not want. */
static enum rb_err load(struct rb_msgstore *store, struct store_segment *segment, uint32_t number,
                        const struct rb_index_message *entry, const struct store_part *part,
                        enum rb_err why, bool alone, struct rb_msgstore_wait *wait)
{
    struct store_block *block = segment->blocks[number];
    if (wait == NULL || wait->waiting) {
        return RB_ERR_BUSY;
    }
    const uint32_t span = rb_store_span(segment, number, entry->place, entry->bytes);
    bool all = segment->packs || (part == NULL && !segment->shy && !alone &&
                                  (reads_in_order(segment, number, entry->place) ||
                                   !rb_store_parts_suffice(segment, number, span)));
    if (block == NULL && (all || why == RB_ERR_FULL)) {
        block = rb_store_load(segment, number);
        rb_store_wait_in(store, block == NULL ? NULL : &block->waits, wait);
    } else if (block != NULL && !block->failed) { /* the block is being read */
        rb_store_wait_in(store, &block->waits, wait);
    } else {
        rb_store_wait_in(store, rb_store_part_read(segment, number, entry->place, span), wait);
    }
    return RB_ERR_BUSY;
}

static enum rb_err damaged(struct rb_msgstore *store, const struct store_segment *segment,
                           const struct rb_index_message *entry, const char *why)
{
    char file[STORE_FILE_BYTES] = "";
    if (segment != NULL) {
        rb_store_serial_name(file, segment->serial);
    }
    rb_store_mark_damaged(store, entry->seq, segment == NULL ? NULL : file, entry->place, why);
    return RB_ERR_CORRUPT;
}

static enum rb_err get_from_block(struct store_block *block, const struct rb_index_message *entry,
                                  bool alone, struct store_record *ret_record)
{
    block->touched = true;
    if (block->cached.queue != QUEUE_NONE) {
        rb_store_cache_hit(block->segment->store->home, &block->cached,
                           rb_store_was_checked(block, entry->place));
    }
    if (block->ahead != 0) {
        rb_store_end_ahead(block->segment->store->home, &block->ahead, block->cap);
    }
    if (block->unread) {
        /* The reader came from the previous block, or begins here, and will need the next one. */
        uint32_t first = block->next ? RB_DISK_ALIGN : STORE_SEGMENT_HEADER_BYTES;
        block->unread = false;
        if (entry->place - block->start <= first && !alone) {
            rb_store_read_ahead(block);
        }
    }
    return rb_store_record(block, entry->place, entry->seq, ret_record);
}

static inline enum rb_err get_from(struct rb_msgstore *store, struct store_segment *segment,
                                   const struct rb_index_message *entry, bool alone,
                                   struct rb_msgstore_wait *wait, struct store_record *ret_record)
{
    uint32_t number = rb_store_block_of(segment, entry->place);
    struct store_block *block = segment->blocks[number];
    struct store_part *part = NULL;
    enum rb_err err = RB_ERR_BUSY;
    if (rb_store_block_there(block)) {
        err = get_from_block(block, entry, alone, ret_record);
    } else if (segment->missing) {
        return RB_ERR_CORRUPT;
    } else {
        part = rb_store_part_of(segment, number, entry->place,
                                rb_store_span(segment, number, entry->place, entry->bytes));
        if (part != NULL) {
            err = rb_store_part_record(part, entry->place, entry->seq, ret_record);
        }
    }
    bool lost = block != NULL && block->failed && (err == RB_ERR_FULL || segment->packs);
    if (err == RB_ERR_IO || lost) { /* no smaller range could be read */
        return damaged(store, segment, entry, "it cannot be read");
    }
    if (err == RB_ERR_CORRUPT &&
        (ret_record->flags == 0 || (store->mends && ret_record->flags == STORE_RECORD_LOST))) {
        return damaged(store, segment, entry, "its checksum is wrong");
    }
    return err == RB_ERR_BUSY || err == RB_ERR_FULL
               ? load(store, segment, number, entry, part, err, alone, wait)
               : err;
}

enum rb_err rb_store_get_at(struct store_segment *segment, const struct rb_index_message *entry,
                            struct rb_msgstore_wait *wait, struct rb_message *ret_message)
{
    if (segment->remote) {
        return rb_store_get_remote(segment->store, entry->seq, wait, ret_message);
    }
    struct store_record record = { 0 };
    const enum rb_err err = entry->place < segment->bytes
                                ? get_from(segment->store, segment, entry, false, wait, &record)
                                : RB_ERR_CORRUPT;
    if (err == RB_OK) {
        *ret_message = rb_store_message_of(&record);
    }
    return err;
}

/* With `ret_head` it may leave the body out, and then sets body_len. */
static inline enum rb_err get(struct rb_msgstore *store, uint64_t seq,
                              struct rb_msgstore_wait *wait, struct rb_message *ret_message,
                              struct rb_msgstore_head *ret_head)
{
    struct rb_index_message entry;
    struct store_record record = { 0 };
    bool waits = wait != NULL && !wait->waiting;
    struct store_fetch *fetch = rb_store_fetch(store, seq, waits);
    if (fetch != NULL) {
        if (waits) {
            rb_store_wait_in(store, &fetch->waits, wait);
        }
        return RB_ERR_BUSY;
    }
    if (!rb_index_find(store->index, seq, &entry)) {
        return rb_index_lost(store->index) ? RB_ERR_CORRUPT : RB_ERR_MISSING;
    }
    entry.seq = seq;
    if (store->damaged_count > 0 && rb_store_is_damaged(store, seq)) {
        return rb_store_mended(store, seq, wait, ret_message);
    }
    struct store_segment *segment = rb_store_segment_of(store, seq);
    if (segment == NULL || entry.place >= segment->bytes) {
        if (segment != NULL && segment->remote) {
            return rb_store_get_remote(store, seq, wait, ret_message);
        }
        (void)damaged(store, segment, &entry, "it is where no file is");
        return rb_store_mended(store, seq, wait, ret_message);
    }
    enum rb_err err = ret_head == NULL
                          ? RB_ERR_MISSING
                          : rb_store_get_head(segment, &entry, wait, ret_message, ret_head);
    if (err != RB_ERR_MISSING) {
        return err;
    }
    const bool alone = ret_head != NULL && !segment->packs &&
                       segment->live_bytes / (STORE_LARGE_BODY_BYTES / 2) >= segment->live_count;
    err = get_from(store, segment, &entry, alone, wait, &record);
    if (err != RB_OK) {
        return err == RB_ERR_CORRUPT ? rb_store_mended(store, seq, wait, ret_message) : err;
    }
    *ret_message = rb_store_message_of(&record);
    return RB_OK;
}

enum rb_err rb_msgstore_get(struct rb_msgstore *store, uint64_t seq, struct rb_msgstore_wait *wait,
                            struct rb_message *ret_message)
{
    return get(store, seq, wait, ret_message, NULL);
}

enum rb_err rb_msgstore_get_head(struct rb_msgstore *store, uint64_t seq,
                                 struct rb_msgstore_wait *wait, struct rb_message *ret_message,
                                 struct rb_msgstore_head *ret_head)
{
    ret_head->body_len = 0;
    const enum rb_err err = get(store, seq, wait, ret_message, ret_head);
    if (err == RB_OK) {
        ret_head->body_len += (uint32_t)ret_message->payload.len - ret_message->header_len;
        ret_message->payload.len = ret_message->header_len;
    }
    return err;
}

bool rb_msgstore_find(const struct rb_msgstore *store, uint64_t seq,
                      struct rb_msgstore_entry *ret_entry)
{
    struct rb_index_message entry;
    if (!rb_index_find(store->index, seq, &entry)) {
        return false;
    }
    *ret_entry = (struct rb_msgstore_entry){ entry.time_us * 1000, entry.bytes };
    return true;
}

bool rb_msgstore_has(const struct rb_msgstore *store, uint64_t seq)
{
    return rb_index_has(store->index, seq);
}

struct rb_slice rb_msgstore_subject_of(const struct rb_msgstore *store, uint64_t seq, uint8_t *out)
{
    return rb_index_subject_of(store->index, seq, out);
}

/* ---- questions that the index answers ---- */

void rb_msgstore_state(const struct rb_msgstore *store, struct rb_msgstore_state *ret_state)
{
    rb_index_state(store->index, ret_state);
}

uint64_t rb_msgstore_next(const struct rb_msgstore *store, uint64_t seq)
{
    return rb_index_next(store->index, seq);
}

uint64_t rb_msgstore_next_gap(const struct rb_msgstore *store, uint64_t seq)
{
    return rb_index_next_gap(store->index, seq);
}

uint64_t rb_msgstore_at_time(const struct rb_msgstore *store, uint64_t time_ns)
{
    return rb_index_at_time(store->index, rb_index_us(time_ns));
}

bool rb_msgstore_subject(const struct rb_msgstore *store, struct rb_slice subject,
                         struct rb_msgstore_subject *ret_subject)
{
    return rb_index_subject(store->index, subject, ret_subject);
}

enum rb_msgstore_walk rb_msgstore_walk_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subject)
{
    return rb_index_walk_subjects(store->index, filter, at, steps, ret_subject);
}

enum rb_msgstore_walk rb_msgstore_list_subjects(const struct rb_msgstore *store,
                                                struct rb_slice filter,
                                                struct rb_msgstore_subjects *at, uint32_t *steps,
                                                struct rb_msgstore_subject *ret_subjects,
                                                uint32_t max, uint32_t *ret_count, uint8_t *names)
{
    return rb_index_list_subjects(store->index, filter, at, steps, ret_subjects, max, ret_count,
                                  names);
}

uint64_t rb_msgstore_count(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from)
{
    return rb_index_count(store->index, filters, filter_count, from);
}

uint64_t rb_msgstore_subject_count(const struct rb_msgstore *store, struct rb_slice filter)
{
    return rb_index_subject_count(store->index, filter);
}

uint64_t rb_msgstore_subjects_near(const struct rb_msgstore *store, struct rb_slice filter)
{
    return rb_index_subjects_near(store->index, filter);
}

uint64_t rb_msgstore_last(const struct rb_msgstore *store, const struct rb_slice *filters,
                          uint32_t filter_count, uint64_t up_to)
{
    struct rb_msgstore_subject subject;
    if (filter_count == 1 && up_to >= store->last_seq && rb_filter_is_literal(filters[0])) {
        return rb_index_subject(store->index, filters[0], &subject) ? subject.last_seq : 0;
    }
    return rb_index_last(store->index, filters, filter_count, up_to);
}

uint64_t rb_msgstore_first(const struct rb_msgstore *store, const struct rb_slice *filters,
                           uint32_t filter_count, uint64_t from)
{
    return rb_index_first(store->index, filters, filter_count, from);
}

enum rb_err rb_msgstore_scan_create(const struct rb_msgstore *store,
                                    enum rb_msgstore_question question,
                                    const struct rb_slice *filters, uint32_t filter_count,
                                    uint64_t bound, struct rb_msgstore_scan **ret_scan)
{
    struct rb_index_scan *scan;
    enum rb_err err =
        rb_index_scan_create(store->index, question, filters, filter_count, bound, &scan);
    if (err == RB_OK) {
        *ret_scan = (struct rb_msgstore_scan *)scan;
    }
    return err;
}

void rb_msgstore_scan_destroy(struct rb_msgstore_scan *scan)
{
    rb_index_scan_destroy((struct rb_index_scan *)scan);
}

bool rb_msgstore_scan(struct rb_msgstore_scan *scan, uint32_t *steps, uint64_t *ret_answer)
{
    return rb_index_scan((struct rb_index_scan *)scan, steps, ret_answer);
}

enum rb_err rb_msgstore_cursor_create(struct rb_msgstore *store, const struct rb_slice *filters,
                                      uint32_t filter_count, struct rb_msgstore_cursor **ret_cursor)
{
    struct rb_index_cursor *cursor;
    enum rb_err err = rb_index_cursor_create(store->index, filters, filter_count, &cursor);
    if (err == RB_OK) {
        *ret_cursor = (struct rb_msgstore_cursor *)cursor;
    }
    return err;
}

void rb_msgstore_cursor_destroy(struct rb_msgstore_cursor *cursor)
{
    rb_index_cursor_destroy(CURSOR_OF(cursor));
}

uint64_t rb_msgstore_cursor_next(struct rb_msgstore_cursor *cursor, uint64_t from)
{
    return rb_index_cursor_next(CURSOR_OF(cursor), from);
}

bool rb_msgstore_cursor_find(struct rb_msgstore_cursor *cursor, uint64_t from, uint32_t *steps,
                             uint64_t *ret_seq)
{
    return rb_index_cursor_find(CURSOR_OF(cursor), from, steps, ret_seq);
}

uint32_t rb_msgstore_cursor_known(const struct rb_msgstore_cursor *cursor, uint64_t from,
                                  uint64_t *ret_seqs, uint32_t max)
{
    return rb_index_cursor_known((const struct rb_index_cursor *)cursor, from, ret_seqs, max);
}

void rb_msgstore_cursor_hint(struct rb_msgstore_cursor *cursor, uint64_t seq)
{
    rb_index_cursor_hint(CURSOR_OF(cursor), seq);
}
