/* token_buckets.c - see token_buckets.h. */
#include "core/token_buckets.h"

#include "base/number.h"
#include "ringbus/check.h"

#define FULL_NS_MAX (UINT64_C(1) << 62) /* a sum with any cost stays in range */
#define SWEPT_PER_RELEASE 4u            /* more than the one that a release can add */

/* One bucket */

struct rb_payment rb_token_bucket_pay(struct rb_token_bucket *bucket, uint64_t now_ns,
                                      uint64_t cost_ns, uint64_t turn_ns)
{
    uint64_t full_ns = atomic_load(&bucket->full_ns);
    for (;;) {
        const uint64_t start_ns = rb_max(full_ns, now_ns);
        const uint64_t end_ns = start_ns + rb_min(cost_ns, RB_TOKEN_BUCKET_BURST_NS);
        const bool waits = end_ns > now_ns + RB_TOKEN_BUCKET_BURST_NS;
        const struct rb_payment payment = { .ready_ns =
                                                waits ? end_ns - RB_TOKEN_BUCKET_BURST_NS : now_ns,
                                            .paid_ns = waits ? rb_max(cost_ns, turn_ns) : cost_ns };
        if (atomic_compare_exchange_weak(&bucket->full_ns, &full_ns,
                                         rb_min(start_ns + payment.paid_ns, FULL_NS_MAX))) {
            return payment;
        }
    }
}

bool rb_token_bucket_try_pay(struct rb_token_bucket *bucket, uint64_t now_ns, uint64_t cost_ns)
{
    uint64_t full_ns = atomic_load(&bucket->full_ns);
    while (rb_max(full_ns, now_ns) + cost_ns <= now_ns + RB_TOKEN_BUCKET_BURST_NS) {
        if (atomic_compare_exchange_weak(&bucket->full_ns, &full_ns,
                                         rb_max(full_ns, now_ns) + cost_ns)) {
            return true;
        }
    }
    return false;
}

void rb_token_bucket_refund(struct rb_token_bucket *bucket, uint64_t unused_ns)
{
    uint64_t full_ns = atomic_load(&bucket->full_ns);
    while (unused_ns > 0 && !atomic_compare_exchange_weak(&bucket->full_ns, &full_ns,
                                                          full_ns - rb_min(full_ns, unused_ns))) {
    }
}

void rb_token_bucket_set_rate(struct rb_token_bucket *bucket, uint64_t now_ns, uint64_t rate)
{
    const uint64_t before = atomic_exchange(&bucket->rate, rate);
    if (before == 0 || rate <= before) {
        return;
    }
    const double share = (double)before / (double)rate;
    const uint64_t empty_ns = now_ns + RB_TOKEN_BUCKET_BURST_NS;
    uint64_t full_ns = atomic_load(&bucket->full_ns);
    while (full_ns > empty_ns && !atomic_compare_exchange_weak(
                                     &bucket->full_ns, &full_ns,
                                     empty_ns + (uint64_t)((double)(full_ns - empty_ns) * share))) {
    }
}

/* The table */

static uint64_t hash_of_owner(const struct rb_token_bucket_owner *owner)
{
    return rb_slice_hash(owner->name) ^ rb_mix64((uint64_t)owner->account << 1 | owner->is_user);
}

static uint64_t buckets_hash(const void *item)
{
    return hash_of_owner(&((const struct rb_token_buckets *)item)->owner);
}

/* `key` is an owner. */
static bool buckets_equal(const void *item, struct rb_slice key)
{
    const struct rb_token_bucket_owner *const own = &((const struct rb_token_buckets *)item)->owner;
    const struct rb_token_bucket_owner *const other = (const void *)key.ptr;
    return own->account == other->account && own->is_user == other->is_user &&
           rb_slice_equal(own->name, other->name);
}

void rb_token_bucket_table_init(struct rb_token_bucket_table *table)
{
    *table = (struct rb_token_bucket_table){ .lock = PTHREAD_MUTEX_INITIALIZER };
    rb_map_init(&table->owners, &table->budget, 0, RB_MAP_BY(buckets_equal, buckets_hash));
    rb_list_init(&table->idle);
}

static struct rb_token_buckets *first_idle(const struct rb_token_bucket_table *table)
{
    return RB_CONTAINER(table->idle.next, struct rb_token_buckets, idle_link);
}

static void free_idle(struct rb_token_bucket_table *table, struct rb_token_buckets *buckets)
{
    rb_list_remove(&buckets->idle_link);
    table->idle_count--;
    (void)rb_map_remove(&table->owners, buckets_hash(buckets), buckets);
    rb_free(&table->budget, buckets, sizeof(*buckets) + buckets->owner.name.len);
}

void rb_token_bucket_table_deinit(struct rb_token_bucket_table *table)
{
    rb_assert(table->idle_count == table->owners.count);
    while (table->idle_count > 0) {
        free_idle(table, first_idle(table));
    }
    rb_map_deinit(&table->owners);
    (void)pthread_mutex_destroy(&table->lock);
}

static struct rb_token_buckets *add_buckets(struct rb_token_bucket_table *table,
                                            const struct rb_token_bucket_owner *owner)
{
    const size_t bytes = sizeof(struct rb_token_buckets) + owner->name.len;
    struct rb_token_buckets *const buckets = rb_alloc(&table->budget, bytes);
    if (buckets == NULL) {
        return NULL;
    }
    if (owner->name.len > 0) {
        memcpy(buckets->name, owner->name.ptr, owner->name.len);
    }
    buckets->owner = *owner;
    buckets->owner.name.ptr = buckets->name;
    rb_list_init(&buckets->idle_link);
    if (rb_map_insert(&table->owners, buckets_hash(buckets), buckets) != RB_OK) {
        rb_free(&table->budget, buckets, bytes);
        return NULL;
    }
    return buckets;
}

struct rb_token_buckets *rb_token_buckets_acquire(struct rb_token_bucket_table *table,
                                                  const struct rb_token_bucket_owner *owner)
{
    pthread_mutex_lock(&table->lock);
    struct rb_token_buckets *buckets =
        rb_map_find(&table->owners, hash_of_owner(owner), rb_slice_of(owner, sizeof(*owner)));
    if (buckets == NULL) {
        buckets = add_buckets(table, owner);
    } else if (buckets->hold_count == 0) {
        rb_list_remove(&buckets->idle_link);
        table->idle_count--;
    }
    if (buckets != NULL) {
        buckets->hold_count++;
    }
    pthread_mutex_unlock(&table->lock);
    return buckets;
}

/* Invariant 3. Buckets in debt go to the end of the list, so that they do not keep the others. */
static void sweep_idle(struct rb_token_bucket_table *table, uint64_t now_ns)
{
    for (uint32_t i = 0; i < SWEPT_PER_RELEASE && table->idle_count > 0; i++) {
        struct rb_token_buckets *const buckets = first_idle(table);
        if (table->idle_count > RB_BUCKETS_IDLE_MAX ||
            (buckets->of[RB_RATE_MSGS].full_ns <= now_ns &&
             buckets->of[RB_RATE_BYTES].full_ns <= now_ns)) {
            free_idle(table, buckets);
        } else {
            rb_list_remove(&buckets->idle_link);
            rb_list_append(&table->idle, &buckets->idle_link);
        }
    }
}

void rb_token_buckets_release(struct rb_token_bucket_table *table, struct rb_token_buckets *buckets,
                              uint64_t now_ns)
{
    if (buckets == NULL) {
        return;
    }
    pthread_mutex_lock(&table->lock);
    if (--buckets->hold_count == 0) {
        rb_list_append(&table->idle, &buckets->idle_link);
        table->idle_count++;
        sweep_idle(table, now_ns);
    }
    pthread_mutex_unlock(&table->lock);
}
