/* Messages keep their order while a reload moves them to other routes, also to a subscriber whose shard stalls. Whole
 * servers over a simulated network, in virtual time. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "node.h"
#include "test.h"

#define STALL_MS 60u

struct world {
    struct seed seed;
    char failure[256];
    uint64_t now_ns;
    struct rb_sim_net *net;
    struct node nodes[2];
    struct rb_sim_peer *publisher, *subscribers[SHARDS_MAX];
};

static void run(struct world *w, uint32_t ms)
{
    for (const uint64_t end_ns = w->now_ns + ms * MS; w->now_ns < end_ns;) {
        (void)node_turn(&w->nodes[0]);
        (void)node_turn(&w->nodes[1]);
        w->now_ns = rb_sim_net_advance(w->net, MS / 4);
    }
    assert_string_equal(w->failure, "");
}

static const char *config_of(uint32_t index, const char *terms)
{
    static char text[CONFIG_BYTES];
    (void)snprintf(text, sizeof(text),
                   "server_name: n%u\naccounts { A { users [{ user: a, password: p }] } }\n"
                   "cluster { name: sim, port: %u, %s, routes [%s] }\n",
                   index, ROUTE_PORT, terms, index == 1 ? "" : "'nats-route://10.0.0.2:6222'");
    return text;
}

/* A node deals its clients to its shards in turn. */
static struct rb_sim_peer *join(struct world *w, uint32_t node, const char *words)
{
    struct rb_sim_peer *peer;
    assert_int_equal(rb_sim_peer_connect(w->net, node, CLIENT_PORT, &peer), RB_OK);
    rb_sim_peer_send(peer, RB_S("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"p\"}\r\n"));
    rb_sim_peer_send(peer, rb_slice_text(words));
    run(w, 10);
    return peer;
}

static void begin(struct world *w, const char *terms, uint32_t seed)
{
    const struct rb_sim_net_options net = { .seed = seed,
                                            .window_bytes = 1 << 17,
                                            .recv_bytes_max = 32768 };
    *w = (struct world){ 0 };
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    seed_begin(&w->seed, seed, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < 2; i++) {
        w->nodes[i] = (struct node){ .seed = &w->seed,
                                     .net = w->net,
                                     .seed_number = seed,
                                     .index = i,
                                     .shard_count = SHARDS_MAX };
    }
    assert_true(node_start(&w->nodes[1], config_of(1, terms)));
    run(w, 1);
    for (uint32_t i = 0; i < seed / SHARDS_MAX; i++) { /* moves the routes to other shards */
        rb_sim_peer_close(join(w, 1, "PING\r\n"), true);
    }
    assert_true(node_start(&w->nodes[0], config_of(0, terms)));
    run(w, 100);
    w->publisher = join(w, 0, "PING\r\n");
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        w->subscribers[i] = join(w, 1, "SUB x 1\r\n");
    }
}

/* Returns the number of the last message. */
static unsigned long expect_order(struct rb_sim_peer *subscriber)
{
    static char text[1 << 16];
    unsigned long last = 0;
    text[rb_sim_peer_recv(subscriber, text, sizeof(text) - 1)] = '\0';
    for (const char *at = text; (at = strchr(at, '#')) != NULL; at++) {
        const unsigned long number = strtoul(at + 1, NULL, 10);
        if (number <= last) {
            fail_msg("message %lu comes after %lu", number, last);
        }
        last = number;
    }
    rb_sim_peer_close(subscriber, true);
    return last;
}

static void end(struct world *w)
{
    rb_sim_peer_close(w->publisher, true);
    node_end(&w->nodes[0]);
    node_end(&w->nodes[1]);
    while (w->nodes[0].state != NODE_DOWN || w->nodes[1].state != NODE_DOWN) {
        run(w, 1);
    }
    rb_sim_net_destroy(w->net);
}

static void reload_beside_stalls(const char *before, const char *after)
{
    static struct world world;
    struct world *w = &world;
    for (uint32_t round = 0; round < SHARDS_MAX * SHARDS_MAX; round++) {
        begin(w, before, round);
        w->nodes[1].stalled_until_ns[round % SHARDS_MAX] = w->now_ns + STALL_MS * MS;
        for (uint32_t number = 1; number <= 2 * STALL_MS; number++) {
            char text[32];
            (void)snprintf(text, sizeof(text), "PUB x 4\r\n#%03u\r\n", number);
            rb_sim_peer_send(w->publisher, rb_slice_text(text));
            if (number == 5) {
                node_reload(&w->nodes[0], config_of(0, after));
            }
            run(w, 1);
        }
        run(w, 10);
        for (uint32_t i = 0; i < SHARDS_MAX; i++) {
            assert_int_equal(expect_order(w->subscribers[i]), 2 * STALL_MS);
        }
        end(w);
    }
}

TEST(renewed_routes_keep_the_order)
{
    reload_beside_stalls("pool_size: -1", "pool_size: -1, compression: s2_fast");
}

TEST(a_route_for_the_account_keeps_the_order)
{
    reload_beside_stalls("pool_size: 1", "pool_size: 1, accounts: [A]");
}
