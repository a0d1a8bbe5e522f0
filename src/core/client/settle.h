/* settle.h - gives accounts the imports and mappings of a new policy, in slices.
 *
 *   MAKING --all are made, and take effect at once--> SHADOWING --each subscription--> DROPPING
 *
 * 1. New mappings and imports are made while the old ones are in force. A new service listens
 *    beside the old one and takes no request before its round.
 * 2. Each subscription then gets the shadows of the new imports before it loses the others: other
 *    shards see at most a change of weight, so no messages are lost, and none comes twice.
 * 3. Unchanged imports and mappings stay, and are only pointed to the new policy.
 * 4. A reload validates a connection before it gets new shadows, so a user that it removes gets
 *    nothing of the imports that it adds.
 */
#pragma once

#include "core/account/account.h"

enum rb_settling_stage { RB_SETTLING_MAKING, RB_SETTLING_SHADOWING, RB_SETTLING_DROPPING };

/** One account's change. Zeroed: none is under way. */
struct rb_settling {
    struct rb_account *account;
    enum rb_settling_stage stage;
    bool keeps_imports, keeps_mappings;
    enum rb_err err;
    uint32_t mapping_at, import_at; /* in account->policy */
    struct rb_imports imports;      /* new ones until they take effect, then the old ones */
    struct rb_mappings *mappings;   /* the same */
    struct rb_list importers;       /* of the account; their shadows are still its old_shadows */
    struct rb_list *conn_at;        /* in account->conns: the next one */
    struct rb_visit subs;           /* of the connection before it */
};

/**
 * Goes on with a change, or begins one for a stale account.
 * True: there is more to do. At its end `settling->err` is RB_ERR_MEMORY if
 * imports or mappings are missing.
 */
bool rb_settle_some(struct rb_settling *settling, struct rb_account *account, uint32_t *steps);
/** The same as a whole. */
[[nodiscard]] enum rb_err rb_settle(struct rb_account *account);
/** True if that is as quick as an operation of a client. */
bool rb_settles_at_once(const struct rb_account *account);

/** For login.c: `conn` leaves its account. */
void rb_settling_forget(const struct rb_conn *conn);
