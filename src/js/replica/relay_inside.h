/* relay_inside.h - the relay (relay.h) as its files see it.
 *
 *   relay.c        any home: queues, inboxes, and which home has a group
 *   relay_home.c   each home: what it tells the carrier and hears from it, and when it has a turn
 *   relay_carry.c  the carrier: bundles, and the heartbeat between servers
 *
 * One lock guards all that is not atomic. A home takes it only when an atomic announces news, and for frames that do
 * not go over its own links. */
#pragma once

#include <pthread.h>

#include "js/replica/replica_inside.h"

/** Bytes that may wait in one queue or inbox; further parcels are lost. */
#define RB_JS_RELAY_BYTES_MAX (UINT64_C(8) << 20)

/** A parcel that waits, with its bytes behind it. */
struct rb_js_kept_parcel {
    struct rb_list link;
    uint64_t node; /* the other server */
    struct rb_js_parcel parcel;
};

struct rb_js_queue {
    struct rb_js_parcels parcels;
    uint64_t due_ns;  /* of the next bundle; UINT64_MAX: none is due */
    uint64_t sent_ns; /* of the last one */
    bool blocked;     /* the link has refused it: it waits for room, or for the next heartbeat */
};

/** What the homes have to know of another server. */
struct rb_js_news {
    bool heard;       /* since it has connected */
    uint32_t carrier; /* its home that sent the last bundle */
    bool silent;
    uint32_t wakes[RB_JS_SUMS]; /* counts the reasons to wake the quiet groups of each sum */
    struct rb_js_pulse pulse;
};

struct rb_js_relay_peer {
    uint64_t node;
    struct rb_js_news news;
    uint64_t heard_ns;
    struct rb_js_sums sums; /* rb_js_peer's, of all homes */
    struct rb_js_difference differences[RB_JS_SUMS];
    struct rb_js_queue queues[RB_CHANNEL_COUNT];
};

struct rb_js_relay_home {
    _Alignas(64) _Atomic uint64_t due_ns; /* its next turn ends then, unless it is late */
    _Atomic bool has_parcels;
    struct rb_js_parcels inbox;
};

struct rb_js_relay {
    struct rb_js_relay_home homes[RB_SHARDS_MAX];
    struct rb_js_relay_options options;
    _Atomic uint32_t carrier;
    _Atomic uint64_t version; /* of the peers' news and of `cut_off` */
    _Atomic uint64_t active;  /* homes that have replicas, as bits */
    _Atomic int64_t low_ns,
        high_ns;              /* offsets between which this server's clock would be the median */
    _Atomic uint64_t send_ns; /* no bundle is due earlier */
    _Atomic bool cut_off;     /* as the carrier has found */
    _Atomic uint64_t led_elsewhere[RB_JS_LED_ELSEWHERE];
    _Atomic uint32_t shut_out_count; /* rb_js_peers_shut_out() */
    _Atomic uint64_t shut_out[RB_RAFT_MEMBERS_MAX];
    pthread_mutex_t lock;
    struct rb_map listings;
    struct rb_js_pulse pulse; /* of this server, but for `cluster` and `leads` */
    uint32_t peer_count;
    struct rb_js_relay_peer peers[RB_RAFT_MEMBERS_MAX]; /* last: not initialised before use */
};

static inline void relay_lock(struct rb_js_relay *relay)
{
    (void)pthread_mutex_lock(&relay->lock);
}

static inline bool relay_carries(const struct rb_js_peers *p)
{
    return p->options.relay->carrier == p->options.home;
}

/** True if the server is not heard, and neither leads a group of the other. */
static inline bool relay_peer_unused(const struct rb_js_relay_peer *peer)
{
    static const struct rb_js_sums none;
    return !peer->news.heard && memcmp(&peer->sums, &none, sizeof(none)) == 0;
}

/* relay.c; call all but the last with the lock */
/** Makes it if it is new. NULL: there is no space. */
struct rb_js_relay_peer *rb_js_relay_peer(struct rb_js_relay *relay, uint64_t node);
/** Makes a bundle due, at once or in its time. Returns the homes to wake, as bits. */
uint64_t rb_js_relay_ask(const struct rb_js_peers *p, struct rb_js_queue *queue, bool prompt);
/** Copies a parcel into the inbox of its home. Returns likewise. */
uint64_t rb_js_relay_deliver(struct rb_js_relay *relay, uint64_t node,
                             const struct rb_js_parcel *parcel);
/** Frees the first one. */
void rb_js_parcels_drop(struct rb_js_parcels *parcels);
/** Lets go of the lock, and wakes those `homes` but the caller. */
void rb_js_relay_unlock(const struct rb_js_peers *p, uint64_t homes);

/* relay_carry.c */
/** For the carrier, once a heartbeat. */
void rb_js_relay_pulse(struct rb_js_peers *p);
/** Sends the bundles that are due, if this home is the carrier. */
void rb_js_relay_carry(struct rb_js_peers *p);
