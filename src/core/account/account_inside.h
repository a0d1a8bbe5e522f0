/* account_inside.h - shared by account.c (subscriptions, shadows), imports.c and settle.c. */
#pragma once

#include "core/account/account.h"

bool rb_account_shadow_equal(const void *item, struct rb_slice key);
uint64_t rb_account_shadow_hash(const void *item);
/** Tells this shard's leaf nodes of a change of its sublists. */
void rb_account_announce(struct rb_account *account, const struct rb_interest_news *news);
enum rb_err rb_account_make_shadows(struct rb_account *account, struct rb_slice subject,
                                    struct rb_slice queue, struct rb_sub *sub);
/** Removes what first_shadow() finds for `sub` from `map`; the caller owns the list. */
struct rb_shadow *rb_account_take_shadows(struct rb_map *map, const struct rb_sub *sub);
void rb_account_free_shadows(struct rb_account *account, struct rb_shadow *shadow);

/* share.c */
/** Makes a sublist that matches in the table, too, unless there is one. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_account_need_sublist(struct rb_account *account,
                                                  enum rb_interest_kind kind,
                                                  struct rb_sublist **sublist);
/** Sets a weight in the table, and tells the shards concerned. Errors: as rb_interest_set. */
RB_MUST_CHECK enum rb_err rb_account_share(struct rb_account *account,
                                           const struct rb_interest_key *key, uint32_t dest,
                                           uint32_t weight);
/** The last subscription of this shard has gone: the table learns that now, or after the turn. */
void rb_account_withdraw(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                         bool at_once);
/** Calls hooks.interest, if this shard watches subjects of the account. */
void rb_account_tell_watches(struct rb_account *account, struct rb_slice subject);
/** Sets `beyond_cluster` on all shards. */
void rb_accounts_reach_beyond(struct rb_core *core);
/** Logs that memory was refused for a key. */
void rb_account_say_unknown(const struct rb_account *account, const struct rb_interest_key *key);

/* copy.c */
/** Brings one weight of the copy up to date, if there is a copy. */
void rb_account_copy_key(struct rb_account *account, const struct rb_interest_key *key,
                         uint32_t dest);
void rb_account_free_copy(struct rb_account *account);

/* imports.c */
/** Prepares `ret_imports` for the imports of `own`. */
RB_MUST_CHECK enum rb_err rb_imports_begin(const struct rb_policy_account *own,
                                           struct rb_imports *ret_imports);
/**
 * Makes an import of account->policy and adds it to `imports`. A service listens at once, and takes
 * requests from account->import_round `round` on.
 */
RB_MUST_CHECK enum rb_err rb_imports_add(struct rb_account *account, struct rb_imports *imports,
                                         const struct rb_import *import, uint32_t round);
/** Removes the last ones. False: there are more. */
bool rb_imports_drop(struct rb_account *account, struct rb_imports *imports, uint32_t *steps);
/** True for the same texts and the same exporters, in the same order. */
bool rb_imports_same(const struct rb_policy *before, const struct rb_policy_account *was,
                     const struct rb_policy *policy, const struct rb_policy_account *own);
/** Points unchanged imports to account->source. */
void rb_imports_turn(struct rb_account *account);
bool rb_mappings_same(const struct rb_policy_account *was, const struct rb_policy_account *own);
