/* targets.c - configured routes that stand for several servers (led.h).
 *
 * 1. The dialer of a configured name only looks it up. Each address gets a dialer of its own, for as
 *    long as the name has it; a route that exists stays when its address has gone.
 * 2. The name is looked up again when one of its addresses is dialled again, every few seconds while
 *    the route is not complete, and twice a minute otherwise.
 * 3. A shared address always has one dialer without a route, which searches it for further servers:
 *    quickly after servers came or left, then seldom.
 */
#include <strings.h>

#include "cluster/route/route_inside.h"

#define SECOND_NS UINT64_C(1000000000)
#define SELDOM_NS (30 * SECOND_NS)
#define SEARCH_NS (SECOND_NS / 50)
/** Half of the servers behind an address are overlooked once in 2^16 searches. */
#define SEARCH_ATTEMPTS 16u

static bool is_same_route(const struct rb_dialer *a, const struct rb_dialer *b)
{
    return a->configured && !a->ended && a->port == b->port && strcasecmp(a->host, b->host) == 0;
}

/* Returns the dialer of that address of a route, or of the name if the family is 0; NULL: none. */
static struct rb_dialer *find(const struct rb_dialer *like, const struct rb_addr *addr)
{
    struct rb_list *dialers = &like->cluster->dialers;
    for (struct rb_list *at = dialers->next; at != dialers; at = at->next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        if (is_same_route(dialer, like) && rb_addr_same(&dialer->addr, addr)) {
            return dialer;
        }
    }
    return NULL;
}

/* NULL: memory refused. */
static struct rb_dialer *add(const struct rb_dialer *like, const struct rb_addr *addr)
{
    struct rb_dialer *dialer = rb_dialer_add(like->cluster, like->host, like->port);
    if (dialer != NULL) {
        dialer->configured = true;
        dialer->addr = *addr;
        dialer->renews = like->renews;
        rb_dialer_arm(dialer, 0);
    }
    return dialer;
}

/* Names */

void rb_targets_take(struct rb_dialer *name, const struct rb_addr *addrs, uint32_t count)
{
    struct rb_cluster *cluster = name->cluster;
    for (struct rb_list *at = cluster->dialers.next, *next; at != &cluster->dialers; at = next) {
        struct rb_dialer *dialer = RB_CONTAINER(at, struct rb_dialer, link);
        bool stays = dialer == name || !is_same_route(dialer, name);
        next = at->next;
        for (uint32_t i = 0; i < count && !stays; i++) {
            stays = rb_addr_same(&dialer->addr, &addrs[i]);
        }
        if (!stays) {
            rb_dialer_end(dialer);
        }
    }
    if (count == 0) {
        return;
    }
    rb_led_set_addrs(cluster->members, name->host, name->port, addrs, count);
    bool complete = rb_led_is_complete(cluster->members, name->host, name->port);
    for (uint32_t i = 0; i < count; i++) {
        struct rb_dialer *dialer = find(name, &addrs[i]);
        dialer = dialer != NULL ? dialer : add(name, &addrs[i]);
        complete &= dialer != NULL;
        if (dialer != NULL) {
            dialer->has_siblings = count > 1;
        }
    }
    name->attempts = name->renews = 0;
    name->said = 0;
    name->looked_ns = cluster->core->now_ns;
    rb_dialer_arm(name, complete ? SELDOM_NS : 2 * SECOND_NS);
}

void rb_targets_doubt(const struct rb_dialer *dialer)
{
    struct rb_dialer *name = find(dialer, &(struct rb_addr){ 0 });
    if (name != NULL && name->lookup == NULL && name->attempts == 0 &&
        dialer->cluster->core->now_ns - name->looked_ns >= SECOND_NS) {
        rb_dialer_arm(name, 0);
    }
}

/* Shared addresses */

/* True if the dialled address is the one that this server listens on, without a relay between. */
static bool is_listener(const struct rb_route *route)
{
    const struct rb_addr *dialled = &route->conn.peer;
    const struct rb_addr own = rb_members_listener(route->cluster->members);
    static const uint8_t any[sizeof(own.ip)];
    if (own.port != dialled->port) {
        return false;
    }
    return memcmp(own.ip, any, sizeof(any)) == 0 ? rb_addr_is_loopback(dialled) || route->is_local
                                                 : rb_addr_same(&own, dialled);
}

void rb_targets_reached(const struct rb_route *route, bool takes_frames, enum rb_join_result result)
{
    struct rb_dialer *dialer = route->dialer;
    struct rb_members *members = route->cluster->members;
    uint64_t live = rb_members_live(members);
    dialer->searches = result == RB_JOIN_OK || live != dialer->live ? 0 : dialer->searches + 1;
    dialer->live = live;
    struct rb_led_end end = { .takes_frames = takes_frames,
                              .listener = result == RB_JOIN_SELF && is_listener(route),
                              .searched = dialer->searches >= SEARCH_ATTEMPTS };
    struct rb_led_at at = rb_dialer_at(dialer);
    memcpy(end.id, route->peer_id, sizeof(end.id));
    memcpy(end.name, route->peer_name, sizeof(end.name));
    rb_led_reached(members, &at, &end);
}

static bool is_shared(const struct rb_dialer *dialer)
{
    struct rb_led_at at = rb_dialer_at(dialer);
    return dialer->configured && !dialer->ended && rb_led_is_shared(dialer->cluster->members, &at);
}

bool rb_targets_search(struct rb_dialer *dialer)
{
    dialer->searching = is_shared(dialer);
    if (dialer->searching) {
        uint64_t pause_ns = dialer->searches < SEARCH_ATTEMPTS ? SEARCH_NS
                            : dialer->live == 0                ? SECOND_NS
                                                               : SELDOM_NS;
        rb_dialer_arm(dialer, pause_ns + rb_env_below(dialer->cluster->core->env, SEARCH_NS));
    }
    return dialer->searching;
}

void rb_targets_look(struct rb_dialer *dialer)
{
    uint64_t live = rb_members_live(dialer->cluster->members);
    bool idle = dialer->parked || (dialer->searching && dialer->route == NULL &&
                                   dialer->attempts == 0 && dialer->live != live);
    if (idle && is_shared(dialer)) {
        dialer->parked = false;
        dialer->searches = 0;
        dialer->live = live;
        (void)rb_targets_search(dialer);
    } else if (dialer->route != NULL && dialer->route->answered && is_shared(dialer)) {
        struct rb_dialer *next = add(dialer, &dialer->addr);
        if (next != NULL) {
            next->searching = true;
            next->has_siblings = dialer->has_siblings;
            rb_dialer_end(dialer); /* its route stays */
        }
    }
}
