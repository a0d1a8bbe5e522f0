/* test_sublist_cache.c - cached results: when a change drops them, and how many there are. */
#include <stdio.h>
#include <stdlib.h>

#include "core/sublist/sublist.h"
#include "sublist_rig.h"
#include "test.h"

/* Is the next lookup of `subject` answered by the cache? */
static bool hits(struct small *s, const char *subject)
{
    struct rb_sublist_stats before, after;
    rb_sublist_stats(s->list, &before);
    (void)rb_sublist_match(s->list, rb_slice_text(subject));
    rb_sublist_stats(s->list, &after);
    return after.cache_hit_count > before.cache_hit_count;
}

/* Changes of other subjects leave a hot entry alone; those that could reach it do not. */
TEST(cache_forgets_what_changed_only)
{
    static const char *const near[] = { "orders.eu.new", "orders.eu.*", "orders.eu.>", "*.*.*",
                                        "orders.*.new",  "orders.>",    "*.eu.new",    ">" };
    static const char *const far[] = { "orders.us.new", "orders.us.*", "order.>", "order.*.new",
                                       "orders.eu",     "orders.e*",   "x.*.>" };
    struct small s;
    open_small(&s);
    assert_false(hits(&s, "orders.eu.new")); /* seen once: not yet worth an entry */
    assert_false(hits(&s, "orders.eu.new"));
    assert_true(hits(&s, "orders.eu.new"));
    for (uint32_t i = 0; i < sizeof(far) / sizeof(far[0]); i++) {
        flicker(&s, far[i]);
        assert_true(hits(&s, "orders.eu.new"));
    }
    for (uint32_t i = 0; i < 1000; i++) {
        char text[TEXT_MAX];
        snprintf(text, sizeof(text), "other.%u.new", i);
        flicker(&s, text);
        assert_true(hits(&s, "orders.eu.new"));
    }
    for (uint32_t i = 0; i < sizeof(near) / sizeof(near[0]); i++) {
        flicker(&s, near[i]);
        assert_false(hits(&s, "orders.eu.new")); /* known to be hot: it comes back at once */
        assert_true(hits(&s, "orders.eu.new"));
        assert_int_equal(rb_sublist_remote(s.list, rb_slice_text(near[i]), RB_S(""), 1, 1), RB_OK);
        assert_false(hits(&s, "orders.eu.new"));
        assert_int_equal(rb_sublist_match(s.list, RB_S("orders.eu.new"))->remote.shards, 2);
        assert_int_equal(rb_sublist_remote(s.list, rb_slice_text(near[i]), RB_S(""), 1, 0), RB_OK);
        assert_int_equal(rb_sublist_match(s.list, RB_S("orders.eu.new"))->remote.shards, 0);
    }
    close_small(&s);
}

/* A hint that is foreign, outdated or plain nonsense only costs time. */
TEST(hints_are_harmless)
{
    struct small s;
    struct rb_sub_ref ref;
    struct rb_interest_change change;
    struct rb_match_hint hint = { 0 };
    open_small(&s);
    assert_int_equal(rb_sublist_add(s.list, RB_S("a.b"), RB_S(""), &ref, &change), RB_OK);
    for (uint32_t i = 0; i < 4; i++) {
        assert_int_equal(rb_sublist_match_hinted(s.list, RB_S("a.b"), &hint)->plain_count, 1);
        assert_int_equal(rb_sublist_match_hinted(s.list, RB_S("a.c"), &hint)->plain_count, 0);
        assert_int_equal(rb_sublist_match_hinted(s.list, RB_S("a.b"), &hint)->plain_count, 1);
        hint.slot = UINT32_MAX - 7 * i;
    }
    (void)rb_sublist_match_hinted(s.list, RB_S("a.b"), &hint);
    rb_sublist_remove(s.list, &ref, &change);
    assert_int_equal(rb_sublist_match_hinted(s.list, RB_S("a.b"), &hint)->plain_count, 0);
    close_small(&s);
}

/* More subjects than entries: the cache stays bounded and right; subjects used once stay out. */
TEST(cache_is_bounded)
{
    struct small s;
    struct rb_sub_ref ref;
    struct rb_interest_change change;
    struct rb_sublist_stats stats;
    char text[TEXT_MAX];
    open_small(&s);
    assert_int_equal(rb_sublist_add(s.list, RB_S("*.7"), RB_S(""), &ref, &change), RB_OK);
    for (uint32_t i = 0; i < 20000; i++) {
        snprintf(text, sizeof(text), "inbox.%u", i + 100);
        assert_int_equal(rb_sublist_match(s.list, rb_slice_text(text))->plain_count, 0);
    }
    rb_sublist_stats(s.list, &stats);
    assert_true(stats.cache_count < 20);
    for (uint32_t i = 0; i < 60000; i++) { /* three times: it grows for those that are hit */
        snprintf(text, sizeof(text), "%u.%u", i / 30, i / 3 % 10);
        uint32_t expected = i / 3 % 10 == 7;
        assert_int_equal(rb_sublist_match(s.list, rb_slice_text(text))->plain_count, expected);
    }
    rb_sublist_stats(s.list, &stats);
    assert_in_range(stats.cache_count, 2000, 4096);
    rb_sublist_remove(s.list, &ref, &change);
    close_small(&s);
}

/* What is used again and again outlives any number of subjects that come twice. */
TEST(hot_entries_stay)
{
    struct small s;
    char text[TEXT_MAX];
    open_small(&s);
    (void)hits(&s, "hot");
    (void)hits(&s, "hot");
    for (uint32_t i = 0; i < 20000; i++) {
        snprintf(text, sizeof(text), "twice.%u", i);
        (void)hits(&s, text);
        (void)hits(&s, text);
        assert_true(hits(&s, "hot"));
    }
    close_small(&s);
}

/* Large merged results are bounded in bytes, and complete. */
TEST(large_results_are_bounded)
{
    enum { COUNT = 70000 };
    struct small s;
    struct rb_interest_change change;
    struct rb_sub_ref *refs = calloc(COUNT, sizeof(*refs));
    assert_non_null(refs);
    open_small(&s);
    for (uint32_t i = 0; i < COUNT; i++) {
        struct rb_slice subject = i % 2 == 0 ? RB_S("big.*") : RB_S("big.>");
        assert_int_equal(rb_sublist_add(s.list, subject, RB_S(""), &refs[i], &change), RB_OK);
    }
    uint64_t base = s.budget.used_bytes;
    for (uint32_t i = 0; i < 120; i++) {
        char text[TEXT_MAX];
        snprintf(text, sizeof(text), "big.%u", i / 2);
        const struct rb_match *match = rb_sublist_match(s.list, rb_slice_text(text));
        assert_int_equal(match->plain_count, COUNT);
        assert_true(match->plain[0] != match->plain[COUNT - 1]);
        assert_true(s.budget.used_bytes - base < (18u << 20));
    }
    assert_true(s.budget.used_bytes - base > (8u << 20));
    for (uint32_t i = 0; i < COUNT; i++) {
        rb_sublist_remove(s.list, &refs[i], &change);
    }
    assert_int_equal(rb_sublist_match(s.list, RB_S("big.1"))->plain_count, 0);
    close_small(&s);
    free(refs);
}
