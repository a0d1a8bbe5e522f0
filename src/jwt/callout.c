/* callout.c - see callout.h.
 *
 * 1. An answer counts for one login of one server: it names the key that was made for the login,
 *    and the server's id.
 * 2. An answer needs the signature of an issuer, also when it is sealed, and so does the user's JWT
 *    inside. A scoped key may issue users, but no answers.
 */
#include "jwt/callout.h"

#include <sodium.h>
#include <stdlib.h>
#include <string.h>

#include "base/number.h"
#include "jwt/jwt_inside.h"
#include "json/write.h"

#define CLAIMS_BYTES 2048 /* of a usual request */
#define PEM_LINE_BYTES 48
#define CALLOUT_ARENA_BYTES 4096

/* The request */

static void write_certificate(struct rb_out *out, struct rb_slice der)
{
    struct rb_out pem = { 0 };
    rb_out_puts(&pem, "-----BEGIN CERTIFICATE-----\n");
    for (size_t at = 0; at < der.len; at += PEM_LINE_BYTES) {
        rb_out_base64(&pem, rb_slice_of(der.ptr + at, rb_min(der.len - at, PEM_LINE_BYTES)));
        rb_out_puts(&pem, "\n");
    }
    rb_out_puts(&pem, "-----END CERTIFICATE-----\n");
    rb_json_string(out, rb_out_slice(&pem));
    out->failed |= pem.failed;
    rb_out_deinit(&pem);
}

static void write_tls(struct rb_out *out, const struct rb_callout_facts *facts)
{
    const struct rb_jwt_texts *certificates = &facts->certificates;
    rb_json_set_object(out, "client_tls");
    rb_json_set_text(out, "version", facts->tls_version);
    rb_json_set_text(out, "cipher", facts->tls_cipher);
    if (certificates->count > 0) {
        rb_json_set_array(out, facts->verified ? "verified_chains" : "certs");
        rb_out_puts(out, facts->verified ? "[" : ""); /* the one chain */
        for (uint32_t i = 0; i < certificates->count; i++) {
            write_certificate(out, certificates->items[i]);
        }
        rb_out_puts(out, facts->verified ? "]" : "");
        rb_json_array_end(out);
    }
    rb_json_object_end(out);
}

static void write_client(struct rb_out *out, const struct rb_callout_facts *facts)
{
    const struct rb_auth_request *login = facts->login;
    const struct rb_jwt *sentinel = facts->sentinel;
    bool leaf = (login->type & RB_TYPE_LEAF) != 0;
    char ip[RB_ADDR_TEXT_MAX];
    rb_json_set_object(out, "client_info");
    rb_json_set_uint(out, "id", login->cid);
    if (login->peer.family != 0) {
        rb_json_set_text(out, "host", rb_addr_format_ip(&login->peer, ip));
    }
    rb_json_opt_string(out, "user",
                       login->nkey.len > 0    ? login->nkey
                       : login->user.len > 0  ? login->user
                       : sentinel != NULL     ? sentinel->subject
                       : login->token.len > 0 ? RB_S("[REDACTED]")
                                              : RB_S(""));
    rb_json_opt_string(out, "name", login->name);
    if (sentinel != NULL) {
        rb_json_opt_strings(out, "tags", sentinel->tags.items, sentinel->tags.count);
        rb_json_opt_string(out, "name_tag", sentinel->name);
    }
    rb_json_set_string(out, "kind", leaf ? RB_S("Leafnode") : RB_S("Client"));
    rb_json_opt_string(out, "type",
                       leaf ? RB_S("") : rb_slice_text(rb_client_type_name(login->type)));
    rb_json_opt_string(out, "mqtt_id", facts->mqtt_id);
    rb_json_opt_string(out, "nonce", login->sig.len > 0 ? login->nonce : RB_S(""));
    rb_json_object_end(out);
    rb_json_set_object(out, "connect_opts");
    rb_json_set_uint(out, "protocol", facts->protocol == 1);
    /* MQTT has no other field for a JWT than the password, and every JWT begins so. */
    const bool in_password = facts->mqtt_id.len > 0 && rb_slice_starts(login->pass, RB_S("eyJ"));
    rb_json_opt_string(out, "jwt",
                       sentinel != NULL ? sentinel->text
                       : in_password    ? login->pass
                                        : RB_S(""));
    rb_json_opt_string(out, "nkey", login->nkey);
    rb_json_opt_string(out, "sig", login->sig);
    rb_json_opt_string(out, "auth_token", login->token);
    rb_json_opt_string(out, "user", login->user);
    rb_json_opt_string(out, "pass", login->pass);
    rb_json_opt_string(out, "name", login->name);
    rb_json_opt_string(out, "lang", login->lang);
    rb_json_opt_string(out, "version", login->version);
    rb_json_object_end(out);
}

static void write_claims(struct rb_out *out, const struct rb_callout_case *login,
                         const struct rb_callout_facts *facts)
{
    const struct rb_callout *callout = login->callout;
    struct rb_slice id = rb_slice_text(login->keys->id);
    rb_json_object(out);
    rb_json_set_text(out, "aud", "nats-authorization-request");
    rb_json_set_int(out, "exp", facts->expires_s);
    rb_json_set_string(out, "jti", login->user_key); /* it is unique */
    rb_json_set_uint(out, "iat", (uint64_t)login->now_s);
    rb_json_set_string(out, "iss", id);
    rb_json_set_string(out, "sub",
                       callout->issuers.count > 0 ? callout->issuers.items[0] : callout->account);
    rb_json_set_object(out, "nats");
    rb_json_set_object(out, "server_id");
    rb_json_set_string(out, "name", facts->server_name);
    rb_json_set_string(out, "host", facts->server_host);
    rb_json_set_string(out, "id", id);
    rb_json_set_string(out, "version", facts->server_version);
    rb_json_opt_string(out, "cluster", facts->cluster);
    rb_json_opt_strings(out, "tags", facts->server_tags.items, facts->server_tags.count);
    rb_json_opt_text(out, "xkey", callout->xkey.len > 0 ? login->keys->xkey : "");
    rb_json_object_end(out);
    rb_json_set_string(out, "user_nkey", login->user_key);
    write_client(out, facts);
    if (facts->tls_version != NULL) {
        write_tls(out, facts);
    }
    rb_json_set_text(out, "type", "authorization_request");
    rb_json_set_uint(out, "version", 2);
    rb_json_object_end(out);
    rb_json_object_end(out);
}

static struct rb_slice make_token(struct rb_arena *arena, const struct rb_callout_case *login,
                                  const struct rb_callout_facts *facts)
{
    struct rb_slice token = RB_S("");
    bool fits = false;
    for (size_t cap = CLAIMS_BYTES; !fits && cap <= RB_JWT_BYTES_MAX; cap *= 2) {
        uint8_t *claims = malloc(cap);
        if (claims == NULL) {
            break;
        }
        struct rb_out out = rb_out_over(claims, cap);
        write_claims(&out, login, facts);
        fits = !out.failed;
        if (fits) {
            token = rb_jwt_sign(arena, &login->keys->identity, rb_out_slice(&out));
        }
        sodium_memzero(claims, cap);
        free(claims);
    }
    return token;
}

struct rb_slice rb_callout_request(struct rb_arena *arena, struct rb_env *env,
                                   const struct rb_callout_case *login,
                                   const struct rb_callout_facts *facts, uint32_t *ret_header_len)
{
    const struct rb_slice begin = RB_S("NATS/1.0\r\nNats-Server-Xkey: "), end = RB_S("\r\n\r\n");
    struct rb_slice token = make_token(arena, login, facts);
    *ret_header_len = 0;
    if (token.len == 0 || login->callout->xkey.len == 0) {
        return token;
    }
    size_t header_len = begin.len + RB_NKEY_PUBLIC_LEN + end.len;
    size_t len = header_len + RB_NKEY_BOX_BYTES + token.len;
    uint8_t *request = rb_arena_take(arena, len);
    if (request == NULL || !rb_nkey_seal(&login->keys->curve, login->callout->xkey, env, token,
                                         request + header_len)) {
        return RB_S("");
    }
    struct rb_writer out = rb_writer_over(request, header_len);
    rb_write_slice(&out, begin);
    rb_write_slice(&out, rb_slice_text(login->keys->xkey));
    rb_write_slice(&out, end);
    *ret_header_len = (uint32_t)header_len;
    return rb_slice_of(request, len);
}

/* The answer */

static bool is_issuer(const struct rb_callout_case *login, const struct rb_jwt *answer)
{
    struct rb_slice account = login->callout->account;
    if (login->account == NULL) {
        return rb_jwt_texts_have(&login->callout->issuers, answer->issuer);
    }
    const struct rb_jwt_signer *signer = rb_jwt_signer(login->account, answer->issuer);
    return (answer->issuer_account.len == 0 || rb_slice_equal(answer->issuer_account, account)) &&
           signer != NULL && signer->scope == NULL;
}

/* Returns the user's token. */
static struct rb_slice read_answer(struct rb_jwt_reader *reader,
                                   const struct rb_callout_case *login, struct rb_slice token)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_jwt_reader inner = { .arena = reader->arena, .why = why };
    struct rb_jwt answer = { 0 };
    (void)rb_jwt_open(&inner, token, "authorization_response", RB_NKEY_ACCOUNT, &answer);
    if (rb_nkey_is_ml_dsa(answer.issuer)) {
        rb_jwt_fail(&inner, RB_CALLOUT_NOT_ML_DSA);
    }
    struct rb_slice error = rb_jwt_text(&inner, inner.nats, "error");
    struct rb_slice user = rb_jwt_text(&inner, inner.nats, "jwt");
    const char *problem = rb_jwt_close(&inner) ? rb_jwt_why_untimely(&answer, login->now_s) : why;
    if (problem != NULL) {
        rb_jwt_fail(reader, "Authorization response had validation errors: %s", problem);
    } else if (!rb_slice_equal(answer.subject, login->user_key)) {
        rb_jwt_fail(reader,
                    "Auth callout violation: auth callout response is not for expected user");
    } else if (!rb_slice_equal(answer.audience, rb_slice_text(login->keys->id))) {
        rb_jwt_fail(reader, "Auth callout violation: auth callout response is not for server");
    } else if (!is_issuer(login, &answer)) {
        rb_jwt_fail(reader, "Auth callout signing key is unknown, or has a scope");
    } else if (error.len > 0) {
        rb_jwt_fail(reader, "Auth callout service returned an error: %.*s", RB_S_ARG(error));
    }
    return user;
}

static struct rb_slice open_answer(struct rb_jwt_reader *reader,
                                   const struct rb_callout_case *login, struct rb_slice body)
{
    const struct rb_callout *callout = login->callout;
    if (body.len == 0) {
        rb_jwt_fail(reader, "Auth callout violation: \"no reason supplied\" on account \"%.*s\"",
                    RB_S_ARG(callout->account));
        return body;
    }
    if (callout->xkey.len == 0 || rb_slice_starts(body, RB_S("eyJ"))) {
        return read_answer(reader, login, body);
    }
    uint8_t *plain = rb_jwt_take(reader, body.len, 1);
    if (plain == NULL || !rb_nkey_open(&login->keys->curve, callout->xkey, body, plain)) {
        rb_jwt_fail(reader, "Error decrypting auth callout response on account \"%.*s\"",
                    RB_S_ARG(callout->account));
        return body;
    }
    return read_answer(reader, login, rb_slice_of(plain, body.len - RB_NKEY_BOX_BYTES));
}

static bool place(const struct rb_callout_case *login, const struct rb_jwt *user,
                  struct rb_slice *ret_account, char why[RB_JWT_WHY_MAX])
{
    const struct rb_callout *callout = login->callout;
    if (!rb_slice_equal(user->subject, login->user_key)) {
        return rb_jwt_refuse(
            why, "Expected authorized user of \"%.*s\" but got \"%.*s\" on account \"%.*s\"",
            RB_S_ARG(login->user_key), RB_S_ARG(user->subject), RB_S_ARG(callout->account));
    }
    *ret_account = login->account == NULL ? user->audience : rb_jwt_signed_for(user);
    if (login->account != NULL) {
        return rb_slice_equal(*ret_account, callout->account) ||
               rb_jwt_texts_have(&callout->accounts, *ret_account) ||
               rb_jwt_texts_have(&callout->accounts, RB_S("*")) ||
               rb_jwt_refuse(why,
                             "Account \"%.*s\" not permitted as valid account option for auth "
                             "callout for account \"%.*s\"",
                             RB_S_ARG(*ret_account), RB_S_ARG(callout->account));
    }
    if (user->issuer_account.len > 0) {
        return rb_jwt_refuse(
            why, "Error non operator mode account \"%.*s\": attempted to use issuer_account",
            RB_S_ARG(callout->account));
    }
    return rb_jwt_texts_have(&callout->issuers, user->issuer) ||
           rb_jwt_refuse(why,
                         "Wrong issuer for auth callout response on account \"%.*s\", expected "
                         "\"%.*s\" got \"%.*s\"",
                         RB_S_ARG(callout->account), RB_S_ARG(callout->issuers.items[0]),
                         RB_S_ARG(user->issuer));
}

struct rb_jwt_user *rb_callout_answer(const struct rb_callout_case *login, struct rb_slice body,
                                      struct rb_slice *ret_account, char why[RB_JWT_WHY_MAX])
{
    char problem[RB_JWT_WHY_MAX];
    struct rb_jwt_reader reader = { .why = why };
    (void)rb_arena_create(CALLOUT_ARENA_BYTES, &reader.arena); /* the reader fails without one */
    struct rb_slice token = open_answer(&reader, login, body);
    struct rb_jwt_user *user = reader.failed ? NULL : rb_jwt_user_read(token, problem);
    if (user == NULL && !reader.failed) {
        rb_jwt_fail(&reader, "Error validating user JWT: %s", problem);
    }
    rb_arena_destroy(reader.arena);
    if (user == NULL || !place(login, &user->jwt, ret_account, why)) {
        rb_jwt_user_release(user);
        return NULL;
    }
    user->delegated = true;
    return user;
}
