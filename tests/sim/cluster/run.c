/* run.c - what a seed does: a plan, then epochs of actions between turns of nodes.
 *
 * - calm: clients publish;
 * - churn: they also come, go, subscribe and unsubscribe;
 * - faults: links are cut, one way or both, or slow, and connections break; nodes pause, reload
 *   other options of routes, end in order or without a word, and start again.
 *
 * Each epoch ends when all is healed, the cluster is whole and stays so, and nothing moves
 * (check.c).
 */
#include <stdlib.h>

#include "client_moves.h"
#include "world.h"

#define STEP_NS (20 * MS)      /* of time without events */
#define BUSY_NS 10000          /* a round of turns takes so long */
#define WHOLE_NS (60 * SECOND) /* within it the cluster heals */
#define STAYS_NS (3 * SECOND)  /* and remains whole */
#define SLOW_WINDOW (16u * 1024)
#define BRIEF_NS (300 * MS) /* a pause or a cut that nobody needs to notice */
#define END_NS (60 * SECOND)
#define LANES_NS (20 * SECOND) /* for a frame on every lane */

enum mood { CALM, CHURN, FAULTS };

/* ---- the plan ---- */

static struct terms draw_terms(struct world *w)
{
    static const char *const modes[] = { "off", "off", "accept", "s2_fast", "s2_best", "s2_auto" };
    struct terms terms = { .pool_size = (int32_t)SEED_PICK(&w->seed, 0, 1, 3, 3, 5) };
    terms.pool_size = terms.pool_size == 0 ? -1 : terms.pool_size;
    terms.pinned = terms.pool_size > 0 && seed_chance(&w->seed, 300);
    terms.compression = modes[seed_below(&w->seed, sizeof(modes) / sizeof(modes[0]))];
    return terms;
}

static void draw_plan(struct world *w)
{
    struct plan *plan = &w->plan;
    topology_draw(w);
    plan->client_count = 4 + seed_below(&w->seed, 12);
    plan->epoch_count = 2 + seed_below(&w->seed, 4);
    plan->action_count = SEED_PICK(&w->seed, 20, 60, 150);
    struct terms terms = draw_terms(w);
    for (uint32_t i = 0; i < NODES_MAX; i++) {
        w->terms[i] = terms;
    }
    plan->fault_permille = SEED_PICK(&w->seed, 10, 40, 100);
    plan->bulk_max = SEED_PICK(&w->seed, 0, 20, BULK_MAX);
    plan->star = seed_chance(&w->seed, 300);
    plan->both_ways = seed_chance(&w->seed, 600);
    plan->log_all = seed_chance(&w->seed, 100);
    plan->ping_ns = SEED_PICK(&w->seed, 1000, 2000, 5000) * MS;
    plan->net = (struct rb_sim_net_options){
        .seed = w->seed.number ^ 0x5eed,
        .delay_max_ns = SEED_PICK(&w->seed, 0, 50, 1000, 5000) * 1000ull,
        .split_permille = SEED_PICK(&w->seed, 0, 50, 300),
        .short_write_permille = SEED_PICK(&w->seed, 0, 50, 300),
        .window_bytes = SEED_PICK(&w->seed, 2, 16, 64, 256) * 1024,
        .recv_bytes_max = SEED_PICK(&w->seed, 64, 1000, 4096, 65536),
    };
}

static void write_config(const struct node *node, char config[CONFIG_BYTES])
{
    SIM_APPEND(config, "server_name: n%u\naccounts {", node->index);
    for (uint32_t i = 0; i < ACCOUNTS; i++) {
        SIM_APPEND(config, " A%u { users [{ user: u%u, password: secret }] },", i, i);
    }
    SIM_APPEND(config, "%s }\n", node->world->plan.gateway_count > 1 ? " SYS {}" : "");
    node_write_config(node, config);
}

/* ---- time ---- */

static bool start_node(struct world *w, struct node *node)
{
    char config[CONFIG_BYTES] = "";
    write_config(node, config);
    node->shard_count = 1 + seed_below(&w->seed, SHARDS_MAX);
    if (!node_start(node, config)) {
        return false;
    }
    for (uint32_t i = 0; i < node->shard_count && w->plan.lanes; i++) {
        lanes_use(node, i);
    }
    w->totals->nodes++;
    return true;
}

static bool turn_node(struct world *w, struct node *node)
{
    bool ends = node->state == NODE_ENDING, work = node_turn(node);
    if (ends && node->state == NODE_DOWN && w->lost_power[node->index]) {
        node->unreachable = false;
        sim_links_set(&w->hosts, node->index, 0, w->plan.node_count, SIM_LINK_WHOLE);
    }
    return work;
}

static bool turn_all(struct world *w)
{
    bool work = false;
    uint32_t first = seed_below(&w->seed, w->plan.node_count);
    for (uint32_t i = 0; i < w->plan.node_count && !w->seed.failed; i++) {
        struct node *node = &w->nodes[(first + i) % w->plan.node_count];
        if (node->state == NODE_DOWN && node->start_ns <= w->now_ns) {
            work |= start_node(w, node);
        }
        work |= turn_node(w, node);
    }
    for (uint32_t i = 0; i < w->client_count && !w->seed.failed; i++) {
        work |= client_read(&w->clients[i]);
    }
    for (uint32_t i = 0; i < w->plan.node_count && !work; i++) {
        work |= w->now_ns >= w->nodes[i].paused_until_ns &&
                (node_ready(&w->nodes[i]) || node_clients_move(&w->nodes[i]));
    }
    return work;
}

static void advance(struct world *w, uint64_t limit_ns)
{
    w->now_ns = rb_sim_net_advance(w->net, limit_ns);
}

static void pass_time(struct world *w, uint64_t ns)
{
    uint64_t end = w->now_ns + ns;
    do {
        bool work = turn_all(w);
        uint64_t left = end > w->now_ns ? end - w->now_ns : 0;
        uint64_t step = work ? BUSY_NS : STEP_NS;
        advance(w, step < left ? step : left);
    } while (w->now_ns < end && !w->seed.failed);
}

static void heal(struct world *w)
{
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        sim_host_fault(&w->hosts, i, FAULT_NONE, 0);
        for (uint32_t to = 0; to < w->plan.node_count; to++) {
            if (to != i && !w->lost_power[i] && !w->lost_power[to]) {
                sim_link_set(&w->hosts, i, to, SIM_LINK_WHOLE);
            }
        }
    }
}

static bool is_whole(const struct world *w)
{
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        if (w->nodes[i].state != NODE_UP || !node_whole(&w->nodes[i])) {
            return false;
        }
    }
    return true;
}

/** Until the cluster has been whole for a while and nothing moves. */
static void settle(struct world *w)
{
    uint64_t begin = w->now_ns, since = w->now_ns;
    heal(w);
    while (!w->seed.failed) {
        bool work = turn_all(w);
        if (!is_whole(w)) {
            since = w->now_ns;
        } else if (!work && w->now_ns - since >= STAYS_NS && rb_sim_net_due(w->net) == UINT64_MAX) {
            uint64_t took_ns = since - begin;
            seed_trace(&w->seed, "the cluster is whole after %llu ms",
                       (unsigned long long)(took_ns / MS));
            w->totals->heal_ns = took_ns > w->totals->heal_ns ? took_ns : w->totals->heal_ns;
            return;
        }
        if (w->now_ns - begin > WHOLE_NS) {
            for (uint32_t i = 0; i < w->plan.node_count; i++) {
                node_trace_links(&w->nodes[i]);
            }
            seed_fail(&w->seed, "the cluster is not whole %llu s after it was healed",
                      (unsigned long long)(WHOLE_NS / SECOND));
        }
        advance(w, work ? BUSY_NS : STEP_NS);
    }
}

/** Waits for a quiet point and looks at it. Before that, every lane must carry a frame. */
static void settle_and_check(struct world *w)
{
    settle(w);
    if (w->plan.lanes && !w->seed.failed) {
        uint64_t begin = w->now_ns;
        lanes_probe(w);
        while (!w->seed.failed && !lanes_probed(w)) {
            advance(w, turn_all(w) ? BUSY_NS : STEP_NS);
            if (w->now_ns - begin > LANES_NS) {
                seed_fail(&w->seed, "some lanes carry nothing %llu s after the cluster was whole",
                          (unsigned long long)(LANES_NS / SECOND));
            }
        }
        settle(w);
    }
    check_quiet(w);
}

/* ---- clients ---- */

static struct client *any_client(struct world *w)
{
    for (uint32_t tries = 0; tries < 20 && w->client_count > 0; tries++) {
        struct client *client = &w->clients[seed_below(&w->seed, w->client_count)];
        if (client->conn.peer != NULL) {
            return client;
        }
    }
    return NULL;
}

static void open_one(struct world *w)
{
    uint32_t node = seed_below(&w->seed, w->plan.node_count);
    if (w->nodes[node].state == NODE_UP) {
        (void)client_open(w, node, seed_below(&w->seed, ACCOUNTS));
    }
}

static void subscribe(struct world *w, struct client *client)
{
    client_subscribe(client, seed_below(&w->seed, PATTERNS),
                     seed_chance(&w->seed, 350) ? seed_below(&w->seed, QUEUES) : PLAIN,
                     seed_chance(&w->seed, 200) ? 1 + seed_below(&w->seed, 20) : 0);
}

static void act(struct world *w, enum mood mood)
{
    struct client *client = any_client(w);
    uint32_t draw = mood == CALM ? 0 : seed_below(&w->seed, 1000);
    if (client == NULL || draw >= 970) {
        open_one(w);
    } else if (draw < 650) {
        uint32_t len = seed_chance(&w->seed, 30) ? 30000 : 9 + seed_below(&w->seed, 200);
        for (uint32_t i = 1 + seed_below(&w->seed, 4); i > 0; i--) {
            client_publish(client, seed_below(&w->seed, SUBJECTS), len);
        }
    } else if (draw < 670) {
        client_set_bulk(client, seed_below(&w->seed, w->plan.bulk_max + 1));
    } else if (draw < 820) {
        subscribe(w, client);
    } else if (draw < 950 && client->sub_count > 0) {
        client_unsubscribe(client, seed_below(&w->seed, client->sub_count));
    } else if (draw >= 950) {
        client_close(client, seed_chance(&w->seed, 500));
    }
}

/* ---- faults ---- */

/** Messages between these two may be missing. */
static void hurt(struct world *w, uint32_t a, uint32_t b)
{
    w->hurt[a][b] = w->hurt[b][a] = true;
}

static void hurt_all(struct world *w, uint32_t node)
{
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        hurt(w, node, i);
    }
}

static void change_link(struct world *w, uint32_t a, uint32_t b)
{
    struct rb_sim_link slow = { .delay_ns = seed_below(&w->seed, 200) * MS };
    bool brief = seed_chance(&w->seed, 300), both = seed_chance(&w->seed, 500);
    if (w->lost_power[a] || w->lost_power[b]) {
        return;
    }
    if (seed_chance(&w->seed, 300)) {
        sim_link_set(&w->hosts, a, b, slow);
        if (w->plan.net.window_bytes < SLOW_WINDOW) {
            hurt(w, a, b); /* a large message takes longer than the PINGs behind it may */
        }
        return;
    }
    if (seed_chance(&w->seed, 200)) {
        hurt(w, a, b);
        sim_links_break(&w->hosts, a, b, 1);
        return;
    }
    if (both) {
        sim_links_set(&w->hosts, a, b, 1, SIM_LINK_CUT);
    } else {
        sim_link_set(&w->hosts, a, b, SIM_LINK_CUT);
    }
    if (brief) {
        pass_time(w, seed_below(&w->seed, BRIEF_NS));
        sim_links_set(&w->hosts, a, b, 1, SIM_LINK_WHOLE);
    } else {
        hurt(w, a, b);
    }
}

/* Of a node that loses power its peers hear nothing until it is down, then that the connections
 * are gone. */
static void end_node(struct world *w, struct node *node)
{
    bool lost_power = seed_chance(&w->seed, 500);
    hurt_all(w, node->index);
    w->lost_power[node->index] = lost_power;
    sim_host_fault(&w->hosts, node->index, lost_power ? FAULT_POWER_LOSS : FAULT_STOP,
                   seed_below(&w->seed, 5000) * MS);
}

/* Most reloads change one thing. */
static void reload(struct world *w, struct node *node)
{
    char config[CONFIG_BYTES] = "";
    struct terms terms = w->terms[node->index], drawn = draw_terms(w);
    uint32_t draw = seed_below(&w->seed, 4);
    if (draw == 0) {
        terms = drawn;
    } else if (draw == 1) {
        terms.compression = drawn.compression;
    } else {
        terms.pinned = terms.pool_size > 0 && !terms.pinned;
    }
    hurt_all(w, node->index);
    w->terms[node->index] = terms;
    sim_fault_note(&w->seed, FAULT_RELOAD, "n%u, pool_size %d, compression %s%s", node->index,
                   terms.pool_size, terms.compression, terms.pinned ? ", A1 alone" : "");
    write_config(node, config);
    node_reload(node, config);
}

static void fault(struct world *w)
{
    static const struct sim_fault_weight weights[] = {
        { FAULT_RELOAD, 15 }, { FAULT_CUT, 35 },  { FAULT_NONE, 10 },
        { FAULT_PAUSE, 25 },  { FAULT_STOP, 15 }, { 0 },
    };
    const uint32_t at = seed_below(&w->seed, w->plan.node_count);
    const enum sim_fault drawn = sim_fault_draw(&w->seed, weights);
    struct node *node = &w->nodes[at];
    if (node->state != NODE_UP || node->reload != NULL) {
        return;
    }
    if (drawn == FAULT_RELOAD) {
        reload(w, node);
    } else if (drawn == FAULT_CUT) { /* or another fault of a link */
        uint32_t other =
            (at + 1 + seed_below(&w->seed, w->plan.node_count - 1)) % w->plan.node_count;
        change_link(w, at, other);
    } else if (drawn == FAULT_NONE) {
        heal(w);
    } else if (drawn == FAULT_PAUSE) {
        bool brief = seed_chance(&w->seed, 500);
        sim_host_fault(&w->hosts, at, drawn,
                       brief ? seed_below(&w->seed, BRIEF_NS) : seed_below(&w->seed, 20) * SECOND);
        if (!brief) {
            hurt_all(w, at);
        }
    } else {
        end_node(w, node);
    }
}

/* ---- the run ---- */

static void live(struct world *w, enum mood mood)
{
    for (uint32_t i = 0; i < w->plan.action_count && !w->seed.failed; i++) {
        act(w, mood);
        if (w->plan.lanes) {
            lanes_act(w);
        }
        if (mood == FAULTS && seed_chance(&w->seed, w->plan.fault_permille)) {
            fault(w);
            if (seed_chance(&w->seed, 500)) { /* until somebody notices */
                pass_time(w, seed_below(&w->seed, 15) * SECOND);
            }
        }
        if (seed_chance(&w->seed, 700)) {
            pass_time(w, seed_chance(&w->seed, mood == FAULTS ? 30 : 2)
                             ? seed_below(&w->seed, 10) * SECOND
                             : seed_below(&w->seed, 3000) * 1000ull);
        }
    }
}

static void stop_all(struct world *w)
{
    uint64_t begin = w->now_ns;
    bool up = true;
    for (uint32_t i = 0; i < w->plan.node_count && !w->seed.failed; i++) {
        w->nodes[i].start_ns = UINT64_MAX;
        w->lost_power[i] = false;
        node_end(&w->nodes[i]);
        pass_time(w, seed_below(&w->seed, 2) * SECOND);
    }
    while (up && !w->seed.failed) {
        up = false;
        (void)turn_all(w);
        advance(w, STEP_NS);
        for (uint32_t i = 0; i < w->plan.node_count; i++) {
            up |= w->nodes[i].state != NODE_DOWN;
        }
        if (w->now_ns - begin > END_NS) {
            seed_fail(&w->seed, "the nodes do not end");
        }
    }
}

static void run(struct world *w)
{
    settle(w);
    for (uint32_t i = 0; i < w->plan.client_count && !w->seed.failed; i++) {
        struct client *client =
            client_open(w, i % w->plan.node_count, seed_below(&w->seed, ACCOUNTS));
        for (uint32_t j = seed_below(&w->seed, 4); j > 0 && client != NULL; j--) {
            subscribe(w, client);
        }
    }
    settle_and_check(w);
    for (uint32_t i = 0; i < w->plan.epoch_count && !w->seed.failed; i++) {
        static const enum mood moods[] = { CALM, CHURN, FAULTS, FAULTS };
        live(w, moods[seed_below(&w->seed, 4)]);
        settle_and_check(w);
    }
    for (uint32_t i = 0; i < w->client_count && !w->seed.failed; i++) {
        if (w->clients[i].conn.peer != NULL) {
            client_close(&w->clients[i], false);
        }
    }
    settle_and_check(w); /* nobody wants anything any more */
    stop_all(w);
}

static void run_seed(struct world *w)
{
    w->seed.now_ns = &w->now_ns;
    rb_env_seed(&w->lane_draw, w->seed.number ^ 0x1a9e5);
    draw_plan(w);
    if (rb_sim_net_create(&w->plan.net, &w->net) != RB_OK) {
        abort();
    }
    w->now_ns = rb_sim_net_now(w->net);
    w->hosts = (struct sim_hosts){ .world = w, .seed = &w->seed, .net = w->net };
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        struct node *node = &w->nodes[i]; /* turn_all starts it */
        sim_hosts_add(&w->hosts, node);
        node->log_all = w->plan.log_all;
    }
    run(w);
    if (w->seed.failed) {
        return;
    }
    rb_sim_net_destroy(w->net);
    clients_free(w);
}

SWEEP_MAIN(world, run_seed, 0)
