/* returns.c - servers of a healthy cluster go away and return, one at a time. No group gets a new term by a return.
 *
 * Each round has new streams, since a first leader that has no checkpoint yet is the one that takes its group for new. */
#include <stdio.h>

#include "js/replica/replica.h"
#include "js/stream/stream.h"
#include "world.h"

#define ROUNDS 3u
#define FIRST_LEADER_MS 190u /* less than an election's time */
#define REST_MS 1500u
#define LIMIT_MS 30000u

enum group { EMPTY, QUIET, BUSY, META, GROUPS };
enum absence { KILLED, POWERLESS, STOPPED, WIPED, PAUSED, PAUSED_HEIR, ABSENCES };

static const char *const names[GROUPS] = { "EMPTY", "QUIET", "BUSY", RB_JS_META_STREAM };

static struct rb_js_group *group_of(struct server *server, enum group group)
{
    if (!server->serves || server->paused_until != 0 || server->rig.js->accounts.hidden == NULL) {
        return NULL;
    }
    struct rb_js_stream *const stream =
        group == META
            ? rb_js_stream_find(server->rig.js->accounts.hidden, rb_slice_text(names[META]))
            : js_rig_stream(&server->rig, names[group]);
    return stream == NULL || stream->phase != RB_JS_STREAM_SERVING ? NULL : &stream->group;
}

static struct rb_js_group_status status_of(struct server *server, enum group group)
{
    const struct rb_js_group *const found = server == NULL ? NULL : group_of(server, group);
    return found == NULL ? (struct rb_js_group_status){ .term = 0 } : rb_js_group_status(found);
}

static struct server *leader_of(struct world *world, enum group group)
{
    for (uint32_t i = 0; i < world->servers.count; i++) {
        if (status_of(&world->servers.server[i], group).leads) {
            return &world->servers.server[i];
        }
    }
    return NULL;
}

static void run_for(struct world *world, uint32_t ms)
{
    for (uint32_t i = 0; i < ms && !world->seed.failed; i++) {
        if (seed_chance(&world->seed, 50)) {
            servers_publish(&world->servers, names[BUSY], NULL, NULL, "x");
        }
        servers_run(&world->servers);
    }
}

static void wait_for_voters(struct world *world, enum group group, uint32_t wanted)
{
    for (uint32_t ms = 0; ms < LIMIT_MS; ms++) {
        uint32_t count = 0;
        for (uint32_t i = 0; i < world->servers.count; i++) {
            const struct rb_js_group_status status = status_of(&world->servers.server[i], group);
            count += status.voter && status.leader.node != 0;
        }
        if (count == wanted) {
            return;
        }
        run_for(world, 1);
    }
    seed_fail(&world->seed, "%s does not get %u voters", names[group], wanted);
}

static void ask(struct world *world, const char *verb, enum group group, const char *body)
{
    char subject[64];
    (void)snprintf(subject, sizeof(subject), "$JS.API.STREAM.%s.%s", verb, names[group]);
    servers_publish(&world->servers, subject, "unheard", NULL, body);
}

static void make_anew(struct world *world, enum group group)
{
    char config[64];
    (void)snprintf(config, sizeof(config), "{\"name\":\"%s\",\"num_replicas\":%u}", names[group],
                   world->servers.count);
    ask(world, "DELETE", group, "");
    run_for(world, FIRST_LEADER_MS);
    ask(world, "CREATE", group, config);
    run_for(world, FIRST_LEADER_MS);
    if (leader_of(world, group) == NULL) {
        seed_fail(&world->seed, "%s waits for its first leader", names[group]);
    }
}

static void offer_leads(struct world *world, const struct server *heir)
{
    for (enum group group = 0; group < GROUPS; group++) {
        struct server *const leader = leader_of(world, group);
        if (leader != NULL) {
            server_wake(leader);
            js_rig_begin(&leader->rig);
            (void)rb_js_replica_move(group_of(leader, group), heir->node);
        }
    }
}

static void go_away(struct world *world, struct server *server, enum absence absence)
{
    static const enum sim_fault faults[PAUSED] = { FAULT_KILL, FAULT_POWER_LOSS, FAULT_STOP,
                                                   FAULT_LOST_DISK };
    server->held = true;
    if (absence < PAUSED) {
        sim_js_fault(server, faults[absence]);
    } else {
        server->paused_until = UINT64_MAX;
    }
    if (absence == PAUSED_HEIR) {
        offer_leads(world, server);
    }
}

static void run_round(struct world *world)
{
    struct seed *const seed = &world->seed;
    struct server *const server = &world->servers.server[seed_below(seed, world->servers.count)];
    const enum absence absence = (enum absence)seed_below(seed, ABSENCES);
    uint64_t terms[GROUPS];
    for (enum group group = 0; group < META; group++) {
        make_anew(world, group);
    }
    servers_publish(&world->servers, names[QUIET], NULL, NULL, "x");
    run_for(world, seed_below(seed, REST_MS));
    go_away(world, server, absence);
    run_for(world, REST_MS);
    for (enum group group = 0; group < GROUPS; group++) {
        wait_for_voters(world, group, world->servers.count - 1);
        terms[group] = status_of(leader_of(world, group), group).term;
    }
    server->paused_until = 0;
    server_start(server);
    run_for(world, REST_MS);
    for (enum group group = 0; group < GROUPS; group++) {
        wait_for_voters(world, group, world->servers.count);
        if (status_of(leader_of(world, group), group).term != terms[group]) {
            seed_fail(seed, "%s returns from absence %d, and deposes the leader of %s",
                      server->name, absence, names[group]);
        }
    }
}

void returns_run(struct world *world)
{
    for (uint32_t i = 0; i < world->servers.count; i++) {
        world->servers.server[i].rig.settings.cluster = RB_S("C");
    }
    wait_for_voters(world, META, world->servers.count);
    run_for(world, REST_MS);
    for (uint32_t round = 0; round < ROUNDS && !world->seed.failed; round++) {
        run_round(world);
    }
}
