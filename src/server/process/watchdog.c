/* watchdog.c - asks every shard, then tells the service manager.
 *
 *   post a task to each shard --all have run--> WATCHDOG=1 --a third of the interval--> again
 */
#include "server/process/watchdog.h"

#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <time.h>

#include "base/cond.h"
#include "base/list.h"
#include "base/thread.h"
#include "server/node/node.h"
#include "server/process/sdnotify.h"
#include "server/shard/shard.h"

#define LOOKS 4 /* at the shards' answers, between two signs */

struct watchdog_question {
    struct rb_task task;
    _Atomic bool asked; /* and not answered yet */
};

struct rb_watchdog {
    struct rb_node *node;
    const char *manager;
    struct rb_log *log;
    int64_t pause_ns;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool stopping; /* under the lock */
    bool refused;  /* the manager took no sign: logged once */
    uint32_t count;
    struct watchdog_question questions[];
};

static void answer(struct rb_shard *shard, struct rb_task *task)
{
    atomic_store(&RB_CONTAINER(task, struct watchdog_question, task)->asked, false);
}

static void ask_all(struct rb_watchdog *watchdog)
{
    for (uint32_t i = 0; i < watchdog->count; i++) {
        struct watchdog_question *question = &watchdog->questions[i];
        question->task = (struct rb_task){ .run = answer };
        atomic_store(&question->asked, true);
        if (!rb_node_post(watchdog->node, i, &question->task)) {
            atomic_store(&question->asked, false); /* the server ends */
        }
    }
}

static bool all_answered(const struct rb_watchdog *watchdog)
{
    bool answered = true;
    for (uint32_t i = 0; i < watchdog->count; i++) {
        answered = answered && !atomic_load(&watchdog->questions[i].asked);
    }
    return answered;
}

/* False: the watchdog is to end. */
static bool wait_a_moment(struct rb_watchdog *watchdog)
{
    struct timespec until = rb_cond_deadline(watchdog->pause_ns);
    pthread_mutex_lock(&watchdog->lock);
    while (!watchdog->stopping &&
           pthread_cond_timedwait(&watchdog->changed, &watchdog->lock, &until) == 0) {
    }
    bool goes_on = !watchdog->stopping;
    pthread_mutex_unlock(&watchdog->lock);
    return goes_on;
}

static void *watch(void *arg)
{
    struct rb_watchdog *watchdog = arg;
    (void)pthread_setname_np(pthread_self(), "watchdog");
    ask_all(watchdog);
    for (uint32_t looks = 1; wait_a_moment(watchdog); looks++) {
        if (looks < LOOKS || !all_answered(watchdog)) {
            continue;
        }
        looks = 0;
        enum rb_err err = rb_sdnotify_watchdog(watchdog->manager);
        if (err != RB_OK && !watchdog->refused) {
            watchdog->refused = true;
            rb_log_wrn(watchdog->log, "Could not send a sign of life to the service manager: %s",
                       rb_err_text(err));
        }
        ask_all(watchdog);
    }
    return NULL;
}

enum rb_err rb_watchdog_start(struct rb_node *node, const char *manager, uint64_t interval_usec,
                              struct rb_log *log, struct rb_watchdog **ret_watchdog)
{
    uint32_t count = rb_node_shard_count(node);
    struct rb_watchdog *watchdog =
        calloc(1, sizeof(*watchdog) + count * sizeof(watchdog->questions[0]));
    if (watchdog == NULL) {
        return RB_ERR_MEMORY;
    }

    watchdog->node = node;
    watchdog->manager = manager;
    watchdog->log = log;
    watchdog->count = count;
    watchdog->pause_ns = (int64_t)(interval_usec * 1000 / (3 * LOOKS));
    (void)pthread_mutex_init(&watchdog->lock, NULL);
    rb_cond_init(&watchdog->changed);
    if (!rb_thread_start(&watchdog->thread, watch, watchdog)) {
        rb_watchdog_free(watchdog);
        return RB_ERR_LIMIT;
    }
    *ret_watchdog = watchdog;
    return RB_OK;
}

void rb_watchdog_stop(struct rb_watchdog *watchdog)
{
    if (watchdog == NULL) {
        return;
    }
    pthread_mutex_lock(&watchdog->lock);
    watchdog->stopping = true;
    pthread_cond_broadcast(&watchdog->changed);
    pthread_mutex_unlock(&watchdog->lock);
    (void)pthread_join(watchdog->thread, NULL);
}

void rb_watchdog_free(struct rb_watchdog *watchdog)
{
    if (watchdog != NULL) {
        (void)pthread_mutex_destroy(&watchdog->lock);
        (void)pthread_cond_destroy(&watchdog->changed);
        free(watchdog);
    }
}
