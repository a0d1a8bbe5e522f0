/* descriptors.c - divides the limit of open files, and counts the sockets. */
#include "ringbus/descriptors.h"

#include <sys/resource.h>

#include "ringbus/env.h"
#include "ringbus/shortage.h"
#include "base/number.h"

#define PROCESS_FDS 32u     /* listeners, the log, signals, the monitor's epoll */
#define SHARD_FDS 2u        /* its ring or epoll, and its eventfd */
#define HOME_FILES_MIN 4u   /* log, scratch file, a page that is read at once, others in turn */
#define HOME_FILES_MAX 384u /* with these a home rarely opens a file again */
#define SHARD_LINK_FDS 8u   /* a busy home's replication links in a cluster of three */
/* Reserves have a number of units, whose size follows the limit. */
#define UNITS_IN_LIMIT 128u
#define UNIT_FDS_MIN 2u
#define UNIT_FDS_MAX 32u
#define BRIEF_UNITS 4u /* a reload, the lookup of a name, a request to a resolver or responder */

uint32_t rb_descriptors_limit(void)
{
    struct rlimit limit = { .rlim_cur = RLIM_INFINITY };
    (void)getrlimit(RLIMIT_NOFILE, &limit);
    return (uint32_t)rb_min(limit.rlim_cur, INT32_MAX);
}

struct rb_fd_plan rb_descriptors_plan(const struct rb_descriptors *descriptors, uint32_t limit)
{
    const uint32_t homes = descriptors->home_count;
    const uint32_t unit =
        (uint32_t)rb_min(rb_max(limit / UNITS_IN_LIMIT, UNIT_FDS_MIN), UNIT_FDS_MAX);
    struct rb_fd_plan plan = {
        .limit = limit,
        .pools = { [RB_FD_CLIENTS] = 4 * unit,
                   [RB_FD_UNIX] = unit,
                   [RB_FD_LINKS] = descriptors->has_links ? 8 * unit : 0,
                   [RB_FD_LEAFS] = descriptors->has_links ? unit : 0,
                   [RB_FD_MONITOR] = unit,
                   [RB_FD_PROBES] = unit },
        /* Each home keeps its directory open. */
        .own = PROCESS_FDS + BRIEF_UNITS * unit + SHARD_FDS * descriptors->shard_count + homes +
               descriptors->bucket_count,
    };
    /* Files leave half of the limit to sockets, if they can. */
    const uint32_t room = limit / 2 > plan.own ? limit / 2 - plan.own : 0;
    plan.home_files =
        (uint32_t)rb_min(rb_max(room / rb_max(homes, 1), HOME_FILES_MIN), HOME_FILES_MAX);
    plan.own += plan.home_files * homes;
    for (enum rb_fd_pool pool = 0; pool < RB_FD_POOLS; pool++) {
        plan.own += plan.pools[pool];
    }
    plan.pools[RB_FD_COMMON] = limit > plan.own ? limit - plan.own : 0;
    return plan;
}

static struct rb_fd_plan present_plan(const struct rb_descriptors *descriptors)
{
    return rb_descriptors_plan(descriptors, rb_descriptors_limit());
}

uint64_t rb_descriptors_ample(const struct rb_descriptors *descriptors, uint64_t socket_count)
{
    const uint64_t own = rb_descriptors_plan(descriptors, INT32_MAX).own;
    return 2 * own + socket_count; /* files get half of a limit at most, and links count too */
}

static bool take_from_pool(struct rb_descriptors *descriptors, const struct rb_fd_plan *plan,
                           enum rb_fd_pool pool)
{
    uint32_t used = descriptors->used[pool];
    while (used < plan->pools[pool]) {
        if (atomic_compare_exchange_weak(&descriptors->used[pool], &used, used + 1)) {
            return true;
        }
    }
    return false;
}

bool rb_descriptors_take(struct rb_descriptors *descriptors, enum rb_fd_pool reserve,
                         enum rb_fd_pool *ret_pool)
{
    *ret_pool = RB_FD_COMMON;
    if (descriptors == NULL) {
        return true;
    }
    const struct rb_fd_plan plan = present_plan(descriptors);
    if (take_from_pool(descriptors, &plan, RB_FD_COMMON)) {
        return true;
    }
    *ret_pool = reserve;
    return take_from_pool(descriptors, &plan, reserve);
}

void rb_descriptors_give(struct rb_descriptors *descriptors, enum rb_fd_pool pool)
{
    if (descriptors != NULL) {
        descriptors->used[pool]--;
    }
}

bool rb_descriptors_spare(const struct rb_descriptors *descriptors, enum rb_fd_pool pool)
{
    if (descriptors == NULL) {
        return true;
    }
    const uint32_t size = present_plan(descriptors).pools[pool];
    const uint32_t links = SHARD_LINK_FDS * descriptors->shard_count;
    const uint32_t kept = pool == RB_FD_COMMON && links < size / 2 ? links : size / 2;
    return descriptors->used[pool] + kept <= size;
}

void rb_descriptors_refuse(const struct rb_descriptors *descriptors, const char *user)
{
    if (descriptors != NULL) {
        const struct rb_fd_plan plan = present_plan(descriptors);
        rb_shortage_report(descriptors->shortages, rb_env_system_now(), RB_RESOURCE_DESCRIPTORS,
                           RB_GROWTH_CONNECTIONS,
                           "%s; connections use %u of the %u that a limit of %u leaves them", user,
                           descriptors->used[RB_FD_COMMON], plan.pools[RB_FD_COMMON], plan.limit);
    }
}

uint32_t rb_descriptors_home_files(const struct rb_descriptors *descriptors)
{
    return descriptors == NULL ? UINT32_MAX : present_plan(descriptors).home_files;
}
