/* shared.h - what clients of another protocol share with those of NATS: their life, login, limits
 * and permissions. Such a client is accepted as one of NATS; its kind then replaces the functions
 * that concern the wire. */
#pragma once

#include "core/conn/conn.h"

#define RB_MAPPED_MAX 4096

extern const struct rb_conn_kind rb_client_kind;

/** Arms the connection's timer for `after_ns`, or for the end of its login if that comes first. */
void rb_client_arm(struct rb_conn *conn, uint64_t after_ns);
/** The time between PINGs for this kind of connection, in nanoseconds. */
uint64_t rb_client_ping_interval(const struct rb_conn *conn);

/**
 * Counts the message of `op`, and asks mappings and permissions about it. *ret_subject may lie in
 * `mapped`, and is empty if the mappings drop the message. False: it is not permitted, which is
 * logged.
 */
bool rb_client_admit(struct rb_conn *conn, const struct rb_op *op, uint8_t mapped[RB_MAPPED_MAX],
                     struct rb_slice *ret_subject, uint8_t *ret_flags);
/** Delivers a message that was admitted with these flags (RB_MSG_*). */
void rb_client_publish(struct rb_conn *conn, const struct rb_op *op, uint8_t flags);

enum rb_subscribed { RB_SUBSCRIBED, RB_SUBSCRIBE_DENIED, RB_SUBSCRIBE_INVALID, RB_SUBSCRIBE_FULL };
/** Carries out a SUB. One whose sid is in use changes nothing. */
enum rb_subscribed rb_client_subscribe(struct rb_conn *conn, const struct rb_op *op);

/**
 * True if the configuration gives the account a user of that name who may publish to `subject`, or
 * that cannot be found out.
 */
bool rb_user_may_publish(struct rb_account *account, struct rb_slice name, struct rb_slice subject);
