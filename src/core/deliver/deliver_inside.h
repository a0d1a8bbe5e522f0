/* deliver_inside.h - shared by the files of a delivery; deliver.c has its invariants. */
#pragma once

#include "core/deliver/deliver.h"
#include "core/deliver/delivery.h"
#include "core/deliver/trace.h"
#include "core/deliver/way.h"

#define SHARED_RECEIVERS 3 /* from so many plain receivers on, equal output is made once */
#define SUBJECT_MAX 4096

static inline void begin_delivery(struct rb_delivery *d, struct rb_account *account,
                                  const struct rb_msg *msg, const struct rb_match *match)
{
    d->core = account->core;
    d->account = account;
    d->internal_count = 0;
    d->internal_cap = RB_DELIVERY_INTERNALS_SMALL;
    d->internals = d->internals_small;
    d->msg = msg;
    d->way = NULL;
    d->peers = d->core->cluster.live;
    d->leaf_peers = 0;
    d->shared = NULL;
    d->shared_offset = 0;
    d->out_msgs = 0;
    d->out_bytes = 0;
    d->variant_count = 0;
    d->fan_out = match != NULL && match->plain_count >= SHARED_RECEIVERS;
    d->lines.made = false;
    d->lines.large = NULL;
}

static inline struct rb_sub *sub_of(struct rb_sub_ref *ref)
{
    return RB_CONTAINER(ref, struct rb_sub, ref);
}

void rb_delivery_end_message(struct rb_delivery *d);
/** Invariants 3 and 5. */
bool rb_delivery_run_internals(struct rb_delivery *d);
/**
 * Counts a large payload. Returns a block that refers to it where it was received, and that other
 * shards can share; NULL: it lies elsewhere, or memory is refused.
 */
struct rb_buf *rb_delivery_keep_input(struct rb_core *core, struct rb_slice payload);
void rb_delivery_note_internal(struct rb_delivery *d, struct rb_sub *sub);

/** The queue groups in which other destinations must choose a member. */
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
static inline uint32_t queues_for(const struct routed *routed, uint32_t dest)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < routed->count; i++) {
        if (routed->dest[i] == dest) {
            routed->of_one[count++] = routed->queue[i];
        }
    }
    return count;
}

/* Traced messages use the functions below with `traced` set, a constant: others pay nothing. */
#define INLINE static inline __attribute__((always_inline))

/* Sends to another shard. False: not sent. */
INLINE bool mail_to(struct rb_core *core, uint32_t shard, uint32_t account,
                    const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count,
                    bool traced)
{
    if (traced) {
        return rb_trace_send(core, shard, &(struct rb_forward){ .to = RB_FORWARD_CLIENTS }, account,
                             msg, queues, queue_count);
    }
    core->shards.msg(core->shards.ctx, shard, account, msg, queues, queue_count);
    return true;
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
        rb_delivery_drop_groups(account->core, msg->subject, 1);
    }
}

static inline const struct rb_match_group *find_group(const struct rb_match *match,
                                                      struct rb_slice queue)
{
    for (uint32_t i = 0; i < match->group_count; i++) {
        if (rb_slice_equal(match->groups[i].queue, queue)) {
            return &match->groups[i];
        }
    }
    return NULL;
}

static inline uint64_t shards_of(const struct rb_match_group *group)
{
    uint64_t shards = 0;
    for (uint32_t i = 0; i < group->remote_count; i++) {
        shards |= rb_dests_one(group->remotes[i].dest).shards;
    }
    return shards;
}

/* True if the group has members only on other servers. */
static inline bool have_members_left(const struct rb_match_group *group)
{
    return group->sub_count == 0 && shards_of(group) == 0;
}

static inline bool is_of_clients(struct rb_slice queue)
{
    return !rb_queue_is_internal(queue) && !rb_queue_is_about_leader(queue) &&
           !rb_slice_equal(queue, RB_REPLICA_QUEUE);
}

/* Notes every member of the group of local internal subscriptions. */
static inline void note_local(struct rb_delivery *d, const struct rb_match_group *group)
{
    for (uint32_t i = 0; i < group->sub_count; i++) {
        rb_delivery_note_internal(d, sub_of(group->subs[i]));
    }
}

enum { DEST_NONE = UINT32_MAX };

/** True if a new leader takes the message, although that does not name its group. */
bool rb_way_reaches_lead(const struct rb_way *way, struct rb_slice queue);
/** True for a group of `elsewhere`. */
bool rb_way_is_served_elsewhere(const struct rb_way *way, struct rb_slice queue);

/* `way` may be NULL. */
static inline bool is_for_group(const struct rb_way *way, struct rb_slice queue)
{
    if (way == NULL || rb_slices_have(way->queues, way->queue_count, queue)) {
        return true;
    }
    return rb_queue_is_lead(queue) ? rb_way_reaches_lead(way, queue)
                                   : way->all_groups && (way->elsewhere_count == 0 ||
                                                         !rb_way_is_served_elsewhere(way, queue));
}

static inline void begin_served(struct rb_served *served, const struct rb_match *match)
{
    served->match = match;
    for (uint32_t at = 0; at < match->group_count && at < RB_MAIL_QUEUES_MAX; at += 64) {
        served->bits[at / 64] = 0;
    }
}

static inline void note_served(struct rb_served *served, const struct rb_match_group *group)
{
    size_t at = (size_t)(group - served->match->groups);
    if (at < RB_MAIL_QUEUES_MAX) {
        served->bits[at / 64] |= UINT64_C(1) << at % 64;
    }
}

/* deliver.c */

/** Matches a message that may leave the cluster, or has come from outside it. */
bool rb_delivery_match_on_way(struct rb_account *account, const struct rb_msg *msg,
                              struct rb_way *way);
/** Delivers a message that another server has passed on, to the queue groups of its way alone. */
void rb_delivery_take_passed(struct rb_account *account, const struct rb_msg *msg,
                             struct rb_way *way);

/* leafs.c */

/**
 * Gives the message to leaf nodes of this node, and notes the peers that have others in `leaf_peers`
 * and `to_peers`. `served` must live as long as the way is used. False: sent to none.
 */
bool rb_delivery_to_leafs(struct rb_delivery *d, struct rb_served *served, struct routed *to_peers);
/** note_local() for a hub's message, without the service imports if another server applies those. */
void rb_delivery_note_from_hub(struct rb_delivery *d, const struct rb_match_group *group);
/** Gives a message from another shard to the leaf nodes of this one. */
void rb_delivery_mail_to_leafs(struct rb_account *account, const struct rb_msg *msg,
                               struct rb_way *way);

/* peers.c */

/** Returns the message for other servers, perhaps in `copy`: a large payload lies in a block. */
const struct rb_msg *rb_delivery_outward(struct rb_delivery *d, struct rb_msg *copy);
/** Returns how many of the groups fit into a line; a longer one would end the link. */
uint32_t rb_delivery_fit_line(const struct rb_delivery *d, const struct rb_slice *queues,
                              uint32_t count);
/** Sends to other clusters, if the way allows it. False: sent to none. */
bool rb_delivery_to_gateways(struct rb_delivery *d);
/** Sends to other servers; `routed` may be NULL. False: sent to none. */
bool rb_delivery_send_to_peers(struct rb_delivery *d, uint64_t peers, const struct routed *routed);

/* pass_on.c */

/** Gives a message to another server with members of `queue`, since none of this node takes it. Else it is dropped. */
void rb_delivery_pass_on(struct rb_delivery *d, const struct rb_match *match,
                         struct rb_slice queue);
/** Call for a message that another server has passed on. */
void rb_delivery_count_pass(struct rb_msg *msg, const struct rb_way *way);

/* handover.c */

/** Gives up on a queue group whose members have left. A request for a replica gets an answer. */
void rb_delivery_drop_for(struct rb_delivery *d, struct rb_slice queue);
/** Call for a message that enters the cluster and matches groups about a leader. It changes d->msg. */
void rb_delivery_choose_leader(struct rb_delivery *d, const struct rb_match *match,
                               struct routed *routed);
