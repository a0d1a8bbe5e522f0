/* The relay, in whole servers: what replication costs at 2, 8 and 64 shards, and homes that hang.
 * With RB_COUNTS set it prints the counts. */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "js/api/api_inside.h"
#include "limit.h"
#include "relay_rig.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define ALL RELAY_RIG_SERVERS

enum fault { PAUSE, KILL, STOP, FAULTS };

struct costs {
    uint64_t frames, wakes, links; /* of two idle seconds */
    uint64_t failover_frames[FAULTS], failover_ns[FAULTS];
};

static uint32_t home_of(struct world *w, uint32_t server, uint32_t stream)
{
    return relay_rig_replica(w, server, stream)->account->js->options.home;
}

/* Of the newest term. */
static uint32_t leader_of(struct world *w, uint32_t stream)
{
    uint32_t leader = ALL;
    uint64_t term = 0;
    for (uint32_t i = 0; i < ALL; i++) {
        const struct rb_js_stream *replica = relay_rig_replica(w, i, stream);
        if (rb_js_stream_leads(replica) && replica->group.term > term) {
            leader = i;
            term = replica->group.term;
        }
    }
    return leader;
}

static uint32_t leads_without(struct world *w, uint32_t server)
{
    return relay_rig_leads(w, (server + 1) % ALL) + relay_rig_leads(w, (server + 2) % ALL);
}

static void fail_over(struct world *w, uint32_t server, enum fault fault, struct costs *costs)
{
    const uint64_t frames = relay_rig_counts(w, server).frames, begin_ns = w->now_ns;
    assert_true(relay_rig_leads(w, server) > 0);
    if (fault == STOP) {
        node_end(&w->nodes[server]);
    } else {
        w->nodes[server].paused_until_ns = UINT64_MAX;
    }
    if (fault == KILL) {
        relay_rig_cut(w, server, true);
    }
    while (leads_without(w, server) < w->stream_count && w->now_ns < begin_ns + 8 * SECOND) {
        relay_rig_run(w, 20 * MS);
    }
    assert_int_equal(leads_without(w, server), w->stream_count);
    costs->failover_frames[fault] = relay_rig_counts(w, server).frames - frames;
    costs->failover_ns[fault] = w->now_ns - begin_ns;
    w->nodes[server].paused_until_ns = 0;
    if (fault == KILL) {
        relay_rig_cut(w, server, false);
    }
}

static void await_quiet(struct world *w)
{
    bool quiet = false;
    for (uint32_t tries = 0; tries < 50 && !quiet; tries++) {
        relay_rig_run(w, 200 * MS);
        quiet = relay_rig_leads(w, 0) + leads_without(w, 0) == w->stream_count;
        for (uint32_t i = 0; quiet && i < ALL * w->stream_count; i++) {
            quiet = rb_js_group_status(&relay_rig_replica(w, i % ALL, i / ALL)->group).quiet;
        }
    }
    assert_true(quiet);
}

static struct costs measure_idle(struct world *w)
{
    relay_rig_run(w, 10 * SECOND); /* new streams get a checkpoint, and the ticks after it end */
    const uint64_t frames = relay_rig_counts(w, ALL).frames, wakes = w->wake_count;
    relay_rig_run(w, 2 * SECOND);
    const struct relay_counts counts = relay_rig_counts(w, ALL);
    for (uint32_t i = 0; i < ALL * w->stream_count; i++) {
        const struct rb_js_api *api = relay_rig_replica(w, i % ALL, i / ALL)->account->api;
        assert_false(rb_timer_armed(&api->following.timer));
    }
    return (struct costs){ counts.frames - frames, w->wake_count - wakes, counts.links };
}

static struct costs measure(uint32_t shards, uint32_t streams)
{
    struct world *w = relay_rig_begin((uint32_t[]){ shards, shards, shards }, 0);
    relay_rig_create(w, streams);
    struct costs costs = measure_idle(w);
    for (enum fault fault = PAUSE; fault < FAULTS; fault++) {
        await_quiet(w);
        fail_over(w, fault, fault, &costs);
    }
    if (getenv("RB_COUNTS") != NULL) {
        printf("%u shards, idle for 2 s: %" PRIu64 " frames, %" PRIu64 " wake-ups, %" PRIu64
               " links\n",
               shards, costs.frames, costs.wakes, costs.links);
        for (enum fault fault = PAUSE; fault < FAULTS; fault++) {
            printf("  %s: %" PRIu64 " frames in %llu ms\n",
                   (const char *[]){ "pause", "kill", "stop" }[fault], costs.failover_frames[fault],
                   costs.failover_ns[fault] / MS);
        }
    }
    relay_rig_end(w);
    return costs;
}

static void compare_with_two(uint32_t shards, uint32_t streams)
{
    const struct costs two = measure(2, streams), more = measure(shards, streams);
    assert_in_range(two.frames, 6 * 20, 6 * 24); /* heartbeats and facts of six directions */
    assert_in_range(two.wakes, 3 * 20, 3 * 70);
    assert_in_range(more.frames, 1, two.frames + 6);
    assert_in_range(more.wakes, 1, two.wakes * 3 / 2);
    assert_in_range(more.links, 1, 6 * 3);
    for (enum fault fault = PAUSE; fault < FAULTS; fault++) {
        assert_in_range(more.failover_frames[fault], 1, 2 * two.failover_frames[fault]);
    }
}

TEST(eight_shards_cost_as_much_as_two)
{
    compare_with_two(8, 24);
}

/* It does not depend on time, but takes too long for the gate. */
TEST(timed_sixty_four_shards_cost_as_much_as_two)
{
    compare_with_two(64, 200);
}

/* Servers with different numbers of shards; the first one leads quiet streams in home 0 and in others. */
static struct world *begin_unequal(void)
{
    struct world *w = relay_rig_begin((uint32_t[]){ 4, 3, 2 }, 1);
    relay_rig_create(w, 24);
    await_quiet(w);
    return w;
}

/* Exactly the streams that the home has led get another leader. */
static void hang(struct world *w, uint32_t server, uint32_t home)
{
    uint64_t terms[24];
    bool led[24];
    uint32_t count = 0;
    for (uint32_t i = 0; i < 24; i++) {
        led[i] = leader_of(w, i) == server && home_of(w, server, i) == home;
        terms[i] = relay_rig_replica(w, leader_of(w, i), i)->group.term;
        count += led[i];
    }
    assert_in_range(count, 1, relay_rig_leads(w, server) - 1);
    w->nodes[server].stalled_until_ns[home] = w->now_ns + 5 * SECOND;
    relay_rig_run(w, 5 * SECOND - MS);
    for (uint32_t i = 0; i < 24; i++) {
        const uint32_t leader = leader_of(w, i);
        assert_true(led[i] ? leader != server && leader != ALL
                           : relay_rig_replica(w, leader, i)->group.term == terms[i]);
    }
    await_quiet(w);
}

TEST(a_home_that_hangs_loses_its_leads_and_no_other_does)
{
    struct world *w = begin_unequal();
    hang(w, 0, 3);
    hang(w, 0, 0); /* the carrier */
    relay_rig_end(w);
}

static uint32_t stream_beside_home_0(struct world *w)
{
    uint32_t stream = 0;
    while (leader_of(w, stream) != 0 || home_of(w, 0, stream) == 0) {
        assert_true(++stream < w->stream_count);
    }
    return stream;
}

TEST(a_resting_home_whose_disk_is_silent_gives_its_leads_away)
{
    char subject[16];
    struct world *w = begin_unequal();
    const uint32_t stream = stream_beside_home_0(w), home = home_of(w, 0, stream);
    relay_rig_run(w, 4 * SECOND);
    rb_sim_disk_hold(w->nodes[0].disks[home], true);
    (void)snprintf(subject, sizeof(subject), "PUB s.%u 0\r\n\r\n", stream);
    rb_sim_peer_send(w->client, rb_slice_text(subject));
    relay_rig_run(w, 2 * SECOND);
    for (uint32_t i = 0; i < w->stream_count; i++) {
        assert_true(leader_of(w, i) < ALL && (leader_of(w, i) != 0 || home_of(w, 0, i) != home));
    }
    rb_sim_disk_hold(w->nodes[0].disks[home], false);
    relay_rig_end(w);
}

/* No publish waits for the relay's pace, or for a link. */
TEST(only_a_busy_home_has_links_of_its_own)
{
    char subject[16];
    struct world *w = begin_unequal();
    const uint32_t links = relay_rig_counts(w, ALL).links;
    (void)snprintf(subject, sizeof(subject), "s.%u", stream_beside_home_0(w));
    for (uint32_t i = 0; i < 30; i++) {
        const uint64_t begin_ns = w->now_ns;
        relay_rig_request(w, subject, "x");
        assert_in_range(w->now_ns - begin_ns, 0, 5 * MS);
        assert_true(i > 0 || relay_rig_counts(w, ALL).links <= 6 * 3);
    }
    assert_true(relay_rig_counts(w, ALL).links >= links + 4);
    relay_rig_run(w, RB_REPLICATION_IDLE_NS + 3 * SECOND);
    assert_in_range(relay_rig_counts(w, ALL).links, 1, 6 * 3);
    relay_rig_request(w, subject, "x");
    relay_rig_end(w);
}
