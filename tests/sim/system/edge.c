/* edge.c - the edge's configuration and faults (edge.h). */
#include <stdio.h>
#include <string.h>

#include "world.h"

#define APPEND(config, cap, ...)                                                                   \
    (void)snprintf((config) + strlen(config), (cap) - strlen(config), __VA_ARGS__)

static struct server *edge_of(struct world *w)
{
    return &w->servers[w->server_count];
}

void edge_plan(struct world *w, uint64_t seed_number)
{
    if (seed_number / 1000000 == 4) {
        w->edge.link = seed_number % 3 == 0 ? EDGE_GATEWAY : EDGE_LEAF;
        w->edge.copies = true;
        copies_begin(w);
    } else if (seed_has_uploads(seed_number)) {
        w->edge.link = EDGE_LEAF + seed_number % 3;
    }
}

void edge_begin(struct world *w)
{
    struct server *edge = edge_of(w);
    (void)snprintf(edge->name, sizeof(edge->name), "edge");
    disks_create(w, edge->node.disks);
    edge->node.start_ns = 0;
}

static void append_urls(const struct world *w, char *config, size_t cap, const char *login,
                        uint32_t port)
{
    APPEND(config, cap, "urls [");
    for (uint32_t i = 0; i < w->server_count; i++) {
        APPEND(config, cap, " \"nats://%s10.0.0.%u:%u\",", login, i + 1, port);
    }
    APPEND(config, cap, " ]");
}

void edge_configure(const struct world *w, const struct server *server, char *config, size_t cap)
{
    const uint32_t host = server->node.index;
    const bool is_edge = host == w->server_count;
    if (is_edge) {
        *strstr(config, "cluster {") = '\0';
    }
    APPEND(config, cap, "jetstream { domain: %s, max_memory_store: 1GB, max_file_store: 1GB }\n",
           is_edge ? "edge" : "hub");
    if (w->edge.link == EDGE_LEAF && is_edge) {
        APPEND(config, cap, "leafnodes { remotes [{ account: %s, ", w->account);
        append_urls(w, config, cap, "user:secret@", LEAF_PORT);
        APPEND(config, cap, " }] }\n");
    } else if (w->edge.link == EDGE_HUB && !is_edge) {
        APPEND(
            config, cap,
            "leafnodes { remotes [{ account: %s, url: \"nats://user:secret@10.0.0.%u:%u\" }] }\n",
            w->account, w->server_count + 1, LEAF_PORT);
    } else if (w->edge.link != EDGE_GATEWAY) {
        APPEND(config, cap, "leafnodes { listen: \"10.0.0.%u:%u\" }\n", host + 1, LEAF_PORT);
    } else {
        APPEND(config, cap,
               "gateway { name: %s, listen: \"10.0.0.%u:%u\", connect_retries: 1000, gateways [{ ",
               is_edge ? "far" : "sim", host + 1, GATEWAY_PORT);
        APPEND(config, cap, "name: sim, ");
        append_urls(w, config, cap, "", GATEWAY_PORT);
        APPEND(config, cap, " }, { name: far, url: \"nats://10.0.0.%u:%u\" }] }\n",
               w->server_count + 1, GATEWAY_PORT);
    }
}

void edge_cut(struct world *w)
{
    seed_trace(&w->seed, "the edge is cut off");
    for (uint32_t i = 0; i < w->server_count; i++) {
        set_link(w, i, w->server_count, (struct rb_sim_link){ .cut = true });
        set_link(w, w->server_count, i, (struct rb_sim_link){ .cut = true });
    }
    w->seed.faults[FAULT_CUT]++;
}

void edge_fault(struct world *w)
{
    static const enum sim_fault ends[] = { FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP };
    struct server *edge = edge_of(w);
    const uint32_t draw = seed_below(&w->seed, 7);
    const uint64_t ns = seed_below(&w->seed, 3000) * MS;
    if (draw < 3) {
        w->seed.faults[ends[draw]]++;
        server_end(w, edge, ends[draw], ns);
    } else if (draw == 3 && edge->node.state == NODE_UP) { /* also for longer than sources wait */
        seed_trace(&w->seed, "the edge pauses for %llu ms", (unsigned long long)(5 * ns / MS));
        edge->node.paused_until_ns = w->now_ns + 5 * ns;
        w->seed.faults[FAULT_PAUSE]++;
    } else if (draw == 4) {
        edge_cut(w);
    } else if (draw == 5) { /* what is on its way is lost */
        for (uint32_t i = 0; i < w->server_count; i++) {
            rb_sim_net_break(w->net, i, w->server_count);
        }
    } else {
        fault_slow_links(w, w->server_count, 20000 + seed_below(&w->seed, 100000), ns / 10);
    }
}

void edge_back_up(struct world *w)
{
    seed_trace(&w->seed, "the edge is backed up");
    disks_copy(w, edge_of(w)->node.disks, w->backup);
    for (uint32_t i = 0; i < w->ledger.entry_count; i++) {
        w->edge.backed_up[i] = w->ledger.entries[i].acknowledged;
    }
}

void edge_set_back(struct world *w, bool wiped)
{
    struct server *edge = edge_of(w);
    server_take_down(w, edge, seed_chance(&w->seed, 500) ? FAULT_KILL : FAULT_POWER_LOSS);
    seed_trace(&w->seed, "the edge %s", wiped ? "loses its disk" : "gets its old backup");
    if (wiped) {
        disks_create(w, edge->node.disks);
    } else {
        disks_copy(w, w->backup, edge->node.disks);
    }
    if (seed_chance(&w->seed, 500)) { /* often as far back as the backup, or further */
        edge->node.behind_ns = seed_below(&w->seed, 30000) * MS;
        seed_trace(&w->seed, "its clock is %llu ms behind",
                   (unsigned long long)(edge->node.behind_ns / MS));
    }
    copies_lost(w, wiped);
    edge->node.start_ns = w->now_ns + seed_below(&w->seed, 2000) * MS;
    w->seed.faults[wiped ? FAULT_LOST_DISK : FAULT_OLD_BACKUP]++;
}
