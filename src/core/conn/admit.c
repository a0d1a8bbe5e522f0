/* admit.c - see admit.h. */
#include "core/conn/admit.h"

#include "base/number.h"
#include "core/conn/sockets.h"

/* Parts of the pool that stay free; those of JetStream lie between the two (js/space.c). */
#define EARLY_PARTS 6u
#define LATE_PARTS 32u
#define MUCH_PARTS 16u /* of the budget */
#define SUBSCRIPTION_BYTES 256u
#define FEW_SUBSCRIPTIONS 16u
#define BUDGET_BYTES_PER_PLACE (2u << 20)
#define PLACES_MIN 4u
#define PLACES_MAX 256u
#define RESERVED_IDLE_NS UINT64_C(10000000000)

static uint64_t equal_budget(const struct rb_core *core)
{
    return rb_budget_total(core->budget) / core->options.shard_count;
}

static bool clients_take_much(const struct rb_core *core)
{
    return rb_counter_get(&core->stats.conns) * (sizeof(struct rb_conn) + RB_SOCKET_IDLE_BYTES) +
               rb_counter_get(&core->stats.subs) * SUBSCRIPTION_BYTES >
           equal_budget(core) / MUCH_PARTS;
}

/* Invariant 1. */
static bool clients_may_grow(const struct rb_core *core)
{
    return rb_budget_has_room(core->budget, EARLY_PARTS) ||
           (rb_budget_has_room(core->budget, LATE_PARTS) && !clients_take_much(core));
}

void rb_admit_leave(struct rb_conn *conn)
{
    conn->core->reserved_count -= rb_admit_is_reserved(conn);
    rb_list_remove(&conn->reserved_link);
}

static void close_idle_reserved(struct rb_core *core)
{
    for (uint32_t left = core->reserved_count / 2; left > 0; left--) {
        struct rb_conn *const conn =
            RB_CONTAINER(rb_list_pop(&core->reserved), struct rb_conn, reserved_link);
        const bool idle = conn->in_msgs + conn->out_msgs == 0 ||
                          core->now_ns - conn->active_ns >= RESERVED_IDLE_NS;
        rb_list_append(&core->reserved, &conn->reserved_link);
        if (idle && rb_conn_open(conn)) {
            rb_admit_leave(conn);
            if (conn->connected) {
                rb_conn_send_err(conn, "maximum connections exceeded");
            }
            rb_conn_want_end(conn, RB_CLOSE_MAX_CONNS, !conn->connected);
        }
    }
}

bool rb_admit_client(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    if (clients_may_grow(core)) {
        if (core->reserved_count > 0) { /* there is room for that one, too */
            rb_admit_leave(RB_CONTAINER(core->reserved.next, struct rb_conn, reserved_link));
        }
        return true;
    }
    if (core->reserved_count <
        rb_min(rb_max(equal_budget(core) / BUDGET_BYTES_PER_PLACE, PLACES_MIN), PLACES_MAX)) {
        rb_list_append(&core->reserved, &conn->reserved_link);
        core->reserved_count++;
        return true;
    }
    rb_conn_report_memory(conn, RB_GROWTH_CONNECTIONS, "is refused");
    close_idle_reserved(core);
    return false;
}

bool rb_admit_subscription(const struct rb_conn *conn)
{
    const struct rb_core *const core = conn->core;
    return clients_may_grow(core) ||
           (conn->subs.count < FEW_SUBSCRIPTIONS &&
            (rb_admit_is_reserved(conn) || rb_budget_has_room(core->budget, LATE_PARTS) ||
             !clients_take_much(core)));
}
