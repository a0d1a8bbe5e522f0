/* lane_conn.c - a connection that carries frames: its input, output and timers.
 *
 * It begins as a route (route.c), which gives it TLS and the parser for the login; then the kind of
 * the connection changes, and with it what its bytes mean. It is not in the cluster's list of
 * routes: nothing counts or uses it as one.
 */
#include "base/steps.h"
#include "cluster/replication/replicator_inside.h"
#include "core/conn/codec.h"
#include "ringbus/check.h"

/** The votes' lane never has much to send: a broken connection is noticed soon. */
#define VOTES_PING_NS UINT64_C(2000000000)
#define ANSWERS_MAX 65536 /* bytes of PONGs that a peer does not take */

static struct rb_lane_conn *lane_of(const struct rb_conn *conn)
{
    return RB_CONTAINER(conn, struct rb_route, conn)->lane;
}

struct rb_lane_conn *rb_lane_attach(struct rb_lane_home *home, struct rb_route *route)
{
    struct rb_lane_conn *lane = rb_alloc(home->cluster->core->budget, sizeof(*lane));
    if (lane == NULL) {
        return NULL;
    }
    lane->route = route;
    lane->home = home;
    rb_frame_reader_init(&lane->reader, &home->cluster->core->bufs);
    route->lane = lane;
    route->conn.kind = &rb_lane_kind;
    rb_list_remove(&route->conn.link_all);
    rb_list_append(&home->conns, &route->conn.link_all);
    return lane;
}

static void arm_ping(const struct rb_lane_conn *lane)
{
    struct rb_conn *conn = &lane->route->conn;
    uint64_t after_ns = rb_cluster_options(lane->home->cluster)->ping_interval_ns;
    uint32_t kind = lane->way == NULL ? lane->mark.lane : lane->way->lane;
    after_ns = kind == RB_CHANNEL_VOTES && after_ns > VOTES_PING_NS ? VOTES_PING_NS : after_ns;
    rb_wheel_arm(&conn->core->wheel, &conn->timer, conn->core->now_ns + after_ns);
}

void rb_lane_ready(struct rb_lane_conn *lane)
{
    lane->state = RB_LANE_READY;
    lane->ready_ns = lane->route->conn.core->now_ns;
    arm_ping(lane);
}

/* Output */

bool rb_lane_write(struct rb_lane_conn *lane, enum rb_frame_kind kind, uint32_t home,
                   const struct rb_slice *parts, uint32_t part_count)
{
    struct rb_conn *conn = &lane->route->conn;
    size_t len = 0;
    for (uint32_t i = 0; i < part_count; i++) {
        len += parts[i].len;
    }
    uint8_t *frame = rb_conn_reserve(conn, (uint32_t)(RB_FRAME_HEAD_BYTES + len));
    if (frame == NULL) {
        return false;
    }
    uint8_t *at = frame + RB_FRAME_HEAD_BYTES;
    for (uint32_t i = 0; i < part_count; i++) {
        if (parts[i].len > 0) {
            memcpy(at, parts[i].ptr, parts[i].len);
            at += parts[i].len;
        }
    }
    rb_frame_seal(frame, (uint32_t)len, kind, home, lane->sent_count++);
    rb_conn_commit(conn, (uint32_t)(RB_FRAME_HEAD_BYTES + len));
    rb_conn_written(conn);
    return true;
}

static void write_sign(struct rb_lane_conn *lane, enum rb_frame_kind kind)
{
    if (!rb_lane_write(lane, kind, 0, NULL, 0)) {
        rb_conn_want_end(&lane->route->conn, RB_CLOSE_MEMORY, true);
    }
}

/* Input */

static void fail_frame(struct rb_lane_conn *lane, const char *why)
{
    struct rb_conn *conn = &lane->route->conn;
    conn->quiet = false;
    rb_counter_add(&conn->core->stats.broken_frames, 1);
    rb_conn_log(conn, RB_LOG_ERR, "Broken frame from server \"%s\": %s", lane->route->peer_name,
                why);
    rb_conn_want_end(conn, RB_CLOSE_PROTOCOL, true);
}

static void take_data(struct rb_lane_conn *lane, const struct rb_frame *frame)
{
    const struct rb_lane_mark *mark = &lane->mark;
    if (lane->way != NULL) {
        fail_frame(lane, "data on a connection for the other direction");
        return;
    }
    struct rb_lane_figures *figures = rb_lanes_figures(lane->home, mark->ref, mark->lane);
    if (figures != NULL) {
        figures->in_frames++;
        figures->in_bytes += frame->body.len;
    }
    enum rb_err err = rb_lanes_arrived(lane->home, mark, frame);
    if (err == RB_ERR_INVALID) {
        fail_frame(lane, "for a home that does not exist");
    } else if (err != RB_OK) { /* the lane must not go on without this frame */
        rb_conn_want_end(&lane->route->conn, RB_CLOSE_MEMORY, true);
    }
}

static void step_frame(struct rb_lane_conn *lane, const struct rb_frame *frame)
{
    struct rb_conn *conn = &lane->route->conn;
    switch (frame->kind) {
    case RB_FRAME_DATA:
        take_data(lane, frame);
        break;
    case RB_FRAME_PING:
        write_sign(lane, RB_FRAME_PONG);
        break;
    case RB_FRAME_PONG:
        conn->pings_out = 0;
        conn->rtt_ns = conn->core->now_ns - conn->ping_sent_ns;
        break;
    }
}

static struct rb_slice parse_lane(struct rb_conn *conn, struct rb_slice input)
{
    struct rb_lane_conn *lane = lane_of(conn);
    struct rb_frame frame;
    conn->last_in_ns = conn->core->now_ns;
    if (lane->state != RB_LANE_READY) {
        input = rb_lane_greet(lane, input);
    }
    while (lane->state == RB_LANE_READY && rb_conn_open(conn) && !rb_conn_must_wait(conn)) {
        switch (rb_frame_read(&lane->reader, &input, &frame)) {
        case RB_FRAME_READ_ONE:
            rb_steps_take(1);
            step_frame(lane, &frame);
            break;
        case RB_FRAME_READ_MORE:
            return (struct rb_slice){ NULL, 0 };
        case RB_FRAME_READ_BROKEN:
            fail_frame(lane, lane->reader.wrong);
            break;
        case RB_FRAME_READ_MEMORY:
            rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
            break;
        }
    }
    return rb_conn_open(conn) ? input : (struct rb_slice){ NULL, 0 };
}

/* Opening, of a connection that this home dialled */

static void connected(struct rb_conn *conn, const struct rb_addr *local)
{
    struct rb_lane_conn *lane = lane_of(conn);
    const struct rb_core_settings *settings = conn->core->settings;
    if (!rb_conn_open(conn)) {
        return;
    }
    lane->state = RB_LANE_OPENING;
    if (settings->route_dial == NULL) {
        conn->kind->open(conn, true);
    } else if (!rb_codec_secure(conn, settings->route_dial, lane->way->reach.tls_host,
                                settings->cluster->tls_timeout_ns)) {
        rb_conn_want_end(conn, RB_CLOSE_MEMORY, true);
    }
}

static void open_lane(struct rb_conn *conn, bool greet)
{
    struct rb_lane_conn *lane = lane_of(conn);
    (void)greet; /* the other side speaks first */
    lane->state = RB_LANE_GREETING;
    rb_wheel_arm(&conn->core->wheel, &conn->timer,
                 conn->core->now_ns + rb_cluster_options(lane->home->cluster)->auth_timeout_ns);
}

/* Timers and the end */

static void fire_lane(struct rb_conn *conn)
{
    struct rb_lane_conn *lane = lane_of(conn);
    const struct rb_core *core = conn->core;
    if (lane->state != RB_LANE_READY) {
        rb_conn_want_end(conn, RB_CLOSE_AUTH_TIMEOUT, true);
    } else if (lane->way != NULL && core->now_ns - lane->way->used_ns >= RB_LANE_IDLE_NS) {
        rb_conn_want_end(conn, RB_CLOSE_CLIENT, false);
    } else if (conn->pings_out + 1u > rb_cluster_options(lane->home->cluster)->ping_max) {
        rb_conn_want_end(conn, RB_CLOSE_STALE, true);
    } else {
        conn->pings_out++;
        conn->ping_sent_ns = core->now_ns;
        write_sign(lane, RB_FRAME_PING);
        arm_ping(lane);
    }
}

/* send() refuses long before the first of these. */
static uint64_t lane_pending_max(const struct rb_conn *conn)
{
    return lane_of(conn)->way != NULL ? 2 * (uint64_t)RB_LANE_PENDING_MAX : ANSWERS_MAX;
}

static uint64_t lane_write_deadline(const struct rb_conn *conn)
{
    return conn->core->settings->cluster->write_deadline_ns;
}

/* Handles a send that missed its deadline. After the first miss the peer may only be slow, as with
 * a route. */
static void stuck_lane(struct rb_conn *conn)
{
    struct rb_route *route = lane_of(conn)->route;
    if (route->stuck_send_ns == conn->send_started_ns || !rb_conn_open(conn)) {
        rb_conn_want_end(conn, RB_CLOSE_SLOW_DEADLINE, true);
    }
    route->stuck_send_ns = conn->send_started_ns;
}

static void sent_lane(struct rb_conn *conn)
{
    struct rb_lane_way *way = lane_of(conn)->way;
    if (way != NULL && way->waiting != 0 && rb_conn_pending(conn) <= RB_LANE_PENDING_MAX / 2) {
        rb_lanes_tell_room(way);
    }
}

static void end_lane(struct rb_conn *conn)
{
    struct rb_lane_conn *lane = lane_of(conn);
    struct rb_lane_way *way = lane->way;
    const char *reason = rb_close_reason_text((enum rb_close_reason)conn->end_reason);
    if (way == NULL) {
        rb_conn_log(conn, RB_LOG_INF, "Connection for frames closed: %s - Remote: %s", reason,
                    lane->route->peer_name);
    } else {
        lane->way = NULL;
        rb_lane_way_lost(way, lane);
    }
    rb_route_parser_deinit(&lane->route->parser);
    rb_frame_reader_deinit(&lane->reader);
}

static void release_lane(struct rb_conn *conn)
{
    struct rb_lane_conn *lane = lane_of(conn);
    rb_free(conn->core->budget, lane, sizeof(*lane));
    rb_route_kind.release(conn);
}

const struct rb_conn_kind rb_lane_kind = {
    .connected = connected,
    .open = open_lane,
    .parse = parse_lane,
    .timer = fire_lane,
    .pending_max = lane_pending_max,
    .write_deadline_ns = lane_write_deadline,
    .stuck = stuck_lane,
    .sent = sent_lane,
    .end = end_lane,
    .release = release_lane,
};
