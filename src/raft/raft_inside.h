/* raft_inside.h - the state of a group, and what the files of this folder call of each other. */
#pragma once

#include "raft/raft.h"
#include "ringbus/check.h"

static const struct rb_raft_id nobody;

enum feed {
    FEED_PROBE,    /* where its log agrees is open: one message at a time */
    FEED_STREAM,   /* entries follow each other without waiting for answers */
    FEED_SNAPSHOT, /* it needs what is trimmed */
};

/** A member, and what a leader knows of it. */
struct slot {
    struct rb_raft_member member, before; /* `before` is a list of its own that shares the array */
    enum feed feed;
    bool vote;
    bool doubted;   /* its node may have lost its disk since its last answer */
    uint8_t stalls; /* answers in a row without news of entries that were sent */
    uint32_t flight_head, flight_count, flight_bytes;
    uint64_t match, next; /* durable there; to be sent next */
    uint64_t received;
    uint64_t probed; /* the last entry that went with a probe; 0: none did */
    /* Its speed: `match` at mark_ns, and by how much that grew in the election's time before. */
    uint64_t mark_index, mark_ns, gained;
    uint64_t told_commit; /* what it knows to be committed, unless the message was lost */
    uint64_t quiet_index; /* its last entry when it went quiet */
    uint64_t heard_ns, retry_ns;
    uint64_t round;
    uint64_t read_ticket, read_round; /* its read, and the round that confirms it; ticket 0: none */
    /* A ring of the messages in flight: the last entry of each, and its bytes. */
    uint64_t flight_last[RB_RAFT_IN_FLIGHT_MAX];
    uint32_t flight_size[RB_RAFT_IN_FLIGHT_MAX];
};

struct rb_raft {
    const struct rb_raft_log *log;
    void *log_ctx;
    struct rb_raft_id self;
    uint64_t election_ns, heartbeat_ns;
    uint32_t message_bytes, in_flight_bytes, members_max;

    enum rb_raft_role role;
    uint64_t term;
    struct rb_raft_id vote, leader;
    bool term_durable, vote_durable, owes_vote;
    bool by_transfer; /* the campaign */

    uint64_t last, last_term;
    uint64_t cuts; /* how often entries were removed: a write from before a cut confirms nothing */
    uint64_t durable;
    uint64_t commit, known_commit; /* known: by the leader, perhaps not durable here */

    /* A follower's. */
    uint64_t matched;  /* agrees with the log of the term's leader up to here */
    uint64_t answered; /* the last confirmation */
    bool owes_answer;
    uint64_t heard_ns;

    /* A leader's. */
    uint64_t own_index; /* its first record */
    uint64_t round, round_confirmed;
    bool read_waits, transfer_told;
    struct rb_raft_id transfer;
    uint64_t transfer_round, transfer_ns, quorum_ns;

    uint64_t timer_ns;
    bool quiet;

    uint64_t members_index;
    uint32_t count, before_count;
    struct slot slots[];
};

struct step {
    struct rb_raft *raft;
    const struct rb_raft_event *event;
    struct rb_raft_effects *effects;
    uint64_t now_ns;
};

/* raft.c */
struct rb_raft_message *rb_raft_send(struct step *step, enum rb_raft_message_kind kind,
                                     struct rb_raft_id to);
void rb_raft_role_set(struct step *step, enum rb_raft_role role, struct rb_raft_id leader);
void rb_raft_term_set(struct step *step, uint64_t term);
/** A follower in a later term, whose leader is not known yet. */
void rb_raft_follow_term(struct step *step, uint64_t term);
void rb_raft_wait_election(struct step *step);
void rb_raft_wake(struct step *step);
void rb_raft_commit_to(struct step *step, uint64_t index);
/** Entries behind `last`; `entries` stay with the event or in the effects. */
void rb_raft_append(struct step *step, const struct rb_raft_entry *entries, uint32_t count);

static inline uint64_t raft_term_at(const struct rb_raft *raft, uint64_t index)
{
    return index == raft->last ? raft->last_term : raft->log->term(raft->log_ctx, index);
}

/* members.c */
struct slot *rb_raft_slot(struct rb_raft *raft, struct rb_raft_id id);
struct slot *rb_raft_slot_of_node(struct rb_raft *raft, uint64_t node);
bool rb_raft_is_voter(struct rb_raft *raft, struct rb_raft_id id);
uint32_t rb_raft_quorum(const struct rb_raft *raft);
void rb_raft_members_use(struct rb_raft *raft, const struct rb_raft_members *members,
                         uint64_t now_ns);
/** The last change was removed from the log. */
void rb_raft_members_undo(struct rb_raft *raft, uint64_t now_ns);
enum rb_err rb_raft_change(struct step *step);

/* elect.c */
void rb_raft_campaign(struct step *step, bool transfer);
void rb_raft_canvass(struct step *step);
void rb_raft_ask_leader(struct step *step);
void rb_raft_vote_durable(struct step *step);
void rb_raft_on_vote_message(struct step *step, const struct rb_raft_message *message);

/* follow.c */
/** True if a leader of this or a later term would undo committed entries, or names some that are gone here. */
bool rb_raft_contradicts_log(const struct rb_raft *raft, const struct rb_raft_message *message);
void rb_raft_on_append(struct step *step, const struct rb_raft_message *message);
void rb_raft_on_heartbeat(struct step *step, const struct rb_raft_message *message);
void rb_raft_on_snapshot(struct step *step, const struct rb_raft_message *message);
enum rb_err rb_raft_snapshot_ready(struct step *step);
void rb_raft_follow_turn(struct step *step);
enum rb_err rb_raft_ask_read_index(struct step *step);

/* lead.c */
void rb_raft_lead(struct step *step);
enum rb_err rb_raft_on_answer(struct step *step, const struct rb_raft_message *message);
/** Commits and confirms reads, where a majority has been reached. */
void rb_raft_lead_count(struct step *step);
void rb_raft_lead_turn(struct step *step);
/** Returns the round that confirms a read which begins now. */
uint64_t rb_raft_begin_read(struct step *step);
void rb_raft_on_read_index(struct step *step, const struct rb_raft_message *message);
enum rb_err rb_raft_propose(struct step *step);
enum rb_err rb_raft_transfer(struct step *step);
void rb_raft_slot_begin(struct rb_raft *raft, struct slot *slot, uint64_t now_ns);
