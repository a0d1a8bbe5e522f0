/* An operation costs the same with 2, 8 and 64 shards. docs/internals/shards.md has these counts. */
#include <stdio.h>
#include <string.h>

#include "ringbus/storage.h"
#include "costs_rig.h"
#include "test.h"

#define REPEATS 40u
#define SUBS 2000u

static const uint32_t shard_counts[] = { 2, 8, 64 };

/* Repeats an operation, one at a time. A quarter more than `most` is for timers. */
static void expect_counts(struct world *w, const char *name,
                          void (*operation)(struct world *w, uint32_t number), struct counts most)
{
    operation(w, REPEATS);
    costs_pass(w, 5 * MS);
    w->counts = (struct counts){ 0 };
    for (uint32_t number = 0; number < REPEATS; number++) {
        operation(w, number);
        costs_pass(w, MS / 2);
    }
    print_message("%s, %u shards: %.1f records, %.1f wake-ups, %.1f turns, %.1f disk operations\n",
                  name, w->nodes[0].shard_count, (double)w->counts.records / REPEATS,
                  (double)w->counts.wakeups / REPEATS, (double)w->counts.turns / REPEATS,
                  (double)w->counts.disk_ops / REPEATS);
    assert_in_range(w->counts.records, 0, most.records * REPEATS);
    assert_in_range(w->counts.wakeups, 0, most.wakeups * REPEATS);
    assert_in_range(w->counts.turns, REPEATS, most.turns * REPEATS * 5 / 4);
    assert_in_range(w->counts.disk_ops, most.disk_ops * REPEATS, most.disk_ops * REPEATS * 5 / 4);
}

/* The operations */

static void subscribe(struct world *w, uint32_t number)
{
    costs_say(
        &w->clients[0],
        "SUB a.%u 1\r\nSUB b.%u.* 2\r\nSUB c.%u q 3\r\nUNSUB 1\r\nUNSUB 2\r\nUNSUB 3\r\nPING\r\n",
        number, number, number);
    (void)costs_await(w, &w->clients[0], "PONG");
}

static void request(struct world *w, uint32_t number)
{
    costs_say(&w->clients[0], "SUB in.%u 9\r\nUNSUB 9 1\r\nPUB service in.%u 1\r\n?\r\n", number,
              number);
    (void)costs_await(w, &w->clients[1], "?\r\n");
    costs_say(&w->clients[1], "PUB in.%u 1\r\n!\r\n", number);
    (void)costs_await(w, &w->clients[0], "!\r\n");
}

static void publish(struct world *w, uint32_t number)
{
    costs_say(&w->clients[1], "PUB jobs acks 1\r\n#\r\n");
    (void)costs_await(w, &w->clients[1], "\"seq\"");
}

static void fetch(struct world *w, uint32_t number)
{
    char ack[256];
    costs_say(&w->clients[1], "SUB in.%u 9\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.W in.%u 1\r\n1\r\n",
              number, number);
    assert_int_equal(sscanf(costs_await(w, &w->clients[1], "$JS.ACK."), "%255s", ack), 1);
    costs_say(&w->clients[1], "UNSUB 9\r\nPUB %s 0\r\n\r\n", ack);
    costs_pass(w, RB_WAL_WAIT_NS + MS); /* or the next ones would share its write */
}

static uint64_t used_bytes(const struct world *w)
{
    uint64_t bytes = 0;
    for (const struct node *node = w->nodes; node < w->nodes + w->node_count; node++) {
        for (uint32_t i = 0; i < node->shard_count; i++) {
            bytes += node->budgets[i].used_bytes;
        }
    }
    return bytes;
}

/* Subscriptions take at most so many bytes each in all servers, and get another client's message. */
static void expect_bytes(struct world *w, const char *name, uint64_t most)
{
    const uint64_t before = used_bytes(w);
    for (uint32_t i = 0; i < SUBS; i++) {
        costs_say(&w->clients[0], "SUB device.%04u.value s%u\r\n", i, i);
    }
    costs_confirm(w, &w->clients[0]);
    costs_pass(w, 10 * MS);
    print_message("%s, %u shards: %u bytes\n", name, w->nodes[0].shard_count,
                  (unsigned)((used_bytes(w) - before) / SUBS));
    assert_in_range(used_bytes(w) - before, 64 * SUBS, most * SUBS);
    costs_say(&w->clients[1], "PUB device.%04u.value 1\r\n!\r\n", SUBS - 1);
    (void)costs_await(w, &w->clients[0], "!\r\n");
    costs_say(&w->clients[1], "SUB none 8\r\nPUB device.%04u.value none 0\r\n\r\n", SUBS);
    (void)costs_await(w, &w->clients[1], "NATS/1.0 503");
}

/* The requester is on the first server, and the service on the last. */
static void expect_messaging(const char *name, const char *first, const char *second,
                             struct counts subscription, struct counts answer, uint64_t bytes)
{
    for (uint32_t i = 0; i < 3; i++) {
        struct world *w = costs_begin(shard_counts[i], second == NULL ? 1 : 2, first, second);
        char text[64];
        (void)costs_join(w, 0, "");
        costs_say(costs_join(w, w->node_count - 1, ""), "SUB service q 1\r\n");
        costs_pass(w, 5 * MS);
        (void)snprintf(text, sizeof(text), "%s, three SUB and UNSUB", name);
        expect_counts(w, text, subscribe, subscription);
        (void)snprintf(text, sizeof(text), "%s, request", name);
        expect_counts(w, text, request, answer);
        expect_bytes(w, name, bytes);
        costs_end(w);
    }
}

TEST(on_one_server)
{
    expect_messaging("one server", "", NULL, (struct counts){ 0, 0, 2, 0 },
                     (struct counts){ 2, 2, 6, 0 }, 210);
}

TEST(over_a_route)
{
    expect_messaging("route", "cluster { name: c, port: 6222 }",
                     "cluster { name: c, port: 6222, routes ['nats://10.0.0.1:6222'] }",
                     (struct counts){ 6, 1, 5, 0 }, (struct counts){ 6, 5, 15, 0 }, 300);
}

TEST(over_a_leaf_node)
{
    expect_messaging("leaf node", "leafnodes { port: 7422 }",
                     "leafnodes { remotes [{ url: 'nats://10.0.0.1:7422' }] }",
                     (struct counts){ 6, 1, 5, 0 }, (struct counts){ 6, 5, 15, 0 }, 800);
}

TEST(over_a_gateway)
{
    expect_messaging("gateway", "gateway { name: a, listen: '10.0.0.1:7222' }",
                     "gateway { name: b, listen: '10.0.0.2:7222', gateways [{ name: a, url: "
                     "'nats://10.0.0.1:7222' }] }",
                     (struct counts){ 6, 1, 5, 0 }, (struct counts){ 6, 5, 15, 0 }, 300);
}

TEST(with_a_stream)
{
    static const char stream[] =
        "{\"name\":\"S\",\"subjects\":[\"jobs\"],\"retention\":\"workqueue\"}";
    static const char consumer[] =
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"W\",\"ack_policy\":\"explicit\"}}";
    for (uint32_t i = 0; i < 3; i++) {
        struct world *w = costs_begin(
            shard_counts[i], 1, "jetstream { max_memory_store: 1GB, max_file_store: 1GB }", NULL);
        (void)costs_join(w, 0, "");
        struct client *client = costs_join(w, 0, "");
        costs_say(client, "SUB acks 1\r\nPUB $JS.API.STREAM.CREATE.S acks %zu\r\n%s\r\n",
                  strlen(stream), stream);
        (void)costs_await(w, client, "\"created\"");
        costs_say(client, "PUB $JS.API.CONSUMER.CREATE.S.W acks %zu\r\n%s\r\n", strlen(consumer),
                  consumer);
        (void)costs_await(w, client, "\"created\"");
        expect_counts(w, "acknowledged publish", publish, (struct counts){ 2, 2, 6, 1 });
        expect_counts(w, "fetch and ack", fetch, (struct counts){ 3, 3, 8, 1 });
        costs_end(w);
    }
}

/* Its pull reaches the leader some turns after its ack. */
static void work(struct world *w, uint32_t number)
{
    char ack[256];
    costs_say(&w->clients[0], "PUB $JS.API.CONSUMER.MSG.NEXT.S.W in 1\r\n1\r\n");
    assert_int_equal(sscanf(costs_await(w, &w->clients[0], "$JS.ACK."), "%255s", ack), 1);
    costs_say(&w->clients[0], "PUB %s 0\r\n\r\n", ack);
}

/* Returns how long the answer took. */
static uint64_t ask(struct world *w, const char *subject, const char *body, const char *wanted)
{
    const uint64_t begin_ns = w->now_ns;
    costs_say(&w->clients[0], "PUB %s in %zu\r\n%s\r\n", subject, strlen(body), body);
    (void)costs_await(w, &w->clients[0], wanted);
    return w->now_ns - begin_ns;
}

TEST(an_ack_shares_the_round_of_the_next_delivery)
{
    static const char config[] = "jetstream { max_memory_store: 1GB, max_file_store: 1GB }\n"
                                 "cluster { name: c, port: 6222, routes ['nats://10.0.0.1:6222', "
                                 "'nats://10.0.0.2:6222', 'nats://10.0.0.3:6222'] }";
    struct world *const w = costs_begin(1, 3, config, config);
    costs_pass(w, 5 * SECOND);
    costs_say(costs_join(w, 0, ""), "SUB in 1\r\n");
    (void)ask(w, "$JS.API.STREAM.CREATE.S", "{\"name\":\"S\",\"num_replicas\":3}", "\"created\"");
    (void)ask(
        w, "$JS.API.CONSUMER.CREATE.S.W",
        "{\"stream_name\":\"S\",\"config\":{\"durable_name\":\"W\",\"ack_policy\":\"explicit\"}}",
        "\"created\"");
    for (uint32_t i = 0; i < REPEATS + 3; i++) {
        (void)ask(w, "S", "job", "\"seq\"");
    }
    costs_pass(w, 2 * SECOND);
    expect_counts(w, "three replicas, fetch and ack", work, (struct counts){ 0, 0, 30, 3 });
    /* A request does not wait for a round that may never come. */
    work(w, 0);
    assert_in_range(ask(w, "$JS.API.CONSUMER.INFO.S.W", "", "\"num_ack_pending\":0"), 0,
                    RB_WAL_WAIT_NS - 1);
    /* Nor does the last ack stay in the queue. */
    work(w, 0);
    w->counts.disk_ops = 0;
    costs_pass(w, 3 * RB_WAL_WAIT_NS);
    assert_true(w->counts.disk_ops >= 3);
    costs_end(w);
}
