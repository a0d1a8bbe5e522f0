/* edge.c - the edge's configuration and faults (edge.h). */
#include <stdio.h>
#include <string.h>

#include "world.h"

static struct server *edge_of(struct world *w)
{
    return &w->servers[w->server_count];
}

void edge_plan(struct world *w, uint64_t seed_number)
{
    if (seed_number / 1000000 == 4 || (seed_has_upgrade(seed_number) && seed_number % 3 == 2)) {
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
    sim_hosts_make_disks(&w->hosts, edge->node.disks, NULL);
    edge->node.start_ns = 0;
}

void edge_configure(const struct world *w, const struct server *server, char *config)
{
    const uint32_t host = server->node.index;
    const bool is_edge = host == w->server_count;
    if (is_edge) {
        *strstr(config, "cluster {") = '\0';
    }
    SIM_APPEND(config, "jetstream { domain: %s, max_memory_store: 1GB, max_file_store: 1GB }\n",
               is_edge ? "edge" : "hub");
    if (w->edge.link == EDGE_LEAF && is_edge) {
        SIM_APPEND(config, "leafnodes { remotes [{ account: %s, urls ", w->account);
        sim_append_urls(config, 0, w->server_count, "user:secret@", LEAF_PORT);
        SIM_APPEND(config, " }] }\n");
    } else if (w->edge.link == EDGE_HUB && !is_edge) {
        SIM_APPEND(
            config,
            "leafnodes { remotes [{ account: %s, url: \"nats://user:secret@10.0.0.%u:%u\" }] }\n",
            w->account, w->server_count + 1, LEAF_PORT);
    } else if (w->edge.link != EDGE_GATEWAY) {
        SIM_APPEND(config, "leafnodes { listen: \"10.0.0.%u:%u\" }\n", host + 1, LEAF_PORT);
    } else {
        SIM_APPEND(
            config,
            "gateway { name: %s, listen: \"10.0.0.%u:%u\", connect_retries: 1000, gateways [{ ",
            is_edge ? "far" : "sim", host + 1, GATEWAY_PORT);
        SIM_APPEND(config, "name: sim, urls ");
        sim_append_urls(config, 0, w->server_count, "", GATEWAY_PORT);
        SIM_APPEND(config, " }, { name: far, url: \"nats://10.0.0.%u:%u\" }] }\n",
                   w->server_count + 1, GATEWAY_PORT);
    }
}

void edge_cut(struct world *w)
{
    sim_links_set(&w->hosts, w->server_count, 0, w->server_count, SIM_LINK_CUT);
}

void edge_fault(struct world *w)
{
    const enum sim_fault fault = SEED_PICK(&w->seed, FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP,
                                           FAULT_PAUSE, FAULT_CUT, FAULT_BREAK, FAULT_SLOW_LINK);
    const uint64_t ns = seed_below(&w->seed, 3000) * MS;
    if (fault == FAULT_CUT) {
        edge_cut(w);
    } else if (fault == FAULT_BREAK) {
        sim_links_break(&w->hosts, w->server_count, 0, w->server_count);
    } else if (fault == FAULT_SLOW_LINK ||
               (fault == FAULT_PAUSE && edge_of(w)->node.state != NODE_UP)) {
        fault_slow_links(w, w->server_count, 20000 + seed_below(&w->seed, 100000), ns / 10);
    } else { /* it also pauses for longer than sources wait */
        sim_host_fault(&w->hosts, w->server_count, fault, fault == FAULT_PAUSE ? 5 * ns : ns);
    }
}

void edge_back_up(struct world *w)
{
    sim_host_back_up(&w->hosts, w->server_count);
    for (uint32_t i = 0; i < w->ledger.entry_count; i++) {
        w->edge.backed_up[i] = w->ledger.entries[i].acknowledged;
    }
}

void edge_set_back(struct world *w, bool wiped)
{
    struct server *edge = edge_of(w);
    sim_host_take_down(&w->hosts, edge->node.index,
                       seed_chance(&w->seed, 500) ? FAULT_KILL : FAULT_POWER_LOSS);
    sim_host_fault(&w->hosts, w->server_count, wiped ? FAULT_LOST_DISK : FAULT_OLD_BACKUP, 0);
    if (seed_chance(&w->seed, 500)) { /* often as far back as the backup, or further */
        edge->node.behind_ns = seed_below(&w->seed, 30000) * MS;
        seed_trace(&w->seed, "its clock is %llu ms behind",
                   (unsigned long long)(edge->node.behind_ns / MS));
    }
    copies_lost(w, wiped);
    edge->node.start_ns = w->now_ns + seed_below(&w->seed, 2000) * MS;
}
