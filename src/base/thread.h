/* thread.h - starts threads with the same stack under every C library. */
#pragma once

#include <pthread.h>
#include <signal.h>

#include "ringbus/env.h"
#include "ringbus/shortage.h"

/* glibc's usual size. musl gives a thread 128 KiB, and a low "ulimit -s" lowers glibc's. */
#define RB_THREAD_STACK_BYTES (8u << 20)

/** False: the system has no thread or memory to give. */
static inline bool rb_thread_start_sized(pthread_t *ret_thread, void *(*run)(void *), void *ctx,
                                         size_t stack_bytes)
{
    pthread_attr_t attributes;
    (void)pthread_attr_init(&attributes);
    (void)pthread_attr_setstacksize(&attributes, stack_bytes);
    const bool started = pthread_create(ret_thread, &attributes, run, ctx) == 0;
    (void)pthread_attr_destroy(&attributes);
    return started;
}

static inline bool rb_thread_start(pthread_t *ret_thread, void *(*run)(void *), void *ctx)
{
    return rb_thread_start_sized(ret_thread, run, ctx, RB_THREAD_STACK_BYTES);
}

/** The thread blocks all signals, which belong to the program. */
static inline bool rb_thread_start_unsignalled(pthread_t *ret_thread, void *(*run)(void *),
                                               void *ctx, size_t stack_bytes)
{
    sigset_t all, before;
    (void)sigfillset(&all);
    (void)pthread_sigmask(SIG_SETMASK, &all, &before);
    const bool started = rb_thread_start_sized(ret_thread, run, ctx, stack_bytes);
    (void)pthread_sigmask(SIG_SETMASK, &before, NULL);
    return started;
}

/** Reports that a running server could not start the thread for `user`. */
static inline void rb_thread_refused(struct rb_shortages *shortages, enum rb_growth growth,
                                     const char *user)
{
    rb_shortage_report(shortages, rb_env_system_now(), RB_RESOURCE_THREADS, growth,
                       "the system refuses a thread for %s", user);
}
