/* query.c - the threads that wait for responders.
 *
 * 1. A thread is started when a query could run and finds none. Beyond THREADS_KEPT it ends when it
 *    finds no query, or when descriptors are scarce, which clients and streams need too.
 * 2. One responder gets at most RESPONDER_THREADS_MAX of them, so that a silent one leaves threads
 *    for the others. Staples do not wait behind peers.
 * 3. Connections bound the queue, as each waits for one query. A timeout begins after the queue.
 * 4. Every queued query runs, also after the cancellation, which makes it fail at once.
 * 5. The server's own burst can overload a responder. If one that has had more than CROWD requests at
 *    once answers some and fails others, those are repeated, and it gets CROWD at a time.
 */
#include "server/ocsp/ocsp_inside.h"

#include <fcntl.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/thread.h"
#include "base/work.h"

#define RESPONDER_THREADS_MAX (RB_OCSP_THREADS_MAX / 2)
#define THREADS_KEPT 32
#define CROWD 32
#define REPEATS_MAX 4 /* also the timeouts without any answer after which a responder is down */
#define STACK_BYTES (1u << 20)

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
        struct rb_ocsp_responder *responder = query->responder;
        if (responder->running_count < (responder->narrowed ? CROWD : RESPONDER_THREADS_MAX)) {
            responder->crowded |= ++responder->running_count > CROWD;
            rb_list_remove(&query->link);
            return query;
        }
    }
    return NULL;
}

bool rb_ocsp_query_repeats(struct rb_ocsp_query *query, bool reached)
{
    struct rb_ocsp_responder *responder = query->responder;
    const int64_t now_ns = rb_ocsp_now_ns(query->ocsp);
    responder->answered_ns = reached ? now_ns : responder->answered_ns;
    const bool alive =
        responder->answered_ns != 0 &&
        (now_ns - responder->answered_ns) / REPEATS_MAX < query->question.times.timeout_ns;
    query->repeats = !reached && alive && responder->crowded && query->repeat_count++ < REPEATS_MAX;
    responder->narrowed |= query->repeats;
    if (responder->narrowed && !alive) {
        responder->narrowed = false;
        pthread_cond_broadcast(&query->ocsp->queued);
    }
    return query->repeats;
}

static void run_query(struct rb_ocsp *ocsp, struct rb_ocsp_query *query)
{
    query->run(query);
    pthread_mutex_lock(&ocsp->lock);
    query->responder->running_count--;
    if (query->repeats) { /* invariant 5 */
        query->repeats = false;
        rb_list_append(&ocsp->queue, &query->link);
        pthread_mutex_unlock(&ocsp->lock);
        return;
    }
    ocsp->threads_wanted -= query->responder->pending_count-- <= RESPONDER_THREADS_MAX;
    if (query->responder->pending_count == 0) {
        query->responder->crowded = query->responder->narrowed = false;
    }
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

/* A new descriptor gets the lowest free number, so all below it are in use. */
static bool files_are_scarce(const struct rb_ocsp *ocsp)
{
    struct rlimit limit;
    const int fd = fcntl(ocsp->cancel_fd, F_DUPFD_CLOEXEC, 0);
    if (fd < 0 || close(fd) != 0 || getrlimit(RLIMIT_NOFILE, &limit) != 0) {
        return true;
    }
    const rlim_t left = limit.rlim_cur - (rlim_t)fd;
    return left < ocsp->options.reserved_files && left < limit.rlim_cur / 2;
}

static void *run_thread(void *arg)
{
    struct rb_ocsp *ocsp = arg;
    for (;;) {
        const bool scarce = files_are_scarce(ocsp);
        pthread_mutex_lock(&ocsp->lock);
        const bool extra = ocsp->thread_count > THREADS_KEPT;
        struct rb_ocsp_query *query = extra && scarce ? NULL : take_next(ocsp);
        const bool needless = extra && (scarce || rb_list_empty(&ocsp->queue));
        if (query == NULL && (needless || atomic_load(&ocsp->canceled))) {
            break;
        }
        if (query == NULL) {
            pthread_cond_wait(&ocsp->queued, &ocsp->lock);
        }
        pthread_mutex_unlock(&ocsp->lock);
        if (query != NULL) {
            run_query(ocsp, query);
        }
    }
    const pthread_t before = ocsp->ended;
    const bool joins = ocsp->has_ended;
    ocsp->ended = pthread_self();
    ocsp->has_ended = true;
    ocsp->thread_count--;
    pthread_cond_signal(&ocsp->queued); /* it may have been woken for a query that it leaves */
    pthread_cond_broadcast(&ocsp->changed);
    pthread_mutex_unlock(&ocsp->lock);
    if (joins) {
        (void)pthread_join(before, NULL);
    }
    return NULL;
}

void rb_ocsp_threads_join(struct rb_ocsp *ocsp)
{
    pthread_mutex_lock(&ocsp->lock);
    while (ocsp->thread_count > 0) {
        pthread_cond_wait(&ocsp->changed, &ocsp->lock);
    }
    pthread_mutex_unlock(&ocsp->lock);
    if (ocsp->has_ended) {
        (void)pthread_join(ocsp->ended, NULL);
    }
}

bool rb_ocsp_thread_start(pthread_t *thread, void *(*run)(void *ocsp), struct rb_ocsp *ocsp)
{
    const bool started = rb_thread_start_unsignalled(thread, run, ocsp, STACK_BYTES);
    if (started) {
        (void)pthread_setname_np(*thread, "rb-ocsp");
    } else {
        rb_thread_refused(ocsp->options.shortages, RB_GROWTH_CONNECTIONS, "OCSP");
    }
    return started;
}

bool rb_ocsp_query_begin(struct rb_ocsp_query *query)
{
    struct rb_ocsp *ocsp = query->ocsp;
    if (query->pending || atomic_load(&ocsp->canceled)) {
        return query->pending;
    }
    uint64_t hash = rb_slice_hash(rb_slice_text(query->question.urls)) + query->own;
    query->responder = &ocsp->responders[hash % RB_OCSP_RESPONDER_SLOTS];
    bool could_run = query->responder->pending_count < RESPONDER_THREADS_MAX;
    if (could_run && ocsp->thread_count <= ocsp->threads_wanted &&
        ocsp->thread_count < RB_OCSP_THREADS_MAX) {
        pthread_t thread;
        ocsp->thread_count += rb_ocsp_thread_start(&thread, run_thread, ocsp);
    }
    if (ocsp->thread_count == 0) {
        return false;
    }
    ocsp->threads_wanted += could_run;
    query->responder->pending_count++;
    query->pending = true;
    query->since_ns = rb_ocsp_now_ns(ocsp);
    (query->own ? rb_list_prepend : rb_list_append)(&ocsp->queue, &rb_ocsp_query_hold(query)->link);
    if (could_run) {
        pthread_cond_signal(&ocsp->queued);
    }
    return true;
}
