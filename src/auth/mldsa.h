/* mldsa.h - ML-DSA (FIPS 204) on raw bytes, through OpenSSL. nkey.h has the keys' texts. */
#pragma once

#include "ringbus/slice.h"

#define RB_MLDSA_SEED_BYTES 32
#define RB_MLDSA_KEY_BYTES_MAX 2592
#define RB_MLDSA_SIGNATURE_BYTES_MAX 4627

/** One of the three parameter sets. */
struct rb_mldsa {
    const char *name; /* in JWTs, and in OpenSSL */
    size_t key_bytes, signature_bytes;
};

/** False if the OpenSSL that this process has loaded is older than 3.5. The other functions then fail. */
bool rb_mldsa_available(void);
/** `key` and `signature` have the sizes of `set`. `context` says what the signature is for, and may be "". */
bool rb_mldsa_verify(const struct rb_mldsa *set, const uint8_t *key, const char *context,
                     struct rb_slice message, const uint8_t *signature);
/** Signs deterministically, and writes the seed's public key, too. */
[[nodiscard]] bool rb_mldsa_sign(const struct rb_mldsa *set,
                                 const uint8_t seed[RB_MLDSA_SEED_BYTES], const char *context,
                                 struct rb_slice message, uint8_t *ret_key, uint8_t *ret_signature);
