/* probe.h - a listener for health probes: /healthz with a status code and one word, nothing else.
 *
 * The monitor has no login and therefore stays on loopback, where an orchestrator's probes do not
 * reach it. This listener may have any address: it tells no names and no numbers, and examines the
 * server once a second at most, however often it is asked. */
#pragma once

#include "server/monitor/monitor.h"

struct rb_probe_options {
    struct rb_monitor_source source; /* for the probe alone */
    struct rb_log *log;
    struct rb_descriptors *descriptors; /* may be NULL */
    const char *host;                   /* an IP address; empty: 0.0.0.0 */
    int32_t port;                       /* -1: any free one */
};

struct rb_probe;
/**
 * Starts the thread and listens. `error` has the reason of a failure: RB_ERR_IN_USE,
 * RB_ERR_ADDRESS, RB_ERR_LIMIT, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_probe_start(const struct rb_probe_options *options,
                                         struct rb_probe **ret_probe,
                                         char error[RB_MONITOR_ERROR_MAX]);
/** Returns the bound port. */
uint16_t rb_probe_port(const struct rb_probe *probe);
/** Ends the thread. NULL is allowed. */
void rb_probe_stop(struct rb_probe *probe);
