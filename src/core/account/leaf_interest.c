/* leaf_interest.c - see leaf_interest.h. */
#include "core/account/leaf_interest.h"

#include <string.h>

#include "core/account/account_inside.h"

/* Origins */

static bool origin_equal(const void *item, struct rb_slice name)
{
    return rb_slice_equal(rb_leaf_origin_name(item), name);
}

static uint64_t origin_hash(const void *item)
{
    return rb_slice_hash(rb_leaf_origin_name(item));
}

/* Entries */

static struct rb_leaf_change key_of(const struct rb_leaf_entry *entry)
{
    return (struct rb_leaf_change){ .subject = rb_sublist_subject(&entry->ref),
                                    .queue = rb_sublist_queue(&entry->ref),
                                    .origin = rb_leaf_origin_name(entry->origin),
                                    .weight = entry->weight,
                                    .dest = entry->dest,
                                    .flags = entry->flags };
}

static uint64_t hash_key(const struct rb_leaf_change *key)
{
    uint64_t hash = rb_slice_hash(key->subject) ^ rb_slice_hash(key->origin) * 31;
    hash ^= key->queue.len == 0 ? 0 : rb_slice_hash(key->queue) * 127;
    return hash + key->dest * UINT64_C(0x9e3779b97f4a7c15);
}

static uint64_t entry_hash(const void *item)
{
    struct rb_leaf_change key = key_of(item);
    return hash_key(&key);
}

/* `bytes` are a struct rb_leaf_change. */
static bool entry_equal(const void *item, struct rb_slice bytes)
{
    struct rb_leaf_change own = key_of(item), key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return own.dest == key.dest && own.flags == key.flags &&
           rb_slice_equal(own.origin, key.origin) && rb_slice_equal(own.subject, key.subject) &&
           rb_slice_equal(own.queue, key.queue);
}

static struct rb_leaf_entry *find_entry(const struct rb_account *account,
                                        const struct rb_leaf_change *key)
{
    return account->leaf_interest == NULL
               ? NULL
               : rb_map_find(&account->leaf_interest->entries, hash_key(key),
                             rb_slice_of(key, sizeof(*key)));
}

static struct rb_leaf_interest *need_interest(struct rb_account *account)
{
    struct rb_core *core = account->core;
    if (account->leaf_interest != NULL) {
        return account->leaf_interest;
    }
    struct rb_leaf_interest *interest = rb_alloc(core->budget, sizeof(*interest));
    if (interest == NULL || rb_sublist_create(core->budget, 1, &interest->sublist) != RB_OK) {
        rb_free(core->budget, interest, sizeof(*interest));
        return NULL;
    }
    rb_map_init(&interest->entries, core->budget, 0, entry_equal, entry_hash);
    rb_map_init(&interest->origins, core->budget, 0, origin_equal, origin_hash);
    core->beyond_cluster = true;
    account->leaf_interest = interest;
    return interest;
}

struct rb_leaf_origin *rb_leaf_origin_hold(struct rb_account *account, struct rb_slice name)
{
    struct rb_budget *budget = account->core->budget;
    struct rb_leaf_interest *interest = need_interest(account);
    if (interest == NULL) {
        return NULL;
    }
    struct rb_leaf_origin *origin = rb_map_find(&interest->origins, rb_slice_hash(name), name);
    if (origin == NULL) {
        origin = rb_alloc(budget, sizeof(*origin) + name.len);
        if (origin == NULL) {
            return NULL;
        }
        origin->len = (uint32_t)name.len;
        memcpy(origin->name, name.ptr, name.len);
        rb_list_init(&origin->conns);
        if (rb_map_insert(&interest->origins, origin_hash(origin), origin) != RB_OK) {
            rb_free(budget, origin, sizeof(*origin) + name.len);
            return NULL;
        }
    }
    origin->ref_count++;
    return origin;
}

void rb_leaf_origin_release(struct rb_account *account, struct rb_leaf_origin *origin)
{
    if (--origin->ref_count == 0) {
        bool found = rb_map_remove(&account->leaf_interest->origins, origin_hash(origin), origin);
        rb_assert(found && rb_list_empty(&origin->conns));
        rb_free(account->core->budget, origin, sizeof(*origin) + origin->len);
    }
}

/* Returns an entry of weight 0; NULL: memory refused. */
static struct rb_leaf_entry *make_entry(struct rb_account *account,
                                        const struct rb_leaf_change *key)
{
    struct rb_pool *pool = &account->core->leaf_entry_pool;
    struct rb_interest_change unused;
    struct rb_leaf_origin *origin = rb_leaf_origin_hold(account, key->origin);
    if (origin == NULL) {
        return NULL;
    }
    struct rb_leaf_interest *interest = account->leaf_interest;
    struct rb_leaf_entry *entry = rb_pool_acquire(pool);
    if (entry == NULL) {
        goto fail_origin;
    }
    *entry = (struct rb_leaf_entry){ .origin = origin, .dest = key->dest, .flags = key->flags };
    if (rb_sublist_add(interest->sublist, key->subject, key->queue, &entry->ref, &unused) !=
        RB_OK) {
        goto fail_entry;
    }
    if (rb_map_insert(&interest->entries, entry_hash(entry), entry) == RB_OK) {
        return entry;
    }
    rb_sublist_remove(interest->sublist, &entry->ref, &unused);
fail_entry:
    rb_pool_release(pool, entry);
fail_origin:
    rb_leaf_origin_release(account, origin);
    return NULL;
}

static void free_entry(struct rb_account *account, struct rb_leaf_entry *entry)
{
    struct rb_interest_change unused;
    bool found = rb_map_remove(&account->leaf_interest->entries, entry_hash(entry), entry);
    rb_assert(found);
    rb_sublist_remove(account->leaf_interest->sublist, &entry->ref, &unused);
    rb_leaf_origin_release(account, entry->origin);
    rb_pool_release(&account->core->leaf_entry_pool, entry);
}

/* Announces the new weight, and frees an entry that has none. */
static void set_weight(struct rb_account *account, struct rb_leaf_entry *entry, uint32_t weight)
{
    struct rb_core *core = account->core;
    uint32_t before = entry->weight;
    entry->weight = weight;
    struct rb_leaf_change change = key_of(entry);
    if (change.queue.len > 0 ? weight == before : (weight > 0) == (before > 0)) {
        return;
    }
    const struct rb_interest_news news = { .subject = change.subject,
                                           .queue = change.queue,
                                           .source = RB_INTEREST_LEAF,
                                           .added = weight > 0,
                                           .entry = entry };
    if (entry->dest == core->options.shard_index) {
        core->shards.leaf_interest(core->shards.ctx, account->id, &change);
    }
    if (entry->dest < RB_DEST_PEERS && (entry->flags & RB_LEAF_SPOKE) == 0 &&
        core->cluster.leaf_interest != NULL) {
        core->cluster.leaf_interest(core->cluster.ctx, account, entry);
    }
    rb_account_announce(account, &news);
    if (weight == 0) {
        free_entry(account, entry); /* the subject stays readable until the next change */
    }
    rb_account_watch(account, change.subject);
}

/* Changes by other shards and servers */

static void forget_dest(struct rb_account *account, const struct rb_leaf_change *change)
{
    uint32_t count;
    (void)rb_leaf_interest_entries(account, change->subject, change->queue, &count);
    for (uint32_t at = count; at-- > 0;) { /* a removal moves the last entry into the gap */
        struct rb_leaf_entry *entry = rb_leaf_entry_of(
            rb_leaf_interest_entries(account, change->subject, change->queue, &count)[at]);
        if (entry->dest == change->dest) {
            set_weight(account, entry, 0);
        }
    }
}

void rb_leaf_interest_apply(struct rb_account *account, const struct rb_leaf_change *change)
{
    struct rb_core *core = account->core;
    if (change->origin.len == 0) {
        forget_dest(account, change);
        return;
    }
    struct rb_leaf_entry *entry = find_entry(account, change);
    if (entry == NULL && change->weight > 0) {
        entry = make_entry(account, change);
    }
    if (entry != NULL) {
        set_weight(account, entry, change->weight);
    } else if (change->weight > 0) {
        rb_counter_add(&core->stats.mail_dropped, 1);
        rb_log_err(core->log,
                   "memory budget spent: interest of a leaf node in \"%.*s\" is not known here",
                   RB_S_ARG(change->subject));
    }
}

/* Subscriptions of this shard */

static struct rb_leaf_change key_for(const struct rb_account *account, const struct rb_sub *sub,
                                     struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_leaf_end *end = sub->end;
    bool shadow = (sub->flags & RB_SUB_SHADOW) != 0;
    return (struct rb_leaf_change){
        .subject = subject,
        .queue = queue,
        .origin = shadow ? end->shadow_origin : rb_leaf_origin_name(end->origin),
        .dest = (uint8_t)account->core->options.shard_index,
        .flags = (uint8_t)((end->spoke ? RB_LEAF_SPOKE : 0) | (shadow ? RB_LEAF_IMPORTED : 0) |
                           (end->isolated ? RB_LEAF_ISOLATED : 0)),
    };
}

enum rb_err rb_leaf_interest_add(struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue, struct rb_sub *sub)
{
    const struct rb_leaf_change key = key_for(account, sub, subject, queue);
    struct rb_leaf_entry *entry = find_entry(account, &key);
    entry = entry != NULL ? entry : make_entry(account, &key);
    if (entry == NULL) {
        return RB_ERR_MEMORY;
    }
    sub->leaf.node = entry->ref.node;
    sub->next_member = entry->members;
    entry->members = sub;
    set_weight(account, entry, entry->weight + sub->leaf.weight);
    return RB_OK;
}

void rb_leaf_interest_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight)
{
    const struct rb_leaf_change key =
        key_for(account, sub, rb_sublist_subject(&sub->ref), rb_sublist_queue(&sub->ref));
    struct rb_leaf_entry *entry = find_entry(account, &key);
    rb_assert(entry != NULL);
    uint32_t others = entry->weight - sub->leaf.weight;
    sub->leaf.weight = weight;
    if (weight == 0) {
        struct rb_sub **at = &entry->members;
        while (*at != sub) {
            at = &(*at)->next_member;
        }
        *at = sub->next_member;
    }
    set_weight(account, entry, others + weight);
}

/* Queries, and the end */

struct rb_sub_ref **rb_leaf_interest_entries(const struct rb_account *account,
                                             struct rb_slice subject, struct rb_slice queue,
                                             uint32_t *ret_count)
{
    *ret_count = 0;
    return account->leaf_interest == NULL
               ? NULL
               : rb_sublist_refs(account->leaf_interest->sublist, subject, queue, ret_count);
}

const struct rb_leaf_entry *rb_leaf_interest_sibling(const struct rb_account *account,
                                                     const struct rb_leaf_entry *entry,
                                                     uint32_t dest)
{
    struct rb_leaf_change key = key_of(entry);
    key.dest = (uint8_t)dest;
    return dest == entry->dest ? NULL : find_entry(account, &key);
}

bool rb_leaf_interest_is_unused(const struct rb_account *account)
{
    const struct rb_leaf_interest *interest = account->leaf_interest;
    return interest == NULL ||
           (interest->origins.count == 0 && rb_sublist_is_unused(interest->sublist));
}

void rb_leaf_interest_free(struct rb_account *account)
{
    struct rb_core *core = account->core;
    struct rb_leaf_interest *interest = account->leaf_interest;
    if (interest == NULL) {
        return;
    }
    uint32_t at = 0;
    for (struct rb_leaf_entry *entry; (entry = rb_map_next(&interest->entries, &at)) != NULL;) {
        rb_pool_release(&core->leaf_entry_pool, entry);
    }
    at = 0;
    for (struct rb_leaf_origin *origin; (origin = rb_map_next(&interest->origins, &at)) != NULL;) {
        rb_free(core->budget, origin, sizeof(*origin) + origin->len);
    }
    rb_map_deinit(&interest->entries);
    rb_map_deinit(&interest->origins);
    rb_sublist_destroy(interest->sublist);
    rb_free(core->budget, interest, sizeof(*interest));
    account->leaf_interest = NULL;
}
