/* inside.h - shared by the files of the cluster.
 *
 *   cluster.c   the shard's part: hooks of the core, changes by other shards, peers that left
 *   route.c     one connection: its states, its input and output
 *   greet.c     INFO and CONNECT: identity of the other side, acceptance, slot
 *   cert.c      servers that are identified by their certificates
 *   compress.c  compression of a route
 *   interest.c  this node's interest, told to a peer: all of it at first, then every change
 *   permits.c   what the permissions let pass
 *   origins.c   interest of a peer's leaf nodes beside that of its clients
 *   move.c      accounts that get a route of their own, or return, while servers run
 *   dial.c      targets of the routes, and when to dial them
 *   targets.c   configured routes that stand for several servers
 *   claim.c     a server that claims the name of a peer
 *   urls.c      addresses for clients, of this server and of all
 *   report.c    routes for monitoring
 *
 * Connections for frames between homes are a subject of their own: lane_inside.h.
 */
#pragma once

#include "base/chore.h"
#include "base/list.h"
#include "cluster/cluster.h"
#include "cluster/members/discovery.h"
#include "cluster/link/lookup.h"
#include "core/account/account.h"
#include "core/client/client.h"
#include "core/conn/conn.h"
#include "core/deliver/deliver.h"
#include "proto/route.h"

/** Timers of kind RB_TIMER_CLUSTER belong to dialers. */
struct rb_dialer;
struct rb_lane_conn;
struct rb_lane_home;

/* `gossip_mode` of INFO: other peers are not told of the server, or are told in any case. */
#define RB_GOSSIP_DISABLED 1u
#define RB_GOSSIP_OVERRIDE 2u

/** Attempts in quick succession to reach a certain server at an address that several share. */
#define RB_ASTRAY_ATTEMPTS 200u
#define RB_ASTRAY_NS UINT32_C(10000000)

/*   DIALLING --connected--> OPENING --TLS done--> GREETING --INFO and CONNECT in order--> READY
 *       `------------------------`---------------------`--error, refused, time out--`--> (ends)
 */
enum rb_route_state { RB_ROUTE_DIALLING, RB_ROUTE_OPENING, RB_ROUTE_GREETING, RB_ROUTE_READY };

/** One connection to another server. */
struct rb_route {
    struct rb_conn conn; /* first: the core's */
    struct rb_cluster *cluster;
    enum rb_route_state state;
    struct rb_route_parser parser;
    struct rb_dialer *dialer; /* NULL: the other side dialled */
    bool got_connect, got_info, sent_info;
    bool is_local;            /* it was dialled from the address that it goes to */
    bool astray;              /* it has led to another server than the one that was meant */
    uint64_t pinged_in_msgs;  /* conn.in_msgs at the last PING of its timer */
    uint32_t doubt;           /* claim.c: input ends this doubt of the peer; 0: none */
    char why[RB_LED_WHY_MAX]; /* it ends, where that says more than the reason of the close */
    bool no_headers;          /* the peer accepts no headers */
    bool traces;              /* the peer traces messages itself */
    bool ringbus;             /* the peer is a ringbus server */
    bool knows_handover;      /* it treats RB_REFUSING_QUEUE as core/account/account.h says */
    bool joined;              /* registered as `ref`, `slot` and `serial` */
    bool yields;              /* the peer has dialled, too, and is about to end this route */
    bool answered;            /* the peer has registered the route, too */
    bool renewed;             /* another one is dialled in its place */
    bool told;                /* the peer has told all its interest */
    bool looked;              /* for routes that are missing, a while after the start */
    bool leaves;   /* the peer has left: only its messages are still taken, until the route ends */
    bool switched; /* compression began: input that the parser still holds is compressed */
    enum rb_compression compression; /* ACCEPT until negotiated */
    uint64_t greeted_ns;
    uint64_t stuck_send_ns; /* start of the send that last missed its deadline */
    struct rb_member_ref ref;
    uint32_t slot, serial;
    struct rb_account *account; /* the only account of the route; NULL: all accounts of its slot */
    uint64_t own;               /* its bit (dedicated.h) */
    struct rb_account *last;    /* the last operation's; NULL: none yet */
    struct rb_account *foreign; /* the last one that this server does not have; NULL: none yet */
    char foreign_name[4 * RB_MEMBER_TEXT_MAX];
    char peer_id[RB_MEMBER_TEXT_MAX], peer_name[RB_MEMBER_TEXT_MAX];
    char peer_cluster[RB_MEMBER_TEXT_MAX]; /* of CONNECT or INFO */
    bool peer_cluster_dynamic;
    struct rb_lane_hello hello; /* of CONNECT */
    struct rb_lane_conn *lane;  /* the connection carries frames, and is no route any more */
    uint64_t news;              /* joined peers of which the other side was told */
    struct rb_map wishes;       /* origins.c */
    /* interest.c: this node's interest, told in slices. */
    bool telling;
    bool reviews; /* permissions have changed: what is forbidden is withdrawn, in both directions */
    uint64_t peer_export; /* hash of the peer's permissions */
    struct rb_chore replay;
    struct rb_sublist_walk walk;
    uint32_t account_at;
    /* move.c: input waits until the peer's interest in accounts that moved here is forgotten. */
    bool fresh;       /* the account's own route, on which the peer has told nothing yet */
    uint64_t alone;   /* accounts with routes of their own, as this route knows them */
    uint64_t awaits;  /* of those: the peer has told no interest here since */
    uint64_t forgets; /* accounts */
    struct rb_chore forget;
    struct rb_sublist_walk forget_walk;
    bool fenced;                /* then it waits until all messages on the shared route arrived */
    struct rb_route_op kept_op; /* carried out after that; its texts lie in `kept` */
    struct rb_buf *kept;        /* NULL: none */
    /* Of the shared route: accounts that wait, and the PONG that answers for its messages. */
    uint64_t fences;
    uint64_t past; /* accounts whose last message was sent here */
    uint32_t pings, pongs, fence_pong;
    uint32_t last_pong; /* answers for everything that was sent (renew.c); 0: not asked */
};

/**
 * A target that routes dial: a configured one, for ever; one that a peer told of, a few times; or a
 * further route to a peer, as long as the peer is there.
 */
struct rb_dialer {
    struct rb_list link;
    struct rb_timer timer; /* RB_TIMER_CLUSTER */
    struct rb_cluster *cluster;
    struct rb_route *route;   /* under way, or registered; NULL: none */
    struct rb_lookup *lookup; /* NULL: none is under way */
    bool ended;
    bool configured; /* one of `routes` */
    bool is_self;    /* the last attempt has led to this server */
    bool anonymous;  /* the server that told of the address said that no login is needed */
    bool by_address; /* the certificate must have the address (rb_dial_tls_host) */
    uint32_t renews; /* attempts left to replace the routes of before a reload; 0: it does not */
    bool parked;     /* the peer is there already: dialled again when it leaves */
    char host[RB_MEMBER_TEXT_MAX];
    struct rb_addr addr;                /* family 0: `host` is looked up for each attempt */
    char server_id[RB_MEMBER_TEXT_MAX]; /* the server reached last, or meant if `further` */
    bool further;                       /* for `slot` of the peer `ref` */
    struct rb_member_ref ref;
    uint32_t slot;
    uint32_t gossip_mode; /* as received with the address */
    uint16_t port;
    uint32_t attempts; /* failed attempts in a row */
    uint32_t astray;   /* attempts in a row that have led to another server */
    uint64_t said;     /* hash of the failure that the log has; 0: none */
    /* targets.c */
    bool has_siblings; /* the name has other addresses */
    bool searching;    /* a shared address for further servers */
    uint32_t searches; /* attempts in a row that found none, while the peers were `live` */
    uint64_t live, looked_ns;
    /* claim.c: the address is dialled if the peer `ref` stays silent. */
    uint32_t doubt, silent_seconds;
};

static inline struct rb_led_at rb_dialer_at(const struct rb_dialer *dialer)
{
    return (struct rb_led_at){ dialer->host, dialer->port, dialer->addr };
}

struct rb_url_list;

/** The options that this shard's routes were made with, or were told. */
struct rb_terms {
    int32_t pool_size;
    enum rb_compression compression;
    uint64_t import, export, address; /* hashes */
};

struct rb_cluster {
    struct rb_core *core;
    struct rb_url_list *urls[2]; /* for clients, and for those by websocket; NULL: none */
    struct rb_members *members;
    struct rb_list routes;                                   /* struct rb_route.conn.link_all */
    struct rb_list dialers;                                  /* struct rb_dialer.link */
    struct rb_route *ways[RB_PEERS_MAX][RB_ROUTE_SLOTS_MAX]; /* of this shard */
    uint64_t seen;                                           /* members' changes seen so far */
    uint64_t reloads;                                        /* members' reloads seen so far */
    struct rb_terms terms;
    struct rb_perms *perms; /* permits.c: made of `perms_of`; NULL: not made */
    const struct rb_cluster_options *perms_of;
    struct rb_dedicated *dedicated; /* the members' */
    bool started, stopping;
    bool relieved; /* lame duck mode: queue groups with members elsewhere are withdrawn */
    struct rb_pool route_pool;
    /* Removes interest of peers that left from the sublists, in slices. */
    struct rb_chore sweep;
    uint64_t sweeping;
    uint32_t sweep_peer, sweep_account;
    struct rb_sublist_walk sweep_walk;
    struct rb_list lost; /* registered routes that ended (cluster.c) */
    struct rb_lane_home *lanes;
};

extern const struct rb_conn_kind rb_route_kind;

static inline const struct rb_cluster_options *rb_cluster_options(const struct rb_cluster *cluster)
{
    return cluster->core->settings->cluster;
}

/** Returns the slot of the route on which a peer is told this node's interest in an account. */
uint32_t rb_cluster_slot(const struct rb_cluster *cluster, uint32_t peer,
                         const struct rb_account *account);
/** Returns the slot of the route that an account's messages take to a peer. */
uint32_t rb_cluster_way(const struct rb_cluster *cluster, uint32_t peer,
                        const struct rb_account *account);
/** Returns the slot of an account that has no route of its own. */
uint32_t rb_cluster_shared_slot(const struct rb_cluster *cluster, uint32_t peer,
                                const struct rb_account *account);
/**
 * Removes a peer's interest in a subject, and tells the other shards. The texts may lie in the
 * account's list.
 */
void rb_cluster_forget(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                       uint32_t peer);

/** Notes that a registered route ended; the members are told with the next turn. */
void rb_cluster_lost(struct rb_cluster *cluster, const struct rb_joined *joined);
static inline struct rb_joined rb_route_joined(const struct rb_route *route)
{
    return (struct rb_joined){ .ref = route->ref, .slot = route->slot, .serial = route->serial };
}

/* route.c */
void rb_route_accept(void *ctx, const struct rb_event *event);
/**
 * Makes a route on a connection of the transport. NULL: memory refused; the connection stays the
 * caller's.
 */
struct rb_route *rb_route_make(struct rb_cluster *cluster, struct rb_conn_id id,
                               const struct rb_addr *peer, struct rb_dialer *dialer);
/** Returns the account that an operation names, or the route's own; NULL: not on this server. */
struct rb_account *rb_route_account(struct rb_route *route, const struct rb_route_op *op);
void rb_route_ping(struct rb_route *route);
/** Sends "-ERR 'text'" and ends the route. */
void rb_route_refuse(struct rb_route *route, const char *text, enum rb_close_reason reason);
/** Writes a message for the peer. */
bool rb_route_send(struct rb_route *route, struct rb_account *account, const struct rb_msg *msg,
                   const struct rb_slice *queues, uint32_t queue_count);

/* greet.c */
void rb_route_send_info(struct rb_route *route);
void rb_route_write_info(struct rb_route *route, const struct rb_route_info *info);
void rb_route_send_connect(struct rb_route *route);
/** Sends CONNECT with the user, the password and the hello of `login`; the rest is this server's. */
void rb_route_write_connect(struct rb_route *route, const struct rb_route_connect *login);
void rb_route_take_info(struct rb_route *route, struct rb_slice json);
void rb_route_take_connect(struct rb_route *route, struct rb_slice json);
/** Handles "-ERR" from the peer. */
void rb_route_refused(struct rb_route *route, struct rb_slice text);
/** Continues after the password of CONNECT was checked. */
void rb_route_judged(struct rb_conn *conn, const struct rb_verdict *verdict);
/** Tells the peer of servers that joined since the last call. */
void rb_route_send_news(struct rb_route *route);

/* cert.c */
/** True if the peer's certificate has a name that the options accept. */
bool rb_route_is_certified(const struct rb_route *route);

/* origins.c */
void rb_route_wishes_init(struct rb_route *route);
void rb_route_wishes_deinit(struct rb_route *route);
/** Returns the peer's total interest in a subject, where `weight` is that of `op`. */
uint32_t rb_route_merge_interest(struct rb_route *route, struct rb_account *account,
                                 const struct rb_route_op *op, uint32_t weight);

/* compress.c */
enum rb_route_settled { RB_ROUTE_GOES_ON, RB_ROUTE_ASKS_AGAIN, RB_ROUTE_REFUSED };
/**
 * Handles the first INFO. ASKS_AGAIN: the route is compressed from here on, and another INFO will
 * come.
 */
enum rb_route_settled rb_route_settle_compression(struct rb_route *route,
                                                  const struct rb_route_info *info);
/** Returns the compression mode for INFO. */
struct rb_slice rb_route_compression(const struct rb_route *route);
/** Returns the compression in use, for monitoring. */
struct rb_slice rb_route_compressed(const struct rb_route *route);
/** Adapts the compression to a new round trip time. */
void rb_route_measured(struct rb_route *route);
/** Takes over another mode from the options. False: the servers must negotiate on a new route. */
bool rb_route_recompress(struct rb_route *route);

/* interest.c */
/** Begins to tell a peer this node's interest, anew if that is under way. */
void rb_route_tell_all(struct rb_route *route);
void rb_route_tell_stop(struct rb_route *route);
/** Continues that after output was sent, if it waited. */
void rb_route_tell_on(struct rb_route *route);
/**
 * Tells a change of interest in `subject` to every route of this shard that carries the account.
 */
void rb_cluster_tell(struct rb_cluster *cluster, struct rb_account *account,
                     struct rb_slice subject, struct rb_slice queue);
/** Takes a change of interest from a peer. */
void rb_route_take_interest(struct rb_route *route, const struct rb_route_op *op);

/* permits.c */
/** True if peers may be told of this node's interest in `subject`. */
bool rb_permits_import(struct rb_cluster *cluster, struct rb_slice subject);
/** True if a peer's interest in `subject` is taken. */
bool rb_permits_export(struct rb_cluster *cluster, struct rb_slice subject);
/** True if no deny of the exports, of which there are some, forbids the message. */
bool rb_permits_send(struct rb_cluster *cluster, struct rb_slice subject);
/** Frees the lists; they are made anew when they are needed. */
void rb_permits_drop(struct rb_cluster *cluster);

/* move.c */
/** Takes over the configured accounts after a reload; peers are asked for routes. */
void rb_cluster_take_accounts(struct rb_cluster *cluster);
/** Handles an INFO about an account that moves. */
void rb_route_take_move(struct rb_route *route, const struct rb_route_info *info);
/** Looks at changes made by other shards. */
void rb_route_look_at_accounts(struct rb_route *route);
/**
 * Repeats questions that the peer has not answered, and asks for accounts' own routes that are not
 * there.
 */
void rb_route_ask_again(struct rb_route *route);
/**
 * True if the account that the peer has dialled for may have a route of its own now. Else the peer
 * is asked to prepare for it, and must dial again.
 */
bool rb_route_may_dedicate(const struct rb_route *route);
/** The peer refused the account's own route. */
void rb_route_return_account(struct rb_route *route);
/** True if the PING behind the last message of the account on this route has been sent. */
bool rb_route_is_past(const struct rb_route *route, const struct rb_account *account);
/** True if the operation waits until the peer's interest so far is forgotten. */
bool rb_route_takes_later(struct rb_route *route, const struct rb_route_op *op);
/** The peer has answered on the route; `pong`: to a PING. */
void rb_route_heard(struct rb_route *route, bool pong);
/** True if input must wait. */
static inline bool rb_route_is_moving(const struct rb_route *route)
{
    return route->forgets != 0 || route->fenced;
}
void rb_route_forget_stop(struct rb_route *route);

/* report.c */
/** Stores the route's counters for other threads (rb_members_routes). */
void rb_route_note(const struct rb_route *route);

/* urls.c */
#define RB_OWN_URLS_MAX 32
#define RB_OWN_URLS_BYTES 4096
/** Writes the addresses of this server for clients; the texts lie in `text`. */
uint32_t rb_cluster_own_urls(const struct rb_cluster *cluster, bool websocket,
                             char text[RB_OWN_URLS_BYTES], struct rb_slice urls[RB_OWN_URLS_MAX]);
/** Renews the addresses after a change of members. True: clients are to be told. */
bool rb_cluster_renew_urls(struct rb_cluster *cluster);
void rb_cluster_drop_urls(struct rb_cluster *cluster);

/* dial.c */
/** NULL: memory refused. */
struct rb_dialer *rb_dialer_add(struct rb_cluster *cluster, const char *host, uint16_t port);
/** Sets the time of the next attempt. */
void rb_dialer_arm(struct rb_dialer *dialer, uint64_t after_ns);
/** Ends a dialer, which dials nothing any more. It is freed when its route has ended. */
void rb_dialer_end(struct rb_dialer *dialer);
void rb_dial_begin(struct rb_cluster *cluster);
void rb_dial_changed(struct rb_cluster *cluster);
/** Looks for routes to dial after peers came or left. */
void rb_dial_look(struct rb_cluster *cluster);
void rb_dial_stop(struct rb_cluster *cluster);
/** Handles a peer's INFO about a server at host:port. */
void rb_dial_told(struct rb_cluster *cluster, const struct rb_route_info *info);
/** The dialled route works. After the first one to a peer every shard dials its part of the others. */
void rb_dial_answered(const struct rb_route *route);
/** Returns the configured route with that host and port; NULL: there is none. */
const struct rb_cluster_route *rb_dial_configured(const struct rb_cluster_options *options,
                                                  const char *host, uint16_t port);
/** Sets the user and password for a server, from the options of this moment. */
void rb_dial_login(const struct rb_cluster_options *options, const char *host, uint16_t port,
                   struct rb_route_connect *connect);
/**
 * Lets this server dial a peer that has dialled it. A nats-server dials no route for an account
 * that only the other side's configuration names.
 */
void rb_dial_back(const struct rb_route *route);
/**
 * Returns the name that the certificate of the dialled server must have. For an address that is the
 * first name among the configured routes, as in nats-server, since servers tell each other addresses
 * only; after a failure the address itself.
 */
const char *rb_dial_tls_host(const struct rb_dialer *dialer);
/** Makes a route anew after a reload changed its terms: dials at once. */
void rb_dial_again(struct rb_route *route);
/**
 * Dials configured routes that pause after a failed attempt, as renewals. Their server may have
 * dialled this one meanwhile, and must get its new routes before the old ones are given up.
 */
void rb_dial_end_pauses(struct rb_cluster *cluster);
/** Handles the end of the dialer's route: dials again later if useful. */
void rb_dial_ended(struct rb_dialer *dialer, const struct rb_route *route);
void rb_dial_timer(struct rb_timer *timer);
/** Reads "nats-route://host:port/". */
bool rb_dial_read_url(struct rb_slice url, char host[RB_MEMBER_TEXT_MAX], uint16_t *port);

/* targets.c */
/** Takes the addresses of a configured name; `count` 0: it has none. */
void rb_targets_take(struct rb_dialer *name, const struct rb_addr *addrs, uint32_t count);
/** An address is dialled: looks its name up, unless that was just done. */
void rb_targets_doubt(const struct rb_dialer *dialer);
/** Notes the server that has answered on a configured route. */
void rb_targets_reached(const struct rb_route *route, bool takes_frames,
                        enum rb_join_result result);
/** The dialer has met a server that is there. True: its address is shared, and it dials again. */
bool rb_targets_search(struct rb_dialer *dialer);
/** Makes sure that the dialer's address is searched, if it is shared. */
void rb_targets_look(struct rb_dialer *dialer);

/* claim.c */
/** The server on this route, which others reach at `address`, is refused for its name. */
void rb_claim_begin(const struct rb_route *route, struct rb_slice address);
/** Sends a PING if the route's peer has come under doubt. */
void rb_claim_ask(struct rb_route *route);
/** The doubted peer has sent something. */
void rb_claim_heard(struct rb_route *route);
/** Handles the timer of a claimant's dialer. True: the name is free. False: it waits, or has ended. */
bool rb_claim_is_won(struct rb_dialer *dialer);

/* lanes.c */
RB_MUST_CHECK enum rb_err rb_lanes_create(struct rb_cluster *cluster);
void rb_lanes_destroy(struct rb_cluster *cluster);
/** See rb_core_cluster.replicate and .frame. */
void rb_lanes_use(void *ctx, const struct rb_replication_user *user,
                  struct rb_replication *ret_replication);
void rb_lanes_mail(void *ctx, struct rb_slice mark, struct rb_slice body);
/** Handles changes of members. */
void rb_lanes_look(struct rb_lane_home *home);
/** Ends all connections with frames; none is dialled any more. */
void rb_lanes_stop(struct rb_cluster *cluster);
bool rb_lanes_stopped(const struct rb_cluster *cluster);

/* lane_login.c */
/** Says in INFO whether this server takes frames. */
void rb_lane_offer(const struct rb_cluster *cluster, struct rb_route_info *info);
/** Finds out whether and where a peer takes frames, from a connection with it. */
void rb_lane_reach(const struct rb_route *route, const struct rb_route_info *info,
                   struct rb_member_reach *ret_reach);
/** Logs that a new peer has a JetStream that cannot belong to this cluster's. */
void rb_lane_warn(struct rb_route *route, const struct rb_route_info *info);
/** Turns a route whose login was accepted into a connection for frames, or refuses it. */
void rb_lane_accept(struct rb_route *route);

/* lane_dial.c */
void rb_lane_timer(struct rb_timer *timer);
