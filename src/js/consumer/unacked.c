/* unacked.c - the table of unacked messages.
 *
 *   entries:  [0 .. begin: free | begin .. end: in order of seq, some GONE | end .. cap: free]
 *
 * 1. entries[begin] is never GONE unless begin == end; `live` counts the others.
 * 2. An entry that is neither GONE, ODD nor QUEUED is at or behind `walked`, and times do not fall
 *    from one such entry to the next.
 * 3. Every entry with ODD and without QUEUED has an element in the heap with its due time; elements
 *    of others are stale, and recognised by their time.
 */
#include "js/consumer/unacked.h"

#include <stdlib.h>
#include <string.h>

#include "js/consumer/consumer.h"
#include "ringbus/check.h"

#define CAP_MIN 16
#define CAP_KEPT 64            /* entries that an empty table keeps its memory for */
#define UNLOGGED_MAX 0xffffffu /* far more than commands may wait */

void rb_js_pending_init(struct rb_js_pending *pending, struct rb_budget *budget)
{
    *pending = (struct rb_js_pending){ .budget = budget };
    rb_js_spent_init(&pending->spent, budget);
}

static void free_entries(struct rb_js_pending *pending)
{
    rb_free(pending->budget, pending->entries, pending->cap * sizeof(*pending->entries));
    rb_free(pending->budget, pending->heap.items, pending->heap.cap * sizeof(*pending->heap.items));
    rb_free(pending->budget, pending->queue, pending->queue_cap * sizeof(*pending->queue));
    pending->entries = NULL;
    pending->heap.items = NULL;
    pending->queue = NULL;
    pending->cap = pending->heap.cap = pending->queue_cap = 0;
}

static void reset(struct rb_js_pending *pending)
{
    pending->begin = pending->end = pending->walked = 0;
    pending->live = pending->logged = pending->again = pending->acking = 0;
    pending->heap.len = 0;
    pending->heap_short = false;
    pending->queue_head = pending->queue_len = 0;
}

void rb_js_pending_clear(struct rb_js_pending *pending)
{
    reset(pending);
    free_entries(pending);
    rb_js_spent_clear(&pending->spent);
}

void rb_js_pending_deinit(struct rb_js_pending *pending)
{
    rb_js_pending_clear(pending);
}

/* The first entry at or above `seq`; `end` if there is none. */
static uint32_t lower_bound(const struct rb_js_pending *pending, uint64_t seq)
{
    uint32_t low = pending->begin, high = pending->end;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (pending->entries[middle].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct rb_js_pending_entry *rb_js_pending_find(const struct rb_js_pending *pending, uint64_t seq)
{
    if (pending->live == 0 || seq < pending->entries[pending->begin].seq) {
        return NULL;
    }
    uint64_t ahead = seq - pending->entries[pending->begin].seq;
    uint32_t at = pending->end;
    if (ahead < pending->end - pending->begin) {
        at = pending->begin + (uint32_t)ahead;
    }
    if (at == pending->end || pending->entries[at].seq != seq) {
        at = lower_bound(pending, seq);
    }
    if (at == pending->end || pending->entries[at].seq != seq ||
        (pending->entries[at].flags & RB_JS_PENDING_GONE) != 0) {
        return NULL;
    }
    return &pending->entries[at];
}

/* Moves live entries to the front. */
static void compact(struct rb_js_pending *pending)
{
    uint32_t to = 0, walked = 0;
    for (uint32_t from = pending->begin; from < pending->end; from++) {
        if (from == pending->walked) {
            walked = to;
        }
        if ((pending->entries[from].flags & RB_JS_PENDING_GONE) == 0) {
            pending->entries[to++] = pending->entries[from];
        }
    }
    pending->walked = pending->walked >= pending->end ? to : walked;
    pending->begin = 0;
    pending->end = to;
}

bool rb_js_pending_reserve(struct rb_js_pending *pending)
{
    if (pending->end < pending->cap) {
        return true;
    }
    if (pending->cap > 0 && pending->live <= pending->cap / 2) {
        compact(pending);
        return true;
    }
    if (pending->cap >= UINT32_MAX / 2) {
        return false;
    }
    return RB_GROW(pending->budget, pending->entries, pending->cap, CAP_MIN);
}

/* Makes a place for `seq` among the entries; those behind it move up to the first that is GONE. */
static uint32_t insert(struct rb_js_pending *pending, uint64_t seq)
{
    struct rb_js_pending_entry *entries = pending->entries;
    uint32_t at = lower_bound(pending, seq), to = at;
    if (entries[at].seq != seq && at > 0 &&
        (at == pending->begin || (entries[at - 1].flags & RB_JS_PENDING_GONE) != 0)) {
        pending->begin -= at == pending->begin;
        return at - 1;
    }
    while (to < pending->end && (entries[to].flags & RB_JS_PENDING_GONE) == 0) {
        to++;
    }
    rb_assert(to == at || entries[at].seq != seq);
    pending->end += to == pending->end;
    memmove(&entries[at + 1], &entries[at], (to - at) * sizeof(*entries));
    return at;
}

struct rb_js_pending_entry *rb_js_pending_add(struct rb_js_pending *pending, uint64_t seq,
                                              uint64_t consumer_seq, uint64_t time_ns,
                                              uint32_t count)
{
    rb_assert(pending->end < pending->cap);
    bool above = pending->begin == pending->end || pending->entries[pending->end - 1].seq < seq;
    struct rb_js_pending_entry *entry =
        &pending->entries[above ? pending->end++ : insert(pending, seq)];
    count = count < UNLOGGED_MAX ? count : UNLOGGED_MAX;
    *entry = (struct rb_js_pending_entry){ .seq = seq,
                                           .consumer_seq = consumer_seq,
                                           .time_ns = time_ns,
                                           .count = count,
                                           .unlogged = count & UNLOGGED_MAX };
    pending->live++;
    pending->again += count > 1;
    return entry;
}

void rb_js_pending_log(struct rb_js_pending *pending, struct rb_js_pending_entry *entry,
                       uint32_t count, uint64_t time_ns)
{
    pending->logged += rb_js_pending_logged(entry) == 0;
    entry->logged_ns = time_ns;
    if (count > entry->count) {
        pending->again += entry->count == 1;
        entry->count = count;
    }
    entry->unlogged = (entry->count - count) & UNLOGGED_MAX;
}

const struct rb_js_pending_entry *rb_js_pending_first_logged(const struct rb_js_pending *pending)
{
    return pending->logged == 0 ? NULL : &pending->entries[pending->begin];
}

void rb_js_pending_follow(struct rb_js_pending *pending)
{
    uint32_t kept = pending->begin;
    pending->again = pending->acking = pending->heap.len = 0;
    pending->queue_head = pending->queue_len = 0;
    for (uint32_t at = pending->begin; at < pending->end; at++) {
        if ((pending->entries[at].flags & RB_JS_PENDING_GONE) != 0 ||
            rb_js_pending_logged(&pending->entries[at]) == 0) {
            continue;
        }
        struct rb_js_pending_entry *entry = &pending->entries[kept++];
        *entry = pending->entries[at];
        entry->count = rb_js_pending_logged(entry);
        entry->time_ns = entry->logged_ns;
        entry->unlogged = 0;
        entry->flags &= RB_JS_PENDING_DEAD;
        pending->again += entry->count > 1;
    }
    pending->end = pending->walked = kept;
    pending->live = pending->logged;
    if (pending->live == 0) {
        reset(pending);
    }
}

void rb_js_pending_drop(struct rb_js_pending *pending, struct rb_js_pending_entry *entry)
{
    rb_assert((entry->flags & RB_JS_PENDING_GONE) == 0);
    pending->live--;
    pending->logged -= rb_js_pending_logged(entry) > 0;
    pending->again -= entry->count > 1;
    pending->acking -= (entry->flags & RB_JS_PENDING_ACKING) != 0;
    entry->flags |= RB_JS_PENDING_GONE;
    while (pending->begin < pending->end &&
           (pending->entries[pending->begin].flags & RB_JS_PENDING_GONE) != 0) {
        pending->begin++;
    }
    if (pending->live == 0) {
        reset(pending);
        if (pending->cap > CAP_KEPT) {
            free_entries(pending);
        }
    } else if (pending->walked < pending->begin) {
        pending->walked = pending->begin;
    }
}

struct rb_js_pending_entry *rb_js_pending_first(const struct rb_js_pending *pending)
{
    return pending->live == 0 ? NULL : &pending->entries[pending->begin];
}

struct rb_js_pending_entry *rb_js_pending_from(const struct rb_js_pending *pending, uint64_t seq)
{
    uint32_t at = lower_bound(pending, seq);
    while (at < pending->end && (pending->entries[at].flags & RB_JS_PENDING_GONE) != 0) {
        at++;
    }
    return at < pending->end ? &pending->entries[at] : NULL;
}

struct rb_js_pending_entry *rb_js_pending_after(const struct rb_js_pending *pending,
                                                const struct rb_js_pending_entry *entry)
{
    uint32_t at = (uint32_t)(entry - pending->entries) + 1;
    while (at < pending->end && (pending->entries[at].flags & RB_JS_PENDING_GONE) != 0) {
        at++;
    }
    return at < pending->end ? &pending->entries[at] : NULL;
}

uint64_t rb_js_pending_wait_ns(const struct rb_js_consumer_config *config, uint32_t count)
{
    if (config->backoff.count == 0 || count == 0) {
        return (uint64_t)config->ack_wait;
    }
    uint32_t at = count <= config->backoff.count ? count - 1 : config->backoff.count - 1;
    return (uint64_t)config->backoff.items[at];
}

static uint64_t due_of(const struct rb_js_pending_entry *entry,
                       const struct rb_js_consumer_config *config)
{
    return entry->time_ns + rb_js_pending_wait_ns(config, entry->count);
}

static void heap_push(struct rb_js_pending *pending, struct rb_js_due due)
{
    pending->heap_short |= !rb_js_heap_push(&pending->heap, pending->budget, due, CAP_MIN);
}

static void remake_heap(struct rb_js_pending *pending, const struct rb_js_consumer_config *config)
{
    pending->heap.len = 0;
    pending->heap_short = false;
    for (uint32_t i = pending->begin; i < pending->end; i++) {
        const struct rb_js_pending_entry *entry = &pending->entries[i];
        if ((entry->flags & (RB_JS_PENDING_GONE | RB_JS_PENDING_QUEUED | RB_JS_PENDING_ODD)) ==
            RB_JS_PENDING_ODD) {
            heap_push(pending, (struct rb_js_due){ due_of(entry, config), entry->seq });
        }
    }
}

void rb_js_pending_redelivered(struct rb_js_pending *pending, struct rb_js_pending_entry *entry,
                               uint32_t count)
{
    pending->again += (count > 1) - (entry->count > 1);
    entry->unlogged = (entry->unlogged + count - entry->count) & UNLOGGED_MAX;
    entry->count = count;
    entry->flags = (uint8_t)(entry->flags & ~RB_JS_PENDING_DELAYED);
}

void rb_js_pending_touch(struct rb_js_pending *pending, struct rb_js_pending_entry *entry,
                         const struct rb_js_consumer_config *config, uint64_t time_ns)
{
    entry->time_ns = time_ns;
    entry->flags = (uint8_t)((entry->flags & ~RB_JS_PENDING_QUEUED) | RB_JS_PENDING_ODD);
    if (pending->heap.len > 64 && pending->heap.len / 4 > pending->live) {
        /* mostly stale elements, since clients prolonged acks repeatedly */
        remake_heap(pending, config);
        return;
    }
    heap_push(pending, (struct rb_js_due){ due_of(entry, config), entry->seq });
}

static struct rb_js_pending_entry *overdue_walk(struct rb_js_pending *pending,
                                                const struct rb_js_consumer_config *config,
                                                uint64_t wall_ns, uint64_t *ret_due_ns)
{
    for (; pending->walked < pending->end; pending->walked++) {
        struct rb_js_pending_entry *entry = &pending->entries[pending->walked];
        if ((entry->flags & (RB_JS_PENDING_GONE | RB_JS_PENDING_QUEUED | RB_JS_PENDING_ODD)) != 0) {
            continue;
        }
        uint64_t due_ns = due_of(entry, config);
        if (due_ns > wall_ns) {
            *ret_due_ns = due_ns;
            return NULL;
        }
        pending->walked++;
        return entry;
    }
    return NULL;
}

static struct rb_js_pending_entry *overdue_heap(struct rb_js_pending *pending,
                                                const struct rb_js_consumer_config *config,
                                                uint64_t wall_ns, uint64_t *ret_due_ns)
{
    if (pending->heap_short) {
        remake_heap(pending, config);
    }
    while (pending->heap.len > 0) {
        struct rb_js_due top = pending->heap.items[0];
        struct rb_js_pending_entry *entry = rb_js_pending_find(pending, top.seq);
        bool stale = entry == NULL || (entry->flags & RB_JS_PENDING_QUEUED) != 0 ||
                     (entry->flags & RB_JS_PENDING_ODD) == 0 || due_of(entry, config) != top.due_ns;
        if (!stale && top.due_ns > wall_ns) {
            *ret_due_ns = top.due_ns < *ret_due_ns ? top.due_ns : *ret_due_ns;
            return NULL;
        }
        rb_js_heap_remove(&pending->heap, 0);
        if (!stale) {
            return entry;
        }
    }
    return NULL;
}

struct rb_js_pending_entry *rb_js_pending_overdue(struct rb_js_pending *pending,
                                                  const struct rb_js_consumer_config *config,
                                                  uint64_t wall_ns, uint64_t *ret_due_ns)
{
    *ret_due_ns = UINT64_MAX;
    struct rb_js_pending_entry *entry = overdue_walk(pending, config, wall_ns, ret_due_ns);
    if (entry == NULL) {
        entry = overdue_heap(pending, config, wall_ns, ret_due_ns);
    }
    if (entry != NULL) {
        entry->flags |= RB_JS_PENDING_QUEUED;
    }
    return entry;
}

void rb_js_pending_reorder(struct rb_js_pending *pending)
{
    for (uint32_t i = pending->begin; i < pending->end; i++) {
        struct rb_js_pending_entry *entry = &pending->entries[i];
        if ((entry->flags & (RB_JS_PENDING_GONE | RB_JS_PENDING_QUEUED)) == 0) {
            entry->flags |= RB_JS_PENDING_ODD;
        }
    }
    pending->walked = pending->end;
    pending->heap_short = true;
}

bool rb_js_pending_queue(struct rb_js_pending *pending, uint64_t seq)
{
    if (pending->queue_len == pending->queue_cap) {
        uint32_t cap = pending->queue_cap == 0 ? CAP_MIN : pending->queue_cap * 2;
        uint64_t *grown = rb_alloc(pending->budget, cap * sizeof(*grown));
        if (grown == NULL) {
            return false;
        }
        for (uint32_t i = 0; i < pending->queue_len; i++) {
            grown[i] = pending->queue[(pending->queue_head + i) & (pending->queue_cap - 1)];
        }
        rb_free(pending->budget, pending->queue, pending->queue_cap * sizeof(*grown));
        pending->queue = grown;
        pending->queue_cap = cap;
        pending->queue_head = 0;
    }
    pending->queue[(pending->queue_head + pending->queue_len++) & (pending->queue_cap - 1)] = seq;
    return true;
}

static int compare_seqs(const void *a, const void *b)
{
    uint64_t left = *(const uint64_t *)a, right = *(const uint64_t *)b;
    return (left > right) - (left < right);
}

void rb_js_pending_queue_sort(struct rb_js_pending *pending, uint32_t count)
{
    if (count < 2) {
        return;
    }
    rb_assert(count <= pending->queue_len);
    uint32_t first = pending->queue_head + pending->queue_len - count,
             mask = pending->queue_cap - 1;
    bool sorted = true;
    for (uint32_t i = 1; i < count && sorted; i++) {
        sorted = pending->queue[(first + i - 1) & mask] <= pending->queue[(first + i) & mask];
    }
    if (sorted) {
        return;
    }
    if ((first & mask) + count > pending->queue_cap) { /* around the end: turn it to the front */
        uint64_t *turned = rb_alloc(pending->budget, pending->queue_cap * sizeof(*turned));
        if (turned == NULL) {
            return; /* out of order is not wrong, only unusual */
        }
        for (uint32_t i = 0; i < pending->queue_len; i++) {
            turned[i] = pending->queue[(pending->queue_head + i) & mask];
        }
        rb_free(pending->budget, pending->queue, pending->queue_cap * sizeof(*turned));
        pending->queue = turned;
        pending->queue_head = 0;
        first = pending->queue_len - count;
    }
    qsort(&pending->queue[first & mask], count, sizeof(uint64_t), compare_seqs);
}

struct rb_js_pending_entry *rb_js_pending_queue_peek(struct rb_js_pending *pending)
{
    while (pending->queue_len > 0) {
        uint64_t seq = pending->queue[pending->queue_head];
        struct rb_js_pending_entry *entry = rb_js_pending_find(pending, seq);
        if (entry != NULL && (entry->flags & RB_JS_PENDING_QUEUED) != 0 &&
            (entry->flags & (RB_JS_PENDING_ACKING | RB_JS_PENDING_DEAD)) == 0) {
            return entry;
        }
        rb_js_pending_queue_pop(pending);
    }
    return NULL;
}

void rb_js_pending_queue_pop(struct rb_js_pending *pending)
{
    rb_assert(pending->queue_len > 0);
    pending->queue_head = (pending->queue_head + 1) & (pending->queue_cap - 1);
    pending->queue_len--;
}
