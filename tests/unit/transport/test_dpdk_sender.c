/* test_dpdk_sender.c - the DPDK driver's TCP sender on simulated paths: far, lossy, narrow, congested and hostile. */
#include <stdio.h>

#include "tcp_path.h"
#include "test.h"

#define SECOND (1000 * PATH_MS)
#define MB UINT64_C(1000000)
#define ENDLESS (UINT64_C(1) << 40)

static const struct path_options wide = {
    .rtt_ns = 80 * PATH_MS, .bytes_per_second = 12500000, .queue_bytes = MB, .window_bytes = 6 << 20
};

static struct path *open_with(struct path_options options, uint64_t bytes)
{
    struct path *path = path_open(
        1, options, (struct rb_tcp_sender_options){ .rtt_ns = options.rtt_ns, .selective = true });
    path->offered_bytes = bytes;
    return path;
}

/* Returns how long it took. */
static uint64_t deliver_all(struct path *path)
{
    const uint64_t begin_ns = path->now_ns;
    path_run(path, 3600 * SECOND);
    assert_false(path->gone);
    assert_int_equal(path->received_bytes, path->offered_bytes);
    return path->now_ns - begin_ns;
}

/* In percent of the bottleneck, once the start is over. */
static uint64_t use_of(struct path *path)
{
    path_run(path, 3 * SECOND);
    const uint64_t before = path->received_bytes;
    path_run(path, 12 * SECOND);
    return (path->received_bytes - before) * 100 / 12 / path->options.bytes_per_second;
}

TEST(ten_segments_leave_at_first)
{
    struct path *path = open_with(wide, MB);
    path_run(path, wide.rtt_ns - PATH_MS);
    assert_int_equal(path->segment_count, 10);
    path_run(path, wide.rtt_ns);
    assert_int_equal(path->segment_count, 30);
    path_close(path);
}

/* In the first round trip after a transfer and a pause. */
static uint64_t segments_after(uint64_t pause_ns)
{
    struct path *const path = open_with(wide, 20 * MB);
    (void)deliver_all(path);
    const uint64_t before = path->segment_count;
    path->now_ns += pause_ns;
    path->offered_bytes += 5 * MB;
    path_run(path, wide.rtt_ns - PATH_MS);
    const uint64_t count = path->segment_count - before;
    assert_in_range(deliver_all(path), 0, 15 * wide.rtt_ns);
    path_close(path);
    return count;
}

TEST(an_idle_sender_restarts_with_ten_segments)
{
    assert_true(segments_after(SECOND / 2) > 100);
    assert_int_equal(segments_after(SECOND + PATH_MS), 10);
}

static void expect_retransmissions_at(bool syn_repeated, const uint64_t *seconds, size_t count)
{
    struct path_options dead = wide;
    dead.down = true;
    struct path *path =
        path_open(1, dead, (struct rb_tcp_sender_options){ .syn_repeated = syn_repeated });
    const uint64_t begin_ns = path->now_ns;
    path->offered_bytes = 100;
    for (size_t i = 0; i < count; i++) {
        path_run(path, begin_ns + seconds[i] * SECOND - PATH_MS - path->now_ns);
        assert_int_equal(path->retransmitted_count, i);
        path_run(path, PATH_MS);
        assert_int_equal(path->retransmitted_count, i + 1);
    }
    path_run(path, 3600 * SECOND);
    assert_true(path->gone);
    assert_in_range(path->now_ns - begin_ns, 500 * SECOND, 720 * SECOND);
    path_close(path);
}

TEST(the_timeout_is_that_of_rfc_6298)
{
    expect_retransmissions_at(false, (const uint64_t[]){ 1, 3, 7, 15, 31, 63, 123, 183 }, 8);
    expect_retransmissions_at(true, (const uint64_t[]){ 3, 9, 21 }, 3);
    struct rb_tcp_rtt rtt = { 0 };
    rb_tcp_rtt_sample(&rtt, 2 * SECOND);
    assert_int_equal(rtt.timeout_ns, 6 * SECOND);
    rb_tcp_rtt_sample(&rtt, SECOND);
    assert_int_equal(rtt.timeout_ns, 1875 * PATH_MS + 4 * SECOND);
    rtt = (struct rb_tcp_rtt){ 0 };
    rb_tcp_rtt_sample(&rtt, PATH_MS);
    assert_int_equal(rtt.timeout_ns, SECOND);
}

TEST(distance_alone_repeats_nothing)
{
    for (uint64_t ms = 1; ms < 3000; ms = ms * 3 + 2) {
        struct path_options far = wide;
        far.rtt_ns = ms * PATH_MS;
        struct path *path = open_with(far, MB);
        assert_in_range(deliver_all(path), 0, 8 * far.rtt_ns + 200 * PATH_MS);
        assert_int_equal(path->retransmitted_count, 0);
        path_close(path);
    }
}

TEST(a_lost_last_segment_does_not_wait_for_the_timeout)
{
    struct path_options near = wide;
    near.rtt_ns = PATH_MS;
    near.down = true;
    struct path *path = open_with(near, 100);
    path_run(path, PATH_MS);
    path->options.down = false;
    assert_in_range(deliver_all(path), 0, 300 * PATH_MS);
    path_close(path);
}

TEST(random_loss_does_not_empty_the_path)
{
    struct path_options lossy = wide;
    lossy.loss_per_mille = 10;
    struct path *path = open_with(lossy, ENDLESS);
    assert_in_range(use_of(path), 80, 100);
    assert_in_range(path->retransmitted_count * 100 / path->segment_count, 0, 2);
    path_close(path);
}

/* Also where the queue is too short for its delay to show. */
TEST(congestion_slows_the_sender)
{
    for (uint64_t queue_bytes = MB / 20; queue_bytes <= 2 * MB; queue_bytes *= 3) {
        struct path_options congested = wide;
        congested.queue_bytes = queue_bytes;
        struct path *path = open_with(congested, ENDLESS);
        path_run(path, 3 * SECOND);
        path->segment_count = path->dropped_count = 0;
        assert_in_range(use_of(path), 70, 100);
        assert_in_range(path->dropped_count * 1000 / path->segment_count, 0, 10);
        path_close(path);
    }
}

TEST(heavy_loss_counts_as_congestion)
{
    struct path_options lossy = wide;
    lossy.loss_per_mille = 60;
    struct path *path = open_with(lossy, ENDLESS);
    assert_in_range(use_of(path), 0, 4);
    path_close(path);
}

TEST(icmp_narrows_the_segments_at_once)
{
    struct path_options narrow = wide;
    narrow.mss = 1368;
    narrow.icmp = true;
    struct path *path = open_with(narrow, 5000);
    assert_in_range(deliver_all(path), 0, 3 * wide.rtt_ns);
    assert_int_equal(path->sender.path.mss, 1368);

    path->offered_bytes += 5000;
    path_run(path, PATH_MS);
    const uint32_t seq = path->sender.unacknowledged.begin;
    rb_tcp_sender_narrow(&path->sender, path->now_ns, seq - 1, 600); /* not on its way */
    assert_int_equal(path->sender.path.mss, 1368);
    rb_tcp_sender_narrow(&path->sender, path->now_ns, seq, 0);
    assert_int_equal(path->sender.path.mss, 576 - 52);

    path->options.mss = 0;
    (void)deliver_all(path);
    path->now_ns += 600 * SECOND;
    path->offered_bytes += MB;
    (void)deliver_all(path);
    assert_int_equal(path->sender.path.mss, PATH_MSS);
    path_close(path);
}

TEST(probes_find_the_limit_without_icmp)
{
    static const uint32_t limits[] = { 1447, 1368, 1228, 1000, 524 };
    for (size_t i = 0; i < sizeof(limits) / sizeof(limits[0]); i++) {
        struct path_options narrow = wide;
        narrow.mss = limits[i];
        struct path *path = open_with(narrow, 5000);
        assert_in_range(deliver_all(path), SECOND, (limits[i] < 1228 ? 4 : 2) * SECOND);
        path->offered_bytes += 3 * MB;
        (void)deliver_all(path);
        assert_in_range(path->sender.path.mss, limits[i] - 17, limits[i]);
        path_close(path);
    }
}

TEST(an_outage_leaves_no_short_segments)
{
    struct path *path = open_with(wide, 4 * MB);
    path_run(path, 400 * PATH_MS);
    path->options.down = true;
    path_run(path, 10 * SECOND);
    path->options.down = false;
    (void)deliver_all(path);
    assert_int_equal(path->sender.path.mss, PATH_MSS);
    path_close(path);
}

TEST(a_closed_window_lasts_until_the_owner_closes)
{
    struct path_options slow = wide;
    slow.window_bytes = 30000;
    slow.reader_waits = true;
    struct path *path = open_with(slow, MB);
    path_run(path, 3600 * SECOND);
    assert_false(path->gone);
    assert_int_equal(path->received_bytes, 30000);
    path->options.reader_waits = false;
    path->options.down = true; /* the window's update is lost */
    path_run(path, PATH_MS);
    path->options.down = false;
    (void)deliver_all(path);

    path->options.reader_waits = path->sender.orphan = true;
    path->offered_bytes += 50000;
    path_run(path, 130 * SECOND);
    assert_true(path->gone);
    path_close(path);
}

TEST(every_byte_arrives_on_any_path)
{
    for (uint64_t seed = 1; seed <= 150; seed++) {
        struct rb_env draw;
        rb_env_seed(&draw, seed);
        const uint64_t rtt_ns = UINT64_C(20000) << rb_env_below(&draw, 15);
        const struct path_options options = {
            .rtt_ns = rtt_ns,
            .jitter_ns = rtt_ns * rb_env_below(&draw, 3) / 2,
            .bytes_per_second = UINT64_C(100000) << rb_env_below(&draw, 14),
            .queue_bytes = UINT64_C(3000) << rb_env_below(&draw, 9),
            .loss_per_mille = (uint32_t)(rb_env_below(&draw, 3) * rb_env_below(&draw, 60)),
            .mss = rb_env_below(&draw, 3) == 0 ? 600 + (uint32_t)rb_env_below(&draw, 900) : 0,
            .icmp = rb_env_below(&draw, 2) == 0,
            .window_bytes = 1000U << rb_env_below(&draw, 12),
        };
        struct path *path =
            path_open(seed, options,
                      (struct rb_tcp_sender_options){ .rtt_ns = rtt_ns * rb_env_below(&draw, 2),
                                                      .selective = rb_env_below(&draw, 4) != 0 });
        for (uint32_t i = 0; i < 40; i++) {
            path->offered_bytes += 1 + rb_env_below(&draw, UINT64_C(1) << rb_env_below(&draw, 18));
            path->options.reader_waits = rb_env_below(&draw, 8) == 0;
            path->options.down = rb_env_below(&draw, 12) == 0;
            /* Sometimes no pool can grow. */
            path->budget.limit_bytes =
                rb_env_below(&draw, 6) == 0 ? path->budget.used_bytes + 1 : 0;
            path_run(path, rb_env_below(&draw, 8 * rtt_ns));
        }
        path->options = options;
        path->budget.limit_bytes = 0;
        path_run(path, 3600 * SECOND);
        if (path->gone || path->received_bytes != path->offered_bytes) {
            fail_msg("seed %ju: %ju of %ju bytes", seed, path->received_bytes, path->offered_bytes);
        }
        path_close(path);
    }
}

/* A peer confirms every other byte, and anything near the numbers in use. */
TEST(any_acknowledgement_keeps_the_scoreboard_small)
{
    struct path *path = open_with(wide, ENDLESS);
    struct rb_tcp_sender *sender = &path->sender;
    struct rb_tcp_segment segment;
    path_run(path, SECOND);
    uint32_t most = 0;
    for (uint32_t i = 0; i < 6000; i++) {
        const uint32_t begin = sender->unacknowledged.begin;
        const uint64_t span = sender->unacknowledged.end - begin + 20;
        struct rb_tcp_ack ack = { .seq = i, .ack = begin, .block_count = RB_TCP_SACK_BLOCKS_MAX };
        ack.ack += i < 2000 ? 0 : (uint32_t)rb_env_below(&path->draw, 2000) - 10;
        ack.window_bytes = (uint32_t)rb_env_below(&path->draw, 3) << 21;
        for (uint32_t k = 0; k < ack.block_count; k++) {
            ack.blocks[k].begin = begin - 10 + (uint32_t)rb_env_below(&path->draw, span);
            ack.blocks[k].end = ack.blocks[k].begin +
                                (i < 2000 ? 1 : (uint32_t)rb_env_below(&path->draw, 900) - 10);
        }
        path->now_ns += PATH_MS / 4;
        rb_tcp_sender_acknowledge(sender, path->now_ns, &ack);
        assert_true(rb_tcp_sender_expire(sender, path->now_ns));
        if (rb_tcp_sender_peek(sender, path->now_ns, &segment)) {
            rb_tcp_sender_commit(sender, path->now_ns, &segment);
        }
        path_check_flights(sender);
        most = (uint32_t)rb_max(most, sender->flights.count);
    }
    assert_true(most >= RB_TCP_FLIGHTS_MAX);
    path_close(path);
}
