/* members_inside.h - shared by members.c, renew.c, reach.c, claim.c and led.c. */
#pragma once

#include "cluster/members/members.h"

#include <pthread.h>

#include "cluster/members/discovery.h"

#define FIGURES (sizeof(struct rb_route_figures) / sizeof(uint64_t))

struct member {
    bool used, leaving, explicit;
    bool accepted; /* the peer dialled its first route */
    bool dials;    /* `dial` is set */
    bool sure;     /* one of the two has accepted the other's login */
    bool ringbus;
    bool renews; /* this server makes its routes anew */
    /** The same server with its routes of before a reload, while these are not complete; or NULL. */
    struct member *before;
    uint64_t complete[2]; /* slots of routes on which it has told all its interest */
    /* Of `before`: it gets nothing any more, and confirms that it has everything (renew.c). */
    _Atomic bool ends;
    uint64_t confirmed[2]; /* slots */
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX], address[RB_MEMBER_TEXT_MAX];
    struct rb_addr from;
    _Atomic uint32_t doubt; /* its number (claim.c); 0: nobody claims the peer's name */
    struct rb_member_dial dial;
    struct rb_member_reach reach;
    char *urls[2]; /* for clients, and for those by websocket: a NUL behind each */
    size_t url_bytes[2];
    uint32_t sweeping; /* while leaving: shards that still have its interest */
    uint64_t told;     /* shards that know of its leaving */
    uint64_t joined;   /* members->joined when it joined */
    uint8_t *info;
    size_t info_len;
    _Atomic uint32_t generation; /* odd: the peer is there */
    _Atomic uint32_t pool, spread, their_spread;
    _Atomic uint8_t ways[RB_ROUTE_SLOTS_MAX]; /* shard + 1; 0: no route */
    _Atomic uint64_t figures[RB_ROUTE_SLOTS_MAX][FIGURES];
    /* Of the route in the slot; odd: this server dialled it. */
    _Atomic uint32_t serials[RB_ROUTE_SLOTS_MAX];
};

/** A configured route (led.c). */
struct led {
    char host[RB_MEMBER_TEXT_MAX], why[RB_LED_WHY_MAX]; /* the name has no address */
    uint16_t port;
    uint32_t count;
    struct led_addr *addrs;
};

struct rb_members {
    struct rb_members_options options;
    pthread_mutex_t lock;
    struct rb_cluster_name name;
    uint64_t joined;
    uint32_t serial;
    bool stopping;
    _Atomic uint64_t changes, live, reloads;
    struct rb_addr listener;
    _Atomic uint16_t port;
    _Atomic bool refused; /* `refuser` is news */
    char refuser[RB_MEMBER_TEXT_MAX];
    struct rb_dedicated dedicated;
    struct member members[RB_PEERS_MAX];
    uint32_t led_count;
    struct led led[RB_PEERS_MAX];
};

/* Call these with the lock. */
struct member *rb_members_find(struct rb_members *members, struct rb_slice server_id);
/** A peer leaves. */
void rb_members_leave(struct rb_members *members, struct member *member);
/** True if a number will become free. */
bool rb_members_any_leaves(const struct rb_members *members);
/**
 * Returns the member whose routes a new one replaces; NULL: it is one more route to `member`, or the
 * first one to a server.
 */
struct member *rb_members_replaced(struct member *member, const struct rb_join *join);
/** The routes of before are gone: messages take the new ones. */
void rb_members_succeed(struct rb_members *members, struct member *before);
