/* auth.h - decides a login: which identity a connection has, and with which permissions
 * (docs/internals/connections.md).
 *
 *   CONNECT --> rb_auth_begin --accept / refuse--> at once
 *                    `--later--> helper thread (bcrypt) or the embedding program --> rb_auth_finish --> accept / refuse
 *
 * One way to prove identity per file: password.c (single user, users, token; plain and bcrypt),
 * nkey.c (Ed25519 over the nonce), tlsmap.c (certificate to user), custom.c (the embedding program
 * decides). All answer with a struct rb_verdict.
 */
#pragma once

#include <stdint.h>

#include "auth/policy.h"
#include "base/work.h"
#include "ringbus/errors.h"
#include "ringbus/transport.h"

struct rb_jwt_user;
struct rb_tls_peer; /* tls/tls.h; auth reads the fields it needs through the accessors below */

#define RB_AUTH_CHAIN_MAX 16 /* further certificates are left out */

/** The leaf's names, copied from rb_tls_peer by the caller; for tlsmap.c and callbacks. */
struct rb_auth_cert {
    const struct rb_slice *emails, *dns_names, *uris;
    uint32_t email_count, dns_count, uri_count;
    struct rb_slice subject, der;
    struct rb_slice chain[RB_AUTH_CHAIN_MAX]; /* DER of all that the peer sent, from the leaf on */
    uint32_t chain_count;
};

/** The credentials of a connection. Slices are borrowed during rb_auth_begin only (copied when the
 * answer comes later). */
struct rb_auth_request {
    uint32_t type; /* one of RB_TYPE_* */
    bool tls_map;  /* the listener has verify_and_map */
    /* `jwt` is for a callback, and for core/client/pending.h. `proxy_sig`: a trusted proxy's,
     * over the nonce. */
    struct rb_slice user, pass, token, nkey, sig, jwt, name, lang, version, proxy_sig;
    struct rb_slice nonce;           /* as INFO gave it */
    const struct rb_auth_cert *cert; /* NULL: no client certificate (that was verified) */
    struct rb_addr peer;
    uint64_t cid;
    uint64_t timeout_ns; /* what is left of the time for the login; 0: not known */
};

enum rb_verdict_kind { RB_VERDICT_REFUSE, RB_VERDICT_ACCEPT, RB_VERDICT_LATER };

/** How the identity was proven: what logs and monitoring call it. */
enum rb_identity_kind : uint8_t {
    RB_IDENTITY_NONE, /* no authentication is required */
    RB_IDENTITY_USER,
    RB_IDENTITY_NKEY,
    RB_IDENTITY_TOKEN,
    RB_IDENTITY_CUSTOM,
    RB_IDENTITY_JWT, /* the client's own, or the answer of an auth callout */
};

/** Reason of a refusal, where monitoring names it; on the wire all are `Authorization
 * Violation`. */
enum rb_refusal {
    RB_REFUSAL_CREDENTIALS,       /* Authentication Failure */
    RB_REFUSAL_PROXY_NOT_TRUSTED, /* Proxy Not Trusted */
    RB_REFUSAL_PROXY_REQUIRED,    /* Proxy Required */
};

struct rb_verdict {
    enum rb_verdict_kind kind;
    enum rb_refusal refusal;
    enum rb_identity_kind identity;
    uint32_t
        password_id; /* rb_password_id() of the configured secret that fits; 0: none was checked */
    struct rb_slice account; /* its name, in the policy or in `custom`; empty: "$G" */
    uint64_t lifetime_ns;    /* the connection ends so long after its login; 0: never */
    const struct rb_policy_user
        *user; /* lies in the policy; NULL for none, token, single user, custom */
    struct rb_slice
        name; /* user name or public nkey; never a token. In the policy, or in `custom` */
    const struct rb_permissions *permissions; /* in the policy, or in `custom`; NULL: everything */
    struct rb_auth_custom *custom; /* of a callback, else NULL; end with rb_auth_custom_release */
    struct rb_jwt_user *claims;    /* of RB_IDENTITY_JWT; has `account`, `name` and `permissions` */
    struct rb_slice
        proxy; /* public key of the trusted proxy that vouched; in the policy. Empty: none */
    const char *reason; /* of a refusal, for the log; static, or in `custom`; never a secret */
};

/** A login that waits for its answer; allocated by rb_auth_begin, freed by rb_auth_finish. */
struct rb_auth_wait;

/** Seam of the embedding program's callback; see custom.h for its use. */
struct rb_auth_hook;

struct rb_auth_context {
    const struct rb_policy *policy;
    bool
        listener_policy; /* not the server's: whoever asks holds it, and knows when it is outdated */
    struct rb_work *work;
    struct rb_auth_hook *hook;        /* NULL: none */
    uint32_t home;                    /* shard index */
    void (*done)(struct rb_job *job); /* of a verdict that comes later */
    void *owner;                      /* these two are for `done` */
    uint64_t cid;
};

/**
 * Judges. LATER: *ret_wait is set; its job comes back through rb_work_done(work, home) with the
 * context's `done`. The policy is held meanwhile.
 * Errors: refused memory counts as REFUSE.
 */
struct rb_verdict rb_auth_begin(const struct rb_auth_context *context,
                                const struct rb_auth_request *request,
                                struct rb_auth_wait **ret_wait);
/**
 * The same for a password alone. The secrets are configured, plain or hashed, and live as long as the policy. `second`
 * is empty if there is only one.
 */
struct rb_verdict rb_auth_password(const struct rb_auth_context *context, struct rb_slice secret,
                                   struct rb_slice second, struct rb_slice given,
                                   struct rb_auth_wait **ret_wait);
const struct rb_auth_context *rb_auth_wait_context(const struct rb_auth_wait *wait);
/** The wait a finished job belongs to. */
struct rb_auth_wait *rb_auth_wait_of(struct rb_job *job);
/** Frees the wait and gives its verdict (never LATER), valid as long as the policy is held. */
struct rb_verdict rb_auth_finish(struct rb_auth_wait *wait);
/**
 * The connection is gone, or its time is up: the server stops waiting for a callback's answer, and
 * does not hash the password any more. The wait still returns once, with a refusal as verdict, and
 * must be finished. Thread: the home's.
 */
void rb_auth_cancel(struct rb_auth_wait *wait);
/**
 * The user a connection without credentials is bound to (no_auth_user), or NULL: none, not for this
 * type, only through a proxy, a certificate or an auth callout, or, as in nats-server, with a bcrypt password. A first operation that
 * is no CONNECT is judged with an empty request when this is a named user (not an nkey's).
 */
const struct rb_policy_user *rb_auth_anonymous(const struct rb_policy *policy, uint32_t type);
/** True if there is a no_auth_user, and an auth callout that judges it. */
bool rb_auth_calls_out_anonymous(const struct rb_policy *policy, uint32_t type);
/**
 * Finds the trusted proxy that has signed the nonce; *ret_key is empty if the request claims none.
 * False: it claims one that is not trusted.
 */
bool rb_auth_check_proxy(const struct rb_policy *policy, const struct rb_auth_request *request,
                         struct rb_slice *ret_key);
/** Makes the request's texts copies in `arena`, and drops its certificate. False: memory refused. */
bool rb_auth_request_keep(struct rb_auth_request *request, struct rb_arena *arena);
/** Wipes the secrets of a request that was kept so. */
void rb_auth_request_wipe(const struct rb_auth_request *request);

struct rb_auth_custom *rb_auth_custom_hold(struct rb_auth_custom *custom);
void rb_auth_custom_release(struct rb_auth_custom *custom); /* NULL is allowed */
struct rb_rates rb_auth_custom_rates(const struct rb_auth_custom *custom);
