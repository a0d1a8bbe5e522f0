/* accounts.c - the accounts that have a JWT: their way to the shards, and a list for the monitor.
 *
 * 1. As with a reload, one shard at a time applies a change (shard.c, invariant 4).
 * 2. A shard reports in the turn after its work, when it has published the mail of that work.
 * 3. An account that the configuration names does not end: it becomes its placeholder again.
 */
#include "server/node/node_inside.h"

#include <stdlib.h>

#include "ringbus/check.h"

/* To the shards */

struct updating {
    struct rb_task task;
    struct node_shard *to;
    const struct rb_account_update *updates;
    uint32_t count;
    bool done;
};

static void report(struct rb_shard *shard, struct rb_task *task)
{
    struct updating *updating = RB_CONTAINER(task, struct updating, task);
    struct rb_node *node = updating->to->node;
    pthread_mutex_lock(&node->lock);
    updating->done = true;
    pthread_cond_broadcast(&node->changed);
    pthread_mutex_unlock(&node->lock);
}

static void updated(void *ctx, enum rb_err err)
{
    struct updating *updating = ctx;
    struct node_shard *to = updating->to;
    if (err != RB_OK) {
        rb_log_err(to->node->log, "memory budget spent: shard %u lacks an account or some imports",
                   to->index);
    }
    updating->task.run = report;
    if (!rb_shard_post(to->shard, &updating->task)) { /* invariant 2 */
        report(to->shard, &updating->task);
    }
}

static void update_here(struct rb_shard *shard, struct rb_task *task)
{
    struct updating *updating = RB_CONTAINER(task, struct updating, task);
    rb_shard_update_accounts(shard, updating->updates, updating->count, updated, updating);
}

static bool has_jetstream(const struct rb_policy *own)
{
    return own != NULL && own->accounts[0].jetstream != NULL;
}

/* Keeps the policy for the monitor. Without memory its pages lack the account. */
static void remember(struct rb_node *node, const struct rb_account_update *update)
{
    uint32_t slot = rb_account_slot(update->id);
    if (RB_GROW_TO(NULL, node->resolved, node->resolved_cap, 16, slot)) {
        node->resolved_with_jetstream +=
            (uint32_t)(has_jetstream(update->policy) - has_jetstream(node->resolved[slot]));
        rb_policy_release(node->resolved[slot]);
        node->resolved[slot] = update->policy == NULL ? NULL : rb_policy_hold(update->policy);
    }
}

/* Invariant 3. */
static void keep_placeholder(const struct rb_policy *configured, struct rb_account_update *update)
{
    for (uint32_t i = 0; update->policy == NULL && i < configured->account_count; i++) {
        if (configured->accounts[i].id == update->id) {
            update->policy = configured;
            update->index = i;
        }
    }
}

void rb_node_update_accounts(struct rb_node *node, struct rb_account_update *updates,
                             uint32_t count)
{
    pthread_mutex_lock(&node->apply_lock);
    pthread_mutex_lock(&node->resolved_lock);
    rb_policy_release(node->all_accounts);
    node->all_accounts = NULL;
    for (uint32_t i = 0; i < count; i++) {
        remember(node, &updates[i]);
        keep_placeholder(node->shared.settings->policy, &updates[i]);
    }
    pthread_mutex_unlock(&node->resolved_lock);
    for (uint32_t i = 0; i < node->shared.shard_count; i++) {
        struct updating updating = { .task = { .run = update_here },
                                     .to = &node->shards[i],
                                     .updates = updates,
                                     .count = count };
        bool posted = rb_node_post(node, i, &updating.task);
        pthread_mutex_lock(&node->lock);
        while (posted && !updating.done) {
            pthread_cond_wait(&node->changed, &node->lock);
        }
        pthread_mutex_unlock(&node->lock);
    }
    pthread_mutex_unlock(&node->apply_lock);
}

/* For the monitor */

static bool list_all(const struct rb_node *node, const struct rb_policy *configured,
                     struct rb_policy *all)
{
    size_t room = (size_t)configured->account_count + node->resolved_cap;
    struct rb_policy_account *accounts = rb_arena_take(all->arena, room * sizeof(*accounts));
    all->parts = rb_arena_take(all->arena, room * sizeof(const struct rb_policy *));
    if (accounts == NULL || all->parts == NULL) {
        return false;
    }
    for (; all->part_count < configured->account_count; all->part_count++) {
        accounts[all->part_count] = configured->accounts[all->part_count];
        all->parts[all->part_count] = rb_policy_hold(configured);
    }
    for (uint32_t slot = 0; slot < node->resolved_cap; slot++) {
        const struct rb_policy *own = node->resolved[slot];
        if (own != NULL) {
            int32_t placeholder = rb_policy_account_by_name(configured, own->accounts[0].name);
            uint32_t at = placeholder < 0 ? all->part_count++ : (uint32_t)placeholder;
            rb_policy_release(all->parts[at]);
            all->parts[at] = rb_policy_hold(own);
            accounts[at] = own->accounts[0];
        }
    }
    all->accounts = accounts;
    all->account_count = all->part_count;
    all->system_account = configured->system_account;
    all->trust = configured->trust;
    return rb_policy_seal(all) == RB_OK;
}

const struct rb_policy *rb_node_accounts_hold(struct rb_node *node)
{
    const struct rb_config *config = rb_node_config_hold(node, NULL);
    struct rb_policy *made = NULL;
    pthread_mutex_lock(&node->resolved_lock);
    /* The part of "$G" is the configuration's policy. */
    if (node->all_accounts == NULL || node->all_accounts->parts[0] != config->policy) {
        bool listed = rb_policy_create(&made) == RB_OK && list_all(node, config->policy, made);
        rb_policy_release(node->all_accounts);
        node->all_accounts = listed ? rb_policy_hold(made) : NULL;
    }
    const struct rb_policy *all =
        node->all_accounts == NULL ? NULL : rb_policy_hold(node->all_accounts);
    pthread_mutex_unlock(&node->resolved_lock);
    rb_policy_release(made);
    rb_node_config_release(config);
    return all;
}

uint32_t rb_node_resolved_with_jetstream(const struct rb_node *node)
{
    return atomic_load(&node->resolved_with_jetstream);
}

void rb_node_free_accounts(struct rb_node *node)
{
    for (uint32_t slot = 0; slot < node->resolved_cap; slot++) {
        rb_policy_release(node->resolved[slot]);
    }
    rb_free(NULL, node->resolved, node->resolved_cap * sizeof(const struct rb_policy *));
    rb_policy_release(node->all_accounts);
}
