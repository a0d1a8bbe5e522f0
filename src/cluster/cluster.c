/* cluster.c - a shard's part of the cluster: hooks of the core, changes made by other shards, and
 * the interest of peers that left.
 *
 * 1. When a peer leaves, its bit is cleared in core->cluster.live at once, so it gets nothing more.
 *    Its interest is removed from the sublists in slices; then another peer may get its number
 *    (members.h).
 * 2. The end of a route is told to the other shards with the next turn: by then the mail that it
 *    caused is under way, so no shard receives a peer's interest after removing it.
 */
#include "cluster/route/route_inside.h"

#include "base/steps.h"
#include "core/deliver/service.h"
#include "proto/node_hash.h"
#include "ringbus/check.h"

#define HASH_FACTOR UINT64_C(0x9e3779b97f4a7c15)
#define TEXT_SMALL 512
#define DRAIN_NS (UINT64_C(500) * 1000 * 1000)

struct lost {
    struct rb_list link;
    struct rb_joined joined;
};

/* Accounts and slots */

uint32_t rb_cluster_shared_slot(const struct rb_cluster *cluster, uint32_t peer,
                                const struct rb_account *account)
{
    uint32_t spread = rb_members_spread(cluster->members, peer);
    return spread <= 1 ? 0 : account->name_hash % spread;
}

static uint32_t slot_of(const struct rb_cluster *cluster, uint32_t peer,
                        const struct rb_account *account, uint64_t alone)
{
    uint64_t own = rb_dedicated_find(cluster->dedicated, alone, account->id);
    return own != 0 ? RB_ROUTE_POOL_MAX + (uint32_t)__builtin_ctzll(own)
                    : rb_cluster_shared_slot(cluster, peer, account);
}

uint32_t rb_cluster_slot(const struct rb_cluster *cluster, uint32_t peer,
                         const struct rb_account *account)
{
    const struct rb_dedicated_peer *accounts = &cluster->dedicated->peers[peer];
    return slot_of(cluster, peer, account,
                   atomic_load_explicit(&accounts->alone, memory_order_relaxed));
}

uint32_t rb_cluster_way(const struct rb_cluster *cluster, uint32_t peer,
                        const struct rb_account *account)
{
    const struct rb_dedicated_peer *accounts = &cluster->dedicated->peers[peer];
    uint64_t alone = atomic_load_explicit(&accounts->alone, memory_order_relaxed);
    uint64_t moving = atomic_load_explicit(&accounts->moving, memory_order_relaxed);
    return slot_of(cluster, peer, account, alone & ~moving);
}

static uint64_t hash_subjects(uint64_t hash, const struct rb_slice *subjects, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++) {
        hash = (hash ^ rb_slice_hash(subjects[i])) * HASH_FACTOR;
    }
    return (hash ^ count) * HASH_FACTOR;
}

static uint64_t hash_permissions(const struct rb_cluster_subjects *subjects)
{
    uint64_t hash = hash_subjects(HASH_FACTOR, subjects->allow, subjects->allow_count);
    return hash_subjects(hash, subjects->deny, subjects->deny_count);
}

static struct rb_terms terms_of(const struct rb_cluster *cluster)
{
    const struct rb_core_settings *settings = cluster->core->settings;
    const struct rb_cluster_options *options = settings->cluster;
    const struct rb_advertised *clients = &settings->client_advertised;
    uint64_t address = rb_slice_hash(settings->route_host) ^ settings->route_port;
    address = (address ^ options->no_advertise) * HASH_FACTOR;
    return (struct rb_terms){
        .pool_size = options->pool_size,
        .compression = options->compression,
        .import = hash_permissions(&options->import),
        .export = hash_permissions(&options->export),
        .address = hash_subjects(address, clients->hosts, clients->host_count) ^ clients->port,
    };
}

/* The core's hooks */

/* Returns the shard that has the route to a peer for an account. */
static uint32_t way_to(const struct rb_cluster *cluster, uint32_t peer,
                       const struct rb_account *account)
{
    return rb_members_way(cluster->members, peer, rb_cluster_way(cluster, peer, account));
}

/* Sends through other shards: one record for all peers whose routes a shard has. */
static bool send_far(const struct rb_cluster *cluster, uint64_t peers, struct rb_account *account,
                     const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count)
{
    const struct rb_core *core = cluster->core;
    bool sent = false;
    while (peers != 0) {
        uint32_t shard = way_to(cluster, (uint32_t)__builtin_ctzll(peers), account);
        uint64_t same = peers & -peers;
        for (uint64_t rest = peers & ~same; rest != 0; rest &= rest - 1) {
            bool alike = way_to(cluster, (uint32_t)__builtin_ctzll(rest), account) == shard;
            same |= alike ? rest & -rest : 0;
        }
        peers &= ~same;
        sent |= shard != RB_NO_SHARD && shard != core->options.shard_index &&
                core->peers.to_peers(core->peers.ctx, shard, same, account->id, msg, queues,
                                     queue_count);
    }
    return sent;
}

/* Sends on this shard's routes. `ret_far`: the peers to which another shard has the way. */
static bool send_near(const struct rb_cluster *cluster, uint64_t peers, struct rb_account *account,
                      const struct rb_msg *msg, const struct rb_slice *queues, uint32_t queue_count,
                      uint64_t *ret_far)
{
    bool sent = false;
    *ret_far = 0;
    for (uint64_t rest = peers; rest != 0; rest &= rest - 1) {
        uint32_t peer = (uint32_t)__builtin_ctzll(rest);
        struct rb_route *route = cluster->ways[peer][rb_cluster_way(cluster, peer, account)];
        if (route == NULL) {
            *ret_far |= rest & -rest;
        } else if (!rb_route_is_past(route, account)) {
            sent |= rb_route_send(route, account, msg, queues, queue_count);
        }
    }
    return sent;
}

static bool send_to_peers(void *ctx, uint64_t peers, struct rb_account *account,
                          const struct rb_msg *msg, const struct rb_slice *queues,
                          uint32_t queue_count)
{
    const struct rb_cluster *cluster = ctx;
    uint64_t far;
    struct rb_msg named;
    struct rb_buf *buf = rb_service_name_sender(cluster->core, msg, &named);
    msg = buf == NULL ? msg : &named;
    bool sent = send_near(cluster, peers, account, msg, queues, queue_count, &far);
    sent = (far != 0 && send_far(cluster, far, account, msg, queues, queue_count)) || sent;
    if (buf != NULL) {
        rb_buf_release(buf);
    }
    return sent;
}

/* Sends a message that another shard has mailed. Drops it if the route is on a third shard by now:
 * the publisher's shard mails later messages there directly, and they would overtake this one. */
static void send_mailed(void *ctx, uint64_t peers, struct rb_account *account,
                        const struct rb_msg *msg, const struct rb_slice *queues,
                        uint32_t queue_count)
{
    uint64_t far;
    (void)send_near(ctx, peers, account, msg, queues, queue_count, &far);
}

static bool about_peer(void *ctx, uint32_t peer, const struct rb_account *account,
                       struct rb_peer_about *ret_about)
{
    struct rb_cluster *cluster = ctx;
    return rb_members_about(cluster->members, peer, rb_cluster_way(cluster, peer, account),
                            ret_about);
}

static void tell(void *ctx, struct rb_account *account, struct rb_slice subject,
                 struct rb_slice queue)
{
    rb_cluster_tell(ctx, account, subject, queue);
}

/* Peers that left */

void rb_cluster_lost(struct rb_cluster *cluster, const struct rb_joined *joined)
{
    struct lost *lost = rb_alloc(cluster->core->budget, sizeof(*lost));
    if (lost == NULL) { /* at once: the worst result is a message without subscribers */
        rb_members_lose(cluster->members, joined);
        return;
    }
    lost->joined = *joined;
    rb_list_append(&cluster->lost, &lost->link);
}

/* Interest of a subject whose texts may be freed with it. */
struct copy {
    uint8_t small[TEXT_SMALL], *text;
    struct rb_slice subject, queue;
};

static void copy_texts(struct copy *copy, struct rb_slice subject, struct rb_slice queue)
{
    size_t len = subject.len + queue.len;
    copy->text = copy->small;
    if (len > sizeof(copy->small)) {
        copy->text = rb_alloc(NULL, len);
        rb_assert(copy->text != NULL);
    }
    memcpy(copy->text, subject.ptr, subject.len);
    if (queue.len > 0) {
        memcpy(copy->text + subject.len, queue.ptr, queue.len);
    }
    copy->subject = rb_slice_of(copy->text, subject.len);
    copy->queue = rb_slice_of(copy->text + subject.len, queue.len);
}

static void free_texts(struct copy *copy)
{
    if (copy->text != copy->small) {
        rb_free(NULL, copy->text, copy->subject.len + copy->queue.len);
    }
}

void rb_cluster_forget(struct rb_account *account, struct rb_slice subject, struct rb_slice queue,
                       uint32_t peer)
{
    struct rb_core *core = account->core;
    struct copy copy;
    copy_texts(&copy, subject, queue);
    rb_account_remote(core, account->id, copy.subject, copy.queue, RB_DEST_PEERS + peer, 0);
    core->peers.interest(core->peers.ctx, account->id, copy.subject, copy.queue,
                         RB_DEST_PEERS + peer, 0);
    free_texts(&copy);
}

struct sweeper {
    struct rb_cluster *cluster;
    struct rb_account *account;
};

static void forget_one(void *ctx, struct rb_slice subject, struct rb_slice queue, uint32_t local,
                       const uint32_t *remote_weight)
{
    struct sweeper *sweeper = ctx;
    uint32_t dest = RB_DEST_PEERS + sweeper->cluster->sweep_peer;
    struct copy copy;
    (void)local;
    rb_steps_take(1);
    if (remote_weight[dest] == 0) {
        return;
    }
    copy_texts(&copy, subject, queue);
    /* Tells those that watch the subject, too. */
    rb_account_remote(sweeper->cluster->core, sweeper->account->id, copy.subject, copy.queue, dest,
                      0);
    free_texts(&copy);
}

static bool sweep_some(struct rb_chore *chore, uint32_t steps)
{
    struct rb_cluster *cluster = RB_CONTAINER(chore, struct rb_cluster, sweep);
    struct rb_core *core = cluster->core;
    while (steps > 0 && cluster->sweeping != 0) {
        if (cluster->sweep_account >= core->account_cap) {
            uint32_t peer = cluster->sweep_peer;
            cluster->sweeping &= ~(UINT64_C(1) << peer);
            cluster->sweep_account = 0;
            cluster->sweep_peer = (uint32_t)__builtin_ctzll(cluster->sweeping | UINT64_C(1) << 63);
            rb_members_forgot(cluster->members, peer);
            continue;
        }
        struct rb_account *account = core->accounts[cluster->sweep_account];
        if (account == NULL || account->sublist == NULL) {
            cluster->sweep_account++;
            steps--;
            continue;
        }
        if (cluster->sweep_walk.sublist == NULL) {
            rb_sublist_walk_begin(&cluster->sweep_walk, account->sublist);
        }
        struct sweeper sweeper = { cluster, account };
        if (!rb_sublist_walk_on(&cluster->sweep_walk, forget_one, &sweeper, &steps)) {
            cluster->sweep_account++;
        }
    }
    return cluster->sweeping != 0;
}

/* Changes by other shards */

/* Takes the remaining input from a peer that left: it may have closed another of its routes
 * first. */
static void drain(struct rb_route *route)
{
    struct rb_core *core = route->conn.core;
    if (!route->leaves) {
        route->leaves = true;
        rb_wheel_arm(&core->wheel, &route->conn.timer, core->now_ns + DRAIN_NS);
    }
}

/* Gives the new routes a whole ping interval: the old route's next timer abandons the renewal. */
static void await_renewal(struct rb_route *route)
{
    struct rb_core *core = route->conn.core;
    if (rb_conn_open(&route->conn) && !route->leaves) {
        rb_wheel_arm(&core->wheel, &route->conn.timer,
                     core->now_ns + rb_cluster_options(route->cluster)->ping_interval_ns);
    }
}

/* Ends routes whose peer left, or whose slot belongs to another route. */
static void look_at_routes(struct rb_cluster *cluster)
{
    for (struct rb_list *link = cluster->routes.next; link != &cluster->routes; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        struct rb_joined joined = rb_route_joined(route);
        if (route->joined && !route->renewed && rb_members_renews(cluster->members, route->ref)) {
            route->renewed = true;
            await_renewal(route);
            rb_dial_again(route);
            if (!route->ringbus) { /* it refuses new routes while it has the old ones */
                rb_conn_want_end(&route->conn, RB_CLOSE_ROUTE_REMOVED, false);
            }
        }
        if (route->joined && !rb_members_holds(cluster->members, &joined)) {
            if (cluster->ways[route->ref.peer][route->slot] == route) {
                cluster->ways[route->ref.peer][route->slot] = NULL;
            }
            if (rb_members_is_there(cluster->members, route->ref)) {
                rb_conn_want_end(&route->conn, RB_CLOSE_DUPLICATE_ROUTE, false);
            } else {
                drain(route);
            }
        } else if (route->joined) {
            rb_claim_ask(route);
            rb_route_look_at_accounts(route);
            if (route->news != UINT64_MAX) {
                rb_route_send_news(route);
            }
        }
    }
}

bool rb_cluster_due(const struct rb_cluster *cluster)
{
    return !rb_list_empty(&cluster->lost) || rb_members_changes(cluster->members) != cluster->seen;
}

static void enter_lame_duck(void *ctx)
{
    struct rb_cluster *cluster = ctx;
    (void)rb_cluster_renew_urls(cluster); /* the core tells all clients */
    for (struct rb_list *link = cluster->routes.next; link != &cluster->routes; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        if (route->joined && route->slot == 0 && rb_conn_open(&route->conn)) {
            rb_route_send_info(route);
        }
    }
}

static void relieve(void *ctx)
{
    struct rb_cluster *cluster = ctx;
    cluster->relieved = true;
    for (struct rb_list *link = cluster->routes.next; link != &cluster->routes; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        if (route->joined && rb_conn_open(&route->conn)) {
            rb_route_tell_all(route);
        }
    }
}

/* Takes over options that a reload changed: in place, or with new routes. */
static void look_at_terms(struct rb_cluster *cluster)
{
    struct rb_terms before = cluster->terms, now = terms_of(cluster);
    bool permits = now.import != before.import || now.export != before.export;
    if (now.pool_size != before.pool_size || now.compression != before.compression) {
        rb_dial_end_pauses(cluster);
    }
    for (struct rb_list *link = cluster->routes.next; link != &cluster->routes; link = link->next) {
        struct rb_route *route = RB_CONTAINER(link, struct rb_route, conn.link_all);
        if (!rb_conn_open(&route->conn) || route->leaves) {
            continue;
        }
        if (now.pool_size != before.pool_size ||
            (now.compression != before.compression && !rb_route_recompress(route))) {
            if (route->joined) {
                rb_members_renew(cluster->members, route->ref);
            } else { /* its INFO said what was valid before */
                rb_dial_again(route);
                rb_conn_want_end(&route->conn, RB_CLOSE_ROUTE_REMOVED, false);
            }
        } else if (route->joined && (permits || now.address != before.address)) {
            rb_route_send_info(route);
            if (permits) {
                route->reviews = true;
                rb_route_tell_all(route);
            }
        }
    }
    cluster->terms = now;
}

void rb_cluster_turn(struct rb_cluster *cluster)
{
    struct rb_core *core = cluster->core;
    while (!rb_list_empty(&cluster->lost)) {
        struct lost *lost = RB_CONTAINER(rb_list_pop(&cluster->lost), struct lost, link);
        rb_members_lose(cluster->members, &lost->joined);
        rb_free(core->budget, lost, sizeof(*lost));
    }
    uint64_t changes = rb_members_changes(cluster->members);
    if (changes == cluster->seen) {
        return;
    }
    cluster->seen = changes;
    if (rb_members_reloads(cluster->members) != cluster->reloads) {
        cluster->reloads = rb_members_reloads(cluster->members);
        look_at_terms(cluster);
    }
    if (!cluster->started && !cluster->stopping && rb_members_port(cluster->members) != 0) {
        cluster->started = true; /* the listener is bound: other servers can reach this one */
        rb_dial_begin(cluster);
    }
    uint64_t live = rb_members_live(cluster->members);
    uint64_t left = rb_members_leaving(cluster->members, core->options.shard_index);
    if (core->cluster.live != live || core->cluster.told != live) {
        core->cluster.live = core->cluster.told = live;
        if (core->hooks.peers != NULL) {
            core->hooks.peers(core->hooks.ctx);
        }
    }
    if (left != 0) {
        if (cluster->sweeping == 0) {
            cluster->sweep_peer = (uint32_t)__builtin_ctzll(left);
            cluster->sweep_account = 0;
        }
        cluster->sweeping |= left;
        rb_chores_add(&core->chores, &cluster->sweep);
    }
    look_at_routes(cluster);
    rb_lanes_look(cluster->lanes);
    rb_dial_look(cluster);
    if (rb_cluster_renew_urls(cluster)) {
        rb_conn_tell_all(core);
    }
}

/* Timers of dialers */

static void take_timer(struct rb_core *core, struct rb_timer *timer)
{
    if (timer->kind == RB_TIMER_LANE) {
        rb_lane_timer(timer);
    } else {
        rb_dial_timer(timer);
    }
}

/* Assembly */

enum rb_err rb_cluster_create(struct rb_core *core, struct rb_members *members,
                              struct rb_cluster **ret_cluster)
{
    struct rb_cluster *cluster = rb_alloc(core->budget, sizeof(*cluster));
    if (cluster == NULL) {
        return RB_ERR_MEMORY;
    }
    cluster->core = core;
    cluster->members = members;
    if (rb_lanes_create(cluster) != RB_OK) {
        rb_free(core->budget, cluster, sizeof(*cluster));
        return RB_ERR_MEMORY;
    }
    cluster->dedicated = rb_members_dedicated(members);
    rb_list_init(&cluster->routes);
    rb_list_init(&cluster->dialers);
    rb_list_init(&cluster->lost);
    rb_chore_init(&cluster->sweep, "forgetting what a peer wanted", sweep_some);
    rb_pool_init(&cluster->route_pool, core->budget, sizeof(struct rb_route), 4);
    rb_cluster_take_accounts(cluster);
    rb_led_set_routes(members, rb_cluster_options(cluster));
    cluster->terms = terms_of(cluster);
    core->on_timer[RB_TIMER_CLUSTER] = core->on_timer[RB_TIMER_LANE] = take_timer;
    core->cluster = (struct rb_core_cluster){ .msg = send_to_peers,
                                              .mailed = send_mailed,
                                              .about = about_peer,
                                              .accept = rb_route_accept,
                                              .interest = tell,
                                              .lame_duck = enter_lame_duck,
                                              .relieve = relieve,
                                              .replicate = rb_lanes_use,
                                              .frame = rb_lanes_mail,
                                              .ctx = cluster };
    rb_node_hash(core->options.info.server_name, core->cluster.node_hash);
    *ret_cluster = cluster;
    return RB_OK;
}

void rb_cluster_destroy(struct rb_cluster *cluster)
{
    if (cluster == NULL) {
        return;
    }
    struct rb_core *core = cluster->core;
    rb_assert(rb_list_empty(&cluster->routes) && rb_list_empty(&cluster->dialers));
    rb_lanes_destroy(cluster);
    rb_sublist_walk_end(&cluster->sweep_walk);
    while (!rb_list_empty(&cluster->lost)) {
        rb_free(core->budget, RB_CONTAINER(rb_list_pop(&cluster->lost), struct lost, link),
                sizeof(struct lost));
    }
    rb_cluster_drop_urls(cluster);
    rb_permits_drop(cluster);
    rb_pool_deinit(&cluster->route_pool);
    rb_free(core->budget, cluster, sizeof(*cluster));
    core->cluster = (struct rb_core_cluster){ 0 };
}

void rb_cluster_changed(struct rb_cluster *cluster)
{
    rb_permits_drop(cluster); /* later options may get the address of the old ones */
    rb_led_set_routes(cluster->members, rb_cluster_options(cluster));
    if (cluster->core->options.shard_index == cluster->core->options.shard_count - 1) {
        rb_cluster_take_accounts(cluster); /* shards apply settings one after the other */
        rb_members_reload(cluster->members);
    }
    if (rb_cluster_renew_urls(cluster)) {
        rb_conn_tell_all(cluster->core);
    }
    if (cluster->started && !cluster->stopping) {
        rb_dial_changed(cluster);
    }
}

void rb_cluster_stop(struct rb_cluster *cluster)
{
    if (!cluster->stopping) {
        cluster->stopping = true;
        rb_members_stop(cluster->members);
        rb_dial_stop(cluster);
        rb_lanes_stop(cluster);
        for (struct rb_list *link = cluster->routes.next; link != &cluster->routes;
             link = link->next) {
            rb_conn_want_end(&RB_CONTAINER(link, struct rb_route, conn.link_all)->conn,
                             RB_CLOSE_SHUTDOWN, false);
        }
    }
}

bool rb_cluster_stopped(const struct rb_cluster *cluster)
{
    return cluster->stopping && rb_list_empty(&cluster->routes) &&
           rb_list_empty(&cluster->dialers) && rb_lanes_stopped(cluster);
}
