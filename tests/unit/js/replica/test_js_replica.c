/* Groups of several members, over the homes of the simulator (tests/sim/voters): the rules for clients,
 * one by one. */
#include <stdlib.h>
#include <string.h>

#include "homes.h"
#include "test.h"

static struct totals totals;
static char failure[256];

static void run_for(struct world *world, uint32_t ms)
{
    for (uint32_t i = 0; i < ms && !world->seed.failed; i++) {
        homes_run(world);
    }
    assert_string_equal(failure, "");
}

static struct group *leader_of(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        if (group_leads(&world->homes[i].groups[0])) {
            return &world->homes[i].groups[0];
        }
    }
    return NULL;
}

static struct group *wait_for_leader(struct world *world)
{
    for (uint32_t i = 0; i < 3000 && leader_of(world) == NULL; i++) {
        run_for(world, 1);
    }
    assert_non_null(leader_of(world));
    return leader_of(world);
}

static struct world *make_groups(uint32_t home_count, uint32_t group_count, bool large)
{
    struct world *world = calloc(1, sizeof(*world));
    assert_non_null(world);
    memset(&totals, 0, sizeof(totals));
    failure[0] = '\0';
    world->now_ns = 1000000;
    world->totals = &totals;
    world->home_count = home_count;
    world->group_count = group_count;
    world->lanes.delay_max_ns = 100000;
    world->body_max = 200;
    world->large = large;
    seed_begin(&world->seed, 5, false, failure, &world->now_ns);
    for (uint32_t i = 0; i < home_count; i++) {
        home_begin(world, i);
    }
    wait_for_leader(world);
    run_for(world, 100);
    return world;
}

static struct world *make(uint32_t home_count, bool large)
{
    return make_groups(home_count, 1, large);
}

static void end(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        home_end(&world->homes[i]);
    }
    assert_string_equal(failure, "");
    free(world);
}

static struct home *other_home(struct world *world, const struct group *leader, uint32_t number)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        if (&world->homes[i] != leader->home && number-- == 0) {
            return &world->homes[i];
        }
    }
    return NULL;
}

static enum rb_err publish(struct group *group)
{
    struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .consumer = { .consumers_max = 60000, .json = RB_S("x") },
    };
    return rb_js_group_propose(&group->group, &command, NULL);
}

/* With one follower's disk held back the other one suffices; with both nothing is acknowledged. */
TEST(a_majority_must_have_it_on_disk)
{
    struct world *world = make(3, false);
    struct group *leader = leader_of(world);
    rb_sim_disk_hold(other_home(world, leader, 0)->disk, true);
    group_propose(leader);
    run_for(world, 50);
    assert_int_equal(totals.acknowledged, 1);
    rb_sim_disk_hold(other_home(world, leader, 1)->disk, true);
    group_propose(leader);
    run_for(world, 100);
    assert_int_equal(totals.acknowledged, 1);
    rb_sim_disk_hold(other_home(world, leader, 0)->disk, false);
    run_for(world, 100);
    assert_int_equal(totals.acknowledged, 2);
    rb_sim_disk_hold(other_home(world, leader, 1)->disk, false);
    end(world);
}

/* A command takes two appends and two answers. Two heartbeats follow only where the burst has a gap. */
TEST(a_burst_tells_its_commits_with_its_entries)
{
    struct world *world = make(3, false);
    struct group *leader = leader_of(world);
    const uint64_t frames = totals.frames;
    for (uint32_t i = 0; i < 50; i++) {
        assert_int_equal(publish(leader), RB_OK);
        for (uint32_t ms = 0; ms < 10 && rb_js_group_busy(&leader->group); ms++) {
            run_for(world, 1);
        }
    }
    run_for(world, 3);
    assert_in_range(totals.frames - frames, 4 * 50, 5 * 50);
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(other_home(world, leader, i)->groups[0].group.applied,
                         leader->group.applied);
    }
    end(world);
}

TEST(a_follower_counts_a_command_that_waits_for_its_disk)
{
    struct world *world = make(3, false);
    struct group *leader = leader_of(world);
    struct home *slow = other_home(world, leader, 0);
    rb_sim_disk_hold(slow->disk, true);
    assert_int_equal(publish(leader), RB_OK);
    const uint64_t bytes = leader->group.pending_bytes;
    run_for(world, 50);
    assert_true(bytes > 0);
    assert_int_equal(slow->groups[0].pace.unapplied_bytes, bytes);
    rb_sim_disk_hold(slow->disk, false);
    run_for(world, 100);
    assert_int_equal(slow->groups[0].pace.unapplied_bytes, 0);
    end(world);
}

/* The owner of the disk's space must know of them: each has yet to be written to a store. Most of
 * them are in the log only. */
TEST(a_follower_counts_the_commands_that_it_has_not_applied)
{
    struct world *world = make(3, true);
    struct group *leader = leader_of(world);
    struct group *slow = &other_home(world, leader, 0)->groups[0];
    struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .consumer = { .consumers_max = 60000, .json = rb_slice_of(world->body, 40001) },
    };
    uint64_t bytes = 0;
    rb_js_group_pause(&slow->group, true);
    for (uint32_t i = 0; i < 20; i++) {
        assert_int_equal(rb_js_group_propose(&leader->group, &command, NULL), RB_OK);
        bytes += leader->group.pending_bytes;
        run_for(world, 50);
        assert_in_range(slow->pace.unapplied_bytes, bytes, bytes + 7 * i); /* the log rounds up */
    }
    assert_true(bytes > 800000);
    rb_js_group_pause(&slow->group, false);
    run_for(world, 500);
    assert_int_equal(slow->pace.unapplied_bytes, 0);
    end(world);
}

TEST(a_follower_refuses_and_names_the_leader)
{
    struct world *world = make(3, false);
    struct group *leader = leader_of(world);
    struct group *follower = &other_home(world, leader, 0)->groups[0];
    struct rb_js_read read = { 0 };
    assert_int_equal(publish(follower), RB_ERR_LEADER);
    assert_int_equal(rb_js_group_read(&follower->group, &read), RB_ERR_LEADER);
    assert_int_equal(rb_js_replica_add(&follower->group, 9), RB_ERR_LEADER);
    assert_int_equal(rb_js_group_status(&follower->group).leader.node, leader->home->node);
    assert_int_equal(publish(leader), RB_OK);
    run_for(world, 100);
    assert_int_equal(follower->group.applied, leader->group.applied);
    end(world);
}

/* Longer than a frame of the lanes: it goes in pieces. */
TEST(a_long_command_arrives)
{
    struct world *world = make(3, true);
    struct group *leader = leader_of(world);
    struct rb_command command = {
        .type = RB_COMMAND_CONSUMER,
        .consumer = { .consumers_max = 60001, .json = rb_slice_of(world->body, 1900000) },
    };
    assert_int_equal(rb_js_group_propose(&leader->group, &command, NULL), RB_OK);
    command.consumer.json.len = RB_WAL_BODY_MAX;
    assert_int_equal(rb_js_group_propose(&leader->group, &command, NULL), RB_ERR_LIMIT);
    group_propose(leader);
    run_for(world, 300);
    assert_int_equal(totals.acknowledged, 1);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(world->homes[i].groups[0].group.applied, leader->group.applied);
    }
    end(world);
}

/* What the leader cannot commit is removed by the next one, and its proposer hears so. */
TEST(a_removed_command_is_told)
{
    struct world *world = make(3, false);
    struct group *old = leader_of(world);
    uint32_t cut = (uint32_t)old->home->node - 1;
    for (uint32_t i = 0; i < 3; i++) {
        world->lanes.cut[cut][i] = world->lanes.cut[i][cut] = true;
    }
    group_propose(old);
    run_for(world, 1500);
    assert_int_equal(totals.acknowledged, 0);
    assert_false(group_leads(old));
    struct group *next = wait_for_leader(world);
    group_propose(next);
    run_for(world, 100);
    assert_int_equal(totals.acknowledged, 1);
    memset(world->lanes.cut, 0, sizeof(world->lanes.cut));
    run_for(world, 1000);
    assert_int_equal(totals.refused, 1);
    assert_int_equal(old->group.applied, next->group.applied);
    end(world);
}

/* Publishes are refused when a majority has no room; what frees space is not. */
TEST(full_disks_refuse_only_growth)
{
    struct world *world = make(3, false);
    struct group *leader = leader_of(world);
    for (uint32_t i = 0; i < 2; i++) {
        struct home *home = other_home(world, leader, i);
        home->disk_options.capacity_bytes = 1;
        rb_sim_disk_set(home->disk, &home->disk_options);
    }
    world->body_max = 8000;
    enum rb_err err = RB_OK;
    for (uint32_t i = 0; i < 3000 && err != RB_ERR_SPACE; i++) {
        struct rb_command command = {
            .type = RB_COMMAND_CONSUMER,
            .consumer = { .consumers_max = 60002, .json = rb_slice_of(world->body, 8000) },
        };
        leader = wait_for_leader(world);
        err = rb_js_group_propose(&leader->group, &command, NULL);
        run_for(world, 5);
    }
    assert_int_equal(err, RB_ERR_SPACE);
    struct rb_command command = { .type = RB_COMMAND_DELETE, .deletion.seq = 60003 };
    leader = wait_for_leader(world);
    uint64_t index = leader->group.last + 1;
    assert_int_equal(rb_js_group_propose(&leader->group, &command, NULL), RB_OK);
    run_for(world, 500);
    assert_true(leader->group.applied >= index);
    end(world);
}

/* Its followers have everything, so one of them goes on within a few seconds. */
TEST(a_hanging_disk_gives_the_lead_away)
{
    struct world *world = make(3, false);
    struct group *old = leader_of(world);
    rb_sim_disk_hold(old->home->disk, true);
    group_propose(old);
    run_for(world, 2500);
    struct group *next = wait_for_leader(world);
    assert_ptr_not_equal(next, old);
    rb_sim_disk_hold(old->home->disk, false);
    run_for(world, 500);
    assert_int_equal(totals.acknowledged, 1);
    end(world);
}

/* Its log still takes entries, but its owner refuses messages. */
TEST(a_pause_of_the_process_is_not_blamed_on_the_disk)
{
    struct world *world = make(3, false);
    struct group *old = leader_of(world);
    rb_sim_disk_hold(old->home->disk, true);
    group_propose(old);
    run_for(world, 200);
    world->now_ns += 2000000000;
    run_for(world, 500);
    assert_null(rb_js_replica_lead_change(&old->group).fault);
    run_for(world, 700);
    assert_string_equal(rb_js_replica_lead_change(&old->group).fault,
                        "writes to its disk hang or fail");
    rb_sim_disk_hold(old->home->disk, false);
    run_for(world, 500);
    end(world);
}

TEST(a_disk_with_only_its_reserve_gives_the_lead_away)
{
    struct world *world = make(3, false);
    struct group *old = leader_of(world);
    rb_js_peers_spent(old->home->peers, true);
    run_for(world, 100);
    assert_ptr_not_equal(wait_for_leader(world), old);
    end(world);
}

TEST(a_disk_that_has_just_been_full_gets_no_lead)
{
    struct world *world = make(3, false);
    struct group *old = leader_of(world);
    for (uint32_t i = 0; i < 4; i++) {
        rb_js_peers_spent(other_home(world, old, i % 2)->peers, i < 2);
        run_for(world, 200);
    }
    rb_js_peers_spent(old->home->peers, true);
    run_for(world, 2000);
    assert_ptr_equal(leader_of(world), old);
    run_for(world, 4000);
    assert_ptr_not_equal(wait_for_leader(world), old);
    end(world);
}

#define SECOND_NS INT64_C(1000000000)
#define DAY_NS (86400 * SECOND_NS)

static int64_t clock_errors[HOMES_MAX];

static uint64_t true_time(const struct world *world)
{
    return 20000 * DAY_NS + world->now_ns;
}

static uint64_t wrong_clock(void *ctx)
{
    const struct home *home = ctx;
    return true_time(home->world) + (uint64_t)clock_errors[home->node - 1];
}

/* With these errors of their clocks, each home's time is `error_ns` off, give or take a second. */
static void expect_time(struct world *world, const int64_t errors[3], int64_t error_ns)
{
    uint64_t before[3];
    for (uint32_t i = 0; i < 3; i++) {
        clock_errors[i] = errors[i];
        world->homes[i].env.wall_ns = wrong_clock;
        before[i] = wrong_clock(&world->homes[i]);
    }
    run_for(world, 1500);
    for (uint32_t i = 0; i < 3; i++) {
        struct home *home = &world->homes[i];
        uint64_t wanted_ns = true_time(world) + (uint64_t)error_ns;
        assert_in_range(
            rb_js_peers_time(home->peers, rb_env_now(&home->env), wrong_clock(home), before[i]),
            wanted_ns - SECOND_NS, wanted_ns + SECOND_NS);
    }
}

TEST(time_is_the_median_of_the_clocks)
{
    struct world *world = make(3, false);
    struct home *home = &world->homes[0];
    expect_time(world, (int64_t[]){ DAY_NS, 0, 0 }, 0);
    expect_time(world, (int64_t[]){ 0, -DAY_NS, DAY_NS }, 0);
    expect_time(world, (int64_t[]){ -DAY_NS, -DAY_NS, 0 }, -DAY_NS);
    expect_time(world, (int64_t[]){ SECOND_NS / 2, 0, 0 }, 0);
    uint64_t now_ns = rb_env_now(&home->env), own_ns = wrong_clock(home);
    assert_int_equal(rb_js_peers_time(home->peers, now_ns, own_ns, 0), own_ns);
    assert_int_equal(rb_js_peers_time(home->peers, now_ns, own_ns, own_ns + 5), own_ns + 5);
    end(world);
}

/* After a start each group reads its entries from the log, and they share a few readers. A quiet
 * group gets no message that would give it another turn. */
TEST(groups_that_wait_for_a_reader_get_one)
{
    struct world *world = make_groups(3, GROUPS_MAX, false);
    struct home *home = &world->homes[0];
    run_for(world, 1000);
    for (uint32_t i = 0; i < GROUPS_MAX; i++) { /* no checkpoint covers the next entries */
        home->groups[i].saved_at = UINT64_MAX;
    }
    for (uint32_t i = 0; i < 3 * GROUPS_MAX; i++) {
        struct group *group = &world->homes[i % 3].groups[i / 3];
        if (group_leads(group)) {
            group_propose(group);
        }
    }
    run_for(world, 100);
    assert_true(totals.acknowledged >= GROUPS_MAX);
    home_crash(home, false);
    home->up_at = UINT64_MAX;
    run_for(world, 1000);
    home->disk_options.delay_min_ns = home->disk_options.delay_max_ns = 40000000;
    rb_sim_disk_set(home->disk, &home->disk_options);
    home_start(home);
    for (uint32_t i = 0; i < 50; i++) { /* after a pause all reads end in one turn */
        home->paused_until = world->now_ns + 50000000;
        run_for(world, 100);
    }
    for (uint32_t i = 0; i < GROUPS_MAX; i++) {
        assert_int_equal(home->groups[i].group.applied, home->groups[i].group.last);
    }
    struct rb_js_peers_stats stats;
    rb_js_peers_stats(home->peers, &stats);
    assert_in_range(stats.reads, GROUPS_MAX / 2, 3 * GROUPS_MAX);
    end(world);
}
