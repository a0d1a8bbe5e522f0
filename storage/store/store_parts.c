/* store_parts.c - pages read for single messages, beside the blocks that are read whole.
 *
 *   block:  |....|....|.m..|....|....|.m|m.|....|
 *   parts:  the pages with a requested message m; many are read at once
 *
 * 1. A part has the pages of one message, and is found by the first of them. It also serves other
 *    messages on its pages. Parts may overlap; a block in memory takes precedence.
 * 2. Parts that were read ahead are dropped soon after their use, since most are needed once: so a
 *    search for few messages among many evicts nothing from the cache, and reuses its memory.
 *    Before their use they stay, unless the clock algorithm passes twice. Other parts have their
 *    own share of the cache, and may use the space that blocks leave.
 * 3. Data read ahead takes at most half of that. Beyond it, readers read only what they need now.
 * 4. Parts are freed only within a poll, so slices of them are valid as long as those of blocks.
 */
#include <string.h>

#include "storage/store/store_inside.h"

#define SHARE 8u /* parts may use 1 / SHARE of the cache */
/* requested messages of one block from which on reading the whole block costs less */
#define WHOLE_MESSAGES 8u
#define SPARE_MAX 256u
#define LOOKED_AT_MAX 256u

enum part_state { PART_QUEUED, PART_READING, PART_THERE };

struct store_part {
    struct rb_list link;       /* in home->part_loads, scanned or parts; in none while it is read */
    struct rb_list of_segment; /* in segment->parts */
    struct store_part *next;   /* in the same hash chain */
    struct store_segment *segment;
    uint32_t number;     /* number of its block */
    uint32_t begin, end; /* in the segment's file, whole pages */
    uint32_t cap;        /* size of `bytes` */
    uint32_t tries;
    enum part_state state;
    bool scanned; /* requested by rb_msgstore_read_ahead() */
    bool ahead;   /* and no message of it was requested yet */
    bool asked;   /* a message was requested after the read */
    bool touched; /* another request since the clock algorithm last passed */
    bool failed;  /* the pages cannot be read */
    uint64_t read_turn;
    uint8_t *bytes;
    struct rb_msgstore_wait *waits;
    struct rb_disk_op op;
};

/* ---- which there are ---- */

static uint32_t page_of(uint32_t offset)
{
    return offset / RB_DISK_ALIGN * RB_DISK_ALIGN;
}

static struct store_part **chain_of(const struct store_segment *segment, uint32_t page)
{
    const struct rb_msgstore *store = segment->store;
    uint64_t key = rb_store_place_key(store->seed, segment->serial, page);
    return &store->home->part_chains[key % STORE_PART_CHAINS];
}

struct store_part *rb_store_part_of(const struct store_segment *segment, uint32_t offset,
                                    uint32_t bytes)
{
    uint32_t page = page_of(offset);
    struct store_part *part = *chain_of(segment, page);
    while (part != NULL && !(part->segment == segment && part->begin == page &&
                             (uint64_t)offset + bytes <= part->end)) {
        part = part->next;
    }
    return part;
}

/* ---- memory ---- */

static uint64_t share_of(const struct rb_msgstore_home *home)
{
    return home->cache_max / SHARE;
}

/* Allocates a part with room for `bytes`. Most have the same small size, and are reused. */
static struct store_part *take_part(struct rb_msgstore_home *home, uint32_t bytes)
{
    struct store_part *part = home->part_spares;
    if (bytes <= STORE_PART_BYTES && part != NULL) {
        home->part_spares = part->next;
        home->part_spare_count--;
        *part = (struct store_part){ .bytes = part->bytes, .cap = part->cap };
        return part;
    }
    part = rb_alloc(home->budget, sizeof(*part));
    if (part == NULL) {
        return NULL;
    }
    part->cap = bytes <= STORE_PART_BYTES ? STORE_PART_BYTES : bytes;
    part->bytes = rb_store_memory_take(home, part->cap);
    if (part->bytes == NULL) {
        rb_free(home->budget, part, sizeof(*part));
        return NULL;
    }
    return part;
}

static void give_part(struct rb_msgstore_home *home, struct store_part *part)
{
    rb_store_memory_give(home, part->bytes, part->cap);
    rb_free(home->budget, part, sizeof(*part));
}

void rb_store_part_spares_free(struct rb_msgstore_home *home)
{
    while (home->part_spares != NULL) {
        struct store_part *part = home->part_spares;
        home->part_spares = part->next;
        give_part(home, part);
    }
}

/* Call when a part that was read ahead is requested. */
static void end_ahead(struct rb_msgstore_home *home, struct store_part *part)
{
    home->ahead_bytes -= part->ahead ? part->cap : 0;
    part->ahead = false;
}

/* Frees a part without waits that is not being read. */
static void free_part(struct store_part *part)
{
    struct rb_msgstore_home *home = part->segment->store->home;
    rb_assert(!part->op.in_flight && part->waits == NULL);
    end_ahead(home, part);
    struct store_part **at = chain_of(part->segment, part->begin);
    while (*at != part) {
        at = &(*at)->next;
    }
    *at = part->next;
    rb_list_remove(&part->link);
    rb_list_remove(&part->of_segment);
    home->part_bytes -= part->cap;
    home->scan_bytes -= part->scanned ? part->cap : 0;
    if (part->cap == STORE_PART_BYTES && home->part_spare_count < SPARE_MAX) {
        part->next = home->part_spares;
        home->part_spares = part;
        home->part_spare_count++;
    } else {
        give_part(home, part);
    }
}

void rb_store_parts_free(struct store_segment *segment)
{
    while (!rb_list_empty(&segment->parts)) {
        struct store_part *part = RB_CONTAINER(segment->parts.next, struct store_part, of_segment);
        rb_store_end_waits(segment->store->home, &part->waits);
        free_part(part);
    }
}

/* True if there are too many parts of this kind (invariant 2). */
static bool are_many(const struct rb_msgstore_home *home, bool scanned)
{
    uint64_t others = home->part_bytes - home->scan_bytes;
    return scanned
               ? home->scan_bytes > home->ahead_bytes + share_of(home) / SHARE
               : others > share_of(home) && home->part_bytes + home->clean_bytes > home->cache_max;
}

static void evict(struct rb_msgstore_home *home, struct rb_list *parts, bool scanned)
{
    struct rb_list *item;
    for (uint32_t looked = 0;
         are_many(home, scanned) && looked < LOOKED_AT_MAX && (item = rb_list_pop(parts)) != NULL;
         looked++) {
        struct store_part *part = RB_CONTAINER(item, struct store_part, link);
        bool new = part->read_turn == home->turn; /* the waiting readers use it in this turn */
        if (part->touched || new) {
            part->touched = part->touched && new;
            rb_list_append(parts, &part->link);
        } else {
            free_part(part);
        }
    }
}

void rb_store_parts_evict(struct rb_msgstore_home *home)
{
    evict(home, &home->scanned, true);
    evict(home, &home->parts, false);
}

/* ---- reading ---- */

static struct store_part *begin_part(struct store_segment *segment, uint32_t number,
                                     uint32_t offset, uint32_t bytes)
{
    struct rb_msgstore_home *home = segment->store->home;
    uint32_t begin = page_of(offset);
    uint32_t end = page_of(offset + bytes + RB_DISK_ALIGN - 1); /* a block ends with a page */
    struct store_part *part = take_part(home, end - begin);
    if (part == NULL) {
        return NULL;
    }
    struct store_part **chain = chain_of(segment, begin);
    part->segment = segment;
    part->number = number;
    part->begin = begin;
    part->end = end;
    part->next = *chain;
    *chain = part;
    rb_list_append(&home->part_loads, &part->link);
    rb_list_append(&segment->parts, &part->of_segment);
    rb_store_own(home, &part->op, STORE_OP_PART);
    home->part_bytes += part->cap;
    return part;
}

struct rb_msgstore_wait **rb_store_part_read(struct store_segment *segment, uint32_t number,
                                             uint32_t offset, uint32_t bytes)
{
    struct rb_msgstore_home *home = segment->store->home;
    struct store_part *part = rb_store_part_of(segment, offset, bytes);
    part = part == NULL ? begin_part(segment, number, offset, bytes) : part;
    if (part == NULL) {
        return NULL;
    }
    end_ahead(home, part);
    if (part->state == PART_QUEUED) { /* a reader waits: comes before reading ahead */
        rb_list_remove(&part->link);
        rb_list_append(home->part_loads.next, &part->link);
    }
    return &part->waits;
}

/* Starts to read a part. False: no more reads can be started now. */
static bool start_part(struct rb_msgstore_home *home, struct store_part *part)
{
    struct store_segment *segment = part->segment;
    struct rb_disk_file *file = rb_store_file(segment);
    if (file == NULL) {
        return true;
    }
    if (rb_disk_read(home->disk, &part->op, file, part->begin, part->bytes,
                     part->end - part->begin) != RB_OK) {
        return false;
    }
    rb_list_remove(&part->link);
    part->state = PART_READING;
    segment->op_count++;
    segment->store->op_count++;
    home->part_load_count++;
    return true;
}

void rb_store_parts_pump(struct rb_msgstore_home *home)
{
    uint32_t looked = 0;
    struct rb_list *next;
    for (struct rb_list *at = home->part_loads.next; at != &home->part_loads; at = next) {
        struct store_part *part = RB_CONTAINER(at, struct store_part, link);
        next = at->next;
        if (rb_store_block_there(part->segment->blocks[part->number])) {
            /* The whole block is in memory meanwhile, and may be in a write just now. */
            rb_store_end_waits(home, &part->waits);
            free_part(part);
        } else if (home->part_load_count >= STORE_PART_LOADS_MAX || looked++ >= LOOKED_AT_MAX ||
                   !start_part(home, part)) {
            break;
        }
    }
}

void rb_store_part_completed(struct rb_msgstore_home *home, struct rb_disk_op *op)
{
    struct store_part *part = RB_CONTAINER(op, struct store_part, op);
    struct store_segment *segment = part->segment;
    struct rb_msgstore *store = segment->store;
    segment->op_count--;
    store->op_count--;
    home->part_load_count--;
    if (store->state != STORE_READY || segment->dead || store->erase_count > 0) {
        rb_store_wake(store);
    }
    bool wanted = store->state == STORE_READY && !segment->dead;
    if (op->err != RB_OK && ++part->tries < STORE_READ_TRIES && wanted) {
        part->state = PART_QUEUED;
        rb_list_append(&home->part_loads, &part->link);
        return;
    }
    home->load_total++;
    rb_store_end_waits(home, &part->waits);
    part->failed = op->err != RB_OK;
    part->state = PART_THERE;
    part->read_turn = home->turn;
    part->touched = part->ahead;
    rb_list_append(part->scanned ? &home->scanned : &home->parts, &part->link);
    uint32_t got = part->failed ? 0 : (uint32_t)op->size;
    memset(part->bytes + got, 0, part->end - part->begin - got);
}

enum rb_err rb_store_part_record(struct store_part *part, uint32_t offset, uint64_t seq,
                                 struct store_record *ret_record)
{
    struct store_segment *segment = part->segment;
    if (part->state != PART_THERE) {
        return RB_ERR_BUSY;
    }
    if (part->failed) {
        return RB_ERR_IO;
    }
    end_ahead(segment->store->home, part);
    part->touched = part->asked;
    part->asked = true;
    struct rb_slice bytes = rb_slice_of(part->bytes + (offset - part->begin), part->end - offset);
    enum rb_err err = rb_store_record_in(segment, bytes, offset, seq, false, ret_record);
    segment->asked_end = err == RB_OK ? offset + ret_record->bytes : 0;
    return err;
}

/* ---- read ahead ---- */

/* Place of a message that will be requested. */
struct want {
    struct store_segment *segment;
    uint32_t number, offset, bytes;
};

/* Finds such a message. False: it no longer exists, or its whole block is in memory or being
 * read. */
static bool find_want(struct rb_msgstore *store, uint64_t seq, struct want *ret_want)
{
    struct rb_index_message entry;
    struct store_segment *segment = rb_store_segment_of(store, seq);
    if (segment == NULL || !rb_index_find(store->index, seq, &entry) || segment->missing ||
        entry.place >= segment->bytes) {
        return false;
    }
    uint32_t number = rb_store_block_of(segment, entry.place);
    *ret_want = (struct want){ segment, number, entry.place,
                               rb_store_span(segment, number, entry.place, entry.bytes) };
    return segment->blocks[number] == NULL;
}

/* Reads requested messages of one block: the whole block, or the pages of each. */
static void read_wants(const struct want *wants, uint32_t count)
{
    struct store_segment *segment = wants->segment;
    struct rb_msgstore_home *home = segment->store->home;
    if (segment->packs || (count >= WHOLE_MESSAGES && !segment->shy)) {
        struct store_block *block = rb_store_load(segment, wants->number);
        if (block != NULL) {
            block->ahead = true;
            home->ahead_bytes += block->cap;
        }
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (rb_store_part_of(segment, wants[i].offset, wants[i].bytes) != NULL) {
            continue;
        }
        struct store_part *part =
            begin_part(segment, wants->number, wants[i].offset, wants[i].bytes);
        if (part != NULL) {
            part->ahead = part->scanned = true;
            home->ahead_bytes += part->cap;
            home->scan_bytes += part->cap;
        }
    }
}

/* Reads messages ahead; returns the number of those that are in memory or being read. */
static uint32_t read_all(struct rb_msgstore *store, const uint64_t *seqs, uint32_t count)
{
    const struct rb_msgstore_home *home = store->home;
    struct want wants[WHOLE_MESSAGES], want;
    uint32_t at = 0, held = 0;
    for (; at < count && home->ahead_bytes <= share_of(home) / 2; at++) {
        if (rb_store_fetch(store, seqs[at], true) != NULL) {
            break;
        }
        if (!find_want(store, seqs[at], &want)) {
            continue;
        }
        if (held == WHOLE_MESSAGES ||
            (held > 0 && (want.segment != wants->segment || want.number != wants->number))) {
            read_wants(wants, held);
            held = 0;
        }
        /* otherwise the whole block is being read now */
        if (want.segment->blocks[want.number] == NULL) {
            wants[held++] = want;
        }
    }
    if (held > 0) {
        read_wants(wants, held);
    }
    for (uint32_t i = at + 1; i < count; i++) { /* a later call finds their places */
        (void)rb_store_fetch(store, seqs[i], true);
    }
    return at;
}

void rb_msgstore_read_ahead(struct rb_msgstore *store, struct rb_msgstore_ahead *ahead,
                            const uint64_t *seqs, uint32_t count)
{
    uint32_t begun = 0;
    rb_assert(store->state == STORE_READY);
    if (store->memory || count == 0) {
        return;
    }
    if (seqs[0] < ahead->from) { /* the reader went back */
        ahead->to = 0;
    }
    while (begun < count && seqs[begun] <= ahead->to) {
        begun++;
    }
    ahead->from = seqs[0];
    if (begun <= count / 2) { /* many reads at once cost less than one with each message */
        begun += read_all(store, seqs + begun, count - begun);
        ahead->to = begun > 0 ? seqs[begun - 1] : 0;
    }
}

/* ---- the end of some ---- */

void rb_store_parts_shed(struct store_segment *segment)
{
    struct rb_list *next;
    for (struct rb_list *at = segment->parts.next; at != &segment->parts; at = next) {
        struct store_part *part = RB_CONTAINER(at, struct store_part, of_segment);
        next = at->next;
        rb_store_end_waits(segment->store->home, &part->waits);
        if (part->state == PART_QUEUED) {
            free_part(part);
        }
    }
}

bool rb_store_parts_drop(struct store_segment *segment, uint32_t number)
{
    bool all = true;
    struct rb_list *next;
    for (struct rb_list *at = segment->parts.next; at != &segment->parts; at = next) {
        struct store_part *part = RB_CONTAINER(at, struct store_part, of_segment);
        next = at->next;
        if (part->number == number && part->state == PART_READING) {
            all = false;
        } else if (part->number == number) {
            rb_store_end_waits(segment->store->home, &part->waits);
            free_part(part);
        }
    }
    return all;
}

bool rb_store_parts_unwait(struct store_segment *segment, const struct rb_msgstore_wait *wait)
{
    for (struct rb_list *at = segment->parts.next; at != &segment->parts; at = at->next) {
        if (rb_store_unlink_wait(&RB_CONTAINER(at, struct store_part, of_segment)->waits, wait)) {
            return true;
        }
    }
    return false;
}
