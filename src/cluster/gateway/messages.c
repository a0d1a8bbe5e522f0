/* messages.c - messages to other clusters, and from them. */
#include "cluster/gateway/gateway_inside.h"

#include "cluster/link/message.h"
#include "core/deliver/service.h"
#include "core/deliver/trace.h"

#define NOBODY RB_GATEWAYS_MAX
/* The origin of every leaf node's message. It keeps the message from isolated leaf nodes; the true
 * name would also keep it from others of that name. */
#define SOME_LEAF RB_S("*")

/* Clusters that get the same line, and whose connections one shard has. */
struct gateway_target {
    struct rb_gateways *gateways;
    struct rb_account *account;
    uint64_t clusters;
    struct rb_link_line line;
};

static uint32_t first_of(uint64_t clusters)
{
    return (uint32_t)__builtin_ctzll(clusters);
}

static bool write_msg(const struct gateway_target *to, const struct rb_msg *msg)
{
    bool sent = false;
    for (uint64_t rest = to->clusters; rest != 0; rest &= rest - 1) {
        struct rb_gateway *gateway = to->gateways->slots[first_of(rest)].outbound;
        if (gateway != NULL && rb_conn_open(&gateway->link.conn)) {
            struct rb_link_line line = to->line;
            line.origin.len = gateway->about.takes_origin ? line.origin.len : 0;
            sent |= rb_link_send_msg(&gateway->link, to->account, &line, msg);
        }
    }
    return sent;
}

static bool send_to(void *ctx, const struct rb_msg *msg)
{
    const struct gateway_target *to = ctx;
    const struct rb_core *core = to->gateways->core;
    uint32_t shard = to->gateways->slots[first_of(to->clusters)].shard;
    if (shard == core->options.shard_index) {
        return write_msg(to, msg);
    }
    const struct rb_forward forward = { .to = RB_FORWARD_GATEWAYS,
                                        .number = to->clusters,
                                        .mark = to->line.origin };
    return core->shards.forward(core->shards.ctx, shard, &forward, to->account->id, msg,
                                to->line.queues, to->line.queue_count);
}

static void send_mailed(void *ctx, const struct rb_forward *forward, struct rb_account *account,
                        const struct rb_msg *msg, const struct rb_slice *queues,
                        uint32_t queue_count)
{
    const struct gateway_target to = { ctx,
                                       account,
                                       forward->number,
                                       { .origin = forward->mark,
                                         .account = account->name,
                                         .queues = queues,
                                         .queue_count = queue_count } };
    (void)write_msg(&to, msg);
}

__attribute__((noinline, cold)) static bool send_traced(struct gateway_target *to,
                                                        const struct rb_msg *msg)
{
    const struct rb_gateway_about *remote = &to->gateways->slots[first_of(to->clusters)].about;
    struct rb_peer_about about = { .kind = RB_TRACE_GATEWAY,
                                   .cid = remote->outbound.cid,
                                   .traces = remote->outbound.traces };
    memcpy(about.name, remote->outbound.server_name, sizeof(about.name));
    return rb_trace_leave(msg, &about, send_to, to);
}

/* Queue groups */

/* Returns the nearest of the clusters `able` that has members of the group; NOBODY: none has. */
static uint32_t nearest(const struct rb_gateways *gateways, const struct rb_match_group *group,
                        uint64_t able)
{
    uint32_t best = NOBODY;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        uint32_t number = group->remotes[i].dest - RB_DEST_PEERS;
        if ((able >> number & 1) != 0 &&
            (best == NOBODY || gateways->slots[number].about.outbound.rtt_ns <
                                   gateways->slots[best].about.outbound.rtt_ns)) {
            best = number;
        }
    }
    return best;
}

static uint32_t group_count_of(const struct rb_match *match)
{
    return match->group_count < RB_MAIL_QUEUES_MAX ? match->group_count : RB_MAIL_QUEUES_MAX;
}

/* Chooses a cluster for each open group. Returns the set of those chosen. */
static uint64_t choose(struct rb_gateways *gateways, const struct rb_match *match,
                       const struct rb_way *way, uint64_t able)
{
    uint64_t chosen = 0;
    for (uint32_t i = 0; i < group_count_of(match); i++) {
        const struct rb_match_group *group = &match->groups[i];
        uint32_t number =
            rb_way_is_open(way, group->queue) ? nearest(gateways, group, able) : NOBODY;
        gateways->chosen[i] = (uint8_t)number;
        chosen |= number == NOBODY ? 0 : UINT64_C(1) << number;
    }
    return chosen;
}

/* Returns those of `clusters` to which a queue message may be passed on. `plain`: those with plain interest in it. */
static uint64_t take_passed(const struct rb_gateways *gateways, const struct rb_msg *msg,
                            uint64_t clusters, uint64_t plain)
{
    uint64_t able = 0;
    for (uint64_t rest = clusters; rest != 0; rest &= rest - 1) {
        const uint64_t one = rest & -rest;
        if (rb_way_may_pass(msg, gateways->slots[first_of(one)].about.outbound.takes_marks,
                            (plain & one) != 0)) {
            able |= one;
        }
    }
    return able;
}

/* Lists the groups that a cluster was chosen for, as far as its line has room. */
static void list_groups(struct gateway_target *to, const struct rb_match *match,
                        const struct rb_msg *msg)
{
    struct rb_gateways *gateways = to->gateways;
    uint32_t count = 0;
    for (uint32_t i = 0; i < group_count_of(match); i++) {
        if (gateways->chosen[i] == first_of(to->clusters)) {
            gateways->queues[count++] = match->groups[i].queue;
        }
    }
    to->line.queues = gateways->queues;
    to->line.queue_count =
        rb_way_fit_line(to->account, msg, to->line.origin.len, gateways->queues, count);
}

/* The core's hook */

/* `chosen`: the clusters for which `match` has groups. */
static bool send_all(struct gateway_target to, uint64_t clusters, uint64_t chosen,
                     const struct rb_match *match, const struct rb_msg *msg)
{
    struct rb_msg named, mapped;
    struct rb_buf *buf = NULL;
    bool sent = false;
    if (msg->sender.len > 0 &&
        (buf = rb_service_name_sender(to.account->core, msg, &named)) != NULL) {
        msg = &named;
    }
    if (msg->reply.len > 0) {
        mapped = *msg;
        mapped.reply = rb_gateways_map_reply(to.gateways, to.account, msg->reply);
        msg = &mapped;
    }
    for (; clusters != 0; clusters &= ~to.clusters) {
        to.clusters = clusters & -clusters;
        to.line.queue_count = 0;
        if ((chosen & to.clusters) != 0) {
            list_groups(&to, match, msg);
        } else if (msg->trace == NULL) {
            to.clusters = clusters & ~chosen & to.gateways->slots[first_of(clusters)].neighbours;
        }
        sent |= msg->trace == NULL ? send_to(&to, msg) : send_traced(&to, msg);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

static bool send_msg(void *ctx, struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_way *way)
{
    struct rb_gateways *gateways = ctx;
    const struct gateway_target to = { gateways,
                                       account,
                                       0,
                                       { .origin = way->origin.len > 0 ? SOME_LEAF : RB_S(""),
                                         .account = account->name } };
    if (rb_reply_is_mapped(msg->subject)) {
        return send_all(to, rb_gateways_named_by(gateways, msg->subject), 0, NULL, msg);
    }
    const struct rb_match *match =
        rb_account_match_gateways(account, msg->subject, &gateways->hint);
    if (match == NULL || (match->remote.peers == 0 && match->group_count == 0)) {
        return false;
    }
    uint64_t able = account->core->gateways.live;
    if (gateways->apart != 0 && msg->subject.ptr[0] == '$') {
        able &= ~rb_gateways_barred(gateways, msg->subject);
    }
    uint64_t plain = match->remote.peers & able;
    if ((msg->flags & RB_MSG_QUEUES_ONLY) != 0) {
        able = take_passed(gateways, msg, able, plain);
        plain = 0;
    }
    uint64_t chosen = choose(gateways, match, way, able);
    uint64_t clusters = plain | chosen;
    if (match->group_count > RB_MAIL_QUEUES_MAX) {
        rb_delivery_drop_groups(account->core, msg->subject,
                                match->group_count - RB_MAIL_QUEUES_MAX);
    }
    return clusters != 0 && send_all(to, clusters, chosen, match, msg);
}

void rb_gateways_hook_messages(struct rb_core_gateways *hooks)
{
    hooks->msg = send_msg;
    hooks->mailed = send_mailed;
}

/* Messages from another cluster */

void rb_gateway_deliver(struct rb_gateway *gateway, const struct rb_route_op *op)
{
    struct rb_link *link = &gateway->link;
    struct rb_account *account = rb_gateway_account(gateway, op);
    if (account == NULL) {
        rb_conn_log(&link->conn, RB_LOG_DBG,
                    "Unknown account \"%.*s\" for gateway message on subject: \"%.*s\"",
                    RB_S_ARG(op->account), RB_S_ARG(op->subject));
        return;
    }
    struct rb_msg msg;
    struct rb_way way = { .from = RB_FROM_GATEWAY,
                          .queues = op->queues,
                          .queue_count = op->queue_count,
                          .origin = op->origin,
                          .hint = &link->conn.hint,
                          .lead_fence = rb_link_lead_fence(link) };
    rb_link_read_msg(link, account, op, &msg);
    if (gateway->about.ringbus || rb_gateway_may_enter(gateway, op->subject)) {
        struct rb_buf *const cleaned = rb_link_check_publisher(link, account, &msg);
        rb_deliver_inbound(&link->conn, link->peer_name, account, &msg, &way);
        rb_publisher_release(cleaned);
    }
}
