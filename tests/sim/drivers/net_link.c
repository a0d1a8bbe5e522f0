/* net_link.c - links between nodes, one per direction: cut, slowed, restored.
 *
 * Bytes held back by a cut link are due at RB_SIM_HELD, in order after earlier bytes; they get
 * their time when the link is restored.
 */
#include "sim/drivers/net_inside.h"

#include "ringbus/check.h"
#include "base/number.h"

uint64_t rb_sim_arrival(struct rb_sim_net *net, const struct rb_sim_lane *lane)
{
    return rb_max(lane->last_due_ns, net->now_ns + rb_sim_draw_delay(net) + lane->link.delay_ns);
}

uint64_t rb_sim_transfer_ns(const struct rb_sim_lane *lane, size_t len)
{
    uint64_t rate = lane->link.bytes_per_s;
    return rate == 0 || lane->link.cut ? 0 : len * UINT64_C(1000000000) / rate;
}

bool rb_sim_is_cut(const struct rb_sim_cable *cable)
{
    return cable->lane[0].link.cut || cable->lane[1].link.cut;
}

static void hold_lane(struct rb_sim_lane *lane, uint64_t now_ns)
{
    for (struct rb_sim_chunk *chunk = lane->first; chunk != NULL; chunk = chunk->next) {
        chunk->due_ns = chunk->due_ns > now_ns ? RB_SIM_HELD : chunk->due_ns;
    }
    if (lane->end_ns > now_ns && lane->end_ns != RB_SIM_NEVER) {
        lane->end_ns = RB_SIM_HELD;
    }
}

static void release_lane(struct rb_sim_net *net, struct rb_sim_lane *lane)
{
    for (struct rb_sim_chunk *chunk = lane->first; chunk != NULL; chunk = chunk->next) {
        if (chunk->due_ns == RB_SIM_HELD) {
            chunk->due_ns = lane->last_due_ns =
                rb_sim_arrival(net, lane) + rb_sim_transfer_ns(lane, chunk->len);
        }
    }
    if (lane->end_ns == RB_SIM_HELD) {
        rb_sim_end_lane(net, lane);
    }
}

static void relink(struct rb_sim_net *net, struct rb_sim_cable *cable, struct rb_sim_lane *lane,
                   struct rb_sim_link link)
{
    bool was_cut = lane->link.cut;
    lane->link = link;
    if (link.cut && !was_cut) {
        hold_lane(lane, net->now_ns);
    } else if (!link.cut && was_cut) {
        release_lane(net, lane);
    }
    if (cable->accept_ns != RB_SIM_NEVER && rb_sim_is_cut(cable)) {
        cable->accept_ns = RB_SIM_HELD;
    } else if (cable->accept_ns == RB_SIM_HELD) {
        cable->accept_ns = rb_sim_arrival(net, &cable->lane[1]);
    }
}

/** The side of the cable at node `to`; -1: the cable does not join these two nodes. */
static int reader_at(const struct rb_sim_cable *cable, uint32_t from, uint32_t to)
{
    if (cable->from_node == from && cable->node == to) {
        return 1;
    }
    return cable->from_node == to && cable->node == from ? 0 : -1;
}

void rb_sim_net_set_link(struct rb_sim_net *net, uint32_t from, uint32_t to,
                         struct rb_sim_link link)
{
    rb_assert(from < RB_SIM_NODES_MAX && to < RB_SIM_NODES_MAX);
    net->links[from][to] = link;
    for (struct rb_list *at = net->cables.next; at != &net->cables; at = at->next) {
        struct rb_sim_cable *cable = RB_CONTAINER(at, struct rb_sim_cable, at_net);
        int side = reader_at(cable, from, to);
        if (side >= 0) {
            relink(net, cable, &cable->lane[side], link);
        }
    }
}

void rb_sim_net_break(struct rb_sim_net *net, uint32_t a, uint32_t b)
{
    for (struct rb_list *at = net->cables.next; at != &net->cables; at = at->next) {
        struct rb_sim_cable *cable = RB_CONTAINER(at, struct rb_sim_cable, at_net);
        if (reader_at(cable, a, b) >= 0) {
            cable->fault = true;
            rb_sim_break_cable(net, cable);
        }
    }
}
