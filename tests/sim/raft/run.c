/* run.c - a seed: some seconds of faults, then everything heals and the group must agree and go
 * quiet. */
#include "world.h"

#define FAULTS_MS 3000
#define HEALING_MS 4000
#define QUIET_MS 1500

static struct node *some_node(struct world *world)
{
    return &world->nodes[1 + seed_below(&world->seed, world->node_count)];
}

static bool leads(struct node *node)
{
    return node->up && rb_raft_status(owner_raft(&node->owner)).role == RB_RAFT_LEADER;
}

static void propose(struct world *world, struct node *node)
{
    uint64_t values[3];
    struct rb_raft_entry entries[3];
    uint32_t count = 1 + seed_below(&world->seed, 3);
    if (node->owner.mem.last - node->owner.mem.base + count + 64 > OWNER_ITEMS ||
        node->owner.record_count + 64 > OWNER_RECORDS) {
        return; /* an owner bounds what it proposes */
    }
    for (uint32_t i = 0; i < count; i++) {
        values[i] = ++world->next_value;
        entries[i] = (struct rb_raft_entry){ .body = rb_slice_of(&values[i], sizeof(values[i])) };
    }
    world->totals->proposals += count;
    node_step(world, node,
              (struct rb_raft_event){
                  .kind = RB_RAFT_PROPOSE, .entries = entries, .entry_count = count });
}

static void read_state(struct world *world, struct node *node)
{
    if (node->read_count < 64) {
        uint64_t must_see = world->committed_last;
        node_step(world, node, (struct rb_raft_event){ .kind = RB_RAFT_READ });
        node->read_ticket[node->read_count] = world->effects.read_ticket;
        node->read_index[node->read_count++] = must_see;
    }
}

/* A change that only some logs have counts for those who have it. */
static bool all_agree(struct world *world)
{
    for (uint32_t i = 1; i <= world->node_count; i++) {
        struct rb_raft_members members;
        struct rb_raft *raft = owner_raft(&world->nodes[i].owner);
        rb_raft_members_get(raft, &members);
        if (!world->nodes[i].up || members.index > rb_raft_status(raft).commit_index) {
            return false;
        }
    }
    return true;
}

/* How many voters the last leader counts; 0 while one of them has lost its disk and its replacement
 * is not committed. */
static uint32_t intact_voters(struct world *world)
{
    struct rb_raft_members members = { 0 };
    uint64_t term = 0;
    uint32_t voters = 0;
    for (uint32_t i = 1; i <= world->node_count; i++) {
        struct rb_raft *raft = owner_raft(&world->nodes[i].owner);
        if (leads(&world->nodes[i]) && rb_raft_status(raft).term > term) {
            term = rb_raft_status(raft).term;
            rb_raft_members_get(raft, &members);
            if (members.index > rb_raft_status(raft).commit_index) {
                members.count = 0;
            }
        }
    }
    for (uint32_t i = 0; i < members.count; i++) {
        struct rb_raft_id id = members.member[i].id;
        if (members.member[i].voter && !rb_raft_same(id, world->nodes[id.node].owner.self)) {
            return 0;
        }
        voters += members.member[i].voter;
    }
    return voters;
}

/* An operator, who leaves a majority that remembers. */
static void change(struct world *world, struct node *node)
{
    struct rb_raft_members members;
    rb_raft_members_get(owner_raft(&node->owner), &members);
    struct node *other = some_node(world);
    struct rb_raft_event event = { .kind = RB_RAFT_CHANGE, .member = { other->owner.self, false } };
    for (uint32_t i = 0; i < members.count; i++) {
        if (rb_raft_same(members.member[i].id, other->owner.self)) {
            event.member.voter = !members.member[i].voter;
        }
    }
    if (!event.member.voter && (world->healed || intact_voters(world) < 3)) {
        return;
    }
    if (!event.member.voter && seed_chance(&world->seed, 500)) {
        event.kind = RB_RAFT_REMOVE;
    }
    node_step(world, node, event);
    if (world->effects.entry_count > 0) {
        world->totals->changes++;
        seed_trace(&world->seed, "change of %llu, voter %d",
                   (unsigned long long)event.member.id.node, event.member.voter);
    }
}

static void work(struct world *world)
{
    for (uint32_t i = 1; i <= world->node_count; i++) {
        struct node *node = &world->nodes[i];
        if (leads(node) && seed_chance(&world->seed, 200)) {
            propose(world, node);
        }
        if (leads(node) && seed_chance(&world->seed, 100)) {
            read_state(world, node);
        }
        if (leads(node) && seed_chance(&world->seed, 8)) {
            change(world, node);
        }
        if (leads(node) && seed_chance(&world->seed, 2)) {
            node_step(world, node,
                      (struct rb_raft_event){ .kind = RB_RAFT_TRANSFER,
                                              .member = { some_node(world)->owner.self, true } });
        }
        if (node->up &&
            (seed_chance(&world->seed, 5) || node->owner.mem.last - node->owner.mem.base > 800)) {
            node_trim(world, node);
        }
    }
}

/* A leader that is cut off while another member takes over: for a while both believe that they
 * lead. */
static void split(struct world *world)
{
    struct node *leader = some_node(world);
    struct node *other = some_node(world);
    if (!leads(leader) || !other->up || other == leader) {
        return;
    }
    for (uint32_t i = 1; i <= world->node_count; i++) {
        world->cut[i][leader->owner.self.node] = world->cut[leader->owner.self.node][i] = true;
    }
    node_step(world, other, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN });
}

static void break_things(struct world *world)
{
    if (seed_chance(&world->seed, 8)) {
        split(world);
    }
    if (seed_chance(&world->seed, 3)) {
        some_node(world)->paused_until = world->now_ms + seed_below(&world->seed, 400);
    }
    if (seed_chance(&world->seed, 6)) {
        struct node *node = some_node(world);
        if (node->up) {
            node_crash(world, node,
                       seed_chance(&world->seed, 200) && intact_voters(world) >= 3 &&
                           all_agree(world));
        }
    }
    if (seed_chance(&world->seed, 8)) {
        uint32_t from = 1 + seed_below(&world->seed, world->node_count);
        uint32_t to = 1 + seed_below(&world->seed, world->node_count);
        world->cut[from][to] = !world->cut[from][to];
    }
    if (seed_chance(&world->seed, 3)) {
        memset(world->cut, 0, sizeof(world->cut));
    }
    if (seed_chance(&world->seed, 3)) {
        some_node(world)->slow_until = world->now_ms + seed_below(&world->seed, 1000);
    }
    if (seed_chance(&world->seed, 2)) {
        struct node *node = some_node(world);
        if (node->up) {
            node_step(world, node, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN });
        }
    }
}

/* What the heartbeats between nodes tell the members of quiet groups. */
static void wake(struct world *world, struct node *node)
{
    struct rb_raft_status status = rb_raft_status(owner_raft(&node->owner));
    if (!status.quiet) {
        return;
    }
    struct node *leader = &world->nodes[status.leader.node];
    bool gone = !leads(leader) || world->cut[status.leader.node][node->owner.self.node] ||
                rb_raft_status(owner_raft(&leader->owner)).term != status.term;
    if (gone || node->starts_seen != world->starts) {
        node->starts_seen = world->starts;
        bool lost = gone && (world->starts & 1) != 0; /* connections end, or are silent */
        node_step(world, node,
                  (struct rb_raft_event){ .kind = lost ? RB_RAFT_GONE : RB_RAFT_WAKE });
    }
}

static void millisecond(struct world *world)
{
    net_deliver(world);
    for (uint32_t i = 1; i <= world->node_count && !world->seed.failed; i++) {
        struct node *node = &world->nodes[i];
        if (!node->up && world->now_ms >= node->up_at) {
            node_start(world, node);
        }
        if (node->up && world->now_ms >= node->paused_until) {
            if (world->now_ms % 50 == i) {
                wake(world, node);
            }
            node_turn(world, node);
        }
    }
    world->now_ms++;
    world->trace_ns = world->now_ms * 1000000;
}

static void heal(struct world *world)
{
    seed_trace(&world->seed, "all heals");
    world->healed = true;
    world->loss = 0;
    world->delay_max = 5;
    memset(world->cut, 0, sizeof(world->cut));
    for (uint32_t i = 1; i <= world->node_count; i++) {
        world->nodes[i].slow_until = world->nodes[i].paused_until = 0;
    }
}

static void begin(struct world *world)
{
    world->node_count = seed_chance(&world->seed, 500) ? 3 : 5;
    world->loss = seed_below(&world->seed, 4) * 30;
    world->doubles = seed_below(&world->seed, 3) * 40;
    world->delay_max = seed_chance(&world->seed, 300) ? 60 : 2 + seed_below(&world->seed, 15);
    world->effects.messages = world->sent;
    world->effects.message_max = OWNER_MESSAGES_MAX;
    net_clear(world);
    owner_first_members(world->node_count);
    for (uint32_t i = 1; i <= world->node_count; i++) {
        world->nodes[i].owner.self = (struct rb_raft_id){ i, 1 };
        node_start(world, &world->nodes[i]);
    }
}

static void run_seed(struct world *world)
{
    world->seed.now_ns = &world->trace_ns;
    begin(world);
    while (world->now_ms < FAULTS_MS && !world->seed.failed) {
        break_things(world);
        work(world);
        millisecond(world);
    }
    heal(world);
    while (world->now_ms < FAULTS_MS + HEALING_MS && !world->seed.failed) {
        if (world->now_ms < FAULTS_MS + HEALING_MS - QUIET_MS) {
            work(world);
        }
        millisecond(world);
    }
    if (!world->seed.failed) {
        check_end(world);
    }
}

SWEEP_MAIN(world, run_seed, 0)
