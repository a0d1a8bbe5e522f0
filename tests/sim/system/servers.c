/* servers.c - the servers, their configurations and their clients. */
#include <stdio.h>
#include <string.h>

#include "world.h"

#define KEYS_BYTES 96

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
    heard |= w->bucket != NULL && bucket_turn(w);
    heard |= w->devices != NULL && devices_turn(w);
    for (uint32_t host = 0; host <= w->server_count; host++) {
        heard |= client_turn(w, host, host);
    }
    return heard;
}

/* ---- servers ---- */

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

static void configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    struct server *server = &w->servers[node->index];
    char routes[256], keys[KEYS_BYTES] = "";
    size_t len = 0;
    const bool maps = seed_has_late_links(w->seed.number) && server->node.index < w->server_count;
    if (seed_has_keys(w->seed.number)) {
        draw_keys(w, server, keys);
    }
    for (uint32_t i = 0; i < w->server_count; i++) {
        len += (size_t)snprintf(routes + len, sizeof(routes) - len,
                                " \"nats-route://10.0.0.%u:%u\",", i + 1, ROUTE_PORT);
    }
    SIM_APPEND(config,
               "server_name: %s\n"
               "jetstream { max_memory_store: 1GB, max_file_store: 1GB%s }\n"
               "accounts {\n"
               "  %s { jetstream: %s, users [{ user: user, password: secret }]%s }\n"
               "  SYS { users [{ user: admin, password: secret }] }\n"
               "}\n"
               "system_account: SYS\n"
               "cluster { name: sim, port: %u, pool_size: 1, ping_interval: 2s, ping_max: %u,"
               " routes [%s ] }\n",
               server->name, keys, w->account,
               w->bucket != NULL ? "{ max_remote: 1GB }" : "enabled",
               maps ? ", mappings { \"m.*\": \"u.$1\" }" : "", ROUTE_PORT,
               seed_has_late_links(w->seed.number) ? 100u : 2u, routes);
    if (w->edge.link != EDGE_NONE) {
        edge_configure(w, server, config);
    }
    if (w->devices != NULL) {
        SIM_APPEND(config, "mqtt { port: %u, stream_replicas: 3, ack_wait: 5s }\n", MQTT_PORT);
    }
}

void system_begin(struct world *w)
{
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .net = w->net,
                                   .disk_delay_ns = w->disk_delay_ns,
                                   .now_ns = &w->now_ns,
                                   .turn_ns = MS / 5,
                                   .configure = configure,
                                   .clients_turn = clients_turn };
    for (uint32_t i = 0; i <= w->server_count; i++) {
        struct server *server = &w->servers[i];
        struct node *node = &server->node;
        sim_hosts_add(&w->hosts, node);
        server->key_owner = i;
        node->client = &server->client;
        node->shard_count = 1 + seed_below(&w->seed, 3);
        node->stays_unraised = seed_has_upgrade(w->seed.number) && i < w->server_count;
        node->logged = count_line;
        node->start_ns = UINT64_MAX;
        if (i < w->server_count) {
            (void)snprintf(server->name, sizeof(server->name), "n%u", i);
            sim_hosts_make_disks(&w->hosts, node->disks, NULL);
            node->start_ns = w->now_ns + seed_below(&w->seed, 500) * MS;
        }
    }
}

void system_end(struct world *w)
{
    sim_hosts_end(&w->hosts);
    for (uint32_t i = 0; i <= w->server_count && !w->seed.failed; i++) {
        sim_client_close(&w->servers[i].client, true);
    }
    sim_client_close(&w->admin, true);
}
