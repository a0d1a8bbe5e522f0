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

struct entry_key {
    struct rb_interest_key of;
    uint32_t dest;
};

static struct entry_key key_of(const struct rb_leaf_entry *entry)
{
    return (struct entry_key){ { rb_sublist_subject(&entry->ref), rb_sublist_queue(&entry->ref),
                                 rb_leaf_origin_name(entry->origin), RB_OF_LEAFS, entry->flags },
                               entry->dest };
}

static uint64_t hash_key(const struct entry_key *key)
{
    uint64_t hash = rb_slice_hash(key->of.subject) ^ rb_slice_hash(key->of.origin) * 31;
    hash ^= key->of.queue.len == 0 ? 0 : rb_slice_hash(key->of.queue) * 127;
    return hash + key->dest * UINT64_C(0x9e3779b97f4a7c15);
}

static uint64_t entry_hash(const void *item)
{
    struct entry_key key = key_of(item);
    return hash_key(&key);
}

/* `bytes` are a struct entry_key. */
static bool entry_equal(const void *item, struct rb_slice bytes)
{
    struct entry_key own = key_of(item), key;
    memcpy(&key, bytes.ptr, sizeof(key));
    return own.dest == key.dest && own.of.flags == key.of.flags &&
           rb_slice_equal(own.of.origin, key.of.origin) &&
           rb_slice_equal(own.of.subject, key.of.subject) &&
           rb_slice_equal(own.of.queue, key.of.queue);
}

static struct rb_leaf_entry *find_entry(const struct rb_account *account,
                                        const struct entry_key *key)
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
    if (interest == NULL ||
        rb_account_need_sublist(account, RB_OF_LEAFS, &interest->sublist) != RB_OK) {
        rb_free(core->budget, interest, sizeof(*interest));
        return NULL;
    }
    rb_map_init(&interest->entries, core->budget, 0, RB_MAP_BY(entry_equal, entry_hash));
    rb_map_init(&interest->origins, core->budget, 0, RB_MAP_BY(origin_equal, origin_hash));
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
static struct rb_leaf_entry *make_entry(struct rb_account *account, const struct entry_key *key)
{
    struct rb_pool *pool = &account->core->leaf_entry_pool;
    struct rb_interest_change unused;
    struct rb_leaf_origin *origin = rb_leaf_origin_hold(account, key->of.origin);
    if (origin == NULL) {
        return NULL;
    }
    struct rb_leaf_interest *interest = account->leaf_interest;
    struct rb_leaf_entry *entry = rb_pool_acquire(pool);
    if (entry == NULL) {
        goto fail_origin;
    }
    *entry = (struct rb_leaf_entry){ .origin = origin,
                                     .dest = (uint8_t)key->dest,
                                     .flags = key->of.flags };
    if (rb_sublist_add(interest->sublist, key->of.subject, key->of.queue, &entry->ref, &unused) !=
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

/* Announces the new weight, and frees an entry that has none. Errors: as rb_account_share. */
static enum rb_err set_leaf_weight(struct rb_account *account, struct rb_leaf_entry *entry,
                                   uint32_t weight)
{
    const struct entry_key key = key_of(entry);
    const bool plain = key.of.queue.len == 0;
    if (plain ? (weight > 0) == (entry->weight > 0) : weight == entry->weight) {
        entry->weight = weight;
        return RB_OK;
    }
    if (entry->dest == account->core->options.shard_index &&
        rb_account_share(account, &key.of, key.dest, plain ? weight > 0 : weight) != RB_OK) {
        free_entry(account, entry);
        return RB_ERR_MEMORY;
    }
    entry->weight = weight;
    rb_account_announce(account, &(struct rb_interest_news){ .subject = key.of.subject,
                                                             .queue = key.of.queue,
                                                             .source = RB_INTEREST_LEAF,
                                                             .added = weight > 0,
                                                             .entry = entry });
    if (weight == 0) {
        free_entry(account, entry); /* the subject stays readable until the next change */
    }
    rb_account_tell_watches(account, key.of.subject);
    return RB_OK;
}

/* The copy */

enum rb_err rb_leaf_interest_copy(struct rb_account *account, const struct rb_interest_key *key,
                                  uint32_t dest, uint32_t weight)
{
    const struct entry_key whole = { *key, dest };
    struct rb_leaf_entry *entry = find_entry(account, &whole);
    if (entry == NULL && weight > 0) {
        entry = make_entry(account, &whole);
    }
    return entry != NULL ? set_leaf_weight(account, entry, weight)
           : weight > 0  ? RB_ERR_MEMORY
                         : RB_OK;
}

void rb_leaf_interest_set_whole(struct rb_account *account, bool whole)
{
    struct rb_leaf_interest *interest = account->leaf_interest;
    interest->whole = whole;
    rb_sublist_use_own_groups(interest->sublist, whole);
}

/* Subscriptions of this shard */

static struct entry_key key_for(const struct rb_account *account, const struct rb_sub *sub,
                                struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_leaf_end *end = sub->end;
    bool shadow = (sub->flags & RB_SUB_SHADOW) != 0;
    const uint8_t flags =
        (uint8_t)((end->spoke ? RB_LEAF_SPOKE : 0) | (shadow ? RB_LEAF_IMPORTED : 0) |
                  (end->isolated ? RB_LEAF_ISOLATED : 0));
    return (struct entry_key){ { subject, queue,
                                 shadow ? end->shadow_origin : rb_leaf_origin_name(end->origin),
                                 RB_OF_LEAFS, flags },
                               account->core->options.shard_index };
}

enum rb_err rb_leaf_interest_add(struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue, struct rb_sub *sub)
{
    const struct entry_key key = key_for(account, sub, subject, queue);
    struct rb_leaf_entry *entry = find_entry(account, &key);
    entry = entry != NULL ? entry : make_entry(account, &key);
    if (entry == NULL) {
        return RB_ERR_MEMORY;
    }
    sub->leaf.node = entry->ref.node;
    sub->next_member = entry->members;
    entry->members = sub;
    return set_leaf_weight(account, entry, entry->weight + sub->leaf.weight);
}

void rb_leaf_interest_weigh(struct rb_account *account, struct rb_sub *sub, uint32_t weight)
{
    const struct entry_key key =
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
    const enum rb_err err = set_leaf_weight(account, entry, others + weight);
    rb_assert(err == RB_OK);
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

const struct rb_match *rb_leaf_interest_match(struct rb_account *account, struct rb_slice subject)
{
    struct rb_leaf_interest *interest = account->leaf_interest;
    if ((interest == NULL || interest->entries.count == 0) &&
        !rb_interest_has_kind(&account->record->interest, RB_OF_LEAFS)) {
        return NULL;
    }
    interest = need_interest(account);
    if (interest == NULL) {
        rb_counter_add(&account->core->stats.mail_dropped, 1);
        return NULL;
    }
    return rb_sublist_match_hinted(interest->sublist, subject, &interest->hint);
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
