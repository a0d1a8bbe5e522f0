/* raft_rig.h - a few members of src/raft; the test controls their links, disks and clock. */
#pragma once

#define OWNER_ITEMS 256
#define OWNER_RECORDS 256
#include "raft_owner.h"

#define RIG_NODES 5
#define RIG_PACKETS 512
#define RIG_ENTRIES 8

struct rig_packet {
    struct rb_raft_message message;
    struct owner_item items[RIG_ENTRIES];
};

struct rig {
    struct owner nodes[RIG_NODES + 1]; /* from 1 on */
    uint32_t count;
    uint64_t now_ms;
    uint64_t timer_at[RIG_NODES + 1], commit[RIG_NODES + 1], read_confirmed[RIG_NODES + 1];
    struct rb_raft_id returned;
    uint64_t snapshot_wanted;       /* the index, of any member */
    bool no_appends[RIG_NODES + 1]; /* it gets the other kinds of messages only */
    /* away: neither receives nor sends messages */
    bool away[RIG_NODES + 1], disk_stuck[RIG_NODES + 1];
    uint32_t entries_sent[RIG_NODES + 1]; /* to that node */
    uint32_t packet_count, sent_count[RB_RAFT_MESSAGE_KINDS];
    struct rb_raft_message sent[OWNER_MESSAGES_MAX];
    struct rb_raft_effects effects; /* of the last step */
    struct rig_packet packets[RIG_PACKETS];
};

/** Starts `count` voters, without a leader. */
struct rig *rig_create(uint32_t count);
void rig_destroy(struct rig *rig);
/** Takes one step, without the turn that follows. */
enum rb_err rig_step(struct rig *rig, uint32_t node, struct rb_raft_event event);
/** Runs turns, writes and deliveries until nothing is left to do at this time. */
void rig_settle(struct rig *rig);
void rig_wait(struct rig *rig, uint32_t ms);
/** Makes the node campaign, and expects it to win. */
void rig_elect(struct rig *rig, uint32_t node);
enum rb_err rig_propose(struct rig *rig, uint32_t node, uint64_t value);
/** Restarts a node from its disk, at once. */
void rig_restart(struct rig *rig, uint32_t node);
struct rb_raft_status rig_status(struct rig *rig, uint32_t node);
/** The leader; 0: none. */
uint32_t rig_leader(struct rig *rig);
/** Delivers a message from `from`, which need not be a member. */
enum rb_err rig_hear(struct rig *rig, uint32_t node, struct rb_raft_message message);
