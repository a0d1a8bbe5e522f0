/* callout.c - the steps of a login that an auth callout service decides.
 *
 * 1. Each login has an inbox of its own, and the first answer counts.
 * 2. While nobody listens for requests, the request waits instead of being lost: after a restart,
 *    clients often return before the service does.
 */
#include "core/client/pending.h"

#include "base/duration.h"
#include "core/account/account.h"
#include "core/conn/codec.h"
#include "core/deliver/deliver.h"
#include "jwt/account.h"
#include "jwt/user.h"
#include "tls/tls.h"

#define LOOK_NS UINT64_C(50000000) /* invariant 2 */

bool rb_callout_applies(const struct rb_pending_login *login, const struct rb_verdict *verdict)
{
    const struct rb_callout *callout = login->conn->core->settings->policy->callout;
    const struct rb_auth_request *request = &login->request;
    if (verdict->kind != RB_VERDICT_ACCEPT) {
        return (verdict->refusal == RB_REFUSAL_CREDENTIALS ||
                verdict->refusal == RB_REFUSAL_PROXY_REQUIRED) &&
               !rb_jwt_texts_have(&callout->users,
                                  request->nkey.len > 0 ? request->nkey : request->user);
    }
    bool exempt = callout->accounts.count > 0 && (request->type & RB_TYPE_LEAF) == 0 &&
                  verdict->account.len > 0 && !rb_slice_equal(verdict->account, RB_S("$G")) &&
                  !rb_jwt_texts_have(&callout->accounts, verdict->account);
    return !exempt && !rb_jwt_texts_have(&callout->users, verdict->name);
}

void rb_callout_begin(struct rb_pending_login *login, struct rb_account *account)
{
    const struct rb_core *core = login->conn->core;
    if (account == NULL) {
        (void)rb_jwt_refuse(login->why, "No valid account \"%.*s\" for auth callout request",
                            RB_S_ARG(core->settings->policy->callout->account));
        rb_login_refuse(login);
        return;
    }
    login->service = rb_account_hold(account);
    login->deadline_ns = core->now_ns + core->options.auth_timeout_ns;
    login->terms = core->settings->policy->callout_terms;
    login->state = RB_LOGIN_ASK;
}

void rb_callout_end(struct rb_pending_login *login)
{
    rb_inbox_close(&login->inbox);
    if (login->service != NULL) {
        rb_account_release(login->service);
    }
}

/* False: the account has no callout any more, and the login is refused. */
static bool find_case(struct rb_pending_login *login, struct rb_callout_case *ret_case)
{
    const struct rb_core *core = login->conn->core;
    const struct rb_jwt_account *claims = rb_account_claims(login->service);
    *ret_case = (struct rb_callout_case){
        .callout = claims != NULL ? claims->callout : core->settings->policy->callout,
        .account = claims,
        .keys = core->settings->keys,
        .user_key = rb_slice_of(login->user_key, RB_NKEY_PUBLIC_LEN),
        .now_s = rb_login_now_s(core),
    };
    if (ret_case->callout == NULL) {
        (void)rb_jwt_refuse(login->why, "Account \"%.*s\" has no auth callout any more",
                            RB_S_ARG(login->service->name));
        rb_login_refuse(login);
    }
    return ret_case->callout != NULL;
}

/* The request */

/* False: memory refused. */
static bool describe_tls(struct rb_pending_login *login, struct rb_callout_facts *facts)
{
    const struct rb_codec *codec = login->conn->client.codec;
    const struct rb_tls_peer *peer = rb_codec_peer(codec);
    facts->tls_version = rb_codec_tls_version(codec);
    facts->tls_cipher = rb_codec_tls_cipher(codec);
    if (peer == NULL) {
        return true;
    }
    const uint32_t count = peer->cert_count + (peer->authority.len > 0);
    struct rb_slice *items = rb_arena_take(login->arena, count * sizeof(*items));
    for (uint32_t i = 0; items != NULL && i < count; i++) {
        items[i] = i < peer->cert_count ? peer->certs[i].der : peer->authority;
    }
    facts->certificates = (struct rb_jwt_texts){ items, count };
    facts->verified = peer->verified;
    return items != NULL;
}

static struct rb_slice make_request(struct rb_pending_login *login,
                                    const struct rb_callout_case *about, uint32_t *ret_header_len)
{
    struct rb_core *core = login->conn->core;
    const struct rb_jwt_user *sentinel = login->verdict.claims;
    uint64_t end_wall_ns = core->env->wall_ns(core->env->ctx) + (login->deadline_ns - core->now_ns);
    struct rb_callout_facts facts = {
        .server_name = core->options.info.server_name,
        .server_host = core->options.info.host,
        .server_version = core->options.info.version,
        .cluster = core->options.info.cluster.len > 0 ? core->options.info.cluster
                                                      : core->settings->cluster_name,
        .server_tags = { core->settings->tags, core->settings->tag_count },
        .mqtt_id = rb_conn_mqtt_id(login->conn),
        .login = &login->request,
        .sentinel = sentinel == NULL ? NULL : &sentinel->jwt,
        .protocol = login->conn->client.protocol,
        .expires_s = (int64_t)(end_wall_ns / RB_SECOND_NS),
    };
    struct rb_nkey key;
    if (!describe_tls(login, &facts) || rb_nkey_generate(core->env, RB_NKEY_USER, &key) != RB_OK) {
        return RB_S("");
    }
    rb_nkey_encode_public(RB_NKEY_USER, key.public_key, login->user_key);
    rb_nkey_wipe(&key);
    return rb_callout_request(login->arena, core->env, about, &facts, ret_header_len);
}

static bool take_answer(void *ctx, struct rb_slice tag, const struct rb_msg *msg)
{
    struct rb_pending_login *login = ctx;
    struct rb_slice body = rb_msg_body(msg);
    if (login->state == RB_LOGIN_AWAIT_ANSWER) {
        const char *copy = body.len > RB_JWT_BYTES_MAX ? NULL : rb_arena_copy(login->arena, body);
        login->answer = rb_slice_of(copy, copy == NULL ? 0 : body.len);
        rb_login_resume(login, RB_LOGIN_READ_ANSWER);
    }
    return true;
}

static bool send_request(struct rb_pending_login *login, const struct rb_callout_case *about)
{
    uint32_t header_len;
    struct rb_slice request = make_request(login, about, &header_len);
    /* As nats-server's it has four tokens, which the permissions of a service may count on. */
    if (request.len == 0 ||
        !rb_inbox_open(&login->inbox, login->service, take_answer, login,
                       RB_CALLOUT_INBOX "%.8s.%s", about->keys->id + 2, login->user_key)) {
        return false;
    }
    (void)rb_inbox_ask(&login->inbox, RB_S(""),
                       (struct rb_msg){ .subject = RB_S(RB_CALLOUT_SUBJECT),
                                        .payload = request,
                                        .header_len = header_len });
    return true;
}

void rb_callout_ask(struct rb_pending_login *login)
{
    struct rb_core *core = login->conn->core;
    struct rb_callout_case about;
    uint64_t look_ns = core->now_ns + LOOK_NS;
    if (!find_case(login, &about)) {
        return;
    }
    if (core->now_ns >= login->deadline_ns) {
        (void)rb_jwt_refuse(
            login->why, "Authorization callout response not received in time on account \"%.*s\"%s",
            RB_S_ARG(login->service->name),
            rb_inbox_is_open(&login->inbox) ? "" : ": no service listens on " RB_CALLOUT_SUBJECT);
        rb_login_refuse(login);
        return;
    }
    bool sends = !rb_inbox_is_open(&login->inbox) &&
                 rb_account_wanted(login->service, RB_S(RB_CALLOUT_SUBJECT));
    login->state = RB_LOGIN_AWAIT_ANSWER;
    rb_wheel_arm(&core->wheel, &login->timer,
                 sends || look_ns > login->deadline_ns ? login->deadline_ns : look_ns);
    if (sends && !send_request(login, &about)) {
        (void)rb_jwt_refuse(
            login->why,
            "Error encoding auth request claim on account \"%.*s\": it is too large, "
            "the xkey is unusable, or memory is spent",
            RB_S_ARG(login->service->name));
        rb_login_refuse(login);
    }
}

/* The answer */

void rb_callout_read_answer(struct rb_pending_login *login)
{
    struct rb_verdict *verdict = &login->verdict;
    struct rb_callout_case about;
    if (!find_case(login, &about)) {
        return;
    }
    struct rb_jwt_user *sentinel = verdict->claims;
    verdict->claims = rb_callout_answer(&about, login->answer, &verdict->account, login->why);
    login->asked = false;
    login->state = RB_LOGIN_FIND_ACCOUNT;
    if (login->lacks_proxy) { /* whatever the service says */
        (void)rb_jwt_refuse(login->why, "proxy connection required");
        verdict->refusal = RB_REFUSAL_PROXY_REQUIRED;
    }
    if (verdict->claims == NULL || login->lacks_proxy) {
        rb_jwt_user_release(sentinel);
        rb_login_refuse(login);
    } else {
        verdict->claims->sentinel = sentinel;
    }
}

/* A new JWT of the service's account */

bool rb_callout_takes(const struct rb_jwt_account *account, const struct rb_jwt_user *user)
{
    return !user->delegated && account != NULL && account->callout != NULL &&
           !rb_jwt_texts_have(&account->callout->users, user->jwt.subject);
}

bool rb_callout_is_narrowed(const struct rb_jwt_account *before, const struct rb_jwt_account *now)
{
    const struct rb_callout *was = before->callout, *is = now == NULL ? NULL : now->callout;
    bool kept = is != NULL && rb_slice_equal(was->xkey, is->xkey);
    for (uint32_t i = 0; kept && i < was->users.count; i++) {
        kept = rb_jwt_texts_have(&is->users, was->users.items[i]);
    }
    for (uint32_t i = 0; kept && i < before->signer_count; i++) {
        const struct rb_jwt_signer *signer = rb_jwt_signer(now, before->signers[i].key);
        kept = before->signers[i].scope != NULL || (signer != NULL && signer->scope == NULL);
    }
    return !kept;
}

bool rb_callout_upholds(const struct rb_account *service, const struct rb_jwt_user *user)
{
    const struct rb_jwt_account *claims = rb_account_claims(service);
    const struct rb_slice account = rb_jwt_signed_for(&user->jwt);
    return rb_callout_takes(claims, user->sentinel) &&
           rb_jwt_standing(user->sentinel, claims, rb_login_now_s(service->core)) ==
               RB_JWT_STANDS &&
           (rb_slice_equal(account, service->name) ||
            rb_jwt_texts_have(&claims->callout->accounts, account) ||
            rb_jwt_texts_have(&claims->callout->accounts, RB_S("*")));
}
