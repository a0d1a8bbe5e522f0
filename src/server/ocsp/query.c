/* query.c - the threads that wait for responders.
 *
 * 1. A thread is started when a query could run and finds none, and stays until the server stops.
 * 2. One responder gets at most RESPONDER_THREADS_MAX of them, so that a silent one leaves threads
 *    for the others.
 * 3. Connections bound the queue, as each waits for one query, and so does a query's timeout.
 * 4. Every queued query runs, also after the cancellation, which makes it fail at once.
 */
#include "server/ocsp/ocsp_inside.h"

#include <signal.h>
#include <stdlib.h>

#include "base/work.h"

#define RESPONDER_THREADS_MAX 32

void rb_ocsp_query_init(struct rb_ocsp_query *query, struct rb_ocsp *ocsp,
                        const struct rb_ocsp_question *question)
{
    query->ocsp = ocsp;
    atomic_init(&query->hold_count, 1);
    query->question = *question;
    (void)X509_up_ref(question->cert);
    (void)X509_up_ref(question->issuer);
}

struct rb_ocsp_query *rb_ocsp_query_hold(struct rb_ocsp_query *query)
{
    atomic_fetch_add(&query->hold_count, 1);
    return query;
}

void rb_ocsp_query_release(struct rb_ocsp_query *query)
{
    if (query != NULL && atomic_fetch_sub(&query->hold_count, 1) == 1) {
        X509_free(query->question.cert);
        X509_free(query->question.issuer);
        free(query->question.urls);
        query->destroy(query);
    }
}

static void resume(const struct rb_ocsp *ocsp, struct rb_job *job)
{
    if (!rb_work_submit(ocsp->options.work, job)) {
        rb_work_finish(ocsp->options.work, job); /* its shard sees RB_TLS_WAIT, and tries again */
    }
}

void rb_ocsp_query_wait(struct rb_ocsp_query *query, struct rb_job *job)
{
    struct rb_ocsp *ocsp = query->ocsp;
    pthread_mutex_lock(&ocsp->lock);
    bool pending = query->pending;
    if (pending) {
        job->next = query->waiting;
        query->waiting = job;
    }
    pthread_mutex_unlock(&ocsp->lock);
    if (!pending) {
        resume(ocsp, job);
    }
}

static struct rb_ocsp_query *take_next(struct rb_ocsp *ocsp)
{
    RB_LIST_EACH (struct rb_ocsp_query, query, &ocsp->queue, link) {
        if (query->responder->running_count < RESPONDER_THREADS_MAX) {
            query->responder->running_count++;
            rb_list_remove(&query->link);
            return query;
        }
    }
    return NULL;
}

static void run_query(struct rb_ocsp *ocsp, struct rb_ocsp_query *query)
{
    query->run(query);
    pthread_mutex_lock(&ocsp->lock);
    query->responder->running_count--;
    ocsp->threads_wanted -= query->responder->pending_count-- <= RESPONDER_THREADS_MAX;
    struct rb_job *next = query->waiting;
    query->waiting = NULL;
    query->pending = false;
    pthread_cond_broadcast(&ocsp->changed);
    pthread_mutex_unlock(&ocsp->lock);
    while (next != NULL) {
        struct rb_job *job = next;
        next = job->next;
        resume(ocsp, job);
    }
    rb_ocsp_query_release(query);
}

static void *run_thread(void *arg)
{
    struct rb_ocsp *ocsp = arg;
    pthread_mutex_lock(&ocsp->lock);
    for (;;) {
        struct rb_ocsp_query *query = take_next(ocsp);
        if (query != NULL) {
            pthread_mutex_unlock(&ocsp->lock);
            run_query(ocsp, query);
            pthread_mutex_lock(&ocsp->lock);
        } else if (atomic_load(&ocsp->canceled)) {
            break;
        } else {
            pthread_cond_wait(&ocsp->queued, &ocsp->lock);
        }
    }
    pthread_mutex_unlock(&ocsp->lock);
    return NULL;
}

bool rb_ocsp_thread_start(pthread_t *thread, void *(*run)(void *ocsp), struct rb_ocsp *ocsp)
{
    sigset_t all, before;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    bool started = pthread_create(thread, NULL, run, ocsp) == 0;
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    if (started) {
        (void)pthread_setname_np(*thread, "rb-ocsp");
    }
    return started;
}

bool rb_ocsp_query_begin(struct rb_ocsp_query *query)
{
    struct rb_ocsp *ocsp = query->ocsp;
    if (query->pending || atomic_load(&ocsp->canceled)) {
        return query->pending;
    }
    uint64_t hash = rb_slice_hash(rb_slice_text(query->question.urls));
    query->responder = &ocsp->responders[hash % RB_OCSP_RESPONDER_SLOTS];
    bool could_run = query->responder->pending_count < RESPONDER_THREADS_MAX;
    if (could_run && ocsp->thread_count <= ocsp->threads_wanted &&
        ocsp->thread_count < RB_OCSP_THREADS_MAX) {
        ocsp->thread_count +=
            rb_ocsp_thread_start(&ocsp->threads[ocsp->thread_count], run_thread, ocsp);
    }
    if (ocsp->thread_count == 0) {
        return false;
    }
    ocsp->threads_wanted += could_run;
    query->responder->pending_count++;
    query->pending = true;
    query->since_ns = rb_ocsp_now_ns(ocsp);
    rb_list_append(&ocsp->queue, &rb_ocsp_query_hold(query)->link);
    pthread_cond_signal(&ocsp->queued);
    return true;
}
