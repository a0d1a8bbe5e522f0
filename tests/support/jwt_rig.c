/* jwt_rig.c - see jwt_rig.h. */
#include "jwt_rig.h"

#include <stdio.h>
#include <string.h>

#include "jwt/jwt_inside.h"
#include "ringbus/check.h"

#define CLAIMS_MAX 65536

static void count_up(void *ctx, void *out, size_t len)
{
    memset(out, ++*(uint8_t *)ctx, len);
}

void jwt_rig_init(struct jwt_rig *rig)
{
    static const enum rb_nkey_kind kinds[] = { RB_NKEY_OPERATOR, RB_NKEY_ACCOUNT, RB_NKEY_ACCOUNT,
                                               RB_NKEY_ACCOUNT,  RB_NKEY_USER,    RB_NKEY_SERVER,
                                               RB_NKEY_CURVE };
    struct jwt_key *const keys[] = { &rig->root, &rig->account, &rig->other, &rig->signer,
                                     &rig->user, &rig->server,  &rig->curve };
    uint8_t count = 0;
    struct rb_env env = { .entropy = count_up, .ctx = &count };
    for (size_t i = 0; i < sizeof(keys) / sizeof(keys[0]); i++) {
        rb_assert(rb_nkey_generate(&env, kinds[i], &keys[i]->pair) == RB_OK);
        rb_nkey_encode_public(kinds[i], keys[i]->pair.public_key, keys[i]->text);
        keys[i]->name = rb_slice_text(keys[i]->text);
    }
    rig->trust = (struct rb_trust){ .keys = { &rig->root.name, 1 } };
    rb_assert(rb_arena_create(CLAIMS_MAX, &rig->arena) == RB_OK);
}

void jwt_rig_deinit(struct jwt_rig *rig)
{
    rb_arena_destroy(rig->arena);
}

struct rb_slice jwt_sign(struct jwt_rig *rig, const struct jwt_key *issuer, struct rb_slice claims,
                         struct rb_slice inner)
{
    static const char letters[] = "OABKUNXT";
    static uint8_t text[CLAIMS_MAX];
    const struct rb_slice values[] = { rig->root.name,  rig->account.name,
                                       rig->other.name, rig->signer.name,
                                       rig->user.name,  rig->server.name,
                                       rig->curve.name, inner };
    struct rb_writer out = rb_writer_over(text, sizeof(text));
    for (size_t i = 0; i < claims.len; i++) {
        const char *letter = claims.ptr[i] == '@' && i + 1 < claims.len
                                 ? memchr(letters, claims.ptr[i + 1], sizeof(letters) - 1)
                                 : NULL;
        rb_write_slice(&out,
                       letter != NULL ? values[letter - letters] : rb_slice_of(claims.ptr + i, 1));
        i += letter != NULL;
    }
    return rb_jwt_sign(rig->arena, &issuer->pair,
                       rb_slice_of(text, out.ok ? rb_writer_len(&out) : 0));
}

struct rb_slice jwt_account(struct jwt_rig *rig, const char *top, const char *nats)
{
    char claims[4096];
    (void)snprintf(claims, sizeof(claims),
                   "{%s\"iss\":\"@O\",\"sub\":\"@A\",\"nats\":{%s" JWT_LIMITS
                   ",\"type\":\"account\",\"version\":2}}",
                   top, nats);
    return jwt_sign(rig, &rig->root, rb_slice_text(claims), RB_S(""));
}

struct rb_slice jwt_user(struct jwt_rig *rig, bool by_signer, const char *top, const char *nats)
{
    char claims[4096];
    (void)snprintf(
        claims, sizeof(claims),
        "{%s\"iss\":\"%s\",\"sub\":\"@U\",\"nats\":{%s%s,\"type\":\"user\",\"version\":2}}", top,
        by_signer ? "@K" : "@A", nats,
        by_signer ? "\"issuer_account\":\"@A\"" : "\"subs\":-1,\"payload\":-1");
    return jwt_sign(rig, by_signer ? &rig->signer : &rig->account, rb_slice_text(claims), RB_S(""));
}
