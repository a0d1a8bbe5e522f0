/* token.h - what all NATS JWTs have in common (docs/internals/operator.md).
 *
 *   base64url(header) . base64url(claims) . base64url(Ed25519 signature by the issuer)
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

/** The common claims of a token whose signature is right. Times are seconds since 1970; 0: none. */
struct rb_jwt {
    struct rb_slice text; /* the whole token */
    struct rb_slice issuer, subject, name, audience;
    struct rb_slice
        issuer_account; /* whose signing key `issuer` is; empty: `issuer` is no such key */
    struct rb_jwt_texts tags;
    int64_t issued_s, expires_s, not_before_s;
};

bool rb_jwt_texts_have(const struct rb_jwt_texts *texts, struct rb_slice text);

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
