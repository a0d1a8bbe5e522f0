/* routes.h - one shard's routes to other servers, and the interest and messages on them.
 *
 * A peer is a destination like another shard: the accounts' interest tables have the interest of each peer;
 * a message for one goes to the shard that has the peer's route, and is written there. Messages from
 * a peer reach this node's clients only.
 */
#pragma once

#include "cluster/link/link.h"
#include "cluster/link/login.h"
#include "cluster/members/members.h"

/** The options that this shard's routes were made with, or were told. */
struct rb_route_terms {
    int32_t pool_size;
    enum rb_compression compression;
    uint64_t import, export, address, login; /* hashes */
    uint64_t gateway_logins;
    struct rb_login_mark mark;
};

struct rb_routes {
    struct rb_link_port port; /* the cluster's, for links of any kind */
    struct rb_core *core;
    struct rb_members *members;
    struct rb_dedicated *dedicated; /* the members' */
    /* Set by the owner: the version of this server's frames, and whether INFO offers them. */
    uint32_t frame_version;
    bool replicates;
    struct rb_list all;     /* by conn.link_all, in the order of their cids */
    struct rb_list dialers; /* by rb_dialer.item */
    struct rb_list lost;    /* registered routes that ended */
    struct rb_route *table[RB_PEERS_MAX][RB_ROUTE_SLOTS_MAX];
    uint64_t seen, reloads; /* the members' changes and reloads so far */
    struct rb_route_terms terms;
    struct rb_link_logins logins;  /* unlike `terms` they do not wait for the other shards */
    struct rb_login_mark demanded; /* of gossip, once a reload has changed the login */
    struct rb_url_list *urls[2];   /* for clients, and for those by websocket; NULL: none */
    struct rb_perms *perms;        /* made of `perms_of`; NULL: not made */
    const struct rb_cluster_options *perms_of;
    bool started, stopping;
    bool relieved; /* lame duck mode: queue groups with members elsewhere are withdrawn */
    /* Removes interest of peers that left from the sublists, in slices. */
    struct rb_chore sweep;
    uint64_t sweeping;
    uint32_t sweep_peer, sweep_account;
    struct rb_interest_walk sweep_walk;
    /* Copies of the members' names, so that a traced message takes no lock. */
    struct rb_route_name {
        uint32_t generation, protocol;
        char text[RB_PEER_NAME_MAX];
    } names[RB_PEERS_MAX];
};

extern const struct rb_link_kind rb_route_kind;

/**
 * Initializes zeroed routes, their port but for `admit` and `accept_bytes`, and the hooks of
 * core->cluster for messages and interest, whose `ctx` is `routes`.
 */
void rb_routes_init(struct rb_routes *routes, struct rb_core *core, struct rb_members *members);
void rb_routes_deinit(struct rb_routes *routes);
/** Applies changes of the members to the routes. False: there were none. */
bool rb_routes_update(struct rb_routes *routes);
/** After such changes: dials the routes that are missing, and tells clients the new addresses. */
void rb_routes_reconnect(struct rb_routes *routes);
/** True if routes share a shard. They cannot move, so they do not if an operator has asked for more of them. */
bool rb_routes_stay_together(const struct rb_core *core);
/** Puts the cluster's addresses into the INFO of new core->options. */
void rb_routes_put_urls(struct rb_routes *routes);
/** Applies new core->settings. */
void rb_routes_changed(struct rb_routes *routes);
/** Routes end; none is dialled any more. */
void rb_routes_stop(struct rb_routes *routes);

/** False: the cluster that the peer has named is another one, and the link is refused. */
bool rb_routes_check_cluster(struct rb_routes *routes, struct rb_link *link,
                             struct rb_slice theirs);
/** Fills in the route's part of a link of `rb_route_kind`. */
struct rb_route *rb_route_init(struct rb_routes *routes, struct rb_link *link);

/** A route, for monitoring. Slices live as long as the route. */
struct rb_route_report {
    const struct rb_conn *conn;
    struct rb_slice peer_id, peer_name;
    struct rb_slice account; /* the only account of the route; empty: all accounts of its slot */
    struct rb_slice compression;
    struct rb_slice import_json, export_json; /* the peer's permissions; empty: none */
    uint32_t slot;                            /* among the routes to this peer */
    bool dialled;                             /* by this server */
    bool configured; /* one of `routes` leads to the peer, whichever side has dialled */
};
/** Finds the registered route with the lowest cid above `after`. False: there is none. */
bool rb_routes_report(const struct rb_routes *routes, uint64_t after,
                      struct rb_route_report *ret_report);
/** Returns the cid of the route that messages of `account` take to `peer`; 0: not on this shard. */
uint64_t rb_routes_cid(const struct rb_routes *routes, uint32_t peer,
                       const struct rb_account *account);
