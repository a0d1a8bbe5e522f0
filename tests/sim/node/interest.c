/* interest.c - what each shard of the simulated node knows of an account: its own subscriptions, and
 * the others' weights in the interest table. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/account/share.h"
#include "world.h"

struct view {
    struct sim_world *w;
    struct rb_account *account;
    struct sim_interests *all;
};

static void show(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                 const uint32_t *unused)
{
    const struct view *view = ctx;
    const struct rb_interest_key key = { .subject = subject, .queue = queue };
    const struct rb_dests dests = rb_account_weights(view->account, &key, 0).dests;
    struct sim_interests *all = view->all;
    all->items = sim_grow(all->items, &all->cap, all->count + 1, sizeof(*all->items));
    struct sim_interest *item = &all->items[all->count++];
    snprintf(item->subject, SIM_TEXT_MAX, "%.*s", RB_S_ARG(subject));
    snprintf(item->queue, SIM_TEXT_MAX, "%.*s", RB_S_ARG(queue));
    item->kind = rb_queue_kind(queue);
    item->shard = view->account->core->options.shard_index;
    item->local = local;
    for (uint32_t shard = 0; shard < view->w->plan.shard_count; shard++) {
        if (shard != item->shard && (dests.shards >> shard & 1) != 0) {
            item->remote[shard] = rb_account_weights(view->account, &key, shard).of_dest;
        }
    }
}

static void show_if_foreign(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct view *view = ctx;
    uint32_t local = 0;
    if (view->account->sublist != NULL) {
        (void)rb_sublist_refs(view->account->sublist, key->subject, key->queue, &local);
    }
    if (local == 0) {
        show(ctx, key->subject, key->queue, 0, NULL);
    }
}

struct sim_interests sim_list_interests(struct sim_world *w, uint32_t account)
{
    struct sim_interests all = { 0 };
    for (uint32_t shard = 0; shard < w->plan.shard_count; shard++) {
        struct view view = { w, rb_account_get(rb_shard_core(w->node.shards[shard]), account),
                             &all };
        struct rb_interest_walk walk = { 0 };
        uint32_t steps = UINT32_MAX;
        if (view.account != NULL && view.account->sublist != NULL) {
            rb_sublist_each(view.account->sublist, show, &view);
        }
        if (view.account != NULL) {
            (void)rb_account_walk_table(view.account, &walk, show_if_foreign, &view, &steps);
        }
    }
    return all;
}

static int compare_key(const void *left, const void *right)
{
    const struct sim_interest *a = left, *b = right;
    int order = strcmp(a->subject, b->subject);
    return order != 0 ? order : strcmp(a->queue, b->queue);
}

/** All shards' entries for one subject and queue. The server's own subscriptions are told to nobody. */
static void check_key(struct sim_world *w, const char *account, struct sim_interest *items,
                      uint32_t count)
{
    const struct sim_interest *at[RB_SHARDS_MAX] = { NULL };
    const bool plain = items->queue[0] == '\0' || items->kind == RB_QUEUE_IMPORT;
    for (uint32_t i = 0; i < count; i++) {
        if (at[items[i].shard] != NULL) {
            sim_fail(w, "shard %u lists %s %s twice", items[i].shard, items->subject, items->queue);
        }
        at[items[i].shard] = &items[i];
        items->total += items[i].local;
    }
    for (uint32_t self = 0; self < w->plan.shard_count; self++) {
        for (uint32_t other = 0; other < w->plan.shard_count; other++) {
            uint32_t truth =
                at[other] == NULL || items->kind == RB_QUEUE_LOCAL ? 0 : at[other]->local;
            uint32_t known = at[self] == NULL ? 0 : at[self]->remote[other];
            truth = plain && truth > 0 ? 1 : truth;
            if (self != other && truth != known) {
                sim_fail(w, "%s: shard %u thinks shard %u wants '%s' '%s' %u times, not %u",
                         account, self, other, items->subject, items->queue, known, truth);
            }
        }
    }
    items->first = true;
}

void sim_check_agreement(struct sim_world *w, const char *account, struct sim_interests *all)
{
    if (all->count > 0) {
        qsort(all->items, all->count, sizeof(*all->items), compare_key);
    }
    for (uint32_t begin = 0, end = 1; end <= all->count; end++) {
        if (end == all->count || compare_key(&all->items[begin], &all->items[end]) != 0) {
            check_key(w, account, &all->items[begin], end - begin);
            begin = end;
        }
    }
}

void sim_check_no_conns(struct sim_world *w)
{
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        uint32_t conns = rb_sim_transport_conn_count(w->node.transports[i]);
        if (conns != 0) {
            sim_fail(w, "shard %u: %u connections left in the transport", i, conns);
        }
    }
    if (atomic_load(&w->node.shared.conn_count) != 0) {
        sim_fail(w, "conn_count %lld when all are gone",
                 (long long)atomic_load(&w->node.shared.conn_count));
    }
}
