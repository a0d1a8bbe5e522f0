/* share.c - see share.h. */
#include "core/account/share.h"

#include "core/account/account_inside.h"
#include "core/account/leaf_interest.h"
#include "core/account/replies.h"
#include "core/account/state.h"
#include "proto/subject.h"
#include "ringbus/budget.h"

#define WITHDRAWALS_MAX 1024 /* that wait: their notices must find room in the mail */

/* The queue name of watches, so that a shard has a weight: it may run several homes. */
#define WATCHES RB_S("w")

/* Invariant 3. */
struct rb_withdrawal {
    struct rb_withdrawal *next;
    struct rb_account *account; /* holds a count */
    size_t subject_len, queue_len;
    uint8_t text[];
};

static uint64_t own_bit(const struct rb_core *core)
{
    return UINT64_C(1) << core->options.shard_index;
}

/* Questions */

static uint32_t own_count(const struct rb_account *account, struct rb_slice subject,
                          struct rb_slice queue)
{
    uint32_t count = 0;
    if (account->sublist != NULL) {
        (void)rb_sublist_refs(account->sublist, subject, queue, &count);
    }
    return count;
}

static struct rb_interest_sum weights_of(const struct rb_account *account, uint8_t kind,
                                         struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_interest_key key = { .subject = subject, .queue = queue, .kind = kind };
    return rb_account_weights(account, &key, 0);
}

static uint32_t leaf_count(const struct rb_account *account, struct rb_slice subject,
                           struct rb_slice queue, uint8_t but_flags)
{
    return rb_interest_count_leafs(&account->core->interest, &account->record->interest, subject,
                                   queue, but_flags);
}

uint32_t rb_account_plain_weight(const struct rb_account *account, struct rb_slice subject)
{
    return weights_of(account, RB_OF_CLUSTER, subject, RB_S("")).of_shards +
           weights_of(account, RB_OF_CLUSTER, subject, rb_queue_name(RB_QUEUE_IMPORT)).of_shards +
           own_count(account, subject, rb_queue_name(RB_QUEUE_SERVER));
}

uint32_t rb_account_source_count(const struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue)
{
    queue = rb_queue_is_internal(queue) ? RB_S("") : queue;
    const struct rb_interest_sum sum = weights_of(account, RB_OF_CLUSTER, subject, queue);
    return (queue.len == 0 ? rb_account_plain_weight(account, subject) : sum.of_shards > 0) +
           (sum.of_peers > 0) + leaf_count(account, subject, queue, RB_LEAF_SPOKE);
}

static bool has_in_cluster(const struct rb_account *account, struct rb_slice subject,
                           struct rb_slice queue)
{
    const struct rb_dests own = { .shards = own_bit(account->core) };
    return own_count(account, subject, queue) > 0 ||
           rb_dests_any(
               rb_dests_without(weights_of(account, RB_OF_CLUSTER, subject, queue).dests, own));
}

bool rb_account_has(const struct rb_account *account, struct rb_slice subject,
                    struct rb_slice queue)
{
    uint32_t own_leafs = 0;
    if (!rb_core_shares_interest(account->core)) {
        (void)rb_leaf_interest_entries(account, subject, queue, &own_leafs);
    }
    return has_in_cluster(account, subject, queue) ||
           (queue.len == 0 && has_in_cluster(account, subject, rb_queue_name(RB_QUEUE_IMPORT))) ||
           own_leafs + leaf_count(account, subject, queue, 0) > 0 ||
           weights_of(account, RB_OF_GATEWAYS, subject, queue).of_peers > 0;
}

/* Matches */

enum rb_err rb_account_need_sublist(struct rb_account *account, enum rb_interest_kind kind,
                                    struct rb_sublist **sublist)
{
    struct rb_core *core = account->core;
    if (*sublist != NULL) {
        return RB_OK;
    }
    const enum rb_err err = rb_sublist_create(core->budget, core->options.shard_count, sublist);
    if (err == RB_OK) {
        rb_sublist_use_table(*sublist, &core->interest, &account->record->interest, kind);
    }
    return err;
}

const struct rb_match *rb_account_match_first(struct rb_account *account, struct rb_slice subject)
{
    static const struct rb_match nobody;
    if (!rb_interest_has_kind(&account->record->interest, RB_OF_CLUSTER)) {
        return &nobody;
    }
    if (rb_account_need_sublist(account, RB_OF_CLUSTER, &account->sublist) != RB_OK) {
        rb_counter_add(&account->core->stats.mail_dropped, 1);
        return &nobody;
    }
    return rb_sublist_match(account->sublist, subject);
}

const struct rb_match *rb_account_match_gateways(struct rb_account *account,
                                                 struct rb_slice subject,
                                                 struct rb_match_hint *hint)
{
    if (!rb_interest_has_kind(&account->record->interest, RB_OF_GATEWAYS)) {
        return NULL;
    }
    if (rb_account_need_sublist(account, RB_OF_GATEWAYS, &account->gateway_interest) != RB_OK) {
        rb_counter_add(&account->core->stats.mail_dropped, 1);
        return NULL;
    }
    return rb_sublist_match_hinted(account->gateway_interest, subject, hint);
}

static bool has_receivers(const struct rb_match *match)
{
    return match != NULL &&
           (match->plain_count + match->group_count > 0 || rb_dests_any(match->remote));
}

bool rb_account_wanted_beyond(struct rb_account *account, struct rb_slice subject)
{
    struct rb_match_hint hint = { 0 };
    return has_receivers(rb_leaf_interest_match(account, subject)) ||
           has_receivers(rb_account_match_gateways(account, subject, &hint));
}

bool rb_account_wanted(struct rb_account *account, struct rb_slice subject)
{
    return has_receivers(rb_account_match(account, subject, NULL)) ||
           rb_account_wanted_beyond(account, subject) || rb_replies_find(account, subject).len > 0;
}

bool rb_account_wanted_without_leafs(struct rb_account *account, struct rb_slice subject)
{
    struct rb_match_hint hint = { 0 };
    return has_receivers(rb_account_match(account, subject, NULL)) ||
           has_receivers(rb_account_match_gateways(account, subject, &hint));
}

static bool has_plain(const struct rb_match *match)
{
    return match != NULL && (match->plain_count > 0 || rb_dests_any(match->remote));
}

bool rb_account_wanted_plainly(struct rb_account *account, struct rb_slice subject)
{
    struct rb_match_hint hint = { 0 };
    return has_plain(rb_account_match(account, subject, NULL)) ||
           has_plain(rb_account_match_gateways(account, subject, &hint));
}

/* Changes */

void rb_account_tell_watches(struct rb_account *account, struct rb_slice subject)
{
    const struct rb_core_hooks *hooks = &account->core->hooks;
    if (account->watch_count > 0 && hooks->interest != NULL) {
        hooks->interest(hooks->ctx, account, subject);
    }
}

void rb_account_notice(struct rb_account *account, const struct rb_interest_notice *notice)
{
    const struct rb_core *core = account->core;
    if (notice->dest != core->options.shard_index) {
        rb_account_copy_key(account, &notice->key, notice->dest);
        rb_account_tell_watches(account, notice->key.subject);
    }
    if (notice->for_routes) {
        core->cluster.interest(core->cluster.ctx, account, &notice->key);
    }
    if (notice->for_gateways && core->gateways.interest != NULL) {
        core->gateways.interest(core->gateways.ctx, account, notice);
    }
}

/* Invariant 1, under the table's lock. `edge`: the first weight of a shard, or of a peer, has come to
 * the key, or the last has gone. */
static uint64_t find_listeners(const struct rb_account *account, bool edge,
                               struct rb_interest_notice *notice)
{
    const struct rb_core *core = account->core;
    const struct rb_interest_key *key = &notice->key;
    const bool plain = key->queue.len == 0 || rb_queue_is_internal(key->queue);
    const struct rb_interest_table *table = &account->record->interest;
    uint64_t routes = 0, gateways = 0;
    if (key->kind != RB_OF_GATEWAYS && (key->flags & RB_LEAF_SPOKE) == 0) {
        if (core->cluster.listeners != NULL && notice->dest < RB_DEST_PEERS && (edge || !plain)) {
            routes = core->cluster.listeners(core->cluster.ctx, account);
        }
        if (core->gateways.listeners != NULL && edge && !rb_queue_is_handover(key->queue)) {
            gateways = core->gateways.listeners(core->gateways.ctx);
        }
    }
    notice->for_routes = routes != 0 && !(notice->added && plain && key->kind == RB_OF_CLUSTER &&
                                          rb_account_plain_weight(account, key->subject) > 1);
    notice->for_gateways =
        gateways != 0 &&
        !(notice->added && rb_account_source_count(account, key->subject, key->queue) > 1);
    return (notice->for_routes ? routes : 0) | (notice->for_gateways ? gateways : 0) |
           (rb_leaf_key_is_plain(key) ? table->leaf_followers : table->followers) |
           weights_of(account, RB_OF_WATCHERS, key->subject, WATCHES).dests.shards;
}

/* Notes what publishers must know as soon as they find the key. */
static void prepare_publishers(struct rb_account *account, const struct rb_interest_key *key,
                               uint32_t dest)
{
    struct rb_core *core = account->core;
    struct rb_account_table *node = core->account_table;
    if (rb_slice_equal(key->queue, RB_REFUSING_QUEUE)) {
        atomic_store(&node->refuses_until_ns[dest], core->now_ns + RB_REFUSING_NS);
    }
    if (key->kind == RB_OF_LEAFS) {
        rb_accounts_reach_beyond(core);
    }
    if (core->gateways.subscribed != NULL && key->kind != RB_OF_GATEWAYS &&
        !rb_queue_is_about_leader(key->queue)) {
        core->gateways.subscribed(core->gateways.ctx, account, key->subject);
    }
}

enum rb_err rb_account_share(struct rb_account *account, const struct rb_interest_key *key,
                             uint32_t dest, uint32_t weight)
{
    struct rb_core *core = account->core;
    struct rb_interest_table *table = &account->record->interest;
    struct rb_interest_notice notice = { .key = *key, .dest = (uint8_t)dest, .added = weight > 0 };
    struct rb_interest_sum before;
    uint64_t listeners = 0;
    if (dest < RB_DEST_PEERS && !rb_core_shares_interest(core)) {
        return RB_OK;
    }
    if (weight > 0) {
        prepare_publishers(account, key, dest);
    }
    pthread_mutex_lock(&table->lock);
    const enum rb_err err = rb_interest_set(&core->interest, table, key, dest, weight, &before);
    if (err == RB_OK && before.of_dest != weight) {
        const uint32_t side = dest < RB_DEST_PEERS ? before.of_shards : before.of_peers;
        listeners = find_listeners(account, side == (weight > 0 ? 0 : before.of_dest), &notice);
    }
    pthread_mutex_unlock(&table->lock);
    if ((listeners & ~own_bit(core)) != 0) {
        core->shards.interest(core->shards.ctx, listeners & ~own_bit(core), account->id, &notice);
    }
    if ((listeners & own_bit(core)) != 0) {
        rb_account_notice(account, &notice);
    }
    return err;
}

void rb_account_say_unknown(const struct rb_account *account, const struct rb_interest_key *key)
{
    struct rb_core *core = account->core;
    rb_counter_add(&core->stats.mail_dropped, 1);
    rb_shortage_report(rb_budget_shortages(core->budget), core->now_ns, RB_RESOURCE_MEMORY,
                       RB_GROWTH_SUBSCRIPTIONS, "interest of %s in \"%.*s\" is not known here",
                       key->kind == RB_OF_LEAFS      ? "a leaf node"
                       : key->kind == RB_OF_GATEWAYS ? "a gateway"
                                                     : "this cluster",
                       RB_S_ARG(key->subject));
}

bool rb_account_remote(struct rb_account *account, const struct rb_interest_key *key, uint32_t dest,
                       uint32_t weight)
{
    account->took_peers |= key->kind != RB_OF_GATEWAYS;
    return rb_account_share(account, key, dest, weight) == RB_OK;
}

static void withdraw(struct rb_account *account, struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_interest_key key = { .subject = subject, .queue = queue };
    const enum rb_err err = rb_account_share(account, &key, account->core->options.shard_index, 0);
    rb_assert(err == RB_OK);
}

void rb_account_withdraw(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                         bool at_once)
{
    struct rb_core *core = account->core;
    struct rb_withdrawal *later = at_once ||
                                          core->account_room->withdrawal_count == WITHDRAWALS_MAX ||
                                          !rb_core_shares_interest(core)
                                      ? NULL
                                      : rb_alloc(NULL, sizeof(*later) + subject.len + queue.len);
    if (later == NULL) {
        withdraw(account, subject, queue);
        return;
    }
    *later = (struct rb_withdrawal){ NULL, rb_account_hold(account), subject.len, queue.len };
    struct rb_writer out = rb_writer_over(later->text, subject.len + queue.len);
    rb_write_slice(&out, subject);
    rb_write_slice(&out, queue);
    *(core->account_room->withdrawal_count++ == 0 ? &core->account_room->withdrawals
                                                  : &core->account_room->last_withdrawal->next) =
        later;
    core->account_room->last_withdrawal = later;
}

void rb_accounts_reach_beyond(struct rb_core *core)
{
    core->beyond_cluster = true;
    if (!atomic_load(&core->account_table->beyond_cluster)) {
        atomic_store(&core->account_table->beyond_cluster, true);
    }
}

void rb_accounts_begin_turn(struct rb_core *core)
{
    core->beyond_cluster |= atomic_load(&core->account_table->beyond_cluster);
}

void rb_accounts_end_turn(struct rb_core *core)
{
    for (; core->account_room->withdrawal_count > 0; core->account_room->withdrawal_count--) {
        struct rb_withdrawal *first = core->account_room->withdrawals;
        const struct rb_slice subject = rb_slice_of(first->text, first->subject_len);
        const struct rb_slice queue = rb_slice_of(first->text + subject.len, first->queue_len);
        if (own_count(first->account, subject, queue) == 0) {
            withdraw(first->account, subject, queue);
        }
        core->account_room->withdrawals = first->next;
        rb_account_release(first->account);
        rb_free(NULL, first, sizeof(*first) + subject.len + queue.len);
    }
    rb_interest_user_tidy(&core->interest);
}

/* Watches */

static enum rb_err set_watch(struct rb_account *account, struct rb_slice subject, bool watches)
{
    struct rb_core *core = account->core;
    struct rb_interest_table *table = &account->record->interest;
    const struct rb_interest_key key = { .subject = subject,
                                         .queue = WATCHES,
                                         .kind = RB_OF_WATCHERS };
    struct rb_interest_sum before;
    pthread_mutex_lock(&table->lock);
    const uint32_t self = core->options.shard_index;
    const uint32_t count = rb_account_weights(account, &key, self).of_dest;
    const enum rb_err err = rb_interest_set(&core->interest, table, &key, self,
                                            watches ? count + 1 : count - 1, &before);
    pthread_mutex_unlock(&table->lock);
    return err;
}

enum rb_err rb_account_watch(struct rb_account *account, struct rb_slice subject)
{
    const enum rb_err err = set_watch(account, subject, true);
    account->watch_count += err == RB_OK;
    return err;
}

void rb_account_unwatch(struct rb_account *account, struct rb_slice subject)
{
    const enum rb_err err = set_watch(account, subject, false);
    rb_assert(err == RB_OK && account->watch_count > 0);
    account->watch_count--;
}

/* Walks */

struct share_visitor {
    const struct rb_core *core;
    rb_interest_visit visit;
    void *ctx;
};

static void visit_own(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                      const uint32_t *remote_weight)
{
    const struct share_visitor *visitor = ctx;
    if (rb_queue_kind(queue) == RB_QUEUE_SERVER) {
        visitor->visit(visitor->ctx,
                       &(struct rb_interest_key){ .subject = subject, .queue = queue },
                       (struct rb_dests){ .shards = own_bit(visitor->core) });
    }
}

bool rb_account_walk_on(struct rb_account *account, struct rb_account_walk *walk,
                        rb_interest_visit visit, void *ctx, uint32_t *steps)
{
    if (!walk->in_table) {
        if (walk->own.sublist == NULL && account->sublist != NULL) {
            rb_sublist_walk_begin(&walk->own, account->sublist);
        }
        struct share_visitor visitor = { account->core, visit, ctx };
        if (rb_sublist_walk_on(&walk->own, visit_own, &visitor, steps)) {
            return true;
        }
        /* A writer that has not seen the caller among its listeners is done. */
        pthread_mutex_lock(&account->record->interest.lock);
        pthread_mutex_unlock(&account->record->interest.lock);
    }
    walk->in_table = rb_account_walk_table(account, &walk->shared, visit, ctx, steps);
    return walk->in_table;
}

void rb_account_walk_end(struct rb_account_walk *walk)
{
    rb_sublist_walk_end(&walk->own);
    *walk = (struct rb_account_walk){ 0 };
}

struct rb_account *rb_account_in_slot(struct rb_core *core, uint32_t slot, bool *ret_more)
{
    struct rb_account *account = slot < core->account_cap ? core->accounts[slot] : NULL;
    const struct rb_account_record *record = rb_account_table_at(core->account_table, slot);
    *ret_more = rb_account_table_at(core->account_table, slot + 1) != NULL;
    if (account != NULL && account->id != RB_ACCOUNT_NONE) {
        return account;
    }
    return record != NULL && rb_account_has_keys(record)
               ? rb_account_get(core, (uint32_t)(atomic_load(&record->state) >> 32))
               : NULL;
}
