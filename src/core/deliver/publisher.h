/* publisher.h - in an account with `publisher_header`, a message has the true name of its publisher, or none.
 *
 * 1. The server that takes a message from a client replaces all claims (proto/publisher_header.h) by its own header.
 *    Requests to servers and acks get none.
 * 2. A link keeps a name only if its peer vouches for the account (cluster/link/marks.h). A leaf node that dials also needs the
 *    right for that; otherwise its own login is the name.
 * 3. An account without the option pays nothing. So its messages lose their claims where an import carries them out.
 */
#pragma once

#include "core/conn/conn.h"
#include "core/msg.h"

enum rb_naming : uint8_t {
    RB_NAMING_DONE,
    RB_NAMING_TOO_LARGE, /* with the name it would exceed the connection's max_payload */
    RB_NAMING_MALFORMED,
    RB_NAMING_NO_MEMORY,
};

/**
 * Gives the message the name of `conn`. If that fails, it only loses its claims. The caller releases *ret_buf after the
 * delivery, unless that is NULL.
 */
enum rb_naming rb_publisher_name(const struct rb_conn *conn, struct rb_msg *msg,
                                 struct rb_buf **ret_buf);
/** Removes the claims; without memory, all headers. The caller releases the result likewise. */
struct rb_buf *rb_publisher_remove(struct rb_core *core, struct rb_msg *msg);
/** True if the login of a leaf node has the right to pass names on. */
bool rb_publisher_is_trusted(const struct rb_conn *conn);

/** Invariant 3: call for a message that an import takes out of `account`. */
static inline struct rb_buf *rb_publisher_export(const struct rb_account *account,
                                                 struct rb_msg *msg)
{
    return msg->header_len == 0 || account->names_publishers
               ? nullptr
               : rb_publisher_remove(account->core, msg);
}

static inline void rb_publisher_release(struct rb_buf *buf)
{
    if (buf != nullptr) {
        rb_buf_release(buf);
    }
}
