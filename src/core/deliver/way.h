/* way.h - where a message has come from, which decides where it may go.
 *
 *   from      clients  service imports  peers  leaf nodes  hubs  gateways
 *   HERE         x           x            x        x        x       x
 *   LEAF         x           x            x        x        x       x
 *   HUB          x           x                     x        x       x
 *   ROUTE        x                                 x
 *   GATEWAY      x                        x        x        x
 *
 * Of the servers of a cluster that get a hub's message, one applies the service imports. A queue group is served once: by a client of the cluster, else behind a leaf node, else in another
 * cluster.
 */
#pragma once

#include "core/account/account.h"
#include "core/conn/lead_fence.h"

enum rb_way_from { RB_FROM_HERE, RB_FROM_LEAF, RB_FROM_HUB, RB_FROM_ROUTE, RB_FROM_GATEWAY };

/** The groups of a match in which a member was chosen. */
struct rb_served {
    const struct rb_match *match;
    uint64_t bits[RB_MAIL_QUEUES_MAX / 64]; /* further groups count as served */
};

/** Further groups get a mapped message, although a member elsewhere may have it. */
#define RB_WAY_ELSEWHERE_MAX 64

struct rb_way {
    enum rb_way_from from;
    bool all_groups; /* else only `queues` get the message */
    uint32_t queue_count;
    const struct rb_slice *queues;
    struct rb_slice origin;     /* the leaf nodes' cluster that it has come from; empty: none */
    struct rb_match_hint *hint; /* of the connection; NULL: none */
    struct rb_slice unmapped; /* the subject before a mapping of the account; empty: none applied */
    /* Behind a mapping: the hashes of the groups that the sender knew. It has named those that are due here. */
    const uint64_t *elsewhere;
    uint32_t elsewhere_count;
    /* Of a link whose peer names no new leader's group; else NULL. */
    const struct rb_lead_fence *lead_fence;
    /* From a hub: says whether this server applies the service imports (cluster/leaf/imports.c). NULL: it does. */
    bool (*imports)(struct rb_conn *from);
    /* The delivery's own: */
    struct rb_slice mapped_reply; /* for other servers (account/replies.h); empty: the message's */
    struct rb_served *in_cluster, *by_leafs; /* NULL: nobody was asked */
};

/**
 * Call when a mapping has changed the subject of a leaf node's message. Its sender has chosen among the groups that
 * match `unmapped`, and could not choose the others, so the message is for those, too. The way borrows `room`.
 */
void rb_way_set_unmapped(struct rb_way *way, struct rb_account *account, struct rb_slice unmapped,
                         uint64_t room[RB_WAY_ELSEWHERE_MAX]);
/** True if the message is for this queue group, and no member has been chosen yet. */
bool rb_way_is_open(const struct rb_way *way, struct rb_slice queue);
/**
 * True if a queue message may be passed on to a server. One that takes no marks would give it to its plain subscribers
 * again, and two of those could pass it back and forth for ever.
 */
static inline bool rb_way_may_pass(const struct rb_msg *msg, bool takes_marks, bool has_plain)
{
    return takes_marks || (!has_plain && (msg->passes & RB_PASSES_UNKNOWN) == 0);
}
/** Returns how many of `queues` a line to another server has room for, and drops the others. */
uint32_t rb_way_fit_line(const struct rb_account *account, const struct rb_msg *msg,
                         size_t extra_bytes, const struct rb_slice *queues, uint32_t count);
/** Counts and logs queue groups that a message cannot name. */
void rb_delivery_drop_groups(struct rb_core *core, struct rb_slice subject, uint32_t count);

/**
 * Delivers a message that the server `name` has sent on `conn`, and traces it if its headers ask for
 * that. Both `msg` and `way` are changed.
 */
void rb_deliver_inbound(struct rb_conn *conn, const char *name, struct rb_account *account,
                        struct rb_msg *msg, struct rb_way *way);
/** Delivers a message on its way, with no regard to its headers and reply. True: somebody got it. */
bool rb_deliver_on_way(struct rb_account *account, const struct rb_msg *msg, struct rb_way *way);
/** Takes what another shard has passed to this one (rb_core_shards.forward). */
void rb_deliver_forwarded(struct rb_account *account, const struct rb_forward *forward,
                          struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count);
