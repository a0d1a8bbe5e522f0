/* settings.h - makes the settings of every shard's core from a configuration; made anew by a
 * reload. */
#pragma once

#include <stdint.h>

#include "core/core.h"
#include "server/config/config.h"

struct rb_node_shared;

/**
 * Reads certificates. One count in *ret_settings. `error` has the reason, in nats-server's words.
 * Thread: any. Errors: RB_ERR_INVALID, RB_ERR_MEMORY.
 */
[[nodiscard]] enum rb_err rb_settings_make(const struct rb_config *config,
                                           const struct rb_node_shared *shared,
                                           struct rb_core_settings **ret_settings,
                                           char error[RB_CONFIG_ERROR_MAX]);
