/* node.c - the owner of a member: carries out effects, writes, crashes and starts. */
#include "world.h"

static void begin_snapshot(struct world *world, struct node *node)
{
    if (node->snapshot_at == 0) {
        node->snapshot_at = world->now_ms + 10 + seed_below(&world->seed, 150);
        node->snapshot_from = world->effects.leader.node;
    }
}

/* The state as of the leader's commit, with the members of that time. */
static void end_snapshot(struct world *world, struct node *node)
{
    struct node *from = &world->nodes[node->snapshot_from];
    struct rb_raft_members members;
    uint64_t body_index;
    node->snapshot_at = 0;
    uint64_t index = from->commit;
    if (!from->up || world->cut[node->snapshot_from][node->owner.self.node] ||
        index < from->owner.mem.base) {
        return;
    }
    uint64_t body = owner_body_at(&from->owner.mem, index, &body_index);
    owner_members(body, body_index, &members);
    struct rb_raft_event event = { .kind = RB_RAFT_SNAPSHOT_READY,
                                   .index = index,
                                   .term = owner_term_at(&from->owner.mem, index),
                                   .members = &members,
                                   .entry_count = (uint32_t)body };
    world->totals->snapshots++;
    node_step(world, node, event);
}

/* The node under a new incarnation becomes a learner. */
static void welcome(struct world *world, struct node *node, struct rb_raft_id returned)
{
    seed_trace(&world->seed, "%llu is back", (unsigned long long)returned.node);
    node_step(world, node,
              (struct rb_raft_event){ .kind = RB_RAFT_CHANGE, .member = { returned, false } });
}

void node_step(struct world *world, struct node *node, struct rb_raft_event event)
{
    struct rb_raft_effects *effects = &world->effects;
    event.now_ns = world->now_ms;
    event.random = seed_below(&world->seed, 1000);
    enum rb_err err = rb_raft_step(owner_raft(&node->owner), &event, effects);
    if (err == RB_ERR_CORRUPT || err == RB_ERR_INVALID) {
        if (event.kind == RB_RAFT_MESSAGE) {
            seed_fail(&world->seed, "node %llu calls a message of kind %d %s",
                      (unsigned long long)node->owner.self.node, event.message->kind,
                      rb_err_text(err));
        }
        return;
    }
    owner_carry_out(&node->owner, effects, event.entry_count);
    node->timer_at = effects->timer_ns;
    node->busy = node->busy || event.kind != RB_RAFT_TURN || effects->more;
    for (uint32_t i = 0; i < effects->message_count; i++) {
        check_sent(world, node, &effects->messages[i]);
        net_send(world, node, &effects->messages[i]);
    }
    check_effects(world, node);
    if (effects->snapshot_wanted) {
        begin_snapshot(world, node);
    }
    if (effects->returned.node != 0) {
        welcome(world, node, effects->returned);
    }
}

static void write_log(struct world *world, struct node *node)
{
    struct owner *owner = &node->owner;
    if (owner->written_count > 0 && world->now_ms >= node->written_at) {
        owner_write_end(owner, owner->written_count);
        node_step(world, node,
                  (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = owner->written_mark });
    }
    if (owner->written_count == 0 && owner->record_count > 0) {
        owner_write_begin(owner);
        node->written_at = world->now_ms + 1 + seed_below(&world->seed, 4);
        if (world->now_ms < node->slow_until) {
            node->written_at += seed_below(&world->seed, 300);
        }
    }
}

void node_turn(struct world *world, struct node *node)
{
    write_log(world, node);
    if (node->snapshot_at != 0 && world->now_ms >= node->snapshot_at) {
        end_snapshot(world, node);
    }
    if (node->busy || world->now_ms >= node->timer_at) {
        node->busy = false;
        node_step(world, node, (struct rb_raft_event){ .kind = RB_RAFT_TURN });
    }
}

void node_crash(struct world *world, struct node *node, bool wipe)
{
    struct owner *owner = &node->owner;
    sim_fault_note(&world->seed, wipe ? FAULT_LOST_DISK : FAULT_POWER_LOSS, "%llu",
                   (unsigned long long)owner->self.node);
    if (owner->written_count > 0) {
        owner_write_end(owner, seed_below(&world->seed, owner->written_count + 1));
    }
    if (wipe) {
        memset(&owner->disk, 0, offsetof(struct owner_image, items));
        owner->self.incarnation++;
    }
    node->up = false;
    node->up_at = world->now_ms + 1 + seed_below(&world->seed, 400);
    node->read_count = 0;
    node->snapshot_at = 0;
}

void node_start(struct world *world, struct node *node)
{
    owner_start(&node->owner, world->now_ms, seed_below(&world->seed, 1000));
    node->up = node->busy = true;
    node->timer_at = 0;
    node->commit = node->owner.mem.base;
    world->starts++;
}

void node_trim(struct world *world, struct node *node)
{
    struct owner *owner = &node->owner;
    uint64_t keep = seed_below(&world->seed, 20);
    if (node->commit > owner->mem.base + keep) {
        owner_record(owner,
                     (struct owner_record){ .kind = RECORD_TRIM, .index = node->commit - keep });
    }
}
