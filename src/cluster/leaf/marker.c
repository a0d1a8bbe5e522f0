/* marker.c - holds a marker while a leaf node connection may hide interest (invariant 6 of core/account/exempt.h).
 *
 * Each side holds it for what it knows. The marker reaches the other side like any interest.
 */
#include "cluster/leaf/leaf_inside.h"

#include "core/account/exempt.h"

/* An accepted spoke does not know how many more there are. */
static bool may_have_other_hubs(const struct rb_leaf *leaf)
{
    const struct rb_leaf_options *const options = rb_leafs_options(leaf->leafs);
    uint32_t count = 0;
    for (uint32_t i = 0; i < options->remote_count; i++) {
        count += rb_is_text(options->remotes[i].account, leaf->link.conn.account->name);
    }
    return !leaf->link.dialled || count > 1;
}

/* announce.c has what each side is told. A mapping turns an answer into a message for other subscribers. */
static bool may_hide_interest(const struct rb_leaf *leaf)
{
    const struct rb_conn *const conn = &leaf->link.conn;
    const struct rb_core_settings *const settings = conn->core->settings;
    return conn->perms != NULL || leaf->denied != NULL || conn->max_subs > 0 || conn->no_subs ||
           leaf->end.isolated || conn->account->policy->mapping_count > 0 ||
           (leaf->end.spoke &&
            (settings->cluster != NULL || settings->gateway != NULL || may_have_other_hubs(leaf)));
}

void rb_leaf_release_marker(struct rb_leaf *leaf)
{
    if (leaf->holds_marker) {
        leaf->holds_marker = false;
        rb_account_release_marker(leaf->link.conn.account, leaf->marker);
    }
}

void rb_leaf_review_marker(struct rb_leaf *leaf)
{
    struct rb_conn *const conn = &leaf->link.conn;
    if (!rb_conn_open(conn) || !may_hide_interest(leaf)) {
        rb_leaf_release_marker(leaf);
    } else if (!leaf->holds_marker) {
        const bool has_peers = leaf->end.spoke && conn->core->settings->cluster != NULL;
        leaf->marker = has_peers ? RB_EXEMPT_HUB : RB_EXEMPT_HIDDEN;
        leaf->holds_marker = rb_account_hold_marker(conn->account, leaf->marker) == RB_OK;
        if (!leaf->holds_marker) {
            rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        }
    }
}
