/* lookup.c - see lookup.h. A lookup may outlive its server, so no budget counts it. */
#include "cluster/link/lookup.h"

#include <netdb.h>
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>

static void *run(void *arg)
{
    struct rb_lookup *lookup = arg;
    const struct addrinfo hints = { .ai_socktype = SOCK_STREAM };
    struct addrinfo *found;
    (void)pthread_setname_np(pthread_self(), "rb-lookup");
    if (getaddrinfo(lookup->host, NULL, &hints, &found) == 0) {
        for (const struct addrinfo *at = found; at != NULL && lookup->count < RB_LOOKUP_ADDRS_MAX;
             at = at->ai_next) {
            char text[RB_ADDR_TEXT_MAX];
            lookup->count +=
                getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0,
                            NI_NUMERICHOST) == 0 &&
                rb_addr_parse(text, lookup->port, &lookup->addrs[lookup->count]) == RB_OK;
        }
        freeaddrinfo(found);
    }
    if (atomic_exchange(&lookup->settled, true)) {
        free(lookup);
    } else {
        rb_work_finish(lookup->work, &lookup->job);
    }
    return NULL;
}

struct rb_lookup *
rb_lookup_begin(const struct rb_core *core, const char *host, uint16_t port,
                void (*done)(void *owner, const struct rb_addr *addrs, uint32_t count), void *owner)
{
    struct rb_lookup *lookup = calloc(1, sizeof(*lookup));
    if (lookup == NULL) {
        return NULL;
    }
    lookup->job = (struct rb_job){ .home = core->options.shard_index, .done = rb_lookup_job };
    lookup->done = done;
    lookup->owner = owner;
    lookup->work = core->work;
    lookup->port = port;
    (void)snprintf(lookup->host, sizeof(lookup->host), "%s", host);
    pthread_t thread;
    sigset_t all, before; /* the program's own threads take the signals */
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    bool runs = pthread_create(&thread, NULL, run, lookup) == 0;
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (!runs) {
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

void rb_lookup_job(struct rb_job *job)
{
    struct rb_lookup *lookup = RB_CONTAINER(job, struct rb_lookup, job);
    lookup->done(lookup->owner, lookup->addrs, lookup->count);
    free(lookup);
}
