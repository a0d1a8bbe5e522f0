/* servers.c - starts, turns and ends of the servers, their links, and the passing of time. */
#include <stdio.h>
#include <string.h>

#include "server/jetstream/jetstream.h"
#include "storage/disk/sim.h"
#include "world.h"

#define TURN_NS (MS / 5)  /* a turn with work takes so long; the next one finds several events */
#define IDLE_NS (50 * MS) /* between turns that only the timers of connections may need */
#define KEYS_BYTES 96
#define END_NS (30 * SECOND)

static uint64_t earlier(uint64_t a_ns, uint64_t b_ns)
{
    return a_ns < b_ns ? a_ns : b_ns;
}

/* ---- links ---- */

void set_link(struct world *w, uint32_t from, uint32_t to, struct rb_sim_link link)
{
    w->links[from][to] = link;
    w->ledger.cut |= link.cut;
    link.cut |= w->servers[from].unreachable || w->servers[to].unreachable;
    rb_sim_net_set_link(w->net, from, to, link);
}

/* `resets`: the other ends of its connections learn that those are gone. */
static void set_reachable(struct world *w, uint32_t host, bool reachable, bool resets)
{
    w->servers[host].unreachable = !reachable;
    for (uint32_t other = 0; other <= w->server_count; other++) {
        if (resets) {
            rb_sim_net_break(w->net, host, other);
        }
        set_link(w, host, other, w->links[host][other]);
        set_link(w, other, host, w->links[other][host]);
    }
}

/* ---- clients: one at each host, and the admin ---- */

#define ADMIN HOSTS_MAX /* stands for its host in reply subjects */

static struct sim_client *client_of(struct world *w, uint32_t host)
{
    return host == ADMIN ? &w->admin : &w->servers[host].client;
}

void client_request(struct world *w, uint32_t host, const char *subject, char kind, uint32_t stream,
                    uint32_t number, const char *body)
{
    const bool has_id = kind == REQUEST_PUBLISH || kind == REQUEST_JOB;
    sim_client_request(client_of(w, kind == REQUEST_ADMIN ? ADMIN : host), subject,
                       SIM_TEXT("%c.%u.%u", kind, stream, number),
                       has_id ? SIM_TEXT("Nats-Msg-Id: %u\r\n", number) : "", body);
}

static void hear(struct sim_client *client, const struct sim_op *op)
{
    if (op->kind == SIM_OP_MSG) {
        answers_take(client->owner, client->index, op);
    } else if (op->kind != SIM_OP_INFO && op->kind != SIM_OP_PING) {
        seed_fail(client->seed, "c%u heard %.*s", client->index, RB_S_ARG(op->line));
    }
}

/* Connects if the server listens, and reads. True if something arrived. */
static bool client_turn(struct world *w, uint32_t host, uint32_t server)
{
    struct sim_client *client = client_of(w, host);
    if (client->peer == NULL && w->servers[server].node.listens) {
        *client = (struct sim_client){ .seed = &w->seed, .index = host, .hear = hear, .owner = w };
        (void)sim_client_dial(client, w->net, server, CLIENT_PORT);
        sim_client_log_in(client, host == ADMIN ? "admin" : "user", true);
    }
    const bool came = sim_client_read(client, SIM_READ_BYTES - client->in_len);
    if (!came && sim_client_ended(client)) {
        sim_client_close(client, true);
    }
    return came;
}

static bool clients_turn(struct world *w)
{
    if (w->settings.on) {
        jobs_watch(w);
    }
    if (w->edge.copies) {
        copies_watch(w);
    }
    bool heard = client_turn(w, ADMIN, 0);
    heard |= w->devices != NULL && devices_turn(w);
    for (uint32_t host = 0; host <= w->server_count; host++) {
        heard |= client_turn(w, host, host);
    }
    return heard;
}

/* ---- start ---- */

static void count_line(struct node *node, const char *line)
{
    struct totals *totals = node->world->totals;
    totals->backups_noticed += strstr(line, "log has less than it once confirmed") != NULL;
    totals->clones_refused += strstr(line, "has a duplicate name") != NULL;
    totals->moves += strstr(line, "streams have moved") != NULL;
    totals->conversions += strstr(line, "crypting: 0 of") != NULL;
    totals->snapshots += strstr(line, "has its snapshot") != NULL;
}

/* Half of the starts draw anew, whether or not the last conversion was finished. Even servers take
 * turns with two keys; odd ones turn encryption on and off. */
static void draw_keys(struct world *w, struct server *server, char out[KEYS_BYTES])
{
    uint32_t owner = server->key_owner;
    server->keying = seed_chance(&w->seed, 500) ? seed_below(&w->seed, 4) : server->keying;
    const char *cipher = server->keying / 2 == 0 ? "aes" : "chacha";
    uint32_t turn = server->keying % 2;
    if (owner % 2 == 0) {
        (void)snprintf(out, KEYS_BYTES, ", key: k%u_%u, prev_key: k%u_%u, cipher: %s", owner, turn,
                       owner, 1 - turn, cipher);
    } else if (turn == 0) {
        (void)snprintf(out, KEYS_BYTES, ", key: k%u, cipher: %s", owner, cipher);
    } else {
        (void)snprintf(out, KEYS_BYTES, ", prev_key: k%u", owner);
    }
}

static void start(struct world *w, struct server *server)
{
    char routes[256], keys[KEYS_BYTES] = "", config[CONFIG_BYTES];
    size_t len = 0;
    const bool maps =
        seed_has_late_links(server->node.seed_number) && server->node.index < w->server_count;
    if (seed_has_keys(server->node.seed_number)) {
        draw_keys(w, server, keys);
    }
    for (uint32_t i = 0; i < w->server_count; i++) {
        len += (size_t)snprintf(routes + len, sizeof(routes) - len,
                                " \"nats-route://10.0.0.%u:%u\",", i + 1, ROUTE_PORT);
    }
    (void)snprintf(config, sizeof(config),
                   "server_name: %s\n"
                   "jetstream { max_memory_store: 1GB, max_file_store: 1GB%s }\n"
                   "accounts {\n"
                   "  %s { jetstream: enabled, users [{ user: user, password: secret }]%s }\n"
                   "  SYS { users [{ user: admin, password: secret }] }\n"
                   "}\n"
                   "system_account: SYS\n"
                   "cluster { name: sim, port: %u, pool_size: 1, ping_interval: 2s, ping_max: %u,"
                   " routes [%s ] }\n",
                   server->name, keys, w->account, maps ? ", mappings { \"m.*\": \"u.$1\" }" : "",
                   ROUTE_PORT, seed_has_late_links(server->node.seed_number) ? 100u : 2u, routes);
    if (w->edge.link != EDGE_NONE) {
        edge_configure(w, server, config, sizeof(config));
    }
    if (w->devices != NULL) {
        len = strlen(config);
        (void)snprintf(config + len, sizeof(config) - len,
                       "mqtt { port: %u, stream_replicas: 3, ack_wait: 5s }\n", MQTT_PORT);
    }
    if (server->unreachable) {
        set_reachable(w, server->node.index, true, true);
    }
    if (server->next_shard_count != 0) {
        server->node.shard_count = server->next_shard_count;
        server->next_shard_count = 0;
    }
    server->turn_ns = 0;
    server->node.start_ns = UINT64_MAX; /* a start that is refused is not repeated */
    (void)node_start(&server->node, config);
}

void servers_begin(struct world *w, uint64_t seed_number)
{
    for (uint32_t i = 0; i <= w->server_count; i++) {
        struct server *server = &w->servers[i];
        struct node *node = &server->node;
        node->world = w;
        node->seed = &w->seed;
        node->net = w->net;
        node->seed_number = seed_number;
        node->index = server->key_owner = i;
        node->shard_count = 1 + seed_below(&w->seed, 3);
        node->logged = count_line;
        node->start_ns = UINT64_MAX;
        if (i < w->server_count) {
            (void)snprintf(server->name, sizeof(server->name), "n%u", i);
            disks_create(w, node->disks);
            node->start_ns = w->now_ns + seed_below(&w->seed, 500) * MS;
        }
    }
}

/* ---- turns ---- */

static uint64_t idle_until(const struct world *w, const struct node *node)
{
    uint64_t due_ns = w->now_ns + IDLE_NS;
    for (uint32_t i = 0; i < node->shard_count && node->parts[i] != NULL; i++) {
        due_ns = earlier(due_ns, rb_jetstream_part_due(node->parts[i]));
    }
    for (uint32_t i = 0; i < SHARDS_MAX; i++) {
        due_ns = earlier(due_ns, rb_sim_disk_due(node->disks[i]));
    }
    return due_ns;
}

/* Returns the time of the server's next turn. */
static uint64_t turn(struct world *w, struct server *server)
{
    struct node *node = &server->node;
    if (node->state == NODE_DOWN && w->now_ns >= node->start_ns) {
        start(w, server);
    }
    if (node->state == NODE_DOWN) {
        return node->start_ns;
    }
    if (w->now_ns < node->paused_until_ns) {
        return node->paused_until_ns;
    }
    if (w->now_ns >= server->turn_ns || node_ready(node)) {
        node->woken = false;
        server->turn_ns = node_turn(node) || node->woken ? w->now_ns : idle_until(w, node);
    }
    if (node->misnamed && node->listens) {
        seed_fail(&w->seed, "n%u starts under the name %s", node->index, server->name);
    }
    return server->turn_ns;
}

void servers_run(struct world *w, uint64_t ns)
{
    uint32_t hosts = w->server_count + 1;
    for (uint64_t end_ns = w->now_ns + ns; w->now_ns < end_ns && !w->seed.failed;) {
        uint64_t next_ns = end_ns;
        uint32_t first = seed_below(&w->seed, hosts);
        for (uint32_t i = 0; i < hosts && !w->seed.failed; i++) {
            next_ns = earlier(next_ns, turn(w, &w->servers[(first + i) % hosts]));
        }
        next_ns = clients_turn(w) ? w->now_ns : earlier(next_ns, rb_sim_net_due(w->net));
        next_ns = next_ns > w->now_ns + TURN_NS ? next_ns : w->now_ns + TURN_NS;
        while (w->now_ns < next_ns) {
            w->now_ns = rb_sim_net_advance(w->net, next_ns - w->now_ns);
        }
    }
}

/* ---- the end ---- */

void server_end(struct world *w, struct server *server, enum sim_fault how, uint64_t down_ns)
{
    struct node *node = &server->node;
    node->start_ns = down_ns == UINT64_MAX ? UINT64_MAX : w->now_ns + down_ns;
    if (node->state == NODE_DOWN) {
        return;
    }
    seed_trace(&w->seed, "n%u %s", node->index,
               how == FAULT_STOP   ? "is stopped"
               : how == FAULT_KILL ? "is killed"
                                   : "loses power");
    server->turn_ns = 0;
    if (how == FAULT_STOP) {
        node_end(node);
        return;
    }
    sim_client_close(&server->client, true);
    set_reachable(w, node->index, false, how == FAULT_KILL);
    node_crash(node, how == FAULT_POWER_LOSS);
}

void server_take_down(struct world *w, struct server *server, enum sim_fault how)
{
    uint64_t end_ns = w->now_ns + END_NS;
    server_end(w, server, how, UINT64_MAX);
    while (server->node.state != NODE_DOWN && !w->seed.failed) {
        servers_run(w, MS);
        if (w->now_ns > end_ns) {
            seed_fail(&w->seed, "n%u does not end", server->node.index);
        }
    }
}

void servers_end(struct world *w)
{
    for (uint32_t i = 0; i <= w->server_count && !w->seed.failed; i++) {
        server_take_down(w, &w->servers[i], FAULT_STOP);
    }
    for (uint32_t i = 0; i <= w->server_count && !w->seed.failed; i++) {
        sim_client_close(&w->servers[i].client, true);
        disks_destroy(w->servers[i].node.disks);
    }
    sim_client_close(&w->admin, true);
}
