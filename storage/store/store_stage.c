/* store_stage.c - records that are in a segment before their messages are in the index (msgstage.h).
 *
 *   table of segments ... open | ahead, ahead      records: ended | synced ... | unsynced ...
 *
 * 1. Records that wait are in order of sequence, at the end of the open segment and in the segments
 *    `ahead`. Such a segment enters the table, and becomes the open one, with its first message.
 * 2. A segment with void records takes no further ones, and its messages move to another file: a
 *    scan must not find two records for one sequence.
 * 3. A segment's file stays while a record in it has not ended, and then as if the newest
 *    checkpoint referred to it.
 * 4. One file is synced at a time, for all of its records that are written by then. The first sync
 *    of a file is followed by one of the directory.
 */
#include "ringbus/msgstage.h"

#include "storage/store/store_inside.h"

enum staged_fate { WAITS, TAKEN, VOID };

struct rb_msgstage {
    struct rb_list link; /* in a list of its store_stage */
    struct store_segment *segment;
    struct rb_message message; /* its slices are compared, never read */
    uint64_t checksum;
    uint32_t offset;
    enum staged_fate fate;
    enum rb_msgstage_state state;
};

struct store_stage {
    struct rb_list synced, unsynced; /* records that wait; the first ones are in `synced` */
    struct rb_list decided;          /* records that are taken or void, and have not ended */
    struct rb_list ahead;            /* segments, by dead_link */
    uint32_t void_count;
    bool syncing;
    uint32_t sync_end; /* the sync in flight is for records before this offset */
};

static struct rb_msgstage *record_of(struct rb_list *link)
{
    return RB_CONTAINER(link, struct rb_msgstage, link);
}

static struct rb_msgstage *first_staged(struct rb_list *list)
{
    return rb_list_empty(list) ? NULL : record_of(list->next);
}

static struct rb_msgstage *oldest_waiting(struct store_stage *stage)
{
    return first_staged(rb_list_empty(&stage->synced) ? &stage->unsynced : &stage->synced);
}

static uint32_t bytes_of(const struct rb_message *message)
{
    return rb_store_record_bytes(message->subject.len, message->payload.len);
}

/* ---- flags ---- */

void rb_msgstage_want(struct rb_msgstore *store, bool wanted)
{
    rb_assert(!store->memory);
    store->stages = wanted;
}

bool rb_msgstage_ready(const struct rb_msgstore *store)
{
    return store->stages && store->staged_slots == 2;
}

bool rb_msgstage_flagged(const struct rb_msgstore *store)
{
    return store->unstaged_slots < 2;
}

bool rb_msgstage_busy(const struct rb_msgstore *store)
{
    const struct store_stage *stage = store->stage;
    return stage != NULL && !(rb_list_empty(&stage->synced) && rb_list_empty(&stage->unsynced) &&
                              rb_list_empty(&stage->decided));
}

bool rb_store_stage_is_empty(const struct rb_msgstore *store)
{
    return store->stage == NULL ||
           (!rb_msgstage_busy(store) && rb_list_empty(&store->stage->ahead));
}

void rb_msgstage_keep(struct rb_msgstore *store)
{
    store->keeps_places = true;
}

/* A checkpoint that fails may be on the disk nevertheless, so its beginning counts against the other kind. */
bool rb_store_stage_flag(struct rb_msgstore *store)
{
    bool flagged = store->stages || store->keeps_places || rb_msgstage_busy(store);
    if (store->keeps_places) {
        store->keeps_places = false;
        RB_LIST_EACH (struct store_segment, segment, &store->dead, dead_link) {
            segment->referred = store->generation;
        }
    }
    *(flagged ? &store->unstaged_slots : &store->staged_slots) = 0;
    return flagged;
}

void rb_store_stage_flagged(struct rb_msgstore *store, bool flagged)
{
    uint8_t *slots = flagged ? &store->staged_slots : &store->unstaged_slots;
    *slots += *slots < 2;
}

/* ---- putting ---- */

static enum rb_err create_stage(struct rb_msgstore *store)
{
    struct store_stage *stage = rb_alloc(store->home->budget, sizeof(*stage));
    if (stage == NULL) {
        return RB_ERR_MEMORY;
    }
    rb_list_init(&stage->synced);
    rb_list_init(&stage->unsynced);
    rb_list_init(&stage->decided);
    rb_list_init(&stage->ahead);
    store->stage = stage;
    return RB_OK;
}

static uint64_t next_seq(struct rb_msgstore *store)
{
    struct store_stage *stage = store->stage;
    struct rb_list *list = rb_list_empty(&stage->unsynced) ? &stage->synced : &stage->unsynced;
    return (rb_list_empty(list) ? store->last_seq : record_of(list->prev)->message.seq) + 1;
}

/* Finds or begins the segment whose tail has room for the message. */
static enum rb_err make_room(struct rb_msgstore *store, const struct rb_message *message,
                             struct store_segment **ret_segment)
{
    struct rb_list *ahead = &store->stage->ahead;
    struct store_segment *last = rb_list_empty(ahead)
                                     ? store->open
                                     : RB_CONTAINER(ahead->prev, struct store_segment, dead_link);
    enum rb_err err =
        last == NULL || last->packs ? RB_ERR_FULL : rb_store_room_in(last, bytes_of(message));
    if (err != RB_ERR_FULL) {
        *ret_segment = last;
        return err;
    }
    struct store_segment *segment;
    err = rb_store_segment_create(store, store->next_serial, message->seq, &segment);
    if (err != RB_OK) {
        return err;
    }
    err = rb_store_room_in(segment, bytes_of(message));
    if (err != RB_OK) {
        rb_store_segment_free(segment);
        return err;
    }
    segment->fresh = true;
    store->next_serial++;
    rb_list_append(ahead, &segment->dead_link);
    *ret_segment = segment;
    return RB_OK;
}

enum rb_err rb_msgstage_put(struct rb_msgstore *store, const struct rb_message *message,
                            struct rb_msgstage **ret_staged)
{
    rb_assert(store->state == STORE_READY);
    if (!rb_store_message_fits(message)) {
        return RB_ERR_INVALID;
    }
    if (!rb_msgstage_ready(store) || store->packs || rb_index_lost(store->index) ||
        rb_msgstore_home_pressure(store->home) || store->home->retry_ns != 0 ||
        (store->stage != NULL && store->stage->void_count > 0)) {
        return RB_ERR_BUSY;
    }
    if (store->stage == NULL && create_stage(store) != RB_OK) {
        return RB_ERR_MEMORY;
    }
    struct rb_msgstage *staged = rb_alloc(store->home->budget, sizeof(*staged));
    if (staged == NULL) {
        return RB_ERR_MEMORY;
    }
    staged->message = *message;
    staged->message.seq = next_seq(store);
    enum rb_err err = staged->message.seq <= store->last_seq
                          ? RB_ERR_INVALID /* no sequence is left */
                          : make_room(store, &staged->message, &staged->segment);
    if (err != RB_OK) {
        rb_free(store->home->budget, staged, sizeof(*staged));
        return err;
    }
    struct store_segment *segment = staged->segment;
    staged->offset = rb_store_put(segment, &staged->message, 0);
    staged->checksum = rb_store_record_checksum(segment->tail->bytes + segment->tail->used);
    rb_store_put_bytes(segment, staged->offset, bytes_of(message));
    segment->staged_count++;
    rb_list_append(&store->stage->unsynced, &staged->link);
    rb_store_wake(store);
    *ret_staged = staged;
    return RB_OK;
}

enum rb_msgstage_state rb_msgstage_state(const struct rb_msgstage *staged)
{
    return staged->state;
}

struct rb_msgstage_place rb_msgstage_place(const struct rb_msgstage *staged)
{
    return (struct rb_msgstage_place){ .serial = staged->segment->serial,
                                       .checksum = staged->checksum,
                                       .offset = staged->offset,
                                       .subject_bytes = (uint32_t)staged->message.subject.len,
                                       .payload_bytes = (uint32_t)staged->message.payload.len };
}

/* ---- taking, or not ---- */

static void decide(struct store_stage *stage, struct rb_msgstage *staged, enum staged_fate fate)
{
    staged->fate = fate;
    rb_list_remove(&staged->link);
    rb_list_append(&stage->decided, &staged->link);
}

/* Invariant 2. */
void rb_store_stage_void(struct rb_msgstore *store)
{
    struct store_stage *stage = store->stage;
    struct rb_msgstage *staged = stage == NULL ? NULL : oldest_waiting(stage);
    if (staged == NULL) {
        return;
    }
    struct store_segment *open = staged->segment == store->open ? store->open : NULL;
    for (; staged != NULL; staged = oldest_waiting(stage)) {
        decide(stage, staged, VOID);
        staged->state = RB_MSGSTAGE_FAILED;
        stage->void_count++;
    }
    for (struct rb_list *link; (link = rb_list_pop(&stage->ahead)) != NULL;) {
        rb_store_segment_bury(RB_CONTAINER(link, struct store_segment, dead_link));
    }
    if (open != NULL) {
        rb_store_empty_soon(open);
    }
}

static bool same_slice(struct rb_slice a, struct rb_slice b)
{
    return a.ptr == b.ptr && a.len == b.len;
}

static bool same_message(const struct rb_message *a, const struct rb_message *b)
{
    return a->seq == b->seq && a->time_ns == b->time_ns && a->header_len == b->header_len &&
           same_slice(a->subject, b->subject) && same_slice(a->payload, b->payload);
}

/* Invariant 1. The table has room. */
static void enter_table(struct rb_msgstore *store, struct store_segment *segment)
{
    struct store_segment *before = store->open;
    store->open = NULL;
    if (before != NULL) {
        rb_store_segment_seal(before);
    }
    rb_list_remove(&segment->dead_link);
    enum rb_err err = rb_store_segment_insert(store, store->segment_count, segment);
    rb_assert(err == RB_OK);
    store->open = segment;
}

enum rb_err rb_store_stage_take(struct rb_msgstore *store, const struct rb_message *message)
{
    struct rb_msgstage *staged = oldest_waiting(store->stage);
    if (staged == NULL || !same_message(&staged->message, message)) {
        rb_store_stage_void(store);
        return RB_ERR_MISSING;
    }
    struct store_segment *segment = staged->segment;
    enum rb_err err = rb_store_segment_reserve(store);
    err = err == RB_OK ? rb_store_index_message(store, message, staged->offset) : err;
    if (err != RB_OK) {
        return err;
    }
    decide(store->stage, staged, TAKEN);
    if (segment != store->open) {
        enter_table(store, segment);
    }
    rb_store_segment_more(segment, rb_store_cost(store, rb_store_counted(store, message)));
    rb_store_wake(store); /* it may have waited for this record to be written */
    return RB_OK;
}

bool rb_msgstage_end(struct rb_msgstage *staged)
{
    struct store_segment *segment = staged->segment;
    struct rb_msgstore *store = segment->store;
    if (staged->fate == WAITS) {
        rb_store_stage_void(store);
    }
    bool taken = staged->fate == TAKEN;
    store->stage->void_count -= !taken;
    segment->staged_count--;
    segment->referred = store->generation; /* invariant 3 */
    rb_list_remove(&staged->link);
    rb_free(store->home->budget, staged, sizeof(*staged));
    return taken;
}

/* ---- making them durable ---- */

static void leave_unsynced(struct store_stage *stage, struct rb_msgstage *staged,
                           enum rb_msgstage_state state)
{
    staged->state = state;
    rb_list_remove(&staged->link);
    rb_list_append(&stage->synced, &staged->link);
}

void rb_store_stage_fail(struct rb_msgstore *store)
{
    struct store_stage *stage = store->stage;
    while (stage != NULL && !rb_list_empty(&stage->unsynced)) {
        leave_unsynced(stage, first_staged(&stage->unsynced), RB_MSGSTAGE_FAILED);
    }
}

static uint32_t end_of(const struct rb_msgstage *staged)
{
    return staged->offset + bytes_of(&staged->message);
}

/* The block of a record that is not written yet; NULL: it is. Blocks leave memory only when they are written. */
static const struct store_block *unwritten_block(const struct rb_msgstage *staged)
{
    const struct store_segment *segment = staged->segment;
    const struct store_block *block = segment->blocks[rb_store_block_of(segment, staged->offset)];
    return block != NULL && block->start + block->written < end_of(staged) ? block : NULL;
}

/* End of the written records that follow each other in the segment of the first unsynced one. */
static uint32_t written_end(struct store_stage *stage)
{
    const struct store_segment *segment = first_staged(&stage->unsynced)->segment;
    uint32_t end = 0;
    for (struct rb_list *at = stage->unsynced.next; at != &stage->unsynced; at = at->next) {
        if (record_of(at)->segment != segment || unwritten_block(record_of(at)) != NULL) {
            break;
        }
        end = end_of(record_of(at));
    }
    return end;
}

static void started(struct store_segment *segment, enum store_segment_busy busy)
{
    segment->busy = busy;
    segment->op_count++;
    segment->store->op_count++;
    segment->store->stage->syncing = true;
}

bool rb_store_stage_step(struct rb_msgstore *store)
{
    struct store_stage *stage = store->stage;
    const struct rb_msgstage *first = stage == NULL ? NULL : first_staged(&stage->unsynced);
    if (first == NULL || stage->syncing) {
        return false;
    }
    struct store_segment *segment = first->segment;
    const struct store_block *block = unwritten_block(first);
    if (block != NULL) { /* the end of its write wakes the store */
        if (block->start + block->wanted < end_of(first)) {
            rb_store_segment_flush(segment);
        }
        return false;
    }
    struct rb_disk_file *file = rb_store_file(segment);
    if (segment->missing) {
        rb_store_stage_fail(store);
        return false;
    }
    if (file == NULL || segment->busy != SEGMENT_IDLE ||
        rb_disk_sync(store->home->disk, &segment->op, file) != RB_OK) {
        return true;
    }
    stage->sync_end = written_end(stage);
    started(segment, SEGMENT_STAGE_SYNCING);
    return false;
}

void rb_store_stage_synced(struct store_segment *segment)
{
    struct rb_msgstore *store = segment->store;
    struct store_stage *stage = store->stage;
    bool of_file = segment->op.kind == RB_DISK_SYNC;
    stage->syncing = false;
    if (segment->op.err != RB_OK) {
        rb_store_stage_fail(store);
        if (of_file) {
            rb_store_sync_failed(store, segment, segment->op.err);
        }
        return;
    }
    if (of_file && !segment->named) { /* invariant 4 */
        if (rb_disk_sync_directory(store->home->disk, &segment->op, store->directory) == RB_OK) {
            started(segment, SEGMENT_STAGE_SYNCING);
        }
        return;
    }
    segment->named = true;
    struct rb_msgstage *first;
    while ((first = first_staged(&stage->unsynced)) != NULL && first->segment == segment &&
           first->offset < stage->sync_end) {
        leave_unsynced(stage, first, RB_MSGSTAGE_DURABLE);
    }
}

void rb_store_stage_free(struct rb_msgstore *store)
{
    struct store_stage *stage = store->stage;
    if (stage == NULL) {
        return;
    }
    rb_list_splice(&stage->decided, &stage->synced);
    rb_list_splice(&stage->decided, &stage->unsynced);
    for (struct rb_list *link; (link = rb_list_pop(&stage->decided)) != NULL;) {
        rb_free(store->home->budget, record_of(link), sizeof(struct rb_msgstage));
    }
    rb_list_splice(&store->dead, &stage->ahead); /* their memory goes with that of the dead ones */
    rb_free(store->home->budget, stage, sizeof(*stage));
    store->stage = NULL;
}
