/* store_parts.c - pages read for single messages, beside the blocks that are read whole.
 *
 *   block:  |....|....|.m..|....|....|.m|m.|....|
 *   parts:  the pages with a requested message m; many are read at once
 *
 * 1. A part has the pages of one message, and is found by the first of them. It also serves other
 *    messages on its pages. Parts may overlap; a block in memory takes precedence.
 * 2. Once the parts of a block would take WHOLE_BYTES, the whole block is read, if the cache has room
 *    and the store fits into it. So such a store takes few reads, and at most a sixteenth of it is
 *    read twice.
 * 3. Data read ahead is bounded. Beyond that, readers read only what they need now. What a reader
 *    left behind may stay in the cache for ever, so the count begins anew after AHEAD_ROUND_NS.
 * 4. Parts are freed only within a poll, so slices of them are valid as long as those of blocks.
 */
#include <string.h>

#include "storage/store/store_inside.h"

/* requested messages of one block from which on reading the whole block costs less */
#define WHOLE_MESSAGES 8u
#define WHOLE_BYTES (STORE_BLOCK_BYTES / 16)
#define AHEAD_ROUND_NS UINT64_C(1000000000)
#define PARTS_CHECKED_MAX 256u

enum part_state { PART_QUEUED, PART_READING, PART_THERE };

struct store_part {
    struct store_cached cached; /* PART_THERE */
    struct rb_list link;        /* PART_QUEUED: in home->part_loads */
    struct rb_list of_segment;  /* in segment->part_loads, then parts, then home->dead_parts */
    struct store_part *next;    /* of the same block */
    struct store_segment *segment;
    uint32_t number;     /* number of its block */
    uint32_t begin, end; /* in the segment's file, whole pages */
    uint32_t tries;
    uint32_t asked; /* offset of the message that was last requested; 0: none */
    enum part_state state;
    uint32_t ahead; /* see rb_store_end_ahead() */
    bool failed;    /* the pages cannot be read */
    struct rb_store_frame frame;
    struct rb_msgstore_wait *waits;
    struct rb_disk_op op;
};

/* ---- which there are ---- */

static uint32_t page_of(uint32_t offset)
{
    return offset / RB_DISK_ALIGN * RB_DISK_ALIGN;
}

static struct store_part *first_part(const struct store_segment *segment, uint32_t number)
{
    return number < segment->part_chain_count ? segment->part_chains[number] : NULL;
}

struct store_part *rb_store_part_of(const struct store_segment *segment, uint32_t number,
                                    uint32_t offset, uint32_t bytes)
{
    uint32_t page = page_of(offset);
    struct store_part *part = first_part(segment, number);
    while (part != NULL && !(part->begin == page && (uint64_t)offset + bytes <= part->end)) {
        part = part->next;
    }
    return part;
}

bool rb_store_parts_suffice(const struct store_segment *segment, uint32_t number, uint32_t bytes)
{
    const struct rb_msgstore *const store = segment->store;
    uint64_t sum = (uint64_t)bytes + RB_DISK_ALIGN;
    for (const struct store_part *part = first_part(segment, number);
         part != NULL && sum < WHOLE_BYTES; part = part->next) {
        sum += part->end - part->begin;
    }
    return sum < WHOLE_BYTES || !rb_budget_could_cache(store->home->budget, store->live_bytes);
}

/* ---- memory ---- */

/* Call when a part that was read ahead is requested. */
static void end_ahead(struct rb_msgstore_home *home, struct store_part *part)
{
    rb_store_end_ahead(home, &part->ahead, part->end - part->begin);
}

/* Frees a part that its segment no longer finds. */
static void give_part(struct rb_msgstore_home *home, struct store_part *part)
{
    rb_assert(!part->op.in_flight && part->waits == NULL);
    end_ahead(home, part);
    rb_store_cache_remove(home, &part->cached);
    rb_list_remove(&part->link);
    rb_list_remove(&part->of_segment);
    rb_store_cache_give(home, part->frame, part->end - part->begin, sizeof(*part));
    rb_free(home->budget, part, sizeof(*part));
}

/* Frees a part that is not being read; its readers may ask again. */
static void free_part(struct store_part *part)
{
    struct rb_msgstore_home *home = part->segment->store->home;
    struct store_part **at = &part->segment->part_chains[part->number];
    while (*at != part) {
        at = &(*at)->next;
    }
    *at = part->next;
    rb_store_end_waits(home, &part->waits);
    give_part(home, part);
}

void rb_store_part_drop(struct store_cached *cached)
{
    free_part(RB_CONTAINER(cached, struct store_part, cached));
}

void rb_store_parts_free(struct store_segment *segment)
{
    struct rb_msgstore_home *home = segment->store->home;
    while (!rb_list_empty(&segment->part_loads)) {
        free_part(RB_CONTAINER(segment->part_loads.next, struct store_part, of_segment));
    }
    rb_list_splice(&home->dead_parts, &segment->parts); /* there may be millions in all */
    rb_free(home->budget, segment->part_chains,
            segment->part_chain_count * sizeof(*segment->part_chains));
    segment->part_chains = NULL;
    segment->part_chain_count = 0;
}

void rb_store_parts_bury(struct rb_msgstore_home *home, uint32_t count)
{
    for (; count > 0 && !rb_list_empty(&home->dead_parts); count--) {
        give_part(home, RB_CONTAINER(home->dead_parts.next, struct store_part, of_segment));
    }
}

/* ---- reading ---- */

static struct store_part *begin_part(struct store_segment *segment, uint32_t number,
                                     uint32_t offset, uint32_t bytes)
{
    struct rb_msgstore_home *home = segment->store->home;
    uint32_t begin = page_of(offset);
    uint32_t end = page_of(offset + bytes + RB_DISK_ALIGN - 1); /* a block ends with a page */
    if (!RB_GROW_TO(home->budget, segment->part_chains, segment->part_chain_count,
                    segment->block_count, number)) {
        return NULL;
    }
    struct store_part *part = rb_alloc(home->budget, sizeof(*part));
    if (part == NULL || !rb_store_cache_take(home, end - begin, sizeof(*part), &part->frame)) {
        rb_free(home->budget, part, sizeof(*part));
        return NULL;
    }
    struct store_part **chain = &segment->part_chains[number];
    part->cached.is_part = true;
    part->segment = segment;
    part->number = number;
    part->begin = begin;
    part->end = end;
    part->next = *chain;
    *chain = part;
    rb_list_append(&home->part_loads, &part->link);
    rb_list_append(&segment->part_loads, &part->of_segment);
    rb_store_own(home, &part->op, STORE_OP_PART);
    return part;
}

struct rb_msgstore_wait **rb_store_part_read(struct store_segment *segment, uint32_t number,
                                             uint32_t offset, uint32_t bytes)
{
    struct rb_msgstore_home *home = segment->store->home;
    struct store_part *part = rb_store_part_of(segment, number, offset, bytes);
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
    if (rb_disk_read(home->disk, &part->op, file, part->begin, part->frame.bytes,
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
    uint32_t looked = 0, bytes = 0;
    struct rb_list *next;
    for (struct rb_list *at = home->part_loads.next;
         at != &home->part_loads && bytes < STORE_START_BYTES; at = next) {
        struct store_part *part = RB_CONTAINER(at, struct store_part, link);
        next = at->next;
        if (rb_store_block_there(part->segment->blocks[part->number])) {
            /* The whole block is in memory meanwhile, and may be in a write just now. */
            free_part(part);
        } else if (home->part_load_count >= STORE_PART_LOADS_MAX || looked++ >= PARTS_CHECKED_MAX ||
                   !start_part(home, part)) {
            break;
        } else if (part->state == PART_READING) {
            bytes += part->end - part->begin;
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
    bool wanted = store->state == STORE_READY && (!segment->dead || segment->pinned_count > 0);
    if (op->err != RB_OK && ++part->tries < STORE_READ_TRIES && wanted) {
        part->state = PART_QUEUED;
        rb_list_append(&home->part_loads, &part->link);
        return;
    }
    home->load_total++;
    rb_store_end_waits(home, &part->waits);
    part->failed = op->err != RB_OK;
    part->state = PART_THERE;
    home->load_bytes += part->end - part->begin;
    rb_list_remove(&part->of_segment);
    rb_list_append(&segment->parts, &part->of_segment);
    rb_store_cache_add(home, &part->cached, part->end - part->begin, QUEUE_COLD);
    uint32_t got = part->failed ? 0 : (uint32_t)op->size;
    memset(part->frame.bytes + got, 0, part->end - part->begin - got);
}

enum rb_err rb_store_part_bytes(struct store_part *part, uint32_t offset,
                                struct rb_slice *ret_bytes)
{
    struct rb_msgstore_home *home = part->segment->store->home;
    if (part->state != PART_THERE) {
        return RB_ERR_BUSY;
    }
    if (part->failed) {
        return RB_ERR_IO;
    }
    end_ahead(home, part);
    rb_store_cache_hit(home, &part->cached, offset <= part->asked);
    part->asked = offset;
    *ret_bytes = rb_slice_of(part->frame.bytes + (offset - part->begin), part->end - offset);
    return RB_OK;
}

enum rb_err rb_store_part_record(struct store_part *part, uint32_t offset, uint64_t seq,
                                 struct store_record *ret_record)
{
    struct store_segment *segment = part->segment;
    struct rb_slice bytes;
    enum rb_err err = rb_store_part_bytes(part, offset, &bytes);
    if (err != RB_OK) {
        return err;
    }
    err = rb_store_record_in(segment, bytes, offset, seq, false, ret_record);
    segment->asked_end = err == RB_OK ? offset + ret_record->bytes : 0;
    return err;
}

/* ---- read ahead ---- */

/* Place of a message that will be requested. */
struct want {
    struct store_segment *segment;
    uint32_t number, offset, bytes;
    bool head; /* its body is large, and not wanted */
};

/* Finds such a message. False: it no longer exists, its whole block is in memory or being
 * read, or the index has all that is wanted. */
static bool find_want(struct rb_msgstore *store, uint64_t seq, bool heads, struct want *ret_want)
{
    struct rb_index_message entry;
    struct store_segment *segment = rb_store_segment_of(store, seq);
    if (segment != NULL && segment->remote && store->home->options.get_remote != NULL &&
        rb_index_has(store->index, seq)) {
        struct rb_message message;
        (void)store->home->options.get_remote(store->owner, seq, RB_READS_AHEAD, &message);
    }
    if (segment == NULL || !rb_index_find(store->index, seq, &entry) || segment->missing ||
        entry.place >= segment->bytes) {
        return false;
    }
    uint32_t number = rb_store_block_of(segment, entry.place);
    const uint32_t note = heads ? rb_index_note(store->index, seq) : 0;
    const uint32_t span = rb_store_span(segment, number, entry.place, entry.bytes);
    *ret_want =
        (struct want){ segment, number, entry.place, rb_store_head_span(note, span), note != 0 };
    return segment->blocks[number] == NULL && ret_want->bytes > 0;
}

/* Reads requested messages of one block: the whole block, or the pages of each. */
static void read_wants(const struct want *wants, uint32_t count, bool heads)
{
    struct store_segment *segment = wants->segment;
    struct rb_msgstore_home *home = segment->store->home;
    uint32_t bytes = 0; /* of their pages, but for one */
    bool many = count >= WHOLE_MESSAGES;
    for (uint32_t i = 0; i < count; i++) {
        many = many && !wants[i].head;
        if (rb_store_part_of(segment, wants->number, wants[i].offset, wants[i].bytes) == NULL) {
            bytes += wants[i].bytes + (bytes > 0 ? RB_DISK_ALIGN : 0);
        }
    }
    if (bytes == 0) {
        return;
    }
    many = many || (!heads && !rb_store_parts_suffice(segment, wants->number, bytes));
    if (segment->packs || (many && !segment->shy)) {
        struct store_block *block = rb_store_load(segment, wants->number);
        if (block != NULL) {
            block->ahead = home->ahead_round;
            home->ahead_bytes += block->cap;
        }
        return;
    }
    for (uint32_t i = 0; i < count; i++) {
        if (rb_store_part_of(segment, wants->number, wants[i].offset, wants[i].bytes) != NULL) {
            continue;
        }
        struct store_part *part =
            begin_part(segment, wants->number, wants[i].offset, wants[i].bytes);
        if (part != NULL) {
            part->ahead = home->ahead_round;
            home->ahead_bytes += part->end - part->begin;
        }
    }
}

/* Reads messages ahead; returns the number of those that are in memory or being read. */
static uint32_t read_all(struct rb_msgstore *store, const uint64_t *seqs, uint32_t count,
                         bool heads)
{
    struct rb_msgstore_home *home = store->home;
    const uint64_t now_ns = rb_env_now(home->env);
    if (now_ns >= home->ahead_round_ns) { /* invariant 3 */
        home->ahead_round_ns = now_ns + AHEAD_ROUND_NS;
        home->ahead_round = home->ahead_round % UINT32_MAX + 1;
        home->ahead_bytes = 0;
    }
    struct want wants[WHOLE_MESSAGES], want;
    uint32_t at = 0, held = 0;
    for (; at < count && home->ahead_bytes <= home->cache_max / STORE_AHEAD_PARTS; at++) {
        if (rb_store_fetch(store, seqs[at], true) != NULL) {
            break;
        }
        if (!find_want(store, seqs[at], heads, &want)) {
            continue;
        }
        if (held == WHOLE_MESSAGES ||
            (held > 0 && (want.segment != wants->segment || want.number != wants->number))) {
            read_wants(wants, held, heads);
            held = 0;
        }
        /* otherwise the whole block is being read now */
        if (want.segment->blocks[want.number] == NULL) {
            wants[held++] = want;
        }
    }
    if (held > 0) {
        read_wants(wants, held, heads);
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
        begun += read_all(store, seqs + begun, count - begun, ahead->heads);
        ahead->to = begun > 0 ? seqs[begun - 1] : 0;
    }
}

/* ---- the end of some ---- */

void rb_store_parts_uncache(struct store_segment *segment)
{
    RB_LIST_EACH_SAFE (struct store_part, part, &segment->parts, of_segment) {
        if (part->cached.queue != QUEUE_NONE) {
            rb_store_part_drop(&part->cached);
        }
    }
}

void rb_store_parts_shed(struct store_segment *segment)
{
    struct rb_list *next;
    for (struct rb_list *at = segment->part_loads.next; at != &segment->part_loads; at = next) {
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
    for (struct store_part *part = first_part(segment, number), *next; part != NULL; part = next) {
        next = part->next;
        if (part->state == PART_READING) {
            all = false;
        } else {
            free_part(part);
        }
    }
    return all;
}

bool rb_store_parts_unwait(struct store_segment *segment, const struct rb_msgstore_wait *wait)
{
    RB_LIST_EACH (struct store_part, part, &segment->part_loads, of_segment) {
        if (rb_store_unlink_wait(&part->waits, wait)) {
            return true;
        }
    }
    return false;
}
