/* identity.h - the parts of a client's login that a leaf node's has, too. */
#pragma once

#include "core/conn/conn.h"

/** Sets the nonce for INFO. */
void rb_conn_make_nonce(struct rb_conn *conn);
void rb_conn_keep_about(struct rb_conn *conn, const struct rb_connect *connect);
/**
 * Judges the credentials by `policy`, and calls kind->verdict at once or later. The embedding
 * program's callback decides only in place of the server's own policy.
 */
void rb_conn_authenticate(struct rb_conn *conn, const struct rb_policy *policy,
                          const struct rb_connect *connect);
/** Logs and counts a refused login, tells the other side, and ends the connection. */
void rb_conn_refuse_connect(struct rb_conn *conn, enum rb_refusal refusal, const char *why);
/** Takes name, permissions and lifetime of a verdict. False: no memory, and the connection ends. */
bool rb_conn_set_identity(struct rb_conn *conn, struct rb_account *account,
                          const struct rb_verdict *verdict);
/**
 * Call first in kind->verdict. True: the login goes on, with an auth callout or a wait for the
 * account's JWT, and another verdict follows.
 */
bool rb_login_goes_on(struct rb_conn *conn, const struct rb_verdict *verdict);
/**
 * True if the connection has to get other permissions, as `user` or by its JWT; *ret_perms has a
 * count on them. Without memory the connection ends.
 */
bool rb_conn_perms_differ(struct rb_conn *conn, const struct rb_policy_user *user,
                          struct rb_perms **ret_perms);
/** Returns the payload limit of the connection's account and user; UINT32_MAX: they have none. */
uint32_t rb_conn_granted_payload(const struct rb_conn *conn);
/** Takes the limits of the server and of the connection's account. */
void rb_conn_take_limits(struct rb_conn *conn);
void rb_conn_make_label(struct rb_conn *conn);
/**
 * Returns why a connection that has logged in by `before` may not stay by `policy`; RB_CLOSE_NONE: it
 * may. *ret_user: its user in `policy`.
 */
enum rb_close_reason rb_conn_why_refused(const struct rb_conn *conn, const struct rb_policy *before,
                                         const struct rb_policy *policy,
                                         const struct rb_policy_user **ret_user);
/** False if `tls`, which may be NULL, has pinned certificates and the peer has shown none of them. */
bool rb_conn_is_pinned(const struct rb_conn *conn, const struct rb_tls_context *tls);
/** Takes the connection out of its account, and gives back everything that its identity holds. */
void rb_conn_unbind(struct rb_conn *conn);
