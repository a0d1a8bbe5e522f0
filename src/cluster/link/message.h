/* message.h - messages and interest on a route, a gateway or a leaf node connection. */
#pragma once

#include "cluster/link/link.h"
#include "core/deliver/way.h"

/** What a line says beside the message or subject. */
struct rb_link_line {
    struct rb_slice origin;  /* on a route: the leaf nodes' cluster; empty: none */
    struct rb_slice account; /* empty: the link has only one */
    const struct rb_slice *queues;
    uint32_t queue_count;
};

/**
 * Writes and counts a message of `account`, without its headers unless conn.headers is set. False:
 * memory was refused, and the link ends.
 */
bool rb_link_send_msg(struct rb_link *link, struct rb_account *account,
                      const struct rb_link_line *line, const struct rb_msg *msg);
/** Weight 0 withdraws the interest. */
void rb_link_send_interest(struct rb_link *link, const struct rb_link_line *line,
                           struct rb_slice subject, struct rb_slice queue, uint32_t weight);
/** Counts the message of `op`, and fills *ret_msg for rb_deliver_inbound. */
void rb_link_read_msg(struct rb_link *link, struct rb_account *account,
                      const struct rb_route_op *op, struct rb_msg *ret_msg);
