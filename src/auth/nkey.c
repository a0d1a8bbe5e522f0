/* nkey.c - nkeys: their text form, and Ed25519 and NaCl boxes through libsodium, which verifies a
 * signature in half of OpenSSL's time.
 *
 * 1. Text is decoded strictly: exact length, upper case, no padding, no bits left over, right
 *    checksum. So each key has one text, and texts may be compared instead of keys.
 * 2. A seed's two first bytes hold 'S' (5 bits), the kind (8 bits) and 3 zero bits.
 * 3. Secrets are wiped before their memory is released.
 * Source: RFC 4648 (base32, base64), RFC 8032 (Ed25519); checksum: CRC-16 with polynomial 0x1021
 * from 0, little-endian.
 */
#include "auth/nkey.h"

#include <sodium.h>
#include <string.h>

#include "ringbus/check.h"

#define PREFIX_SEED (18 << 3) /* S */
#define PUBLIC_BYTES (1 + RB_NKEY_RAW_BYTES + 2)
#define SEED_BYTES (2 + RB_NKEY_RAW_BYTES + 2)

/* ------------------------------------------------------------------ text */

static uint16_t checksum(const uint8_t *bytes, size_t len)
{
    uint32_t crc = 0;
    for (size_t i = 0; i < len; i++) {
        crc ^= (uint32_t)bytes[i] << 8;
        for (int bit = 0; bit < 8; bit++) {
            crc = (crc & 0x8000) != 0 ? crc << 1 ^ 0x1021 : crc << 1;
        }
    }
    return (uint16_t)crc;
}

static void put_checksum(uint8_t *bytes, size_t len)
{
    uint16_t crc = checksum(bytes, len);
    bytes[len] = (uint8_t)crc;
    bytes[len + 1] = (uint8_t)(crc >> 8);
}

static bool checksum_ok(const uint8_t *bytes, size_t len)
{
    return checksum(bytes, len - 2) == (bytes[len - 2] | bytes[len - 1] << 8);
}

/* The value of a character in an alphabet of 32 or 64; -1 when it is not in it. */
static int digit_of(const char *alphabet, uint8_t c)
{
    const char *found = c == '\0' ? NULL : strchr(alphabet, c);
    return found == NULL ? -1 : (int)(found - alphabet);
}

static const char base32[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
static const char base64_url[] = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
static const char base64_standard[] =
    "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";

/* Fills exactly `len` bytes from all of `text`, `bits` a character. False: invariant 1. */
static bool decode(const char *alphabet, uint32_t bits, struct rb_slice text, uint8_t *out,
                   size_t len)
{
    if (text.len != (len * 8 + bits - 1) / bits) {
        return false;
    }
    uint32_t held = 0, held_bits = 0;
    size_t at = 0;
    for (size_t i = 0; i < text.len; i++) {
        int digit = digit_of(alphabet, text.ptr[i]);
        if (digit < 0) {
            return false;
        }
        held = (held << bits | (uint32_t)digit) & 0xffff;
        held_bits += bits;
        if (held_bits >= 8) {
            held_bits -= 8;
            out[at++] = (uint8_t)(held >> held_bits);
        }
    }
    return (held & ((1u << held_bits) - 1)) == 0;
}

/* The reverse; NUL-terminated. */
static void encode(const char *alphabet, uint32_t bits, const uint8_t *bytes, size_t len, char *out)
{
    uint32_t held = 0, held_bits = 0;
    for (size_t i = 0; i < len; i++) {
        held = (held << 8 | bytes[i]) & 0xffff;
        held_bits += 8;
        while (held_bits >= bits) {
            held_bits -= bits;
            *out++ = alphabet[held >> held_bits & ((1u << bits) - 1)];
        }
    }
    if (held_bits > 0) {
        *out++ = alphabet[held << (bits - held_bits) & ((1u << bits) - 1)];
    }
    *out = '\0';
}

static bool known_kind(uint8_t prefix)
{
    switch (prefix) {
    case RB_NKEY_ACCOUNT:
    case RB_NKEY_CLUSTER:
    case RB_NKEY_SERVER:
    case RB_NKEY_OPERATOR:
    case RB_NKEY_USER:
    case RB_NKEY_CURVE:
        return true;
    default:
        return false;
    }
}

enum rb_err rb_nkey_decode_public(struct rb_slice text, enum rb_nkey_kind *ret_kind,
                                  uint8_t ret_key[RB_NKEY_RAW_BYTES])
{
    uint8_t raw[PUBLIC_BYTES];
    if (!decode(base32, 5, text, raw, sizeof(raw)) || !checksum_ok(raw, sizeof(raw)) ||
        !known_kind(raw[0])) {
        return RB_ERR_INVALID;
    }
    *ret_kind = (enum rb_nkey_kind)raw[0];
    memcpy(ret_key, raw + 1, RB_NKEY_RAW_BYTES);
    return RB_OK;
}

bool rb_nkey_is_public(struct rb_slice text, enum rb_nkey_kind kind)
{
    enum rb_nkey_kind found;
    uint8_t key[RB_NKEY_RAW_BYTES];
    return rb_nkey_decode_public(text, &found, key) == RB_OK && found == kind;
}

bool rb_nkey_is_any_public(struct rb_slice text)
{
    enum rb_nkey_kind found;
    uint8_t key[RB_NKEY_RAW_BYTES];
    return rb_nkey_decode_public(text, &found, key) == RB_OK;
}

void rb_nkey_encode_public(enum rb_nkey_kind kind, const uint8_t key[RB_NKEY_RAW_BYTES],
                           char ret_text[RB_NKEY_PUBLIC_LEN + 1])
{
    uint8_t raw[PUBLIC_BYTES];
    raw[0] = (uint8_t)kind;
    memcpy(raw + 1, key, RB_NKEY_RAW_BYTES);
    put_checksum(raw, sizeof(raw) - 2);
    encode(base32, 5, raw, sizeof(raw), ret_text);
}

void rb_nkey_encode_seed(const struct rb_nkey *nkey, char ret_text[RB_NKEY_SEED_LEN + 1])
{
    uint8_t raw[SEED_BYTES], prefix = (uint8_t)nkey->kind;
    raw[0] = (uint8_t)(PREFIX_SEED | prefix >> 5); /* invariant 2 */
    raw[1] = (uint8_t)(prefix << 3);
    memcpy(raw + 2, nkey->seed, RB_NKEY_RAW_BYTES);
    put_checksum(raw, sizeof(raw) - 2);
    encode(base32, 5, raw, sizeof(raw), ret_text);
    sodium_memzero(raw, sizeof(raw));
}

/* ------------------------------------------------------------------ key pairs */

/* Completes a pair whose kind and seed are there. */
static enum rb_err derive_public(struct rb_nkey *nkey)
{
    uint8_t secret[crypto_sign_SECRETKEYBYTES];
    bool ok = sodium_init() >= 0 &&
              (nkey->kind == RB_NKEY_CURVE
                   ? crypto_scalarmult_base(nkey->public_key, nkey->seed)
                   : crypto_sign_seed_keypair(nkey->public_key, secret, nkey->seed)) == 0;
    sodium_memzero(secret, sizeof(secret));
    return ok ? RB_OK : RB_ERR_MEMORY; /* any 32 bytes are a private key */
}

enum rb_err rb_nkey_from_seed(struct rb_slice text, struct rb_nkey *ret_nkey)
{
    uint8_t raw[SEED_BYTES];
    struct rb_nkey nkey = { 0 };
    enum rb_err err = RB_ERR_INVALID;
    if (decode(base32, 5, text, raw, sizeof(raw)) && checksum_ok(raw, sizeof(raw))) {
        uint8_t prefix = (uint8_t)(raw[0] << 5 | raw[1] >> 3);
        if ((raw[0] & 0xf8) == PREFIX_SEED && (raw[1] & 7) == 0 && known_kind(prefix)) {
            nkey.kind = (enum rb_nkey_kind)prefix;
            memcpy(nkey.seed, raw + 2, RB_NKEY_RAW_BYTES);
            err = derive_public(&nkey);
        }
    }
    if (err == RB_OK) {
        *ret_nkey = nkey;
    }
    rb_nkey_wipe(&nkey);
    sodium_memzero(raw, sizeof(raw));
    return err;
}

enum rb_err rb_nkey_generate(struct rb_env *env, enum rb_nkey_kind kind, struct rb_nkey *ret_nkey)
{
    rb_assert(known_kind((uint8_t)kind));
    struct rb_nkey nkey = { .kind = kind };
    env->entropy(env->ctx, nkey.seed, sizeof(nkey.seed));
    enum rb_err err = derive_public(&nkey);
    if (err == RB_OK) {
        *ret_nkey = nkey;
    }
    rb_nkey_wipe(&nkey);
    return err;
}

void rb_nkey_wipe(struct rb_nkey *nkey)
{
    sodium_memzero(nkey, sizeof(*nkey));
}

/* ------------------------------------------------------------------ signatures */

enum rb_err rb_nkey_sign(const struct rb_nkey *nkey, struct rb_slice message,
                         uint8_t ret_signature[RB_NKEY_SIGNATURE_BYTES])
{
    if (nkey->kind == RB_NKEY_CURVE) {
        return RB_ERR_INVALID;
    }
    uint8_t secret[crypto_sign_SECRETKEYBYTES];
    memcpy(secret, nkey->seed, RB_NKEY_RAW_BYTES);
    memcpy(secret + RB_NKEY_RAW_BYTES, nkey->public_key, RB_NKEY_RAW_BYTES);
    (void)crypto_sign_detached(ret_signature, NULL, message.ptr, message.len, secret);
    sodium_memzero(secret, sizeof(secret));
    return RB_OK;
}

bool rb_nkey_verify(const uint8_t key[RB_NKEY_RAW_BYTES], struct rb_slice message,
                    const uint8_t signature[RB_NKEY_SIGNATURE_BYTES])
{
    return crypto_sign_verify_detached(signature, message.ptr, message.len, key) == 0;
}

enum rb_err rb_nkey_decode_signature(struct rb_slice text, bool padded,
                                     uint8_t ret[RB_NKEY_SIGNATURE_BYTES])
{
    uint8_t raw[RB_NKEY_SIGNATURE_BYTES];
    bool ok = decode(base64_url, 6, text, raw, sizeof(raw));
    if (!ok && padded && text.len == RB_NKEY_SIGNATURE_LEN + 2 &&
        memcmp(text.ptr + RB_NKEY_SIGNATURE_LEN, "==", 2) == 0) {
        ok = decode(base64_standard, 6, rb_slice_of(text.ptr, RB_NKEY_SIGNATURE_LEN), raw,
                    sizeof(raw));
    }
    if (!ok) {
        return RB_ERR_INVALID;
    }
    memcpy(ret, raw, sizeof(raw));
    return RB_OK;
}

void rb_nkey_encode_signature(const uint8_t signature[RB_NKEY_SIGNATURE_BYTES],
                              char ret_text[RB_NKEY_SIGNATURE_LEN + 1])
{
    encode(base64_url, 6, signature, RB_NKEY_SIGNATURE_BYTES, ret_text);
}

bool rb_nkey_verify_text(struct rb_slice key, struct rb_slice message, struct rb_slice signature,
                         bool padded)
{
    enum rb_nkey_kind kind;
    uint8_t raw_key[RB_NKEY_RAW_BYTES], raw_signature[RB_NKEY_SIGNATURE_BYTES];
    return rb_nkey_decode_public(key, &kind, raw_key) == RB_OK &&
           rb_nkey_decode_signature(signature, padded, raw_signature) == RB_OK &&
           rb_nkey_verify(raw_key, message, raw_signature);
}

/* ------------------------------------------------------------------ boxes */

#define BOX_VERSION RB_S("xkv1")
#define BOX_HEAD_BYTES (4 + crypto_box_NONCEBYTES)
_Static_assert(RB_NKEY_BOX_BYTES == BOX_HEAD_BYTES + crypto_box_MACBYTES, "version, nonce, tag");

static bool decode_curve(struct rb_slice text, uint8_t ret_key[RB_NKEY_RAW_BYTES])
{
    enum rb_nkey_kind kind;
    return rb_nkey_decode_public(text, &kind, ret_key) == RB_OK && kind == RB_NKEY_CURVE;
}

bool rb_nkey_seal(const struct rb_nkey *own, struct rb_slice receiver, struct rb_env *env,
                  struct rb_slice message, uint8_t *out)
{
    uint8_t key[RB_NKEY_RAW_BYTES], *nonce = out + BOX_VERSION.len;
    memcpy(out, BOX_VERSION.ptr, BOX_VERSION.len);
    env->entropy(env->ctx, nonce, crypto_box_NONCEBYTES);
    return decode_curve(receiver, key) && crypto_box_easy(out + BOX_HEAD_BYTES, message.ptr,
                                                          message.len, nonce, key, own->seed) == 0;
}

bool rb_nkey_open(const struct rb_nkey *own, struct rb_slice sender, struct rb_slice box,
                  uint8_t *out)
{
    uint8_t key[RB_NKEY_RAW_BYTES];
    return box.len >= RB_NKEY_BOX_BYTES && rb_slice_starts(box, BOX_VERSION) &&
           decode_curve(sender, key) &&
           crypto_box_open_easy(out, box.ptr + BOX_HEAD_BYTES, box.len - BOX_HEAD_BYTES,
                                box.ptr + BOX_VERSION.len, key, own->seed) == 0;
}
