/* inspector.h - a thread that inspects the server every few seconds, whether or not it has a monitor. It logs findings, samples
 * streams and consumers for the dashboard, and answers "ringbus --diagnose" (docs/monitoring.md). */
#pragma once

#include "server/node/node.h"

struct rb_inspector;

/**
 * `answers`: it listens for "ringbus --diagnose". It logs a warning if it cannot.
 * NULL, after a warning: the system has no thread, descriptor or memory for it.
 */
struct rb_inspector *rb_inspector_start(struct rb_node *node, struct rb_log *log, bool answers,
                                        uint16_t monitor_port);
/** Call while the shards still run. NULL is allowed. */
void rb_inspector_stop(struct rb_inspector *inspector);
