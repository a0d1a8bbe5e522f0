/* account_inside.h - declarations shared by the files of this room. */
#pragma once

#include "core/account/imports.h"

/** Tells this shard's leaf nodes of a change of its sublists. */
void rb_account_announce(struct rb_account *account, const struct rb_interest_news *news);

/* share.c */
/** Makes a sublist that matches in the table, too, unless there is one. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_account_need_sublist(struct rb_account *account,
                                                  enum rb_interest_kind kind,
                                                  struct rb_sublist **sublist);
/** Sets a weight in the table, and tells the shards concerned. Errors: as rb_interest_set. */
[[nodiscard]] enum rb_err rb_account_share(struct rb_account *account,
                                           const struct rb_interest_key *key, uint32_t dest,
                                           uint32_t weight);
/** The last subscription of this shard has gone: the table learns that now, or after the turn. */
void rb_account_withdraw(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                         bool at_once);
/** Calls hooks.interest, if this shard watches subjects of the account. */
void rb_account_tell_watches(struct rb_account *account, struct rb_slice subject);
/** Sets `beyond_cluster` on all shards. */
void rb_accounts_reach_beyond(struct rb_core *core);

/* copy.c */
/** Brings one weight of the copy up to date, if there is a copy. */
void rb_account_copy_key(struct rb_account *account, const struct rb_interest_key *key,
                         uint32_t dest);
void rb_account_free_copy(struct rb_account *account);
