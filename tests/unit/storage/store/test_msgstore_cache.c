/* test_msgstore_cache.c - what the stores of two shards with one budget read from the disk. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/budget.h"
#include "store_rig.h"
#include "test.h"

#define MIB (UINT64_C(1) << 20)
#define BUDGET (16 * MIB)
#define SECOND_NS UINT64_C(1000000000)
#define HEADERS "NATS/1.0\r\nKey: value\r\n\r\n"

struct shard {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint64_t count;
    bool woken;
};

struct fixture {
    struct rb_budget_pool pool;
    struct shard shards[2];
};

static void wake(void *ctx, uint32_t shard)
{
    ((struct fixture *)ctx)->shards[shard].woken = true;
}

static int setup(void **state)
{
    static struct fixture f;
    const struct rb_budget_pool_options options = {
        .total_bytes = BUDGET, .shard_count = 2, .wake = wake, .ctx = &f
    };
    memset(&f, 0, sizeof(f));
    rb_budget_pool_init(&f.pool, &options);
    for (uint32_t i = 0; i < 2; i++) {
        struct store_rig *rig = &f.shards[i].rig;
        store_rig_init(rig, i);
        rb_msgstore_home_destroy(rig->home);
        rb_budget_join(&rig->budget, &f.pool, i);
        store_rig_home(rig);
        assert_int_equal(store_rig_open(rig, "stream", &f.shards[i].store), RB_OK);
    }
    *state = &f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 2; i++) {
        store_rig_close(&f->shards[i].rig, f->shards[i].store);
        store_rig_deinit(&f->shards[i].rig);
    }
    return 0;
}

TEST_FIXTURE(setup, teardown);

static struct rb_msgstore_home_stats stats_of(const struct shard *s)
{
    struct rb_msgstore_home_stats stats;
    rb_msgstore_home_stats(s->rig.home, &stats);
    return stats;
}

/* A shard sleeps unless it was woken, or its home asks for a turn. */
static void serve(struct shard *s)
{
    for (int i = 0; s->woken || rb_msgstore_home_due(s->rig.home) <= s->rig.now_ns; i++) {
        assert_true(i < 1000);
        s->woken = false;
        store_rig_turn(&s->rig);
    }
}

static void append(struct shard *s, uint32_t body_len, bool headers, uint64_t more_ns)
{
    static uint8_t payload[101000];
    char subject[32];
    const uint64_t seq = ++s->count;
    const uint32_t header_len = headers ? sizeof(HEADERS) - 1 : 0;
    memcpy(payload, HEADERS, header_len);
    memcpy(payload + header_len, &seq, sizeof(seq));
    const struct rb_message message = {
        .seq = seq,
        .time_ns = seq * 1000 + more_ns,
        .subject = rb_slice_of(subject, (size_t)sprintf(subject, "k.%u", (unsigned)seq)),
        .payload = rb_slice_of(payload, header_len + body_len),
        .header_len = header_len
    };
    assert_int_equal(rb_msgstore_append(s->store, &message), RB_OK);
    while (rb_msgstore_home_pressure(s->rig.home)) {
        store_rig_turn(&s->rig);
    }
}

/* Afterwards no message is in memory. */
static void reopen(struct shard *s)
{
    assert_int_equal(store_rig_checkpoint(&s->rig, s->store, s->count, RB_S("")), RB_OK);
    store_rig_close(&s->rig, s->store);
    assert_int_equal(store_rig_open(&s->rig, "stream", &s->store), RB_OK);
    serve(s);
}

static void fill(struct shard *s, uint64_t bytes, uint32_t body_len)
{
    for (uint64_t i = 0; i < bytes / body_len; i++) {
        append(s, body_len, false, 0);
    }
    reopen(s);
}

/* Gets `count` messages, `step` apart and around the end; returns the bytes that were read. */
static uint64_t get(struct fixture *f, uint32_t shard, uint64_t count, uint64_t step)
{
    struct shard *s = &f->shards[shard], *other = &f->shards[1 - shard];
    const uint64_t before = stats_of(s).load_bytes;
    for (uint64_t i = 1; i <= count; i++) {
        const uint64_t seq = (i * step - 1) % s->count + 1;
        struct rb_message message;
        assert_int_equal(store_rig_get(&s->rig, s->store, seq, &message), RB_OK);
        assert_memory_equal(message.payload.ptr, &seq, sizeof(seq));
        other->rig.now_ns = other->rig.now_ns > s->rig.now_ns ? other->rig.now_ns : s->rig.now_ns;
        serve(other);
        assert_true(s->rig.budget.used_bytes + other->rig.budget.used_bytes <= BUDGET);
    }
    return stats_of(s).load_bytes - before;
}

TEST(what_fits_is_read_once)
{
    struct fixture *f = *state;
    struct shard *s = &f->shards[0];
    fill(s, 10 * MIB, 2000); /* more than an equal part */
    const uint64_t stored = s->count * 2048;
    assert_in_range(get(f, 0, s->count, 1777), stored, stored + stored / 16);
    assert_true(stats_of(s).loads < s->count / 25);
    s->rig.now_ns += 3600 * SECOND_NS;
    serve(s);
    assert_int_equal(get(f, 0, s->count, 1), 0);
    assert_int_equal(get(f, 0, s->count, 1777), 0);
}

TEST(a_reader_in_order_has_four_blocks_ahead)
{
    struct fixture *f = *state;
    struct shard *s = &f->shards[0];
    fill(s, 3 * MIB, 100000);
    const uint64_t before = stats_of(s).loads;
    (void)get(f, 0, 2, 1); /* the first blocks of a store have one such message each */
    store_rig_settle(&s->rig);
    assert_int_equal(stats_of(s).loads - before, 6);
}

TEST(writing_fills_no_cache)
{
    struct shard *s = &((struct fixture *)*state)->shards[0];
    for (int i = 0; i < 100; i++) {
        append(s, 100000, false, 0);
        store_rig_turn(&s->rig);
        assert_true(stats_of(s).cache_bytes < BUDGET / 6);
    }
}

TEST(a_scan_leaves_hot_keys)
{
    struct fixture *f = *state;
    fill(&f->shards[0], 24 * MIB, 10000);
    fill(&f->shards[1], 18 * MIB, 10000);
    assert_in_range(get(f, 0, 60, 41), 1, 2 * MIB);
    assert_int_equal(get(f, 0, 60, 41), 0);
    for (uint32_t shard = 0; shard < 2; shard++) {
        f->shards[shard].rig.now_ns += 60 * SECOND_NS;
        assert_true(get(f, shard, f->shards[shard].count, 1) > BUDGET);
        assert_int_equal(get(f, 0, 60, 41), 0);
    }
}

TEST(an_idle_cache_goes_to_the_shard_that_reads)
{
    struct fixture *f = *state;
    fill(&f->shards[0], 10 * MIB, 10000);
    fill(&f->shards[1], 10 * MIB, 10000);
    (void)get(f, 0, 2 * f->shards[0].count, 1);
    f->shards[1].rig.now_ns += 3600 * SECOND_NS;
    (void)get(f, 1, f->shards[1].count, 1);
    assert_int_equal(get(f, 1, f->shards[1].count, 1), 0);
}

TEST(the_cache_gives_way)
{
    struct fixture *f = *state;
    struct shard *s = &f->shards[0];
    struct rb_budget *other = &f->shards[1].rig.budget;
    fill(s, 10 * MIB, 10000);
    (void)get(f, 0, 2 * s->count, 1);
    serve(s);
    for (uint64_t taken = 0; taken < 13 * MIB; taken += MIB / 4) {
        assert_true(rb_budget_take(other, MIB / 4));
        serve(s);
        assert_true(s->rig.budget.used_bytes + other->used_bytes <= BUDGET);
    }
    assert_in_range(get(f, 0, s->count, 1), 9 * MIB, 11 * MIB); /* and reading still works */
    rb_budget_give(other, 13 * MIB);
    rb_budget_settle(other, 0);
    (void)get(f, 0, s->count, 1);
    assert_int_equal(get(f, 0, s->count, 1), 0);

    serve(s);
    rb_budget_pool_allow(&f->pool, -(int64_t)(6 * MIB)); /* the machine is short of memory */
    serve(s);
    assert_in_range(s->rig.budget.used_bytes, 3 * MIB, 5 * MIB);
    assert_true(get(f, 0, s->count, 1) >= 6 * MIB);
}

TEST(a_sleeping_shard_returns_index_memory)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 2; i++) {
        struct shard *s = &f->shards[i];
        store_rig_close(&s->rig, s->store);
        rb_msgstore_home_destroy(s->rig.home);
        s->rig.options.index_bytes = MIB;
        store_rig_home(&s->rig);
        assert_int_equal(store_rig_open(&s->rig, "stream", &s->store), RB_OK);
        fill(s, (i == 0 ? 22000 : 10000) * UINT64_C(8), 8);
        assert_true(i > 0 || stats_of(s).index_bytes > MIB * 3 / 4);
    }
    serve(&f->shards[0]);
    assert_in_range(stats_of(&f->shards[0]).index_bytes + stats_of(&f->shards[1]).index_bytes,
                    MIB * 3 / 4, MIB);
}

static enum rb_err get_head(struct shard *s, uint64_t seq, struct rb_message *ret_message,
                            struct rb_msgstore_head *ret_head)
{
    struct rb_msgstore_wait wait = { 0 };
    enum rb_err err;
    while ((err = rb_msgstore_get_head(s->store, seq, &wait, ret_message, ret_head)) ==
           RB_ERR_BUSY) {
        store_rig_turn(&s->rig);
    }
    return err;
}

static uint64_t list(struct shard *s, uint64_t first, uint32_t body_len, bool headers,
                     uint64_t more_ns)
{
    const uint64_t before = stats_of(s).load_bytes;
    for (uint64_t seq = first; seq < first + 20; seq++) {
        struct rb_message message;
        struct rb_msgstore_head head;
        char subject[32];
        assert_int_equal(get_head(s, seq, &message, &head), RB_OK);
        (void)sprintf(subject, "k.%u", (unsigned)seq);
        assert_true(rb_slice_equal(message.subject, rb_slice_text(subject)));
        assert_true(rb_slice_equal(message.payload, headers ? RB_S(HEADERS) : RB_S("")));
        assert_int_equal(message.header_len, message.payload.len);
        assert_int_equal(message.time_ns, seq * 1000 + more_ns);
        assert_int_equal(head.body_len, body_len);
    }
    return stats_of(s).load_bytes - before;
}

TEST(listing_reads_no_large_bodies)
{
    struct shard *s = &((struct fixture *)*state)->shards[0];
    for (uint32_t i = 0; i < 80; i++) {
        append(s, i < 60 ? 100000 : 100, i / 20 % 2 == 1, i / 20 == 2);
    }
    reopen(s);
    assert_int_equal(list(s, 1, 100000, false, 0), 0);
    assert_in_range(list(s, 21, 100000, true, 0), 1, 20 * 8192);
    assert_int_equal(list(s, 21, 100000, true, 0), 0);
    assert_in_range(list(s, 41, 100000, false, 1), 1, 20 * 8192);
    assert_in_range(list(s, 61, 100, true, 0), 1, 4 * 8192);
    reopen(s);
    struct rb_msgstore_ahead ahead = { .heads = true };
    const uint64_t seqs[] = { 1, 2, 21, 22, 23, 24, 25, 26, 27, 28, 29 };
    const uint64_t before = stats_of(s).load_bytes;
    rb_msgstore_read_ahead(s->store, &ahead, seqs, 11);
    store_rig_settle(&s->rig);
    assert_int_equal(stats_of(s).load_bytes - before, 9 * 4096);
}

TEST(a_reader_that_left_stops_no_read_ahead)
{
    struct shard *s = &((struct fixture *)*state)->shards[0];
    fill(s, 4 * MIB, 100000);
    for (uint64_t seq = 1; seq < 30; seq += 10) {
        struct rb_msgstore_ahead ahead = { 0 };
        const uint64_t seqs[] = { seq, seq + 3, seq + 6 };
        const uint64_t before = stats_of(s).load_bytes;
        rb_msgstore_read_ahead(s->store, &ahead, seqs, 3);
        store_rig_settle(&s->rig);
        assert_true(stats_of(s).load_bytes > before + 100000);
        s->rig.now_ns += SECOND_NS;
    }
}

TEST(damaged_headers_are_not_listed)
{
    struct shard *s = &((struct fixture *)*state)->shards[0];
    struct rb_message message;
    struct rb_msgstore_head head;
    append(s, 100000, true, 0);
    reopen(s);
    assert_true(rb_sim_disk_flip(s->rig.disk, "stream/0000000000000001.seg", 64 + 40 + 3 + 16, 1));
    assert_int_equal(get_head(s, 1, &message, &head), RB_ERR_CORRUPT);
}
