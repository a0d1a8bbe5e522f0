/* share.h - an account's interest as the whole server knows it: changes of its interest table
 * (core/sublist/interest.h), and who is told of them (docs/internals/shards.md, "Interest").
 *
 * 1. A change is told only to the shards that have a use for it: those with a route for the account,
 *    with an inbound gateway, with leaf nodes of the account, or with a watch on the subject.
 * 2. A notice names the key, and its receiver reads the weights from the table. So notices of
 *    different shards may arrive in any order.
 * 3. The server's own subscriptions and shadows leave the table at the end of the turn, since one
 *    turn often replaces them: a publisher on another shard must find the old or the new ones.
 */
#pragma once

#include "core/account/account.h"

/** Sets the interest of a peer or gateway whose connection this shard has. False: no memory. */
bool rb_account_remote(struct rb_account *account, const struct rb_interest_key *key, uint32_t dest,
                       uint32_t weight);
/** Reports that memory was refused for a key. */
void rb_account_say_unknown(const struct rb_account *account, const struct rb_interest_key *key);
/** Takes a notice of another shard. */
void rb_account_notice(struct rb_account *account, const struct rb_interest_notice *notice);

static inline struct rb_interest_sum rb_account_weights(const struct rb_account *account,
                                                        const struct rb_interest_key *key,
                                                        uint32_t dest)
{
    return rb_interest_get(&account->core->interest, &account->record->interest, key, dest);
}
/** Counts the shards with plain interest of any sort (RB_QUEUE_IMPORT, RB_QUEUE_SERVER). */
uint32_t rb_account_plain_weight(const struct rb_account *account, struct rb_slice subject);
/** Counts the sources of interest in this cluster and its spokes: 0, 1, or more for more. */
uint32_t rb_account_source_count(const struct rb_account *account, struct rb_slice subject,
                                 struct rb_slice queue);
/** True if the table has keys. */
static inline bool rb_account_has_keys(const struct rb_account_record *record)
{
    return atomic_load(&record->interest.kinds) != 0;
}

/** Matches in account->gateway_interest. NULL: no other cluster has interest in the account. */
const struct rb_match *rb_account_match_gateways(struct rb_account *account,
                                                 struct rb_slice subject,
                                                 struct rb_match_hint *hint);

/** A walk through the table, as rb_interest_walk_on. */
static inline bool rb_account_walk_table(const struct rb_account *account,
                                         struct rb_interest_walk *walk, rb_interest_visit visit,
                                         void *ctx, uint32_t *steps)
{
    return rb_interest_walk_on(&account->core->interest, &account->record->interest, walk, visit,
                               ctx, steps);
}

/** A walk through all that a link is told at its beginning. Zeroed at first. */
struct rb_account_walk {
    struct rb_sublist_walk own;
    struct rb_interest_walk shared;
    bool in_table;
};
/** Visits the members of RB_QUEUE_SERVER, then the table. False: it has ended, and is zeroed. */
bool rb_account_walk_on(struct rb_account *account, struct rb_account_walk *walk,
                        rb_interest_visit visit, void *ctx, uint32_t *steps);
/** Ends it early; harmless after its end. */
void rb_account_walk_end(struct rb_account_walk *walk);
/**
 * Returns the account in a slot, made if only other shards have it and its table has keys; NULL:
 * there is none. *ret_more: later slots are in use.
 */
struct rb_account *rb_account_in_slot(struct rb_core *core, uint32_t slot, bool *ret_more);

/**
 * Keeps a copy of the table in the account's sublists, for the leaf nodes of this shard. They hear of
 * each copied key as of new interest. The plain interest of other leaf nodes is part of it from the
 * first call `with_leafs` on. RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_account_follow(struct rb_account *account, bool with_leafs);
/** Gives the copy up, in slices. */
void rb_account_unfollow(struct rb_account *account);

/** Call in each turn when the mail has been taken from the inbox, before it is read. */
void rb_accounts_begin_turn(struct rb_core *core);
/** Call before the mail is published (invariant 3). */
void rb_accounts_end_turn(struct rb_core *core);
