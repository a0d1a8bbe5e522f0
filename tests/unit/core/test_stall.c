/* A receiver that falls behind slows the publishers that feed it, and only those. Whole servers over a simulated
 * network, in virtual time. A fan-out to many queue groups of another server needs the same. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "core/conn/conn.h"
#include "node.h"
#include "test.h"

#define NODES 2
#define SHARDS 3
#define CLIENTS 8
#define MB 1000000ull
#define MAX_PENDING (1u << 20)
#define FLOOR_PER_S (65536 * 100ull)
#define UNLIMITED UINT32_MAX

struct client {
    struct rb_sim_peer *peer;
    uint32_t bytes_per_ms; /* that it reads */
    uint64_t got;          /* messages: their payloads end with '#' */
};

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[NODES];
    struct client clients[CLIENTS];
    uint32_t client_count;
};

static void read_some(struct client *client)
{
    static char bytes[1 << 16];
    size_t left = client->bytes_per_ms, len;
    while ((len = rb_sim_peer_recv(client->peer, bytes,
                                   left < sizeof(bytes) ? left : sizeof(bytes))) > 0) {
        for (const char *at = bytes; (at = memchr(at, '#', (size_t)(bytes + len - at))) != NULL;
             at++) {
            client->got++;
        }
        left -= len;
    }
}

static void run(struct world *w, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        for (uint64_t end = w->now_ns + MS; w->now_ns < end;) {
            (void)node_turn(&w->nodes[0]);
            (void)node_turn(&w->nodes[1]);
            w->now_ns = rb_sim_net_advance(w->net, MS / 4);
        }
        for (uint32_t at = 0; at < w->client_count; at++) {
            read_some(&w->clients[at]);
        }
    }
    assert_string_equal(w->failure, "");
}

static const char *config_of(uint32_t index, const char *more)
{
    static char text[CONFIG_BYTES];
    (void)snprintf(
        text, sizeof(text),
        "server_name: n%u\nPING: '30s'\n%s\n"
        "accounts { A { users [{ user: a, password: p }], imports [{ stream: { account: "
        "B, subject: 'b.stream' } },"
        " { service: { account: B, subject: 'b.service' } }] }\n"
        " B { users [{ user: b, password: p }], exports [{ stream: 'b.stream' }, { "
        "service: 'b.service' }] } }\n"
        "cluster { name: sim, port: %u, compression: off, ping_interval: $PING, routes [%s] }\n",
        index, more, ROUTE_PORT, index == 0 ? "" : "'nats-route://10.0.0.1:6222'");
    return text;
}

static struct world *begin(const char *more)
{
    struct world *w = calloc(1, sizeof(*w));
    struct rb_sim_net_options net = { .seed = 1, .window_bytes = 1 << 17, .recv_bytes_max = 32768 };
    assert_non_null(w);
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < NODES; i++) {
        w->nodes[i] = (struct node){
            .seed = &w->seed, .net = w->net, .seed_number = 1, .index = i, .shard_count = SHARDS
        };
        assert_true(node_start(&w->nodes[i], config_of(i, more)));
    }
    run(w, 500);
    return w;
}

static void end(struct world *w)
{
    while (w->client_count > 0) {
        rb_sim_peer_close(w->clients[--w->client_count].peer, true);
    }
    rb_sim_net_set_link(w->net, 0, 1, (struct rb_sim_link){ 0 });
    node_end(&w->nodes[0]);
    node_end(&w->nodes[1]);
    while (w->nodes[0].state != NODE_DOWN || w->nodes[1].state != NODE_DOWN) {
        run(w, 1);
    }
    rb_sim_net_destroy(w->net);
    free(w);
}

/* A node deals its clients to its shards in turn. */
static struct client *join(struct world *w, uint32_t node, const char *user, const char *words,
                           uint32_t bytes_per_ms)
{
    char hello[128];
    struct client *client = &w->clients[w->client_count];
    assert_int_equal(rb_sim_peer_connect(w->net, node, CLIENT_PORT, &client->peer), RB_OK);
    w->client_count++;
    (void)snprintf(hello, sizeof(hello),
                   "CONNECT {\"verbose\":false,\"user\":\"%s\",\"pass\":\"p\"}\r\n", user);
    rb_sim_peer_send(client->peer, rb_slice_text(hello));
    rb_sim_peer_send(client->peer, rb_slice_text(words));
    client->bytes_per_ms = UNLIMITED;
    run(w, 20);
    client->bytes_per_ms = bytes_per_ms;
    return client;
}

static void publish(struct client *client, const char *subject, uint32_t size, uint64_t count)
{
    char *text = malloc(size + 64);
    assert_non_null(text);
    size_t len = (size_t)snprintf(text, 64, "PUB %s %u\r\n", subject, size);
    memset(text + len, 'x', size);
    len += size + (size_t)snprintf(text + len + size - 1, 4, "#\r\n") - 1;
    for (uint64_t i = 0; i < count; i++) {
        rb_sim_peer_send(client->peer, rb_slice_of(text, len));
    }
    free(text);
}

#define SUM(node, counter) sum_at(node, offsetof(struct rb_core_stats, counter))
static uint64_t sum_at(const struct node *node, size_t offset)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < SHARDS; i++) {
        sum +=
            rb_counter_get((const void *)((const char *)rb_shard_stats(node->shards[i]) + offset));
    }
    return sum;
}

struct burst {
    uint32_t size, subscriber_node, clients_between;
    const char *publisher, *subject, *subscriber, *sub;
};

/* The subscriber reads 10 MB/s. The burst takes its time, and the servers never hold much more than max_pending each. */
static void expect_burst(const struct burst *burst)
{
    struct world *w = begin("max_pending: 1MB");
    uint64_t count = 8 * MB / burst->size;
    struct client *sub = join(w, burst->subscriber_node, burst->subscriber, burst->sub, 10000);
    for (uint32_t i = 0; i < burst->clients_between; i++) {
        (void)join(w, 0, "a", "", UNLIMITED);
    }
    publish(join(w, 0, burst->publisher, "", UNLIMITED), burst->subject, burst->size, count);
    for (uint32_t ms = 0; sub->got < count; ms++) {
        run(w, 1);
        assert_in_range(ms, 0, 1000);
        assert_in_range((SUM(&w->nodes[0], in_msgs) - sub->got) * burst->size, 0,
                        (burst->subscriber_node + 1ull) * MAX_PENDING * 3 / 2);
    }
    assert_true(SUM(&w->nodes[0], stalled) > 0);
    end(w);
}

TEST(burst_of_small_messages_to_another_shard)
{
    expect_burst(&(struct burst){ 128, 0, 0, "a", "x", "a", "SUB x 1\r\n" });
}

TEST(burst_of_large_messages_to_another_shard)
{
    expect_burst(&(struct burst){ 65536, 0, 0, "a", "x", "a", "SUB x 1\r\n" });
}

TEST(burst_on_the_same_shard)
{
    expect_burst(&(struct burst){ 4096, 0, SHARDS - 1, "a", "x", "a", "SUB x 1\r\n" });
}

TEST(burst_by_a_queue_group)
{
    expect_burst(&(struct burst){ 4096, 0, 0, "a", "x", "a", "SUB x q 1\r\n" });
}

TEST(burst_by_a_stream_import)
{
    expect_burst(&(struct burst){ 4096, 0, 0, "b", "b.stream", "a", "SUB b.stream 1\r\n" });
}

TEST(burst_by_a_service_import)
{
    expect_burst(&(struct burst){ 4096, 0, 0, "a", "b.service", "b", "SUB b.service 1\r\n" });
}

TEST(burst_by_a_route)
{
    expect_burst(&(struct burst){ 4096, 1, 0, "a", "x", "a", "SUB x 1\r\n" });
}

TEST(burst_by_a_route_from_another_shard)
{
    expect_burst(&(struct burst){ 16384, 1, 1, "a", "x", "a", "SUB x q 1\r\n" });
}

TEST(burst_by_a_route_from_a_third_shard)
{
    expect_burst(&(struct burst){ 4096, 1, 2, "b", "b.stream", "a", "SUB b.stream 1\r\n" });
}

TEST(without_the_stall_the_subscriber_is_dropped_until_a_reload)
{
    struct world *w = begin("max_pending: 1MB, no_fast_producer_stall: true");
    struct client *sub = join(w, 0, "a", "SUB x 1\r\n", 10000),
                  *pub = join(w, 0, "a", "", UNLIMITED);
    publish(pub, "x", 4000, 1000);
    run(w, 100);
    assert_int_equal(SUM(&w->nodes[0], in_msgs), 1000);
    assert_int_equal(SUM(&w->nodes[0], stalled), 0);
    assert_true(rb_sim_peer_ended(sub->peer));
    node_reload(&w->nodes[0], config_of(0, "max_pending: 1MB, no_fast_producer_stall: false"));
    sub = join(w, 0, "a", "SUB x 1\r\n", 10000);
    publish(pub, "x", 4000, 1000);
    run(w, 450);
    assert_int_equal(sub->got, 1000);
    end(w);
}

TEST(a_stopped_subscriber_slows_only_its_publisher_and_only_to_the_floor)
{
    struct world *w = begin("max_pending: 8MB");
    (void)join(w, 0, "a", "SUB x 1\r\n", 0);
    struct client *reader = join(w, 0, "a", "SUB x 1\r\n", UNLIMITED),
                  *other = join(w, 0, "a", "SUB y 1\r\n", UNLIMITED);
    struct client *pub = join(w, 0, "a", "", UNLIMITED),
                  *bystander = join(w, 0, "a", "", UNLIMITED);
    publish(pub, "x", 4000, 3000);
    while (SUM(&w->nodes[0], stalled) == 0) {
        run(w, 1);
    }
    run(w, 30);
    uint64_t before = reader->got;
    publish(bystander, "y", 4000, 1000);
    run(w, 200);
    assert_int_equal(other->got, 1000); /* three times the floor */
    assert_in_range((reader->got - before) * 4000, FLOOR_PER_S / 5 * 9 / 10,
                    FLOOR_PER_S / 5 * 11 / 10);
    run(w, 200);
    assert_int_equal(SUM(&w->nodes[0], slow_consumers), 1);
    assert_int_equal(reader->got, 3000);
    end(w);
}

TEST(the_slowest_of_several_subscribers_sets_the_pace)
{
    struct world *w = begin("max_pending: 1MB");
    for (uint32_t i = 0; i < 5; i++) {
        (void)join(w, 0, "a", "SUB x 1\r\n", 40000 - i * 8000);
    }
    publish(join(w, 0, "a", "", UNLIMITED), "x", 4000, 2000);
    run(w, 1100);
    for (uint32_t i = 0; i < 5; i++) {
        assert_int_equal(w->clients[i].got, 2000);
    }
    end(w);
}

/* All of the burst is in the mail before the subscriber's shard can name the publisher. */
TEST(mail_under_way_does_not_end_the_subscriber)
{
    struct world *w = begin("max_pending: 1MB");
    struct client *sub = join(w, 0, "a", "SUB x 1\r\n", 10000);
    struct rb_shard *const *shard = w->nodes[0].shards;
    while (rb_counter_get(&rb_shard_stats(*shard)->conns) == 0) {
        shard++;
    }
    publish(join(w, 0, "a", "", UNLIMITED), "x", 4000, 500);
    for (uint32_t i = 0; SUM(&w->nodes[0], in_msgs) < 500; i++) {
        assert_in_range(i, 0, 1000);
        if (w->nodes[0].shards[i % SHARDS] != *shard) {
            (void)rb_shard_turn(w->nodes[0].shards[i % SHARDS], 0);
        }
        w->now_ns = rb_sim_net_advance(w->net, 1000);
    }
    assert_int_equal(SUM(&w->nodes[0], out_msgs), 0);
    run(w, 350);
    assert_int_equal(sub->got, 500);
    end(w);
}

TEST(short_memory_slows_the_publisher_and_never_ends_it)
{
    struct world *w = begin("");
    struct client *sub = join(w, 0, "a", "SUB x 1\r\n", 10000);
    (void)join(w, 0, "a", "", UNLIMITED);
    (void)join(w, 0, "a", "", UNLIMITED);
    struct client *pub = join(w, 0, "a", "", UNLIMITED);
    for (uint32_t i = 0; i < SHARDS; i++) {
        w->nodes[0].budgets[i].limit_bytes = 8 * MB;
    }
    publish(pub, "x", 100000, 120);
    run(w, 1300);
    assert_int_equal(sub->got, 120);
    sub->bytes_per_ms = 0;
    publish(pub, "x", 100000, 120);
    run(w, 600);
    assert_int_equal(SUM(&w->nodes[0], slow_consumers), 1);
    assert_int_equal(SUM(&w->nodes[0], in_msgs), 240);
    end(w);
}

/* The link is slower than the floor, and a PONG takes longer than two PINGs may stay unanswered. */
TEST(a_slow_route_stops_its_publisher_and_stays)
{
    struct world *w = begin("max_pending: 4MB, PING: '300ms'");
    struct client *sub = join(w, 1, "a", "SUB x 1\r\n", UNLIMITED);
    rb_sim_net_set_link(w->net, 0, 1,
                        (struct rb_sim_link){ .bytes_per_s = 2 * MB, .delay_ns = 10 * MS });
    publish(join(w, 0, "a", "", UNLIMITED), "x", 4000, 2000);
    for (uint32_t ms = 0; sub->got < 2000; ms++) {
        run(w, 1);
        assert_in_range(ms, 0, 4500);
        assert_in_range((SUM(&w->nodes[0], in_msgs) - sub->got) * 4000, 0, MAX_PENDING * 4);
    }
    end(w);
}

TEST(a_route_that_stands_still_does_not_stop_the_subject)
{
    struct world *w = begin("max_pending: 1MB");
    struct client *far = join(w, 1, "a", "SUB x 1\r\n", UNLIMITED),
                  *near = join(w, 0, "a", "SUB x 1\r\n", UNLIMITED);
    rb_sim_net_set_link(w->net, 0, 1, (struct rb_sim_link){ .cut = true });
    publish(join(w, 0, "a", "", UNLIMITED), "x", 4000, 1000);
    run(w, 1350);
    assert_int_equal(near->got, 1000);
    rb_sim_net_set_link(w->net, 0, 1, (struct rb_sim_link){ 0 });
    run(w, 200);
    assert_int_equal(far->got, 1000);
    end(w);
}

/* Each shard's client publishes once: one has the route, the others mail to it. */
static void publish_to_groups(struct world *w, uint32_t count, uint32_t name_len, uint64_t least)
{
    struct client *groups = join(w, 1, "a", "", UNLIMITED),
                  *plain = join(w, 1, "a", "SUB x 1\r\n", UNLIMITED);
    for (uint32_t i = 0; i < count; i++) {
        char line[256];
        (void)snprintf(line, sizeof(line), "SUB x %0*u %u\r\n", (int)name_len, i, i);
        rb_sim_peer_send(groups->peer, rb_slice_text(line));
    }
    run(w, 100);
    for (uint32_t i = 0; i < SHARDS; i++) {
        publish(join(w, 0, "a", "", UNLIMITED), "x", 1, 1);
    }
    run(w, 20);
    assert_int_equal(plain->got, SHARDS);
    assert_in_range(groups->got, SHARDS * least, SHARDS * count);
    assert_int_equal(groups->got + SUM(&w->nodes[0], queue_dropped), SHARDS * count);
    end(w);
}

TEST(every_queue_group_of_another_server_gets_the_message)
{
    publish_to_groups(begin(""), 600, 10, 600);
}

TEST(groups_beyond_a_line_are_counted_and_the_route_stays)
{
    publish_to_groups(begin(""), 400, 200, 320);
}
