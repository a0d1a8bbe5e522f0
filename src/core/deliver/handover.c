/* handover.c - answers a request whose stream changes its leader, or has no replica left to answer
 * (RB_REFUSING_QUEUE in account/sub.h). */
#include "core/deliver/deliver_inside.h"

static bool say_no_responders(struct rb_account *account, void *ctx, const struct rb_msg *msg)
{
    const struct rb_slice status = RB_S("NATS/1.0 503\r\n\r\n");
    return rb_account_publish(account, msg->reply, RB_S(""), (uint32_t)status.len, status);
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

void rb_delivery_name_to_all(struct rb_delivery *d, struct routed *routed, struct rb_dests dests,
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
static void keep_from_streams(struct rb_delivery *d)
{
    for (uint32_t i = 0; i < d->internal_count; i++) {
        const struct rb_sub *sub = d->internals[i];
        if ((sub->flags & RB_SUB_SHADOW) == 0 &&
            RB_CONTAINER(sub, const struct rb_internal_sub, sub)->imports) {
            d->internals[i] = NULL;
        }
    }
}

struct rb_slice rb_delivery_obey_handover(struct rb_delivery *d, const struct rb_slice *queues,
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
        found |= core->now_ns <
                 atomic_load(&core->account_table->refuses_until_ns[group->remotes[i].dest]);
    }
    return found;
}

void rb_delivery_answer_for_leader(struct rb_delivery *d, const struct rb_match *match,
                                   struct routed *routed, struct rb_dests dests)
{
    const struct rb_match_group *leading = find_group(match, RB_LEADING_QUEUE);
    const struct rb_match_group *late = find_group(match, rb_queue_name(RB_QUEUE_LATE));
    if (leading != NULL) {
        for (uint32_t i = 0; i < leading->remote_count; i++) {
            dests.shards &= ~rb_dests_one(leading->remotes[i].dest).shards;
            dests.peers &= ~rb_dests_one(leading->remotes[i].dest).peers;
        }
        rb_delivery_name_to_all(d, routed, dests, RB_LEADING_QUEUE);
    } else if (is_refusing(d->core, match)) {
        keep_from_streams(d);
        rb_delivery_name_to_all(d, routed, dests, RB_REFUSING_QUEUE);
        rb_delivery_note_internal(d, &no_responders.sub);
    } else if (late != NULL && late->sub_count > 0) {
        note_local(d, late);
    } else if (late != NULL) {
        route_group(d->account, d->msg, routed, late->remotes[0].dest, rb_queue_name(RB_QUEUE_LATE),
                    false);
    }
}
