/* hosts.h - whole servers (node.h) on one network: their turns, disks and links, and the faults of each. */
#pragma once

#include <stdio.h>
#include <string.h>

#include "node.h"

#define SIM_LINK_WHOLE ((struct rb_sim_link){ 0 })
#define SIM_LINK_CUT ((struct rb_sim_link){ .cut = true })
/** Appends to the text of a configuration, of CONFIG_BYTES. */
#define SIM_APPEND(config, ...)                                                                    \
    (void)snprintf((config) + strlen(config), CONFIG_BYTES - strlen(config), __VA_ARGS__)

struct sim_hosts {
    /* The simulator sets these, */
    struct world *world;
    struct seed *seed;
    struct rb_sim_net *net;
    uint64_t disk_delay_ns; /* of disks that are made from now on */
    /* and for sim_hosts_run() these. */
    uint64_t *now_ns;
    uint64_t turn_ns; /* a turn with work takes so long; the next one finds several events */
    bool leaps;       /* the network moves only between turns, which is faster */
    void (*configure)(struct world *w, struct node *node,
                      char config[CONFIG_BYTES]); /* for each start */
    bool (*clients_turn)(struct world *w);        /* true: something arrived */

    uint32_t count;
    struct node *nodes[RB_SIM_NODES_MAX];
    struct rb_sim_link links[RB_SIM_NODES_MAX][RB_SIM_NODES_MAX]; /* [from][to] */
    struct rb_disk *backup[SHARDS_MAX];                           /* NULL: there is none */
};

/** Adds a zeroed node, which starts at its `start_ns`. */
void sim_hosts_add(struct sim_hosts *hosts, struct node *node);
/** Runs servers that have JetStream, their network and their clients for `ns`. */
void sim_hosts_run(struct sim_hosts *hosts, uint64_t ns);
/** Stops one server after the other, and frees the disks. */
void sim_hosts_end(struct sim_hosts *hosts);
/** Appends the list of URLs of `count` hosts from `first`. `login` is empty, or ends in "@". */
void sim_append_urls(char *config, uint32_t first, uint32_t count, const char *login,
                     uint32_t port);

/**
 * A kill, power loss, stop or pause lasts `ns`; UINT64_MAX: until the host is healed. A server that
 * loses its disks, or gets `backup`, has to be down. Other shards count from the next start on.
 */
void sim_host_fault(struct sim_hosts *hosts, uint32_t host, enum sim_fault fault, uint64_t ns);
/** Ends a server, and returns when it is down; it stays down until its `start_ns` is set. */
void sim_host_take_down(struct sim_hosts *hosts, uint32_t host, enum sim_fault how);
void sim_host_stall(struct sim_hosts *hosts, uint32_t host, uint32_t shard, uint64_t ns);
void sim_host_hang_disks(struct sim_hosts *hosts, uint32_t host, bool hang);
/** Copies its disks to `backup`. */
void sim_host_back_up(struct sim_hosts *hosts, uint32_t host);
/** Replaces the disks of a server with a copy of `from`, which may be in use; NULL: with empty ones. */
void sim_hosts_make_disks(struct sim_hosts *hosts, struct rb_disk **disks,
                          struct rb_disk *const *from);

/** Cuts, slows or heals one direction of a link. */
void sim_link_set(struct sim_hosts *hosts, uint32_t from, uint32_t to, struct rb_sim_link link);
/** The same both ways, between `host` and the `count` hosts from `first`. */
void sim_links_set(struct sim_hosts *hosts, uint32_t host, uint32_t first, uint32_t count,
                   struct rb_sim_link link);
/** Breaks the connections between them: what is on its way is lost. */
void sim_links_break(struct sim_hosts *hosts, uint32_t host, uint32_t first, uint32_t count);
void sim_links_heal(struct sim_hosts *hosts);
