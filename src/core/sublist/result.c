/* result.c - finds the receivers of a subject in the sublist and in its interest table, and builds the
 * result of a match from them.
 *
 * 1. The result points into the sublist where one node or group has all of an array (sublist.c,
 *    invariant 5). What it takes from the table it copies, since other shards free that.
 * 2. With a table, the sublist gives only its subscriptions, and the table all but this shard's.
 * 3. A subscription that another replaces stays in the table until the new one is there. A search
 *    that has passed the one and not yet reached the other sees a new stamp, and begins again.
 */
#include "core/sublist/sublist_inside.h"

#include <stdlib.h>

#define SEARCHES_MAX 4

/** A queue group of one subject. Of the table also a plain key of leaf nodes, without a queue name. */
struct part {
    struct rb_slice queue;
    const struct group *group; /* NULL: of the table, */
    const struct item *item;
    uint64_t weights; /* as they were when it was found */
    size_t order;     /* equal names stay in the order they were found */
};

/* ---- finding ---- */

static void *grown(struct rb_sublist *sublist, struct scratch *scratch, size_t count, size_t size)
{
    return count > 0 && (count + 1) * size <= scratch->bytes
               ? scratch->ptr
               : rb_sublist_reserve(sublist, scratch, (2 * count + 1) * size, count * size);
}

static void note_part(struct finder *finder, struct part part)
{
    struct rb_sublist *sublist = finder->sublist;
    part.order = finder->part_count;
    finder->parts = grown(sublist, &sublist->found_groups, finder->part_count, sizeof(part));
    finder->parts[finder->part_count++] = part;
}

static void note_node(struct rb_sublist *sublist, struct finder *finder, struct rb_sub_node *node)
{
    const bool alone = sublist->table == NULL;
    uint32_t plain_count;
    node_plain(node, &plain_count);
    if (plain_count > 0) {
        finder->nodes = grown(sublist, &sublist->found, finder->node_count, sizeof(node));
        finder->nodes[finder->node_count++] = node;
        finder->plain_count += plain_count;
    }
    if (alone) {
        finder->remote = rb_dests_both(finder->remote, node_remote(node));
    }
    finder->part_sources += node_groups(node) != NULL;
    for (const struct group *group = node_groups(node); group != NULL; group = group->next) {
        if (alone || group->refs.count > 0) {
            note_part(finder, (struct part){ .queue = group_queue(group), .group = group });
        }
    }
}

static void find_wildcards(struct rb_sublist *sublist, struct finder *finder,
                           struct rb_slice subject)
{
    const struct trie *trie = sublist->trie;
    if (trie == NULL || trie->stack_cap == 0) {
        return; /* there was no wildcard yet */
    }
    struct visit *stack = trie->stack;
    size_t depth = 0;
    stack[depth++] = (struct visit){ &trie->root, 0 };
    while (depth > 0) {
        struct visit at = stack[--depth];
        if (at.offset > subject.len) {
            if (at.level->end != NULL) {
                note_node(sublist, finder, at.level->end);
            }
            continue;
        }
        if (at.level->full != NULL) {
            note_node(sublist, finder, at.level->full);
        }
        struct rb_slice token = token_at(subject, at.offset);
        size_t next = at.offset + token.len + 1;
        if (at.level->star != NULL) {
            stack[depth++] = (struct visit){ at.level->star, next };
        }
        if (at.level->child_count > 0) {
            struct level *child = rb_sublist_find_child(sublist, at.level, token,
                                                        rb_sublist_edge_hash(at.level->id, token));
            if (child != NULL) {
                stack[depth++] = (struct visit){ child, next };
            }
        }
        rb_assert_slow(depth <= trie->stack_cap);
    }
}

static void note_shared(void *ctx, const struct shared_node *node)
{
    struct finder *finder = ctx;
    const uint32_t self = finder->sublist->user->shard;
    const uint64_t word = atomic_load(&node->word);
    if (node->part == PART_SHARDS) {
        finder->remote.shards |= word & ~(UINT64_C(1) << self);
    } else if (node->part == PART_PEERS) {
        finder->remote.peers |= word;
    }
    for (uint64_t at = node->part > PART_PEERS ? word : 0; at != 0;) {
        const struct item *item = item_of(node_at(at));
        const uint64_t weights = atomic_load(&node_at(at)->word);
        struct rb_peer_weight one;
        uint32_t count;
        const struct rb_peer_weight *first = weights_in(weights, &one, &count);
        if (count > 1 || (count == 1 && first->dest != self)) {
            finder->part_sources++;
            note_part(finder,
                      (struct part){ .queue = item_queue(item), .item = item, .weights = weights });
        }
        at = atomic_load(&item->next);
    }
}

/* Invariant 3. */
static void find_shared(struct finder *finder, struct rb_slice subject, uint64_t hash)
{
    struct rb_sublist *sublist = finder->sublist;
    const struct rb_interest_common *common = sublist->user->common;
    const size_t own_count = finder->part_count;
    if (!rb_interest_has_kind(sublist->table, sublist->kind)) {
        return;
    }
    const struct interest_search search = {
        .table = sublist->table,
        .kind = sublist->kind,
        .last_part = sublist->own_groups ? PART_ORIGINS : PART_GROUPS,
        .own_shard = UINT64_C(1) << sublist->user->shard,
        .subject = subject,
        .hash = hash,
        .stack = grown(sublist, &sublist->result, 0, (subject.len / 2 + 2) * sizeof(struct branch)),
        .found = note_shared,
        .ctx = finder
    };
    rb_interest_read_begin(sublist->user);
    finder->reads = true;
    for (uint32_t count = 1;; count++) {
        rb_interest_search(&search);
        const uint32_t sum = stamps_sum(common, finder->stamps.at);
        if (sum == finder->stamps.sum || count == SEARCHES_MAX) {
            return;
        }
        finder->stamps.sum = sum;
        finder->part_count = own_count;
        finder->remote = (struct rb_dests){ 0 };
    }
}

static int compare_parts(const void *a, const void *b)
{
    const struct part *x = a, *y = b;
    if (x->queue.len != y->queue.len) {
        return x->queue.len < y->queue.len ? -1 : 1;
    }
    int order = memcmp(x->queue.ptr, y->queue.ptr, x->queue.len);
    return order != 0 ? order : x->order < y->order ? -1 : 1;
}

/* ---- the result ---- */

/** Counts the parts from `at` on that have the same name, one group for the receiver. */
static size_t run_at(const struct finder *finder, size_t at)
{
    size_t end = at + 1;
    while (end < finder->part_count &&
           rb_slice_equal(finder->parts[at].queue, finder->parts[end].queue)) {
        end++;
    }
    return end - at;
}

/* Invariant 2, except that the table's weights may include this shard's. */
static const struct rb_peer_weight *weights_of(const struct finder *finder, const struct part *part,
                                               struct rb_peer_weight *one, uint32_t *ret_count)
{
    if (part->group == NULL) {
        return weights_in(part->weights, one, ret_count);
    }
    *ret_count = finder->sublist->table == NULL ? part->group->remote_count : 0;
    return group_remotes(part->group);
}

static bool is_leaf(const struct part *part)
{
    return part->item != NULL && part->item->origin_len > 0;
}

/** True if the members of a run are those of one group of the sublist, which then comes first. */
static bool has_one_array(const struct part *parts, size_t run)
{
    return !is_leaf(&parts[run - 1]) && (run == 1 || parts[1].group == NULL);
}

static void measure(struct finder *finder)
{
    struct layout *layout = &finder->layout;
    const bool far_plain = finder->part_count > 0 && finder->parts[0].queue.len == 0;
    layout->subs = finder->node_count > 1 || far_plain ? finder->plain_count : 0;
    for (size_t at = 0, run; at < finder->part_count; at += run) {
        const struct part *parts = &finder->parts[at];
        run = run_at(finder, at);
        layout->groups += parts->queue.len > 0;
        layout->text += parts->group == NULL ? parts->queue.len : 0;
        for (const struct part *part = parts; part < parts + run; part++) {
            struct rb_peer_weight one;
            uint32_t count;
            (void)weights_of(finder, part, &one, &count);
            if (is_leaf(part)) {
                layout->far_refs += count;
                layout->subs += count;
                layout->text += part->item->origin_len;
            } else if (run > 1 || part->group == NULL) {
                layout->remotes += count;
            }
            if (part->group != NULL && !has_one_array(parts, run)) {
                layout->subs += part->group->refs.count;
            }
        }
    }
}

static size_t arrays_offset(size_t subject_len)
{
    return (offsetof(struct entry, subject) + subject_len + 7) / 8 * 8;
}

size_t rb_sublist_find(struct rb_sublist *sublist, struct rb_slice subject, uint64_t hash,
                       struct finder *finder)
{
    *finder = (struct finder){ .sublist = sublist };
    if (sublist->table != NULL) {
        finder->stamps = rb_interest_stamps(sublist->user->common, sublist->table, subject, hash);
    }
    if (!rb_sublist_has_empty_token(subject)) {
        struct rb_sub_node *literal = rb_map_find(&sublist->literals, hash, subject);
        if (literal != NULL) {
            note_node(sublist, finder, literal);
        }
        find_wildcards(sublist, finder, subject);
        if (sublist->table != NULL) {
            find_shared(finder, subject, hash);
        }
    }
    if (finder->part_sources > 1 && finder->part_count > 1) {
        qsort(finder->parts, finder->part_count, sizeof(struct part), compare_parts);
    }
    measure(finder);
    const struct layout *layout = &finder->layout;
    size_t bytes = arrays_offset(subject.len) + layout->groups * sizeof(struct rb_match_group) +
                   layout->far_refs * sizeof(struct rb_far_ref) +
                   layout->subs * sizeof(struct rb_sub_ref *) +
                   layout->remotes * sizeof(struct rb_peer_weight) + layout->text;
    return bytes < sizeof(struct entry) ? sizeof(struct entry) : bytes;
}

/** Free space of an entry under construction. */
struct room {
    struct rb_match_group *groups;
    struct rb_far_ref *far_refs;
    struct rb_sub_ref **subs;
    struct rb_peer_weight *remotes;
    uint8_t *text;
};

static struct rb_slice copy_text(struct room *room, struct rb_slice text)
{
    text.ptr = memcpy(room->text, text.ptr, text.len);
    room->text += text.len;
    return text;
}

static void copy_subs(struct room *room, struct rb_sub_ref **subs, uint32_t count)
{
    memcpy(room->subs, subs, refs_bytes(count));
    room->subs += count;
}

/** Appends the subscriptions of a run to room->subs. */
static void copy_members(const struct finder *finder, const struct part *parts, size_t run,
                         struct room *room)
{
    for (const struct part *part = parts; part < parts + run; part++) {
        if (part->group != NULL) {
            copy_subs(room, refs_array(&part->group->refs), part->group->refs.count);
        }
        if (!is_leaf(part)) {
            continue;
        }
        struct rb_peer_weight one;
        uint32_t count;
        const struct rb_peer_weight *weights = weights_in(part->weights, &one, &count);
        const struct rb_slice origin = copy_text(room, item_origin(part->item));
        for (uint32_t i = 0; i < count; i++) {
            if (weights[i].dest != finder->sublist->user->shard) {
                *room->far_refs = (struct rb_far_ref){ .origin = origin,
                                                       .weight = weights[i].weight,
                                                       .dest = (uint8_t)weights[i].dest,
                                                       .flags = part->item->flags };
                *room->subs++ = &room->far_refs++->ref;
            }
        }
    }
}

/** Gives each destination of a run one weight. */
static void merge_remotes(const struct finder *finder, const struct part *parts, size_t run,
                          struct rb_match_group *out)
{
    const struct rb_sublist *sublist = finder->sublist;
    const uint32_t self = sublist->table == NULL ? RB_DESTS_MAX : sublist->user->shard;
    uint8_t places[RB_DESTS_MAX] = { 0 }; /* one more than the index */
    for (const struct part *part = parts; part < parts + run && !is_leaf(part); part++) {
        struct rb_peer_weight one;
        uint32_t count;
        const struct rb_peer_weight *weights = weights_of(finder, part, &one, &count);
        for (uint32_t i = 0; i < count; i++) {
            const uint32_t dest = weights[i].dest;
            if (places[dest] != 0) {
                out->remotes[places[dest] - 1].weight += weights[i].weight;
            } else if (dest != self) {
                out->remotes[out->remote_count++] = weights[i];
                places[dest] = (uint8_t)out->remote_count;
            }
        }
    }
}

static void fill_group(const struct finder *finder, const struct part *parts, size_t run,
                       struct room *room)
{
    const struct group *group = parts->group;
    struct rb_match_group *out = room->groups++;
    *out = (struct rb_match_group){ .queue = group != NULL ? parts->queue
                                                           : copy_text(room, parts->queue) };
    if (!has_one_array(parts, run)) {
        out->subs = room->subs;
        copy_members(finder, parts, run, room);
        out->sub_count = (uint32_t)(room->subs - out->subs);
    } else if (group != NULL && group->refs.count > 0) {
        out->subs = refs_array(&group->refs);
        out->sub_count = group->refs.count;
    }
    if (run > 1 || group == NULL) {
        out->remotes = room->remotes;
        merge_remotes(finder, parts, run, out);
        room->remotes += out->remote_count;
    } else if (finder->sublist->table == NULL) {
        out->remotes = group_remotes(group);
        out->remote_count = group->remote_count;
    }
    out->weight = out->sub_count;
    for (uint32_t i = 0; i < out->remote_count; i++) {
        out->weight += out->remotes[i].weight;
    }
}

/** Returns the number of parts that are plain. */
static size_t fill_plain(const struct finder *finder, struct rb_match *match, struct room *room)
{
    const size_t run =
        finder->part_count > 0 && finder->parts[0].queue.len == 0 ? run_at(finder, 0) : 0;
    if (run == 0 && finder->node_count <= 1) {
        match->plain =
            finder->node_count == 0 ? NULL : node_plain(finder->nodes[0], &match->plain_count);
        return 0;
    }
    match->plain = room->subs;
    for (size_t i = 0; i < finder->node_count; i++) {
        uint32_t count;
        struct rb_sub_ref **plain = node_plain(finder->nodes[i], &count);
        copy_subs(room, plain, count);
    }
    if (run > 0) {
        copy_members(finder, finder->parts, run, room);
    }
    match->plain_count = (uint32_t)(room->subs - match->plain);
    return run;
}

void rb_sublist_fill(const struct finder *finder, struct rb_slice subject, struct entry *entry)
{
    const struct layout *layout = &finder->layout;
    struct room room = { .groups = (void *)((uint8_t *)entry + arrays_offset(subject.len)) };
    room.far_refs = (void *)(room.groups + layout->groups);
    room.subs = (void *)(room.far_refs + layout->far_refs);
    room.remotes = (void *)(room.subs + layout->subs);
    room.text = (void *)(room.remotes + layout->remotes);
    entry->stamps = finder->stamps;
    entry->match = (struct rb_match){ .group_count = (uint32_t)layout->groups,
                                      .groups = room.groups,
                                      .remote = finder->remote };
    for (size_t at = fill_plain(finder, &entry->match, &room), run; at < finder->part_count;
         at += run) {
        run = run_at(finder, at);
        fill_group(finder, &finder->parts[at], run, &room);
    }
    if (finder->reads) {
        rb_interest_read_end(finder->sublist->user);
    }
}
