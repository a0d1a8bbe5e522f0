/* replica_inside.h - a group of several members and the home that has it, as the files of src/js/group
 * see them: replica.c (steps of raft, commands applied), replica_open.c, replica_ask.c, tail.c (the log
 * of the group), fetch.c (reads), peers.c, peers_send.c, peers_receive.c, peers_clock.c, peers_known.c. */
#pragma once

#include "base/map.h"
#include "base/wheel.h"
#include "js/group/engine.h"
#include "js/replica/frame.h"
#include "js/replica/peers.h"
#include "js/replica/replica.h"

#define RB_JS_MARKS_MAX 8u
#define RB_JS_OWN_BODY_MAX (4 + 2 * RB_JS_MEMBERS_MAX * 17) /* of an entry that raft makes */
#define RB_JS_READERS_MAX 8u
#define RB_JS_READ_RECORDS 256u
/** A group waits this long after a refusal of memory or of a read. */
#define RB_JS_GROUP_RETRY_NS UINT64_C(10000000)

/** States of a group in the log (docs/ondisk.md), beside those of its stream. */
enum rb_js_replica_state {
    RB_JS_STATE_VOTE = 32,    /* key 0: number, term, vote, incarnation */
    RB_JS_STATE_MEMBERS = 33, /* key 0: index and term of their entry, its body */
    RB_JS_STATE_KNOWN = 34,   /* of options.state_group, key 0: how far other homes' logs went */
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
    uint64_t given; /* entries up to here went to the log, which may still be writing them */
    uint64_t lost;  /* the newest applied entry that the log cannot read; 0: none */

    /* Records that go to the log before the next entry. */
    uint64_t install_index, install_term; /* a snapshot took the place of all up to here; 0: no */
    uint64_t cut_from;                    /* remove entries from here on; 0: no */
    bool vote_due, members_due;
    uint64_t members_index; /* of the entry that the log's record of members names */

    uint64_t writes;          /* given to the log; group->io_count of them are in flight */
    struct rb_raft_mark mark; /* of all that raft wants to have written */
    struct {
        uint64_t writes; /* durable when so many have ended */
        struct rb_raft_mark mark;
    } marks[RB_JS_MARKS_MAX];
    uint32_t mark_count;
    uint64_t marked_writes;
};

/** An entry, in memory or read back: `entry` is NULL then, and `body` borrowed until the next turn. */
struct rb_js_item {
    struct rb_js_entry *entry;
    uint64_t term;
    uint8_t type;
    struct rb_slice body;
};

enum rb_js_replica_phase {
    RB_JS_REPLICA_READ,  /* reads what the log knows of it */
    RB_JS_REPLICA_WRITE, /* writes its first or new identity */
    RB_JS_REPLICA_RUN
};

struct rb_js_opening; /* replica_open.c */

struct rb_js_replica {
    struct rb_js_group *group;
    struct rb_js_peers *peers;
    struct rb_js_replica_hooks hooks;
    uint64_t number, home_key;
    enum rb_js_replica_phase phase;
    struct rb_js_opening *opening;
    struct rb_raft *raft;
    size_t raft_bytes; /* less than for RB_JS_MEMBERS_MAX while the members stay */
    struct rb_js_tail tail;
    struct rb_timer timer;
    uint64_t timer_ns;          /* raft's */
    uint64_t change_ns, ask_ns; /* when learners are promoted, and a snapshot is asked for, again */

    struct rb_raft_id self, leader, vote;
    enum rb_raft_role role;
    uint64_t term, commit;
    uint64_t told_commit;    /* what leaders said is committed; this member may lack it */
    uint64_t counted_commit; /* `commit` at the last rb_js_peers_incomplete() */
    uint64_t own_index;      /* the first record of the term that this member leads */
    /* when it drew its incarnation, or outlived damage: the position of the log, and the last entry that it kept */
    uint64_t renewed_at, renewed_index;
    bool leads, told; /* may propose; the owner was told so */
    bool renews;      /* lost something: returns under a new incarnation */
    bool passive;     /* options.passive, until rb_js_replica_activate() */
    bool needs_state; /* options.needs_state */
    bool lacks_state; /* its checkpoint is older than its log: it needs a snapshot first of all */
    bool queue_waits; /* for the log's next writes */
    bool wants_snapshot, short_of_memory;
    uint64_t kept;  /* rb_js_replica_keep() */
    bool damaged;   /* the owner's state lacks something */
    uint32_t moves; /* how often another member was asked to take the lead for that */
    uint64_t hole;  /* the first entry that is not applied and that the log cannot read; 0: none */
    uint64_t yield_ns;             /* with a hole: until then it does not campaign */
    uint32_t resigns;              /* how often it gave up a lead for that */
    uint64_t heir, heir_ns;        /* the node that gets the lead at that time; 0: none */
    uint64_t given_ns, given_term; /* of the last transfer to this member */
    uint64_t snapshot_index;
    struct rb_raft_id returned; /* to be made a learner */
    struct rb_list removed,
        covered;          /* own commands that the next leader removed; that a snapshot may have */
    struct rb_list reads; /* struct rb_js_read */
    uint32_t learner_count;    /* to be promoted */
    uint32_t voters_max;       /* 0: no limit */
    uint64_t explain_ns;       /* replica_watch.c: when the owner is told why nobody leads */
    uint32_t heard_members;    /* a bit for each that was heard of without a leader */
    uint64_t blocked_pass;     /* peers_send.c: its entries are being read */
    struct rb_list fetch_link; /* in rb_js_peers.fetch_waiters */
    bool fetched;              /* fetch.c: a read has ended since its last turn */
};

/** Memory for `count` more entries, before raft is asked. RB_ERR_MEMORY. */
RB_MUST_CHECK enum rb_err rb_js_tail_reserve(struct rb_js_replica *r, uint32_t count);
void rb_js_tail_begin(struct rb_js_replica *r, uint64_t last);
/** Adds the next entry, which belongs to the tail from now on. */
void rb_js_tail_add(struct rb_js_replica *r, struct rb_js_entry *entry, uint64_t term);
/** Removes entries from `from` on; own commands among them go to `removed`. */
void rb_js_tail_cut(struct rb_js_replica *r, uint64_t from);
/** All entries are gone; the next one is `index` + 1. */
void rb_js_tail_install(struct rb_js_replica *r, uint64_t index, uint64_t term);
/** Gives waiting records and entries to the log, as far as it takes them. */
enum rb_err rb_js_tail_write(struct rb_js_replica *r);
/** What has become durable since the last call; false: nothing. */
bool rb_js_tail_durable(struct rb_js_replica *r, struct rb_raft_mark *ret_mark);
/** RB_ERR_BUSY: being read; the group gets a turn then. RB_ERR_CORRUPT: lost. RB_ERR_MISSING. */
enum rb_err rb_js_tail_item(struct rb_js_replica *r, uint64_t index, struct rb_js_item *ret_item);
/** Counts how long own commands took that are committed when the group moves on to `committed`. */
void rb_js_tail_measure(struct rb_js_replica *r, uint64_t committed);
/** Lets go of entries that nobody needs, and of others when they are too many bytes. */
void rb_js_tail_trim(struct rb_js_replica *r);
void rb_js_tail_free(struct rb_js_replica *r);
/** Where the group's log begins: entries up to here are gone. */
uint64_t rb_js_tail_base(const struct rb_js_replica *r);
extern const struct rb_raft_log rb_js_tail_log;

/* ---------------------------------------------------------------- replica.c */

extern const struct rb_js_engine rb_js_replica_engine;
/** Gives commands of the queue to raft, as many as the log and raft take. */
void rb_js_replica_propose(struct rb_js_replica *r);
void rb_js_replica_fail(struct rb_js_replica *r, const char *why);
void rb_js_replica_receive(struct rb_js_replica *r, struct rb_js_message *message);
/** An event without entries. RB_ERR_MEMORY, or as rb_raft_step. */
enum rb_err rb_js_replica_step(struct rb_js_replica *r, struct rb_raft_event event);
/* replica_ask.c: of the engine's table */
struct rb_js_group_status rb_js_replica_get_status(const struct rb_js_group *group);
bool rb_js_replica_get_member(const struct rb_js_group *group, uint32_t i,
                              struct rb_raft_progress *ret_progress);
uint64_t rb_js_replica_oldest(const struct rb_js_group *group);
enum rb_err rb_js_replica_confirm_read(struct rb_js_group *group, struct rb_js_read *read);
uint64_t rb_js_replica_trim_limit(const struct rb_js_group *group, uint64_t through);
/** replica_ask.c: it lacks a part of its state or an entry; another member votes, and can lead. */
bool rb_js_replica_is_damaged(const struct rb_js_replica *r);
/** Gives the lead to `heir` when that is due. */
void rb_js_replica_pass_on(struct rb_js_replica *r);
/** Sets `hole`. Members without one get the first chance to lead. */
void rb_js_replica_find_hole(struct rb_js_replica *r);
/** Offers the lead of a damaged member to the others, one after the other. */
void rb_js_replica_give_way(struct rb_js_replica *r);
/** Gives raft the memory for the most members. False: refused. */
bool rb_js_replica_grow(struct rb_js_replica *r);
/** Cuts raft's memory to the present members. */
void rb_js_replica_shrink(struct rb_js_replica *r);
/** Makes sure that the next step has the memory that it may need. */
bool rb_js_replica_may_step(struct rb_js_replica *r);
static inline bool replica_runs(const struct rb_js_replica *r)
{
    return r->phase == RB_JS_REPLICA_RUN && !r->renews && !rb_js_group_stopped(r->group);
}

/* replica_watch.c */
/** A message came while no leader is known. */
void rb_js_replica_heard(struct rb_js_replica *r, struct rb_raft_id from);
/** Once a turn. */
void rb_js_replica_watch(struct rb_js_replica *r);

/* replica_open.c */
/** Goes on with opening; true: the group runs. */
bool rb_js_replica_opens(struct rb_js_replica *r);
void rb_js_replica_state_read(struct rb_js_replica *r, struct rb_wal_read *read);
/** The replica lost something: it begins anew as nobody's member, with what it has applied. */
void rb_js_replica_renew(struct rb_js_replica *r);
void rb_js_opening_free(struct rb_js_replica *r);
/** The body of RB_JS_STATE_VOTE; its length. */
size_t rb_js_replica_vote_encode(const struct rb_js_replica *r, uint8_t out[64]);
/** As of the last entry, also while the group is being opened. */
void rb_js_replica_members(const struct rb_js_replica *r, struct rb_raft_members *ret_members);

/* ---------------------------------------------------------------- the home: peers.c */

/** A message with entries that waits for its frame. */
struct rb_js_append {
    struct rb_list link; /* in rb_js_remote.appends */
    struct rb_js_replica *replica;
    struct rb_raft_message message;
};

/** A home of another server. */
struct rb_js_remote {
    struct rb_home_id end;
    uint32_t shares;               /* groups that both have */
    uint64_t heard_ns, session;    /* of the last frame; session 0: none yet */
    uint64_t known, known_session; /* how far its log went, and when */
    uint64_t known_log;            /* which one: a home that lost its disk has another */
    uint64_t leads, told_leads;    /* of groups led here, and there (rb_js_frame.leads) */
    uint64_t follows;              /* of groups that follow it */
    uint64_t differs_ns, differs_sum, patience_ns; /* since when that is not `told_leads` */
    bool full, silent, lame_duck;
    bool lacks_parts;              /* rb_js_frame.parts */
    bool votes_full, appends_full; /* the link has no space */
    bool beats;                    /* a frame is due, with or without messages */
    uint8_t *votes;
    uint32_t votes_bytes, votes_cap;
    struct rb_list appends;
    uint8_t *out; /* a frame or a long message that the link did not take yet */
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

struct rb_js_clocks {
    uint32_t count;          /* that are known */
    int64_t low_ns, high_ns; /* offsets between which this server's clock would be the median */
    uint64_t warn_ns;        /* when the log says that it is wrong; 0: it is right */
};

/** The record of how far other homes' logs went. */
struct rb_js_known {
    struct rb_wal_read read;
    struct rb_wal_record record;
    struct rb_wal_write write;
    bool is_read, closed;
    bool grew, replaced; /* a remote's `known`, since the last write */
    uint64_t entry_ns;   /* when a group gave an entry to the log last */
    uint64_t next_ns;
};

struct rb_js_peer {
    uint64_t node;
    struct rb_js_clock clock;
    uint32_t home_count; /* 0: not connected */
    uint32_t remote_count;
    struct rb_js_remote *remotes;
};

struct rb_js_reader { /* fetch.c: consecutive entries of one group */
    struct rb_wal_read read;
    struct rb_js_replica *replica; /* NULL: nobody's */
    bool good;
    uint64_t used_turn;
    uint32_t cap;
    struct rb_wal_record records[RB_JS_READ_RECORDS];
};

#define RB_JS_LED_ELSEWHERE 64u

struct rb_js_peers {
    struct rb_js_peers_options options;
    struct rb_map groups; /* struct rb_js_replica by number */
    struct rb_list ready; /* struct rb_js_group.link */
    struct rb_wheel wheel;
    struct rb_pool appends;
    struct rb_js_peer nodes[RB_RAFT_MEMBERS_MAX];
    uint32_t node_count;
    uint64_t now_ns, turn, pass, beat_ns, session;
    uint64_t found, durable; /* how far the log went when it was opened, and goes */
    struct rb_js_known known;
    struct rb_js_clocks clocks;
    uint32_t body_max;
    bool full, some_full; /* no space for what makes a stream larger: here; here or elsewhere */
    bool spent;           /* rb_js_peers_spent() */
    bool lame_duck;       /* rb_js_peers_lame_duck() */
    bool tight;           /* the log is half full: it keeps nothing for followers */
    bool fails;           /* the log repeats a failed write */
    bool ill;             /* that, or the disk has been full or has not answered for a while */
    uint64_t space_ns;    /* when the log had space last */
    bool sums_due, went_back, muted;
    uint64_t led_elsewhere[RB_JS_LED_ELSEWHERE]; /* numbers of groups: rb_js_peers_heard_leader() */
    uint64_t group_turns;
    uint64_t tail_bytes;
    struct rb_js_entry *spare; /* for an entry that raft makes in a step */
    struct rb_raft_effects effects;
    struct rb_raft_message messages[2 * RB_JS_MEMBERS_MAX + 1];
    struct rb_raft_entry proposed[RB_JS_MESSAGE_ENTRIES_MAX];
    struct rb_js_entry *made[RB_JS_MESSAGE_ENTRIES_MAX];
    struct rb_js_message received;
    struct rb_js_reader readers[RB_JS_READERS_MAX];
    struct rb_list fetch_waiters; /* groups that found no free reader */
    uint64_t read_retry_ns;
    uint8_t *frame; /* RB_JS_FRAME_PAYLOAD_MAX */
    struct rb_log_limit refused_limit, trouble_limit;
    struct rb_js_peers_stats stats;
};

/** NULL: that server is not connected. */
struct rb_js_remote *rb_js_peers_remote(struct rb_js_peers *p, uint64_t home_key, uint64_t node);
/** Also of a server that is not connected, for which it is made. NULL: there is no space for it. */
struct rb_js_remote *rb_js_peers_add_remote(struct rb_js_peers *p, uint64_t node, uint64_t home);
/** Gives each group a turn. */
void rb_js_peers_turn_all(struct rb_js_peers *p);
/** Wakes quiet groups that this server leads or belongs to. */
void rb_js_peers_wake(struct rb_js_peers *p, uint64_t node);
/** All groups of this home draw new incarnations: its log has less than it once said. */
void rb_js_peers_went_back(struct rb_js_peers *p);
/** Prints why something is wrong, not too often. */
__attribute__((format(printf, 2, 3))) void rb_js_peers_complain(struct rb_js_peers *p,
                                                                const char *format, ...);

/* peers_send.c */
/** Queues a message of a group; it is lost when there is no way. */
void rb_js_peers_send(struct rb_js_peers *p, struct rb_js_replica *r,
                      const struct rb_raft_message *message);
/** Sends what waits for this home. */
void rb_js_remote_flush(struct rb_js_peers *p, struct rb_js_remote *remote);
/** Forgets what waits. */
void rb_js_remote_clear(struct rb_js_peers *p, struct rb_js_remote *remote);
/** Forgets what a group has waiting. */
void rb_js_peers_forget(struct rb_js_peers *p, const struct rb_js_replica *r);

/* peers_receive.c */
void rb_js_peers_receive(struct rb_js_peers *p, struct rb_home_id from, enum rb_channel channel,
                         struct rb_slice frame);

/* peers_clock.c */
/** A frame says that the clock of its server shows `wall_ns`. */
void rb_js_clock_note(struct rb_js_peers *p, struct rb_js_clock *clock, uint64_t wall_ns);
void rb_js_clocks_beat(struct rb_js_peers *p);

/* peers_known.c */
/** Goes on with reading the record, until `is_read`. */
void rb_js_known_read(struct rb_js_peers *p);
void rb_js_known_was_read(struct rb_js_peers *p);
void rb_js_known_beat(struct rb_js_peers *p);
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
