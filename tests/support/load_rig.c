/* load_rig.c - see load_rig.h. */
#include "load_rig.h"

#include <stdlib.h>

#include "base/number.h"
#include "hosts.h"
#include "js/js.h"
#include "server/jetstream/jetstream.h"
#include "test.h"

#define TICK_NS (MS / 20)

/* ---- shards ---- */

static uint64_t steps_of(const struct node *node, uint32_t shard)
{
    const struct rb_core_stats *const stats = rb_shard_stats(node->shards[shard]);
    return rb_counter_get(&stats->in_msgs) + rb_counter_get(&stats->out_msgs) +
           rb_counter_get(&stats->mail_records) +
           4 * rb_counter_get(&rb_jetstream_part_js(node->parts[shard], 0)->stats.publishes);
}

static uint64_t ran_ns(void *ctx)
{
    const struct node *const node = ctx;
    return node->world->cores[node->index][node->turning].ran_ns;
}

/* As the shard does before it sleeps. */
static uint64_t due_ns(const struct world *w, struct node *node, uint32_t shard)
{
    const int64_t wait_ns = rb_shard_wait_ns(node->shards[shard], -1);
    return wait_ns == 0 || !rb_mail_sleep(&node->mail, shard)
               ? 0
               : rb_min(wait_ns < 0 ? UINT64_MAX : w->now_ns + (uint64_t)wait_ns,
                        rb_sim_disk_due(node->disks[shard]));
}

/* Returns when to ask again. */
static uint64_t turn(struct world *w, struct node *node, uint32_t shard)
{
    struct load_core *const core = &w->cores[node->index][shard];
    if (w->now_ns < core->free_ns) {
        return core->free_ns;
    }
    const bool woken =
        rb_sim_transport_woken(node->transports[shard]) || (node->woken_shards >> shard & 1) != 0;
    if (!woken && w->now_ns < core->due_ns && !rb_sim_transport_ready(node->transports[shard])) {
        return core->due_ns;
    }
    node->woken_shards &= ~(UINT64_C(1) << shard);
    node->turning = shard;
    rb_mail_awake(&node->mail, shard);
    (void)rb_shard_turn(node->shards[shard], 0);
    const uint64_t steps = steps_of(node, shard) - core->steps;
    core->steps += steps;
    core->ran_ns += steps * w->options.step_ns;
    core->free_ns = w->now_ns + steps * w->options.step_ns;
    core->due_ns = due_ns(w, node, shard);
    w->counts.turns++;
    w->counts.wakeups += woken;
    w->counts.working |= (uint64_t)(steps > 0) << shard;
    return w->now_ns;
}

/* ---- clients ---- */

static void hear(struct sim_client *wire, const struct sim_op *op)
{
    struct load_client *const client = RB_CONTAINER(wire, struct load_client, wire);
    struct world *const w = wire->owner;
    assert_int_not_equal(op->kind, SIM_OP_ERR);
    if (op->kind == SIM_OP_MSG && op->reply_to[0] != '\0') {
        sim_client_publish(wire, op->reply_to, "", 0, op->payload);
    } else if (op->kind == SIM_OP_MSG) {
        if (op->is_status || strstr(op->body, "\"error\"") != NULL || client->in_flight == 0) {
            fail_msg("the answer to \"%s\" is %s", client->subject, op->headers);
        }
        client->in_flight--;
        w->counts.answers++;
    }
}

static uint64_t turn_client(struct world *w, struct load_client *client)
{
    (void)sim_client_read(&client->wire, SIM_READ_BYTES);
    for (; client->in_flight < client->window && w->now_ns >= client->next_ns;
         client->in_flight++) {
        sim_client_say(&client->wire, "PUB %s r.%u.x 1\r\n#\r\n", client->subject,
                       client->wire.index);
        client->next_ns = w->now_ns + client->gap_ns;
    }
    return client->in_flight < client->window ? client->next_ns : UINT64_MAX;
}

static void dial(struct world *w, struct load_client *client, uint32_t index)
{
    *client = (struct load_client){
        .wire = { .seed = &w->seed, .index = index, .hear = hear, .owner = w }
    };
    assert_true(
        sim_client_dial(&client->wire, w->net, index % w->options.server_count, CLIENT_PORT));
    sim_client_log_in(&client->wire, "", true);
}

struct load_client *load_join(struct world *w, const char *subject, uint32_t window,
                              uint64_t gap_ns)
{
    assert_true(w->client_count < LOAD_CLIENTS_MAX);
    struct load_client *const client = &w->clients[w->client_count];
    dial(w, client, w->client_count++);
    (void)snprintf(client->subject, sizeof(client->subject), "%s", subject);
    client->window = window;
    client->gap_ns = gap_ns;
    return client;
}

void load_create(struct world *w, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        sim_client_request(
            &w->admin.wire, SIM_TEXT("$JS.API.STREAM.CREATE.S%u", i), "x", "",
            SIM_TEXT("{\"name\":\"S%u\",\"num_replicas\":%u}", i, w->options.server_count));
    }
    w->admin.in_flight = count;
    (void)load_run(w, 5 * SECOND);
    assert_int_equal(w->admin.in_flight, 0);
}

uint32_t load_home(const struct world *w, const char *stream)
{
    struct rb_js_homes *const homes = rb_jetstream_part_js(w->nodes[0].parts[0], 0)->homes;
    struct rb_js_ledger *const ledger = rb_js_ledger_hold(&homes->catalog, RB_S("$G"));
    const uint32_t home = rb_js_ledger_find(ledger, rb_slice_text(stream));
    rb_js_ledger_release(ledger);
    return home;
}

/* ---- all of them ---- */

static uint64_t count_moves(const struct world *w)
{
    uint64_t count = 0;
    for (const struct node *node = w->nodes; node < w->nodes + w->options.server_count; node++) {
        for (uint32_t i = 0; i < node->shard_count * RB_MOVE_KINDS; i++) {
            const struct rb_move_stats *const moves =
                &rb_shard_stats(node->shards[i / RB_MOVE_KINDS])->moves[i % RB_MOVE_KINDS];
            count += rb_counter_get(&moves->given_up);
            for (enum rb_move_reason reason = 0; reason < RB_MOVE_REASONS; reason++) {
                count += rb_counter_get(&moves->done[reason]);
            }
        }
    }
    return count;
}

static uint64_t count_writes(const struct world *w)
{
    return w->drives[0].write_count + w->drives[1].write_count + w->drives[2].write_count;
}

struct load_counts load_run(struct world *w, uint64_t ns)
{
    const uint64_t moves = count_moves(w), writes = count_writes(w);
    const uint64_t tick_ns = rb_max(TICK_NS, w->options.step_ns);
    w->counts = (struct load_counts){ 0 };
    for (const uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns;) {
        uint64_t next_ns = rb_min(end_ns, turn_client(w, &w->admin));
        for (uint32_t i = 0; i < w->client_count; i++) {
            next_ns = rb_min(next_ns, turn_client(w, &w->clients[i]));
        }
        for (struct node *node = w->nodes; node < w->nodes + w->options.server_count; node++) {
            for (uint32_t shard = 0; shard < node->shard_count; shard++) {
                next_ns = rb_min(next_ns, turn(w, node, shard));
            }
        }
        assert_string_equal(w->failure, "");
        next_ns = rb_max(rb_min(next_ns, rb_sim_net_due(w->net)), w->now_ns + tick_ns);
        w->now_ns = rb_sim_net_leap(w->net, next_ns - w->now_ns);
    }
    w->counts.moves = count_moves(w) - moves;
    w->counts.writes = count_writes(w) - writes;
    return w->counts;
}

static void start_servers(struct world *w)
{
    memset(w->cores, 0, sizeof(w->cores));
    for (struct node *node = w->nodes; node < w->nodes + w->options.server_count; node++) {
        char config[CONFIG_BYTES] = "";
        SIM_APPEND(config, "server_name: n%u\njetstream { max_mem: 1GB, max_file: 1GB }\n",
                   node->index);
        if (w->options.server_count > 1) {
            SIM_APPEND(config, "cluster { name: sim, port: %u, routes ", ROUTE_PORT);
            sim_append_urls(config, 0, w->options.server_count, "", ROUTE_PORT);
            SIM_APPEND(config, " }\n");
        }
        node->core_count = w->options.core_count;
        assert_true(node_start(node, config));
        while (!node->listens && !w->seed.failed) {
            (void)node_turn(node);
            w->now_ns = rb_sim_net_leap(w->net, MS);
        }
    }
    dial(w, &w->admin, LOAD_CLIENTS_MAX);
    (void)load_run(w, 5 * SECOND);
}

static void stop_servers(struct world *w)
{
    sim_client_close(&w->admin.wire, true);
    while (w->client_count > 0) {
        sim_client_close(&w->clients[--w->client_count].wire, true);
    }
    for (struct node *node = w->nodes; node < w->nodes + w->options.server_count; node++) {
        for (node_end(node); node->state != NODE_DOWN; (void)node_turn(node)) {
            w->now_ns = rb_sim_net_leap(w->net, 10 * MS);
        }
    }
    assert_string_equal(w->failure, "");
}

static uint64_t disk_now(void *ctx)
{
    return ((const struct world *)ctx)->now_ns;
}

struct world *load_begin(struct load_options options)
{
    const struct rb_sim_net_options net = {
        .seed = 1, .delay_max_ns = MS / 10, .window_bytes = 1 << 17, .recv_bytes_max = 32768
    };
    struct world *const w = calloc(1, sizeof(*w));
    assert_non_null(w);
    w->options = options;
    assert_int_equal(rb_sim_net_create(&net, &w->net), RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    seed_begin(&w->seed, 1, getenv("RB_TRACE") != NULL, w->failure, &w->now_ns);
    for (uint32_t i = 0; i < options.server_count; i++) {
        const uint64_t delay_ns = options.slow_drive ? MS : MS / 5;
        const struct rb_sim_disk_options disk = { .now_ns = disk_now,
                                                  .clock_ctx = w,
                                                  .delay_min_ns = delay_ns,
                                                  .delay_max_ns = delay_ns,
                                                  .drive = &w->drives[i] };
        w->drives[i].writes_per_s = options.slow_drive ? 3000 : 0;
        w->nodes[i] = (struct node){ .world = w,
                                     .seed = &w->seed,
                                     .net = w->net,
                                     .seed_number = 1,
                                     .whole_slices = true,
                                     .index = i,
                                     .shard_count = options.shard_count,
                                     .cpu_ns = ran_ns };
        for (uint32_t k = 0; k < options.shard_count; k++) {
            assert_int_equal(rb_sim_disk_create(&disk, &w->nodes[i].disks[k]), RB_OK);
        }
        rb_sim_disk_join(w->nodes[i].disks, options.shard_count);
    }
    start_servers(w);
    return w;
}

void load_restart(struct world *w, uint32_t core_count)
{
    stop_servers(w);
    w->options.core_count = core_count;
    start_servers(w);
}

void load_end(struct world *w)
{
    stop_servers(w);
    for (struct node *node = w->nodes; node < w->nodes + w->options.server_count; node++) {
        for (uint32_t k = 0; k < node->shard_count; k++) {
            rb_disk_destroy(node->disks[k]);
        }
    }
    rb_sim_net_destroy(w->net);
    free(w);
}
