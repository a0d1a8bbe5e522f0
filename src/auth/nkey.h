/* nkey.h - nkeys: Ed25519 and ML-DSA keys as text; the first letter names the kind of owner
 * (docs/internals/connections.md).
 *
 *   public key, 56 characters: base32( prefix | 32 bytes | CRC-16 )
 *   seed,       58 characters: base32( 'S' and prefix, 2 bytes | 32 bytes | CRC-16 )
 *
 * The text of an ML-DSA key goes on with "PQ" and a digit, and has 2,108 to 4,156 characters. So JWTs name it by its *id*, a digest of
 * 60, 85 or 111 characters. The id of an Ed25519 key is that key.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/env.h"
#include "ringbus/errors.h"
#include "ringbus/slice.h"

#define RB_NKEY_PUBLIC_LEN 56
#define RB_NKEY_PUBLIC_LEN_MAX 4156
#define RB_NKEY_ID_LEN_MAX 111
#define RB_NKEY_SEED_LEN 58
#define RB_NKEY_RAW_BYTES 32
#define RB_NKEY_SIGNATURE_BYTES 64
#define RB_NKEY_SIGNATURE_LEN 86 /* base64url without padding */
#define RB_NKEY_SIGNATURE_LEN_MAX 6170

/** Prefix bytes; the letter is the first of the text. */
enum rb_nkey_kind {
    RB_NKEY_ACCOUNT = 0,        /* A */
    RB_NKEY_CLUSTER = 2 << 3,   /* C */
    RB_NKEY_SERVER = 13 << 3,   /* N */
    RB_NKEY_OPERATOR = 14 << 3, /* O */
    RB_NKEY_USER = 20 << 3,     /* U */
    RB_NKEY_CURVE = 23 << 3,    /* X: X25519, for sealing, not for signing */
};

/** Each is a bit, so that a uint8_t holds a set of them. */
enum rb_nkey_algorithm : uint8_t {
    RB_NKEY_NO_ALGORITHM = 0,
    RB_NKEY_ML_DSA_44 = 1,
    RB_NKEY_ML_DSA_65 = 2,
    RB_NKEY_ML_DSA_87 = 4,
    RB_NKEY_ED25519 = 8,
};
#define RB_NKEY_ML_DSA (RB_NKEY_ML_DSA_44 | RB_NKEY_ML_DSA_65 | RB_NKEY_ML_DSA_87)

/** The algorithm of a public key or an id that is known to be valid. */
enum rb_nkey_algorithm rb_nkey_algorithm_of(struct rb_slice text);
static inline bool rb_nkey_is_ml_dsa(struct rb_slice text)
{
    return (rb_nkey_algorithm_of(text) & RB_NKEY_ML_DSA) != 0;
}
/** By its name in a JWT's header and in allowed_algorithms. */
enum rb_nkey_algorithm rb_nkey_algorithm_named(struct rb_slice name);
const char *rb_nkey_algorithm_name(enum rb_nkey_algorithm algorithm);

/** A key pair of Ed25519 or X25519. Wipe it with rb_nkey_wipe. */
struct rb_nkey {
    enum rb_nkey_kind kind;
    uint8_t seed[RB_NKEY_RAW_BYTES], public_key[RB_NKEY_RAW_BYTES];
};

/** RB_ERR_INVALID: no public key of Ed25519 or X25519, a wrong checksum, lower case, another length. */
[[nodiscard]] enum rb_err rb_nkey_decode_public(struct rb_slice text, enum rb_nkey_kind *ret_kind,
                                                uint8_t ret_key[RB_NKEY_RAW_BYTES]);
/** True for a public key of that kind. For one of ML-DSA only if OpenSSL can verify with it. */
bool rb_nkey_is_public(struct rb_slice text, enum rb_nkey_kind kind);
/** The same for any kind. */
bool rb_nkey_is_any_public(struct rb_slice text);
/** True for the id of a key of that kind. */
bool rb_nkey_is_id(struct rb_slice text, enum rb_nkey_kind kind);
/** Returns the id of a public key of ML-DSA, in `room`, and any other text as it is. */
struct rb_slice rb_nkey_id(struct rb_slice text, char room[RB_NKEY_ID_LEN_MAX + 1]);
#define RB_NKEY_NEEDS_OPENSSL "ML-DSA needs OpenSSL 3.5 or later"
/** Returns the end of an error about a key, id or seed that is refused: ": " and a likely reason, or "". */
const char *rb_nkey_hint(struct rb_slice text);
/** True for a text that looks like a seed, which no message may show. */
bool rb_nkey_is_secret(struct rb_slice text);
void rb_nkey_encode_public(enum rb_nkey_kind kind, const uint8_t key[RB_NKEY_RAW_BYTES],
                           char ret_text[RB_NKEY_PUBLIC_LEN + 1]);

/** A seed and what follows from it. RB_ERR_INVALID: not a seed; RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_nkey_from_seed(struct rb_slice text, struct rb_nkey *ret_nkey);
/** A new pair from `env`'s entropy. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_nkey_generate(struct rb_env *env, enum rb_nkey_kind kind,
                                           struct rb_nkey *ret_nkey);
void rb_nkey_encode_seed(const struct rb_nkey *nkey, char ret_text[RB_NKEY_SEED_LEN + 1]);
void rb_nkey_wipe(struct rb_nkey *nkey);
/** RB_ERR_INVALID: a curve key cannot sign. */
[[nodiscard]] enum rb_err rb_nkey_sign(const struct rb_nkey *nkey, struct rb_slice message,
                                       uint8_t ret_signature[RB_NKEY_SIGNATURE_BYTES]);
/** Ed25519 (RFC 8032). A key of small order verifies nothing. Takes some 100 us. */
bool rb_nkey_verify(const uint8_t key[RB_NKEY_RAW_BYTES], struct rb_slice message,
                    const uint8_t signature[RB_NKEY_SIGNATURE_BYTES]);

/**
 * A signature in CONNECT: base64url without padding; `padded`: also standard base64 with it, as
 * nats-server takes for users and not for proxies. RB_ERR_INVALID.
 */
[[nodiscard]] enum rb_err rb_nkey_decode_signature(struct rb_slice text, bool padded,
                                                   uint8_t ret[RB_NKEY_SIGNATURE_BYTES]);
void rb_nkey_encode_signature(const uint8_t signature[RB_NKEY_SIGNATURE_BYTES],
                              char ret_text[RB_NKEY_SIGNATURE_LEN + 1]);
/** True when the owner of public key `key` has signed `message`. All as text. */
bool rb_nkey_verify_text(struct rb_slice key, struct rb_slice message, struct rb_slice signature,
                         bool padded);

/** For whom a nonce is signed. A signature of ML-DSA holds only for that use. */
enum rb_nkey_use : uint8_t { RB_NKEY_FOR_CLIENT, RB_NKEY_FOR_LEAF, RB_NKEY_FOR_PROXY };

/** As rb_nkey_verify_text, for a signature in CONNECT. */
bool rb_nkey_verify_nonce(struct rb_slice key, struct rb_slice nonce, struct rb_slice signature,
                          enum rb_nkey_use use);

/** The texts with which a seed's owner logs in. */
struct rb_nkey_proof {
    char key[RB_NKEY_PUBLIC_LEN_MAX + 1], signature[RB_NKEY_SIGNATURE_LEN_MAX + 1];
};
/** Signs a hub's nonce with a seed of either algorithm. False: `seed` is none that can sign here. */
[[nodiscard]] bool rb_nkey_prove_leaf(struct rb_slice seed, struct rb_slice nonce,
                                      struct rb_nkey_proof *ret_proof);

#define RB_NKEY_BOX_BYTES 44 /* that a box has beside its message */

/**
 * Encrypts `message` for the owner of the public curve key `receiver`, into RB_NKEY_BOX_BYTES more
 * bytes at `out`. False: that is no usable key.
 */
bool rb_nkey_seal(const struct rb_nkey *own, struct rb_slice receiver, struct rb_env *env,
                  struct rb_slice message, uint8_t *out);
/** The reverse. False: the box is damaged, or not from `sender` to `own`. */
bool rb_nkey_open(const struct rb_nkey *own, struct rb_slice sender, struct rb_slice box,
                  uint8_t *out);
