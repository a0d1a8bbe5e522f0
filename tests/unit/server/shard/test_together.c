/* Work that one core can carry costs as much with 8, 32 and 64 shards as with one, also on a slow drive. */
#include "js/homes.h"
#include "load_rig.h"
#include "test.h"

#define STREAMS 16u
#define CLIENTS 32u
#define RUN_NS (200 * MS)

static void publishers(struct world *w)
{
    for (uint32_t i = 0; i < CLIENTS; i++) {
        (void)load_join(w, SIM_TEXT("S%u", i % STREAMS), 1, 0);
    }
}

static void callers(struct world *w)
{
    for (uint32_t i = 0; i < 8; i++) {
        sim_client_subscribe(&load_join(w, "", 0, 0)->wire, "service", "q", 1);
    }
    (void)load_run(w, 10 * MS);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        (void)load_join(w, i % 4 == 0 ? "$JS.API.STREAM.INFO.S1" : "service", 1, 4 * MS);
    }
}

static struct load_counts count(uint32_t servers, uint32_t shards, uint32_t cores,
                                void (*join)(struct world *w))
{
    struct world *const w =
        load_begin((struct load_options){ servers, shards, cores, .slow_drive = true });
    load_create(w, STREAMS);
    join(w);
    (void)load_run(w, RUN_NS / 2);
    const struct load_counts counts = load_run(w, RUN_NS);
    const double answers = (double)counts.answers;
    print_message("%u shards%s: %.0f answers, each with %.3f writes, %.3f turns, %.3f wake-ups\n",
                  shards, cores == 0 ? " in turn" : "", answers, (double)counts.writes / answers,
                  (double)counts.turns / answers, (double)counts.wakeups / answers);
    load_end(w);
    return counts;
}

static void expect_costs_of_one_shard(uint32_t servers, void (*join)(struct world *w))
{
    static const uint32_t shard_counts[] = { 8, 32, 64 };
    const struct load_counts one = count(servers, 1, 1, join);
    assert_true(one.answers > 1000);
    for (uint32_t i = 0; i < 3; i++) {
        const struct load_counts many = count(servers, shard_counts[i], shard_counts[i], join);
        assert_true(one.answers * 100 <= many.answers * 115);
        assert_true(many.writes * one.answers * 100 <= one.writes * many.answers * 115);
        assert_true(many.turns * one.answers * 100 <= one.turns * many.answers * 115);
        assert_in_range(many.wakeups, 0, one.wakeups + many.answers / 100);
    }
}

TEST(publishers_share_their_writes)
{
    expect_costs_of_one_shard(1, publishers);
}

TEST(replicas_share_their_writes)
{
    expect_costs_of_one_shard(3, publishers);
}

TEST(requests_wake_no_other_shard)
{
    expect_costs_of_one_shard(1, callers);
}

TEST(streams_that_are_dealt_out_meet_the_limit_of_the_drive)
{
    const struct load_counts counts = count(1, 32, 0, publishers);
    assert_in_range(counts.writes * SECOND / RUN_NS, 2800, 3200);
}

TEST(a_start_gathers_small_streams)
{
    struct world *const w = load_begin((struct load_options){ 1, 8, .core_count = 0 });
    load_create(w, STREAMS);
    publishers(w);
    assert_int_equal(load_run(w, 20 * MS).working, 0xff);
    load_restart(w, 8);
    publishers(w);
    assert_int_equal(load_run(w, 20 * MS).working, 1);
    load_end(w);
}

TEST(what_cannot_move_later_is_not_confined_to_one_core)
{
    struct rb_loads loads;
    struct rb_js_homes *homes;
    uint64_t of_streams = 0, of_accounts = 0;
    rb_loads_init(&loads, 4);
    assert_int_equal(rb_js_homes_create(&(struct rb_js_homes_options){ 8, 8, &loads }, &homes),
                     RB_OK);
    for (uint32_t i = 0; i < 4; i++) {
        of_streams |= UINT64_C(1) << rb_js_catalog_settle(&homes->catalog, NULL, 0, RB_JS_BULKY);
    }
    assert_int_equal(of_streams, 0xf);
    assert_int_equal(rb_js_catalog_settle(&homes->catalog, NULL, 3, RB_JS_LARGE), 3);
    for (uint32_t i = 0; i < 32; i++) {
        const uint32_t home = rb_js_account_home(homes, rb_slice_text(SIM_TEXT("A%u", i)));
        assert_int_equal(rb_js_account_home(homes, rb_slice_text(SIM_TEXT("A%u", i))),
                         i < 16 ? 0 : home);
        of_accounts |= UINT64_C(1) << home;
    }
    assert_int_equal(of_accounts, 0xf);
    rb_js_homes_destroy(homes);
}
