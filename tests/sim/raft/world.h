/* world.h - a group of src/raft in one thread: members, links, disks, and the checker
 * (tests/sim/README.md). */
#pragma once

#include "raft_owner.h"
#include "sweep.h"

#define NODES_MAX 5
#define TERMS_MAX 4096
#define INDEX_MAX 16384
#define DELAY_MAX 256
#define PACKETS_MAX 8192
#define PACKET_ENTRIES 8

struct packet {
    struct rb_raft_message message;
    struct rb_raft_entry entries[PACKET_ENTRIES];
    uint64_t values[PACKET_ENTRIES]; /* their bodies */
    uint32_t next; /* in the list of its millisecond, or of the free ones; 0 ends it */
};

struct node {
    struct owner owner;
    bool up, busy; /* busy: has had an event in this turn */
    uint64_t up_at, timer_at, written_at;
    uint64_t slow_until, paused_until;
    uint64_t commit;                          /* checked so far */
    uint64_t read_ticket[64], read_index[64]; /* open reads, and what each must see */
    uint32_t read_count;
    uint64_t snapshot_at; /* 0: none on its way */
    uint64_t snapshot_from;
    uint64_t starts_seen;
};

SWEEP_TOTALS(proposals, commits, reads, leaders, changes, snapshots, quiet_groups, messages);

struct world {
    struct seed seed;
    uint64_t now_ms, trace_ns;
    uint32_t node_count;
    struct node nodes[NODES_MAX + 1];       /* from 1 on */
    bool cut[NODES_MAX + 1][NODES_MAX + 1]; /* from, to */
    uint32_t loss, doubles, delay_max;      /* permille, permille, ms */
    bool healed;
    uint64_t starts;
    struct totals *totals;
    struct rb_raft_message sent[OWNER_MESSAGES_MAX];
    struct rb_raft_effects effects;
    uint32_t due[DELAY_MAX], free;
    struct packet packets[PACKETS_MAX];

    /* The checker's. */
    struct rb_raft_id leaders[TERMS_MAX];
    struct {
        uint64_t incarnation;
        struct rb_raft_id vote;
    } votes[TERMS_MAX][NODES_MAX + 1];
    struct owner_item committed[INDEX_MAX];
    uint64_t committed_term[INDEX_MAX]; /* of the member that said so first */
    uint64_t committed_last;
    uint64_t next_value;
};

/* net.c */
void net_clear(struct world *world);
void net_send(struct world *world, struct node *node, const struct rb_raft_message *message);
/** Hands over what arrives in this millisecond. */
void net_deliver(struct world *world);

/* node.c */
void node_step(struct world *world, struct node *node, struct rb_raft_event event);
void node_turn(struct world *world, struct node *node);
void node_crash(struct world *world, struct node *node, bool wipe);
void node_start(struct world *world, struct node *node);
void node_trim(struct world *world, struct node *node);

/* check.c */
void check_sent(struct world *world, struct node *node, const struct rb_raft_message *message);
void check_effects(struct world *world, struct node *node);
/** After all has healed. */
void check_end(struct world *world);
