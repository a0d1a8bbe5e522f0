/* lead_fence.c - see lead_fence.h. */
#include "core/conn/lead_fence.h"

/* Of a group, or of one of its subjects. */
struct fence_entry {
    uint64_t hash;
    uint32_t subject_count, ping; /* of a group */
};

static struct fence_entry *find_fence_entry(const struct rb_lead_fence *fence, uint64_t hash)
{
    return fence->entries.count == 0
               ? NULL
               : rb_map_find(&fence->entries, hash, rb_slice_of(&hash, sizeof(hash)));
}

/* NULL: memory was refused. */
static struct fence_entry *add_fence_entry(struct rb_lead_fence *fence, uint64_t hash)
{
    struct fence_entry *const entry = rb_alloc(fence->entries.budget, sizeof(*entry));
    if (entry == NULL) {
        return NULL;
    }
    entry->hash = hash;
    if (rb_map_insert(&fence->entries, hash, entry) != RB_OK) {
        rb_free(fence->entries.budget, entry, sizeof(*entry));
        return NULL;
    }
    return entry;
}

static void drop_fence_entry(struct rb_lead_fence *fence, struct fence_entry *entry)
{
    (void)rb_map_remove(&fence->entries, entry->hash, entry);
    rb_free(fence->entries.budget, entry, sizeof(*entry));
}

static uint64_t hash_of_lead_subject(struct rb_lead_interest interest)
{
    return rb_map_hash_number(interest.subject_hash + rb_slice_hash(interest.queue));
}

bool rb_lead_fence_add(struct rb_lead_fence *fence, struct rb_budget *budget,
                       struct rb_lead_interest interest, bool is_new)
{
    if (!rb_map_is_ready(&fence->entries)) {
        rb_map_init(&fence->entries, budget, 0, RB_MAP_HASH(struct fence_entry, hash));
    }
    if (find_fence_entry(fence, hash_of_lead_subject(interest)) != NULL) {
        return true;
    }
    struct fence_entry *group = find_fence_entry(fence, rb_slice_hash(interest.queue));
    if (group == NULL) {
        group = add_fence_entry(fence, rb_slice_hash(interest.queue));
        if (group != NULL && is_new) {
            fence->mark->ping(fence->mark);
            group->ping = fence->mark->pings;
        }
    }
    if (group == NULL || add_fence_entry(fence, hash_of_lead_subject(interest)) == NULL) {
        return false;
    }
    group->subject_count++;
    return true;
}

void rb_lead_fence_remove(struct rb_lead_fence *fence, struct rb_lead_interest interest)
{
    struct fence_entry *const subject = find_fence_entry(fence, hash_of_lead_subject(interest));
    struct fence_entry *const group = find_fence_entry(fence, rb_slice_hash(interest.queue));
    if (subject == NULL || group == NULL) {
        return;
    }
    drop_fence_entry(fence, subject);
    if (--group->subject_count == 0) {
        drop_fence_entry(fence, group);
    }
}

bool rb_lead_fence_is_past(const struct rb_lead_fence *fence, struct rb_slice queue)
{
    const struct fence_entry *const group = find_fence_entry(fence, rb_slice_hash(queue));
    return group != NULL && group->ping <= fence->mark->pongs;
}

void rb_lead_fence_deinit(struct rb_lead_fence *fence)
{
    struct fence_entry *entry;
    for (uint32_t at = 0; (entry = rb_map_next(&fence->entries, &at)) != NULL;) {
        rb_free(fence->entries.budget, entry, sizeof(*entry));
    }
    rb_map_deinit(&fence->entries);
}
