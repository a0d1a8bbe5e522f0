/* holds.h - back-pressure across a link: the peer holds single feeders back, and goes on reading the link
 * (core/conn/feeders.h).
 *
 *   FROM tag      the next messages are from this feeder: RB_FEEDER_*; 0: from none that can be held back
 *   HOLD id how   a receiver of that feeder's messages is behind: enum rb_hold
 *
 * 1. The link keeps only the id of a hold. The feeder's next message has its origin, and the hold then acts as a receiver
 *    that is behind. So a hold passes any number of links, mappings and imports, and reaches only who feeds this link.
 * 2. A hold ends after RB_HOLD_EXPIRY_NS, unless the peer repeats it.
 */
#pragma once

#include "core/conn/feeders.h"

/** Of a link. Begins zeroed. */
struct rb_holds {
    /* Output */
    uint64_t cid;     /* `id` is that of an origin with this cid */
    uint32_t feeder;  /* and this feeder */
    uint32_t id, tag; /* `tag`: of the last FROM */
    bool peer_knows;  /* RB_FEATURE_RINGBUS */
    struct rb_map by_id;
    struct rb_list by_expiry;
    struct rb_timer timer;
    /* Input */
    uint32_t peer_tag;
    struct rb_feeder_link feeders;
};

/** Call when the peer's protocol is known, before any message. */
void rb_holds_begin(struct rb_holds *holds, struct rb_core *core, uint32_t protocol);
void rb_holds_end(struct rb_holds *holds, struct rb_core *core);
/** Carries out FROM or HOLD. */
void rb_holds_take(struct rb_holds *holds, struct rb_conn *conn, const struct rb_route_op *op);
/** The slow part of rb_holds_announce(). */
void rb_holds_write_from(struct rb_holds *holds, struct rb_conn *conn, const struct rb_msg *msg);

/** Call before a message is written to the link. */
static inline void rb_holds_announce(struct rb_holds *holds, struct rb_conn *conn,
                                     const struct rb_msg *msg)
{
    if (holds->peer_knows &&
        ((msg->origin.cid ^ holds->cid) | (msg->origin.feeder ^ holds->feeder) |
         holds->by_id.count | (holds->tag & RB_FEEDER_SLOWED)) != 0) {
        rb_holds_write_from(holds, conn, msg);
    }
}
