/* mldsa.c - see mldsa.h.
 *
 * 1. Algorithms and parameters go by name, through calls that OpenSSL 3.0 has. So a program that was built with 3.0 has ML-DSA
 *    wherever it loads 3.5.
 * 2. No error stays in the thread's queue, where TLS would take it for its own.
 */
#include "auth/mldsa.h"

#include <openssl/crypto.h>
#include <openssl/err.h>
#include <openssl/evp.h>
#include <string.h>

bool rb_mldsa_available(void)
{
    return OpenSSL_version_num() >= 0x30500000;
}

/* OpenSSL only reads the parameters that it is given. */
static OSSL_PARAM octets(const char *name, const void *bytes, size_t len)
{
    return OSSL_PARAM_construct_octet_string(name, (void *)(uintptr_t)bytes, len);
}

bool rb_mldsa_verify(const struct rb_mldsa *set, const uint8_t *key, const char *context,
                     struct rb_slice message, const uint8_t *signature)
{
    const OSSL_PARAM params[] = { octets("context-string", context, strlen(context)),
                                  OSSL_PARAM_END };
    EVP_PKEY *signer =
        EVP_PKEY_new_raw_public_key_ex(nullptr, set->name, nullptr, key, set->key_bytes);
    EVP_MD_CTX *check = EVP_MD_CTX_new();
    const bool verified =
        signer != nullptr && check != nullptr &&
        EVP_DigestVerifyInit_ex(check, nullptr, nullptr, nullptr, nullptr, signer, params) == 1 &&
        EVP_DigestVerify(check, signature, set->signature_bytes, message.ptr, message.len) == 1;
    EVP_MD_CTX_free(check);
    EVP_PKEY_free(signer);
    ERR_clear_error();
    return verified;
}

static EVP_PKEY *pair_of_seed(const struct rb_mldsa *set, const uint8_t seed[RB_MLDSA_SEED_BYTES])
{
    OSSL_PARAM params[] = { octets("seed", seed, RB_MLDSA_SEED_BYTES), OSSL_PARAM_END };
    EVP_PKEY_CTX *maker = EVP_PKEY_CTX_new_from_name(nullptr, set->name, nullptr);
    EVP_PKEY *pair = nullptr;
    if (maker != nullptr && EVP_PKEY_fromdata_init(maker) == 1) {
        (void)EVP_PKEY_fromdata(maker, &pair, EVP_PKEY_KEYPAIR, params);
    }
    EVP_PKEY_CTX_free(maker);
    return pair;
}

bool rb_mldsa_sign(const struct rb_mldsa *set, const uint8_t seed[RB_MLDSA_SEED_BYTES],
                   const char *context, struct rb_slice message, uint8_t *ret_key,
                   uint8_t *ret_signature)
{
    int yes = 1;
    const OSSL_PARAM params[] = { octets("context-string", context, strlen(context)),
                                  OSSL_PARAM_construct_int("deterministic", &yes), OSSL_PARAM_END };
    size_t key_bytes = set->key_bytes, signature_bytes = set->signature_bytes;
    EVP_PKEY *pair = pair_of_seed(set, seed);
    EVP_MD_CTX *signing = EVP_MD_CTX_new();
    const bool done =
        pair != nullptr && signing != nullptr &&
        EVP_PKEY_get_raw_public_key(pair, ret_key, &key_bytes) == 1 &&
        EVP_DigestSignInit_ex(signing, nullptr, nullptr, nullptr, nullptr, pair, params) == 1 &&
        EVP_DigestSign(signing, ret_signature, &signature_bytes, message.ptr, message.len) == 1;
    EVP_MD_CTX_free(signing);
    EVP_PKEY_free(pair);
    ERR_clear_error();
    return done;
}
