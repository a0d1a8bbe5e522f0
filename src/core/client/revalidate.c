/* revalidate.c - validates connections by new settings: ends those not allowed any more, and withdraws
 * forbidden subscriptions (docs/internals/connections.md). */
#include "core/client/client_inside.h"

#include <stdio.h>

#include "auth/password.h"
#include "base/steps.h"
#include "core/client/pending.h"
#include "core/conn/codec.h"
#include "core/account/perms.h"
#include "jwt/user.h"
#include "ringbus/check.h"
#include "tls/trust.h"

#define CHECK_STEPS 64 /* subscriptions of one connection before the next has its turn */

enum standing { STANDS, GONE, CHANGED };

static bool proxy_trusted(const struct rb_policy *policy, struct rb_slice key)
{
    return key.len == 0 || rb_slices_have(policy->proxies, policy->proxy_count, key);
}

/* A connection that gave no password counts as if it had given the first. */
static uint32_t password_id_of(const struct rb_conn *conn, struct rb_slice first)
{
    return conn->client.password_id != 0 ? conn->client.password_id : rb_password_id(first);
}

/* Finds the user that `conn` logged in as in the new policy. */
static enum standing find_again(const struct rb_conn *conn, const struct rb_policy *before,
                                const struct rb_policy *policy,
                                const struct rb_policy_user **ret_user)
{
    const struct rb_policy_user *was = conn->client.user;
    const struct rb_policy_user *now = was->nkey.len > 0
                                           ? rb_policy_user_by_nkey(policy, was->nkey)
                                           : rb_policy_user_by_name(policy, was->name);
    *ret_user = now;
    if (now == NULL ||
        !rb_slice_equal(before->accounts[was->account].name, policy->accounts[now->account].name)) {
        return GONE;
    }
    return rb_password_is_listed(password_id_of(conn, was->pass), now->pass, now->second_pass)
               ? STANDS
               : CHANGED;
}

/* Handles a login by `authorization { user, password }`: the same, or a user of "$G" with the same
 * secret, may stay. nats-server treats any other change, also one of the password, like a removed
 * user. */
static enum standing single_user(const struct rb_policy *policy, uint32_t password_id,
                                 const struct rb_policy_login *was,
                                 const struct rb_policy_login *now,
                                 const struct rb_policy_user **ret_user)
{
    const struct rb_policy_user *user = rb_policy_user_by_name(policy, was->user);
    if (user != NULL && user->account == 0) {
        *ret_user = user;
        return rb_password_is_listed(password_id, user->pass, user->second_pass) ? STANDS : CHANGED;
    }
    return rb_slice_equal(was->user, now->user) &&
                   rb_password_is_listed(password_id, now->pass, now->second_pass)
               ? STANDS
               : GONE;
}

static enum standing stand(const struct rb_conn *conn, const struct rb_policy *before,
                           const struct rb_policy *policy, const struct rb_policy_user **ret_user)
{
    const struct rb_policy_login *was = rb_policy_login_of(before, conn->client.type);
    const struct rb_policy_login *now = rb_policy_login_of(policy, conn->client.type);
    bool required = rb_policy_auth_required(policy, conn->client.type);
    *ret_user = NULL;
    switch (conn->client.identity_kind) {
    case RB_IDENTITY_NONE: /* the client's credentials were not kept: it has to log in again */
        return required ? CHANGED : STANDS;
    case RB_IDENTITY_USER:
    case RB_IDENTITY_NKEY:
        if (conn->client.user != NULL) {
            return find_again(conn, before, policy, ret_user);
        }
        return single_user(policy, password_id_of(conn, was->pass), was, now, ret_user);
    case RB_IDENTITY_TOKEN:
        /* Two configurations without a token are no reason to stay: the connection may be older
         * than both. */
        return !required || (now->token.len > 0 && rb_slice_equal(was->token, now->token))
                   ? STANDS
                   : CHANGED;
    case RB_IDENTITY_JWT:
        return rb_login_is_pinned(policy, conn->client.claims) &&
                       (!conn->client.claims->delegated ||
                        before->callout_terms == policy->callout_terms)
                   ? STANDS
                   : CHANGED;
    default:
        return STANDS;
    }
}

/* True if a user whose secret is unchanged may still log in the way that the connection has. */
static bool may_come_so(const struct rb_conn *conn, const struct rb_policy *before,
                        const struct rb_policy *policy, const struct rb_policy_user *user)
{
    if ((user->types & conn->client.type) == 0 ||
        (user->proxy_required && conn->client.proxy_key.len == 0)) {
        return false;
    }
    if (user->nkey.len > 0 ||
        (conn->client.user != NULL && rb_policy_maps_certs(before, conn->client.type))) {
        return true;
    }
    return !rb_policy_maps_certs(policy, conn->client.type) &&
           (user->pass.len > 0 || !rb_policy_user_mappable(policy, user) ||
            user == rb_auth_anonymous(policy, conn->client.type));
}

static void remove_forbidden(struct rb_conn *conn, struct rb_sub *sub)
{
    char tail[300];
    struct rb_slice subject = rb_sublist_subject(&sub->ref);
    (void)snprintf(tail, sizeof(tail), " (sid \"%.*s\")", sub->sid_len > 256 ? 256 : sub->sid_len,
                   (const char *)sub->sid);
    rb_conn_violation(conn, "Subscription to", subject, rb_sublist_queue(&sub->ref), tail);
    rb_conn_log(conn, RB_LOG_INF, "Removed sub \"%.*s\" for \"%.*s\" - not authorized",
                sub->sid_len, (const char *)sub->sid, RB_S_ARG(subject));
    rb_conn_unsubscribe(conn, sub);
}

/* Checks the permissions of at most `count` subscriptions. True: none is unchecked. */
static bool check_subs(struct rb_conn *conn, uint32_t count)
{
    for (; conn->unchecked > 0 && count > 0; count--) {
        struct rb_sub *sub = rb_map_next(&conn->subs, &conn->sub_at);
        rb_steps_take(1);
        if (sub == NULL) {
            conn->sub_at = 0; /* removals moved other subscriptions to places already passed */
            continue;
        }
        if (!rb_conn_unchecked(conn, sub)) {
            continue;
        }
        sub->flags ^= RB_SUB_MARK;
        conn->unchecked--;
        enum rb_perms_sub verdict = rb_perms_subscribe(conn->perms, rb_sublist_subject(&sub->ref),
                                                       rb_sublist_queue(&sub->ref));
        sub->flags &= (uint8_t)~RB_SUB_FILTER;
        if (verdict == RB_SUB_FILTERED) {
            sub->flags |= RB_SUB_FILTER;
        } else if (verdict == RB_SUB_DENIED) {
            remove_forbidden(conn, sub);
            conn->sub_at--; /* another subscription may have moved there */
        }
    }
    return conn->unchecked == 0;
}

bool rb_conn_check_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_core *core = RB_CONTAINER(chore, struct rb_core, check);
    while (steps > 0 && !rb_list_empty(&core->checking)) {
        if (core->mail_tight || core->interest_behind != 0) {
            rb_core_hold_interest(core); /* interest_behind restarts the chore at its end */
            return false;
        }
        struct rb_list *link = rb_list_pop(&core->checking);
        uint32_t part = steps < CHECK_STEPS ? steps : CHECK_STEPS;
        steps -= part;
        if (!check_subs(RB_CONTAINER(link, struct rb_conn, checking_link), part)) {
            rb_list_append(&core->checking, link);
        }
    }
    return !rb_list_empty(&core->checking);
}

/* Withdraws forbidden subscriptions in slices; new subscriptions are validated by the new permissions
 * at once. */
static void check_all(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    while (!check_subs(conn, CHECK_STEPS)) { /* the reload before this one has not finished */
    }
    conn->mark = !conn->mark;
    conn->unchecked = conn->subs.count;
    rb_list_remove(&conn->checking_link);
    if (conn->unchecked > 0) {
        rb_list_append(&core->checking, &conn->checking_link);
        rb_chores_add(&core->chores, &core->check);
    }
}

bool rb_conn_is_pinned(const struct rb_conn *conn, const struct rb_tls_context *tls)
{
    if (tls == NULL || rb_tls_context_pins(tls, "")) {
        return true;
    }
    const struct rb_tls_peer *peer =
        rb_codec_is_tls(conn->client.codec) ? rb_codec_peer(conn->client.codec) : NULL;
    return peer != NULL && peer->cert_count > 0 &&
           rb_tls_context_pins(tls, peer->certs[0].spki_sha256);
}

bool rb_client_is_certified(const struct rb_conn *conn)
{
    const struct rb_core_settings *settings = conn->core->settings;
    const bool needs_tls =
        conn->client.type == RB_TYPE_STANDARD && conn->core->options.info.tls_required;
    const struct rb_tls_context *tls =
        (conn->client.type & (RB_TYPE_WEBSOCKET | RB_TYPE_MQTT_WS)) != 0 ? settings->ws_tls
        : conn->client.type == RB_TYPE_MQTT                              ? settings->mqtt_tls
                                                                         : settings->tls;
    /* As in nats-server, a client without a certificate outlasts a new `verify`. */
    return (!needs_tls && !rb_codec_is_tls(conn->client.codec)) ||
           (rb_conn_is_pinned(conn, tls) &&
            rb_tls_trusts(tls, rb_codec_peer(conn->client.codec), false));
}

enum rb_close_reason rb_conn_why_refused(const struct rb_conn *conn, const struct rb_policy *before,
                                         const struct rb_policy *policy,
                                         const struct rb_policy_user **ret_user)
{
    *ret_user = NULL;
    if (conn->account->policy == NULL) {
        return RB_CLOSE_MISSING_ACCOUNT;
    }
    if (!proxy_trusted(policy, conn->client.proxy_key)) {
        return RB_CLOSE_PROXY_NOT_TRUSTED;
    }
    switch (stand(conn, before, policy, ret_user)) {
    case GONE:
        return RB_CLOSE_CLIENT;
    case CHANGED:
        return RB_CLOSE_AUTH;
    case STANDS:
        break;
    }
    return *ret_user == NULL || may_come_so(conn, before, policy, *ret_user) ? RB_CLOSE_NONE
                                                                             : RB_CLOSE_AUTH;
}

void rb_client_revalidate(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (core->reload.before == NULL || conn->round == core->reload.round) {
        return;
    }
    conn->round = core->reload.round;
    const struct rb_policy *const before = core->reload.before->policy;
    const struct rb_policy_user *user = NULL;
    enum rb_close_reason reason = RB_CLOSE_NONE;
    bool validated = rb_conn_open(conn) && !rb_list_empty(&conn->account_link);
    if (validated) {
        reason = rb_client_is_certified(conn)
                     ? rb_conn_why_refused(conn, before, core->settings->policy, &user)
                     : RB_CLOSE_TLS;
    }
    conn->client.user = reason == RB_CLOSE_NONE ? user : NULL; /* the old user is in `before` */
    if (reason == RB_CLOSE_AUTH) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "credentials changed");
    } else if (reason != RB_CLOSE_NONE) {
        rb_conn_want_end(conn, reason, false);
    }
    if (validated && reason == RB_CLOSE_NONE) {
        rb_client_renew(conn);
    }
}

void rb_client_renew(struct rb_conn *conn)
{
    struct rb_perms *perms;
    rb_conn_take_limits(conn);
    if ((conn->subs.count > conn->client.max_subs &&
         (conn->client.max_subs > 0 || conn->client.no_subs)) ||
        rb_conn_lacks_subs(conn)) {
        rb_conn_end_with_err(conn, "maximum subscriptions exceeded", RB_CLOSE_MAX_SUBS);
        return;
    }
    if (!rb_conn_perms_differ(conn, conn->client.user, &perms)) {
        return;
    }
    rb_perms_release(conn->perms);
    conn->perms = perms;
    int64_t max, ttl_ns;
    if (perms == NULL || !rb_perms_responses(perms, &max, &ttl_ns)) {
        /* Responses allowed by the old permissions are not allowed any more. */
        rb_conn_drop_responses(conn);
    }
    check_all(conn);
}
