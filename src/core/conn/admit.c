/* admit.c - see admit.h. */
#include "core/conn/admit.h"

#include "base/number.h"
#include "core/conn/sockets.h"
#include "core/conn/state.h"

/* Of the pool. The parts that JetStream leaves free (js/space.c) lie between this and RB_BUDGET_AMPLE_PARTS. */
#define LATE_PARTS 32u
#define MUCH_PARTS 16u /* of the budget */
/* In server and kernel: all leaf nodes get a new subscription at once. */
#define LEAF_OUTPUT_BYTES 4096u
#define FEW_SUBSCRIPTIONS 16u
#define BUDGET_BYTES_PER_PLACE (2u << 20)
#define PLACES_MIN 4u
#define PLACES_MAX 256u
#define RESERVED_NS UINT64_C(10000000000)

static uint64_t equal_budget(const struct rb_core *core)
{
    return rb_budget_total(core->budget) / core->options.shard_count;
}

static bool clients_take_much(const struct rb_core *core)
{
    return rb_counter_get(&core->stats.conns) * (sizeof(struct rb_conn) + RB_SOCKET_IDLE_BYTES) +
               core->conn_room->sub_bytes + core->conn_room->tls_bytes >
           equal_budget(core) / MUCH_PARTS;
}

/* Invariant 1. */
static bool clients_may_grow(const struct rb_core *core)
{
    return rb_budget_is_ample(core->budget) ||
           (rb_budget_has_room(core->budget, LATE_PARTS) && !clients_take_much(core));
}

void rb_admit_leave(struct rb_conn *conn)
{
    conn->core->conn_room->reserved_count -= rb_admit_is_reserved(conn);
    rb_list_remove(&conn->reserved_link);
}

static void close_older_reserved(struct rb_core *core)
{
    const uint64_t wall_ns = core->env->wall_ns(core->env->ctx);
    for (uint32_t left = core->conn_room->reserved_count / 2; left > 0; left--) {
        struct rb_conn *const conn =
            RB_CONTAINER(rb_list_pop(&core->conn_room->reserved), struct rb_conn, reserved_link);
        const bool stays =
            conn->client.in_msgs > 0 && (wall_ns - conn->client.start_wall_ns < RESERVED_NS ||
                                         rb_account_is_system(conn->account));
        rb_list_append(&core->conn_room->reserved, &conn->reserved_link);
        if (!stays && rb_conn_open(conn)) {
            rb_admit_leave(conn);
            if (conn->client.connected) {
                rb_conn_send_err(conn, "maximum connections exceeded");
            }
            rb_conn_want_end(conn, RB_CLOSE_MAX_CONNS, !conn->client.connected);
        }
    }
}

/* The reserves of all shards fill together, and only the first refuses: the next attempt must succeed. */
static bool find_reserved_place(struct rb_core *core)
{
    const uint64_t places =
        rb_min(rb_max(equal_budget(core) / BUDGET_BYTES_PER_PLACE, PLACES_MIN), PLACES_MAX);
    struct rb_budget_pool *const pool = core->budget->pool;
    if (core->conn_room->reserved_count < places) {
        return true;
    }
    close_older_reserved(core);
    if (pool == NULL) {
        return false;
    }
    const bool first = core->conn_room->reserve_round == pool->reserve_round;
    core->conn_room->reserve_round = pool->reserve_round += first;
    return !first && core->conn_room->reserved_count < places;
}

bool rb_admit_client(struct rb_conn *conn)
{
    struct rb_core *const core = conn->core;
    if (clients_may_grow(core)) {
        if (core->conn_room->reserved_count > 0) { /* there is room for that one, too */
            rb_admit_leave(
                RB_CONTAINER(core->conn_room->reserved.next, struct rb_conn, reserved_link));
        }
        return true;
    }
    if (!find_reserved_place(core)) {
        rb_conn_report_memory(conn, RB_GROWTH_CONNECTIONS, "is refused");
        return false;
    }
    rb_list_append(&core->conn_room->reserved, &conn->reserved_link);
    core->conn_room->reserved_count++;
    return true;
}

bool rb_admit_handshake(struct rb_conn *conn)
{
    if (rb_admit_is_reserved(conn) || clients_may_grow(conn->core)) {
        return true;
    }
    if ((conn->client.type & RB_TYPE_LEAF) != 0) {
        rb_conn_report_memory(conn, RB_GROWTH_CONNECTIONS, "is a leaf node, and is refused");
        return false;
    }
    return (conn->client.type & RB_TYPE_LINK) != 0 || rb_admit_client(conn);
}

bool rb_admit_subscription(const struct rb_conn *conn)
{
    const struct rb_core *const core = conn->core;
    return clients_may_grow(core) ||
           (conn->subs.count < FEW_SUBSCRIPTIONS &&
            (rb_admit_is_reserved(conn) || rb_budget_has_room(core->budget, LATE_PARTS) ||
             !clients_take_much(core)));
}

bool rb_admit_leaf_node(const struct rb_core *core, uint64_t count)
{
    const uint64_t output_bytes = count * LEAF_OUTPUT_BYTES;
    return clients_may_grow(core) &&
           (output_bytes < equal_budget(core) / LATE_PARTS ||
            rb_budget_has_room_beside(core->budget, RB_BUDGET_AMPLE_PARTS, output_bytes,
                                      output_bytes * core->options.shard_count));
}

void rb_admit_uncount_in_account(struct rb_conn *conn)
{
    if (conn->account_counted) {
        conn->account_counted = false;
        rb_counter_sub(&conn->account->conn_count, 1);
        atomic_fetch_sub_explicit(&conn->account->record->conns, 1, memory_order_relaxed);
    }
}

void rb_admit_uncount_in_server(struct rb_conn *conn)
{
    if (conn->counted) {
        conn->counted = false;
        atomic_fetch_sub_explicit(conn->core->conn_count, 1, memory_order_relaxed);
    }
}
