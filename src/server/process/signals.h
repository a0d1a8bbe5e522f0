/* signals.h - handles signals (docs/operations.md). For main.c only: the library installs no
 * handler. */
#pragma once

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"

struct rb_logout;
struct rb_running;

struct rb_signals {
    int signal_fd, end_fd;
    int reload_fd;       /* reload_socket.h, or -1 */
    const char *runtime; /* RUNTIME_DIRECTORY, or NULL */
    const char *manager; /* NOTIFY_SOCKET, or NULL */
    struct rb_log *log;
    struct rb_logout *logout;
    _Atomic bool cancel; /* SIGINT or SIGTERM came during the start */
    /* Of the start: */
    pthread_t thread;
    bool have_thread;
    int started_fd;
    bool reload, lame_duck; /* received, and waiting for the server */
};

/**
 * Blocks the signals for this thread and all that it starts: call it first. SIGPIPE is ignored.
 * RB_ERR_LIMIT: no descriptor left.
 */
[[nodiscard]] enum rb_err rb_signals_init(struct rb_signals *signals, const char *manager,
                                          const char *runtime);
void rb_signals_deinit(struct rb_signals *signals);
/**
 * Handles signals on a thread of its own while the server starts, which takes long when JetStream
 * has much to recover: SIGINT and SIGTERM set `cancel`, SIGUSR1 opens the log again, SIGHUP and
 * SIGUSR2 wait for the server. rb_signals_started follows.
 */
void rb_signals_starting(struct rb_signals *signals, struct rb_log *log, struct rb_logout *logout);
/** Ends that thread after the start, successful or not. */
void rb_signals_started(struct rb_signals *signals);
/**
 * Handles signals until the server must end: SIGINT, SIGTERM (not in lame duck mode), or
 * rb_signals_end.
 */
void rb_signals_serve(struct rb_signals *signals, struct rb_running *running);
/** Reports that the server has ended by itself. Any thread. */
void rb_signals_end(struct rb_signals *signals);
/** Logs that the service manager was not reached, which is no reason to stop serving. */
void rb_log_unheard(struct rb_log *log, enum rb_err err);
