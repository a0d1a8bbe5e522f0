/* jwt_rig.h - keys that are the same in each run, and tokens that they sign. */
#pragma once

#include "auth/nkey.h"
#include "jwt/trust.h"

#define JWT_LIMITS                                                                                 \
    "\"limits\":{\"subs\":-1,\"payload\":-1,\"conn\":-1,\"leaf\":-1,\"imports\":-1,\"exports\":-"  \
    "1}"

struct jwt_key {
    struct rb_nkey pair;
    char text[RB_NKEY_PUBLIC_LEN + 1];
    struct rb_slice name;
};

struct jwt_rig {
    struct rb_arena *arena; /* has the tokens */
    struct jwt_key root, account, other, signer, user, server, curve;
    struct rb_trust trust;
};

void jwt_rig_init(struct jwt_rig *rig);
void jwt_rig_deinit(struct jwt_rig *rig);
/**
 * Signs `claims`, in which @O, @A, @B, @K, @U, @N and @X stand for the rig's keys in their order, and
 * @T for `inner`. A NUL follows the token.
 */
struct rb_slice jwt_sign(struct jwt_rig *rig, const struct jwt_key *issuer, struct rb_slice claims,
                         struct rb_slice inner);
/** The account @A. `top`, `nats`: further members, each with a comma behind it. */
struct rb_slice jwt_account(struct jwt_rig *rig, const char *top, const char *nats);
/** Its user @U, signed by the account or by @K. */
struct rb_slice jwt_user(struct jwt_rig *rig, bool by_signer, const char *top, const char *nats);
