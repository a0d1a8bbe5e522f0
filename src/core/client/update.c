/* update.c - gives single accounts a new policy while their connections run.
 *
 *   for each account: limits and signing keys --> connections --> users of its callout
 *                     --> imports, mappings --> leaf nodes
 *
 * Connections come before imports, so that a revoked user gets nothing of what the same JWT adds.
 */
#include "core/client/client_inside.h"

#include "base/steps.h"
#include "core/account/perms.h"
#include "core/client/client.h"
#include "core/client/identity.h"
#include "core/client/orders.h"
#include "core/client/pending.h"
#include "core/client/settle.h"
#include "core/client/state.h"
#include "jwt/account.h"
#include "jwt/user.h"

#define CONN_STEPS 8u
#define RULES_PER_STEP 16u /* that are compared */
#define END_STEPS 256u     /* an -ERR, its send and the end of a connection */

/* Connections */

static enum rb_jwt_standing standing_of(const struct rb_conn *conn)
{
    const struct rb_jwt_account *claims = rb_account_claims(conn->account);
    int64_t now_s = rb_login_now_s(conn->core);
    if (conn->client.claims != NULL) {
        return rb_jwt_standing(conn->client.claims, claims, now_s);
    }
    bool accepted = conn->client.identity_kind != RB_IDENTITY_NONE;
    return accepted && claims != NULL && rb_jwt_has_expired(&claims->jwt, now_s)
               ? RB_JWT_ACCOUNT_EXPIRED
               : RB_JWT_STANDS;
}

/* Ends the connection unless it may stay. */
static void validate(struct rb_conn *conn)
{
    switch (standing_of(conn)) {
    case RB_JWT_ACCOUNT_EXPIRED:
        rb_conn_end_with_err(conn, "Account Authentication Expired", RB_CLOSE_AUTH_EXPIRED);
        break;
    case RB_JWT_REVOKED:
        rb_conn_end_with_err(conn, "User Authentication Revoked", RB_CLOSE_REVOKED);
        break;
    case RB_JWT_NO_BEARERS:
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS,
                               "Account does not allow bearer tokens");
        break;
    case RB_JWT_SIGNER_CHANGED:
        if (rb_core_may_log(conn->core, &conn->core->login_limit)) {
            rb_conn_log(conn, RB_LOG_INF,
                        "Closed: its signing key was removed, or has a new scope");
        }
        rb_conn_want_end(conn, RB_CLOSE_AUTH, false);
        break;
    case RB_JWT_STANDS:
        if (conn->account->policy == NULL) {
            rb_conn_want_end(conn, RB_CLOSE_MISSING_ACCOUNT, false);
        } else if (conn->client.claims != NULL &&
                   rb_callout_takes(rb_account_claims(conn->account), conn->client.claims)) {
            rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "auth callout changed");
        } else if (conn->leaf == NULL) {
            rb_client_renew(conn);
        }
        break;
    }
}

static void validate_delegated(struct rb_conn *conn)
{
    const struct rb_updates *updates = &conn->core->client_room->updates;
    const struct rb_jwt_user *user = conn->client.claims;
    if (user != NULL && user->sentinel != NULL &&
        rb_slice_equal(rb_jwt_signed_for(&user->sentinel->jwt), updates->account->name) &&
        (updates->ends_delegated || !rb_callout_upholds(updates->account, user))) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "auth callout changed");
    }
}

/* Leaf nodes are told of mappings, so their turn is after those are made. */
static void renew_leaf(struct rb_conn *conn)
{
    if (conn->leaf != NULL) {
        conn->core->leafs.renew(conn);
    }
}

static uint32_t rule_count(const struct rb_conn *conn)
{
    const struct rb_permissions *rules = rb_perms_source(conn->perms);
    return rules == NULL ? 0
                         : rules->publish_allow.count + rules->publish_deny.count +
                               rules->subscribe_allow.count + rules->subscribe_deny.count;
}

/* Calls `visit` for the open connections from conn_at on. True: it has had all. */
static bool visit_conns(struct rb_updates *updates, void (*visit)(struct rb_conn *conn),
                        uint32_t *steps)
{
    while (updates->conn_at != updates->conns) {
        struct rb_conn *conn = RB_CONTAINER(updates->conn_at, struct rb_conn, account_link);
        if (*steps == 0) {
            return false;
        }
        updates->conn_at = updates->conn_at->next;
        if (rb_conn_open(conn)) {
            visit(conn);
        }
        uint32_t cost =
            rb_conn_open(conn) ? CONN_STEPS + rule_count(conn) / RULES_PER_STEP : END_STEPS;
        rb_steps_take(cost);
        *steps -= cost < *steps ? cost : *steps;
    }
    return true;
}

/* A callout may have placed its users in any account. True: it has had all. */
static bool visit_delegated(struct rb_core *core, uint32_t *steps)
{
    struct rb_updates *updates = &core->client_room->updates;
    while (visit_conns(updates, validate_delegated, steps)) {
        if (updates->account_at >= core->account_cap || *steps == 0) {
            return updates->account_at >= core->account_cap;
        }
        const struct rb_account *account = core->accounts[updates->account_at++];
        if (account != NULL && account->policy != NULL) {
            updates->conns = &account->conns;
            updates->conn_at = account->conns.next;
        }
        rb_steps_take(1);
        --*steps;
    }
    return false;
}

void rb_updates_forget(const struct rb_conn *conn)
{
    struct rb_updates *updates = &conn->core->client_room->updates;
    if (updates->conn_at == &conn->account_link) {
        updates->conn_at = conn->account_link.next;
    }
}

/* Accounts */

/* False: nothing else is to be done for the account. */
static bool begin_account(struct rb_core *core)
{
    struct rb_updates *updates = &core->client_room->updates;
    const struct rb_account_update *update = updates->at;
    struct rb_account *account = rb_account_get(core, update->id);
    const struct rb_jwt_account *before = account == NULL ? NULL : rb_account_claims(account);
    const bool had_callout = before != NULL && before->callout != NULL;
    updates->account_at = had_callout ? 0 : UINT32_MAX;
    updates->ends_delegated =
        had_callout &&
        (update->policy == NULL ||
         rb_callout_is_narrowed(before, update->policy->accounts[update->index].claims));
    if (account == NULL ||
        (update->policy != NULL && rb_account_put(core, update->policy, update->index) != RB_OK)) {
        updates->err = RB_ERR_MEMORY;
        return false;
    }
    if (update->policy == NULL && account->policy != NULL) {
        rb_account_remove(account);
    }
    updates->account = rb_account_hold(account);
    updates->stage = RB_UPDATE_CONNS;
    updates->conns = &account->conns;
    updates->conn_at = account->conns.next;
    return true;
}

/* True: the account is done. */
static bool update_account(struct rb_core *core, uint32_t *steps)
{
    struct rb_updates *updates = &core->client_room->updates;
    struct rb_account *account = updates->account;
    struct rb_settling *settling = core->reload.settling;
    if (updates->stage == RB_UPDATE_CONNS) {
        if (!visit_conns(updates, validate, steps)) {
            return false;
        }
        updates->stage = RB_UPDATE_DELEGATED;
    }
    if (updates->stage == RB_UPDATE_DELEGATED) {
        if (!visit_delegated(core, steps)) {
            return false;
        }
        updates->stage = RB_UPDATE_IMPORTS;
    }
    if (updates->stage == RB_UPDATE_IMPORTS) {
        if (account->stale || account->settling != NULL) { /* else a login has settled it */
            if (rb_settle_some(settling, account, steps)) {
                return false;
            }
            updates->err = settling->err != RB_OK ? settling->err : updates->err;
        }
        updates->stage = RB_UPDATE_LEAFS;
        updates->conns = &account->conns;
        updates->conn_at = core->leafs.renew != NULL ? account->conns.next : &account->conns;
    }
    return visit_conns(updates, renew_leaf, steps);
}

static void end_account(struct rb_core *core)
{
    struct rb_updates *updates = &core->client_room->updates;
    if (rb_account_excess(updates->account) > 0) {
        rb_order_shed_accounts(core);
    }
    if (updates->account->policy == NULL) {
        rb_accounts_sweep(core);
    }
    rb_account_release(updates->account);
    updates->account = NULL;
    updates->conn_at = NULL;
}

/* True: there is more to do. */
static bool update_some(struct rb_core *core, uint32_t steps)
{
    struct rb_updates *updates = &core->client_room->updates;
    for (; updates->at != updates->end; updates->at++) {
        if (steps == 0) {
            return true;
        }
        if (updates->account != NULL || begin_account(core)) {
            if (!update_account(core, &steps)) {
                return true;
            }
            end_account(core);
        }
        rb_steps_take(ACCOUNT_STEPS);
        steps -= ACCOUNT_STEPS < steps ? ACCOUNT_STEPS : steps;
    }
    void (*done)(void *ctx, enum rb_err err) = updates->done;
    updates->done = NULL;
    done(updates->ctx, updates->err);
    return false;
}

static bool run_updates(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_client_room, updates.chore)->core;
    /* Changes are told to other shards, which needs room in their mail. */
    return core->mail_tight || update_some(core, steps);
}

void rb_updates_init(struct rb_core *core)
{
    rb_chore_init(&core->client_room->updates.chore, "applying the JWTs of accounts", run_updates);
}

void rb_core_update_accounts(struct rb_core *core, const struct rb_account_update *updates,
                             uint32_t count, void (*done)(void *ctx, enum rb_err err), void *ctx)
{
    rb_assert(core->reload.before == NULL && core->client_room->updates.done == NULL);
    core->change_count++;
    core->client_room->updates.at = updates;
    core->client_room->updates.end = updates + count;
    core->client_room->updates.err = RB_OK;
    core->client_room->updates.done = done;
    core->client_room->updates.ctx = ctx;
    rb_chores_add(&core->chores, &core->client_room->updates.chore);
}

void rb_updates_finish(struct rb_core *core)
{
    if (core->client_room->updates.done != NULL) {
        rb_chore_cancel(&core->client_room->updates.chore);
        while (update_some(core, UINT32_MAX)) {
        }
    }
}
