/* turns.c - the node and its clients, turned in random order. */
#include <stdlib.h>
#include <string.h>

#include "acct.h"
#include "client_moves.h"
#include "core/conn/conn.h"
#include "core/gates.h"

#define LIVELOCK_ROUNDS 200000

static void count_line(struct node *node, const char *line)
{
    struct totals *totals = RB_CONTAINER(node, struct sim_world, node)->totals;
    totals->over_pending += strstr(line, "MaxPending of") != NULL;
    totals->over_deadline += strstr(line, "WriteDeadline of") != NULL;
}

/** Helper threads take their time. */
static bool job_waits(void *ctx)
{
    struct sim_world *w = RB_CONTAINER(ctx, struct sim_world, node);
    return w->lazy_work && sim_chance(w, 900);
}

bool sim_node_start(struct sim_world *w)
{
    char error[RB_CONFIG_ERROR_MAX];
    if (rb_sim_net_create(&w->plan.net, &w->net) != RB_OK ||
        rb_config_seal(&w->plan.config, error) != RB_OK) {
        return false;
    }
    w->now_ns = rb_sim_net_now(w->net);
    w->preset =
        (struct node_preset){ .id = "NSIM0000000000000000000000000000000000000000000000000007",
                              .name = "sim",
                              .gate_free_bytes = w->plan.gates ? rb_env_below(&w->gate_draw, 2000)
                                                               : RB_GATES_FREE_BYTES,
                              .job_waits = job_waits };
    if (w->acct != NULL) {
        w->plan.config.policy = acct_first_policy(w);
    }
    w->node = (struct node){ .seed = &w->seed,
                             .net = w->net,
                             .seed_number = w->seed.number,
                             .preset = &w->preset,
                             .shard_count = w->plan.shard_count,
                             .log_all = w->plan.log_all,
                             .logged = count_line,
                             .config = w->plan.config };
    return node_start(&w->node, NULL);
}

bool sim_dial(struct sim_world *w, struct sim_client *client)
{
    w->clients = sim_grow(w->clients, &w->client_cap, w->client_count + 1, sizeof(*w->clients));
    client->seed = &w->seed;
    client->index = w->client_count;
    client->corked = true;
    w->clients[w->client_count++] = client;
    w->totals->sessions++;
    if (!sim_client_dial(client, w->net, 0, CLIENT_PORT)) {
        sim_fail(w, "nobody listens");
    }
    return client->peer != NULL;
}

uint32_t sim_count_open(const struct sim_world *w)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < w->client_count; i++) {
        count += w->clients[i]->peer != NULL;
    }
    return count;
}

void sim_flush_some(struct sim_world *w, struct sim_client *client)
{
    if (!sim_chance(w, w->plan.cork_permille)) {
        sim_client_flush(client);
    }
}

bool sim_read(struct sim_world *w, struct sim_client *client, size_t cap)
{
    const bool came = sim_client_read(client, cap);
    if (!sim_client_ended(client)) {
        return came;
    }
    if (w->acct != NULL) {
        acct_check_end(client->owner);
        acct_session_close(client->owner, false);
    } else {
        sim_check_end(client->owner);
        sim_session_close(client->owner, false);
    }
    return true;
}

static bool read_all(struct sim_world *w)
{
    bool work = false;
    for (uint32_t i = 0; i < w->client_count && !w->seed.failed; i++) {
        work |= sim_read(w, w->clients[i], SIM_READ_BYTES);
    }
    return work;
}

/** Repeated CONNECTs that wait for room in the mail before they can drop their subscriptions. */
static void count_again(struct sim_world *w, uint32_t index)
{
    const struct rb_core *core = rb_shard_core(w->node.shards[index]);
    for (struct rb_list *link = core->conns.next; link != &core->conns; link = link->next) {
        w->totals->waiting_connects += RB_CONTAINER(link, struct rb_conn, link_all)->again != NULL;
    }
}

/** Shard `index` closes its gate for some clients, whoever they are, or opens it. */
static void move_gate(struct sim_world *w, uint32_t index)
{
    struct rb_gates *gates = w->node.shared.gates;
    uint64_t *ticket = &w->tickets[index];
    uint32_t draw = rb_env_below(&w->gate_draw, 100);
    if (*ticket == 0) {
        *ticket = draw < 10 ? rb_gates_close(gates, index) : 0;
    } else if (draw < 5) {
        rb_gates_open(gates, *ticket);
        *ticket = 0;
    } else {
        uint32_t cids = (uint32_t)atomic_load(&w->node.shared.next_cid) + 1;
        rb_gates_name(gates, *ticket, rb_env_below(&w->gate_draw, w->plan.shard_count),
                      rb_env_below(&w->gate_draw, cids));
    }
}

/** Nobody is held back any more; the shards find out by themselves. */
static void open_gates(struct sim_world *w)
{
    w->gates_move = false;
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        if (w->tickets[i] != 0) {
            rb_gates_open(w->node.shared.gates, w->tickets[i]);
            w->tickets[i] = 0;
        }
    }
}

bool sim_turn(struct sim_world *w, uint32_t index)
{
    if (index == w->starved) {
        return false;
    }
    if (w->gates_move) {
        move_gate(w, index);
    }
    node_move_clients(&w->node, index);
    rb_sim_transport_woken(w->node.transports[index]);
    bool work =
        rb_shard_turn(w->node.shards[index], sim_chance(w, 200) ? -1 : 0); /* never blocks */
    for (uint32_t to = 0; to < w->plan.shard_count; to++) {
        if (w->node.mail.boxes[index].pairs[to].out_count + 4 >= RB_MAIL_BLOCKS_MAX) {
            w->totals->turns_in_tight_mail++;
            count_again(w, index);
            break;
        }
    }
    return work;
}

bool sim_turn_all(struct sim_world *w)
{
    uint8_t order[RB_SHARDS_MAX];
    bool work = false;
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        uint32_t at = sim_below(w, i + 1);
        order[i] = order[at];
        order[at] = (uint8_t)i;
    }
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        work |= sim_turn(w, order[i]);
    }
    for (uint32_t i = 0; i < w->plan.shard_count; i++) {
        work |= i != w->starved && rb_sim_transport_ready(w->node.transports[i]);
    }
    return work;
}

/** Say, turn, hear. Hearing comes last: a turn without events may have sent something. */
static bool move_all(struct sim_world *w)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        sim_client_flush(w->clients[i]);
    }
    bool work = sim_turn_all(w);
    work |= read_all(w);
    return work;
}

void sim_drain(struct sim_world *w)
{
    open_gates(w);
    w->starved = UINT32_MAX;
    w->lazy_work = false;
    for (uint32_t round = 0; !w->seed.failed; round++) {
        if (!move_all(w)) {
            uint64_t due = rb_sim_net_due(w->net), now = w->now_ns;
            if (node_clients_move(&w->node) && due > now + MS) {
                due = now + MS;
            }
            if (due == UINT64_MAX) {
                return;
            }
            w->now_ns = rb_sim_net_advance(w->net, due - now);
        }
        if (round == LIVELOCK_ROUNDS) {
            sim_fail(w, "no quiet after %d rounds", LIVELOCK_ROUNDS);
        }
    }
}

void sim_pass_time(struct sim_world *w, uint64_t ns)
{
    uint64_t end = w->now_ns + ns, step = ns / 50 + 1;
    uint32_t busy_rounds = 0;
    w->starved = UINT32_MAX; /* no thread sleeps for seconds */
    w->lazy_work = false;
    while (w->now_ns < end && !w->seed.failed) {
        if (!move_all(w) || ++busy_rounds > 10000) {
            w->now_ns = rb_sim_net_advance(w->net, node_clients_move(&w->node) ? MS : step);
            busy_rounds = 0;
        }
    }
}

/** The shards close every connection, also those whose clients do not read. */
static void stop_shards(struct sim_world *w)
{
    w->stopping = true;
    w->gates_move = false;
    w->lazy_work = false;
    w->starved = UINT32_MAX;
    node_end(&w->node);
    for (uint32_t round = 0; !node_stopped(&w->node) && !w->seed.failed; round++) {
        for (uint32_t i = 0; i < 4; i++) {
            sim_turn_all(w);
        }
        w->now_ns =
            rb_sim_net_advance(w->net, 10000000); /* nobody reads: last words run out of time */
        if (round == 2000) {
            sim_fail(w, "the shards do not stop");
        }
    }
    sim_turn_all(w); /* mail of the last turn: what the last connections withdrew */
}

static void end_clients(struct sim_world *w)
{
    for (uint32_t i = 0; i < w->client_count; i++) {
        sim_client_stall(w->clients[i], false);
    }
    while (!w->seed.failed && (read_all(w) || rb_sim_net_due(w->net) != UINT64_MAX)) {
        w->now_ns = rb_sim_net_advance(w->net, 1000000000);
    }
    if (sim_count_open(w) > 0) {
        sim_fail(w, "%u clients are still open after the node stopped", sim_count_open(w));
    }
}

void sim_node_stop(struct sim_world *w)
{
    stop_shards(w);
    if (w->seed.failed) {
        return;
    }
    (w->acct != NULL ? acct_check_empty : sim_check_empty)(w);
    end_clients(w);
    for (uint32_t i = 0; i < w->plan.shard_count && !w->seed.failed; i++) {
        w->totals->waits_at_gates += rb_counter_get(&rb_shard_stats(w->node.shards[i])->stalled);
    }
    if (!w->seed.failed) {
        node_destroy(&w->node);
        rb_sim_net_destroy(w->net);
        free(w->clients);
    }
}
