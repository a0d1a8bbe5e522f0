/* peers.h - one home's connection to the homes of other servers: carries the messages of all groups of
 * several members (docs/internals/raft.md).
 *
 * The home's turn, when it has peers:
 *   replication links: take(), room(), changed()     rb_js_peers_user() has them
 *   log:   WRITTEN with RB_JS_WRITE_ENTRY -> rb_js_group_written()
 *          WAS_READ with RB_JS_READ_PEERS -> rb_js_peers_was_read()
 *          WRITTEN with RB_JS_WRITE_PEERS -> nothing
 *          ROOM, STOPPED                  -> the groups, as without peers
 *   rb_js_peers_turn(), then the log's flush: what is sent and what is written leave together
 */
#pragma once

#include <stdatomic.h>

#include "core/replication.h"
#include "js/group/pools.h"
#include "js/replica/relay.h"
#include "ringbus/bounds.h"
#include "ringbus/disk.h"
#include "ringbus/env.h"
#include "ringbus/log.h"
#include "ringbus/mem.h"
#include "ringbus/storage.h"

/** read->tag of reads for rb_js_peers_was_read(). */
#define RB_JS_READ_PEERS 0x50454552u

struct rb_js_group;
struct rb_js_peers;

/** What the homes of one server tell each other of their logs (peers_known.c). Zeroed at first. */
struct rb_js_server_logs {
    _Atomic bool wrote;         /* the log of some home has grown since home 0 looked */
    _Atomic bool went_back;     /* the log of home 0 has less than it once confirmed */
    _Atomic uint64_t unrenewed; /* homes, as bits, whose replicas have not drawn new incarnations */
    _Atomic bool asked;         /* a home waits for home 0 to hear some server */
    _Atomic uint64_t
        heard[RB_JS_SERVERS_MAX]; /* servers whose home 0 has said what it knows of that log */
};

struct rb_js_peers_options {
    struct rb_replication replication;
    struct rb_wal *log;   /* open */
    struct rb_disk *disk; /* of the log: memory for reads */
    struct rb_budget *budget;
    struct rb_js_pools *pools; /* as all groups of this home */
    struct rb_env *env;
    struct rb_log *text_log; /* NULL: silent */
    uint64_t node;           /* this server, as struct rb_home_id has it */
    /** Frames of another cluster are refused. 0: not known yet, so no frame is sent or accepted. */
    uint64_t cluster;
    /**
     * Number that this home drew when its log was made: the incarnation of replicas that begin here.
     * So a home that lost its disk is not taken for what it was.
     */
    uint64_t incarnation;
    uint32_t home;                    /* its number on this server */
    struct rb_js_server_logs *server; /* NULL: the server has no other homes */
    struct rb_js_relay *relay;
    /** The group of the log that keeps how far the logs of other homes went; 0: none does. */
    uint64_t state_group;
    const bool *
        all_open; /* the owner has opened all groups of the log; NULL: it does so before any turn */
    uint64_t heartbeat_ns, election_ns; /* 0: 100 ms, 1 s */
    uint64_t tail_bytes;                /* entries kept in memory for followers; 0: 64 MiB */
    /** Whoever carries snapshots gets the frames and the space of that channel, and what changes. */
    struct rb_replication_user snapshots;
    /** take() gets the notes that come through the relay. */
    struct rb_replication_user notes;
    /** The carrier asks at each heartbeat. True: a leaf node link is down that leaders need. May be NULL. */
    bool (*is_cut_off)(void *ctx);
    void *ctx;
};

[[nodiscard]] enum rb_err rb_js_peers_create(const struct rb_js_peers_options *options,
                                             struct rb_js_peers **ret_peers);
/** From now on no home of this server takes a frame of these servers, and of no others. */
void rb_js_peers_shut_out(struct rb_js_peers *p, const uint64_t *nodes, uint32_t count);
/** Sets the cluster that was not known before. */
void rb_js_peers_join(struct rb_js_peers *peers, uint64_t cluster);
/** While muted it sends no frame, and of those that come it reads only what they say of this log. */
void rb_js_peers_mute(struct rb_js_peers *peers, bool muted);
/** 0: not known yet. */
uint64_t rb_js_peers_cluster(const struct rb_js_peers *peers);
/** Call when its groups are gone and no read is in flight, or the simulated disk lost its power. */
void rb_js_peers_destroy(struct rb_js_peers *peers);
/** Frees what only speeds up the next burst, as rb_pool_trim. */
bool rb_js_peers_trim(struct rb_js_peers *peers, uint32_t steps);
/**
 * The home with this key on another server: the key modulo the number of its homes. False: the server is
 * not connected.
 */
bool rb_js_peers_end(struct rb_js_peers *peers, uint64_t home_key, uint64_t node,
                     struct rb_home_id *ret_end);
/**
 * The homes of another server that may have its replica of a group, as bits: one, once that replica was heard.
 * 0: the server is not connected, or the group is not here.
 */
uint64_t rb_js_peers_homes(struct rb_js_peers *peers, uint64_t number, uint64_t node);
/**
 * Sends a note through the relay; it is `kind`, then `body`. RB_ERR_UNSUPPORTED: it has to go over this home's own
 * link. RB_ERR_FULL, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_peers_relay_note(struct rb_js_peers *peers, struct rb_home_id to,
                                                 uint8_t kind, struct rb_slice body);
/** The group with this number in the cluster; NULL: it is not here. */
struct rb_js_group *rb_js_peers_group(struct rb_js_peers *peers, uint64_t number);
/** For whoever has the replication links. */
struct rb_replication_user rb_js_peers_user(struct rb_js_peers *peers);
/**
 * True: the owner refuses messages because disk or memory has only its reserve left. The home counts as
 * full then, although its log still accepts entries.
 */
void rb_js_peers_spent(struct rb_js_peers *peers, bool spent);
/** True: the home gives its leads away, and other homes give it none. */
void rb_js_peers_lame_duck(struct rb_js_peers *peers, bool lame_duck);
/** Call when the shard begins a turn: from then on the home counts as hung if the turn does not end. */
void rb_js_peers_awake(struct rb_js_peers *peers, uint64_t now_ns);
/** Runs the groups that have work, then sends. Once a turn. True: there was work. */
bool rb_js_peers_turn(struct rb_js_peers *peers);
/** When the next turn has work though nothing happens; by the clock of `env`. Call before the shard sleeps. */
uint64_t rb_js_peers_due(struct rb_js_peers *peers);
void rb_js_peers_was_read(struct rb_js_peers *peers, struct rb_wal_read *read);
/** Takes an operation of the disk whose owner is `peers`. */
void rb_js_peers_complete(struct rb_js_peers *peers, struct rb_disk_op *op);
/**
 * True when no group is being opened: those that lost something to damage have a new identity on the
 * disk. As far as they are concerned the home may call rb_wal_damage_handled().
 */
bool rb_js_peers_settled(const struct rb_js_peers *peers);
/** True if another home has seen this log longer than it is: it is an old backup. Accepts NULL. */
bool rb_js_peers_is_outdated(const struct rb_js_peers *peers);
/**
 * True if a leader has sent a heartbeat for this group while this server had no replica of it. Another
 * such group can displace it until the next heartbeat.
 */
bool rb_js_peers_heard_leader(const struct rb_js_peers *peers, uint64_t number);
/** Writes what it knows of other homes, before the log is closed. Call until it returns true. */
bool rb_js_peers_close(struct rb_js_peers *peers);
/**
 * The time of day for commands: `wall_ns`, this server's own at `now_ns`, unless that is more than a
 * second off the median of the servers' clocks. It is not less than `before_ns`, the last result,
 * unless that was more than two seconds ahead.
 */
uint64_t rb_js_peers_time(const struct rb_js_peers *peers, uint64_t now_ns, uint64_t wall_ns,
                          uint64_t before_ns);
/** True while a read of the log is in flight. */
bool rb_js_peers_reading(const struct rb_js_peers *peers);

/** Counts the turns of all groups: while it stays, no group has changed. */
uint64_t rb_js_peers_group_turns(const struct rb_js_peers *peers);

/**
 * How many groups that this home leads have a member that is away, does not vote, or lacks what was
 * committed at the call before. The group with the number `without` does not count.
 */
uint32_t rb_js_peers_incomplete(struct rb_js_peers *peers, uint64_t without);

struct rb_js_peers_stats {
    uint64_t frames_refused, reads;
    uint32_t groups;
};
void rb_js_peers_stats(const struct rb_js_peers *peers, struct rb_js_peers_stats *ret_stats);
