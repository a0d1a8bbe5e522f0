/* interest.c - changes and questions of the interest table; interest_inside.h shows its nodes.
 *
 * 1. A node exists while its word is not 0. A reader may still meet one whose word is.
 * 2. A wildcard's levels are counted before its node is there, and until it has gone.
 */
#include "core/sublist/interest_inside.h"

#include <stdlib.h>

#include "core/sublist/interest_probe.h"
#include "core/sublist/sublist_inside.h"
#include "proto/subject.h"

/* A key, and where its nodes are. */
struct interest_position {
    struct rb_interest_user *user;
    const struct rb_interest_table *table;
    const struct rb_interest_key *key;
    bool wildcard;
    uint64_t hash; /* of the subject */
};

static struct interest_position place_of(struct rb_interest_user *user,
                                         const struct rb_interest_table *table,
                                         const struct rb_interest_key *key)
{
    struct interest_position place = { user, table, key, rb_subject_has_wildcard(key->subject),
                                       ROOT_HASH };
    if (!place.wildcard) {
        place.hash = rb_slice_hash(key->subject);
    }
    for (size_t offset = 0; place.wildcard && offset < key->subject.len;) {
        const struct rb_slice token = token_at(key->subject, offset);
        place.hash = rb_interest_hash_on(place.hash, token);
        offset += token.len + 1;
    }
    return place;
}

static bool has_item(const struct rb_interest_key *key)
{
    return key->queue.len + key->origin.len > 0;
}

static enum node_part head_part(struct rb_slice queue)
{
    return queue.len > 0 ? PART_GROUPS : PART_ORIGINS;
}

/* Finding */

static struct shared_node *find_subject(const struct interest_position *place, enum node_part part)
{
    struct probe probe =
        rb_interest_probe(place->table, place->wildcard, (uint32_t)(place->hash >> 32));
    struct shared_node *node;
    while ((node = rb_interest_probe_next(&probe)) != NULL &&
           (node->part != part || node->kind != place->key->kind ||
            !rb_slice_equal(shared_subject(node), place->key->subject))) {
    }
    return node;
}

static uint32_t item_hash(const struct interest_position *place)
{
    const struct rb_interest_key *key = place->key;
    return (uint32_t)((place->hash ^ rb_slice_hash(key->queue) * 127 ^
                       rb_slice_hash(key->origin) * 31) >>
                      32);
}

static struct rb_interest_key key_of_node(const struct shared_node *node)
{
    const struct item *item = item_of(node);
    return node->part != PART_ITEM
               ? (struct rb_interest_key){ .subject = shared_subject(node), .kind = node->kind }
               : (struct rb_interest_key){ shared_subject(item->head), item_queue(item),
                                           item_origin(item), node->kind, item->flags };
}

static bool key_equal(struct rb_interest_key a, const struct rb_interest_key *b)
{
    return a.kind == b->kind && a.flags == b->flags && rb_slice_equal(a.subject, b->subject) &&
           rb_slice_equal(a.queue, b->queue) && rb_slice_equal(a.origin, b->origin);
}

static struct shared_node *find_item(const struct interest_position *place)
{
    struct probe probe = rb_interest_probe(place->table, place->wildcard, item_hash(place));
    struct shared_node *node;
    while ((node = rb_interest_probe_next(&probe)) != NULL &&
           (node->part != PART_ITEM || !key_equal(key_of_node(node), place->key))) {
    }
    return node;
}

/* Adds the weights of a node, which may be NULL. */
static void add_up(const struct shared_node *node, uint32_t dest, struct rb_interest_sum *sum)
{
    const uint64_t word = node == NULL ? 0 : atomic_load(&node->word);
    if (word != 0 && node->part != PART_ITEM) {
        const bool shards = node->part == PART_SHARDS;
        *(shards ? &sum->dests.shards : &sum->dests.peers) = word;
        *(shards ? &sum->of_shards : &sum->of_peers) = (uint32_t)__builtin_popcountll(word);
        sum->of_dest |= shards == (dest < RB_DEST_PEERS) && (word >> dest % 64 & 1) != 0;
        return;
    }
    struct rb_peer_weight one;
    uint32_t count;
    const struct rb_peer_weight *weights = weights_in(word, &one, &count);
    for (uint32_t i = 0; i < count; i++) {
        sum->dests = rb_dests_both(sum->dests, rb_dests_one(weights[i].dest));
        *(weights[i].dest < RB_DEST_PEERS ? &sum->of_shards : &sum->of_peers) += weights[i].weight;
        sum->of_dest = weights[i].dest == dest ? weights[i].weight : sum->of_dest;
    }
}

struct rb_interest_sum rb_interest_get(struct rb_interest_user *user,
                                       const struct rb_interest_table *table,
                                       const struct rb_interest_key *key, uint32_t dest)
{
    struct rb_interest_sum sum = { 0 };
    if (!rb_interest_has_kind(table, key->kind)) {
        return sum;
    }
    const struct interest_position place = place_of(user, table, key);
    rb_interest_read_begin(user);
    if (has_item(key)) {
        add_up(find_item(&place), dest, &sum);
    } else {
        add_up(find_subject(&place, PART_SHARDS), dest, &sum);
        add_up(find_subject(&place, PART_PEERS), dest, &sum);
    }
    rb_interest_read_end(user);
    return sum;
}

uint32_t rb_interest_count_leafs(struct rb_interest_user *user,
                                 const struct rb_interest_table *table, struct rb_slice subject,
                                 struct rb_slice queue, uint8_t but_flags)
{
    if (!rb_interest_has_kind(table, RB_OF_LEAFS)) {
        return 0;
    }
    const struct rb_interest_key key = { .subject = subject, .kind = RB_OF_LEAFS };
    const struct interest_position place = place_of(user, table, &key);
    uint32_t count = 0;
    rb_interest_read_begin(user);
    const struct shared_node *head = find_subject(&place, head_part(queue));
    for (uint64_t at = head == NULL ? 0 : atomic_load(&head->word); at != 0 && count < 2;) {
        const struct item *item = item_of(node_at(at));
        count += (item->flags & but_flags) == 0 && rb_slice_equal(item_queue(item), queue);
        at = atomic_load(&item->next);
    }
    rb_interest_read_end(user);
    return count;
}

bool rb_interest_reply_prefix(struct rb_interest_user *user, const struct rb_interest_table *table,
                              struct rb_slice subject, uint8_t *out, size_t len)
{
    const struct rb_interest_key key = { .subject = subject, .kind = RB_OF_REPLIES };
    const struct interest_position place = place_of(user, table, &key);
    rb_interest_read_begin(user);
    const struct shared_node *head = find_subject(&place, PART_ORIGINS);
    const uint64_t first = head == NULL ? 0 : atomic_load(&head->word);
    if (first != 0) {
        memcpy(out, item_origin(item_of(node_at(first))).ptr, len);
    }
    rb_interest_read_end(user);
    return first != 0;
}

/* Nodes come and go */

static size_t shared_bytes(size_t len)
{
    return sizeof(struct shared_node) + len;
}

/* Returns a node that no slot has yet; NULL: memory refused. */
static struct shared_node *make_node(const struct interest_position *place, enum node_part part,
                                     uint32_t hash, size_t len)
{
    struct shared_node *node =
        len >> 26 != 0 ? NULL : rb_interest_take(place->user, shared_bytes(len), false);
    if (node != NULL) {
        node->hash = hash;
        node->kind = place->key->kind & 7;
        node->part = part & 7;
        node->len = len & ((1u << 26) - 1);
    }
    return node;
}

/* Inserts a node, which may be NULL, or frees it and returns NULL. */
static struct shared_node *insert(struct rb_interest_table *table,
                                  const struct interest_position *place, struct shared_node *node)
{
    if (node != NULL && !rb_interest_insert(place->user, table, place->wildcard, node)) {
        rb_interest_give(place->user, node, shared_bytes(node->len));
        return NULL;
    }
    return node;
}

static void drop(struct rb_interest_table *table, const struct interest_position *place,
                 struct shared_node *node)
{
    rb_interest_remove(place->user, table, place->wildcard, node);
    rb_interest_give(place->user, node, shared_bytes(node->len));
}

/* Counts a wildcard in or out of the levels that end before `end`. Returns where it has stopped for
 * lack of memory, else `end`. */
static size_t count_levels(struct rb_interest_table *table, const struct interest_position *place,
                           size_t end, bool in)
{
    uint64_t hash = ROOT_HASH;
    for (size_t offset = 0; place->wildcard && offset < end;) {
        const struct rb_slice token = token_at(place->key->subject, offset);
        if (offset + token.len >= end) {
            break;
        }
        hash = rb_interest_hash_on(hash, token);
        const uint32_t short_hash = (uint32_t)(hash >> 32);
        struct shared_node *level = rb_interest_find_level(table, short_hash);
        if (level == NULL) {
            rb_assert(in);
            level = insert(table, place, make_node(place, PART_LEVEL, short_hash, 0));
        }
        if (level == NULL) {
            return offset;
        }
        offset += token.len + 1;
        const struct rb_slice next = token_at(place->key->subject, offset);
        const uint64_t one =
            rb_token_is_star(next) || rb_token_is_tail(next) ? LEVEL_WILD : LEVEL_LITERAL;
        if (in) {
            atomic_fetch_add(&level->word, one);
        } else if (atomic_fetch_sub(&level->word, one) == one) {
            drop(table, place, level);
        }
    }
    return end;
}

/* Makes a node with the word 0; NULL: memory refused. */
static struct shared_node *add_subject(struct rb_interest_table *table,
                                       const struct interest_position *place, enum node_part part)
{
    const struct rb_slice subject = place->key->subject;
    const size_t counted = count_levels(table, place, subject.len, true);
    struct shared_node *node =
        counted < subject.len ? NULL
                              : make_node(place, part, (uint32_t)(place->hash >> 32), subject.len);
    if (node != NULL) {
        memcpy(node->text, subject.ptr, subject.len);
    }
    node = insert(table, place, node);
    if (node == NULL) {
        (void)count_levels(table, place, counted, false);
    } else if (table->counts[node->kind]++ == 0) {
        atomic_fetch_or(&table->kinds, 1u << node->kind);
    }
    return node;
}

static void drop_subject_if_empty(struct rb_interest_table *table,
                                  const struct interest_position *place, struct shared_node *node)
{
    if (atomic_load(&node->word) != 0) {
        return;
    }
    if (--table->counts[node->kind] == 0) {
        atomic_fetch_and(&table->kinds, ~(1u << node->kind));
    }
    drop(table, place, node);
    (void)count_levels(table, place, place->key->subject.len, false);
}

/* Makes an item with the word 0; NULL: memory refused. */
static struct shared_node *add_item(struct rb_interest_table *table,
                                    const struct interest_position *place)
{
    const struct rb_interest_key *key = place->key;
    struct shared_node *head = find_subject(place, head_part(key->queue));
    head = head != NULL ? head : add_subject(table, place, head_part(key->queue));
    if (head == NULL) {
        return NULL;
    }
    const size_t len = key->queue.len + key->origin.len;
    struct shared_node *node =
        make_node(place, PART_ITEM, item_hash(place), sizeof(struct item) + len);
    const uint64_t first = atomic_load(&head->word);
    if (node != NULL) {
        struct item *item = item_of(node);
        *item = (struct item){
            first,     &head->word, head, (uint32_t)key->queue.len, (uint16_t)key->origin.len,
            key->flags
        };
        struct rb_writer out = rb_writer_over(item->text, len);
        rb_write_slice(&out, key->queue);
        rb_write_slice(&out, key->origin);
    }
    node = insert(table, place, node);
    if (node == NULL) {
        drop_subject_if_empty(table, place, head);
        return NULL;
    }
    if (first != 0) {
        item_of(node_at(first))->before = &item_of(node)->next;
    }
    atomic_store(&head->word, (uintptr_t)node);
    return node;
}

static void drop_item(struct rb_interest_table *table, const struct interest_position *place,
                      struct shared_node *node)
{
    const struct item *item = item_of(node);
    struct shared_node *head = item->head;
    const uint64_t next = atomic_load(&item->next);
    if (next != 0) {
        item_of(node_at(next))->before = item->before;
    }
    atomic_store(item->before, next);
    drop(table, place, node);
    drop_subject_if_empty(table, place, head);
}

/* Weights */

static size_t weights_bytes(uint32_t count)
{
    return sizeof(struct weights) + count * sizeof(struct rb_peer_weight);
}

static void weigh_item(struct rb_interest_user *user, struct shared_node *node, uint32_t dest,
                       uint32_t weight)
{
    struct rb_peer_weight one, all[RB_DESTS_MAX];
    uint32_t old_count, count = 0;
    const uint64_t old_word = atomic_load(&node->word);
    const struct rb_peer_weight *old = weights_in(old_word, &one, &old_count);
    for (uint32_t i = 0; i < old_count; i++) {
        if (old[i].dest != dest) {
            all[count++] = old[i];
        }
    }
    if (weight > 0) {
        all[count++] = (struct rb_peer_weight){ dest, weight };
    }
    uint64_t word = count == 0 ? 0 : (uint64_t)all[0].weight << 32 | all[0].dest << 1 | 1;
    if (count > 1) {
        struct weights *weights = rb_interest_take(user, weights_bytes(count), true);
        weights->count = count;
        memcpy(weights->items, all, count * sizeof(all[0]));
        word = (uintptr_t)weights;
    }
    atomic_store(&node->word, word);
    if (old_count > 1) {
        rb_interest_give(user, (void *)(uintptr_t)old_word, weights_bytes(old_count));
    }
}

enum rb_err rb_interest_set(struct rb_interest_user *user, struct rb_interest_table *table,
                            const struct rb_interest_key *key, uint32_t dest, uint32_t weight,
                            struct rb_interest_sum *ret_before)
{
    rb_assert(dest < RB_DESTS_MAX && (has_item(key) || weight <= 1));
    const struct interest_position place = place_of(user, table, key);
    const enum node_part part = dest < RB_DEST_PEERS ? PART_SHARDS : PART_PEERS;
    struct shared_node *node = has_item(key) ? find_item(&place) : find_subject(&place, part);
    *ret_before = (struct rb_interest_sum){ 0 };
    add_up(node, dest, ret_before);
    if (ret_before->of_dest == weight) {
        return RB_OK;
    }
    if (node == NULL) {
        node = has_item(key) ? add_item(table, &place) : add_subject(table, &place, part);
    }
    if (node == NULL) {
        return RB_ERR_MEMORY;
    }
    if (!has_item(key)) {
        atomic_fetch_xor(&node->word, UINT64_C(1) << dest % 64);
        drop_subject_if_empty(table, &place, node);
    } else {
        weigh_item(user, node, dest, weight);
        if (atomic_load(&node->word) == 0) {
            drop_item(table, &place, node);
        }
    }
    if (part == PART_PEERS && key->kind != RB_OF_GATEWAYS &&
        (weight == 0 || ret_before->of_dest == 0)) {
        atomic_fetch_add(&table->routed_count, weight == 0 ? UINT32_MAX : 1);
    }
    if (key->kind < RB_OF_WATCHERS) {
        rb_interest_stamp(user->common, table, key->subject, place.wildcard, place.hash);
    }
    return RB_OK;
}

/* The whole table */

struct interest_visitor {
    rb_interest_visit visit;
    void *ctx;
    uint32_t steps;
};

static void visit_node(void *ctx, struct shared_node *node)
{
    struct interest_visitor *visitor = ctx;
    struct rb_interest_sum sum = { 0 };
    visitor->steps++;
    if (node->kind < RB_OF_WATCHERS && (node->part <= PART_PEERS || node->part == PART_ITEM)) {
        add_up(node, 0, &sum);
    }
    if (rb_dests_any(sum.dests)) {
        const struct rb_interest_key key = key_of_node(node);
        visitor->visit(visitor->ctx, &key, sum.dests);
    }
}

bool rb_interest_walk_on(struct rb_interest_user *user, const struct rb_interest_table *table,
                         struct rb_interest_walk *walk, rb_interest_visit visit, void *ctx,
                         uint32_t *steps)
{
    struct interest_visitor visitor = { visit, ctx, 0 };
    rb_interest_read_begin(user);
    for (; walk->part < 2 && visitor.steps < *steps; visitor.steps++) {
        walk->cursor = rb_interest_scan(table, walk->part, walk->cursor, visit_node, &visitor);
        walk->part += walk->cursor == 0;
    }
    rb_interest_read_end(user);
    *steps -= visitor.steps < *steps ? visitor.steps : *steps;
    if (walk->part < 2) {
        return true;
    }
    *walk = (struct rb_interest_walk){ 0 };
    return false;
}

void rb_interest_init(struct rb_interest_table *table, uint32_t salt)
{
    (void)pthread_mutex_init(&table->lock, NULL);
    table->salt = salt;
}

static void free_interest_node(struct shared_node *node)
{
    const uint64_t word = atomic_load(&node->word);
    if (node->part == PART_ITEM && word % 2 == 0) {
        free((void *)(uintptr_t)word);
    }
    free(node);
}

void rb_interest_deinit(struct rb_interest_table *table)
{
    rb_interest_free_slots(table, false, free_interest_node);
    rb_interest_free_slots(table, true, free_interest_node);
    (void)pthread_mutex_destroy(&table->lock);
}
