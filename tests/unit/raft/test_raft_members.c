

#include "raft_rig.h"
#include "test.h"

static int setup(void **state)
{
    struct rig *rig = rig_create(3);
    rig_elect(rig, 1);
    *state = rig;
    return 0;
}

static int teardown(void **state)
{
    rig_destroy(*state);
    return 0;
}

TEST_FIXTURE(setup, teardown);

static enum rb_err change(struct rig *rig, uint32_t leader, uint64_t node, uint64_t incarnation,
                          bool voter)
{
    return rig_step(rig, leader,
                    (struct rb_raft_event){ .kind = RB_RAFT_CHANGE,
                                            .member = { { node, incarnation }, voter } });
}

static enum rb_err take_out(struct rig *rig, uint32_t leader, uint64_t node)
{
    return rig_step(
        rig, leader,
        (struct rb_raft_event){ .kind = RB_RAFT_REMOVE, .member = { { node, 1 }, false } });
}

static uint32_t voters_of(struct rig *rig, uint32_t node)
{
    struct rb_raft_members members;
    uint32_t voters = 0;
    rb_raft_members_get(owner_raft(&rig->nodes[node]), &members);
    for (uint32_t i = 0; i < members.count; i++) {
        voters += members.member[i].voter;
    }
    return voters;
}

/* Thesis 4.2.1: a new member gets the log first, and counts afterwards. */
TEST(learner_becomes_voter)
{
    struct rig *rig = *state;
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_INVALID);
    assert_int_equal(change(rig, 1, 4, 1, false), RB_OK);
    assert_int_equal(voters_of(rig, 1), 3);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_BUSY);
    rig->away[4] = true;
    rig_wait(rig, 60);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_BUSY); /* it has nothing yet */
    rig->away[4] = false;
    rig_wait(rig, 200);
    assert_int_equal(rig->commit[4], rig->commit[1]);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_OK);
    assert_int_equal(voters_of(rig, 1), 4);
    rig_settle(rig);
    assert_int_equal(voters_of(rig, 4), 4);
}

/* Only the learner has noticed that the connection ended, and it has all entries. */
TEST(learner_finds_its_quiet_leader_again)
{
    struct rig *rig = *state;
    assert_int_equal(change(rig, 1, 4, 1, false), RB_OK);
    rig_wait(rig, 200);
    const struct rb_raft_status before = rig_status(rig, 1);
    assert_true(before.quiet);
    assert_int_equal(rig_step(rig, 4, (struct rb_raft_event){ .kind = RB_RAFT_GONE }), RB_OK);
    rig_wait(rig, 500);
    assert_int_equal(rig_status(rig, 4).leader.node, 1);
    assert_true(rig_status(rig, 1).quiet && rig_status(rig, 4).quiet);
    assert_int_equal(rig_status(rig, 1).term, before.term);
}

/* Its answer to the entries was lost. The leader has nothing left to send, and so gets no other such answer. */
TEST(learner_that_confirms_by_heartbeat_becomes_voter)
{
    struct rig *rig = *state;
    rig->away[4] = true;
    assert_int_equal(change(rig, 1, 4, 1, false), RB_OK);
    rig_wait(rig, 60);
    struct rb_raft_message answer = { .kind = RB_RAFT_HEARTBEAT_ANSWER,
                                      .from = { 4, 1 },
                                      .to = { 1, 1 },
                                      .term = rig_status(rig, 1).term,
                                      .index = rig->commit[1],
                                      .received_index = rig->commit[1] };
    assert_int_equal(rig_hear(rig, 1, answer), RB_OK);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_OK);
}

/* It answers heartbeats and has entries of this term, but what is committed would take it long. */
TEST(learner_that_lags_stays_learner)
{
    struct rig *rig = *state;
    assert_int_equal(change(rig, 1, 4, 1, false), RB_OK);
    rig_wait(rig, 100);
    rig->no_appends[4] = true;
    for (uint64_t i = 0; i < 30; i++) {
        assert_int_equal(rig_propose(rig, 1, i), RB_OK);
    }
    rig_wait(rig, 20);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_BUSY);
    rig->no_appends[4] = false;
    rig_wait(rig, 200);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_OK);
}

/* Between one member and three lies a group of two: it should be short. */
TEST(learners_are_promoted_together)
{
    struct rig *rig = *state;
    assert_int_equal(change(rig, 1, 4, 1, false), RB_OK);
    rig_wait(rig, 100);
    rig->away[5] = true;
    assert_int_equal(change(rig, 1, 5, 1, false), RB_OK);
    rig_wait(rig, 200);
    assert_true(rig_status(rig, 1).quiet); /* for one that is gone nobody stays awake */
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_BUSY);
    (void)rig_step(rig, 1, (struct rb_raft_event){ .kind = RB_RAFT_WAKE });
    assert_int_equal(change(rig, 1, 4, 1, true), RB_ERR_BUSY);
    rig->away[5] = false;
    rig_wait(rig, 300);
    assert_int_equal(rig->commit[5], rig->commit[1]);
    assert_int_equal(change(rig, 1, 4, 1, true), RB_OK);
}

/* Thesis 4.1: a change counts when it is in the log. Two of the three old voters are no majority
 * for leaving one of two. */
TEST(change_counts_from_the_log)
{
    struct rig *rig = *state;
    assert_int_equal(take_out(rig, 1, 3), RB_OK);
    assert_int_equal(voters_of(rig, 1), 2);
    assert_int_equal(take_out(rig, 1, 2), RB_ERR_BUSY); /* one at a time */
    rig->away[2] = true;
    uint64_t commit = rig->commit[1];
    rig_settle(rig);
    assert_int_equal(rig->commit[1], commit);
    rig->away[2] = false;
    rig_wait(rig, 100);
    assert_true(rig->commit[1] > commit);
    assert_int_equal(take_out(rig, 1, 5), RB_ERR_MISSING);
    assert_int_equal(take_out(rig, 1, 1), RB_ERR_BUSY); /* after a transfer */
}

/* A change ends when it is cut from the log, also at a member that restarted with it. */
TEST(truncated_change_is_undone)
{
    struct rig *rig = *state;
    rig->away[1] = true;
    assert_int_equal(take_out(rig, 1, 3), RB_OK);
    rig_settle(rig);
    assert_int_equal(voters_of(rig, 1), 2);
    rig_restart(rig, 1);
    assert_int_equal(voters_of(rig, 1), 2);
    rig_elect(rig, 2);
    assert_int_equal(rig_propose(rig, 2, 7), RB_OK);
    rig_settle(rig);
    rig->away[1] = false;
    rig_wait(rig, 300);
    assert_int_equal(voters_of(rig, 1), 3);
    assert_int_equal(rig->commit[1], rig->commit[2]);
}

/* Ongaro, 2015: a leader that has committed nothing of its own may not know the last change. */
TEST(change_waits_for_the_leaders_record)
{
    struct rig *rig = *state;
    rig->disk_stuck[1] = rig->disk_stuck[3] = false;
    assert_int_equal(rig_step(rig, 2, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN }), RB_OK);
    while (rig_status(rig, 2).role != RB_RAFT_LEADER) {
        owner_write_end(&rig->nodes[2], rig->nodes[2].record_count);
        assert_int_equal(
            rig_step(rig, 2,
                     (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = rig->nodes[2].mark }),
            RB_OK);
        assert_int_equal(rig_hear(rig, 2,
                                  (struct rb_raft_message){ .kind = RB_RAFT_VOTE_ANSWER,
                                                            .from = { 3, 1 },
                                                            .term = rig_status(rig, 2).term,
                                                            .granted = true }),
                         RB_OK);
    }
    assert_int_equal(take_out(rig, 2, 3), RB_ERR_BUSY);
    rig_settle(rig);
    assert_int_equal(take_out(rig, 2, 3), RB_OK);
}

/* A replica without its past counts for nothing until it has been a learner. */
TEST(lost_disk_returns_as_learner)
{
    struct rig *rig = *state;
    memset(&rig->nodes[3].disk, 0, sizeof(rig->nodes[3].disk));
    rig->nodes[3].self.incarnation = 2;
    rig_restart(rig, 3);
    assert_int_equal(rig_propose(rig, 1, 7), RB_OK);
    rig->away[2] = true;
    uint64_t commit = rig->commit[1];
    rig_wait(rig, 30);
    assert_int_equal(rig->commit[1], commit);
    assert_true(rb_raft_same(rig->returned, rig->nodes[3].self));
    /* An answer of the earlier life that was under way. */
    assert_int_equal(rig_hear(rig, 1,
                              (struct rb_raft_message){ .kind = RB_RAFT_APPEND_ANSWER,
                                                        .from = { 3, 2 },
                                                        .term = rig_status(rig, 1).term,
                                                        .index = commit + 1,
                                                        .granted = true }),
                     RB_OK);
    assert_int_equal(rig->commit[1], commit);
    rig->away[2] = false;
    rig_wait(rig, 40);
    assert_int_equal(change(rig, 1, 3, 2, true), RB_ERR_INVALID);
    assert_int_equal(change(rig, 1, 3, 2, false), RB_OK);
    rig_wait(rig, 100);
    assert_int_equal(rig->commit[3], rig->commit[1]);
    assert_int_equal(change(rig, 1, 3, 2, true), RB_OK);
}

TEST_WITH(malformed_lists_are_refused, NULL, NULL)
{
    struct rb_raft_members members;
    uint8_t body[38] = { 1, 2, 0, 0 };
    (void)state;
    body[4] = 7; /* node 7, a voter */
    body[20] = 1;
    body[21] = 8; /* node 8, a learner */
    assert_int_equal(rb_raft_members_decode(rb_slice_of(body, 38), &members), RB_OK);
    assert_int_equal(members.member[1].id.node, 8);
    for (size_t len = 0; len < 38; len++) {
        assert_int_equal(rb_raft_members_decode(rb_slice_of(body, len), &members), RB_ERR_INVALID);
    }
    static const struct {
        uint8_t at, value;
    } faults[] = { { 0, 2 },  { 1, 0 },  { 1, 65 }, { 2, 1 }, { 3, 1 },
                   { 20, 0 }, { 20, 2 }, { 21, 7 }, { 21, 0 } };
    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        uint8_t kept = body[faults[i].at];
        body[faults[i].at] = faults[i].value;
        assert_int_equal(rb_raft_members_decode(rb_slice_of(body, 38), &members), RB_ERR_INVALID);
        body[faults[i].at] = kept;
    }
}
