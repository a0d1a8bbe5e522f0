/* fuzz_jwt.c - any bytes as a token, and as claims with a right signature (jwt_rig.h has their placeholders).
 *
 * The first byte chooses the reader; in lower case it gets the bytes unsigned. What is read is then used as a server uses it.
 */
#include <string.h>

#include "auth/creds.h"
#include "core/account/perms.h"
#include "jwt/account.h"
#include "jwt/user.h"
#include "jwt_rig.h"
#include "ringbus/check.h"

#define NOW_S 1700000000

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static struct jwt_rig rig;
static char why[RB_JWT_WHY_MAX];

/* A reason is one line. */
static void check_why(bool accepted)
{
    rb_assert(accepted || (why[0] != '\0' && strpbrk(why, "\r\n") == NULL));
}

static void try_login(struct rb_jwt_user *user, const struct rb_policy *account)
{
    static const struct rb_addr peer = { .family = 4, .ip = { 10, 0, 0, 1 } };
    struct rb_zones zones;
    struct rb_perms *perms = NULL;
    uint64_t lifetime_ns;
    check_why(user != NULL);
    if (user == NULL) {
        return;
    }
    rb_zones_init(&zones, NULL);
    const struct rb_jwt_login login = { .type = RB_TYPE_STANDARD,
                                        .peer = &peer,
                                        .wall_ns = NOW_S * UINT64_C(1000000000),
                                        .zones = &zones };
    const struct rb_jwt_account *claims = account->accounts[0].claims;
    bool admitted = rb_jwt_admit(user, claims, &login, &lifetime_ns, why) == RB_JWT_ADMITTED;
    check_why(admitted);
    rb_assert(!admitted || rb_jwt_standing(user, claims, NOW_S) == RB_JWT_STANDS);
    const struct rb_permissions *permissions =
        user->permissions != NULL ? user->permissions : claims->default_permissions;
    rb_assert(!admitted || permissions == NULL ||
              rb_perms_create(NULL, permissions, &perms) == RB_OK);
    rb_perms_release(perms);
    rb_zones_deinit(&zones);
    rb_jwt_user_release(user);
}

static const struct rb_policy *find_itself(void *ctx, struct rb_slice account)
{
    return rb_slice_equal(account, rig.account.name) ? ctx : NULL;
}

static void ignore(void *ctx, const struct rb_jwt_import *import, const char *reason)
{
    rb_assert(reason != NULL);
}

static void try_account(struct rb_slice token)
{
    struct rb_policy *read = rb_jwt_account_read(token, &rig.trust, why);
    int64_t due_s;
    check_why(read != NULL);
    if (read != NULL) {
        const struct rb_policy *linked =
            rb_jwt_link(read, &(struct rb_jwt_linker){ find_itself, ignore, read, NOW_S }, &due_s);
        rb_assert(linked != NULL && (due_s == 0 || due_s > NOW_S));
        try_login(rb_jwt_user_read(jwt_user(&rig, true, "\"name\":\"joe\",",
                                            "\"tags\":[\"a:1\",\"a:2\",\"b:3\"],"),
                                   why),
                  linked);
        rb_policy_release(linked);
        rb_policy_release(read);
    }
}

static struct rb_jwt_user *read_answer(struct rb_slice body, const struct rb_policy *account)
{
    struct rb_server_keys keys = { .curve = rig.curve.pair };
    const struct rb_callout callout = { .account = rig.account.name, .xkey = rig.curve.name };
    struct rb_slice placed;
    memcpy(keys.id, rig.server.text, sizeof(keys.id));
    return rb_callout_answer(&(struct rb_callout_case){ &callout, account->accounts[0].claims,
                                                        &keys, rig.user.name, NOW_S },
                             body, &placed, why);
}

static void try_user(struct rb_slice token, bool answer)
{
    const struct rb_policy *account =
        rb_jwt_account_read(jwt_account(&rig, "",
                                        "\"signing_keys\":[{\"kind\":\"user_scope\",\"key\":\"@K\","
                                        "\"template\":{\"bearer_token\":true,"
                                        "\"pub\":{\"allow\":[\"{{name()}}.{{tag(a)}}.{{tag(b)}}\"]}"
                                        ",\"sub\":{\"deny\":[\"{{tag(a)}} q\"]}}}],"),
                            &rig.trust, why);
    try_login(answer ? read_answer(token, account) : rb_jwt_user_read(token, why), account);
    rb_policy_release(account);
}

static void try_activation(struct rb_slice token)
{
    try_account(jwt_sign(&rig, &rig.root,
                         RB_S("{\"iss\":\"@O\",\"sub\":\"@A\",\"nats\":{" JWT_LIMITS
                              ",\"type\":\"account\",\"version\":2,"
                              "\"exports\":[{\"type\":\"stream\",\"subject\":\"a.>\",\"token_req\":"
                              "true,\"revocations\":{\"*\":5}}],"
                              "\"imports\":[{\"type\":\"stream\",\"subject\":\"a.b\",\"account\":"
                              "\"@A\",\"token\":\"@T\"}]}}"),
                         token));
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rb_jwt_operator read;
    struct rb_jwt_deletion deletion;
    if (size == 0) {
        return 0;
    }
    if (rig.arena == NULL) {
        jwt_rig_init(&rig);
    }
    uint8_t kind = data[0] & (uint8_t)~0x20;
    struct rb_slice text = rb_slice_of(data + 1, size - 1);
    struct rb_slice token = kind != data[0]
                                ? rb_creds_token(text)
                                : jwt_sign(&rig, kind < 'P' ? &rig.root : &rig.account, text,
                                           kind == 'R' ? jwt_user(&rig, false, "", "") : RB_S(""));
    why[0] = '\0';
    (void)rb_jwt_peek_expiry(token);
    if (kind == 'A') {
        try_account(token);
    } else if (kind == 'D') {
        check_why(rb_jwt_deletion_read(rig.arena, token, &rig.trust, &deletion, why));
    } else if (kind == 'O') {
        check_why(rb_jwt_operator_read(rig.arena, token, &read, why));
    } else if (kind == 'T') {
        try_activation(token);
    } else if (kind == 'U' || kind == 'R') {
        try_user(token, kind == 'R');
    } else if (kind == 'S') {
        try_user(jwt_sign(&rig, &rig.signer, text, RB_S("")), false);
    }
    rb_arena_destroy(rig.arena);
    rb_assert(rb_arena_create(4096, &rig.arena) == RB_OK);
    return 0;
}
