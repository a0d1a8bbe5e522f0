/* conf_digest.c - the configuration's digest: SHA-256 over the JSON text that Go's encoder makes of
 * the tree.
 *
 * 1. The text is never held: the hash gets it piece by piece.
 * 2. The tree's height is bounded (conf.c, invariant 2), so walking it may recurse.
 * 3. Escapes and numbers are Go's, because operators compare the digest with nats-server's.
 */
#include "server/grammar/conf.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>

#include <openssl/evp.h>

#include "ringbus/check.h"
#include "json/write.h"
#include "json/write.h"

struct digest {
    EVP_MD_CTX *md;
    bool ok;
};

static void digest_bytes(struct digest *digest, const void *bytes, size_t len)
{
    digest->ok = digest->ok && EVP_DigestUpdate(digest->md, bytes, len) == 1;
}

static void digest_text(struct digest *digest, const char *text)
{
    digest_bytes(digest, text, strlen(text));
}

static void digest_string(struct digest *digest, struct rb_slice text)
{
    struct rb_out json = { 0 };
    rb_json_string(&json, text);
    digest_bytes(digest, json.bytes, json.len);
    digest->ok &= !json.failed;
    rb_out_deinit(&json);
}

/**
 * The shortest decimal that reads back as `real`, with an exponent only below 1e-6 or from 1e21 on.
 */
static void digest_real(struct digest *digest, double real)
{
    char text[40], digits[32];
    if (fabs(real) < 0x1p53 || fabs(real) >= 1e21) {
        digest_text(digest, rb_float_text(real, text));
        return;
    }
    /* A large whole number: its shortest digits, then zeros. */
    int precision = 1;
    do {
        snprintf(digits, sizeof(digits), "%.*e", precision - 1, real);
    } while (strtod(digits, NULL) != real && ++precision <= 17);
    int decimals = precision - 1 - (int)strtol(strchr(digits, 'e') + 1, NULL, 10);
    size_t len = 0;
    for (const char *at = digits; *at != 'e'; at++) {
        if (*at != '.') {
            text[len++] = *at;
        }
    }
    memset(text + len, '0', (size_t)-decimals);
    text[len + (size_t)-decimals] = 0;
    digest_text(digest, text);
}

static int compare_entries(const void *a, const void *b)
{
    struct rb_slice left = (*(const struct rb_conf_entry *const *)a)->key;
    struct rb_slice right = (*(const struct rb_conf_entry *const *)b)->key;
    return rb_slice_order(left, right);
}

static void digest_value(struct digest *digest, const struct rb_conf_value *value);

static void digest_map(struct digest *digest, const struct rb_conf_value *map)
{
    const struct rb_conf_entry **sorted = calloc(map->count + 1, sizeof(struct rb_conf_entry *));
    if (sorted == NULL) {
        digest->ok = false;
        return;
    }
    uint32_t count = 0;
    RB_CONF_EACH (entry, map) {
        sorted[count++] = entry;
    }
    qsort(sorted, count, sizeof(struct rb_conf_entry *), compare_entries);
    digest_text(digest, "{");
    for (uint32_t i = 0; i < count; i++) {
        digest_text(digest, i > 0 ? "," : "");
        digest_string(digest, sorted[i]->key);
        digest_text(digest, ":");
        digest_value(digest, sorted[i]->value);
    }
    digest_text(digest, "}");
    free(sorted);
}

static void digest_array(struct digest *digest, const struct rb_conf_value *array)
{
    digest_text(digest, "[");
    RB_CONF_EACH_ITEM (item, array) {
        digest_text(digest, item != array->array.first ? "," : "");
        digest_value(digest, item->value);
    }
    digest_text(digest, "]");
}

static void digest_value(struct digest *digest, const struct rb_conf_value *value)
{
    char text[32];
    if (value->hidden) {
        digest_text(digest, "null");
        return;
    }
    switch (value->kind) {
    case RB_CONF_BOOL:
        digest_text(digest, value->boolean ? "true" : "false");
        break;
    case RB_CONF_INT:
        snprintf(text, sizeof(text), "%lld", (long long)value->integer);
        digest_text(digest, text);
        break;
    case RB_CONF_FLOAT:
        digest_real(digest, value->real);
        break;
    case RB_CONF_TIME:
    case RB_CONF_TEXT:
        digest_string(digest, value->text);
        break;
    case RB_CONF_ARRAY:
        digest_array(digest, value);
        break;
    case RB_CONF_MAP:
        digest_map(digest, value);
        break;
    }
}

void rb_conf_hide(const struct rb_conf_value *value)
{
    ((struct rb_conf_value *)(uintptr_t)value)->hidden = true;
}

enum rb_err rb_conf_digest(const struct rb_conf *conf, char out[RB_CONF_DIGEST_MAX])
{
    unsigned char hash[32];
    unsigned int hash_len = 0;
    struct digest digest = { EVP_MD_CTX_new(), true };
    digest.ok = digest.md != NULL && EVP_DigestInit_ex(digest.md, EVP_sha256(), NULL) == 1;
    if (digest.ok) {
        digest_value(&digest, conf->root);
        digest_text(&digest, "\n");
        digest.ok = digest.ok && EVP_DigestFinal_ex(digest.md, hash, &hash_len) == 1;
    }
    EVP_MD_CTX_free(digest.md);
    if (!digest.ok) {
        return RB_ERR_MEMORY;
    }
    rb_assert(hash_len == sizeof(hash));
    size_t len = (size_t)snprintf(out, RB_CONF_DIGEST_MAX, "sha256:");
    for (size_t i = 0; i < sizeof(hash); i++) {
        len += (size_t)snprintf(out + len, RB_CONF_DIGEST_MAX - len, "%02x", hash[i]);
    }
    return RB_OK;
}
