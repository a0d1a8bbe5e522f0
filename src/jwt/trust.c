/* trust.c - see trust.h. */
#include "jwt/trust.h"

#include "jwt/jwt_inside.h"

bool rb_jwt_operator_read(struct rb_arena *arena, struct rb_slice token,
                          struct rb_jwt_operator *ret_operator, char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_reader reader = { .arena = arena, .why = why };
    struct rb_jwt_operator read = { 0 };
    if (rb_jwt_open(&reader, token, "operator", RB_NKEY_OPERATOR, &read.jwt)) {
        read.signing_keys = rb_jwt_texts(&reader, reader.nats, "signing_keys");
        read.account_server_url = rb_jwt_text(&reader, reader.nats, "account_server_url");
        read.system_account = rb_jwt_text(&reader, reader.nats, "system_account");
        read.server_version = rb_jwt_text(&reader, reader.nats, "assert_server_version");
        read.strict = rb_jwt_bool(&reader, reader.nats, "strict_signing_key_usage");
        rb_jwt_need_key(&reader, read.jwt.subject, RB_NKEY_OPERATOR, "its subject");
    }
    for (uint32_t i = 0; i < read.signing_keys.count; i++) {
        rb_jwt_need_key(&reader, read.signing_keys.items[i], RB_NKEY_OPERATOR, "signing key");
    }
    if (read.system_account.len > 0) {
        rb_jwt_need_key(&reader, read.system_account, RB_NKEY_ACCOUNT, "system_account");
    }
    *ret_operator = read;
    return rb_jwt_close(&reader);
}

enum rb_trust_level rb_trust_level(const struct rb_trust *trust, struct rb_slice key)
{
    enum rb_trust_level level =
        rb_jwt_texts_have(&trust->keys, key) ? RB_TRUST_FULL : RB_TRUST_NONE;
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        const struct rb_jwt_operator *one = &trust->operators[i];
        if (rb_jwt_texts_have(&one->signing_keys, key) && !rb_slice_equal(one->jwt.subject, key)) {
            return one->strict ? RB_TRUST_STRICT : RB_TRUST_FULL;
        }
        if (level != RB_TRUST_FULL && rb_slice_equal(one->jwt.subject, key)) {
            level = one->strict ? RB_TRUST_IDENTITY : RB_TRUST_FULL;
        }
    }
    return level;
}

int64_t rb_trust_expiry(const struct rb_trust *trust, struct rb_slice key)
{
    int64_t last_s = 0;
    for (uint32_t i = 0; i < trust->operator_count; i++) {
        const struct rb_jwt_operator *one = &trust->operators[i];
        if (rb_slice_equal(one->jwt.subject, key) || rb_jwt_texts_have(&one->signing_keys, key)) {
            if (one->jwt.expires_s == 0) {
                return 0;
            }
            last_s = last_s == 0 || one->jwt.expires_s > last_s ? one->jwt.expires_s : last_s;
        }
    }
    return last_s;
}

bool rb_trust_has_expired(const struct rb_trust *trust, struct rb_slice key, int64_t now_s)
{
    return rb_jwt_has_expired(&(struct rb_jwt){ .expires_s = rb_trust_expiry(trust, key) }, now_s);
}

bool rb_jwt_deletion_read(struct rb_arena *arena, struct rb_slice token,
                          const struct rb_trust *trust, struct rb_jwt_deletion *ret_deletion,
                          char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_reader reader = { .arena = arena, .why = why };
    struct rb_jwt *jwt = &ret_deletion->jwt;
    *ret_deletion = (struct rb_jwt_deletion){ .jwt.subject = RB_S("") };
    if (!rb_jwt_open(&reader, token, NULL, RB_NKEY_OPERATOR, jwt)) {
        return rb_jwt_close(&reader);
    }
    if (!rb_slice_equal(jwt->subject, jwt->issuer)) {
        rb_jwt_fail(&reader, "not self signed");
    } else if (rb_trust_level(trust, jwt->issuer) < RB_TRUST_STRICT) {
        rb_jwt_fail(&reader, "not trusted");
    } else if (!json_is_array(rb_jwt_member(reader.nats, "accounts"))) {
        rb_jwt_fail(&reader, "malformed request");
    }
    ret_deletion->accounts = rb_jwt_texts(&reader, reader.nats, "accounts");
    for (uint32_t i = 0; i < ret_deletion->accounts.count; i++) {
        if (!rb_nkey_is_public(ret_deletion->accounts.items[i], RB_NKEY_ACCOUNT)) {
            rb_jwt_fail(&reader, "malformed request");
        }
    }
    return rb_jwt_close(&reader);
}
