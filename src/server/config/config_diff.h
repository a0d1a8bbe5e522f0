/* config_diff.h - compares two configurations for a reload, and refuses changes that need a restart
 * (docs/configuration.md). */
#pragma once

#include <stdint.h>

#include "ringbus/bounds.h"
#include "ringbus/errors.h"
#include "server/config/config.h"

/** What a reload has to do beside making new settings; bits. */
enum {
    RB_CHANGE_LOG = 1 << 0,         /* switch the log's levels, form or target */
    RB_CHANGE_CONNECTIONS = 1 << 1, /* close the connections beyond max_connections */
    RB_CHANGE_INFO = 1 << 2,        /* send clients a new INFO */
    RB_CHANGE_CAPTURE = 1 << 3,     /* begin or end the capture of the DPDK port */
};

#define RB_CONFIG_CHANGES_MAX 64
#define RB_CONFIG_CHANGE_TEXT_MAX 320

struct rb_config_changes {
    uint32_t what;
    uint32_t count;
    char lines[RB_CONFIG_CHANGES_MAX][RB_CONFIG_CHANGE_TEXT_MAX]; /* "Reloaded: debug = true" */
};

/**
 * Compares two sealed configurations. RB_OK: *changes holds a line for each change, in
 * nats-server's words. Secrets are never shown. RB_ERR_UNSUPPORTED: `error` is "config reload not
 * supported for Port: old=4222, new=4223".
 */
[[nodiscard]] enum rb_err rb_config_diff(const struct rb_config *running,
                                         const struct rb_config *wanted,
                                         struct rb_config_changes *changes,
                                         char error[RB_CONFIG_ERROR_MAX]);
