/* load_rig.h - whole servers with up to 64 shards under the load of many clients, in virtual time. Each shard has a
 * core, and a turn only when a real one would. A turn keeps the core for the cost of its steps. */
#pragma once

#include "client.h"
#include "node.h"
#include "sim/drivers/disk.h"

#define LOAD_CLIENTS_MAX 80

struct load_options {
    uint32_t server_count, shard_count;
    uint32_t core_count; /* as in struct node */
    /** To read or write a message, or to take a record of mail, is one step; to store a message is four. */
    uint64_t step_ns;
    bool slow_drive; /* 3,000 writes a second, and 1 ms for each */
};

/** Sends requests, and answers those that it gets. */
struct load_client {
    struct sim_client wire;
    char subject[32];
    uint32_t window, in_flight; /* of requests */
    uint64_t gap_ns;            /* between two of them, at least */
    uint64_t next_ns;
};

struct load_counts {
    uint64_t answers, turns, wakeups, writes, moves;
    uint64_t working; /* shards of any server that took steps, as bits */
};

struct world {
    struct load_options options;
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[3];
    struct rb_sim_drive drives[3];
    struct load_core {
        uint64_t due_ns, free_ns, ran_ns, steps;
    } cores[3][RB_SHARDS_MAX];
    uint32_t client_count;
    struct load_client admin, clients[LOAD_CLIENTS_MAX];
    struct load_counts counts;
};

struct world *load_begin(struct load_options options);
/** Stops the servers, and starts them with another `core_count`. The clients are gone. */
void load_restart(struct world *w, uint32_t core_count);
void load_end(struct world *w);
/** Makes the streams "S0", "S1" and so on, with a replica on each server. Their names are their subjects. */
void load_create(struct world *w, uint32_t count);
/** Connects to the servers in turn. */
struct load_client *load_join(struct world *w, const char *subject, uint32_t window,
                              uint64_t gap_ns);
/** Returns the counts of that time. An answer with an error fails the test. */
struct load_counts load_run(struct world *w, uint64_t ns);
/** Of a stream on the first server. */
uint32_t load_home(const struct world *w, const char *stream);
