/* route_inside.h - one route and its four state machines, shared by the files of this room. Each
 * machine's state is set by one function of the file that its diagram names. */
#pragma once

#include "cluster/link/dialer.h"
#include "cluster/members/discovery.h"
#include "cluster/route/routes.h"
#include "core/account/share.h"

/* `gossip_mode` of INFO: other peers are not told of the server, or are told in any case. */
#define RB_GOSSIP_DISABLED 1u
#define RB_GOSSIP_OVERRIDE 2u

/* handshake.c
 *   AWAITS_INFO --INFO, a free slot--> REGISTERED --interest, PONG--> CONFIRMED --PING--> SYNCED
 *       |--INFO, another cluster's name--> DISPUTED (until the peer refuses, or the time is up)
 *       `--INFO, both have dialled--> YIELDING (until the peer ends the route)
 */
enum rb_handshake_state {
    RB_HANDSHAKE_AWAITS_INFO,
    RB_HANDSHAKE_DISPUTED,
    RB_HANDSHAKE_YIELDING,
    RB_HANDSHAKE_REGISTERED, /* with the members, as `id` */
    RB_HANDSHAKE_CONFIRMED,  /* the peer has registered the route, too */
    RB_HANDSHAKE_SYNCED,     /* the peer has sent all its interest */
};

/* move.c: accounts that come to this route from another one. Input waits in FORGETTING and FENCED.
 *   an account's own route: EXPECTING --input--> FORGETTING --done--> FENCED --PONG--> SETTLED
 *   a shared route:         SETTLED --an account returns--> FORGETTING --done--> SETTLED
 */
enum rb_move_state {
    RB_MOVE_SETTLED,
    RB_MOVE_EXPECTING,  /* the account's messages still take the shared route */
    RB_MOVE_FORGETTING, /* the interest that the peer sent on the other route */
    RB_MOVE_FENCED,     /* until the peer confirms the last message on the shared route */
};

/* retire.c
 *   SERVING --a reload--> RENEWING --the peer leaves--> DRAINING --half a second--> (ends)
 *      `-------------------the peer leaves----------------^
 */
enum rb_retire_state {
    RB_RETIRE_SERVING,
    RB_RETIRE_RENEWING, /* another route is dialled in its place */
    RB_RETIRE_DRAINING, /* only the peer's messages are still read */
};

struct rb_route {
    struct rb_link link;
    struct rb_routes *routes;
    struct rb_members *members;
    enum rb_handshake_state handshake;
    bool revises; /* the replay under way withdraws forbidden interest, too, in both directions */
    enum rb_move_state move;
    enum rb_retire_state retire;
    struct rb_joined id;
    struct rb_dedicated_peer *accounts; /* of the peer, once registered */
    struct rb_account *account; /* the only account of the route; NULL: all accounts of its slot */
    uint64_t account_bit;       /* its bit (dedicated.h) */
    struct {
        bool ringbus;
        bool traces;  /* it traces messages itself */
        bool is_back; /* it has left and has other routes, as of `changes` of the members */
        uint64_t changes;
        uint64_t export;                          /* hash of its permissions */
        struct rb_slice import_json, export_json; /* allocated, for the monitor; empty: none */
    } peer;
    struct rb_account *last;    /* the last operation's; NULL: none yet */
    struct rb_account *foreign; /* the last one that this server does not have; NULL: none yet */
    uint64_t gossiped;          /* `order` of the last member of which the peer was told */
    uint64_t gateways_gossiped; /* the same for other clusters */
    uint32_t probe;             /* conflict.c: input ends this probe of the peer; 0: none */
    uint32_t ticks;             /* of the timer since the registration */
    uint64_t pinged_in_msgs;    /* conn.in_msgs at the last PING of the timer */
    struct rb_watermark mark;
    uint32_t final_ping; /* retire.c: the one behind the last message; 0: not sent */
    /* interest.c */

    /* move.c; sets of accounts */
    uint64_t active;  /* with routes of their own, as this route knows them */
    uint64_t awaits;  /* of those: the peer has sent no interest here since */
    uint64_t forgets; /* while FORGETTING */
    struct rb_chore forget_chore;
    struct rb_interest_walk forget_walk;
    struct rb_route_op kept_op; /* carried out when SETTLED; its texts lie in `kept` */
    struct rb_buf *kept;        /* NULL: none */
    /* Of a shared route: accounts whose last message was sent here, and those of them that wait for
     * the answer to `fence_ping`. */
    uint64_t past, fences;
    uint32_t fence_ping;
};

enum rb_dial_origin {
    RB_DIAL_DISCOVERED, /* an address that a peer told of: dialled a few times */
    RB_DIAL_CONFIGURED, /* one of `routes`: dialled for ever */
    RB_DIAL_POOL,       /* `slot` of the peer `ref`: dialled as long as the peer is there */
    RB_DIAL_CONFLICT,   /* a server with the name of the peer `ref`: dialled if that stays silent */
};

struct rb_route_dialer {
    struct rb_dialer dialer;
    struct rb_routes *routes;
    enum rb_dial_origin origin;
    bool is_self;    /* the last attempt has led to this server */
    bool anonymous;  /* the server that told of the address said that no login is needed */
    bool by_address; /* the certificate must have the address */
    bool parked;     /* the peer is there already: dialled again when it leaves */
    bool told_again; /* a peer has told of the address since this attempt began */
    uint32_t renews; /* attempts left to replace the routes of before a reload; 0: it does not */
    char server_id[RB_MEMBER_TEXT_MAX]; /* the server found last, or meant by RB_DIAL_POOL */
    struct rb_member_ref ref;
    uint32_t slot;
    uint32_t gossip_mode; /* as received with the address */
    uint64_t logged;      /* hash of the failure that the log has; 0: none */
    /* discover.c */
    bool has_siblings; /* the name has other addresses */
    bool searching;    /* a shared address for further servers */
    uint32_t searches; /* attempts in a row that found none, while the peers were `live` */
    uint64_t live, resolved_ns;
    /* conflict.c */
    uint32_t probe, silent_seconds;
};

static inline struct rb_route *rb_route_of(const struct rb_link *link)
{
    return RB_CONTAINER(link, struct rb_route, link);
}

/** Returns the route after `route`, or the first one after NULL; NULL: there is none. */
static inline struct rb_route *rb_route_next(const struct rb_routes *routes,
                                             const struct rb_route *route)
{
    struct rb_list *item = route == NULL ? routes->all.next : route->link.conn.link_all.next;
    return item == &routes->all ? NULL : rb_route_of(rb_link_in(item));
}

/** NULL stays NULL. */
static inline struct rb_route_dialer *rb_route_dialer_of(const struct rb_dialer *dialer)
{
    return dialer == NULL ? NULL : RB_CONTAINER(dialer, struct rb_route_dialer, dialer);
}

static inline bool rb_route_is_registered(const struct rb_route *route)
{
    return route->handshake >= RB_HANDSHAKE_REGISTERED;
}

/** True if the route is registered, and not draining. */
static inline bool rb_route_serves(const struct rb_route *route)
{
    return rb_route_is_registered(route) && route->retire != RB_RETIRE_DRAINING;
}

static inline const struct rb_cluster_options *rb_routes_options(const struct rb_routes *routes)
{
    return routes->core->settings->cluster;
}

/** Returns the first account of a set that is not empty (dedicated.h); NULL: memory refused. */
static inline struct rb_account *rb_routes_first_account(const struct rb_routes *routes,
                                                         uint64_t set)
{
    struct rb_account *account =
        rb_account_get(routes->core, rb_dedicated_first(routes->dedicated, set));
    if (account != NULL) {
        account->pinned = true;
    }
    return account;
}

/** Returns the bit of an account that gets a route of its own; 0: `account` is NULL, or no slot is left. */
static inline uint64_t rb_routes_dedicate(const struct rb_routes *routes,
                                          struct rb_account *account)
{
    if (account == NULL) {
        return 0;
    }
    account->pinned = true;
    return rb_dedicated_take(routes->dedicated, account->id);
}

/* routes.c - the shard's part: changes by other shards, and peers that left */
/** Notes that a registered route ended; the members are told with the next turn. */
void rb_routes_lose(struct rb_routes *routes, const struct rb_joined *joined);
/** Removes a peer's weight for a key that a walk has found with `dests`. False: it has none. */
bool rb_routes_forget(struct rb_account *account, const struct rb_interest_key *key,
                      struct rb_dests dests, uint32_t peer);

/* route.c - one route: its operations, its timer, its rules */
/** Returns the account that an operation names, or the route's own; NULL: not on this server. */
struct rb_account *rb_route_account(struct rb_route *route, const struct rb_route_op *op);
/** Returns the number of the PING. */
uint32_t rb_route_ping(struct rb_route *route);
/** Takes the route out of the shard's table: it gets no more messages. */
void rb_route_unlist(const struct rb_route *route);

/* messages.c - messages to and from peers */
/** Returns the slot of an account among `spread` shared routes. */
uint32_t rb_routes_shared_slot(const struct rb_account *account, uint32_t spread);
/** Returns the slot of the route on which a peer is sent this node's interest in an account. */
uint32_t rb_routes_interest_slot(const struct rb_routes *routes, uint32_t peer,
                                 const struct rb_account *account);
/** Sets the hooks `msg`, `mailed` and `about`. */
void rb_routes_hook_messages(struct rb_core_cluster *hooks);
void rb_route_deliver(struct rb_route *route, const struct rb_route_op *op);

/* handshake.c - the peer's identity, and the slot of the route */
/** The port's `screen`. */
bool rb_route_screen(struct rb_link *link, const struct rb_route_connect *connect);
/** Sends the CONNECT of a dialled route. */
void rb_route_send_connect(struct rb_link *link);
/** Handles the first INFO; `input` is what follows it. */
void rb_route_identify(struct rb_route *route, const struct rb_info *info, struct rb_slice *input);
/** Advances a registered route to CONFIRMED or SYNCED, unless it is so far. */
void rb_route_advance(struct rb_route *route, enum rb_handshake_state state);
/** Handles "-ERR" from the peer. */
void rb_route_refused(struct rb_route *route, struct rb_slice text);

/* info.c - INFO about this server, the peer, and other servers */
/** Sends this server's INFO on a route, or on an anonymous link. */
void rb_route_send_info(struct rb_link *link);
void rb_route_read_info(struct rb_route *route, struct rb_slice json, struct rb_slice *input);
/** Keeps the peer's addresses for clients and its permissions. True: these have changed. */
bool rb_route_keep_info(struct rb_route *route, const struct rb_info *info);
/** Writes the peer's INFO for other peers to `buf`, without its end. Empty: they are not told. */
struct rb_slice rb_route_format_gossip(const struct rb_route *route, const struct rb_info *info,
                                       struct rb_slice address, struct rb_buf *buf);
/** Tells the peer of servers that joined since the last call. */
void rb_route_send_gossip(struct rb_route *route);

/* interest.c - this node's interest, sent to peers, and theirs */
/** Begins to send the whole list, anew if that is under way. `revises`: permissions have changed. */
void rb_route_replay(struct rb_route *route, bool revises);
/** The hook `interest`: sends a change on every route of this shard that carries the account. */
void rb_routes_send_interest(void *ctx, struct rb_account *account,
                             const struct rb_interest_key *key);
/** The hook `listeners`. */
uint64_t rb_routes_listeners(void *ctx, const struct rb_account *account);
void rb_route_apply_interest(struct rb_route *route, const struct rb_route_op *op);

/* permissions.c */
/** True if the peer may be sent this node's interest in `subject`. */
bool rb_route_may_import(const struct rb_route *route, struct rb_slice subject);
/** True if the peer's interest in `subject` is accepted. */
bool rb_route_may_export(const struct rb_route *route, struct rb_slice subject);
/** True if no deny of the exports, of which there are some, forbids the message. */
bool rb_routes_may_send(struct rb_routes *routes, struct rb_slice subject);
/** Frees the lists; they are made anew when they are needed. */
void rb_routes_drop_permissions(struct rb_routes *routes);
uint64_t rb_routes_hash_subjects(uint64_t hash, const struct rb_slice *subjects, uint32_t count);

/* move.c - accounts that get a route of their own, or return, while servers run */
/** Applies the configured accounts after a reload; peers are asked for routes. */
void rb_move_configure(struct rb_routes *routes);
/**
 * True if the account that the peer has dialled for may have a route of its own now. Else the peer
 * is asked to prepare for it, and must dial again.
 */
bool rb_move_admits(const struct rb_route *route);
/** The route was registered; it ends. */
void rb_move_begin(struct rb_route *route);
void rb_move_end(struct rb_route *route);
/** Handles an INFO about an account that moves. */
void rb_move_read_info(struct rb_route *route, const struct rb_info *info);
/** Handles changes made by other shards. */
void rb_move_update(struct rb_route *route);
/** Repeats requests that have no answer, and asks for accounts' own routes that are missing. */
void rb_move_ask_again(struct rb_route *route);
/** True if the operation waits until the peer's interest so far is forgotten. */
bool rb_move_defers(struct rb_route *route, const struct rb_route_op *op);
/** The peer has sent a PING or a PONG. */
void rb_move_heard(struct rb_route *route);

/* retire.c - routes that a reload replaces, or whose peer has left */
/** Applies the options of a reload to all routes: in place, or with new ones. */
void rb_retire_reload(struct rb_routes *routes);
struct rb_route_terms rb_retire_terms(const struct rb_routes *routes);
/** Handles changes made by other shards. False: the route has lost its slot. */
bool rb_retire_update(struct rb_route *route);
/** True if the peer has left and has new routes, whose messages this one's must not overtake. */
bool rb_retire_is_replaced(struct rb_route *route);

/* urls.c - addresses for clients, of this server and of all */
#define RB_OWN_URLS_MAX 32
#define RB_OWN_URLS_BYTES 4096
/** Writes the addresses of this server for clients; the texts lie in `text`. */
uint32_t rb_routes_own_urls(const struct rb_routes *routes, bool websocket,
                            char text[RB_OWN_URLS_BYTES], struct rb_slice urls[RB_OWN_URLS_MAX]);
/** Renews the addresses after a change of members. True: clients are to be told. */
bool rb_routes_renew_urls(struct rb_routes *routes);
void rb_routes_drop_urls(struct rb_routes *routes);

/* dial.c - which routes are dialled, and when */
/** Makes a dialer that dials at once. NULL: memory refused. */
struct rb_route_dialer *rb_dial_add(struct rb_routes *routes, enum rb_dial_origin origin,
                                    const struct rb_endpoint *endpoint);
/** Returns the dialer after `self`, or the first one after NULL; NULL: there is none. */
struct rb_route_dialer *rb_dial_next(const struct rb_routes *routes,
                                     const struct rb_route_dialer *self);
/** Dials the configured routes of this shard, and ends those that a reload has removed. */
void rb_dial_configure(struct rb_routes *routes);
/** Looks for routes to dial after peers came or left. */
void rb_dial_update(struct rb_routes *routes);
/** Handles a peer's INFO about another server. */
void rb_dial_gossiped(struct rb_routes *routes, const struct rb_info *info);
/** The dialled route works. After the first one to a peer every shard dials its part of the others. */
void rb_dial_confirmed(const struct rb_route *route);
/**
 * Lets this server dial a peer that has dialled it. A nats-server dials no route for an account
 * that only the other side's configuration names.
 */
void rb_dial_back(const struct rb_route *route);
/** Makes a route anew after a reload changed its terms: dials at once. */
void rb_dial_again(struct rb_route *route);
/**
 * Dials configured routes that pause after a failed attempt, as renewals. Their server may have
 * dialled this one meanwhile, and must get its new routes before the old ones are given up.
 */
void rb_dial_end_pauses(struct rb_routes *routes);

/* discover.c - configured routes that stand for several servers */
/** Applies the addresses of a configured name; `count` 0: it has none. */
void rb_discover_addrs(struct rb_route_dialer *name, const struct rb_addr *addrs, uint32_t count);
/** An address is dialled: looks its name up, unless that was just done. */
void rb_discover_refresh(const struct rb_route_dialer *self);
/** Notes the server that has answered on a configured route. */
void rb_discover_found(const struct rb_route *route, bool replicates, enum rb_join_result result);
/** The dialer has met a server that is there. True: its address is shared, and it dials again. */
bool rb_discover_search(struct rb_route_dialer *self);
/** Makes sure that the dialer's address is searched, if it is shared. */
void rb_discover_update(struct rb_route_dialer *self);

/* conflict.c - a server with the name of a peer */
/** The server on this route, which others dial at `address`, is refused for its name. */
void rb_conflict_begin(const struct rb_route *route, struct rb_slice address);
/** Sends a PING if a probe of the route's peer has begun. */
void rb_conflict_update(struct rb_route *route);
/** Handles the timer of an RB_DIAL_CONFLICT. True: the name is free. False: it waits, or has ended. */
bool rb_conflict_is_over(struct rb_route_dialer *self);
