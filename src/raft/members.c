/* members.c - who belongs to the group.
 *
 * 1. Members are those of the last change in the log, committed or not. Only one voter differs
 *    between two lists, so any majority of one shares a member with any majority of the other.
 * 2. A change is proposed when the one before it is committed, by a leader with a committed record
 *    of its own term. So at most the last change of a log can be truncated, and each entry has the
 *    list before it, too.
 * 3. A leader is a voter of its own list: it is neither removed nor demoted.
 * Source: Ongaro's thesis, 4.1 and 4.2; his correction of 2015 (the record of the leader's own
 * term). */
#include <string.h>

#include "base/number.h"
#include "raft/raft_inside.h"

struct slot *rb_raft_slot(struct rb_raft *raft, struct rb_raft_id id)
{
    struct slot *slot = rb_raft_slot_of_node(raft, id.node);
    return slot != NULL && slot->member.id.incarnation == id.incarnation ? slot : NULL;
}

struct slot *rb_raft_slot_of_node(struct rb_raft *raft, uint64_t node)
{
    for (uint32_t i = 0; i < raft->count; i++) {
        if (raft->slots[i].member.id.node == node) {
            return &raft->slots[i];
        }
    }
    return NULL;
}

bool rb_raft_is_voter(struct rb_raft *raft, struct rb_raft_id id)
{
    const struct slot *slot = rb_raft_slot(raft, id);
    return slot != NULL && slot->member.voter;
}

uint32_t rb_raft_quorum(const struct rb_raft *raft)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < raft->count; i++) {
        voters += raft->slots[i].member.voter;
    }
    return voters / 2 + 1;
}

static const struct rb_raft_member *find(const struct rb_raft_member *list, uint32_t count,
                                         struct rb_raft_id id)
{
    for (uint32_t i = 0; i < count; i++) {
        if (rb_raft_same(list[i].id, id)) {
            return &list[i];
        }
    }
    return NULL;
}

/* Those who stay keep what the leader knows of them. */
static void use_list(struct rb_raft *raft, const struct rb_raft_member *list, uint32_t count,
                     uint64_t now_ns)
{
    uint32_t kept = 0;
    for (uint32_t i = 0; i < raft->count; i++) {
        const struct rb_raft_member *member = find(list, count, raft->slots[i].member.id);
        if (member != NULL) {
            struct rb_raft_member before = raft->slots[kept].before;
            raft->slots[kept] = raft->slots[i];
            raft->slots[kept].before = before;
            raft->slots[kept++].member = *member;
        }
    }
    raft->count = kept;
    for (uint32_t i = 0; i < count; i++) {
        if (rb_raft_slot(raft, list[i].id) == NULL) {
            struct slot *slot = &raft->slots[raft->count++];
            slot->member = list[i];
            rb_raft_slot_begin(raft, slot, now_ns);
        }
    }
}

void rb_raft_members_use(struct rb_raft *raft, const struct rb_raft_members *members,
                         uint64_t now_ns)
{
    use_list(raft, members->member, members->count, now_ns);
    for (uint32_t i = 0; i < members->before_count; i++) {
        raft->slots[i].before = members->before[i];
    }
    raft->before_count = members->before_count;
    raft->members_index = members->index;
}

void rb_raft_members_undo(struct rb_raft *raft, uint64_t now_ns)
{
    struct rb_raft_member list[RB_RAFT_MEMBERS_MAX];
    for (uint32_t i = 0; i < raft->before_count; i++) {
        list[i] = raft->slots[i].before;
    }
    use_list(raft, list, raft->before_count, now_ns);
    raft->members_index = 0; /* committed long ago: invariant 2 */
}

void rb_raft_members_revert(struct rb_raft_members *members)
{
    members->index = 0;
    members->count = members->before_count;
    memcpy(members->member, members->before, sizeof(members->before));
    members->before_count = 0;
}

void rb_raft_members_get(const struct rb_raft *raft, struct rb_raft_members *ret_members)
{
    ret_members->index = raft->members_index;
    ret_members->count = raft->count;
    ret_members->before_count = raft->before_count;
    for (uint32_t i = 0; i < raft->count; i++) {
        ret_members->member[i] = raft->slots[i].member;
    }
    for (uint32_t i = 0; i < raft->before_count; i++) {
        ret_members->before[i] = raft->slots[i].before;
    }
}

bool rb_raft_progress(const struct rb_raft *raft, uint32_t i, struct rb_raft_progress *ret_progress)
{
    if (i >= raft->count) {
        return false;
    }
    const struct slot *slot = &raft->slots[i];
    bool self = rb_raft_same(slot->member.id, raft->self);
    const uint64_t match = self ? raft->durable : slot->doubted ? 0 : slot->match;
    *ret_progress = (struct rb_raft_progress){ slot->member, match, slot->heard_ns };
    return true;
}

/* ---------------------------------------------------------------- the entry's body */

static void write_list(struct rb_writer *writer, const struct rb_raft_member *list, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        rb_write_u64(writer, list[i].id.node);
        rb_write_u64(writer, list[i].id.incarnation);
        rb_write_u8(writer, list[i].voter);
    }
}

static bool read_list(struct rb_reader *reader, struct rb_raft_member *list, uint32_t count)
{
    uint32_t voters = 0;
    for (uint32_t i = 0; i < count; i++) {
        list[i].id.node = rb_read_u64(reader);
        list[i].id.incarnation = rb_read_u64(reader);
        uint8_t voter = rb_read_u8(reader);
        list[i].voter = voter == 1;
        voters += voter == 1;
        if (voter > 1 || list[i].id.node == 0) {
            return false;
        }
        for (uint32_t j = 0; j < i; j++) {
            if (list[j].id.node == list[i].id.node) {
                return false;
            }
        }
    }
    return voters > 0 || count == 0;
}

/* version:u8 count:u8 before:u8 zero:u8, then per member node:u64 incarnation:u64 voter:u8 */
enum rb_err rb_raft_members_decode(struct rb_slice body, struct rb_raft_members *ret_members)
{
    struct rb_reader reader = rb_reader_over(body);
    uint8_t version = rb_read_u8(&reader);
    uint32_t count = rb_read_u8(&reader);
    uint32_t before_count = rb_read_u8(&reader);
    uint8_t zero = rb_read_u8(&reader);
    if (version != 1 || zero != 0 || count == 0 || count > RB_RAFT_MEMBERS_MAX ||
        before_count > RB_RAFT_MEMBERS_MAX || body.len != 4 + (count + before_count) * (size_t)17) {
        return RB_ERR_INVALID;
    }
    struct rb_raft_members members = { .count = count, .before_count = before_count };
    if (!read_list(&reader, members.member, count) ||
        !read_list(&reader, members.before, before_count)) {
        return RB_ERR_INVALID;
    }
    *ret_members = members;
    return RB_OK;
}

size_t rb_raft_members_encode(const struct rb_raft_members *members,
                              uint8_t out[RB_RAFT_MEMBERS_BYTES])
{
    struct rb_writer writer = rb_writer_over(out, RB_RAFT_MEMBERS_BYTES);
    rb_write_u8(&writer, 1);
    rb_write_u8(&writer, (uint8_t)members->count);
    rb_write_u8(&writer, (uint8_t)members->before_count);
    rb_write_u8(&writer, 0);
    write_list(&writer, members->member, members->count);
    write_list(&writer, members->before, members->before_count);
    rb_assert(writer.ok);
    return rb_writer_len(&writer);
}

static void propose_members(struct step *step, const struct rb_raft_members *members)
{
    rb_raft_wake(step);
    struct rb_raft_effects *effects = step->effects;
    size_t len = rb_raft_members_encode(members, effects->own_body);
    effects->own_entry = (struct rb_raft_entry){ step->raft->term,
                                                 RB_RAFT_ENTRY_MEMBERS,
                                                 { effects->own_body, len } };
    rb_raft_append(step, &effects->own_entry, 1);
}

/* ---------------------------------------------------------------- one change */

/* At its speed it has what is committed within an election's time, so commits would not wait long
 * for it (thesis, 4.2.1). */
static bool is_near(const struct rb_raft *raft, const struct slot *slot)
{
    return slot->match + rb_max(slot->gained, slot->match - slot->mark_index) >= raft->commit;
}

/* Has all but the latest entries, and is there. A quiet group has heard nothing for long, but its
 * owner hears when a node is gone. */
static bool is_current(const struct step *step, const struct slot *slot)
{
    const struct rb_raft *raft = step->raft;
    /* The leader sends no probe to a member that has all entries, so it may stay in FEED_PROBE. */
    bool has_all = slot->match == raft->last;
    return (slot->feed == FEED_STREAM || has_all) && slot->match >= raft->own_index &&
           is_near(raft, slot) &&
           (raft->quiet ? has_all : slot->heard_ns + raft->election_ns > step->now_ns);
}

/* All of them before the first is promoted: a group of two stands still when one dies. */
static bool learners_are_current(const struct step *step)
{
    const struct rb_raft *raft = step->raft;
    for (uint32_t i = 0; i < raft->count; i++) {
        if (!raft->slots[i].member.voter && !is_current(step, &raft->slots[i])) {
            return false;
        }
    }
    return true;
}

static enum rb_err change_member(struct step *step, struct rb_raft_members *members)
{
    struct rb_raft_member wanted = step->event->member;
    const struct slot *slot = rb_raft_slot_of_node(step->raft, wanted.id.node);
    if (slot == NULL) {
        if (wanted.voter || wanted.id.node == 0) {
            return RB_ERR_INVALID; /* it would stop a group that waits for it */
        }
        if (members->count == step->raft->members_max) {
            return RB_ERR_FULL;
        }
        members->member[members->count++] = wanted;
        return RB_OK;
    }
    bool same = rb_raft_same(slot->member.id, wanted.id);
    if (same ? slot->member.voter == wanted.voter : wanted.voter) {
        return RB_ERR_INVALID;
    }
    if (wanted.voter &&
        !(step->event->alone ? is_current(step, slot) : learners_are_current(step))) {
        return RB_ERR_BUSY;
    }
    members->member[slot - step->raft->slots] = wanted;
    return RB_OK;
}

enum rb_err rb_raft_change(struct step *step)
{
    struct rb_raft *raft = step->raft;
    struct rb_raft_members members;
    if (raft->role != RB_RAFT_LEADER) {
        return RB_ERR_STALE;
    }
    if (raft->commit < raft->own_index || raft->members_index > raft->commit ||
        raft->transfer.node != 0 || step->event->member.id.node == raft->self.node) {
        return RB_ERR_BUSY;
    }
    rb_raft_members_get(raft, &members);
    members.before_count = members.count;
    memcpy(members.before, members.member, members.count * sizeof(members.member[0]));
    if (step->event->kind == RB_RAFT_CHANGE) {
        enum rb_err err = change_member(step, &members);
        if (err != RB_OK) {
            return err;
        }
    } else {
        const struct slot *slot = rb_raft_slot_of_node(raft, step->event->member.id.node);
        if (slot == NULL) {
            return RB_ERR_MISSING;
        }
        members.member[slot - raft->slots] = members.member[--members.count];
    }
    propose_members(step, &members);
    return RB_OK;
}
