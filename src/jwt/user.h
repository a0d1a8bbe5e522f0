/* user.h - a user's JWT, and whether its account admits it. */
#pragma once

#include "auth/policy.h"
#include "base/zone.h"
#include "jwt/token.h"
#include "ringbus/transport.h"

/** Permissions as a token has them: "subject" or "subject queue". */
struct rb_jwt_lists {
    struct rb_jwt_texts publish_allow, publish_deny, subscribe_allow, subscribe_deny;
    bool publishes_nothing; /* an empty allow list stands beside a deny list */
    bool responses;
    int64_t responses_max, responses_ttl_ns; /* 0: the default */
};

struct rb_jwt_network {
    struct rb_addr addr;
    uint32_t prefix_bits;
};

/** Seconds of the day; a range whose end is before its start crosses midnight. */
struct rb_jwt_hours {
    int32_t start_s, end_s;
};

/** What a user may do: from its own JWT, or from the template of a scoped signing key. */
struct rb_jwt_rules {
    struct rb_jwt_lists lists;
    int64_t subscriptions, payload; /* below 0: no limit */
    const struct rb_jwt_network *networks;
    const struct rb_jwt_hours *hours;
    uint32_t network_count, hours_count;
    struct rb_slice zone; /* of `hours`; empty: the server's */
    uint32_t types;       /* RB_TYPE_* */
    bool bearer, proxy_required;
    const char *flaw; /* why a network or a time is invalid; NULL: all are valid */
    bool given;       /* the token has any of these fields */
};

struct rb_jwt_user {
    struct rb_arena *arena; /* this struct lies in it as well */
    uint32_t ref_count;     /* of one thread */
    struct rb_jwt jwt;
    struct rb_slice tags_json; /* jwt.tags as an array; empty: there are none */
    struct rb_rates rates;     /* of its tags */
    bool passes_publishers;    /* likewise */
    /** Its own; rb_jwt_admit puts those of its scope here, without networks, hours and zone. */
    struct rb_jwt_rules rules;
    const struct rb_permissions *permissions; /* NULL: the account's default ones */
    uint64_t scope_hash;                      /* of its signing key when it was admitted */
    bool delegated;                           /* it is the answer of an auth callout */
    struct rb_jwt_user *sentinel; /* with which that client came; holds a count. NULL: none */
};

/** Checks the fields, but leaves the times and a signature of ML-DSA to rb_jwt_admit. Gives one count. NULL: it is refused. */
struct rb_jwt_user *rb_jwt_user_read(struct rb_slice token, char why[RB_JWT_WHY_MAX]);
void rb_jwt_user_release(struct rb_jwt_user *user); /* NULL is allowed */

/** The token for monitors and advisories. Empty for a bearer's, which is as good as a password. */
static inline struct rb_slice rb_jwt_user_shown(const struct rb_jwt_user *user)
{
    return user->rules.bearer || user->delegated ? RB_S("") : user->jwt.text;
}

/** The connection that brings a user's JWT. */
struct rb_jwt_login {
    uint32_t type; /* one of RB_TYPE_* */
    const struct rb_addr *peer;
    struct rb_slice nonce, signature;
    bool by_proxy; /* a trusted proxy has vouched for it */
    uint64_t wall_ns;
    struct rb_zones *zones;
};

enum rb_jwt_admission { RB_JWT_ADMITTED, RB_JWT_REFUSED, RB_JWT_NEEDS_PROXY };

/**
 * Decides a login, and applies the scope of the user's signing key. `account` NULL: the caller has
 * checked the issuer, and ML-DSA is refused. *ret_lifetime_ns: until the user expires or its hours end; 0: for ever.
 */
enum rb_jwt_admission rb_jwt_admit(struct rb_jwt_user *user, const struct rb_jwt_account *account,
                                   const struct rb_jwt_login *login, uint64_t *ret_lifetime_ns,
                                   char why[RB_JWT_WHY_MAX]);

enum rb_jwt_standing {
    RB_JWT_STANDS,
    RB_JWT_ACCOUNT_EXPIRED, /* or deleted */
    RB_JWT_REVOKED,
    RB_JWT_NO_BEARERS,
    RB_JWT_SIGNER_CHANGED, /* its signing key was removed, or has another scope */
};

/** Judges an admitted user by a new JWT of its account; `account` NULL: that was deleted. */
enum rb_jwt_standing rb_jwt_standing(const struct rb_jwt_user *user,
                                     const struct rb_jwt_account *account, int64_t now_s);
