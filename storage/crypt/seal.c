/* seal.c - keys, headers and pages of encrypted files (seal.h).
 *
 *   key text --HMAC--> secret --HMAC(cipher, salt)--> page key --AEAD(counter; file, page)--> tag
 *
 * 1. No nonce is used twice, and neither disk nor memory has to remember that: each run of pages gets
 *    a new salt, and so a key of its own, when its bytes are fixed. So crashes, rewritten pages, copies
 *    of a store and snapshots of the machine make no difference. The salt is random, and also depends
 *    on the run's bytes and place, in case a resumed machine repeats its random numbers.
 * 2. No byte of a page is given out unless its tag holds. Parity only suggests a correction.
 * 3. A header is also a batch header of the log, of a version that no log reads. So a server that
 *    knows nothing of encryption refuses the log, and writes nothing.
 */
#include "storage/crypt/seal.h"

#include <stdlib.h>
#include <string.h>
#if defined(__aarch64__)
#include <sys/auxv.h>
#endif

#include <openssl/crypto.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#define XXH_INLINE_ALL
#include <xxhash.h>

#include "ringbus/check.h"
#include "ringbus/disk.h"

#define PAGE RB_DISK_ALIGN
#define SECTOR RB_SEAL_SECTOR_BYTES

/* A header: invariant 3 gives its first bytes and its checksum. */
#define HEADER_BEGIN "RBWB\xFF\xFF\x80\x00"
#define HEADER_SEED UINT64_C(0x52696E674275734C)
#define HEADER_VERSION 1
#define HEADER_MAC_AT 32
#define HEADER_CHECKSUM_AT 120

/* A seal: salt, counter, tag, parity. */
#define SALT_BYTES 12
#define COUNTER_BYTES 4
#define TAG_AT (SALT_BYTES + COUNTER_BYTES)
#define TAG_BYTES 16
#define PARITY_AT (TAG_AT + TAG_BYTES)

#define NONCE_BYTES 12

/** A cipher with the key of one salt. */
struct keyed {
    EVP_CIPHER_CTX *ctx;
    enum rb_seal_cipher cipher; /* 0: it has no key */
    enum rb_seal_key key;
    uint8_t salt[SALT_BYTES];
};

struct rb_sealer {
    const struct rb_seal_keys *keys;
    struct rb_env *env;
    struct keyed sealing, opening;
    struct rb_seal_run run; /* under the salt of `sealing` */
    uint32_t counter;       /* its pages that are sealed */
};

/** Exclusive or of a page's 8-byte words, and of the bytes of each sector. */
struct parity {
    uint64_t words;
    uint8_t sectors[PAGE / SECTOR];
};
_Static_assert(PARITY_AT + sizeof(struct parity) == RB_SEAL_BYTES, "a seal has no padding");

/* ---- keys ---- */

static bool mac(struct rb_slice key, struct rb_slice text, uint8_t out[RB_SEAL_SECRET_BYTES])
{
    return HMAC(EVP_sha256(), key.ptr, (int)key.len, text.ptr, text.len, out, NULL) != NULL;
}

static struct rb_slice secret_of(const struct rb_seal_keys *keys, enum rb_seal_key key)
{
    rb_assert(keys->given[key]);
    return rb_slice_of(keys->secrets[key], RB_SEAL_SECRET_BYTES);
}

static const EVP_CIPHER *evp_of(enum rb_seal_cipher cipher)
{
    return cipher == RB_SEAL_AES ? EVP_aes_256_gcm() : EVP_chacha20_poly1305();
}

enum rb_err rb_seal_keys_init(struct rb_seal_keys *keys, struct rb_slice key,
                              struct rb_slice prev_key, enum rb_seal_cipher cipher)
{
    const struct rb_slice texts[] = { [RB_SEAL_KEY] = key, [RB_SEAL_PREV_KEY] = prev_key };
    EVP_CIPHER *fetched = EVP_CIPHER_fetch(NULL, EVP_CIPHER_get0_name(evp_of(cipher)), NULL);
    bool good = fetched != NULL;
    EVP_CIPHER_free(fetched);
    *keys = (struct rb_seal_keys){ .cipher = cipher };
    for (uint32_t i = 0; i < 2 && good; i++) {
        keys->given[i] = texts[i].len > 0;
        good =
            !keys->given[i] || mac(RB_S("ringbus encryption at rest"), texts[i], keys->secrets[i]);
    }
    return good ? RB_OK : RB_ERR_UNSUPPORTED;
}

void rb_seal_keys_deinit(struct rb_seal_keys *keys)
{
    OPENSSL_cleanse(keys, sizeof(*keys));
}

enum rb_seal_cipher rb_seal_faster_cipher(void)
{
#if defined(__x86_64__)
    return __builtin_cpu_supports("aes") ? RB_SEAL_AES : RB_SEAL_CHACHA;
#elif defined(__aarch64__)
    return (getauxval(AT_HWCAP) & HWCAP_AES) != 0 ? RB_SEAL_AES : RB_SEAL_CHACHA;
#else
    return RB_SEAL_CHACHA;
#endif
}

/* ---- headers ---- */

struct rb_seal_header rb_seal_header_draw(const struct rb_seal_keys *keys, struct rb_env *env,
                                          uint32_t group_pages)
{
    struct rb_seal_header header = { .key = RB_SEAL_KEY,
                                     .cipher = keys->cipher,
                                     .group_pages = group_pages };
    env->entropy(env->ctx, header.id, sizeof(header.id));
    return header;
}

static uint64_t checksum_of(const uint8_t *sector)
{
    return XXH3_64bits_withSeed(sector, HEADER_CHECKSUM_AT, HEADER_SEED);
}

bool rb_seal_header_encode(const struct rb_seal_keys *keys, const struct rb_seal_header *header,
                           uint8_t *sectors, uint32_t count)
{
    memset(sectors, 0, SECTOR);
    struct rb_writer writer = rb_writer_over(sectors, HEADER_MAC_AT);
    rb_write_slice(&writer, RB_S(HEADER_BEGIN));
    rb_write_u16(&writer, HEADER_VERSION);
    rb_write_u16(&writer, (uint16_t)header->cipher);
    rb_write_u32(&writer, header->group_pages);
    rb_write_slice(&writer, rb_slice_of(header->id, sizeof(header->id)));
    bool good = mac(secret_of(keys, header->key), rb_slice_of(sectors, HEADER_MAC_AT),
                    sectors + HEADER_MAC_AT);
    writer = rb_writer_over(sectors + HEADER_CHECKSUM_AT, 8);
    rb_write_u64(&writer, checksum_of(sectors));
    for (uint32_t i = 1; i < count; i++) {
        memcpy(sectors + i * SECTOR, sectors, SECTOR);
    }
    return good;
}

static enum rb_seal_found decode_header(const struct rb_seal_keys *keys, const uint8_t *sector,
                                        struct rb_seal_header *ret_header)
{
    struct rb_reader reader = rb_reader_over(rb_slice_of(sector, HEADER_MAC_AT));
    struct rb_reader end = rb_reader_over(rb_slice_of(sector + HEADER_CHECKSUM_AT, 8));
    if (!rb_slice_equal(rb_read_slice(&reader, sizeof(HEADER_BEGIN) - 1), RB_S(HEADER_BEGIN)) ||
        rb_read_u64(&end) != checksum_of(sector)) {
        return RB_SEAL_NOTHING;
    }
    uint16_t version = rb_read_u16(&reader);
    uint16_t cipher = rb_read_u16(&reader);
    struct rb_seal_header header = { .cipher = cipher, .group_pages = rb_read_u32(&reader) };
    memcpy(header.id, rb_read_slice(&reader, sizeof(header.id)).ptr, sizeof(header.id));
    if (version != HEADER_VERSION || (cipher != RB_SEAL_AES && cipher != RB_SEAL_CHACHA) ||
        (header.group_pages != 1 && header.group_pages != RB_SEAL_GROUP_PAGES)) {
        return RB_SEAL_NEWER;
    }
    for (header.key = RB_SEAL_KEY; header.key <= RB_SEAL_PREV_KEY; header.key++) {
        uint8_t expected[RB_SEAL_SECRET_BYTES];
        if (keys->given[header.key] &&
            mac(secret_of(keys, header.key), rb_slice_of(sector, HEADER_MAC_AT), expected) &&
            CRYPTO_memcmp(expected, sector + HEADER_MAC_AT, sizeof(expected)) == 0) {
            *ret_header = header;
            return RB_SEAL_HEADER;
        }
    }
    return RB_SEAL_OTHER_KEY;
}

enum rb_seal_found rb_seal_header_find(const struct rb_seal_keys *keys, struct rb_slice bytes,
                                       struct rb_seal_header *ret_header)
{
    /* First, because a client can publish the bytes of a header. */
    if (rb_slice_starts(bytes, RB_S("RBWB\x01\x00")) || rb_slice_starts(bytes, RB_S("RBSG")) ||
        rb_slice_starts(bytes, RB_S("RBCK")) || rb_slice_starts(bytes, RB_S("RBCM"))) {
        return RB_SEAL_PLAIN;
    }
    enum rb_seal_found found = RB_SEAL_NOTHING;
    for (size_t at = 0; at + SECTOR <= bytes.len && found == RB_SEAL_NOTHING; at += SECTOR) {
        found = decode_header(keys, bytes.ptr + at, ret_header);
    }
    return found;
}

/* ---- pages ---- */

struct rb_sealer *rb_sealer_create(const struct rb_seal_keys *keys, struct rb_env *env)
{
    struct rb_sealer *sealer = calloc(1, sizeof(*sealer));
    if (sealer == NULL) {
        return NULL;
    }
    sealer->keys = keys;
    sealer->env = env;
    sealer->sealing.ctx = EVP_CIPHER_CTX_new();
    sealer->opening.ctx = EVP_CIPHER_CTX_new();
    if (sealer->sealing.ctx == NULL || sealer->opening.ctx == NULL) {
        rb_sealer_destroy(sealer);
        return NULL;
    }
    return sealer;
}

void rb_sealer_destroy(struct rb_sealer *sealer)
{
    if (sealer != NULL) {
        EVP_CIPHER_CTX_free(sealer->sealing.ctx);
        EVP_CIPHER_CTX_free(sealer->opening.ctx);
        free(sealer);
    }
}

static bool suits(const struct keyed *keyed, const struct rb_seal_header *header)
{
    return keyed->cipher == header->cipher && keyed->key == header->key;
}

/* Derives the key of keyed->salt. */
static bool set_key(const struct rb_sealer *sealer, struct keyed *keyed,
                    const struct rb_seal_header *header)
{
    uint8_t text[1 + SALT_BYTES] = { (uint8_t)header->cipher }, key[RB_SEAL_SECRET_BYTES];
    memcpy(text + 1, keyed->salt, SALT_BYTES);
    bool good = mac(secret_of(sealer->keys, header->key), rb_slice_of(text, sizeof(text)), key) &&
                EVP_CipherInit_ex(keyed->ctx,
                                  keyed->cipher == header->cipher ? NULL : evp_of(header->cipher),
                                  NULL, key, NULL, keyed == &sealer->sealing) == 1;
    OPENSSL_cleanse(key, sizeof(key));
    keyed->cipher = good ? header->cipher : 0;
    keyed->key = header->key;
    return good;
}

/* All of a page's way through the cipher but its tag. */
static bool run_cipher(EVP_CIPHER_CTX *ctx, const struct rb_seal_header *header, uint64_t number,
                       const uint8_t *seal, const uint8_t *from, uint8_t *to)
{
    uint8_t nonce[NONCE_BYTES] = { 0 }, place[RB_SEAL_ID_BYTES + 8];
    struct rb_writer writer = rb_writer_over(place, sizeof(place));
    int len;
    memcpy(nonce, seal + SALT_BYTES, COUNTER_BYTES);
    rb_write_slice(&writer, rb_slice_of(header->id, sizeof(header->id)));
    rb_write_u64(&writer, number);
    return EVP_CipherInit_ex(ctx, NULL, NULL, NULL, nonce, -1) == 1 &&
           EVP_CipherUpdate(ctx, NULL, &len, place, sizeof(place)) == 1 &&
           EVP_CipherUpdate(ctx, to, &len, from, PAGE) == 1;
}

static struct parity parity_of(const uint8_t *page)
{
    typedef uint64_t pair __attribute__((vector_size(16), may_alias));
    const pair *at = (const pair *)(const void *)page;
    struct parity parity = { 0 };
    for (uint32_t sector = 0; sector < PAGE / SECTOR; sector++) {
        pair sum = { 0 };
        for (const pair *end = at + SECTOR / sizeof(pair); at < end; at += 8) {
            sum ^= at[0] ^ at[1] ^ at[2] ^ at[3] ^ at[4] ^ at[5] ^ at[6] ^ at[7];
        }
        uint64_t word = sum[0] ^ sum[1];
        parity.words ^= word;
        word ^= word >> 32;
        word ^= word >> 16;
        parity.sectors[sector] = (uint8_t)(word ^ word >> 8);
    }
    return parity;
}

bool rb_seal_begin(struct rb_sealer *sealer, const struct rb_seal_run *run)
{
    struct {
        uint64_t seed;
        uint8_t mask[SALT_BYTES]; /* keeps the hash from telling anything about the bytes */
    } drawn;
    struct {
        XXH128_hash_t bytes;
        uint64_t first;
        uint8_t id[RB_SEAL_ID_BYTES];
    } facts = { .first = run->first };
    XXH128_canonical_t hash;
    sealer->env->entropy(sealer->env->ctx, &drawn, sizeof(drawn));
    facts.bytes = XXH3_128bits_withSeed(run->plain, (size_t)run->count * PAGE, drawn.seed);
    memcpy(facts.id, run->header->id, sizeof(facts.id));
    XXH128_canonicalFromHash(&hash, XXH3_128bits_withSeed(&facts, sizeof(facts), drawn.seed));
    for (size_t i = 0; i < SALT_BYTES; i++) { /* invariant 1 */
        sealer->sealing.salt[i] = drawn.mask[i] ^ hash.digest[i];
    }
    sealer->run = *run;
    sealer->counter = 0;
    return set_key(sealer, &sealer->sealing, run->header);
}

bool rb_seal_next(struct rb_sealer *sealer, uint8_t *sealed, uint8_t seal[RB_SEAL_BYTES])
{
    const struct keyed *keyed = &sealer->sealing;
    const struct rb_seal_run *run = &sealer->run;
    const uint32_t index = sealer->counter++;
    rb_assert(index < run->count && suits(keyed, run->header));
    struct rb_writer writer = rb_writer_over(seal, TAG_AT);
    int len;
    rb_write_slice(&writer, rb_slice_of(keyed->salt, SALT_BYTES));
    rb_write_u32(&writer, index);
    if (!run_cipher(keyed->ctx, run->header, run->first + index, seal,
                    run->plain + (size_t)index * PAGE, sealed) ||
        EVP_CipherFinal_ex(keyed->ctx, sealed, &len) != 1 ||
        EVP_CIPHER_CTX_ctrl(keyed->ctx, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES, seal + TAG_AT) != 1) {
        return false;
    }
    struct parity parity = parity_of(sealed);
    memcpy(seal + PARITY_AT, &parity, sizeof(parity));
    return true;
}

static enum rb_seal_opened try_page(EVP_CIPHER_CTX *ctx, const struct rb_seal_header *header,
                                    uint64_t number, const uint8_t *sealed, const uint8_t *seal,
                                    uint8_t *plain)
{
    uint8_t tag[TAG_BYTES];
    int len;
    memcpy(tag, seal + TAG_AT, TAG_BYTES);
    if (!run_cipher(ctx, header, number, seal, sealed, plain) ||
        EVP_CIPHER_CTX_ctrl(ctx, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES, tag) != 1) {
        return RB_SEAL_FAILED;
    }
    return EVP_CipherFinal_ex(ctx, plain, &len) == 1 ? RB_SEAL_GOOD : RB_SEAL_BAD;
}

/* The offset of the one byte that is not zero; `len`: there is none, or there are several. */
static uint32_t only_byte(const uint8_t *bytes, uint32_t len)
{
    uint32_t count = 0, offset = 0;
    for (uint32_t at = 0; at < len; at++) {
        count += bytes[at] != 0;
        offset = bytes[at] != 0 ? at : offset;
    }
    return count == 1 ? offset : len;
}

/* If one byte has changed, parity tells its sector and its place in a word: 64 bytes are left. */
static enum rb_seal_opened correct(EVP_CIPHER_CTX *ctx, const struct rb_seal_header *header,
                                   uint64_t number, uint8_t *sealed, const uint8_t *seal,
                                   uint8_t *plain)
{
    struct parity found = parity_of(sealed);
    uint8_t change[sizeof(found)];
    memcpy(change, &found, sizeof(found));
    for (uint32_t at = 0; at < sizeof(change); at++) {
        change[at] ^= seal[PARITY_AT + at];
    }
    uint32_t column = only_byte(change, 8), sector = only_byte(change + 8, PAGE / SECTOR);
    enum rb_seal_opened opened = RB_SEAL_BAD;
    if (column == 8 || sector == PAGE / SECTOR) {
        return opened;
    }
    for (uint32_t at = column; at < SECTOR && opened == RB_SEAL_BAD; at += 8) {
        sealed[sector * SECTOR + at] ^= change[column];
        opened = try_page(ctx, header, number, sealed, seal, plain);
        sealed[sector * SECTOR + at] ^= change[column];
    }
    return opened == RB_SEAL_GOOD ? RB_SEAL_CORRECTED : opened;
}

bool rb_seal_is_hole(const uint8_t *page)
{
    return page[0] == 0 && memcmp(page, page + 1, PAGE - 1) == 0;
}

enum rb_seal_opened rb_seal_open_page(struct rb_sealer *sealer, const struct rb_seal_header *header,
                                      uint64_t number, uint8_t *sealed,
                                      const uint8_t seal[RB_SEAL_BYTES], uint8_t *plain)
{
    struct keyed *keyed = &sealer->opening;
    if (rb_seal_is_hole(sealed)) { /* whatever its seal, which outlives a truncation */
        memset(plain, 0, PAGE);
        return RB_SEAL_GOOD;
    }
    if (!suits(keyed, header) || memcmp(keyed->salt, seal, SALT_BYTES) != 0) {
        memcpy(keyed->salt, seal, SALT_BYTES);
        if (!set_key(sealer, keyed, header)) {
            return RB_SEAL_FAILED;
        }
    }
    enum rb_seal_opened opened = try_page(keyed->ctx, header, number, sealed, seal, plain);
    if (opened == RB_SEAL_BAD) {
        opened = correct(keyed->ctx, header, number, sealed, seal, plain);
    }
    if (opened == RB_SEAL_BAD || opened == RB_SEAL_FAILED) { /* invariant 2 */
        memset(plain, 0, PAGE);
    }
    return opened;
}
