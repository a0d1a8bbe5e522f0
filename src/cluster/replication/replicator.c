/* lanes.c - this shard as a home: the servers that it knows, its user's calls, and frames that
 * arrive for it (lane_inside.h).
 *
 * The user hears of a server before its first frame, and of no frame after the server has left.
 */
#include "cluster/replication/replicator_inside.h"

#include "proto/node_hash.h"
#include "ringbus/check.h"

/* Peers */

static struct rb_lane_peer *peer_of(const struct rb_lane_home *home, struct rb_member_ref ref)
{
    struct rb_lane_peer *peer = home->peers[ref.peer];
    return peer != NULL && peer->ref.generation == ref.generation ? peer : NULL;
}

struct rb_lane_peer *rb_lanes_find(const struct rb_lane_home *home, const char *server_id)
{
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        if (home->peers[i] != NULL && strcmp(home->peers[i]->id, server_id) == 0) {
            return home->peers[i];
        }
    }
    return NULL;
}

static struct rb_lane_peer *find_node(const struct rb_lane_home *home, uint64_t node)
{
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        if (home->peers[i] != NULL && home->peers[i]->node == node) {
            return home->peers[i];
        }
    }
    return NULL;
}

static uint64_t node_of(const char *server_name)
{
    char hash[RB_NODE_HASH_LEN + 1];
    rb_node_hash(rb_slice_text(server_name), hash);
    struct rb_reader in = rb_reader_over(rb_slice_of(hash, RB_NODE_HASH_LEN));
    return rb_read_u64(&in);
}

static void meet(struct rb_lane_home *home, uint32_t index)
{
    struct rb_cluster *cluster = home->cluster;
    struct rb_member_about about;
    if (!rb_members_describe(cluster->members, index, &about) || about.reach.homes == 0) {
        return;
    }
    struct rb_lane_peer *peer = rb_alloc(cluster->core->budget, sizeof(*peer));
    if (peer == NULL) { /* tried again with the next change, or frame */
        uint64_t skipped;
        if (rb_log_limit_pass(&home->fail_limit, cluster->core->now_ns, &skipped)) {
            rb_log_err(cluster->core->log, "memory budget spent: no frames are exchanged with %s",
                       about.name);
        }
        return;
    }
    peer->ref = about.ref;
    peer->node = node_of(about.name);
    peer->homes = about.reach.homes;
    memcpy(peer->id, about.id, sizeof(peer->id));
    memcpy(peer->name, about.name, sizeof(peer->name));
    home->peers[index] = peer;
    home->user.changed(home->user.ctx, peer->node, peer->homes);
}

/* Forgets a peer, and ends all connections with it. */
static void forget(struct rb_lane_home *home, uint32_t index)
{
    struct rb_lane_peer *peer = home->peers[index];
    uint64_t node = peer->node;
    home->peers[index] = NULL;
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        if (peer->ways[i] != NULL) {
            rb_lane_way_end(peer->ways[i]);
        }
    }
    for (struct rb_list *link = home->conns.next; link != &home->conns; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        if (route->lane->way == NULL && route->lane->mark.ref.peer == index) {
            rb_conn_want_end(&route->conn, RB_CLOSE_ROUTE_REMOVED, true);
        }
    }
    rb_free(home->cluster->core->budget, peer, sizeof(*peer));
    if (home->used) {
        home->user.changed(home->user.ctx, node, 0);
    }
}

void rb_lanes_look(struct rb_lane_home *home)
{
    const struct rb_members *members = home->cluster->members;
    uint64_t live = rb_members_live(members);
    /* First those that left: a server that returned may have another number, and is told of once. */
    for (uint32_t i = 0; home->used && i < RB_PEERS_MAX; i++) {
        if (home->peers[i] != NULL && !rb_members_is_there(members, home->peers[i]->ref)) {
            forget(home, i);
        }
    }
    for (uint32_t i = 0; home->used && i < RB_PEERS_MAX; i++) {
        if (home->peers[i] == NULL && (live >> i & 1) != 0) {
            meet(home, i);
        }
    }
}

/* The user's calls */

static enum rb_err send_frame(void *ctx, struct rb_home_id to, enum rb_channel lane,
                              const struct rb_slice *parts, uint32_t part_count)
{
    struct rb_lane_home *home = ctx;
    struct rb_lane_peer *peer = find_node(home, to.node);
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < part_count; i++) {
        bytes += parts[i].len;
    }
    if (bytes > RB_REPLICATION_FRAME_MAX) {
        return RB_ERR_LIMIT;
    }
    if (peer == NULL || to.home >= peer->homes) {
        return RB_ERR_STALE;
    }
    struct rb_lane_way *way = peer->ways[lane];
    if (way == NULL) {
        way = peer->ways[lane] = rb_lane_way_make(home, peer, lane);
    }
    if (way == NULL) {
        return RB_ERR_MEMORY;
    }
    way->used_ns = home->cluster->core->now_ns;
    struct rb_conn *conn = way->conn == NULL ? NULL : &way->conn->route->conn;
    if (conn == NULL || way->conn->state != RB_LANE_READY || !rb_conn_open(conn)) {
        way->waiting |= UINT64_C(1) << to.home;
        rb_lane_way_dial(way);
        return RB_ERR_STALE;
    }
    uint64_t pending = rb_conn_pending(conn);
    if (pending > 0 && pending + bytes > RB_LANE_PENDING_MAX) {
        way->waiting |= UINT64_C(1) << to.home;
        peer->figures[lane].refused++;
        return RB_ERR_FULL;
    }
    if (!rb_lane_write(way->conn, RB_FRAME_DATA, to.home, parts, part_count)) {
        return RB_ERR_MEMORY;
    }
    peer->figures[lane].out_frames++;
    peer->figures[lane].out_bytes += bytes;
    return RB_OK;
}

void rb_lanes_tell_room(struct rb_lane_way *way)
{
    struct rb_lane_home *home = way->home;
    uint64_t waiting = way->waiting;
    way->waiting = 0; /* the user may be refused again at once */
    for (; waiting != 0 && home->used && way->peer != NULL; waiting &= waiting - 1) {
        struct rb_home_id to = { way->peer->node, (uint32_t)__builtin_ctzll(waiting) };
        home->user.room(home->user.ctx, to, way->lane);
    }
}

void rb_lanes_use(void *ctx, const struct rb_replication_user *user,
                  struct rb_replication *ret_replication)
{
    const struct rb_cluster *cluster = ctx;
    struct rb_lane_home *home = cluster->lanes;
    home->used = false;
    if (ret_replication != NULL) {
        *ret_replication = (struct rb_replication){ .ctx = home, .send = send_frame };
    }
    if (user != NULL) {
        home->user = *user;
        home->used = true;
        rb_lanes_look(home);
        return;
    }
    for (uint32_t i = 0; i < RB_PEERS_MAX; i++) {
        if (home->peers[i] != NULL) {
            forget(home, i);
        }
    }
}

/* Frames that arrive */

static void take_frame(struct rb_lane_home *home, const struct rb_lane_mark *mark,
                       struct rb_slice body)
{
    struct rb_lane_peer *peer = peer_of(home, mark->ref);
    if (peer == NULL) { /* mail may overtake the news that the server has come */
        rb_lanes_look(home);
        peer = peer_of(home, mark->ref);
    }
    if (peer == NULL || !home->used || mark->serial < peer->serials[mark->home][mark->lane]) {
        return; /* invariant 3: its connection has ended */
    }
    peer->serials[mark->home][mark->lane] = mark->serial;
    home->user.take(home->user.ctx, (struct rb_home_id){ peer->node, mark->home },
                    (enum rb_channel)mark->lane, body);
}

enum rb_err rb_lanes_arrived(struct rb_lane_home *home, const struct rb_lane_mark *mark,
                             const struct rb_frame *frame)
{
    struct rb_core *core = home->cluster->core;
    if (frame->home >= core->options.shard_count) {
        return RB_ERR_INVALID;
    }
    if (frame->home == core->options.shard_index) {
        take_frame(home, mark, frame->body);
        return RB_OK;
    }
    return core->peers.frame(core->peers.ctx, frame->home, rb_slice_of(mark, sizeof(*mark)),
                             frame->body)
               ? RB_OK
               : RB_ERR_MEMORY;
}

void rb_lanes_mail(void *ctx, struct rb_slice mark, struct rb_slice body)
{
    const struct rb_cluster *cluster = ctx;
    struct rb_lane_mark read;
    rb_assert(mark.len == sizeof(read));
    memcpy(&read, mark.ptr, sizeof(read));
    take_frame(cluster->lanes, &read, body);
}

/* Monitoring */

struct rb_lane_figures *rb_lanes_figures(const struct rb_lane_home *home, struct rb_member_ref ref,
                                         uint32_t lane)
{
    struct rb_lane_peer *peer = peer_of(home, ref);
    return peer == NULL ? NULL : &peer->figures[lane];
}

const char *rb_channel_name(uint32_t lane)
{
    static const char *const names[RB_CHANNEL_COUNT] = { "votes", "entries", "snapshots", "notes" };
    return names[lane];
}

bool rb_cluster_next_lane(const struct rb_cluster *cluster, uint32_t *at,
                          struct rb_lane_report *ret_report)
{
    for (; *at < RB_PEERS_MAX * RB_CHANNEL_COUNT; (*at)++) {
        const struct rb_lane_peer *peer = cluster->lanes->peers[*at / RB_CHANNEL_COUNT];
        if (peer == NULL) {
            continue;
        }
        uint32_t lane = (*at)++ % RB_CHANNEL_COUNT;
        const struct rb_lane_way *way = peer->ways[lane];
        bool ready = way != NULL && way->conn != NULL && way->conn->state == RB_LANE_READY;
        *ret_report = (struct rb_lane_report){ .peer_id = rb_slice_text(peer->id),
                                               .peer_name = rb_slice_text(peer->name),
                                               .lane = lane,
                                               .figures = peer->figures[lane],
                                               .connected = ready };
        if (ready) {
            ret_report->pending_bytes = rb_conn_pending(&way->conn->route->conn);
            ret_report->rtt_ns = way->conn->route->conn.rtt_ns;
        }
        return true;
    }
    return false;
}

/* Assembly */

enum rb_err rb_lanes_create(struct rb_cluster *cluster)
{
    struct rb_lane_home *home = rb_alloc(cluster->core->budget, sizeof(*home));
    if (home == NULL) {
        return RB_ERR_MEMORY;
    }
    home->cluster = cluster;
    home->fail_limit.interval_ns = 60 * UINT64_C(1000000000);
    rb_list_init(&home->conns);
    cluster->lanes = home;
    return RB_OK;
}

void rb_lanes_stop(struct rb_cluster *cluster)
{
    struct rb_lane_home *home = cluster->lanes;
    rb_lanes_use(cluster, NULL, NULL);
    for (struct rb_list *link = home->conns.next; link != &home->conns; link = link->next) {
        rb_conn_want_end(&RB_CONTAINER(link, struct rb_route, conn.link_all)->conn,
                         RB_CLOSE_SHUTDOWN, false);
    }
}

bool rb_lanes_stopped(const struct rb_cluster *cluster)
{
    return rb_list_empty(&cluster->lanes->conns) && cluster->lanes->looking == 0;
}

void rb_lanes_destroy(struct rb_cluster *cluster)
{
    rb_assert(rb_lanes_stopped(cluster));
    rb_free(cluster->core->budget, cluster->lanes, sizeof(*cluster->lanes));
}
