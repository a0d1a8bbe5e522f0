/* decide.c - plays the meta group: decides which homes have a replica, and tells each home some time later. A home that was away
 * only hears the newest decision. What it says to that is src/js/meta/assign.c's. */
#include <stdio.h>
#include <string.h>

#include "homes.h"
#include "json/doc.h"
#include "js/meta/assign.h"
#include "js/meta/place.h"
#include "ringbus/check.h"
#include "sim/drivers/disk.h"

#define NUMBER 1 /* of the stream's group: the first decision makes it */

static const char *const names[HOMES_MAX] = { "n0", "n1", "n2", "n3", "n4" };

struct rb_slice name_of(uint32_t home)
{
    return rb_slice_text(names[home]);
}

uint64_t node_of(uint32_t home)
{
    return rb_js_server_number(rb_slice_text(names[home]));
}

uint32_t home_of(const struct world *world, uint64_t node)
{
    uint32_t home = 0;
    while (home < world->home_count && node_of(home) != node) {
        home++;
    }
    return home;
}

bool is_member(const struct world *world, uint32_t home)
{
    return !world->decides || (decided(world)->members >> home & 1) != 0;
}

static uint32_t count(uint32_t homes)
{
    return (uint32_t)__builtin_popcount(homes);
}

static void decide(struct world *world, struct decision decision)
{
    rb_assert(world->decision_count < DECISIONS_MAX);
    world->decisions[world->decision_count++] = decision;
    world->decided_ns = world->all.now_ns;
    world->totals->decisions++;
    seed_trace(&world->seed, "decision %u: members %x, leaving %x%s", world->decision_count,
               decision.members, decision.leaving, decision.deleted ? ", deleted" : "");
}

/* ---------------------------------------------------------------- what homes say */

static void settled(struct rb_js_assignment *assignment)
{
    struct home *home = home_at(assignment->account->js->options.ctx);
    struct world *world = home->world;
    struct decision next = *decided(world);
    if (assignment->version == world->decision_count && next.leaving != 0 &&
        (world->ends || seed_chance(&world->seed, 500))) { /* else it is lost on the way */
        next.leaving = 0;
        next.first = 0;
        decide(world, next);
    }
}

void decide_begin(struct home *home)
{
    home->rig->js->assigning->settled = settled;
    home->told_version = 0;
}

/* ---------------------------------------------------------------- homes are told */

static struct rb_doc_strings list(uint32_t homes, struct rb_slice items[HOMES_MAX])
{
    struct rb_doc_strings strings = { items, 0 };
    for (uint32_t i = 0; i < HOMES_MAX; i++) {
        if ((homes >> i & 1) != 0) {
            items[strings.count++] = rb_slice_text(names[i]);
        }
    }
    return strings;
}

static struct rb_slice first_members(struct world *world, struct rb_arena *arena, uint32_t homes)
{
    static struct rb_js_server servers[HOMES_MAX];
    struct rb_slice items[HOMES_MAX];
    struct rb_doc_strings members = list(homes, items);
    for (uint32_t i = 0; i < HOMES_MAX; i++) {
        (void)snprintf(servers[i].name, sizeof(servers[i].name), "%s", names[i]);
        servers[i].number = node_of(i);
        servers[i].home_count = 1;
        servers[i].incarnations[0] = 1;
    }
    return homes == 0 ? rb_slice_of(NULL, 0)
                      : rb_js_first_members(arena, RB_S("A"), &members, servers, HOMES_MAX);
}

static void tell(struct home *home, uint32_t version)
{
    struct world *world = home->world;
    const struct decision *decision = &world->decisions[version - 1];
    struct rb_slice members[HOMES_MAX], leaving[HOMES_MAX];
    struct rb_js_assignment *assignment;
    struct rb_arena *arena;
    enum rb_err err = rb_arena_create(4096, &arena);
    rb_assert(err == RB_OK);
    const struct rb_js_stream_config *config =
        home_read_config(home, arena, decision->variant, count(decision->members));
    const struct decision *made = &world->decisions[0];
    bool changed = decision->first != 0 && version > 1;
    const struct rb_js_stream_config *first_config =
        changed ? home_read_config(home, arena, made->variant, count(made->members)) : NULL;
    struct rb_js_meta_record doc = { .account = RB_S("A"),
                                     .config = *config,
                                     .number = NUMBER,
                                     .created = 1700000000,
                                     .members = list(decision->members, members),
                                     .leaving = list(decision->leaving, leaving),
                                     .first = first_members(world, arena, decision->first),
                                     .first_config = first_config,
                                     .deleted = decision->deleted };
    err = rb_js_assignment_set(js_rig_js_account(home->rig), &doc, version, &assignment);
    rb_assert(err == RB_OK);
    rb_js_assign(assignment);
    seed_trace(&world->seed, "home %u is told of decision %u", home->number, version);
    home->told_version = version;
    home->server->due = 0;
    rb_arena_destroy(arena);
}

static void tell_homes(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count && !world->mute; i++) {
        struct home *home = &world->homes[i];
        if (home->server->up && home->server->serves && !home->server->closing &&
            world->all.now_ns >= home->server->paused_until &&
            home->told_version < world->decision_count && seed_chance(&world->seed, 100)) {
            server_wake(home->server);
            js_rig_begin(home->rig);
            tell(home, home->told_version == 0 ? world->decision_count : home->told_version + 1);
        }
    }
}

/* ---------------------------------------------------------------- decisions */

/* Mostly one home more or less, or another one for one of them. */
static uint32_t other_members(struct world *world, uint32_t members)
{
    uint32_t all = (1u << world->home_count) - 1, changed = members;
    while (changed == members || changed == 0) {
        changed = members;
        for (uint32_t i = 1 + seed_below(&world->seed, 3); i > 0; i--) {
            changed ^= 1u << seed_below(&world->seed, world->home_count);
        }
        changed &= all;
    }
    return changed;
}

void decide_turn(struct world *world)
{
    if (!world->decides) {
        return;
    }
    if (world->decision_count == 0) {
        uint32_t members = other_members(world, 0);
        members = seed_chance(&world->seed, 400) ? members & -members : members; /* only one */
        decide(world, (struct decision){ .members = members, .first = members });
    } else if (!world->ends && world->decision_count + 2 < DECISIONS_MAX &&
               world->all.now_ns > world->decided_ns + 300 * MS && seed_chance(&world->seed, 3)) {
        struct decision next = *decided(world);
        uint32_t before = next.members | next.leaving;
        next.members = other_members(world, next.members);
        next.leaving = before & ~next.members;
        next.variant = seed_below(&world->seed, 4);
        decide(world, next);
    }
    tell_homes(world);
}

void decide_delete(struct world *world)
{
    struct decision next = *decided(world);
    next.deleted = true;
    decide(world, next);
}

bool decide_rest(const struct world *world)
{
    for (uint32_t i = 0; world->decides && i < world->home_count; i++) {
        const struct home *home = &world->homes[i];
        if (home->told_version != world->decision_count ||
            (home->stream != NULL) != (is_member(world, i) && !decided(world)->deleted)) {
            return false;
        }
    }
    return !world->decides || decided(world)->leaving == 0;
}

void decide_check_deleted(struct world *world)
{
    if (!decide_rest(world)) {
        seed_fail(&world->seed, "the deleted stream has a replica");
    }
    for (uint32_t i = 0; i < world->home_count; i++) {
        const char *name;
        for (uint32_t at = 0; (name = rb_sim_disk_name(world->homes[i].rig->disk, at)) != NULL;
             at++) {
            if (strncmp(name, "streams/", 8) == 0) {
                seed_fail(&world->seed, "home %u has %s of a deleted stream", i, name);
            }
        }
    }
}

void decide_show(struct world *world)
{
    for (uint32_t i = 0; i < world->home_count; i++) {
        const struct home *home = &world->homes[i];
        for (uint32_t line = 0; line < home->rig->log_count; line++) {
            seed_trace(&world->seed, "home %u said: %s", i, home->rig->logs[line]);
        }
        if (home->stream == NULL) {
            seed_trace(&world->seed, "home %u: %s, told %u", i,
                       home->server->up ? "no replica" : "down", home->told_version);
            continue;
        }
        const struct rb_js_group *group = &home->stream->group;
        struct rb_js_group_status status = rb_js_group_status(group);
        seed_trace(
            &world->seed,
            "home %u: told %u, term %llu, applied %llu of %llu, committed %llu%s%s%s, member %llx, "
            "leader home %u",
            i, home->told_version, (unsigned long long)status.term,
            (unsigned long long)group->applied, (unsigned long long)group->last,
            (unsigned long long)status.commit_index, status.leads ? ", leads" : "",
            status.voter ? ", votes" : "", status.quiet ? ", quiet" : "",
            (unsigned long long)status.self.incarnation % 65536,
            home_of(world, status.leader.node));
        struct rb_raft_progress member;
        for (uint32_t m = 0; rb_js_group_member(group, m, &member); m++) {
            seed_trace(&world->seed, "    home %u%s as %llx, has %llu",
                       home_of(world, member.member.id.node),
                       member.member.voter ? " votes" : " learns",
                       (unsigned long long)member.member.id.incarnation % 65536,
                       (unsigned long long)member.match_index);
        }
    }
}
