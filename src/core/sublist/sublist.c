/* sublist.c - finds the receivers of a subject: a map of literal subjects, a trie of wildcards, and
 * a cache.
 *
 *   literals: subject ------------> node        node word, by kind:
 *   root -- edges: (level, token) -> level       NONE    nothing
 *     |        star: level  (token '*')          ONE     one plain subscription
 *     |        full: node   (ends in '>')        SHARDS  mask of shards with plain interest
 *     `        end:  node   (ends here)          PEERS   the same of peers
 *   groups: (subject, queue) -----> group        GROUPS  first queue group
 *                                                BODY    all of these, in a block of their own
 *
 * 1. A node exists while it has a subscription or interest, a group while it has a member or a
 *    remote weight, a level while it has a node or a child. A failed change removes what it
 *    created.
 * 2. A node uses the smallest kind that is sufficient; only BODY costs a second block. So a subject
 *    with one subscriber takes 12 bytes, the text, and a map slot.
 * 3. ref->node is the node of a plain subscription and, with the lowest bit set, the group of a
 *    queue one; ref->index is its place there. Removal swaps the last one into the gap.
 * 4. Before a change, every cache entry that could be affected is made invalid: the change of a
 *    literal drops the entry of that subject; the change of a wildcard raises one counter, chosen
 *    by its leading literal tokens, and an entry is valid while the sum of its three counters is
 *    unchanged. The counters only grow, so an equal sum means that none has changed.
 * 5. Hence a match may point into nodes and groups instead of copying: it copies only where several
 *    nodes contribute. Pointers of an invalid entry are never followed.
 * 6. A subject gets into the cache with its second lookup, so that subjects used once (reply
 *    inboxes) cost no allocation and evict no entry.
 * 7. Small blocks are cut from chunks that grow with the list, so that many nearly empty lists need
 *    little memory. Chunks are given back by a sweep, or with the changes of an empty list. The cache
 *    begins small too, and doubles when entries in use evict each other.
 * 8. The node and group of the last subscription removed are freed by the next change, because
 *    their text stays readable until then - even as an argument of that change.
 */
#include "core/sublist/sublist_inside.h"

/* ---- changes ---- */

/** Makes every cache entry invalid that a change of `subject` could affect. */
static void invalidate(struct rb_sublist *sublist, struct rb_slice subject, bool wildcard)
{
    if (wildcard) {
        rb_sublist_bump_stamps(&sublist->cache, subject);
    } else if (sublist->cache.count > 0) {
        rb_sublist_drop_entry(sublist, rb_slice_hash(subject), subject);
    }
}

/**
 * Frees the last removed node and group (invariant 8); an empty list also begins to give its chunks
 * back.
 */
static void bury(struct rb_sublist *sublist)
{
    if (sublist->heap.idle != NULL) {
        rb_sublist_free_idle(sublist, IDLE_CHUNKS);
    }
    if (sublist->dead_group != NULL) {
        rb_sublist_give(sublist, sublist->dead_group, group_bytes(sublist->dead_group->queue_len));
        sublist->dead_group = NULL;
    }
    if (sublist->dead_node == NULL) {
        return;
    }
    rb_sublist_give(sublist, sublist->dead_node, node_bytes(sublist->dead_node->subject_len));
    sublist->dead_node = NULL;
    if (sublist->stats.node_count == 0 && sublist->heap.bytes > IDLE_BYTES) {
        rb_sublist_empty_heap(sublist);
    }
}

static bool is_inside(struct rb_slice text, const void *block, size_t bytes)
{
    uintptr_t at = (uintptr_t)text.ptr, begin = (uintptr_t)block;
    return block != NULL && at >= begin && at < begin + bytes;
}

/**
 * Frees the last removed node and group now, or at the end of the call if an argument points into
 * them.
 */
static void bury_unless(struct rb_sublist *sublist, struct rb_slice subject, struct rb_slice queue)
{
    struct rb_sub_node *node = sublist->dead_node;
    struct group *group = sublist->dead_group;
    size_t in_node = node == NULL ? 0 : node_bytes(node->subject_len);
    size_t in_group = group == NULL ? 0 : group_bytes(group->queue_len);
    if (!is_inside(subject, node, in_node) && !is_inside(subject, group, in_group) &&
        !is_inside(queue, node, in_node) && !is_inside(queue, group, in_group)) {
        bury(sublist);
    }
}

static struct group *ref_group(const struct rb_sub_ref *ref)
{
    uintptr_t place = (uintptr_t)ref->node;
    rb_assert(place != 0);
    return (place & 1) == 0 ? NULL : (struct group *)(place - 1);
}

static bool add_member(struct rb_sublist *sublist, struct rb_sub_node *node, struct rb_slice queue,
                       struct rb_sub_ref *ref)
{
    struct group *group = rb_sublist_find_group(sublist, node_subject(node), queue);
    if (group == NULL) {
        group = rb_sublist_make_group(sublist, node, queue);
    }
    if (group == NULL) {
        return false;
    }
    if (!rb_sublist_refs_push(sublist, &group->refs, ref)) {
        rb_sublist_drop_group_if_empty(sublist, group);
        return false;
    }
    ref->node = (struct rb_sub_node *)((uintptr_t)group | 1);
    return true;
}

static bool try_add(struct rb_sublist *sublist, struct rb_slice subject, bool wildcard,
                    struct rb_slice queue, struct rb_sub_ref *ref)
{
    struct rb_sub_node *node = rb_sublist_find_node(sublist, subject, wildcard);
    if (node == NULL) {
        node = rb_sublist_make_node(sublist, subject, wildcard);
    }
    if (node == NULL) {
        return false;
    }
    bool added = queue.len == 0 ? rb_sublist_add_plain(sublist, node, ref)
                                : add_member(sublist, node, queue, ref);
    if (!added) {
        rb_sublist_drop_if_empty(sublist, node);
    }
    return added;
}

enum rb_err rb_sublist_add(struct rb_sublist *sublist, struct rb_slice subject,
                           struct rb_slice queue, struct rb_sub_ref *ref,
                           struct rb_interest_change *ret_change)
{
    rb_assert_slow(rb_subject_valid_sub(subject));
    bool wildcard = rb_subject_has_wildcard(subject);
    bury_unless(sublist, subject, queue);
    invalidate(sublist, subject, wildcard);
    bool added = try_add(sublist, subject, wildcard, queue, ref);
    if (!added && sublist->cache.count > 0) {
        /* Memory for subscriptions is worth more than their cache. */
        rb_sublist_flush_cache(sublist);
        added = try_add(sublist, subject, wildcard, queue, ref);
    }
    bury(sublist);
    if (!added) {
        return RB_ERR_MEMORY;
    }
    sublist->stats.sub_count++;
    sublist->stats.insert_count++;
    struct group *group = ref_group(ref);
    if (group != NULL) {
        *ret_change = (struct rb_interest_change){ true, group->refs.count };
    } else {
        uint32_t count;
        node_plain(ref->node, &count);
        *ret_change = (struct rb_interest_change){ count == 1, 1 };
    }
    return RB_OK;
}

struct rb_slice rb_sublist_subject(const struct rb_sub_ref *ref)
{
    const struct group *group = ref_group(ref);
    return node_subject(group == NULL ? ref->node : group->node);
}

struct rb_slice rb_sublist_queue(const struct rb_sub_ref *ref)
{
    const struct group *group = ref_group(ref);
    return group == NULL ? rb_slice_of(NULL, 0) : group_queue(group);
}

void rb_sublist_remove(struct rb_sublist *sublist, struct rb_sub_ref *ref,
                       struct rb_interest_change *ret_change)
{
    bury(sublist);
    struct group *group = ref_group(ref);
    struct rb_sub_node *node = group == NULL ? ref->node : group->node;
    invalidate(sublist, node_subject(node), node->wildcard);
    if (group == NULL) {
        uint32_t count;
        rb_sublist_remove_plain(sublist, node, ref);
        node_plain(node, &count);
        *ret_change = (struct rb_interest_change){ count == 0, count > 0 };
    } else {
        rb_sublist_refs_pull(sublist, &group->refs, ref);
        *ret_change = (struct rb_interest_change){ true, group->refs.count };
        if (group_empty(group)) {
            rb_sublist_unlink_group(sublist, group);
            sublist->dead_group = group;
        }
    }
    if (node->kind == NODE_NONE) {
        rb_sublist_unlink_node(sublist, node);
        sublist->dead_node = node;
    }
    ref->node = NULL;
    sublist->stats.sub_count--;
    sublist->stats.remove_count++;
}

static bool try_remote(struct rb_sublist *sublist, struct rb_slice subject, bool wildcard,
                       struct rb_slice queue, uint32_t dest, uint32_t weight)
{
    struct rb_sub_node *node = rb_sublist_find_node(sublist, subject, wildcard);
    if (node == NULL) {
        node = weight == 0 ? NULL : rb_sublist_make_node(sublist, subject, wildcard);
        if (node == NULL) {
            return weight == 0;
        }
    }
    bool done;
    if (queue.len == 0) {
        struct rb_dests was = node_remote(node), one = rb_dests_one(dest);
        struct rb_dests is = weight == 0 ? rb_dests_without(was, one) : rb_dests_both(was, one);
        done = rb_dests_equal(was, is) || rb_sublist_set_node_remote(sublist, node, is);
    } else {
        struct group *group = rb_sublist_find_group(sublist, subject, queue);
        if (group == NULL && weight > 0) {
            group = rb_sublist_make_group(sublist, node, queue);
        }
        done =
            group == NULL ? weight == 0 : rb_sublist_set_group_remote(sublist, group, dest, weight);
        if (group != NULL) {
            rb_sublist_drop_group_if_empty(sublist, group);
        }
    }
    rb_sublist_drop_if_empty(sublist, node);
    return done;
}

enum rb_err rb_sublist_remote(struct rb_sublist *sublist, struct rb_slice subject,
                              struct rb_slice queue, uint32_t dest, uint32_t weight)
{
    rb_assert(dest < sublist->shard_count || (dest >= RB_DEST_PEERS && dest < RB_DESTS_MAX));
    rb_assert_slow(rb_subject_valid_sub(subject));
    bool wildcard = rb_subject_has_wildcard(subject);
    bury_unless(sublist, subject, queue);
    invalidate(sublist, subject, wildcard);
    bool done = try_remote(sublist, subject, wildcard, queue, dest, weight);
    if (!done && sublist->cache.count > 0) {
        rb_sublist_flush_cache(sublist);
        done = try_remote(sublist, subject, wildcard, queue, dest, weight);
    }
    bury(sublist);
    return done ? RB_OK : RB_ERR_MEMORY;
}

uint32_t rb_sublist_dest_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                struct rb_slice queue, uint32_t dest)
{
    if (queue.len > 0) {
        const struct group *group = rb_sublist_find_group(sublist, subject, queue);
        for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
            if (group_remotes(group)[i].dest == dest) {
                return group_remotes(group)[i].weight;
            }
        }
        return 0;
    }
    const struct rb_sub_node *node =
        rb_sublist_find_node(sublist, subject, rb_subject_has_wildcard(subject));
    if (node == NULL) {
        return 0;
    }
    struct rb_dests remote = node_remote(node), one = rb_dests_one(dest);
    return ((remote.shards & one.shards) | (remote.peers & one.peers)) != 0;
}

struct rb_sub_ref **rb_sublist_refs(struct rb_sublist *sublist, struct rb_slice subject,
                                    struct rb_slice queue, uint32_t *ret_count)
{
    *ret_count = 0;
    if (queue.len > 0) {
        const struct group *group = rb_sublist_find_group(sublist, subject, queue);
        *ret_count = group == NULL ? 0 : group->refs.count;
        return group == NULL ? NULL : refs_array(&group->refs);
    }
    const struct rb_sub_node *node =
        rb_sublist_find_node(sublist, subject, rb_subject_has_wildcard(subject));
    return node == NULL ? NULL : node_plain(node, ret_count);
}

uint32_t rb_sublist_peers_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                 struct rb_slice queue)
{
    if (queue.len == 0) {
        const struct rb_sub_node *node =
            rb_sublist_find_node(sublist, subject, rb_subject_has_wildcard(subject));
        return node == NULL ? 0 : (uint32_t)__builtin_popcountll(node_remote(node).peers);
    }
    const struct group *group = rb_sublist_find_group(sublist, subject, queue);
    uint32_t weight = 0;
    for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
        const struct rb_peer_weight *remote = &group_remotes(group)[i];
        weight += remote->dest < RB_DEST_PEERS ? 0 : remote->weight;
    }
    return weight;
}

uint32_t rb_sublist_node_weight(struct rb_sublist *sublist, struct rb_slice subject,
                                struct rb_slice queue)
{
    if (queue.len > 0) {
        const struct group *group = rb_sublist_find_group(sublist, subject, queue);
        uint32_t weight = group == NULL ? 0 : group->refs.count;
        for (uint32_t i = 0; group != NULL && i < group->remote_count; i++) {
            const struct rb_peer_weight *remote = &group_remotes(group)[i];
            weight += remote->dest < RB_DEST_PEERS ? remote->weight : 0;
        }
        return weight;
    }
    const struct rb_sub_node *node =
        rb_sublist_find_node(sublist, subject, rb_subject_has_wildcard(subject));
    uint32_t count = 0;
    if (node != NULL) {
        (void)node_plain(node, &count);
        count = (count > 0) + (uint32_t)__builtin_popcountll(node_remote(node).shards);
    }
    return count;
}

/* ---- the whole list ---- */

enum rb_err rb_sublist_create(struct rb_budget *budget, uint32_t shard_count,
                              struct rb_sublist **ret_sublist)
{
    rb_assert(shard_count >= 1 && shard_count <= RB_SHARDS_MAX);
    struct rb_sublist *sublist = rb_alloc(budget, sizeof(*sublist));
    if (sublist == NULL) {
        return RB_ERR_MEMORY;
    }
    sublist->budget = budget;
    sublist->shard_count = shard_count;
    rb_map_init(&sublist->literals, budget, 0,
                RB_MAP_BY(rb_sublist_node_equal, rb_sublist_node_hash));
    rb_list_init(&sublist->walks);
    rb_map_init(&sublist->groups, budget, 0,
                RB_MAP_BY(rb_sublist_group_equal, rb_sublist_group_hash));
    *ret_sublist = sublist;
    return RB_OK;
}

void rb_sublist_use_table(struct rb_sublist *sublist, struct rb_interest_user *user,
                          const struct rb_interest_table *table, enum rb_interest_kind kind)
{
    rb_assert(sublist->cache.count == 0);
    sublist->table = table;
    sublist->user = user;
    sublist->kind = (uint8_t)kind;
    sublist->cache.common = user->common;
}

void rb_sublist_use_own_groups(struct rb_sublist *sublist, bool own)
{
    rb_sublist_flush_cache(sublist);
    sublist->own_groups = own;
}

/** Frees a node and its content; the caller removes it from maps and links. */
static void free_node(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    if (node == NULL) {
        return;
    }
    for (struct group *group = node_groups(node), *next; group != NULL; group = next) {
        next = group->next;
        rb_sublist_refs_free(sublist, &group->refs);
        if (group->remote_cap > 0) {
            rb_sublist_give(sublist, group->remotes.many,
                            group->remote_cap * sizeof(struct rb_peer_weight));
        }
        rb_sublist_give(sublist, group, group_bytes(group->queue_len));
    }
    if (node->kind == NODE_BODY) {
        rb_sublist_refs_free(sublist, &node->body->plain);
        rb_sublist_give(sublist, node->body, sizeof(*node->body));
    }
    rb_sublist_give(sublist, node, node_bytes(node->subject_len));
}

/** Frees `level` with its nodes, and the levels that only star pointers lead to. */
static void free_levels(struct rb_sublist *sublist, struct level *level)
{
    while (level != NULL) {
        struct level *star = level->star;
        free_node(sublist, level->full);
        free_node(sublist, level->end);
        if (level != &sublist->trie->root) {
            rb_sublist_give(sublist, level, level_bytes(level->token_len));
        }
        level = star;
    }
}

static void free_trie(struct rb_sublist *sublist)
{
    struct trie *trie = sublist->trie;
    uint32_t at = 0;
    if (trie == NULL) {
        return;
    }
    for (void *level; (level = rb_map_next(&trie->edges, &at)) != NULL;) {
        free_levels(sublist, level);
    }
    free_levels(sublist, &trie->root);
    rb_map_deinit(&trie->edges);
    rb_free(sublist->budget, trie->stack, trie->stack_cap * sizeof(struct visit));
    rb_free(sublist->budget, trie, sizeof(*trie));
}

void rb_sublist_destroy(struct rb_sublist *sublist)
{
    if (sublist == NULL) {
        return;
    }
    while (!rb_list_empty(&sublist->walks)) {
        rb_sublist_walk_end(RB_CONTAINER(sublist->walks.next, struct rb_sublist_walk, link));
    }
    struct rb_budget *budget = sublist->budget;
    rb_sublist_deinit_cache(sublist);
    bury(sublist);
    uint32_t at = 0;
    for (void *node; (node = rb_map_next(&sublist->literals, &at)) != NULL;) {
        free_node(sublist, node);
    }
    free_trie(sublist);
    rb_map_deinit(&sublist->literals);
    rb_map_deinit(&sublist->groups);
    rb_sublist_empty_heap(sublist);
    rb_sublist_free_idle(sublist, UINT32_MAX);
    rb_sublist_free_scratch(&sublist->found);
    rb_sublist_free_scratch(&sublist->found_groups);
    rb_sublist_free_scratch(&sublist->result);
    rb_free(budget, sublist, sizeof(*sublist));
}

void rb_sublist_stats(const struct rb_sublist *sublist, struct rb_sublist_stats *ret_stats)
{
    *ret_stats = sublist->stats;
    ret_stats->cache_count = sublist->cache.count;
}

void rb_sublist_fanout(const struct rb_sublist *sublist, uint32_t *ret_max, uint64_t *ret_sum,
                       uint64_t *ret_count)
{
    *ret_max = 0;
    *ret_sum = *ret_count = 0;
    for (uint32_t i = 0; i < sublist->cache.set_count * CACHE_WAYS; i++) {
        const struct entry *entry = sublist->cache.sets[i / CACHE_WAYS].entry[i % CACHE_WAYS];
        if (entry == NULL) {
            continue;
        }
        uint32_t fanout = entry->match.plain_count + entry->match.group_count;
        *ret_max = fanout > *ret_max ? fanout : *ret_max;
        *ret_sum += fanout;
        (*ret_count)++;
    }
}

void rb_sublist_visit_node(const struct rb_sub_node *node, rb_sublist_visit visit, void *ctx)
{
    if (node == NULL) {
        return;
    }
    uint32_t weight[RB_DESTS_MAX], count;
    struct rb_dests remote = node_remote(node);
    const struct group *group = node_groups(node), *next;
    node_plain(node, &count);
    if (count > 0 || rb_dests_any(remote)) {
        for (uint32_t dest = 0; dest < RB_DESTS_MAX; dest++) {
            weight[dest] = (dest < RB_DEST_PEERS ? remote.shards >> dest
                                                 : remote.peers >> (dest - RB_DEST_PEERS)) &
                           1;
        }
        visit(ctx, node_subject(node), rb_slice_of(NULL, 0), count, weight);
    }
    for (; group != NULL; group = next) {
        next = group->next;
        memset(weight, 0, sizeof(weight));
        for (uint32_t i = 0; i < group->remote_count; i++) {
            weight[group_remotes(group)[i].dest] = group_remotes(group)[i].weight;
        }
        visit(ctx, node_subject(node), group_queue(group), group->refs.count, weight);
    }
}

static void visit_levels(const struct level *level, rb_sublist_visit visit, void *ctx)
{
    for (; level != NULL; level = level->star) {
        rb_sublist_visit_node(level->full, visit, ctx);
        rb_sublist_visit_node(level->end, visit, ctx);
    }
}

void rb_sublist_each(const struct rb_sublist *sublist, rb_sublist_visit visit, void *ctx)
{
    uint32_t at = 0;
    for (const void *node; (node = rb_map_next(&sublist->literals, &at)) != NULL;) {
        rb_sublist_visit_node(node, visit, ctx);
    }
    if (sublist->trie == NULL) {
        return;
    }
    visit_levels(&sublist->trie->root, visit, ctx);
    at = 0;
    for (const void *level; (level = rb_map_next(&sublist->trie->edges, &at)) != NULL;) {
        visit_levels(level, visit, ctx);
    }
}

void rb_sublist_trim(struct rb_sublist *sublist)
{
    bury(sublist);
    if (rb_sublist_is_unused(sublist) && sublist->heap.bytes > 0) {
        rb_sublist_empty_heap(sublist);
        rb_sublist_free_idle(sublist, IDLE_CHUNKS);
    }
}

bool rb_sublist_is_unused(const struct rb_sublist *sublist)
{
    return sublist->stats.node_count == 0 && rb_list_empty(&sublist->walks);
}
