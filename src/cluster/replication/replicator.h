/* replicator.h - one shard as a home: its replication links, which carry frames between the homes
 * of different servers (core/replication.h).
 *
 *   user --send()--> sender --link, one per peer and channel--> any shard of the peer
 *                                                                            |
 *                               user <--take()-- home <------- mail ---------'
 *
 * 1. Each home dials for what it sends: a link for each channel to a peer, which the frames for all
 *    its homes share. The peer answers PINGs on them, nothing else. So both sides never have to
 *    agree on who dials, and no channel has two links.
 * 2. The peer's kernel decides which shard accepts a link. Frames name the home that they are for,
 *    and go there by mail.
 * 3. The links of a home are numbered. A home delivers no frame of an older link after one of a
 *    newer: those that were still in the mail when the older one broke are lost like others.
 * 4. The user hears of a server before its first frame, and of no frame after the server has left.
 * 5. A distant server (members.h) is dialled at its gateway port, with the gateways' TLS and login.
 * 6. Frames for a server that cannot be dialled take the *tunnel*: they are messages of the system
 *    account, which routes, gateways and leaf node links carry. The tunnel counts as a link.
 */
#pragma once

#include "cluster/link/link.h"
#include "cluster/members/members.h"
#include "core/account/sub.h"
#include "core/replication.h"

/** Bytes that may wait on one link. */
#define RB_REPLICATION_PENDING_MAX (8u << 20)

/** What a server that takes frames subscribes to in the system account. */
enum rb_tunnel_subject {
    RB_TUNNEL_OWN, /* pieces for this server */
    RB_TUNNEL_HELLOS,
    RB_TUNNEL_FROM_EDGES, /* requests to JetStream (core/deliver/extension.h), like the next */
    RB_TUNNEL_FROM_HUB,
    RB_TUNNEL_SUBJECTS
};

/** One home's end of the tunnel. */
struct rb_tunnel {
    struct rb_account *account; /* NULL: closed */
    uint64_t address;           /* of this server: a hash of its id */
    struct rb_internal_sub subs[RB_TUNNEL_SUBJECTS];
    uint32_t sub_count, extension; /* the second as in the settings, when they were made */
    struct rb_timer timer;
    struct rb_list watched; /* struct rb_outflow */
    uint64_t hello_ns;      /* home 0: of its last hello */
};

struct rb_replicator {
    struct rb_core *core;
    struct rb_members *members;
    struct rb_link_port *port;
    struct rb_link_port *gateway_ports[RB_GATEWAYS_MAX]; /* for distant servers, by cluster */
    struct rb_replication_user user;
    bool used; /* `user` is set: frames are sent and delivered */
    struct rb_replication_peer *peers[RB_MEMBERS_MAX];
    struct rb_list links; /* by conn.link_all */
    uint64_t serial;      /* of the last link dialled */
    uint64_t seen;        /* the members' changes that `peers` reflects */
    struct rb_log_limit fail_limit;
    struct rb_tunnel tunnel;
};

extern const struct rb_link_kind rb_replication_inbound;

void rb_replicator_init(struct rb_replicator *home, struct rb_link_port *port,
                        struct rb_members *members);
/** See rb_core_cluster.replicate and .frame. */
void rb_replicator_use(struct rb_replicator *home, const struct rb_replication_user *user,
                       struct rb_replication *ret_replication);
void rb_replicator_mail(struct rb_replicator *home, struct rb_slice mark, struct rb_slice body);
/** Adds the peers that came and removes those that left, if the members have changed. */
void rb_replicator_update(struct rb_replicator *home);
/** Call when the core has new settings. */
void rb_replicator_changed(struct rb_replicator *home);
/** Handles a timer of kind RB_TIMER_TUNNEL. */
void rb_tunnel_timer(struct rb_core *core, struct rb_timer *timer);
/** Admits a link whose CONNECT asks for frames, or refuses it. */
void rb_replicator_admit(struct rb_replicator *home, struct rb_link *link);

/** Frames and their bytes, without heads, since the peer came. */
struct rb_channel_stats {
    uint64_t in_frames, in_bytes, out_frames, out_bytes;
    uint64_t refused; /* times that too much waited */
};

/** One channel with a peer, for monitoring. Slices live until the peer leaves. */
struct rb_channel_report {
    struct rb_slice peer_id, peer_name;
    uint32_t channel;               /* enum rb_channel */
    bool connected;                 /* this shard has a link for what it sends, or the tunnel */
    uint64_t pending_bytes, rtt_ns; /* of that link */
    struct rb_channel_stats stats;
};
/** "votes", "entries", "snapshots" or "notes". */
const char *rb_channel_name(uint32_t channel);
/** Fills in the next one; *at begins at 0. False: there is none. */
bool rb_replicator_report(const struct rb_replicator *home, uint32_t *at,
                          struct rb_channel_report *ret_report);
