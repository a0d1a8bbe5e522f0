/* replica_inside.h - a replica and the home that has it, as the files of this room see them.
 *
 *   replica.c         its states and its loop      peers.c          the home's turn
 *   replica_step.c    one step of raft             peers_send.c     frames out
 *   replica_open.c    how it begins                peers_receive.c  frames in
 *   replica_damage.c  damage and snapshots         peers_disk.c     the health of the home's disk
 *   replica_ask.c     the owner's requests         peers_known.c    how far other logs went
 *   replica_watch.c   why nobody leads             peers_clock.c    the agreed time of day
 *   tail*.c, fetch*.c its log                      peers_homes.c    which home has a replica
 *   terms.c           where its dropped terms ended peers_beat.c    the home's heartbeat
 *   replica_move.c    to another home              peers_way.c      own link or relay (relay_inside.h) */
#pragma once

#include "base/map.h"
#include "base/wheel.h"
#include "js/group/engine.h"
#include "js/replica/bundle.h"
#include "js/replica/frame.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"

#define RB_JS_MARKS_MAX 8u
#define RB_JS_OWN_BODY_MAX RB_RAFT_MEMBERS_BYTES /* of an entry that raft makes */
#define RB_JS_READERS_MAX 8u
#define RB_JS_READ_RECORDS 256u
/** A group waits this long after a refusal of memory or of a read. */
#define RB_JS_GROUP_RETRY_NS UINT64_C(10000000)

/** States of a group in the log (docs/internals/ondisk.md), beside those of its stream. */
enum rb_js_replica_record {
    RB_JS_STATE_VOTE = 32,    /* key 0: number, term, vote, incarnation */
    RB_JS_STATE_MEMBERS = 33, /* key 0: index and term of their entry, its body */
    RB_JS_STATE_KNOWN = 34,   /* of options.state_group: peers_known.c */
    RB_JS_STATE_TERMS = 35,   /* key 0: struct rb_js_term_ends */
};

/* ---------------------------------------------------------------- the log of a group: tail.c */

struct rb_js_tail_slot {
    struct rb_js_entry *entry;
    uint64_t term;
};

struct rb_js_tail {
    struct rb_js_tail_slot *slots; /* a ring by index: entries `first` to group->last */
    uint32_t cap;                  /* a power of two, or 0 */
    uint64_t first;                /* last + 1: none is in memory */
    uint64_t bytes;
    uint64_t logged_bytes;  /* of the entries before `first` that are not applied */
    uint32_t largest_bytes; /* of the leader's entries since the last turn */
    uint64_t given; /* entries up to here went to the log, which may still be writing them */
    uint64_t lost;  /* the newest applied entry that is unreadable, or withheld; 0: none */

    /* Records that go to the log before the next entry. */
    uint64_t install_index, install_term; /* a snapshot took the place of all up to here; 0: no */
    uint64_t cut_from;                    /* remove entries from here on; 0: no */
    bool vote_due, members_due, terms_due;
    uint64_t members_index; /* of the entry that the log's record of members names */

    uint64_t writes;          /* given to the log; group->io_count of them are in flight */
    struct rb_raft_mark mark; /* of all that raft wants to have written */
    struct {
        uint64_t writes; /* durable when so many have ended */
        struct rb_raft_mark mark;
    } marks[RB_JS_MARKS_MAX];
    uint32_t mark_count;
    uint64_t marked_writes;

    struct rb_list fetch_link; /* in rb_js_peers.fetch_waiters */
    bool fetched;              /* a read has ended since the last turn */
};

/** An entry, in memory or read back: `entry` is NULL then, and `body` borrowed until the next turn. */
struct rb_js_item {
    struct rb_js_entry *entry;
    uint64_t term;
    uint8_t type;
    struct rb_slice body;
};

/**
 *   READING --the log has all that the replica ever said--> RUNNING <--restore()-- STATELESS
 *      `--new, or lost something--> WRITING --durable-------^------------------------^
 *                                    ^  ^--refound()-- RUNNING, STATELESS
 *                                    `----- LOST <---------' it has less than it confirmed
 *
 * `opening` exists in READING and WRITING, and raft in the others. Raft gets events in RUNNING and
 * STATELESS only, and none once the group has stopped.
 */
enum rb_js_replica_state {
    RB_JS_REPLICA_READING, /* its vote and members */
    RB_JS_REPLICA_WRITING, /* its first or new identity */
    RB_JS_REPLICA_RUNNING,
    RB_JS_REPLICA_STATELESS, /* its log begins behind its state: it answers nobody until a snapshot */
    RB_JS_REPLICA_LOST,      /* its next turn draws a new incarnation */
};

/**
 * The lead as the owner has it, which begins later than raft's and may end earlier.
 *
 *   PASSIVE --activate()--> NONE --has applied the first entry of its term: lead(true)--> HELD
 *                            ^--lead(false)-- LOST <--deposed, damaged, renewed------------'
 */
enum rb_js_lead {
    RB_JS_LEAD_NONE,
    RB_JS_LEAD_PASSIVE, /* it votes, and does not campaign */
    RB_JS_LEAD_HELD,    /* it accepts commands and reads */
    RB_JS_LEAD_LOST,    /* the owner has yet to hear of that */
};

#define RB_JS_NO_SNAPSHOT UINT64_MAX

/** replica_damage.c */
struct rb_js_damage {
    bool in_state; /* rb_js_replica_mark_damaged() */
    uint64_t hole; /* the first entry that is not applied and that the log cannot read; 0: none */
    uint64_t yield_ns;       /* with a hole: until then it does not campaign */
    uint32_t moves, resigns; /* how often it offered the lead to another voter, and gave it up */
};

struct rb_js_opening; /* replica_open.c */

/** A bit for each other server, or each member. */
__extension__ typedef unsigned __int128 rb_js_node_set;
_Static_assert(RB_JS_SERVERS_MAX == RB_RAFT_MEMBERS_MAX && RB_RAFT_MEMBERS_MAX <= 128,
               "one bit each");

struct rb_js_parcels {
    struct rb_list list; /* struct rb_js_kept_parcel */
    uint64_t bytes;
};

/** A replica as the other homes find it (relay.c). */
struct rb_js_listing {
    uint64_t number; /* 0: it is not listed */
    uint32_t home;
    bool holds; /* the replica moves, so its messages wait in `held` */
    struct rb_js_parcels held;
};

struct rb_js_replica {
    struct rb_js_group *group;
    struct rb_js_peers *peers;
    struct rb_js_replica_hooks hooks;
    uint64_t number, home_key;
    bool spreads;
    bool lost_as_only;  /* while it is LOST: invariant 7 of replica_open.c */
    bool left_outdated; /* replica_move.c: its last home had gone back before it left */
    bool recovered;     /* the log had its vote when it was opened */
    uint8_t
        homes[RB_RAFT_MEMBERS_MAX]; /* peers_homes.c: of other replicas, by place in peers->nodes */
    rb_js_node_set detours;       /* commands are in the relay; they count as lost at `detour_ns` */
    rb_js_node_set heard_members; /* replica_watch.c: those that were heard of without a leader */
    struct rb_js_listing listing;
    /* peers_way.c */
    enum rb_js_haste haste;
    uint64_t haste_ns;     /* until when */
    uint64_t command_term; /* in which it has last sent a command */
    uint64_t detour_ns;
    enum rb_js_replica_state state;
    enum rb_js_lead lead;
    struct rb_js_opening *opening;
    uint64_t state_min; /* it is STATELESS while it has applied less; 1: options.needs_state */
    struct rb_raft *raft;
    size_t raft_bytes; /* less than for RB_RAFT_MEMBERS_MAX while the members stay */
    struct rb_js_tail tail;
    struct rb_js_damage damage;
    struct rb_slice term_ends; /* terms.c; from the budget */
    struct rb_timer timer;
    uint64_t timer_ns;     /* raft's */
    uint64_t committed_ns; /* when the commit index of its lead last rose */
    uint64_t announce_ns;  /* until then only entries tell the followers of that */
    uint64_t retry_ns;     /* memory was refused: when it tries again; 0: none was */
    uint64_t change_ns;    /* when it promotes a learner, or offers the lead, again */

    struct rb_raft_id self, leader, vote;
    enum rb_raft_role role;
    uint64_t term, commit;
    uint64_t told_commit; /* what leaders said is committed; this replica may lack it */
    uint64_t goal;        /* it has caught up when this index is applied; 0: not known */
    uint64_t counted_commit, earlier_commit; /* `commit` at the last two rb_js_peers_incomplete() */
    uint64_t tended;                         /* the last entry when the learners were looked at */
    uint64_t own_index; /* the first entry of the term that this replica leads */
    /* when it drew its incarnation, or outlived damage: the position of the log, and the last entry that it kept */
    uint64_t renewed_at, renewed_index;
    uint64_t snapshot_index,
        ask_ns;                    /* what it wants, or RB_JS_NO_SNAPSHOT; when it may ask again */
    uint64_t kept;                 /* rb_js_replica_keep() */
    uint64_t held_index, held_ns;  /* where a follower holds the log, and since when */
    uint64_t heir, heir_ns;        /* the node that gets the lead at that time; 0: none */
    uint64_t heir_latest_ns;       /* then also if the owner is not ready */
    bool sealed;                   /* rb_js_replica_seal() */
    uint64_t given_ns, given_term; /* of the last transfer to this replica */
    uint64_t vote_term,
        transfer_term; /* of the last request for its vote: in an election, in a transfer */
    uint64_t found_ns, elected_ns;   /* as in struct rb_js_group_status */
    uint64_t former;                 /* as in struct rb_js_lead_change */
    bool former_lost_link;           /* likewise */
    uint64_t offered_to, offered_ns; /* of the last transfer by this replica */
    struct rb_raft_id returned;      /* to be made a learner */
    struct rb_list removed;          /* own commands that the next leader removed */
    struct rb_list covered;          /* own commands that a snapshot has replaced */
    struct rb_list reads;            /* struct rb_js_read */
    struct rb_list follower_reads;   /* those that the leader is asked about */
    enum rb_js_promoting promoting;
    uint32_t learner_count;                  /* to be promoted, or behind */
    const struct rb_js_franchise *franchise; /* NULL: all learners become voters */
    uint64_t explain_ns;   /* replica_watch.c: when the owner is told why nobody leads */
    uint64_t blocked_pass; /* peers_send.c: its entries are being read */
};

static inline bool replica_runs(const struct rb_js_replica *r)
{
    return (r->state == RB_JS_REPLICA_RUNNING || r->state == RB_JS_REPLICA_STATELESS) &&
           !rb_js_group_stopped(r->group);
}

static inline bool replica_leads(const struct rb_js_replica *r)
{
    return r->lead == RB_JS_LEAD_HELD && !rb_js_group_stopped(r->group);
}

/* All zero if the log does not have the group. */
static inline struct rb_wal_group_info replica_log_info(const struct rb_js_group *group)
{
    struct rb_wal_group_info info = { 0 };
    (void)rb_wal_group(group->options.log, group->options.id, &info);
    return info;
}

/* tail.c */
/** Memory for `count` more entries, before raft is asked. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_tail_reserve(struct rb_js_replica *r, uint32_t count);
void rb_js_tail_begin(struct rb_js_replica *r, uint64_t last);
/** Adds the next entry, which belongs to the tail from now on. */
void rb_js_tail_add(struct rb_js_replica *r, struct rb_js_entry *entry, uint64_t term);
/** Removes entries from `from` on; own commands among them go to `removed`. */
void rb_js_tail_cut(struct rb_js_replica *r, uint64_t from);
/** All entries are gone; the next one is `index` + 1. */
void rb_js_tail_install(struct rb_js_replica *r, uint64_t index, uint64_t term);
/** Gives waiting records and entries to the log, as far as it accepts them. */
enum rb_err rb_js_tail_write(struct rb_js_replica *r);
/** Gives the ends of terms to the log, if that is due. No other record waits for them. */
void rb_js_tail_write_terms(struct rb_js_replica *r);
/** What has become durable since the last call; false: nothing. */
bool rb_js_tail_durable(struct rb_js_replica *r, struct rb_raft_mark *ret_mark);
/** RB_ERR_BUSY: being read; the group gets a turn then. RB_ERR_CORRUPT: lost. RB_ERR_MISSING. */
enum rb_err rb_js_tail_item(struct rb_js_replica *r, uint64_t index, struct rb_js_item *ret_item);
/** Call it before the group applies `item`, its next entry. */
void rb_js_tail_count_applied(struct rb_js_replica *r, const struct rb_js_item *item);
/** Counts the bytes of unapplied entries from scratch: after an open, a cut, a snapshot or a move. */
void rb_js_tail_recount(struct rb_js_replica *r);
/** Counts how long own commands took that are committed when the group moves on to `committed`. */
void rb_js_tail_measure(struct rb_js_replica *r, uint64_t committed);
/** Lets go of entries that nobody needs, and of others when they are too many bytes. */
void rb_js_tail_trim(struct rb_js_replica *r);
void rb_js_tail_free(struct rb_js_replica *r);
/** Where the group's log begins: entries up to here are gone. */
uint64_t rb_js_tail_base(const struct rb_js_replica *r);
extern const struct rb_raft_log rb_js_tail_log;
/** One that is in memory. */
struct rb_js_entry *rb_js_tail_entry(const struct rb_js_replica *r, uint64_t index);

/* tail_stage.c */
/** Call for each new entry while group->stage is set. */
void rb_js_tail_stage(struct rb_js_replica *r, const struct rb_js_entry *newest);
/** As rb_js_stage_encode(). */
[[nodiscard]] enum rb_err rb_js_tail_place(struct rb_js_replica *r, const struct rb_js_entry *entry,
                                           uint8_t out[RB_JS_STAGE_ENTRY_MAX],
                                           struct rb_slice *ret_body);
/** The entry leaves memory. */
void rb_js_tail_unstage(struct rb_js_replica *r, struct rb_js_entry *entry);
/** Entries from this one on were removed. */
void rb_js_tail_unstage_from(struct rb_js_replica *r, uint64_t from);
/** The stream is about to get another store. */
void rb_js_tail_unstage_all(struct rb_js_replica *r);

/* replica.c */
extern const struct rb_js_engine rb_js_replica_engine;
/** Asserts the rules of its states in builds with slow checks. */
void rb_js_check_replica(const struct rb_js_group *group);
void rb_js_replica_set_state(struct rb_js_replica *r, enum rb_js_replica_state state);
void rb_js_replica_set_lead(struct rb_js_replica *r, enum rb_js_lead lead);
/** Ends the lead if it is held; the owner is told in the turn. */
void rb_js_replica_depose(struct rb_js_replica *r);
/** Gives commands of the queue to raft. False: the others wait for the log's writes. */
bool rb_js_replica_propose(struct rb_js_replica *r);
/** Takes it out of its home's tables, lists and timers. */
void rb_js_replica_unlink(struct rb_js_replica *r);
void rb_js_replica_fail(struct rb_js_replica *r, const char *why);

/* replica_step.c */
/**
 * Gives raft an event, and adds what it decides to the tail; rb_js_replica_send() has to follow. The tail
 * takes its entries from peers->made. RB_ERR_MEMORY, or as rb_raft_step(); there are no effects then.
 */
enum rb_err rb_js_replica_decide(struct rb_js_replica *r, struct rb_raft_event event);
/** Queues the messages of that event for the home's next frames. */
void rb_js_replica_send(struct rb_js_replica *r);
/** Both. */
enum rb_err rb_js_replica_step(struct rb_js_replica *r, struct rb_raft_event event);
void rb_js_replica_receive(struct rb_js_replica *r, struct rb_js_message *message);
/** Makes sure that a step with so many entries has the memory that it may need. False: refused. */
bool rb_js_replica_reserve(struct rb_js_replica *r, uint32_t entry_count);
/** Gives raft the memory for the most members. False: refused. */
bool rb_js_replica_grow(struct rb_js_replica *r);
/** Cuts raft's memory to the present members. */
void rb_js_replica_shrink(struct rb_js_replica *r);
/** An entry with a copy of `body`. NULL: no memory. */
struct rb_js_entry *rb_js_replica_copy(struct rb_js_replica *r, uint8_t type, struct rb_slice body);

/* replica_ask.c; the first four are in the engine's table */
struct rb_js_group_status rb_js_replica_get_status(const struct rb_js_group *group);
bool rb_js_replica_get_member(const struct rb_js_group *group, uint32_t i,
                              struct rb_raft_progress *ret_progress);
uint64_t rb_js_replica_oldest(const struct rb_js_group *group);
enum rb_err rb_js_replica_confirm_read(struct rb_js_group *group, struct rb_js_read *read);
/** Returns the node of the member that is best off as a leader; 0: none. `linked`: not a cut off one. */
uint64_t rb_js_replica_best_member(struct rb_js_replica *r, bool linked);
/** Gives the lead to `heir` when that is due. */
void rb_js_replica_pass_on(struct rb_js_replica *r);
/** Promotes learners, and makes a learner of a replica that has returned. */
void rb_js_replica_tend_members(struct rb_js_replica *r);

/* replica_damage.c */
/** True if its state or an entry is damaged, and another voter can lead. */
bool rb_js_replica_is_damaged(const struct rb_js_replica *r);
void rb_js_replica_find_hole(struct rb_js_replica *r);
/** If it is damaged, it offers its lead to the others, one after the other. */
void rb_js_replica_give_way(struct rb_js_replica *r);
/** Asks the owner for a snapshot, if it needs one and knows a leader. */
void rb_js_replica_ask_snapshot(struct rb_js_replica *r);
/** rb_js_group_trim() */
uint64_t rb_js_replica_trim_limit(const struct rb_js_group *group, uint64_t through);

/* terms.c */
/** Replaces the ends in memory. True: they have changed. */
bool rb_js_replica_set_terms(struct rb_js_replica *r, struct rb_slice ends);
/** Call before the log drops the entries up to `through`. */
void rb_js_replica_keep_terms(struct rb_js_replica *r, uint64_t through);

/* replica_watch.c */
/** A message came while no leader is known. */
void rb_js_replica_heard(struct rb_js_replica *r, struct rb_raft_id from);
/** Once a turn. */
void rb_js_replica_watch(struct rb_js_replica *r);

/* replica_open.c */
/** Goes on with READING or WRITING. */
void rb_js_replica_go_on_opening(struct rb_js_replica *r);
void rb_js_replica_state_read(struct rb_js_replica *r, struct rb_wal_read *read);
/** The replica has less than it once confirmed: it is LOST, at the latest when it is open. */
void rb_js_replica_lose(struct rb_js_replica *r);
/** A LOST replica begins anew as nobody's member, with what it has applied. */
void rb_js_replica_renew(struct rb_js_replica *r);
void rb_js_opening_free(struct rb_js_replica *r);
/** The body of RB_JS_STATE_VOTE; its length. */
size_t rb_js_replica_vote_encode(const struct rb_js_replica *r, uint8_t out[64]);
/** As of the last entry, also while the group is being opened. */
void rb_js_replica_members(const struct rb_js_replica *r, struct rb_raft_members *ret_members);

/* ---------------------------------------------------------------- the home: peers.c */

/** A message with entries that waits for its frame. */
struct rb_js_append {
    struct rb_list link; /* in rb_js_peer_home.appends */
    struct rb_js_replica *replica;
    struct rb_raft_message message;
};

/** How far a home's log went in one of its sessions (frame.h). */
struct rb_js_log_mark {
    uint64_t log, session, position;
};

/** Between the groups that others say they lead, and those that follow them here. */
struct rb_js_difference {
    uint64_t since_ns, sum, patience_ns;
};

/** A home of a peer. */
struct rb_js_peer_home {
    struct rb_js_peer *peer;
    struct rb_home_id end;
    uint64_t session; /* of the last frame; 0: none yet */
    struct rb_js_log_mark known;
    uint64_t full_ns; /* when `full` last changed; 0: never */
    bool full, silent, lame_duck, cut_off;
    bool votes_full, appends_full; /* the link has no space */
    bool beats;                    /* a frame is due, with or without messages */
    bool met;                      /* a frame has come since its server did */
    bool accused;                  /* its log went back, and it does not know yet */
    enum rb_js_haste haste;        /* of `votes` */
    uint8_t *votes;
    uint32_t votes_bytes, votes_cap;
    struct rb_list appends;
    uint8_t *out; /* a frame or a long message that the link did not accept yet */
    uint32_t out_bytes, out_at;
    uint8_t *in; /* a long message that comes in pieces */
    uint32_t in_bytes, in_at;
};

/** Another server's time of day. */
struct rb_js_clock {
    bool known;
    int64_t offset_ns; /* from this server's monotonic clock */
    uint64_t heard_ns;
    uint64_t behind_ns; /* since when frames show an earlier time; 0: they do not */
};

/** How far a home that went back has come; each state follows the one before it. */
enum rb_js_loss {
    RB_JS_LOSS_UNNOTED,
    RB_JS_LOSS_WRITING,
    RB_JS_LOSS_NOTED,
    RB_JS_LOSS_RAISING,
    RB_JS_LOSS_RAISED,
    RB_JS_LOSS_RENEWED,
};

/** The record of how far other homes' logs went. */
struct rb_js_known {
    enum rb_js_loss loss;
    uint64_t base; /* a position of this log is this plus the number of a batch */
    struct rb_wal_write loss_write;
    struct rb_wal_read read;
    struct rb_wal_record record;
    struct rb_wal_write write;
    bool is_read, closed;
    bool grew, replaced; /* a remote's `known`, since the last write */
    uint64_t entry_ns;   /* when a group gave an entry to the log last */
    uint64_t told;       /* the position of this log when home 0 was told last */
    uint64_t next_ns;
};

/** Of rb_js_frame_mark(), over the groups that another server has, too: those led here, and those led there. */
struct rb_js_sums {
    uint64_t leads[RB_JS_SUMS], follows[RB_JS_SUMS];
};

struct rb_js_peer {
    uint64_t node;
    uint64_t unsent;        /* remotes for which something waits, as bits */
    uint64_t reminded_turn; /* peers_send.c */
    uint32_t carrier;       /* rb_js_news, like the next */
    uint32_t wakes[RB_JS_SUMS];
    struct rb_js_sums sums; /* as the relay has them */
    uint32_t busy_count;    /* peers_way.c: frames of commands and reads, without a long pause */
    uint64_t busy_ns;       /* of the last one */
    bool linked;            /* since they began, this home's link for entries has taken one */
    struct rb_js_clock clock;
    uint32_t home_count; /* 0: not connected */
    bool vouched;        /* rb_js_known_vouches() */
    bool heard;          /* rb_js_news.heard */
    bool shares;         /* some group has a member there */
    uint32_t remote_count;
    struct rb_js_peer_home *remotes;
};

struct rb_js_bodies { /* fetch_staged.c: what a reader's entries have in a segment */
    struct rb_disk_op op;
    struct rb_msgstage_window window;
    uint32_t name_index, tries;
    char name[RB_MSGSTAGE_NAME_BYTES];
    uint8_t *commands;
    size_t command_bytes;
};

struct rb_js_reader { /* fetch.c: consecutive entries of one group */
    struct rb_wal_read read;
    struct rb_js_replica *replica; /* NULL: nobody's */
    bool good;
    bool lost; /* the body of entry read.index */
    struct rb_js_bodies bodies;
    uint64_t used_turn;
    uint32_t cap;
    struct rb_wal_record records[RB_JS_READ_RECORDS];
};

/** The health of the home's disk; peers_disk.c has the diagram. */
struct rb_js_disk {
    enum rb_js_disk_space { RB_JS_DISK_FREE, RB_JS_DISK_FULL, RB_JS_DISK_EXHAUSTED } space;
    enum rb_js_disk_writes { RB_JS_DISK_WORKS, RB_JS_DISK_STUCK, RB_JS_DISK_FAILING } writes;
    uint64_t free_ns;    /* when the log had space last */
    uint64_t resumed_ns; /* when heartbeats went on after a pause */
    bool spent;          /* the owner's word: rb_js_peers_spent() */
};

#define RB_JS_LED_ELSEWHERE 64u

/** relay_home.c */
struct rb_js_relayed {
    uint64_t version;           /* of the news that this home has read */
    struct rb_js_parcels taken; /* from its inbox */
    uint64_t look_ns;           /* when it looks at the carrier */
    bool found_late;
    /* What it has told. */
    uint64_t epoch;
    bool active, full, lame_duck, cut_off;
};

struct rb_js_peers {
    struct rb_js_peers_options options;
    struct rb_map groups; /* struct rb_js_replica by number */
    struct rb_list ready; /* struct rb_js_group.link */
    struct rb_wheel wheel;
    struct rb_pool appends;
    struct rb_js_peer nodes[RB_RAFT_MEMBERS_MAX];
    uint32_t node_count;
    uint64_t now_ns, turn, pass, beat_ns, beat_count, session;
    uint64_t found, durable; /* how far the log went when it was opened, and goes */
    struct rb_js_known known;
    uint64_t
        clock_warn_ns; /* when the log says that this server's clock is wrong; 0: it is right */
    uint32_t body_max;
    struct rb_js_disk disk;
    uint32_t full_remotes; /* whose disks have no space for what makes a stream larger */
    bool lame_duck;        /* rb_js_peers_lame_duck() */
    bool cut_off;          /* options.is_cut_off, as of the last heartbeat */
    bool sums_due, went_back, muted;
    bool watches; /* the last heartbeat found a remote that needs the next one */
    struct rb_js_relayed relayed;
    enum rb_js_haste received_haste; /* of the frame that is being read */
    enum rb_js_haste filled_haste;   /* of the frame that is being filled */
    uint64_t group_turns;
    uint64_t tail_bytes;
    struct rb_js_entry *spare; /* for an entry that raft makes in a step */
    struct rb_raft_effects effects;
    struct rb_raft_message messages[2 * RB_RAFT_MEMBERS_MAX + 1];
    struct rb_raft_entry proposed[RB_JS_MESSAGE_ENTRIES_MAX];
    struct rb_js_entry *made[RB_JS_MESSAGE_ENTRIES_MAX];
    struct rb_js_message received;
    struct rb_js_reader readers[RB_JS_READERS_MAX];
    struct rb_list fetch_waiters; /* groups that found no free reader */
    uint64_t read_retry_ns;
    uint8_t *frame; /* RB_REPLICATION_FRAME_MAX */
    struct rb_log_limit refused_limit, trouble_limit;
    struct rb_js_peers_stats stats;
};

static inline bool peers_anew(const struct rb_js_peers *p)
{
    return p->went_back && p->known.loss >= RB_JS_LOSS_NOTED;
}

static inline rb_js_node_set replica_bit(const struct rb_js_replica *r,
                                         const struct rb_js_peer *peer)
{
    return (rb_js_node_set)1 << (peer - r->peers->nodes);
}

/** The end of the turn sends what waits for it. */
static inline void remote_want_flush(struct rb_js_peer_home *remote)
{
    remote->peer->unsent |= UINT64_C(1) << remote->end.home;
}

static inline void remote_want_frame(struct rb_js_peer_home *remote)
{
    remote->beats = true;
    remote_want_flush(remote);
}

/** NULL: that server is not connected. */
struct rb_js_peer *rb_js_peers_connected(struct rb_js_peers *p, uint64_t node);
/** Also of a server that is not connected, for which it is made. NULL: there is no space for it. */
struct rb_js_peer_home *rb_js_peers_add_remote(struct rb_js_peers *p, uint64_t node, uint64_t home);
/** Gives each group a turn. */
void rb_js_peers_turn_all(struct rb_js_peers *p);
/** Wakes the quiet groups that either server leads, and that count in `sums` (RB_JS_SUMS), as bits. */
void rb_js_peers_wake(struct rb_js_peers *p, uint64_t node, uint32_t sums);
/** All groups of this home draw new incarnations: its log has less than it once said. */
void rb_js_peers_went_back(struct rb_js_peers *p);
/** Prints why something is wrong, not too often. */
__attribute__((format(printf, 2, 3))) void rb_js_peers_complain(struct rb_js_peers *p,
                                                                const char *format, ...);
/** NULL: no replica of that group is here. */
struct rb_js_replica *rb_js_peers_replica(struct rb_js_peers *p, uint64_t number);

/* peers_homes.c; `peer` is connected */
/** The home of that server to which the replica sends. */
uint32_t rb_js_replica_address(const struct rb_js_replica *r, const struct rb_js_peer *peer);
/** True if it does not know which home there has the replica. */
bool rb_js_replica_seeks(const struct rb_js_replica *r, const struct rb_js_peer *peer);
/** The home that has the replica on that server, or is likely to. NULL: the server is not connected. */
struct rb_js_peer_home *rb_js_replica_remote(const struct rb_js_replica *r, uint64_t node);
/** A message of its group came from that home. */
void rb_js_replica_found(struct rb_js_replica *r, const struct rb_js_peer *peer, uint32_t home);
/** The server has come or gone; it may have moved its replicas meanwhile. */
void rb_js_replica_doubt_home(struct rb_js_replica *r, const struct rb_js_peer *peer);

/* peers_beat.c */
void rb_js_peers_beat(struct rb_js_peers *p);
/** True if this heartbeat goes to that server. `sums`: of the groups that both have. */
bool rb_js_peers_beats_to(const struct rb_js_peers *p, uint64_t node,
                          const struct rb_js_sums *sums);
/** False: the home needs no heartbeat until something happens. */
bool rb_js_peers_needs_beat(const struct rb_js_peers *p);
/** Call once a heartbeat. True: it is time to wake the groups. */
bool rb_js_difference_lasts(const struct rb_js_peers *p, struct rb_js_difference *difference,
                            uint64_t told, uint64_t counted);

/* peers_way.c */
/** Its messages have at least this haste for a while. */
void rb_js_replica_hurry(struct rb_js_replica *r, enum rb_js_haste haste);
enum rb_js_haste rb_js_replica_haste(const struct rb_js_replica *r, enum rb_raft_message_kind kind);
/** A message of that kind has come, with p->received_haste. */
void rb_js_replica_took(struct rb_js_replica *r, const struct rb_js_peer *peer,
                        enum rb_raft_message_kind kind);
/** True if commands for that home go through the relay now. */
bool rb_js_way_detours(struct rb_js_peers *p, struct rb_js_peer_home *remote);
/** Fills in the head, and sends the frame over this home's own link. RB_ERR_FULL: try again; after other errors it is lost. */
enum rb_err rb_js_way_send_own(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                               enum rb_channel channel, struct rb_js_frame frame);
/** The same over the way that suits it. */
enum rb_err rb_js_way_send(struct rb_js_peers *p, struct rb_js_peer_home *remote,
                           enum rb_channel channel, struct rb_js_frame frame,
                           enum rb_js_haste haste);

/* relay*.c */
/** Lets other homes find the replica under its present number. RB_ERR_MEMORY. */
[[nodiscard]] enum rb_err rb_js_relay_list(struct rb_js_replica *r);
void rb_js_relay_unlist(struct rb_js_replica *r);
/** True: the relay keeps the replica's messages. False: it gives them to the replica's present home. */
void rb_js_relay_hold(struct rb_js_replica *r, bool holds);
void rb_js_parcels_clear(struct rb_js_parcels *parcels);
/** Queues `parcel->frame` and `rest` as one frame, for the carrier's `link`. RB_ERR_FULL, RB_ERR_MEMORY: it is lost. */
enum rb_err rb_js_relay_send(struct rb_js_peers *p, uint64_t node, enum rb_channel link,
                             const struct rb_js_parcel *parcel, struct rb_slice rest);
/** Gives a frame to the home that has the group. False: no other home has. */
bool rb_js_relay_pass_on(struct rb_js_peers *p, struct rb_home_id from, uint64_t group,
                         struct rb_js_frame frame);
void rb_js_relay_receive(struct rb_js_peers *p, struct rb_home_id from, enum rb_channel channel,
                         struct rb_slice bundle);
/** This home's link has room again. */
void rb_js_relay_room(struct rb_js_peers *p, uint64_t node, enum rb_channel channel);
/** That server has come or gone. */
void rb_js_relay_forget(struct rb_js_peers *p, uint64_t node);
/** Brings what this home knows of other servers up to date. */
void rb_js_relay_read(struct rb_js_peers *p);
/** A frame or bundle of that server has come over a link. */
void rb_js_relay_heard(struct rb_js_peers *p, const struct rb_js_peer *peer);
/** Replaces this home's part in the sums for that server. */
void rb_js_relay_set_sums(struct rb_js_peers *p, struct rb_js_peer *peer,
                          const struct rb_js_sums *sums);
void rb_js_relay_wake_all(struct rb_js_peers *p);
void rb_js_relay_begin_turn(struct rb_js_peers *p);
void rb_js_relay_end_turn(struct rb_js_peers *p);
/** The earlier of `due_ns` and the relay's next work for this home; the carrier expects a turn then. */
uint64_t rb_js_relay_due(struct rb_js_peers *p, uint64_t due_ns);

/* peers_disk.c */
/** Looks at the log in the heartbeat that was due at `due_ns`. False: the home is to give its leads away. */
bool rb_js_disk_beat(struct rb_js_peers *p, uint64_t due_ns);
/** True if the log has written since the last heartbeat, or is writing. */
bool rb_js_disk_has_news(const struct rb_js_peers *p);
/** Brings p->durable up to date between two heartbeats. */
void rb_js_disk_read_position(struct rb_js_peers *p);
/** True if the log is half full, so that it keeps nothing for followers. */
bool rb_js_disk_is_tight(const struct rb_js_peers *p);

/* peers_send.c */
/** Queues a message of a group; it is lost when there is no way. */
void rb_js_peers_send(struct rb_js_peers *p, struct rb_js_replica *r,
                      const struct rb_raft_message *message);
/** Sends what waits for this home. */
void rb_js_peer_home_flush(struct rb_js_peers *p, struct rb_js_peer_home *remote);
/** Forgets what waits. */
void rb_js_peer_home_clear(struct rb_js_peers *p, struct rb_js_peer_home *remote);
/** Forgets what a group has waiting. */
void rb_js_peers_forget(struct rb_js_peers *p, const struct rb_js_replica *r);

/* peers_receive.c */
/** `parcel` NULL: the frame came over a link of its sender's home. */
void rb_js_peers_receive(struct rb_js_peers *p, struct rb_home_id from, enum rb_channel channel,
                         struct rb_slice frame, const struct rb_js_parcel *parcel);
/** Counts and logs a frame that cannot be read; RB_OK: it is of another cluster. */
void rb_js_peers_refuse(struct rb_js_peers *p, struct rb_home_id from, enum rb_err err);

/* peers_clock.c */
/** A frame says that the clock of its server shows `wall_ns`. */
void rb_js_clock_note(struct rb_js_peers *p, struct rb_js_clock *clock, uint64_t wall_ns);
void rb_js_clocks_beat(struct rb_js_peers *p);

/* peers_known.c */
/** Goes on with reading the record, until `is_read`. */
void rb_js_known_read(struct rb_js_peers *p);
void rb_js_known_was_read(struct rb_js_peers *p);
void rb_js_known_beat(struct rb_js_peers *p);
/** True if a later heartbeat has work. */
bool rb_js_known_waits(const struct rb_js_peers *p);
/** Call before any group runs: goes back if the log has the note of a loss. */
void rb_js_known_begin(struct rb_js_peers *p);
/** Writes or removes that note, as far as that is due. */
void rb_js_known_note_loss(struct rb_js_peers *p);
/** Home 0 has taken a frame from the home 0 of `peer`. */
void rb_js_known_heard(struct rb_js_peers *p, const struct rb_js_peer *peer);
/** False: an old backup may still be unnoticed, so replicas from before the start ignore that server. */
bool rb_js_known_vouches(struct rb_js_peers *p, struct rb_js_peer *peer);
void rb_js_known_free(struct rb_js_peers *p);

/* fetch.c */
/** An entry that is only in the log. RB_ERR_BUSY: it is being read, and the group gets a turn. */
enum rb_err rb_js_fetch(struct rb_js_replica *r, uint64_t index,
                        const struct rb_wal_record **ret_record);
/** At the start of a turn: gives a turn to one waiting group for each free reader. */
void rb_js_fetch_wake(struct rb_js_peers *p);
/** When rb_js_fetch_wake() can wake a group; UINT64_MAX: none waits, or no reader is free. */
uint64_t rb_js_fetch_due(const struct rb_js_peers *p);
/** What was read of the group is not valid any more. */
void rb_js_fetch_forget(struct rb_js_replica *r);
void rb_js_fetch_free(struct rb_js_peers *p);

/* fetch_staged.c. RB_OK: the reader's entries are whole, though perhaps fewer. RB_ERR_BUSY: an operation of the disk
 * is under way. RB_ERR_CORRUPT: the first one has no body. Other errors: try again. */
/** Call when the log has given the entries. */
[[nodiscard]] enum rb_err rb_js_fetch_staged(struct rb_js_peers *p, struct rb_js_reader *reader);
/** Call when the operation has ended. */
[[nodiscard]] enum rb_err rb_js_fetch_staged_step(struct rb_js_peers *p,
                                                  struct rb_js_reader *reader);
void rb_js_fetch_staged_free(struct rb_js_peers *p, struct rb_js_reader *reader);
