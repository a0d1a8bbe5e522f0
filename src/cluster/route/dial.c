/* dial.c - dials the routes of a cluster.
 *
 * 1. Every configured route is dialled for ever, by the shard that its number gives; an address
 *    that a peer told of, connect_retries times more. The pause between two attempts is a second,
 *    then twice the time before, up to 4 s, or with connect_backoff up to 30 s; a random part is
 *    added, so that two servers that dial each other do not do so in step.
 * 2. A failure is logged once, again when its reason changes, and every few hours; so is the first
 *    success after it.
 * 3. A configured route whose server is there already, because it dialled this one, waits until
 *    that server leaves.
 * 4. The other routes to a peer that this server dialled are spread over the shards (look_at_peer).
 *    They are dialled as long as the peer is there.
 * 5. Routes that a reload makes anew are dialled at once. The server may still have the old ones and
 *    refuse the new one: further attempts follow quickly, for a while.
 * 6. All addresses of a configured name are dialled (targets.c); of another name, one at random.
 * 7. No dialer keeps a password: a reload may change it.
 */
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "auth/password.h"
#include "cluster/route/route_inside.h"
#include "ringbus/check.h"

#define SECOND_NS UINT64_C(1000000000)
#define DIAL_NS SECOND_NS
#define PAUSE_MAX_NS (4 * SECOND_NS)
#define BACKOFF_MAX_NS (30 * SECOND_NS)
#define AGAIN_NS (SECOND_NS / 10)  /* after the loss of a route: at random within this time */
#define CONNECT_NS (SECOND_NS * 2) /* for the TCP connection */
#define SAY_EACH 3600u
#define RENEW_ATTEMPTS 100u
#define RENEW_NS (SECOND_NS / 200)

void rb_dialer_arm(struct rb_dialer *dialer, uint64_t after_ns)
{
    struct rb_core *core = dialer->cluster->core;
    rb_wheel_arm(&core->wheel, &dialer->timer, core->now_ns + after_ns);
}

static void free_dialer(struct rb_dialer *dialer)
{
    struct rb_core *core = dialer->cluster->core;
    rb_assert(dialer->lookup == NULL && dialer->route == NULL);
    rb_wheel_disarm(&core->wheel, &dialer->timer);
    rb_list_remove(&dialer->link);
    rb_free(core->budget, dialer, sizeof(*dialer));
}

void rb_dialer_end(struct rb_dialer *dialer)
{
    dialer->ended = true;
    if (dialer->lookup != NULL && rb_lookup_cancel(dialer->lookup)) {
        dialer->lookup = NULL;
    }
    if (dialer->lookup == NULL && dialer->route == NULL) {
        free_dialer(dialer);
    }
}

struct rb_dialer *rb_dialer_add(struct rb_cluster *cluster, const char *host, uint16_t port)
{
    struct rb_dialer *dialer = rb_alloc(cluster->core->budget, sizeof(*dialer));
    if (dialer == NULL) {
        return NULL;
    }
    dialer->cluster = cluster;
    dialer->port = port;
    (void)snprintf(dialer->host, sizeof(dialer->host), "%s", host);
    if (rb_host_is_number(host) && rb_addr_parse(host, port, &dialer->addr) != RB_OK) {
        dialer->addr = (struct rb_addr){ 0 };
    }
    rb_timer_init(&dialer->timer, RB_TIMER_CLUSTER);
    rb_list_append(&cluster->dialers, &dialer->link);
    return dialer;
}

/* Attempts */

static void set_why(const struct rb_dialer *dialer, const char *why)
{
    struct rb_led_at at = rb_dialer_at(dialer);
    if (dialer->configured && !dialer->ended) {
        rb_led_set_why(dialer->cluster->members, &at, why);
    }
}

/* True if the name does without this address, as "localhost" does without "::1". That shows once the
 * others were tried. */
static bool is_spare(const struct rb_dialer *dialer)
{
    return dialer->has_siblings && dialer->server_id[0] == '\0' &&
           (dialer->attempts == 1 ||
            rb_led_is_complete(dialer->cluster->members, dialer->host, dialer->port));
}

static void say_failure(struct rb_dialer *dialer, const char *why)
{
    struct rb_led_at at = rb_dialer_at(dialer);
    char place[RB_LED_PLACE_MAX];
    uint64_t hash = rb_slice_hash(rb_slice_text(why));
    set_why(dialer, why);
    if ((hash != dialer->said || dialer->attempts % SAY_EACH == 0) && !is_spare(dialer)) {
        dialer->said = hash;
        rb_log_err(dialer->cluster->core->log,
                   "Error trying to connect to route (attempt %u): %s: %s", dialer->attempts,
                   rb_led_place(&at, place), why);
    }
}

static void try_again(struct rb_dialer *dialer, const char *why)
{
    const struct rb_cluster_options *options = rb_cluster_options(dialer->cluster);
    struct rb_core *core = dialer->cluster->core;
    dialer->attempts++;
    say_failure(dialer, why);
    if (!dialer->configured && !dialer->further && dialer->attempts > options->connect_retries) {
        rb_dialer_end(dialer);
        return;
    }
    uint64_t pause = DIAL_NS, max = options->connect_backoff ? BACKOFF_MAX_NS : PAUSE_MAX_NS;
    for (uint32_t i = 1; i < dialer->attempts && pause < max; i++) {
        pause *= 2;
    }
    pause = pause > max ? max : pause;
    rb_dialer_arm(dialer, pause + rb_env_below(core->env, (uint32_t)(pause / 8)));
}

static void dial_now(struct rb_dialer *dialer, const struct rb_addr *addr)
{
    struct rb_cluster *cluster = dialer->cluster;
    struct rb_core *core = cluster->core;
    struct rb_conn_id id;
    enum rb_err err = rb_transport_connect(core->transport, addr, &id);
    if (err != RB_OK) {
        try_again(dialer, rb_err_text(err));
        return;
    }
    dialer->route = rb_route_make(cluster, id, addr, dialer);
    if (dialer->route == NULL) {
        (void)rb_transport_close(core->transport, id);
        try_again(dialer, rb_err_text(RB_ERR_MEMORY));
        return;
    }
    dialer->is_self = false;
    dialer->route->conn.quiet |= dialer->searching || dialer->astray > 0 ||
                                 (dialer->renews > 0 && dialer->renews < RENEW_ATTEMPTS);
    rb_wheel_arm(&core->wheel, &dialer->route->conn.timer, core->now_ns + CONNECT_NS);
}

/* Names */

static void take_addrs(void *owner, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_dialer *dialer = owner;
    dialer->lookup = NULL;
    if (dialer->ended) {
        free_dialer(dialer);
        return;
    }
    if (dialer->configured) {
        rb_targets_take(dialer, addrs, count);
    } else if (count > 0) {
        dial_now(dialer, &addrs[rb_env_below(dialer->cluster->core->env, count)]);
    }
    if (count == 0) {
        try_again(dialer, "the name has no address");
    }
}

/* Returns the first name among the configured routes; NULL: there are only addresses. */
static const char *first_name(const struct rb_cluster *cluster)
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    for (uint32_t i = 0; i < options->route_count; i++) {
        if (!rb_host_is_number(options->routes[i].host)) {
            return options->routes[i].host;
        }
    }
    return NULL;
}

const char *rb_dial_tls_host(const struct rb_dialer *dialer)
{
    const char *name =
        dialer->by_address || !rb_host_is_number(dialer->host) ? NULL : first_name(dialer->cluster);
    return name == NULL ? dialer->host : name;
}

/* Returns the accounts that may have routes of their own to a peer. */
static uint64_t accounts_of(const struct rb_cluster *cluster, uint32_t peer)
{
    const struct rb_dedicated_peer *accounts = &cluster->dedicated->peers[peer];
    return atomic_load(&accounts->alone) & ~atomic_load(&accounts->asked);
}

/* True if the peer is there, without a route in that slot. */
static bool is_wanted(const struct rb_dialer *dialer)
{
    const struct rb_cluster *cluster = dialer->cluster;
    return rb_members_is_there(cluster->members, dialer->ref) &&
           rb_members_way(cluster->members, dialer->ref.peer, dialer->slot) == RB_NO_SHARD &&
           (dialer->slot < RB_ROUTE_POOL_MAX ||
            (accounts_of(cluster, dialer->ref.peer) >> (dialer->slot - RB_ROUTE_POOL_MAX)) % 2 ==
                1);
}

static void dial(struct rb_dialer *dialer)
{
    struct rb_core *core = dialer->cluster->core;
    if (dialer->further && !is_wanted(dialer)) {
        rb_dialer_end(dialer);
        return;
    }
    if (dialer->addr.family != 0) {
        if (dialer->configured) {
            rb_targets_doubt(dialer);
        }
        dial_now(dialer, &dialer->addr);
    } else if (rb_host_is_number(dialer->host)) {
        try_again(dialer, "not an address");
    } else {
        dialer->lookup = rb_lookup_begin(core, dialer->host, dialer->port, take_addrs, dialer);
        if (dialer->lookup == NULL) {
            try_again(dialer, "no thread to look the name up");
        }
    }
}

void rb_dial_timer(struct rb_timer *timer)
{
    struct rb_dialer *dialer = RB_CONTAINER(timer, struct rb_dialer, timer);
    if (dialer->doubt == 0 || rb_claim_is_won(dialer)) {
        dial(dialer);
    }
}

/* Handles a configured route that has led to this server, or to one that is there already. */
static void park(struct rb_dialer *dialer)
{
    dialer->attempts = 0;
    dialer->parked = !rb_targets_search(dialer); /* until rb_dial_look() */
    dialer->said = dialer->parked ? 0 : dialer->said;
    set_why(dialer, "");
    rb_members_set_explicit(dialer->cluster->members, rb_slice_text(dialer->server_id));
}

static const char *why_ended(const struct rb_route *route)
{
    return route->why[0] != '\0' ? route->why
           : route->state == RB_ROUTE_DIALLING
               ? "no connection: refused or unreachable"
               : rb_close_reason_text((enum rb_close_reason)route->conn.end_reason);
}

void rb_dial_ended(struct rb_dialer *dialer, const struct rb_route *route)
{
    const struct rb_conn *conn = &route->conn;
    struct rb_members *members = dialer->cluster->members;
    bool duplicate = conn->end_reason == RB_CLOSE_DUPLICATE_ROUTE;
    dialer->route = NULL;
    if (dialer->ended || (duplicate && !dialer->configured) ||
        (dialer->further && !rb_members_is_there(members, dialer->ref))) {
        rb_dialer_end(dialer);
    } else if (route->astray && ++dialer->astray < RB_ASTRAY_ATTEMPTS) {
        rb_dialer_arm(dialer, rb_env_below(dialer->cluster->core->env, RB_ASTRAY_NS));
    } else if (duplicate &&
               (dialer->is_self || rb_members_has(members, rb_slice_text(dialer->server_id)))) {
        park(dialer);
    } else if (conn->end_reason == RB_CLOSE_TLS && rb_dial_tls_host(dialer) != dialer->host) {
        dialer->by_address = true;
        rb_dialer_arm(dialer, 0);
    } else if (dialer->renews > 0) {
        dialer->renews--;
        rb_dialer_arm(dialer, RENEW_NS);
    } else if (route->answered) {
        dialer->attempts = 0;
        set_why(dialer, why_ended(route));
        rb_dialer_arm(dialer, (dialer->configured ? DIAL_NS : 0) +
                                  rb_env_below(dialer->cluster->core->env, AGAIN_NS));
    } else {
        dialer->by_address = false;
        try_again(dialer, why_ended(route));
    }
}

/* Targets */

static void dial_configured(struct rb_cluster *cluster, const struct rb_cluster_route *route)
{
    struct rb_dialer *dialer = rb_dialer_add(cluster, route->host, route->port);
    if (dialer == NULL) {
        rb_log_err(cluster->core->log, "memory budget spent: route %s is not dialled",
                   route->shown);
        return;
    }
    dialer->configured = true;
    if (dialer->addr.family != 0) {
        rb_led_set_addrs(cluster->members, dialer->host, dialer->port, &dialer->addr, 1);
    }
    rb_dialer_arm(dialer, 0);
}

static bool is_dialled(const struct rb_cluster *cluster, const char *host, uint16_t port,
                       bool configured)
{
    for (const struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        const struct rb_dialer *dialer = RB_CONTAINER(at, const struct rb_dialer, link);
        if (!dialer->ended && !dialer->further && dialer->doubt == 0 &&
            dialer->configured == configured && dialer->port == port &&
            strcmp(dialer->host, host) == 0) {
            return true;
        }
    }
    return false;
}

void rb_dial_begin(struct rb_cluster *cluster)
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    const struct rb_core_options *core = &cluster->core->options;
    for (uint32_t i = 0; options != NULL && i < options->route_count; i++) {
        const struct rb_cluster_route *route = &options->routes[i];
        if (i % core->shard_count == core->shard_index &&
            !is_dialled(cluster, route->host, route->port, true)) {
            dial_configured(cluster, route);
        }
    }
}

const struct rb_cluster_route *rb_dial_configured(const struct rb_cluster_options *options,
                                                  const char *host, uint16_t port)
{
    for (uint32_t i = 0; options != NULL && i < options->route_count; i++) {
        if (options->routes[i].port == port && strcasecmp(options->routes[i].host, host) == 0) {
            return &options->routes[i];
        }
    }
    return NULL;
}

static bool is_configured(const struct rb_cluster *cluster, const char *host, uint16_t port)
{
    return rb_dial_configured(rb_cluster_options(cluster), host, port) != NULL;
}

void rb_dial_changed(struct rb_cluster *cluster)
{
    for (struct rb_list *at = cluster->dialers.next, *next; at != &cluster->dialers; at = next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        next = at->next;
        if (dialer->configured && !is_configured(cluster, dialer->host, dialer->port)) {
            if (dialer->route != NULL) {
                rb_conn_want_end(&dialer->route->conn, RB_CLOSE_ROUTE_REMOVED, false);
            }
            rb_dialer_end(dialer);
        }
    }
    rb_dial_begin(cluster);
}

static bool is_dialling(const struct rb_cluster *cluster, struct rb_member_ref ref, uint32_t slot)
{
    for (const struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        const struct rb_dialer *dialer = RB_CONTAINER(at, const struct rb_dialer, link);
        if (dialer->further && !dialer->ended && dialer->ref.peer == ref.peer &&
            dialer->ref.generation == ref.generation && dialer->slot == slot) {
            return true;
        }
    }
    return false;
}

/* Dials one of the other routes to a peer, if it is missing and this shard is responsible. */
static void look_at_slot(struct rb_cluster *cluster, const struct rb_member_dial *dial,
                         uint32_t slot)
{
    const struct rb_core_options *core = &cluster->core->options;
    if ((dial->first_shard + slot) % core->shard_count != core->shard_index ||
        rb_members_way(cluster->members, dial->ref.peer, slot) != RB_NO_SHARD ||
        is_dialling(cluster, dial->ref, slot)) {
        return;
    }
    struct rb_dialer *dialer = rb_dialer_add(cluster, dial->host, dial->port);
    if (dialer == NULL) {
        return; /* tried again with the next change */
    }
    dialer->further = true;
    dialer->ref = dial->ref;
    dialer->slot = slot;
    dialer->by_address = dial->by_address;
    dialer->anonymous = dial->anonymous;
    dialer->addr = dial->addr.family != 0 ? dial->addr : dialer->addr;
    memcpy(dialer->server_id, dial->server_id, sizeof(dialer->server_id));
    rb_dialer_arm(dialer, 0);
}

static void look_at_peer(struct rb_cluster *cluster, uint32_t peer)
{
    struct rb_member_dial dial;
    if (!rb_members_dial(cluster->members, peer, &dial) ||
        rb_members_renews(cluster->members, dial.ref)) {
        return;
    }
    for (uint32_t i = 1; i < rb_members_pool(cluster->members, peer); i++) {
        look_at_slot(cluster, &dial, i);
    }
    for (uint64_t rest = accounts_of(cluster, peer); rest != 0; rest &= rest - 1) {
        look_at_slot(cluster, &dial, RB_ROUTE_POOL_MAX + (uint32_t)__builtin_ctzll(rest));
    }
}

static void begin_renewal(struct rb_dialer *dialer)
{
    dialer->attempts = 0;
    dialer->renews = RENEW_ATTEMPTS;
    rb_dialer_arm(dialer, 0);
}

void rb_dial_end_pauses(struct rb_cluster *cluster)
{
    for (struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        if (!dialer->configured || dialer->ended || dialer->parked || dialer->route != NULL) {
            continue;
        }
        if (dialer->lookup != NULL) {
            dialer->renews = RENEW_ATTEMPTS; /* it dials when it has the addresses */
        } else {
            begin_renewal(dialer);
        }
    }
}

void rb_dial_look(struct rb_cluster *cluster)
{
    for (uint32_t peer = 0; peer < RB_PEERS_MAX && !cluster->stopping; peer++) {
        look_at_peer(cluster, peer);
    }
    for (struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        struct rb_slice server_id = rb_slice_text(dialer->server_id);
        rb_targets_look(dialer);
        if (!dialer->parked || dialer->is_self) {
            continue;
        }
        if (rb_members_renews_server(cluster->members, server_id)) {
            dialer->parked = false;
            begin_renewal(dialer);
        } else if (!rb_members_has(cluster->members, server_id)) {
            dialer->parked = false;
            rb_dialer_arm(dialer, DIAL_NS + rb_env_below(cluster->core->env, AGAIN_NS));
        }
    }
}

void rb_dial_stop(struct rb_cluster *cluster)
{
    for (struct rb_list *at = cluster->dialers.next, *next; at != &cluster->dialers; at = next) {
        next = at->next;
        rb_dialer_end(RB_CONTAINER(at, struct rb_dialer, link));
    }
}

bool rb_dial_read_url(struct rb_slice url, char host[RB_MEMBER_TEXT_MAX], uint16_t *port)
{
    char text[RB_MEMBER_TEXT_MAX];
    struct rb_slice scheme = RB_S("nats-route://");
    if (!rb_slice_starts(url, scheme) || url.len - scheme.len >= sizeof(text)) {
        return false;
    }
    (void)snprintf(text, sizeof(text), "%.*s", (int)(url.len - scheme.len),
                   (const char *)url.ptr + scheme.len);
    text[strcspn(text, "/")] = '\0';
    char *colon = strrchr(text, ':');
    if (colon == NULL) {
        return false;
    }
    *colon = '\0';
    *port = (uint16_t)strtoul(colon + 1, NULL, 10);
    size_t len = strlen(text);
    bool quoted = text[0] == '[' && len > 2 && text[len - 1] == ']';
    (void)snprintf(host, RB_MEMBER_TEXT_MAX, "%.*s", (int)(quoted ? len - 2 : len),
                   quoted ? text + 1 : text);
    return host[0] != '\0' && *port != 0;
}

/* The login is that of the server's configured route, else this server's own. That one may be hashed;
 * then the URLs of other routes have the same user's password. */
void rb_dial_login(const struct rb_cluster_options *options, const char *host, uint16_t port,
                   struct rb_route_connect *connect)
{
    const struct rb_cluster_route *route = rb_dial_configured(options, host, port);
    bool named = route != NULL && route->user != NULL;
    const char *user = named ? route->user : options->user;
    const char *pass = named ? route->pass : options->pass;
    bool hashed =
        !named && user != NULL && pass != NULL && rb_password_is_hash(rb_slice_text(pass));
    for (uint32_t i = 0; hashed && i < options->route_count; i++) {
        route = &options->routes[i];
        if (route->user != NULL && route->pass != NULL && strcmp(route->user, user) == 0) {
            pass = route->pass;
            hashed = false;
        }
    }
    connect->user = rb_slice_text(user);
    connect->pass = rb_slice_text(pass);
}

void rb_dial_told(struct rb_cluster *cluster, const struct rb_route_info *info)
{
    char host[RB_MEMBER_TEXT_MAX], named[RB_MEMBER_TEXT_MAX];
    uint16_t port;
    (void)snprintf(named, sizeof(named), "%.*s", RB_S_ARG(info->host));
    if (cluster->stopping || info->route_account.len > 0 ||
        is_configured(cluster, named, info->port) ||
        rb_members_has(cluster->members, info->server_id) ||
        rb_slice_equal(info->server_id, cluster->core->options.info.server_id) ||
        !rb_dial_read_url(info->ip, host, &port) || is_configured(cluster, host, port) ||
        is_dialled(cluster, host, port, false)) {
        return;
    }
    struct rb_dialer *dialer = rb_dialer_add(cluster, host, port);
    if (dialer == NULL) {
        return;
    }
    dialer->gossip_mode = info->gossip_mode;
    dialer->anonymous = !info->auth_required;
    rb_dialer_arm(dialer, 0);
}

/* Dials a peer that had dialled this server, and that no configured route leads to. */
static void dial_address(const struct rb_route *route)
{
    struct rb_cluster *cluster = route->cluster;
    char address[RB_MEMBER_TEXT_MAX], host[RB_MEMBER_TEXT_MAX];
    uint16_t port;
    if (!rb_members_address(cluster->members, route->ref, address) ||
        !rb_dial_read_url(rb_slice_text(address), host, &port) ||
        is_configured(cluster, host, port) || is_dialled(cluster, host, port, false)) {
        return;
    }
    struct rb_dialer *dialer = rb_dialer_add(cluster, host, port);
    if (dialer != NULL) {
        begin_renewal(dialer);
    }
}

void rb_dial_again(struct rb_route *route)
{
    struct rb_dialer *dialer = route->dialer;
    if (dialer == NULL) {
        if (route->joined && route->slot == 0 &&
            !rb_members_is_explicit(route->cluster->members, route->ref.peer)) {
            dial_address(route);
        }
        return;
    }
    route->dialer = NULL;
    dialer->route = NULL;
    if (dialer->ended || dialer->further) {
        rb_dialer_end(dialer);
    } else {
        begin_renewal(dialer);
    }
}

void rb_dial_back(const struct rb_route *route)
{
    struct rb_members *members = route->cluster->members;
    struct rb_member_dial dial = {
        .first_shard = route->conn.core->options.shard_index,
        .ref = route->ref,
    };
    char address[RB_MEMBER_TEXT_MAX];
    if (!rb_members_dial(members, route->ref.peer, &dial) &&
        rb_members_address(members, route->ref, address) &&
        rb_dial_read_url(rb_slice_text(address), dial.host, &dial.port)) {
        memcpy(dial.server_id, route->peer_id, sizeof(dial.server_id));
        rb_members_set_dial(members, &dial);
    }
}

void rb_dial_answered(const struct rb_route *route)
{
    struct rb_dialer *dialer = route->dialer;
    dialer->renews = dialer->astray = 0;
    dialer->said = 0;
    set_why(dialer, "");
    if (route->slot == 0) {
        struct rb_member_dial dial = {
            .port = dialer->port,
            .addr = route->conn.peer,
            .anonymous = dialer->anonymous,
            .by_address = dialer->by_address,
            .first_shard = route->conn.core->options.shard_index,
            .ref = route->ref,
        };
        memcpy(dial.host, dialer->host, sizeof(dial.host));
        memcpy(dial.server_id, route->peer_id, sizeof(dial.server_id));
        rb_members_set_dial(route->cluster->members, &dial);
    }
    rb_targets_look(dialer);
}
