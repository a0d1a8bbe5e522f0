/* account.h - an account's JWT as a policy.
 *
 *   token --rb_jwt_account_read--> policy without imports --rb_jwt_link--> policy with the imports
 *                                                                          that exporters permit
 *
 * In both, accounts[0] is the account. The first is made once for a token. The second is made anew
 * when an exporter changes or an activation token expires, and checks only the activation tokens of ML-DSA.
 */
#pragma once

#include "auth/policy.h"
#include "jwt/callout.h"
#include "jwt/token.h"
#include "jwt/trust.h"

struct rb_jwt_rules;

struct rb_jwt_revocations {
    uint32_t count;
    struct rb_jwt_revocation {
        struct rb_slice key; /* or "*" */
        int64_t until_s;     /* tokens that were issued until then are void */
    } items[];               /* by key */
};

struct rb_jwt_signer {
    struct rb_slice key, public_key;  /* its id, and all of it */
    const struct rb_jwt_rules *scope; /* NULL: its users have rules of their own */
    uint64_t scope_hash;              /* of the scope's template; 0: none */
};

struct rb_jwt_import {
    struct rb_import import; /* without the exporter's index */
    struct rb_slice exporter;
    const struct rb_jwt *activation; /* NULL: none */
};

/** What an account's JWT has beyond struct rb_policy_account. */
struct rb_jwt_account {
    struct rb_jwt jwt;                /* it expires with its operator at the latest */
    enum rb_trust_level issuer_level; /* these two as the configuration had them */
    int64_t operator_expires_s;
    const struct rb_jwt_signer
        *signers; /* by key; its own too, unless it or the operator is strict */
    const struct rb_jwt_import *imports;
    uint32_t signer_count, import_count;
    const struct rb_jwt_revocations *revocations;     /* of users; NULL: none */
    const struct rb_permissions *default_permissions; /* NULL: everything */
    const struct rb_callout *callout;                 /* NULL: none */
    const char *left_out;      /* the first part that is unusable; NULL: none */
    uint8_t barred_algorithms; /* as in rb_policy; `signers` has none of them */
    bool no_bearers;
    bool strict; /* only `signers` may sign, also where the account's name is a key */
};

/**
 * Checks signature, issuer and fields, but not the times. Returns a sealed policy with one count
 * and no id yet; NULL: the token is refused.
 */
struct rb_policy *rb_jwt_account_read(struct rb_slice token, const struct rb_trust *trust,
                                      char why[RB_JWT_WHY_MAX]);
/** Checks only that the token is an account's, and its signature where the key is known. It lies in `arena`. */
bool rb_jwt_account_glance(struct rb_arena *arena, struct rb_slice token,
                           const struct rb_trust *trust, struct rb_jwt *ret_jwt,
                           char why[RB_JWT_WHY_MAX]);

/** False: `trust` says something else about the account's issuer, so the token must be read again. */
bool rb_jwt_account_fits(const struct rb_jwt_account *account, const struct rb_trust *trust);
/** True if `account` was issued before `other`, or in the same second with fewer revocations. */
bool rb_jwt_account_precedes(const struct rb_jwt_account *account,
                             const struct rb_jwt_account *other);

/** NULL: the key may not sign for the account. */
const struct rb_jwt_signer *rb_jwt_signer(const struct rb_jwt_account *account,
                                          struct rb_slice key);
/** `revocations` may be NULL. */
bool rb_jwt_is_revoked(const struct rb_jwt_revocations *revocations, const struct rb_jwt *jwt);

/** The account's name for people: that of its JWT, if it has one. */
static inline struct rb_slice rb_jwt_account_label(const struct rb_policy_account *account)
{
    return account->claims != NULL && account->claims->jwt.name.len > 0 ? account->claims->jwt.name
                                                                        : account->name;
}

struct rb_jwt_linker {
    /** Returns an exporter as rb_jwt_account_read made it, with its id set; NULL: it is unknown. */
    const struct rb_policy *(*find)(void *ctx, struct rb_slice account);
    /** Hears of each import that is left out. */
    void (*refused)(void *ctx, const struct rb_jwt_import *import, const char *why);
    void *ctx;
    int64_t now_s;
    struct rb_slice system_account; /* empty: there is none */
};

/**
 * Returns a sealed policy with one count; NULL: memory refused. *ret_due_s: when the account expires
 * or an activation token begins or ends; 0: never.
 */
const struct rb_policy *rb_jwt_link(const struct rb_policy *read,
                                    const struct rb_jwt_linker *linker, int64_t *ret_due_s);
