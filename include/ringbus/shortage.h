/* shortage.h - what a server has refused for lack of a resource (docs/limits.md).
 *
 * The owner of each resource reports here. The log, the findings and the metrics tell operators.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "ringbus/log.h"

enum rb_resource {
    RB_RESOURCE_DISK,
    RB_RESOURCE_MEMORY,
    RB_RESOURCE_DESCRIPTORS,
    RB_RESOURCE_THREADS,
    RB_RESOURCES
};

/** What could not grow. */
enum rb_growth {
    RB_GROWTH_MESSAGES, /* with their subjects and ids */
    RB_GROWTH_STREAMS,
    RB_GROWTH_CONSUMERS,
    RB_GROWTH_DELIVERIES, /* unacknowledged messages */
    RB_GROWTH_INDEXES,    /* their changes are slowed, not refused */
    RB_GROWTH_CONNECTIONS,
    RB_GROWTH_SUBSCRIPTIONS,
    RB_GROWTH_REQUESTS, /* that wait for their answers */
    RB_GROWTH_SESSIONS,
    RB_GROWTH_RECEIVERS, /* the output of slow ones */
    RB_GROWTH_PAGES,     /* of the monitor */
    RB_GROWTH_FILES,     /* open ones, and operations on them */
    RB_GROWTHS
};

#define RB_SHORTAGE_USER_MAX 256
/** A shortage is a finding for so long after its last refusal. */
#define RB_SHORTAGE_LASTS_NS UINT64_C(15000000000)

struct rb_shortage {
    _Atomic uint64_t count, until_ns;
    _Atomic uint64_t next_line_ns;
    char user[RB_SHORTAGE_USER_MAX]; /* of the last line in the log; under the lock */
};

/** One for each server. A shard finds it in its budget (rb_budget_shortages). */
struct rb_shortages {
    struct rb_log *log;
    pthread_mutex_t lock;
    struct rb_shortage of[RB_RESOURCES][RB_GROWTHS];
};

void rb_shortages_init(struct rb_shortages *shortages, struct rb_log *log);
const char *rb_resource_name(enum rb_resource resource);
const char *rb_growth_name(enum rb_growth growth);

/**
 * Counts one refusal. `format` names the user, as in "stream 'A > ORDERS'"; it is read and logged
 * once in 10 s for each resource and growth. `shortages` may be NULL.
 * Thread: any.
 */
__attribute__((format(printf, 5, 6))) void
rb_shortage_report(struct rb_shortages *shortages, uint64_t now_ns, enum rb_resource resource,
                   enum rb_growth growth, const char *format, ...);
/** True if that shortage lasts; `ret_user` then has a recent user. `shortages` may be NULL. Thread: any. */
bool rb_shortage_lasts(struct rb_shortages *shortages, uint64_t now_ns, enum rb_resource resource,
                       enum rb_growth growth, char ret_user[RB_SHORTAGE_USER_MAX]);
