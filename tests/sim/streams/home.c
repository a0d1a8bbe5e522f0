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
#include "storage/disk/sim.h"

#define MEND_NS (300 * MS) /* until a text from another replica is in a checkpoint */

static void start(struct home *home)
{
    js_rig_start(&home->rig);
    home->rig.js->homes->raised = home->world->stages || home->world->settings;
    home->staged = 0;
    home->up = true;
    home->told = home->making = home->closing = false;
    home->due = 0;
}

void home_wake(struct home *home)
{
    home->rig.now_ns = home->clock_ns + home->world->now_ns;
    home->due = 0;
}

void home_begin(struct world *world, uint32_t number)
{
    struct home *home = &world->homes[number];
    home->world = world;
    home->number = number;
    js_rig_init(&home->rig, rb_env_random(&world->seed.draw));
    home->clock_ns = home->rig.now_ns + seed_below(&world->seed, 1000000000);
    home->rig.wall_offset_ns += seed_below(&world->seed, 1000000000);
    home->peers =
        (struct rb_js_peers_options){ .replication = js_lanes_add(&world->lanes, node_of(number),
                                                                  &home->rig, &home->due),
                                      .node = node_of(number),
                                      .cluster = 77,
                                      .incarnation = 1,
                                      .heartbeat_ns = 20 * MS,
                                      .election_ns = 200 * MS,
                                      .tail_bytes = 100000 };
    home->rig.peers = &home->peers;
    home->rig.settings.server_name = name_of(number);
    if (world->stages) {
        home->rig.settings.segment_bytes = 64u << 10;
        home->rig.settings.stage_message_bytes = home->rig.settings.stage_backlog_bytes = 1;
    }
    js_rig_listen(&home->rig, "in.>");
    js_rig_listen(&home->rig, "push.0");
    js_rig_listen(&home->rig, "push.1");
    home_wake(home);
    start(home);
}

/* ---------------------------------------------------------------- the stream */

static void made(struct rb_js_change *change, struct rb_js_stream *stream,
                 const struct rb_js_outcome *outcome)
{
    struct home *home = RB_CONTAINER(change, struct home, change);
    home->making = false;
    if (home->up && outcome->error.code != 0) {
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
                rb_js_stream_config_valid(js_rig_js_account(&home->rig), config, arena, &error);
    rb_assert(good);
    return config;
}

static void make(struct home *home)
{
    /* one that lost its disk is none of them: its leader will add it */
    struct rb_raft_members first = { .count = home->peers.incarnation > 1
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
    rb_js_stream_create_replica(js_rig_js_account(&home->rig), config, &replica, &home->change);
    rb_arena_destroy(arena);
}

static void look_at_stream(struct home *home)
{
    struct world *world = home->world;
    struct rb_js_stream *stream = js_rig_stream(&home->rig, STREAM);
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
        home->mends_until = world->now_ns + MEND_NS;
    }
    uint64_t staged = rb_counter_get(&home->rig.js->stats.staged);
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

/* After a JetStream has ended: the next one starts a while later. */
static void down(struct home *home)
{
    struct world *world = home->world;
    world->spread |= world->now_ns < home->mends_until && world->flipped != home->number + 1;
    home->up = false;
    home->stream = NULL;
    home->up_at = world->now_ns + 1 + seed_below(&world->seed, 1500000000);
}

void homes_break(struct world *world, uint32_t a, uint32_t b, bool told)
{
    world->totals->breaks++;
    js_lanes_break(&world->lanes, a, b, told);
}

static void break_all(struct home *home)
{
    for (uint32_t i = 0; i < home->world->home_count; i++) {
        homes_break(home->world, home->number, i, true);
    }
}

void home_hold_disk(struct home *home, uint64_t until_ns)
{
    rb_sim_disk_hold(home->rig.disk, until_ns != 0);
    home->held_until = until_ns;
    home->due = 0;
}

void home_checkpoint(struct home *home)
{
    if (home->stream != NULL && !home->closing) {
        home_wake(home);
        js_rig_begin(&home->rig);
        rb_js_checkpoint(home->stream, true);
        home->world->totals->checkpoints++;
    }
}

void home_crash(struct home *home, bool power)
{
    home_hold_disk(home, 0);
    seed_trace(&home->world->seed, "home %u %s", home->number,
               power ? "loses its power" : "is killed");
    home->up = false;
    break_all(home);
    js_rig_cut(&home->rig, power);
    home->world->totals->crashes++;
    down(home);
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
            member->voter && home->stream != NULL && !home->closing &&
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
    home_crash(home, true);
    bool flips = seed_chance(&world->seed, 500) &&
                 (world->flipped == 0 || world->flipped == home->number + 1);
    for (uint32_t i = 0; (name = rb_sim_disk_name(home->rig.disk, i)) != NULL; i++) {
        uint64_t size;
        if (strncmp(name, begin, strlen(begin)) != 0 || !seed_chance(&world->seed, 500)) {
            continue;
        }
        (void)rb_sim_disk_bytes(home->rig.disk, name, &size);
        seed_trace(&world->seed, "home %u: %s %s", home->number, name, flips ? "flips" : "is lost");
        if (flips) {
            for (uint32_t bit = 0; bit < 4 && size > 0; bit++) {
                uint64_t at = rb_env_random(&world->seed.draw) % size;
                world->totals->flips += rb_sim_disk_flip(home->rig.disk, name, at, 4);
            }
            world->flipped = home->number + 1;
        } else {
            world->totals->harms += rb_sim_disk_unlink(home->rig.disk, name);
            i--; /* another name took its place */
        }
    }
}

void home_wipe(struct home *home)
{
    struct world *world = home->world;
    if (!home->up || !all_vote(world) || (world->decides && decided(world)->leaving != 0)) {
        return;
    }
    world->decided_ns = world->now_ns + 200 * MS; /* a group of two must not lose one of them */
    home_crash(home, true);
    seed_trace(&world->seed, "home %u loses its disk", home->number);
    js_rig_new_disk(&home->rig, rb_env_random(&world->seed.draw));
    home->peers.incarnation++;
    home->applied = home->files = 0;
    world->wiped++;
    world->totals->wipes++;
}

void home_close(struct home *home)
{
    if (!home->closing) {
        seed_trace(&home->world->seed, "home %u closes", home->number);
        home->closing = true;
        home_wake(home);
        js_rig_begin(&home->rig);
        rb_js_close(home->rig.js);
        home->world->totals->closes++;
    }
}

static void set_due(struct home *home, bool worked)
{
    struct world *world = home->world;
    uint64_t now_ns = home->rig.now_ns, due = rb_js_due(home->rig.js);
    uint64_t disk = rb_sim_disk_due(home->rig.disk), duties = rb_js_assign_due(home->rig.js);
    due = duties < due ? duties : due;
    due = disk < due ? disk : due;
    if (worked || due <= now_ns) {
        home->due = world->now_ns + 2000 + seed_below(&world->seed, 20000);
    } else {
        home->due = due == UINT64_MAX ? due : world->now_ns + (due - now_ns);
    }
}

static void turn(struct home *home)
{
    struct world *world = home->world;
    home_wake(home);
    js_rig_begin(&home->rig);
    js_lanes_deliver(&world->lanes, home->number);
    bool worked = rb_js_assign_turn(home->rig.js);
    worked |= js_rig_turn(&home->rig);
    struct rb_js *js = home->rig.js;
    if (js->failed) {
        seed_fail(&world->seed, "home %u does not start: %s", home->number, js->failure);
        return;
    }
    if (home->closing) {
        home->applied = home->stream == NULL ? home->applied : home->stream->group.applied;
        client_hear(home);
        if (rb_js_closed(js)) {
            break_all(home);
            rb_js_destroy(js);
            home->rig.js = NULL;
            seed_trace(&world->seed, "home %u is closed", home->number);
            down(home);
            return;
        }
    } else if (js->ready_to_serve) {
        if (!home->told) {
            home->told = true;
            js_rig_accounts_changed(&home->rig);
            decide_begin(home);
            for (uint32_t i = 0; i < world->home_count; i++) {
                js_lanes_join(&world->lanes, home->number, i);
            }
        }
        look_at_stream(home);
        client_hear(home);
    }
    set_due(home, worked);
    if (world->slow_ns > 0 && !world->ends && home->held_until == 0) {
        home->held_until = world->now_ns + 1 + seed_below(&world->seed, world->slow_ns);
        rb_sim_disk_hold(home->rig.disk, true);
    }
}

void homes_run(struct world *world)
{
    uint64_t end = world->now_ns + MS;
    while (world->now_ns < end && !world->seed.failed) {
        uint64_t next = end;
        for (uint32_t i = 0; i < world->home_count && !world->seed.failed; i++) {
            struct home *home = &world->homes[i];
            if (!home->up && world->now_ns >= home->up_at) {
                home_wake(home);
                start(home);
            }
            if (home->held_until != 0 && world->now_ns >= home->held_until) {
                home_hold_disk(home, 0);
            }
            if (!home->up || world->now_ns < home->paused_until) {
                continue;
            }
            if (world->now_ns >= home->due ||
                world->now_ns >= js_lanes_due(&world->lanes, home->number)) {
                turn(home);
            }
            uint64_t heard = js_lanes_due(&world->lanes, home->number);
            next = home->due < next ? home->due : next;
            next = heard < next ? heard : next;
        }
        world->now_ns = next <= world->now_ns ? world->now_ns + 10000 : next;
    }
    world->now_ns = world->now_ns < end ? end : world->now_ns;
}

void home_end(struct home *home)
{
    if (home->up) {
        home_crash(home, true);
    }
    js_rig_deinit(&home->rig);
}
