/* login.c - logs a connection in: from CONNECT to membership in an account
 * (docs/internals/connections.md).
 *
 *   CONNECT --> fields kept in the connection --> rb_auth_begin --at once or later-->
 *   the verdict --> bind
 *
 * 1. A connection is a member of at most one account: `account_link` is in that account's list, and
 *    it is counted there.
 * 2. A repeated CONNECT, and the first one after no_auth_user, drops the subscriptions first, so a
 *    connection that moves to another account has none. A repeated CONNECT without credentials
 *    keeps the identity.
 */
#include "core/client/client_inside.h"

#include <stdio.h>

#include "base/number.h"
#include "base/steps.h"
#include "core/client/pending.h"
#include "core/client/reached_limits.h"
#include "core/conn/codec.h"
#include "core/account/perms.h"
#include "core/client/settle.h"
#include "core/conn/admit.h"
#include "core/conn/throttle.h"
#include "core/conn/wire_log.h"
#include "jwt/user.h"
#include "proto/subject.h"
#include "ringbus/check.h"
#include "tls/tls.h"

#define FIRST_PING_NS (2 * UINT64_C(1000000000))
#define OFFERED_MAX 256 /* of a refused name, in the log */
#define DROP_STEPS 1024 /* subscriptions that a CONNECT withdraws in one turn */

/* Membership */

static void leave_account(struct rb_conn *conn)
{
    if (rb_list_empty(&conn->account_link)) {
        return;
    }
    rb_settling_forget(conn);
    rb_updates_forget(conn);
    rb_list_remove(&conn->account_link);
    rb_admit_uncount_in_account(conn);
    rb_account_serve(conn->account);
}

static bool join_account(struct rb_conn *conn, struct rb_account *account)
{
    if (conn->account == account && !rb_list_empty(&conn->account_link)) {
        return true;
    }
    if (!rb_client_is_certified(conn)) { /* a reload has come since its handshake began */
        rb_conn_want_end(conn, RB_CLOSE_TLS, false);
        return false;
    }
    rb_assert(conn->subs.count == 0 || conn->account == account);
    leave_account(conn);
    int64_t limit = account->policy == NULL ? -1 : account->policy->limits.connections;
    int64_t count = atomic_fetch_add_explicit(&account->record->conns, 1, memory_order_relaxed) +
                    1 + atomic_load_explicit(&account->record->far_conns, memory_order_relaxed);
    if (limit >= 0 && count > limit) { /* of two logins at the same time, one is accepted */
        atomic_fetch_sub_explicit(&account->record->conns, 1, memory_order_relaxed);
        rb_conn_send_err(conn, "maximum account active connections exceeded");
        rb_conn_log(conn, RB_LOG_ERR, "maximum account active connections exceeded");
        rb_reached_limits_note(conn->core, account, RB_REFUSES_CLIENTS, limit);
        rb_conn_want_end(conn, RB_CLOSE_ACCOUNT_CONNS, false);
        return false;
    }
    conn->account = account;
    memset(&conn->hint, 0, sizeof(conn->hint));
    rb_list_append(&account->conns, &conn->account_link);
    rb_account_serve(account);
    conn->account_counted = true;
    rb_counter_add(&account->conn_count, 1);
    return true;
}

/* `other` below 0: no limit. */
static uint32_t smaller(uint32_t limit, int64_t other)
{
    return other < 0 || other > (int64_t)limit ? limit : (uint32_t)other;
}

uint32_t rb_conn_granted_payload(const struct rb_conn *conn)
{
    const struct rb_policy_account *const policy = conn->account->policy;
    const uint32_t bytes = smaller(UINT32_MAX, policy == NULL ? -1 : policy->limits.payload);
    return conn->client.claims == NULL ? bytes : smaller(bytes, conn->client.claims->rules.payload);
}

static struct rb_throttle_rates granted_rates(const struct rb_conn *conn)
{
    const struct rb_policy_account *const policy = conn->account->policy;
    const struct rb_rates none = { 0 };
    return (struct rb_throttle_rates){ .user =
                                           conn->client.claims != NULL ? conn->client.claims->rates
                                           : conn->client.custom != NULL
                                               ? rb_auth_custom_rates(conn->client.custom)
                                           : conn->client.user != NULL ? conn->client.user->rates
                                                                       : none,
                                       .account = policy == NULL ? none : policy->limits.rates };
}

void rb_conn_take_limits(struct rb_conn *conn)
{
    const struct rb_core_options *options = &conn->core->options;
    const struct rb_policy_account *policy = conn->account->policy;
    const struct rb_jwt_rules *user =
        conn->client.claims == NULL ? NULL : &conn->client.claims->rules;
    uint32_t subs = options->max_subs == 0 ? UINT32_MAX : options->max_subs;
    if (policy != NULL) {
        subs = smaller(subs, policy->limits.subscriptions);
    }
    if (user != NULL) {
        subs = smaller(subs, user->subscriptions);
    }
    conn->client.max_payload = smaller(options->max_payload, rb_conn_granted_payload(conn));
    conn->client.max_subs = subs == UINT32_MAX ? 0 : subs;
    conn->client.no_subs = subs == 0;
    conn->client.parser.max_control_line = options->max_control_line;
    conn->client.parser.max_connect_line = options->max_connect_line;
    if (conn->client.connected) {
        conn->client.parser.max_payload = conn->client.max_payload;
    }
    const struct rb_throttle_rates rates = granted_rates(conn);
    rb_throttle_set(conn, &rates);
}

bool rb_conn_lacks_subs(const struct rb_conn *conn)
{
    return conn->client.no_subs && conn->client.claims != NULL && !conn->client.claims->delegated;
}

static void drop_rights(struct rb_conn *conn)
{
    rb_perms_release(conn->perms);
    conn->perms = NULL;
    rb_auth_custom_release(conn->client.custom);
    conn->client.custom = NULL;
    rb_jwt_user_release(conn->client.claims);
    conn->client.claims = NULL;
    conn->client.user = NULL;
}

void rb_conn_unbind(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_login_drop(conn);
    rb_throttle_drop(conn);
    leave_account(conn);
    drop_rights(conn);
    rb_slice_free(core->budget, &conn->client.identity);
    rb_slice_free(core->budget, &conn->client.proxy_key);
    rb_conn_drop_responses(conn);
    if (conn->client.label != NULL) {
        rb_free(core->budget, conn->client.label, strlen(conn->client.label) + 1);
        conn->client.label = NULL;
    }
    if (conn->client.about != NULL) {
        rb_free(core->budget, conn->client.about, conn->client.about->bytes);
        conn->client.about = NULL;
    }
}

bool rb_conn_set_identity(struct rb_conn *conn, struct rb_account *account,
                          const struct rb_verdict *verdict)
{
    struct rb_core *core = conn->core;
    struct rb_perms *perms = NULL;
    enum rb_err err = rb_conn_make_perms(account, verdict, &perms);
    if (err != RB_OK || !rb_slice_set(core->budget, &conn->client.identity, verdict->name) ||
        !rb_slice_set(core->budget, &conn->client.proxy_key, verdict->proxy)) {
        rb_perms_release(perms);
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    drop_rights(conn);
    rb_conn_drop_responses(conn);
    conn->perms = perms;
    conn->client.custom = verdict->custom == NULL ? NULL : rb_auth_custom_hold(verdict->custom);
    conn->client.claims = verdict->claims;
    if (conn->client.claims != NULL) {
        conn->client.claims->ref_count++;
    }
    conn->client.expires_ns = verdict->lifetime_ns == 0 ? 0 : core->now_ns + verdict->lifetime_ns;
    conn->client.user = verdict->user;
    conn->client.password_id = verdict->password_id;
    conn->round = conn->core->reload.round;
    conn->client.identity_kind = (uint8_t)verdict->identity;
    return true;
}

/* Settles an account that a connection joins during a reload, so that the new settings apply. A large
 * account waits for its turn. */
static void settle(struct rb_account *account)
{
    if (account->stale && rb_settles_at_once(account) && rb_settle(account) != RB_OK) {
        account->core->reload.err = RB_ERR_MEMORY;
    }
}

static bool bind_verdict(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    struct rb_account *account = verdict->account.len == 0
                                     ? rb_account_of_policy(conn->core, 0)
                                     : rb_account_find(conn->core, verdict->account);
    if (account == NULL) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "its account is missing");
        return false;
    }
    if (conn->client.system_only && !rb_account_is_system(account)) {
        rb_client_report_no_room(conn);
        rb_conn_end_with_err(conn, "maximum connections exceeded", RB_CLOSE_MAX_CONNS);
        return false;
    }
    settle(account);
    if (!join_account(conn, account) || !rb_conn_set_identity(conn, account, verdict)) {
        return false;
    }
    rb_conn_take_limits(conn);
    if (rb_throttle_has_left_too_many(conn)) {
        rb_conn_log(conn, RB_LOG_ERR,
                    "too many closed connections of this user wait for its publish rate");
        rb_conn_end_with_err(conn, "maximum account active connections exceeded",
                             RB_CLOSE_ACCOUNT_CONNS);
        return false;
    }
    if (rb_conn_lacks_subs(conn)) {
        rb_conn_end_with_err(conn, "maximum subscriptions exceeded", RB_CLOSE_MAX_SUBS);
        return false;
    }
    conn->client.parser.require_connect = false;
    return true;
}

bool rb_conn_bind_nobody(struct rb_conn *conn)
{
    struct rb_account *account = rb_account_of_policy(conn->core, 0);
    if (account == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    settle(account);
    if (!join_account(conn, account)) {
        return false;
    }
    rb_conn_take_limits(conn);
    return true;
}

static void announce(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    if (!conn->client.up) {
        conn->client.up = true;
        if (core->hooks.conn_up != NULL) {
            core->hooks.conn_up(core->hooks.ctx, conn);
        }
    }
}

bool rb_conn_bind_anonymous(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    const struct rb_policy_user *user =
        rb_auth_anonymous(core->settings->policy, conn->client.type);
    if (user == NULL) {
        return false;
    }
    struct rb_verdict verdict = { .kind = RB_VERDICT_ACCEPT,
                                  .identity = RB_IDENTITY_USER,
                                  .account = core->settings->policy->accounts[user->account].name,
                                  .user = user,
                                  .name = user->name,
                                  .permissions = user->permissions };
    if (!bind_verdict(conn, &verdict)) {
        return true; /* ending, with its reason */
    }
    announce(conn);
    rb_wheel_arm(&core->wheel, &conn->timer, core->now_ns + rb_client_ping_interval(conn));
    return true;
}

/* CONNECT */

static void refuse_login(struct rb_conn *conn, const char *text, enum rb_close_reason reason,
                         const char *why)
{
    rb_conn_send_err(conn, text);
    rb_conn_log(conn, RB_LOG_ERR, "%s", why);
    rb_conn_want_end(conn, reason, false);
}

static enum rb_close_reason reason_of(enum rb_refusal refusal)
{
    return refusal == RB_REFUSAL_PROXY_REQUIRED      ? RB_CLOSE_PROXY_REQUIRED
           : refusal == RB_REFUSAL_PROXY_NOT_TRUSTED ? RB_CLOSE_PROXY_NOT_TRUSTED
                                                     : RB_CLOSE_AUTH;
}

/* Logs a refused login with the name offered, never with the secret. */
static void log_refused(struct rb_conn *conn)
{
    const struct rb_conn_about *about = conn->client.about;
    if (about == NULL || (about->offered.len == 0 && !about->offered_token)) {
        rb_conn_log(conn, RB_LOG_ERR, "authentication error");
    } else if (about->offered.len == 0) {
        rb_conn_log(conn, RB_LOG_ERR, "authentication error - Token \"[REDACTED]\"");
    } else {
        char text[4 * OFFERED_MAX + 1];
        size_t len = about->offered.len < OFFERED_MAX ? about->offered.len : OFFERED_MAX;
        len = rb_format_quoted((uint8_t *)text, sizeof(text), rb_slice_of(about->offered.ptr, len));
        rb_conn_log(conn, RB_LOG_ERR, "authentication error - %s \"%.*s\"",
                    about->offered_nkey ? "Nkey" : "User", (int)len, text);
    }
}

void rb_conn_refuse_connect(struct rb_conn *conn, enum rb_refusal refusal, const char *why)
{
    struct rb_core *core = conn->core;
    rb_counter_add(&core->stats.auth_failed, 1);
    if (rb_core_may_log(core, &core->login_limit)) {
        log_refused(conn);
        if (why != NULL) {
            rb_conn_log(conn, RB_LOG_ERR, "authentication error: %s", why);
        }
    }
    rb_conn_send_err(conn, "Authorization Violation");
    rb_conn_want_end(conn, reason_of(refusal), false);
    if (core->hooks.auth_failed != NULL) {
        core->hooks.auth_failed(core->hooks.ctx, conn);
    }
}

void rb_conn_refuse_login(struct rb_conn *conn)
{
    rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, NULL);
}

/* Applies the rest of CONNECT after the login, in nats-server's order. */
static void finish_connect(struct rb_conn *conn)
{
    struct rb_core *core = conn->core;
    rb_conn_make_label(conn);
    if (conn->client.protocol != 0 && conn->client.protocol != 1) {
        refuse_login(conn, "invalid client protocol", RB_CLOSE_BAD_VERSION,
                     "invalid client protocol");
        return;
    }
    if (conn->client.no_responders && !conn->client.headers) {
        refuse_login(conn, "no responders requires headers support", RB_CLOSE_NO_RESPONDERS,
                     "no responders requires headers support");
        return;
    }
    conn->client.async_info = conn->client.protocol == 1;
    conn->client.parser.headers = conn->client.headers;
    conn->client.parser.require_connect = false;
    conn->client.connected = true;
    rb_conn_take_limits(conn);
    conn->client.state = RB_CONN_READY;
    announce(conn);
    const uint64_t first_ns = FIRST_PING_NS + rb_env_below(core->env, FIRST_PING_NS / 5);
    rb_client_arm(conn, rb_min(first_ns, rb_client_ping_interval(conn)));
    if (!conn->client.implies_connect) {
        rb_conn_ok_if_verbose(conn);
    }
    conn->client.implies_connect = false;
}

void rb_client_take_verdict(struct rb_conn *conn, const struct rb_verdict *verdict)
{
    if (rb_login_goes_on(conn, verdict)) {
        return;
    }
    if (verdict->kind != RB_VERDICT_ACCEPT) {
        rb_conn_refuse_connect(conn, verdict->refusal, verdict->reason);
    } else if (bind_verdict(conn, verdict)) {
        finish_connect(conn);
    }
}

static void fill_cert(const struct rb_tls_peer *peer, struct rb_auth_cert *cert)
{
    *cert = (struct rb_auth_cert){ .emails = peer->emails,
                                   .dns_names = peer->dns_names,
                                   .uris = peer->uris,
                                   .email_count = peer->email_count,
                                   .dns_count = peer->dns_count,
                                   .uri_count = peer->uri_count };
    if (peer->cert_count > 0) {
        cert->subject = peer->certs[0].subject;
        cert->der = peer->certs[0].der;
    }
    for (uint32_t i = 0; i < peer->cert_count && i < RB_AUTH_CHAIN_MAX; i++) {
        cert->chain[cert->chain_count++] = peer->certs[i].der;
    }
}

static struct rb_slice first_of(struct rb_slice given, struct rb_slice cookie)
{
    return given.len > 0 ? given : cookie;
}

/* Keeps the name that a client offered, for the advisory about a refused login. Without memory the
 * advisory has none. */
static void keep_offer(struct rb_conn *conn, const struct rb_auth_request *request)
{
    struct rb_core *core = conn->core;
    struct rb_slice name = request->nkey.len > 0    ? request->nkey
                           : request->user.len > 0  ? request->user
                           : request->token.len > 0 ? RB_S("[REDACTED]")
                                                    : RB_S("");
    if (name.len > 0 && !conn->client.connected) {
        (void)rb_slice_set(core->budget, &conn->client.identity, name);
    }
}

void rb_conn_authenticate(struct rb_conn *conn, const struct rb_policy *policy,
                          const struct rb_connect *connect)
{
    struct rb_core *core = conn->core;
    struct rb_auth_cert cert;
    struct rb_auth_request request = {
        .type = conn->client.type,
        .tls_map = rb_policy_maps_certs(policy, conn->client.type),
        .user = connect->user,
        .pass = connect->pass,
        .token = connect->auth_token,
        .nkey = connect->nkey,
        .sig = connect->sig,
        .jwt = connect->jwt,
        .proxy_sig = connect->proxy_sig,
        .name = connect->name,
        .lang = connect->lang,
        .version = connect->version,
        .nonce = rb_slice_text(conn->client.nonce),
        .peer = conn->client.peer,
        .cid = conn->client.cid,
        .timeout_ns = conn->timer.due_ns > core->now_ns ? conn->timer.due_ns - core->now_ns : 0,
    };
    if (conn->client.codec != NULL) {
        const struct rb_codec_cookies *cookies = rb_codec_cookies(conn->client.codec);
        const struct rb_tls_peer *peer = rb_codec_peer(conn->client.codec);
        request.user = first_of(request.user, cookies->user);
        request.pass = first_of(request.pass, cookies->pass);
        request.token = first_of(request.token, cookies->token);
        request.jwt = first_of(request.jwt, cookies->jwt);
        if (peer != NULL && peer->verified) {
            fill_cert(peer, &cert);
            request.cert = &cert;
        }
    }
    struct rb_auth_context context = rb_conn_auth_context(conn);
    context.listener_policy = policy != context.policy;
    context.hook = context.listener_policy ? NULL : context.hook;
    context.policy = policy;
    struct rb_auth_wait *wait;
    keep_offer(conn, &request);
    if (rb_login_begin(conn, &context, &request)) {
        return;
    }
    struct rb_verdict verdict = rb_auth_begin(&context, &request, &wait);
    if (verdict.kind != RB_VERDICT_LATER) {
        conn->client.kind->verdict(conn, &verdict);
        rb_auth_custom_release(verdict.custom);
        return;
    }
    if (!policy->custom && context.hook == NULL) {
        /* The server needs this time for the hash, not the client. */
        rb_wheel_disarm(&core->wheel, &conn->timer);
    }
    rb_conn_await_verdict(conn, wait);
}

/* True if CONNECT proves no other identity than the present one. nats-server merges a repeated
 * CONNECT into the one before; a token does not count beside a user, nor a user beside an nkey. */
static bool keeps_identity(const struct rb_conn *conn, const struct rb_connect *connect)
{
    if (!conn->client.connected || connect->nkey.len + connect->sig.len > 0 ||
        (connect->jwt.len > 0 && conn->client.identity_kind == RB_IDENTITY_JWT) ||
        (connect->auth_token.len > 0 && conn->client.identity_kind != RB_IDENTITY_USER &&
         conn->client.identity_kind != RB_IDENTITY_NKEY)) {
        return false;
    }
    if (conn->client.identity_kind == RB_IDENTITY_NKEY) {
        return true;
    }
    return connect->pass.len == 0 &&
           (connect->user.len == 0 || rb_slice_equal(connect->user, conn->client.identity));
}

/* Estimates the round trip as the time from INFO to CONNECT, until a PING measures it; also for a
 * login that is then refused. */
static void estimate_rtt(struct rb_conn *conn)
{
    const struct rb_env *env = conn->core->env;
    if (conn->client.rtt_ns == 0) {
        uint64_t wall_ns = env->wall_ns(env->ctx);
        conn->client.rtt_ns =
            wall_ns > conn->client.start_wall_ns ? wall_ns - conn->client.start_wall_ns : 1;
    }
}

static void take_document(struct rb_conn *conn, struct rb_slice json)
{
    struct rb_connect connect;
    rb_connect_defaults(&connect);
    connect.verbose = conn->client.verbose;
    connect.pedantic = conn->client.pedantic;
    connect.echo = conn->client.echo;
    connect.headers = conn->client.headers;
    connect.no_responders = conn->client.no_responders;
    connect.protocol = conn->client.protocol;
    struct rb_arena *const doc = rb_connect_parse(json, &connect);
    if (doc == NULL) {
        rb_conn_log(conn, RB_LOG_ERR, "CONNECT is not a valid document%s",
                    json.len > RB_CONNECT_BYTES_MAX ? ": it exceeds 1 MiB" : "");
        rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, false);
        return;
    }
    conn->client.verbose = connect.verbose;
    conn->client.pedantic = connect.pedantic;
    conn->client.echo = connect.echo;
    conn->client.headers = connect.headers && conn->core->options.headers;
    conn->client.no_responders = connect.no_responders;
    conn->client.protocol =
        connect.protocol == 0 || connect.protocol == 1 ? (int8_t)connect.protocol : -1;
    estimate_rtt(conn);
    if (!conn->client.connected || connect.name.len + connect.lang.len + connect.version.len > 0 ||
        conn->client.about == NULL) {
        rb_conn_keep_about(conn, &connect);
    }
    if (connect.has_account) {
        rb_conn_refuse_connect(conn, RB_REFUSAL_CREDENTIALS, "CONNECT names an account");
    } else if (keeps_identity(conn, &connect)) {
        finish_connect(conn);
    } else {
        rb_conn_authenticate(conn, conn->core->settings->policy, &connect);
    }
    rb_arena_destroy(doc);
}

/* True if subscriptions must be dropped first: those from before this CONNECT belong to an account
 * that may not be the next one. */
static bool starts_anew(const struct rb_conn *conn)
{
    return conn->client.connected ||
           rb_policy_auth_required(conn->core->settings->policy, conn->client.type);
}

void rb_conn_connect(struct rb_conn *conn, struct rb_slice json)
{
    rb_wire_log_connect(conn, json);
    /* The withdrawal continues in the next turns. */
    if (starts_anew(conn) && !rb_conn_drop_subs(conn, DROP_STEPS)) {
        conn->again = rb_buf_acquire(&conn->core->bufs, (uint32_t)json.len);
        if (conn->again == NULL) {
            rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
            return;
        }
        memcpy(conn->again->data, json.ptr, json.len);
        conn->again->len = (uint32_t)json.len;
        rb_conn_stall(conn);
        return;
    }
    take_document(conn, json);
}

bool rb_conn_connect_again(struct rb_conn *conn)
{
    if (!rb_conn_drop_subs(conn, DROP_STEPS)) {
        return false;
    }
    struct rb_buf *json = conn->again;
    conn->again = NULL;
    take_document(conn, rb_slice_of(json->data, json->len));
    rb_buf_release(json);
    return !conn->awaits_verdict;
}
