/* js_lanes.c - see js_lanes.h. */
#include "js/home/home.h"
#include "js_lanes.h"

#include <stdlib.h>
#include <string.h>

#include "ringbus/check.h"

#define LANE_BYTES (1u << 20) /* that a lane holds before it is full */

struct js_packet {
    struct js_packet *next;
    uint64_t at;
    uint32_t len;
    uint8_t bytes[];
};

static bool listens(const struct js_lanes_end *end)
{
    if (end->rig == NULL) {
        return end->peers != NULL && *end->peers != NULL;
    }
    return end->rig->js != NULL && end->rig->js->peers != NULL;
}

static struct rb_replication_user user_of(const struct js_lanes_end *end)
{
    return end->rig == NULL ? rb_js_peers_user(*end->peers) : rb_js_replication_user(end->rig->js);
}

static enum rb_err send(void *ctx, struct rb_home_id to, enum rb_channel number,
                        const struct rb_slice *parts, uint32_t part_count)
{
    struct js_lanes_end *end = ctx;
    struct js_lanes *all = end->all;
    uint32_t from = end->number;
    uint32_t other = 0;
    while (other < all->count && all->end[other].node != to.node) {
        other++;
    }
    if (other == all->count || to.home != 0 || !all->joined[from][other]) {
        return RB_ERR_STALE;
    }
    struct js_lane *lane = &all->lanes[from][other][number];
    size_t len = 0;
    for (uint32_t i = 0; i < part_count; i++) {
        len += parts[i].len;
    }
    rb_assert(len <= RB_REPLICATION_FRAME_MAX);
    if (lane->bytes > 0 && lane->bytes + len > LANE_BYTES) {
        lane->told_full = true;
        return RB_ERR_FULL;
    }
    struct js_packet *packet = malloc(sizeof(*packet) + len);
    rb_assert(packet != NULL);
    packet->next = NULL;
    packet->len = 0;
    packet->at = *all->seed->now_ns + 1 + rb_env_random(&all->seed->draw) % all->delay_max_ns;
    for (uint32_t i = 0; i < part_count; i++) {
        if (parts[i].len > 0) {
            memcpy(packet->bytes + packet->len, parts[i].ptr, parts[i].len);
        }
        packet->len += (uint32_t)parts[i].len;
    }
    if (all->watch != NULL) {
        all->watch(all, from, number, rb_slice_of(packet->bytes, packet->len));
    }
    if (lane->last != NULL && packet->at < lane->last->at) {
        packet->at = lane->last->at;
    }
    *(lane->first == NULL ? &lane->first : &lane->last->next) = packet;
    lane->last = packet;
    lane->bytes += packet->len;
    all->end[other].coming_count++;
    return RB_OK;
}

struct rb_replication js_lanes_add(struct js_lanes *all, uint64_t node, struct js_rig *rig,
                                   uint64_t *due)
{
    rb_assert(all->count < JS_LANES_MAX);
    struct js_lanes_end *end = &all->end[all->count];
    *end = (struct js_lanes_end){ all, all->count++, node, rig, NULL, due };
    return (struct rb_replication){ end, send };
}

static struct js_packet *take(struct js_lanes_end *receiver, struct js_lane *lane)
{
    struct js_packet *packet = lane->first;
    lane->first = packet->next;
    lane->last = lane->first == NULL ? NULL : lane->last;
    lane->bytes -= packet->len;
    receiver->coming_count--;
    return packet;
}

void js_lanes_deliver(struct js_lanes *all, uint32_t to)
{
    if (!listens(&all->end[to])) {
        return;
    }
    struct rb_replication_user user = user_of(&all->end[to]);
    for (uint32_t from = 0; from < all->count; from++) {
        for (uint32_t i = 0; i < RB_CHANNEL_COUNT && !all->cut[from][to]; i++) {
            struct js_lane *lane = &all->lanes[from][to][i];
            while (lane->first != NULL && lane->first->at <= *all->seed->now_ns) {
                struct js_packet *packet = take(&all->end[to], lane);
                seed_stir(all->seed, packet->len);
                all->heard_at[from][to] = packet->at;
                user.take(user.ctx, (struct rb_home_id){ all->end[from].node, 0 },
                          (enum rb_channel)i, rb_slice_of(packet->bytes, packet->len));
                free(packet);
            }
            const struct js_lanes_end *sender = &all->end[from];
            if (lane->told_full && lane->bytes < LANE_BYTES / 2 && listens(sender)) {
                struct rb_replication_user other = user_of(sender);
                lane->told_full = false;
                other.room(other.ctx, (struct rb_home_id){ all->end[to].node, 0 },
                           (enum rb_channel)i);
                *sender->due = 0;
            }
        }
    }
}

uint64_t js_lanes_due(const struct js_lanes *all, uint32_t to)
{
    uint64_t due = UINT64_MAX;
    for (uint32_t from = 0; from < all->count && all->end[to].coming_count > 0; from++) {
        for (uint32_t i = 0; i < RB_CHANNEL_COUNT && !all->cut[from][to]; i++) {
            const struct js_packet *first = all->lanes[from][to][i].first;
            due = first != NULL && first->at < due ? first->at : due;
        }
    }
    return due;
}

static void tell(struct js_lanes *all, uint32_t to, uint32_t of, uint32_t count)
{
    if (listens(&all->end[to])) {
        struct rb_replication_user user = user_of(&all->end[to]);
        user.changed(user.ctx, all->end[of].node, count);
        *all->end[to].due = 0;
    }
}

static void lose(struct js_lanes *all, uint32_t from, uint32_t to)
{
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        struct js_lane *lane = &all->lanes[from][to][i];
        while (lane->first != NULL) {
            free(take(&all->end[to], lane));
        }
        bool told_full = lane->told_full;
        lane->told_full = false;
        if (told_full && listens(&all->end[from])) {
            struct rb_replication_user user = user_of(&all->end[from]);
            user.room(user.ctx, (struct rb_home_id){ all->end[to].node, 0 }, (enum rb_channel)i);
        }
    }
}

void js_lanes_break(struct js_lanes *all, uint32_t a, uint32_t b, bool told)
{
    lose(all, a, b);
    lose(all, b, a);
    if (told && all->joined[a][b]) {
        all->joined[a][b] = all->joined[b][a] = false;
        tell(all, a, b, 0);
        tell(all, b, a, 0);
    }
}

bool js_lanes_may_join(const struct js_lanes *all, uint32_t a, uint32_t b)
{
    return a != b && !all->joined[a][b] && listens(&all->end[a]) && listens(&all->end[b]);
}

void js_lanes_join(struct js_lanes *all, uint32_t a, uint32_t b)
{
    if (js_lanes_may_join(all, a, b)) {
        all->joined[a][b] = all->joined[b][a] = true;
        tell(all, a, b, 1);
        tell(all, b, a, 1);
    }
}

void js_lanes_join_all(struct js_lanes *all)
{
    for (uint32_t a = 0; a < all->count; a++) {
        for (uint32_t b = 0; b < a; b++) {
            js_lanes_join(all, a, b);
        }
    }
}

void js_lanes_hurt(struct js_lanes *all, const struct js_lanes_faults *faults, void *ctx)
{
    struct seed *seed = all->seed;
    uint32_t a = seed_below(seed, all->count), b = seed_below(seed, all->count);
    if (seed_maybe(seed, faults->one_way_cut)) {
        all->cut[a][b] = !all->cut[a][b];
        sim_fault_note(seed, all->cut[a][b] ? FAULT_ONE_WAY_CUT : FAULT_NONE, "end %u to %u", a, b);
    }
    if (seed_maybe(seed, faults->cut)) {
        a = faults->victim == NULL ? a : faults->victim(ctx);
        sim_fault_note(seed, FAULT_CUT, "end %u", a);
        for (uint32_t i = 0; i < all->count; i++) {
            all->cut[a][i] = all->cut[i][a] = true;
        }
    }
    if (seed_maybe(seed, faults->heal)) {
        sim_fault_note(seed, FAULT_NONE, "all lanes");
        memset(all->cut, 0, sizeof(all->cut));
    }
    if (a != b && seed_maybe(seed, faults->breaks)) {
        sim_fault_note(seed, FAULT_BREAK, "ends %u and %u", a, b);
        js_lanes_break(all, a, b, seed_chance(seed, 500));
    }
    if (seed_maybe(seed, faults->join)) {
        js_lanes_join(all, a, b);
    }
}
