/* protocol.h - the version of what ringbus servers tell each other and store, and the features of each version
 * (docs/internals/versions.md).
 *
 * A link asks about its peer's version, JetStream about the cluster's (js/meta/version.c), and a stream about the one
 * that its log has applied. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

/** Named after the release that has brought it. A nats-server has version 0. Never renumbered. */
enum rb_protocol {
    RB_PROTOCOL_0_2 = 1,
    RB_PROTOCOL_0_3 = 2,
    RB_PROTOCOL_0_4 = 4,
    RB_PROTOCOL_0_5 = 5,
    RB_PROTOCOL_0_6 = 6,
    RB_PROTOCOL_OF_LINKS = RB_PROTOCOL_0_6, /* which a server tells its peers */
    RB_PROTOCOL_NEWEST = RB_PROTOCOL_0_5,   /* of a cluster or stream */
    RB_PROTOCOL_PREVIOUS =
        RB_PROTOCOL_0_4, /* the oldest that may share a JetStream with this release */
};

/** The value of a feature is the first version that has it. */
enum rb_feature {
    /* of a link's peer */
    RB_FEATURE_HANDOVER_QUEUES = RB_PROTOCOL_0_3, /* it knows RB_REFUSING_QUEUE */
    RB_FEATURE_MARKED_REPEATS = RB_PROTOCOL_0_5,  /* core/deliver/repeats.h */
    RB_FEATURE_ONLY_QUEUE = RB_PROTOCOL_0_5,      /* it knows RB_ONLY_QUEUE */
    RB_FEATURE_LAG_IN_PONG = RB_PROTOCOL_0_5,     /* for the watermark */
    RB_FEATURE_LEAD_QUEUES = RB_PROTOCOL_0_5,     /* it is told of them; core/conn/lead_fence.h */
    RB_FEATURE_BINDINGS = RB_PROTOCOL_0_5,        /* it translates the names of accounts */
    RB_FEATURE_SUCCESSION = RB_PROTOCOL_0_5,      /* js/leader/succession.h */
    RB_FEATURE_HOLDS = RB_PROTOCOL_0_5,           /* cluster/link/holds.h */
    RB_FEATURE_MARKS = RB_PROTOCOL_0_6,           /* cluster/link/marks.h */
    /* of a cluster */
    RB_FEATURE_ANY_HOME = RB_PROTOCOL_0_3, /* a replica need not be in its account's home */
    RB_FEATURE_VERSION_COMMAND = RB_PROTOCOL_0_5,
    RB_FEATURE_PACKED_INDEXES = RB_PROTOCOL_0_5, /* in checkpoints */
    /* of a stream */
    RB_FEATURE_EPOCH_COMMAND = RB_PROTOCOL_0_5,
    RB_FEATURE_SEQUENCED_COMMAND = RB_PROTOCOL_0_5,
    RB_FEATURE_EXEMPT_PUBLISH = RB_PROTOCOL_0_5,
    RB_FEATURE_POSITION_DETAILS = RB_PROTOCOL_0_5, /* a checkpoint has them with their position */
    RB_FEATURE_OBJECTS = RB_PROTOCOL_0_5,          /* js/state/objects.h */
    RB_FEATURE_NARROW_RELEASE = RB_PROTOCOL_0_5,   /* js/applied/retention.c */
};

static inline bool rb_protocol_has(uint32_t version, enum rb_feature feature)
{
    return version >= (uint32_t)feature;
}

/** The N of release 0.N.0, which has brought that version. */
static inline uint32_t rb_protocol_release(uint32_t version)
{
    return version < RB_PROTOCOL_0_4 ? version + 1 : version;
}
