/* hurt.c - what happens to servers, disks and links, and which streams may be lost by it. */
#include <stdio.h>
#include <string.h>

#include "world.h"

static uint64_t some_ms(struct world *w, uint32_t max)
{
    return seed_below(&w->seed, max) * MS;
}

static enum sim_fault some_end(struct world *w)
{
    static const enum sim_fault ends[] = { FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP };
    return ends[seed_below(&w->seed, 3)];
}

/* ---- links ---- */

/* Cuts one link or all of a server: outwards, inwards, or both ways. */
static void cut_links(struct world *w, uint32_t server)
{
    static const char *const ways[] = { "outwards", "inwards", "both ways", "both ways" };
    struct rb_sim_link cut = { .cut = true };
    uint32_t way = seed_below(&w->seed, 4), only = seed_below(&w->seed, w->server_count);
    for (uint32_t other = 0; other < w->server_count; other++) {
        if (other == server || (only != server && only != other)) {
            continue;
        }
        seed_trace(&w->seed, "n%u - n%u is cut %s", server, other, ways[way]);
        if (way != 1) {
            set_link(w, server, other, cut);
        }
        if (way != 0) {
            set_link(w, other, server, cut);
        }
    }
    w->seed.faults[way < 2 ? FAULT_ONE_WAY_CUT : FAULT_CUT]++;
}

void fault_slow_links(struct world *w, uint32_t server, uint64_t bytes_per_s, uint64_t delay_ns)
{
    struct rb_sim_link slow = { .delay_ns = delay_ns, .bytes_per_s = bytes_per_s };
    seed_trace(&w->seed, "the links of n%u carry %llu bytes/s, %llu ms late", server,
               (unsigned long long)bytes_per_s, (unsigned long long)(delay_ns / MS));
    for (uint32_t other = 0; other < w->server_count; other++) {
        set_link(w, server, other, slow);
        set_link(w, other, server, slow);
    }
    w->seed.faults[FAULT_SLOW_LINK]++;
}

static void heal_links(struct world *w)
{
    seed_trace(&w->seed, "all links are whole");
    for (uint32_t from = 0; from <= w->server_count; from++) {
        for (uint32_t to = 0; to <= w->server_count; to++) {
            set_link(w, from, to, (struct rb_sim_link){ 0 });
        }
    }
}

/* ---- at any time ---- */

static void end_server(struct world *w, struct server *server, enum sim_fault how)
{
    w->seed.faults[how] += server->node.state != NODE_DOWN;
    if (seed_chance(&w->seed, 300)) {
        server->next_shard_count = 1 + seed_below(&w->seed, SHARDS_MAX);
        w->seed.faults[FAULT_RESHARD]++;
    }
    server_end(w, server, how, some_ms(w, 2500));
}

void fault_any(struct world *w)
{
    uint32_t index = seed_below(&w->seed, w->server_count), draw = seed_below(&w->seed, 100);
    struct server *server = &w->servers[index];
    if (draw < 30) {
        end_server(w, server, some_end(w));
    } else if (draw < 34) {
        for (uint32_t i = 0; i < w->server_count; i++) {
            end_server(w, &w->servers[i], FAULT_POWER_LOSS);
        }
    } else if (draw < 48 && server->node.state == NODE_UP) {
        uint64_t pause_ns = some_ms(w, 4000);
        const bool whole = draw < 43;
        const uint32_t shard = seed_below(&w->seed, server->node.shard_count);
        seed_trace(&w->seed, "n%u pauses for %llu ms (%s %u)", index,
                   (unsigned long long)(pause_ns / MS), whole ? "all shards, also" : "only shard",
                   shard);
        *(whole ? &server->node.paused_until_ns : &server->node.stalled_until_ns[shard]) =
            w->now_ns + pause_ns;
        w->seed.faults[FAULT_PAUSE]++;
    } else if (draw < 72) {
        cut_links(w, index);
    } else if (draw < 80) {
        fault_slow_links(w, index, 20000 + seed_below(&w->seed, 200000), some_ms(w, 300));
    } else {
        heal_links(w);
    }
}

void fault_reshard(struct world *w, uint32_t index)
{
    struct server *server = &w->servers[index];
    uint64_t turn_ns = w->disk_delay_ns > MS ? w->disk_delay_ns : MS / 2;
    for (uint32_t i = 0; i < 4 && !w->seed.failed; i++) {
        server_take_down(w, server, some_end(w));
        server->next_shard_count = 1 + seed_below(&w->seed, SHARDS_MAX);
        server->node.start_ns = 0;
        w->seed.faults[FAULT_RESHARD]++;
        servers_run(w, (1 + seed_below(&w->seed, 60)) * turn_ns);
    }
}

void faults_heal(struct world *w)
{
    heal_links(w);
    for (uint32_t i = 0; i < w->server_count + (w->edge.link != EDGE_NONE); i++) {
        w->servers[i].node.paused_until_ns = 0;
        memset(w->servers[i].node.stalled_until_ns, 0, sizeof(w->servers[i].node.stalled_until_ns));
        w->servers[i].node.start_ns = 0;
    }
}

/* ---- at a quiet point ---- */

static void lose_only_replicas(struct world *w, uint32_t server, bool backup)
{
    w->disk_lost_round = w->round;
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

void fault_lose_disk(struct world *w, uint32_t server)
{
    struct node *node = &w->servers[server].node;
    lose_only_replicas(w, server, false);
    server_take_down(w, &w->servers[server], some_end(w));
    seed_trace(&w->seed, "n%u loses its disk", server);
    disks_create(w, node->disks);
    node->start_ns = w->now_ns + some_ms(w, 2000);
    w->seed.faults[FAULT_LOST_DISK]++;
}

void fault_back_up(struct world *w, uint32_t server)
{
    seed_trace(&w->seed, "n%u is backed up", server);
    disks_copy(w, w->servers[server].node.disks, w->backup);
    w->backup_count = w->stream_count;
}

void fault_restore(struct world *w, uint32_t server)
{
    struct node *node = &w->servers[server].node;
    lose_only_replicas(w, server, true);
    server_take_down(w, &w->servers[server], some_end(w));
    seed_trace(&w->seed, "n%u gets its old backup", server);
    disks_copy(w, w->backup, node->disks);
    node->start_ns = w->now_ns + some_ms(w, 2000);

    w->seed.faults[FAULT_OLD_BACKUP]++;
}

void fault_clone(struct world *w, uint32_t server)
{
    const struct server *original = &w->servers[server];
    struct server *clone = &w->servers[w->server_count];
    seed_trace(&w->seed, "n%u is a clone of n%u", w->server_count, server);
    memcpy(clone->name, original->name, sizeof(clone->name));
    disks_copy(w, original->node.disks, clone->node.disks);
    clone->key_owner = original->key_owner;
    clone->node.shard_count = original->node.shard_count;
    clone->node.start_ns = w->now_ns + some_ms(w, 1000);
    w->seed.faults[FAULT_CLONE]++;
}

void fault_rename(struct world *w, struct server *server, const char *name)
{
    server_take_down(w, server, some_end(w));
    if (name == NULL) {
        (void)snprintf(server->name, sizeof(server->name), "other%u", w->renamed_count++);
        w->seed.faults[FAULT_RENAME]++;
    } else {
        (void)snprintf(server->name, sizeof(server->name), "%s", name);
    }
    seed_trace(&w->seed, "n%u has the name %s", server->node.index, server->name);
    server->node.misnamed = false;
    server->node.start_ns = w->now_ns + some_ms(w, 1000);
}
