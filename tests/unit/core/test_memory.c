/* test_memory.c - clients that use the memory budget up, and a stranger beside them. */
#include "core/conn/buffers.h"
#include "core/conn/sockets.h"
#include "shards_rig.h"

#define BUDGET_BYTES (6u << 20)
#define CROWD_MAX 8192
#define MILLISECOND_NS (SECOND_NS / 1000)
#define LOGIN "CONNECT {\"verbose\":false}\r\n"

static struct rb_budget_pool pool;
static struct rb_shortages shortages;
static struct rb_sim_peer *crowd[CROWD_MAX];
static uint32_t crowd_count;

static void wake(void *ctx, uint32_t shard)
{
}

static int setup(void **state)
{
    static struct rb_log log = { .fd = -1 };
    rb_shortages_init(&shortages, &log);
    rb_budget_pool_init(&pool, &(struct rb_budget_pool_options){ .total_bytes = BUDGET_BYTES,
                                                                 .shard_count = SHARDS,
                                                                 .wake = wake,
                                                                 .shortages = &shortages });
    return shards_rig_setup_in(state, &pool);
}

static void close_crowd(void)
{
    while (crowd_count > 0) {
        rb_sim_peer_close(crowd[--crowd_count], true);
    }
}

static int teardown(void **state)
{
    close_crowd();
    return shards_rig_teardown(state) != 0 || pool.buffer_bytes != 0;
}

TEST_FIXTURE(setup, teardown);

static uint64_t reported(enum rb_growth growth)
{
    return shortages.of[RB_RESOURCE_MEMORY][growth].count;
}

static void step(struct fixture *f)
{
    for (int i = 0; i < 4; i++) {
        turn(f);
        (void)rb_sim_net_leap(f->net, MILLISECOND_NS / 10);
    }
}

static struct rb_sim_peer *join(struct fixture *f, const char *text)
{
    assert_true(crowd_count < CROWD_MAX);
    assert_int_equal(rb_sim_peer_connect(f->net, 0, PORT, &crowd[crowd_count]), RB_OK);
    rb_sim_peer_send(crowd[crowd_count], rb_slice_text(text));
    step(f);
    return crowd[crowd_count++];
}

static bool hears(struct fixture *f, struct rb_sim_peer *peer, const char *part)
{
    char text[4096];
    pass(f, 10 * MILLISECOND_NS);
    text[rb_sim_peer_recv(peer, text, sizeof(text) - 1)] = '\0';
    return strstr(text, part) != NULL;
}

static void begin_publish(struct rb_sim_peer *peer, const char *subject, uint32_t bytes)
{
    static const uint8_t body[200000];
    char line[128];
    (void)snprintf(line, sizeof(line), "PUB %s %u\r\n", subject, bytes);
    rb_sim_peer_send(peer, rb_slice_text(line));
    rb_sim_peer_send(peer, rb_slice_of(body, bytes));
}

/* A message goes from the rig's client on one shard to those on both. */
static void exchange(struct fixture *f, uint32_t from, uint32_t bytes)
{
    f->heard_len[0] = f->heard_len[1] = 0;
    begin_publish(f->peers[from], "to", bytes);
    say(f, from, "\r\n");
    for (uint32_t i = 0; f->heard_len[0] < bytes || f->heard_len[1] < bytes; i++) {
        assert_true(i < 10000 && !rb_sim_peer_ended(f->peers[0]) &&
                    !rb_sim_peer_ended(f->peers[1]));
        step(f);
    }
}

/* All are on one shard, and each holds less than the stranger's message. */
TEST(stopped_subscribers_are_closed_and_no_stranger)
{
    enum { COUNT = 60 };
    struct fixture *const f = *state;
    char text[64];
    for (uint32_t i = 0; i < COUNT; i++) {
        (void)snprintf(text, sizeof(text), LOGIN "SUB %u 1\r\n", i);
        rb_sim_peer_stall(join(f, text), true);
        (void)join(f, LOGIN);
    }
    for (uint32_t round = 0; round < 20; round++) {
        for (uint32_t i = 0; i < COUNT; i++) {
            (void)snprintf(text, sizeof(text), "%u", i);
            begin_publish(f->peers[1], text, 10000);
            say(f, 1, "\r\n");
        }
        exchange(f, 0, 150000);
        exchange(f, 1, 100);
    }
    assert_in_range(reported(RB_GROWTH_RECEIVERS), COUNT / 2, COUNT - 1);
    assert_int_equal(reported(RB_GROWTH_CONNECTIONS), 0);
}

TEST(unfinished_messages_are_closed_and_no_stranger)
{
    enum { COUNT = 80 };
    struct fixture *const f = *state;
    for (uint32_t i = 0; i < COUNT; i++) {
        begin_publish(join(f, LOGIN), "nobody", 100000);
        if (i % 8 == 7) {
            exchange(f, 0, 150000);
        }
    }
    assert_in_range(reported(RB_GROWTH_CONNECTIONS), COUNT / 4, COUNT - 1);
}

TEST(a_client_may_pause_in_a_message_while_others_have_used_the_memory_up)
{
    static const uint8_t body[100000];
    static void *blocks[BUDGET_BYTES / 8192];
    struct fixture *const f = *state;
    uint32_t count = 0;
    say(f, 0, "PUB nobody 120000\r\n");
    rb_sim_peer_send(f->peers[0], rb_slice_of(body, sizeof(body)));
    pass(f, 5 * MILLISECOND_NS);
    rb_buffers_watch(conn_of(f, 0));
    while (rb_budget_left(&f->budgets[0]) > sizeof(body) / 2) {
        assert_non_null(blocks[count++] = rb_alloc(&f->budgets[0], 8192));
    }
    pass(f, 200 * MILLISECOND_NS);
    assert_int_equal(reported(RB_GROWTH_CONNECTIONS), 0);
    assert_int_equal(rb_buffers_pressure(conn_of(f, 0)->core), RB_PRESSURE_URGENT);
    pass(f, 200 * MILLISECOND_NS);
    assert_int_equal(reported(RB_GROWTH_CONNECTIONS), 1);
    while (count > 0) {
        rb_free(&f->budgets[0], blocks[--count], 8192);
    }
}

/* JetStream has room, an operator gets in, and the memory comes back when the crowd has left. */
static void expect_way_out(struct fixture *f)
{
    assert_true(rb_budget_has_room(&f->budgets[0], 16) && rb_budget_has_room(&f->budgets[1], 16));
    assert_true(hears(f, join(f, LOGIN "SUB a 1\r\nSUB b 2\r\nPUB b 0\r\n\r\n"), "MSG b 2"));
    exchange(f, 0, 1000);
    close_crowd();
    for (int i = 0; i < 3; i++) {
        pass(f, 5 * SECOND_NS);
    }
    assert_in_range(f->budgets[0].used_bytes + f->budgets[1].used_bytes, 0, BUDGET_BYTES / 4);
}

TEST(connections_are_refused_but_an_operator_gets_in)
{
    struct fixture *const f = *state;
    while (reported(RB_GROWTH_CONNECTIONS) == 0) {
        (void)join(f, LOGIN "SUB a 1\r\nUNSUB 1\r\n");
    }
    assert_true(hears(f, crowd[crowd_count - 1], "-ERR 'maximum connections exceeded'"));
    expect_way_out(f);
}

TEST(subscriptions_are_refused_but_an_operator_gets_some)
{
    struct fixture *const f = *state;
    struct rb_sim_peer *const peer = join(f, LOGIN);
    for (uint32_t i = 0; reported(RB_GROWTH_SUBSCRIPTIONS) == 0; i++) {
        char text[64];
        assert_true(i < BUDGET_BYTES / 64);
        (void)snprintf(text, sizeof(text), "SUB many.%u%s %u\r\n", i, i % 2 == 0 ? "" : ".*", i);
        rb_sim_peer_send(peer, rb_slice_text(text));
        if (i % 32 == 0) {
            step(f);
        }
    }
    assert_true(hears(f, peer, "-ERR 'maximum subscriptions exceeded'"));
    expect_way_out(f);
}

static uint32_t window_bytes, window_limit;

static struct rb_socket_usage fake_usage(struct rb_transport *t, struct rb_conn_id conn)
{
    return (struct rb_socket_usage){ .receive_bytes = window_bytes / 8,
                                     .window_bytes = window_bytes };
}

static void fake_limit(struct rb_transport *t, struct rb_conn_id conn, enum rb_socket_limit what,
                       uint32_t bytes)
{
    window_limit = what == RB_SOCKET_WINDOW ? bytes : window_limit;
}

TEST(receive_window_is_limited_only_while_it_is_too_large)
{
    static struct rb_transport_ops ops;
    struct fixture *const f = *state;
    ops = *f->transports[0]->ops;
    ops.usage = fake_usage;
    ops.limit = fake_limit;
    f->transports[0]->ops = &ops;
    rb_sockets_add(conn_of(f, 0));
    window_bytes = BUDGET_BYTES / 8;
    exchange(f, 0, 150000);
    assert_int_equal(window_limit, 0);
    window_bytes = BUDGET_BYTES;
    exchange(f, 0, 150000);
    assert_in_range(window_limit, BUDGET_BYTES / 8, BUDGET_BYTES / 4);
    const uint64_t used_bytes = f->budgets[0].used_bytes;
    window_bytes = 0;
    pass(f, 2 * SECOND_NS);
    assert_int_equal(window_limit, 0);
    assert_true(f->budgets[0].used_bytes <= used_bytes - BUDGET_BYTES / 8);
}

static struct rb_conn_id stranger;
static uint32_t stranger_bytes;

static struct rb_socket_usage stranger_has_input(struct rb_transport *t, struct rb_conn_id conn)
{
    return (struct rb_socket_usage){ .receive_bytes =
                                         conn.slot == stranger.slot ? stranger_bytes : 0 };
}

/* Its unfinished message is the oldest by far, and takes more than one shard's part of what may
 * wait. But the rest is in its socket, among `socket_bytes`. */
static bool outlasts_crowd(struct fixture *f, uint32_t socket_bytes)
{
    static const uint8_t body[120000];
    static struct rb_transport_ops ops;
    stranger_bytes = socket_bytes;
    ops = *f->transports[0]->ops;
    ops.usage = stranger_has_input;
    ops.limit = fake_limit;
    f->transports[0]->ops = &ops;
    stranger = conn_of(f, 0)->id;
    rb_sockets_add(conn_of(f, 0));
    say(f, 0, "PUB nobody 120100\r\n");
    rb_sim_peer_send(f->peers[0], rb_slice_of(body, sizeof(body)));
    step(f);
    rb_buffers_watch(conn_of(f, 0));
    pass(f, 5 * SECOND_NS);
    for (uint32_t i = 0; i < 80; i++) {
        begin_publish(join(f, LOGIN), "nobody", 100000);
        pass(f, 5 * MILLISECOND_NS);
    }
    assert_true(reported(RB_GROWTH_CONNECTIONS) > 0);
    return !rb_sim_peer_ended(f->peers[0]);
}

TEST(a_client_that_waits_for_the_shard_is_not_closed)
{
    assert_true(outlasts_crowd(*state, 2000));
}

TEST(a_client_is_closed_when_too_much_waits_for_the_shard)
{
    assert_false(outlasts_crowd(*state, RB_SOCKET_WINDOW_MIN));
}

TEST(a_vital_link_stays_however_much_waits_for_the_shard)
{
    conn_of(*state, 0)->client.vital = true;
    assert_true(outlasts_crowd(*state, RB_SOCKET_WINDOW_MIN));
}
