/* table.c - see table.h. */
#include "cluster/leaf/table.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>

#include "base/map.h"
#include "cluster/leaf/report.h"
#include "cluster/link/endpoint.h"

#define BARRED_MAX 64

/* The connections of one account to one origin. */
struct seat_group {
    struct rb_leaf_seat *seats; /* at least one */
};

struct remote_status {
    uint64_t key;
    bool connected;
    char why[RB_WHY_MAX];
};

struct rb_leaf_table {
    pthread_mutex_t lock;
    struct rb_map groups, remotes;
    struct rb_list replaced[RB_SHARDS_MAX];
    _Atomic uint64_t shards_with_replaced;
    uint64_t barred[BARRED_MAX]; /* hashes of server ids */
    uint32_t barred_at;
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};

static uint64_t seat_hash(const struct rb_leaf_seat *seat)
{
    return rb_slice_hash(seat->origin) + seat->account;
}

static uint64_t group_hash(const void *item)
{
    return seat_hash(((const struct seat_group *)item)->seats);
}

/* `key` is a seat. */
static bool group_equal(const void *item, struct rb_slice key)
{
    const struct rb_leaf_seat *own = ((const struct seat_group *)item)->seats,
                              *seat = (const void *)key.ptr;
    return own->account == seat->account && rb_slice_equal(own->origin, seat->origin);
}

enum rb_err rb_leaf_table_create(void (*wake)(void *ctx, uint32_t shard), void *ctx,
                                 struct rb_leaf_table **ret_table)
{
    struct rb_leaf_table *table = rb_alloc(NULL, sizeof(*table));
    if (table == NULL) {
        return RB_ERR_MEMORY;
    }
    (void)pthread_mutex_init(&table->lock, NULL);
    rb_map_init(&table->groups, NULL, 0, RB_MAP_BY(group_equal, group_hash));
    rb_map_init(&table->remotes, NULL, 0, RB_MAP_HASH(struct remote_status, key));
    for (uint32_t shard = 0; shard < RB_SHARDS_MAX; shard++) {
        rb_list_init(&table->replaced[shard]);
    }
    table->wake = wake;
    table->ctx = ctx;
    *ret_table = table;
    return RB_OK;
}

void rb_leaf_table_destroy(struct rb_leaf_table *table)
{
    if (table != NULL) {
        rb_map_deinit(&table->groups);
        rb_map_deinit(&table->remotes);
        (void)pthread_mutex_destroy(&table->lock);
        rb_free(NULL, table, sizeof(*table));
    }
}

/* Connections */

static struct seat_group *find_group(const struct rb_leaf_table *table,
                                     const struct rb_leaf_seat *seat)
{
    return rb_map_find(&table->groups, seat_hash(seat), rb_slice_of(seat, sizeof(*seat)));
}

static enum rb_leaf_join add_group(struct rb_leaf_table *table, struct rb_leaf_seat *seat)
{
    struct seat_group *group = rb_alloc(NULL, sizeof(*group));
    if (group != NULL) {
        group->seats = seat;
        if (rb_map_insert(&table->groups, seat_hash(seat), group) == RB_OK) {
            return RB_LEAF_JOINED;
        }
    }
    rb_free(NULL, group, sizeof(*group));
    return RB_LEAF_NO_MEMORY;
}

static enum rb_leaf_join join_group(struct rb_leaf_table *table, struct seat_group *group,
                                    struct rb_leaf_seat *seat)
{
    enum rb_leaf_join result = RB_LEAF_JOINED;
    for (const struct rb_leaf_seat *other = group->seats; other != NULL; other = other->next) {
        if (other->spoke != seat->spoke) {
            return RB_LEAF_LOOP;
        }
    }
    for (struct rb_leaf_seat *other = group->seats; other != NULL; other = other->next) {
        if (seat->name.len > 0 && seat->remote_account.len > 0 &&
            rb_slice_equal(other->name, seat->name) &&
            rb_slice_equal(other->remote_account, seat->remote_account)) {
            rb_list_remove(&other->replaced);
            rb_list_append(&table->replaced[other->shard], &other->replaced);
            atomic_fetch_or(&table->shards_with_replaced, UINT64_C(1) << other->shard);
            if (table->wake != NULL) {
                table->wake(table->ctx, other->shard);
            }
            result = RB_LEAF_REPLACES;
        }
    }
    seat->next = group->seats;
    group->seats = seat;
    return result;
}

enum rb_leaf_join rb_leaf_table_join(struct rb_leaf_table *table, struct rb_leaf_seat *seat)
{
    rb_list_init(&seat->replaced);
    seat->next = NULL;
    pthread_mutex_lock(&table->lock);
    struct seat_group *group = find_group(table, seat);
    enum rb_leaf_join result =
        group == NULL ? add_group(table, seat) : join_group(table, group, seat);
    pthread_mutex_unlock(&table->lock);
    return result;
}

void rb_leaf_table_leave(struct rb_leaf_table *table, struct rb_leaf_seat *seat)
{
    pthread_mutex_lock(&table->lock);
    struct seat_group *group = find_group(table, seat);
    if (group->seats == seat && seat->next == NULL) {
        (void)rb_map_remove(&table->groups, seat_hash(seat), group);
        rb_free(NULL, group, sizeof(*group));
    } else {
        struct rb_leaf_seat **at = &group->seats;
        while (*at != seat) {
            at = &(*at)->next;
        }
        *at = seat->next;
    }
    rb_list_remove(&seat->replaced);
    pthread_mutex_unlock(&table->lock);
}

bool rb_leaf_table_has_replaced(const struct rb_leaf_table *table, uint32_t shard)
{
    return (atomic_load(&table->shards_with_replaced) >> shard & 1) != 0;
}

struct rb_leaf_seat *rb_leaf_table_take_replaced(struct rb_leaf_table *table, uint32_t shard)
{
    pthread_mutex_lock(&table->lock);
    struct rb_list *item = rb_list_pop(&table->replaced[shard]);
    if (item == NULL) {
        atomic_fetch_and(&table->shards_with_replaced, ~(UINT64_C(1) << shard));
    }
    pthread_mutex_unlock(&table->lock);
    return item == NULL ? NULL : RB_CONTAINER(item, struct rb_leaf_seat, replaced);
}

/* Remotes */

static struct remote_status *find_remote(const struct rb_leaf_table *table, uint64_t key)
{
    return rb_map_find(&table->remotes, key, rb_slice_of(&key, sizeof(key)));
}

void rb_leaf_table_set_remote(struct rb_leaf_table *table, uint64_t key, const char *why)
{
    pthread_mutex_lock(&table->lock);
    struct remote_status *remote = find_remote(table, key);
    if (remote == NULL && (remote = rb_alloc(NULL, sizeof(*remote))) != NULL) {
        remote->key = key;
        if (rb_map_insert(&table->remotes, key, remote) != RB_OK) {
            rb_free(NULL, remote, sizeof(*remote));
            remote = NULL;
        }
    }
    if (remote != NULL) {
        remote->connected = why == NULL;
        (void)snprintf(remote->why, sizeof(remote->why), "%s", why == NULL ? "" : why);
    }
    pthread_mutex_unlock(&table->lock);
}

void rb_leaf_table_remove_remote(struct rb_leaf_table *table, uint64_t key)
{
    pthread_mutex_lock(&table->lock);
    struct remote_status *remote = find_remote(table, key);
    if (remote != NULL) {
        (void)rb_map_remove(&table->remotes, key, remote);
        rb_free(NULL, remote, sizeof(*remote));
    }
    pthread_mutex_unlock(&table->lock);
}

bool rb_leaf_table_is_connected(struct rb_leaf_table *table, uint64_t key, char why[RB_WHY_MAX])
{
    pthread_mutex_lock(&table->lock);
    const struct remote_status *remote = find_remote(table, key);
    bool connected = remote != NULL && remote->connected;
    (void)snprintf(why, RB_WHY_MAX, "%s", remote == NULL ? "" : remote->why);
    pthread_mutex_unlock(&table->lock);
    return connected;
}

/* Barred servers */

void rb_leaf_table_bar(struct rb_leaf_table *table, struct rb_slice server_id)
{
    pthread_mutex_lock(&table->lock);
    table->barred[table->barred_at++ % BARRED_MAX] = rb_slice_hash(server_id);
    pthread_mutex_unlock(&table->lock);
}

bool rb_leaf_table_is_barred(struct rb_leaf_table *table, struct rb_slice server_id)
{
    uint64_t hash = rb_slice_hash(server_id);
    bool found = false;
    pthread_mutex_lock(&table->lock);
    for (uint32_t i = 0; i < BARRED_MAX; i++) {
        found |= table->barred[i] == hash;
    }
    pthread_mutex_unlock(&table->lock);
    return found;
}
