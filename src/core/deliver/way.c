/* way.c - messages from other servers and shards, before they are matched: see way.h. */
#include "core/deliver/way.h"

#include "core/deliver/extension.h"
#include "core/account/leaf_interest.h"
#include "core/account/replies.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver_inside.h"
#include "core/deliver/repeats.h"

#define ACK_DOTS 8 /* of an ack subject with a domain */

static bool is_served(const struct rb_served *served, struct rb_slice queue)
{
    const struct rb_match_group *group = served == NULL ? NULL : find_group(served->match, queue);
    size_t at = group == NULL ? 0 : (size_t)(group - served->match->groups);
    return group != NULL && (at >= RB_MAIL_QUEUES_MAX || (served->bits[at / 64] >> at % 64 & 1));
}

bool rb_way_is_open(const struct rb_way *way, struct rb_slice queue)
{
    return is_for_group(way, queue) && !is_served(way->in_cluster, queue) &&
           !is_served(way->by_leafs, queue);
}

bool rb_way_reaches_lead(const struct rb_way *way, struct rb_slice queue)
{
    if (way->lead_fence == NULL) {
        /* Only a hub knows the group on the source of a mapping (cluster/leaf/leads.c). */
        return way->unmapped.len > 0 ? way->from != RB_FROM_HUB : way->all_groups;
    }
    /* A spoke or gateway sends one copy to a cluster, so the former leader gets none if it is in the new one's. */
    const bool is_only_copy =
        (way->from == RB_FROM_LEAF || way->from == RB_FROM_GATEWAY) && rb_queue_is_near_lead(queue);
    return is_only_copy || rb_lead_fence_is_past(way->lead_fence, queue);
}

/* Mappings */

/* True if the other side of a leaf node link was told of a member of this group of the cluster. */
static bool is_told_of_clients(const struct rb_way *way, const struct rb_match_group *group)
{
    return way->from != RB_FROM_HUB || group->sub_count > 0 || shards_of(group) != 0;
}

/* True if it was told of a member behind another leaf node. */
static bool is_told_of_leafs(const struct rb_way *way, const struct rb_account *account,
                             const struct rb_match_group *group)
{
    bool told = false;
    for (uint32_t i = 0; i < group->sub_count && !told; i++) {
        const struct rb_leaf_seen entry = rb_leaf_seen(account, group->subs[i], true);
        told = entry.weight > 0 && !rb_slice_equal(entry.origin, way->origin) &&
               (way->from != RB_FROM_HUB ||
                (entry.dest < RB_DEST_PEERS && (entry.flags & RB_LEAF_SPOKE) == 0));
    }
    return told;
}

void rb_way_set_unmapped(struct rb_way *way, struct rb_account *account, struct rb_slice unmapped,
                         uint64_t room[RB_WAY_ELSEWHERE_MAX])
{
    uint32_t count = 0;
    const struct rb_match *match = rb_account_match(account, unmapped, NULL);
    for (uint32_t i = 0; i < match->group_count && count < RB_WAY_ELSEWHERE_MAX; i++) {
        if (is_told_of_clients(way, &match->groups[i])) {
            room[count++] = rb_slice_hash(match->groups[i].queue);
        }
    }
    match = rb_leaf_interest_match(account, unmapped);
    for (uint32_t i = 0; match != NULL && i < match->group_count && count < RB_WAY_ELSEWHERE_MAX;
         i++) {
        if (is_told_of_leafs(way, account, &match->groups[i])) {
            room[count++] = rb_slice_hash(match->groups[i].queue);
        }
    }
    way->unmapped = unmapped;
    way->all_groups = true;
    way->elsewhere = room;
    way->elsewhere_count = count;
}

bool rb_way_is_served_elsewhere(const struct rb_way *way, struct rb_slice queue)
{
    const uint64_t hash = rb_slice_hash(queue);
    bool found = false;
    for (uint32_t i = 0; i < way->elsewhere_count && !found; i++) {
        found = way->elsewhere[i] == hash;
    }
    return found;
}

/* Mapped replies */

/* Sends an answer towards the cluster that its subject names; no subscriber gets it here. */
static bool send_mapped(struct rb_account *account, const struct rb_msg *msg, struct rb_way *way)
{
    const struct rb_core_gateways *gateways = &account->core->gateways;
    struct rb_delivery d;
    struct rb_served served;
    if (way->from >= RB_FROM_ROUTE && gateways->reply != NULL) {
        gateways->reply(gateways->ctx, account, msg, way->origin);
        return true;
    }
    begin_delivery(&d, account, msg, NULL);
    d.way = way;
    d.peers = 0;
    bool sent = rb_delivery_to_gateways(&d) || rb_delivery_to_leafs(&d, &served, NULL);
    way->by_leafs = NULL;
    rb_delivery_end_message(&d);
    return sent;
}

/* True on one server of an extended JetStream for each message. */
static bool enters_here(const struct rb_core *core, const struct rb_way *way)
{
    return core->settings->extension != 0 &&
           (way->from == RB_FROM_HUB ? (core->cluster.lower & core->cluster.live) == 0
                                     : way->from < RB_FROM_HUB);
}

bool rb_deliver_on_way(struct rb_account *account, const struct rb_msg *msg, struct rb_way *way)
{
    if (rb_reply_is_mapped(msg->subject)) {
        return send_mapped(account, msg, way);
    }
    struct rb_slice mapped =
        way->from == RB_FROM_HERE ? rb_replies_find(account, msg->subject) : RB_S("");
    if (mapped.len > 0) {
        struct rb_msg answer = *msg;
        answer.subject = mapped;
        if (send_mapped(account, &answer, way)) {
            return true;
        }
    }
    const bool delivered = rb_delivery_match_on_way(account, msg, way);
    return (msg->subject.ptr[0] == '$' && enters_here(account->core, way) &&
            rb_extension_forward(account, msg, delivered)) ||
           delivered;
}

/* Takes the reply apart. That of a JetStream delivery carries the subject for the client:
 * "$JS.ACK...@subject". */
__attribute__((noinline)) static void read_reply(struct rb_account *account, struct rb_msg *msg,
                                                 struct rb_way *way)
{
    struct rb_slice whole = msg->reply, plain = rb_reply_plain(whole);
    size_t searched = rb_slice_starts(plain, RB_S("$JS.ACK.")) ? plain.len : 0;
    uint32_t dots = 0;
    msg->reply = plain;
    for (size_t i = 0; i < searched; i++) {
        dots += plain.ptr[i] == '.';
        if (plain.ptr[i] == '@' && dots >= ACK_DOTS) {
            msg->reply = rb_slice_of(plain.ptr, i);
            msg->shown = rb_slice_of(plain.ptr + i + 1, plain.len - i - 1);
            break;
        }
    }
    if (plain.len < whole.len) {
        way->mapped_reply = rb_slice_of(whole.ptr, RB_REPLY_PREFIX_LEN + msg->reply.len);
        rb_replies_add(account, way->mapped_reply);
    }
}

/* Messages from other servers */

static inline void deliver_by_way(struct rb_account *account, const struct rb_msg *msg,
                                  struct rb_way *way)
{
    if ((msg->flags & RB_MSG_QUEUES_ONLY) != 0) {
        rb_delivery_take_passed(account, msg, way);
    } else if (account->core->beyond_cluster || way->from != RB_FROM_ROUTE ||
               (way->lead_fence != NULL && way->lead_fence->entries.count > 0)) {
        (void)rb_deliver_on_way(account, msg, way);
    } else {
        (void)rb_deliver_routed(account, msg, way->queues, way->queue_count, way->hint);
    }
}

/* Delivers a message whose headers ask for a trace. */
__attribute__((noinline, cold)) static void deliver_traced(struct rb_conn *conn, const char *name,
                                                           struct rb_account *account,
                                                           const struct rb_msg *msg,
                                                           struct rb_way *way)
{
    struct rb_msg traced = *msg;
    struct rb_buf *buf = NULL;
    struct rb_trace *trace = NULL;
    struct rb_msg asked = *msg;
    asked.subject = way->unmapped.len > 0 ? way->unmapped : msg->subject;
    switch (rb_trace_begin_inbound(conn, rb_slice_text(name), account, &asked, &trace)) {
    case RB_TRACE_SKIP:
        return;
    case RB_TRACE_DISABLE:
        buf = rb_trace_redirect(conn->core, msg, RB_TRACE_DISABLED, &traced);
        break;
    case RB_TRACE_YES:
    case RB_TRACE_NO:
        traced.trace = trace;
        break;
    }
    if (trace != NULL && way->unmapped.len > 0) {
        rb_trace_mapping(trace, msg->subject);
    }
    deliver_by_way(account, &traced, way);
    if (trace != NULL) {
        rb_trace_end(trace);
    }
    if (buf != NULL) {
        rb_buf_release(buf);
    }
}

void rb_deliver_inbound(struct rb_conn *conn, const char *name, struct rb_account *account,
                        struct rb_msg *msg, struct rb_way *way)
{
    const bool is_request = msg->reply.len > 0;
    struct rb_attempt attempt = { .conn = conn, .account = account, .msg = msg };
    if (is_request) {
        read_reply(account, msg, way);
        if (!rb_repeats_begin(&attempt)) {
            return;
        }
    }
    if ((msg->flags & RB_MSG_QUEUES_ONLY) != 0) {
        rb_delivery_count_pass(msg, way);
    }
    if (way->origin.len > 0) {
        msg->flags |= RB_MSG_OF_LEAF;
    }
    if (way->from == RB_FROM_HUB) { /* it sends to each server of this cluster by itself */
        msg->flags |= RB_MSG_UNCHECKED;
    }
    if (msg->header_len >= RB_TRACE_HEADER_MIN &&
        rb_trace_mentioned(rb_slice_of(msg->payload.ptr, msg->header_len))) {
        deliver_traced(conn, name, account, msg, way);
    } else {
        deliver_by_way(account, msg, way);
    }
    if (is_request) {
        (void)rb_repeats_end(&attempt, false);
    }
}

/* Messages from other shards */

void rb_deliver_forwarded(struct rb_account *account, const struct rb_forward *forward,
                          struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count)
{
    struct rb_core *core = account->core;
    if (forward->tag.id != 0) {
        msg->trace = rb_trace_join(core, forward, msg);
        if (msg->trace == NULL && forward->tag.only) {
            return;
        }
    }
    switch ((enum rb_forward_to)forward->to) {
    case RB_FORWARD_CLIENTS:
        (msg->trace == NULL ? rb_deliver_mail : rb_deliver_traced_mail)(account, msg, queues,
                                                                        queue_count);
        break;
    case RB_FORWARD_PEERS:
        core->cluster.mailed(core->cluster.ctx, forward->number, account, msg, forward->mark,
                             queues, queue_count);
        break;
    case RB_FORWARD_LEAFS:
        rb_delivery_mail_to_leafs(account, msg,
                                  &(struct rb_way){ .from = (enum rb_way_from)forward->from,
                                                    .queues = queues,
                                                    .queue_count = queue_count,
                                                    .origin = forward->mark });
        break;
    case RB_FORWARD_GATEWAYS:
        core->gateways.mailed(core->gateways.ctx, forward, account, msg, queues, queue_count);
        break;
    }
    if (msg->trace != NULL) {
        rb_trace_end(msg->trace);
    }
}
