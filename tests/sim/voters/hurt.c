/* hurt.c - what costs a replica its votes or entries: a lost disk, an old backup in its place, flipped
 * bits; and changes of members. Only one home at a time, and only when all groups have all their
 * members: acknowledged commands must survive, and each replica must become a voter again. */
#include <stdlib.h>

#include "ringbus/check.h"
#include "disk_copy.h"
#include "homes.h"

struct backup {
    struct home *home;
    uint64_t durable;  /* batches of its log */
    uint64_t moved_at; /* when the log had more; 0: not yet */
    struct disk_copy copy;
    struct state saved[GROUPS_MAX], fetched[GROUPS_MAX], replaced[GROUPS_MAX];
};

bool all_whole(struct world *world)
{
    for (uint32_t i = 0; i < world->group_count; i++) {
        const struct group *leader = NULL;
        for (uint32_t h = 0; h < world->home_count; h++) {
            const struct group *group = &world->homes[h].groups[i];
            if (!world->homes[h].up || !group->made) {
                return false;
            }
            leader = group_leads(group) ? group : leader;
        }
        struct rb_raft_progress member;
        uint32_t count = 0;
        while (leader != NULL && rb_js_group_member(&leader->group, count, &member)) {
            const struct group *group = &world->homes[member.member.id.node - 1].groups[i];
            struct rb_js_group_status status = rb_js_group_status(&group->group);
            if (!member.member.voter || !status.voter ||
                !rb_raft_same(status.self, member.member.id) ||
                status.term != rb_js_group_status(&leader->group).term) {
                return false;
            }
            count++;
        }
        if (count != world->home_count || rb_js_group_status(&leader->group).changing) {
            return false;
        }
    }
    return true;
}

/* ---------------------------------------------------------------- backups */

void drop_backup(struct world *world)
{
    if (world->backup != NULL) {
        disk_copy_free(&world->backup->copy);
    }
    free(world->backup);
    world->backup = NULL;
}

static void make_backup(struct world *world, struct home *home)
{
    drop_backup(world);
    struct backup *backup = calloc(1, sizeof(*backup));
    rb_assert(backup != NULL);
    struct rb_wal_stats stats;
    rb_wal_stats(home->log, &stats);
    backup->home = home;
    backup->durable = stats.durable;
    disk_copy_take(&backup->copy, home->disk);
    for (uint32_t i = 0; i < GROUPS_MAX; i++) {
        backup->saved[i] = home->groups[i].saved;
        backup->fetched[i] = home->groups[i].fetched;
        backup->replaced[i] = home->groups[i].replaced;
    }
    world->backup = backup;
}

static void use_backup(struct world *world, struct home *home)
{
    struct backup *backup = world->backup;
    rb_disk_destroy(home->disk);
    home_new_disk(home);
    disk_copy_put_back(&backup->copy, home->disk);
    for (uint32_t i = 0; i < GROUPS_MAX; i++) {
        home->groups[i].saved = backup->saved[i];
        home->groups[i].fetched = backup->fetched[i];
        home->groups[i].replaced = backup->replaced[i];
    }
    drop_backup(world);
}

/* ---------------------------------------------------------------- one of them */

static void wipe(struct home *home)
{
    rb_disk_destroy(home->disk);
    for (uint32_t i = 0; i < GROUPS_MAX; i++) {
        home->groups[i].saved = home->groups[i].fetched = (struct state){ 0 };
    }
    home->incarnation++;
    home_new_disk(home);
}

/* The number of the log's batch that has this byte; 0: none (docs/internals/ondisk.md). */
static uint64_t batch_at(const uint8_t *bytes, uint64_t at)
{
    for (uint64_t block = at / 4096 + 1; block-- > 0;) {
        struct rb_reader reader = rb_reader_over(rb_slice_of(bytes + block * 4096, 40));
        if (rb_read_u32(&reader) == 0x42574252u) {
            (void)rb_read_slice(&reader, 28);
            return rb_read_u64(&reader);
        }
    }
    return 0;
}

/* Damage in the last batches looks like a torn write. Only homes that have heard of these batches can
 * tell, so they are spared when such homes are away. */
static uint64_t last_batch(struct home *home)
{
    uint64_t last = 0;
    const char *name;
    for (uint32_t i = 0; (name = rb_sim_disk_name(home->disk, i)) != NULL; i++) {
        uint64_t size = 0;
        const uint8_t *bytes = rb_sim_disk_bytes(home->disk, name, &size);
        for (uint64_t at = 0; bytes != NULL && at < size; at += 4096) {
            uint64_t batch = batch_at(bytes, at);
            last = batch > last ? batch : last;
        }
    }
    return last;
}

/* Where something was written. */
static void flip(struct world *world, struct home *home)
{
    uint64_t last = world->plot_stage == 0 ? 0 : last_batch(home);
    uint64_t spared = world->plot_stage == 0 ? UINT64_MAX : last > 8 ? last - 8 : 0;
    for (uint32_t i = 1 + seed_below(&world->seed, 40); i > 0; i--) {
        uint64_t size;
        const char *name = sim_disk_draw_file(&world->seed, home->disk, &size);
        const uint8_t *bytes = name == NULL ? NULL : rb_sim_disk_bytes(home->disk, name, NULL);
        for (uint32_t tries = 0; bytes != NULL && tries < 50; tries++) {
            uint32_t at = seed_below(&world->seed, (uint32_t)size);
            if (bytes[at] != 0 && batch_at(bytes, at) < spared) {
                sim_disk_flip(&world->seed, home->disk, name, at, seed_below(&world->seed, 8));
                break;
            }
        }
    }
}

/* All other homes have heard that this log was further. Nobody can notice what only a member knew that
 * is not there. */
static bool is_old(struct world *world)
{
    struct backup *backup = world->backup;
    struct rb_wal_stats stats;
    if (backup == NULL || !backup->home->opened) {
        return false;
    }
    rb_wal_stats(backup->home->log, &stats);
    if (backup->moved_at == 0 && stats.durable > backup->durable) {
        backup->moved_at = world->now_ns;
    }
    uint32_t from = (uint32_t)backup->home->node - 1;
    for (uint32_t to = 0; to < world->home_count; to++) {
        if (to != from && world->lanes.heard_at[from][to] <= backup->moved_at + 100000000) {
            return false;
        }
    }
    return backup->moved_at != 0;
}

/* The home's past is gone, wholly or in part. It is back at once. */
static void hurt(struct world *world, struct home *home)
{
    bool has_backup = world->backup != NULL && world->backup->home == home;
    if (has_backup && world->backup_is_old && seed_chance(&world->seed, 700)) {
        home_crash(home, true);
        sim_fault_note(&world->seed, FAULT_OLD_BACKUP, "home %llu", (unsigned long long)home->node);
        use_backup(world, home);
    } else if (seed_chance(&world->seed, 400)) {
        home_crash(home, true);
        sim_fault_note(&world->seed, FAULT_LOST_DISK, "home %llu", (unsigned long long)home->node);
        wipe(home);
    } else {
        home_crash(home, seed_chance(&world->seed, 500));
        flip(world, home);
    }
    home->up_at = world->now_ns + 1000000;
}

/* The worst moment. Some members are cut off while the others go on; then one of these loses its past
 * and can only talk with those that were cut off. They are a majority that knows nothing of the last
 * commands, and must not go on with them. */
static void cut_between(struct world *world,
                        bool (*apart)(const struct world *, uint32_t, uint32_t))
{
    for (uint32_t i = 0; i < world->home_count * world->home_count; i++) {
        uint32_t a = i / world->home_count;
        uint32_t b = i % world->home_count;
        world->lanes.cut[a][b] = apart != NULL && apart(world, a, b);
    }
}

static bool behind(const struct world *world, uint32_t home)
{
    uint32_t distance = (home + world->home_count - world->plot_victim) % world->home_count;
    return distance >= 1 && distance <= world->home_count / 2;
}

static bool alone(const struct world *world, uint32_t a, uint32_t b)
{
    return behind(world, a) || behind(world, b);
}

static bool with_the_victim(const struct world *world, uint32_t a, uint32_t b)
{
    bool left = behind(world, a) || a == world->plot_victim;
    return left != (behind(world, b) || b == world->plot_victim);
}

bool plot_goes_on(struct world *world)
{
    if (world->plot_stage == 0 || world->now_ns < world->plot_until) {
        return world->plot_stage != 0;
    }
    if (world->plot_stage == 1 &&
        world->homes[world->plot_victim].up) { /* a failed write ends it */
        world->plot_stage = 2;
        cut_between(world, with_the_victim);
        hurt(world, &world->homes[world->plot_victim]);
        world->plot_until = world->now_ns + 1500000000;
        return true;
    }
    world->plot_stage = 0;
    cut_between(world, NULL);
    return false;
}

void hurt_something(struct world *world)
{
    if (world->hurt != NULL) {
        if (all_whole(world)) {
            seed_trace(&world->seed, "all groups are whole again");
            world->hurt = NULL;
        }
        return;
    }
    uint32_t number = seed_below(&world->seed, world->home_count);
    world->backup_is_old = is_old(world);
    if (world->large || !all_whole(world)) {
        return;
    }
    if (world->backup == NULL || (!world->backup_is_old && seed_chance(&world->seed, 100))) {
        make_backup(world, &world->homes[number]);
        return;
    }
    number = seed_chance(&world->seed, 600) ? (uint32_t)world->backup->home->node - 1 : number;
    world->hurt = &world->homes[number];
    if (seed_chance(&world->seed, 600)) {
        world->plot_victim = number;
        world->plot_stage = 1;
        world->plot_until = world->now_ns + 50000000 + seed_below(&world->seed, 300000000);
        cut_between(world, alone);
    } else {
        hurt(world, world->hurt);
    }
}

/* ---------------------------------------------------------------- members */

void change_members(struct world *world, struct group *group)
{
    struct rb_raft_progress member;
    bool here[HOMES_MAX + 1] = { false };
    uint32_t count = 0;
    while (rb_js_group_member(&group->group, count, &member)) {
        here[member.member.id.node] = true;
        count++;
    }
    uint64_t node = 1 + seed_below(&world->seed, world->home_count);
    enum rb_err err = RB_ERR_BUSY;
    if (!here[node]) {
        err = rb_js_replica_add(&group->group, node);
    } else if (!world->healed && world->hurt == NULL && seed_chance(&world->seed, 30) &&
               all_whole(world)) {
        err = rb_js_replica_remove(&group->group, node);
    }
    if (err == RB_OK) {
        world->totals->changes++;
        seed_trace(&world->seed, "group %u %s home %llu", group->number,
                   here[node] ? "loses" : "gets", (unsigned long long)node);
    }
}
