/* costs_rig.c - see costs_rig.h. */
#include "costs_rig.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "server/jetstream/jetstream.h"
#include "sim/drivers/disk.h"
#include "test.h"

static struct world world;

static bool has_own_work(const struct world *w, const struct node *node, uint32_t i)
{
    struct rb_core *core = rb_shard_core(node->shards[i]);
    return rb_sim_transport_ready(node->transports[i]) || rb_chores_wait(&core->chores) ||
           rb_effects_wait(&core->effects) || !rb_list_empty(&core->stalled) ||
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

void costs_pass(struct world *w, uint64_t ns)
{
    for (const uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns;) {
        step(w);
    }
}

void costs_say(struct client *client, const char *format, ...)
{
    char text[1024];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_sim_peer_send(client->peer, rb_slice_text(text));
}

const char *costs_await(struct world *w, struct client *client, const char *text)
{
    for (const uint64_t end_ns = w->now_ns + 5 * SECOND; w->now_ns < end_ns; step(w)) {
        client->len += rb_sim_peer_recv(client->peer, client->heard + client->len,
                                        sizeof(client->heard) - 1 - client->len);
        client->heard[client->len] = '\0';
        const char *found = memmem(client->heard, client->len, text, strlen(text));
        if (found != NULL) {
            client->len = 0;
            return found;
        }
    }
    fail_msg("no \"%s\" in \"%s\"", text, client->heard);
    return "";
}

void costs_confirm(struct world *w, struct client *client)
{
    costs_say(client, "PING\r\n");
    (void)costs_await(w, client, "PONG");
}

struct client *costs_join(struct world *w, uint32_t node, const char *login)
{
    struct client *client = &w->clients[w->client_count++];
    assert_int_equal(rb_sim_peer_connect(w->net, node, CLIENT_PORT, &client->peer), RB_OK);
    costs_say(client, "CONNECT {%s\"verbose\":false,\"headers\":true,\"no_responders\":true}\r\n",
              login);
    costs_confirm(w, client);
    return client;
}

static uint64_t disk_now(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

static void start_nodes(struct world *w)
{
    for (uint32_t i = 0; i < w->node_count; i++) {
        struct node *node = &w->nodes[i];
        char config[CONFIG_BYTES];
        (void)snprintf(config, sizeof(config), "server_name: n%u\n%s", i, w->configs[i]);
        assert_true(node_start(node, config));
        for (uint32_t turns = 0; turns < 10 || !node->listens; turns++) {
            (void)node_turn(node);
            w->now_ns = rb_sim_net_advance(w->net, MS);
        }
    }
    costs_pass(w, 50 * MS);
}

static void stop_nodes(struct world *w)
{
    while (w->client_count > 0) {
        rb_sim_peer_close(w->clients[--w->client_count].peer, true);
    }
    for (struct node *node = w->nodes; node < w->nodes + w->node_count; node++) {
        for (node_end(node); node->state != NODE_DOWN; (void)node_turn(node)) {
            w->now_ns = rb_sim_net_advance(w->net, 10 * MS);
        }
    }
}

struct world *costs_begin(uint32_t shard_count, uint32_t node_count, const char *first,
                          const char *others)
{
    const struct rb_sim_net_options net = { .seed = 1,
                                            .window_bytes = 1 << 17,
                                            .recv_bytes_max = 32768 };
    struct world *w = memset(&world, 0, sizeof(world));
    w->node_count = node_count;
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < w->node_count; i++) {
        const struct rb_sim_disk_options disk = {
            .now_ns = disk_now, .clock_ctx = w, .delay_min_ns = MS / 5, .delay_max_ns = MS / 5
        };
        w->configs[i] = i == 0 ? first : others;
        w->nodes[i] = (struct node){ .seed = &w->seed,
                                     .net = w->net,
                                     .seed_number = 1,
                                     .whole_slices = true,
                                     .index = i,
                                     .shard_count = shard_count };
        for (uint32_t k = 0; k < shard_count; k++) {
            assert_int_equal(rb_sim_disk_create(&disk, &w->nodes[i].disks[k]), RB_OK);
        }
    }
    start_nodes(w);
    return w;
}

void costs_restart(struct world *w)
{
    stop_nodes(w);
    start_nodes(w);
}

void costs_end(struct world *w)
{
    stop_nodes(w);
    for (struct node *node = w->nodes; node < w->nodes + w->node_count; node++) {
        for (uint32_t k = 0; k < node->shard_count; k++) {
            rb_disk_destroy(node->disks[k]);
        }
    }
    rb_sim_net_destroy(w->net);
}
