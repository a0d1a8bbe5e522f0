/* handover.c - the part of the server at which a message enters the cluster while its stream changes the leader
 * (js/handover/handover.c has the rules). It refuses the message, or names the leader or heir that is to store it, and
 * says so in the flags of every copy. */
#include <string.h>

#include "core/deliver/deliver_inside.h"
#include "core/deliver/repeats.h"

static bool say_no_responders(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const struct rb_slice status = RB_S("NATS/1.0 503\r\n\r\n");
    if (rb_repeats_refuse(account->core, msg)) {
        (void)rb_account_publish(account, msg->reply, RB_S(""), (uint32_t)status.len, status);
    }
    return true;
}

static struct rb_internal_sub no_responders = { .take = say_no_responders };

void rb_delivery_drop_for(struct rb_delivery *d, struct rb_slice queue)
{
    if (rb_slice_equal(queue, RB_REPLICA_QUEUE) && d->msg->reply.len > 0) {
        rb_delivery_note_internal(d, &no_responders.sub);
    } else if (!rb_queue_is_about_leader(queue)) {
        rb_counter_add(&d->core->stats.queue_dropped, 1);
    }
}

/* The shards and connected servers that have members of `group`, which may be NULL. */
static struct rb_dests dests_of(const struct rb_core *core, const struct rb_match_group *group)
{
    struct rb_dests dests = { 0 };
    if (group != NULL && group->sub_count > 0) {
        dests = rb_dests_one(core->options.shard_index);
    }
    for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
        dests = rb_dests_both(dests, rb_dests_one(group->remotes[i].dest));
    }
    dests.peers &= core->cluster.live;
    return dests;
}

static bool is_refusing(const struct rb_core *core, const struct rb_match_group *group)
{
    bool found = group != NULL && group->sub_count > 0;
    for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
        found |= core->now_ns <
                 atomic_load(&core->account_table->refuses_until_ns[group->remotes[i].dest]);
    }
    return found;
}

/* True if the publisher understands the status, and this server would recognise its repeat (repeats.h). Behind a
 * link, a service import gives each repeat another reply subject; and if this server stops, another one gets it. */
static bool may_repeat(const struct rb_core *core, const struct rb_msg *msg)
{
    switch (msg->origin.kind) {
    case RB_ORIGIN_SERVER:
        return true;
    case RB_ORIGIN_CLIENT:
        return msg->from == NULL || msg->from->client.no_responders;
    default:
        return !rb_slice_starts(msg->reply, RB_S("_R_.")) &&
               !atomic_load(&core->account_table->leaves);
    }
}

/* Other accounts, leaf nodes and gateways are not told of a refusal, and a stream there might acknowledge the message. */
static bool may_refuse(const struct rb_delivery *d, const struct rb_match *match)
{
    return d->msg->reply.len > 0 && may_repeat(d->core, d->msg) &&
           find_group(match, rb_queue_name(RB_QUEUE_LOCAL)) == NULL &&
           !rb_account_wanted_beyond(d->account, d->msg->subject);
}

static void name_group(struct rb_delivery *d, const struct rb_match_group *group,
                       struct routed *routed)
{
    if (group->sub_count > 0) {
        note_local(d, group);
    } else {
        route_group(d->account, d->msg, routed, group->remotes[0].dest, group->queue,
                    d->msg->trace != NULL);
    }
}

/* Gives the message to the queue groups of those leads whose replicas are among `leaders`. */
static void name_leads(struct rb_delivery *d, const struct rb_match *match, struct routed *routed,
                       struct rb_dests leaders)
{
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *const group = &match->groups[i];
        if (rb_queue_is_near_lead(group->queue) &&
            !rb_dests_any(rb_dests_without(dests_of(d->core, group), leaders))) {
            name_group(d, group, routed);
        }
    }
}

#define ID_NAME_MAX (sizeof(RB_DIVERSION_PREFIX) + RB_SUCCESSION_ID_LEN)

static struct rb_slice with_id(struct rb_slice prefix, const struct rb_match_group *giver,
                               uint8_t out[ID_NAME_MAX])
{
    memcpy(out, prefix.ptr, prefix.len);
    memcpy(out + prefix.len, giver->queue.ptr + strlen(RB_GIVER_QUEUE_PREFIX),
           RB_SUCCESSION_ID_LEN);
    return rb_slice_of(out, prefix.len + RB_SUCCESSION_ID_LEN);
}

/* The group of the latest leader that diverts the message; NULL: none does. */
static const struct rb_match_group *find_giver(const struct rb_delivery *d,
                                               const struct rb_match *match)
{
    const struct rb_match_group *giver = NULL;
    for (uint32_t i = 0; i < match->group_count; i++) {
        const struct rb_match_group *const group = &match->groups[i];
        uint8_t text[ID_NAME_MAX];
        if (rb_queue_is_succession(group->queue) &&
            rb_slice_starts(group->queue, RB_S(RB_GIVER_QUEUE_PREFIX)) &&
            (giver == NULL || rb_slice_order(giver->queue, group->queue) < 0) &&
            rb_account_has(d->account, with_id(RB_S(RB_DIVERSION_PREFIX), group, text),
                           RB_REFUSING_QUEUE) &&
            is_refusing(d->core, group)) {
            giver = group;
        }
    }
    return giver;
}

/* True: no leader takes the message. A publish that cannot reach the heir must not overtake those that it holds. */
static bool divert(struct rb_delivery *d, const struct rb_match *match, struct routed *routed,
                   struct rb_dests leaders)
{
    const struct rb_match_group *const giver = find_giver(d, match);
    if (giver == NULL || (d->msg->flags & RB_MSG_OF_SYSTEM) != 0 ||
        rb_dests_any(rb_dests_without(leaders, dests_of(d->core, giver)))) {
        return false;
    }
    uint8_t text[ID_NAME_MAX];
    const struct rb_match_group *const heir =
        find_group(match, with_id(RB_S(RB_HEIR_QUEUE_PREFIX), giver, text));
    const bool reaches = rb_dests_any(dests_of(d->core, heir));
    if (!reaches && rb_msg_is_js_request(d->msg)) {
        return false;
    }
    d->flagged.flags |= RB_MSG_REFUSED;
    if (reaches) {
        name_group(d, heir, routed);
    } else if (find_group(match, RB_REFUSING_QUEUE) != NULL && may_refuse(d, match)) {
        rb_delivery_note_internal(d, &no_responders.sub);
    }
    return true;
}

void rb_delivery_choose_leader(struct rb_delivery *d, const struct rb_match *match,
                               struct routed *routed)
{
    const struct rb_match_group *const refusing = find_group(match, RB_REFUSING_QUEUE);
    struct rb_dests leaders = dests_of(d->core, find_group(match, RB_LEADING_QUEUE));
    d->flagged = *d->msg;
    d->msg = &d->flagged;
    if (divert(d, match, routed, leaders)) {
        return;
    }
    if (rb_dests_any(leaders)) {
        d->flagged.flags |= RB_MSG_NEW_LEADER;
    } else if (is_refusing(d->core, refusing) && may_refuse(d, match)) {
        d->flagged.flags |= RB_MSG_REFUSED;
        rb_delivery_note_internal(d, &no_responders.sub);
        return;
    } else {
        leaders = dests_of(d->core, refusing);
    }
    if (__builtin_popcountll(leaders.shards) + __builtin_popcountll(leaders.peers) > 1) {
        d->flagged.flags |= RB_MSG_CONTESTED;
    }
    name_leads(d, match, routed, leaders);
}
