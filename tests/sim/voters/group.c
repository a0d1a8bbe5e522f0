/* group.c - a group of one home: applies commands to a sum, keeps checkpoints, fetches snapshots; and the
 * checker.
 *
 * 1. Equal sums at equal indexes, at all homes and after each restart: nothing applied is undone, none
 *    is left out.
 * 2. done(RB_OK) came after the command was applied; it is then in every later leader's state.
 * 3. A command that ended with RB_ERR_LEADER is never applied.
 * 4. One leader per term. It has all that was acknowledged before. */
#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"
#include "homes.h"

struct waiter {
    struct rb_js_waiter waiter;
    struct world *world;
    uint32_t group, value;
};

struct reader {
    struct rb_js_read read;
    struct group *group;
    uint64_t must_see;
};

/* ---------------------------------------------------------------- hooks */

/* Two types carry a number and a body: CONSUMER, which a full disk refuses, and DELETE, which it takes. */
static void apply(void *owner, const struct rb_command *command, uint64_t index,
                  const void **ret_outcome)
{
    struct group *group = owner;
    struct world *world = group->home->world;
    const bool grows = command->type == RB_COMMAND_CONSUMER;
    const uint64_t value = grows ? command->consumer.consumers_max : command->deletion.seq;
    if (index >= INDEX_MAX || value >= VALUES_MAX) {
        seed_fail(&world->seed, "a command that nobody proposed");
        return;
    }
    uint64_t *known = &world->sums[group->number][index];
    group->state.sum = (group->state.sum ^ value) * UINT64_C(0x9E3779B97F4A7C15) + index;
    group->state.index = index;
    group->outcome = index;
    *ret_outcome = &group->outcome;
    if (*known != 0 && *known != group->state.sum) {
        seed_fail(&world->seed, "group %u at home %llu has another state at index %llu",
                  group->number, (unsigned long long)group->home->node, (unsigned long long)index);
    }
    if (world->fates[value] == FATE_REFUSED) {
        seed_fail(&world->seed, "group %u applies command %llu, which was called removed",
                  group->number, (unsigned long long)value);
    }
    *known = group->state.sum;
    world->fates[value] = FATE_APPLIED;
    if (index > world->applied[group->number]) {
        world->applied[group->number] = index;
        seed_stir(&world->seed, group->state.sum);
    }
    if ((grows ? command->consumer.created_ns : command->deletion.time_ns) == 1) {
        rb_js_group_suspend(&group->group);
        group->resume_at = world->now_ns + 1 + seed_below(&world->seed, 5000000);
    }
}

static void lead(void *owner, bool leads)
{
    struct group *group = owner;
    struct world *world = group->home->world;
    struct rb_js_group_status status = rb_js_group_status(&group->group);
    seed_trace(&world->seed, "home %llu %s group %u in term %llu",
               (unsigned long long)group->home->node, leads ? "leads" : "gives up", group->number,
               (unsigned long long)status.term);
    if (!leads || status.term >= TERMS_MAX) {
        return;
    }
    uint64_t *leader = &world->leaders[group->number][status.term];
    if (*leader != 0 && *leader != group->home->node) {
        seed_fail(&world->seed, "group %u has two leaders in term %llu", group->number,
                  (unsigned long long)status.term);
    }
    if (group->group.applied < world->acknowledged[group->number]) {
        seed_fail(&world->seed,
                  "home %llu leads group %u with %llu commands, %llu were acknowledged",
                  (unsigned long long)group->home->node, group->number,
                  (unsigned long long)group->group.applied,
                  (unsigned long long)world->acknowledged[group->number]);
    }
    *leader = group->home->node;
    world->totals->leads++;
}

static void want_snapshot(void *owner, struct rb_raft_id from, uint64_t index)
{
    struct group *group = owner;
    struct world *world = group->home->world;
    if (group->snapshot_at == 0) {
        seed_trace(&world->seed, "home %llu wants a snapshot of group %u up to %llu",
                   (unsigned long long)group->home->node, group->number, (unsigned long long)index);
        group->snapshot_at = world->now_ns + 1 + seed_below(&world->seed, 50000000);
        group->snapshot_from = from.node;
    }
}

static bool may_lag(const void *owner)
{
    return ((const struct group *)owner)->number % 2 == 0;
}

static void failed(void *owner, const char *why)
{
    struct group *group = owner;
    seed_fail(&group->home->world->seed, "group %u at home %llu failed: %s", group->number,
              (unsigned long long)group->home->node, why);
}

/* ---------------------------------------------------------------- made and ended */

/* Every third group begins at one home, alone, and is given members later. 0: it begins at all. */
static uint64_t founder(const struct group *group)
{
    return group->number % 3 == 2 ? 1 + group->number % group->home->world->home_count : 0;
}

/* As the record that made the group names them: a home that lost its disk is none of them. */
static void first_members(const struct group *group, struct rb_raft_members *ret_members)
{
    const struct home *home = group->home;
    *ret_members = (struct rb_raft_members){ 0 };
    for (uint32_t i = 1; i <= home->world->home_count; i++) {
        bool begins = founder(group) == i && home->node == i && home->incarnation == 1;
        if (founder(group) == 0 || begins) {
            ret_members->member[ret_members->count++] = (struct rb_raft_member){ { i, 1 }, true };
        }
    }
}

static void open_voters(struct group *group)
{
    struct rb_raft_members members;
    first_members(group, &members);
    struct rb_js_replica_options voters = {
        .peers = group->home->peers,
        .number = group->number + 1000,
        .first = &members,
        .hooks = { .lead = lead,
                   .want_snapshot = want_snapshot,
                   .failed = failed,
                   .may_lag = may_lag },
    };
    enum rb_err err = rb_js_replica_open(&group->group, &voters);
    rb_assert(err == RB_OK);
    group->alone = false;
}

/* A snapshot, and the checkpoints made from it, count from when the log is there. */
static void choose_state(struct group *group, uint64_t last)
{
    if (group->fetched.index != 0 && group->fetched.index <= last &&
        group->fetched.index > group->saved.index) {
        group->saved = group->fetched;
    }
    if (group->fetched.index > last) {
        group->saved = group->replaced;
    }
    group->fetched = (struct state){ 0 };
    group->state = group->saved;
}

void group_make(struct home *home, uint32_t number)
{
    struct group *group = &home->groups[number];
    struct rb_wal_group_info info = { 0 };
    (void)rb_wal_group(home->log, number + 100, &info);
    group->home = home;
    group->number = number;
    group->saved_at = group->snapshot_at = group->resume_at = 0;
    memset(&group->prefix, 0, sizeof(group->prefix));
    choose_state(group, info.last);
    group->pace = (struct rb_js_pace){ 0 };
    struct rb_js_group_options options = { .log = home->log,
                                           .pace = &group->pace,
                                           .pools = &home->pools,
                                           .env = &home->env,
                                           .ready = &home->ready,
                                           .id = number + 100,
                                           .owner = group,
                                           .apply = apply };
    rb_js_group_init(&group->group, &options);
    rb_js_group_pass(&group->group, group->state.index);
    group->made = true;
    group->alone = founder(group) == home->node && info.last == 0 && home->incarnation == 1;
    for (uint32_t i = 0; group->alone && i < 30; i++) {
        group_propose(group);
    }
    if (!group->alone) {
        open_voters(group);
    }
}

/* After a power cut: nothing is told any more. */
void group_forget(struct group *group)
{
    if (group->made) {
        rb_js_group_abandon(&group->group);
        rb_js_group_deinit(&group->group);
        group->made = false;
    }
}

/* ---------------------------------------------------------------- commands */

static void done(struct rb_js_waiter *waiter, enum rb_err err, const void *outcome)
{
    struct waiter *own = (struct waiter *)waiter;
    struct world *world = own->world;
    uint8_t *fate = &world->fates[own->value];
    if (err == RB_OK) {
        uint64_t index = *(const uint64_t *)outcome;
        world->totals->acknowledged++;
        if (*fate != FATE_APPLIED) {
            seed_fail(&world->seed, "command %u is acknowledged and not applied", own->value);
        }
        if (index > world->acknowledged[own->group]) {
            world->acknowledged[own->group] = index;
        }
    } else if (err == RB_ERR_LEADER) {
        world->totals->refused++;
        if (*fate == FATE_APPLIED) {
            seed_fail(&world->seed, "command %u was applied and is called removed", own->value);
        }
        *fate = FATE_REFUSED;
    } else {
        world->totals->unknown++;
    }
    free(own);
}

void group_propose(struct group *group)
{
    struct world *world = group->home->world;
    if (world->value_count + 1 >= VALUES_MAX || group->group.last + 1000 > INDEX_MAX) {
        return;
    }
    uint32_t value = ++world->value_count;
    uint32_t len = seed_below(&world->seed, seed_chance(&world->seed, 100) ? world->body_max : 200);
    const bool grows = seed_chance(&world->seed, 700), suspends = seed_chance(&world->seed, 10);
    const struct rb_slice body = rb_slice_of(world->body, len);
    struct rb_command command = { .type = grows ? RB_COMMAND_CONSUMER : RB_COMMAND_DELETE };
    if (grows) {
        command.consumer = (struct rb_command_consumer){ .created_ns = suspends,
                                                         .consumers_max = value,
                                                         .json = body };
    } else {
        command.deletion =
            (struct rb_command_delete){ .time_ns = suspends, .seq = value, .previous_total = body };
    }
    struct waiter *waiter = malloc(sizeof(*waiter));
    rb_assert(waiter != NULL);
    *waiter = (struct waiter){ { done }, world, group->number, value };
    world->fates[value] = FATE_OPEN;
    enum rb_err err = rb_js_group_propose(&group->group, &command, &waiter->waiter);
    world->totals->proposals += err == RB_OK;
    if (err != RB_OK) {
        world->fates[value] = FATE_REFUSED;
        free(waiter);
    }
}

static void read_done(struct rb_js_read *read, enum rb_err err)
{
    struct reader *reader = (struct reader *)read;
    struct group *group = reader->group;
    if (err == RB_OK) {
        group->home->world->totals->reads++;
        if (group->group.applied < reader->must_see) {
            seed_fail(&group->home->world->seed, "a read of group %u misses command %llu",
                      group->number, (unsigned long long)reader->must_see);
        }
    }
    free(reader);
}

void group_read(struct group *group)
{
    struct reader *reader = malloc(sizeof(*reader));
    rb_assert(reader != NULL);
    *reader = (struct reader){ .read = { .done = read_done },
                               .group = group,
                               .must_see = group->home->world->acknowledged[group->number] };
    if (rb_js_group_read(&group->group, &reader->read) != RB_OK) {
        free(reader);
    }
}

/* ---------------------------------------------------------------- checkpoints and snapshots */

static void trim_log(struct group *group)
{
    struct home *home = group->home;
    struct rb_wal_group_info info;
    uint64_t term = 0;
    uint64_t through = rb_js_group_trim(&group->group, group->saved.index);
    if (!group->prefix.in_flight && rb_wal_group(home->log, group->number + 100, &info) &&
        through > info.base) {
        if (rb_wal_term(home->log, info.id, through, &term) != RB_OK) {
            term = group->group.term; /* that entry is lost */
        }
        group->prefix = (struct rb_wal_write){ .owner = group, .tag = RB_JS_WRITE_STREAM };
        (void)rb_wal_drop_prefix(home->log, &group->prefix, info.id, through, term);
    }
}

static void save(struct group *group)
{
    struct world *world = group->home->world;
    if (group->saved_at != 0 && world->now_ns >= group->saved_at) {
        group->saved_at = 0;
        group->saved = group->saving;
        world->totals->checkpoints++;
    } else if (group->saved_at == 0 && !rb_js_group_suspended(&group->group) &&
               group->state.index > group->saved.index && seed_chance(&world->seed, 10)) {
        group->saving = (struct state){ group->group.applied, group->state.sum };
        group->saved_at = world->now_ns + 1 + seed_below(&world->seed, 20000000);
    }
}

static void fetch(struct group *group)
{
    struct world *world = group->home->world;
    const struct group *from = &world->homes[group->snapshot_from - 1].groups[group->number];
    struct rb_js_replica_point point;
    group->snapshot_at = 0;
    if (!world->homes[group->snapshot_from - 1].up || !from->made ||
        rb_js_group_stopped(&from->group) ||
        world->lanes.cut[group->snapshot_from - 1][group->home->node - 1] ||
        rb_js_replica_point(&from->group, &point) != RB_OK) {
        return;
    }
    group->fetched = (struct state){ point.index, from->state.sum };
    if (rb_js_replica_restorable(&group->group, &point) == RB_OK) {
        rb_js_replica_restore(&group->group, &point, NULL);
        group->state = group->fetched;
        group->replaced = group->saved;
        group->saved_at = 0; /* what was being written is older */
        world->totals->snapshots++;
    } else {
        group->fetched = (struct state){ 0 };
    }
}

/* The owner of the disk's space must know what has yet to be written to a store. The log rounds
 * sizes up. */
static void check_unapplied(const struct group *group)
{
    const struct rb_js_group *const g = &group->group;
    const uint64_t counted = group->pace.unapplied_bytes;
    const uint64_t committed =
        rb_wal_body_bytes(g->options.log, g->options.id, g->applied + 1, g->committed + 1);
    if ((committed > 0 && counted + 7 * (g->committed - g->applied) < committed) ||
        (g->applied == g->last && counted != g->pending_bytes)) {
        seed_fail(&group->home->world->seed, "%llu bytes count as unapplied, and %llu are",
                  (unsigned long long)counted, (unsigned long long)committed);
    }
}

void group_turn(struct group *group)
{
    struct world *world = group->home->world;
    if (!group->made || rb_js_group_stopped(&group->group)) {
        return;
    }
    check_unapplied(group);
    if (group->alone && group->group.pending_count == 0 && !rb_js_group_suspended(&group->group)) {
        open_voters(group);
    }
    if (group->resume_at != 0 && world->now_ns >= group->resume_at &&
        rb_js_group_suspended(&group->group)) {
        group->resume_at = 0;
        rb_js_group_resume(&group->group, &group->outcome);
    }
    if (group->snapshot_at != 0 && world->now_ns >= group->snapshot_at) {
        fetch(group);
    }
    save(group);
    if (seed_chance(&world->seed, 20)) {
        trim_log(group); /* the log may have had no room for it, or followers needed the entries */
    }
}
