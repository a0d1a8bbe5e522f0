/* block.c - compresses, encrypts and checksums the blocks of objects and manifests (format.h).
 *
 *   0 checksum (8) | 8 magic (4) | 12 version (2) | 14 flags (2) | 16 stored bytes (4) | 20 plain bytes (4)
 *   | 24 nonce (12) | 36 tag (16) | 52 content
 *
 * The checksum is of the stored bytes, so a reader can tell damage from a wrong key.
 */
#include "js/bucket/format.h"

#include <lz4.h>
#include <openssl/evp.h>
#include <xxhash.h>

#include "base/number.h"

#define MAGIC 0x424F4252u /* "RBOB" */
#define VERSION 1u
#define FLAG_COMPRESSED 1u
#define FLAG_ENCRYPTED 2u
#define MAGIC_AT 8u
#define FORM_AT 12u
#define STORED_AT 16u
#define PLAIN_AT 20u
#define NONCE_AT 24u
#define TAG_AT 36u
#define TAG_BYTES 16
#define PLACE_BYTES 32u
#define COMPRESSED_BYTES_MAX (2u << 20) /* more would hold the shard */
#define CONTENT_BYTES_MAX (256u << 20)

/* The prefix is left out, so that a bucket's content may be copied to another one. */
static void write_place(const struct rb_js_object_name *name, uint64_t offset,
                        uint8_t out[PLACE_BYTES])
{
    rb_put_le64(out, name->history);
    rb_put_le64(out + 8, name->time_ns);
    rb_put_le32(out + 16, name->term);
    rb_put_le32(out + 20, name->random);
    rb_put_le64(out + 24, offset);
}

static uint64_t checksum_of(const uint8_t *block, size_t len, const uint8_t place[PLACE_BYTES])
{
    return XXH3_64bits(block + MAGIC_AT, len - MAGIC_AT) ^ XXH3_64bits(place, PLACE_BYTES);
}

/* In place. The tag covers the place and the head's numbers, too. */
static enum rb_err apply_cipher(uint8_t *block, const uint8_t *key,
                                const uint8_t place[PLACE_BYTES], bool encrypts)
{
    EVP_CIPHER_CTX *const cipher = EVP_CIPHER_CTX_new();
    uint8_t *const content = block + RB_JS_BLOCK_HEAD_BYTES;
    int len;
    const bool ran =
        cipher != NULL &&
        EVP_CipherInit_ex(cipher, EVP_aes_256_gcm(), NULL, key, block + NONCE_AT, encrypts) == 1 &&
        EVP_CipherUpdate(cipher, NULL, &len, place, PLACE_BYTES) == 1 &&
        EVP_CipherUpdate(cipher, NULL, &len, block + MAGIC_AT, NONCE_AT - MAGIC_AT) == 1 &&
        EVP_CipherUpdate(cipher, content, &len, content, (int)rb_get_le32(block + STORED_AT)) == 1;
    const bool holds = ran &&
                       (encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_SET_TAG, TAG_BYTES,
                                                        block + TAG_AT) == 1) &&
                       EVP_CipherFinal_ex(cipher, content, &len) == 1 &&
                       (!encrypts || EVP_CIPHER_CTX_ctrl(cipher, EVP_CTRL_AEAD_GET_TAG, TAG_BYTES,
                                                         block + TAG_AT) == 1);
    EVP_CIPHER_CTX_free(cipher);
    return holds ? RB_OK : ran ? RB_ERR_DENIED : RB_ERR_MEMORY;
}

size_t rb_js_block_begin(struct rb_out *out)
{
    const uint8_t head[RB_JS_BLOCK_HEAD_BYTES] = { 0 };
    const size_t offset = out->len;
    rb_out_add(out, head, sizeof(head));
    return offset;
}

/* False: the last `bytes` of `out` stay as they are, since that would save too little. */
static bool compress_end(struct rb_out *out, size_t bytes)
{
    if (bytes > COMPRESSED_BYTES_MAX || !rb_out_reserve(out, bytes)) {
        return false;
    }
    char *const end = (char *)out->bytes + out->len;
    const int len = LZ4_compress_default(end - bytes, end, (int)bytes, (int)(bytes - bytes / 8));
    if (len > 0) {
        memcpy(end - bytes, end, (size_t)len);
        out->len -= bytes - (size_t)len;
    }
    return len > 0;
}

void rb_js_block_end(struct rb_out *out, size_t offset, const struct rb_js_block_options *options)
{
    const size_t plain_bytes = out->len - offset - RB_JS_BLOCK_HEAD_BYTES;
    out->failed = out->failed || plain_bytes > CONTENT_BYTES_MAX;
    const bool compressed = !out->failed && options->compresses && compress_end(out, plain_bytes);
    if (out->failed) {
        return;
    }
    uint8_t place[PLACE_BYTES];
    uint8_t *const block = out->bytes + offset;
    const size_t len = out->len - offset;
    const uint32_t flags =
        (compressed ? FLAG_COMPRESSED : 0) | (options->key != NULL ? FLAG_ENCRYPTED : 0);
    write_place(options->name, options->offset + offset, place);
    rb_put_le32(block + MAGIC_AT, MAGIC);
    rb_put_le32(block + FORM_AT, VERSION | flags << 16);
    rb_put_le32(block + STORED_AT, (uint32_t)(len - RB_JS_BLOCK_HEAD_BYTES));
    rb_put_le32(block + PLAIN_AT, (uint32_t)plain_bytes);
    if (options->key != NULL) {
        options->env->entropy(options->env->ctx, block + NONCE_AT, TAG_AT - NONCE_AT);
        out->failed = apply_cipher(block, options->key, place, true) != RB_OK;
    }
    rb_put_le64(block, checksum_of(block, len, place));
}

uint32_t rb_js_block_bytes(const uint8_t *head)
{
    const uint32_t stored_bytes = rb_get_le32(head + STORED_AT);
    return rb_get_le32(head + MAGIC_AT) == MAGIC && stored_bytes <= CONTENT_BYTES_MAX
               ? RB_JS_BLOCK_HEAD_BYTES + stored_bytes
               : 0;
}

static enum rb_err decompress(struct rb_slice stored, uint32_t plain_bytes, struct rb_out *out)
{
    if (plain_bytes == 0 || plain_bytes > COMPRESSED_BYTES_MAX) {
        return RB_ERR_CORRUPT;
    }
    if (!rb_out_reserve(out, plain_bytes)) {
        return RB_ERR_MEMORY;
    }
    if (LZ4_decompress_safe((const char *)stored.ptr, (char *)out->bytes, (int)stored.len,
                            (int)plain_bytes) != (int)plain_bytes) {
        return RB_ERR_CORRUPT;
    }
    out->len = plain_bytes;
    return RB_OK;
}

enum rb_err rb_js_block_open(const struct rb_js_stored_block *block, struct rb_out *unpacked,
                             struct rb_slice *ret_content)
{
    uint8_t place[PLACE_BYTES];
    uint8_t *const bytes = block->bytes;
    unpacked->len = 0;
    write_place(block->name, block->offset, place);
    if (block->len < RB_JS_BLOCK_HEAD_BYTES || rb_js_block_bytes(bytes) != block->len ||
        rb_get_le64(bytes) != checksum_of(bytes, block->len, place)) {
        return RB_ERR_CORRUPT;
    }
    const uint32_t form = rb_get_le32(bytes + FORM_AT), flags = form >> 16;
    if ((uint16_t)form != VERSION) {
        return RB_ERR_UNSUPPORTED;
    }
    enum rb_err err = (flags & FLAG_ENCRYPTED) == 0 ? (block->needs_key ? RB_ERR_CORRUPT : RB_OK)
                      : block->key == NULL          ? RB_ERR_DENIED
                                                    : apply_cipher(bytes, block->key, place, false);
    struct rb_slice content =
        rb_slice_of(bytes + RB_JS_BLOCK_HEAD_BYTES, block->len - RB_JS_BLOCK_HEAD_BYTES);
    if (err == RB_OK && (flags & FLAG_COMPRESSED) != 0) {
        err = decompress(content, rb_get_le32(bytes + PLAIN_AT), unpacked);
        content = rb_out_slice(unpacked);
    }
    if (err == RB_OK) {
        *ret_content = content;
    }
    return err;
}

const char *rb_js_why_unreadable(enum rb_err err)
{
    return err == RB_ERR_MISSING       ? "is missing"
           : err == RB_ERR_ARCHIVED    ? "is in an archive class: restore it in the bucket"
           : err == RB_ERR_DENIED      ? "is encrypted with another key"
           : err == RB_ERR_UNSUPPORTED ? "was written by a newer version"
                                       : "is damaged";
}
