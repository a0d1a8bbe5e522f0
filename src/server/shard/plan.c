/* plan.c - see plan.h.
 *
 * 1. Light work moves only to a lower shard, and only if the peaks of both leave that one far from busy.
 * 2. A busy shard gives a unit away only if the other shard has clearly less without it.
 * 3. A shard that works counts with its peak. The shares of units are guesses, so work could else return at once.
 * 4. Connections do not gather while their shard keeps work that would draw them back. */
#include "server/shard/plan.h"

#include <stdlib.h>

#define GATHERED_MAX 600u
#define NEAR_MAX 650u
#define MARGIN 100u
#define WAYS_MAX 4u

static uint64_t total_work(const struct rb_plan *plan)
{
    uint64_t total = 1 + plan->other_work;
    for (uint32_t i = 0; i < plan->item_count; i++) {
        total += plan->items[i].work;
    }
    return total;
}

/* ---- a busy shard ---- */

static uint32_t find_head(struct rb_plan_item *items, uint32_t at)
{
    while (items[at].head != at) {
        at = items[at].head = items[items[at].head].head;
    }
    return at;
}

static void weigh_units(struct rb_plan *plan)
{
    for (uint32_t i = 0; i < plan->item_count; i++) {
        plan->units[i] = (struct rb_plan_unit){ .head = i };
    }
    for (uint32_t i = 0; i < plan->item_count; i++) {
        plan->items[i].head = find_head(plan->items, i);
        plan->units[plan->items[i].head].work += plan->items[i].work;
    }
}

static int heavier_first(const void *a, const void *b)
{
    const struct rb_plan_unit *const first = a, *const second = b;
    return first->work != second->work ? (first->work < second->work ? 1 : -1)
                                       : (int)first->head - (int)second->head;
}

/* A unit that is most of the load would make any shard busy, so its items part. */
static void make_units(struct rb_plan *plan, uint64_t total)
{
    struct rb_plan_item *const items = plan->items;
    for (uint32_t i = 0; i < plan->item_count; i++) {
        if (items[i].movable && items[i].partner < plan->item_count) {
            items[i].head = find_head(items, items[i].partner);
        }
    }
    weigh_units(plan);
    for (uint32_t i = 0; i < plan->item_count; i++) {
        items[i].head = plan->units[items[i].head].work > total / 4 * 3 ? i : items[i].head;
    }
    weigh_units(plan);
    qsort(plan->units, plan->item_count, sizeof(*plan->units), heavier_first);
}

/* Invariant 3. */
static uint32_t weight_of(const struct rb_plan_shard *shard)
{
    return shard->load < RB_PLAN_IDLE ? shard->load : shard->peak;
}

/* The shard with most time that is not among `taken`; else the own one. Shard 0 has the quiet work. */
static uint32_t find_helper(const struct rb_plan *plan, uint64_t taken)
{
    uint32_t best = plan->self, best_rank = UINT32_MAX;
    for (uint32_t i = 0; i < plan->shard_count; i++) {
        const struct rb_plan_shard *const shard = &plan->shards[i];
        const uint32_t rank = (weight_of(shard) + (i == 0 ? RB_PLAN_IDLE : 0)) / MARGIN;
        if ((taken >> i & 1) == 0 && !shard->claimed && !shard->crowded && rank < best_rank &&
            weight_of(shard) + 2 * MARGIN < plan->shards[plan->self].load) {
            best = i;
            best_rank = rank;
        }
    }
    return best;
}

/* Deals the units out, the heaviest first, each to the shard with the least work. */
static void spread(struct rb_plan *plan, uint64_t total)
{
    const uint32_t load = plan->shards[plan->self].load;
    const uint64_t margin = total * MARGIN / load;
    struct {
        uint32_t shard;
        uint64_t work;
    } ways[WAYS_MAX] = { { plan->self, plan->other_work } };
    uint32_t count = 1;
    for (uint64_t taken = 0; count < plan->ways && count < WAYS_MAX; count++) {
        const uint32_t helper = find_helper(plan, taken);
        if (helper == plan->self) {
            break;
        }
        taken |= UINT64_C(1) << helper;
        const uint32_t its = weight_of(&plan->shards[helper]);
        ways[count].shard = helper;
        ways[count].work = its < MARGIN ? 0 : total * its / load + margin; /* invariant 2 */
    }
    make_units(plan, total);
    for (uint32_t i = 0; i < plan->item_count; i++) {
        ways[0].work += plan->items[plan->units[i].head].movable ? 0 : plan->units[i].work;
    }
    bool stays = !plan->clears && ways[0].work < margin; /* the heaviest would only change places */
    for (uint32_t i = 0; i < plan->item_count && plan->units[i].work > 0; i++) {
        struct rb_plan_item *const head = &plan->items[plan->units[i].head];
        uint32_t least = 0;
        for (uint32_t way = count - 1; way > 0 && !stays; way--) {
            least = ways[way].work <= ways[least].work ? way : least;
        }
        if (head->movable) {
            head->to = ways[least].shard;
            ways[least].work += plan->units[i].work;
            stays = false;
        }
    }
    for (uint32_t i = 0; i < plan->item_count; i++) {
        plan->items[i].to = plan->items[plan->items[i].head].to;
    }
}

/* ---- a shard with time to spare ---- */

static bool send_to(struct rb_plan *plan, struct rb_plan_item *item, uint32_t to)
{
    struct rb_plan_shard *const shard = &plan->shards[to];
    if (!item->movable || shard->claimed || shard->crowded || plan->shards[plan->self].crowded ||
        shard->room[item->kind] == 0) {
        return false;
    }
    shard->room[item->kind]--;
    item->to = to;
    return true;
}

/* Invariants 1 and 4. False: nothing moves. */
static bool gather(struct rb_plan *plan, uint32_t to)
{
    bool moves = false, anchored = false;
    for (uint32_t i = 0; i < plan->item_count; i++) {
        struct rb_plan_item *const item = &plan->items[i];
        const bool leaves = item->kind == RB_MOVE_STREAM && send_to(plan, item, to);
        anchored |= item->kind == RB_MOVE_STREAM ? !leaves : !item->movable;
        moves |= leaves;
    }
    for (uint32_t i = 0; i < plan->item_count && !anchored; i++) {
        moves |= plan->items[i].kind == RB_MOVE_CONN && send_to(plan, &plan->items[i], to);
    }
    return moves;
}

static void follow_sources(struct rb_plan *plan, uint64_t total)
{
    for (uint32_t i = 0; i < plan->item_count; i++) {
        struct rb_plan_item *const item = &plan->items[i];
        const uint32_t share = 1 + (uint32_t)(plan->shards[plan->self].peak * item->work / total);
        if (item->source < plan->shard_count && item->source != plan->self &&
            plan->shards[item->source].peak + share <= NEAR_MAX &&
            send_to(plan, item, item->source)) {
            plan->shards[item->source].peak += share;
        }
    }
}

enum rb_move_reason rb_plan_make(struct rb_plan *plan)
{
    for (uint32_t i = 0; i < plan->item_count; i++) {
        plan->items[i].to = plan->self;
        plan->items[i].head = i;
    }
    if (plan->ways > 0) {
        spread(plan, total_work(plan));
        return RB_MOVE_BUSY;
    }
    for (uint32_t to = 0; to < plan->self && to < plan->shard_count; to++) {
        /* Waiting for a claimed shard saves a second move. */
        if (plan->shards[to].peak + plan->shards[plan->self].peak <= GATHERED_MAX &&
            (plan->shards[to].claimed || gather(plan, to))) {
            return RB_MOVE_LIGHT;
        }
    }
    follow_sources(plan, total_work(plan));
    return RB_MOVE_NEAR;
}
