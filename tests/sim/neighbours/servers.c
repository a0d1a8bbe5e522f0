/* servers.c - the servers and their clients. */
#include "world.h"

#include <stdlib.h>

#include "ringbus/check.h"

/* ---- clients ---- */

static void hear(struct sim_client *client, const struct sim_op *op)
{
    struct world *w = client->owner;
    struct user *user = &w->users[client->index];
    if (op->kind != SIM_OP_MSG) {
        return;
    }
    const uint64_t number = strtoull(op->body, NULL, 10);
    if (client->index == ADMIN) {
        if (sim_number_after(op->subject, "r.0.") == w->asked && !op->is_status) {
            (void)snprintf(w->answer, sizeof(w->answer), "%s", op->body);
        }
    } else if (strncmp(op->reply_to, "$JS.FC.", 7) == 0) {
        sim_client_publish(client, op->reply_to, "", 0, RB_S(""));
    } else if (client->index == STRANGERS_PEER) {
        user->count++;
        w->stranger_ns = w->now_ns - number > w->stranger_ns ? w->now_ns - number : w->stranger_ns;
    } else if (strstr(op->subject, "feed") != NULL) {
        user->disorder += number != ++user->floods;
    } else if (!op->is_status) {
        user->count++;
        user->disorder += number != user->last_number + 1;
        user->last_number = (uint32_t)number;
        if (op->reply_to[0] != '\0') {
            user->repeats += strncmp(op->reply_to, "$JS.ACK.S.C.1.", 14) != 0;
            sim_client_publish(client, op->reply_to, "", 0, RB_S(""));
        }
    }
}

static bool clients_turn(struct world *w)
{
    bool came = false;
    for (struct user *user = w->users; user < w->users + ROLES; user++) {
        while (user->left_bytes > 0 && !w->seed.failed) {
            const uint32_t bytes =
                user->left_bytes < SIM_READ_BYTES ? user->left_bytes : SIM_READ_BYTES;
            if (!sim_client_read(&user->client, bytes)) {
                break;
            }
            user->left_bytes -= bytes;
            came = true;
        }
    }
    return came;
}

void publish(struct user *user, const char *subject, uint64_t number)
{
    static char payload[MESSAGE_BYTES];
    (void)snprintf(payload, sizeof(payload), "%llu", (unsigned long long)number);
    user->client.corked = true;
    sim_client_publish(&user->client, subject, "", 0, rb_slice_of(payload, sizeof(payload)));
    user->client.corked = false;
    sim_client_flush(&user->client);
}

void run_ms(struct world *w, uint32_t ms)
{
    for (uint32_t i = 0; i < ms && !w->seed.failed; i++) {
        for (struct user *user = w->users; user < w->users + ROLES; user++) {
            user->left_bytes = user->bytes_per_ms;
        }
        for (uint32_t host = 0; host < w->hosts.count; host++) {
            w->nodes[host].turn_ns = 0; /* the timer that paces publishers is short */
        }
        if (w->strangers_talk) { /* above the floor of a paced publisher */
            publish(&w->users[STRANGER], "talk", w->now_ns);
            w->strangers_sent++;
        }
        sim_hosts_run(&w->hosts, MS);
    }
}

struct user *log_in(struct world *w, enum role role, uint32_t host, const char *name)
{
    struct user *user = &w->users[role];
    *user = (struct user){ .client = { .seed = &w->seed, .index = role, .hear = hear, .owner = w },
                           .bytes_per_ms = FAST };
    for (uint32_t i = 0; i < 300 && !w->nodes[host].listens; i++) {
        sim_hosts_run(&w->hosts, 100 * MS);
    }
    if (!sim_client_dial(&user->client, w->net, host, CLIENT_PORT)) {
        seed_fail(&w->seed, "n%u lets no client in", host);
    }
    sim_client_log_in(&user->client, name, true);
    return user;
}

const char *ask(struct world *w, const char *subject, const char *body)
{
    for (uint32_t tries = 0; !w->seed.failed; tries++) {
        w->answer[0] = '\0';
        sim_client_request(&w->users[ADMIN].client, subject, SIM_TEXT("%u", ++w->asked), "", body);
        for (uint32_t ms = 0; ms < 1000 && w->answer[0] == '\0'; ms++) {
            run_ms(w, 1);
        }
        if (w->answer[0] != '\0' && strstr(w->answer, "\"error\":") == NULL) {
            break;
        }
        if (tries == 30) {
            seed_fail(&w->seed, "%s: %s", subject, w->answer);
        }
        run_ms(w, 200);
    }
    return w->answer;
}

/* ---- servers ---- */

static void dial_hub(char config[CONFIG_BYTES], uint32_t hub)
{
    SIM_APPEND(config, "leafnodes { remotes [{ account: A, compression: off, urls ");
    sim_append_urls(config, hub, 1, "a:secret@", LEAF_PORT);
    SIM_APPEND(config, "}] }\n");
}

static void configure(struct world *w, struct node *node, char config[CONFIG_BYTES])
{
    const uint32_t host = node->index;
    /* A leaf node link does not carry "$JS.API", so clients ask "api". */
    const bool behind_leaf = host == w->far && w->far >= 3 && w->way != GATEWAY;
    SIM_APPEND(
        config,
        "server_name: n%u, server_tags: [n%u], max_pending: 4MB, write_deadline: 30s\n"
        "system_account: SYS\n"
        "accounts { SYS {}\n"
        "  A { %s %s users [{ user: a, password: secret }]\n"
        "      exports [{ stream: feed }, { stream: \"push.>\" }, { service: \"$JS.ACK.>\" }\n"
        "               { service: \"api.>\", response_type: stream }] }\n"
        "  B { users [{ user: b, password: secret }]\n"
        "      imports [{ stream: { account: A, subject: feed }, prefix: from }\n"
        "               { stream: { account: A, subject: \"push.>\" } }\n"
        "               { service: { account: A, subject: \"$JS.ACK.>\" } }\n"
        "               { service: { account: A, subject: \"api.>\" } }] } }\n",
        host, host, host < 3 ? "jetstream: enabled," : "",
        behind_leaf ? "" : "mappings { \"api.>\": \"$JS.API.>\" },");
    if (host < 3) {
        SIM_APPEND(config,
                   "jetstream { max_memory_store: 1GB, max_file_store: 1GB }\n"
                   "cluster { name: near, port: %u, pool_size: 1, routes ",
                   ROUTE_PORT);
        sim_append_urls(config, 0, 3, "", ROUTE_PORT);
        SIM_APPEND(config, "}\n");
    }
    if ((w->way == GATEWAY || w->way == GATEWAY_EDGE) && host < 4) {
        SIM_APPEND(config,
                   "gateway { name: %s, listen: \"10.0.0.%u:%u\", gateways [{ name: %s, urls ",
                   host < 3 ? "near" : "far", host + 1, GATEWAY_PORT, host < 3 ? "far" : "near");
        sim_append_urls(config, host < 3 ? 3 : 0, 1, "", GATEWAY_PORT);
        SIM_APPEND(config, "}] }\n");
    }
    if (w->way == HUB && host < 3) {
        dial_hub(config, 3);
    } else if (behind_leaf && w->way != HUB) {
        dial_hub(config, w->way == EDGE ? 0 : w->way == ROUTE_EDGE ? 1 : 3);
    } else {
        SIM_APPEND(config, "leafnodes { listen: \"10.0.0.%u:%u\" }\n", host + 1, LEAF_PORT);
    }
}

static void take_line(struct node *node, const char *line)
{
    node->world->totals->closed_receivers += strstr(line, "Slow Consumer") != NULL;
}

static void add_servers(struct world *w)
{
    const uint32_t count = w->far < 3 ? 3 : w->far + 1;
    for (uint32_t host = 0; host < count; host++) {
        struct node *node = &w->nodes[host];
        sim_hosts_add(&w->hosts, node);
        sim_hosts_make_disks(&w->hosts, node->disks, NULL);
        node->shard_count = 1 + seed_below(&w->seed, 3);
        node->whole_slices = true;
        node->logged = take_line;
    }
    for (uint32_t host = 3; host < count; host++) {
        sim_links_set(&w->hosts, host, 0, host, (struct rb_sim_link){ .delay_ns = w->delay_ns });
    }
}

void servers_begin(struct world *w)
{
    const struct rb_sim_net_options net = { .seed = w->seed.number,
                                            .delay_min_ns = MS / 50,
                                            .delay_max_ns = MS / 5,
                                            .window_bytes = SEED_PICK(&w->seed, MIB, 2 * MIB),
                                            .recv_bytes_max = 65536 };
    const enum rb_err err = rb_sim_net_create(&net, &w->net);
    rb_assert(err == RB_OK);
    w->now_ns = rb_sim_net_now(w->net);
    w->far = w->way == SAME ? 0 : w->way == ROUTE ? 1 : w->way == GATEWAY_EDGE ? 4 : 3;
    w->delay_ns = SEED_PICK(&w->seed, 0, MS, 5 * MS);
    w->hosts = (struct sim_hosts){ .world = w,
                                   .seed = &w->seed,
                                   .net = w->net,
                                   .now_ns = &w->now_ns,
                                   .turn_ns = MS / 5,
                                   .leaps = true,
                                   .configure = configure,
                                   .clients_turn = clients_turn };
    add_servers(w);
    (void)log_in(w, ADMIN, 0, "a");
    (void)log_in(w, STRANGER, 0, "a");
    struct user *peer = log_in(w, STRANGERS_PEER, w->far, "a");
    sim_client_subscribe(&peer->client, "talk", "", 1);
    for (uint32_t i = 0; peer->count == 0 && !w->seed.failed; i++) {
        if (i == 100) {
            seed_fail(&w->seed, "no message reaches n%u", w->far);
        }
        sim_hosts_run(&w->hosts, 200 * MS);
        publish(&w->users[STRANGER], "talk", w->now_ns);
        run_ms(w, 30);
    }
    peer->count = 0;
}

void servers_end(struct world *w)
{
    for (struct user *user = w->users; user < w->users + ROLES; user++) {
        sim_client_close(&user->client, true);
    }
    sim_hosts_end(&w->hosts);
    if (!w->seed.failed) {
        rb_sim_net_destroy(w->net);
    }
}
