/* interest.c - at a quiet point, every shard of every node knows what every other node of the
 * cluster wants: no less, and nothing of one that is gone.
 */
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "cluster/members/members.h"
#include "core/account/share.h"
#include "world.h"

/** What a node wants. */
struct wish {
    char account[32], subject[64], queue[32];
    uint32_t node, weight;
};

struct wishes {
    struct wish *items;
    uint32_t count, cap;
};

static void add_wish(struct wishes *wishes, struct rb_slice account, struct rb_slice subject,
                     struct rb_slice queue, uint32_t node, uint32_t weight)
{
    if (weight == 0 || rb_queue_kind(queue) == RB_QUEUE_LOCAL) {
        return;
    }
    wishes->items =
        sim_grow(wishes->items, &wishes->cap, wishes->count + 1, sizeof(*wishes->items));
    bool plain = queue.len == 0 || queue.ptr[0] == ' ';
    struct wish *wish = &wishes->items[wishes->count++];
    memset(wish, 0, sizeof(*wish));
    (void)snprintf(wish->account, sizeof(wish->account), "%.*s", RB_S_ARG(account));
    (void)snprintf(wish->subject, sizeof(wish->subject), "%.*s", RB_S_ARG(subject));
    if (!plain) {
        (void)snprintf(wish->queue, sizeof(wish->queue), "%.*s", RB_S_ARG(queue));
    }
    wish->node = node;
    wish->weight = plain ? 0 : weight;
}

/** By everything but the weight. */
static int compare_key(const struct wish *a, const struct wish *b)
{
    return memcmp(a, b, offsetof(struct wish, weight));
}

static int compare_wish(const void *left, const void *right)
{
    return compare_key(left, right);
}

/** Sorted, and those of several shards put together. */
static void sum_up(struct wishes *wishes)
{
    uint32_t count = 0;
    if (wishes->count > 0) {
        qsort(wishes->items, wishes->count, sizeof(*wishes->items), compare_wish);
    }
    for (uint32_t i = 0; i < wishes->count; i++) {
        if (count > 0 && compare_key(&wishes->items[count - 1], &wishes->items[i]) == 0) {
            wishes->items[count - 1].weight += wishes->items[i].weight;
        } else {
            wishes->items[count++] = wishes->items[i];
        }
    }
    wishes->count = count;
}

struct look {
    struct world *w;
    const struct rb_account *account;
    uint32_t node;
    uint32_t nodes[RB_PEERS_MAX]; /* by number of the peer; PLAIN: nobody */
    struct wishes *own, *known;
};

static void see(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                const uint32_t *remote_weight)
{
    struct look *look = ctx;
    add_wish(look->own, look->account->name, subject, queue, look->node, local);
}

static void see_peers(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    struct look *look = ctx;
    for (uint64_t rest = dests.peers; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        if (look->nodes[peer] == PLAIN) {
            seed_fail(&look->w->seed, "n%u has interest in %.*s of peer %u, which is gone",
                      look->node, RB_S_ARG(key->subject), peer);
        }
        add_wish(look->known, look->account->name, key->subject, key->queue, look->nodes[peer],
                 rb_account_weights(look->account, key, RB_DEST_PEERS + peer).of_dest);
    }
}

static void look_at_shard(struct look *look, uint32_t shard)
{
    struct rb_core *core = rb_shard_core(look->w->nodes[look->node].shards[shard]);
    bool more = true;
    for (uint32_t slot = 0; more; slot++) {
        struct rb_interest_walk walk = { 0 };
        uint32_t steps = UINT32_MAX;
        look->account = rb_account_in_slot(core, slot, &more);
        if (look->account != NULL && look->account->sublist != NULL) {
            rb_sublist_each(look->account->sublist, see, look);
        }
        if (look->account != NULL) {
            (void)rb_account_walk_table(look->account, &walk, see_peers, look, &steps);
        }
    }
}

/** The numbers that a node has given to the others. */
static void find_peers(struct look *look)
{
    const struct world *w = look->w;
    memset(look->nodes, 0xff, sizeof(look->nodes));
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        uint32_t peer = rb_members_peer(w->nodes[look->node].shared.members,
                                        rb_slice_text(w->nodes[i].shared.server_id));
        if (i != look->node && peer < RB_PEERS_MAX) {
            look->nodes[peer] = i;
        }
    }
}

static void say_difference(struct world *w, uint32_t node, uint32_t shard, const struct wish *own,
                           const struct wish *known)
{
    const struct wish *wish = own == NULL ? known : own;
    seed_fail(&w->seed, "n%u.%u thinks n%u wants '%s' '%s' of %s %s, not %s (%u, %u)", node, shard,
              wish->node, wish->subject, wish->queue, wish->account,
              known == NULL ? "never" : "so much", own == NULL ? "never" : "so much",
              known == NULL ? 0 : known->weight, own == NULL ? 0 : own->weight);
}

/** Both are sorted; what the node itself wants is left out. */
static void compare(struct world *w, uint32_t node, uint32_t shard, const struct wishes *own,
                    const struct wishes *known)
{
    uint32_t at = 0;
    for (uint32_t i = 0; i < own->count && !w->seed.failed; i++) {
        const struct wish *wish = &own->items[i];
        if (wish->node == node) {
            continue;
        }
        const struct wish *next = at < known->count ? &known->items[at] : NULL;
        int order = next == NULL ? -1 : compare_key(wish, next);
        if (order != 0 || wish->weight != next->weight) {
            say_difference(w, node, shard, order <= 0 ? wish : NULL, order >= 0 ? next : NULL);
        }
        at++;
    }
    if (at < known->count) {
        say_difference(w, node, shard, NULL, &known->items[at]);
    }
}

/** What the clients believe to have; `own` has the server's subscriptions, too, which are plain. */
static void compare_clients(struct world *w, const struct wishes *own)
{
    struct wishes believed = { 0 };
    char account[8], subject[32];
    for (uint32_t i = 0; i < w->client_count; i++) {
        const struct client *client = &w->clients[i];
        (void)snprintf(account, sizeof(account), "A%u", client->account);
        for (uint32_t j = 0; client->conn.peer != NULL && j < client->sub_count; j++) {
            const struct subscription *sub = &client->subs[j];
            if (!sub->ended) {
                add_wish(&believed, rb_slice_text(account), rb_slice_text(patterns[sub->pattern]),
                         rb_slice_text(sub->queue == PLAIN ? "" : queues[sub->queue]), client->node,
                         1);
            }
        }
        for (uint32_t j = 0; client->conn.peer != NULL && j < client->bulk; j++) {
            (void)snprintf(subject, sizeof(subject), "bulk.%u", j);
            add_wish(&believed, rb_slice_text(account), rb_slice_text(subject), RB_S(""),
                     client->node, 1);
        }
    }
    sum_up(&believed);
    uint32_t at = 0;
    for (uint32_t i = 0; i < own->count && !w->seed.failed; i++) {
        const struct wish *wish = &own->items[i];
        if (wish->subject[0] == '$' || wish->account[0] != 'A') {
            continue;
        }
        const struct wish *next = at < believed.count ? &believed.items[at] : NULL;
        if (next == NULL || compare_key(wish, next) != 0 || wish->weight != next->weight) {
            seed_fail(&w->seed, "n%u wants '%s' '%s' of %s %u times, its clients do not",
                      wish->node, wish->subject, wish->queue, wish->account, wish->weight);
        }
        at++;
    }
    if (at < believed.count && !w->seed.failed) {
        seed_fail(&w->seed, "n%u does not want '%s' '%s' of %s, its clients do",
                  believed.items[at].node, believed.items[at].subject, believed.items[at].queue,
                  believed.items[at].account);
    }
    free(believed.items);
}

static void check_interest(struct world *w)
{
    struct wishes own = { 0 }, known[NODES_MAX][SHARDS_MAX];
    memset(known, 0, sizeof(known));
    for (uint32_t node = 0; node < w->plan.node_count; node++) {
        struct look look = { .w = w, .node = node, .own = &own };
        find_peers(&look);
        for (uint32_t shard = 0; shard < w->nodes[node].shard_count; shard++) {
            look.known = &known[node][shard];
            look_at_shard(&look, shard);
            sum_up(look.known);
        }
    }
    sum_up(&own);
    compare_clients(w, &own);
    for (uint32_t node = 0; node < w->plan.node_count; node++) {
        for (uint32_t shard = 0; shard < w->nodes[node].shard_count; shard++) {
            if (!w->seed.failed) {
                compare(w, node, shard, &own, &known[node][shard]);
            }
            free(known[node][shard].items);
        }
    }
    free(own.items);
}

/** No connection is left over, of a client or between nodes. */
static void check_conns(struct world *w)
{
    for (uint32_t node = 0; node < w->plan.node_count; node++) {
        uint32_t count = 0, expected = 0;
        for (uint32_t i = 0; i < w->plan.node_count; i++) {
            expected += i == node ? 0 : node_route_count(&w->nodes[node], &w->nodes[i]);
        }
        for (uint32_t shard = 0; shard < w->nodes[node].shard_count; shard++) {
            count += rb_sim_transport_conn_count(w->nodes[node].transports[shard]);
        }
        for (uint32_t i = 0; i < w->client_count; i++) {
            expected += w->clients[i].conn.peer != NULL && w->clients[i].node == node;
        }
        expected += lanes_conn_count(&w->nodes[node]);
        if (count != expected) {
            seed_fail(&w->seed, "n%u has %u connections, not %u", node, count, expected);
        }
    }
}

void topology_check(struct world *w)
{
    check_interest(w);
    check_conns(w);
}
