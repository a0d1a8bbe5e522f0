/* deliver.c - fan-out of one message.
 *
 * 1. Match results stay valid for a whole delivery: any change of the sublist (a maximum reached, a
 *    connection that must end) is noted and carried out afterwards.
 * 2. The publishing shard chooses once per queue group, by weight: a local member counts 1, another
 *    shard as many as it has. If a chosen shard has no member that takes the message, it
 *    passes the message on, once around.
 * 3. Functions of the server (internal subscriptions, service imports among them) publish themselves, which would
 *    break invariant 1: they are noted and run after the receivers have the message. A stream's
 *    capture that stands in another account as a shadow is one of them.
 * 4. Stream imports do not take messages that came by a service import, as in nats-server: a
 *    request would reach the importer twice.
 * 5. A function of the server may end others that still have to take the same message (a stream
 *    that captures the request for its own deletion): rb_account_unlisten removes them from every
 *    list of functions still to run.
 * 6. A message from another server reaches only this node's clients: plain subscribers on all
 *    shards, and one member of each queue group that it names. If no member of this node takes it,
 *    it goes on to another server (pass_on.c).
 * 7. Where a message may leave the cluster, it has a way (way.h): leaf nodes and gateways then get
 *    it, too, and the queue groups that the cluster has not served. `way` is a constant NULL for all
 *    other messages, which pay nothing for that.
 */
#include "core/deliver/deliver_inside.h"

#include "core/account/leaf_interest.h"
#include "core/conn/stall.h"
#include "core/deliver/latency_remote.h"
#include "core/account/perms.h"
#include "core/deliver/publisher.h"
#include "core/deliver/service.h"
#include "core/deliver/state.h"
#include "ringbus/check.h"

/* Ends the delivery: removes subscriptions that reached their maximum, and runs the server's own
 * functions. */
static inline bool end_delivery(struct rb_delivery *d)
{
    struct rb_core *core = d->core;
    rb_delivery_end_message(d);
    while (core->deliver_room->subs_done != NULL) {
        struct rb_sub *sub = core->deliver_room->subs_done;
        core->deliver_room->subs_done = sub->next_done;
        rb_conn_unsubscribe(sub->conn, sub);
    }
    return d->internal_count > 0 && rb_delivery_run_internals(d);
}

static bool deliver_shadow(struct rb_delivery *d, struct rb_shadow *shadow);

/* True if the client moves, and the other of its two shards delivers this message (cut.h). */
static bool is_cut_off(const struct rb_conn *conn)
{
    return conn->move.state > RB_CONN_PAUSES &&
           rb_cut_is_for_twin(&conn->core->cut) != (conn->move.state == RB_CONN_TWIN);
}

/* Handles server functions, imports, filtered and finished subscriptions. True: done. */
__attribute__((noinline)) static bool deliver_odd(struct rb_delivery *d, struct rb_sub *sub,
                                                  bool *ret_delivered)
{
    *ret_delivered = false;
    if ((sub->flags & RB_SUB_INTERNAL) != 0) {
        *ret_delivered = rb_sublist_queue(&sub->ref).len > 0; /* chosen in its group */
        rb_delivery_note_internal(d, sub);
        return true;
    }
    if ((sub->flags & RB_SUB_SHADOW) != 0) {
        *ret_delivered = deliver_shadow(d, RB_CONTAINER(sub, struct rb_shadow, sub));
        return true;
    }
    if (is_cut_off(sub->conn)) {
        return true;
    }
    if ((sub->flags & RB_SUB_SELECTS) != 0 && !rb_conn_is_moving(sub->conn) &&
        !sub->conn->client.kind->selects(d, sub)) {
        *ret_delivered = rb_sublist_queue(&sub->ref).len > 0; /* no other member gets it instead */
        return true;
    }
    return (sub->flags & RB_SUB_DONE) != 0 ||
           ((sub->flags & RB_SUB_FILTER) != 0 &&
            !rb_perms_deliver(sub->conn->perms, d->msg->subject, rb_sublist_queue(&sub->ref)));
}

/* Counts a delivery; the counters of shard and account are updated once per message, not per
 * receiver. */
static inline void count_delivery(struct rb_delivery *d, struct rb_conn *conn, struct rb_sub *sub)
{
    size_t bytes = d->msg->payload.len - (conn->client.headers ? 0 : d->msg->header_len);
    struct rb_core *core = d->core;
    conn->out_msgs++;
    conn->out_bytes += bytes;
    if (conn->queued_ns == 0) {
        conn->queued_ns = d->msg->published_ns;
        conn->client.active_ns = core->now_ns;
        rb_survey_output(core->survey, conn, conn->flushed_bytes, d->msg->from, core->mail_from);
    }
    if (conn->account == d->account) {
        d->out_msgs++;
        d->out_bytes += bytes;
    } else { /* an importer's */
        rb_delivery_count_out(core, conn->account, 1, bytes);
    }
    sub->delivered++;
    if (sub->max != 0 && sub->delivered >= sub->max && (sub->flags & RB_SUB_DONE) == 0) {
        sub->flags |= RB_SUB_DONE;
        sub->next_done = core->deliver_room->subs_done;
        core->deliver_room->subs_done = sub;
    }
}

static inline bool is_echo(const struct rb_conn *conn, const struct rb_msg *msg)
{
    return msg->origin.no_echo && conn->client.cid == msg->origin.cid;
}

/* True when the subscription took the message. */
static bool deliver_to(struct rb_delivery *d, struct rb_sub *sub)
{
    struct rb_conn *conn = sub->conn;
    const struct rb_msg *msg = d->msg;
    bool delivered;
    if ((sub->flags &
         (RB_SUB_INTERNAL | RB_SUB_SHADOW | RB_SUB_FILTER | RB_SUB_DONE | RB_SUB_SELECTS)) != 0 &&
        deliver_odd(d, sub, &delivered)) {
        return delivered;
    }
    if (!rb_conn_open(conn) || is_echo(conn, msg)) {
        return false;
    }
    if (!conn->client.kind->write_msg(d, sub)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
        return false;
    }
    if (d->out_msgs >= RB_TURN_SENDS) {
        rb_effects_defer(&d->core->effects, &conn->effect, RB_CONN_WANT_FLUSH);
    }
    rb_conn_written_msg(conn, msg, sub);
    count_delivery(d, conn, sub);
    if (msg->reply.len > 0 && conn->perms != NULL && !rb_perms_publish(conn->perms, msg->reply)) {
        rb_conn_allow_response(conn, msg->reply);
    }
    return true;
}

/* Delivers to an importer's subscription, with the importer's subject. */
static bool deliver_shadow(struct rb_delivery *d, struct rb_shadow *shadow)
{
    uint8_t subject[SUBJECT_MAX];
    if (d->msg->import_count > 0) {
        return false; /* invariant 4 */
    }
    if ((shadow->of->flags & RB_SUB_INTERNAL) != 0) {
        rb_delivery_note_internal(d, &shadow->sub);
        return false;
    }
    size_t len = rb_shadow_subject(shadow, d->msg->subject, subject, sizeof(subject));
    if (len == 0) {
        return false;
    }
    struct rb_msg msg = *d->msg;
    msg.subject = rb_slice_of(subject, len);
    struct rb_buf *const cleaned = rb_publisher_export(d->account, &msg);
    struct rb_delivery inner; /* most fields stay unset */
    begin_delivery(&inner, d->account, &msg, NULL);
    bool delivered = deliver_to(&inner, shadow->of);
    rb_delivery_end_message(&inner);
    rb_publisher_release(cleaned);
    return delivered;
}

/* Delivers to one subscription and adds the result to the trace; `named` is the subscription that
 * matched, perhaps a shadow. */
static bool trace_receiver(struct rb_delivery *d, struct rb_sub *sub, const struct rb_sub *named)
{
    struct rb_conn *conn = sub->conn;
    struct rb_trace *trace = d->msg->trace;
    struct rb_slice queue = rb_sublist_queue(&sub->ref);
    const char *error = NULL;
    bool delivered = false;
    if (is_cut_off(conn)) {
        return false;
    }
    if (is_echo(conn, d->msg)) {
        error = "Not delivered because of no echo";
    } else if ((sub->flags & RB_SUB_FILTER) != 0 &&
               !rb_perms_deliver(conn->perms, d->msg->subject, queue)) {
        error = "Not delivered because subscription denies this subject";
    } else if ((sub->flags & RB_SUB_DONE) != 0) {
        error = "Not delivered because auto-unsubscribe exceeded";
    } else if (!rb_conn_open(conn)) {
        error = "Not delivered because client is closed";
    } else {
        delivered = rb_trace_only(trace) || deliver_to(d, sub);
        error = delivered ? NULL : "Not delivered because client is closed";
    }
    rb_trace_egress(trace, conn, rb_sublist_subject(&named->ref), queue, error);
    return delivered;
}

static bool trace_shadow(struct rb_delivery *d, struct rb_shadow *shadow)
{
    struct rb_trace *trace = d->msg->trace;
    uint8_t subject[SUBJECT_MAX];
    size_t len = d->msg->import_count > 0
                     ? 0 /* invariant 4 */
                     : rb_shadow_subject(shadow, d->msg->subject, subject, sizeof(subject));
    if (len == 0) {
        return false;
    }
    struct rb_msg msg = *d->msg;
    msg.subject = rb_slice_of(subject, len);
    rb_trace_stream_export(trace, shadow->into, msg.subject);
    if (!shadow->import->allow_trace && rb_trace_only(trace)) {
        return true; /* not delivered, but counts as taken */
    }
    if ((shadow->of->flags & RB_SUB_INTERNAL) != 0) {
        rb_delivery_note_internal(d, &shadow->sub);
        return false;
    }
    struct rb_buf *const cleaned = rb_publisher_export(d->account, &msg);
    struct rb_delivery inner;
    begin_delivery(&inner, d->account, &msg, NULL);
    bool delivered = shadow->import->allow_trace ? trace_receiver(&inner, shadow->of, &shadow->sub)
                                                 : deliver_to(&inner, shadow->of);
    rb_delivery_end_message(&inner);
    rb_publisher_release(cleaned);
    return delivered;
}

static bool trace_to(struct rb_delivery *d, struct rb_sub *sub)
{
    if ((sub->flags & RB_SUB_INTERNAL) != 0) {
        rb_delivery_note_internal(d, sub);
        return rb_sublist_queue(&sub->ref).len > 0;
    }
    return (sub->flags & RB_SUB_SHADOW) != 0
               ? trace_shadow(d, RB_CONTAINER(sub, struct rb_shadow, sub))
               : trace_receiver(d, sub, sub);
}

INLINE bool give(struct rb_delivery *d, struct rb_sub *sub, bool traced)
{
    return traced ? trace_to(d, sub) : deliver_to(d, sub);
}

/* Tries the members one after the other from `start` until one takes the message. */
INLINE bool deliver_member(struct rb_delivery *d, const struct rb_match_group *group,
                           uint32_t start, bool traced)
{
    for (uint32_t i = 0; i < group->sub_count; i++) {
        uint32_t at = start + i;
        if (at >= group->sub_count) {
            at -= group->sub_count;
        }
        if (give(d, sub_of(group->subs[at]), traced)) {
            return true;
        }
    }
    return false;
}

/* Returns the destination of position `at` in the remote weights. */
static uint32_t dest_at(const struct rb_match_group *group, uint32_t at)
{
    for (uint32_t i = 0; i < group->remote_count; i++) {
        if (at < group->remotes[i].weight) {
            return group->remotes[i].dest;
        }
        at -= group->remotes[i].weight;
    }
    rb_unreachable("a weight within the group's sum belongs to a destination");
}

/* Returns the next shard after `self` with members, so that a message passed on reaches all of
 * them; DEST_NONE: there is none. */
static uint32_t next_shard(const struct rb_match_group *group, uint32_t self)
{
    uint32_t first = DEST_NONE, next = DEST_NONE;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        uint32_t shard = group->remotes[i].dest;
        if (shard < RB_DEST_PEERS) {
            first = shard < first ? shard : first;
            next = shard > self && shard < next ? shard : next;
        }
    }
    return next != DEST_NONE ? next : first;
}

/* True for a peer that has left, though the list still has some of its interest. */
static bool is_dead(const struct rb_core *core, uint32_t dest)
{
    return (rb_dests_one(dest).peers & ~core->cluster.live) != 0;
}

/* Returns any destination of the group that is connected; DEST_NONE: there is none. */
__attribute__((noinline)) static uint32_t live_dest(const struct rb_core *core,
                                                    const struct rb_match_group *group)
{
    for (uint32_t i = 0; i < group->remote_count; i++) {
        if (!is_dead(core, group->remotes[i].dest)) {
            return group->remotes[i].dest;
        }
    }
    return DEST_NONE;
}

static inline bool clients_move(const struct rb_core *core)
{
    return rb_cut_stage(core->cut.phase) != RB_CUT_IDLE;
}

/* Invariant 3 of cut.h. Returns the destination that delivers in place of `dest`; DEST_NONE: a local
 * member has the message. */
__attribute__((noinline, cold)) static uint32_t
steer(struct rb_delivery *d, const struct rb_match_group *group, uint32_t dest, bool traced)
{
    const struct rb_cut *const cut = &d->core->cut;
    const uint32_t source = rb_cut_source(cut->phase), target = rb_cut_target(cut->phase);
    const uint32_t right = rb_cut_is_for_twin(cut) ? target : source;
    if (dest != source && dest != target) {
        return dest;
    }
    if (right == d->core->options.shard_index && group->sub_count > 0) {
        return deliver_member(d, group, rb_env_below(d->core->env, group->sub_count), traced)
                   ? DEST_NONE
                   : dest;
    }
    return (shards_of(group) >> right & 1) != 0 ? right : dest;
}

/* Chooses one member of the group. Returns the destination that must deliver; DEST_NONE: a local
 * member has the message, or there is no member left. */
INLINE uint32_t deliver_group(struct rb_delivery *d, const struct rb_match_group *group,
                              bool *ret_delivered, bool traced)
{
    uint32_t pick = rb_env_below(d->core->env, group->weight);
    uint32_t remote_weight = group->weight - group->sub_count;
    if (pick < group->sub_count || remote_weight == 0) {
        if (deliver_member(d, group, pick < group->sub_count ? pick : 0, traced)) {
            *ret_delivered = true;
            return DEST_NONE;
        }
        if (remote_weight == 0) {
            return DEST_NONE;
        }
        pick = rb_env_below(d->core->env, remote_weight);
    } else {
        pick -= group->sub_count;
    }
    uint32_t dest = dest_at(group, pick);
    if (is_dead(d->core, dest)) {
        dest = live_dest(d->core, group);
        if (dest == DEST_NONE) {
            *ret_delivered |= deliver_member(d, group, 0, traced);
            return DEST_NONE;
        }
    }
    *ret_delivered = true;
    return clients_move(d->core) ? steer(d, group, dest, traced) : dest;
}

INLINE void send_to_shards(struct rb_core *core, uint32_t account, const struct rb_msg *msg,
                           uint64_t plain, const struct routed *routed, bool traced)
{
    for (uint64_t rest = plain | routed->dests.shards; rest != 0; rest &= rest - 1) {
        uint32_t shard = (uint32_t)__builtin_ctzll(rest);
        (void)mail_to(core, shard, account, msg, routed->of_one, queues_for(routed, shard), traced);
    }
}

/* True for the queue names of server functions, which the publishing shard calls. */
static bool is_local(struct rb_slice queue)
{
    return rb_queue_kind(queue) == RB_QUEUE_LOCAL || rb_queue_kind(queue) == RB_QUEUE_SERVER;
}

/* Delivers to every member of the group of plain shadows. */
__attribute__((noinline)) static bool
deliver_imports(struct rb_delivery *d, const struct rb_match_group *group, bool traced)
{
    bool delivered = false;
    for (uint32_t i = 0; i < group->sub_count; i++) {
        delivered |= give(d, sub_of(group->subs[i]), traced);
    }
    return delivered;
}

/* Handles a group that another server has named, and that nobody here has served. The server's own groups are passed on
 * only if a route has brought the message. */
static void give_up(struct rb_delivery *d, const struct rb_match *match, struct rb_slice queue)
{
    if (is_of_clients(queue) ||
        (!rb_queue_is_handover(queue) && (d->way == NULL || d->way->from == RB_FROM_ROUTE))) {
        rb_delivery_pass_on(d, match, queue);
    } else if (d->way == NULL || d->way->from != RB_FROM_GATEWAY) {
        rb_delivery_drop_for(d, queue);
    }
}

/* Gives up each group that the way names, and that neither the cluster nor a leaf node has served. */
__attribute__((noinline)) static void give_up_open(struct rb_delivery *d,
                                                   const struct rb_match *match)
{
    struct rb_way *const way = d->way;
    uint8_t open[RB_MAIL_QUEUES_MAX]; /* passing a message on matches again */
    uint32_t count = way->queue_count < RB_MAIL_QUEUES_MAX ? way->queue_count : RB_MAIL_QUEUES_MAX;
    for (uint32_t i = 0; i < count; i++) {
        open[i] = rb_way_is_open(way, way->queues[i]);
    }
    way->by_leafs = NULL;
    for (uint32_t i = 0; i < count; i++) {
        if (open[i]) {
            give_up(d, match, way->queues[i]);
        }
    }
}

/* Invariant 7. Peers come between the two, since they have leaf nodes as well. */
static bool leave_cluster(struct rb_delivery *d, uint64_t peers, struct routed *routed,
                          struct rb_served *by_leafs)
{
    bool sent = rb_delivery_to_leafs(d, by_leafs, routed);
    peers |= d->leaf_peers | routed->dests.peers;
    sent |= peers != 0 && rb_delivery_send_to_peers(d, peers, routed);
    return rb_delivery_to_gateways(d) || sent;
}

INLINE bool deliver_groups_with(struct rb_delivery *d, const struct rb_match *match,
                                struct routed *routed, struct rb_way *way, bool traced)
{
    const struct rb_msg *msg = d->msg;
    bool delivered = false, leader_moves = false;
    uint64_t plain = match->remote.shards;
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (is_local(group->queue)) {
            if (way == NULL || way->from != RB_FROM_GATEWAY ||
                rb_queue_kind(group->queue) != RB_QUEUE_LOCAL) {
                note_local(d, group);
            }
            continue;
        }
        if (rb_queue_is_handover(group->queue) || rb_queue_is_near_lead(group->queue)) {
            leader_moves = true;
            continue;
        }
        if (rb_queue_kind(group->queue) == RB_QUEUE_IMPORT) {
            if (msg->import_count == 0) { /* invariant 4 */
                delivered |= deliver_imports(d, group, traced) || group->remote_count > 0;
                plain |= shards_of(group);
            }
            continue;
        }
        bool served = false;
        uint32_t dest =
            is_for_group(way, group->queue) ? deliver_group(d, group, &served, traced) : DEST_NONE;
        if (dest != DEST_NONE) {
            route_group(d->account, msg, routed, dest, group->queue, traced);
        }
        if (way != NULL && served) {
            note_served(way->in_cluster, group);
        }
        delivered |= served;
    }
    if (leader_moves) {
        rb_delivery_choose_leader(d, match, routed);
        delivered |= routed->dests.shards != 0;
    }
    send_to_shards(d->core, d->account->id, d->msg, plain, routed, traced);
    if (way != NULL) {
        struct rb_served by_leafs;
        delivered |= leave_cluster(d, match->remote.peers, routed, &by_leafs);
        if (way->from == RB_FROM_GATEWAY) {
            give_up_open(d, match);
        }
        way->by_leafs = NULL;
        return delivered;
    }
    uint64_t peers = match->remote.peers | routed->dests.peers;
    return (peers != 0 && rb_delivery_send_to_peers(d, peers, routed)) || delivered;
}

__attribute__((noinline, cold)) static bool
deliver_many_groups(struct rb_delivery *d, const struct rb_match *match, bool traced)
{
    ROUTED(routed, RB_MAIL_QUEUES_MAX);
    return deliver_groups_with(d, match, &routed, d->way, traced);
}

/* True if the message may name more groups than QUEUES_FEW to other shards and servers. */
static bool has_many_groups(const struct rb_delivery *d, const struct rb_match *match)
{
    const struct rb_match *leafs =
        d->peers == 0 ? NULL : rb_leaf_interest_match(d->account, d->msg->subject);
    return match->group_count + (leafs == NULL ? 0 : leafs->group_count) > QUEUES_FEW;
}

INLINE bool deliver_groups(struct rb_delivery *d, const struct rb_match *match, struct rb_way *way,
                           bool traced)
{
    if (way == NULL ? match->group_count > QUEUES_FEW : has_many_groups(d, match)) {
        return deliver_many_groups(d, match, traced);
    }
    ROUTED(routed, QUEUES_FEW);
    return deliver_groups_with(d, match, &routed, way, traced);
}

/* Makes one block of a large payload for other shards and for this one; a copy, unless the input can
 * be kept. The caller releases the block; NULL: there is none, and `msg` is sent unchanged. */
__attribute__((noinline)) static struct rb_buf *
share_widely(struct rb_core *core, const struct rb_msg *msg, struct rb_msg *ret_msg)
{
    struct rb_buf *buf = rb_delivery_keep_input(core, msg->payload);
    buf = buf != NULL ? buf : rb_buf_common(&core->bufs, msg->payload);
    if (buf != NULL) {
        *ret_msg = *msg;
        ret_msg->buf = buf;
        ret_msg->payload.ptr = buf->data;
    }
    return buf;
}

static inline struct rb_match_hint *hint_of(const struct rb_account *account,
                                            const struct rb_msg *msg)
{
    return msg->from != NULL && msg->from->account == account ? &msg->from->hint : NULL;
}

INLINE bool publish_in(struct rb_account *account, const struct rb_msg *msg, struct rb_way *way,
                       bool traced)
{
    struct rb_core *core = account->core;
    const struct rb_match *match =
        rb_account_match(account, msg->subject, way == NULL ? hint_of(account, msg) : way->hint);
    if (way == NULL && match->plain_count == 0 && match->group_count == 0 &&
        !rb_dests_any(match->remote)) {
        return false;
    }
    struct rb_delivery d;
    struct rb_msg wide;
    struct rb_buf *common = NULL;
    if (msg->payload.len >= RB_REFERENCE_BYTES && match->remote.shards != 0) {
        common = share_widely(core, msg, &wide);
        msg = common == NULL ? msg : &wide;
    }
    begin_delivery(&d, account, msg, match);
    if (way != NULL) {
        d.way = way;
        begin_served(way->in_cluster, match);
    }
    bool delivered = match->remote.shards != 0;
    for (uint32_t i = 0; i < match->plain_count; i++) {
        delivered |= give(&d, sub_of(match->plain[i]), traced);
    }
    if (match->group_count == 0 && way == NULL) {
        for (uint64_t rest = match->remote.shards; rest != 0; rest &= rest - 1) {
            (void)mail_to(core, (uint32_t)__builtin_ctzll(rest), account->id, msg, NULL, 0, traced);
        }
        if (match->remote.peers != 0) {
            delivered |= rb_delivery_send_to_peers(&d, match->remote.peers, NULL);
        }
    } else {
        delivered |= deliver_groups(&d, match, way, traced);
    }
    delivered |= end_delivery(&d);
    if (common != NULL) {
        rb_buf_release(common);
    }
    return delivered;
}

__attribute__((noinline)) static bool publish_on_way(struct rb_account *account,
                                                     const struct rb_msg *msg)
{
    struct rb_way way = { .from = RB_FROM_HERE, .all_groups = true, .hint = hint_of(account, msg) };
    return rb_deliver_on_way(account, msg, &way);
}

bool rb_deliver_publish(struct rb_account *account, const struct rb_msg *msg)
{
    return account->core->beyond_cluster ? publish_on_way(account, msg)
                                         : publish_in(account, msg, NULL, false);
}

bool rb_deliver_traced(struct rb_account *account, const struct rb_msg *msg)
{
    return account->core->beyond_cluster ? publish_on_way(account, msg)
                                         : publish_in(account, msg, NULL, true);
}

/* Delivers to the group for which another shard chose this one. Without a member here the message
 * goes on to a shard that has one, and then to another server. */
INLINE void deliver_chosen(struct rb_delivery *d, const struct rb_match *match,
                           struct rb_slice queue, bool traced)
{
    struct rb_core *core = d->core;
    const struct rb_match_group *group = find_group(match, queue);
    if (group != NULL && group->sub_count > 0 &&
        deliver_member(d, group, rb_env_below(core->env, group->sub_count), traced)) {
        return;
    }
    uint32_t next = group == NULL ? DEST_NONE : next_shard(group, core->options.shard_index);
    /* It may meet a twin before the cut, and the original after it. */
    const uint32_t rounds = clients_move(core) ? 3 : 1;
    if (next == DEST_NONE || d->msg->hop_count > rounds * core->options.shard_count) {
        rb_delivery_pass_on(d, match, queue);
        return;
    }
    struct rb_msg onward = *d->msg;
    onward.hop_count++;
    onward.flags |= RB_MSG_QUEUES_ONLY;
    (void)mail_to(core, next, d->account->id, &onward, &queue, 1, traced);
}

/* Notes a request whose latency another server measures: that server is told the responder's
 * time. */
static inline void note_measured(struct rb_account *account, const struct rb_msg *msg)
{
    if (msg->reply.len > 0 && msg->reply.ptr[0] == '_' && rb_service_measured(msg->reply)) {
        rb_far_request_note(account, msg->reply);
    }
}

/* `way` may be NULL. */
INLINE void mail_in(struct rb_account *account, const struct rb_msg *msg,
                    const struct rb_slice *queues, uint32_t queue_count, struct rb_way *way,
                    bool traced)
{
    const struct rb_match *match =
        rb_account_match(account, msg->subject, &account->core->deliver_room->mail_hint);
    struct rb_delivery d;
    begin_delivery(&d, account, msg, match);
    d.way = way;
    if (rb_msg_is_remote(msg)) {
        note_measured(account, msg);
    }
    d.core->cut.in_mail = true;
    if ((msg->flags & RB_MSG_QUEUES_ONLY) == 0) {
        for (uint32_t i = 0; i < match->plain_count; i++) {
            (void)give(&d, sub_of(match->plain[i]), traced);
        }
        const struct rb_match_group *imports = find_group(match, rb_queue_name(RB_QUEUE_IMPORT));
        if (imports != NULL) {
            (void)deliver_imports(&d, imports, traced);
        }
    }
    for (uint32_t i = 0; i < queue_count; i++) {
        if (way == NULL || !rb_queue_is_flag(queues[i])) {
            deliver_chosen(&d, match, queues[i], traced);
        }
    }
    (void)end_delivery(&d);
    d.core->cut.in_mail = false;
}

void rb_deliver_mail(struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count)
{
    mail_in(account, msg, queues, queue_count, NULL, false);
}

void rb_deliver_traced_mail(struct rb_account *account, const struct rb_msg *msg,
                            const struct rb_slice *queues, uint32_t queue_count)
{
    mail_in(account, msg, queues, queue_count, NULL, true);
}

void rb_delivery_take_passed(struct rb_account *account, const struct rb_msg *msg,
                             struct rb_way *way)
{
    mail_in(account, msg, way->queues, way->queue_count, way, msg->trace != NULL);
}

/* Delivers to a group for which another server chose this node: to one member on any of its
 * shards. False: none takes the message. */
INLINE bool choose_here(struct rb_delivery *d, const struct rb_match_group *group,
                        struct routed *routed, bool traced)
{
    uint32_t weight = group->sub_count;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        weight += group->remotes[i].dest < RB_DEST_PEERS ? group->remotes[i].weight : 0;
    }
    if (weight == 0) {
        return false;
    }
    uint32_t pick = rb_env_below(d->core->env, weight);
    if (pick < group->sub_count && deliver_member(d, group, pick, traced)) {
        return true;
    }
    pick = pick < group->sub_count ? 0 : pick - group->sub_count;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        const struct rb_peer_weight *remote = &group->remotes[i];
        if (remote->dest >= RB_DEST_PEERS) {
            continue;
        }
        if (pick < remote->weight) {
            const uint32_t dest =
                clients_move(d->core) ? steer(d, group, remote->dest, traced) : remote->dest;
            if (dest != DEST_NONE) {
                route_group(d->account, d->msg, routed, dest, group->queue, traced);
            }
            return true;
        }
        pick -= remote->weight;
    }
    return false;
}

/* Invariants 6 and 7, after the server's own groups. */
static void serve_on_way(struct rb_delivery *d, const struct rb_match *match, struct routed *routed,
                         bool traced)
{
    struct rb_way *way = d->way;
    struct rb_served by_leafs;
    begin_served(way->in_cluster, match);
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (way->from == RB_FROM_HUB && rb_queue_kind(group->queue) == RB_QUEUE_LOCAL) {
            rb_delivery_note_from_hub(d, group);
        } else if (!rb_queue_is_internal(group->queue) && !rb_queue_is_flag(group->queue) &&
                   is_for_group(way, group->queue) && choose_here(d, group, routed, traced)) {
            note_served(way->in_cluster, group);
        }
    }
    d->peers = 0;
    (void)leave_cluster(d, 0, routed, &by_leafs);
    give_up_open(d, match);
}

INLINE bool take_routed(struct rb_account *account, const struct rb_msg *msg,
                        const struct rb_slice *queues, uint32_t queue_count,
                        struct rb_match_hint *hint, struct rb_way *way, bool traced)
{
    const struct rb_match *match = rb_account_match(account, msg->subject, hint);
    struct rb_delivery d;
    struct rb_msg wide;
    struct rb_buf *common = NULL;
    if (msg->payload.len >= RB_REFERENCE_BYTES && match->remote.shards != 0) {
        common = share_widely(account->core, msg, &wide);
        msg = common == NULL ? msg : &wide;
    }
    begin_delivery(&d, account, msg, match);
    note_measured(account, msg);
    for (uint32_t i = 0; i < match->plain_count; i++) {
        (void)give(&d, sub_of(match->plain[i]), traced);
    }
    ROUTED(routed, QUEUES_FEW);
    uint64_t plain = match->remote.shards;
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (rb_queue_kind(group->queue) == RB_QUEUE_SERVER) {
            note_local(&d, group);
        } else if (rb_queue_kind(group->queue) == RB_QUEUE_IMPORT) {
            (void)deliver_imports(&d, group, traced);
            plain |= shards_of(group);
        }
    }
    if (way != NULL) {
        d.way = way;
        serve_on_way(&d, match, &routed, traced);
    }
    for (uint32_t i = 0; way == NULL && i < queue_count; i++) {
        const struct rb_match_group *group = find_group(match, queues[i]);
        if (group == NULL || rb_queue_is_flag(queues[i]) ||
            !choose_here(&d, group, &routed, traced)) {
            give_up(&d, match, queues[i]);
        }
    }
    send_to_shards(account->core, account->id, msg, plain, &routed, traced);
    bool taken = end_delivery(&d);
    if (common != NULL) {
        rb_buf_release(common);
    }
    return taken;
}

bool rb_deliver_routed(struct rb_account *account, const struct rb_msg *msg,
                       const struct rb_slice *queues, uint32_t queue_count,
                       struct rb_match_hint *hint)
{
    return msg->trace == NULL ? take_routed(account, msg, queues, queue_count, hint, NULL, false)
                              : take_routed(account, msg, queues, queue_count, hint, NULL, true);
}

bool rb_delivery_match_on_way(struct rb_account *account, const struct rb_msg *msg,
                              struct rb_way *way)
{
    struct rb_served in_cluster;
    bool traced = msg->trace != NULL;
    way->in_cluster = &in_cluster;
    if (way->from == RB_FROM_GATEWAY) {
        note_measured(account, msg);
    }
    bool delivered =
        way->from == RB_FROM_ROUTE || way->from == RB_FROM_HUB
            ? take_routed(account, msg, way->queues, way->queue_count, way->hint, way, traced)
            : publish_in(account, msg, way, traced);
    way->in_cluster = NULL;
    return delivered;
}
