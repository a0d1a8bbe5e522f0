/* gateway_inside.h - shared by the files of this room.
 *
 *   outbound:  AWAITS_INFO --INFO--> LOGGING_IN --PONG, interest or INFO--> ESTABLISHED
 *   inbound:   AWAITS_INFO --INFO------------------------------------------------^
 *
 * 1. Messages flow from the side that dialled, interest towards it.
 * 2. The shard that dials a cluster is the only source of its interest in the interest tables. It withdraws
 *    that interest when the connection is lost, and dials again only afterwards.
 */
#pragma once

#include "cluster/gateway/gateways.h"
#include "cluster/gateway/options.h"
#include "cluster/link/dialer.h"
#include "cluster/members/gateway_table.h"
#include "cluster/members/members.h"
#include "cluster/replication/frame.h"
#include "cluster/replication/replicator.h"
#include "core/account/share.h"
#include "core/account/replies.h"
#include "core/deliver/way.h"
#include "proto/node_hash.h"

#define RB_GATEWAY_HASH_LEN 6     /* of a cluster's name or a server's id in "_GR_." */
#define RB_GATEWAY_REPLY_MAX 4096 /* longer reply subjects are not mapped */

enum rb_gateway_state { RB_GATEWAY_AWAITS_INFO, RB_GATEWAY_LOGGING_IN, RB_GATEWAY_ESTABLISHED };

/** An account whose interest a connection has carried. */
struct rb_gateway_account {
    bool used;
    uint32_t id, sub_count, queue_count;
};

/** One connection. */
struct rb_gateway {
    struct rb_link link; /* `peer_cluster` is the other cluster's name */
    struct rb_gateways *gateways;
    struct rb_gateway_ref ref; /* of an inbound one: once it is established */
    enum rb_gateway_state state;
    bool outbound;
    struct rb_gateway_outbound about;    /* of an inbound one only `ringbus` is set */
    struct rb_account *last;             /* the last operation's; NULL: none yet */
    struct rb_gateway_account *accounts; /* by rb_account_slot() */
    uint32_t account_cap;
    struct rb_watermark mark; /* only counts its PINGs and PONGs */
    uint64_t sub_count;
    uint64_t counted_msgs, counted_bytes; /* that the table has */
    /* Of an inbound one: */
    uint64_t gossiped;
};

/** Another cluster, as one shard knows it. */
struct rb_gateway_slot {
    struct rb_gateway *outbound;   /* established, on this shard; NULL: none */
    uint32_t shard;                /* which dials it */
    uint64_t neighbours;           /* all clusters of that shard */
    struct rb_gateway_about about; /* a copy of the table's */
    char hash[RB_NODE_HASH_LEN + 1];
    /* On the shard that dials it: */
    struct rb_link_port port;
    struct rb_gateways *gateways;
    struct rb_dialer *dialer; /* NULL: none was needed yet */
    bool sweeping;            /* its interest is being withdrawn */
    uint32_t sweep_at;
    struct rb_chore sweep;
    struct rb_interest_walk walk;
};

/** A server of this cluster. */
struct rb_gateway_peer {
    struct rb_member_ref ref;
    char id_hash[RB_NODE_HASH_LEN + 1];
};

struct rb_gateways {
    struct rb_core *core;
    struct rb_gateway_table *table;
    struct rb_members *members;       /* NULL: the server has no cluster block */
    struct rb_replicator *replicator; /* the same */
    uint64_t seen, members_seen;      /* changes of the table and the members */
    struct rb_link_port port;         /* of inbound connections */
    struct rb_list all;               /* by conn.link_all, in the order of their cids */
    uint32_t inbound_count;           /* of those, established */
    struct rb_link_logins accepted;
    uint64_t logins;        /* the count of the table as last seen */
    uint64_t settled_login; /* as in rb_link_options */
    bool stopping;
    bool peer_jetstream; /* another server of this cluster has had JetStream */
    uint64_t info_hash;  /* of the parts of INFO that change */
    uint64_t apart;      /* live clusters that have another JetStream */
    char peer_domain[RB_LINK_TEXT_MAX];
    struct rb_log_limit jetstream_limit;
    struct rb_match_hint hint;
    struct rb_gateway_slot slots[RB_GATEWAYS_MAX];
    struct rb_gateway_peer peers[RB_PEERS_MAX];
    /* replies.c */
    uint8_t
        reply[RB_REPLY_PREFIX_LEN + RB_GATEWAY_REPLY_MAX]; /* begins with this server's prefix */
    /* Of the message under way: the cluster chosen for each queue group, and the groups of one. */
    uint8_t chosen[RB_MAIL_QUEUES_MAX];
    struct rb_slice queues[RB_MAIL_QUEUES_MAX];
};

static inline const struct rb_gateway_options *
rb_gateways_options(const struct rb_gateways *gateways)
{
    return gateways->core->settings->gateway;
}

static inline struct rb_gateway *rb_gateway_of(const struct rb_link *link)
{
    return RB_CONTAINER(link, struct rb_gateway, link);
}

static inline struct rb_gateway_slot *rb_gateway_slot(const struct rb_gateway *gateway)
{
    return &gateway->gateways->slots[gateway->ref.number];
}

/** Returns the connection after `gateway`, or the first one; NULL: there is none. */
static inline struct rb_gateway *rb_gateway_next(const struct rb_gateways *gateways,
                                                 const struct rb_gateway *gateway)
{
    const struct rb_list *item =
        gateway == NULL ? gateways->all.next : gateway->link.conn.link_all.next;
    return item == &gateways->all ? NULL : rb_gateway_of(rb_link_in(item));
}

/** True for an inbound connection that is told interest and gossip. */
static inline bool rb_gateway_listens(const struct rb_gateway *gateway)
{
    return !gateway->outbound && gateway->state == RB_GATEWAY_ESTABLISHED &&
           rb_conn_open(&gateway->link.conn);
}

/* gateways.c */
/** Returns the index of a cluster in the options' `remotes`; `remote_count`: it is not there. */
uint32_t rb_gateways_configured(const struct rb_gateways *gateways, const char *name);
/** The options of links, with the gateway block's own TLS. */
struct rb_link_options rb_gateways_link_options(const struct rb_gateways *gateways);

/* gateway.c */
extern const struct rb_link_kind rb_gateway_kind;
struct rb_gateway *rb_gateway_init(struct rb_gateways *gateways, struct rb_link *link);
void rb_gateway_ping(struct rb_gateway *gateway);
/** Tells all shards `about` of an outbound connection, if it is established. */
void rb_gateway_publish(const struct rb_gateway *gateway);
/** Returns the account that `op` names; NULL: the configuration has none. */
struct rb_account *rb_gateway_account(struct rb_gateway *gateway, const struct rb_route_op *op);

/* handshake.c */
/** Fills in the functions of the port for inbound connections. */
void rb_gateways_hook_port(struct rb_link_port *port);
void rb_gateway_read_info(struct rb_gateway *gateway, struct rb_slice json);
/** The other side has accepted the login of an outbound connection. */
void rb_gateway_confirm(struct rb_gateway *gateway);
/** Tells inbound connections what is new about this cluster and others. */
void rb_gateways_send_news(struct rb_gateways *gateways);

/* dial.c */
void rb_gateway_slot_init(struct rb_gateway_slot *slot, struct rb_gateways *gateways);
/** After a change of the login: forgets what only discovery has said of the cluster. */
void rb_gateway_slot_forget(struct rb_gateway_slot *slot);
/** Dials or hangs up as `about` requires, on the shard of the slot. `before`: what it was. */
void rb_gateway_slot_update(struct rb_gateway_slot *slot, const struct rb_gateway_about *before);

/* interest.c */
/** As rb_core_gateways.interest. */
void rb_gateways_tell_interest(void *ctx, struct rb_account *account,
                               const struct rb_interest_notice *notice);
/** As rb_core_gateways.listeners. */
uint64_t rb_gateways_listeners(void *ctx);
/** Counts an established inbound connection in or out. */
void rb_gateways_count_inbound(struct rb_gateways *gateways, bool in);
/** Begins to tell an inbound connection all interest. */
void rb_gateway_replay(struct rb_gateway *gateway);
void rb_gateway_apply_interest(struct rb_gateway *gateway, const struct rb_route_op *op);
/** Withdraws a cluster's interest in slices, and dials again. */
void rb_gateway_sweep(struct rb_gateway_slot *slot);

/* messages.c */
void rb_gateways_hook_messages(struct rb_core_gateways *hooks);
void rb_gateway_deliver(struct rb_gateway *gateway, const struct rb_route_op *op);

/* replies.c */
void rb_gateways_init_replies(struct rb_gateways *gateways);
/** As rb_core_gateways.subscribed. */
void rb_gateways_note_recent(void *ctx, const struct rb_account *account, struct rb_slice subject);
/** Returns the reply subject for another cluster, valid until the next call. */
struct rb_slice rb_gateways_map_reply(struct rb_gateways *gateways,
                                      const struct rb_account *account, struct rb_slice reply);
/** Returns the live cluster that a mapped subject names, as a set. */
uint64_t rb_gateways_named_by(const struct rb_gateways *gateways, struct rb_slice mapped);
/** As rb_core_gateways.reply. */
void rb_gateways_take_reply(void *ctx, struct rb_account *account, const struct rb_msg *msg,
                            struct rb_slice origin);

/* jetstream.c */
/** Fills in what INFO says of JetStream, and returns a hash of that. `roster` NULL: no servers. */
uint64_t rb_gateways_describe_jetstream(const struct rb_gateways *gateways,
                                        struct rb_roster *roster, struct rb_info *info);
/** As rb_core_gateways.knows. */
bool rb_gateways_knows(void *ctx, struct rb_slice name);
bool rb_gateways_is_apart(const struct rb_gateways *gateways, const struct rb_gateway_about *about);
/** Notes what an INFO or a subscription on an outbound connection says of JetStream there. */
void rb_gateway_note_jetstream(struct rb_gateway *gateway, const struct rb_info *info);
void rb_gateway_note_subject(struct rb_gateway *gateway, struct rb_slice subject);
/** Returns those of `apart` that must not get a message. */
uint64_t rb_gateways_barred(struct rb_gateways *gateways, struct rb_slice subject);
/** False: the message is meant for the JetStream of the cluster that it comes from. */
bool rb_gateway_may_enter(const struct rb_gateway *gateway, struct rb_slice subject);
