/* led.c - see led.h. Who founds a cluster's JetStream has to know all servers that its routes stand
 * for, so they are noted for good, not only while they are there.
 *
 * 1. A name that has led to several servers is complete when all its addresses of one family have
 *    led to one. So is a server's only route while it has led to no other server.
 * 2. Any other name stands for one server, which need not answer at all its addresses.
 * 3. A shared address stands for all servers that are there, once it has been searched.
 * 4. A route that has led to this server only may get further servers any moment: a name server or
 *    load balancer learns of them one by one. It is complete when another server is there, or when
 *    it can mean nothing but this server's listener. Without a route to another server, this one is a
 *    seed, and stands for all that have dialled it.
 */
#include "cluster/members/discovery.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "cluster/link/lookup.h"
#include "cluster/members/members_inside.h"

/** Connections in a row to the same server, after which an address is not taken for shared. */
#define SAME_MAX 32

struct led_addr {
    struct rb_addr addr;
    struct rb_led_end end; /* of the latest connection; empty id: none yet */
    uint32_t shared;       /* counts down from SAME_MAX */
    char why[RB_LED_WHY_MAX];
};

static struct led *find(struct led *all, uint32_t count, const char *host, uint16_t port)
{
    for (uint32_t i = 0; i < count; i++) {
        if (all[i].port == port && strcasecmp(all[i].host, host) == 0) {
            return &all[i];
        }
    }
    return NULL;
}

static struct led_addr *find_addr(const struct led *led, const struct rb_addr *addr)
{
    for (uint32_t i = 0; led != NULL && i < led->count; i++) {
        if (rb_addr_same(&led->addrs[i].addr, addr)) {
            return &led->addrs[i];
        }
    }
    return NULL;
}

static struct led_addr *find_at(struct rb_members *members, const struct rb_led_at *at)
{
    return find_addr(find(members->led, members->led_count, at->host, at->port), &at->addr);
}

/* What the dialers have seen */

void rb_led_set_routes(struct rb_members *members, const struct rb_cluster_options *options)
{
    struct led now[RB_PEERS_MAX];
    uint32_t count = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < options->route_count && count < RB_PEERS_MAX; i++) {
        const struct rb_cluster_route *route = &options->routes[i];
        struct led *before = find(members->led, members->led_count, route->host, route->port);
        if (find(now, count, route->host, route->port) != NULL) {
            continue;
        }
        if (before != NULL) {
            now[count] = *before;
            before->addrs = NULL;
        } else {
            now[count] = (struct led){ .port = route->port };
            (void)snprintf(now[count].host, sizeof(now[count].host), "%s", route->host);
        }
        count++;
    }
    for (uint32_t i = 0; i < members->led_count; i++) {
        free(members->led[i].addrs);
    }
    memcpy(members->led, now, count * sizeof(*now));
    members->led_count = count;
    pthread_mutex_unlock(&members->lock);
}

void rb_led_set_addrs(struct rb_members *members, const char *host, uint16_t port,
                      const struct rb_addr *addrs, uint32_t count)
{
    struct led_addr *unused = calloc(count, sizeof(*unused));
    pthread_mutex_lock(&members->lock);
    struct led *led = find(members->led, members->led_count, host, port);
    if (led != NULL && unused != NULL) {
        struct led now = { .addrs = unused };
        for (uint32_t i = 0; i < count; i++) {
            const struct led_addr *before = find_addr(led, &addrs[i]);
            if (find_addr(&now, &addrs[i]) == NULL) {
                now.addrs[now.count++] =
                    before != NULL ? *before : (struct led_addr){ .addr = addrs[i] };
            }
        }
        unused = led->addrs;
        led->addrs = now.addrs;
        led->count = now.count;
        led->why[0] = '\0';
    }
    pthread_mutex_unlock(&members->lock);
    free(unused);
}

static bool is_self(const struct rb_members *members, const struct rb_led_end *end)
{
    return strcmp(end->id, members->options.server_id) == 0;
}

void rb_led_reached(struct rb_members *members, const struct rb_led_at *at,
                    const struct rb_led_end *end)
{
    pthread_mutex_lock(&members->lock);
    struct led_addr *addr = find_at(members, at);
    if (addr != NULL) {
        const struct rb_led_end *before = &addr->end;
        if (strcmp(before->id, end->id) == 0) {
            addr->shared -= addr->shared > 0;
        } else if (before->id[0] != '\0' &&
                   (is_self(members, before) || is_self(members, end) ||
                    rb_members_find(members, rb_slice_text(before->id)) != NULL)) {
            addr->shared = SAME_MAX; /* else another server has taken the place */
        }
        addr->end = *end;
    }
    pthread_mutex_unlock(&members->lock);
}

void rb_led_set_why(struct rb_members *members, const struct rb_led_at *at, const char *why)
{
    pthread_mutex_lock(&members->lock);
    struct led *led = find(members->led, members->led_count, at->host, at->port);
    struct led_addr *addr = find_addr(led, &at->addr);
    if (addr != NULL || (led != NULL && at->addr.family == 0)) {
        (void)snprintf(addr != NULL ? addr->why : led->why, RB_LED_WHY_MAX, "%s", why);
    }
    pthread_mutex_unlock(&members->lock);
}

void rb_led_share(struct rb_members *members, const struct rb_addr *addr)
{
    bool news = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->led_count; i++) {
        struct led_addr *found = find_addr(&members->led[i], addr);
        if (found != NULL) {
            news |= found->shared == 0;
            found->shared = SAME_MAX;
        }
    }
    pthread_mutex_unlock(&members->lock);
    if (news) {
        rb_members_tell(members);
    }
}

/* What follows from that */

static bool is_shared(const struct rb_members *members, const struct led_addr *addr)
{
    return addr->shared > 0 || (is_self(members, &addr->end) && !addr->end.listener);
}

bool rb_led_is_shared(struct rb_members *members, const struct rb_led_at *at)
{
    pthread_mutex_lock(&members->lock);
    const struct led_addr *addr = find_at(members, at);
    bool shared = addr != NULL && is_shared(members, addr);
    pthread_mutex_unlock(&members->lock);
    return shared;
}

struct verdict {
    bool complete;
    bool others; /* it has led to another server */
    bool shared; /* to several at one address */
    bool alone;  /* it waits for another server (invariant 4) */
};

static struct verdict judge(const struct rb_members *members, const struct led *led)
{
    struct verdict verdict = { .complete = false };
    const struct rb_led_end *first = NULL;
    bool several = false, untried = false, waits = false, listener = true;
    bool has[2] = { false, false }, lacks[2] = { false, false }; /* IPv4, IPv6 */
    for (uint32_t i = 0; i < led->count; i++) {
        const struct led_addr *addr = &led->addrs[i];
        if (addr->end.id[0] == '\0') {
            lacks[addr->addr.family == 6] = true;
            untried |= addr->why[0] == '\0';
            continue;
        }
        first = first == NULL ? &addr->end : first;
        several |= strcmp(first->id, addr->end.id) != 0;
        waits |= is_shared(members, addr) && !addr->end.searched;
        listener &= addr->end.listener;
        has[addr->addr.family == 6] = true;
        verdict.shared |= addr->shared > 0;
        verdict.others |= addr->shared > 0 || !is_self(members, &addr->end);
    }
    bool one = first != NULL && !several && !untried && (verdict.others || members->led_count > 1);
    bool certain =
        listener && (rb_host_is_number(led->host) || strcasecmp(led->host, "localhost") == 0);
    bool reached = (has[0] && !lacks[0]) || (has[1] && !lacks[1]) || one;
    verdict.alone = reached && rb_members_live(members) == 0 &&
                    (verdict.shared || (!verdict.others && !certain));
    verdict.complete = reached && !waits && !verdict.alone;
    return verdict;
}

bool rb_led_is_complete(struct rb_members *members, const char *host, uint16_t port)
{
    pthread_mutex_lock(&members->lock);
    const struct led *led = find(members->led, members->led_count, host, port);
    bool complete = led != NULL && judge(members, led).complete;
    pthread_mutex_unlock(&members->lock);
    return complete;
}

bool rb_led_founders(struct rb_members *members, void (*visit)(void *ctx, const char *name),
                     void *ctx)
{
    bool complete = true, others = false, shared = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->led_count; i++) {
        const struct led *led = &members->led[i];
        struct verdict verdict = judge(members, led);
        complete &= verdict.complete;
        others |= verdict.others;
        shared |= verdict.shared;
        for (uint32_t k = 0; k < led->count; k++) {
            if (led->addrs[k].end.takes_frames) {
                visit(ctx, led->addrs[k].end.name);
            }
        }
    }
    bool all = shared || (members->led_count > 0 && !others); /* invariants 3 and 4 */
    for (uint32_t i = 0; all && i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        if (member->used && !member->leaving && member->reach.homes > 0) {
            visit(ctx, member->name);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return complete;
}

/* Appends one finding, if it fits. `addr` NULL: it is about the whole route. */
static void say(char *out, size_t cap, const struct led *led, const struct rb_addr *addr,
                const char *why)
{
    char place[RB_LED_PLACE_MAX];
    struct rb_led_at at = { led->host, led->port, addr == NULL ? (struct rb_addr){ 0 } : *addr };
    size_t len = strlen(out);
    int more = snprintf(out + len, cap - len, "%sroute %s: %s", len > 0 ? "; " : "",
                        rb_led_place(&at, place), why);
    if (len > 0 && (size_t)more >= cap - len) {
        out[len] = '\0';
    }
}

void rb_led_missing(struct rb_members *members, char *out, size_t cap)
{
    out[0] = '\0';
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->led_count; i++) {
        const struct led *led = &members->led[i];
        struct verdict verdict = judge(members, led);
        size_t len = strlen(out);
        if (led->why[0] != '\0') {
            say(out, cap, led, NULL, led->why);
            continue;
        }
        for (uint32_t k = 0; k < led->count; k++) {
            const struct led_addr *addr = &led->addrs[k];
            bool spare = addr->end.id[0] == '\0' && (verdict.complete || verdict.alone);
            if (addr->why[0] != '\0' && !spare) {
                say(out, cap, led, &addr->addr, addr->why);
            }
        }
        if (!verdict.complete && out[len] == '\0') {
            say(out, cap, led, NULL,
                verdict.alone    ? "it has led to no other server than this one"
                : led->count > 0 ? "it is being dialled"
                                 : "the name is being looked up");
        }
    }
    pthread_mutex_unlock(&members->lock);
}

const char *rb_led_place(const struct rb_led_at *at, char out[RB_LED_PLACE_MAX])
{
    char ip[RB_ADDR_TEXT_MAX];
    if (at->addr.family != 0 && !rb_host_is_number(at->host)) {
        (void)snprintf(out, RB_LED_PLACE_MAX, "%s:%u (%s)", at->host, at->port,
                       rb_addr_format_ip(&at->addr, ip));
    } else {
        (void)snprintf(out, RB_LED_PLACE_MAX, strchr(at->host, ':') != NULL ? "[%s]:%u" : "%s:%u",
                       at->host, at->port);
    }
    return out;
}
