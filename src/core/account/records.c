/* records.c - see records.h. */
#include "core/account/records.h"

#include "core/account/bindings.h"
#include "ringbus/check.h"

#define GENERATIONS 32768u /* keeps ids away from RB_ACCOUNT_NONE */

/* NULL: the slot was never used. */
static struct rb_account_record *record_at(struct rb_account_table *table, uint32_t slot)
{
    struct rb_account_record *block = atomic_load(&table->blocks[slot / RB_ACCOUNT_BLOCK]);
    return block == NULL ? NULL : &block[slot % RB_ACCOUNT_BLOCK];
}

struct rb_account_record *rb_account_table_at(struct rb_account_table *table, uint32_t slot)
{
    return slot < table->slot_count ? record_at(table, slot) : NULL;
}

void rb_account_table_init(struct rb_account_table *table)
{
    *table = (struct rb_account_table){ .lock = PTHREAD_MUTEX_INITIALIZER };
    rb_map_init(&table->names, &table->budget, 0, RB_MAP_SLICE(struct rb_account_record, name));
    rb_token_bucket_table_init(&table->buckets);
    rb_throttled_users_init(&table->throttled_users);
}

void rb_account_table_deinit(struct rb_account_table *table)
{
    for (uint32_t slot = 0; slot < table->slot_count; slot++) {
        rb_slice_free(&table->budget, &record_at(table, slot)->name);
        rb_interest_deinit(&record_at(table, slot)->interest);
    }
    for (uint32_t i = 0; i < RB_ACCOUNTS_MAX / RB_ACCOUNT_BLOCK; i++) {
        rb_free(&table->budget, atomic_load(&table->blocks[i]),
                RB_ACCOUNT_BLOCK * sizeof(struct rb_account_record));
    }
    rb_map_deinit(&table->names);
    rb_token_bucket_table_deinit(&table->buckets);
    rb_throttled_users_deinit(&table->throttled_users);
    rb_bindings_release(table->bindings);
    (void)pthread_mutex_destroy(&table->lock);
}

/* Takes a record without a count from its name, and gives it the next id of its slot and one count. */
static struct rb_account_record *reuse_slot(struct rb_account_table *table)
{
    if (!atomic_exchange(&table->has_free, false)) {
        return NULL;
    }
    for (uint32_t left = table->slot_count; left > 0; left--) {
        table->search_at = (table->search_at + 1) % table->slot_count;
        struct rb_account_record *record = record_at(table, table->search_at);
        uint64_t state = atomic_load(&record->state);
        uint64_t id = ((state >> 32) + RB_ACCOUNTS_MAX) % ((uint64_t)GENERATIONS * RB_ACCOUNTS_MAX);
        if ((uint32_t)state == 0 &&
            atomic_compare_exchange_strong(&record->state, &state, id << 32 | 1)) {
            (void)rb_map_remove(&table->names, rb_map_hash_of(&table->names, record), record);
            atomic_store(&record->changed, false);
            atomic_store(&table->has_free, true);
            return record;
        }
    }
    return NULL;
}

static struct rb_account_record *add_slot(struct rb_account_table *table)
{
    uint32_t slot = table->slot_count;
    if (record_at(table, slot) == NULL) {
        atomic_store(&table->blocks[slot / RB_ACCOUNT_BLOCK],
                     rb_alloc(&table->budget, RB_ACCOUNT_BLOCK * sizeof(struct rb_account_record)));
    }
    struct rb_account_record *record = record_at(table, slot);
    if (record != NULL) {
        rb_interest_init(&record->interest, slot * 2654435761u >> 16);
        atomic_store(&record->state, (uint64_t)slot << 32 | 1);
        table->slot_count++;
    }
    return record;
}

static enum rb_err add_locked(struct rb_account_table *table, struct rb_slice name,
                              uint32_t slots_max, uint32_t *ret_id)
{
    struct rb_account_record *record = rb_map_find(&table->names, rb_slice_hash(name), name);
    if (record != NULL) {
        *ret_id = (uint32_t)(atomic_fetch_add(&record->state, 1) >> 32);
        return RB_OK;
    }
    record = reuse_slot(table);
    if (record == NULL && table->slot_count >= slots_max) {
        return RB_ERR_FULL;
    }
    record = record != NULL ? record : add_slot(table);
    if (record == NULL) {
        return RB_ERR_MEMORY;
    }
    uint32_t id = (uint32_t)(atomic_load(&record->state) >> 32);
    if (!rb_slice_set(&table->budget, &record->name, name) ||
        rb_map_insert(&table->names, rb_map_hash_of(&table->names, record), record) != RB_OK) {
        rb_account_table_release(table, id);
        return RB_ERR_MEMORY;
    }
    *ret_id = id;
    return RB_OK;
}

enum rb_err rb_account_table_add(struct rb_account_table *table, struct rb_slice name,
                                 uint32_t slots_max, uint32_t *ret_id)
{
    pthread_mutex_lock(&table->lock);
    enum rb_err err = add_locked(table, name, slots_max, ret_id);
    pthread_mutex_unlock(&table->lock);
    return err;
}

struct rb_account_record *rb_account_table_hold(struct rb_account_table *table, uint32_t id)
{
    struct rb_account_record *record = record_at(table, rb_account_slot(id));
    uint64_t state = record == NULL ? 0 : atomic_load(&record->state);
    while (record != NULL && state >> 32 == id) {
        if (atomic_compare_exchange_weak(&record->state, &state, state + 1)) {
            return record;
        }
    }
    return NULL;
}

void rb_account_table_release(struct rb_account_table *table, uint32_t id)
{
    uint64_t state = atomic_fetch_sub(&record_at(table, rb_account_slot(id))->state, 1);
    rb_assert(state >> 32 == id && (uint32_t)state > 0);
    if ((uint32_t)state == 1) {
        atomic_store(&table->has_free, true);
    }
}

enum rb_err rb_account_table_add_all(struct rb_account_table *table, const struct rb_policy *policy)
{
    /* Written here, before any other thread reads it (policy.h, invariant 3). */
    struct rb_policy_account *accounts = (struct rb_policy_account *)(uintptr_t)policy->accounts;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        enum rb_err err =
            rb_account_table_add(table, accounts[i].name, RB_ACCOUNTS_MAX, &accounts[i].id);
        if (err != RB_OK) {
            while (i > 0) {
                rb_account_table_release(table, accounts[--i].id);
            }
            return err;
        }
    }
    return RB_OK;
}

void rb_account_table_release_all(struct rb_account_table *table, const struct rb_policy *policy)
{
    for (uint32_t i = 0; i < policy->account_count; i++) {
        rb_account_table_release(table, policy->accounts[i].id);
    }
}
