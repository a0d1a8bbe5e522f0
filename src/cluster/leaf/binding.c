/* binding.c - which accounts the links to another server have bound (core/account/bindings.h).
 *
 * 1. The side that dials knows all its bindings, so it translates names in both directions.
 * 2. A nats-server does not. The side that accepts it lets a name pass only if some
 *    server of its cluster has a link that binds two accounts of this name.
 * 3. The cluster knows such a link by a member of RB_LEADING_QUEUE, on a subject with the peer's id and the account.
 */
#include "cluster/leaf/leaf_inside.h"

#include "core/account/share.h"

#define NOTICE_PREFIX "_rb_bound_."

static struct rb_slice origin_of(const struct rb_leaf *leaf)
{
    const struct rb_link *const link = &leaf->link;
    return rb_slice_text(link->peer_cluster[0] != '\0' ? link->peer_cluster : link->peer_id);
}

/* The side that dials */

/* A name that was cut short would be another account's. */
static void put(char out[RB_BINDING_TEXT_MAX], struct rb_slice text)
{
    memset(out, 0, RB_BINDING_TEXT_MAX);
    if (text.len > 0 && text.len < RB_BINDING_TEXT_MAX && memchr(text.ptr, 0, text.len) == NULL) {
        memcpy(out, text.ptr, text.len);
    }
}

struct rb_binding rb_leaf_awaited_binding(const struct rb_leaf_remote *remote)
{
    struct rb_binding binding = { .key = remote->key };
    put(binding.local, rb_slice_text(remote->account));
    return binding;
}

struct rb_binding rb_leaf_binding(const struct rb_leaf *leaf, const struct rb_info *info)
{
    const bool system = rb_account_is_system(leaf->link.conn.account);
    struct rb_binding binding = rb_leaf_awaited_binding(rb_leaf_remote_options(leaf));
    binding.up = true;
    binding.extends = system && (leaf->keeps & RB_LEAF_EXTENDS) != 0;
    put(binding.hub, origin_of(leaf));
    if (system == leaf->remote_is_system) {
        put(binding.remote, leaf->remote_account);
        put(binding.js_name, info->is_edge ? info->js_account : leaf->remote_account);
    }
    return binding;
}

void rb_leaf_review_binding(struct rb_leaf *leaf)
{
    struct rb_conn *const conn = &leaf->link.conn;
    const struct rb_core *const core = conn->core;
    if (leaf->binding_changes == core->bindings.changes) {
        return;
    }
    const struct rb_slice hub = rb_bindings_js_hub(core);
    const struct rb_binding *const binding = rb_binding_find(core, hub, conn->account->name, true);
    leaf->binding_changes = core->bindings.changes;
    leaf->shares_jetstream = binding != NULL && rb_slice_equal(hub, origin_of(leaf)) &&
                             rb_is_text(binding->remote, leaf->remote_account);
}

void rb_leaf_warn_of_binding(struct rb_leaf *leaf)
{
    struct rb_conn *const conn = &leaf->link.conn;
    const struct rb_slice hub = rb_bindings_js_hub(conn->core);
    rb_leaf_review_binding(leaf);
    if (!leaf->warned && !leaf->shares_jetstream && (leaf->keeps & RB_LEAF_EXTENDS) != 0 &&
        conn->core->bindings.hub_names && hub.len > 0) {
        leaf->warned = true;
        rb_conn_log(conn, RB_LOG_WRN,
                    "This link gives account \"%.*s\" no JetStream: that needs a link to the "
                    "cluster \"%.*s\" whose two accounts no other remote binds",
                    RB_S_ARG(conn->account->name), RB_S_ARG(hub));
    }
}

/* The side that accepts */

void rb_leaf_describe_binding(const struct rb_leaf *leaf, struct rb_info *info)
{
    const struct rb_conn *const conn = &leaf->link.conn;
    const bool hub_names = conn->core->bindings.hub_names;
    /* Behind an edge that stays apart, a further one would join the JetStream of that edge's hub. */
    info->is_edge =
        leaf->state == RB_LEAF_UP && (hub_names || rb_bindings_js_hub(conn->core).len > 0);
    if (info->is_edge && hub_names) {
        info->js_account = rb_bindings_js_name(conn->core, conn->account->name);
    }
}

void rb_leaf_tell_binding(struct rb_leaf *leaf)
{
    struct rb_conn *const conn = &leaf->link.conn;
    char subject[RB_LINK_SUBJECT_MAX];
    if (leaf->connect->server_id.len > 0 &&
        !rb_protocol_has(leaf->link.protocol, RB_FEATURE_RINGBUS) &&
        rb_slice_equal(conn->account->name, leaf->remote_account)) {
        leaf->tells_binding = rb_leaf_post_notice(
            leaf,
            rb_binding_subject(NOTICE_PREFIX, leaf->link.peer_id, conn->account->name, subject),
            &leaf->binding_notice);
    }
}

void rb_leaf_withdraw_binding(struct rb_leaf *leaf)
{
    if (leaf->tells_binding) {
        rb_account_unlisten(leaf->link.conn.account, &leaf->binding_notice);
        leaf->tells_binding = false;
    }
}

/* Invariants 2 and 3. */
static bool is_bound_alike(const struct rb_leaf *leaf, struct rb_slice name)
{
    const struct rb_account *const account = rb_account_find(leaf->link.conn.core, name);
    if (account == NULL) {
        return false;
    }
    char subject[RB_LINK_SUBJECT_MAX];
    const struct rb_interest_key key = {
        .subject = rb_binding_subject(NOTICE_PREFIX, leaf->link.peer_id, name, subject),
        .queue = RB_LEADING_QUEUE,
    };
    const struct rb_dests dests = rb_account_weights(account, &key, 0).dests;
    return (dests.shards | (dests.peers & account->core->cluster.live)) != 0;
}

/* Both sides, on a link of the system account */

struct rb_slice rb_leaf_bound_name(const struct rb_leaf *leaf, struct rb_slice name, bool out)
{
    const struct rb_conn *const conn = &leaf->link.conn;
    if (leaf->remote_account.len > 0 &&
        rb_slice_equal(name, out ? conn->account->name : leaf->remote_account)) {
        return out ? leaf->remote_account : conn->account->name;
    }
    /* In an ordinary account of a hub, nobody translates the names of its other leaf nodes. */
    const struct rb_binding *const binding =
        leaf->link.dialled && leaf->remote_is_system
            ? rb_binding_find(conn->core, origin_of(leaf), name, out)
            : NULL;
    if (binding != NULL && binding->up) {
        return rb_slice_text(out ? binding->remote : binding->local);
    }
    return rb_binding_is_global(conn->core, origin_of(leaf), name) ||
                   (!leaf->link.dialled && is_bound_alike(leaf, name))
               ? name
               : RB_S("");
}

bool rb_leaf_passes_js_name(const struct rb_leaf *leaf, struct rb_slice js_name, bool out)
{
    char text[RB_UNBOUND_NAME_MAX];
    const struct rb_slice local = rb_bindings_local_name(leaf->link.conn.core, js_name, text);
    const struct rb_slice remote = rb_leaf_bound_name(leaf, local, true);
    return leaf->link.dialled ? !out || remote.len > 0 : rb_slice_equal(remote, js_name);
}
