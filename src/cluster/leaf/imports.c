/* imports.c - lets one server of a spoke's cluster apply the service imports to a hub's message.
 *
 * A hub sends a message to each server of that cluster that has a link, and an import publishes to the whole cluster.
 * So these servers tell each other of their links, by a member of RB_LEADING_QUEUE on a subject that stands for the
 * hub. Such a member gets no messages, and only routes announce it. The server with the lowest id applies the imports
 * (core/deliver/leafs.c).
 */
#include <stdio.h>

#include "cluster/leaf/leaf_inside.h"
#include "proto/node_hash.h"

static bool take_nothing(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    return false;
}

bool rb_leaf_post_notice(struct rb_leaf *leaf, struct rb_slice subject,
                         struct rb_internal_sub *notice)
{
    *notice = (struct rb_internal_sub){ .take = take_nothing, .queue = RB_LEADING_QUEUE };
    const bool posted = rb_account_listen(leaf->link.conn.account, subject, notice) == RB_OK;
    if (!posted) {
        rb_conn_want_end(&leaf->link.conn, RB_CLOSE_MEMORY, true);
    }
    return posted;
}

void rb_leaf_withdraw_link(struct rb_leaf *leaf)
{
    if (leaf->tells_link) {
        rb_account_unlisten(leaf->link.conn.account, &leaf->link_notice);
        leaf->tells_link = false;
    }
}

void rb_leaf_tell_link(struct rb_leaf *leaf)
{
    struct rb_conn *conn = &leaf->link.conn;
    char hash[RB_NODE_HASH_LEN + 1], subject[32];
    if (!leaf->end.spoke || conn->core->settings->cluster == NULL ||
        conn->account->imports.service_count == 0) {
        rb_leaf_withdraw_link(leaf);
    } else if (!leaf->tells_link) {
        rb_node_hash(rb_leaf_origin_name(leaf->end.origin), hash);
        (void)snprintf(subject, sizeof(subject), "_rb_hub_.%s", hash);
        leaf->tells_link = rb_leaf_post_notice(leaf, rb_slice_text(subject), &leaf->link_notice);
    }
}
