/* world.h - one JetStream whose clusters reach each other only by gateways and leaf node links
 * (tests/sim/README.md). */
#pragma once

#include "client.h"
#include "hosts.h"
#include "ringbus/bounds.h"
#include "sweep.h"

#define SITES_MAX 28
#define BODY_BYTES 16384

SWEEP_TOTALS(servers, edges, acked, moved, heal_ns, behind_bulk_ns);

/** A cluster behind gateways, or an edge. It has one stream, and a client that uses another site's. */
struct site {
    uint32_t first, size; /* its servers */
    uint32_t hub;         /* of an edge: the site that it dials; else its own number */
    uint32_t replicas;
    uint32_t place;       /* the site at which its stream is to be */
    bool placed;          /* a client has seen it there, with a leader and current replicas */
    uint32_t sent, acked; /* messages of its stream; the first has the number 1 */
    uint32_t wanted, body_bytes;
    uint64_t stored; /* as its info has said last */
    uint64_t publish_ns, ask_ns;
    struct sim_client client;
    uint64_t probe_ns, probe_max_ns; /* since when a request waits; the longest wait */
};

struct world {
    struct seed seed;
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct sim_hosts hosts;
    uint32_t hub_count, site_count, server_count;
    bool founded;   /* all servers have been members */
    bool reachable; /* the servers behind gateways advertise their own addresses */
    struct site sites[SITES_MAX];
    struct node servers[RB_JS_SERVERS_MAX];
    struct totals *totals;
};

/* sites.c */
void sites_add(struct world *w, uint32_t size, uint32_t hub);
void sites_configure(struct world *w, struct node *node, char config[CONFIG_BYTES]);
uint32_t site_of(const struct world *w, uint32_t server);
/** Sets the links between a site and all others, both ways. */
void sites_link(struct world *w, uint32_t site, struct rb_sim_link link);
void sites_end(struct world *w);

/* workload.c */
/** Reads answers, and repeats what has none. True if something arrived. */
bool clients_turn(struct world *w);
/** Sends a request that the meta leader answers, unless one waits. */
void client_probe(struct world *w, uint32_t site);
