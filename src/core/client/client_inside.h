/* client_inside.h - shared by the files of this room. */
#pragma once

#include "core/client/client.h"
#include "core/client/identity.h"
#include "core/client/shared.h"
#include "proto/connect.h"

/* An account may get JetStream's API, which costs as much as this number of subscriptions. */
#define ACCOUNT_STEPS 32u

/** Handles a CONNECT document. */
void rb_conn_connect(struct rb_conn *conn, struct rb_slice json);
/** Continues a repeated CONNECT that waited for room in the mail; false: it still waits. */
bool rb_conn_connect_again(struct rb_conn *conn);
void rb_client_take_verdict(struct rb_conn *conn, const struct rb_verdict *verdict);
/**
 * Binds the connection to "$G" before any CONNECT, if no login is required. False: refused (the
 * connection is ending).
 */
bool rb_conn_bind_nobody(struct rb_conn *conn);
/** Refuses a client that sent something before CONNECT: Authorization Violation. */
void rb_conn_refuse_login(struct rb_conn *conn);
/**
 * Logs a client in as no_auth_user, if there is one, because its first operation was not CONNECT.
 * False: refused.
 */
bool rb_conn_bind_anonymous(struct rb_conn *conn);
/** Chore of core->check. */
bool rb_conn_check_some(struct rb_chore *chore, uint32_t steps);
/** Forgets compiled permissions that no connection uses. */
void rb_perms_cache_drop(struct rb_core *core);

/** Compiles the permissions of a verdict, with one count; NULL: everything is permitted. */
enum rb_err rb_conn_make_perms(struct rb_account *account, const struct rb_verdict *verdict,
                               struct rb_perms **ret_perms);

/** Gives a twin the permissions that `model` has on another shard. False: it has not got them. */
bool rb_conn_copy_perms(struct rb_conn *conn, const struct rb_perms *model);
/** True for a client with a JWT of its own and a limit of 0 subscriptions, which nats-server closes. */
bool rb_conn_lacks_subs(const struct rb_conn *conn);

/* Of update.c */

void rb_updates_init(struct rb_core *core);
/** Finishes them at once. Harmless when none is under way. */
void rb_updates_finish(struct rb_core *core);
/** `conn` leaves its account. */
void rb_updates_forget(const struct rb_conn *conn);

/* Of client.c, ops.c and revalidate.c */

/** Carries out one parsed operation, or puts it back before `input` if a rate limit holds it (ops.c). */
void rb_conn_op(struct rb_conn *conn, struct rb_op *op, struct rb_slice *input);
/** Chore: sends INFO to clients in slices. */
bool rb_conn_tell_some(struct rb_chore *chore, uint32_t steps);
/** Queues INFO; `connect_info` marks the one after the first PONG. */
void rb_conn_send_info(struct rb_conn *conn, bool connect_info);
/** Reports that the client is refused for lack of descriptors. */
void rb_client_report_no_room(const struct rb_conn *conn);
/** Queues "+OK". */
void rb_conn_send_ok(struct rb_conn *conn);
static inline void rb_conn_ok_if_verbose(struct rb_conn *conn)
{
    if (conn->client.verbose) {
        rb_conn_send_ok(conn);
    }
}

/** False if the present pinned_certs or ca_file of its listener shut the client out. */
bool rb_client_is_certified(const struct rb_conn *conn);
/** Validates a connection once in each reload, see docs/internals/connections.md. */
void rb_client_revalidate(struct rb_conn *conn);
/** Gives a client that may stay the limits and permissions that hold now. */
void rb_client_renew(struct rb_conn *conn);

/* Of write_msg.c */

bool rb_client_write_msg(struct rb_delivery *d, struct rb_sub *sub);
/** Sends the 503 for a request without subscribers. */
void rb_client_no_responders(struct rb_conn *conn, struct rb_slice reply, struct rb_slice subject);
