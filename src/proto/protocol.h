/* protocol.h - the version of what ringbus servers tell each other and store, and the features of each version
 * (docs/internals/versions.md).
 *
 * A link asks about its peer's version, JetStream about the cluster's (js/meta/version.c), and a stream about the one
 * that its log has applied. */
#pragma once

#include <stdint.h>

/** Named after the release that has brought it. A nats-server or an older ringbus tells none, and has version 0. Never renumbered. */
enum rb_protocol {
    RB_PROTOCOL_0_2 = 1,
    RB_PROTOCOL_0_3 = 2,
    RB_PROTOCOL_0_5 = 5,
    RB_PROTOCOL_0_6 = 6,
    RB_PROTOCOL_OF_LINKS = RB_PROTOCOL_0_6, /* which a server tells its peers */
    RB_PROTOCOL_NEWEST = RB_PROTOCOL_0_5,   /* of a cluster or stream */
    RB_PROTOCOL_PREVIOUS =
        RB_PROTOCOL_0_5, /* the oldest that may share a JetStream with this release */
};

/** The value of a feature is the first version that has it. */
enum rb_feature {
    /* A link's peer is a ringbus. It knows the queues of a change of leader, marks repeats, tells its lag in a PONG,
     * translates the names of accounts, and takes holds. An older one counts as a nats-server. */
    RB_FEATURE_RINGBUS = RB_PROTOCOL_PREVIOUS,
    RB_FEATURE_MARKS = RB_PROTOCOL_0_6,          /* of a link's peer: cluster/link/marks.h */
    RB_FEATURE_REPEATED_LOGIN = RB_PROTOCOL_0_6, /* likewise: cluster/link/login.c */
    /* Stores of earlier releases may lack these: a cluster's, and then a stream's. */
    RB_FEATURE_ANY_HOME = RB_PROTOCOL_0_3,         /* a replica need not be in its account's home */
    RB_FEATURE_POSITION_DETAILS = RB_PROTOCOL_0_5, /* a checkpoint has them with their position */
    RB_FEATURE_OBJECTS = RB_PROTOCOL_0_5,          /* js/state/objects.h */
    RB_FEATURE_NARROW_RELEASE = RB_PROTOCOL_0_5,   /* js/applied/retention.c */
};

static inline bool rb_protocol_has(uint32_t version, enum rb_feature feature)
{
    return version >= (uint32_t)feature;
}
