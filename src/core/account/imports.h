/* imports.h - builds and removes an account's imports and the shadows of its subscriptions, as a reload needs it. */
#pragma once

#include "core/account/account.h"

/* account.c */
bool rb_account_shadow_equal(const void *item, struct rb_slice key);
uint64_t rb_account_shadow_hash(const void *item);
enum rb_err rb_account_make_shadows(struct rb_account *account, struct rb_slice subject,
                                    struct rb_slice queue, struct rb_sub *sub);
/** Removes what first_shadow() finds for `sub` from `map`; the caller owns the list. */
struct rb_shadow *rb_account_take_shadows(struct rb_map *map, const struct rb_sub *sub);
void rb_account_free_shadows(struct rb_account *account, struct rb_shadow *shadow);

/* imports.c */
/** Prepares `ret_imports` for the imports of `own`. */
[[nodiscard]] enum rb_err rb_imports_begin(const struct rb_policy_account *own,
                                           struct rb_imports *ret_imports);
/**
 * Makes an import of account->policy and adds it to `imports`. A service listens at once, and takes
 * requests from account->import_round `round` on.
 */
[[nodiscard]] enum rb_err rb_imports_add(struct rb_account *account, struct rb_imports *imports,
                                         const struct rb_import *import, uint32_t round);
/** Removes the last ones. False: there are more. */
bool rb_imports_drop(struct rb_account *account, struct rb_imports *imports, uint32_t *steps);
/** True for the same texts and the same exporters, in the same order. */
bool rb_imports_same(const struct rb_policy *before, const struct rb_policy_account *was,
                     const struct rb_policy *policy, const struct rb_policy_account *own);
/** Points unchanged imports to account->source. */
void rb_imports_turn(struct rb_account *account);
bool rb_mappings_same(const struct rb_policy_account *was, const struct rb_policy_account *own);
