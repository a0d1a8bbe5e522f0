/* signals.c - receives signals through a descriptor, so that one place waits for them and for the
 * end of lame duck mode. */
#include "server/process/signals.h"

#include <poll.h>
#include <pthread.h>
#include <stdint.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

#include "base/thread.h"
#include "server/node/node.h"
#include "server/process/logout.h"
#include "server/process/reload_socket.h"
#include "server/process/sdnotify.h"
#include "server/process/start.h"

#define RELOAD_REQUEST (-1) /* in place of a signal's number */

static const int numbers[] = { SIGINT, SIGTERM, SIGHUP, SIGUSR1, SIGUSR2 };

enum rb_err rb_signals_init(struct rb_signals *signals, const char *manager, const char *runtime)
{
    sigset_t set;
    (void)sigemptyset(&set);
    for (size_t i = 0; i < sizeof(numbers) / sizeof(numbers[0]); i++) {
        (void)sigaddset(&set, numbers[i]);
    }
    (void)pthread_sigmask(SIG_BLOCK, &set, NULL);
    (void)signal(SIGPIPE, SIG_IGN);
    (void)signal(SIGXFSZ, SIG_IGN); /* the write gets EFBIG */
    signals->manager = manager;
    signals->runtime = runtime;
    signals->reload_fd = rb_reload_socket_open(runtime);
    signals->signal_fd = signalfd(-1, &set, SFD_CLOEXEC);
    signals->end_fd = eventfd(0, EFD_CLOEXEC);
    if (signals->signal_fd < 0 || signals->end_fd < 0) {
        rb_signals_deinit(signals);
        return RB_ERR_LIMIT;
    }
    return RB_OK;
}

void rb_signals_deinit(struct rb_signals *signals)
{
    rb_reload_socket_close(signals->runtime, signals->reload_fd);
    if (signals->signal_fd >= 0) {
        (void)close(signals->signal_fd);
    }
    if (signals->end_fd >= 0) {
        (void)close(signals->end_fd);
    }
}

void rb_signals_end(struct rb_signals *signals)
{
    (void)eventfd_write(signals->end_fd, 1);
}

/* Returns the next signal, or RELOAD_REQUEST; 0: `end_fd` reports the end. */
static int next_signal(const struct rb_signals *signals, int end_fd, int reload_fd)
{
    struct pollfd fds[] = { { .fd = end_fd, .events = POLLIN },
                            { .fd = reload_fd, .events = POLLIN },
                            { .fd = signals->signal_fd, .events = POLLIN } };
    for (;;) {
        if (poll(fds, 3, -1) < 0) {
            continue; /* EINTR: a debugger */
        }
        struct signalfd_siginfo info;
        if ((fds[0].revents & POLLIN) != 0) {
            return 0;
        }
        if ((fds[2].revents & POLLIN) == 0) {
            return RELOAD_REQUEST;
        }
        if (read(signals->signal_fd, &info, sizeof(info)) == (ssize_t)sizeof(info)) {
            return (int)info.ssi_signo;
        }
    }
}

static const char *name_of(int number)
{
    switch (number) {
    case SIGINT:
        return "interrupt";
    case SIGTERM:
        return "terminated";
    case SIGHUP:
        return "hangup";
    case SIGUSR1:
        return "user defined signal 1";
    default:
        return "user defined signal 2";
    }
}

void rb_log_unheard(struct rb_log *log, enum rb_err err)
{
    if (err != RB_OK) {
        rb_log_wrn(log, "Could not notify the service manager: %s", rb_err_text(err));
    }
}

/* The start */

static void *hear_start(void *arg)
{
    struct rb_signals *signals = arg;
    (void)pthread_setname_np(pthread_self(), "signals");
    for (int number; (number = next_signal(signals, signals->started_fd, -1)) != 0;) {
        rb_log_inf(signals->log, "Trapped \"%s\" signal", name_of(number));
        switch (number) {
        case SIGINT:
        case SIGTERM:
            atomic_store(&signals->cancel, true);
            break;
        case SIGUSR1:
            rb_logout_reopen_logged(signals->logout, signals->log);
            break;
        case SIGHUP:
            signals->reload = true;
            break;
        default:
            signals->lame_duck = true;
            break;
        }
    }
    return NULL;
}

void rb_signals_starting(struct rb_signals *signals, struct rb_log *log, struct rb_logout *logout)
{
    signals->log = log;
    signals->logout = logout;
    signals->started_fd = eventfd(0, EFD_CLOEXEC);
    signals->have_thread =
        signals->started_fd >= 0 && rb_thread_start(&signals->thread, hear_start, signals);
    if (!signals->have_thread) {
        rb_log_wrn(log, "No thread for signals: they wait until the server has started");
    }
}

void rb_signals_started(struct rb_signals *signals)
{
    if (signals->have_thread) {
        (void)eventfd_write(signals->started_fd, 1);
        (void)pthread_join(signals->thread, NULL);
    }
    if (signals->started_fd >= 0) {
        (void)close(signals->started_fd);
    }
}

/* The running server */

/* `error` is empty after a success. */
static void reload(struct rb_signals *signals, struct rb_node *node,
                   char error[RB_CONFIG_ERROR_MAX])
{
    struct timespec now;
    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    uint64_t usec = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    rb_log_unheard(signals->log, rb_sdnotify_reloading(signals->manager, usec));
    enum rb_err err = rb_node_reload_again(node, error);
    rb_log_unheard(signals->log,
                   rb_sdnotify_ready(signals->manager, err == RB_OK
                                                           ? RB_S("configuration reloaded")
                                                           : RB_S("reload failed, see the log")));
    if (err == RB_OK) {
        error[0] = '\0';
    }
}

static void answer_request(struct rb_signals *signals, struct rb_node *node)
{
    char error[RB_CONFIG_ERROR_MAX];
    const int fd = accept4(signals->reload_fd, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) { /* no descriptor is left; closing the listener fails the request */
        rb_reload_socket_close(signals->runtime, signals->reload_fd);
        signals->reload_fd = rb_reload_socket_open(signals->runtime);
        return;
    }
    reload(signals, node, error);
    (void)send(fd, error, strlen(error) + 1, 0);
    (void)close(fd);
}

static void begin_lame_duck(struct rb_signals *signals, struct rb_node *node)
{
    if (rb_node_lame_duck(node)) {
        rb_log_unheard(signals->log,
                       rb_sdnotify_stopping(signals->manager, RB_S("lame duck mode")));
    }
}

void rb_signals_serve(struct rb_signals *signals, struct rb_running *running)
{
    struct rb_node *node = rb_running_node(running);
    char error[RB_CONFIG_ERROR_MAX];
    if (atomic_load(&signals->cancel)) {
        return; /* too late to cancel the start */
    }
    if (signals->reload) {
        reload(signals, node, error);
    }
    if (signals->lame_duck) {
        begin_lame_duck(signals, node);
    }
    for (int number; (number = next_signal(signals, signals->end_fd, signals->reload_fd)) != 0;) {
        if (number == RELOAD_REQUEST) {
            answer_request(signals, node);
            continue;
        }
        rb_log_inf(signals->log, "Trapped \"%s\" signal", name_of(number));
        switch (number) {
        case SIGINT:
            return;
        case SIGTERM:
            if (!rb_node_in_lame_duck(node)) {
                return;
            }
            break;
        case SIGHUP:
            reload(signals, node, error);
            break;
        case SIGUSR1:
            rb_logout_reopen_logged(signals->logout, signals->log);
            break;
        default:
            begin_lame_duck(signals, node);
            break;
        }
    }
}
