/* discovery.h - where the configured routes have led: for founding the cluster's JetStream, and for
 * telling a person which route is missing. Any thread.
 *
 * A route is a host and a port, and has one address or, as a name, several. An address leads to one
 * server, or is *shared*: a load balancer or relay chooses the server for each connection.
 */
#pragma once

#include "cluster/members/members.h"

/** The server that has answered at an address. */
struct rb_discovered {
    char id[RB_MEMBER_TEXT_MAX], name[RB_MEMBER_TEXT_MAX];
    bool replicates;
    bool listener; /* the address is that of this server's own listener */
    bool searched; /* many connections in a row have found no server that was not there */
};

/** Takes over the routes of new options; what is known of those that stay is kept. */
void rb_discovery_set_routes(struct rb_members *members, const struct rb_cluster_options *options);
/** Sets the addresses of a route; what is known of those that stay is kept. */
void rb_discovery_set_addrs(struct rb_members *members, const char *host, uint16_t port,
                            const struct rb_addr *addrs, uint32_t count);
void rb_discovery_found(struct rb_members *members, const struct rb_endpoint *at,
                        const struct rb_discovered *end);
/** Notes why an address has no route; "": it has one, or needs none. */
void rb_discovery_set_why(struct rb_members *members, const struct rb_endpoint *at,
                          const char *why);
/** Notes that a connection to `addr` has led to another server than the one that was meant. */
void rb_discovery_share(struct rb_members *members, const struct rb_addr *addr);
/** True if a further connection to the address may lead to a further server. */
bool rb_discovery_is_shared(struct rb_members *members, const struct rb_endpoint *at);
/** True if the route has led to all the servers that it stands for. */
bool rb_discovery_is_complete(struct rb_members *members, const char *host, uint16_t port);

/**
 * Calls `visit` with the name of each server with JetStream that the routes stand for, perhaps more
 * than once, and with a lock held. False: some route is not complete.
 */
bool rb_discovery_founders(struct rb_members *members, void (*visit)(void *ctx, const char *name),
                           void *ctx);
/** Writes which routes are missing and why, as far as that fits; "": none. Without passwords. */
void rb_discovery_missing(struct rb_members *members, char *out, size_t cap);

/** An address of a configured route that has no connection. */
struct rb_missing_route {
    char server[RB_MEMBER_TEXT_MAX]; /* to which it has led last; empty: none, or several */
    char place[RB_ENDPOINT_TEXT_MAX], why[RB_WHY_MAX];
};
typedef void rb_missing_visit(void *ctx, const struct rb_missing_route *missing);
/** The same routes, one by one. `visit` runs under the lock of `members`. */
void rb_discovery_each_missing(struct rb_members *members, rb_missing_visit *visit, void *ctx);
