/* sign.c - signs requests. The signer of libcurl 7.88 does not sort or escape a query, and takes no corrected time. */
#include "storage/bucket/sign.h"

#include <stdio.h>

#include <openssl/hmac.h>
#include <openssl/sha.h>

#include "base/ascii.h"

#define DAY_LEN 8

void rb_s3_format_time(time_t seconds, char out[RB_S3_TIME_MAX])
{
    struct tm parts;
    if (gmtime_r(&seconds, &parts) == NULL ||
        strftime(out, RB_S3_TIME_MAX, "%Y%m%dT%H%M%SZ", &parts) == 0) {
        memcpy(out, "19700101T000000Z", RB_S3_TIME_MAX);
    }
}

void rb_s3_escape(struct rb_out *out, const char *text, bool is_path)
{
    for (const uint8_t *at = (const uint8_t *)text; *at != '\0'; at++) {
        const uint8_t small = rb_byte_fold(*at);
        if ((small >= 'a' && small <= 'z') || rb_is_digit(*at) ||
            strchr(is_path ? "-._~/" : "-._~", *at) != NULL) {
            rb_out_add(out, at, 1);
        } else {
            rb_out_printf(out, "%%%02X", *at);
        }
    }
}

static void add_hex(struct rb_out *out, const uint8_t hash[SHA256_DIGEST_LENGTH])
{
    for (size_t i = 0; i < SHA256_DIGEST_LENGTH; i++) {
        rb_out_printf(out, "%02x", hash[i]);
    }
}

static void add_header_names(struct rb_out *out, const struct rb_s3_signing *request)
{
    const char *separator = "";
    for (size_t i = 0; i < request->header_count; i++) {
        if (request->headers[i].value != NULL) {
            rb_out_printf(out, "%s%s", separator, request->headers[i].name);
            separator = ";";
        }
    }
}

static void add_scope(struct rb_out *out, const struct rb_s3_signing *request)
{
    rb_out_printf(out, "%.*s/%s/s3/aws4_request", DAY_LEN, request->time, request->region);
}

static void add_string_to_sign(struct rb_out *out, const struct rb_s3_signing *request)
{
    struct rb_out canonical = { 0 };
    uint8_t hash[SHA256_DIGEST_LENGTH] = { 0 };
    rb_out_printf(&canonical, "%s\n%s\n%s\n", request->method, request->path, request->query);
    for (size_t i = 0; i < request->header_count; i++) {
        const struct rb_s3_header *const header = &request->headers[i];
        if (header->value != NULL) {
            rb_out_printf(&canonical, "%s:%s\n", header->name, header->value);
        }
    }
    rb_out_puts(&canonical, "\n");
    add_header_names(&canonical, request);
    rb_out_printf(&canonical, "\n%s", request->payload_hash);
    out->failed |= canonical.failed || SHA256(canonical.bytes, canonical.len, hash) == NULL;
    rb_out_deinit(&canonical);
    rb_out_printf(out, "AWS4-HMAC-SHA256\n%s\n", request->time);
    add_scope(out, request);
    rb_out_puts(out, "\n");
    add_hex(out, hash);
}

void rb_s3_sign(struct rb_out *out, const struct rb_s3_signing *request,
                const struct rb_s3_credentials *credentials)
{
    struct rb_out text = { 0 };
    add_string_to_sign(&text, request);
    /* Each HMAC is the key of the next, and the last one is the signature. */
    const struct rb_slice chain[] = { rb_slice_of(request->time, DAY_LEN),
                                      rb_slice_text(request->region), RB_S("s3"),
                                      RB_S("aws4_request"), rb_out_slice(&text) };
    char key[4 + sizeof(credentials->secret_key)];
    uint8_t mac[SHA256_DIGEST_LENGTH] = { 0 };
    int key_len = snprintf(key, sizeof(key), "AWS4%s", credentials->secret_key);
    for (size_t i = 0; i < sizeof(chain) / sizeof(chain[0]); i++) {
        out->failed |= text.failed || HMAC(EVP_sha256(), key, key_len, chain[i].ptr, chain[i].len,
                                           mac, NULL) == NULL;
        memcpy(key, mac, sizeof(mac));
        key_len = sizeof(mac);
    }
    OPENSSL_cleanse(key, sizeof(key));
    rb_out_deinit(&text);
    rb_out_printf(out, "AWS4-HMAC-SHA256 Credential=%s/", credentials->access_key);
    add_scope(out, request);
    rb_out_puts(out, ",SignedHeaders=");
    add_header_names(out, request);
    rb_out_puts(out, ",Signature=");
    add_hex(out, mac);
}
