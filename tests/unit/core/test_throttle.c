/* Publish rate limits of a whole server over a simulated network: exact rates and shares, in virtual time. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/conn/throttle.h"
#include "node.h"
#include "test.h"

#define CLIENTS 16
#define SAY(client, ...) rb_sim_peer_send(w.peers[client], rb_slice_text(SIM_TEXT(__VA_ARGS__)))

static struct throttle_world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct node node;
    struct rb_sim_peer *peers[CLIENTS];
    uint32_t peer_count;
} w;

static void pass_ms(uint32_t ms)
{
    for (const uint64_t end_ns = w.now_ns + ms * MS; w.now_ns < end_ns;) {
        (void)node_turn(&w.node);
        w.now_ns = rb_sim_net_leap(w.node.net, MS / 4);
    }
    assert_string_equal(w.failure, "");
}

/* The user "u" has limits of its own; "a" has only those of the account. */
static const char *config_of(const char *account, const char *user)
{
    static char text[1024];
    (void)snprintf(text, sizeof(text),
                   "ping_interval: '1s', ping_max: 1, accounts { A { limits { %s }, users [\n"
                   "{ user: a, password: p }, { user: u, password: p, limits { %s } }] } }\n",
                   account, user);
    return text;
}

static void begin_with(uint32_t shard_count, uint32_t recv_bytes_max, const char *config)
{
    const struct rb_sim_net_options net = { .seed = 1,
                                            .window_bytes = 1 << 16,
                                            .recv_bytes_max = recv_bytes_max };
    memset(&w, 0, sizeof(w));
    seed_begin(&w.seed, 1, false, w.failure, &w.now_ns);
    w.node.seed = &w.seed;
    w.node.shard_count = shard_count;
    w.node.whole_slices = true;
    assert_int_equal(rb_sim_net_create(&net, &w.node.net), RB_OK);
    w.now_ns = rb_sim_net_now(w.node.net);
    assert_true(node_start(&w.node, config));
    pass_ms(10);
}

static void begin(const char *account, const char *user)
{
    begin_with(3, 16384, config_of(account, user));
}

/* Also checks that the budgets are back at 0. */
static void end(void)
{
    node_end(&w.node);
    while (w.node.state != NODE_DOWN) {
        pass_ms(1);
    }
    while (w.peer_count > 0) {
        rb_sim_peer_close(w.peers[--w.peer_count], true);
    }
    rb_sim_net_destroy(w.node.net);
}

/* Clients have the cids 1, 2, ..., and the node deals them to its shards in turn. */
static uint32_t join(const char *user)
{
    const uint32_t client = w.peer_count++;
    assert_int_equal(rb_sim_peer_connect(w.node.net, 0, CLIENT_PORT, &w.peers[client]), RB_OK);
    SAY(client, "CONNECT {\"verbose\":false,\"headers\":true,\"user\":\"%s\",\"pass\":\"p\"}\r\n",
        user);
    pass_ms(10);
    return client;
}

static struct rb_conn *conn_of(uint32_t client)
{
    for (uint32_t i = 0; i < w.node.shard_count; i++) {
        RB_LIST_EACH (struct rb_conn, conn, &rb_shard_core(w.node.shards[i])->conns, link_all) {
            if (conn->client.cid == client + 1) {
                return conn;
            }
        }
    }
    fail_msg("client %u is closed", client);
    return NULL;
}

static uint64_t taken(uint32_t client)
{
    return conn_of(client)->client.in_msgs;
}

static void publish(uint32_t client, uint32_t size, uint32_t count)
{
    char *const text = malloc(size + 64);
    assert_non_null(text);
    const size_t len =
        (size_t)snprintf(text, size + 64, "PUB x %u\r\n%*s\r\n", size, (int)size, "");
    while (count-- > 0) {
        rb_sim_peer_send(w.peers[client], rb_slice_of(text, len));
    }
    free(text);
}

#define ASSERT_NEAR(value, wanted, percent)                                                        \
    assert_in_range(value, (wanted) * (100 - (percent)) / 100, (wanted) * (100 + (percent)) / 100)

/* The clients answer no PING, so they would also be stale within two seconds. */
static void expect_shares(uint32_t shard_count, uint32_t count, uint64_t rate, uint32_t seconds)
{
    uint64_t before[CLIENTS], sum = 0;
    begin_with(shard_count, 16384, config_of(SIM_TEXT("max_publish_rate: %u", (uint32_t)rate), ""));
    for (uint32_t i = 0; i < count; i++) {
        (void)join("a");
    }
    for (uint32_t i = 0; i < count; i++) {
        publish(i, 16, (uint32_t)(rate * (2 + 2 * seconds / count + 1)));
    }
    pass_ms(100);
    for (uint32_t i = 0; i < count; i++) {
        sum += before[i] = taken(i);
    }
    ASSERT_NEAR(sum, rate * 11 / 10, 2);
    pass_ms(seconds * 1000);
    for (uint32_t i = 0; i < count; i++) {
        ASSERT_NEAR(taken(i) - before[i], rate * seconds / count, count == 1 ? 1 : 5);
    }
    end();
}

TEST(a_burst_passes_and_then_flooders_share_the_rate_equally)
{
    expect_shares(1, 1, 1000, 10);
    expect_shares(1, 5, 1000, 3);
    expect_shares(4, 7, 100, 10);
    expect_shares(2, 3, 50000, 1);
}

TEST(a_flooder_delays_an_occasional_message_by_one_turn)
{
    begin("max_publish_rate: 1000", "");
    const uint32_t flooder = join("a"), other = join("a");
    publish(flooder, 16, 5000);
    pass_ms(50);
    for (uint32_t i = 1; i <= 100; i++) {
        publish(other, 16, 1);
        pass_ms(20);
        assert_int_equal(taken(other), i);
    }
    ASSERT_NEAR(taken(flooder) + taken(other), 3050, 1); /* it wastes nothing of its turns */
    end();
}

TEST(both_limits_of_user_and_account_hold)
{
    begin("max_publish_rate: 1000, max_publish_bytes_rate: 1MB", "max_publish_bytes_rate: 10k");
    const uint32_t first = join("u"), second = join("u"), other = join("a");
    publish(first, 100, 1000);
    publish(second, 100, 1000);
    pass_ms(50);
    publish(other, 100, 5000);
    pass_ms(1950);
    ASSERT_NEAR(taken(first) + taken(second), 300, 2);
    ASSERT_NEAR(taken(other), 2700, 1);
    assert_int_equal(rb_throttle_report_of(conn_of(other)).limit, RB_LIMIT_ACCOUNT_MSGS);
    end();
}

TEST(a_message_above_the_burst_passes_and_is_paid_off)
{
    begin("max_publish_bytes_rate: 10k", "");
    const uint32_t client = join("a");
    publish(client, 50000, 1);
    publish(client, 10, 1);
    pass_ms(20);
    assert_int_equal(taken(client), 1);
    pass_ms(3950);
    assert_int_equal(taken(client), 1);
    const struct rb_throttle_report report = rb_throttle_report_of(conn_of(client));
    assert_true(report.held && report.limit == RB_LIMIT_ACCOUNT_BYTES && report.rate == 10000);
    ASSERT_NEAR(report.held_ns, 3970 * MS, 1);
    assert_int_equal(report.total_ns, report.held_ns);
    pass_ms(60);
    assert_int_equal(taken(client), 2);
    end();
}

static void reload(const char *account)
{
    node_reload(&w.node, config_of(account, ""));
    while (w.node.reload != NULL) {
        pass_ms(1);
    }
}

TEST(a_reload_adds_raises_lowers_and_removes_a_limit)
{
    begin("", "");
    const uint32_t client = join("a");
    assert_null(conn_of(client)->client.throttle);
    reload("max_publish_bytes_rate: 1");
    publish(client, 1000, 1000);
    pass_ms(100);
    assert_int_equal(taken(client), 1);
    reload("max_publish_bytes_rate: 100k");
    pass_ms(1000);
    ASSERT_NEAR(taken(client), 100, 5);
    reload("max_publish_bytes_rate: 10k");
    const uint64_t before = taken(client);
    pass_ms(2000);
    ASSERT_NEAR(taken(client) - before, 20, 10);
    reload("max_publish_bytes_rate: 1");
    pass_ms(10);
    reload("");
    pass_ms(100);
    assert_int_equal(taken(client), 1000);
    assert_null(conn_of(client)->client.throttle);
    end();
}

TEST(a_held_client_moves_between_shards)
{
    begin("", "max_publish_rate: 100");
    const uint32_t client = join("u");
    publish(client, 100, 1000);
    for (uint32_t i = 0; i < 30; i++) {
        pass_ms(50);
        const uint32_t from = conn_of(client)->core->options.shard_index, to = (from + 1) % 3;
        assert_true(rb_shard_move_conn(w.node.shards[from], conn_of(client), to, RB_MOVE_NEAR));
        pass_ms(50);
        assert_int_equal(conn_of(client)->core->options.shard_index, to);
    }
    ASSERT_NEAR(taken(client), 400, 1);
    end();
}

/* A lease covers the first acks before anybody has looked at their mapping. */
TEST(renamed_acks_leave_the_burst_to_others)
{
    begin_with(
        1, 16384,
        "accounts { A { limits { max_publish_rate: 4000 }, users [{ user: a, password: p }]\n"
        "mappings { done: '$JS.ACK.S.C.1.1.1.1.0' } } }\n");
    const uint32_t client = join("a");
    for (uint32_t i = 0; i < 3900; i++) {
        SAY(client, "PUB done 4\r\n+ACK\r\nPUB done 0\r\n\r\nPUB x 0\r\n\r\n");
    }
    pass_ms(20);
    assert_int_equal(taken(client), 3 * 3900);
    assert_false(rb_throttle_was_held(conn_of(client), UINT32_MAX));
    end();
}

TEST(a_lease_neither_adds_to_the_burst_nor_keeps_any)
{
    begin_with(1, 16384, config_of("max_publish_rate: 10000", ""));
    for (uint32_t i = 0; i < 10; i++) { /* each leases ten messages, and uses one */
        publish(join("a"), 0, 1);
    }
    const uint32_t client = join("a");
    const uint64_t start_ns = w.now_ns;
    publish(client, 0, 20000);
    pass_ms(100);
    const uint64_t refilled = (w.now_ns - start_ns) * 10 / MS;
    assert_in_range(taken(client), 10000 - 20 + refilled, 10000 + 100 + refilled); /* and a turn */
    end();
}

TEST(a_held_message_is_the_same_wherever_the_input_was_cut)
{
    for (uint32_t recv_bytes = 1; recv_bytes <= 64; recv_bytes += 3) {
        static char wanted[1 << 16], got[1 << 16];
        size_t len = 0;
        begin_with(1, recv_bytes, config_of("max_publish_rate: 100", ""));
        const uint32_t client = join("a");
        pass_ms(50);
        publish(client, 0, 100);
        (void)rb_sim_peer_recv(w.peers[client], got, sizeof(got));
        SAY(client, "SUB s.* 1\r\n");
        for (int i = 0; i < 20; i++) {
            SAY(client, "PUB s.%d %d\r\n%*s\r\nHPUB  s.h r.%d 12 14\r\nNATS/1.0\r\n\r\n%02d\r\n", i,
                i, i, "", i, i);
            len += (size_t)snprintf(
                wanted + len, sizeof(wanted) - len,
                "MSG s.%d 1 %d\r\n%*s\r\nHMSG s.h 1 r.%d 12 14\r\nNATS/1.0\r\n\r\n%02d\r\n", i, i,
                i, "", i, i);
        }
        pass_ms(700);
        assert_true(rb_throttle_report_of(conn_of(client)).total_ns > 0);
        size_t got_len = 0;
        for (size_t more; (more = rb_sim_peer_recv(w.peers[client], got + got_len, 4096)) > 0;) {
            got_len += more;
        }
        got[got_len] = '\0';
        assert_string_equal(got, wanted);
        end();
    }
}
