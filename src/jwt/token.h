/* token.h - what all NATS JWTs have in common (docs/internals/operator.md).
 *
 *   base64url(header) . base64url(claims) . base64url(signature by the issuer)
 *
 * A token names keys by their ids (auth/nkey.h). So one of Ed25519 has its issuer's key, and is verified when it is read. The key
 * for one of ML-DSA is in the issuer's own JWT: whoever finds the issuer trustworthy also calls rb_jwt_is_signed_by().
 *
 * The functions of this folder do no I/O and read no clock. One that fails writes the reason into
 * `why`, as one line that is fit for the log.
 */
#pragma once

#include <stdint.h>

#include "ringbus/slice.h"

#define RB_JWT_BYTES_MAX (1u << 20)
#define RB_JWT_WHY_MAX 384

struct rb_jwt_texts {
    const struct rb_slice *items;
    uint32_t count;
};

/** The common claims of a token. Times are seconds since 1970; 0: none. */
struct rb_jwt {
    struct rb_slice text; /* the whole token */
    struct rb_slice issuer, subject, name, audience;
    struct rb_slice
        issuer_account;         /* whose signing key `issuer` is; empty: `issuer` is no such key */
    struct rb_slice public_key; /* the whole key of an operator, account or user */
    struct rb_jwt_texts tags;
    int64_t issued_s, expires_s, not_before_s;
};

bool rb_jwt_texts_have(const struct rb_jwt_texts *texts, struct rb_slice text);

/** `key` is the public key whose id is the token's issuer; it may be empty. */
bool rb_jwt_is_signed_by(const struct rb_jwt *jwt, struct rb_slice key);

/** The account for which the issuer has signed. */
static inline struct rb_slice rb_jwt_signed_for(const struct rb_jwt *jwt)
{
    return jwt->issuer_account.len > 0 ? jwt->issuer_account : jwt->issuer;
}

static inline bool rb_jwt_has_expired(const struct rb_jwt *jwt, int64_t now_s)
{
    return jwt->expires_s != 0 && now_s >= jwt->expires_s;
}

/** Returns why the token is not valid at that time; NULL: it is. */
const char *rb_jwt_why_untimely(const struct rb_jwt *jwt, int64_t now_s);

/** Returns "exp" without a look at the signature; 0: the token has none, or is damaged. */
int64_t rb_jwt_peek_expiry(struct rb_slice token);
/** The same for "iat". */
int64_t rb_jwt_peek_issued(struct rb_slice token);
/** Writes the claims as JSON, without a look at the signature, into room for `token.len` bytes. */
struct rb_slice rb_jwt_peek_claims(struct rb_slice token, uint8_t *out);

/** Writes a reason, with control characters escaped. Returns false. */
__attribute__((format(printf, 2, 3))) bool rb_jwt_refuse(char why[RB_JWT_WHY_MAX],
                                                         const char *format, ...);
