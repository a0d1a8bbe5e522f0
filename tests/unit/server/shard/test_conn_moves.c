/* Moves of a client between two simulated shards: what it keeps, when it stays, and what happens in
 * each stage. The simulators check the order and number of messages. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "client_moves.h"
#include "core/conn/conn.h"
#include "sim/drivers/disk.h"
#include "test.h"

#define CONFIG(pass)                                                                               \
    "server_name: n, system_account: SYS, max_pending: 100000, max_payload: 10000, accounts {\n"   \
    "A { users [{ user: a, password: " pass " }, { user: other, password: p },\n"                  \
    "           { user: answers, password: p, permissions { allow_responses: true } }]\n"          \
    "    imports [{ service { account: B, subject: ask } }] }\n"                                   \
    "B { users [{ user: b, password: p }], exports [{ service: ask }] }\n"                         \
    "SYS { users [{ user: sys, password: p }] } }\n"
#define SAY(client, ...) rb_sim_peer_send(w.peers[client], rb_slice_text(SIM_TEXT(__VA_ARGS__)))

enum { MOVER, OTHER }; /* the clients, and their first shards */

static struct moves_world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct node node;
    struct rb_sim_peer *peers[2];
} w;

static void pass_ms(uint32_t ms)
{
    for (uint32_t i = 0; i < 20 * ms; i++) {
        (void)node_turn(&w.node);
        w.now_ns = rb_sim_net_leap(w.node.net, MS / 20);
    }
}

/* What the client has got since the last call, and in the next 3 ms. */
static const char *heard(uint32_t client)
{
    static char text[1 << 20];
    size_t len = 0, more;
    do {
        pass_ms(3);
        len += more = rb_sim_peer_recv(w.peers[client], text + len, sizeof(text) - 1 - len);
    } while (more > 0);
    text[len] = '\0';
    return text;
}

static uint64_t disk_now(void *ctx)
{
    return w.now_ns;
}

static void begin_with(const char *config, const char *mover, const char *other)
{
    const struct rb_sim_net_options net = { .window_bytes = 16384, .recv_bytes_max = 4096 };
    const struct rb_sim_disk_options disk = { .now_ns = disk_now };
    memset(&w, 0, sizeof(w));
    seed_begin(&w.seed, 1, false, w.failure, &w.now_ns);
    w.node.seed = &w.seed;
    w.node.shard_count = 2;
    w.node.whole_slices = true;
    assert_int_equal(rb_sim_net_create(&net, &w.node.net), RB_OK);
    for (uint32_t i = 0; i < 2; i++) {
        assert_int_equal(rb_sim_disk_create(&disk, &w.node.disks[i]), RB_OK);
    }
    assert_true(node_start(&w.node, config));
    pass_ms(10);
    for (uint32_t i = MOVER; i <= OTHER; i++) {
        assert_int_equal(rb_sim_peer_connect(w.node.net, 0, CLIENT_PORT, &w.peers[i]), RB_OK);
        SAY(i,
            "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true,\"name\":\"n\","
            "\"user\":\"%s\",\"pass\":\"p\"}\r\nSUB to.%u 1\r\nPING\r\n",
            i == MOVER ? mover : other, i);
        assert_non_null(strstr(heard(i), "PONG"));
    }
}

static void begin(const char *mover, const char *other)
{
    begin_with(CONFIG("p"), mover, other);
}

/* Also checks that both budgets are back at 0. */
static void end(void)
{
    node_end(&w.node);
    pass_ms(10);
    assert_int_equal(w.node.state, NODE_DOWN);
    assert_string_equal(w.failure, "");
    rb_sim_peer_close(w.peers[MOVER], true);
    rb_sim_peer_close(w.peers[OTHER], true);
    rb_sim_net_destroy(w.node.net);
    rb_disk_destroy(w.node.disks[0]);
    rb_disk_destroy(w.node.disks[1]);
}

static struct rb_conn *mover_on(uint32_t shard)
{
    RB_LIST_EACH (struct rb_conn, conn, &rb_shard_core(w.node.shards[shard])->conns, link_all) {
        if (conn->client.cid == 1) {
            return conn;
        }
    }
    return NULL;
}

static void move(void)
{
    assert_true(rb_shard_move_conn(w.node.shards[0], mover_on(0), 1, RB_MOVE_NEAR));
}

static void move_until(uint32_t stage)
{
    move();
    for (uint32_t i = 0; rb_cut_stage(w.node.shared.conn_moves.phase) != stage; i++) {
        assert_true(i < 100);
        (void)rb_shard_turn(w.node.shards[i % 2], 0);
    }
}

static void assert_moves(uint64_t done, uint64_t given_up)
{
    const struct rb_move_stats *const stats =
        &rb_shard_stats(w.node.shards[0])->moves[RB_MOVE_CONN];
    assert_false(node_clients_move(&w.node));
    assert_int_equal(rb_counter_get(&stats->done[RB_MOVE_NEAR]), done);
    assert_int_equal(rb_counter_get(&stats->given_up), given_up);
}

static void assert_served_on(uint32_t shard)
{
    SAY(MOVER, "PUB to.0 1\r\nx\r\n");
    assert_string_equal(heard(MOVER), "MSG to.0 1 1\r\nx\r\n");
    assert_non_null(mover_on(shard));
    assert_null(mover_on(1 - shard));
}

static void flood(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        SAY(OTHER, "PUB to.0 182\r\n%182u\r\n", i); /* 200 bytes as a MSG */
    }
}

TEST(a_client_keeps_its_counts_and_causes_no_event)
{
    begin("a", "sys");
    SAY(OTHER, "SUB $SYS.ACCOUNT.A.> 2\r\n");
    assert_served_on(0);
    SAY(MOVER, "PUB to.0 2\r\ny");
    pass_ms(1);
    move();
    assert_string_equal(heard(OTHER), "");
    assert_moves(1, 0);
    SAY(MOVER, "z\r\nUNSUB 1 3\r\nPUB to.0 1\r\n3\r\nPUB to.0 1\r\n4\r\n");
    assert_string_equal(heard(MOVER), "MSG to.0 1 2\r\nyz\r\nMSG to.0 1 1\r\n3\r\n");
    assert_int_equal(mover_on(1)->client.in_msgs, 4);
    assert_int_equal(mover_on(1)->out_msgs, 3);
    assert_int_equal(rb_counter_get(&rb_shard_stats(w.node.shards[1])->conns), 2);
    pass_ms(2500);
    assert_string_equal(heard(MOVER), "PING\r\n");
    SAY(MOVER, "NONSENSE\r\n");
    assert_non_null(strstr(heard(OTHER), "$SYS.ACCOUNT.A.DISCONNECT"));
    end();
}

TEST(a_request_of_any_stage_may_be_answered_once)
{
    for (uint32_t stage = RB_CUT_IDLE; stage <= RB_CUT_CLEARING; stage++) {
        begin("answers", "other");
        move_until(stage);
        SAY(OTHER, "PUB to.0 to.1 0\r\n\r\n");
        assert_string_equal(heard(MOVER), "MSG to.0 1 to.1 0\r\n\r\n");
        assert_moves(1, 0);
        SAY(MOVER, "PUB to.1 1\r\n1\r\nPUB to.1 1\r\n2\r\n");
        assert_string_equal(heard(OTHER), "MSG to.1 1 1\r\n1\r\n");
        end();
    }
}

TEST(an_overtaken_repeat_is_known_after_a_move)
{
    begin("a", "other");
    SAY(MOVER, "PUB late in.1 0\r\n\r\nSUB late 2\r\nPUB late in.2 0\r\n\r\n");
    (void)heard(MOVER);
    move_until(RB_CUT_CLEARING);
    SAY(MOVER, "PUB late in.1 0\r\n\r\n");
    assert_non_null(strstr(heard(MOVER), "overtaken"));
    end();
}

/* One of the two streams is not in the account's home, and its requests queue up in the client's shard. */
TEST(requests_about_a_stream_keep_their_order)
{
    enum { COUNT = 100 };
    begin_with("server_name: n, jetstream { store_dir: /sim, max_mem: 1M, max_file: 1G }", "", "");
    for (uint32_t i = 0; i < 2; i++) {
        SAY(MOVER, "PUB $JS.API.STREAM.CREATE.S%u to.0 13\r\n{\"name\":\"S%u\"}\r\n", i, i);
        pass_ms(20);
        assert_non_null(strstr(heard(MOVER), "did_create"));
        rb_shard_core(w.node.shards[i])->chores.slice_steps = 1;
    }
    SAY(MOVER, "SUB r.* 2\r\n");
    for (uint32_t round = 0; round < 4; round++) {
        const uint32_t from = round % 2;
        for (uint32_t i = 0; i < COUNT; i++) {
            SAY(MOVER, "PUB $JS.API.CONSUMER.NAMES.S%u r.%u 0\r\n\r\n", round / 2, i);
            if (i == COUNT - 2) {
                assert_true(rb_shard_move_conn(w.node.shards[from], mover_on(from), 1 - from,
                                               RB_MOVE_NEAR));
                (void)node_turn(&w.node);
            }
        }
        const char *at = heard(MOVER);
        for (uint32_t i = 0; i < COUNT; i++) {
            at = strstr(at, SIM_TEXT("MSG r.%u ", i));
            assert_non_null(at);
        }
        assert_null(mover_on(from));
    }
    end();
}

TEST(a_stopped_reader_stays)
{
    begin("a", "other");
    flood(150);
    pass_ms(3);
    move();
    pass_ms(40);
    assert_moves(0, 1);
    assert_int_equal(strlen(heard(MOVER)), 150 * 200);
    assert_served_on(0);
    assert_false(rb_shard_conn_can_move(mover_on(0)));
    pass_ms(2000);
    assert_true(rb_shard_conn_can_move(mover_on(0)));
    end();
}

TEST(a_long_move_makes_no_slow_consumer)
{
    begin("a", "other");
    move_until(RB_CUT_CUT);
    w.node.stalled_until_ns[0] = w.now_ns + 100 * MS;
    flood(1000);
    pass_ms(110);
    flood(1);
    assert_int_equal(strlen(heard(MOVER)), 1001 * 200);
    assert_served_on(1);
    end();
}

TEST(a_client_stays_while_an_import_owes_it_an_answer)
{
    char reply[64];
    begin("a", "b");
    SAY(OTHER, "SUB ask 2\r\n");
    pass_ms(1);
    SAY(MOVER, "PUB ask to.0 0\r\n\r\n");
    assert_int_equal(sscanf(heard(OTHER), "HMSG ask 2 %63s", reply), 1);
    move();
    pass_ms(10);
    assert_null(mover_on(1));
    SAY(OTHER, "PUB %s 1\r\n!\r\n", reply);
    assert_string_equal(heard(MOVER), "MSG to.0 1 1\r\n!\r\n");
    assert_served_on(1);
    end();
}

TEST(a_client_stays_while_a_subscription_has_a_maximum)
{
    for (uint32_t max = 1; max <= 2; max++) {
        begin("a", "other");
        SAY(MOVER, "SUB few 2\r\nUNSUB 2 %u\r\n", max);
        pass_ms(1);
        move();
        pass_ms(10);
        assert_null(mover_on(1));
        SAY(OTHER, "PUB few 0\r\n\r\n");
        assert_string_equal(heard(MOVER), "MSG few 2 0\r\n\r\n");
        assert_moves(max == 1, max == 2);
        end();
    }
}

TEST(a_client_without_echo_stays_while_it_is_in_a_queue_group)
{
    for (uint32_t in_group = 0; in_group <= 1; in_group++) {
        begin("a", "other");
        mover_on(0)->client.echo = false;
        SAY(MOVER, "SUB work %s 2\r\n", in_group ? "queue" : "");
        pass_ms(1);
        move();
        pass_ms(10);
        assert_moves(!in_group, in_group);
        end();
    }
}

static void subscribe_many(uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        SAY(MOVER, "SUB many.%u %s s%u\r\n", i, i % 2 == 0 ? "" : "queue", i);
    }
    pass_ms(5);
    assert_int_equal(mover_on(0)->subs.count, count + 1);
}

TEST(many_subscriptions_take_several_turns)
{
    begin("a", "other");
    subscribe_many(8000);
    move_until(RB_CUT_PREPARING);
    (void)rb_shard_turn(w.node.shards[1], 0);
    assert_in_range(mover_on(1)->subs.count, 1, 1024);
    assert_served_on(1);
    assert_int_equal(mover_on(1)->subs.count, 8001);
    end();
}

TEST(a_target_without_memory_refuses)
{
    uint32_t refusal_count = 0;
    begin("a", "other");
    subscribe_many(2000);
    for (; mover_on(0) != NULL; refusal_count++) {
        assert_moves(0, refusal_count);
        assert_served_on(0);
        assert_int_equal(rb_counter_get(&rb_shard_stats(w.node.shards[1])->subs), 1);
        w.node.budgets[1].limit_bytes =
            w.node.budgets[1].used_bytes + refusal_count * UINT64_C(20000);
        move();
        pass_ms(3);
    }
    assert_true(refusal_count > 3);
    assert_served_on(1);
    end();
}

TEST(a_login_expires_in_any_stage)
{
    for (uint32_t stage = RB_CUT_IDLE; stage <= RB_CUT_CLEARING; stage++) {
        begin("a", "other");
        struct rb_conn *const conn = mover_on(0);
        conn->client.expires_ns = w.now_ns + 2 * MS;
        rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->client.expires_ns);
        move_until(stage);
        w.now_ns = rb_sim_net_leap(w.node.net, 5 * MS);
        assert_string_equal(heard(MOVER), "-ERR 'User Authentication Expired'\r\n");
        assert_true(rb_sim_peer_ended(w.peers[MOVER]));
        assert_int_equal(w.node.shared.conn_count, 1);
        end();
    }
}

TEST(a_reload_in_any_stage_ends_a_client_with_an_old_password)
{
    for (uint32_t stage = RB_CUT_IDLE; stage <= RB_CUT_CLEARING; stage++) {
        begin("a", "other");
        move_until(stage);
        node_reload(&w.node, CONFIG("new"));
        assert_string_equal(heard(MOVER), "-ERR 'Authorization Violation'\r\n");
        assert_true(rb_sim_peer_ended(w.peers[MOVER]));
        end();
    }
}

TEST(no_client_moves_to_a_shard_that_a_reload_has_passed)
{
    begin("a", "other");
    move();
    pass_ms(3);
    node_reload(&w.node, CONFIG("new")); /* only node_turn() lets it go on to shard 1 */
    (void)rb_shard_turn(w.node.shards[0], 0);
    assert_true(w.node.reload_applied);
    assert_true(rb_shard_move_conn(w.node.shards[1], mover_on(1), 0, RB_MOVE_NEAR));
    for (uint32_t i = 0; i < 100; i++) {
        (void)rb_shard_turn(w.node.shards[i % 2], 0);
    }
    assert_string_equal(heard(MOVER), "-ERR 'Authorization Violation'\r\n");
    end();
}

TEST(a_server_stops_in_any_stage)
{
    for (uint32_t stage = RB_CUT_IDLE; stage <= RB_CUT_CLEARING; stage++) {
        begin("a", "other");
        move_until(stage);
        end();
    }
}

TEST(no_client_moves_during_a_hold_or_to_a_lame_duck)
{
    begin("a", "other");
    rb_conn_moves_hold(&w.node.shared.conn_moves);
    move();
    assert_served_on(0);
    rb_shard_core(w.node.shards[1])->lame_duck = true;
    rb_conn_moves_release(&w.node.shared.conn_moves);
    assert_served_on(0);
    assert_moves(0, 1);
    end();
}
