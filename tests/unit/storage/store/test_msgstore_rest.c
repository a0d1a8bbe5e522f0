/* test_msgstore_rest.c - a small store that nobody uses gives its memory back, and whatever is done
 * to it next finds all of it there. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/msgstore.h"
#include "storage/index/index.h"
#include "store_rig.h"
#include "test.h"

#define ROUND_NS UINT64_C(4000000000)
#define RESTING_BYTES_MAX 4096u /* all that such a store counts in the budget */

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint64_t before; /* the budget without the store */
    uint64_t last;
};

static struct rb_slice text_of(char out[32], uint64_t seq)
{
    return rb_slice_of(out, (size_t)sprintf(out, "text.%llu.end", (unsigned long long)seq));
}

static void append(struct fixture *f, uint64_t count)
{
    for (; count > 0; count--) {
        char text[32];
        struct rb_slice own = text_of(text, ++f->last);
        struct rb_message message = {
            .seq = f->last, .time_ns = f->last * 1000, .subject = own, .payload = own
        };
        assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
    }
}

static void expect(struct fixture *f, uint64_t seq)
{
    char text[32];
    struct rb_message message;
    assert_int_equal(store_rig_get(&f->rig, f->store, seq, &message), RB_OK);
    assert_true(rb_slice_equal(message.subject, text_of(text, seq)));
    assert_true(rb_slice_equal(message.payload, message.subject));
}

static void pass_round(struct fixture *f)
{
    f->rig.now_ns += ROUND_NS;
    (void)store_rig_turn(&f->rig);
}

static uint64_t bytes_of(const struct fixture *f)
{
    return f->rig.budget.used_bytes - f->before;
}

static void let_rest(struct fixture *f)
{
    pass_round(f);
    pass_round(f);
    assert_in_range(bytes_of(f), 1, RESTING_BYTES_MAX);
}

static int setup(void **state)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    store_rig_init(&f->rig, 5);
    f->before =
        f->rig.budget.used_bytes + 2 * RB_PAGE_BYTES; /* the home takes two with its first store */
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    append(f, 3);
    assert_true(bytes_of(f) > RB_PAGE_BYTES);
    let_rest(f);
    *state = f;
    return 0;
}

static int teardown(void **state)
{
    struct fixture *f = *state;
    struct rb_msgstore_home_stats stats;
    store_rig_close(&f->rig, f->store);
    store_rig_settle(&f->rig);
    rb_msgstore_home_stats(f->rig.home, &stats);
    assert_int_equal(stats.index_bytes, 0);
    assert_int_equal(f->rig.damage_count, 0);
    store_rig_deinit(&f->rig);
    free(f);
    return 0;
}

TEST_FIXTURE(setup, teardown);

TEST(a_read_wakes_it)
{
    struct fixture *f = *state;
    expect(f, 2);
    assert_true(bytes_of(f) > RB_PAGE_BYTES);
    let_rest(f); /* and it is closed so */
}

TEST(a_store_in_use_does_not_rest)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < 4; i++) {
        append(f, 1);
        pass_round(f);
        assert_true(bytes_of(f) > RB_PAGE_BYTES);
    }
    for (uint64_t seq = 1; seq <= f->last; seq++) {
        expect(f, seq);
    }
}

TEST(a_checkpoint_has_all_of_it)
{
    struct fixture *f = *state;
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("blob")), RB_OK);
    store_rig_cut(&f->rig, true);
    assert_int_equal(store_rig_open(&f->rig, "stream", &f->store), RB_OK);
    for (uint64_t seq = 1; seq <= f->last; seq++) {
        expect(f, seq);
    }
}

TEST(an_erased_message_never_reaches_the_disk)
{
    struct fixture *f = *state;
    assert_true(rb_msgstore_remove(f->store, 2, true));
    store_rig_settle(&f->rig);
    let_rest(f);
    assert_int_equal(store_rig_checkpoint(&f->rig, f->store, 1, RB_S("blob")), RB_OK);
    assert_true(store_rig_on_disk(&f->rig, "text.3.endtext.3.end"));
    assert_false(store_rig_on_disk(&f->rig, "text.2.endtext.2.end"));
}

/* Waking cannot be refused: the memory is the store's all the time. */
TEST(it_wakes_without_a_budget)
{
    struct fixture *f = *state;
    uint64_t limit = f->rig.budget.limit_bytes;
    f->rig.budget.limit_bytes = f->rig.budget.used_bytes;
    expect(f, 3);
    f->rig.budget.limit_bytes = limit;
}

TEST(a_full_page_stays_as_it_is)
{
    struct fixture *f = *state;
    append(f, 600);
    store_rig_settle(&f->rig);
    for (uint32_t i = 0; i < 3; i++) {
        pass_round(f);
    }
    assert_true(bytes_of(f) > RB_PAGE_BYTES);
    for (uint64_t seq = 1; seq <= f->last; seq++) {
        expect(f, seq);
    }
}
