/* trust.h - the operators whose accounts a server accepts, and their requests. */
#pragma once

#include "jwt/token.h"
#include "ringbus/mem.h"

struct rb_jwt_operator {
    struct rb_jwt jwt;
    struct rb_jwt_texts signing_keys, public_keys; /* their ids, and in that order the keys */
    struct rb_slice account_server_url, system_account;
    struct rb_slice server_version; /* the least that it asks for; empty: any */
    bool strict;                    /* only signing keys may sign, its own and those of accounts */
};

/** Operator mode, as the configuration has it. Lies in the policy's arena. */
struct rb_trust {
    const struct rb_jwt_operator *operators;
    uint32_t operator_count;
    struct rb_jwt_texts keys, public_keys; /* trusted_keys: their ids, and in that order the keys */
    uint8_t barred_algorithms;             /* as in rb_policy */
    struct rb_jwt_texts pinned_accounts;   /* none: every account may log in */
    struct rb_slice sentinel;              /* a user's JWT for clients without one; empty: none */
};

/** Sets `keys` to the ids of `public_keys`. False: memory refused. */
[[nodiscard]] bool rb_trust_name_keys(struct rb_arena *arena, struct rb_trust *trust);

/** Checks signature and fields. The result lies in `arena`. */
bool rb_jwt_operator_read(struct rb_arena *arena, struct rb_slice token,
                          struct rb_jwt_operator *ret_operator, char why[RB_JWT_WHY_MAX]);

enum rb_trust_level {
    RB_TRUST_NONE,
    RB_TRUST_IDENTITY, /* the key of a strict operator, which may not sign */
    RB_TRUST_STRICT,   /* a signing key of a strict operator */
    RB_TRUST_FULL,
};
enum rb_trust_level rb_trust_level(const struct rb_trust *trust, struct rb_slice key);
/** Returns the operators' public key with this id of ML-DSA; empty: they have none. */
struct rb_slice rb_trust_public_key(const struct rb_trust *trust, struct rb_slice id);
/** Returns when the last operator with that key expires; 0: never, or none has it. */
int64_t rb_trust_expiry(const struct rb_trust *trust, struct rb_slice key);

#define RB_TRUST_EXPIRED "Operator JWT has expired"
bool rb_trust_has_expired(const struct rb_trust *trust, struct rb_slice key, int64_t now_s);

/** A request to delete accounts. */
struct rb_jwt_deletion {
    struct rb_jwt jwt;
    struct rb_jwt_texts accounts;
};

/** Checks that a trusted key has signed it. The result lies in `arena`. */
bool rb_jwt_deletion_read(struct rb_arena *arena, struct rb_slice token,
                          const struct rb_trust *trust, struct rb_jwt_deletion *ret_deletion,
                          char why[RB_JWT_WHY_MAX]);
