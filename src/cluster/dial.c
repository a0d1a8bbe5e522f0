/* dial.c - dials the routes of a cluster.
 *
 * 1. Every configured route is dialled for ever, by the shard that its number gives; an address
 *    that a peer told of, connect_retries times more. The pause between two attempts is a second,
 *    then twice the time before, up to 4 s, or with connect_backoff up to 30 s; a random part is
 *    added, so that two servers that dial each other do not do so in step.
 * 2. A failure is logged once, and again each hour; so is the first success after it.
 * 3. A configured route whose server is there already, because it dialled this one, waits until
 *    that server leaves.
 * 4. The other routes to a peer that this server dialled are spread over the shards (look_at_peer).
 *    They are dialled as long as the peer is there.
 * 5. Routes that a reload makes anew are dialled at once. The server may still have the old ones and
 *    refuse the new one: further attempts follow quickly, for a while.
 * 6. Names are looked up on a helper thread. Addresses are tried in a random order.
 */
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <strings.h>

#include "cluster/inside.h"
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

static void arm(struct rb_dialer *dialer, uint64_t after_ns)
{
    struct rb_core *core = dialer->cluster->core;
    rb_wheel_arm(&core->wheel, &dialer->timer, core->now_ns + after_ns);
}

static void free_dialer(struct rb_dialer *dialer)
{
    struct rb_core *core = dialer->cluster->core;
    rb_assert(!dialer->looking && dialer->route == NULL);
    rb_wheel_disarm(&core->wheel, &dialer->timer);
    rb_list_remove(&dialer->link);
    rb_free(core->budget, dialer, sizeof(*dialer));
}

/* Ends a dialer, which dials nothing any more. */
static void end_dialer(struct rb_dialer *dialer)
{
    dialer->ended = true;
    if (!dialer->looking && dialer->route == NULL) {
        free_dialer(dialer);
    }
}

static struct rb_dialer *add_dialer(struct rb_cluster *cluster, const char *host, uint16_t port)
{
    struct rb_dialer *dialer = rb_alloc(cluster->core->budget, sizeof(*dialer));
    if (dialer == NULL) {
        return NULL;
    }
    dialer->cluster = cluster;
    dialer->port = port;
    (void)snprintf(dialer->host, sizeof(dialer->host), "%s", host);
    rb_timer_init(&dialer->timer, RB_TIMER_CLUSTER);
    rb_list_append(&cluster->dialers, &dialer->link);
    return dialer;
}

/* Attempts */

static void say_failure(struct rb_dialer *dialer, const char *why)
{
    if (dialer->attempts % SAY_EACH == 1) {
        rb_log_err(dialer->cluster->core->log,
                   "Error trying to connect to route (attempt %u): %s:%u: %s", dialer->attempts,
                   dialer->host, dialer->port, why);
    }
}

static void try_again(struct rb_dialer *dialer, const char *why)
{
    const struct rb_cluster_options *options = rb_cluster_options(dialer->cluster);
    struct rb_core *core = dialer->cluster->core;
    dialer->attempts++;
    say_failure(dialer, why);
    if (!dialer->configured && !dialer->further && dialer->attempts > options->connect_retries) {
        end_dialer(dialer);
        return;
    }
    uint64_t pause = DIAL_NS, max = options->connect_backoff ? BACKOFF_MAX_NS : PAUSE_MAX_NS;
    for (uint32_t i = 1; i < dialer->attempts && pause < max; i++) {
        pause *= 2;
    }
    pause = pause > max ? max : pause;
    arm(dialer, pause + rb_env_below(core->env, (uint32_t)(pause / 8)));
}

static void dial_now(struct rb_dialer *dialer)
{
    struct rb_cluster *cluster = dialer->cluster;
    struct rb_core *core = cluster->core;
    struct rb_conn_id id;
    const struct rb_addr *addr = &dialer->addrs[rb_env_below(core->env, dialer->addr_count)];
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
    dialer->route->conn.quiet |= dialer->renews > 0 && dialer->renews < RENEW_ATTEMPTS;
    rb_wheel_arm(&core->wheel, &dialer->route->conn.timer, core->now_ns + CONNECT_NS);
}

/* Names */

uint32_t rb_dial_look_up(const char *host, uint16_t port, struct rb_addr addrs[RB_DIAL_ADDRS_MAX])
{
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    struct addrinfo *found = NULL;
    uint32_t count = 0;
    if (getaddrinfo(host, NULL, &hints, &found) != 0) {
        return 0;
    }
    for (const struct addrinfo *at = found; at != NULL && count < RB_DIAL_ADDRS_MAX;
         at = at->ai_next) {
        char text[RB_ADDR_TEXT_MAX];
        if (getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) ==
                0 &&
            rb_addr_parse(text, port, &addrs[count]) == RB_OK) {
            count++;
        }
    }
    freeaddrinfo(found);
    return count;
}

static void look_up(struct rb_job *job)
{
    struct rb_dialer *dialer = RB_CONTAINER(job, struct rb_dialer, job);
    dialer->addr_count = rb_dial_look_up(dialer->host, dialer->port, dialer->addrs);
}

bool rb_dial_is_number(const char *host)
{
    return strspn(host, "0123456789.") == strlen(host) || strchr(host, ':') != NULL;
}

/* Returns the first name among the configured routes; NULL: there are only addresses. */
static const char *first_name(const struct rb_cluster *cluster)
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    for (uint32_t i = 0; i < options->route_count; i++) {
        if (!rb_dial_is_number(options->routes[i].host)) {
            return options->routes[i].host;
        }
    }
    return NULL;
}

const char *rb_dial_tls_host(const struct rb_dialer *dialer)
{
    const char *name =
        dialer->by_address || !rb_dial_is_number(dialer->host) ? NULL : first_name(dialer->cluster);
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
        end_dialer(dialer);
        return;
    }
    if (rb_dial_is_number(dialer->host)) {
        dialer->addr_count = rb_addr_parse(dialer->host, dialer->port, dialer->addrs) == RB_OK;
        if (dialer->addr_count == 0) {
            try_again(dialer, "not an address");
        } else {
            dial_now(dialer);
        }
        return;
    }
    dialer->job = (struct rb_job){ .run = look_up,
                                   .home = core->options.shard_index,
                                   .kind = RB_JOB_CLUSTER };
    dialer->looking = rb_work_submit(core->work, &dialer->job);
    if (!dialer->looking) {
        try_again(dialer, "too many jobs wait");
    }
}

void rb_dial_job(struct rb_job *job)
{
    struct rb_dialer *dialer = RB_CONTAINER(job, struct rb_dialer, job);
    dialer->looking = false;
    if (dialer->ended) {
        free_dialer(dialer);
    } else if (dialer->addr_count == 0) {
        try_again(dialer, "the name has no address");
    } else {
        dial_now(dialer);
    }
}

void rb_dial_timer(struct rb_timer *timer)
{
    dial(RB_CONTAINER(timer, struct rb_dialer, timer));
}

void rb_dial_ended(struct rb_dialer *dialer, const struct rb_route *route)
{
    const struct rb_conn *conn = &route->conn;
    struct rb_members *members = dialer->cluster->members;
    bool duplicate = conn->end_reason == RB_CLOSE_DUPLICATE_ROUTE;
    dialer->route = NULL;
    if (dialer->ended || dialer->is_self || (duplicate && !dialer->configured) ||
        (dialer->further && !rb_members_is_there(members, dialer->ref))) {
        end_dialer(dialer);
    } else if (duplicate && rb_members_has(members, rb_slice_text(dialer->server_id))) {
        dialer->attempts = 0;
        dialer->parked = true; /* until rb_dial_look() */
        rb_members_set_explicit(members, rb_slice_text(dialer->server_id));
    } else if (conn->end_reason == RB_CLOSE_TLS && rb_dial_tls_host(dialer) != dialer->host) {
        dialer->by_address = true;
        arm(dialer, 0);
    } else if (dialer->renews > 0) {
        dialer->renews--;
        arm(dialer, RENEW_NS);
    } else if (route->answered) {
        dialer->attempts = 0;
        arm(dialer, (dialer->configured ? DIAL_NS : 0) +
                        rb_env_below(dialer->cluster->core->env, AGAIN_NS));
    } else {
        dialer->by_address = false;
        try_again(dialer, route->state == RB_ROUTE_DIALLING
                              ? "no connection"
                              : rb_close_reason_text((enum rb_close_reason)conn->end_reason));
    }
}

/* Targets */

static void dial_configured(struct rb_cluster *cluster, const struct rb_cluster_route *route)
{
    struct rb_dialer *dialer = add_dialer(cluster, route->host, route->port);
    if (dialer == NULL) {
        rb_log_err(cluster->core->log, "memory budget spent: route %s is not dialled",
                   route->shown);
        return;
    }
    dialer->configured = true;
    (void)snprintf(dialer->user, sizeof(dialer->user), "%s",
                   route->user == NULL ? "" : route->user);
    (void)snprintf(dialer->pass, sizeof(dialer->pass), "%s",
                   route->pass == NULL ? "" : route->pass);
    arm(dialer, 0);
}

static bool is_dialled(const struct rb_cluster *cluster, const char *host, uint16_t port)
{
    for (const struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        const struct rb_dialer *dialer = RB_CONTAINER(at, const struct rb_dialer, link);
        if (!dialer->ended && !dialer->further && dialer->port == port &&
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
            !is_dialled(cluster, route->host, route->port)) {
            dial_configured(cluster, route);
        }
    }
}

static bool is_configured(const struct rb_cluster *cluster, const char *host, uint16_t port)
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    for (uint32_t i = 0; options != NULL && i < options->route_count; i++) {
        if (options->routes[i].port == port && strcasecmp(options->routes[i].host, host) == 0) {
            return true;
        }
    }
    return false;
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
            end_dialer(dialer);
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
    struct rb_dialer *dialer = add_dialer(cluster, dial->host, dial->port);
    if (dialer == NULL) {
        return; /* tried again with the next change */
    }
    dialer->further = true;
    dialer->ref = dial->ref;
    dialer->slot = slot;
    dialer->by_address = dial->by_address;
    memcpy(dialer->user, dial->user, sizeof(dialer->user));
    memcpy(dialer->pass, dial->pass, sizeof(dialer->pass));
    arm(dialer, 0);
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
    arm(dialer, 0);
}

void rb_dial_end_pauses(struct rb_cluster *cluster)
{
    for (struct rb_list *at = cluster->dialers.next; at != &cluster->dialers; at = at->next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        if (!dialer->configured || dialer->parked || dialer->route != NULL) {
            continue;
        }
        if (dialer->looking) {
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
        if (dialer->parked && rb_members_renews_server(cluster->members, server_id)) {
            dialer->parked = false;
            begin_renewal(dialer);
        } else if (dialer->parked && !rb_members_has(cluster->members, server_id)) {
            dialer->parked = false;
            arm(dialer, DIAL_NS + rb_env_below(cluster->core->env, AGAIN_NS));
        }
    }
}

void rb_dial_stop(struct rb_cluster *cluster)
{
    for (struct rb_list *at = cluster->dialers.next, *next; at != &cluster->dialers; at = next) {
        next = at->next;
        end_dialer(RB_CONTAINER(at, struct rb_dialer, link));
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

/* Sets the login for an address that another server told: the cluster's. Its password may be known
 * as a hash only; then the URL of a configured route has it. */
static void set_login(const struct rb_cluster *cluster, char user[RB_MEMBER_TEXT_MAX],
                      char pass[RB_MEMBER_TEXT_MAX])
{
    const struct rb_cluster_options *options = rb_cluster_options(cluster);
    const char *secret = options->pass == NULL ? "" : options->pass;
    if (options->user == NULL) {
        return;
    }
    for (uint32_t i = 0; i < options->route_count; i++) {
        const struct rb_cluster_route *route = &options->routes[i];
        if (route->user != NULL && route->pass != NULL && strcmp(route->user, options->user) == 0) {
            secret = route->pass;
        }
    }
    (void)snprintf(user, RB_MEMBER_TEXT_MAX, "%s", options->user);
    (void)snprintf(pass, RB_MEMBER_TEXT_MAX, "%s", secret);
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
        is_dialled(cluster, host, port)) {
        return;
    }
    struct rb_dialer *dialer = add_dialer(cluster, host, port);
    if (dialer == NULL) {
        return;
    }
    dialer->gossip_mode = info->gossip_mode;
    if (info->auth_required) {
        set_login(cluster, dialer->user, dialer->pass);
    }
    arm(dialer, 0);
}

/* Dials a peer that had dialled this server, and that no configured route leads to. */
static void dial_address(const struct rb_route *route)
{
    struct rb_cluster *cluster = route->cluster;
    char address[RB_MEMBER_TEXT_MAX], host[RB_MEMBER_TEXT_MAX];
    uint16_t port;
    if (!rb_members_address(cluster->members, route->ref, address) ||
        !rb_dial_read_url(rb_slice_text(address), host, &port) ||
        is_configured(cluster, host, port) || is_dialled(cluster, host, port)) {
        return;
    }
    struct rb_dialer *dialer = add_dialer(cluster, host, port);
    if (dialer != NULL) {
        set_login(cluster, dialer->user, dialer->pass);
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
        end_dialer(dialer);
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
        set_login(route->cluster, dial.user, dial.pass);
        rb_members_set_dial(members, &dial);
    }
}

void rb_dial_others(const struct rb_route *route)
{
    const struct rb_dialer *dialer = route->dialer;
    struct rb_member_dial dial = {
        .port = dialer->port,
        .by_address = dialer->by_address,
        .first_shard = route->conn.core->options.shard_index,
        .ref = route->ref,
    };
    memcpy(dial.host, dialer->host, sizeof(dial.host));
    memcpy(dial.user, dialer->user, sizeof(dial.user));
    memcpy(dial.pass, dialer->pass, sizeof(dial.pass));
    rb_members_set_dial(route->cluster->members, &dial);
}
