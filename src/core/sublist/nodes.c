/* nodes.c - nodes and groups of a sublist: their subscriptions, and their places in map and
 * trie (sublist.c). */
#include "core/sublist/sublist_inside.h"

#include <stdlib.h>

#include "proto/subject.h"

/* ---- texts, keys and hashes ---- */

static uint64_t hash_pair(uint64_t a, uint64_t b)
{
    uint64_t h = (a ^ (b * 0x9e3779b97f4a7c15u)) * 0xff51afd7ed558ccdu;
    return (h ^ (h >> 32)) * 0xc4ceb9fe1a85ec53u;
}

bool rb_sublist_node_equal(const void *item, struct rb_slice key)
{
    return rb_slice_equal(node_subject(item), key);
}

uint64_t rb_sublist_node_hash(const void *item)
{
    return rb_slice_hash(node_subject(item));
}

uint64_t rb_sublist_edge_hash(uint64_t level_id, struct rb_slice token)
{
    return hash_pair(rb_slice_hash(token), level_id);
}

static bool level_equal(const void *item, struct rb_slice key)
{
    const struct level *level = item;
    const struct edge_key *edge = (const void *)key.ptr;
    return level->parent->id == edge->level_id &&
           rb_slice_equal(rb_slice_of(level->token, level->token_len), edge->token);
}

static uint64_t level_hash(const void *item)
{
    const struct level *level = item;
    return rb_sublist_edge_hash(level->parent->id, rb_slice_of(level->token, level->token_len));
}

static uint64_t group_key_hash(struct rb_slice subject, struct rb_slice queue)
{
    return hash_pair(rb_slice_hash(subject), rb_slice_hash(queue));
}

bool rb_sublist_group_equal(const void *item, struct rb_slice key)
{
    const struct group *group = item;
    const struct group_key *wanted = (const void *)key.ptr;
    return rb_slice_equal(group_queue(group), wanted->queue) &&
           rb_slice_equal(node_subject(group->node), wanted->subject);
}

uint64_t rb_sublist_group_hash(const void *item)
{
    const struct group *group = item;
    return group_key_hash(node_subject(group->node), group_queue(group));
}

bool rb_sublist_has_empty_token(struct rb_slice subject)
{
    bool dot = true;
    for (size_t i = 0; i < subject.len; i++) {
        bool now = subject.ptr[i] == '.';
        if (dot && now) {
            return true;
        }
        dot = now;
    }
    return dot;
}

/* ---- subscriptions of a node or group ---- */

bool rb_sublist_refs_push(struct rb_sublist *sublist, struct refs *refs, struct rb_sub_ref *ref)
{
    if (refs->count > 0 && refs->cap == 0) {
        struct rb_sub_ref **many = rb_sublist_take(sublist, refs_bytes(2));
        if (many == NULL) {
            return false;
        }
        many[0] = refs->one;
        refs->many = many;
        refs->cap = 2;
    } else if (refs->cap > 0 && refs->count == refs->cap) {
        void *many = rb_sublist_resize(sublist, refs->many, refs_bytes(refs->cap),
                                       refs_bytes(refs->cap * 2));
        if (many == NULL) {
            return false;
        }
        refs->many = many;
        refs->cap *= 2;
    }
    refs_array(refs)[refs->count] = ref;
    ref->index = refs->count++;
    return true;
}

void rb_sublist_refs_pull(struct rb_sublist *sublist, struct refs *refs,
                          const struct rb_sub_ref *ref)
{
    struct rb_sub_ref **array = refs_array(refs);
    rb_assert(ref->index < refs->count && array[ref->index] == ref);
    struct rb_sub_ref *last = array[--refs->count];
    array[ref->index] = last;
    last->index = ref->index;
    if (refs->cap == 0) {
        return;
    }
    if (refs->count <= 1) {
        struct rb_sub_ref **many = refs->many;
        refs->one = many[0];
        rb_sublist_give(sublist, many, refs_bytes(refs->cap));
        refs->cap = 0;
    } else if (refs->count <= refs->cap / 4) {
        void *many = rb_sublist_resize(sublist, refs->many, refs_bytes(refs->cap),
                                       refs_bytes(refs->cap / 2));
        if (many != NULL) {
            refs->many = many;
            refs->cap /= 2;
        }
    }
}

void rb_sublist_refs_free(struct rb_sublist *sublist, struct refs *refs)
{
    if (refs->cap > 0) {
        rb_sublist_give(sublist, refs->many, refs_bytes(refs->cap));
    }
}

/* ---- nodes: one word, five kinds (invariant 2) ---- */

static bool make_body(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    if (node->kind == NODE_BODY) {
        return true;
    }
    struct body *body = rb_sublist_take(sublist, sizeof(*body));
    if (body == NULL) {
        return false;
    }
    *body = (struct body){ .groups = node_groups(node), .remote = node_remote(node) };
    if (node->kind == NODE_ONE) {
        body->plain = (struct refs){ .one = node->one, .count = 1 };
    }
    node->body = body;
    node->kind = NODE_BODY;
    return true;
}

/** Frees the body of a node for which a smaller kind is sufficient. */
static void settle(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    if (node->kind != NODE_BODY) {
        return;
    }
    struct body *body = node->body;
    uint32_t kinds = (body->plain.count > 0) + (body->remote.shards != 0) +
                     (body->remote.peers != 0) + (body->groups != NULL);
    if (kinds > 1 || body->plain.count > 1) {
        return;
    }
    if (kinds == 0) {
        node->kind = NODE_NONE;
    } else if (body->groups != NULL) {
        node->groups = body->groups;
        node->kind = NODE_GROUPS;
    } else if (body->remote.shards != 0) {
        node->shards = body->remote.shards;
        node->kind = NODE_SHARDS;
    } else if (body->remote.peers != 0) {
        node->peers = body->remote.peers;
        node->kind = NODE_PEERS;
    } else {
        node->one = body->plain.one;
        node->kind = NODE_ONE;
    }
    rb_assert(body->plain.cap == 0);
    rb_sublist_give(sublist, body, sizeof(*body));
}

bool rb_sublist_add_plain(struct rb_sublist *sublist, struct rb_sub_node *node,
                          struct rb_sub_ref *ref)
{
    if (node->kind == NODE_NONE) {
        node->one = ref;
        node->kind = NODE_ONE;
        ref->index = 0;
    } else if (!make_body(sublist, node)) {
        return false;
    } else if (!rb_sublist_refs_push(sublist, &node->body->plain, ref)) {
        settle(sublist, node);
        return false;
    }
    ref->node = node;
    return true;
}

void rb_sublist_remove_plain(struct rb_sublist *sublist, struct rb_sub_node *node,
                             const struct rb_sub_ref *ref)
{
    if (node->kind == NODE_ONE) {
        rb_assert(node->one == ref);
        node->kind = NODE_NONE;
        return;
    }
    rb_assert(node->kind == NODE_BODY);
    rb_sublist_refs_pull(sublist, &node->body->plain, ref);
    settle(sublist, node);
}

bool rb_sublist_set_node_remote(struct rb_sublist *sublist, struct rb_sub_node *node,
                                struct rb_dests remote)
{
    bool simple = node->kind == NODE_NONE || node->kind == NODE_SHARDS || node->kind == NODE_PEERS;
    if (simple && remote.peers == 0) {
        node->shards = remote.shards;
        node->kind = remote.shards == 0 ? NODE_NONE : NODE_SHARDS;
        return true;
    }
    if (simple && remote.shards == 0) {
        node->peers = remote.peers;
        node->kind = NODE_PEERS;
        return true;
    }
    if (!make_body(sublist, node)) {
        return false;
    }
    node->body->remote = remote;
    settle(sublist, node);
    return true;
}

/* ---- the trie ---- */

struct level *rb_sublist_find_child(const struct rb_sublist *sublist, const struct level *level,
                                    struct rb_slice token, uint64_t hash)
{
    if (level->child_count == 0) {
        return NULL;
    }
    struct edge_key key = { level->id, token };
    return rb_map_find(&sublist->trie->edges, hash, key_of(&key, sizeof(key)));
}

static struct level *make_child(struct rb_sublist *sublist, struct level *parent,
                                struct rb_slice token)
{
    struct level *level = rb_sublist_take(sublist, level_bytes(token.len));
    if (level == NULL) {
        return NULL;
    }
    *level = (struct level){ .parent = parent, .token_len = (uint32_t)token.len };
    memcpy(level->token, token.ptr, token.len);
    if (rb_token_is_star(token)) {
        parent->star = level;
    } else if (rb_map_insert(&sublist->trie->edges, rb_sublist_edge_hash(parent->id, token),
                             level) == RB_OK) {
        parent->child_count++;
    } else {
        rb_sublist_give(sublist, level, level_bytes(token.len));
        return NULL;
    }
    level->id = ++sublist->trie->last_level_id;
    return level;
}

/** Frees `level` and its ancestors as far as they are empty (invariant 1). */
static void prune(struct rb_sublist *sublist, struct level *level)
{
    while (level->parent != NULL && level->star == NULL && level->full == NULL &&
           level->end == NULL && level->child_count == 0) {
        struct level *parent = level->parent;
        if (parent->star == level) {
            parent->star = NULL;
        } else {
            bool removed = rb_map_remove(&sublist->trie->edges, level_hash(level), level);
            rb_assert(removed);
            parent->child_count--;
        }
        rb_sublist_give(sublist, level, level_bytes(level->token_len));
        level = parent;
    }
}

/**
 * Finds the place of a wildcard subject's node; *ret_level is the level that holds the pointer.
 * NULL when a level is missing and `make` is not set, or memory is missing.
 */
static struct rb_sub_node **find_place(struct rb_sublist *sublist, struct rb_slice subject,
                                       bool make, struct level **ret_level)
{
    if (sublist->trie == NULL) {
        return NULL;
    }
    struct level *level = &sublist->trie->root;
    for (size_t offset = 0; offset < subject.len;) {
        struct rb_slice token = token_at(subject, offset);
        if (rb_token_is_tail(token) && offset + 1 == subject.len) {
            *ret_level = level;
            return &level->full;
        }
        struct level *child = rb_token_is_star(token)
                                  ? level->star
                                  : rb_sublist_find_child(sublist, level, token,
                                                          rb_sublist_edge_hash(level->id, token));
        if (child == NULL && make) {
            child = make_child(sublist, level, token);
        }
        if (child == NULL) {
            prune(sublist, level);
            return NULL;
        }
        level = child;
        offset += token.len + 1;
    }
    *ret_level = level;
    return &level->end;
}

static bool need_trie(struct rb_sublist *sublist)
{
    if (sublist->trie == NULL) {
        sublist->trie = rb_alloc(sublist->budget, sizeof(*sublist->trie));
        if (sublist->trie == NULL) {
            return false;
        }
        rb_map_init(&sublist->trie->edges, sublist->budget, 0, RB_MAP_BY(level_equal, level_hash));
    }
    return true;
}

/** Makes room for matching, which visits at most one pending level per token, and one. */
static bool grow_stack(struct rb_sublist *sublist, struct rb_slice subject)
{
    size_t need = rb_subject_token_count(subject) + 2;
    struct trie *trie = sublist->trie;
    if (need <= trie->stack_cap) {
        return true;
    }
    size_t cap = need < 16 ? 16 : need;
    void *grown = rb_realloc(sublist->budget, trie->stack, trie->stack_cap * sizeof(struct visit),
                             cap * sizeof(struct visit));
    if (grown == NULL) {
        return false;
    }
    trie->stack = grown;
    trie->stack_cap = cap;
    return true;
}

/* ---- finding, making and dropping nodes and groups ---- */

struct rb_sub_node *rb_sublist_find_node(struct rb_sublist *sublist, struct rb_slice subject,
                                         bool wildcard)
{
    if (!wildcard) {
        return rb_map_find(&sublist->literals, rb_slice_hash(subject), subject);
    }
    struct level *level;
    struct rb_sub_node **place = find_place(sublist, subject, false, &level);
    return place == NULL ? NULL : *place;
}

static bool link_node(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    struct rb_slice subject = node_subject(node);
    if (!node->wildcard) {
        return rb_map_insert(&sublist->literals, rb_slice_hash(subject), node) == RB_OK;
    }
    struct level *level;
    struct rb_sub_node **place = need_trie(sublist) && grow_stack(sublist, subject)
                                     ? find_place(sublist, subject, true, &level)
                                     : NULL;
    if (place == NULL) {
        return false;
    }
    *place = node;
    return true;
}

struct rb_sub_node *rb_sublist_make_node(struct rb_sublist *sublist, struct rb_slice subject,
                                         bool wildcard)
{
    if (subject.len > SUBJECT_BYTES_MAX) {
        return NULL;
    }
    struct rb_sub_node *node = rb_sublist_take(sublist, node_bytes(subject.len));
    if (node == NULL) {
        return NULL;
    }
    node->kind = NODE_NONE;
    node->wildcard = wildcard;
    node->subject_len = subject.len & SUBJECT_BYTES_MAX;
    memcpy(node->subject, subject.ptr, subject.len);
    if (!link_node(sublist, node)) {
        rb_sublist_give(sublist, node, node_bytes(subject.len));
        return NULL;
    }
    sublist->stats.node_count++;
    return node;
}

void rb_sublist_unlink_node(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    if (!node->wildcard) {
        bool removed = rb_map_remove(&sublist->literals, rb_sublist_node_hash(node), node);
        rb_assert(removed);
    } else {
        struct level *level;
        struct rb_sub_node **place = find_place(sublist, node_subject(node), false, &level);
        rb_assert(place != NULL && *place == node);
        *place = NULL;
        prune(sublist, level);
    }
    sublist->stats.node_count--;
}

void rb_sublist_drop_if_empty(struct rb_sublist *sublist, struct rb_sub_node *node)
{
    if (node->kind == NODE_NONE) {
        rb_sublist_unlink_node(sublist, node);
        rb_sublist_give(sublist, node, node_bytes(node->subject_len));
    }
}

struct group *rb_sublist_find_group(const struct rb_sublist *sublist, struct rb_slice subject,
                                    struct rb_slice queue)
{
    struct group_key key = { subject, queue };
    return rb_map_find(&sublist->groups, group_key_hash(subject, queue), key_of(&key, sizeof(key)));
}

struct group *rb_sublist_make_group(struct rb_sublist *sublist, struct rb_sub_node *node,
                                    struct rb_slice queue)
{
    struct group *group = NULL;
    if (queue.len <= SUBJECT_BYTES_MAX) {
        group = rb_sublist_take(sublist, group_bytes(queue.len));
    }
    if (group == NULL) {
        return NULL;
    }
    *group = (struct group){ .node = node, .queue_len = (uint32_t)queue.len };
    memcpy(group->queue, queue.ptr, queue.len);
    bool simple = node->kind == NODE_NONE || node->kind == NODE_GROUPS;
    if (!simple && !make_body(sublist, node)) {
        rb_sublist_give(sublist, group, group_bytes(queue.len));
        return NULL;
    }
    if (rb_map_insert(&sublist->groups, rb_sublist_group_hash(group), group) != RB_OK) {
        settle(sublist, node);
        rb_sublist_give(sublist, group, group_bytes(queue.len));
        return NULL;
    }
    group->next = node_groups(node);
    if (group->next != NULL) {
        group->next->prev = group;
    }
    if (node->kind == NODE_BODY) {
        node->body->groups = group;
    } else {
        node->groups = group;
        node->kind = NODE_GROUPS;
    }
    return group;
}

void rb_sublist_unlink_group(struct rb_sublist *sublist, struct group *group)
{
    struct rb_sub_node *node = group->node;
    bool removed = rb_map_remove(&sublist->groups, rb_sublist_group_hash(group), group);
    rb_assert(removed);
    if (group->remote_cap > 0) {
        rb_sublist_give(sublist, group->remotes.many,
                        group->remote_cap * sizeof(struct rb_peer_weight));
        group->remote_cap = 0;
    }
    if (group->next != NULL) {
        group->next->prev = group->prev;
    }
    if (group->prev != NULL) {
        group->prev->next = group->next;
    } else if (node->kind == NODE_BODY) {
        node->body->groups = group->next;
    } else {
        node->groups = group->next;
        node->kind = group->next == NULL ? NODE_NONE : NODE_GROUPS;
    }
    settle(sublist, node);
}

void rb_sublist_drop_group_if_empty(struct rb_sublist *sublist, struct group *group)
{
    if (group_empty(group)) {
        rb_sublist_unlink_group(sublist, group);
        rb_sublist_give(sublist, group, group_bytes(group->queue_len));
    }
}

/* ---- weights of destinations in a group ---- */

static struct rb_peer_weight *find_remote(const struct group *group, uint32_t dest)
{
    struct rb_peer_weight *remotes = group_remotes(group);
    for (uint32_t i = 0; i < group->remote_count; i++) {
        if (remotes[i].dest == dest) {
            return &remotes[i];
        }
    }
    return NULL;
}

static bool grow_remotes(struct rb_sublist *sublist, struct group *group)
{
    uint32_t cap = group->remote_cap;
    void *many;
    if (cap == 0) {
        many = rb_sublist_take(sublist, 2 * sizeof(struct rb_peer_weight));
        if (many != NULL) {
            memcpy(many, &group->remotes.one, sizeof(struct rb_peer_weight));
        }
    } else {
        many = rb_sublist_resize(sublist, group->remotes.many, cap * sizeof(struct rb_peer_weight),
                                 2 * cap * sizeof(struct rb_peer_weight));
    }
    if (many == NULL) {
        return false;
    }
    group->remotes.many = many;
    group->remote_cap = (uint16_t)(cap == 0 ? 2 : 2 * cap);
    return true;
}

static void withdraw_remote(struct rb_sublist *sublist, struct group *group,
                            struct rb_peer_weight *remote)
{
    *remote = group_remotes(group)[--group->remote_count];
    if (group->remote_cap > 0 && group->remote_count <= 1) {
        struct rb_peer_weight *many = group->remotes.many;
        struct rb_peer_weight rest = many[0];
        rb_sublist_give(sublist, many, group->remote_cap * sizeof(*many));
        group->remotes.one = rest;
        group->remote_cap = 0;
    }
}

bool rb_sublist_set_group_remote(struct rb_sublist *sublist, struct group *group, uint32_t dest,
                                 uint32_t weight)
{
    struct rb_peer_weight *remote = find_remote(group, dest);
    if (weight == 0) {
        if (remote != NULL) {
            withdraw_remote(sublist, group, remote);
        }
        return true;
    }
    if (remote == NULL) {
        uint32_t room = group->remote_cap == 0 ? 1 : group->remote_cap;
        if (group->remote_count == room && !grow_remotes(sublist, group)) {
            return false;
        }
        remote = &group_remotes(group)[group->remote_count++];
        remote->dest = dest;
    }
    remote->weight = weight;
    return true;
}
