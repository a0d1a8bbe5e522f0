/* Work that one core cannot carry spreads within five seconds, stays while it lasts, and gathers afterwards. */
#include "load_rig.h"
#include "test.h"

/* Steps are slow, so that a few messages make a core busy. */
#define STEP_NS (MS / 4)
#define PUBLISH_STEPS 6u
#define SPREAD_NS (5 * SECOND)

static struct world *begin(uint32_t shards, uint32_t cores, uint32_t streams)
{
    struct world *const w = load_begin((struct load_options){ 1, shards, cores, STEP_NS });
    load_create(w, streams);
    return w;
}

/* Each client asks for `percent` of a core. */
static void ask_for(struct world *w, uint32_t percent)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        w->clients[i].gap_ns = PUBLISH_STEPS * w->options.step_ns * 100 / percent;
    }
}

static void feed(struct world *w, uint32_t streams, uint32_t window, uint32_t percent)
{
    for (uint32_t i = 0; i < streams; i++) {
        (void)load_join(w, SIM_TEXT("S%u", i), window, 0);
    }
    ask_for(w, percent);
}

static void expect_rate_of_even_spread(uint32_t streams, uint32_t window)
{
    const uint64_t step_ns = MS / 16; /* a turn with all requests takes 12 ms */
    struct load_counts counts[2];
    for (uint32_t balances = 0; balances < 2; balances++) {
        struct world *const w = begin(64, balances * 64, streams);
        w->options.step_ns = step_ns;
        feed(w, streams, window, 1600 / streams);
        (void)load_run(w, balances ? SPREAD_NS : SECOND / 10);
        counts[balances] = load_run(w, SECOND / 4);
        print_message("%llu answers from %d shards\n", (unsigned long long)counts[balances].answers,
                      __builtin_popcountll(counts[balances].working));
        load_end(w);
    }
    assert_true(counts[1].answers * PUBLISH_STEPS * step_ns * 10 >= 16 * SECOND / 4 * 9);
    assert_true(counts[1].answers * 10 >= counts[0].answers * 9);
}

TEST(sixteen_hot_streams_reach_the_rate_of_an_even_spread)
{
    expect_rate_of_even_spread(16, 2);
}

TEST(many_warm_streams_reach_the_rate_of_an_even_spread)
{
    expect_rate_of_even_spread(32, 1);
}

TEST(two_hot_streams_part_with_their_feeders_and_gather_afterwards)
{
    struct world *const w = begin(8, 8, 2);
    feed(w, 2, 4, 60);
    assert_int_equal(load_run(w, SPREAD_NS).moves, 2);
    assert_int_not_equal(load_home(w, "S0"), load_home(w, "S1"));
    assert_int_equal(load_run(w, SECOND).wakeups, 0);
    ask_for(w, 5);
    assert_int_equal(load_run(w, 10 * SECOND).moves, 0);
    assert_int_equal(load_run(w, 25 * SECOND).moves, 2);
    assert_int_equal(load_run(w, SECOND).working, 1);
    load_end(w);
}

TEST(a_new_client_joins_its_stream)
{
    struct world *const w = begin(8, 8, 2);
    feed(w, 2, 4, 42);
    (void)load_run(w, 2 * SPREAD_NS);
    (void)load_join(w, load_home(w, "S0") == 0 ? "S1" : "S0", 1, 20 * MS);
    assert_int_equal(load_run(w, SPREAD_NS).moves, 1);
    assert_int_equal(load_run(w, SECOND).wakeups, 0);
    load_end(w);
}

TEST(a_hot_stream_leaves_the_quiet_ones)
{
    struct world *const w = begin(8, 8, 4);
    (void)load_join(w, "S0", 16, 0);
    (void)load_run(w, SPREAD_NS);
    for (uint32_t i = 1; i < 4; i++) {
        assert_int_not_equal(load_home(w, SIM_TEXT("S%u", i)), load_home(w, "S0"));
    }
    assert_int_equal(load_run(w, SPREAD_NS).moves, 0);
    load_end(w);
}

TEST(callers_part_with_their_services)
{
    struct world *const w = begin(8, 8, 0);
    for (uint32_t i = 0; i < 4; i++) {
        sim_client_subscribe(&load_join(w, "", 0, 0)->wire, SIM_TEXT("S%u", i), "", 1);
    }
    (void)load_run(w, 10 * MS);
    feed(w, 4, 4, 75); /* a call has four steps, so that is half a core */
    (void)load_run(w, SPREAD_NS);
    const struct load_counts counts = load_run(w, SECOND);
    assert_int_equal(__builtin_popcountll(counts.working), 4);
    assert_int_equal(counts.wakeups, 0);
    load_end(w);
}

TEST(a_steady_load_stays_on_as_many_shards_as_there_are_cores)
{
    struct world *const w = begin(8, 2, 3);
    feed(w, 3, 4, 45);
    (void)load_run(w, SPREAD_NS);
    const struct load_counts counts = load_run(w, 40 * SECOND);
    assert_int_equal(counts.working, 3);
    assert_int_equal(counts.moves, 0);
    load_end(w);
}

static uint64_t moves_of_pulses(struct world *w, uint32_t count, uint64_t hot_ns, uint64_t light_ns)
{
    uint64_t moves = 0;
    for (uint32_t i = 0; i < count; i++) {
        ask_for(w, 60);
        moves += load_run(w, hot_ns).moves;
        ask_for(w, 3);
        moves += load_run(w, light_ns).moves;
    }
    return moves;
}

TEST(pulses_do_not_make_work_swing)
{
    struct world *const w = begin(4, 4, 2);
    feed(w, 2, 4, 3);
    assert_int_equal(moves_of_pulses(w, 3, SECOND, 2 * SECOND), 0);
    assert_int_equal(moves_of_pulses(w, 3, 4 * SECOND, 10 * SECOND), 2);
    /* After a longer pause it gathers once, and learns from the next pulse. */
    assert_int_equal(moves_of_pulses(w, 4, 4 * SECOND, 40 * SECOND), 4);
    load_end(w);
}

TEST(replicated_streams_spread_on_each_server)
{
    struct world *const w = load_begin((struct load_options){ 3, 16, 16, STEP_NS / 4 });
    load_create(w, 9);
    feed(w, 9, 6, 30);
    assert_true(load_run(w, SPREAD_NS).moves > 0);
    const struct load_counts counts = load_run(w, SECOND / 2);
    assert_true(counts.answers * 10 >= w->client_count * SECOND / 2 / w->clients[0].gap_ns * 9);
    load_end(w);
}
