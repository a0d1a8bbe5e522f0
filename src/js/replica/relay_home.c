/* relay_home.c - a home's side of the relay: what it tells the carrier, what it hears, and when it has a turn.
 *
 * 1. A home without work has no heartbeat. It tells the carrier of changes, and is woken for parcels and for news that
 *    concern its groups.
 * 2. Each home says by when its next turn ends. So the carrier finds one that hangs without waking any.
 * 3. The homes with replicas take turns to look at the carrier, one in each heartbeat's time. That also bounds the time
 *    of invariant 2. A home that twice finds the carrier late takes its place, until home 0 has a turn again. */
#include "js/replica/relay_inside.h"

#include "base/chore.h"

#define LATE_BEATS 2u

static struct rb_js_relay_home *own_of(const struct rb_js_peers *p)
{
    return &p->options.relay->homes[p->options.home];
}

static uint64_t with_bit(uint64_t homes, uint32_t home, bool set)
{
    return (homes & ~(UINT64_C(1) << home)) | (uint64_t)set << home;
}

/* ---------------------------------------------------------------- news of other servers */

static void take_flags(struct rb_js_peers *p, struct rb_js_peer *peer,
                       const struct rb_js_news *news)
{
    for (uint32_t home = 0; home < peer->home_count; home++) {
        struct rb_js_peer_home *remote = &peer->remotes[home];
        const bool full = (news->pulse.full >> home & 1) != 0;
        p->full_remotes = p->full_remotes - remote->full + full;
        remote->full_ns = remote->full == full ? remote->full_ns : p->now_ns;
        remote->full = full;
        remote->silent = news->silent || (news->pulse.hung >> home & 1) != 0;
        remote->lame_duck = (news->pulse.lame_duck >> home & 1) != 0;
        remote->cut_off = (news->pulse.cut_off >> home & 1) != 0;
    }
}

static void take_news(struct rb_js_peers *p, struct rb_js_peer *peer)
{
    struct rb_js_relay *relay = p->options.relay;
    relay_lock(relay);
    const struct rb_js_relay_peer *shared = rb_js_relay_peer(relay, peer->node);
    const struct rb_js_news news = shared != NULL ? shared->news : (struct rb_js_news){ 0 };
    rb_js_relay_unlock(p, 0);
    peer->heard = news.heard;
    peer->carrier = news.carrier < peer->home_count ? news.carrier : 0;
    take_flags(p, peer, &news);
    uint32_t sums = 0;
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        sums |= (uint32_t)(news.wakes[i] != peer->wakes[i]) << i;
        peer->wakes[i] = news.wakes[i];
    }
    if (sums != 0) {
        rb_js_peers_wake(p, peer->node, sums);
    }
}

void rb_js_relay_read(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    const uint64_t version = relay->version;
    if (version == p->relayed.version) {
        return;
    }
    p->relayed.version = version;
    if (!relay_carries(p)) {
        p->cut_off = relay->cut_off;
    }
    for (uint32_t i = 0; i < p->node_count; i++) {
        if (p->nodes[i].home_count > 0) {
            take_news(p, &p->nodes[i]);
        }
    }
}

void rb_js_relay_heard(struct rb_js_peers *p, const struct rb_js_peer *peer)
{
    struct rb_js_relay *relay = p->options.relay;
    rb_js_relay_read(p);
    if (peer->heard) {
        return;
    }
    relay_lock(relay);
    struct rb_js_relay_peer *shared = rb_js_relay_peer(relay, peer->node);
    if (shared != NULL && !shared->news.heard) {
        shared->news.heard = true;
        shared->heard_ns = p->now_ns;
        relay->version++;
    }
    rb_js_relay_unlock(p, 0);
    rb_js_relay_read(p);
}

/* ---------------------------------------------------------------- news of this home */

void rb_js_relay_set_sums(struct rb_js_peers *p, struct rb_js_peer *peer,
                          const struct rb_js_sums *sums)
{
    struct rb_js_relay *relay = p->options.relay;
    if (memcmp(sums, &peer->sums, sizeof(*sums)) == 0) {
        return;
    }
    relay_lock(relay);
    struct rb_js_relay_peer *shared = rb_js_relay_peer(relay, peer->node);
    if (shared != NULL) {
        for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
            shared->sums.leads[i] += sums->leads[i] - peer->sums.leads[i];
            shared->sums.follows[i] += sums->follows[i] - peer->sums.follows[i];
        }
        peer->sums = *sums;
    }
    rb_js_relay_unlock(p, 0);
}

static void tell_state(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    struct rb_js_relayed *told = &p->relayed;
    const uint32_t home = p->options.home;
    const uint64_t epoch = rb_js_frame_mark(p->session, peers_anew(p));
    const bool active = p->groups.count > 0, full = p->disk.space != RB_JS_DISK_FREE;
    if (epoch == told->epoch && active == told->active && full == told->full &&
        p->lame_duck == told->lame_duck && p->cut_off == told->cut_off) {
        return;
    }
    const bool urgent = full != told->full || p->lame_duck != told->lame_duck;
    uint64_t homes = 0;
    relay_lock(relay);
    relay->pulse.epoch += epoch - told->epoch;
    relay->active = with_bit(relay->active, home, active);
    relay->pulse.full = with_bit(relay->pulse.full, home, full);
    relay->pulse.lame_duck = with_bit(relay->pulse.lame_duck, home, p->lame_duck);
    relay->pulse.cut_off = with_bit(relay->pulse.cut_off, home, p->cut_off);
    for (uint32_t i = 0; urgent && i < relay->peer_count; i++) {
        homes |= rb_js_relay_ask(p, &relay->peers[i].queues[RB_CHANNEL_VOTES], false);
    }
    rb_js_relay_unlock(p, homes);
    told->epoch = epoch;
    told->active = active;
    told->full = full;
    told->lame_duck = p->lame_duck;
    told->cut_off = p->cut_off;
}

void rb_js_relay_wake_all(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    relay_lock(relay);
    rb_js_relay_unlock(p, UINT64_MAX >> (64 - relay->options.home_count));
}

/* ---------------------------------------------------------------- the turn */

static void take_parcels(struct rb_js_peers *p)
{
    struct rb_js_relay_home *own = own_of(p);
    struct rb_js_parcels *taken = &p->relayed.taken;
    if (rb_list_empty(&taken->list) && own->has_parcels) {
        relay_lock(p->options.relay);
        rb_list_splice(&taken->list, &own->inbox.list);
        taken->bytes = own->inbox.bytes;
        own->inbox.bytes = 0;
        own->has_parcels = false;
        rb_js_relay_unlock(p, 0);
    }
    struct rb_pass pass = rb_pass_of(p->options.env, RB_CHORE_SLICE_STEPS);
    while (!rb_list_empty(&taken->list) && rb_pass_goes_on(&pass)) {
        const struct rb_js_kept_parcel *held =
            RB_CONTAINER(taken->list.next, struct rb_js_kept_parcel, link);
        const struct rb_js_parcel *parcel = &held->parcel;
        const struct rb_home_id from = { held->node, parcel->from };
        const struct rb_replication_user *notes = &p->options.notes;
        if (parcel->channel != RB_CHANNEL_NOTES) {
            rb_js_peers_receive(p, from, parcel->channel, parcel->frame, parcel);
        } else if (notes->take != NULL) {
            notes->take(notes->ctx, from, RB_CHANNEL_NOTES, parcel->frame);
        }
        rb_js_parcels_drop(taken);
    }
}

/* Invariant 3. */
static void look_at_carrier(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    const uint64_t beat_ns = p->options.heartbeat_ns, bit = UINT64_C(1) << p->options.home;
    const uint64_t due_ns = relay->homes[relay->carrier].due_ns;
    const bool late = due_ns < p->now_ns && p->now_ns - due_ns > LATE_BEATS * beat_ns;
    if (late && p->relayed.found_late) {
        relay->carrier = p->options.home;
        p->beat_ns = 0;
    }
    p->relayed.found_late = late && !p->relayed.found_late;
    const uint64_t others = (relay->active | bit) & ~UINT64_C(1);
    const uint64_t count = (uint64_t)__builtin_popcountll(others);
    const uint64_t rank = (uint64_t)__builtin_popcountll(others & (bit - 1));
    const uint64_t next = p->now_ns / beat_ns + 1;
    p->relayed.look_ns =
        late ? p->now_ns + beat_ns : (next + (rank + count - next % count) % count) * beat_ns;
}

void rb_js_relay_begin_turn(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    if (p->options.home == 0 && relay->carrier != 0) {
        relay->carrier = 0;
        p->beat_ns = 0;
    } else if (p->options.home != 0 && p->groups.count > 0 && p->now_ns >= p->relayed.look_ns) {
        look_at_carrier(p);
    }
    rb_js_relay_read(p);
    take_parcels(p);
}

void rb_js_relay_end_turn(struct rb_js_peers *p)
{
    atomic_store_explicit(&own_of(p)->due_ns, p->now_ns, memory_order_relaxed);
    tell_state(p);
    rb_js_relay_carry(p);
}

void rb_js_peers_awake(struct rb_js_peers *p, uint64_t now_ns)
{
    _Atomic uint64_t *const due_ns = &own_of(p)->due_ns;
    if (now_ns < atomic_load_explicit(due_ns, memory_order_relaxed)) {
        atomic_store_explicit(due_ns, now_ns, memory_order_relaxed);
    }
}

uint64_t rb_js_relay_due(struct rb_js_peers *p, uint64_t due_ns)
{
    const struct rb_js_relay *relay = p->options.relay;
    uint64_t own_ns = p->groups.count > 0 && p->options.home != 0 ? p->relayed.look_ns : UINT64_MAX;
    if (relay_carries(p)) {
        const uint64_t send_ns = relay->send_ns;
        own_ns = send_ns < own_ns ? send_ns : own_ns;
        own_ns = p->beat_ns < own_ns ? p->beat_ns : own_ns;
    }
    if (own_of(p)->has_parcels || !rb_list_empty(&p->relayed.taken.list)) {
        own_ns = 0;
    }
    due_ns = own_ns < due_ns ? own_ns : due_ns;
    due_ns = due_ns < p->now_ns ? p->now_ns : due_ns;
    atomic_store_explicit(&own_of(p)->due_ns, due_ns, memory_order_relaxed); /* invariant 2 */
    return due_ns;
}
