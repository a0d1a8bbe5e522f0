/* lane_dial.c - dials the connections on which this home sends frames.
 *
 *   send() --> dials at once --failed, lost--> pauses, then dials again, as long as it is used
 *
 * 1. The pause is a tenth of a second at first, then twice the time before, up to 4 s. A connection
 *    that lasted sets it back.
 * 2. A peer is dialled where its routes go: at the address that this server dialled, else at the
 *    one that the peer's INFO has, or that it connected from (lane_login.c).
 * 3. A way outlives its peer until its connection has ended, and the result of a lookup that was
 *    on the way has come.
 */
#include "cluster/replication/replicator_inside.h"
#include "ringbus/check.h"

#define PAUSE_NS UINT64_C(100000000)
#define PAUSE_MAX_NS (40 * PAUSE_NS)
#define LASTED_NS (100 * PAUSE_NS)
#define CONNECT_NS (20 * PAUSE_NS) /* for the TCP connection */
/** Failures in a row before the log says so: the first may be due to a server that joins and does
 * not know this one yet. */
#define SAY_FROM 4

struct rb_lane_way *rb_lane_way_make(struct rb_lane_home *home, struct rb_lane_peer *peer,
                                     enum rb_channel lane)
{
    struct rb_lane_way *way = rb_alloc(home->cluster->core->budget, sizeof(*way));
    if (way != NULL) {
        way->home = home;
        way->peer = peer;
        way->lane = lane;
        rb_timer_init(&way->timer, RB_TIMER_LANE);
    }
    return way;
}

/* Frees a way without a peer, if nothing else uses it. */
static void free_unused(struct rb_lane_way *way)
{
    if (way->peer == NULL && way->conn == NULL && way->lookup == NULL) {
        rb_free(way->home->cluster->core->budget, way, sizeof(*way));
    }
}

void rb_lane_way_end(struct rb_lane_way *way)
{
    rb_wheel_disarm(&way->home->cluster->core->wheel, &way->timer);
    way->peer = NULL;
    if (way->lookup != NULL && rb_lookup_cancel(way->lookup)) {
        way->lookup = NULL;
        way->home->looking--;
    }
    if (way->conn != NULL) {
        rb_conn_want_end(&way->conn->route->conn, RB_CLOSE_ROUTE_REMOVED, true);
    }
    free_unused(way);
}

/* Dials again after a pause, if the user still sends, or waits for room. */
static void pause_way(struct rb_lane_way *way)
{
    struct rb_core *core = way->home->cluster->core;
    uint64_t pause = PAUSE_NS;
    for (uint32_t i = 1; i < way->attempts && pause < PAUSE_MAX_NS; i++) {
        pause *= 2;
    }
    pause = pause > PAUSE_MAX_NS ? PAUSE_MAX_NS : pause;
    if (way->waiting != 0 || core->now_ns - way->used_ns < RB_LANE_IDLE_NS) {
        rb_wheel_arm(&core->wheel, &way->timer,
                     core->now_ns + pause + rb_env_below(core->env, (uint32_t)(pause / 8)));
    }
}

static void try_again(struct rb_lane_way *way, const char *why)
{
    struct rb_core *core = way->home->cluster->core;
    uint64_t skipped;
    way->attempts++;
    if (way->attempts >= SAY_FROM &&
        rb_log_limit_pass(&way->home->fail_limit, core->now_ns, &skipped)) {
        rb_log_err(core->log,
                   "Error trying to connect to %s for frames (attempt %u): %s (%llu more since the "
                   "last line)",
                   way->peer->name, way->attempts, why, (unsigned long long)skipped);
    }
    pause_way(way);
}

static void dial_now(struct rb_lane_way *way, const struct rb_addr *addr)
{
    struct rb_cluster *cluster = way->home->cluster;
    struct rb_core *core = cluster->core;
    struct rb_conn_id id;
    enum rb_err err = rb_transport_connect(core->transport, addr, &id);
    if (err != RB_OK) {
        try_again(way, rb_err_text(err));
        return;
    }
    struct rb_route *route = rb_route_make(cluster, id, addr, NULL);
    if (route == NULL) {
        (void)rb_transport_close(core->transport, id);
        try_again(way, rb_err_text(RB_ERR_MEMORY));
        return;
    }
    route->conn.quiet =
        way->attempts != SAY_FROM - 1 || way->astray > 0; /* the log has the details once */
    way->conn = rb_lane_attach(way->home, route);
    if (way->conn == NULL) {
        rb_conn_want_end(&route->conn, RB_CLOSE_MEMORY, true);
        try_again(way, rb_err_text(RB_ERR_MEMORY));
        return;
    }
    way->conn->way = way;
    route->parser.require_connect = false;
    rb_wheel_arm(&core->wheel, &route->conn.timer, core->now_ns + CONNECT_NS);
}

static void take_addrs(void *owner, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_lane_way *way = owner;
    way->lookup = NULL;
    way->home->looking--;
    if (way->peer == NULL) {
        free_unused(way);
    } else if (count == 0) {
        try_again(way, "the name has no address");
    } else {
        dial_now(way, &addrs[rb_env_below(way->home->cluster->core->env, count)]);
    }
}

void rb_lane_way_dial(struct rb_lane_way *way)
{
    struct rb_cluster *cluster = way->home->cluster;
    struct rb_member_about about;
    if (way->conn != NULL || way->lookup != NULL || rb_timer_armed(&way->timer)) {
        return;
    }
    if (!rb_members_describe(cluster->members, way->peer->ref.peer, &about) ||
        about.ref.generation != way->peer->ref.generation) {
        return; /* the peer has left: rb_lanes_look will end the way */
    }
    way->reach = about.reach;
    if (way->reach.addr.port != 0) {
        dial_now(way, &way->reach.addr);
        return;
    }
    way->lookup = rb_lookup_begin(cluster->core, way->reach.host, way->reach.port, take_addrs, way);
    if (way->lookup == NULL) {
        try_again(way, "no thread to look the name up");
    } else {
        way->home->looking++;
    }
}

void rb_lane_timer(struct rb_timer *timer)
{
    rb_lane_way_dial(RB_CONTAINER(timer, struct rb_lane_way, timer));
}

void rb_lane_way_lost(struct rb_lane_way *way, const struct rb_lane_conn *lane)
{
    const struct rb_conn *conn = &lane->route->conn;
    way->conn = NULL;
    if (way->peer == NULL) {
        free_unused(way);
    } else if (lane->route->astray && ++way->astray < RB_ASTRAY_ATTEMPTS) {
        rb_wheel_arm(&conn->core->wheel, &way->timer,
                     conn->core->now_ns + rb_env_below(conn->core->env, RB_ASTRAY_NS));
    } else if (lane->state != RB_LANE_READY) {
        try_again(way, lane->state == RB_LANE_DIALLING
                           ? "no connection"
                           : rb_close_reason_text((enum rb_close_reason)conn->end_reason));
    } else {
        bool lasted = conn->core->now_ns - lane->ready_ns >= LASTED_NS;
        way->astray = 0;
        way->attempts = lasted ? 1 : way->attempts + 1;
        pause_way(way);
    }
}
