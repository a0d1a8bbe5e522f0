/* replica.h - raft commit: this server's replica of a group, and what its owner needs beside group.h
 * (docs/internals/raft.md). A member is a replica as the group's list names it: a voter or a learner.
 *
 *   open() -> follower --the first record of its own term is applied--> lead(true): may propose
 *                ^------------------------- lead(false) ---------------------------'
 *
 * 1. A command is applied when a majority has it on stable storage, this replica included. So a
 *    checkpoint never has what the log has not.
 * 2. When the lead is lost, commands that have no index yet end with RB_ERR_LEADER. The others wait:
 *    done() tells whether the next leader kept them (RB_OK, from a replica that only follows) or
 *    removed them (RB_ERR_LEADER); when a snapshot took their place, nobody knows (RB_ERR_TIMEOUT).
 * 3. A replica that lost votes or entries returns by itself: under a new incarnation it gets what it
 *    lacks, and the leader makes it a voter again.
 *    One that only cannot read an entry keeps its vote, and gets a snapshot before it leads.
 * 4. All calls belong to the home's thread. Those with an error change nothing then.
 */
#pragma once

#include "js/group/group.h"
#include "raft/raft.h"
#include "ringbus/shortage.h"

struct rb_js_peers;

/** Members that a stream's group may have at once, learners included; the meta group has all servers. */
#define RB_JS_MEMBERS_MAX 32u

/** What the group's owner (options.owner of the group) is told, in a turn. */
struct rb_js_replica_hooks {
    /** True: this replica leads and has applied all that earlier leaders committed. */
    void (*lead)(void *owner, bool leads);
    /**
     * Entries up to `index` are gone at the leader `from`, and this replica needs them: a snapshot
     * has to take their place, then rb_js_replica_restore(). Asked again until then.
     */
    void (*want_snapshot)(void *owner, struct rb_raft_id from, uint64_t index);
    /** The group cannot go on here and has stopped; `why` is for the log. */
    void (*failed)(void *owner, const char *why);
    /**
     * The lead is to be given away. RB_OK: that waits for a quarter of a heartbeat's interval, in which others
     * hear of it, and for is_ready(). RB_ERR_MISSING: there is nothing to wait for. RB_ERR_BUSY: not now.
     * The owner is not told when the transfer fails. May be NULL.
     */
    enum rb_err (*withdraw)(void *owner);
    /** False delays the transfer, unless the disk fails, by at most three quarters of an election's time. */
    bool (*is_ready)(const void *owner);
    /** The lead is about to be given away: the last moment for commands. May be NULL. */
    void (*hand_over)(void *owner);
    /** No leader could be elected for ten election times; `why` is for the log. May be NULL. */
    void (*leaderless)(void *owner, const char *why);
    /** The leader has sent entries, the largest of `bytes`, and `backlog_bytes` wait. The owner may begin to stage. May be NULL. */
    void (*received)(void *owner, uint32_t bytes, uint64_t backlog_bytes);
    /** The store in which entries name places. Needed only by an owner that stages. */
    const struct rb_msgstore *(*store)(const void *owner);
    /** The leader has sent `count` entries, of which some enlarge the state. Not RB_OK: there is no room. May be NULL. */
    enum rb_err (*admit)(void *owner, enum rb_growth growth, uint32_t count, uint64_t bytes);
    /** Asked before withdraw(), while the disk works. True: the owner prepares `heir`, and ends with rb_js_replica_prepared(). May be NULL. */
    bool (*prepare)(void *owner, uint64_t heir);
    /** True: followers answer no reads, so they may hear of a commit a moment late. May be NULL. */
    bool (*may_lag)(const void *owner);
};

struct rb_js_replica_options {
    struct rb_js_peers *peers; /* of this home */
    uint64_t number;           /* the group's in the whole cluster, never used twice */
    uint64_t home_key;         /* on each server it is in the home of this number (peers.h), */
    bool spreads;              /* or in any */
    uint64_t incarnation;      /* with which it begins as one of `first`; 0: that of the home */
    /**
     * The members with which the group begins. Only looked at when the log knows nothing of it as a
     * group of several. None (`count` 0): this replica waits until the leader adds it.
     */
    const struct rb_raft_members *first;
    /** Without `first`: this replica needs a snapshot before entries, since only the first members know the
     * state with which the log begins. */
    bool needs_state;
    /**
     * The group has been one of a single member until here and leads; so it goes on, and commands in
     * its queue stay. `first` names this replica only. The owner is not told that it leads.
     */
    bool leads;
    bool passive; /* it follows and votes, but does not campaign until rb_js_replica_activate() */
    struct rb_js_replica_hooks hooks;
};

/**
 * Changes a group to raft commit. It has applied its checkpoint (rb_js_group_pass), nothing
 * waits in it; what the log has behind it is applied once it is known to be committed. Errors:
 * RB_ERR_BUSY: commands wait (see rb_js_group_hold()); RB_ERR_UNSUPPORTED: a memory stream or a lazy one; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_replica_open(struct rb_js_group *group,
                                             const struct rb_js_replica_options *options);
/** The log has a replica of this group. */
bool rb_js_replica_known(struct rb_wal *log, uint64_t group);
/** The body that a state of a replica gets in another log: without positions in this one. */
struct rb_slice rb_js_replica_state_moved(uint8_t type, struct rb_slice body);
/* For a server that is in no cluster: whether a group has any member but this one. */
/** Reads the record of the group's vote, or of its `members`. Errors as rb_wal_read_state(). */
[[nodiscard]] enum rb_err rb_js_replica_read_state(struct rb_wal *log, struct rb_wal_read *read,
                                                   uint64_t group, bool members);
/** The replica's incarnation in a record of its vote. */
uint64_t rb_js_replica_incarnation(struct rb_slice body);
/** True if that incarnation is the only one in a record of members, and the log has lost nothing. */
bool rb_js_replica_only(struct rb_wal *log, const struct rb_wal_group_info *info,
                        struct rb_slice members, uint64_t incarnation);

/** A replica's log and vote. */
struct rb_js_replica_log {
    bool runs;      /* false: the replica is being opened, or has stopped */
    bool has_state; /* it runs, and needs no snapshot before it can apply its log */
    enum rb_raft_role role;
    struct rb_raft_id vote;
    uint64_t first_index, last_index, last_term; /* as far as it can be applied */
};
/** Of a group of one: all zero. */
struct rb_js_replica_log rb_js_replica_log(const struct rb_js_group *group);
/**
 * This replica becomes the only one of a group with that number, and keeps its log up to the first damaged entry. Call it when the
 * owner's record has that number, and this replica as the only first one: then open() does the same after a
 * crash. RB_ERR_BUSY: ask again soon; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_replica_refound(struct rb_js_group *group, uint64_t number);
/* Requests to the leader. RB_ERR_LEADER: it is elsewhere. RB_ERR_BUSY: another change or a transfer
 * is under way. The others as RB_RAFT_CHANGE has them. */

/** A new member on this node; it becomes a voter when it has everything. */
[[nodiscard]] enum rb_err rb_js_replica_add(struct rb_js_group *group, uint64_t node);
[[nodiscard]] enum rb_err rb_js_replica_remove(struct rb_js_group *group, uint64_t node);
/** Promotes a learner, also beyond rb_js_replica_limit(), or makes a voter a learner. */
[[nodiscard]] enum rb_err rb_js_replica_set(struct rb_js_group *group, struct rb_raft_id id,
                                            bool voter);
/**
 * True if the group can go on without the member on `node`: of the other voters a majority is heard of, and
 * has confirmed the entry at `index`.
 */
bool rb_js_replica_can_spare(const struct rb_js_group *group, uint64_t node, uint64_t index);
/** An index that was committed a second ago or earlier; 0 without replicas. */
uint64_t rb_js_replica_earlier_commit(const struct rb_js_group *group);
/** Which learners of a group become voters. */
struct rb_js_franchise {
    uint32_t voters_max; /* further members stay learners while that many vote */
    bool (*may_vote)(const struct rb_js_franchise *franchise, uint64_t node);
};
/** When a leader makes voters of learners that have caught up. */
enum rb_js_promoting : uint8_t {
    RB_JS_PROMOTES_IN_TIME, /* one in an election's time, once all have caught up */
    RB_JS_PROMOTES_SOON,    /* as soon as all have */
    RB_JS_PROMOTES_EACH,    /* each as soon as it has */
};
void rb_js_replica_promote(struct rb_js_group *group, enum rb_js_promoting promoting);
/** Lends `franchise` to the group. Without one, all learners become voters. */
void rb_js_replica_limit(struct rb_js_group *group, const struct rb_js_franchise *franchise);
/** The lead goes to this node; 0: to the member that is best off. */
[[nodiscard]] enum rb_err rb_js_replica_move(struct rb_js_group *group, uint64_t node);
/** What a replica knows of a change of leader, for the log. */
struct rb_js_lead_change {
    uint64_t former;       /* the node of the leader before the present one; 0: not known */
    bool former_lost_link; /* its connections had ended */
    uint64_t heir;         /* the node to which this replica has just offered the lead; 0: none */
    const char *fault;     /* why this replica cannot lead; NULL: it can */
};
struct rb_js_lead_change rb_js_replica_lead_change(const struct rb_js_group *group);
/** True if prepare() would be asked, all members vote and answer, and that on `node` wants leads and is current. */
bool rb_js_replica_is_fit(const struct rb_js_group *group, uint64_t node);
/** After prepare(): the log takes no further entry before the transfer. Returns the index of its last one. */
uint64_t rb_js_replica_seal(struct rb_js_group *group);
enum rb_js_prepared {
    RB_JS_PREPARED_STAY,
    RB_JS_PREPARED_WITHDRAW, /* as if prepare() had returned false */
    RB_JS_PREPARED_TRANSFER,
};
void rb_js_replica_prepared(struct rb_js_group *group, enum rb_js_prepared next);

/**
 * As rb_js_group_read(), but on any replica, and for one read at a time: a follower asks its leader what is
 * committed, and applies that. Requests may be lost, and there may be no leader; so call it again now and then
 * until done(). `read->link` is empty at first; removing it gives the read up.
 */
void rb_js_replica_read(struct rb_js_group *group, struct rb_js_read *read);

/**
 * Asks for the lead at once; for one replica of a new group, so that it need not wait for an election.
 * It deposes no leader that a majority hears, so the group may well be an old one.
 */
void rb_js_replica_campaign(struct rb_js_group *group);
/** Lets a passive replica campaign. The only voter of a group does so at once. */
void rb_js_replica_activate(struct rb_js_group *group);
/** True if the replica was its group's only voter in an old backup, and has heard of no other one. It leads only after refound(). */
bool rb_js_replica_was_only(const struct rb_js_group *group);
/** Its incarnation, if it has ever lost votes or entries; else 0. */
uint64_t rb_js_replica_renewed_as(const struct rb_js_group *group);
/** True if the replica runs, and knows of no voter on another server. */
bool rb_js_replica_alone(const struct rb_js_group *group);

/** The place of a snapshot: the state that a replica has applied. */
struct rb_js_replica_point {
    uint64_t index, term;
    struct rb_raft_members members;
};
#define RB_JS_TERM_END_BYTES 16u
#define RB_JS_TERM_ENDS_MAX 200u
/** Index and term of the last committed entry of each of some terms, as a frame and the log have them. */
struct rb_js_term_ends {
    size_t len;
    uint8_t bytes[RB_JS_TERM_ENDS_MAX * RB_JS_TERM_END_BYTES];
};
/** Skips ends that are out of order or cut short. */
void rb_js_term_ends_decode(struct rb_slice body, struct rb_js_term_ends *ret_ends);
/** Of the terms that ended before an applied entry, as far as the replica knows them. */
void rb_js_replica_term_ends(const struct rb_js_group *group, uint64_t before,
                             struct rb_js_term_ends *ret_ends);
/**
 * Applies the entries of the own log that a snapshot covers, as far as its point and its sender's `ends` prove
 * that they are committed. False: call again later.
 */
bool rb_js_replica_apply_known(struct rb_js_group *group, const struct rb_js_replica_point *point,
                               const struct rb_js_term_ends *ends);
/** RB_ERR_BUSY: a command is suspended, or the group is being opened. */
[[nodiscard]] enum rb_err rb_js_replica_point(const struct rb_js_group *group,
                                              struct rb_js_replica_point *ret_point);
/**
 * The owner's state lacks something that commands made, because of damage. The replica still votes and
 * confirms. But it does not lead, unless no other one votes, and wants a snapshot until restore().
 */
void rb_js_replica_mark_damaged(struct rb_js_group *group);
/**
 * Whether a snapshot can take the place of the group's state. RB_ERR_STALE: the group has applied more, or needs a
 * newer one; RB_ERR_BUSY: a command is suspended, or the group is being opened; RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_js_replica_restorable(struct rb_js_group *group,
                                                   const struct rb_js_replica_point *point);
/**
 * The owner's state is that of the snapshot, complete and durable; `applied` moves there. Call it only after
 * restorable() has returned RB_OK in the same turn. `ends` are the sender's, and may be NULL.
 */
void rb_js_replica_restore(struct rb_js_group *group, const struct rb_js_replica_point *point,
                           const struct rb_js_term_ends *ends);
/**
 * A replica receives a snapshot with the place `index`, and will need all entries behind it. They are kept until the
 * log is half full. 0: none does.
 */
void rb_js_replica_keep(struct rb_js_group *group, uint64_t index);
/** False if some voters are out of disk space or memory, and no majority is left without them. */
bool rb_js_replica_majority_has_room(const struct rb_js_group *group);

/* A move to another home (replica_move.c). Each of these takes a group with local commit, too. */

/** True for a healthy voter that leads or follows, and whose group does not change. */
bool rb_js_replica_can_move(const struct rb_js_group *group);
/** Call while the owner proposes nothing; a follower then hears nothing. True: the log has all, and nothing waits. */
bool rb_js_replica_drain(struct rb_js_group *group);
/** Takes a drained replica out of its home. */
void rb_js_replica_leave(struct rb_js_group *group);
/** Makes room for one more replica; `peers` may be NULL. False: memory refused. */
bool rb_js_peers_reserve(struct rb_js_peers *peers);
/** Call when the group has the log of its new home. `outdated`: rb_js_peers_is_outdated() of the former one. */
void rb_js_replica_arrive(struct rb_js_group *group, struct rb_js_peers *peers, bool outdated);
/** It hears the others again, and gets what they have sent meanwhile. */
void rb_js_replica_resume(struct rb_js_group *group);
