/* keys.c - the encryption of nats-server's files.
 *
 * Each stream, block and consumer has a random seed. Its key file is that seed, sealed with a key that comes from the
 * server's; the file's length tells the cipher. Small files are sealed with the seed: nonce, ciphertext, tag. A block is
 * combined with a key stream, so only the checksums of its records guard it.
 */
#include <errno.h>

#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <sodium.h>

#include "js/natsstore/natsstore_inside.h"
#include "ringbus/check.h"

#define SEED_BYTES 32u
#define TAG_BYTES 16u
#define CHACHA_NONCE_BYTES 24u
#define AES_NONCE_BYTES 16u

static bool open_aes(const uint8_t seed[SEED_BYTES], const uint8_t *nonce, uint8_t *text,
                     size_t len)
{
    int done;
    EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
    const bool good =
        ctx != NULL && EVP_DecryptInit_ex(ctx, EVP_aes_256_gcm(), NULL, NULL, NULL) == 1 &&
        EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_IVLEN, AES_NONCE_BYTES, NULL) == 1 &&
        EVP_DecryptInit_ex(ctx, NULL, NULL, seed, nonce) == 1 &&
        EVP_DecryptUpdate(ctx, text, &done, text, (int)len) == 1 &&
        EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, text + len) == 1 &&
        EVP_DecryptFinal_ex(ctx, text + len, &done) == 1;
    EVP_CIPHER_CTX_free(ctx);
    return good;
}

bool rb_natsstore_unseal(const struct rb_natsstore_key *key, struct rb_out *file)
{
    if (key->cipher == RB_NATSSTORE_PLAIN) {
        return true;
    }
    const size_t nonce_len = key->cipher == RB_NATSSTORE_AES ? AES_NONCE_BYTES : CHACHA_NONCE_BYTES;
    if (file->len < nonce_len + TAG_BYTES) {
        return false;
    }
    uint8_t *text = file->bytes + nonce_len;
    const size_t len = file->len - nonce_len - TAG_BYTES;
    const bool good =
        key->cipher == RB_NATSSTORE_AES
            ? open_aes(key->seed, file->bytes, text, len)
            : crypto_aead_xchacha20poly1305_ietf_decrypt_detached(
                  text, NULL, text, len, text + len, NULL, 0, file->bytes, key->seed) == 0;
    memmove(file->bytes, text, len);
    file->len = len;
    return good;
}

/* The nonce is a big-endian counter of AES's blocks. */
static void count_on(const uint8_t *nonce, uint64_t offset, uint8_t out[AES_NONCE_BYTES])
{
    uint64_t carry = offset / AES_NONCE_BYTES;
    for (uint32_t i = AES_NONCE_BYTES; i-- > 0; carry >>= 8) {
        carry += nonce[i];
        out[i] = (uint8_t)carry;
    }
}

void rb_natsstore_decrypt(const struct rb_natsstore_key *key, uint64_t offset, uint8_t *block,
                          size_t len)
{
    if (key->cipher == RB_NATSSTORE_CHACHA) {
        (void)crypto_stream_xchacha20_xor_ic(block, block, len, key->nonce,
                                             offset / RB_NATSSTORE_CIPHER_BYTES, key->seed);
    } else if (key->cipher == RB_NATSSTORE_AES) {
        int done;
        uint8_t counter[AES_NONCE_BYTES];
        count_on(key->nonce, offset, counter);
        EVP_CIPHER_CTX *ctx = EVP_CIPHER_CTX_new();
        rb_assert(ctx != NULL);
        const bool good =
            EVP_DecryptInit_ex(ctx, EVP_aes_256_ctr(), NULL, key->seed, counter) == 1 &&
            EVP_DecryptUpdate(ctx, block, &done, block, (int)len) == 1;
        rb_assert(good);
        EVP_CIPHER_CTX_free(ctx);
    }
}

static bool open_with(const char *secret, const char *context, struct rb_slice file,
                      struct rb_natsstore_key *ret_key)
{
    uint8_t bytes[CHACHA_NONCE_BYTES + SEED_BYTES + TAG_BYTES];
    struct rb_out copy = { .bytes = bytes, .len = file.len };
    const bool aes = file.len == AES_NONCE_BYTES + SEED_BYTES + TAG_BYTES;
    struct rb_natsstore_key key = { .cipher = aes ? RB_NATSSTORE_AES : RB_NATSSTORE_CHACHA };
    if (secret[0] == '\0' || (!aes && file.len != sizeof(bytes)) ||
        HMAC(EVP_sha256(), secret, (int)strlen(secret), (const uint8_t *)context, strlen(context),
             key.seed, NULL) == NULL) {
        return false;
    }
    memcpy(bytes, file.ptr, file.len);
    if (!rb_natsstore_unseal(&key, &copy)) {
        return false;
    }
    memcpy(key.seed, bytes, sizeof(key.seed));
    memcpy(key.nonce, file.ptr, sizeof(key.nonce));
    *ret_key = key;
    return true;
}

int rb_natsstore_key_open(const struct rb_natsstore *store, const char *directory, const char *name,
                          const char *context, struct rb_natsstore_key *ret_key)
{
    struct rb_out file = { .budget = NULL };
    int result = rb_natsstore_load(directory, name, &file);
    *ret_key = (struct rb_natsstore_key){ .cipher = RB_NATSSTORE_PLAIN };
    if (result == 0 && (sodium_init() < 0 ||
                        (!open_with(store->key, context, rb_out_slice(&file), ret_key) &&
                         !open_with(store->prev_key, context, rb_out_slice(&file), ret_key)))) {
        result = EKEYREJECTED;
    }
    rb_out_deinit(&file);
    return result == ENOENT ? 0 : result;
}
