/* edge.h - a server with a JetStream domain of its own, behind a leaf node link or a gateway, and the mirrors and
 * sources between it and the cluster, its hub. The edge has the host of the clone.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "ledger.h"

#define EDGE_FLOW_COUNT 4

struct world;
struct server;
struct sim_op;

enum edge_link { EDGE_NONE, EDGE_LEAF, EDGE_GATEWAY, EDGE_HUB /* the cluster dials it */ };
enum retention { RETENTION_LIMITS, RETENTION_INTEREST, RETENTION_QUEUE };

/** The messages of one origin on their way to a mirror or a stream with sources. */
struct flow {
    enum retention retention;
    uint32_t target; /* in the ledger */
    bool went_back;  /* its origin has lost messages */
    bool stopped;    /* its mirror has said that it cannot go on */
};

struct edge {
    enum edge_link link;
    bool copies; /* it has mirrors and sources */
    struct flow flows[EDGE_FLOW_COUNT];
    uint32_t worker;                    /* in the ledger */
    uint32_t made;                      /* a bit for each stream and consumer that is as wanted */
    uint64_t seen[EDGE_FLOW_COUNT];     /* by target: the last sequence that the ledger has */
    uint32_t refusal;                   /* what the aggregate refuses; 0: nothing */
    bool backed_up[LEDGER_ENTRIES_MAX]; /* acknowledged before the edge was backed up */
    uint64_t patience_ns;               /* what sources may wait longer, having met a slow line */
    uint64_t asked_ns, pulled_ns;
};

/* edge.c: the server and what happens to it */
/** Call before system_begin(). */
void edge_plan(struct world *w, uint64_t seed_number);
/** Call after it. */
void edge_begin(struct world *w);
/** Turns the configuration of a member of the cluster into that of a hub, or of the edge. */
void edge_configure(const struct world *w, const struct server *server, char *config);
/** Ends or pauses the edge, or cuts, slows or heals its links. */
void edge_fault(struct world *w);
void edge_cut(struct world *w);
void edge_back_up(struct world *w);
/** Starts the edge with empty disks, or with `w->backup`. */
void edge_set_back(struct world *w, bool wiped);

/* copies.c: streams, clients and rules */
void copies_begin(struct world *w);
void copies_step(struct world *w);
/** Tells the ledger what the targets have stored; call before clients hear anything. */
void copies_watch(struct world *w);
void copies_answer(struct world *w, uint32_t what, uint32_t number, const struct sim_op *reply);
void copies_deliver(struct world *w, uint32_t host, const struct sim_op *reply);
/** Publishes `count` long messages to each origin of the edge. */
void copies_burst(struct world *w, uint32_t count);
/** The edge has lost all that it had, or all since its backup. */
void copies_lost(struct world *w, bool all);
/** Makes the aggregate refuse long messages or all, or nothing (0). */
void copies_refuse(struct world *w, uint32_t refusal);
#define REFUSAL_COUNT 3
/** Fails the seed if a message waits for the aggregate, and its info does not say why. */
void copies_check_refusal(struct world *w);
/** What is not as it has to be in the end; NULL: nothing. */
const char *copies_unfinished(struct world *w);
