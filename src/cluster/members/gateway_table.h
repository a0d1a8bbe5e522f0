/* gateway_table.h - the other clusters of a super-cluster, as all shards of this node know them.
 *
 * 1. A cluster has a number below RB_GATEWAYS_MAX from when it is configured or discovered until
 *    it is removed or forgotten. The shard `number % shard_count` dials it.
 * 2. A lock guards the table. Each change is counted and wakes all shards, which then copy what
 *    their messages need.
 */
#pragma once

#include "cluster/link/endpoint.h"
#include "proto/route.h"
#include "ringbus/bounds.h"

/** Of the addresses of one cluster; further ones are ignored. */
#define RB_GATEWAY_URLS_MAX 128
#define RB_GATEWAY_URLS_BYTES 8192

struct rb_gateway_table;

/** `wake` wakes a shard from any thread. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_gateway_table_create(uint32_t shard_count,
                                                  void (*wake)(void *ctx, uint32_t shard),
                                                  void *ctx, struct rb_gateway_table **ret_table);
void rb_gateway_table_destroy(struct rb_gateway_table *table); /* NULL is allowed */
/** Number of changes so far. Takes no lock. */
uint64_t rb_gateway_table_changes(const struct rb_gateway_table *table);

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
    bool settled; /* `jetstream` is known */
};

struct rb_gateway_about {
    struct rb_gateway_ref ref;
    char name[RB_LINK_TEXT_MAX]; /* empty: the number is free */
    bool configured;
    uint32_t inbound_count;
    uint32_t arrivals;       /* counts inbound connections as they begin */
    uint64_t superseded_cid; /* an outbound connection whose server has started anew */
    struct rb_gateway_outbound outbound;
    uint64_t in_msgs, in_bytes, out_msgs, out_bytes; /* of all connections so far */
};
struct rb_gateway_about rb_gateway_table_get(struct rb_gateway_table *table, uint32_t number);

/** Addresses, "host:port" each: first the configured ones. */
struct rb_gateway_urls {
    uint32_t count;
    struct rb_slice items[RB_GATEWAY_URLS_MAX];
    char text[RB_GATEWAY_URLS_BYTES]; /* a NUL behind each */
};
void rb_gateway_table_urls(struct rb_gateway_table *table, uint32_t number,
                           struct rb_gateway_urls *ret_urls);
