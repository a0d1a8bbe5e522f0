/* members.h - the servers of the cluster, as all shards of this node know them: the peers, and the
 * shard of each route to them.
 *
 *   FREE --first route registered--> PRESENT --a route lost, or renewed--> LEAVING
 *    ^------------------------its interest is removed-------------------------'
 *
 * 1. A peer has a number below RB_PEERS_MAX from its first route on. When a route that accounts
 *    share is lost, all end, and the number is given out again only when no interest table has
 *    interest of the peer left: so that interest never counts for another peer. A server that
 *    returns earlier gets another number. The loss of an account's own route concerns that account
 *    only.
 * 2. Routes are registered and lost a few times an hour: a lock guards all that. Functions with
 *    const members read atomics only. A turn, a message or a frame may call the others only after
 *    rb_members_changes has moved.
 * 3. When two servers dial each other at once, each has registered the link that it dialled before
 *    it hears of the other one. The one dialled by the server with the smaller id stays. A
 *    nats-server keeps its own, so this server gives way. The route that ends has carried nothing.
  * 4. Each change is counted and wakes all shards, which then handle their part of it.
 * 5. Servers of other clusters that share this one's JetStream are *distant*. They have no routes,
 *    and their numbers begin at RB_PEERS_MAX. Gateways list them; those behind a leaf node link
 *    introduce themselves (replication/hello.c).
 */
#pragma once

#include "cluster/link/endpoint.h"
#include "cluster/members/dedicated.h"
#include "cluster/members/options.h"
#include "core/core.h"

#define RB_MEMBER_TEXT_MAX RB_LINK_TEXT_MAX
/**
 * Slots of routes to one peer: first those that share the accounts, then one for each account with
 * a route of its own (dedicated.h).
 */
#define RB_ROUTE_SLOTS_MAX (RB_ROUTE_POOL_MAX + RB_ROUTE_PINNED_MAX)
#define RB_NO_SHARD UINT32_MAX
#define RB_MEMBERS_MAX (RB_PEERS_MAX + RB_JS_SERVERS_MAX) /* peers and distant servers */
#define RB_BEHIND_LEAF RB_GATEWAYS_MAX /* in place of the number of a server's cluster */

struct rb_gateway_table;
struct rb_members;

struct rb_members_options {
    uint32_t shard_count;
    const char *server_id, *server_name; /* must outlive the members */
    const char *cluster;                 /* NULL: a random name, which may be given up */
    uint64_t random;                     /* for the random name */
    struct rb_gateway_table *gateways;   /* NULL: there is no gateway block */
    /** Wakes a shard. Any thread. */
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};
[[nodiscard]] enum rb_err rb_members_create(const struct rb_members_options *options,
                                            struct rb_members **ret_members);
void rb_members_destroy(struct rb_members *members); /* NULL is allowed */

struct rb_gateway_table *rb_members_gateways(const struct rb_members *members);

/* Registration (members.c) */

/** Identifies a peer for ever: another one with the same number has another generation. */
struct rb_member_ref {
    uint32_t peer, generation;
};

/** Identifies a registered route for ever. */
struct rb_joined {
    struct rb_member_ref ref;
    uint32_t slot, serial;
};

/** The routes to a peer that share the accounts. */
struct rb_route_pool {
    uint32_t size : 8;         /* 0: one route, for all accounts */
    uint32_t spread : 8;       /* of those, routes on which this server sends its interest */
    uint32_t their_spread : 8; /* and those on which the peer does */
};

/** Whether and where a peer accepts replication links. */
struct rb_member_replication {
    uint32_t homes;                  /* 0: it accepts none */
    bool foreign_jetstream;          /* it is a nats-server with JetStream */
    char domain[RB_MEMBER_TEXT_MAX]; /* of its JetStream */
    struct rb_endpoint endpoint;
    char tls_host[RB_MEMBER_TEXT_MAX]; /* the name that its certificate must have */
};

/** The details with which a route is registered. */
struct rb_join {
    struct rb_slice server_id, server_name;
    struct rb_slice address; /* URL at which other servers dial the peer */
    struct rb_addr from;     /* the other end of the link, without its port */
    struct rb_slice info;    /* INFO for other peers; empty: they are not told */
    struct rb_route_pool pool;
    uint64_t dedicated; /* accounts with routes of their own, if this is the first route */
    int32_t slot;       /* the slot wanted; -1: the lowest free one */
    uint32_t shard;
    uint32_t protocol; /* of the peer (proto/protocol.h) */
    bool dialled;      /* by this server */
    bool explicit;     /* a configuration names the peer */
    bool renews;       /* the peer has given its other routes up */
    bool ringbus;      /* the peer is a ringbus server */
    struct rb_member_replication replication;
};

enum rb_join_result {
    RB_JOIN_OK,
    RB_JOIN_SELF,      /* the other side is this server itself */
    RB_JOIN_DUPLICATE, /* the slot has a route, or the peer has all its routes */
    /** Both have dialled: the other side gives up this route in favour of the other one. */
    RB_JOIN_YIELDS,
    RB_JOIN_NAME,    /* another peer has that server name */
    RB_JOIN_LEAVING, /* the number of a peer that left is still in use: try again a moment later */
    RB_JOIN_FULL,    /* the cluster has RB_PEERS_MAX peers already */
};
enum rb_join_result rb_members_join(struct rb_members *members, const struct rb_join *join,
                                    struct rb_joined *ret_joined);
/** Removes a registered route that ended. Its peer leaves, unless another route took the slot. */
void rb_members_lose(struct rb_members *members, const struct rb_joined *joined);
/**
 * Removes a registered route that this server dialled and that ended before the peer sent anything
 * on it: the peer refused the route, and stays if it has others.
 */
void rb_members_release(struct rb_members *members, const struct rb_joined *joined);
/** The new routes were not made, or the peer is silent: it leaves, and dials itself if it can. */
void rb_members_give_up(struct rb_members *members, struct rb_member_ref ref);
/**
 * Returns the peers that left since this shard's last call. The shard must remove their interest
 * from its sublists, then call rb_members_forgot.
 */
uint64_t rb_members_leaving(struct rb_members *members, uint32_t shard);
void rb_members_forgot(struct rb_members *members, uint32_t peer);

/** Counts a change that was made without the lock, and wakes the shards. */
void rb_members_notify(struct rb_members *members);
/** Number of changes so far. */
uint64_t rb_members_changes(const struct rb_members *members);
/** Returns the peers that get messages. */
uint64_t rb_members_live(const struct rb_members *members);
/** Returns the peers that are told interest: those, and the ones that will replace them. */
uint64_t rb_members_routed(const struct rb_members *members);
bool rb_members_is_there(const struct rb_members *members, struct rb_member_ref ref);
/** True if the route's peer is there, and no other route took its slot. */
bool rb_members_holds(const struct rb_members *members, const struct rb_joined *joined);
/** Returns the shard that has the route of a slot; RB_NO_SHARD: none. */
uint32_t rb_members_shard(const struct rb_members *members, uint32_t peer, uint32_t slot);
struct rb_route_pool rb_members_pool(const struct rb_members *members, uint32_t peer);
/** Returns the accounts with routes of their own; takes no lock. */
struct rb_dedicated *rb_members_dedicated(struct rb_members *members);
/** Returns the number of the server with that id; RB_PEERS_MAX: it is not there. */
uint32_t rb_members_peer(struct rb_members *members, struct rb_slice server_id);
static inline bool rb_members_has(struct rb_members *members, struct rb_slice server_id)
{
    return rb_members_peer(members, server_id) != RB_PEERS_MAX;
}

/* What is known of a peer (peers.c) */

/** How this server dials the other routes to a peer. */
struct rb_member_dial {
    struct rb_endpoint endpoint;
    bool anonymous;       /* no login is sent */
    bool by_address;      /* its certificate has the address, not the name of a configured route */
    uint32_t first_shard; /* shard of the first route */
};

enum rb_member_state { RB_MEMBER_FREE, RB_MEMBER_PRESENT, RB_MEMBER_LEAVING };

/** The peer that has a number, or had it last. */
struct rb_member {
    enum rb_member_state state;
    struct rb_member_ref ref;
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX], address[RB_MEMBER_TEXT_MAX];
    uint64_t order;    /* counts the peers as they join */
    uint32_t gateway;  /* of a distant server: its cluster's number */
    uint32_t protocol; /* of a peer (proto/protocol.h) */
    bool ringbus, explicit;
    bool accepted;      /* the peer dialled its first route */
    bool authenticated; /* one of the two has accepted the other's login */
    bool renews;        /* this server makes its routes anew */
    bool dials;         /* `dial` is set */
    struct rb_member_dial dial;
    struct rb_member_replication replication;
};
struct rb_member rb_members_get(struct rb_members *members, uint32_t peer);
/** False: the peer is not there, or may still refuse this server. */
static inline bool rb_member_is_authenticated(const struct rb_member *member)
{
    return member->state == RB_MEMBER_PRESENT && member->authenticated;
}
/** Notes that the first route works: all shards dial their part of the others. */
void rb_members_set_dial(struct rb_members *members, struct rb_member_ref ref,
                         const struct rb_member_dial *dial);
/** Notes an address at which this server has reached a peer that dialled first. */
void rb_members_set_replication(struct rb_members *members, struct rb_slice server_id,
                                const struct rb_member_replication *replication);
/** Notes that a configured route led to that server. */
void rb_members_set_explicit(struct rb_members *members, struct rb_slice server_id);
/** Copies the name of a peer that is a nats-server with JetStream. False: there is none. */
bool rb_members_foreign_jetstream(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX]);

/** Who connects at an address. */
enum rb_url_kind { RB_URLS_CLIENT, RB_URLS_WEBSOCKET, RB_URLS_LEAF, RB_URLS_GATEWAY, RB_URL_KINDS };

/** Sets the addresses of a peer, "host:port" each; `count` 0: it has none. */
void rb_members_set_urls(struct rb_members *members, struct rb_member_ref ref,
                         enum rb_url_kind kind, const struct rb_slice *urls, uint32_t count);
/** Writes the addresses of all peers that fit, each once and with a NUL. Returns the bytes. */
size_t rb_members_urls(struct rb_members *members, enum rb_url_kind kind, char *out, size_t cap);
/** This server ends its routes: peers that leave from now on live, and keep their addresses. */
void rb_members_stop(struct rb_members *members);

struct rb_member_gossip {
    size_t len;
    bool explicit, accepted; /* origin of its first route: dialled as configured, or by the peer */
};
/**
 * Copies the INFO of the first peer whose `order` is above *after, and sets *after to it. False:
 * there is none.
 */
bool rb_members_gossip(struct rb_members *members, uint64_t *after, uint32_t but, uint8_t *out,
                       size_t cap, struct rb_member_gossip *ret_gossip);

/** Counters of a registered route: its shard writes, any thread reads. */
struct rb_route_stats {
    uint64_t cid, in_msgs, in_bytes, out_msgs, out_bytes, pending_bytes;
    uint64_t traces; /* 1: the peer traces messages itself */
};
/** Takes no lock. */
void rb_members_set_stats(struct rb_members *members, const struct rb_joined *joined,
                          const struct rb_route_stats *stats);
/** Each number is whole, but they may be of different moments. */
struct rb_route_stats rb_members_stats(const struct rb_members *members, uint32_t peer,
                                       uint32_t slot);
/** Calls `visit` for every registered route, those of a peer in a row, with the lock held. */
typedef void (*rb_route_visit)(void *ctx, const char *peer_name,
                               const struct rb_route_stats *stats);
void rb_members_routes(struct rb_members *members, rb_route_visit visit, void *ctx);
struct rb_members_count {
    uint32_t peers, routes;
};
struct rb_members_count rb_members_count(const struct rb_members *members);

/* Distant servers (distant.c) */

/** The servers of this cluster that take frames, as other clusters are told. */
struct rb_roster {
    uint32_t count;
    struct rb_slice items[RB_PEERS_MAX + 1];
    char text[16384];
};
/** `homes` and `url` are this server's. Returns the bytes of `text`. */
size_t rb_members_roster(struct rb_members *members, uint32_t homes, struct rb_slice url,
                         struct rb_roster *ret_roster);
/** Replaces the servers of the cluster with that number. `tls_host`: its certificates' name. */
void rb_members_set_distant(struct rb_members *members, uint32_t gateway,
                            const struct rb_slice *roster, uint32_t count, const char *tls_host);
/**
 * Adds a server behind a leaf node link. It replaces another one with its name, unless that was heard
 * from `quiet_ns` on. False: nothing has changed.
 */
bool rb_members_meet(struct rb_members *members, const struct rb_member *about, uint64_t now_ns,
                     uint64_t quiet_ns);
/** Removes such a server. Harmless when it has left. */
void rb_members_part(struct rb_members *members, struct rb_member_ref ref);
/** When a distant server was heard last. These two take no lock. */
uint64_t rb_members_heard(const struct rb_members *members, uint32_t peer);
void rb_members_set_heard(struct rb_members *members, uint32_t peer, uint64_t now_ns);

/** What this server's links of the system account have found out; it only grows. These four take no lock. */
enum rb_hub { RB_HUB_UNKNOWN, RB_HUB_APART, RB_HUB_SHARES };
enum rb_hub rb_members_hub(const struct rb_members *members);
void rb_members_set_hub(struct rb_members *members, enum rb_hub hub);
/** True if this server's meta group has a server that is no edge. */
bool rb_members_is_joined(const struct rb_members *members);
void rb_members_set_joined(struct rb_members *members, bool joined);

/** True if a distant server has that number. */
bool rb_members_is_distant(const struct rb_members *members, uint32_t peer);

/* Reloads (renew.c) */

/** Notes that all shards have new options; each then looks at its routes. */
void rb_members_reload(struct rb_members *members);
/** Number of those reloads. */
uint64_t rb_members_reloads(const struct rb_members *members);
/**
 * Notes that the routes to a peer must be made anew. A nats-server leaves at once, since it takes no
 * others before; a ringbus server when the new ones are complete. Harmless when it has left.
 */
void rb_members_renew(struct rb_members *members, struct rb_member_ref ref);
/** True if the routes of that peer are to be replaced, or were. */
bool rb_members_renews(struct rb_members *members, struct rb_member_ref ref);
/** True if the server with that id is to be dialled anew for that reason. */
bool rb_members_renews_server(struct rb_members *members, struct rb_slice server_id);
/** Notes that the peer has sent all its interest on a route. */
void rb_members_complete(struct rb_members *members, const struct rb_joined *joined);
/** True if the new routes are complete: the peer is to confirm what was sent on the old ones. */
bool rb_members_ends(const struct rb_members *members, struct rb_member_ref ref);
/** Notes that it has, for one of them. */
void rb_members_confirm(struct rb_members *members, const struct rb_joined *joined);

/* This server's address, and names (names.c) */

/** Sets the address that the route listener is bound to. */
void rb_members_set_listener(struct rb_members *members, const struct rb_addr *bound);
struct rb_addr rb_members_listener(struct rb_members *members);
/** Its port; 0: none yet. */
uint16_t rb_members_port(const struct rb_members *members);

/** The cluster's name; `dynamic`: a random one, not configured. */
struct rb_cluster_name {
    bool dynamic;
    char text[RB_MEMBER_TEXT_MAX];
};
void rb_members_name(const struct rb_members *members, struct rb_cluster_name *ret_name);
/** Adopts the name of a peer that refused this server for its random one. */
void rb_members_adopt_name(struct rb_members *members, struct rb_slice server_id,
                           struct rb_slice name);
/**
 * Compares the cluster `theirs` of the peer `server_id` with this one. False: another cluster. A
 * random name gives way to a configured one, and to a greater random one; then all other peers
 * leave, and get the new name when they return.
 */
bool rb_members_same_cluster(struct rb_members *members, struct rb_slice server_id,
                             struct rb_slice theirs, bool dynamic);

/** That server (empty: not known) has refused a route, since another one has this server's name.
 * The other one's own refusal does not count, since the two refuse each other. */
void rb_members_set_refuser(struct rb_members *members, const char *name);
/** Copies its name. False, without the lock: there was no such refusal since the last call. */
bool rb_members_take_refuser(struct rb_members *members, char out[RB_MEMBER_TEXT_MAX]);

/** Begins to probe the peer with that name. Returns the probe's number; 0: none was begun. */
uint32_t rb_members_begin_probe(struct rb_members *members, const char *name,
                                struct rb_member_ref *ret_ref);
/** Returns the number of the probe that a peer is under; 0: none. */
uint32_t rb_members_probe(const struct rb_members *members, uint32_t peer);
/** The peer has answered that probe. Takes no lock. */
void rb_members_end_probe(struct rb_members *members, uint32_t peer, uint32_t probe);
