/* recover_scan.c - reads the batches of the chain in order: applies records, truncates the end,
 * reports damage (recover.c has the rules). */
#include <string.h>

#include "ringbus/check.h"
#include "storage/log/recover_inside.h"

/* entries lost in succession; after more than these the group begins anew */
#define SKIP_MAX 65536u
#define SEARCH_BYTES 1024u /* of a longer record only the header is searched for a flipped bit */

/* ---- records ---- */

/* Fits an entry into its group, whose preceding entries are missing. */
static enum rb_err fit_entry(struct wal *w, const struct rb_wal_record *record, uint64_t position)
{
    struct wal_group *g = rb_wal_group_find(w, record->group);
    bool first = !g->entry_seen;
    g->entry_seen = true;
    if (record->index == g->last + 1) {
        return RB_OK;
    }
    g->damaged_at = position;
    if (first && record->index > g->last + 1) {
        /* older ones were in reused files; a prefix record will confirm that */
        g->guessed = true;
        g->base = g->last = record->index - 1;
        g->base_term = 0;
        return RB_OK;
    }
    g->damaged = true; /* a record in between was lost */
    /* Between two entries of one term there are only entries of that term. */
    bool known = record->index > g->last && record->index - g->last <= SKIP_MAX &&
                 record->term == rb_wal_index_term(g, g->last);
    g->unknown_count -= known ? (int64_t)(record->index - g->last - 1) : 0;
    g->forgot = g->forgot || !known;
    if (record->index <= g->last) {
        rb_wal_index_truncate(w, g, record->index);
        return RB_OK;
    }
    if (record->index - g->last <= SKIP_MAX) {
        return rb_wal_index_skip(w, g, record->index);
    }
    rb_wal_index_truncate(w, g, g->base + 1);
    g->base = g->last = record->index - 1;
    g->base_term = 0;
    g->guessed = true;
    return RB_OK;
}

/* Lowers the guessed base of a group whose older entries are missing, to `base` or to that of a
 * prefix record. */
static void lower_guess(struct wal *w, struct wal_group *g, uint64_t base)
{
    rb_wal_index_truncate(w, g, g->base + 1);
    g->base = g->last = base;
    if (base <= g->known_base) {
        g->guessed = false;
        g->base = g->last = g->known_base;
        g->base_term = g->known_term;
    }
}

static enum rb_err apply_record(struct wal *w, struct found *f, const struct wal_record *found,
                                uint64_t offset)
{
    const struct rb_wal_record *record = &found->record;
    struct wal_group *g = rb_wal_group_find(w, record->group);
    bool added = g == NULL;
    uint64_t position = wal_position(f->serial, offset);
    if (!added && g->guessed && record->index <= g->base &&
        (record->kind == RB_WAL_ENTRY || record->kind == RB_WAL_TRUNCATE)) {
        lower_guess(w, g, record->index - 1);
    }
    if (!added && record->kind == RB_WAL_ENTRY && record->index <= g->base) {
        g->damaged = g->forgot = true;
        g->damaged_at = position;
        return RB_OK;
    }
    enum rb_err err = rb_wal_index_reserve(w, record);
    if (err != RB_OK) {
        return err;
    }
    g = rb_wal_group_find(w, record->group);
    if (g != NULL) {
        if (!added && found->chain != g->chain) {
            uint16_t missed = (uint16_t)(found->chain - g->chain);
            w->recover->unclaimed_count -= missed;
            g->unknown_count += missed;
            g->damaged = true;
            g->damaged_at = position;
        }
        g->in_doubt = false;
        g->chain = found->chain + 1;
    }
    if (record->kind == RB_WAL_ENTRY) {
        err = fit_entry(w, record, position);
        err = err == RB_OK ? rb_wal_index_reserve(w, record) : err;
        if (err != RB_OK) {
            return err;
        }
    }
    rb_wal_index_apply(w, record, wal_place_of(f->slot, offset, record->body.len));
    f->record_count++;
    return RB_OK;
}

/* True if all records of the batch are valid. */
static bool batch_whole(struct wal *w, const struct found *f, const uint8_t *bytes,
                        const struct wal_batch_header *header)
{
    uint64_t at = WAL_HEADER_BYTES;
    for (uint32_t i = 0; i < header->record_count; i++) {
        struct wal_record record;
        if (rb_wal_decode_record(rb_slice_of(bytes + at, header->bytes - at), w->log_seed,
                                 f->serial, header->offset + at, &record) != RB_OK) {
            return false;
        }
        at += wal_record_bytes(record.record.body.len);
    }
    return at == header->bytes;
}

/* Applies the records of a complete batch. */
static enum rb_err apply_batch(struct wal *w, struct found *f, const uint8_t *bytes,
                               const struct wal_batch_header *header)
{
    enum rb_err err = RB_OK;
    for (uint64_t at = WAL_HEADER_BYTES; at < header->bytes && err == RB_OK;) {
        struct wal_record record;
        rb_wal_decode_checked(bytes + at, &record);
        err = apply_record(w, f, &record, header->offset + at);
        at += wal_record_bytes(record.record.body.len);
    }
    return err;
}

/* The true type of a record: if its checksum is right with another type, only the type was
 * damaged. */
static uint8_t true_type(const struct wal *w, const struct found *f, uint8_t *bytes, uint64_t len,
                         uint64_t offset)
{
    uint8_t said = bytes[WAL_RECORD_TYPE_AT], type = said;
    struct wal_record record;
    for (uint32_t i = 1; i <= UINT8_MAX && type == said; i++) {
        bytes[WAL_RECORD_TYPE_AT] = (uint8_t)i;
        if (rb_wal_decode_record(rb_slice_of(bytes, len), w->log_seed, f->serial, offset,
                                 &record) == RB_OK) {
            type = (uint8_t)i;
        }
    }
    bytes[WAL_RECORD_TYPE_AT] = said;
    return type;
}

/* True if one flipped bit is all that is wrong with the record; then its header is certain. */
static bool find_flip(const struct wal *w, const struct found *f, uint8_t *bytes, uint64_t len,
                      uint64_t offset, struct wal_record *ret_record)
{
    rb_wal_decode_checked(bytes, ret_record);
    uint64_t said = WAL_RECORD_BYTES + ret_record->record.body.len;
    uint64_t searched = said <= SEARCH_BYTES && said <= len ? said : WAL_RECORD_BYTES;
    bool found = false;
    for (uint64_t bit = 0; bit < 8 * searched && !found; bit++) {
        bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
        found = rb_wal_decode_record(rb_slice_of(bytes, len), w->log_seed, f->serial, offset,
                                     ret_record) == RB_OK;
        bytes[bit / 8] ^= (uint8_t)(1u << bit % 8);
    }
    return found;
}

/* A state with a certain header takes the place of the one before it, and reads as lost. */
static enum rb_err take_lost_state(struct wal *w, struct found *f, const struct wal_record *found,
                                   uint64_t offset)
{
    const struct rb_wal_record *record = &found->record;
    enum rb_err err = apply_record(w, f, found, offset);
    if (err == RB_OK) {
        struct wal_group *g = rb_wal_group_find(w, record->group);
        bool forgot = g->forgot;
        rb_wal_index_lose_state(w,
                                rb_wal_state_find(w, record->group, record->type, record->index));
        g->forgot = forgot;
        g->damaged_at = wal_position(f->serial, offset);
        w->recover->unclaimed_count--;
    }
    return err;
}

/* Uses the header of a record with a wrong checksum if it is certain, or has exactly the fields that
 * its group's next entry must have. Then that record is lost, and nothing else of the group.
 * `expected`: a record is known to begin here. */
static enum rb_err take_remains(struct wal *w, struct found *f, uint8_t *bytes, uint64_t len,
                                uint64_t offset, bool expected)
{
    struct wal_record found;
    bool certain = expected && find_flip(w, f, bytes, len, offset, &found);
    if (certain && found.record.kind == RB_WAL_STATE) {
        return take_lost_state(w, f, &found, offset);
    }
    if (!certain) {
        rb_wal_decode_checked(bytes, &found);
    }
    found.record.body = rb_slice_of(NULL, 0);
    struct wal_group *g =
        found.record.kind == RB_WAL_ENTRY ? rb_wal_group_find(w, found.record.group) : NULL;
    if (g == NULL || g->guessed || found.record.index != g->last + 1 || found.chain != g->chain ||
        found.record.term == 0) {
        return RB_OK;
    }
    found.record.type = certain ? found.record.type : true_type(w, f, bytes, len, offset);
    enum rb_err err = rb_wal_index_reserve(w, &found.record);
    if (err == RB_OK) {
        w->recover->unclaimed_count--;
        /* A term that differs from the one before may be the damaged part. */
        g->forgot = g->forgot || (!certain && found.record.term != rb_wal_index_term(g, g->last));
        g->entry_seen = true;
        g->in_doubt = false;
        g->chain++;
        g->damaged_at = wal_position(f->serial, offset);
        rb_wal_index_add_lost(w, g, &found.record);
    }
    return err;
}

/* Applies every valid record in `len` bytes at `offset`, at any place (invariant 3). */
static enum rb_err apply_all(struct wal *w, struct found *f, uint8_t *bytes, uint64_t offset,
                             uint64_t len)
{
    uint64_t at = 0, expected_at = 0;
    enum rb_err err = RB_OK;
    while (at + WAL_RECORD_BYTES <= len && err == RB_OK) {
        struct wal_record record;
        if (rb_wal_decode_record(rb_slice_of(bytes + at, len - at), w->log_seed, f->serial,
                                 offset + at, &record) == RB_OK) {
            w->recover->unclaimed_count--;
            err = apply_record(w, f, &record, offset + at);
            at += wal_record_bytes(record.record.body.len);
            expected_at = at;
        } else {
            err = take_remains(w, f, bytes + at, len - at, offset + at, at == expected_at);
            at += 8;
        }
    }
    return err;
}

void rb_recover_name_damage(struct wal *w, struct found *f, uint64_t from, uint64_t end,
                            uint64_t first_batch, uint64_t batches)
{
    struct rb_wal_damage damage = { .offset = from,
                                    .bytes = end > from ? end - from : 0,
                                    .first_batch = first_batch,
                                    .batches = batches,
                                    .missing_serial = f->file == NULL ? f->serial : 0 };
    rb_wal_base_name(damage.file, f->serial, ".wal");
    if (f->serial >= SERIAL_UNKNOWN) {
        strcpy(damage.file, NEWEST_PREFIX "*");
    }
    rb_wal_damage(w, &damage);
    f->damaged = true;
    if (f->slot != SLOT_NONE) {
        w->files[f->slot].damaged = true;
    }
    uint32_t at = 0;
    struct wal_group *g;
    while ((g = rb_map_next(&w->groups, &at)) != NULL) {
        g->in_doubt = true;
    }
}

/* ---- the scan ---- */

/* Ends the log at the present position, or where the gap before it began. */
static void cut_here(struct wal *w)
{
    struct wal_recover *r = w->recover;
    if (r->in_gap) {
        r->chain_at = r->gap_chain;
        r->offset = r->gap_from;
    }
    if (r->highest >= r->expect && r->highest > r->durable) {
        uint64_t first = r->expect > r->durable ? r->expect : r->durable + 1;
        w->stats.torn_batches += r->highest - first + 1;
    }
    if (r->expect <= r->durable) { /* acknowledged batches are missing */
        struct found *f = chain_file(r, r->chain_at);
        rb_recover_name_damage(w, f, r->offset, f->end, r->expect, r->durable - r->expect + 1);
        r->expect = r->durable + 1;
    }
    r->cut = true;
}

/* Treats blocks without a batch, up to the present position, as damaged, and applies their valid
 * records. */
static bool close_gap(struct wal *w)
{
    struct wal_recover *r = w->recover;
    const struct wal_batch_header *header = &r->behind_gap;
    struct found *f = chain_file(r, r->gap_chain);
    uint64_t end = r->gap_chain == r->chain_at ? r->offset : f->end;
    uint64_t len = end - r->gap_from;
    if (len > 0 && len <= WAL_BATCH_MAX) {
        uint8_t *bytes = rb_recover_need(w, f, r->gap_from, (uint32_t)len);
        if (bytes == NULL) {
            return false;
        }
        rb_recover_name_damage(w, f, r->gap_from, end, r->expect, header->sequence - r->expect);
        enum rb_err err = apply_all(w, f, bytes, r->gap_from, len);
        if (err != RB_OK) {
            rb_recover_fail(w, err);
            return false;
        }
    } else {
        rb_recover_name_damage(w, f, r->gap_from, end, r->expect, header->sequence - r->expect);
    }
    if (r->next_record != 0 && header->epoch == r->next_epoch) {
        r->counted_damages++;
        r->unclaimed_count += (int64_t)(header->first_record - r->next_record);
    }
    r->in_gap = r->closing = false;
    r->expect = header->sequence;
    return true;
}

static void accepted(struct wal_recover *r, struct found *f, const struct wal_batch_header *header)
{
    f->last_sequence = header->sequence;
    r->last_records = header->record_count > 0 ? header->sequence : r->last_records;
    r->expect = header->sequence + 1;
    r->next_record = header->first_record == 0 ? 0 : header->first_record + header->record_count;
    r->next_epoch = header->epoch;
    f->oldest = header->oldest;
    r->offset += rb_disk_pad(header->bytes);
    if (header->epoch > r->epoch) {
        r->epoch = header->epoch;
    }
}

/* Takes a batch with the expected sequence. False: wait, or the end. */
static bool take_batch(struct wal *w, struct found *f, const struct wal_batch_header *header)
{
    struct wal_recover *r = w->recover;
    uint8_t *bytes = rb_recover_need(w, f, r->offset, (uint32_t)rb_disk_pad(header->bytes));
    if (bytes == NULL) {
        return false;
    }
    bool whole = batch_whole(w, f, bytes, header);
    if (!whole) {
        if (header->sequence > r->durable && r->unreadable) {
            /* it may have been durable, so the log must not be truncated */
            rb_recover_fail(w, RB_ERR_IO);
            return false;
        }
        if (header->sequence > r->durable) {
            cut_here(w);
            return false;
        }
        rb_recover_name_damage(w, f, r->offset, r->offset + rb_disk_pad(header->bytes),
                               header->sequence, 1);
        r->counted_damages++;
        r->unclaimed_count += header->record_count;
    }
    enum rb_err err = whole
                          ? apply_batch(w, f, bytes, header)
                          : apply_all(w, f, bytes + WAL_HEADER_BYTES, r->offset + WAL_HEADER_BYTES,
                                      header->bytes - WAL_HEADER_BYTES);
    if (err != RB_OK) {
        rb_recover_fail(w, err);
        return false;
    }
    accepted(r, f, header);
    return true;
}

/* Passes a block without a fitting batch. False: the log ends. */
static bool skip_block(struct wal *w)
{
    struct wal_recover *r = w->recover;
    const struct found *f = chain_file(r, r->chain_at);
    if (r->expect > f->sequence_max) {
        r->offset = f->end; /* the rest of this file does not belong to the log */
        return true;
    }
    if (r->expect > r->durable) {
        if (r->unreadable) {
            rb_recover_fail(w, RB_ERR_IO);
        } else {
            cut_here(w);
        }
        return false;
    }
    if (!r->in_gap) {
        r->in_gap = true;
        r->gap_chain = r->chain_at;
        r->gap_from = r->offset;
    }
    r->offset += RB_DISK_ALIGN;
    return true;
}

/* Scans one block. False: wait, or the end. */
static bool scan_block(struct wal *w, struct found *f)
{
    struct wal_recover *r = w->recover;
    struct wal_batch_header header;
    if (r->closing) {
        return close_gap(w);
    }
    const uint8_t *bytes = rb_recover_need(w, f, r->offset, RB_DISK_ALIGN);
    if (bytes == NULL) {
        return false;
    }
    enum rb_err err = rb_recover_header_at(f, bytes, r->offset, &header);
    if (err == RB_ERR_UNSUPPORTED) {
        rb_recover_fail(w, err);
        return false;
    }
    bool fits = err == RB_OK && header.log_seed == w->log_seed && header.sequence >= r->expect &&
                header.sequence <= f->sequence_max && header.file_first == f->header.file_first &&
                header.prev_serial == f->header.prev_serial;
    if (!fits || (header.sequence > r->expect && header.sequence - 1 > r->durable)) {
        return skip_block(w); /* also if missing batches before it were torn, at least in part */
    }
    if (r->in_gap && header.sequence == r->expect) {
        /* no batch is missing: this was the rest of a file whose end is unknown */
        r->in_gap = false;
    } else if (header.sequence > r->expect) {
        if (!r->in_gap) {
            r->in_gap = true;
            r->gap_chain = r->chain_at;
            r->gap_from = r->offset;
        }
        r->closing = true;
        r->behind_gap = header;
        return true; /* then this block is scanned again */
    }
    return take_batch(w, f, &header);
}

/* Moves to the next file. After a missing one, the sequence continues with that of the next file;
 * the end of the scan shows whether the missing one was needed. */
static void next_file(struct wal_recover *r)
{
    r->chain_at++;
    r->offset = 0;
    struct found *f = chain_file(r, r->chain_at);
    if (f->missing_before != 0 && f->header.file_first > r->expect) {
        r->expect = f->header.file_first;
        r->next_record = 0;
        r->in_gap = false;
    }
}

/* Reads all files. True: done, or the log was truncated. */
bool rb_recover_scan(struct wal *w)
{
    struct wal_recover *r = w->recover;
    while (!r->cut && r->step == SCAN) {
        struct found *f = chain_file(r, r->chain_at);
        if (r->offset + RB_DISK_ALIGN <= f->end) {
            if (!scan_block(w, f) && !r->cut) {
                return false;
            }
        } else if (r->chain_at + 1 < r->chain_count) {
            next_file(r);
        } else {
            cut_here(w);
        }
    }
    return r->step == SCAN;
}
