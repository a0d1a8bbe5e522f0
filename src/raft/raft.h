/* raft.h - consensus for one group: events in, effects out (docs/internals/raft.md).
 *
 * A group's members agree on one log. This module decides; its owner has the log, the disk, the
 * network and the clock.
 *
 * The owner's turn, for each group that has work:
 *   1. rb_raft_step() for each event. Carry out the effects before the next step, in the order of
 *      the fields.
 *   2. One RB_RAFT_TURN, at the end of the turn, or when `timer_ns` has passed. Entries, reads and
 *      answers to the leader leave here, so that a turn's work travels together. With `more`, run
 *      another turn without waiting.
 *   3. Start the write of the turn and its sends at the same time: what has to wait for the write
 *      is held back here.
 *   4. When a write is on stable storage: RB_RAFT_DURABLE with the newest `mark` of this group in
 *      it. Writes end in the order in which they were asked for. A write that failed is never
 *      reported: the owner ends the group on this node.
 *
 * The owner also has to
 * - give a replica that lost votes or entries a new incarnation. It is no member then; the leader's
 *   owner hears of it in `returned` and proposes it as a learner, and promotes it later;
 * - wake the members of quiet groups (RB_RAFT_WAKE) when the leader's node restarts, is silent, or
 *   leads other groups than it did. HEARTBEAT messages of all groups between two nodes fit one
 *   frame;
 * - say when all connections to the leader's node have ended (RB_RAFT_GONE), if it can know that;
 * - carry snapshots. `snapshot_wanted` starts one on the member that lacks entries,
 *   RB_RAFT_SNAPSHOT_READY ends it;
 * - bound what it proposes, and trim its log only below what is committed and applied. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/slice.h"

#define RB_RAFT_MEMBERS_MAX 128
#define RB_RAFT_IN_FLIGHT_MAX 16 /* messages with entries, per follower */
#define RB_RAFT_MEMBERS_BYTES (4 + 2 * RB_RAFT_MEMBERS_MAX * 17)
#define RB_RAFT_NO_TIMER UINT64_MAX

/** A replica: a node, and a random number that it has drawn when it began without a past. All zero:
 * nobody. */
struct rb_raft_id {
    uint64_t node, incarnation;
};

struct rb_raft_member {
    struct rb_raft_id id;
    bool voter; /* or a learner: gets the entries, counts for nothing */
};

/** Who belongs to the group, and who did before the last change, which may still be truncated. */
struct rb_raft_members {
    uint64_t index; /* of the entry that made it so; 0: from the start */
    uint32_t count, before_count;
    struct rb_raft_member member[RB_RAFT_MEMBERS_MAX], before[RB_RAFT_MEMBERS_MAX];
};

enum rb_raft_entry_kind {
    RB_RAFT_ENTRY_DATA,    /* the owner's */
    RB_RAFT_ENTRY_TERM,    /* empty: the first record of a leader's term */
    RB_RAFT_ENTRY_MEMBERS, /* rb_raft_members_decode */
};

struct rb_raft_entry {
    uint64_t term;
    enum rb_raft_entry_kind kind;
    struct rb_slice body;
};

enum rb_raft_message_kind {
    RB_RAFT_APPEND,
    RB_RAFT_APPEND_ANSWER,
    RB_RAFT_HEARTBEAT,
    RB_RAFT_HEARTBEAT_ANSWER,
    RB_RAFT_PRE_VOTE,
    RB_RAFT_PRE_VOTE_ANSWER,
    RB_RAFT_VOTE,
    RB_RAFT_VOTE_ANSWER,
    RB_RAFT_CAMPAIGN_NOW, /* ends a transfer */
    RB_RAFT_SNAPSHOT,     /* `index` and all before it are gone from the leader's log */
    RB_RAFT_STRANGER,     /* "you wrote to an earlier incarnation of me": `round` is that one */
    RB_RAFT_READ_INDEX,   /* a follower asks what is committed; `round` is its ticket */
    RB_RAFT_READ_INDEX_ANSWER, /* `commit_index` for that ticket, once a majority has confirmed the lead */
    RB_RAFT_MESSAGE_KINDS
};

/** All fields travel. May be lost, late, doubled and out of order. */
struct rb_raft_message {
    enum rb_raft_message_kind kind;
    struct rb_raft_id from, to;
    uint64_t term;
    uint64_t index, log_term; /* requests: the entry before `entries`, or the last one; answers:
                                 confirmed, or a hint */
    uint64_t commit_index;
    uint64_t round; /* heartbeats: of reads; a refused APPEND: its `index` */
    uint64_t received_index;
    bool granted, transfer, quiet;
    uint32_t entry_count; /* from index + 1 on */
    /** Sent: NULL, the sender's owner takes them from its log. Received: lent until the step's
     * effects are carried out. */
    const struct rb_raft_entry *entries;
};

/** The owner's log as of the effects carried out so far, durable or not. `first` is 1 in a new log,
 * `last` then 0. */
struct rb_raft_log {
    uint64_t (*first)(void *ctx);
    uint64_t (*last)(void *ctx);
    /** For first - 1 to last; the term of what was trimmed last is remembered. 0 for index 0. */
    uint64_t (*term)(void *ctx, uint64_t index);
    /** How many entries from `index` (in the log) on fit into `bytes_max`, at least one;
     * *ret_bytes: their size. */
    uint32_t (*span)(void *ctx, uint64_t index, uint32_t bytes_max, uint32_t *ret_bytes);
};

/** What a write contains; given back by RB_RAFT_DURABLE. Only this module looks inside. */
struct rb_raft_mark {
    uint64_t cuts, index, term;
    bool voted;
};

/** The same write without the entries after `index`, which follow in a later one. */
static inline struct rb_raft_mark rb_raft_mark_until(struct rb_raft_mark mark, uint64_t index)
{
    mark.index = index < mark.index ? index : mark.index;
    return mark;
}

enum rb_raft_event_kind {
    RB_RAFT_TURN,          /* the end of a turn, or a timer */
    RB_RAFT_MESSAGE,       /* `message` */
    RB_RAFT_PROPOSE,       /* `entries`; their terms are filled in */
    RB_RAFT_DURABLE,       /* `mark` */
    RB_RAFT_READ,          /* a read that must see all that is committed by now */
    RB_RAFT_FOLLOWER_READ, /* the same on a follower. `index` is a ticket, not 0, that no other read of
                               this member ever had. Repeat the event until the ticket is answered */
    RB_RAFT_TRANSFER,      /* the lead to `member.id.node` */
    RB_RAFT_CHANGE,        /* to `member`: a new learner, a promotion, a demotion, a learner for an
                               incarnation that is gone */
    RB_RAFT_REMOVE,        /* `member.id.node` */
    RB_RAFT_SNAPSHOT_READY, /* state as of `index`, whose entry had `term`, with `members`, is
                               complete and durable */
    RB_RAFT_WAKE, /* ends the quiet: see above. `member` may name a node that has connected anew */
    RB_RAFT_GONE, /* the leader is gone, as far as this node knows: it campaigns after `random` ns, at most a quarter of `election_ns` */
    RB_RAFT_CAMPAIGN, /* begins a term without a pre-vote, which deposes a leader of an earlier one */
    RB_RAFT_CANVASS, /* asks for pre-votes without waiting for the timer; a candidate repeats its requests */
    RB_RAFT_RESIGN, /* a leader becomes a follower, though nobody takes over */
};

struct rb_raft_event {
    enum rb_raft_event_kind kind;
    uint64_t now_ns; /* monotonic */
    uint32_t random; /* any number: the ns that an election waits longer, modulo their most */
    bool passive;    /* the member follows and votes, but does not campaign */
    bool alone;      /* a promotion does not wait for the other learners */
    bool more_soon;  /* entries will follow, so no heartbeat is sent only to tell the commit */
    const struct rb_raft_message *message;
    struct rb_raft_entry *entries;
    uint32_t entry_count;
    struct rb_raft_mark mark;
    struct rb_raft_member member;
    uint64_t index, term;
    const struct rb_raft_members *members;
};

enum rb_raft_role {
    RB_RAFT_FOLLOWER,
    RB_RAFT_PRE_CANDIDATE,
    RB_RAFT_CANDIDATE,
    RB_RAFT_LEADER,
};

/** Reused for all steps and groups. The owner sets the first two fields once. */
struct rb_raft_effects {
    struct rb_raft_message *messages;
    uint32_t message_max; /* at least 2 * members_max + 1 */

    /* One write, in this order. */
    bool write;   /* any of those below; `mark` comes back when it is durable */
    bool install; /* the log is the snapshot that was ready: nothing after `install_index` */
    bool cut;     /* remove the entries from first_index on */
    bool save;    /* `term` and `vote`, in place of those before */
    uint64_t install_index, install_term;
    uint64_t first_index; /* of `entries` */
    uint32_t entry_count;
    const struct rb_raft_entry *entries;
    uint64_t term;
    struct rb_raft_id vote;
    struct rb_raft_mark mark;

    uint32_t message_count; /* to send, at once */

    /** Apply up to here. A leader's may be ahead of its own durable log: a majority of others
     * suffices. So applied state must not reach the disk before the entries. */
    uint64_t commit_index;
    /** RB_RAFT_READ: the ticket of this read. Reads are lost when the member ceases to lead. */
    uint64_t read_ticket;
    /** Reads up to this ticket may be answered from the state at commit_index or later. 0: none
     * yet. */
    uint64_t read_confirmed;
    /** The follower's read with this ticket may be answered from the state at `read_index` or later.
     * 0: none. */
    uint64_t read_answered, read_index;

    bool role_changed; /* `role`, `leader` (all zero: unknown) or term */
    enum rb_raft_role role;
    struct rb_raft_id leader;

    bool snapshot_wanted; /* from `leader`: entries up to `snapshot_index` are gone there. Asked
                             again until it is ready */
    uint64_t snapshot_index;
    struct rb_raft_id returned; /* this node is back under this incarnation: make it a learner */

    bool more;
    uint64_t
        timer_ns; /* the next RB_RAFT_TURN at the latest; RB_RAFT_NO_TIMER: the group is quiet */

    struct rb_raft_entry own_entry;
    uint8_t own_body[RB_RAFT_MEMBERS_BYTES];
};

struct rb_raft_options {
    struct rb_raft_id self;
    const struct rb_raft_log *log;
    void *log_ctx;
    uint32_t members_max;     /* at most RB_RAFT_MEMBERS_MAX */
    uint64_t election_ns;     /* a follower waits once to twice as long */
    uint64_t heartbeat_ns;    /* less than half of that */
    uint32_t message_bytes;   /* of entries in a message, unless one entry is larger */
    uint32_t in_flight_bytes; /* per follower */
    /* As found on disk. */
    uint64_t term;
    struct rb_raft_id vote;
    uint64_t commit_index; /* known to be committed, at least first - 1 */
    const struct rb_raft_members
        *members; /* as of the last entry: the last RB_RAFT_ENTRY_MEMBERS, or the snapshot's */
    /**
     * This member is the only one, has led since the log began, and goes on in the same term. All
     * entries are committed, and its vote for itself is durable.
     */
    bool leads;
    uint64_t now_ns;
    uint32_t random;
};

struct rb_raft;

/** Bytes of a group with so many members. */
size_t rb_raft_bytes(uint32_t members_max);
/**
 * The bytes that the present members take. The owner may cut the memory to these, if it gives the
 * rest back, zeroed, before each event for which rb_raft_may_grow() is true.
 */
size_t rb_raft_bytes_used(const struct rb_raft *raft);
bool rb_raft_may_grow(const struct rb_raft_event *event);
/** In `memory` (rb_raft_bytes() of it, 8-byte aligned), which may be moved or dropped between
 * steps. */
struct rb_raft *rb_raft_init(void *memory, const struct rb_raft_options *options);

/**
 * One event. What it lends must stay until the effects are carried out.
 * Errors: nothing has changed and nothing is to be carried out.
 *   RB_ERR_STALE    only the leader can do this; or only a follower that knows its leader
 *   RB_ERR_BUSY     a transfer or another change is under way; no record of this term is committed
 *                   yet; a learner lags while one is to be promoted (remove it if it is gone); or
 *                   the leader itself would be removed or demoted, which needs a transfer first
 *   RB_ERR_MISSING  no such member
 *   RB_ERR_FULL     members_max is reached
 *   RB_ERR_INVALID  a message that no member sends; a change that is none, or not a single one
 *   RB_ERR_CORRUPT  the message would undo committed entries, or names some that are gone here: a
 *                   member forgot what it had confirmed. Set the group aside
 */
[[nodiscard]] enum rb_err rb_raft_step(struct rb_raft *raft, const struct rb_raft_event *event,
                                       struct rb_raft_effects *effects);

/** The body of an RB_RAFT_ENTRY_MEMBERS entry. `ret_members->index` is the caller's to set. */
[[nodiscard]] enum rb_err rb_raft_members_decode(struct rb_slice body,
                                                 struct rb_raft_members *ret_members);
/** Writes such a body; returns its length. */
size_t rb_raft_members_encode(const struct rb_raft_members *members,
                              uint8_t out[RB_RAFT_MEMBERS_BYTES]);
/** Goes back to the list before the last change, which counts as from the start. */
void rb_raft_members_revert(struct rb_raft_members *members);
/** As of the last entry of the log, committed or not. A snapshot goes with the list that was
 * applied last instead. */
void rb_raft_members_get(const struct rb_raft *raft, struct rb_raft_members *ret_members);

/** A member of that list; the rest is what a leader knows of it. */
struct rb_raft_progress {
    struct rb_raft_member member;
    uint64_t match_index; /* confirmed; 0 from when its node connects anew until it answers */
    uint64_t heard_ns;
};
/** The `i`th one; false: there are fewer. */
bool rb_raft_progress(const struct rb_raft *raft, uint32_t i,
                      struct rb_raft_progress *ret_progress);

struct rb_raft_status {
    enum rb_raft_role role;
    struct rb_raft_id leader;
    uint64_t term, commit_index, durable_index;
    bool voter, quiet;
    bool changing;  /* the last change of members is not committed yet */
    bool transfers; /* it leads, and is giving the lead away */
};
struct rb_raft_status rb_raft_status(const struct rb_raft *raft);

static inline bool rb_raft_same(struct rb_raft_id a, struct rb_raft_id b)
{
    return a.node == b.node && a.incarnation == b.incarnation;
}
