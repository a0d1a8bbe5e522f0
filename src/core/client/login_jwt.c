/* login_jwt.c - the steps that lead from a user's JWT to its account. */
#include "core/client/pending.h"

#include <stdio.h>

#include "core/account/account.h"
#include "core/client/state.h"
#include "jwt/account.h"
#include "jwt/user.h"

#define RESOLVER_NS (60 * UINT64_C(1000000000)) /* it answers sooner, unless its disk hangs */

bool rb_login_is_pinned(const struct rb_policy *policy, const struct rb_jwt_user *user)
{
    if (policy->trust == NULL) {
        return policy->callout != NULL;
    }
    const struct rb_slice account =
        rb_jwt_signed_for(user->sentinel != NULL ? &user->sentinel->jwt : &user->jwt);
    const struct rb_jwt_texts *pinned = &policy->trust->pinned_accounts;
    return pinned->count == 0 || rb_jwt_texts_have(pinned, account) ||
           (policy->system_account >= 0 &&
            rb_slice_equal(account, policy->accounts[policy->system_account].name));
}

/* A token that is no user's counts as none where there is a sentinel: it may be one of another
 * system, which the callout service understands. */
static struct rb_jwt_user *read_user(struct rb_pending_login *login, struct rb_slice sentinel)
{
    char why[RB_JWT_WHY_MAX];
    struct rb_slice token = login->request.jwt;
    struct rb_jwt_user *user = token.len == 0 ? NULL : rb_jwt_user_read(token, why);
    if (user == NULL && sentinel.len > 0) {
        user = rb_jwt_user_read(sentinel, why);
    }
    if (user == NULL && token.len + sentinel.len == 0) {
        (void)rb_jwt_refuse(login->why, "Authentication requires a user JWT");
    } else if (user == NULL) {
        (void)rb_jwt_refuse(login->why, "User JWT not valid: %s", why);
    }
    return user;
}

void rb_login_read_token(struct rb_pending_login *login)
{
    const struct rb_policy *policy = login->conn->core->settings->policy;
    struct rb_verdict *verdict = &login->verdict;
    verdict->claims = read_user(login, policy->trust->sentinel);
    if (verdict->claims == NULL) {
        rb_login_refuse(login);
        return;
    }
    verdict->account = rb_jwt_signed_for(&verdict->claims->jwt);
    login->state = RB_LOGIN_FIND_ACCOUNT;
    if (!rb_login_is_pinned(policy, verdict->claims)) {
        rb_counter_add(&login->conn->core->stats.unpinned_logins, 1);
        (void)rb_jwt_refuse(login->why, "Account %.*s not listed as operator pinned account",
                            RB_S_ARG(verdict->account));
        rb_login_refuse(login);
    }
}

static struct rb_slice name_of_delegated(const struct rb_pending_login *login)
{
    const struct rb_jwt *jwt = &login->verdict.claims->jwt;
    return jwt->name.len > 0             ? jwt->name
           : login->request.user.len > 0 ? login->request.user
           : login->request.nkey.len > 0 ? login->request.nkey
                                         : jwt->subject;
}

/* True if a reload or a push has withdrawn something while the login waited. */
static bool is_outdated(const struct rb_pending_login *login)
{
    const struct rb_policy *policy = login->conn->core->settings->policy;
    const struct rb_jwt_user *user = login->verdict.claims;
    return !rb_login_is_pinned(policy, user) ||
           (user->delegated && login->terms != policy->callout_terms) ||
           (user->sentinel != NULL && !rb_callout_upholds(login->service, user));
}

static void admit(struct rb_pending_login *login, struct rb_account *account)
{
    struct rb_core *core = account->core;
    struct rb_verdict *verdict = &login->verdict;
    struct rb_jwt_user *user = verdict->claims;
    const struct rb_jwt_account *claims = rb_account_claims(account);
    const struct rb_jwt_login facts = { .type = login->request.type,
                                        .peer = &login->request.peer,
                                        .nonce = login->request.nonce,
                                        .signature = login->request.sig,
                                        .by_proxy = verdict->proxy.len > 0,
                                        .wall_ns = core->env->wall_ns(core->env->ctx),
                                        .zones = &core->client_room->zones };
    uint64_t lifetime_ns = 0;
    enum rb_jwt_admission admission = rb_jwt_admit(user, claims, &facts, &lifetime_ns, login->why);
    if (lifetime_ns != 0) { /* else a callout's user ends with its sentinel */
        verdict->lifetime_ns = lifetime_ns;
    }
    if (admission != RB_JWT_ADMITTED) {
        verdict->refusal =
            admission == RB_JWT_NEEDS_PROXY ? RB_REFUSAL_PROXY_REQUIRED : RB_REFUSAL_CREDENTIALS;
        rb_login_refuse(login);
    } else if (is_outdated(login)) {
        (void)rb_jwt_refuse(login->why, "configuration changed");
        rb_login_refuse(login);
    } else if (rb_callout_takes(claims, user)) {
        rb_callout_begin(login, account);
    } else {
        verdict->kind = RB_VERDICT_ACCEPT;
        verdict->identity = RB_IDENTITY_JWT;
        verdict->name = user->delegated ? name_of_delegated(login) : user->jwt.subject;
        verdict->permissions = user->permissions;
        login->state = RB_LOGIN_ENDED;
    }
}

/* Until the system account has a JWT, the users that its own key has signed may log in to push one. */
static bool bootstraps(const struct rb_account *account, const struct rb_jwt_user *user)
{
    return rb_account_is_system(account) && user != NULL && !user->delegated &&
           rb_slice_equal(user->jwt.issuer, account->name);
}

static void ask_resolver(struct rb_pending_login *login)
{
    struct rb_core *core = login->conn->core;
    bool asks =
        core->hooks.want_account(core->hooks.ctx, login->verdict.account, login->conn->client.cid);
    (void)rb_jwt_refuse(login->why, "the resolver does not answer");
    login->asked = true;
    if (asks) {
        login->state = RB_LOGIN_AWAIT_ACCOUNT;
        rb_wheel_arm(&core->wheel, &login->timer, core->now_ns + RESOLVER_NS);
    }
}

static void refuse_account(struct rb_pending_login *login)
{
    char why[RB_JWT_WHY_MAX];
    (void)snprintf(why, sizeof(why), "%s", login->why);
    if (login->service != NULL) {
        (void)rb_jwt_refuse(
            login->why,
            "No valid account \"%.*s\" for auth callout response on account \"%.*s\": %s",
            RB_S_ARG(login->verdict.account), RB_S_ARG(login->service->name),
            login->asked ? why : "account missing");
    } else {
        (void)rb_jwt_refuse(login->why, "Account JWT lookup error: %.*s: %s",
                            RB_S_ARG(login->verdict.account), why);
    }
    rb_login_refuse(login);
}

void rb_login_find_account(struct rb_pending_login *login)
{
    struct rb_core *core = login->conn->core;
    struct rb_account *account = rb_account_find(core, login->verdict.account);
    const struct rb_jwt_account *claims = account == NULL ? NULL : rb_account_claims(account);
    bool by_operator = core->settings->policy->trust != NULL;
    bool current = claims != NULL && !rb_jwt_has_expired(&claims->jwt, rb_login_now_s(core));
    if (by_operator && !login->asked && !(current && account->resolved)) {
        ask_resolver(login);
    } else if (account == NULL ||
               (by_operator && claims == NULL &&
                !(login->account_is_new && bootstraps(account, login->verdict.claims)))) {
        refuse_account(login);
    } else if (login->verdict.claims != NULL) {
        admit(login, account);
    } else if (current) {
        login->state = RB_LOGIN_ENDED; /* the embedding program has decided the rest */
    } else {
        (void)rb_jwt_refuse(login->why, "Account JWT has expired");
        rb_login_refuse(login);
    }
}
