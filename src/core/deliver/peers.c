/* peers.c - sends a message to the other servers of the cluster that want it. */
#include "core/deliver/deliver_inside.h"

#include "proto/route.h"

void rb_delivery_drop_groups(struct rb_core *core, struct rb_slice subject, uint32_t count)
{
    rb_counter_add(&core->stats.queue_dropped, count);
    if (rb_core_may_log(core, &core->err_limit)) {
        uint8_t text[256];
        size_t len = rb_format_quoted(text, sizeof(text), subject);
        rb_log_wrn(core->log,
                   "A message on \"%.*s\" does not reach all queue groups of other servers: it can "
                   "name %u groups, in a line of %u times max_control_line",
                   (int)len, (const char *)text, RB_MAIL_QUEUES_MAX, RB_ROUTE_LINE_FACTOR);
    }
}

/* Returns how many of the groups fit into a route's line; a longer one would end the route. */
static uint32_t fit_line(const struct rb_delivery *d, const struct rb_slice *queues, uint32_t count)
{
    const struct rb_msg *msg = d->msg;
    uint64_t max = (uint64_t)d->core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    uint64_t bytes = RB_ROUTE_LINE_EXTRA + d->account->name.len + msg->subject.len +
                     msg->reply.len + msg->shown.len;
    for (uint32_t i = 0; i < count; i++) {
        bytes += queues[i].len + 1;
        if (bytes > max) {
            rb_delivery_drop_groups(d->core, msg->subject, count - i);
            return i;
        }
    }
    return count;
}

/* Sends to other servers. All without a queue group to choose for get the same record; servers that
 * have left get nothing. */
bool rb_delivery_send_to_peers(struct rb_delivery *d, uint64_t peers, const struct routed *routed)
{
    struct rb_account *account = d->account;
    const struct rb_core_cluster *cluster = &d->core->cluster;
    const struct rb_msg *msg = d->msg;
    struct rb_msg shared;
    bool sent = false;
    peers &= cluster->live;
    if (msg->payload.len >= RB_REFERENCE_BYTES && peers != 0 && rb_delivery_share_payload(d)) {
        shared = *msg;
        shared.buf = d->shared;
        shared.payload.ptr = d->shared->data + d->shared_offset;
        msg = &shared;
    }
    uint64_t apart = msg->trace != NULL ? peers : routed == NULL ? 0 : peers & routed->dests.peers;
    if ((peers & ~apart) != 0) {
        sent = cluster->msg(cluster->ctx, peers & ~apart, account, msg, NULL, 0);
    }
    for (uint64_t rest = apart; rest != 0; rest &= rest - 1) {
        const struct rb_slice *queues = routed == NULL ? NULL : routed->of_one;
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        uint32_t count =
            routed == NULL ? 0 : fit_line(d, queues, queues_for(routed, RB_DEST_PEERS + peer));
        sent |= msg->trace != NULL
                    ? rb_trace_send_peer(account, msg, peer, queues, count)
                    : cluster->msg(cluster->ctx, rest & -rest, account, msg, queues, count);
    }
    return sent;
}

/* Passes a message on to another server with members of the group, when this node was chosen and
 * its members have left. Servers with plain subscribers are left out: these would get the message
 * twice. It does not come here again, since the route has told of the members' end before. */
void rb_delivery_pass_on(struct rb_delivery *d, const struct rb_match *match,
                         const struct rb_match_group *group)
{
    uint64_t able = d->core->cluster.live & ~match->remote.peers;
    uint32_t weight = 0, dest = DEST_NONE;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        const struct rb_remote_weight *remote = &group->remotes[i];
        if ((rb_dests_one(remote->dest).peers & able) != 0) {
            weight += remote->weight;
            dest = rb_env_below(d->core->env, weight) < remote->weight ? remote->dest : dest;
        }
    }
    ROUTED(routed, 1);
    routed.dests = dest == DEST_NONE ? (struct rb_dests){ 0 } : rb_dests_one(dest);
    routed.count = 1;
    routed.dest[0] = (uint8_t)dest;
    routed.queue[0] = group->queue;
    if (dest == DEST_NONE || !rb_delivery_send_to_peers(d, routed.dests.peers, &routed)) {
        rb_delivery_drop_for(d, group->queue);
    }
}
