/* gateway_table.h - the other clusters of a super-cluster, as all shards of this node know them.
 *
 * 1. A cluster has a number below RB_GATEWAYS_MAX from when it is configured or discovered until
 *    it is removed or forgotten. The shard `number % shard_count` dials it.
 * 2. A lock guards the table. Each change is counted and wakes all shards, which then copy what
 *    their messages need.
 */
#pragma once

#include "cluster/link/endpoint.h"
#include "cluster/link/login.h"
#include "proto/info.h"
#include "proto/route.h"
#include "ringbus/bounds.h"

/** Of the addresses of one cluster; further ones are ignored. */
#define RB_GATEWAY_URLS_MAX 128
#define RB_GATEWAY_URLS_BYTES 8192

struct rb_gateway_table;

struct rb_gateway_table_options {
    uint32_t shard_count;
    const char *name; /* of this cluster */
    bool reject_unknown;
    /** Wakes a shard. Any thread. */
    void (*wake)(void *ctx, uint32_t shard);
    void *ctx;
};
[[nodiscard]] enum rb_err rb_gateway_table_create(const struct rb_gateway_table_options *options,
                                                  struct rb_gateway_table **ret_table);
void rb_gateway_table_destroy(struct rb_gateway_table *table); /* NULL is allowed */
/** Number of changes so far. Takes no lock. */
uint64_t rb_gateway_table_changes(const struct rb_gateway_table *table);
/** Counts a change that was made elsewhere, and wakes the shards. */
void rb_gateway_table_notify(struct rb_gateway_table *table);

#define RB_GATEWAY_RECENT_SLOTS 8192
/** What the shards share without the lock. */
struct rb_gateway_shared {
    _Atomic uint64_t inbound_shards; /* that have established inbound connections */
    /* Young subscriptions (gateway/replies.c). */
    _Atomic uint32_t recent[RB_GATEWAY_RECENT_SLOTS];
};
struct rb_gateway_shared *rb_gateway_table_shared(struct rb_gateway_table *table);

/** Identifies a cluster for ever: another one with the same number has another generation. */
struct rb_gateway_ref {
    uint32_t number, generation;
};

/** The outbound connection to a cluster. */
struct rb_gateway_outbound {
    uint64_t cid; /* 0: there is none */
    uint64_t rtt_ns;
    char server_id[RB_LINK_TEXT_MAX], server_name[RB_LINK_TEXT_MAX];
    char domain[RB_LINK_TEXT_MAX]; /* of the cluster's JetStream */
    bool ringbus, traces, jetstream;
    bool takes_origin; /* it may be told that a message is a leaf node's */
    bool takes_marks;  /* it keeps RB_MSG_QUEUES_ONLY from plain subscribers, and counts passes */
    bool clustered;    /* that JetStream can form a meta group with others */
    bool settled;      /* `jetstream` is known */
};

struct rb_gateway_about {
    struct rb_gateway_ref ref;
    char name[RB_LINK_TEXT_MAX]; /* empty: the number is free */
    bool configured;
    bool shared; /* this server's meta group has a server there */
    uint32_t inbound_count;
    uint32_t mentions;       /* counts the gossip about it */
    uint32_t arrivals;       /* counts inbound connections as they begin */
    uint64_t superseded_cid; /* an outbound connection whose server has started anew */
    struct rb_gateway_outbound outbound;
    uint64_t in_msgs, in_bytes, out_msgs, out_bytes; /* of all connections so far */
};
struct rb_gateway_about rb_gateway_table_get(struct rb_gateway_table *table, uint32_t number);

/** Appends to the text in `out` which configured clusters are not connected. `table` may be NULL. */
void rb_gateway_table_missing(struct rb_gateway_table *table, char *out, size_t cap);

/** Addresses, "host:port" each: first the configured ones. */
struct rb_gateway_urls {
    char name[RB_LINK_TEXT_MAX]; /* of the cluster */
    struct rb_login_mark mark;   /* for gossip: of this server */
    uint32_t count, configured_count;
    struct rb_slice items[RB_GATEWAY_URLS_MAX];
    char text[RB_GATEWAY_URLS_BYTES]; /* a NUL behind each */
};
void rb_gateway_table_urls(struct rb_gateway_table *table, uint32_t number,
                           struct rb_gateway_urls *ret_urls);
/** Reads "host:port". */
bool rb_gateway_endpoint(struct rb_slice url, struct rb_endpoint *ret_endpoint);

/* Clusters come and go */

struct rb_cluster_route;
/** Adds a cluster of the configuration, or sets its addresses. False: no number is free. */
bool rb_gateway_table_configure(struct rb_gateway_table *table, const char *name,
                                const struct rb_cluster_route *urls, uint32_t url_count);
/** Removes a cluster; its connections end. */
void rb_gateway_table_remove(struct rb_gateway_table *table, struct rb_gateway_ref ref);
/** The same, unless it is configured or has an inbound connection. False: it stays. */
bool rb_gateway_table_forget(struct rb_gateway_table *table, struct rb_gateway_ref ref);
/** Forgets the discovered addresses of a cluster. */
void rb_gateway_table_drop_urls(struct rb_gateway_table *table, struct rb_gateway_ref ref);
/** Sets this server's login. `demands`: gossip with another mark is ignored. */
void rb_gateway_table_set_login(struct rb_gateway_table *table, struct rb_login_mark mark,
                                bool demands);
/** Number of logins that were set after the first. Takes no lock. */
uint64_t rb_gateway_table_logins(const struct rb_gateway_table *table);
/** Takes gossip: an INFO that names a cluster and its addresses. */
void rb_gateway_table_learn(struct rb_gateway_table *table, const struct rb_info *info);
/**
 * Fills in the gossip about the next connected cluster that has changed since *after, and advances
 * *after. `info` points into `urls`. False: there is none.
 */
bool rb_gateway_table_gossip(struct rb_gateway_table *table, uint64_t *after,
                             struct rb_gateway_urls *urls, struct rb_info *info);

/* Connections */

/**
 * Counts an inbound connection, and learns of its cluster from its INFO. False: the cluster is
 * rejected, or no number is free.
 */
bool rb_gateway_table_arrive(struct rb_gateway_table *table, const struct rb_info *info,
                             struct rb_gateway_ref *ret_ref);
void rb_gateway_table_depart(struct rb_gateway_table *table, struct rb_gateway_ref ref);
void rb_gateway_table_set_outbound(struct rb_gateway_table *table, struct rb_gateway_ref ref,
                                   const struct rb_gateway_outbound *outbound);
/** Replaces the discovered addresses by those that a server of the cluster has sent. */
void rb_gateway_table_set_urls(struct rb_gateway_table *table, struct rb_gateway_ref ref,
                               const struct rb_info *info);
/** Sets `shared` for the clusters of which `has` says so. It is called with the lock. */
void rb_gateway_table_set_shared(struct rb_gateway_table *table,
                                 bool (*has)(const void *ctx, const char *name), const void *ctx);
/** Adds to a cluster's counters. Takes no lock. */
void rb_gateway_table_count(struct rb_gateway_table *table, uint32_t number, bool outbound,
                            uint64_t msgs, uint64_t bytes);
