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
 * 7. Interest of leaf nodes is told as "LS+" with their origin, and kept apart by the receiver
 *    (core/account/leaf_interest.h).
 */
#include "cluster/route/route_inside.h"

#include "cluster/link/message.h"
#include "core/account/leaf_interest.h"
#include "proto/subject.h"

/* Pending output of a route that is told everything: above it waits for the peer. */
#define PENDING_HIGH (8u << 20)
#define SUBJECT_STEPS 2

/* `origin` empty: interest of this node itself. */
static void write_interest(struct rb_route *route, const struct rb_account *account,
                           struct rb_slice origin, struct rb_slice subject, struct rb_slice queue,
                           uint32_t weight)
{
    const struct rb_link_line line = { .origin = origin,
                                       .account =
                                           route->account != NULL ? RB_S("") : account->name };
    if (route->peer.hands_over || !rb_queue_is_handover(queue)) {
        rb_link_send_interest(&route->link, &line, subject, queue, weight);
    }
}

static void tell_all(struct rb_routes *routes, const struct rb_account *account,
                     struct rb_slice origin, struct rb_slice subject, struct rb_slice queue,
                     uint32_t weight)
{
    if (weight > 0 && !rb_routes_may_import(routes, subject)) {
        return; /* an end is told: before a reload the subject may have been permitted */
    }
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        if (rb_route_is_registered(route) && rb_conn_open(&route->link.conn) &&
            rb_routes_interest_slot(routes, route->id.ref.peer, account) == route->id.slot) {
            write_interest(route, account, origin, subject, queue, weight);
        }
    }
}

/* Sums the weights of the entries like `entry` on the shards below `shard_count`. */
static uint32_t siblings_weight(const struct rb_account *account, const struct rb_leaf_entry *entry,
                                uint32_t shard_count)
{
    uint32_t weight = 0;
    for (uint32_t shard = 0; shard < shard_count; shard++) {
        const struct rb_leaf_entry *sibling = rb_leaf_interest_sibling(account, entry, shard);
        weight += sibling == NULL ? 0 : sibling->weight;
    }
    return weight;
}

/* Counts the shards of this node with plain interest, of any kind. */
static uint32_t plain_weight(struct rb_account *account, struct rb_slice subject)
{
    return rb_sublist_node_weight(account->sublist, subject, RB_S("")) +
           rb_sublist_node_weight(account->sublist, subject, RB_IMPORT_QUEUE) +
           rb_sublist_node_weight(account->sublist, subject, RB_SERVER_QUEUE);
}

/* Changes */

void rb_routes_send_interest(void *ctx, struct rb_account *account, struct rb_slice subject,
                             struct rb_slice queue)
{
    struct rb_routes *routes = ctx;
    if (rb_list_empty(&routes->all) || rb_slice_equal(queue, RB_LATE_QUEUE)) {
        return;
    }
    bool plain = queue.len == 0 || rb_queue_is_internal(queue);
    uint32_t weight = plain ? plain_weight(account, subject)
                            : rb_sublist_node_weight(account->sublist, subject, queue);
    if (plain && weight > 1) {
        return; /* the peers were told when the first shard subscribed */
    }
    if (!plain && routes->relieved &&
        rb_sublist_peers_weight(account->sublist, subject, queue) > 0) {
        weight = 0;
    }
    tell_all(routes, account, RB_S(""), subject, plain ? RB_S("") : queue, weight);
}

void rb_routes_send_leaf_interest(void *ctx, struct rb_account *account,
                                  const struct rb_leaf_entry *entry)
{
    struct rb_routes *routes = ctx;
    if (rb_list_empty(&routes->all)) {
        return;
    }
    struct rb_slice queue = rb_sublist_queue(&entry->ref);
    uint32_t others = siblings_weight(account, entry, routes->core->options.shard_count);
    if (queue.len > 0 || others == 0) {
        tell_all(routes, account, rb_leaf_origin_name(entry->origin),
                 rb_sublist_subject(&entry->ref), queue, others + entry->weight);
    }
}

/* Everything */

/* Tells the interest of this node: `weight` members or shards. */
static void replay_own(struct rb_route *route, const struct rb_account *account,
                       struct rb_slice subject, struct rb_slice queue, uint32_t weight,
                       const uint32_t *remote_weight)
{
    bool own = rb_queue_is_internal(queue),
         permitted = rb_routes_may_import(route->routes, subject);
    if (rb_slice_equal(queue, RB_LOCAL_QUEUE) || rb_slice_equal(queue, RB_LATE_QUEUE) ||
        (!permitted && route->replay != RB_REPLAY_REVISING)) {
        return;
    }
    for (uint32_t dest = RB_DEST_PEERS;
         route->routes->relieved && queue.len > 0 && !own && dest < RB_DESTS_MAX; dest++) {
        weight = remote_weight[dest] > 0 ? 0 : weight; /* other servers take the group over */
    }
    write_interest(route, account, RB_S(""), subject, own ? RB_S("") : queue,
                   permitted ? weight : 0);
}

/* Tells the interest of this node's leaf nodes, for each origin once. */
static void replay_leafs(struct rb_route *route, const struct rb_account *account,
                         struct rb_slice subject, struct rb_slice queue)
{
    bool permitted = rb_routes_may_import(route->routes, subject);
    uint32_t shard_count = route->routes->core->options.shard_count, count;
    struct rb_sub_ref **refs = rb_leaf_interest_entries(account, subject, queue, &count);
    for (uint32_t i = 0; i < count && (permitted || route->replay == RB_REPLAY_REVISING); i++) {
        const struct rb_leaf_entry *entry = rb_leaf_entry_of(refs[i]);
        if (entry->dest < RB_DEST_PEERS && (entry->flags & RB_LEAF_SPOKE) == 0 &&
            siblings_weight(account, entry, entry->dest) == 0) {
            uint32_t weight = entry->weight + siblings_weight(account, entry, shard_count);
            write_interest(route, account, rb_leaf_origin_name(entry->origin), subject, queue,
                           permitted ? weight : 0);
        }
    }
}

static void replay_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                       const uint32_t *remote_weight)
{
    struct rb_route *route = ctx;
    struct rb_account *account = route->routes->core->accounts[route->replay_account];
    uint32_t weight = local;
    rb_steps_take(SUBJECT_STEPS);
    for (uint32_t shard = 0; shard < route->link.conn.core->options.shard_count; shard++) {
        weight += remote_weight[shard];
    }
    if (weight > 0) {
        replay_own(route, account, subject, queue, weight, remote_weight);
    }
    if (route->replay_walk.sublist != account->sublist) {
        replay_leafs(route, account, subject, queue);
    }
    if (route->replay == RB_REPLAY_REVISING &&
        remote_weight[RB_DEST_PEERS + route->id.ref.peer] > 0 &&
        !rb_routes_may_export(route->routes, subject)) {
        rb_routes_forget(account, subject, queue, route->id.ref.peer, route);
    }
}

/* Returns the next account of the route with interest; NULL: there is none. */
static struct rb_account *next_account(struct rb_route *route)
{
    struct rb_core *core = route->link.conn.core;
    while (route->replay_account < core->account_cap) {
        struct rb_account *account = core->accounts[route->replay_account];
        if (account != NULL && (account->sublist != NULL || account->leaf_interest != NULL) &&
            rb_routes_interest_slot(route->routes, route->id.ref.peer, account) == route->id.slot) {
            return account;
        }
        route->replay_account++;
        rb_steps_take(1);
    }
    return NULL;
}

static void set_state(struct rb_route *route, enum rb_replay_state state)
{
    /* A revision that begins anew stays one. */
    route->replay = state == RB_REPLAY_IDLE || state > route->replay ? state : route->replay;
}

static bool replay_some(struct rb_route *route, uint32_t steps)
{
    const struct rb_core *core = route->link.conn.core;
    while (steps > 0 && rb_conn_open(&route->link.conn)) {
        if (rb_conn_pending(&route->link.conn) > PENDING_HIGH) {
            return false; /* rb_route_resume_replay() resumes it */
        }
        if (route->replay == RB_REPLAY_REVISING &&
            (core->mail_tight || core->interest_behind != 0)) {
            return true;
        }
        struct rb_account *account = next_account(route);
        if (account == NULL) {
            set_state(route, RB_REPLAY_IDLE);
            if (route->pings == 0) { /* the peer takes the first one as the end of the list */
                route->link.conn.pings_out = 1;
                (void)rb_route_ping(route);
            }
            return false;
        }
        if (!rb_routes_walk(&route->replay_walk, account, replay_one, route, &steps)) {
            route->replay_account++;
        }
    }
    return rb_conn_open(&route->link.conn);
}

static bool run_replay(struct rb_chore *chore, uint32_t steps)
{
    struct rb_route *route = RB_CONTAINER(chore, struct rb_route, replay_chore);
    rb_link_check(&route->link);
    bool more = replay_some(route, steps);
    rb_link_check(&route->link);
    return more;
}

void rb_route_replay(struct rb_route *route, enum rb_replay_state state)
{
    if (route->replay != RB_REPLAY_IDLE) {
        rb_chore_cancel(&route->replay_chore);
    }
    rb_sublist_walk_end(&route->replay_walk);
    set_state(route, state);
    route->replay_account = 0;
    if (state != RB_REPLAY_IDLE) {
        rb_chore_init(&route->replay_chore, "telling a peer what this server wants", run_replay);
        rb_chores_add(&route->routes->core->chores, &route->replay_chore);
    }
}

void rb_route_resume_replay(struct rb_route *route)
{
    if (route->replay != RB_REPLAY_IDLE && rb_conn_pending(&route->link.conn) <= PENDING_HIGH / 2) {
        rb_chores_add(&route->routes->core->chores, &route->replay_chore);
    }
}

/* Interest of a peer */

#define FOREIGN_NAME_MAX (4 * RB_MEMBER_TEXT_MAX)

/* Returns an account that the configuration lacks (invariant 5); NULL: no id or memory is left. */
static struct rb_account *foreign_account(struct rb_route *route, struct rb_slice name)
{
    const struct rb_account *last = route->foreign;
    if (last == NULL || last->id == RB_ACCOUNT_NONE || !rb_slice_equal(last->record->name, name)) {
        /* Other servers must leave slots for this server's own accounts. */
        route->foreign = name.len < FOREIGN_NAME_MAX
                             ? rb_account_named(route->link.conn.core, name, RB_ACCOUNTS_MAX / 2)
                             : NULL;
    }
    return route->foreign;
}

void rb_route_apply_interest(struct rb_route *route, const struct rb_route_op *op)
{
    struct rb_core *core = route->link.conn.core;
    struct rb_account *account = rb_route_account(route, op);
    uint32_t dest = RB_DEST_PEERS + route->id.ref.peer;
    uint32_t weight = op->kind == RB_ROUTE_UNSUB ? 0 : op->queue.len == 0 ? 1 : op->weight;
    account = account != NULL ? account : foreign_account(route, op->account);
    if (account == NULL) {
        if (rb_core_may_log(core, &core->err_limit)) {
            rb_conn_log(&route->link.conn, RB_LOG_WRN,
                        "no room for interest in unknown account \"%.*s\": add that account by a "
                        "restart, not by a reload",
                        RB_S_ARG(op->account));
        }
        return;
    }
    if (!rb_subject_valid_sub(op->subject) || rb_queue_is_internal(op->queue) ||
        op->origin.len >= RB_LINK_TEXT_MAX) {
        rb_conn_send_err(&route->link.conn, "Invalid Subscription");
        return;
    }
    if (!route->peer.hands_over && rb_queue_is_handover(op->queue)) {
        return; /* a client of that server has chosen the name */
    }
    if (!rb_routes_may_export(route->routes, op->subject)) {
        return;
    }
    if (op->origin.len > 0) {
        const struct rb_leaf_change change = { .subject = op->subject,
                                               .queue = op->queue,
                                               .origin = op->origin,
                                               .weight = weight < RB_LEAF_WEIGHT_MAX
                                                             ? weight
                                                             : RB_LEAF_WEIGHT_MAX,
                                               .dest = (uint8_t)dest };
        rb_leaf_interest_apply(account, &change);
        core->shards.leaf_interest(core->shards.ctx, account->id, &change);
    } else {
        rb_account_remote(core, account->id, op->subject, op->queue, dest, weight);
        core->shards.interest(core->shards.ctx, account->id, op->subject, op->queue, dest, weight);
    }
    rb_conn_count_change(&route->link.conn);
}
