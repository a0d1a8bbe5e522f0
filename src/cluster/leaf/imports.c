/* imports.c - lets one server of a spoke's cluster apply the service imports to a hub's message.
 *
 * A hub sends a message to each server of that cluster that has a link, and an import publishes to the whole cluster.
 * So these servers tell each other of their links, by a member of RB_LEADING_QUEUE on a subject that stands for the
 * hub. Such a member gets no messages, and only routes announce it. The server with the lowest id applies the imports.
 * Its successor begins behind a PONG, since its own link may still hold what that server has applied.
 */
#include <stdio.h>

#include "cluster/leaf/leaf_inside.h"
#include "core/account/share.h"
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

/* True if a peer with a lower id has a link to the same hub. */
static bool peer_imports(const struct rb_leaf *leaf)
{
    const struct rb_conn *const conn = &leaf->link.conn;
    const uint64_t peers = conn->core->cluster.lower & conn->core->cluster.live;
    const struct rb_interest_key key = { .subject = rb_sublist_subject(&leaf->link_notice.sub.ref),
                                         .queue = RB_LEADING_QUEUE };
    return peers != 0 && (rb_account_weights(conn->account, &key, 0).dests.peers & peers) != 0;
}

bool rb_leaf_claim_imports(struct rb_conn *conn)
{
    struct rb_leaf *const leaf = rb_leaf_of(conn);
    const bool stood_by = leaf->stands_by;
    leaf->stands_by = leaf->tells_link && peer_imports(leaf);
    if (stood_by && !leaf->stands_by) {
        rb_leaf_ping(&leaf->mark);
        leaf->imports_ping = leaf->mark.pings;
    }
    return !leaf->stands_by && leaf->mark.pongs >= leaf->imports_ping;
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
        (void)snprintf(subject, sizeof(subject), RB_LEAF_HUB_PREFIX "%s", hash);
        leaf->tells_link = rb_leaf_post_notice(leaf, rb_slice_text(subject), &leaf->link_notice);
        (void)rb_leaf_claim_imports(conn);
    }
}
