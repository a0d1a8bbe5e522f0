/* peers_beat.c - the home's heartbeat.
 *
 * 1. A quiet group has no timer. Each heartbeat therefore has a sum over the groups that its sender leads; one that
 *    differs for long from what the followers count wakes them, and so do a restart and silence. The carrier does this
 *    for all homes (relay_carry.c).
 * 2. A home whose disk fails, is full or does not answer for a second gives its leads away, some in
 *    each heartbeat. So does one in lame duck mode, and one that is cut off to those that are not.
 * 3. A home has heartbeats only while one of them could have work.
 * 4. Of many servers, two get each other's heartbeats less often unless one leads a group of the other. */
#include "js/replica/relay_inside.h"

#define BEAT_PATIENCE_NS UINT64_C(600000000000)
#define MOVES_MAX 64u  /* leads given away per heartbeat */
#define FEW_SERVERS 4u /* invariant 4: others */
#define RARE_BEATS 5u  /* half the time of an election */

/* ---------------------------------------------------------------- sums */

/* `sums` is by place in p->nodes. */
static void add_sums(struct rb_js_peers *p, const struct rb_js_replica *r, struct rb_js_sums *sums)
{
    struct rb_raft_progress member;
    const uint64_t mark = rb_js_frame_mark(r->number, r->term);
    const uint64_t leads = r->role == RB_RAFT_LEADER ? mark : 0;
    for (uint32_t i = 0; rb_raft_progress(r->raft, i, &member); i++) {
        struct rb_js_peer *const peer = rb_js_peers_connected(p, member.member.id.node);
        if (peer == NULL) {
            continue;
        }
        const uint64_t follows = peer->node == r->leader.node ? mark : 0;
        sums[peer - p->nodes].leads[r->number % RB_JS_SUMS] += leads;
        sums[peer - p->nodes].follows[r->number % RB_JS_SUMS] += follows;
        peer->shares = true;
    }
}

static void count_sums(struct rb_js_peers *p)
{
    struct rb_js_sums sums[RB_RAFT_MEMBERS_MAX];
    uint32_t at = 0;
    p->sums_due = false;
    memset(sums, 0, p->node_count * sizeof(sums[0]));
    for (uint32_t i = 0; i < p->node_count; i++) {
        p->nodes[i].shares = false;
    }
    for (const struct rb_js_replica *r; (r = rb_map_next(&p->groups, &at)) != NULL;) {
        if (replica_runs(r)) {
            add_sums(p, r, sums);
        }
    }
    for (uint32_t i = 0; i < p->node_count; i++) {
        rb_js_relay_set_sums(p, &p->nodes[i], &sums[i]);
    }
}

/* A difference that waking does not end (a group that was not made there yet, a replica far behind)
 * wakes less and less often, until one of the sums changes. */
bool rb_js_difference_lasts(const struct rb_js_peers *p, struct rb_js_difference *difference,
                            uint64_t told, uint64_t counted)
{
    const uint64_t both = told * 3 + counted;
    if (told == counted) {
        difference->since_ns = 0;
        return false;
    }
    if (difference->since_ns == 0 || difference->sum != both) {
        difference->since_ns = difference->since_ns == 0 ? p->now_ns : difference->since_ns;
        difference->sum = both;
        difference->patience_ns = p->options.election_ns;
    }
    if (difference->since_ns + difference->patience_ns >= p->now_ns) {
        return false;
    }
    difference->since_ns = p->now_ns;
    difference->patience_ns *= difference->patience_ns < BEAT_PATIENCE_NS ? 2 : 1;
    return true;
}

/* ---------------------------------------------------------------- other homes */

/* Invariant 4. */
bool rb_js_peers_beats_to(const struct rb_js_peers *p, uint64_t node, const struct rb_js_sums *sums)
{
    uint64_t shared = 0;
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        shared |= sums->leads[i] | sums->follows[i];
    }
    return shared != 0 || p->node_count <= FEW_SERVERS || (p->beat_count + node) % RARE_BEATS == 0;
}

static void watch_remote(struct rb_js_peers *p, struct rb_js_peer_home *remote)
{
    const struct rb_js_peer *const peer = remote->peer;
    /* Invariant 4 of peers_known.c. */
    const bool first = p->options.home == 0 && remote->end.home == 0 &&
                       (remote->session != 0 || peer->shares ||
                        (p->options.server != NULL && p->options.server->asked));
    remote->votes_full = remote->appends_full = false; /* only a frame dials a link again */
    if (first || remote->accused) {
        if (!peer->heard || remote->accused || rb_js_peers_beats_to(p, peer->node, &peer->sums)) {
            remote_want_frame(remote);
        }
        p->watches = true;
    }
}

/* ---------------------------------------------------------------- the heartbeat */

/* Invariant 2. `must`: also to a member that is cut off. */
static void give_leads_away(struct rb_js_peers *p, bool must)
{
    uint32_t at = 0;
    uint32_t count = 0;
    for (struct rb_js_replica *r;
         count < MOVES_MAX && (r = rb_map_next(&p->groups, &at)) != NULL;) {
        if (replica_runs(r) && r->role == RB_RAFT_LEADER) {
            uint64_t node = must ? 0 : rb_js_replica_best_member(r, true);
            count += (must || node != 0) && rb_js_replica_move(r->group, node) == RB_OK;
        }
    }
}

void rb_js_peers_beat(struct rb_js_peers *p)
{
    const bool healthy = rb_js_disk_beat(p, p->beat_ns);
    p->beat_ns = p->now_ns + p->options.heartbeat_ns;
    p->beat_count++;
    rb_js_known_beat(p);
    rb_js_clocks_beat(p);
    if (relay_carries(p)) {
        p->cut_off = p->options.is_cut_off != NULL && p->options.is_cut_off(p->options.ctx);
    }
    if (!healthy || p->lame_duck || p->cut_off) {
        give_leads_away(p, !healthy || p->lame_duck);
    }
    if (p->sums_due) {
        count_sums(p);
    }
    p->watches = false;
    for (uint32_t i = 0; i < p->node_count; i++) {
        for (uint32_t home = 0; home < p->nodes[i].home_count; home++) {
            watch_remote(p, &p->nodes[i].remotes[home]);
        }
    }
    if (relay_carries(p)) {
        rb_js_relay_pulse(p);
    }
}

/* Invariant 3. */
bool rb_js_peers_needs_beat(const struct rb_js_peers *p)
{
    const struct rb_js_disk *disk = &p->disk;
    bool needs = p->options.home == 0 || p->watches || p->sums_due || p->lame_duck || disk->spent ||
                 disk->space != RB_JS_DISK_FREE || disk->writes != RB_JS_DISK_WORKS ||
                 rb_js_known_waits(p);
    for (uint32_t i = 0; !needs && i < p->node_count; i++) {
        needs = p->nodes[i].unsent != 0;
    }
    return needs || (p->groups.count > 0 && (p->cut_off || rb_js_disk_has_news(p)));
}
