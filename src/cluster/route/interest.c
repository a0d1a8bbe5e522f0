/* interest.c - tells this node's interest to its peers, and puts a peer's into the interest tables.
 *
 * 1. A peer gets "RS+" when the first of this node's shards has a subscription to a subject, "RS-"
 *    when the last one has ended, and every change of a queue group's weight. A second "RS+" of the
 *    same subject is harmless, so the full list may be told in slices while it changes.
 * 2. Each shard tells the peers whose routes it has. It gets a notice of each change, and tells what
 *    the table has by then (core/account/share.h).
 * 3. A server whose clients are about to be closed (`relieved`) withdraws its part in queue groups
 *    that have members elsewhere. They stay in its own sublists: messages that peers sent before
 *    the withdrawal still find them.
 * 4. After a reload that changed the permissions, the full list is told once more: forbidden
 *    subjects as "RS-", which is harmless for those that the peer does not know. In the same walk
 *    forbidden interest of the peer is removed.
 * 5. Interest in an account that this server does not have is kept like any other: a reload may add
 *    the account, and the peer does not tell it again.
 * 6. Functions of the server that every shard has (RB_QUEUE_SERVER), and imports of streams, are
 *    plain interest to a peer.
 * 7. Interest of leaf nodes is told as "LS+" with their origin, and kept apart by the receiver
 *    (core/account/leaf_interest.h).
 */
#include "cluster/route/route_inside.h"

#include "cluster/link/interest.h"
#include "cluster/link/message.h"
#include "core/account/leaf_interest.h"
#include "proto/subject.h"

#define SUBJECT_STEPS 2

static bool knows_queue(const struct rb_route *route, struct rb_slice queue)
{
    return !rb_queue_is_handover(queue) ||
           rb_protocol_has(route->link.protocol, RB_FEATURE_RINGBUS);
}

static void write_interest(struct rb_route *route, const struct rb_account *account,
                           const struct rb_interest_key *key, uint32_t weight)
{
    const struct rb_link_line line = { .origin = key->origin,
                                       .account =
                                           route->account != NULL ? RB_S("") : account->name };
    if (rb_link_hides_lead(&route->link, key->queue)) {
        rb_link_fence_lead(&route->link, &route->mark, &line, key->subject, key->queue, weight);
    } else if (knows_queue(route, key->queue)) {
        rb_link_send_interest(&route->link, &line, key->subject,
                              rb_queue_is_internal(key->queue) ? RB_S("") : key->queue, weight);
    }
}

/* Returns the weight that peers are to know for a key of this node or of its leaf nodes. */
static uint32_t weight_to_tell(const struct rb_routes *routes, const struct rb_account *account,
                               const struct rb_interest_key *key)
{
    if (key->kind == RB_OF_CLUSTER && (key->queue.len == 0 || rb_queue_is_internal(key->queue))) {
        return rb_account_plain_weight(account, key->subject); /* invariant 6 */
    }
    const struct rb_interest_sum sum = rb_account_weights(account, key, 0);
    return routes->relieved && key->kind == RB_OF_CLUSTER && sum.of_peers > 0 ? 0 : sum.of_shards;
}

/* Changes */

uint64_t rb_routes_listeners(void *ctx, const struct rb_account *account)
{
    const struct rb_routes *routes = ctx;
    uint64_t shards = 0;
    for (uint64_t rest = rb_members_routed(routes->members); rest != 0; rest &= rest - 1) {
        const uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        const uint32_t shard =
            rb_members_shard(routes->members, peer, rb_routes_interest_slot(routes, peer, account));
        shards |= shard == RB_NO_SHARD ? 0 : UINT64_C(1) << shard;
    }
    return shards;
}

void rb_routes_send_interest(void *ctx, struct rb_account *account,
                             const struct rb_interest_key *key)
{
    struct rb_routes *routes = ctx;
    if (rb_list_empty(&routes->all)) {
        return;
    }
    const uint32_t weight = weight_to_tell(routes, account, key);
    for (struct rb_route *route = NULL; (route = rb_route_next(routes, route)) != NULL;) {
        /* An end is always told: before a reload the subject may have been permitted. */
        if (rb_route_is_registered(route) && rb_conn_open(&route->link.conn) &&
            rb_routes_interest_slot(routes, route->id.ref.peer, account) == route->id.slot &&
            (weight == 0 || rb_route_may_import(route, key->subject))) {
            write_interest(route, account, key, weight);
        }
    }
}

/* Everything */

static void replay_one(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    struct rb_route *route = rb_route_of(ctx);
    struct rb_account *account = rb_replay_account(ctx);
    const bool revises = route->revises;
    rb_steps_take(SUBJECT_STEPS);
    if (dests.shards != 0 && (key->flags & RB_LEAF_SPOKE) == 0) {
        if (rb_route_may_import(route, key->subject)) {
            write_interest(route, account, key, weight_to_tell(route->routes, account, key));
        } else if (revises) {
            write_interest(route, account, key, 0);
        }
    }
    if (revises && dests.peers != 0 && !rb_route_may_export(route, key->subject) &&
        rb_routes_forget(account, key, dests, route->id.ref.peer)) {
        rb_conn_count_change(&route->link.conn);
    }
}

static bool carries(const struct rb_link *link, const struct rb_account *account)
{
    const struct rb_route *const route = rb_route_of(link);
    return rb_routes_interest_slot(route->routes, route->id.ref.peer, account) == route->id.slot;
}

static bool replay_some(struct rb_link *link, uint32_t steps)
{
    struct rb_route *const route = rb_route_of(link);
    const struct rb_core *const core = link->conn.core;
    rb_link_check(link);
    const bool more = (route->revises && (core->mail_tight || core->interest_behind != 0)) ||
                      rb_replay_accounts(link, carries, replay_one, steps);
    route->revises &= more;
    if (!more && route->mark.pings == 0 && rb_conn_open(&link->conn)) {
        link->conn.client.pings_out = 1; /* the peer takes the first PING as the end of the list */
        (void)rb_route_ping(route);
    }
    rb_link_check(link);
    return more;
}

void rb_route_replay(struct rb_route *route, bool revises)
{
    route->revises |= revises; /* a revision that begins anew stays one */
    rb_replay_begin(&route->link, replay_some, 0);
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
    if (!knows_queue(route, op->queue)) {
        return; /* a client of that server has chosen the name */
    }
    if (!rb_route_may_export(route, op->subject)) {
        return;
    }
    const bool leafs = op->origin.len > 0;
    const struct rb_interest_key key = { op->subject, op->queue, op->origin,
                                         leafs ? RB_OF_LEAFS : RB_OF_CLUSTER, 0 };
    /* Each message is checked against the denied subjects, but not against the allowed ones. */
    const bool may_widen = rb_routes_options(route->routes)->export.allow_count == 0;
    (void)rb_link_set_interest(&route->link, account, &key, dest,
                               leafs && weight > RB_LEAF_WEIGHT_MAX ? RB_LEAF_WEIGHT_MAX : weight,
                               may_widen);
    rb_conn_count_change(&route->link.conn);
}
