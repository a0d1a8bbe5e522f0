/* Chores: everybody has a turn, a turn's work is bounded, and the longest slice has a name. */
#include <string.h>

#include "base/chore.h"
#include "test.h"

struct counting {
    struct rb_chore chore;
    uint64_t left, done;
    uint64_t *clock_ns;
    uint64_t step_ns;
};

static uint64_t read_clock(void *ctx)
{
    return *(uint64_t *)ctx;
}

static bool count(struct rb_chore *chore, uint32_t steps)
{
    struct counting *own = RB_CONTAINER(chore, struct counting, chore);
    uint64_t now = own->left < steps ? own->left : steps;
    own->left -= now;
    own->done += now;
    *own->clock_ns += now * own->step_ns;
    return own->left > 0;
}

struct fixture {
    uint64_t clock_ns;
    struct rb_env env;
    struct rb_chores chores;
    struct rb_laps laps;
    struct counting first, second;
};

static void set_up(struct fixture *f, uint64_t first_steps, uint64_t second_steps)
{
    *f = (struct fixture){ .clock_ns = 1 };
    f->env = (struct rb_env){ .now_ns = read_clock, .ctx = &f->clock_ns };
    rb_chores_init(&f->chores);
    rb_laps_begin(&f->laps, f->clock_ns);
    rb_chore_init(&f->first.chore, "first", count);
    rb_chore_init(&f->second.chore, "second", count);
    f->first.left = first_steps;
    f->second.left = second_steps;
    f->first.clock_ns = f->second.clock_ns = &f->clock_ns;
}

TEST(chores_take_turns)
{
    struct fixture f;
    set_up(&f, 1000000, 3 * RB_CHORE_SLICE_STEPS);
    assert_false(rb_chores_run(&f.chores, &f.env, &f.laps));
    rb_chores_add(&f.chores, &f.first.chore);
    rb_chores_add(&f.chores, &f.first.chore); /* waits already */
    rb_chores_add(&f.chores, &f.second.chore);
    assert_true(rb_chores_run(&f.chores, &f.env, &f.laps));
    assert_int_equal(f.second.left, 0);
    assert_false(rb_chore_waits(&f.second.chore));
    assert_int_equal(f.first.done + f.second.done, RB_CHORE_TURN_STEPS);
    while (rb_chores_wait(&f.chores)) {
        assert_true(rb_chores_run(&f.chores, &f.env, &f.laps));
    }
    assert_int_equal(f.first.done, 1000000);
}

TEST(slow_steps_end_the_turn)
{
    struct fixture f;
    set_up(&f, 1000000, 0);
    f.first.step_ns = 1000;
    rb_chores_add(&f.chores, &f.first.chore);
    assert_true(rb_chores_run(&f.chores, &f.env, &f.laps));
    assert_true(f.clock_ns < RB_CHORE_TURN_NS + RB_CHORE_SLICE_STEPS * f.first.step_ns);
    assert_string_equal(f.laps.longest, "first");
    assert_int_equal(f.laps.longest_ns, RB_CHORE_SLICE_STEPS * f.first.step_ns);
    rb_chore_cancel(&f.first.chore);
    assert_false(rb_chores_run(&f.chores, &f.env, &f.laps));
}

/* Runs a pass in which each owner takes `owner_ns` and has more to do; the first one not reached. */
static struct rb_list *run_pass(struct fixture *f, struct rb_list *list, uint32_t count,
                                uint64_t owner_ns)
{
    struct rb_pass pass = rb_pass_of(&f->env, count);
    struct rb_list now;
    rb_list_init(&now);
    rb_list_splice(&now, list);
    for (struct rb_list *link; (link = rb_pass_next(&pass, &now, list)) != NULL;) {
        f->clock_ns += owner_ns;
        rb_list_append(list, link);
    }
    assert_true(rb_list_empty(&now));
    return list->next;
}

TEST(a_pass_leaves_the_rest_at_the_front)
{
    struct fixture f;
    struct rb_list list, owners[10];
    set_up(&f, 0, 0);
    rb_list_init(&list);
    for (uint32_t i = 0; i < 10; i++) {
        rb_list_init(&owners[i]);
        rb_list_append(&list, &owners[i]);
    }
    assert_ptr_equal(run_pass(&f, &list, 3, 0), &owners[3]);
    assert_ptr_equal(run_pass(&f, &list, 100, RB_PASS_NS / 4), &owners[7]);
    assert_ptr_equal(run_pass(&f, &list, 100, 50 * RB_PASS_NS), &owners[8]);
    assert_ptr_equal(run_pass(&f, &list, 100, 0), &owners[8]); /* each one once */
}
