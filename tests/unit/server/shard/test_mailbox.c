/* Mail between shards: records arrive whole and in order, blocks come back, sleepers are woken. */
#include <pthread.h>
#include <sched.h>

#include "base/steps.h"
#include "server/shard/mailbox.h"
#include "test.h"

struct fixture {
    struct rb_mail mail;
};

static int set_up(void **state)
{
    static struct fixture fixture;
    assert_int_equal(rb_mail_init(&fixture.mail, 3), RB_OK);
    *state = &fixture;
    return 0;
}

static int tear_down(void **state)
{
    struct fixture *f = *state;
    rb_mail_deinit(&f->mail);
    return 0;
}

TEST_FIXTURE(set_up, tear_down);

static void put_number(struct rb_mail *mail, uint32_t from, uint32_t to, uint64_t number)
{
    uint8_t *out = rb_mail_record(mail, from, to, sizeof(number));
    assert_non_null(out);
    memcpy(out, &number, sizeof(number));
}

/* Takes the oldest block of one producer, and leaves the others in their order. */
static struct rb_mail_block *take_one(struct rb_mail *mail, uint32_t from, uint32_t to)
{
    struct rb_mail_block *found = NULL, *newest = NULL;
    for (struct rb_mail_block *block = rb_mail_take(mail, to), *next; block != NULL; block = next) {
        next = block->next;
        if (found == NULL && block->from == from) {
            found = block;
        } else {
            block->next = newest;
            newest = block;
        }
    }
    atomic_store(&mail->boxes[to].inbox, newest);
    return found;
}

/* Nothing is seen before publish; then all records of the turn, in order. */
TEST(published_records_arrive_in_order)
{
    struct fixture *f = *state;
    put_number(&f->mail, 0, 1, 7);
    put_number(&f->mail, 0, 1, 8);
    assert_null(take_one(&f->mail, 0, 1));
    assert_false(rb_mail_publish(&f->mail, 0, 1));
    struct rb_mail_block *block = take_one(&f->mail, 0, 1);
    assert_non_null(block);
    assert_int_equal(block->len, 16);
    uint64_t numbers[2];
    memcpy(numbers, block->data, sizeof(numbers));
    assert_int_equal(numbers[0], 7);
    assert_int_equal(numbers[1], 8);
    assert_false(rb_mail_return(&f->mail, block));
    assert_null(take_one(&f->mail, 0, 1));
    assert_null(take_one(&f->mail, 0, 2));
}

/* A record larger than a block gets one of its own, behind what was queued before. */
TEST(large_record_keeps_its_place)
{
    struct fixture *f = *state;
    uint32_t large = 3 * RB_MAIL_BLOCK_BYTES;
    put_number(&f->mail, 2, 0, 1);
    uint8_t *out = rb_mail_record(&f->mail, 2, 0, large);
    assert_non_null(out);
    memset(out, 0xab, large);
    put_number(&f->mail, 2, 0, 3);
    (void)rb_mail_publish(&f->mail, 2, 0);
    const uint32_t expected[] = { 8, large, 8 };
    for (size_t i = 0; i < 3; i++) {
        struct rb_mail_block *block = take_one(&f->mail, 2, 0);
        assert_non_null(block);
        assert_int_equal(block->len, expected[i]);
        (void)rb_mail_return(&f->mail, block);
    }
    assert_null(take_one(&f->mail, 2, 0));
}

/* Room ends at the agreed number of blocks and comes back with the first one returned. */
TEST(room_ends_and_returns)
{
    struct fixture *f = *state;
    for (uint32_t i = 0; i < RB_MAIL_BLOCKS_MAX; i++) {
        assert_true(rb_mail_room(&f->mail, 0, 1, 1));
        put_number(&f->mail, 0, 1, i);
        (void)rb_mail_publish(&f->mail, 0, 1);
    }
    assert_false(rb_mail_room(&f->mail, 0, 1, 1));
    assert_true(rb_mail_room(&f->mail, 1, 0, 1)); /* the other direction has its own */
    struct rb_mail_block *block = take_one(&f->mail, 0, 1);
    (void)rb_mail_return(&f->mail, block);
    assert_true(rb_mail_room(&f->mail, 0, 1, 1));
    assert_false(rb_mail_room(&f->mail, 0, 1, 2));
}

enum { SMALL_BYTES = 24 }; /* the smallest record of a message */

/* Sends small records to shard 0 for as long as there is room; returns their number. */
static uint32_t flood(struct rb_mail *mail, uint32_t from)
{
    uint32_t count = 0;
    for (; rb_mail_room(mail, from, 0, 1); count++) {
        assert_non_null(rb_mail_record(mail, from, 0, SMALL_BYTES));
    }
    (void)rb_mail_publish(mail, from, 0);
    return count;
}

static void take_all(struct rb_mail *mail, uint32_t from)
{
    for (struct rb_mail_block *block; (block = take_one(mail, from, 0)) != NULL;) {
        (void)rb_mail_return(mail, block);
    }
}

TEST(room_ends_at_the_bytes_that_the_producer_allows)
{
    struct fixture *f = *state;
    f->mail.boxes[1].bytes_max = UINT64_C(100) * SMALL_BYTES;
    for (int round = 0; round < 2; round++) {
        assert_int_equal(flood(&f->mail, 1), 100);
        take_all(&f->mail, 1);
    }
}

/* What all other shards send to one that is late fits into one turn; a lone sender gets the whole limit. */
TEST_WITH(small_records_fit_into_a_turn, NULL, NULL)
{
    for (uint32_t shard_count = 2; shard_count <= 16; shard_count *= 2) {
        struct rb_mail mail;
        assert_int_equal(rb_mail_init(&mail, shard_count), RB_OK);
        for (int round = 0; round < 2; round++) {
            uint32_t count = flood(&mail, 1);
            assert_true(count >= RB_MAIL_RECORDS_MAX);
            for (uint32_t from = 2; from < shard_count; from++) {
                count += flood(&mail, from);
            }
            assert_true(count < RB_TURN_STEPS_MAX);
            for (uint32_t from = 1; from < shard_count; from++) {
                take_all(&mail, from);
            }
        }
        rb_mail_deinit(&mail);
    }
}

/* One shard's flood does not stop another that sends little, and a sender's own blocks give it room. */
TEST(room_depends_on_the_own_share)
{
    struct fixture *f = *state;
    (void)flood(&f->mail, 1);
    put_number(&f->mail, 2, 0, 1);
    (void)rb_mail_publish(&f->mail, 2, 0);
    assert_true(rb_mail_room(&f->mail, 2, 0, 1));
    assert_int_equal(1 + flood(&f->mail, 2), RB_MAIL_RECORDS_MAX / 2);
    take_all(&f->mail, 2);
    assert_true(rb_mail_room(&f->mail, 2, 0, 1));
    assert_false(rb_mail_room(&f->mail, 1, 0, 1));
}

/* Far beyond the agreement a record is refused, not lost and not written over another. */
TEST(record_refuses_without_bound)
{
    struct fixture *f = *state;
    uint32_t accepted = 0;
    while (rb_mail_record(&f->mail, 0, 1, RB_MAIL_BLOCK_BYTES) != NULL) {
        accepted++;
        assert_true(accepted <= 4 * RB_MAIL_BLOCKS_MAX);
    }
    (void)rb_mail_publish(&f->mail, 0, 1);
    uint32_t taken = 0;
    for (struct rb_mail_block *block; (block = take_one(&f->mail, 0, 1)) != NULL; taken++) {
        (void)rb_mail_return(&f->mail, block);
    }
    assert_int_equal(taken, accepted);
}

/* The bell: no sleep with mail waiting, one wake-up per sleep, one for a producer that waits for room. */
TEST(bell_rings_once_per_sleep)
{
    struct fixture *f = *state;
    assert_true(rb_mail_sleep(&f->mail, 1));
    put_number(&f->mail, 0, 1, 1);
    assert_true(rb_mail_publish(&f->mail, 0, 1));
    put_number(&f->mail, 2, 1, 1);
    assert_false(rb_mail_publish(&f->mail, 2, 1));
    assert_false(rb_mail_sleep(&f->mail, 1));

    struct rb_mail_block *block = take_one(&f->mail, 0, 1);
    assert_true(rb_mail_sleep(&f->mail, 0));
    assert_false(rb_mail_return(&f->mail, block)); /* nobody asked for room */
    block = take_one(&f->mail, 2, 1);
    rb_mail_want_room(&f->mail, 2);
    assert_true(rb_mail_sleep(&f->mail, 2));
    assert_true(rb_mail_return(&f->mail, block));
}

enum { NUMBERS = 200000 };

struct producer {
    struct rb_mail *mail;
    uint32_t from;
    pthread_t thread;
};

static void *produce(void *arg)
{
    const struct producer *self = arg;
    for (uint64_t i = 0; i < NUMBERS;) {
        if (!rb_mail_room(self->mail, self->from, 2, 1)) {
            (void)sched_yield();
            continue;
        }
        for (uint32_t k = 0; k < 37 && i < NUMBERS; k++) {
            put_number(self->mail, self->from, 2, i++);
        }
        (void)rb_mail_publish(self->mail, self->from, 2);
    }
    return NULL;
}

/* Three threads: every number of each producer arrives once and in order. */
TEST(numbers_cross_threads)
{
    struct fixture *f = *state;
    struct producer producers[2];
    uint64_t wanted[2] = { 0, 0 };
    for (uint32_t i = 0; i < 2; i++) {
        producers[i] = (struct producer){ .mail = &f->mail, .from = i };
        assert_int_equal(pthread_create(&producers[i].thread, NULL, produce, &producers[i]), 0);
    }
    while (wanted[0] < NUMBERS || wanted[1] < NUMBERS) {
        for (struct rb_mail_block *block = rb_mail_take(&f->mail, 2), *next; block != NULL;
             block = next) {
            next = block->next;
            for (uint32_t at = 0; at < block->len; at += sizeof(uint64_t)) {
                uint64_t number;
                memcpy(&number, block->data + at, sizeof(number));
                assert_int_equal(number, wanted[block->from]++);
            }
            (void)rb_mail_return(&f->mail, block);
        }
        (void)sched_yield();
    }
    (void)pthread_join(producers[0].thread, NULL);
    (void)pthread_join(producers[1].thread, NULL);
}

/* The order is that of publishing, whoever has written first. */
TEST(blocks_arrive_as_they_were_published)
{
    struct fixture *f = *state;
    put_number(&f->mail, 0, 2, 1);
    put_number(&f->mail, 1, 2, 1);
    (void)rb_mail_publish(&f->mail, 1, 2);
    (void)rb_mail_publish(&f->mail, 0, 2);
    struct rb_mail_block *first = rb_mail_take(&f->mail, 2), *second = first->next;
    assert_int_equal(first->from, 1);
    assert_int_equal(second->from, 0);
    assert_null(second->next);
    (void)rb_mail_return(&f->mail, first);
    (void)rb_mail_return(&f->mail, second);
}
