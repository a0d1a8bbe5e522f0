/* source.h - a node as a source of monitoring views, for the HTTP monitor and for system
 * requests. */
#pragma once

#include "server/monitor/monitor.h"

struct rb_node;

/**
 * Makes a source, one per reader: all its calls on one thread at a time, never a shard's.
 * RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_node_source(struct rb_node *node,
                                         struct rb_monitor_source *ret_source);
void rb_node_source_free(struct rb_monitor_source *source); /* a zeroed one is allowed */
