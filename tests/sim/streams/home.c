/* home.c - a home: a whole JetStream on its own disk; its turn, its end and its next start. */
#include "homes.h"

#include <stdio.h>
#include <string.h>

#include "js/home/home.h"
#include "js/lifecycle/lifecycle.h"
#include "js/meta/assign.h"
#include "js/stream/rules.h"
#include "ringbus/check.h"
#include "ringbus/msgmend.h"

#define MEND_NS (300 * MS) /* until a text from another replica is in a checkpoint */

/* ---------------------------------------------------------------- the stream */

static void made(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome)
{
    struct home *home = RB_CONTAINER(change, struct home, change);
    home->making = false;
    if (home->server->up && outcome->error.code != 0) {
        seed_fail(&home->world->seed, "home %u cannot make its replica: %s", home->number,
                  outcome->error.text);
    }
}

static const char *config_for(struct world *world, uint32_t variant, uint32_t replicas)
{
    (void)snprintf(world->config, sizeof(world->config),
                   "{\"name\":\"" STREAM "\",\"subjects\":[\"s.*\",\"n.*\"],\"num_replicas\":%u,"
                   "\"retention\":\"%s\",\"allow_msg_ttl\":true,\"allow_rollup_hdrs\":true,"
                   "\"allow_msg_schedules\":%s,\"allow_atomic\":true,\"allow_batched\":true,"
                   "\"max_msgs_per_subject\":%d,\"description\":\"%u\"}",
                   replicas, world->queue ? "workqueue" : "limits",
                   world->stages ? "false" : "true", variant % 2 == 0 ? -1 : 3, variant);
    return world->config;
}

const char *home_config(struct world *world, uint32_t variant)
{
    return config_for(world, variant, world->home_count);
}

const struct rb_js_stream_config *home_read_config(struct home *home, struct rb_arena *arena,
                                                   uint32_t variant, uint32_t replicas)
{
    char text[RB_DOC_ERROR_MAX];
    struct rb_js_error error;
    struct rb_js_stream_config *config = rb_arena_take(arena, sizeof(*config));
    bool good = rb_doc_read(arena, &rb_js_stream_config_type,
                            rb_slice_text(config_for(home->world, variant, replicas)), true, config,
                            text) &&
                rb_js_stream_config_valid(js_rig_js_account(home->rig), config, arena, &error);
    rb_assert(good);
    return config;
}

static void make(struct home *home)
{
    /* one that lost its disk is none of them: its leader will add it */
    struct rb_raft_members first = { .count = home->server->peers.incarnation > 1
                                                  ? 0
                                                  : home->world->home_count };
    for (uint32_t i = 0; i < first.count; i++) {
        first.member[i] = (struct rb_raft_member){ { node_of(i), 1 }, true };
    }
    struct rb_arena *arena;
    enum rb_err err = rb_arena_create(4096, &arena);
    rb_assert(err == RB_OK);
    const struct rb_js_stream_config *config =
        home_read_config(home, arena, 0, home->world->home_count);
    struct rb_js_group_origin replica = { .number = 1000,
                                          .first = &first,
                                          .created_ns = 1700000000 };
    home->making = true;
    home->change = (struct rb_js_change){ .done = made };
    rb_js_stream_create_replica(js_rig_js_account(home->rig), config, &replica, &home->change);
    rb_arena_destroy(arena);
}

static void look_at_stream(struct home *home)
{
    struct world *world = home->world;
    struct rb_js_stream *stream = js_rig_stream(home->rig, STREAM);
    if (world->decides && (stream == NULL || stream != home->stream)) {
        if (home->stream != NULL) {
            seed_trace(&world->seed, "home %u has no replica any more", home->number);
        }
        home->stream = NULL; /* removed, and perhaps made again */
        home->files = 0;
    }
    if (stream == NULL) {
        if (!home->making && !world->decides) {
            make(home);
        }
        return;
    }
    if (stream->phase != RB_JS_STREAM_SERVING) {
        seed_fail(&world->seed, "the replica of home %u is offline: %s", home->number, stream->why);
        return;
    }
    if (home->stream == NULL) {
        home->stream = stream;
        check_begin(home);
        seed_trace(&world->seed, "home %u has its replica, at %llu", home->number,
                   (unsigned long long)stream->group.applied);
    }
    home->applied = stream->group.applied;
    if (rb_msgmend_next(stream->store, 1) != 0) {
        home->mends_until = world->all.now_ns + MEND_NS;
    }
    uint64_t staged = rb_counter_get(&home->rig->js->stats.staged);
    world->totals->staged += staged - home->staged;
    home->staged = staged;
    if (home->files != stream->life->store_id) {
        world->totals->snapshots += home->files != 0;
        home->files = stream->life->store_id;
        seed_trace(&world->seed, "home %u has its files in %llu, at %llu", home->number,
                   (unsigned long long)home->files, (unsigned long long)home->applied);
    }
    struct rb_js_group_status status = rb_js_group_status(&stream->group);
    if (home_leads(home) && status.leads && status.term != home->lead_term) {
        home->lead_term = status.term;
        world->totals->leads++;
        seed_trace(&world->seed, "home %u leads in term %llu from %llu on", home->number,
                   (unsigned long long)status.term, (unsigned long long)stream->group.applied);
    }
}

/* ---------------------------------------------------------------- turns */

static void start(struct server *server)
{
    struct home *home = home_at(&server->rig);
    server_wake(server);
    js_rig_start(home->rig);
    home->staged = 0;
    home->making = false;
    server->up = true;
}

static void ended(struct server *server)
{
    struct home *home = home_at(&server->rig);
    struct world *world = home->world;
    world->spread |= world->all.now_ns < home->mends_until && world->flipped != home->number + 1;
    home->stream = NULL;
}

void home_checkpoint(struct home *home)
{
    if (home->stream != NULL && !home->server->closing) {
        server_wake(home->server);
        js_rig_begin(home->rig);
        rb_js_checkpoint(home->stream, true);
        home->world->totals->checkpoints++;
    }
}

/* Every replica is a voter, by what is committed and by what it says of itself. */
static bool all_vote(const struct world *world)
{
    struct rb_js_replica_point point = { 0 };
    uint32_t leaders = 0;
    for (uint32_t i = 0; i < world->home_count; i++) {
        const struct home *home = &world->homes[i];
        leaders += home_leads(home);
        if (home_leads(home) && (rb_js_group_status(&home->stream->group).changing ||
                                 rb_js_replica_point(&home->stream->group, &point) != RB_OK)) {
            return false;
        }
    }
    uint32_t count = 0;
    for (uint32_t i = 0; i < point.members.count; i++) {
        const struct rb_raft_member *member = &point.members.member[i];
        const struct home *home = &world->homes[home_of(world, member->id.node)];
        count +=
            member->voter && home->stream != NULL && !home->server->closing &&
            rb_js_group_status(&home->stream->group).self.incarnation == member->id.incarnation;
    }
    return leaders == 1 && count >= 3 && count == point.members.count;
}

/* One home at a time may have flipped bits that nobody has found yet. The others have what it lacks. */
void home_harm(struct home *home)
{
    struct world *world = home->world;
    char begin[64];
    const char *name;
    if (!all_vote(world) || world->spread) {
        return;
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        if (rb_js_group_status(&world->homes[i].stream->group).damaged ||
            world->homes[i].applied < world->homes[i].harmed_at) {
            return;
        }
    }
    home->harmed_at = home->applied;
    (void)snprintf(begin, sizeof(begin), "streams/%llu/", (unsigned long long)home->files);
    sim_js_fault(home->server, FAULT_POWER_LOSS);
    bool flips = seed_chance(&world->seed, 500) &&
                 (world->flipped == 0 || world->flipped == home->number + 1);
    for (uint32_t i = 0; (name = rb_sim_disk_name(home->rig->disk, i)) != NULL; i++) {
        uint64_t size;
        if (strncmp(name, begin, strlen(begin)) != 0 || !seed_chance(&world->seed, 500)) {
            continue;
        }
        (void)rb_sim_disk_bytes(home->rig->disk, name, &size);
        if (flips) {
            for (uint32_t bit = 0; bit < 4 && size > 0; bit++) {
                uint64_t at = rb_env_random(&world->seed.draw) % size;
                sim_disk_flip(&world->seed, home->rig->disk, name, at, 2);
            }
            world->flipped = home->number + 1;
        } else {
            sim_fault_note(&world->seed, FAULT_LOST_FILE, "%s", name);
            (void)rb_sim_disk_unlink(home->rig->disk, name);
            i--; /* another name took its place */
        }
    }
}

void home_wipe(struct home *home)
{
    struct world *world = home->world;
    if (!home->server->up || !all_vote(world) || (world->decides && decided(world)->leaving != 0)) {
        return;
    }
    world->decided_ns = world->all.now_ns + 200 * MS; /* a group of two must not lose one of them */
    sim_js_fault(home->server, FAULT_LOST_DISK);
    home->server->peers.incarnation++;
    home->applied = home->files = 0;
    world->wiped++;
}

static void set_due(struct home *home, bool worked)
{
    struct world *world = home->world;
    uint64_t now_ns = home->rig->now_ns, due = rb_js_due(home->rig->js);
    uint64_t disk = rb_sim_disk_due(home->rig->disk), duties = rb_js_assign_due(home->rig->js);
    due = duties < due ? duties : due;
    due = disk < due ? disk : due;
    if (worked || due <= now_ns) {
        home->server->due = world->all.now_ns + 2000 + seed_below(&world->seed, 20000);
    } else {
        home->server->due = due == UINT64_MAX ? due : world->all.now_ns + (due - now_ns);
    }
}

static void turn(struct server *server)
{
    struct home *home = home_at(&server->rig);
    struct world *world = home->world;
    server_wake(server);
    js_rig_begin(home->rig);
    js_lanes_deliver(&world->all.lanes, home->number);
    bool worked = rb_js_assign_turn(home->rig->js);
    worked |= js_rig_turn(home->rig);
    struct rb_js *js = home->rig->js;
    if (js->failed) {
        seed_fail(&world->seed, "home %u does not start: %s", home->number, js->failure);
        return;
    }
    if (server->closing) {
        home->applied = home->stream == NULL ? home->applied : home->stream->group.applied;
        client_hear(home);
        if (server_closed(server)) {
            return;
        }
    } else if (js->ready_to_serve) {
        if (!server->serves) {
            server->serves = true;
            js_rig_accounts_changed(home->rig);
            decide_begin(home);
            for (uint32_t i = 0; i < world->home_count; i++) {
                js_lanes_join(&world->all.lanes, home->number, i);
            }
        }
        look_at_stream(home);
        client_hear(home);
    }
    set_due(home, worked);
    if (world->slow_ns > 0 && !world->ends && server->disk_until == 0) {
        server->disk_until = world->all.now_ns + 1 + seed_below(&world->seed, world->slow_ns);
        rb_sim_disk_hold(home->rig->disk, true);
    }
}

static void begin(struct world *world, uint32_t number)
{
    struct home *home = &world->homes[number];
    home->world = world;
    struct server *server = home->server = &world->all.server[number];
    home->rig = &server->rig;
    home->number = server->number = number;
    server->all = &world->all;
    (void)snprintf(server->name, sizeof(server->name), "home %u", number % HOMES_MAX);
    js_rig_init(home->rig, rb_env_random(&world->seed.draw));
    server->clock_ns = home->rig->now_ns + seed_below(&world->seed, 1000000000);
    home->rig->wall_offset_ns += seed_below(&world->seed, 1000000000);
    server->peers = (struct rb_js_peers_options){
        .replication = js_lanes_add(&world->all.lanes, node_of(number), home->rig, &server->due),
        .node = node_of(number),
        .cluster = 77,
        .incarnation = 1,
        .heartbeat_ns = 20 * MS,
        .election_ns = 200 * MS,
        .tail_bytes = 100000,
    };
    home->rig->peers = &server->peers;
    home->rig->settings.server_name = name_of(number);
    if (world->stages) {
        home->rig->settings.segment_bytes = 64u << 10;
        home->rig->settings.stage_message_bytes = home->rig->settings.stage_backlog_bytes = 1;
    }
    js_rig_listen(home->rig, "in.>");
    js_rig_listen(home->rig, "push.0");
    js_rig_listen(home->rig, "push.1");
    start(server);
}

void homes_begin(struct world *world)
{
    struct servers *all = &world->all;
    all->seed = all->lanes.seed = &world->seed;
    all->count = world->home_count;
    all->down_max_ns = 1500 * MS;
    all->ctx = world;
    all->start = start;
    all->turn = turn;
    all->ended = ended;
    for (uint32_t i = 0; i < world->home_count; i++) {
        begin(world, i);
        if (world->decides && seed_chance(&world->seed, 200)) {
            /* it hears of the stream when that has changed */
            sim_js_fault(&all->server[i], FAULT_POWER_LOSS);
        }
    }
}
