/* lookup.c - see lookup.h. A lookup may outlive its server, so no budget counts it. */
#include "cluster/link/lookup.h"

#include <netdb.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>

#include "ringbus/budget.h"
#include "base/thread.h"

/** Of one name: a whole cluster, in both address families. */
#define ADDRS_MAX (2 * (RB_PEERS_MAX + 1))

#define LOOKUPS_MAX 64

/* Of the process, since their threads may outlive a server. */
static _Atomic uint32_t lookup_count;

struct rb_lookup {
    struct rb_job job; /* comes to the shard when `addrs` is set */
    rb_lookup_done done;
    void *owner;
    struct rb_work *work;
    _Atomic bool settled; /* by whoever is first: the thread with its result, or the shard */
    struct rb_endpoint endpoint;
    uint32_t count;
    struct rb_addr addrs[ADDRS_MAX];
};

static void *run_lookup(void *arg)
{
    struct rb_lookup *lookup = arg;
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    struct addrinfo *found;
    (void)pthread_setname_np(pthread_self(), "rb-lookup");
    if (getaddrinfo(lookup->endpoint.host, NULL, &hints, &found) == 0) {
        for (const struct addrinfo *at = found; at != NULL && lookup->count < ADDRS_MAX;
             at = at->ai_next) {
            char text[RB_ADDR_TEXT_MAX];
            lookup->count +=
                getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0,
                            NI_NUMERICHOST) == 0 &&
                rb_addr_parse(text, lookup->endpoint.port, &lookup->addrs[lookup->count]) == RB_OK;
        }
        freeaddrinfo(found);
    }
    lookup_count--;
    if (atomic_exchange(&lookup->settled, true)) {
        free(lookup);
    } else {
        rb_work_finish(lookup->work, &lookup->job);
    }
    return NULL;
}

static void finish(struct rb_job *job)
{
    struct rb_lookup *lookup = RB_CONTAINER(job, struct rb_lookup, job);
    lookup->done(lookup->owner, lookup->addrs, lookup->count);
    free(lookup);
}

struct rb_lookup *rb_lookup_begin(const struct rb_core *core, const struct rb_endpoint *endpoint,
                                  rb_lookup_done done, void *owner)
{
    struct rb_lookup *lookup = calloc(1, sizeof(*lookup));
    if (lookup == NULL) {
        return NULL;
    }
    lookup->job = (struct rb_job){ .home = core->options.shard_index, .done = finish };
    lookup->done = done;
    lookup->owner = owner;
    lookup->work = core->work;
    lookup->endpoint = *endpoint;
    pthread_t thread;
    const bool admitted = lookup_count++ < LOOKUPS_MAX;
    if (!admitted ||
        !rb_thread_start_unsignalled(&thread, run_lookup, lookup, RB_THREAD_STACK_BYTES)) {
        if (admitted) {
            rb_thread_refused(rb_budget_shortages(core->budget), RB_GROWTH_CONNECTIONS,
                              "the lookup of a name");
        }
        lookup_count--;
        free(lookup);
        return NULL;
    }
    (void)pthread_detach(thread);
    return lookup;
}

bool rb_lookup_cancel(struct rb_lookup *lookup)
{
    return !atomic_exchange(&lookup->settled, true);
}
