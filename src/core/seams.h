/* seams.h - the tables of functions through which a core reaches what lies above it: other shards,
 * other servers, leaf nodes, other clusters, MQTT, and its owner. They are filled at the start. */
#pragma once

#include "core/msg.h"
#include "core/sublist/interest.h"
#include "proto/header.h"

enum rb_trace_kind : uint8_t;
struct rb_account;
struct rb_event;
struct rb_leaf_entry;
struct rb_replication;
struct rb_replication_user;
struct rb_way;

#define RB_TRACE_LEVELS 8
/** Sent with a traced message to another shard, and returned with that shard's report. */
struct rb_trace_tag {
    uint32_t id;      /* of the publisher's shard; 0: none */
    uint32_t account; /* id, in which it was published */
    uint8_t shard;    /* the publisher's */
    uint8_t level : 7, only : 1;
};

/** A finished trace, as pieces of JSON. */
struct rb_trace_document {
    struct rb_account *account; /* in which it is published */
    struct rb_slice destination;
    enum rb_encoding encoding;
    uint32_t hops;           /* other servers that it was sent to */
    struct rb_slice request; /* an object */
    struct rb_slice ingress; /* the members of an object */
    struct rb_slice error;   /* of ingress, as plain text; empty: none */
    struct rb_slice events;  /* further objects with commas between; empty: none */
};

/** The part of a trace that another shard has seen. */
struct rb_trace_report {
    uint32_t sent_on;  /* to further shards */
    uint32_t left_out; /* events without room */
    uint32_t hops;     /* other servers that it has sent the message to */
};

enum rb_forward_to {
    RB_FORWARD_CLIENTS, /* as rb_core_shards.msg, for a traced message */
    RB_FORWARD_PEERS,   /* `number`: their set; `mark`: the origin (deliver/way.h) */
    RB_FORWARD_LEAFS, /* `from` and `mark`: the way and origin; `number`: hops of a trace so far */
    RB_FORWARD_GATEWAYS, /* `number` and `mark` are the gateways' own */
};

/** What another shard is to do with a message. */
struct rb_forward {
    uint64_t number;
    struct rb_trace_tag tag; /* for the shard's report */
    uint8_t to, from;
    struct rb_slice mark; /* last: mail has its bytes instead */
};

/** The weight of `dest` for a key of an account's interest table has changed (account/share.h). */
struct rb_interest_notice {
    struct rb_interest_key key;
    uint8_t dest;
    bool added; /* else it is 0 */
    bool for_routes, for_gateways;
};

/** A receiver has named a feeder at its gate (conn/feeders.h). */
struct rb_feeder_notice {
    uint64_t cid; /* of the link; 0: it is a window */
    uint64_t ticket, since_ns;
    uint32_t id;
};

/** How the core reaches the other shards of its node. `account` is an account's id. */
struct rb_core_shards {
    /** Sends `msg` to `shard`, with the queue groups in which the shard must choose a member. */
    void (*msg)(void *ctx, uint32_t shard, uint32_t account, const struct rb_msg *msg,
                const struct rb_slice *queues, uint32_t queue_count);
    /** Sends a notice to a set of shards, which call rb_account_notice. */
    void (*interest)(void *ctx, uint64_t shards, uint32_t account,
                     const struct rb_interest_notice *notice);
    /** Sends `msg` to `shard`, which calls rb_deliver_forwarded. False: not sent. */
    bool (*forward)(void *ctx, uint32_t shard, const struct rb_forward *forward, uint32_t account,
                    const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count);
    /**
     * Sends a report to the shard that `tag` names, which may be this one. `events`: see
     * rb_trace_document.
     */
    void (*report)(void *ctx, const struct rb_trace_tag *tag, struct rb_trace_report report,
                   struct rb_slice events);
    /**
     * Sends another server's frame to the shard that it is for, which calls cluster.frame. `mark`
     * is the cluster's. False: not sent.
     */
    bool (*frame)(void *ctx, uint32_t to, struct rb_slice mark, struct rb_slice body);
    /** Sends a notice to `shard`, which calls rb_feeders_notice. False: not sent. */
    bool (*hold)(void *ctx, uint32_t shard, const struct rb_feeder_notice *notice);
    /** Returns a phase (cut.h) that begins soon. A match in it or later sees this shard's present interest. */
    uint64_t (*cut)(void *ctx);
    /** True once all shards have published what they matched before that phase. */
    bool (*is_past)(void *ctx, uint64_t phase);
    void *ctx;
};

#define RB_PEER_NAME_MAX 256
/** What the core knows of another server, mostly for traces. */
struct rb_peer_about {
    char name[RB_PEER_NAME_MAX];
    enum rb_trace_kind kind;
    uint64_t cid;      /* of the connection that the message would take */
    bool traces;       /* the server reports traces itself */
    bool spares_plain; /* a peer that keeps RB_MSG_QUEUES_ONLY from its plain subscribers */
    bool takes_marks;  /* a peer that counts rb_msg.passes */
};

/**
 * How the core reaches the other servers of its cluster, its peers. Zeroed: there is no cluster.
 */
struct rb_core_cluster {
    /** Connected peers: others get nothing, even if the sublists still have their interest. */
    uint64_t live;
    uint64_t lower;    /* those with a lower server id than this server */
    char node_hash[9]; /* of this server (proto/node_hash.h) */
    uint64_t told;     /* `live` when hooks.peers was called last */
    /**
     * Sends `msg` to a set of peers, with the queue groups in which each must choose a member.
     * `origin`: see struct rb_way. False: sent to none.
     */
    bool (*msg)(void *ctx, uint64_t peers, struct rb_account *account, const struct rb_msg *msg,
                struct rb_slice origin, const struct rb_slice *queues, uint32_t queue_count);
    /** As msg, for what another shard has passed to this one (rb_core_shards.forward). */
    void (*mailed)(void *ctx, uint64_t peers, struct rb_account *account, const struct rb_msg *msg,
                   struct rb_slice origin, const struct rb_slice *queues, uint32_t queue_count);
    /** Describes a peer. False: the peer is gone. */
    bool (*about)(void *ctx, uint32_t peer, const struct rb_account *account,
                  struct rb_peer_about *ret_about);
    /** Takes a connection to the route port. */
    void (*accept)(void *ctx, const struct rb_event *event);
    /**
     * Tells peers that the server entered lame duck mode and will close its clients: they take
     * queue groups over.
     */
    void (*lame_duck)(void *ctx);
    void (*relieve)(void *ctx);
    /** Returns the shards whose routes announce this node's interest in an account. */
    uint64_t (*listeners)(void *ctx, const struct rb_account *account);
    /** The interest of this node, or of its leaf nodes, has changed. */
    void (*interest)(void *ctx, struct rb_account *account, const struct rb_interest_key *key);
    /**
     * Lets `user` exchange frames with other servers (core/replication.h). Call for all shards of the
     * node before its listener is bound, or for none: INFO says whether a server takes frames.
     * NULL: there is no user yet, or it ends, and hears of nothing any more. *ret_replication works as
     * long as the cluster, and refuses frames while there is no user; NULL: not wanted.
     */
    void (*replicate)(void *ctx, const struct rb_replication_user *user,
                      struct rb_replication *ret_replication);
    /** Takes a frame that arrived on another shard (rb_core_shards.frame). */
    void (*frame)(void *ctx, struct rb_slice mark, struct rb_slice body);
    void *ctx;
};

/** Whose interest has changed. */
enum rb_interest_source {
    RB_INTEREST_NODE,    /* of clients and functions of this server, on any shard */
    RB_INTEREST_PEER,    /* of another server's */
    RB_INTEREST_GATEWAY, /* of another cluster's */
    RB_INTEREST_LEAF,    /* of a leaf node's, on this server or a peer */
};

/** A change of interest that has just been made in an account. Slices are borrowed for the call. */
struct rb_interest_news {
    struct rb_slice subject, queue; /* `queue` may be one of the server's own (account/sub.h) */
    enum rb_interest_source source;
    bool added;                        /* else removed; of plain interest only */
    const struct rb_leaf_entry *entry; /* of RB_INTEREST_LEAF, with its new weight */
};

/** How the core reaches this shard's leaf node connections. Zeroed: the server has none. */
struct rb_core_leafs {
    /** Takes a connection to the leaf node port. */
    void (*accept)(void *ctx, const struct rb_event *event);
    /** Takes a WebSocket connection over that has asked for "/leafnode"; NULL: none may. */
    void (*adopt)(void *ctx, struct rb_conn *conn);
    void (*interest)(void *ctx, struct rb_account *account, const struct rb_interest_news *news);
    /**
     * Writes `msg` to a connection, with the queue groups in which the other side must choose a
     * member. False: not written, since permissions forbid it or the connection ends.
     */
    bool (*msg)(struct rb_conn *conn, const struct rb_msg *msg, const struct rb_slice *queues,
                uint32_t queue_count);
    /** True if permissions let a message pass to the connection. */
    bool (*permits)(struct rb_conn *conn, struct rb_slice subject, struct rb_slice queue);
    /** Returns the connection with that cid; NULL: this shard has none. */
    struct rb_conn *(*find)(void *ctx, uint64_t cid);
    /** The account of a connection has a new policy, which still admits its user. */
    void (*renew)(struct rb_conn *conn);
    /** Lame duck mode is about to close the clients: leaf nodes go to other servers, too. */
    void (*relieve)(void *ctx);
    void *ctx;
};

/** How the core reaches other clusters. Zeroed: the server has no gateways. */
struct rb_core_gateways {
    /** Clusters with an outbound connection, by their numbers: the interest of others is stale. */
    uint64_t live;
    /** Takes a connection to the gateway port. */
    void (*accept)(void *ctx, const struct rb_event *event);
    /** True if another cluster has that name. */
    bool (*knows)(void *ctx, struct rb_slice name);
    /** Returns the shards with inbound connections. */
    uint64_t (*listeners)(void *ctx);
    /** This cluster has got its first interest in a key, or has lost some. */
    void (*interest)(void *ctx, struct rb_account *account,
                     const struct rb_interest_notice *notice);
    /** A subscription of this cluster is about to be added, by this shard. */
    void (*subscribed)(void *ctx, const struct rb_account *account, struct rb_slice subject);
    /**
     * Sends a message that has entered the cluster here to the clusters that want it; a subject
     * with "_GR_." in front, to the cluster that it names. `way` tells which queue groups are
     * still open (deliver/way.h). False: sent to none.
     */
    bool (*msg)(void *ctx, struct rb_account *account, const struct rb_msg *msg,
                const struct rb_way *way);
    /** Takes a message to "_GR_." that a route or a gateway has brought. `origin`: as in way.h. */
    void (*reply)(void *ctx, struct rb_account *account, const struct rb_msg *msg,
                  struct rb_slice origin);
    /** Takes what another shard has passed to this one (rb_core_shards.forward). */
    void (*mailed)(void *ctx, const struct rb_forward *forward, struct rb_account *account,
                   const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count);
    void *ctx;
};

/** How the core reaches MQTT. Zeroed: the server has no such listener. */
struct rb_core_mqtt {
    /** Takes a client of an MQTT type over, whose codec is open, by giving it another kind. */
    void (*open)(void *ctx, struct rb_conn *conn);
    /** A service import has brought a message with headers into `account`. */
    void (*imported)(struct rb_account *account, const struct rb_msg *msg);
    void *ctx;
};

/**
 * Calls from the core to its owner; any may be NULL. Called inside a step: do not call back into
 * the connection.
 */
struct rb_core_hooks {
    void (*conn_up)(void *ctx, struct rb_conn *conn);   /* bound to its account */
    void (*conn_down)(void *ctx, struct rb_conn *conn); /* of every connection that was up, once */
    void (*auth_failed)(void *ctx, struct rb_conn *conn);
    /** The auth callout service in `account` has refused `conn`, or has not answered. */
    void (*callout_failed)(void *ctx, struct rb_conn *conn, struct rb_account *account,
                           const char *why);
    /**
     * In operator mode: asks for an account's JWT. Unless `cid` is 0, rb_login_resolved follows in a
     * later turn. False: it was not asked.
     */
    bool (*want_account)(void *ctx, struct rb_slice name, uint64_t cid);
    /** Exists on this shard from here on. */
    void (*account_up)(void *ctx, struct rb_account *account);
    /** See rb_account_serve. Set if account_up is. */
    void (*serve_account)(void *ctx, struct rb_account *account);
    /** Ends its services: it needs none, is not in the configuration any more, or the core ends. */
    void (*account_down)(void *ctx, struct rb_account *account);
    /** Has the imports and mappings of new settings. */
    void (*account_settled)(void *ctx, struct rb_account *account);
    void (*conn_ended)(
        void *ctx, struct rb_conn *conn); /* every connection, up or not: for /connz?state=closed */
    /**
     * Interest in `subject` was added or removed; it may be one that this shard watches
     * (rb_account_watch). The slice is valid until the next call on the account.
     */
    void (*interest)(void *ctx, struct rb_account *account, struct rb_slice subject);
    void (*traced)(void *ctx, const struct rb_trace_document *document); /* to be published */
    void (*peers)(void *ctx);                                            /* cluster.live changed */
    void *ctx;
};
