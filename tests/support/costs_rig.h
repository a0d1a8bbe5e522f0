/* costs_rig.h - whole servers over a simulated network and disks, whose shards get a turn only when
 * a real one would wake. A turn is one system call. */
#pragma once

#include "node.h"

struct counts {
    uint64_t records, wakeups, turns, disk_ops;
};

struct client {
    struct rb_sim_peer *peer;
    char heard[1 << 20];
    size_t len;
};

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[3];
    uint32_t node_count, client_count;
    struct client clients[4];
    struct counts counts;
    const char *configs[3];
};

/** `others`: the configuration of the servers after the first. */
struct world *costs_begin(uint32_t shard_count, uint32_t node_count, const char *first,
                          const char *others);
/** Stops and starts all servers. The clients are gone. */
void costs_restart(struct world *w);
void costs_end(struct world *w);
void costs_pass(struct world *w, uint64_t ns);
/** A node deals its clients to its shards in turn. `login`: further members of CONNECT, each with a comma. */
struct client *costs_join(struct world *w, uint32_t node, const char *login);
__attribute__((format(printf, 2, 3))) void costs_say(struct client *client, const char *format,
                                                     ...);
/** Returns where the client has heard `text`, and forgets all that it has heard. */
const char *costs_await(struct world *w, struct client *client, const char *text);
void costs_confirm(struct world *w, struct client *client);
