/* account.c - accounts of one shard: lists, imports, shadows.
 *
 * 1. An account exists on every shard from the moment its policy is applied until the shard ends; a
 *    reload that removes it from the configuration leaves an account without connections.
 * 2. A service import is a special subscription in the importer's sublist under the queue name
 *    LOCAL_QUEUE, which no client can write. All members of that group take a message, on the
 *    publishing shard only, and no shard is told. Shadows of plain subscriptions are a group of the
 *    same kind, IMPORT_QUEUE, which other shards see as plain interest: so a service request, which
 *    stream imports do not take, finds no responders where there are only shadows.
 * 3. Shadows of a subscription are found by its address, and removed before it.
 * 4. settle.c changes imports and mappings after a reload.
 */
#include "core/account/account_inside.h"

#include "core/account/mapping.h"
#include "proto/subject.h"
#include "proto/transform.h"
#include "ringbus/check.h"

#define SUBJECT_MAX 4096

/* Table of accounts */

static struct rb_account_shared *shared_of(struct rb_core *core, uint32_t id)
{
    if (id >= RB_ACCOUNTS_MAX) {
        return NULL;
    }
    struct rb_account_shared *block = atomic_load_explicit(
        &core->account_table->blocks[id / RB_ACCOUNT_BLOCK], memory_order_acquire);
    return block == NULL ? NULL : &block[id % RB_ACCOUNT_BLOCK];
}

bool rb_account_shadow_equal(const void *item, struct rb_slice key)
{
    const struct rb_shadow *shadow = item;
    return memcmp(&shadow->of, key.ptr, sizeof(shadow->of)) == 0;
}

uint64_t rb_account_shadow_hash(const void *item)
{
    const struct rb_shadow *shadow = item;
    return rb_slice_hash(rb_slice_of(&shadow->of, sizeof(shadow->of)));
}

static bool grow_table(struct rb_core *core, uint32_t id)
{
    uint32_t cap = core->account_cap == 0 ? 16 : core->account_cap;
    while (cap <= id) {
        cap *= 2;
    }
    struct rb_account **table =
        rb_realloc(core->budget, core->accounts, core->account_cap * sizeof(struct rb_account *),
                   cap * sizeof(struct rb_account *));
    if (table == NULL) {
        return false;
    }
    for (uint32_t i = core->account_cap; i < cap; i++) {
        table[i] = NULL;
    }
    core->accounts = table;
    core->account_cap = cap;
    return true;
}

struct rb_account *rb_account_get(struct rb_core *core, uint32_t id)
{
    if (id < core->account_cap && core->accounts[id] != NULL) {
        return core->accounts[id];
    }
    struct rb_account_shared *shared = shared_of(core, id);
    if (shared == NULL || (id >= core->account_cap && !grow_table(core, id))) {
        return NULL;
    }
    struct rb_account *account = rb_alloc(core->budget, sizeof(*account));
    if (account == NULL) {
        return NULL;
    }
    account->core = core;
    account->id = id;
    account->shared = shared;
    rb_list_init(&account->conns);
    rb_list_init(&account->importers);
    rb_map_init(&account->shadows, core->budget, 0, rb_account_shadow_equal,
                rb_account_shadow_hash);
    core->accounts[id] = account;
    account->next_part = atomic_load_explicit(&shared->parts, memory_order_relaxed);
    while (!atomic_compare_exchange_weak_explicit(&shared->parts, &account->next_part, account,
                                                  memory_order_release, memory_order_relaxed)) {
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

void rb_account_sum(const struct rb_account_shared *shared, struct rb_account_sum *ret_sum)
{
    *ret_sum = (struct rb_account_sum){ 0 };
    for (const struct rb_account *part = atomic_load_explicit(&shared->parts, memory_order_acquire);
         part != NULL; part = part->next_part) {
        ret_sum->conns_total += rb_counter_get(&part->conns_total);
        ret_sum->subs += rb_counter_get(&part->sub_count);
        ret_sum->in_msgs += rb_counter_get(&part->in_msgs);
        ret_sum->in_bytes += rb_counter_get(&part->in_bytes);
        ret_sum->out_msgs += rb_counter_get(&part->out_msgs);
        ret_sum->out_bytes += rb_counter_get(&part->out_bytes);
        ret_sum->slow_consumers += rb_counter_get(&part->slow_consumers);
        rb_traffic_add(&ret_sum->routes, &part->routes);
    }
}

struct rb_account *rb_account_find(struct rb_core *core, struct rb_slice name)
{
    int32_t index = rb_policy_account_by_name(core->settings->policy, name);
    return index < 0 ? NULL : rb_account_of_policy(core, (uint32_t)index);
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
           account->policy == &policy->accounts[policy->system_account];
}

/* Subscriptions */

static enum rb_err need_sublist(struct rb_account *account)
{
    if (account->sublist != NULL) {
        return RB_OK;
    }
    struct rb_core *core = account->core;
    return rb_sublist_create(core->budget, core->options.shard_count, &account->sublist);
}

static void watch(struct rb_account *account, struct rb_slice subject)
{
    const struct rb_core_hooks *hooks = &account->core->hooks;
    if (account->watch_interest && hooks->interest != NULL) {
        hooks->interest(hooks->ctx, account, subject);
    }
}

/* Tells peers whose routes are on this shard the interest of the whole node. */
static void tell_cluster(struct rb_account *account, struct rb_slice subject, struct rb_slice queue)
{
    const struct rb_core_cluster *cluster = &account->core->cluster;
    if (cluster->interest != NULL) {
        cluster->interest(cluster->ctx, account, subject, queue);
    }
}

static void tell(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                 const struct rb_interest_change *change)
{
    struct rb_core *core = account->core;
    if (change->tell) {
        core->peers.interest(core->peers.ctx, account->id, subject, queue,
                             core->options.shard_index, change->weight);
        watch(account, subject);
        tell_cluster(account, subject, queue);
    }
}

/* Invariant 2. `edge`: the number of members at which other shards must be told of the change. */
static void tell_change(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                        struct rb_interest_change *change, uint32_t edge)
{
    if (rb_slice_equal(queue, RB_LOCAL_QUEUE)) {
        return;
    }
    if (rb_slice_equal(queue, RB_SERVER_QUEUE)) {
        tell_cluster(account, subject, queue);
        return;
    }
    if (rb_slice_equal(queue, RB_IMPORT_QUEUE)) {
        change->tell = change->weight == edge;
    }
    tell(account, subject, queue, change);
}

static enum rb_err add_ref(struct rb_account *account, struct rb_slice subject,
                           struct rb_slice queue, struct rb_sub_ref *ref)
{
    struct rb_interest_change change;
    enum rb_err err = need_sublist(account);
    if (err == RB_OK) {
        err = rb_sublist_add(account->sublist, subject, queue, ref, &change);
    }
    if (err == RB_OK) {
        tell_change(account, subject, queue, &change, 1);
    }
    return err;
}

void rb_account_remove_ref(struct rb_account *account, struct rb_sub_ref *ref)
{
    struct rb_interest_change change;
    struct rb_slice subject = rb_sublist_subject(ref);
    struct rb_slice queue = rb_sublist_queue(ref);
    rb_sublist_remove(account->sublist, ref, &change);
    tell_change(account, subject, queue, &change, 0);
}

/* Shadows */

/* Writes the pattern that matches the subjects that both match; they overlap. Returns its
 * length. */
static size_t intersect(struct rb_slice a, struct rb_slice b, uint8_t *out, size_t cap)
{
    struct rb_tokens left = rb_tokens_over(a), right = rb_tokens_over(b);
    struct rb_slice l, r;
    struct rb_writer writer = rb_writer_over(out, cap);
    bool l_full = false, r_full = false;
    for (;;) {
        bool l_more = l_full || rb_tokens_next(&left, &l);
        bool r_more = r_full || rb_tokens_next(&right, &r);
        if (!l_more || !r_more) {
            break;
        }
        l_full = l_full || rb_slice_equal(l, RB_S(">"));
        r_full = r_full || rb_slice_equal(r, RB_S(">"));
        struct rb_slice token = l_full || (!r_full && rb_slice_equal(l, RB_S("*"))) ? r : l;
        if (rb_writer_len(&writer) > 0) {
            rb_write_u8(&writer, '.');
        }
        rb_write_slice(&writer, token);
        if (l_full && r_full) {
            break;
        }
    }
    return writer.ok ? rb_writer_len(&writer) : 0;
}

/* Makes a shadow. It has no sid of its own: its messages are delivered to the subscription that it
 * stands for. */
static struct rb_shadow *make_shadow(struct rb_core *core, struct rb_sub *sub)
{
    struct rb_shadow *shadow = rb_alloc(core->budget, sizeof(*shadow));
    if (shadow != NULL) {
        shadow->sub = (struct rb_sub){ .conn = sub->conn, .flags = RB_SUB_SHADOW };
        shadow->of = sub;
    }
    return shadow;
}

static struct rb_shadow *first_shadow(const struct rb_map *shadows, const struct rb_sub *sub)
{
    struct rb_slice key = rb_slice_of(&sub, sizeof(sub));
    return rb_map_find(shadows, rb_slice_hash(key), key);
}

static enum rb_err link_shadow(struct rb_account *account, struct rb_shadow *shadow)
{
    struct rb_shadow *first = first_shadow(&account->shadows, shadow->of);
    if (first != NULL) {
        shadow->next = first->next;
        first->next = shadow;
        return RB_OK;
    }
    return rb_map_insert(&account->shadows, rb_account_shadow_hash(shadow), shadow);
}

struct rb_shadow *rb_account_take_shadows(struct rb_map *map, const struct rb_sub *sub)
{
    struct rb_shadow *shadow = first_shadow(map, sub);
    if (shadow != NULL) {
        bool found = rb_map_remove(map, rb_account_shadow_hash(shadow), shadow);
        rb_assert(found);
    }
    return shadow;
}

void rb_account_free_shadows(struct rb_account *account, struct rb_shadow *shadow)
{
    while (shadow != NULL) {
        struct rb_shadow *next = shadow->next;
        rb_account_remove_ref(shadow->in, &shadow->sub.ref);
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        shadow = next;
    }
}

static void drop_shadows(struct rb_account *account, struct rb_sub *sub)
{
    if ((sub->flags & RB_SUB_SHADOWED) == 0) {
        return;
    }
    sub->flags &= (uint8_t)~RB_SUB_SHADOWED;
    struct rb_shadow *shadow = rb_account_take_shadows(&account->shadows, sub);
    if (shadow == NULL) {
        shadow = rb_account_take_shadows(&account->old_shadows, sub);
    }
    rb_assert(shadow != NULL);
    rb_account_free_shadows(account, shadow);
}

static enum rb_err add_shadow(struct rb_account *account, struct rb_slice subject,
                              struct rb_slice queue, struct rb_sub *sub,
                              const struct rb_stream_import *import)
{
    uint8_t both[SUBJECT_MAX], theirs[SUBJECT_MAX];
    struct rb_slice pattern = import->subject;
    if (!import->fixed) {
        pattern = rb_slice_of(both, intersect(subject, import->local, both, sizeof(both)));
    }
    if (pattern.len > 0 && import->back != NULL) {
        pattern = rb_slice_of(
            theirs, rb_transform_apply_pattern(import->back, pattern, theirs, sizeof(theirs)));
    }
    struct rb_account *from = rb_account_get(account->core, import->from);
    if (pattern.len == 0 || from == NULL) {
        return RB_OK; /* too long to be published: no message can match */
    }
    struct rb_shadow *shadow = make_shadow(account->core, sub);
    if (shadow == NULL) {
        return RB_ERR_MEMORY;
    }
    shadow->in = from;
    shadow->into = account;
    shadow->import = import;
    enum rb_err err =
        add_ref(from, pattern, queue.len == 0 ? RB_IMPORT_QUEUE : queue, &shadow->sub.ref);
    if (err != RB_OK) {
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        return err;
    }
    err = link_shadow(account, shadow);
    if (err != RB_OK) {
        rb_account_remove_ref(from, &shadow->sub.ref);
        rb_free(account->core->budget, shadow, sizeof(*shadow));
        return err;
    }
    sub->flags |= RB_SUB_SHADOWED;
    return RB_OK;
}

enum rb_err rb_account_make_shadows(struct rb_account *account, struct rb_slice subject,
                                    struct rb_slice queue, struct rb_sub *sub)
{
    for (uint32_t i = 0; i < account->imports.stream_count; i++) {
        const struct rb_stream_import *import = &account->imports.streams[i];
        if (rb_subject_overlap(subject, import->local)) {
            enum rb_err err = add_shadow(account, subject, queue, sub, import);
            if (err != RB_OK) {
                drop_shadows(account, sub);
                return err;
            }
        }
    }
    return RB_OK;
}

size_t rb_shadow_subject(const struct rb_shadow *shadow, struct rb_slice subject, uint8_t *out,
                         size_t cap)
{
    if (shadow->import->into != NULL) {
        return rb_transform_apply(shadow->import->into, subject, 0, out, cap);
    }
    if (shadow->import->fixed) {
        subject = shadow->import->local;
    }
    if (subject.len > cap) {
        return 0;
    }
    memcpy(out, subject.ptr, subject.len);
    return subject.len;
}

enum rb_err rb_account_subscribe(struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue, struct rb_sub *sub)
{
    enum rb_err err = add_ref(account, subject, queue, &sub->ref);
    if (err != RB_OK) {
        return err;
    }
    err = rb_account_make_shadows(account, subject, queue, sub);
    if (err != RB_OK) {
        rb_account_remove_ref(account, &sub->ref);
        return err;
    }
    rb_counter_add(&account->sub_count, 1);
    return RB_OK;
}

void rb_account_unsubscribe(struct rb_account *account, struct rb_sub *sub)
{
    drop_shadows(account, sub);
    rb_account_remove_ref(account, &sub->ref);
    rb_counter_sub(&account->sub_count, 1);
}

/* Interest that every shard has counts once per node. */
static bool counts(const struct rb_account *account, const struct rb_special *special)
{
    return !special->local || account->core->options.shard_index == 0;
}

enum rb_err rb_account_listen(struct rb_account *account, struct rb_slice subject,
                              struct rb_special *special)
{
    special->sub = (struct rb_sub){ .flags = RB_SUB_SPECIAL };
    enum rb_err err = add_ref(account, subject, special->local ? RB_LOCAL_QUEUE : special->queue,
                              &special->sub.ref);
    if (err != RB_OK) {
        return err;
    }
    if (special->imports) {
        err = rb_account_make_shadows(account, subject, RB_S(""), &special->sub);
        if (err != RB_OK) {
            rb_account_remove_ref(account, &special->sub.ref);
            return err;
        }
        rb_list_append(&account->importers,
                       &RB_CONTAINER(special, struct rb_importer, special)->link);
    }
    if (counts(account, special)) {
        rb_counter_add(&account->sub_count, 1);
    }
    return RB_OK;
}

static bool stands_for(const struct rb_sub *sub, const struct rb_special *special)
{
    return sub == &special->sub ||
           (sub != NULL && (sub->flags & RB_SUB_SHADOW) != 0 &&
            RB_CONTAINER(sub, const struct rb_shadow, sub)->of == &special->sub);
}

/* Removes `special` from deliveries under way: its owner may then free it. */
static void forget(struct rb_core *core, const struct rb_special *special)
{
    for (const struct rb_special_run *run = core->special_runs; run != NULL; run = run->outer) {
        for (uint32_t i = 0; i < run->count; i++) {
            run->specials[i] = stands_for(run->specials[i], special) ? NULL : run->specials[i];
        }
    }
}

void rb_account_unlisten(struct rb_account *account, struct rb_special *special)
{
    forget(account->core, special);
    if (special->imports) {
        drop_shadows(account, &special->sub);
        rb_list_remove(&RB_CONTAINER(special, struct rb_importer, special)->link);
    }
    rb_account_remove_ref(account, &special->sub.ref);
    if (counts(account, special)) {
        rb_counter_sub(&account->sub_count, 1);
    }
}

void rb_account_remote(struct rb_core *core, uint32_t id, struct rb_slice subject,
                       struct rb_slice queue, uint32_t dest, uint32_t weight)
{
    struct rb_account *account = rb_account_get(core, id);
    if (account != NULL && need_sublist(account) == RB_OK &&
        rb_sublist_remote(account->sublist, subject, queue, dest, weight) == RB_OK) {
        if (weight > 0 && rb_slice_equal(queue, RB_REFUSING_QUEUE)) {
            core->refuses_until_ns[dest] = core->now_ns + RB_REFUSING_NS;
        }
        watch(account, subject);
        if (dest < RB_DEST_PEERS) {
            tell_cluster(account, subject, queue);
        }
        return;
    }
    rb_counter_add(&core->stats.mail_dropped, 1);
    rb_log_err(core->log, "memory budget spent: interest of %s %u in \"%.*s\" is not known here",
               dest < RB_DEST_PEERS ? "shard" : "peer", dest % RB_DEST_PEERS, RB_S_ARG(subject));
}

bool rb_account_wanted(struct rb_account *account, struct rb_slice subject)
{
    if (account->sublist == NULL) {
        return false;
    }
    const struct rb_match *match = rb_sublist_match(account->sublist, subject);
    return match->plain_count + match->group_count > 0 || rb_dests_any(match->remote);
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

static enum rb_err set_name(struct rb_account *account, struct rb_slice name)
{
    if (account->name.len > 0) {
        return RB_OK; /* an id never changes its name */
    }
    uint8_t *copy = rb_alloc(account->core->budget, name.len);
    if (copy == NULL) {
        return RB_ERR_MEMORY;
    }
    memcpy(copy, name.ptr, name.len);
    account->name = rb_slice_of(copy, name.len);
    account->name_hash = hash_name(name);
    return RB_OK;
}

enum rb_err rb_accounts_turn(struct rb_core *core)
{
    const struct rb_policy *policy = core->settings->policy;
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < policy->account_count; i++) {
        struct rb_account *account = rb_account_get(core, policy->accounts[i].id);
        if (account == NULL || set_name(account, policy->accounts[i].name) != RB_OK) {
            err = RB_ERR_MEMORY;
            continue;
        }
        account->policy = &policy->accounts[i];
        account->stale = true;
    }
    for (uint32_t i = 0; i < core->account_cap; i++) {
        struct rb_account *account = core->accounts[i];
        if (account != NULL && account->policy != NULL && !account->stale) {
            account->policy = NULL; /* not in the configuration any more */
            account->stale = true;
        }
    }
    return err;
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
        atomic_store(&account->shared->parts, NULL);
        uint32_t steps = UINT32_MAX;
        while (!rb_imports_drop(account, &account->imports, &steps)) {
            steps = UINT32_MAX;
        }
        rb_mappings_destroy(account->mappings);
        if (account->sublist != NULL) {
            rb_sublist_destroy(account->sublist);
        }
        rb_map_deinit(&account->shadows);
        rb_free(core->budget, (void *)(uintptr_t)account->name.ptr, account->name.len);
        rb_free(core->budget, account, sizeof(*account));
    }
    rb_free(core->budget, core->accounts, core->account_cap * sizeof(struct rb_account *));
    core->accounts = NULL;
    core->account_cap = 0;
}
