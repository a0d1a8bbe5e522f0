/* refusals.h - the requests of a connection that got "no responders" a moment ago.
 *
 * A JetStream client repeats such a publish. One that does not wait for its acknowledgements repeats it with the
 * same reply subject, and may have sent later messages meanwhile. The server that refused the publish is the only
 * one that knows its place in the publisher's order, so it tells whether the repeat was overtaken.
 *
 * nats.go reads all chunks of an object into one buffer, so the repeat of a chunk has the bytes of a later one. Such a
 * repeat counts as overtaken, even if all chunks come again in order.
 *
 * A publisher is an inbox of an account: the reply subject without its last token.
 */
#pragma once

#include "core/conn/conn.h"

/** True if `msg` repeats a refused request, and a later request of its publisher was delivered or has replaced its body. */
bool rb_refusals_is_overtaken(const struct rb_conn *conn, const struct rb_account *account,
                              const struct rb_msg *msg);
/** True if one more request could displace the oldest before its time. */
bool rb_refusals_is_full(struct rb_conn *conn);
/** Notes that a request got "no responders". False: there is no room for it. */
bool rb_refusals_add(struct rb_conn *conn, const struct rb_account *account,
                     const struct rb_msg *msg);
/** Notes that a request was delivered. Call it while conn->refusals is not NULL. */
void rb_refusals_pass(struct rb_conn *conn, const struct rb_account *account,
                      const struct rb_msg *msg);
void rb_refusals_drop(struct rb_conn *conn);
/** As rb_conn_count_bytes. */
void rb_refusals_count(struct rb_conn *conn, bool counts);
