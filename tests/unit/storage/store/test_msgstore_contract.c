/* Rules of ringbus/msgstore.h on a few messages: the answers of the index, and what a checkpoint keeps. */
#include "store_rig.h"
#include "test.h"

struct fixture {
    struct store_rig rig;
    struct rb_msgstore *store;
    uint64_t gone_count, gone_bytes;
    struct rb_slice gone_subject;
};

static void removed(void *owner, uint64_t seq, uint64_t bytes, struct rb_slice subject)
{
    struct fixture *f = owner;
    f->gone_count++;
    f->gone_bytes += bytes;
    f->gone_subject = subject;
}

static void open_store(struct fixture *f, const char *directory)
{
    assert_int_equal(store_rig_open(&f->rig, directory, &f->store), RB_OK);
    rb_msgstore_give(f->store, f, removed);
}

static void close_store(struct fixture *f)
{
    store_rig_close(&f->rig, f->store);
    store_rig_deinit(&f->rig);
}

static void append(struct fixture *f, uint64_t seq, const char *subject, const char *body)
{
    struct rb_message message = { .seq = seq,
                                  .time_ns = 1000 * seq,
                                  .subject = rb_slice_text(subject),
                                  .payload = rb_slice_text(body) };
    assert_int_equal(rb_msgstore_append(f->store, &message), RB_OK);
}

TEST(questions_are_answered)
{
    struct fixture f = { 0 };
    store_rig_init(&f.rig, 7);
    open_store(&f, NULL);
    append(&f, 1, "a.x", "one");
    append(&f, 2, "b", "two");
    append(&f, 5, "a.y", "five");
    append(&f, 6, "a.x", "six");
    struct rb_msgstore_state s;
    rb_msgstore_state(f.store, &s);
    assert_int_equal(s.messages, 4);
    assert_int_equal(s.bytes, 4 * 16 + 10 + 13);
    assert_int_equal(s.subjects, 3);
    assert_int_equal(s.deleted, 2);
    struct rb_slice filters[] = { RB_S("a.*"), RB_S("b") };
    assert_int_equal(rb_msgstore_count(f.store, filters, 1, 2), 2);
    assert_int_equal(rb_msgstore_last(f.store, filters, 2, 5), 5);
    assert_int_equal(rb_msgstore_first(f.store, filters, 2, 3), 5);
    assert_int_equal(rb_msgstore_next_gap(f.store, 1), 3);
    assert_int_equal(rb_msgstore_at_time(f.store, 2001), 5);
    struct rb_msgstore_subjects at = { 0 };
    struct rb_msgstore_subject subject;
    assert_int_equal(rb_msgstore_walk_subjects(f.store, filters[0], &at, NULL, &subject),
                     RB_MSGSTORE_FOUND);
    assert_true(rb_slice_equal(subject.subject, RB_S("a.x")));
    assert_int_equal(subject.count, 2);
    assert_int_equal(subject.last_seq, 6);
    assert_int_equal(rb_msgstore_walk_subjects(f.store, filters[0], &at, NULL, &subject),
                     RB_MSGSTORE_FOUND);
    assert_true(rb_slice_equal(subject.subject, RB_S("a.y")));
    assert_int_equal(rb_msgstore_walk_subjects(f.store, filters[0], &at, NULL, &subject),
                     RB_MSGSTORE_END);
    assert_int_equal(store_rig_purge(f.store, RB_S("a.x"), 0, 1), 1);
    assert_false(rb_msgstore_remove(f.store, 1, false));
    assert_int_equal(rb_msgstore_purge_below(f.store, 9), 3);
    assert_int_equal(f.gone_count, 4);
    assert_int_equal(f.gone_bytes, s.bytes);
    assert_int_equal(f.gone_subject.len, 0);
    rb_msgstore_state(f.store, &s);
    assert_int_equal(s.first_seq, 9);
    assert_int_equal(s.last_seq, 8);
    assert_int_equal(s.last_ns, 6000);
    close_store(&f);
}

/* Reopening finds the newest checkpoint that was reported, and nothing behind it. */
TEST(checkpoints_are_what_is_found)
{
    struct fixture f = { 0 };
    store_rig_init(&f.rig, 7);
    open_store(&f, "s");
    append(&f, 1, "a", "one");
    assert_int_equal(rb_msgstore_checkpoint(f.store, 10, RB_S("ten")), RB_OK);
    assert_int_equal(rb_msgstore_checkpoint(f.store, 10, RB_S("ten")), RB_ERR_BUSY);
    append(&f, 2, "a", "two");
    assert_true(store_rig_until(&f.rig, &f.rig.checkpointed, 1000));
    assert_int_equal(f.rig.checkpoint_index, 10);
    assert_int_equal(rb_msgstore_durable_index(f.store), 0);
    assert_int_equal(store_rig_checkpoint(&f.rig, f.store, 11, RB_S("eleven")), RB_OK);
    assert_int_equal(rb_msgstore_durable_index(f.store), 10);
    append(&f, 3, "a", "three");
    assert_int_equal(rb_msgstore_checkpoint(f.store, 12, RB_S("twelve")), RB_OK);
    store_rig_cut(&f.rig, true);
    open_store(&f, "s");
    struct rb_slice blob;
    assert_int_equal(rb_msgstore_restored(f.store, &blob), 11);
    assert_true(rb_slice_equal(blob, RB_S("eleven")));
    assert_int_equal(rb_msgstore_next(f.store, 2), 2);
    assert_int_equal(rb_msgstore_next(f.store, 3), 0);
    store_rig_destroy_store(&f.rig, f.store);
    open_store(&f, "s");
    assert_int_equal(rb_msgstore_restored(f.store, &blob), 0);
    assert_int_equal(rb_msgstore_next(f.store, 1), 0);
    close_store(&f);
}
