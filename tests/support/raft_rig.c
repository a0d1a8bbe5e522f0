/* raft_rig.c - runs a few members of src/raft (raft_rig.h). */
#include "raft_rig.h"

#include <stdlib.h>

struct rig *rig_create(uint32_t count)
{
    struct rig *rig = calloc(1, sizeof(*rig));
    rb_assert(rig != NULL && count <= RIG_NODES);
    rig->count = count;
    rig->effects.messages = rig->sent;
    rig->effects.message_max = OWNER_MESSAGES_MAX;
    owner_first_members(count);
    for (uint32_t i = 1; i <= RIG_NODES; i++) {
        rig->nodes[i].self = (struct rb_raft_id){ i, 1 };
        rig_restart(rig, i);
    }
    return rig;
}

void rig_destroy(struct rig *rig)
{
    free(rig);
}

void rig_restart(struct rig *rig, uint32_t node)
{
    owner_start(&rig->nodes[node], rig->now_ms, node * 10);
    rig->timer_at[node] = rig->now_ms;
}

static void send_packet(struct rig *rig, uint32_t node, const struct rb_raft_message *message)
{
    const char *broken = owner_broken_promise(&rig->nodes[node], message);
    rb_assert(broken == NULL && rig->packet_count < RIG_PACKETS &&
              message->entry_count <= RIG_ENTRIES);
    rig->sent_count[message->kind]++;
    rig->entries_sent[message->to.node] += message->entry_count;
    struct rig_packet *packet = &rig->packets[rig->packet_count++];
    packet->message = *message;
    for (uint32_t i = 0; i < message->entry_count; i++) {
        packet->items[i] = *owner_at(&rig->nodes[node].mem, message->index + 1 + i);
    }
}

enum rb_err rig_step(struct rig *rig, uint32_t node, struct rb_raft_event event)
{
    struct rb_raft_effects *effects = &rig->effects;
    event.now_ns = rig->now_ms;
    event.random = node * 10;
    enum rb_err err = rb_raft_step(owner_raft(&rig->nodes[node]), &event, effects);
    owner_carry_out(&rig->nodes[node], effects, 0);
    for (uint32_t i = 0; i < effects->message_count; i++) {
        send_packet(rig, node, &effects->messages[i]);
    }
    rig->timer_at[node] = effects->timer_ns;
    rig->commit[node] = effects->commit_index;
    if (effects->read_confirmed > 0) {
        rig->read_confirmed[node] = effects->read_confirmed;
    }
    if (effects->returned.node != 0) {
        rig->returned = effects->returned;
    }
    if (effects->snapshot_wanted) {
        rig->snapshot_wanted = effects->snapshot_index;
    }
    return err;
}

static void deliver(struct rig *rig, const struct rig_packet *packet)
{
    struct rb_raft_entry entries[RIG_ENTRIES];
    struct rb_raft_message message = packet->message;
    for (uint32_t i = 0; i < message.entry_count; i++) {
        const struct owner_item *item = &packet->items[i];
        entries[i] = (struct rb_raft_entry){ item->term, (enum rb_raft_entry_kind)item->kind,
                                             item->kind == RB_RAFT_ENTRY_MEMBERS
                                                 ? owner_body(item->value)
                                                 : rb_slice_of(&item->value, sizeof(item->value)) };
    }
    message.entries = entries;
    uint32_t to = (uint32_t)message.to.node;
    if (!rig->away[to] && !rig->away[message.from.node] &&
        !(rig->no_appends[to] && message.kind == RB_RAFT_APPEND)) {
        enum rb_err err = rig_step(
            rig, to, (struct rb_raft_event){ .kind = RB_RAFT_MESSAGE, .message = &message });
        rb_assert(err == RB_OK);
    }
}

/* Takes a turn of a node; true if there may be more to do. */
static bool turn(struct rig *rig, uint32_t node)
{
    struct owner *owner = &rig->nodes[node];
    uint32_t before = rig->packet_count;
    (void)rig_step(rig, node, (struct rb_raft_event){ .kind = RB_RAFT_TURN });
    bool more = rig->effects.more || rig->packet_count > before;
    if (owner->record_count > 0 && !rig->disk_stuck[node]) {
        owner_write_begin(owner);
        owner_write_end(owner, owner->written_count);
        (void)rig_step(
            rig, node,
            (struct rb_raft_event){ .kind = RB_RAFT_DURABLE, .mark = owner->written_mark });
        more = true;
    }
    return more;
}

void rig_settle(struct rig *rig)
{
    static struct rig_packet packets[RIG_PACKETS];
    bool more = true;
    while (more) {
        uint32_t count = rig->packet_count;
        more = count > 0;
        memcpy(packets, rig->packets, count * sizeof(packets[0]));
        rig->packet_count = 0;
        for (uint32_t i = 0; i < count; i++) {
            deliver(rig, &packets[i]);
        }
        for (uint32_t i = 1; i <= RIG_NODES; i++) {
            more = turn(rig, i) || more;
        }
    }
}

void rig_wait(struct rig *rig, uint32_t ms)
{
    for (uint32_t i = 0; i < ms; i++) {
        rig->now_ms++;
        rig_settle(rig);
    }
}

void rig_elect(struct rig *rig, uint32_t node)
{
    enum rb_err err = rig_step(rig, node, (struct rb_raft_event){ .kind = RB_RAFT_CAMPAIGN });
    rb_assert(err == RB_OK);
    rig_settle(rig);
    rb_assert(rig_status(rig, node).role == RB_RAFT_LEADER);
}

enum rb_err rig_propose(struct rig *rig, uint32_t node, uint64_t value)
{
    struct rb_raft_entry entry = { .body = rb_slice_of(&value, sizeof(value)) };
    return rig_step(
        rig, node,
        (struct rb_raft_event){ .kind = RB_RAFT_PROPOSE, .entries = &entry, .entry_count = 1 });
}

struct rb_raft_status rig_status(struct rig *rig, uint32_t node)
{
    return rb_raft_status(owner_raft(&rig->nodes[node]));
}

uint32_t rig_leader(struct rig *rig)
{
    uint32_t leader = 0;
    for (uint32_t i = 1; i <= RIG_NODES; i++) {
        if (rig_status(rig, i).role == RB_RAFT_LEADER &&
            (leader == 0 || rig_status(rig, i).term > rig_status(rig, leader).term)) {
            leader = i;
        }
    }
    return leader;
}

enum rb_err rig_hear(struct rig *rig, uint32_t node, struct rb_raft_message message)
{
    message.to = rig->nodes[node].self;
    return rig_step(rig, node,
                    (struct rb_raft_event){ .kind = RB_RAFT_MESSAGE, .message = &message });
}
