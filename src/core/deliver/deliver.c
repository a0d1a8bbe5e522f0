/* deliver.c - fan-out of one message.
 *
 * 1. Match results stay valid for a whole delivery: any change of the sublist (a maximum reached, a
 *    connection that must end) is noted and carried out afterwards.
 * 2. The publishing shard chooses once per queue group, by weight: a local member counts 1, another
 *    shard as many as it announced. If a chosen shard has no member that takes the message, it
 *    passes the message on, once around.
 * 3. The protocol line is made once per message; only the sid differs between receivers.
 * 4. Receivers with the same sid (clients of one program) get the same bytes. In a fan-out these
 *    are made once, in a block kept per kind of sid (core->runs), and every receiver refers to
 *    them; messages that follow one another continue the same segment. A receiver with other output
 *    in between gets a copy.
 * 5. Functions of the server (specials, service imports among them) publish themselves, which would
 *    break invariant 1: they are noted and run after the receivers have the message. A stream's
 *    capture that stands in another account as a shadow is one of them.
 * 6. Stream imports do not take messages that came by a service import, as in nats-server: a
 *    request would reach the importer twice.
 * 7. A function of the server may end others that still have to take the same message (a stream
 *    that captures the request for its own deletion): rb_account_unlisten removes them from every
 *    list of functions still to run.
 * 8. A message from another server reaches only this node's clients: plain subscribers on all
 *    shards, and one member of each queue group that it names. If this node has no member any more,
 *    another server takes the message for that group.
 */
#include "core/deliver/deliver_inside.h"

#include "core/account/account.h"
#include "core/conn/conn.h"
#include "core/deliver/latency_remote.h"
#include "core/account/perms.h"
#include "core/deliver/service.h"
#include "core/deliver/trace.h"
#include "proto/route.h"
#include "ringbus/check.h"

/* Ends the delivery: removes subscriptions that reached their maximum, and runs the server's own
 * functions. */
static bool end_delivery(struct delivery *d)
{
    struct rb_core *core = d->core;
    rb_delivery_end_message(d);
    while (core->subs_done != NULL) {
        struct rb_sub *sub = core->subs_done;
        core->subs_done = sub->next_done;
        rb_conn_unsubscribe(sub->conn, sub);
    }
    return d->special_count > 0 && rb_delivery_run_specials(d);
}

static bool deliver_shadow(struct delivery *d, struct rb_shadow *shadow);

/* Handles server functions, imports, filtered and finished subscriptions. True: done. */
__attribute__((noinline)) static bool deliver_odd(struct delivery *d, struct rb_sub *sub,
                                                  bool *ret_delivered)
{
    *ret_delivered = false;
    if ((sub->flags & RB_SUB_SPECIAL) != 0) {
        *ret_delivered = rb_sublist_queue(&sub->ref).len > 0; /* chosen in its group */
        rb_delivery_note_special(d, sub);
        return true;
    }
    if ((sub->flags & RB_SUB_SHADOW) != 0) {
        *ret_delivered = deliver_shadow(d, RB_CONTAINER(sub, struct rb_shadow, sub));
        return true;
    }
    return (sub->flags & RB_SUB_DONE) != 0 ||
           ((sub->flags & RB_SUB_FILTER) != 0 &&
            !rb_perms_deliver(sub->conn->perms, d->msg->subject, rb_sublist_queue(&sub->ref)));
}

static inline bool is_echo(const struct rb_conn *conn, const struct rb_msg *msg)
{
    return msg->origin.no_echo && conn->cid == msg->origin.cid;
}

/* True when the subscription took the message. */
static bool deliver_to(struct delivery *d, struct rb_sub *sub)
{
    struct rb_conn *conn = sub->conn;
    const struct rb_msg *msg = d->msg;
    bool delivered;
    if ((sub->flags & (RB_SUB_SPECIAL | RB_SUB_SHADOW | RB_SUB_FILTER | RB_SUB_DONE)) != 0 &&
        deliver_odd(d, sub, &delivered)) {
        return delivered;
    }
    if (!rb_conn_open(conn) || is_echo(conn, msg)) {
        return false;
    }
    return rb_delivery_write_to(d, sub);
}

/* Delivers to an importer's subscription, with the importer's subject. */
static bool deliver_shadow(struct delivery *d, struct rb_shadow *shadow)
{
    uint8_t subject[SUBJECT_MAX];
    if (d->msg->import_count > 0) {
        return false; /* invariant 6 */
    }
    if ((shadow->of->flags & RB_SUB_SPECIAL) != 0) {
        rb_delivery_note_special(d, &shadow->sub);
        return false;
    }
    size_t len = rb_shadow_subject(shadow, d->msg->subject, subject, sizeof(subject));
    if (len == 0) {
        return false;
    }
    struct rb_msg msg = *d->msg;
    msg.subject = rb_slice_of(subject, len);
    struct delivery inner; /* most fields stay unset */
    begin_delivery(&inner, d->account, &msg, NULL);
    bool delivered = deliver_to(&inner, shadow->of);
    rb_delivery_end_message(&inner);
    return delivered;
}

/* Traced messages use the functions below with `traced` set, a constant: others pay nothing. */
#define INLINE static inline __attribute__((always_inline))

/* Delivers to one subscription and adds the result to the trace; `named` is the subscription that
 * matched, perhaps a shadow. */
static bool trace_receiver(struct delivery *d, struct rb_sub *sub, const struct rb_sub *named)
{
    struct rb_conn *conn = sub->conn;
    struct rb_trace *trace = d->msg->trace;
    struct rb_slice queue = rb_sublist_queue(&sub->ref);
    const char *error = NULL;
    bool delivered = false;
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

static bool trace_shadow(struct delivery *d, struct rb_shadow *shadow)
{
    struct rb_trace *trace = d->msg->trace;
    uint8_t subject[SUBJECT_MAX];
    size_t len = d->msg->import_count > 0
                     ? 0 /* invariant 6 */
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
    if ((shadow->of->flags & RB_SUB_SPECIAL) != 0) {
        rb_delivery_note_special(d, &shadow->sub);
        return false;
    }
    struct delivery inner;
    begin_delivery(&inner, d->account, &msg, NULL);
    bool delivered = shadow->import->allow_trace ? trace_receiver(&inner, shadow->of, &shadow->sub)
                                                 : deliver_to(&inner, shadow->of);
    rb_delivery_end_message(&inner);
    return delivered;
}

static bool trace_to(struct delivery *d, struct rb_sub *sub)
{
    if ((sub->flags & RB_SUB_SPECIAL) != 0) {
        rb_delivery_note_special(d, sub);
        return rb_sublist_queue(&sub->ref).len > 0;
    }
    return (sub->flags & RB_SUB_SHADOW) != 0
               ? trace_shadow(d, RB_CONTAINER(sub, struct rb_shadow, sub))
               : trace_receiver(d, sub, sub);
}

INLINE bool give(struct delivery *d, struct rb_sub *sub, bool traced)
{
    return traced ? trace_to(d, sub) : deliver_to(d, sub);
}

/* Sends to another shard. False: not sent. */
INLINE bool mail_to(struct rb_core *core, uint32_t shard, uint32_t account,
                    const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count,
                    bool traced)
{
    if (traced) {
        return rb_trace_send(core, shard, account, msg, queues, queue_count);
    }
    core->peers.msg(core->peers.ctx, shard, account, msg, queues, queue_count);
    return true;
}

enum { DEST_NONE = UINT32_MAX };

/* Tries the members one after the other from `start` until one takes the message. */
INLINE bool deliver_member(struct delivery *d, const struct rb_match_group *group, uint32_t start,
                           bool traced)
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

static uint64_t shards_of(const struct rb_match_group *group)
{
    uint64_t shards = 0;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        shards |= rb_dests_one(group->remotes[i].dest).shards;
    }
    return shards;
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

/* Chooses one member of the group. Returns the destination that must deliver; DEST_NONE: a local
 * member has the message, or there is no member left. */
INLINE uint32_t deliver_group(struct delivery *d, const struct rb_match_group *group,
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
    return dest;
}

/* The queue groups in which other destinations must choose a member. */
struct routed {
    struct rb_dests dests; /* with a queue group to decide */
    uint32_t count, cap;
    uint8_t *dest;
    struct rb_slice *queue;
    struct rb_slice *of_one; /* filled by queues_for() */
};

/* Declares `name` with room for `room` groups on the stack. */
#define ROUTED(name, room)                                                                         \
    uint8_t name##_dest[room];                                                                     \
    struct rb_slice name##_queue[room], name##_of_one[room];                                       \
    struct routed name = {                                                                         \
        .cap = (room), .dest = name##_dest, .queue = name##_queue, .of_one = name##_of_one         \
    }
#define QUEUES_FEW 256

/* Puts the groups of `dest` into routed->of_one; returns their number. */
static uint32_t queues_for(const struct routed *routed, uint32_t dest)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < routed->count; i++) {
        if (routed->dest[i] == dest) {
            routed->of_one[count++] = routed->queue[i];
        }
    }
    return count;
}

__attribute__((noinline, cold)) static void drop_groups(struct rb_core *core,
                                                        struct rb_slice subject, uint32_t count)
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
static uint32_t fit_line(const struct delivery *d, const struct rb_slice *queues, uint32_t count)
{
    const struct rb_msg *msg = d->msg;
    uint64_t max = (uint64_t)d->core->options.max_control_line * RB_ROUTE_LINE_FACTOR;
    uint64_t bytes = RB_ROUTE_LINE_EXTRA + d->account->name.len + msg->subject.len +
                     msg->reply.len + msg->shown.len;
    for (uint32_t i = 0; i < count; i++) {
        bytes += queues[i].len + 1;
        if (bytes > max) {
            drop_groups(d->core, msg->subject, count - i);
            return i;
        }
    }
    return count;
}

/* Sends to other servers. All without a queue group to choose for get the same record; servers that
 * have left get nothing. */
__attribute__((noinline)) static bool send_to_peers(struct delivery *d, uint64_t peers,
                                                    const struct routed *routed)
{
    struct rb_account *account = d->account;
    const struct rb_core_cluster *cluster = &d->core->cluster;
    const struct rb_msg *msg = d->msg;
    struct rb_msg shared;
    bool sent = false;
    peers &= cluster->live;
    if (msg->payload.len >= REFERENCE_BYTES && peers != 0 && rb_delivery_share_payload(d)) {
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

INLINE void send_to_shards(struct rb_core *core, uint32_t account, const struct rb_msg *msg,
                           uint64_t plain, const struct routed *routed, bool traced)
{
    for (uint64_t rest = plain | routed->dests.shards; rest != 0; rest &= rest - 1) {
        uint32_t shard = (uint32_t)__builtin_ctzll(rest);
        (void)mail_to(core, shard, account, msg, routed->of_one, queues_for(routed, shard), traced);
    }
}

/* Adds a group to the message for `dest`. That message also reaches plain subscribers, so groups
 * beyond its room are sent in messages of their own, for the queue group only. Routes have no such
 * message. */
INLINE void route_group(struct rb_account *account, const struct rb_msg *msg, struct routed *routed,
                        uint32_t dest, struct rb_slice queue, bool traced)
{
    if (routed->count < routed->cap) {
        routed->dest[routed->count] = (uint8_t)dest;
        routed->queue[routed->count++] = queue;
        routed->dests = rb_dests_both(routed->dests, rb_dests_one(dest));
    } else if (dest < RB_DEST_PEERS) {
        struct rb_msg extra = *msg;
        extra.flags |= RB_MSG_QUEUES_ONLY;
        (void)mail_to(account->core, dest, account->id, &extra, &queue, 1, traced);
    } else {
        drop_groups(account->core, msg->subject, 1);
    }
}

/* True for the queue names of server functions, which the publishing shard calls. */
static bool is_local(struct rb_slice queue)
{
    return rb_slice_equal(queue, RB_LOCAL_QUEUE) || rb_slice_equal(queue, RB_SERVER_QUEUE);
}

/* Notes every member of the group of local specials. */
static void note_local(struct delivery *d, const struct rb_match_group *group)
{
    for (uint32_t i = 0; i < group->sub_count; i++) {
        rb_delivery_note_special(d, sub_of(group->subs[i]));
    }
}

/* Delivers to every member of the group of plain shadows. */
__attribute__((noinline)) static bool
deliver_imports(struct delivery *d, const struct rb_match_group *group, bool traced)
{
    bool delivered = false;
    for (uint32_t i = 0; i < group->sub_count; i++) {
        delivered |= give(d, sub_of(group->subs[i]), traced);
    }
    return delivered;
}

static const struct rb_match_group *find_group(const struct rb_match *match, struct rb_slice queue)
{
    for (uint32_t i = 0; i < match->group_count; i++) {
        if (rb_slice_equal(match->groups[i].queue, queue)) {
            return &match->groups[i];
        }
    }
    return NULL;
}

static bool is_named(const struct rb_slice *queues, uint32_t queue_count, struct rb_slice queue)
{
    for (uint32_t i = 0; i < queue_count; i++) {
        if (rb_slice_equal(queues[i], queue)) {
            return true;
        }
    }
    return false;
}

static bool say_no_responders(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const struct rb_slice status = RB_S("NATS/1.0 503\r\n\r\n");
    return rb_account_publish(account, msg->reply, RB_S(""), (uint32_t)status.len, status);
}

static struct rb_special no_responders = { .take = say_no_responders };

/* Makes the message name a queue group on its way to each of `dests`. */
static void name_to_all(struct delivery *d, struct routed *routed, struct rb_dests dests,
                        struct rb_slice queue)
{
    for (uint64_t rest = dests.shards; rest != 0; rest &= rest - 1) {
        route_group(d->account, d->msg, routed, (uint32_t)__builtin_ctzll(rest), queue, false);
    }
    for (uint64_t rest = dests.peers; rest != 0; rest &= rest - 1) {
        route_group(d->account, d->msg, routed, RB_DEST_PEERS + (uint32_t)__builtin_ctzll(rest),
                    queue, false);
    }
}

/* Keeps a request that was refused from the streams of this shard. */
static void keep_from_streams(struct delivery *d)
{
    for (uint32_t i = 0; i < d->special_count; i++) {
        const struct rb_sub *sub = d->specials[i];
        if ((sub->flags & RB_SUB_SHADOW) == 0 &&
            RB_CONTAINER(sub, const struct rb_special, sub)->imports) {
            d->specials[i] = NULL;
        }
    }
}

/* Returns the name by which the sender says that the request gets its answer elsewhere; empty: it
 * does not say so. Call it when the plain subscriptions are noted. */
static struct rb_slice obey_handover(struct delivery *d, const struct rb_slice *queues,
                                     uint32_t queue_count)
{
    for (uint32_t i = 0; i < queue_count; i++) {
        if (rb_queue_is_handover(queues[i])) {
            if (rb_slice_equal(queues[i], RB_REFUSING_QUEUE)) {
                keep_from_streams(d);
            }
            return queues[i];
        }
    }
    return RB_S("");
}

static bool is_refusing(const struct rb_core *core, const struct rb_match *match)
{
    const struct rb_match_group *group = find_group(match, RB_REFUSING_QUEUE);
    bool found = group != NULL && group->sub_count > 0;
    for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
        found |= core->now_ns < core->refuses_until_ns[group->remotes[i].dest];
    }
    return found;
}

/* Sees to the answer of a request that has receivers (`dests` among them) while the lead of its
 * stream moves. */
__attribute__((noinline)) static void answer_for_leader(struct delivery *d,
                                                        const struct rb_match *match,
                                                        struct routed *routed,
                                                        struct rb_dests dests)
{
    const struct rb_match_group *leading = find_group(match, RB_LEADING_QUEUE);
    const struct rb_match_group *late = find_group(match, RB_LATE_QUEUE);
    if (leading != NULL) {
        for (uint32_t i = 0; i < leading->remote_count; i++) {
            dests.shards &= ~rb_dests_one(leading->remotes[i].dest).shards;
            dests.peers &= ~rb_dests_one(leading->remotes[i].dest).peers;
        }
        name_to_all(d, routed, dests, RB_LEADING_QUEUE);
    } else if (is_refusing(d->core, match)) {
        keep_from_streams(d);
        name_to_all(d, routed, dests, RB_REFUSING_QUEUE);
        rb_delivery_note_special(d, &no_responders.sub);
    } else if (late != NULL && late->sub_count > 0) {
        note_local(d, late);
    } else if (late != NULL) {
        route_group(d->account, d->msg, routed, late->remotes[0].dest, RB_LATE_QUEUE, false);
    }
}

INLINE bool deliver_groups_with(struct delivery *d, const struct rb_match *match,
                                struct routed *routed, bool traced)
{
    const struct rb_msg *msg = d->msg;
    bool delivered = false, leader_moves = false;
    uint64_t plain = match->remote.shards;
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (is_local(group->queue)) {
            note_local(d, group);
            continue;
        }
        if (rb_queue_is_about_leader(group->queue)) {
            leader_moves = true;
            continue;
        }
        if (rb_slice_equal(group->queue, RB_IMPORT_QUEUE)) {
            if (msg->import_count == 0) { /* invariant 6 */
                delivered |= deliver_imports(d, group, traced) || group->remote_count > 0;
                plain |= shards_of(group);
            }
            continue;
        }
        uint32_t dest = deliver_group(d, group, &delivered, traced);
        if (dest != DEST_NONE) {
            route_group(d->account, msg, routed, dest, group->queue, traced);
        }
    }
    if (leader_moves && msg->reply.len > 0 &&
        (delivered || match->plain_count > 0 || rb_dests_any(match->remote))) {
        struct rb_dests others = { .shards = plain, .peers = match->remote.peers };
        answer_for_leader(d, match, routed, rb_dests_both(others, routed->dests));
    }
    send_to_shards(d->core, d->account->id, msg, plain, routed, traced);
    uint64_t peers = match->remote.peers | routed->dests.peers;
    return (peers != 0 && send_to_peers(d, peers, routed)) || delivered;
}

__attribute__((noinline, cold)) static bool
deliver_many_groups(struct delivery *d, const struct rb_match *match, bool traced)
{
    ROUTED(routed, RB_MAIL_QUEUES_MAX);
    return deliver_groups_with(d, match, &routed, traced);
}

INLINE bool deliver_groups(struct delivery *d, const struct rb_match *match, bool traced)
{
    if (match->group_count > QUEUES_FEW) {
        return deliver_many_groups(d, match, traced);
    }
    ROUTED(routed, QUEUES_FEW);
    return deliver_groups_with(d, match, &routed, traced);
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

INLINE bool publish_in(struct rb_account *account, const struct rb_msg *msg, bool traced)
{
    struct rb_core *core = account->core;
    if (account->sublist == NULL) {
        return false;
    }
    const struct rb_match *match =
        msg->from != NULL && msg->from->account == account
            ? rb_sublist_match_hinted(account->sublist, msg->subject, &msg->from->hint)
            : rb_sublist_match(account->sublist, msg->subject);
    if (match->plain_count == 0 && match->group_count == 0 && !rb_dests_any(match->remote)) {
        return false;
    }
    struct delivery d;
    struct rb_msg wide;
    struct rb_buf *common = NULL;
    if (msg->payload.len >= REFERENCE_BYTES && match->remote.shards != 0) {
        common = share_widely(core, msg, &wide);
        msg = common == NULL ? msg : &wide;
    }
    begin_delivery(&d, account, msg, match);
    bool delivered = match->remote.shards != 0;
    for (uint32_t i = 0; i < match->plain_count; i++) {
        delivered |= give(&d, sub_of(match->plain[i]), traced);
    }
    if (match->group_count == 0) {
        for (uint64_t rest = match->remote.shards; rest != 0; rest &= rest - 1) {
            (void)mail_to(core, (uint32_t)__builtin_ctzll(rest), account->id, msg, NULL, 0, traced);
        }
        if (match->remote.peers != 0) {
            delivered |= send_to_peers(&d, match->remote.peers, NULL);
        }
    } else {
        delivered |= deliver_groups(&d, match, traced);
    }
    delivered |= end_delivery(&d);
    if (common != NULL) {
        rb_buf_release(common);
    }
    return delivered;
}

bool rb_deliver_publish(struct rb_account *account, const struct rb_msg *msg)
{
    return publish_in(account, msg, false);
}

bool rb_deliver_traced(struct rb_account *account, const struct rb_msg *msg)
{
    return publish_in(account, msg, true);
}

/* Gives up on a queue group whose members have left. A request for a replica gets an answer. */
__attribute__((noinline, cold)) static void drop_for(struct delivery *d, struct rb_slice queue)
{
    if (rb_slice_equal(queue, RB_REPLICA_QUEUE) && d->msg->reply.len > 0) {
        rb_delivery_note_special(d, &no_responders.sub);
    } else if (!rb_queue_is_about_leader(queue)) {
        rb_counter_add(&d->core->stats.queue_dropped, 1);
    }
}

/* Passes a message on to another server with members of the group, when this node was chosen and
 * its members have left. Servers with plain subscribers are left out: these would get the message
 * twice. It does not come here again, since the route has told of the members' end before. */
__attribute__((noinline, cold)) static void
pass_on(struct delivery *d, const struct rb_match *match, const struct rb_match_group *group)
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
    if (dest == DEST_NONE || !send_to_peers(d, routed.dests.peers, &routed)) {
        drop_for(d, group->queue);
    }
}

/* Delivers to the group for which another shard chose this one. Without a member here the message
 * goes on to a shard that has one. */
INLINE void deliver_chosen(struct delivery *d, const struct rb_match *match, struct rb_slice queue,
                           bool traced)
{
    struct rb_core *core = d->core;
    const struct rb_match_group *group = find_group(match, queue);
    if (group != NULL && group->sub_count > 0 &&
        deliver_member(d, group, rb_env_below(core->env, group->sub_count), traced)) {
        return;
    }
    uint32_t next = group == NULL ? DEST_NONE : next_shard(group, core->options.shard_index);
    if (next == DEST_NONE && group != NULL && group->sub_count == 0) {
        pass_on(d, match, group);
        return;
    }
    if (next == DEST_NONE || d->msg->hop_count > core->options.shard_count) {
        drop_for(d, queue);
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

INLINE void mail_in(struct rb_account *account, const struct rb_msg *msg,
                    const struct rb_slice *queues, uint32_t queue_count, bool traced)
{
    static const struct rb_match nobody;
    const struct rb_match *match =
        account->sublist == NULL
            ? &nobody
            : rb_sublist_match_hinted(account->sublist, msg->subject, &account->core->mail_hint);
    struct delivery d;
    begin_delivery(&d, account, msg, match);
    if (rb_msg_is_routed(msg)) {
        note_measured(account, msg);
    }
    if ((msg->flags & RB_MSG_QUEUES_ONLY) == 0) {
        for (uint32_t i = 0; i < match->plain_count; i++) {
            (void)give(&d, sub_of(match->plain[i]), traced);
        }
        const struct rb_match_group *imports = find_group(match, RB_IMPORT_QUEUE);
        if (imports != NULL) {
            (void)deliver_imports(&d, imports, traced);
        }
        const struct rb_match_group *late = find_group(match, RB_LATE_QUEUE);
        if (obey_handover(&d, queues, queue_count).len == 0 && late != NULL &&
            !is_named(queues, queue_count, RB_LATE_QUEUE)) {
            note_local(&d, late);
        }
    }
    for (uint32_t i = 0; i < queue_count; i++) {
        if (!rb_queue_is_handover(queues[i])) {
            deliver_chosen(&d, match, queues[i], traced);
        }
    }
    (void)end_delivery(&d);
}

void rb_deliver_mail(struct rb_account *account, const struct rb_msg *msg,
                     const struct rb_slice *queues, uint32_t queue_count)
{
    mail_in(account, msg, queues, queue_count, false);
}

void rb_deliver_traced_mail(struct rb_account *account, const struct rb_msg *msg,
                            const struct rb_slice *queues, uint32_t queue_count)
{
    mail_in(account, msg, queues, queue_count, true);
}

/* Delivers to a group for which another server chose this node: to one member on any of its
 * shards. */
INLINE void choose_here(struct delivery *d, const struct rb_match *match,
                        const struct rb_match_group *group, struct routed *routed, bool traced)
{
    uint32_t weight = group->sub_count;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        weight += group->remotes[i].dest < RB_DEST_PEERS ? group->remotes[i].weight : 0;
    }
    if (weight == 0) {
        pass_on(d, match, group);
        return;
    }
    uint32_t pick = rb_env_below(d->core->env, weight);
    if (pick < group->sub_count && deliver_member(d, group, pick, traced)) {
        return;
    }
    pick = pick < group->sub_count ? 0 : pick - group->sub_count;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        const struct rb_remote_weight *remote = &group->remotes[i];
        if (remote->dest >= RB_DEST_PEERS) {
            continue;
        }
        if (pick < remote->weight) {
            route_group(d->account, d->msg, routed, remote->dest, group->queue, traced);
            return;
        }
        pick -= remote->weight;
    }
    drop_for(d, group->queue);
}

INLINE bool take_routed(struct rb_account *account, const struct rb_msg *msg,
                        const struct rb_slice *queues, uint32_t queue_count,
                        struct rb_match_hint *hint, bool traced)
{
    if (account->sublist == NULL) {
        return false;
    }
    const struct rb_match *match = rb_sublist_match_hinted(account->sublist, msg->subject, hint);
    struct delivery d;
    struct rb_msg wide;
    struct rb_buf *common = NULL;
    if (msg->payload.len >= REFERENCE_BYTES && match->remote.shards != 0) {
        common = share_widely(account->core, msg, &wide);
        msg = common == NULL ? msg : &wide;
    }
    begin_delivery(&d, account, msg, match);
    note_measured(account, msg);
    for (uint32_t i = 0; i < match->plain_count; i++) {
        (void)give(&d, sub_of(match->plain[i]), traced);
    }
    struct rb_slice handover = obey_handover(&d, queues, queue_count);
    ROUTED(routed, QUEUES_FEW);
    uint64_t plain = match->remote.shards;
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *group = &match->groups[i];
        if (rb_slice_equal(group->queue, RB_SERVER_QUEUE)) {
            note_local(&d, group);
        } else if (rb_slice_equal(group->queue, RB_IMPORT_QUEUE)) {
            (void)deliver_imports(&d, group, traced);
            plain |= shards_of(group);
        } else if (rb_slice_equal(group->queue, RB_LATE_QUEUE) && handover.len == 0) {
            choose_here(&d, match, group, &routed, traced);
        }
    }
    for (uint32_t i = 0; i < queue_count; i++) {
        const struct rb_match_group *group = find_group(match, queues[i]);
        if (group != NULL && !rb_queue_is_handover(queues[i])) {
            choose_here(&d, match, group, &routed, traced);
        } else {
            drop_for(&d, queues[i]);
        }
    }
    if (handover.len > 0) {
        name_to_all(&d, &routed, (struct rb_dests){ .shards = plain | routed.dests.shards },
                    handover);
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
    return msg->trace == NULL ? take_routed(account, msg, queues, queue_count, hint, false)
                              : take_routed(account, msg, queues, queue_count, hint, true);
}

bool rb_account_publish(struct rb_account *account, struct rb_slice subject, struct rb_slice reply,
                        uint32_t header_len, struct rb_slice payload)
{
    return rb_account_deliver(account, subject, RB_S(""), reply, header_len, payload);
}

bool rb_account_deliver(struct rb_account *account, struct rb_slice to, struct rb_slice subject,
                        struct rb_slice reply, uint32_t header_len, struct rb_slice payload)
{
    struct rb_msg msg = { .subject = to,
                          .shown = subject,
                          .reply = reply,
                          .payload = payload,
                          .header_len = header_len,
                          .published_ns = account->core->now_ns };
    return rb_deliver_publish(account, &msg);
}
