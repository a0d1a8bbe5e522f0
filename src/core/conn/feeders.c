/* feeders.c - see feeders.h. */
#include "core/conn/feeders.h"

#include "core/conn/conn.h"
#include "core/conn/state.h"
#include "core/gates.h"

#define NAMED_COUNT 256u /* a power of two */

struct feeder_key {
    uint64_t cid; /* of the link; 0: a window of this shard */
    uint64_t id;
};

/* Invariant 2. */
struct held_feeder {
    struct feeder_key key;
    struct rb_list item;         /* of core->conn_room->feeders.all */
    struct rb_list windows;      /* that wait for it */
    struct rb_feeder_link *link; /* NULL: it is a window */
    struct rb_gate pace, stop;   /* copies */
    enum rb_hold hold;           /* as the peer knows it */
};

/* A notice that this shard has sent. It spares further ones, and the gates of a fan-out. */
struct rb_named_feeder {
    uint64_t cid, since_ns;
    uint32_t id, openings;
    uint8_t shard, hold;
};

static uint64_t link_hash(const void *item)
{
    return rb_map_hash_number(((const struct rb_feeder_link *)item)->conn->client.cid);
}

static bool link_equal(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct rb_feeder_link *)item)->conn->client.cid, key.ptr, key.len) == 0;
}

static struct held_feeder *find_held(const struct rb_core *core, struct feeder_key key)
{
    const struct rb_slice bytes = rb_slice_of(&key, sizeof(key));
    return rb_map_find(&core->conn_room->feeders.held, rb_slice_hash(bytes), bytes);
}

/* Invariant 1. */
static uint32_t salted_id(struct rb_core *core, uint64_t first, uint64_t second)
{
    if (core->conn_room->feeders.salt == 0) {
        core->conn_room->feeders.salt = rb_env_random(core->env);
    }
    const uint64_t words[] = { core->conn_room->feeders.salt, first, second };
    return 1 + (uint32_t)(rb_slice_hash(rb_slice_of(words, sizeof(words))) % RB_FEEDER_ID);
}

uint32_t rb_feeders_id(struct rb_core *core, const struct rb_origin *origin)
{
    return origin->kind == RB_ORIGIN_CLIENT || origin->feeder != 0
               ? salted_id(core, origin->cid, origin->feeder & ~RB_FEEDER_SLOWED)
               : 0;
}

/* Receivers */

void rb_feeders_release(struct rb_core *core, struct rb_gate *gate)
{
    if (gate->ticket == 0) {
        return;
    }
    rb_gates_open(core->gates, gate->ticket);
    const uint64_t others = (gate->shards | rb_gates_watchers(core->gates)) &
                            ~(UINT64_C(1) << core->options.shard_index);
    for (uint64_t rest = others; rest != 0; rest &= rest - 1) {
        rb_transport_wake(core->transport, (uint32_t)__builtin_ctzll(rest));
    }
    gate->ticket = gate->shards = 0;
}

/* False: the shard has no gate left, and the next message tries again. */
static bool close_gate(struct rb_core *core, struct rb_gate *gate, enum rb_hold hold,
                       uint32_t shard)
{
    if (gate->ticket != 0 && rb_gates_is_paced(gate->ticket) != (hold == RB_HOLD_PACE)) {
        rb_feeders_release(core, gate);
    }
    if (gate->ticket == 0) {
        gate->ticket = (hold == RB_HOLD_PACE ? rb_gates_close_paced : rb_gates_close_for_receiver)(
            core->gates, core->options.shard_index);
    }
    gate->shards |= (uint64_t)(gate->ticket != 0) << shard;
    return gate->ticket != 0;
}

static bool hold_connection(struct rb_core *core, struct rb_gate *gate, enum rb_hold hold,
                            const struct rb_origin *origin)
{
    const uint64_t held = hold == RB_HOLD_PACE
                              ? rb_gates_ask_paced(core->gates, origin->cid)
                              : rb_gates_ask(core->gates, origin->shard, origin->cid);
    if (held != 0 || !close_gate(core, gate, hold, origin->shard)) {
        return false;
    }
    rb_gates_name(core->gates, gate->ticket, origin->shard, origin->cid);
    rb_gates_set_named_ns(core->gates, origin->cid, rb_env_now(core->env));
    return true;
}

static bool hold_by_notice(struct rb_core *core, struct rb_gate *gate, enum rb_hold hold,
                           const struct rb_origin *origin)
{
    struct rb_feeders *const feeders = &core->conn_room->feeders;
    if (feeders->named == NULL &&
        (feeders->named = rb_alloc(core->budget, NAMED_COUNT * sizeof(*feeders->named))) == NULL) {
        return false;
    }
    const uint32_t id = origin->feeder & RB_FEEDER_ID;
    struct rb_named_feeder *const named = &feeders->named[(id + hold) % NAMED_COUNT];
    if (named->id == id && named->cid == origin->cid && named->shard == origin->shard &&
        named->hold == hold && named->since_ns <= gate->since_ns &&
        named->openings == rb_gates_openings(core->gates)) { /* invariant 3 */
        return false;
    }
    if (!close_gate(core, gate, hold, origin->shard)) {
        return false;
    }
    const struct rb_feeder_notice notice = {
        .cid = origin->cid, .ticket = gate->ticket, .since_ns = gate->since_ns, .id = id
    };
    const uint32_t openings = rb_gates_openings(core->gates);
    if (origin->shard == core->options.shard_index) {
        rb_feeders_notice(core, &notice);
    } else if (!core->shards.hold(core->shards.ctx, origin->shard, &notice)) {
        return false;
    }
    *named = (struct rb_named_feeder){ .cid = origin->cid,
                                       .since_ns = gate->since_ns,
                                       .id = id,
                                       .openings = openings,
                                       .shard = origin->shard,
                                       .hold = (uint8_t)hold };
    return true;
}

bool rb_feeders_hold(struct rb_core *core, struct rb_gate *gate, enum rb_hold hold,
                     const struct rb_origin *origin)
{
    return core->gates != NULL &&
           (origin->feeder == 0 ? hold_connection : hold_by_notice)(core, gate, hold, origin);
}

bool rb_feeders_were_slowed(const struct rb_core *core, const struct rb_msg *msg)
{
    return msg->origin.feeder != 0
               ? (msg->origin.feeder & RB_FEEDER_SLOWED) != 0
               : msg->published_ns > rb_gates_named_ns(core->gates, msg->origin.cid);
}

/* The feeder's shard */

static void tell_peer(const struct held_feeder *held)
{
    struct rb_conn *const conn = held->link->conn;
    uint8_t line[RB_ROUTE_FEEDER_LINE_MAX];
    if (rb_conn_open(conn)) {
        rb_conn_write(
            conn, rb_slice_of(line, rb_route_put_hold(line, (uint32_t)held->key.id, held->hold)));
        rb_conn_written(conn);
    }
}

static void forget_held(struct rb_core *core, struct held_feeder *held)
{
    (void)rb_map_remove(&core->conn_room->feeders.held,
                        rb_map_hash_of(&core->conn_room->feeders.held, held), held);
    rb_list_remove(&held->item);
    if (held->link != NULL) {
        held->link->held_count--;
    }
    for (struct rb_list *item; (item = rb_list_pop(&held->windows)) != NULL;) {
        const struct rb_window *const window = RB_CONTAINER(item, struct rb_window, link);
        window->opened(window->ctx);
    }
    rb_free(core->budget, held, sizeof(*held));
}

/* Follows the gates, and ends the entry when they are open. */
static void follow_gates(struct rb_core *core, struct held_feeder *held)
{
    const enum rb_hold hold = rb_gates_is_closed(core->gates, held->stop.ticket)   ? RB_HOLD_STOP
                              : rb_gates_is_closed(core->gates, held->pace.ticket) ? RB_HOLD_PACE
                                                                                   : RB_HOLD_NONE;
    if (hold != held->hold && held->link != NULL) {
        held->hold = hold;
        tell_peer(held);
    }
    if (hold == RB_HOLD_NONE) {
        forget_held(core, held);
    }
}

/* NULL: its link has ended or has too many, or memory is refused. */
static struct held_feeder *add_held(struct rb_core *core, struct feeder_key key)
{
    struct rb_feeders *const feeders = &core->conn_room->feeders;
    struct rb_feeder_link *const link = rb_map_find(&feeders->links, rb_map_hash_number(key.cid),
                                                    rb_slice_of(&key.cid, sizeof(key.cid)));
    if (key.cid != 0 && (link == NULL || link->held_count == RB_HOLDS_OF_LINK_MAX)) {
        return NULL;
    }
    struct held_feeder *const held = rb_alloc(core->budget, sizeof(*held));
    if (held == NULL) {
        return NULL;
    }
    held->key = key;
    if (rb_map_insert(&feeders->held, rb_map_hash_of(&feeders->held, held), held) != RB_OK) {
        rb_free(core->budget, held, sizeof(*held));
        return NULL;
    }
    rb_list_init(&held->windows);
    rb_list_append(&feeders->all, &held->item);
    held->link = link;
    if (link != NULL && link->held_count++ == 0 && !rb_timer_armed(&feeders->timer)) {
        rb_wheel_arm(&core->wheel, &feeders->timer, core->now_ns + RB_HOLD_REPEAT_NS);
    }
    return held;
}

void rb_feeders_notice(struct rb_core *core, const struct rb_feeder_notice *notice)
{
    const struct feeder_key key = { notice->cid, notice->id };
    struct held_feeder *held = find_held(core, key);
    if (!rb_gates_is_closed(core->gates, notice->ticket) ||
        (held == NULL && (held = add_held(core, key)) == NULL)) {
        return;
    }
    struct rb_gate *const kept = rb_gates_is_paced(notice->ticket) ? &held->pace : &held->stop;
    if (!rb_gates_is_closed(core->gates, kept->ticket) || notice->since_ns < kept->since_ns) {
        *kept = (struct rb_gate){ .ticket = notice->ticket, .since_ns = notice->since_ns };
    }
    follow_gates(core, held);
}

void rb_feeders_review(struct rb_core *core)
{
    struct rb_feeders *const feeders = &core->conn_room->feeders;
    if (feeders->held.count == 0) {
        if (feeders->watches) {
            feeders->watches = false;
            rb_gates_watch(core->gates, core->options.shard_index, false);
        }
        return;
    }
    const uint32_t openings = rb_gates_openings(core->gates); /* before the gates are checked */
    if (openings != feeders->openings) {
        feeders->openings = openings;
        RB_LIST_EACH_SAFE (struct held_feeder, held, &feeders->all, item) {
            follow_gates(core, held);
        }
    }
}

/* Invariant 4. */
static void repeat_holds(struct rb_core *core, struct rb_timer *timer)
{
    RB_LIST_EACH (const struct held_feeder, held, &core->conn_room->feeders.all, item) {
        if (held->link != NULL) {
            tell_peer(held);
            rb_wheel_arm(&core->wheel, timer, core->now_ns + RB_HOLD_REPEAT_NS);
        }
    }
}

void rb_feeders_add_link(struct rb_feeder_link *link, struct rb_conn *conn)
{
    link->conn = conn;
    if (rb_map_insert(&conn->core->conn_room->feeders.links, link_hash(link), link) != RB_OK) {
        link->conn = NULL;
    }
}

void rb_feeders_remove_link(struct rb_feeder_link *link)
{
    if (link->conn == NULL) {
        return;
    }
    struct rb_core *const core = link->conn->core;
    RB_LIST_EACH_SAFE (struct held_feeder, held, &core->conn_room->feeders.all, item) {
        if (held->link == link) {
            forget_held(core, held);
        }
    }
    (void)rb_map_remove(&core->conn_room->feeders.links, link_hash(link), link);
    link->conn = NULL;
}

void rb_window_init(struct rb_window *window, struct rb_account *account,
                    const struct rb_origin *request, struct rb_slice subject)
{
    const uint32_t id = request == NULL ? 0 : rb_feeders_id(account->core, request);
    rb_list_init(&window->link);
    window->ticket = 0;
    window->feeder = RB_FEEDER_WINDOW |
                     (id != 0 ? id : salted_id(account->core, rb_slice_hash(subject), account->id));
}

static struct held_feeder *find_held_window(const struct rb_core *core,
                                            const struct rb_window *window)
{
    return find_held(core, (struct feeder_key){ .id = window->feeder & RB_FEEDER_ID });
}

void rb_window_leave(struct rb_core *core, struct rb_window *window)
{
    const struct held_feeder *const held = find_held_window(core, window);
    if (held != NULL) {
        window->ticket = rb_gates_is_closed(core->gates, held->stop.ticket) ? held->stop.ticket
                                                                            : held->pace.ticket;
    }
    rb_window_cancel(window);
}

void rb_window_arrive(struct rb_core *core, struct rb_window *window)
{
    if (window->ticket == 0) {
        return;
    }
    const struct rb_feeder_notice notice = { .ticket = window->ticket,
                                             .since_ns = core->now_ns,
                                             .id = window->feeder & RB_FEEDER_ID };
    window->ticket = 0;
    core->conn_room->feeders.watches = true;
    rb_gates_watch(core->gates, core->options.shard_index, true);
    rb_feeders_notice(core, &notice);
}

bool rb_window_wait(struct rb_core *core, struct rb_window *window)
{
    if (rb_window_waits(window)) {
        return true;
    }
    struct held_feeder *const held = find_held_window(core, window);
    if (held != NULL) {
        rb_list_append(&held->windows, &window->link);
    }
    return held != NULL;
}

void rb_feeders_init(struct rb_core *core)
{
    struct rb_feeders *const feeders = &core->conn_room->feeders;
    rb_map_init(&feeders->held, core->budget, 0, RB_MAP_BYTES(struct held_feeder, key));
    rb_map_init(&feeders->links, core->budget, 0, RB_MAP_BY(link_equal, link_hash));
    rb_list_init(&feeders->all);
    rb_timer_init(&feeders->timer, RB_TIMER_FEEDERS);
    core->on_timer[RB_TIMER_FEEDERS] = repeat_holds;
}

void rb_feeders_deinit(struct rb_core *core)
{
    struct rb_feeders *const feeders = &core->conn_room->feeders;
    RB_LIST_EACH_SAFE (struct held_feeder, held, &feeders->all, item) {
        forget_held(core, held);
    }
    rb_map_deinit(&feeders->held);
    rb_map_deinit(&feeders->links);
    rb_free(core->budget, feeders->named,
            feeders->named == NULL ? 0 : NAMED_COUNT * sizeof(*feeders->named));
}
