/* start.h - a server with its log lines, pid and ports files, and HTTP monitor.
 *
 * Shared by the program (main.c) and the embedding library (ringbus.c). Uses no signal and no
 * environment.
 */
#pragma once

#include <stdint.h>

#include "server/node/node.h"

struct rb_logout;
struct rb_running;

struct rb_start_options {
    const struct rb_config *config; /* sealed and checked; copied */
    struct rb_log *log;             /* must outlive the server */
    /** The target of `log`, for reloads; NULL: known to the caller only. */
    struct rb_logout *logout;
    const char *program;        /* for the name of the ports file; copied */
    struct rb_auth_hook *hook;  /* as rb_node_options */
    bool in_process, exits;     /* same */
    bool monitor_optional;      /* a monitor whose port is taken is a WRN line, not a failure */
    bool diagnosable;           /* it answers "ringbus --diagnose" */
    const _Atomic bool *cancel; /* as rb_node_options */
    struct rb_progress *steps;  /* same */
    void *ctx;                  /* of these, as in struct rb_node_host: */
    enum rb_err (*load)(void *ctx, const struct rb_config *running, struct rb_config *ret_config,
                        char error[RB_CONFIG_ERROR_MAX]);
    void (*progress)(void *ctx, const char *text);
    void (*ended)(void *ctx);
};

/**
 * Starts the server and logs it, in nats-server's order. `error` is the text of nats-server's FTL
 * line; nothing is left behind then, except the pid file.
 * Errors: as rb_node_create and rb_node_open (RB_ERR_CANCELED); RB_ERR_IO (pid or ports file).
 */
[[nodiscard]] enum rb_err rb_running_start(const struct rb_start_options *options,
                                           struct rb_running **ret_running,
                                           char error[RB_NODE_ERROR_MAX]);
/** Logs the end, ends the server and frees it. Thread: as rb_node_stop. */
void rb_running_stop(struct rb_running *running);
struct rb_node *rb_running_node(struct rb_running *running);
/** The monitor's port; 0: there is none. */
uint16_t rb_running_monitor_port(const struct rb_running *running);
