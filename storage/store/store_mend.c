/* store_mend.c - texts of damaged messages, from another copy of the store (ringbus/msgmend.h).
 *
 * 1. A text that was put back stays in memory until compaction has written it (message_of() in compact.c). The
 *    segment with the damage is emptied for that, like one with erased text.
 * 2. After a crash before the next checkpoint the damage is there again, and found again.
 * 3. Compaction leaves messages alone whose text is looked for: it goes on when they have one, or nobody looks.
 */
#include "ringbus/msgmend.h"

#include <string.h>

#include "ringbus/check.h"
#include "storage/store/store_inside.h"

struct store_mended {
    struct rb_list link;
    struct rb_message message; /* its text is behind this */
    size_t bytes;
};

/* ---- the list of damaged messages ---- */

/* Index of `seq` in the ascending list. */
static uint32_t damaged_place(const struct rb_msgstore *store, uint64_t seq)
{
    uint32_t low = 0;
    uint32_t high = store->damaged_count;
    while (low < high) {
        uint32_t middle = (low + high) / 2;
        if (store->damaged[middle].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct store_damaged *damaged_at(const struct rb_msgstore *store, uint64_t seq)
{
    uint32_t at = damaged_place(store, seq);
    return at < store->damaged_count && store->damaged[at].seq == seq ? &store->damaged[at] : NULL;
}

bool rb_store_is_damaged(const struct rb_msgstore *store, uint64_t seq)
{
    return damaged_at(store, seq) != NULL;
}

void rb_store_mark_damaged(struct rb_msgstore *store, uint64_t seq, const char *file,
                           uint32_t offset, const char *why)
{
    if (rb_store_is_damaged(store, seq)) {
        return;
    }
    if (store->damaged_count == store->damaged_cap &&
        !RB_GROW(store->home->budget, store->damaged, store->damaged_cap, 16)) {
        return; /* the next read finds the damage again */
    }
    uint32_t at = damaged_place(store, seq);
    memmove(&store->damaged[at + 1], &store->damaged[at],
            (store->damaged_count - at) * sizeof(*store->damaged));
    store->damaged[at] = (struct store_damaged){ .seq = seq };
    store->damaged_count++;
    rb_store_damage(store, file, "message %llu at %u: %s", (unsigned long long)seq, offset, why);
}

static void forget_damage(struct rb_msgstore *store, uint64_t seq)
{
    uint32_t at = damaged_place(store, seq);
    rb_assert(at < store->damaged_count && store->damaged[at].seq == seq);
    store->damaged_count--;
    memmove(&store->damaged[at], &store->damaged[at + 1],
            (store->damaged_count - at) * sizeof(*store->damaged));
}

/* ---- texts ---- */

static struct store_mended *find_mended(const struct rb_msgstore *store, uint64_t seq)
{
    for (struct rb_list *at = store->mended.next; at != &store->mended; at = at->next) {
        struct store_mended *mended = RB_CONTAINER(at, struct store_mended, link);
        if (mended->message.seq == seq) {
            return mended;
        }
    }
    return NULL;
}

static bool is_looked_for(const struct rb_msgstore *store, uint64_t seq)
{
    const struct store_damaged *damaged = damaged_at(store, seq);
    return store->mends && damaged != NULL && !damaged->hopeless;
}

static void tell_waits(struct rb_msgstore *store)
{
    rb_store_end_waits(store->home, &store->mend_waits);
    rb_store_wake(store);
}

/* Invariant 3: compaction may have stopped at this message. */
static void resume_compaction(struct rb_msgstore *store, uint64_t seq)
{
    struct store_segment *const segment = rb_store_segment_of(store, seq);
    if (segment != NULL && segment->exposed) {
        rb_store_compact_consider(segment);
    }
}

void rb_msgmend_offer(struct rb_msgstore *store, bool offered)
{
    store->mends = offered && !store->memory;
    for (uint32_t i = 0; i < store->damaged_count; i++) {
        store->damaged[i].hopeless = false;
        resume_compaction(store, store->damaged[i].seq);
    }
    tell_waits(store);
}

uint64_t rb_msgmend_next(const struct rb_msgstore *store, uint64_t seq)
{
    struct rb_index_message entry;
    for (uint32_t i = 0; store->mends && i < store->damaged_count; i++) {
        uint64_t at = store->damaged[i].seq;
        if (at >= seq && !store->damaged[i].hopeless && find_mended(store, at) == NULL &&
            rb_index_find(store->index, at, &entry)) {
            return at;
        }
    }
    return 0;
}

enum rb_err rb_msgmend_put(struct rb_msgstore *store, const struct rb_message *message)
{
    struct rb_index_message entry;
    if (!is_looked_for(store, message->seq) || find_mended(store, message->seq) != NULL ||
        !rb_index_find(store->index, message->seq, &entry)) {
        return RB_ERR_MISSING;
    }
    struct rb_slice subject = rb_index_subject_of(store->index, message->seq, store->home->subject);
    if (!rb_slice_equal(subject, message->subject) ||
        rb_index_us(message->time_ns) != entry.time_us ||
        rb_store_counted(store, message) != entry.bytes ||
        message->header_len > message->payload.len) {
        return RB_ERR_INVALID;
    }
    size_t bytes = sizeof(struct store_mended) + subject.len + message->payload.len;
    if (store->mended_bytes > 0 && store->mended_bytes + bytes > RB_MSGMEND_BYTES_MAX) {
        return RB_ERR_FULL;
    }
    struct store_mended *mended = rb_alloc(store->home->budget, bytes);
    if (mended == NULL) {
        return RB_ERR_MEMORY;
    }
    uint8_t *text = (uint8_t *)(mended + 1);
    mended->bytes = bytes;
    mended->message = *message;
    mended->message.subject = rb_slice_of(text, subject.len);
    mended->message.payload = rb_slice_of(text + subject.len, message->payload.len);
    memcpy(text, message->subject.ptr, subject.len);
    if (message->payload.len > 0) {
        memcpy(text + subject.len, message->payload.ptr, message->payload.len);
    }
    store->mended_bytes += bytes;
    rb_list_append(&store->mended, &mended->link);
    struct store_segment *segment = rb_store_segment_of(store, message->seq);
    if (segment != NULL) {
        rb_store_empty_soon(segment);
    }
    tell_waits(store);
    return RB_OK;
}

enum rb_err rb_msgmend_save(struct rb_msgstore *store)
{
    return store->mended_bytes > 0
               ? RB_ERR_BUSY
               : rb_msgstore_checkpoint(store, store->restored_index, store->blob);
}

void rb_msgmend_give_up(struct rb_msgstore *store, uint64_t seq)
{
    struct store_damaged *damaged = damaged_at(store, seq);
    if (damaged != NULL) {
        damaged->hopeless = true;
        resume_compaction(store, seq);
        tell_waits(store);
    }
}

/* ---- for the rest of the store ---- */

enum rb_err rb_store_mended(struct rb_msgstore *store, uint64_t seq, struct rb_msgstore_wait *wait,
                            struct rb_message *ret_message)
{
    const struct store_mended *mended = find_mended(store, seq);
    if (mended != NULL) {
        *ret_message = mended->message;
        return RB_OK;
    }
    if (!is_looked_for(store, seq)) {
        return RB_ERR_CORRUPT;
    }
    if (wait != NULL && !wait->waiting) {
        wait->store = store;
        wait->waiting = true;
        wait->next = store->mend_waits;
        store->mend_waits = wait;
    }
    return RB_ERR_BUSY;
}

static void drop_mended(struct rb_msgstore *store, struct store_mended *mended)
{
    store->mended_bytes -= mended->bytes;
    rb_list_remove(&mended->link);
    rb_free(store->home->budget, mended, mended->bytes);
}

void rb_store_mend_done(struct rb_msgstore *store, uint64_t seq)
{
    struct store_mended *mended = find_mended(store, seq);
    if (mended != NULL) {
        drop_mended(store, mended);
        forget_damage(store, seq);
    }
}

void rb_store_mend_removed(struct rb_msgstore *store)
{
    struct rb_index_message entry;
    for (struct rb_list *at = store->mended.next, *next; at != &store->mended; at = next) {
        struct store_mended *mended = RB_CONTAINER(at, struct store_mended, link);
        next = at->next;
        if (!rb_index_find(store->index, mended->message.seq, &entry)) {
            drop_mended(store, mended);
        }
    }
    if (store->mend_waits != NULL) {
        tell_waits(store);
    }
}

void rb_store_mend_evicted(struct rb_msgstore *store)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < store->damaged_count; i++) {
        const struct store_segment *const segment =
            rb_store_segment_of(store, store->damaged[i].seq);
        struct store_mended *const mended = find_mended(store, store->damaged[i].seq);
        if (segment == NULL || !segment->remote) {
            store->damaged[count++] = store->damaged[i];
        } else if (mended != NULL) {
            drop_mended(store, mended);
        }
    }
    store->damaged_count = count;
    tell_waits(store);
}

void rb_store_mend_free(struct rb_msgstore *store)
{
    while (!rb_list_empty(&store->mended)) {
        drop_mended(store, RB_CONTAINER(store->mended.next, struct store_mended, link));
    }
}
