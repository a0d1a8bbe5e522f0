/* interest.c - at a quiet point, every server knows exactly what the clients beyond each leaf node
 * link of its site want, so does each shard with such a link, and no connection is left over.
 */
#include <stdio.h>
#include <stdlib.h>

#include "core/account/leaf_interest.h"
#include "core/account/share.h"
#include "sites.h"

/** A subject that clients subscribe to: a pattern, or from PATTERNS on one of those in bulk. */
struct wish {
    uint32_t account, subject, queue;
    char text[32];
};

static bool client_wants(const struct client *client, const struct wish *wish)
{
    if (client->conn.peer == NULL || client->account != wish->account) {
        return false;
    }
    for (uint32_t i = 0; i < client->sub_count; i++) {
        const struct subscription *sub = &client->subs[i];
        if (!sub->ended && sub->pattern == wish->subject && sub->queue == wish->queue) {
            return true;
        }
    }
    return wish->subject >= PATTERNS && wish->subject - PATTERNS < client->bulk;
}

/** Returns the sites whose clients have the wish, one bit each. */
static uint32_t sites_that_want(const struct world *w, const struct wish *wish)
{
    uint32_t sites = 0;
    for (uint32_t i = 0; i < w->client_count; i++) {
        sites |= (uint32_t)client_wants(&w->clients[i], wish)
                 << site_of(&w->plan, w->clients[i].node);
    }
    return sites;
}

/** Returns the neighbours of `own` by a leaf node link on whose side one of `sites` is. */
static uint32_t neighbours_towards(const struct plan *plan, uint32_t own, uint32_t sites)
{
    uint32_t neighbours = 0;
    for (uint32_t site = 0; site < plan->site_count; site++) {
        uint32_t next = site;
        while (plan->sites[next].hub != own && plan->sites[next].hub != next) {
            next = plan->sites[next].hub;
        }
        next = site_is_below(plan, site, own) ? next : plan->sites[own].hub;
        neighbours |= (uint32_t)((sites >> site & 1) != 0 && site != own && next != own) << next;
    }
    return neighbours;
}

/** What the interest table of a node has: the sites for each subject and queue. */
struct table {
    const struct node *node;
    uint32_t (*sites)[QUEUES + 1];
};

/** An origin is a letter and a node's number. */
static uint32_t site_bit(const struct node *node, struct rb_slice origin)
{
    return 1u << site_of(&node->world->plan, (uint32_t)(origin.ptr[1] - '0'));
}

static void note_key(void *ctx, const struct rb_interest_key *key, struct rb_dests dests)
{
    const struct table *table = ctx;
    char text[64];
    uint32_t subject = 0, queue = 0;
    (void)snprintf(text, sizeof(text), "%.*s", RB_S_ARG(key->subject));
    while (subject < PATTERNS && strcmp(text, patterns[subject]) != 0) {
        subject++;
    }
    while (queue < QUEUES && !rb_slice_equal(key->queue, rb_slice_text(queues[queue]))) {
        queue++;
    }
    bool bulk = strncmp(text, "bulk.", 5) == 0;
    if (key->kind == RB_OF_LEAFS && (subject < PATTERNS || bulk)) {
        table->sites[bulk ? PATTERNS + strtoul(text + 5, NULL, 10) : subject][queue] |=
            site_bit(table->node, key->origin);
    }
}

static const struct rb_account *account_of(const struct node *node, uint32_t shard, uint32_t number)
{
    const char name[] = { 'A', (char)('0' + number), '\0' };
    return rb_account_find(rb_shard_core(node->shards[shard]), rb_slice_text(name));
}

static void check_wish(struct world *w, const struct table *tables, const struct wish *wish)
{
    const char *queue = wish->queue == PLAIN ? "" : queues[wish->queue];
    uint32_t sites = sites_that_want(w, wish);
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        uint32_t expected = neighbours_towards(&w->plan, site_of(&w->plan, i), sites);
        uint32_t known =
            tables[i].sites[wish->subject][wish->queue == PLAIN ? QUEUES : wish->queue];
        if (known != expected && rb_core_shares_interest(rb_shard_core(w->nodes[i].shards[0]))) {
            seed_fail(&w->seed, "n%u would send '%s' '%s' of A%u to the sites %#x, not %#x", i,
                      wish->text, queue, wish->account, known, expected);
        }
        for (uint32_t shard = 0; shard < w->nodes[i].shard_count && !w->seed.failed; shard++) {
            const struct rb_account *account = account_of(&w->nodes[i], shard, wish->account);
            bool linked = account->leaf_interest != NULL && account->leaf_interest->conns != NULL;
            uint32_t count, copied = 0;
            struct rb_sub_ref **refs = rb_leaf_interest_entries(account, rb_slice_text(wish->text),
                                                                rb_slice_text(queue), &count);
            while (count > 0) {
                copied |= site_bit(&w->nodes[i],
                                   rb_leaf_origin_name(rb_leaf_entry_of(refs[--count])->origin));
            }
            if (copied != (linked ? expected : 0)) {
                seed_fail(&w->seed, "n%u.%u has copied '%s' '%s' of A%u for the sites %#x of %#x",
                          i, shard, wish->text, queue, wish->account, copied, expected);
            }
        }
    }
}

static void check_interest(struct world *w, uint32_t account)
{
    struct table tables[NODES_MAX];
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        struct rb_interest_walk walk = { 0 };
        uint32_t steps = UINT32_MAX;
        tables[i] = (struct table){ &w->nodes[i],
                                    calloc(PATTERNS + w->plan.bulk_max, sizeof(*tables[i].sites)) };
        (void)rb_account_walk_table(account_of(&w->nodes[i], 0, account), &walk, note_key,
                                    &tables[i], &steps);
    }
    for (uint32_t subject = 0; subject < PATTERNS + w->plan.bulk_max; subject++) {
        struct wish wish = { .account = account, .subject = subject, .queue = PLAIN };
        if (subject < PATTERNS) {
            (void)snprintf(wish.text, sizeof(wish.text), "%s", patterns[subject]);
        } else {
            (void)snprintf(wish.text, sizeof(wish.text), "bulk.%u", subject - PATTERNS);
        }
        check_wish(w, tables, &wish);
        for (wish.queue = 0; subject < PATTERNS && wish.queue < QUEUES; wish.queue++) {
            check_wish(w, tables, &wish);
        }
    }
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        free(tables[i].sites);
    }
}

/* Both ends of each link are counted where it is dialled, or at the leaf node. */
static void check_conns(struct world *w)
{
    const struct plan *plan = &w->plan;
    uint32_t count = 0, expected = 0;
    for (uint32_t i = 0; i < plan->node_count; i++) {
        uint32_t own = site_of(plan, i);
        const struct site *site = &plan->sites[own];
        expected += 2 * (site->hub == own ? plan->gateway_count - 1 : ACCOUNTS);
        for (uint32_t other = site->first; other < site->first + site->count; other++) {
            expected += other == i ? 0 : node_route_count(&w->nodes[i], &w->nodes[other]);
        }
        for (uint32_t shard = 0; shard < w->nodes[i].shard_count; shard++) {
            count += rb_sim_transport_conn_count(w->nodes[i].transports[shard]);
        }
    }
    for (uint32_t i = 0; i < w->client_count; i++) {
        expected += w->clients[i].conn.peer != NULL;
    }
    if (count != expected) {
        seed_fail(&w->seed, "the nodes have %u connections, not %u", count, expected);
    }
}

void topology_check(struct world *w)
{
    for (uint32_t account = 0; account < ACCOUNTS; account++) {
        check_interest(w, account);
    }
    check_conns(w);
}
