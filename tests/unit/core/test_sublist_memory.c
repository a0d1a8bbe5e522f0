/* test_sublist_memory.c - budgets that refuse, and the size of lists. */
#include <stdio.h>
#include <stdlib.h>

#include "core/sublist/sublist.h"
#include "sublist_rig.h"
#include "test.h"

/* ---- budgets that refuse ---- */

TEST(create_fails_clean)
{
    uint32_t refused = 0;
    for (uint64_t limit = 64;; limit += 32) {
        struct rb_budget budget = { .limit_bytes = limit };
        struct rb_sublist *list = NULL;
        enum rb_err err = rb_sublist_create(&budget, 2, &list);
        if (err == RB_OK) {
            rb_sublist_destroy(list);
            assert_int_equal(budget.used_bytes, 0);
            break;
        }
        assert_int_equal(err, RB_ERR_MEMORY);
        assert_null(list);
        assert_int_equal(budget.used_bytes, 0);
        refused++;
    }
    assert_true(refused > 10);
}

/* Checks without room for cache entries, which would give way to a subscription. */
static void check_spent(struct model *m)
{
    m->budget.limit_bytes = m->budget.used_bytes;
    check_all(m);
    m->budget.limit_bytes = 0;
}

/* A budget that allows ever more, until one more subscription or interest fits: refused at every
 * allocation in turn. Each refusal must leave the list as it was. Returns the refusals. */
static uint32_t squeeze(struct model *m, bool remote, uint32_t pattern, uint32_t queue,
                        uint32_t weight)
{
    uint32_t refused = 0;
    for (uint64_t room = 0;; room += 16) {
        m->budget.limit_bytes = m->budget.used_bytes + room;
        enum rb_err err = remote ? set_remote(m, pattern, queue, weight % DESTS, weight)
                                 : add_sub(m, pattern, queue);
        if (err == RB_OK) {
            break;
        }
        assert_int_equal(err, RB_ERR_MEMORY);
        if (refused++ % 64 == 0) {
            check_spent(m);
        }
    }
    m->budget.limit_bytes = 0;
    return refused;
}

TEST(refusals_change_nothing)
{
    uint32_t refused = 0;
    for (uint32_t first = 0; first < 168; first += 11) {
        struct model *m = open_model(99 + first);
        for (uint32_t step = 0; step < 12; step++) {
            uint32_t pattern = step % 3 == 2 ? first : (first + step) % m->pattern_count;
            refused += squeeze(m, step % 4 == 3, pattern, (step + first) % QUEUES, 1 + step % 5);
        }
        check_spent(m);
        for (uint32_t i = 0; i < 70; i++) { /* arrays that grow beyond small blocks */
            refused += squeeze(m, false, first, first % QUEUES, 0);
        }
        for (uint32_t shard = 0; shard < DESTS; shard++) {
            refused += squeeze(m, true, first, 1, 1 + shard);
        }
        check_all(m);
        remove_everything(m);
        check_all(m);
        close_model(m);
    }
    assert_in_range(refused, 3000, 1000000);
}

/* The levels made for a wildcard that is then refused are taken back: once the list is empty, its
 * memory is given back, which asserts that nothing is taken from it. */
TEST(refused_wildcard_leaves_no_level)
{
    static const char *const pattern = "a.*.a-token-of-thirty-bytes-in-all.a-token-longer-than-"
                                       "the-one-before-it-by-some-forty-bytes.*.x.>";
    static struct rb_sub_ref refs[1500];
    struct rb_interest_change change;
    struct rb_sub_ref ref;
    enum rb_err err = RB_ERR_MEMORY;
    uint32_t tries = 0;
    for (uint64_t room = 0; err != RB_OK; room += 64, tries++) {
        struct small s;
        open_small(&s);
        uint64_t base = s.budget.used_bytes;
        s.budget.limit_bytes = base + room;
        err = rb_sublist_add(s.list, rb_slice_text(pattern), RB_S("q"), &ref, &change);
        s.budget.limit_bytes = 0;
        if (err == RB_OK) {
            rb_sublist_remove(s.list, &ref, &change);
        }
        for (uint32_t i = 0; i < 1500; i++) {
            char text[TEXT_MAX];
            snprintf(text, sizeof(text), "w.%u.*", i);
            struct rb_slice subject = rb_slice_text(text);
            assert_int_equal(rb_sublist_add(s.list, subject, RB_S(""), &refs[i], &change), RB_OK);
        }
        for (uint32_t i = 0; i < 1500; i++) {
            rb_sublist_remove(s.list, &refs[i], &change);
        }
        assert_true(s.budget.used_bytes - base > 131072);
        flicker(&s, "a.b");
        assert_true(s.budget.used_bytes - base < 65536);
        close_small(&s);
    }
    assert_true(tries > 20);
}

/* A spent budget costs the cache, neither a result nor a subscription that could have its room. */
TEST(spent_budget_matches_uncached)
{
    struct model *m = open_model(5);
    for (uint32_t i = 0; i < 300; i++) {
        change_something(m, 150, m->pattern_count);
    }
    m->budget.limit_bytes = m->budget.used_bytes;
    for (uint32_t literal = 0; literal < m->literal_count; literal++) {
        check_literal(m, literal);
    }
    m->budget.limit_bytes = 0;
    check_all(m); /* now there are entries */
    struct rb_sublist_stats before, after;
    rb_sublist_stats(m->list, &before);
    assert_true(before.cache_count > 50);
    m->budget.limit_bytes = m->budget.used_bytes;
    uint32_t added = 0;
    do { /* until there has to be a new chunk */
        assert_int_equal(add_sub(m, below(m, m->pattern_count), 0), RB_OK);
        rb_sublist_stats(m->list, &after);
    } while (after.cache_count > 0 && ++added < 200);
    assert_int_equal(after.cache_count, 0);
    m->budget.limit_bytes = 0;
    check_all(m);
    close_model(m);
}

/* ---- size ---- */

/* A literal subject with one plain subscriber, and one with plain interest of one other shard. */
TEST(literal_is_small)
{
    enum { COUNT = 200000 };
    struct small s;
    struct rb_interest_change change;
    struct rb_sub_ref *refs = calloc(COUNT, sizeof(*refs));
    assert_non_null(refs);
    char text[TEXT_MAX];
    for (uint32_t remote = 0; remote < 2; remote++) {
        open_small(&s);
        uint64_t base = s.budget.used_bytes, subject_bytes = 0;
        for (uint32_t i = 0; i < COUNT; i++) {
            snprintf(text, sizeof(text), "device.%06u.state", i);
            struct rb_slice subject = rb_slice_text(text);
            subject_bytes += subject.len;
            assert_int_equal(remote ? rb_sublist_remote(s.list, subject, RB_S(""), 1, 1)
                                    : rb_sublist_add(s.list, subject, RB_S(""), &refs[i], &change),
                             RB_OK);
        }
        uint64_t used = s.budget.used_bytes - base - subject_bytes;
        print_message("%s: %.1f bytes each beside the subject\n", remote ? "remote" : "local",
                      (double)used / COUNT);
        assert_true(used < 50 * (uint64_t)COUNT); /* 12 and rounding, and a slot of 21 at worst */
        for (uint32_t i = 0; i < COUNT; i += 997) {
            snprintf(text, sizeof(text), "device.%06u.state", i);
            const struct rb_match *match = rb_sublist_match(s.list, rb_slice_text(text));
            assert_int_equal(match->plain_count, !remote);
            assert_int_equal(match->remote.shards, remote ? 2 : 0);
            assert_true(remote || match->plain[0] == &refs[i]);
        }
        for (uint32_t i = 0; i < COUNT && !remote; i++) {
            rb_sublist_remove(s.list, &refs[i], &change);
        }
        for (uint32_t i = 0; i < 20;
             i++) { /* an empty list gives its memory back with the next changes */
            flicker(&s, "one.more");
        }
        assert_true(remote || s.budget.used_bytes - base < 65536);
        close_small(&s);
    }
    free(refs);
}

/* Each account has such a list on each shard, used or not. */
TEST(idle_list_is_small)
{
    static const char *const subjects[] = { "$SYS.REQ.USER.INFO", "$SYS.REQ.ACCOUNT.PING.CONNZ",
                                            "$SYS.REQ.SERVER.PING.CONNZ",
                                            "$SYS.REQ.ACCOUNT.PING.STATZ" };
    struct small s;
    struct rb_sub_ref refs[4];
    struct rb_interest_change change;
    open_small(&s);
    for (uint32_t i = 0; i < 4; i++) {
        struct rb_slice subject = rb_slice_text(subjects[i]);
        assert_int_equal(rb_sublist_add(s.list, subject, RB_S(" "), &refs[i], &change), RB_OK);
    }
    print_message("idle: %u bytes\n", (unsigned)s.budget.used_bytes);
    assert_true(s.budget.used_bytes <= 1200);
    close_small(&s);
}

TEST(many_wildcards_share_a_prefix)
{
    enum { COUNT = 100000 };
    struct small s;
    struct rb_interest_change change;
    struct rb_sub_ref *refs = calloc(COUNT, sizeof(*refs));
    assert_non_null(refs);
    char text[TEXT_MAX];
    open_small(&s);
    uint64_t base = s.budget.used_bytes;
    for (uint32_t i = 0; i < COUNT; i++) {
        snprintf(text, sizeof(text), "p.*.%u", i);
        struct rb_slice subject = rb_slice_text(text);
        assert_int_equal(rb_sublist_add(s.list, subject, RB_S(""), &refs[i], &change), RB_OK);
    }
    print_message("wildcard: %.1f bytes each\n", (double)(s.budget.used_bytes - base) / COUNT);
    for (uint32_t i = 0; i < COUNT; i += 37) {
        snprintf(text, sizeof(text), "p.x.%u", i);
        const struct rb_match *match = rb_sublist_match(s.list, rb_slice_text(text));
        assert_int_equal(match->plain_count, 1);
        assert_ptr_equal(match->plain[0], &refs[i]);
        rb_sublist_remove(s.list, &refs[i], &change);
        assert_int_equal(rb_sublist_match(s.list, rb_slice_text(text))->plain_count, 0);
    }
    close_small(&s);
    free(refs);
}

TEST(sweep_frees_the_chunks_of_a_list_that_is_not_empty)
{
    enum { COUNT = 20000 };
    static struct rb_sub_ref refs[COUNT];
    struct small s;
    struct rb_interest_change change;
    char text[TEXT_MAX];
    open_small(&s);
    for (uint32_t i = 0; i < COUNT; i++) {
        snprintf(text, sizeof(text), "p.%u%s", i, i % 2 == 0 ? "" : ".*");
        assert_int_equal(rb_sublist_add(s.list, rb_slice_text(text), RB_S(""), &refs[i], &change),
                         RB_OK);
    }
    for (uint32_t i = 1; i < COUNT; i++) {
        rb_sublist_remove(s.list, &refs[i * 7919 % COUNT], &change);
        (void)rb_sublist_sweep(s.list, 3);
    }
    while (rb_sublist_sweep(s.list, 100)) {
    }
    while (rb_sublist_sweep(s.list, 100)) { /* for those that were removed during that one */
    }
    assert_in_range(s.budget.used_bytes, 0, 65536);
    assert_int_equal(rb_sublist_match(s.list, RB_S("p.0"))->plain_count, 1);
    close_small(&s);
}
