/* copy.c - the copy of an account's interest table on a shard with leaf nodes of that account. A
 * leaf node is told of each first and last interest exactly once, which needs a state that changes
 * only between the shard's own steps.
 *
 *   follow, unfollow --> CHECKS the sublists' copies --> COPIES the table's keys --> DONE
 *                           `--the shard does not follow--> no state
 *
 * Every step and every notice does the same: it sets one weight to that in the table, or to 0 when
 * the shard does not follow. So their order does not matter.
 */
#include "core/account/account_inside.h"

#include "base/steps.h"
#include "core/account/leaf_interest.h"
#include "core/account/share.h"

#define FIRST_STEPS 256 /* at once, for the first list of the first leaf node */
#define FEW_STEPS 16    /* between two looks at the leaf nodes' log */
#define KEY_STEPS 4

enum copy_stage { CHECKS_CLUSTER, CHECKS_GATEWAYS, CHECKS_LEAFS, COPIES, DONE };
_Static_assert((int)CHECKS_GATEWAYS == RB_OF_GATEWAYS && (int)CHECKS_LEAFS == RB_OF_LEAFS,
               "a stage that checks is the kind of its keys");

struct rb_account_copy {
    struct rb_account *account; /* holds a count */
    struct rb_chore chore;
    struct rb_sublist_walk own;
    struct rb_interest_walk shared;
    enum copy_stage stage;
    bool follows, with_leafs;
};

/* One key */

static enum rb_err set_weight(struct rb_account *account, const struct rb_interest_key *key,
                              uint32_t dest, uint32_t weight)
{
    const bool far = key->kind == RB_OF_GATEWAYS;
    struct rb_sublist **sublist = far ? &account->gateway_interest : &account->sublist;
    if ((*sublist == NULL ? 0 : rb_sublist_dest_weight(*sublist, key->subject, key->queue, dest)) ==
        weight) {
        return RB_OK;
    }
    enum rb_err err = rb_account_need_sublist(account, key->kind, sublist);
    if (err == RB_OK) {
        err = rb_sublist_remote(*sublist, key->subject, key->queue, dest, weight);
    }
    if (err == RB_OK) {
        rb_account_announce(account, &(struct rb_interest_news){ .subject = key->subject,
                                                                 .queue = key->queue,
                                                                 .source = far ? RB_INTEREST_GATEWAY
                                                                           : dest < RB_DEST_PEERS
                                                                               ? RB_INTEREST_NODE
                                                                               : RB_INTEREST_PEER,
                                                                 .added = weight > 0 });
    }
    return err;
}

void rb_account_copy_key(struct rb_account *account, const struct rb_interest_key *key,
                         uint32_t dest)
{
    if (account->copy == NULL) {
        return;
    }
    const uint32_t weight =
        (rb_leaf_key_is_plain(key) ? account->copy->with_leafs : account->copy->follows)
            ? rb_account_weights(account, key, dest).of_dest
            : 0;
    if ((key->kind == RB_OF_LEAFS ? rb_leaf_interest_copy(account, key, dest, weight)
                                  : set_weight(account, key, dest, weight)) != RB_OK) {
        rb_account_say_unknown(account, key);
    }
}

/* All keys */

static void copy_dests(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    struct rb_account *account = ctx;
    dests = rb_dests_without(dests, rb_dests_one(account->core->options.shard_index));
    while (rb_dests_any(dests)) {
        const uint32_t dest = dests.shards != 0
                                  ? (uint32_t)__builtin_ctzll(dests.shards)
                                  : RB_DEST_PEERS + (uint32_t)__builtin_ctzll(dests.peers);
        rb_steps_take(KEY_STEPS);
        rb_account_copy_key(account, key, dest);
        dests = rb_dests_without(dests, rb_dests_one(dest));
    }
}

static void check_leafs(struct rb_account *account, struct rb_interest_key key)
{
    uint32_t count;
    (void)rb_leaf_interest_entries(account, key.subject, key.queue, &count);
    for (uint32_t at = count; at-- > 0;) { /* a removal moves the last entry into the gap */
        const struct rb_leaf_entry *entry =
            rb_leaf_entry_of(rb_leaf_interest_entries(account, key.subject, key.queue, &count)[at]);
        key.origin = rb_leaf_origin_name(entry->origin);
        key.flags = entry->flags;
        copy_dests(account, &key, rb_dests_one(entry->dest));
    }
}

static void check_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                      const uint32_t *remote_weight)
{
    const struct rb_account_copy *copy = ctx;
    const size_t len = subject.len + queue.len;
    uint8_t *text = rb_alloc(NULL, len); /* the originals go with their last weight */
    rb_assert(text != NULL);
    struct rb_writer out = rb_writer_over(text, len);
    rb_write_slice(&out, subject);
    rb_write_slice(&out, queue);
    const struct rb_interest_key key = { .subject = rb_slice_of(text, subject.len),
                                         .queue = rb_slice_of(text + subject.len, queue.len),
                                         .kind = (uint8_t)copy->stage };
    struct rb_dests dests = { 0 };
    for (uint32_t dest = 0; dest < RB_DESTS_MAX; dest++) {
        dests = remote_weight[dest] == 0 ? dests : rb_dests_both(dests, rb_dests_one(dest));
    }
    if (copy->stage == CHECKS_LEAFS) {
        check_leafs(copy->account, key);
    } else {
        copy_dests(copy->account, &key, dests);
    }
    rb_free(NULL, text, len);
}

/* False: the stage has ended. */
static bool step(struct rb_account_copy *copy, uint32_t steps)
{
    struct rb_account *account = copy->account;
    if (copy->stage == COPIES) {
        return copy->follows &&
               rb_account_walk_table(account, &copy->shared, copy_dests, account, &steps);
    }
    struct rb_sublist *sublist = copy->stage == CHECKS_CLUSTER    ? account->sublist
                                 : copy->stage == CHECKS_GATEWAYS ? account->gateway_interest
                                 : account->leaf_interest != NULL ? account->leaf_interest->sublist
                                                                  : NULL;
    if (copy->own.sublist == NULL && sublist != NULL) {
        rb_sublist_walk_begin(&copy->own, sublist);
    }
    return rb_sublist_walk_on(&copy->own, check_one, copy, &steps);
}

static bool copy_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_account_copy *copy = RB_CONTAINER(chore, struct rb_account_copy, chore);
    struct rb_account *account = copy->account;
    for (uint32_t done = 0; copy->stage != DONE; done += FEW_STEPS) {
        if (done >= steps || (done > 0 && account->core->interest_behind != 0)) {
            return true;
        }
        copy->stage += !step(copy, FEW_STEPS);
    }
    if (copy->follows) {
        rb_leaf_interest_set_whole(account, true);
    } else {
        rb_account_free_copy(account);
    }
    return false;
}

static void set_follows(struct rb_account_copy *copy, bool follows, bool with_leafs)
{
    struct rb_account *account = copy->account;
    struct rb_interest_table *table = &account->record->interest;
    const uint64_t bit = UINT64_C(1) << account->core->options.shard_index;
    pthread_mutex_lock(&table->lock);
    table->followers = (table->followers & ~bit) | (follows ? bit : 0);
    table->leaf_followers = (table->leaf_followers & ~bit) | (with_leafs ? bit : 0);
    pthread_mutex_unlock(&table->lock);
    rb_leaf_interest_set_whole(account, false);
    rb_sublist_walk_end(&copy->own);
    copy->follows = follows;
    copy->with_leafs = with_leafs;
    copy->shared = (struct rb_interest_walk){ 0 };
    copy->stage = CHECKS_CLUSTER;
}

enum rb_err rb_account_follow(struct rb_account *account, bool with_leafs)
{
    const bool is_new = account->copy == NULL;
    if (!is_new && account->copy->follows && (account->copy->with_leafs || !with_leafs)) {
        return RB_OK;
    }
    if (is_new) {
        account->copy = rb_alloc(account->core->budget, sizeof(*account->copy));
        if (account->copy == NULL) {
            return RB_ERR_MEMORY;
        }
        account->copy->account = rb_account_hold(account);
        rb_chore_init(&account->copy->chore, "copying interest for leaf nodes", copy_some);
    }
    struct rb_account_copy *copy = account->copy;
    set_follows(copy, true, with_leafs);
    copy->stage = is_new ? COPIES : copy->stage;
    if (copy_some(&copy->chore, FIRST_STEPS)) {
        rb_chores_add(&account->core->chores, &copy->chore);
    }
    return RB_OK;
}

void rb_account_unfollow(struct rb_account *account)
{
    if (account->copy != NULL) {
        set_follows(account->copy, false, false);
        rb_chores_add(&account->core->chores, &account->copy->chore);
    }
}

void rb_account_free_copy(struct rb_account *account)
{
    struct rb_account_copy *copy = account->copy;
    if (copy != NULL) {
        rb_chore_cancel(&copy->chore);
        rb_sublist_walk_end(&copy->own);
        rb_account_release(account);
        account->copy = NULL;
        rb_free(account->core->budget, copy, sizeof(*copy));
    }
}
