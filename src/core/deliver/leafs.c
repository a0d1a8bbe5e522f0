/* leafs.c - gives a message to the leaf nodes that want it.
 *
 * 1. A connection gets a message once, with all queue groups that it was chosen for: the other side
 *    gives each copy to its plain subscribers. So queue groups come first, and a connection is
 *    stamped with the delivery that has written to it.
 * 2. The shard on which the message has entered chooses a destination for each queue group. Another
 *    shard that it names chooses again, among its own connections.
 * 3. A large group is not read to its end: a window of entries at a random place stands for all.
 */
#include <stdio.h>

#include "core/account/leaf_interest.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver_inside.h"
#include "core/deliver/publisher.h"
#include "core/deliver/state.h"

#define WINDOW 32 /* entries that may get the message */

/* A member of a queue group that was chosen on this shard. */
struct pick {
    struct rb_sub *sub; /* NULL: written */
    struct rb_slice queue;
};

struct pass {
    struct rb_delivery *d;
    const struct rb_msg *msg; /* as other servers get it */
    struct rb_msg copy;       /* that, where it differs from the delivery's */
    uint64_t stamp;
    uint64_t shards, peers; /* that may be chosen, beside this shard */
    struct routed *to_peers;
    struct routed to_shards;
    struct pick *picks;
    uint32_t pick_count, hop_count;
    bool to_hubs, sent;
    bool has_plain; /* some leaf node has plain interest in the message */
};

static bool is_eligible(const struct pass *pass, const struct rb_leaf_seen *entry)
{
    const struct rb_delivery *d = pass->d;
    struct rb_dests dest = rb_dests_one(entry->dest);
    return entry->weight > 0 &&
           (entry->members != NULL || (dest.shards & pass->shards) != 0 ||
            (dest.peers & pass->peers) != 0) &&
           (pass->to_hubs || (entry->flags & RB_LEAF_SPOKE) == 0) &&
           (d->msg->import_count == 0 || (entry->flags & RB_LEAF_IMPORTED) == 0) &&
           (d->way->origin.len == 0 || (entry->flags & RB_LEAF_ISOLATED) == 0) &&
           !rb_slice_equal(entry->origin, d->way->origin);
}

static const struct rb_shadow *shadow_of(const struct rb_sub *sub)
{
    return (sub->flags & RB_SUB_SHADOW) == 0 ? NULL
                                             : RB_CONTAINER(sub, const struct rb_shadow, sub);
}

static const struct rb_stream_import *import_of(const struct rb_sub *sub)
{
    return shadow_of(sub) == NULL ? NULL : shadow_of(sub)->import;
}

/* Writing */

struct leaf_target {
    struct rb_conn *conn;
    const struct rb_slice *queues;
    uint32_t queue_count;
};

static bool write_to(void *ctx, const struct rb_msg *msg)
{
    const struct leaf_target *to = ctx;
    return to->conn->core->leafs.msg(to->conn, msg, to->queues, to->queue_count);
}

__attribute__((noinline, cold)) static bool write_traced(struct leaf_target *to,
                                                         const struct rb_msg *msg)
{
    const struct rb_leaf_end *end = to->conn->leaf;
    struct rb_peer_about about = { .kind = RB_TRACE_LEAF,
                                   .cid = to->conn->client.cid,
                                   .traces = end->traces };
    (void)snprintf(about.name, sizeof(about.name), "%.*s", RB_S_ARG(end->name));
    return to->conn->core->leafs.permits(to->conn, msg->subject, RB_S("")) &&
           rb_trace_leave(msg, &about, write_to, to);
}

/* Writes with the importer's subject. A trace ends at the border of the account. */
__attribute__((noinline)) static bool
write_imported(struct leaf_target *to, const struct pass *pass, const struct rb_shadow *shadow)
{
    const struct rb_msg *const msg = pass->msg;
    uint8_t subject[SUBJECT_MAX];
    struct rb_msg imported = *msg;
    struct rb_buf *buf = NULL;
    struct rb_slice mapped =
        rb_slice_of(subject, rb_shadow_subject(shadow, msg->subject, subject, sizeof(subject)));
    if (mapped.len == 0) {
        return false;
    }
    if (msg->trace != NULL) {
        rb_trace_stream_export(msg->trace, shadow->into, mapped);
        if (rb_trace_only(msg->trace)) {
            return true;
        }
        buf = rb_trace_redirect(to->conn->core, msg, RB_TRACE_DISABLED, &imported);
    }
    imported.subject = mapped;
    struct rb_buf *const cleaned = rb_publisher_export(pass->d->account, &imported);
    bool written = write_to(to, &imported);
    rb_publisher_release(cleaned);
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return written;
}

/* Invariant 1. */
static void write_once(struct pass *pass, struct rb_sub *sub, const struct rb_slice *queues,
                       uint32_t queue_count)
{
    struct rb_leaf_end *end = sub->conn->leaf;
    const struct rb_shadow *shadow = shadow_of(sub);
    struct leaf_target to = { sub->conn, queues, queue_count };
    if (shadow == NULL ? end->delivery == pass->stamp
                       : end->imported == pass->stamp && end->import == shadow->import) {
        return;
    }
    *(shadow == NULL ? &end->delivery : &end->imported) = pass->stamp;
    end->import = shadow == NULL ? end->import : shadow->import;
    bool written = shadow != NULL             ? write_imported(&to, pass, shadow)
                   : pass->msg->trace != NULL ? write_traced(&to, pass->msg)
                                              : write_to(&to, pass->msg);
    sub->delivered += written;
    pass->d->core->delivered += written;
    pass->sent |= written;
}

static void write_picks(struct pass *pass)
{
    struct rb_slice *queues = pass->to_shards.of_one;
    for (uint32_t i = 0; i < pass->pick_count; i++) {
        struct rb_sub *sub = pass->picks[i].sub;
        uint32_t count = 0;
        for (uint32_t j = i; sub != NULL && j < pass->pick_count; j++) {
            struct pick *pick = &pass->picks[j];
            if (pick->sub != NULL && pick->sub->conn == sub->conn &&
                import_of(pick->sub) == import_of(sub)) {
                uint32_t at = count++; /* by name, whatever their order in the sublist */
                for (; at > 0 && rb_slice_order(queues[at - 1], pick->queue) > 0; at--) {
                    queues[at] = queues[at - 1];
                }
                queues[at] = pick->queue;
                pick->sub = NULL;
            }
        }
        if (sub != NULL) {
            write_once(pass, sub, queues, rb_delivery_fit_line(pass->d, queues, count));
        }
    }
}

/* Queue groups */

static bool is_passed_on(const struct pass *pass)
{
    return (pass->msg->flags & RB_MSG_QUEUES_ONLY) != 0;
}

static bool takes(const struct pass *pass, const struct rb_sub *sub, struct rb_slice queue)
{
    return rb_conn_open(sub->conn) &&
           (!is_passed_on(pass) ||
            rb_way_may_pass(pass->msg, sub->conn->leaf->takes_marks, pass->has_plain)) &&
           (shadow_of(sub) != NULL ||
            pass->d->core->leafs.permits(sub->conn, pass->msg->subject, queue));
}

/* Draws by weight, one candidate after the other. True: this one is the choice so far. */
static bool draw(const struct pass *pass, uint32_t *sum, uint32_t weight)
{
    *sum += weight;
    return *sum == weight || rb_env_below(pass->d->core->env, *sum) < weight;
}

/* Invariants 2 and 3. False: no member may get the message. */
static bool choose(struct pass *pass, const struct rb_match_group *group)
{
    uint32_t start =
        group->sub_count > WINDOW ? rb_env_below(pass->d->core->env, group->sub_count) : 0;
    uint32_t sum = 0, seen = 0, dest = DEST_NONE;
    struct rb_sub *member = NULL;
    for (uint32_t i = 0; i < group->sub_count && seen < WINDOW; i++) {
        const struct rb_leaf_seen entry =
            rb_leaf_seen(pass->d->account, group->subs[(start + i) % group->sub_count], true);
        uint32_t before = sum;
        if (!is_eligible(pass, &entry)) {
            continue;
        }
        if (entry.members == NULL && draw(pass, &sum, entry.weight)) {
            dest = entry.dest;
            member = NULL;
        }
        for (struct rb_sub *sub = entry.members; sub != NULL; sub = sub->next_member) {
            member =
                takes(pass, sub, group->queue) && draw(pass, &sum, sub->leaf.weight) ? sub : member;
        }
        seen += sum != before;
    }
    struct routed *routed = dest < RB_DEST_PEERS ? &pass->to_shards : pass->to_peers;
    if (sum == 0) {
        return false;
    }
    if (member != NULL ? pass->pick_count == pass->to_shards.cap : routed->count == routed->cap) {
        rb_delivery_drop_groups(pass->d->core, pass->msg->subject, 1);
    } else if (member != NULL) {
        pass->picks[pass->pick_count++] = (struct pick){ member, group->queue };
    } else {
        route_group(pass->d->account, pass->msg, routed, dest, group->queue, false);
        pass->hop_count += dest < RB_DEST_PEERS;
    }
    return true;
}

/* The whole match */

static void mail_to_shards(struct pass *pass, uint64_t shards)
{
    const struct rb_way *way = pass->d->way;
    struct rb_core *core = pass->d->core;
    struct rb_forward forward = { .to = RB_FORWARD_LEAFS,
                                  .from = (uint8_t)way->from,
                                  .mark = way->origin };
    for (uint64_t rest = shards | pass->to_shards.dests.shards; rest != 0; rest &= rest - 1) {
        uint32_t shard = (uint32_t)__builtin_ctzll(rest);
        uint32_t count = queues_for(&pass->to_shards, shard), id = pass->d->account->id;
        const struct rb_slice *queues = pass->to_shards.of_one;
        if (pass->msg->trace != NULL) {
            forward.number = rb_trace_reserve_hops(pass->msg->trace, pass->hop_count);
            pass->sent |= rb_trace_send(core, shard, &forward, id, pass->msg, queues, count);
        } else {
            pass->sent |= core->shards.forward(core->shards.ctx, shard, &forward, id, pass->msg,
                                               queues, count);
        }
    }
}

static void serve_with(struct pass *pass, const struct rb_match *match, struct rb_served *served)
{
    struct rb_dests plain = { 0 };
    for (uint32_t i = 0; i < match->group_count; i++) {
        if (rb_way_is_open(pass->d->way, match->groups[i].queue) &&
            choose(pass, &match->groups[i])) {
            note_served(served, &match->groups[i]);
        }
    }
    write_picks(pass);
    for (uint32_t i = 0; i < match->plain_count && !is_passed_on(pass); i++) {
        const struct rb_leaf_seen entry = rb_leaf_seen(pass->d->account, match->plain[i], false);
        if (!is_eligible(pass, &entry)) {
            continue;
        }
        if (entry.members == NULL) {
            plain = rb_dests_both(plain, rb_dests_one(entry.dest));
            pass->hop_count += entry.dest < RB_DEST_PEERS;
        }
        for (struct rb_sub *sub = entry.members; sub != NULL; sub = sub->next_member) {
            write_once(pass, sub, NULL, 0);
        }
    }
    mail_to_shards(pass, plain.shards);
    pass->d->leaf_peers = plain.peers;
}

/* `room`: for queue groups. */
#define SERVE(pass, match, served, room)                                                           \
    do {                                                                                           \
        struct pick picks[room];                                                                   \
        ROUTED(to_shards, room);                                                                   \
        (pass)->picks = picks;                                                                     \
        (pass)->to_shards = to_shards;                                                             \
        serve_with(pass, match, served);                                                           \
        (pass)->picks = NULL;                                                                      \
        (pass)->to_shards = (struct routed){ 0 };                                                  \
    } while (false)

__attribute__((noinline, cold)) static void
serve_many(struct pass *pass, const struct rb_match *match, struct rb_served *served)
{
    SERVE(pass, match, served, RB_MAIL_QUEUES_MAX);
}

/* `shards`: others that may get the message. */
static bool serve(struct rb_delivery *d, uint64_t shards, struct rb_served *served,
                  struct routed *to_peers)
{
    const struct rb_match *match = rb_leaf_interest_match(d->account, d->msg->subject);
    if (match == NULL || match->plain_count + match->group_count == 0) {
        return false;
    }
    struct pass pass; /* `copy` stays unset */
    pass.d = d;
    pass.msg = rb_delivery_outward(d, &pass.copy);
    pass.stamp = ++d->core->deliver_room->leaf_deliveries;
    pass.shards = shards;
    pass.peers = d->peers;
    pass.to_peers = to_peers;
    pass.pick_count = pass.hop_count = 0;
    pass.to_hubs = d->way->from != RB_FROM_ROUTE || rb_slice_starts(d->msg->subject, RB_S("_R_."));
    pass.sent = false;
    pass.has_plain = match->plain_count > 0;
    begin_served(served, match);
    if (match->group_count > QUEUES_FEW) {
        serve_many(&pass, match, served);
    } else {
        SERVE(&pass, match, served, QUEUES_FEW);
    }
    d->way->by_leafs = served;
    return pass.sent;
}

bool rb_delivery_to_leafs(struct rb_delivery *d, struct rb_served *served, struct routed *to_peers)
{
    return serve(d, UINT64_MAX, served, to_peers);
}

void rb_delivery_mail_to_leafs(struct rb_account *account, const struct rb_msg *msg,
                               struct rb_way *way)
{
    struct rb_delivery d;
    struct rb_served served;
    begin_delivery(&d, account, msg, NULL);
    d.way = way;
    d.peers = 0;
    (void)serve(&d, 0, &served, NULL);
    for (uint32_t i = 0; i < way->queue_count; i++) {
        rb_counter_add(&d.core->stats.queue_dropped, rb_way_is_open(way, way->queues[i]));
    }
    way->by_leafs = NULL;
    rb_delivery_end_message(&d);
}

void rb_delivery_note_from_hub(struct rb_delivery *d, const struct rb_match_group *group)
{
    const bool imports = d->way->imports == NULL || d->way->imports(d->msg->from);
    for (uint32_t i = 0; i < group->sub_count; i++) {
        struct rb_sub *sub = sub_of(group->subs[i]);
        if (imports ||
            RB_CONTAINER(sub, struct rb_internal_sub, sub)->take != d->core->take_request) {
            rb_delivery_note_internal(d, sub);
        }
    }
}
