/* leafs.c - a shard's leaf node connections as a whole: start, changes, stop. */
#include "cluster/leaf/leaf_inside.h"

#include "base/duration.h"
#include "cluster/leaf/report.h"
#include "cluster/members/members.h"

#define REVIEW_STEPS 80 /* the end of a connection, or an INFO */

const struct rb_leaf_options *rb_leafs_options(const struct rb_leafs *leafs)
{
    static const struct rb_leaf_options none = { .reconnect_ns = RB_SECOND_NS,
                                                 .ping_interval_ns = RB_SECOND_NS,
                                                 .write_deadline_ns = RB_SECOND_NS };
    const struct rb_leaf_options *options = leafs->core->settings->leaf;
    return options != NULL ? options : &none;
}

struct rb_slice rb_leafs_cluster(const struct rb_leafs *leafs, char text[RB_LINK_TEXT_MAX])
{
    const struct rb_info *info = &leafs->core->options.info;
    if (leafs->members != NULL) {
        struct rb_cluster_name name;
        rb_members_name(leafs->members, &name);
        return rb_slice_text(memcpy(text, name.text, sizeof(name.text)));
    }
    /* A single server that dials needs a name that outlasts a restart. */
    bool named = rb_leafs_options(leafs)->remote_count > 0 &&
                 !rb_slice_equal(info->server_name, info->server_id) &&
                 memchr(info->server_name.ptr, ' ', info->server_name.len) == NULL;
    return info->cluster.len == 0 && named ? info->server_name : info->cluster;
}

/* Connections that are up */

static struct rb_conn *find_conn(void *ctx, uint64_t cid)
{
    const struct rb_leafs *leafs = ctx;
    return rb_map_find(&leafs->conns, rb_map_hash_number(cid), rb_slice_of(&cid, sizeof(cid)));
}

/* Over a lowered limit the account's links end, and as many as it permits come back. */
static bool check_limit(struct rb_leaf *leaf)
{
    const struct rb_account *account = leaf->link.conn.account;
    const struct rb_account_record *record = account->record;
    const int64_t limit = account->policy->limits.leafnodes;
    if (limit >= 0 &&
        atomic_load(&record->leafnodes) + atomic_load(&record->far_leafnodes) > limit) {
        rb_leaf_refuse(leaf, RB_CLOSE_ACCOUNT_CONNS, "maximum account active connections exceeded");
        return false;
    }
    return true;
}

static void apply_reload(struct rb_leaf *leaf)
{
    struct rb_link *link = &leaf->link;
    enum rb_compression mode = rb_link_options(link).compression;
    if (link->conn.account->policy == NULL) {
        rb_conn_want_end(&link->conn, RB_CLOSE_MISSING_ACCOUNT, false);
    } else if (mode != leaf->configured && !rb_link_recompress(link)) {
        rb_conn_want_end(&link->conn, RB_CLOSE_CLIENT, false); /* to negotiate anew */
    } else if (rb_link_check_certificate(link) && check_limit(leaf)) {
        leaf->configured = mode;
        rb_leaf_announce_mappings(leaf);
        rb_leaf_tell_link(leaf);
        rb_leaf_revalidate(leaf);
    }
}

static void review(struct rb_leafs *leafs, struct rb_leaf *leaf)
{
    bool accepted = leaf->link.port == &leafs->port;
    if (leafs->stopping || (leafs->relieved && accepted)) {
        rb_conn_want_end(&leaf->link.conn, RB_CLOSE_SHUTDOWN, false);
        return;
    }
    if (leaf->reloads != leafs->reloads && leafs->core->reload.before == NULL) {
        leaf->reloads = leafs->reloads;
        apply_reload(leaf);
    }
    if (!accepted) {
        rb_leaf_warn_of_binding(leaf);
    }
    if (leaf->info_changes != leafs->info_changes && accepted && rb_conn_open(&leaf->link.conn)) {
        leaf->info_changes = leafs->info_changes;
        rb_leaf_send_info(&leaf->link);
    }
}

static bool review_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_leafs *leafs = RB_CONTAINER(chore, struct rb_leafs, review);
    for (struct rb_conn *conn; (conn = rb_map_walk_next(&leafs->review_walk, &steps)) != NULL;) {
        if (rb_conn_open(conn)) {
            review(leafs, rb_leaf_of(conn));
        }
        steps -= steps < REVIEW_STEPS ? steps : REVIEW_STEPS;
    }
    return leafs->review_walk.map != NULL;
}

static void review_all(struct rb_leafs *leafs)
{
    rb_map_walk_end(&leafs->review_walk);
    rb_map_walk_begin(&leafs->review_walk, &leafs->conns);
    rb_chores_add(&leafs->core->chores, &leafs->review);
}

/* The core's hooks */

static void accept_link(void *ctx, const struct rb_event *event)
{
    struct rb_leafs *leafs = ctx;
    if (leafs->stopping) {
        (void)rb_transport_close(leafs->core->transport, event->conn);
    } else {
        (void)rb_link_acquire(&leafs->port, event->conn, &event->peer, NULL);
    }
}

static void adopt(void *ctx, struct rb_conn *conn)
{
    struct rb_leafs *leafs = ctx;
    if (leafs->stopping) {
        rb_conn_want_end(conn, RB_CLOSE_SHUTDOWN, false);
    } else {
        rb_link_adopt(&leafs->port, conn);
    }
}

static void renew(struct rb_conn *conn)
{
    struct rb_leaf *leaf = rb_leaf_of(conn);
    if (check_limit(leaf)) {
        rb_leaf_announce_mappings(leaf);
        rb_leaf_tell_link(leaf);
        rb_leaf_renew_rights(leaf);
    }
}

static void relieve(void *ctx)
{
    struct rb_leafs *leafs = ctx;
    leafs->relieved = true;
    review_all(leafs);
}

static struct rb_link_options link_options(const struct rb_link_port *port)
{
    const struct rb_leaf_options *options =
        rb_leafs_options(RB_CONTAINER(port, struct rb_leafs, port));
    return (struct rb_link_options){ .tls_accept = port->core->settings->leaf_tls.accept,
                                     .auth_timeout_ns = options->auth_timeout_ns,
                                     .tls_timeout_ns = options->tls_timeout_ns,
                                     .write_deadline_ns = options->write_deadline_ns,
                                     .compression = options->compression,
                                     .rtt_thresholds_ns = options->rtt_thresholds_ns,
                                     .tls_after_info = !options->tls_first,
                                     .tls_first_fallback_ns = options->tls_first_fallback_ns };
}

/* Start, changes and stop */

enum rb_err rb_leafs_create(struct rb_core *core, struct rb_leaf_table *table,
                            struct rb_members *members, struct rb_leafs **ret_leafs)
{
    struct rb_leafs *leafs = rb_alloc(core->budget, sizeof(*leafs));
    if (leafs == NULL) {
        return RB_ERR_MEMORY;
    }
    leafs->port = (struct rb_link_port){ .core = core,
                                         .label = "Leafnode",
                                         .type = RB_TYPE_LEAFNODE,
                                         .accept_bytes = rb_leaf_kind.bytes,
                                         .options = link_options,
                                         .kind = &rb_leaf_kind,
                                         .send_info = rb_leaf_send_info };
    leafs->core = core;
    leafs->table = table;
    leafs->members = members;
    rb_list_init(&leafs->port.anonymous);
    rb_list_init(&leafs->remotes);
    rb_map_init(&leafs->conns, core->budget, 0, RB_MAP_BYTES(struct rb_conn, client.cid));
    rb_chore_init(&leafs->review, "applying a change to leaf nodes", review_some);
    core->leafs = (struct rb_core_leafs){ .accept = accept_link,
                                          .adopt = rb_leafs_options(leafs)->listens ? adopt : NULL,
                                          .interest = rb_leafs_announce,
                                          .find = find_conn,
                                          .renew = renew,
                                          .relieve = relieve,
                                          .ctx = leafs };
    rb_leafs_hook_messages(&core->leafs);
    core->on_timer[RB_TIMER_CLUSTER] = rb_dialer_timer;
    rb_leaf_remotes_configure(leafs);
    *ret_leafs = leafs;
    return RB_OK;
}

void rb_leafs_destroy(struct rb_leafs *leafs)
{
    if (leafs == NULL) {
        return;
    }
    struct rb_core *core = leafs->core;
    leafs->stopping = true;
    rb_leaf_remotes_configure(leafs);
    rb_assert(rb_leafs_stopped(leafs));
    rb_chore_cancel(&leafs->review);
    rb_map_walk_end(&leafs->review_walk);
    rb_map_deinit(&leafs->conns);
    rb_policy_release(leafs->users);
    rb_free(core->budget, leafs, sizeof(*leafs));
    core->leafs = (struct rb_core_leafs){ 0 };
}

static bool has_new_members(const struct rb_leafs *leafs)
{
    return leafs->members != NULL && rb_members_changes(leafs->members) != leafs->seen;
}

bool rb_leafs_due(const struct rb_leafs *leafs)
{
    return leafs->has_ended_remotes || has_new_members(leafs) ||
           rb_leaf_table_has_replaced(leafs->table, leafs->core->options.shard_index);
}

static void renew_urls(struct rb_leafs *leafs)
{
    char urls[RB_LEAF_URLS_BYTES];
    leafs->seen = rb_members_changes(leafs->members);
    size_t len = rb_members_urls(leafs->members, RB_URLS_LEAF, urls, sizeof(urls));
    if (!rb_slice_equal(rb_slice_of(urls, len), rb_slice_of(leafs->urls, leafs->urls_len))) {
        memcpy(leafs->urls, urls, len);
        leafs->urls_len = len;
        leafs->info_changes++;
        review_all(leafs);
    }
}

void rb_leafs_turn(struct rb_leafs *leafs)
{
    uint32_t shard = leafs->core->options.shard_index;
    if (has_new_members(leafs)) {
        renew_urls(leafs);
    }
    for (struct rb_leaf_seat *seat;
         (seat = rb_leaf_table_take_replaced(leafs->table, shard)) != NULL;) {
        rb_link_fail(&RB_CONTAINER(seat, struct rb_leaf, seat)->link, RB_CLOSE_DUPLICATE_LEAF,
                     "Duplicate Remote LeafNode Connection");
    }
    rb_leaf_remotes_sweep(leafs);
}

void rb_leafs_changed(struct rb_leafs *leafs)
{
    rb_policy_release(leafs->users);
    leafs->users = NULL;
    leafs->reloads++;
    rb_leaf_remotes_configure(leafs);
    review_all(leafs);
}

void rb_leafs_rebind(struct rb_leafs *leafs)
{
    leafs->info_changes++; /* INFO has the JetStream name */
    review_all(leafs);
}

void rb_leafs_stop(struct rb_leafs *leafs)
{
    if (!leafs->stopping) {
        leafs->stopping = true;
        rb_link_stop_all(&leafs->port.anonymous);
        rb_leaf_remotes_configure(leafs);
        review_all(leafs);
    }
    rb_leaf_remotes_sweep(leafs);
}

bool rb_leafs_stopped(const struct rb_leafs *leafs)
{
    return leafs->stopping && leafs->port.use_count == 0 && rb_list_empty(&leafs->remotes);
}

/* Monitoring */

struct rb_leaf_report rb_leaf_report_of(const struct rb_conn *conn)
{
    const struct rb_leaf *leaf = rb_leaf_of(conn);
    const struct rb_link *link = &leaf->link;
    return (struct rb_leaf_report){ .conn = conn,
                                    .name = rb_slice_text(link->peer_name),
                                    .server_id = rb_slice_text(link->peer_id),
                                    .cluster = rb_slice_text(link->peer_cluster),
                                    .domain = leaf->domain,
                                    .version = conn->client.about == NULL
                                                   ? RB_S("")
                                                   : conn->client.about->version,
                                    .remote_account = leaf->remote_account,
                                    .compression = rb_link_compression_used(link),
                                    .dialled = link->port->kind == NULL,
                                    .spoke = leaf->end.spoke,
                                    .isolated = leaf->end.isolated };
}

void rb_leafs_walk_begin(struct rb_leafs *leafs, struct rb_map_walk *walk)
{
    rb_map_walk_begin(walk, &leafs->conns);
}
