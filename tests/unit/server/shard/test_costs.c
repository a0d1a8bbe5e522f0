/* An operation costs the same with 2, 8 and 64 shards. Whole servers over a simulated network and
 * disks, whose shards get a turn only when a real one would wake. A turn is one system call.
 * docs/sizing.md has these counts. */
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "ringbus/storage.h"
#include "node.h"
#include "server/jetstream/jetstream.h"
#include "storage/disk/sim.h"
#include "test.h"

#define REPEATS 40u
#define SUBS 2000u

struct counts {
    uint64_t records, wakeups, turns, disk_ops;
};

struct client {
    struct rb_sim_peer *peer;
    char heard[8192];
    size_t len;
};

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[2];
    uint32_t node_count, client_count;
    struct client clients[4];
    struct counts counts;
};

static struct world world;
static const uint32_t shard_counts[] = { 2, 8, 64 };

static bool has_own_work(const struct world *w, const struct node *node, uint32_t i)
{
    struct rb_core *core = rb_shard_core(node->shards[i]);
    return rb_sim_transport_ready(node->transports[i]) || rb_chores_wait(&core->chores) ||
           !rb_list_empty(&core->effects.wanted) || !rb_list_empty(&core->stalled) ||
           core->interest_behind != 0 || rb_wheel_wait_ns(&core->wheel, w->now_ns) == 0 ||
           (node->parts[i] != NULL && (rb_jetstream_part_due(node->parts[i]) <= w->now_ns ||
                                       rb_sim_disk_due(node->disks[i]) <= w->now_ns));
}

static uint32_t in_flight(const struct node *node, uint32_t i)
{
    return node->parts[i] == NULL ? 0 : rb_sim_disk_in_flight(node->disks[i]);
}

/* False: the shard sleeps. */
static bool turn(struct world *w, struct node *node, uint32_t i)
{
    const struct rb_counter *records = &rb_shard_stats(node->shards[i])->mail_records;
    const bool woken = rb_sim_transport_woken(node->transports[i]) ||
                       (node->woken_shards >> i & 1) != 0 ||
                       atomic_load(&node->mail.boxes[i].inbox) != NULL;
    if (!woken && !has_own_work(w, node, i)) {
        return false;
    }
    const uint32_t ops = in_flight(node, i);
    node->woken_shards &= ~(UINT64_C(1) << i);
    w->counts.records -= rb_counter_get(records);
    (void)rb_shard_turn(node->shards[i], 0);
    w->counts.records += rb_counter_get(records);
    w->counts.disk_ops += in_flight(node, i) > ops ? in_flight(node, i) - ops : 0;
    w->counts.wakeups += woken;
    w->counts.turns++;
    return true;
}

static void step(struct world *w)
{
    bool turned = false;
    for (struct node *node = w->nodes; node < w->nodes + w->node_count; node++) {
        for (uint32_t i = 0; i < node->shard_count; i++) {
            turned |= turn(w, node, i);
        }
    }
    w->now_ns = rb_sim_net_advance(w->net, turned ? 1000 : MS / 10);
    assert_string_equal(w->failure, "");
}

static void pass(struct world *w, uint64_t ns)
{
    for (const uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns;) {
        step(w);
    }
}

__attribute__((format(printf, 2, 3))) static void say(struct client *client, const char *format,
                                                      ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_sim_peer_send(client->peer, rb_slice_text(text));
}

/* Returns where the client has heard `text`, and forgets all that it has heard. */
static const char *await(struct world *w, struct client *client, const char *text)
{
    for (const uint64_t end_ns = w->now_ns + 5 * SECOND; w->now_ns < end_ns; step(w)) {
        client->len += rb_sim_peer_recv(client->peer, client->heard + client->len,
                                        sizeof(client->heard) - 1 - client->len);
        client->heard[client->len] = '\0';
        const char *found = strstr(client->heard, text);
        if (found != NULL) {
            client->len = 0;
            return found;
        }
    }
    fail_msg("no \"%s\" in \"%s\"", text, client->heard);
    return "";
}

static void confirm(struct world *w, struct client *client)
{
    say(client, "PING\r\n");
    (void)await(w, client, "PONG");
}

/* A node deals its clients to its shards in turn. */
static struct client *join(struct world *w, uint32_t node)
{
    struct client *client = &w->clients[w->client_count++];
    assert_int_equal(rb_sim_peer_connect(w->net, node, CLIENT_PORT, &client->peer), RB_OK);
    say(client, "CONNECT {\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\n");
    confirm(w, client);
    return client;
}

static uint64_t disk_now(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

/* `second`: the configuration of another server; NULL: there is none. */
static struct world *begin(uint32_t shard_count, const char *first, const char *second)
{
    const struct rb_sim_net_options net = { .seed = 1,
                                            .window_bytes = 1 << 17,
                                            .recv_bytes_max = 32768 };
    struct world *w = &world;
    *w = (struct world){ .node_count = second == NULL ? 1 : 2 };
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < w->node_count; i++) {
        const struct rb_sim_disk_options disk = {
            .now_ns = disk_now, .clock_ctx = w, .delay_min_ns = MS / 5, .delay_max_ns = MS / 5
        };
        struct node *node = &w->nodes[i];
        char config[CONFIG_BYTES];
        *node = (struct node){ .seed = &w->seed,
                               .net = w->net,
                               .seed_number = 1,
                               .index = i,
                               .shard_count = shard_count };
        for (uint32_t k = 0; k < shard_count; k++) {
            assert_int_equal(rb_sim_disk_create(&disk, &node->disks[k]), RB_OK);
        }
        (void)snprintf(config, sizeof(config), "server_name: n%u\n%s", i, i == 0 ? first : second);
        assert_true(node_start(node, config));
        for (uint32_t turns = 0; turns < 10 || !node->listens; turns++) {
            (void)node_turn(node);
            w->now_ns = rb_sim_net_advance(w->net, MS);
        }
    }
    pass(w, 50 * MS);
    return w;
}

static void end(struct world *w)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        rb_sim_peer_close(w->clients[i].peer, true);
    }
    for (struct node *node = w->nodes; node < w->nodes + w->node_count; node++) {
        for (node_end(node); node->state != NODE_DOWN; (void)node_turn(node)) {
            w->now_ns = rb_sim_net_advance(w->net, 10 * MS);
        }
        for (uint32_t k = 0; k < node->shard_count; k++) {
            rb_disk_destroy(node->disks[k]);
        }
    }
    rb_sim_net_destroy(w->net);
}

/* Repeats an operation, one at a time. A quarter more than `most` is for timers. */
static void expect_counts(struct world *w, const char *name,
                          void (*operation)(struct world *w, uint32_t number), struct counts most)
{
    operation(w, REPEATS);
    pass(w, 5 * MS);
    w->counts = (struct counts){ 0 };
    for (uint32_t number = 0; number < REPEATS; number++) {
        operation(w, number);
        pass(w, MS / 2);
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
    say(&w->clients[0],
        "SUB a.%u 1\r\nSUB b.%u.* 2\r\nSUB c.%u q 3\r\nUNSUB 1\r\nUNSUB 2\r\nUNSUB 3\r\nPING\r\n",
        number, number, number);
    (void)await(w, &w->clients[0], "PONG");
}

static void request(struct world *w, uint32_t number)
{
    say(&w->clients[0], "SUB in.%u 9\r\nUNSUB 9 1\r\nPUB service in.%u 1\r\n?\r\n", number, number);
    (void)await(w, &w->clients[1], "?\r\n");
    say(&w->clients[1], "PUB in.%u 1\r\n!\r\n", number);
    (void)await(w, &w->clients[0], "!\r\n");
}

static void publish(struct world *w, uint32_t number)
{
    say(&w->clients[1], "PUB jobs acks 1\r\n#\r\n");
    (void)await(w, &w->clients[1], "\"seq\"");
}

static void fetch(struct world *w, uint32_t number)
{
    char ack[256];
    say(&w->clients[1], "SUB in.%u 9\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.W in.%u 1\r\n1\r\n", number,
        number);
    assert_int_equal(sscanf(await(w, &w->clients[1], "$JS.ACK."), "%255s", ack), 1);
    say(&w->clients[1], "UNSUB 9\r\nPUB %s 0\r\n\r\n", ack);
    pass(w, RB_WAL_WAIT_NS + MS); /* or the next ones would share its write */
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
        say(&w->clients[0], "SUB device.%04u.value s%u\r\n", i, i);
    }
    confirm(w, &w->clients[0]);
    pass(w, 10 * MS);
    print_message("%s, %u shards: %u bytes\n", name, w->nodes[0].shard_count,
                  (unsigned)((used_bytes(w) - before) / SUBS));
    assert_in_range(used_bytes(w) - before, 64 * SUBS, most * SUBS);
    say(&w->clients[1], "PUB device.%04u.value 1\r\n!\r\n", SUBS - 1);
    (void)await(w, &w->clients[0], "!\r\n");
    say(&w->clients[1], "SUB none 8\r\nPUB device.%04u.value none 0\r\n\r\n", SUBS);
    (void)await(w, &w->clients[1], "NATS/1.0 503");
}

/* The requester is on the first server, and the service on the last. */
static void expect_messaging(const char *name, const char *first, const char *second,
                             struct counts subscription, struct counts answer, uint64_t bytes)
{
    for (uint32_t i = 0; i < 3; i++) {
        struct world *w = begin(shard_counts[i], first, second);
        char text[64];
        (void)join(w, 0);
        say(join(w, w->node_count - 1), "SUB service q 1\r\n");
        pass(w, 5 * MS);
        (void)snprintf(text, sizeof(text), "%s, three SUB and UNSUB", name);
        expect_counts(w, text, subscribe, subscription);
        (void)snprintf(text, sizeof(text), "%s, request", name);
        expect_counts(w, text, request, answer);
        expect_bytes(w, name, bytes);
        end(w);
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
        struct world *w = begin(shard_counts[i],
                                "jetstream { max_memory_store: 1GB, max_file_store: 1GB }", NULL);
        (void)join(w, 0);
        struct client *client = join(w, 0);
        say(client, "SUB acks 1\r\nPUB $JS.API.STREAM.CREATE.S acks %zu\r\n%s\r\n", strlen(stream),
            stream);
        (void)await(w, client, "\"created\"");
        say(client, "PUB $JS.API.CONSUMER.CREATE.S.W acks %zu\r\n%s\r\n", strlen(consumer),
            consumer);
        (void)await(w, client, "\"created\"");
        expect_counts(w, "acknowledged publish", publish, (struct counts){ 2, 2, 6, 1 });
        expect_counts(w, "fetch and ack", fetch, (struct counts){ 3, 3, 8, 1 });
        end(w);
    }
}
