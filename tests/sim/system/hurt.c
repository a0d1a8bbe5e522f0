/* hurt.c - which faults hit which servers, and which streams may be lost by it. */
#include <stdio.h>
#include <string.h>

#include "world.h"

static uint64_t some_ms(struct world *w, uint32_t max)
{
    return seed_below(&w->seed, max) * MS;
}

/* ---- links ---- */

/* Cuts one link or all of a server: outwards, inwards, or both ways. */
static void cut_links(struct world *w, uint32_t server)
{
    uint32_t way = seed_below(&w->seed, 4), only = seed_below(&w->seed, w->server_count);
    for (uint32_t other = 0; other < w->server_count; other++) {
        if (other == server || (only != server && only != other)) {
            continue;
        }
        if (way < 2) {
            sim_link_set(&w->hosts, way == 0 ? server : other, way == 0 ? other : server,
                         SIM_LINK_CUT);
        } else {
            sim_links_set(&w->hosts, server, other, 1, SIM_LINK_CUT);
        }
    }
}

void fault_slow_links(struct world *w, uint32_t server, uint64_t bytes_per_s, uint64_t delay_ns)
{
    struct rb_sim_link slow = { .delay_ns = delay_ns, .bytes_per_s = bytes_per_s };
    sim_links_set(&w->hosts, server, 0, w->server_count, slow);
}

/* ---- at any time ---- */

static void end_server(struct world *w, struct server *server, enum sim_fault how)
{
    if (seed_chance(&w->seed, 300)) {
        sim_host_fault(&w->hosts, server->node.index, FAULT_RESHARD, 0);
    }
    sim_host_fault(&w->hosts, server->node.index, how, some_ms(w, 2500));
}

void fault_any(struct world *w)
{
    static const struct sim_fault_weight weights[] = {
        { FAULT_STOP, 30 }, { FAULT_BLACKOUT, 4 },  { FAULT_PAUSE, 9 }, { FAULT_STALL, 5 },
        { FAULT_CUT, 24 },  { FAULT_SLOW_LINK, 8 }, { FAULT_NONE, 20 }, { 0 },
    };
    const uint32_t index = seed_below(&w->seed, w->server_count);
    const enum sim_fault fault = sim_fault_draw(&w->seed, weights);
    struct server *server = &w->servers[index];
    if (fault == FAULT_STOP) { /* or another end */
        end_server(w, server, sim_fault_draw_end(&w->seed));
    } else if (fault == FAULT_BLACKOUT) {
        sim_fault_note(&w->seed, fault, "%u servers", w->server_count);
        for (uint32_t i = 0; i < w->server_count; i++) {
            end_server(w, &w->servers[i], FAULT_POWER_LOSS);
        }
    } else if (fault == FAULT_SLOW_LINK) {
        fault_slow_links(w, index, 20000 + seed_below(&w->seed, 200000), some_ms(w, 300));
    } else if (fault == FAULT_NONE) {
        sim_links_heal(&w->hosts);
    } else if (fault == FAULT_CUT || server->node.state != NODE_UP) {
        cut_links(w, index);
    } else {
        const uint64_t ns = some_ms(w, 4000);
        const uint32_t shard = seed_below(&w->seed, server->node.shard_count);
        if (fault == FAULT_STALL) {
            sim_host_stall(&w->hosts, index, shard, ns);
        } else {
            sim_host_fault(&w->hosts, index, fault, ns);
        }
    }
}

void fault_reshard(struct world *w, uint32_t index)
{
    struct server *server = &w->servers[index];
    uint64_t turn_ns = w->hosts.disk_delay_ns > MS ? w->hosts.disk_delay_ns : MS / 2;
    for (uint32_t i = 0; i < 4 && !w->seed.failed; i++) {
        sim_host_take_down(&w->hosts, server->node.index, sim_fault_draw_end(&w->seed));
        sim_host_fault(&w->hosts, server->node.index, FAULT_RESHARD, 0);
        server->node.start_ns = 0;
        sim_hosts_run(&w->hosts, (1 + seed_below(&w->seed, 60)) * turn_ns);
    }
}

void faults_heal(struct world *w)
{
    sim_links_heal(&w->hosts);
    if (w->bucket != NULL) {
        bucket_heal(w);
    }
    for (uint32_t i = 0; i < w->server_count + (w->edge.link != EDGE_NONE); i++) {
        sim_host_fault(&w->hosts, i, FAULT_NONE, 0);
    }
}

/* ---- at a quiet point ---- */

static void lose_only_replicas(struct world *w, uint32_t server, bool backup)
{
    w->disk_lost_round = w->round;
    if (w->bucket != NULL) {
        objects_lose_disk(w, server, backup);
    }
    for (uint32_t i = 0; i < w->stream_count; i++) {
        struct stream *stream = &w->streams[i];
        if (stream->state == STREAM_LIVE && check_only_replica(w, stream) == server) {
            stream->loss = backup && i < w->backup_count ? LOSS_ROLLED_BACK : LOSS_WHOLE;
            stream->closed_count = stream->message_count;
            seed_trace(&w->seed, "%s loses its only replica", stream->name);
            w->totals->lost_streams++;
        }
    }
}

void fault_set_back(struct world *w, uint32_t server, enum sim_fault fault)
{
    lose_only_replicas(w, server, fault == FAULT_OLD_BACKUP);
    sim_host_take_down(&w->hosts, server, sim_fault_draw_end(&w->seed));
    sim_host_fault(&w->hosts, server, fault, 0);
    w->servers[server].node.start_ns = w->now_ns + some_ms(w, 2000);
}

void fault_back_up(struct world *w, uint32_t server)
{
    sim_host_back_up(&w->hosts, server);
    w->backup_count = w->stream_count;
    if (w->bucket != NULL) {
        objects_back_up(w);
    }
}

void fault_clone(struct world *w, uint32_t server)
{
    const struct server *original = &w->servers[server];
    struct server *clone = &w->servers[w->server_count];
    sim_fault_note(&w->seed, FAULT_CLONE, "n%u of n%u", w->server_count, server);
    memcpy(clone->name, original->name, sizeof(clone->name));
    sim_hosts_make_disks(&w->hosts, clone->node.disks, original->node.disks);
    clone->key_owner = original->key_owner;
    clone->node.shard_count = original->node.shard_count;
    clone->node.start_ns = w->now_ns + some_ms(w, 1000);
}

void fault_rename(struct world *w, struct server *server, const char *name)
{
    sim_host_take_down(&w->hosts, server->node.index, sim_fault_draw_end(&w->seed));
    if (name == NULL) {
        (void)snprintf(server->name, sizeof(server->name), "other%u", w->renamed_count++);
    } else {
        (void)snprintf(server->name, sizeof(server->name), "%s", name);
    }
    sim_fault_note(&w->seed, FAULT_RENAME, "n%u is %s", server->node.index, server->name);
    server->node.misnamed = false;
    server->node.start_ns = w->now_ns + some_ms(w, 1000);
}
