/* Gates: clients of any shard are held back by not reading from them, hear what is for them meanwhile, are not taken for dead, and go on.
 * The end of many clients at once needs the same. */
#include "shards_rig.h"

#include "base/steps.h"
#include "test.h"

TEST_FIXTURE(shards_rig_setup, shards_rig_teardown);

#define LINE "PUB in 100\r\n%0100d\r\n"
#define LINE_BYTES 114u

static uint64_t taken(struct fixture *f, uint32_t shard)
{
    return rb_counter_get(&rb_shard_stats(f->shards[shard])->in_msgs);
}

/* Sends 1000 messages through a gate that shard 0 closed for the client of `shard`; true: it waits there. */
static uint64_t flood(struct fixture *f, uint32_t shard)
{
    char line[256];
    uint64_t ticket = rb_gates_close(f->shared.gates, 0);
    assert_int_not_equal(ticket, 0);
    rb_gates_name(f->shared.gates, ticket, shard, conn_of(f, shard)->client.cid);
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(line, sizeof(line), LINE, i);
        say(f, shard, line);
    }
    pass(f, 1000000);
    assert_in_range(taken(f, shard), 1, (FREE_BYTES + 1000) / LINE_BYTES + 1);
    assert_int_equal(rb_counter_get(&rb_shard_stats(f->shards[shard])->stalled), 1);
    return ticket;
}

static void wait_and_go_on(struct fixture *f, uint32_t shard)
{
    uint64_t ticket = flood(f, shard), before = taken(f, shard);
    say(f, !shard, "PUB to 5\r\nhello\r\nPING\r\n");
    f->heard_len[0] = f->heard_len[1] = 0;
    pass(f, 1000000);
    assert_string_equal(f->heard[!shard], "MSG to 1 5\r\nhello\r\nPONG\r\n"); /* it is not held */
    assert_string_equal(f->heard[shard], "MSG to 1 5\r\nhello\r\n");
    pass(f, 20 * SECOND_NS); /* PINGs without an answer would have ended it long ago */
    assert_int_equal(taken(f, shard), before);
    assert_non_null(conn_of(f, shard));
    rb_gates_open(f->shared.gates, ticket);
    say(f, shard, "PING\r\n");
    pass(f, 1000000);
    assert_int_equal(taken(f, shard), 1000);
    assert_non_null(strstr(f->heard[shard], "PONG\r\n"));
    assert_false(rb_sim_peer_ended(f->peers[shard]));
}

TEST(held_on_the_same_shard)
{
    wait_and_go_on(*state, 0);
}

TEST(held_on_another_shard)
{
    wait_and_go_on(*state, 1);
}

/* The client goes, or the server ends it; the gate opens later. */
TEST(ends_while_held)
{
    struct fixture *f = *state;
    uint64_t ticket = flood(f, 1);
    rb_sim_peer_close(f->peers[1], true);
    f->peers[1] = NULL;
    rb_conn_want_end(conn_of(f, 1), RB_CLOSE_KICKED, false);
    pass(f, 2 * SECOND_NS);
    assert_null(conn_of(f, 1));
    rb_gates_open(f->shared.gates, ticket);
    pass(f, 1000000);
}

/* What a client said before it closed in order is carried out, then its connection ends. */
TEST(goes_in_order_while_held)
{
    struct fixture *f = *state;
    uint64_t ticket = rb_gates_close(f->shared.gates, 0);
    rb_gates_name(f->shared.gates, ticket, 1, conn_of(f, 1)->client.cid);
    for (int i = 0; i < (FREE_BYTES + 1000) / (int)LINE_BYTES; i++) {
        char line[256];
        (void)snprintf(line, sizeof(line), LINE, i);
        say(f, 1, line);
    }
    rb_sim_peer_close(f->peers[1], false);
    f->peers[1] = NULL;
    pass(f, SECOND_NS);
    assert_in_range(taken(f, 1), 1, FREE_BYTES / LINE_BYTES + 1000 / LINE_BYTES - 1);
    rb_gates_open(f->shared.gates, ticket);
    pass(f, SECOND_NS);
    assert_int_equal(taken(f, 1), (FREE_BYTES + 1000) / LINE_BYTES);
    assert_null(conn_of(f, 1));
}

/* The teardown stops the server with the gate closed. */
TEST(server_stops_meanwhile)
{
    (void)flood(*state, 0);
}

TEST(little_is_never_held)
{
    struct fixture *f = *state;
    uint64_t ticket = 0;
    for (int i = 0; i < 10; i++) { /* each time it may send a little */
        ticket = rb_gates_close(f->shared.gates, 1);
        rb_gates_name(f->shared.gates, ticket, 0, conn_of(f, 0)->client.cid);
        f->heard_len[0] = 0;
        for (int j = 0; j < 20; j++) {
            say(f, 0, "PUB in 100\r\n");
            char body[128];
            (void)snprintf(body, sizeof(body), "%0100d\r\n", j);
            say(f, 0, body);
        }
        say(f, 0, "PING\r\n");
        pass(f, 100000);
        assert_string_equal(f->heard[0], "PONG\r\n");
        rb_gates_open(f->shared.gates, ticket);
    }
    assert_int_equal(taken(f, 0), 200);
}

/* A server with a hundred thousand clients stops, and goes on to serve other shards meanwhile. */
TEST(many_end_in_slices)
{
    enum { CLIENTS = 2000 };
    struct fixture *f = *state;
    struct rb_sim_peer *peers[CLIENTS];
    for (uint32_t i = 0; i < CLIENTS; i++) {
        assert_int_equal(rb_sim_peer_connect(f->net, 0, PORT, &peers[i]), RB_OK);
    }
    pass(f, SECOND_NS / 10);
    assert_int_equal(atomic_load(&f->shared.conn_count), CLIENTS + SHARDS);
    rb_steps_limit(2 * CLIENTS);
    atomic_store(&f->shared.stopping, 1);
    for (uint32_t i = 0; i < 10 && atomic_load(&f->shared.conn_count) > 0; i++) {
        pass(f, SECOND_NS / 10);
    }
    rb_steps_limit(0);
    assert_int_equal(atomic_load(&f->shared.conn_count), 0);
    for (uint32_t i = 0; i < CLIENTS; i++) {
        rb_sim_peer_close(peers[i], true);
    }
}

TEST_WITH(tickets, NULL, NULL)
{
    struct rb_gates *gates;
    uint64_t all[RB_GATES_OF_SHARD];
    assert_int_equal(rb_gates_create(2, 1, &gates), RB_OK);
    for (uint32_t i = 0; i < RB_GATES_OF_SHARD; i++) {
        all[i] = rb_gates_close(gates, 1);
        assert_int_not_equal(all[i], 0);
        assert_true(i == 0 || all[i] != all[i - 1]);
    }
    assert_int_equal(rb_gates_close(gates, 1), 0);
    uint64_t other = rb_gates_close(gates, 0);
    rb_gates_name(gates, all[3], 1, 7);
    rb_gates_name(gates, other, 1, 7); /* the first one counts until it opens */
    assert_int_equal(rb_gates_ask(gates, 1, 7), all[3]);
    assert_int_equal(rb_gates_ask(gates, 0, 7), 0);
    assert_int_equal(rb_gates_ask(gates, 1, 8), 0);
    uint32_t openings = rb_gates_openings(gates);
    rb_gates_open(gates, all[3]);
    assert_int_equal(rb_gates_openings(gates), openings + 1);
    assert_int_equal(rb_gates_ask(gates, 1, 7), 0);
    uint64_t again = rb_gates_close(gates, 1);
    assert_int_not_equal(again, all[3]);
    assert_int_equal(rb_gates_ask(gates, 1, 7), 0); /* it was another closing */
    rb_gates_name(gates, other, 1, 7);
    assert_int_equal(rb_gates_ask(gates, 1, 7), other);
    rb_gates_destroy(gates);
}

/* The node ends as soon as each shard has counted as stopped once. */
TEST(a_stopped_shard_stays_stopped_when_a_client_arrives)
{
    struct fixture *f = *state;
    struct rb_sim_peer *late[SHARDS];
    rb_sim_peer_close(f->peers[1], true);
    f->peers[1] = NULL;
    pass(f, 1000);
    atomic_store(&f->shared.stopping, 1);
    (void)rb_shard_turn(f->shards[1], 0);
    assert_true(rb_shard_stopped(f->shards[1]));
    for (uint32_t i = 0; i < SHARDS; i++) {
        assert_int_equal(rb_sim_peer_connect(f->net, 0, PORT, &late[i]), RB_OK);
    }
    for (uint32_t i = 0; i < 10; i++) {
        (void)rb_sim_net_advance(f->net, 1000);
        (void)rb_shard_turn(f->shards[1], 0);
        assert_true(rb_shard_stopped(f->shards[1]));
    }
    assert_true(rb_sim_peer_ended(late[0]) || rb_sim_peer_ended(late[1]));
    for (uint32_t i = 0; i < SHARDS; i++) {
        rb_sim_peer_close(late[i], true);
    }
}
