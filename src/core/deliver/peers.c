/* peers.c - sends a message to the other servers of the cluster, and to other clusters. */
#include "core/deliver/deliver_inside.h"

#include "core/account/replies.h"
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

uint32_t rb_way_fit_line(const struct rb_account *account, const struct rb_msg *msg,
                         size_t extra_bytes, const struct rb_slice *queues, uint32_t count)
{
    uint64_t max = (uint64_t)account->core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    uint64_t bytes = RB_ROUTE_LINE_EXTRA + account->name.len + msg->subject.len + msg->reply.len +
                     msg->shown.len + extra_bytes +
                     ((msg->flags & RB_MSG_HANDOVER) != 0 ? RB_REFUSING_QUEUE.len + 1 : 0);
    for (uint32_t i = 0; i < count; i++) {
        bytes += queues[i].len + 1;
        if (bytes > max) {
            rb_delivery_drop_groups(account->core, msg->subject, count - i);
            return i;
        }
    }
    return count;
}

uint32_t rb_delivery_fit_line(const struct rb_delivery *d, const struct rb_slice *queues,
                              uint32_t count)
{
    size_t extra_bytes = d->way == NULL ? 0 : d->way->origin.len + RB_REPLY_PREFIX_LEN;
    return rb_way_fit_line(d->account, d->msg, extra_bytes, queues, count);
}

const struct rb_msg *rb_delivery_outward(struct rb_delivery *d, struct rb_msg *copy)
{
    bool shares = d->msg->payload.len >= RB_REFERENCE_BYTES && rb_delivery_share_payload(d);
    bool mapped = d->way != NULL && d->way->mapped_reply.len > 0;
    if (!shares && !mapped) {
        return d->msg;
    }
    *copy = *d->msg;
    if (shares) {
        copy->buf = d->shared;
        copy->payload.ptr = d->shared->data + d->shared_offset;
    }
    if (mapped) {
        copy->reply = d->way->mapped_reply;
    }
    return copy;
}

struct peer_target {
    const struct rb_delivery *d;
    uint64_t peers;
    const struct rb_slice *queues;
    uint32_t queue_count;
};

static bool send_to(void *ctx, const struct rb_msg *msg)
{
    const struct peer_target *to = ctx;
    const struct rb_delivery *d = to->d;
    const struct rb_core_cluster *cluster = &d->core->cluster;
    return cluster->msg(cluster->ctx, to->peers, d->account, msg,
                        d->way == NULL ? RB_S("") : d->way->origin, to->queues, to->queue_count);
}

static bool send_traced(struct peer_target *to, const struct rb_msg *msg)
{
    const struct rb_core_cluster *cluster = &to->d->core->cluster;
    struct rb_peer_about about;
    about.kind = RB_TRACE_ROUTE;
    return cluster->about(cluster->ctx, (uint32_t)__builtin_ctzll(to->peers), to->d->account,
                          &about) &&
           rb_trace_leave(msg, &about, send_to, to);
}

/* Sends to other servers. All without a queue group to choose for get the same record; servers that
 * have left get nothing. */
bool rb_delivery_send_to_peers(struct rb_delivery *d, uint64_t peers, const struct routed *routed)
{
    struct rb_msg copy;
    peers &= d->peers;
    if (peers == 0) {
        return false;
    }
    const struct rb_msg *msg = rb_delivery_outward(d, &copy);
    uint64_t apart = msg->trace != NULL ? peers : routed == NULL ? 0 : peers & routed->dests.peers;
    struct peer_target to = { .d = d, .peers = peers & ~apart };
    bool sent = to.peers != 0 && send_to(&to, msg);
    for (uint64_t rest = apart; rest != 0; rest &= rest - 1) {
        to.peers = rest & -rest;
        if (routed != NULL) {
            uint32_t count = queues_for(routed, RB_DEST_PEERS + (uint32_t)__builtin_ctzll(rest));
            to.queues = routed->of_one;
            to.queue_count = rb_delivery_fit_line(d, to.queues, count);
        }
        sent |= msg->trace != NULL ? send_traced(&to, msg) : send_to(&to, msg);
    }
    return sent;
}

bool rb_delivery_to_gateways(struct rb_delivery *d)
{
    const struct rb_core_gateways *gateways = &d->core->gateways;
    struct rb_msg copy;
    return gateways->live != 0 && d->way->from < RB_FROM_ROUTE &&
           gateways->msg(gateways->ctx, d->account, rb_delivery_outward(d, &copy), d->way);
}
