/* lookup.h - looks a name up without making anybody wait.
 *
 * A name server that is silent holds getaddrinfo() for many seconds, and the call cannot be
 * interrupted. So each lookup has a thread of its own, not one of those that check passwords and do
 * TLS handshakes, and a server that stops leaves it behind.
 */
#pragma once

#include <stdatomic.h>
#include <string.h>

#include "cluster/members/members.h"

/** Of one name: a whole cluster, in both address families. */
#define RB_LOOKUP_ADDRS_MAX (2 * (RB_PEERS_MAX + 1))

struct rb_lookup {
    struct rb_job job; /* RB_JOB_CLUSTER: comes to the shard when `addrs` is set */
    void (*done)(void *owner, const struct rb_addr *addrs, uint32_t count);
    void *owner;
    struct rb_work *work;
    _Atomic bool settled; /* by whoever is first: the thread with its result, or the shard */
    char host[RB_MEMBER_TEXT_MAX];
    uint16_t port;
    uint32_t count;
    struct rb_addr addrs[RB_LOOKUP_ADDRS_MAX];
};

/** True for an address, which need not be looked up. */
static inline bool rb_host_is_number(const char *host)
{
    return strspn(host, "0123456789.") == strlen(host) || strchr(host, ':') != NULL;
}

static inline bool rb_addr_same(const struct rb_addr *a, const struct rb_addr *b)
{
    return a->family == b->family && a->port == b->port &&
           memcmp(a->ip, b->ip, a->family == 6 ? 16 : 4) == 0;
}

/** `done` is called on the shard later; `count` 0: no address. NULL: no memory or thread. */
struct rb_lookup *rb_lookup_begin(const struct rb_core *core, const char *host, uint16_t port,
                                  void (*done)(void *owner, const struct rb_addr *addrs,
                                               uint32_t count),
                                  void *owner);
/** Gives a lookup up. False: its result is on the way already, and `done` is still called. */
RB_MUST_CHECK bool rb_lookup_cancel(struct rb_lookup *lookup);
/** Takes a job of kind RB_JOB_CLUSTER: calls `done`, and frees the lookup. */
void rb_lookup_job(struct rb_job *job);
