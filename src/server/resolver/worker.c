/* worker.c - a queue of the resolver's jobs, and the threads that run them. */
#include "server/resolver/resolver_inside.h"

#include <signal.h>
#include <stdlib.h>

#include "base/cond.h"
#include "base/thread.h"

#define BYTES_MAX (64u << 20)

void rb_worker_init(struct rb_resolver_worker *worker)
{
    (void)pthread_mutex_init(&worker->lock, NULL);
    rb_cond_init(&worker->changed);
    rb_list_init(&worker->jobs);
}

static struct rb_resolver_job *pop(struct rb_list *jobs)
{
    struct rb_list *link = rb_list_pop(jobs);
    return link == NULL ? NULL : RB_CONTAINER(link, struct rb_resolver_job, link);
}

/* Waits for jobs, or until `due_ns`. False: the worker stops. */
static bool take_batch(struct rb_resolver_worker *worker, uint64_t due_ns, struct rb_list *batch)
{
    uint64_t now_ns = rb_env_now(&worker->resolver->env);
    pthread_mutex_lock(&worker->lock);
    if (worker->job_count == 0 && !worker->stopping && due_ns > now_ns) {
        const struct timespec until =
            rb_cond_deadline(due_ns - now_ns > INT64_MAX ? INT64_MAX : (int64_t)(due_ns - now_ns));
        worker->idle_count++;
        (void)pthread_cond_timedwait(&worker->changed, &worker->lock, &until);
        worker->idle_count--;
    }
    bool runs = !worker->stopping;
    for (uint32_t i = 0; runs && i < worker->batch && worker->job_count > 0; i++) {
        struct rb_resolver_job *job = pop(&worker->jobs);
        worker->job_count--;
        worker->bytes -= job->bytes;
        rb_list_append(batch, &job->link);
    }
    pthread_mutex_unlock(&worker->lock);
    return runs;
}

static void *work(void *arg)
{
    struct rb_resolver_worker *worker = arg;
    struct rb_resolver *resolver = worker->resolver;
    struct rb_list batch;
    sigset_t all;
    (void)pthread_setname_np(pthread_self(), worker->name);
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_BLOCK, &all, NULL); /* OpenSSL's sockets raise SIGPIPE */
    rb_list_init(&batch);
    for (uint64_t due_ns = RB_RESOLVER_NEVER; take_batch(worker, due_ns, &batch);) {
        if (worker->turn != NULL) {
            worker->config = rb_node_config_hold(resolver->node, NULL);
        }
        for (struct rb_resolver_job *job; (job = pop(&batch)) != NULL;) {
            job->run(resolver, job);
        }
        if (worker->turn != NULL) {
            due_ns = worker->turn(resolver, rb_env_now(&resolver->env));
            rb_node_config_release(worker->config);
        }
    }
    return NULL;
}

/* The caller holds the lock. False: no thread will run the jobs. */
static bool wake(struct rb_resolver_worker *worker)
{
    if (worker->open && worker->job_count > worker->idle_count &&
        worker->thread_count < worker->thread_max) {
        if (rb_thread_start(&worker->threads[worker->thread_count], work, worker)) {
            worker->thread_count++;
        } else {
            rb_thread_refused(rb_node_shortages(worker->resolver->node), RB_GROWTH_CONNECTIONS,
                              "the resolver");
        }
    }
    pthread_cond_signal(&worker->changed);
    return !worker->open || worker->thread_count > 0;
}

void rb_worker_open(struct rb_resolver_worker *worker)
{
    pthread_mutex_lock(&worker->lock);
    worker->open = !worker->stopping;
    (void)wake(worker);
    pthread_mutex_unlock(&worker->lock);
}

bool rb_worker_pass(struct rb_resolver_worker *worker, struct rb_resolver_job *job,
                    rb_resolver_run *run, bool first)
{
    pthread_mutex_lock(&worker->lock);
    bool taken = job != NULL && !worker->stopping;
    worker->job_count += taken;
    if (taken && wake(worker)) {
        job->run = run;
        worker->bytes += job->bytes;
        (first ? rb_list_prepend : rb_list_append)(&worker->jobs, &job->link);
    } else {
        worker->job_count -= taken;
        taken = false;
        free(job);
    }
    pthread_mutex_unlock(&worker->lock);
    return taken;
}

bool rb_worker_is_full(struct rb_resolver_worker *worker)
{
    pthread_mutex_lock(&worker->lock);
    bool full = worker->bytes > BYTES_MAX;
    pthread_mutex_unlock(&worker->lock);
    return full;
}

void rb_worker_stop(struct rb_resolver_worker *worker)
{
    pthread_mutex_lock(&worker->lock);
    uint32_t count = worker->stopping ? 0 : worker->thread_count;
    worker->stopping = true;
    worker->open = false;
    pthread_cond_broadcast(&worker->changed);
    pthread_mutex_unlock(&worker->lock);
    for (uint32_t i = 0; i < count; i++) {
        (void)pthread_join(worker->threads[i], NULL);
    }
}

void rb_worker_deinit(struct rb_resolver_worker *worker)
{
    for (struct rb_resolver_job *job; (job = pop(&worker->jobs)) != NULL;) {
        free(job);
    }
    (void)pthread_mutex_destroy(&worker->lock);
    (void)pthread_cond_destroy(&worker->changed);
}
