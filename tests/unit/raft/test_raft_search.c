/* test_raft_search.c - every order in which three members can campaign, write, crash and hear of
 * each other, to a bounded depth.
 *
 * Two more terms, two changes of members, two proposals, two crashes; a message that is never
 * delivered is a lost one. Time stands still: elections are events. RB_RAFT_SEARCH=13 searches
 * deeper than the suite; each further move takes two to three times as long. */
#include <stdio.h>
#include <stdlib.h>

#define OWNER_ITEMS 12
#define OWNER_RECORDS 24
#define OWNER_MESSAGE_ITEMS 1 /* so that entries arrive one by one */
#include "raft_owner.h"
#include "test.h"

#define NODES 3
#define PACKETS 10
#define PACKET_ITEMS 8
#define TERMS 8
#define SEEN_BITS 22
#define DEPTH 10

struct packet {
    struct rb_raft_message message;
    struct owner_item items[PACKET_ITEMS];
};

/* Flat: copied away before each try, and back after it. */
static struct state {
    uint32_t campaigns, changes, crashes; /* still to come */
    uint32_t proposals;                   /* made */
    uint32_t packet_count;
    uint64_t committed_last;
    struct owner_item committed[OWNER_ITEMS + 1];
    uint64_t committed_term[OWNER_ITEMS + 1];
    struct rb_raft_id leaders[TERMS];
    struct rb_raft_id votes[TERMS][NODES];
    struct packet packets[PACKETS];
    struct owner nodes[NODES];
} world;

static struct rb_raft_message sent[OWNER_MESSAGES_MAX];
static struct rb_raft_effects effects = { .messages = sent, .message_max = OWNER_MESSAGES_MAX };
static struct {
    uint64_t hash;
    uint32_t depth;
} *seen;
static uint64_t state_count, leader_count, commit_count;

/* ---------------------------------------------------------------- what must hold */

static void check_message(struct owner *owner, const struct rb_raft_message *message)
{
    const char *broken = owner_broken_promise(owner, message);
    if (broken != NULL) {
        fail_msg("%s", broken);
    }
    if (message->kind == RB_RAFT_VOTE ||
        (message->kind == RB_RAFT_VOTE_ANSWER && message->granted)) {
        struct rb_raft_id vote = message->kind == RB_RAFT_VOTE ? owner->self : message->to;
        struct rb_raft_id *before = &world.votes[message->term][owner->self.node - 1];
        assert_true(before->node == 0 || rb_raft_same(*before, vote));
        *before = vote;
    }
}

static void check_leader(struct owner *owner)
{
    struct rb_raft_id *leader = &world.leaders[effects.term];
    assert_true(leader->node == 0 || rb_raft_same(*leader, owner->self));
    *leader = owner->self;
    leader_count++;
    for (uint64_t index = 1; index <= world.committed_last; index++) {
        assert_true(world.committed_term[index] >= effects.term ||
                    (index <= owner->mem.last &&
                     owner_at(&owner->mem, index)->term == world.committed[index].term));
    }
}

static void check_commit(struct owner *owner)
{
    for (uint64_t index = 1; index <= effects.commit_index; index++) {
        const struct owner_item *item = owner_at(&owner->mem, index);
        if (index > world.committed_last) {
            world.committed[index] = *item;
            world.committed_term[index] = effects.term;
            world.committed_last = index;
            commit_count++;
        }
        assert_memory_equal(&world.committed[index], item, sizeof(*item));
    }
}

/* ---------------------------------------------------------------- moves */

static void send_packet(struct owner *owner, const struct rb_raft_message *message)
{
    if (message->kind == RB_RAFT_HEARTBEAT || world.packet_count == PACKETS) {
        return;
    }
    struct packet *packet = &world.packets[world.packet_count++];
    memset(packet, 0, sizeof(*packet));
    packet->message = *message;
    for (uint32_t i = 0; i < message->entry_count; i++) {
        packet->items[i] = *owner_at(&owner->mem, message->index + 1 + i);
    }
}

static void step_once(struct owner *owner, const struct rb_raft_event *event)
{
    enum rb_err err = rb_raft_step(owner_raft(owner), event, &effects);
    assert_true(err != RB_ERR_CORRUPT && err != RB_ERR_INVALID);
    owner_carry_out(owner, &effects, 0);
    for (uint32_t i = 0; i < effects.message_count; i++) {
        check_message(owner, &effects.messages[i]);
        send_packet(owner, &effects.messages[i]);
    }
    if (effects.role_changed && effects.role == RB_RAFT_LEADER) {
        check_leader(owner);
    }
    check_commit(owner);
}

static void move(struct owner *owner, struct rb_raft_event event)
{
    step_once(owner, &event);
    step_once(owner, &(struct rb_raft_event){ .kind = RB_RAFT_TURN });
    if (owner->written_count == 0 && owner->record_count > 0) {
        owner_write_begin(owner);
    }
}

static void deliver(uint32_t number)
{
    struct packet packet = world.packets[number];
    struct rb_raft_entry entries[PACKET_ITEMS];
    world.packets[number] = world.packets[--world.packet_count];
    for (uint32_t i = 0; i < packet.message.entry_count; i++) {
        const struct owner_item *item = &packet.items[i];
        entries[i] = (struct rb_raft_entry){ item->term, (enum rb_raft_entry_kind)item->kind,
                                             item->kind == RB_RAFT_ENTRY_MEMBERS
                                                 ? owner_body(item->value)
                                                 : rb_slice_of(&item->value, sizeof(item->value)) };
    }
    packet.message.entries = entries;
    move(&world.nodes[packet.message.to.node - 1],
         (struct rb_raft_event){ .kind = RB_RAFT_MESSAGE, .message = &packet.message });
}

static void write_ends(struct owner *owner)
{
    struct rb_raft_mark mark = owner->written_mark;
    owner_write_end(owner, owner->written_count);
    move(owner, (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = mark });
}

static void propose(struct owner *owner)
{
    uint64_t value = ++world.proposals;
    struct rb_raft_entry entry = { .body = rb_slice_of(&value, sizeof(value)) };
    move(owner,
         (struct rb_raft_event){ .kind = RB_RAFT_PROPOSE, .entries = &entry, .entry_count = 1 });
}

enum { PROPOSALS_MAX = 2, KINDS = 6 };

/* Move `kind` of node `i`; false when it is not possible here. */
static bool try_node(uint32_t kind, uint32_t i)
{
    struct owner *owner = &world.nodes[i];
    bool leads = rb_raft_status(owner_raft(owner)).role == RB_RAFT_LEADER;
    switch (kind) {
    case 0:
        if (owner->written_count == 0) {
            return false;
        }
        write_ends(owner);
        return true;
    case 1:
        if (leads || world.campaigns == 0) {
            return false;
        }
        world.campaigns--;
        move(owner, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN });
        return true;
    case 2:
        if (!leads || world.proposals == PROPOSALS_MAX) {
            return false;
        }
        propose(owner);
        return true;
    case 3:
        if (!leads || world.changes == 0) {
            return false;
        }
        world.changes--;
        move(owner,
             (struct rb_raft_event){ .kind = RB_RAFT_REMOVE,
                                     .member = { world.nodes[(i + 1) % NODES].self, false } });
        return true;
    default: /* the write under way is lost, or was complete */
        if (world.crashes == 0 || (kind == 5 && owner->written_count == 0)) {
            return false;
        }
        world.crashes--;
        owner_write_end(owner, kind == 5 ? owner->written_count : 0);
        owner_start(owner, 0, 0);
        return true;
    }
}

/* ---------------------------------------------------------------- the search */

static uint64_t hash_of(const void *ptr, size_t len)
{
    return rb_slice_hash(rb_slice_of(ptr, len));
}

static uint64_t image_hash(const struct owner_image *image)
{
    return hash_of(image,
                   offsetof(struct owner_image, items) + image->last * sizeof(image->items[0]));
}

static uint64_t state_hash(void)
{
    uint64_t sum = 0;
    for (uint32_t i = 0; i < world.packet_count; i++) {
        sum += hash_of(&world.packets[i], sizeof(world.packets[i])); /* their order means nothing */
    }
    uint64_t parts[NODES * 4 + 2] = { sum, hash_of(&world, offsetof(struct state, packets)) };
    for (uint32_t i = 0; i < NODES; i++) {
        const struct owner *owner = &world.nodes[i];
        uint64_t *part = &parts[2 + 4 * i];
        part[0] = image_hash(&owner->mem);
        part[1] = image_hash(&owner->disk);
        part[2] = hash_of(owner->records, owner->record_count * sizeof(owner->records[0])) +
                  owner->written_count;
        part[3] = hash_of(owner->raft, rb_raft_bytes(OWNER_MEMBERS_MAX));
    }
    return hash_of(parts, sizeof(parts));
}

/* True when the state was searched at least as deep before. */
static bool is_known(uint32_t depth)
{
    uint64_t hash = state_hash();
    uint64_t at = hash >> (64 - SEEN_BITS);
    if (seen[at].hash == hash && seen[at].depth >= depth) {
        return true;
    }
    seen[at].hash = hash;
    seen[at].depth = depth;
    return false;
}

static void search(uint32_t depth)
{
    state_count++;
    if (depth == 0 || is_known(depth)) {
        return;
    }
    struct state *before = malloc(sizeof(world));
    assert_non_null(before);
    memcpy(before, &world, sizeof(world));
    for (uint32_t i = 0; i < before->packet_count; i++) {
        deliver(i);
        search(depth - 1);
        memcpy(&world, before, sizeof(world));
    }
    for (uint32_t i = 0; i < NODES * KINDS; i++) {
        if (try_node(i / NODES, i % NODES)) {
            search(depth - 1);
            memcpy(&world, before, sizeof(world));
        }
    }
    free(before);
}

static void begin(void)
{
    memset(&world, 0, sizeof(world));
    owner_first_members(NODES);
    for (uint32_t i = 0; i < NODES; i++) {
        world.nodes[i].self = (struct rb_raft_id){ i + 1, 1 };
        owner_start(&world.nodes[i], 0, 0);
    }
    world.campaigns = 2;
    world.changes = 2;
    world.crashes = 2;
}

static uint32_t depth_wanted(void)
{
    const char *text = getenv("RB_RAFT_SEARCH");
    return text == NULL ? DEPTH : (uint32_t)atoi(text);
}

/* From the very beginning: two candidates, crashes between a vote and its write. */
TEST(elections_are_safe)
{
    begin();
    search(depth_wanted());
}

/* Only the nodes in `among` (a bit each) write and hear of each other, until
 * somebody leads `term`; 0: until nothing is left. */
static void run_among(uint32_t among, uint64_t term)
{
    for (bool more = true; more && (term == 0 || world.leaders[term].node == 0);) {
        more = false;
        for (uint32_t i = 0; i < NODES; i++) {
            more = ((among >> i & 1) != 0 && try_node(0, i)) || more;
        }
        for (uint32_t i = 0; i < world.packet_count && !more; i++) {
            const struct rb_raft_message *message = &world.packets[i].message;
            if ((among >> (message->from.node - 1) & among >> (message->to.node - 1) & 1) != 0) {
                deliver(i);
                more = true;
            }
        }
    }
}

/* From a leader whose first record is committed at one other member: a second one meets its entries
 * and its changes of members. */
TEST(successions_are_safe)
{
    begin();
    assert_true(try_node(1, 0));
    run_among(3, 0);
    assert_int_equal(world.committed_last, 1);
    world.packet_count = 0;
    search(depth_wanted());
}

/* Thesis, figure 3.7: node 1 leads again and has an entry of its first term, which node 3 can still
 * replace. */
TEST(earlier_terms_are_not_counted)
{
    begin();
    world.campaigns = 4;
    assert_true(try_node(1, 0));
    run_among(7, 0);
    assert_true(try_node(2, 0));
    run_among(1, 0);
    world.packet_count = 0;
    assert_true(try_node(1, 2));
    run_among(6, 2);
    run_among(4, 0);
    world.packet_count = 0;
    assert_true(try_node(4, 0));
    assert_true(try_node(1, 0)); /* in the term of node 3 */
    run_among(1, 0);
    world.packet_count = 0;
    assert_true(try_node(1, 0));
    run_among(5, 0); /* node 3 refuses, and is in the term, too */
    run_among(3, 3);
    assert_int_equal(world.leaders[2].node, 3);
    assert_int_equal(world.leaders[3].node, 1);
    assert_int_equal(world.committed_last, 1);
    world.campaigns = 1;
    world.changes = world.crashes = 0;
    search(depth_wanted());
}

static int setup(void **state)
{
    state_count = leader_count = commit_count = 0;
    seen = calloc((size_t)1 << SEEN_BITS, sizeof(*seen));
    return seen == NULL;
}

static int teardown(void **state)
{
    printf("%llu states, %llu leaders, %llu commits\n", (unsigned long long)state_count,
           (unsigned long long)leader_count, (unsigned long long)commit_count);
    free(seen);
    return 0;
}

TEST_FIXTURE(setup, teardown);
