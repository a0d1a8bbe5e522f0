/* holds.c - see holds.h. */
#include "cluster/link/holds.h"

#include "core/conn/conn.h"
#include "proto/protocol.h"

struct peer_hold {
    struct rb_list item; /* of by_expiry */
    struct rb_gate gate;
    uint64_t expires_ns;
    uint32_t id;
    enum rb_hold hold;
};

static struct peer_hold *find_hold(const struct rb_holds *holds, uint32_t id)
{
    const struct rb_slice key = rb_slice_of(&id, sizeof(id));
    return holds->by_id.count == 0 ? NULL : rb_map_find(&holds->by_id, rb_slice_hash(key), key);
}

static void end_hold(struct rb_holds *holds, struct rb_core *core, struct peer_hold *hold)
{
    rb_feeders_release(core, &hold->gate);
    (void)rb_map_remove(&holds->by_id, rb_map_hash_of(&holds->by_id, hold), hold);
    rb_list_remove(&hold->item);
    rb_free(core->budget, hold, sizeof(*hold));
}

/* Invariant 2. */
static void expire_holds(struct rb_core *core, struct rb_timer *timer)
{
    struct rb_holds *const holds = RB_CONTAINER(timer, struct rb_holds, timer);
    RB_LIST_EACH_SAFE (struct peer_hold, hold, &holds->by_expiry, item) {
        if (hold->expires_ns > core->now_ns) {
            rb_wheel_arm(&core->wheel, timer, hold->expires_ns);
            return;
        }
        end_hold(holds, core, hold);
    }
}

void rb_holds_begin(struct rb_holds *holds, struct rb_core *core, uint32_t protocol)
{
    holds->peer_knows = rb_protocol_has(protocol, RB_FEATURE_RINGBUS);
    rb_map_init(&holds->by_id, core->budget, RB_HOLDS_OF_LINK_MAX,
                RB_MAP_BYTES(struct peer_hold, id));
    rb_list_init(&holds->by_expiry);
    rb_timer_init(&holds->timer, RB_TIMER_HOLDS);
    core->on_timer[RB_TIMER_HOLDS] = expire_holds;
}

void rb_holds_end(struct rb_holds *holds, struct rb_core *core)
{
    rb_feeders_remove_link(&holds->feeders);
    if (!holds->peer_knows) {
        return;
    }
    RB_LIST_EACH_SAFE (struct peer_hold, hold, &holds->by_expiry, item) {
        end_hold(holds, core, hold);
    }
    rb_wheel_disarm(&core->wheel, &holds->timer);
    rb_map_deinit(&holds->by_id);
    holds->peer_knows = false;
}

/* NULL: the link has too many, or memory is refused. */
static struct peer_hold *add_hold(struct rb_holds *holds, struct rb_core *core, uint32_t id)
{
    struct peer_hold *const hold = rb_alloc(core->budget, sizeof(*hold));
    if (hold == NULL) {
        return NULL;
    }
    hold->id = id;
    hold->gate.since_ns = core->now_ns;
    rb_list_init(&hold->item);
    if (rb_map_insert(&holds->by_id, rb_map_hash_of(&holds->by_id, hold), hold) != RB_OK) {
        rb_free(core->budget, hold, sizeof(*hold));
        return NULL;
    }
    return hold;
}

static void take_hold(struct rb_holds *holds, struct rb_core *core, uint32_t id, enum rb_hold how)
{
    struct peer_hold *hold = find_hold(holds, id);
    if (hold != NULL && hold->hold != how) {
        end_hold(holds, core, hold);
        hold = NULL;
    }
    if (how == RB_HOLD_NONE || (hold == NULL && (hold = add_hold(holds, core, id)) == NULL)) {
        return;
    }
    hold->hold = how;
    hold->expires_ns = core->now_ns + RB_HOLD_EXPIRY_NS;
    rb_list_remove(&hold->item);
    rb_list_append(&holds->by_expiry, &hold->item);
    if (!rb_timer_armed(&holds->timer)) {
        rb_wheel_arm(&core->wheel, &holds->timer, hold->expires_ns);
    }
}

void rb_holds_take(struct rb_holds *holds, struct rb_conn *conn, const struct rb_route_op *op)
{
    if (op->kind == RB_ROUTE_FROM) {
        holds->peer_tag = (op->feeder & RB_FEEDER_ID) == 0 ? 0 : op->feeder;
        if (holds->feeders.conn == NULL) {
            rb_feeders_add_link(&holds->feeders, conn);
        }
    } else if (holds->peer_knows) {
        take_hold(holds, conn->core, op->feeder, op->hold);
    }
}

/* Invariant 1. True: the feeder was held back already when it published the message. */
static bool apply_hold(struct peer_hold *hold, struct rb_conn *conn, const struct rb_msg *msg)
{
    struct rb_core *const core = conn->core;
    if (core->gates == NULL || (core->options.no_fast_producer_stall && !rb_msg_has_window(msg))) {
        return false;
    }
    conn->stall.count += rb_feeders_hold(core, &hold->gate, hold->hold, &msg->origin);
    return rb_feeders_were_slowed(core, msg);
}

void rb_holds_write_from(struct rb_holds *holds, struct rb_conn *conn, const struct rb_msg *msg)
{
    const struct rb_origin *const origin = &msg->origin;
    if (origin->cid != holds->cid || origin->feeder != holds->feeder) {
        holds->cid = origin->cid;
        holds->feeder = origin->feeder;
        holds->id = rb_feeders_id(conn->core, origin);
    }
    struct peer_hold *const hold = holds->id == 0 ? NULL : find_hold(holds, holds->id);
    const uint32_t tag = holds->id | (origin->feeder & RB_FEEDER_WINDOW) |
                         (hold != NULL && apply_hold(hold, conn, msg) ? RB_FEEDER_SLOWED : 0);
    if (tag != holds->tag) {
        uint8_t line[RB_ROUTE_FEEDER_LINE_MAX];
        holds->tag = tag;
        rb_conn_write(conn, rb_slice_of(line, rb_route_put_from(line, tag)));
    }
}
