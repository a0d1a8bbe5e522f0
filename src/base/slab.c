/* slab.c - see slab.h.
 *
 *   INDEX the slabs --> COUNT free objects --> RETURN those of slabs that stay --> FREE the other slabs
 *
 * A slab is in the bucket of its address divided by slab_bytes_max, so an object's slab is in one of
 * two buckets. No result and no number of steps depends on an address.
 */
#include "base/slab.h"

#include <stdlib.h>

#define FREE_STEPS 4u

enum sweep_stage { SWEEP_INDEX, SWEEP_COUNT, SWEEP_RETURN, SWEEP_FREE, SWEEP_DONE };

struct slab_entry {
    struct slab_entry *next, *next_of_bucket;
    struct rb_slab *slab;
    size_t used_bytes;
};

struct rb_slab_sweep {
    struct rb_slab_owner owner;
    enum sweep_stage stage;
    struct rb_arena *arena;
    struct rb_slab *slabs; /* without an entry yet */
    struct slab_entry *entries;
    size_t list_index;
    void *uncounted[RB_SLAB_LISTS_MAX], *counted[RB_SLAB_LISTS_MAX];
    struct slab_entry *buckets[]; /* slab_count + 1 */
};

struct rb_slab_sweep *rb_slab_sweep_begin(const struct rb_slab_owner *owner)
{
    rb_assert(owner->list_count <= RB_SLAB_LISTS_MAX);
    struct rb_slab_sweep *const sweep =
        calloc(1, sizeof(*sweep) + (owner->slab_count + 1) * sizeof(struct slab_entry *));
    if (sweep == NULL || rb_arena_create(512 * sizeof(struct slab_entry), &sweep->arena) != RB_OK) {
        free(sweep);
        return NULL;
    }
    sweep->owner = *owner;
    sweep->slabs = *owner->slabs;
    *owner->slabs = NULL;
    for (size_t i = 0; i < owner->list_count; i++) {
        sweep->uncounted[i] = owner->free[i];
        owner->free[i] = NULL;
    }
    return sweep;
}

static struct slab_entry **slab_bucket(struct rb_slab_sweep *sweep, uintptr_t address)
{
    return &sweep->buckets[address / sweep->owner.slab_bytes_max % (sweep->owner.slab_count + 1)];
}

/* NULL: the owner has that slab. */
static struct slab_entry *find_slab(struct rb_slab_sweep *sweep, uintptr_t object)
{
    for (size_t back = 0; back < 2; back++) {
        for (struct slab_entry *entry =
                 *slab_bucket(sweep, object - back * sweep->owner.slab_bytes_max);
             entry != NULL; entry = entry->next_of_bucket) {
            if (object - (uintptr_t)entry->slab < entry->slab->bytes) {
                return entry;
            }
        }
    }
    return NULL;
}

static void return_slab(const struct rb_slab_sweep *sweep, struct rb_slab *slab)
{
    slab->next = *sweep->owner.slabs;
    *sweep->owner.slabs = slab;
}

static void index_slab(struct rb_slab_sweep *sweep)
{
    struct rb_slab *const slab = sweep->slabs;
    struct slab_entry **const bucket = slab_bucket(sweep, (uintptr_t)slab);
    struct slab_entry *const entry = rb_arena_take(sweep->arena, sizeof(*entry));
    sweep->slabs = slab->next;
    if (entry == NULL) {
        return_slab(sweep, slab);
        return;
    }
    *entry = (struct slab_entry){ .next = sweep->entries,
                                  .next_of_bucket = *bucket,
                                  .slab = slab,
                                  .used_bytes = slab->bytes - sizeof(*slab) };
    *bucket = sweep->entries = entry;
}

/* Counts or returns the next object. False: the list has ended. */
static bool sweep_object(struct rb_slab_sweep *sweep)
{
    const bool counts = sweep->stage == SWEEP_COUNT;
    const size_t index = sweep->list_index;
    void **const from = counts ? &sweep->uncounted[index] : &sweep->counted[index];
    void **const to = counts ? &sweep->counted[index] : &sweep->owner.free[index];
    void *const object = *from;
    if (object == NULL) {
        return false;
    }
    struct slab_entry *const entry = find_slab(sweep, (uintptr_t)object);
    rb_mem_unpoison(object, sizeof(void *));
    *from = *(void **)object;
    if (entry == NULL || entry->used_bytes > 0) {
        *(void **)object = *to;
        *to = object;
    }
    rb_mem_poison(object, sizeof(void *));
    if (entry != NULL && counts) {
        entry->used_bytes -= (index + 1) * sweep->owner.step_bytes;
    }
    return true;
}

static size_t free_if_unused(struct rb_slab_sweep *sweep)
{
    const struct slab_entry *const entry = sweep->entries;
    const size_t bytes = entry->slab->bytes;
    sweep->entries = entry->next;
    if (entry->used_bytes > 0) {
        return_slab(sweep, entry->slab);
        return 0;
    }
    rb_mem_unpoison(entry->slab, bytes);
    rb_free(sweep->owner.budget, entry->slab, bytes);
    return bytes;
}

size_t rb_slab_sweep_some(struct rb_slab_sweep **sweep, uint32_t steps)
{
    struct rb_slab_sweep *const self = *sweep;
    size_t freed = 0;
    for (uint64_t taken = 0; *sweep != NULL && taken < steps; taken++) {
        if (self->stage == SWEEP_INDEX && self->slabs != NULL) {
            index_slab(self);
        } else if ((self->stage == SWEEP_COUNT || self->stage == SWEEP_RETURN) &&
                   self->list_index < self->owner.list_count) {
            const bool more = sweep_object(self);
            self->list_index += !more;
        } else if (self->stage == SWEEP_FREE && self->entries != NULL) {
            freed += free_if_unused(self);
            taken += FREE_STEPS;
        } else if (self->stage != SWEEP_DONE) {
            self->stage++;
            self->list_index = 0;
        } else {
            rb_slab_sweep_cancel(sweep);
        }
    }
    return freed;
}

void rb_slab_sweep_cancel(struct rb_slab_sweep **sweep)
{
    struct rb_slab_sweep *const self = *sweep;
    if (self == NULL) {
        return;
    }
    while (self->slabs != NULL) {
        index_slab(self);
    }
    for (const struct slab_entry *entry = self->entries; entry != NULL; entry = entry->next) {
        return_slab(self, entry->slab);
    }
    rb_arena_destroy(self->arena);
    free(self);
    *sweep = NULL;
}
