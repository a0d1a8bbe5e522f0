/* interest.c - tells this node's interest to its peers, and a peer's interest to all shards.
 *
 * 1. A peer gets "RS+" when the first of this node's shards has a subscription to a subject, "RS-"
 *    when the last one has ended, and every change of a queue group's weight. A second "RS+" of the
 *    same subject is harmless, so the full list may be told in slices while it changes.
 * 2. Each shard tells the peers whose routes it has: it knows the interest of the other shards,
 *    since it is a destination of theirs.
 * 3. A server whose clients are about to be closed (`relieved`) withdraws its part in queue groups
 *    that have members elsewhere. They stay in its own sublists: messages that peers sent before
 *    the withdrawal still find them.
 * 4. After a reload that changed the permissions, the full list is told once more: forbidden
 *    subjects as "RS-", which is harmless for those that the peer does not know. In the same walk
 *    forbidden interest of the peer is removed.
 * 5. Interest in an account that this server does not have is kept like any other: a reload may add
 *    the account, and the peer does not tell it again.
 * 6. Functions of the server that every shard has (RB_SERVER_QUEUE), and imports of streams, are
 *    plain interest to a peer.
 */
#include <stdio.h>

#include "base/steps.h"
#include "cluster/route/route_inside.h"
#include "proto/subject.h"
#include "ringbus/check.h"

/* Pending output of a route that is told everything: above it waits for the peer. */
#define PENDING_HIGH (8u << 20)
#define SUBJECT_STEPS 2

static bool is_own(struct rb_slice queue)
{
    return queue.len > 0 && queue.ptr[0] == ' ';
}

static void write_interest(struct rb_route *route, const struct rb_account *account,
                           struct rb_slice subject, struct rb_slice queue, uint32_t weight)
{
    if (!route->knows_handover && rb_queue_is_handover(queue)) {
        return;
    }
    struct rb_conn *conn = &route->conn;
    struct rb_slice name = route->account != NULL ? RB_S("") : account->name;
    size_t bytes = name.len + subject.len + queue.len + RB_ROUTE_LINE_EXTRA;
    uint8_t *out = rb_conn_reserve(conn, (uint32_t)bytes);
    if (out == NULL) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return;
    }
    size_t len = rb_route_put_interest(out, name, subject, queue, weight);
    rb_assert_slow(len <= bytes);
    rb_conn_commit(conn, (uint32_t)len);
    rb_conn_written(conn);
}

/* Counts the shards of this node with plain interest, of any kind. */
static uint32_t plain_weight(struct rb_account *account, struct rb_slice subject)
{
    return rb_sublist_node_weight(account->sublist, subject, RB_S("")) +
           rb_sublist_node_weight(account->sublist, subject, RB_IMPORT_QUEUE) +
           rb_sublist_node_weight(account->sublist, subject, RB_SERVER_QUEUE);
}

/* Changes */

void rb_cluster_tell(struct rb_cluster *cluster, struct rb_account *account,
                     struct rb_slice subject, struct rb_slice queue)
{
    if (rb_list_empty(&cluster->routes) || rb_slice_equal(queue, RB_LATE_QUEUE)) {
        return;
    }
    bool plain = queue.len == 0 || is_own(queue);
    uint32_t weight = plain ? plain_weight(account, subject)
                            : rb_sublist_node_weight(account->sublist, subject, queue);
    if (plain && weight > 1) {
        return; /* the peers were told when the first shard subscribed */
    }
    if (!plain && cluster->relieved &&
        rb_sublist_peers_weight(account->sublist, subject, queue) > 0) {
        weight = 0;
    }
    if (weight > 0 && !rb_permits_import(cluster, subject)) {
        return; /* an end is told: before a reload the subject may have been permitted */
    }
    for (struct rb_list *link = cluster->routes.next; link != &cluster->routes; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        if (route->joined && rb_conn_open(&route->conn) &&
            rb_cluster_slot(cluster, route->ref.peer, account) == route->slot) {
            write_interest(route, account, subject, plain ? RB_S("") : queue, weight);
        }
    }
}

/* Everything */

struct teller {
    struct rb_route *route;
    struct rb_account *account;
};

/* Tells the interest of this node: `weight` members or shards. */
static void tell_own(const struct teller *teller, struct rb_slice subject, struct rb_slice queue,
                     uint32_t weight, const uint32_t *remote_weight)
{
    struct rb_route *route = teller->route;
    bool own = is_own(queue), permitted = rb_permits_import(route->cluster, subject);
    if (rb_slice_equal(queue, RB_LOCAL_QUEUE) || rb_slice_equal(queue, RB_LATE_QUEUE) ||
        (!permitted && !route->reviews)) {
        return;
    }
    for (uint32_t dest = RB_DEST_PEERS;
         route->cluster->relieved && queue.len > 0 && !own && dest < RB_DESTS_MAX; dest++) {
        weight = remote_weight[dest] > 0 ? 0 : weight; /* other servers take the group over */
    }
    write_interest(route, teller->account, subject, own ? RB_S("") : queue, permitted ? weight : 0);
}

static void tell_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                     const uint32_t *remote_weight)
{
    const struct teller *teller = ctx;
    struct rb_route *route = teller->route;
    uint32_t weight = local;
    rb_steps_take(SUBJECT_STEPS);
    for (uint32_t shard = 0; shard < route->conn.core->options.shard_count; shard++) {
        weight += remote_weight[shard];
    }
    if (weight > 0 && teller->account->name.len > 0) {
        tell_own(teller, subject, queue, weight, remote_weight);
    }
    if (route->reviews && remote_weight[RB_DEST_PEERS + route->ref.peer] > 0 &&
        !rb_permits_export(route->cluster, subject)) {
        rb_cluster_forget(teller->account, subject, queue, route->ref.peer);
        rb_conn_count_change(&route->conn);
    }
}

/* Returns the next account of the route with interest; NULL: there is none. */
static struct rb_account *next_account(struct rb_route *route)
{
    struct rb_core *core = route->conn.core;
    while (route->account_at < core->account_cap) {
        struct rb_account *account = core->accounts[route->account_at];
        if (account != NULL && account->sublist != NULL &&
            (account->name.len > 0 || route->reviews) &&
            rb_cluster_slot(route->cluster, route->ref.peer, account) == route->slot) {
            return account;
        }
        route->account_at++;
        rb_steps_take(1);
    }
    return NULL;
}

static bool tell_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_route *route = RB_CONTAINER(chore, struct rb_route, replay);
    const struct rb_core *core = route->conn.core;
    while (steps > 0 && rb_conn_open(&route->conn)) {
        if (rb_conn_pending(&route->conn) > PENDING_HIGH) {
            return false; /* rb_route_tell_on() resumes it */
        }
        if (route->reviews && (core->mail_tight || core->interest_behind != 0)) {
            return true;
        }
        struct rb_account *account = next_account(route);
        if (account == NULL) {
            route->telling = route->reviews = false;
            if (route->pings == 0) { /* the peer takes the first one as the end of the list */
                route->conn.pings_out = 1;
                rb_route_ping(route);
            }
            return false;
        }
        if (route->walk.sublist == NULL) {
            rb_sublist_walk_begin(&route->walk, account->sublist);
        }
        struct teller teller = { route, account };
        if (!rb_sublist_walk_on(&route->walk, tell_one, &teller, &steps)) {
            route->account_at++;
        }
    }
    return rb_conn_open(&route->conn);
}

void rb_route_tell_all(struct rb_route *route)
{
    rb_route_tell_stop(route);
    rb_chore_init(&route->replay, "telling a peer what this server wants", tell_some);
    route->telling = true;
    route->account_at = 0;
    rb_chores_add(&route->conn.core->chores, &route->replay);
}

void rb_route_tell_on(struct rb_route *route)
{
    if (route->telling && rb_conn_pending(&route->conn) <= PENDING_HIGH / 2) {
        rb_chores_add(&route->conn.core->chores, &route->replay);
    }
}

void rb_route_tell_stop(struct rb_route *route)
{
    if (route->telling) {
        route->telling = false;
        rb_chore_cancel(&route->replay);
    }
    rb_sublist_walk_end(&route->walk);
}

/* Interest of a peer */

/* Returns an account that the configuration lacks (invariant 5); NULL: no id or memory is left. */
static struct rb_account *foreign_account(struct rb_route *route, struct rb_slice name)
{
    if (route->foreign == NULL || !rb_slice_equal(rb_slice_text(route->foreign_name), name)) {
        uint32_t id = name.len < sizeof(route->foreign_name)
                          ? rb_members_account_id(route->cluster->members, name)
                          : UINT32_MAX;
        route->foreign = rb_account_get(route->conn.core, id);
        (void)snprintf(route->foreign_name, sizeof(route->foreign_name), "%.*s", RB_S_ARG(name));
    }
    return route->foreign;
}

void rb_route_take_interest(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_core *core = route->conn.core;
    struct rb_account *account = rb_route_account(route, op);
    uint32_t dest = RB_DEST_PEERS + route->ref.peer;
    uint32_t weight = op->kind == RB_ROUTE_UNSUB ? 0 : op->queue.len == 0 ? 1 : op->weight;
    account = account != NULL ? account : foreign_account(route, op->account);
    if (account == NULL) {
        if (rb_core_may_log(core, &core->err_limit)) {
            rb_conn_log(&route->conn, RB_LOG_WRN,
                        "no room for interest in unknown account \"%.*s\": add that account by a "
                        "restart, not by a reload",
                        RB_S_ARG(op->account));
        }
        return;
    }
    if (!rb_subject_valid_sub(op->subject) || is_own(op->queue)) {
        rb_conn_send_err(&route->conn, "Invalid Subscription");
        return;
    }
    if (!route->knows_handover && rb_queue_is_handover(op->queue)) {
        return; /* a client of that server has chosen the name */
    }
    weight = rb_route_merge_interest(route, account, op, weight);
    if (!rb_permits_export(route->cluster, op->subject)) {
        return;
    }
    rb_account_remote(core, account->id, op->subject, op->queue, dest, weight);
    core->peers.interest(core->peers.ctx, account->id, op->subject, op->queue, dest, weight);
    rb_conn_count_change(&route->conn);
}
