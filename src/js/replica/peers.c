/* peers.c - the home that has the groups: its turn, and what it knows of other homes.
 *
 * 1. Groups with work are in `ready`. A turn runs each once, then sends one frame per home and channel.
 * 2. A log only grows while it lives, also from one start to the next. A home that hears that its log
 *    went further in an earlier session than it did when it was opened has lost what it confirmed (an
 *    old backup, a clone): its groups draw new incarnations. */
#include "js/replica/peers.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/chore.h"
#include "js/replica/replica_inside.h"

#define HEARTBEAT_NS UINT64_C(100000000)
#define ELECTION_NS UINT64_C(1000000000)
#define TAIL_BYTES (UINT64_C(64) << 20)

static bool same_group(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct rb_js_replica *)item)->number, key.ptr, sizeof(uint64_t)) == 0;
}

static uint64_t hash_group(const void *item)
{
    return rb_js_frame_mark(((const struct rb_js_replica *)item)->number, 0);
}

enum rb_err rb_js_peers_create(const struct rb_js_peers_options *options,
                               struct rb_js_peers **ret_peers)
{
    struct rb_js_peers *p = rb_alloc(options->budget, sizeof(*p));
    uint8_t *frame = rb_alloc(options->budget, RB_REPLICATION_FRAME_MAX);
    if (p == NULL || frame == NULL) {
        rb_free(options->budget, p, sizeof(*p));
        rb_free(options->budget, frame, RB_REPLICATION_FRAME_MAX);
        return RB_ERR_MEMORY;
    }
    p->options = *options;
    p->options.heartbeat_ns = options->heartbeat_ns == 0 ? HEARTBEAT_NS : options->heartbeat_ns;
    p->options.election_ns = options->election_ns == 0 ? ELECTION_NS : options->election_ns;
    p->options.tail_bytes = options->tail_bytes == 0 ? TAIL_BYTES : options->tail_bytes;
    p->frame = frame;
    p->effects.messages = p->messages;
    p->effects.message_max = sizeof(p->messages) / sizeof(p->messages[0]);
    p->refused_limit = p->trouble_limit = (struct rb_log_limit){ .interval_ns = ELECTION_NS };
    rb_map_init(&p->groups, options->budget, 0, RB_MAP_BY(same_group, hash_group));
    rb_list_init(&p->ready);
    rb_list_init(&p->fetch_waiters);
    rb_list_init(&p->relayed.taken.list);
    rb_pool_init(&p->appends, options->budget, sizeof(struct rb_js_append), 64);
    p->now_ns = p->disk.free_ns = rb_env_now(options->env);
    rb_wheel_init(&p->wheel, p->now_ns);
    while (p->session == 0) {
        options->env->entropy(options->env->ctx, &p->session, sizeof(p->session));
    }
    struct rb_wal_stats stats;
    rb_wal_stats(options->log, &stats);
    p->body_max = stats.body_max;
    rb_js_known_begin(p);
    p->durable = p->known.base + stats.durable;
    p->found = p->known.base + stats.found;
    *ret_peers = p;
    return RB_OK;
}

bool rb_js_peers_trim(struct rb_js_peers *p, uint32_t steps)
{
    rb_mem_discard(p->frame, RB_REPLICATION_FRAME_MAX);
    return rb_pool_trim(&p->appends, steps);
}

void rb_js_peers_join(struct rb_js_peers *p, uint64_t cluster)
{
    p->options.cluster = cluster;
}

void rb_js_peers_lame_duck(struct rb_js_peers *p, bool lame_duck)
{
    p->lame_duck = lame_duck;
}

void rb_js_peers_mute(struct rb_js_peers *p, bool muted)
{
    p->muted = muted;
}

uint64_t rb_js_peers_cluster(const struct rb_js_peers *p)
{
    return p->options.cluster;
}

static void clear_remotes(struct rb_js_peers *p, struct rb_js_peer *node)
{
    for (uint32_t i = 0; i < node->remote_count; i++) {
        rb_js_peer_home_clear(p, &node->remotes[i]);
    }
}

/* What is known of the logs of a server's homes stays when the server goes: see invariant 2. */
static void set_remotes(struct rb_js_peers *p, struct rb_js_peer *node, uint32_t count)
{
    struct rb_js_peer_home *remotes = node->remotes;
    if (count > node->remote_count) {
        remotes = rb_alloc(p->options.budget, count * sizeof(*remotes));
        if (remotes == NULL) {
            return;
        }
        if (node->remote_count > 0) {
            memcpy(remotes, node->remotes, node->remote_count * sizeof(*remotes));
        }
        rb_free(p->options.budget, node->remotes, node->remote_count * sizeof(*remotes));
        node->remotes = remotes;
        node->remote_count = count;
    }
    for (uint32_t i = 0; i < count; i++) {
        remotes[i] = (struct rb_js_peer_home){ .peer = node,
                                               .end = { node->node, i },
                                               .session = remotes[i].session,
                                               .known = remotes[i].known };
        rb_list_init(&remotes[i].appends);
    }
    node->home_count = count;
}

void rb_js_peers_destroy(struct rb_js_peers *p)
{
    rb_assert(p->groups.count == 0);
    for (uint32_t i = 0; i < p->node_count; i++) {
        clear_remotes(p, &p->nodes[i]);
        rb_free(p->options.budget, p->nodes[i].remotes,
                p->nodes[i].remote_count * sizeof(struct rb_js_peer_home));
    }
    rb_js_fetch_free(p);
    rb_js_known_free(p);
    if (p->spare != NULL) {
        rb_js_pools_give(p->options.pools, p->spare, p->spare->bytes);
    }
    rb_map_deinit(&p->groups);
    rb_pool_deinit(&p->appends);
    rb_js_parcels_clear(&p->relayed.taken);
    rb_free(p->options.budget, p->frame, RB_REPLICATION_FRAME_MAX);
    rb_free(p->options.budget, p, sizeof(*p));
}

void rb_js_peers_complain(struct rb_js_peers *p, const char *format, ...)
{
    uint64_t skipped;
    if (p->options.text_log == NULL || !rb_log_limit_pass(&p->refused_limit, p->now_ns, &skipped)) {
        return;
    }
    char text[256];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    rb_log_wrn(p->options.text_log, "JetStream cluster: %s (%llu more since the last line)", text,
               (unsigned long long)skipped);
}

/* ---------------------------------------------------------------- other homes */

static struct rb_js_peer *find_peer(struct rb_js_peers *p, uint64_t node)
{
    for (uint32_t i = 0; i < p->node_count; i++) {
        if (p->nodes[i].node == node) {
            return &p->nodes[i];
        }
    }
    return NULL;
}

/* Takes the place of a server that is gone when there is no other. NULL: all are connected. */
static struct rb_js_peer *add_peer(struct rb_js_peers *p, uint64_t number)
{
    uint32_t at = p->node_count;
    if (at < RB_RAFT_MEMBERS_MAX) {
        p->node_count++;
    } else {
        for (at = 0; at < p->node_count && p->nodes[at].home_count > 0; at++) {
        }
        if (at == p->node_count) {
            return NULL;
        }
        rb_free(p->options.budget, p->nodes[at].remotes,
                p->nodes[at].remote_count * sizeof(struct rb_js_peer_home));
    }
    p->nodes[at] = (struct rb_js_peer){ .node = number };
    return &p->nodes[at];
}

struct rb_js_peer_home *rb_js_peers_add_remote(struct rb_js_peers *p, uint64_t number,
                                               uint64_t home)
{
    struct rb_js_peer *node = find_peer(p, number);
    node = node != NULL ? node : add_peer(p, number);
    if (node == NULL || home >= RB_SHARDS_MAX) {
        return NULL;
    }
    if (node->home_count == 0 && home >= node->remote_count) {
        set_remotes(p, node, (uint32_t)home + 1);
        node->home_count = 0;
    }
    return home < node->remote_count ? &node->remotes[home] : NULL;
}

struct rb_js_peer *rb_js_peers_connected(struct rb_js_peers *p, uint64_t node)
{
    struct rb_js_peer *found = find_peer(p, node);
    return found == NULL || found->home_count == 0 ? NULL : found;
}

bool rb_js_peers_end(struct rb_js_peers *p, uint64_t home_key, uint64_t node,
                     struct rb_home_id *ret_end)
{
    const struct rb_js_peer *peer = rb_js_peers_connected(p, node);
    if (peer != NULL) {
        *ret_end = peer->remotes[home_key % peer->home_count].end;
    }
    return peer != NULL;
}

enum node_news { NODE_DIFFERS, NODE_CAME, NODE_WENT };

static void tell_groups(struct rb_js_peers *p, uint64_t node, enum node_news news, uint32_t sums)
{
    uint32_t at = 0;
    for (struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        bool follows = r->leader.node == node && r->role != RB_RAFT_LEADER;
        if (replica_runs(r) && (r->role == RB_RAFT_LEADER || follows) &&
            (sums >> r->number % RB_JS_SUMS & 1) != 0) {
            const struct rb_raft_event event = {
                .kind = news == NODE_WENT && follows ? RB_RAFT_GONE : RB_RAFT_WAKE,
                .member.id.node = news == NODE_CAME ? node : 0,
            };
            (void)rb_js_replica_step(r, event);
            group_want_turn(r->group);
        }
    }
}

void rb_js_peers_wake(struct rb_js_peers *p, uint64_t node, uint32_t sums)
{
    tell_groups(p, node, NODE_DIFFERS, sums);
}

void rb_js_peers_turn_all(struct rb_js_peers *p)
{
    uint32_t at = 0;
    for (struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        group_want_turn(r->group);
    }
}

bool rb_js_peers_is_outdated(const struct rb_js_peers *p)
{
    return p != NULL && p->went_back;
}

void rb_js_peers_went_back(struct rb_js_peers *p)
{
    uint32_t at = 0;
    bool told = p->options.server != NULL && p->options.server->went_back; /* by home 0 */
    p->went_back = true;
    if (p->options.server != NULL && p->options.home == 0) {
        p->options.server->went_back = true;
        rb_js_relay_wake_all(p);
    }
    if (p->options.text_log != NULL && !told) {
        rb_log_err(
            p->options.text_log,
            "JetStream cluster: this server's log has less than it once confirmed (an old "
            "backup, or a clone?): its replicas are compared with the others before they count");
    }
    for (struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        rb_js_replica_lose(r);
        group_want_turn(r->group);
    }
    if (p->known.loss == RB_JS_LOSS_UNNOTED) {
        rb_js_known_note_loss(p);
    }
}

static void changed(void *ctx, uint64_t number, uint32_t home_count)
{
    struct rb_js_peers *p = ctx;
    struct rb_js_peer *node = find_peer(p, number);
    home_count = home_count > RB_SHARDS_MAX ? RB_SHARDS_MAX : home_count;
    p->now_ns = rb_env_now(p->options.env);
    node = node != NULL || home_count == 0 ? node : add_peer(p, number);
    if (node == NULL) {
        return;
    }
    clear_remotes(p, node);
    node->home_count = 0;
    node->unsent = 0;
    set_remotes(p, node, home_count);
    for (uint32_t i = 0; i < node->home_count; i++) {
        if (node->remotes[i].known.position != 0) { /* so that the note is brought up to date */
            remote_want_frame(&node->remotes[i]);
        }
    }
    node->heard = node->linked = false;
    rb_js_relay_set_sums(p, node, &(struct rb_js_sums){ 0 });
    rb_js_relay_forget(p, number);
    p->sums_due = true;
    uint32_t at = 0;
    for (struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        rb_js_replica_doubt_home(r, node);
    }
    tell_groups(p, number, home_count == 0 ? NODE_WENT : NODE_CAME, UINT32_MAX);
    if (p->options.snapshots.changed != NULL) {
        p->options.snapshots.changed(p->options.snapshots.ctx, number, home_count);
    }
}

static void writable(void *ctx, struct rb_home_id to, enum rb_channel channel)
{
    struct rb_js_peers *p = ctx;
    const struct rb_js_peer *node = find_peer(p, to.node);
    if (channel == RB_CHANNEL_SNAPSHOTS) {
        if (p->options.snapshots.room != NULL) {
            p->options.snapshots.room(p->options.snapshots.ctx, to, channel);
        }
        return;
    }
    rb_js_relay_room(p, to.node, channel);
    if (node != NULL && to.home < node->home_count && channel != RB_CHANNEL_NOTES) {
        struct rb_js_peer_home *remote = &node->remotes[to.home];
        remote->votes_full = remote->votes_full && channel != RB_CHANNEL_VOTES;
        remote->appends_full = remote->appends_full && channel != RB_CHANNEL_ENTRIES;
        rb_js_peer_home_flush(p, remote);
    }
}

static void receive(void *ctx, struct rb_home_id from, enum rb_channel channel,
                    struct rb_slice frame)
{
    struct rb_js_peers *p = ctx;
    p->now_ns = rb_env_now(p->options.env);
    if (p->options.cluster == 0) {
        return;
    }
    if (channel != RB_CHANNEL_SNAPSHOTS && rb_js_is_bundle(frame)) {
        rb_js_relay_receive(p, from, channel, frame);
    } else if (channel != RB_CHANNEL_SNAPSHOTS) {
        rb_js_peers_receive(p, from, channel, frame, NULL);
    } else if (p->options.snapshots.take != NULL) {
        p->options.snapshots.take(p->options.snapshots.ctx, from, channel, frame);
    }
}

struct rb_js_replica *rb_js_peers_replica(struct rb_js_peers *p, uint64_t number)
{
    return rb_map_find(&p->groups, rb_js_frame_mark(number, 0),
                       rb_slice_of(&number, sizeof(number)));
}

struct rb_js_group *rb_js_peers_group(struct rb_js_peers *peers, uint64_t number)
{
    const struct rb_js_replica *r = rb_js_peers_replica(peers, number);
    return r == NULL ? NULL : r->group;
}

struct rb_replication_user rb_js_peers_user(struct rb_js_peers *peers)
{
    return (struct rb_replication_user){ peers, receive, writable, changed };
}

/* ---------------------------------------------------------------- the turn */

bool rb_js_peers_turn(struct rb_js_peers *p)
{
    struct rb_pass pass = rb_pass_of(p->options.env, RB_CHORE_SLICE_STEPS);
    struct rb_list groups;
    bool worked = false;
    p->now_ns = rb_env_now(p->options.env);
    p->turn++;
    rb_js_known_read(p);
    rb_js_relay_begin_turn(p);
    for (struct rb_timer *timer; (timer = rb_wheel_expire(&p->wheel, p->now_ns)) != NULL;) {
        group_want_turn(RB_CONTAINER(timer, struct rb_js_replica, timer)->group);
    }
    if (p->now_ns >= p->beat_ns) {
        rb_js_peers_beat(p);
    }
    rb_js_fetch_wake(p);
    rb_list_init(&groups);
    rb_list_splice(&groups, &p->ready);
    for (struct rb_list *link; (link = rb_pass_next(&pass, &groups, &p->ready)) != NULL;) {
        worked |= rb_js_group_turn(RB_CONTAINER(link, struct rb_js_group, link));
        p->group_turns++;
    }
    for (uint32_t i = 0; i < p->node_count; i++) {
        for (uint64_t homes = p->nodes[i].unsent; homes != 0; homes &= homes - 1) {
            rb_js_peer_home_flush(p, &p->nodes[i].remotes[__builtin_ctzll(homes)]);
        }
    }
    rb_js_relay_end_turn(p);
    return worked;
}

uint64_t rb_js_peers_due(struct rb_js_peers *p)
{
    uint64_t now_ns = rb_env_now(p->options.env);
    RB_LIST_EACH (const struct rb_js_group, group, &p->ready, link) {
        if (!group->log_busy) {
            return now_ns;
        }
    }
    int64_t wait_ns = rb_wheel_wait_ns(&p->wheel, now_ns);
    uint64_t due = wait_ns < 0 ? UINT64_MAX : now_ns + (uint64_t)wait_ns;
    uint64_t fetch_ns = rb_js_fetch_due(p);
    due = fetch_ns < due ? fetch_ns : due;
    due = p->beat_ns < due && rb_js_peers_needs_beat(p) ? p->beat_ns : due;
    return rb_js_relay_due(p, due);
}

uint64_t rb_js_peers_group_turns(const struct rb_js_peers *p)
{
    return p->group_turns;
}

bool rb_js_peers_settled(const struct rb_js_peers *p)
{
    uint32_t at = 0;
    for (const struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        if (!rb_js_group_stopped(r->group) && !replica_runs(r)) {
            return false;
        }
    }
    return true;
}

static bool lacks_follower(struct rb_js_replica *r)
{
    struct rb_raft_progress member;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        uint64_t node = member.member.id.node;
        if (node == r->self.node) {
            continue;
        }
        const struct rb_js_peer_home *remote = rb_js_replica_remote(r, node);
        if (remote == NULL || remote->silent || !member.member.voter ||
            member.match_index < r->counted_commit) {
            return true;
        }
    }
    return false;
}

uint32_t rb_js_peers_incomplete(struct rb_js_peers *p, uint64_t without)
{
    uint32_t at = 0;
    uint32_t count = 0;
    for (struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        if (replica_runs(r) && replica_leads(r) && r->number != without) {
            count += lacks_follower(r);
        }
        r->earlier_commit = r->counted_commit;
        r->counted_commit = r->commit;
    }
    return count;
}

void rb_js_peers_stats(const struct rb_js_peers *p, struct rb_js_peers_stats *ret_stats)
{
    *ret_stats = p->stats;
    ret_stats->groups = p->groups.count;
}
