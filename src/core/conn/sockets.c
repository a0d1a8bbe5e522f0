/* sockets.c - see sockets.h. */
#include "core/conn/sockets.h"

#include "base/number.h"
#include "core/conn/buffers.h"

#define GRAIN_PARTS 16u
#define GRAIN_MIN 2048u
#define GRAIN_MAX (1u << 20)
#define SEND_PARTS 8u
#define WINDOW_PARTS 4u
#define WINDOW_MAX (1u << 30)
#define UNSENT_BYTES (16u << 10)
#define SEND_BYTES_MIN 4096u
#define INPUT_PARTS 16u /* invariant 5 */
#define INPUT_BYTES_MAX (4u << 20)

static bool counts_sockets(const struct rb_core *core)
{
    return core->buffers.ample_bytes > 0 && core->transport->ops->usage != NULL;
}

static void set_grain(struct rb_core *core)
{
    const uint64_t part =
        rb_budget_total(core->budget) / GRAIN_PARTS / (uint64_t)(*core->conn_count + 1);
    core->buffers.grain_bytes = (uint32_t)rb_min(rb_max(part, GRAIN_MIN), GRAIN_MAX);
}

/* What the buffers of all shards have, and could borrow. */
static uint64_t buffer_room(const struct rb_core *core)
{
    return core->budget->pool->buffer_bytes + core->budget->spare_bytes;
}

/* Charges the budget if `kept` bytes stay free. Else the bytes only raise the pressure, since a debt
 * would take the reserve for applying. */
static void charge_sockets(struct rb_core *core, uint64_t before, uint64_t bytes, uint64_t kept)
{
    const uint64_t uncharged = rb_min(before, core->buffers.uncharged_bytes);
    core->buffers.uncharged_bytes -= uncharged;
    rb_budget_give(core->budget, before - uncharged);
    if (bytes > 0 &&
        (rb_budget_left(core->budget) < bytes + kept || !rb_budget_take(core->budget, bytes))) {
        core->buffers.uncharged_bytes += bytes;
    }
}

static void count_usage(struct rb_conn *conn, struct rb_socket_usage usage)
{
    struct rb_core *const core = conn->core;
    struct rb_budget_pool *const pool = core->budget->pool;
    struct rb_conn_buffers *const own = &conn->buffers;
    const uint64_t before = (uint64_t)own->send_bytes + own->receive_bytes;
    const uint64_t bytes = (uint64_t)usage.send_bytes + usage.receive_bytes;
    charge_sockets(core, before, bytes,
                   rb_min(rb_budget_total(core->budget) / INPUT_PARTS, INPUT_BYTES_MAX));
    core->buffers.other_bytes += bytes - before;
    if (usage.send_bytes != own->send_bytes) {
        pool->send_bytes += (uint64_t)usage.send_bytes - own->send_bytes;
    }
    if (usage.window_bytes != own->window_bytes) {
        pool->window_bytes += (uint64_t)usage.window_bytes - own->window_bytes;
        pool->window_count += (uint64_t)(usage.window_bytes > 0) - (own->window_bytes > 0);
    }
    own->send_bytes = usage.send_bytes;
    own->receive_bytes = usage.receive_bytes;
    own->window_bytes = usage.window_bytes;
}

void rb_sockets_add(struct rb_conn *conn)
{
    if (conn->core->buffers.ample_bytes > 0) {
        set_grain(conn->core);
    }
    if (counts_sockets(conn->core)) {
        charge_sockets(conn->core, 0, RB_SOCKET_IDLE_BYTES, 0);
    }
}

void rb_sockets_remove(struct rb_conn *conn)
{
    if (counts_sockets(conn->core)) {
        count_usage(conn, (struct rb_socket_usage){ 0 });
        charge_sockets(conn->core, RB_SOCKET_IDLE_BYTES, 0, 0);
    }
}

/* Invariant 4. A limit stays until the equal part has doubled or halved. */
static void fit_window(struct rb_conn *conn)
{
    const struct rb_budget_pool *const pool = conn->core->budget->pool;
    struct rb_conn_buffers *const own = &conn->buffers;
    const uint64_t all = buffer_room(conn->core) / WINDOW_PARTS;
    const uint32_t part = (uint32_t)rb_min(
        rb_max(all / rb_max(pool->window_count, 1), RB_SOCKET_WINDOW_MIN), WINDOW_MAX);
    uint32_t limit = conn->client.window_limit_bytes;
    if (own->window_bytes == 0 || (limit > 0 && part / 2 > limit)) {
        limit = 0;
    } else if (limit > 0 ? part < limit / 2
                         : pool->window_bytes > all && own->window_bytes > part / 2) {
        limit = part;
    }
    if (limit != conn->client.window_limit_bytes) {
        conn->client.window_limit_bytes = limit;
        rb_transport_limit(conn->core->transport, conn->id, RB_SOCKET_WINDOW, limit);
    }
}

/* Invariant 3. */
static void fit_unsent(struct rb_conn *conn, bool limits)
{
    if (limits != conn->client.limits_unsent) {
        conn->client.limits_unsent = limits;
        rb_transport_limit(conn->core->transport, conn->id, RB_SOCKET_UNSENT,
                           limits ? UNSENT_BYTES : 0);
    }
}

bool rb_sockets_measure(struct rb_conn *conn, bool rests)
{
    struct rb_conn_buffers *const own = &conn->buffers;
    own->moved_bytes = 0;
    set_grain(conn->core);
    if (conn->move.state > RB_CONN_PAUSES) {
        return true; /* two shards must not set its limits */
    }
    if (!counts_sockets(conn->core)) {
        return false;
    }
    struct rb_socket_usage usage = rb_transport_usage(conn->core->transport, conn->id);
    if ((rests && usage.receive_bytes == 0) ||
        (usage.window_bytes <= RB_SOCKET_WINDOW_MIN && conn->client.window_limit_bytes == 0)) {
        usage.window_bytes = 0;
    }
    count_usage(conn, usage);
    fit_window(conn);
    return usage.send_bytes > 0 || usage.receive_bytes > 0 || usage.window_bytes > 0;
}

uint32_t rb_sockets_admit(struct rb_conn *conn, uint32_t bytes)
{
    const struct rb_core *const core = conn->core;
    const struct rb_conn_buffers *const own = &conn->buffers;
    rb_buffers_watch(conn);
    (void)rb_sockets_measure(conn, false);
    if (!counts_sockets(core)) {
        return bytes;
    }
    const uint64_t all = buffer_room(core) / SEND_PARTS;
    fit_unsent(conn, core->budget->pool->send_bytes + bytes >
                         (conn->client.limits_unsent ? all / 2 : all));
    if (conn->client.limits_unsent) {
        const uint64_t part = all / core->options.shard_count / core->buffers.watched_count;
        bytes = (uint32_t)rb_min(bytes, rb_max(part, SEND_BYTES_MIN));
    }
    count_usage(conn, (struct rb_socket_usage){ .send_bytes = own->send_bytes + bytes,
                                                .receive_bytes = own->receive_bytes,
                                                .window_bytes = own->window_bytes });
    return bytes;
}
