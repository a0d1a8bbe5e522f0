/* lead_fence.h - stands in for the queue groups of new leaders on a link to a server that must not learn of them.
 *
 * A new leader takes only messages that name its group (js/handover/handover.c). A nats-server that knew the group would
 * name it, and then serve no other group behind a mapping. So the link sends a PING where it would announce the group,
 * and each message behind the PONG counts as naming it.
 */
#pragma once

#include "base/map.h"
#include "core/conn/watermark.h"

/** Of a link. Begins zeroed. */
struct rb_lead_fence {
    struct rb_map entries;     /* the groups, and each one's subjects */
    struct rb_watermark *mark; /* sends and counts the link's PINGs */
};

/** One subject of a leader's group. */
struct rb_lead_interest {
    struct rb_slice queue;
    uint64_t subject_hash; /* with all else that tells it from the group's other subjects */
};

/** Notes the subject, unless it is known. `is_new`: a group's first subject needs a PING. False: no memory. */
bool rb_lead_fence_add(struct rb_lead_fence *fence, struct rb_budget *budget,
                       struct rb_lead_interest interest, bool is_new);
/** Forgets the subject, and the group with its last one. */
void rb_lead_fence_remove(struct rb_lead_fence *fence, struct rb_lead_interest interest);
/** True if the link's next message counts as naming `queue`. */
bool rb_lead_fence_is_past(const struct rb_lead_fence *fence, struct rb_slice queue);
void rb_lead_fence_deinit(struct rb_lead_fence *fence);
