/* pass_on.c - gives a queue message to another server, when this one was chosen and none of its members takes it.
 *
 * 1. The message goes on with RB_MSG_QUEUES_ONLY, since plain subscribers have it already.
 * 2. If the members have left, any peer with members will do. The message does not come back, since the route has already
 *    told the peer that they left.
 * 3. Members that are denied the message keep their interest. So it goes round the peers with members, in the order of
 *    their names, and counts its passes.
 * 4. After the cluster come leaf nodes, then gateways. It crosses at most two such links: back to a hub, and from there
 *    to another leaf node.
 */
#include "core/account/leaf_interest.h"
#include "core/deliver/deliver_inside.h"

#define BEYOND_MAX (2 * RB_PASS_BEYOND)
/* Stands for an origin that mail has not carried. It keeps the message from isolated leaf nodes. */
#define SOME_LEAF RB_S("*")

/* Peers */

/* Returns the peers with leaf nodes that have plain interest in the message. */
static uint64_t peers_with_leafs(const struct rb_delivery *d)
{
    const struct rb_match *match = rb_leaf_interest_match(d->account, d->msg->subject);
    uint64_t peers = 0;
    for (uint32_t i = 0; match != NULL && i < match->plain_count; i++) {
        peers |= rb_dests_one(rb_leaf_seen(d->account, match->plain[i], false).dest).peers;
    }
    return peers;
}

/* Returns the peers that can take the message without repeating it to a plain subscriber. `have_left`: invariant 2 bounds
 * its passes. A message for the server's own groups needs its flags of a handover, which displace RB_ONLY_QUEUE. */
static uint64_t able_peers(const struct rb_delivery *d, const struct rb_match *match,
                           bool have_left)
{
    const struct rb_core_cluster *const cluster = &d->core->cluster;
    const uint64_t plain = match->remote.peers | peers_with_leafs(d);
    const bool has_flag = (d->msg->flags & RB_MSG_HANDOVER) == 0;
    uint64_t peers = 0;
    for (uint64_t rest = cluster->live; rest != 0; rest &= rest - 1) {
        const uint64_t one = rest & -rest;
        const bool has_plain = (plain & one) != 0;
        struct rb_peer_about about;
        if (have_left && !has_plain) {
            peers |= one;
        } else if (cluster->about(cluster->ctx, (uint32_t)__builtin_ctzll(one), d->account,
                                  &about)) {
            const bool repeats = has_plain && !(about.spares_plain && has_flag);
            peers |= (have_left ? !repeats : rb_way_may_pass(d->msg, about.takes_marks, repeats))
                         ? one
                         : 0;
        }
    }
    return peers;
}

/* Invariant 2: draws by weight. */
static uint32_t draw_peer(const struct rb_delivery *d, const struct rb_match_group *group,
                          uint64_t able)
{
    uint32_t weight = 0, dest = DEST_NONE;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        const struct rb_peer_weight *remote = &group->remotes[i];
        if ((rb_dests_one(remote->dest).peers & able) != 0) {
            weight += remote->weight;
            dest = rb_env_below(d->core->env, weight) < remote->weight ? remote->dest : dest;
        }
    }
    return dest;
}

/* True if `name` comes before `other` in the ring of names that begins behind `own`. */
static bool comes_sooner(struct rb_slice own, struct rb_slice name, struct rb_slice other)
{
    const bool wraps = rb_slice_order(name, own) <= 0;
    const bool other_wraps = rb_slice_order(other, own) <= 0;
    return wraps == other_wraps ? rb_slice_order(name, other) < 0 : other_wraps;
}

/* Invariant 3. DEST_NONE: the message has been to all. */
static uint32_t next_peer(const struct rb_delivery *d, const struct rb_match_group *group,
                          uint64_t able)
{
    const struct rb_core_cluster *const cluster = &d->core->cluster;
    struct rb_peer_about about, next;
    uint32_t count = 0, dest = DEST_NONE;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        const uint32_t one = group->remotes[i].dest;
        if ((rb_dests_one(one).peers & able) == 0 ||
            !cluster->about(cluster->ctx, one - RB_DEST_PEERS, d->account, &about)) {
            continue;
        }
        if (count++ == 0 || comes_sooner(d->core->options.info.server_name,
                                         rb_slice_text(about.name), rb_slice_text(next.name))) {
            next = about;
            dest = one;
        }
    }
    return (d->msg->passes & RB_PASSES_PEERS) < count ? dest : DEST_NONE;
}

static bool may_pass_to_peers(const struct rb_msg *msg)
{
    return (msg->passes & RB_PASSES_PEERS) != RB_PASSES_PEERS;
}

/* `onward` is d->msg. False: not sent. */
static bool pass_to_peer(struct rb_delivery *d, struct rb_msg *onward, const struct rb_match *match,
                         const struct rb_match_group *group)
{
    const bool have_left = have_members_left(group);
    d->peers = able_peers(d, match, have_left);
    const uint32_t dest = have_left ? draw_peer(d, group, d->peers) : next_peer(d, group, d->peers);
    if (dest == DEST_NONE) {
        return false;
    }
    ROUTED(routed, 1);
    route_group(d->account, onward, &routed, dest, group->queue, false);
    onward->passes += !have_left;
    return rb_delivery_send_to_peers(d, routed.dests.peers, &routed);
}

/* Leaf nodes and gateways */

/* Invariant 4. A message that a leaf node has passed back does not return there. `onward` is d->msg. False: not sent. */
static bool pass_beyond(struct rb_delivery *d, struct rb_msg *onward, const struct rb_match *match,
                        struct rb_slice queue)
{
    struct rb_way *const arrival = d->way;
    struct rb_way way = { .from = RB_FROM_HERE, .queues = &queue, .queue_count = 1 };
    if (arrival != NULL && (onward->passes & RB_PASSES_BEYOND) != 0) {
        way.origin = arrival->origin;
    }
    if (way.origin.len == 0 && (onward->flags & RB_MSG_OF_LEAF) != 0) {
        way.origin = SOME_LEAF;
    }
    way.mapped_reply = arrival == NULL ? RB_S("") : arrival->mapped_reply;
    d->peers = may_pass_to_peers(onward) ? able_peers(d, match, false) : 0;
    onward->passes |= RB_PASSES_PEERS; /* a peer gets it only for its own leaf nodes */
    struct rb_served by_leafs;
    ROUTED(routed, 1);
    d->way = &way;
    const bool sent = rb_delivery_to_leafs(d, &by_leafs, &routed) ||
                      rb_delivery_send_to_peers(d, routed.dests.peers, &routed) ||
                      rb_delivery_to_gateways(d);
    d->way = arrival;
    return sent;
}

void rb_delivery_pass_on(struct rb_delivery *d, const struct rb_match *match, struct rb_slice queue)
{
    const struct rb_match_group *const group = find_group(match, queue);
    const bool of_clients = is_of_clients(queue);
    const struct rb_msg *const msg = d->msg;
    struct rb_msg onward = *msg;
    onward.flags |= RB_MSG_QUEUES_ONLY;
    if (of_clients) {
        onward.flags &= (uint8_t)~RB_MSG_HANDOVER; /* no stream gets this copy */
    }
    d->msg = &onward;
    bool sent = group != NULL && (of_clients || have_members_left(group)) &&
                may_pass_to_peers(msg) && pass_to_peer(d, &onward, match, group);
    if (!sent && of_clients && d->core->beyond_cluster &&
        (msg->passes & RB_PASSES_BEYOND) < BEYOND_MAX) {
        sent = pass_beyond(d, &onward, match, queue);
    }
    d->msg = msg;
    if (!sent) {
        rb_delivery_drop_for(d, queue);
    }
}

void rb_delivery_count_pass(struct rb_msg *msg, const struct rb_way *way)
{
    const uint8_t beyond = msg->passes & RB_PASSES_BEYOND;
    if (way->from != RB_FROM_ROUTE) {
        msg->passes = (msg->passes & RB_PASSES_UNKNOWN) |
                      (beyond < BEYOND_MAX ? beyond + RB_PASS_BEYOND : BEYOND_MAX);
    }
}
