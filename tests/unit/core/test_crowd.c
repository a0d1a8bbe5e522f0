/* test_crowd.c - thousands of receivers get their sends over many turns, and a stranger's goes first. */
#include "core/conn/conn.h"
#include "shards_rig.h"

static constexpr uint32_t COUNT = 6000; /* half on each shard */
static constexpr uint32_t ROOMS = 31;

static struct rb_sim_peer *crowd[COUNT];

static void step(struct fixture *f)
{
    (void)rb_sim_net_leap(f->net, SECOND_NS / 1000);
    turn(f);
}

static int setup(void **state)
{
    const int failed = shards_rig_setup(state);
    struct fixture *const f = *state;
    char text[1024];
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_int_equal(rb_sim_peer_connect(f->net, 0, PORT, &crowd[i]), RB_OK);
        (void)snprintf(text, sizeof(text),
                       "CONNECT {\"verbose\":false}\r\nSUB all 1\r\nSUB room.%u 2\r\n", i % ROOMS);
        rb_sim_peer_send(crowd[i], rb_slice_text(text));
        if (i % 100 == 0) {
            step(f);
        }
    }
    pass(f, SECOND_NS / 10);
    for (uint32_t i = 0; i < COUNT; i++) {
        assert_true(rb_sim_peer_recv(crowd[i], text, sizeof(text)) > 0);
    }
    f->heard_len[0] = f->heard_len[1] = 0;
    return failed;
}

static int teardown(void **state)
{
    for (uint32_t i = 0; i < COUNT; i++) {
        rb_sim_peer_close(crowd[i], true);
    }
    return shards_rig_teardown(state);
}

TEST_FIXTURE(setup, teardown);

static uint32_t count_served(void)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < COUNT; i++) {
        char text[256];
        count += rb_sim_peer_recv(crowd[i], text, sizeof(text)) > 0;
    }
    return count;
}

static void expect_before_crowd(struct fixture *f, uint32_t stranger)
{
    for (uint32_t i = 0; f->heard_len[stranger] == 0; i++) {
        assert_true(i < 100);
        step(f);
    }
    const uint32_t served_count = count_served();
    assert_in_range(served_count, 0, COUNT / 2);
    for (uint32_t i = 0; i < 100; i++) {
        step(f);
    }
    assert_int_equal(served_count + count_served(), COUNT);
}

TEST(a_message_behind_a_broadcast_does_not_wait_for_it)
{
    struct fixture *const f = *state;
    rb_sim_peer_send(f->peers[0], RB_S("PUB all 1\r\n!\r\nPUB to 1\r\n?\r\n"));
    expect_before_crowd(f, 1);
}

TEST(an_answer_behind_many_small_broadcasts_does_not_wait_for_them)
{
    static char text[ROOMS * 24];
    struct fixture *const f = *state;
    char *end = text;
    for (uint32_t i = 0; i < ROOMS; i++) {
        end += sprintf(end, "PUB room.%u 0\r\n\r\n", i);
    }
    (void)sprintf(end, "PING\r\n");
    rb_sim_peer_send(f->peers[0], rb_slice_text(text));
    expect_before_crowd(f, 0);
}
