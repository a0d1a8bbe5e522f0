/* callout.h - the request to an auth callout service, and its answer. */
#pragma once

#include "auth/auth.h"
#include "auth/nkey.h"
#include "jwt/token.h"
#include "ringbus/mem.h"

struct rb_jwt_account;
struct rb_jwt_user;

#define RB_CALLOUT_NOT_ML_DSA "ringbus does not support an auth callout that is signed with ML-DSA"
#define RB_CALLOUT_SUBJECT "$SYS.REQ.USER.AUTH"
#define RB_CALLOUT_INBOX "$SYS._INBOX."

/** The `auth_callout` of a configuration, or the `authorization` of an account's JWT. */
struct rb_callout {
    struct rb_slice account;     /* in which the service listens */
    struct rb_jwt_texts issuers; /* that may sign answers; none: the account's signing keys */
    struct rb_jwt_texts users;   /* that log in without a callout */
    /**
     * Of a configuration: only users of these accounts and of "$G" are delegated; none: all. Of a
     * JWT: the further accounts in which the service may place users, or "*".
     */
    struct rb_jwt_texts accounts;
    struct rb_slice xkey; /* the service's public curve key; empty: requests are not encrypted */
};

/** A server's own keys. */
struct rb_server_keys {
    struct rb_nkey identity, curve;
    char id[RB_NKEY_PUBLIC_LEN + 1], xkey[RB_NKEY_PUBLIC_LEN + 1];
};

/** One login that a service is asked about. */
struct rb_callout_case {
    const struct rb_callout *callout;
    const struct rb_jwt_account *account; /* of the service; NULL: there is no operator */
    const struct rb_server_keys *keys;
    struct rb_slice user_key; /* made for this login: ties the answer to it */
    int64_t now_s;
};

/** What the service is told. */
struct rb_callout_facts {
    struct rb_slice server_name, server_host, server_version, cluster;
    struct rb_slice mqtt_id; /* empty: no MQTT client */
    struct rb_jwt_texts server_tags;
    const struct rb_auth_request *login;
    const struct rb_jwt *sentinel; /* the JWT that the client has logged in with; NULL: none */
    int64_t protocol, expires_s;
    const char *tls_version, *tls_cipher; /* NULL: no TLS */
    struct rb_jwt_texts certificates;     /* the client's, in DER, leaf first */
    bool verified;
};

/** Makes the request in `arena`: *ret_header_len bytes of headers, then the body. Empty: it failed. */
struct rb_slice rb_callout_request(struct rb_arena *arena, struct rb_env *env,
                                   const struct rb_callout_case *login,
                                   const struct rb_callout_facts *facts, uint32_t *ret_header_len);

/**
 * Checks an answer, and returns its user with the account in which it is placed. The caller still
 * has to admit the user (jwt/user.h). NULL: the login is refused.
 */
struct rb_jwt_user *rb_callout_answer(const struct rb_callout_case *login, struct rb_slice body,
                                      struct rb_slice *ret_account, char why[RB_JWT_WHY_MAX]);
