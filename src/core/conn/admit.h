/* admit.h - admits clients, leaf nodes and subscriptions against the memory budget.
 *
 * 1. Where they have taken much memory, they stop before JetStream has to refuse anything. Where
 *    others have taken it, they go on for a while after that.
 * 2. Nobody knows an operator before the login. So a *reserve* takes a few more clients, with a few
 *    subscriptions each. When it is full, it refuses one and closes its older half, but for
 *    clients that publish and are new or of the system account.
 */
#pragma once

#include "core/conn/conn.h"

/** About what a subscription takes. A sublist has its names, and so has the interest table. */
static inline uint64_t rb_subscription_bytes(struct rb_slice subject, struct rb_slice queue)
{
    return 256 + 2 * (subject.len + queue.len);
}

/** For a new client. False: it is refused, and that is reported. */
bool rb_admit_client(struct rb_conn *conn);
/** For the TLS handshake of an accepted connection. Routes and gateways always pass. */
bool rb_admit_handshake(struct rb_conn *conn);
bool rb_admit_subscription(const struct rb_conn *conn);
/** For a leaf node that dials a shard which has `count` of them. */
bool rb_admit_leaf_node(const struct rb_core *core, uint64_t count);
/** Frees the client's place in the reserve, if it has one. */
void rb_admit_leave(struct rb_conn *conn);
/** Frees its place under the account's max_connections. It stays a member while it has subscriptions. */
void rb_admit_uncount_in_account(struct rb_conn *conn);
/** Frees its place under the server's max_connections. */
void rb_admit_uncount_in_server(struct rb_conn *conn);

static inline bool rb_admit_is_reserved(const struct rb_conn *conn)
{
    return !rb_list_empty(&conn->reserved_link);
}
