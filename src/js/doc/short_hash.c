/* short_hash.c - the first bytes of a SHA-256, each as a digit of base 62. */
#include "js/doc/short_hash.h"

#include <openssl/evp.h>

bool rb_js_short_hash(struct rb_slice text, char out[RB_JS_SHORT_HASH_LEN + 1])
{
    static const char digits[] = "0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    uint8_t digest[EVP_MAX_MD_SIZE];
    const bool done = EVP_Digest(text.ptr, text.len, digest, NULL, EVP_sha256(), NULL) == 1;
    memset(out, 0, RB_JS_SHORT_HASH_LEN + 1);
    for (uint32_t i = 0; done && i < RB_JS_SHORT_HASH_LEN; i++) {
        out[i] = digits[digest[i] % 62];
    }
    return done;
}
