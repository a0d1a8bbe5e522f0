/* test_sublist.c - lookups and changes compared with a naive model; deep subjects, many shards. */
#include "core/sublist/sublist.h"
#include "ringbus/bounds.h"
#include "sublist_rig.h"
#include "test.h"

/* Random changes agree with the model, and the last removal leaves no node behind. */
TEST(agrees_with_model)
{
    static const struct {
        uint32_t steps, target, patterns;
    } runs[] = { { 4000, 10, 168 }, { 4000, 150, 168 }, { 3000, 150, 12 } };
    for (uint32_t run = 0; run < 3; run++) {
        struct model *m = open_model(88172645463325252u + run);
        for (uint32_t step = 0; step < runs[run].steps; step++) {
            change_something(m, runs[run].target, runs[run].patterns);
            check_literal(m, below(m, m->literal_count));
            check_literal(m, below(m, m->literal_count));
            if (step % 250 == 0) {
                check_all(m);
            }
        }
        remove_everything(m);
        check_all(m);
        struct rb_sublist_stats stats;
        rb_sublist_stats(m->list, &stats);
        assert_int_equal(stats.node_count, 0);
        close_model(m);
    }
}

/* Destroying a list with everything in it gives every byte back. */
TEST(destroy_frees_all)
{
    struct model *m = open_model(7);
    for (uint32_t p = 0; p < m->pattern_count; p++) {
        assert_int_equal(add_sub(m, p, p % QUEUES), RB_OK);
        assert_int_equal(set_remote(m, p, (p + 1) % QUEUES, p % DESTS, 1), RB_OK);
        assert_int_equal(set_remote(m, p, 1, (p + 1) % DESTS, 3), RB_OK);
    }
    for (uint32_t i = 0; i < 100; i++) {
        assert_int_equal(add_sub(m, 3, i % 2), RB_OK);
    }
    check_all(m);
    remove_sub(m, any_sub(m)); /* destroyed while its text is still readable */
    close_model(m);
}

/* Text of a removed subscription may be the argument of the next call. */
TEST(removed_text_can_be_used)
{
    static const char *const subjects[] = { "only.one", "only.*" };
    for (uint32_t i = 0; i < 2; i++) {
        struct rb_budget budget = { 0 };
        struct rb_sublist *list;
        struct rb_sub_ref ref, other;
        struct rb_interest_change change;
        struct rb_slice text = rb_slice_text(subjects[i]);
        assert_int_equal(rb_sublist_create(&budget, 2, &list), RB_OK);
        assert_int_equal(rb_sublist_add(list, text, RB_S("q"), &ref, &change), RB_OK);
        struct rb_slice subject = rb_sublist_subject(&ref), queue = rb_sublist_queue(&ref);
        rb_sublist_remove(list, &ref, &change);
        assert_true(change.tell && change.weight == 0);
        assert_int_equal(rb_sublist_add(list, subject, queue, &other, &change), RB_OK);
        assert_true(rb_slice_equal(rb_sublist_subject(&other), text));
        assert_true(rb_slice_equal(rb_sublist_queue(&other), RB_S("q")));
        rb_sublist_remove(list, &other, &change);
        rb_sublist_destroy(list);
        assert_int_equal(budget.used_bytes, 0);
    }
}

/* Subjects far deeper than usual; every second token a wildcard. */
TEST(deep_subjects_match)
{
    enum { TOKENS = 2000 };
    static char pattern[2 * TOKENS], literal[2 * TOKENS];
    struct small s;
    struct rb_sub_ref deep, full, other;
    struct rb_interest_change change;
    for (uint32_t i = 0; i < TOKENS; i++) {
        pattern[2 * i] = i % 2 == 0 ? '*' : 'x';
        literal[2 * i] = 'x';
        pattern[2 * i + 1] = literal[2 * i + 1] = '.';
    }
    struct rb_slice subject = rb_slice_of(literal, sizeof(literal) - 1);
    struct rb_slice wild = rb_slice_of(pattern, sizeof(pattern) - 1);
    open_small(&s);
    assert_int_equal(rb_sublist_add(s.list, RB_S(">"), RB_S(""), &full, &change), RB_OK);
    assert_int_equal(rb_sublist_match(s.list, subject)->plain_count, 1);
    assert_int_equal(rb_sublist_add(s.list, wild, RB_S(""), &deep, &change), RB_OK);
    assert_int_equal(rb_sublist_add(s.list, subject, RB_S(""), &other, &change), RB_OK);
    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(rb_sublist_match(s.list, subject)->plain_count, 3);
    }
    rb_sublist_remove(s.list, &deep, &change);
    assert_int_equal(rb_sublist_match(s.list, subject)->plain_count, 2);
    rb_sublist_remove(s.list, &full, &change);
    rb_sublist_remove(s.list, &other, &change);
    assert_int_equal(rb_sublist_match(s.list, subject)->plain_count, 0);
    close_small(&s);
}

/* Queue names of several matching subjects meet in one group, with all 64 shards in play. */
TEST(groups_merge_over_all_shards)
{
    struct rb_budget budget = { 0 };
    struct rb_sublist *list;
    assert_int_equal(rb_sublist_create(&budget, RB_SHARDS_MAX, &list), RB_OK);
    for (uint32_t shard = 0; shard < RB_SHARDS_MAX; shard++) {
        assert_int_equal(rb_sublist_remote(list, RB_S("a.b"), RB_S("q"), shard, shard + 1), RB_OK);
        assert_int_equal(rb_sublist_remote(list, RB_S("a.*"), RB_S("q"), shard, 1), RB_OK);
        assert_int_equal(rb_sublist_remote(list, RB_S("a.>"), RB_S(""), shard, 1), RB_OK);
    }
    const struct rb_match *match = rb_sublist_match(list, RB_S("a.b"));
    assert_true(match->remote.shards == UINT64_MAX && match->plain_count == 0);
    assert_int_equal(match->group_count, 1);
    assert_int_equal(match->groups[0].remote_count, RB_SHARDS_MAX);
    assert_int_equal(match->groups[0].weight, 64 * 65 / 2 + 64);
    for (uint32_t shard = 0; shard < RB_SHARDS_MAX; shard++) {
        assert_int_equal(rb_sublist_remote(list, RB_S("a.b"), RB_S("q"), shard, 0), RB_OK);
        assert_int_equal(rb_sublist_remote(list, RB_S("a.*"), RB_S("q"), shard, 0), RB_OK);
        assert_int_equal(rb_sublist_remote(list, RB_S("a.>"), RB_S(""), shard, 0), RB_OK);
    }
    struct rb_sublist_stats stats;
    rb_sublist_stats(list, &stats);
    assert_int_equal(stats.node_count, 0);
    rb_sublist_destroy(list);
    assert_int_equal(budget.used_bytes, 0);
}

static bool has(struct rb_sublist *list, struct rb_slice subject, struct rb_slice queue)
{
    return rb_sublist_node_weight(list, subject, queue) +
               rb_sublist_peers_weight(list, subject, queue) >
           0;
}

/* The very subject, not what a wildcard matches; plain and queue groups apart; here and elsewhere. */
TEST(has_is_of_the_very_subject)
{
    struct rb_budget budget = { 0 };
    struct rb_sublist *list;
    struct rb_sub_ref wild, plain, member;
    struct rb_interest_change change;
    assert_int_equal(rb_sublist_create(&budget, 2, &list), RB_OK);
    assert_int_equal(rb_sublist_add(list, RB_S("a.*"), RB_S(""), &wild, &change), RB_OK);
    assert_false(has(list, RB_S("a.b"), RB_S("")));
    assert_int_equal(rb_sublist_add(list, RB_S("a.b"), RB_S("q"), &member, &change), RB_OK);
    assert_false(has(list, RB_S("a.b"), RB_S("")));
    assert_true(has(list, RB_S("a.b"), RB_S("q")));
    assert_false(has(list, RB_S("a.b"), RB_S("r")));
    assert_int_equal(rb_sublist_add(list, RB_S("a.b"), RB_S(""), &plain, &change), RB_OK);
    assert_true(has(list, RB_S("a.b"), RB_S("")));
    rb_sublist_remove(list, &plain, &change);
    assert_false(has(list, RB_S("a.b"), RB_S("")));
    assert_int_equal(rb_sublist_remote(list, RB_S("a.b"), RB_S(""), 1, 1), RB_OK);
    assert_true(has(list, RB_S("a.b"), RB_S("")));
    assert_int_equal(rb_sublist_remote(list, RB_S("a.b"), RB_S("r"), 1, 3), RB_OK);
    assert_true(has(list, RB_S("a.b"), RB_S("r")));
    assert_int_equal(rb_sublist_remote(list, RB_S("a.b"), RB_S("r"), 1, 0), RB_OK);
    assert_false(has(list, RB_S("a.b"), RB_S("r")));
    rb_sublist_destroy(list);
}
