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
#include "js/applied/unacked.h"

#include <stdlib.h>
#include <string.h>

#include "js/applied/starts.h"
#include "ringbus/check.h"

#define CAP_MIN 16
#define CAP_KEPT 64            /* entries that an empty table keeps its memory for */
#define UNLOGGED_MAX 0xffffffu /* far more than commands may wait */

void rb_js_unacked_init(struct rb_js_unacked_table *table, struct rb_budget *budget)
{
    *table = (struct rb_js_unacked_table){ .budget = budget };
    rb_js_spent_init(&table->spent, budget);
}

static void count_entries(const struct rb_js_unacked_table *table, uint64_t before, uint64_t cap)
{
    if (table->state_bytes != NULL) {
        *table->state_bytes += (cap - before) * (sizeof(*table->entries) / 2);
    }
}

static void free_entries(struct rb_js_unacked_table *table)
{
    count_entries(table, table->cap, 0);
    rb_free(table->budget, table->entries, table->cap * sizeof(*table->entries));
    rb_free(table->budget, table->heap.items, table->heap.cap * sizeof(*table->heap.items));
    rb_free(table->budget, table->queue, table->queue_cap * sizeof(*table->queue));
    table->entries = NULL;
    table->heap.items = NULL;
    table->queue = NULL;
    table->cap = table->heap.cap = table->queue_cap = 0;
}

static void reset(struct rb_js_unacked_table *table)
{
    table->begin = table->end = table->walked = 0;
    table->live = table->logged = table->again = table->acking = 0;
    table->heap.len = 0;
    table->heap_short = false;
    table->queue_head = table->queue_len = 0;
}

void rb_js_unacked_clear(struct rb_js_unacked_table *table)
{
    reset(table);
    free_entries(table);
    rb_js_spent_clear(&table->spent);
}

/* The first entry at or above `seq`; `end` if there is none. */
static uint32_t lower_bound(const struct rb_js_unacked_table *table, uint64_t seq)
{
    uint32_t low = table->begin, high = table->end;
    while (low < high) {
        uint32_t middle = low + (high - low) / 2;
        if (table->entries[middle].seq < seq) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct rb_js_unacked_entry *rb_js_unacked_find(const struct rb_js_unacked_table *table,
                                               uint64_t seq)
{
    if (table->live == 0 || seq < table->entries[table->begin].seq) {
        return NULL;
    }
    uint64_t ahead = seq - table->entries[table->begin].seq;
    uint32_t at = table->end;
    if (ahead < table->end - table->begin) {
        at = table->begin + (uint32_t)ahead;
    }
    if (at == table->end || table->entries[at].seq != seq) {
        at = lower_bound(table, seq);
    }
    if (at == table->end || table->entries[at].seq != seq ||
        (table->entries[at].flags & RB_JS_UNACKED_GONE) != 0) {
        return NULL;
    }
    return &table->entries[at];
}

/* Moves live entries to the front. */
static void compact(struct rb_js_unacked_table *table)
{
    uint32_t to = 0, walked = 0;
    for (uint32_t from = table->begin; from < table->end; from++) {
        if (from == table->walked) {
            walked = to;
        }
        if ((table->entries[from].flags & RB_JS_UNACKED_GONE) == 0) {
            table->entries[to++] = table->entries[from];
        }
    }
    table->walked = table->walked >= table->end ? to : walked;
    table->begin = 0;
    table->end = to;
}

bool rb_js_unacked_reserve(struct rb_js_unacked_table *table)
{
    if (table->end < table->cap) {
        return true;
    }
    if (table->cap > 0 && table->live <= table->cap / 2) {
        compact(table);
        return true;
    }
    if (table->cap >= UINT32_MAX / 2) {
        return false;
    }
    const uint32_t before = table->cap;
    const bool grown = RB_GROW(table->budget, table->entries, table->cap, CAP_MIN);
    count_entries(table, before, table->cap);
    return grown;
}

/* Makes space for `seq` among the entries; those behind it move up to the first that is GONE. */
static uint32_t insert(struct rb_js_unacked_table *table, uint64_t seq)
{
    struct rb_js_unacked_entry *entries = table->entries;
    uint32_t at = lower_bound(table, seq), to = at;
    if (entries[at].seq != seq && at > 0 &&
        (at == table->begin || (entries[at - 1].flags & RB_JS_UNACKED_GONE) != 0)) {
        table->begin -= at == table->begin;
        return at - 1;
    }
    while (to < table->end && (entries[to].flags & RB_JS_UNACKED_GONE) == 0) {
        to++;
    }
    rb_assert(to == at || entries[at].seq != seq);
    table->end += to == table->end;
    memmove(&entries[at + 1], &entries[at], (to - at) * sizeof(*entries));
    return at;
}

struct rb_js_unacked_entry *rb_js_unacked_add(struct rb_js_unacked_table *table, uint64_t seq,
                                              uint64_t consumer_seq, uint64_t time_ns,
                                              uint32_t count)
{
    rb_assert(table->end < table->cap);
    bool above = table->begin == table->end || table->entries[table->end - 1].seq < seq;
    struct rb_js_unacked_entry *entry = &table->entries[above ? table->end++ : insert(table, seq)];
    count = count < UNLOGGED_MAX ? count : UNLOGGED_MAX;
    *entry = (struct rb_js_unacked_entry){ .seq = seq,
                                           .consumer_seq = consumer_seq,
                                           .time_ns = time_ns,
                                           .count = count,
                                           .unlogged = count & UNLOGGED_MAX };
    table->live++;
    table->again += count > 1;
    return entry;
}

void rb_js_unacked_log(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                       uint32_t count, uint64_t time_ns)
{
    table->logged += rb_js_unacked_logged(entry) == 0;
    entry->logged_ns = time_ns;
    if (count > entry->count) {
        table->again += entry->count == 1;
        entry->count = count;
    }
    entry->unlogged = (entry->count - count) & UNLOGGED_MAX;
}

const struct rb_js_unacked_entry *
rb_js_unacked_first_logged(const struct rb_js_unacked_table *table)
{
    return table->logged == 0 ? NULL : &table->entries[table->begin];
}

void rb_js_unacked_follow(struct rb_js_unacked_table *table)
{
    uint32_t kept = table->begin;
    table->again = table->acking = table->heap.len = 0;
    table->queue_head = table->queue_len = 0;
    for (uint32_t at = table->begin; at < table->end; at++) {
        if ((table->entries[at].flags & RB_JS_UNACKED_GONE) != 0 ||
            rb_js_unacked_logged(&table->entries[at]) == 0) {
            continue;
        }
        struct rb_js_unacked_entry *entry = &table->entries[kept++];
        *entry = table->entries[at];
        entry->count = rb_js_unacked_logged(entry);
        entry->time_ns = entry->logged_ns;
        entry->unlogged = 0;
        entry->flags &= RB_JS_UNACKED_DEAD;
        table->again += entry->count > 1;
    }
    table->end = table->walked = kept;
    table->live = table->logged;
    if (table->live == 0) {
        reset(table);
    }
}

void rb_js_unacked_drop(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry)
{
    rb_assert((entry->flags & RB_JS_UNACKED_GONE) == 0);
    table->live--;
    table->logged -= rb_js_unacked_logged(entry) > 0;
    table->again -= entry->count > 1;
    table->acking -= (entry->flags & RB_JS_UNACKED_ACKING) != 0;
    entry->flags |= RB_JS_UNACKED_GONE;
    while (table->begin < table->end &&
           (table->entries[table->begin].flags & RB_JS_UNACKED_GONE) != 0) {
        table->begin++;
    }
    if (table->live == 0) {
        reset(table);
        if (table->cap > CAP_KEPT) {
            free_entries(table);
        }
    } else if (table->walked < table->begin) {
        table->walked = table->begin;
    }
}

struct rb_js_unacked_entry *rb_js_unacked_first(const struct rb_js_unacked_table *table)
{
    return table->live == 0 ? NULL : &table->entries[table->begin];
}

static struct rb_js_unacked_entry *live_from(const struct rb_js_unacked_table *table, uint32_t at)
{
    while (at < table->end && (table->entries[at].flags & RB_JS_UNACKED_GONE) != 0) {
        at++;
    }
    return at < table->end ? &table->entries[at] : NULL;
}

struct rb_js_unacked_entry *rb_js_unacked_from(const struct rb_js_unacked_table *table,
                                               uint64_t seq)
{
    return live_from(table, lower_bound(table, seq));
}

struct rb_js_unacked_entry *rb_js_unacked_after(const struct rb_js_unacked_table *table,
                                                const struct rb_js_unacked_entry *entry)
{
    return live_from(table, (uint32_t)(entry - table->entries) + 1);
}

uint64_t rb_js_ack_wait_ns(const struct rb_js_consumer_config *config, uint32_t count)
{
    if (config->backoff.count == 0 || count == 0) {
        return (uint64_t)config->ack_wait;
    }
    uint32_t at = count <= config->backoff.count ? count - 1 : config->backoff.count - 1;
    return (uint64_t)config->backoff.items[at];
}

static uint64_t due_of(const struct rb_js_unacked_entry *entry,
                       const struct rb_js_consumer_config *config)
{
    return entry->time_ns + rb_js_ack_wait_ns(config, entry->count);
}

static void heap_push(struct rb_js_unacked_table *table, struct rb_js_due due)
{
    table->heap_short |= !rb_js_heap_push(&table->heap, table->budget, due, CAP_MIN);
}

static void remake_heap(struct rb_js_unacked_table *table,
                        const struct rb_js_consumer_config *config)
{
    table->heap.len = 0;
    table->heap_short = false;
    for (uint32_t i = table->begin; i < table->end; i++) {
        const struct rb_js_unacked_entry *entry = &table->entries[i];
        if ((entry->flags & (RB_JS_UNACKED_GONE | RB_JS_UNACKED_QUEUED | RB_JS_UNACKED_ODD)) ==
            RB_JS_UNACKED_ODD) {
            heap_push(table, (struct rb_js_due){ due_of(entry, config), entry->seq });
        }
    }
}

void rb_js_unacked_redelivered(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                               uint32_t count)
{
    table->again += (count > 1) - (entry->count > 1);
    entry->unlogged = (entry->unlogged + count - entry->count) & UNLOGGED_MAX;
    entry->count = count;
    entry->flags = (uint8_t)(entry->flags & ~RB_JS_UNACKED_DELAYED);
}

void rb_js_unacked_touch(struct rb_js_unacked_table *table, struct rb_js_unacked_entry *entry,
                         const struct rb_js_consumer_config *config, uint64_t time_ns)
{
    entry->time_ns = time_ns;
    entry->flags = (uint8_t)((entry->flags & ~RB_JS_UNACKED_QUEUED) | RB_JS_UNACKED_ODD);
    if (table->heap.len > 64 && table->heap.len / 4 > table->live) {
        /* mostly stale elements, since clients prolonged acks repeatedly */
        remake_heap(table, config);
        return;
    }
    heap_push(table, (struct rb_js_due){ due_of(entry, config), entry->seq });
}

static struct rb_js_unacked_entry *overdue_walk(struct rb_js_unacked_table *table,
                                                const struct rb_js_consumer_config *config,
                                                uint64_t wall_ns, uint64_t *ret_due_ns)
{
    for (; table->walked < table->end; table->walked++) {
        struct rb_js_unacked_entry *entry = &table->entries[table->walked];
        if ((entry->flags & (RB_JS_UNACKED_GONE | RB_JS_UNACKED_QUEUED | RB_JS_UNACKED_ODD)) != 0) {
            continue;
        }
        uint64_t due_ns = due_of(entry, config);
        if (due_ns > wall_ns) {
            *ret_due_ns = due_ns;
            return NULL;
        }
        table->walked++;
        return entry;
    }
    return NULL;
}

static struct rb_js_unacked_entry *overdue_heap(struct rb_js_unacked_table *table,
                                                const struct rb_js_consumer_config *config,
                                                uint64_t wall_ns, uint64_t *ret_due_ns)
{
    if (table->heap_short) {
        remake_heap(table, config);
    }
    while (table->heap.len > 0) {
        struct rb_js_due top = table->heap.items[0];
        struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, top.seq);
        bool stale = entry == NULL || (entry->flags & RB_JS_UNACKED_QUEUED) != 0 ||
                     (entry->flags & RB_JS_UNACKED_ODD) == 0 || due_of(entry, config) != top.due_ns;
        if (!stale && top.due_ns > wall_ns) {
            *ret_due_ns = top.due_ns < *ret_due_ns ? top.due_ns : *ret_due_ns;
            return NULL;
        }
        rb_js_heap_remove(&table->heap, 0);
        if (!stale) {
            return entry;
        }
    }
    return NULL;
}

struct rb_js_unacked_entry *rb_js_unacked_overdue(struct rb_js_unacked_table *table,
                                                  const struct rb_js_consumer_config *config,
                                                  uint64_t wall_ns, uint64_t *ret_due_ns)
{
    *ret_due_ns = UINT64_MAX;
    struct rb_js_unacked_entry *entry = overdue_walk(table, config, wall_ns, ret_due_ns);
    if (entry == NULL) {
        entry = overdue_heap(table, config, wall_ns, ret_due_ns);
    }
    if (entry != NULL) {
        entry->flags |= RB_JS_UNACKED_QUEUED;
    }
    return entry;
}

void rb_js_unacked_reorder(struct rb_js_unacked_table *table)
{
    for (uint32_t i = table->begin; i < table->end; i++) {
        struct rb_js_unacked_entry *entry = &table->entries[i];
        if ((entry->flags & (RB_JS_UNACKED_GONE | RB_JS_UNACKED_QUEUED)) == 0) {
            entry->flags |= RB_JS_UNACKED_ODD;
        }
    }
    table->walked = table->end;
    table->heap_short = true;
}

/* Moves the queue to the front of a new ring. False: memory refused. */
static bool move_queue(struct rb_js_unacked_table *table, uint32_t cap)
{
    uint64_t *ring = rb_alloc(table->budget, cap * sizeof(*ring));
    if (ring == NULL) {
        return false;
    }
    for (uint32_t i = 0; i < table->queue_len; i++) {
        ring[i] = table->queue[(table->queue_head + i) & (table->queue_cap - 1)];
    }
    rb_free(table->budget, table->queue, table->queue_cap * sizeof(*ring));
    table->queue = ring;
    table->queue_cap = cap;
    table->queue_head = 0;
    return true;
}

bool rb_js_unacked_queue(struct rb_js_unacked_table *table, uint64_t seq)
{
    if (table->queue_len == table->queue_cap &&
        !move_queue(table, table->queue_cap == 0 ? CAP_MIN : table->queue_cap * 2)) {
        return false;
    }
    table->queue[(table->queue_head + table->queue_len++) & (table->queue_cap - 1)] = seq;
    return true;
}

void rb_js_unacked_queue_sort(struct rb_js_unacked_table *table, uint32_t count)
{
    if (count < 2) {
        return;
    }
    rb_assert(count <= table->queue_len);
    uint32_t first = table->queue_head + table->queue_len - count, mask = table->queue_cap - 1;
    bool sorted = true;
    for (uint32_t i = 1; i < count && sorted; i++) {
        sorted = table->queue[(first + i - 1) & mask] <= table->queue[(first + i) & mask];
    }
    if (sorted) {
        return;
    }
    if ((first & mask) + count > table->queue_cap) { /* around the end: turn it to the front */
        if (!move_queue(table, table->queue_cap)) {
            return; /* out of order is not wrong, only unusual */
        }
        first = table->queue_len - count;
    }
    qsort(&table->queue[first & mask], count, sizeof(uint64_t), rb_js_compare_seqs);
}

struct rb_js_unacked_entry *rb_js_unacked_queue_peek(struct rb_js_unacked_table *table)
{
    while (table->queue_len > 0) {
        uint64_t seq = table->queue[table->queue_head];
        struct rb_js_unacked_entry *entry = rb_js_unacked_find(table, seq);
        if (entry != NULL && (entry->flags & RB_JS_UNACKED_QUEUED) != 0 &&
            (entry->flags & (RB_JS_UNACKED_ACKING | RB_JS_UNACKED_DEAD)) == 0) {
            return entry;
        }
        rb_js_unacked_queue_pop(table);
    }
    return NULL;
}

void rb_js_unacked_queue_pop(struct rb_js_unacked_table *table)
{
    rb_assert(table->queue_len > 0);
    table->queue_head = (table->queue_head + 1) & (table->queue_cap - 1);
    table->queue_len--;
}
