/* members_inside.h - the layout of the members, shared by the files of this room. */
#pragma once

#include "cluster/members/members.h"

#include <pthread.h>

#define STATS (sizeof(struct rb_route_stats) / sizeof(uint64_t))

struct member {
    struct rb_member about;
    struct rb_addr from;
    /** The same server with its routes of before a reload, while these are not complete; or NULL. */
    struct member *before;
    uint64_t complete[2]; /* slots of routes on which it has sent all its interest */
    /* Of `before`: it gets nothing any more, and confirms that it has everything (renew.c). */
    _Atomic bool ends;
    uint64_t confirmed[2];    /* slots */
    _Atomic uint32_t probe;   /* 0: no other server wants the peer's name */
    char *urls[RB_URL_KINDS]; /* a NUL behind each */
    size_t url_bytes[RB_URL_KINDS];
    uint32_t sweeping; /* while leaving: shards that still have its interest */
    uint64_t told;     /* shards that know of its leaving */
    uint8_t *info;
    size_t info_len;
    _Atomic uint32_t generation; /* odd: the peer is there */
    _Atomic struct rb_route_pool pool;
    _Atomic uint8_t shards[RB_ROUTE_SLOTS_MAX]; /* shard + 1; 0: no route */
    _Atomic uint64_t stats[RB_ROUTE_SLOTS_MAX][STATS];
    /* Of the route in the slot; odd: this server dialled it. */
    _Atomic uint32_t serials[RB_ROUTE_SLOTS_MAX];
};

struct distant {
    struct rb_member about;
    _Atomic uint32_t generation; /* odd: the server is there */
    _Atomic uint64_t heard_ns;
};

/** A configured route (discovery.c). */
struct target {
    char host[RB_MEMBER_TEXT_MAX], why[RB_WHY_MAX]; /* the name has no address */
    uint16_t port;
    uint32_t count;
    struct target_addr *addrs;
};

struct rb_members {
    struct rb_members_options options;
    pthread_mutex_t lock;
    _Atomic uint32_t name_version; /* odd while `name` is written */
    _Atomic char name[RB_MEMBER_TEXT_MAX];
    _Atomic bool name_dynamic;
    uint64_t order; /* of the peer that joined last */
    uint32_t serial;
    bool stopping;
    _Atomic uint64_t changes, live, reloads;
    _Atomic uint64_t routed; /* peers with a route: the live ones, and their successors */
    struct rb_addr listener;
    _Atomic uint16_t port;
    _Atomic bool refused; /* `refuser` is news */
    char refuser[RB_MEMBER_TEXT_MAX];
    struct rb_dedicated dedicated;
    struct member members[RB_PEERS_MAX];
    struct distant distant[RB_JS_SERVERS_MAX];
    _Atomic enum rb_hub hub;
    _Atomic bool joined;
    uint32_t target_count;
    struct target targets[RB_PEERS_MAX];
};

static inline bool is_present(const struct member *member)
{
    return member->about.state == RB_MEMBER_PRESENT;
}

/** Takes the lock, and returns the member of a peer. */
struct member *rb_members_lock(struct rb_members *members, uint32_t peer);
/** Releases the lock, and wakes the shards if something has `changed`. */
void rb_members_unlock(struct rb_members *members, bool changed);

/* Call these with the lock. */
/** Returns the newest present member with that id; NULL: none. */
struct member *rb_members_find(struct rb_members *members, struct rb_slice server_id);
void rb_members_leave(struct rb_members *members, struct member *member);
/** `gone` leaves: if new routes were to replace its own, messages take those. */
void rb_members_succeed(struct rb_members *members, struct member *gone);
void rb_members_set_name(struct rb_members *members, struct rb_slice name, bool dynamic);
