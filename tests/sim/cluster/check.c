/* check.c - what must have arrived at a quiet point, when all links are up and nothing moves.
 *
 * A plain subscription that was there during the whole epoch got every message that it wants, unless
 * a link between the two nodes was cut, or a node on the way paused for long or ended. Of a queue
 * group that nobody left, one member did.
 */
#include <string.h>

#include "world.h"

/* ---- messages ---- */

static bool is_stable(const struct world *w, const struct client *client,
                      const struct subscription *sub)
{
    return client->conn.peer != NULL && !sub->ended && sub->born < w->epoch;
}

/** A member was there all the time, and no node that may have one was out of reach. */
static bool group_owes(const struct world *w, const struct client *from, uint32_t subject,
                       uint32_t queue)
{
    bool stable = false;
    for (uint32_t i = 0; i < w->plan.node_count; i++) {
        if (topology_is_hurt(w, from->node, i)) {
            return false;
        }
    }
    for (uint32_t i = 0; i < w->client_count; i++) {
        const struct client *to = &w->clients[i];
        for (uint32_t j = 0; j < to->sub_count && to->account == from->account; j++) {
            const struct subscription *sub = &to->subs[j];
            stable |= sub->queue == queue && is_stable(w, to, sub) &&
                      pattern_takes(sub->pattern, subject);
        }
    }
    return stable && !w->left[from->account][queue];
}

static void check_publication(struct world *w, uint32_t number)
{
    const struct publication *pub = &w->pubs[number];
    const struct client *from = &w->clients[pub->publisher];
    if (from->conn.peer == NULL) {
        return; /* may have been lost with its connection */
    }
    for (uint32_t i = 0; i < w->client_count; i++) {
        const struct client *to = &w->clients[i];
        for (uint32_t j = 0; j < to->sub_count && to->account == from->account; j++) {
            const struct subscription *sub = &to->subs[j];
            if (sub->queue != PLAIN || !is_stable(w, to, sub) ||
                topology_is_hurt(w, from->node, to->node) ||
                !pattern_takes(sub->pattern, pub->subject)) {
                continue;
            }
            w->totals->owed++;
            if (!subscription_has_got(w, sub, number)) {
                seed_fail(&w->seed, "c%u.%u on %s at n%u did not get %u on %s from c%u at n%u", i,
                          j + 1, patterns[sub->pattern], to->node, number, subjects[pub->subject],
                          pub->publisher, from->node);
            }
        }
    }
    for (uint32_t queue = 0; queue < QUEUES; queue++) {
        if (pub->queue_got[queue] == 0 && group_owes(w, from, pub->subject, queue)) {
            seed_fail(&w->seed, "nobody of queue group %s of A%u got %u on %s from c%u at n%u",
                      queues[queue], from->account, number, subjects[pub->subject], pub->publisher,
                      from->node);
        }
    }
}

/* ---- epochs ---- */

static void begin_epoch(struct world *w)
{
    memset(w->hurt, 0, sizeof(w->hurt));
    memset(w->left, 0, sizeof(w->left));
    w->epoch++;
    w->epoch_pub = w->pub_count;
    w->totals->quiet_points++;
    for (uint32_t i = 0; i < w->client_count; i++) {
        struct client *client = &w->clients[i];
        for (uint32_t j = 0; j < client->sub_count; j++) {
            struct subscription *sub = &client->subs[j];
            if (sub->got_cap > 0) {
                memset(sub->got, 0, sub->got_cap * sizeof(*sub->got));
            }
            if (!sub->ended && sub->max > 0 && sub->queue != PLAIN) {
                w->left[client->account][sub->queue] = true; /* it will, some time */
            }
        }
    }
}

void check_quiet(struct world *w)
{
    for (uint32_t i = w->epoch_pub; i < w->pub_count && !w->seed.failed; i++) {
        check_publication(w, i);
    }
    if (!w->seed.failed && w->plan.lanes) {
        lanes_check(w);
    }
    if (!w->seed.failed) {
        topology_check(w);
    }
    if (w->seed.failed) {
        return;
    }
    begin_epoch(w);
    seed_trace(&w->seed, "quiet point: epoch %u begins", w->epoch);
}
