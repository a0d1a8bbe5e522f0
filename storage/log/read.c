/* read.c - reads entries and states.
 *
 * 1. Only released places are read, and no byte after them, so a read never overlaps a write.
 * 2. A file with a read in flight is not reused (wal_file.read_count).
 * 3. A returned record has a valid checksum and is current by the index: one that was dropped or
 *    replaced during the read gives RB_ERR_STALE.
 * 4. A group reads for itself only where it has one of DENSE_PARTS of the bytes. Elsewhere the groups share
 *    their reads (cache.c); without memory for that, each skips the long gaps between its entries.
 */
#include <string.h>

#include "ringbus/check.h"
#include "base/number.h"
#include "storage/log/wal_inside.h"

#define DENSE_PARTS 3u
#define GAP_BYTES (8u << 10)

bool rb_wal_is_released(const struct wal *w, wal_place place)
{
    uint64_t serial = w->files[wal_place_slot(place)].serial;
    return serial < w->released_serial ||
           (serial == w->released_serial && wal_place_offset(place) < w->released_end);
}

/* The present place of the record; RB_ERR_MISSING if the index has none. */
static enum rb_err find_place(struct wal *w, const struct rb_wal_read *read, wal_place *ret_place)
{
    struct wal_group *g = rb_wal_group_find(w, read->group);
    if (g == NULL) {
        return RB_ERR_MISSING;
    }
    if (read->kind == RB_WAL_ENTRY) {
        if (read->index <= g->base || read->index > g->last) {
            return RB_ERR_MISSING;
        }
        *ret_place = rb_wal_index_place(g, read->index);
    } else {
        struct wal_state *state = rb_wal_state_find(w, read->group, read->type, read->index);
        if (state == NULL) {
            return RB_ERR_MISSING;
        }
        bool moving = state->carried_from != 0 && !rb_wal_is_released(w, state->place);
        *ret_place = moving ? state->carried_from : state->place;
    }
    return wal_place_lost(*ret_place) ? RB_ERR_CORRUPT : RB_OK;
}

/* Invariant 1. */
uint64_t rb_wal_readable_end(const struct wal *w, wal_place place)
{
    const struct wal_file *file = &w->files[wal_place_slot(place)];
    uint64_t end = file->size / RB_DISK_ALIGN * RB_DISK_ALIGN;
    return file->serial == w->released_serial && w->released_end < end ? w->released_end : end;
}

/* How many bytes to read for the entries from `place` on, from the start of its block. */
struct read_reach {
    uint64_t dense_bytes; /* invariant 4 */
    uint64_t near_bytes;  /* no gap between them is worth another operation */
    bool fills;           /* the dense ones are as many as the reader takes */
};

static struct read_reach reach_of(struct wal *w, const struct rb_wal_read *read, wal_place place)
{
    const struct wal_group *const g = rb_wal_group_find(w, read->group);
    const uint64_t from = wal_place_offset(place) / RB_DISK_ALIGN * RB_DISK_ALIGN;
    const uint64_t room =
        rb_min(rb_wal_readable_end(w, place) - from, read->len - read->len % RB_DISK_ALIGN);
    const uint64_t last = rb_min(g->last, read->index + read->record_max - 1);
    uint64_t own_bytes = wal_place_offset(place) - from + wal_place_bytes(place);
    struct read_reach reach = { own_bytes, own_bytes, read->record_max == 1 };
    for (uint64_t index = read->index + 1; index <= last; index++) {
        const wal_place next = rb_wal_index_place(g, index);
        if (wal_place_slot(next) != wal_place_slot(place) || next < place) {
            break; /* also if that entry is lost */
        }
        const uint64_t at = wal_place_offset(next) - from, end = at + wal_place_bytes(next);
        if (end > room) {
            break;
        }
        own_bytes += wal_place_bytes(next);
        reach.dense_bytes = own_bytes * DENSE_PARTS >= end ? end : reach.dense_bytes;
        reach.fills = reach.dense_bytes == end && index + 1 == read->index + read->record_max;
        reach.near_bytes = at <= reach.near_bytes + GAP_BYTES ? end : reach.near_bytes;
    }
    return reach;
}

static enum rb_err read_from_disk(struct wal *w, struct rb_wal_read *read, uint64_t bytes)
{
    struct wal_file *const file = &w->files[wal_place_slot(read->place)];
    const uint64_t from = wal_place_offset(read->place) / RB_DISK_ALIGN * RB_DISK_ALIGN;
    const uint32_t len = (uint32_t)rb_disk_pad(bytes);
    read->op.owner = w;
    read->op.tag = TAG_READ;
    const enum rb_err err =
        rb_disk_read(w->options.disk, &read->op, file->file, from, read->bytes, len);
    if (err == RB_OK) {
        file->read_count++;
        w->read_count++;
        w->stats.read_bytes += len;
    }
    return err;
}

/* `bytes` are those at `place`. False: they are not the intact record with this index. */
static bool decode_bytes(const struct wal *w, const struct rb_wal_read *read, const uint8_t *bytes,
                         wal_place place, uint64_t index, struct rb_wal_record *ret_record)
{
    struct wal_record found;
    const enum rb_err err = rb_wal_decode_record(
        rb_slice_of(bytes, wal_place_bytes(place)), w->log_seed,
        w->files[wal_place_slot(place)].serial, wal_place_offset(place), &found);
    if (err != RB_OK || found.record.kind != read->kind || found.record.group != read->group ||
        found.record.index != index ||
        (read->kind == RB_WAL_STATE && found.record.type != read->type)) {
        return false;
    }
    *ret_record = found.record;
    return true;
}

static void report_read(struct wal *w, struct rb_wal_read *read, enum rb_err err)
{
    read->err = err;
    read->next = NULL;
    if (w->read_first == NULL) {
        w->read_first = read;
    } else {
        w->read_last->next = read;
    }
    w->read_last = read;
}

/* Ends the read with copies of the entries that the cache has. False: it lacks the first one. */
static bool read_from_cache(struct wal *w, struct rb_wal_read *read)
{
    const struct wal_group *const g = rb_wal_group_find(w, read->group);
    const uint64_t last = rb_min(g->last, read->index + read->record_max - 1);
    size_t used = 0;
    for (uint64_t index = read->index; index <= last; index++) {
        const wal_place place = rb_wal_index_place(g, index);
        const uint32_t len = wal_place_bytes(place);
        const uint8_t *const bytes =
            wal_place_lost(place) || used + len > read->len ? NULL : rb_wal_cache_find(w, place);
        if (bytes == NULL || !decode_bytes(w, read, memcpy(read->bytes + used, bytes, len), place,
                                           index, &read->records[read->record_count])) {
            break;
        }
        used += len;
        read->record_count++;
    }
    if (read->record_count > 0) {
        report_read(w, read, RB_OK);
    }
    return read->record_count > 0;
}

static enum rb_err read_entries(struct wal *w, struct rb_wal_read *read, bool may_await)
{
    if (read_from_cache(w, read)) {
        return RB_OK;
    }
    const struct read_reach reach = reach_of(w, read, read->place);
    if (reach.fills || reach.dense_bytes > WAL_SHARED_BYTES) {
        return read_from_disk(w, read, reach.dense_bytes);
    }
    return may_await && rb_wal_cache_await(w, read, read->place)
               ? RB_OK
               : read_from_disk(w, read, reach.near_bytes);
}

enum rb_err rb_wal_read_at(struct wal *w, struct rb_wal_read *read, wal_place place)
{
    const uint64_t from = wal_place_offset(place) / RB_DISK_ALIGN * RB_DISK_ALIGN;
    const uint64_t need = rb_disk_pad(wal_place_offset(place) - from + wal_place_bytes(place));
    if (need > read->len || read->record_max == 0) {
        return RB_ERR_INVALID;
    }
    if (w->read_count >= READS_MAX) {
        return RB_ERR_FULL;
    }
    read->place = place;
    read->record_count = 0;
    /* carry.c takes the next states too, unless a bad block among them has failed its last read */
    const uint64_t len = read->internal && read->op.err == RB_OK
                             ? rb_min(rb_wal_readable_end(w, place) - from, read->len)
                             : need;
    const enum rb_err err =
        read->kind == RB_WAL_ENTRY ? read_entries(w, read, true) : read_from_disk(w, read, len);
    read->in_flight = err == RB_OK;
    return err;
}

enum rb_err rb_wal_read(struct rb_wal *log, struct rb_wal_read *read)
{
    struct wal *w = (struct wal *)log;
    wal_place place = 0;
    rb_assert(!read->in_flight && (uintptr_t)read->bytes % RB_DISK_ALIGN == 0);
    if (w->phase != WAL_OPEN) {
        return RB_ERR_IO;
    }
    enum rb_err err = find_place(w, read, &place);
    if (err != RB_OK) {
        return err;
    }
    if (!rb_wal_is_released(w, place)) {
        return w->stopped ? RB_ERR_IO : RB_ERR_BUSY;
    }
    return rb_wal_read_at(w, read, place);
}

/* Decodes the record at `place` from the bytes read; RB_ERR_FULL if they do not have all of it. */
static enum rb_err decode_at(struct wal *w, const struct rb_wal_read *read, wal_place place,
                             uint64_t index, struct rb_wal_record *ret_record)
{
    const uint64_t offset = wal_place_offset(place);
    if (offset < read->op.offset ||
        offset + wal_place_bytes(place) > read->op.offset + read->op.size) {
        return RB_ERR_FULL;
    }
    return decode_bytes(w, read, read->bytes + (offset - read->op.offset), place, index, ret_record)
               ? RB_OK
               : RB_ERR_CORRUPT;
}

static void name_damage(struct wal *w, const struct rb_wal_read *read)
{
    struct wal_file *file = &w->files[wal_place_slot(read->place)];
    struct rb_wal_damage damage = {
        .offset = wal_place_offset(read->place),
        .bytes = WAL_RECORD_BYTES + wal_place_body(read->place),
    };
    rb_wal_base_name(damage.file, file->serial, ".wal");
    rb_wal_damage(w, &damage);
    file->damaged = true;
    if (read->kind == RB_WAL_ENTRY) {
        rb_wal_index_lose_entry(w, rb_wal_group_find(w, read->group), read->index);
        return;
    }
    struct wal_state *state = rb_wal_state_find(w, read->group, read->type, read->index);
    if (state->place == read->place) {
        rb_wal_index_lose_state(w, state);
    }
}

/* Adds the entries after the first one, as far as the bytes read have them. */
static void take_more(struct wal *w, struct rb_wal_read *read)
{
    const struct wal_group *g = rb_wal_group_find(w, read->group);
    while (read->record_count < read->record_max) {
        uint64_t index = read->index + read->record_count;
        if (index > g->last) {
            return;
        }
        wal_place place = rb_wal_index_place(g, index);
        if (wal_place_lost(place) || wal_place_slot(place) != wal_place_slot(read->place) ||
            decode_at(w, read, place, index, &read->records[read->record_count]) != RB_OK) {
            return; /* a damaged one is reported when a read begins with it */
        }
        read->record_count++;
    }
}

/* True if the record read is the current one by the index (invariant 3). */
static bool still_current(struct wal *w, const struct rb_wal_read *read)
{
    wal_place now = 0;
    if (find_place(w, read, &now) != RB_OK) {
        return false;
    }
    return now == read->place ||
           (read->kind == RB_WAL_STATE &&
            rb_wal_state_find(w, read->group, read->type, read->index)->carried_from ==
                read->place);
}

static enum rb_err judge(struct wal *w, struct rb_wal_read *read)
{
    if (read->op.err != RB_OK) {
        return RB_ERR_IO;
    }
    if (!still_current(w, read)) {
        return RB_ERR_STALE;
    }
    if (decode_at(w, read, read->place, read->index, &read->records[0]) != RB_OK) {
        name_damage(w, read);
        return RB_ERR_CORRUPT;
    }
    read->record_count = 1;
    if (read->kind == RB_WAL_ENTRY) {
        take_more(w, read);
    }
    return RB_OK;
}

bool rb_wal_read_again(struct wal *w, struct rb_wal_read *read, wal_place place)
{
    read->place = place;
    return decode_at(w, read, place, read->index, &read->records[0]) == RB_OK;
}

void rb_wal_read_complete(struct wal *w, struct rb_disk_op *op)
{
    struct rb_wal_read *read = RB_CONTAINER(op, struct rb_wal_read, op);
    struct wal_file *file = &w->files[wal_place_slot(read->place)];
    rb_assert(file->read_count > 0 && w->read_count > 0);
    read->err = judge(w, read);
    file->read_count--;
    w->read_count--;
    if (read->internal) {
        read->in_flight = false;
        w->carry_loaded = read->err == RB_OK;
        if (read->err == RB_ERR_IO) {
            w->carry_pause_ns = rb_wal_now(w) + w->options.retry_ns;
        }
        return;
    }
    report_read(w, read, read->err);
}

void rb_wal_reads_resume(struct wal *w, struct rb_wal_read *reads)
{
    while (reads != NULL) {
        struct rb_wal_read *const read = reads;
        reads = read->next;
        if (!still_current(w, read) || read_entries(w, read, false) != RB_OK) {
            report_read(w, read, RB_ERR_STALE);
        }
    }
}
