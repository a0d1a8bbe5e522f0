/* shortage.c - counts and logs refusals for lack of a resource. */
#include "ringbus/shortage.h"

#include <stdio.h>
#include <string.h>

#define SHORTAGE_LINE_NS UINT64_C(10000000000)

void rb_shortages_init(struct rb_shortages *shortages, struct rb_log *log)
{
    *shortages = (struct rb_shortages){ .log = log, .lock = PTHREAD_MUTEX_INITIALIZER };
}

const char *rb_resource_name(enum rb_resource resource)
{
    static const char *const names[RB_RESOURCES] = {
        [RB_RESOURCE_DISK] = "disk space",
        [RB_RESOURCE_MEMORY] = "memory",
        [RB_RESOURCE_DESCRIPTORS] = "file descriptors",
        [RB_RESOURCE_THREADS] = "threads",
    };
    return names[resource];
}

const char *rb_growth_name(enum rb_growth growth)
{
    static const char *const names[RB_GROWTHS] = {
        [RB_GROWTH_MESSAGES] = "messages",
        [RB_GROWTH_STREAMS] = "streams",
        [RB_GROWTH_CONSUMERS] = "consumers",
        [RB_GROWTH_DELIVERIES] = "unacknowledged messages",
        [RB_GROWTH_INDEXES] = "indexes",
        [RB_GROWTH_CONNECTIONS] = "connections",
        [RB_GROWTH_SUBSCRIPTIONS] = "subscriptions",
        [RB_GROWTH_SESSIONS] = "MQTT sessions",
        [RB_GROWTH_RECEIVERS] = "slow receivers",
        [RB_GROWTH_PAGES] = "monitor pages",
        [RB_GROWTH_FILES] = "files",
        [RB_GROWTH_REQUESTS] = "waiting requests",
    };
    return names[growth];
}

void rb_shortage_report(struct rb_shortages *shortages, uint64_t now_ns, enum rb_resource resource,
                        enum rb_growth growth, const char *format, ...)
{
    if (shortages == NULL) {
        return;
    }
    struct rb_shortage *const shortage = &shortages->of[resource][growth];
    uint64_t line_ns = shortage->next_line_ns;
    if (now_ns >= line_ns && atomic_compare_exchange_strong(&shortage->next_line_ns, &line_ns,
                                                            now_ns + SHORTAGE_LINE_NS)) {
        char user[RB_SHORTAGE_USER_MAX] = "";
        va_list args;
        va_start(args, format);
        (void)vsnprintf(user, sizeof(user), format, args);
        va_end(args);
        pthread_mutex_lock(&shortages->lock);
        memcpy(shortage->user, user, sizeof(user));
        pthread_mutex_unlock(&shortages->lock);
        rb_log_err(shortages->log, "Out of %s for %s: %s", rb_resource_name(resource),
                   rb_growth_name(growth), user);
    }
    shortage->count++;
    shortage->until_ns = now_ns + RB_SHORTAGE_LASTS_NS;
}

bool rb_shortage_lasts(struct rb_shortages *shortages, uint64_t now_ns, enum rb_resource resource,
                       enum rb_growth growth, char ret_user[RB_SHORTAGE_USER_MAX])
{
    if (shortages == NULL || now_ns >= shortages->of[resource][growth].until_ns) {
        return false;
    }
    pthread_mutex_lock(&shortages->lock);
    memcpy(ret_user, shortages->of[resource][growth].user, RB_SHORTAGE_USER_MAX);
    pthread_mutex_unlock(&shortages->lock);
    return true;
}
