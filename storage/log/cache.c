/* cache.c - keeps ranges of the log's files in memory for groups whose entries lie among those of others.
 * After a restart all such groups read the same ranges, one group after the other.
 *
 * 1. A range has only released bytes, which never change under its file's serial.
 * 2. It reaches WAL_SHARED_BYTES into the next one, so a short record is whole in the range where it begins.
 * 3. A full cache replaces only ranges that have served their readers. Groups read in cycles, in which the
 *    least recently used range is the next one needed.
 * 4. The cache judges nothing: read.c reads a record by itself if its range fails to give it.
 */
#include "base/duration.h"
#include "base/number.h"
#include "ringbus/budget.h"
#include "storage/log/wal_inside.h"

#define RANGE_STEP_BYTES (256u << 10)
#define RANGE_BYTES (RANGE_STEP_BYTES + WAL_SHARED_BYTES)
#define RANGES_MAX 2048u
#define RANGES_AT_ONCE 32u /* that one call looks at, or frees */
#define RANGE_IDLE_NS (10 * RB_SECOND_NS)
#define CACHE_PARTS 4u /* of the shard's memory */

struct wal_range {
    struct rb_list link; /* in w->ranges, longest unused first */
    uint64_t position, used_ns;
    uint64_t served_bytes;
    uint32_t len; /* 0: it is being read, or that has failed */
    uint16_t slot;
    uint8_t *bytes;
    bool loads;
    struct rb_wal_read *waiting;
    struct rb_disk_op op;
};

void rb_wal_cache_init(struct wal *w)
{
    rb_list_init(&w->ranges);
    rb_map_init(&w->range_map, w->options.budget, 4 * RANGES_MAX,
                RB_MAP_BYTES(struct wal_range, position));
}

static uint64_t range_position(const struct wal *w, wal_place place)
{
    return wal_position_of(w, place) / RANGE_STEP_BYTES * RANGE_STEP_BYTES;
}

static struct wal_range *find_range(const struct wal *w, wal_place place)
{
    const uint64_t position = range_position(w, place);
    return rb_map_find(&w->range_map, rb_map_hash_number(position),
                       rb_slice_of(&position, sizeof(position)));
}

static void use_range(struct wal *w, struct wal_range *range)
{
    rb_list_remove(&range->link);
    rb_list_append(&w->ranges, &range->link);
    range->used_ns = w->range_now_ns;
}

static void free_range(struct wal *w, struct wal_range *range)
{
    (void)rb_map_remove(&w->range_map, rb_map_hash_of(&w->range_map, range), range);
    rb_list_remove(&range->link);
    rb_disk_free(w->options.disk, range->bytes, RANGE_BYTES);
    rb_budget_give(w->options.budget, RANGE_BYTES);
    rb_free(w->options.budget, range, sizeof(*range));
}

void rb_wal_cache_deinit(struct wal *w)
{
    RB_LIST_EACH_SAFE (struct wal_range, range, &w->ranges, link) {
        free_range(w, range);
    }
    rb_map_deinit(&w->range_map);
}

static uint64_t ranges_max(const struct wal *w)
{
    const struct rb_budget *const budget = w->options.budget;
    if (budget == NULL || budget->limit_bytes == 0) {
        return RANGES_MAX;
    }
    const uint64_t own_count = rb_budget_scale(budget) / CACHE_PARTS / RANGE_BYTES;
    const uint64_t free_count = rb_budget_left(budget) / RANGE_BYTES + w->range_map.count;
    return rb_min(RANGES_MAX, rb_min(own_count, free_count / 2));
}

uint64_t rb_wal_cache_bytes_max(const struct wal *w)
{
    return ranges_max(w) * RANGE_STEP_BYTES;
}

static struct wal_range *create_range(struct wal *w)
{
    struct wal_range *const range = rb_alloc(w->options.budget, sizeof(*range));
    if (range == NULL || !rb_budget_take(w->options.budget, RANGE_BYTES)) {
        rb_free(w->options.budget, range, sizeof(*range));
        return NULL;
    }
    rb_list_init(&range->link);
    range->bytes = rb_disk_alloc(w->options.disk, RANGE_BYTES);
    range->op = (struct rb_disk_op){ .owner = w, .tag = TAG_RANGE };
    return range;
}

/* Invariant 3. NULL: the cache is full. */
static struct wal_range *spare_range(struct wal *w, uint64_t passed)
{
    const bool full = w->range_map.count >= ranges_max(w);
    uint32_t looks = RANGES_AT_ONCE;
    RB_LIST_EACH (struct wal_range, range, &w->ranges, link) {
        if (!range->loads && (range->position + RANGE_STEP_BYTES <= passed ||
                              (full && range->served_bytes >= RANGE_STEP_BYTES / 2))) {
            return range;
        }
        if (--looks == 0) {
            break;
        }
    }
    return full ? NULL : create_range(w);
}

/* False: the range is freed. */
static bool load_range(struct wal *w, struct wal_range *range, wal_place place)
{
    struct wal_file *const file = &w->files[wal_place_slot(place)];
    const uint64_t from = wal_place_offset(place) / RANGE_STEP_BYTES * RANGE_STEP_BYTES;
    const uint32_t len = (uint32_t)rb_min(RANGE_BYTES, rb_wal_readable_end(w, place) - from);
    (void)rb_map_remove(&w->range_map, rb_map_hash_of(&w->range_map, range), range);
    range->position = range_position(w, place);
    if (range->bytes == NULL ||
        rb_map_insert(&w->range_map, rb_map_hash_of(&w->range_map, range), range) != RB_OK ||
        rb_disk_read(w->options.disk, &range->op, file->file, from, range->bytes, len) != RB_OK) {
        free_range(w, range);
        return false;
    }
    range->slot = wal_place_slot(place);
    range->served_bytes = range->len = 0;
    range->loads = true;
    use_range(w, range);
    file->read_count++;
    w->read_count++;
    w->stats.read_bytes += len;
    return true;
}

static bool range_has(const struct wal_range *range, wal_place place)
{
    return wal_place_offset(place) % RANGE_STEP_BYTES + wal_place_bytes(place) <= range->len;
}

bool rb_wal_cache_await(struct wal *w, struct rb_wal_read *read, wal_place place)
{
    struct wal_range *range = find_range(w, place);
    if (range == NULL || !range->loads) {
        if (range != NULL && (range->len == 0 || range_has(range, place))) {
            return false; /* invariant 4 */
        }
        range = range != NULL ? range : spare_range(w, read->passed);
        if (range == NULL || !load_range(w, range, place)) {
            return false;
        }
    }
    read->next = range->waiting;
    range->waiting = read;
    return true;
}

struct rb_wal_read *rb_wal_cache_complete(struct wal *w, struct rb_disk_op *op)
{
    struct wal_range *const range = RB_CONTAINER(op, struct wal_range, op);
    struct rb_wal_read *const waiting = range->waiting;
    w->files[range->slot].read_count--;
    w->read_count--;
    range->len = op->err == RB_OK ? (uint32_t)op->size : 0;
    range->loads = false;
    range->waiting = NULL;
    return waiting;
}

const uint8_t *rb_wal_cache_find(struct wal *w, wal_place place)
{
    struct wal_range *const range = find_range(w, place);
    if (range == NULL || !range_has(range, place)) {
        return NULL;
    }
    range->served_bytes += wal_place_bytes(place);
    use_range(w, range);
    return range->bytes + wal_place_offset(place) % RANGE_STEP_BYTES;
}

uint64_t rb_wal_cache_due(const struct wal *w)
{
    if (rb_list_empty(&w->ranges)) {
        return UINT64_MAX;
    }
    const struct wal_range *const oldest = RB_CONTAINER(w->ranges.next, struct wal_range, link);
    const bool crowds = w->range_map.count > ranges_max(w);
    return oldest->loads ? UINT64_MAX : crowds ? w->range_now_ns : oldest->used_ns + RANGE_IDLE_NS;
}

void rb_wal_cache_step(struct wal *w, uint64_t now_ns)
{
    w->range_now_ns = now_ns;
    for (uint32_t i = 0; i < RANGES_AT_ONCE && rb_wal_cache_due(w) <= now_ns; i++) {
        free_range(w, RB_CONTAINER(rb_list_pop(&w->ranges), struct wal_range, link));
    }
}
