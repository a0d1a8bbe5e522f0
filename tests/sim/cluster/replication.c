/* replication.c - frames between the homes of the simulated nodes (core/replication.h).
 *
 * 1. A frame says where it is from, where it is going, and its number on its lane. It arrives there, whole, and after
 *    all that were sent before it; never from a server that has left.
 * 2. Between nodes that were never out of each other's reach, none is missing.
 * 3. After a refusal room() follows, as long as the other server is there.
 */
#include <stdio.h>
#include <string.h>

#include "cluster/cluster.h"
#include "proto/node_hash.h"
#include "world.h"

#define AGAIN_NS SECOND /* a probe may be lost with its connection */

struct body {
    uint32_t from, from_start, from_home, to, to_start, to_home, lane, number, len;
};

static uint64_t number_of(uint32_t node)
{
    char name[16], hash[RB_NODE_HASH_LEN + 1];
    uint64_t number;
    (void)snprintf(name, sizeof(name), "n%u", node);
    rb_node_hash(rb_slice_text(name), hash);
    memcpy(&number, hash, sizeof(number));
    return number;
}

static uint32_t node_of(const struct world *w, uint64_t number)
{
    uint32_t node = 0;
    while (node < w->plan.node_count && number_of(node) != number) {
        node++;
    }
    return node;
}

static struct lane_track *track_of(struct world *w, uint32_t from, uint32_t from_home, uint32_t to,
                                   uint32_t to_home, uint32_t lane)
{
    struct lane_track *track = &w->tracks[from][from_home][to][to_home][lane];
    if (track->from_start != w->nodes[from].start_count ||
        track->to_start != w->nodes[to].start_count) {
        *track = (struct lane_track){ .from_start = w->nodes[from].start_count,
                                      .to_start = w->nodes[to].start_count,
                                      .next = 1 };
    }
    return track;
}

/* ---- the user ---- */

static void take(void *ctx, struct rb_home_id from, enum rb_channel lane, struct rb_slice frame)
{
    const struct lane_home *home = ctx;
    struct world *w = home->node->world;
    uint32_t node = node_of(w, from.node), at = home->node->index;
    struct body body;
    if (node == w->plan.node_count || home->homes[node] <= from.home || frame.len < sizeof(body)) {
        seed_fail(&w->seed, "n%u.%u got a frame of nobody that is there", at, home->index);
        return;
    }
    memcpy(&body, frame.ptr, sizeof(body));
    if (body.from != node || body.from_home != from.home || body.to != at ||
        body.to_home != home->index || body.lane != lane || body.len != frame.len ||
        body.to_start != home->node->start_count) {
        seed_fail(&w->seed, "n%u.%u got a frame of n%u.%u for n%u.%u from n%u.%u", at, home->index,
                  body.from, body.from_home, body.to, body.to_home, node, from.home);
        return;
    }
    for (size_t i = sizeof(body); i < frame.len; i++) {
        if (frame.ptr[i] != (uint8_t)(body.number + i)) {
            seed_fail(&w->seed, "n%u.%u got a changed frame of n%u.%u", at, home->index, node,
                      from.home);
            return;
        }
    }
    struct lane_track *track = track_of(w, node, from.home, at, home->index, lane);
    if (body.from_start != track->from_start && track->last == 0) {
        return; /* from before the other node's restart, of which this one knows nothing yet */
    }
    if (body.from_start != track->from_start || body.number <= track->last) {
        seed_fail(&w->seed, "n%u.%u got frame %u of n%u.%u after %u on lane %u", at, home->index,
                  body.number, node, from.home, track->last, lane);
    }
    track->last = body.number;
    track->got++;
    track->probed = false;
    w->totals->frames++;
    seed_stir(&w->seed, body.number);
}

static void send_one(struct lane_home *home, uint32_t to, uint32_t to_home, enum rb_channel lane,
                     uint32_t filler)
{
    static uint8_t bytes[65536];
    struct world *w = home->node->world;
    uint32_t from = home->node->index;
    struct lane_track *track = track_of(w, from, home->index, to, to_home, lane);
    struct body body = { .from = from,
                         .from_start = track->from_start,
                         .from_home = home->index,
                         .to = to,
                         .to_start = track->to_start,
                         .to_home = to_home,
                         .lane = lane,
                         .number = track->next,
                         .len = sizeof(body) + filler };
    for (uint32_t i = 0; i < filler; i++) {
        bytes[i] = (uint8_t)(body.number + sizeof(body) + i);
    }
    const struct rb_slice parts[] = { rb_slice_of(&body, sizeof(body)),
                                      rb_slice_of(bytes, filler) };
    struct rb_home_id end = { number_of(to), to_home };
    enum rb_err err = home->lanes.send(home->lanes.ctx, end, lane, parts, 2);
    track->tried_ns = w->now_ns;
    if (err == RB_OK) {
        track->next++;
        track->sent++;
    } else if (err == RB_ERR_STALE || err == RB_ERR_FULL) {
        track->refused = home->homes[to] > to_home;
        w->totals->refused_frames++;
    } else {
        seed_fail(&w->seed, "n%u.%u cannot send a frame: %s", from, home->index, rb_err_text(err));
    }
}

static void room(void *ctx, struct rb_home_id to, enum rb_channel lane)
{
    struct lane_home *home = ctx;
    struct world *w = home->node->world;
    uint32_t node = node_of(w, to.node);
    if (node == w->plan.node_count || home->homes[node] <= to.home) {
        seed_fail(&w->seed, "n%u.%u has room for nobody that is there", home->node->index,
                  home->index);
        return;
    }
    struct lane_track *track = track_of(w, home->node->index, home->index, node, to.home, lane);
    track->refused = false;
    if (track->probed) {
        send_one(home, node, to.home, lane, 0);
    }
}

static void changed(void *ctx, uint64_t number, uint32_t home_count)
{
    struct lane_home *home = ctx;
    struct world *w = home->node->world;
    uint32_t node = node_of(w, number);
    if (node == w->plan.node_count || (home->homes[node] > 0) == (home_count > 0)) {
        seed_fail(&w->seed, "n%u.%u hears that n%u has %u homes, not %u", home->node->index,
                  home->index, node, home_count, home->homes[node]);
        return;
    }
    home->homes[node] = home_count;
    for (uint32_t i = 0; i < SHARDS_MAX * RB_CHANNEL_COUNT && home_count == 0; i++) {
        w->tracks[home->node->index][home->index][node][i / RB_CHANNEL_COUNT][i % RB_CHANNEL_COUNT]
            .refused = false;
    }
}

void lanes_use(struct node *node, uint32_t shard)
{
    struct lane_home *home = &node->world->homes[node->index][shard];
    const struct rb_core_cluster *cluster = &rb_shard_core(node->shards[shard])->cluster;
    const struct rb_replication_user user = {
        .ctx = home, .take = take, .room = room, .changed = changed
    };
    *home = (struct lane_home){ .node = node, .index = shard };
    cluster->replicate(cluster->ctx, &user, &home->lanes);
}

/* ---- actions ---- */

static uint32_t draw(struct world *w, uint32_t bound)
{
    return rb_env_below(&w->lane_draw, bound);
}

void lanes_act(struct world *w)
{
    uint32_t from = draw(w, w->plan.node_count), to = draw(w, w->plan.node_count);
    struct node *node = &w->nodes[from];
    if (node->state != NODE_UP || from == to || w->now_ns < node->paused_until_ns) {
        return;
    }
    struct lane_home *home = &w->homes[from][draw(w, node->shard_count)];
    for (uint32_t i = 1 + draw(w, 5); i > 0 && home->homes[to] > 0; i--) {
        uint32_t filler = draw(w, 30) == 0 ? draw(w, 30000) : draw(w, 200);
        send_one(home, to, draw(w, home->homes[to]), (enum rb_channel)draw(w, RB_CHANNEL_COUNT),
                 filler);
    }
}

/* ---- quiet points ---- */

/* Calls `look` for all lanes between nodes; they are up. */
static void each_track(struct world *w, void (*look)(struct world *w, struct lane_home *home,
                                                     uint32_t to, uint32_t to_home, uint32_t lane))
{
    for (uint32_t from = 0; from < w->plan.node_count; from++) {
        for (uint32_t to = 0; to < w->plan.node_count; to++) {
            uint32_t homes = w->nodes[from].shard_count, others = w->nodes[to].shard_count;
            for (uint32_t i = 0; from != to && i < homes * others * RB_CHANNEL_COUNT; i++) {
                look(w, &w->homes[from][i / RB_CHANNEL_COUNT / others], to,
                     i / RB_CHANNEL_COUNT % others, i % RB_CHANNEL_COUNT);
            }
        }
    }
}

static void check_one(struct world *w, struct lane_home *home, uint32_t to, uint32_t to_home,
                      uint32_t lane)
{
    uint32_t from = home->node->index;
    struct lane_track *track = track_of(w, from, home->index, to, to_home, lane);
    if (!w->hurt[from][to] && track->got != track->sent) {
        seed_fail(&w->seed, "n%u.%u got %u frames of n%u.%u on lane %u, not %u", to, to_home,
                  track->got, from, home->index, lane, track->sent);
    }
    track->got = track->sent = 0;
}

void lanes_check(struct world *w)
{
    each_track(w, check_one);
}

static void probe_one(struct world *w, struct lane_home *home, uint32_t to, uint32_t to_home,
                      uint32_t lane)
{
    struct lane_track *track = track_of(w, home->node->index, home->index, to, to_home, lane);
    if (home->homes[to] != w->nodes[to].shard_count) {
        seed_fail(&w->seed, "n%u.%u thinks that n%u has %u homes", home->node->index, home->index,
                  to, home->homes[to]);
    }
    track->probed = true;
    send_one(home, to, to_home, (enum rb_channel)lane, 0);
}

void lanes_probe(struct world *w)
{
    each_track(w, probe_one);
}

static void probe_again(struct world *w, struct lane_home *home, uint32_t to, uint32_t to_home,
                        uint32_t lane)
{
    struct lane_track *track = track_of(w, home->node->index, home->index, to, to_home, lane);
    w->probing |= track->probed || track->refused;
    if (track->probed && !track->refused && w->now_ns - track->tried_ns >= AGAIN_NS) {
        send_one(home, to, to_home, (enum rb_channel)lane, 0);
    }
}

bool lanes_probed(struct world *w)
{
    w->probing = false;
    each_track(w, probe_again);
    return !w->probing;
}

uint32_t lanes_conn_count(const struct node *node)
{
    uint32_t count = 0;
    for (uint32_t i = 0; i < node->shard_count; i++) {
        const struct rb_replicator *home = &rb_shard_cluster(node->shards[i])->replicator;
        for (const struct rb_list *at = home->links.next; at != &home->links; at = at->next) {
            count++;
        }
    }
    return count;
}
