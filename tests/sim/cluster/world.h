/* world.h - a simulated cluster, its clients, and what they may expect (docs/internals/testing.md).
 *
 *   run.c --seed--> a plan, then actions --> messages.c: every message is checked as it comes
 *             |                              hosts.h: servers that pause, end, start again
 *             `--heal, quiet--> check.c: what is missing, and what every node knows of the others
 *
 * An epoch is the time between two quiet points, at which all links are up and nothing moves. The
 * simulator in links/ has these files, too, with its own topology in place of routes.c and
 * interest.c.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "client.h"
#include "core/replication.h"
#include "hosts.h"
#include "sweep.h"

#define NODES_MAX 8
#define SITES_MAX 4
#define ACCOUNTS 3
#define QUEUES 2
#define CLIENTS_MAX 256
#define SUBJECTS 8
#define PATTERNS 12
#define PLAIN UINT32_MAX /* not in a queue group */
#define BULK_MAX 400     /* subscriptions that nobody publishes to */

extern const char *const subjects[SUBJECTS], *const patterns[PATTERNS], *const queues[QUEUES];
bool pattern_takes(uint32_t pattern, uint32_t subject);

/** A cluster, or a server without one, among several (links/). */
struct site {
    uint32_t first, count; /* its nodes */
    uint32_t hub; /* the earlier site whose leaf nodes these are; itself: it has gateways */
    bool clustered;
    bool dialled; /* the hub dials */
};

struct plan {
    uint32_t node_count, client_count, epoch_count, action_count;
    struct rb_sim_net_options net;
    uint32_t fault_permille, bulk_max;
    bool star;      /* only node 0 is configured as a route: the others hear of each other */
    bool both_ways; /* nodes dial each other at once */
    bool log_all;
    uint64_t ping_ns; /* of routes */
    bool lanes;       /* homes exchange frames, too */
    struct site sites[SITES_MAX];
    uint32_t site_count, gateway_count; /* the first so many sites are the super-cluster */
};

/** Options of a node's routes, which a reload changes. */
struct terms {
    int32_t pool_size;
    const char *compression;
    bool pinned; /* account A1 has routes of its own */
};

struct publication {
    uint32_t publisher, subject; /* index of a client */
    uint32_t len;
    uint32_t queue_got[QUEUES];
};

struct subscription {
    uint32_t pattern, queue;
    uint32_t born;           /* epoch */
    uint32_t max, delivered; /* max 0: no limit */
    uint32_t max_ping;       /* the server knows of the limit before this PONG */
    bool ended;
    uint32_t ended_ping;        /* nothing comes after this PONG */
    uint32_t last[CLIENTS_MAX]; /* 1 + the publication that came last, by publisher */
    bool *got;                  /* publications of the epoch */
    uint32_t got_cap;
};

/** One connection of a client. */
struct client {
    uint32_t index, node, account;
    uint32_t start;         /* which of the node's */
    struct sim_client conn; /* its owner is the world */
    uint32_t born;          /* epoch */
    uint32_t ended;         /* epoch; 0: it did not */
    uint32_t pings, pongs;
    uint32_t bulk;             /* it has subscriptions to "bulk.<0 to bulk - 1>", too */
    struct subscription *subs; /* [sid - 1] */
    uint32_t sub_count, sub_cap;
};

/** A shard as a user of lanes. */
struct lane_home {
    struct node *node;
    uint32_t index;
    struct rb_replication lanes;
    uint32_t homes[NODES_MAX]; /* of the nodes that are there; 0: is not */
};

SWEEP_TOTALS(heal_ns, nodes, clients, published, delivered, owed, quiet_points, ended_subs, frames,
             refused_frames);

/** Frames from one home to another, on one lane. */
struct lane_track {
    uint32_t from_start, to_start; /* the starts of the nodes that the numbers are of */
    uint32_t next, last;           /* numbers: of the next frame, of the one that came last */
    uint32_t sent, got;            /* in this epoch */
    bool probed;                   /* a frame must arrive */
    bool refused;                  /* room() must follow */
    uint64_t tried_ns;
};

struct world {
    struct seed seed;
    uint64_t now_ns;
    struct plan plan;
    struct rb_sim_net *net;
    struct sim_hosts hosts;
    struct node nodes[NODES_MAX];
    struct terms terms[NODES_MAX];
    bool lost_power[NODES_MAX]; /* the node's links are cut until it is down */
    struct lane_home homes[NODES_MAX][SHARDS_MAX];
    struct client clients[CLIENTS_MAX];
    uint32_t client_count;
    struct publication *pubs;
    uint32_t pub_count, pub_cap, epoch_pub;
    uint32_t epoch;
    /* What happened in this epoch, so that messages may be missing */
    bool hurt[NODES_MAX][NODES_MAX]; /* links, or nodes at their ends; both ways */
    bool left[ACCOUNTS][QUEUES];     /* members of a queue group */
    struct rb_env lane_draw;         /* of its own: other draws stay as they are without lanes */
    bool probing;
    struct lane_track tracks[NODES_MAX][SHARDS_MAX][NODES_MAX][SHARDS_MAX][RB_CHANNEL_COUNT];
    struct totals *totals;
};

/* The topology: routes.c and interest.c, or links/ */
/** Sets the plan's `node_count`, `lanes` and sites. */
void topology_draw(struct world *w);
/** Messages from one node to the other may be missing in this epoch. */
bool topology_is_hurt(const struct world *w, uint32_t from, uint32_t to);
/** Messages from one node to the other may have changed their way in this epoch. */
bool topology_may_reorder(const struct world *w, uint32_t from, uint32_t to);
/** At a quiet point: all nodes agree about interest, and no connection is left over. */
void topology_check(struct world *w);
/** Appends the blocks of its links. */
void node_write_config(const struct node *node, char *config);
/** It has all its links to the other nodes that are up. */
bool node_whole(const struct node *node);
/** Traces what it has of them. */
void node_trace_links(const struct node *node);

/* pool.c */
/** Appends the block `cluster` of a node whose cluster has the `count` nodes from `first`. */
void node_write_cluster(const struct node *node, uint32_t first, uint32_t count, char *config);
/** It has all routes to another node of its cluster. */
bool node_is_joined(const struct node *node, const struct node *other);
/** Number of those routes. */
uint32_t node_route_count(const struct node *node, const struct node *other);
void node_trace_routes(const struct node *node, const struct node *other);

/* messages.c */
/** NULL: there were too many. */
struct client *client_open(struct world *w, uint32_t node, uint32_t account);
void client_close(struct client *client, bool reset);
/** `max`: ends after so many messages; 0: never. */
void client_subscribe(struct client *client, uint32_t pattern, uint32_t queue, uint32_t max);
/** Takes or gives up subscriptions until it has `count` of those in bulk. */
void client_set_bulk(struct client *client, uint32_t count);
void client_unsubscribe(struct client *client, uint32_t sub);
void client_publish(struct client *client, uint32_t subject, uint32_t body_len);
/** Takes what has arrived. True if there was something. */
bool client_read(struct client *client);
/** `number`: a publication of this epoch. */
bool subscription_has_got(const struct world *w, const struct subscription *sub, uint32_t number);
void clients_free(struct world *w);

/* check.c */
/** At a quiet point: nothing is missing, and the topology is right. */
void check_quiet(struct world *w);

/* replication.c */
/** Before the shard's first turn. */
void lanes_use(struct node *node, uint32_t shard);
/** Sends some frames. */
void lanes_act(struct world *w);
/** At a quiet point: nothing is missing between nodes that were never out of reach. */
void lanes_check(struct world *w);
/** Each home sends a frame to each other one, on each lane. */
void lanes_probe(struct world *w);
/** They have all arrived. */
bool lanes_probed(struct world *w);
/** Connections for frames at a node. */
uint32_t lanes_conn_count(const struct node *node);
