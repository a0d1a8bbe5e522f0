/* watchdog.h - signs of life for the service manager (WatchdogSec= of a systemd unit).
 *
 * A sign is sent only when every shard has run a task since the one before: a server with one stuck
 * shard is restarted, though its other threads go on. */
#pragma once

#include <stdint.h>

#include "ringbus/errors.h"
#include "ringbus/log.h"

struct rb_node;
struct rb_watchdog;

/**
 * Starts a thread that sends signs to `manager` (as in sdnotify.h), two or more in each
 * `interval_usec`. The texts and the node must outlive it. RB_ERR_MEMORY, RB_ERR_LIMIT.
 */
[[nodiscard]] enum rb_err rb_watchdog_start(struct rb_node *node, const char *manager,
                                            uint64_t interval_usec, struct rb_log *log,
                                            struct rb_watchdog **ret_watchdog);
/** Ends the thread. Call before the node stops. NULL is allowed. */
void rb_watchdog_stop(struct rb_watchdog *watchdog);
/** Frees it. Call after the node has stopped, since a stuck shard may still have a task. */
void rb_watchdog_free(struct rb_watchdog *watchdog);
