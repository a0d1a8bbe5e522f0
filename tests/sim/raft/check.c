/* check.c - what must hold whatever fails.
 *
 * 1. One leader per term.
 * 2. One vote per term and incarnation.
 * 3. What one member calls committed is the same at all, for ever.
 * 4. A later leader's log has it.
 * 5. A read sees all that was committed when it was asked.
 * 6. Promises are on the disk. */
#include "world.h"

void check_sent(struct world *world, struct node *node, const struct rb_raft_message *message)
{
    const char *broken = owner_broken_promise(&node->owner, message);
    if (broken != NULL) {
        seed_fail(&world->seed, "node %llu: %s", (unsigned long long)node->owner.self.node, broken);
        return;
    }
    bool votes =
        message->kind == RB_RAFT_VOTE || (message->kind == RB_RAFT_VOTE_ANSWER && message->granted);
    if (!votes) {
        return;
    }
    rb_assert(message->term < TERMS_MAX);
    struct rb_raft_id vote = message->kind == RB_RAFT_VOTE ? node->owner.self : message->to;
    uint64_t self = node->owner.self.node;
    if (world->votes[message->term][self].incarnation == node->owner.self.incarnation &&
        !rb_raft_same(world->votes[message->term][self].vote, vote)) {
        seed_fail(&world->seed, "node %llu votes twice in term %llu", (unsigned long long)self,
                  (unsigned long long)message->term);
    }
    world->votes[message->term][self].incarnation = node->owner.self.incarnation;
    world->votes[message->term][self].vote = vote;
}

static void check_leader(struct world *world, struct node *node, uint64_t term)
{
    struct owner_image *log = &node->owner.mem;
    if (world->leaders[term].node != 0 && !rb_raft_same(world->leaders[term], node->owner.self)) {
        seed_fail(&world->seed, "two leaders in term %llu", (unsigned long long)term);
    }
    if (world->leaders[term].node == 0) {
        world->totals->leaders++;
        seed_trace(&world->seed, "%llu leads term %llu", (unsigned long long)node->owner.self.node,
                   (unsigned long long)term);
    }
    world->leaders[term] = node->owner.self;
    for (uint64_t index = log->base + 1; index <= world->committed_last; index++) {
        if (world->committed_term[index] >= term) {
            continue;
        }
        if (index > log->last || owner_at(log, index)->term != world->committed[index].term) {
            seed_fail(&world->seed, "the leader of term %llu lacks the committed entry %llu",
                      (unsigned long long)term, (unsigned long long)index);
            return;
        }
    }
}

static void check_commit(struct world *world, struct node *node)
{
    struct owner_image *log = &node->owner.mem;
    uint64_t commit = world->effects.commit_index;
    node->commit = node->commit < log->base ? log->base : node->commit;
    rb_assert(commit < INDEX_MAX);
    while (node->commit < commit) {
        uint64_t index = ++node->commit;
        const struct owner_item *item = owner_at(log, index);
        if (index > world->committed_last) {
            world->committed[index] = *item;
            world->committed_term[index] = world->effects.term;
            world->committed_last = index;
            world->totals->commits++;
            seed_stir(&world->seed, item->value + item->term);
        } else if (memcmp(&world->committed[index], item, sizeof(*item)) != 0) {
            seed_fail(&world->seed, "node %llu has another committed entry %llu",
                      (unsigned long long)node->owner.self.node, (unsigned long long)index);
            return;
        }
    }
}

static void check_reads(struct world *world, struct node *node)
{
    uint32_t open = 0;
    for (uint32_t i = 0; i < node->read_count; i++) {
        if (node->read_ticket[i] > world->effects.read_confirmed) {
            node->read_ticket[open] = node->read_ticket[i];
            node->read_index[open++] = node->read_index[i];
        } else if (node->read_index[i] > world->effects.commit_index) {
            seed_fail(&world->seed, "a read at node %llu misses entry %llu",
                      (unsigned long long)node->owner.self.node,
                      (unsigned long long)node->read_index[i]);
        } else {
            world->totals->reads++;
        }
    }
    node->read_count = open;
}

void check_effects(struct world *world, struct node *node)
{
    rb_assert(world->effects.term < TERMS_MAX);
    if (world->effects.role != RB_RAFT_LEADER) {
        node->read_count = 0;
    } else if (world->effects.role_changed) {
        node->read_count = 0;
        check_leader(world, node, world->effects.term);
    }
    check_commit(world, node);
    if (world->effects.read_confirmed > 0) {
        check_reads(world, node);
    }
}

void check_end(struct world *world)
{
    uint64_t leader = 0;
    for (uint32_t i = 1; i <= world->node_count; i++) {
        if (rb_raft_status(owner_raft(&world->nodes[i].owner)).role == RB_RAFT_LEADER) {
            leader =
                rb_raft_status(owner_raft(&world->nodes[i].owner)).term >
                        (leader == 0 ? 0
                                     : rb_raft_status(owner_raft(&world->nodes[leader].owner)).term)
                    ? i
                    : leader;
        }
    }
    if (leader == 0) {
        seed_fail(&world->seed, "no leader although all has healed");
        return;
    }
    struct rb_raft_members members;
    rb_raft_members_get(owner_raft(&world->nodes[leader].owner), &members);
    for (uint32_t i = 0; i < members.count; i++) {
        struct node *node = &world->nodes[members.member[i].id.node];
        struct rb_raft_status status = rb_raft_status(owner_raft(&node->owner));
        if (status.commit_index != world->nodes[leader].owner.mem.last) {
            seed_fail(
                &world->seed, "member %llu has committed %llu of %llu although all has healed",
                (unsigned long long)node->owner.self.node, (unsigned long long)status.commit_index,
                (unsigned long long)world->nodes[leader].owner.mem.last);
            return;
        }
        if (members.member[i].voter && !status.quiet) {
            seed_fail(&world->seed, "member %llu is not quiet although nothing happens",
                      (unsigned long long)node->owner.self.node);
            return;
        }
    }
    world->totals->quiet_groups++;
}
