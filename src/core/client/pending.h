/* pending.h - logins by a JWT or an auth callout, which may have to wait
 * (docs/internals/operator.md).
 *
 *   operator:      READ_TOKEN --> FIND_ACCOUNT <--> AWAIT_ACCOUNT
 *                                   |    |   ^------------------------------.
 *                           verdict-'    '--> ASK --> AWAIT_ANSWER --> READ_ANSWER
 *   configuration: JUDGED ------------------->'
 *
 * 1. The connection owns its pending login, and frees it with the verdict or at its own end.
 * 2. A step checks up to three signatures. CONNECT takes the first steps of a few logins in each
 *    turn; all others are a chore's.
 * 3. Each step looks its account and callout up anew, since a push may have changed them.
 */
#pragma once

#include "auth/nkey.h"
#include "core/account/sub.h"
#include "core/conn/conn.h"
#include "core/deliver/request.h"
#include "jwt/token.h"

enum rb_login_state {
    RB_LOGIN_JUDGED, /* by rb_auth_begin */
    RB_LOGIN_READ_TOKEN,
    RB_LOGIN_FIND_ACCOUNT,
    RB_LOGIN_AWAIT_ACCOUNT,
    RB_LOGIN_ASK,
    RB_LOGIN_AWAIT_ANSWER,
    RB_LOGIN_READ_ANSWER,
    RB_LOGIN_ENDED, /* `verdict` is complete */
};

struct rb_pending_login {
    struct rb_list link;    /* of core->client_room->due_logins */
    struct rb_arena *arena; /* this struct lies in it as well, and all its texts */
    struct rb_conn *conn;
    enum rb_login_state state;
    struct rb_timer timer;
    struct rb_auth_request request;
    struct rb_verdict verdict; /* holds the counts on `claims` and `custom` */
    bool asked;                /* the resolver, about verdict.account */
    bool lacks_proxy;          /* which its user in the configuration requires */
    bool account_is_new;       /* the resolver waits for its first JWT */
    char why[RB_JWT_WHY_MAX];

    /* Of a callout */
    struct rb_account *service; /* held; NULL: there is no callout */
    struct rb_inbox inbox;
    uint64_t deadline_ns;
    uint64_t terms; /* the policy's callout_terms when it began */
    char user_key[RB_NKEY_PUBLIC_LEN + 1];
    struct rb_slice answer;
};

/* pending.c */

void rb_logins_init(struct rb_core *core);
/** Call before rb_auth_begin. True: the login is taken over, and kind->verdict follows. */
bool rb_login_begin(struct rb_conn *conn, const struct rb_auth_context *context,
                    const struct rb_auth_request *request);
/** Frees the connection's pending login, if it has one. */
void rb_login_drop(struct rb_conn *conn);
/** Lets the chore take the next step, in `state`. */
void rb_login_resume(struct rb_pending_login *login, enum rb_login_state state);
/** Ends the login with a refusal; `why` is set. */
void rb_login_refuse(struct rb_pending_login *login);
int64_t rb_login_now_s(const struct rb_core *core);

/* login_jwt.c: the steps of these states */

void rb_login_read_token(struct rb_pending_login *login);
void rb_login_find_account(struct rb_pending_login *login);
/** False if the policy takes no JWTs, or resolver_pinned_accounts lacks the account of the client's own. */
bool rb_login_is_pinned(const struct rb_policy *policy, const struct rb_jwt_user *user);

/* callout.c */

/** True if the configuration's service decides in place of `verdict`. */
bool rb_callout_applies(const struct rb_pending_login *login, const struct rb_verdict *verdict);
/** Goes on with the service in `account`. */
void rb_callout_begin(struct rb_pending_login *login, struct rb_account *account);
void rb_callout_ask(struct rb_pending_login *login);
void rb_callout_read_answer(struct rb_pending_login *login);
void rb_callout_end(struct rb_pending_login *login);
/** True if the account's JWT lets its callout service decide in place of the user's own JWT. */
bool rb_callout_takes(const struct rb_jwt_account *account, const struct rb_jwt_user *user);
/** True if a new JWT (NULL: none) takes a key or a user away from the service of `before`. */
bool rb_callout_is_narrowed(const struct rb_jwt_account *before, const struct rb_jwt_account *now);
/** True if the sentinel of a callout's user still counts, and leads to the user's account. */
bool rb_callout_upholds(const struct rb_account *service, const struct rb_jwt_user *user);
