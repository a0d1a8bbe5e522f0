/* discovery.c - see discovery.h. Who founds a cluster's JetStream has to know all servers that its routes stand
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

#include <stdlib.h>
#include <strings.h>

#include "cluster/members/members_inside.h"

/** Connections in a row to the same server, after which an address is not taken for shared. */
#define SAME_MAX 32

struct target_addr {
    struct rb_addr addr;
    struct rb_discovered end; /* of the latest connection; empty id: none yet */
    uint32_t shared;          /* counts down from SAME_MAX */
    char why[RB_WHY_MAX];
};

static struct target *find_address(struct target *all, uint32_t count, const char *host,
                                   uint16_t port)
{
    for (uint32_t i = 0; i < count; i++) {
        if (all[i].port == port && strcasecmp(all[i].host, host) == 0) {
            return &all[i];
        }
    }
    return NULL;
}

static struct target_addr *find_addr(const struct target *target, const struct rb_addr *addr)
{
    for (uint32_t i = 0; target != NULL && i < target->count; i++) {
        if (rb_addr_same(&target->addrs[i].addr, addr)) {
            return &target->addrs[i];
        }
    }
    return NULL;
}

static struct target_addr *find_at(struct rb_members *members, const struct rb_endpoint *at)
{
    return find_addr(find_address(members->targets, members->target_count, at->host, at->port),
                     &at->addr);
}

/* What the dialers have seen */

void rb_discovery_set_routes(struct rb_members *members, const struct rb_cluster_options *options)
{
    struct target now[RB_PEERS_MAX];
    uint32_t count = 0;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < options->route_count && count < RB_PEERS_MAX; i++) {
        const struct rb_cluster_route *route = &options->routes[i];
        struct target *before =
            find_address(members->targets, members->target_count, route->host, route->port);
        if (find_address(now, count, route->host, route->port) != NULL) {
            continue;
        }
        if (before != NULL) {
            now[count] = *before;
            before->addrs = NULL;
        } else {
            now[count] = (struct target){ .port = route->port };
            (void)snprintf(now[count].host, sizeof(now[count].host), "%s", route->host);
        }
        count++;
    }
    for (uint32_t i = 0; i < members->target_count; i++) {
        free(members->targets[i].addrs);
    }
    memcpy(members->targets, now, count * sizeof(*now));
    members->target_count = count;
    pthread_mutex_unlock(&members->lock);
}

void rb_discovery_set_addrs(struct rb_members *members, const char *host, uint16_t port,
                            const struct rb_addr *addrs, uint32_t count)
{
    struct target_addr *unused = calloc(count, sizeof(*unused));
    pthread_mutex_lock(&members->lock);
    struct target *target = find_address(members->targets, members->target_count, host, port);
    if (target != NULL && unused != NULL) {
        struct target now = { .addrs = unused };
        for (uint32_t i = 0; i < count; i++) {
            const struct target_addr *before = find_addr(target, &addrs[i]);
            if (find_addr(&now, &addrs[i]) == NULL) {
                now.addrs[now.count++] =
                    before != NULL ? *before : (struct target_addr){ .addr = addrs[i] };
            }
        }
        unused = target->addrs;
        target->addrs = now.addrs;
        target->count = now.count;
        target->why[0] = '\0';
    }
    pthread_mutex_unlock(&members->lock);
    free(unused);
}

static bool is_self(const struct rb_members *members, const struct rb_discovered *end)
{
    return strcmp(end->id, members->options.server_id) == 0;
}

void rb_discovery_found(struct rb_members *members, const struct rb_endpoint *at,
                        const struct rb_discovered *end)
{
    pthread_mutex_lock(&members->lock);
    struct target_addr *addr = find_at(members, at);
    if (addr != NULL) {
        const struct rb_discovered *before = &addr->end;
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

void rb_discovery_set_why(struct rb_members *members, const struct rb_endpoint *at, const char *why)
{
    pthread_mutex_lock(&members->lock);
    struct target *target =
        find_address(members->targets, members->target_count, at->host, at->port);
    struct target_addr *addr = find_addr(target, &at->addr);
    if (addr != NULL || (target != NULL && at->addr.family == 0)) {
        (void)snprintf(addr != NULL ? addr->why : target->why, RB_WHY_MAX, "%s", why);
    }
    pthread_mutex_unlock(&members->lock);
}

void rb_discovery_share(struct rb_members *members, const struct rb_addr *addr)
{
    bool news = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->target_count; i++) {
        struct target_addr *found = find_addr(&members->targets[i], addr);
        if (found != NULL) {
            news |= found->shared == 0;
            found->shared = SAME_MAX;
        }
    }
    rb_members_unlock(members, news);
}

/* What follows from that */

static bool is_shared(const struct rb_members *members, const struct target_addr *addr)
{
    return addr->shared > 0 || (is_self(members, &addr->end) && !addr->end.listener);
}

bool rb_discovery_is_shared(struct rb_members *members, const struct rb_endpoint *at)
{
    pthread_mutex_lock(&members->lock);
    const struct target_addr *addr = find_at(members, at);
    bool shared = addr != NULL && is_shared(members, addr);
    pthread_mutex_unlock(&members->lock);
    return shared;
}

struct discovery_result {
    bool complete;
    bool others; /* it has led to another server */
    bool shared; /* to several at one address */
    bool alone;  /* it waits for another server (invariant 4) */
};

static struct discovery_result assess(const struct rb_members *members, const struct target *target)
{
    struct discovery_result verdict = { .complete = false };
    const struct rb_discovered *first = NULL;
    bool several = false, untried = false, waits = false, listener = true;
    bool has[2] = { false, false }, lacks[2] = { false, false }; /* IPv4, IPv6 */
    for (uint32_t i = 0; i < target->count; i++) {
        const struct target_addr *addr = &target->addrs[i];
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
    bool one =
        first != NULL && !several && !untried && (verdict.others || members->target_count > 1);
    bool certain =
        listener && (rb_host_is_number(target->host) || strcasecmp(target->host, "localhost") == 0);
    bool reached = (has[0] && !lacks[0]) || (has[1] && !lacks[1]) || one;
    verdict.alone = reached && rb_members_live(members) == 0 &&
                    (verdict.shared || (!verdict.others && !certain));
    verdict.complete = reached && !waits && !verdict.alone;
    return verdict;
}

bool rb_discovery_is_complete(struct rb_members *members, const char *host, uint16_t port)
{
    pthread_mutex_lock(&members->lock);
    const struct target *target = find_address(members->targets, members->target_count, host, port);
    bool complete = target != NULL && assess(members, target).complete;
    pthread_mutex_unlock(&members->lock);
    return complete;
}

bool rb_discovery_founders(struct rb_members *members, void (*visit)(void *ctx, const char *name),
                           void *ctx)
{
    bool complete = true, others = false, shared = false;
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->target_count; i++) {
        const struct target *target = &members->targets[i];
        struct discovery_result verdict = assess(members, target);
        complete &= verdict.complete;
        others |= verdict.others;
        shared |= verdict.shared;
        for (uint32_t k = 0; k < target->count; k++) {
            if (target->addrs[k].end.replicates) {
                visit(ctx, target->addrs[k].end.name);
            }
        }
    }
    bool all = shared || (members->target_count > 0 && !others); /* invariants 3 and 4 */
    for (uint32_t i = 0; all && i < RB_PEERS_MAX; i++) {
        const struct member *member = &members->members[i];
        if (is_present(member) && member->about.replication.homes > 0) {
            visit(ctx, member->about.name);
        }
    }
    pthread_mutex_unlock(&members->lock);
    return complete;
}

/* `addr` NULL: it is about the whole route. */
static void give_missing(const struct rb_members *members, const struct target *target,
                         const struct target_addr *addr, const char *why, rb_missing_visit *visit,
                         void *ctx)
{
    const struct target_addr *const known =
        addr == NULL && target->count == 1 ? target->addrs : addr;
    struct rb_missing_route missing = { .server = "" };
    struct rb_endpoint at = rb_endpoint_of(target->host, target->port);
    at.addr = addr == NULL ? at.addr : addr->addr;
    (void)rb_endpoint_format(&at, missing.place);
    (void)snprintf(missing.why, sizeof(missing.why), "%s", why);
    if (known != NULL && !is_self(members, &known->end) && !is_shared(members, known)) {
        memcpy(missing.server, known->end.name, sizeof(missing.server));
    }
    visit(ctx, &missing);
}

void rb_discovery_each_missing(struct rb_members *members, rb_missing_visit *visit, void *ctx)
{
    pthread_mutex_lock(&members->lock);
    for (uint32_t i = 0; i < members->target_count; i++) {
        const struct target *target = &members->targets[i];
        struct discovery_result verdict = assess(members, target);
        bool given = false;
        if (target->why[0] != '\0') {
            give_missing(members, target, NULL, target->why, visit, ctx);
            continue;
        }
        for (uint32_t k = 0; k < target->count; k++) {
            const struct target_addr *addr = &target->addrs[k];
            bool spare = addr->end.id[0] == '\0' && (verdict.complete || verdict.alone);
            if (addr->why[0] != '\0' && !spare) {
                give_missing(members, target, addr, addr->why, visit, ctx);
                given = true;
            }
        }
        if (!verdict.complete && !given) {
            give_missing(members, target, NULL,
                         verdict.alone       ? "it has led to no other server than this one"
                         : target->count > 0 ? "it is being dialled"
                                             : "the name is being looked up",
                         visit, ctx);
        }
    }
    pthread_mutex_unlock(&members->lock);
}

struct missing_text {
    char *out;
    size_t cap;
};

/* Appends one route, if it fits. */
static void say_missing(void *ctx, const struct rb_missing_route *missing)
{
    const struct missing_text *const text = ctx;
    const size_t len = strlen(text->out);
    const int more = snprintf(text->out + len, text->cap - len, "%sroute %s: %s",
                              len > 0 ? "; " : "", missing->place, missing->why);
    if (len > 0 && (size_t)more >= text->cap - len) {
        text->out[len] = '\0';
    }
}

void rb_discovery_missing(struct rb_members *members, char *out, size_t cap)
{
    out[0] = '\0';
    rb_discovery_each_missing(members, say_missing, &(struct missing_text){ out, cap });
}
