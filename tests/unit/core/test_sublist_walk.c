/* test_sublist_walk.c - a walk in slices sees whatever is in the list from its begin to its end, while the list changes. */
#include <stdio.h>
#include <stdlib.h>

#include "core/sublist/sublist.h"
#include "test.h"

#define SUBJECTS 6000
#define STEPS 37

struct subject {
    struct rb_sub_ref ref;
    char text[40];
    bool there, stayed, seen;
};

struct fixture {
    struct rb_budget budget;
    struct rb_sublist *list;
    struct subject *subjects;
    uint64_t random;
    uint32_t visits;
    bool sweeps; /* the visitor withdraws the peer's interest */
};

static uint32_t below(struct fixture *f, uint32_t bound)
{
    f->random = f->random * 6364136223846793005u + 1442695040888963407u;
    return (uint32_t)(f->random >> 33) % bound;
}

/* Literal subjects, and wildcards that share levels, some of which only '*' leads to. */
static void name_subject(struct subject *subject, uint32_t i)
{
    static const char *const forms[] = { "a.%u", "a.%u.*", "*.*.%u", "b.*.%u.>", "%u.>", "c.%u.d" };
    snprintf(subject->text, sizeof(subject->text), forms[i % 6], i);
}

static void add(struct fixture *f, struct subject *subject)
{
    struct rb_interest_change change;
    assert_int_equal(
        rb_sublist_add(f->list, rb_slice_text(subject->text), RB_S(""), &subject->ref, &change),
        RB_OK);
    subject->there = true;
}

static void take_away(struct fixture *f, struct subject *subject)
{
    struct rb_interest_change change;
    rb_sublist_remove(f->list, &subject->ref, &change);
    subject->there = subject->stayed = false;
}

static void open_list(struct fixture *f, uint64_t seed)
{
    *f = (struct fixture){ .random = seed };
    f->subjects = calloc(SUBJECTS, sizeof(*f->subjects));
    assert_non_null(f->subjects);
    assert_int_equal(rb_sublist_create(&f->budget, 2, &f->list), RB_OK);
    for (uint32_t i = 0; i < SUBJECTS; i++) {
        name_subject(&f->subjects[i], i);
    }
}

static void close_list(struct fixture *f)
{
    rb_sublist_destroy(f->list);
    assert_int_equal(f->budget.used_bytes, 0);
    free(f->subjects);
}

static void see(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                const uint32_t *weight)
{
    struct fixture *f = ctx;
    char text[40];
    f->visits++;
    snprintf(text, sizeof(text), "%.*s", RB_S_ARG(subject));
    uint32_t i = (uint32_t)strtoul(text + strcspn(text, "0123456789"), NULL, 10);
    assert_true(i < SUBJECTS && strcmp(f->subjects[i].text, text) == 0);
    f->subjects[i].seen = true;
    if (f->sweeps && weight[RB_DEST_PEERS] > 0) {
        assert_int_equal(rb_sublist_remote(f->list, rb_slice_text(text), queue, RB_DEST_PEERS, 0),
                         RB_OK);
    }
}

/* Adds and removes between the slices; `grows`: more is added, so that the maps are resized. */
static void churn(struct fixture *f, bool grows)
{
    for (uint32_t i = 0; i < 20; i++) {
        struct subject *subject = &f->subjects[below(f, SUBJECTS)];
        if (!subject->there) {
            add(f, subject);
        } else if (!grows || below(f, 4) == 0) {
            take_away(f, subject);
        }
    }
}

TEST(sees_what_stays)
{
    for (uint64_t seed = 1; seed <= 40; seed++) {
        struct fixture f;
        open_list(&f, seed);
        bool grows = seed % 2 == 0;
        uint32_t begin = grows ? 200 : SUBJECTS / 2;
        for (uint32_t i = 0; i < begin; i++) {
            struct subject *subject = &f.subjects[below(&f, SUBJECTS)];
            if (!subject->there) {
                add(&f, subject);
                subject->stayed = true;
            }
        }
        struct rb_sublist_walk walk;
        rb_sublist_walk_begin(&walk, f.list);
        uint32_t steps = STEPS;
        while (rb_sublist_walk_on(&walk, see, &f, &steps)) {
            churn(&f, grows);
            steps = STEPS;
        }
        for (uint32_t i = 0; i < SUBJECTS; i++) {
            assert_true(!f.subjects[i].stayed || f.subjects[i].seen);
        }
        close_list(&f);
    }
}

/* A peer that is gone: the walk's own visitor takes its interest out of the list, and nothing else. */
TEST(visitor_may_withdraw)
{
    struct fixture f;
    open_list(&f, 5);
    f.sweeps = true;
    for (uint32_t i = 0; i < SUBJECTS; i++) {
        struct rb_slice text = rb_slice_text(f.subjects[i].text);
        assert_int_equal(
            rb_sublist_remote(f.list, text, i % 5 == 0 ? RB_S("q") : RB_S(""), RB_DEST_PEERS, 1),
            RB_OK);
        if (i % 3 == 0) {
            assert_int_equal(rb_sublist_remote(f.list, text, RB_S(""), RB_DEST_PEERS + 1, 1),
                             RB_OK);
        }
    }
    struct rb_sublist_walk walk;
    rb_sublist_walk_begin(&walk, f.list);
    uint32_t steps = STEPS;
    while (rb_sublist_walk_on(&walk, see, &f, &steps)) {
        steps = STEPS;
    }
    struct rb_sublist_stats stats;
    rb_sublist_stats(f.list, &stats);
    assert_int_equal(stats.node_count, SUBJECTS / 3);
    close_list(&f);
}

/* The list may go, or the walk be given up, at any time. */
TEST(ends_early)
{
    struct fixture f;
    struct rb_sublist_walk first, second;
    uint32_t steps = 5;
    open_list(&f, 9);
    for (uint32_t i = 0; i < 100; i++) {
        add(&f, &f.subjects[i]);
    }
    rb_sublist_walk_begin(&first, f.list);
    rb_sublist_walk_begin(&second, f.list);
    assert_true(rb_sublist_walk_on(&first, see, &f, &steps));
    rb_sublist_walk_end(&first);
    rb_sublist_walk_end(&first);
    rb_sublist_destroy(f.list);
    steps = 5;
    assert_false(rb_sublist_walk_on(&second, see, &f, &steps));
    assert_int_equal(f.budget.used_bytes, 0);
    free(f.subjects);
}
