/* interest.c - what one shard of the simulated node knows of an account: its own subscriptions, and
 * the others' weights in the interest table. */
#include "core/account/share.h"
#include "world.h"

struct view {
    struct sim_world *w;
    struct rb_account *account;
    rb_sublist_visit visit;
    void *ctx;
};

static void show(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                 const uint32_t *unused)
{
    const struct view *view = ctx;
    const struct rb_interest_key key = { .subject = subject, .queue = queue };
    const struct rb_dests dests = rb_account_weights(view->account, &key, 0).dests;
    uint32_t weights[RB_DESTS_MAX] = { 0 };
    for (uint32_t shard = 0; shard < view->w->plan.shard_count; shard++) {
        if (shard != view->account->core->options.shard_index && (dests.shards >> shard & 1) != 0) {
            weights[shard] = rb_account_weights(view->account, &key, shard).of_dest;
        }
    }
    view->visit(view->ctx, subject, queue, local, weights);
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

void sim_each_interest(struct sim_world *w, uint32_t shard, uint32_t account,
                       rb_sublist_visit visit, void *ctx)
{
    struct view view = { w, rb_account_get(rb_shard_core(w->node.shards[shard]), account), visit,
                         ctx };
    struct rb_interest_walk walk = { 0 };
    uint32_t steps = UINT32_MAX;
    if (view.account == NULL) {
        return;
    }
    if (view.account->sublist != NULL) {
        rb_sublist_each(view.account->sublist, show, &view);
    }
    (void)rb_account_walk_table(view.account, &walk, show_if_foreign, &view, &steps);
}
