/* node_ask.c - tasks and questions for shards from other threads. */
#include "server/node/node_inside.h"

#include <stdio.h>
#include <stdlib.h>

#include "server/jetstream/jetstream.h"
#include "server/node/node.h"
#include "core/client/orders.h"
#include "server/collect/report.h"

#define ORDER_NS INT64_C(2000000000)

/* Tasks and questions */

bool rb_node_post(struct rb_node *node, uint32_t shard, struct rb_task *task)
{
    if (atomic_load(&node->shared.stopping) != 0) {
        return false; /* the shards may have ended already */
    }
    if (node->shards[shard].shard == NULL) {
        return false; /* the shard was never made */
    }
    bool posted = rb_shard_post(node->shards[shard].shard, task);
    if (posted) {
        rb_driver_wake(node->driver, shard);
    }
    return posted;
}

/* Shared by the asking thread and the shard; the last of the two frees it. */
struct shard_question {
    struct rb_task task;
    struct rb_chore chore; /* of `some` */
    struct rb_node *node;
    struct rb_shard *shard;
    rb_ask ask;       /* or: */
    rb_ask_some some; /* in slices */
    void *arg;
    void (*arg_free)(void *arg);
    _Atomic uint32_t slice_count;
    pthread_mutex_t lock;
    pthread_cond_t answered;
    bool done, abandoned;
};

static void free_question(struct shard_question *question)
{
    (void)pthread_mutex_destroy(&question->lock);
    (void)pthread_cond_destroy(&question->answered);
    free(question);
}

static void answered(struct shard_question *question)
{
    rb_shard_publish_mail(question->shard); /* shard.c, invariant 2 */
    pthread_mutex_lock(&question->lock);
    question->done = true;
    bool abandoned = question->abandoned;
    pthread_cond_signal(&question->answered);
    pthread_mutex_unlock(&question->lock);
    if (abandoned) {
        if (question->arg_free != NULL) {
            question->arg_free(question->arg);
        }
        free_question(question);
    }
}

static bool answer_some(struct rb_chore *chore, uint32_t steps)
{
    struct shard_question *question = RB_CONTAINER(chore, struct shard_question, chore);
    bool stops = atomic_load(&question->node->shared.stopping) != 0;
    if (question->some(question->shard, question->arg, stops ? 0 : steps)) {
        atomic_fetch_add(&question->slice_count, 1);
        return true;
    }
    answered(question);
    return false;
}

static void answer(struct rb_shard *shard, struct rb_task *task)
{
    struct shard_question *question = (struct shard_question *)task;
    question->shard = shard;
    if (question->ask != NULL) {
        question->ask(shard, question->arg);
        answered(question);
        return;
    }
    rb_chore_init(&question->chore, "a page of the monitor", answer_some);
    rb_chores_add(&rb_shard_core(shard)->chores, &question->chore);
}

/* Waits for an answer; the caller holds `lock`. False: the time is over, and no slice was done
 * meanwhile. */
static bool wait_for_answer(struct shard_question *question, int64_t timeout_ns)
{
    uint32_t slices;
    do {
        struct timespec until = rb_cond_deadline(timeout_ns);
        int wait = 0;
        slices = atomic_load(&question->slice_count);
        while (!question->done && wait == 0) {
            wait = pthread_cond_timedwait(&question->answered, &question->lock, &until);
        }
    } while (!question->done && atomic_load(&question->slice_count) != slices);
    return question->done;
}

static enum rb_err ask(struct rb_node *node, uint32_t index, const struct shard_question *model,
                       int64_t timeout_ns)
{
    struct shard_question *const question = malloc(sizeof(*question));
    if (question == NULL) {
        return RB_ERR_MEMORY;
    }
    *question = *model;
    question->task.run = answer;
    question->node = node;
    rb_cond_init(&question->answered);
    (void)pthread_mutex_init(&question->lock, NULL);
    if (!rb_node_post(node, index, &question->task)) {
        free_question(question);
        return RB_ERR_CANCELED;
    }
    pthread_mutex_lock(&question->lock);
    bool done = wait_for_answer(question, timeout_ns);
    question->abandoned = !done;
    pthread_mutex_unlock(&question->lock);
    if (!done) {
        return RB_ERR_TIMEOUT; /* the shard frees it */
    }
    free_question(question);
    return RB_OK;
}

enum rb_err rb_node_ask(struct rb_node *node, uint32_t index, rb_ask function, void *arg,
                        void (*arg_free)(void *arg), int64_t timeout_ns)
{
    const struct shard_question model = { .ask = function, .arg = arg, .arg_free = arg_free };
    return ask(node, index, &model, timeout_ns);
}

enum rb_err rb_node_ask_some(struct rb_node *node, uint32_t index, rb_ask_some some, void *arg,
                             void (*arg_free)(void *arg), int64_t timeout_ns)
{
    const struct shard_question model = { .some = some, .arg = arg, .arg_free = arg_free };
    return ask(node, index, &model, timeout_ns);
}

enum rb_err rb_node_ask_each(struct rb_node *node, rb_ask_some some, void *arg,
                             void (*arg_free)(void *arg), int64_t timeout_ns)
{
    enum rb_err err = RB_OK;
    rb_conn_moves_hold(&node->shared.conn_moves);
    rb_jetstream_hold_streams(node->shared.jetstream, true);
    for (uint32_t i = 0; i < node->shared.shard_count && err == RB_OK; i++) {
        err = rb_node_ask_some(node, i, some, arg, arg_free, timeout_ns);
    }
    rb_jetstream_hold_streams(node->shared.jetstream, false);
    rb_conn_moves_release(&node->shared.conn_moves);
    return err;
}

/* One client */

struct client_order {
    uint64_t cid;
    enum rb_order_result (*order)(struct rb_core *core, uint64_t cid);
    enum rb_order_result result;
};

static void order_client(void *shard, void *arg)
{
    struct client_order *order = arg;
    order->result = order->order(rb_shard_core(shard), order->cid);
}

static enum rb_err find_client(struct rb_node *node, struct client_order order,
                               enum rb_order_result *ret_result)
{
    *ret_result = RB_ORDER_UNKNOWN;
    for (uint32_t i = 0; i < node->shared.shard_count; i++) {
        struct client_order *copy = malloc(sizeof(*copy));
        if (copy == NULL) {
            return RB_ERR_MEMORY;
        }
        *copy = order;
        enum rb_err err = rb_node_ask(node, i, order_client, copy, free, ORDER_NS);
        if (err == RB_ERR_TIMEOUT) {
            return err; /* the shard frees it */
        }
        enum rb_order_result result = copy->result;
        free(copy);
        if (err != RB_OK || result != RB_ORDER_UNKNOWN) {
            *ret_result = result;
            return err;
        }
    }
    return RB_OK;
}

static enum rb_err order(struct rb_node *node, struct client_order wanted, const char *unknown,
                         char error[RB_NODE_ERROR_MAX])
{
    enum rb_order_result result;
    rb_conn_moves_hold(&node->shared.conn_moves);
    enum rb_err err = find_client(node, wanted, &result);
    rb_conn_moves_release(&node->shared.conn_moves);
    error[0] = '\0';
    if (err != RB_OK) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s", rb_err_text(err));
        return err;
    }
    if (result != RB_ORDER_DONE) {
        (void)snprintf(error, RB_NODE_ERROR_MAX, "%s",
                       result == RB_ORDER_UNKNOWN
                           ? unknown
                           : "client does not support Lame Duck Mode or is not ready to receive "
                             "the notification");
        return RB_ERR_INVALID;
    }
    return RB_OK;
}

enum rb_err rb_node_kick(struct rb_node *node, uint64_t cid, char error[RB_NODE_ERROR_MAX])
{
    return order(node, (struct client_order){ .cid = cid, .order = rb_order_kick },
                 "no such client or leafnode id", error);
}

enum rb_err rb_node_send_away(struct rb_node *node, uint64_t cid, char error[RB_NODE_ERROR_MAX])
{
    return order(node, (struct client_order){ .cid = cid, .order = rb_order_send_away },
                 "no such client id", error);
}
