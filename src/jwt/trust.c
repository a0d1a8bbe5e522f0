/* trust.c - see trust.h. */
#include "jwt/trust.h"

#include "jwt/jwt_inside.h"

static struct rb_jwt_texts ids_of(struct rb_jwt_reader *reader, const struct rb_jwt_texts *keys)
{
    struct rb_slice *ids = keys->count == 0 ? NULL : rb_jwt_take(reader, keys->count, sizeof(*ids));
    for (uint32_t i = 0; ids != NULL && i < keys->count; i++) {
        ids[i] = rb_jwt_id(reader, keys->items[i]);
    }
    return (struct rb_jwt_texts){ ids, ids == NULL ? 0 : keys->count };
}

bool rb_trust_name_keys(struct rb_arena *arena, struct rb_trust *trust)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_reader reader = { .arena = arena, .why = why };
    trust->keys = ids_of(&reader, &trust->public_keys);
    return !reader.failed;
}

/* An operator of ML-DSA signs its own JWT, since no other key is known here. */
static void check_operator_keys(struct rb_jwt_reader *reader, const struct rb_jwt_operator *read)
{
    const struct rb_jwt *jwt = &read->jwt;
    if (rb_nkey_is_ml_dsa(jwt->issuer) && !rb_slice_equal(jwt->issuer, jwt->subject)) {
        rb_jwt_fail(reader, "another key of ML-DSA than the operator's own has signed it");
    }
    rb_jwt_need_signature(reader, jwt, jwt->public_key);
    for (uint32_t i = 0; i < read->public_keys.count; i++) {
        rb_jwt_need_public(reader, jwt, read->public_keys.items[i], RB_NKEY_OPERATOR,
                           "signing key");
    }
}

bool rb_jwt_operator_read(struct rb_arena *arena, struct rb_slice token,
                          struct rb_jwt_operator *ret_operator, char why[RB_JWT_WHY_MAX])
{
    struct rb_jwt_reader reader = { .arena = arena, .why = why };
    struct rb_jwt_operator read = { 0 };
    if (rb_jwt_open(&reader, token, "operator", RB_NKEY_OPERATOR, &read.jwt)) {
        read.public_keys = rb_jwt_texts(&reader, reader.nats, "signing_keys");
        read.signing_keys = ids_of(&reader, &read.public_keys);
        read.account_server_url = rb_jwt_text(&reader, reader.nats, "account_server_url");
        read.system_account = rb_jwt_text(&reader, reader.nats, "system_account");
        read.server_version = rb_jwt_text(&reader, reader.nats, "assert_server_version");
        read.strict = rb_jwt_bool(&reader, reader.nats, "strict_signing_key_usage");
        rb_jwt_read_subject(&reader, &read.jwt, RB_NKEY_OPERATOR);
        check_operator_keys(&reader, &read);
    }
    if (read.system_account.len > 0) {
        rb_jwt_need_key(&reader, read.system_account, RB_NKEY_ACCOUNT, "system_account");
    }
    *ret_operator = read;
    return rb_jwt_close(&reader);
}

enum rb_trust_level rb_trust_level(const struct rb_trust *trust, struct rb_slice key)
{
    if ((rb_nkey_algorithm_of(key) & trust->barred_algorithms) != 0) {
        return RB_TRUST_NONE;
    }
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

static struct rb_slice key_with_id(const struct rb_jwt_texts *ids, const struct rb_jwt_texts *keys,
                                   struct rb_slice id)
{
    for (uint32_t i = 0; i < keys->count; i++) {
        if (rb_slice_equal(ids->items[i], id)) {
            return keys->items[i];
        }
    }
    return RB_S("");
}

struct rb_slice rb_trust_public_key(const struct rb_trust *trust, struct rb_slice id)
{
    struct rb_slice key = key_with_id(&trust->keys, &trust->public_keys, id);
    for (uint32_t i = 0; key.len == 0 && i < trust->operator_count; i++) {
        const struct rb_jwt_operator *one = &trust->operators[i];
        key = rb_slice_equal(one->jwt.subject, id)
                  ? one->jwt.public_key
                  : key_with_id(&one->signing_keys, &one->public_keys, id);
    }
    return key;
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
    if (!rb_slice_equal(rb_jwt_id(&reader, jwt->subject), jwt->issuer)) {
        rb_jwt_fail(&reader, "not self signed");
    } else if (rb_trust_level(trust, jwt->issuer) < RB_TRUST_STRICT) {
        rb_jwt_fail(&reader, "not trusted");
    } else if (!json_is_array(rb_jwt_member(reader.nats, "accounts"))) {
        rb_jwt_fail(&reader, "malformed request");
    }
    rb_jwt_need_signature(&reader, jwt, rb_trust_public_key(trust, jwt->issuer));
    ret_deletion->accounts = rb_jwt_texts(&reader, reader.nats, "accounts");
    for (uint32_t i = 0; i < ret_deletion->accounts.count; i++) {
        if (!rb_nkey_is_id(ret_deletion->accounts.items[i], RB_NKEY_ACCOUNT)) {
            rb_jwt_fail(&reader, "malformed request");
        }
    }
    return rb_jwt_close(&reader);
}
