/* relay.c - the relay's queues and inboxes, and its list of the groups of all homes.
 *
 * 1. A queue keeps the order of its parcels, and so does an inbox. Each is bounded; what does not fit is lost, as on a
 *    link that breaks.
 * 2. Parcels without haste leave at most ten times in a heartbeat's time, however many homes send them. After a pause
 *    the first one leaves at once. */
#include "js/replica/relay_inside.h"

#include <stdlib.h>

#define BUNDLES_PER_BEAT 10u

static bool same_listing(const void *item, struct rb_slice key)
{
    return memcmp(&((const struct rb_js_listing *)item)->number, key.ptr, sizeof(uint64_t)) == 0;
}

static uint64_t hash_listing(const void *item)
{
    return rb_js_frame_mark(((const struct rb_js_listing *)item)->number, 0);
}

enum rb_err rb_js_relay_create(const struct rb_js_relay_options *options,
                               struct rb_js_relay **ret_relay)
{
    struct rb_js_relay *relay = aligned_alloc(_Alignof(struct rb_js_relay), sizeof(*relay));
    if (relay == NULL) {
        return RB_ERR_MEMORY;
    }
    memset(relay, 0, offsetof(struct rb_js_relay, peers));
    relay->options = *options;
    relay->send_ns = UINT64_MAX;
    relay->low_ns = INT64_MIN;
    relay->high_ns = INT64_MAX;
    (void)pthread_mutex_init(&relay->lock, NULL);
    rb_map_init(&relay->listings, NULL, 0, RB_MAP_BY(same_listing, hash_listing));
    for (uint32_t i = 0; i < RB_SHARDS_MAX; i++) {
        rb_list_init(&relay->homes[i].inbox.list);
    }
    *ret_relay = relay;
    return RB_OK;
}

static void clear_queues(struct rb_js_relay_peer *peer)
{
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        rb_js_parcels_clear(&peer->queues[i].parcels);
    }
}

void rb_js_relay_destroy(struct rb_js_relay *relay)
{
    if (relay == NULL) {
        return;
    }
    rb_assert(relay->listings.count == 0);
    for (uint32_t i = 0; i < RB_SHARDS_MAX; i++) {
        rb_js_parcels_clear(&relay->homes[i].inbox);
    }
    for (uint32_t i = 0; i < relay->peer_count; i++) {
        clear_queues(&relay->peers[i]);
    }
    rb_map_deinit(&relay->listings);
    (void)pthread_mutex_destroy(&relay->lock);
    free(relay);
}

void rb_js_relay_unlock(const struct rb_js_peers *p, uint64_t homes)
{
    struct rb_js_relay *relay = p->options.relay;
    (void)pthread_mutex_unlock(&relay->lock);
    for (homes &= ~(UINT64_C(1) << p->options.home); homes != 0; homes &= homes - 1) {
        relay->options.wake(relay->options.ctx, (uint32_t)__builtin_ctzll(homes));
    }
}

/* ---------------------------------------------------------------- other servers */

struct rb_js_relay_peer *rb_js_relay_peer(struct rb_js_relay *relay, uint64_t node)
{
    struct rb_js_relay_peer *peer = NULL;
    for (uint32_t i = 0; i < relay->peer_count; i++) {
        if (relay->peers[i].node == node) {
            return &relay->peers[i];
        }
        peer = relay_peer_unused(&relay->peers[i]) ? &relay->peers[i] : peer;
    }
    if (relay->peer_count < RB_RAFT_MEMBERS_MAX) {
        peer = &relay->peers[relay->peer_count++];
    } else if (peer == NULL) {
        return NULL;
    } else {
        clear_queues(peer);
    }
    *peer = (struct rb_js_relay_peer){ .node = node };
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        rb_list_init(&peer->queues[i].parcels.list);
        peer->queues[i].due_ns = UINT64_MAX;
    }
    return peer;
}

void rb_js_relay_forget(struct rb_js_peers *p, uint64_t node)
{
    struct rb_js_relay *relay = p->options.relay;
    p->relayed.version = UINT64_MAX;
    if (!relay_carries(p)) {
        return;
    }
    relay_lock(relay);
    struct rb_js_relay_peer *peer = rb_js_relay_peer(relay, node);
    if (peer != NULL) {
        clear_queues(peer);
        peer->heard_ns = p->now_ns;
        peer->news.carrier = 0;
        peer->news.heard = peer->news.silent = false;
        peer->news.pulse = (struct rb_js_pulse){ 0 };
        relay->version++;
    }
    rb_js_relay_unlock(p, 0);
}

/* ---------------------------------------------------------------- parcels */

void rb_js_parcels_drop(struct rb_js_parcels *parcels)
{
    struct rb_js_kept_parcel *held =
        RB_CONTAINER(rb_list_pop(&parcels->list), struct rb_js_kept_parcel, link);
    parcels->bytes -= sizeof(*held) + held->parcel.frame.len;
    free(held);
}

void rb_js_parcels_clear(struct rb_js_parcels *parcels)
{
    while (!rb_list_empty(&parcels->list)) {
        rb_js_parcels_drop(parcels);
    }
}

/* The frame is `parcel->frame`, then `rest`. Invariant 1. */
static enum rb_err hold(struct rb_js_parcels *parcels, uint64_t node,
                        const struct rb_js_parcel *parcel, struct rb_slice rest)
{
    const size_t len = parcel->frame.len + rest.len, bytes = sizeof(struct rb_js_kept_parcel) + len;
    if (parcels->bytes + bytes > RB_JS_RELAY_BYTES_MAX) {
        return RB_ERR_FULL;
    }
    struct rb_js_kept_parcel *held = malloc(bytes);
    if (held == NULL) {
        return RB_ERR_MEMORY;
    }
    struct rb_writer writer = rb_writer_over(held + 1, len);
    rb_write_slice(&writer, parcel->frame);
    rb_write_slice(&writer, rest);
    *held = (struct rb_js_kept_parcel){ .node = node, .parcel = *parcel };
    held->parcel.frame = rb_slice_of(held + 1, len);
    rb_list_append(&parcels->list, &held->link);
    parcels->bytes += bytes;
    return RB_OK;
}

/* Invariant 2. */
uint64_t rb_js_relay_ask(const struct rb_js_peers *p, struct rb_js_queue *queue, bool prompt)
{
    struct rb_js_relay *relay = p->options.relay;
    uint64_t due_ns = prompt ? 0 : queue->sent_ns + p->options.heartbeat_ns / BUNDLES_PER_BEAT;
    queue->due_ns = due_ns < queue->due_ns ? due_ns : queue->due_ns;
    if (queue->blocked || queue->due_ns >= relay->send_ns) {
        return 0;
    }
    relay->send_ns = queue->due_ns;
    return UINT64_C(1) << relay->carrier;
}

enum rb_err rb_js_relay_send(struct rb_js_peers *p, uint64_t node, enum rb_channel link,
                             const struct rb_js_parcel *parcel, struct rb_slice rest)
{
    struct rb_js_relay *relay = p->options.relay;
    rb_assert(parcel->frame.len + rest.len <= RB_JS_PARCEL_MAX);
    relay_lock(relay);
    struct rb_js_relay_peer *peer = rb_js_relay_peer(relay, node);
    enum rb_err err =
        peer == NULL ? RB_ERR_FULL : hold(&peer->queues[link].parcels, node, parcel, rest);
    bool prompt = parcel->haste != RB_JS_HASTE_NONE;
    rb_js_relay_unlock(p, err == RB_OK ? rb_js_relay_ask(p, &peer->queues[link], prompt) : 0);
    return err;
}

static uint64_t put_in_inbox(struct rb_js_relay *relay, uint64_t node,
                             const struct rb_js_parcel *parcel, struct rb_slice rest)
{
    struct rb_js_relay_home *home = &relay->homes[parcel->to];
    if (hold(&home->inbox, node, parcel, rest) != RB_OK ||
        atomic_exchange(&home->has_parcels, true)) {
        return 0;
    }
    return UINT64_C(1) << parcel->to;
}

uint64_t rb_js_relay_deliver(struct rb_js_relay *relay, uint64_t node,
                             const struct rb_js_parcel *parcel)
{
    return put_in_inbox(relay, node, parcel, rb_slice_of(NULL, 0));
}

/* ---------------------------------------------------------------- which home has a group */

enum rb_err rb_js_relay_list(struct rb_js_replica *r)
{
    struct rb_js_relay *relay = r->peers->options.relay;
    if (!r->spreads) {
        return RB_OK;
    }
    relay_lock(relay);
    if (r->listing.number != 0) {
        (void)rb_map_remove(&relay->listings, hash_listing(&r->listing), &r->listing);
    }
    r->listing.number = r->number;
    r->listing.home = r->peers->options.home;
    enum rb_err err = rb_map_insert(&relay->listings, hash_listing(&r->listing), &r->listing);
    r->listing.number = err == RB_OK ? r->number : 0;
    rb_js_relay_unlock(r->peers, 0);
    return err;
}

void rb_js_relay_unlist(struct rb_js_replica *r)
{
    if (r->listing.number != 0) {
        struct rb_js_relay *relay = r->peers->options.relay;
        relay_lock(relay);
        (void)rb_map_remove(&relay->listings, hash_listing(&r->listing), &r->listing);
        rb_js_relay_unlock(r->peers, 0);
    }
    rb_js_parcels_clear(&r->listing.held);
}

void rb_js_relay_hold(struct rb_js_replica *r, bool holds)
{
    struct rb_js_relay *const relay = r->peers->options.relay;
    struct rb_js_listing *const listing = &r->listing;
    relay_lock(relay);
    listing->holds = holds;
    listing->home = r->peers->options.home;
    if (!holds && listing->held.bytes > 0) {
        struct rb_js_relay_home *const home = &relay->homes[listing->home];
        rb_list_splice(&home->inbox.list, &listing->held.list);
        home->inbox.bytes += listing->held.bytes;
        home->has_parcels = true;
        listing->held.bytes = 0;
    }
    rb_js_relay_unlock(r->peers, 0);
}

bool rb_js_relay_pass_on(struct rb_js_peers *p, struct rb_home_id from, uint64_t group,
                         struct rb_js_frame frame)
{
    struct rb_js_relay *relay = p->options.relay;
    uint8_t head[RB_JS_FRAME_HEAD_BYTES] = { 0 };
    struct rb_js_parcel parcel = { .from = (uint8_t)from.home,
                                   .channel = RB_CHANNEL_VOTES,
                                   .haste = p->received_haste,
                                   .frame = rb_slice_of(head, sizeof(head)),
                                   .passed = true };
    frame.unchecked = true;
    rb_js_frame_write(&frame, head);
    relay_lock(relay);
    struct rb_js_listing *const listing = rb_map_find(&relay->listings, rb_js_frame_mark(group, 0),
                                                      rb_slice_of(&group, sizeof(group)));
    if (listing != NULL && listing->holds) {
        (void)hold(&listing->held, from.node, &parcel, frame.payload); /* or it is lost */
        rb_js_relay_unlock(p, 0);
        return true;
    }
    const bool found = listing != NULL && listing->home != p->options.home;
    parcel.to = found ? (uint8_t)listing->home : 0;
    rb_js_relay_unlock(p, found ? put_in_inbox(relay, from.node, &parcel, frame.payload) : 0);
    return found;
}
