/* nkey.c - nkeys: their text form, and Ed25519 and NaCl boxes through libsodium, which verifies a
 * signature in half of OpenSSL's time. mldsa.c has the signatures of ML-DSA.
 *
 * 1. Text is decoded strictly: exact length, upper case, no padding, no bits left over, right
 *    checksum. So each key has one text, and texts may be compared instead of keys.
 * 2. A seed's two first bytes hold 'S' (5 bits), the kind (8 bits) and 3 zero bits.
 * 3. Secrets are wiped before their memory is released.
 * 4. The head of an ML-DSA text has 5 bits for each of its first letters: the kind, 'P', 'Q' and the digit of the parameter set.
 *    One bit for "id" and three zero bits follow. An id has the digest of its key's head and bytes. A seed's head has 'S' in
 *    front, and seven zero bits behind the digit.
 * Source: RFC 4648 (base32, base64), RFC 8032 (Ed25519); checksum: CRC-16 with polynomial 0x1021
 * from 0, little-endian.
 */
#include "auth/nkey.h"

#include <openssl/evp.h>
#include <sodium.h>
#include <string.h>

#include "auth/mldsa.h"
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

/* ------------------------------------------------------------------ texts of ML-DSA (invariant 4) */

#define PQ_HEAD_BYTES 3
#define PQ_SEED_HEAD_BYTES 4
#define PQ_SEED_LEN 61
#define PQ_BYTES_MAX (PQ_HEAD_BYTES + RB_MLDSA_KEY_BYTES_MAX + 2)

static const struct pq_set {
    enum rb_nkey_algorithm algorithm;
    uint8_t digit;
    struct rb_mldsa mldsa;
    const EVP_MD *(*digest)(void);
    size_t digest_bytes;
} pq_sets[] = {
    { RB_NKEY_ML_DSA_44, '2', { "ML-DSA-44", 1312, 2420 }, EVP_sha256, 32 },
    { RB_NKEY_ML_DSA_65, '3', { "ML-DSA-65", 1952, 3309 }, EVP_sha384, 48 },
    { RB_NKEY_ML_DSA_87, '5', { "ML-DSA-87", 2592, 4627 }, EVP_sha512, 64 },
};

/* A public key or an id. */
struct pq_text {
    const struct pq_set *set;
    enum rb_nkey_kind kind;
    uint8_t raw[PQ_BYTES_MAX];
};

/* Returns the letter behind "PQ" in the text of a key, an id or a seed; 0: it has none. */
static uint8_t pq_digit(struct rb_slice text)
{
    const size_t at = rb_nkey_is_secret(text) ? 2 : 1;
    return text.len > RB_NKEY_SEED_LEN && memcmp(text.ptr + at, "PQ", 2) == 0 ? text.ptr[at + 2]
                                                                              : 0;
}

/* Goes by the first letters alone. */
static const struct pq_set *pq_set_of(struct rb_slice text)
{
    for (size_t i = 0; i < _Countof(pq_sets); i++) {
        if (pq_sets[i].digit == pq_digit(text)) {
            return &pq_sets[i];
        }
    }
    return nullptr;
}

static bool can_sign(uint8_t prefix)
{
    return known_kind(prefix) && prefix != RB_NKEY_CURVE;
}

static bool decode_pq(struct rb_slice text, bool is_id, struct pq_text *out)
{
    out->set = pq_set_of(text);
    if (out->set == nullptr) {
        return false;
    }
    const size_t len =
        PQ_HEAD_BYTES + (is_id ? out->set->digest_bytes : out->set->mldsa.key_bytes) + 2;
    if (!decode(base32, 5, text, out->raw, len) || !checksum_ok(out->raw, len)) {
        return false;
    }
    out->kind = (enum rb_nkey_kind)(out->raw[0] & 0xf8);
    return can_sign((uint8_t)out->kind) && (out->raw[2] & 0x0f) == (is_id ? 8 : 0);
}

/* `key` has its bytes behind the head. */
static void encode_pq(struct pq_text *key, bool is_id, char *ret_text)
{
    const size_t len = PQ_HEAD_BYTES + (is_id ? key->set->digest_bytes : key->set->mldsa.key_bytes);
    const uint32_t head = (uint32_t)key->kind << 16 | ('P' - 'A') << 14 | ('Q' - 'A') << 9 |
                          (uint32_t)digit_of(base32, key->set->digit) << 4 | (is_id ? 8 : 0);
    for (uint32_t i = 0; i < PQ_HEAD_BYTES; i++) {
        key->raw[i] = (uint8_t)(head >> (16 - 8 * i));
    }
    put_checksum(key->raw, len);
    encode(base32, 5, key->raw, len + 2, ret_text);
}

/* ------------------------------------------------------------------ texts of either algorithm */

enum rb_nkey_algorithm rb_nkey_algorithm_of(struct rb_slice text)
{
    const struct pq_set *set = pq_set_of(text);
    return set == nullptr ? RB_NKEY_ED25519 : set->algorithm;
}

enum rb_nkey_algorithm rb_nkey_algorithm_named(struct rb_slice name)
{
    for (size_t i = 0; i < _Countof(pq_sets); i++) {
        if (rb_slice_equal(name, rb_slice_text(pq_sets[i].mldsa.name))) {
            return pq_sets[i].algorithm;
        }
    }
    return rb_slice_equal_fold(name, RB_S("ed25519")) ||
                   rb_slice_equal_fold(name, RB_S("ed25519-nkey"))
               ? RB_NKEY_ED25519
               : RB_NKEY_NO_ALGORITHM;
}

const char *rb_nkey_algorithm_name(enum rb_nkey_algorithm algorithm)
{
    for (size_t i = 0; i < _Countof(pq_sets); i++) {
        if (pq_sets[i].algorithm == algorithm) {
            return pq_sets[i].mldsa.name;
        }
    }
    return "ed25519";
}

/* False: `text` is not what `is_id` asks for. */
static bool kind_of_text(struct rb_slice text, bool is_id, enum rb_nkey_kind *ret_kind)
{
    struct pq_text key;
    if (!decode_pq(text, is_id, &key)) {
        return rb_nkey_decode_public(text, ret_kind, key.raw) == RB_OK;
    }
    *ret_kind = key.kind;
    return is_id || rb_mldsa_available();
}

bool rb_nkey_is_public(struct rb_slice text, enum rb_nkey_kind kind)
{
    enum rb_nkey_kind found;
    return kind_of_text(text, false, &found) && found == kind;
}

bool rb_nkey_is_any_public(struct rb_slice text)
{
    enum rb_nkey_kind found;
    return kind_of_text(text, false, &found);
}

bool rb_nkey_is_id(struct rb_slice text, enum rb_nkey_kind kind)
{
    enum rb_nkey_kind found;
    return kind_of_text(text, true, &found) && found == kind;
}

struct rb_slice rb_nkey_id(struct rb_slice text, char room[RB_NKEY_ID_LEN_MAX + 1])
{
    struct pq_text key;
    uint8_t digest[EVP_MAX_MD_SIZE];
    if (!decode_pq(text, false, &key) ||
        EVP_Digest(key.raw, PQ_HEAD_BYTES + key.set->mldsa.key_bytes, digest, nullptr,
                   key.set->digest(), nullptr) != 1) {
        return text;
    }
    memcpy(key.raw + PQ_HEAD_BYTES, digest, key.set->digest_bytes);
    encode_pq(&key, true, room);
    return rb_slice_text(room);
}

const char *rb_nkey_hint(struct rb_slice text)
{
    struct pq_text key;
    return pq_digit(text) == 'W'          ? ": ringbus does not support X-Wing, only X25519"
           : pq_set_of(text) == nullptr   ? ""
           : !rb_mldsa_available()        ? ": " RB_NKEY_NEEDS_OPENSSL
           : decode_pq(text, true, &key)  ? ": that is the id of an ML-DSA key"
           : decode_pq(text, false, &key) ? ": that is a whole ML-DSA key"
                                          : "";
}

bool rb_nkey_is_secret(struct rb_slice text)
{
    return (text.len == RB_NKEY_SEED_LEN || text.len == PQ_SEED_LEN) && text.ptr[0] == 'S';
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

static bool decode_base64(struct rb_slice text, bool padded, uint8_t *out, size_t len)
{
    const struct rb_slice padding = rb_slice_of("==", (3 - len % 3) % 3);
    return decode(base64_url, 6, text, out, len) ||
           (padded && rb_slice_ends(text, padding) &&
            decode(base64_standard, 6, rb_slice_of(text.ptr, text.len - padding.len), out, len));
}

enum rb_err rb_nkey_decode_signature(struct rb_slice text, bool padded,
                                     uint8_t ret[RB_NKEY_SIGNATURE_BYTES])
{
    uint8_t raw[RB_NKEY_SIGNATURE_BYTES];
    if (!decode_base64(text, padded, raw, sizeof(raw))) {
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

/* Only ML-DSA has a `context`. */
static bool verify_in(const char *context, struct rb_slice key, struct rb_slice message,
                      struct rb_slice signature, bool padded)
{
    enum rb_nkey_kind kind;
    struct pq_text pq;
    uint8_t raw[RB_MLDSA_SIGNATURE_BYTES_MAX];
    if (decode_pq(key, false, &pq)) {
        return decode_base64(signature, padded, raw, pq.set->mldsa.signature_bytes) &&
               rb_mldsa_verify(&pq.set->mldsa, pq.raw + PQ_HEAD_BYTES, context, message, raw);
    }
    return rb_nkey_decode_public(key, &kind, pq.raw) == RB_OK &&
           rb_nkey_decode_signature(signature, padded, raw) == RB_OK &&
           rb_nkey_verify(pq.raw, message, raw);
}

bool rb_nkey_verify_text(struct rb_slice key, struct rb_slice message, struct rb_slice signature,
                         bool padded)
{
    return verify_in("", key, message, signature, padded);
}

static const char *const nonce_contexts[] = {
    [RB_NKEY_FOR_CLIENT] = "NATS client auth nonce v1",
    [RB_NKEY_FOR_LEAF] = "NATS leaf auth nonce v1",
    [RB_NKEY_FOR_PROXY] = "NATS proxy auth nonce v1",
};

bool rb_nkey_verify_nonce(struct rb_slice key, struct rb_slice nonce, struct rb_slice signature,
                          enum rb_nkey_use use)
{
    return verify_in(nonce_contexts[use], key, nonce, signature, use != RB_NKEY_FOR_PROXY);
}

static bool prove_with_pq(struct rb_slice seed, struct rb_slice nonce, struct rb_nkey_proof *proof)
{
    uint8_t raw[PQ_SEED_HEAD_BYTES + RB_MLDSA_SEED_BYTES + 2] = {};
    uint8_t signature[RB_MLDSA_SIGNATURE_BYTES_MAX];
    struct pq_text key = { .set = pq_set_of(seed) };
    const bool valid = rb_nkey_is_secret(seed) && decode(base32, 5, seed, raw, sizeof(raw)) &&
                       checksum_ok(raw, sizeof(raw)) && (raw[3] & 0x7f) == 0;
    key.kind = (enum rb_nkey_kind)((raw[0] << 5 | raw[1] >> 3) & 0xf8);
    const bool done =
        valid && can_sign((uint8_t)key.kind) &&
        rb_mldsa_sign(&key.set->mldsa, raw + PQ_SEED_HEAD_BYTES, nonce_contexts[RB_NKEY_FOR_LEAF],
                      nonce, key.raw + PQ_HEAD_BYTES, signature);
    sodium_memzero(raw, sizeof(raw));
    if (done) {
        encode_pq(&key, false, proof->key);
        encode(base64_url, 6, signature, key.set->mldsa.signature_bytes, proof->signature);
    }
    return done;
}

bool rb_nkey_prove_leaf(struct rb_slice seed, struct rb_slice nonce,
                        struct rb_nkey_proof *ret_proof)
{
    if (pq_set_of(seed) != nullptr) {
        return prove_with_pq(seed, nonce, ret_proof);
    }
    struct rb_nkey nkey;
    uint8_t signature[RB_NKEY_SIGNATURE_BYTES];
    const bool done =
        rb_nkey_from_seed(seed, &nkey) == RB_OK && rb_nkey_sign(&nkey, nonce, signature) == RB_OK;
    if (done) {
        rb_nkey_encode_signature(signature, ret_proof->signature);
        rb_nkey_encode_public(nkey.kind, nkey.public_key, ret_proof->key);
    }
    rb_nkey_wipe(&nkey);
    return done;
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
