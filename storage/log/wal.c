/* wal.c - the write path: puts records into the open batch, writes batches to the disk, completes
 * them in log order.
 *
 *   write() -> [open batch] --flush--> [flying, up to writes_max] --all before it done--> released
 *   -> RB_WAL_WRITTEN
 *
 * 1. A record gets its place when it is accepted: the open batch has a file and an offset, whose
 *    space is allocated. So only a failing disk can refuse it later, which stops the log or, if its
 *    owner wants that, holds it up.
 * 2. Batches fly and are released in log order, in whatever order the disk completes them. Only
 *    release() moves a waiter to the done list with RB_OK: all acknowledgements come from there.
 * 3. A batch goes to a place never written under this serial before. Once it is durable, that place
 *    is never written again.
 * 4. A header's `durable` is `released` at the time it is sealed.
 * 5. Once stopped, no batch starts and none is released; reads of released places go on.
 */
#include "storage/log/wal.h"

#include <string.h>

#include "ringbus/check.h"
#include "base/number.h"
#include "storage/log/wal_inside.h"

#define URGENT_PARTS 2u /* relative to the reserve */
#define RESERVE_MIN (2 * RB_DISK_ALIGN)
#define MEMORY_MIN (4 * RB_DISK_ALIGN) /* of a batch */
#define MEMORY_GROWTH 8u

uint64_t rb_wal_now(struct wal *w)
{
    return rb_env_now(w->options.env);
}

/* ---- release and failure ---- */

static void push_done(struct wal *w, struct rb_wal_write *write, enum rb_err err)
{
    write->err = err;
    write->next = NULL;
    if (w->done_first == NULL) {
        w->done_first = write;
    } else {
        w->done_last->next = write;
    }
    w->done_last = write;
}

static void end_waiters(struct wal *w, struct wal_batch *batch, enum rb_err err)
{
    struct rb_wal_write *write = batch->first;
    while (write != NULL) {
        struct rb_wal_write *next = write->next;
        push_done(w, write, err);
        write = next;
    }
    batch->first = batch->last = NULL;
}

void rb_wal_stop(struct wal *w, enum rb_err err)
{
    if (w->stopped) {
        return;
    }
    w->stopped = true;
    w->tell_stopped = true;
    w->stopped_err = err;
    for (uint32_t i = 0; i < w->flying_count; i++) {
        struct wal_batch *batch = w->flying[(w->flying_head + i) % RB_WAL_WRITES_MAX];
        batch->state = batch->state == BATCH_STUCK ? BATCH_DONE : batch->state;
        end_waiters(w, batch, RB_ERR_IO);
    }
    w->stuck_count = 0;
    if (w->open != NULL) {
        end_waiters(w, w->open, RB_ERR_IO);
        w->open->state = BATCH_FREE;
        w->open = NULL;
    }
}

void rb_wal_damage(struct wal *w, const struct rb_wal_damage *damage)
{
    w->stats.damages++;
    if (w->damage_count < RB_WAL_DAMAGES_MAX) {
        w->damages[w->damage_count++] = *damage;
    }
}

static void free_memory(struct wal *w, struct wal_batch *batch)
{
    rb_disk_free(w->options.disk, batch->bytes, batch->cap);
    batch->bytes = NULL;
    batch->cap = 0;
}

void rb_wal_free_batches(struct wal *w)
{
    for (uint32_t i = 0; i < w->batch_count; i++) {
        if (w->batches[i].state == BATCH_FREE) {
            free_memory(w, &w->batches[i]);
        }
    }
}

static void release(struct wal *w)
{
    while (w->flying_count > 0) {
        struct wal_batch *batch = w->flying[w->flying_head];
        if (batch->state != BATCH_DONE) {
            return;
        }
        w->flying_head = (w->flying_head + 1) % RB_WAL_WRITES_MAX;
        w->flying_count--;
        batch->state = BATCH_FREE;
        if (batch->cap > w->options.batch_bytes) {
            free_memory(w, batch);
        }
        if (w->stopped) {
            continue; /* invariant 5 */
        }
        rb_assert(batch->sequence == w->released + 1);
        w->released = batch->sequence;
        w->released_serial = w->files[batch->slot].serial;
        w->released_end = batch->offset + rb_disk_pad(batch->used);
        if (batch->record_count > 0) {
            w->recorded = batch->sequence;
            w->recorded_serial = w->released_serial;
        }
        w->durable_oldest = batch->oldest;
        end_waiters(w, batch, RB_OK);
    }
}

enum rb_err rb_wal_failure(const struct wal *w)
{
    for (uint32_t i = 0; i < w->flying_count; i++) {
        const struct wal_batch *batch = w->flying[(w->flying_head + i) % RB_WAL_WRITES_MAX];
        if (batch->failure != RB_OK) {
            return batch->failure;
        }
    }
    return w->files_step != FILES_IDLE || w->full ? w->files_failure : RB_OK;
}

bool rb_wal_lacks_room(const struct wal *w)
{
    return w->stuck_count > 0 && rb_wal_failure(w) == RB_OK;
}

static void wal_share_space(struct rb_wal *log, struct rb_space_share *share)
{
    wal_of(log)->space = share;
}

static void wal_fail(struct rb_wal *log, enum rb_err err)
{
    rb_wal_stop(wal_of(log), err);
    release(wal_of(log));
}

static void wal_repeat_failed(struct rb_wal *log, bool repeats)
{
    struct wal *w = wal_of(log);
    w->repeats = repeats;
    if (!repeats && rb_wal_failure(w) != RB_OK) {
        wal_fail(log, rb_wal_failure(w));
    }
}

/* The same bytes are written to the same place later, which is allowed because no caller was told that
 * they are durable. File systems that copy on write, or share blocks between files, need room even for a
 * write inside a file full of zeroes.
 */
static void write_later(struct wal *w, struct wal_batch *batch)
{
    batch->state = BATCH_STUCK;
    w->stuck_count++;
    w->stuck_due_ns = rb_wal_now(w) + w->options.retry_ns;
}

static void write_stuck(struct wal *w, uint64_t now)
{
    if (w->stuck_count == 0 || w->stopped || now < w->stuck_due_ns) {
        return;
    }
    for (uint32_t i = 0; i < w->flying_count; i++) {
        struct wal_batch *batch = w->flying[(w->flying_head + i) % RB_WAL_WRITES_MAX];
        if (batch->state == BATCH_STUCK &&
            rb_disk_write(w->options.disk, &batch->op, w->files[batch->slot].file, batch->offset,
                          batch->bytes, (uint32_t)rb_disk_pad(batch->used)) == RB_OK) {
            batch->state = BATCH_FLYING;
            w->stuck_count--;
        }
    }
    w->stuck_due_ns = now + w->options.retry_ns;
}

static void note_refusal(const struct wal *w, enum rb_err err)
{
    if (err == RB_ERR_SPACE && w->space != NULL && w->space->known) {
        atomic_store(&w->space->space->refused, true);
    }
}

static void batch_complete(struct wal *w, struct wal_batch *batch)
{
    rb_assert(batch->state == BATCH_FLYING);
    bool no_room = batch->op.err == RB_ERR_SPACE;
    note_refusal(w, batch->op.err);
    batch->failure = RB_OK;
    if (batch->op.err != RB_OK && (no_room || w->repeats) && !w->stopped && !w->close_wanted) {
        batch->failure = no_room ? RB_OK : batch->op.err;
        write_later(w, batch);
        return;
    }
    batch->state = BATCH_DONE;
    const uint64_t took_ns = rb_wal_now(w) - batch->started_ns;
    rb_wal_overlap_count(w, batch, took_ns);
    if (batch->op.err != RB_OK) {
        rb_wal_stop(w, batch->op.err);
    } else if (w->options.metrics != NULL) {
        rb_histogram_add(&w->options.metrics->write_ns, took_ns);
        rb_histogram_add(&w->options.metrics->batch_records, batch->record_count);
    }
    release(w);
}

/* ---- the open batch ---- */

/* Room in the current file after the place of the next batch. */
static uint64_t room_in_file(struct wal *w)
{
    struct wal_file *file = rb_wal_current(w);
    return file == NULL || w->tail_closed ? 0 : file->size - w->write_offset;
}

static struct wal_batch *free_batch(struct wal *w)
{
    for (uint32_t i = 0; i < w->batch_count; i++) {
        if (w->batches[i].state == BATCH_FREE) {
            return &w->batches[i];
        }
    }
    return NULL;
}

/* Opens a batch at the current position. A free one exists whenever none is open, since there is
 * one more than may be in flight. */
static void open_batch(struct wal *w)
{
    struct wal_batch *batch = free_batch(w);
    rb_assert(w->open == NULL && batch != NULL);
    batch->state = BATCH_OPEN;
    batch->failure = RB_OK;
    batch->used = WAL_HEADER_BYTES;
    batch->record_count = 0;
    batch->is_awaited = false;
    batch->flags = w->next_flags;
    batch->slot = w->order[w->order_count - 1];
    batch->offset = w->write_offset;
    batch->first = batch->last = NULL;
    w->next_flags = 0;
    w->open = batch;
}

/* Gives the open batch memory for `bytes`, a multiple of RB_DISK_ALIGN. */
static enum rb_err take_memory(struct wal *w, uint64_t bytes)
{
    struct wal_batch *const batch = w->open;
    if (bytes <= batch->cap) {
        return RB_OK;
    }
    uint64_t cap = MEMORY_MIN;
    while (cap < bytes) {
        cap *= MEMORY_GROWTH;
    }
    cap = rb_max(rb_min(cap, w->options.batch_bytes), bytes);
    uint8_t *const larger = rb_disk_alloc(w->options.disk, cap);
    if (larger == NULL) {
        return RB_ERR_MEMORY;
    }
    if (batch->record_count > 0) {
        memcpy(larger, batch->bytes, batch->used);
    }
    free_memory(w, batch);
    batch->bytes = larger;
    batch->cap = (uint32_t)cap;
    if (cap <= w->options.batch_bytes) {
        rb_disk_pin(w->options.disk, larger, cap);
    }
    return RB_OK;
}

static void fill_header(struct wal *w, struct wal_batch *batch)
{
    const struct wal_file *file = &w->files[batch->slot];
    batch->sequence = w->sequence;
    batch->oldest = rb_wal_oldest_serial(w);
    struct wal_batch_header header = {
        .log_seed = w->log_seed,
        .serial = file->serial,
        .offset = batch->offset,
        .sequence = batch->sequence,
        .durable = w->released,
        .oldest = batch->oldest,
        .epoch = w->epoch,
        .prev_serial = file->prev_serial,
        .prev_end = file->prev_end,
        .file_first = file->first,
        .bytes = batch->used,
        .record_count = batch->record_count,
        .flags = batch->flags | (w->marker_durable ? WAL_FLAG_MARKER : 0),
        .file_bytes = file->size,
        .first_record = w->stats.records + 1,
    };
    rb_wal_encode_header(batch->bytes, &header);
}

bool rb_wal_submit(struct wal *w)
{
    struct wal_batch *batch = w->open;
    if (w->flying_count >= w->options.writes_max || take_memory(w, RB_DISK_ALIGN) != RB_OK) {
        return false;
    }
    uint32_t padded = (uint32_t)rb_disk_pad(batch->used);
    memset(batch->bytes + batch->used, 0, padded - batch->used);
    fill_header(w, batch);
    if (rb_disk_write(w->options.disk, &batch->op, w->files[batch->slot].file, batch->offset,
                      batch->bytes, padded) != RB_OK) {
        return false;
    }
    batch->state = BATCH_FLYING;
    batch->overlaps = w->flying_count > 0;
    batch->started_ns = rb_wal_now(w);
    w->last_write_ns = batch->started_ns;
    w->flying[(w->flying_head + w->flying_count) % RB_WAL_WRITES_MAX] = batch;
    w->flying_count++;
    w->sequence++;
    w->write_offset += padded;
    w->open = NULL;
    w->stats.batches++;
    w->stats.records += batch->record_count;
    w->stats.bytes += padded;
    w->marked = w->released;
    rb_wal_sizes_count(w, batch);
    if (batch->record_count > 0) {
        w->last_records = batch->sequence;
    }
    return true;
}

static bool has_queued(const struct wal *w)
{
    return !w->stopped && w->open != NULL && w->open->record_count > 0;
}

static void wal_flush(struct rb_wal *log, bool all)
{
    struct wal *w = wal_of(log);
    if (has_queued(w) && w->open->waits_ns != 0 && (all || rb_wal_now(w) >= w->open->waits_ns)) {
        w->open->waits_ns = 0;
    }
    if (has_queued(w) && w->open->waits_ns == 0 && !rb_wal_overlap_holds(w) &&
        (w->open->first != NULL || !w->carry_read.in_flight)) { /* carry.c, invariant 1 */
        (void)rb_wal_submit(w);
    }
    if (w->refused && w->phase == WAL_OPEN && w->files_step == FILES_IDLE) {
        rb_wal_files_step(w); /* a refused writer may wait only for files */
    }
}

/* Room for entries after the open batch, as far as the disk is known to have it. */
static uint64_t room_known(struct wal *w)
{
    uint64_t room = room_in_file(w);
    if (w->open != NULL) {
        room -= rb_disk_pad(w->open->used); /* its room was checked when it grew */
    }
    return room + (w->next_ready ? w->files[w->next].size : 0);
}

static enum rb_err refuse(struct wal *w)
{
    w->refused = true;
    return w->full || w->limited || rb_wal_lacks_room(w) ? RB_ERR_SPACE : RB_ERR_FULL;
}

bool rb_wal_has_leeway(struct wal *w)
{
    const uint64_t room = w->spare_count > 0 ? room_known(w) : room_in_file(w);
    return w->phase == WAL_OPEN && !w->refused && !w->close_wanted && !w->stopped &&
           w->order_count > 0 && room >= rb_wal_current(w)->size / 2;
}

static uint64_t reserve_of(uint64_t file_bytes)
{
    return rb_max(file_bytes / 8, RESERVE_MIN);
}

/* The size of the next file, or of later ones if that is less. */
static uint64_t coming_bytes(const struct wal *w)
{
    return rb_min(w->sizes.file_bytes, w->next == SLOT_NONE ? UINT64_MAX : w->files[w->next].size);
}

/* Room that a record leaves free: entries leave some for states, states for drops and truncations,
 * all of them a block for a seal. */
static uint64_t reserve_from(const struct wal *w, enum rb_wal_record_kind kind)
{
    const uint64_t parts = kind == RB_WAL_ENTRY ? 2 : kind == RB_WAL_STATE ? 1 : 0;
    return parts * reserve_of(coming_bytes(w));
}

/* True if the room is kept for urgent entries: while there is no next file, they alone may use the
 * end of the current one. */
static bool for_urgent(struct wal *w, uint64_t bytes, const struct rb_wal_record *record)
{
    if (record->kind != RB_WAL_ENTRY || record->urgent || w->spare_count > 0) {
        return false;
    }
    uint64_t room = room_in_file(w);
    room -= w->open == NULL ? 0 : rb_disk_pad(w->open->used);
    uint64_t need =
        rb_disk_pad(WAL_HEADER_BYTES + bytes) + URGENT_PARTS * reserve_of(coming_bytes(w));
    return room < need || room_known(w) < need + RB_DISK_ALIGN + reserve_from(w, RB_WAL_ENTRY);
}

bool rb_wal_is_cramped(struct wal *w)
{
    return w->phase == WAL_OPEN && w->next == SLOT_NONE &&
           room_in_file(w) < reserve_from(w, RB_WAL_ENTRY) + reserve_of(coming_bytes(w));
}

/* True if a record of this kind may begin a new file. Entries may not use the last spare, nor
 * states the last files beyond the limit. */
static bool may_rotate(const struct wal *w, enum rb_wal_record_kind kind)
{
    if (kind == RB_WAL_ENTRY) {
        return w->spare_count > 0;
    }
    return kind != RB_WAL_STATE || w->order_count < w->options.files_max + FILES_BEYOND / 2;
}

/* A long record may need a larger file (files.c, invariant 9). True: it has to wait for one. */
static bool lacks_long_file(struct wal *w, uint64_t need, uint64_t keep)
{
    const uint64_t bytes = 2 * need > w->options.file_bytes ? need + w->options.file_bytes
                                                            : rb_wal_size_for(w, 4 * need);
    if (rb_min(bytes, need + keep) <= coming_bytes(w)) {
        return false;
    }
    const uint64_t open_bytes = w->open == NULL ? 0 : rb_disk_pad(w->open->used);
    const uint64_t next_bytes = w->next_ready ? w->files[w->next].size : 0;
    if ((room_in_file(w) - open_bytes >= need || next_bytes >= need) &&
        room_known(w) >= need + keep) {
        return false;
    }
    if (w->next == SLOT_NONE || w->files[w->next].size < bytes) {
        w->long_bytes = rb_max(rb_max(bytes, w->long_bytes), w->sizes.file_bytes);
        w->long_least_bytes = 2 * need > w->options.file_bytes
                                  ? bytes
                                  : rb_wal_size_for(w, need + rb_max(need / 2, keep));
    }
    return true;
}

/* files.c, invariant 11. */
static bool may_switch(const struct wal *w)
{
    return w->switches && w->next_ready && !w->stopped && w->order_count < w->options.files_max;
}

/* True: the first batch of a file of a new size is on its way. */
static bool switch_when_idle(struct wal *w)
{
    if (!may_switch(w) || w->open != NULL || w->flying_count > 0) {
        return false;
    }
    rb_wal_end_refusal(w); /* or the writer would wait for one more file, which gets no zeroes */
    rb_wal_rotate(w);
    return rb_wal_submit_mark(w, WAL_FLAG_SEAL);
}

/* Provides an open batch with room for `bytes` more. If it is refused, nothing has changed, but
 * batches may have been written. */
static enum rb_err make_room(struct wal *w, uint64_t bytes, const struct rb_wal_record *record)
{
    enum rb_wal_record_kind kind = record->kind;
    uint64_t keep = RB_DISK_ALIGN + reserve_from(w, kind);
    const uint64_t need = rb_disk_pad(WAL_HEADER_BYTES + bytes);
    if (rb_wal_lacks_room(w) && kind == RB_WAL_ENTRY && !record->urgent) {
        return refuse(w);
    }
    if (4 * need > coming_bytes(w) && lacks_long_file(w, need, keep)) {
        const enum rb_err err = refuse(w);
        return w->long_retry_ns != 0 ? RB_ERR_SPACE : err;
    }
    if (for_urgent(w, bytes, record)) {
        return refuse(w);
    }
    if (room_known(w) < need + keep) {
        return refuse(w);
    }
    if (w->open != NULL) {
        uint64_t used = rb_disk_pad(w->open->used + bytes);
        if (used <= w->options.batch_bytes && used <= room_in_file(w)) {
            return take_memory(w, used);
        }
        if (w->open->record_count == 0) {
            w->next_flags |= w->open->flags;
            w->open->state = BATCH_FREE;
            w->open = NULL;
        } else if (!rb_wal_submit(w)) {
            return RB_ERR_FULL;
        }
    }
    if (need > room_in_file(w)) {
        if (!w->next_ready || !may_rotate(w, kind)) {
            return refuse(w);
        }
        rb_wal_rotate(w);
    } else if (may_switch(w) && need + keep <= w->files[w->next].size) {
        rb_wal_rotate(w);
    }
    open_batch(w);
    return take_memory(w, need);
}

static enum rb_err check_write(struct wal *w, const struct rb_wal_record *r)
{
    struct wal_group *g = rb_wal_group_find(w, r->group);
    uint64_t base = g == NULL ? 0 : g->base;
    uint64_t last = g == NULL ? 0 : g->last;
    if (r->body.len > RB_WAL_BODY_MAX) {
        return RB_ERR_INVALID;
    }
    switch (r->kind) {
    case RB_WAL_ENTRY:
        return r->index == last + 1 ? RB_OK : RB_ERR_INVALID;
    case RB_WAL_STATE:
        return w->stats.state_bytes + wal_record_bytes(r->body.len) > w->options.state_bytes_max
                   ? RB_ERR_LIMIT
                   : RB_OK;
    case RB_WAL_STATE_REMOVE:
        return rb_wal_state_find(w, r->group, r->type, r->index) == NULL ? RB_ERR_MISSING : RB_OK;
    case RB_WAL_TRUNCATE:
        return r->index > base && r->index <= last ? RB_OK : RB_ERR_INVALID;
    case RB_WAL_PREFIX:
        return r->index > base ? RB_OK : RB_ERR_INVALID;
    case RB_WAL_GROUP_DROP:
        return g == NULL ? RB_ERR_MISSING : RB_OK;
    }
    return RB_ERR_INVALID;
}

/* Adds a record to the open batch. `write` NULL: no caller waits for it (a state or prefix copied
 * forward). */
enum rb_err rb_wal_put(struct wal *w, struct rb_wal_write *write,
                       const struct rb_wal_record *record)
{
    uint64_t bytes = wal_record_bytes(record->body.len);
    enum rb_err err = make_room(w, bytes, record);
    err = err == RB_OK ? rb_wal_index_reserve(w, record) : err; /* nothing after this can fail */
    if (err != RB_OK) {
        return err;
    }
    struct wal_batch *batch = w->open;
    uint64_t offset = batch->offset + batch->used;
    struct wal_record full = { *record, rb_wal_index_chain(w, record) };
    rb_wal_encode_record(batch->bytes + batch->used, w->log_seed, w->files[batch->slot].serial,
                         offset, &full);
    if (write == NULL || !write->may_wait) {
        batch->waits_ns = 0;
    } else if (batch->record_count == 0) {
        batch->waits_ns = rb_wal_now(w) + RB_WAL_WAIT_NS;
    }
    batch->used += (uint32_t)bytes;
    batch->record_count++;
    rb_wal_index_apply(w, record, wal_place_of(batch->slot, offset, record->body.len));
    if (write != NULL) {
        batch->is_awaited |= !write->may_wait;
        write->next = NULL;
        write->in_flight = true;
        write->err = RB_OK;
        if (batch->first == NULL) {
            batch->first = write;
        } else {
            batch->last->next = write;
        }
        batch->last = write;
        w->waiting++;
    }
    return RB_OK;
}

static enum rb_err wal_write(struct rb_wal *log, struct rb_wal_write *write,
                             const struct rb_wal_record *record)
{
    struct wal *w = wal_of(log);
    rb_assert(!write->in_flight);
    if (w->phase != WAL_OPEN || w->stopped) {
        return RB_ERR_IO;
    }
    enum rb_err err = check_write(w, record);
    err = err == RB_OK ? rb_wal_put(w, write, record) : err;
    note_refusal(w, err);
    return err;
}

/* ---- open, seal, close ---- */

/* Writes a batch without records, which says that everything before it is durable. False: not
 * now. */
bool rb_wal_submit_mark(struct wal *w, uint32_t flags)
{
    if (w->open == NULL) {
        if (room_in_file(w) < RB_DISK_ALIGN) {
            if (!w->next_ready) {
                return false;
            }
            rb_wal_rotate(w);
        }
        w->next_flags |= flags;
        open_batch(w);
    } else {
        w->open->flags |= flags;
    }
    return rb_wal_submit(w);
}

void rb_wal_opened(struct wal *w, enum rb_err err)
{
    rb_assert(w->phase == WAL_OPENING);
    w->opened_err = err;
    w->tell_opened = true;
    w->phase = err == RB_OK ? WAL_OPEN : WAL_FAILED;
}

static void seal_when_idle(struct wal *w, uint64_t now)
{
    bool idle = w->flying_count == 0 && (w->open == NULL || w->open->record_count == 0);
    if (!w->stopped && idle && w->last_records > w->marked &&
        now >= w->last_write_ns + w->options.seal_ns) {
        w->last_write_ns = now; /* if the disk has no room: later */
        (void)rb_wal_submit_mark(w, WAL_FLAG_SEAL);
    }
}

static void wal_close(struct rb_wal *log)
{
    struct wal *w = wal_of(log);
    wal_repeat_failed(log, false);
    w->close_wanted = true;
    w->marker_retry_ns = 0;
}

static bool something_in_flight(struct wal *w)
{
    return w->flying_count > 0 || w->read_count > 0 || w->files_op.in_flight ||
           w->carry_read.in_flight;
}

static void close_step(struct wal *w)
{
    if (w->phase == WAL_OPENING || w->phase == WAL_CLOSED) {
        return; /* while opening: when that has ended */
    }
    /* closing does not wait for room: writes without room end with an error */
    if (w->stuck_count > 0) {
        rb_wal_stop(w, RB_ERR_SPACE);
        release(w);
    }
    if (w->phase == WAL_OPEN) {
        if (has_queued(w) && !rb_wal_submit(w)) {
            return;
        }
        if (w->switches && w->flying_count == 0) {
            rb_wal_newest_step(w);
        }
        if (w->flying_count > 0 || switch_when_idle(w) ||
            (w->files_op.in_flight && wal_is_elastic(w))) {
            return;
        }
        w->phase = WAL_CLOSING;
        if (!w->stopped && w->last_records > w->marked) {
            (void)rb_wal_submit_mark(w, WAL_FLAG_SEAL);
        }
    }
    rb_wal_newest_step(w);
    if (!something_in_flight(w)) {
        rb_wal_files_close(w);
        w->phase = WAL_CLOSED;
        w->tell_closed = true;
    }
}

/* ---- the turn ---- */

static void wal_complete(struct rb_wal *log, struct rb_disk_op *op)
{
    struct wal *w = wal_of(log);
    rb_assert(op->owner == w);
    switch ((enum wal_tag)op->tag) {
    case TAG_BATCH:
        batch_complete(w, RB_CONTAINER(op, struct wal_batch, op));
        break;
    case TAG_READ:
        rb_wal_read_complete(w, op);
        break;
    case TAG_RANGE:
        rb_wal_reads_resume(w, rb_wal_cache_complete(w, op));
        break;
    case TAG_FILES:
        rb_wal_files_complete(w);
        break;
    case TAG_RECOVER:
        break;
    }
    if (w->phase == WAL_OPENING) {
        rb_wal_recover_step(w);
    }
}

static struct rb_wal_event *add_event(struct wal *w, uint32_t *count, enum rb_wal_event_kind kind)
{
    struct rb_wal_event *event = &w->events[(*count)++];
    *event = (struct rb_wal_event){ .kind = kind };
    return event;
}

/* Adds events without a caller, at most RB_WAL_DAMAGES_MAX + 3. */
static void give_news(struct wal *w, uint32_t *count)
{
    memcpy(w->told_damages, w->damages, w->damage_count * sizeof(w->damages[0]));
    for (uint32_t i = 0; i < w->damage_count; i++) {
        add_event(w, count, RB_WAL_DAMAGED)->damage = &w->told_damages[i];
    }
    w->damage_count = 0;
    if (w->tell_opened) {
        w->tell_opened = false;
        add_event(w, count, RB_WAL_OPENED)->err = w->opened_err;
    }
    if (w->tell_stopped) {
        w->tell_stopped = false;
        add_event(w, count, RB_WAL_STOPPED)->err = w->stopped_err;
    }
    if (w->tell_room) {
        w->tell_room = false;
        add_event(w, count, RB_WAL_ROOM);
    }
}

_Static_assert(RB_WAL_EVENTS_MAX > RB_WAL_DAMAGES_MAX + 8, "news fit one poll");

static uint32_t wal_poll(struct rb_wal *log, struct rb_wal_event **ret_events)
{
    struct wal *w = wal_of(log);
    uint64_t now = rb_wal_now(w);
    uint32_t count = 0;
    w->wants_turn = false;
    write_stuck(w, now);
    rb_wal_cache_step(w, now);
    if (w->phase == WAL_OPEN) {
        rb_wal_sizes_step(w, now);
        (void)switch_when_idle(w);
        rb_wal_files_step(w);
        rb_wal_carry_step(w);
        seal_when_idle(w, now);
    }
    if (w->close_wanted) {
        close_step(w);
    }
    give_news(w, &count);
    while (count < RB_WAL_EVENTS_MAX && w->done_first != NULL) {
        struct rb_wal_write *write = w->done_first;
        w->done_first = write->next;
        write->in_flight = false;
        w->waiting--;
        struct rb_wal_event *event = add_event(w, &count, RB_WAL_WRITTEN);
        event->write = write;
        event->err = write->err;
    }
    while (count < RB_WAL_EVENTS_MAX && w->read_first != NULL) {
        struct rb_wal_read *read = w->read_first;
        w->read_first = read->next;
        read->in_flight = false;
        struct rb_wal_event *event = add_event(w, &count, RB_WAL_WAS_READ);
        event->read = read;
        event->err = read->err;
    }
    if (w->tell_closed && count < RB_WAL_EVENTS_MAX) {
        w->tell_closed = false;
        add_event(w, &count, RB_WAL_CLOSED);
    }
    *ret_events = w->events;
    return count;
}

static uint64_t wal_due(struct rb_wal *log)
{
    struct wal *w = wal_of(log);
    uint64_t due = rb_wal_cache_due(w);
    if (w->done_first != NULL || w->read_first != NULL || w->damage_count > 0 || w->tell_opened ||
        w->tell_stopped || w->tell_room || w->tell_closed || w->wants_turn) {
        return rb_wal_now(w);
    }
    if (w->phase != WAL_OPEN || w->stopped) {
        return due;
    }
    if (w->full && w->files_step == FILES_IDLE && !w->close_wanted) {
        due = rb_min(due, w->retry_due_ns);
    }
    if (w->files_again_ns != 0 && w->files_again_ns < due) {
        due = w->files_again_ns;
    }
    if (w->spare_count > w->sizes.spare_count && w->files_step == FILES_IDLE && !w->close_wanted &&
        w->busy_until_ns < due && w->busy_until_ns > rb_wal_now(w)) {
        due = w->busy_until_ns;
    }
    if (w->long_retry_ns != 0 && w->long_retry_ns < due && !w->close_wanted) {
        due = w->long_retry_ns;
    }
    if (w->stuck_count > 0 && w->stuck_due_ns < due) {
        due = w->stuck_due_ns;
    }
    due = rb_min(due, rb_wal_sizes_due(w));
    if (has_queued(w) && w->open->waits_ns != 0) {
        return rb_min(due, w->open->waits_ns);
    }
    if (w->flying_count == 0 && w->last_records > w->marked && !w->carry_read.in_flight &&
        (room_in_file(w) > 0 || w->next_ready)) {
        uint64_t seal = w->last_write_ns + w->options.seal_ns;
        due = seal < due ? seal : due;
    }
    return due;
}

/* ---- create and destroy ---- */

static void wal_destroy(struct rb_wal *log)
{
    struct wal *w = wal_of(log);
    struct rb_disk *disk = w->options.disk;
    rb_assert(!w->files_op.in_flight && !w->carry_read.op.in_flight);
    for (uint32_t i = 0; i < w->batch_count; i++) {
        rb_assert(!w->batches[i].op.in_flight);
        free_memory(w, &w->batches[i]);
    }
    rb_disk_free(disk, w->carry_read.bytes, w->carry_read.len);
    rb_wal_wipe_end(w);
    rb_wal_recover_free(w);
    rb_wal_cache_deinit(w);
    rb_wal_index_deinit(w);
    rb_free(w->options.budget, w->files, w->slot_count * sizeof(*w->files));
    rb_free(w->options.budget, w, sizeof(*w));
}

static const struct rb_wal_ops wal_ops = {
    .name = "wal",
    .write = wal_write,
    .read = rb_wal_read,
    .flush = wal_flush,
    .complete = wal_complete,
    .poll = wal_poll,
    .due = wal_due,
    .group = rb_wal_info_group,
    .group_next = rb_wal_info_group_next,
    .term = rb_wal_info_term,
    .lost = rb_wal_info_lost,
    .position = rb_wal_info_position,
    .body_bytes = rb_wal_info_body_bytes,
    .state_next = rb_wal_info_state_next,
    .pinned_by = rb_wal_info_pinned_by,
    .stats = rb_wal_info_stats,
    .damage_handled = rb_wal_info_damage_handled,
    .repeat_failed = wal_repeat_failed,
    .fail = wal_fail,
    .share_space = wal_share_space,
    .wipe = rb_wal_wipe_begin,
    .close = wal_close,
    .destroy = wal_destroy,
};

static void own(struct wal *w, struct rb_disk_op *op, enum wal_tag tag)
{
    op->owner = w;
    op->tag = tag;
}

enum rb_err rb_wal_create(const struct rb_wal_options *options, struct rb_wal **ret_log)
{
    struct rb_wal_options filled = *options;
    rb_wal_options_fill(&filled);
    if (!rb_wal_options_sound(&filled)) {
        return RB_ERR_INVALID;
    }
    struct wal *w = rb_alloc(filled.budget, sizeof(*w));
    if (w == NULL) {
        return RB_ERR_MEMORY;
    }
    w->base.ops = &wal_ops;
    w->options = filled;
    w->next = SLOT_NONE;
    w->oldest_limit = UINT64_MAX;
    w->carry_read.internal = true;
    w->carry_read.records = &w->carry_record;
    w->carry_read.record_max = 1;
    rb_wal_index_init(w);
    rb_wal_cache_init(w);
    own(w, &w->files_op, TAG_FILES);
    while (w->batch_count <= filled.writes_max) {
        own(w, &w->batches[w->batch_count++].op, TAG_BATCH);
    }
    const enum rb_err err = rb_wal_recover_start(w);
    if (err != RB_OK) {
        wal_destroy(&w->base);
        return err;
    }
    *ret_log = &w->base;
    return RB_OK;
}
