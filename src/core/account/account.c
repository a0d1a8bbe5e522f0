/* account.c - one shard's parts of the accounts, from their first use to their end.
 *
 *   FREE --rb_account_get--> UNLISTED <--rb_account_remove--- LISTED (has a policy)
 *     ^--nothing uses it--------'  `------rb_account_put-------^
 *
 * 1. A part is made when its id is first used on this shard: another shard or server may know an
 *    account before this one does. It holds a count on the account's record until it is free.
 * 2. A listed part holds the policy that describes it, and the one before until it is settled.
 * 3. A free part keeps its memory, for the next account in its slot and for readers on other threads.
 */
#include "core/account/account_inside.h"

#include "core/account/bindings.h"
#include "core/account/leaf_interest.h"
#include "base/steps.h"
#include "core/account/mapping.h"
#include "core/account/perms.h"
#include "core/account/share.h"
#include "core/account/state.h"
#include "jwt/account.h"
#include "ringbus/budget.h"
#include "ringbus/check.h"

#define SWEEP_NS (5 * UINT64_C(1000000000))

static struct rb_account *make_part(struct rb_core *core, uint32_t slot,
                                    struct rb_account_record *record)
{
    if (!RB_GROW_TO(core->budget, core->accounts, core->account_cap, 16, slot)) {
        return NULL;
    }
    struct rb_account *account = rb_alloc(core->budget, sizeof(*account));
    if (account == NULL) {
        return NULL;
    }
    account->core = core;
    account->record = record;
    rb_list_init(&account->conns);
    rb_list_init(&account->importers);
    rb_map_init(&account->shadows, core->budget, 0,
                RB_MAP_BY(rb_account_shadow_equal, rb_account_shadow_hash));
    core->accounts[slot] = account;
    account->next_part = atomic_load_explicit(&record->parts, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&record->parts, &account->next_part, account,
                                                  memory_order_release, memory_order_relaxed)) {
    }
    return account;
}

static void reset(struct rb_counter *counter)
{
    rb_counter_sub(counter, rb_counter_get(counter));
}

static void reset_traffic(struct rb_traffic *traffic)
{
    reset(&traffic->in_msgs);
    reset(&traffic->in_bytes);
    reset(&traffic->out_msgs);
    reset(&traffic->out_bytes);
}

/* An account that returns with its old id goes on counting; another one begins anew. */
static void reset_counters(struct rb_account *account)
{
    struct rb_counter *const counters[] = { &account->in_msgs, &account->in_bytes,
                                            &account->out_msgs, &account->out_bytes,
                                            &account->slow_consumers };
    reset_traffic(&account->routes);
    reset_traffic(&account->leafs);
    reset_traffic(&account->gateways);
    for (size_t i = 0; i < sizeof(counters) / sizeof(counters[0]); i++) {
        reset(counters[i]);
    }
    for (size_t i = 0; i < RB_RATE_LIMITS; i++) {
        reset(&account->throttled_ns[i]);
    }
}

/* 32-bit FNV-1a, by which nats-server spreads accounts over a pool of routes: both sides must
 * agree. */
static uint32_t hash_name(struct rb_slice name)
{
    uint32_t hash = 2166136261u;
    for (size_t i = 0; i < name.len; i++) {
        hash = (hash ^ name.ptr[i]) * 16777619u;
    }
    return hash;
}

struct rb_account *rb_account_get(struct rb_core *core, uint32_t id)
{
    uint32_t slot = rb_account_slot(id);
    struct rb_account *account = slot < core->account_cap ? core->accounts[slot] : NULL;
    if (account != NULL && account->id == id) {
        return account;
    }
    struct rb_account_record *record = rb_account_table_hold(core->account_table, id);
    if (record == NULL) {
        return NULL;
    }
    rb_assert(account == NULL || account->id == RB_ACCOUNT_NONE);
    account = account != NULL ? account : make_part(core, slot, record);
    if (account == NULL) {
        rb_account_table_release(core->account_table, id);
        return NULL;
    }
    if (account->counted_id != id) {
        reset_counters(account);
    }
    account->id = account->counted_id = id;
    /* Other shards may have its policy already, and interest or messages for other servers. */
    account->name = record->name;
    account->name_hash = hash_name(account->name);
    if (!rb_timer_armed(&core->account_room->sweep_timer)) {
        rb_wheel_arm(&core->wheel, &core->account_room->sweep_timer, core->now_ns + SWEEP_NS);
    }
    return account;
}

struct rb_account *rb_account_named(struct rb_core *core, struct rb_slice name, uint32_t slots_max)
{
    uint32_t id;
    if (rb_account_table_add(core->account_table, name, slots_max, &id) != RB_OK) {
        return NULL;
    }
    struct rb_account *account = rb_account_get(core, id);
    rb_account_table_release(core->account_table, id);
    if (account != NULL && !account->wanted && core->settings->policy->trust != NULL &&
        !rb_is_unbound_name(name)) {
        account->wanted = core->hooks.want_account(core->hooks.ctx, name, 0);
    }
    return account;
}

void rb_traffic_add(struct rb_traffic_sum *sum, const struct rb_traffic *traffic)
{
    sum->in_msgs += rb_counter_get(&traffic->in_msgs);
    sum->in_bytes += rb_counter_get(&traffic->in_bytes);
    sum->out_msgs += rb_counter_get(&traffic->out_msgs);
    sum->out_bytes += rb_counter_get(&traffic->out_bytes);
}

void rb_account_sum(const struct rb_account_record *record, struct rb_account_sum *ret_sum)
{
    *ret_sum = (struct rb_account_sum){ .subs = atomic_load(&record->interest.routed_count) };
    for (const struct rb_account *part = atomic_load_explicit(&record->parts, memory_order_acquire);
         part != NULL; part = part->next_part) {
        ret_sum->subs += rb_counter_get(&part->sub_count);
        ret_sum->in_msgs += rb_counter_get(&part->in_msgs);
        ret_sum->in_bytes += rb_counter_get(&part->in_bytes);
        ret_sum->out_msgs += rb_counter_get(&part->out_msgs);
        ret_sum->out_bytes += rb_counter_get(&part->out_bytes);
        ret_sum->slow_consumers += rb_counter_get(&part->slow_consumers);
        rb_traffic_add(&ret_sum->routes, &part->routes);
        rb_traffic_add(&ret_sum->leafs, &part->leafs);
        rb_traffic_add(&ret_sum->gateways, &part->gateways);
    }
}

void rb_account_serve(struct rb_account *account)
{
    const struct rb_core_hooks *hooks = &account->core->hooks;
    bool needed = rb_account_claims(account) == NULL || account->policy->export_count > 0 ||
                  !rb_list_empty(&account->conns) || rb_account_is_system(account);
    if (account->up && needed && account->services == NULL) {
        hooks->serve_account(hooks->ctx, account);
    } else if (!needed && account->services != NULL) {
        hooks->account_down(hooks->ctx, account);
        if (account->sublist != NULL) {
            rb_sublist_trim(account->sublist);
        }
    }
}

struct rb_slice rb_account_label(const struct rb_account *account)
{
    return account->policy == NULL ? account->name : rb_jwt_account_label(account->policy);
}

struct rb_account *rb_account_find(struct rb_core *core, struct rb_slice name)
{
    return rb_map_find(&core->account_room->account_names, rb_slice_hash(name), name);
}

struct rb_account *rb_account_of_policy(struct rb_core *core, uint32_t index)
{
    const struct rb_policy *policy = core->settings->policy;
    rb_assert(index < policy->account_count);
    return rb_account_get(core, policy->accounts[index].id);
}

struct rb_account *rb_account_system(struct rb_core *core)
{
    int32_t index = core->settings->policy->system_account;
    return index < 0 ? NULL : rb_account_of_policy(core, (uint32_t)index);
}

bool rb_account_is_system(const struct rb_account *account)
{
    const struct rb_policy *policy = account->core->settings->policy;
    return policy->system_account >= 0 && account->policy != NULL &&
           account->id == policy->accounts[policy->system_account].id;
}

/* Invariant 2. Takes the count on `source`. */
static void set_policy(struct rb_account *account, const struct rb_policy *source,
                       const struct rb_policy_account *policy)
{
    rb_assert(account->settling == NULL);
    if (account->stale) { /* the imports are still those of `old_source` */
        rb_policy_release(account->source);
    } else {
        account->old_source = account->source;
    }
    account->source = source;
    account->policy = policy;
    account->names_publishers = policy != nullptr && policy->names_publishers;
    account->stale = true;
    rb_perms_release(account->default_perms);
    account->default_perms = NULL;
    account->resolved = account->resolved && rb_account_claims(account) != NULL;
}

enum rb_err rb_account_put(struct rb_core *core, const struct rb_policy *source, uint32_t index)
{
    struct rb_account *account = rb_account_get(core, source->accounts[index].id);
    if (account == NULL) {
        return RB_ERR_MEMORY;
    }
    if (account->policy == NULL) {
        enum rb_err err =
            rb_map_insert(&core->account_room->account_names,
                          rb_map_hash_of(&core->account_room->account_names, account), account);
        if (err != RB_OK) {
            return err;
        }
    }
    set_policy(account, rb_policy_hold(source), &source->accounts[index]);
    return RB_OK;
}

void rb_account_remove(struct rb_account *account)
{
    bool found = rb_map_remove(&account->core->account_room->account_names,
                               rb_map_hash_of(&account->core->account_room->account_names, account),
                               account);
    rb_assert(found);
    set_policy(account, NULL, NULL);
}

/* The end of a part */

static void drop_responses(struct rb_account *account)
{
    if (account->responses != NULL) {
        rb_account_unlisten(account, account->responses);
        rb_free(account->core->budget, account->responses, sizeof(*account->responses));
        account->responses = NULL;
    }
}

static bool is_used(const struct rb_sublist *sublist)
{
    return sublist != NULL && !rb_sublist_is_unused(sublist);
}

static void free_sublists(struct rb_account *account)
{
    rb_sublist_destroy(account->sublist);
    rb_sublist_destroy(account->gateway_interest);
    account->sublist = account->gateway_interest = NULL;
    rb_leaf_interest_free(account);
}

/* Frees an unlisted part, unless something uses it. */
static bool try_free(struct rb_account *account)
{
    if (account->pinned || account->stale || account->settling != NULL || account->hold_count > 0 ||
        !rb_list_empty(&account->conns)) {
        return false;
    }
    drop_responses(account);
    rb_accounts_end_turn(account->core); /* that subscription leaves the table */
    if (rb_account_has_keys(account->record) || is_used(account->sublist) ||
        is_used(account->gateway_interest) || !rb_leaf_interest_is_unused(account)) {
        return false;
    }
    free_sublists(account);
    account->name = (struct rb_slice){ NULL, 0 };
    account->name_hash = 0;
    account->took_peers = account->wanted = false;
    rb_account_table_release(account->core->account_table, account->id);
    account->id = RB_ACCOUNT_NONE;
    return true;
}

/* Looks at each part; again after a pause while an unlisted one is still in use. */
static bool sweep_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_account_room, sweep)->core;
    for (; core->account_room->sweep_at < core->account_cap; core->account_room->sweep_at++) {
        struct rb_account *account = core->accounts[core->account_room->sweep_at];
        if (steps-- == 0 || core->mail_tight) {
            return true;
        }
        rb_steps_take(1);
        if (account != NULL && account->id != RB_ACCOUNT_NONE && account->policy == NULL &&
            !try_free(account)) {
            rb_wheel_arm(&core->wheel, &core->account_room->sweep_timer, core->now_ns + SWEEP_NS);
        }
    }
    return false;
}

void rb_accounts_sweep(struct rb_core *core)
{
    core->account_room->sweep_at = 0;
    rb_chores_add(&core->chores, &core->account_room->sweep);
}

static void fire_sweep(struct rb_core *core, struct rb_timer *timer)
{
    rb_accounts_sweep(core);
}

void rb_accounts_init(struct rb_core *core)
{
    rb_interest_user_init(&core->interest, &core->account_table->interest, core->budget,
                          core->options.shard_index);
    rb_map_init(&core->account_room->account_names, core->budget, 0,
                RB_MAP_SLICE(struct rb_account, name));
    rb_chore_init(&core->account_room->sweep, "freeing accounts", sweep_some);
    rb_timer_init(&core->account_room->sweep_timer, RB_TIMER_ACCOUNTS);
    core->on_timer[RB_TIMER_ACCOUNTS] = fire_sweep;
}

void rb_accounts_deinit(struct rb_core *core)
{
    for (uint32_t i = 0; i < core->account_cap; i++) {
        struct rb_account *account = core->accounts[i];
        if (account == NULL) {
            continue;
        }
        rb_assert(rb_list_empty(&account->conns));
        /* All shards have stopped: no reader is left. */
        atomic_store(&account->record->parts, NULL);
        if (account->up) {
            core->hooks.account_down(core->hooks.ctx, account);
        }
        drop_responses(account);
        uint32_t steps = UINT32_MAX;
        while (!rb_imports_drop(account, &account->imports, &steps)) {
            steps = UINT32_MAX;
        }
        rb_accounts_end_turn(core);
        rb_account_free_copy(account);
        rb_mappings_destroy(account->mappings);
        rb_perms_release(account->default_perms);
        free_sublists(account);
        rb_map_deinit(&account->shadows);
        rb_policy_release(account->source);
        rb_policy_release(account->old_source);
        rb_free(core->budget, account, sizeof(*account));
    }
    rb_interest_user_deinit(&core->interest);
    rb_map_deinit(&core->account_room->account_names);
    rb_bindings_release(core->bindings.list);
    core->bindings.list = NULL;
    rb_free(core->budget, core->accounts, core->account_cap * sizeof(struct rb_account *));
    core->accounts = NULL;
    core->account_cap = 0;
}

bool rb_account_admit_request(const struct rb_account *account, uint64_t own_bytes,
                              const char *what)
{
    const struct rb_core *const core = account->core;
    if (rb_budget_admits_request(core->budget, own_bytes)) {
        return true;
    }
    rb_shortage_report(rb_budget_shortages(core->budget), core->now_ns, RB_RESOURCE_MEMORY,
                       RB_GROWTH_REQUESTS, "%s in account '%.*s' (memory_budget)", what,
                       RB_S_ARG(account->name));
    return false;
}
