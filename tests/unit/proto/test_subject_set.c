/* Sets of subjects answer as comparing with each member does. */
#include <stdio.h>
#include <string.h>

#include "proto/subject.h"
#include "base/subject_set.h"
#include "test.h"

#define SUBJECTS 60u

static uint64_t random_state = 1;

static uint32_t below(uint32_t limit)
{
    random_state = random_state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (uint32_t)(random_state >> 33) % limit;
}

static void make_subject(char out[32])
{
    static const char *const tokens[] = { "a", "b", "ab", "*", "a*", "*" };
    uint32_t count = 1 + below(4);
    out[0] = '\0';
    for (uint32_t i = 0; i < count; i++) {
        bool tail = i + 1 == count && below(4) == 0;
        (void)strcat(out, i == 0 ? "" : ".");
        (void)strcat(out, tail ? ">" : tokens[below(6)]);
    }
}

TEST(answers_are_those_of_each_member)
{
    struct rb_budget budget = { 0 };
    for (uint32_t round = 0; round < 3000; round++) {
        char subjects[SUBJECTS][32], asked[32];
        struct rb_subject_set set;
        uint32_t count = below(SUBJECTS), overlaps = 0, covers = 0;
        rb_subject_set_init(&set, &budget);
        make_subject(asked);
        for (uint32_t i = 0; i < count; i++) {
            make_subject(subjects[i]);
            assert_true(rb_subject_set_add(&set, rb_slice_text(subjects[i])));
            overlaps += rb_subject_overlap(rb_slice_text(asked), rb_slice_text(subjects[i]));
            covers += rb_subject_subset(rb_slice_text(asked), rb_slice_text(subjects[i]));
        }
        assert_int_equal(rb_subject_set_overlaps(&set, rb_slice_text(asked), UINT32_MAX), overlaps);
        assert_int_equal(rb_subject_set_covers(&set, rb_slice_text(asked), UINT32_MAX), covers);
        assert_int_equal(rb_subject_set_overlaps(&set, rb_slice_text(asked), 1), overlaps > 0);
        rb_subject_set_deinit(&set);
    }
    assert_int_equal(budget.used_bytes, 0);
}

/* Comparing each with each other would take minutes. */
TEST(long_lists_take_no_longer)
{
    static char subjects[100000][24];
    struct rb_budget budget = { 0 };
    struct rb_subject_set set;
    rb_subject_set_init(&set, &budget);
    for (uint32_t i = 0; i < 100000; i++) {
        (void)snprintf(subjects[i], sizeof(subjects[i]), i % 2 == 0 ? "k.%u.*.x" : "k.%u.>", i);
        assert_true(rb_subject_set_add(&set, rb_slice_text(subjects[i])));
    }
    for (uint32_t i = 0; i < 100000; i++) {
        assert_int_equal(rb_subject_set_overlaps(&set, rb_slice_text(subjects[i]), 2), 1);
        assert_int_equal(rb_subject_set_covers(&set, rb_slice_text(subjects[i]), 2), 1);
    }
    rb_subject_set_deinit(&set);
    assert_int_equal(budget.used_bytes, 0);
}

TEST(refused_memory_is_no_harm)
{
    struct rb_budget budget = { .limit_bytes = 20000 };
    char subjects[3000][16];
    struct rb_subject_set set;
    uint32_t added = 0;
    rb_subject_set_init(&set, &budget);
    for (; added < 3000; added++) {
        (void)snprintf(subjects[added], sizeof(subjects[added]), "s.%u", added);
        if (!rb_subject_set_add(&set, rb_slice_text(subjects[added]))) {
            break;
        }
    }
    assert_in_range(added, 10, 2999);
    rb_subject_set_deinit(&set);
    assert_int_equal(budget.used_bytes, 0);
}
