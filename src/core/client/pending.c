/* pending.c - the life of a pending login, and the order of its steps. */
#include "core/client/pending.h"

#include <stdio.h>

#include "base/steps.h"
#include "core/account/account.h"
#include "core/client/client.h"
#include "core/client/identity.h"
#include "core/client/state.h"
#include "jwt/callout.h"
#include "jwt/user.h"

#define LOGIN_ARENA_BYTES 2048
#define LOGINS_AT_ONCE 8 /* per turn, about 2 ms (invariant 2) */
#define LOGIN_STEPS 64

int64_t rb_login_now_s(const struct rb_core *core)
{
    return (int64_t)(core->env->wall_ns(core->env->ctx) / 1000000000);
}

/* Beginning and end */

static struct rb_pending_login *create(struct rb_conn *conn, const struct rb_auth_request *request)
{
    struct rb_arena *arena = NULL;
    struct rb_pending_login *login = rb_arena_create(LOGIN_ARENA_BYTES, &arena) == RB_OK
                                         ? rb_arena_take(arena, sizeof(*login))
                                         : NULL;
    if (login == NULL) {
        rb_arena_destroy(arena);
        return NULL;
    }
    login->arena = arena;
    login->conn = conn;
    login->request = *request;
    rb_list_init(&login->link);
    rb_timer_init(&login->timer, RB_TIMER_LOGIN);
    conn->pending = login;
    return rb_auth_request_keep(&login->request, arena) ? login : NULL;
}

static void destroy(struct rb_pending_login *login)
{
    rb_list_remove(&login->link);
    rb_wheel_disarm(&login->conn->core->wheel, &login->timer);
    rb_callout_end(login);
    rb_jwt_user_release(login->verdict.claims);
    rb_auth_custom_release(login->verdict.custom);
    rb_auth_request_wipe(&login->request);
    rb_arena_destroy(login->arena);
}

void rb_login_drop(struct rb_conn *conn)
{
    if (conn->pending != NULL) {
        destroy(conn->pending);
        conn->pending = NULL;
    }
}

void rb_login_refuse(struct rb_pending_login *login)
{
    login->verdict.kind = RB_VERDICT_REFUSE;
    login->verdict.reason = login->why;
    login->state = RB_LOGIN_ENDED;
}

/* Adds the user of a refused JWT to the reason. */
static void name_refused(struct rb_pending_login *login)
{
    const struct rb_jwt_user *user = login->verdict.claims;
    size_t len = strlen(login->why);
    char name[RB_JWT_WHY_MAX];
    if (user != NULL && login->service == NULL) {
        (void)rb_jwt_refuse(name, " - JWT User %.*s (%.*s)", RB_S_ARG(user->jwt.subject),
                            RB_S_ARG(user->jwt.name));
        (void)snprintf(login->why + len, sizeof(login->why) - len, "%s", name);
    }
}

static void finish_pending(struct rb_pending_login *login)
{
    struct rb_conn *conn = login->conn;
    struct rb_core *core = conn->core;
    if (login->verdict.kind == RB_VERDICT_REFUSE) {
        name_refused(login);
        if (login->service != NULL && core->hooks.callout_failed != NULL) {
            core->hooks.callout_failed(core->hooks.ctx, conn, login->service, login->why);
        }
    }
    conn->pending = NULL;
    if (conn->awaits_verdict) {
        (void)rb_conn_answer_login(core, conn->client.cid, &login->verdict);
    } else {
        conn->client.kind->verdict(conn, &login->verdict);
    }
    destroy(login);
}

/* Steps */

/* Stops the client's login timeout and holds its input: it now waits for this server or the callout
 * service. */
static void hold_input(struct rb_conn *conn)
{
    if (!conn->awaits_verdict) {
        rb_wheel_disarm(&conn->core->wheel, &conn->timer);
        rb_conn_await_verdict(conn, NULL);
    }
}

/* Runs the login's steps until it must wait or has ended. */
static void run(struct rb_pending_login *login)
{
    rb_steps_take(LOGIN_STEPS);
    for (;;) {
        switch (login->state) {
        case RB_LOGIN_READ_TOKEN:
            rb_login_read_token(login);
            break;
        case RB_LOGIN_FIND_ACCOUNT:
            rb_login_find_account(login);
            break;
        case RB_LOGIN_ASK:
            rb_callout_ask(login);
            break;
        case RB_LOGIN_READ_ANSWER:
            rb_callout_read_answer(login);
            break;
        case RB_LOGIN_AWAIT_ACCOUNT:
        case RB_LOGIN_AWAIT_ANSWER:
            hold_input(login->conn);
            return;
        case RB_LOGIN_ENDED:
            finish_pending(login);
            return;
        case RB_LOGIN_JUDGED:
            rb_unreachable("rb_login_goes_on ends this state");
        }
    }
}

/* As how many logins it counts. Signatures of ML-DSA take longer, about as they are longer. */
static uint32_t weight_of(const struct rb_pending_login *login)
{
    const struct rb_auth_request *request = &login->request;
    return 1 + (uint32_t)((request->jwt.len + request->sig.len + request->proxy_sig.len) / 3072);
}

static bool run_due(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, login_chore)->core;
    for (uint32_t done = 0; done <= steps / LOGIN_STEPS && !core->mail_tight;) {
        struct rb_list *link = rb_list_pop(&core->client_room->due_logins);
        if (link == NULL) {
            break;
        }
        struct rb_pending_login *login = RB_CONTAINER(link, struct rb_pending_login, link);
        done += weight_of(login);
        if (rb_conn_open(login->conn)) {
            run(login);
        }
    }
    return !rb_list_empty(&core->client_room->due_logins);
}

void rb_login_resume(struct rb_pending_login *login, enum rb_login_state state)
{
    struct rb_core *core = login->conn->core;
    login->state = state;
    rb_wheel_disarm(&core->wheel, &login->timer);
    rb_list_remove(&login->link);
    rb_list_append(&core->client_room->due_logins, &login->link);
    rb_chores_add(&core->chores, &core->client_room->login_chore);
}

/* Events */

/* Counts a CONNECT of this turn. False: the chore takes its first steps (invariant 2). */
static bool may_run_at_once(struct rb_core *core, uint32_t weight)
{
    core->client_room->turn_logins =
        weight + (core->client_room->login_turn == core->turn ? core->client_room->turn_logins : 0);
    core->client_room->login_turn = core->turn;
    return core->client_room->turn_logins <= LOGINS_AT_ONCE &&
           rb_list_empty(&core->client_room->due_logins);
}

bool rb_login_begin(struct rb_conn *conn, const struct rb_auth_context *context,
                    const struct rb_auth_request *request)
{
    const struct rb_policy *policy = context->policy;
    struct rb_slice proxy;
    if (policy->trust == NULL && (policy->callout == NULL || policy->custom)) {
        return false;
    }
    struct rb_pending_login *login = create(conn, request);
    bool trusted = rb_auth_check_proxy(policy, request, &proxy);
    const char *key = login == NULL ? NULL : rb_arena_copy(login->arena, proxy);
    if (key == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return true;
    }
    login->verdict.proxy = rb_slice_text(key);
    if (policy->trust == NULL || policy->custom) {
        return false;
    }
    login->state = RB_LOGIN_READ_TOKEN;
    if (!trusted) {
        (void)rb_jwt_refuse(login->why, "proxy is not trusted");
        login->verdict.refusal = RB_REFUSAL_PROXY_NOT_TRUSTED;
        rb_login_refuse(login);
    }
    if (may_run_at_once(conn->core, weight_of(login))) {
        run(login);
    } else {
        hold_input(conn);
        rb_login_resume(login, login->state);
    }
    return true;
}

bool rb_login_goes_on(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    struct rb_pending_login *login = conn->pending;
    const struct rb_policy *policy = conn->core->settings->policy;
    if (login == NULL) {
        return false;
    }
    if (policy->trust == NULL && rb_callout_applies(login, verdict)) {
        login->lacks_proxy =
            verdict->kind != RB_VERDICT_ACCEPT && verdict->refusal == RB_REFUSAL_PROXY_REQUIRED;
        rb_callout_begin(login, rb_account_find(conn->core, policy->callout->account));
    } else if (policy->trust != NULL && verdict->kind == RB_VERDICT_ACCEPT &&
               rb_nkey_is_id(verdict->account, RB_NKEY_ACCOUNT)) {
        login->verdict = *verdict; /* the embedding program has named the account */
        (void)rb_auth_custom_hold(verdict->custom);
        login->state = RB_LOGIN_FIND_ACCOUNT;
    } else {
        rb_login_drop(conn);
        return false;
    }
    hold_input(conn);
    rb_login_resume(login, login->state);
    return true;
}

void rb_login_resolved(struct rb_core *core, uint64_t cid, bool is_new, const char *why)
{
    const struct rb_conn *conn = rb_conn_awaiting(core, cid);
    struct rb_pending_login *login = conn == NULL ? NULL : conn->pending;
    if (login == NULL || login->state != RB_LOGIN_AWAIT_ACCOUNT) {
        return;
    }
    struct rb_account *account = rb_account_find(core, login->verdict.account);
    if (account != NULL && rb_account_claims(account) != NULL) {
        account->resolved = true;
    }
    login->account_is_new = is_new;
    (void)snprintf(login->why, sizeof(login->why), "%s", why);
    rb_login_resume(login, RB_LOGIN_FIND_ACCOUNT);
}

static void fire(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_pending_login *login = RB_CONTAINER(timer, struct rb_pending_login, timer);
    rb_login_resume(login,
                    login->state == RB_LOGIN_AWAIT_ACCOUNT ? RB_LOGIN_FIND_ACCOUNT : RB_LOGIN_ASK);
}

void rb_logins_init(struct rb_core *core)
{
    rb_list_init(&core->client_room->due_logins);
    rb_chore_init(&core->client_room->login_chore, "checking the JWTs of logins", run_due);
    rb_zones_init(&core->client_room->zones, core->budget);
    core->on_timer[RB_TIMER_LOGIN] = fire;
}
