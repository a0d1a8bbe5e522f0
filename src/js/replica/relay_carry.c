/* relay_carry.c - the carrier: sends the queues as bundles, deals out those that come, and watches other servers.
 *
 * 1. Each heartbeat sends a bundle, with or without parcels, to each server that is heard (rb_js_peers_beats_to).
 * 2. Quiet groups of all homes wake when that server falls silent or is heard again, when it has another epoch or other
 *    homes that hang. When the groups that it leads are for long not those that follow it here, only the groups of that
 *    sum wake: a single sum would always differ while streams are made one after the other.
 * 3. Any home deals out a bundle, since the other server learns late who the carrier is. */
#include "js/replica/relay_inside.h"

/* `sums`: those whose groups wake, as bits. Returns the homes to wake. */
static uint64_t announce(struct rb_js_relay *relay, struct rb_js_relay_peer *peer, uint32_t sums)
{
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        peer->news.wakes[i] += sums >> i & 1;
    }
    relay->version++;
    return sums != 0 ? relay->active : 0;
}

/* ---------------------------------------------------------------- out */

/* Returns the number of parcels in it. */
static uint32_t fill_bundle(const struct rb_js_peers *p, const struct rb_js_relay_peer *peer,
                            const struct rb_js_queue *queue, struct rb_writer *writer)
{
    struct rb_js_pulse pulse = p->options.relay->pulse;
    uint32_t count = 0;
    pulse.cluster = p->options.cluster;
    memcpy(pulse.leads, peer->sums.leads, sizeof(pulse.leads));
    rb_js_bundle_write_head(writer, &pulse);
    RB_LIST_EACH (const struct rb_js_kept_parcel, held, &queue->parcels.list, link) {
        if ((size_t)(writer->end - writer->at) < RB_JS_PARCEL_HEAD_BYTES + held->parcel.frame.len) {
            break;
        }
        rb_js_bundle_write_parcel(writer, &held->parcel);
        count++;
    }
    return count;
}

/* One bundle; what it has no space for is due in the next turn. */
static void send_queue(struct rb_js_peers *p, struct rb_js_relay_peer *peer,
                       enum rb_channel channel)
{
    struct rb_js_queue *queue = &peer->queues[channel];
    if (rb_js_peers_connected(p, peer->node) == NULL || p->options.cluster == 0 || p->muted) {
        rb_js_parcels_clear(&queue->parcels);
        queue->due_ns = UINT64_MAX;
        return;
    }
    struct rb_writer writer = rb_writer_over(p->frame, RB_REPLICATION_FRAME_MAX);
    uint32_t count = fill_bundle(p, peer, queue, &writer);
    const struct rb_slice bundle = rb_slice_of(p->frame, rb_writer_len(&writer));
    const struct rb_home_id to = { peer->node, peer->news.carrier };
    enum rb_err err =
        p->options.replication.send(p->options.replication.ctx, to, channel, &bundle, 1);
    if (err == RB_ERR_STALE &&
        peer->news.silent) { /* they would be outdated when a link is there */
        rb_js_parcels_clear(&queue->parcels);
    }
    if (err != RB_OK) {
        queue->blocked = true;
        return;
    }
    while (count-- > 0) {
        rb_js_parcels_drop(&queue->parcels);
    }
    queue->sent_ns = p->now_ns;
    queue->due_ns = rb_list_empty(&queue->parcels.list) ? UINT64_MAX : 0;
}

void rb_js_relay_carry(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    uint64_t send_ns = UINT64_MAX;
    if (!relay_carries(p) || p->now_ns < relay->send_ns) {
        return;
    }
    relay_lock(relay);
    for (uint32_t i = 0; i < relay->peer_count; i++) {
        for (uint32_t channel = 0; channel < RB_CHANNEL_COUNT; channel++) {
            const struct rb_js_queue *queue = &relay->peers[i].queues[channel];
            if (!queue->blocked && queue->due_ns <= p->now_ns) {
                send_queue(p, &relay->peers[i], (enum rb_channel)channel);
            }
            send_ns = !queue->blocked && queue->due_ns < send_ns ? queue->due_ns : send_ns;
        }
    }
    relay->send_ns = send_ns;
    rb_js_relay_unlock(p, 0);
}

void rb_js_relay_room(struct rb_js_peers *p, uint64_t node, enum rb_channel channel)
{
    struct rb_js_relay *relay = p->options.relay;
    if (relay_carries(p)) {
        relay_lock(relay);
        struct rb_js_relay_peer *peer = rb_js_relay_peer(relay, node);
        if (peer != NULL && peer->queues[channel].blocked) {
            peer->queues[channel].blocked = false;
            relay->send_ns = 0;
        }
        rb_js_relay_unlock(p, 0);
    }
}

/* ---------------------------------------------------------------- the heartbeat */

static uint64_t find_hung(const struct rb_js_peers *p)
{
    const struct rb_js_relay *relay = p->options.relay;
    uint64_t hung = 0;
    for (uint64_t homes = relay->active & ~(UINT64_C(1) << p->options.home); homes != 0;
         homes &= homes - 1) {
        const uint64_t due_ns = relay->homes[__builtin_ctzll(homes)].due_ns;
        if (due_ns < p->now_ns && p->now_ns - due_ns > p->options.election_ns) {
            hung |= homes & -homes;
        }
    }
    return hung;
}

/* Invariant 2. Returns the homes to wake. */
static uint64_t watch_peer(struct rb_js_peers *p, struct rb_js_relay_peer *peer)
{
    struct rb_js_news *news = &peer->news;
    const bool falls_silent = !news->silent && peer->heard_ns + p->options.election_ns < p->now_ns;
    news->silent |= falls_silent;
    uint32_t sums = falls_silent ? UINT32_MAX : 0;
    for (uint32_t i = 0; i < RB_JS_SUMS; i++) {
        const uint64_t counted = peer->sums.follows[i];
        const uint64_t told = news->silent ? counted : news->pulse.leads[i];
        sums |= (uint32_t)rb_js_difference_lasts(p, &peer->differences[i], told, counted) << i;
    }
    return sums != 0 ? announce(p->options.relay, peer, sums) : 0;
}

void rb_js_relay_pulse(struct rb_js_peers *p)
{
    struct rb_js_relay *relay = p->options.relay;
    uint64_t homes = 0;
    relay_lock(relay);
    relay->pulse.hung = find_hung(p);
    if (relay->cut_off != p->cut_off) {
        relay->cut_off = p->cut_off;
        relay->version++;
        homes = relay->active;
    }
    for (uint32_t i = 0; i < relay->peer_count; i++) {
        struct rb_js_relay_peer *peer = &relay->peers[i];
        for (uint32_t channel = 0; channel < RB_CHANNEL_COUNT; channel++) {
            peer->queues[channel].blocked = false; /* only a frame dials a link again */
        }
        if (relay_peer_unused(peer)) {
            peer->heard_ns = p->now_ns;
        } else {
            homes |= watch_peer(p, peer);
        }
        if (peer->news.heard && rb_js_peers_beats_to(p, peer->node, &peer->sums)) {
            (void)rb_js_relay_ask(p, &peer->queues[RB_CHANNEL_VOTES], false); /* invariant 1 */
        }
    }
    relay->send_ns = 0;
    rb_js_relay_unlock(p, homes);
}

/* ---------------------------------------------------------------- in */

/* Invariant 2. Returns the homes to wake. */
static uint64_t take_pulse(struct rb_js_peers *p, struct rb_js_relay_peer *peer, uint32_t carrier,
                           const struct rb_js_pulse *pulse)
{
    struct rb_js_news *news = &peer->news;
    const struct rb_js_pulse *before = &news->pulse;
    const bool wakes = news->silent || pulse->epoch != before->epoch || pulse->hung != before->hung;
    const bool changes = carrier != news->carrier || pulse->full != before->full ||
                         pulse->lame_duck != before->lame_duck || pulse->cut_off != before->cut_off;
    peer->heard_ns = p->now_ns;
    news->silent = false;
    news->carrier = carrier;
    news->pulse = *pulse;
    return wakes || changes ? announce(p->options.relay, peer, wakes ? UINT32_MAX : 0) : 0;
}

/* False: it is malformed. */
static bool deal_out(struct rb_js_relay *relay, uint64_t node, struct rb_reader *reader,
                     uint64_t *homes)
{
    struct rb_js_parcel parcel;
    while (reader->at != reader->end) {
        if (rb_js_bundle_read_parcel(reader, &parcel) != RB_OK ||
            parcel.to >= relay->options.home_count) {
            return false;
        }
        *homes |= rb_js_relay_deliver(relay, node, &parcel);
    }
    return true;
}

void rb_js_relay_receive(struct rb_js_peers *p, struct rb_home_id from, enum rb_channel channel,
                         struct rb_slice bundle)
{
    struct rb_js_relay *relay = p->options.relay;
    struct rb_js_peer *sender = rb_js_peers_connected(p, from.node);
    struct rb_reader reader = rb_reader_over(bundle);
    struct rb_js_pulse pulse;
    enum rb_err err = rb_js_bundle_read_head(&reader, &pulse);
    if (err != RB_OK || pulse.cluster != p->options.cluster) {
        rb_js_peers_refuse(p, from, err);
        return;
    }
    if (sender == NULL || from.home >= sender->home_count) {
        return; /* it has just gone */
    }
    rb_js_relay_heard(p, sender);
    relay_lock(relay);
    struct rb_js_relay_peer *peer = rb_js_relay_peer(relay, from.node);
    /* Bundles of the other channels may be older. */
    uint64_t homes =
        peer != NULL && channel == RB_CHANNEL_VOTES ? take_pulse(p, peer, from.home, &pulse) : 0;
    const bool whole = deal_out(relay, from.node, &reader, &homes);
    rb_js_relay_unlock(p, homes);
    if (!whole) {
        rb_js_peers_refuse(p, from, RB_ERR_CORRUPT);
    }
}
