/* Groups: nothing is applied before it is durable, order is kept when the log is full, what fails is told; and no memory is
 * allocated once the traffic has found its size. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "js/group/group.h"
#include "js/js.h"
#include "log_rig.h"
#include "test.h"

#define WAITERS 2000

struct waiter {
    struct rb_js_waiter waiter;
    struct fixture *fixture;
    uint32_t number;
};

struct fixture {
    struct rig rig;
    struct rb_js_pools pools;
    struct rb_list ready;
    struct rb_histogram commit_ns;
    struct rb_js_group group;
    struct waiter waiters[WAITERS];
    uint64_t applied[WAITERS]; /* seq of the commands, in order */
    uint32_t applied_count, done_count, failed_count;
    enum rb_err failure;
    uint32_t outcome;
    uint64_t long_seq; /* this command is not finished when apply() returns */
};

static void apply(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome)
{
    struct fixture *f = owner;
    assert_int_equal(index, f->group.applied);
    f->applied[f->applied_count++] = command->deletion.seq;
    f->outcome = (uint32_t)command->deletion.seq;
    *ret_outcome = &f->outcome;
    if (command->deletion.seq == f->long_seq) {
        rb_js_group_suspend(&f->group);
    }
}

static void done(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct waiter *own = (struct waiter *)waiter;
    struct fixture *f = own->fixture;
    if (err == RB_OK) {
        assert_int_equal(*(const uint32_t *)outcome, own->number);
        f->done_count++;
    } else {
        assert_null(outcome);
        f->failed_count++;
        f->failure = err;
    }
}

static void written(struct rig *rig, struct rb_wal_write *write, enum rb_err err)
{
    if (write->tag == RB_JS_WRITE_ENTRY) {
        rb_js_group_written(write);
    }
}

static struct fixture *make(bool with_log, bool lazy)
{
    struct fixture *f = calloc(1, sizeof(*f));
    assert_non_null(f);
    rig_init_sim(&f->rig, 3);
    f->rig.on_written = written;
    assert_int_equal(rig_open(&f->rig), RB_OK);
    rb_js_pools_init(&f->pools, &f->rig.budget);
    rb_list_init(&f->ready);
    struct rb_js_group_options options = { .log = with_log ? f->rig.log : NULL,
                                           .pools = &f->pools,
                                           .env = &f->rig.env,
                                           .ready = &f->ready,
                                           .commit_ns = &f->commit_ns,
                                           .lazy = lazy,
                                           .id = 9,
                                           .owner = f,
                                           .apply = apply };
    rb_js_group_init(&f->group, &options);
    return f;
}

static void end(struct fixture *f)
{
    rb_js_group_deinit(&f->group);
    rb_js_pools_deinit(&f->pools);
    rig_close(&f->rig);
    rig_deinit(&f->rig);
    free(f);
}

static enum rb_err propose(struct fixture *f, uint32_t number, struct rb_slice text)
{
    struct rb_command command = { .type = RB_COMMAND_DELETE,
                                  .deletion = { .seq = number, .previous_total = text } };
    struct waiter *waiter = &f->waiters[number];
    *waiter = (struct waiter){ .waiter = { done }, .fixture = f, .number = number };
    return rb_js_group_propose(&f->group, &command, &waiter->waiter);
}

static void turn_groups(struct fixture *f)
{
    for (struct rb_list *link; (link = rb_list_pop(&f->ready)) != NULL;) {
        rb_js_group_turn(RB_CONTAINER(link, struct rb_js_group, link));
        if (!rb_list_empty(&f->ready) && f->ready.next == link) {
            break; /* it waits for the log */
        }
    }
}

static void settle(struct fixture *f)
{
    for (int i = 0; i < 100000 && f->group.pending_count > 0; i++) {
        turn_groups(f);
        rig_turn(&f->rig);
    }
}

TEST(durable_first)
{
    struct fixture *f = make(true, false);
    rb_sim_disk_hold(f->rig.disk, true);
    for (uint32_t i = 1; i <= 100; i++) {
        assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
    }
    for (int i = 0; i < 100; i++) {
        turn_groups(f);
        rig_turn(&f->rig);
    }
    assert_int_equal(f->applied_count, 0);
    assert_int_equal(f->done_count, 0);
    rb_sim_disk_hold(f->rig.disk, false);
    settle(f);
    assert_int_equal(f->done_count, 100);
    for (uint32_t i = 0; i < 100; i++) {
        assert_int_equal(f->applied[i], i + 1);
    }
    assert_int_equal(rb_counter_get(&f->commit_ns.count), 100);
    end(f);
}

/* The log's queue is small: what it refuses for now goes out later, in order. */
TEST(full_log_keeps_order)
{
    struct fixture *f = make(true, false);
    static uint8_t body[6000];
    for (uint32_t i = 1; i < 200; i++) {
        assert_int_equal(propose(f, i, rb_slice_of(body, i % 7 == 0 ? sizeof(body) : 10)), RB_OK);
    }
    assert_non_null(f->group.unsent);
    settle(f);
    assert_int_equal(f->done_count, 199);
    for (uint32_t i = 0; i < 199; i++) {
        assert_int_equal(f->applied[i], i + 1);
    }
    end(f);
}

/* What the log refuses for good takes those behind it along, and no index. */
TEST(refused_use_no_index)
{
    struct fixture *f = make(true, false);
    static uint8_t body[16 << 20]; /* needs a larger file than the disk has room for */
    rb_sim_disk_set(f->rig.disk, &(struct rb_sim_disk_options){ .capacity_bytes = sizeof(body) });
    for (uint32_t i = 1; i < 200; i++) {
        assert_int_equal(propose(f, i, rb_slice_of(body, i % 7 == 0 ? 6000 : 10)), RB_OK);
    }
    uint64_t taken = f->group.last;
    assert_in_range(taken, 1, 198);
    assert_int_equal(rb_js_group_newest(&f->group), 199);
    assert_int_equal(propose(f, 200, rb_slice_of(body, sizeof(body))), RB_OK);
    assert_int_equal(propose(f, 201, RB_S("x")), RB_OK);
    while (f->group.pending_count > 0) {
        turn_groups(f);
        rig_turn(&f->rig);
        assert_true(f->group.last >= taken);
        taken = f->group.last;
    }
    assert_int_equal(f->done_count, 199);
    assert_int_equal(f->failed_count, 2);
    assert_int_equal(f->group.last, 199);
    assert_int_equal(propose(f, 202, RB_S("x")), RB_OK);
    settle(f);
    assert_int_equal(f->group.applied, 200);
    assert_false(rb_js_group_busy(&f->group));
    end(f);
}

TEST(bounds)
{
    struct fixture *f = make(true, false);
    static uint8_t big[RB_WAL_BODY_MAX];
    f->group.options.pending_max = 3;
    assert_int_equal(propose(f, 1, rb_slice_of(big, sizeof(big))), RB_ERR_LIMIT);
    for (uint32_t i = 1; i <= 3; i++) {
        assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
    }
    assert_int_equal(propose(f, 4, RB_S("x")), RB_ERR_FULL);
    settle(f);
    assert_int_equal(f->done_count, 3);
    f->group.options.pending_bytes_max = 100;
    assert_int_equal(propose(f, 4, rb_slice_of(big, 90)), RB_OK);
    assert_int_equal(propose(f, 5, rb_slice_of(big, 90)), RB_ERR_FULL);
    settle(f);
    assert_int_equal(f->done_count, 4);
    assert_int_equal(f->failed_count, 0);
    end(f);
}

TEST(failing_log)
{
    struct fixture *f = make(true, false);
    assert_int_equal(propose(f, 1, RB_S("x")), RB_OK);
    settle(f);
    rb_sim_disk_fail_next(f->rig.disk, RB_DISK_WRITE, RB_ERR_IO);
    for (uint32_t i = 2; i <= 50; i++) {
        assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
    }
    settle(f);
    assert_int_equal(f->done_count, 1);
    assert_int_equal(f->failed_count, 49);
    assert_int_equal(f->failure, RB_ERR_IO);
    assert_int_equal(f->applied_count, 1);
    assert_int_equal(propose(f, 60, RB_S("x")), RB_ERR_IO);
    end(f);
}

/* A group that ends applies nothing more, though its writes succeed. */
TEST(stopped)
{
    struct fixture *f = make(true, false);
    for (uint32_t i = 1; i <= 20; i++) {
        assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
    }
    rb_js_group_stop(&f->group, RB_ERR_CANCELED);
    settle(f);
    assert_int_equal(f->applied_count, 0);
    assert_int_equal(f->failed_count, 20);
    assert_int_equal(f->failure, RB_ERR_CANCELED);
    end(f);
}

/* The leader is elsewhere: what the log has may still be committed, but nobody here waits for it. */
TEST(yielded)
{
    struct fixture *f = make(true, false);
    static uint8_t body[6000];
    for (uint32_t i = 1; i < 200; i++) {
        assert_int_equal(propose(f, i, rb_slice_of(body, i % 7 == 0 ? sizeof(body) : 10)), RB_OK);
    }
    uint64_t taken = f->group.last;
    assert_true(taken < 199);
    rb_js_group_yield(&f->group, RB_ERR_CANCELED);
    assert_int_equal(f->failed_count, 199);
    assert_int_equal(f->failure, RB_ERR_CANCELED);
    settle(f);
    assert_int_equal(f->applied_count, taken);
    assert_int_equal(f->done_count, 0);
    assert_int_equal(propose(f, 500, RB_S("x")), RB_OK);
    settle(f);
    assert_int_equal(f->applied[taken], 500);
    assert_int_equal(f->done_count, 1);
    end(f);
}

TEST(memory_commits_at_turn_end)
{
    struct fixture *f = make(false, false);
    assert_int_equal(propose(f, 1, RB_S("x")), RB_OK);
    assert_int_equal(propose(f, 2, RB_S("x")), RB_OK);
    assert_int_equal(f->applied_count, 0);
    turn_groups(f);
    assert_int_equal(f->done_count, 2);
    assert_int_equal(f->group.pending_count, 0);
    end(f);
}

TEST(lazy_commits_before_the_disk)
{
    struct fixture *f = make(true, true);
    rb_sim_disk_hold(f->rig.disk, true);
    assert_int_equal(propose(f, 1, RB_S("x")), RB_OK);
    assert_int_equal(propose(f, 2, RB_S("x")), RB_OK);
    assert_int_equal(f->applied_count, 0);
    turn_groups(f);
    assert_int_equal(f->done_count, 2);
    assert_int_equal(f->group.pending_count, 2); /* their writes are on the way */
    rb_sim_disk_hold(f->rig.disk, false);
    settle(f);
    assert_int_equal(f->group.pending_count, 0);
    assert_int_equal(f->done_count, 2);
    end(f);
}

/* A command that takes long holds those behind it, also when they are durable, and is answered first. */
TEST(suspended_command_is_finished_first)
{
    for (int kind = 0; kind < 3; kind++) {
        struct fixture *f = make(kind > 0, kind == 2);
        f->long_seq = 5;
        for (uint32_t i = 1; i <= 1500; i++) {
            assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
        }
        for (int i = 0; i < 2000; i++) {
            turn_groups(f);
            rig_turn(&f->rig);
        }
        assert_int_equal(f->applied_count, 5);
        assert_int_equal(f->done_count, 4);
        assert_int_equal(f->group.pending_count, 1496);
        assert_int_equal(f->group.applied, 5);
        assert_int_equal(f->group.committed, kind == 0 ? 5 : 1500);
        f->outcome = 5;
        rb_js_group_resume(&f->group, &f->outcome);
        assert_int_equal(f->done_count, 5);
        settle(f);
        assert_int_equal(f->done_count, 1500);
        assert_int_equal(f->failed_count, 0);
        for (uint32_t i = 0; i < 1500; i++) {
            assert_int_equal(f->applied[i], i + 1);
        }
        end(f);
    }
}

/* Whoever waits for an unfinished command, or behind it, is told when the group stops. */
TEST(suspended_group_can_stop)
{
    for (int kind = 0; kind < 3; kind++) {
        struct fixture *f = make(kind > 0, kind == 2);
        f->long_seq = 2;
        for (uint32_t i = 1; i <= 20; i++) {
            assert_int_equal(propose(f, i, RB_S("x")), RB_OK);
        }
        for (int i = 0; i < 100; i++) {
            turn_groups(f);
            rig_turn(&f->rig);
        }
        assert_int_equal(f->done_count, 1);
        rb_js_group_stop(&f->group, RB_ERR_CANCELED);
        assert_false(rb_js_group_suspended(&f->group));
        settle(f);
        assert_int_equal(f->applied_count, 2);
        assert_int_equal(f->done_count, 1);
        assert_int_equal(f->failed_count, 19);
        end(f);
    }
}

TEST(nothing_is_allocated)
{
    struct fixture *f = make(true, false);
    uint64_t before = 0;
    for (uint32_t round = 0; round < 20; round++) {
        f->applied_count = f->done_count = 0;
        for (uint32_t i = 1; i < 100; i++) {
            assert_int_equal(propose(f, i, rb_slice_of(f->waiters, 50 + i * 3)), RB_OK);
        }
        settle(f);
        if (round == 0) {
            before = f->pools.allocations;
            assert_true(before > 0);
        }
    }
    assert_int_equal(f->pools.allocations, before);
    end(f);
}

/* A disk that writes `rate` bytes a second, and publishers who offer as much as is taken. The longest wait of the last second. */
static uint64_t offer(struct rb_js_pace *pace, uint64_t *now_ns, uint64_t rate, uint32_t seconds)
{
    enum { BYTES = 10000 };
    static uint64_t proposed_ns[1 << 18];
    uint64_t first = 0, next = 0, longest_ns = 0, step_ns = BYTES * UINT64_C(1000000000) / rate;
    uint64_t end_ns = *now_ns + seconds * UINT64_C(1000000000);
    while (*now_ns < end_ns || first < next) {
        while (*now_ns < end_ns && next - first < 1 << 18 && rb_js_pace_allows(pace, BYTES)) {
            proposed_ns[next++ % (1 << 18)] = *now_ns;
            rb_js_pace_add(pace, BYTES, *now_ns);
        }
        *now_ns += step_ns;
        uint64_t waited_ns = *now_ns - proposed_ns[first++ % (1 << 18)];
        rb_js_pace_remove(pace, BYTES);
        rb_js_pace_written(pace, BYTES, waited_ns, *now_ns);
        longest_ns = waited_ns > longest_ns && *now_ns + UINT64_C(1000000000) > end_ns ? waited_ns
                                                                                       : longest_ns;
    }
    return longest_ns;
}

/* What waits for a slow disk is what it writes in a few seconds; a fast one gets its work back. */
/* A memory stream gets a log when it gains replicas, and loses it if that fails. */
TEST(pending_commands_follow_the_log)
{
    struct rb_js_pace pace = { 0 };
    struct fixture *f = make(false, false);
    rb_js_group_pause(&f->group, true);
    assert_int_equal(propose(f, 1, RB_S("x")), RB_OK);
    rb_js_group_set_log(&f->group, f->rig.log, &pace);
    assert_int_equal(propose(f, 2, RB_S("x")), RB_OK);
    assert_int_equal(f->group.pending_count, 2);
    assert_int_equal(pace.unapplied_bytes, f->group.pending_bytes);
    rb_js_group_set_log(&f->group, NULL, NULL);
    assert_int_equal(pace.unapplied_bytes, 0);
    rb_js_group_set_log(&f->group, f->rig.log, &pace);
    rb_js_group_pause(&f->group, false);
    settle(f);
    assert_int_equal(f->done_count, 2);
    assert_int_equal(pace.unapplied_bytes, 0);
    end(f);
}

TEST(pace_is_that_of_the_disk)
{
    struct rb_js_pace pace = { 0 };
    uint64_t now_ns = 1;
    assert_true(rb_js_pace_allows(&pace, 60 << 20));
    assert_true(offer(&pace, &now_ns, 4 << 20, 60) < UINT64_C(4000000000));
    assert_false(pace.window_bytes > 16 << 20);
    assert_int_equal(pace.waiting_bytes, 0);
    assert_true(rb_js_pace_allows(&pace, 60 << 20)); /* one alone */
    (void)offer(&pace, &now_ns, 400 << 20, 10);
    assert_true(pace.window_bytes > 100 << 20);
}

/* A group that is alone again has entries in its log that its members wrote for themselves. They use
 * up an index; other unknown commands are refused. */
TEST(own_entries_are_passed)
{
    struct fixture *f = make(true, false);
    struct rb_wal_record record = { .kind = RB_WAL_ENTRY, .type = RB_JS_ENTRY_TERM, .index = 1 };
    assert_int_equal(rb_js_group_replay(&f->group, &record), RB_OK);
    record = (struct rb_wal_record){ .kind = RB_WAL_ENTRY, .type = 200, .index = 2 };
    assert_int_equal(rb_js_group_replay(&f->group, &record), RB_ERR_CORRUPT);
    assert_int_equal(f->group.applied, 1);
    assert_int_equal(f->applied_count, 0);
    assert_true(rb_js_group_status(&f->group).leads);
    end(f);
}
