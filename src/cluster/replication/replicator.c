/* replicator.c - see replicator.h. */
#include "cluster/replication/replicator_inside.h"

#include "base/duration.h"
#include "proto/node_hash.h"

#define NOT_SEEN UINT64_MAX

void rb_replicator_init(struct rb_replicator *home, struct rb_link_port *port,
                        struct rb_members *members)
{
    *home = (struct rb_replicator){ .core = port->core, .members = members, .port = port };
    home->fail_limit.interval_ns = 60 * RB_SECOND_NS;
    rb_list_init(&home->links);
    rb_list_init(&home->tunnel.watched);
    rb_timer_init(&home->tunnel.timer, RB_TIMER_TUNNEL);
    home->tunnel.address = rb_tunnel_address(port->core->options.info.server_id);
}

/* Peers */

static struct rb_replication_peer *find_node(const struct rb_replicator *home, uint64_t node)
{
    for (uint32_t i = 0; i < RB_MEMBERS_MAX; i++) {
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

/* Routes keep the names of one cluster unique, but nothing does so for all clusters. */
static bool is_name_taken(struct rb_replicator *home, const struct rb_member *member)
{
    const struct rb_replication_peer *other = find_node(home, node_of(member->name));
    bool distant = member->ref.peer >= RB_PEERS_MAX;
    bool taken = other != NULL
                     ? distant || other->ref.peer >= RB_PEERS_MAX
                     : distant && rb_is_text(member->name, home->core->options.info.server_name);
    uint64_t skipped;
    if (taken && rb_log_limit_pass(&home->fail_limit, home->core->now_ns, &skipped)) {
        rb_log_err(home->core->log,
                   "JetStream: two clusters have a server named \"%s\": server_name must be unique "
                   "in a super-cluster",
                   member->name);
    }
    return taken;
}

static void add_peer(struct rb_replicator *home, uint32_t index)
{
    struct rb_member member = rb_members_get(home->members, index);
    if (!rb_member_is_authenticated(&member) || member.replication.homes == 0 ||
        is_name_taken(home, &member)) {
        return;
    }
    struct rb_replication_peer *peer = rb_alloc(home->core->budget, sizeof(*peer));
    if (peer == NULL) {
        uint64_t skipped;
        home->seen = NOT_SEEN; /* tried again with the next change, or frame */
        if (rb_log_limit_pass(&home->fail_limit, home->core->now_ns, &skipped)) {
            rb_log_err(home->core->log, "memory budget spent: no frames are exchanged with %s",
                       member.name);
        }
        return;
    }
    peer->ref = member.ref;
    peer->node = node_of(member.name);
    peer->homes = member.replication.homes;
    peer->address = rb_tunnel_address(rb_slice_text(member.id));
    peer->tunnelled = peer->behind_leaf = index >= RB_PEERS_MAX && member.gateway == RB_BEHIND_LEAF;
    peer->port = index < RB_PEERS_MAX || peer->behind_leaf ? home->port
                                                           : home->gateway_ports[member.gateway];
    rb_list_init(&peer->inflows);
    if (peer->behind_leaf && home->core->options.shard_index == 0) {
        rb_tunnel_arm(home); /* hello.c notices when it leaves */
    }
    memcpy(peer->id, member.id, sizeof(peer->id));
    memcpy(peer->name, member.name, sizeof(peer->name));
    home->peers[index] = peer;
    home->user.changed(home->user.ctx, peer->node, peer->homes);
}

/* Removes a peer, and ends all links with it. */
static void remove_peer(struct rb_replicator *home, uint32_t index)
{
    struct rb_replication_peer *peer = home->peers[index];
    uint64_t node = peer->node;
    home->peers[index] = NULL;
    for (uint32_t i = 0; i < RB_CHANNEL_COUNT; i++) {
        if (peer->senders[i] != NULL) {
            rb_outflow_clear(peer->senders[i]);
            rb_dialer_abort(&peer->senders[i]->dialer, true);
        }
    }
    for (struct rb_list *item = home->links.next; item != &home->links; item = item->next) {
        struct rb_link *link = rb_link_in(item);
        if (link->dialer == NULL && rb_replication_link_of(link)->source.ref.peer == index) {
            rb_conn_want_end(&link->conn, RB_CLOSE_ROUTE_REMOVED, true);
        }
    }
    rb_inflows_free(home, peer);
    rb_free(home->core->budget, peer, sizeof(*peer));
    if (home->used) {
        home->user.changed(home->user.ctx, node, 0);
    }
}

void rb_replicator_update(struct rb_replicator *home)
{
    uint64_t changes = rb_members_changes(home->members);
    uint64_t live = rb_members_live(home->members);
    if (changes == home->seen) {
        return;
    }
    home->seen = changes;
    /* First those that left: a server that returned may have another number, and is told of once. */
    for (uint32_t i = 0; home->used && i < RB_MEMBERS_MAX; i++) {
        if (home->peers[i] != NULL && !rb_members_is_there(home->members, home->peers[i]->ref)) {
            remove_peer(home, i);
        }
    }
    for (uint32_t i = 0; home->used && i < RB_MEMBERS_MAX; i++) {
        if (home->peers[i] == NULL &&
            (i < RB_PEERS_MAX ? (live >> i & 1) != 0 : rb_members_is_distant(home->members, i))) {
            add_peer(home, i);
        }
    }
}

/* The user's calls */

/* NULL: the sender has no link that is READY. */
static struct rb_replication_link *ready_link(const struct rb_sender *sender)
{
    const struct rb_link *link = sender == NULL ? NULL : sender->dialer.link;
    struct rb_replication_link *self = link == NULL ? NULL : rb_replication_link_of(link);
    return self != NULL && self->state == RB_REPLICATION_READY ? self : NULL;
}

static enum rb_err write_frame(struct rb_replication_link *link, uint32_t to,
                               const struct rb_slice *parts, size_t len)
{
    const uint64_t pending = rb_conn_pending(&link->link.conn);
    if (!rb_conn_open(&link->link.conn)) {
        return RB_ERR_STALE;
    }
    if (pending > 0 && pending + len > RB_REPLICATION_PENDING_MAX) {
        return RB_ERR_FULL;
    }
    return rb_replication_link_write(link, RB_FRAME_DATA, to, parts, len) ? RB_OK : RB_ERR_MEMORY;
}

static enum rb_err send_frame(void *ctx, struct rb_home_id to, enum rb_channel channel,
                              const struct rb_slice *parts, uint32_t part_count)
{
    struct rb_replicator *home = ctx;
    struct rb_replication_peer *peer = find_node(home, to.node);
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
    struct rb_sender *sender = peer->senders[channel];
    if (sender == NULL) {
        sender = peer->senders[channel] = rb_dialer_acquire(peer->port, &rb_sender_kind);
        if (sender == NULL) {
            return RB_ERR_MEMORY;
        }
        sender->home = home;
        sender->peer = peer;
        sender->channel = channel;
        rb_outflow_init(sender);
    }
    sender->used_ns = home->core->now_ns;
    struct rb_replication_link *ready = ready_link(sender);
    if (ready == NULL && !peer->behind_leaf) {
        rb_dialer_dial(&sender->dialer);
    }
    /* The tunnel's number is lower than that of a link which has yet to end. */
    const enum rb_err err = ready != NULL ? write_frame(ready, to.home, parts, bytes)
                                          : rb_outflow_send(sender, to.home, parts, bytes);
    if (err == RB_ERR_STALE || err == RB_ERR_FULL) {
        sender->waiting |= UINT64_C(1) << to.home;
        peer->stats[channel].refused += err == RB_ERR_FULL;
    } else if (err == RB_OK) {
        peer->stats[channel].out_frames++;
        peer->stats[channel].out_bytes += bytes;
    }
    return err;
}

void rb_replicator_use(struct rb_replicator *home, const struct rb_replication_user *user,
                       struct rb_replication *ret_replication)
{
    home->used = user != NULL;
    if (ret_replication != NULL) {
        *ret_replication = (struct rb_replication){ .ctx = home, .send = send_frame };
    }
    if (user != NULL) {
        home->user = *user;
        home->seen = NOT_SEEN;
        rb_tunnel_open(home);
        rb_replicator_update(home);
        return;
    }
    rb_tunnel_close(home);
    for (uint32_t i = 0; i < RB_MEMBERS_MAX; i++) {
        if (home->peers[i] != NULL) {
            remove_peer(home, i);
        }
    }
}

void rb_replicator_changed(struct rb_replicator *home)
{
    rb_link_revalidate_all(&home->links);
    if (home->used) {
        rb_tunnel_open(home);
    }
}

/* Frames that arrive */

struct rb_replication_peer *rb_replicator_find(struct rb_replicator *home, uint64_t address)
{
    for (uint32_t i = 0; i < RB_MEMBERS_MAX; i++) {
        if (home->peers[i] != NULL && home->peers[i]->address == address) {
            return home->peers[i];
        }
    }
    return NULL;
}

static struct rb_replication_peer *peer_of(struct rb_replicator *home, struct rb_member_ref ref)
{
    struct rb_replication_peer *peer = home->peers[ref.peer];
    if (peer == NULL || peer->ref.generation != ref.generation) {
        rb_replicator_update(home); /* mail may overtake the news that the server has come */
        peer = home->peers[ref.peer];
    }
    return peer != NULL && peer->ref.generation == ref.generation ? peer : NULL;
}

void rb_replicator_deliver(struct rb_replicator *home, const struct rb_frame_source *source,
                           struct rb_slice body)
{
    struct rb_replication_peer *peer = peer_of(home, source->ref);
    if (peer == NULL || source->serial < peer->serials[source->home][source->channel]) {
        return; /* invariant 3: its link has ended */
    }
    peer->serials[source->home][source->channel] = source->serial;
    home->user.take(home->user.ctx, (struct rb_home_id){ peer->node, source->home },
                    (enum rb_channel)source->channel, body);
}

static void take(struct rb_replicator *home, const struct rb_frame_mark *mark, struct rb_slice body)
{
    if (mark->piece.kind == RB_PIECE_NONE) {
        rb_replicator_deliver(home, &mark->source, body);
        return;
    }
    struct rb_replication_peer *peer = peer_of(home, mark->source.ref);
    if (peer != NULL && mark->piece.kind != RB_PIECE_ACK) {
        rb_inflow_take(home, peer, mark, body);
    } else if (peer != NULL && peer->senders[mark->source.channel] != NULL) {
        rb_outflow_take_ack(peer->senders[mark->source.channel], &mark->piece);
    }
}

bool rb_replicator_pass(struct rb_replicator *home, uint32_t to, const struct rb_frame_mark *mark,
                        struct rb_slice body)
{
    struct rb_core *core = home->core;
    if (to == core->options.shard_index) {
        take(home, mark, body);
        return true;
    }
    return core->shards.frame(core->shards.ctx, to, rb_slice_of(mark, sizeof(*mark)), body);
}

void rb_replicator_mail(struct rb_replicator *home, struct rb_slice mark, struct rb_slice body)
{
    struct rb_frame_mark copy;
    rb_assert(mark.len == sizeof(copy));
    memcpy(&copy, mark.ptr, sizeof(copy));
    take(home, &copy, body);
}

/* Monitoring */

const char *rb_channel_name(uint32_t channel)
{
    static const char *const names[RB_CHANNEL_COUNT] = { "votes", "entries", "snapshots", "notes" };
    return names[channel];
}

bool rb_replicator_report(const struct rb_replicator *home, uint32_t *at,
                          struct rb_channel_report *ret_report)
{
    for (; *at < RB_MEMBERS_MAX * RB_CHANNEL_COUNT; (*at)++) {
        const struct rb_replication_peer *peer = home->peers[*at / RB_CHANNEL_COUNT];
        if (peer == NULL) {
            continue;
        }
        uint32_t channel = (*at)++ % RB_CHANNEL_COUNT;
        const struct rb_replication_link *ready = ready_link(peer->senders[channel]);
        *ret_report = (struct rb_channel_report){
            .peer_id = rb_slice_text(peer->id),
            .peer_name = rb_slice_text(peer->name),
            .channel = channel,
            .stats = peer->stats[channel],
        };
        if (ready != NULL) {
            ret_report->connected = true;
            ret_report->pending_bytes = rb_conn_pending(&ready->link.conn);
            ret_report->rtt_ns = ready->link.conn.client.rtt_ns;
        } else if (peer->tunnelled && peer->senders[channel] != NULL) {
            ret_report->connected = rb_tunnel_reaches(home, peer->address);
            ret_report->pending_bytes = peer->senders[channel]->outflow.queued_bytes;
            ret_report->rtt_ns = peer->senders[channel]->outflow.rtt_ns;
        }
        return true;
    }
    return false;
}
