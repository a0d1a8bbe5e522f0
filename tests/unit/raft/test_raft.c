

#include "raft_rig.h"
#include "test.h"

static int setup(void **state)
{
    *state = rig_create(3);
    return 0;
}

static int teardown(void **state)
{
    rig_destroy(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

/* Thesis 3.8: the leader may not count an entry that a follower could still lose. */
TEST(follower_confirms_what_is_durable)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    uint64_t commit = rig->commit[1];
    rig->disk_stuck[2] = rig->disk_stuck[3] = true;
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig->nodes[2].mem.last, commit + 1);
    assert_int_equal(rig->commit[1], commit);
    rig->disk_stuck[2] = false;
    rig_settle(rig);
    assert_int_equal(rig->commit[1], commit + 1);
}

/* Thesis 10.2.1: a majority of the others is one, too. */
TEST(leader_counts_its_disk_like_others)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    uint64_t commit = rig->commit[1];
    rig->disk_stuck[1] = true;
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig->away[3] = true;
    rig_settle(rig);
    assert_int_equal(rig->commit[1], commit);
    rig->away[3] = false;
    rig_wait(rig, 90);
    assert_int_equal(rig->commit[1], commit + 1);
    assert_int_equal(rig->nodes[1].disk.last, commit);
}

/* Thesis 3.4: the first one who asks in a term gets the vote, once it is durable, and after a
 * restart as well. */
TEST(one_vote_per_term)
{
    struct rig *rig = *state;
    const struct rb_raft_message first = {
        .kind = RB_RAFT_VOTE, .from = { 1, 1 }, .term = 5, .transfer = true
    };
    struct rb_raft_message second = first;
    second.from.node = 2;
    assert_int_equal(rig_hear(rig, 3, first), RB_OK);
    assert_int_equal(rig->effects.message_count, 0);
    assert_true(rig->effects.save);
    assert_int_equal(rig_hear(rig, 3, second), RB_OK);
    assert_false(rig->sent[0].granted);
    struct rb_raft_mark mark = rig->effects.mark;
    owner_write_end(&rig->nodes[3], rig->nodes[3].record_count);
    assert_int_equal(
        rig_step(rig, 3, (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = mark }), RB_OK);
    assert_int_equal(rig->effects.message_count, 1);
    assert_true(rig->sent[0].granted && rig->sent[0].to.node == 1);
    rig_restart(rig, 3);
    assert_int_equal(rig_hear(rig, 3, second), RB_OK);
    assert_false(rig->sent[0].granted);
    assert_int_equal(rig_hear(rig, 3, first), RB_OK);
    assert_true(rig->sent[0].granted);
}

/* Thesis 3.6.1: who lacks committed entries cannot win. */
TEST(shorter_log_loses)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig->away[3] = true;
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig_settle(rig);
    rig->away[3] = false;
    rig->away[1] = true;
    assert_int_equal(rig_step(rig, 3, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN }), RB_OK);
    rig_settle(rig);
    assert_int_not_equal(rig_status(rig, 3).role, RB_RAFT_LEADER);
    rig_elect(rig, 2);
}

/* Thesis 3.6.2, figure 3.7: an entry of an earlier term on a majority is not committed until one of
 * the leader's own term is. */
TEST(earlier_terms_are_not_counted)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig->away[2] = rig->away[3] = true;
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig_settle(rig);
    uint64_t old = rig->nodes[1].mem.last;
    rig_restart(rig, 1);
    rig->packet_count = 0;
    rig->away[2] = false;
    rig_elect(rig, 1); /* its own record and the old one are on the way */
    assert_int_equal(rig->commit[1], old + 1);

    rig->disk_stuck[1] = rig->disk_stuck[2] = true;
    assert_int_equal(rig_propose(rig, 1, 8), RB_OK);
    rig_settle(rig);
    struct rb_raft_id leader = rig->nodes[1].self;
    /* A confirmation up to the old entry only, at a new leader. */
    rig->disk_stuck[1] = rig->disk_stuck[2] = false;
    rig_settle(rig);
    rig_restart(rig, 1);
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN }), RB_OK);
    owner_write_end(&rig->nodes[1], rig->nodes[1].record_count);
    assert_int_equal(
        rig_step(rig, 1,
                 (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = rig->nodes[1].mark }),
        RB_OK);
    uint64_t term = rig_status(rig, 1).term;
    uint64_t last = rig->nodes[1].mem.last;
    assert_int_equal(rig_hear(rig, 1,
                              (struct rb_raft_message){ .kind = RB_RAFT_VOTE_ANSWER,
                                                        .from = { 2, 1 },
                                                        .term = term,
                                                        .granted = true }),
                     RB_OK);
    assert_int_equal(rig_status(rig, 1).role, RB_RAFT_LEADER);
    assert_true(rb_raft_same(rig_status(rig, 1).leader, leader));
    assert_int_equal(rig_hear(rig, 1,
                              (struct rb_raft_message){ .kind = RB_RAFT_APPEND_ANSWER,
                                                        .from = { 2, 1 },
                                                        .term = term,
                                                        .index = last,
                                                        .granted = true }),
                     RB_OK);
    assert_int_equal(rig->commit[1], 0);
}

/* Thesis 9.6: a member that was cut off returns without a higher term. */
TEST(cut_off_member_disturbs_nobody)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    uint64_t term = rig_status(rig, 1).term;
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig->away[3] = true;
    rig_wait(rig, 1000);
    assert_int_equal(rig_status(rig, 3).role, RB_RAFT_PRE_CANDIDATE);
    rig->away[3] = false;
    rig_wait(rig, 300);
    assert_int_equal(rig_leader(rig), 1);
    assert_int_equal(rig_status(rig, 1).term, term);
    assert_int_equal(rig->commit[3], rig->commit[1]);
}

/* Thesis 6.2: clients of a leader without followers must not wait for ever. */
TEST(leader_without_majority_gives_up)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig->away[1] = true;
    rig_wait(rig, 220);
    assert_int_not_equal(rig_status(rig, 1).role, RB_RAFT_LEADER);
    assert_int_equal(rig_propose(rig, 1, 8), RB_ERR_STALE);
    rig_wait(rig, 400);
    assert_int_not_equal(rig_leader(rig), 0);
}

/* Thesis 3.10. */
TEST(transfer_moves_the_lead)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    const struct rb_raft_event transfer = { .kind = RB_RAFT_TRANSFER,
                                            .member = { { 2, 1 }, true } };
    assert_int_equal(rig_step(rig, 1, transfer), RB_OK);
    assert_int_equal(rig_propose(rig, 1, 7), RB_ERR_BUSY);
    rig_settle(rig);
    assert_int_equal(rig_leader(rig), 2);

    rig->away[1] = true; /* a member that does not answer ends no lead */
    assert_int_equal(
        rig_step(rig, 2,
                 (struct rb_raft_event){ .kind = RB_RAFT_TRANSFER, .member = { { 1, 1 }, true } }),
        RB_OK);
    rig_wait(rig, 130);
    assert_int_equal(rig_leader(rig), 2);
    assert_int_equal(rig_propose(rig, 2, 8), RB_OK);
}

TEST(silent_member_is_not_told_to_campaign)
{
    struct rig *rig = *state;
    const struct rb_raft_event transfer = { .kind = RB_RAFT_TRANSFER,
                                            .member = { { 2, 1 }, true } };
    rig_elect(rig, 1);
    rig->away[2] = true;
    assert_int_equal(rig_step(rig, 1, transfer), RB_OK);
    rig_wait(rig, 130);
    assert_int_equal(rig->sent_count[RB_RAFT_CAMPAIGN_NOW], 0);
}

TEST(canvass_deposes_nobody)
{
    struct rig *rig = *state;
    const struct rb_raft_event canvass = { .kind = RB_RAFT_CANVASS };
    assert_int_equal(rig_step(rig, 1, canvass), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig_leader(rig), 1);
    rig_restart(rig, 2);
    assert_int_equal(rig_step(rig, 2, canvass), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig_leader(rig), 1);
    assert_int_equal(rig_status(rig, 2).term, 1);
}

TEST(candidate_asks_again_in_its_term)
{
    struct rig *rig = *state;
    rig->away[2] = rig->away[3] = true;
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN }), RB_OK);
    rig_settle(rig);
    rig->away[2] = false;
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_CANVASS }), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig_leader(rig), 1);
    assert_int_equal(rig_status(rig, 1).term, 1);
}

/* Thesis 6.4: a leader that was replaced without noticing must not answer. */
TEST(reads_need_a_majority)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_READ }), RB_OK);
    uint64_t ticket = rig->effects.read_ticket;
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_READ }), RB_OK);
    assert_int_equal(rig->effects.read_ticket, ticket); /* one round for both */
    assert_int_not_equal(rig->read_confirmed[1], ticket);
    rig_settle(rig);
    assert_int_equal(rig->read_confirmed[1], ticket);
    rig->away[1] = true;
    assert_int_equal(rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_READ }), RB_OK);
    rig_wait(rig, 50);
    assert_int_equal(rig->read_confirmed[1], ticket);
}

/* The same for a follower, which may still hear a leader that has lost its majority. */
TEST_WITH(reads_of_followers_need_a_majority, NULL, NULL)
{
    struct rig *rig = rig_create(5);
    struct rb_raft_event read = { .kind = RB_RAFT_FOLLOWER_READ, .index = 7 };
    assert_int_equal(rig_step(rig, 2, read), RB_ERR_STALE); /* it knows no leader */
    rig_elect(rig, 1);
    rig_wait(rig, 100);
    assert_true(rig_status(rig, 1).quiet);
    assert_int_equal(rig_step(rig, 2, read), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig->sent_count[RB_RAFT_READ_INDEX_ANSWER], 1);
    rig->away[3] = rig->away[4] = rig->away[5] = true;
    read.index++;
    assert_int_equal(rig_step(rig, 2, read), RB_OK);
    rig_wait(rig, 50);
    assert_int_equal(rig->sent_count[RB_RAFT_READ_INDEX_ANSWER], 1);
    rig_destroy(rig);
}

/* A follower that does not answer costs a bounded number of messages and bytes. */
TEST(silent_follower_gets_a_window)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig->disk_stuck[3] = true;
    uint64_t begin = rig->nodes[3].mem.last;
    for (uint64_t i = 0; i < 100; i++) {
        assert_int_equal(rig_propose(rig, 1, i), RB_OK);
    }
    rig_settle(rig);
    assert_int_equal(rig->commit[1], begin + 100);
    assert_in_range(rig->nodes[3].mem.last - begin, 40,
                    47); /* 40 entries fill it, the last message may be a full one */
    rig->disk_stuck[3] = false;
    rig_settle(rig);
    assert_int_equal(rig->nodes[3].disk.last, begin + 100);
}

/* Heartbeats overtake entries on a slow link. Only a refusal shows that entries are lost. */
TEST(late_entries_are_not_repeated)
{
    struct rig *rig = *state;
    rig->no_appends[2] = true; /* while the leader probes */
    rig_elect(rig, 1);
    rig_wait(rig, 500);
    assert_int_equal(rig->entries_sent[2], 1);
    rig->no_appends[2] = false;
    rig_wait(rig, 200);
    assert_int_equal(rig->commit[2], rig->commit[1]);

    rig->no_appends[3] = true; /* while it streams */
    rig->entries_sent[3] = 0;
    for (uint64_t i = 0; i < 5; i++) {
        assert_int_equal(rig_propose(rig, 1, i), RB_OK);
    }
    rig_wait(rig, 500);
    assert_int_equal(rig->entries_sent[3], 5);
    rig->no_appends[3] = false;
    rig_wait(rig, 200);
    assert_int_equal(rig->entries_sent[3], 10);
    assert_int_equal(rig->commit[3], rig->commit[1]);
}

TEST(trimmed_entries_need_a_snapshot)
{
    struct rig *rig = *state;
    struct rb_raft_members members;
    rig_elect(rig, 1);
    rig->away[3] = true;
    for (uint64_t i = 0; i < 20; i++) {
        assert_int_equal(rig_propose(rig, 1, i), RB_OK);
    }
    rig_settle(rig);
    uint64_t index = rig->commit[1];
    owner_record(&rig->nodes[1], (struct owner_record){ .kind = RECORD_TRIM, .index = index });
    rig->away[3] = false;
    rig_wait(rig, 300);
    assert_int_equal(rig->snapshot_wanted, index);
    rb_raft_members_get(owner_raft(&rig->nodes[1]), &members);
    const struct rb_raft_event ready = { .kind = RB_RAFT_SNAPSHOT_READY,
                                         .index = index,
                                         .term = owner_term_at(&rig->nodes[1].mem, index),
                                         .members = &members };
    assert_int_equal(rig_step(rig, 3, ready), RB_OK);
    assert_true(rig->effects.install);
    assert_int_equal(rig_propose(rig, 1, 99), RB_OK);
    rig_wait(rig, 100);
    assert_int_equal(rig->commit[3], index + 1);
    assert_int_equal(rig_step(rig, 3, ready), RB_OK); /* late: the log is further */
    assert_false(rig->effects.write);
}

/* An idle group costs nothing; its leader's death is told by the node's heartbeats. */
/* The last entry before a pause is committed on all members at once, not with the next heartbeat. */
TEST(followers_hear_of_the_last_commit)
{
    struct rig *rig = rig_create(3);
    rig_elect(rig, 1);
    rig_wait(rig, 1); /* between two heartbeats */
    const uint32_t answers = rig->sent_count[RB_RAFT_HEARTBEAT_ANSWER];
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig_settle(rig);
    assert_int_equal(rig->sent_count[RB_RAFT_HEARTBEAT_ANSWER], answers);
    uint64_t commit = rig_status(rig, 1).commit_index;
    assert_int_equal(rig_status(rig, 2).commit_index, commit);
    assert_int_equal(rig_status(rig, 3).commit_index, commit);
    rig_destroy(rig);
}

TEST(idle_group_goes_quiet)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig_wait(rig, 100);
    for (uint32_t i = 1; i <= 3; i++) {
        assert_true(rig_status(rig, i).quiet);
        assert_true(rig->timer_at[i] == RB_RAFT_NO_TIMER);
    }
    uint32_t heartbeats = rig->sent_count[RB_RAFT_HEARTBEAT];
    rig_wait(rig, 1000);
    assert_int_equal(rig->sent_count[RB_RAFT_HEARTBEAT], heartbeats);
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig_wait(rig, 100);
    assert_int_equal(rig->commit[3], rig->nodes[1].mem.last);
    assert_true(rig_status(rig, 1).quiet);
    rig->away[1] = true;
    assert_int_equal(rig_step(rig, 2, (struct rb_raft_event){ .kind = RB_RAFT_WAKE }), RB_OK);
    rig_wait(rig, 500);
    assert_int_equal(rig_status(rig, 2).role, RB_RAFT_LEADER);
}

/* The owners wake both followers, but not the leader. */
TEST(woken_followers_keep_a_quiet_leader)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig_wait(rig, 100);
    uint64_t term = rig_status(rig, 1).term;
    for (uint32_t round = 0; round < 20; round++) {
        for (uint32_t i = 2; i <= 3; i++) {
            assert_true(rig_status(rig, i).quiet);
            assert_int_equal(rig_step(rig, i, (struct rb_raft_event){ .kind = RB_RAFT_WAKE }),
                             RB_OK);
        }
        rig_wait(rig, 500);
        assert_int_equal(rig_leader(rig), 1);
        assert_int_equal(rig_status(rig, 1).term, term);
    }
}

/* Two members whose connections to the leader end elect another one within half an election's time. A
 * member that is alone with that changes nothing. */
TEST(lost_leader_is_replaced_at_once)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig_wait(rig, 100);
    assert_int_equal(rig_step(rig, 2, (struct rb_raft_event){ .kind = RB_RAFT_GONE }), RB_OK);
    rig_wait(rig, 100);
    assert_int_equal(rig_leader(rig), 1);
    uint64_t term = rig_status(rig, 1).term;
    rig->away[1] = true;
    for (uint32_t i = 2; i <= 3; i++) {
        assert_int_equal(rig_step(rig, i, (struct rb_raft_event){ .kind = RB_RAFT_GONE }), RB_OK);
    }
    rig_wait(rig, 50);
    assert_int_equal(rig_status(rig, 2).role == RB_RAFT_LEADER,
                     rig_status(rig, 3).role != RB_RAFT_LEADER);
    assert_true(rig_status(rig, 2).term > term);
}

TEST(group_of_one_needs_its_disk_only)
{
    struct rig *rig = rig_create(1);
    (void)state;
    rig_settle(rig);
    assert_int_equal(rig_leader(rig), 1);
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    assert_int_equal(rig->commit[1], 1);
    rig_settle(rig);
    assert_int_equal(rig->commit[1], 2);
    assert_int_equal(rig->timer_at[1], RB_RAFT_NO_TIMER);
    rig_destroy(rig);
}

/* (index, term) would be confirmed by the first write, although the removal of the entry is still
 * to reach the disk. */
TEST(write_before_a_cut_confirms_nothing)
{
    struct rig *rig = *state;
    const struct rb_raft_entry old = { .term = 1 };
    const struct rb_raft_entry other = { .term = 2 };
    struct rb_raft_message append = {
        .kind = RB_RAFT_APPEND, .from = { 1, 1 }, .term = 1, .entry_count = 1, .entries = &old
    };
    assert_int_equal(rig_hear(rig, 3, append), RB_OK);
    struct rb_raft_mark mark = rig->effects.mark;
    append.from.node = 2;
    append.term = 2;
    append.entries = &other;
    assert_int_equal(rig_hear(rig, 3, append), RB_OK);
    assert_true(rig->effects.cut);
    append.from.node = 1;
    append.term = 3;
    append.entries = &old;
    assert_int_equal(rig_hear(rig, 3, append), RB_OK);
    assert_int_equal(
        rig_step(rig, 3, (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = mark }), RB_OK);
    assert_int_equal(rig_status(rig, 3).durable_index, 0);
}

/* Bytes of a peer are input. */
TEST(impossible_messages_are_refused)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig_wait(rig, 30);
    uint64_t term = rig_status(rig, 1).term;
    struct rb_raft_entry entry = { .term = term + 1 };
    struct rb_raft_message message = {
        .kind = RB_RAFT_APPEND, .from = { 1, 1 }, .term = term, .entry_count = 1, .entries = &entry
    };
    assert_int_equal(rig_hear(rig, 2, message), RB_ERR_INVALID); /* an entry from the future */
    entry = (struct rb_raft_entry){ term, RB_RAFT_ENTRY_MEMBERS, RB_S("\1\2\0\0short") };
    assert_int_equal(rig_hear(rig, 2, message), RB_ERR_INVALID);
    message = (struct rb_raft_message){ .kind = RB_RAFT_MESSAGE_KINDS, .from = { 1, 1 } };
    assert_int_equal(rig_hear(rig, 2, message), RB_ERR_INVALID);
    message = (struct rb_raft_message){
        .kind = RB_RAFT_APPEND_ANSWER, .from = { 2, 1 }, .term = term, .index = 99, .granted = true
    };
    assert_int_equal(rig_hear(rig, 1, message), RB_ERR_INVALID); /* confirms what was never sent */
    message = (struct rb_raft_message){ .kind = RB_RAFT_HEARTBEAT, .from = { 3, 1 }, .term = term };
    assert_int_equal(rig_hear(rig, 2, message), RB_ERR_CORRUPT); /* a second leader */
    message = (struct rb_raft_message){
        .kind = RB_RAFT_HEARTBEAT, .from = { 1, 1 }, .term = term, .commit_index = 99
    };
    assert_int_equal(rig_hear(rig, 2, message),
                     RB_ERR_CORRUPT); /* this member confirmed it and has forgotten */
    message = (struct rb_raft_message){
        .kind = RB_RAFT_VOTE, .from = { 3, 1 }, .term = UINT64_MAX, .transfer = true
    };
    assert_int_equal(rig_hear(rig, 2, message), RB_ERR_INVALID); /* no term could follow */
}

/* A member that starts on an old copy of its store lacks entries and is behind in terms, too. */
TEST(contradiction_leaves_the_term)
{
    struct rig *rig = *state;
    rig_elect(rig, 1);
    rig_wait(rig, 30);
    const uint64_t term = rig_status(rig, 1).term;
    const struct rb_raft_message heartbeat = {
        .kind = RB_RAFT_HEARTBEAT, .from = { 3, 1 }, .term = term + 1, .commit_index = 99
    };
    for (uint32_t node = 1; node <= 2; node++) {
        assert_int_equal(rig_hear(rig, node, heartbeat), RB_ERR_CORRUPT);
        assert_int_equal(rig_status(rig, node).term, term);
        assert_int_equal(rig_status(rig, node).leader.node, 1);
    }
}
